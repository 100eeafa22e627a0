//! Why a snapshot file cannot be used.

use quorate_kv as kv;
use quorate_member::LifecycleError;
use quorate_storage as storage;
use std::io;
use std::path::PathBuf;

/// Why a snapshot file cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each has its text")]
pub enum Error {
    #[error(
        "it has no checksum at its end: it was cut off, or is no snapshot. For a database that was \
         copied out of etcd's data directory, give --skip-hash-check"
    )]
    NoChecksum,
    #[error("it is a snapshot neither of Quorate nor of etcd")]
    Unknown,
    #[error("it is damaged ({0}): use another copy, or an older snapshot")]
    Damaged(&'static str),
    #[error("a snapshot is restored to a new cluster: name its initial members")]
    NoNewCluster,
    #[error(
        "give all members the same --initial-cluster-token, one that was never used, such as the \
         date and time: only that keeps a member of an earlier restore of this file out"
    )]
    NoToken,
    #[error("{0:?} is there and is no empty directory: move it away, or choose another --data-dir")]
    Occupied(PathBuf),
    #[error("{0:?} cannot be replaced: {1}. If it is a mount point, name a directory within it")]
    Rename(PathBuf, io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error(transparent)]
    State(#[from] kv::Fatal),
    #[error(transparent)]
    Member(#[from] LifecycleError),
}

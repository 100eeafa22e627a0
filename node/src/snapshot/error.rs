//! Why a snapshot file cannot be used.

use quorate_kv as kv;
use quorate_member::LifecycleError;
use quorate_storage as storage;
use std::io;
use std::path::PathBuf;

/// Why a snapshot file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A checksum is required, but the file does not end with one.
    #[error(
        "it has no checksum at its end: it was cut off, or is no snapshot. For a database that was \
         copied out of etcd's data directory, give --skip-hash-check"
    )]
    NoChecksum,
    /// The file is neither a Quorate snapshot nor an etcd database.
    #[error("it is a snapshot neither of Quorate nor of etcd")]
    Unknown,
    /// The checksum does not match or the content is malformed. The text gives the detail.
    #[error("it is damaged ({0}): use another copy, or an older snapshot")]
    Damaged(&'static str),
    /// The member is not configured to bootstrap a new cluster, which a restore requires.
    #[error("a snapshot is restored to a new cluster: name its initial members")]
    NoNewCluster,
    /// A restore to several members has an empty cluster token or the default, `etcd-cluster`.
    #[error(
        "give all members the same --initial-cluster-token, one that was never used, such as the \
         date and time: only that keeps a member of an earlier restore of this file out"
    )]
    NoToken,
    /// The data directory path exists and is not an empty, readable directory.
    #[error("{0:?} is there and is no empty directory: move it away, or choose another --data-dir")]
    Occupied(PathBuf),
    /// The restored data could not be renamed to the data directory path.
    #[error("{0:?} cannot be replaced: {1}. If it is a mount point, name a directory within it")]
    Rename(PathBuf, io::Error),
    /// An I/O operation failed, such as reading the snapshot or creating a directory.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The storage layer failed to create or write the restored data directory.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The key-value store failed to import or open the snapshot's data.
    #[error(transparent)]
    State(#[from] kv::Fatal),
    /// The restored data could not be initialized as a member of the new cluster.
    #[error(transparent)]
    Member(#[from] LifecycleError),
}

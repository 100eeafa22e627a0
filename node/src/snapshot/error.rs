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
        "it has no checksum at its end, so it is truncated or is not a snapshot. For a database \
         that was copied from etcd's data directory, use --skip-hash-check"
    )]
    NoChecksum,
    /// The file is neither a Quorate snapshot nor an etcd database.
    #[error("it is not a Quorate or etcd snapshot")]
    Unknown,
    /// The checksum does not match or the content is malformed. The text gives the detail.
    #[error("it is damaged ({0}): use another copy, or an older snapshot")]
    Damaged(&'static str),
    /// The member is not configured to bootstrap a new cluster, which a restore requires.
    #[error("a restore creates a new cluster: specify its initial members")]
    NoNewCluster,
    /// A restore to several members has an empty cluster token or the default, `etcd-cluster`.
    #[error(
        "set --initial-cluster-token to the same new value on all members, such as the current \
         date and time. A unique token prevents members of an earlier restore of this file from \
         joining"
    )]
    NoToken,
    /// The data directory path exists and is not an empty, readable directory.
    #[error("{0:?} exists and is not an empty directory: move it, or choose another --data-dir")]
    Occupied(PathBuf),
    /// The restored data could not be moved into the data directory.
    #[error("cannot move the restored data from its subdirectory into {0:?}: {1}")]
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

impl From<kv::Error> for Error {
    fn from(error: kv::Error) -> Self {
        Self::Io(io::Error::other(error))
    }
}

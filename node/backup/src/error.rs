//! Why a backup or a restore failed. Each error names the object or setting, and the remedy.

use quorate_base::env::BucketError;
use std::io;

/// Why a backup or a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is missing or invalid, or so is the file that a setting points to.
    #[error("{0}")]
    Setting(String),
    /// A call to the bucket failed.
    #[error("cannot {action} {object}: {source}{}", remedy(.source))]
    Bucket {
        /// The operation that failed, as a verb for the message.
        action: &'static str,
        /// The URL of the object or folder.
        object: String,
        /// The bucket's response.
        source: BucketError,
    },
    /// An object's content is corrupt or does not match its name.
    #[error(
        "{object} is damaged or was renamed: {why}. Copy the original back, or restore an earlier \
         point that `quorate backup list` shows. If the cluster runs, `quorate backup wait \
         --new-base` makes the end restorable again"
    )]
    Damaged {
        /// The URL of the object.
        object: String,
        /// The check that failed.
        why: &'static str,
    },
    /// An object that a restore needs is missing. The message names the object or its neighbors.
    #[error("{0}. Copy it back, or restore another point that `quorate backup list` shows")]
    Missing(String),
    /// An object cannot be read with these keys or with this version.
    #[error("{object} {why}")]
    Unreadable {
        /// The URL of the object.
        object: String,
        /// The reason and the remedy, worded to follow the object's URL in the message.
        why: String,
    },
    /// The requested restore point is not in the archive, or is ambiguous.
    #[error("{0}")]
    Target(String),
    /// The listing of the URL succeeded, but is empty.
    #[error("{0} is empty. Check the URL")]
    Empty(String),
    /// The member's current state does not allow the operation.
    #[error("{0}")]
    Member(String),
    /// The caller has stopped the work.
    #[error("it was interrupted")]
    Interrupted,
    /// A revision log could not be read or written.
    #[error(transparent)]
    Storage(#[from] quorate_storage::Error),
    /// The restored data could not be opened.
    #[error(transparent)]
    State(#[from] quorate_kv::Fatal),
    /// A key-value store could not be read.
    #[error(transparent)]
    Read(#[from] quorate_kv::Error),
    /// A local file or a thread could not be created or read.
    #[error(transparent)]
    Io(#[from] io::Error),
}

fn remedy(error: &BucketError) -> &'static str {
    match error {
        BucketError::Denied(_) => ". Check the credentials and their permissions",
        BucketError::NotFound(_) | BucketError::Failed(_) => "",
    }
}

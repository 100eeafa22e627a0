//! Storage errors.
//!
//! [`Error::is_fatal`] and [`Error::is_refusal`] distinguish three kinds:
//!
//! - The device failed. The process must stop, because a retry could report success for lost data.
//! - The data directory was rejected before anything was changed (exit code 4).
//! - A request cannot be served, and nothing was acknowledged.

use std::io;

/// A storage error. Its message names the problem, the file and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The device failed. Data written since the last successful sync may be lost.
    #[error("cannot {action} {path}: {source}. {}", consequence(source))]
    Io {
        /// The operation that failed, as a verb for the message, such as "sync".
        action: &'static str,
        /// The file or directory on which the operation failed.
        path: String,
        /// The error that the operating system returned.
        source: io::Error,
    },
    /// A read failed; nothing is known to be damaged.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The file or directory that could not be read.
        path: String,
        /// The underlying I/O error of the failed read.
        source: io::Error,
    },
    /// An earlier error was fatal, so storage rejects all writes.
    #[error("storage stopped accepting writes after an earlier error; restart the member: {first}")]
    Stopped {
        /// The message of the fatal error that stopped storage.
        first: String,
    },
    /// There is no space for another segment. Nothing was written or acknowledged.
    #[error(
        "no space for another {bytes} bytes at {path}. Nothing was written. Free some disk space, \
         and writes will resume"
    )]
    NoSpace {
        /// The directory of the log that needs the space.
        path: String,
        /// The number of additional bytes that were needed.
        bytes: u64,
    },
    /// A single record or field is larger than the format holds. Nothing was written.
    #[error("{what} is {bytes} bytes, and at most {bytes_max} can be stored. Nothing was written")]
    TooLarge {
        /// A description of the oversized item, such as "an entry".
        what: &'static str,
        /// The size that the item would have needed.
        bytes: usize,
        /// The largest size that can be stored for such an item.
        bytes_max: usize,
    },
    /// Another process uses the directory.
    #[error("data directory {path:?} is in use by {}. Stop that process, or use another directory. Nothing was changed", holder_text(*.holder))]
    Locked {
        /// The data directory whose lock is already held.
        path: String,
        /// The process ID of the member that has the lock. It is `None` if it cannot be read, or if
        /// only readers have the lock.
        holder: Option<u32>,
    },
    /// The directory holds data of another program, or in a format that this version cannot read.
    #[error("data directory {path:?} {found}. {remedy} Nothing was changed")]
    Foreign {
        /// The rejected data directory, or the offending file in it.
        path: String,
        /// A description of the problem, worded to follow the path in the message.
        found: String,
        /// Instructions for the administrator, in complete sentences.
        remedy: &'static str,
    },
    /// Votes or acknowledged writes may be lost, so this member must not rejoin the cluster.
    #[error(
        "{path:?}: {why}. The lost data may include votes or acknowledged writes, so this member \
         must not rejoin under its old ID: remove it from the cluster and add a new member with \
         an empty directory. If it is the only member, run `quorate snapshot restore` on its data \
         directory. Nothing was changed"
    )]
    LostPromise {
        /// The file or directory whose content is missing or damaged.
        path: String,
        /// A description of the missing or damaged state.
        why: String,
    },
    /// Stored data is corrupt. A member repairs it if any member has an intact copy.
    #[error(
        "{path} is damaged at byte {offset}: {what}; \
         unless a member can repair it from an intact copy, restore a backup"
    )]
    Corrupt {
        /// The file in which the damage was found.
        path: String,
        /// The file's segment number, or 0 if the file is not a segment.
        segment: u32,
        /// The position of the damage, in bytes from the start of the file.
        offset: u64,
        /// A description of the damage, such as "invalid frame header".
        what: &'static str,
    },
    /// The file was written by another version of Quorate.
    #[error(
        "{path} has format version {found}, but this binary supports version {known}; use the \
         Quorate version that wrote it"
    )]
    Version {
        /// The file whose format version is not supported.
        path: String,
        /// The format version recorded in the file.
        found: u16,
        /// The format version that this binary reads and writes.
        known: u16,
    },
    /// Compaction removed the record's segment. Look the key up again while holding a
    /// [`super::revision_log::Pin`].
    #[error("segment {segment} was removed by compaction; read the key again")]
    Moved {
        /// The number of the segment that no longer exists.
        segment: u32,
    },
    /// A background task failed without changing anything, for example for lack of disk space.
    #[error("a background task failed without changing anything, and will be retried: {cause}")]
    Aborted {
        /// The message of the error that interrupted the work.
        cause: String,
    },
    /// A snapshot chunk does not match the manifest. Request it again.
    #[error("snapshot chunk {number} was rejected: {what}; send it again")]
    ChunkRefused {
        /// The index of the chunk in the snapshot, starting at 0.
        number: u32,
        /// The reason why the chunk was rejected.
        what: &'static str,
    },
    /// A snapshot or its manifest cannot be used at all.
    #[error("the snapshot was rejected: {what}; start a new transfer")]
    SnapshotRefused {
        /// The reason why the snapshot was rejected.
        what: &'static str,
    },
    /// A snapshot cannot be installed, because chunks are missing.
    #[error(
        "the snapshot is incomplete: {missing} of its chunks are missing, starting with chunk \
         {first}"
    )]
    SnapshotIncomplete {
        /// The index of the first missing chunk.
        first: u32,
        /// The total number of missing chunks, including the first.
        missing: u32,
    },
}

fn consequence(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "Check its owner and its mode",
        io::ErrorKind::NotFound => "Check the path, and that its volume is mounted",
        io::ErrorKind::ReadOnlyFilesystem => {
            "Use a writable volume. If this one was writable before, check the kernel's log"
        }
        _ => "The member must stop, because a retry could report success for data that was lost",
    }
}

fn holder_text(holder: Option<u32>) -> String {
    match holder {
        Some(pid) => format!("process {pid}"),
        None => "another process".to_owned(),
    }
}

impl Error {
    pub(crate) fn io(action: &'static str, path: String, source: io::Error) -> Self {
        Self::Io {
            action,
            path,
            source,
        }
    }

    pub(crate) fn write(action: &'static str, path: &str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::io(action, path.to_owned(), source)
    }

    /// Returns a `map_err` closure for a failed read of `path`, which may succeed if retried.
    pub(crate) fn read(path: &str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Read {
            path: path.to_owned(),
            source,
        }
    }

    /// Returns the message without the remedy for damage, which depends on who has found it.
    pub fn without_remedy(&self) -> String {
        match self {
            Self::Corrupt {
                path, offset, what, ..
            } => format!("{path} is damaged at byte {offset}: {what}"),
            other => other.to_string(),
        }
    }

    /// Returns whether the process must stop without acknowledging anything more.
    pub const fn is_fatal(&self) -> bool {
        matches!(self, Self::Io { .. } | Self::Stopped { .. })
    }

    /// Returns whether a write found the disk full. Unlike a failed sync, that leaves no earlier
    /// data in doubt, so a caller that can undo the write does not have to stop.
    pub(crate) fn is_full_disk(&self) -> bool {
        matches!(self, Self::Io { action: "create" | "write", source, .. } if is_full(source))
    }

    /// Returns whether revision log data is corrupt, so that the member must be rebuilt or the
    /// transfer repeated.
    pub const fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// Returns whether revision log data is lost, rather than temporarily unavailable. A read that
    /// fails with `EIO` counts as lost, because it will fail again.
    pub fn is_damage(&self) -> bool {
        const EIO: i32 = 5;
        match self {
            Self::Read { source, .. } | Self::Io { source, .. } => {
                let misplaced = matches!(
                    source.kind(),
                    io::ErrorKind::NotADirectory | io::ErrorKind::IsADirectory
                );
                let unreadable =
                    matches!(self, Self::Read { .. }) && source.raw_os_error() == Some(EIO);
                misplaced || unreadable
            }
            other => other.is_corrupt(),
        }
    }

    /// Returns whether the data directory was rejected without any change (exit code 4).
    pub fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Locked { .. } | Self::Foreign { .. } | Self::LostPromise { .. }
        )
    }
}

/// Converts an error about a directory in place of a file, or the reverse, to [`Error::Foreign`].
/// Use it only before anything has changed: after a failed write, the device's state is unknown.
pub(crate) fn misplaced(error: Error) -> Error {
    match error {
        Error::Io { path, source, .. }
            if matches!(
                source.kind(),
                io::ErrorKind::NotADirectory | io::ErrorKind::IsADirectory
            ) =>
        {
            Error::Foreign {
                path,
                found: "is a directory in place of a file, or a file in place of a directory"
                    .to_owned(),
                remedy: "Restore the original file or directory, or replace this member with a new \
                         one that has an empty directory.",
            }
        }
        other => other,
    }
}

/// Returns whether a write failed for lack of space, rather than because of a device fault.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

pub(crate) trait IoContext<T> {
    fn context(self, action: &'static str, path: impl FnOnce() -> String) -> Result<T, Error>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, action: &'static str, path: impl FnOnce() -> String) -> Result<T, Error> {
        self.map_err(|source| Error::io(action, path(), source))
    }
}

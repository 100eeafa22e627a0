//! Locates the revision log in the data directory, and moves a damaged one aside.
//!
//! The damaged copy is kept until an intact one exists again. This module does not know what the
//! revision log contains or why it is abandoned.

use crate::transport::Local;
use quorate_base::env::Disk;
use quorate_raft::LogIndex;
use quorate_storage as storage;
use quorate_storage::revision_log::Options;
use std::io;
use std::sync::Arc;

/// The subdirectory of the data directory that holds the revision log.
pub const HISTORY_DIR: &str = "history";
/// Where an unjoined node keeps a restored revision log until it bootstraps its cluster.
pub const RESTORE_DIR: &str = "restore";
/// Where a damaged revision log is kept until the member has an intact one again.
pub const DAMAGED_HISTORY_DIR: &str = "history.damaged";

/// The location of the revision log, and this member's identity for sending snapshots of it.
pub struct History {
    pub disk: Arc<dyn Disk>,
    pub options: Options,
    pub local: Local,
    /// The last index of the write-ahead log at startup.
    pub log_found: LogIndex,
    pub level_writer: storage::FeatureLevelWriter,
}

/// Durably moves the revision log aside, so that the next start finds none and rebuilds it.
pub fn set_history_aside(disk: &dyn Disk) -> Result<(), storage::Error> {
    set_aside(disk).map_err(|source| storage::Error::Io {
        action: "set aside",
        path: disk.display(HISTORY_DIR),
        source,
    })
}

/// Renames the damaged revision log, or deletes it if an earlier damaged copy is already kept.
/// After a crash partway, the next start finds no revision log either.
fn set_aside(disk: &dyn Disk) -> io::Result<()> {
    if disk.exists(DAMAGED_HISTORY_DIR)? {
        remove_tree(disk, HISTORY_DIR)?;
    } else if disk.exists(HISTORY_DIR)? {
        disk.rename(HISTORY_DIR, DAMAGED_HISTORY_DIR)?;
    }
    disk.sync_dir("")
}

/// Deletes the revision log that was moved aside. Call this once an intact one exists.
pub fn forget_damaged(disk: &dyn Disk) {
    if let Err(error) = remove_tree(disk, DAMAGED_HISTORY_DIR) {
        tracing::warn!(%error, "cannot delete the damaged revision log that was moved aside");
    }
}

/// Removes a directory of directories of files.
pub fn remove_tree(disk: &dyn Disk, dir: &str) -> io::Result<()> {
    if !disk.exists(dir)? || disk.remove(dir).is_ok() {
        return Ok(());
    }
    for name in disk.list(dir)? {
        let path = format!("{dir}/{name}");
        // Removal fails for a subdirectory, which holds an incoming or outgoing snapshot.
        if disk.remove(&path).is_err() {
            for name in disk.list(&path)? {
                disk.remove(&format!("{path}/{name}"))?;
            }
            disk.remove_dir(&path)?;
        }
    }
    disk.remove_dir(dir)
}

//! The directories of a member's revision logs: replaces a damaged log, and deletes old ones.
//!
//! Damage can be temporary, and a damaged log can hold the last copy of a record. Replacing a log
//! therefore only renames it. [`Driver::delete_old_history`] is the one place that deletes it.
//!
//! This module does not know what a revision log contains or why it is replaced.

use crate::driver::Driver;
use crate::driver::turns::Runner;
use crate::transport::Local;
use quorate_base::env::Disk;
use quorate_base::env::locks::Mutex;
use quorate_raft::{LogIndex, mark};
use quorate_storage as storage;
use quorate_storage::revision_log::Options;
use std::io;
use std::sync::Arc;

/// The subdirectory of the data directory that holds the revision log.
pub const HISTORY_DIR: &str = "history";
/// Where an unjoined node keeps a restored revision log until it bootstraps its cluster.
pub const RESTORE_DIR: &str = "restore";
/// Where a member whose revision log is unusable runs on an empty one, and receives a snapshot.
pub const REPLACEMENT_DIR: &str = "history.new";
/// Where a replaced revision log is kept. Further ones get the suffixes `.2`, `.3` and so on.
const DAMAGED_DIR: &str = "history.damaged";
/// Starts the name of a damaged active segment, which is kept until it has been rebuilt.
pub const DISCARDED_PREFIX: &str = "history.segment.";

/// The location of the revision log, and this member's identity for sending snapshots of it.
pub struct History {
    pub disk: Arc<dyn Disk>,
    pub options: Options,
    pub local: Local,
    /// The last index of the write-ahead log at startup.
    pub log_found: LogIndex,
    /// The entry that the revision log must have synced before the [`leftovers`] are deleted, or
    /// `None` if there are none.
    pub cleanup_at: Option<LogIndex>,
    pub level_writer: storage::FeatureLevelWriter,
    pub peers: Arc<Mutex<storage::PeersSeen>>,
}

impl Driver {
    /// Deletes the [`leftovers`] once no repair is in progress, and the revision log is intact and
    /// has synced everything that they could hold.
    pub(super) fn delete_old_history(&mut self) {
        let Some(cleanup_at) = self.history.cleanup_at else {
            return;
        };
        // Deleting is slow, so a thread that serves clients leaves it to the member's own thread.
        if self.runner != Runner::Owner || self.core.is_repairing() || self.core.is_exchanging() {
            return;
        }
        let store = self.core.store();
        if store.log().synced().index < cleanup_at || store.reader().damage().is_some() {
            return;
        }
        mark!("history: an old log is deleted");
        self.history.cleanup_at = None;
        let disk = &*self.history.disk;
        let deleted = leftovers(disk).and_then(|names| {
            let delete =
                |name: &String| remove_tree(disk, name).map_err(failed("delete", disk, name));
            names.iter().try_for_each(delete).map(|()| names)
        });
        match deleted {
            Ok(names) => tracing::info!(?names, "deleted the files that a repair had left behind"),
            Err(error) => tracing::warn!(
                error = std::error::Error::source(&error).map(tracing::field::display),
                dir = disk.display(""),
                "cannot delete the files that a repair has left behind; the next start tries again"
            ),
        }
    }
}

/// Returns the directories other than [`HISTORY_DIR`] that may hold a revision log of this member.
pub fn other_logs(disk: &dyn Disk) -> Result<Vec<String>, storage::Error> {
    let is_damaged = |name: &str| match name.strip_prefix(DAMAGED_DIR) {
        Some("") => true,
        Some(suffix) => {
            (suffix.strip_prefix('.')).is_some_and(|number| number.parse::<u32>().is_ok())
        }
        None => false,
    };
    let mut names = disk.list("").map_err(failed("list", disk, ""))?;
    names.retain(|name| name == REPLACEMENT_DIR || is_damaged(name));
    // This puts the replacement first, and the oldest damaged log last.
    names.sort_by(|one, other| other.cmp(one));
    Ok(names)
}

/// Returns everything that a repair of the revision log has added to the data directory.
pub fn leftovers(disk: &dyn Disk) -> Result<Vec<String>, storage::Error> {
    let mut names = disk.list("").map_err(failed("list", disk, ""))?;
    names.retain(|name| name.starts_with(DISCARDED_PREFIX));
    names.extend(other_logs(disk)?);
    Ok(names)
}

/// Durably makes the closed log in `from` the member's revision log, and keeps the current one. A
/// crash can leave no [`HISTORY_DIR`]. The next start then finds both among the [`other_logs`].
pub fn replace_history(disk: &dyn Disk, from: &str) -> Result<(), storage::Error> {
    keep_as_damaged(disk, HISTORY_DIR)?;
    rename(disk, from, HISTORY_DIR)
}

/// Durably renames the closed log in `dir`, if there is one, to a name that is not in use.
pub fn keep_as_damaged(disk: &dyn Disk, dir: &str) -> Result<(), storage::Error> {
    let names = disk.list("").map_err(failed("list", disk, ""))?;
    if !names.iter().any(|name| name == dir) {
        return Ok(());
    }
    let mut free = DAMAGED_DIR.to_owned();
    let mut number = 1;
    while names.contains(&free) {
        number += 1;
        free = format!("{DAMAGED_DIR}.{number}");
    }
    rename(disk, dir, &free)
}

fn rename(disk: &dyn Disk, from: &str, to: &str) -> Result<(), storage::Error> {
    let renamed = disk.rename(from, to).and_then(|()| disk.sync_dir(""));
    renamed.map_err(failed("rename", disk, from))
}

fn failed(
    action: &'static str,
    disk: &dyn Disk,
    path: &str,
) -> impl FnOnce(io::Error) -> storage::Error + use<> {
    let path = disk.display(path);
    move |source| storage::Error::Io {
        action,
        path,
        source,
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

//! Reads the state of a stopped member from its data directory, which may be incomplete.

use super::error::Error;
use quorate_backup::restore::Destination;
use quorate_base::env::real::RealDisk;
use quorate_kv::{Fatal, Store};
use quorate_member::{HISTORY_DIR, WAL_DIR};
use quorate_storage::revision_log::forget_watermark;
use quorate_storage::salvage::Stopped;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The state that was found in a data directory.
pub struct Salvaged {
    /// The copy of the state, which is durable.
    pub store: Store,
    /// Why the member may have acknowledged later writes.
    pub loss: Option<String>,
}

/// Returns whether a directory is a member's, as opposed to a backup archive.
pub fn is_data_directory(dir: &Path) -> bool {
    let parts = [HISTORY_DIR, quorate_storage::IDENTITY_FILES[0]];
    parts.iter().any(|part| dir.join(part).exists())
}

/// Copies the revision log, and applies the rest of the write-ahead log to the copy. Like
/// `--force-new-cluster`, it keeps entries that are not known to be committed.
pub fn salvage(
    dir: &Path,
    to: &Destination,
    progress: &mut dyn FnMut(u64) -> Result<(), Error>,
) -> Result<Salvaged, Error> {
    let disk = RealDisk::new(dir);
    let stopped = Stopped::open(&disk)?;
    stopped.copy(HISTORY_DIR, &*to.disk, progress)?;
    let open = || Store::open(Arc::clone(&to.disk), to.dir, to.options);
    let (mut store, is_cut_short) = match open() {
        Err(Fatal::Log(error)) if error.is_damage() => {
            forget_watermark(&*to.disk, to.dir)?;
            (open().map_err(|error| unusable(&error))?.0, true)
        }
        opened => (opened?.0, false),
    };
    let remainder = stopped.entries_after(WAL_DIR, store.applied());
    for entry in &remainder.entries {
        store.replay(entry)?;
    }
    if store.applied().index.0 == 0 {
        return Err(unusable(&"it is empty"));
    }
    store.end_batch();
    store.log().flush_all()?;
    let loss = remainder.loss.map(|why| match is_cut_short {
        true => format!("the end of its revision log is lost, and its write-ahead log {why}"),
        false => format!("its write-ahead log {why}"),
    });
    Ok(Salvaged { store, loss })
}

fn unusable(why: &dyn std::fmt::Display) -> Error {
    let text = format!(
        "its revision log cannot be used ({why}). Use the directory of another member, or a backup"
    );
    io::Error::other(text).into()
}

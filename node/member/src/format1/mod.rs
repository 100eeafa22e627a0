//! Migrates a data directory from on-disk format 1 to format 2.
//!
//! To drop the support for format 1, delete this module and its one call in `quorate-node`. In
//! `quorate-kv`, `RequestId::CONVERTED` and `RangeDeletion::KeyByKey` exist only for it.
//!
//! 1. The old files are read, and a complete new directory is written to `migration/`. It is read
//!    back and compared. The old files do not change, so a crash leaves a directory of format 1.
//! 2. The new identity replaces the old one by a rename. This is the commit point. From here on the
//!    old version rejects the directory.
//! 3. The old files are deleted, and the new ones move into place. Every start that finds the new
//!    identity and `migration/` completes this step.

mod commands;
mod convert;
mod history;
mod records;
#[cfg(test)]
mod tests;
mod wal;

use crate::lifecycle::error::LifecycleError;
use crate::{HISTORY_DIR, WAL_DIR};
use quorate_base::env::{Disk, Rng};
use quorate_storage::{Error, IDENTITY_FILES, Lock, format};
use std::io;
use std::sync::Arc;

/// The directory in which the new files are written.
const STAGING: &str = "migration";
/// While this copy of the new identity is in [`STAGING`], old files may remain.
const OLD_FILES_REMAIN: &str = "migration/identity.copy";
const OLD_FILES: [&str; 4] = [WAL_DIR, HISTORY_DIR, "history.damaged", "peers"];

/// Migrates the directory if it has format 1, or completes a migration that was interrupted. It
/// does nothing to a directory in the current format.
///
/// # Errors
/// The directory is in a newer format, is damaged or is in use. It is unchanged in these cases.
/// After an I/O error, the next call continues.
pub fn migrate(disk: &Arc<dyn Disk>, rng: &mut dyn Rng) -> Result<(), LifecycleError> {
    match format::detect(&**disk) {
        Some(1) => {}
        Some(newer) if newer > format::CURRENT => {
            return Err(format::mismatch(&**disk, newer).into());
        }
        Some(_) if exists(&**disk, STAGING)? => {}
        Some(_) | None => return Ok(()),
    }
    let _lock = Lock::take(&**disk, std::process::id())?;
    // Another process may have migrated the directory before this one had the lock.
    if format::detect(&**disk) == Some(1) {
        tracing::info!(
            directory = disk.display(""),
            "migrating the data directory from on-disk format 1"
        );
        let identity = records::identity(&**disk)?;
        remove_tree(&**disk, STAGING)?;
        disk.create_dir(STAGING)
            .map_err(failed(&**disk, "create", STAGING))?;
        sync_dir(&**disk, "")?;
        if let Err(error) = convert::into(STAGING, disk, rng, &identity) {
            // Free the space of the partial copy. If that fails too, the next start deletes it.
            let _ = remove_tree(&**disk, STAGING);
            return Err(error);
        }
        commit(&**disk, identity.file)?;
    }
    if exists(&**disk, STAGING)? {
        replace_old_files(&**disk)?;
    }
    tracing::info!(
        "migrated the data directory to on-disk format {}",
        format::SUPPORTED.start()
    );
    Ok(())
}

/// Replaces the old identity files. `file` names the intact copy, which is replaced last.
fn commit(disk: &dyn Disk, file: &str) -> Result<(), Error> {
    sync_dir(disk, STAGING)?;
    for other in IDENTITY_FILES.into_iter().filter(|other| *other != file) {
        remove_tree(disk, other)?;
    }
    sync_dir(disk, "")?;
    move_up(disk, IDENTITY_FILES[0], file)
}

fn replace_old_files(disk: &dyn Disk) -> Result<(), Error> {
    // A killed process may have renamed the new identity file without syncing the directories.
    sync_dir(disk, STAGING)?;
    sync_dir(disk, "")?;
    if exists(disk, OLD_FILES_REMAIN)? {
        OLD_FILES
            .into_iter()
            .try_for_each(|name| remove_tree(disk, name))?;
        sync_dir(disk, "")?;
        remove_tree(disk, OLD_FILES_REMAIN)?;
        sync_dir(disk, STAGING)?;
    }
    for name in disk.list(STAGING).map_err(failed(disk, "list", STAGING))? {
        move_up(disk, &name, &name)?;
    }
    remove_tree(disk, STAGING)?;
    sync_dir(disk, "")
}

fn move_up(disk: &dyn Disk, name: &str, to: &str) -> Result<(), Error> {
    let from = format!("{STAGING}/{name}");
    disk.rename(&from, to)
        .map_err(failed(disk, "move", &from))?;
    sync_dir(disk, "")?;
    sync_dir(disk, STAGING)
}

fn remove_tree(disk: &dyn Disk, path: &str) -> Result<(), Error> {
    if !exists(disk, path)? {
        return Ok(());
    }
    match disk.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => {}
        removed => return removed.map_err(failed(disk, "delete", path)),
    }
    for name in disk.list(path).map_err(failed(disk, "list", path))? {
        remove_tree(disk, &format!("{path}/{name}"))?;
    }
    sync_dir(disk, path)?;
    disk.remove_dir(path).map_err(failed(disk, "delete", path))
}

fn exists(disk: &dyn Disk, path: &str) -> Result<bool, Error> {
    disk.exists(path).map_err(failed(disk, "look for", path))
}

fn sync_dir(disk: &dyn Disk, path: &str) -> Result<(), Error> {
    disk.sync_dir(path).map_err(failed(disk, "sync", path))
}

fn failed(disk: &dyn Disk, action: &'static str, path: &str) -> impl FnOnce(io::Error) -> Error {
    let path = disk.display(path);
    move |source| Error::Io {
        action,
        path,
        source,
    }
}

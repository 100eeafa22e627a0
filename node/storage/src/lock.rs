//! The data directory lock. It admits one process at a time and records its PID for error messages.

use super::error::{Error, IoContext};
use quorate_base::env::{Disk, File, OpenMode, read_full};

pub(crate) const LOCK_FILE: &str = "lock";

/// Held as long as it lives; the system frees it when the process dies, however it dies.
pub struct Lock {
    _file: Box<dyn File>,
}

impl Lock {
    /// Takes the lock, or answers who holds it. `holder` is this process's number.
    pub fn take(disk: &dyn Disk, holder: u32) -> Result<Self, Error> {
        let file = taken(disk, OpenMode::OpenOrCreate)?;
        // Only for the message above, so a full disk is no reason to stay away. Always as long, so
        // that nothing is left of a longer number. Not synced: after a crash nobody holds the lock.
        let _ = file.write_all_at(format!("{holder:<15}\n").as_bytes(), 0);
        Ok(Self { _file: file })
    }
}

/// Locks a directory that is only looked at, and changes nothing in it: a log that is being written
/// would look damaged. A copy may have no lock file, and nobody writes to it.
pub(crate) fn for_reading(disk: &dyn Disk) -> Result<Option<Lock>, Error> {
    let is_there = disk
        .exists(LOCK_FILE)
        .context("look for", || disk.display(LOCK_FILE))?;
    let file = is_there.then(|| taken(disk, OpenMode::ReadOnly));
    Ok(file.transpose()?.map(|_file| Lock { _file }))
}

fn taken(disk: &dyn Disk, mode: OpenMode) -> Result<Box<dyn File>, Error> {
    let shown = || disk.display(LOCK_FILE);
    let file = disk.open(LOCK_FILE, mode).context("open", shown)?;
    if file.try_lock().context("lock", shown)? {
        return Ok(file);
    }
    Err(Error::Locked {
        path: disk.display(""),
        holder: read_holder(&*file),
    })
}

fn read_holder(file: &dyn File) -> Option<u32> {
    let mut bytes = [0; 16];
    let count = read_full(file, &mut bytes, 0).ok()?;
    std::str::from_utf8(&bytes[..count])
        .ok()?
        .trim()
        .parse()
        .ok()
}

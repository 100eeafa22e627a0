//! The data directory lock. It admits one process at a time and records its PID for error messages.

use super::error::{Error, IoContext};
use quorate_base::env::{Disk, File, OpenMode, read_full};

pub(crate) const LOCK_FILE: &str = "lock";

/// The lock, held until it is dropped. The operating system releases it if the process dies.
pub struct Lock {
    _file: Box<dyn File>,
}

impl Lock {
    /// Acquires the lock, or returns an error naming its holder. `holder` is this process's PID.
    /// The error names no holder if only readers have the lock.
    pub fn take(disk: &dyn Disk, holder: u32) -> Result<Self, Error> {
        let file = open_and_lock(disk, false)?;
        // The PID is only for error messages, so it needs no sync and a failed write is harmless.
        // Pad it with spaces to overwrite a longer PID of an earlier process.
        let _ = file.write_all_at(format!("{holder:<15}\n").as_bytes(), 0);
        Ok(Self { _file: file })
    }
}

/// Locks a data directory for read-only access, because a log that is being written would look
/// damaged. Returns `None` if there is no lock file, as in a copy that no process writes to.
pub(crate) fn for_reading(disk: &dyn Disk) -> Result<Option<Lock>, Error> {
    let exists = disk
        .exists(LOCK_FILE)
        .context("look for", || disk.display(LOCK_FILE))?;
    let file = exists.then(|| open_and_lock(disk, true));
    Ok(file.transpose()?.map(|_file| Lock { _file }))
}

/// Opens the lock file, and locks it exclusively for a member or shared for a reader.
fn open_and_lock(disk: &dyn Disk, is_reader: bool) -> Result<Box<dyn File>, Error> {
    let shown = || disk.display(LOCK_FILE);
    let mode = match is_reader {
        true => OpenMode::ReadOnly,
        false => OpenMode::OpenOrCreate,
    };
    let file = disk.open(LOCK_FILE, mode).context("open", shown)?;
    if !is_reader && file.try_lock().context("lock", shown)? {
        return Ok(file);
    }

    // A directory can be opened for reading, but no member can lock it.
    file.read_at(&mut [0], 0)
        .or_else(|error| match error.kind() {
            std::io::ErrorKind::IsADirectory => Err(Error::io("read", shown(), error)),
            _ => Ok(0),
        })?;

    // A member that did not get the lock tries this too, to learn whether only readers hold it.
    let has_no_writer = file.try_lock_shared().context("lock", shown)?;
    if is_reader && has_no_writer {
        return Ok(file);
    }
    Err(Error::Locked {
        path: disk.display(""),
        // If only readers hold the lock, the PID in the file belongs to an earlier member.
        holder: read_holder(&*file).filter(|_| !has_no_writer),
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

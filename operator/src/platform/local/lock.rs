//! One operator per data directory: a lock that the system releases when its holder dies.
//!
//! Must not know: what is protected.

use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

use super::{Error, files};

/// The lock, held until it is dropped or the process ends, however it ends.
#[derive(Debug)]
pub(super) struct Lock {
    file: File,
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough, because a child that is starting has a copy of the descriptor.
        let _ = self.file.unlock();
    }
}

impl Lock {
    /// Locks a data directory, and creates the directory if it is missing.
    pub fn take(dir: &Path) -> Result<Lock, Error> {
        files::create_dir(dir)?;
        let path: PathBuf = dir.join("lock");
        let wrong = |error| Error::io("cannot lock", &path, error);
        let mut options = OpenOptions::new();
        let mut file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(wrong)?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let mut holder = String::new();
                let _ = (&mut file).take(32).read_to_string(&mut holder);
                return Err(Error::InUse {
                    dir: dir.to_owned(),
                    pid: holder.trim().to_owned(),
                });
            }
            Err(error) => return Err(wrong(error.into())),
        }
        file.set_len(0).map_err(wrong)?;
        file.rewind().map_err(wrong)?;
        writeln!(file, "{}", std::process::id()).map_err(wrong)?;
        Ok(Lock { file })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_lock_is_refused_and_names_the_holder() {
        let dir = tempfile::tempdir().unwrap();
        let first = Lock::take(dir.path()).unwrap();
        let refused = Lock::take(dir.path()).unwrap_err().to_string();
        assert!(
            refused.contains(&format!("process {}", std::process::id())),
            "{refused}"
        );
        let _inherited = first.file.try_clone().unwrap();
        drop(first);
        assert!(Lock::take(dir.path()).is_ok());
    }
}

//! Keeps etcd and Quorate from ignoring each other's data in one directory.
//!
//! etcd keeps its data in the subdirectory `member`, and starts with an empty store if that is
//! missing. A regular file with that name makes it fail instead. etcd's procedures also delete and
//! replace `member`. That does not change our data, so the member stops and reports it.

use crate::error::{Error, IoContext};
use crate::identity;
use quorate_base::env::{Disk, OpenMode};
use std::io::{self, ErrorKind};

const GUARD: &str = "member";
/// A file that shows that the etcd guard file `member` was created, so its deletion is detected.
const WITNESS: &str = "member.txt";
const TEXT: &str = "This is a Quorate data directory. The file \"member\" keeps etcd from starting \
    here with an empty store.\nTo move the data to etcd, see docs/migrate.md.\n";

/// Rejects a directory that holds etcd's data, or whose guard file `member` was deleted.
///
/// # Errors
/// [`Error::Foreign`]. Other faults are left to [`crate::DataDir::open`].
pub fn check(disk: &dyn Disk) -> Result<(), Error> {
    check_for_etcd(disk)?;

    // Without the witness, the guard file may never have been created.
    let is_guard_lost =
        (disk.list(GUARD).err()).is_none_or(|error| error.kind() == ErrorKind::NotFound);
    if is_guard_lost && is_ours(disk) && exists(disk, WITNESS) {
        return Err(foreign(
            disk,
            "has lost its file \"member\". etcd's procedures delete that path to wipe a member, but \
             Quorate's data is still here",
            "To wipe this member, delete everything in the directory, and in --wal-dir if it has \
             one. To keep its data, create an empty file named \"member\".",
        ));
    }
    Ok(())
}

/// Rejects a data directory that has etcd's `member` subdirectory, unless that is provably empty.
pub(crate) fn check_for_etcd(disk: &dyn Disk) -> Result<(), Error> {
    let has_data = match disk.list(GUARD) {
        Ok(names) => !names.is_empty(),
        // Only its owner can list etcd's directory, so assume that an unlistable one has data.
        Err(error) => error.kind() != ErrorKind::NotADirectory && exists(disk, GUARD),
    };

    match (has_data, is_ours(disk)) {
        (false, _) => Ok(()),
        (true, false) => Err(foreign(
            disk,
            "is an etcd data directory",
            "Only a directory that `etcdutl snapshot restore` has just written can be imported, \
             without --wal-dir, --managed and --switch-from. Use an empty directory, and import \
             the etcd data from a snapshot (docs/migrate.md).",
        )),
        (true, true) => Err(foreign(
            disk,
            "holds Quorate's data, and etcd's data in its subdirectory \"member\"",
            "Move that subdirectory out. To serve etcd's data, run `quorate snapshot restore \
             member/snap/db --skip-hash-check` for an empty directory. To keep Quorate's data, \
             create an empty file named \"member\".",
        )),
    }
}

/// Returns whether `name` exists, or `false` on an error, which [`crate::DataDir::open`] reports.
fn exists(disk: &dyn Disk, name: &str) -> bool {
    disk.exists(name).unwrap_or(false)
}

fn is_ours(disk: &dyn Disk) -> bool {
    identity::FILES.into_iter().any(|name| exists(disk, name))
}

fn foreign(disk: &dyn Disk, found: &str, remedy: &'static str) -> Error {
    Error::Foreign {
        path: disk.display(""),
        found: found.to_owned(),
        remedy,
    }
}

/// Creates the file `member`, which keeps etcd from starting here. The identity file must be
/// durable first, or earlier Quorate versions would mistake the directory for etcd's.
///
/// # Errors
/// [`Error::Io`], for example on a full disk.
pub fn create(disk: &dyn Disk) -> Result<(), Error> {
    let create = |name| -> io::Result<()> {
        if disk.list(name).is_ok() {
            disk.remove_dir(name)?;
        }
        if !disk.exists(name)? {
            let file = disk.open(name, OpenMode::CreateNew)?;
            disk.sync_dir("")?;
            file.write_all_at(TEXT.as_bytes(), 0)?;
        }
        Ok(())
    };

    // The guard comes first, because a witness without it would look like a deletion.
    [GUARD, WITNESS]
        .into_iter()
        .try_for_each(|name| create(name).context("create", || disk.display(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::real::RealDisk;
    use std::fs;

    #[test]
    fn directory_with_etcd_data_or_a_deleted_guard_file_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(dir.path());
        let guard = dir.path().join(GUARD);
        let rejection = || check(&disk).unwrap_err().to_string();
        fs::create_dir_all(guard.join("snap")).unwrap();
        assert!(rejection().contains("is an etcd data directory"));
        fs::write(dir.path().join("identity"), "").unwrap();
        assert!(rejection().contains("and etcd's data"));

        fs::remove_dir(guard.join("snap")).unwrap();
        check(&disk).unwrap();
        create(&disk).unwrap();
        assert!(guard.is_file(), "it replaces an empty directory");
        check(&disk).unwrap();

        fs::remove_file(&guard).unwrap();
        assert!(rejection().contains("delete everything"));
        fs::write(&guard, "").unwrap();
        check(&disk).unwrap();
    }
}

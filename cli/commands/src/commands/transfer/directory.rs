//! Writes keys as files in a directory.
//!
//! Key names are untrusted, because any client that can write a key chooses its name. A name must
//! never lead outside the directory, either through its path components or through a symlink.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags, mkdirat, open, openat, renameat, unlinkat};
use rustix::io::Errno;

use crate::commands::keys::changes::Change;
use crate::failure::Failure;
use crate::output::shown;

/// The flags for reading. Without `NONBLOCK`, opening a FIFO that has replaced a file would block.
const READ: OFlags = OFlags::RDONLY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::NONBLOCK);

/// Resolves the symlinks in a path once. A symlink that later replaces the directory is not
/// followed.
pub fn resolved(folder: &Path) -> PathBuf {
    let absent = |_| folder.components().collect();
    folder.canonicalize().unwrap_or_else(absent)
}

pub fn is_file_name(name: &[u8]) -> bool {
    let is_part = |part: &[u8]| (1..=255).contains(&part.len()) && part[0] != b'.';
    name.len() <= 2048 && !name.contains(&0) && name.split(|byte| *byte == b'/').all(is_part)
}

/// Fails if a name would be both a file and a directory, as with the keys `a` and `a/b`. `changes`
/// must be sorted by key.
pub fn check_names(folder: &Path, changes: &[Change]) -> Result<(), Failure> {
    let path = |name: &[u8]| folder.join(OsStr::from_bytes(name));
    let will_be_file = |name: &[u8]| match changes.binary_search_by(|it| it.key[..].cmp(name)) {
        Ok(at) => changes[at].after.is_some(),
        Err(_) => path(name).is_file(),
    };
    for Change { key, .. } in changes.iter().filter(|it| it.after.is_some()) {
        let mut folders = (0..key.len())
            .filter(|at| key[*at] == b'/')
            .map(|at| &key[..at]);
        let both = folders.find(|it| will_be_file(it));
        if let Some(name) = both.or_else(|| path(key).is_dir().then_some(key)) {
            return Err(Failure::refused(format!(
                "{} would be both a file and a directory. Rename one of the keys, or use `quorate \
                 export`. Nothing was changed.",
                shown(name)
            )));
        }
    }
    Ok(())
}

/// Writes the changes, unless a file was modified after the comparison. Calls `applied(1)` per
/// file.
pub fn apply(folder: &Path, changes: &[Change], applied: impl Fn(u64)) -> Result<(), Failure> {
    let failed = |change: &Change, why: io::Error, then: &str| {
        let name = shown(&change.key);
        Failure::refused(format!("cannot write file {name}: {why}. {then}."))
    };
    for change in changes {
        check(folder, change).map_err(|why| failed(change, why, "Nothing was changed"))?;
    }
    changes.iter().try_for_each(|change| {
        applied(1);
        write(folder, change).map_err(|why| failed(change, why, "The earlier changes were applied"))
    })
}

/// Opens the parent directory of `name`, and returns it with the last component of `name`.
fn parent<'a>(folder: &Path, name: &'a [u8], creates: bool) -> io::Result<(OwnedFd, &'a [u8])> {
    if creates {
        fs::create_dir_all(folder)?;
    }
    let mut parts = name.split(|byte| *byte == b'/');
    let last = parts.next_back();
    let mut parent = open(folder, READ | OFlags::DIRECTORY, Mode::empty())?;
    for part in parts {
        match creates.then(|| mkdirat(&parent, part, Mode::from_raw_mode(0o777))) {
            None | Some(Ok(()) | Err(Errno::EXIST)) => {}
            Some(Err(why)) => return Err(why.into()),
        }
        parent = openat(&parent, part, READ | OFlags::DIRECTORY, Mode::empty())?;
    }
    Ok((parent, last.unwrap_or(name)))
}

fn check(folder: &Path, change: &Change) -> io::Result<()> {
    use io::ErrorKind::{NotADirectory, NotFound};
    let before = change.before.as_ref().map(|kv| &kv.value[..]);
    let read = parent(folder, &change.key, false).and_then(|(parent, name)| {
        let file = File::from(openat(parent, name, READ, Mode::empty())?);
        let mut bytes = Vec::new();
        let len = before.unwrap_or_default().len() as u64;
        file.take(len + 1).read_to_end(&mut bytes).map(|_| bytes)
    });
    let is_link = |why: &io::Error| Errno::from_io_error(why) == Some(Errno::LOOP);
    match read {
        Ok(now) if before == Some(&now) => Ok(()),
        Err(why) if before.is_none() && matches!(why.kind(), NotFound | NotADirectory) => Ok(()),
        Err(why) if why.kind() != NotFound && !is_link(&why) => Err(why),
        _ => Err(io::Error::other(
            "another process changed it during the sync",
        )),
    }
}

/// Removes a file and any parent directories that become empty, because a key may need their names.
fn remove(folder: &Path, name: &[u8], kind: AtFlags) -> io::Result<()> {
    let (parent, last) = parent(folder, name, false)?;
    unlinkat(parent, last, kind)?;
    if let Some(slash) = name.iter().rposition(|byte| *byte == b'/') {
        let _ = remove(folder, &name[..slash], AtFlags::REMOVEDIR);
    }
    Ok(())
}

/// Atomically writes or removes one file. A new file is readable only by its owner.
fn write(folder: &Path, change: &Change) -> io::Result<()> {
    let Some(after) = &change.after else {
        return remove(folder, &change.key, AtFlags::empty());
    };
    let (parent, name) = parent(folder, &change.key, true)?;
    let draft = format!(".quorate-{}", std::process::id());
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
    let mut file = File::from(openat(&parent, &draft, flags, Mode::RUSR | Mode::WUSR)?);
    let written = file.write_all(&after.value).and_then(|()| {
        if let Ok(old) = openat(&parent, name, READ, Mode::empty()) {
            let old = File::from(old).metadata()?;
            // Ignore an error, because only root can change the owner of a file.
            let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
            file.set_permissions(old.permissions())?;
        }
        Ok(renameat(&parent, &draft, &parent, name)?)
    });
    written.inspect_err(|_| {
        let _ = unlinkat(&parent, &draft, AtFlags::empty());
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::mvccpb::KeyValue;

    fn put(name: &'static str, before: Option<&'static str>) -> Change {
        let kv = |value: &'static str| KeyValue {
            value: value.into(),
            ..KeyValue::default()
        };
        Change::put(name.into(), before.map(kv), "new".into())
    }

    #[test]
    fn file_modified_after_the_comparison_prevents_all_changes() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        fs::write(folder.join("b"), "old, and more").unwrap();
        for seen in [None, Some("old")] {
            let refusal = apply(folder, &[put("a/1", None), put("b", seen)], drop).unwrap_err();
            assert!(refusal.to_string().contains("during the sync"), "{refusal}");
            assert!(!folder.join("a").exists());
        }
        apply(
            folder,
            &[put("a/1", None), put("b", Some("old, and more"))],
            drop,
        )
        .unwrap();
        assert_eq!(fs::read(folder.join("a/1")).unwrap(), b"new");
    }

    #[test]
    fn symlink_created_after_the_comparison_is_not_followed() {
        let [folder, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(outside.path(), folder.path().join("a")).unwrap();
        apply(folder.path(), &[put("a/1", None)], drop).unwrap_err();
        apply(&folder.path().join("a"), &[put("1", None)], drop).unwrap_err();
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }

    #[test]
    fn deleting_the_last_file_removes_its_empty_directories() {
        let folder = tempfile::tempdir().unwrap();
        let mut change = put("a/b/c", None);
        apply(folder.path(), std::slice::from_ref(&change), drop).unwrap();
        change.before = change.after.take();
        apply(folder.path(), &[change], drop).unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn key_that_would_be_both_a_file_and_a_directory_is_rejected() {
        let folder = Path::new("absent");
        check_names(folder, &[put("a", None), put("ab/c", None)]).unwrap();
        check_names(folder, &[put("a", None), put("a/b", None)]).unwrap_err();
    }
}

//! Prepares the data directory at startup: its file system, its format and its permissions.

use crate::RunError;
use crate::config::NodeConfig;
use quorate_base::env::Disk;
use quorate_base::env::real::{RealDisk, SystemRng};
use quorate_member::{LifecycleError, WAL_DIR, format1};
use quorate_storage::{format, guard};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name prefixes of the files and directories that belong in a data directory.
const OWN_ENTRIES: [&str; 11] = [
    "member",
    "identity",
    "wal",
    "history",
    "lock",
    "peers",
    "displaced-",
    "migration",
    "restore",
    "quarantine",
    "lost+found",
];
const NO_HARD_LINKS: &str = "is on a file system without hard links, which snapshots and backups \
    need. Use a volume with ext4 or XFS";

/// Opens the data directory. A new member needs a file system with hard links, but existing data
/// opens without them.
pub(crate) fn open(config: &NodeConfig, switches: bool) -> Result<RealDisk, RunError> {
    let dir = &config.data_dir;
    let disk = RealDisk::new(&config.data_dir);
    if let Some(why) = crate::snapshot::unfinished(dir) {
        return Err(RunError::Replica(LifecycleError::Failed(why)));
    }
    crate::snapshot::restored_by_etcd::import(config, switches).map_err(|error| {
        LifecycleError::Failed(format!(
            "cannot import etcd's restored data in {dir:?}: {error}"
        ))
    })?;
    guard::check(&disk).map_err(LifecycleError::from)?;
    // A `create_dir` error is ignored here: the member reports it when it opens the directory.
    if disk.create_dir("").is_ok() && lacks_hard_links(dir, |from, to| fs::hard_link(from, to)) {
        if !dir.join(WAL_DIR).exists() {
            return Err(RunError::Replica(LifecycleError::Failed(format!(
                "the data directory {dir:?} {NO_HARD_LINKS}"
            ))));
        }
        tracing::error!("the data directory {dir:?} {NO_HARD_LINKS}");
    }
    match separate_wal_dir(config) {
        Some(dir) => disk.with_outlier(WAL_DIR, &dir).map_err(RunError::WalDir),
        None => Ok(disk),
    }
}

/// Returns `--wal-dir`, unless it names the default WAL location of Quorate or etcd.
pub(crate) fn separate_wal_dir(config: &NodeConfig) -> Option<PathBuf> {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let data_dir = absolute(&config.data_dir);
    let wal_dir = absolute(config.wal_dir.as_ref()?);
    let defaults = ["", WAL_DIR, "member/wal"].map(|inside| data_dir.join(inside));
    (!defaults.contains(&wal_dir)).then_some(wal_dir)
}

/// Returns whether the file system does not support hard links. Other failures, such as a full
/// disk, do not count.
fn lacks_hard_links(dir: &Path, link: impl Fn(&Path, &Path) -> io::Result<()>) -> bool {
    let Ok(file) = tempfile::NamedTempFile::with_prefix_in("lock-probe-", dir) else {
        return false;
    };
    let second = file.path().with_extension("link");
    let linked = link(file.path(), &second).and_then(|()| fs::remove_file(&second));
    let unsupported = [
        Errno::PERM,
        Errno::NOTSUP,
        Errno::NOSYS,
        Errno::MLINK,
        Errno::XDEV,
    ];
    let errno = linked.err().as_ref().and_then(Errno::from_io_error);
    errno.is_some_and(|it| unsupported.contains(&it))
}

/// Returns whether a start has failed because a command such as `quorate wal inspect` is reading
/// the directory.
pub(crate) fn is_being_read(dir: &Path, error: &RunError) -> bool {
    let RunError::Replica(LifecycleError::Storage(error)) = error else {
        return false;
    };
    // A member on a full disk may have been unable to record its process ID.
    let has_no_member =
        || File::open(dir.join("lock")).is_ok_and(|lock| lock.try_lock_shared().is_ok());
    matches!(error, quorate_storage::Error::Locked { holder: None, .. }) && has_no_member()
}

/// Replaces the error of a failed start if this user may not write to the directory, as after a
/// restore under `sudo`.
pub(crate) fn explain_denial(dir: &Path, error: RunError) -> RunError {
    let is_denied = |path: &PathBuf| {
        let wanted = Access::READ_OK | Access::WRITE_OK;
        accessat(CWD, path, wanted, AtFlags::EACCESS) == Err(Errno::ACCESS)
    };
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let existing = dir.ancestors().find(|it| it.exists()).map(Path::to_owned);
    let entries = ["lock", "identity", WAL_DIR, "history"].map(|name| dir.join(name));
    let denied = existing.into_iter().chain(entries).find(is_denied);
    let found = denied.and_then(|path| Some((fs::metadata(&path).ok()?, path)));
    let (RunError::Replica(_), 1, Some((metadata, path))) = (&error, error.exit_code(), found)
    else {
        return error;
    };
    let user = rustix::process::geteuid().as_raw();
    let remedy = match path.starts_with(&dir) {
        true if metadata.uid() == user => format!("Run `chmod -R u+rwX` on {dir:?}"),
        true => format!("Run `chown -R {user}` on {dir:?} as root"),
        false => format!("Create {dir:?} for that user, or choose another --data-dir"),
    };
    RunError::Replica(LifecycleError::Failed(format!(
        "permission denied: the member runs as user {user}, but {path:?} belongs to user {} and has \
         mode {:04o}. {remedy}",
        metadata.uid(),
        metadata.mode() & 0o7777
    )))
}

/// Returns the error for a start in the directory of a removed member.
pub(crate) fn removed(dir: &Path) -> RunError {
    RunError::Replica(LifecycleError::Storage(quorate_storage::Error::Foreign {
        path: dir.display().to_string(),
        found: "belongs to a member that was removed from its cluster".to_owned(),
        remedy: "To join as a new member, delete everything in the directory.",
    }))
}

/// Keeps etcd from starting in this directory. A failure, as on a full disk, is only logged.
pub(crate) fn guard(disk: &dyn Disk) {
    if let Err(error) = guard::create(disk) {
        tracing::warn!(%error, "etcd could start in this data directory, with an empty store");
    }
}

/// Removes the group and other permissions that a kubelet adds for `fsGroup` at each mount. A
/// directory that also holds unrelated files is left unchanged, because other users may need them.
pub(crate) fn restrict(dir: &Path) {
    let mode = fs::metadata(dir).map_or(0, |metadata| metadata.permissions().mode() & 0o7777);
    if mode & 0o077 == 0 {
        return;
    }
    let is_own = |entry: fs::DirEntry| {
        let name = entry.file_name();
        OWN_ENTRIES
            .iter()
            .any(|own| name.to_string_lossy().starts_with(own))
    };
    let is_only_ours = fs::read_dir(dir).is_ok_and(|all| all.flatten().all(is_own));
    let is_sticky = mode & 0o1000 != 0;
    let restricted = Permissions::from_mode(mode & !0o077);
    if is_only_ours && !is_sticky && fs::set_permissions(dir, restricted).is_ok() {
        tracing::info!("the data directory {dir:?} had mode {mode:04o}, and is now private");
    } else {
        tracing::warn!(
            "the data directory {dir:?} has mode {mode:04o}, so other users can access it. If \
             they do not need to, run `chmod 700` on it"
        );
    }
}

/// Brings the data directory to the current format.
pub(crate) fn migrate(
    config: &NodeConfig,
    disk: &Arc<dyn Disk>,
    rng: &mut SystemRng,
) -> Result<(), RunError> {
    // Migrating format 1 renames the new WAL into place, which fails across file systems.
    if config.wal_dir.is_some() && format::detect(&**disk) == Some(1) {
        return Err(RunError::WalDir(std::io::Error::other(
            "the data directory has on-disk format 1. Start the member once without --wal-dir, with \
             its log in the data directory, to migrate it",
        )));
    }
    Ok(format1::migrate(disk, rng)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_disk_is_not_mistaken_for_missing_hard_link_support() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!lacks_hard_links(dir.path(), |from, to| fs::hard_link(
            from, to
        )));
        assert!(lacks_hard_links(dir.path(), |_, _| Err(Errno::PERM.into())));
        assert!(!lacks_hard_links(dir.path(), |_, _| Err(
            Errno::NOSPC.into()
        )));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn data_dir_is_made_private_unless_it_holds_foreign_files() {
        for (file, before, after) in [
            ("identity", 0o2770, 0o2700),
            ("start.sh", 0o755, 0o755),
            ("identity", 0o1777, 0o1777),
        ] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(file), "").unwrap();
            fs::set_permissions(&dir, Permissions::from_mode(before)).unwrap();
            restrict(dir.path());
            let mode = fs::metadata(&dir).unwrap().permissions().mode();
            assert_eq!(mode & 0o7777, after, "{file}");
        }
    }
}

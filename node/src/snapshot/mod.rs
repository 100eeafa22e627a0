//! Inspects Quorate and etcd snapshot files, and restores them to a data directory.
//!
//! It works offline, on files only. A restore builds the directory under a temporary name and
//! renames it when it is complete, so a member never starts from a partial restore.

mod bolt;
mod error;
mod etcd;

pub use error::Error;

use crate::config::{InitialState, NodeConfig, Start};
use quorate_base::env::real::{RealDisk, SystemRng};
use quorate_base::env::{Disk, Rng};
use quorate_kv::{Import, Revision, Store};
use quorate_member::{HISTORY_DIR, LifecycleError, WAL_DIR, adopt_history, from_static_list};
use quorate_storage::DataDir;
use quorate_storage::archive::{ARCHIVE_ALIGN_BYTES, ARCHIVE_MAGIC, unpack_archive};
use quorate_storage::revision_log::Options;
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// More than any cluster makes in years, and far from overflowing.
pub const BUMP_MAX: u64 = 1 << 50;
const DIGEST_BYTES: u64 = 32;

/// What a snapshot holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The store's revision when it was taken.
    pub revision: i64,
    /// What `HashKV` answers for that revision.
    pub hash: u32,
    /// How many keys exist then.
    pub keys: u64,
    /// How many leases exist then.
    pub leases: usize,
    /// How many users exist then.
    pub users: usize,
}

/// A restored log, which is moved into `--wal-dir` when it is complete.
struct WalScratch {
    dir: PathBuf,
    scratch: tempfile::TempDir,
}

impl WalScratch {
    fn new(dir: PathBuf) -> Result<Self, Error> {
        if dir.join(WAL_DIR).exists() {
            return Err(Error::Occupied(dir.join(WAL_DIR)));
        }
        fs::create_dir_all(&dir)?;
        let scratch = tempfile::TempDir::with_prefix_in("restoring-", &dir)?;
        Ok(Self { dir, scratch })
    }

    fn finish(self, data_dir: &Path) -> io::Result<()> {
        fs::rename(self.scratch.path().join(WAL_DIR), self.dir.join(WAL_DIR))?;
        File::open(&self.dir)?.sync_all()?;
        RealDisk::new(data_dir)
            .with_outlier(WAL_DIR, &self.dir)?
            .link_outlier()
    }
}

/// A snapshot file whose checksum has been looked at.
pub struct Snapshot {
    file: File,
    digest: Vec<u8>,
}

impl Snapshot {
    /// Reads the whole file. A database that was copied out of etcd's directory has no checksum at
    /// its end, and is opened with `needs_checksum` off.
    ///
    /// # Errors
    /// It cannot be read, or is not whole.
    pub fn open(path: &Path, needs_checksum: bool) -> Result<Self, Error> {
        let mut file = File::open(path)?;
        let bytes = file.metadata()?.len();
        let has_checksum = bytes % ARCHIVE_ALIGN_BYTES == DIGEST_BYTES;
        if needs_checksum && !has_checksum {
            return Err(Error::NoChecksum);
        }
        let mut payload = (&file).take(if has_checksum {
            bytes - DIGEST_BYTES
        } else {
            bytes
        });
        let (mut digest, mut buffer) = (Sha256::new(), vec![0; 1 << 20]);
        while let count @ 1.. = payload.read(&mut buffer)? {
            digest.update(&buffer[..count]);
        }
        let digest = digest.finalize().to_vec();
        if has_checksum {
            let stored = &mut buffer[..digest.len()];
            file.read_exact(stored)?;
            if *stored != *digest {
                return Err(Error::Damaged("its checksum does not match"));
            }
        }
        file.rewind()?;
        Ok(Self { file, digest })
    }

    /// Restores it for a moment, in the system's temporary directory.
    ///
    /// # Errors
    /// It could not be restored.
    pub fn summary(self) -> Result<Summary, Error> {
        let scratch = tempfile::tempdir()?;
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(scratch.path().join("data")));
        Ok(self.unpack(&disk)?.2)
    }

    /// Makes the data directory of one member of a new cluster. All members must be restored from
    /// the same file with the same `bump`, and a token that no earlier restore had. With a bump the
    /// revision leaps by it and the history counts as compacted: every watcher starts over.
    ///
    /// # Errors
    /// Nothing is left behind then.
    pub fn restore(self, member: &NodeConfig, bump: u64) -> Result<Summary, Error> {
        let Start::Static {
            initial_cluster,
            state: InitialState::New,
            token,
        } = &member.start
        else {
            return Err(Error::NoNewCluster);
        };
        let target = std::path::absolute(&member.data_dir)?;
        let is_free = match fs::read_dir(&target) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        let parent = target.parent().filter(|_| is_free);
        let parent = parent.ok_or_else(|| Error::Occupied(target.clone()))?;
        // Two lives of a cluster under one identity would mix their logs. Members that are restored
        // apart have only the token to tell this life from another of the same file.
        let is_alone = initial_cluster.iter().all(|it| it.name == member.name);
        let life = match token.as_str() {
            _ if is_alone => SystemRng::open()?.next_u64().to_string(),
            "" | "etcd-cluster" => return Err(Error::NoToken),
            token => token.to_owned(),
        };
        let token = format!("{life} {:x?} {bump}", self.digest);
        let new = from_static_list(
            &member.name,
            &member.advertise_peer_urls,
            initial_cluster,
            &token,
        )
        .map_err(LifecycleError::from)?;

        fs::create_dir_all(parent)?;
        let scratch = tempfile::TempDir::with_prefix_in("restoring-", parent)?;
        let made = scratch.path().join("data");
        let wal = crate::data_dir::separate_wal_dir(member);
        if let Some(inside) = wal.as_ref().filter(|dir| dir.starts_with(&target)) {
            let why = format!("--wal-dir {inside:?} is inside the data directory; remove the flag");
            return Err(io::Error::other(why).into());
        }
        let wal = wal.map(WalScratch::new).transpose()?;
        let disk: Arc<dyn Disk> = Arc::new(match &wal {
            Some(wal) => RealDisk::new(&made).with_outlier(WAL_DIR, wal.scratch.path())?,
            None => RealDisk::new(&made),
        });
        let (mut dir, store, summary) = self.unpack(&disk)?;
        adopt_history(&disk, &mut dir, store, &new, bump.min(BUMP_MAX))?;
        wal.map(|wal| wal.finish(&made)).transpose()?;
        fs::rename(made, &target).map_err(|source| Error::Rename(target.clone(), source))?;
        File::open(parent)?.sync_all()?;
        Ok(summary)
    }

    fn unpack(mut self, disk: &Arc<dyn Disk>) -> Result<(DataDir, Store, Summary), Error> {
        let (dir, _) = DataDir::open(
            Arc::clone(disk),
            &mut SystemRng::open()?,
            std::process::id(),
        )?;
        let options = Options {
            background: false,
            identity: dir.boot_nonce(),
            ..Options::default()
        };
        let mut magic = [0; ARCHIVE_MAGIC.len()];
        self.file.read_exact(&mut magic).or(Err(Error::Unknown))?;
        if magic == ARCHIVE_MAGIC {
            unpack_archive(self.file, Arc::clone(disk), HISTORY_DIR, &options)?;
        } else {
            let mut import = Import::begin(Arc::clone(disk), HISTORY_DIR, options)?;
            etcd::read(self.file, &mut |imported| Ok(import.add(imported)?))?;
            import.flush()?;
        }
        let (store, _) = Store::open(Arc::clone(disk), HISTORY_DIR, options)?;
        let reader = store.reader();
        let summary = Summary {
            revision: reader.revision().0,
            hash: reader.hash_kv(Revision(0)).map_err(io::Error::other)?.hash,
            keys: reader.keys_total(),
            leases: reader.leases().len(),
            users: reader.auth().user_names().len(),
        };
        Ok((dir, store, summary))
    }
}

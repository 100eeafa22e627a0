//! Builds a restored data directory under a temporary name, and renames it when it is complete.

use super::{BUMP_MAX, Error, Summary};
use crate::config::{InitialMember, InitialState, NodeConfig, Start};
use quorate_backup::restore::Destination;
use quorate_base::env::real::{RealDisk, SystemRng};
use quorate_base::env::{Disk, Rng};
use quorate_member::{HISTORY_DIR, LifecycleError, WAL_DIR, adopt_history, from_static_list};
use quorate_storage::DataDir;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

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

/// A data directory that is being restored. Dropping it leaves nothing behind.
pub struct Staging {
    member: NodeConfig,
    initial_cluster: Vec<InitialMember>,
    /// Distinguishes this restore from any other of the same data.
    life: String,
    target: PathBuf,
    dir: DataDir,
    to: Destination,
    wal: Option<WalScratch>,
    scratch: tempfile::TempDir,
}

impl Staging {
    /// Checks the member's flags and its directories, before anything is downloaded.
    pub fn new(member: &NodeConfig) -> Result<Self, Error> {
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
        let mut rng = SystemRng::open()?;
        let life = match token.as_str() {
            _ if is_alone => rng.next_u64().to_string(),
            "" | "etcd-cluster" => return Err(Error::NoToken),
            token => token.to_owned(),
        };
        from_static_list(
            &member.name,
            &member.advertise_peer_urls,
            initial_cluster,
            &life,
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
        let (dir, _) = DataDir::open(Arc::clone(&disk), &mut rng, std::process::id())?;
        Ok(Self {
            member: member.clone(),
            initial_cluster: initial_cluster.clone(),
            life,
            target,
            to: Destination::new(disk, HISTORY_DIR, dir.boot_nonce()),
            dir,
            wal,
            scratch,
        })
    }

    /// Returns the place for the revision log.
    pub fn destination(&self) -> &Destination {
        &self.to
    }

    /// Returns the directories that dropping this deletes.
    pub fn temporary_dirs(&self) -> impl Iterator<Item = &Path> {
        let wal = self.wal.iter().map(|it| it.scratch.path());
        wal.chain([self.scratch.path()])
    }

    /// Creates the member. `source` identifies the data, so that members which were restored from
    /// different data reject each other.
    pub fn finish(mut self, source: &str, bump: u64) -> Result<Summary, Error> {
        let (name, urls) = (&self.member.name, &self.member.advertise_peer_urls);
        let token = format!("{} {source} {bump}", self.life);
        let new = from_static_list(name, urls, &self.initial_cluster, &token)
            .map_err(LifecycleError::from)?;
        let (store, summary) = super::summarize(&self.to)?;
        adopt_history(
            &self.to.disk,
            &mut self.dir,
            store,
            &new,
            bump.min(BUMP_MAX),
        )?;
        let (made, target) = (self.scratch.path().join("data"), self.target);
        self.wal.map(|wal| wal.finish(&made)).transpose()?;
        fs::rename(made, &target).map_err(|source| Error::Rename(target.clone(), source))?;
        File::open(target.join(".."))?.sync_all()?;
        Ok(summary)
    }
}

//! Builds a restored member in a subdirectory of its data directory, and moves it up when it is
//! complete. The data directory can therefore be a mount point or a symbolic link.
//!
//! A member does not start while that subdirectory exists, so it never sees a partial restore.

use super::{BUMP_MAX, Error, Summary};
use crate::config::{InitialMember, InitialState, NodeConfig, Start};
use quorate_backup::restore::Destination;
use quorate_base::env::real::{RealDisk, SystemRng};
use quorate_base::env::{self, Disk, OpenMode, Rng};
use quorate_kv::Raise;
use quorate_member::{
    HISTORY_DIR, Handover, LifecycleError, WAL_DIR, adopt_history, from_static_list,
};
use quorate_storage::{DataDir, guard};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// The staging subdirectory's names: during the restore, and while its content is moved up.
const RESTORING: &str = "restoring";
const RESTORED: &str = "restored";

/// Returns why no member can start in this directory, if a restore has not finished there.
pub(crate) fn unfinished(dir: &Path) -> Option<String> {
    let restoring = dir.join(RESTORING);
    let restored = dir.join(RESTORED);
    if restored.is_dir() {
        return Some(format!(
            "a restore was interrupted in its last step. Move the files in {restored:?} to \
             {dir:?}, and remove that directory"
        ));
    }
    restoring.is_dir().then(|| {
        format!(
            "{dir:?} holds a standby or an unfinished restore. Let `quorate snapshot restore` \
             finish, or run it again. To discard that data, delete {restoring:?}"
        )
    })
}

/// A temporary directory for the restored WAL, which is moved into `--wal-dir` when complete.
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

/// The locked staging subdirectory. It is deleted on drop, unless it holds a standby's data.
struct Scratch {
    target: PathBuf,
    /// Whether this process has created the data directory itself.
    is_new: bool,
    /// The location of the restored data.
    data: Destination,
    _lock: Box<dyn env::File>,
}

impl Scratch {
    fn new(target: PathBuf) -> Result<Self, Error> {
        let is_new = !target.exists();
        if is_new && target.is_symlink() {
            let why = format!("{target:?} is a link to a directory that does not exist. Create it");
            return Err(io::Error::other(why).into());
        }
        let is_foreign = |entry: io::Result<fs::DirEntry>| {
            !entry.is_ok_and(|entry| {
                entry.file_name() == RESTORING || entry.file_name() == "lost+found"
            })
        };
        if !is_new && fs::read_dir(&target).map_or(true, |mut all| all.any(is_foreign)) {
            return Err(Error::Occupied(target));
        }
        target.parent().map(fs::create_dir_all).transpose()?;
        let path = target.join(RESTORING);
        let created = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path);
        created.map_err(|error| io::Error::other(format!("cannot create {path:?}: {error}")))?;

        let disk = Arc::new(RealDisk::new(&path));
        let lock = disk.open(".", OpenMode::ReadOnly)?;
        if !lock.try_lock()? {
            return Err(io::Error::other(format!("another restore is using {target:?}")).into());
        }

        Ok(Self {
            target,
            is_new,
            data: Destination::new(disk, HISTORY_DIR, 0),
            _lock: lock,
        })
    }

    fn path(&self) -> PathBuf {
        self.target.join(RESTORING)
    }

    /// Deletes the files of an earlier restore attempt, except its copies of the data.
    fn clear(&self) -> io::Result<()> {
        for entry in fs::read_dir(self.path())? {
            let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
            let is_copy = name == HISTORY_DIR || name.to_string_lossy().starts_with("restore.");
            if !is_copy {
                fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path))?;
            }
        }
        Ok(())
    }

    fn move_up(&self) -> io::Result<()> {
        let complete = self.target.join(RESTORED);
        let target = File::open(&self.target)?;
        fs::rename(self.path(), &complete)?;
        target.sync_all()?;
        for entry in Vec::from_iter(fs::read_dir(&complete)?) {
            let entry = entry?;
            fs::rename(entry.path(), self.target.join(entry.file_name()))?;
        }
        target.sync_all()?;
        fs::remove_dir(complete)?;
        target.sync_all()?;
        match self.is_new {
            true => File::open(self.target.join(".."))?.sync_all(),
            false => Ok(()),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if self.data.discard().is_ok() {
            // After a successful restore, the subdirectory is gone and the target is not empty.
            drop(fs::remove_dir_all(self.path()));
            drop(self.is_new.then(|| fs::remove_dir(&self.target)));
        }
    }
}

/// The facts about restored data that a user should know before its cluster starts.
#[derive(Clone, Copy, Debug)]
pub struct Contents {
    /// The revision, before it is raised.
    pub revision: i64,
    /// The feature level.
    pub feature_level: u32,
    /// Whether authentication is enabled.
    pub has_auth: bool,
}

/// A data directory that is being restored.
pub struct Staging {
    member: NodeConfig,
    initial_cluster: Vec<InitialMember>,
    /// Distinguishes this restore from any other of the same data.
    life: String,
    /// Receives a description of the restored data, and the rule for its revision.
    pub outcome: Arc<OnceLock<(Contents, Raise)>>,
    is_standby: bool,
    dir: DataDir,
    to: Destination,
    wal: Option<WalScratch>,
    scratch: Scratch,
}

impl Staging {
    /// Checks the member's flags and its directories, before anything is downloaded. A standby's
    /// data outlives a failure, and the next standby resumes it.
    pub fn new(member: &NodeConfig, is_standby: bool) -> Result<Self, Error> {
        let Start::Static {
            initial_cluster,
            state: InitialState::New,
            token,
        } = &member.start
        else {
            return Err(Error::NoNewCluster);
        };
        let target = std::path::absolute(&member.data_dir)?;
        // Two restored clusters with one identity would mix their logs. Members are restored
        // separately, so only the token distinguishes this restore from another of the same file.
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
        let wal = crate::data_dir::separate_wal_dir(member);
        if let Some(inside) = wal.as_ref().filter(|dir| dir.starts_with(&target)) {
            let why = format!("--wal-dir {inside:?} is inside the data directory; remove the flag");
            return Err(io::Error::other(why).into());
        }

        let scratch = Scratch::new(target)?;
        let made = scratch.path();
        if !is_standby {
            scratch.data.prepare_one_point().map_err(io::Error::other)?;
        }
        scratch.clear()?;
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
            outcome: Arc::default(),
            is_standby,
            to: Destination::new(disk, HISTORY_DIR, dir.boot_nonce()),
            dir,
            wal,
            scratch,
        })
    }

    /// Returns where the restored revision log must be written.
    pub fn destination(&self) -> &Destination {
        &self.to
    }

    /// Returns the directories that are deleted if this restore is dropped unfinished.
    pub fn temporary_dirs(&self) -> Vec<PathBuf> {
        let wal = self.wal.iter().map(|it| it.scratch.path().to_owned());
        let own = match (self.is_standby, self.scratch.is_new) {
            (true, _) => None,
            (false, true) => Some(self.scratch.target.clone()),
            (false, false) => Some(self.scratch.path()),
        };
        wal.chain(own).collect()
    }

    /// Creates the member. `source` identifies the data, so that members restored from different
    /// data reject each other. `how` maps the restored revision to the settings of the new cluster.
    pub fn finish(
        mut self,
        source: &str,
        how: impl FnOnce(u64) -> Handover,
    ) -> Result<Summary, Error> {
        let (store, summary) = super::summarize(&self.to)?;
        let mut how = how(summary.revision.cast_unsigned());
        let name = &self.member.name;
        let urls = &self.member.advertise_peer_urls;
        let contents = Contents {
            revision: summary.revision,
            feature_level: store.feature_level().0,
            has_auth: store.reader().auth().status.enabled,
        };
        self.outcome.get_or_init(|| (contents, how.raise));
        let token = match &mut how.raise {
            Raise::Above(known) => format!("{} {source} above {known}", self.life),
            Raise::By(amount) => {
                let asked = std::mem::replace(amount, BUMP_MAX.min(*amount));
                format!("{} {source} {asked}", self.life)
            }
        };
        let new = from_static_list(name, urls, &self.initial_cluster, &token)
            .map_err(LifecycleError::from)?;
        adopt_history(&self.to.disk, &mut self.dir, store, &new, &how)?;
        guard::create(&*self.to.disk)?;
        let made = self.scratch.path();
        let target = &self.scratch.target;
        self.wal.map(|wal| wal.finish(&made)).transpose()?;
        let moved = self.scratch.move_up();
        moved.map_err(|source| Error::Rename(target.clone(), source))?;
        let done = Destination::new(Arc::new(RealDisk::new(target)), HISTORY_DIR, 0);
        done.forget_source().map_err(io::Error::other)?;
        Ok(summary)
    }
}

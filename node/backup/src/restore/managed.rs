//! Restores a backup for the operator, inside a node that has not joined a cluster yet.
//!
//! One thread works on the latest request, and retries until it succeeds or is replaced. The result
//! waits in the data directory until the node bootstraps its cluster. The request is kept only in
//! memory, so the operator sends it again after a restart.

use super::{Destination, Observer, Raise, Restored, Standby, download};
use crate::archive::{Archive, Opener};
use crate::error::Error;
use crate::plan::{Selector, Target};
use quorate_base::env::Clock;
use quorate_base::env::locks::{Condvar, Mutex};
use quorate_base::env::threads::spawn;
use quorate_member::metrics::Metrics;
use quorate_member::{HISTORY_DIR, Handover, remove_tree};
use std::sync::Arc;
use std::time::Duration;

/// The pause after a failure doubles from one second up to this.
const RETRY_MAX: Duration = Duration::from_secs(60);
const DOWNLOAD_FILE: &str = "restore.download";

/// Converts the snapshot file at a path of the destination's disk into a revision log.
pub type ImportFile = fn(&str, &Destination) -> Result<(), String>;

/// A restore request from the operator.
#[derive(Clone)]
pub struct Request {
    /// Identifies the request's content, so that a repeated request does not restart the restore.
    pub token: String,
    /// The URL of the archive or snapshot file to restore.
    pub url: String,
    /// Opens the archive at `url`.
    pub opener: Opener,
    /// The point to restore.
    pub wanted: Selector,
    /// Whether a URL that holds nothing is acceptable.
    pub allows_empty: bool,
    /// Whether to run as a standby, which keeps applying new logs from the archive.
    pub follows: bool,
    /// Whether to finish with the data that the standby already has, without contacting the bucket.
    pub is_forced: bool,
    /// A revision that clients are known to have seen, or 0.
    pub min_revision: u64,
}

/// The stage that a restore request has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The node lists or downloads the archive.
    Running,
    /// The node is a standby that has restored data and keeps applying new logs.
    Following,
    /// The restore has finished.
    Ready,
    /// The URL holds nothing, and the request allows that.
    Empty,
    /// The last attempt failed.
    Failed,
}

/// The progress of the latest request.
#[derive(Clone, Debug)]
pub struct Progress {
    /// The token of the request.
    pub token: String,
    /// The stage that the request has reached.
    pub stage: Stage,
    /// The last error, or a warning about the restored data.
    pub message: Option<String>,
    /// The bytes restored so far, and the total bytes to restore.
    pub bytes: (u64, u64),
    /// A description of the data restored so far, if there is any.
    pub restored: Option<Restored>,
}

#[derive(Default)]
struct State {
    /// Increases with each request or abort, which makes the thread drop its current request.
    generation: u64,
    request: Option<Request>,
    progress: Option<Progress>,
    /// The `min_revision` of the request that `progress` describes.
    min_revision: u64,
    has_thread: bool,
    /// Whether the member is bootstrapping from the restored data, which must not change then.
    is_taken: bool,
}

/// The restore of one node.
pub struct Restorer {
    to: Destination,
    import: ImportFile,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    /// This lock is never held during I/O, because the `Identity` RPC reads the progress.
    state: Mutex<State>,
    changed: Condvar,
    /// Held while a caller deletes files. It is acquired before `state`.
    deleting: Mutex<()>,
}

impl std::fmt::Debug for Restorer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Restorer").field(&self.progress()).finish()
    }
}

impl Restorer {
    /// Creates a restorer, which does nothing until it gets a request.
    pub fn new(
        to: Destination,
        import: ImportFile,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self {
            to,
            import,
            clock,
            metrics,
            state: Mutex::default(),
            changed: Condvar::new(),
            deleting: Mutex::default(),
        })
    }

    /// Starts to work on a request, unless it has the token of the current one.
    pub fn request(self: &Arc<Self>, request: Request) -> Result<(), Error> {
        let mut state = self.state.lock();
        if state
            .progress
            .as_ref()
            .is_some_and(|it| it.token == request.token)
        {
            return Ok(());
        }
        if state.is_taken {
            let why = "this node is already creating its cluster from the restored data";
            return Err(Error::Member(why.to_owned()));
        }
        if !state.has_thread {
            let restorer = Arc::clone(self);
            spawn("restore", move || restorer.run())?;
            state.has_thread = true;
        }
        state.generation += 1;
        state.progress = Some(Progress {
            token: request.token.clone(),
            stage: Stage::Running,
            message: None,
            bytes: (0, 0),
            restored: None,
        });
        state.min_revision = request.min_revision;
        state.request = Some(request);
        self.changed.notify_all();
        Ok(())
    }

    /// Returns the progress of the latest request.
    pub fn progress(&self) -> Option<Progress> {
        self.state.lock().progress.clone()
    }

    /// Reserves the finished restore at `position` for the bootstrap, and returns its settings.
    pub fn take(&self, position: &str) -> Result<Handover, Error> {
        let _deleting = self.deleting.lock();
        let mut state = self.state.lock();
        let ready = state.progress.clone().filter(|it| it.stage == Stage::Ready);
        let taken = ready.and_then(|it| it.restored);
        let taken = taken.filter(|it| it.point.position.to_string() == position);
        let restored = taken.ok_or_else(|| {
            Error::Member(format!(
                "this node has no finished restore at position {position:?}. Send Restore, and \
                 wait until Identity reports it as ready"
            ))
        })?;
        let was_taken = std::mem::replace(&mut state.is_taken, true);
        let raise = Raise::Above(state.min_revision);
        drop(state);
        if !was_taken {
            Standby::tidy(&self.to).inspect_err(|_| self.state.lock().is_taken = false)?;
        }
        Ok(restored.handover(raise))
    }

    /// Makes the restored data final after the bootstrap, so that no standby resumes from it.
    pub fn complete(&self) -> Result<(), Error> {
        let dir = HISTORY_DIR;
        Destination {
            dir,
            ..self.to.clone()
        }
        .forget_source()
    }

    /// Cancels the current request without waiting for its thread. The restored data stays.
    pub fn abort(&self) {
        let mut state = self.state.lock();
        state.generation += 1;
        state.request = None;
        state.progress = None;
        state.is_taken = false;
        self.changed.notify_all();
    }

    /// Cancels the current request, waits for its thread, and deletes the restored data. Fails if
    /// that is a standby's.
    pub fn discard(&self) -> Result<(), Error> {
        self.abort();
        let mut state = self.state.lock();
        while state.has_thread {
            self.changed.wait(&mut state);
        }
        drop(state);
        let _deleting = self.deleting.lock();
        remove_tree(&*self.to.disk, DOWNLOAD_FILE)?;
        self.to.discard()
    }

    /// Updates the standby lag gauge. Call it before the metrics are scraped.
    pub fn update_metrics(&self) {
        let following = self.progress().filter(|it| it.stage == Stage::Following);
        let lag_ms = following.and_then(|it| it.restored).map_or(0, |restored| {
            // A timestamp in the future counts as lag too, because it does not prove freshness.
            self.clock.unix_ms().abs_diff(restored.point.unix_ms).max(1)
        });
        self.metrics
            .backup
            .standby_lag
            .set(lag_ms.div_ceil(1000).cast_signed());
    }

    fn run(&self) {
        loop {
            let mut state = self.state.lock();
            let Some(request) = state.request.take() else {
                state.has_thread = false;
                self.changed.notify_all();
                return;
            };
            let generation = state.generation;
            drop(state);
            // A caller may still be deleting the files of an aborted request.
            drop(self.deleting.lock());
            Job {
                restorer: self,
                generation,
                request,
                standby: None,
            }
            .run();
        }
    }
}

/// The work on one request.
struct Job<'a> {
    restorer: &'a Restorer,
    generation: u64,
    request: Request,
    standby: Option<Standby>,
}

impl Job<'_> {
    fn run(mut self) {
        let restorer = self.restorer;
        let generation = self.generation;
        let update = |change: &mut dyn FnMut(&mut Progress)| {
            let mut state = restorer.state.lock();
            let is_current = state.generation == generation;
            let progress = state.progress.as_mut().filter(|_| is_current);
            progress.map(change).ok_or(Error::Interrupted)
        };
        let mut retry = Duration::from_secs(1);
        for polls in 0_u32.. {
            let mut observer = |done, total| update(&mut |progress| progress.bytes = (done, total));
            let result = self.attempt(Standby::is_base_check_due(polls), &mut observer);
            let (stage, restored, message) = self.outcome(result);
            let updated = update(&mut |progress| {
                if (progress.stage, &progress.message) != (stage, &message) {
                    tracing::info!(?stage, detail = message, "the restore has a new state");
                }
                progress.stage = stage;
                progress.restored = restored.clone();
                progress.message = message.clone();
            });
            let pause = match stage {
                _ if updated.is_err() => return,
                Stage::Ready | Stage::Empty => return,
                Stage::Following => Standby::POLL_INTERVAL,
                Stage::Running | Stage::Failed => retry,
            };
            retry = (2 * retry).min(RETRY_MAX);
            let mut state = restorer.state.lock();
            if state.generation == generation {
                restorer.changed.wait_for(&mut state, pause);
            }
            if state.generation != generation {
                return;
            }
        }
    }

    fn outcome(
        &self,
        result: Result<Option<Restored>, Error>,
    ) -> (Stage, Option<Restored>, Option<String>) {
        let following = self.standby.as_ref().and_then(Standby::restored);
        match (result, following.filter(|_| self.request.follows)) {
            (Ok(Some(restored)), _) => {
                let warning = restored.warning.clone();
                (Stage::Ready, Some(restored), warning)
            }
            (result, Some(restored)) => {
                let message = result.err().map(|error| error.to_string());
                (Stage::Following, Some(restored.clone()), message)
            }
            (Err(Error::Empty(_)), None) if self.request.allows_empty && !self.request.follows => {
                (Stage::Empty, None, None)
            }
            (result, None) => (Stage::Failed, None, result.err().map(|it| it.to_string())),
        }
    }

    /// Tries the restore once. Returns `None` for a standby that keeps following the archive.
    fn attempt(
        &mut self,
        looks_for_bases: bool,
        observer: Observer<'_>,
    ) -> Result<Option<Restored>, Error> {
        let request = &self.request;
        let mut standby = self.standby.take().unwrap_or_else(|| {
            let to = self.restorer.to.clone();
            Standby::new(to, request.url.clone(), request.wanted.timeline.clone())
        });
        let result = match request.is_forced {
            true => Ok(()),
            false => self.read(&mut standby, looks_for_bases, observer),
        };
        if result.is_err() || request.follows {
            self.standby = Some(standby);
            return result.map(|()| None);
        }
        standby.finish().map(Some)
    }

    fn read(
        &self,
        standby: &mut Standby,
        looks_for_bases: bool,
        observer: Observer<'_>,
    ) -> Result<(), Error> {
        standby.ensure_readable()?;
        let request = &self.request;
        let archive = self.open()?;
        let result = if request.wanted.target != Target::End {
            let wanted = Selector {
                now_ms: Some(self.restorer.clock.unix_ms()),
                ..request.wanted.clone()
            };
            standby.restore_point(&archive, &wanted, observer)
        } else if request.follows {
            standby.poll(&archive, looks_for_bases, observer)
        } else {
            standby.catch_up(&archive, observer)
        };
        let Err(Error::Empty(url)) = result else {
            return result;
        };
        // An empty listing may mean that the URL names a snapshot file instead of an archive.
        if let Some(bytes) = archive.file_bytes()? {
            return self.import(standby, &archive, bytes, observer);
        }
        if request.allows_empty {
            standby.check_is_disposable()?;
        }
        Err(Error::Empty(url))
    }

    fn open(&self) -> Result<Archive, Error> {
        let mut archive = (self.request.opener)()?.counted(&self.restorer.metrics);
        archive.on_retry = Some(|error| tracing::warn!(%error, "a download failed; will retry"));
        Ok(archive)
    }

    fn import(
        &self,
        standby: &mut Standby,
        file: &Archive,
        bytes: u64,
        observer: Observer<'_>,
    ) -> Result<(), Error> {
        let request = &self.request;
        let has_target = request.wanted.target != Target::End;
        if has_target || request.follows {
            let field = if has_target { "at" } else { "follow" };
            return Err(Error::Target(format!(
                "{} is a snapshot file, which has only one state. Remove `{field}`",
                file.url
            )));
        }
        standby.import(&file.url, |to| {
            remove_tree(&*to.disk, DOWNLOAD_FILE)?;
            download(file, bytes, (&*to.disk, DOWNLOAD_FILE), observer)?;
            let imported = (self.restorer.import)(DOWNLOAD_FILE, to);
            to.disk.remove(DOWNLOAD_FILE)?;
            imported.map_err(|why| Error::Target(format!("cannot restore {}: {why}", file.url)))
        })
    }
}

#[cfg(test)]
mod tests;

//! Continuous backup inside a member.
//!
//! The [`Archiver`] uses the member as a client would, on threads of its own. No request ever waits
//! for it, and none of its errors stops the member. Its only effect on the member is the hold on
//! segments that are not archived yet, which the compactor ends by itself when space gets short.

mod base;
mod cut;
mod frontier;
mod report;
mod uploader;

pub use report::{Health, Report};

use crate::archive::{Archive, Opener};
use crate::error::Error;
use crate::names::{Base, KEPT};
use quorate_base::env::locks::{Condvar, Mutex};
use quorate_base::env::threads::{sleep, spawn};
use quorate_base::env::{Clock, Rng, within};
use quorate_kv::{Alarm, AlarmKind, Reader};
use quorate_member::Handle;
use quorate_member::config::Backup;
use quorate_member::metrics::Metrics;
use quorate_storage::revision_log::{Hold, LogReader};
use report::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use uploader::Uploader;

/// How long a member that stops tries to upload its last changes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often, and for how long, to check whether the applied state is durable.
const DURABLE_POLL: Duration = Duration::from_millis(20);
const DURABLE_TIMEOUT_MS: u64 = 10_000;
/// Requests for the status make a follower list the bucket at most this often.
const ASKED_PAUSE_MS: u64 = 5_000;

/// The sizes and periods that users do not set. Tests make them small.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// A log ends at the first mark after this many bytes.
    pub log_bytes: usize,
    /// The size of a part of a base.
    pub part_bytes: usize,
    /// An idle cluster uploads an empty log this often, so that recent times can be restored.
    pub heartbeat_ms: u64,
    /// The leader lists its timeline this often.
    pub survey_ms: u64,
    /// A base is due after this time.
    pub base_age_ms: u64,
    /// A base is due after this many logs.
    pub base_logs: u64,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            log_bytes: 4 << 20,
            part_bytes: 8 << 20,
            heartbeat_ms: 300_000,
            survey_ms: 3_600_000,
            base_age_ms: 24 * 3_600_000,
            base_logs: 20_000,
        }
    }
}

/// Everything that an [`Archiver`] works with.
pub struct Setup {
    /// The URL, the interval and the retention. `opener` applies the other settings.
    pub settings: Backup,
    /// Sizes and periods.
    pub tuning: Tuning,
    /// Opens the archive.
    pub opener: Opener,
    /// Returns the current quota in bytes, or `None` if there is no limit.
    pub quota: Box<dyn Fn() -> Option<u64> + Send + Sync>,
    /// The member, which must have been started with the same settings.
    pub handle: Handle,
    /// The member's clock.
    pub clock: Arc<dyn Clock>,
    /// The source of salts and names.
    pub rng: Box<dyn Rng>,
    /// The member's metrics.
    pub metrics: Arc<Metrics>,
}

/// Requests to the uploader.
#[derive(Clone, Copy, Debug, Default)]
struct Signals {
    /// A client or a base upload is waiting for the next round.
    is_hurried: bool,
    /// A status request needs the archive's end.
    is_asked: bool,
    asked_again_ms: u64,
    is_closing: bool,
    is_dropped: bool,
}

struct Shared {
    settings: Backup,
    tuning: Tuning,
    opener: Opener,
    quota: Box<dyn Fn() -> Option<u64> + Send + Sync>,
    handle: Handle,
    hold: Arc<Hold>,
    clock: Arc<dyn Clock>,
    rng: Mutex<Box<dyn Rng>>,
    metrics: Arc<Metrics>,
    state: Mutex<State>,
    signals: Mutex<Signals>,
    wake: Condvar,
    /// The last kept snapshot that was requested, with the token of its request.
    keeping: Mutex<Option<(u64, Keeping)>>,
}

/// The progress of a kept snapshot.
#[derive(Clone, Debug)]
pub enum Keeping {
    /// This many bytes of that many are uploaded.
    Running(u64, u64),
    /// It is complete.
    Done(Base),
    /// It failed for this reason.
    Failed(String),
}

/// The continuous backup of one member.
pub struct Archiver {
    shared: Arc<Shared>,
    /// Closed when the uploader ends.
    ended: Mutex<Option<oneshot::Receiver<()>>>,
}

impl std::fmt::Debug for Archiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Archiver").field(&self.url()).finish()
    }
}

impl Archiver {
    /// Starts the uploader. It runs until [`Archiver::close`] or [`Archiver::abort`].
    pub fn start(setup: Setup) -> std::io::Result<Self> {
        let hold = setup.handle.backup_hold().cloned();
        let shared = Arc::new(Shared {
            hold: hold.expect("the member was started with the backup settings"),
            settings: setup.settings,
            tuning: setup.tuning,
            opener: setup.opener,
            quota: setup.quota,
            handle: setup.handle,
            clock: setup.clock,
            rng: Mutex::new(setup.rng),
            metrics: setup.metrics,
            state: Mutex::default(),
            signals: Mutex::default(),
            wake: Condvar::new(),
            keeping: Mutex::default(),
        });
        let (uploader, (end, ended)) = (Uploader::new(Arc::clone(&shared)), oneshot::channel());
        spawn("backup", move || {
            let _end: oneshot::Sender<()> = end;
            uploader.run();
        })?;
        let ended = Mutex::new(Some(ended));
        Ok(Self { shared, ended })
    }

    /// Returns the URL of the archive.
    pub fn url(&self) -> &str {
        &self.shared.settings.url
    }

    /// Returns the URL of a kept snapshot.
    pub fn kept_url(&self, name: &str) -> String {
        format!("{}/{KEPT}/{name}", self.url().trim_end_matches('/'))
    }

    /// Returns what this member knows, without contacting the bucket.
    pub fn report(&self) -> Report {
        let shared = &self.shared;
        let digest = shared
            .handle
            .reader()
            .map(|it| it.log().snapshotter().newest_mark().digest);
        let state = shared.state.lock();
        state.report(digest, shared.now_ms(), shared.settings.interval_ms)
    }

    /// Makes a follower list the bucket, unless it has just been asked to.
    pub fn refresh(&self) {
        let now_ms = self.shared.now_ms();
        self.shared.signal(|signals| {
            if now_ms >= signals.asked_again_ms {
                (signals.is_asked, signals.asked_again_ms) = (true, now_ms + ASKED_PAUSE_MS);
            }
        });
    }

    /// Makes this member upload now, even if it is a follower.
    pub fn hurry(&self) {
        self.shared.signal(|signals| signals.is_hurried = true);
    }

    /// Starts to upload a kept snapshot, or reports the progress of the one with this token.
    pub fn keep(&self, name: &str, token: u64) -> Keeping {
        let mut keeping = self.shared.keeping.lock();
        match &*keeping {
            Some((known, progress)) if *known == token => return progress.clone(),
            Some((_, Keeping::Running(..))) => {
                let why = "this member is already uploading a kept snapshot. Wait for it to finish";
                return Keeping::Failed(why.to_owned());
            }
            _ => {}
        }
        let (shared, name) = (Arc::clone(&self.shared), name.to_owned());
        let started = spawn("backup-keep", move || {
            let show = |progress| *shared.keeping.lock() = Some((token, progress));
            let kept = base::upload_kept(&shared, &name, &|done, total| {
                show(Keeping::Running(done, total));
            });
            show(kept.map_or_else(|error| Keeping::Failed(error.to_string()), Keeping::Done));
        });
        let progress = started.map_or_else(
            |it| Keeping::Failed(it.to_string()),
            |_| Keeping::Running(0, 0),
        );
        keeping.insert((token, progress)).1.clone()
    }

    /// Sets the gauges, before the metrics are scraped.
    pub fn update_metrics(&self) {
        let (shared, report) = (&self.shared, self.report());
        let (metrics, uploads) = (&shared.metrics.backup, u64::from(report.uploads));
        let in_use = shared
            .handle
            .reader()
            .map_or(0, |reader| reader.sizes().in_use);
        let base_ms = report.bases.map_or(0, |(_, newest)| newest.at.unix_ms);
        for (gauge, value) in [
            (
                &metrics.interval,
                shared.settings.interval_ms.div_ceil(1000),
            ),
            (&metrics.lag, report.lag_ms / 1000),
            (
                &metrics.revision,
                uploads * report.end.map_or(0, |(_, end)| end.revision),
            ),
            (&metrics.base_timestamp, uploads * base_ms / 1000),
            (&metrics.held_bytes, shared.state.lock().held_bytes),
            (
                &metrics.hold_limit_bytes,
                shared.hold.total_bytes_max().saturating_sub(in_use),
            ),
        ] {
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }

    /// Uploads the last changes of a member that has stopped, and ends. It takes at most 10 s.
    pub async fn close(&self) {
        self.shared.signal(|signals| signals.is_closing = true);
        let ended = self.ended.lock().take();
        if let Some(ended) = ended
            && within(&*self.shared.clock, CLOSE_TIMEOUT, ended)
                .await
                .is_none()
        {
            tracing::warn!("timed out backing up the last changes; the next leader will");
        }
        self.abort();
    }

    /// Ends all threads as soon as their current calls return, and does not wait for that.
    pub fn abort(&self) {
        self.shared.signal(|signals| signals.is_dropped = true);
    }
}

impl Shared {
    fn now_ms(&self) -> u64 {
        self.clock.monotonic_ns() / 1_000_000
    }

    fn open(&self) -> Result<Archive, Error> {
        Ok((self.opener)()?.counted(&self.metrics))
    }

    fn signal(&self, change: impl FnOnce(&mut Signals)) {
        change(&mut self.signals.lock());
        self.wake.notify_one();
    }

    /// Waits for a signal or for `pause`, and takes the signals.
    fn signals(&self, pause: Duration) -> Signals {
        let mut signals = self.signals.lock();
        if !(signals.is_hurried || signals.is_asked || signals.is_closing || signals.is_dropped) {
            self.wake.wait_for(&mut signals, pause);
        }
        let taken = *signals;
        (signals.is_hurried, signals.is_asked) = (false, false);
        taken
    }

    fn check_running(&self) -> Result<(), Error> {
        match self.signals.lock().is_dropped {
            true => Err(Error::Interrupted),
            false => Ok(()),
        }
    }

    /// Returns the member's state, unless it has none or a CORRUPT alarm names this member.
    fn trusted_reader(&self) -> Result<Arc<Reader>, Error> {
        let corrupt = Alarm {
            kind: AlarmKind::Corrupt,
            member: self.handle.status().member_id,
        };
        let why = match self.handle.reader() {
            Some(reader) if !reader.alarms().contains(&corrupt) => return Ok(reader),
            Some(_) => "a CORRUPT alarm names this member, so it uploads nothing. Replace it",
            None => "this member has no data to upload, because it is stopping or being repaired",
        };
        Err(Error::Member(why.to_owned()))
    }

    /// Waits until everything that is applied now is durable, and returns its index.
    fn await_durable(&self, log: &LogReader) -> Result<u64, Error> {
        let (index, began_ms) = (log.snapshotter().newest_mark().applied.index, self.now_ms());
        while log.durable().0.applied.index < index {
            self.check_running()?;
            if self.now_ms() > began_ms + DURABLE_TIMEOUT_MS {
                let why = "this member cannot sync its revision log. Check its disk";
                return Err(Error::Member(why.to_owned()));
            }
            sleep(DURABLE_POLL);
        }
        Ok(index.0)
    }
}

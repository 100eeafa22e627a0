//! Continuous backup inside a member.
//!
//! The [`Archiver`] uses the member as a client would, on threads of its own. No request ever waits
//! for it, and none of its errors stops the member. It holds the segments that are not archived
//! yet, until space gets short, and it proposes a command when it starts a timeline or falls
//! behind.

mod base;
mod base_schedule;
mod cut;
mod frontier;
mod gate;
mod joining;
mod report;
mod uploader;

pub use report::{Health, Report};

use crate::archive::{Archive, Opener};
use crate::error::Error;
use crate::names::{Base, KEPT};
use crate::record::{Record, Settings};
use gate::{Declared, Declaring, Gate, Voters};
use quorate_base::codec::{self, encoded};
use quorate_base::env::locks::{Condvar, Mutex};
use quorate_base::env::threads::{sleep, spawn, wait_for};
use quorate_base::env::{Clock, Rng, within};
use quorate_kv::{Alarm, AlarmKind, Reader};
use quorate_member::config::Backup;
use quorate_member::metrics::Metrics;
use quorate_member::{Handle, Role};
use quorate_storage::revision_log::{Hold, LogReader};
use report::State;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use uploader::{BARRIER_TIMEOUT, Uploader};

/// How long a member that stops tries to upload its last changes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often, and for how long, to check whether the applied state is durable.
const DURABLE_POLL: Duration = Duration::from_millis(20);
const DURABLE_TIMEOUT_MS: u64 = 10_000;
/// The age at which a leader's backup report is ignored. Leaders send one at least every 25 s.
const REPORT_AGE_MS_MAX: u64 = 30_000;
/// How long a request to accept a member's settings is valid. Its caller repeats it.
const ACCEPT_MS: u64 = 1_000;
/// How long the members may take to report their first settings, before that counts as a failure.
const AGREEMENT_MS: u64 = 10_000;
/// The first peer protocol in which members report their settings.
const SETTINGS_PROTOCOL: u32 = 7;
const NO_DATA: &str = "this member has no data to upload, because it is stopping or being repaired";

/// The sizes and periods that users do not set. Tests make them small.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// A log object is closed after the batch of entries that brings it to this many bytes.
    pub log_bytes: usize,
    /// The size of each object into which a base snapshot is split.
    pub part_bytes: usize,
    /// An idle cluster uploads an empty log this often, so that recent times can be restored.
    pub heartbeat_ms: u64,
    /// The interval at which the leader lists the archive, to find lost objects and other writers.
    pub survey_ms: u64,
    /// A new base snapshot is due when the newest one is this old.
    pub base_age_ms: u64,
    /// A new base snapshot is due when this many log objects follow the newest one.
    pub base_logs: u64,
    /// The minimum time between a base snapshot and a later one that only speeds up restores.
    pub base_pause_ms: u64,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            log_bytes: 4 << 20,
            part_bytes: 8 << 20,
            heartbeat_ms: 300_000,
            survey_ms: 300_000,
            base_age_ms: 24 * 3_600_000,
            base_logs: 20_000,
            base_pause_ms: 60_000,
        }
    }
}

/// The settings and dependencies of an [`Archiver`].
pub struct Setup {
    /// The member's backup settings. Those for bucket access take effect only through `opener`.
    pub settings: Backup,
    /// The object sizes and upload periods.
    pub tuning: Tuning,
    /// Opens the archive.
    pub opener: Opener,
    /// Returns the current quota in bytes, or `None` if there is no limit.
    pub quota: Box<dyn Fn() -> Option<u64> + Send + Sync>,
    /// The member, which must have been started with the same settings.
    pub handle: Handle,
    /// The member's clock.
    pub clock: Arc<dyn Clock>,
    /// The random source for encryption salts and for the IDs in object names.
    pub rng: Box<dyn Rng>,
    /// The member's metrics.
    pub metrics: Arc<Metrics>,
}

/// Requests to the uploader.
#[derive(Clone, Copy, Debug, Default)]
struct Signals {
    /// Whether a base snapshot upload is waiting for the next log object to be uploaded.
    is_hurried: bool,
    /// Whether a client is waiting for an archive listing to show that its writes are backed up.
    is_awaited: bool,
    /// The applied index that the newest base snapshot must reach for the waiting client.
    base_index: u64,
    is_closing: bool,
    is_dropped: bool,
}

struct Shared {
    settings: Backup,
    tuning: Tuning,
    gate: Gate,
    /// The term in which an administrator accepts this member's settings, and until what time.
    consent: Mutex<Option<(u64, u64)>>,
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

/// The upload progress of a kept snapshot, which is one that retention never deletes.
#[derive(Clone, Debug)]
pub enum Keeping {
    /// The upload is running. The fields are the bytes uploaded and the total bytes.
    Running(u64, u64),
    /// The snapshot is completely uploaded.
    Done(Base),
    /// The upload failed for this reason.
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
            gate: Gate::new(setup.opener, &setup.settings),
            consent: Mutex::default(),
            settings: setup.settings,
            tuning: setup.tuning,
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

        // `shared` owns the handle, so a strong reference in its callback would form a cycle.
        let reporter = Arc::downgrade(&shared);
        shared.handle.set_backup_reporter(Arc::new(move || {
            Some(encoded(&reporter.upgrade()?.own_report()).into())
        }));

        let uploader = Uploader::new(Arc::clone(&shared));
        let (end, ended) = oneshot::channel();
        spawn("backup", move || {
            // The sender is dropped when the thread exits, which is what `close` waits for.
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

    /// Returns the leader's report, without contacting it or the bucket. If there is none, the
    /// health is unknown.
    pub fn report(&self) -> Report {
        let shared = &self.shared;
        let status = self.shared.handle.status();
        if status.role == Role::Leader {
            return shared.own_report();
        }

        let from_leader = shared
            .last_report()
            .filter(|(from, _)| *from == status.leader);
        from_leader.map_or_else(|| Report::unknown(status.leader), |(_, report)| report)
    }

    /// Asks the leader to check the archive, unless it has just done so.
    pub fn refresh(&self) {
        self.shared.handle.request_backup_check();
    }

    /// Asks the cluster to take this member's settings, even if they weaken the encryption. Returns
    /// whether it has them.
    pub fn accept_settings(&self) -> bool {
        let shared = &self.shared;
        let until_ms = shared.now_ms() + ACCEPT_MS;
        *shared.consent.lock() = Some((shared.handle.status().term, until_ms));
        let own = shared.gate.settings();
        own.is_some() && shared.record().settings == own
    }

    /// Makes this member upload now, even as a follower, and then list the archive. A nonzero
    /// `base_index` also requests a base snapshot, unless there is one at or after that index.
    pub fn hurry(&self, base_index: u64) {
        self.shared.signal(|signals| {
            signals.is_awaited = true;
            signals.base_index = signals.base_index.max(base_index);
        });
    }

    /// Returns the report if a listing has shown that `index` can be restored from a base at or
    /// after `base_index`. Otherwise returns this member's upload failure, if there is one.
    pub fn restorable(&self, index: u64, base_index: u64) -> Result<Report, Option<String>> {
        let state = self.shared.state.lock();
        let listed = state.listed.filter(|listed| {
            let newest = listed.bases.map(|(_, base)| base.at.position.index);
            newest >= Some(base_index) && listed.end.position.index >= index
        });
        let listed = listed.ok_or_else(|| state.failure().map(|it| it.text.clone()))?;
        // On the leader, `report` locks the state again.
        drop(state);
        Ok(self.report().with_listing(&listed))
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

        let shared = Arc::clone(&self.shared);
        let name = name.to_owned();
        let started = spawn("backup-keep", move || {
            let show = |progress| *shared.keeping.lock() = Some((token, progress));
            let kept = base::upload_kept(&shared, &name, &|done, total| {
                show(Keeping::Running(done, total));
            });
            show(kept.map_or_else(|error| Keeping::Failed(error.to_string()), Keeping::Done));
        });

        // The lock is still held, so this cannot overwrite the new thread's progress.
        let progress = started.map_or_else(
            |error| Keeping::Failed(error.to_string()),
            |_| Keeping::Running(0, 0),
        );
        keeping.insert((token, progress)).1.clone()
    }

    /// Sets the gauges, before the metrics are scraped.
    pub fn update_metrics(&self) {
        let shared = &self.shared;
        let report = self.report();
        let metrics = &shared.metrics.backup;
        // This factor is 0 on a follower, so only the leader exports the archive's progress.
        let uploads = u64::from(report.uploads);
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
            (&metrics.healthy, u64::from(report.health == Health::Ok)),
            (&metrics.lag, uploads * report.lag_ms / 1000),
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

    /// Uploads the last changes of a stopped member, and stops the uploader. Takes at most 10 s.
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

    /// Returns the time for a new object. A follower uses a lower bound of the leader's time.
    fn unix_ms(&self) -> u64 {
        let time = self.handle.time();
        match self.handle.status().role {
            Role::Leader => time.unix_ms,
            _ => time.earliest_ms,
        }
    }

    /// Opens the archive, unless this member's settings differ from the cluster's.
    fn open(&self) -> Result<Archive, Error> {
        let archive = self.gate.open(&self.known_record()?, self.voters())?;
        Ok(archive.counted(&self.metrics))
    }

    fn voters(&self) -> Voters {
        let status = self.handle.status();
        let voters = status.members.iter().filter(|member| !member.learner);
        let versions = voters
            .clone()
            .map(|voter| status.versions.members.get(&voter.id));
        Voters {
            count: voters.count(),
            term: status.term,
            has_silent: versions.flatten().any(|it| it.protocol < SETTINGS_PROTOCOL),
        }
    }

    /// Returns whether to keep waiting for the voters to report their backup settings. The wait
    /// began at `since_ms`.
    fn expects_settings(&self, since_ms: u64) -> bool {
        let is_in_time = self.now_ms() < since_ms + AGREEMENT_MS;
        is_in_time && self.gate.problem().is_none() && self.voters().await_settings(&self.record())
    }

    /// Returns the settings that this member reports, or `None` before it has tried to read them.
    fn declared(&self) -> Option<Declared> {
        let consent = *self.consent.lock();
        let consent = consent.filter(|(_, until_ms)| self.now_ms() < *until_ms);
        let problem = self.gate.problem();
        // A member that has never read its files reports empty settings, which match no others.
        let unread = problem.as_ref().map(|_| Settings::default());
        Some(Declared {
            settings: self.gate.settings().or(unread)?,
            accepted_in: consent.map(|(term, _)| term),
            problem,
        })
    }

    /// Returns the members whose settings this member knows, starting with itself.
    fn declaring(&self) -> Vec<Declaring> {
        let status = self.handle.status();
        let own = self.declared().map(|declared| (status.member_id, declared));
        let peers = self.handle.peer_backup_settings(REPORT_AGE_MS_MAX);

        let decode =
            |(id, bytes): (u64, Arc<[u8]>)| Some((id, codec::Reader::new(&bytes, 0).read().ok()?));
        let describe = |(id, declared)| {
            let member = status.members.iter().find(|member| member.id == id)?;
            Some(Declaring {
                name: member.name.clone(),
                is_voter: !member.learner,
                declared,
            })
        };

        let all = own.into_iter().chain(peers.into_iter().filter_map(decode));
        all.filter_map(describe).collect()
    }

    /// Returns a report based on this member's own uploads.
    fn own_report(&self) -> Report {
        let reader = self.handle.reader();
        let digest = reader.map(|reader| reader.log().snapshotter().newest_mark().digest);
        let record = self.record();
        let behind_ms = record.behind_ms;
        let recorded_lag_ms = behind_ms.map_or(0, |since_ms| {
            self.handle.time().unix_ms.saturating_sub(since_ms)
        });
        let times = (self.now_ms(), self.settings.interval_ms, recorded_lag_ms);

        let state = self.state.lock();
        let mut report = state.report(digest, times);
        let has_conflict = state.conflict.is_some();
        drop(state);

        // The members' reports name the member, which this member's own failure does not.
        if matches!(report.health, Health::Ok | Health::Misconfigured)
            && !has_conflict
            && let Some(why) = gate::dissent(&record, &self.declaring())
        {
            report.health = Health::Misconfigured;
            report.problem = Some(match self.voters().await_settings(&record) {
                true => format!("nothing is uploaded yet, because {why}"),
                false => why,
            });
        }

        Report {
            settings: self.compared_settings(),
            ..report
        }
    }

    /// Returns the settings that a follower compares with its leader's, as version 0.2.0 does.
    fn compared_settings(&self) -> (String, bool) {
        let url = self.settings.url.trim_end_matches('/');
        (url.to_owned(), self.settings.key_file.is_some())
    }

    /// Returns the last report from a leader with its sender, unless it is too old.
    fn last_report(&self) -> Option<(u64, Report)> {
        let (from, age_ms, bytes) = self.handle.last_backup_report()?;
        // Ignore trailing bytes, because a later version may append fields to the report.
        let report: Report = codec::Reader::new(&bytes, 0).read().ok()?;
        (age_ms < REPORT_AGE_MS_MAX)
            .then(|| (from, report.relayed(age_ms, &self.compared_settings())))
    }

    fn record(&self) -> Record {
        self.known_record().unwrap_or_default()
    }

    fn known_record(&self) -> Result<Record, Error> {
        let text = self.handle.backup_record();
        let text = text.ok_or_else(|| Error::Member(NO_DATA.to_owned()))?;
        Ok(Record::parse(&text))
    }

    /// Changes and returns the replicated backup record. Fails if another leader has started a
    /// timeline since the caller read `seen`.
    fn change_record(
        &self,
        seen: &Record,
        change: impl FnOnce(&mut Record),
    ) -> Result<Record, Error> {
        let changed = async {
            // Read the term first. The barrier does not cover the changes of a later leader.
            let term = self.handle.status().term;
            self.handle.read_barrier().await.ok()?;

            let mut record =
                Some(self.record()).filter(|record| record.timeline == seen.timeline)?;
            change(&mut record);

            let stored = self.handle.set_backup_record(term, record.to_string());
            stored.await.ok().map(|()| record)
        };

        let result = wait_for(&mut pin!(changed), 2 * BARRIER_TIMEOUT);
        let why = "the leader cannot record the state of the backup, because it cannot commit or \
                   has been replaced";
        result
            .flatten()
            .ok_or_else(|| Error::Member(why.to_owned()))
    }

    fn signal(&self, change: impl FnOnce(&mut Signals)) {
        change(&mut self.signals.lock());
        self.wake.notify_one();
    }

    /// Waits for a signal or for `pause`. Returns the signals, and clears the one-time requests.
    fn wait_for_signals(&self, pause: Duration) -> Signals {
        let mut signals = self.signals.lock();
        if !(signals.is_hurried || signals.is_awaited || signals.is_closing || signals.is_dropped) {
            self.wake.wait_for(&mut signals, pause);
        }

        let taken = *signals;
        signals.is_hurried = false;
        signals.is_awaited = false;
        signals.base_index = 0;
        taken
    }

    fn check_running(&self) -> Result<(), Error> {
        match self.signals.lock().is_dropped {
            true => Err(Error::Interrupted),
            false => Ok(()),
        }
    }

    /// Returns the member's state, unless it has none, mirrors etcd, or has a CORRUPT alarm.
    fn trusted_reader(&self) -> Result<Arc<Reader>, Error> {
        let corrupt = Alarm {
            kind: AlarmKind::Corrupt,
            member: self.handle.status().member_id,
        };
        let why = match self.handle.reader() {
            Some(reader) if reader.switch().is_some_and(|switch| switch.stage.mirrors()) => {
                "the backup starts after `quorate switch finish`. Until then, keep backing up etcd"
            }
            Some(reader) if !reader.alarms().contains(&corrupt) => return Ok(reader),
            Some(_) => "a CORRUPT alarm names this member, so it uploads nothing. Replace it",
            None => NO_DATA,
        };
        Err(Error::Member(why.to_owned()))
    }

    /// Waits until all entries applied so far are durable, and returns the last one's index.
    fn await_durable(&self, log: &LogReader) -> Result<u64, Error> {
        let index = log.snapshotter().newest_mark().applied.index;
        let began_ms = self.now_ms();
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

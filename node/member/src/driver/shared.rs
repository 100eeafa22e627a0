//! The state that a member's driver shares with other threads.

use crate::Limits;
use crate::cluster_clock::{ClusterClock, Reading};
use crate::driver::history::{HISTORY_DIR, REPLACEMENT_DIR};
use crate::driver::pace::{Pace, Syncs};
use crate::driver::turns::Turns;
use crate::driver::volume::Volume;
use crate::metrics::Metrics;
use crate::peer::TimedReport;
use crate::quarantine::Quarantine;
use crate::serving::{Clients, Serving};
use crate::types::MemberStatus;
use arc_swap::{ArcSwap, ArcSwapOption};
use prometheus::IntCounter;
use quorate_base::env::Clock;
use quorate_base::env::locks::Mutex;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv as kv;
use quorate_raft::MemberId;
use quorate_storage::revision_log::{Hold, Verified};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The member's inbox, and the state that the member publishes to other threads.
pub struct Shared {
    pub turns: Arc<Turns>,
    /// Only [`Shared::publish`] replaces it.
    pub status: ArcSwap<MemberStatus>,
    /// The serving state in `status`, for tasks that wait until it changes.
    pub serving: watch::Sender<(Serving, Clients)>,
    pub reader: ArcSwapOption<kv::Reader>,
    pub applied: Notify,
    pub is_watched: AtomicBool,
    /// A counter that shows the watchdog that the event loop is alive, or 0 while no member runs.
    pub ticks: AtomicU64,
    /// The monotonic time at which this member last lost its leader, or 0.
    pub leader_lost_ms: AtomicU64,
    /// The memory limit of the process if it has changed since the start, or 0.
    pub resized_bytes: AtomicU64,
    /// The feature level that peers must support.
    pub feature_level: AtomicU32,
    /// A random value for each start. It distinguishes our requests from an earlier incarnation's.
    pub boot_nonce: u64,
    pub next_request: AtomicU64,
    pub request_bytes_max: usize,
    pub inbox_refused: IntCounter,
    pub clock: Arc<dyn Clock>,
    pub time: Mutex<ClusterClock>,
    pub backup_reports: Mutex<BackupReports>,
    pub health_reports: Mutex<HealthReports>,
    pub volume: Volume,
    pub quarantine: Quarantine,
    pub pace: Mutex<Pace>,
    /// Whether the compaction thread needs the leader's permission to rewrite segments.
    pub wants_turn: AtomicBool,
    /// Keeps compaction from deleting records that are not backed up yet. `None` without backup.
    pub backup_hold: Option<Arc<Hold>>,
    /// The segments of the snapshot that was installed last.
    pub installed: ArcSwap<Verified>,
    /// Whether the member runs on an empty revision log until a snapshot replaces its damaged one.
    pub lacks_state: AtomicBool,
    pub damage: ArcSwapOption<crate::Damage>,
}

/// Returns an encoded report for the peers. The event loop calls it, so it must not wait.
pub type Reporter = Arc<dyn Fn() -> Option<Arc<[u8]>> + Send + Sync>;

/// A peer's report, with the time of its arrival according to [`Shared::now_ms`].
pub type EncodedReport = TimedReport<Arc<[u8]>>;

/// What the members tell each other about their health, as opaque bytes.
#[derive(Default)]
pub struct HealthReports {
    pub own: Option<Reporter>,
    /// The last report of each peer.
    pub heard: BTreeMap<MemberId, EncodedReport>,
}

/// What the members tell each other about the backup, as opaque bytes.
#[derive(Default)]
pub struct BackupReports {
    pub own: Option<Reporter>,
    /// The last report that has arrived, with its sender.
    pub heard: Option<(MemberId, EncodedReport)>,
    /// This member's backup settings, which it sends to its leader.
    pub own_settings: Option<Arc<[u8]>>,
    /// The last backup settings that each peer has sent.
    pub settings: BTreeMap<MemberId, EncodedReport>,
    /// The replicated backup record when the member stopped, for its last upload.
    pub last_record: Option<String>,
    /// A client wants the archive checked. A follower passes this on to the leader.
    pub is_wanted: bool,
}

impl Shared {
    /// Withdraws the reader of a member that stops.
    pub fn close_state(&self) {
        let record = self.reader.load().as_ref().map(|it| it.backup_record());
        self.backup_reports.lock().last_record = record;
        self.damage.store(None);
        self.reader.store(None);
    }

    pub fn publish(&self, status: MemberStatus) {
        let serving = status.serving_and_clients();
        self.status.store(Arc::new(status));
        self.serving
            .send_if_modified(|before| std::mem::replace(before, serving) != serving);
    }

    /// Returns whether no quorum has disk space, so that writes that add data must be rejected.
    pub fn lacks_space(&self) -> bool {
        let resources = &self.status.load().resources;
        match self.volume.is_short() {
            true => !resources.others_have_space,
            false => resources.others_lack_space,
        }
    }

    /// Returns the budgets for the present memory limit, if that has changed since the start.
    pub fn resized(&self) -> Option<Limits> {
        let bytes = self.resized_bytes.load(Ordering::Relaxed);
        (bytes > 0).then(|| Limits::of_memory(bytes))
    }

    pub fn now_ms(&self) -> u64 {
        self.clock.monotonic_ns() / 1_000_000
    }

    /// Adjusts the pace of background work to the recent syncs of the write-ahead log.
    pub fn observe_syncs(&self, metrics: &Metrics) {
        let storage = &metrics.storage;
        let totals = || Syncs {
            count: storage.wal_fsync_seconds.get_sample_count(),
            seconds: storage.wal_fsync_seconds.get_sample_sum(),
            bytes: storage.wal_write_bytes.get().unsigned_abs(),
        };
        let now = Duration::from_nanos(self.clock.monotonic_ns());
        self.pace.lock().observe(totals, now);
    }

    /// Returns how long background work must sleep after a step that has processed `bytes`.
    pub fn rest_after(&self, took: Duration, bytes: u64) -> Duration {
        let now = Duration::from_nanos(self.clock.monotonic_ns());
        self.pace.lock().rest(took, bytes, now)
    }

    /// Returns the time of day that this member trusts.
    pub fn read_time(&self) -> Reading {
        let mut time = self.time.lock();
        let level = FeatureLevel(self.feature_level.load(Ordering::Relaxed));
        time.is_cautious = level < FeatureLevel::TIMESTAMPS;
        time.read(self.clock.unix_ms(), self.now_ms())
    }

    /// Returns the directory of the open revision log, which also receives snapshots.
    pub fn history_dir(&self) -> &'static str {
        match self.lacks_state.load(Ordering::Acquire) {
            true => REPLACEMENT_DIR,
            false => HISTORY_DIR,
        }
    }

    /// Returns the local segments that an incoming snapshot can reuse without verifying them. These
    /// are the last installed snapshot's, until the member applies later entries, finds damage or
    /// closes its state machine.
    pub fn trusted_segments(&self) -> Arc<Verified> {
        let installed = self.installed.load_full();
        let reader = self.reader.load();
        let is_intact = reader.as_ref().is_some_and(|it| it.damage().is_none());
        if !is_intact || self.status.load().applied > installed.last.0 {
            return Arc::default();
        }
        installed
    }
}

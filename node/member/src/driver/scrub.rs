//! Slowly rereads everything that a start would read, to find damage while other copies are intact.
//!
//! Before its first pass, it fills the page cache, at the pace of other background work.
//!
//! It rewrites a damaged copy of a small file at once. `values.rs` repairs the revision log, and
//! the disk thread releases a damaged segment of the write-ahead log.

use crate::driver::Driver;
use crate::driver::disk::DiskJob;
use crate::driver::inbox::Inbox;
use crate::driver::shared::Shared;
use crate::metrics::Metrics;
use quorate_base::env::locks::Mutex;
use quorate_storage::revision_log::{Scrubbed, Scrubber, Warmer};
use quorate_storage::wal::WalScrubber;
use quorate_storage::{FeatureLevelWriter, PeersSeen};
use std::sync::Arc;
use std::time::Duration;

const STEP_BYTES: u32 = 1 << 20;
/// The pause after a step. It gives 4 MiB/s, a few percent of a slow disk's throughput.
const REST: Duration = Duration::from_millis(250);
/// The pause once there was damage, because a failing disk usually has more.
const REST_AFTER_DAMAGE: Duration = Duration::from_millis(15);
/// The delay between the end of a pass and the next one. Stored data degrades slowly.
const PASS_EVERY: Duration = Duration::from_secs(24 * 3600);
/// How often an idle scrubber checks for a reported read failure, which starts a pass early.
const IDLE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
enum Stage {
    Warming,
    History,
    Wal,
    Resting { until: Duration },
}

pub struct Scrub {
    warmer: Warmer,
    history: Scrubber,
    wal: WalScrubber,
    disk_jobs: Inbox<DiskJob>,
    identity: FeatureLevelWriter,
    peers: Arc<Mutex<PeersSeen>>,
    shared: Arc<Shared>,
    metrics: Arc<Metrics>,
    stage: Stage,
    due: Duration,
    /// Whether any damage was known during the current or the last pass.
    saw_damage: bool,
    /// Whether damage was known when that pass began. If not, it may have read a file before the
    /// fault.
    began_damaged: bool,
}

impl Scrub {
    pub fn new(driver: &Driver) -> Self {
        let log = driver.core.store().log();
        // The page cache counts toward the limit, so reading more would evict what was read.
        let state_bytes = driver.core.store().reader().memory().bytes;
        let memory_bytes = driver.core.config().limits.memory_bytes;
        let cache_bytes = memory_bytes.saturating_sub(state_bytes) / 4 * 3;

        Self {
            warmer: log.reader().warmer(cache_bytes),
            history: log.scrubber(),
            wal: driver.disk.scrubber.clone(),
            disk_jobs: driver.disk.queue(),
            identity: driver.history.level_writer.clone(),
            peers: Arc::clone(&driver.history.peers),
            shared: Arc::clone(&driver.shared),
            metrics: Arc::clone(&driver.metrics),
            stage: Stage::Warming,
            due: Duration::ZERO,
            saw_damage: false,
            began_damaged: false,
        }
    }

    /// Does a step if one is due, and returns the time until the next.
    pub fn run(&mut self, is_damaged: bool) -> Duration {
        let now = Duration::from_nanos(self.shared.clock.monotonic_ns());
        if now >= self.due {
            let rest = self.step(now, is_damaged || self.wal.damage().is_some());
            self.due = now + rest;
        }
        self.due.saturating_sub(now)
    }

    fn step(&mut self, now: Duration, is_damaged: bool) -> Duration {
        match self.stage {
            Stage::Warming => {
                let warmed = (!is_damaged).then(|| self.warmer.step(STEP_BYTES.into()));
                let Some(bytes) = warmed.flatten() else {
                    self.begin_pass(is_damaged);
                    return Duration::ZERO;
                };

                let took = Duration::from_nanos(self.shared.clock.monotonic_ns()) - now;
                return self.shared.rest_after(took, bytes);
            }
            // The first damage starts a pass, and so does the end of the last repair.
            Stage::Resting { until } => {
                let is_unchanged = [self.began_damaged, self.saw_damage] == [is_damaged; 2];
                if now < until && is_unchanged && !self.history.take_suspicion() {
                    return IDLE;
                }
                self.begin_pass(is_damaged);
            }
            Stage::History => match self.history.step(STEP_BYTES.into()) {
                Ok(Scrubbed::Read(bytes)) => {
                    self.metrics.storage.history_scrubbed_bytes.inc_by(bytes)
                }
                Ok(Scrubbed::Finished) => self.stage = Stage::Wal,
                Err(error) if error.is_corrupt() => self.saw_damage = true,
                Err(error) => {
                    tracing::warn!(%error, "cannot read the revision log to verify it; will retry");
                    return IDLE;
                }
            },
            Stage::Wal => {
                if self.wal.step(STEP_BYTES) == Scrubbed::Finished {
                    self.finish(self.saw_damage || is_damaged);
                    self.stage = Stage::Resting {
                        until: now + PASS_EVERY,
                    };
                }
            }
        }
        self.saw_damage |= is_damaged;
        if self.saw_damage {
            REST_AFTER_DAMAGE
        } else {
            REST
        }
    }

    const fn begin_pass(&mut self, is_damaged: bool) {
        self.stage = Stage::History;
        self.saw_damage = false;
        self.began_damaged = is_damaged;
    }

    fn finish(&self, saw_damage: bool) {
        // The push fails only if the member is shutting down.
        let _ = self
            .disk_jobs
            .push_always(DiskJob::Scrub(self.identity.clone()));
        let peers = self.peers.lock().scrub();
        if let Err(error) = peers {
            tracing::warn!(%error, "cannot repair the list of known peers");
        } else if !saw_damage {
            let now_s = i64::try_from(self.shared.clock.unix_ms() / 1_000).unwrap_or(i64::MAX);
            self.metrics.storage.history_scrub_last.set(now_s);
        }
    }
}

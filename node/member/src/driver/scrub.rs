//! The scrub thread, which slowly rereads the revision log to detect damage.
//!
//! `core/history.rs` decides what to do about damage.

use crate::driver::background::BackgroundThread;
use crate::metrics::Metrics;
use quorate_base::env::Clock;
use quorate_storage::revision_log::{Scrubbed, Scrubber};
use std::sync::Arc;
use std::time::Duration;

/// Bytes read per second, a few percent of a slow disk's throughput. 2 GiB take nine minutes.
const BYTES_PER_S: u64 = 4 << 20;
const STEP_BYTES: u64 = 1 << 20;
/// The delay between the end of a pass and the next one. Stored data degrades slowly.
const PASS_EVERY: Duration = Duration::from_secs(24 * 3600);
/// How often an idle scrubber checks for a reported read failure, which starts a pass early.
const IDLE: Duration = Duration::from_secs(5);

pub fn start(
    mut scrubber: Scrubber,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
) -> std::io::Result<BackgroundThread> {
    let rest = Duration::from_millis(1000 * STEP_BYTES / BYTES_PER_S);
    let mut next_pass_ns = 0;
    BackgroundThread::start("scrub", move || {
        if clock.monotonic_ns() < next_pass_ns && !scrubber.take_suspicion() {
            return Some(IDLE);
        }
        next_pass_ns = 0;
        match scrubber.step(STEP_BYTES) {
            Ok(Scrubbed::Read(bytes)) => {
                metrics.storage.history_scrubbed_bytes.inc_by(bytes);
                Some(rest)
            }
            Ok(Scrubbed::Finished) => {
                let pass_ns = u64::try_from(PASS_EVERY.as_nanos()).unwrap_or(u64::MAX);
                next_pass_ns = clock.monotonic_ns().saturating_add(pass_ns);
                let now_s = i64::try_from(clock.unix_ms() / 1_000).unwrap_or(i64::MAX);
                metrics.storage.history_scrub_last.set(now_s);
                Some(IDLE)
            }
            // The entire revision log will be replaced, so there is no need to read the rest.
            Err(error) if error.is_corrupt() => None,
            Err(error) => {
                tracing::warn!(%error, "cannot read the revision log to verify it; will retry");
                Some(IDLE)
            }
        }
    })
}

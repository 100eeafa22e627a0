//! The background compaction thread, which is throttled to a fraction of the time.
//!
//! It does not know what is compacted. Nothing that clients see depends on its progress.

use crate::driver::background::BackgroundThread;
use crate::driver::event::Event;
use crate::driver::inbox::Inbox;
use crate::metrics::Metrics;
use quorate_base::env::Clock;
use quorate_kv::{Compactor, Progress, Pruned};
use quorate_storage::space::UNSYNCED_BYTES_MAX;
use std::sync::Arc;
use std::time::Duration;

/// After a step the thread rests this many times as long as the step took: a quarter of one core.
const REST: u32 = 3;
/// Shortest rest after a step.
const REST_MIN: Duration = Duration::from_micros(200);
/// How long it waits for a long read to end, or for something to become durable.
const WAITING: Duration = Duration::from_millis(100);
/// How often it looks whether there is something to do.
const IDLE: Duration = Duration::from_millis(500);
/// A response may delay pruning for one or two of these periods.
const RESPONSE_GRACE_NS: u64 = 60_000_000_000;

pub fn start(
    mut compactor: Compactor,
    clock: Arc<dyn Clock>,
    inbox: Inbox<Event>,
    metrics: Arc<Metrics>,
) -> std::io::Result<BackgroundThread> {
    let mut expired_ns = clock.monotonic_ns();
    BackgroundThread::start("compaction", move || {
        let began_ns = clock.monotonic_ns();
        if began_ns >= expired_ns + RESPONSE_GRACE_NS {
            compactor.expire_responses();
            expired_ns = began_ns;
        }
        let rest = match compactor.step(UNSYNCED_BYTES_MAX) {
            Ok(Pruned::Worked) => {
                let took = Duration::from_nanos(clock.monotonic_ns() - began_ns);
                (took * REST).max(REST_MIN)
            }
            Ok(Pruned::Waiting) => WAITING,
            Ok(Pruned::Idle) => IDLE,
            Err(error) if error.is_fatal() => {
                // The member has gone when it is torn down.
                let _ = inbox.push_always(Event::Failed(format!("compaction: {error}")));
                return None;
            }
            Err(error) => {
                tracing::warn!(%error, "compaction failed; will retry");
                IDLE
            }
        };
        let Progress { removed, finished } = compactor.take_progress();
        metrics.storage.compacted_keys.inc_by(removed);
        if finished {
            let now_s = i64::try_from(clock.unix_ms() / 1_000).unwrap_or(i64::MAX);
            metrics.storage.compaction_last.set(now_s);
        }
        Some(rest)
    })
}

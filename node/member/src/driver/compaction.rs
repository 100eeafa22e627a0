//! The background compaction thread.
//!
//! It prunes the key index immediately, and rewrites segments when the leader allows that.

use crate::driver::background::BackgroundThread;
use crate::driver::event::Event;
use crate::driver::pace::FACTOR_MIN;
use crate::driver::shared::Shared;
use crate::metrics::Metrics;
use quorate_base::env::Space;
use quorate_kv::{Compactor, Progress, Pruned, Reader};
use quorate_storage::revision_log::Sizes;
use quorate_storage::space::{UNSYNCED_BYTES_MAX, is_short};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The shortest sleep between two compaction steps.
const REST_MIN: Duration = Duration::from_micros(200);
/// How long the thread sleeps while it waits for a long read to finish or for a sync.
const WAITING: Duration = Duration::from_millis(100);
/// How often an idle thread checks for work. A compaction of the whole store wakes it at once.
const IDLE: Duration = Duration::from_millis(500);
/// An unfinished response delays the pruning of its revisions by at most twice this time.
const RESPONSE_GRACE_NS: u64 = 60_000_000_000;

/// Returns whether obsolete data may soon cause writes to be rejected, or leaves no space for a
/// snapshot. Rewriting then waits neither for the leader's permission nor for slow syncs.
fn is_urgent(sizes: Sizes, space: Space) -> bool {
    let dead_bytes = sizes.total.saturating_sub(sizes.in_use);
    dead_bytes > sizes.in_use / 2 + sizes.dead_always || is_short(space, sizes.total)
}

pub fn start(
    mut compactor: Compactor,
    reader: Reader,
    shared: Arc<Shared>,
    metrics: Arc<Metrics>,
) -> std::io::Result<BackgroundThread> {
    let clock = Arc::clone(&shared.clock);
    let mut expired_ns = clock.monotonic_ns();
    BackgroundThread::start("compaction", move || {
        let began_ns = clock.monotonic_ns();
        if began_ns >= expired_ns + RESPONSE_GRACE_NS {
            compactor.expire_responses();
            expired_ns = began_ns;
        }
        let is_urgent = is_urgent(reader.sizes(), shared.volume.space())
            || reader.log().is_defragmenting()
            || reader.damage().is_some();
        compactor.pause_rewrites(!is_urgent && shared.status.load().resources.awaits_turn);
        let stepped = compactor.step(UNSYNCED_BYTES_MAX);
        let wants_turn = !is_urgent && compactor.has_rewrites();
        shared.wants_turn.store(wants_turn, Ordering::Relaxed);
        let rest = match stepped {
            Ok(Pruned::Worked) => {
                let took = Duration::from_nanos(clock.monotonic_ns() - began_ns);
                // Pruning needs no disk, and writes may be waiting for the memory that it frees.
                let rest = if compactor.is_pruning() {
                    took * FACTOR_MIN
                } else if is_urgent {
                    shared.pace.lock().urgent_rest(took, UNSYNCED_BYTES_MAX)
                } else {
                    shared.rest_after(took, UNSYNCED_BYTES_MAX)
                };
                // Sleep at least as long as the step took, to leave half a CPU core for reads.
                rest.max(took).max(REST_MIN)
            }
            Ok(Pruned::Waiting) => WAITING,
            Ok(Pruned::Idle) => IDLE,
            Err(error) if error.is_fatal() => {
                // The push fails only if the member is already shutting down.
                let _ = shared
                    .turns
                    .inbox
                    .push_always(Event::Failed(format!("compaction: {error}")));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_rewrite_is_urgent_with_much_obsolete_data_or_low_disk_space() {
        let is_urgent = |total, free_bytes| {
            let in_use = 100;
            let dead_always = 10;
            let total_bytes = 1600;
            is_urgent(
                Sizes {
                    total,
                    in_use,
                    dead_always,
                },
                Space {
                    total_bytes,
                    free_bytes,
                },
            )
        };
        assert!(!is_urgent(160, 260));
        assert!(is_urgent(161, 1000));
        assert!(is_urgent(160, 259));
    }
}

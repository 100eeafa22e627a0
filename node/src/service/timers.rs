//! How long each kind of request takes, and a line in the log for one that is slow.

use super::call::Client;
use super::errors::Status;
use crate::metrics::{RequestTimer, ServerMetrics};
use std::sync::atomic::{AtomicU64, Ordering};

/// Under overload every request is slow.
const COMPLAINT_PAUSE_MS: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Timed {
    Range,
    Put,
    DeleteRange,
    Txn,
    ReadonlyTxn,
    Compaction,
    LeaseGrant,
    LeaseRevoke,
}

/// As etcd calls them, in the order of [`Timed`].
const NAMES: [&str; 8] = [
    "Range",
    "Put",
    "DeleteRange",
    "Txn",
    "ReadonlyTxn",
    "Compaction",
    "LeaseGrant",
    "LeaseRevoke",
];

pub(super) struct Timers {
    requests: [RequestTimer; NAMES.len()],
    ranges: RequestTimer,
    quiet_until_ms: AtomicU64,
}

impl Timers {
    pub(super) fn new(metrics: &ServerMetrics) -> Self {
        Self {
            requests: NAMES.map(|name| metrics.timer(name)),
            ranges: RequestTimer {
                success: metrics.range_duration.with_label_values(&["true"]),
                failure: metrics.range_duration.with_label_values(&["false"]),
            },
            quiet_until_ms: AtomicU64::new(0),
        }
    }
}

impl Client {
    /// Notes that a request which began then has got this answer.
    pub(super) fn time<T>(&self, kind: Timed, began_ns: u64, answer: &Result<T, Status>) {
        let (service, timers) = (&self.service, &self.service.timers);
        let seconds = service.clock.seconds_since(began_ns);
        timers.requests[kind as usize].observe(answer.is_ok(), seconds);
        if kind == Timed::Range {
            timers.ranges.observe(answer.is_ok(), seconds);
        }
        if seconds * 1000.0 <= service.config.slow_request_ms as f64 {
            return;
        }
        let now_ms = service.now_ms();
        let pause = |until_ms| (until_ms <= now_ms).then_some(now_ms + COMPLAINT_PAUSE_MS);
        let quiet = &timers.quiet_until_ms;
        if quiet
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, pause)
            .is_ok()
        {
            let (kind, caller) = (NAMES[kind as usize], &self.caller);
            // The first words are those that tools for etcd look for.
            tracing::warn!(kind, seconds, ?caller, "request stats: a request took long");
        }
    }
}

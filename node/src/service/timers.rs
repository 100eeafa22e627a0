//! Measures the latency of each kind of request, and records slow requests with their phases.

use super::call::Client;
use super::errors::Status;
use super::keyspace::Scope;
use bytes::Bytes;
use prometheus::core::Metric as _;
use quorate_base::env::locks::Mutex;
use quorate_kv::Caller;
use quorate_member::metrics::{RequestTimer, ServerMetrics};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

/// The minimum time between slow-request warnings, because under overload every request is slow.
const WARNING_INTERVAL_MS: u64 = 1000;
const SLOW_REQUESTS_MAX: usize = 100;
const SLOW_KEY_BYTES_MAX: usize = 256;

/// A phase of a request, for the breakdown of its latency.
#[derive(Clone, Copy)]
pub(super) enum Phase {
    Check,
    /// The request waits until memory is available for its response.
    Room,
    /// The request waits for a quorum, and for this member to apply the committed entries.
    Quorum,
    Read,
}

#[derive(Clone, Debug)]
pub struct SlowRequest {
    pub unix_ms: u64,
    pub kind: &'static str,
    pub key: Bytes,
    pub caller: Caller,
    pub error: Option<Status>,
    /// The time in each phase: checking, waiting for memory, waiting for a quorum, and reading.
    pub phases_ns: [u64; 4],
}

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

/// etcd's names for the kinds of request, in the order of [`Timed`].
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

/// For each upper bound in seconds, the number of requests that took at most that long.
pub(super) type Buckets = Vec<(f64, u64)>;

pub(super) struct Timers {
    requests: [RequestTimer; NAMES.len()],
    ranges: RequestTimer,
    quiet_until_ms: AtomicU64,
    slow: Mutex<VecDeque<SlowRequest>>,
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
            slow: Mutex::default(),
        }
    }

    /// Returns the latencies of all reads and of all writes, whether they have succeeded or not.
    pub(super) fn reads_and_writes(&self) -> [Buckets; 2] {
        let mut sums = [Buckets::new(), Buckets::new()];
        let reads = [Timed::Range as usize, Timed::ReadonlyTxn as usize];
        for (kind, timer) in self.requests.iter().enumerate() {
            let sum = &mut sums[usize::from(!reads.contains(&kind))];
            for metric in [timer.success.metric(), timer.failure.metric()] {
                let histogram = metric.get_histogram();
                let finite = histogram.get_bucket().iter();
                let finite = finite.map(|bucket| (bucket.upper_bound(), bucket.cumulative_count()));
                let all = finite.chain([(f64::INFINITY, histogram.get_sample_count())]);

                // The sum is empty before the first histogram, so it is padded with zeros.
                let so_far = sum
                    .iter()
                    .map(|(_, count)| *count)
                    .chain(std::iter::repeat(0));
                *sum = Vec::from_iter(
                    all.zip(so_far)
                        .map(|((bound, count), more)| (bound, count + more)),
                );
            }
        }
        sums
    }

    /// Returns the recorded slow requests, newest first.
    pub(super) fn slow(&self) -> Vec<SlowRequest> {
        self.slow.lock().iter().cloned().collect()
    }

    fn record_slow(&self, request: SlowRequest) {
        let mut slow = self.slow.lock();
        slow.truncate(SLOW_REQUESTS_MAX - 1);
        slow.push_front(request);
    }
}

/// Measures the latency of one request, by phase.
pub(super) struct Stopwatch<'a> {
    client: &'a Client,
    key: Bytes,
    phase: Phase,
    since_ns: u64,
    phases_ns: [u64; 4],
}

impl<'a> Stopwatch<'a> {
    /// Starts timing in `phase`. `key` is the first key of the request.
    pub(super) fn start(client: &'a Client, phase: Phase, key: Bytes) -> Self {
        Self {
            client,
            key,
            phase,
            since_ns: client.service.clock.monotonic_ns(),
            phases_ns: [0; 4],
        }
    }

    /// Returns the first key of the request, as the client has sent it.
    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        let now_ns = self.client.service.clock.monotonic_ns();
        self.phases_ns[self.phase as usize] += now_ns.saturating_sub(self.since_ns);
        self.phase = phase;
        self.since_ns = now_ns;
    }

    /// Excludes the time spent waiting for a keyspace's limits, which is not server latency.
    pub(super) fn resume_after(&mut self, scope: &Scope) {
        if scope.keyspace().is_some() {
            self.since_ns = self.client.service.clock.monotonic_ns();
        }
    }

    /// Records the request's latency and outcome, and logs it if it was slow.
    pub(super) fn stop<T>(mut self, kind: Timed, result: &Result<T, Status>) {
        self.enter(self.phase);
        let service = &self.client.service;
        let timers = &self.client.service.timers;

        let seconds = self.phases_ns.iter().sum::<u64>() as f64 / 1e9;
        timers.requests[kind as usize].observe(result.is_ok(), seconds);
        if kind == Timed::Range {
            timers.ranges.observe(result.is_ok(), seconds);
        }

        if seconds * 1000.0 <= service.config.slow_request_ms as f64 {
            return;
        }
        let kind = NAMES[kind as usize];
        let caller = &self.client.caller;
        timers.record_slow(SlowRequest {
            unix_ms: service.unix_ms(),
            kind,
            // Copy the key, because a slice would keep the whole request in memory.
            key: Bytes::copy_from_slice(&self.key[..self.key.len().min(SLOW_KEY_BYTES_MAX)]),
            caller: caller.clone(),
            error: result.as_ref().err().cloned(),
            phases_ns: self.phases_ns,
        });

        // Only the request that starts a new quiet period logs a warning.
        let now_ms = service.now_ms();
        let start_quiet_period =
            |until_ms| (until_ms <= now_ms).then_some(now_ms + WARNING_INTERVAL_MS);
        let quiet = &timers.quiet_until_ms;
        if quiet
            .try_update(Ordering::Relaxed, Ordering::Relaxed, start_quiet_period)
            .is_ok()
        {
            // Tools for etcd search the log for the prefix `request stats`.
            tracing::warn!(kind, seconds, %caller, "request stats: slow request");
        }
    }
}

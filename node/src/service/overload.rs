//! Admission control. It admits only as many requests as this member can hold in memory.
//!
//! Must not know: what a request does.

use super::budget::{Budget, SMALL_BYTES};
use super::call::Config;
use super::errors::{self, Status};
use prometheus::IntCounter;
use quorate_base::env::Clock;
use quorate_member::Limits;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The requests that a connection may always have in flight, so that others cannot starve it.
const ALLOWED_REQUESTS: usize = 8;

pub(super) struct Admission {
    /// Beyond these limits, a request is rejected with `too many requests`, and has no effect.
    limits: Limits,
    requests: AtomicUsize,
    /// The total size of the requests in flight whose body arrived in a single chunk.
    bytes: AtomicUsize,
    /// The budget for requests that arrive in several pieces.
    pub(super) received: Arc<Budget>,
    /// The budget for unsent responses that are larger than `SMALL_BYTES`.
    pub(super) unsent: Arc<Budget>,
    pub(super) watching: Arc<Budget>,
    /// The budget for queued watch events. A watcher that exceeds it reads the history instead.
    pub(super) events: Arc<Budget>,
    /// An unlimited budget for small responses that must never wait, such as a lock's own reads.
    pub(super) unlimited: Arc<Budget>,
}

/// The admission slot of one request, which is released on drop.
pub(super) struct Admitted<'a> {
    admission: &'a Admission,
    of_connection: &'a AtomicUsize,
    bytes: usize,
}

impl Admission {
    pub(super) fn new(config: &Config, clock: &Arc<dyn Clock>, evictions: &IntCounter) -> Self {
        let evicting =
            |bytes_max| Budget::counting(bytes_max, Arc::clone(clock), Some(evictions.clone()));
        Self {
            limits: config.limits,
            requests: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            received: evicting(config.limits.received_bytes),
            watching: Budget::new(config.limits.watching_bytes / 4 * 3, Arc::clone(clock)),
            events: Budget::new(config.limits.watching_bytes / 4, Arc::clone(clock)),
            unlimited: Budget::new(usize::MAX, Arc::clone(clock)),
            unsent: evicting(config.limits.unsent_bytes),
        }
    }

    /// Admits a request of `bytes`, which is 0 if its memory is accounted for elsewhere.
    pub(super) fn enter<'a>(
        &'a self,
        of_connection: &'a AtomicUsize,
        bytes: usize,
    ) -> Result<Admitted<'a>, Status> {
        let is_allowed = of_connection.fetch_add(1, Ordering::Relaxed) < ALLOWED_REQUESTS
            && bytes <= SMALL_BYTES;
        let requests = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        let total = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let admitted = Admitted {
            admission: self,
            of_connection,
            bytes,
        };
        if !is_allowed
            && (requests > self.limits.requests || total > self.limits.small_request_bytes)
        {
            return Err(errors::TOO_MANY_REQUESTS);
        }
        Ok(admitted)
    }

    /// Returns the number of requests in flight, and the total bytes received for requests.
    pub(super) fn inflight(&self) -> (usize, usize) {
        (
            self.requests.load(Ordering::Relaxed),
            self.bytes.load(Ordering::Relaxed) + self.received.held(),
        )
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.of_connection.fetch_sub(1, Ordering::Relaxed);
        self.admission.requests.fetch_sub(1, Ordering::Relaxed);
        self.admission
            .bytes
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::real::SystemClock;

    #[test]
    fn admission_rejects_excess_requests_and_frees_slots_on_drop() {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let config = Config::of(
            &crate::config::NodeConfig::managed("solo", "unused"),
            Limits::default(),
        );
        let admission = Admission::new(&config, &clock, &IntCounter::new("a", "a").unwrap());
        let (busy, quiet) = (AtomicUsize::new(ALLOWED_REQUESTS), AtomicUsize::new(0));
        let first = admission
            .enter(&busy, config.limits.small_request_bytes - 1)
            .unwrap();
        assert_eq!(
            admission.enter(&busy, 2).err(),
            Some(errors::TOO_MANY_REQUESTS)
        );
        assert_eq!(
            admission.inflight(),
            (1, config.limits.small_request_bytes - 1)
        );
        drop(first);
        assert_eq!(admission.inflight(), (0, 0));
        let all: Vec<_> = (0..config.limits.requests)
            .map(|_| admission.enter(&busy, 0).unwrap())
            .collect();
        assert_eq!(
            admission.enter(&busy, 0).err(),
            Some(errors::TOO_MANY_REQUESTS)
        );
        assert!(admission.enter(&quiet, 100).is_ok());
        drop(all);
        assert_eq!(admission.inflight(), (0, 0));
    }
}

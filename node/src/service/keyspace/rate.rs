//! A token bucket that holds one second of its rate, and a fixed amount more.
//!
//! It stores the time at which it is full again. A request can take more than the bucket holds, and
//! later requests wait for the difference, so that no request is too large ever to pass.

const SECOND_NS: u64 = 1_000_000_000;
/// The longest time for which the rate limit delays a request instead of rejecting it.
pub(super) const WAIT_NS_MAX: u64 = SECOND_NS;
/// One large request blocks a keyspace for at most this long.
const DEBT_NS_MAX: u64 = 60 * SECOND_NS;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket {
    per_second: u64,
    full_at_ns: u64,
    extra: u64,
}

impl Bucket {
    /// Returns a token bucket whose capacity is one second of its rate plus `extra` tokens.
    pub(super) fn with_extra(extra: u64) -> Self {
        Self {
            extra,
            ..Self::default()
        }
    }

    /// Returns how many nanoseconds remain until the bucket is no longer overdrawn.
    pub(super) fn wait_ns(&mut self, per_second: u64, now_ns: u64) -> u64 {
        self.set_rate(per_second);
        self.full_at_ns
            .saturating_sub(now_ns + SECOND_NS + self.duration_ns(self.extra))
    }

    fn duration_ns(&self, amount: u64) -> u64 {
        let total_ns = amount.saturating_mul(SECOND_NS);
        total_ns.checked_div(self.per_second).unwrap_or(0)
    }

    /// Takes `amount`, and returns how many nanoseconds the request must wait. Returns `None`, and
    /// takes nothing, if that is longer than [`WAIT_NS_MAX`]. A rate of 0 is unlimited.
    pub(super) fn take(&mut self, amount: u64, per_second: u64, now_ns: u64) -> Option<u64> {
        let wait_ns = self.wait_ns(per_second, now_ns);
        (wait_ns <= WAIT_NS_MAX).then(|| {
            self.charge(amount, per_second, now_ns);
            wait_ns
        })
    }

    /// Consumes `amount` tokens for work that is already done, even if that overdraws the bucket.
    pub(super) fn charge(&mut self, amount: u64, per_second: u64, now_ns: u64) {
        self.set_rate(per_second);
        let full_at_ns = self
            .full_at_ns
            .max(now_ns)
            .saturating_add(self.duration_ns(amount));
        self.full_at_ns = full_at_ns.min(now_ns + self.duration_ns(self.extra) + DEBT_NS_MAX);
    }

    /// A new rate starts with a full bucket, so that raising a limit takes effect immediately.
    fn set_rate(&mut self, per_second: u64) {
        if per_second != self.per_second {
            self.per_second = per_second;
            self.full_at_ns = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn rate_limiter_admits_a_burst_then_delays_and_then_rejects_requests() {
        let mut bucket = Bucket::default();
        let waits = Vec::from_iter((0..25).map(|_| bucket.take(1, 10, 5000 * MS)));
        assert_eq!(waits[..=10], [Some(0); 11]);
        assert_eq!((waits[11], waits[20]), (Some(100 * MS), Some(1000 * MS)));
        assert_eq!(waits[21..], [None; 4]);
        assert_eq!(bucket.take(1, 10, 5100 * MS), Some(1000 * MS));
    }

    #[test]
    fn request_flood_is_limited_to_the_rate() {
        let mut bucket = Bucket::default();
        let passed = (0..100_000).filter(|ms| bucket.take(1, 50, ms * MS).is_some());
        assert_eq!(passed.count(), 50 * 100 + 2 * 50);
    }

    #[test]
    fn request_larger_than_the_token_bucket_passes_and_delays_the_next() {
        let mut bucket = Bucket::default();
        assert_eq!(bucket.take(5000, 1000, 0), Some(0));
        assert_eq!(bucket.take(1, 1000, 2000 * MS), None);
        assert_eq!(bucket.take(1, 1000, 4000 * MS), Some(0));
        bucket.charge(u64::MAX, 1000, 4000 * MS);
        assert_eq!(bucket.take(1, 1000, 63_000 * MS), Some(0));
    }

    #[test]
    fn request_within_the_burst_allowance_does_not_delay_the_next() {
        let mut bucket = Bucket::with_extra(1_000_000);
        assert_eq!(bucket.take(1_000_000, 1000, 0), Some(0));
        assert_eq!(bucket.take(1000, 1000, 0), Some(0));
        assert_eq!(bucket.take(1_000_000, 1000, 0), Some(0));
        assert_eq!(bucket.take(1, 1000, 0), None);
    }

    #[test]
    fn changed_rate_limit_applies_immediately() {
        let mut bucket = Bucket::default();
        bucket.charge(1000, 1, 0);
        assert_eq!(bucket.take(1, 1, 0), None);
        assert!((0..1000).all(|_| bucket.take(1000, 0, 0) == Some(0)));
    }
}

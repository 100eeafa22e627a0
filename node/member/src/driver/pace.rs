//! Decides how long background work rests between its steps.
//!
//! Compaction, outgoing snapshots and backups share one budget. It is a share of the time instead
//! of a number of bytes, so it fits any disk and also covers work that only needs the CPU.

use std::time::Duration;

/// While clients write, background work sleeps this many times as long as it ran, or longer.
pub const FACTOR_MIN: u32 = 3;
const FACTOR_MAX: u32 = 24;
/// How often the ratio of sleep to work is adjusted.
const PERIOD: Duration = Duration::from_millis(250);
/// Syncs are slow if they take this many times as long as without background work.
const SLOW_RATIO: f64 = 1.5;
/// Background jobs are never throttled below this multiple of the WAL's write rate, so they finish.
const LEAD: f64 = 4.0;
/// The longest sleep between steps. A longer one could make a snapshot's receiver time out.
const REST_MAX: Duration = Duration::from_secs(1);

/// The write-ahead log's sync count, sync time and written bytes since the process started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Syncs {
    pub count: u64,
    pub seconds: f64,
    pub bytes: u64,
}

/// The throttle that all background work of one member shares. All times are monotonic.
#[derive(Debug, Default)]
pub struct Pace {
    /// The start of the current period, and the totals at that time.
    period: (Duration, Syncs),
    /// The rate of writes in the previous period.
    bytes_per_s: f64,
    /// The mean duration of a sync without background work.
    usual_s: Option<f64>,
    factor: u32,
    /// When the sleep after the latest step of background work ends.
    rested: Duration,
}

impl Pace {
    /// Doubles the sleeps if WAL syncs have slowed down, and otherwise shortens them gradually.
    pub fn observe(&mut self, totals: impl FnOnce() -> Syncs, now: Duration) {
        let (began, before) = self.period;
        if now < began + PERIOD {
            return;
        }
        let totals = totals();
        self.period = (now, totals);
        let bytes = totals.bytes.saturating_sub(before.bytes);
        self.bytes_per_s = bytes as f64 / now.saturating_sub(began).as_secs_f64();
        if totals.count == before.count {
            return;
        }
        let mean_s = (totals.seconds - before.seconds) / (totals.count - before.count) as f64;
        let usual_s = self.usual_s.get_or_insert(mean_s);
        if self.rested <= began {
            *usual_s += (mean_s - *usual_s) / 4.0;
            self.factor = FACTOR_MIN;
        } else if mean_s > SLOW_RATIO * *usual_s {
            self.factor = (2 * self.factor).min(FACTOR_MAX);
        } else {
            self.factor = self.factor.saturating_sub(1).max(FACTOR_MIN);
        }
    }

    /// Returns how long to sleep after a step that processed `bytes`: zero if no client writes.
    pub fn rest(&mut self, took: Duration, bytes: u64, now: Duration) -> Duration {
        let wanted = self.rested.saturating_sub(now) + took * self.factor;
        let rest = wanted.min(self.longest_rest(took, bytes));
        self.rested = self.rested.max(now + rest);
        rest
    }

    /// Like [`Pace::rest`] for urgent work, which does not wait for slow syncs or for other work.
    pub fn urgent_rest(&self, took: Duration, bytes: u64) -> Duration {
        (took * FACTOR_MIN).min(self.longest_rest(took, bytes))
    }

    /// Returns the longest sleep with which background work stays ahead of the clients' writes.
    fn longest_rest(&self, took: Duration, bytes: u64) -> Duration {
        // Without recent writes this divides by zero, and the failed conversion yields no sleep.
        let allowed = Duration::try_from_secs_f64(bytes as f64 / (LEAD * self.bytes_per_s));
        allowed
            .unwrap_or_default()
            .saturating_sub(took)
            .min(REST_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(1);

    /// Runs one period with a sync of `sync_ms`. Returns the sleep after a step of 1 MB, in ms.
    fn period(pace: &mut Pace, sync_ms: f64, written_bytes: u64) -> u128 {
        let (began, before) = pace.period;
        let totals = Syncs {
            count: before.count + written_bytes.min(1),
            seconds: before.seconds + sync_ms / 1000.0,
            bytes: before.bytes + written_bytes,
        };
        pace.observe(|| totals, began + PERIOD);
        pace.rest(STEP, 1_000_000, began + PERIOD).as_millis()
    }

    #[test]
    fn background_sleeps_double_while_syncs_are_slow_then_shrink_gradually() {
        let mut pace = Pace::default();
        let syncs_ms = [2.0, 2.9, 3.1, 9.0, 9.0, 9.0, 2.0, 2.0];
        let rests_ms = syncs_ms.map(|sync_ms| period(&mut pace, sync_ms, 100));
        assert_eq!(rests_ms, [3, 3, 6, 12, 24, 24, 23, 22]);
    }

    #[test]
    fn background_work_is_throttled_only_during_writes_and_outpaces_them() {
        let mut pace = Pace::default();
        let written = [0, 100, 25_000_000, 100_000_000, 0];
        let rests_ms = written.map(|bytes| period(&mut pace, 0.0, bytes));
        assert_eq!(rests_ms, [0, 3, 1, 0, 0]);
    }

    #[test]
    fn background_jobs_share_one_throttle_and_sleep_at_most_a_second() {
        let mut pace = Pace::default();
        assert_eq!(period(&mut pace, 2.0, 100), 3);
        assert_eq!(pace.rest(STEP, 1_000_000, PERIOD), 6 * STEP);
        assert_eq!(pace.rest(1000 * STEP, 1_000_000, PERIOD), REST_MAX);
        let small_step = pace.rest(STEP, 160, PERIOD);
        assert_eq!(small_step.as_millis(), 99, "each job outruns the writes");
    }

    #[test]
    fn urgent_work_never_rests_longer_than_other_work() {
        let took = Duration::from_millis(2);
        let bytes = 256 << 10;
        for (bytes_per_s, expected_ms) in [(0.0, 0), (1e3, 6), (16_384_000.0, 2), (1e9, 0)] {
            let mut pace = Pace {
                bytes_per_s,
                factor: FACTOR_MAX,
                ..Pace::default()
            };
            let urgent = pace.urgent_rest(took, bytes);
            assert_eq!(urgent.as_millis(), expected_ms, "at {bytes_per_s} bytes/s");
            assert!(urgent <= pace.rest(took, bytes, Duration::ZERO));
        }
    }
}

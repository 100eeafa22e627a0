//! The time of the current event-loop iteration. The driver sets it; the core reads no clock.

use crate::cluster_clock::Reading;
use quorate_kv::CLOCK_TOLERANCE_MS;
use quorate_kv::auth::SessionTime;

#[derive(Default)]
pub struct Time {
    monotonic_us: u64,
    reading: Reading,
    stamp_ms: u64,
}

impl Time {
    pub const fn set_us(&mut self, monotonic_us: u64) {
        self.monotonic_us = monotonic_us;
    }

    /// Sets the wall clock time. Proposal timestamps stay at or after `last_change_ms`, unless a
    /// reliable clock shows that `last_change_ms` is far in the future.
    pub fn set_reading(&mut self, reading: Reading, last_change_ms: u64) {
        let is_corrected =
            reading.is_settled && reading.unix_ms + CLOCK_TOLERANCE_MS < last_change_ms;
        let floor_ms = if is_corrected { 0 } else { last_change_ms };
        self.reading = reading;
        self.stamp_ms = reading.unix_ms.max(floor_ms);
    }

    pub const fn us(&self) -> u64 {
        self.monotonic_us
    }

    pub const fn ms(&self) -> u64 {
        self.monotonic_us / 1000
    }

    /// The timestamp that is written into proposals. It stands still while the clock is behind the
    /// last change.
    pub const fn stamp_ms(&self) -> u64 {
        self.stamp_ms
    }

    /// The trusted time of the clocks, whatever the stored timestamps are.
    pub const fn unix_ms(&self) -> u64 {
        self.reading.unix_ms
    }

    /// The time that peers compare their clocks with.
    pub const fn own_ms(&self) -> u64 {
        self.reading.own_ms
    }

    pub const fn session_time(&self) -> SessionTime {
        SessionTime {
            monotonic_ms: self.reading.monotonic_ms,
            unix_ms: self.reading.unix_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reliable_clock_overrides_a_stored_future_timestamp() {
        for (is_settled, last_change_ms, expected) in [
            (true, 5_000, 10_000),
            (true, 11_000, 11_000),
            (true, 900_000, 10_000),
            (false, 900_000, 900_000),
        ] {
            let reading = Reading {
                unix_ms: 10_000,
                is_settled,
                ..Reading::default()
            };
            let mut time = Time::default();
            time.set_reading(reading, last_change_ms);
            assert_eq!(time.stamp_ms(), expected);
        }
    }
}

//! The time of the current turn. The driver sets it; the core never reads a clock.

#[derive(Default)]
pub struct Time {
    monotonic_us: u64,
    unix_ms: u64,
}

impl Time {
    pub const fn set_us(&mut self, monotonic_us: u64) {
        self.monotonic_us = monotonic_us;
    }

    pub const fn set_unix_ms(&mut self, unix_ms: u64) {
        self.unix_ms = unix_ms;
    }

    /// Monotonic time in microseconds.
    pub const fn us(&self) -> u64 {
        self.monotonic_us
    }

    /// Monotonic time in milliseconds.
    pub const fn ms(&self) -> u64 {
        self.monotonic_us / 1000
    }

    /// Wall-clock time. It is written into proposals, and no decision depends on it.
    pub const fn unix_ms(&self) -> u64 {
        self.unix_ms
    }
}

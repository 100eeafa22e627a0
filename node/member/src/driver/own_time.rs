//! A member's clock, which excludes the time during which its process was paused.
//!
//! A process can be paused for minutes without noticing: by a signal, with its cgroup, or with its
//! machine. The system clock keeps running. Code that compares two readings would blame the pause
//! on the disk, which could not report its sync, or on peers that were paused too. The member
//! therefore measures all of its waits with this clock.

/// A clock that stops while the process is paused.
#[derive(Clone, Copy, Debug)]
pub struct OwnTime {
    /// The last reading of the machine's clock.
    looked_ns: u64,
    /// This clock's time at the last reading of the machine's clock.
    now_ns: u64,
    /// Any time beyond this between two readings counts as a pause.
    gap_ns_max: u64,
}

impl OwnTime {
    /// Creates a clock that shows `clock_ns`. It must be read at least every `gap_ns_max`.
    pub const fn new(clock_ns: u64, gap_ns_max: u64) -> Self {
        Self {
            looked_ns: clock_ns,
            now_ns: clock_ns,
            gap_ns_max,
        }
    }

    /// Returns this clock's time when the machine's clock shows `clock_ns`.
    pub const fn at(&self, clock_ns: u64) -> u64 {
        let gap_ns = clock_ns.saturating_sub(self.looked_ns);
        self.now_ns + ran_ns(gap_ns, self.gap_ns_max)
    }

    /// Like [`OwnTime::at`], but records the reading. Also returns how long the process was paused.
    pub const fn look(&mut self, clock_ns: u64) -> (u64, u64) {
        let now_ns = self.at(clock_ns);
        let stood_ns = clock_ns.saturating_sub(self.looked_ns) - (now_ns - self.now_ns);
        self.looked_ns = clock_ns;
        self.now_ns = now_ns;
        (now_ns, stood_ns)
    }
}

/// Estimates how long the process ran between two readings. A running process reads the clock
/// frequently, so the rest of a long gap must have been a pause.
const fn ran_ns(gap_ns: u64, gap_ns_max: u64) -> u64 {
    if gap_ns < gap_ns_max {
        gap_ns
    } else {
        gap_ns_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_pause_advances_the_member_clock_by_a_bounded_amount() {
        let mut time = OwnTime::new(1000, 500);
        // (machine clock) -> (own time, paused time)
        let looks = [
            (1000, (1000, 0)),
            (1050, (1050, 0)),
            (1550, (1550, 0)),
            (2051, (2050, 1)),
            (62_050, (2550, 59_499)),
            (62_100, (2600, 0)),
            // If the machine's clock steps back, no time passes.
            (62_000, (2600, 0)),
            (62_100, (2700, 0)),
        ];
        for (clock, expected) in looks {
            assert_eq!(time.at(clock), expected.0, "before the look at {clock}");
            assert_eq!(time.look(clock), expected, "at {clock}");
        }
    }
}

//! A member's clock, which excludes the time during which its process was paused.
//!
//! A process can be paused for minutes without noticing: by a signal, with its cgroup, or with its
//! machine. The system clock keeps running. Code that compares two readings would blame the pause
//! on the disk, which could not report its sync, or on peers that were paused too. The member
//! therefore measures all of its waits with this clock.
//!
//! The clock does not know what the member waits for.

/// A clock that stands still while the process does.
#[derive(Clone, Copy, Debug)]
pub struct OwnTime {
    /// The machine's clock when it was last looked at.
    looked_ns: u64,
    /// Our own time then.
    now_ns: u64,
    /// Between two looks, more than this is a pause.
    gap_ns_max: u64,
}

impl OwnTime {
    /// Begins with the machine's clock. For an owner who looks more often than every `gap_ns_max`.
    pub const fn new(clock_ns: u64, gap_ns_max: u64) -> Self {
        Self {
            looked_ns: clock_ns,
            now_ns: clock_ns,
            gap_ns_max,
        }
    }

    /// Our own time when the machine's clock shows `clock_ns`.
    pub const fn at(&self, clock_ns: u64) -> u64 {
        let gap_ns = clock_ns.saturating_sub(self.looked_ns);
        self.now_ns + ran_ns(gap_ns, self.gap_ns_max)
    }

    /// The same, remembered as the last look. Returns also how long the process has stood still.
    pub const fn look(&mut self, clock_ns: u64) -> (u64, u64) {
        let now_ns = self.at(clock_ns);
        let stood_ns = clock_ns.saturating_sub(self.looked_ns) - (now_ns - self.now_ns);
        (self.looked_ns, self.now_ns) = (clock_ns, now_ns);
        (now_ns, stood_ns)
    }
}

/// How much of a gap between two looks at the clock the process has run. It cannot know; but who
/// looks all the time, and then does not for long, was not there to look.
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
    fn a_pause_counts_as_one_long_look_however_long_it_was() {
        let mut time = OwnTime::new(1000, 500);
        // (the machine's clock) -> (our own time, stood still)
        let looks = [
            (1000, (1000, 0)),
            (1050, (1050, 0)),
            (1550, (1550, 0)),
            (2051, (2050, 1)),
            (62_050, (2550, 59_499)),
            (62_100, (2600, 0)),
            // A clock that goes back is taken for one that stands still.
            (62_000, (2600, 0)),
            (62_100, (2700, 0)),
        ];
        for (clock, expected) in looks {
            assert_eq!(time.at(clock), expected.0, "before the look at {clock}");
            assert_eq!(time.look(clock), expected, "at {clock}");
        }
    }
}

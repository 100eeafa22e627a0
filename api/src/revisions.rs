//! Chooses the revision at which a new history starts.
//!
//! Every restore, promotion, adoption, import, move and migration calls [`first_revision`]. A lost
//! cluster cannot report how far it has come, so the clock gives an upper bound for it.

/// Revisions below this have at most 14 digits, which lua-cjson still writes exactly.
pub const LONG_REVISION: i64 = 100_000_000_000_000;

/// The clock's revision counts from 2026-01-01, and stays below `CLOCK_REVISION_MAX` until 2054.
const CLOCK_START_MS: u64 = 1_767_225_600_000;
/// The rate of the clock's revision. No cluster sustains 100,000 revisions per second.
const REVISIONS_PER_MS: u64 = 100;
const CLOCK_REVISION_MAX: u64 = 90_000_000_000_000;
/// Version 0.2.0 used the microseconds since 1970, up to this limit.
const MICROSECONDS_MAX: u64 = 1 << 52;

/// The revisions that a cluster is assumed to make at most after it was last seen.
const MARGIN: i64 = 1_000_000_000;
/// The revisions by which responses that are still in flight can exceed a sealed keyspace's.
const SEALED_MARGIN: i64 = 100_000;

/// The history whose clients the new one takes over, with the highest revision that is known of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predecessor {
    /// It may have continued, and so may an earlier attempt to replace it.
    Lost(i64),
    /// It is a keyspace that serves during its move. The move starts again if it catches up.
    Running(i64),
    /// It is a keyspace that its move has sealed.
    Sealed(i64),
}

/// Returns a revision above any that the predecessor's clients can have seen.
pub fn first_revision(predecessor: Predecessor, now_ms: u64) -> i64 {
    match predecessor {
        Predecessor::Lost(known) => by_clock(known, now_ms).unwrap_or(known.saturating_add(MARGIN)),
        Predecessor::Running(known) => known.saturating_add(MARGIN),
        Predecessor::Sealed(known) => known.saturating_add(SEALED_MARGIN),
    }
}

/// Returns whether the clock bounds a lost history. If not, it is wrong or behind the revision, and
/// two restores of the same data start at the same revision.
pub fn follows_clock(known: i64, now_ms: u64) -> bool {
    by_clock(known, now_ms).is_some()
}

/// Returns whether taking over a history would give a cluster a long revision, which is permanent.
pub const fn becomes_long(current: i64, first: i64) -> bool {
    current < LONG_REVISION && first >= LONG_REVISION
}

fn by_clock(known: i64, now_ms: u64) -> Option<i64> {
    let (revision, revision_max) = if known >= LONG_REVISION {
        (now_ms.checked_mul(1000)?, MICROSECONDS_MAX)
    } else {
        let elapsed_ms = now_ms.checked_sub(CLOCK_START_MS)?;
        let revision = elapsed_ms.checked_mul(REVISIONS_PER_MS)?;
        (revision, CLOCK_REVISION_MAX)
    };
    (revision <= revision_max && revision.cast_signed() > known).then(|| revision.cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR_MS: u64 = 365 * 86_400_000;
    const NOW_MS: u64 = CLOCK_START_MS + YEAR_MS;
    const BY_CLOCK: i64 = 3_153_600_000_000;

    #[test]
    fn lost_history_is_followed_by_the_clock_or_by_a_margin() {
        let long = 1_798_654_770_623_001;
        for (case, known, now_ms, expected) in [
            ("a young cluster", 5, NOW_MS, BY_CLOCK),
            ("a second attempt", 5, NOW_MS + 1000, BY_CLOCK + 100_000),
            ("an earlier restore", BY_CLOCK - 1, NOW_MS, BY_CLOCK),
            ("ahead of the clock", BY_CLOCK, NOW_MS, BY_CLOCK + MARGIN),
            ("a clock that is not set", 5, 1000, 5 + MARGIN),
            ("a clock in 2060", 5, NOW_MS + 33 * YEAR_MS, 5 + MARGIN),
            ("the end of time", 5, u64::MAX, 5 + MARGIN),
            ("restored by 0.2.0", long, NOW_MS, 1_798_761_600_000_000),
            ("the same, with an unset clock", long, 1000, long + MARGIN),
        ] {
            let first = first_revision(Predecessor::Lost(known), now_ms);
            assert_eq!(first, expected, "{case}");
            assert_eq!(follows_clock(known, now_ms), first != known + MARGIN);
            assert!(!becomes_long(known, first), "{case}");
        }
    }

    #[test]
    fn fourteen_digits_represent_every_revision_that_the_clock_gives() {
        let highest = CLOCK_REVISION_MAX.cast_signed() + 1000 * MARGIN;
        assert_eq!(highest.to_string().len(), 14);
        assert!(becomes_long(highest, LONG_REVISION));
    }
}

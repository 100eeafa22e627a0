//! The timestamp and author of each revision.
//!
//! Every key change in the revision log stores both in eight bytes, with the author as a number. An
//! author's details are stored once, with its first change.
//!
//! The timestamp comes from the leader that proposed the command, so it is the same on every
//! member. It decreases only when a clock that was ahead has been corrected, and only from feature
//! level 4 on. This module must not know about clocks.

use super::rebuild::FIRST_REVISION;
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// Clocks that differ by at most this much count as equal.
pub const CLOCK_TOLERANCE_MS: u64 = 2000;
/// The key of the timestamp record that follows a change of users, roles or keyspaces.
pub(super) const TIME_ROW: &[u8] = b"time";
/// The key of the record with which version 0.2.0 makes a restored store raise its revision.
pub(super) const RESTORED_ROW: &[u8] = b"restored";
/// The key of the record with a restored store's revision. Until the store is compacted beyond it,
/// it waits for its leader to raise the revision.
pub(super) const RESTORED_AT_ROW: &[u8] = b"restored-at";
/// The key prefix of a record with the time at which a fast clock was corrected. The revision
/// follows in the key, so that a rewritten segment keeps every correction.
pub(super) const CORRECTION_ROW: &[u8] = b"correction";

/// The bits of a packed [`Made`] that hold the author. The other 48 hold the time, which is enough
/// for thousands of years.
const AUTHOR_BITS: u32 = u16::BITS;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Made {
    pub(super) unix_ms: u64,
    /// The author's number in the table of authors, or 0 if the author is unknown.
    pub(super) author: u16,
}

impl Made {
    /// Packs the timestamp and author into the form that records store.
    pub(super) const fn to_bits(self) -> u64 {
        self.unix_ms << AUTHOR_BITS | self.author as u64
    }

    pub(super) const fn from_bits(bits: u64) -> Self {
        Self {
            unix_ms: bits >> AUTHOR_BITS,
            author: bits as u16,
        }
    }
}

/// The revisions between which a requested time falls, if a wrong clock hides the exact one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Uncertain {
    /// The last revision before the clock was wrong.
    pub first: i64,
    /// The last revision that has a wrong timestamp.
    pub last: i64,
}

/// Two consecutive revisions with their timestamps. The numbers between them never existed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// The last revision before the leap, and its time in milliseconds since 1970.
    pub before: (i64, u64),
    /// The first revision after the leap, and its time.
    pub after: (i64, u64),
}

/// Revisions whose timestamps came from a clock that later proved to be ahead.
#[derive(Debug)]
struct Doubt {
    revisions: Uncertain,
    /// When the revisions were written, by the corrected clock and by their own timestamps.
    periods: [RangeInclusive<u64>; 2],
}

/// Maps each millisecond that had writes to its last revision, at sixteen bytes per entry.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    writes: VecDeque<(u64, i64)>,
    doubts: Vec<Doubt>,
    /// The leaps of the revision, in ascending order.
    leaps: Vec<Skipped>,
}

impl Timeline {
    /// Adds the next revision. A timestamp of 0 is unknown.
    pub(super) fn note(&mut self, revision: i64, unix_ms: u64) {
        let (last_ms, last) = self.writes.back().copied().unwrap_or((0, FIRST_REVISION));
        if revision > last + 1 {
            self.leaps.push(Skipped {
                before: (last, last_ms),
                after: (revision, unix_ms),
            });
        }
        if unix_ms > 0
            && let Some((kept, doubt)) = self.ahead_of(unix_ms)
        {
            self.writes.truncate(kept);
            self.doubts.push(doubt);
        }
        match self.writes.back_mut() {
            Some((last_ms, newest)) if *last_ms >= unix_ms => *newest = revision,
            _ => self.writes.push_back((unix_ms, revision)),
        }
    }

    /// If the last timestamp is too far ahead of `now_ms`, returns the number of entries up to
    /// `now_ms`, and a `Doubt` that describes the later ones.
    fn ahead_of(&self, now_ms: u64) -> Option<(usize, Doubt)> {
        let is_ahead = |write: &&(u64, i64)| write.0 > now_ms.saturating_add(CLOCK_TOLERANCE_MS);
        let (last_ms, last) = *self.writes.back().filter(is_ahead)?;
        let kept = self.writes.partition_point(|(made, _)| *made <= now_ms);
        let before = kept.checked_sub(1).map(|at| self.writes[at]);
        let (before_ms, first) = before.unwrap_or((0, FIRST_REVISION));
        let doubt = Doubt {
            revisions: Uncertain { first, last },
            periods: [
                before_ms + 1..=now_ms.saturating_sub(1),
                self.writes[kept].0..=last_ms,
            ],
        };
        Some((kept, doubt))
    }

    /// Returns the latest revision that was written at or before `unix_ms`.
    pub(super) fn at(&self, unix_ms: u64, now_ms: u64) -> Result<i64, Uncertain> {
        let after = self.writes.partition_point(|(made, _)| *made <= unix_ms);
        let latest = after.checked_sub(1).map(|at| self.writes[at]);
        let (latest_ms, latest) = latest.unwrap_or((0, FIRST_REVISION));
        let covers = |doubt: &&Doubt| {
            let [written, dated] = &doubt.periods;
            // The wrongly dated period is certain again after a correctly dated write within it.
            written.contains(&unix_ms) || dated.contains(&unix_ms) && !dated.contains(&latest_ms)
        };
        let past = self.doubts.iter().find(covers).map(|it| it.revisions);
        let present = self.ahead_of(now_ms).map(|(_, doubt)| doubt);
        let present = present.filter(|it| unix_ms >= *it.periods[0].start());
        if let Some(revisions) = past.or(present.map(|it| it.revisions)) {
            return Err(revisions);
        }
        Ok(latest)
    }

    /// Returns the leap that has skipped `revision`, if any.
    pub(super) fn skipped(&self, revision: i64) -> Option<Skipped> {
        let at = self.leaps.partition_point(|it| it.after.0 <= revision);
        self.leaps
            .get(at)
            .copied()
            .filter(|it| it.before.0 < revision)
    }

    /// Forgets the times of revisions that cannot be read any more.
    pub(super) fn forget(&mut self, compacted: i64) {
        let forgotten = self
            .writes
            .partition_point(|(_, newest)| *newest < compacted);
        self.writes.drain(..forgotten);
        self.writes.shrink_to(2 * self.writes.len());
        self.doubts.retain(|it| it.revisions.last >= compacted);
        self.leaps.retain(|it| it.after.0 > compacted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_and_author_id_round_trip_through_eight_bytes() {
        let made = Made {
            unix_ms: 1_800_000_000_123,
            author: u16::MAX,
        };
        assert_eq!(Made::from_bits(made.to_bits()), made);
    }

    fn timeline(writes: &[(i64, u64)]) -> Timeline {
        let mut timeline = Timeline::default();
        for (revision, unix_ms) in writes {
            timeline.note(*revision, *unix_ms);
        }
        timeline
    }

    #[test]
    fn lookup_by_time_returns_the_revision_current_at_that_time() {
        let mut timeline = timeline(&[(2, 5_100), (3, 5_900), (4, 7_000), (5, 7_999)]);
        let found = [5_099, 5_100, 5_899, 6_000, 7_999].map(|it| timeline.at(it, 9_000));
        assert_eq!(found, [1, 2, 2, 3, 5].map(Ok));
        timeline.forget(4);
        assert_eq!(timeline.at(6_999, 9_000), Ok(1), "it is compacted");
        assert_eq!(timeline.at(9_000, 9_000), Ok(5));
    }

    #[test]
    fn only_the_revisions_inside_a_leap_are_skipped() {
        let mut timeline = timeline(&[(2, 5_000), (3, 6_000), (900, 7_000), (901, 7_000)]);
        let leap = Some(Skipped {
            before: (3, 6_000),
            after: (900, 7_000),
        });
        let found = [1, 3, 4, 899, 900, 902].map(|it| timeline.skipped(it));
        assert_eq!(found, [None, None, leap, leap, None, None]);
        timeline.forget(500);
        assert_eq!(timeline.skipped(600), leap);
        timeline.forget(900);
        assert_eq!(timeline.skipped(600), None, "it is compacted");
    }

    #[test]
    fn future_timestamp_fails_revision_lookups_only_for_affected_times() {
        let mut timeline = timeline(&[(2, 10_000), (3, 900_000), (4, 900_000)]);
        let uncertain = Err(Uncertain { first: 2, last: 4 });
        let found = [10_000, 10_001, 20_000].map(|it| timeline.at(it, 20_000));
        assert_eq!(found, [Ok(2), uncertain, uncertain]);

        timeline.note(5, 30_000);
        timeline.note(6, 40_000);
        let times = [10_000, 29_999, 30_000, 45_000, 900_000, 900_001];
        let found = times.map(|it| timeline.at(it, 1_000_000));
        assert_eq!(found, [Ok(2), uncertain, Ok(5), Ok(6), uncertain, Ok(6)]);
    }

    #[test]
    fn revision_lookup_by_time_works_between_two_wrong_timestamps() {
        let timeline = timeline(&[
            (2, 1_000),
            (3, 20_000),
            (4, 900_000),
            (5, 2_000),
            (6, 30_000),
        ]);
        let found = [25_000, 35_000].map(|it| timeline.at(it, 40_000));
        assert_eq!(found, [Err(Uncertain { first: 2, last: 4 }), Ok(6)]);
    }

    #[test]
    fn revision_lookup_by_time_tolerates_small_clock_skew() {
        let timeline = timeline(&[(2, 10_000), (3, 9_000), (4, 11_000)]);
        let found = [9_500, 10_000, 11_000].map(|it| timeline.at(it, 11_000));
        assert_eq!(found, [1, 3, 4].map(Ok));
    }
}

//! The timestamp and author of each revision.
//!
//! Every key change in the revision log stores both in eight bytes, with the author as a number. An
//! author's details are stored once, with its first change.
//!
//! The timestamp comes from the leader that proposed the command, and is never earlier than that of
//! the previous revision. Timestamps therefore never decrease, and are the same on every member.
//! This module must not know about clocks.
//!
//! Caveat: if a leader's clock was far ahead, all later revisions get its last timestamp until the
//! clocks of later leaders catch up.

use bytes::Bytes;
use quorate_base::caller::Caller;
use quorate_base::codec::{Codec, DecodeError, Reader};
use std::collections::{BTreeMap, VecDeque};

/// Bits of a packed [`Made`] that name the author. The other 48 last for some thousand years.
const AUTHOR_BITS: u32 = u16::BITS;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Made {
    pub(super) unix_ms: u64,
    /// 0 is nobody known.
    pub(super) author: u16,
}

impl Made {
    /// As records carry it.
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

/// All who have ever changed something, by number from 1.
#[derive(Debug, Default)]
pub(super) struct Authors {
    callers: Vec<Caller>,
    numbers: BTreeMap<Caller, u16>,
}

impl Authors {
    pub(super) fn find(&self, caller: &Caller) -> Option<u16> {
        self.numbers.get(caller).copied()
    }

    pub(super) fn get(&self, number: u16) -> Option<&Caller> {
        self.callers.get(usize::from(number).checked_sub(1)?)
    }

    pub(super) fn row(caller: &Caller) -> Vec<u8> {
        let mut out = Vec::new();
        caller.write(&mut out);
        out
    }

    pub(super) fn read(rows: &[Bytes]) -> Result<Self, DecodeError> {
        let mut authors = Self::default();
        for row in rows {
            authors.add(Reader::new(row, 0).read_all()?);
        }
        Ok(authors)
    }

    /// Gives a new caller its number; `None` when all are given away: it stays unknown.
    pub(super) fn add(&mut self, caller: Caller) -> Option<u16> {
        let number = u16::try_from(self.callers.len() + 1).ok()?;
        self.callers.push(caller.clone());
        self.numbers.insert(caller, number);
        Some(number)
    }
}

/// The last revision of every millisecond in which something was written, at sixteen bytes each.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    writes: VecDeque<(u64, i64)>,
}

impl Timeline {
    /// Takes the next revision; neither number ever goes back.
    pub(super) fn note(&mut self, revision: i64, unix_ms: u64) {
        match self.writes.back_mut() {
            Some((last_ms, newest)) if *last_ms >= unix_ms => *newest = revision,
            _ => self.writes.push_back((unix_ms, revision)),
        }
    }

    /// Returns the latest revision that was written at or before `unix_ms`.
    pub(super) fn at(&self, unix_ms: u64) -> Option<i64> {
        let after = self.writes.partition_point(|(made, _)| *made <= unix_ms);
        Some(self.writes.get(after.checked_sub(1)?)?.1)
    }

    /// Forgets the times of revisions that cannot be read any more.
    pub(super) fn forget(&mut self, compacted: i64) {
        let forgotten = self
            .writes
            .partition_point(|(_, newest)| *newest < compacted);
        self.writes.drain(..forgotten);
        self.writes.shrink_to(2 * self.writes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_and_author_share_eight_bytes() {
        let made = Made {
            unix_ms: 1_800_000_000_123,
            author: u16::MAX,
        };
        assert_eq!(Made::from_bits(made.to_bits()), made);
    }

    #[test]
    fn a_time_finds_the_revision_that_was_written_at_that_time() {
        let mut timeline = Timeline::default();
        for (revision, unix_ms) in [(2, 5_100), (3, 5_900), (4, 7_000), (5, 7_999)] {
            timeline.note(revision, unix_ms);
        }
        let found = [5_099, 5_100, 5_899, 6_000, 7_999].map(|unix_ms| timeline.at(unix_ms));
        assert_eq!(found, [None, Some(2), Some(2), Some(3), Some(5)]);
        timeline.forget(4);
        assert_eq!(timeline.at(6_999), None, "it cannot be read any more");
        assert_eq!(timeline.at(9_000), Some(5));
    }
}

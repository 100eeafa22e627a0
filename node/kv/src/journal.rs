//! The locations of each revision's records, oldest first.
//!
//! The key index finds versions by key, but watches need them in revision order. The journal uses
//! 24 bytes for each write since the last compaction.

use quorate_storage::revision_log::Location;
use std::collections::VecDeque;

/// Entries in one allocation, so that growing never copies much under the lock.
const BLOCK_ENTRIES: usize = 4096;

#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    pub(super) main: i64,
    pub(super) sub: u32,
    pub(super) location: Location,
}

/// No block is empty.
#[derive(Debug, Default)]
pub(super) struct Journal(VecDeque<Vec<Written>>);

impl Journal {
    pub(super) fn push(&mut self, main: i64, sub: u32, location: Location) {
        let written = Written {
            main,
            sub,
            location,
        };
        match self.0.back_mut() {
            Some(block) if block.len() < BLOCK_ENTRIES => block.push(written),
            _ => self.0.push_back(vec![written]),
        }
    }

    /// The block, and the place in it, of the first entry at or after this one.
    fn seek(&self, main: i64, sub: u32) -> (usize, usize) {
        let is_before = |written: &Written| (written.main, written.sub) < (main, sub);
        let block = self
            .0
            .partition_point(|block| block.last().is_some_and(is_before));
        let place = self
            .0
            .get(block)
            .map(|block| block.partition_point(is_before));
        (block, place.unwrap_or(0))
    }

    pub(super) fn since(&self, main: i64, sub: u32) -> impl Iterator<Item = &Written> {
        let (block, place) = self.seek(main, sub);
        self.0.range(block..).flatten().skip(place)
    }

    pub(super) fn relocate(&mut self, main: i64, sub: u32, location: Location) {
        let (block, place) = self.seek(main, sub);
        let found = self.0.get_mut(block).map(|block| &mut block[place]);
        if let Some(written) = found.filter(|it| (it.main, it.sub) == (main, sub)) {
            written.location = location;
        }
    }

    /// Forgets the blocks that hold only earlier revisions.
    pub(super) fn forget_before(&mut self, main: i64) {
        self.0.drain(..self.seek(main, 0).0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_found_whole_across_blocks_and_after_a_compaction() {
        let mut journal = Journal::default();
        for at in 0..3 * BLOCK_ENTRIES as u32 {
            journal.push(i64::from(at / 3), at % 3, Location::SHARED);
        }
        let (split, moved) = (2 * BLOCK_ENTRIES as i64 / 3, Location::new(7, 0, 8));
        journal.forget_before(split);
        journal.relocate(split, 2, moved);
        journal.relocate(0, 0, moved);
        let found = journal.since(split, 0).take(3);
        let found: Vec<_> = found
            .map(|it| (it.main, it.sub, it.location == moved))
            .collect();
        assert_eq!(
            found,
            [(split, 0, false), (split, 1, false), (split, 2, true)]
        );
        assert_eq!(journal.since(0, 0).count(), 2 * BLOCK_ENTRIES);
        assert_eq!(journal.since(i64::MAX, 0).count(), 0);
    }
}

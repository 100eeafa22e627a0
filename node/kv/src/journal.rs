//! The locations of each revision's records, oldest first.
//!
//! The key index finds versions by key, but watches need them in revision order. The journal uses
//! 24 bytes for each write since the last compaction. It also lists the revisions of each keyspace,
//! so that its watchers need not read those of the others.

use super::keyspace::Owner;
use quorate_storage::revision_log::Location;
use std::collections::{BTreeMap, VecDeque};

/// The entries per block. Blocks keep the journal from copying much under the lock as it grows.
const BLOCK_ENTRIES: usize = 4096;

#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    pub(super) main: i64,
    pub(super) sub: u32,
    pub(super) location: Location,
}

#[derive(Debug, Default)]
pub(super) struct Journal {
    /// The writes in revision order, split into blocks. No block is empty.
    blocks: VecDeque<Vec<Written>>,
    /// The revisions with writes under each `keyspaces/NAME/`, in order.
    owned: BTreeMap<Box<[u8]>, VecDeque<i64>>,
    /// The revisions that deleted a range spanning several keyspaces, in order.
    spanning: VecDeque<i64>,
}

impl Journal {
    pub(super) fn push(&mut self, owner: Owner<'_>, main: i64, sub: u32, location: Location) {
        let revisions = match owner {
            Owner::None => None,
            Owner::Several => Some(&mut self.spanning),
            Owner::One(name) => match self.owned.get_mut(name) {
                None => Some(self.owned.entry(name.into()).or_default()),
                known => known,
            },
        };
        if let Some(revisions) = revisions.filter(|it| it.back() != Some(&main)) {
            revisions.push_back(main);
        }
        let written = Written {
            main,
            sub,
            location,
        };
        match self.blocks.back_mut() {
            Some(block) if block.len() < BLOCK_ENTRIES => block.push(written),
            _ => self.blocks.push_back(vec![written]),
        }
    }

    /// Returns the block and offset of the first entry at or after the given revision.
    fn seek(&self, main: i64, sub: u32) -> (usize, usize) {
        let is_before = |written: &Written| (written.main, written.sub) < (main, sub);
        let block = self
            .blocks
            .partition_point(|block| block.last().is_some_and(is_before));
        let place = self
            .blocks
            .get(block)
            .map(|block| block.partition_point(is_before));
        (block, place.unwrap_or(0))
    }

    pub(super) fn since(&self, main: i64, sub: u32) -> impl Iterator<Item = &Written> {
        let (block, place) = self.seek(main, sub);
        self.blocks.range(block..).flatten().skip(place)
    }

    /// Returns the first revision after `main` that may have changed the keyspace `name`.
    pub(super) fn next_of(&self, name: &[u8], main: i64) -> Option<i64> {
        let lists = self.owned.get(name).into_iter().chain([&self.spanning]);
        let next = lists.filter_map(|list| list.get(list.partition_point(|it| *it <= main)));
        next.copied().min()
    }

    pub(super) fn relocate(&mut self, main: i64, sub: u32, location: Location) {
        let (block, place) = self.seek(main, sub);
        let found = self.blocks.get_mut(block).map(|block| &mut block[place]);
        if let Some(written) = found.filter(|version| (version.main, version.sub) == (main, sub)) {
            written.location = location;
        }
    }

    /// Drops the blocks whose entries are all before revision `main`.
    pub(super) fn forget_before(&mut self, main: i64) {
        self.blocks.drain(..self.seek(main, 0).0);
        for list in self.owned.values_mut().chain([&mut self.spanning]) {
            list.drain(..list.partition_point(|it| *it < main));
            list.shrink_to(2 * list.len());
        }
        self.owned.retain(|_, list| !list.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_spanning_two_journal_blocks_survives_compaction() {
        let mut journal = Journal::default();
        for at in 0..3 * BLOCK_ENTRIES as u32 {
            journal.push(Owner::None, i64::from(at / 3), at % 3, Location::SHARED);
        }
        let split = 2 * BLOCK_ENTRIES as i64 / 3;
        let moved = Location::new(7, 0, 8);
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

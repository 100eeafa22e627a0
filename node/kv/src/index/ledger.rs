//! Sums the disk space and the memory of the keys under each `keyspaces/NAME/`, with their history.

use crate::keyspace::{Footprint, owner_of};
use crate::memory::VERSION_BYTES;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The totals for each keyspace name. An entry is removed when its totals reach zero.
    sums: BTreeMap<Box<[u8]>, Footprint>,
    /// For the revision of each range deletion, the prefix that was charged and the record's size.
    deletions: BTreeMap<(i64, u32), (Vec<u8>, u32)>,
}

impl Ledger {
    pub(super) fn get(&self, name: &[u8]) -> Footprint {
        self.sums.get(name).copied().unwrap_or_default()
    }

    pub(super) fn owners(&self) -> u64 {
        self.sums.len() as u64
    }

    /// Adjusts the totals of the keyspace that `key` belongs to, if any.
    pub(super) fn change(&mut self, key: &[u8], stored_bytes: i64, memory_bytes: i64) {
        let Some(name) = owner_of(key) else { return };
        let sum = match self.sums.get_mut(name) {
            Some(sum) => sum,
            None => self.sums.entry(name.into()).or_default(),
        };
        sum.stored_bytes = sum.stored_bytes.saturating_add_signed(stored_bytes);
        sum.memory_bytes = sum.memory_bytes.saturating_add_signed(memory_bytes);
        if *sum == Footprint::default() {
            self.sums.remove(name);
        }
    }

    /// Charges the record of a range deletion to the keyspace that contains its start key.
    pub(super) fn add_deletion(&mut self, start: &[u8], place: (i64, u32), bytes: u32) {
        if let Some(name) = owner_of(start) {
            let prefix = start[..crate::keyspace::ROOT_PREFIX.len() + name.len() + 1].to_vec();
            self.change(&prefix, bytes.into(), VERSION_BYTES.cast_signed());
            self.deletions.insert(place, (prefix, bytes));
        }
    }

    pub(super) fn prune_deletions(&mut self, revision: i64) {
        let kept = self.deletions.split_off(&(revision, 0));
        for (prefix, bytes) in std::mem::replace(&mut self.deletions, kept).into_values() {
            self.change(&prefix, -i64::from(bytes), -VERSION_BYTES.cast_signed());
        }
    }
}

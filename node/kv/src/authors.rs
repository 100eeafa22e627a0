//! The table of authors, which gives each caller that has made a change a 16-bit number.
//!
//! Numbers are part of the replicated state. Every decision here must therefore depend only on the
//! stored rows, and not on the order in which a member has added or loaded them.

use super::memory::AUTHOR_BYTES;
use super::reader::Reader;
use super::rebuild::decode_row;
use bytes::Bytes;
use quorate_base::caller::{Caller, Identity};
use quorate_base::codec::DecodeError;
use std::collections::BTreeMap;

/// The key of the record that stores [`Authors::settled`].
pub(super) const SETTLED_ROW: &[u8] = b"settled-authors";
/// With this many authors, the table is full. The other numbers are for names without an address.
const ADDRESSED_MAX: usize = 61_440;
/// A search for unused authors is due after this many new ones.
const SWEEP_AUTHORS_MIN: u64 = 1024;
/// The search visits every key, so it waits for one more new author per this many keys.
const SWEEP_KEYS_PER_AUTHOR: u64 = 256;

/// The callers that have made a change, numbered from 1.
#[derive(Debug, Default)]
pub(super) struct Authors {
    callers: BTreeMap<u16, Caller>,
    numbers: BTreeMap<Caller, u16>,
    /// All numbers up to this one are in use.
    used_up_to: u16,
    /// The number of authors that the last search found at or below the compacted revision. Those
    /// have written long-lived values, so they are no reason to search again.
    pub(super) settled: u64,
    memory_bytes: u64,
}

impl Authors {
    /// Builds the table from the latest row of each number. An empty row is a free number.
    pub(super) fn read(rows: &BTreeMap<u16, Bytes>, settled: u64) -> Result<Self, DecodeError> {
        let mut authors = Self {
            settled,
            ..Self::default()
        };
        for (number, row) in rows.iter().filter(|(_, row)| !row.is_empty()) {
            authors.insert(*number, decode_row(row)?);
        }
        Ok(authors)
    }

    pub(super) fn find(&self, caller: &Caller) -> Option<u16> {
        self.numbers.get(caller).copied()
    }

    pub(super) fn get(&self, number: u16) -> Option<&Caller> {
        self.callers.get(&number)
    }

    pub(super) fn is_full(&self) -> bool {
        self.callers.len() >= ADDRESSED_MAX
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Returns whether a compaction of a store with this many keys should free unused numbers.
    pub(super) fn is_sweep_due(&self, keys: u64) -> bool {
        let new = (self.callers.len() as u64).saturating_sub(self.settled);
        self.is_full() || new >= SWEEP_AUTHORS_MIN + keys / SWEEP_KEYS_PER_AUTHOR
    }

    /// Assigns the lowest free number to a new caller. Returns `None` if all numbers are in use.
    pub(super) fn add(&mut self, caller: Caller) -> Option<u16> {
        loop {
            self.used_up_to = self.used_up_to.checked_add(1)?;
            if !self.callers.contains_key(&self.used_up_to) {
                self.insert(self.used_up_to, caller);
                return Some(self.used_up_to);
            }
        }
    }

    /// Removes the authors whose numbers are unused, and returns those numbers in ascending order.
    pub(super) fn remove(&mut self, is_unused: impl Fn(u16) -> bool) -> Vec<u16> {
        self.used_up_to = 0;
        let removed = self.callers.extract_if(.., |number, _| is_unused(*number));
        Vec::from_iter(removed.map(|(number, caller)| {
            self.numbers.remove(&caller);
            self.memory_bytes -= memory_bytes(&caller);
            number
        }))
    }

    fn insert(&mut self, number: u16, caller: Caller) {
        self.memory_bytes += memory_bytes(&caller);
        self.callers.insert(number, caller.clone());
        self.numbers.insert(caller, number);
    }
}

fn memory_bytes(caller: &Caller) -> u64 {
    match &caller.identity {
        Identity::Certificate(name) | Identity::User(name) => AUTHOR_BYTES + name.len() as u64,
        Identity::Anonymous | Identity::Node => AUTHOR_BYTES,
    }
}

impl Reader {
    /// Returns whether the table of authors is so full that new authors may be recorded only in
    /// part.
    pub fn has_too_many_authors(&self) -> bool {
        self.shared.authors.read().is_full()
    }
}

//! The committed entries that are waiting to be applied, and their sizes.
//!
//! Applying can pause while the state on disk catches up, so the backlog needs a limit. This module
//! does not decide when to pause.

use quorate_raft::{Entry, LogIndex, Payload};
use std::collections::VecDeque;

/// New proposals are rejected while more committed entries than this are unapplied, as in etcd.
pub const APPLY_LAG_MAX: usize = 5000;
/// The backlog's limit in entries, because even empty entries cost memory.
pub const BACKLOG_ENTRIES_MAX: usize = 1 << 20;

pub struct Backlog {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The payload bytes at which a follower stops accepting entries, until it has applied half of
    /// them. The leader resends dropped entries, and would send a full window as soon as one entry
    /// fit. New proposals are rejected above half of this limit.
    bytes_max: usize,
    /// Whether the backlog has reached its limit and has not yet shrunk to half of it.
    is_full: bool,
}

impl Backlog {
    pub const fn new(bytes_max: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            bytes_max,
            is_full: false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the backlog is so long that new proposals should be rejected.
    pub fn is_long(&self) -> bool {
        self.entries.len() > APPLY_LAG_MAX || self.bytes > self.bytes_max / 2
    }

    /// Returns whether the backlog is too long to accept more entries from the leader.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    pub fn extend(&mut self, entries: Vec<Entry>) {
        self.bytes += entries.iter().map(payload_bytes).sum::<usize>();
        self.entries.extend(entries);
        self.is_full |= self.entries.len() >= BACKLOG_ENTRIES_MAX || self.bytes >= self.bytes_max;
    }

    pub fn pop(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        self.bytes -= payload_bytes(&entry);
        self.is_full &=
            self.entries.len() > BACKLOG_ENTRIES_MAX / 2 || self.bytes > self.bytes_max / 2;
        Some(entry)
    }

    /// Undoes [`Backlog::pop`].
    pub fn put_back(&mut self, entry: Entry) {
        self.bytes += payload_bytes(&entry);
        self.entries.push_front(entry);
    }

    /// Drops the entries up to `last`, because a snapshot contains them.
    pub fn skip_to(&mut self, last: LogIndex) {
        while let Some(entry) = self.entries.front()
            && entry.id.index <= last
        {
            self.pop();
        }
    }
}

pub fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Empty => 0,
        Payload::Command(command) => command.len(),
        Payload::Membership { context, .. } => context.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_raft::{EntryId, Term};
    use std::sync::Arc;

    #[test]
    fn full_backlog_accepts_entries_again_after_half_is_applied() {
        let command: Arc<[u8]> = vec![0; 100].into();
        let entry = |index| Entry {
            id: EntryId {
                term: Term(1),
                index: LogIndex(index),
            },
            payload: Payload::Command(Arc::clone(&command)),
        };
        let mut backlog = Backlog::new(800);
        backlog.extend((1..=7).map(entry).collect());
        assert!(!backlog.is_full());
        backlog.extend(vec![entry(8)]);
        for left in (5..8).rev() {
            assert!(backlog.pop().is_some());
            assert!(backlog.is_full(), "{left} of 8 wait");
        }
        assert!(backlog.pop().is_some());
        assert!(!backlog.is_full(), "half is applied");
    }
}

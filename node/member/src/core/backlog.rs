//! Committed entries on both sides of applying, with their sizes. Those that wait: applying may
//! pause while the state on disk catches up, and nothing may grow without bound meanwhile. Those
//! that are applied and stay in memory for followers that lag.
//!
//! Must not know: why applying pauses.

use quorate_raft::{Entry, LogIndex, Payload};
use std::collections::VecDeque;

/// Committed entries not applied yet beyond which new proposals are refused, as in etcd.
pub const APPLY_LAG_MAX: usize = 5000;
/// Their payload bytes beyond which new proposals are refused.
pub const APPLY_LAG_BYTES_MAX: usize = 64 << 20;
/// Payload bytes beyond which a follower takes no more entries from its leader, until it has
/// applied half of them: what is dropped comes again, and a leader that found room for one entry
/// would send a whole window after it.
pub const BACKLOG_BYTES_MAX: usize = 128 << 20;
/// As [`BACKLOG_BYTES_MAX`], in entries, which cost memory also when they are empty.
pub const BACKLOG_ENTRIES_MAX: usize = 1 << 20;

/// Committed entries in log order.
#[derive(Default)]
pub struct Backlog {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// It has reached its bound, and not half of it since.
    is_full: bool,
}

impl Backlog {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// So far behind that new proposals would only wait.
    pub fn is_long(&self) -> bool {
        self.entries.len() > APPLY_LAG_MAX || self.bytes > APPLY_LAG_BYTES_MAX
    }

    /// So far behind that further entries of a leader have no room.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    pub fn extend(&mut self, entries: Vec<Entry>) {
        self.bytes += entries.iter().map(payload_bytes).sum::<usize>();
        self.entries.extend(entries);
        self.is_full |=
            self.entries.len() >= BACKLOG_ENTRIES_MAX || self.bytes >= BACKLOG_BYTES_MAX;
    }

    pub fn pop(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        self.bytes -= payload_bytes(&entry);
        self.is_full &=
            self.entries.len() > BACKLOG_ENTRIES_MAX / 2 || self.bytes > BACKLOG_BYTES_MAX / 2;
        Some(entry)
    }

    /// Forgets everything up to `last`: a snapshot contains it.
    pub fn skip_to(&mut self, last: LogIndex) {
        while let Some(entry) = self.entries.front()
            && entry.id.index <= last
        {
            self.pop();
        }
    }
}

/// Entries beyond the bound that are dropped together: trimming has a price per call.
const TRIM_STEP: usize = 512;

/// Entries applied and kept in memory, oldest first, with their sizes.
#[derive(Default)]
pub struct Retained {
    entries: VecDeque<(LogIndex, usize)>,
    bytes: usize,
}

impl Retained {
    /// Entries that were applied in an earlier life are kept like others.
    pub fn since(first: LogIndex, applied: LogIndex) -> Self {
        let entries = (first.0..=applied.0).map(|index| (LogIndex(index), 0));
        Self {
            entries: entries.collect(),
            bytes: 0,
        }
    }

    pub fn push(&mut self, entry: &Entry) {
        let bytes = payload_bytes(entry);
        self.entries.push_back((entry.id.index, bytes));
        self.bytes += bytes;
    }

    /// Whether there is so much beyond the bounds that it is worth a [`Retained::trim`].
    pub fn is_beyond(&self, entries_max: usize, bytes_max: usize) -> bool {
        self.entries.len() >= entries_max + TRIM_STEP || self.bytes > bytes_max
    }

    /// Forgets what is beyond the bounds; returns the last index forgotten. From the first index on
    /// that is still wanted only the bytes count: whoever is brought up to date would else lack
    /// again what was written meanwhile.
    pub fn trim(
        &mut self,
        entries_max: usize,
        bytes_max: usize,
        wanted: LogIndex,
    ) -> Option<LogIndex> {
        let mut forgotten = None;
        while let Some((index, bytes)) = self.entries.front().copied()
            && (self.bytes > bytes_max || self.entries.len() > entries_max && index < wanted)
        {
            self.entries.pop_front();
            self.bytes -= bytes;
            forgotten = Some(index);
        }
        forgotten
    }
}

fn payload_bytes(entry: &Entry) -> usize {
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
    fn a_full_backlog_has_room_again_when_half_of_it_is_applied() {
        // One allocation stands for many: only its size is counted.
        let command: Arc<[u8]> = vec![0; BACKLOG_BYTES_MAX / 8].into();
        let entry = |index| Entry {
            id: EntryId {
                term: Term(1),
                index: LogIndex(index),
            },
            payload: Payload::Command(Arc::clone(&command)),
        };
        let mut backlog = Backlog::default();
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

    #[test]
    fn what_a_peer_still_lacks_is_bounded_by_its_bytes_alone() {
        let last = 3 * TRIM_STEP as u64;
        let mut retained = Retained::since(LogIndex(1), LogIndex(last));
        assert!(retained.is_beyond(10, 100));
        assert_eq!(retained.trim(10, 100, LogIndex(0)), None);
        assert_eq!(retained.trim(10, 100, LogIndex(8)), Some(LogIndex(7)));
        retained.bytes = 101;
        let all = Some(LogIndex(last));
        assert_eq!(
            retained.trim(10, 100, LogIndex(8)),
            all,
            "they hold no byte"
        );
    }
}

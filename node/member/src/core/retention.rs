//! Keeps applied entries in memory for followers that lag, and releases the log before them.

use crate::core::Core;
use crate::core::backlog::payload_bytes;
use quorate_raft::{Entry, EntryId, LogIndex};
use std::collections::VecDeque;

pub struct Retention {
    retained: Retained,
    /// Raft has dropped the entries up to this index from memory.
    trimmed: LogIndex,
    /// The disk may delete the entries up to this index.
    released: LogIndex,
}

impl Retention {
    /// Starts with the applied entries that the log still has after a restart.
    pub fn new(first: LogIndex, applied: LogIndex) -> Self {
        Self {
            retained: Retained::since(first, applied),
            trimmed: LogIndex(0),
            released: LogIndex(0),
        }
    }

    pub fn push(&mut self, entry: &Entry) {
        self.retained.push(entry);
    }
}

impl Core {
    /// Lets Raft forget entries beyond what is kept for followers that lag.
    pub(super) fn maybe_trim(&mut self) {
        let (entries_max, bytes_max) = (self.config.catchup_entries, self.config.catchup_bytes_max);
        if !self.retention.retained.is_beyond(entries_max, bytes_max) {
            return;
        }
        let lacked = self.lacked_by_peers();
        if let Some(target) = self.retention.retained.trim(entries_max, bytes_max, lacked) {
            self.raft.trim(target);
            self.retention.trimmed = target;
            self.maybe_release();
        }
    }

    /// Returns the first index that a recently active peer lacks. A peer that is receiving a
    /// snapshot will need every entry after it, so it counts as lacking all entries.
    fn lacked_by_peers(&self) -> LogIndex {
        let (status, ticks_max) = (
            self.raft.status(),
            self.config.election_ms / self.config.tick_ms,
        );
        let present = status.peers.iter().filter(|peer| {
            let silent_ticks = peer.silent_ticks.map(u64::from);
            silent_ticks.is_some_and(|ticks| ticks < ticks_max)
        });
        let lacked = present.map(|peer| {
            if peer.snapshotting {
                LogIndex(0)
            } else {
                peer.matched.next()
            }
        });
        lacked.min().unwrap_or(LogIndex(u64::MAX))
    }

    /// Lets the WAL delete the entries that Raft has trimmed and the durable state contains (W10).
    pub(super) fn maybe_release(&mut self) {
        let synced = self.store().log().synced().index;
        let up_to = self.retention.trimmed.min(synced);
        if up_to > self.retention.released {
            self.retention.released = up_to;
            self.effects.release = Some(up_to);
        }
    }

    /// Records that the log now starts after `last`.
    pub(super) fn log_replaced(&mut self, last: EntryId) {
        self.retention.retained = Retained::default();
        self.retention.trimmed = last.index;
    }
}

/// How many entries over the limit are dropped together, because each trim has a fixed cost.
const TRIM_STEP: usize = 512;

/// Entries applied and kept in memory, oldest first, with their sizes.
#[derive(Default)]
struct Retained {
    entries: VecDeque<(LogIndex, usize)>,
    bytes: usize,
}

impl Retained {
    /// Starts with the entries that were applied before a restart. Their sizes count as 0.
    fn since(first: LogIndex, applied: LogIndex) -> Self {
        let entries = (first.0..=applied.0).map(|index| (LogIndex(index), 0));
        Self {
            entries: entries.collect(),
            bytes: 0,
        }
    }

    fn push(&mut self, entry: &Entry) {
        let bytes = payload_bytes(entry);
        self.entries.push_back((entry.id.index, bytes));
        self.bytes += bytes;
    }

    /// Returns whether the limits are exceeded enough to justify a [`Retained::trim`].
    fn is_beyond(&self, entries_max: usize, bytes_max: usize) -> bool {
        self.entries.len() >= entries_max + TRIM_STEP || self.bytes > bytes_max
    }

    /// Drops the entries over the limits, and returns the last dropped index. Entries from `wanted`
    /// on, which a lagging peer still needs, are dropped only to meet the byte limit.
    fn trim(&mut self, entries_max: usize, bytes_max: usize, wanted: LogIndex) -> Option<LogIndex> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_a_peer_lacks_are_retained_up_to_the_byte_limit() {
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

//! Keeps applied entries for followers that lag, and releases the log before them.
//!
//! ```text
//! trimmed | only on disk | also in memory | applied
//! ```
//!
//! Every member keeps `--snapshot-catchup-entries` entries. A leader also keeps all entries that a
//! responsive follower lacks, so that one snapshot is enough for it. The memory limit only decides
//! where they are kept. The free disk space limits how many are.

use crate::core::Core;
use crate::core::backlog::payload_bytes;
use crate::core::effects::Release;
use quorate_raft::{Entry, LoadWanted, LogIndex, mark};
use std::collections::VecDeque;

/// How many entries over the limit are dropped together, because each trim has a fixed cost.
const TRIM_STEP: u64 = 512;
/// The entries that are only on disk are tracked in spans of about this size.
const SPAN_BYTES: usize = 64 << 10;

/// The disk space for entries that have left memory.
#[derive(Clone, Copy)]
pub struct DiskBudget {
    pub usual_bytes: u64,
    /// The budget while a responsive follower needs such entries.
    pub catching_up_bytes: u64,
}

pub struct Retention {
    in_memory: Spans,
    on_disk: Spans,
    budget: DiskBudget,
    released: Release,
    /// The space for entries that only a rebuild of the active segment needs, or 0 on a full disk.
    held_bytes_max: u64,
}

impl Retention {
    pub fn new() -> Self {
        Self {
            in_memory: Spans::default(),
            on_disk: Spans::default(),
            budget: DiskBudget {
                usual_bytes: u64::MAX,
                catching_up_bytes: u64::MAX,
            },
            released: Release::default(),
            held_bytes_max: u64::MAX,
        }
    }

    pub fn push(&mut self, entry: &Entry) {
        self.in_memory.push(entry.id.index, payload_bytes(entry), 0);
    }
}

impl Core {
    /// Drops the entries that exceed a limit from memory, or from the disk too.
    pub(super) fn maybe_trim(&mut self) {
        let retention = &mut self.retention;
        let mut unloaded = None;
        while let Some((last, bytes)) = retention.in_memory.pop(self.config.catchup_bytes_max) {
            retention.on_disk.push(last, bytes, SPAN_BYTES);
            unloaded = Some(last);
        }
        if let Some(up_to) = unloaded {
            self.raft.unload(up_to);
        }

        let spare = self.spare_index();
        if unloaded.is_some() || spare.0 >= self.raft.trimmed().0 + TRIM_STEP {
            self.trim_unneeded();
        }
    }

    /// Runs once per tick, because a peer can catch up and the disk can fill without any write.
    pub fn watch_retention(&mut self, budget: DiskBudget) {
        self.retention.budget = budget;
        if self.raft.trimmed() < self.raft.unloaded() {
            self.trim_unneeded();
        }
    }

    /// Returns the last index that `--snapshot-catchup-entries` does not keep.
    fn spare_index(&self) -> LogIndex {
        let kept = self.config.catchup_entries as u64;
        LogIndex(self.applied().index.0.saturating_sub(kept))
    }

    /// Drops the entries that need not be kept, and those that exceed the disk budget.
    fn trim_unneeded(&mut self) {
        let held_by_peers = self.held_by_peers();
        let mut up_to = self.spare_index().min(held_by_peers);

        // The disk budget overrides what peers need. A peer that then lacks entries gets a
        // snapshot.
        let retention = &mut self.retention;
        let bytes_max = match held_by_peers < self.raft.unloaded() {
            true => retention.budget.catching_up_bytes,
            false => retention.budget.usual_bytes,
        };
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        while let Some((last, _)) = retention.on_disk.pop(bytes_max) {
            up_to = up_to.max(last);
        }

        self.trim(up_to);
    }

    fn trim(&mut self, up_to: LogIndex) {
        self.retention.in_memory.drop_up_to(up_to);
        self.retention.on_disk.drop_up_to(up_to);
        self.raft.trim(up_to);
        self.maybe_release();
    }

    /// Returns the last index that every recently active peer has. A peer that is receiving a
    /// snapshot will need every entry after it, so it counts as having none.
    fn held_by_peers(&self) -> LogIndex {
        let ticks_max = self.config.election_ms / self.config.tick_ms;
        let peers = self.raft.status().peers.into_iter();
        let held = peers.filter_map(|peer| match peer.silent_ticks {
            _ if peer.snapshotting => Some(LogIndex(0)),
            Some(ticks) if u64::from(ticks) < ticks_max => Some(peer.matched),
            Some(_) | None => None,
        });
        held.min().unwrap_or(LogIndex(u64::MAX))
    }

    /// Passes on the entries that were read from the WAL for a peer.
    pub fn loaded(&mut self, wanted: &LoadWanted, entries: Result<Vec<Entry>, String>) {
        let LoadWanted { to, first, .. } = *wanted;
        let entries = entries.unwrap_or_else(|error| {
            // Trimming the unreadable entry makes Raft send a snapshot instead.
            if first.index > self.raft.trimmed() {
                mark!("log: an entry cannot be read back");
                tracing::warn!(
                    peer = %to,
                    entry = %first,
                    %error,
                    "cannot read an entry from the write-ahead log; sending a snapshot instead"
                );
                self.trim(first.index);
            }
            Vec::new()
        });

        self.raft.loaded(to, entries, &mut self.out);
    }

    /// Lets the WAL release the entries that have left memory and that the durable state contains
    /// (W10).
    pub(super) fn maybe_release(&mut self) {
        let release = Release {
            up_to: self.raft.unloaded().min(self.store().log().synced().index),
            sealed: self.replay_start(),
            held_bytes_max: self.retention.held_bytes_max,
            trimmed: self.raft.trimmed(),
        };
        if std::mem::replace(&mut self.retention.released, release) != release {
            self.effects.release = Some(release);
        }
    }

    /// Returns the last entry that the WAL need not keep for a rebuild of the active segment.
    pub fn replay_start(&self) -> LogIndex {
        let log = self.store().log();
        match self.retention.held_bytes_max == 0 && !self.is_healing() {
            true => log.synced().index,
            false => log.sealed(),
        }
    }

    /// Seals the active segment if it has the entry at `index`, or if the compactor waits for that.
    /// On a full disk, the WAL releases the segment's entries instead.
    pub fn watch_sealing(&mut self, index: LogIndex, is_disk_short: bool) {
        let log = self.store.log();
        self.retention.held_bytes_max = if is_disk_short {
            0
        } else {
            log.segment_bytes()
        };

        if is_disk_short || self.exchanging {
            return;
        }

        log.seal_through(index);
        if log.awaits_seal() {
            mark!("history: sealed early");
            self.store.end_batch();
        }
    }

    /// Records that a snapshot has replaced the log.
    pub(super) fn log_replaced(&mut self) {
        self.retention.in_memory = Spans::default();
        self.retention.on_disk = Spans::default();
    }
}

/// Consecutive spans of entries, oldest first, each with its last index and its size.
#[derive(Default)]
struct Spans {
    spans: VecDeque<(LogIndex, usize)>,
    bytes: usize,
}

impl Spans {
    /// Appends a span, or extends the last one if that is smaller than `bytes_min`.
    fn push(&mut self, last: LogIndex, bytes: usize, bytes_min: usize) {
        let small = self.spans.pop_back_if(|(_, bytes)| *bytes < bytes_min);
        let before = small.map_or(0, |(_, bytes)| bytes);
        self.spans.push_back((last, before + bytes));
        self.bytes += bytes;
    }

    /// Removes the oldest span if all of them together exceed `bytes_max`.
    fn pop(&mut self, bytes_max: usize) -> Option<(LogIndex, usize)> {
        let (last, bytes) = self.spans.pop_front_if(|_| self.bytes > bytes_max)?;
        self.bytes -= bytes;
        Some((last, bytes))
    }

    fn drop_up_to(&mut self, index: LogIndex) {
        while let Some((_, bytes)) = self.spans.pop_front_if(|(last, _)| *last <= index) {
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::tests::fixture::TestCore;

    #[test]
    fn w10_entries_are_released_only_once_the_durable_state_contains_them() {
        let mut lone = TestCore::leading(64 << 20);
        for _ in 0..3 {
            let _answer = lone.propose(&vec![0; 600_000]);
            lone.tick();
        }
        let unloaded = lone.core.raft.unloaded();
        let synced = lone.core.store().log().synced().index;
        assert!(synced < unloaded, "entries have left memory before a flush");
        let released = lone.core.retention.released;
        assert!(
            released.up_to.max(released.sealed) <= synced,
            "{released:?}"
        );
        lone.flush();
        lone.tick();
        assert_eq!(lone.core.retention.released.up_to, unloaded);
    }

    #[test]
    fn small_spans_are_merged_and_dropped_oldest_first() {
        let mut spans = Spans::default();
        for index in 1..=9 {
            spans.push(LogIndex(index), 10, 30);
        }
        assert_eq!(spans.pop(90), None);
        assert_eq!(spans.pop(89), Some((LogIndex(3), 30)));
        spans.drop_up_to(LogIndex(8));
        assert_eq!(spans.pop(0), Some((LogIndex(9), 30)));
        assert_eq!(spans.pop(0), None);
    }
}

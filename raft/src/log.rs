//! The in-memory part of the log, the memberships in it, and how much of it is durable.
//!
//! This module assumes that writes reach the disk in the order of their [`PersistId`]s, although
//! their syncs can complete in any order. It does not track roles, peers or the commit index, which
//! callers pass in where it is needed.
//!
//! A completion is matched by the ID of its write, never by a log index, because an index can be
//! written several times (B12):
//!
//! ```text
//! write 1: entry 5, term 2
//! write 2: truncate at 5, then entry 5, term 3
//! write 3: truncate at 5, then entry 5, term 4
//!
//! The completion of write 1 does not make entry 5 of term 4 durable.
//! ```
//!
//! Each write in flight therefore records how much *of the current log* it makes durable, and a
//! truncation lowers that value for all of them.

use crate::membership::Membership;
use crate::message::{Entry, Payload, SnapshotMeta};
use crate::types::{EntryId, HardState, LogIndex, PersistId, Term};
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

#[derive(Clone, Debug)]
pub(crate) struct Log {
    /// The entry before the first one in memory: the last entry of a snapshot, or 0/0.
    base: EntryId,
    /// The terms of the entries up to the base that are only on disk, or empty if there are none.
    /// It has the entry before the oldest of them, and then the first entry of each later term.
    unloaded: Vec<EntryId>,
    /// The consecutive entries after the base.
    entries: VecDeque<Entry>,
    /// The membership before the first entry, then that of each membership entry, with log indexes.
    memberships: Vec<(LogIndex, Arc<Membership>)>,
    /// The index of the first entry that has not been output for writing to disk yet.
    unsaved: LogIndex,
    /// The last index of the longest locally durable prefix.
    durable: LogIndex,
    /// Writes that have not completed, or wait for an earlier one, oldest first.
    in_flight: VecDeque<InFlight>,
    next_write: PersistId,
    /// The latest write that carries a term and a vote, which may have completed.
    last_hard_state_write: Option<PersistId>,
}

/// The exhaustive search merges states with equal hashes. The IDs of writes are hashed relative to
/// the next one, because the number of completed writes decides nothing.
impl Hash for Log {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self {
            base,
            unloaded,
            entries,
            memberships,
            unsaved,
            durable,
            in_flight,
            next_write,
            last_hard_state_write: _,
        } = self;
        let relative = |id: PersistId| PersistId(next_write.0 - id.0);
        (base, unloaded, entries, memberships, unsaved, durable).hash(state);
        self.hard_state_write(false).map(relative).hash(state);
        in_flight.len().hash(state);
        for write in in_flight {
            let id = relative(write.id);
            InFlight { id, ..*write }.hash(state);
        }
    }
}

#[derive(Clone, Debug, Hash)]
struct InFlight {
    id: PersistId,
    complete: bool,
    /// The last index of the current log that this write makes durable. A truncation lowers it.
    up_to: LogIndex,
    hard_state: Option<HardState>,
}

/// The state that completed writes have made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Completed {
    pub hard_state: Option<HardState>,
}

impl Log {
    /// Creates a log from entries read from disk, which are all durable.
    pub fn new(snapshot: &SnapshotMeta, entries: Vec<Entry>) -> Self {
        let mut log = Self {
            base: snapshot.last,
            unloaded: Vec::new(),
            entries: VecDeque::new(),
            memberships: Vec::new(),
            unsaved: snapshot.last.index.next(),
            durable: snapshot.last.index,
            in_flight: VecDeque::new(),
            next_write: PersistId(1),
            last_hard_state_write: None,
        };
        let membership = Arc::new(snapshot.membership.clone());
        log.memberships
            .push((snapshot.membership_index, membership));

        for entry in entries {
            log.push(entry);
        }
        log.durable = log.last().index;
        log.unsaved = log.last().index.next();
        log
    }

    pub fn base(&self) -> EntryId {
        self.base
    }

    /// The last entry, or the base when nothing follows it.
    pub fn last(&self) -> EntryId {
        self.entries.back().map_or(self.base, |entry| entry.id)
    }

    pub fn durable(&self) -> LogIndex {
        self.durable
    }

    /// The term of the entry at `index`; `None` below the base and beyond the end.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.index {
            Some(self.base.term)
        } else {
            self.get(index).map(|entry| entry.id.term)
        }
    }

    /// Returns whether the log, including its base, has an entry with this term and index.
    pub fn contains(&self, id: EntryId) -> bool {
        self.term_at(id.index) == Some(id.term)
    }

    /// Returns the last entry at or below `limit` whose term is at most `term`, or else the base.
    /// This is the last entry that can match another log that has `term` at index `limit`.
    pub fn newest_before(&self, limit: LogIndex, term: Term) -> EntryId {
        // Terms never decrease along the log, so the entries within both limits form a prefix.
        let prefix = self
            .entries
            .partition_point(|entry| entry.id.index <= limit && entry.id.term <= term);
        prefix
            .checked_sub(1)
            .map_or(self.base, |at| self.entries[at].id)
    }

    /// Returns the entries from `from` to `limit` that fit in `bytes_max` payload bytes. The first
    /// entry is included even if it exceeds `bytes_max`.
    pub fn slice(&self, from: LogIndex, limit: LogIndex, bytes_max: usize) -> Vec<Entry> {
        let Some(start) = self.offset(from) else {
            return Vec::new();
        };

        let mut bytes = 0usize;
        let mut count = 0usize;
        for entry in self
            .entries
            .range(start..)
            .take_while(|entry| entry.id.index <= limit)
        {
            let size = entry.payload_bytes();
            if count > 0 && bytes.saturating_add(size) > bytes_max {
                break;
            }
            bytes = bytes.saturating_add(size);
            count += 1;
        }

        self.entries.range(start..start + count).cloned().collect()
    }

    /// The entries after `after` up to `up_to`, which must be in memory.
    pub fn between(&self, after: LogIndex, up_to: LogIndex) -> impl Iterator<Item = &Entry> + '_ {
        let base = self.base.index;
        let last = self.last().index;
        assert!(
            base <= after && after <= up_to && up_to <= last,
            "entries {after}..={up_to} are not in the log, which holds {base}..={last}"
        );

        let start = usize::try_from(after.0 - base.0).expect("the log fits in memory");
        let end = usize::try_from(up_to.0 - base.0).expect("the log fits in memory");
        self.entries.range(start..end)
    }

    /// Returns the current membership: the latest in the log, committed or not (thesis §4.1).
    pub fn membership(&self) -> &Arc<Membership> {
        &self
            .memberships
            .last()
            .expect("the membership at the base is never dropped")
            .1
    }

    pub fn membership_index(&self) -> LogIndex {
        self.memberships
            .last()
            .expect("the membership at the base is never dropped")
            .0
    }

    pub fn membership_before(&self) -> Option<&Membership> {
        let older = self.memberships.len().checked_sub(2)?;
        Some(&self.memberships[older].1)
    }

    /// Returns the membership in effect at `index` and its own index, or `None` below the base.
    pub fn membership_at(&self, index: LogIndex) -> Option<(&Membership, LogIndex)> {
        if index < self.base.index {
            return None;
        }
        self.memberships
            .iter()
            .rev()
            .find(|(at, _)| *at <= index)
            .map(|(at, membership)| (&**membership, *at))
    }

    /// Appends an entry in memory. A membership in it takes effect immediately.
    pub fn push(&mut self, entry: Entry) {
        let last = self.last();
        assert!(
            entry.id.index == last.index.next() && entry.id.term >= last.term,
            "entry {} cannot follow {last}",
            entry.id
        );

        if let Payload::Membership { membership, .. } = &entry.payload {
            assert!(
                membership.is_consistent(),
                "entry {} brings an impossible membership: {membership:?}",
                entry.id
            );
            self.memberships
                .push((entry.id.index, Arc::clone(membership)));
        }
        self.entries.push_back(entry);
    }

    /// Removes the entries from `from` on, and rolls back every membership among them (C7).
    pub fn cut(&mut self, from: LogIndex) {
        let base = self.base.index;
        assert!(
            from > base,
            "cannot cut the log at {from}: it begins after {base}"
        );

        let keep = self.offset(from).unwrap_or(self.entries.len());
        self.entries.truncate(keep);
        while self.memberships.len() > 1 && self.membership_index() >= from {
            self.memberships.pop();
        }

        // The disk may still have the old entries, so their replacements need a new write.
        self.forget_writes_after(from.previous());
        self.unsaved = self.unsaved.min(from);
    }

    /// Forgets the entries up to `up_to`, whether they are in memory or only on disk.
    pub fn trim(&mut self, up_to: LogIndex) {
        if up_to >= self.base.index {
            self.unloaded.clear();
            self.advance_base(up_to);
        } else if let Some(term) = self.kept_term_at(up_to) {
            // Only entries on disk are affected. `up_to` becomes the entry before the oldest one.
            self.unloaded.retain(|first| first.index > up_to);
            self.unloaded.insert(0, EntryId { term, index: up_to });
        }
    }

    /// Drops the entries up to `up_to` from memory, and remembers their terms.
    pub fn unload(&mut self, up_to: LogIndex) {
        let dropped = self
            .entries
            .iter()
            .map(|entry| entry.id)
            .take_while(|id| id.index <= up_to);
        for id in core::iter::once(self.base).chain(dropped) {
            if self.unloaded.last().is_none_or(|last| last.term != id.term) {
                self.unloaded.push(id);
            }
        }

        self.advance_base(up_to);
    }

    /// Returns the lowest index that an append can name as its `prev`.
    pub fn first_kept(&self) -> LogIndex {
        self.unloaded.first().unwrap_or(&self.base).index
    }

    /// Like [`Log::term_at`], but also for the entries that are only on disk.
    pub fn kept_term_at(&self, index: LogIndex) -> Option<Term> {
        if index >= self.base.index {
            return self.term_at(index);
        }
        let first = self.unloaded.iter().rfind(|first| first.index <= index);
        first.map(|first| first.term)
    }

    /// Like [`Log::newest_before`], but also searches the entries that are only on disk.
    pub fn newest_kept_before(&self, limit: LogIndex, term: Term) -> LogIndex {
        let in_memory = self.newest_before(limit, term).index;
        // If a later term starts on disk, the match lies before the first entry of that term.
        let too_new = self.unloaded.iter().find(|first| first.term > term);
        let on_disk = too_new.map_or(in_memory, |first| first.index.previous());
        on_disk.min(limit).max(self.first_kept())
    }

    /// Returns the last index at or below the base that has the same term as `first`.
    pub fn end_of_unloaded_term(&self, first: EntryId) -> LogIndex {
        let next = self.unloaded.iter().find(|next| next.term > first.term);
        next.map_or(self.base.index, |next| next.index.previous())
    }

    /// Drops the entries up to `up_to`, which becomes the base. Keeps the membership at that index.
    fn advance_base(&mut self, up_to: LogIndex) {
        let Some(term) = self.term_at(up_to) else {
            return;
        };
        assert!(
            up_to <= self.durable && up_to < self.unsaved,
            "cannot trim to {up_to}: durable only to {}",
            self.durable
        );

        let dropped = usize::try_from(up_to.0 - self.base.index.0).expect("fits in memory");
        self.entries.drain(..dropped);
        assert!(
            up_to >= self.base.index,
            "trim to {up_to}, behind the base {}",
            self.base
        );
        self.base = EntryId { term, index: up_to };

        // The last of the memberships up to the base is still in effect there, so it stays.
        let up_to_base = self
            .memberships
            .iter()
            .take_while(|(at, _)| *at <= up_to)
            .count();
        assert!(up_to_base > 0, "no membership is known at {up_to}");
        self.memberships.drain(..up_to_base - 1);
    }

    /// Replaces everything up to `meta.last` with a snapshot that is already durable. Later entries
    /// are kept if the log matches the snapshot (D2), and discarded otherwise (D1). Returns whether
    /// entries at or after `meta.last` were discarded.
    pub fn install(&mut self, meta: &SnapshotMeta) -> bool {
        let membership = Arc::new(meta.membership.clone());
        let agrees = self.contains(meta.last);
        let discards_entries = !agrees && self.last().index >= meta.last.index;

        if agrees {
            mark!(
                "snapshot: keeps a matching suffix",
                self.last() != meta.last
            );
            let dropped = meta.last.index.0 - self.base.index.0;
            self.entries
                .drain(..usize::try_from(dropped).expect("fits in memory"));
            self.memberships.retain(|(at, _)| *at > meta.last.index);
        } else {
            self.entries.clear();
            self.memberships.clear();
            self.forget_writes_after(meta.last.index);
            self.durable = meta.last.index;
            self.unsaved = meta.last.index.next();
        }

        self.base = meta.last;
        self.unloaded.clear();
        self.memberships
            .insert(0, (meta.membership_index, membership));

        // The snapshot is durable, so the entries that it covers need no write.
        self.durable = self.durable.max(meta.last.index);
        self.unsaved = self.unsaved.max(meta.last.index.next());
        discards_entries
    }

    pub fn bytes_between(&self, after: LogIndex, up_to: LogIndex) -> usize {
        self.between(after, up_to).map(Entry::payload_bytes).sum()
    }

    fn offset(&self, index: LogIndex) -> Option<usize> {
        let offset = index.0.checked_sub(self.base.index.0)?.checked_sub(1)?;
        usize::try_from(offset)
            .ok()
            .filter(|offset| *offset < self.entries.len())
    }

    fn get(&self, index: LogIndex) -> Option<&Entry> {
        self.offset(index).map(|offset| &self.entries[offset])
    }

    /// Stops counting entries after `keep` as durable, even when a write in flight completes.
    fn forget_writes_after(&mut self, keep: LogIndex) {
        self.durable = self.durable.min(keep);
        for write in &mut self.in_flight {
            mark!("write: cut while in flight", write.up_to > keep);
            write.up_to = write.up_to.min(keep);
        }
    }
}

impl Log {
    /// Starts a write of `hard_state` and all entries that are not part of a write yet. Returns
    /// `None` if there is nothing to write.
    pub fn begin_write(
        &mut self,
        hard_state: Option<HardState>,
    ) -> Option<(PersistId, Vec<Entry>)> {
        let last = self.last().index;
        assert!(
            self.unsaved <= last.next(),
            "unsaved {} lies beyond {last}",
            self.unsaved
        );
        if self.unsaved > last && hard_state.is_none() {
            return None;
        }

        let entries: Vec<Entry> = self
            .between(self.unsaved.previous(), last)
            .cloned()
            .collect();
        let id = self.next_write;
        self.next_write = PersistId(id.0 + 1);
        self.unsaved = last.next();
        if hard_state.is_some() {
            self.last_hard_state_write = Some(id);
        }

        self.in_flight.push_back(InFlight {
            id,
            complete: false,
            up_to: last,
            hard_state,
        });
        Some((id, entries))
    }

    /// Marks a write as complete. It takes effect once all earlier writes are complete too (B10).
    pub fn complete_write(&mut self, id: PersistId) -> Completed {
        assert!(
            id < self.next_write,
            "write {} completed before it began",
            id.0
        );
        if let Some(write) = self.in_flight.iter_mut().find(|write| write.id == id) {
            write.complete = true;
        }

        // Retire the completed writes up to the first one that is still in flight.
        let mut hard_state = None;
        while self.in_flight.front().is_some_and(|write| write.complete) {
            let Some(write) = self.in_flight.pop_front() else {
                break;
            };
            self.durable = self.durable.max(write.up_to);
            hard_state = write.hard_state.or(hard_state);
        }

        mark!(
            "write: completes out of order",
            self.in_flight.iter().any(|write| write.complete)
        );
        Completed { hard_state }
    }

    /// Returns the write that makes the log durable up to `index` once all earlier writes complete,
    /// or `None` if it already is. For entries not output yet, returns the next write's ID.
    pub fn write_covering(&self, index: LogIndex) -> Option<PersistId> {
        if index <= self.durable {
            return None;
        }
        // Use binary search: a stall leaves many writes in flight, and `up_to` never decreases.
        let before = self.in_flight.partition_point(|write| write.up_to < index);
        let covering = self.in_flight.get(before);
        Some(covering.map_or(self.next_write, |write| write.id))
    }

    /// Returns the latest in-flight write of the hard state, or the next write's ID if `unsaved`.
    pub fn hard_state_write(&self, unsaved: bool) -> Option<PersistId> {
        if unsaved {
            return Some(self.next_write);
        }
        let oldest = self.in_flight.front()?.id;
        self.last_hard_state_write.filter(|id| *id >= oldest)
    }
}

impl Entry {
    /// Returns whether the entry's membership, if it has one, is consistent and not empty.
    pub(crate) fn brings_a_usable_membership(&self) -> bool {
        match &self.payload {
            Payload::Empty | Payload::Command(_) => true,
            Payload::Membership {
                membership,
                context: _,
            } => membership.is_consistent() && !membership.is_empty(),
        }
    }

    /// Bytes of the payload, as the limits of [`crate::Config`] count them.
    pub fn payload_bytes(&self) -> usize {
        match &self.payload {
            Payload::Empty => 0,
            Payload::Command(command) => command.len(),
            // Estimate eight bytes per member ID, which is accurate enough for the size limits.
            Payload::Membership {
                membership,
                context,
            } => {
                let ids = membership.members().count() + membership.learners_next.len();
                context.len() + membership.leave_context.len() + 8 * ids
            }
        }
    }
}

//! An in-memory summary of the log: terms and memberships by index, without payloads.
//!
//! It provides the log state for a new segment header, after any number of truncations (C7).

use quorate_base::codec::membership_bytes_max;
use quorate_raft::{Entry, EntryId, LogIndex, Membership, Payload, SnapshotMeta, Term};
use std::sync::Arc;

/// The terms and memberships of the log's entries by index, without their payloads.
#[derive(Clone, Debug)]
pub(crate) struct LogShape {
    base: SnapshotMeta,
    /// The first index and the term of each run of entries with the same term, in index order.
    runs: Vec<(LogIndex, Term)>,
    memberships: Vec<(LogIndex, Arc<Membership>)>,
    last: LogIndex,
}

impl LogShape {
    pub(crate) fn new(base: SnapshotMeta) -> Self {
        let last = base.last.index;
        Self {
            base,
            runs: Vec::new(),
            memberships: Vec::new(),
            last,
        }
    }

    pub(crate) const fn base(&self) -> &SnapshotMeta {
        &self.base
    }

    /// Returns the last entry, or the base if there is none.
    pub(crate) fn last(&self) -> EntryId {
        let term = self.runs.last().map_or(self.base.last.term, |run| run.1);
        EntryId {
            term,
            index: self.last,
        }
    }

    /// Returns whether `id` matches the base or an entry of the log, in both index and term.
    pub(crate) fn contains(&self, id: EntryId) -> bool {
        id.index >= self.base.last.index
            && id.index <= self.last
            && self.term_at(id.index) == id.term
    }

    fn term_at(&self, index: LogIndex) -> Term {
        let runs = self.runs.partition_point(|run| run.0 <= index);
        runs.checked_sub(1)
            .map_or(self.base.last.term, |run| self.runs[run].1)
    }

    pub(crate) fn push(&mut self, entry: &Entry) {
        if self.last().term != entry.id.term || self.runs.is_empty() {
            self.runs.push((entry.id.index, entry.id.term));
        }
        if let Payload::Membership { membership, .. } = &entry.payload {
            self.memberships.push((entry.id.index, membership.clone()));
        }
        self.last = entry.id.index;
    }

    /// Removes the entry at `from` and all later ones.
    pub(crate) fn cut(&mut self, from: LogIndex) {
        self.runs.retain(|run| run.0 < from);
        self.memberships.retain(|(index, _)| *index < from);
        self.last = from.previous();
    }

    /// Returns the size in bytes of the largest membership that a segment header may have to hold.
    pub(crate) fn membership_bytes(&self) -> usize {
        let sizes = self
            .memberships
            .iter()
            .map(|(_, membership)| membership_bytes_max(membership));
        sizes.fold(membership_bytes_max(&self.base.membership), usize::max)
    }

    /// Returns the base for a new segment: the last entry and the current membership.
    pub(crate) fn meta(&self) -> SnapshotMeta {
        self.meta_at(self.last())
    }

    fn meta_at(&self, last: EntryId) -> SnapshotMeta {
        match self
            .memberships
            .iter()
            .rev()
            .find(|(index, _)| *index <= last.index)
        {
            Some((index, membership)) => SnapshotMeta {
                last,
                membership: Membership::clone(membership),
                membership_index: *index,
            },
            None => SnapshotMeta {
                last,
                ..self.base.clone()
            },
        }
    }

    /// Forgets the entries up to `base`, which becomes the new base if it is an entry of the log.
    pub(crate) fn trim(&mut self, base: LogIndex) {
        if base <= self.base.last.index || base > self.last {
            return;
        }

        let term = self.term_at(base);
        self.base = self.meta_at(EntryId { term, index: base });
        self.memberships.retain(|(index, _)| *index > base);

        // Trim the runs of same-term entries, so that the first starts right after the new base.
        let run_of_base = self
            .runs
            .partition_point(|run| run.0 <= base)
            .saturating_sub(1);
        self.runs.drain(..run_of_base);
        if let Some(first) = self.runs.first_mut()
            && first.0 <= base
        {
            first.0 = base.next();
        }
        if self.last == base {
            self.runs.clear();
        }
    }
}

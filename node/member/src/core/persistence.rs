//! Tracks how much of the log is durable, and holds back everything that must wait for a sync.

use crate::core::Core;
use quorate_raft::{Envelope, LogIndex, PersistId};
use std::collections::VecDeque;

pub struct Persistence {
    /// Messages that are held until the WAL write with the given ID is durable.
    waiting: VecDeque<(PersistId, Envelope)>,
    /// Every write up to this one is durable.
    durable: PersistId,
    /// The highest index that the state machine may flush to disk. It must not overtake the WAL.
    allowed: LogIndex,
    /// The commit index that was last passed to the WAL, as a hint for the next start.
    noted_commit: LogIndex,
}

impl Persistence {
    pub const fn new() -> Self {
        Self {
            waiting: VecDeque::new(),
            durable: PersistId(0),
            allowed: LogIndex(0),
            noted_commit: LogIndex(0),
        }
    }

    pub fn hold(&mut self, messages: Vec<(PersistId, Envelope)>) {
        self.waiting.extend(messages);
    }

    /// Returns the next held message if its write is durable.
    pub fn release(&mut self) -> Option<Envelope> {
        self.waiting
            .pop_front_if(|(id, _)| *id <= self.durable)
            .map(|(_, envelope)| envelope)
    }
}

impl Core {
    /// Reports that every write up to `up_to` is durable.
    pub fn persisted(&mut self, up_to: PersistId) {
        self.resources.waits.complete(up_to, self.time.ms());

        // The driver reports only the last write of a sync, but Raft must be told about each one.
        for id in self.persistence.durable.0 + 1..=up_to.0 {
            self.raft.persisted(PersistId(id), &mut self.out);
        }
        self.persistence.durable = self.persistence.durable.max(up_to);

        // Entries that were applied before this WAL sync can be flushed now. Allow that here,
        // because no further entries may arrive to trigger it.
        if self.persistence.allowed < self.applied().index {
            self.allow_durable();
        }
    }

    /// Allows the state on disk to advance up to the durable end of the log (W10).
    pub(super) fn allow_durable(&mut self) {
        self.persistence.allowed = self.raft.durable();
        self.store().log().allow_durable(self.persistence.allowed);
    }

    /// Returns the highest index that is applied and may be flushed to the revision log.
    pub(super) fn writable_index(&self) -> LogIndex {
        self.persistence.allowed.min(self.applied().index)
    }

    /// Sends the commit index to the disk when it has advanced.
    pub(super) fn note_commit(&mut self) {
        let commit = self.raft.durable_commit();
        if commit.index > self.persistence.noted_commit {
            self.persistence.noted_commit = commit.index;
            self.effects.commit = Some(commit);
        }
    }
}

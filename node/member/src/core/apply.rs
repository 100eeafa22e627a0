//! Applies committed entries to the state machine, and completes the requests that wait for them.
//!
//! Each entry is applied once, in log order. This module assumes that every entry it receives is
//! committed, and does not know how the entry was replicated.

use crate::core::Core;
use quorate_kv::{Applied, Fatal, OpKind, RequestId, Response};
use quorate_raft::{Entry, EntryId, Payload, Term, mark};

/// The maximum number of entries applied before the loop checks its inbox again.
const APPLY_BATCH_MAX: usize = 1024;

pub struct ApplyState {
    term: Term,
    /// Whether applying is paused until the state on disk has caught up.
    paused: bool,
    /// Whether the next entry needs a value that could not be read since the last tick.
    lacks_value: bool,
    /// The last entry that has had to wait for a value.
    waiting: EntryId,
}

impl ApplyState {
    pub fn new(term: Term) -> Self {
        Self {
            term,
            paused: false,
            lacks_value: false,
            waiting: EntryId::default(),
        }
    }

    pub const fn retry(&mut self) {
        self.lacks_value = false;
    }

    pub const fn term(&self) -> Term {
        self.term
    }
}

impl Core {
    pub fn has_committed(&self) -> bool {
        !self.to_apply.is_empty()
    }

    /// Returns whether the next entry has needed a value that could not be read.
    pub(super) fn waits_for_value(&self) -> bool {
        self.applying.waiting.index > self.applied().index
    }

    /// Applies a batch of committed entries and completes their requests. Returns whether entries
    /// remain that a further call can apply immediately.
    ///
    /// Applying pauses while too much applied data is only in memory (F12), until the disk catches
    /// up. Raft, ticks and reads of applied data continue. `on_applied` is called right after each
    /// command is applied, with its kind and whether it succeeded.
    pub fn apply(&mut self, on_applied: &mut dyn FnMut(OpKind, bool)) -> Result<bool, Fatal> {
        if self.to_apply.is_empty() || self.exchanging || self.must_pause() {
            return Ok(false);
        }

        let before = self.applied();
        // The results of this node's requests, by counter. They are sent after the batch has ended.
        let mut answers: Vec<(u64, Applied)> = Vec::new();
        self.store.set_session_time(self.time.session_time());

        for _ in 0..APPLY_BATCH_MAX {
            if self.store().log().is_over_limit() {
                break;
            }
            let Some(entry) = self.to_apply.pop() else {
                break;
            };

            // If the entry needs a damaged value, it stays first in the backlog and is retried
            // after the next tick.
            let answer = match self.apply_one(&entry) {
                Err(Fatal::UnreadableValue(_)) => {
                    mark!("history: an entry waits for a value");
                    self.applying.lacks_value = true;
                    self.applying.waiting = entry.id;
                    self.to_apply.put_back(entry);
                    break;
                }
                applied => applied?,
            };

            // The simulator compares the logged digests between members.
            let index = entry.id.index.0;
            let digest = self.store.digest();
            tracing::trace!(target: "applied", index, digest);
            self.comparison.note(entry.id.index, digest);

            if let Some((_, applied)) = &answer {
                on_applied(applied.kind, applied.result.is_ok());
            }
            if let Some((request, applied)) = answer {
                if let Ok(Response::Members(members)) = &applied.result {
                    self.members = members.as_slice().into();
                    self.effects.peers_changed = true;
                }
                // The boot nonce identifies the requests of this process.
                if request.member == self.config.boot_nonce {
                    self.note_proof(request.counter, entry.id.index);
                    answers.push((request.counter, applied));
                }
            }

            // Proposals that were sent in an older term and are not applied yet never will be, so
            // they can be sent again (N4).
            if entry.id.term > self.applying.term {
                self.applying.term = entry.id.term;
                self.proposals.term_applied(entry.id.term);
            }

            self.counts.applied += 1;
            self.retention.push(&entry);
        }
        if self.applied() == before {
            return Ok(false);
        }

        // Let the state machine flush up to the durable end of the log. Entries that were applied
        // before their WAL sync may have replaced others, so the old limit may be wrong.
        self.allow_durable();
        self.store.end_batch();

        self.follow_leases();
        self.follow_feature_level();

        // Complete the reads and writes that have waited for these entries.
        self.reads.applied(self.applied().index, self.time.ms());
        for (counter, applied) in answers {
            self.own.applied(counter);
            self.own_command_applied(counter, &applied);
            self.proposals.answer(counter, Ok(applied));
        }

        self.maybe_trim();
        Ok(!self.to_apply.is_empty() && !self.must_pause())
    }

    /// Returns whether applying must wait for the disk, or for a damaged value. Logs once when a
    /// wait for the disk starts or ends.
    fn must_pause(&mut self) -> bool {
        let store = self.store();
        let paused = store.log().is_over_limit();
        let unsynced_bytes = store.log().tail_bytes();

        if paused != self.applying.paused {
            self.applying.paused = paused;
            let waiting_bytes = self.to_apply.bytes();
            if paused {
                tracing::warn!(
                    unsynced_bytes,
                    waiting_bytes,
                    "applying paused: the data directory's disk cannot keep up with the write rate"
                );
            } else {
                tracing::info!(waiting_bytes, "applying resumed");
            }
        }

        paused || self.applying.lacks_value
    }

    /// Applies one entry. Returns the request that the entry carries, if any, and its result.
    pub(super) fn apply_one(
        &mut self,
        entry: &Entry,
    ) -> Result<Option<(RequestId, Applied)>, Fatal> {
        match &entry.payload {
            Payload::Empty => {
                self.store.apply_empty(entry.id);
                Ok(None)
            }
            Payload::Command(command) => self.store.apply(entry.id, command).map(Some),
            Payload::Membership {
                membership,
                context,
            } => {
                let answer = self.store.apply_membership(entry.id, membership, context)?;

                self.members = self.store().reader().members().list().into();
                self.effects.peers_changed = true;

                let removed = &self.store().reader().members().removed;
                if removed.contains(&self.id().0) {
                    self.removed = true;
                }

                Ok(answer)
            }
        }
    }

    /// Updates the core after the state machine has been replaced. `before` is the last entry that
    /// the old state had applied. Every entry in the new state counts as applied.
    pub fn state_replaced(&mut self, before: EntryId) {
        self.comparison.reset();
        self.follow_feature_level();

        // If the new state is ahead, the entries in between are never applied here. Proposals that
        // may be among them fail with an unknown outcome, because they must not be sent again.
        let last = self.applied();
        if last.index > before.index {
            self.to_apply.skip_to(last.index);
            self.applying.term = self.applying.term.max(last.term);
            self.proposals.snapshot_installed(last.term);
            self.reads.applied(last.index, self.time.ms());
        }

        self.members = self.store().reader().members().list().into();
        self.removed |= self
            .store()
            .reader()
            .members()
            .removed
            .contains(&self.id().0);
        self.effects.peers_changed = true;
    }

    /// Reapplies the entries up to `before` that a replacement state lacks. The state must not be
    /// read until then. Returns false if the log in memory no longer has all of them.
    pub(super) fn apply_again(&mut self, before: EntryId) -> Result<bool, Fatal> {
        let from = self.applied().index;
        if from >= before.index {
            return Ok(true);
        }

        // By Raft's log matching, if the log has `before`, it has the same earlier entries.
        let has_same_history = self.raft.term_at(before.index) == Some(before.term);
        let entries = self.raft.entries_between(from, before.index);
        let Some(entries) = entries.filter(|_| has_same_history) else {
            return Ok(false);
        };

        for entry in entries {
            mark!("history: entries are applied again");
            // The request for this entry has already received its response.
            self.apply_one(&entry)?;
        }

        self.store.end_batch();
        self.allow_durable();
        Ok(true)
    }
}

//! The background phase of compaction.
//!
//! The compactor removes versions that can no longer be read from the index, one chunk at a time.
//! It reports the dead records to the revision log and has it rewrite segments.
//!
//! It needs no dedicated thread. The caller invokes [`Compactor::step`] repeatedly, at the rate
//! that its disk budget allows. The results that clients see do not depend on the compactor's
//! progress.

use super::index::Want;
use super::memory::{KEY_BYTES, VERSION_BYTES};
use super::state::{CHUNK_ENTRIES, Shared};
use quorate_storage::revision_log::{self, Compacted, KeyIndex, Moved, Revision};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The most index entries scanned per step. An entry with nothing to prune takes nanoseconds.
const SCAN_ENTRIES: usize = 8 * CHUNK_ENTRIES;

/// The outcome of one [`Compactor::step`] call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pruned {
    /// There is currently nothing to remove or rewrite.
    Idle,
    /// The step made progress, and more work may remain.
    Worked,
    /// A long read still needs the versions to be removed, or some data must become durable first.
    /// Try again later.
    Waiting,
}

/// The work that compaction has done since the last call of [`Compactor::take_progress`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of key versions removed from the index.
    pub removed: u64,
    /// Whether a pass over the index was completed. Segment rewrites may still be pending.
    pub finished: bool,
}

/// Prunes the index one pass at a time, and then rewrites segments. A store has one compactor.
pub struct Compactor {
    shared: Arc<Shared>,
    log: revision_log::Compactor,
    /// The target revision of the current pass and the key at which it continues, or `None` between
    /// passes.
    pass: Option<(i64, Vec<u8>)>,
    /// Running totals of the current index scan, for the `State` fields with the same names.
    spared_bytes: u64,
    spared_memory_bytes: u64,
    /// The compacted revision at the last call of [`Compactor::expire_responses`].
    compacted_before: i64,
    progress: Progress,
}

impl Compactor {
    pub(super) fn new(shared: Arc<Shared>, log: revision_log::Compactor) -> Self {
        Self {
            shared,
            log,
            pass: None,
            spared_bytes: 0,
            spared_memory_bytes: 0,
            compacted_before: i64::MIN,
            progress: Progress::default(),
        }
    }

    /// Does a bounded amount of work: a chunk of the index, or else about `budget_bytes` of a
    /// segment. Holds the index lock for tens of microseconds at a time.
    ///
    /// # Errors
    /// The errors of [`revision_log::Compactor::step`]. Unless the error `is_fatal`, nothing was
    /// changed, and a later step retries.
    pub fn step(&mut self, budget_bytes: u64) -> Result<Pruned, revision_log::Error> {
        match self.pass.take().ok_or(()).or_else(|()| self.next_target()) {
            Ok((target, from)) => {
                self.prune_chunk(target, &from);
                Ok(Pruned::Worked)
            }
            Err(Pruned::Waiting) => match self.rewrite(budget_bytes)? {
                Pruned::Worked => Ok(Pruned::Worked),
                Pruned::Idle | Pruned::Waiting => Ok(Pruned::Waiting),
            },
            Err(Pruned::Idle | Pruned::Worked) => self.rewrite(budget_bytes),
        }
    }

    /// Runs a complete pass if one is due. At startup, this reports the dead records to the log
    /// again, so that it knows how much space the store uses.
    pub(super) fn prune_all(&mut self) {
        while let Ok((target, from)) = self.pass.take().ok_or(()).or_else(|()| self.next_target()) {
            self.prune_chunk(target, &from);
        }
    }

    /// Expires responses that still read a revision that was already compacted at the last call.
    pub fn expire_responses(&mut self) {
        let mut state = self.shared.state.write();
        state.responses_from = std::mem::replace(&mut self.compacted_before, state.compacted);
    }

    /// Pauses or resumes the rewriting of segments. The index is pruned either way.
    pub fn pause_rewrites(&mut self, is_paused: bool) {
        self.log.pause(is_paused);
    }

    /// Returns whether a pass over the index is in progress.
    pub fn is_pruning(&self) -> bool {
        self.pass.is_some()
    }

    /// Returns whether there was a segment to rewrite when a step last looked for one.
    pub fn has_rewrites(&self) -> bool {
        self.log.has_work()
    }

    /// Returns the progress since the previous call and resets it.
    pub fn take_progress(&mut self) -> Progress {
        std::mem::take(&mut self.progress)
    }

    fn rewrite(&mut self, budget_bytes: u64) -> Result<Pruned, revision_log::Error> {
        let shared = &self.shared;
        let pruned = shared.state.read().pruned.max(0).cast_unsigned();
        let is_live = |key: &[u8], mod_rev: Revision| {
            let state = shared.state.read();
            state
                .index
                .holds(key, mod_rev.main.cast_signed(), mod_rev.sub)
        };
        let mut relocate = |moved: &Moved<'_>| {
            let Revision { main, sub } = moved.mod_rev;
            let mut state = shared.state.write();
            let main = main.cast_signed();
            state.journal.relocate(main, sub, moved.to);
            state.index.relocate(moved.key, main, sub, moved.to)
        };
        let mut index = KeyIndex {
            compacted: pruned,
            is_live: &is_live,
            relocate: &mut relocate,
        };
        Ok(match self.log.step(budget_bytes, &mut index)? {
            Compacted::Idle => Pruned::Idle,
            Compacted::Worked => Pruned::Worked,
            Compacted::Waiting => Pruned::Waiting,
        })
    }

    fn prune_chunk(&mut self, target: i64, from: &[u8]) {
        let (keys, next) = self.find(target, from);
        let mut dead = Vec::new();
        for keys in keys.chunks(CHUNK_ENTRIES / 4) {
            let mut state = self.shared.state.write();
            for key in keys {
                state.index.prune(key, target, &mut dead);
            }
        }
        self.progress.removed += dead.len() as u64;
        for location in dead {
            self.shared.log.note_dead(location);
        }
        match next {
            Some(next) => self.pass = Some((target, next)),
            None => {
                self.progress.finished = true;
                let mut state = self.shared.state.write();
                state.pruned = target;
                state.spared_bytes = std::mem::take(&mut self.spared_bytes);
                state.spared_memory_bytes = std::mem::take(&mut self.spared_memory_bytes);
                state.journal.forget_before(target);
                let deletions = state.index.prune_deletions(target);
                drop(state);
                deletions.for_each(|location| self.shared.log.note_dead(location));
            }
        }
    }

    /// Returns the revision up to which the next index scan may prune, and its start key. New reads
    /// are at or above the compacted revision, so the target stays safe during the scan.
    fn next_target(&self) -> Result<(i64, Vec<u8>), Pruned> {
        let state = self.shared.state.read();
        if state.pruned >= state.compacted {
            return Err(Pruned::Idle);
        }
        let pinned = self.shared.oldest_pin(&state).unwrap_or(i64::MAX);
        match state.compacted.min(pinned) {
            target if target > state.pruned => Ok((target, Vec::new())),
            _ => Err(Pruned::Waiting),
        }
    }

    /// Returns the next keys that have versions to remove, and the key at which to continue.
    fn find(&mut self, target: i64, from: &[u8]) -> (Vec<Box<[u8]>>, Option<Vec<u8>>) {
        let mut keys: Vec<Box<[u8]>> = Vec::new();
        let mut next = None;
        let mut left = SCAN_ENTRIES;
        let state = self.shared.state.read();
        state.index.visit(from, Want::Stale, |entry| {
            if left == 0 || keys.len() == CHUNK_ENTRIES {
                next = Some(entry.key().to_vec());
                return ControlFlow::Break(());
            }
            left -= 1;
            self.spared_bytes += entry.spared_bytes(target);
            // Later versions must not matter, because a restart repeats this scan.
            let has_changed = entry
                .since(target)
                .next()
                .is_some_and(|next| next.main == target);
            if has_changed && entry.at(target).is_none() {
                self.spared_memory_bytes += KEY_BYTES + entry.key().len() as u64 + VERSION_BYTES;
            }
            if entry.is_prunable(target) {
                keys.push(entry.key().into());
            }
            ControlFlow::Continue(())
        });
        (keys, next)
    }
}

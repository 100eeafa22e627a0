//! The state that survives a member's crash: hard state, log, and latest state machine snapshot.
//!
//! There are two stores: the real write-ahead log on a simulated disk ([`wal`]), and a model of a
//! disk that completes concurrent writes in any order ([`parallel`]). Both keep a plain copy of the
//! durable state ([`Durable`]), which the checkers compare with the messages that members send.

mod damage;
pub mod parallel;
pub mod wal;

use crate::core::machine::Machine;
use quorate_base::env::sim::Tape;
use quorate_raft::{
    Entry, EntryId, HardState, LogIndex, Membership, Payload, Persist, Restored, SnapshotMeta, Term,
};

/// The state that survives a crash, as plain values.
#[derive(Clone, Debug, Default)]
pub struct Durable {
    pub hard_state: HardState,
    /// The snapshot position after which the log starts.
    pub base: SnapshotMeta,
    /// The log after `base`, contiguous.
    pub entries: Vec<Entry>,
    /// The newest snapshot of the state machine, at or above `base`.
    pub machine: Machine,
    /// The last log entry in the state machine snapshot, and the membership at that entry (C10).
    pub machine_meta: SnapshotMeta,
    /// The commit index that the log has stored, which may be outdated.
    pub commit: LogIndex,
}

impl Durable {
    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.base.last, |entry| entry.id)
    }

    /// Term of the entry at `index`, if the log has it or begins right after it.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.last.index {
            return Some(self.base.last.term);
        }
        let offset = index.0.checked_sub(self.base.last.index.0 + 1)?;
        self.entries
            .get(usize::try_from(offset).ok()?)
            .map(|entry| entry.id.term)
    }

    /// Returns the stored entries after `after`, up to and including `up_to`.
    pub fn between(&self, after: LogIndex, up_to: LogIndex) -> impl Iterator<Item = &Entry> {
        let first = after.max(self.base.last.index).next();
        let start = usize::try_from(first.0 - self.base.last.index.0 - 1);
        let start = start.expect("a log of a simulation is short");
        let entries = self.entries.get(start..).unwrap_or_default();
        entries
            .iter()
            .take_while(move |entry| entry.id.index <= up_to)
    }

    /// Returns whether an entry is in the log, or is covered by the log's base.
    pub fn holds(&self, id: EntryId) -> bool {
        id.index < self.base.last.index || self.term_at(id.index) == Some(id.term)
    }

    /// Applies a completed disk write to the durable state.
    pub fn take(&mut self, persist: &Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
        }
        for entry in &persist.entries {
            self.append(entry);
        }
    }

    /// Appends one entry, after truncating any entries at or above its index.
    pub fn append(&mut self, entry: &Entry) {
        let Some(offset) = entry.id.index.0.checked_sub(self.base.last.index.0 + 1) else {
            return; // below the base: contained in the snapshot
        };
        let offset = usize::try_from(offset).expect("a log of a simulation is short");
        assert!(
            offset <= self.entries.len(),
            "entry {} leaves a gap after {}",
            entry.id,
            self.last()
        );
        self.entries.truncate(offset);
        self.entries.push(entry.clone());
    }

    /// Drops the log up to `meta.last`. Later entries stay only if the log has that entry (D1, D2).
    pub fn rebase(&mut self, meta: &SnapshotMeta) {
        if meta.last.index < self.base.last.index {
            return;
        }
        if self.term_at(meta.last.index) == Some(meta.last.term) {
            self.entries
                .retain(|entry| entry.id.index > meta.last.index);
        } else {
            self.entries.clear();
        }
        self.base = meta.clone();
    }

    /// Stores a snapshot, and trims the log to start after `base`.
    pub fn save_snapshot(&mut self, machine: &Machine, meta: &SnapshotMeta, base: &SnapshotMeta) {
        assert!(
            base.last.index <= meta.last.index,
            "the log must reach back to the snapshot"
        );
        self.machine = machine.clone();
        self.machine_meta = meta.clone();
        self.rebase(base);
    }

    /// Returns the state from which a restarted member starts.
    pub fn restored(&self) -> Restored {
        Restored {
            hard_state: self.hard_state,
            snapshot: self.base.clone(),
            entries: self.entries.clone(),
            commit: self.commit.max(self.machine.applied),
            applied: self.machine.applied,
            repair: None,
        }
    }

    /// The newest membership in the log or at its base, and its index (C8).
    pub fn newest_membership(&self) -> (&Membership, LogIndex) {
        let found = self
            .entries
            .iter()
            .rev()
            .find_map(|entry| match &entry.payload {
                Payload::Membership { membership, .. } => Some((&**membership, entry.id.index)),
                Payload::Empty | Payload::Command(_) => None,
            });
        found.unwrap_or((&self.base.membership, self.base.membership_index))
    }
}

/// One of the two stores.
pub enum Store {
    /// A model of a disk that completes concurrent writes in any order.
    Parallel(Box<parallel::Parallel>),
    /// The production write-ahead log on a simulated disk.
    Wal(Box<wal::WalStore>),
}

/// The outcome of recovering from disk.
pub enum Recovery {
    /// Recovery succeeded, and the member can start.
    Ready,
    /// Recovery found damage, so the member must not vote. The string describes the finding.
    Damaged(String),
    /// The simulated machine lost power before recovery completed.
    Stopped,
}

/// The outcome of an attempt to damage a disk.
pub enum Damage {
    /// There was nothing to damage.
    None,
    /// The damage was skipped, because no log could distinguish it from a torn write. It would hit
    /// synced bytes after a power failure has lost the record that confirms their sync.
    Undecidable,
    /// The damage was applied. Carries its description.
    Done(String),
}

impl Store {
    /// Returns the durable state, as the checkers see it.
    pub fn durable(&self) -> &Durable {
        match self {
            Self::Parallel(store) => &store.durable,
            Self::Wal(store) => &store.durable,
        }
    }

    /// Starts a disk write, which becomes durable at a later [`Store::finish`]. After an error, the
    /// member must stop immediately.
    pub fn begin(&mut self, persist: Persist, tape: &mut Tape) -> Result<(), String> {
        match self {
            Self::Parallel(store) => {
                store.begin(persist);
                Ok(())
            }
            Self::Wal(store) => store.begin(persist, tape),
        }
    }

    /// Records a committed entry in the log, without waiting for that to be durable.
    pub fn note_commit(&mut self, commit: EntryId) {
        match self {
            Self::Parallel(_) => {}
            Self::Wal(store) => store.note_commit(commit),
        }
    }

    /// Whether this store can simulate a crash between two disk operations.
    pub const fn can_stop(&self) -> bool {
        matches!(self, Self::Wal(_))
    }

    /// Makes the simulated machine crash after this many more disk operations.
    pub fn stop_after(&mut self, operations: u64) {
        match self {
            Self::Parallel(_) => {}
            Self::Wal(store) => store.stop_after(operations),
        }
    }

    /// Disables all further injected disk errors and crashes between disk operations.
    pub fn calm(&mut self) {
        match self {
            Self::Parallel(_) => {}
            Self::Wal(store) => store.calm(),
        }
    }

    /// Damages the disk of a member that is down.
    pub fn damage(&mut self, tape: &mut Tape) -> Damage {
        match self {
            Self::Parallel(_) => Damage::None,
            Self::Wal(store) => store.damage(tape),
        }
    }

    /// Completes pending writes. Returns the IDs of the persists that may now be reported, in the
    /// order in which to report them.
    pub fn finish(&mut self, tape: &mut Tape) -> Result<Vec<quorate_raft::PersistId>, String> {
        match self {
            Self::Parallel(store) => Ok(store.finish(tape)),
            Self::Wal(store) => store.finish(tape),
        }
    }

    /// Whether any disk writes are pending.
    pub fn busy(&self) -> bool {
        match self {
            Self::Parallel(store) => store.busy(),
            Self::Wal(store) => store.busy(),
        }
    }

    /// Saves a snapshot of the state machine at `meta`, and trims the log to start after `base`.
    pub fn save_snapshot(
        &mut self,
        machine: &Machine,
        meta: &SnapshotMeta,
        base: &SnapshotMeta,
    ) -> Result<(), String> {
        match self {
            Self::Parallel(store) => {
                store.durable.save_snapshot(machine, meta, base);
                Ok(())
            }
            Self::Wal(store) => store.save_snapshot(machine, meta, base),
        }
    }

    /// Simulates a crash. The random source `tape` decides which unsynced data is lost.
    pub fn crash(&mut self, tape: &mut Tape) {
        match self {
            Self::Parallel(store) => store.crash(tape),
            Self::Wal(store) => store.crash(tape),
        }
    }

    /// Reads everything back after a crash.
    pub fn recover(&mut self) -> Result<Recovery, String> {
        match self {
            Self::Parallel(_) => Ok(Recovery::Ready),
            Self::Wal(store) => store.recover(),
        }
    }
}

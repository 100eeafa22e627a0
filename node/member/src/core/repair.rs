//! Repairs a running member that has lost part of its log or state.
//!
//! During a repair the member does not vote, its responses count toward no quorum ([`Repair`]), and
//! it serves no requests. The leader sends it entries or a snapshot.
//!
//! The repair is complete when an entry that the member proposed since its current start is applied
//! and durable locally. The leader appended that entry after the start, so every entry that the
//! member ever acknowledged, and that still matters, precedes it.
//!
//! [`Repair`]: quorate_raft::Repair

use crate::core::Core;
use quorate_raft::{Entry, LogIndex, mark};

#[derive(Debug, Default)]
pub struct Repairing {
    /// The index of this member's own proposal, which proves that the repair is complete.
    proof: Option<LogIndex>,
    ending: bool,
}

impl Core {
    pub fn is_repairing(&self) -> bool {
        self.repair.is_some()
    }

    /// Returns whether the repair still needs an entry proposed by this member.
    pub(super) fn wants_proof(&self) -> bool {
        self.repair
            .as_ref()
            .is_some_and(|repair| repair.proof.is_none())
    }

    /// Records `index` as proof that the repair is complete, if `counter` is the awaited proposal.
    pub(super) fn note_proof(&mut self, counter: u64, index: LogIndex) {
        if self.own.is_publishing(counter)
            && let Some(repair) = &mut self.repair
        {
            repair.proof.get_or_insert(index);
        }
    }

    /// Returns whether the state machine already contains `entry`. This happens during a repair,
    /// which fetches the log again from an earlier index.
    ///
    /// # Panics
    /// If `entry` differs from the last applied entry at the same index, as both are committed.
    pub(super) fn is_contained(&self, entry: &Entry) -> bool {
        let applied = self.applied();
        let contained = self.is_repairing() && entry.id.index <= applied.index;
        assert!(
            !contained || entry.id.index < applied.index || entry.id == applied,
            "entry {} is committed, but the state machine ends at {applied}: this member or the \
             leader has lost data",
            entry.id
        );
        contained
    }

    /// Asks the driver to make the end of the repair durable, once there is proof of it.
    pub fn maybe_end_repair(&mut self) {
        let (durable, applied) = (self.raft.durable(), self.applied().index);
        if let Some(repair) = &mut self.repair
            && !repair.ending
            && repair
                .proof
                .is_some_and(|proof| proof <= durable.min(applied))
        {
            repair.ending = true;
            self.effects.repaired = true;
        }
    }

    /// Ends the repair, after the driver has made its completion durable.
    ///
    /// # Panics
    /// If there is no durable proof. This member would then vote, and leaders would count copies of
    /// entries that it has lost.
    pub fn repair_ended(&mut self) {
        let proof = self.repair.take().and_then(|repair| repair.proof);
        let durable = self.raft.durable();
        assert!(
            proof.is_some_and(|proof| proof <= durable),
            "a repair ended with the log durable up to {durable} and its proof at {proof:?}"
        );
        mark!("repair: ends");
        self.raft.repaired(&mut self.out);
    }
}

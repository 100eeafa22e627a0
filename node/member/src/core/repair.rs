//! Repairs a running member that has lost part of its log or state.
//!
//! During a repair the member serves no requests, and its responses count toward no commit
//! ([`Repair`]). Raft decides when the repair is complete, unless the end of the log is lost.
//!
//! That repair is complete when an entry that the member proposed since its start is applied
//! and durable locally. The leader appended that entry after the start, so every entry that the
//! member ever acknowledged, and that still matters, precedes it.
//!
//! [`Repair`]: quorate_raft::Repair

use crate::core::Core;
use crate::types::RequestError;
use quorate_raft::{LogIndex, mark};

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

    /// Returns whether the driver must record a loss, and then call [`Core::loss_recorded`]. Until
    /// then, Raft gets no message, so the member neither votes nor makes the leader forget its
    /// proof.
    pub const fn must_record_loss(&self) -> bool {
        self.has_proof_of_loss && !self.exchanging
    }

    /// Begins the repair of a log whose end is lost.
    pub fn loss_recorded(&mut self) {
        self.has_proof_of_loss = false;
        self.repair = Some(Repairing::default());
        self.raft.lose_end(&mut self.out);
        self.reads.fail_all(&RequestError::Repairing);
    }

    /// Returns whether the repair still needs an entry proposed by this member.
    pub(super) fn wants_proof(&self) -> bool {
        self.repair
            .as_ref()
            .is_some_and(|repair| repair.proof.is_none() && !self.raft.knows_log_end())
    }

    /// Records `index` as proof that the repair is complete, if `counter` is the awaited proposal.
    pub(super) fn note_proof(&mut self, counter: u64, index: LogIndex) {
        if self.own.is_publishing(counter)
            && let Some(repair) = &mut self.repair
        {
            repair.proof.get_or_insert(index);
        }
    }

    fn is_repair_complete(&self) -> bool {
        let proof = self.repair.as_ref().and_then(|repair| repair.proof);
        let reached = self.raft.durable().min(self.applied().index);
        !self.exchanging && (self.raft.is_restored() || proof.is_some_and(|proof| proof <= reached))
    }

    /// Asks the driver to make the end of the repair durable, once there is proof of it.
    pub fn maybe_end_repair(&mut self) {
        if self.is_repair_complete()
            && let Some(repair) = &mut self.repair
            && !repair.ending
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
        assert!(
            self.is_repair_complete(),
            "a repair ended early: {:?}",
            self.repair
        );
        self.repair = None;
        mark!("repair: ends");
        self.raft.repaired(&mut self.out);
    }
}

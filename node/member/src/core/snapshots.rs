//! The Raft side of snapshots.
//!
//! This module builds a snapshot's metadata, decides whether to accept an incoming snapshot, and
//! updates the core once its state is installed. It does not know how snapshots are transferred or
//! stored.

use crate::core::Core;
use quorate_kv::{self as kv, Fatal};
use quorate_raft::{
    EntryId, Envelope, InstallOutcome, LogIndex, MemberId, Message, SnapshotMeta, Term,
};

impl Core {
    /// Returns the metadata for a snapshot at index `at`, with the field `last` left unset. Returns
    /// `None` if the log no longer has the membership at that index.
    pub fn snapshot_meta(&self, at: LogIndex) -> Option<SnapshotMeta> {
        let (membership, membership_index) = self.raft.membership_at(at)?;
        Some(SnapshotMeta {
            membership: membership.clone(),
            membership_index,
            ..SnapshotMeta::default()
        })
    }

    /// Decides whether a snapshot that `from` sent as the leader of `term` replaces this member's
    /// state. This runs before anything is changed. A snapshot that arrives before the leader's
    /// messages is rejected, and is sent again (D5).
    pub fn judge_snapshot(
        &self,
        from: MemberId,
        term: Term,
        meta: &SnapshotMeta,
    ) -> Result<(), &'static str> {
        if self.exchanging {
            return Err("the state is being rebuilt");
        }
        if self.differs_from(from) {
            return Err("the sender has another history");
        }

        // A snapshot may replace a damaged state even if it contains no new entries.
        if term == self.raft.term() && self.can_replace_history(meta.last) {
            return Ok(());
        }

        let refused = self.raft.refuses_snapshot(from, term, meta);
        refused.map_or(Ok(()), Err)
    }

    /// Returns whether the log must restart after an installed snapshot. It need not if the
    /// snapshot only replaced a damaged state, or if the leader has since sent its entries.
    pub fn follows_snapshot(&self, meta: &SnapshotMeta) -> bool {
        self.raft.is_snapshot_news(meta)
    }

    /// Closes the state machine until [`Core::exchange_store`] replaces it. Until then, nothing is
    /// applied and Raft responds only to the current leader, which must still lead when the new
    /// state is ready. Returns the keys, because dropping them is slow.
    pub fn begin_exchange(&mut self) -> impl Send + use<> {
        self.exchanging = true;
        if let Some(healing) = &mut self.healing {
            healing.progress = super::RepairProgress::default();
        }
        self.store.retire()
    }

    /// Returns whether a message is from the current leader and would not end its leadership.
    pub(super) fn is_from_current_leader(&self, envelope: &Envelope) -> bool {
        let is_leader = self.raft.leader() == Some(envelope.from);
        let stays = !matches!(envelope.message, Message::TimeoutNow);
        is_leader && stays && envelope.term == self.raft.term()
    }

    /// Replaces the state machine that ended at `before`, and reapplies the entries that the new
    /// one lacks, so that reads never go back in time. Returns false if the log in memory no longer
    /// has all of those entries.
    pub fn exchange_store(&mut self, store: kv::Store, before: EntryId) -> Result<bool, Fatal> {
        self.store = store;
        self.leases.reset();
        self.exchanging = false;
        self.apply_again(before)
    }

    /// Passes a snapshot to Raft, once its state is installed and the log on disk starts after it.
    /// Returns whether Raft has accepted it.
    pub fn install_snapshot(&mut self, from: MemberId, term: Term, meta: SnapshotMeta) -> bool {
        match self.raft.install_snapshot(from, term, meta, &mut self.out) {
            InstallOutcome::Installed => {
                self.log_replaced();
                true
            }
            InstallOutcome::Ignored => false,
        }
    }
}

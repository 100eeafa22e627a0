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
    /// What a snapshot of the state at `at` says about itself, but for its last entry; `None` when
    /// the log no longer tells the membership there.
    pub fn snapshot_meta(&self, at: LogIndex) -> Option<SnapshotMeta> {
        let (membership, membership_index) = self.raft.membership_at(at)?;
        Some(SnapshotMeta {
            membership: membership.clone(),
            membership_index,
            ..SnapshotMeta::default()
        })
    }

    /// Whether the state of a snapshot that `from` has sent as the leader of `term` takes the place
    /// of ours. Asked before anything is touched; one that comes ahead of the leader's messages
    /// comes again (D5).
    pub fn judge_snapshot(
        &self,
        from: u64,
        term: Term,
        meta: &SnapshotMeta,
    ) -> Result<(), &'static str> {
        // A state that holds nothing new is good enough to replace one that is damaged.
        if term == self.raft.term() && self.can_replace_history(meta.last) {
            return Ok(());
        }
        let refused = self.raft.refuses_snapshot(MemberId(from), term, meta);
        refused.map_or(Ok(()), Err)
    }

    /// Whether the log follows a snapshot whose state is in place. It need not when that only
    /// replaced a damaged one, or when the leader has sent the entries meanwhile.
    pub fn follows_snapshot(&self, meta: &SnapshotMeta) -> bool {
        self.raft.is_snapshot_news(meta)
    }

    /// Ends the state machine, until [`Core::exchange_store`] puts another one in its place. Until
    /// then nothing is applied, and the leader that we follow is answered, but nobody else: it must
    /// still be the leader when the state is there. Returns the keys, which take long to drop.
    pub fn begin_exchange(&mut self) -> impl Send + use<> {
        self.exchanging = true;
        self.store.retire()
    }

    /// Whether this is the leader that we follow, and nothing that would end that.
    pub(super) fn is_of_leader(&self, envelope: &Envelope) -> bool {
        let is_leader = self.raft.leader() == Some(envelope.from);
        let stays = !matches!(envelope.message, Message::TimeoutNow);
        is_leader && stays && envelope.term == self.raft.term()
    }

    /// Puts a state machine in the place of the one that ended with `before`, and applies again
    /// what it lacks: nobody reads anything older than he has. Returns false when the log in memory
    /// no longer has all of that.
    pub fn exchange_store(
        &mut self,
        store: kv::Store,
        before: EntryId,
        expected: EntryId,
    ) -> Result<bool, Fatal> {
        // Under repair nobody reads, and the leader sends again what follows the snapshot.
        let is_awaited = store.applied() == expected && self.is_repairing();
        self.store = store;
        self.leases.reset();
        self.exchanging = false;
        Ok(is_awaited || self.apply_again(before)?)
    }

    /// The state of the snapshot is in place, and the log on disk begins behind it. Returns whether
    /// Raft has followed.
    pub fn install_snapshot(&mut self, from: u64, term: Term, meta: SnapshotMeta) -> bool {
        let last = meta.last;
        let from = MemberId(from);
        match self.raft.install_snapshot(from, term, meta, &mut self.out) {
            InstallOutcome::Installed => {
                self.log_replaced(last);
                true
            }
            InstallOutcome::Ignored => false,
        }
    }
}

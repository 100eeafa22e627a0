//! Read-only accessors for a node's state.

use crate::membership::Membership;
use crate::message::Entry;
use crate::node::{Node, Role};
use crate::output::{RoleKind, Status};
use crate::types::{EntryId, HardState, LogIndex, MemberId, Term};
use alloc::vec::Vec;

impl Node {
    /// Returns the member's full status. Unlike the getters below, it allocates.
    pub fn status(&self) -> Status {
        let common = &self.common;
        let (transferring_to, peers) = match &self.role {
            Role::Leader(leader) => (
                leader.transfer.map(|transfer| transfer.to),
                leader.peer_status(common),
            ),
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => (None, Vec::new()),
        };
        let membership_index = common.log.membership_index();
        let committed = membership_index <= common.commit();

        Status {
            id: common.id(),
            role: self.role(),
            term: common.term(),
            leader: common.leader(),
            commit: common.commit(),
            applied: common.applied(),
            last: common.log.last(),
            durable: common.log.durable(),
            first: common.log.base().index.next(),
            membership_index,
            membership_settled: committed && !common.log.membership().is_joint(),
            transferring_to,
            peers,
        }
    }

    /// Returns the latest membership in the log, which is in effect even if it is uncommitted.
    pub fn membership(&self) -> &Membership {
        self.common.log.membership()
    }

    /// Returns the membership in effect at `index` and the index of its entry. A snapshot that ends
    /// at `index` must carry both (C10).
    ///
    /// Returns `None` below the in-memory log, and before the first membership that a joining
    /// member has received. No snapshot can end at such an index.
    pub fn membership_at(&self, index: LogIndex) -> Option<(&Membership, LogIndex)> {
        let found = self.common.log.membership_at(index);
        found.filter(|(membership, _)| !membership.is_empty())
    }

    /// The entries after `after` up to `up_to`, to be applied again to a state machine that has
    /// lost them; `None` when the log in memory no longer has all of them.
    pub fn entries_between(&self, after: LogIndex, up_to: LogIndex) -> Option<Vec<Entry>> {
        let log = &self.common.log;
        let held = log.base().index <= after && after <= up_to && up_to <= log.last().index;
        held.then(|| log.between(after, up_to).cloned().collect())
    }

    /// Returns the term of the entry at `index`, or `None` if it is outside the in-memory log.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.common.log.term_at(index)
    }

    /// Returns the index up to which the entries are forgotten, in memory and on disk.
    pub fn trimmed(&self) -> LogIndex {
        self.common.log.first_kept()
    }

    /// Returns the index up to which the entries are no longer in memory.
    pub fn unloaded(&self) -> LogIndex {
        self.common.log.base().index
    }

    /// Returns the leader of the current term, or `None` if no leader is known.
    pub fn leader(&self) -> Option<MemberId> {
        self.common.leader()
    }

    /// Returns the local member's ID, as set in [`crate::Config::id`].
    pub fn id(&self) -> MemberId {
        self.common.id()
    }

    /// The term in memory; may be ahead of the disk.
    pub fn term(&self) -> Term {
        self.common.term()
    }

    /// Term and vote in memory; may be ahead of the disk.
    pub fn hard_state(&self) -> HardState {
        self.common.hard_state
    }

    /// Returns the member's role in its current term.
    pub fn role(&self) -> RoleKind {
        match &self.role {
            Role::Follower => RoleKind::Follower,
            Role::PreCandidate(_) => RoleKind::PreCandidate,
            Role::Candidate(_) => RoleKind::Candidate,
            Role::Leader(_) => RoleKind::Leader,
        }
    }

    /// Returns the highest index that this member knows to be committed.
    pub fn commit(&self) -> LogIndex {
        self.common.commit()
    }

    /// Returns the term and index of the last log entry, or of the snapshot if the log is empty.
    pub fn last(&self) -> EntryId {
        self.common.log.last()
    }

    /// Returns the last index of the longest locally durable prefix of the log. It is below the
    /// commit index while the local disk lags behind a quorum of other members.
    pub fn durable(&self) -> LogIndex {
        self.common.log.durable()
    }

    /// Returns the last entry that is both committed and locally durable. This is the highest
    /// commit index that can be persisted, because the disk may still have other entries at later
    /// indexes.
    pub fn durable_commit(&self) -> EntryId {
        let log = &self.common.log;
        let index = self.common.commit().min(log.durable());
        let term = log
            .term_at(index)
            .expect("the log in memory begins at or below what is committed and durable");
        EntryId { term, index }
    }
}

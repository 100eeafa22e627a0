//! The entry points of one Raft member, which dispatch each input to the current role.
//!
//! Inputs must arrive one at a time, and every [`Output`] must be carried out as documented. Each
//! role's file defines how the role handles an input.

use crate::candidate::Campaign;
use crate::common::Common;
use crate::config::{Config, Restored};
use crate::error::{
    ChangeError, InstallOutcome, ProposeError, ReadError, StartError, TransferError,
};
use crate::follower;
use crate::leader::Leader;
use crate::membership::Change;
use crate::message::{Entry, Envelope, Message, SnapshotMeta};
use crate::output::{Output, RoleChange};
use crate::types::{EntryId, LogIndex, MemberId, PersistId, ReadId, Term};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The Raft state machine of one member. Each step is a function of the state and the input, and
/// adds the work that it requests to an [`Output`].
#[derive(Clone, Debug, Hash)]
pub struct Node {
    pub(crate) common: Common,
    pub(crate) role: Role,
}

/// The member's current role, with the state that only this role needs.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Role {
    Follower,
    PreCandidate(Campaign),
    Candidate(Campaign),
    Leader(Leader),
}

/// The role transition that a handler requests. It takes effect only in `Node::finish`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Turn {
    Stay,
    PreVote(RoleChange),
    /// Start an election, after a successful pre-vote or for a leadership transfer.
    Campaign {
        transfer: bool,
    },
    Lead,
    /// Become a follower without a leader, in the same term.
    Follow(RoleChange),
}

impl Node {
    /// Starts a member, always as a follower (A20). It uses the latest membership in the log,
    /// committed or not (C8).
    ///
    /// # Errors
    /// Returns [`StartError`] if the configuration is invalid or the restored state is
    /// inconsistent. The member must not participate in the cluster in that case.
    pub fn new(config: Config, restored: Restored) -> Result<Self, StartError> {
        Ok(Self {
            common: Common::new(config, restored)?,
            role: Role::Follower,
        })
    }

    /// Advances the logical clock by one tick, which drives heartbeats and all timeouts.
    pub fn tick(&mut self, out: &mut Output) {
        let turn = match &mut self.role {
            Role::Follower => follower::tick(&mut self.common, out),
            Role::PreCandidate(_) | Role::Candidate(_) => {
                if self.common.timer.tick() {
                    Turn::PreVote(RoleChange::ElectionTimeout)
                } else {
                    Turn::Stay
                }
            }
            Role::Leader(leader) => leader.tick(&mut self.common, out),
        };
        self.finish(turn, out);
    }

    /// Handles a message. Reordered or duplicated messages from a correct member are harmless. A
    /// message that contradicts a locally committed entry causes a panic (B7, D6).
    pub fn step(&mut self, envelope: Envelope, out: &mut Output) {
        let me = self.common.id();
        if envelope.to != me || envelope.from == me || envelope.from == MemberId(0) {
            self.common.ignore(
                envelope.from,
                "message: not between us and another member",
                out,
            );
            return;
        }

        // Messages that only copy entries are valid in any term, so they bypass `accept_term`. A
        // higher term in one of them must still be adopted.
        let from = envelope.from;
        if envelope.message.is_leaderless() && envelope.term > self.common.term() {
            self.adopt_term(envelope.term, out);
        }

        let turn = if let Message::Fetch { first, last } = envelope.message {
            self.common.answer_fetch(from, first, last, out);
            Turn::Stay
        } else if let Message::Fetched { last, remnants } = envelope.message {
            self.common.fetched(from, last, remnants, out);
            Turn::Stay
        } else if let Message::Offer { prev, entries, end } = envelope.message {
            self.handle_offer(prev, entries, end, out)
        } else if self.accept_term(&envelope, out) {
            let common = &mut self.common;
            match &mut self.role {
                Role::Follower => follower::step(common, envelope, out),
                Role::PreCandidate(campaign) => campaign.step_pre_vote(common, envelope, out),
                Role::Candidate(campaign) => campaign.step_election(common, envelope, out),
                Role::Leader(leader) => leader.step(common, envelope, out),
            }
        } else {
            Turn::Stay
        };

        self.finish(turn, out);
    }

    /// Appends either all of `commands` as consecutive entries or none, and returns the first
    /// entry's ID. The entries appear in `Output::apply` once they are committed. If leadership is
    /// lost first, their outcome is unknown until an entry is applied at their index (B17).
    ///
    /// # Errors
    /// Returns [`ProposeError`] and leaves `commands` unchanged. On success, `commands` is emptied.
    ///
    /// # Panics
    /// If there are no commands.
    pub fn propose(
        &mut self,
        commands: &mut Vec<Arc<[u8]>>,
        out: &mut Output,
    ) -> Result<EntryId, ProposeError> {
        assert!(!commands.is_empty(), "nothing was given to propose");
        let Role::Leader(leader) = &mut self.role else {
            return Err(ProposeError::NotLeader(self.common.leader()));
        };
        let (first, turn) = leader.propose(&mut self.common, commands, out)?;
        self.finish(turn, out);
        Ok(first)
    }

    /// Appends a membership change, provided that the current membership has index `expected`.
    ///
    /// The change takes effect immediately, and is rolled back if its entry is truncated. A change
    /// of several voters goes through a joint membership, which is left automatically. `context` is
    /// the command on the entry that completes the change: the only entry of a simple change, or
    /// the entry that leaves the joint membership.
    ///
    /// # Errors
    /// Returns [`ChangeError`] if the change is rejected. The state is then unchanged.
    pub fn propose_membership(
        &mut self,
        changes: &[Change],
        expected: LogIndex,
        context: Arc<[u8]>,
        out: &mut Output,
    ) -> Result<EntryId, ChangeError> {
        let common = &mut self.common;
        let Role::Leader(leader) = &mut self.role else {
            return Err(ChangeError::NotLeader(common.leader()));
        };
        let (id, turn) = leader.propose_membership(common, changes, expected, context, out)?;
        self.finish(turn, out);
        Ok(id)
    }

    /// Checks a membership change without proposing it.
    ///
    /// # Errors
    /// The error that [`Node::propose_membership`] would return now.
    pub fn check_membership(
        &self,
        changes: &[Change],
        expected: LogIndex,
    ) -> Result<(), ChangeError> {
        let Role::Leader(leader) = &self.role else {
            return Err(ChangeError::NotLeader(self.common.leader()));
        };
        leader
            .check_change(&self.common, changes, expected, &Arc::default())
            .map(drop)
    }

    /// Requests the read index (*floor*) of a linearizable read (thesis §6.4). A leader confirms it
    /// with a quorum, and a follower asks the leader. Every read appears in `Output::reads`,
    /// confirmed or dropped (E3). `read` must be unique for this member, even across restarts.
    pub fn read(&mut self, read: ReadId, out: &mut Output) -> Result<(), ReadError> {
        let common = &mut self.common;
        match (&mut self.role, common.leader()) {
            (Role::Leader(leader), _) => leader.local_read(common, read, out)?,
            // A read request confirms the leader's term, but our disk may have lost a later term.
            (Role::Follower, Some(_)) if common.repair.is_some() => {
                return Err(ReadError::NoLeader);
            }
            (Role::Follower, Some(_))
                if common.forwarded_count() >= common.config.pending_reads_max =>
            {
                return Err(ReadError::TooManyReads);
            }
            (Role::Follower, Some(leader)) => common.forward_read(read, leader, out),
            (Role::Follower, None) | (Role::PreCandidate(_) | Role::Candidate(_), _) => {
                return Err(ReadError::NoLeader);
            }
        }

        self.finish(Turn::Stay, out);
        Ok(())
    }

    /// Starts a leadership transfer to `to`. It has succeeded when [`crate::Notice::LeaderChanged`]
    /// reports another leader. Until then, but for at most an election timeout, proposals are
    /// rejected.
    pub fn transfer_leadership(
        &mut self,
        to: MemberId,
        out: &mut Output,
    ) -> Result<(), TransferError> {
        let Role::Leader(leader) = &mut self.role else {
            return Err(TransferError::NotLeader(self.common.leader()));
        };
        leader.begin_transfer(&self.common, to, out)?;
        self.finish(Turn::Stay, out);
        Ok(())
    }

    /// Aborts the running transfer, if any. Call this when its target is known to be down.
    /// Proposals are accepted again, and another transfer can start. A target that was already told
    /// to campaign may still do so.
    pub fn abandon_transfer(&mut self, out: &mut Output) {
        if let Role::Leader(leader) = &mut self.role {
            leader.abandon_transfer(out);
        }
    }

    /// Gives up leadership without a successor. The heartbeats stop, so the others elect a leader.
    pub fn step_down(&mut self, out: &mut Output) {
        if matches!(self.role, Role::Leader(_)) {
            self.finish(Turn::Follow(RoleChange::SteppedDown), out);
        }
    }

    /// Campaigns as if the election timeout had passed. It has no effect on a leader (A18) or on a
    /// member that is not a voter (C3).
    pub fn campaign(&mut self, out: &mut Output) {
        let me = self.common.id();
        let turn = match &self.role {
            Role::Leader(_) => Turn::Stay,
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => {
                if self.common.may_campaign() {
                    Turn::PreVote(RoleChange::CampaignRequested)
                } else {
                    self.common.ignore(me, "campaign: not a voter", out);
                    Turn::Stay
                }
            }
        };
        self.finish(turn, out);
    }

    /// Stops following `leader`, whose process has probably exited, so that this member grants
    /// votes before the election timeout has passed. The leader's next message undoes this (A21).
    ///
    /// Returns whether this member was following `leader`.
    pub fn forget_leader(&mut self, leader: MemberId, out: &mut Output) -> bool {
        let follows = matches!(self.role, Role::Follower) && self.common.leader() == Some(leader);
        if follows {
            self.common.set_leader(None, out);
            self.finish(Turn::Stay, out);
        }
        follows
    }

    /// Returns whether this member has an open pre-vote to which `peer` has responded.
    pub fn has_pre_vote_response(&self, peer: MemberId) -> bool {
        matches!(&self.role, Role::PreCandidate(campaign) if campaign.has_response(peer))
    }

    /// Repeats an open pre-vote for `peer`, which has just connected and may have missed it. Each
    /// voter gets at most one repeat for each pre-vote (A26).
    pub fn repeat_pre_vote(&mut self, peer: MemberId, out: &mut Output) {
        if let Role::PreCandidate(campaign) = &mut self.role {
            campaign.repeat_pre_vote(&self.common, peer, out);
            self.finish(Turn::Stay, out);
        }
    }

    /// Abandons our pre-vote so that another member can win. Only affects a pre-candidate (A22).
    pub fn withdraw(&mut self, out: &mut Output) {
        if matches!(self.role, Role::PreCandidate(_)) {
            self.finish(Turn::Follow(RoleChange::Lost), out);
        }
    }

    /// Reports that the [`crate::Persist`] with this `id` is durable. Report each write once, in
    /// any order. A write takes effect when all earlier ones are durable too (B10).
    pub fn persisted(&mut self, id: PersistId, out: &mut Output) {
        let completed = self.common.log.complete_write(id);
        if let Some(hard_state) = completed.hard_state {
            self.common.note_durable_hard_state(hard_state);
        }

        // A candidate's own vote and a leader's own entries count only once they are durable.
        let common = &mut self.common;
        let turn = match &mut self.role {
            Role::Follower | Role::PreCandidate(_) => Turn::Stay,
            Role::Candidate(campaign) => {
                campaign.persisted(common);
                campaign.decide_election(common)
            }
            Role::Leader(leader) => leader.advance(common, out),
        };
        self.finish(turn, out);
    }

    /// Forgets entries, up to `up_to` or as far as they are applied and durable here. Peers that
    /// still need them will get a snapshot.
    ///
    /// A joining member must keep its log until it has applied a membership entry, because it
    /// cannot make a snapshot before that.
    pub fn trim(&mut self, up_to: LogIndex) {
        self.common.log.trim(up_to.min(self.droppable()));
    }

    /// Like [`Node::trim`], but the entries stay on disk until they are trimmed. If a peer needs
    /// them, they are requested in `Output::loads`.
    pub fn unload(&mut self, up_to: LogIndex) {
        self.common.log.unload(up_to.min(self.droppable()));
    }

    /// Returns the last index that can be dropped from memory.
    fn droppable(&self) -> LogIndex {
        self.common.applied().min(self.common.log.durable())
    }

    /// Completes a [`crate::LoadWanted`] for the peer `to`. If the entries cannot be read, call
    /// [`Node::trim`] with the index of the first one, and then pass no entries.
    pub fn loaded(&mut self, to: MemberId, entries: Vec<Entry>, out: &mut Output) {
        if let Role::Leader(leader) = &mut self.role {
            leader.loaded(&self.common, to, entries, out);
        }
        self.finish(Turn::Stay, out);
    }

    /// Reports the result of a snapshot transfer to `to`: the snapshot's last index, or a failure.
    /// Only the leader that requested the snapshot acts on it.
    pub fn snapshot_sent(&mut self, to: MemberId, outcome: Result<LogIndex, ()>, out: &mut Output) {
        if let Role::Leader(leader) = &mut self.role {
            leader.snapshot_sent(&self.common, to, outcome);
        }
        self.finish(Turn::Stay, out);
    }

    /// Reports that the connection to `to` broke, so appends may have been lost. The leader then
    /// sends no later entries, which the peer would reject. Calling this is optional.
    pub fn connection_lost(&mut self, to: MemberId) {
        if let Role::Leader(leader) = &mut self.role {
            leader.connection_lost(to);
        }
    }

    /// Turns `Message::Received` responses on or off. The current leader must support them. They
    /// let a follower with a stalled disk keep applying entries and serving reads. The entries stay
    /// in memory, so the caller must turn this off when too many are not durable (F16).
    pub fn set_receipts(&mut self, is_on: bool, out: &mut Output) {
        let is_on = is_on && matches!(self.role, Role::Follower) && !self.is_repairing();
        // When receipts are turned on, report the entries that are already waiting for the disk.
        if !core::mem::replace(&mut self.common.sends_receipts, is_on) {
            follower::send_receipt(&self.common, out);
        }
    }

    /// Returns the reason why [`Node::install_snapshot`] would ignore a snapshot, or `None` if it
    /// would install it. Call this before putting any of the snapshot's data in place.
    pub fn refuses_snapshot(
        &self,
        from: MemberId,
        term: Term,
        meta: &SnapshotMeta,
    ) -> Option<&'static str> {
        self.refuses_sender(from, term, meta).or_else(|| {
            let is_new = self.is_snapshot_news(meta);
            (!is_new).then_some("snapshot: nothing in it is new")
        })
    }

    /// Returns whether a snapshot ends after the local commit index. If the state machine is lost,
    /// one that ends at the commit index also counts.
    pub fn is_snapshot_news(&self, meta: &SnapshotMeta) -> bool {
        follower::is_snapshot_new(&self.common, meta)
    }

    /// Returns the reason to reject a snapshot that is unusable or not from our current leader.
    /// Snapshots are slow and use a separate channel, so the sender may be a follower by the time
    /// one arrives. Treating it as the leader would give the current term two leaders.
    fn refuses_sender(
        &self,
        from: MemberId,
        term: Term,
        meta: &SnapshotMeta,
    ) -> Option<&'static str> {
        let common = &self.common;
        if !is_usable(meta, term) || from == common.id() {
            Some("snapshot: unusable")
        } else if term < common.term() {
            Some("snapshot: of an older term")
        } else if term > common.term() || common.leader() != Some(from) {
            Some("snapshot: not from the leader that we follow")
        } else {
            None
        }
    }

    /// Installs a snapshot that member `from` sent as the leader of `term`. Before the call:
    ///
    /// 1. The state machine's new data must be durable, though the old data may still be in use.
    /// 2. All earlier writes must be in the WAL, followed by a durable record that the log starts
    ///    after `meta.last`. When the WAL replays that record, it keeps the entries after
    ///    `meta.last` if it has exactly that entry, and drops all others. The in-memory log does
    ///    the same.
    ///
    /// After [`InstallOutcome::Installed`], the driver must use the snapshot's state machine. It
    /// must discard any entries up to `meta.last` that it has received but not yet applied.
    pub fn install_snapshot(
        &mut self,
        from: MemberId,
        term: Term,
        meta: SnapshotMeta,
        out: &mut Output,
    ) -> InstallOutcome {
        if let Some(what) = self.refuses_sender(from, term, &meta) {
            self.common.ignore(from, what, out);
            return InstallOutcome::Ignored;
        }

        self.follow_leader(from, out);
        let is_installed = follower::install(&mut self.common, from, &meta, out);
        self.finish(Turn::Stay, out);

        if is_installed {
            InstallOutcome::Installed
        } else {
            InstallOutcome::Ignored
        }
    }
}

/// Returns whether a leader of `term` could have sent this snapshot.
fn is_usable(meta: &SnapshotMeta, term: Term) -> bool {
    meta.membership.is_consistent()
        && !meta.membership.is_empty()
        && meta.membership_index <= meta.last.index
        && meta.last.term <= term
}

//! Membership changes: when one can be proposed, how a joint membership is left, and how a leader
//! that removed itself steps down (thesis §4).
//!
//! Only one change runs at a time, guarded by compare-and-set on the index of the current
//! membership.
//!
//! A leader makes no change, and does not even leave a joint membership, until it has committed an
//! entry of its own term. Otherwise two leaders could each commit with a majority of *their*
//! membership, and the two majorities might not overlap (C1, the bug in the thesis's single-server
//! change).

use crate::common::{Common, Need};
use crate::error::ChangeError;
use crate::leader::Leader;
use crate::membership::{Change, Membership};
use crate::message::{Message, Payload};
use crate::node::Turn;
use crate::output::{Notice, Output, RoleChange};
use crate::progress::Contact;
use crate::quorum::majority;
use crate::transfer::Transfer;
use crate::types::{EntryId, LogIndex, MemberId};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;

impl Leader {
    /// Appends the membership that `changes` lead to, and returns the ID of its entry.
    pub fn propose_membership(
        &mut self,
        common: &mut Common,
        changes: &[Change],
        expected: LogIndex,
        context: Arc<[u8]>,
        out: &mut Output,
    ) -> Result<(EntryId, Turn), ChangeError> {
        let next = self.check_change(common, changes, expected, &context)?;

        let id = EntryId {
            term: common.term(),
            index: common.log.last().index.next(),
        };
        // A joint change defers `context` to the later entry that leaves the joint membership.
        let context = if next.is_joint() {
            Arc::default()
        } else {
            context
        };
        Ok((id, self.append_membership(common, next, context, out)))
    }

    /// Returns the membership that `changes` lead to, if they can be proposed now.
    pub fn check_change(
        &self,
        common: &Common,
        changes: &[Change],
        expected: LogIndex,
        context: &Arc<[u8]>,
    ) -> Result<Membership, ChangeError> {
        if let Some(transfer) = &self.transfer {
            mark!("change: refused during a transfer");
            return Err(ChangeError::Transferring(transfer.to));
        }
        if !self.knows_commit(common) {
            mark!("change: refused by a new leader");
            return Err(ChangeError::TermNotCommitted);
        }

        let current = common.log.membership_index();
        let membership = common.log.membership();
        if membership.is_joint() || current > common.commit() {
            mark!("change: refused while one is pending");
            return Err(ChangeError::Pending);
        }
        // The caller chose the changes for the membership at `expected`.
        if expected != current {
            return Err(ChangeError::StaleIndex { current });
        }

        let next = membership
            .changed(changes, context)
            .map_err(ChangeError::Invalid)?;
        self.check_promotions(common, &next)?;
        self.check_availability(common, &next)?;
        Ok(next)
    }

    /// Rejects the promotion of a learner that lags too far. As a voter it might be needed for a
    /// quorum immediately, and would block every commit until it has caught up (C13).
    fn check_promotions(&self, common: &Common, next: &Membership) -> Result<(), ChangeError> {
        let commit = common.commit();
        let promoted = common.log.membership().learners.intersection(&next.voters);
        for member in promoted.copied() {
            let matched = self.held_by(common, member);
            if matched.0.saturating_add(common.config.promote_lag_max) < commit.0 {
                mark!("change: the learner is behind");
                return Err(ChangeError::LearnerBehind {
                    member,
                    matched,
                    commit,
                });
            }
        }
        Ok(())
    }

    /// Checks that the responding voters are a majority of the next voters, so that a change cannot
    /// make the quorum depend on unreachable members (C15). A new voter has not responded yet, and
    /// neither has any peer right after an election.
    ///
    /// If a leader removes its own vote, it is at first the only member with that entry. It cannot
    /// campaign with the entry, and it votes for no candidate that lacks it. The other voters must
    /// therefore be able to elect a leader if it crashes at that point. With an even number of
    /// voters, they cannot once half of the voters (including the leader) are down, even though the
    /// next membership has a quorum. Such a leader must transfer leadership first.
    fn check_availability(&self, common: &Common, next: &Membership) -> Result<(), ChangeError> {
        let me = common.id();
        let current = common.log.membership();
        if next.voters == current.voters {
            return Ok(());
        }

        self.check_contact(common, &next.voters, None)?;
        if next.is_voter(me) {
            return Ok(());
        }

        // This leader is giving up its vote, so the others must be able to replace it.
        if current.voters.len().is_multiple_of(2) {
            return Err(ChangeError::TransferFirst);
        }
        self.check_contact(common, &current.voters, Some(me))
    }

    /// Checks that a majority of `voters` is responding, not counting `without`.
    fn check_contact(
        &self,
        common: &Common,
        voters: &BTreeSet<MemberId>,
        without: Option<MemberId>,
    ) -> Result<(), ChangeError> {
        let others = voters.iter().filter(|id| Some(**id) != without);
        let mut alive = 0;
        let mut unknown = 0;
        for id in others {
            match self.contact(common, *id) {
                Contact::Answers => alive += 1,
                Contact::Unknown => unknown += 1,
                Contact::Silent => {}
            }
        }

        let needed = majority(voters.len());
        if alive >= needed {
            Ok(())
        } else if alive + unknown >= needed {
            mark!("change: contact is not known yet");
            Err(ChangeError::ContactUnknown { alive, needed })
        } else {
            mark!("change: would cost the quorum");
            Err(ChangeError::QuorumAtRisk { alive, needed })
        }
    }

    /// Appends a membership entry, and adapts replication and pending reads to it.
    fn append_membership(
        &mut self,
        common: &mut Common,
        membership: Membership,
        context: Arc<[u8]>,
        out: &mut Output,
    ) -> Turn {
        let index = common.log.last().index.next();
        let payload = Payload::Membership {
            membership: Arc::new(membership),
            context,
        };

        // The membership takes effect on append (thesis §4.1). Replication to new members starts,
        // and the new quorum applies both to commits (in `append`) and to reads.
        let turn = self.append(common, [payload], out);
        out.notices.push(Notice::MembershipChanged {
            index,
            rolled_back: false,
        });

        self.track_members(common);
        self.replicate_to_all(common, out);
        self.confirm_reads(common, out);
        turn
    }

    /// Acts on a committed membership after the commit index has advanced. Leaves a joint
    /// membership, or steps down if we are no longer a voter.
    pub fn membership_committed(&mut self, common: &mut Common, out: &mut Output) -> Turn {
        let membership = Arc::clone(common.log.membership());
        let committed = common.log.membership_index() <= common.commit();
        if !committed || !self.knows_commit(common) {
            return Turn::Stay;
        }

        if membership.is_joint() {
            return self.leave_joint(common, out);
        }
        if membership.is_voter(common.id()) {
            return Turn::Stay;
        }

        mark!("change: the leader removed itself");
        self.name_successor(common, out);
        Turn::Follow(RoleChange::Removed)
    }

    /// Leaves a joint membership whose entry is committed. It is called repeatedly until that
    /// succeeds.
    ///
    /// Only a leader among the incoming voters appends the leave entry. If another leader did so
    /// and crashed, the entry would keep it from campaigning or voting, while the other members,
    /// still joint, might need its vote. Such a leader transfers leadership instead, and its
    /// successor appends the entry (C6).
    pub fn leave_joint(&mut self, common: &mut Common, out: &mut Output) -> Turn {
        let membership = Arc::clone(common.log.membership());
        let committed = common.log.membership_index() <= common.commit();
        if !membership.is_joint() || !committed || !self.knows_commit(common) {
            return Turn::Stay;
        }

        if membership.voters.contains(&common.id()) {
            mark!(
                "change: a new leader leaves joint",
                common.log.membership_index() < self.term_start
            );
            // The entry that leaves the joint membership applies on append, so this runs once (C2).
            let context = Arc::clone(&membership.leave_context);
            return self.append_membership(common, membership.left(), context, out);
        }

        // Transfer leadership to the responding incoming voter that has the most entries.
        let alive = membership
            .voters
            .iter()
            .filter(|id| self.contact(common, **id) == Contact::Answers);
        let successor = alive.max_by_key(|id| self.held_by(common, **id)).copied();
        if let (None, Some(to)) = (&self.transfer, successor) {
            mark!("change: an outgoing leader hands over");
            self.transfer = Some(Transfer::new(to));
            self.maybe_hand_over(common, to, out);
        }
        Turn::Stay
    }

    /// Tells a voter that has the entire log to campaign, before a leader that is no longer a voter
    /// steps down (C11). This saves the cluster an election timeout. Such a voter exists, because
    /// the entry that has just been committed is the last one.
    fn name_successor(&self, common: &Common, out: &mut Output) {
        let last = common.log.last().index;
        let voters = &common.log.membership().voters;
        let up_to_date = voters.iter().find(|id| self.held_by(common, **id) == last);
        if let Some(successor) = up_to_date {
            common.send(*successor, Message::TimeoutNow, Need::Nothing, out);
        }
    }
}

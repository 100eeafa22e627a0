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
    pub fn propose_membership(
        &mut self,
        common: &mut Common,
        changes: &[Change],
        expected: LogIndex,
        context: Arc<[u8]>,
        out: &mut Output,
    ) -> Result<(EntryId, Turn), ChangeError> {
        if let Some(transfer) = &self.transfer {
            mark!("change: refused during a transfer");
            return Err(ChangeError::Transferring(transfer.to));
        }
        if !self.knows_commit(common) {
            mark!("change: refused by a new leader");
            return Err(ChangeError::TermNotCommitted);
        }
        let (current, in_force) = (common.log.membership_index(), common.log.membership());
        if in_force.is_joint() || current > common.commit() {
            mark!("change: refused while one is pending");
            return Err(ChangeError::Pending);
        }
        if expected != current {
            return Err(ChangeError::StaleIndex { current });
        }
        let next = in_force
            .changed(changes, &context)
            .map_err(ChangeError::Invalid)?;
        self.check_promotions(common, &next)?;
        self.check_availability(common, &next)?;
        let id = EntryId {
            term: common.term(),
            index: common.log.last().index.next(),
        };
        // While joint, the context waits in the membership for the entry that leaves.
        let context = if next.is_joint() {
            Arc::default()
        } else {
            context
        };
        Ok((id, self.append_membership(common, next, context, out)))
    }

    /// A learner votes only when it holds nearly everything: as a voter it may be needed at once,
    /// and would hold up every commit until it has caught up (C13).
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

    /// The voters that answer now must be a majority of the next voters: a change must not strand
    /// the group on members that cannot be reached (C15). A new voter has yet to answer, and so has
    /// everybody after an election.
    ///
    /// A leader that gives up its own vote is the only one to hold the entry at first, may not
    /// campaign with it, and votes for nobody without it. So the others must be able to elect one
    /// of them if we crash right then. Among an even number of voters they are not as soon as half
    /// of the voters are away, we included, although the next membership has its quorum: such a
    /// leader transfers its leadership first.
    fn check_availability(&self, common: &Common, next: &Membership) -> Result<(), ChangeError> {
        let (me, now) = (common.id(), common.log.membership());
        if next.voters == now.voters {
            return Ok(());
        }
        self.check_contact(common, &next.voters, None)?;
        if next.is_voter(me) {
            return Ok(());
        }
        if now.voters.len().is_multiple_of(2) {
            return Err(ChangeError::TransferFirst);
        }
        self.check_contact(common, &now.voters, Some(me))
    }

    /// Whether a majority of `voters` answers, where `without` does not count.
    fn check_contact(
        &self,
        common: &Common,
        voters: &BTreeSet<MemberId>,
        without: Option<MemberId>,
    ) -> Result<(), ChangeError> {
        let others = voters.iter().filter(|id| Some(**id) != without);
        let (mut alive, mut unknown) = (0, 0);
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
        // In force from here on (thesis §4.1): new members are served, and who counts has changed,
        // for commits (in `append`) as for reads.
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

    /// The commit index has risen: leave a joint membership that is committed, or the office if
    /// the membership is committed that has no vote for us.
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

    /// Ends a joint phase whose entry is committed; called until it has ended.
    ///
    /// Only a member of the incoming voters leaves. If another one did and crashed, it would hold
    /// an entry that lets it neither campaign nor vote for anybody, while the rest, still joint,
    /// may need its vote. It hands over its office instead, and its successor leaves (C6).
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
            // The leave entry is in force at once and is not joint: it is appended only once (C2).
            let context = Arc::clone(&membership.leave_context);
            return self.append_membership(common, membership.left(), context, out);
        }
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

    /// A leader without a vote goes (C11). A voter that holds the whole log may follow at once, so
    /// that nobody has to wait for an election timeout.
    fn name_successor(&self, common: &Common, out: &mut Output) {
        let last = common.log.last().index;
        let voters = &common.log.membership().voters;
        let ready = voters.iter().find(|id| self.held_by(common, **id) == last);
        if let Some(successor) = ready {
            common.send(*successor, Message::TimeoutNow, Need::Nothing, out);
        }
    }
}

//! The candidate and pre-candidate roles: requesting votes, counting them, and abandoning a
//! campaign.
//!
//! Before it increments its term, a member asks whether a campaign would succeed (pre-vote,
//! thesis §9.6). A member that returns from a partition therefore does not disrupt a working
//! leader. Granting votes and starting as leader are handled elsewhere.

use crate::common::{Common, Need};
use crate::message::{Envelope, Message};
use crate::node::Turn;
use crate::output::{Output, RoleChange};
use crate::quorum::{Tally, tally};
use crate::types::{HardState, MemberId, Term};
use alloc::collections::{BTreeMap, BTreeSet};

/// The votes collected in an election or a pre-vote.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Campaign {
    /// The first response of each voter. Duplicates are ignored (A6).
    votes: BTreeMap<MemberId, bool>,
    /// The voters that have been asked for their pre-vote a second time.
    asked_again: BTreeSet<MemberId>,
}

impl Campaign {
    /// Starts a pre-vote for the next term by sending a request to all other voters. Our own
    /// pre-vote counts immediately, because it is not binding.
    pub fn begin_pre_vote(common: &mut Common, out: &mut Output) -> Self {
        common.timer.new_attempt(&common.config, common.term());
        let mut campaign = Self::default();
        campaign.votes.insert(common.id(), true);

        let request = Message::PreVote {
            last: common.log.last(),
        };
        to_other_voters(
            common,
            Term(common.term().0 + 1),
            &request,
            Need::Nothing,
            out,
        );
        campaign
    }

    pub fn has_response(&self, voter: MemberId) -> bool {
        self.votes.contains_key(&voter)
    }

    /// Asks one voter for its pre-vote again, unless it has responded or was asked twice (A26).
    pub fn repeat_pre_vote(&mut self, common: &Common, voter: MemberId, out: &mut Output) {
        let is_awaited = common.log.membership().is_voter(voter) && !self.has_response(voter);
        if is_awaited && self.asked_again.insert(voter) {
            let term = Term(common.term().0 + 1);
            let request = Message::PreVote {
                last: common.log.last(),
            };
            common.send_in(term, voter, request, Need::Nothing, out);
        }
    }

    /// Starts an election in a new term and votes for ourselves. The vote requests are sent, and
    /// our own vote counts, only once that vote is durable (A2, A9).
    pub fn begin_election(common: &mut Common, transfer: bool, out: &mut Output) -> Self {
        let term = Term(common.term().0 + 1);
        common.adopt_term(term);
        assert!(
            common.hard_state.vote.is_none(),
            "term {term} begins with a vote given"
        );
        common.set_hard_state(HardState {
            term,
            vote: Some(common.id()),
        });
        common.timer.restart();

        mark!("election: while joint", common.log.membership().is_joint());
        let request = Message::Vote {
            last: common.log.last(),
            transfer,
        };
        to_other_voters(common, term, &request, Need::HardState, out);
        Self::default()
    }

    /// Counts our own vote if it has become durable.
    pub fn persisted(&mut self, common: &Common) {
        let own = HardState {
            term: common.term(),
            vote: Some(common.id()),
        };
        if common.hard_state == own && common.hard_state_is_durable() {
            self.votes.insert(common.id(), true);
        }
    }

    /// Handles a message as a pre-candidate, and then checks whether the pre-vote is decided.
    pub fn step_pre_vote(
        &mut self,
        common: &mut Common,
        envelope: Envelope,
        out: &mut Output,
    ) -> Turn {
        let Envelope {
            from,
            to: _,
            term,
            message,
        } = envelope;

        match message {
            Message::PreVote { last } => common.answer_pre_vote(from, term, last, out),
            Message::PreVoteResponse { granted } => {
                // A grant carries the term of the campaign. A rejection carries the voter's own
                // term.
                if !granted || term.0 == common.term().0 + 1 {
                    self.count(from, granted);
                }
            }
            Message::Vote { last, transfer: _ } => common.answer_vote(from, last, out),
            // Ignore a late response to an election that we started in this term and abandoned.
            Message::VoteResponse { granted: _ } => {}
            // Unreachable in this role: on a leader's message, `accept_term` made us a follower.
            Message::Append { .. }
            | Message::Committed { .. }
            | Message::Heartbeat { .. }
            | Message::Counted { .. } => {}
            // Ignore late responses from when we led this term, before we lost the quorum.
            Message::AppendResponse { .. }
            | Message::Received { .. }
            | Message::HeartbeatResponse { .. } => {}
            Message::ReadIndex { read } | Message::UnsyncedReadIndex { read } => {
                let answer = Message::ReadIndexResponse { read, floor: None };
                common.send(from, answer, Need::HardState, out);
            }
            // Ignore the response: we dropped the forwarded read when we lost the leader.
            Message::ReadIndexResponse { read: _, floor: _ } => {}
            Message::TimeoutNow => common.ignore(from, "timeout-now: campaigning already", out),
            // `Node::step` handles these in every role.
            Message::Fetch { .. } | Message::Fetched { .. } | Message::Offer { .. } => {}
        }

        self.decide_pre_vote(common)
    }

    /// Handles a message as a candidate, and then checks whether the election is decided.
    pub fn step_election(
        &mut self,
        common: &mut Common,
        envelope: Envelope,
        out: &mut Output,
    ) -> Turn {
        let Envelope {
            from,
            to: _,
            term,
            message,
        } = envelope;

        match message {
            Message::PreVote { last } => common.answer_pre_vote(from, term, last, out),
            // Ignore a late response to the pre-vote that preceded this election (A10).
            Message::PreVoteResponse { granted: _ } => {}
            Message::Vote { last, transfer: _ } => common.answer_vote(from, last, out),
            Message::VoteResponse { granted } => self.count(from, granted),
            // Unreachable in this role: on a leader's message, `accept_term` made us a follower.
            Message::Append { .. }
            | Message::Committed { .. }
            | Message::Heartbeat { .. }
            | Message::Counted { .. } => {}
            // Ignore responses meant for a leader, because we are only a candidate in this term.
            Message::AppendResponse { .. }
            | Message::Received { .. }
            | Message::HeartbeatResponse { .. } => {}
            Message::ReadIndex { read } | Message::UnsyncedReadIndex { read } => {
                let answer = Message::ReadIndexResponse { read, floor: None };
                common.send(from, answer, Need::HardState, out);
            }
            // Ignore the response: we dropped the forwarded read when we lost the leader.
            Message::ReadIndexResponse { read: _, floor: _ } => {}
            Message::TimeoutNow => common.ignore(from, "timeout-now: campaigning already", out),
            // `Node::step` handles these in every role.
            Message::Fetch { .. } | Message::Fetched { .. } | Message::Offer { .. } => {}
        }

        self.decide_election(common)
    }

    pub fn decide_pre_vote(&self, common: &Common) -> Turn {
        match self.tally(common) {
            Tally::Won => Turn::Campaign { transfer: false },
            Tally::Lost => Turn::Follow(RoleChange::Lost),
            Tally::Open => Turn::Stay,
        }
    }

    pub fn decide_election(&self, common: &Common) -> Turn {
        match self.tally(common) {
            Tally::Won => Turn::Lead,
            Tally::Lost => Turn::Follow(RoleChange::Lost),
            Tally::Open => Turn::Stay,
        }
    }

    fn count(&mut self, from: MemberId, granted: bool) {
        mark!(
            "election: an answer arrives twice",
            self.votes.contains_key(&from)
        );
        self.votes.entry(from).or_insert(granted);
    }

    /// Tallies the votes of the voters in our own membership. Any other vote is ignored.
    fn tally(&self, common: &Common) -> Tally {
        tally(common.log.membership(), |id| self.votes.get(&id).copied())
    }
}

fn to_other_voters(common: &Common, term: Term, message: &Message, need: Need, out: &mut Output) {
    let me = common.id();
    for voter in common.log.membership().all_voters().filter(|id| *id != me) {
        common.send_in(term, voter, message.clone(), need, out);
    }
}

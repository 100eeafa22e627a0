//! The term rules that all roles share (thesis §3.3), and the transitions between roles.
//!
//! Each role's file defines how the role handles messages of the current term.

use crate::candidate::Campaign;
use crate::common::Need;
use crate::leader::Leader;
use crate::message::{AppendOutcome, Envelope, Message};
use crate::node::{Node, Role, Turn};
use crate::output::{Notice, Output, Refusal, RoleChange, RoleKind};
use crate::types::{MemberId, Term};

impl Node {
    /// Applies the term rules that all roles share (thesis §3.3). This may adopt a higher term,
    /// follow the sender as leader, or reject an outdated request. Returns whether the role that
    /// results should handle the message.
    pub(crate) fn accept_term(&mut self, envelope: &Envelope, out: &mut Output) -> bool {
        let Envelope {
            from,
            to: _,
            term,
            message,
        } = envelope;
        let ours = self.common.term();

        match message {
            // Pre-votes and their grants name a term that has not started, so do not adopt it.
            Message::PreVote { .. } | Message::PreVoteResponse { granted: true } => return true,
            // Protect a working leader from a candidate that it did not ask to campaign.
            Message::Vote { transfer, .. } if *term > ours && !transfer => {
                if let Some(leader) = self.common.leader_in_contact(*from) {
                    mark!("election: refused for a leader in contact");
                    let why = Refusal::LeaderAlive(leader);
                    out.notices.push(Notice::VoteRefused {
                        candidate: *from,
                        why,
                    });
                    return false;
                }
            }
            Message::PreVoteResponse { granted: false }
            | Message::Vote { .. }
            | Message::VoteResponse { .. }
            | Message::Append { .. }
            | Message::AppendResponse { .. }
            | Message::Committed { .. }
            | Message::Heartbeat { .. }
            | Message::Counted { .. }
            | Message::HeartbeatResponse { .. }
            | Message::Received { .. }
            | Message::ReadIndex { .. }
            | Message::UnsyncedReadIndex { .. }
            | Message::ReadIndexResponse { .. }
            | Message::Fetch { .. }
            | Message::Fetched { .. }
            | Message::Offer { .. }
            | Message::TimeoutNow => {}
        }

        if *term < ours {
            self.answer_old_term(envelope, out);
            return false;
        }

        if *term > ours {
            // Check this first, because adopting the term ends our leadership.
            let has_no_successor = self.has_no_successor(message);
            self.adopt_term(*term, out);
            if has_no_successor {
                self.common.timer.expire();
            }
        }

        if message.is_from_leader() {
            self.follow_leader(*from, out);
        }
        true
    }

    /// Returns whether a message of a higher term deposes this leader without naming a successor.
    /// Its sender may have lost an election. The other followers would then wait for a whole
    /// election timeout, so the former leader asks for pre-votes at its next tick (A24).
    const fn has_no_successor(&self, message: &Message) -> bool {
        let is_response = matches!(
            message,
            Message::AppendResponse { .. }
                | Message::HeartbeatResponse { .. }
                | Message::VoteResponse { granted: false }
                | Message::PreVoteResponse { granted: false }
        );
        is_response && matches!(&self.role, Role::Leader(leader) if leader.transfer.is_none())
    }

    /// Rejects a request of an older term with a response that carries our term. Otherwise a member
    /// that is stuck in a higher term could never rejoin (A12). A response from an older term is
    /// ignored (B3).
    fn answer_old_term(&self, envelope: &Envelope, out: &mut Output) {
        let common = &self.common;
        let from = envelope.from;
        let answer = match &envelope.message {
            Message::Vote { .. } => {
                mark!("election: a request of an old term");
                let why = Refusal::OldTerm;
                out.notices.push(Notice::VoteRefused {
                    candidate: from,
                    why,
                });
                Message::VoteResponse { granted: false }
            }
            Message::Append { prev, .. } => Message::AppendResponse {
                outcome: AppendOutcome::Conflict {
                    refused: prev.index,
                    hint: common.log.last(),
                },
            },
            // Respond with round 0, which confirms no reads. Round numbers restart in each term, so
            // if the sender becomes leader again, echoing the old number could confirm new reads
            // (E2).
            Message::Heartbeat { .. } => Message::HeartbeatResponse { round: 0 },
            Message::ReadIndex { read } | Message::UnsyncedReadIndex { read } => {
                Message::ReadIndexResponse {
                    read: *read,
                    floor: None,
                }
            }
            Message::PreVote { .. }
            | Message::PreVoteResponse { .. }
            | Message::VoteResponse { .. }
            | Message::AppendResponse { .. }
            | Message::Committed { .. }
            | Message::Counted { .. }
            | Message::HeartbeatResponse { .. }
            | Message::Received { .. }
            | Message::ReadIndexResponse { .. }
            | Message::Fetch { .. }
            | Message::Fetched { .. }
            | Message::Offer { .. }
            | Message::TimeoutNow => {
                common.ignore(from, "message: of an older term", out);
                return;
            }
        };

        common.send(from, answer, Need::HardState, out);
    }

    /// Adopts a higher term and becomes a follower, whatever the previous role was (A15).
    pub(crate) fn adopt_term(&mut self, term: Term, out: &mut Output) {
        self.common.adopt_term(term);
        self.become_follower(RoleChange::HigherTerm, out);
    }

    /// Records contact with the leader of the current term, and abandons any campaign.
    pub(crate) fn follow_leader(&mut self, leader: MemberId, out: &mut Output) {
        let known = self.common.leader();
        assert!(
            known.is_none_or(|known| known == leader),
            "members {known:?} and {leader} both lead term {}",
            self.common.term(),
        );

        if !matches!(self.role, Role::Follower) {
            self.become_follower(RoleChange::Lost, out);
        }
        self.common.timer.restart();
        self.common.set_leader(Some(leader), out);
    }

    /// Becomes a follower with no known leader.
    fn become_follower(&mut self, why: RoleChange, out: &mut Output) {
        match &mut self.role {
            Role::Follower => {}
            Role::PreCandidate(_) | Role::Candidate(_) => self.common.timer.restart(),
            Role::Leader(leader) => {
                mark!(
                    "leader: deposed by a newer term",
                    why == RoleChange::HigherTerm
                );
                mark!("leader: loses its quorum", why == RoleChange::QuorumLost);
                leader.drop_reads(&self.common, out);

                // If the quorum returns now, clients must not have to wait for another election
                // timeout (A24).
                match why == RoleChange::QuorumLost && leader.transfer.is_none() {
                    true => self.common.timer.expire(),
                    false => self.common.timer.restart(),
                }
            }
        }

        self.set_role(Role::Follower, why, out);
        self.common.set_leader(None, out);
    }

    fn set_role(&mut self, role: Role, why: RoleChange, out: &mut Output) {
        let from = self.role();
        self.role = role;
        let to = self.role();
        let term = self.common.term();
        if from != to {
            out.notices.push(Notice::RoleChanged {
                from,
                to,
                term,
                why,
            });
        }
    }

    /// Applies role transitions until none is left, then adds the step's work to `out`.
    pub(crate) fn finish(&mut self, mut turn: Turn, out: &mut Output) {
        while turn != Turn::Stay {
            turn = self.apply_turn(turn, out);
        }
        self.common.finish(out);
    }

    /// Performs one role transition, and returns the one that follows from it immediately. For
    /// example, a sole voter wins its pre-vote without any response.
    fn apply_turn(&mut self, turn: Turn, out: &mut Output) -> Turn {
        let common = &mut self.common;
        match turn {
            Turn::Stay => Turn::Stay,
            Turn::Follow(why) => {
                self.become_follower(why, out);
                Turn::Stay
            }
            // A member with a stalled disk cannot win. If it kept raising its term, its rejections
            // would end the pre-votes of the others (A25).
            Turn::PreVote(RoleChange::ElectionTimeout) if common.awaits_own_vote() => {
                mark!("election: waits for the disk");
                common.timer.restart();
                common.set_leader(None, out);
                Turn::Stay
            }
            Turn::PreVote(why) => {
                mark!(
                    "election: ends undecided",
                    matches!(self.role, Role::Candidate(_))
                );
                let campaign = Campaign::begin_pre_vote(common, out);
                let next = campaign.decide_pre_vote(common);
                self.set_role(Role::PreCandidate(campaign), why, out);
                self.common.set_leader(None, out);
                next
            }
            Turn::Campaign { transfer } => {
                assert!(common.may_campaign(), "member {} has no vote", common.id());
                let campaign = Campaign::begin_election(common, transfer, out);
                let next = campaign.decide_election(common);

                let why = if transfer {
                    RoleChange::CampaignRequested
                } else {
                    RoleChange::Won
                };
                self.set_role(Role::Candidate(campaign), why, out);
                self.common.set_leader(None, out);
                next
            }
            Turn::Lead => {
                // Emit the notice first, because the role change causes all the output after it.
                let to = RoleKind::Leader;
                let term = common.term();
                let from = RoleKind::Candidate;
                out.notices.push(Notice::RoleChanged {
                    from,
                    to,
                    term,
                    why: RoleChange::Won,
                });

                let (leader, next) = Leader::begin(common, out);
                self.role = Role::Leader(leader);
                next
            }
        }
    }
}

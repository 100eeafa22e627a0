//! Responds to vote requests, in any role (thesis §3.4, §3.6.1, §9.6).
//!
//! A voter does not check whether the candidate is in *its* membership. The candidate may know a
//! newer membership, and it counts only votes from that one (A16, C15). This module does not count
//! votes.

use crate::common::{Common, Need};
use crate::message::Message;
use crate::output::{Notice, Output, Refusal};
use crate::types::{EntryId, HardState, MemberId, Term};

impl Common {
    /// Returns the leader if we are in contact with it. A vote request for a higher term must then
    /// be rejected without adopting that term (thesis §4.2.3). A leader that is itself the
    /// `candidate` has stepped down, so it needs no protection (A24).
    pub fn leader_in_contact(&self, candidate: MemberId) -> Option<MemberId> {
        // A leader needs no timer check, because it steps down when it loses its quorum.
        let leader = self.leader().filter(|leader| *leader != candidate)?;
        let fresh = leader == self.id() || self.timer.is_fresh(&self.config);
        fresh.then_some(leader)
    }

    /// Responds whether we would vote for `candidate` in `term`. Does not change the term, the vote
    /// or the timer (A10).
    pub fn answer_pre_vote(
        &self,
        candidate: MemberId,
        term: Term,
        last: EntryId,
        out: &mut Output,
    ) {
        let refusal = if term < self.term() {
            Some(Refusal::OldTerm)
        } else if self.log_end().is_none() {
            Some(Refusal::Repairing)
        } else if let Some(leader) = self.leader_in_contact(candidate) {
            Some(Refusal::LeaderAlive(leader))
        } else if term == self.term() && self.vote_is_taken(candidate).is_some() {
            self.vote_is_taken(candidate)
        } else {
            self.log_is_ahead(last)
        };
        mark!(
            "election: a pre-vote of an old term",
            refusal == Some(Refusal::OldTerm)
        );
        mark!(
            "election: a pre-vote under repair",
            refusal == Some(Refusal::Repairing)
        );

        // A rejection carries our own term, which a lagging candidate must learn (A11).
        let answer_term = if refusal.is_none() { term } else { self.term() };
        let answer = Message::PreVoteResponse {
            granted: refusal.is_none(),
        };
        self.send_in(answer_term, candidate, answer, Need::Nothing, out);
        if let Some(why) = refusal {
            out.notices.push(Notice::VoteRefused { candidate, why });
        }

        // If its log is behind ours and we cannot lead in its place, send it the entries it lacks.
        if matches!(refusal, Some(Refusal::LogBehind { .. })) && !self.may_campaign() {
            self.offer(candidate, last, out);
        }
    }

    /// Grants or rejects a vote for `candidate` in our term. Adopting the candidate's term does not
    /// imply voting for it (A5).
    pub fn answer_vote(&mut self, candidate: MemberId, last: EntryId, out: &mut Output) {
        let refusal = self
            .vote_is_taken(candidate)
            .or_else(|| self.log_is_ahead(last));

        match refusal {
            None => {
                mark!(
                    "election: a vote is repeated",
                    self.hard_state.vote.is_some()
                );
                let vote = Some(candidate);
                self.set_hard_state(HardState {
                    term: self.term(),
                    vote,
                });
                self.timer.restart();
            }
            Some(why) => out.notices.push(Notice::VoteRefused { candidate, why }),
        }

        // A vote is binding, so it is sent only once it is durable (A2), even if repeated (A7).
        let answer = Message::VoteResponse {
            granted: refusal.is_none(),
        };
        self.send(candidate, answer, Need::HardState, out);
    }

    /// Returns a refusal if we already voted for another member, or know a leader, in this term.
    fn vote_is_taken(&self, candidate: MemberId) -> Option<Refusal> {
        match (self.hard_state.vote, self.leader()) {
            (Some(voted), _) if voted == candidate => None,
            (Some(voted), _) => Some(Refusal::AlreadyVoted(voted)),
            (None, Some(leader)) => Some(Refusal::LeaderAlive(leader)),
            (None, None) => None,
        }
    }

    /// Returns a refusal if our log is more up to date than one that ends at `theirs`. The last
    /// terms are compared first, and the lengths only if the terms are equal (A8).
    fn log_is_ahead(&self, theirs: EntryId) -> Option<Refusal> {
        // A vote asserts that the candidate's log has all committed entries. A member cannot judge
        // that without knowing where its own log ended.
        let Some(ours) = self.log_end() else {
            return Some(Refusal::Repairing);
        };
        mark!(
            "election: the longer log loses",
            ours > theirs && ours.index < theirs.index
        );
        (ours > theirs).then_some(Refusal::LogBehind { ours, theirs })
    }
}

//! Checks elections: `one-leader-per-term`, `vote-once`, `grant-log-check`, `leader-completeness`,
//! `no-learner-campaign` and `elected-by-quorum`.

use super::{Checks, is_quorum};
use crate::core::host::Running;
use crate::violation::{Violation, ensure};
use quorate_raft::{EntryId, Envelope, HardState, MemberId, Message, Persist, RoleKind, Term};

impl Checks {
    /// Checks a member that has changed its role.
    pub fn role(
        &mut self,
        id: MemberId,
        role: RoleKind,
        term: Term,
        running: &Running,
    ) -> Result<(), Violation> {
        match role {
            RoleKind::Follower => Ok(()),
            RoleKind::PreCandidate | RoleKind::Candidate => {
                let (membership, _) = running.memory.newest_membership();
                let voter = membership.voters.contains(&id) || membership.outgoing.contains(&id);
                ensure(voter, "no-learner-campaign", || {
                    format!("{id} campaigns in term {term}, but is not a voter in {membership:?}")
                })
            }
            RoleKind::Leader => self.leader(id, term, running),
        }
    }

    fn leader(&mut self, id: MemberId, term: Term, running: &Running) -> Result<(), Violation> {
        let first = *self.leaders.entry(term).or_insert(id);
        ensure(first == id, "one-leader-per-term", || {
            format!("{first} and {id} both led term {term}")
        })?;
        let (membership, _) = running.memory.newest_membership();
        let has_voted =
            |voter: &MemberId| *voter == id || self.votes.get(&(*voter, term)) == Some(&id);
        ensure(
            is_quorum(membership, has_voted),
            "elected-by-quorum",
            || format!("{id} leads term {term} without the votes of a quorum of {membership:?}"),
        )?;
        let base = running.memory.base.last.index;
        // Delayed votes can elect a leader after a later term has committed more entries. This
        // leader need not have those entries, because it cannot commit anything.
        let owed = self.committed_in.range(..=term).map(|(_, last)| last).max();
        let committed = self.committed.range(base.next()..);
        for (index, (committed, _)) in committed.take_while(|(index, _)| Some(*index) <= owed) {
            ensure(
                running.memory.term_at(*index) == Some(*committed),
                "leader-completeness",
                || {
                    format!(
                        "{id} leads term {term} with {:?} at index {index}; {committed} was committed",
                        running.memory.term_at(*index)
                    )
                },
            )?;
        }
        Ok(())
    }

    /// Checks a vote that a member is about to write for another member. The candidate's log must
    /// not be behind the voter's, by last term and then by length. `memory` does not hold the
    /// entries of the same write yet.
    pub fn granted(
        &self,
        id: MemberId,
        write: &Persist,
        running: &Running,
    ) -> Result<(), Violation> {
        let Some(HardState {
            term,
            vote: Some(candidate),
        }) = write.hard_state
        else {
            return Ok(());
        };
        if candidate == id {
            return Ok(());
        }
        let theirs = self.campaigns.get(&(candidate, term)).copied();
        let ours = running.memory.last();
        let ahead = |last: EntryId| (last.term, last.index) >= (ours.term, ours.index);
        ensure(theirs.is_some_and(ahead), "grant-log-check", || {
            format!(
                "{id}, whose log ends at {ours}, votes in term {term} for {candidate}, whose log \
                 ends at {theirs:?}"
            )
        })
    }

    /// Checks that a member votes once per term. A vote request counts as a vote for its sender.
    pub fn vote(&mut self, envelope: &Envelope) -> Result<(), Violation> {
        let candidate = match envelope.message {
            Message::Vote { last, .. } => {
                self.campaigns.insert((envelope.from, envelope.term), last);
                envelope.from
            }
            Message::VoteResponse { granted: true } => envelope.to,
            Message::VoteResponse { granted: false }
            | Message::PreVote { .. }
            | Message::PreVoteResponse { .. }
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
            | Message::TimeoutNow => return Ok(()),
        };
        let voter = envelope.from;
        let term = envelope.term;
        let first = *self.votes.entry((voter, term)).or_insert(candidate);
        ensure(first == candidate, "vote-once", || {
            format!("{voter} voted for {first} and for {candidate} in term {term}")
        })
    }
}

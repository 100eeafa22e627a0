//! Tracks pending proposals: those of local clients, by counter, and those that followers
//! forwarded.
//!
//! A proposal is either *unsent* or *sent in a term*. Entries of a term are never created in a
//! later term, and a forwarded proposal specifies its term. So once this member applies an entry of
//! a newer term, a proposal that was sent in an older term and is not applied yet never will be. It
//! can be proposed again with no risk of executing twice (N4).
//!
//! An unsent proposal is dropped once its caller has left, because it could overwrite what that
//! caller has written since.

use crate::core::input::{ProposeReply, Proposer};
use crate::peer::Ticket;
use crate::types::RequestError;
use quorate_kv::Applied;
use quorate_kv::command::stamp;
use quorate_raft::{MemberId, Term, mark};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The maximum number of pending proposals on this node. Further ones get `TooManyRequests`.
pub const PROPOSALS_MAX: usize = 65_536;

pub enum Waiter {
    Client(ProposeReply),
    Nobody,
}

/// The term and the time in which this member appends its own proposals.
#[derive(Clone, Copy)]
pub struct Leading {
    pub term: Term,
    /// The time that is written into each command, in ms since 1970.
    pub unix_ms: u64,
}

struct Proposal {
    command: Arc<[u8]>,
    proposer: Proposer,
    waiter: Waiter,
    since_ms: u64,
    /// The term in which the proposal was sent, or `None` while it is unsent.
    sent: Option<Term>,
}

impl Proposal {
    fn is_abandoned(&self) -> bool {
        let has_left = matches!(&self.waiter, Waiter::Client(reply) if !reply.is_awaited());
        has_left && self.sent.is_none()
    }
}

#[derive(Default)]
pub struct Proposals {
    all: BTreeMap<u64, Proposal>,
    /// The counters of the unsent proposals, in sending order.
    unsent: BTreeSet<u64>,
}

impl Proposals {
    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn contains(&self, counter: u64) -> bool {
        self.all.contains_key(&counter)
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub fn add(
        &mut self,
        counter: u64,
        command: Arc<[u8]>,
        proposer: Proposer,
        waiter: Waiter,
        now_ms: u64,
    ) {
        self.unsent.insert(counter);
        self.all.insert(
            counter,
            Proposal {
                command,
                proposer,
                waiter,
                since_ms: now_ms,
                sent: None,
            },
        );
    }

    /// Returns the first unsent commands, up to `bytes_max` but at least one if any is wanted. They
    /// stay unsent until [`Proposals::mark_sent`]. Those whose callers have left are dropped.
    ///
    /// A follower passes no `leading`. Proposals that are bound to a term fail unless this member
    /// leads in that term.
    pub fn unsent(&mut self, bytes_max: usize, leading: Option<Leading>) -> Vec<(u64, Arc<[u8]>)> {
        let mut bytes = 0;
        let mut batch = Vec::new();
        let mut dropped = Vec::new();

        for counter in &self.unsent {
            let Some(proposal) = self.all.get_mut(counter) else {
                continue;
            };
            if proposal.is_abandoned() {
                mark!("proposal: dropped after its caller has left");
                dropped.push(*counter);
                continue;
            }
            if let Proposer::ThisLeader(term) = proposal.proposer
                && leading.is_none_or(|leading| leading.term != term)
            {
                dropped.push(*counter);
                continue;
            }

            bytes += proposal.command.len();
            if bytes > bytes_max && !batch.is_empty() {
                break;
            }

            if let Some(leading) = leading {
                stamp(&mut proposal.command, leading.unix_ms);
            }
            batch.push((*counter, Arc::clone(&proposal.command)));
        }

        for counter in dropped {
            self.answer(counter, Err(RequestError::NoLeader));
        }
        batch
    }

    pub fn mark_sent(&mut self, counters: impl Iterator<Item = u64>, term: Term) {
        for counter in counters {
            self.unsent.remove(&counter);
            if let Some(proposal) = self.all.get_mut(&counter) {
                proposal.sent = Some(term);
            }
        }
    }

    /// Queues proposals again that were sent in `term` and certainly did not reach the log.
    /// Proposals that have since been resent in a later term are not affected.
    pub fn mark_unsent(&mut self, counters: impl IntoIterator<Item = u64>, term: Term) {
        for counter in counters {
            if let Some(proposal) = self.all.get_mut(&counter)
                && proposal.sent == Some(term)
            {
                proposal.sent = None;
                self.unsent.insert(counter);
            }
        }
    }

    /// Fails the proposals that the leader of `term` has rejected, unless they were resent since.
    pub fn refuse(&mut self, counters: Vec<u64>, term: Term, why: &RequestError) {
        for counter in counters {
            let proposal = self.all.get(&counter);
            if proposal.is_some_and(|proposal| proposal.sent == Some(term)) {
                self.answer(counter, Err(why.clone()));
            }
        }
    }

    /// Queues the proposals sent before `term` again, after an entry of `term` has been applied.
    pub fn term_applied(&mut self, term: Term) {
        for (counter, proposal) in &mut self.all {
            if proposal.sent.is_some_and(|sent| sent < term) {
                mark!("proposal: repeated in a newer term");
                proposal.sent = None;
                self.unsent.insert(*counter);
            }
        }
    }

    /// Fails the proposals sent in `term` or earlier, after a snapshot has replaced the log up to
    /// an entry of `term`. The snapshot may contain them, so their outcome is unknown.
    pub fn snapshot_installed(&mut self, term: Term) {
        let lost: Vec<u64> = self
            .all
            .iter()
            .filter(|(_, proposal)| proposal.sent.is_some_and(|sent| sent <= term))
            .map(|(counter, _)| *counter)
            .collect();

        for counter in lost {
            mark!("proposal: overtaken by a snapshot");
            self.answer(counter, Err(RequestError::LeaderChanged));
        }
    }

    pub fn answer(&mut self, counter: u64, result: Result<Applied, RequestError>) {
        self.unsent.remove(&counter);
        if let Some(Proposal {
            waiter: Waiter::Client(reply),
            ..
        }) = self.all.remove(&counter)
        {
            reply.send(result);
        }
    }

    /// Fails the proposals that are abandoned or older than `ms_max`, and returns their number.
    pub fn expire(&mut self, now_ms: u64, ms_max: u64, timeout: &RequestError) -> usize {
        // A proposal that was sent may still be applied, so it gets a timeout. One that is unsent
        // has certainly failed (N4).
        let error = |proposal: &Proposal| {
            let is_over = proposal.since_ms + ms_max <= now_ms || proposal.is_abandoned();
            is_over.then(|| match proposal.sent {
                Some(_) => timeout.clone(),
                None => RequestError::NoLeader,
            })
        };

        // Scan all proposals, because their sequence numbers are not ordered by age: this node's
        // internal proposals always have the highest ones.
        let late: Vec<(u64, RequestError)> = self
            .all
            .iter()
            .filter_map(|(counter, proposal)| Some((*counter, error(proposal)?)))
            .collect();

        let count = late.len();
        for (counter, error) in late {
            mark!("proposal: expires");
            self.answer(counter, Err(error));
        }
        count
    }

    pub fn fail_all(&mut self, error: &RequestError) {
        let all: Vec<u64> = self.all.keys().copied().collect();
        for counter in all {
            self.answer(counter, Err(error.clone()));
        }
    }
}

pub struct ForwardedProposal {
    pub from: MemberId,
    /// The only term in which this command may be proposed, so that the follower can retry safely.
    pub term: Term,
    pub ticket: Ticket,
    pub command: Arc<[u8]>,
}

/// Forwarded proposals that wait for the next append in their term.
#[derive(Default)]
pub struct Forwarded {
    waiting: VecDeque<ForwardedProposal>,
    bytes: usize,
}

impl Forwarded {
    pub fn has_room(&self, bytes_max: usize) -> bool {
        self.waiting.len() < PROPOSALS_MAX && self.bytes < bytes_max
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn are_for(&self, term: Term) -> bool {
        self.waiting.iter().all(|proposal| proposal.term == term)
    }

    pub fn push(&mut self, proposal: ForwardedProposal) {
        self.bytes += proposal.command.len();
        self.waiting.push_back(proposal);
    }

    pub fn pop(&mut self) -> Option<ForwardedProposal> {
        let proposal = self.waiting.pop_front()?;
        self.bytes -= proposal.command.len();
        Some(proposal)
    }

    /// Returns the first commands, up to `bytes_max` but at least one.
    pub fn front(&self, bytes_max: usize) -> Vec<Arc<[u8]>> {
        let mut bytes = 0;
        let fits = |proposal: &&ForwardedProposal| {
            let first = bytes == 0;
            bytes += proposal.command.len();
            first || bytes <= bytes_max
        };
        self.waiting
            .iter()
            .take_while(fits)
            .map(|proposal| Arc::clone(&proposal.command))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::{Answer, Reply};
    use quorate_kv::{OpKind, Response, Revision};

    fn proposal(
        proposals: &mut Proposals,
        counter: u64,
        now_ms: u64,
    ) -> Answer<Result<Applied, RequestError>> {
        let (reply, answer) = Reply::channel();
        let command = Arc::from(vec![0; 10]);
        proposals.add(
            counter,
            command,
            Proposer::AnyLeader,
            Waiter::Client(reply),
            now_ms,
        );
        answer
    }

    fn counters(proposals: &mut Proposals) -> Vec<u64> {
        proposals
            .unsent(usize::MAX, None)
            .into_iter()
            .map(|(counter, _)| counter)
            .collect()
    }

    #[test]
    fn backup_record_of_an_older_term_fails_instead_of_being_repeated() {
        let reelected = Leading {
            term: Term(4),
            unix_ms: 0,
        };

        for leading in [None, Some(reelected)] {
            let mut proposals = Proposals::default();
            let (reply, mut answer) = Reply::channel();
            proposals.add(
                1,
                Arc::from([0; 10]),
                Proposer::ThisLeader(Term(3)),
                Waiter::Client(reply),
                0,
            );
            proposals.mark_sent([1].into_iter(), Term(3));
            proposals.term_applied(Term(4));

            assert!(proposals.unsent(usize::MAX, leading).is_empty());
            assert_eq!(answer.try_recv().unwrap(), Err(RequestError::NoLeader));
        }
    }

    #[test]
    fn unapplied_proposal_of_an_older_term_is_proposed_again() {
        let mut proposals = Proposals::default();
        let mut first = proposal(&mut proposals, 1, 0);
        let _second = proposal(&mut proposals, 2, 0);
        proposals.mark_sent([1].into_iter(), Term(3));
        proposals.mark_sent([2].into_iter(), Term(4));
        assert!(!proposals.has_unsent());
        proposals.term_applied(Term(4));
        assert_eq!(counters(&mut proposals), [1]);
        assert!(
            first.try_recv().is_err(),
            "it is not answered: it goes again"
        );
    }

    #[test]
    fn proposal_that_a_snapshot_may_contain_fails_with_unknown_outcome() {
        let mut proposals = Proposals::default();
        let mut sent = proposal(&mut proposals, 1, 0);
        let _unsent = proposal(&mut proposals, 2, 0);
        proposals.mark_sent([1].into_iter(), Term(3));
        proposals.snapshot_installed(Term(3));
        let error = sent.try_recv().unwrap().unwrap_err();
        assert!(error.outcome_unknown());
        assert_eq!(counters(&mut proposals), [2]);
    }

    #[test]
    fn g16_late_rejection_does_not_affect_a_proposal_resent_in_a_later_term() {
        let mut proposals = Proposals::default();
        let mut answer = proposal(&mut proposals, 1, 0);
        proposals.mark_sent([1].into_iter(), Term(5));
        proposals.term_applied(Term(6));
        proposals.mark_sent([1].into_iter(), Term(6));
        proposals.mark_unsent([1], Term(5));
        assert!(!proposals.has_unsent(), "it would be applied twice");
        proposals.refuse(vec![1], Term(5), &RequestError::NoSpace);
        assert!(answer.try_recv().is_err(), "it may still be applied");
        proposals.mark_unsent([1], Term(6));
        assert_eq!(counters(&mut proposals), [1]);
    }

    #[test]
    fn proposal_batch_is_bounded_by_bytes_and_never_empty() {
        let mut proposals = Proposals::default();
        let _answers: Vec<_> = (0..5).map(|n| proposal(&mut proposals, n, 0)).collect();
        assert_eq!(proposals.unsent(25, None).len(), 2);
        assert_eq!(proposals.unsent(1, None).len(), 1);
    }

    #[test]
    fn sent_proposal_expires_with_timeout_and_unsent_with_no_leader() {
        let mut proposals = Proposals::default();
        let mut sent = proposal(&mut proposals, 1, 0);
        let mut unsent = proposal(&mut proposals, 2, 0);
        let mut young = proposal(&mut proposals, 3, 90);
        proposals.mark_sent([1].into_iter(), Term(1));
        let expired = proposals.expire(100, 100, &RequestError::Timeout);
        assert_eq!(expired, 2);
        assert_eq!(sent.try_recv().unwrap(), Err(RequestError::Timeout));
        assert_eq!(unsent.try_recv().unwrap(), Err(RequestError::NoLeader));
        assert!(young.try_recv().is_err());
    }

    #[test]
    fn lost_proposal_is_not_repeated_after_its_caller_has_left() {
        let mut proposals = Proposals::default();
        let left = [1, 2].map(|counter| proposal(&mut proposals, counter, 0));
        let _waits = proposal(&mut proposals, 3, 0);
        proposals.mark_sent(1..=3, Term(1));
        drop(left);

        proposals.mark_unsent([1], Term(1));
        proposals.term_applied(Term(2));
        assert_eq!(counters(&mut proposals), [3]);
        assert_eq!(proposals.len(), 1);
    }

    #[test]
    fn abandoned_proposal_expires_early_unless_it_may_still_be_applied() {
        let mut proposals = Proposals::default();
        drop([1, 2].map(|counter| proposal(&mut proposals, counter, 0)));
        proposals.mark_sent([1].into_iter(), Term(1));

        assert_eq!(proposals.expire(1, 100, &RequestError::Timeout), 1);
        assert!(proposals.contains(1), "it keeps its place in the window");
    }

    #[test]
    fn proposals_expire_by_age_and_not_by_sequence_number() {
        let mut proposals = Proposals::default();
        let mut own = proposal(&mut proposals, u64::MAX, 0);
        let mut client = proposal(&mut proposals, 1, 90);
        proposals.mark_sent([1, u64::MAX].into_iter(), Term(1));
        let expired = proposals.expire(100, 100, &RequestError::Timeout);
        assert_eq!(expired, 1);
        assert_eq!(own.try_recv().unwrap(), Err(RequestError::Timeout));
        assert!(client.try_recv().is_err());
    }

    #[test]
    fn proposal_caller_receives_only_the_first_result() {
        let mut proposals = Proposals::default();
        let mut answer = proposal(&mut proposals, 7, 0);
        let applied = Applied {
            kind: OpKind::Internal,
            revision: Revision(2),
            result: Ok(Response::Done),
        };
        proposals.answer(7, Ok(applied.clone()));
        proposals.answer(7, Err(RequestError::Timeout));
        assert_eq!(answer.try_recv().unwrap(), Ok(applied));
        assert_eq!(proposals.len(), 0);
    }
}

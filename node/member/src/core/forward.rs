//! Forwards proposals to the leader, and appends local and forwarded proposals to the log.
//!
//! A forwarded proposal specifies a term, and is never proposed in another one. It waits here only
//! while Raft cannot accept more, up to a limit on count and bytes. Beyond that limit the follower
//! gets a "busy" response, which guarantees that nothing was proposed.
//!
//! A proposal that is lost on its way is sent again, which `tickets` makes safe.
//!
//! This module assumes that forwarded commands were validated on arrival (`sink`).

use crate::core::Core;
use crate::core::proposals::{ForwardedProposal, Leading};
use crate::core::tickets::Accepted;
use crate::peer::{ForwardRefusal, PeerMessage, Ticket};
use crate::types::RequestError;
use quorate_kv::command::stamp;
use quorate_raft::{MemberId, ProposeError, Term, mark};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum payload bytes in one batch that is proposed to Raft or forwarded to the leader.
const PROPOSE_BYTES_MAX: usize = 4 << 20;

impl Core {
    /// Queues the proposals that a follower has forwarded for `term`, or rejects them.
    pub(super) fn receive_forward(
        &mut self,
        from: MemberId,
        term: Term,
        commands: Vec<(Ticket, Arc<[u8]>)>,
    ) {
        // The follower's clients now wait for a commit, so it must learn of commits without delay.
        self.announce_commits_eagerly(from, self.config.tick_ms);

        let leads = self.leads_in(term);
        let has_room = self.forwarded.has_room(self.config.limits.peer_bytes / 2);
        if leads && !self.is_overloaded() && has_room {
            for (ticket, mut command) in commands {
                // The follower may have resent this command already, with a new ticket.
                if !self.accepted_from(from).accept(ticket) {
                    mark!("proposal: arrives after it was rejected as lost");
                    continue;
                }

                stamp(&mut command, self.time.stamp_ms());
                self.forwarded.push(ForwardedProposal {
                    from,
                    term,
                    ticket,
                    command,
                });
            }
            return;
        }

        let why = if leads {
            ForwardRefusal::Busy
        } else {
            ForwardRefusal::NotLeader
        };
        let tickets = commands.into_iter().map(|(ticket, _)| ticket).collect();
        self.refuse_forward(from, term, why, tickets);
    }

    /// Returns the tickets that this leader has accepted from a follower in its current term.
    fn accepted_from(&mut self, follower: MemberId) -> &mut Accepted {
        self.accepted.of(follower, self.raft.term())
    }

    /// Asks the leader about the forwarded proposals that have had no result for a while.
    pub(super) fn check_forwarded(&mut self) {
        self.tickets
            .prune(|counter| self.proposals.contains(counter));

        let term = self.raft.term();
        let wait_ms = self.config.election_ms / 4;
        if let Some(overdue) = self.tickets.overdue(term, wait_ms, self.time.ms())
            && let Some(leader) = self.raft.leader()
        {
            let (first, last) = overdue.into_inner();
            self.send(leader, PeerMessage::CheckForwards { term, first, last });
        }
    }

    /// Rejects the tickets from `first` to `last` that have not arrived. Only the process that has
    /// led `term` from its start knows them.
    pub(super) fn reject_lost(&mut self, from: MemberId, term: Term, first: Ticket, last: Ticket) {
        if !self.leads_in(term) {
            return;
        }
        let lost_tickets = self.accepted_from(from).check(first, last);
        if !lost_tickets.is_empty() {
            self.refuse_forward(from, term, ForwardRefusal::Lost, lost_tickets);
        }
    }

    /// Exempts a follower from delayed commit notifications for the next `for_ms`.
    pub(super) fn announce_commits_eagerly(&mut self, follower: MemberId, for_ms: u64) {
        self.announcing
            .announce_eagerly(follower, self.time.us(), for_ms * 1000);
    }

    pub(super) fn leads_in(&self, term: Term) -> bool {
        self.leads() && self.raft.term() == term
    }

    /// Returns the rejection reason to send for forwarded proposals. `NoSpace` becomes `NotLeader`
    /// unless this member leads `term`, because the actual leader may have disk space.
    pub(super) fn why_refused(&self, term: Term, why: ForwardRefusal) -> ForwardRefusal {
        match why {
            ForwardRefusal::NoSpace if !self.leads_in(term) => ForwardRefusal::NotLeader,
            why => why,
        }
    }

    /// Handles the leader's rejection of forwarded proposals. None of them has reached the log, so
    /// each one is either queued again or fails definitely.
    pub(super) fn forward_refused(
        &mut self,
        leader: MemberId,
        term: Term,
        why: ForwardRefusal,
        tickets: Vec<Ticket>,
    ) {
        // A ticket is redeemed only once, so a late rejection cannot affect a resent proposal.
        let counters = self.tickets.redeem(tickets);

        let error = match why {
            ForwardRefusal::Lost => {
                mark!("proposal: lost and sent again", !counters.is_empty());
                return self.proposals.mark_unsent(counters, term);
            }
            ForwardRefusal::NotLeader => {
                mark!("proposal: forwarded to a former leader");
                self.proposals.mark_unsent(counters, term);
                self.leader.rejected(term);
                return;
            }
            ForwardRefusal::Busy => RequestError::TooManyRequests,
            ForwardRefusal::NoSpace => RequestError::NoSpace,
            ForwardRefusal::Inadmissible => {
                tracing::error!(
                    %leader,
                    refused = counters.len(),
                    "the leader could not decode requests from this member and did not propose \
                     them: one of the two members runs a different version or is faulty"
                );
                RequestError::TooManyRequests
            }
        };

        mark!("proposal: the leader has no room");
        self.proposals.refuse(counters, term, &error);
    }

    /// Notifies a follower that the commands with these tickets were not proposed.
    pub(super) fn refuse_forward(
        &mut self,
        to: MemberId,
        term: Term,
        why: ForwardRefusal,
        tickets: Vec<Ticket>,
    ) {
        self.send(to, PeerMessage::ForwardRefused { term, why, tickets });
    }

    /// Appends the forwarded proposals to this leader's log, and then its own.
    pub(super) fn propose_batch(&mut self) {
        let before = self.raft.last();
        self.propose_forwarded();
        self.propose_unsent();
        if self.raft.last() != before {
            self.announcing.note_batch(self.time.us());
        }
    }

    /// Appends this leader's own proposals in batches, until Raft accepts no more.
    pub(super) fn propose_unsent(&mut self) {
        while self.proposals.has_unsent() {
            let leading = Leading {
                term: self.raft.term(),
                unix_ms: self.time.stamp_ms(),
            };

            // The batch is empty if all unsent proposals were dropped.
            let batch = self.proposals.unsent(PROPOSE_BYTES_MAX, Some(leading));
            if batch.is_empty() {
                return;
            }

            let (counters, mut commands): (Vec<u64>, Vec<Arc<[u8]>>) = batch.into_iter().unzip();
            match self.raft.propose(&mut commands, &mut self.out) {
                Ok(_) => {
                    self.counts.proposed += counters.len();
                    self.proposals.mark_sent(counters.into_iter(), leading.term);
                }
                // The proposals are retried after the leader change or the next commit.
                Err(
                    ProposeError::NotLeader(_)
                    | ProposeError::Transferring(_)
                    | ProposeError::SteppingDown
                    | ProposeError::TooMuchUncommitted,
                ) => return,
            }
        }
    }

    /// Appends the followers' proposals in batches, until Raft accepts no more.
    pub(super) fn propose_forwarded(&mut self) {
        // A member that is reelected must not propose commands meant for its earlier term, because
        // their sender may have resent them.
        let term = self.raft.term();
        if !self.forwarded.are_for(term) {
            return self.refuse_forwarded();
        }

        while !self.forwarded.is_empty() {
            let mut commands = self.forwarded.front(PROPOSE_BYTES_MAX);
            let count = commands.len();
            match self.raft.propose(&mut commands, &mut self.out) {
                Ok(_) => {
                    self.counts.proposed += count;
                    (0..count).for_each(|_| drop(self.forwarded.pop()));
                }
                Err(
                    ProposeError::NotLeader(_)
                    | ProposeError::Transferring(_)
                    | ProposeError::SteppingDown,
                ) => return self.refuse_forwarded(),
                // The proposals stay in the bounded queue until a commit frees capacity in Raft.
                Err(ProposeError::TooMuchUncommitted) => return,
            }
        }
    }

    /// Rejects all queued proposals of followers, which then send them to the next leader.
    pub(super) fn refuse_forwarded(&mut self) {
        let mut refused: BTreeMap<(MemberId, Term), Vec<Ticket>> = BTreeMap::new();
        while let Some(forwarded) = self.forwarded.pop() {
            let tickets = refused.entry((forwarded.from, forwarded.term)).or_default();
            tickets.push(forwarded.ticket);
        }

        for ((from, term), tickets) in refused {
            self.refuse_forward(from, term, ForwardRefusal::NotLeader, tickets);
        }
    }

    /// Sends this follower's unsent proposals to the leader, in batches.
    pub(super) fn forward_unsent(&mut self) {
        let Some(leader) = self.raft.leader() else {
            return;
        };
        let term = self.raft.term();
        if self.leader.is_rejecting(term) {
            return;
        }

        while self.proposals.has_unsent() && self.connected.contains_key(&leader) {
            let batch = self.proposals.unsent(PROPOSE_BYTES_MAX, None);
            if batch.is_empty() {
                return;
            }

            let counters = batch.iter().map(|(counter, _)| *counter);
            self.proposals.mark_sent(counters, term);

            // In the message, a new ticket replaces each counter. The leader can then tell this
            // copy of a proposal from one that is sent later.
            let commands = batch
                .into_iter()
                .map(|(counter, command)| (self.tickets.issue(counter, term), command))
                .collect();
            self.send(leader, PeerMessage::Forward { term, commands });
        }
    }
}

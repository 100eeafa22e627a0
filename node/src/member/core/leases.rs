//! The leader keeps the time of leases: it renews them without the log, and proposes their expiry.
//! A follower hands it all questions of a turn in one message.
//!
//! May assume: whoever asks has passed a read barrier since its client's request came. Any later
//! leader then takes over after that request, and gives an active lease a whole TTL from there on.

use crate::kv::{Command, LeaseId, LeaseOp, Op, RequestId};
use crate::member::core::Core;
use crate::member::core::input::LeaseReply;
use crate::member::core::lease_timers::LeaseTimers;
use crate::peer::{LeaseQuestion, PeerMessage};
use quorate_raft::{EntryId, Term, mark};
use std::collections::BTreeMap;

/// Leases and keys that end with one entry, unless one lease has more keys. One entry is being
/// committed at a time, so that clients' writes get between them.
const CHECKPOINT_WORK_MAX: usize = 768;
const MESSAGE_QUESTIONS_MAX: usize = 4096;

#[derive(Default)]
pub struct Leases {
    /// `None` until the first turn with this state.
    timers: Option<LeaseTimers>,
    /// The term in which this member has taken over the timers.
    led: Option<Term>,
    /// Our last checkpoint.
    proposed: EntryId,
    /// It was full, so the next one does not wait for a tick.
    has_backlog: bool,
    unasked: Vec<(LeaseQuestion, LeaseReply)>,
    /// When each message left, and who waits for its answer. Whoever is dropped hears "unknown".
    asked: BTreeMap<u64, (u64, Vec<LeaseReply>)>,
}

impl Leases {
    pub fn ask(&mut self, question: LeaseQuestion, reply: LeaseReply) {
        self.unasked.push((question, reply));
    }

    pub fn answered(&mut self, call: u64, answers: Vec<Option<u64>>) {
        let (_, replies) = self.asked.remove(&call).unwrap_or_default();
        for (reply, answer) in replies.into_iter().zip(answers) {
            reply.send(answer);
        }
    }

    /// Another state has taken the place of ours.
    pub fn reset(&mut self) {
        (self.timers, self.led) = (None, None);
    }
}

impl Core {
    /// Has the timers follow what was applied.
    pub(super) fn follow_leases(&mut self) {
        let changes = self.store.take_lease_changes();
        self.counts.leases_ended += changes.iter().filter(|(_, it)| it.is_none()).count() as u64;
        if let Some(timers) = &mut self.leases.timers {
            for (id, lease) in changes {
                timers.set(id, lease, self.now_ms);
            }
            return;
        }
        let timers = self.leases.timers.insert(LeaseTimers::default());
        for (id, lease) in self.store.reader().leases() {
            timers.set(id, Some(lease), self.now_ms);
        }
    }

    fn awaits_checkpoint(&self) -> bool {
        let proposed = self.leases.proposed;
        proposed.term == self.raft.term() && proposed.index > self.applied().index
    }

    /// The timers, if this member leads `term` and has applied all checkpoints of its predecessors.
    fn own_timers(&mut self, term: Term) -> Option<&mut LeaseTimers> {
        if !self.leads_in(term) || self.applied().term != term || self.exchanging {
            return None;
        }
        if self.leases.led != Some(term) {
            if self.awaits_checkpoint() {
                return None;
            }
            let grace_ms = 2 * self.config.election_ms;
            self.leases
                .timers
                .as_mut()?
                .take_over(self.now_ms, grace_ms);
            self.leases.led = Some(term);
        }
        self.leases.timers.as_mut()
    }

    pub(super) fn answer_lease(&mut self, term: Term, question: LeaseQuestion) -> Option<u64> {
        let (now_ms, id) = (self.now_ms, LeaseId(question.id));
        let timers = self.own_timers(term)?;
        if question.renews {
            timers.renew(id, now_ms)
        } else {
            timers.remaining_ms(id, now_ms)
        }
    }

    /// Answers the questions of this turn, or sends them to the leader.
    pub(super) fn flush_leases(&mut self) {
        let (term, mut unasked) = (self.raft.term(), std::mem::take(&mut self.leases.unasked));
        if self.leads() {
            for (question, reply) in unasked {
                reply.send(self.answer_lease(term, question));
            }
            if self.leases.has_backlog {
                self.checkpoint_leases();
            }
            return;
        }
        while let Some(leader) = self.raft.leader().filter(|_| !unasked.is_empty()) {
            let count = unasked.len().min(MESSAGE_QUESTIONS_MAX);
            let (questions, replies) = unasked.drain(..count).unzip();
            self.next_own += 1;
            let call = self.next_own;
            self.leases.asked.insert(call, (self.now_ms, replies));
            self.send(
                leader.0,
                PeerMessage::Leases {
                    term,
                    call,
                    questions,
                },
            );
        }
    }

    pub(super) fn tick_leases(&mut self) {
        let oldest_ms = self.now_ms.saturating_sub(self.config.election_ms);
        self.leases
            .asked
            .retain(|_, (asked_ms, _)| *asked_ms >= oldest_ms);
        self.follow_leases();
        self.checkpoint_leases();
    }

    /// Proposes what remains of the leases that are due. Straight to the log: unlike a client's
    /// proposal, this must not be repeated in another term.
    fn checkpoint_leases(&mut self) {
        // The next one is synced while this turn applies the last.
        let is_next = self.leases.proposed.index <= self.raft.commit() && !self.has_committed();
        if self.awaits_checkpoint() && !is_next {
            return;
        }
        let (now_ms, reader) = (self.now_ms, self.store.reader());
        let Some(timers) = self.own_timers(self.raft.term()) else {
            return;
        };
        let (mut due, mut work) = (Vec::new(), 0);
        while work < CHECKPOINT_WORK_MAX
            && let Some((id, remaining_ms)) = timers.pop_due(now_ms)
        {
            work += 1 + if remaining_ms == 0 {
                reader.count_lease_keys(id, CHECKPOINT_WORK_MAX)
            } else {
                0
            };
            due.push((id, remaining_ms));
        }
        self.leases.has_backlog = false;
        if due.is_empty() {
            return;
        }
        let (seen, remaining) = (self.applied().index, due.clone());
        let op = Op::Lease(LeaseOp::Checkpoint { seen, remaining });
        let command = Command {
            stamp_ms: self.unix_ms,
            ..Command::new(RequestId::default(), op)
        };
        if let Ok(entry) = self
            .raft
            .propose(&mut vec![command.encode()], &mut self.out)
        {
            (self.leases.proposed, self.leases.has_backlog) = (entry, work >= CHECKPOINT_WORK_MAX);
            self.counts.leases_expired += due.iter().filter(|(_, ms)| *ms == 0).count() as u64;
        } else if let Some(timers) = &mut self.leases.timers {
            mark!("lease: a checkpoint cannot be proposed");
            due.into_iter().for_each(|(id, _)| timers.put_back(id));
        }
    }
}

//! Renews and expires leases on the leader.
//!
//! Renewals bypass the log, and expiries are proposed. A follower forwards its pending lease
//! requests to the leader in one message.
//!
//! A response is valid once a read round that started after its request is confirmed in the same
//! term. Any later leader must then have taken over after the client's request arrived, and it
//! gives each active lease a full TTL from that point. The leader first applies what it has
//! committed, so the response does not depend on the state of the member that asks.

use crate::core::Core;
use crate::core::input::LeaseReply;
use crate::core::lease_timers::LeaseTimers;
use crate::peer::{LeaseQuestion, PeerMessage, Protocol};
use crate::reply::{Answer, Reply};
use crate::types::RequestError;
use quorate_kv::AlarmKind;
use quorate_kv::{Command, LeaseId, LeaseOp, Op, RequestId};
use quorate_raft::{EntryId, LogIndex, MemberId, Term, mark};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of leases and keys that one entry expires, unless one lease has more keys.
/// Only one such entry is in flight at a time, so that client writes can commit between them.
const CHECKPOINT_WORK_MAX: usize = 768;
/// A lease checkpoint does not wait for a peer that has been silent for more ticks than this.
const AWAY_TICKS: u32 = 4;
const MESSAGE_QUESTIONS_MAX: usize = 4096;

/// The delay between two batches of lease keep-alives. It is negligible compared with a TTL.
const GATHERING_US: u64 = 10_000;
/// The delay between two batches of keep-alives when a client is blocked on the response.
const HURRIED_US: u64 = 1000;

struct Gathering {
    since_us: u64,
    /// The leases in the previous keep-alive batch. A repeat shows that a client renews in a loop.
    previous: BTreeSet<i64>,
    is_hurried: bool,
}

/// A batch of lease requests that were sent together.
struct LeaseBatch {
    term: Term,
    since_ms: u64,
    /// Dropping a reply tells its waiter that the result is unknown.
    replies: Vec<LeaseReply>,
    answers: Option<Vec<Option<u64>>>,
    barrier: Answer<Result<(), RequestError>>,
}

impl LeaseBatch {
    /// Returns whether the leader's response is no longer expected. A batch that has one only waits
    /// for its barrier, which has its own limit.
    fn is_lost(&self, now_ms: u64, election_ms: u64) -> bool {
        // If the barrier is late too, the link may just be slow, and the log would be slower still.
        let patience_ms = match self.barrier.is_empty() {
            true => 2 * election_ms,
            false => election_ms,
        };
        self.answers.is_none() && now_ms > self.since_ms + patience_ms
    }
}

/// A batch of lease requests that this leader has received from a member, possibly itself.
struct Inquiry {
    from: MemberId,
    term: Term,
    call: u64,
    questions: Vec<LeaseQuestion>,
    since_ms: u64,
    /// The commit index at its arrival. An entry up to there may have revoked one of the leases.
    commit: LogIndex,
}

#[derive(Default)]
pub struct Leases {
    /// The lease deadlines, or `None` until they are built from the current state machine.
    timers: Option<LeaseTimers>,
    /// The term in which this member, as a new leader, has extended the lease deadlines.
    extended_in: Option<Term>,
    /// The log entry of the last lease checkpoint that this member proposed.
    proposed: EntryId,
    /// Whether the last lease checkpoint hit its size limit. If so, the next does not await a tick.
    has_backlog: bool,
    queued: Vec<(LeaseQuestion, LeaseReply)>,
    gathering: Option<Gathering>,
    asked: BTreeMap<u64, LeaseBatch>,
    inquiries: VecDeque<Inquiry>,
}

impl Leases {
    /// Queues a lease request. A query, or a repeated keep-alive, shortens the batching delay.
    pub fn ask(&mut self, question: LeaseQuestion, reply: LeaseReply) {
        if let Some(gathering) = &mut self.gathering {
            gathering.is_hurried = gathering.is_hurried
                || !question.renews
                || gathering.previous.contains(&question.id);
        }
        self.queued.push((question, reply));
    }

    pub fn answered(&mut self, call: u64, answers: Vec<Option<u64>>) {
        if let Some(asked) = self.asked.get_mut(&call) {
            asked.answers = Some(answers);
        }
    }

    /// Sends the responses whose read round is confirmed, and forgets the batches that have ended.
    pub fn settle(&mut self, term: Term) {
        self.asked.retain(|_, asked| {
            // A batch without a response is dropped when its term ends.
            let Some(answers) = &asked.answers else {
                return asked.term == term;
            };

            // The response is valid only if the read round is confirmed in the same term.
            let passed = asked.barrier.try_recv();
            if passed == Ok(Ok(())) && asked.term == term {
                for (reply, answer) in asked.replies.drain(..).zip(answers) {
                    reply.send(*answer);
                }
            }

            // The batch stays until its read round has a result.
            passed.is_err()
        });
    }

    pub fn due_us(&self) -> Option<u64> {
        let gathering = self.gathering.as_ref()?;
        let delay_us = if gathering.is_hurried {
            HURRIED_US
        } else {
            GATHERING_US
        };
        Some(gathering.since_us + delay_us)
    }

    /// Discards the timers after this member's state has been replaced.
    pub fn reset(&mut self) {
        self.timers = None;
        self.extended_in = None;
    }
}

impl Core {
    /// Updates the timers with the lease changes that have been applied.
    pub(super) fn follow_leases(&mut self) {
        let changes = self.store.take_lease_changes();
        self.counts.leases_ended += changes.iter().filter(|(_, it)| it.is_none()).count() as u64;

        if let Some(timers) = &mut self.leases.timers {
            for (id, lease) in changes {
                timers.set(id, lease, self.time.ms());
            }
            return;
        }

        // After a start or a replacement of the state, build the timers from all leases.
        let timers = self.leases.timers.insert(LeaseTimers::default());
        for (id, lease) in self.store.reader().leases() {
            timers.set(id, Some(lease), self.time.ms());
        }
    }

    fn awaits_checkpoint(&self) -> bool {
        let proposed = self.leases.proposed;
        proposed.term == self.raft.term() && proposed.index > self.applied().index
    }

    /// Returns the lease timers if this member leads `term` and has applied earlier lease updates.
    fn leader_timers(&mut self, term: Term) -> Option<&mut LeaseTimers> {
        if !self.leads_in(term) || self.applied().term != term || self.exchanging {
            return None;
        }

        // A new leader first extends the deadlines, because its predecessor may have renewed leases
        // in memory.
        if self.leases.extended_in != Some(term) {
            if self.awaits_checkpoint() {
                return None;
            }
            let grace_ms = 2 * self.config.election_ms;
            self.leases
                .timers
                .as_mut()?
                .take_over(self.time.ms(), grace_ms);
            self.leases.extended_in = Some(term);
        }

        self.leases.timers.as_mut()
    }

    /// Queues a member's lease requests for the leader of `term`, and responds if it can already.
    pub(super) fn receive_inquiry(
        &mut self,
        from: MemberId,
        term: Term,
        call: u64,
        questions: Vec<LeaseQuestion>,
    ) {
        self.leases.inquiries.push_back(Inquiry {
            from,
            term,
            call,
            questions,
            since_ms: self.time.ms(),
            commit: self.raft.commit(),
        });
        self.answer_inquiries();
    }

    /// Responds to the lease requests that wait for no entry to be applied.
    pub(super) fn answer_inquiries(&mut self) {
        let applied = self.applied().index;
        let is_due = |inquiry: &mut Inquiry| inquiry.commit <= applied;
        while let Some(inquiry) = self.leases.inquiries.pop_front_if(is_due) {
            let call = inquiry.call;
            let answers = self.answer_leases(inquiry.term, inquiry.questions);
            match inquiry.from == self.id() {
                true => self.leases.answered(call, answers),
                false => self.send(inquiry.from, PeerMessage::LeasesReply { call, answers }),
            }
        }
    }

    /// Renews the leases of the keep-alives among `questions`. Returns each lease's remaining ms,
    /// or `None` where this member cannot answer from its timers.
    fn answer_leases(&mut self, term: Term, questions: Vec<LeaseQuestion>) -> Vec<Option<u64>> {
        let now_ms = self.time.ms();
        if self.leader_timers(term).is_none() {
            return vec![None; questions.len()];
        }

        let answer = |LeaseQuestion { id, renews }| {
            let id = LeaseId(id);
            let timers = self.leases.timers.as_mut()?;
            match renews {
                true if self.store.is_lease_paused(id) => None,
                true => timers.renew(id, now_ms),
                false => timers.remaining_ms(id, now_ms),
            }
        };
        questions.into_iter().map(answer).collect()
    }

    /// Sends the queued lease requests to the leader. They do not wait for a read round to end,
    /// because a lease could expire in the meantime.
    pub(super) fn flush_leases(&mut self) {
        // While many leases are due, the next checkpoint does not wait for a tick.
        if self.leads() && self.leases.has_backlog && self.all_keep_up() {
            self.checkpoint_leases();
        }

        let leases = &mut self.leases;
        let now_us = self.time.us();
        if leases.due_us().is_some_and(|due_us| now_us < due_us) {
            return;
        }

        // After several requests have arrived together, the next ones wait briefly to form a batch.
        let mut queued = std::mem::take(&mut leases.queued);
        leases.gathering = (queued.len() > 1).then(|| Gathering {
            since_us: now_us,
            previous: queued.iter().map(|(question, _)| question.id).collect(),
            is_hurried: false,
        });

        // Without a leader, the requests are dropped, which tells their waiters that the result is
        // unknown.
        while let Some(leader) = self.raft.leader().filter(|_| !queued.is_empty()) {
            let count = queued.len().min(MESSAGE_QUESTIONS_MAX);
            let (questions, replies) = queued.drain(..count).unzip();
            self.ask_leader(leader, questions, replies);
        }
    }

    /// Returns whether all responsive peers have the last lease checkpoint. Waiting only for a
    /// quorum would let the slowest peer lag, and delay its clients' writes. Ticks skip this check.
    fn all_keep_up(&self) -> bool {
        let peers = self.raft.status().peers;
        peers.iter().all(|peer| {
            let is_away = peer.silent_ticks.is_none_or(|ticks| ticks > AWAY_TICKS);
            let is_excused = is_away || peer.snapshotting || peer.repairing;
            is_excused || peer.matched >= self.leases.proposed.index
        })
    }

    /// Sends one batch of lease requests, and adds the read that must confirm the leader.
    fn ask_leader(
        &mut self,
        leader: MemberId,
        questions: Vec<LeaseQuestion>,
        replies: Vec<LeaseReply>,
    ) {
        let term = self.raft.term();
        let (passed, barrier) = Reply::channel();
        // A leader of an older version relies on this member to check the lease afterward.
        match self.leads() || self.supports(leader, Protocol::CURRENT_LEASE_REPLIES) {
            true => self.reads.add_confirmation(passed, self.time.ms()),
            false => self.reads.add(passed, self.time.ms()),
        }

        let call = self.own.next_counter();
        let asked = LeaseBatch {
            term,
            since_ms: self.time.ms(),
            replies,
            answers: None,
            barrier,
        };
        self.leases.asked.insert(call, asked);

        if self.leads() {
            return self.receive_inquiry(leader, term, call, questions);
        }
        let message = PeerMessage::Leases {
            term,
            call,
            questions,
        };
        self.send(leader, message);
    }

    pub(super) fn tick_leases(&mut self) {
        let now_ms = self.time.ms();
        let election_ms = self.config.election_ms;
        let oldest_ms = now_ms.saturating_sub(election_ms);
        self.leases
            .asked
            .retain(|_, asked| !asked.is_lost(now_ms, election_ms));
        self.leases.inquiries.retain(|it| it.since_ms >= oldest_ms);

        self.follow_leases();
        self.checkpoint_leases();
    }

    /// Proposes the remaining times of the leases that are due. The entry is appended directly,
    /// because unlike a client's proposal it must not be retried in another term.
    fn checkpoint_leases(&mut self) {
        // The next lease checkpoint may be proposed once the previous one is committed.
        let may_overlap = self.leases.proposed.index <= self.raft.commit() && !self.has_committed();
        if self.awaits_checkpoint() && !may_overlap {
            return;
        }

        let now_ms = self.time.ms();
        let reader = self.store.reader();
        // Expire nothing during a `CORRUPT` alarm: this leader may be the damaged member.
        if reader
            .alarms()
            .iter()
            .any(|it| it.kind == AlarmKind::Corrupt)
        {
            self.leases.has_backlog = false;
            return;
        }

        let Some(timers) = self.leader_timers(self.raft.term()) else {
            return;
        };

        // An expiry deletes the lease's keys, so they count as work too.
        let mut due = Vec::new();
        let mut work = 0;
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

        // `seen` lets the state machine ignore the checkpoint of a lease that a later entry has
        // changed, such as a keep-alive that commits first.
        let seen = self.applied().index;
        let remaining = due.clone();
        let op = Op::Lease(LeaseOp::Checkpoint { seen, remaining });
        let command = Command {
            stamp_ms: self.time.stamp_ms(),
            ..Command::new(RequestId::default(), op)
        };

        if let Ok(entry) = self
            .raft
            .propose(&mut vec![command.encode()], &mut self.out)
        {
            self.leases.proposed = entry;
            self.leases.has_backlog = work >= CHECKPOINT_WORK_MAX;
            // The mirror of a live switch rejects the entry.
            let expired = due.iter().filter(|(_, ms)| *ms == 0 && reader.is_open());
            self.counts.leases_expired += expired.count() as u64;
        } else if let Some(timers) = &mut self.leases.timers {
            mark!("lease: a checkpoint cannot be proposed");
            due.into_iter().for_each(|(id, _)| timers.put_back(id));
        }
    }
}

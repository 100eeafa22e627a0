//! A member as a function: inputs and the time in, effects out.
//!
//! Whoever drives it hands in inputs and ticks, ends a turn, and carries out the effects: what is
//! to be persisted first, then messages, then applying. Must not know: threads, sockets, files,
//! clocks.
//!
//! Reading order: `input` and `effects`; `proposals`, `reads`, `calls`, `backlog` are who and what
//! waits; the rest is what is done about it.

mod announcing;
mod apply;
mod backlog;
mod batching;
mod calls;
mod changes;
mod comparison;
mod duties;
pub mod effects;
mod forward;
mod history;
pub mod input;
mod leadership;
mod lease_timers;
mod leases;
mod membership;
mod message_filter;
mod output;
mod proposals;
mod reads;
mod refusals;
mod repair;
pub mod snapshots;
mod verdict;
mod views;

use crate::config::Comparing;
use crate::core::announcing::Announcing;
use crate::core::backlog::{Backlog, Retained};
use crate::core::batching::Batching;
use crate::core::calls::Calls;
use crate::core::comparison::Comparison;
use crate::core::effects::{Counts, Effects};
use crate::core::input::Input;
use crate::core::leases::Leases;
use crate::core::proposals::{Forwarded, PROPOSALS_MAX, Proposals, Waiter};
use crate::core::reads::{READS_MAX, Reads};
use crate::core::verdict::{Said, Verdict};
use crate::ids;
use crate::peer::PeerMessage;
use crate::types::RequestError;
use quorate_base::incarnation::OwnIncarnation;
use quorate_kv::{self as kv, Member};
use quorate_raft::{
    EntryId, Envelope, LogIndex, MemberId, Message, Node, Output, PersistId, ReadError, RoleKind,
    Term,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A learner may vote when it holds all but this many committed entries (C13).
pub const PROMOTE_LAG_MAX: u64 = 1000;
/// Ticks in a heartbeat interval: finer than etcd's, so that election timeouts differ by more.
pub const TICKS_PER_HEARTBEAT: u64 = 2;
/// A request waits this long, plus two election timeouts, as in etcd.
const REQUEST_MS_MAX: u64 = 5000;
/// Election timeouts a request waits for somebody to lead: long enough for an ordinary election.
const LEADERLESS_ELECTIONS: u64 = 3;

pub struct CoreConfig {
    pub boot_nonce: u64,
    pub cluster_uuid: [u8; 16],
    pub cluster_id: u64,
    pub directory_id: [u8; 16],
    pub incarnation: u64,
    /// The same as peers are told of it.
    pub life: OwnIncarnation,
    pub epoch: u64,
    /// Name and client URLs to publish.
    pub name: String,
    pub client_urls: Vec<String>,
    pub election_ms: u64,
    pub tick_ms: u64,
    pub slow_apply_ms: u64,
    /// Applied entries kept in memory for followers that lag, and their bytes.
    pub catchup_entries: usize,
    pub catchup_bytes_max: usize,
    pub max_learners: usize,
    pub strict_reconfig_check: bool,
    pub comparison: Comparing,
}

#[derive(Debug, Default)]
struct Repairing {
    /// Where our own proposal stands in the log.
    proof: Option<LogIndex>,
    ending: bool,
}

/// A member that knows of damage to its history.
#[derive(Debug)]
struct Healing {
    ask_ms: u64,
    pause_ms: u64,
}

/// One member: Raft, the state machine, and who waits for what.
pub struct Core {
    config: CoreConfig,
    raft: Node,
    store: kv::Store,
    /// Another state is on its way into the place of `store`, which has ended.
    exchanging: bool,
    out: Output,
    effects: Effects,
    counts: Counts,
    now_ms: u64,
    /// The same time, finer.
    now_us: u64,
    /// What the machine takes for the time, ms since 1970: for what is proposed, and for nothing
    /// that is decided here.
    unix_ms: u64,
    to_apply: Backlog,
    /// Applying waits until the state on disk has caught up.
    apply_paused: bool,
    /// Wait until the persist they name is durable.
    after_persist: VecDeque<(PersistId, Envelope)>,
    /// Every persist up to here is durable.
    durable_persist: PersistId,
    proposals: Proposals,
    forwarded: Forwarded,
    batching: Batching,
    announcing: Announcing,
    /// The leader of this term takes nothing from us: it hands over, or has stepped down and we
    /// have not heard of its successor. It is asked again after a tick, not as fast as it refuses.
    refused_in: Option<Term>,
    reads: Reads,
    calls: Calls,
    leases: Leases,
    comparison: Comparison,
    retained: Retained,
    applied_term: Term,
    trimmed: LogIndex,
    /// The state may be durable up to here.
    allowed: LogIndex,
    released: LogIndex,
    /// The disk was told that everything up to here is committed.
    noted_commit: LogIndex,
    members: Arc<[Member]>,
    /// Peers that hear us, and since when.
    connected: BTreeMap<u64, u64>,
    /// When nobody was known to lead for the first time; `None` while somebody leads.
    leaderless_since_ms: Option<u64>,
    leader_since_ms: u64,
    /// This member's removal has been applied, or most of the others say so.
    removed: bool,
    /// It has been a voter in this start.
    was_voter: bool,
    /// What peers that were dialled say against this member.
    refusals: BTreeMap<u64, Said>,
    verdict: Verdict,
    /// Whose message was last not believed, and why.
    disbelieved: Option<(MemberId, &'static str)>,
    /// Who has last spoken of a term far ahead of ours.
    far_ahead: BTreeSet<MemberId>,
    stopping: bool,
    /// Counters of our own proposals, apart from those of the handle.
    next_own: u64,
    own: Option<u64>,
    /// Set while this member fetches again what it has lost.
    repair: Option<Repairing>,
    /// Set while damage to the history is known.
    healing: Option<Healing>,
}

/// Our own proposals count from here; those of clients never get so far.
const OWN_COUNTERS: u64 = 1 << 63;

impl Core {
    pub fn new(config: CoreConfig, raft: Node, store: kv::Store) -> Self {
        let members: Arc<[Member]> = store.reader().members().list().into();
        let applied = store.applied();
        // Names of reads, calls and proposals are never used twice, in any life of this member:
        // what was said to an earlier life answers nobody.
        let first = ids::first_counter(config.incarnation);
        let reads = Reads::new(first);
        let mut core = Self {
            comparison: Comparison::new(config.comparison.is_on()),
            config,
            raft,
            store,
            exchanging: false,
            out: Output::default(),
            effects: Effects {
                peers_changed: true,
                ..Effects::default()
            },
            to_apply: Backlog::default(),
            apply_paused: false,
            after_persist: VecDeque::new(),
            durable_persist: PersistId(0),
            proposals: Proposals::default(),
            forwarded: Forwarded::default(),
            batching: Batching::default(),
            announcing: Announcing::default(),
            refused_in: None,
            reads,
            calls: Calls::new(first),
            leases: Leases::default(),
            retained: Retained::default(),
            counts: Counts::default(),
            noted_commit: LogIndex(0),
            applied_term: applied.term,
            trimmed: LogIndex(0),
            allowed: LogIndex(0),
            released: LogIndex(0),
            members,
            connected: BTreeMap::new(),
            now_ms: 0,
            now_us: 0,
            unix_ms: 0,
            leaderless_since_ms: Some(0),
            leader_since_ms: 0,
            removed: false,
            was_voter: false,
            refusals: BTreeMap::new(),
            verdict: Verdict::TakePart,
            disbelieved: None,
            far_ahead: BTreeSet::new(),
            stopping: false,
            next_own: OWN_COUNTERS | first,
            own: None,
            repair: None,
            healing: None,
        };
        core.was_voter = core.votes();
        core.repair = core.raft.is_repairing().then(Repairing::default);
        let status = core.raft.status();
        core.retained = Retained::since(status.first, status.applied);
        core
    }

    pub fn config(&self) -> &CoreConfig {
        &self.config
    }

    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub fn store(&self) -> &kv::Store {
        &self.store
    }

    pub fn applied(&self) -> EntryId {
        self.store().applied()
    }

    pub fn leads(&self) -> bool {
        self.raft.role() == RoleKind::Leader
    }

    pub fn id(&self) -> u64 {
        self.raft.id().0
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub fn is_removed(&self) -> bool {
        self.removed
    }

    /// Whether this directory must never take part again.
    pub fn is_stale(&self) -> bool {
        self.verdict == Verdict::Stale
    }

    /// Whether a read that comes now need not wait for the end of another round.
    pub fn has_room_for_reads(&self) -> bool {
        self.reads.has_room()
    }

    pub fn take_counts(&mut self) -> Counts {
        let counts = std::mem::take(&mut self.counts);
        Counts {
            proposals_pending: self.proposals.len(),
            history_damaged: self.healing.is_some(),
            ..counts
        }
    }

    pub fn input(&mut self, input: Input) {
        match input {
            Input::Propose {
                counter,
                command,
                reply,
            } => match self.check_serves(self.is_overloaded()) {
                Ok(()) => {
                    let waiter = Waiter::Client(reply);
                    self.proposals.add(counter, command, waiter, self.now_ms);
                }
                Err(error) => reply.send(Err(error)),
            },
            Input::Read { reply } => match self.check_serves(self.reads.len() >= READS_MAX) {
                Ok(()) => self.reads.add(reply, self.now_ms),
                Err(error) => reply.send(Err(error)),
            },
            Input::Lease { question, reply } => match self.check_serves(false) {
                Ok(()) => self.leases.ask(question, reply),
                Err(_) => reply.send(None),
            },
            Input::Admin(call) => self.admin(call),
            Input::Messages { from, messages } => {
                self.counts.received += messages.len() as u64;
                for message in messages {
                    if !self.is_cut_off() {
                        self.peer_message(from, message);
                    }
                }
            }
            Input::ForwardRefused {
                from,
                term,
                why,
                counters,
            } => {
                let why = self.why_refused(term, why);
                self.refuse_forward(from, term, why, counters);
            }
            Input::PeerRefused { member, by, why } => {
                if member == self.id() {
                    self.refused(by, why);
                }
            }
        }
    }

    /// A snapshot transfer to a peer has ended: the last index it contained, if it got there.
    pub fn snapshot_sent(&mut self, to: u64, outcome: Result<LogIndex, ()>) {
        let to = MemberId(to);
        self.raft.snapshot_sent(to, outcome, &mut self.out);
    }

    fn check_serves(&self, is_full: bool) -> Result<(), RequestError> {
        if self.stopping {
            Err(RequestError::Stopped)
        } else if self.repair.is_some() {
            Err(RequestError::Repairing)
        } else if self.is_cut_off() {
            Err(RequestError::Doubted)
        } else if is_full {
            Err(RequestError::TooManyRequests)
        } else {
            Ok(())
        }
    }

    fn is_overloaded(&self) -> bool {
        self.proposals.len() >= PROPOSALS_MAX
            || self.to_apply.is_long()
            || self.store().log().is_over_limit()
    }

    fn peer_message(&mut self, from: u64, message: PeerMessage) {
        match message {
            PeerMessage::Raft(envelope) => {
                let is_heard = !self.exchanging || self.is_of_leader(&envelope);
                if is_heard && self.believes(&envelope) && self.has_room_for(&envelope.message) {
                    self.raft.step(envelope, &mut self.out);
                } else {
                    self.counts.dropped += 1;
                }
            }
            PeerMessage::Forward { term, commands } => self.take_forward(from, term, commands),
            PeerMessage::ForwardRefused {
                term,
                why,
                counters,
            } => self.forward_refused(from, term, why, counters),
            PeerMessage::Call { call, request } => self.remote_call(from, call, request),
            PeerMessage::CallReply { call, outcome } => self.call_reply(from, call, outcome),
            PeerMessage::Ping { sent_ns } => self.send(from, PeerMessage::Pong { sent_ns }),
            PeerMessage::Pong { .. } => {}
            PeerMessage::Watched => self.tell_commits_at_once(from, 2 * self.config.election_ms),
            PeerMessage::Leases {
                term,
                call,
                questions,
            } => {
                let answers = self.answer_leases(term, questions);
                self.send(from, PeerMessage::LeasesReply { call, answers });
            }
            PeerMessage::LeasesReply { call, answers } => self.leases.answered(call, answers),
            PeerMessage::Compare { index, digest } => self.comparison.ask(from, index, digest),
            PeerMessage::Compared { is_equal } => self.compared(from, is_equal),
            PeerMessage::HistoryWanted { at_least } => self.history_wanted(from, at_least),
        }
    }

    /// Entries that could only wait to be applied are not taken. Raft sends them again, and its
    /// heartbeats go on.
    fn has_room_for(&self, message: &Message) -> bool {
        let appends = matches!(message, Message::Append { entries, .. } if !entries.is_empty());
        !(appends && self.to_apply.is_full())
    }

    fn send(&mut self, to: u64, message: PeerMessage) {
        self.effects.send.push((to, message));
    }

    /// Says something to every peer that hears us, so that both ends notice a connection that is
    /// gone. The leader also hears whether clients watch here.
    pub fn ping(&mut self, sent_ns: u64, is_watched: bool) {
        let pings = self.connected.keys();
        let pings = pings.map(|peer| (*peer, PeerMessage::Ping { sent_ns }));
        self.effects.send.extend(pings);
        if let Some(leader) = self.raft.leader().filter(|_| is_watched && !self.leads()) {
            self.send(leader.0, PeerMessage::Watched);
        }
    }

    pub fn not_sent(&mut self, to: u64, message: PeerMessage) {
        self.connected.remove(&to);
        self.take_back(message);
    }

    fn take_back(&mut self, message: PeerMessage) {
        if let PeerMessage::Forward { term, commands } = message {
            let counters = commands.into_iter().map(|(counter, _)| counter);
            self.proposals.mark_unsent(counters, term);
        }
    }

    /// Every persist up to here is durable.
    pub fn persisted(&mut self, up_to: PersistId) {
        for id in self.durable_persist.0 + 1..=up_to.0 {
            self.raft.persisted(PersistId(id), &mut self.out);
        }
        self.durable_persist = self.durable_persist.max(up_to);
        // What was applied before it was durable here waits for this, and nothing may follow it.
        if self.allowed < self.applied().index {
            self.allow_durable();
        }
    }

    /// Lets the state on disk follow the log on disk (W10).
    fn allow_durable(&mut self) {
        self.allowed = self.raft.durable();
        self.store().log().allow_durable(self.allowed);
    }

    /// Moves the clock; [`Core::tick`] is separate, since time passes between ticks too.
    pub fn set_now_us(&mut self, now_us: u64) {
        (self.now_us, self.now_ms) = (now_us, now_us / 1000);
    }

    /// When a turn is wanted although nothing has arrived, apart from ticks.
    pub fn due_us(&self) -> Option<u64> {
        let due = [
            self.batching.due_us(),
            self.announcing.due_us(),
            self.leases.due_us(),
        ];
        due.into_iter().flatten().min()
    }

    /// What the machine takes for the time, ms since 1970.
    pub fn set_unix_ms(&mut self, unix_ms: u64) {
        self.unix_ms = unix_ms;
    }

    pub fn set_connected(&mut self, connected: BTreeMap<u64, u64>) {
        self.connected = connected;
    }

    pub fn tick(&mut self) {
        if !self.exchanging {
            self.raft.tick(&mut self.out);
            let is_idle = self.raft.role() == RoleKind::Follower && !self.is_repairing();
            // It has nobody to wait for.
            if is_idle && self.votes() && self.is_only_voter() {
                self.raft.campaign(&mut self.out);
            }
        }
        self.refused_in = None;
        self.weigh_refusals();
        match (self.raft.leader(), self.leaderless_since_ms) {
            (None, None) => self.leaderless_since_ms = Some(self.now_ms),
            (Some(_), Some(_)) => self.leaderless_since_ms = None,
            (None, Some(_)) | (Some(_), None) => {}
        }
        let election_ms = self.config.election_ms;
        let ms_max = REQUEST_MS_MAX + 2 * election_ms;
        let leaderless = self.leaderless_since_ms.is_some();
        let unsent_ms_max = leaderless.then_some(LEADERLESS_ELECTIONS * election_ms);
        let timeout = self.timeout_error();
        let failed = self
            .proposals
            .expire(self.now_ms, ms_max, unsent_ms_max, &timeout);
        self.counts.proposals_failed += failed as u64;
        self.reads
            .expire(self.now_ms, ms_max, unsent_ms_max, &timeout);
        self.expire_calls(ms_max);
        self.promote_late_voter();
        self.propose_own();
        self.tick_leases();
        self.tick_comparison();
        self.maybe_release();
        let commit = self.raft.durable_commit();
        if commit.index > self.noted_commit {
            self.noted_commit = commit.index;
            self.effects.commit = Some(commit);
        }
    }

    /// Which of etcd's three texts a request gets that began a full deadline ago.
    fn timeout_error(&self) -> RequestError {
        let began = self
            .now_ms
            .saturating_sub(REQUEST_MS_MAX + 2 * self.config.election_ms);
        if self.leader_since_ms > began {
            return RequestError::TimeoutLeaderFailure;
        }
        if !self.reaches_quorum() {
            return RequestError::TimeoutConnectionLost;
        }
        RequestError::Timeout
    }

    fn leader_changed(&mut self) {
        self.leader_since_ms = self.now_ms;
        self.leaderless_since_ms = self.raft.leader().is_none().then_some(self.now_ms);
    }

    /// Ends the intake of a turn: everything unsent goes to the log or to the leader, and all
    /// waiting reads become one round.
    pub fn end_intake(&mut self) {
        if self.leads() {
            self.propose_batch();
        } else {
            self.batching = Batching::default();
            self.refuse_forwarded();
            self.forward_unsent();
        }
        self.end_confirmed_rounds();
        self.flush_leases();
        if let Some(round) = self.reads.next_round() {
            match self.raft.read(round, &mut self.out) {
                Ok(()) => {
                    self.counts.reads += self.reads.begin(round, self.now_ms);
                }
                // They wait for a leader, or for room.
                Err(ReadError::NoLeader | ReadError::TooManyReads) => {}
            }
        }
        self.advance_calls();
    }

    pub fn fail_all(&mut self, error: &RequestError) {
        self.proposals.fail_all(error);
        self.reads.fail_all(error);
        self.fail_calls(error);
    }
}

#[cfg(test)]
pub mod tests;

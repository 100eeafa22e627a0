//! The single-threaded core of a member: it receives inputs and the time, and returns effects.
//!
//! In each event-loop iteration (*turn*), the driver passes in inputs and ticks, and carries out
//! the effects in order: writes to the log, then messages, then applying. Requests take these paths
//! through the core:
//!
//! ```text
//! write ─▶ proposals ─▶ forward ─▶ Raft commits ─▶ backlog ─▶ apply ─▶ response
//! read ──▶ reads ─▶ Raft confirms a read floor ─▶ apply reaches it ─▶ response
//! ```
//!
//! The core starts no thread, opens no socket and reads no clock. It is not a pure function,
//! because it owns the state machine, which reads the disk, and it completes requests through
//! channels.
//!
//! Start with `input` and `effects`. `proposals`, `reads`, `calls` and `backlog` hold pending work.

mod announcing;
mod apply;
mod backlog;
mod calls;
mod catch_up;
mod changes;
mod comparison;
mod damage;
mod disk_health;
mod dispute;
mod duties;
pub mod effects;
mod failover;
mod feature_level;
mod forward;
mod history;
pub mod input;
mod leader;
mod leadership;
mod lease_timers;
mod leases;
mod membership;
mod message_filter;
mod output;
mod peers;
mod persistence;
mod proposals;
mod reads;
mod refusals;
mod repair;
mod resources;
pub mod retention;
mod serving;
pub mod snapshots;
mod stalled_moves;
mod tickets;
mod time;
mod verdict;
mod views;

use crate::cluster_clock::Reading;
use crate::config::Comparing;
use crate::core::announcing::Announcing;
use crate::core::apply::ApplyState;
use crate::core::backlog::Backlog;
use crate::core::calls::Calls;
use crate::core::comparison::Comparison;
use crate::core::dispute::Dispute;
use crate::core::duties::OwnProposals;
use crate::core::effects::{Counts, Effects};
pub use crate::core::failover::ElectionCause;
use crate::core::failover::Failover;
use crate::core::feature_level::FeatureLevels;
use crate::core::history::Healing;
pub use crate::core::history::RepairProgress;
use crate::core::input::Input;
use crate::core::leader::LeaderTracker;
use crate::core::leases::Leases;
use crate::core::message_filter::MessageFilter;
pub use crate::core::peers::Connection;
use crate::core::persistence::Persistence;
use crate::core::proposals::{Forwarded, PROPOSALS_MAX, Proposals, Waiter};
use crate::core::reads::{READS_MAX, Reads};
use crate::core::refusals::Refusals;
use crate::core::repair::Repairing;
use crate::core::retention::Retention;
use crate::core::serving::ServingWatch;
use crate::core::tickets::{AcceptedInTerm, Tickets};
use crate::core::time::Time;
use crate::core::verdict::Verdict;
use crate::ids;
use crate::peer::Capabilities;
use crate::serving::Serving;
use crate::types::RequestError;
use quorate_base::feature_level::FeatureLevel;
use quorate_base::incarnation::OwnIncarnation;
use quorate_kv::{self as kv, Member};
use quorate_raft::{EntryId, LogIndex, MemberId, Node, Output, ReadError, RoleKind};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A learner may be promoted when it lacks at most this many committed entries (C13).
pub const PROMOTE_LAG_MAX: u64 = 1000;
/// Ticks in a heartbeat interval: finer than etcd's, so that election timeouts differ by more.
pub const TICKS_PER_HEARTBEAT: u64 = 2;
/// A request waits this long, plus two election timeouts, as in etcd.
const REQUEST_MS_MAX: u64 = 5000;
/// How many election timeouts a read waits for a leader. This covers an ordinary election. Clients
/// repeat a failed read, but not a failed write, so a write waits for as long as any request.
const LEADERLESS_ELECTIONS: u64 = 3;

pub struct CoreConfig {
    pub boot_nonce: u64,
    pub cluster_uuid: [u8; 16],
    pub cluster_id: u64,
    pub directory_id: [u8; 16],
    pub incarnation: u64,
    /// This data directory's ID and start counter, by which peers detect a stale copy.
    pub life: OwnIncarnation,
    pub epoch: u64,
    pub name: String,
    pub client_urls: Vec<String>,
    pub election_ms: u64,
    pub tick_ms: u64,
    pub slow_apply_ms: u64,
    /// The number of applied entries that are kept for followers that are down.
    pub catchup_entries: usize,
    /// The memory budget for those entries. The older ones are only on disk.
    pub catchup_bytes_max: usize,
    pub limits: crate::Limits,
    pub max_learners: usize,
    pub strict_reconfig_check: bool,
    pub comparison: Comparing,
    pub capabilities: Capabilities,
    /// The feature level in the identity file. A state that is being rebuilt may have a lower one.
    pub recorded_level: FeatureLevel,
    /// Whether this process has created the cluster.
    pub is_new_cluster: bool,
    pub rollback_window_ms: u64,
    /// The serving state while the data directory was being opened.
    pub serving: Serving,
}

/// One member: Raft, the state machine, and the requests that wait for them.
///
/// Each component keeps its fields private to its own file.
pub struct Core {
    config: CoreConfig,
    raft: Node,
    store: kv::Store,
    time: Time,

    // The output of the current event-loop iteration.
    out: Output,
    effects: Effects,
    counts: Counts,

    // Pending client requests.
    proposals: Proposals,
    tickets: Tickets,
    forwarded: Forwarded,
    accepted: AcceptedInTerm,
    own: OwnProposals,
    reads: Reads,
    calls: Calls,
    leases: Leases,
    stalled_moves: stalled_moves::Deadlines,

    // Log entries, from their write to the WAL until their deletion.
    persistence: Persistence,
    announcing: Announcing,
    to_apply: Backlog,
    /// The applied index at the last tick, and how long it has waited there for the revision log.
    flush_wait: (LogIndex, u64),
    applying: ApplyState,
    retention: Retention,

    // The state of peers and elections.
    members: Arc<[Member]>,
    /// The peers that receive our messages.
    connected: BTreeMap<MemberId, Connection>,
    leader: LeaderTracker,
    /// The leader whose exit has been reported, until this member can act on that.
    exited_leader: Option<MemberId>,
    failover: Option<Failover>,
    /// Why this member has started its latest election.
    election_cause: ElectionCause,
    filter: MessageFilter,
    refusals: Refusals,
    comparison: Comparison,
    dispute: Dispute,
    levels: FeatureLevels,
    resources: resources::ResourceWatch,

    // The phase of this member.
    progress: catch_up::Progress,
    serving: ServingWatch,
    /// Whether the state machine is closed because a snapshot is about to replace it.
    exchanging: bool,
    /// This member's removal has been applied, or a majority of the other voters reports it.
    removed: bool,
    /// Whether this member has been a voter at any time since it started.
    was_voter: bool,
    /// Whether a planned stop has begun. Requests are accepted until `stopping` is set too.
    leaving: bool,
    stopping: bool,
    /// Whether a leader has proved a loss, which the driver has not recorded yet.
    has_proof_of_loss: bool,
    /// Set while this member fetches data that it has lost.
    repair: Option<Repairing>,
    /// Set while the revision log is known to be damaged.
    healing: Option<Healing>,
}

impl Core {
    pub fn new(config: CoreConfig, raft: Node, store: kv::Store) -> Self {
        // Read, call and proposal IDs are unique across restarts, so that a late response to an
        // earlier process matches no current request.
        let first_counter = ids::first_counter(config.incarnation);
        let mut core = Self {
            time: Time::default(),
            out: Output::default(),
            effects: Effects {
                peers_changed: true,
                ..Effects::default()
            },
            counts: Counts::default(),
            proposals: Proposals::default(),
            tickets: Tickets::new(first_counter),
            forwarded: Forwarded::default(),
            accepted: AcceptedInTerm::default(),
            own: OwnProposals::new(first_counter),
            reads: Reads::new(first_counter),
            calls: Calls::new(first_counter),
            leases: Leases::default(),
            stalled_moves: stalled_moves::Deadlines::new(),
            persistence: Persistence::new(),
            announcing: Announcing::default(),
            flush_wait: (LogIndex(0), 0),
            to_apply: Backlog::new(config.limits.log_bytes),
            applying: ApplyState::new(store.applied().term),
            retention: Retention::new(),
            members: store.reader().members().list().into(),
            connected: BTreeMap::new(),
            leader: LeaderTracker::default(),
            exited_leader: None,
            failover: None,
            election_cause: ElectionCause::Request,
            filter: MessageFilter::default(),
            refusals: Refusals::new(),
            comparison: Comparison::default(),
            dispute: Dispute::default(),
            levels: FeatureLevels::new(config.recorded_level, config.is_new_cluster),
            resources: resources::ResourceWatch::default(),
            progress: catch_up::Progress::new(&raft),
            serving: ServingWatch::new(config.serving),
            exchanging: false,
            removed: false,
            was_voter: false,
            leaving: false,
            stopping: false,
            has_proof_of_loss: false,
            repair: raft.is_repairing().then(Repairing::default),
            healing: None,
            config,
            raft,
            store,
        };

        core.was_voter = core.votes();
        core.follow_feature_level();
        core.set_capabilities(std::iter::empty());
        core.probe();
        core
    }

    pub fn config(&self) -> &CoreConfig {
        &self.config
    }

    pub fn now_ms(&self) -> u64 {
        self.time.ms()
    }

    pub fn session_time(&self) -> kv::auth::SessionTime {
        self.time.session_time()
    }

    pub const fn is_exchanging(&self) -> bool {
        self.exchanging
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

    pub fn id(&self) -> MemberId {
        self.raft.id()
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub fn is_removed(&self) -> bool {
        self.removed
    }

    /// Returns whether this data directory is permanently barred from the cluster.
    pub fn is_stale(&self) -> bool {
        self.refusals.verdict() == Verdict::Stale
    }

    /// Returns whether a new read can start a ReadIndex round now, without waiting for one to end.
    pub fn has_room_for_reads(&self) -> bool {
        self.reads.has_room()
    }

    pub fn take_counts(&mut self) -> Counts {
        let counts = std::mem::take(&mut self.counts);
        Counts {
            proposals_pending: self.proposals.len(),
            ..counts
        }
    }

    pub fn input(&mut self, input: Input) {
        match input {
            Input::Propose {
                counter,
                command,
                proposer,
                reply,
            } => match self.check_serves(self.is_overloaded()) {
                // Once committed, such a command would block all later ones.
                Ok(()) if self.is_healing() && self.store.would_wait(&command) => {
                    reply.send(Err(RequestError::Repairing));
                }
                Ok(()) => {
                    let waiter = Waiter::Client(reply);
                    self.proposals
                        .add(counter, command, proposer, waiter, self.time.ms());
                }
                Err(error) => reply.send(Err(error)),
            },
            Input::Read { reply } => match self.check_serves(self.reads.len() >= READS_MAX) {
                Ok(()) => self.reads.add(reply, self.time.ms()),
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
                    // A member whose data directory is in doubt must look partitioned (N9).
                    if !self.is_cut_off() {
                        self.peer_message(from, message);
                    }
                }
            }
            Input::ForwardRefused {
                from,
                term,
                why,
                tickets,
            } => {
                let why = self.why_refused(term, why);
                self.refuse_forward(from, term, why, tickets);
            }
            Input::Leave => self.leave(),
            Input::PeerDown { peer } => self.peer_down(peer),
            Input::PeerRefused { member, by, why } => {
                // Ignore a rejection of the member that this node was before it rejoined.
                if member == self.id() {
                    self.refused(by, why);
                }
            }
        }
    }

    /// Reports the end of a snapshot transfer. On success, `outcome` is the snapshot's last index.
    pub fn snapshot_sent(&mut self, to: MemberId, outcome: Result<LogIndex, ()>) {
        self.raft.snapshot_sent(to, outcome, &mut self.out);
    }

    /// Returns the reason why a new request must be rejected, if there is one. `is_full` tells
    /// whether the queue for that kind of request is full.
    fn check_serves(&self, is_full: bool) -> Result<(), RequestError> {
        if self.stopping {
            Err(RequestError::Stopped)
        } else if self.repair.is_some() {
            Err(RequestError::Repairing)
        } else if self.is_cut_off() {
            Err(RequestError::Doubted)
        } else if self.is_disputed() {
            Err(RequestError::Diverged)
        } else if is_full {
            Err(RequestError::TooManyRequests)
        } else {
            Ok(())
        }
    }

    /// Returns whether new proposals must be rejected, because too many are pending, or because
    /// applying or flushing lags.
    fn is_overloaded(&self) -> bool {
        // A short wait for a flush only delays writes, which the write window bounds.
        let (_, waited_ms) = self.flush_wait;
        let is_flush_late =
            waited_ms >= self.config.election_ms && self.store().log().is_over_memory_limit();
        self.proposals.len() >= PROPOSALS_MAX || self.to_apply.is_long() || is_flush_late
    }

    fn update_flush_wait(&mut self) {
        let (before, waited_ms) = self.flush_wait;
        let applied = self.applied().index;
        self.flush_wait = match applied == before && self.store().log().is_over_memory_limit() {
            true => (applied, waited_ms + self.config.tick_ms),
            false => (applied, 0),
        };
    }

    /// Sets the monotonic time. Timeouts counted in ticks advance only with [`Core::tick`].
    pub fn set_now_us(&mut self, now_us: u64) {
        self.time.set_us(now_us);
    }

    /// Returns when the event loop must run next, apart from ticks, even if no input arrives.
    pub fn due_us(&self) -> Option<u64> {
        let due = [
            self.announcing.due_us(),
            self.leases.due_us(),
            self.failover.as_ref().and_then(Failover::due_us),
        ];
        due.into_iter().flatten().min()
    }

    /// Sets the wall clock time for this event-loop iteration.
    pub fn set_reading(&mut self, reading: Reading) {
        self.time.set_reading(reading, self.store.last_change_ms());
    }

    /// Advances Raft by one tick, expires requests, and runs the periodic tasks.
    pub fn tick(&mut self) {
        // Raft's timers stop while the state is being replaced, so that no campaign starts.
        if !self.exchanging {
            self.raft.tick(&mut self.out);
            let is_intact_follower = self.raft.role() == RoleKind::Follower && !self.is_repairing();
            // A sole voter does not need to wait for an election timeout.
            if is_intact_follower && self.votes() && self.is_only_voter() {
                self.raft.campaign(&mut self.out);
            }
        }

        self.leader.tick();
        self.applying.retry();
        self.update_flush_wait();
        self.progress.tick(self.raft.leader().is_some());
        self.weigh_refusals();

        // Fail the requests that have waited too long.
        let election_ms = self.config.election_ms;
        let timeout_ms = REQUEST_MS_MAX + 2 * election_ms;
        let is_leaderless = self.raft.leader().is_none();
        let leaderless_ms_max = is_leaderless.then_some(LEADERLESS_ELECTIONS * election_ms);
        let timeout = self.timeout_error();
        let failed = self.proposals.expire(self.time.ms(), timeout_ms, &timeout);
        self.counts.proposals_failed += failed as u64;
        self.reads
            .expire(self.time.ms(), timeout_ms, leaderless_ms_max, &timeout);

        self.check_forwarded();
        if self.is_probe_urgent() {
            self.probe();
        }

        self.expire_calls(timeout_ms);
        self.tick_feature_level(timeout_ms, &timeout);

        // These tasks may propose entries. A follower proposes only its name and URLs.
        self.start_history();
        self.promote_intended_voter();
        self.undo_stalled_moves();
        self.publish_name_and_urls();
        self.correct_time();
        self.tick_leases();

        self.tick_comparison();
        self.tick_dispute();

        // Tell the WAL which entries it may delete, and which are committed.
        self.maybe_release();
        self.note_commit();
    }

    /// Returns which of etcd's three timeout errors applies to a request that expires now.
    fn timeout_error(&self) -> RequestError {
        let began_ms = self
            .time
            .ms()
            .saturating_sub(REQUEST_MS_MAX + 2 * self.config.election_ms);
        if self.leader.has_changed_since(began_ms) {
            return RequestError::TimeoutLeaderFailure;
        }
        if !self.reaches_quorum() {
            return RequestError::TimeoutConnectionLost;
        }
        RequestError::Timeout
    }

    /// Ends the input phase of an event-loop iteration. Unsent proposals are appended or forwarded
    /// to the leader, and all waiting reads start one ReadIndex round.
    pub fn end_intake(&mut self) {
        self.advance_failover();
        self.update_receipts();

        if self.leads() {
            self.propose_batch();
        } else {
            self.refuse_forwarded();
            self.forward_unsent();
        }

        // Only one read round is in flight at a time, so end the confirmed one first. Lease
        // requests come next, because they add reads to the round that starts below.
        self.end_confirmed_rounds();
        self.flush_leases();

        self.progress.note_leader(self.raft.leader().is_some());

        if let Some(round) = self.reads.next_round() {
            match self.raft.read(round, &mut self.out) {
                Ok(()) => {
                    self.counts.reads += self.reads.begin(round, self.time.ms());
                }
                // The reads wait until there is a leader, or Raft can accept more reads.
                Err(ReadError::NoLeader | ReadError::TooManyReads) => {}
            }
        }

        self.advance_calls();
        self.calls.end_needless_drain();
    }

    pub fn fail_all(&mut self, error: &RequestError) {
        self.proposals.fail_all(error);
        self.reads.fail_all(error);
        self.fail_calls(error);
        self.levels.fail_all(error);
    }
}

#[cfg(test)]
pub mod tests;

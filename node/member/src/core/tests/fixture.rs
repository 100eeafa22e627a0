//! A core without threads, log or network. The test acts as its disk, clock and peers.

use crate::RequestError;
use crate::config::InitialMember;
use crate::core::input::{Input, Proposer};
use crate::core::{Core, CoreConfig};
use crate::lifecycle::genesis;
use crate::peer::PeerMessage;
use crate::reply::{Answer, Reply};
use quorate_base::env::real::RealDisk;
use quorate_base::incarnation::OwnIncarnation;
use quorate_kv::{Applied, Command, Op, Put, RequestId, Store};
use quorate_raft::{
    Config, Entry, EntryId, Envelope, HardState, LogIndex, MemberId, Message, Node, Payload,
    PersistId, Restored, RoleKind, Term,
};
use quorate_storage::revision_log::{Flushed, Options};
use std::sync::Arc;

const BOOT_NONCE: u64 = 99;

/// A core under test, with the messages that it has sent.
pub struct TestCore {
    pub core: Core,
    /// Its peers' IDs.
    pub peers: Vec<MemberId>,
    /// The messages that it has sent, with their recipients.
    pub sent: Vec<(MemberId, PeerMessage)>,
    counter: u64,
    pub root: tempfile::TempDir,
}

impl TestCore {
    /// Creates a member of a cluster of `voters` that has applied its first entry. Its state
    /// becomes durable only when the test calls `flush`.
    pub fn of(voters: usize, tail_bytes_max: u64) -> Self {
        Self::restored(voters, tail_bytes_max, |_, _| {})
    }

    /// Like `of`, for a member that starts with further entries in its log, and with this commit
    /// index. `later` returns the entries for the member's ID.
    pub fn with_log(
        voters: usize,
        tail_bytes_max: u64,
        later: impl FnOnce(u64) -> Vec<Entry>,
        commit: LogIndex,
    ) -> Self {
        Self::restored(voters, tail_bytes_max, |id, restored| {
            restored.entries.extend(later(id));
            restored.commit = commit;
        })
    }

    /// Like `of`, but `change` gets the member's ID, and edits what the start has found on disk.
    pub fn restored(
        voters: usize,
        tail_bytes_max: u64,
        change: impl FnOnce(u64, &mut Restored),
    ) -> Self {
        let root = tempfile::tempdir().unwrap();
        let urls = |number| format!("http://127.0.0.1:{number}");
        let list: Vec<InitialMember> = (1..=voters)
            .map(|number| InitialMember {
                name: format!("m{number}"),
                peer_url: urls(number),
            })
            .collect();
        let new = genesis::from_static_list("m1", &[urls(1)], &list, "lone").unwrap();
        let options = Options {
            tail_bytes_max,
            background: false,
            ..Options::default()
        };
        let disk = Arc::new(RealDisk::new(root.path()));
        let (store, _) = Store::open(disk, "history", options).unwrap();
        let first = new.first_entry.clone().unwrap();
        let peers = match &first.payload {
            Payload::Membership { membership, .. } => membership.voters.iter().copied(),
            Payload::Empty | Payload::Command(_) => panic!("the first entry is a membership"),
        };
        let peers = peers.filter(|id| id.0 != new.member_id).collect();
        let mut restored = Restored {
            hard_state: HardState {
                term: Term(1),
                vote: None,
            },
            entries: vec![first],
            commit: LogIndex(1),
            ..Restored::default()
        };
        change(new.member_id, &mut restored);
        let raft = Node::new(raft_config(MemberId(new.member_id)), restored).unwrap();
        let core = Core::new(core_config(&new), raft, store);
        let mut lone = Self {
            core,
            peers,
            sent: Vec::new(),
            counter: 0,
            root,
        };
        lone.turn();
        lone
    }

    /// Creates a sole voter that is the leader.
    pub fn leading(tail_bytes_max: u64) -> Self {
        let mut lone = Self::of(1, tail_bytes_max);
        for _ in 0..100 {
            lone.tick();
        }
        assert!(lone.core.leads(), "the only voter leads");
        lone
    }

    /// Creates one of three voters, elected in term 2. No peer has responded to it as the leader
    /// yet.
    pub fn elected() -> Self {
        let mut lone = Self::of(3, 1 << 20);
        let voter = lone.peers[0];
        while lone.core.raft.role() == RoleKind::Follower {
            lone.tick();
        }
        lone.hear_raft(voter, 2, Message::PreVoteResponse { granted: true });
        lone.hear_raft(voter, 2, Message::VoteResponse { granted: true });
        assert!(lone.core.leads(), "two of three have voted for it");
        lone
    }

    /// Runs one iteration of the event loop. Writes to the log are synced immediately.
    pub fn turn(&mut self) {
        self.core.end_intake();
        loop {
            let some = self.core.collect();
            let effects = self.core.take_effects();
            self.sent.extend(effects.send);
            if let Some(last) = effects.persist.last() {
                self.core.persisted(PersistId(last.id.0));
            }
            let more = self.core.apply(&mut |_, _| {}).unwrap();
            if !some && !more {
                return;
            }
        }
    }

    /// Advances the time by one tick, and runs the event loop once.
    pub fn tick(&mut self) {
        let now_ms = self.core.time.ms() + self.core.config.tick_ms;
        self.core.set_now_us(now_ms * 1000);
        self.core.tick();
        self.turn();
    }

    /// Proposes a put as a client would, and returns the receiver of its result.
    pub fn propose(&mut self, value: &[u8]) -> Answer<Result<Applied, RequestError>> {
        self.counter += 1;
        let (reply, answer) = Reply::channel();
        self.core.input(Input::Propose {
            counter: self.counter,
            command: put(BOOT_NONCE, self.counter, value),
            proposer: Proposer::AnyLeader,
            reply,
        });
        answer
    }

    /// Delivers a peer's message, and runs the event loop once.
    pub fn hear(&mut self, from: MemberId, message: PeerMessage) {
        let messages = vec![message];
        self.core.input(Input::Messages { from, messages });
        self.turn();
    }

    /// Delivers a Raft message from a member in `term`, and runs the event loop once.
    pub fn hear_raft(&mut self, from: MemberId, term: u64, message: Message) {
        let envelope = Envelope {
            from,
            to: self.core.raft.id(),
            term: Term(term),
            message,
        };
        self.hear(from, PeerMessage::Raft(envelope));
    }

    /// Returns the messages sent since the last call.
    pub fn take_sent(&mut self) -> Vec<(MemberId, PeerMessage)> {
        std::mem::take(&mut self.sent)
    }

    /// Makes the state durable as far as the log allows.
    pub fn flush(&mut self) {
        while self.core.store().log().flush_step().unwrap() == Flushed::Worked {}
    }
}

/// An encoded put.
pub fn put(member: u64, counter: u64, value: &[u8]) -> Arc<[u8]> {
    let put = Put {
        key: format!("key-{counter}").into(),
        value: value.to_vec().into(),
        ..Put::default()
    };
    let request = RequestId { member, counter };
    let op = Op::Put(put);
    Command::new(request, op).encode()
}

/// An entry with a command.
pub fn entry(term: u64, index: u64, command: &Arc<[u8]>) -> Entry {
    let id = EntryId {
        term: Term(term),
        index: LogIndex(index),
    };
    let payload = Payload::Command(Arc::clone(command));
    Entry { id, payload }
}

pub fn raft_config(id: MemberId) -> Config {
    Config {
        id,
        election_ticks: 10,
        heartbeat_ticks: 2,
        seed: 1,
        append_bytes_max: 1 << 20,
        inflight_appends_max: 64,
        inflight_bytes_max: 16 << 20,
        uncommitted_bytes_max: 64 << 20,
        pending_reads_max: 64,
        promote_lag_max: 1000,
    }
}

pub fn core_config(new: &genesis::NewMember) -> CoreConfig {
    CoreConfig {
        boot_nonce: BOOT_NONCE,
        cluster_uuid: new.cluster.uuid,
        cluster_id: new.cluster.id,
        directory_id: [1; 16],
        incarnation: 1,
        life: OwnIncarnation::new([1; 16], 1, BOOT_NONCE),
        epoch: 1,
        name: "m1".to_owned(),
        client_urls: Vec::new(),
        election_ms: 1000,
        tick_ms: 100,
        slow_apply_ms: 100,
        catchup_entries: 100,
        catchup_bytes_max: 1 << 20,
        limits: crate::Limits::default(),
        max_learners: 1,
        strict_reconfig_check: true,
        comparison: crate::config::Comparing::default(),
        capabilities: crate::peer::Capabilities::latest(),
        recorded_level: crate::FeatureLevel::FIRST,
        is_new_cluster: false,
        rollback_window_ms: 3_600_000,
        serving: crate::Serving::Starting,
    }
}

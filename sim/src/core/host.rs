//! A simulated member: the real Raft core, its store, and a driver that connects them.
//!
//! The driver is the minimum that the `Output` contract requires, not the production driver. It
//! makes no decisions about faults. The world calls it and delivers its messages.

use crate::core::machine::Machine;
use crate::core::options::{ELECTION_TICKS, Options};
use crate::core::store::{Durable, Store};
use quorate_raft::{
    Config, Envelope, LogIndex, MemberId, Node, Output, PersistId, ReadFloor, ReadId, ReadOutcome,
    SnapshotMeta, StartError, Term,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A member, running or not.
pub struct Host {
    pub id: MemberId,
    /// The state that survives crashes.
    pub store: Store,
    /// The incarnation, which counts the starts. Events for an earlier incarnation are ignored.
    pub life: u64,
    pub running: Option<Box<Running>>,
    /// Whether damage was found on its disk. It must not vote, so this simulation keeps it down.
    pub damaged: bool,
}

/// The process of a member.
pub struct Running {
    /// The Raft state machine under test.
    pub node: Node,
    /// The buffer for the Raft core's output, which is reused between calls.
    pub out: Output,
    pub machine: Machine,
    /// The in-memory log: everything that the core has asked to persist, whether durable or not.
    pub memory: Durable,
    /// All disk writes up to and including this one have been reported as durable.
    pub complete: PersistId,
    /// The disk writes that were reported as durable while an earlier one is still pending.
    pub scattered: BTreeSet<PersistId>,
    /// Outgoing messages, each held back until its disk write is durable.
    pub waiting: VecDeque<(PersistId, Envelope)>,
    /// Whether this follower reports entries that it has not synced yet. Old versions do not.
    pub sends_receipts: bool,
    /// The linearizable reads that the Raft core has not confirmed yet.
    pub reads: BTreeMap<ReadId, Registered>,
    /// The confirmed reads that wait for the state machine to reach their index.
    pub confirmed: Vec<(ReadId, LogIndex)>,
    /// The requests proposed since the last restart. Each is acknowledged when it is applied here.
    pub proposed: BTreeSet<u64>,
    /// The commit index at the last check.
    pub commit: LogIndex,
}

/// The state of the simulation when a read was registered.
#[derive(Clone, Copy, Debug)]
pub struct Registered {
    /// The highest index acknowledged before the read started. The read index must not be lower.
    pub due: LogIndex,
    /// The simulator's event sequence number when the read started.
    pub sequence: u64,
    /// The member's term when the read started, if it was the leader.
    pub led: Option<Term>,
}

/// The configuration of a member's core under these options.
#[must_use]
pub fn config(id: MemberId, options: &Options) -> Config {
    Config {
        id,
        election_ticks: ELECTION_TICKS,
        heartbeat_ticks: 1,
        seed: options.seed,
        append_bytes_max: if options.window < 8 { 64 } else { 64 * 1024 },
        inflight_appends_max: usize::try_from(options.window).expect("a small window"),
        inflight_bytes_max: 1 << 20,
        uncommitted_bytes_max: 4096.max(8 * usize::try_from(options.command_bytes).expect("small")),
        pending_reads_max: 64,
        promote_lag_max: 5,
    }
}

impl Host {
    /// Creates a member that has never run.
    #[must_use]
    pub fn new(id: MemberId, store: Store) -> Self {
        Self {
            id,
            store,
            life: 0,
            running: None,
            damaged: false,
        }
    }

    /// Starts the process from the durable state.
    ///
    /// # Errors
    /// If the core rejects the state that the store has recovered.
    pub fn start(&mut self, options: &Options) -> Result<(), StartError> {
        let durable = self.store.durable();
        let node = Node::new(config(self.id, options), durable.restored())?;
        self.life += 1;
        self.running = Some(Box::new(Running {
            commit: node.commit(),
            sends_receipts: (self.id.0 + self.life).is_multiple_of(3),
            node,
            out: Output::default(),
            machine: durable.machine.clone(),
            memory: durable.clone(),
            complete: PersistId(0),
            scattered: BTreeSet::new(),
            waiting: VecDeque::new(),
            reads: BTreeMap::new(),
            confirmed: Vec::new(),
            proposed: BTreeSet::new(),
        }));
        Ok(())
    }
}

impl Running {
    /// Reports a durable write to the Raft core, and returns the messages that may now be sent.
    pub fn persisted(&mut self, id: PersistId) -> Vec<Envelope> {
        self.node.persisted(id, &mut self.out);
        self.scattered.insert(id);
        while self.scattered.remove(&PersistId(self.complete.0 + 1)) {
            self.complete.0 += 1;
        }
        self.released()
    }

    /// Removes and returns the messages whose disk write, and every earlier one, is durable.
    pub fn released(&mut self) -> Vec<Envelope> {
        let mut free = Vec::new();
        while self
            .waiting
            .front()
            .is_some_and(|(id, _)| *id <= self.complete)
        {
            free.extend(self.waiting.pop_front().map(|(_, envelope)| envelope));
        }
        free
    }

    /// Processes the core's read results, and returns the confirmed reads with their read indexes.
    pub fn take_reads(&mut self, reads: Vec<ReadFloor>) -> Vec<(Registered, LogIndex)> {
        let mut ended = Vec::new();
        for read in reads {
            let Some(registered) = self.reads.remove(&read.read) else {
                continue;
            };
            match read.outcome {
                ReadOutcome::Floor(floor) => {
                    self.confirmed.push((read.read, floor));
                    ended.push((registered, floor));
                }
                ReadOutcome::Dropped => {}
            }
        }
        let applied = self.machine.applied;
        self.confirmed.retain(|(_, floor)| *floor > applied);
        ended
    }

    /// Returns the metadata for a snapshot at `index`, if the core still has it.
    #[must_use]
    pub fn meta_at(&self, index: LogIndex) -> Option<SnapshotMeta> {
        let (membership, membership_index) = self.node.membership_at(index)?;
        let term = self.memory.term_at(index)?;
        Some(SnapshotMeta {
            last: quorate_raft::EntryId { term, index },
            membership: membership.clone(),
            membership_index,
        })
    }
}

//! Tests WAL repair with real Raft cores and real logs on simulated disks.
//!
//! One member's disk corrupts entries that it had acknowledged, the leader is down, and a member
//! that never had those entries campaigns. No acknowledged entry may be lost, whatever is
//! corrupted. The damaged member must not vote for that member, and a completed repair
//! must survive a power loss.

use quorate_base::env::sim::{SimDisk, Tape};
use quorate_base::env::{Disk, OpenMode, Rng};
use quorate_raft::{
    Config, Entry, EntryId, Envelope, HardState, LogIndex, MemberId, Membership, Node, Output,
    Payload, Persist, PersistId, Repair, Restored, RoleKind, Term,
};
use quorate_storage::{Recovered, Verdict, Wal, WalOptions};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const DIR: &str = "wal";
const SEEDS: u64 = 150;
const MEMBERS: std::ops::RangeInclusive<u64> = 1..=3;

struct Member {
    disk: SimDisk,
    incarnation: u64,
    wal: Option<Wal>,
    node: Option<Node>,
    waiting: Vec<(PersistId, Envelope)>,
    applied: BTreeMap<u64, Entry>,
}

struct Cluster {
    members: BTreeMap<MemberId, Member>,
    network: VecDeque<Envelope>,
}

/// Returns the initial state of every member of a new cluster.
fn genesis() -> Persist {
    let voters = MEMBERS.map(MemberId);
    Persist {
        id: PersistId(0),
        hard_state: Some(HardState {
            term: Term(1),
            vote: None,
        }),
        entries: vec![Entry {
            id: EntryId {
                term: Term(1),
                index: LogIndex(1),
            },
            payload: Payload::Membership {
                membership: Membership::of_voters(voters).into(),
                context: Arc::from(&b""[..]),
            },
        }],
    }
}

fn options(id: MemberId, incarnation: u64) -> WalOptions {
    let mut options = WalOptions::new([id.0 as u8; 16], incarnation);
    options.segment_bytes = 8192;
    options.was_member = incarnation > 1;
    options
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let member = |id: u64| {
            let disk = SimDisk::new(seed * 7 + id);
            let door = Arc::new(disk.clone());
            let (mut wal, _) = Wal::open(door, DIR, options(MemberId(id), 1)).unwrap();
            wal.append(&[genesis()]).unwrap();
            wal.sync().unwrap();
            wal.note_idle().unwrap();
            drop(wal);
            let member = Member {
                disk,
                incarnation: 1,
                wal: None,
                node: None,
                waiting: Vec::new(),
                applied: BTreeMap::new(),
            };
            (MemberId(id), member)
        };
        let mut cluster = Self {
            members: MEMBERS.map(member).collect(),
            network: VecDeque::new(),
        };
        for id in MEMBERS {
            cluster.start(MemberId(id));
        }
        cluster
    }

    fn member(&mut self, id: MemberId) -> &mut Member {
        self.members.get_mut(&id).unwrap()
    }

    /// Simulates a power loss. Unsynced data may be kept, torn or lost.
    fn crash(&mut self, id: MemberId) {
        let member = self.member(id);
        member.node = None;
        member.wal = None;
        member.waiting.clear();
        member.disk.crash();
    }

    /// Starts a member from its disk, and returns whether WAL recovery found damage.
    fn start(&mut self, id: MemberId) -> Verdict {
        let member = self.member(id);
        member.incarnation += 1;
        let options = options(id, member.incarnation);
        let (wal, recovered) = Wal::open(Arc::new(member.disk.clone()), DIR, options).unwrap();
        let Recovered {
            hard_state,
            base,
            entries,
            commit,
            verdict,
            remains,
            ..
        } = recovered;
        let corrupt = verdict == Verdict::Corrupt;
        assert_eq!(corrupt, wal.is_repairing());
        let restored = Restored {
            hard_state,
            snapshot: base.unwrap_or_default(),
            entries,
            commit: commit.index,
            applied: LogIndex(0),
            repair: corrupt.then_some(Repair {
                state_is_lost: false,
                end: remains.end,
                remnants: remains.remnants,
            }),
        };
        let config = Config {
            id,
            election_ticks: 10,
            heartbeat_ticks: 2,
            seed: 3,
            append_bytes_max: 200,
            inflight_appends_max: 4,
            inflight_bytes_max: 1000,
            uncommitted_bytes_max: 1 << 20,
            pending_reads_max: 10,
            promote_lag_max: 0,
        };
        member.applied.clear();
        member.node = Some(Node::new(config, restored).unwrap());
        member.wal = Some(wal);
        verdict
    }

    /// Runs one step of a member, and processes its output: write, sync, report, send and apply.
    fn with(&mut self, id: MemberId, act: impl FnOnce(&mut Node, &mut Output)) {
        let member = self.members.get_mut(&id).unwrap();
        let (Some(node), Some(wal)) = (&mut member.node, &mut member.wal) else {
            return;
        };
        let mut out = Output::default();
        act(node, &mut out);
        loop {
            let Output {
                persist,
                messages,
                after_persist,
                apply,
                ..
            } = std::mem::take(&mut out);
            self.network.extend(messages);
            member.waiting.extend(after_persist);
            for entry in apply {
                member.applied.insert(entry.id.index.0, entry);
            }
            if persist.is_empty() {
                break;
            }
            wal.append(&persist).unwrap();
            wal.sync().unwrap();
            for write in persist {
                node.persisted(write.id, &mut out);
                let (free, kept) = std::mem::take(&mut member.waiting)
                    .into_iter()
                    .partition(|(waits_for, _)| *waits_for <= write.id);
                member.waiting = kept;
                let free: Vec<(PersistId, Envelope)> = free;
                self.network.extend(free.into_iter().map(|(_, said)| said));
            }
            wal.note_commit(node.durable_commit());
            wal.note_idle().unwrap();
        }
    }

    fn settle(&mut self) {
        let mut budget = 20_000;
        while let Some(envelope) = self.network.pop_front() {
            budget -= 1;
            assert!(budget > 0, "the members never stop talking: {envelope:?}");
            self.with(envelope.to, |node, out| node.step(envelope, out));
        }
    }

    fn tick(&mut self, ticks: u32) {
        for _ in 0..ticks {
            for id in MEMBERS {
                self.with(MemberId(id), Node::tick);
                self.end_restored(MemberId(id));
            }
            self.settle();
        }
    }

    /// Ends a repair that needs no proof, and loses power right afterward.
    fn end_restored(&mut self, id: MemberId) {
        let member = self.member(id);
        if member.node.as_ref().is_some_and(Node::is_restored) {
            member.wal.as_mut().unwrap().repaired().unwrap();
            self.crash(id);
            assert_ne!(self.start(id), Verdict::Corrupt, "the repair is forgotten");
        }
    }

    fn leader(&self) -> Option<MemberId> {
        let leads = |member: &Member| {
            let role = member.node.as_ref().map(Node::role);
            role == Some(RoleKind::Leader)
        };
        let mut leaders = self.members.iter().filter(|(_, member)| leads(member));
        leaders.next_back().map(|(id, _)| *id)
    }

    fn propose(&mut self, id: MemberId, command: &str) -> EntryId {
        let mut place = EntryId::default();
        self.with(id, |node, out| {
            place = node
                .propose(&mut vec![command.as_bytes().into()], out)
                .unwrap();
        });
        self.settle();
        place
    }

    fn applied(&self, id: MemberId) -> BTreeSet<Vec<u8>> {
        let command = |entry: &Entry| match &entry.payload {
            Payload::Command(command) => Some(command.to_vec()),
            Payload::Empty | Payload::Membership { .. } => None,
        };
        self.members[&id]
            .applied
            .values()
            .filter_map(command)
            .collect()
    }
}

/// Syncs all of a member's files, including the record that confirms its last WAL sync. Without
/// that record, corruption after a power failure would look like a torn write.
fn write_back(disk: &SimDisk) {
    for name in disk.files() {
        let file = Disk::open(disk, &name, OpenMode::Existing).unwrap();
        file.sync().unwrap();
    }
}

/// Flips a few bits in the used part of a member's log segments.
fn rot(disk: &SimDisk, rng: &mut Tape) {
    let segments: Vec<String> = Disk::list(disk, DIR)
        .unwrap()
        .into_iter()
        .filter(|name| name.ends_with(".wal"))
        .collect();
    for _ in 0..=rng.below(3) {
        let name = &segments[rng.below(segments.len() as u64) as usize];
        let path = format!("{DIR}/{name}");
        let bytes = disk.durable(&path).unwrap();
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) as u64;
        disk.flip_bit(&path, rng.below(8 * (used + 1)));
    }
}

/// Runs the scenario for one seed, and returns whether the log was found damaged.
fn history(seed: u64) -> bool {
    let one = MemberId(1);
    let two = MemberId(2);
    let three = MemberId(3);
    let mut rng = Tape::new(seed);
    let mut cluster = Cluster::new(seed);
    cluster.with(one, |node, out| node.campaign(out));
    cluster.settle();
    cluster.propose(one, "all three");
    // From here on, only the leader and member 3 store the acknowledged entries.
    cluster.crash(two);
    let writes = 1 + rng.next_u64() % 60;
    let mut last = EntryId::default();
    for write in 0..writes {
        last = cluster.propose(one, &format!("write {write}"));
    }
    let acknowledged = cluster.applied(one);
    assert_eq!(acknowledged.len() as u64, writes + 1);
    cluster.crash(one);
    write_back(&cluster.members[&three].disk);
    cluster.crash(three);
    rot(&cluster.members[&three].disk, &mut rng);
    cluster.start(two);
    let damaged = cluster.start(three) == Verdict::Corrupt;
    cluster.tick(60);
    if let Some(leader) = cluster.leader() {
        let node = cluster.member(leader).node.as_ref().unwrap();
        assert_eq!(node.term_at(last.index), Some(last.term), "seed {seed}");
        cluster.propose(leader, "later");
        // The damaged member may have voted, but counts toward a commit only after its repair.
        cluster.tick(10);
        let missing: Vec<_> = acknowledged
            .difference(&cluster.applied(leader))
            .cloned()
            .collect();
        assert!(
            missing.is_empty(),
            "seed {seed}: {leader} leads without {missing:?}"
        );
    } else {
        assert!(
            damaged,
            "seed {seed}: two intact members of three elect no leader"
        );
    }
    cluster.start(one);
    cluster.tick(60);
    let leader = cluster
        .leader()
        .unwrap_or_else(|| panic!("seed {seed}: there is no leader"));
    let proof = cluster.propose(leader, "proof");
    cluster.tick(10);
    if cluster.member(three).node.as_ref().unwrap().is_repairing() {
        repaired(&mut cluster, three, proof, seed);
    }
    // With member 1 down, the quorum depends on the previously damaged member again.
    cluster.crash(one);
    cluster.tick(60);
    let leader = cluster
        .leader()
        .unwrap_or_else(|| panic!("seed {seed}: no new leader was elected"));
    assert_ne!(leader, one);
    cluster.propose(leader, "last");
    for id in [two, three] {
        cluster.tick(4);
        let missing: Vec<_> = acknowledged
            .difference(&cluster.applied(id))
            .cloned()
            .collect();
        assert!(missing.is_empty(), "seed {seed}: {id} has lost {missing:?}");
    }
    damaged
}

/// Completes the repair as a member does, and loses power right afterward.
fn repaired(cluster: &mut Cluster, id: MemberId, proof: EntryId, seed: u64) {
    let member = cluster.member(id);
    let node = member.node.as_mut().unwrap();
    assert!(node.is_repairing(), "seed {seed}");
    assert!(
        node.durable() >= proof.index,
        "seed {seed}: {id} is not repaired"
    );
    assert_eq!(member.applied[&proof.index.0].id, proof, "seed {seed}");
    member.wal.as_mut().unwrap().repaired().unwrap();
    cluster.crash(id);
    assert_ne!(
        cluster.start(id),
        Verdict::Corrupt,
        "seed {seed}: the repair is forgotten"
    );
    cluster.tick(4);
}

#[test]
fn n5_corrupt_log_is_repaired_without_losing_acknowledged_entries() {
    let damaged = (0..SEEDS).filter(|seed| history(*seed)).count();
    assert!(
        damaged > SEEDS as usize / 3,
        "only {damaged} logs of {SEEDS} were damaged"
    );
}

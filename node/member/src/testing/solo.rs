//! A single member without Raft or a log, for testing the layers above it.
//!
//! It has a real inbox and state machine, and a status that the test can change.

use crate::core::input::{AdminCall, Input, Proposer};
use crate::driver::event::Event;
use crate::driver::shared::Shared;
use crate::driver::volume::Volume;
use crate::handle::Handle;
use crate::serving::Serving;
use crate::types::{CatchUp, MemberStatus, MembershipView, Phase, Role};
use arc_swap::{ArcSwap, ArcSwapOption};
use quorate_base::env::hooked::{HookedDisk, Hooks};
use quorate_base::env::locks::Mutex;
use quorate_base::env::real::{RealDisk, SystemClock};
use quorate_base::env::sim::SimDisk;
use quorate_base::env::{Clock, Disk};
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{Command, Compactor, Member, Op, RequestId, Store};
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_storage::revision_log::Options;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// Largest encoded request, bytes: small, so that tests reach it.
pub const REQUEST_BYTES_MAX: usize = 64 << 10;

/// The member's ID.
pub const MEMBER_ID: u64 = 0xcafe;

/// A fake single member that applies proposals directly, without Raft or a write-ahead log.
pub struct Solo {
    /// The handle to pass to the code under test.
    pub handle: Handle,
    /// While this is set, reads block, as they do without a quorum.
    pub hold_reads: Arc<AtomicBool>,
    /// The simulated disk whose free space the member reports.
    pub volume: SimDisk,
    /// The store's compactor. Compacted revisions are pruned only when the test runs it.
    pub compactor: Compactor,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    dir: tempfile::TempDir,
}

impl Solo {
    /// A member of a cluster of one.
    pub fn joined() -> Self {
        Self::start(true, |disk| disk)
    }

    /// A member of a cluster of one, whose history is on a disk with these hooks.
    pub fn hooked(hooks: Arc<impl Hooks>) -> Self {
        Self::start(true, |disk| HookedDisk::wrap(disk, hooks))
    }

    /// A node with an empty directory.
    pub fn unjoined() -> Self {
        Self::start(false, |disk| disk)
    }

    /// Changes the status that the node reports.
    pub fn change(&self, change: impl FnOnce(&mut MemberStatus)) {
        let mut status = MemberStatus::clone(&self.handle.status());
        change(&mut status);
        self.handle.shared.publish(status);
    }

    /// Raises the store's feature level, which no client may propose.
    pub async fn raise_feature_level(&self, level: FeatureLevel) {
        let request = RequestId {
            member: 1,
            counter: 0,
        };
        let command = Command::new(request, Op::RaiseFeatureLevel(level)).encode();
        let applied = self
            .handle
            .submit(request.counter, command, Proposer::AnyLeader, None)
            .await;
        applied.expect("the member is running");
    }

    /// Makes the member report that it has just lost its leader.
    pub fn lose_leader(&self) {
        let shared = &self.handle.shared;
        let now_ms = shared.now_ms().max(1);
        shared.leader_lost_ms.store(now_ms, Ordering::Relaxed);
        self.change(|status| status.leader = 0);
    }

    /// Like [`Self::lose_leader`], but the loss stays new however long a test takes.
    pub fn stay_early_in_an_outage(&self) {
        let shared = &self.handle.shared;
        shared.leader_lost_ms.store(u64::MAX, Ordering::Relaxed);
        self.change(|status| status.leader = 0);
    }

    /// Removes the state machine, as during a snapshot installation or after the member has exited.
    pub fn lose_state(&self) {
        self.handle.shared.reader.store(None);
    }

    /// Flips a bit of `text` in the stored history, once it is stored.
    pub fn damage(&self, text: &[u8]) {
        for _ in 0..1000 {
            for entry in std::fs::read_dir(self.dir.path().join("history"))
                .expect("the temporary directory is usable")
            {
                let path = entry.expect("the temporary directory is usable").path();
                let mut bytes = std::fs::read(&path).unwrap_or_default();
                let found = bytes.windows(text.len()).position(|window| window == text);
                if let Some(at) = found {
                    bytes[at] ^= 1;
                    std::fs::write(&path, bytes).expect("the temporary directory is usable");
                    return;
                }
            }
            std::thread::sleep(Duration::from_millis(10)); // poll interval
        }
        panic!("the history was not stored within 10 s");
    }

    fn start(joined: bool, wrap: impl FnOnce(Arc<dyn Disk>) -> Arc<dyn Disk>) -> Self {
        let dir = tempfile::tempdir().expect("the temporary directory is usable");
        let disk = wrap(Arc::new(RealDisk::new(dir.path())));
        disk.create_dir("history")
            .expect("the temporary directory is usable");
        let (store, _) = Store::open(disk, "history", Options::default())
            .expect("the temporary directory is usable");
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let volume = SimDisk::new(0);
        let reader = joined.then(|| Arc::new(store.reader()));
        let handle = Handle {
            shared: Arc::new(Shared {
                turns: Arc::default(),
                status: ArcSwap::from_pointee(status(joined)),
                serving: watch::Sender::new(status(joined).serving_and_clients()),
                reader: ArcSwapOption::new(reader),
                boot_nonce: 1,
                applied: Notify::new(),
                backup_hold: None,
                installed: ArcSwap::default(),
                damage: ArcSwapOption::empty(),
                lacks_state: false.into(),
                time: Mutex::default(),
                backup_reports: Mutex::default(),
                health_reports: Mutex::default(),
                pace: Mutex::default(),
                wants_turn: false.into(),
                is_watched: false.into(),
                ticks: AtomicU64::new(0),
                leader_lost_ms: 0.into(),
                resized_bytes: 0.into(),
                feature_level: 1.into(),
                next_request: AtomicU64::new(1),
                request_bytes_max: REQUEST_BYTES_MAX,
                inbox_refused: crate::metrics::Metrics::default()
                    .server
                    .inbox_refused
                    .clone(),
                clock: Arc::clone(&clock),
                quarantine: crate::quarantine::Quarantine::open(volume.door()).expect("a disk"),
                volume: Volume::new(volume.door(), clock),
            }),
        };
        let stop = Arc::new(AtomicBool::new(false));
        let hold_reads = Arc::new(AtomicBool::new(false));
        let shared = Arc::clone(&handle.shared);
        let stopped = Arc::clone(&stop);
        let hold = Arc::clone(&hold_reads);
        let compactor = store.compactor();
        let thread = std::thread::spawn(move || run(&shared, store, &hold, &stopped));
        Self {
            handle,
            hold_reads,
            volume,
            compactor,
            stop,
            thread: Some(thread),
            dir,
        }
    }
}

impl Drop for Solo {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the loop ends when it is told to");
        }
    }
}

fn status(joined: bool) -> MemberStatus {
    let id = if joined { MEMBER_ID } else { 0 };
    let member = Member {
        id,
        name: "solo".to_owned(),
        ..Member::default()
    };
    MemberStatus {
        phase: if joined {
            Phase::Joined
        } else {
            Phase::Unjoined
        },
        serving: if joined {
            Serving::Serving
        } else {
            Serving::Out
        },
        catch_up: if joined {
            CatchUp::Complete
        } else {
            CatchUp::Pending
        },
        cluster_id: if joined { 0xbeef } else { 0 },
        cluster_uuid: joined.then_some([7; 16]),
        member_id: id,
        directory_id: [9; 16],
        incarnation: 1,
        epoch: u64::from(joined),
        term: 3,
        leader: id,
        role: if joined { Role::Leader } else { Role::Follower },
        is_standby: false,
        versions: crate::Versions::default(),
        commit: 10,
        applied: 10,
        durable: 10,
        last: 10,
        last_term: 3,
        membership_index: 5,
        membership_settled: true,
        members: if joined {
            Arc::new([member])
        } else {
            Arc::new([])
        },
        peers: Vec::new(),
        resources: crate::Resources::default(),
    }
}

fn run(shared: &Shared, mut store: Store, hold_reads: &AtomicBool, stop: &AtomicBool) {
    let mut reads = Vec::new();
    let mut batch = Vec::new();
    let mut index = store.applied().index;
    while !stop.load(Ordering::Relaxed) {
        shared
            .turns
            .inbox
            .wait_and_drain(&mut batch, Duration::from_millis(20));
        let mut replies = Vec::new();
        for event in batch.drain(..) {
            match event {
                Event::Input(Input::Propose { command, reply, .. }) => {
                    index = LogIndex(index.0 + 1);
                    let entry = EntryId {
                        term: Term(3),
                        index,
                    };
                    let (_, applied) = store
                        .apply(entry, &command)
                        .expect("the temporary directory is usable");
                    replies.push((reply, applied));
                }
                Event::Input(Input::Read { reply }) => reads.push(reply),
                Event::Input(Input::Admin(AdminCall::Membership { reply })) => {
                    reply.send(Ok(view(&shared.status.load())));
                }
                // Dropping the reply tells the caller that the node has stopped.
                _ => {}
            }
        }
        if !hold_reads.load(Ordering::Relaxed) {
            for reply in reads.drain(..) {
                reply.send(Ok(()));
            }
        }
        store.end_batch();
        store.log().allow_durable(index);
        for (reply, applied) in replies {
            reply.send(Ok(applied));
        }
    }
}

fn view(status: &MemberStatus) -> MembershipView {
    MembershipView {
        index: status.membership_index,
        settled: status.membership_settled,
        term: status.term,
        leader: status.leader,
        commit: status.commit,
        members: Arc::clone(&status.members),
        peers: status.peers.clone(),
    }
}

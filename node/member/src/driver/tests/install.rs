//! Tests which members may send a snapshot in which term, and crashes during installation.
//!
//! The installation is interrupted at every disk operation. Afterward, the state, the log and the
//! core must agree, and be either all old or all new.

use crate::config::InitialMember;
use crate::core::Core;
use crate::core::input::Input;
use crate::core::tests::fixture::{core_config, entry, put, raft_config};
use crate::driver::disk::DiskThread;
use crate::driver::event::ReceivedSnapshot;
use crate::driver::history::{HISTORY_DIR, History, leftovers};
use crate::driver::shared::Shared;
use crate::driver::sink::PeerSink;
use crate::driver::turns::Turns;
use crate::driver::volume::Volume;
use crate::driver::{Driver, Ended};
use crate::lifecycle::genesis::{self, NewMember, WAL_DIR};
use crate::lifecycle::tests::start;
use crate::metrics::Metrics;
use crate::peer::PeerMessage;
use crate::reply::{Answer, Reply};
use crate::transport::{Dialer, Local, PeerPort, SnapshotTurn, Transport};
use arc_swap::{ArcSwap, ArcSwapOption};
use quorate_base::codec::Codec;
use quorate_base::env::locks::Mutex;
use quorate_base::env::real::SystemClock;
use quorate_base::env::sim::{Loss, SimDisk};
use quorate_base::env::{Clock, Disk, Listener};
use quorate_base::incarnation::OwnIncarnation;
use quorate_kv::{self as kv, Store};
use quorate_raft::{
    Entry, EntryId, Envelope, HardState, LogIndex, MemberId, Message, Node, Payload, Persist,
    PersistId, SnapshotMeta, Term,
};
use quorate_storage::revision_log::{Flushed, Options, Snapshot, SnapshotReceiver};
use quorate_storage::{PeersSeen, Wal, WalOptions};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Notify;

pub const TERM: u64 = 2;
/// The last index that is applied and durable before the snapshot is installed.
pub const OLD: u64 = 5;
/// Where the log ends before the installation.
pub const LOGGED: u64 = 10;
/// The last index of the snapshot.
pub const NEW: u64 = 40;
/// The leader's member ID.
pub const LEADER: MemberId = MemberId(9);

pub fn member() -> NewMember {
    member_at([1, 2, 3], 0)
}

/// Describes one of three members that listen on these ports.
pub fn member_at(ports: [u16; 3], number: usize) -> NewMember {
    let list = ports.map(|port| InitialMember {
        name: format!("m{port}"),
        peer_url: format!("http://127.0.0.1:{port}"),
    });
    let us = &list[number];
    genesis::from_static_list(&us.name, std::slice::from_ref(&us.peer_url), &list, "t").unwrap()
}

/// The leader's incarnation, which the member under test has recorded.
pub const LEADER_LIFE: OwnIncarnation = OwnIncarnation::new([9; 16], 1, 9);

pub fn log(new: &NewMember, last: u64) -> Vec<Entry> {
    let first = new.first_entry.clone();
    let rest = (2..=last).map(|index| entry(TERM, index, &put(1, index, &[index as u8; 300])));
    first.into_iter().chain(rest).collect()
}

pub fn options() -> Options {
    Options {
        segment_bytes: 4096,
        background: false,
        ..Options::default()
    }
}

pub fn wal(disk: &SimDisk, incarnation: u64) -> (Wal, quorate_storage::Recovered) {
    let mut options = WalOptions::new([1; 16], incarnation);
    options.was_member = incarnation > 1;
    options.segment_bytes = 64 << 10;
    Wal::open(disk.door(), WAL_DIR, options).unwrap()
}

/// Builds a durable state with `last` applied entries. Returns it with its digest.
pub fn state(disk: &SimDisk, new: &NewMember, last: u64) -> (Store, u64) {
    disk.door().create_dir(HISTORY_DIR).unwrap();
    let (mut store, _) = Store::open(disk.door(), HISTORY_DIR, options()).unwrap();
    for entry in log(new, last) {
        match &entry.payload {
            Payload::Empty => store.apply_empty(entry.id),
            Payload::Command(command) => drop(store.apply(entry.id, command).unwrap()),
            Payload::Membership {
                membership,
                context,
            } => drop(
                store
                    .apply_membership(entry.id, membership, context)
                    .unwrap(),
            ),
        }
        store.end_batch();
    }
    store.log().allow_durable(LogIndex(last));
    while store.log().flush_step().unwrap() == Flushed::Worked {}
    let digest = store.digest();
    (store, digest)
}

/// Returns the disk of a follower that has applied part of its log, and its state's digest.
pub fn follower(new: &NewMember) -> (SimDisk, u64) {
    let disk = SimDisk::new(0);
    let (mut wal, _) = wal(&disk, 1);
    let hard_state = HardState {
        term: Term(TERM),
        vote: None,
    };
    wal.append(&[Persist {
        id: PersistId(1),
        hard_state: Some(hard_state),
        entries: log(new, LOGGED),
    }])
    .unwrap();
    wal.sync().unwrap();
    drop(wal);
    let (store, digest) = state(&disk, new, OLD);
    drop(store);
    // Make the files created so far survive any crash.
    disk.door().sync_dir("").unwrap();
    (disk, digest)
}

fn snapshot(new: &NewMember) -> (Snapshot, SnapshotMeta, u64) {
    snapshot_at(new, NEW)
}

/// Returns the snapshot of a leader that has applied `last` entries, with its metadata and digest.
pub fn snapshot_at(new: &NewMember, last: u64) -> (Snapshot, SnapshotMeta, u64) {
    let disk = SimDisk::new(0);
    let (store, digest) = state(&disk, new, last);
    let membership = match &log(new, 1)[0].payload {
        Payload::Membership { membership, .. } => membership.as_ref().clone(),
        Payload::Empty | Payload::Command(_) => panic!("the first entry is a membership"),
    };
    let meta = SnapshotMeta {
        last: EntryId {
            term: Term(TERM),
            index: LogIndex(last),
        },
        membership,
        membership_index: LogIndex(1),
    };
    let mut bytes = Vec::new();
    meta.write(&mut bytes);
    let snapshot = store.log().snapshotter().take(|_| bytes).unwrap();
    (snapshot, meta, digest)
}

/// Opens a member's directory as a start does.
pub fn open(disk: &SimDisk, new: &NewMember, incarnation: u64) -> (Wal, Core) {
    let (wal, store, restored) = start(disk, new, incarnation);
    let raft = Node::new(raft_config(MemberId(new.member_id)), restored).unwrap();
    (wal, Core::new(core_config(new), raft, store))
}

/// A running member, without peers.
pub fn driver(disk: &SimDisk, new: &NewMember) -> Driver {
    driver_with(disk, new, Arc::new(SystemClock::new()), Vec::new())
}

/// Like `driver`, but with the given clock, and with listeners for peer connections.
pub fn driver_with(
    disk: &SimDisk,
    new: &NewMember,
    clock: Arc<dyn Clock>,
    listeners: Vec<Box<dyn Listener>>,
) -> Driver {
    let thread = |wal, turns, clock, metrics| {
        let thread = DiskThread::start(wal, turns, clock, metrics);
        (thread.unwrap(), ())
    };
    running(disk, new, clock, listeners, thread).0
}

/// Returns a writer on a throwaway disk, because the test members have no identity file.
fn level_writer() -> quorate_storage::FeatureLevelWriter {
    let mut rng = quorate_base::env::sim::Tape::new(1);
    let opened = quorate_storage::DataDir::open(SimDisk::new(1).door(), &mut rng, 1);
    opened.unwrap().0.feature_level_writer()
}

fn introduced_peers(disk: &SimDisk, new: &NewMember, core: &Core) -> PeersSeen {
    let mut seen = PeersSeen::open(disk.door(), [1; 16], false).unwrap();
    let leader = LEADER_LIFE.told_to(new.member_id);
    seen.introduce(LEADER, leader, true).unwrap();
    let members = core.raft().membership().all_voters();
    for other in members.filter(|id| id.0 != new.member_id) {
        let life = OwnIncarnation::new([1; 16], 2, 1).told_to(new.member_id);
        seen.introduce(other, life, true).unwrap();
    }
    seen
}

/// Like `driver_with`, but `begin` creates the disk thread and an extra value for the caller.
pub fn running<T>(
    disk: &SimDisk,
    new: &NewMember,
    clock: Arc<dyn Clock>,
    listeners: Vec<Box<dyn Listener>>,
    begin: impl FnOnce(Wal, Arc<Turns>, Arc<dyn Clock>, Arc<Metrics>) -> (DiskThread, T),
) -> (Driver, T) {
    let (wal, core) = open(disk, new, 2);
    let metrics = Arc::new(Metrics::default());
    let shared = Arc::new(Shared {
        turns: Arc::default(),
        status: ArcSwap::from_pointee(core.status()),
        serving: tokio::sync::watch::Sender::new(core.status().serving_and_clients()),
        reader: ArcSwapOption::empty(),
        boot_nonce: 1,
        applied: Notify::new(),
        backup_hold: None,
        installed: ArcSwap::default(),
        damage: ArcSwapOption::empty(),
        lacks_state: (core.is_repairing() && core.applied().index.0 == 0).into(),
        time: Mutex::default(),
        backup_reports: Mutex::default(),
        health_reports: Mutex::default(),
        pace: Mutex::default(),
        wants_turn: false.into(),
        leader_lost_ms: 0.into(),
        resized_bytes: 0.into(),
        is_watched: false.into(),
        ticks: AtomicU64::new(0),
        feature_level: 1.into(),
        next_request: AtomicU64::new(1),
        request_bytes_max: 1 << 20,
        inbox_refused: Metrics::default().server.inbox_refused.clone(),
        clock: Arc::clone(&clock),
        quarantine: crate::quarantine::Quarantine::open(disk.door()).unwrap(),
        volume: Volume::new(disk.door(), Arc::clone(&clock)),
    });
    let seen = Arc::new(Mutex::new(introduced_peers(disk, new, &core)));
    let sink = PeerSink::new(
        Arc::clone(&shared),
        Arc::clone(&metrics),
        Arc::clone(&seen),
        disk.door(),
        usize::MAX,
    );
    let port = PeerPort {
        plaintext: Vec::new(),
        listeners,
        dialer: Dialer::real(None),
    };
    let transport = Transport::start(port, Arc::new(sink)).unwrap();
    let turns = Arc::clone(&shared.turns);
    let counted = Arc::clone(&metrics);
    let (thread, other) = begin(wal, turns, clock, counted);
    let history = History {
        disk: disk.door(),
        options: options(),
        local: Local {
            cluster_uuid: new.cluster.uuid,
            epoch: new.epoch,
            member: MemberId(new.member_id),
            life: OwnIncarnation::new([1; 16], 2, 1),
            peer_urls: Vec::new(),
            seeds: Vec::new(),
            addresses: Default::default(),
            election_ms: 1000,
            dialer: Dialer::real(None),
        },
        log_found: LogIndex(0),
        cleanup_at: (!leftovers(disk).unwrap().is_empty()).then_some(LogIndex(core.status().last)),
        level_writer: level_writer(),
        peers: seen,
    };
    let driver = Driver::new(core, thread, Arc::new(transport), shared, metrics, history);
    (driver, other)
}

/// Delivers a heartbeat from the leader of the current term.
pub fn hear_leader(driver: &mut Driver) {
    hear_leader_of(driver, LEADER, TERM);
}

/// Delivers a heartbeat from `leader` in `term`.
pub fn hear_leader_of(driver: &mut Driver, leader: MemberId, term: u64) {
    let heartbeat = Envelope {
        from: leader,
        to: driver.core.id(),
        term: Term(term),
        message: Message::Heartbeat {
            commit: LogIndex(0),
            round: 1,
        },
    };
    driver.core.input(Input::Messages {
        from: leader,
        messages: vec![PeerMessage::Raft(heartbeat)],
    });
}

/// Writes and verifies a complete snapshot next to the state, without installing it.
pub fn received(disk: Arc<dyn Disk>, snapshot: &Snapshot) -> SnapshotReceiver {
    received_in(disk, HISTORY_DIR, snapshot)
}

fn received_in(disk: Arc<dyn Disk>, dir: &str, snapshot: &Snapshot) -> SnapshotReceiver {
    let manifest = snapshot.manifest();
    let mut receiver = SnapshotReceiver::begin(disk, dir, &manifest, &mut || Ok(())).unwrap();
    let missing: Vec<u32> = receiver.missing().collect();
    for number in missing {
        let chunk = snapshot.chunk(number, true).unwrap();
        receiver.write_chunk(snapshot.id(), number, &chunk).unwrap();
    }
    receiver.verify(&mut || Ok(())).unwrap();
    receiver
}

/// Returns a complete snapshot from `from` that is ready to install, and the receiver of the
/// result.
fn arrived(
    disk: &SimDisk,
    snapshot: &Snapshot,
    meta: &SnapshotMeta,
    from: MemberId,
) -> (ReceivedSnapshot, Answer<LogIndex>) {
    offered(received(disk.door(), snapshot), meta, from)
}

/// Returns a snapshot from the leader that has arrived where `driver` receives snapshots.
pub fn arrived_at(driver: &Driver, snapshot: &Snapshot, meta: &SnapshotMeta) -> ReceivedSnapshot {
    let disk = Arc::clone(&driver.history.disk);
    let receiver = received_in(disk, driver.shared.history_dir(), snapshot);
    offered(receiver, meta, LEADER).0
}

fn offered(
    receiver: SnapshotReceiver,
    meta: &SnapshotMeta,
    from: MemberId,
) -> (ReceivedSnapshot, Answer<LogIndex>) {
    let (done, told) = Reply::channel();
    let snapshot = ReceivedSnapshot {
        from,
        term: Term(TERM),
        meta: meta.clone(),
        receiver,
        turn: SnapshotTurn::take(&Arc::default()).unwrap(),
        done,
    };
    (snapshot, told)
}

/// Installs a snapshot completely, without running the event loop.
pub fn install_whole(driver: &mut Driver, snapshot: ReceivedSnapshot) -> Result<(), Ended> {
    driver.install(snapshot)?;
    let mut batch = Vec::new();
    while driver.exchange.is_some() {
        let inbox = &driver.shared.turns.inbox;
        inbox.wait_and_drain(&mut batch, Duration::from_secs(60));
        batch.drain(..).try_for_each(|event| driver.take(event))?;
    }
    Ok(())
}

/// Installs the snapshot on a copy of `base` that loses power after `changes` disk operations.
/// Returns that disk, and whether the installation was interrupted.
fn install(
    base: &SimDisk,
    new: &NewMember,
    snapshot: &Snapshot,
    meta: &SnapshotMeta,
    changes: u64,
) -> (SimDisk, bool) {
    let disk = base.fork(0);
    let mut driver = driver(&disk, new);
    hear_leader(&mut driver);
    let (received, mut told) = arrived(&disk, snapshot, meta, LEADER);
    disk.stop_after(changes);
    let ended = install_whole(&mut driver, received);
    let cut = disk.has_failed();
    match ended {
        Ok(()) => assert!(cut || told.try_recv() == Ok(LogIndex(NEW))),
        Err(Ended::Failed(why)) => assert!(cut, "{why}"),
        Err(other) => panic!("{other:?}"),
    }
    drop(driver);
    (disk, cut)
}

#[test]
fn d03_d08_interrupted_installation_leaves_all_old_or_all_new_data() {
    let new = member();
    let (base, old_digest) = follower(&new);
    let (snapshot, meta, new_digest) = snapshot(&new);
    let mut seen = [0; 2];
    let mut changes = 0;
    loop {
        let mut cut = false;
        for loss in [Loss::Nothing, Loss::Unsynced, Loss::Torn] {
            let (disk, was_cut) = install(&base, &new, &snapshot, &meta, changes);
            cut |= was_cut;
            disk.lose_power(loss);
            let at = format!("cut after {changes} changes, {loss:?}");
            let (wal, core) = open(&disk, &new, 3);
            let applied = core.applied().index.0;
            let (expected, last) = match applied {
                OLD => (old_digest, LOGGED),
                NEW => (new_digest, NEW),
                other => panic!("{at}: the state is at {other}"),
            };
            seen[usize::from(applied == NEW)] += 1;
            assert_eq!(core.store().digest(), expected, "{at}");
            assert!(
                wal.last().index.0 >= last,
                "{at}: the log ends at {}",
                wal.last()
            );
            assert!(was_cut || applied == NEW, "{at}: it was complete");
            let status = core.raft().status();
            assert_eq!(status.membership_index, LogIndex(1), "{at}");
            assert!(
                status.first.0 <= applied + 1,
                "{at}: a gap before {}",
                status.first
            );
        }
        if !cut {
            break;
        }
        changes += 1;
    }
    assert!(changes > 5, "{changes} changes were cut");
    assert!(seen[0] > 0 && seen[1] > 3, "both outcomes occur: {seen:?}");
}

#[test]
fn member_responds_only_to_its_leader_while_installing_a_snapshot() {
    let new = member();
    let disk = follower(&new).0;
    let (snapshot, meta, digest) = snapshot(&new);
    let mut driver = driver(&disk, &new);
    hear_leader(&mut driver);
    driver.core.collect();
    driver.core.take_effects();
    let (snapshot, mut told) = arrived(&disk, &snapshot, &meta, LEADER);
    driver.install(snapshot).unwrap();
    hear_leader(&mut driver);
    let voters = driver.core.raft().membership().all_voters();
    let other = voters.max().unwrap();
    let campaign = Envelope {
        from: other,
        to: driver.core.id(),
        term: Term(TERM + 1),
        message: Message::Vote {
            last: meta.last,
            transfer: true,
        },
    };
    driver.core.input(Input::Messages {
        from: other,
        messages: vec![PeerMessage::Raft(campaign)],
    });
    driver.core.collect();
    let sent = driver.core.take_effects().send;
    assert!(sent.iter().all(|(to, _)| *to == LEADER) && !sent.is_empty());
    finish_exchange(&mut driver);
    assert_eq!(told.try_recv(), Ok(LogIndex(NEW)));
    assert_eq!(driver.core.store().digest(), digest);
}

fn finish_exchange(driver: &mut Driver) {
    while driver.exchange.is_some() {
        let mut batch = Vec::new();
        let inbox = &driver.shared.turns.inbox;
        inbox.wait_and_drain(&mut batch, Duration::from_secs(60));
        driver.turn(&mut batch).unwrap();
    }
}

#[test]
fn snapshot_installs_even_if_its_entries_arrive_in_the_meantime() {
    let new = member();
    let disk = follower(&new).0;
    let (snapshot, meta, digest) = snapshot(&new);
    let mut driver = driver(&disk, &new);
    hear_leader(&mut driver);
    driver
        .install(arrived(&disk, &snapshot, &meta, LEADER).0)
        .unwrap();
    let all = log(&new, NEW);
    let append = Envelope {
        from: LEADER,
        to: driver.core.id(),
        term: Term(TERM),
        message: Message::Append {
            prev: all[0].id,
            entries: all[1..].into(),
            commit: LogIndex(NEW),
        },
    };
    let from = LEADER;
    let messages = vec![PeerMessage::Raft(append)];
    driver.core.input(Input::Messages { from, messages });
    finish_exchange(&mut driver);
    assert_eq!(driver.core.store().digest(), digest);
}

#[test]
fn f10_entry_waits_for_a_damaged_value_and_is_then_applied_once() {
    let new = member();
    let (disk, _) = follower(&new);
    let mut driver = driver(&disk, &new);
    let segment = "history/00000001.rev";
    let bytes = disk.bytes(segment);
    let value = bytes.windows(100).position(|found| found == [2; 100]);
    disk.flip(segment, value.unwrap(), 0);
    let compare = |index| {
        let txn = kv::Txn {
            compare: vec![kv::Compare {
                interval: kv::Interval::Key("key-2".into()),
                target: kv::CompareTarget::Value("x".into()),
                result: kv::CompareResult::Equal,
            }],
            success: Vec::new(),
            failure: Vec::new(),
        };
        let request = kv::RequestId {
            member: 1,
            counter: index,
        };
        let op = kv::Op::Txn(txn);
        entry(TERM, index, &kv::Command::new(request, op).encode())
    };
    let before = driver.core.applied().index.0;
    driver.core.commit(compare(before + 1));
    assert!(!driver.apply().unwrap());
    assert_eq!(driver.core.applied().index.0, before);
    assert!(driver.core.store().reader().damage().is_some());
    disk.flip(segment, value.unwrap(), 0);
    driver.core.tick();
    assert!(!driver.apply().unwrap());
    assert_eq!(driver.core.applied().index.0, before + 1);
}

#[test]
fn a_snapshot_that_is_installed_already_is_confirmed_to_its_sender() {
    let new = member();
    let (disk, _) = follower(&new);
    let (snapshot, meta, _) = snapshot(&new);
    let mut driver = driver(&disk, &new);
    hear_leader(&mut driver);
    let (first, _lost) = arrived(&disk, &snapshot, &meta, LEADER);
    install_whole(&mut driver, first).unwrap();
    let (again, mut told) = arrived(&disk, &snapshot, &meta, LEADER);
    driver.install(again).unwrap();
    assert_eq!(told.try_recv(), Ok(LogIndex(NEW)));
}

#[test]
fn snapshot_files_are_trusted_until_new_entries_damage_or_store_close() {
    let new = member();
    let (snapshot, meta, _) = snapshot(&new);
    let catch_up = |driver: &mut Driver, _: &SimDisk| {
        let mut status = driver.core.status();
        status.applied = NEW + 1;
        driver.shared.status.store(Arc::new(status));
    };
    let read_damage = |driver: &mut Driver, disk: &SimDisk| {
        for path in disk.files().iter().filter(|it| it.ends_with(".rev")) {
            let bytes = disk.bytes(path);
            if let Some(at) = bytes.windows(100).position(|found| found == [2; 100]) {
                disk.flip(path, at, 0);
            }
        }
        let request = kv::RangeRequest::new(kv::Interval::Key("key-2".into()));
        driver.core.store().reader().range(&request).unwrap_err();
    };
    let stop_serving = |driver: &mut Driver, _: &SimDisk| driver.shared.reader.store(None);
    for end_trust in [catch_up, read_damage, stop_serving] {
        let (disk, _) = follower(&new);
        let mut driver = driver(&disk, &new);
        hear_leader(&mut driver);
        let (received, _told) = arrived(&disk, &snapshot, &meta, LEADER);
        install_whole(&mut driver, received).unwrap();
        assert_eq!(driver.shared.trusted_segments().last, LogIndex(NEW));
        end_trust(&mut driver, &disk);
        assert_eq!(driver.shared.trusted_segments().last, LogIndex(0));
    }
}

#[test]
fn d05_snapshot_from_a_non_leader_is_rejected_and_changes_nothing() {
    let new = member();
    let (disk, digest) = follower(&new);
    let (snapshot, meta, _) = snapshot(&new);
    let mut driver = driver(&disk, &new);
    // The second snapshot comes from a former leader, after the current one is known.
    for from in [LEADER, MemberId(LEADER.0 + 1)] {
        let (snapshot, mut told) = arrived(&disk, &snapshot, &meta, from);
        driver.install(snapshot).unwrap();
        assert_eq!(told.try_recv(), Ok(LogIndex(0)), "not installed: {from}");
        assert_eq!(driver.core.applied().index, LogIndex(OLD));
        assert_eq!(driver.core.store().digest(), digest);
        hear_leader(&mut driver);
    }
}

#[test]
fn n05_member_stops_with_the_reason_if_its_revision_log_cannot_flush() {
    let new = member();
    let (disk, _) = follower(&new);
    let mut driver = driver(&disk, &new);
    disk.flip("history/00000001.rev", 100, 0);
    let store = driver.core.state();
    for entry in &log(&new, NEW)[OLD as usize..] {
        if let Payload::Command(command) = &entry.payload {
            store.apply(entry.id, command).unwrap();
            store.end_batch();
        }
    }
    store.log().allow_durable(LogIndex(NEW));
    while matches!(store.log().flush_step(), Ok(Flushed::Worked)) {}
    let Err(Ended::Failed(why)) = driver.ticks(u64::MAX / 2) else {
        panic!("it continues")
    };
    assert!(why.contains("damaged") && why.contains("start"), "{why}");
}

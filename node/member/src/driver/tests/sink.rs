//! Tests how the driver takes the transport's handshakes and reports.

use super::install::{LOGGED, TERM, driver, driver_with, follower, member};
use crate::auto_compaction::tests::HandClock;
use crate::core::input::Input;
use crate::driver::inbox::INBOX_MAX;
use crate::driver::sink::PeerSink;
use crate::driver::{Driver, Event};
use crate::peer::{HelloRefusal, PeerMessage};
use crate::transport::Sink;
use quorate_base::env::Disk;
use quorate_base::incarnation::OwnIncarnation;
use quorate_kv::{Command, MemberOp, Op, RequestId};
use quorate_raft::{
    Entry, EntryId, Envelope, LogIndex, MemberId, Membership, Message, Payload, Term,
};
use quorate_support::wait;
use std::sync::Arc;
use std::time::Duration;

const PEER: MemberId = MemberId(77);

fn sink(driver: &Driver, disk: Arc<dyn Disk>) -> PeerSink {
    PeerSink::new(
        Arc::clone(&driver.shared),
        Arc::clone(&driver.metrics),
        Arc::clone(&driver.history.peers),
        disk,
        usize::MAX,
    )
}

#[test]
fn late_handshake_of_a_removed_member_is_not_recorded_for_its_successor() {
    let successor = member();
    let removed = successor.member_id ^ 1;
    let disk = follower(&successor).0;
    let driver = driver(&disk, &successor);
    let sink = sink(&driver, disk.door());
    // A peer presents another directory ID to each member that it calls.
    let peer = OwnIncarnation::new([7; 16], 1, 1);
    let admit = |local| sink.admit(MemberId(local), PEER, peer.told_to(local), true);
    assert_eq!(admit(removed), Err(HelloRefusal::NotReady));
    assert_eq!(admit(successor.member_id), Ok(()));
}

#[test]
fn full_inbox_keeps_the_report_of_a_dead_leader() {
    let member = member();
    let disk = follower(&member).0;
    let driver = driver(&disk, &member);
    let sink = sink(&driver, disk.door());
    for _ in 0..=INBOX_MAX {
        sink.connected(PEER, &[]);
    }
    assert!(driver.metrics.member.messages_dropped.get() > 0);
    sink.leader_down(PEER);

    let mut events = Vec::new();
    let inbox = &driver.shared.turns.inbox;
    inbox.wait_and_drain(&mut events, Duration::ZERO);
    let is_report = |event: &Event| matches!(event, Event::Input(Input::PeerDown { peer: PEER }));
    assert!(events.iter().any(is_report));
}

/// Returns an append from `leader` that commits the removal of `removed`.
fn removal(follower: MemberId, leader: MemberId, removed: MemberId) -> PeerMessage {
    let id = |index| EntryId {
        term: Term(TERM),
        index: LogIndex(index),
    };
    let op = Op::Member(MemberOp::Remove { id: removed.0 });
    let payload = Payload::Membership {
        membership: Membership::of_voters([follower, leader]).into(),
        context: Command::new(RequestId::default(), op).encode(),
    };
    let entry = Entry {
        id: id(LOGGED + 1),
        payload,
    };
    PeerMessage::Raft(Envelope {
        from: leader,
        to: follower,
        term: Term(TERM),
        message: Message::Append {
            prev: id(LOGGED),
            commit: entry.id.index,
            entries: vec![entry],
        },
    })
}

#[test]
fn clock_of_a_removed_member_no_longer_helps_to_outvote_ours() {
    const HOUR_MS: u64 = 3_600_000;
    let member = member();
    let disk = follower(&member).0;
    let mut driver = driver_with(&disk, &member, Arc::new(HandClock::default()), Vec::new());
    let sink = sink(&driver, disk.door());
    let own_id = MemberId(member.member_id);
    let voters = driver.core.raft().membership().all_voters();
    let peers = Vec::from_iter(voters.filter(|id| *id != own_id));
    let own_ms = driver.shared.read_time().unix_ms;
    let sent_ns = driver.shared.clock.monotonic_ns();
    let report_wrong_clocks = || {
        for peer in &peers {
            let unix_ms = own_ms + HOUR_MS;
            sink.deliver(*peer, vec![PeerMessage::Time { sent_ns, unix_ms }], 0);
        }
    };
    report_wrong_clocks();
    assert_eq!(driver.shared.read_time().unix_ms, own_ms + HOUR_MS);

    sink.deliver(peers[0], vec![removal(own_id, peers[0], peers[1])], 0);
    let mut batch = Vec::new();
    wait::until("the removal", Duration::from_secs(60), || {
        let inbox = &driver.shared.turns.inbox;
        inbox.wait_and_drain(&mut batch, Duration::ZERO);
        driver.turn(&mut batch).unwrap();
        driver.gone.contains(&peers[1])
    })
    .unwrap();
    assert_eq!(driver.shared.read_time().unix_ms, own_ms);
    // A report can still be in flight during the removal.
    report_wrong_clocks();
    assert_eq!(driver.shared.read_time().unix_ms, own_ms);
}

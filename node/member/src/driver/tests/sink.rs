//! Tests how the driver takes the transport's handshakes and reports.

use super::install::{driver, follower, member};
use crate::core::input::Input;
use crate::driver::inbox::INBOX_MAX;
use crate::driver::sink::PeerSink;
use crate::driver::{Driver, Event};
use crate::peer::HelloRefusal;
use crate::transport::Sink;
use quorate_base::env::Disk;
use quorate_base::incarnation::OwnIncarnation;
use std::sync::Arc;
use std::time::Duration;

const PEER: u64 = 77;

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
    let admit = |local| sink.admit(local, PEER, peer.told_to(local), true);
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

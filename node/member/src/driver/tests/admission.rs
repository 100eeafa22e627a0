//! Tests which handshakes record a peer's incarnation.

use super::install::{driver, follower, member};
use crate::driver::sink::PeerSink;
use crate::peer::HelloRefusal;
use crate::transport::Sink;
use quorate_base::incarnation::OwnIncarnation;
use std::sync::Arc;

#[test]
fn late_handshake_of_a_removed_member_is_not_recorded_for_its_successor() {
    const PEER: u64 = 77;
    let successor = member();
    let removed = successor.member_id ^ 1;
    let disk = follower(&successor).0;
    let driver = driver(&disk, &successor);
    let sink = PeerSink::new(
        Arc::clone(&driver.shared),
        Arc::clone(&driver.metrics),
        Arc::clone(&driver.history.peers),
        disk.door(),
        usize::MAX,
    );
    // A peer presents another directory ID to each member that it calls.
    let peer = OwnIncarnation::new([7; 16], 1, 1);
    let admit = |local| sink.admit(local, PEER, peer.told_to(local), true);
    assert_eq!(admit(removed), Err(HelloRefusal::NotReady));
    assert_eq!(admit(successor.member_id), Ok(()));
}

//! Tests how a member reacts when its peers reject it.

use super::fixture::TestCore;
use crate::Phase;
use crate::core::Connection;
use crate::core::input::Input;
use crate::core::verdict::Verdict;
use crate::peer::HelloRefusal;
use quorate_base::incarnation::OwnIncarnation;
use quorate_raft::{EntryId, MemberId, Message, Term};

fn refuse(lone: &mut TestCore, member: MemberId, by: MemberId, why: HelloRefusal) {
    lone.core.input(Input::PeerRefused { member, by, why });
}

#[test]
fn removal_reported_by_a_minority_does_not_stop_the_member() {
    let mut lone = TestCore::of(3, 1 << 20);
    let me = lone.core.id();
    let peers = lone.peers.clone();
    refuse(&mut lone, MemberId(55), peers[0], HelloRefusal::Removed);
    refuse(&mut lone, MemberId(55), peers[1], HelloRefusal::Removed);
    assert!(!lone.core.removed, "an earlier member of this directory");
    refuse(&mut lone, me, peers[0], HelloRefusal::Removed);
    refuse(&mut lone, me, MemberId(77), HelloRefusal::Removed);
    lone.tick();
    assert!(!lone.core.removed, "one of two voters, and a non-voter");
    assert_eq!(lone.core.status().phase, Phase::Joined);
    refuse(&mut lone, me, peers[1], HelloRefusal::Removed);
    assert!(lone.core.removed);
    let mut alone = TestCore::leading(1 << 20);
    let me = alone.core.id();
    refuse(&mut alone, me, MemberId(77), HelloRefusal::Removed);
    alone.tick();
    assert!(
        !alone.core.removed && alone.core.leads(),
        "it trusts no peer"
    );
}

#[test]
fn w7_peer_needs_valid_proof_to_declare_a_data_directory_stale() {
    let mut lone = TestCore::of(3, 1 << 20);
    let me = lone.core.id();
    let peer = lone.peers[0];
    let forged = OwnIncarnation::new([9; 16], 1 << 40, 1)
        .told_to(peer.0)
        .start;
    for _ in 0..100 {
        refuse(&mut lone, me, peer, HelloRefusal::Stale(forged));
    }
    assert_eq!(lone.core.refusals.verdict(), Verdict::TakePart);
    let seen = OwnIncarnation::new([1; 16], 2, 1).told_to(peer.0).start;
    refuse(&mut lone, me, peer, HelloRefusal::Stale(seen));
    assert_eq!(lone.core.refusals.verdict(), Verdict::Stale);
}

#[test]
fn n9_member_with_unrecognized_directory_exchanges_no_peer_messages() {
    let mut lone = TestCore::of(3, 1 << 20);
    let me = lone.core.id();
    let peers = lone.peers.clone();
    refuse(&mut lone, me, peers[0], HelloRefusal::OtherDirectory);
    lone.take_sent();
    for _ in 0..100 {
        lone.tick();
    }
    let last = EntryId::default();
    let vote = Message::Vote {
        last,
        transfer: false,
    };
    lone.hear_raft(peers[1], 9, vote);
    assert!(lone.take_sent().is_empty(), "no vote, no campaign");
    assert!(lone.core.raft.term() < Term(9));
    assert_eq!(lone.core.status().phase, Phase::Doubted);
    let mut refused = lone.propose(b"x");
    assert!(refused.try_recv().unwrap().is_err());
    // Both peers now accept the member's connections.
    lone.core.connected.extend([
        (peers[0], Connection::default()),
        (peers[1], Connection::default()),
    ]);
    for _ in 0..100 {
        lone.tick();
    }
    assert_eq!(lone.core.status().phase, Phase::Joined);
    assert!(!lone.take_sent().is_empty());
}

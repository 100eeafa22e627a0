//! Tests that a leader is replaced without a needless election timeout, and that two candidates do
//! not split the vote.

use super::fixture::TestCore;
use crate::core::Connection;
use crate::core::input::Input;
use crate::peer::PeerMessage;
use quorate_base::env::real::RealDisk;
use quorate_kv::{Command, MemberOp, Op, RequestId, Store};
use quorate_raft::{
    Entry, EntryId, LogIndex, MemberId, Membership, Message, Payload, RoleKind, Term,
};
use quorate_storage::revision_log::Options;
use std::sync::Arc;

/// Lets the first peer remove the peer `removed`, and returns the follower's role a turn later.
fn role_after_removal(removed: usize, commit: u64) -> RoleKind {
    let mut lone = TestCore::of(3, 1 << 20);
    let id = lone.peers[removed].0;
    let voters = [lone.core.raft.id(), lone.peers[1 - removed]];
    let op = Op::Member(MemberOp::Remove { id });
    let removal = Entry {
        id: EntryId {
            term: Term(2),
            index: LogIndex(2),
        },
        payload: Payload::Membership {
            membership: Membership::of_voters(voters).into(),
            context: Command::new(RequestId::default(), op).encode(),
        },
    };
    let append = Message::Append {
        prev: lone.core.raft.last(),
        entries: vec![removal],
        commit: LogIndex(commit),
    };
    lone.hear_raft(lone.peers[0], 2, append);
    lone.turn();
    lone.core.raft.role()
}

#[test]
fn follower_campaigns_once_it_has_applied_the_removal_of_its_leader() {
    assert_eq!(role_after_removal(0, 2), RoleKind::PreCandidate);
}

#[test]
fn follower_keeps_a_leader_whose_removal_is_not_committed() {
    assert_eq!(role_after_removal(0, 1), RoleKind::Follower);
}

#[test]
fn follower_keeps_its_leader_when_another_member_is_removed() {
    assert_eq!(role_after_removal(1, 2), RoleKind::Follower);
}

/// Reports the peer `down` while the follower of the first peer replaces its state. Returns the
/// follower's role once the new state is open.
fn role_after_exchange(down: usize) -> RoleKind {
    let mut lone = TestCore::of(3, 1 << 20);
    let leader = lone.peers[0];
    let heartbeat = Message::Heartbeat {
        commit: LogIndex(1),
        round: 1,
    };
    lone.hear_raft(leader, 2, heartbeat);
    lone.flush();
    let before = lone.core.applied();
    drop(lone.core.begin_exchange());
    let peer = lone.peers[down];
    lone.core.input(Input::PeerDown { peer });
    lone.turn();
    assert_eq!(lone.core.raft.leader(), Some(leader));

    let disk = Arc::new(RealDisk::new(lone.root.path()));
    let (store, _) = Store::open(disk, "history", Options::default()).unwrap();
    assert!(lone.core.exchange_store(store, before).unwrap());
    lone.turn();
    lone.core.raft.role()
}

#[test]
fn follower_campaigns_after_a_snapshot_if_its_leader_died_meanwhile() {
    assert_eq!(role_after_exchange(0), RoleKind::PreCandidate);
    assert_eq!(role_after_exchange(1), RoleKind::Follower);
}

#[test]
fn of_two_members_whose_timeouts_end_together_only_the_lower_id_campaigns() {
    for rival in 0..2 {
        let mut lone = TestCore::of(3, 1 << 20);
        let rival = lone.peers[rival];
        while lone.core.raft.role() == RoleKind::Follower {
            lone.tick();
        }

        let last = lone.core.raft.last();
        lone.hear_raft(rival, 2, Message::PreVote { last });
        lone.hear_raft(rival, 2, Message::PreVoteResponse { granted: true });

        let campaigns = lone.core.raft.role() == RoleKind::Candidate;
        assert_eq!(campaigns, lone.core.id() < rival);
    }
}

#[test]
fn member_withdraws_for_a_rival_that_asks_after_it_has_responded() {
    let mut lone = TestCore::of(5, 1 << 20);
    let rival = *lone.peers.iter().max().unwrap();
    assert!(lone.core.id() < rival);
    while lone.core.raft.role() == RoleKind::Follower {
        lone.tick();
    }
    lone.hear_raft(rival, 2, Message::PreVoteResponse { granted: true });
    assert_eq!(lone.core.raft.role(), RoleKind::PreCandidate);

    // Otherwise both would hold the other's grant, and a third voter would start both campaigns.
    let last = lone.core.raft.last();
    lone.hear_raft(rival, 2, Message::PreVote { last });

    assert_eq!(lone.core.raft.role(), RoleKind::Follower);
}

#[test]
fn member_whose_timeout_has_ended_yields_to_a_longer_log() {
    let mut lone = TestCore::of(3, 1 << 20);
    let rival = lone.peers[0].max(lone.peers[1]);
    while lone.core.raft.role() == RoleKind::Follower {
        lone.tick();
    }

    let mut last = lone.core.raft.last();
    last.index = last.index.next();
    lone.hear_raft(rival, 2, Message::PreVote { last });

    assert_eq!(lone.core.raft.role(), RoleKind::Follower);
}

/// Reports the connection `id` to the first peer. Returns who is then asked for a pre-vote.
fn asked_after_connection(lone: &mut TestCore, id: u64) -> Vec<MemberId> {
    let connection = Connection { id, since_ms: 0 };
    lone.take_sent();
    lone.core
        .set_connected([(lone.peers[0], connection)].into());
    lone.turn();

    let asked = lone.take_sent().into_iter().filter(|(_, message)| {
        matches!(message, PeerMessage::Raft(it) if matches!(it.message, Message::PreVote { .. }))
    });
    asked.map(|(to, _)| to).collect()
}

/// Lets a leader step down, and lets its first pre-vote get lost.
fn lose_quorum(lone: &mut TestCore) {
    while lone.core.leads() {
        lone.tick();
    }
    for _ in 0..3 {
        lone.tick();
    }
}

#[test]
fn leader_without_a_quorum_is_reelected_as_soon_as_a_peer_returns() {
    let mut lone = TestCore::elected();
    let peer = lone.peers[0];
    lose_quorum(&mut lone);

    assert_eq!(asked_after_connection(&mut lone, 1), [peer]);
    lone.hear_raft(peer, 3, Message::PreVoteResponse { granted: true });
    lone.hear_raft(peer, 3, Message::VoteResponse { granted: true });
    assert!(lone.core.leads());
}

#[test]
fn pre_vote_is_repeated_once_when_a_silent_connection_is_replaced() {
    let mut lone = TestCore::elected();
    let peer = lone.peers[0];
    assert_eq!(asked_after_connection(&mut lone, 1), []);
    lose_quorum(&mut lone);

    assert_eq!(asked_after_connection(&mut lone, 1), []);
    assert_eq!(asked_after_connection(&mut lone, 2), [peer]);
    // With a flapping link, further repeats would make the other candidates keep withdrawing.
    assert_eq!(asked_after_connection(&mut lone, 3), []);
}

#[test]
fn pre_vote_is_not_repeated_while_the_state_is_being_replaced() {
    let mut lone = TestCore::elected();
    lose_quorum(&mut lone);
    lone.flush();
    drop(lone.core.begin_exchange());

    assert_eq!(asked_after_connection(&mut lone, 1), []);
}

//! Tests that a follower replaces a removed leader without waiting for an election timeout.

use super::fixture::TestCore;
use quorate_kv::{Command, MemberOp, Op, RequestId};
use quorate_raft::{
    Entry, EntryId, LogIndex, MemberId, Membership, Message, Payload, RoleKind, Term,
};

/// Lets the first peer remove the peer `removed`, and returns the follower's role a turn later.
fn role_after_removal(removed: usize, commit: u64) -> RoleKind {
    let mut lone = TestCore::of(3, 1 << 20);
    let id = lone.peers[removed];
    let voters = [lone.core.raft.id(), MemberId(lone.peers[1 - removed])];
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

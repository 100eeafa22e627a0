//! Tests when a member that has started may serve its state.

use super::fixture::{TestCore, entry, put};
use crate::CatchUp;
use crate::peer::PeerMessage;
use quorate_kv::auth::AuthOp;
use quorate_kv::{Command, MemberOp, Op, RequestId};
use quorate_raft::{Entry, EntryId, Envelope, LogIndex, Message, Term};

fn entry_of(index: u64, op: Op) -> Entry {
    entry(1, index, &Command::new(RequestId::default(), op).encode())
}

fn publish(index: u64, id: u64) -> Entry {
    let op = MemberOp::Publish {
        id,
        name: "m1".to_owned(),
        client_urls: Vec::new(),
    };
    entry_of(index, Op::Member(op))
}

fn add_role(index: u64) -> Entry {
    let role = "reader".to_owned();
    entry_of(index, Op::Auth(AuthOp::AddRole { role }))
}

/// Restarts a member that had finished joining. Its log ends with `last`, which it has not applied.
fn restarted(last: Entry) -> TestCore {
    TestCore::with_log(3, 1 << 20, |id| vec![publish(2, id), last], LogIndex(2))
}

fn heartbeat(lone: &mut TestCore, commit: u64) {
    let commit = LogIndex(commit);
    lone.hear_raft(lone.peers[0], 1, Message::Heartbeat { commit, round: 1 });
}

/// Responds to the ReadIndex round that the member has started itself.
fn confirm(lone: &mut TestCore, floor: u64) {
    let mut sent = lone.take_sent().into_iter().rev();
    let read = sent.find_map(|(_, message)| match message {
        PeerMessage::Raft(Envelope {
            message: Message::ReadIndex { read },
            ..
        }) => Some(read),
        _ => None,
    });
    let response = Message::ReadIndexResponse {
        read: read.expect("the member needs no client to catch up"),
        floor: Some(LogIndex(floor)),
    };
    lone.hear_raft(lone.peers[0], 1, response);
}

fn after_ten_seconds_alone(lone: &mut TestCore) -> CatchUp {
    (0..100).for_each(|_| lone.tick());
    lone.core.status().catch_up
}

#[test]
fn restarted_member_waits_without_a_timeout_whenever_it_knows_a_leader() {
    let mut lone = restarted(entry(1, 3, &put(1, 1, b"v")));
    assert_eq!(lone.core.status().catch_up, CatchUp::Pending);
    assert_eq!(after_ten_seconds_alone(&mut lone), CatchUp::LocalOnly);
    heartbeat(&mut lone, 2);
    confirm(&mut lone, 3);
    for _ in 0..1000 {
        assert_eq!(lone.core.status().catch_up, CatchUp::Pending);
        lone.tick();
        heartbeat(&mut lone, 2);
    }
    heartbeat(&mut lone, 3);
    assert_eq!(lone.core.status().catch_up, CatchUp::Complete);
    assert_eq!(after_ten_seconds_alone(&mut lone), CatchUp::Complete);
}

#[test]
fn member_that_has_not_finished_joining_serves_nothing_without_a_leader() {
    let mut lone = TestCore::of(3, 1 << 20);
    heartbeat(&mut lone, 1);
    confirm(&mut lone, 9);
    assert_eq!(after_ten_seconds_alone(&mut lone), CatchUp::Blocked);
}

#[test]
fn restarted_member_serves_nothing_alone_if_it_may_have_applied_newer_access_rules() {
    let mut lone = restarted(add_role(3));
    assert_eq!(after_ten_seconds_alone(&mut lone), CatchUp::Blocked);
    heartbeat(&mut lone, 3);
    confirm(&mut lone, 3);
    assert_eq!(lone.core.status().catch_up, CatchUp::Complete);
}

#[test]
fn member_that_loses_its_leader_while_catching_up_serves_nothing() {
    let mut lone = restarted(entry(1, 3, &put(1, 1, b"v")));
    heartbeat(&mut lone, 3);
    confirm(&mut lone, 9);
    assert_eq!(after_ten_seconds_alone(&mut lone), CatchUp::Blocked);
}

#[test]
fn access_change_is_applied_while_the_own_disk_is_stalled() {
    let mut lone = TestCore::of(3, 1 << 20);
    let append = Message::Append {
        prev: EntryId {
            term: Term(1),
            index: LogIndex(1),
        },
        entries: vec![entry(1, 2, &put(1, 1, b"v")), add_role(3)],
        commit: LogIndex(3),
    };
    let core = &mut lone.core;
    let envelope = Envelope {
        from: lone.peers[0],
        to: core.raft.id(),
        term: Term(1),
        message: append,
    };
    core.peer_message(lone.peers[0], PeerMessage::Raft(envelope));
    core.collect();
    assert_eq!(core.take_effects().persist.len(), 1);
    core.apply(&mut |_, _| {}).unwrap();
    assert_eq!(core.applied().index, LogIndex(3));
}

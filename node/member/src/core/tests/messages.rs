//! Tests the optimizations that save messages, and that they do not delay waiting clients.

use super::fixture::TestCore;
use crate::RequestError;
use crate::core::Connection;
use crate::core::input::Input;
use crate::peer::{Capabilities, LeaseQuestion, PeerMessage, Protocol};
use crate::reply::{Answer, Reply};
use quorate_raft::{AppendOutcome, Envelope, LogIndex, MemberId, Message, ReadId, Term};
use tokio::sync::oneshot::error::TryRecvError;

fn follower() -> TestCore {
    let mut lone = TestCore::of(3, 1 << 20);
    let commit = LogIndex(1);
    let round = 1;
    lone.hear_raft(lone.peers[0], 2, Message::Heartbeat { commit, round });
    let first_barrier = asked_round(&mut lone).unwrap();
    confirm(&mut lone, 2, first_barrier);
    lone.take_sent();
    lone
}

fn read(lone: &mut TestCore) -> Answer<Result<(), RequestError>> {
    let (reply, answer) = Reply::channel();
    lone.core.input(Input::Read { reply });
    lone.turn();
    answer
}

fn raft_messages(lone: &mut TestCore) -> impl Iterator<Item = (MemberId, Message)> + use<> {
    let sent = lone.take_sent().into_iter();
    sent.filter_map(|(to, message)| match message {
        PeerMessage::Raft(Envelope { message, .. }) => Some((to, message)),
        _ => None,
    })
}

fn asked_round(lone: &mut TestCore) -> Option<ReadId> {
    raft_messages(lone).find_map(|(_, message)| match message {
        Message::ReadIndex { read } => Some(read),
        _ => None,
    })
}

fn confirm(lone: &mut TestCore, term: u64, read: ReadId) {
    let floor = Some(LogIndex(1));
    let leader = lone.core.raft.leader().unwrap();
    lone.hear_raft(leader, term, Message::ReadIndexResponse { read, floor });
}

#[test]
fn queued_read_starts_as_soon_as_the_current_read_index_round_completes() {
    let mut lone = follower();
    let _first = read(&mut lone);
    let round = asked_round(&mut lone).unwrap();
    let _second = read(&mut lone);
    assert_eq!(asked_round(&mut lone), None);
    confirm(&mut lone, 2, round);
    assert!(asked_round(&mut lone).is_some(), "and not with a tick");
}

/// Returns a follower whose lease keep-alive was answered, but still awaits its ReadIndex round.
fn renewed() -> (TestCore, Answer<Option<u64>>, ReadId) {
    renewed_on(follower())
}

/// Starts a keep-alive. Returns its result and the number of the call that asks the leader.
fn ask_to_renew(lone: &mut TestCore) -> (Answer<Option<u64>>, u64) {
    let (reply, answer) = Reply::channel();
    let id = 7;
    let renews = true;
    let question = LeaseQuestion { id, renews };
    lone.core.input(Input::Lease { question, reply });
    lone.turn();
    let Some((_, PeerMessage::Leases { call, .. })) = lone.sent.first() else {
        panic!("the leader is not asked: {:?}", lone.sent);
    };
    (answer, *call)
}

fn renewed_on(mut lone: TestCore) -> (TestCore, Answer<Option<u64>>, ReadId) {
    let (mut answer, call) = ask_to_renew(&mut lone);
    let round = asked_round(&mut lone).unwrap();
    let answers = vec![Some(9000)];
    lone.hear(lone.peers[0], PeerMessage::LeasesReply { call, answers });
    assert!(answer.try_recv().is_err(), "it may have been deposed");
    (lone, answer, round)
}

#[test]
fn lease_renewal_succeeds_once_a_read_barrier_confirms_the_leader() {
    let (mut lone, mut answer, round) = renewed();
    confirm(&mut lone, 2, round);
    assert_eq!(answer.try_recv(), Ok(Some(9000)));
}

#[test]
fn lease_renewal_is_sent_during_a_round_and_confirmed_by_the_next() {
    let mut lone = follower();
    let _read = read(&mut lone);
    let earlier = asked_round(&mut lone).unwrap();

    let (mut answer, call) = ask_to_renew(&mut lone);
    let answers = vec![Some(9000)];
    lone.hear(lone.peers[0], PeerMessage::LeasesReply { call, answers });
    confirm(&mut lone, 2, earlier);
    assert!(answer.try_recv().is_err(), "that round started too early");

    let next = asked_round(&mut lone).unwrap();
    confirm(&mut lone, 2, next);
    assert_eq!(answer.try_recv(), Ok(Some(9000)));
}

#[test]
fn lease_renewal_waits_longer_for_the_leader_if_the_barrier_is_late_too() {
    for (is_confirmed, patience_ms) in [(true, 1000), (false, 2000)] {
        let mut lone = follower();
        let (mut answer, _) = ask_to_renew(&mut lone);
        let round = asked_round(&mut lone).unwrap();
        if is_confirmed {
            confirm(&mut lone, 2, round);
        }

        let mut is_pending_at = |now_ms: u64| {
            lone.core.set_now_us(now_ms * 1000);
            lone.core.tick();
            answer.try_recv() == Err(TryRecvError::Empty)
        };
        assert!(is_pending_at(patience_ms));
        assert!(!is_pending_at(patience_ms + 1));
    }
}

#[test]
fn lease_renewal_does_not_wait_for_entries_that_this_member_lacks() {
    let Protocol(current) = Protocol::CURRENT_LEASE_REPLIES;
    for (protocol, expected) in [(current, Some(Some(9000))), (current - 1, None)] {
        let mut lone = follower();
        let leader = lone.peers[0];
        lone.core
            .set_connected([(leader, Connection::default())].into());
        let capabilities = Capabilities::latest().speaking(protocol);
        lone.core
            .set_capabilities([(leader, capabilities)].into_iter());
        lone.turn();
        lone.take_sent();

        let (mut lone, mut answer, read) = renewed_on(lone);
        let floor = Some(LogIndex(1000));
        lone.hear_raft(leader, 2, Message::ReadIndexResponse { read, floor });
        assert_eq!(answer.try_recv().ok(), expected, "protocol {protocol}");
    }
}

#[test]
fn leader_applies_what_it_has_committed_before_it_renews_a_lease() {
    let mut lone = TestCore::elected();
    let peer = lone.peers[0];
    let replies = |lone: &mut TestCore| {
        let sent = lone.core.take_effects().send.into_iter();
        sent.filter(|(_, it)| matches!(it, PeerMessage::LeasesReply { .. }))
            .count()
    };

    let last = lone.core.raft.last().index;
    let commits = PeerMessage::Raft(Envelope {
        from: peer,
        to: lone.core.raft.id(),
        term: Term(2),
        message: Message::AppendResponse {
            outcome: AppendOutcome::Matched { last },
        },
    });
    let asks = PeerMessage::Leases {
        term: Term(2),
        call: 1,
        questions: Vec::new(),
    };
    let messages = vec![commits, asks];
    lone.core.input(Input::Messages {
        from: peer,
        messages,
    });
    lone.core.collect();
    assert_eq!(replies(&mut lone), 0);

    lone.core.apply(&mut |_, _| {}).unwrap();
    assert_eq!(replies(&mut lone), 1);
}

#[test]
fn lease_renewal_is_not_acknowledged_if_the_leader_has_changed() {
    let (mut lone, mut answer, _) = renewed();
    let commit = LogIndex(1);
    let round = 1;
    lone.hear_raft(lone.peers[1], 3, Message::Heartbeat { commit, round });
    lone.turn();
    let round = asked_round(&mut lone).unwrap();
    confirm(&mut lone, 3, round);
    assert!(answer.try_recv().is_err());
}

/// Makes both followers acknowledge the leader's log. Returns the peers notified of the commit.
fn acknowledge(lone: &mut TestCore) -> Vec<MemberId> {
    lone.take_sent();
    for peer in lone.peers.clone() {
        let last = lone.core.raft.last().index;
        let outcome = AppendOutcome::Matched { last };
        lone.hear_raft(peer, 2, Message::AppendResponse { outcome });
    }
    told(lone)
}

fn told(lone: &mut TestCore) -> Vec<MemberId> {
    let told = raft_messages(lone).filter(|(_, it)| matches!(it, Message::Committed { .. }));
    told.map(|(to, _)| to).collect()
}

fn write(lone: &mut TestCore) -> Vec<MemberId> {
    let _answer = lone.propose(b"v");
    lone.turn();
    acknowledge(lone)
}

#[test]
fn write_is_appended_while_the_previous_one_is_not_committed() {
    let mut lone = TestCore::elected();
    acknowledge(&mut lone);
    write(&mut lone);

    for _ in 0..3 {
        let before = lone.core.raft.last().index;
        let _answer = lone.propose(b"v");
        lone.turn();
        assert_eq!(lone.core.raft.last().index.0, before.0 + 1);
    }
}

#[test]
fn write_burst_delays_commit_notices_to_followers_without_watchers() {
    let mut lone = TestCore::elected();
    let peers = lone.peers.clone();
    acknowledge(&mut lone);
    assert_eq!(write(&mut lone), peers, "one write is no run");
    (0..20).for_each(|_| drop(write(&mut lone)));
    assert!(write(&mut lone).is_empty());
    lone.hear(peers[1], PeerMessage::Watched);
    assert_eq!(write(&mut lone), [peers[1]]);
    lone.core.set_now_us(lone.core.due_us().unwrap());
    lone.turn();
    assert_eq!(told(&mut lone), [peers[0]], "the other one a moment later");
}

#[test]
fn keep_alive_batch_delay_is_shorter_if_a_client_renews_in_a_loop() {
    for (next, waits_us) in [(3, 10_000), (1, 1000)] {
        let mut lone = follower();
        let ask = |lone: &mut TestCore, id| {
            let question = LeaseQuestion { id, renews: true };
            let reply = Reply::channel().0;
            lone.core.input(Input::Lease { question, reply });
        };
        ask(&mut lone, 1);
        ask(&mut lone, 2);
        lone.turn();
        let round = asked_round(&mut lone).unwrap();
        ask(&mut lone, next);
        confirm(&mut lone, 2, round);
        assert_eq!(lone.take_sent(), []);
        assert_eq!(lone.core.due_us(), Some(waits_us));
        lone.core.set_now_us(waits_us);
        lone.turn();
        assert!(asked_round(&mut lone).is_some());
    }
}

//! Tests that members find out that their histories differ, and which of them stops.

use super::fixture::{TestCore, entry, put};
use crate::core::Connection;
use crate::core::comparison::Comparison;
use crate::peer::{PeerMessage, ServingReport};
use crate::types::{CatchUp, Phase};
use quorate_raft::{EntryId, Envelope, LogIndex, MemberId, Message, Term};

const fn id(term: u64, index: u64) -> EntryId {
    EntryId {
        term: Term(term),
        index: LogIndex(index),
    }
}

/// A follower of its first peer, which has applied this value as entry 2.
fn follower(value: &[u8]) -> TestCore {
    let mut lone = TestCore::of(3, 1 << 20);
    let append = Message::Append {
        prev: id(1, 1),
        entries: vec![entry(2, 2, &put(7, 1, value))],
        commit: LogIndex(2),
    };
    lone.hear_raft(lone.peers[0], 2, append);
    lone.core.connected = lone
        .peers
        .iter()
        .map(|peer| (*peer, Connection::default()))
        .collect();
    lone
}

fn said(lone: &mut TestCore, is_wanted: fn(&PeerMessage) -> bool) -> Vec<PeerMessage> {
    let sent = lone.take_sent().into_iter().map(|(_, message)| message);
    sent.filter(is_wanted).collect()
}

/// Lets `asker` compare with its peer at `at`, which has applied `value`.
fn compare(asker: &mut TestCore, at: usize, value: &[u8]) {
    asker.tick();
    let question = said(asker, |it| matches!(it, PeerMessage::Compare { .. })).remove(at);

    let mut other = follower(value);
    other.hear(other.peers[0], question);
    other.tick();
    let answer = said(&mut other, |it| matches!(it, PeerMessage::Compared { .. })).remove(0);
    asker.hear(asker.peers[at], answer);
}

/// Confirms the member's pending read round with this floor, as its leader.
fn confirm(lone: &mut TestCore, floor: u64) {
    lone.core.probe();
    lone.turn();
    let read = lone
        .take_sent()
        .into_iter()
        .rev()
        .find_map(|(_, sent)| match sent {
            PeerMessage::Raft(envelope) => match envelope.message {
                Message::ReadIndex { read } => Some(read),
                _ => None,
            },
            _ => None,
        });

    let floor = Some(LogIndex(floor));
    let read = read.unwrap();
    lone.hear_raft(lone.peers[0], 2, Message::ReadIndexResponse { read, floor });
}

/// Runs for ten election timeouts, in which the first `count` peers report that they have a quorum.
fn is_outvoted_by(lone: &mut TestCore, count: usize) -> bool {
    let config = lone.core.config();
    for _ in 0..10 * config.election_ms / config.tick_ms {
        for (at, peer) in lone.peers.clone().into_iter().enumerate() {
            let report = ServingReport {
                has_quorum: at < count,
                ..ServingReport::default()
            };
            lone.hear(peer, PeerMessage::Serving { report });
        }
        lone.tick();
    }
    lone.core.is_outvoted()
}

fn assert_out(lone: &TestCore) {
    assert_eq!(lone.core.phase(), Phase::Doubted);
    assert!(!lone.core.catch_up().may_serve());
    assert!(lone.core.damage(None).unwrap().is_diverged);
}

#[test]
fn member_whose_state_differs_from_its_leaders_stops_only_if_a_quorum_continues() {
    // One peer alone can have a quorum if its image is from when it was the only voter.
    for count in 0..=2 {
        let mut lone = follower(b"a");
        let leader = lone.peers[0];
        compare(&mut lone, 0, b"b");
        assert_out(&lone);

        let commit = LogIndex(2);
        lone.hear_raft(leader, 2, Message::Heartbeat { commit, round: 1 });
        assert_out(&lone);
        assert_eq!(is_outvoted_by(&mut lone, count), count == 2);
    }
}

#[test]
fn member_that_agrees_with_its_leader_keeps_serving_and_raises_no_alarm() {
    let mut lone = follower(b"a");
    confirm(&mut lone, 2);
    compare(&mut lone, 1, b"b");

    assert_eq!(lone.core.phase(), Phase::Joined);
    assert_eq!(lone.core.catch_up(), CatchUp::Complete);
    assert_eq!(lone.core.damage(None), None);
    assert!(lone.core.store().reader().alarms().is_empty());
}

#[test]
fn leader_that_replaces_a_committed_entry_has_another_history() {
    let mut lone = follower(b"a");
    let append = Message::Append {
        prev: id(3, 2),
        entries: Vec::new(),
        commit: LogIndex(2),
    };
    lone.hear_raft(lone.peers[0], 3, append);

    assert_out(&lone);
    let told = said(&mut lone, |it| matches!(it, PeerMessage::Compared { .. }));
    assert_eq!(told, [PeerMessage::Compared { is_equal: false }]);
}

#[test]
fn leader_that_confirms_a_read_below_the_commit_index_has_another_history() {
    let mut lone = follower(b"a");
    confirm(&mut lone, 1);
    assert_out(&lone);
}

#[test]
fn peer_that_reconnects_is_compared_again() {
    let mut lone = follower(b"a");
    let leader = lone.peers[0];
    compare(&mut lone, 0, b"b");

    lone.core.peer_connected(leader);
    let commit = LogIndex(2);
    lone.hear_raft(leader, 2, Message::Heartbeat { commit, round: 1 });
    assert_eq!(lone.core.phase(), Phase::Joined);
    assert!(!is_outvoted_by(&mut lone, 2));
}

#[test]
fn peer_with_another_history_is_reminded_whenever_it_sends_a_raft_message() {
    let mut lone = follower(b"a");
    let peer = lone.peers[1];
    compare(&mut lone, 1, b"b");
    lone.take_sent();

    lone.hear_raft(peer, 2, Message::PreVoteResponse { granted: false });

    let reminder = (peer, PeerMessage::Compared { is_equal: false });
    assert!(lone.take_sent().contains(&reminder));
}

#[test]
fn message_for_an_earlier_member_of_this_node_proves_nothing() {
    let lone = follower(b"a");
    let raft = &lone.core.raft;
    let envelope = |to, message| Envelope {
        from: lone.peers[0],
        to,
        term: Term(3),
        message,
    };
    let count = Message::Counted { last: id(3, 9) };
    let conflict = Message::Append {
        prev: id(3, 2),
        entries: Vec::new(),
        commit: LogIndex(2),
    };

    for (to, is_proof) in [(raft.id(), true), (MemberId(99), false)] {
        assert_eq!(raft.proves_loss(&envelope(to, count.clone())), is_proof);
        assert_eq!(
            raft.contradicts_commit(&envelope(to, conflict.clone())),
            is_proof
        );
    }
}

#[test]
fn state_comparison_uses_the_latest_digest_if_the_requested_one_is_gone() {
    let is_question = |sent: &PeerMessage| matches!(sent, PeerMessage::Compare { .. });
    let mut ahead = follower(b"a");
    ahead.core.comparison = Comparison::default();
    ahead.core.connected.clear();
    let index = LogIndex(1);
    let digest = 7;
    ahead.hear(ahead.peers[0], PeerMessage::Compare { index, digest });
    ahead.tick();
    let mut lagging = follower(b"b");
    lagging.hear(lagging.peers[0], said(&mut ahead, is_question).remove(0));
    lagging.tick();
    let answers = said(&mut lagging, |sent| {
        matches!(sent, PeerMessage::Compared { .. })
    });
    assert_eq!(answers, [PeerMessage::Compared { is_equal: false }]);
}

//! Tests that two members detect that they applied different values for the same entry.

use super::fixture::{TestCore, entry, put};
use crate::core::comparison::Comparison;
use crate::peer::PeerMessage;
use quorate_kv::AlarmKind;
use quorate_raft::{EntryId, LogIndex, Message, Term};

/// A follower that has applied this value as entry 2, and wants to compare.
fn follower(value: &[u8]) -> TestCore {
    let mut lone = TestCore::of(3, 1 << 20);
    let term = Term(1);
    let index = LogIndex(1);
    let append = Message::Append {
        prev: EntryId { term, index },
        entries: vec![entry(2, 2, &put(7, 1, value))],
        commit: LogIndex(2),
    };
    lone.hear_raft(lone.peers[0], 2, append);
    lone.core.connected = lone.peers.iter().map(|peer| (*peer, 0)).collect();
    lone.core.comparison = Comparison::new(true);
    lone
}

fn said(lone: &mut TestCore, is_wanted: fn(&PeerMessage) -> bool) -> Vec<PeerMessage> {
    let sent = lone.take_sent().into_iter().map(|(_, message)| message);
    sent.filter(is_wanted).collect()
}

/// Whether a member proposes the alarm when its peers have applied these values.
fn raises_the_alarm(own: &[u8], others: [&[u8]; 2]) -> bool {
    let mut asker = follower(own);
    asker.tick();
    let questions = said(&mut asker, |it| matches!(it, PeerMessage::Compare { .. }));
    assert_eq!(questions.len(), 2);
    for (at, question) in questions.into_iter().enumerate() {
        let mut other = follower(others[at]);
        other.hear(other.peers[0], question);
        other.tick();
        let mut answers = said(&mut other, |it| matches!(it, PeerMessage::Compared { .. }));
        asker.hear(asker.peers[at], answers.remove(0));
    }
    // Act as the leader too, by applying the member's proposals as the next entries.
    let forwards = said(&mut asker, |it| matches!(it, PeerMessage::Forward { .. }));
    let commands = forwards.into_iter().flat_map(|forward| match forward {
        PeerMessage::Forward { commands, .. } => commands,
        _ => Vec::new(),
    });
    for (index, (_, command)) in (3..).zip(commands) {
        asker.core.apply_one(&entry(2, index, &command)).unwrap();
    }
    let alarms = asker.core.store().reader().alarms();
    let own = (AlarmKind::Corrupt, asker.core.id());
    alarms.iter().any(|alarm| (alarm.kind, alarm.member) == own)
}

#[test]
fn state_digest_comparison_is_retried_until_enough_peers_respond() {
    for (is_equal, questions) in [(true, 0), (false, 2)] {
        let mut asker = follower(b"a");
        asker.tick();
        asker.hear(asker.peers[0], PeerMessage::Compared { is_equal });
        asker.take_sent();
        let later_ms = asker.core.now_ms() + asker.core.config().election_ms;
        asker.core.set_now_us(later_ms * 1000);
        asker.tick();
        let asked = said(&mut asker, |it| matches!(it, PeerMessage::Compare { .. }));
        assert_eq!(asked.len(), questions);
    }
}

#[test]
fn only_a_member_that_differs_from_the_majority_raises_the_corrupt_alarm() {
    assert!(!raises_the_alarm(b"a", [b"a", b"a"]));
    assert!(!raises_the_alarm(b"a", [b"a", b"b"]));
    assert!(raises_the_alarm(b"b", [b"a", b"a"]));
}

#[test]
fn state_comparison_uses_the_latest_digest_if_the_requested_one_is_gone() {
    let is_question = |sent: &PeerMessage| matches!(sent, PeerMessage::Compare { .. });
    let mut ahead = follower(b"a");
    ahead.core.comparison = Comparison::new(false);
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

//! Tests that impossible messages from peers are dropped.

use super::fixture::{TestCore, entry, put};
use quorate_raft::{EntryId, LogIndex, Message, RoleKind, Term};

#[test]
fn far_ahead_term_is_accepted_once_a_majority_of_peers_reports_it() {
    let mut lone = TestCore::of(3, 1 << 20);
    let peers = lone.peers.clone();
    let before = lone.core.raft.term();
    let heartbeat = || Message::Heartbeat {
        commit: LogIndex(1),
        round: 1,
    };
    for term in [u64::MAX, u64::MAX - 1, 1 << 40] {
        lone.hear_raft(peers[0], term, heartbeat());
        assert_eq!(lone.core.raft.term(), before, "{term}");
    }
    // Both peers report a far higher term, as they would after this member was down for long.
    lone.hear_raft(peers[1], 1 << 40, heartbeat());
    assert_eq!(lone.core.raft.term(), Term(1 << 40));
}

#[test]
fn b07_impossible_messages_are_dropped_and_the_member_keeps_running() {
    let mut lone = TestCore::of(3, 1 << 20);
    let peers = lone.peers.clone();
    let good = put(1, 1, b"x");
    let bad = put(1, 2, b"y");
    let append = |prev, entries, commit| Message::Append {
        prev,
        entries,
        commit: LogIndex(commit),
    };
    let id = |term, index| EntryId {
        term: Term(term),
        index: LogIndex(index),
    };
    let entries = vec![entry(2, 2, &good), entry(2, 3, &good)];
    lone.hear_raft(peers[0], 2, append(id(1, 1), entries, 3));
    assert_eq!(lone.core.applied(), id(2, 3));
    let lies = [
        ("a second leader", 2, append(id(2, 3), Vec::new(), 3)),
        ("another past", 3, append(id(3, 3), Vec::new(), 3)),
        (
            "another entry",
            3,
            append(id(1, 1), vec![entry(3, 2, &bad)], 3),
        ),
    ];
    for (case, term, lie) in lies {
        lone.hear_raft(peers[1], term, lie);
        assert_eq!(lone.core.raft.leader(), Some(peers[0]), "{case}");
        assert_eq!(lone.core.raft.role(), RoleKind::Follower);
    }
    let more = append(id(2, 3), vec![entry(2, 4, &good)], 4);
    lone.hear_raft(peers[0], 2, more);
    assert_eq!(lone.core.applied(), id(2, 4));
}

//! Tests which members are sent a snapshot to replace a damaged revision log.

use super::fixture::TestCore;
use crate::core::input::Input;
use crate::peer::PeerMessage;
use quorate_raft::{AppendOutcome, LogIndex, Message};

/// Makes a follower acknowledge the leader's entire log.
fn acknowledge(lone: &mut TestCore, by: u64) {
    let last = lone.core.raft.last().index;
    let outcome = AppendOutcome::Matched { last };
    let term = lone.core.raft.term().0;
    lone.hear_raft(by, term, Message::AppendResponse { outcome });
}

#[test]
fn repair_snapshot_is_sent_only_if_quorum_holds_without_the_recipient() {
    let asked = |lone: &mut TestCore| {
        let at_least = LogIndex(0);
        lone.core.input(Input::Messages {
            from: lone.peers[0],
            messages: vec![PeerMessage::HistoryWanted { at_least }],
        });
        std::mem::take(&mut lone.core.effects.histories).len()
    };
    assert_eq!(
        asked(&mut TestCore::of(3, 1 << 20)),
        0,
        "a follower sends nothing"
    );
    let mut lone = TestCore::elected();
    let damaged = lone.peers[0];
    let other = lone.peers[1];
    for peer in [damaged, other] {
        acknowledge(&mut lone, peer);
    }
    assert_eq!(asked(&mut lone), 1);
    // The other follower stops responding, so a quorum needs the damaged member.
    for _ in 0..100 {
        lone.tick();
        acknowledge(&mut lone, damaged);
    }
    assert!(lone.core.leads());
    assert_eq!(asked(&mut lone), 0);
    acknowledge(&mut lone, other);
    assert_eq!(asked(&mut lone), 1);
}

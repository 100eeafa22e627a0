//! Tests when a leader with a stalled disk steps down.

use super::fixture::TestCore;
use crate::core::Connection;
use crate::peer::{Capabilities, PeerMessage};
use quorate_raft::{AppendOutcome, Envelope, LogIndex, Message, Term};

/// Returns whether a leader still leads after its write of entry 3 has hung for four seconds. Its
/// followers respond, but have only the entries up to `last`.
fn leads_after_a_stall(last: LogIndex) -> bool {
    let mut lone = TestCore::elected();
    let _answer = lone.propose(b"v");
    let peers = lone.peers.clone();
    let core = &mut lone.core;
    core.set_capabilities(peers.iter().map(|peer| (*peer, Capabilities::latest())));
    core.connected = peers
        .iter()
        .map(|peer| (*peer, Connection::default()))
        .collect();
    for _ in 0..40 {
        for peer in &peers {
            let outcome = AppendOutcome::Matched { last };
            let envelope = Envelope {
                from: *peer,
                to: core.raft.id(),
                term: Term(2),
                message: Message::AppendResponse { outcome },
            };
            core.peer_message(*peer, PeerMessage::Raft(envelope));
        }
        core.set_now_us((core.time.ms() + core.config.tick_ms) * 1000);
        core.tick();
        core.end_intake();
        core.collect();
        // No write completes.
        drop(core.take_effects());
        core.update_serving();
        core.watch_resources(false, false);
    }
    assert!(core.has_stalled_disk(core.id()));
    core.leads()
}

#[test]
fn leader_steps_down_if_the_next_commit_waits_for_its_disk() {
    assert!(!leads_after_a_stall(LogIndex(2)));
}

#[test]
fn leader_stays_if_the_next_commit_waits_only_for_its_followers() {
    assert!(leads_after_a_stall(LogIndex(1)));
}

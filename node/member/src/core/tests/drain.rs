//! Tests that a leader lets a voter send its clients away before it removes that voter.

use super::fixture::TestCore;
use crate::core::Connection;
use crate::core::input::{AdminCall, Input};
use crate::core::serving::departure_ms;
use crate::peer::{Capabilities, MemberChange, MemberRequest, PeerMessage, ServingReport};
use crate::reply::Reply;
use crate::types::AdminError;
use quorate_kv::Caller;
use quorate_raft::{AppendOutcome, LogIndex, MemberId, Message};

/// Lets both followers respond to the leader, and advances the time by one tick.
fn tick(lone: &mut TestCore) {
    for peer in lone.peers.clone() {
        let outcome = AppendOutcome::Matched { last: LogIndex(2) };
        lone.hear_raft(peer, 2, Message::AppendResponse { outcome });
    }
    lone.tick();
    lone.core.update_serving();
}

fn is_voter(lone: &TestCore, id: MemberId) -> bool {
    lone.core.raft.membership().voters.contains(&id)
}

/// Runs `check` on a leader that has been asked to remove a follower, and has told that follower.
fn during_a_removal(check: impl FnOnce(&mut TestCore, MemberId)) {
    let mut lone = TestCore::elected();
    let peers = lone.peers.clone();
    let id = peers[0];
    let capabilities = peers.iter().map(|peer| (*peer, Capabilities::latest()));
    lone.core.set_capabilities(capabilities);
    lone.core.connected = peers
        .iter()
        .map(|peer| (*peer, Connection::default()))
        .collect();
    tick(&mut lone);
    let request = MemberRequest {
        caller: Caller::UNKNOWN,
        change: MemberChange::Remove {
            id: id.0,
            expected: Some(1),
        },
    };
    let (reply, _answer) = Reply::channel();
    lone.core
        .input(Input::Admin(AdminCall::Change { request, reply }));
    (0..3).for_each(|_| tick(&mut lone));
    let is_told = lone.take_sent().into_iter().any(|(to, message)| {
        to == id && matches!(message, PeerMessage::Serving { report } if report.removes == id)
    });
    assert!(is_told);
    assert!(is_voter(&lone, id));
    check(&mut lone, id);
}

#[test]
fn connected_voter_counts_as_started_before_it_has_published_its_name() {
    let mut lone = TestCore::elected();
    lone.core.connected = lone
        .peers
        .iter()
        .map(|peer| (*peer, Connection::default()))
        .collect();
    tick(&mut lone);
    assert!(lone.core.members().iter().all(|it| !it.has_started()));

    let request = MemberRequest {
        caller: Caller::UNKNOWN,
        change: MemberChange::Remove {
            id: lone.peers[0].0,
            expected: None,
        },
    };
    let (reply, mut answer) = Reply::channel();
    lone.core
        .input(Input::Admin(AdminCall::Change { request, reply }));
    tick(&mut lone);

    // As in etcd, the connections are too new. Unlike the other error, scripts retry this one.
    assert_eq!(
        answer.try_recv().unwrap().err(),
        Some(AdminError::Unhealthy)
    );
}

#[test]
fn voter_is_removed_once_its_clients_have_left() {
    during_a_removal(|lone, id| {
        let report = ServingReport {
            is_leaving: true,
            is_drained: true,
            ..ServingReport::default()
        };
        lone.hear(id, PeerMessage::Serving { report });
        tick(lone);
        assert!(!is_voter(lone, id));
    });
}

#[test]
fn voter_that_does_not_respond_delays_its_removal_by_an_election_timeout() {
    during_a_removal(|lone, id| {
        (0..6).for_each(|_| tick(lone));
        assert!(is_voter(lone, id));
        (0..3).for_each(|_| tick(lone));
        assert!(!is_voter(lone, id));
    });
}

#[test]
fn removal_that_has_waited_for_drains_still_waits_for_a_transfer() {
    during_a_removal(|lone, id| {
        // The drain starts again, as if another one had come first.
        lone.core.calls.draining = None;
        let report = ServingReport::default();
        for _ in 0..18 {
            lone.hear(id, PeerMessage::Serving { report });
            tick(lone);
        }

        let to = Some(lone.peers[1]);
        let (reply, _answer) = Reply::channel();
        lone.core
            .input(Input::Admin(AdminCall::TransferLeader { to, reply }));
        (0..2).for_each(|_| tick(lone));

        assert!(is_voter(lone, id));
        assert_eq!(lone.core.calls.queue.len(), 1);
    });
}

#[test]
fn voter_that_is_still_busy_delays_its_removal_by_two_election_timeouts() {
    during_a_removal(|lone, id| {
        let report = ServingReport {
            is_leaving: true,
            ..ServingReport::default()
        };
        let stays_busy = |lone: &mut TestCore, ticks| {
            for _ in 0..ticks {
                lone.hear(id, PeerMessage::Serving { report });
                tick(lone);
            }
        };

        stays_busy(lone, 16);
        assert!(is_voter(lone, id));

        stays_busy(lone, 3);
        assert!(!is_voter(lone, id));
    });
}

#[test]
fn voter_waits_a_second_for_requests_that_are_on_their_way() {
    let mut lone = TestCore::of(3, 1 << 20);
    let own = lone.core.id();
    let report = ServingReport {
        removes: own,
        ..ServingReport::default()
    };
    let mut is_drained_after = |ticks| {
        for _ in 0..ticks {
            lone.hear(lone.peers[0], PeerMessage::Serving { report });
            lone.tick();
            lone.core.update_serving();
        }
        lone.core.is_drained(own)
    };

    assert!(!is_drained_after(9));
    assert!(is_drained_after(2));
}

#[test]
fn time_for_clients_to_leave_follows_only_extreme_election_timeouts() {
    let election_timeouts = [100, 1000, 4000, 8000];
    assert_eq!(election_timeouts.map(departure_ms), [100, 1000, 1000, 2000]);
}

//! Tests what happens to a removal that a follower has forwarded, when it loses the leader.

use super::fixture::{TestCore, entry, put};
use crate::core::Connection;
use crate::core::input::{AdminCall, Input};
use crate::peer::{CallRefusal, MemberChange, MemberRequest, PeerMessage};
use crate::reply::{Answer, Reply};
use crate::types::{AdminError, MembershipView, RequestError};
use quorate_kv::Caller;
use quorate_raft::{LogIndex, MemberId, Message};

type Asking = (TestCore, Answer<Result<MembershipView, AdminError>>);

const HEARTBEAT: Message = Message::Heartbeat {
    commit: LogIndex(1),
    round: 1,
};

/// Returns a follower that has asked its first peer, the leader of term 2, to remove the second.
fn asking(expected: Option<u64>) -> Asking {
    asking_for(|id| MemberChange::Remove { id, expected })
}

/// Like [`asking`], for any change to the second peer.
fn asking_for(change: impl Fn(u64) -> MemberChange) -> Asking {
    let mut lone = TestCore::of(3, 1 << 20);
    let [leader, other] = [lone.peers[0], lone.peers[1]];
    lone.core.connected = [
        (leader, Connection::default()),
        (other, Connection::default()),
    ]
    .into();
    lone.hear_raft(leader, 2, HEARTBEAT);

    let request = MemberRequest {
        caller: Caller::UNKNOWN,
        change: change(other.0),
    };
    let (reply, answer) = Reply::channel();
    lone.core
        .input(Input::Admin(AdminCall::Change { request, reply }));
    assert_eq!(asked(&mut lone), [leader]);

    (lone, answer)
}

/// Returns the members that get a call in the next two ticks.
fn asked(lone: &mut TestCore) -> Vec<MemberId> {
    (0..2).for_each(|_| lone.tick());

    let is_call = |(_, message): &(_, _)| matches!(message, PeerMessage::Call { .. });
    let calls = lone.take_sent().into_iter().filter(is_call);
    calls.map(|(to, _)| to).collect()
}

fn commit_in_term_3(lone: &mut TestCore, leader: MemberId) {
    let append = Message::Append {
        prev: lone.core.raft.last(),
        entries: vec![entry(3, 2, &put(1, 1, b"value"))],
        commit: LogIndex(2),
    };
    lone.hear_raft(leader, 3, append);
}

#[test]
fn removal_that_the_old_leader_has_not_made_goes_to_the_new_one() {
    let (mut lone, mut answer) = asking(None);
    let new = lone.peers[1];

    // The removal can still be in the log until an entry of the new term is committed.
    lone.hear_raft(new, 3, HEARTBEAT);
    assert_eq!(asked(&mut lone), []);

    commit_in_term_3(&mut lone, new);
    assert_eq!(asked(&mut lone), [new]);
    assert!(answer.try_recv().is_err());
}

#[test]
fn removal_that_cannot_be_repeated_times_out() {
    for expected in [None, Some(1)] {
        let (mut lone, mut answer) = asking(expected);
        let new = lone.peers[1];

        lone.core.connected.remove(&new);
        commit_in_term_3(&mut lone, new);
        assert_eq!(asked(&mut lone), []);

        // The old leader may have demoted the voter, and "no leader" would promise no effect.
        lone.core.expire_calls(0);
        let timeout = AdminError::Request(RequestError::Timeout);
        assert_eq!(answer.try_recv().unwrap().unwrap_err(), timeout);
    }
}

#[test]
fn rejection_counts_after_the_leader_was_lost_for_a_moment() {
    let (mut lone, mut answer) = asking(None);
    let leader = lone.peers[0];

    lone.core.handle_leader_change(None);
    lone.core.handle_leader_change(Some(leader));
    let call = lone.core.calls.next;
    let outcome = Err(CallRefusal::Unhealthy);
    lone.hear(leader, PeerMessage::CallReply { call, outcome });

    let error = answer.try_recv().unwrap().unwrap_err();
    assert_eq!(error, AdminError::Unhealthy);
}

#[test]
fn lost_removal_is_not_repeated_after_its_caller_has_left() {
    for expected in [None, Some(1)] {
        let (mut lone, answer) = asking(expected);
        let new = lone.peers[1];

        drop(answer);
        commit_in_term_3(&mut lone, new);

        assert_eq!(asked(&mut lone), []);
        assert!(lone.core.calls.local.is_empty());
    }
}

#[test]
fn rejected_repetition_does_not_promise_that_nothing_has_changed() {
    let expected = Some(1);
    let promotion = || asking_for(|id| MemberChange::Promote { id, expected });

    for ((mut lone, mut answer), why) in [
        (asking(expected), CallRefusal::ConfigChanged(2)),
        (asking(expected), CallRefusal::Pending),
        (promotion(), CallRefusal::Pending),
    ] {
        let new = lone.peers[1];
        commit_in_term_3(&mut lone, new);
        assert_eq!(asked(&mut lone), [new]);

        let call = lone.core.calls.next;
        let outcome = Err(why);
        lone.hear(new, PeerMessage::CallReply { call, outcome });

        let unknown = AdminError::Request(RequestError::LeaderChanged);
        assert_eq!(answer.try_recv().unwrap().unwrap_err(), unknown);
    }
}

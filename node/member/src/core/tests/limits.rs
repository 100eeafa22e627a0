//! Tests the core's rejections and limits, and its handling of a log that it cannot read.

use super::fixture::{TestCore, entry, put};
use crate::config::{URL_BYTES_MAX, URLS_MAX};
use crate::core::Connection;
use crate::core::input::{AdminCall, AdminReply, Input, Proposer};
use crate::peer::{CallRefusal, ForwardRefusal, MemberChange, MemberRequest, PeerMessage, Ticket};
use crate::reply::Reply;
use crate::{AdminError, MembershipView, RequestError};
use quorate_kv::{Caller, Command, MemberOp, Op, RequestId};
use quorate_raft::{
    AppendOutcome, Entry, EntryId, LogIndex, MemberId, Membership, Message, Payload, RoleKind, Term,
};
use std::sync::Arc;

const TAIL_BYTES_MAX: u64 = 16 << 10;

fn request(change: MemberChange) -> MemberRequest {
    let caller = Caller::UNKNOWN;
    MemberRequest { caller, change }
}

/// Builds a client's request for a membership change.
fn change(change: MemberChange, reply: AdminReply<MembershipView>) -> Input {
    let request = request(change);
    Input::Admin(AdminCall::Change { request, reply })
}

fn remove(id: MemberId, reply: AdminReply<MembershipView>) -> Input {
    let expected = None;
    change(MemberChange::Remove { id: id.0, expected }, reply)
}

fn unsynced(lone: &TestCore) -> u64 {
    lone.core.store().log().tail_bytes()
}

#[test]
fn f12_applying_pauses_until_the_state_on_disk_catches_up() {
    let mut lone = TestCore::leading(TAIL_BYTES_MAX);
    let mut answers: Vec<_> = (0..64).map(|_| lone.propose(&[7; 1024])).collect();
    lone.turn();
    let before = lone.core.applied().index;
    assert!(lone.core.raft.commit() > before, "there is more to apply");
    assert!(
        unsynced(&lone) < TAIL_BYTES_MAX + 4096,
        "{} bytes are in memory only",
        unsynced(&lone)
    );
    // A write during a short wait is delayed, and not rejected.
    answers.push(lone.propose(b"delayed"));
    for _ in 0..50 {
        lone.tick();
    }
    assert_eq!(lone.core.applied().index, before, "nothing was flushed");
    assert!(lone.core.leads(), "ticks and Raft continue");
    let mut refused = lone.propose(b"one more");
    lone.turn();
    let refused = refused.try_recv().unwrap();
    assert_eq!(refused, Err(RequestError::TooManyRequests));
    while lone.core.applied().index < lone.core.raft.commit() {
        let applied = lone.core.applied().index;
        lone.flush();
        lone.tick();
        assert!(
            lone.core.applied().index > applied,
            "it continues after a flush"
        );
        assert!(unsynced(&lone) < TAIL_BYTES_MAX + 4096);
    }
    for answer in &mut answers {
        assert!(answer.try_recv().unwrap().is_ok());
    }
}

/// A follower of `leader` whose state is not flushed, so that it stops applying.
fn stuck_follower() -> (TestCore, MemberId, u64) {
    let mut lone = TestCore::of(3, 1);
    let leader = lone.peers[0];
    let fill = put(1, 1, &[7; 1024]);
    append(&mut lone, leader, 1, vec![entry(2, 2, &fill)], 2);
    assert_eq!(lone.core.applied().index, LogIndex(1), "it waits");
    (lone, leader, 2)
}

fn append(
    lone: &mut TestCore,
    leader: MemberId,
    prev: u64,
    entries: Vec<quorate_raft::Entry>,
    commit: u64,
) -> Vec<(MemberId, PeerMessage)> {
    lone.take_sent();
    let term = if prev == 1 { 1 } else { 2 };
    let prev = EntryId {
        term: Term(term),
        index: LogIndex(prev),
    };
    let commit = LogIndex(commit);
    let message = Message::Append {
        prev,
        entries,
        commit,
    };
    lone.hear_raft(leader, 2, message);
    lone.take_sent()
}

fn acknowledged(sent: &[(MemberId, PeerMessage)]) -> Option<LogIndex> {
    sent.iter().find_map(|(_, message)| match message {
        PeerMessage::Raft(envelope) => match &envelope.message {
            Message::AppendResponse {
                outcome: AppendOutcome::Matched { last },
            } => Some(*last),
            _ => None,
        },
        _ => None,
    })
}

#[test]
fn f12_follower_that_cannot_apply_bounds_its_backlog() {
    let (mut lone, leader, mut last) = stuck_follower();
    // All entries share one allocation, because only their size is counted.
    let large = put(1, 2, &vec![7; 1 << 20]);
    let mut taken = 0;
    while taken <= 2 * crate::Limits::default().log_bytes {
        let sent = append(
            &mut lone,
            leader,
            last,
            vec![entry(2, last + 1, &large)],
            last + 1,
        );
        if acknowledged(&sent) != Some(LogIndex(last + 1)) {
            break;
        }
        last += 1;
        taken += large.len();
    }
    assert!(
        taken <= crate::Limits::default().log_bytes + large.len(),
        "{taken} bytes wait"
    );
    assert!(lone.core.counts.dropped > 0);
    // Heartbeats and empty appends still get responses, so the leader stays in contact.
    let sent = append(&mut lone, leader, last, Vec::new(), last);
    assert_eq!(acknowledged(&sent), Some(LogIndex(last)));
    while lone.core.applied().index < LogIndex(last) {
        lone.flush();
        lone.turn();
    }
    let sent = append(
        &mut lone,
        leader,
        last,
        vec![entry(2, last + 1, &large)],
        last + 1,
    );
    assert_eq!(acknowledged(&sent), Some(LogIndex(last + 1)), "room again");
}

#[test]
fn unreadable_entry_is_always_fatal_and_leaves_the_state_unchanged() {
    for _ in 0..2 {
        let mut lone = TestCore::of(3, 1 << 20);
        let leader = lone.peers[0];
        let good = put(1, 1, b"x");
        append(&mut lone, leader, 1, vec![entry(2, 2, &good)], 2);
        let before = (lone.core.applied(), lone.core.store().digest());
        for bad in [&b""[..], &[1], &[255; 40], &good[..good.len() - 1]] {
            let bad: Arc<[u8]> = bad.into();
            lone.core
                .to_apply
                .extend(vec![entry(2, 3, &bad), entry(2, 4, &good)]);
            let fatal = lone.core.apply(&mut |_, _| {}).unwrap_err().to_string();
            assert!(fatal.contains("entry 3 cannot be read"), "{fatal}");
            assert!(fatal.contains("install the version"), "{fatal}");
            let after = (lone.core.applied(), lone.core.store().digest());
            assert_eq!(after, before);
            while lone.core.to_apply.pop().is_some() {}
        }
    }
}

fn refusal(sent: &[(MemberId, PeerMessage)]) -> Option<(MemberId, ForwardRefusal, Vec<Ticket>)> {
    sent.iter().find_map(|(to, message)| match message {
        PeerMessage::ForwardRefused { why, tickets, .. } => Some((*to, *why, tickets.clone())),
        _ => None,
    })
}

#[test]
fn f14_forwarded_proposals_over_the_limit_are_rejected() {
    let mut lone = TestCore::leading(1 << 40);
    let term = lone.core.raft.term();
    let last = lone.core.raft.status().last;
    let large = put(1, 2, &vec![7; 1 << 20]);
    // Forwarded commands are queued until the event loop runs again, up to a limit in bytes.
    lone.take_sent();
    let mut taken = 0;
    let refused = loop {
        let messages = vec![PeerMessage::Forward {
            term,
            commands: vec![(Ticket(taken + 1), Arc::clone(&large))],
        }];
        lone.core.input(Input::Messages {
            from: MemberId(7),
            messages,
        });
        let refused = lone.core.effects.send.pop();
        if let Some(refused) = refused {
            break refused;
        }
        taken += 1;
        assert!(taken < 1000, "nothing is refused");
    };
    let refused = refusal(&[refused]);
    assert_eq!(
        refused,
        Some((MemberId(7), ForwardRefusal::Busy, vec![Ticket(taken + 1)]))
    );
    // Raft accepts only part of the queue at first. The rest is proposed after that part commits.
    lone.turn();
    lone.turn();
    let proposed = lone.core.raft.status().last.index.0 - last.index.0;
    assert_eq!(proposed, taken, "what was taken is proposed, in order");
}

#[test]
fn rejected_forwarded_command_is_reported_to_its_sender() {
    let mut lone = TestCore::leading(1 << 40);
    let term = lone.core.raft.term();
    lone.take_sent();
    for why in [ForwardRefusal::Inadmissible, ForwardRefusal::NoSpace] {
        lone.core.input(Input::ForwardRefused {
            from: MemberId(7),
            term,
            why,
            tickets: vec![Ticket(3), Ticket(4)],
        });
        lone.turn();
        let refused = refusal(&lone.take_sent());
        assert_eq!(
            refused,
            Some((MemberId(7), why, vec![Ticket(3), Ticket(4)]))
        );
    }
}

#[test]
fn follower_fails_a_backup_record_instead_of_forwarding_it() {
    let mut lone = TestCore::of(3, 1 << 20);
    let leader = lone.peers[0];
    append(&mut lone, leader, 1, Vec::new(), 1);
    lone.core.connected.insert(leader, Connection::default());
    lone.turn();
    lone.take_sent();

    let request = RequestId {
        member: 1,
        counter: 1,
    };
    let (reply, mut answer) = Reply::channel();
    lone.core.input(Input::Propose {
        counter: 1,
        command: Command::new(request, Op::BackupRecord("timeline".to_owned())).encode(),
        proposer: Proposer::ThisLeader(lone.core.raft.term()),
        reply,
    });
    lone.turn();

    let sent = lone.take_sent();
    assert!(
        !sent
            .iter()
            .any(|(_, it)| matches!(it, PeerMessage::Forward { .. }))
    );
    assert!(matches!(answer.try_recv(), Ok(Err(RequestError::NoLeader))));
}

#[test]
fn replaced_leader_does_not_forward_a_member_update() {
    let mut lone = TestCore::elected();
    let successor = lone.peers[0];
    lone.core.connected.insert(successor, Connection::default());
    let last = lone.core.raft.last();
    let outcome = AppendOutcome::Matched { last: last.index };
    lone.hear_raft(successor, 2, Message::AppendResponse { outcome });

    // During a leadership transfer, the command is queued and stays unsent.
    let to = Some(successor);
    let (reply, _transferred) = Reply::channel();
    lone.core
        .input(Input::Admin(AdminCall::TransferLeader { to, reply }));
    lone.turn();
    let update = MemberChange::Update {
        id: successor.0,
        peer_urls: vec!["http://moved:2380".to_owned()],
    };
    let (reply, mut answer) = Reply::channel();
    lone.core.input(change(update, reply));
    lone.turn();
    assert!(lone.core.proposals.has_unsent());
    lone.take_sent();

    let append = Message::Append {
        prev: last,
        entries: Vec::new(),
        commit: last.index,
    };
    lone.hear_raft(successor, 3, append);

    let mut sent = lone.take_sent().into_iter();
    assert!(!sent.any(|(_, it)| matches!(it, PeerMessage::Forward { .. })));
    let error = answer.try_recv().unwrap().unwrap_err();
    assert_eq!(error, AdminError::Request(RequestError::LeaderChanged));
}

#[test]
fn g16_membership_reply_is_accepted_only_from_the_member_that_was_asked() {
    let mut lone = TestCore::of(3, 1 << 20);
    let leader = lone.peers[0];
    let other = lone.peers[1];
    append(&mut lone, leader, 1, Vec::new(), 1);
    lone.core.connected.insert(leader, Connection::default());
    let (reply, mut answer) = Reply::channel();
    lone.core.input(remove(other, reply));
    lone.turn();
    let call = lone
        .take_sent()
        .into_iter()
        .find_map(|(to, message)| match message {
            PeerMessage::Call { call, request } => {
                assert!(matches!(request.change, MemberChange::Remove { .. }));
                assert_eq!(to, leader);
                Some(call)
            }
            _ => None,
        });
    let call = call.expect("the follower asks its leader");
    let outcome = Err(CallRefusal::MemberNotFound);
    lone.hear(other, PeerMessage::CallReply { call, outcome });
    assert!(answer.try_recv().is_err(), "{other} was not asked");
    lone.hear(leader, PeerMessage::CallReply { call, outcome });
    let answer = answer.try_recv().unwrap().unwrap_err();
    assert_eq!(answer, AdminError::MemberNotFound);
}

/// Returns how many forwards and calls the follower has sent to `leader` since the last check.
fn asked(lone: &mut TestCore, leader: MemberId) -> usize {
    let sent = lone.take_sent();
    let asks = |(to, message): &&(MemberId, PeerMessage)| {
        let asks = matches!(
            message,
            PeerMessage::Forward { .. } | PeerMessage::Call { .. }
        );
        asks && *to == leader
    };
    sent.iter().filter(asks).count()
}

#[test]
fn rejected_request_is_resent_after_a_tick_or_on_a_leader_change() {
    let mut lone = TestCore::of(3, 1 << 20);
    let leader = lone.peers[0];
    let successor = lone.peers[1];
    append(&mut lone, leader, 1, Vec::new(), 1);
    lone.core.connected = [
        (leader, Connection::default()),
        (successor, Connection::default()),
    ]
    .into();
    let _answer = lone.propose(b"x");
    let (reply, _call_answer) = Reply::channel();
    lone.core.input(remove(successor, reply));
    lone.turn();
    let sent = lone.take_sent();
    assert_eq!(sent.len(), 2, "a proposal and a call: {sent:?}");
    let refuse = |lone: &mut TestCore, sent: &[(MemberId, PeerMessage)]| {
        for (_, message) in sent {
            let refusal = match message {
                PeerMessage::Forward { term, commands } => PeerMessage::ForwardRefused {
                    term: *term,
                    why: ForwardRefusal::NotLeader,
                    tickets: commands.iter().map(|(ticket, _)| *ticket).collect(),
                },
                PeerMessage::Call { call, .. } => PeerMessage::CallReply {
                    call: *call,
                    outcome: Err(CallRefusal::NotLeader),
                },
                other => panic!("{other:?}"),
            };
            lone.hear(leader, refusal);
        }
    };
    refuse(&mut lone, &sent);
    assert_eq!(asked(&mut lone, leader), 0, "not as fast as it refuses");
    lone.tick();
    let sent = lone.take_sent();
    assert_eq!(sent.len(), 2, "{sent:?}");
    refuse(&mut lone, &sent);
    let heartbeat = Message::Heartbeat {
        commit: LogIndex(1),
        round: 1,
    };
    lone.hear_raft(successor, 3, heartbeat);
    assert_eq!(asked(&mut lone, successor), 2);
}

#[test]
fn member_may_stop_only_if_a_healthy_quorum_remains() {
    let mut lone = TestCore::elected();
    let follower = lone.peers[0];
    let other = lone.peers[1];
    let may_stop = |lone: &TestCore, id| lone.core.can_stop(id).unwrap().allowed;
    let answer = |lone: &mut TestCore, from, outcome| {
        lone.hear_raft(from, 2, Message::AppendResponse { outcome });
    };
    let whole = AppendOutcome::Matched { last: LogIndex(2) };
    let repairing = AppendOutcome::Repairing {
        hint: EntryId {
            term: Term(2),
            index: LogIndex(2),
        },
        commit: LogIndex(1),
        needs_snapshot: false,
    };
    assert!(
        !may_stop(&lone, other),
        "no member has responded to this leader"
    );
    answer(&mut lone, follower, whole);
    assert!(may_stop(&lone, other));
    assert!(!may_stop(&lone, follower), "{other} may be dead");
    answer(&mut lone, other, repairing);
    assert!(!may_stop(&lone, follower), "{other} has no vote");
    answer(&mut lone, other, whole);
    assert!(may_stop(&lone, follower));
}

#[test]
fn membership_view_has_the_index_of_the_applied_membership() {
    let mut lone = TestCore::of(3, 1 << 20);
    let leader = lone.peers[0];
    append(&mut lone, leader, 1, Vec::new(), 1);
    let shown = |lone: &TestCore| {
        let view = lone.core.view();
        let status = lone.core.status();
        let of_status = (status.membership_index, status.membership_settled);
        assert_eq!((view.index, view.settled), of_status);
        (view.index, view.settled, view.members.len())
    };
    assert_eq!(shown(&lone), (1, true, 3));
    let op = Op::Member(MemberOp::Remove {
        id: lone.peers[1].0,
    });
    let request = RequestId::default();
    let removal = Entry {
        id: entry(2, 2, &put(1, 1, b"")).id,
        payload: Payload::Membership {
            membership: Membership::of_voters([lone.core.raft.id(), leader]).into(),
            context: Command::new(request, op).encode(),
        },
    };
    append(&mut lone, leader, 1, vec![removal], 1);
    // Until the removal is applied, the view keeps the old members and the old membership index.
    assert_eq!(shown(&lone), (1, false, 3), "in effect, but not applied");
    append(&mut lone, leader, 2, Vec::new(), 2);
    assert_eq!(shown(&lone), (2, true, 2));
}

#[test]
fn follower_rejects_too_many_or_too_long_urls_without_forwarding() {
    let mut lone = TestCore::of(3, 1 << 20);
    let leader = lone.peers[0];
    append(&mut lone, leader, 1, Vec::new(), 1);
    lone.core.connected.insert(leader, Connection::default());
    let url = "http://127.0.0.1:1".to_owned();
    let long = format!("http://{}:1", "h".repeat(URL_BYTES_MAX));
    for (peer_urls, expected) in [
        (vec![url; URLS_MAX + 1], "17 peer URLs"),
        (vec![long], "1033 bytes"),
    ] {
        let add = MemberChange::Add {
            id: 9,
            peer_urls,
            learner: true,
            expected: None,
        };
        let (reply, mut answer) = Reply::channel();
        lone.core.input(change(add, reply));
        let refused = answer.try_recv().unwrap().unwrap_err().to_string();
        assert!(refused.contains(expected), "{refused}");
        lone.turn();
        assert!(lone.take_sent().is_empty());
    }
}

#[test]
fn membership_change_with_malformed_urls_never_reaches_the_log() {
    let mut lone = TestCore::leading(1 << 20);
    let last = lone.core.raft.status().last;
    lone.take_sent();
    let url = "http://127.0.0.1:1";
    for peer_urls in [
        vec![],
        vec!["nonsense".to_owned()],
        vec![url.to_owned(); URLS_MAX + 1],
        vec![format!("http://{}:1", "h".repeat(URL_BYTES_MAX))],
    ] {
        let add = MemberChange::Add {
            id: 77,
            peer_urls: peer_urls.clone(),
            learner: true,
            expected: None,
        };
        let id = lone.core.id().0;
        let update = MemberChange::Update { id, peer_urls };
        for change in [add, update] {
            let request = request(change);
            lone.hear(MemberId(7), PeerMessage::Call { call: 1, request });
            let reply = (
                MemberId(7),
                PeerMessage::CallReply {
                    call: 1,
                    outcome: Err(CallRefusal::Invalid),
                },
            );
            assert!(lone.take_sent().contains(&reply));
        }
    }
    assert_eq!(lone.core.raft.status().last, last);
    assert_eq!(lone.core.raft.role(), RoleKind::Leader);
}

#[test]
fn membership_change_records_its_caller() {
    let mut lone = TestCore::leading(1 << 20);
    let last = lone.core.raft.status().last;
    let (reply, _answer) = Reply::channel();
    let caller = Caller {
        address: Some([10, 0, 0, 1].into()),
        ..Caller::UNKNOWN
    };
    let update = MemberChange::Update {
        id: lone.core.id().0,
        peer_urls: vec!["http://127.0.0.1:2".to_owned()],
    };
    let request = MemberRequest {
        caller: caller.clone(),
        change: update,
    };
    lone.core
        .input(Input::Admin(AdminCall::Change { request, reply }));
    lone.turn();
    // The change is proposed in the next event-loop iteration.
    lone.turn();
    let now = lone.core.raft.status().last;
    let entries = lone.core.raft.entries_between(last.index, now.index);
    let Payload::Command(command) = &entries.unwrap()[0].payload else {
        panic!("a change of addresses is a plain command");
    };
    let command = Command::decode(&command.to_vec().into()).unwrap();
    assert_eq!(command.caller, caller);
}

//! Tests that a peer gets only the messages that it can decode.

use super::fixture::TestCore;
use crate::core::Connection;
use crate::peer::{
    Capabilities, ForwardRefusal, PROTOCOL_MAX, PROTOCOL_MIN, PeerMessage, Protocol, Ticket,
};
use crate::transport::tests::every_message;
use quorate_raft::{AppendOutcome, Envelope, MemberId, Message, Term};

fn connect(lone: &mut TestCore, peer: MemberId, protocol: u32) {
    let capabilities = Capabilities::latest().speaking(protocol);
    lone.core
        .set_connected([(peer, Connection::default())].into());
    lone.core
        .set_capabilities([(peer, capabilities)].into_iter());
}

/// Runs the event loop once, and returns the messages for `peer` since the last call.
fn sent_to(lone: &mut TestCore, peer: MemberId) -> Vec<PeerMessage> {
    lone.turn();
    let sent = lone.take_sent().into_iter();
    sent.filter_map(|(to, message)| (to == peer).then_some(message))
        .collect()
}

/// Tries to send every kind of message to `peer`, and returns those that leave the core.
fn send_everything(lone: &mut TestCore, peer: MemberId) -> Vec<PeerMessage> {
    for message in every_message() {
        lone.core.send(peer, message);
    }
    sent_to(lone, peer)
}

#[test]
fn connected_peer_gets_exactly_the_messages_of_its_protocol() {
    let mut lone = TestCore::of(3, 1 << 20);
    let peer = lone.peers[0];

    // Descending, as if the peer were rolled back one version at a time.
    for protocol in (PROTOCOL_MIN..=PROTOCOL_MAX).rev() {
        connect(&mut lone, peer, protocol);

        let mut expected = every_message();
        expected.retain(|message| message.protocol() <= Protocol(protocol));
        assert_eq!(send_everything(&mut lone, peer), expected, "{protocol}");
    }
}

#[test]
fn disconnected_peer_is_not_assumed_to_keep_its_protocol() {
    let mut lone = TestCore::of(3, 1 << 20);
    let peer = lone.peers[0];
    connect(&mut lone, peer, PROTOCOL_MAX);

    lone.core.not_sent(peer, PeerMessage::BackupCheck);

    let mut expected = every_message();
    expected.retain(|message| message.protocol() == Protocol::BASE || message.presumes_support());
    assert_eq!(send_everything(&mut lone, peer), expected);
}

#[test]
fn leader_sends_an_older_follower_no_newer_report_or_raft_message() {
    for protocol in PROTOCOL_MIN..=PROTOCOL_MAX {
        let mut lone = TestCore::elected();
        let peer = lone.peers[0];
        connect(&mut lone, peer, protocol);
        let last = lone.core.raft.last().index;
        let outcome = AppendOutcome::Matched { last };
        lone.hear_raft(peer, 2, Message::AppendResponse { outcome });

        lone.hear(peer, PeerMessage::Ping { sent_ns: 1 });
        lone.core.ping(1, false);
        lone.core.share_health_report(&[1].into());
        lone.core.share_backup_report(&[1].into());

        let sent = sent_to(&mut lone, peer);
        let is_known = |message: &PeerMessage| message.protocol() <= Protocol(protocol);
        assert!(sent.iter().all(is_known), "protocol {protocol}: {sent:?}");

        let is_count = |message: &PeerMessage| {
            matches!(
                message,
                PeerMessage::Raft(Envelope {
                    message: Message::Counted { .. },
                    ..
                })
            )
        };
        let detects_loss = Protocol(protocol) >= Protocol::LOSS_DETECTION;
        assert_eq!(sent.iter().any(is_count), detects_loss, "{protocol}");
    }
}

#[test]
fn lost_proposal_is_reported_to_a_follower_whose_protocol_is_unknown() {
    let mut lone = TestCore::elected();
    let peer = lone.peers[0];
    let term = Term(2);

    let check = PeerMessage::CheckForwards {
        term,
        first: Ticket(1),
        last: Ticket(1),
    };
    lone.hear(peer, check);

    let rejection = PeerMessage::ForwardRefused {
        term,
        why: ForwardRefusal::Lost,
        tickets: vec![Ticket(1)],
    };
    assert!(sent_to(&mut lone, peer).contains(&rejection));
}

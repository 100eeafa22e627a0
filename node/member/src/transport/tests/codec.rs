//! Tests the message encoding with fixed bytes, and with truncated, trailing and malicious input.

use super::*;
use crate::config::{URL_BYTES_MAX, URLS_MAX};
use crate::peer::Capabilities;
use crate::peer::{CallRefusal, ForwardRefusal, MemberChange, MemberRequest, PeerMessage};
use quorate_base::caller::{Caller, Identity};
use quorate_raft::{
    AppendOutcome, Entry, EntryId, Envelope, LogIndex, MemberId, Membership, Message, Payload,
    ReadId, SnapshotMeta, Term,
};

fn id(term: u64, index: u64) -> EntryId {
    EntryId {
        term: Term(term),
        index: LogIndex(index),
    }
}

fn membership() -> Membership {
    Membership {
        voters: [1, 2, 3].map(MemberId).into(),
        outgoing: [MemberId(4)].into(),
        learners: [MemberId(5)].into(),
        learners_next: [MemberId(4)].into(),
        leave_context: Arc::from(&b"leave"[..]),
    }
}

fn every_raft_message() -> Vec<Message> {
    let entries = vec![
        Entry {
            id: id(2, 7),
            payload: Payload::Empty,
        },
        Entry {
            id: id(2, 8),
            payload: Payload::Command(Arc::from(&b"set"[..])),
        },
        Entry {
            id: id(3, 9),
            payload: Payload::Membership {
                membership: membership().into(),
                context: Arc::from(&b"ctx"[..]),
            },
        },
    ];
    let conflict = AppendOutcome::Conflict {
        refused: LogIndex(5),
        hint: id(1, 2),
    };
    vec![
        Message::PreVote { last: id(1, 2) },
        Message::PreVoteResponse { granted: true },
        Message::Vote {
            last: id(1, 2),
            transfer: true,
        },
        Message::VoteResponse { granted: false },
        Message::Append {
            prev: id(2, 6),
            entries,
            commit: LogIndex(6),
        },
        Message::AppendResponse {
            outcome: AppendOutcome::Matched { last: LogIndex(9) },
        },
        Message::AppendResponse { outcome: conflict },
        Message::AppendResponse {
            outcome: AppendOutcome::Repairing {
                hint: id(1, 2),
                commit: LogIndex(2),
                needs_snapshot: true,
            },
        },
        Message::Committed { last: id(2, 4) },
        Message::Heartbeat {
            commit: LogIndex(4),
            round: 11,
        },
        Message::HeartbeatResponse { round: 11 },
        Message::ReadIndex { read: ReadId(3) },
        Message::ReadIndexResponse {
            read: ReadId(3),
            floor: Some(LogIndex(8)),
        },
        Message::ReadIndexResponse {
            read: ReadId(3),
            floor: None,
        },
        Message::TimeoutNow,
        Message::Received { outcome: conflict },
        Message::UnsyncedReadIndex { read: ReadId(3) },
    ]
}

fn raft_messages_for_repairs() -> [Message; 4] {
    [
        Message::Fetch {
            first: LogIndex(4),
            last: LogIndex(6),
        },
        Message::Fetched {
            last: LogIndex(6),
            remnants: Vec::new(),
        },
        Message::Offer {
            prev: id(2, 6),
            entries: Vec::new(),
            end: id(2, 9),
        },
        Message::Counted { last: id(2, 4) },
    ]
}

/// Returns a sample of each kind of message.
pub(crate) fn every_message() -> Vec<PeerMessage> {
    let mut all: Vec<PeerMessage> = every_raft_message()
        .into_iter()
        .chain(raft_messages_for_repairs())
        .map(|message| Envelope {
            from: MemberId(1),
            to: MemberId(2),
            term: Term(3),
            message,
        })
        .map(PeerMessage::Raft)
        .collect();
    let urls = vec!["http://a:1".to_owned()];
    let calls = [
        MemberChange::Add {
            id: 7,
            peer_urls: urls.clone(),
            learner: true,
            expected: Some(4),
        },
        MemberChange::Promote {
            id: 7,
            expected: None,
        },
        MemberChange::Remove {
            id: 7,
            expected: Some(9),
        },
        MemberChange::Update {
            id: 7,
            peer_urls: urls,
        },
    ];
    all.extend(calls.map(call));
    all.extend([
        PeerMessage::Forward {
            term: Term(4),
            commands: vec![(Ticket(1), Arc::from(&b"x"[..])); 2],
        },
        PeerMessage::CallReply {
            call: 5,
            outcome: Ok(LogIndex(6)),
        },
        PeerMessage::CallReply {
            call: 5,
            outcome: Err(CallRefusal::ConfigChanged(8)),
        },
        PeerMessage::Ping { sent_ns: 1 },
        PeerMessage::Pong { sent_ns: 1 },
        PeerMessage::Watched,
        PeerMessage::HistoryWanted {
            at_least: LogIndex(3),
        },
    ]);
    all.extend(forward_refusals());
    all.extend(lease_and_comparison_messages());
    all.extend(messages_of_protocols_5_and_6());
    all.extend(messages_of_protocol_7());
    all.push(PeerMessage::Health {
        report: [1, 2].into(),
    });
    all
}

fn forward_refusals() -> [PeerMessage; 5] {
    use ForwardRefusal::{Busy, Inadmissible, Lost, NoSpace, NotLeader};
    [NotLeader, Busy, Inadmissible, NoSpace, Lost].map(|why| PeerMessage::ForwardRefused {
        term: Term(4),
        why,
        tickets: vec![Ticket(1), Ticket(2)],
    })
}

fn lease_and_comparison_messages() -> [PeerMessage; 4] {
    [
        PeerMessage::Leases {
            term: Term(4),
            call: 5,
            questions: vec![crate::peer::LeaseQuestion {
                id: 7,
                renews: true,
            }],
        },
        PeerMessage::LeasesReply {
            call: 5,
            answers: vec![Some(9000), None],
        },
        PeerMessage::Compare {
            index: LogIndex(3),
            digest: 77,
        },
        PeerMessage::Compared { is_equal: true },
    ]
}

fn messages_of_protocols_5_and_6() -> [PeerMessage; 5] {
    [
        PeerMessage::RaiseFeatureLevel,
        PeerMessage::Time {
            sent_ns: 1,
            unix_ms: 2,
        },
        PeerMessage::BackupReport {
            report: [1, 2].into(),
        },
        PeerMessage::BackupCheck,
        PeerMessage::Resources {
            report: crate::peer::ResourceReport::default(),
        },
    ]
}

fn messages_of_protocol_7() -> [PeerMessage; 5] {
    [
        PeerMessage::CheckForwards {
            term: Term(4),
            first: Ticket(3),
            last: Ticket(5),
        },
        PeerMessage::Serving {
            report: crate::peer::ServingReport {
                is_damaged: true,
                has_quorum: true,
                is_lagging: false,
                is_leaving: true,
                is_drained: false,
                removes: MemberId(7),
            },
        },
        PeerMessage::FetchValues {
            heads: vec![[1].into()],
        },
        PeerMessage::Values {
            records: vec![[1, 2].into()],
            candidates: vec![[3].into()],
        },
        PeerMessage::BackupSettings {
            settings: [1, 2].into(),
        },
    ]
}

/// Returns a message's encoding, without the frame header.
pub(super) fn bytes_of(message: &PeerMessage) -> Vec<u8> {
    let mut frame = Vec::new();
    message.put(&mut frame);
    FrameReader::new(frame.as_slice())
        .next_frame()
        .unwrap()
        .to_vec()
}

fn call(change: MemberChange) -> PeerMessage {
    let caller = Caller {
        identity: Identity::Certificate("ann".into()),
        address: Some([10, 0, 0, 1].into()),
    };
    let request = MemberRequest { caller, change };
    PeerMessage::Call { call: 5, request }
}

#[test]
fn every_peer_message_round_trips_through_the_codec() {
    for message in every_message() {
        assert_eq!(PeerMessage::decode(&bytes_of(&message)), Ok(message));
    }
}

#[test]
fn truncated_message_or_trailing_bytes_are_rejected() {
    for message in every_message() {
        let bytes = bytes_of(&message);
        for len in 0..bytes.len() {
            assert!(
                PeerMessage::decode(&bytes[..len]).is_err(),
                "{message:?} cut at {len}"
            );
        }
        let longer = [&bytes[..], &[0]].concat();
        assert_eq!(
            PeerMessage::decode(&longer),
            Err(DecodeError::Trailing(1)),
            "{message:?}"
        );
    }
}

#[test]
fn append_message_encoding_matches_the_golden_bytes() {
    let message = PeerMessage::Raft(Envelope {
        from: MemberId(1),
        to: MemberId(2),
        term: Term(3),
        message: Message::Append {
            prev: id(2, 6),
            entries: vec![Entry {
                id: id(3, 7),
                payload: Payload::Command(Arc::from(&b"ab"[..])),
            }],
            commit: LogIndex(5),
        },
    });
    let mut bytes = Vec::new();
    message.put(&mut bytes);
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let expected = concat!(
        "0f000000", // length
        "aa6a53fd", // checksum
        "03",       // Raft
        "010203",   // from, to, term
        "05",       // append
        "0206",     // the entry before
        "05",       // commit
        "01",       // one entry
        "0307", "01", // a command
        "026162",
    );
    assert_eq!(hex, expected, "raise PROTOCOL_MAX");
}

#[test]
fn a_membership_larger_than_the_log_can_hold_is_refused() {
    let mut membership = membership();
    membership.voters = (10..500).map(MemberId).collect();
    let message = PeerMessage::Raft(Envelope {
        from: MemberId(1),
        to: MemberId(2),
        term: Term(3),
        message: Message::Append {
            prev: id(2, 6),
            entries: vec![Entry {
                id: id(3, 7),
                payload: Payload::Membership {
                    membership: membership.into(),
                    context: Arc::from(&b""[..]),
                },
            }],
            commit: LogIndex(5),
        },
    });
    let refused = PeerMessage::decode(&bytes_of(&message));
    assert!(
        matches!(refused, Err(DecodeError::TooMany { .. })),
        "{refused:?}"
    );
}

#[test]
fn snapshot_messages_round_trip_through_the_codec() {
    let meta = SnapshotMeta {
        last: id(3, 9),
        membership: membership(),
        membership_index: LogIndex(4),
    };
    let messages = [
        SnapshotMessage::Offer {
            term: Term(4),
            meta,
            manifest: Arc::from(&b"m"[..]),
        },
        SnapshotMessage::Wanted {
            ranges: vec![(0, 5), (9, 1)],
        },
        SnapshotMessage::Wait,
        SnapshotMessage::Chunk {
            snapshot: 77,
            number: 1,
            bytes: Arc::from(&b"abc"[..]),
        },
        SnapshotMessage::End { last: LogIndex(9) },
    ];
    for message in messages {
        let mut bytes = Vec::new();
        message.put(&mut bytes);
        let mut reader = FrameReader::new(bytes.as_slice());
        let frame = reader.next_frame().unwrap();
        assert_eq!(SnapshotMessage::decode(frame), Ok(message));
    }
}

const START: PeerStart = PeerStart {
    incarnation: 3,
    boot_nonce: u64::MAX,
    seal: [8; 16],
};
const LIFE: PeerIncarnation = PeerIncarnation {
    directory: [9; 16],
    start: START,
};

fn hello(peer_urls: Vec<String>) -> Hello {
    Hello {
        cluster_uuid: [7; 16],
        epoch: 2,
        from: 1,
        to: u64::MAX,
        life: LIFE,
        seen: Some(START),
        purpose: Purpose::Confirm,
        peer_urls,
        capabilities: Capabilities::latest(),
    }
}

/// Encodes a hello and decodes it again.
fn heard(hello: &Hello) -> Result<Option<Hello>, DecodeError> {
    let mut bytes = Vec::new();
    hello.put(&mut bytes);
    Hello::decode(FrameReader::new(bytes.as_slice()).next_frame().unwrap())
}

#[test]
fn too_many_or_too_long_peer_urls_are_rejected() {
    let most = vec!["u".repeat(URL_BYTES_MAX); URLS_MAX];
    let mut longer = most.clone();
    let mut more = most.clone();
    longer[0].push('u');
    more.push(String::new());
    for (urls, is_allowed) in [(most, true), (longer, false), (more, false)] {
        assert_eq!(heard(&hello(urls.clone())).is_ok(), is_allowed);
        let calls = [
            MemberChange::Update {
                id: 7,
                peer_urls: urls.clone(),
            },
            MemberChange::Add {
                id: 7,
                peer_urls: urls,
                learner: true,
                expected: None,
            },
        ];
        for request in calls {
            let message = call(request);
            let read = PeerMessage::decode(&bytes_of(&message));
            assert_eq!(read.is_ok(), is_allowed, "{read:?}");
        }
    }
}

#[test]
fn handshake_hello_and_reply_round_trip_through_the_codec() {
    let hello = hello(vec!["http://a:1".to_owned(); 2]);
    assert_eq!(heard(&hello), Ok(Some(hello)));
    let refusals = [
        HelloRefusal::OtherCluster,
        HelloRefusal::OtherMember,
        HelloRefusal::Stale(START),
        HelloRefusal::OtherDirectory,
        HelloRefusal::Unconfirmed,
        HelloRefusal::Removed,
        HelloRefusal::NotReady,
        HelloRefusal::Version,
        HelloRefusal::Busy,
        HelloRefusal::FeatureLevel(crate::FeatureLevel(2)),
        HelloRefusal::OtherEpoch,
    ];
    for refusal in refusals.map(Some).into_iter().chain([None]) {
        let reply = HelloReply {
            refusal,
            member: 5,
            epoch: 2,
            life: refusal.is_none().then_some(LIFE),
            capabilities: Capabilities::latest(),
        };
        let mut bytes = Vec::new();
        reply.put(&mut bytes);
        let mut reader = FrameReader::new(bytes.as_slice());
        assert_eq!(HelloReply::decode(reader.next_frame().unwrap()), Ok(reply));
    }
}

proptest! {
    #[test]
    fn arbitrary_frames_never_panic(number in 0u8..20, rest in prop::collection::vec(any::<u8>(), 0..200)) {
        let frame = [&[number], &rest[..]].concat();
        let _ = PeerMessage::decode(&frame);
        let _ = SnapshotMessage::decode(&frame);
        let _ = Hello::decode(&frame);
        let _ = HelloReply::decode(&frame);
    }

    #[test]
    fn decoding_a_damaged_message_never_panics(
        which in any::<prop::sample::Index>(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        let all = every_message();
        let mut bytes = bytes_of(which.get(&all));
        let at = at.index(bytes.len());
        bytes[at] = byte;
        let _ = PeerMessage::decode(&bytes);
    }
}

//! Invalid frames on the peer port. The member closes the connection, logs the reason and keeps
//! serving.

use super::member::Member;
use super::peer::{Answer, FakePeer, RAFT, call, framed};
use crate::process::harness::wait_for;
use quorate_base::incarnation::OwnIncarnation;
use quorate_member::peer::HelloRefusal;
use quorate_member::transport::{FRAME_BYTES_MAX, Hello, HelloReply, Purpose};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

fn connect(member: &Member) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", member.peer_port())).expect("it listens");
    let timeout = Some(Duration::from_secs(20));
    stream.set_read_timeout(timeout).expect("a socket");
    stream
}

/// Sends bytes, shuts down the write side, and returns the member's response once it closes the
/// connection.
fn tell(member: &Member, bytes: &[u8]) -> Vec<u8> {
    let mut stream = connect(member);
    // The member may close the connection before it has read everything.
    let _ = stream.write_all(bytes);
    let _ = stream.shutdown(Shutdown::Write);
    let mut said = Vec::new();
    // Ignore a connection reset, which occurs if the member closes with unread input.
    let _ = stream.read_to_end(&mut said);
    said
}

fn encoded(hello: &Hello) -> Vec<u8> {
    let mut bytes = Vec::new();
    hello.put(&mut bytes);
    bytes
}

fn damaged(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    bytes[at] ^= 0x40;
    bytes
}

/// Returns pseudo-random bytes that depend only on `seed`.
fn noise(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed;
    let next = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(len).collect()
}

fn len_bytes(len: usize) -> [u8; 4] {
    u32::try_from(len).expect("a length").to_le_bytes()
}

#[test]
#[expect(clippy::too_many_lines, reason = "one flat table of cases")]
fn invalid_bytes_on_the_peer_port_close_the_connection_and_are_logged() {
    let member = Member::with_a_key();
    let good = FakePeer::start(Answer::Welcome).hello(member.client_port(), Purpose::Messages);
    let before_hello: Vec<(&str, Vec<u8>, &str)> = vec![
        ("zeros", vec![0; 64], "length of 0 bytes"),
        (
            "text",
            b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
            "invalid frame length",
        ),
        (
            "TLS",
            b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\x00".to_vec(),
            "invalid frame length",
        ),
        ("all ones", vec![0xff; 64], "invalid frame length"),
        (
            "one byte too long",
            [&len_bytes(FRAME_BYTES_MAX + 1)[..], &[0; 60]].concat(),
            "invalid frame length",
        ),
        (
            "a length of a frame, before it is said who sends it",
            [&len_bytes(FRAME_BYTES_MAX)[..], &[0; 60]].concat(),
            "invalid frame length",
        ),
        (
            "a length that nothing follows",
            [&len_bytes(100)[..], &[0; 60]].concat(),
            "closed by the peer in the middle of a frame",
        ),
        (
            "half a header",
            vec![9, 0, 0],
            "closed by the peer in the middle of a frame",
        ),
        (
            "a cut hello",
            encoded(&good)[..30].to_vec(),
            "closed by the peer in the middle of a frame",
        ),
        (
            "a damaged length",
            damaged(encoded(&good), 0),
            "peer connection closed",
        ),
        (
            "a damaged checksum",
            damaged(encoded(&good), 5),
            "frame checksum mismatch",
        ),
        (
            "a damaged kind",
            damaged(encoded(&good), 8),
            "frame checksum mismatch",
        ),
        (
            "a damaged body",
            damaged(encoded(&good), 40),
            "frame checksum mismatch",
        ),
        ("no hello first", framed(RAFT, b"x"), "first frame"),
        ("another magic", framed(1, &[b'x'; 80]), "malformed message"),
        ("an empty hello", framed(1, b""), "malformed message"),
        (
            "a hello cut inside",
            framed(1, &encoded(&good)[9..40]),
            "malformed message",
        ),
        (
            "bytes after the hello's end",
            {
                let bytes = encoded(&good);
                framed(1, &[&bytes[9..], b"more"].concat())
            },
            "malformed message",
        ),
        ("noise", noise(1, 4096), "peer connection closed"),
        ("other noise", noise(2, 100_000), "peer connection closed"),
    ];
    for (case, bytes, expected) in before_hello {
        let told = member.log().len();
        tell(&member, &bytes);
        wait_for(
            &format!("{case}: the log to say {expected:?}:\n{}", member.log()),
            || member.log()[told..].contains(expected),
        );
        member.check(case);
    }
}

#[test]
#[expect(clippy::too_many_lines, reason = "one flat table of cases")]
fn hello_with_a_wrong_identity_is_rejected_with_the_reason() {
    let member = Member::with_a_key();
    let peer = FakePeer::start(Answer::Welcome);
    peer.add(member.client_port(), true);
    let good = peer.hello(member.client_port(), Purpose::Messages);
    let refused: Vec<(&str, Hello, HelloRefusal)> = vec![
        (
            "another cluster",
            Hello {
                cluster_uuid: [9; 16],
                ..good.clone()
            },
            HelloRefusal::OtherCluster,
        ),
        (
            "another epoch",
            Hello {
                epoch: 2,
                ..good.clone()
            },
            HelloRefusal::OtherEpoch,
        ),
        (
            "another member",
            Hello {
                to: 4,
                ..good.clone()
            },
            HelloRefusal::OtherMember,
        ),
        (
            "nobody",
            Hello {
                from: 0,
                ..good.clone()
            },
            HelloRefusal::OtherMember,
        ),
        (
            "ourselves",
            Hello {
                from: good.to,
                ..good.clone()
            },
            HelloRefusal::OtherMember,
        ),
    ];
    // This valid handshake tells the member the peer's current incarnation (its start counter).
    assert_eq!(reply(&member, &good).refusal, None);
    let seen = HelloRefusal::Stale(good.life.start);
    let life = |secret, incarnation, nonce| {
        let life = OwnIncarnation::new([secret; 16], incarnation, nonce).told_to(good.to);
        Hello {
            life,
            ..good.clone()
        }
    };
    let stale: Vec<(&str, Hello, HelloRefusal)> = vec![
        ("an older start", life(7, 4, 9), seen),
        ("a copy", life(7, 5, 8), seen),
        ("another disk", life(8, 6, 9), HelloRefusal::OtherDirectory),
    ];
    for (case, hello, expected) in refused.into_iter().chain(stale) {
        let reply = reply(&member, &hello);
        assert_eq!(
            (reply.refusal, reply.life),
            (Some(expected), None),
            "{case}"
        );
        wait_for(case, || member.log().contains(&expected.to_string()));
        member.check(case);
    }
    assert!(
        member
            .log()
            .contains("Remove that member and add a new one")
    );
}

fn reply(member: &Member, hello: &Hello) -> HelloReply {
    call(member.client_port(), hello).1
}

#[test]
fn invalid_messages_after_a_valid_hello_close_the_connection() {
    let member = Member::with_a_key();
    let peer = FakePeer::start(Answer::Welcome);
    peer.add(member.client_port(), true);
    let hello = encoded(&peer.hello(member.client_port(), Purpose::Messages));
    let mut cases: Vec<(String, Vec<u8>)> = Vec::new();
    for kind in (0..=15).chain([99, 255]) {
        cases.push((format!("kind {kind}, no body"), framed(kind, b"")));
        cases.push((format!("kind {kind}, ones"), framed(kind, &[0xff; 40])));
        cases.push((
            format!("kind {kind}, noise"),
            framed(kind, &noise(u64::from(kind), 200)),
        ));
    }
    cases.push(("a second hello".to_owned(), hello.clone()));
    cases.push((
        "a damaged frame".to_owned(),
        damaged(framed(RAFT, &[1; 20]), 20),
    ));
    for (case, bytes) in cases {
        let told = member.log().len();
        // The member replies to the hello, and must then close the connection on its own.
        let mut stream = connect(&member);
        stream.write_all(&hello).expect("it takes a hello");
        // The member may close the connection before all bytes are written.
        let _ = stream.write_all(&bytes);
        let mut said = Vec::new();
        let ended = stream.read_to_end(&mut said);
        let kind = ended
            .as_ref()
            .map_or_else(|error| Some(error.kind()), |_| None);
        let cut = !matches!(
            kind,
            Some(std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut)
        );
        assert!(cut, "{case}: the connection goes on");
        wait_for(&format!("{case}: the log to say why"), || {
            member.log()[told..].contains("peer connection closed")
        });
        member.check(&case);
    }
}

//! Tests the resource limits for unauthenticated callers, and the transport's metrics.

use super::*;
use crate::peer::PeerMessage;
use crate::transport::hello::HELLO_BYTES_MAX;
use crate::transport::receiver::CONNECTIONS_MAX;

/// Opens a connection that never sends a hello.
fn silent(peer: &Peer) -> TcpStream {
    let stream = TcpStream::connect(peer.address).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream
}

/// Shorter than the hello timeout, so that timeout cannot cause a close within this time.
const SOON: Duration = Duration::from_secs(3);

fn is_timeout(read: &io::Result<usize>) -> bool {
    matches!(read, Err(error) if error.kind() == io::ErrorKind::WouldBlock)
}

#[test]
fn f14_idle_unidentified_connections_do_not_lock_out_a_peer() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    b.identify(2, 7);
    // These exceed the connection limit, so the oldest are evicted for the latest.
    let strangers: Vec<TcpStream> = (0..CONNECTIONS_MAX + 10).map(|_| silent(&b)).collect();
    let mut first = &strangers[0];
    let closed = std::io::Read::read(&mut first, &mut [0; 1]);
    assert!(!is_timeout(&closed), "the oldest is let go at once");
    a.identify(1, 7);
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
}

#[test]
fn f14_oversized_first_frame_closes_the_connection() {
    let mut b = Peer::start();
    b.identify(2, 7);
    let mut stream = silent(&b);
    let len = u32::try_from(HELLO_BYTES_MAX + 1).unwrap();
    stream.write_all(&len.to_le_bytes()).unwrap();
    stream.write_all(&[0; HEADER_BYTES - 4]).unwrap();
    let mut rest = Vec::new();
    let closed = std::io::Read::read_to_end(&mut stream, &mut rest);
    assert!(
        !is_timeout(&closed),
        "it is closed without waiting for what was announced"
    );
    assert!(rest.is_empty());
}

#[test]
fn f14_frame_that_arrives_too_slowly_closes_its_connection() {
    let mut b = Peer::start();
    b.identify(2, 7);
    let hello = b.local(1, 1, 7, 1).hello(MemberId(2), Purpose::Messages);
    let mut said = Vec::new();
    hello.put(&mut said);
    let announced = (1_u32 << 20).to_le_bytes();
    // One caller stalls in the middle of a message, and the other in the middle of its hello.
    for begun in [[&said[..], &announced].concat(), said[..20].to_vec()] {
        let mut stream = TcpStream::connect(b.address).unwrap();
        let pace = Duration::from_millis(20);
        stream.set_read_timeout(Some(pace)).unwrap();
        stream.write_all(&begun).unwrap();
        let mut patience = 500;
        loop {
            b.recorder.now_ms.fetch_add(1 << 30, Ordering::Relaxed);
            let written = stream.write_all(&[0]);
            let read = std::io::Read::read(&mut stream, &mut [0; 256]);
            if written.is_err() || matches!(read, Ok(0)) || (read.is_err() && !is_timeout(&read)) {
                break;
            }
            patience -= 1;
            assert!(patience > 0, "the connection stands");
        }
    }
}

#[test]
fn traffic_and_connections_are_counted_per_peer() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    b.identify(2, 7);
    let of_a = &a.recorder.metrics.network;
    let of_b = &b.recorder.metrics.network;
    let out = of_a.peer(1, 2);
    let back = of_b.peer(2, 1);
    let mut frame = Vec::new();
    PeerMessage::Ping { sent_ns: 1 }.put(&mut frame);
    let bytes = frame.len() as u64;
    assert_eq!(
        a.transport
            .send(MemberId(2), Lane::Control, frame.clone(), false),
        Sent::Disconnected
    );
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
    // The peer may receive the message before the sender has counted it.
    b.recorder.wait_for("what was sent to be counted", |_| {
        out.sent_bytes.get() == bytes
    });
    assert_eq!(back.received_bytes.get(), bytes);
    assert_eq!((out.active.get(), out.disconnected.get()), (1, 0));
    b.transport.stop();
    b.recorder.wait_for("the end of the connection", |_| {
        a.send(2, &PeerMessage::Ping { sent_ns: 2 });
        out.disconnected.get() == 1
    });
    assert_eq!(out.active.get(), 0);
    let before = out.sent_failures.get();
    a.send(2, &PeerMessage::Ping { sent_ns: 3 });
    assert_eq!(out.sent_failures.get(), before + 1, "no peer is listening");
}

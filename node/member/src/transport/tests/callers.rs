//! Tests that a peer that moved or restarted is found through its incoming connection.

use super::*;
use crate::peer::PeerMessage;
use quorate_support::wait;

#[test]
fn peer_with_an_outdated_url_is_dialed_at_the_address_it_calls_from() {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    b.identify(2, 7);
    // Nothing listens at this address, as if DNS still had the peer's old one.
    let stale = format!("http://127.0.0.9:{}", b.address.port());
    let peers = BTreeMap::from([(MemberId(2), vec![stale])]);
    a.transport.set_peers(&peers).unwrap();
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.dial(&a, 1);
    b.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
}

#[test]
fn restarted_peer_replaces_old_connection() {
    let mut a = Peer::start();
    let mut old = Peer::start();
    let mut new = Peer::start();
    a.identify(1, 7);
    old.identify_as(2, 7, 20);
    a.dial(&old, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    old.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
    // The old process hangs. Its connection stays open, but nothing reads from it.
    let peers = BTreeMap::from([(MemberId(2), vec![new.url()])]);
    a.transport.set_peers(&peers).unwrap();
    assert!(a.transport.connection(MemberId(2)).is_some());
    new.identify_as(2, 7, 21);
    new.dial(&a, 1);
    wait::until(
        "a message to the new incarnation",
        Duration::from_secs(10),
        || {
            a.send(2, &PeerMessage::Ping { sent_ns: 2 });
            !new.recorder.state.lock().delivered.is_empty()
        },
    )
    .unwrap();
}

#[test]
fn peer_that_restarts_during_a_handshake_is_redialed_at_its_new_address() {
    let mut a = Peer::start();
    let mut new = Peer::start();
    a.identify(1, 7);
    let old = std::net::TcpListener::bind(("127.0.0.9", new.address.port())).unwrap();
    let url = format!("http://{}", old.local_addr().unwrap());
    a.transport
        .set_peers(&BTreeMap::from([(MemberId(2), vec![url])]))
        .unwrap();
    let (mut stream, _) = old.accept().unwrap();
    FrameReader::new(&stream).next_frame().unwrap();
    new.identify_as(2, 7, 21);
    new.dial(&a, 1);
    new.send(1, &PeerMessage::Ping { sent_ns: 1 });
    // Once the ping is delivered, `a` has recorded the restarted peer's new address.
    a.recorder
        .wait_for("the call", |seen| !seen.delivered.is_empty());
    let mut reply = Vec::new();
    HelloReply {
        refusal: None,
        member: 2,
        epoch: 1,
        life: Some(OwnIncarnation::new([1; 16], 1, 20).told_to(1)),
        capabilities: Capabilities::latest(),
    }
    .put(&mut reply);
    stream.write_all(&reply).unwrap();
    a.send(2, &PeerMessage::Ping { sent_ns: 2 });
    new.recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
}

//! Tests which callers are trusted at first contact, and what a rejected caller learns.

use super::*;
use crate::peer::{HelloRefusal, PeerMessage};

/// Starts a peer that admits only callers that it has verified.
fn wary(member: u64) -> Peer {
    let mut peer = Peer::start();
    peer.identify(member, 7);
    peer.recorder.state.lock().met = Some(BTreeMap::new());
    peer
}

fn met(peer: &Peer) -> Vec<u64> {
    let state = peer.recorder.state.lock();
    state.met.iter().flatten().map(|(id, _)| *id).collect()
}

/// Connects with `hello`, and returns the reply.
fn call(peer: &Peer, hello: &Hello) -> HelloReply {
    let mut stream = TcpStream::connect(peer.address).unwrap();
    let mut bytes = Vec::new();
    hello.put(&mut bytes);
    stream.write_all(&bytes).unwrap();
    let mut reader = FrameReader::new(&stream);
    HelloReply::decode(reader.next_frame().unwrap()).unwrap()
}

#[test]
fn members_verify_each_other_at_known_addresses_on_first_contact() {
    let mut a = wary(1);
    let mut b = wary(2);
    a.dial(&b, 2);
    b.dial(&a, 1);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.send(1, &PeerMessage::Ping { sent_ns: 2 });
    for peer in [&a, &b] {
        peer.recorder
            .wait_for("delivery", |seen| !seen.delivered.is_empty());
    }
    assert_eq!((met(&a), met(&b)), (vec![2], vec![1]));
}

#[test]
fn impostor_is_rejected_learns_nothing_and_does_not_block_the_member() {
    let mut a = wary(1);
    let mut b = wary(2);
    let impostor = Peer::start();
    b.dial(&a, 1);
    let local = impostor.local(1, 1, 7, 99);
    let forged = Local {
        life: OwnIncarnation::new([66; 16], 1 << 40, 99),
        ..local
    };
    for purpose in [Purpose::Messages, Purpose::Snapshot] {
        let answer = call(&b, &forged.hello(MemberId(2), purpose));
        let refusal = answer.refusal.unwrap();
        // The reason depends on whether the impersonated member has connected yet.
        assert!(
            matches!(
                refusal,
                HelloRefusal::Unconfirmed | HelloRefusal::OtherDirectory
            ),
            "{refusal:?}"
        );
        assert_eq!(answer.life, None);
    }
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("the member itself", |seen| !seen.delivered.is_empty());
    assert!(impostor.recorder.state.lock().delivered.is_empty());
}

#[test]
fn c15_unknown_caller_is_admitted_once_a_known_member_lists_it() {
    let new = wary(3);
    let mut old = wary(2);
    let leader = wary(1);
    // `new` has just joined, and knows only the leader's URL. `old` has a link to the leader.
    let seeds = vec![leader.url()];
    let local = new.local(1, 3, 7, 3);
    new.transport.identify(Some(Local { seeds, ..local }));
    old.dial(&leader, 1);
    let mut caller = wary(4);
    for (id, peer) in [(3, &new), (2, &old)] {
        let hello = caller
            .local(1, 4, 7, 4)
            .hello(MemberId(id), Purpose::Messages);
        assert_eq!(call(peer, &hello).refusal, Some(HelloRefusal::Unconfirmed));
        let urls = BTreeMap::from([(4, vec![caller.url()])]);
        peer.recorder.state.lock().members = urls;
        caller.dial(peer, id);
        caller.send(id, &PeerMessage::Ping { sent_ns: 1 });
        peer.recorder
            .wait_for("delivery", |seen| !seen.delivered.is_empty());
        assert!(met(peer).contains(&4));
    }
}

#[test]
fn c15_seeds_are_queried_if_no_known_member_responds() {
    let mut learner = wary(3);
    let seed = wary(1);
    let mut caller = wary(4);
    let seeds = vec![seed.url()];
    let local = learner.local(1, 3, 7, 3);
    learner.transport.identify(Some(Local { seeds, ..local }));
    // A node without an identity rejects every query.
    let lost = Peer::start();
    learner.dial(&lost, 2);
    learner.recorder.state.lock().members = BTreeMap::from([(4, vec![caller.url()])]);
    caller.dial(&learner, 3);
    caller.send(3, &PeerMessage::Ping { sent_ns: 1 });
    learner
        .recorder
        .wait_for("delivery", |seen| !seen.delivered.is_empty());
}

#[test]
fn f14_partial_frame_holds_at_most_its_own_length_in_memory() {
    let mut bytes = Vec::new();
    put_frame(&mut bytes, |to| to.resize(40 << 20, 7));
    let half = &bytes[..bytes.len() / 2];
    let mut reader = FrameReader::new(half);
    while reader.advance().is_ok_and(|whole| !whole) {}
    let held = reader.unfinished_bytes();
    assert!(held >= half.len() && held <= bytes.len(), "{held} bytes");
}

//! Tests that small messages never wait behind entries.

use super::*;

fn forward(ticket: u64) -> PeerMessage {
    PeerMessage::Forward {
        term: Term(1),
        commands: vec![(Ticket(ticket), vec![9; 1 << 20].into())],
    }
}

fn connected_pair(receiver: Capabilities) -> (Peer, Peer) {
    let mut a = Peer::start();
    let mut b = Peer::start_as(receiver, None);
    a.identify(1, 7);
    b.identify(2, 7);
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("the connection", |seen| !seen.delivered.is_empty());
    (a, b)
}

#[test]
fn control_message_overtakes_entries_that_are_stuck() {
    let (a, b) = connected_pair(Capabilities::latest());
    a.wait_for_entries_connection(2);
    b.recorder.state.lock().blocks_entries = true;
    assert_eq!(a.send(2, &forward(1)), Sent::Accepted);
    let ping = PeerMessage::Ping { sent_ns: 2 };
    a.send(2, &ping);
    b.recorder
        .wait_for("the ping", |seen| seen.delivered.len() == 2);
    b.recorder.state.lock().blocks_entries = false;
    b.recorder.changed.notify_all();
    b.recorder
        .wait_for("the entries", |seen| seen.delivered.len() == 3);
    let delivered = &b.recorder.state.lock().delivered;
    assert_eq!(delivered[1..], [(1, ping), (1, forward(1))]);
}

#[test]
fn entries_that_are_stuck_keep_their_connection_for_five_seconds() {
    let start = wait::now();
    let (a, b) = connected_pair(Capabilities::latest());
    a.wait_for_entries_connection(2);
    let link = a.transport.links.lock()[&MemberId(2)].clone();

    b.recorder.state.lock().blocks_entries = true;
    a.send(2, &forward(1));
    let closed = wait::until("the connection to close", Duration::from_secs(30), || {
        !link.has_entries_connection()
    });
    let waited = start.elapsed();
    b.recorder.state.lock().blocks_entries = false;
    b.recorder.changed.notify_all();

    closed.unwrap();
    assert!(waited >= Duration::from_secs(5), "{waited:?}");
}

#[test]
fn older_peer_gets_everything_in_order_on_one_connection() {
    let (a, b) = connected_pair(Capabilities::of_protocol_4());
    let ping = PeerMessage::Ping { sent_ns: 2 };
    assert_eq!(a.send(2, &forward(1)), Sent::Accepted);
    a.send(2, &ping);
    b.recorder
        .wait_for("delivery", |seen| seen.delivered.len() == 3);
    assert!(!a.transport.links.lock()[&MemberId(2)].has_entries_connection());
    let delivered = &b.recorder.state.lock().delivered;
    assert_eq!(delivered[1..], [(1, forward(1)), (1, ping)]);
}

#[test]
fn leader_is_reported_down_only_after_its_last_entries() {
    let (leader, mut follower) = connected_pair(Capabilities::latest());
    follower.dial(&leader, 1);
    leader.wait_for_entries_connection(2);
    let recorder = &follower.recorder;
    recorder.state.lock().leader = Some(1);
    recorder.state.lock().blocks_entries = true;
    let last = PeerMessage::CheckForwards {
        term: Term(1),
        first: Ticket(1),
        last: Ticket(1),
    };
    leader.send(2, &last);
    drop(leader);
    let is_refused = || follower.transport.is_refused(MemberId(1));
    wait::until("a refused dial", Duration::from_secs(10), || {
        follower.send(1, &PeerMessage::Ping { sent_ns: 1 });
        is_refused()
    })
    .unwrap();
    assert!(recorder.state.lock().down.is_empty());
    recorder.state.lock().blocks_entries = false;
    recorder.changed.notify_all();
    recorder.wait_for("the report", |seen| seen.down == [1]);
    assert_eq!(recorder.state.lock().delivered[1].1, last);
}

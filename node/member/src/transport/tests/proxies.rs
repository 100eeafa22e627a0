//! Tests that pings decide whether a connection behind a proxy is dead.

use super::*;
use quorate_support::relay::{Link, Relay};

/// Connects member 1 to member 2 through a relay.
fn relayed() -> (Peer, Peer, Relay) {
    let mut a = Peer::start();
    let mut b = Peer::start();
    a.identify(1, 7);
    b.identify(2, 7);

    let relay = Relay::start(0, b.address.port(), Link::Open).unwrap();
    let urls = vec![format!("http://{}", relay.endpoint())];
    a.transport
        .set_peers(&BTreeMap::from([(MemberId(2), urls)]))
        .unwrap();
    a.wait_for_entries_connection(2);
    (a, b, relay)
}

#[test]
fn connection_that_a_proxy_keeps_open_is_closed_when_it_delivers_nothing() {
    let start = wait::now();
    let (a, b, relay) = relayed();

    relay.set(Link::Frozen);
    wait::until("the connection to close", Duration::from_secs(30), || {
        a.transport.connection(MemberId(2)).is_none()
    })
    .unwrap();
    assert!(
        start.elapsed() >= Duration::from_secs(2),
        "a slow link must get two election timeouts"
    );

    relay.set(Link::Open);
    a.wait_for_entries_connection(2);
    assert!(
        b.recorder.state.lock().delivered.is_empty(),
        "pings stay in the transport"
    );
}

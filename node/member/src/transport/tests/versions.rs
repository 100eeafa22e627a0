//! Peers of different versions.

use super::*;

fn member(id: u64, capabilities: Capabilities) -> Peer {
    let mut peer = Peer::start_as(capabilities, None);
    peer.identify(id, 7);
    peer
}

fn old() -> Capabilities {
    Capabilities::of_protocol_4()
}

fn pinned() -> Capabilities {
    Capabilities {
        max_level: FeatureLevel::FIRST,
        ..Capabilities::latest()
    }
}

#[test]
fn peers_agree_on_the_latest_protocol_that_both_speak() {
    let new = Capabilities::latest;
    for (caller, receiver, learned) in [
        (new(), new(), new()),
        (new(), old(), old()),
        (old(), new(), old()),
        (new(), pinned(), pinned()),
    ] {
        let mut a = member(1, caller);
        let b = member(2, receiver);
        a.dial(&b, 2);
        a.send(2, &PeerMessage::Ping { sent_ns: 1 });
        b.recorder
            .wait_for("delivery", |seen| !seen.delivered.is_empty());
        assert_eq!(a.transport.connection(MemberId(2)).unwrap().1, learned);
        assert_eq!(a.route_to(&b).query_membership().unwrap().0, b"members");
    }
}

#[test]
fn a_caller_below_the_feature_level_is_rejected() {
    let b = member(2, Capabilities::latest());
    b.recorder.state.lock().feature_level = FeatureLevel::LATEST;
    let attempts = |capabilities| {
        let a = member(1, capabilities);
        let snapshot =
            connect_snapshot(&a.local(1, 1, 7, 1), MemberId(2), &a.route_to(&b)).map(drop);
        let query = a.route_to(&b).query_membership().map(drop);
        [snapshot, query].map(Result::unwrap_err)
    };
    for error in attempts(pinned()) {
        assert!(
            matches!(error, ConnectError::TooOld(FeatureLevel::LATEST)),
            "{error}"
        );
    }
    for error in attempts(old()) {
        assert!(
            matches!(error, ConnectError::Refused(HelloRefusal::Version)),
            "{error}"
        );
    }
}

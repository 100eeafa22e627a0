//! Tests that TLS carries the same messages, and admits only peers.

use super::super::receiver::CONNECTIONS_MAX;
use super::*;
use crate::metrics::Metrics;
use crate::peer::PeerMessage;
use crate::testing::pki::{LOCAL, TestCa, TestLeaf, put, put_leaf};
use crate::tls::{Port, PortName, PortTls};
use quorate_base::env::Clock;
use quorate_base::env::real::SystemClock;
use quorate_support::wait;
use std::io::Read;
use tempfile::TempDir;

/// Opens a peer port with this certificate. Its files are deleted on return, after being loaded.
fn port(leaf: &TestLeaf, trusted: &TestCa) -> (Arc<Port>, Arc<Metrics>) {
    let dir = TempDir::new().unwrap();
    let (certificate, key) = put_leaf(dir.path(), "peer", leaf);
    let ca = put(dir.path(), "ca.crt", &trusted.pem);
    let settings = PortTls::new(certificate, key).mutual(ca);
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let metrics = Arc::new(Metrics::default());
    let counters = metrics.tls.port(PortName::Peer.label());
    let port = Port::open(PortName::Peer, settings, clock, counters).unwrap();
    (Arc::new(port), metrics)
}

fn member(ca: &TestCa, id: u64) -> Peer {
    let (port, _) = port(&ca.leaf("member", LOCAL), ca);
    let mut peer = Peer::start_with(Some(port));
    peer.identify(id, 7);
    peer
}

/// Waits until the port has counted `count` rejections for `reason`, which follows the TLS alert.
fn await_refusals(metrics: &Metrics, reason: &str, count: usize) {
    let counted = wait::until(reason, Duration::from_secs(10), || {
        refusals(metrics, reason) >= count
    });
    assert!(counted.is_ok(), "{reason}:\n{}", metrics.render());
}

/// Returns how many callers the port has rejected for `reason`, according to its metrics.
fn refusals(metrics: &Metrics, reason: &str) -> usize {
    let wanted = "side=\"accept\"} ";
    let text = metrics.render();
    let line = text
        .lines()
        .filter(|line| line.starts_with("quorate_tls_handshake_failures_total"))
        .find(|line| line.contains(&format!("reason=\"{reason}\"")) && line.contains(wanted));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok())
        .unwrap_or(0)
}

#[test]
fn messages_over_tls_arrive_intact_and_in_order() {
    let ca = TestCa::new("ca");
    let mut a = member(&ca, 1);
    let b = member(&ca, 2);
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("connection", |seen| !seen.delivered.is_empty());
    let large = PeerMessage::Forward {
        term: Term(1),
        commands: vec![(Ticket(1), vec![9; 20 << 20].into())],
    };
    let small = |number| PeerMessage::CheckForwards {
        term: Term(1),
        first: Ticket(number),
        last: Ticket(number),
    };
    a.wait_for_entries_connection(2);
    a.send(2, &large);
    for number in 2..1000 {
        a.send(2, &small(number));
    }
    b.recorder
        .wait_for("delivery", |seen| seen.delivered.len() == 1000);
    let seen = b.recorder.state.lock();
    assert_eq!(seen.delivered[1].1, large);
    for (at, (_, message)) in seen.delivered.iter().enumerate().skip(2) {
        assert_eq!(message, &small(at as u64));
    }
}

/// The message that fills the socket is encrypted but only partly written. It must arrive although
/// no later message pushes it out.
#[test]
fn message_that_fills_the_socket_arrives_when_the_tls_peer_resumes() {
    let ca = TestCa::new("ca");
    let mut a = member(&ca, 1);
    let b = member(&ca, 2);
    a.dial(&b, 2);
    a.send(2, &PeerMessage::Ping { sent_ns: 1 });
    b.recorder
        .wait_for("connection", |seen| !seen.delivered.is_empty());
    a.wait_for_entries_connection(2);
    let is_writing = || a.transport.links.lock()[&MemberId(2)].is_writing();
    wait::until("an idle link", Duration::from_secs(10), || !is_writing()).unwrap();
    // The peer stops reading, because it cannot deliver.
    let stalled = b.recorder.state.lock();
    let mut sent = Vec::new();
    while !is_writing() {
        let number = sent.len() as u64;
        let message = PeerMessage::Forward {
            term: Term(1),
            commands: vec![(Ticket(number), vec![9; 20_000].into())],
        };
        assert_eq!(a.send(2, &message), Sent::Accepted);
        sent.push((1, message));
        assert!(
            number < 10_000,
            "the link's thread was never asked to write"
        );
    }
    assert!(sent.len() > 1, "the sender itself writes to a free socket");
    drop(stalled);
    b.recorder
        .wait_for("delivery", |seen| seen.delivered.len() > sent.len());
    assert!(b.recorder.state.lock().delivered[1..] == sent);
}

#[test]
fn a_peer_without_tls_and_one_with_it_refuse_each_other() {
    let ca = TestCa::new("ca");
    let secure = member(&ca, 2);
    let mut plain = Peer::start();
    plain.identify(1, 7);
    // Each peer dials the other's real URL, and rejects its scheme before connecting.
    let text = ask(&secure.url(), None).unwrap_err().to_string();
    assert!(text.contains("has no usable --peer-cert-file"), "{text}");
    let text = ask(&plain.url(), secure.tls.as_ref())
        .unwrap_err()
        .to_string();
    assert!(text.contains("requires TLS for peers"), "{text}");
    // Each peer dials with the wrong scheme, so the other side cannot parse what it receives.
    let wrong = plain.url().replace("http:", "https:");
    let text = ask(&wrong, secure.tls.as_ref()).unwrap_err().to_string();
    assert!(text.contains("TLS: "), "{text}");
    let wrong = secure.url().replace("https:", "http:");
    let error = ask(&wrong, None).unwrap_err();
    assert!(!matches!(error, ConnectError::Refused(_)), "{error}");
}

#[test]
fn tls_member_dials_a_plaintext_url_only_after_that_peer_has_connected() {
    let ca = TestCa::new("ca");
    let mut secure = member(&ca, 1);
    let mut plain = Peer::start();
    secure.dial(&plain, 2);
    let dialer = || secure.transport.route(MemberId(2)).unwrap().dialer;
    assert!(!dialer().allows_plaintext);

    plain.dialer.tls = Some(port(&ca.leaf("member", LOCAL), &ca).0);
    plain.identify(2, 7);
    plain.dial(&secure, 1);
    secure.send(2, &PeerMessage::Ping { sent_ns: 1 });
    plain
        .recorder
        .wait_for("the message", |seen| !seen.delivered.is_empty());
    let elsewhere = ["http://127.0.0.1:1".to_owned()];
    let advertised = [plain.url()];
    assert!(
        !secure
            .dialer
            .toward(&elsewhere, &advertised)
            .allows_plaintext
    );
}

#[test]
fn tls_member_dials_a_plaintext_peer_that_connected_first() {
    let ca = TestCa::new("ca");
    let mut secure = member(&ca, 1);
    let mut plain = Peer::start();
    plain.dialer.tls = Some(port(&ca.leaf("member", LOCAL), &ca).0);
    plain.identify(2, 7);
    plain.dial(&secure, 1);
    plain.send(1, &PeerMessage::Ping { sent_ns: 1 });
    secure
        .recorder
        .wait_for("the message", |seen| !seen.delivered.is_empty());

    secure.dial(&plain, 2);
    assert!(
        secure
            .transport
            .route(MemberId(2))
            .unwrap()
            .dialer
            .allows_plaintext
    );
}

#[test]
fn both_ends_report_why_a_certificate_was_rejected() {
    let ca = TestCa::new("ca");
    let foreign = TestCa::new("foreign");
    let (good, metrics) = port(&ca.leaf("good", LOCAL), &ca);
    let mut good_peer = Peer::start_with(Some(Arc::clone(&good)));
    good_peer.identify(2, 7);
    for (leaf, reason, caller_hears, caller_says) in [
        (
            ca.leaf_of_years("late", LOCAL, 2001..2020),
            "expired",
            "our certificate has expired",
            "expired on 2020-01-01",
        ),
        (
            foreign.leaf("stranger", LOCAL),
            "unknown_authority",
            "does not trust the CA",
            "unknown CA",
        ),
    ] {
        let (bad, _) = port(&leaf, &ca);
        // As a client, the peer with the bad certificate receives the server's rejection.
        let heard = ask(&good_peer.url(), Some(&bad)).unwrap_err();
        assert!(matches!(heard, ConnectError::Tls(_)), "{heard}");
        assert!(heard.to_string().contains(caller_hears), "{heard}");
        await_refusals(&metrics, reason, 1);
        // As a server, it is rejected by the client.
        let mut bad_peer = Peer::start_with(Some(bad));
        bad_peer.identify(3, 7);
        let said = ask(&bad_peer.url(), Some(&good)).unwrap_err();
        assert!(said.to_string().contains(caller_says), "{said}");
    }
    let (misnamed, _) = port(&ca.leaf("m", &["elsewhere.example"]), &ca);
    let mut misnamed_peer = Peer::start_with(Some(misnamed));
    misnamed_peer.identify(4, 7);
    let said = ask(&misnamed_peer.url(), Some(&good)).unwrap_err();
    let said = said.to_string();
    assert!(
        said.contains("not issued for 127.0.0.1") && said.contains("elsewhere.example"),
        "{said}"
    );
    assert_eq!(ask(&good_peer.url(), Some(&good)).unwrap().0, b"members");
}

#[test]
fn malformed_tls_handshake_closes_only_the_offending_connection() {
    let ca = TestCa::new("ca");
    let (good, metrics) = port(&ca.leaf("good", LOCAL), &ca);
    let mut b = Peer::start_with(Some(Arc::clone(&good)));
    b.identify(2, 7);
    let mut hello = Vec::new();
    put_frame(&mut hello, |message| message.extend_from_slice(&[7; 100]));
    // TLS records with an oversized length, or with a valid start and an invalid rest.
    let huge = [&[0x16, 3, 3, 0xff, 0xff][..], &[1; 70_000]].concat();
    let torn = [&[0x16, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3][..], &[0xaa; 300]].concat();
    let claims = [
        &[0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff][..],
        &[0; 16_379],
    ]
    .concat();
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &hello,
        &[0; 64],
        &huge,
        &torn,
        &claims,
    ] {
        let mut stream = TcpStream::connect(b.address).unwrap();
        // The server may close the connection before everything is written.
        let _ = stream.write_all(garbage);
        let _ = stream.shutdown(std::net::Shutdown::Write);
        stream
            .set_read_timeout(Some(Duration::from_secs(10)))
            .unwrap();
        let mut rest = Vec::new();
        match stream.read_to_end(&mut rest) {
            // The server sends at most a TLS alert before it closes the connection.
            Ok(_) => assert!(rest.len() < 64, "answered {} bytes", rest.len()),
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
    }
    await_refusals(&metrics, "plaintext", 2);
    assert_eq!(ask(&b.url(), Some(&good)).unwrap().0, b"members");
}

#[test]
fn idle_connections_are_evicted_for_a_new_caller() {
    let ca = TestCa::new("ca");
    let (good, _) = port(&ca.leaf("good", LOCAL), &ca);
    let mut b = Peer::start_with(Some(Arc::clone(&good)));
    b.identify(2, 7);
    let silent: Vec<TcpStream> = (0..CONNECTIONS_MAX)
        .map(|_| TcpStream::connect(b.address).unwrap())
        .collect();
    let members = ask(&b.url(), Some(&good));
    assert_eq!(members.unwrap().0, b"members");
    drop(silent);
}

//! Tests ports with in-memory handshakes: which clients are accepted, why others are rejected, and
//! how changed files are reloaded.

use super::expiry::{Expiry, Purpose};
use super::{Allowed, Callers, Port, PortName, PortTls, Ports, Settings, Version};
use crate::metrics::Metrics;
use crate::testing::pki::{LOCAL, TestCa, TestLeaf, put, put_leaf};
use quorate_api::tls::certificate::Certificate;
use quorate_api::tls::reason::explain;
use quorate_api::tls::{Reason, files};
use quorate_base::env::Clock;
use quorate_base::env::real::SystemClock;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

fn open(name: PortName, settings: &PortTls) -> Port {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let metrics = Metrics::default().tls.port(name.label());
    Port::open(name, settings.clone(), clock, metrics).unwrap()
}

fn refusal(name: PortName, settings: &PortTls) -> String {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let metrics = Metrics::default().tls.port(name.label());
    let error = Port::open(name, settings.clone(), clock, metrics).err();
    error.expect("refused").to_string()
}

/// Writes the files of a peer port to `dir`, and returns its settings.
fn peer(dir: &Path, stem: &str, leaf: &TestLeaf, trusted: &str) -> PortTls {
    let (certificate, key) = put_leaf(dir, stem, leaf);
    PortTls::new(certificate, key).mutual(put(dir, &format!("{stem}-ca.crt"), trusted))
}

/// Runs an in-memory handshake. Returns the first error of the server and of the client.
fn shake(
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    host: &str,
) -> (Option<Reason>, Option<Reason>) {
    let name = host.to_owned().try_into().unwrap();
    let mut caller = Connection::Client(ClientConnection::new(client, name).unwrap());
    let mut callee = Connection::Server(ServerConnection::new(server).unwrap());
    let mut caller_error = None;
    let mut callee_error = None;
    for _ in 0..20 {
        carry(&mut caller, &mut callee, &mut callee_error);
        carry(&mut callee, &mut caller, &mut caller_error);
    }
    if callee_error.is_none() && caller_error.is_none() {
        assert!(!caller.is_handshaking() && !callee.is_handshaking());
    }
    (callee_error, caller_error)
}

fn carry(from: &mut Connection, to: &mut Connection, error: &mut Option<Reason>) {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut bytes = &bytes[..];
    while !bytes.is_empty() && error.is_none() {
        to.read_tls(&mut bytes).unwrap();
        if let Err(failure) = to.process_new_packets() {
            *error = Some(explain(&failure).reason);
        }
    }
}

/// Connects `caller` to a port with `settings`. Returns the server's and the client's error.
fn meet(settings: &PortTls, caller: &PortTls) -> (Option<Reason>, Option<Reason>) {
    let callee = open(PortName::Peer, settings);
    let caller = open(PortName::Peer, caller);
    shake(
        callee.server(),
        caller.client().expect("a peer dials"),
        "127.0.0.1",
    )
}

#[test]
fn peers_with_the_same_ca_accept_each_other() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let a = peer(dir.path(), "a", &ca.leaf("a", LOCAL), &ca.pem);
    let b = peer(dir.path(), "b", &ca.leaf("b", LOCAL), &ca.pem);
    assert_eq!(meet(&a, &b), (None, None));
}

#[test]
fn tls_1_3_uses_the_key_exchange_of_etcd_without_a_retry() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let settings = peer(dir.path(), "a", &ca.leaf("a", LOCAL), &ca.pem);
    let port = open(PortName::Peer, &settings);
    let name = "127.0.0.1".try_into().unwrap();
    let client = ClientConnection::new(port.client().unwrap(), name).unwrap();
    let mut caller = Connection::Client(client);
    let mut callee = Connection::Server(ServerConnection::new(port.server()).unwrap());

    carry(&mut caller, &mut callee, &mut None);
    carry(&mut callee, &mut caller, &mut None);

    assert!(!caller.is_handshaking());
    let group = caller.negotiated_key_exchange_group().unwrap();
    assert_eq!(group.name(), rustls::NamedGroup::X25519MLKEM768);
}

#[test]
fn invalid_certificate_is_rejected_with_the_reason() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let foreign = TestCa::new("foreign");
    let good = peer(dir.path(), "good", &ca.leaf("good", LOCAL), &ca.pem);
    let expired = ca.leaf_of_years("late", LOCAL, 2001..2020);
    let early = ca.leaf_of_years("early", LOCAL, 2090..2100);
    let other_name = ca.leaf("other", &["elsewhere.example"]);
    let stranger = foreign.leaf("stranger", LOCAL);
    for (leaf, as_caller, as_callee) in [
        (&expired, Some(Reason::Expired), Reason::Expired),
        (&early, Some(Reason::NotYetValid), Reason::NotYetValid),
        (
            &stranger,
            Some(Reason::UnknownAuthority),
            Reason::UnknownAuthority,
        ),
        // A client's certificate is not checked against a host name.
        (&other_name, None, Reason::WrongName),
    ] {
        let bad = peer(dir.path(), "bad", leaf, &ca.pem);
        let told = as_caller.map(|_| Reason::RefusedByOther);
        assert_eq!(meet(&good, &bad), (as_caller, told));
        let (callee, caller) = meet(&bad, &good);
        assert_eq!(
            (callee, caller),
            (Some(Reason::RefusedByOther), Some(as_callee))
        );
    }
}

#[test]
fn trusted_certificate_must_also_match_the_allowed_names() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let member = peer(dir.path(), "member", &ca.leaf("member", LOCAL), &ca.pem);
    let guest = peer(dir.path(), "guest", &ca.leaf("guest", LOCAL), &ca.pem);
    for allowed in [
        Allowed::CommonName("member".to_owned()),
        Allowed::Names(vec!["db.example".to_owned()]),
    ] {
        let mut strict = peer(dir.path(), "strict", &ca.leaf("member", LOCAL), &ca.pem);
        strict.allowed = allowed;
        let refused = (Some(Reason::NotAllowed), Some(Reason::RefusedByOther));
        assert_eq!(meet(&strict, &guest), refused);
        assert_eq!(meet(&guest, &strict), (refused.1, refused.0));
        strict.allowed = Allowed::CommonName("other,member".to_owned());
        assert_eq!(meet(&strict, &member), (None, None));
        strict.allowed = Allowed::Names(vec!["localhost".to_owned()]);
        assert_eq!(meet(&strict, &member), (None, None));
    }
}

#[test]
fn peer_port_rejects_a_client_only_certificate_from_its_ca() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let client = peer(dir.path(), "client", &ca.client("app"), &ca.pem);
    let mut member = peer(dir.path(), "member", &ca.leaf("member", LOCAL), &ca.pem);
    let refused = (Some(Reason::NotAllowed), Some(Reason::RefusedByOther));
    assert_eq!(meet(&member, &client), refused);
    // If members dial with a separate client certificate, server usage is not required.
    member.dial_with = Some(put_leaf(dir.path(), "dial", &ca.client("member")));
    assert_eq!(meet(&member, &client), (None, None));
}

#[test]
fn admin_port_that_shares_the_client_ca_requires_an_allowed_name() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let port = |stem| Some(peer(dir.path(), stem, &ca.leaf(stem, LOCAL), &ca.pem));
    let mut settings = Settings {
        client: port("client"),
        peer: port("peer"),
        admin: port("admin"),
    };
    let open = |settings: &Settings| {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        Ports::open(settings, &clock, &Metrics::default().tls)
    };
    let refused = open(&settings).unwrap_err().to_string();
    assert!(refused.contains("--admin-cert-allowed-cn"), "{refused}");
    if let Some(admin) = &mut settings.admin {
        admin.allowed = Allowed::CommonName("root".to_owned());
    }
    open(&settings).unwrap();
}

#[test]
fn a_revoked_certificate_is_refused() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let bad = ca.leaf("bad", LOCAL);
    let der = files::certificates("bad", bad.cert.as_bytes()).unwrap();
    let serial = Certificate::parse(&der[0]).unwrap().serial;
    let bad = peer(dir.path(), "bad", &bad, &ca.pem);
    let mut strict = peer(dir.path(), "strict", &ca.leaf("s", LOCAL), &ca.pem);
    assert_eq!(meet(&strict, &bad), (None, None));
    strict.crl_file = Some(put(dir.path(), "crl.pem", &ca.revoke(&[&serial])));
    assert_eq!(meet(&strict, &bad).0, Some(Reason::Revoked));
    assert_eq!(meet(&bad, &strict).1, Some(Reason::Revoked));
    let other = peer(dir.path(), "other", &ca.leaf("o", LOCAL), &ca.pem);
    assert_eq!(meet(&strict, &other), (None, None));
}

#[test]
fn port_enforces_its_client_certificate_policy() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let foreign = TestCa::new("foreign");
    let (certificate, key) = put_leaf(dir.path(), "port", &ca.leaf("port", LOCAL));
    let plain = PortTls::new(certificate, key);
    let mut optional = plain.clone().mutual(put(dir.path(), "ca.crt", &ca.pem));
    let required = optional.clone();
    optional.callers = Callers::Optional;

    let anonymous = |settings: &PortTls| {
        let port = open(PortName::Client, settings);
        let provider = quorate_api::tls::provider();
        let roots = files::certificates("ca", ca.pem.as_bytes()).unwrap();
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(files::roots("ca", &roots).unwrap())
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        shake(port.server(), Arc::new(config), "localhost").0
    };
    assert_eq!(anonymous(&plain), None);
    assert_eq!(anonymous(&optional), None);
    assert_eq!(anonymous(&required), Some(Reason::NoCertificate));
    // A certificate is optional, but one that is presented must be trusted.
    let stranger = peer(dir.path(), "s", &foreign.leaf("s", LOCAL), &ca.pem);
    let mut lenient = peer(dir.path(), "l", &ca.leaf("l", LOCAL), &ca.pem);
    lenient.callers = Callers::Optional;
    assert_eq!(meet(&lenient, &stranger).0, Some(Reason::UnknownAuthority));
}

#[test]
fn handshake_fails_without_a_common_tls_version_or_cipher_suite() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let mut new = peer(dir.path(), "new", &ca.leaf("new", LOCAL), &ca.pem);
    let mut old = peer(dir.path(), "old", &ca.leaf("old", LOCAL), &ca.pem);
    new.version_min = Version::Tls13;
    old.version_max = Version::Tls12;
    assert_eq!(meet(&new, &old).0, Some(Reason::Incompatible));
    old.version_max = Version::Tls13;
    assert_eq!(meet(&new, &old), (None, None));
    new.version_min = Version::Tls12;
    old.version_max = Version::Tls12;
    let suite = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
    old.cipher_suites = vec![super::cipher_suite(suite).unwrap()];
    assert_eq!(meet(&new, &old), (None, None));
    let other = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
    new.cipher_suites = vec![super::cipher_suite(other).unwrap()];
    new.version_max = Version::Tls12;
    assert_eq!(meet(&new, &old).0, Some(Reason::Incompatible));
}

#[test]
fn startup_error_names_the_unusable_file() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let good = peer(dir.path(), "good", &ca.leaf("good", LOCAL), &ca.pem);
    peer(dir.path(), "other", &ca.leaf("other", LOCAL), &ca.pem);
    let file = |name| dir.path().join(name);
    let own = |cert, key| PortTls::new(file(cert), file(key)).own;
    for (settings, text) in [
        (
            PortTls {
                own: own("absent.pem", "good.key"),
                ..good.clone()
            },
            "absent.pem",
        ),
        (
            PortTls {
                own: own("good.crt", "other.key"),
                ..good.clone()
            },
            "other.key does not belong to the certificate in",
        ),
        (
            PortTls {
                trusted_ca_file: Some(file("good.key")),
                ..good.clone()
            },
            "good.key contains no certificate",
        ),
        (
            PortTls {
                trusted_ca_file: None,
                ..good.clone()
            },
            "no trusted CA",
        ),
    ] {
        let refused = refusal(PortName::Peer, &settings);
        assert!(
            refused.contains(text) && refused.contains("peer port"),
            "{refused}"
        );
    }
}

#[test]
fn changed_files_are_reloaded_without_a_restart() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let settings = peer(dir.path(), "a", &ca.leaf("a", LOCAL), &ca.pem);
    let port = open(PortName::Peer, &settings);
    let first = port.report();
    assert_eq!(port.report(), first);

    // Only the certificate has changed, so the old pair stays in use until the key follows.
    let next = ca.leaf("a", LOCAL);
    put(dir.path(), "a.crt", &next.cert);
    assert_eq!(port.report(), first);
    put(dir.path(), "a.key", &next.key);
    let second = port.report();
    assert_ne!(second.serial, first.serial);
    assert_eq!(second.bundle_hash, first.bundle_hash);

    // Add a second CA to the bundle.
    let both = format!("{}{}", ca.pem, TestCa::new("next").pem);
    put(dir.path(), "a-ca.crt", &both);
    let third = port.report();
    assert_eq!(third.serial, second.serial);
    assert_ne!(third.bundle_hash, second.bundle_hash);

    // An invalid or missing file changes nothing, and a later valid one is loaded.
    put(dir.path(), "a-ca.crt", "nonsense");
    assert_eq!(port.report(), third);
    std::fs::remove_file(dir.path().join("a-ca.crt")).unwrap();
    assert_eq!(port.report(), third);
    put(dir.path(), "a-ca.crt", &ca.pem);
    assert_eq!(port.report(), second);
}

#[test]
fn expiry_of_any_certificate_that_a_port_depends_on_is_reported() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let leaf = ca.leaf("a", LOCAL);
    let mut settings = peer(dir.path(), "a", &leaf, &ca.pem);
    settings.dial_with = Some(put_leaf(dir.path(), "dial", &leaf));
    let ports = Ports {
        peer: Some(Arc::new(open(PortName::Peer, &settings))),
        ..Ports::default()
    };
    let expired = |name| TestCa::until(name, 2020).pem;
    for (file, valid, added, what) in [
        (
            "a.crt",
            &leaf.cert,
            "other",
            Some("a CA in the certificate chain"),
        ),
        (
            "dial.crt",
            &leaf.cert,
            "other",
            Some("a CA in the client certificate chain"),
        ),
        ("a-ca.crt", &ca.pem, "other", Some("a trusted CA")),
        ("a-ca.crt", &ca.pem, "ca", None),
    ] {
        put(dir.path(), file, &(valid.clone() + &expired(added)));
        let warning = ports.expiry_warning();
        let found = warning
            .as_deref()
            .and_then(|it| it.split_once(" of the peer port expired on 2020"));
        assert_eq!(found.map(|(what, _)| what), what, "{warning:?}");
        put(dir.path(), file, valid);
        assert_eq!(ports.expiry_warning(), None);
    }
}

#[test]
fn renewal_is_overdue_two_weeks_before_the_expiry_or_in_the_last_fifth() {
    let pem = TestCa::new("ca").pem;
    let set = files::certificates("ca", pem.as_bytes()).unwrap();
    let mut expiry = Expiry::of(Purpose::Trust, &set).unwrap();
    for (lifetime_h, due_h) in [(365 * 24, 351 * 24), (25, 20)] {
        expiry.certificate.not_before_s = 0;
        expiry.certificate.not_after_s = lifetime_h * 3600;
        assert_eq!(expiry.warning("peer", due_h * 3600 - 1), None);
        assert!(expiry.warning("peer", due_h * 3600).is_some());
    }
}

#[test]
fn an_expired_certificate_never_replaces_a_valid_one() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    let expired = ca.leaf_of_years("a", LOCAL, 2001..2020);
    let settings = peer(dir.path(), "a", &expired, &ca.pem);
    // The port opens anyway, because the certificate can be replaced without a restart.
    let port = open(PortName::Peer, &settings);
    let late = port.report();
    put_leaf(dir.path(), "a", &ca.leaf("a", LOCAL));
    let valid = port.report();
    assert_ne!(valid, late);
    put_leaf(dir.path(), "a", &expired);
    assert_eq!(port.report(), valid);
}

#[test]
fn trusted_ca_is_accepted_as_a_client_certificate_while_valid() {
    let dir = TempDir::new().unwrap();
    let ca = TestCa::new("ca");
    for (last_year, is_trusted, is_let_in) in [
        (2100, true, true),
        (2001, true, false),
        (2100, false, false),
    ] {
        let mut params = rcgen::CertificateParams::default();
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        let cert = params.self_signed(&key).unwrap().pem();
        let key = key.serialize_pem();
        let trusted = format!("{}{}", ca.pem, if is_trusted { &cert } else { "" });
        let mut member = peer(dir.path(), "member", &ca.leaf("member", LOCAL), &trusted);
        member.dial_with = Some(put_leaf(dir.path(), "own", &TestLeaf { cert, key }));
        assert_eq!(
            meet(&member, &member).0.is_none(),
            is_let_in,
            "{last_year} {is_trusted}"
        );
    }
}

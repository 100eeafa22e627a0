//! Tests TLS on the client and admin ports: which clients are accepted, and which errors the others
//! get.

use super::super::{Running, serve};
use super::Config;
use crate::config::{HotSettings, NodeConfig};
use crate::service::{self, Service};
use quorate_api::admin::v1::{IdentityRequest, IdentityResponse};
use quorate_api::client::{self as api, Client, Options};
use quorate_api::etcdserverpb::{PutRequest, RangeRequest};
use quorate_api::history::v1::ChangesRequest;
use quorate_api::settings::digest;
use quorate_api::tls::client::Pem;
use quorate_api::tls::{ClientTls, Material};
use quorate_base::env::Clock;
use quorate_base::env::real::SystemClock;
use quorate_member::metrics::Metrics;
use quorate_member::testing::pki::{LOCAL, TestCa, TestLeaf, put, put_leaf};
use quorate_member::testing::solo::{REQUEST_BYTES_MAX, Solo};
use quorate_member::tls::{Allowed, PortTls, Ports, Settings};
use quorate_support::wait;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// A timeout that no step of these tests should reach.
const PATIENCE: Duration = Duration::from_secs(30);

/// A server with mutual TLS on the client and admin ports. One CA issues all certificates.
struct Secure {
    ca: TestCa,
    dir: TempDir,
    running: Running,
    metrics: Arc<Metrics>,
    values: Arc<crate::settings::Settings>,
    shutdown: CancellationToken,
    _solo: Solo,
}

impl Drop for Secure {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

impl Secure {
    fn start() -> Self {
        let ca = TestCa::new("ca");
        let dir = TempDir::new().unwrap();
        let trusted = put(dir.path(), "ca.crt", &ca.pem);
        let port = |stem: &str| {
            let (certificate, key) = put_leaf(dir.path(), stem, &ca.leaf(stem, LOCAL));
            Some(PortTls::new(certificate, key).mutual(&trusted))
        };
        let settings = Settings {
            client: port("client"),
            peer: None,
            // One CA signs all certificates, so the common name identifies administrators.
            admin: port("admin").map(|port| PortTls {
                allowed: Allowed::CommonName("root".to_owned()),
                ..port
            }),
        };
        let metrics = Arc::new(Metrics::default());
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let tls = Ports::open(&settings, &clock, &metrics.tls).unwrap();
        let config = Config {
            max_request_bytes: REQUEST_BYTES_MAX,
            listen_metrics: vec![(std::net::Ipv4Addr::LOCALHOST, 0).into()],
            ..Config::of(&NodeConfig::managed("solo", "unused"), super::DESCRIPTORS)
        };
        let solo = Solo::joined();
        let shutdown = CancellationToken::new();
        let handle = solo.handle.clone();
        let base = HotSettings::default();
        let file = put(dir.path(), "settings", "");
        let values = crate::settings::Settings::open(base, Some(file), &metrics.server).unwrap();
        let values = Arc::new(values);
        let service = Service::new(
            service::Config::of(
                &NodeConfig::managed("solo", "unused"),
                quorate_member::Limits {
                    threads: 2,
                    ..Default::default()
                },
            ),
            handle,
            clock,
            Box::new(quorate_base::env::sim::Tape::new(1)),
            Arc::clone(&metrics),
            Arc::clone(&values),
        );
        let running = serve(config, service, tls, &shutdown).unwrap();
        Self {
            ca,
            dir,
            running,
            metrics,
            values,
            shutdown,
            _solo: solo,
        }
    }

    /// Writes the settings file, and waits until it is in effect.
    fn set(&self, text: &str) {
        put(self.dir.path(), "settings", text);
        // Retry, because `refresh` does nothing while the server's own poll is reloading the file.
        while self.values.in_force().digest != digest(text.as_bytes()) {
            self.values.refresh();
        }
    }

    fn address(&self) -> SocketAddr {
        self.running.client_addrs[0]
    }

    fn admin(&self) -> SocketAddr {
        self.running.admin_addr.unwrap()
    }

    /// Returns TLS settings that trust this server and present `leaf`, if it is given.
    fn caller(&self, leaf: Option<&TestLeaf>) -> ClientTls {
        let pem = |name: &str, text: &str| Pem {
            name: name.to_owned(),
            bytes: text.as_bytes().to_vec(),
        };
        let material = Material {
            trusted_ca: Some(pem("ca", &self.ca.pem)),
            identity: leaf.map(|leaf| (pem("leaf", &leaf.cert), pem("key", &leaf.key))),
            ..Material::default()
        };
        ClientTls::new(&material).unwrap()
    }

    fn good_caller(&self) -> ClientTls {
        self.caller(Some(&self.ca.leaf("root", &[])))
    }

    async fn identity(&self, tls: &ClientTls) -> Result<IdentityResponse, String> {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("https://{}", self.admin()));
        let channel = tls.connect(&endpoint.unwrap()).await;
        let channel = channel.map_err(|error| format!("{error:?}"))?;
        let answer = api::admin(channel).identity(IdentityRequest {}).await;
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| format!("{status:?}"))
    }

    /// Waits for the handshake failure metric, which can lag behind the client's error.
    async fn await_failure(&self, port: &str, reason: &str) {
        let line = format!(
            "quorate_tls_handshake_failures_total{{port=\"{port}\",reason=\"{reason}\",side=\"accept\"}}"
        );
        let is_counted = async || self.metrics.render().contains(&line);
        let counted = wait::until_async(&line, Duration::from_secs(10), is_counted).await;
        assert!(counted.is_ok(), "{line} in\n{}", self.metrics.render());
    }
}

/// Sends one HTTP/1 request on a new connection, and returns the status line.
async fn get(tls: ClientTls, address: SocketAddr, path: &str) -> Result<String, String> {
    let exchange = async {
        let mut stream = tls.dial("localhost".to_owned(), address.port()).await?;
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok::<_, std::io::Error>(String::from_utf8_lossy(&answer).into_owned())
    };
    let answer = timeout(PATIENCE, exchange)
        .await
        .expect("no answer in time");
    answer
        .map(|answer| answer.lines().next().unwrap_or_default().to_owned())
        .map_err(|error| error.to_string())
}

/// Sends `request` without TLS, and returns all that is received until the connection closes.
async fn plainly(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let read = stream.read_to_string(&mut answer);
    timeout(PATIENCE, read).await.unwrap().unwrap();
    answer
}

const GET: &str = "GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

#[tokio::test]
async fn tls_client_with_a_valid_certificate_is_served() {
    let secure = Secure::start();
    let options = Options {
        endpoints: vec![secure.address().to_string()],
        tls: Some(secure.good_caller()),
        ..Options::default()
    };
    let client = Client::new(&options).unwrap();
    let put = PutRequest {
        key: "k".into(),
        value: "v".into(),
        ..PutRequest::default()
    };
    let answer = client
        .mutate_without_login(async |channel| api::kv(channel).put(put).await)
        .await;
    answer.unwrap();
    let range = || RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let found = client
        .query_without_login(async |channel| api::kv(channel).range(range()).await)
        .await;
    assert_eq!(&found.unwrap().kvs[0].value[..], b"v");
    let asked = ChangesRequest {
        key: "k".into(),
        limit: 0,
    };
    let changes = client
        .query_without_login(async |channel| api::history(channel).changes(asked.clone()).await)
        .await;
    assert_eq!(changes.unwrap().changes[0].author, "root (127.0.0.1)");
    let status = get(secure.good_caller(), secure.address(), "/version").await;
    assert_eq!(status.as_deref(), Ok("HTTP/1.1 200 OK"));
    assert!(
        secure.metrics.render().contains(
            "quorate_tls_certificate_expiry_timestamp_seconds{port=\"client\"} 4102444800"
        )
    );
}

#[tokio::test]
async fn plaintext_is_rejected_with_a_reason_on_client_and_admin_tls_ports() {
    let secure = Secure::start();
    for address in [secure.address(), secure.admin()] {
        let answer = plainly(address, GET).await;
        assert!(
            answer.starts_with("HTTP/1.1 400 ") && answer.contains("https://"),
            "{answer}"
        );
    }
    secure.await_failure("client", "plaintext").await;
    secure.await_failure("admin", "plaintext").await;
    let options = Options {
        endpoints: vec![secure.address().to_string()],
        ..Options::default()
    };
    let client = Client::new(&options).unwrap();
    let range = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let read =
        client.query_without_login(async |channel| api::kv(channel).range(range.clone()).await);
    assert!(timeout(PATIENCE, read).await.unwrap().is_err());
}

#[tokio::test]
async fn client_plaintext_serves_plaintext_and_tls_on_one_port() {
    let secure = Secure::start();
    secure.set("client-plaintext=true\n");
    let answer = plainly(secure.address(), GET).await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    let options = |tls| Options {
        endpoints: vec![secure.address().to_string()],
        tls,
        ..Options::default()
    };
    for tls in [None, Some(secure.good_caller())] {
        let client = Client::new(&options(tls)).unwrap();
        let put = PutRequest {
            key: "k".into(),
            ..PutRequest::default()
        };
        let written = client.mutate_without_login(async |channel| api::kv(channel).put(put).await);
        timeout(PATIENCE, written).await.unwrap().unwrap();
    }
    // TLS clients still need a certificate, and the admin port still requires TLS.
    let refused = get(secure.caller(None), secure.address(), "/version").await;
    assert!(refused.is_err(), "{refused:?}");
    assert!(plainly(secure.admin(), GET).await.contains("https://"));
    // DNS rebinding is detected by the `Host` header, as on a port without TLS.
    let page = GET.replace("localhost", "evil.example\r\nUser-Agent: Mozilla/5.0");
    let answer = plainly(secure.address(), &page).await;
    assert!(answer.starts_with("HTTP/1.1 421 "), "{answer}");
}

#[tokio::test]
async fn disabling_client_plaintext_closes_only_plaintext_connections() {
    let secure = Secure::start();
    secure.set("client-plaintext=true\n");
    let kept = GET.replace("Connection: close\r\n", "");
    let mut plain = TcpStream::connect(secure.address()).await.unwrap();
    let caller = secure.good_caller();
    let dialled = caller.dial("localhost".to_owned(), secure.address().port());
    let mut encrypted = dialled.await.unwrap();
    let mut some = [0; 16];
    plain.write_all(kept.as_bytes()).await.unwrap();
    plain.read_exact(&mut some).await.unwrap();
    encrypted.write_all(kept.as_bytes()).await.unwrap();
    encrypted.read_exact(&mut some).await.unwrap();
    let open = "quorate_server_plaintext_connections 1";
    assert!(secure.metrics.render().contains(open));

    secure.set("");
    let mut rest = Vec::new();
    let ended = timeout(PATIENCE, plain.read_to_end(&mut rest)).await;
    ended.expect("it is closed").unwrap();
    let answer = plainly(secure.address(), GET).await;
    assert!(answer.contains("This port speaks TLS only"), "{answer}");
    encrypted.write_all(GET.as_bytes()).await.unwrap();
    let read = encrypted.read_to_end(&mut rest);
    timeout(PATIENCE, read).await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&rest).contains("HTTP/1.1 200 OK"));
}

#[tokio::test]
async fn invalid_client_certificate_is_rejected_on_client_and_admin_ports() {
    let secure = Secure::start();
    let foreign = TestCa::new("foreign").leaf("root", &[]);
    let expired = secure.ca.leaf_of_years("root", &[], 2001..2020);
    for (leaf, reason) in [
        (None, "no_certificate"),
        (Some(&foreign), "unknown_authority"),
        (Some(&expired), "expired"),
    ] {
        let refused = get(secure.caller(leaf), secure.address(), "/version").await;
        assert!(refused.is_err(), "{reason}: {refused:?}");
        secure.await_failure("client", reason).await;
        let refused = timeout(PATIENCE, secure.identity(&secure.caller(leaf))).await;
        assert!(refused.unwrap().is_err(), "{reason}");
        secure.await_failure("admin", reason).await;
    }
    // A write whose handshake was rejected has certainly not been applied.
    let options = Options {
        endpoints: vec![secure.address().to_string()],
        tls: Some(secure.caller(Some(&expired))),
        ..Options::default()
    };
    let put = PutRequest::default();
    let write = Client::new(&options).unwrap();
    let refused = write
        .mutate_without_login(async |channel| api::kv(channel).put(put).await)
        .await
        .unwrap_err();
    let text = refused.to_string();
    assert!(
        matches!(refused, api::Error::Unreachable { .. }),
        "{refused:?}"
    );
    assert!(text.contains("our certificate has expired"), "{text}");
    let answer = secure.identity(&secure.good_caller()).await.unwrap();
    let ports: Vec<&str> = answer
        .certificates
        .iter()
        .map(|one| one.port.as_str())
        .collect();
    assert_eq!(ports, ["client", "admin"]);
}

#[tokio::test]
async fn rotated_certificate_applies_only_to_new_connections() {
    let secure = Secure::start();
    let before = secure.identity(&secure.good_caller()).await.unwrap();
    let caller = secure.good_caller();
    let mut old = caller
        .dial("localhost".to_owned(), secure.address().port())
        .await
        .unwrap();
    let shown = |stream: &tokio_rustls::client::TlsStream<TcpStream>| {
        stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
    };
    let old_leaf = shown(&old);
    put_leaf(secure.dir.path(), "client", &secure.ca.leaf("next", LOCAL));
    let new = secure
        .good_caller()
        .dial("localhost".to_owned(), secure.address().port())
        .await
        .unwrap();
    assert_ne!(shown(&new), old_leaf);
    old.write_all(b"GET /version HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
        .await
        .unwrap();
    let mut answer = Vec::new();
    let read = old.read_to_end(&mut answer);
    timeout(PATIENCE, read).await.unwrap().unwrap();
    assert!(answer.starts_with(b"HTTP/1.1 200 OK"));
    let after = secure.identity(&secure.good_caller()).await.unwrap();
    assert_ne!(after.certificates[0].serial, before.certificates[0].serial);
    assert_eq!(after.certificates[1], before.certificates[1]);
}

#[tokio::test]
async fn malformed_or_stalled_handshakes_do_not_affect_other_clients() {
    let secure = Secure::start();
    let mut silent = Vec::new();
    for _ in 0..300 {
        let mut stream = TcpStream::connect(secure.address()).await.unwrap();
        // Send only the start of a TLS record.
        stream.write_all(&[0x16, 3]).await.unwrap();
        silent.push(stream);
    }
    let huge = [&[0x16, 3, 3, 0xff, 0xff][..], &[1; 70_000]].concat();
    let torn = [&[0x16, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3][..], &[0xaa; 300]].concat();
    let claims = [
        &[0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff][..],
        &[0; 16_379],
    ]
    .concat();
    for garbage in [&[0; 64][..], &[0xff; 64], &huge, &torn, &claims] {
        for address in [secure.address(), secure.admin()] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let _ = stream.write_all(garbage).await;
            let _ = stream.shutdown().await;
            let mut answer = Vec::new();
            let read = stream.read_to_end(&mut answer);
            if timeout(PATIENCE, read)
                .await
                .expect("closed in time")
                .is_ok()
            {
                // The server sends at most a TLS alert.
                assert!(answer.len() < 64, "{} bytes", answer.len());
            }
        }
    }
    let status = get(secure.good_caller(), secure.address(), "/version").await;
    assert_eq!(status.as_deref(), Ok("HTTP/1.1 200 OK"));
    assert!(secure.identity(&secure.good_caller()).await.is_ok());
    drop(silent);
}

/// Sends one request to the monitor port, and returns the response with its status line.
async fn monitor(secure: &Secure, request: &str) -> String {
    plainly(secure.running.metrics_addrs[0], request).await
}

#[tokio::test]
async fn monitor_port_serves_health_and_metrics_but_no_keys() {
    let secure = Secure::start();
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    for (path, holds) in [
        ("/livez", "ok"),
        ("/readyz", "ok"),
        ("/readyz/linearizable_read", "ok"),
        ("/health", "\"health\":\"true\""),
        ("/version", "etcdserver"),
        ("/metrics", "etcd_server_has_leader"),
    ] {
        let answer = monitor(&secure, &get(path)).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{path}: {answer}");
        assert!(answer.contains(holds), "{path}: {answer}");
    }
    let put = "PUT /key/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 13\r\n\r\n\
               {\"value\":\"b\"}";
    for request in [
        get("/key/a"),
        get("/status"),
        get("/healthy"),
        put.to_owned(),
    ] {
        let answer = monitor(&secure, &request).await;
        assert!(answer.starts_with("HTTP/1.1 404"), "{request}: {answer}");
        assert!(answer.contains("client port"), "{request}: {answer}");
    }
    // The monitor port does not serve HTTP/2, and therefore no gRPC.
    let answer = monitor(&secure, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    assert!(!answer.contains("200"), "{answer}");
}

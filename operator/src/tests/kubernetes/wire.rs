//! The admin ports of the model nodes: plaintext, or mutual TLS with the pod's current files.
//!
//! Like a real node, a model node that has certificates never serves plaintext and accepts only the
//! operator.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_api::admin::v1 as pb;
use quorate_api::tls::verify::accepts_callee;
use quorate_api::tls::{Certificate, bundle_hash, files, provider};
use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::time_provider::TimeProvider;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::Connected;

use super::sets::{Group, now_s};

/// The certificate files of one port, by file name.
pub type Files = BTreeMap<String, Vec<u8>>;

trait Io: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Io for T {}

/// A connection, encrypted or not.
pub struct Wire(Pin<Box<dyn Io>>);

impl Connected for Wire {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_read(task, buffer)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.as_mut().poll_write(task, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.as_mut().poll_shutdown(task)
    }
}

/// Accepts connections to a node's admin port, and sends the authorized ones to `ready`.
pub async fn accept(
    listener: TcpListener,
    slot: u8,
    group: Arc<Mutex<Group>>,
    ready: mpsc::Sender<io::Result<Wire>>,
) {
    while let Ok((stream, _)) = listener.accept().await {
        let (port, clock) = {
            let group = group
                .lock()
                .expect("no test panics while it holds the group");
            let ports = group.files.get(&slot);
            let port = ports.and_then(|ports| ports.get("admin").cloned());
            (port, Clock::of(slot, &group.ahead_s))
        };
        let wire = match port {
            None => Wire(Box::pin(stream)),
            Some(port) => {
                let acceptor = TlsAcceptor::from(Arc::new(config(&port, clock)));
                let Ok(stream) = acceptor.accept(stream).await else {
                    continue;
                };
                let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
                let caller = Certificate::parse(&shown[0]).expect("a certificate");
                if caller.common_name.as_deref() != Some("orders.data.operator") {
                    continue;
                }
                Wire(Box::pin(stream))
            }
        };
        if ready.send(Ok(wire)).await.is_err() {
            return;
        }
    }
}

/// A model node's clock, as the number of seconds that it is ahead.
#[derive(Clone, Copy, Debug)]
struct Clock(i64);

impl Clock {
    fn of(slot: u8, ahead_s: &BTreeMap<u8, i64>) -> Clock {
        Clock(ahead_s.get(&slot).copied().unwrap_or(0))
    }

    fn now_s(self) -> i64 {
        now_s() + self.0
    }
}

impl TimeProvider for Clock {
    fn current_time(&self) -> Option<UnixTime> {
        let seconds = u64::try_from(self.now_s()).ok()?;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }
}

fn config(port: &Files, clock: Clock) -> ServerConfig {
    let chain = files::certificates("tls.crt", &port["tls.crt"]).expect("a chain");
    let key = files::private_key("tls.key", &port["tls.key"]).expect("a key");
    let pair = files::pair(&provider(), ("tls.crt", chain), ("tls.key", key)).expect("a pair");
    let trusted = files::certificates("ca.crt", &port["ca.crt"]).expect("authorities");
    let roots = Arc::new(files::roots("ca.crt", &trusted).expect("roots"));
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let mut config = ServerConfig::builder_with_details(provider(), Arc::new(clock))
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_client_cert_verifier(verifier.build().expect("a verifier"))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
    config.alpn_protocols = vec![b"h2".to_vec()];
    config
}

/// Returns the certificates that a node reports for its ports.
pub fn report(ports: &BTreeMap<String, Files>) -> Vec<pb::PortCertificate> {
    let one = |(port, content): (&String, &Files)| {
        let chain = files::certificates("tls.crt", &content["tls.crt"]).expect("a chain");
        let leaf = Certificate::parse(&chain[0]).expect("a leaf");
        let trusted = content
            .get("ca.crt")
            .map(|pem| files::certificates("ca.crt", pem));
        pb::PortCertificate {
            port: port.clone(),
            serial: leaf.serial,
            not_after_s: leaf.not_after_s,
            bundle_hash: trusted.map_or(String::new(), |ders| bundle_hash(&ders.expect("PEM"))),
        }
    };
    ports.iter().map(one).collect()
}

/// Asserts that all members accept each other's peer certificates, given their files and clocks.
pub fn check(members: &BTreeMap<u8, BTreeMap<String, Files>>, ahead_s: &BTreeMap<u8, i64>) {
    let peers = || {
        members
            .iter()
            .filter_map(|(slot, ports)| Some((slot, ports.get("peer")?)))
    };
    for (shower, shown) in peers() {
        let chain = files::certificates("tls.crt", &shown["tls.crt"]).expect("a chain");
        let host = format!("orders-{shower}.orders-peers.data.svc");
        for (verifier, verifying) in peers() {
            let trusted = files::certificates("ca.crt", &verifying["ca.crt"]).expect("PEM");
            let roots = Arc::new(files::roots("ca.crt", &trusted).expect("roots"));
            let now_s = Clock::of(*verifier, ahead_s).now_s();
            if let Err(failure) = accepts_callee(&roots, &chain, &host, now_s) {
                panic!("slot {verifier} refuses slot {shower}: {failure}");
            }
        }
    }
}

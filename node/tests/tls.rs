//! Tests three in-process members with TLS on every port.
//!
//! They form a cluster and reject untrusted callers. They also rotate every certificate and the CA
//! while a client is writing.

use quorate_api::admin::v1::{IdentityRequest, PortCertificate};
use quorate_api::client::{self as api, Client, Options};
use quorate_api::etcdserverpb::{PutRequest, RangeRequest};
use quorate_api::tls::client::Pem;
use quorate_api::tls::{ClientTls, Material};
use quorate_member::testing::pki::{LOCAL, TestCa, put, put_leaf};
use quorate_node::config::{Allowed, InitialMember, InitialState, PortTls, Start, TlsSettings};
use quorate_node::{Node, NodeConfig};
use quorate_support::wait;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tempfile::TempDir;

const MEMBERS: usize = 3;

/// A three-member cluster, with the CA bundle and certificate files that its members use.
struct Cluster {
    files: TempDir,
    _data: TempDir,
    nodes: Vec<Node>,
}

fn write_leaves(files: &Path, ca: &TestCa) {
    for slot in 0..MEMBERS {
        for port in ["client", "peer", "admin"] {
            let stem = format!("{port}-{slot}");
            put_leaf(files, &stem, &ca.leaf("member", LOCAL));
        }
    }
}

impl Cluster {
    fn start(ca: &TestCa) -> Self {
        let files = TempDir::new().expect("the test has what it needs");
        let data = TempDir::new().expect("the test has what it needs");
        let trusted = put(files.path(), "ca.crt", &ca.pem);
        write_leaves(files.path(), ca);
        let first = quorate_support::ports::reserve(1).expect("a block of ports");
        let addresses = (first..).map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let addresses = Vec::from_iter(addresses.take(MEMBERS));
        let initial_cluster: Vec<InitialMember> = addresses
            .iter()
            .enumerate()
            .map(|(slot, address)| InitialMember {
                name: format!("m{slot}"),
                peer_url: format!("https://{address}"),
            })
            .collect();
        let nodes = addresses.iter().enumerate().map(|(slot, address)| {
            let port = |name: &str| {
                let file = |end: &str| files.path().join(format!("{name}-{slot}.{end}"));
                Some(PortTls::new(file("crt"), file("key")).mutual(&trusted))
            };
            let config = NodeConfig {
                listen_peer: vec![*address],
                advertise_peer_urls: vec![format!("https://{address}")],
                tls: TlsSettings {
                    client: port("client"),
                    peer: port("peer"),
                    // One CA signs all certificates, so the common name identifies administrators.
                    admin: port("admin").map(|port| PortTls {
                        allowed: Allowed::CommonName("root".to_owned()),
                        ..port
                    }),
                },
                start: Start::Static {
                    initial_cluster: initial_cluster.clone(),
                    state: InitialState::New,
                    token: "tls".to_owned(),
                },
                heartbeat_ms: 50,
                election_ms: 500,
                ..NodeConfig::managed(format!("m{slot}"), data.path().join(format!("m{slot}")))
            };
            Node::start(config).expect("the test has what it needs")
        });
        let nodes = nodes.collect();
        Self {
            files,
            _data: data,
            nodes,
        }
    }

    fn endpoints(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|node| node.client_addrs()[0].to_string())
            .collect()
    }

    async fn certificates(&self, slot: usize, tls: &ClientTls) -> Vec<PortCertificate> {
        let address = self.nodes[slot]
            .admin_addr()
            .expect("the test has what it needs");
        let endpoint = tonic::transport::Endpoint::from_shared(format!("https://{address}"));
        let channel = tls
            .connect(&endpoint.expect("the test has what it needs"))
            .await
            .expect("the test has what it needs");
        let answer = api::admin(channel).identity(IdentityRequest {}).await;
        answer
            .expect("the test has what it needs")
            .into_inner()
            .certificates
    }

    async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

/// Returns TLS settings that trust these CAs, and present a certificate from the first.
fn caller(trusted: &[&TestCa]) -> ClientTls {
    let pem = |name: &str, text: &str| Pem {
        name: name.to_owned(),
        bytes: text.as_bytes().to_vec(),
    };
    let leaf = trusted[0].leaf("root", &[]);
    let bundle: String = trusted.iter().map(|ca| ca.pem.as_str()).collect();
    ClientTls::new(&Material {
        trusted_ca: Some(pem("ca", &bundle)),
        identity: Some((pem("leaf", &leaf.cert), pem("key", &leaf.key))),
        ..Material::default()
    })
    .expect("the test has what it needs")
}

fn client(endpoints: &[String], tls: &ClientTls) -> Client {
    let options = Options {
        endpoints: endpoints.to_vec(),
        tls: Some(tls.clone()),
        connect_timeout: Duration::from_secs(10),
        request_timeout: Duration::from_secs(20),
    };
    Client::new(&options).expect("the test has what it needs")
}

async fn put_key(client: &Client, key: String) -> Result<(), api::Error> {
    let request = PutRequest {
        key: key.into(),
        value: "v".into(),
        ..PutRequest::default()
    };
    let call = async |channel| api::kv(channel).put(request).await;
    client.mutate_without_login(call).await.map(drop)
}

async fn await_leader(client: &Client) {
    let written = async || put_key(client, "first".to_owned()).await.is_ok();
    let waited = wait::until_async("a leader", Duration::from_secs(30), written).await;
    waited.expect("the cluster elects a leader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_cluster_serves_trusted_clients_and_rejects_others() {
    let ca = TestCa::new("ca");
    let cluster = Cluster::start(&ca);
    let tls = caller(&[&ca]);
    let endpoints = cluster.endpoints();
    await_leader(&client(&endpoints, &tls)).await;
    for endpoint in &endpoints {
        let one = client(std::slice::from_ref(endpoint), &tls);
        put_key(&one, format!("at {endpoint}"))
            .await
            .expect("the test has what it needs");
        let range = || RangeRequest {
            key: "first".into(),
            ..RangeRequest::default()
        };
        let read = one.query_without_login(async |channel| api::kv(channel).range(range()).await);
        assert_eq!(read.await.expect("the test has what it needs").count, 1);
    }
    let stranger = TestCa::new("untrusted");
    // This client trusts the cluster's CA, but the cluster does not trust the client's.
    let refused = put_key(
        &client(&endpoints, &caller(&[&stranger, &ca])),
        "x".to_owned(),
    )
    .await;
    assert!(refused.is_err());
    cluster.stop().await;
}

/// Writes until `stop`, and returns the errors. With `afresh`, each request uses a new connection.
async fn write_on(
    endpoints: Vec<String>,
    tls: Arc<arc_swap::ArcSwap<ClientTls>>,
    afresh: bool,
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
) -> Vec<String> {
    let mut failed = Vec::new();
    let mut kept = client(&endpoints, &tls.load());
    while !stop.load(Ordering::Relaxed) {
        if afresh {
            kept = client(&endpoints, &tls.load());
        }
        let number = written.fetch_add(1, Ordering::Relaxed);
        if let Err(error) = put_key(&kept, format!("{afresh}-{number}")).await {
            failed.push(error.to_string());
        }
    }
    failed
}

/// Waits until the writers have made `count` more writes.
async fn more(written: &AtomicU64, count: u64) {
    let goal = written.load(Ordering::Relaxed) + count;
    let reached = async || written.load(Ordering::Relaxed) >= goal;
    let waited = wait::until_async("more writes", Duration::from_secs(60), reached).await;
    waited.expect("the writers make progress");
}

/// Checks that every member reports a new certificate on each port.
async fn check_reports(cluster: &Cluster, tls: &ClientTls, old: &[String]) {
    for slot in 0..MEMBERS {
        let reports = cluster.certificates(slot, tls).await;
        assert_eq!(reports.len(), 3);
        for report in &reports {
            assert!(!old.contains(&report.serial), "{report:?} is still in use");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_rotation_under_load_fails_no_request() {
    let old_ca = TestCa::new("old");
    let new_ca = TestCa::new("new");
    let cluster = Cluster::start(&old_ca);
    let endpoints = cluster.endpoints();
    let tls = Arc::new(arc_swap::ArcSwap::from_pointee(caller(&[&old_ca])));
    await_leader(&client(&endpoints, &tls.load())).await;

    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicU64::new(0));
    let writers: Vec<_> = [false, true]
        .into_iter()
        .map(|afresh| {
            tokio::spawn(write_on(
                endpoints.clone(),
                Arc::clone(&tls),
                afresh,
                Arc::clone(&stop),
                Arc::clone(&written),
            ))
        })
        .collect();
    let serials = async |tls: &ClientTls| {
        let mut serials = Vec::new();
        for slot in 0..MEMBERS {
            serials.extend(
                cluster
                    .certificates(slot, tls)
                    .await
                    .into_iter()
                    .map(|one| one.serial),
            );
        }
        serials
    };

    more(&written, 30).await;
    let both = format!("{}{}", old_ca.pem, new_ca.pem);
    put(cluster.files.path(), "ca.crt", &both);
    tls.store(Arc::new(caller(&[&old_ca, &new_ca])));
    more(&written, 30).await;
    let old = serials(&tls.load()).await;
    write_leaves(cluster.files.path(), &new_ca);
    more(&written, 30).await;
    check_reports(&cluster, &tls.load(), &old).await;
    tls.store(Arc::new(caller(&[&new_ca, &old_ca])));
    more(&written, 30).await;
    put(cluster.files.path(), "ca.crt", &new_ca.pem);
    tls.store(Arc::new(caller(&[&new_ca])));
    more(&written, 30).await;
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        assert_eq!(
            writer.await.expect("the test has what it needs"),
            Vec::<String>::new()
        );
    }
    // Certificates from the old CA are rejected after the rotation.
    let refused = put_key(
        &client(&endpoints, &caller(&[&old_ca, &new_ca])),
        "x".to_owned(),
    )
    .await;
    assert!(refused.is_err());
    cluster.stop().await;
}

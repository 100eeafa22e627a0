//! Tests that a member serves no data from a state whose access rules may be outdated.

use crate::auth::guard;
use crate::test_node::{TestNode, until};
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};
use quorate_api::{client, etcdserverpb as pb};
use quorate_kv::{Interval, Revision, Txn, TxnOp};
use quorate_member::Join;
use quorate_node::client::{Caller, Client, Put, RangeRequest, Terms};
use quorate_node::{Node, NodeConfig};
use std::net::SocketAddr;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tonic::transport::Endpoint;

const ELECTION_MS: u64 = 500;
/// Longer than the three election timeouts after which a member stops waiting for a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(5 * ELECTION_MS);

/// The path from the leader to another member. It stalls after a number of bytes.
#[derive(Clone, Copy)]
struct Link {
    target: SocketAddr,
    remaining_bytes: usize,
}

async fn forward(listener: TcpListener, link: watch::Sender<Link>) {
    while let Ok((leader, _)) = listener.accept().await {
        tokio::spawn(relay(leader, link.clone()));
    }
}

async fn relay(leader: TcpStream, link: watch::Sender<Link>) -> std::io::Result<()> {
    let target = link.borrow().target;
    let (mut from_member, mut to_member) = TcpStream::connect(target).await?.into_split();
    let (mut from_leader, mut to_leader) = leader.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_member, &mut to_leader).await });
    let mut buffer = vec![0; 16 << 10];
    while let bytes @ 1.. = from_leader.read(&mut buffer).await? {
        let is_open = |link: &Link| link.remaining_bytes > 0;
        drop(link.subscribe().wait_for(is_open).await);
        link.send_modify(|link| link.remaining_bytes = link.remaining_bytes.saturating_sub(bytes));
        to_member.write_all(&buffer[..bytes]).await?;
    }
    Ok(())
}

/// A second member, which receives the log through a [`Link`].
struct Joiner {
    node: Node,
    link: watch::Sender<Link>,
    url: String,
    data: TempDir,
}

fn start(data: &TempDir, url: &str) -> Node {
    let config = NodeConfig {
        heartbeat_ms: 50,
        election_ms: ELECTION_MS,
        advertise_peer_urls: vec![url.to_owned()],
        ..NodeConfig::managed("joiner", data.path().join("data"))
    };
    Node::start(config).expect("a free port")
}

impl Joiner {
    /// Adds a learner to `leader`'s cluster, and lets `remaining_bytes` of the log reach it.
    async fn join(leader: &TestNode, remaining_bytes: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("a bound socket"));
        let data = TempDir::new().expect("room for a directory");
        let node = start(&data, &url);
        let link = watch::Sender::new(Link {
            target: node.peer_addrs()[0],
            remaining_bytes,
        });
        tokio::spawn(forward(listener, link.clone()));
        let admin = leader.node.client(Caller::NODE);
        let added = admin
            .call(Terms::default())
            .member_add(vec![url.clone()], true);
        let join = Join {
            cluster_uuid: [7; 16],
            member_id: added.await.expect("the leader adds a learner").0,
            seeds: vec![format!("http://{}", leader.node.peer_addrs()[0])],
            displaces: None,
        };
        let own = node.client(Caller::NODE);
        own.call(Terms::default())
            .join(join)
            .await
            .expect("the directory is empty");
        Self {
            node,
            link,
            url,
            data,
        }
    }

    async fn restarted(self) -> Self {
        self.node.stop().await;
        let node = start(&self.data, &self.url);
        self.link
            .send_modify(|link| link.target = node.peer_addrs()[0]);
        Self { node, ..self }
    }

    /// Waits until the member has applied `revision`, which its status shows in any state.
    async fn applied(&self, revision: i64) {
        let own = self.node.client(Caller::NODE);
        let has_applied = async || {
            let standing = own
                .call(Terms::default())
                .status()
                .await
                .expect("a status in any state");
            standing.stored.is_some_and(|it| it.revision.0 >= revision)
        };
        until("the member to apply a revision", has_applied).await;
    }
}

fn secret() -> RangeRequest {
    RangeRequest {
        serializable: true,
        ..RangeRequest::new(Interval::Key("secret".into()))
    }
}

async fn reads_secret(client: &Client) -> bool {
    let found = client
        .call(Terms::default())
        .range(secret(), |found, _| found.count);
    found.await == Ok(1)
}

async fn watches_secret(node: &Node) -> Option<()> {
    let endpoint =
        Endpoint::from_shared(format!("http://{}", node.client_addrs()[0])).expect("an address");
    let create = pb::WatchCreateRequest {
        key: "secret".into(),
        start_revision: 1,
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    let mut watch = client::watch(endpoint.connect().await.expect("the node listens"));
    let responses = watch.watch(futures_util::stream::iter([request])).await;
    let mut responses = responses.ok()?.into_inner();
    while responses.message().await.ok()??.events.is_empty() {}
    Some(())
}

/// Returns the calls that `node` serves to a client without credentials.
async fn served_calls(node: &Node) -> Vec<&'static str> {
    fn served<'a, T, E>(call: impl Future<Output = Result<T, E>> + 'a) -> LocalBoxFuture<'a, bool> {
        let outcome = tokio::time::timeout(REQUEST_TIMEOUT, call);
        let is_served = outcome.map(|outcome| matches!(outcome, Ok(Ok(_))));
        is_served.boxed_local()
    }
    let client = node.client(Caller::UNKNOWN);
    let call = client.call(Terms::default());
    let txn = Txn {
        success: vec![TxnOp::Range(secret())],
        ..Txn::default()
    };
    let watch = watches_secret(node).map(|events| events.ok_or(()));
    let calls = [
        ("range", served(call.range(secret(), |_, _| ()))),
        ("txn", served(call.txn(txn))),
        ("watch", served(watch)),
        ("history", served(call.changes("secret".into(), 1))),
        ("leases", served(call.leases())),
        ("members", served(call.member_list(false))),
        ("hash", served(call.hash_kv(Some(Revision(0))))),
        ("snapshot", served(call.snapshot())),
        ("rights", served(call.rights())),
        ("slow requests", served(call.slow_requests())),
        ("users", served(call.users())),
    ];
    let outcomes = calls.map(async |(name, is_served)| is_served.await.then_some(name));
    join_all(outcomes).await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_member_serves_nothing_until_it_has_caught_up_even_across_a_restart() {
    let leader = TestNode::new().await;
    let revision = leader.put("secret", 1, 0).await;
    for _ in 0..12 {
        leader.put("filler", 500_000, 0).await;
    }
    guard(&leader);
    let joiner = Joiner::join(&leader, 4 << 20).await;
    joiner.applied(revision).await;
    assert_eq!(served_calls(&joiner.node).await, [""; 0]);

    let joiner = joiner.restarted().await;
    joiner.applied(revision).await;
    assert_eq!(served_calls(&joiner.node).await, [""; 0]);
    let own = joiner.node.client(Caller::NODE);
    assert!(!reads_secret(&own).await, "the embedding program waits too");

    joiner
        .link
        .send_modify(|link| link.remaining_bytes = usize::MAX);
    until("the member to serve", async || reads_secret(&own).await).await;
    assert!(!reads_secret(&joiner.node.client(Caller::UNKNOWN)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_member_without_a_quorum_serves_serializable_reads_under_its_rules() {
    let leader = TestNode::new().await;
    leader.put("secret", 1, 0).await;
    guard(&leader);
    let joiner = Joiner::join(&leader, usize::MAX).await;
    let admin = leader.node.client(Caller::NODE);
    let has_published = async || {
        let status = admin.call(Terms::default()).member_list(true).await;
        status.unwrap().members.iter().all(|it| it.has_started())
    };
    until("the member to publish its name", has_published).await;
    let last = admin.call(Terms::default()).put(Put::new("last", "")).await;
    joiner.applied(last.unwrap().0.0).await;
    leader.node.stop().await;

    let joiner = joiner.restarted().await;
    assert!(reads_secret(&joiner.node.client(Caller::NODE)).await);
    assert!(!reads_secret(&joiner.node.client(Caller::UNKNOWN)).await);
}

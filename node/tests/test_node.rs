//! A test fixture: a full node that is its cluster's only member, with the system clock and real
//! ports.

use quorate_api::{client, etcdserverpb as pb};
use quorate_node::client::{Bootstrap, Caller, Terms};
use quorate_node::config::HotSettings;
use quorate_node::{Node, NodeConfig};
use quorate_support::wait;
use std::io::Write;
use std::time::Duration;
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

/// Starts a node with these settings, and with the file `settings` in `data` if it exists.
pub async fn start(data: &TempDir, hot: HotSettings) -> Node {
    let file = data.path().join("settings");
    start_as(NodeConfig {
        hot,
        settings_file: Some(file).filter(|file| file.exists()),
        ..NodeConfig::managed("lone", data.path().join("data"))
    })
    .await
}

/// Starts a node with this configuration, and bootstraps its cluster.
pub async fn start_as(config: NodeConfig) -> Node {
    let config = NodeConfig {
        heartbeat_ms: 50,
        election_ms: 500,
        ..config
    };
    let node = Node::start(config).expect("a free port and an empty directory");
    let bootstrap = Bootstrap {
        cluster_uuid: [7; 16],
        member_id: 1,
        peer_urls: Vec::new(),
    };
    let client = node.client(Caller::UNKNOWN);
    let joined = client.call(Terms::default()).bootstrap(bootstrap).await;
    joined.expect("the directory is empty");
    node
}

/// A node and a connection to it.
pub struct TestNode {
    pub node: Node,
    pub channel: Channel,
    pub data: TempDir,
}

impl TestNode {
    pub async fn new() -> Self {
        Self::within(TempDir::new().expect("room for a directory")).await
    }

    async fn within(data: TempDir) -> Self {
        Self::configured(data, |_| {}).await
    }

    pub async fn configured(data: TempDir, change: impl FnOnce(&mut NodeConfig)) -> Self {
        let mut config = NodeConfig::managed("lone", data.path().join("data"));
        change(&mut config);
        let node = start_as(NodeConfig {
            bcrypt_cost: 4,
            ..config
        })
        .await;
        Self::of(node, data).await
    }

    /// Connects once the node has published its name, which is the last entry that it proposes
    /// itself.
    pub async fn of(node: Node, data: TempDir) -> Self {
        let client = node.client(Caller::NODE);
        let call = client.call(Terms::default());
        let has_published = async || {
            let status = call.member_list(true).await;
            status.is_ok_and(|it| it.members.iter().any(|member| !member.name.is_empty()))
        };
        until("the member to publish its name", has_published).await;
        let endpoint = Endpoint::from_shared(format!("http://{}", node.client_addrs()[0]));
        let channel = endpoint
            .expect("an address")
            .connect()
            .await
            .expect("the node listens");
        Self {
            node,
            channel,
            data,
        }
    }

    pub async fn restarted(self) -> Self {
        self.node.stop().await;
        Self::within(self.data).await
    }

    /// Writes a value of `value_bytes` bytes, and returns the revision.
    pub async fn put(&self, key: &str, value_bytes: usize, lease: i64) -> i64 {
        let key = key.to_owned().into();
        let value = vec![b'x'; value_bytes].into();
        let request = pb::PutRequest {
            key,
            value,
            lease,
            ..Default::default()
        };
        let answer = client::kv(self.channel.clone())
            .put(request)
            .await
            .expect("a put");
        answer.into_inner().header.unwrap_or_default().revision
    }

    pub fn metric(&self, name: &str) -> u64 {
        let all = self.http("GET /metrics HTTP/1.0", "");
        let value = all
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.expect("such a metric")
    }

    /// Sends an HTTP/1.0 request, and returns the complete response.
    pub fn http(&self, head: &str, body: &str) -> String {
        std::io::read_to_string(self.send(head, body)).expect("an answer")
    }

    pub fn send(&self, head: &str, body: &str) -> std::net::TcpStream {
        let mut socket =
            std::net::TcpStream::connect(self.node.client_addrs()[0]).expect("the node listens");
        socket
            .set_read_timeout(Some(PATIENCE))
            .expect("an open socket");
        write!(
            socket,
            "{head}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("an open socket");
        socket
    }
}

const PATIENCE: Duration = Duration::from_secs(60);

pub async fn next<T>(stream: &mut tonic::Streaming<T>) -> T {
    let message = tokio::time::timeout(PATIENCE, stream.message()).await;
    message
        .expect("a message in time")
        .expect("no error")
        .expect("an open stream")
}

pub async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    wait::until_async(what, PATIENCE, holds)
        .await
        .expect("the condition holds in time");
}

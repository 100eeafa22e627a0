//! Tests a full node at its quota, over the network.
//!
//! The space that deletes and compaction free is writable again without a restart or another
//! command.

use crate::test_node;
use quorate_api::client;
use quorate_api::etcdserverpb as pb;
use quorate_node::Node;
use quorate_node::config::HotSettings;
use quorate_support::wait;
use std::time::Duration;
use tempfile::TempDir;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

/// How long the freed space may take to become writable.
const PATIENCE: Duration = Duration::from_secs(30);
/// The quota is far smaller than a log segment, so no segment is rewritten in these tests.
const QUOTA_BYTES: u64 = 100_000;

type Client = pb::kv_client::KvClient<Channel>;

async fn full_node(data: &TempDir) -> (Node, Client) {
    let hot = HotSettings {
        quota_backend_bytes: Some(QUOTA_BYTES),
        ..HotSettings::default()
    };
    let node = test_node::start(data, hot).await;
    let endpoint = Endpoint::from_shared(format!("http://{}", node.client_addrs()[0]));
    let channel = endpoint.expect("an address").connect().await;
    let mut client = client::kv(channel.expect("the node listens"));
    let refused = loop {
        if let Err(refused) = put(&mut client).await {
            break refused;
        }
    };
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    (node, client)
}

/// Overwrites the same key, so that all values but the latest are history.
async fn put(client: &mut Client) -> Result<(), tonic::Status> {
    let request = pb::PutRequest {
        key: "a".into(),
        value: vec![b'x'; 10_000].into(),
        ..pb::PutRequest::default()
    };
    client.put(request).await.map(|_| ())
}

#[tokio::test]
async fn full_store_accepts_writes_again_after_a_compaction() {
    let data = TempDir::new().expect("room for a directory");
    let (node, mut client) = full_node(&data).await;
    let delete = pb::DeleteRangeRequest {
        key: "a".into(),
        ..pb::DeleteRangeRequest::default()
    };
    let deleted = client.delete_range(delete).await;
    let header = deleted
        .expect("a deletion needs no room")
        .into_inner()
        .header;
    let compact = pb::CompactionRequest {
        revision: header.expect("every answer has one").revision,
        physical: true,
    };
    let compacted = client.compact(compact).await;
    compacted.expect("a compaction needs no room");
    let written = async || put(&mut client).await.is_ok();
    let waited = wait::until_async("a write", PATIENCE, written).await;
    waited.expect("nearly nothing is in use");
    node.stop().await;
}

#[tokio::test]
async fn compaction_at_a_range_deletion_frees_its_space() {
    let lone = crate::test_node::TestNode::new().await;
    let revision = lone.put("a", 1 << 20, 0).await + 1;
    crate::watches::delete_all(&lone).await;
    let compact = pb::CompactionRequest {
        revision,
        physical: true,
    };
    client::kv(lone.channel.clone())
        .compact(compact)
        .await
        .unwrap();
    let in_use = "etcd_mvcc_db_total_size_in_use_in_bytes";
    assert!(lone.metric(in_use) < 10_000);
    assert!(lone.restarted().await.metric(in_use) < 10_000);
}

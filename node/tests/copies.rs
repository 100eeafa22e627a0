//! Tests the limits on the values that `ignore_value` puts copy.

use crate::test_node::{TestNode, until};
use futures_util::future::join_all;
use quorate_kv::{Put, Txn, TxnOp};
use quorate_node::client::{Bootstrap, Caller, Terms};
use quorate_node::embed::{Code, Status};
use quorate_node::{Node, NodeConfig, NodeOptions};
use std::ops::Range;
use tempfile::TempDir;

const IN_USE: &str = "etcd_mvcc_db_total_size_in_use_in_bytes";

async fn fill(lone: &TestNode, keys: usize, value_bytes: usize) {
    for number in 0..keys {
        lone.put(&number.to_string(), value_bytes, 0).await;
    }
}

fn copy_of(number: usize) -> Put {
    Put {
        ignore_value: true,
        ..Put::new(number.to_string(), "")
    }
}

/// Copies the values of these keys in one transaction, with a nested transaction for each.
async fn copy(lone: &TestNode, keys: Range<usize>) -> Result<(), Status> {
    let txn = |success| Txn {
        success,
        ..Txn::default()
    };
    let nested = keys.map(|number| TxnOp::Txn(txn(vec![TxnOp::Put(copy_of(number))])));
    let client = lone.node.client(Caller::UNKNOWN);
    let call = client.call(Terms::default());
    call.txn(txn(nested.collect())).await.map(drop)
}

async fn with_quota(quota_bytes: u64) -> TestNode {
    let configure = |config: &mut NodeConfig| {
        config.hot.quota_backend_bytes = Some(quota_bytes);
        config.quota_alarm = true;
    };
    TestNode::configured(TempDir::new().expect("room for a directory"), configure).await
}

#[tokio::test]
async fn copies_beyond_the_quota_are_rejected_and_smaller_writes_continue() {
    let lone = with_quota(700_000).await;
    fill(&lone, 6, 100_000).await;
    let rejected = copy(&lone, 0..6).await.unwrap_err();
    assert_eq!(rejected.code, Code::ResourceExhausted);
    assert!(rejected.message.contains("ignore_value"), "{rejected}");
    assert!(lone.metric(IN_USE) < 700_000);
    lone.put("small", 1000, 0).await;
}

#[tokio::test]
async fn concurrent_copies_do_not_exceed_the_quota_together() {
    let lone = with_quota(1_000_000).await;
    fill(&lone, 1, 100_000).await;
    let client = lone.node.client(Caller::UNKNOWN);
    let puts = (0..200).map(|_| client.call(Terms::default()).put(copy_of(0)));
    let accepted = join_all(puts).await.iter().flatten().count();
    assert!((1..=8).contains(&accepted), "{accepted}");
}

#[tokio::test]
async fn canceled_copies_still_count_toward_the_quota() {
    let lone = with_quota(1_000_000).await;
    fill(&lone, 1, 100_000).await;
    let client = lone.node.client(Caller::UNKNOWN);
    // Cancel each put after a growing number of polls, so that some have been proposed by then.
    for polls in (1..=4).cycle().take(400) {
        let mut put = Box::pin(client.call(Terms::default()).put(copy_of(0)));
        for _ in 0..polls {
            if futures_util::FutureExt::now_or_never(&mut put).is_some() {
                break;
            }
            tokio::task::yield_now().await;
        }
    }
    let call = client.call(Terms::default());
    // This put is rejected if the quota is full. Either way, it follows the earlier ones.
    drop(call.put(copy_of(0)).await);
    assert!(lone.metric(IN_USE) <= 1_000_000, "{}", lone.metric(IN_USE));
}

/// Starts a member with the smallest memory limit and 50 MB of values, at this feature level.
async fn small_member(level: u32) -> TestNode {
    let data = TempDir::new().expect("room for a directory");
    let mut options = NodeOptions::from(NodeConfig::managed("lone", data.path().join("data")));
    options.config.max_feature_level = Some(level);
    options.memory_limit = Some(128 << 20);
    let node = Node::start_with(options).expect("a free port");
    let bootstrap = Bootstrap {
        cluster_uuid: [7; 16],
        member_id: 1,
        peer_urls: Vec::new(),
    };
    let client = node.client(Caller::NODE);
    let call = client.call(Terms::default());
    call.bootstrap(bootstrap)
        .await
        .expect("the directory is empty");
    let has_risen = async || {
        let levels = call.raise_feature_level().await;
        levels.is_ok_and(|(_, current)| current.0 == level)
    };
    until("the feature level to rise", has_risen).await;
    let lone = TestNode::of(node, data).await;
    fill(&lone, 50, 1_000_000).await;
    lone
}

#[tokio::test]
async fn copies_must_fit_in_memory_only_while_an_older_version_may_apply_them() {
    let lone = small_member(4).await;
    let rejected = copy(&lone, 0..50).await.unwrap_err();
    assert!(rejected.message.contains("feature level 5"), "{rejected}");
    copy(&lone, 0..5).await.unwrap();
    copy(&small_member(5).await, 0..50).await.unwrap();
}

//! Tests that a full node records the time and author of each revision, through the embedding API.

use crate::test_node;
use quorate_base::env::Clock;
use quorate_base::env::real::SystemClock;
use quorate_node::NodeConfig;
use quorate_node::client::{Caller, Identity, KeyChange, Put, Terms};
use tempfile::TempDir;

/// Makes a put as alice, and returns its entry in the key's history.
async fn put_by_alice(config: NodeConfig) -> KeyChange {
    let node = test_node::start_as(config).await;
    let client = node.client(alice());
    let put = Put {
        key: "a".into(),
        value: "1".into(),
        ..Put::default()
    };
    let written = client.call(Terms::default()).put(put).await;
    written.expect("the only voter leads");
    let changes = client.call(Terms::default()).changes("a".into(), 10).await;
    node.stop().await;
    changes.expect("it was written").0.remove(0)
}

fn alice() -> Caller {
    Caller {
        identity: Identity::Certificate("alice".into()),
        address: None,
    }
}

#[tokio::test]
async fn revision_records_its_time_and_author() {
    let data = TempDir::new().expect("room for a directory");
    let clock = SystemClock::new();
    let before_ms = clock.unix_ms();
    let change = put_by_alice(NodeConfig::managed("lone", data.path().join("data"))).await;
    assert!((before_ms..=clock.unix_ms()).contains(&change.unix_ms));
    assert_eq!(change.author, alice());
}

#[tokio::test]
async fn revision_author_is_not_recorded_when_history_authors_is_off() {
    let data = TempDir::new().expect("room for a directory");
    let config = NodeConfig {
        history_authors: false,
        ..NodeConfig::managed("lone", data.path().join("data"))
    };
    assert_eq!(put_by_alice(config).await.author, Caller::UNKNOWN);
}

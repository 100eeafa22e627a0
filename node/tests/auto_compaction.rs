//! Tests auto-compaction on a full node with the system clock.
//!
//! The compactor thread receives its settings at startup and at runtime, and exits with the node.

use crate::test_node;
use quorate_node::Node;
use quorate_node::client::{Caller, Interval, Put, RangeRequest, Revision, Terms};
use quorate_node::config::{AutoCompaction, HotSettings};
use quorate_support::wait;
use std::time::Duration;
use tempfile::TempDir;

/// The timeout for each step of a test.
const PATIENCE: Duration = Duration::from_secs(30);

const SECOND: AutoCompaction = AutoCompaction::Periodic {
    retention_ms: 1_000,
};

/// Sets a periodic retention by replacing the settings file atomically.
fn ask(data: &TempDir, retention: &str) {
    let new = data.path().join("new");
    let text = format!("auto-compaction-mode=periodic\nauto-compaction-retention={retention}\n");
    std::fs::write(&new, text).expect("room for a file");
    std::fs::rename(new, data.path().join("settings")).expect("the same directory");
}

async fn node(data: &TempDir, auto_compaction: AutoCompaction) -> Node {
    let hot = HotSettings {
        auto_compaction,
        ..HotSettings::default()
    };
    test_node::start(data, hot).await
}

/// Writes once; returns the revision.
async fn write(node: &Node) -> i64 {
    let put = Put {
        key: "a".into(),
        value: "1".into(),
        ..Put::default()
    };
    let client = node.client(Caller::UNKNOWN);
    let written = client.call(Terms::default()).put(put).await;
    written.expect("a lone member leads").0.0
}

/// Writes a key, and waits until all earlier revisions are compacted.
async fn write_until_compacted(node: &Node) {
    let revision = write(node).await;
    let compacted = async || !can_read(node, revision - 1).await;
    let waited = wait::until_async("a compaction", PATIENCE, compacted).await;
    waited.expect("the revision is older than a second");
    assert!(can_read(node, revision).await);
}

async fn can_read(node: &Node, revision: i64) -> bool {
    let request = RangeRequest {
        revision: Revision(revision),
        ..RangeRequest::new(Interval::Key("a".into()))
    };
    let client = node.client(Caller::UNKNOWN);
    let call = client.call(Terms::default());
    call.range(request, |_, _| ()).await.is_ok()
}

#[tokio::test]
async fn auto_compaction_uses_the_startup_settings() {
    let data = TempDir::new().expect("room for a directory");
    let node = node(&data, SECOND).await;
    write_until_compacted(&node).await;
    write_until_compacted(&node).await;
    node.stop().await;
}

#[tokio::test]
async fn auto_compaction_follows_changed_settings() {
    let data = TempDir::new().expect("room for a directory");
    ask(&data, "0");
    let node = node(&data, AutoCompaction::Off).await;
    write(&node).await;
    ask(&data, "1s");
    write_until_compacted(&node).await;
    ask(&data, "1h");
    let revision = write(&node).await;
    ask(&data, "1s");
    write_until_compacted(&node).await;
    assert!(write(&node).await > revision);
    // A compactor that is waiting for an hour must not delay the shutdown.
    ask(&data, "1h");
    node.stop().await;
}

//! Tests the embedded store and its examples.

#[path = "../examples/counter.rs"]
mod counter;
#[path = "../examples/registry.rs"]
mod registry;

use quorate_node::embed::{Store, Update};
use std::time::Duration;
use tempfile::TempDir;

async fn open(dir: &TempDir) -> Store {
    let mut store = Store::open(dir.path().join("data")).expect("a free directory");
    store.ready().await.expect("it elects itself");
    store
}

#[test]
fn embedding_examples_run_successfully() {
    registry::main().unwrap();
    counter::main().unwrap();
}

#[tokio::test]
async fn watcher_relists_after_missing_compacted_revisions() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let mut watcher = store.watch("");
    assert_eq!(watcher.next().await, Ok(Update::All(Vec::new())));
    store.put("a", "1").await.unwrap();
    store
        .compact(store.put("a", "2").await.unwrap())
        .await
        .unwrap();
    assert_eq!(watcher.next().await, store.list("").await.map(Update::All));
    assert_eq!(store.delete("a").await, Ok(true));
    let update = watcher.next().await.unwrap();
    assert!(
        matches!(&update, Update::Changes(events) if events[0].is_deletion()),
        "{update:?}"
    );
    store.close().await;
    assert!(watcher.next().await.is_err());
}

#[tokio::test]
async fn closing_an_embedded_store_keeps_keys_and_reports_its_lease_lost() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    store.put("a", "1").await.unwrap();
    let lease = store.lease(Duration::from_secs(2)).await.unwrap();
    store.close().await;
    lease.lost().await;
    assert_eq!(open(&dir).await.get("a").await.unwrap().unwrap().value, "1");
}

#[tokio::test]
async fn a_lock_is_lost_when_its_key_is_deleted() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let lock = store.lock("lock", Duration::from_secs(600)).await.unwrap();
    let key = store.list("lock/").await.unwrap().remove(0).key;
    let lost = tokio::time::timeout(Duration::from_secs(60), lock.lost());
    let (lost, deleted) = tokio::join!(lost, store.delete(key));
    assert_eq!((lost, deleted), (Ok(()), Ok(true)));
}

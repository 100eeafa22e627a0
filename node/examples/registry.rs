//! A worker registry in one process. Each worker is listed for as long as it holds its lease.
//!
//! `cargo run -p quorate-node --example registry`

use quorate_node::embed::{Store, Update};
use std::time::Duration;

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let mut store = Store::open(dir.path().join("data"))?;
    store.ready().await?;

    let lease = store.lease(Duration::from_secs(10)).await?;
    lease.put("workers/7", "10.0.0.7").await?;

    let mut workers = store.watch("workers/");
    if let Update::All(all) = workers.next().await? {
        println!("{:?} is at {:?}", all[0].key, all[0].value);
    }

    drop(lease);
    if let Update::Changes(events) = workers.next().await? {
        println!("{:?} has left", events[0].kv.key);
    }
    assert_eq!(store.list("workers/").await?, []);
    store.close().await;
    Ok(())
}

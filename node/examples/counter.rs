//! Three members increment a counter under a lock, and continue after one of them has left.
//!
//! `cargo run -p quorate-node --example counter`

use futures_util::future::try_join_all;
use quorate_node::embed::{Put, Status, Store, Txn, TxnOp};
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let addresses = free_addresses()?;
    // In real life, each of these is on a machine of its own.
    let mut members = Vec::new();
    for own in &addresses {
        members.push(Store::join(
            dir.path().join(own.to_string()),
            *own,
            &addresses,
        )?);
    }
    try_join_all(members.iter_mut().map(Store::ready)).await?;
    try_join_all(members.iter().map(count)).await?;

    members.remove(0).close().await;
    // A read waits for the next leader.
    try_join_all(members.iter().map(|member| member.get("count"))).await?;
    try_join_all(members.iter().map(count)).await?;

    let total = members[0].get("count").await?.map(|found| found.value[0]);
    assert_eq!(total, Some(5));
    println!("counted to 5");
    Ok(())
}

async fn count(store: &Store) -> Result<(), Status> {
    let lock = store.lock("counting", Duration::from_secs(30)).await?;
    let before = store.get("count").await?.map_or(0, |found| found.value[0]);
    let increment = Txn {
        compare: vec![lock.is_held()],
        success: vec![TxnOp::Put(Put::new("count", vec![before + 1]))],
        failure: Vec::new(),
    };
    if !store.txn(increment).await?.succeeded {
        println!("the lock was lost, so nothing was written");
    }
    lock.release().await
}

fn free_addresses() -> std::io::Result<Vec<SocketAddr>> {
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.9:0"));
    listeners.into_iter().map(|it| it?.local_addr()).collect()
}

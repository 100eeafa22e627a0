//! Uses Quorate from Rust with this crate's client: `cargo run -p quorate-api --example client`

use quorate_api::client::{Client, Error, KeyRange};
use quorate_api::etcdserverpb::WatchCreateRequest;
use std::time::Duration;

const KEY: &str = "examples/rust/greeting";
const TTL: Duration = Duration::from_secs(10);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let client = Client::at(&std::env::var("ENDPOINT").unwrap_or("localhost:2379".into()))?;

    client.set(KEY, "hello").await?;
    let seen = client.get(KEY.as_bytes()).await?.unwrap_or_default();
    println!("read: {}", seen.value.escape_ascii());

    // Write only if the key has not changed since we read it.
    let swap = || client.compare_and_set(KEY, seen.mod_revision, "hello, world");
    println!("swapped: {}", swap().await?.is_some());
    println!("swapped again: {}", swap().await?.is_some());

    // Start the watch right after the revision that we read, so that it misses no change.
    let create = WatchCreateRequest {
        key: KEY.into(),
        start_revision: seen.mod_revision + 1,
        ..Default::default()
    };
    let mut watch = client.watch(create).await?;
    for changed in watch.next().await?.into_iter().filter_map(|event| event.kv) {
        println!("watched: {}", changed.value.escape_ascii());
    }

    // The keys of a session are deleted when it is closed, or when its lease expires.
    let session = client.session(TTL).await?;
    session.set(KEY, "for now").await?;
    session.close().await?;
    let request = KeyRange::one(KEY.as_bytes()).request();
    println!(
        "keys after the lease: {}",
        client.range(request).await?.count
    );

    // This write fails if the lock was lost in the meantime.
    let lock = client.lock("examples/rust/lock", TTL).await?;
    lock.set(KEY, "guarded").await?;
    println!("fencing token: {}", lock.token());
    lock.release().await
}

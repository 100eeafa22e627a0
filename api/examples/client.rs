//! Uses Quorate from Rust with this crate's client: `cargo run -p quorate-api --example client`

use quorate_api::client::{self, Client, KeyRange, Options};
use quorate_api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestOp, TxnRequest,
    WatchCreateRequest,
};

const KEY: &str = "examples/rust/greeting";

fn put(value: &'static str, lease: i64) -> PutRequest {
    PutRequest {
        key: KEY.into(),
        value: value.into(),
        lease,
        ..Default::default()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::new(&Options {
        endpoints: vec![std::env::var("ENDPOINT").unwrap_or("localhost:2379".into())],
        ..Options::default()
    })?;

    client.put(put("hello", 0)).await?;
    let seen = client.get(KEY.as_bytes()).await?.unwrap_or_default();
    println!("read: {}", seen.value.escape_ascii());

    // Write only if the key has not changed since we read it.
    let unchanged = Compare {
        key: KEY.into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(seen.mod_revision)),
        ..Default::default()
    };
    let request = Some(Request::RequestPut(put("hello, world", 0)));
    let swap = TxnRequest {
        compare: vec![unchanged],
        success: vec![RequestOp { request }],
        failure: vec![],
    };
    println!("swapped: {}", client.txn(swap.clone()).await?.succeeded);
    println!("swapped again: {}", client.txn(swap).await?.succeeded);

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

    // A key with a lease is deleted when the lease expires or is revoked.
    let request = LeaseGrantRequest { ttl: 60, id: 0 };
    let grant = async |connection| client::lease(connection).lease_grant(request).await;
    let id = client.mutate(grant).await?.id;
    client.put(put("for now", id)).await?;
    let request = LeaseRevokeRequest { id };
    let revoke = async |connection| client::lease(connection).lease_revoke(request).await;
    client.mutate(revoke).await?;
    let left = client
        .range(KeyRange::one(KEY.as_bytes()).request())
        .await?;
    println!("keys after the lease: {}", left.count);
    Ok(())
}

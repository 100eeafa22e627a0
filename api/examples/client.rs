//! Uses Quorate from Rust with this crate's client: `cargo run -p quorate-api --example client`

use quorate_api::client;
use quorate_api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest, WatchCreateRequest, WatchRequest,
};
use tonic::codegen::tokio_stream;
use tonic::transport::Endpoint;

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
    let endpoint = std::env::var("ENDPOINT").unwrap_or("localhost:2379".into());
    let channel = Endpoint::from_shared(format!("http://{endpoint}"))?
        .connect()
        .await?;
    let mut kv = client::kv(channel.clone());
    let get = RangeRequest {
        key: KEY.into(),
        ..Default::default()
    };

    kv.put(put("hello", 0)).await?;
    let seen = kv.range(get.clone()).await?.into_inner().kvs.remove(0);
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
    println!(
        "swapped: {}",
        kv.txn(swap.clone()).await?.get_ref().succeeded
    );
    println!("swapped again: {}", kv.txn(swap).await?.get_ref().succeeded);

    // Start the watch right after the revision that we read, so that it misses no change.
    let create = WatchCreateRequest {
        key: KEY.into(),
        start_revision: seen.mod_revision + 1,
        ..Default::default()
    };
    let requests = tokio_stream::once(WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    });
    let mut changes = client::watch(channel.clone())
        .watch(requests)
        .await?
        .into_inner();
    while let Some(mut response) = changes.message().await? {
        if let Some(changed) = response.events.pop().and_then(|event| event.kv) {
            println!("watched: {}", changed.value.escape_ascii());
            break;
        }
    }

    // A key with a lease is deleted when the lease expires or is revoked.
    let mut leases = client::lease(channel);
    let id = leases
        .lease_grant(LeaseGrantRequest { ttl: 60, id: 0 })
        .await?
        .get_ref()
        .id;
    kv.put(put("for now", id)).await?;
    leases.lease_revoke(LeaseRevokeRequest { id }).await?;
    println!(
        "keys after the lease: {}",
        kv.range(get).await?.get_ref().count
    );
    Ok(())
}

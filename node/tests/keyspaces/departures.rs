//! Tests that the streams of a client end when it joins or leaves a keyspace.

use super::Pool;
use super::limits::as_shop;
use crate::test_node::next;
use futures_util::{StreamExt as _, stream};
use quorate_api::{client, etcdserverpb as pb};
use serde_json::{Value, json};
use std::time::Duration;

fn step(pool: &Pool, mut body: Value) {
    (body["name"], body["move_id"]) = (json!("shop"), json!(7));
    body["generation"] = pool.keyspace("shop")["generation"].take();
    pool.ok(&pool.root, "keyspace/move", body);
}

async fn watch(pool: &Pool, key: &'static str) -> tonic::Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest {
        key: key.into(),
        ..Default::default()
    };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let requests = stream::iter([pb::WatchRequest { request_union }]).chain(stream::pending());
    let mut watches = client::watch(pool.lone.channel.clone());
    let mut responses = watches
        .watch(as_shop(pool, requests))
        .await
        .expect("it opens")
        .into_inner();
    assert!(!next(&mut responses).await.canceled);
    responses
}

async fn end<T: std::fmt::Debug>(stream: &mut tonic::Streaming<T>) -> String {
    let message = tokio::time::timeout(Duration::from_secs(60), stream.message()).await;
    message
        .expect("the stream ends")
        .expect_err("it fails")
        .message()
        .to_owned()
}

#[tokio::test]
async fn idle_client_is_redirected_after_its_moved_keyspace_is_removed() {
    let pool = Pool::new().await;
    pool.ok(&pool.shop, "lease/grant", json!({"ID": 1, "TTL": 600}));
    let requests = stream::iter([pb::LeaseKeepAliveRequest { id: 1 }]).chain(stream::pending());
    let mut leases = client::lease(pool.lone.channel.clone());
    let mut renewals = leases
        .lease_keep_alive(as_shop(&pool, requests))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(next(&mut renewals).await.ttl, 600);
    step(&pool, json!({"freeze": {}}));
    step(
        &pool,
        json!({"seal": {"below_revision": 1000, "endpoints": ["http://there:2379"]}}),
    );
    assert!(end(&mut renewals).await.contains("has moved"));

    let generation = pool.keyspace("shop")["generation"].take();
    pool.ok(
        &pool.root,
        "keyspace/remove",
        json!({"name": "shop", "generation": generation}),
    );
    assert!(
        pool.put(&pool.shop, "a", "")
            .ends_with("connect to http://there:2379")
    );
    let listed = pool.ok(&pool.root, "keyspace/list", json!({"name": "shop"}));
    assert_eq!(listed["tombstones"][0]["move_id"], "7");
}

#[tokio::test]
async fn an_idle_watch_ends_when_its_client_joins_or_leaves_a_keyspace() {
    let mut pool = Pool::new().await;
    pool.ok(
        &pool.root,
        "auth/user/add",
        json!({"name": "late", "password": "late"}),
    );
    pool.ok(
        &pool.root,
        "auth/user/grant",
        json!({"user": "late", "role": "root"}),
    );
    let login = pool.ok(
        "",
        "auth/authenticate",
        json!({"name": "late", "password": "late"}),
    );
    login["token"].as_str().unwrap().clone_into(&mut pool.shop);
    let mut unconfined = watch(&pool, "keyspaces/shop0/a").await;
    pool.save("late", json!({}));
    assert!(
        end(&mut unconfined)
            .await
            .contains("keyspace of this client has changed")
    );

    let mut confined = watch(&pool, "a").await;
    let generation = pool.keyspace("late")["generation"].take();
    pool.ok(
        &pool.root,
        "keyspace/set",
        json!({"name": "late", "generation": generation}),
    );
    assert!(
        end(&mut confined)
            .await
            .contains("keyspace of this client has changed")
    );
    assert!(pool.put(&pool.shop, "a", "").contains("permission denied"));
}

#[tokio::test]
async fn watch_events_over_the_rate_limit_are_delayed_and_not_lost() {
    let pool = Pool::new().await;
    pool.save("shop", json!({"requests_per_second": 1}));
    let mut events = watch(&pool, "a").await;
    // This 1 MiB event uses up 16 seconds of the rate limit, so the next event is delayed.
    assert_eq!(
        pool.put(&pool.root, "keyspaces/shop/a", vec![0; 1 << 20]),
        ""
    );
    assert_eq!(next(&mut events).await.events.len(), 1);
    assert_eq!(pool.put(&pool.root, "keyspaces/shop/a", "later"), "");
    let early = tokio::time::timeout(Duration::from_millis(300), events.message()).await;
    assert!(early.is_err(), "{early:?}");
    // Creating a watcher still succeeds while the rate limit delays events.
    drop(watch(&pool, "b").await);
    pool.save("shop", json!({}));
    assert_eq!(
        next(&mut events).await.events[0].kv.as_ref().unwrap().value,
        "later"
    );
}

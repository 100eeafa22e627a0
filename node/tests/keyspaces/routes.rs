//! Tests how one partition follows its routing table.

use super::{Pool, encoded};
use crate::test_node::{next, until};
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::routes::is_transient;
use quorate_api::{client, etcdserverpb as pb};
use serde_json::{Value, json};

impl Pool {
    /// Prepares or commits a routing table that gives `prefix` to another partition. Returns the
    /// error.
    fn route(&self, prefix: &str, commit: bool) -> Value {
        let partitions = json!([
            {"name": "main", "endpoints": ["http://main:2379"]},
            {"name": "orders", "endpoints": ["http://orders:2379"], "prefixes": [encoded(prefix)]},
        ]);
        let routes =
            json!({"routes": {"partition": "main", "partitions": partitions}, "commit": commit});
        let shop = self.keyspace("shop");
        let body = json!({"name": "shop", "generation": shop["generation"], "settings": shop["settings"], "routes": routes});
        self.post(&self.root, "keyspace/set", body)["message"].take()
    }

    async fn routed() -> Self {
        let pool = Self::new().await;
        assert_eq!(
            [false, true].map(|commit| pool.route("orders/", commit)),
            [Value::Null, Value::Null]
        );
        pool
    }
}

#[tokio::test]
async fn a_request_for_another_partition_is_rejected_and_nothing_is_stored() {
    let pool = Pool::routed().await;
    let elsewhere = "quorate: this key belongs to partition orders; connect to http://orders:2379";
    assert_eq!(pool.put(&pool.shop, "orders/1", "x"), elsewhere);
    let range = |key: &str, end: &str| json!({"key": encoded(key), "range_end": encoded(end)});
    let put = |key: &str| json!({"request_put": {"key": encoded(key)}});
    let nested = json!({"success": [put("a")], "failure": [{"request_txn": {"success": [put("orders/1")]}}]});
    for (path, body, message) in [
        ("kv/range", range("orders/", "orders0"), elsewhere),
        (
            "kv/range",
            range("\0", "\0"),
            "spans the partitions main, orders",
        ),
        (
            "kv/deleterange",
            range("a", "orders/a"),
            "spans the partitions",
        ),
        ("kv/txn", nested, "spans the partitions"),
        (
            "kv/txn",
            json!({"compare": [range("orders/1", "")]}),
            elsewhere,
        ),
    ] {
        let answer = pool.post(&pool.shop, path, body);
        assert!(
            answer["message"]
                .as_str()
                .is_some_and(|it| it.contains(message)),
            "{path}: {answer}"
        );
    }
    for own in [range("\0", "orders/"), range("orders0", "\0")] {
        pool.ok(&pool.shop, "kv/range", own);
    }
    for route in [
        "PUT /key/orders/1?ttl=60",
        "GET /key?prefix=orders/",
        "GET /key/orders/é",
        "GET /watch/orders/1",
    ] {
        let answer = pool.lone.http(
            &format!("{route} HTTP/1.0\r\nAuthorization: {}", pool.shop),
            r#"{"value":"x"}"#,
        );
        let location = format!("location: http://orders:2379{}\r\n", &route[4..]);
        assert!(
            answer.starts_with("HTTP/1.0 307") && answer.contains(&location),
            "{answer}"
        );
    }
    let shop = pool.keyspace("shop");
    assert!(shop["keys"].is_null() && shop["leases"].is_null(), "{shop}");
    let members = pool.ok(&pool.shop, "cluster/member/list", json!({}));
    assert_eq!(
        members["members"][0]["clientURLs"],
        json!(["http://main:2379"])
    );
}

#[tokio::test]
async fn rerouting_requires_an_empty_prefix_and_serves_it_only_after_commit() {
    let pool = Pool::routed().await;
    assert_eq!(pool.put(&pool.shop, "carts/1", "x"), "");
    assert!(
        pool.route("carts/", false)
            .to_string()
            .contains("such as \\\"carts/1")
    );
    assert!(
        pool.route("users/", true)
            .to_string()
            .contains("must be prepared")
    );
    assert!(pool.route("users/", false).is_null());
    assert!(is_transient(&pool.put(&pool.shop, "users/1", "x")));
    // A routing change that gives `users/` back takes effect only once it is committed.
    assert!(pool.route("orders/", false).is_null());
    assert!(is_transient(&pool.put(&pool.shop, "users/1", "x")));
    assert!(pool.route("orders/", true).is_null());
    assert_eq!(pool.put(&pool.shop, "users/1", "x"), "");
}

#[tokio::test]
async fn rerouting_ends_an_idle_watch_and_keyspace_move_closes_its_connection() {
    let pool = Pool::routed().await;
    let create = pb::WatchCreateRequest {
        key: "users/1".into(),
        ..Default::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let mut request = tonic::Request::new(tokio_stream::once(pb::WatchRequest { request_union }));
    request
        .metadata_mut()
        .insert("token", pool.shop.parse().unwrap());
    let mut stream = client::watch(pool.lone.channel.clone())
        .watch(request)
        .await
        .unwrap()
        .into_inner();
    assert!(!next(&mut stream).await.canceled);
    assert!(pool.route("users/", false).is_null());
    assert_eq!(
        stream.message().await.unwrap_err().code(),
        tonic::Code::Unavailable
    );

    let generation = || pool.keyspace("shop")["generation"].take();
    for (step, body) in [
        ("freeze", json!({})),
        ("seal", json!({"below_revision": 1000})),
    ] {
        let body = json!({"name": "shop", "generation": generation(), "move_id": 1, step: body});
        pool.ok(&pool.root, "keyspace/move", body);
        assert!(is_transient(&pool.put(&pool.shop, "a", "x")), "{step}");
    }
    // The only open connection is the one that reads the metric.
    let is_closed = async || pool.lone.metric("quorate_server_connections") == 1;
    until("the tenant's connection to be closed", is_closed).await;
    assert!(
        pool.put(&pool.shop, "a", "x")
            .contains("has moved to another cluster")
    );
}

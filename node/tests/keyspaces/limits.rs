//! Tests that a keyspace's quota and rate limits stop its own clients and no others.

use super::{Pool, encoded};
use futures_util::future::join_all;
use quorate_api::{client, etcdserverpb as pb};
use serde_json::json;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

fn metric(pool: &Pool, family: &str, keyspace: &str) -> u64 {
    pool.lone.metric(&format!(
        "quorate_keyspace_{family}{{keyspace=\"{keyspace}\"}}"
    ))
}

fn as_shop<T>(pool: &Pool, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let token = pool.shop.parse().expect("a token is ASCII");
    request.metadata_mut().insert("token", token);
    request
}

/// Sends puts to different keys all at once, and returns how many have succeeded.
async fn flood(pool: &Pool, count: usize, value_bytes: usize, expected_error: &str) -> usize {
    let put = async |number: usize| {
        let request = as_shop(
            pool,
            pb::PutRequest {
                key: number.to_string().into(),
                value: vec![0; value_bytes].into(),
                ..Default::default()
            },
        );
        let result = client::kv(pool.lone.channel.clone()).put(request).await;
        result.inspect_err(|it| assert_eq!(it.message(), expected_error))
    };
    join_all((0..count).map(put)).await.iter().flatten().count()
}

#[tokio::test]
async fn a_full_keyspace_rejects_its_own_writes_until_it_deletes_keys() {
    let pool = Pool::new().await;
    pool.save("shop", json!({"quota_bytes": 100_000}));
    assert!(flood(&pool, 100, 10_000, NO_SPACE).await <= 9);
    let fits = |number: &usize| {
        pool.put(&pool.shop, &format!("k{number}"), [0; 10_000])
            .is_empty()
    };
    assert!((0..10).take_while(fits).count() < 10);
    assert_eq!(metric(&pool, "keys", "shop"), 9);
    assert_eq!(pool.put(&pool.shop, "more", [0; 10_000]), NO_SPACE);
    assert_eq!(pool.put(&pool.neighbor, "large", [0; 200_000]), "");
    assert!(pool.ok(&pool.shop, "maintenance/alarm", json!({}))["alarms"].is_null());

    let status = pool.ok(&pool.shop, "maintenance/status", json!({}));
    let bytes = metric(&pool, "bytes", "shop");
    assert!((90_000..100_000).contains(&bytes), "{bytes}");
    assert_eq!(
        (&status["dbSize"], &status["dbSizeQuota"]),
        (&json!(bytes.to_string()), &json!("100000"))
    );
    assert_eq!(metric(&pool, "quota_bytes", "shop"), 100_000);

    let all = json!({"key": encoded("\0"), "range_end": encoded("\0")});
    assert_eq!(pool.ok(&pool.shop, "kv/deleterange", all)["deleted"], "9");
    assert_eq!(metric(&pool, "bytes", "shop"), 0);
    assert_eq!(pool.put(&pool.shop, "more", [0; 10_000]), "");
}

#[tokio::test]
async fn a_rate_limit_rejects_a_flood_but_no_keep_alive_and_no_neighbor() {
    let pool = Pool::new().await;
    pool.ok(&pool.shop, "lease/grant", json!({"ID": 1, "TTL": 600}));
    for limit in [
        json!({"requests_per_second": 1}),
        json!({"write_bytes_per_second": 300}),
    ] {
        pool.save("shop", limit);
        let served = flood(&pool, 200, 44, "etcdserver: too many requests").await;
        assert!((2..100).contains(&served), "{served}");
    }
    assert!(metric(&pool, "throttled_total", "shop") > 200);

    pool.save("shop", json!({"requests_per_second": 1}));
    let before = metric(&pool, "throttled_total", "shop");
    for _ in 0..10 {
        let renewed = pool.ok(&pool.shop, "lease/keepalive", json!({"ID": 1}));
        assert_eq!(renewed["result"]["TTL"], "600");
        assert_eq!(pool.put(&pool.neighbor, "a", ""), "");
    }
    assert_eq!(metric(&pool, "throttled_total", "shop"), before);
    assert_eq!(metric(&pool, "throttled_total", "shop0"), 0);
    assert_eq!(metric(&pool, "requests_total", "shop0"), 10);
}

#[tokio::test]
async fn a_small_request_is_charged_for_the_value_that_it_reads_or_copies() {
    let pool = Pool::new().await;
    assert_eq!(pool.put(&pool.shop, "a", vec![0; 1 << 20]), "");
    let (key, keep) = (
        json!({"key": "YQ=="}),
        json!({"key": "YQ==", "ignore_value": true}),
    );
    for (limit, path, request) in [
        (json!({"write_bytes_per_second": 10_000}), "kv/put", keep),
        (json!({"requests_per_second": 1}), "kv/range", key),
    ] {
        pool.save("shop", limit);
        pool.ok(&pool.shop, path, request);
        assert_eq!(
            pool.put(&pool.shop, "b", ""),
            "etcdserver: too many requests"
        );
    }
}

#[tokio::test]
async fn concurrent_large_reads_are_limited_before_they_are_served() {
    let pool = Pool::new().await;
    for key in 0..4 {
        assert_eq!(
            pool.put(&pool.shop, &format!("a{key}"), vec![0; 900_000]),
            ""
        );
    }
    // All five requests fit into the burst, but one response takes the rate of eleven seconds.
    pool.save("shop", json!({"requests_per_second": 5}));
    let list = async |_| {
        let request = pb::RangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            ..Default::default()
        };
        let mut kv = client::kv(pool.lone.channel.clone());
        let result = kv.range(as_shop(&pool, request)).await;
        result.inspect_err(|it| assert_eq!(it.message(), "etcdserver: too many requests"))
    };
    assert_eq!(join_all((0..5).map(list)).await.iter().flatten().count(), 1);
}

#[tokio::test]
async fn the_metrics_of_a_keyspace_end_with_it() {
    let pool = Pool::new().await;
    assert_eq!(metric(&pool, "watchers", "shop0"), 0);
    let generation = pool.keyspace("shop0")["generation"].take();
    pool.ok(
        &pool.root,
        "keyspace/remove",
        json!({"name": "shop0", "generation": generation}),
    );
    assert!(
        !pool
            .lone
            .http("GET /metrics HTTP/1.0", "")
            .contains("shop0")
    );
}

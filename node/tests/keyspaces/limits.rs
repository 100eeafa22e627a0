//! Tests that a keyspace's quota and rate limits stop its own clients and no others.

use super::{Pool, encoded};
use crate::test_node::TestNode;
use futures_util::future::join_all;
use quorate_api::{client, etcdserverpb as pb};
use serde_json::json;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

fn metric(pool: &Pool, family: &str, keyspace: &str) -> u64 {
    pool.lone.metric(&format!(
        "quorate_keyspace_{family}{{keyspace=\"{keyspace}\"}}"
    ))
}

pub(super) fn as_shop<T>(pool: &Pool, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let token = pool.shop.parse().expect("a token is ASCII");
    request.metadata_mut().insert("token", token);
    request
}

/// Uses up the burst allowance, which the write rate limit grants beyond one second of its rate.
fn use_up_the_burst(pool: &Pool) {
    for _ in 0..2 {
        assert_eq!(pool.put(&pool.shop, "z", vec![0; (3 << 18) - 257]), "");
    }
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
async fn rate_limit_rejects_a_flood_but_spares_keep_alives_and_other_tenants() {
    let pool = Pool::new().await;
    pool.ok(&pool.shop, "lease/grant", json!({"ID": 1, "TTL": 600}));
    for limit in [
        json!({"requests_per_second": 1}),
        json!({"write_bytes_per_second": 300}),
    ] {
        let limits_bytes = limit["requests_per_second"].is_null();
        pool.save("shop", limit);
        if limits_bytes {
            use_up_the_burst(&pool);
        }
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
async fn rate_limit_counts_the_bytes_a_request_reads_copies_or_stores() {
    let pool = Pool::new().await;
    assert_eq!(pool.put(&pool.shop, "a", vec![0; 1 << 20]), "");
    let key = json!({"key": "YQ=="});
    let keep = json!({"key": "YQ==", "ignore_value": true});
    let compare = json!({"compare": [{"key": "YQ==", "target": "VALUE", "value": ""}]});
    let delete = json!({"key": encoded(vec![b'd'; 1 << 20])});
    for (limit, path, request) in [
        (json!({"write_bytes_per_second": 10_000}), "kv/put", keep),
        (json!({"requests_per_second": 1}), "kv/range", key),
        (
            json!({"write_bytes_per_second": 20_000}),
            "kv/deleterange",
            delete,
        ),
        (json!({"requests_per_second": 2}), "kv/txn", compare),
    ] {
        let limits_bytes = limit["requests_per_second"].is_null();
        pool.save("shop", limit);
        if limits_bytes {
            use_up_the_burst(&pool);
        }
        pool.ok(&pool.shop, path, request);
        assert_eq!(
            pool.put(&pool.shop, "b", ""),
            "etcdserver: too many requests"
        );
    }
}

#[tokio::test]
async fn concurrent_large_reads_are_rate_limited_before_they_are_served() {
    let pool = Pool::new().await;
    for key in 0..4 {
        assert_eq!(
            pool.put(&pool.shop, &format!("a{key}"), vec![0; 900_000]),
            ""
        );
    }
    // The limit admits five requests, but one 3.6 MB response uses up 11 seconds of it.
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
async fn removing_a_keyspace_removes_its_metrics() {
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

#[tokio::test]
async fn one_large_put_does_not_exhaust_a_keyspaces_write_rate_limit() {
    let pool = Pool::new().await;
    pool.save("shop", json!({"write_bytes_per_second": 256 << 10}));
    for bytes in [1_000_000, 1, 1, 1] {
        assert_eq!(pool.put(&pool.shop, "a", vec![0; bytes]), "");
    }
    assert_eq!(metric(&pool, "throttled_total", "shop"), 0);
}

#[tokio::test]
async fn nearly_full_cluster_rejects_writes_of_the_largest_keyspace_first() {
    let data = tempfile::tempdir().unwrap();
    let small = |config: &mut quorate_node::NodeConfig| {
        config.quota_alarm = true;
        config.hot.quota_backend_bytes = Some(4 << 20);
    };
    let pool = Pool::of(TestNode::configured(data, small).await).await;
    pool.save("shop", json!({"quota_bytes": 1 << 20}));
    for bytes in [100_000, 1000] {
        while pool.put(&pool.shop, "a", vec![0; bytes]).is_empty() {}
    }
    assert_eq!(pool.put(&pool.shop, "a", vec![0; 1000]), NO_SPACE);
    assert_eq!(pool.put(&pool.shop, "b", vec![0; 900_000]), NO_SPACE);
    assert_eq!(pool.put(&pool.neighbor, "a", vec![0; 200_000]), "");
    assert!(metric(&pool, "stored_bytes", "shop") > metric(&pool, "share_bytes", "shop"));
    assert!(
        pool.keyspace("shop")["full_reason"]
            .as_str()
            .unwrap()
            .contains("share")
    );
    assert!(pool.keyspace("shop0")["full_reason"].is_null());

    let revision =
        pool.ok(&pool.root, "maintenance/status", json!({}))["header"]["revision"].take();
    pool.ok(
        &pool.root,
        "kv/compaction",
        json!({"revision": revision, "physical": true}),
    );
    assert_eq!(pool.put(&pool.shop, "a", vec![0; 100_000]), "");
}

#[tokio::test]
async fn keyspace_quota_counts_the_values_that_a_request_copies() {
    let pool = Pool::new().await;
    pool.save("shop", json!({"quota_bytes": 100_000}));
    for key in ["a", "b"] {
        assert_eq!(pool.put(&pool.shop, key, vec![0; 30_000]), "");
    }
    let copy = |key| json!({"request_put": {"key": encoded(key), "ignore_value": true}});
    let both = json!({"success": [copy("a"), copy("b")]});
    assert_eq!(pool.post(&pool.shop, "kv/txn", both)["message"], NO_SPACE);
    pool.ok(&pool.shop, "kv/txn", json!({"success": [copy("a")]}));
}

#[tokio::test]
async fn keyspace_quota_limits_the_number_of_leases() {
    let pool = Pool::new().await;
    pool.save("shop", json!({"quota_bytes": 2048}));
    let is_granted =
        |_: &u32| pool.post(&pool.shop, "lease/grant", json!({"TTL": 600}))["error"].is_null();
    assert_eq!((0..10).filter(is_granted).count(), 4);
    assert_eq!(metric(&pool, "leases", "shop"), 4);
}

#[tokio::test]
async fn txn_size_limits_do_not_depend_on_another_keyspaces_data() {
    let pool = Pool::new().await;
    for token in [&pool.shop, &pool.neighbor] {
        assert_eq!(pool.put(token, "a", vec![0; 1 << 20]), "");
    }
    for _ in 0..80 {
        pool.ok(
            &pool.neighbor,
            "kv/put",
            json!({"key": "YQ==", "ignore_value": true}),
        );
    }
    let write = json!({"request_put": {"key": "Yg=="}});
    let ranges = vec![json!({"request_range": {"key": "YQ=="}}); 70];
    let compares = vec![json!({"key": "YQ==", "target": "VALUE", "result": "GREATER"}); 70];
    for (txn, why) in [
        (json!({"success": ranges}), "return more than"),
        (
            json!({"compare": compares, "success": [write]}),
            "read more than",
        ),
    ] {
        let message = pool.post(&pool.shop, "kv/txn", txn)["message"].to_string();
        assert!(message.contains(why), "{message}");
    }
}

#[tokio::test]
async fn deadline_that_a_rate_limit_uses_up_is_not_a_server_error() {
    let pool = Pool::new().await;
    pool.save("shop", json!({"requests_per_second": 1}));
    // A serializable read waits for nothing but the rate limit.
    let read = json!({"key": encoded("a"), "serializable": true}).to_string();
    let head = format!(
        "POST /v3/kv/range HTTP/1.0\r\nAuthorization: {}\r\ngrpc-timeout: 20m",
        pool.shop
    );
    let mut responses = (0..100).map(|_| pool.lone.http(&head, &read));
    assert!(responses.any(|response| response.contains("context deadline exceeded")));
    let labels = r#"grpc_method="Range",grpc_service="etcdserverpb.KV""#;
    let rejections = format!("quorate_server_keyspace_rejections_total{{{labels}}}");
    assert_eq!(pool.lone.metric(&rejections), 1);
}

#[tokio::test]
async fn deadline_of_a_keyspace_that_was_not_throttled_is_a_server_error() {
    let pool = Pool::new().await;
    pool.save("shop", json!({"requests_per_second": 1000}));
    let lock = json!({"name": encoded("a")});
    pool.ok(&pool.shop, "lock/lock", lock.clone());
    let head = format!(
        "POST /v3/lock/lock HTTP/1.0\r\nAuthorization: {}\r\ngrpc-timeout: 20m",
        pool.shop
    );
    let response = pool.lone.http(&head, &lock.to_string());
    assert!(response.contains("context deadline exceeded"), "{response}");
    let labels = r#"grpc_method="Lock",grpc_service="v3lockpb.Lock""#;
    let rejections = format!("quorate_server_keyspace_rejections_total{{{labels}}}");
    assert_eq!(pool.lone.metric(&rejections), 0);
}

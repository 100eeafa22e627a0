//! Tests browsing a store: children, search, leases, and the console's API.

use crate::auth::{guard, log_in, post};
use crate::test_node::TestNode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_api::client;
use quorate_api::etcdserverpb::{self as pb, request_op::Request};
use quorate_api::inspect::v1::{Child, ChildrenRequest, SearchRequest};
use quorate_node::config::Console;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tempfile::TempDir;

fn put(key: &[u8], value: &'static str) -> Request {
    Request::RequestPut(pb::PutRequest {
        key: key.to_vec().into(),
        value: value.into(),
        ..Default::default()
    })
}

/// Runs the requests in one transaction, and returns its revision.
async fn write(lone: &TestNode, all: impl IntoIterator<Item = Request>) -> i64 {
    let success = all
        .into_iter()
        .map(|it| pb::RequestOp { request: Some(it) })
        .collect();
    let answer = client::kv(lone.channel.clone())
        .txn(pb::TxnRequest {
            success,
            ..Default::default()
        })
        .await;
    answer
        .expect("a write")
        .into_inner()
        .header
        .unwrap_or_default()
        .revision
}

/// Returns the children from all pages, and the number of pages.
async fn children(lone: &TestNode, mut request: ChildrenRequest) -> (Vec<Child>, usize) {
    let mut all = Vec::new();
    for pages in 1.. {
        let page = client::inspect(lone.channel.clone())
            .children(request.clone())
            .await;
        let page = page.expect("a page").into_inner();
        all.extend(page.children);
        request.from = page.next;
        if request.from.is_empty() {
            return (all, pages);
        }
    }
    unreachable!("the keys have an end")
}

/// Computes the expected children naively, one key at a time.
fn expected(keys: &BTreeSet<Vec<u8>>, prefix: &[u8], delimiter: &[u8]) -> Vec<(Vec<u8>, u64)> {
    let mut counts = BTreeMap::new();
    for rest in keys.iter().filter_map(|key| key.strip_prefix(prefix)) {
        let at = rest.windows(delimiter.len()).position(|it| it == delimiter);
        let name = &rest[..at.map_or(rest.len(), |at| at + delimiter.len())];
        *counts.entry([prefix, name].concat()).or_default() += 1;
    }
    counts.into_iter().collect()
}

#[tokio::test]
async fn key_tree_listing_matches_a_model_at_every_revision_and_page_size() {
    let lone = TestNode::new().await;
    let mut keys = BTreeSet::new();
    let mut states = Vec::new();
    let mut random = 1_u64;
    let mut key = || {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        let letters =
            (0..=random >> 61).map(|at| b"/a\0\xff"[(random >> (20 + 2 * at) & 3) as usize]);
        Vec::from_iter(letters)
    };
    for _ in 0..8 {
        let new = BTreeSet::from_iter((0..120).map(|_| key()));
        let revision = write(&lone, new.iter().map(|key| put(key, "x"))).await;
        keys.extend(new);
        states.push((revision, keys.clone()));
        let [start, end] = [key(), key()].map(|it| [b"a", &it[..]].concat());
        keys.retain(|key| !(&start..&end).contains(&key));
        let delete = pb::DeleteRangeRequest {
            key: start.into(),
            range_end: end.into(),
            prev_kv: false,
        };
        states.push((
            write(&lone, [Request::RequestDeleteRange(delete)]).await,
            keys.clone(),
        ));
    }
    for (revision, keys) in &states {
        for (prefix, delimiter, limit) in [
            (&b""[..], &b"/"[..], 0),
            (b"a", b"/", 7),
            (b"\xff", b"\xff", 3),
            (b"/", b"a/", 50),
        ] {
            let request = ChildrenRequest {
                prefix: prefix.into(),
                delimiter: delimiter.into(),
                limit,
                revision: *revision,
                ..Default::default()
            };
            let (found, _) = children(&lone, request.clone()).await;
            let found = Vec::from_iter(found.iter().map(|it| (it.key.to_vec(), it.keys)));
            assert_eq!(found, expected(keys, prefix, delimiter), "{request:?}");
        }
    }
}

#[tokio::test]
async fn key_browsing_limits_the_number_of_keys_that_it_scans() {
    const KEYS: u64 = 120_000;
    let lone = TestNode::configured(TempDir::new().unwrap(), |config| {
        config.max_txn_ops = 10_000
    })
    .await;
    let empty = write(&lone, [put(b"z", "needle")]).await;
    let fill = async || {
        let mut revision = 0;
        for batch in 0..KEYS / 10_000 {
            let puts = (0..10_000).map(|at| put(format!("a/{batch:02}{at:04}").as_bytes(), ""));
            revision = write(&lone, puts).await;
        }
        revision
    };
    let full = fill().await;
    let at = async |revision| {
        children(
            &lone,
            ChildrenRequest {
                revision,
                ..Default::default()
            },
        )
        .await
    };
    let (now, pages) = at(0).await;
    assert_eq!((now[0].keys, now[0].is_partial, pages), (KEYS, false, 1));
    let (then, pages) = at(empty).await;
    assert_eq!((&then[..], pages), (&now[1..], 2));

    let mut search = SearchRequest {
        text: "needle".into(),
        in_values: true,
        ..Default::default()
    };
    let mut inspect = client::inspect(lone.channel.clone());
    let first = inspect.search(search.clone()).await.unwrap().into_inner();
    assert!(
        first.children.is_empty() && first.next.starts_with(b"a/00"),
        "{first:?}"
    );
    search.from = "a/119990".into();
    let last = inspect.search(search).await.unwrap().into_inner();
    assert_eq!((&last.children[..], last.next.len()), (&now[1..], 0));

    let delete = pb::DeleteRangeRequest {
        key: "a/".into(),
        range_end: "a0".into(),
        prev_kv: false,
    };
    write(&lone, [Request::RequestDeleteRange(delete)]).await;
    assert_eq!(at(0).await, (now[1..].to_vec(), 1));
    let (then, _) = at(full).await;
    assert_eq!((then[0].keys, then[0].is_partial), (KEYS, false));
    fill().await;
    let (then, _) = at(full).await;
    assert!(
        then[0].is_partial && then[0].keys < KEYS && then[1] == now[1],
        "{then:?}"
    );
}

#[tokio::test]
async fn listings_hide_keys_and_leases_that_the_user_may_not_read() {
    let lone = TestNode::new().await;
    for key in ["a/1", "c/1", "x/1"] {
        lone.put(key, 1, 0).await;
    }
    post(&lone, "", "lease/grant", &json!({"ID": 7, "TTL": 600}));
    for key in ["b/7", "d/7"] {
        lone.put(key, 1, 7).await;
    }
    guard(&lone);
    let ask = |user, path: &str, list: &str, field: &str| {
        let answer = post(
            &lone,
            &log_in(&lone, user),
            &format!("inspect/{path}"),
            &json!({}),
        );
        let texts = answer[list]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it[field].as_str().unwrap());
        let plain = |text: &str| {
            STANDARD
                .decode(text)
                .map_or(text.to_owned(), |it| it.escape_ascii().to_string())
        };
        Vec::from_iter(texts.map(plain)).join(" ")
    };
    for (path, list, field, of_root, of_ada) in [
        (
            "children",
            "children",
            "key",
            "a/ b b/ c/ d d/ x/",
            "a/ b b/ x/",
        ),
        (
            "search",
            "children",
            "key",
            "a/1 b b/7 c/1 d d/7 x/1",
            "a/1 b b/7 x/1",
        ),
        ("claims", "claims", "key", "b/7 d/7", "b/7"),
        ("leases", "leases", "id", "1 2 3 7", "2"),
    ] {
        assert_eq!(
            [
                ask("root", path, list, field),
                ask("ada", path, list, field)
            ],
            [of_root, of_ada],
            "{path}"
        );
    }
    // Ada may write `c` but read no key with this prefix, so the listing is empty.
    let whole = json!({"delimiter": STANDARD.encode("x"), "prefix": STANDARD.encode("c")});
    assert_eq!(
        post(&lone, &log_in(&lone, "ada"), "inspect/children", &whole)["children"],
        Value::Null
    );
}

#[tokio::test]
async fn read_only_console_rejects_writes_but_other_clients_can_write() {
    let lone = TestNode::configured(TempDir::new().unwrap(), |config| {
        config.hot.console = Console::ReadOnly
    })
    .await;
    post(&lone, "", "lease/grant", &json!({"ID": 7, "TTL": 600}));
    lone.put("a", 1, 7).await;
    let applied = || post(&lone, "", "maintenance/status", &json!({}))["raftAppliedIndex"].clone();
    let before = applied();
    let body = json!({
        "key": "YQ==", "name": "YWJj", "user": "u", "role": "r", "perm": {"key": "YQ=="}, "ID": 7, "lease": 7, "TTL": 9,
        "action": 1, "alarm": "NOSPACE", "revision": 2, "peerURLs": ["http://127.0.0.1:1"],
        "success": [{"request_txn": {"success": [{"request_put": {"key": "YQ=="}}]}}],
    });
    let routes: Value = serde_json::from_str(include_str!("../../docs/openapi.json")).unwrap();
    let paths = routes["paths"].as_object().unwrap().keys();
    let page = "HTTP/1.0\r\nHost: localhost\r\nOrigin: http://localhost";
    let mut refused = 0;
    // Skip watch and observe, which never end and only read.
    for path in paths
        .filter(|it| it.starts_with("/v3") && !it.ends_with("watch") && !it.ends_with("observe"))
    {
        for head in [
            format!("POST /console{path} HTTP/1.0"),
            format!("POST {path} {page}"),
        ] {
            refused += usize::from(lone.http(&head, &body.to_string()).contains("read-only"));
        }
    }
    for method in ["PUT", "DELETE"] {
        let answer = lone.http(&format!("{method} /key/a {page}"), r#"{"value":""}"#);
        assert!(answer.contains(" 403 "), "{answer}");
    }
    let mut grpc = tonic::Request::new(pb::PutRequest {
        key: "a".into(),
        ..Default::default()
    });
    let own = format!("http://{}", lone.node.client_addrs()[0]);
    grpc.metadata_mut().insert("origin", own.parse().unwrap());
    assert!(client::kv(lone.channel.clone()).put(grpc).await.is_err());
    assert!(refused > 50, "{refused} were refused");
    assert_eq!(applied(), before);
    assert!(
        lone.http("POST /console/v3/kv/range HTTP/1.0", r#"{"key":"YQ=="}"#)
            .contains("kvs")
    );
    assert!(
        lone.http("PUT /key/a HTTP/1.0", r#"{"value":""}"#)
            .contains(" 200 ")
    );
}

#[tokio::test]
async fn cross_site_link_may_open_the_console_page_but_no_other_route() {
    let lone = TestNode::new().await;
    let ask = |line: &str, host| {
        lone.http(
            &format!("{line} HTTP/1.0\r\nHost: {host}\r\nSec-Fetch-Site: cross-site"),
            "",
        )
    };
    let page = ask("GET /console/", "localhost");
    assert!(
        page.contains(" 200 ") && page.contains("default-src 'none'"),
        "{page}"
    );
    assert!(ask("GET /console/", "rebound.example").contains(" 421 "));
    for line in [
        "POST /console/v3/kv/range",
        "GET /console/v3/watch",
        "GET /children",
    ] {
        assert!(ask(line, "localhost").contains(" 403 "), "{line}");
    }
}

#[tokio::test]
async fn lease_paging_does_not_leak_ids_that_the_user_may_not_see() {
    let lone = TestNode::new().await;
    for id in 10..260 {
        post(&lone, "", "lease/grant", &json!({"ID": id, "TTL": 600}));
    }
    guard(&lone);
    let page = |user| post(&lone, &log_in(&lone, user), "inspect/leases", &json!({}));
    assert!(page("root")["next"].is_string());
    assert_eq!(page("ada")["next"], Value::Null);
}

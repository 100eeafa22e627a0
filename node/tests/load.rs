//! Tests which load is charged to whom, and who may see it.

use crate::auth::{guard, log_in, post};
use crate::test_node::{TestNode, until};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;
use quorate_kv::{Interval, RangeRequest};
use quorate_node::client::{Caller, Identity, Terms};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};

pub fn load(lone: &TestNode, token: &str) -> Value {
    post(lone, token, "inspect/load", &json!({}))
}

/// Returns the rows of a list that have this value in a field.
pub fn rows<'a>(list: &'a Value, field: &str, value: &str) -> Vec<&'a Value> {
    let all = list.as_array().into_iter().flatten();
    all.filter(|row| row[field].as_str().unwrap_or_default() == value)
        .collect()
}

/// Adds up one counter of one activity.
fn sum(rows: &[&Value], kind: &str, counter: &str) -> u64 {
    let activities = rows
        .iter()
        .flat_map(|row| self::rows(&row["activities"], "kind", kind));
    activities
        .filter_map(|it| it[counter].as_str()?.parse::<u64>().ok())
        .sum()
}

#[tokio::test]
async fn requests_are_charged_to_their_prefix_over_every_protocol() {
    let lone = TestNode::new().await;
    let revision = lone.put("app/a", 100_000, 0).await;
    let key = STANDARD.encode("app/a");
    let watch = json!({"create_request": {"key": key, "start_revision": revision}});
    let stream = lone.send("POST /v3/watch HTTP/1.0", &watch.to_string());
    assert!(
        BufReader::new(stream)
            .lines()
            .any(|line| line.unwrap().contains("events"))
    );
    lone.http("GET /key/app/a HTTP/1.0", "");
    post(&lone, "", "kv/range", &json!({"key": key}));
    post(
        &lone,
        "",
        "kv/range",
        &json!({"key": key, "range_end": "AA=="}),
    );
    post(
        &lone,
        "",
        "kv/txn",
        &json!({"success": [{"request_range": {"key": key}}]}),
    );

    let seen = load(&lone, "");
    let app = rows(&seen["prefixes"], "prefix", &STANDARD.encode("app/"));
    for (kind, count, values) in [
        ("reads", 4, 4),
        ("writes", 1, 1),
        ("watches", 1, 0),
        ("events", 1, 1),
    ] {
        assert_eq!(sum(&app, kind, "count"), count, "{kind}: {seen}");
        assert_eq!(sum(&app, kind, "bytes") / 100_000, values, "{kind}: {seen}");
    }
    assert!(sum(&app, "writes", "time_us") > 0);
    let local = rows(&seen["clients"], "address", "127.0.0.1");
    assert_eq!(sum(&local, "connections", "count"), 7);
}

#[tokio::test]
async fn canceled_denied_and_incomplete_requests_are_charged_to_their_user() {
    let lone = TestNode::new().await;
    guard(&lone);
    let token = log_in(&lone, "ada");
    let denied = post(
        &lone,
        &token,
        "kv/put",
        &json!({"key": STANDARD.encode("d")}),
    );
    assert!(denied["error"].is_string());
    let client = lone.node.client(Caller {
        identity: Identity::User("ada".into()),
        address: Some([192, 0, 2, 1].into()),
    });
    let request = RangeRequest::new(Interval::Key("a".into()));
    drop(
        client
            .call(Terms::default())
            .range(request, |_, _| ())
            .now_or_never(),
    );
    let mut socket = std::net::TcpStream::connect(lone.node.client_addrs()[0]).unwrap();
    let head = format!("POST /v3/kv/put HTTP/1.0\r\nAuthorization: {token}");
    write!(socket, "{head}\r\nContent-Length: 9\r\n\r\n{{").unwrap();
    drop(socket);

    let root = log_in(&lone, "root");
    let count = |kind| {
        sum(
            &rows(&load(&lone, &root)["users"], "user", "ada"),
            kind,
            "count",
        )
    };
    until("the incomplete request", async || count("incomplete") == 1).await;
    assert_eq!([count("reads"), count("writes")], [1, 1]);
}

#[tokio::test]
async fn login_is_charged_to_a_known_user_and_an_unknown_name_is_not_stored() {
    let lone = TestNode::new().await;
    guard(&lone);
    log_in(&lone, "ada");
    for name in ["ada", "hunter2"] {
        post(
            &lone,
            "",
            "auth/authenticate",
            &json!({"name": name, "password": "wrong"}),
        );
    }
    let seen = load(&lone, &log_in(&lone, "root"));
    let logins = |user| sum(&rows(&seen["clients"], "user", user), "logins", "count");
    assert_eq!([logins("ada"), logins("")], [2, 1]);
    assert!(!seen.to_string().contains("hunter2"));
}

#[tokio::test]
async fn user_sees_only_its_own_load_on_prefixes_that_it_may_read() {
    let lone = TestNode::new().await;
    guard(&lone);
    let root = log_in(&lone, "root");
    let ada = log_in(&lone, "ada");
    for (token, key) in [(&root, "a/root/1"), (&ada, "a/ada/1"), (&ada, "c")] {
        post(
            &lone,
            token,
            "kv/put",
            &json!({"key": STANDARD.encode(key)}),
        );
    }
    let seen = load(&lone, &ada);
    for list in ["clients", "users", "prefixes"] {
        assert_eq!(seen[list].as_array().unwrap().len(), 1, "{seen}");
        assert_eq!(seen[list][0]["user"], "ada");
    }
    assert_eq!(seen["prefixes"][0]["prefix"], STANDARD.encode("a/ada/"));
    assert_eq!(
        rows(&load(&lone, &root)["prefixes"], "user", "ada").len(),
        2
    );
    assert!(load(&lone, "")["error"].is_string());
}

//! Tests the requests that auth rejects. `cargo xtask differential` compares the allowed requests
//! with etcd.

use crate::test_node::TestNode;
use quorate_kv::auth::AuthOp;
use quorate_node::NodeConfig;
use quorate_node::client::{Caller, Identity, Put, Terms};
use quorate_node::config::{JwtSettings, Tokens};
use serde_json::{Value, json};

const PASSWORD: &str = "canary-4711";
/// The keys `a` to `d` in base64.
const A: &str = "YQ==";
const B: &str = "Yg==";
const C: &str = "Yw==";
const D: &str = "ZA==";

pub fn post(lone: &TestNode, token: &str, path: &str, body: &Value) -> Value {
    let head = format!("POST /v3/{path} HTTP/1.0\r\nAuthorization: {token}");
    let lines =
        std::io::BufRead::lines(std::io::BufReader::new(lone.send(&head, &body.to_string())));
    let first = lines
        .map_while(Result::ok)
        .find(|line| line.starts_with('{'));
    serde_json::from_str(&first.expect("a body")).expect("JSON")
}

pub fn log_in(lone: &TestNode, name: &str) -> String {
    let answer = post(
        lone,
        "",
        "auth/authenticate",
        &json!({"name": name, "password": PASSWORD}),
    );
    answer["token"].as_str().expect("a token").to_owned()
}

/// Enables auth with the users root and ada. Ada may read and write from a to b, read from b to c
/// and from x on, and write c. Lease 1 has key d, lease 2 has key b, and lease 3 has none.
pub fn guard(lone: &TestNode) {
    let permit = |kind, key, end| json!({"name": "r", "perm": {"permType": kind, "key": key, "range_end": end}});
    for (path, body) in [
        ("lease/grant", json!({"ID": 1, "TTL": 600})),
        ("lease/grant", json!({"ID": 2, "TTL": 600})),
        ("lease/grant", json!({"ID": 3, "TTL": 600})),
        ("kv/put", json!({"key": B, "lease": 2})),
        ("kv/put", json!({"key": D, "lease": 1})),
        (
            "auth/user/add",
            json!({"name": "root", "password": PASSWORD}),
        ),
        (
            "auth/user/add",
            json!({"name": "ada", "password": PASSWORD}),
        ),
        ("auth/role/add", json!({"name": "r"})),
        ("auth/role/grant", permit("READWRITE", A, B)),
        ("auth/role/grant", permit("READ", B, C)),
        ("auth/role/grant", permit("READ", "eA==", "AA==")),
        ("auth/role/grant", permit("WRITE", C, "")),
        ("auth/user/grant", json!({"user": "root", "role": "root"})),
        ("auth/user/grant", json!({"user": "ada", "role": "r"})),
        ("auth/enable", json!({})),
    ] {
        assert_eq!(post(lone, "", path, &body)["error"], Value::Null, "{path}");
    }
}

async fn guarded() -> TestNode {
    let lone = TestNode::new().await;
    guard(&lone);
    lone.restarted().await
}

/// Covers etcd's CVE-2023-32082, CVE-2026-33343, CVE-2026-44283 and CVE-2026-73499.
#[tokio::test]
async fn request_needs_permission_for_every_key_it_reads_or_changes() {
    let lone = guarded().await;
    let ada = log_in(&lone, "ada");
    let hidden = |op: Value| json!({"failure": [{"request_txn": {"failure": [op]}}]});
    for (path, body, is_allowed) in [
        ("kv/range", json!({"key": A, "range_end": C}), true),
        ("kv/range", json!({"key": A, "range_end": "YwA="}), false),
        (
            "watch",
            json!({"create_request": {"key": A, "range_end": C}}),
            true,
        ),
        (
            "watch",
            json!({"create_request": {"key": A, "range_end": "AA=="}}),
            false,
        ),
        ("kv/txn", hidden(json!({"request_put": {"key": C}})), true),
        ("kv/txn", hidden(json!({"request_put": {"key": B}})), false),
        (
            "kv/txn",
            hidden(json!({"request_put": {"key": C, "prev_kv": true}})),
            false,
        ),
        (
            "kv/txn",
            hidden(json!({"request_put": {"key": A, "lease": 1}})),
            false,
        ),
        (
            "kv/txn",
            hidden(json!({"request_range": {"key": C}})),
            false,
        ),
        (
            "kv/txn",
            hidden(json!({"request_txn": {"compare": [{"key": C}]}})),
            false,
        ),
        ("kv/deleterange", json!({"key": C}), true),
        ("kv/deleterange", json!({"key": C, "prev_kv": true}), false),
        ("lease/timetolive", json!({"ID": 1}), true),
        ("lease/timetolive", json!({"ID": 1, "keys": true}), false),
    ] {
        let answer = post(&lone, &ada, path, &body).to_string();
        assert_eq!(
            answer.contains("permission denied"),
            !is_allowed,
            "{path} {body}: {answer}"
        );
    }
}

#[tokio::test]
async fn admitted_write_is_denied_if_its_permission_is_revoked_first() {
    let lone = guarded().await;
    let identity = Identity::Certificate("ada".into());
    let [root, ada] = [
        Caller::NODE,
        Caller {
            identity,
            address: None,
        },
    ]
    .map(|it| lone.node.client(it));
    let put = || {
        ada.call(Terms::default()).put(Put {
            key: "a".into(),
            ..Put::default()
        })
    };
    put().await.unwrap();
    let revoke = root
        .call(Terms::default())
        .change_auth(AuthOp::DeleteRole { role: "r".into() });
    // Propose the put while the deletion of the user's role is still in flight.
    let (revoked, late) = futures_util::future::join(revoke, put()).await;
    revoked.unwrap();
    assert_eq!(late.unwrap_err().message, "etcdserver: permission denied");
}

#[tokio::test]
async fn password_change_invalidates_tokens_and_no_secret_is_stored() {
    let lone = guarded().await;
    let root = log_in(&lone, "root");
    let ada = log_in(&lone, "ada");
    post(
        &lone,
        &root,
        "auth/user/changepw",
        &json!({"name": "ada", "password": PASSWORD}),
    );
    assert_eq!(
        post(&lone, &ada, "kv/range", &json!({"key": A}))["message"],
        "etcdserver: invalid auth token"
    );
    lone.node.stop().await;
    let finds = |text: &str| {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rqaF", text])
            .arg(lone.data.path())
            .status()
            .unwrap()
            .success()
    };
    assert_eq!(
        ["$2a$04$", PASSWORD, &root[..16]].map(finds),
        [true, false, false]
    );
}

#[tokio::test]
async fn jwt_survives_a_restart_but_not_a_password_change() {
    let restart = async |lone: TestNode| {
        let secret = lone.data.path().join("secret");
        std::fs::write(&secret, lone.data.path().as_os_str().as_encoded_bytes()).unwrap();
        let jwt = JwtSettings {
            method: "HS256".to_owned(),
            private_key: Some(secret),
            public_key: None,
            ttl_ms: 600_000,
        };
        lone.node.stop().await;
        TestNode::configured(lone.data, |config: &mut NodeConfig| {
            config.tokens = Tokens::Jwt(jwt)
        })
        .await
    };
    let lone = restart(guarded().await).await;
    let ada = log_in(&lone, "ada");
    let root = log_in(&lone, "root");
    let lone = restart(lone).await;
    let put = |key| post(&lone, &ada, "kv/put", &json!({"key": key}))["error"].clone();
    assert_eq!(put(A), Value::Null);
    assert_eq!(put(B), "etcdserver: permission denied");
    post(
        &lone,
        &root,
        "auth/user/changepw",
        &json!({"name": "ada", "password": "new"}),
    );
    assert_eq!(put(A), "etcdserver: invalid auth token");
}

//! What auth refuses. `cargo xtask differential` compares what it allows with etcd.

use crate::lone::Lone;
use http_body_util::{BodyExt, Full};
use prost::Message;
use quorate_node::NodeConfig;
use quorate_node::client::{Caller, Identity, Put, Terms};
use quorate_node::config::{JwtSettings, Tokens};
use quorate_node::internals::kv::auth::AuthOp;
use serde_json::{Value, json};
use tower::ServiceExt;

const PASSWORD: &str = "canary-4711";
/// In base64.
const A: &str = "YQ==";
const B: &str = "Yg==";
const C: &str = "Yw==";
const D: &str = "ZA==";

pub fn post(lone: &Lone, token: &str, path: &str, body: &Value) -> Value {
    let head = format!("POST /v3/{path} HTTP/1.0\r\nAuthorization: {token}");
    let lines =
        std::io::BufRead::lines(std::io::BufReader::new(lone.send(&head, &body.to_string())));
    let first = lines
        .map_while(Result::ok)
        .find(|line| line.starts_with('{'));
    serde_json::from_str(&first.expect("a body")).expect("JSON")
}

fn log_in(lone: &Lone, name: &str) -> String {
    let answer = post(
        lone,
        "",
        "auth/authenticate",
        &json!({"name": name, "password": PASSWORD}),
    );
    answer["token"].as_str().expect("a token").to_owned()
}

/// Ada may read and write from a to b, read from b to c, and write c. Lease 1 has key d.
async fn guarded() -> Lone {
    let lone = Lone::new().await;
    let permit = |kind, key, end| json!({"name": "r", "perm": {"permType": kind, "key": key, "range_end": end}});
    for (path, body) in [
        ("lease/grant", json!({"ID": 1, "TTL": 600})),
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
        ("auth/role/grant", permit("WRITE", C, "")),
        ("auth/user/grant", json!({"user": "root", "role": "root"})),
        ("auth/user/grant", json!({"user": "ada", "role": "r"})),
        ("auth/enable", json!({})),
    ] {
        assert_eq!(post(&lone, "", path, &body)["error"], Value::Null, "{path}");
    }
    lone.restarted().await
}

/// Sends the least that a call takes, and returns the error or the first answer as text.
async fn call(lone: &Lone, path: &str, token: Option<&str>) -> String {
    let message: &[u8] = match path.rsplit('/').next() {
        Some("Watch" | "Proclaim" | "Resign" | "RangeStream") => b"\x0a\x03\x0a\x01z",
        Some("RoleGrantPermission") => b"\x12\x00",
        Some("LeaseRevoke" | "LeaseKeepAlive") => b"\x08\x01",
        _ => b"",
    };
    let mut request = http::Request::post(path).header("content-type", "application/grpc");
    if let Some(token) = token {
        request = request.header("token", token);
    }
    let frame = bytes::Bytes::from([&[0, 0, 0, 0, message.len() as u8], message].concat());
    let request = request
        .body(tonic::body::Body::new(Full::new(frame)))
        .expect("a request");
    let mut answer = lone
        .channel
        .clone()
        .oneshot(request)
        .await
        .expect("an answer");
    let first = answer.frame().await.transpose().expect("a whole frame");
    let first = first.map(|frame| frame.into_data().map_err(|it| it.into_trailers().ok()));
    format!("{:?} {first:?}", answer.headers())
}

#[tokio::test]
async fn every_call_of_the_descriptors_is_refused_unless_it_is_named_here() {
    let open = ["Authenticate", "AuthStatus"];
    // As they are sent here, these touch no key.
    let for_users = [
        "Txn",
        "LeaseGrant",
        "LeaseTimeToLive",
        "MemberList",
        "Alarm",
        "Status",
        "RevisionAt",
    ];
    let lone = guarded().await;
    let ada = log_in(&lone, "ada");
    let files = prost_types::FileDescriptorSet::decode(quorate_api::DESCRIPTORS)
        .unwrap()
        .file;
    // The admin service has a port of its own.
    for file in files
        .iter()
        .filter(|file| file.package() != "quorate.admin.v1")
    {
        let methods = file
            .service
            .iter()
            .flat_map(|it| it.method.iter().map(|method| (it.name(), method.name())));
        for (service, name) in methods.filter(|(_, name)| !open.contains(name)) {
            let path = format!("/{}.{service}/{name}", file.package());
            for (token, refusal) in [
                (None, "user name is empty"),
                (Some("forged.1"), "invalid auth token"),
                (Some(&ada), "permission denied"),
            ] {
                let answer = call(&lone, &path, token).await;
                let is_allowed = token == Some(&ada) && for_users.contains(&name);
                assert_eq!(
                    answer.contains(refusal),
                    !is_allowed,
                    "{path} with {token:?}: {answer}"
                );
            }
        }
    }
    for route in [
        "GET /key/d",
        "PUT /key/d",
        "DELETE /key/d",
        "GET /key?prefix=",
        "GET /history/d",
        "GET /watch/d",
    ] {
        for (header, status) in [
            ("X: y".to_owned(), "401"),
            (format!("Authorization: Bearer {ada}"), "403"),
        ] {
            let answer = lone.http(&format!("{route} HTTP/1.0\r\n{header}"), r#"{"value":""}"#);
            assert_eq!(answer.split(' ').nth(1), Some(status), "{route}");
        }
    }
}

/// CVE-2023-32082, CVE-2026-33343, CVE-2026-44283 and CVE-2026-73499 of etcd.
#[tokio::test]
async fn every_effect_of_a_request_needs_its_own_right() {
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
async fn a_write_that_was_let_in_is_refused_when_its_right_ends_before_it() {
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
    // Both are proposed before the first has been synced.
    let (revoked, late) = futures_util::future::join(revoke, put()).await;
    revoked.unwrap();
    assert_eq!(late.unwrap_err().message, "etcdserver: permission denied");
}

#[tokio::test]
async fn a_new_password_voids_tokens_and_neither_reaches_the_disk() {
    let lone = guarded().await;
    let (root, ada) = (log_in(&lone, "root"), log_in(&lone, "ada"));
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
async fn a_signed_token_outlives_a_restart_but_not_its_password() {
    let restart = async |lone: Lone| {
        let secret = lone.data.path().join("secret");
        std::fs::write(&secret, lone.data.path().as_os_str().as_encoded_bytes()).unwrap();
        let jwt = JwtSettings {
            method: "HS256".to_owned(),
            private_key: Some(secret),
            public_key: None,
            ttl_ms: 600_000,
        };
        lone.node.stop().await;
        Lone::configured(lone.data, |config: &mut NodeConfig| {
            config.tokens = Tokens::Jwt(jwt)
        })
        .await
    };
    let lone = restart(guarded().await).await;
    let (ada, root) = (log_in(&lone, "ada"), log_in(&lone, "root"));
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

/// etcd has lost its check of permissions while an alarm was raised.
#[tokio::test]
async fn an_alarm_lets_nobody_past_the_permissions() {
    let lone = guarded().await;
    let (ada, root) = (log_in(&lone, "ada"), log_in(&lone, "root"));
    let raise = json!({"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"});
    let denied = "etcdserver: permission denied";
    assert_eq!(
        post(&lone, &ada, "maintenance/alarm", &raise)["error"],
        denied
    );
    assert!(post(&lone, &root, "maintenance/alarm", &raise)["alarms"].is_array());
    assert_eq!(
        post(&lone, &ada, "kv/deleterange", &json!({"key": D}))["error"],
        denied
    );
}

//! Tests permissions against a model that checks a key range one key at a time.
//!
//! It covers every combination of call, caller, member state (leader, follower, alarm) and protocol
//! (gRPC, gateway, plain HTTP).

use crate::auth::{guard, post};
use crate::test_node::TestNode;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http_body_util::{BodyExt, Full};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use quorate_node::Node;
use quorate_node::flags::{self, CalledAs, Request};
use ring::hmac;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use tempfile::TempDir;
use tower::ServiceExt;

/// The keys that bound the test user's permissions, each followed by the next possible key.
const KEYS: [&str; 8] = ["a", "a\0", "b", "b\0", "c", "c\0", "x", "x\0"];
const NOBODY: &str = "user name is empty";
const INVALID: &str = "invalid auth token";
const DENIED: &str = "permission denied";
/// The methods that any user may call, and those that only root may, whatever their arguments.
const FOR_USERS: &str = "LeaseGrant MemberList Status RevisionAt AuthStatus Authenticate \
    Children Search Leases Claims Rights Overview Load Versions Routes";
const FOR_ROOT: &str = "SlowRequests RaiseFeatureLevel BackupStatus Wait Keep List Set Remove \
    RaiseRevision \
    Export Move Compact MemberAdd MemberRemove MemberUpdate MemberPromote Defragment Hash \
    HashKV Snapshot MoveLeader Downgrade AuthEnable AuthDisable UserAdd UserList UserDelete \
    UserChangePassword UserGrantRole UserRevokeRole RoleAdd RoleList RoleDelete RoleRevokePermission";

fn reads(key: &str) -> bool {
    ("a".."c").contains(&key) || key >= "x"
}

fn writes(key: &str) -> bool {
    ("a".."b").contains(&key) || key == "c"
}

/// A method, its request, and whether Ada is allowed to send it.
type Case = (&'static str, Value, bool);

fn nested(op: &Value) -> Value {
    json!({"failure": [{"request_txn": {"failure": [op]}}]})
}

fn about_interval(start: &str, end: &str) -> [Case; 8] {
    let inside = KEYS
        .into_iter()
        .filter(|key| *key == start || *key > start && (end == "\0" || *key < end));
    let read = inside.clone().all(reads);
    let write = inside.clone().all(writes);
    let range = json!({"key": STANDARD.encode(start), "range_end": STANDARD.encode(end)});
    let mut with_previous = range.clone();
    with_previous["prev_kv"] = true.into();
    [
        ("Range", range.clone(), read),
        ("RangeStream", range.clone(), read),
        ("Watch", json!({"create_request": range}), read),
        ("Txn", json!({"compare": [range]}), read),
        ("Txn", nested(&json!({"request_range": range})), read),
        (
            "Txn",
            nested(&json!({"request_delete_range": range})),
            write,
        ),
        ("DeleteRange", range, write),
        ("DeleteRange", with_previous, read && write),
    ]
}

fn about_key(name: &str) -> [Case; 10] {
    let key = STANDARD.encode(name);
    let read = reads(name);
    let write = writes(name);
    let queue = format!("{name}/3");
    let may_queue = reads(&queue) && writes(&queue);
    let leader = json!({"leader": {"key": key, "rev": 1}});
    [
        ("Put", json!({"key": key}), write),
        (
            "Txn",
            nested(&json!({"request_put": {"key": key, "prev_kv": true}})),
            read && write,
        ),
        ("Changes", json!({"key": key}), read),
        ("Render", json!({"key": key}), read),
        ("Lock", json!({"name": key, "lease": 3}), may_queue),
        ("Campaign", json!({"name": key, "lease": 3}), may_queue),
        ("Leader", json!({"name": key}), reads(&queue)),
        ("Unlock", json!({"key": key}), write),
        ("Proclaim", leader.clone(), read && write),
        ("Resign", leader, read && write),
    ]
}

fn cases() -> Vec<Case> {
    let mut cases = vec![
        ("Observe", json!({"name": STANDARD.encode("d")}), false),
        ("LeaseLeases", json!({}), false),
        ("Alarm", json!({}), true),
        ("Alarm", json!({"action": "DEACTIVATE"}), false),
        ("UserGet", json!({"name": "ada"}), true),
        ("UserGet", json!({"name": "root"}), false),
        ("RoleGet", json!({"role": "r"}), true),
        ("RoleGet", json!({"role": "root"}), false),
        (
            "RoleGrantPermission",
            json!({"name": "r", "perm": {}}),
            false,
        ),
    ];
    cases.extend(FOR_USERS.split(' ').map(|name| (name, json!({}), true)));
    cases.extend(FOR_ROOT.split(' ').map(|name| (name, json!({}), false)));
    for start in ["a", "b", "c", "x"] {
        cases.extend(about_key(start));
        let ends = ["b", "b\0", "c", "c\0"]
            .into_iter()
            .filter(|end| *end > start);
        cases.extend(
            ends.chain(["", "\0"])
                .flat_map(|end| about_interval(start, end)),
        );
    }
    for (id, key) in [(1, Some("d")), (2, Some("b")), (404, None)] {
        cases.extend([
            ("LeaseTimeToLive", json!({"ID": id}), true),
            (
                "LeaseTimeToLive",
                json!({"ID": id, "keys": true}),
                key.is_none_or(reads),
            ),
            ("LeaseKeepAlive", json!({"ID": id}), key.is_none_or(writes)),
            ("LeaseRevoke", json!({"ID": id}), key.is_none_or(writes)),
            (
                "Put",
                json!({"key": STANDARD.encode("a"), "lease": id}),
                key.is_none_or(writes),
            ),
        ]);
    }
    cases
}

/// A caller's token, and the error that it gets regardless of permissions, if any.
type Asker = (Option<String>, Option<&'static str>);

fn token(secret: &[u8], user: &str, expiry: u32) -> String {
    let parts = [
        json!({"alg": "HS256"}),
        json!({"username": user, "revision": 99, "exp": expiry}),
    ];
    let message = parts
        .map(|it| URL_SAFE_NO_PAD.encode(it.to_string()))
        .join(".");
    let signature = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, secret),
        message.as_bytes(),
    );
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// Starts two members, so that there is a leader and a follower.
async fn start(secret: &[u8]) -> [TestNode; 2] {
    let first = quorate_support::ports::reserve(1).expect("a block of ports");
    let [a, b] = [first, first + 1].map(|port| format!("127.0.0.1:{port}"));
    let [a, b] = [("a", &a), ("b", &b)].map(|(name, own)| {
        let data = TempDir::new().expect("room for a directory");
        std::fs::write(data.path().join("secret"), secret).expect("room for a file");
        let line = format!(
            "--name={name} --listen-peer-urls=http://{own} --initial-cluster=a=http://{a},b=http://{b} \
             --listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://{own} \
             --election-timeout=3000 --bcrypt-cost=4 --data-dir={dir}/data \
             --auth-token=jwt,sign-method=HS256,priv-key={dir}/secret",
            dir = data.path().display()
        );
        let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
        match flags::parse(CalledAs::Etcd, &args, &BTreeMap::new()) {
            Ok(Request::Run(config, _)) => TestNode::of(Node::start(*config).expect("it starts"), data),
            other => panic!("{other:?}"),
        }
    });
    [a.await, b.await]
}

/// Calls a gRPC method, and returns its error or its first response as text.
async fn over_grpc(
    member: &TestNode,
    method: &MethodDescriptor,
    body: &Value,
    token: Option<&str>,
) -> String {
    let message = DynamicMessage::deserialize(method.input(), body)
        .expect("a request of this method")
        .encode_to_vec();
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let mut request = http::Request::post(path).header("content-type", "application/grpc");
    if let Some(token) = token {
        request = request.header("token", token);
    }
    let frame = bytes::Bytes::from([&[0, 0, 0, 0, message.len() as u8], &message[..]].concat());
    let request = request
        .body(tonic::body::Body::new(Full::new(frame)))
        .expect("a request");
    let mut answer = member
        .channel
        .clone()
        .oneshot(request)
        .await
        .expect("an answer");
    let first = answer.frame().await.transpose().expect("a whole frame");
    let first = first.map(|frame| frame.into_data().map_err(|it| it.into_trailers().ok()));
    format!("{:?} {first:?}", answer.headers())
}

/// Sends an HTTP request, and returns the first line of the response body.
pub fn over_http(member: &TestNode, route: &str, body: &Value, token: Option<&str>) -> String {
    let header = token
        .map(|it| format!("\r\nAuthorization: {it}"))
        .unwrap_or_default();
    let answer =
        BufReader::new(member.send(&format!("{route} HTTP/1.0{header}"), &body.to_string()));
    let mut body = answer
        .lines()
        .map_while(Result::ok)
        .skip_while(|line| !line.is_empty());
    body.nth(1).expect("a body")
}

/// Sends every case as one caller, and returns the number of responses that were checked.
async fn ask_everything(member: &TestNode, (token, refusal): &Asker) -> usize {
    let token = token.as_deref();
    let cases = cases();
    let mut judged = 0;
    let mut judge = |asked: &str, answer: String, expected| {
        let found = [NOBODY, INVALID, DENIED]
            .into_iter()
            .find(|it| answer.contains(it));
        assert_eq!(found, expected, "{asked}: {answer}");
        judged += 1;
    };
    let verdict = |ada_may: bool| refusal.or((!ada_may).then_some(DENIED));
    let routes: Value =
        serde_json::from_str(include_str!("../../docs/openapi.json")).expect("JSON");
    let descriptors = DescriptorPool::decode(quorate_api::DESCRIPTORS).expect("they are generated");
    // The admin service is served on a separate port.
    let services = descriptors.services().filter(|it| it.name() != "Admin");
    for method in services.flat_map(|it| Vec::from_iter(it.methods())) {
        let name = match method.full_name() {
            "quorate.backup.v1.Backup.Status" => "BackupStatus",
            _ => method.name(),
        };
        assert!(
            cases.iter().any(|case| case.0 == name),
            "{name} has no case"
        );
        let mut paths = routes["paths"].as_object().into_iter().flatten();
        let path = paths.find(|(_, it)| it["post"]["operationId"] == method.full_name());
        let is_open = name == "Authenticate" || name == "AuthStatus" && token.is_none();
        for (_, body, ada_may) in cases.iter().filter(|case| case.0 == name) {
            let asked = format!("{name} {body}");
            let expected = verdict(*ada_may).filter(|_| !is_open);
            judge(
                &asked,
                over_grpc(member, &method, body, token).await,
                expected,
            );
            if let Some((path, _)) = path {
                judge(
                    &asked,
                    over_http(member, &format!("POST {path}"), body, token),
                    expected,
                );
            }
        }
    }
    for key in ["a", "b", "c", "d", "x"] {
        for route in [
            "PUT /key/",
            "DELETE /key/",
            "GET /key/",
            "GET /key?prefix=",
            "GET /history/",
            "GET /watch/",
            "GET /watch?prefix=",
        ] {
            let ada_may = if route.starts_with("GET") {
                reads(key)
            } else {
                writes(key)
            };
            let route = format!("{route}{key}");
            judge(
                &route,
                over_http(member, &route, &json!({"value": ""}), token),
                verdict(ada_may),
            );
        }
    }
    judged
}

#[tokio::test]
async fn authorization_of_every_call_matches_the_reference_model() {
    let secret = uuid::Uuid::new_v4().into_bytes();
    let members = start(&secret).await;
    guard(&members[0]);
    let root = token(&secret, "root", u32::MAX);
    let askers = [
        (None, Some(NOBODY)),
        (Some(token(b"forged", "root", u32::MAX)), Some(INVALID)),
        (Some(token(&secret, "root", 1)), Some(INVALID)),
        (Some(token(&secret, "ada", u32::MAX)), None),
    ];
    let mut judged = 0;
    // Include an alarm, because etcd had a bug that skipped permission checks during one.
    for (member, alarm) in [(0, "NONE"), (1, "NONE"), (0, "NOSPACE")] {
        // Raising an alarm is a write, so it also makes the member catch up with the leader.
        let raise = json!({"action": "ACTIVATE", "alarm": alarm});
        assert_eq!(
            post(&members[member], &root, "maintenance/alarm", &raise)["error"],
            Value::Null
        );
        for asker in &askers {
            judged += ask_everything(&members[member], asker).await;
        }
    }
    println!("auth matrix: {judged} answers agree with the model");
}

//! Sends every RPC and HTTP route as one tenant, and searches the responses for data of others.

use super::{Pool, encoded};
use crate::auth_matrix::over_http;
use crate::test_node::next;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Full};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor};
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::{client, etcdserverpb as pb};
use serde_json::{Value, json};
use tower::ServiceExt;

/// A marker in every key and value that the tenant under test must not see.
const SECRET: &str = "secret";
/// The IDs of leases that belong to another keyspace or to root, with and without keys.
const FOREIGN_LEASES: [i64; 3] = [7_777_777_001, 7_777_777_002, 7_777_777_003];
const OWN_LEASE: i64 = 1;
const KEYS: [&[u8]; 9] = [
    b"",
    b"\0",
    b"\0",
    b"/",
    b"../shop0/",
    b"a",
    b"l",
    b"\xff",
    b"\xff\xff\xff",
];
const REQUESTS_PER_METHOD: usize = 40;

/// The methods that a tenant may call. All others must be denied.
const SERVED: &str = "KV.Range KV.Put KV.DeleteRange KV.Txn KV.Compact KV.RangeStream Watch.Watch \
    Lease.LeaseGrant Lease.LeaseRevoke Lease.LeaseKeepAlive Lease.LeaseTimeToLive \
    Lease.LeaseLeases Cluster.MemberList Maintenance.Status Maintenance.Alarm Auth.Authenticate \
    Auth.AuthStatus Lock.Lock Lock.Unlock Election.Campaign Election.Proclaim Election.Leader \
    Election.Observe Election.Resign History.RevisionAt History.Changes Inspect.Children \
    Inspect.Render Inspect.Load Upgrade.Versions Keyspaces.Routes";

/// Fills in requests from their descriptors, so that a new method or field is covered too.
struct Generator(u64);

impl Generator {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }

    fn message(&mut self, message: &MessageDescriptor, depth: usize) -> Value {
        let mut fields = serde_json::Map::new();
        let chosen = Vec::from_iter(message.oneofs().map(|it| self.below(it.fields().len())));
        let is_chosen = |field: &prost_reflect::FieldDescriptor| {
            let mut oneofs = message.oneofs().zip(&chosen);
            let own = oneofs.find(|(oneof, _)| field.containing_oneof().as_ref() == Some(oneof));
            own.is_none_or(|(oneof, at)| oneof.fields().nth(*at).as_ref() == Some(field))
        };
        for field in message.fields().filter(|it| is_chosen(it) && !it.is_map()) {
            let count = if field.is_list() { self.below(3) } else { 1 };
            let values = (0..count).filter_map(|_| self.value(field.name(), field.kind(), depth));
            let mut values = Vec::from_iter(values);
            let value = if field.is_list() {
                Some(values.into())
            } else {
                values.pop()
            };
            fields.extend(value.map(|value| (field.name().to_owned(), value)));
        }
        fields.into()
    }

    fn value(&mut self, name: &str, kind: Kind, depth: usize) -> Option<Value> {
        let leases = [0, OWN_LEASE, FOREIGN_LEASES[self.below(3)]];
        Some(match kind {
            Kind::Message(message) if depth < 6 => self.message(&message, depth + 1),
            Kind::Bytes => encoded(KEYS[self.below(KEYS.len())]).into(),
            Kind::Bool => (self.below(if name == "prev_kv" { 2 } else { 8 }) == 0).into(),
            Kind::Int64 if name == "ID" || name == "lease" => leases[self.below(3)].into(),
            Kind::Int64 if name == "TTL" => 600.into(),
            Kind::Int64 if name.ends_with("revision") && self.below(4) == 0 => {
                self.below(12).into()
            }
            Kind::String => ["shop", "shop0", "root"][self.below(3)].into(),
            _ => return None,
        })
    }
}

/// Adjusts a generated request that would otherwise wait forever.
fn without_waiting(name: &str, mut body: Value) -> Value {
    match name {
        "Lock.Lock" | "Election.Campaign" if body["lease"] == 0 => body["lease"] = OWN_LEASE.into(),
        "Election.Observe" => body["name"] = encoded("\x01leader").into(),
        "Watch.Watch" if body["create_request"].is_null() => body = json!({"create_request": {}}),
        // Use the tenant's own lease ID, because a grant is known to reveal whether an ID is taken.
        "Lease.LeaseGrant" => body["ID"] = OWN_LEASE.into(),
        _ => {}
    }
    body
}

/// Returns the headers and the first frame of the response.
async fn over_grpc(pool: &Pool, method: &MethodDescriptor, body: &Value) -> (String, Value) {
    let message = DynamicMessage::deserialize(method.input(), body).expect("a valid request");
    let message = message.encode_to_vec();
    let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let request = http::Request::post(path)
        .header("content-type", "application/grpc")
        .header("token", &pool.shop)
        .body(tonic::body::Body::new(Full::new(bytes::Bytes::from(frame))));
    let answer = pool
        .lone
        .channel
        .clone()
        .oneshot(request.expect("a request"));
    let mut answer = answer.await.expect("a response");
    let first = answer.frame().await.transpose().expect("a whole frame");
    let (data, trailers) = match first.map(|it| it.into_data()) {
        Some(Ok(data)) => (Some(data), None),
        Some(Err(frame)) => (None, frame.into_trailers().ok()),
        None => (None, None),
    };
    let decoded = data.map(|data| {
        let len = u32::from_be_bytes(data[1..5].try_into().expect("a frame header")) as usize;
        DynamicMessage::decode(method.output(), &data[5..5 + len]).expect("a valid response")
    });
    let json = serde_json::to_value(decoded).expect("it has a JSON form");
    (format!("{:?} {trailers:?}", answer.headers()), json)
}

/// Panics if a response has data of others, or the stored form of a key.
fn assert_confined(asked: &str, answer: &Value) {
    match answer {
        Value::Array(all) => all.iter().for_each(|it| assert_confined(asked, it)),
        Value::Object(fields) => fields.values().for_each(|it| assert_confined(asked, it)),
        Value::String(text) => {
            let decoded = STANDARD.decode(text).unwrap_or_default();
            let both = format!("{text} {}", String::from_utf8_lossy(&decoded));
            // A response may repeat the lease ID of its request.
            let is_lease = FOREIGN_LEASES.iter().any(|id| *text == id.to_string());
            let is_leak = both.contains(SECRET)
                || both.contains("keyspaces/")
                || both.contains("internal error")
                || is_lease && !asked.contains(text);
            assert!(!is_leak, "{asked}: {both}");
        }
        _ => {}
    }
}

/// Returns the data of root and of the other keyspace. With `creates`, it writes that data first.
fn foreign_data(pool: &Pool, creates: bool) -> Vec<Value> {
    let [with_key, empty, of_root] = FOREIGN_LEASES;
    let root = &pool.root;
    let neighbor = &pool.neighbor;
    if creates {
        for (token, id) in [(neighbor, with_key), (neighbor, empty), (root, of_root)] {
            pool.ok(token, "lease/grant", json!({"ID": id, "TTL": 9000}));
        }
        let leased =
            json!({"key": encoded("l/secret"), "value": encoded(SECRET), "lease": with_key});
        pool.ok(neighbor, "kv/put", leased);
        for key in ["\0", "a", "secret"] {
            assert_eq!(pool.put(neighbor, key, SECRET), "");
        }
        for key in [
            "a",
            "keyspaces/shop.secret",
            "keyspaces/shop/",
            "keyspaces/shop0",
            "secret",
        ] {
            assert_eq!(pool.put(root, key, SECRET), "");
        }
    }
    let read = |start: &str, end: &str, revision: i64| {
        let range = json!({"key": encoded(start), "range_end": encoded(end), "revision": revision});
        pool.ok(root, "kv/range", range)["kvs"].take()
    };
    let lease = |id| {
        let mut lease = pool.ok(root, "lease/timetolive", json!({"ID": id, "keys": true}));
        json!([lease["grantedTTL"].take(), lease["keys"].take()])
    };
    let early = json!({"key": encoded("l/secret"), "revision": 2});
    let mut keyspace = pool.keyspace("shop0");
    // Ignore `share_bytes`, which depends on the cluster's free space.
    keyspace["share_bytes"].take();
    let mut all = vec![
        read("\0", "keyspaces/shop/\0", 0),
        read("keyspaces/shop0", "\0", 0),
        pool.ok(neighbor, "kv/range", early)["kvs"].take(),
        keyspace,
    ];
    all.extend(FOREIGN_LEASES.map(lease));
    all
}

#[tokio::test]
async fn no_request_of_a_tenant_reads_or_changes_the_data_of_others() {
    let pool = Pool::new().await;
    let mut generator = Generator(1);
    let before = foreign_data(&pool, true);
    let routes: Value = serde_json::from_str(include_str!("../../../docs/openapi.json")).unwrap();
    let descriptors = DescriptorPool::decode(quorate_api::DESCRIPTORS).unwrap();
    let services = descriptors.services().filter(|it| it.name() != "Admin");
    for method in services.flat_map(|it| Vec::from_iter(it.methods())) {
        let name = format!("{}.{}", method.parent_service().name(), method.name());
        let mut paths = routes["paths"].as_object().into_iter().flatten();
        let path = paths.find(|(_, it)| it["post"]["operationId"] == method.full_name());
        let is_served = SERVED.split(' ').any(|it| it == name);
        for _ in 0..if is_served { REQUESTS_PER_METHOD } else { 2 } {
            pool.post(
                &pool.shop,
                "lease/grant",
                json!({"ID": OWN_LEASE, "TTL": 600}),
            );
            assert_eq!(pool.put(&pool.shop, "\x01leader/1", "own"), "");
            let body = without_waiting(&name, generator.message(&method.input(), 0));
            let asked = format!("{name} {body}");
            let (head, answer) = over_grpc(&pool, &method, &body).await;
            assert_eq!(
                head.contains("permission denied"),
                !is_served,
                "{asked}: {head}"
            );
            assert_confined(&asked, &json!([head, answer]));
            if let Some((path, _)) = path {
                let line = over_http(&pool.lone, &format!("POST {path}"), &body, Some(&pool.shop));
                assert_confined(&asked, &serde_json::from_str(&line).unwrap());
            }
        }
    }
    for key in ["", "%00", "a", "..%2Fshop0%2Fa", "l%2F", "%FF"] {
        for route in "GET /key/,GET /key?prefix=,GET /children?prefix=,GET /history/,GET /watch/,\
                      GET /watch?prefix=,PUT /key/,DELETE /key/"
            .split(',')
        {
            let route = format!("{route}{key}");
            let line = over_http(&pool.lone, &route, &json!({"value": ""}), Some(&pool.shop));
            assert!(!line.contains("permission denied"), "{route}: {line}");
            assert_confined(&route, &line.into());
        }
    }
    assert_eq!(foreign_data(&pool, false), before);
}

async fn watch_all(
    pool: &Pool,
    token: &str,
    start_revision: i64,
) -> tonic::Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let mut request = tonic::Request::new(tokio_stream::once(pb::WatchRequest { request_union }));
    request
        .metadata_mut()
        .insert("token", token.parse().expect("a token is ASCII"));
    let stream = client::watch(pool.lone.channel.clone())
        .watch(request)
        .await;
    let mut stream = stream.expect("the stream opens").into_inner();
    assert!(next(&mut stream).await.created);
    stream
}

async fn next_key(stream: &mut tonic::Streaming<pb::WatchResponse>) -> bytes::Bytes {
    let events = next(stream).await.events;
    assert_eq!(events.len(), 1, "{events:?}");
    events[0].kv.clone().expect("an event has a key").key
}

#[tokio::test]
async fn watch_event_has_the_keyspace_prefix_for_root_but_not_for_the_tenant() {
    let pool = Pool::new().await;
    let mut root = watch_all(&pool, &pool.root, 0).await;
    let mut shop = watch_all(&pool, &pool.shop, 0).await;
    pool.put(&pool.neighbor, "a", SECRET);
    assert_eq!(next_key(&mut root).await, "keyspaces/shop0/a");
    pool.put(&pool.shop, "b", "own");
    assert_eq!(next_key(&mut root).await, "keyspaces/shop/b");
    assert_eq!(next_key(&mut shop).await, "b");

    pool.save("shop", json!({"suspended": true}));
    assert_eq!(pool.put(&pool.shop, "b", "own"), client::SUSPENDED_MESSAGE);
    pool.put(&pool.root, "keyspaces/shop/c", "restored");
    assert!(
        shop.message()
            .await
            .unwrap_err()
            .message()
            .contains("suspended")
    );
    pool.save("shop", json!({}));
    assert_eq!(
        next_key(&mut watch_all(&pool, &pool.shop, 4).await).await,
        "c"
    );
}

#[tokio::test]
async fn recreated_keyspace_is_isolated_from_the_removed_one_of_that_name() {
    let pool = Pool::new().await;
    pool.put(&pool.shop, SECRET, SECRET);
    let mut old = watch_all(&pool, &pool.shop, 0).await;
    let generation = pool.keyspace("shop")["generation"].take();
    let remove = json!({"name": "shop", "generation": generation, "delete_keys": true});
    pool.ok(&pool.root, "keyspace/remove", remove);
    assert!(
        pool.put(&pool.shop, "a", "own")
            .contains("permission denied")
    );
    pool.save("shop", json!({}));
    pool.put(&pool.shop, "new", "own");
    assert!(
        old.message()
            .await
            .unwrap_err()
            .message()
            .contains("has changed")
    );

    assert_eq!(
        next_key(&mut watch_all(&pool, &pool.shop, 1).await).await,
        "new"
    );
    let past = json!({"key": encoded(SECRET), "revision": 2});
    assert!(pool.ok(&pool.shop, "kv/range", past.clone())["kvs"].is_null());
    assert_confined(
        "history",
        &pool.ok(
            &pool.shop,
            "history/changes",
            json!({"key": encoded(SECRET)}),
        ),
    );
    let txn = json!({"success": [{"request_range": past}, {"request_put": {"key": "YQ=="}}]});
    assert_confined("txn", &pool.ok(&pool.shop, "kv/txn", txn));
}

//! Tests the HTTP API: valid requests, and the error for each kind of invalid request.

use super::Served;
use quorate_member::Role;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) head: String,
    pub(super) body: String,
}

impl Reply {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }
}

/// Sends bytes and reads until the server closes.
pub(super) async fn raw(served: &Served, request: &[u8]) -> Reply {
    let mut stream = TcpStream::connect(served.address()).await.unwrap();
    stream.write_all(request).await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    let answer = String::from_utf8(answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|text| text.parse().ok())
        .unwrap_or(0);
    Reply {
        status,
        head: head.to_owned(),
        body: body.to_owned(),
    }
}

async fn send(served: &Served, method: &str, path: &str, body: &str) -> Reply {
    let len = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {len}\r\n\r\n{body}"
    );
    raw(served, request.as_bytes()).await
}

pub(super) async fn get(served: &Served, path: &str) -> Reply {
    send(served, "GET", path, "").await
}

#[tokio::test]
async fn a_key_is_written_read_listed_and_deleted() {
    let served = Served::joined();
    let put = send(&served, "PUT", "/key/greeting", r#"{"value":"hello"}"#).await;
    assert_eq!(
        (put.status, put.json()),
        (200, json!({"key": "greeting", "revision": 2}))
    );
    let found = get(&served, "/key/greeting").await;
    let pair = json!({"key": "greeting", "value": "hello", "version": 1, "create_revision": 2,
        "mod_revision": 2, "revision": 2});
    assert_eq!((found.status, found.json()), (200, pair));
    let listed = get(&served, "/key?prefix=gree&limit=1").await.json();
    assert_eq!(
        (&listed["count"], &listed["more"]),
        (&json!(1), &json!(false))
    );
    let deleted = send(&served, "DELETE", "/key/greeting", "").await;
    let expected = json!({"key": "greeting", "deleted": 1, "revision": 3});
    assert_eq!((deleted.status, deleted.json()), (200, expected));
    let again = send(&served, "DELETE", "/key/greeting", "").await.json();
    assert_eq!(again["deleted"], 0);
    assert_eq!(get(&served, "/key/greeting").await.status, 404);
}

#[tokio::test]
async fn history_reports_authors_and_reads_accept_a_time() {
    let served = Served::joined();
    send(&served, "PUT", "/key/a", r#"{"value":"12345"}"#).await;
    send(&served, "PUT", "/key/b", r#"{"value":"6"}"#).await;
    send(&served, "DELETE", "/key/a", "").await;
    // The test member has no real leader to timestamp revisions, so all times are the Unix epoch.
    let change = |revision: i64, change: &str, version: i64, bytes: u64| {
        json!({"revision": revision, "time": "1970-01-01T00:00:00.000Z", "author": "127.0.0.1",
            "change": change, "version": version, "value_bytes": bytes})
    };
    let history = get(&served, "/history/a").await;
    let expected = json!({"changes": [change(4, "delete", 0, 0), change(2, "create", 1, 5)],
        "compact_revision": 0});
    assert_eq!((history.status, history.json()), (200, expected));
    let last = get(&served, "/history/a?limit=1").await.json();
    assert_eq!(
        last,
        json!({"changes": [change(4, "delete", 0, 0)], "compact_revision": 0})
    );
    assert_eq!(get(&served, "/key/b?at=10m").await.json()["value"], "6");
    let shown = get(&served, "/key/b?at=1970-01-01T00:00:00.000Z").await;
    assert_eq!(shown.status, 200, "the time of a change includes it");
    let before = get(&served, "/key/b?revision=2").await;
    assert!(before.body.contains("did not exist"), "{}", before.body);
    let deleted = send(&served, "DELETE", "/key/b?at=10m", "").await;
    assert_eq!(deleted.status, 400, "a parameter is never ignored");
    let all = |at: &'static str| format!("/key?prefix=&at={at}");
    assert_eq!(get(&served, &all("10m")).await.json()["count"], 1);
    let mistake = get(&served, "/key/b?at=yesterday").await;
    assert_eq!(mistake.status, 400);
    assert!(
        mistake.body.contains("2026-01-31T14:30:00Z"),
        "{}",
        mistake.body
    );
}

#[tokio::test]
async fn learner_rejects_http_writes_and_linearizable_reads() {
    let served = Served::joined();
    send(&served, "PUT", "/key/a", r#"{"value":"1"}"#).await;
    served
        .solo
        .change(|status| (status.role, status.is_standby) = (Role::Learner, true));
    let put = send(&served, "PUT", "/key/a", r#"{"value":"2"}"#).await;
    let get_linearizable = get(&served, "/key/a").await;
    for refused in [put, get_linearizable] {
        assert_eq!(refused.status, 400);
        let message = &refused.json()["message"];
        assert_eq!(message, "etcdserver: rpc not supported for learner");
    }
    let own_state = get(&served, "/key/a?serializable").await;
    assert_eq!(own_state.json()["value"], "1");
}

#[tokio::test]
async fn non_utf8_keys_and_values_are_returned_as_base64() {
    let served = Served::joined();
    let put = send(
        &served,
        "PUT",
        "/key/a%2Fb%ff",
        r#"{"value_base64":"/wA="}"#,
    )
    .await;
    assert_eq!(put.json(), json!({"key_base64": "YS9i/w==", "revision": 2}));
    let found = get(&served, "/key/a/b%FF").await.json();
    assert_eq!(
        (&found["key_base64"], &found["value_base64"]),
        (&json!("YS9i/w=="), &json!("/wA="))
    );
    let empty = send(&served, "PUT", "/key/e", r#"{"value":""}"#).await;
    assert_eq!(empty.status, 200);
    assert_eq!(get(&served, "/key/e").await.json()["value"], "");
}

#[tokio::test]
async fn a_long_list_is_read_page_by_page() {
    let served = Served::joined();
    for number in 0..7 {
        let path = format!("/key/p/{number}");
        assert_eq!(
            send(&served, "PUT", &path, r#"{"value":"x"}"#).await.status,
            200
        );
    }
    send(&served, "PUT", "/key/q", r#"{"value":"x"}"#).await;
    let mut seen = Vec::new();
    let mut path = "/key?prefix=p/&limit=3".to_owned();
    loop {
        let page = get(&served, &path).await.json();
        let keys = page["kvs"].as_array().unwrap();
        seen.extend(
            keys.iter()
                .map(|pair| pair["key"].as_str().unwrap().to_owned()),
        );
        if page["more"] == false {
            break;
        }
        path = format!("/key?prefix=p/&limit=3&after={}", seen.last().unwrap());
    }
    let expected: Vec<String> = (0..7).map(|number| format!("p/{number}")).collect();
    assert_eq!(seen, expected);
}

/// Invalid requests: method, path, body, expected status, and substrings of message and remedy.
const MISTAKES: &[(&str, &str, &str, u16, &str, &str)] = &[
    ("GET", "/", "", 404, "path / not found", "Known paths"),
    ("GET", "/keys/a", "", 404, "/keys/a not found", "/key/NAME"),
    (
        "GET",
        "/watch",
        "",
        400,
        "one key or one prefix",
        "/watch/NAME",
    ),
    (
        "GET",
        "/key/absent",
        "",
        404,
        "\"absent\" does not exist",
        "Create it with PUT",
    ),
    (
        "POST",
        "/key/a",
        "{}",
        405,
        "POST is not supported",
        "GET, PUT, DELETE",
    ),
    (
        "PATCH",
        "/key/a",
        "{}",
        405,
        "PATCH is not supported",
        "GET, PUT, DELETE",
    ),
    (
        "PUT",
        "/key/",
        r#"{"value":"x"}"#,
        405,
        "PUT is not supported on /key/",
        "The path has no key",
    ),
    (
        "DELETE",
        "/key",
        "",
        405,
        "DELETE is not supported on /key",
        "The path has no key",
    ),
    (
        "GET",
        "/key",
        "",
        400,
        "prefix is missing",
        "GET /key?prefix=TEXT",
    ),
    (
        "GET",
        "/key?prefix=a&limit=0",
        "",
        400,
        "limit=0",
        "from 1 to 10000",
    ),
    (
        "GET",
        "/key?prefix=a&limit=many",
        "",
        400,
        "limit=many",
        "an integer",
    ),
    (
        "GET",
        "/key?prefix=a&limit=99999999999999999999",
        "",
        400,
        "not an integer in the allowed range",
        "10000",
    ),
    (
        "GET",
        "/key?prefix=a&after=b",
        "",
        400,
        "does not start with prefix",
        "last key of the previous",
    ),
    (
        "GET",
        "/key?prefix=a&sort=up",
        "",
        400,
        "unknown parameter \"sort\"",
        "prefix, after",
    ),
    (
        "GET",
        "/key?prefix=%zz",
        "",
        400,
        "invalid percent escape at byte 7",
        "%25",
    ),
    (
        "GET",
        "/key/a%2",
        "",
        400,
        "invalid percent escape at byte 1",
        "two hexadecimal digits",
    ),
    (
        "GET",
        "/key/a?revision=-1",
        "",
        400,
        "revision=-1",
        "from 0 to",
    ),
    (
        "GET",
        "/key/a?revision=99",
        "",
        400,
        "future revision",
        "Correct the request",
    ),
    (
        "GET",
        "/key/a?serializable=maybe",
        "",
        400,
        "serializable=maybe",
        "omit the parameter",
    ),
    (
        "GET",
        "/key/a?rev=1",
        "",
        400,
        "unknown parameter \"rev\"",
        "serializable, revision",
    ),
    (
        "PUT",
        "/key/a",
        "",
        400,
        "the body is empty",
        "{\"value\": \"text\"}",
    ),
    (
        "PUT",
        "/key/a",
        "hello",
        400,
        "cannot be used: expected value at line 1 column 1",
        "JSON object",
    ),
    (
        "PUT",
        "/key/a",
        r#"{"value":"x""#,
        400,
        "EOF while parsing",
        "JSON object",
    ),
    (
        "PUT",
        "/key/a",
        r#"{"vlaue":"x"}"#,
        400,
        "unknown field `vlaue`",
        "value_base64",
    ),
    (
        "PUT",
        "/key/a",
        r#"{"value":7}"#,
        400,
        "invalid type: integer",
        "JSON object",
    ),
    (
        "PUT",
        "/key/a",
        r#"["x"]"#,
        400,
        "cannot be used",
        "JSON object",
    ),
    (
        "PUT",
        "/key/a",
        "{}",
        400,
        "neither value nor value_base64",
        "one field",
    ),
    (
        "PUT",
        "/key/a",
        r#"{"value":"x","value_base64":"eA=="}"#,
        400,
        "both value and",
        "one field",
    ),
    (
        "PUT",
        "/key/a",
        r#"{"value_base64":"*"}"#,
        400,
        "not base64",
        "standard alphabet",
    ),
    (
        "POST",
        "/status",
        "",
        405,
        "POST is not supported on /status",
        "GET",
    ),
    (
        "DELETE",
        "/health",
        "",
        405,
        "DELETE is not supported on /health",
        "GET",
    ),
    (
        "PUT",
        "/metrics",
        "",
        405,
        "PUT is not supported on /metrics",
        "GET",
    ),
    (
        "GET",
        "/livez/nonsense",
        "",
        404,
        "no check \"nonsense\"",
        "serializable_read",
    ),
    (
        "GET",
        "/readyz?exclude=%f",
        "",
        400,
        "invalid percent escape",
        "%25",
    ),
];

#[tokio::test]
async fn invalid_requests_get_a_message_and_a_remedy() {
    let served = Served::joined();
    for &(method, path, body, status, message, remedy) in MISTAKES {
        let reply = send(&served, method, path, body).await;
        let case = format!("{method} {path} {body}: {}", reply.body);
        assert_eq!(reply.status, status, "{case}");
        let told = reply.json();
        assert!(
            told["code"].as_str().is_some_and(|code| !code.is_empty()),
            "{case}"
        );
        assert!(
            told["message"].as_str().unwrap().contains(message),
            "{case}"
        );
        assert!(told["remedy"].as_str().unwrap().contains(remedy), "{case}");
        assert_eq!(reply.head.contains("allow: "), status == 405, "{case}");
    }
    assert_eq!(
        get(&served, "/status").await.json()["revision"],
        1,
        "nothing was changed"
    );
}

#[tokio::test]
async fn oversized_value_is_rejected_and_the_error_states_the_limit() {
    let served = Served::joined();
    let body = format!(r#"{{"value":"{}"}}"#, "x".repeat(70_000));
    let reply = send(&served, "PUT", "/key/big", &body).await;
    assert_eq!(reply.status, 413, "{}", reply.body);
    assert!(reply.body.contains("--max-request-bytes"), "{}", reply.body);
    let body = format!(r#"{{"value":"{}"}}"#, "x".repeat(700_000));
    let reply = send(&served, "PUT", "/key/big", &body).await;
    assert_eq!(reply.status, 413, "{}", reply.body);
    assert!(
        reply.body.contains("larger than the limit of 589824 bytes"),
        "{}",
        reply.body
    );
}

#[tokio::test]
async fn cross_origin_and_dns_rebinding_requests_are_rejected() {
    let served = Served::joined();
    let send = async |method: &str, host: &str, headers: &str| {
        let body = r#"{"value":"x"}"#;
        let request = format!(
            "{method} /key/a HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        raw(&served, request.as_bytes()).await
    };
    let page = "Origin: http://evil.example\r\nAccept-Language: en\r\n";
    let across = send("PUT", "localhost:2379", page).await;
    assert_eq!(across.status, 403, "{}", across.body);
    let rebound = send("PUT", "evil.example", page).await;
    assert_eq!(rebound.status, 421, "{}", rebound.body);
    assert_eq!(rebound.json()["code"], "PermissionDenied");
    assert!(
        rebound.json()["remedy"]
            .as_str()
            .unwrap()
            .contains("--host-whitelist")
    );
    assert_eq!(
        get(&served, "/key/a").await.status,
        404,
        "nothing was written"
    );
    let program = send("PUT", "demo-client.data:2379", "").await;
    assert_eq!(program.status, 200, "{}", program.body);
    let read = send("GET", "evil.example", "Accept-Language: en\r\n").await;
    assert_eq!(read.status, 421, "{}", read.body);
}

#[tokio::test]
async fn browser_at_the_root_is_sent_to_the_console_even_from_another_site() {
    let served = Served::joined();
    let request = "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
                   Accept: text/html,*/*\r\nSec-Fetch-Site: cross-site\r\n\r\n";
    let reply = raw(&served, request.as_bytes()).await;
    assert_eq!(reply.status, 302);
    assert!(reply.head.contains("location: console/"), "{}", reply.head);
    assert_eq!(get(&served, "/").await.json()["code"], "NotFound");
}

#[tokio::test]
async fn non_http_input_closes_only_its_own_connection() {
    let served = Served::joined();
    for nonsense in [
        &b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 and more\r\n\r\n"[..],
        b"hello\r\n\r\n",
    ] {
        let reply = raw(&served, nonsense).await;
        assert!(
            reply.status == 400 || reply.head.is_empty(),
            "{}",
            reply.head
        );
    }
    assert_eq!(get(&served, "/version").await.status, 200);
}

#[tokio::test]
async fn unjoined_node_is_live_but_not_ready_and_reports_why() {
    let served = Served::unjoined();
    assert_eq!(get(&served, "/livez").await.status, 200);
    assert_eq!(get(&served, "/readyz").await.status, 503);
    assert_eq!(
        get(&served, "/health").await.json(),
        json!({"health": "false", "reason": "RAFT NO LEADER"})
    );
    let reply = get(&served, "/key/a").await;
    assert_eq!(reply.status, 503);
    assert!(
        reply
            .body
            .contains("has not joined a cluster: send Bootstrap or Join"),
        "{}",
        reply.body
    );
    assert_eq!(get(&served, "/status").await.json()["phase"], "unjoined");
    assert_eq!(
        get(&served, "/version").await.json()["etcdcluster"],
        "not_decided"
    );
}

#[tokio::test]
async fn probes_name_their_checks_and_honour_verbose_and_exclude() {
    let served = Served::joined();
    assert_eq!(
        get(&served, "/health").await.body,
        "{\"health\":\"true\",\"reason\":\"\"}\n"
    );
    assert_eq!(get(&served, "/readyz").await.body, "ok\n");
    let verbose = get(
        &served,
        "/readyz?verbose&exclude=linearizable_read&exclude=unknown",
    )
    .await;
    let expected = "[+]data_corruption ok\n[+]serializable_read ok\n[+]non_learner ok\nok\n";
    assert_eq!(verbose.body, expected);
    assert_eq!(get(&served, "/livez/serializable_read").await.body, "ok\n");
    served
        .solo
        .change(|status| (status.role, status.is_standby) = (Role::Learner, true));
    let learner = get(&served, "/readyz").await;
    assert_eq!(learner.status, 503);
    assert!(
        learner
            .body
            .ends_with("[-]non_learner failed: this member is a learner\n")
    );
    assert_eq!(get(&served, "/readyz/data_corruption").await.status, 200);
    assert_eq!(get(&served, "/livez").await.status, 200);
    served.solo.change(|status| {
        status.role = Role::Follower;
        status.leader = 0;
    });
    let reply = get(&served, "/health").await;
    assert_eq!(
        (reply.status, &reply.json()["reason"]),
        (503, &json!("RAFT NO LEADER"))
    );
    assert_eq!(get(&served, "/health?serializable=true").await.status, 200);
}

#[tokio::test]
async fn metrics_report_the_member_state_and_request_counts() {
    let served = Served::joined();
    send(&served, "PUT", "/key/a", r#"{"value":"x"}"#).await;
    let text = get(&served, "/metrics").await.body;
    for line in [
        "etcd_server_has_leader 1",
        "etcd_server_is_leader 1",
        "etcd_server_id{server_id=\"cafe\"} 1",
        "etcd_debugging_mvcc_keys_total 1",
        "etcd_debugging_mvcc_current_revision 2",
        "etcd_mvcc_put_total 1",
        "quorate_http_requests_total{route=\"/key/{key}\",status=\"200\"} 1",
        "grpc_server_started_total{grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"} 0",
    ] {
        assert!(text.contains(line), "missing {line} in\n{text}");
    }
}

fn voter(id: u64) -> quorate_kv::Member {
    quorate_kv::Member {
        id,
        ..Default::default()
    }
}

#[tokio::test]
async fn f10_corruption_fails_readiness_and_reports_its_offset() {
    let served = Served::joined();
    let value = "a value that is long enough to be found";
    send(
        &served,
        "PUT",
        "/key/a",
        &format!("{{\"value\":\"{value}\"}}"),
    )
    .await;
    assert_eq!(get(&served, "/readyz/data_corruption").await.status, 200);
    served.solo.damage(value.as_bytes());
    // The value is served from the cache until it is evicted. A corrupt value is never returned.
    let mut reply = get(&served, "/key/a").await;
    for _ in 0..1000 {
        if reply.status != 200 {
            break;
        }
        assert_eq!(reply.json()["value"], value);
        tokio::time::sleep(std::time::Duration::from_millis(10)).await; // poll interval
        reply = get(&served, "/key/a").await;
    }
    assert_eq!(reply.status, 503, "{}", reply.body);
    let ready = get(&served, "/readyz/data_corruption").await;
    assert_eq!(ready.status, 503);
    assert!(ready.body.contains("is damaged at byte"), "{}", ready.body);
    assert!(ready.body.contains("restore a backup"), "{}", ready.body);
    let alive = get(&served, "/livez").await;
    assert_eq!(alive.status, 200, "a restart would not help");
    // A corrupt member stays ready if it is the only voter, but not if it is one of three.
    for (voters, expected) in [(1, 200), (3, 503)] {
        served.solo.change(|status| {
            status.members = (1..=voters).map(voter).collect();
        });
        let ready = get(&served, "/readyz?verbose").await;
        assert_eq!(ready.status, expected, "{voters} voters: {}", ready.body);
        assert!(ready.body.contains("[-]data_corruption failed"));
    }
}

#[tokio::test]
async fn a_member_with_a_damaged_log_is_not_ready() {
    let served = Served::unjoined();
    served
        .solo
        .change(|status| status.phase = quorate_member::Phase::Repairing);
    let ready = get(&served, "/readyz/data_corruption").await;
    assert_eq!(ready.status, 503);
    assert!(
        ready
            .body
            .contains(&quorate_member::RequestError::Repairing.to_string())
    );
}

/// Returns the sum of the series that start with `name` and contain all `labels`.
async fn metric(served: &Served, name: &str, labels: &[&str]) -> Option<f64> {
    let text = get(served, "/metrics").await.body;
    let lines = text.lines().filter(|line| line.starts_with(name));
    let lines = lines.filter(|line| labels.iter().all(|label| line.contains(label)));
    let values = lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
    values.reduce(|sum, value| sum + value)
}

#[tokio::test]
async fn requests_over_the_gateway_and_plain_http_count_as_grpc_calls() {
    let served = Served::joined();
    send(&served, "POST", "/v3/kv/put", r#"{"key":"YQ=="}"#).await;
    send(&served, "POST", "/v3/kv/put", "{}").await;
    send(&served, "PUT", "/key/b", r#"{"value":""}"#).await;
    send(&served, "POST", "/v3/lease/keepalive", r#"{"ID":1}"#).await;
    get(&served, "/key/missing").await;
    get(&served, "/key/a?revision=99").await;
    for (method, code, expected) in [
        ("\"Put\"", "OK", 2.0),
        ("\"Put\"", "InvalidArgument", 1.0),
        ("\"LeaseKeepAlive\"", "OK", 1.0),
        ("\"Range\"", "OK", 1.0),
        ("\"Range\"", "OutOfRange", 1.0),
    ] {
        let counted = metric(&served, "grpc_server_handled_total", &[method, code]).await;
        assert_eq!(counted, Some(expected), "{method} {code}");
    }
    let started = metric(&served, "grpc_server_started_total", &[]).await;
    assert_eq!(started, Some(6.0));
}

#[tokio::test]
async fn index_and_size_metrics_are_omitted_until_the_state_is_open() {
    let empty = Served::unjoined();
    let joined = Served::joined();
    for name in [
        "etcd_server_proposals_committed_total",
        "etcd_mvcc_db_total_size_in_bytes",
    ] {
        assert_eq!(metric(&empty, name, &[]).await, None, "{name}");
        assert!(metric(&joined, name, &[]).await.is_some(), "{name}");
    }
    let has_leader = metric(&empty, "etcd_server_has_leader", &[]).await;
    assert_eq!(has_leader, Some(0.0));
}

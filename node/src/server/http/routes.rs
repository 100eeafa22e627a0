//! The HTTP router: key routes for `curl`, probes, version, status and metrics.
//!
//! This is a thin layer that handles only routes and JSON. `service` executes the requests. Every
//! invalid request gets a JSON response with the problem and its remedy.
//!
//! Must not know: gRPC, HTTP versions.

use super::browse_routes::{children, history, revision_at};
use super::query::{flag, get, malformed, number, query, unknown_parameter, wrong_method};
use super::reply::{self, KeyValueJson, Payload, Problem, textual};
use super::{console, gateway, info, openapi, probes, sse};
use crate::server::conn::connection::{Connection, Surface, collect};
use crate::server::conn::receive::{Pieces, Unreceived};
use crate::server::counting::Counted;
use crate::server::{percent, pieces};
use crate::service::{Call, Client, Code, Piece, Probe, Status, Terms, errors};
use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header, request};
use quorate_api::{text, units};
use quorate_kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, Interval, LeaseId, Put, RangeRequest,
    Revision, Txn, TxnOp, TxnOpResult,
};
use quorate_member::metrics::MethodMetrics;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};

/// The default number of keys in a list response.
const LIST_DEFAULT: i64 = 1_000;

/// The maximum value of `limit`. Clients page through further keys with `after`.
const LIST_MAX: i64 = 10_000;

const KEY_REMEDY: &str = "Send GET, PUT or DELETE to /key/NAME, and percent-encode bytes that are \
    not allowed in a path. To list keys, send GET /key?prefix=TEXT&limit=N.";
const PUT_REMEDY: &str = "Send a JSON object with one field: {\"value\": \"text\"}, or \
    {\"value_base64\": \"…\"} for bytes that are not UTF-8.";
const SIZE_REMEDY: &str = "Store a smaller value, or raise --max-request-bytes on every member.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BodyError {
    TooLarge { bytes_max: usize },
    Unreceived(Unreceived),
}

impl From<Unreceived> for BodyError {
    fn from(unreceived: Unreceived) -> Self {
        Self::Unreceived(unreceived)
    }
}

pub async fn answer(
    connection: &Connection,
    head: &request::Parts,
    body: Pieces,
) -> Response<Payload> {
    let context = &*connection.context;
    let hosts = &context.config.hosts;
    let (route, answer) = match admit(connection, head) {
        Ok(()) if connection.surface == Surface::Grpc => {
            let remedy = "Send HTTP requests to one of this member's --listen-client-http-urls.";
            let problem = Problem::missing("this port serves gRPC only", remedy);
            ("refused", Err(problem))
        }
        Ok(()) if head.method == Method::OPTIONS && hosts.listed_origin(head).is_some() => {
            ("preflight", Ok(Response::new(Payload::Whole(Bytes::new()))))
        }
        Ok(()) => {
            let method = counted_as(head).and_then(|path| context.methods.find(path));
            let counted = method.map(|it| Counted::start(Arc::clone(&it.counters)));
            let (route, answer) = routed(connection, head, body).await;
            match counted {
                Some(counted) => (route, count(counted, answer)),
                None => (route, answer),
            }
        }
        Err(problem) => ("refused", Err(problem)),
    };
    let mut response = answer.unwrap_or_else(|problem| problem.answering(head).map(Payload::Whole));
    hosts.share(head, response.headers_mut());
    let requests = &context.metrics.server.http_requests;
    let status = response.status();
    requests.with_label_values(&[route, status.as_str()]).inc();
    response
}

/// Returns the gRPC method under which the metrics count a request to a plain HTTP route.
fn counted_as(head: &request::Parts) -> Option<&'static str> {
    match (head.uri.path().split('/').nth(1)?, &head.method) {
        ("key", &Method::GET) => Some("/etcdserverpb.KV/Range"),
        ("key", &Method::PUT) => Some("/etcdserverpb.KV/Put"),
        ("key", &Method::DELETE) => Some("/etcdserverpb.KV/DeleteRange"),
        ("watch", &Method::GET) => Some("/etcdserverpb.Watch/Watch"),
        ("children", &Method::GET) => Some("/quorate.inspect.v1.Inspect/Children"),
        ("history", &Method::GET) => Some("/quorate.history.v1.History/Changes"),
        _ => None,
    }
}

fn count(
    counted: Counted<Arc<MethodMetrics>>,
    answer: Result<Response<Payload>, Problem>,
) -> Result<Response<Payload>, Problem> {
    let problem = match answer {
        Ok(response) => {
            return Ok(response.map(|payload| match payload {
                Payload::Endless(pieces) => Payload::Endless(counted.follow(pieces)),
                whole => {
                    counted.end(Code::Ok);
                    whole
                }
            }));
        }
        Err(problem) => problem,
    };
    match (&problem.cause, problem.status) {
        (Some(status), _) => counted.fail(status),
        // In gRPC, a missing key and a failed comparison are not errors, so they count as OK.
        (None, StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED) => counted.end(Code::Ok),
        (None, _) => counted.end(problem.code),
    }
    Err(problem)
}

fn admit(connection: &Connection, head: &request::Parts) -> Result<(), Problem> {
    let hosts = &connection.context.config.hosts;
    if !console::is_link(head) {
        hosts.admit_origin(head)?;
    }
    hosts.admit_name(head, connection.is_secure)
}

/// Routes a request. Returns the route's metrics label and the response.
async fn routed(
    connection: &Connection,
    head: &request::Parts,
    body: Pieces,
) -> (&'static str, Result<Response<Payload>, Problem>) {
    let context = &*connection.context;
    let path = head.uri.path();
    if console::owns(path) || console::is_visit(head) {
        return ("/console", console::answer(connection, head, body).await);
    }
    if let Some(route) = gateway::route(path).filter(|_| context.config.gateway) {
        let answer = gateway::answer(connection, head, route, body).await;
        return ("/v3", Ok(answer));
    }
    let client = connection.client_of(&head.headers).await;
    if path == "/watch" || path.starts_with("/watch/") {
        return ("/watch", sse::watch(context, &client, head).await);
    }
    let call = client.call(Terms::default());
    let (route, answer) = match path {
        "/health" => ("/health", probes::health(context, head).await),
        "/version" => ("/version", get(head, || Ok(info::version(context)))),
        "/status" => ("/status", get(head, || Ok(info::status(context)))),
        "/metrics" => ("/metrics", get(head, || Ok(info::metrics(context)))),
        "/openapi.json" => {
            let document = openapi::document(&context.methods, context.config.gateway);
            let answer = get(head, || Ok(reply::json(StatusCode::OK, &document)));
            ("/openapi.json", answer)
        }
        "/children" => ("/children", children(call, head).await),
        "/key" | "/key/" => return ("/key", list(&client, head).await),
        _ if path == "/livez" || path.starts_with("/livez/") => {
            ("/livez", probes::probe(context, head, Probe::Live).await)
        }
        _ if path == "/readyz" || path.starts_with("/readyz/") => {
            ("/readyz", probes::probe(context, head, Probe::Ready).await)
        }
        _ if path.starts_with("/key/") => (
            "/key/{key}",
            key(connection, call, head, &path["/key/".len()..], body).await,
        ),
        _ if path.starts_with("/history/") => (
            "/history/{key}",
            history(call, head, &path["/history/".len()..]).await,
        ),
        _ => ("other", Err(unknown_path(path))),
    };
    (route, answer.map(|answer| answer.map(Payload::Whole)))
}

fn unknown_path(path: &str) -> Problem {
    if gateway::route(path).is_some() {
        return Problem::missing(
            "the JSON gateway is disabled",
            "Start this member without --enable-grpc-gateway=false, or use gRPC.",
        );
    }
    Problem::missing(
        format!("path {path} not found"),
        "Known paths: /console/, /key/NAME, /key?prefix=TEXT, /children?prefix=TEXT, \
         /history/NAME, /watch/NAME, /watch?prefix=TEXT, \
         /status, /health, /livez, /readyz, /version, /metrics, /openapi.json, /v3/…; \
         gRPC is served at --listen-client-urls.",
    )
}

#[derive(Serialize)]
struct Found {
    #[serde(flatten)]
    pair: KeyValueJson,
    revision: i64,
}

#[derive(Serialize)]
struct Listed {
    kvs: Vec<KeyValueJson>,
    count: i64,
    more: bool,
    revision: i64,
}

#[derive(Serialize)]
struct Changed {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    revision: i64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object with a value")]
struct PutBody {
    value: Option<String>,
    value_base64: Option<String>,
}

/// Serves `/key/{key}`, which reads, writes or deletes one key.
async fn key(
    connection: &Connection,
    call: Call<'_>,
    head: &request::Parts,
    encoded: &str,
    body: Pieces,
) -> Result<Response<Bytes>, Problem> {
    let key = percent::decode(encoded).map_err(|bad| malformed("path", head, bad))?;
    let key = Bytes::from(key);
    match head.method {
        Method::GET => get_key(call, head, key).await,
        Method::DELETE if !query(head)?.is_empty() => Err(Problem::bad(
            format!("{} accepts no query parameters", head.method),
            "Nothing was changed. Remove the parameters. Encode a question mark in a key as %3F.",
        )),
        Method::PUT => put_key(connection, call, head, key, body).await,
        Method::DELETE => delete_key(call, head, key).await,
        _ => Err(wrong_method(head, "GET, PUT, DELETE")),
    }
}

async fn get_key(
    call: Call<'_>,
    head: &request::Parts,
    key: Bytes,
) -> Result<Response<Bytes>, Problem> {
    let mut request = RangeRequest::new(Interval::Key(key.clone()));
    for (name, value) in query(head)? {
        match name.as_str() {
            "serializable" => request.serializable = flag(&name, &value)?,
            "revision" => request.revision = Revision(number(&name, &value, 0, i64::MAX)?),
            "at" => request.revision = revision_at(call, &value).await?,
            _ => return Err(unknown_parameter(&name, "serializable, revision, at")),
        }
    }
    let revision = request.revision.0;
    let found = call.range(request, |result, _| {
        let pair = result.kvs.into_iter().next()?;
        let tag = pair.mod_revision;
        let revision = result.revision.0;
        let pair = KeyValueJson::from(pair);
        Some((tag, Found { pair, revision }))
    });
    match found.await? {
        Some((tag, found)) => Ok(tagged(reply::json(StatusCode::OK, &found), tag)),
        None if revision > 0 => Err(Problem::missing(
            format!(
                "key {:?} did not exist at revision {revision}",
                String::from_utf8_lossy(&key)
            ),
            "GET /history/NAME shows when it was created and deleted.",
        )),
        None => Err(Problem::missing(
            format!("key {:?} does not exist", String::from_utf8_lossy(&key)),
            format!("Create it with PUT on the same path. {PUT_REMEDY}"),
        )),
    }
}

async fn put_key(
    connection: &Connection,
    call: Call<'_>,
    head: &request::Parts,
    key: Bytes,
    body: Pieces,
) -> Result<Response<Bytes>, Problem> {
    let body = collect(connection, &head.headers, body).await;
    let (body, _held) = body.map_err(|error| match error {
        BodyError::TooLarge { bytes_max } => Problem {
            status: StatusCode::PAYLOAD_TOO_LARGE,
            ..Problem::bad(
                format!("the body is larger than the limit of {bytes_max} bytes"),
                SIZE_REMEDY,
            )
        },
        BodyError::Unreceived(Unreceived::Broken(_)) => {
            Problem::bad("the request body is incomplete", "Send the request again.")
        }
        BodyError::Unreceived(unreceived) => Status::from(unreceived).into(),
    })?;
    let value = put_value(&body)?;
    let mut ttl = None;
    let condition = condition(head, &key)?;
    for (name, value) in query(head)? {
        match name.as_str() {
            "ttl" => {
                let seconds = units::ttl_seconds(&String::from_utf8_lossy(&value));
                let value = seconds.map_or(value, |seconds| seconds.to_string().into_bytes());
                ttl = Some(number(&name, &value, 1, i64::from(u32::MAX))?);
            }
            _ => return Err(unknown_parameter(&name, "ttl")),
        }
    }
    let lease = match ttl {
        Some(ttl) => call.grant(LeaseId(0), ttl).await?.1,
        None => LeaseId(0),
    };
    let put = Put {
        key: key.clone(),
        value,
        lease,
        ..Put::default()
    };
    let written = write(call, &key, condition, TxnOp::Put(put)).await;
    if ttl.is_some()
        && written
            .as_ref()
            .is_err_and(|it| it.status.is_client_error())
    {
        // Revoke the lease granted for the rejected put. If that fails, the lease expires anyway.
        let _ = call.revoke(lease).await;
    }
    written
}

/// Converts `If-Match` or `If-None-Match` to a comparison. The ETag of a key is its `mod_revision`.
fn condition(head: &request::Parts, key: &Bytes) -> Result<Option<Compare>, Problem> {
    let given = |name| head.headers.get(name).map(HeaderValue::as_bytes);
    let (result, revision) = match (given(header::IF_MATCH), given(header::IF_NONE_MATCH)) {
        (None, None) => return Ok(None),
        (None, Some(b"*")) => (CompareResult::Equal, 0),
        (Some(b"*"), None) => (CompareResult::Greater, 0),
        (Some([b'"', tag @ .., b'"'] | tag), None) => {
            (CompareResult::Equal, number("If-Match", tag, 1, i64::MAX)?)
        }
        _ => {
            return Err(Problem::bad(
                "this precondition is not supported",
                "Send either If-Match with the ETag of the key, or If-None-Match: * to create it.",
            ));
        }
    };
    Ok(Some(Compare {
        interval: Interval::Key(key.clone()),
        target: CompareTarget::Mod(Revision(revision)),
        result,
    }))
}

fn tagged(mut response: Response<Bytes>, revision: Revision) -> Response<Bytes> {
    let tag = HeaderValue::try_from(format!("\"{revision}\"")).expect("digits and quotes");
    response.headers_mut().insert(header::ETAG, tag);
    response
}

async fn write(
    call: Call<'_>,
    key: &[u8],
    condition: Option<Compare>,
    op: TxnOp,
) -> Result<Response<Bytes>, Problem> {
    let lease = match &op {
        TxnOp::Put(put) if put.lease != LeaseId(0) => Some(put.lease.0.to_string()),
        _ => None,
    };
    let txn = Txn {
        compare: Vec::from_iter(condition),
        success: vec![op],
        failure: Vec::new(),
    };
    let (revision, result) = call.txn(txn).await.map_err(|status| {
        let mut problem = Problem::from(status);
        if problem.cause == Some(errors::REQUEST_TOO_LARGE) {
            problem.status = StatusCode::PAYLOAD_TOO_LARGE;
            SIZE_REMEDY.clone_into(&mut problem.remedy);
        }
        problem
    })?;
    let deleted = match result.responses.first() {
        Some(TxnOpResult::DeleteRange { result, .. }) => Some(result.deleted),
        Some(_) => None,
        None => {
            return Err(Problem {
                status: StatusCode::PRECONDITION_FAILED,
                code: Code::FailedPrecondition,
                ..Problem::bad(
                    "the key does not match the If-Match or If-None-Match precondition",
                    "Nothing was changed. GET the key for its current value and ETag.",
                )
            });
        }
    };
    let (key, key_base64) = textual(key);
    let changed = Changed {
        key,
        key_base64,
        deleted,
        lease,
        revision: revision.0,
    };
    let response = reply::json(StatusCode::OK, &changed);
    Ok(if deleted.is_some() {
        response
    } else {
        tagged(response, revision)
    })
}

fn put_value(body: &[u8]) -> Result<Bytes, Problem> {
    if body.is_empty() {
        return Err(Problem::bad("the body is empty", PUT_REMEDY));
    }
    let body =
        text::json(body).map_err(|why| Problem::bad(format!("the body {why}"), PUT_REMEDY))?;
    let parsed: PutBody = serde_json::from_slice(&body)
        .map_err(|error| Problem::bad(format!("the body cannot be used: {error}"), PUT_REMEDY))?;
    match (parsed.value, parsed.value_base64) {
        (Some(text), None) => Ok(Bytes::from(text)),
        (None, Some(text)) => text::base64(&text).map(Bytes::from).ok_or_else(|| {
            Problem::bad(
                "value_base64 is not base64",
                "Encode the value with the standard alphabet and padding, as `base64` does.",
            )
        }),
        (Some(_), Some(_)) => Err(Problem::bad(
            "both value and value_base64 are set",
            PUT_REMEDY,
        )),
        (None, None) => Err(Problem::bad(
            "neither value nor value_base64 is set",
            PUT_REMEDY,
        )),
    }
}

async fn delete_key(
    call: Call<'_>,
    head: &request::Parts,
    key: Bytes,
) -> Result<Response<Bytes>, Problem> {
    let delete = DeleteRange {
        interval: Interval::Key(key.clone()),
        prev_kv: false,
    };
    let condition = condition(head, &key)?;
    write(call, &key, condition, TxnOp::DeleteRange(delete)).await
}

/// Serves `/key?prefix=…&limit=…&after=…`, which lists keys.
async fn list(client: &Client, head: &request::Parts) -> Result<Response<Payload>, Problem> {
    let call = client.call(Terms::default());
    let mut lists = OnceLock::new();
    if head.method != Method::GET {
        let mut problem = wrong_method(head, "GET");
        problem.remedy = format!("The path has no key. {KEY_REMEDY}");
        return Err(problem);
    }
    let mut prefix = None;
    let mut after = None;
    let mut limit = LIST_DEFAULT;
    let mut serializable = false;
    let mut keys_only = false;
    let mut revision = Revision(0);
    for (name, value) in query(head)? {
        match name.as_str() {
            "prefix" => prefix = Some(value),
            "after" => after = Some(value),
            "limit" => limit = number(&name, &value, 1, LIST_MAX)?,
            "serializable" => serializable = flag(&name, &value)?,
            "keys_only" => keys_only = flag(&name, &value)?,
            "revision" => revision = Revision(number(&name, &value, 0, i64::MAX)?),
            "at" => revision = revision_at(call, &value).await?,
            _ => {
                let known = "prefix, after, limit, serializable, keys_only, revision, at";
                return Err(unknown_parameter(&name, known));
            }
        }
    }
    let Some(prefix) = prefix else {
        return Err(Problem::bad(
            "the parameter prefix is missing",
            "Send GET /key?prefix=TEXT; an empty prefix lists every key.",
        ));
    };
    let interval = page(Bytes::from(prefix), after)?;
    let request = RangeRequest {
        limit,
        serializable,
        keys_only,
        revision,
        ..RangeRequest::new(interval)
    };
    let listed = call.in_pieces(&lists).range(request, |result, _| {
        let listed = Listed {
            kvs: result.kvs.into_iter().map(KeyValueJson::from).collect(),
            count: result.count,
            more: result.more,
            revision: result.revision.0,
        };
        reply::json(StatusCode::OK, &listed)
    });
    let (head, text) = listed.await?.into_parts();
    let Some(lists) = lists.take() else {
        return Ok(Response::from_parts(head, Payload::Whole(text)));
    };
    let pieces = pieces::json(client, text, lists, |piece| match piece {
        Piece::Pairs(pairs) => {
            let pairs = Vec::from_iter(pairs.into_iter().map(KeyValueJson::from));
            Ok(reply::json(StatusCode::OK, &pairs).into_body())
        }
        Piece::Events(_) => unreachable!("a range has only pairs"),
    })?;
    let payload = Payload::until_error(pieces, |status| format!("\n{}\n", status.message));
    Ok(Response::from_parts(head, payload))
}

fn page(prefix: Bytes, after: Option<Vec<u8>>) -> Result<Interval, Problem> {
    let Some(mut start) = after else {
        return Ok(Interval::prefix(prefix));
    };
    if !start.starts_with(&prefix) {
        return Err(Problem::bad(
            format!(
                "after {:?} does not start with prefix {:?}",
                String::from_utf8_lossy(&start),
                String::from_utf8_lossy(&prefix)
            ),
            "Pass the last key of the previous list as after, with the same prefix.",
        ));
    }
    // Appending a zero byte gives the smallest key that follows `after`.
    start.push(0);
    let start = Bytes::from(start);
    Ok(match Interval::prefix(prefix) {
        Interval::Between { end, .. } => Interval::Between { start, end },
        Interval::Key(_) | Interval::From(_) => Interval::From(start),
    })
}

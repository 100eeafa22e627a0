//! Serves gRPC without a framework.
//!
//! It routes a request by its path (`methods`), extracts the message from its frame (`frame`), runs
//! the call in the connection's task (`dispatch` or `streams`), and writes the response and
//! trailers directly.
//!
//! A unary call needs no separate task or boxed future here. That accounts for most of the
//! difference between a request that costs a few microseconds and one that costs ten or more.
//!
//! Must not know: messages.

pub mod admin;
pub mod auth;
mod backup;
pub mod convert;
pub mod dispatch;
pub mod frame;
pub mod health;
pub mod inspect;
pub mod keyspace;
pub mod keyspace_moves;
pub mod methods;
pub mod protobuf;
pub mod reflection;
pub mod spans;
pub mod streams;
pub mod switch;
pub mod txn_wire;
mod upgrade;
pub mod watch_wire;

use crate::server::conn::connection::Connection;
use crate::server::conn::read_ahead::read_ahead;
use crate::server::counting::Counted;
use crate::server::pieces::{self, Answer, Shape};
use crate::service::budget::{SMALL_BYTES, Transfer};
use crate::service::{ApiVersion, Code, Status, Terms};
use bytes::Bytes;
use frame::{
    Message, messages, read_message, read_messages, send, send_patiently, trailers, trailers_ok,
    while_open,
};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue, header, request};
use methods::{Kind, Method, Rpc, unknown};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;
use streams::Requests;

const CLIENT_API_VERSION: HeaderName = HeaderName::from_static("client-api-version");
const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
const CONTENT_TYPE_GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// A stream waits for flow-control capacity only once per this many short messages, because each
/// wait costs a task wake-up.
const UNASKED_SENDS_MAX: usize = 8;

pub fn is_grpc(headers: &HeaderMap) -> bool {
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

pub async fn serve(
    connection: &Connection,
    head: request::Parts,
    body: RecvStream,
    mut respond: SendResponse<Bytes>,
) {
    let context = &*connection.context;
    let path = head.uri.path();
    let Some(method) = context.methods.find(path) else {
        return refuse(&mut respond, &unknown(path));
    };
    let counted = Counted::start(&*method.counters);
    let spans = context.spans.as_ref();
    let mut span =
        spans.and_then(|spans| spans.begin(path, &head.headers, context.service.unix_ms()));
    let ended = match method.kind {
        Kind::Unary => {
            let headers = head.headers;
            unary(connection, method, headers, body, &mut respond, &mut span).await
        }
        _ if method.rpc == Rpc::Reflection => {
            let code = Box::pin(reflection::serve(connection, head, body, respond)).await;
            return counted.end(code);
        }
        _ => {
            let headers = head.headers;
            Box::pin(streamed(connection, method, headers, body, &mut respond)).await
        }
    };
    let status = ended.unwrap_or_else(|status| {
        refuse(&mut respond, &status);
        status
    });
    if let Some((spans, span)) = spans.zip(span) {
        spans.end(span, status.code);
    }
    match status.code {
        Code::Ok => counted.end(Code::Ok),
        _ => counted.fail(&status),
    }
}

/// Reads the options of a call from its metadata.
pub fn terms(headers: &HeaderMap, bytes: usize) -> Terms {
    let version = headers.get(CLIENT_API_VERSION);
    Terms {
        api_version: ApiVersion::read(version.map(HeaderValue::as_bytes)),
        needs_leader: headers.get(HAS_LEADER).is_some_and(|value| value == "true"),
        bytes,
    }
}

/// Runs a unary call within its deadline, and returns the framed response.
pub async fn call(
    connection: &Connection,
    rpc: Rpc,
    headers: HeaderMap,
    message: Message,
) -> Result<Answer, Status> {
    let uncounted = if message.held.is_some() {
        0
    } else {
        message.bytes.len()
    };
    let client = connection.client_of(&headers).await;
    let mut call = client.call(terms(&headers, uncounted));
    let mut lists = OnceLock::new();
    if shape(rpc).is_some() {
        call = call.in_pieces(&lists);
    }
    let timeout = headers.get(GRPC_TIMEOUT).and_then(parse_timeout);
    // Free the headers early. Decoded, they can be many times their wire size, and calls can be
    // slow.
    drop(headers);
    let context = &connection.context;
    let frames = {
        let mut answer = pin!(dispatch::answer(context, call, rpc, message.bytes));
        match timeout {
            Some(timeout) => context.service.within(timeout, answer.as_mut()).await,
            None => answer.await,
        }
        .map_err(|status| client.attribute_timeout(status))?
    };
    let lists = lists.take().unwrap_or_default();
    Ok(Answer { frames, lists })
}

/// Returns the response message type of a method whose response may be sent in chunks.
fn shape(rpc: Rpc) -> Option<Shape> {
    match rpc {
        Rpc::Range => Some(Shape::Range),
        Rpc::Put => Some(Shape::Put),
        Rpc::DeleteRange => Some(Shape::DeleteRange),
        Rpc::Txn => Some(Shape::Txn),
        _ => None,
    }
}

/// Returns whether a call ends when its client cancels it, so that it leaves its queue and its
/// write cannot return later. Administrative calls with several steps finish.
fn is_cancelable(rpc: Rpc) -> bool {
    let is_single_write = matches!(
        rpc,
        Rpc::LeaseGrant | Rpc::LeaseRevoke | Rpc::Unlock | Rpc::Proclaim | Rpc::Resign
    );
    is_single_write
        || shape(rpc).is_some()
        || matches!(rpc, Rpc::Lock | Rpc::Campaign | Rpc::Auth(_))
}

async fn unary(
    connection: &Connection,
    method: &Method,
    headers: HeaderMap,
    body: RecvStream,
    respond: &mut SendResponse<Bytes>,
    span: &mut Option<spans::Open>,
) -> Result<Status, Status> {
    let metrics = &connection.context.metrics.server;
    let message = read_message(connection, &headers, body).await?;
    if let Some(span) = span {
        span.describe(method.rpc, &message.bytes);
    }
    metrics
        .client_received_bytes
        .inc_by(message.bytes.len() as u64);
    method.counters.received.inc();
    let is_cancelable = is_cancelable(method.rpc);
    let made = tokio::select! {
        biased;
        made = call(connection, method.rpc, headers, message) => made?,
        _ = poll_fn(|task| respond.poll_reset(task)), if is_cancelable => return Ok(Status::new(Code::Cancelled, "")),
    };
    method.counters.sent.inc();
    if let Some(shape) = shape(method.rpc).filter(|_| made.is_outline()) {
        return Box::pin(answer_in_pieces(connection, respond, shape, made)).await;
    }
    metrics.client_sent_bytes.inc_by(made.frames.len() as u64);
    answer(connection, respond, made.frames).await;
    Ok(Status::new(Code::Ok, ""))
}

async fn answer_in_pieces(
    connection: &Connection,
    respond: &mut SendResponse<Bytes>,
    shape: Shape,
    outline: Answer,
) -> Result<Status, Status> {
    let pieces = pieces::protobuf(&connection.client, shape, outline).await?;
    let Ok(mut stream) = respond.send_response(head(), false) else {
        return Ok(Status::new(Code::Cancelled, ""));
    };
    let status = send_pieces(connection, &mut stream, pieces, None).await;
    let status = status.err().unwrap_or(Status::new(Code::Ok, ""));
    let _ = stream.send_trailers(trailers(&status));
    Ok(status)
}

async fn send_revision(
    connection: &Connection,
    stream: &mut SendStream<Bytes>,
    outline: Answer,
    transfer: &mut Transfer,
) -> Result<(), Status> {
    let pieces = pieces::protobuf(&connection.client, Shape::Watch, outline).await?;
    send_pieces(connection, stream, pieces, Some(transfer)).await
}

/// Sends one gRPC frame in chunks. If `transfer` is set (for watches), the client may read slowly.
async fn send_pieces(
    connection: &Connection,
    stream: &mut SendStream<Bytes>,
    mut pieces: pieces::Pieces,
    mut transfer: Option<&mut Transfer>,
) -> Result<(), Status> {
    let metrics = &connection.context.metrics.server;
    while let Some(piece) = pieces.try_next().await? {
        metrics.client_sent_bytes.inc_by(piece.len() as u64);
        let sent = match &mut transfer {
            Some(transfer) => send_patiently(stream, transfer, piece).await,
            None => send(stream, &connection.client.unsent, piece).await,
        };
        sent.map_err(|error| Status::new(Code::Cancelled, error.to_string()))?;
    }
    Ok(())
}

/// Serves a streaming call. Returns its final status, as `Err` if the caller must still send it.
async fn streamed(
    connection: &Connection,
    method: &Method,
    headers: HeaderMap,
    body: RecvStream,
    respond: &mut SendResponse<Bytes>,
) -> Result<Status, Status> {
    if method.kind != Kind::BidiStream {
        let request = read_message(connection, &headers, body).await?.bytes;
        let requests = stream::iter([Ok(request)]).boxed();
        return respond_to(connection, method, headers, requests, respond).await;
    }
    let _window = connection.open_window(&body);
    let (pieces, receive) = read_ahead(body);
    let requests = read_messages(connection, &headers, pieces).boxed();
    tokio::select! {
        biased;
        never = receive => match never {},
        ended = respond_to(connection, method, headers, requests, respond) => ended,
    }
}

async fn respond_to(
    connection: &Connection,
    method: &Method,
    headers: HeaderMap,
    requests: Requests,
    respond: &mut SendResponse<Bytes>,
) -> Result<Status, Status> {
    let metrics = &connection.context.metrics.server;
    let received = method.counters.received.clone();
    let bytes = metrics.client_received_bytes.clone();
    let requests = requests.inspect_ok(move |message| {
        received.inc();
        bytes.inc_by(message.len() as u64);
    });
    let failures = |direction| {
        let api = match method.rpc {
            Rpc::Watch => "watch",
            Rpc::LeaseKeepAlive => "lease-keepalive",
            _ => return None,
        };
        Some(metrics.stream_failures.with_label_values(&[direction, api]))
    };
    let unreceived = failures("receive");
    let requests = requests.inspect_err(move |status| {
        // A cancellation by the client does not count as a failure.
        if status.code != Code::Cancelled {
            unreceived.iter().for_each(|it| it.inc());
        }
    });
    let mut answers = connection
        .open(method.rpc, headers, requests.boxed())
        .await?;
    let Ok(mut stream) = respond.send_response(head(), false) else {
        return Ok(Status::new(Code::Cancelled, ""));
    };
    let mut turns = (0..UNASKED_SENDS_MAX).cycle();
    let mut transfer = Transfer::new(&connection.client.unsent);
    let status = loop {
        let frames = match while_open(&mut stream, answers.try_next()).await {
            Some(Ok(Some(outline))) if outline.is_outline() => {
                method.counters.sent.inc();
                let sent = send_revision(connection, &mut stream, outline, &mut transfer);
                match Box::pin(sent).await {
                    Ok(()) => continue,
                    Err(status) => break status,
                }
            }
            Some(Ok(Some(whole))) => whole.frames,
            Some(Ok(None)) => break Status::new(Code::Ok, ""),
            Some(Err(status)) => break status,
            None => return Ok(Status::new(Code::Cancelled, "")),
        };
        metrics.client_sent_bytes.inc_by(frames.len() as u64);
        let count = messages(&frames).count();
        method.counters.sent.inc_by(count as u64);
        let sent = if frames.len() <= SMALL_BYTES / UNASKED_SENDS_MAX && turns.next() != Some(0) {
            stream.send_data(frames, false)
        } else {
            send_patiently(&mut stream, &mut transfer, connection.count(frames)).await
        };
        if sent.is_err() {
            failures("send").inspect(|counter| counter.inc());
            return Ok(Status::new(Code::Cancelled, ""));
        }
    };
    let _ = stream.send_trailers(trailers(&status));
    Ok(status)
}

fn head() -> http::Response<()> {
    let mut head = http::Response::new(());
    head.headers_mut()
        .insert(header::CONTENT_TYPE, CONTENT_TYPE_GRPC);
    head
}

/// Reads the header `grpc-timeout`: up to eight digits and a unit.
fn parse_timeout(value: &HeaderValue) -> Option<Duration> {
    let (unit, digits) = value.as_bytes().split_last()?;
    if digits.is_empty() || digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let number: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    match unit {
        b'H' => Some(Duration::from_secs(number * 3600)),
        b'M' => Some(Duration::from_secs(number * 60)),
        b'S' => Some(Duration::from_secs(number)),
        b'm' => Some(Duration::from_millis(number)),
        b'u' => Some(Duration::from_micros(number)),
        b'n' => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// Sends the headers, message and trailers of a response. Errors are ignored, because they mean
/// that the client has disconnected.
async fn answer(connection: &Connection, respond: &mut SendResponse<Bytes>, frame: Bytes) {
    let Ok(mut stream) = respond.send_response(head(), false) else {
        return;
    };
    let sent = if frame.len() > SMALL_BYTES {
        let frame = connection.count(frame);
        send(&mut stream, &connection.client.unsent, frame).await
    } else {
        stream.send_data(frame, false)
    };
    if sent.is_ok() {
        let _ = stream.send_trailers(trailers_ok());
    }
}

/// Rejects a call with a trailers-only response.
pub fn refuse(respond: &mut SendResponse<Bytes>, status: &Status) {
    let mut head = head();
    head.headers_mut().extend(trailers(status));
    let _ = respond.send_response(head, true);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeout_header_is_parsed_with_its_unit() {
        let read = |text| parse_timeout(&HeaderValue::from_static(text));
        assert_eq!(read("5S"), Some(Duration::from_secs(5)));
        assert_eq!(read("4999m"), Some(Duration::from_millis(4999)));
        assert_eq!(
            read("99999999H"),
            Some(Duration::from_secs(99_999_999 * 3600))
        );
        for bad in ["", "S", "5", "-1S", "123456789S", "5x"] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }
}

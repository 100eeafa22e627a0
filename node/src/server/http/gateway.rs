//! etcd's JSON gateway under `/v3/`. It serves the gRPC calls, and converts each message to and
//! from JSON with its descriptor.
//!
//! Must not know: any specific message or call.

use super::json::{GROWTH, from_json, to_json};
use super::render::render;
use super::reply::{self, Payload};
use super::websocket;
use crate::server::conn::connection::{Connection, READ_ONLY};
use crate::server::conn::receive::{Pieces, receive_plain, split};
use crate::server::counting::Counted;
use crate::server::grpc;
use crate::server::grpc::frame::Message;
use crate::server::grpc::methods::{DESCRIPTORS, Kind, Method};
use crate::server::grpc::protobuf;
use crate::server::pieces::{self, Answer};
use crate::service::{Client, Code, Piece, Status};
use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderName, Response, StatusCode, header, request};
use http_body_util::BodyExt;
use prost_reflect::{MessageDescriptor, MethodDescriptor};
use serde_json::{Value, json};
use std::fmt::Display;
use std::future::ready;
use std::sync::Arc;

/// Returns the part of `path` after `/v3` or `/v3beta`, or `None` if it is not a gateway path.
pub fn route(path: &str) -> Option<&str> {
    let rest = path
        .strip_prefix("/v3beta")
        .or_else(|| path.strip_prefix("/v3"));
    rest.filter(|rest| rest.starts_with('/'))
}

pub async fn answer(
    connection: &Connection,
    head: &request::Parts,
    route: &str,
    body: Pieces,
) -> Response<Payload> {
    let answer = match connection.context.methods.find_json(route) {
        None => Err(Status::new(Code::NotFound, "Not Found")),
        Some(method) if method.kind != Kind::Unary && websocket::is_asked_for(head) => {
            connection.upgrade.get_or_init(|| head.clone());
            return websocket::accept(head);
        }
        Some(_) if head.method != http::Method::POST => {
            Err(Status::new(Code::Unimplemented, "Method Not Allowed"))
        }
        Some(method) if method.kind == Kind::Unary => {
            let counted = Counted::start(&*method.counters);
            counted.settle(unary(connection, method, head, body).await)
        }
        Some(method) => match streamed(connection, method, head, body).await {
            Ok(payload) => Ok(payload),
            Err(status) => {
                let body = json!({"error": error(&status)});
                return reply::json(http_status(status.code), &body).map(Payload::Whole);
            }
        },
    };
    match answer {
        Ok(payload) => reply::typed(StatusCode::OK, "application/json", "").map(|_| payload),
        Err(status) => {
            let mut body = error(&status);
            // etcd up to 3.5 returns the message in the `error` field.
            body["error"] = body["message"].clone();
            reply::json(http_status(status.code), &body).map(Payload::Whole)
        }
    }
}

async fn unary(
    connection: &Connection,
    method: &Method,
    head: &request::Parts,
    body: Pieces,
) -> Result<Payload, Status> {
    let described = describe(method);
    let bytes_max = json_bytes_max(connection);
    let check = |so_far| check_size(so_far, bytes_max);
    let (json, held) = receive_plain(connection, &head.headers, body, bytes_max, check).await?;
    let message = Message {
        bytes: from_json(described.input(), &json)?,
        held: Some(held),
    };
    let metrics = &connection.context.metrics.server;
    method.counters.received.inc();
    (metrics.client_received_bytes).inc_by(message.bytes.len() as u64);
    let answer = grpc::call(connection, method.rpc, metadata(&head.headers), message).await?;
    let output = described.output();
    let bytes = answer.frames.len();
    method.counters.sent.inc();
    metrics.client_sent_bytes.inc_by(bytes as u64);
    if answer.is_outline() {
        let pieces = in_pieces(&connection.client, &output, answer, ["", ""])?;
        return Ok(Payload::until_error(pieces, error_line));
    }
    let convert = move || to_json(&output, &answer.frames, ["", ""]);
    Ok(Payload::Whole(
        render(&connection.client, bytes, GROWTH, convert).await?,
    ))
}

/// Streams a large response as JSON, converting one chunk of its pairs or events at a time.
fn in_pieces(
    client: &Client,
    output: &MessageDescriptor,
    outline: Answer,
    around: [&str; 2],
) -> Result<pieces::Pieces, Status> {
    let array = |piece| {
        let (name, number) = match piece {
            Piece::Pairs(_) => ("etcdserverpb.RangeResponse", 2),
            Piece::Events(_) => ("etcdserverpb.WatchResponse", 11),
        };
        let message = pieces::encode_items(number, piece);
        let described = DESCRIPTORS
            .get_message_by_name(name)
            .expect("etcd defines it");
        let frame = [&protobuf::header(message.len())?[..], &message].concat();
        to_json(&described, &frame, ["", ""])
    };
    let text = to_json(output, &outline.frames, around)?;
    pieces::json(client, text, outline.lists, array)
}

/// Serves a streaming call. Requests are concatenated JSON objects. Each response is one line, sent
/// as a separate chunk.
async fn streamed(
    connection: &Connection,
    method: &Method,
    head: &request::Parts,
    mut body: Pieces,
) -> Result<Payload, Status> {
    if let Pieces::Right(body) = &mut body {
        body.window = connection.open_window(&body.stream);
    }
    let metadata = metadata(&head.headers);
    let pieces = body.into_data_stream();
    let answers = lines(connection, method, metadata, pieces);
    // As in etcd, the HTTP status is not sent until the first response is ready.
    let mut answers = answers.await?.fuse();
    let answers = stream::iter(answers.try_next().await?.map(Ok)).chain(answers);
    Ok(Payload::until_error(answers, error_line))
}

/// Runs the streaming call for which the connection was upgraded to a WebSocket.
pub async fn upgraded(connection: &Connection, head: &request::Parts) -> Option<()> {
    let path = head.uri.path();
    let route = route(path.strip_prefix("/console").unwrap_or(path))?;
    let method = connection.context.methods.find_json(route)?;
    let mut metadata = metadata(&head.headers);
    metadata.extend(websocket::token(head).map(|token| (header::AUTHORIZATION, token)));
    let call = |messages| {
        let lines = stream::once(lines(connection, method, metadata, messages)).try_flatten();
        // Ignore an error in mid-line, because a client never receives a partial WebSocket message.
        reply::until_error(lines.boxed(), error_line).filter_map(|part| ready(part.ok()))
    };
    websocket::serve(head, call).await
}

/// Runs a streaming call and counts it in the metrics. A JSON request may span several `pieces`.
async fn lines<E: Display + Send + 'static>(
    connection: &Connection,
    method: &Method,
    metadata: HeaderMap,
    pieces: impl Stream<Item = Result<Bytes, E>> + Unpin + Send + 'static,
) -> Result<pieces::Pieces, Status> {
    let counted = Counted::start(Arc::clone(&method.counters));
    match open(connection, method, metadata, pieces).await {
        Ok(lines) => Ok(counted.follow(lines)),
        failed => counted.settle(failed),
    }
}

async fn open<E: Display + Send + 'static>(
    connection: &Connection,
    method: &Method,
    metadata: HeaderMap,
    pieces: impl Stream<Item = Result<Bytes, E>> + Unpin + Send + 'static,
) -> Result<pieces::Pieces, Status> {
    let described = describe(method);
    let bytes_max = json_bytes_max(connection);
    let input = described.input();
    let output = described.output();
    let mut scan = ObjectScan::default();
    let objects = split(pieces, &connection.client.received, move |so_far| {
        let len = scan.first_len(so_far);
        check_size(len.unwrap_or(so_far.len()), bytes_max).map(|()| len)
    });
    let objects = objects.try_filter(|json| ready(!json.trim_ascii().is_empty()));
    let mut requests = objects
        .map(move |json| from_json(input.clone(), &json?))
        .boxed()
        .fuse();
    // The connection can be evicted until the first request has arrived.
    let first = {
        let _unfinished = connection.unfinished();
        requests.try_next().await?
    };
    let requests = stream::iter(first.map(Ok)).chain(requests).boxed();
    let answers = connection.open(method.rpc, metadata, requests).await?;
    let client = Arc::new(connection.client.clone());
    let lines = answers.and_then(move |answer| {
        const AROUND: [&str; 2] = ["{\"result\":", "}\n"];
        let client = Arc::clone(&client);
        let output = output.clone();
        let bytes = answer.frames.len();
        async move {
            if answer.is_outline() {
                return in_pieces(&client, &output, answer, AROUND);
            }
            let convert = move || to_json(&output, &answer.frames, AROUND);
            let all = client
                .unsent
                .count(render(&client, bytes, GROWTH, convert).await?);
            let each = all.split_inclusive(|byte| *byte == b'\n');
            Ok(stream::iter(each.map(|line| Ok(all.slice_ref(line))).collect::<Vec<_>>()).boxed())
        }
    });
    Ok(lines.try_flatten().boxed())
}

fn error_line(status: &Status) -> String {
    format!("{}\n", json!({"error": error(status)}))
}

fn describe(method: &Method) -> MethodDescriptor {
    let found = method.descriptor();
    found.expect("methods with a path in the gateway have descriptors")
}

/// Returns the size limit of a JSON request: the gRPC limit plus the overhead of base64.
fn json_bytes_max(connection: &Connection) -> usize {
    connection.context.receive_bytes_max() / 3 * 4
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<(), Status> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let text = format!("quorate: the request has more than {bytes_max} bytes of JSON");
    Err(Status::new(Code::ResourceExhausted, text))
}

fn metadata(headers: &HeaderMap) -> HeaderMap {
    let renamed = headers.iter().filter_map(|(name, value)| {
        let name = match name.as_str() {
            name @ ("authorization" | "grpc-timeout" | READ_ONLY) => name,
            name => name.strip_prefix("grpc-metadata-")?,
        };
        Some((HeaderName::try_from(name).ok()?, value.clone()))
    });
    renamed.collect()
}

fn error(status: &Status) -> Value {
    json!({"code": status.code as i32, "message": status.message})
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).expect("three digits"),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

/// Finds the end of a JSON object incrementally, scanning each byte only once.
#[derive(Default)]
struct ObjectScan {
    seen: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl ObjectScan {
    fn first_len(&mut self, so_far: &[u8]) -> Option<usize> {
        for byte in &so_far[self.seen.min(so_far.len())..] {
            self.seen += 1;
            match (byte, self.is_in_string) {
                _ if self.is_escaped => self.is_escaped = false,
                (b'\\', true) => self.is_escaped = true,
                (b'"', _) => self.is_in_string = !self.is_in_string,
                (b'{', false) => self.depth += 1,
                (b'}', false) if self.depth > 1 => self.depth -= 1,
                (b'}', false) => return Some(std::mem::take(self).seen),
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_object_end_is_found_however_the_input_is_split() {
        let json = br#" {"a":{"b":"}\"}\\"}}{}"#;
        let mut scan = ObjectScan::default();
        let found = (0..=json.len()).find_map(|len| scan.first_len(&json[..len]));
        assert_eq!(found, Some(json.len() - 2));
        assert_eq!(scan.first_len(b"{}"), Some(2));
    }
}

//! Serves the gateway's streams over a WebSocket, because browsers cannot stream a request while
//! they receive its response. Each WebSocket message is one JSON message.
//!
//! Must not know: any specific call.

use super::reply::Payload;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{SinkExt, Stream, StreamExt, TryStreamExt, stream};
use http::{HeaderValue, Method, Response, StatusCode, header, request};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use sha1::{Digest, Sha1};
use std::future::ready;
use std::pin::pin;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::sync::CancellationToken;

/// The GUID that the handshake appends to the client's key (RFC 6455, section 1.3).
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The size limit of a request and of a response fragment. It is small because WebSocket buffers
/// never shrink and do not count toward the memory budget.
const FRAME_BYTES_MAX: usize = 64 << 10;

pub type Messages = BoxStream<'static, Result<Bytes, Error>>;

pub fn is_asked_for(head: &request::Parts) -> bool {
    let wanted = head.headers.get(header::UPGRADE);
    head.method == Method::GET
        && wanted.is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))
        && head.headers.contains_key(header::SEC_WEBSOCKET_KEY)
        && head.extensions.get::<OnUpgrade>().is_some()
}

/// Returns the 101 response. After it is sent, the connection continues in [`serve`].
pub fn accept(head: &request::Parts) -> Response<Payload> {
    let key = Sha1::new().chain_update(&head.headers[header::SEC_WEBSOCKET_KEY]);
    let mut answer = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "upgrade")
        .header(header::UPGRADE, "websocket")
        .header(
            header::SEC_WEBSOCKET_ACCEPT,
            BASE64.encode(key.chain_update(KEY_SUFFIX).finalize()),
        );
    if token(head).is_some() {
        answer = answer.header(header::SEC_WEBSOCKET_PROTOCOL, "Bearer");
    }
    let answer = answer.body(Payload::Whole(Bytes::new()));
    answer.expect("literals and base64 are good headers")
}

/// Returns the bearer token from `Sec-WebSocket-Protocol`, the only header that a browser can set.
pub fn token(head: &request::Parts) -> Option<HeaderValue> {
    let protocols = head.headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.as_bytes();
    HeaderValue::from_bytes(protocols.strip_prefix(b"Bearer,")?.trim_ascii()).ok()
}

/// Passes the client's messages to `call`, and sends each line of its output as one message.
/// Returns when either side ends.
pub async fn serve<L>(head: &request::Parts, call: impl FnOnce(Messages) -> L) -> Option<()>
where
    L: Stream<Item = Bytes>,
{
    let io = TokioIo::new(head.extensions.get::<OnUpgrade>()?.clone().await.ok()?);
    let limits = WebSocketConfig::default()
        .read_buffer_size(4 << 10)
        .max_message_size(Some(FRAME_BYTES_MAX))
        .max_frame_size(Some(FRAME_BYTES_MAX));
    let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(limits)).await;
    let (mut sink, frames) = socket.split();
    let left = CancellationToken::new();
    // A WebSocket cannot be half-closed, so the end of the requests also ends the responses.
    let ending = stream::iter([left.clone()]).filter_map(|left| {
        left.cancel();
        ready(None)
    });
    let frames = frames.try_filter(|frame| ready(frame.is_text() || frame.is_binary()));
    let lines = call(frames.map_ok(Message::into_data).chain(ending).boxed());
    let mut lines = pin!(lines.take_until(left.cancelled()));
    let mut kind = Data::Text;
    // A long line comes in several parts, and only the last one ends with a line break.
    while let Some(part) = lines.next().await {
        let mut rest = part.slice_ref(part.trim_ascii());
        let ends = part.ends_with(b"\n");
        while !rest.is_empty() {
            let piece = rest.split_to(rest.len().min(FRAME_BYTES_MAX));
            let is_final = ends && rest.is_empty();
            let frame = Frame::message(piece, OpCode::Data(kind), is_final);
            sink.send(Message::Frame(frame)).await.ok()?;
            kind = if is_final { Data::Text } else { Data::Continue };
        }
    }
    sink.close().await.ok()
}

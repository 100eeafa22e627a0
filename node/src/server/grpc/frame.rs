//! gRPC message framing and trailers.
//!
//! Malformed and oversized frames are rejected here. A frame's length is checked before its payload
//! is awaited.
//!
//! Must not know: methods.
//!
//! Caveat: gzip is supported only for requests. A client that compresses also accepts uncompressed
//! responses.

use super::protobuf::FRAME_HEADER_BYTES;
use crate::server::conn::connection::Connection;
use crate::server::conn::receive::{Pieces, RequestBody, Unreceived, due, receive, split};
use crate::service::budget::{Held, Share, Transfer};
use crate::service::{Code, Status, errors};
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use futures_util::stream::BoxStream;
use futures_util::{Stream, TryStreamExt};
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue};
use quorate_api::client::{ENDPOINTS_METADATA, KIND_METADATA, Kind};
use quorate_api::routes::redirect;
use quorate_member::Limits;
use std::future::poll_fn;
use std::io::Read;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// The number of bytes that one decompression step produces.
const INFLATE_BYTES: usize = 64 << 10;

/// Iterates over the messages in gRPC frames that this server has encoded.
pub fn messages(mut frames: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let frame = frames.split_off(..announced(frames, usize::MAX).ok()??)?;
        frame.get(FRAME_HEADER_BYTES..)
    })
}

/// Returns the request messages of a streaming call. The client may send them at any time.
pub fn read_messages(
    connection: &Connection,
    headers: &HeaderMap,
    pieces: BoxStream<'static, Result<Bytes, h2::Error>>,
) -> impl Stream<Item = Result<Bytes, Status>> + use<> {
    let bytes_max = connection.context.receive_bytes_max();
    let encoding = check_encoding(headers);
    let share = Arc::clone(&connection.client.received);
    let frames = split(pieces, &share, move |so_far| {
        Ok(announced(so_far, bytes_max)?.filter(|len| *len <= so_far.len()))
    });
    frames.and_then(move |frame| {
        let encoding = encoding.clone();
        let share = Arc::clone(&share);
        async move {
            match strip_frame(frame, bytes_max)? {
                (false, message) => Ok(message),
                (true, packed) => {
                    encoding?;
                    Ok(Box::pin(unpack(&packed, bytes_max, &share)).await?.bytes)
                }
            }
        }
    })
}

/// A received request message, with its reservation in the connection's memory budget.
pub struct Message {
    pub bytes: Bytes,
    /// `None` if the message arrived in one piece. Such messages are small.
    pub held: Option<Held>,
}

/// Reads the single message of a unary call. It is not copied if it arrived in one piece.
pub async fn read_message(
    connection: &Connection,
    headers: &HeaderMap,
    body: RecvStream,
) -> Result<Message, Status> {
    let bytes_max = connection.context.receive_bytes_max();
    let mut body = RequestBody::new(body);
    let (frame, held) = match body.at_once().await {
        Some(frame) => (frame, None),
        None => {
            let frame_bytes = |start: &[u8], so_far| check_length(start, so_far, bytes_max);
            let (frame, held) = Box::pin(receive(
                connection,
                headers,
                &mut Pieces::Right(body),
                frame_bytes,
            ))
            .await?;
            (frame, Some(held))
        }
    };
    let (is_compressed, bytes) = strip_frame(frame, bytes_max)?;
    if !is_compressed {
        return Ok(Message { bytes, held });
    }
    check_encoding(headers)?;
    // A request must not wait for a budget while it holds a part of it.
    let open = connection
        .client
        .shares
        .requests
        .hold(Limits::REQUEST_BYTES + bytes.len());
    let _open = open.ok_or(errors::TOO_MANY_REQUESTS)?;
    drop(held);
    Box::pin(unpack(&bytes, bytes_max, &connection.client.received)).await
}

impl From<Unreceived> for Status {
    fn from(unreceived: Unreceived) -> Self {
        match unreceived {
            Unreceived::Broken(how) => Self::new(
                Code::Cancelled,
                format!("grpc: the request was interrupted: {how}"),
            ),
            Unreceived::TooSlow => Self::new(
                Code::DeadlineExceeded,
                "quorate: the request took too long to arrive",
            ),
            Unreceived::NoRoom => errors::TOO_MANY_REQUESTS,
        }
    }
}

/// Returns the first frame's length once its header has arrived. Rejects an oversized message.
fn announced(so_far: &[u8], bytes_max: usize) -> Result<Option<usize>, Status> {
    let Some(header) = so_far.first_chunk::<FRAME_HEADER_BYTES>() else {
        return Ok(None);
    };
    let len = u32::from_be_bytes([header[1], header[2], header[3], header[4]]) as usize;
    if len > bytes_max {
        let text = format!("grpc: received message larger than max ({len} vs. {bytes_max})");
        return Err(Status::new(Code::ResourceExhausted, text));
    }
    Ok(Some(FRAME_HEADER_BYTES + len))
}

/// Returns an upper bound for the length of a unary call's frame, and rejects extra bytes.
fn check_length(start: &[u8], so_far: usize, bytes_max: usize) -> Result<usize, Status> {
    let len = announced(start, bytes_max)?.unwrap_or(FRAME_HEADER_BYTES + bytes_max);
    if so_far > len {
        let text = "grpc: the unary request has extra bytes after its message";
        return Err(Status::new(Code::Internal, text));
    }
    Ok(len)
}

fn strip_frame(mut frame: Bytes, bytes_max: usize) -> Result<(bool, Bytes), Status> {
    let frame_bytes = check_length(&frame, frame.len(), bytes_max)?;
    let Some(&flag) = frame.first().filter(|_| frame.len() >= FRAME_HEADER_BYTES) else {
        let text = "grpc: the request ended before a complete message header";
        return Err(Status::new(Code::Internal, text));
    };
    if flag > 1 {
        let text = format!("grpc: received unexpected payload format {flag}");
        return Err(Status::new(Code::Internal, text));
    }
    if frame.len() < frame_bytes {
        let text = "grpc: the request ended in the middle of a message";
        return Err(Status::new(Code::Internal, text));
    }
    Ok((flag == 1, frame.split_off(FRAME_HEADER_BYTES)))
}

/// Checks that a compressed message uses gzip, the only supported encoding, as in etcd.
fn check_encoding(headers: &HeaderMap) -> Result<(), Status> {
    match headers.get(GRPC_ENCODING).map(HeaderValue::as_bytes) {
        Some(b"gzip") => Ok(()),
        None | Some(b"" | b"identity") => Err(Status::new(
            Code::Internal,
            "grpc: compressed flag set with identity or empty encoding",
        )),
        Some(encoding) => Err(Status::new(
            Code::Unimplemented,
            format!(
                "grpc: Decompressor is not installed for grpc-encoding {:?}",
                String::from_utf8_lossy(encoding)
            ),
        )),
    }
}

/// Decompresses a message after reserving its size, which gzip states in its last four bytes.
async fn unpack(packed: &[u8], bytes_max: usize, share: &Arc<Share>) -> Result<Message, Status> {
    let stated = packed
        .last_chunk()
        .map_or(0, |size| u32::from_le_bytes(*size) as usize);
    // The stated size is too low if the message consists of several gzip members.
    for size in [stated.min(bytes_max), bytes_max] {
        let held = share.wait(size).await.ok_or(errors::TOO_MANY_REQUESTS)?;
        if let Some(bytes) = inflate(packed, size).await? {
            let held = Some(held);
            return Ok(Message { bytes, held });
        }
    }
    let text = format!("grpc: received message after decompression larger than max {bytes_max}");
    Err(Status::new(Code::ResourceExhausted, text))
}

/// Decompresses a message, or returns `None` if it exceeds `bytes_max`. It yields between steps, so
/// that a decompression bomb does not delay other requests.
async fn inflate(packed: &[u8], bytes_max: usize) -> Result<Option<Bytes>, Status> {
    let mut from = MultiGzDecoder::new(packed).take(bytes_max as u64 + 1);
    let mut message = Vec::with_capacity(bytes_max + 1);
    loop {
        let mut step = (&mut from).take(INFLATE_BYTES as u64);
        let len = step.read_to_end(&mut message).map_err(|error| {
            let text = format!("grpc: failed to decompress the received message: {error}");
            Status::new(Code::Internal, text)
        })?;
        if len < INFLATE_BYTES {
            return Ok((message.len() <= bytes_max).then(|| message.into()));
        }
        tokio::task::yield_now().await;
    }
}

pub fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    trailers.insert(GRPC_STATUS, HeaderValue::from(status.code as i32));
    if !status.message.is_empty() {
        let text = escape(&status.message);
        let value = HeaderValue::from_str(&text).expect("escaped text is printable ASCII");
        trailers.insert(GRPC_MESSAGE, value);
        let kind = (KIND_METADATA, Kind::of_message(&status.message).name());
        for (name, text) in [kind, (ENDPOINTS_METADATA, redirect(&status.message))] {
            if let Some(Ok(value)) = text.map(HeaderValue::from_str) {
                trailers.insert(name, value);
            }
        }
    }
    trailers
}

/// Applies gRPC's percent-encoding to the percent sign and to all bytes but printable ASCII.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for &byte in text.as_bytes() {
        if (b' '..=b'~').contains(&byte) && byte != b'%' {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}

/// Sends `bytes` as the client's window allows. The stream is reset if the client is too slow.
pub async fn send(
    stream: &mut SendStream<Bytes>,
    unsent: &Arc<Share>,
    mut bytes: Bytes,
) -> Result<(), h2::Error> {
    let began = Instant::now();
    let whole = bytes.len();
    let mut transfer = Transfer::new(unsent);
    while !bytes.is_empty() {
        let due = due(began, whole - bytes.len());
        match timeout_at(due, send_some(stream, &mut transfer, &mut bytes)).await {
            Ok(Some(sent)) => sent?,
            // Reset with CANCEL, because REFUSED_STREAM would make the client repeat a write.
            Ok(None) | Err(_) => return reset(stream, Reason::CANCEL),
        }
    }
    Ok(())
}

/// Like [`send`], without a minimum rate. It resets the stream only if others need its memory.
pub async fn send_patiently(
    stream: &mut SendStream<Bytes>,
    transfer: &mut Transfer,
    mut bytes: Bytes,
) -> Result<(), h2::Error> {
    while !bytes.is_empty() {
        // gRPC clients report REFUSED_STREAM as `Unavailable`, and then resume their watches.
        let sent = send_some(stream, transfer, &mut bytes).await;
        sent.unwrap_or_else(|| reset(stream, Reason::REFUSED_STREAM))?;
    }
    Ok(())
}

/// Sends as much of `bytes` as flow control allows. Returns `None` if the stalled send is evicted.
async fn send_some(
    stream: &mut SendStream<Bytes>,
    transfer: &mut Transfer,
    bytes: &mut Bytes,
) -> Option<Result<(), h2::Error>> {
    stream.reserve_capacity(bytes.len());
    let capacity = transfer
        .unless_evicted(poll_fn(|task| stream.poll_capacity(task)))
        .await?;
    let capacity = capacity.unwrap_or(Err(Reason::CANCEL.into()));
    Some(capacity.and_then(|len| {
        let piece = bytes.split_to(len.min(bytes.len()));
        transfer.moved(piece.len());
        stream.send_data(piece, false)
    }))
}

fn reset(stream: &mut SendStream<Bytes>, reason: Reason) -> Result<(), h2::Error> {
    stream.send_reset(reason);
    Err(reason.into())
}

/// Awaits `work`. Returns `None` if the client resets the stream first.
pub async fn while_open<T>(
    stream: &mut SendStream<Bytes>,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        _ = poll_fn(|task| stream.poll_reset(task)) => None,
    }
}

pub fn trailers_ok() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 100;

    fn strip(frame: &[u8]) -> Result<(bool, Bytes), Status> {
        strip_frame(Bytes::copy_from_slice(frame), MAX)
    }

    #[test]
    fn complete_frame_yields_its_message() {
        let message = Bytes::from_static(&[7, 8]);
        assert_eq!(strip(&[0, 0, 0, 0, 2, 7, 8]).unwrap(), (false, message));
        assert_eq!(strip(&[0, 0, 0, 0, 0]).unwrap(), (false, Bytes::new()));
        assert!(strip(&[1, 0, 0, 0, 1, 7]).unwrap().0, "compressed");
    }

    #[test]
    fn malformed_frames_are_rejected_with_the_reason() {
        let cases: [(&[u8], Code, &str); 7] = [
            (&[], Code::Internal, "before a complete message header"),
            (
                &[0, 0, 0],
                Code::Internal,
                "before a complete message header",
            ),
            (
                &[0, 0, 0, 0, 2, 7],
                Code::Internal,
                "in the middle of a message",
            ),
            (&[0, 0, 0, 0, 1, 7, 8], Code::Internal, "extra bytes"),
            (
                &[0, 0, 0, 0, 101],
                Code::ResourceExhausted,
                "larger than max (101 vs. 100)",
            ),
            (
                &[0, 255, 255, 255, 255],
                Code::ResourceExhausted,
                "(4294967295 vs. 100)",
            ),
            (&[9, 0, 0, 0, 1, 7], Code::Internal, "payload format 9"),
        ];
        for (frame, code, text) in cases {
            let status = strip(frame).expect_err("hostile");
            assert_eq!(status.code, code, "{frame:?}");
            assert!(
                status.message.contains(text),
                "{frame:?}: {}",
                status.message
            );
        }
    }

    #[test]
    fn unsupported_encoding_is_named_in_the_error() {
        let check = |encoding: &'static str| {
            let encoding = HeaderValue::from_static(encoding);
            check_encoding(&HeaderMap::from_iter([(GRPC_ENCODING, encoding)]))
        };
        assert_eq!(check("gzip"), Ok(()));
        let status = check("snappy").expect_err("unknown");
        assert_eq!(status.code, Code::Unimplemented);
        assert!(status.message.contains("\"snappy\""));
        let status = check("identity").expect_err("not compressed");
        assert_eq!(status.code, Code::Internal);
    }

    #[test]
    fn grpc_status_message_is_escaped_to_printable_ascii() {
        assert_eq!(escape("100 % ü\n"), "100 %25 %C3%BC%0A");
        let status = Status::new(Code::Unavailable, "ü");
        assert_eq!(trailers(&status).get("grpc-message").unwrap(), "%C3%BC");
        assert_eq!(trailers(&status).get("grpc-status").unwrap(), "14");
    }
}

//! Receives a request body. Its memory is accounted for from the first byte, and the wait for it is
//! bounded.
//!
//! A body reserves its whole size at once, because bodies that each held a part could wait for each
//! other forever. While it waits for that memory, flow control keeps the rest at the client.
//!
//! Must not know: what a request contains.

use super::blocks::Blocks;
use super::connection::Connection;
use super::incomplete::Incomplete;
use super::windows::FullWindow;
use crate::service::Status;
use crate::service::budget::{Held, PACE_BYTES_PER_S, Share, Transfer};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, Stream, StreamExt};
use h2::RecvStream;
use http::{HeaderMap, header};
use http_body::{Body, Frame};
use http_body_util::{BodyExt, Either};
use hyper::body::Incoming;
use quorate_member::Limits;
use std::fmt::Display;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The start of a body counts as part of the open request. It shows how long the body will be.
const START_BYTES: usize = 1 << 10;
/// The memory of a header besides its value.
const HEADER_BYTES: usize = 128;
/// A client that sends more than this beyond the size limit is disconnected.
const DISCARDED_BYTES_MAX: usize = 32 << 20;

/// The grace period of a transfer in either direction. After it, the client must have averaged at
/// least [`PACE_BYTES_PER_S`].
const PATIENCE: Duration = Duration::from_secs(30);

/// Returns the deadline for more progress in a transfer that has moved `moved` bytes since `began`.
pub fn due(began: Instant, moved: usize) -> Instant {
    let allowed = Duration::from_secs((moved / PACE_BYTES_PER_S) as u64);
    began + PATIENCE + allowed
}

/// The body of a request in either version of HTTP.
pub type Pieces = Either<Incoming, RequestBody>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unreceived {
    Broken(String),
    TooSlow,
    NoRoom,
}

/// Collects a body into one buffer, whose memory is reserved until the returned `Held` is dropped.
/// `bytes_max` gets the body's start and length so far, and returns its size limit or an error.
pub async fn receive<E: From<Unreceived>>(
    connection: &Connection,
    headers: &HeaderMap,
    body: &mut Pieces,
    bytes_max: impl Fn(&[u8], usize) -> Result<usize, E>,
) -> Result<(Bytes, Held), E> {
    let _unfinished = connection.unfinished();
    let incomplete = Incomplete {
        connection,
        headers,
    };
    let client = &connection.client;
    let head_bytes = headers.values().map(|value| HEADER_BYTES + value.len());
    let open = client
        .shares
        .requests
        .hold(Limits::REQUEST_BYTES + head_bytes.sum::<usize>());
    let open = open.ok_or(Unreceived::NoRoom)?;
    let stated = headers.get(header::CONTENT_LENGTH);
    let stated = stated.and_then(|length| length.to_str().ok()?.parse().ok());
    let mut transfer = Transfer::new(&client.received);
    let mut began = Instant::now();
    let mut whole = Blocks::default();
    let mut whole_max = stated.unwrap_or(usize::MAX);
    let mut reserved = None;
    loop {
        let next = transfer.unless_evicted(next_piece(body));
        let next = timeout_at(due(began, whole.len), next).await;
        // The client has not stalled if this member has left its input unread.
        if matches!(next, Ok(None)) && connection.inflow.credit() == 0 {
            transfer = Transfer::new(&client.received);
            continue;
        }
        let Some(piece) = next.ok().flatten().ok_or(Unreceived::TooSlow)?? else {
            incomplete.complete();
            let mut held = reserved.unwrap_or(open);
            held.shrink_to(whole.len);
            return Ok((whole.join(), held));
        };
        transfer.moved(piece.len());
        whole.extend(&piece, whole_max);
        // The piece keeps a read buffer alive.
        drop(piece);
        whole_max = whole_max.min(bytes_max(whole.start(), whole.len)?);
        if reserved.is_none() && whole.len > START_BYTES {
            let held = reserve(connection, body, &mut whole, whole_max);
            reserved = Some(held.await?);
            bytes_max(whole.start(), whole.len)?;
            began = Instant::now();
        }
    }
}

/// Like [`receive`], for a body outside gRPC. `check` gets the length so far, and rejects one above
/// `bytes_max`. The client can then still send the rest.
pub async fn receive_plain<E: From<Unreceived>>(
    connection: &Connection,
    headers: &HeaderMap,
    mut body: Pieces,
    bytes_max: usize,
    check: impl Fn(usize) -> Result<(), E>,
) -> Result<(Bytes, Held), E> {
    let is_oversized = AtomicBool::new(false);
    let limit = |_: &[u8], so_far: usize| {
        is_oversized.store(so_far > bytes_max, Ordering::Relaxed);
        check(so_far).map(|()| bytes_max)
    };

    let received = receive(connection, headers, &mut body, limit).await;
    if is_oversized.into_inner()
        && let Some(open) = connection
            .client
            .shares
            .requests
            .hold(Limits::REQUEST_BYTES)
    {
        tokio::spawn(discard(body, open));
    }
    received
}

/// Waits for the memory of a body that has at most `whole_max` bytes.
async fn reserve(
    connection: &Connection,
    body: &mut Pieces,
    whole: &mut Blocks,
    whole_max: usize,
) -> Result<Held, Unreceived> {
    let size = if body.is_end_stream() {
        whole.len
    } else {
        whole_max
    };
    let memory_bytes = Blocks::memory_for(size, size);
    let held = tokio::select! {
        biased;
        held = connection.client.received.wait(memory_bytes) => held.ok_or(Unreceived::NoRoom)?,
        failure = hold_back(connection, body, whole) => return Err(failure),
    };
    if let Either::Right(body) = body {
        body.window = connection.windows.admit(&body.stream, size);
    }
    Ok(held)
}

/// Returns the next piece of a body, or `None` at its end. Trailers are ignored.
async fn next_piece(body: &mut Pieces) -> Result<Option<Bytes>, Unreceived> {
    let frame = body.frame().await.transpose();
    let frame = frame.map_err(|error| Unreceived::Broken(error.to_string()))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

/// Receives the part of a waiting body that the client may already send, which would otherwise use
/// up the connection's window. It returns only if the request fails. HTTP/1 is not read.
async fn hold_back(connection: &Connection, body: &mut Pieces, whole: &mut Blocks) -> Unreceived {
    if let Either::Left(_) = body {
        return std::future::pending().await;
    }
    connection.windows.narrow();

    let mut held = connection.client.shares.held_back.nothing();
    let mut arrived_bytes = whole.len;
    while held.grow(arrived_bytes) {
        match next_piece(body).await {
            Ok(Some(piece)) => {
                arrived_bytes = piece.len();
                whole.extend(&piece, whole.len + piece.len());
            }
            Ok(None) => std::future::pending().await,
            Err(failure) => return failure,
        }
    }
    Unreceived::NoRoom
}

/// Reads the rest of a rejected body. Dropping it would reset the connection or the stream, and a
/// client that first sends its whole request would never read the response. The body still
/// counts as an open request.
async fn discard(mut body: Pieces, _open: Held) {
    let began = Instant::now();
    let mut bytes = 0;
    while bytes < DISCARDED_BYTES_MAX
        && let Ok(Some(Ok(frame))) = timeout_at(due(began, bytes), body.frame()).await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}

/// Splits a body into messages as it arrives. `first_len` returns the length of the first message
/// once it is complete. Bytes left at the end of the body are yielded as a last message.
pub fn split<P, E, F>(
    pieces: P,
    share: &Arc<Share>,
    first_len: F,
) -> impl Stream<Item = Result<Bytes, Status>> + use<P, E, F>
where
    P: Stream<Item = Result<Bytes, E>> + Unpin,
    E: Display,
    F: FnMut(&[u8]) -> Result<Option<usize>, Status>,
{
    let state = (
        pieces.fuse(),
        BytesMut::new(),
        share.nothing(),
        Transfer::new(share),
        first_len,
    );
    stream::try_unfold(
        state,
        |(mut pieces, mut buffer, mut held, mut transfer, mut first_len)| async move {
            let len = loop {
                if let Some(len) = first_len(&buffer)? {
                    break len;
                }
                // Between two messages, a stream may be idle indefinitely and is not evicted.
                let next = match buffer.is_empty() {
                    true => pieces.next().await,
                    false => transfer
                        .unless_evicted(pieces.next())
                        .await
                        .ok_or(Unreceived::TooSlow)?,
                };
                let piece = match next
                    .map(|chunk| chunk.map_err(|error| Unreceived::Broken(error.to_string())))
                {
                    Some(piece) => piece?,
                    None if buffer.is_empty() => return Ok(None),
                    None => break buffer.len(),
                };
                transfer.moved(piece.len());
                held = held.grown(piece.len()).await.ok_or(Unreceived::NoRoom)?;
                buffer.extend_from_slice(&piece);
            };
            held.shrink_to(buffer.len() - len);
            let message = buffer.split_to(len).freeze();
            if len > buffer.len() {
                // Copy the small remainder, so that it does not keep the large buffer alive.
                buffer = BytesMut::from(&buffer[..]);
            }
            Ok(Some((message, (pieces, buffer, held, transfer, first_len))))
        },
    )
}

pub struct RequestBody {
    pub stream: RecvStream,
    pub window: Option<FullWindow>,
    /// The body's first chunk, if `at_once` has read it from the stream but not returned it.
    first: Option<Result<Bytes, h2::Error>>,
}

impl RequestBody {
    pub fn new(stream: RecvStream) -> Self {
        Self {
            stream,
            window: None,
            first: None,
        }
    }

    /// Returns the body if it has already arrived in one piece. This is the fast path for most
    /// requests, which avoids copying, memory accounting and timers.
    pub async fn at_once(&mut self) -> Option<Bytes> {
        let next = poll_fn(|task| Poll::Ready(self.poll_data(task))).await;
        match next {
            Poll::Ready(Some(Ok(piece))) if self.stream.is_end_stream() => Some(piece),
            Poll::Ready(first) => {
                self.first = first;
                None
            }
            Poll::Pending => None,
        }
    }

    fn poll_data(&mut self, task: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        let piece = ready!(self.stream.poll_data(task));
        if let Some(Ok(piece)) = &piece {
            // Release flow-control capacity so the client continues. Only a closed stream fails.
            let _ = self.stream.flow_control().release_capacity(piece.len());
        }
        Poll::Ready(piece)
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let piece = match self.first.take() {
            Some(first) => Some(first),
            None => ready!(self.poll_data(task)),
        };
        Poll::Ready(piece.map(|piece| piece.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.stream.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_deadline_grows_with_bytes_moved() {
        let began = Instant::now();
        assert_eq!(due(began, 0) - began, PATIENCE);
        assert_eq!(due(began, 100) - began, PATIENCE);
        assert_eq!((due(began, 1 << 20) - began).as_secs(), 30 + 16);
    }
}

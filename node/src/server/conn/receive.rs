//! Receives a request body. Its memory is accounted for from the first byte, and the wait for it is
//! bounded.
//!
//! Must not know: what a request contains.

use super::blocks::Blocks;
use super::connection::Connection;
use crate::service::Status;
use crate::service::budget::{Held, PACE_BYTES_PER_S, Share, Transfer};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, Stream, StreamExt};
use h2::RecvStream;
use http::HeaderMap;
use http_body::{Body, Frame};
use http_body_util::{BodyExt, Either};
use hyper::body::Incoming;
use std::fmt::Display;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The memory charged for an open request before its body arrives, and the overhead per header.
const OPEN_REQUEST_BYTES: usize = 4 << 10;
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
pub async fn receive<B, E>(
    connection: &Connection,
    headers: &HeaderMap,
    mut body: B,
    bytes_max: impl Fn(&[u8], usize) -> Result<usize, E>,
) -> Result<(Bytes, Held), E>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Display,
    E: From<Unreceived>,
{
    let _unfinished = connection.unfinished();
    let head_bytes = headers.values().map(|value| HEADER_BYTES + value.len());
    let open_bytes = OPEN_REQUEST_BYTES + head_bytes.sum::<usize>();
    let share = &connection.client.received;
    let (mut held, mut transfer) = (share.nothing(), Transfer::new(share));
    if !held.grow_or_evict(open_bytes).await {
        return Err(Unreceived::NoRoom.into());
    }
    let began = Instant::now();
    let (mut whole, mut whole_max) = (Blocks::default(), usize::MAX);
    loop {
        let next = transfer.unless_evicted(body.frame());
        let frame = match timeout_at(due(began, whole.len), next).await {
            Ok(Some(Some(Ok(frame)))) => frame,
            Ok(Some(Some(Err(error)))) => return Err(Unreceived::Broken(error.to_string()).into()),
            Ok(Some(None)) => return Ok((whole.join(), held)),
            Ok(None) | Err(_) => return Err(Unreceived::TooSlow.into()),
        };
        // Request trailers are ignored.
        let Ok(piece) = frame.into_data() else {
            continue;
        };
        transfer.moved(piece.len());
        if whole.len == 0 && body.is_end_stream() {
            bytes_max(&piece, piece.len())?;
            return Ok((piece, held));
        }
        let needed = open_bytes + Blocks::memory_for(whole.len + piece.len(), whole_max);
        if needed > held.bytes() && !held.grow_or_evict(needed - held.bytes()).await {
            return Err(Unreceived::NoRoom.into());
        }
        whole.extend(&piece, whole_max);
        whole_max = bytes_max(whole.start(), whole.len)?;
    }
}

/// Reads the rest of a rejected HTTP/1 body. Closing the connection would reset it, and a client
/// that first sends its whole request would never read the response.
pub async fn discard(mut body: Incoming) {
    let (began, mut bytes) = (Instant::now(), 0);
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
                    .map(|it| it.map_err(|error| Unreceived::Broken(error.to_string())))
                {
                    Some(piece) => piece?,
                    None if buffer.is_empty() => return Ok(None),
                    None => break buffer.len(),
                };
                transfer.moved(piece.len());
                if !held.grow_or_evict(piece.len()).await {
                    return Err(Unreceived::NoRoom.into());
                }
                buffer.extend_from_slice(&piece);
            };
            held.shrink(len);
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
    stream: RecvStream,
    /// The body's first chunk, if `at_once` has read it from the stream but not returned it.
    first: Option<Result<Bytes, h2::Error>>,
}

impl RequestBody {
    pub fn new(stream: RecvStream) -> Self {
        Self {
            stream,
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

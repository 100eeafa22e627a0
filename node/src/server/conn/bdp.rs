//! Delays the response to the ping that Go gRPC clients use to estimate the bandwidth-delay product
//! (BDP).
//!
//! Such a client sends a ping whenever it receives data and has no ping outstanding. Each small
//! response would therefore cost both sides an extra wake-up, read and write. The estimate changes
//! only when a lot of data is sent, so the ping is acknowledged then. The client never waits for
//! this ping. All other pings are acknowledged immediately.
//!
//! May assume: the written bytes are the frames of our own HTTP/2 driver, which flushes between
//! them.

use super::socket::poll_write_all;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The acknowledgment of the BDP ping, whose eight payload bytes are always the same.
const PONG: &[u8] = &[0, 0, 8, 6, 1, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];
/// The minimum bytes sent between two pongs. It is a quarter of the client's initial window, so
/// that a delayed pong does not make the window grow.
const BETWEEN_BYTES: usize = 16 << 10;
const HEAD_BYTES: usize = 9;

/// The position in a stream of HTTP/2 frames.
#[derive(Default)]
struct Position {
    /// The number of bytes of the current frame's header that have been seen.
    head: usize,
    /// The current frame's remaining payload bytes. Valid once its length field has been read.
    rest: usize,
}

impl Position {
    fn is_between_frames(&self) -> bool {
        self.head == 0
    }

    fn pass(&mut self, mut bytes: &[u8]) {
        while let Some(first) = bytes.first() {
            let mut len = 1;
            match self.head {
                // The first three bytes of a frame header are the payload length.
                0..3 => (self.head, self.rest) = (self.head + 1, self.rest << 8 | *first as usize),
                3..HEAD_BYTES => self.head += 1,
                _ => {
                    len = self.rest.min(bytes.len());
                    self.rest -= len;
                }
            }
            if (self.head, self.rest) == (HEAD_BYTES, 0) {
                self.head = 0;
            }
            bytes = &bytes[len..];
        }
    }
}

pub struct LazyPongs<S> {
    inner: S,
    position: Position,
    /// The bytes sent since the last pong.
    sent_bytes: usize,
    holds_one: bool,
    /// The unwritten rest of a ping acknowledgment whose write was partial.
    unwritten: &'static [u8],
}

impl<S: AsyncWrite + Unpin> LazyPongs<S> {
    pub fn new(inner: S) -> Self {
        Self {
            inner,
            position: Position::default(),
            sent_bytes: 0,
            holds_one: false,
            unwritten: &[],
        }
    }

    fn poll_unwritten(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        poll_write_all(&mut self.inner, task, &mut self.unwritten)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LazyPongs<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(task, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LazyPongs<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_unwritten(task))?;
        if self.position.is_between_frames() && !self.holds_one && bytes.starts_with(PONG) {
            self.holds_one = true;
            return Poll::Ready(Ok(PONG.len()));
        }
        let len = ready!(Pin::new(&mut self.inner).poll_write(task, bytes))?;
        self.position.pass(&bytes[..len]);
        self.sent_bytes = self.sent_bytes.saturating_add(len);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.holds_one && self.sent_bytes >= BETWEEN_BYTES && self.position.is_between_frames() {
            self.holds_one = false;
            self.sent_bytes = 0;
            self.unwritten = PONG;
        }
        ready!(self.poll_unwritten(task))?;
        Pin::new(&mut self.inner).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unwritten(task))?;
        Pin::new(&mut self.inner).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

    fn data_head(len: usize) -> Vec<u8> {
        [&len.to_be_bytes()[5..], &[0, 0, 0, 0, 0, 1]].concat()
    }

    async fn sent(writes: &[&[u8]]) -> Vec<u8> {
        let mut io = LazyPongs::new(Vec::new());
        for bytes in writes {
            io.write_all(bytes).await.unwrap();
            io.flush().await.unwrap();
        }
        io.inner
    }

    #[tokio::test]
    async fn bdp_pong_is_delayed_until_enough_data_is_sent() {
        let small = data_head(0);
        let head = data_head(BETWEEN_BYTES);
        assert_eq!(sent(&[PONG, &small]).await, small);
        let large = [7; BETWEEN_BYTES];
        let found = sent(&[PONG, &head, &large[1..], &[7]]).await;
        assert!(found == [&head, &large[..], PONG].concat());
        let found = sent(&[&head, &large, PONG]).await;
        assert!(found.ends_with(PONG), "at once in a large transfer");
    }

    #[tokio::test]
    async fn non_bdp_ping_acks_and_lookalike_payloads_are_not_delayed() {
        let other = [&PONG[..HEAD_BYTES], &[0; 8]].concat();
        let head = data_head(PONG.len());
        let writes = [&other, &head[..2], &head[2..], PONG];
        assert_eq!(sent(&writes).await, writes.concat());
    }
}

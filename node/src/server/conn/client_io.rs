//! Wraps a client's byte stream for the HTTP drivers. It replays the bytes that were read for
//! protocol detection, and coalesces small writes.
//!
//! With vectored writes, the HTTP/2 driver sends every response above 256 bytes in a separate
//! system call. With a plain buffer, it copies up to a kilobyte, so many responses share one call.
//! This module joins the pieces that the driver still writes separately: the header and the payload
//! of a larger frame. The driver also flushes after each such frame, so a long response would take
//! one system call for every 16 KiB. That flush is postponed until the driver has no more frames.
//!
//! Must not know: HTTP.

use super::gather::{Gathered, OWN_BYTES_MAX};
use super::inflow::Inflow;
use crate::service::budget::Transfer;
use bytes::{Buf, Bytes};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;

/// A buffer of at least this size is written without a copy, unless other output is waiting.
const UNCOPIED_BYTES_MIN: usize = OWN_BYTES_MAX / 2;
/// The HTTP/2 driver flushes after each payload of at least this size.
const PAYLOAD_BYTES_MIN: usize = 1024;

pub struct ClientIo<S> {
    read: Bytes,
    /// Output of the HTTP driver that is not on the socket yet. `poll_flush` writes it.
    unsent: Gathered,
    sent: usize,
    inflow: Option<Arc<Inflow>>,
    postpones_flushes: bool,
    /// Whether the last write was a frame payload, so that more frames may follow immediately.
    expects_more: bool,
    sending: Transfer,
    discard: Option<Discard<S>>,
    inner: S,
}

/// When and how to free the output that the kernel would keep after the socket is closed.
struct Discard<S> {
    abortion: CancellationToken,
    of_socket: fn(&S),
}

impl<S> Drop for ClientIo<S> {
    fn drop(&mut self) {
        if let Some(discard) = &self.discard
            && (discard.abortion.is_cancelled() || self.sending.is_evicted())
        {
            (discard.of_socket)(&self.inner);
        }
    }
}

impl<S> ClientIo<S> {
    /// Wraps `inner`. Reads first return `read`, the bytes that protocol detection consumed.
    pub fn new(read: Bytes, inner: S, sending: Transfer) -> Self {
        Self {
            read,
            unsent: Gathered::default(),
            sent: 0,
            inflow: None,
            postpones_flushes: false,
            expects_more: false,
            sending,
            discard: None,
            inner,
        }
    }

    /// Calls `of_socket` before the socket is closed, if that happens to free memory.
    pub fn discarding(mut self, abortion: CancellationToken, of_socket: fn(&S)) -> Self {
        self.discard = Some(Discard {
            abortion,
            of_socket,
        });
        self
    }

    /// Reads only as much as `inflow` allows. Its owner must poll again when it allows more.
    pub fn paced_by(mut self, inflow: &Arc<Inflow>) -> Self {
        self.inflow = Some(Arc::clone(inflow));
        self
    }

    /// Defers the flush after a frame payload to the task's next poll, so that frames share a
    /// write. The HTTP driver must flush on every poll, as the HTTP/2 driver does.
    pub fn postponing_flushes(mut self) -> Self {
        self.postpones_flushes = true;
        self
    }
}

/// Writes to the socket, and fails if the connection is evicted while the client does not read.
fn write_unless_evicted(
    socket: &mut (impl AsyncWrite + Unpin),
    sending: &mut Transfer,
    task: &mut Context<'_>,
    bytes: &[u8],
) -> Poll<io::Result<usize>> {
    let Poll::Ready(written) = Pin::new(socket).poll_write(task, bytes)? else {
        return sending
            .poll_evicted(task)
            .map(|()| Err(io::ErrorKind::TimedOut.into()));
    };
    sending.moved(written);
    Poll::Ready(Ok(written))
}

impl<S: AsyncWrite + Unpin> ClientIo<S> {
    fn poll_unsent(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.unsent.bytes().len() {
            let rest = &self.unsent.bytes()[self.sent..];
            let write = write_unless_evicted(&mut self.inner, &mut self.sending, task, rest);
            let written = ready!(write)?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += written;
        }
        self.sent = 0;
        self.unsent.clear();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.read.is_empty() {
            let Self {
                inflow: Some(inflow),
                inner,
                ..
            } = &mut *self
            else {
                return Pin::new(&mut self.inner).poll_read(task, buffer);
            };
            if inflow.credit() == 0 {
                return Poll::Pending;
            }
            let before = buffer.filled().len();
            ready!(Pin::new(&mut inner.take(inflow.credit() as u64)).poll_read(task, buffer))?;
            inflow.spend(buffer.filled().len() - before);
            return Poll::Ready(Ok(()));
        }
        let len = self.read.len().min(buffer.remaining());
        buffer.put_slice(&self.read[..len]);
        self.read.advance(len);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ClientIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !self.unsent.has_room(bytes.len()) {
            ready!(self.poll_unsent(task))?;
        }
        self.expects_more = self.postpones_flushes && bytes.len() >= PAYLOAD_BYTES_MIN;
        if bytes.len() >= UNCOPIED_BYTES_MIN && self.unsent.bytes().is_empty() {
            let Self { inner, sending, .. } = &mut *self;
            return write_unless_evicted(inner, sending, task, bytes);
        }
        self.unsent.extend(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.expects_more) {
            task.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_unsent(task))?;
        self.unsent.release();
        Pin::new(&mut self.inner).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unsent(task))?;
        Pin::new(&mut self.inner).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::budget::{Budget, Share};
    use tokio::io::AsyncWriteExt;

    fn client_io<S>(read: Bytes, inner: S) -> ClientIo<S> {
        let budget = Budget::for_test(1000);
        ClientIo::new(read, inner, Transfer::new(&Share::for_test(&budget)))
    }

    #[tokio::test]
    async fn bytes_read_for_protocol_detection_are_replayed() {
        let (mut client, server) = tokio::io::duplex(64);
        client.write_all(b"def").await.unwrap();
        drop(client);
        let mut io = client_io(Bytes::from_static(b"abc"), server);
        let mut text = String::new();
        io.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "abcdef");
    }

    /// Remembers the length of every write.
    #[derive(Default)]
    struct Recorder {
        writes: Vec<usize>,
    }

    impl AsyncWrite for Recorder {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.writes.push(bytes.len());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn small_writes_are_coalesced_and_large_ones_pass_through() {
        let mut io = client_io(Bytes::new(), Recorder::default());
        for _ in 0..10 {
            io.write_all(&[1; 300]).await.unwrap();
        }
        assert!(io.inner.writes.is_empty(), "nothing leaves before a flush");
        io.flush().await.unwrap();
        assert_eq!(io.inner.writes, [3000]);
        io.write_all(&[2; 300]).await.unwrap();
        io.write_all(&[3; OWN_BYTES_MAX]).await.unwrap();
        io.flush().await.unwrap();
        assert_eq!(io.inner.writes, [3000, 300, OWN_BYTES_MAX]);
    }

    #[tokio::test]
    async fn long_response_frames_are_coalesced_despite_per_frame_flushes() {
        let mut io = client_io(Bytes::new(), Recorder::default()).postponing_flushes();
        for _ in 0..16 {
            io.write_all(&[1; 9]).await.unwrap();
            io.write_all(&[2; 16 << 10]).await.unwrap();
            io.flush().await.unwrap();
        }
        assert_eq!(io.inner.writes, [15 * (16 << 10) + 16 * 9]);
        io.flush().await.unwrap();
        assert_eq!(io.inner.writes[1..], [16 << 10]);
        let is_released = !io.unsent.has_room(OWN_BYTES_MAX + 1);
        assert!(is_released, "an idle connection keeps no large buffer");
    }

    #[tokio::test]
    async fn partial_writes_keep_bytes_in_order() {
        let (mut client, server) = tokio::io::duplex(7);
        let mut io = client_io(Bytes::new(), server);
        let sent: Vec<u8> = (0..200_u8).cycle().take(100_000).collect();
        let expected = sent.clone();
        let writer = tokio::spawn(async move {
            for piece in sent.chunks(997) {
                io.write_all(piece).await.unwrap();
            }
            io.shutdown().await.unwrap();
        });
        let mut found = Vec::new();
        client.read_to_end(&mut found).await.unwrap();
        writer.await.unwrap();
        assert!(found == expected);
    }
}

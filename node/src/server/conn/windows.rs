//! Gives each HTTP/2 stream a small receive window at first, and its full one once it is admitted.
//!
//! A large request that waits for memory then stays at the client, while other streams continue at
//! full speed. h2 has only one window size for all streams, so it is configured with the full one.
//! This module lowers that size in the SETTINGS frame, and later sends each stream the difference.
//! h2 itself reopens a window only after a third of the full one has arrived.
//!
//! May assume: the first write is our SETTINGS frame, and the driver flushes only between frames.

use super::socket::poll_write_all;
use h2::RecvStream;
use parking_lot::Mutex;
use quorate_member::Limits;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The full receive windows of one stream and of one connection.
pub const STREAM_WINDOW_BYTES: u32 = 1 << 20;
pub const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// The range of a stream's first window. A larger request takes one more round trip.
const FIRST_BYTES_MIN: usize = 16 << 10;
const FIRST_BYTES_MAX: usize = 64 << 10;
/// The first window is the budget for open requests divided by this number.
const FIRST_PARTS: usize = 1536;

const FRAME_HEADER_BYTES: usize = 9;
/// The length, type and flags of a WINDOW_UPDATE frame.
const WINDOW_UPDATE: [u8; 5] = [0, 0, 4, 8, 0];
/// The identifier of the setting for a stream's window, and the size of any setting.
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
const SETTING_BYTES: usize = 6;

/// The windows of one connection.
pub struct Windows {
    first_bytes: u32,
    /// The streams whose full window is not announced yet.
    opened: Mutex<Vec<u32>>,
    needs_flush: AtomicBool,
}

impl Windows {
    pub fn new(limits: &Limits) -> Arc<Self> {
        let first_bytes = limits.request_bytes / FIRST_PARTS;
        Arc::new(Self {
            first_bytes: first_bytes.clamp(FIRST_BYTES_MIN, FIRST_BYTES_MAX) as u32,
            opened: Mutex::default(),
            needs_flush: AtomicBool::new(false),
        })
    }

    /// Gives a stream its full window, if a body of `bytes` may not fit into the first one. It
    /// must be called at most once for each stream, in the connection's task.
    pub fn open(&self, stream: &RecvStream, bytes: usize) {
        // Half of the window is left for padding.
        if bytes > self.first_bytes as usize / 2 && !stream.is_end_stream() {
            self.opened.lock().push(stream.stream_id().as_u32());
            self.needs_flush.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether a window was opened since the last call.
    pub fn needs_flush(&self) -> bool {
        self.needs_flush.swap(false, Ordering::Relaxed)
    }
}

/// A byte stream that announces the [`Windows`] of its connection.
pub struct Announcing<S> {
    inner: S,
    windows: Arc<Windows>,
    has_settings: bool,
    unwritten: VecDeque<u8>,
}

impl<S: AsyncWrite + Unpin> Announcing<S> {
    pub fn new(inner: S, windows: &Arc<Windows>) -> Self {
        Self {
            inner,
            windows: Arc::clone(windows),
            has_settings: false,
            unwritten: VecDeque::new(),
        }
    }

    fn poll_unwritten(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        poll_write_all(&mut self.inner, task, &mut self.unwritten)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Announcing<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(task, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Announcing<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !std::mem::replace(&mut self.has_settings, true) {
            let mut frame = bytes.to_vec();
            for setting in frame[FRAME_HEADER_BYTES..].chunks_exact_mut(SETTING_BYTES) {
                let (identifier, value) = setting.split_at_mut(INITIAL_WINDOW_SIZE.len());
                if identifier == INITIAL_WINDOW_SIZE {
                    value.copy_from_slice(&self.windows.first_bytes.to_be_bytes());
                }
            }
            self.unwritten = frame.into();
            return Poll::Ready(Ok(bytes.len()));
        }
        ready!(self.poll_unwritten(task))?;
        Pin::new(&mut self.inner).poll_write(task, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self {
            windows, unwritten, ..
        } = &mut *self;
        for stream in windows.opened.lock().drain(..) {
            unwritten.extend(WINDOW_UPDATE);
            unwritten.extend(stream.to_be_bytes());
            unwritten.extend((STREAM_WINDOW_BYTES - windows.first_bytes).to_be_bytes());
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
    use bytes::Bytes;
    use std::future::poll_fn;

    #[tokio::test]
    async fn stream_has_a_small_window_until_it_is_opened() {
        let windows = Windows::new(&Limits::of_memory(256 << 20));
        let (near, far) = tokio::io::duplex(1024);
        let (mut client, mut connection) = h2::client::handshake(near).await.unwrap();
        let mut pings = connection.ping_pong().unwrap();
        tokio::spawn(connection);
        let server = h2::server::Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake::<_, Bytes>(Announcing::new(far, &windows));
        let mut server = server.await.unwrap();
        let request = http::Request::post("http://x/").body(()).unwrap();
        let (_response, mut body) = client.send_request(request, false).unwrap();
        let (request, _respond) = server.accept().await.unwrap().unwrap();
        tokio::spawn(poll_fn(move |task| server.poll_closed(task)));
        let mut capacity = async || {
            for _ in 0..2 {
                pings.ping(h2::Ping::opaque()).await.unwrap();
            }
            body.reserve_capacity(200_000);
            body.capacity()
        };
        assert_eq!(capacity().await, FIRST_BYTES_MIN);
        windows.open(request.body(), 200_000);
        assert_eq!(capacity().await, 200_000);
    }
}

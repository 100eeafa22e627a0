//! Keeps the requests that wait for memory at the client, while other streams continue.
//!
//! A connection starts with h2's own windows, which hold most requests whole. Some proxies need
//! that. But a client sends all its requests at the same pace, so none of a large burst would be
//! complete before all of it is in memory. Once a request has to wait, the connection therefore
//! gets a *narrow* window for each stream, and each admitted stream gets the difference. Full
//! windows on all connections would not fit, so only the first few connections start with them.
//!
//! h2 does not know about that, and reopens a window only after a third of the full one has
//! arrived. Its own way to lower the windows would stall streams that are owed an update.

use super::frames::{self, SETTINGS, WINDOW_UPDATE};
use h2::RecvStream;
use parking_lot::Mutex;
use quorate_member::Limits;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The full receive windows of one stream and of one connection.
pub const STREAM_WINDOW_BYTES: u32 = 1 << 20;
pub const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// The range of a narrow window. A larger request takes one more round trip.
const NARROW_BYTES_MIN: usize = 16 << 10;
pub const NARROW_BYTES_MAX: usize = 64 << 10;
/// A narrow window is the budget for open requests divided by this number.
const NARROW_PARTS: usize = 1536;
/// The connections with full windows can together send the memory limit divided by this number.
const FULL_PARTS: u64 = 8;
/// The identifier of the setting for a stream's window.
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];

/// The windows of one connection. They change only in the connection's task.
pub struct Windows {
    narrow_bytes: u32,
    state: Mutex<State>,
    needs_flush: AtomicBool,
}

#[derive(Default)]
struct State {
    is_narrow: bool,
    /// The streams that need the full window.
    admitted: BTreeSet<u32>,
    unsent_frames: Vec<u8>,
}

/// Keeps the full window for a stream until it is dropped.
#[must_use]
pub struct FullWindow {
    windows: Arc<Windows>,
    stream: u32,
}

impl Drop for FullWindow {
    fn drop(&mut self) {
        self.windows.state.lock().admitted.remove(&self.stream);
    }
}

impl Windows {
    /// Returns the windows of a connection that starts while `others` are open.
    pub fn new(limits: &Limits, others: u64) -> Arc<Self> {
        let narrow_bytes = limits.request_bytes / NARROW_PARTS;
        let windows = Arc::new(Self {
            narrow_bytes: narrow_bytes.clamp(NARROW_BYTES_MIN, NARROW_BYTES_MAX) as u32,
            state: Mutex::default(),
            needs_flush: AtomicBool::new(false),
        });

        if others >= limits.memory_bytes / FULL_PARTS / u64::from(CONNECTION_WINDOW_BYTES) {
            windows.narrow();
        }
        windows
    }

    /// Gives a stream the full window, if a body of `bytes` may not fit into a narrow one. It must
    /// be called at most once for each stream.
    pub fn admit(self: &Arc<Self>, body: &RecvStream, bytes: usize) -> Option<FullWindow> {
        // Half of the window is left for padding.
        if bytes <= self.narrow_bytes as usize / 2 || body.is_end_stream() {
            return None;
        }

        let stream = body.stream_id().as_u32();
        let mut state = self.state.lock();
        state.admitted.insert(stream);
        if state.is_narrow {
            self.widen(stream, &mut state.unsent_frames);
        }

        let windows = Arc::clone(self);
        Some(FullWindow { windows, stream })
    }

    /// Narrows the windows of all streams that are not admitted, for the rest of the connection.
    pub fn narrow(&self) {
        let state = &mut *self.state.lock();
        if std::mem::replace(&mut state.is_narrow, true) {
            return;
        }

        let setting = [&INITIAL_WINDOW_SIZE[..], &self.narrow_bytes.to_be_bytes()].concat();
        frames::encode(&mut state.unsent_frames, SETTINGS, 0, 0, &setting);
        self.needs_flush.store(true, Ordering::Relaxed);
        for stream in &state.admitted {
            self.widen(*stream, &mut state.unsent_frames);
        }
    }

    fn widen(&self, stream: u32, output: &mut Vec<u8>) {
        let difference = STREAM_WINDOW_BYTES - self.narrow_bytes;
        frames::encode(output, WINDOW_UPDATE, 0, stream, &difference.to_be_bytes());
        self.needs_flush.store(true, Ordering::Relaxed);
    }

    pub fn is_narrow(&self) -> bool {
        self.state.lock().is_narrow
    }

    /// Returns whether a window has changed since the last call.
    pub fn needs_flush(&self) -> bool {
        self.needs_flush.swap(false, Ordering::Relaxed)
    }

    /// Returns the frames that announce the changes since the last call.
    pub fn take_frames(&self) -> Vec<u8> {
        std::mem::take(&mut self.state.lock().unsent_frames)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use std::future::poll_fn;

    const BODY_BYTES: usize = 200_000;

    #[test]
    fn only_the_first_connections_start_with_full_windows() {
        let is_narrow = |others| Windows::new(&Limits::of_memory(256 << 20), others).is_narrow();
        assert_eq!([0, 7, 8, 700].map(is_narrow), [false, false, true, true]);
    }

    #[tokio::test]
    async fn only_streams_that_are_not_admitted_get_the_narrow_window() {
        let windows = Windows::new(&Limits::of_memory(256 << 20), 0);
        let (near, far) = tokio::io::duplex(1024);
        let (mut client, mut connection) = h2::client::handshake(near).await.unwrap();
        let mut pings = connection.ping_pong().unwrap();
        tokio::spawn(connection);
        let server = h2::server::Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake::<_, Bytes>(frames::Frames::new(far, &windows));
        let mut server = server.await.unwrap();

        let mut sent = Vec::new();
        let mut received = Vec::new();
        for _ in 0..2 {
            let request = http::Request::post("http://x/").body(()).unwrap();
            sent.push(client.send_request(request, false).unwrap());
            received.push(server.accept().await.unwrap().unwrap());
        }
        tokio::spawn(poll_fn(move |task| server.poll_closed(task)));
        let mut capacities = async || {
            for (_, body) in &mut sent {
                body.reserve_capacity(BODY_BYTES);
            }
            for _ in 0..2 {
                pings.ping(h2::Ping::opaque()).await.unwrap();
            }
            [0, 1].map(|at| sent[at].1.capacity())
        };
        let admit = |at: usize| windows.admit(received[at].0.body(), BODY_BYTES);

        let _first = admit(0);
        assert_eq!(capacities().await, [BODY_BYTES, BODY_BYTES]);
        windows.narrow();
        assert_eq!(capacities().await, [BODY_BYTES, NARROW_BYTES_MIN]);
        let _second = admit(1);
        assert_eq!(capacities().await, [BODY_BYTES, BODY_BYTES]);
    }
}

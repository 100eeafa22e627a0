//! One outgoing connection to a peer, and its bounded backlog.
//!
//! The thread that runs the member writes directly to the socket if that does not block. The rest
//! waits in the backlog for the connection's own thread, which also encrypts large chunks.
//!
//! If the backlog exceeds its limit, the connection is dropped instead of blocking the member. Raft
//! resends what is needed. This module assumes that each chunk contains complete frames, and does
//! not interpret them.

use super::stream::PeerStream;
use crate::metrics::PeerMetrics;
use quorate_base::env::locks::{Condvar, Mutex};
use std::collections::VecDeque;
use std::io::Write;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

/// The maximum bytes queued for a slow connection.
pub const BACKLOG_BYTES_MAX: usize = 64 << 20;
/// The maximum bytes kept for a disconnected peer. Only the latest frames are kept, because a
/// returning peer would otherwise respond to every heartbeat that it missed.
pub const BACKLOG_DISCONNECTED_BYTES_MAX: usize = 256 << 10;
/// The maximum bytes of the backlog that are combined into one write.
const PIECE_BYTES_MAX: usize = 256 << 10;

/// The outcome of an attempt to send to a peer. It never confirms delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// Written, or waiting for a live connection.
    Accepted,
    /// There is no connection, and nothing was sent. Without `must_connect`, the frames may go
    /// later.
    Disconnected,
}

#[derive(Default)]
struct State {
    stream: Option<Arc<PeerStream>>,
    backlog: VecDeque<Vec<u8>>,
    backlog_bytes: usize,
    /// The connection's thread is writing, so no other thread may write.
    writing: bool,
}

pub(super) struct Outbound {
    counters: PeerMetrics,
    state: Mutex<State>,
    wake: Condvar,
}

impl Outbound {
    pub fn new(counters: PeerMetrics) -> Self {
        Self {
            counters,
            state: Mutex::default(),
            wake: Condvar::new(),
        }
    }

    pub fn is_connected(&self) -> bool {
        self.state.lock().stream.is_some()
    }

    /// Starts to use `stream`. The caller must then call [`Outbound::write_backlog`].
    pub fn attach(&self, stream: Arc<PeerStream>) {
        self.state.lock().stream = Some(stream);
    }

    /// Disconnects, unless `stream` has been replaced already.
    pub fn close(&self, stream: &Arc<PeerStream>) {
        let mut state = self.state.lock();
        if (state.stream.as_ref()).is_some_and(|current| Arc::ptr_eq(current, stream)) {
            self.drop_stream(&mut state);
        }
    }

    /// Sets how long the kernel keeps trying to deliver, which it does even after a disconnection.
    pub fn set_silence_max(&self, silence: Duration) {
        if let Some(stream) = &self.state.lock().stream {
            // A socket that rejects the option has failed already.
            let _ = stream.socket().set_silence_max(silence);
        }
    }

    pub fn disconnect(&self) {
        self.drop_stream(&mut self.state.lock());
    }

    /// Sends complete frames without blocking. With `must_connect`, they are dropped if there is no
    /// connection, so that the caller knows that they were not sent.
    pub fn send(&self, mut frames: Vec<u8>, must_connect: bool) -> Sent {
        let mut state = self.state.lock();
        let Some(stream) = state.stream.clone() else {
            self.counters.sent_failures.inc();
            if !must_connect {
                keep(&mut state, frames);
            }
            return Sent::Disconnected;
        };
        if state.writing || !state.backlog.is_empty() {
            if state.backlog_bytes + frames.len() > BACKLOG_BYTES_MAX {
                // The oldest chunk may start within a frame, so no part of the stream can be
                // skipped. A peer this far behind gets a new connection.
                self.counters.sent_failures.inc();
                self.drop_stream(&mut state);
                return Sent::Disconnected;
            }
            state.backlog_bytes += frames.len();
            state.backlog.push_back(frames);
            if !state.writing {
                state.writing = true;
                self.wake.notify_one();
            }
            return Sent::Accepted;
        }
        let Ok(written) = stream.write_now(&frames) else {
            self.counters.sent_failures.inc();
            self.drop_stream(&mut state);
            return Sent::Disconnected;
        };
        self.counters.sent_bytes.inc_by(written.bytes as u64);
        if written.bytes < frames.len() || written.needs_flush {
            // The first chunk of the backlog may begin within a frame, or be empty. The
            // connection's thread writes and flushes it before anything else may be written.
            frames.drain(..written.bytes);
            state.backlog_bytes += frames.len();
            state.backlog.push_back(frames);
            state.writing = true;
            self.wake.notify_one();
        }
        Sent::Accepted
    }

    /// Writes the backlog whenever there is one, until the connection is lost.
    pub fn write_backlog(&self) {
        let mut state = self.state.lock();
        while let Some(stream) = state.stream.clone() {
            state.writing = !state.backlog.is_empty();
            if !state.writing {
                drop(stream);
                self.wake.wait(&mut state);
                continue;
            }
            let piece = next_piece(&mut state);
            drop(state);
            let mut writer = &*stream;
            let written = writer.write_all(&piece).and_then(|()| writer.flush());
            state = self.state.lock();
            if written.is_ok() {
                self.counters.sent_bytes.inc_by(piece.len() as u64);
            } else {
                self.counters.sent_failures.inc();
                self.drop_stream(&mut state);
            }
        }
    }

    fn drop_stream(&self, state: &mut State) {
        if let Some(stream) = state.stream.take() {
            stream.socket().shutdown(Shutdown::Both);
        }
        // The remaining bytes may start within a frame, so a new connection cannot use them.
        state.backlog.clear();
        state.backlog_bytes = 0;
        state.writing = false;
        self.wake.notify_one();
    }

    #[cfg(test)]
    pub fn is_writing(&self) -> bool {
        self.state.lock().writing
    }
}

/// Returns the next bytes to write. Small chunks are combined, to save writes and TLS records.
fn next_piece(state: &mut State) -> Vec<u8> {
    let mut piece = state.backlog.pop_front().unwrap_or_default();
    while let Some(next) = state.backlog.front()
        && piece.len() + next.len() <= PIECE_BYTES_MAX
    {
        piece.extend_from_slice(next);
        state.backlog.pop_front();
    }
    state.backlog_bytes -= piece.len();
    piece
}

/// Keeps complete frames for the next connection, replacing any earlier ones.
fn keep(state: &mut State, frames: Vec<u8>) {
    state.backlog.clear();
    state.backlog_bytes = 0;
    if frames.len() <= BACKLOG_DISCONNECTED_BYTES_MAX {
        state.backlog_bytes = frames.len();
        state.backlog.push_back(frames);
    }
}

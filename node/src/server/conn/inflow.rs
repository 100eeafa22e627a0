//! Slows down an HTTP/2 client that sends faster than its requests are served.
//!
//! A large request that waits for memory gets no more flow-control window, so its body stays at the
//! client while other streams continue. HTTP/2 has no window for new streams, so a connection with
//! too many small requests is not read until some have finished.
//!
//! A connection is read in steps, and lets the thread's other connections run between them.

use crate::service::Headroom;
use bytes::Bytes;
use h2::FlowControl;
use parking_lot::Mutex;
use quorate_member::Limits;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Context;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Sleep, sleep};

/// The range of a stream's receive window. The smallest one still holds most requests.
const STREAM_WINDOW_BYTES_MIN: usize = 4 << 10;
const STREAM_WINDOW_BYTES_MAX: usize = 1 << 20;
/// The window of a connection is that of this many streams.
const FULL_STREAMS: usize = 4;

/// The bytes of a step, of one that follows many requests, and of one close to the limit.
const STEP_BYTES: usize = 64 << 10;
const DENSE_STEP_BYTES: usize = 8 << 10;
const CROWDED_STEP_BYTES: usize = 1 << 10;
/// A tiny request takes a hundred times its size in memory. A step is at most the budget for
/// requests divided by this number, so that it cannot fill more than a quarter.
const STEP_PARTS: usize = 400;
/// A step with this many requests is followed by a short one.
const DENSE_REQUESTS: usize = 64;
/// A connection with at most this many calls in progress is always read.
const CALLS_MIN: usize = 4;
/// A paused connection is still read this often, to notice its pings and its end.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The state that a connection shares with its socket and its streams.
pub struct Inflow {
    /// The bytes that may still be read in this step.
    credit: AtomicUsize,
    /// The number of request bodies that wait for memory.
    waiting: AtomicUsize,
    /// The bytes that have arrived for them, whose window is not released.
    withheld: AtomicUsize,
    /// The open streams that have released some of their window.
    released: Mutex<BTreeMap<u32, FlowControl>>,
}

impl Inflow {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            credit: AtomicUsize::new(DENSE_STEP_BYTES),
            waiting: AtomicUsize::new(0),
            withheld: AtomicUsize::new(0),
            released: Mutex::default(),
        })
    }

    pub fn credit(&self) -> usize {
        self.credit.load(Ordering::Relaxed)
    }

    pub fn spend(&self, bytes: usize) {
        self.credit.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Returns whether this member, and not the client, may be the reason why a body is slow. It
    /// last received `piece_bytes`, `idle` ago.
    pub fn throttles(&self, piece_bytes: usize, idle: Duration) -> bool {
        let fills_its_window = piece_bytes >= STREAM_WINDOW_BYTES_MIN / 4 && idle < PAUSE_MAX;
        self.credit() == 0 || self.waiting() > 0 && fills_its_window
    }

    fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }
}

/// The receive window of one stream.
pub struct Window {
    inflow: Arc<Inflow>,
    flow: FlowControl,
    /// The bytes that are not released, while the stream waits for memory.
    withheld: Option<usize>,
}

impl Window {
    pub fn new(inflow: &Arc<Inflow>, flow: &FlowControl) -> Self {
        let id = flow.stream_id().as_u32();
        inflow.released.lock().insert(id, flow.clone());
        Self {
            inflow: Arc::clone(inflow),
            flow: flow.clone(),
            withheld: None,
        }
    }

    /// Lets the client send `bytes` more, unless the window is withheld.
    pub fn release(&mut self, bytes: usize) {
        match &mut self.withheld {
            Some(withheld) => {
                *withheld += bytes;
                self.inflow.withheld.fetch_add(bytes, Ordering::Relaxed);
            }
            // This fails only if the stream has been reset.
            None => _ = self.flow.release_capacity(bytes),
        }
    }

    pub fn withhold(&mut self) {
        if self.withheld.is_none() {
            self.withheld = Some(0);
            self.inflow.waiting.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn reopen(&mut self) {
        if let Some(bytes) = self.withheld.take() {
            self.inflow.waiting.fetch_sub(1, Ordering::Relaxed);
            self.inflow.withheld.fetch_sub(bytes, Ordering::Relaxed);
            self.release(bytes);
        }
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        self.reopen();
        let id = self.flow.stream_id().as_u32();
        self.inflow.released.lock().remove(&id);
    }
}

/// The requests of a connection at one moment.
#[derive(Clone, Copy)]
pub struct Backlog {
    pub headroom: Headroom,
    /// Whether responses may be waiting for the client's window updates.
    pub is_sending: bool,
    pub calls: usize,
    /// The number of requests whose body has not arrived in full.
    pub bodies: usize,
}

impl Backlog {
    pub const fn is_crowded(self) -> bool {
        matches!(self.headroom, Headroom::Little)
    }

    /// Returns whether to stop reading. That helps only if requests can finish without more input.
    const fn should_pause(self, waiting_bodies: usize) -> bool {
        let all_bodies_wait = waiting_bodies > 0 && waiting_bodies == self.bodies;
        self.is_crowded() && !self.is_sending && (self.calls > CALLS_MIN || all_bodies_wait)
    }
}

/// Sets the windows of a connection, and decides how much of it is read.
pub struct Pacer<'a> {
    inflow: &'a Inflow,
    step_bytes: usize,
    full_window: usize,
    stream_window: usize,
    /// Whether the client has yet to acknowledge a smaller `stream_window`.
    is_shrinking: bool,
    /// The withheld bytes by which the connection's window is enlarged.
    extra_window: usize,
    /// The number of requests that have arrived in this step.
    requests: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<'a> Pacer<'a> {
    pub fn new(inflow: &'a Inflow, limits: &Limits) -> Self {
        let full_window = (limits.received_bytes / 48).clamp(64 << 10, STREAM_WINDOW_BYTES_MAX);
        Self {
            inflow,
            step_bytes: STEP_BYTES.min(limits.request_bytes / STEP_PARTS),
            full_window,
            stream_window: full_window,
            is_shrinking: false,
            extra_window: 0,
            requests: DENSE_REQUESTS,
            pause: None,
        }
    }

    pub fn configure(&self, builder: &mut h2::server::Builder) {
        builder
            .initial_window_size(self.full_window as u32)
            .initial_connection_window_size((FULL_STREAMS * self.full_window) as u32)
            // h2 would derive its tolerance for small frames from the window.
            .data_frame_budget(2 * STREAM_WINDOW_BYTES_MAX);
    }

    pub fn note_request(&mut self) {
        self.requests += 1;
    }

    pub fn begin_step(&mut self, backlog: Backlog, task: &mut Context<'_>) {
        let credit = if self.is_paused(backlog, task) {
            0
        } else if backlog.is_crowded() && backlog.bodies <= 1 {
            CROWDED_STEP_BYTES
        } else if backlog.headroom != Headroom::Plenty || self.requests >= DENSE_REQUESTS {
            DENSE_STEP_BYTES
        } else {
            self.step_bytes
        };
        if credit > 0 {
            self.pause = None;
            self.requests = 0;
        }
        self.inflow.credit.store(credit, Ordering::Relaxed);
    }

    /// Arranges for the next step, if input may be left.
    pub fn end_step(&mut self, backlog: Backlog, task: &mut Context<'_>) {
        if self.inflow.credit() == 0 && !self.is_paused(backlog, task) {
            // Unlike a plain wake-up, this makes the runtime poll the other sockets first.
            let _ = std::pin::pin!(tokio::task::yield_now()).poll(task);
        }
    }

    fn is_paused(&mut self, backlog: Backlog, task: &mut Context<'_>) -> bool {
        backlog.should_pause(self.inflow.waiting()) && {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(PAUSE_MAX)));
            pause.as_mut().poll(task).is_pending()
        }
    }

    /// Adapts the windows to the waiting bodies. Returns whether there is something to send.
    pub fn set_windows<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        http: &mut h2::server::Connection<S, Bytes>,
        is_crowded: bool,
    ) -> bool {
        // Waiting streams must not use up the window that the other streams need.
        let withheld = self.inflow.withheld.load(Ordering::Relaxed);
        let has_changed = std::mem::replace(&mut self.extra_window, withheld) != withheld;
        if has_changed {
            http.set_target_window_size((FULL_STREAMS * self.full_window + withheld) as u32);
        }
        let wanted = self.wanted_window(is_crowded);
        let is_settled = wanted == self.stream_window && !self.is_shrinking;
        // New settings are rejected until the client has acknowledged the previous ones.
        if is_settled || http.set_initial_window_size(wanted as u32).is_err() {
            return has_changed;
        }
        if self.is_shrinking {
            // h2 collects small releases, and does not notice that a smaller window needs them.
            for flow in self.inflow.released.lock().values_mut() {
                let _ = flow.release_capacity(0);
            }
        }
        self.is_shrinking = wanted < self.stream_window;
        self.stream_window = wanted;
        true
    }

    /// Returns the window for each stream, which is the most that a waiting one holds in memory.
    fn wanted_window(&self, is_crowded: bool) -> usize {
        match self.inflow.waiting() {
            0 => self.full_window,
            _ if is_crowded => STREAM_WINDOW_BYTES_MIN,
            waiting => (FULL_STREAMS * self.full_window / waiting.next_power_of_two())
                .clamp(STREAM_WINDOW_BYTES_MIN, self.stream_window),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_paused_only_if_its_requests_can_finish_without_input() {
        let pauses = |is_sending, calls, bodies, waiting| {
            let backlog = Backlog {
                headroom: Headroom::Little,
                is_sending,
                calls,
                bodies,
            };
            backlog.should_pause(waiting)
        };
        assert!(pauses(false, 100, 5, 0));
        assert!(pauses(false, 0, 5, 5));
        assert!(!pauses(false, 0, 5, 4), "a body holds memory");
        assert!(!pauses(true, 100, 0, 0), "a response needs its window");
        assert!(!pauses(false, 0, 0, 0), "others hold the memory");
    }
}

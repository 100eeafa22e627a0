//! Decides how much of an HTTP/2 connection is read, and when.
//!
//! A connection is read in steps, and lets the thread's other connections run between them. HTTP/2
//! has no window for new streams, so a connection with too many requests is not read until some
//! have finished.

use super::windows::NARROW_BYTES_MAX;
use crate::service::Headroom;
use quorate_member::Limits;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Context;
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// The bytes of a step, of one that follows many requests, and of one close to the limit.
const STEP_BYTES: usize = 128 << 10;
const DENSE_STEP_BYTES: usize = 8 << 10;
const CROWDED_STEP_BYTES: usize = 1 << 10;
/// A tiny request takes a hundred times its size in memory. A step is at most the budget for
/// requests divided by this number, so that it cannot fill more than a quarter.
const STEP_PARTS: usize = 400;
/// A client's connections divide this many steps, down to the given size. That also bounds the
/// memory that h2 keeps on each connection for the most streams that it has ever had.
const CLIENT_STEPS: usize = 10;
const DIVIDED_STEP_BYTES_MIN: usize = 4 << 10;
/// A step with this many requests is followed by a short one.
const DENSE_REQUESTS: usize = 64;
/// A connection with at most this many calls in progress is always read.
const CALLS_MIN: usize = 4;
/// A paused connection is still read this often, to notice its pings and its end.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The bytes that may still be read from a connection in this step.
pub struct Inflow(AtomicUsize);

impl Inflow {
    pub fn new() -> Arc<Self> {
        Arc::new(Self(AtomicUsize::new(DENSE_STEP_BYTES)))
    }

    pub fn credit(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub fn spend(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The requests of a connection at one moment.
#[derive(Clone, Copy)]
pub struct Backlog {
    pub headroom: Headroom,
    /// Whether responses may be waiting for the client's window updates.
    pub is_sending: bool,
    /// Whether keep-alives may be waiting behind the requests.
    pub may_renew_leases: bool,
    /// Whether a large body has its memory, and may still be arriving.
    pub is_receiving: bool,
    /// The data that has arrived for bodies that wait for their memory.
    pub waiting_bytes: usize,
    /// The number of connections that this one's client has.
    pub connections: usize,
    pub calls: usize,
    /// The number of requests whose body has not arrived in full.
    pub bodies: usize,
}

/// Grants a connection its steps.
pub struct Pacer<'a> {
    inflow: &'a Inflow,
    step_bytes: usize,
    /// The number of requests that have arrived in this step.
    requests: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<'a> Pacer<'a> {
    pub fn new(inflow: &'a Inflow, limits: &Limits) -> Self {
        Self {
            inflow,
            step_bytes: STEP_BYTES.min(limits.request_bytes / STEP_PARTS),
            requests: DENSE_REQUESTS,
            pause: None,
        }
    }

    pub fn note_request(&mut self) {
        self.requests += 1;
    }

    pub fn begin_step(&mut self, backlog: Backlog, task: &mut Context<'_>) {
        let mut credit = match backlog.headroom {
            _ if self.is_paused(backlog, task) => 0,
            Headroom::Little if backlog.bodies <= 1 => CROWDED_STEP_BYTES,
            Headroom::Plenty if self.requests < DENSE_REQUESTS => self.step_bytes,
            _ => DENSE_STEP_BYTES,
        };
        if !backlog.is_receiving {
            let divided = CLIENT_STEPS * self.step_bytes / backlog.connections.max(1);
            credit = credit.min(divided.max(DIVIDED_STEP_BYTES_MIN));
        }
        if credit > 0 {
            self.requests = 0;
            // A lease must not expire, so all pauses share one timeout until the input is drained.
            // After it, the requests that do not fit are rejected.
            self.pause.take_if(|_| !backlog.may_renew_leases);
        }
        self.inflow.0.store(credit, Ordering::Relaxed);
    }

    /// Arranges for the next step, if input may be left.
    pub fn end_step(&mut self, backlog: Backlog, task: &mut Context<'_>) {
        if self.inflow.credit() > 0 {
            self.pause = None;
        } else if !self.is_paused(backlog, task) {
            // Unlike a plain wake-up, this makes the runtime poll the other sockets first.
            let _ = std::pin::pin!(tokio::task::yield_now()).poll(task);
        }
    }

    /// Returns whether to stop reading. That helps only if requests can finish without more input.
    fn is_paused(&mut self, backlog: Backlog, task: &mut Context<'_>) -> bool {
        // A client can send whole requests before it learns that its windows are narrow.
        let is_overrun = backlog.waiting_bytes > backlog.bodies * NARROW_BYTES_MAX;
        let has_enough = backlog.calls > CALLS_MIN || (is_overrun && !backlog.is_receiving);
        let can_finish = has_enough && !backlog.is_sending;
        backlog.headroom == Headroom::Little && can_finish && {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(PAUSE_MAX)));
            pause.as_mut().poll(task).is_pending()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CROWDED: Backlog = Backlog {
        headroom: Headroom::Little,
        is_sending: false,
        may_renew_leases: false,
        is_receiving: false,
        waiting_bytes: 0,
        connections: 1,
        calls: 100,
        bodies: 0,
    };

    /// Runs a step that leaves input unread, and returns whether it has read anything.
    fn reads(pacer: &mut Pacer<'_>, backlog: Backlog) -> bool {
        let task = &mut Context::from_waker(std::task::Waker::noop());
        pacer.begin_step(backlog, task);
        let credit = pacer.inflow.credit();
        pacer.inflow.spend(credit);
        pacer.end_step(backlog, task);
        credit > 0
    }

    #[test]
    fn client_with_many_connections_gets_shorter_steps() {
        let inflow = Inflow::new();
        let mut pacer = Pacer::new(&inflow, &Limits::default());
        let task = &mut Context::from_waker(std::task::Waker::noop());
        let steps_kib = [1000, 40, 1].map(|connections| {
            let headroom = Headroom::Plenty;
            pacer.begin_step(
                Backlog {
                    headroom,
                    connections,
                    ..CROWDED
                },
                task,
            );
            inflow.credit() >> 10
        });
        assert_eq!(steps_kib, [4, 32, 128]);
    }

    #[tokio::test]
    async fn connection_is_paused_only_if_its_requests_can_finish_without_input() {
        let inflow = Inflow::new();
        let pacer = &mut Pacer::new(&inflow, &Limits::default());
        assert!(!reads(pacer, CROWDED));
        assert!(reads(
            pacer,
            Backlog {
                is_sending: true,
                ..CROWDED
            }
        ));
        assert!(reads(
            pacer,
            Backlog {
                calls: 0,
                ..CROWDED
            }
        ));
    }

    #[tokio::test]
    async fn waiting_body_that_overruns_a_narrow_window_pauses_its_connection() {
        let inflow = Inflow::new();
        let pacer = &mut Pacer::new(&inflow, &Limits::default());
        for (waiting_bytes, is_receiving, is_read) in [
            (NARROW_BYTES_MAX, false, true),
            (500_000, true, true),
            (500_000, false, false),
        ] {
            let backlog = Backlog {
                waiting_bytes,
                is_receiving,
                calls: 0,
                bodies: 1,
                ..CROWDED
            };
            assert_eq!(reads(pacer, backlog), is_read, "{waiting_bytes}");
        }
    }

    #[tokio::test]
    async fn connection_with_keep_alives_is_drained_after_one_pause() {
        for may_renew_leases in [false, true] {
            let inflow = Inflow::new();
            let pacer = &mut Pacer::new(&inflow, &Limits::default());
            let backlog = Backlog {
                may_renew_leases,
                ..CROWDED
            };
            assert!(!reads(pacer, backlog));
            pacer.pause.as_mut().unwrap().await;
            assert!(reads(pacer, backlog));
            assert_eq!(reads(pacer, backlog), may_renew_leases);
        }
    }
}

//! A thread's input queue: a bounded double buffer that wakes its owner at most once per batch.
//!
//! Producers push under a short lock, and the consumer swaps out the entire buffer. While the
//! consumer is busy, producers do not pay for a wake-up, so one drain returns everything that
//! arrived during the previous one. The queue does not interpret its items.

use quorate_base::env::locks::{Condvar, Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of client requests in the inbox. Further ones get `TooManyRequests` and are
/// not proposed.
pub const INBOX_REQUESTS_MAX: usize = 16_384;

/// The maximum number of queued events, including completions and peer messages. Further peer
/// messages are dropped, and Raft resends them. Completions are few and are always accepted.
pub const INBOX_MAX: usize = 2 * INBOX_REQUESTS_MAX;

/// Which inputs wake the thread that consumes the inbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WakeOn {
    Anything,
    /// Only urgent inputs wake the consumer, because the others cannot be processed yet.
    Urgent,
}

/// Whether an input can stay queued until another input wakes the consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Now,
    Later,
}

struct State<T> {
    items: Vec<T>,
    /// Whether any queued input is urgent.
    urgent: bool,
    wake_on: WakeOn,
    /// Whether the consumer is sleeping and has not been notified yet.
    asleep: bool,
    /// Whether the consumer must wake up, even if no input has arrived.
    called: bool,
    closed: bool,
}

impl<T> State<T> {
    fn has_due_input(&self) -> bool {
        match self.wake_on {
            WakeOn::Anything => !self.items.is_empty(),
            WakeOn::Urgent => self.urgent,
        }
    }
}

struct Shared<T> {
    state: Mutex<State<T>>,
    wake: Condvar,
}

/// Why an input was rejected. The input is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    Full,
    Closed,
}

/// A handle to the queue, for both the producers and the consumer. Clones share the queue.
pub struct Inbox<T>(Arc<Shared<T>>);

impl<T> Clone for Inbox<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Default for Inbox<T> {
    fn default() -> Self {
        Self(Arc::new(Shared {
            state: Mutex::new(State {
                items: Vec::new(),
                urgent: false,
                wake_on: WakeOn::Anything,
                asleep: false,
                called: false,
                closed: false,
            }),
            wake: Condvar::new(),
        }))
    }
}

impl<T> Inbox<T> {
    /// Adds an input unless `len_max` inputs are already queued, and wakes the consumer.
    pub fn push(&self, item: T, len_max: usize) -> Result<(), Refused> {
        self.leave(item, len_max, Urgency::Now)?;
        self.wake();
        Ok(())
    }

    /// Adds an input regardless of the queue's length, such as the completion of a disk write.
    pub fn push_always(&self, item: T) -> Result<(), Refused> {
        self.push(item, usize::MAX)
    }

    /// Adds an input unless `len_max` inputs are already queued, without waking the consumer.
    pub fn leave(&self, item: T, len_max: usize, urgency: Urgency) -> Result<(), Refused> {
        let mut state = self.0.state.lock();
        if state.closed {
            return Err(Refused::Closed);
        }
        if state.items.len() >= len_max {
            return Err(Refused::Full);
        }
        state.items.push(item);
        state.urgent |= urgency == Urgency::Now;
        Ok(())
    }

    /// Returns whether a queued input should wake the consumer.
    pub fn has_due_input(&self) -> bool {
        self.0.state.lock().has_due_input()
    }

    pub fn wake_on(&self, wake_on: WakeOn) {
        self.0.state.lock().wake_on = wake_on;
    }

    /// Wakes the consumer if it is sleeping and a queued input should wake it.
    pub fn wake(&self) {
        let state = self.0.state.lock();
        if state.has_due_input() {
            self.end_sleep(state);
        }
    }

    /// Wakes the consumer or cancels its next sleep, even if no input has arrived.
    pub fn call(&self) {
        let mut state = self.0.state.lock();
        state.called = true;
        self.end_sleep(state);
    }

    fn end_sleep(&self, mut state: MutexGuard<'_, State<T>>) {
        let was_asleep = std::mem::take(&mut state.asleep);
        drop(state);
        if was_asleep {
            self.0.wake.notify_one();
        }
    }

    /// Sleeps up to `timeout`, until an input or [`Inbox::call`] wakes the consumer.
    pub fn wait(&self, timeout: Duration) {
        let mut state = self.0.state.lock();
        if !state.called && !state.has_due_input() && !timeout.is_zero() {
            state.asleep = true;
            self.0.wake.wait_for(&mut state, timeout);
            state.asleep = false;
        }
        state.called = false;
    }

    /// Appends all queued inputs to `batch`. An empty `batch` is swapped in as the next buffer.
    pub fn drain(&self, batch: &mut Vec<T>) {
        let mut state = self.0.state.lock();
        state.urgent = false;
        if batch.is_empty() {
            std::mem::swap(batch, &mut state.items);
        } else {
            batch.append(&mut state.items);
        }
    }

    /// Waits up to `timeout` for an input, and then appends all queued inputs to `batch`.
    pub fn wait_and_drain(&self, batch: &mut Vec<T>, timeout: Duration) {
        self.wait(timeout);
        self.drain(batch);
    }

    /// Closes the queue, so that it rejects all inputs, and returns the ones that were queued.
    pub fn close(&self) -> Vec<T> {
        let mut state = self.0.state.lock();
        state.closed = true;
        std::mem::take(&mut state.items)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_inbox_rejects_requests_but_accepts_io_completions() {
        let inbox = Inbox::default();
        inbox.push(1, 2).unwrap();
        inbox.push(2, 2).unwrap();
        assert_eq!(inbox.push(3, 2), Err(Refused::Full));
        inbox.push_always(4).unwrap();
        let mut batch = Vec::new();
        inbox.wait_and_drain(&mut batch, Duration::ZERO);
        assert_eq!(batch, [1, 2, 4]);
    }

    #[test]
    fn push_wakes_a_sleeping_inbox_consumer() {
        let inbox = Inbox::default();
        let producer = inbox.clone();
        let thread = std::thread::spawn(move || producer.push(7, 10));
        let mut batch = Vec::new();
        while batch.is_empty() {
            inbox.wait_and_drain(&mut batch, Duration::from_secs(60));
        }
        assert_eq!(batch, [7]);
        thread.join().unwrap().unwrap();
    }

    #[test]
    fn non_urgent_input_does_not_wake_a_consumer_waiting_for_urgent_input() {
        let inbox = Inbox::default();
        inbox.wake_on(WakeOn::Urgent);
        inbox.leave(1, 10, Urgency::Later).unwrap();
        assert!(!inbox.has_due_input());
        let producer = inbox.clone();
        let thread = std::thread::spawn(move || producer.push(2, 10));
        let mut batch = Vec::new();
        inbox.wait_and_drain(&mut batch, Duration::from_secs(60));
        assert_eq!(batch, [1, 2], "the first alone did not end the wait");
        thread.join().unwrap().unwrap();
        inbox.leave(3, 10, Urgency::Later).unwrap();
        inbox.wake_on(WakeOn::Anything);
        assert!(inbox.has_due_input(), "now it is worth a turn");
    }

    #[test]
    fn explicit_wake_up_makes_the_next_inbox_wait_return_immediately() {
        let inbox = Inbox::<()>::default();
        inbox.call();
        inbox.wait(Duration::from_secs(3600));
    }

    #[test]
    fn closing_the_inbox_returns_queued_inputs_and_rejects_new_ones() {
        let inbox = Inbox::default();
        inbox.push(1, 2).unwrap();
        assert_eq!(inbox.close(), [1]);
        assert_eq!(inbox.push(2, 2), Err(Refused::Closed));
    }
}

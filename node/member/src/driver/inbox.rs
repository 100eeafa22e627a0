//! A thread's input queue: a bounded double buffer that wakes its owner at most once per batch.
//!
//! Producers push under a short lock, and the consumer swaps out the entire buffer. While the
//! consumer is busy, producers do not pay for a wake-up, so one turn handles everything that
//! arrived during the previous one. The queue does not interpret its items.

use quorate_base::env::locks::{Condvar, Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;

/// Requests of clients that wait for a turn. When full the caller gets `TooManyRequests` and
/// nothing was proposed.
pub const INBOX_REQUESTS_MAX: usize = 16_384;

/// Everything that waits for a turn, completions and peer messages included. Peer messages
/// beyond are dropped (Raft repeats them); completions are few and always find room.
pub const INBOX_MAX: usize = 2 * INBOX_REQUESTS_MAX;

/// What is worth a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WakeOn {
    Anything,
    /// Only what cannot wait: nothing can be done yet for the rest.
    Urgent,
}

/// Whether an input can wait until something else is worth a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Now,
    Later,
}

struct State<T> {
    items: Vec<T>,
    /// Some of `items` cannot wait.
    urgent: bool,
    wake_on: WakeOn,
    /// The owner sleeps and was not woken yet.
    asleep: bool,
    /// The owner is wanted, whatever has arrived.
    called: bool,
    /// No more requests are taken.
    closed: bool,
}

impl<T> State<T> {
    fn has_news(&self) -> bool {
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

/// Why an input was not taken; the input is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    Full,
    Closed,
}

/// The producers' end, and the owner's. Cloning shares the queue.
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
    /// Adds an input of which at most `len_max` may wait, and wakes the owner.
    pub fn push(&self, item: T, len_max: usize) -> Result<(), Refused> {
        self.leave(item, len_max, Urgency::Now)?;
        self.wake();
        Ok(())
    }

    /// Adds an input whose number is bounded by its producer (completions).
    pub fn push_always(&self, item: T) -> Result<(), Refused> {
        self.push(item, usize::MAX)
    }

    /// Adds an input of which at most `len_max` may wait, and wakes nobody.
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

    /// Whether something has arrived that is worth a turn.
    pub fn has_news(&self) -> bool {
        self.0.state.lock().has_news()
    }

    /// Says what is worth a turn from now on.
    pub fn wake_on(&self, wake_on: WakeOn) {
        self.0.state.lock().wake_on = wake_on;
    }

    /// Wakes the owner if there is news and he sleeps.
    pub fn wake(&self) {
        let state = self.0.state.lock();
        if state.has_news() {
            self.end_sleep(state);
        }
    }

    /// Wakes the owner, or keeps him from sleeping, whatever has arrived.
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

    /// Sleeps up to `timeout` until there is news or the owner is called.
    pub fn wait(&self, timeout: Duration) {
        let mut state = self.0.state.lock();
        if !state.called && !state.has_news() && !timeout.is_zero() {
            state.asleep = true;
            self.0.wake.wait_for(&mut state, timeout);
            state.asleep = false;
        }
        state.called = false;
    }

    /// Takes all that waits, behind what `batch` holds; an empty one becomes the next buffer.
    pub fn drain(&self, batch: &mut Vec<T>) {
        let mut state = self.0.state.lock();
        state.urgent = false;
        if batch.is_empty() {
            std::mem::swap(batch, &mut state.items);
        } else {
            batch.append(&mut state.items);
        }
    }

    /// Takes all that waits, or sleeps up to `timeout` for something to arrive.
    pub fn wait_and_drain(&self, batch: &mut Vec<T>, timeout: Duration) {
        self.wait(timeout);
        self.drain(batch);
    }

    /// Refuses everything from now on and returns what was still waiting.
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
    fn a_full_inbox_refuses_requests_but_takes_completions() {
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
    fn a_sleeping_owner_is_woken_by_a_push() {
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
    fn what_can_wait_is_no_news_for_who_waits_for_more() {
        let inbox = Inbox::default();
        inbox.wake_on(WakeOn::Urgent);
        inbox.leave(1, 10, Urgency::Later).unwrap();
        assert!(!inbox.has_news());
        let producer = inbox.clone();
        let thread = std::thread::spawn(move || producer.push(2, 10));
        let mut batch = Vec::new();
        inbox.wait_and_drain(&mut batch, Duration::from_secs(60));
        assert_eq!(batch, [1, 2], "the first alone did not end the wait");
        thread.join().unwrap().unwrap();
        inbox.leave(3, 10, Urgency::Later).unwrap();
        inbox.wake_on(WakeOn::Anything);
        assert!(inbox.has_news(), "now it is worth a turn");
    }

    #[test]
    fn an_owner_who_is_called_does_not_sleep() {
        let inbox = Inbox::<()>::default();
        inbox.call();
        inbox.wait(Duration::from_secs(3600));
    }

    #[test]
    fn a_closed_inbox_hands_back_what_waited_and_takes_nothing_more() {
        let inbox = Inbox::default();
        inbox.push(1, 2).unwrap();
        assert_eq!(inbox.close(), [1]);
        assert_eq!(inbox.push(2, 2), Err(Refused::Closed));
    }
}

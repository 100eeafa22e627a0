//! Transfers that hold memory while they wait for their client, and their eviction.
//!
//! A transfer's *delay* grows while it waits, and shrinks with every byte that moves. A client
//! therefore cannot avoid eviction by moving one byte now and then.

use super::Share;
use quorate_base::env::locks::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The minimum rate at which a client must send or receive data so as not to count as stalled.
pub const PACE_BYTES_PER_S: usize = 64 << 10;
/// The accumulated time waiting for its client after which a transfer can be evicted.
const EVICTED_AFTER_NS: u64 = 2_000_000_000;

/// Orders stalled transfers: the time at which the stall began, and a unique tiebreaker.
type Key = (u64, u64);

#[derive(Default)]
pub(super) struct Stalls(Mutex<State>);

#[derive(Default)]
struct State {
    /// The transfers that wait for their client. Removing an entry evicts that transfer.
    waiting: BTreeMap<Key, Waker>,
    last_number: u64,
}

impl State {
    fn has_delay(&self, delay_ns: u64, now_ns: u64) -> bool {
        let oldest = self.waiting.first_key_value();
        oldest.is_some_and(|((since_ns, _), _)| since_ns + delay_ns <= now_ns)
    }
}

impl Stalls {
    /// Evicts the transfer with the longest delay, if that is long enough. Returns whether it did.
    pub(super) fn evict_oldest(&self, now_ns: u64) -> bool {
        let mut state = self.0.lock();
        if !state.has_delay(EVICTED_AFTER_NS, now_ns) {
            return false;
        }

        let oldest = state.waiting.pop_first();
        drop(state);
        oldest.into_iter().for_each(|(_, waker)| waker.wake());
        true
    }
}

/// Tracks how long one direction of a stream or connection has been stalled by its client.
pub(crate) struct Transfer {
    share: Arc<Share>,
    delay_ns: u64,
    /// This transfer's key in the map of waiting transfers, while it waits for its client.
    key: Option<Key>,
}

impl Transfer {
    pub(crate) fn new(share: &Arc<Share>) -> Self {
        Self {
            share: Arc::clone(share),
            delay_ns: 0,
            key: None,
        }
    }

    /// Waits for the client. Returns `None` if the transfer is evicted first, in which case the
    /// caller must release its memory.
    pub(crate) async fn unless_evicted<F: Future>(&mut self, wait: F) -> Option<F::Output> {
        let mut wait = pin!(wait);
        let outcome = poll_fn(|task| match wait.as_mut().poll(task) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => self.poll_evicted(task).map(|()| None),
        });
        let outcome = outcome.await;
        self.moved(0);
        outcome
    }

    /// Registers the transfer as waiting for its client. Returns `Ready` once it is evicted.
    pub(crate) fn poll_evicted(&mut self, task: &Context<'_>) -> Poll<()> {
        let budget = &self.share.budget;
        // A registered transfer has been evicted if its entry is missing.
        if let Some(key) = self.key {
            return match budget.stalls.0.lock().waiting.get_mut(&key) {
                Some(waker) => {
                    waker.clone_from(task.waker());
                    Poll::Pending
                }
                None => Poll::Ready(()),
            };
        }

        // Only a connection that holds memory is worth evicting.
        if self.share.is_held() {
            // Backdate the stall by the delay that earlier waits have left.
            let since_ns = budget.clock.monotonic_ns().saturating_sub(self.delay_ns);
            let mut state = budget.stalls.0.lock();
            state.last_number += 1;
            let key = (since_ns, state.last_number);
            state.waiting.insert(key, task.waker().clone());
            self.key = Some(key);
        }
        Poll::Pending
    }

    /// Returns whether the present wait has ended with an eviction.
    pub(crate) fn is_evicted(&self) -> bool {
        let stalls = &self.share.budget.stalls;
        let is_gone = |key: Key| !stalls.0.lock().waiting.contains_key(&key);
        self.key.is_some_and(is_gone)
    }

    /// Ends the wait for the client, and reduces the accumulated delay by the `bytes` transferred.
    pub(crate) fn moved(&mut self, bytes: usize) {
        let budget = &self.share.budget;
        if let Some(key) = self.key.take() {
            budget.stalls.0.lock().waiting.remove(&key);
            self.delay_ns = budget.clock.monotonic_ns().saturating_sub(key.0);
        }

        let credit_ns = bytes as u64 * (1_000_000_000 / PACE_BYTES_PER_S as u64);
        self.delay_ns = self.delay_ns.saturating_sub(credit_ns);
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.moved(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::budget::Budget;

    #[test]
    fn longest_stalled_transfer_is_evicted_first_even_if_it_trickles_data() {
        let budget = Budget::for_test(1000);
        let share = Share::for_test(&budget);
        let _held = share.hold(1);
        let task = Context::from_waker(Waker::noop());
        let [mut fast, mut trickling] = [PACE_BYTES_PER_S, 1].map(|bytes| {
            let mut transfer = Transfer::new(&share);
            transfer.delay_ns = 1_000_000_000;
            transfer.moved(2 * bytes);
            transfer
        });
        assert_eq!((fast.delay_ns, trickling.delay_ns / 1_000_000), (0, 999));
        assert!(fast.poll_evicted(&task).is_pending());
        assert!(trickling.poll_evicted(&task).is_pending());
        let (since_ns, _) = trickling.key.unwrap();
        assert!(!budget.stalls.evict_oldest(since_ns + EVICTED_AFTER_NS - 1));
        assert!(budget.stalls.evict_oldest(since_ns + EVICTED_AFTER_NS));
        assert!(trickling.poll_evicted(&task).is_ready());
        assert!(fast.poll_evicted(&task).is_pending());
    }
}

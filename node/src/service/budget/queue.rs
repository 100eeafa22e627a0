//! The order of the reservations that wait for memory.

use quorate_base::env::locks::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

#[derive(Default)]
pub(super) struct Queue {
    /// The free memory that each waiting reservation needs, by its ticket.
    claims: Mutex<BTreeMap<u64, usize>>,
    /// The bytes that the first waiter needs, or 0. It is a copy from `claims` for lock-free reads.
    claimed: AtomicUsize,
    last_ticket: AtomicU64,
}

impl Queue {
    pub(super) fn claimed(&self) -> usize {
        self.claimed.load(Ordering::Relaxed)
    }

    pub(super) fn place(&self) -> Place<'_> {
        Place {
            queue: self,
            ticket: None,
        }
    }
}

/// The place of one reservation, which leaves the queue when it is dropped.
pub(super) struct Place<'a> {
    queue: &'a Queue,
    /// The position in the queue, which the first call of `claim` assigns.
    ticket: Option<u64>,
}

impl Place<'_> {
    pub(super) fn claimed_by_others(&self) -> usize {
        let Some(ticket) = self.ticket else {
            return self.queue.claimed();
        };
        self.queue
            .claims
            .lock()
            .range(..ticket)
            .next()
            .map_or(0, |(_, bytes)| *bytes)
    }

    /// Sets or clears the free memory that this waiter needs, without changing its queue position.
    pub(super) fn claim(&mut self, bytes: Option<usize>) {
        let queue = self.queue;
        let next_ticket = || queue.last_ticket.fetch_add(1, Ordering::Relaxed);
        let ticket = *self.ticket.get_or_insert_with(next_ticket);
        let mut claims = queue.claims.lock();
        match bytes {
            Some(bytes) => claims.insert(ticket, bytes),
            None => claims.remove(&ticket),
        };
        let first = claims.values().next().copied();
        queue.claimed.store(first.unwrap_or(0), Ordering::Relaxed);
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if self.ticket.is_some() {
            self.claim(None);
        }
    }
}

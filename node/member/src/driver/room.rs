//! Limits the bytes of peer messages that can be queued for the member.
//!
//! A member can be busy for seconds with a snapshot or a slow disk, and must not buffer everything
//! that its peers send during that time. This module does not interpret messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory overhead of a message, in addition to its encoded size.
const MESSAGE_BYTES: usize = 256;

/// The memory budget for the messages of all peers. Messages over the limit are dropped. Raft
/// resends its messages, and a forwarded proposal times out.
#[derive(Clone, Default)]
pub struct MessageBudget(Arc<AtomicUsize>, usize);

/// The part of the budget that one batch of messages holds. Dropping it releases the bytes.
#[derive(Default)]
pub struct Held {
    bytes: usize,
    room: MessageBudget,
}

impl MessageBudget {
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::default(), bytes_max)
    }

    /// Reserves memory for `messages` messages of `bytes` in total. Returns `None` if over budget.
    pub fn take(&self, messages: usize, bytes: usize) -> Option<Held> {
        let bytes = bytes + messages * MESSAGE_BYTES;
        let before = self.0.fetch_add(bytes, Ordering::Relaxed);
        let held = Held {
            bytes,
            room: self.clone(),
        };
        // A batch of any size is accepted if no other batch holds memory.
        (before == 0 || before + bytes <= self.1).then_some(held)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.room.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_budget_is_bounded_and_released_on_drop() {
        const WAITING_BYTES_MAX: usize = 256 << 20;
        let room = MessageBudget::new(WAITING_BYTES_MAX);
        let large = room.take(1, 2 * WAITING_BYTES_MAX);
        assert!(large.is_some(), "one batch always fits");
        assert!(room.take(1, 0).is_none());
        drop(large);
        let held: Vec<_> = (0..10_000_000).map_while(|_| room.take(1024, 0)).collect();
        assert!(held.len() * 1024 * MESSAGE_BYTES <= WAITING_BYTES_MAX);
        drop(held);
        assert!(room.take(1, WAITING_BYTES_MAX - MESSAGE_BYTES).is_some());
    }
}

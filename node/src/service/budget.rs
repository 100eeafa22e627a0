//! Bytes that clients make this node hold, and who may make it hold more.
//!
//! **A connection may hold as much as is left for all others.** So one that hoards gets half of the
//! budget, the next one a quarter, and whoever comes then still finds room. Nothing has to be
//! configured for that, nobody is weighed against others by name, and who hoards cannot do so at
//! the cost of everybody else.
//! Must not know: what the bytes are.

use bytes::Bytes;
use quorate_base::env::{Clock, within};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// An answer up to this size is not counted: there is always room for it.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

/// How long somebody waits for room before being told that there is none.
const ROOM_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Budget {
    bytes_max: usize,
    clock: Arc<dyn Clock>,
    held: AtomicUsize,
    freed: Notify,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            clock,
            held: AtomicUsize::new(0),
            freed: Notify::new(),
        })
    }

    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }
}

pub(crate) struct Share {
    budget: Arc<Budget>,
    held: AtomicUsize,
}

impl Share {
    pub(crate) fn new(budget: &Arc<Budget>) -> Arc<Self> {
        Arc::new(Self {
            budget: Arc::clone(budget),
            held: AtomicUsize::new(0),
        })
    }

    /// Whether this connection holds all it may: two loads, for those who ask before every answer.
    pub(crate) fn is_used_up(&self) -> bool {
        let left = self.budget.bytes_max.saturating_sub(self.budget.held());
        self.held.load(Ordering::Relaxed) >= left
    }

    pub(crate) fn is_held(&self) -> bool {
        self.held.load(Ordering::Relaxed) != 0
    }

    pub(crate) fn hold(self: &Arc<Self>, bytes: usize) -> Option<Held> {
        let mut held = self.nothing();
        held.grow(bytes).then_some(held)
    }

    /// Takes room, and waits for it if need be; `None` when there was none for too long.
    ///
    /// What is larger than a connection may ever hold counts as all of that: it has its turn when
    /// nobody else holds anything, and leaves the others their half.
    pub(crate) async fn wait(self: &Arc<Self>, bytes: usize) -> Option<Held> {
        let bytes = bytes.min(self.budget.bytes_max / 2);
        let room = async {
            loop {
                let mut freed = std::pin::pin!(self.budget.freed.notified());
                // Before looking, or what is given back in between would go unnoticed.
                freed.as_mut().enable();
                if let Some(held) = self.hold(bytes) {
                    return held;
                }
                freed.await;
            }
        };
        within(&*self.budget.clock, ROOM_TIMEOUT, room).await
    }

    /// Counts bytes that are here already, until their last copy is dropped.
    pub(crate) fn count(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let mut held = self.nothing();
        held.add(bytes.len().min(self.budget.bytes_max / 2));
        Bytes::from_owner(Counted { bytes, _held: held })
    }

    pub(crate) fn nothing(self: &Arc<Self>) -> Held {
        Held {
            share: Arc::clone(self),
            bytes: 0,
        }
    }
}

/// Room that was taken; dropping it gives it back.
pub(crate) struct Held {
    share: Arc<Share>,
    bytes: usize,
}

impl Held {
    #[must_use]
    pub(crate) fn grow(&mut self, bytes: usize) -> bool {
        let budget = &self.share.budget;
        let mine = self.share.held.load(Ordering::Relaxed) + bytes;
        let taken = budget
            .held
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |held| {
                let held = held + bytes;
                (mine <= budget.bytes_max.saturating_sub(held)).then_some(held)
            });
        if taken.is_ok() {
            self.share.held.fetch_add(bytes, Ordering::Relaxed);
            self.bytes += bytes;
        }
        taken.is_ok()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn shrink(&mut self, bytes: usize) {
        // Who waits looks again when told, so nothing that was not given back may tell them.
        if bytes == 0 {
            return;
        }
        self.bytes -= bytes;
        self.share.held.fetch_sub(bytes, Ordering::Relaxed);
        let budget = &self.share.budget;
        budget.held.fetch_sub(bytes, Ordering::Relaxed);
        budget.freed.notify_waiters();
    }

    fn add(&mut self, bytes: usize) {
        self.share.budget.held.fetch_add(bytes, Ordering::Relaxed);
        self.share.held.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

/// Bytes that give their room back with the last one who holds them.
struct Counted {
    bytes: Bytes,
    _held: Held,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::real::SystemClock;

    fn budget(bytes_max: usize) -> Arc<Budget> {
        Budget::new(bytes_max, Arc::new(SystemClock::new()))
    }

    #[test]
    fn a_connection_may_hold_as_much_as_is_left_for_all_others() {
        let budget = budget(1000);
        let connections: Vec<_> = (0..3).map(|_| Share::new(&budget)).collect();
        let mut held: Vec<Held> = Vec::new();
        // Each takes all it can get, in pieces of 10.
        let got = connections.iter().map(|connection| {
            let pieces = std::iter::from_fn(|| connection.hold(10)).collect::<Vec<_>>();
            let got = pieces.len() * 10;
            held.extend(pieces);
            got
        });
        assert_eq!(got.collect::<Vec<_>>(), [500, 250, 120]);
        assert!(connections[0].is_used_up());
        assert!(
            !Share::new(&budget).is_used_up(),
            "there is room for others"
        );
        held.clear();
        assert_eq!(budget.held(), 0);
        assert!(!connections[0].is_used_up());
    }

    #[test]
    fn an_answer_is_counted_until_its_last_piece_is_dropped() {
        let budget = budget(1000);
        let connection = Share::new(&budget);
        let mut answer = connection.count(Bytes::from(vec![7; 300]));
        let first = answer.split_to(100);
        drop(answer);
        assert_eq!((budget.held(), &first[..]), (300, &[7; 100][..]));
        drop(first);
        assert_eq!(budget.held(), 0);
    }

    #[tokio::test]
    async fn whoever_waits_is_let_in_when_room_is_given_back() {
        let budget = budget(1000);
        let (first, second) = (Share::new(&budget), Share::new(&budget));
        // More than there is: counts as half.
        let large = first.wait(5000).await.unwrap();
        assert_eq!(budget.held(), 500);
        assert!(second.hold(400).is_none());
        let waiting = tokio::spawn(async move { second.wait(400).await.is_some() });
        tokio::task::yield_now().await;
        drop(large);
        assert!(waiting.await.unwrap());
    }
}

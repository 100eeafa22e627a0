//! Limits the memory that clients can make this member hold.
//!
//! A connection may hold as much as remains for all other connections. The first greedy connection
//! gets half of the budget, and the next one a quarter. Many greedy connections can still exhaust
//! it, so there are two more rules. Every connection has a small allowance that does not depend on
//! the others. A request that finds no free memory evicts the transfer that has been stalled
//! longest.
//!
//! Reservations that wait form a queue, and no other one may take the memory that the first needs.
//! A reservation of more than a quarter of the budget counts as a quarter, so that it fits beside
//! small ones. Only one of those exists at a time.
//!
//! The connections of a keyspace form a group, which together may hold as much as one connection.

mod queue;
mod stalls;

pub(crate) use stalls::{PACE_BYTES_PER_S, Transfer};

use bytes::Bytes;
use prometheus::IntCounter;
use queue::Queue;
use quorate_base::env::{Clock, within};
use stalls::Stalls;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// A response up to this size is not counted against the budget, and is always allowed.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

/// How long a reservation waits for memory before it fails.
pub(super) const ROOM_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a waiting request checks whether a stalled transfer can be evicted.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);
/// The bytes that a connection may always hold, unless the budget itself is tiny.
const ALLOWANCE_BYTES: usize = 32 << 10;

pub(crate) struct Budget {
    bytes_max: usize,
    allowance_bytes: usize,
    stalls: Stalls,
    queue: Queue,
    oversized: Arc<Semaphore>,
    evictions: Option<IntCounter>,
    clock: Arc<dyn Clock>,
    held: AtomicUsize,
    freed: Notify,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize, clock: Arc<dyn Clock>) -> Arc<Self> {
        Self::counting(bytes_max, clock, None)
    }

    /// Creates a budget that counts its evictions.
    pub(crate) fn counting(
        bytes_max: usize,
        clock: Arc<dyn Clock>,
        evictions: Option<IntCounter>,
    ) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            allowance_bytes: ALLOWANCE_BYTES.min(bytes_max / 128),
            stalls: Stalls::default(),
            queue: Queue::default(),
            oversized: Arc::new(Semaphore::new(1)),
            evictions,
            clock,
            held: AtomicUsize::new(0),
            freed: Notify::new(),
        })
    }

    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// Repeats `attempt` whenever memory is freed, and evicts stalled transfers in between.
    async fn retry(
        &self,
        mut attempt: impl FnMut() -> bool,
        is_worth_waiting: impl Fn() -> bool,
    ) -> bool {
        let grown = async {
            loop {
                let mut freed = std::pin::pin!(self.freed.notified());
                // Subscribe before the attempt, so that memory freed in between is not missed.
                freed.as_mut().enable();
                if attempt() {
                    return true;
                }
                if self.stalls.evict_oldest(self.clock.monotonic_ns()) {
                    self.evictions.iter().for_each(IntCounter::inc);
                } else if !is_worth_waiting() {
                    return false;
                }
                within(&*self.clock, EVICTION_INTERVAL, freed).await;
            }
        };
        within(&*self.clock, ROOM_TIMEOUT, grown).await == Some(true)
    }
}

pub(crate) struct Share {
    budget: Arc<Budget>,
    held: AtomicUsize,
    /// The bytes held by all connections in this connection's group, which is its keyspace.
    group: OnceLock<Arc<AtomicUsize>>,
}

impl Share {
    pub(crate) fn new(budget: &Arc<Budget>) -> Arc<Self> {
        Arc::new(Self {
            budget: Arc::clone(budget),
            held: AtomicUsize::new(0),
            group: OnceLock::new(),
        })
    }

    /// Adds this connection to a group, unless it is in one. Earlier reservations stay ungrouped.
    pub(crate) fn join(&self, group: &Arc<AtomicUsize>) {
        self.group.get_or_init(|| Arc::clone(group));
    }

    fn held_with_group(&self) -> usize {
        let group = self.group.get().map_or(0, |it| it.load(Ordering::Relaxed));
        group.max(self.held.load(Ordering::Relaxed))
    }

    /// Whether this connection has reached its memory limit. It is cheap enough for every response.
    pub(crate) fn is_used_up(&self) -> bool {
        let left = self
            .budget
            .bytes_max
            .saturating_sub(self.budget.held() + self.budget.queue.claimed());
        self.held_with_group() >= left
    }

    pub(crate) fn is_held(&self) -> bool {
        self.held.load(Ordering::Relaxed) != 0
    }

    pub(crate) fn hold(self: &Arc<Self>, bytes: usize) -> Option<Held> {
        let mut held = self.nothing();
        held.grow(bytes).then_some(held)
    }

    /// Returns whether a reservation of `bytes` would succeed now.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.fits(
            self.capped(bytes),
            self.budget.held() + self.budget.queue.claimed(),
        )
    }

    fn fits(&self, bytes: usize, held_by_all: usize) -> bool {
        let (budget, mine) = (&self.budget, self.held.load(Ordering::Relaxed) + bytes);
        mine <= budget.allowance_bytes
            || self.held_with_group() + bytes
                <= budget.bytes_max.saturating_sub(held_by_all + bytes)
    }

    fn capped(&self, bytes: usize) -> usize {
        bytes.min(self.budget.bytes_max / 4)
    }

    /// Reserves memory, and waits for it if necessary. Returns `None` after a timeout.
    pub(crate) async fn wait(self: &Arc<Self>, bytes: usize) -> Option<Held> {
        let (budget, counted, mut held) = (&self.budget, self.capped(bytes), self.nothing());
        let mut place = budget.queue.place();
        let attempt = || {
            if counted < bytes && held.oversized.is_none() {
                held.oversized = Arc::clone(&budget.oversized).try_acquire_owned().ok();
            }
            let may_grow = counted == bytes || held.oversized.is_some();
            if may_grow && held.grow_beside(counted, place.claimed_by_others()) {
                return true;
            }
            // A connection that already holds much memory must not block the queue for others.
            let (own, needed) = (self.held_with_group(), self.held_with_group() + 2 * counted);
            place.claim((may_grow && own <= budget.bytes_max / 16).then_some(needed));
            false
        };
        Box::pin(budget.retry(attempt, || true))
            .await
            .then_some(held)
    }

    /// Counts an existing buffer against the budget until its last clone is dropped.
    pub(crate) fn count(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let _held = self.charge(bytes.len());
        Bytes::from_owner(Counted { bytes, _held })
    }

    /// Counts memory that is in use already, even if that exceeds the budget.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Held {
        let mut held = self.nothing();
        held.add(bytes.min(self.budget.bytes_max / 2));
        held
    }

    pub(crate) fn nothing(self: &Arc<Self>) -> Held {
        Held {
            share: Arc::clone(self),
            bytes: 0,
            grouped_bytes: 0,
            oversized: None,
        }
    }
}

/// A memory reservation, which is released on drop.
pub(crate) struct Held {
    share: Arc<Share>,
    bytes: usize,
    /// The part of `bytes` that also counts toward the connection's group (its keyspace).
    grouped_bytes: usize,
    oversized: Option<OwnedSemaphorePermit>,
}

impl Held {
    #[must_use]
    pub(crate) fn grow(&mut self, bytes: usize) -> bool {
        self.grow_beside(bytes, self.share.budget.queue.claimed())
    }

    fn grow_beside(&mut self, bytes: usize, claimed: usize) -> bool {
        let share = &self.share;
        let grown = |held| share.fits(bytes, held + claimed).then_some(held + bytes);
        let taken = (share.budget.held).fetch_update(Ordering::Relaxed, Ordering::Relaxed, grown);
        if taken.is_ok() {
            self.add_to_share(bytes);
        }
        taken.is_ok()
    }

    /// Like [`Held::grow`], but waits if stalled transfers can be evicted. It never waits for
    /// active transfers, because partly received requests could deadlock on each other's memory.
    pub(crate) async fn grow_or_evict(&mut self, bytes: usize) -> bool {
        if self.grow(bytes) {
            return true;
        }
        let budget = Arc::clone(&self.share.budget);
        let has_stalls = || budget.stalls.has_suspect(budget.clock.monotonic_ns());
        Box::pin(budget.retry(|| self.grow(bytes), has_stalls)).await
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn shrink(&mut self, bytes: usize) {
        // A notification makes the waiters retry, so send none unless memory was released.
        if bytes == 0 {
            return;
        }
        self.bytes -= bytes;
        self.share.held.fetch_sub(bytes, Ordering::Relaxed);
        if let Some(group) = self.share.group.get() {
            let grouped = bytes.min(self.grouped_bytes);
            self.grouped_bytes -= grouped;
            group.fetch_sub(grouped, Ordering::Relaxed);
        }
        let budget = &self.share.budget;
        budget.held.fetch_sub(bytes, Ordering::Relaxed);
        budget.freed.notify_waiters();
    }

    fn add(&mut self, bytes: usize) {
        self.share.budget.held.fetch_add(bytes, Ordering::Relaxed);
        self.add_to_share(bytes);
    }

    fn add_to_share(&mut self, bytes: usize) {
        self.share.held.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
        if let Some(group) = self.share.group.get() {
            group.fetch_add(bytes, Ordering::Relaxed);
            self.grouped_bytes += bytes;
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

/// A buffer whose reservation is released when its last clone is dropped.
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
    fn connection_may_reserve_at_most_half_of_the_available_memory() {
        let budget = budget(1000);
        let connections: Vec<_> = (0..3).map(|_| Share::new(&budget)).collect();
        let mut held: Vec<Held> = Vec::new();
        // Each connection reserves as much as it can, in pieces of 10 bytes.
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
    fn connection_group_shares_the_memory_limit_of_one_connection() {
        let (budget, group) = (budget(1000), Arc::default());
        let connections = [(); 10].map(|()| Share::new(&budget));
        let mut early = connections[0].hold(10).unwrap();
        connections.iter().for_each(|it| it.join(&group));
        assert!(early.grow(10));
        let pieces = connections
            .iter()
            .flat_map(|it| std::iter::from_fn(|| it.hold(10)));
        let held = Vec::from_iter(pieces);
        assert_eq!(budget.held(), 500);
        assert!(Share::new(&budget).hold(250).is_some());
        drop((held, early));
        assert_eq!((budget.held(), group.load(Ordering::Relaxed)), (0, 0));
    }

    #[test]
    fn connection_can_reserve_its_minimum_when_the_memory_budget_is_full() {
        let budget = budget(256 << 20);
        let hoarded = [(); 2].map(|()| Share::new(&budget).count(vec![0; 128 << 20].into()));
        let connection = Share::new(&budget);
        assert_eq!(budget.held(), hoarded.len() * (128 << 20));
        let small = connection.hold(ALLOWANCE_BYTES);
        assert!(small.is_some() && connection.hold(1).is_none());
    }

    #[tokio::test]
    async fn request_waiting_for_memory_evicts_a_stalled_transfer() {
        let budget = budget(1000);
        let hoarder = Share::new(&budget);
        let held = hoarder.hold(500).unwrap();
        let stalled = async {
            let never = std::future::pending::<()>();
            assert_eq!(Transfer::new(&hoarder).unless_evicted(never).await, None);
            drop(held);
        };
        let healthy = Share::new(&budget);
        let _other = Share::new(&budget).hold(100).unwrap();
        let ((), room) = tokio::join!(stalled, healthy.wait(250));
        assert!(room.is_some());
    }

    #[test]
    fn response_memory_is_reserved_until_its_last_slice_is_dropped() {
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
    async fn oversized_memory_reservations_are_serialized_but_admit_small_ones() {
        let budget = budget(1000);
        let [small, first, second] = [(); 3].map(|()| Share::new(&budget));
        let _small = small.hold(100).unwrap();
        let large = first.wait(5000).await.unwrap();
        assert_eq!(budget.held(), 350);
        let mut waiting = std::pin::pin!(second.wait(400));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        assert!(small.hold(100).is_some());
        drop(large);
        assert!(waiting.await.is_some());
    }

    #[tokio::test]
    async fn later_memory_reservations_do_not_starve_the_first_waiter() {
        let budget = budget(1000);
        let mut small = Vec::from_iter((0..12).map(|_| Share::new(&budget).hold(50).unwrap()));
        let large = Share::new(&budget);
        let mut waiting = std::pin::pin!(large.wait(250));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        small.truncate(10);
        assert!(Share::new(&budget).hold(50).is_none());
        let _large = waiting.await.unwrap();
        assert!(Share::new(&budget).hold(50).is_some());
    }
}

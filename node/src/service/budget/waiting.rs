//! Queues the reservations that do not fit yet, and grants them as others are released.

use super::queue::{Blocks, FairQueue, Ticket};
use super::{Account, Budget, Held};
use quorate_base::env::locks::Mutex;
use quorate_base::env::within;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// How often a waiting request checks whether a stalled transfer can be evicted.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);
/// The time that an evicted transfer gets to release its memory before the next one is evicted.
const RELEASE_INTERVAL: Duration = Duration::from_millis(5);
/// A request evicts one transfer at a time, plus those that it has evicted divided by this number.
const BATCH_DIVISOR: u64 = 4;

struct Waiter {
    held: Held,
    amount: usize,
    reply: oneshot::Sender<Held>,
}

pub(super) struct Waiting {
    queue: Mutex<FairQueue<Waiter>>,
    /// It is set before a waiter checks the budget, and read after a release. Both use `SeqCst`, so
    /// either the waiter sees the release, or the release sees the waiter.
    is_busy: AtomicBool,
    /// The amount that the first waiter needs. Reservations that cannot wait must leave it free.
    claimed: AtomicUsize,
    /// The number of the only account that must leave it free, or 0 if all must.
    claimed_from: AtomicU64,
}

impl Waiting {
    pub(super) fn new() -> Self {
        Self {
            queue: Mutex::new(FairQueue::new()),
            is_busy: AtomicBool::new(false),
            claimed: AtomicUsize::new(0),
            claimed_from: AtomicU64::new(0),
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::SeqCst)
    }

    pub(super) fn claimed_from(&self, account: &Account) -> usize {
        let account_number = self.claimed_from.load(Ordering::Relaxed);
        let applies = account_number == 0 || account_number == account.number;
        usize::from(applies) * self.claimed.load(Ordering::Relaxed)
    }

    /// Grants the waiting reservations that fit now.
    pub(super) fn serve(&self) {
        if self.is_busy() {
            self.serve_after(|_| ());
        }
    }

    /// Changes the queue, and then grants the waiting reservations that fit.
    fn serve_after<T>(&self, change: impl FnOnce(&mut FairQueue<Waiter>) -> T) -> T {
        let mut queue = self.queue.lock();
        self.is_busy.store(true, Ordering::SeqCst);
        let changed = change(&mut queue);

        let mut granted = Vec::new();
        let mut claim = None;
        while let Some(waiter) = queue.pop(|waiter| waiter.try_grant(&mut claim)) {
            granted.push(waiter);
        }

        let (claimed, account_number) = claim.unwrap_or_default();
        self.claimed.store(claimed, Ordering::Relaxed);
        self.claimed_from.store(account_number, Ordering::Relaxed);
        self.is_busy.store(!queue.is_empty(), Ordering::SeqCst);

        // A reservation that finds no receiver is released, which needs the lock.
        drop(queue);
        for Waiter { held, reply, .. } in granted {
            drop(reply.send(held));
        }
        changed
    }
}

impl Waiter {
    /// Grants this reservation if it fits. If it does not, and it blocks its client or all clients,
    /// `claim` receives the amount that must stay free and the account to which that applies, or 0
    /// for all. A claim on a single account does not replace an earlier claim.
    fn try_grant(&mut self, claim: &mut Option<(usize, u64)>) -> Result<(), Blocks> {
        let Err(blocks) = self.held.grow_in_turn(self.amount) else {
            return Ok(());
        };

        // A connection may hold only as much as stays free. The amount is therefore needed twice:
        // once to reserve it, and once to stay free along with what the connection already holds.
        let share = &self.held.share;
        let needed = share.held() + 2 * share.budget.capped(self.amount);
        match blocks {
            Blocks::All => *claim = Some((needed, 0)),
            Blocks::Client => _ = claim.get_or_insert((needed, share.party.account().number)),
            Blocks::Connection | Blocks::SizeClass => {}
        }
        Err(blocks)
    }
}

/// Removes a waiter from the queue if its request is dropped.
struct QueueGuard<'a> {
    waiting: &'a Waiting,
    ticket: Option<Ticket>,
}

impl Drop for QueueGuard<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            drop(self.waiting.serve_after(|queue| queue.remove(ticket)));
        }
    }
}

impl Budget {
    /// Waits until `held` has grown by `amount`. `cost` is charged to its turns in the queue.
    pub(super) async fn enqueue(&self, held: Held, amount: usize, cost: u64) -> Held {
        let client = held.share.party.account().number;
        let connection = held.share.party.number;
        let (reply, mut granted) = oneshot::channel();
        let waiter = Waiter {
            held,
            amount,
            reply,
        };
        let waiting = &self.waiting;
        let ticket = waiting.serve_after(|queue| queue.push(client, connection, cost, waiter));
        let mut guard = QueueGuard {
            waiting,
            ticket: Some(ticket),
        };

        // Wait for the grant. If transfers can hold this resource, evict those that have stalled.
        let mut pause = RELEASE_INTERVAL;
        let mut evicted = 0;
        let held = loop {
            let Some(evictions) = &self.evictions else {
                break (&mut granted).await;
            };
            if let Some(held) = within(&*self.clock, pause, &mut granted).await {
                break held;
            }

            // The batches grow, because hundreds of clients can stall at the same time.
            let now_ns = self.clock.monotonic_ns();
            let batch =
                (0..=evicted / BATCH_DIVISOR).take_while(|_| self.stalls.evict_oldest(now_ns));
            let count = batch.count() as u64;
            evicted += count;
            evictions.inc_by(count);
            pause = if count > 0 {
                RELEASE_INTERVAL
            } else {
                EVICTION_INTERVAL
            };
        };

        guard.ticket = None;
        held.expect("a waiter stays in the queue until it is granted")
    }
}

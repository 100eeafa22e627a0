//! Shares a limited resource fairly among clients, such as memory, threads or writes in flight.
//!
//! Every [`Resource`] has one [`Budget`]. A connection reserves from it through its [`Share`].
//! `party` decides who a client is, `rule` how much it may hold, and `queue` who is served next.
//! `waiting` grants the queued reservations, and `stalls` takes memory from transfers that stall.
//!
//! Every connection also has a small allowance of memory, which does not depend on the others.
//!
//! A reservation of more than a quarter of a budget counts as a quarter, so that it fits beside
//! small ones. Only one of those exists at a time.

mod party;
mod queue;
mod rule;
mod stalls;
#[cfg(test)]
pub(crate) mod tests;
mod waiting;

pub(crate) use party::{Account, Accounts, ClientName, Party};
pub(crate) use stalls::{PACE_BYTES_PER_S, Transfer};

use bytes::Bytes;
use prometheus::IntCounter;
use queue::Blocks;
use quorate_base::env::{Clock, within};
use rule::Usage;
use stalls::Stalls;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use waiting::Waiting;

/// A response up to this size is not counted against the budget, and is always allowed.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

/// How long a reservation waits before it fails, unless [`Budget::note_progress`] is called.
const ROOM_TIMEOUT: Duration = Duration::from_secs(10);
/// The bytes that a connection may always hold, unless the budget itself is tiny.
const ALLOWANCE_BYTES: usize = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    /// The memory of open requests, without their large bodies.
    Requests,
    /// The memory of request bodies that arrive in several pieces.
    Received,
    /// The memory of unsent responses that are larger than [`SMALL_BYTES`].
    Unsent,
    /// The memory of streams and watchers.
    Watching,
    /// The memory of queued watch events. A watcher that exceeds it reads the history instead.
    Events,
    /// The bytes of writes that are proposed and not applied yet.
    Writes,
    /// The number of values that writes in flight copy.
    Copies,
    /// The threads that build large responses.
    Threads,
    /// The threads that hash passwords and sign tokens.
    Hashing,
    /// The TLS handshakes in progress.
    Handshakes,
    /// The memory of small responses that must never wait, such as a lock's own reads.
    Unlimited,
}

impl Resource {
    const COUNT: usize = Self::Unlimited as usize + 1;

    const fn has_sizes(self) -> bool {
        !matches!(self, Self::Threads | Self::Hashing | Self::Handshakes)
    }

    const fn has_allowance(self) -> bool {
        self.has_sizes() && !matches!(self, Self::Writes | Self::Copies)
    }
}

pub(crate) struct Budget {
    resource: Resource,
    limit: AtomicUsize,
    /// The amount that is reserved within the limit.
    pooled: AtomicUsize,
    /// The amount that is reserved from allowances. It takes nothing from other connections.
    allowed: AtomicUsize,
    allowance: usize,
    /// Whether the connections of a heavy client have no allowance.
    is_strict: AtomicBool,
    /// It changes whenever the work that reservations wait for makes progress.
    progress: AtomicUsize,
    has_oversized: AtomicBool,
    waiting: Waiting,
    stalls: Stalls,
    /// Counts evictions. It is `None` if no transfer holds this resource.
    evictions: Option<IntCounter>,
    clock: Arc<dyn Clock>,
}

impl Budget {
    pub(crate) fn new(
        resource: Resource,
        limit: usize,
        clock: &Arc<dyn Clock>,
        evictions: &IntCounter,
    ) -> Arc<Self> {
        let can_stall = matches!(resource, Resource::Received | Resource::Unsent);
        Arc::new(Self {
            resource,
            limit: AtomicUsize::new(limit),
            pooled: AtomicUsize::new(0),
            allowed: AtomicUsize::new(0),
            allowance: usize::from(resource.has_allowance()) * ALLOWANCE_BYTES.min(limit / 128),
            is_strict: AtomicBool::new(false),
            progress: AtomicUsize::new(0),
            has_oversized: AtomicBool::new(false),
            waiting: Waiting::new(),
            stalls: Stalls::default(),
            evictions: can_stall.then(|| evictions.clone()),
            clock: Arc::clone(clock),
        })
    }

    pub(crate) fn held(&self) -> usize {
        self.pooled.load(Ordering::Relaxed) + self.allowed.load(Ordering::Relaxed)
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit.load(Ordering::SeqCst)
    }

    /// Changes the limit. Existing reservations stay, even if they exceed it.
    pub(crate) fn set_limit(&self, limit: usize) {
        if self.limit.swap(limit, Ordering::SeqCst) != limit {
            self.waiting.serve();
        }
    }

    pub(crate) fn set_strict(&self, is_strict: bool) {
        self.is_strict.store(is_strict, Ordering::Relaxed);
    }

    /// Extends the timeout of the waiting reservations. A mere grant does not, because a write
    /// that fails also frees its place.
    pub(crate) fn note_progress(&self) {
        if self.has_waiters() {
            self.progress.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn has_waiters(&self) -> bool {
        self.waiting.is_busy()
    }

    fn capped(&self, amount: usize) -> usize {
        amount.min(self.limit().div_ceil(4))
    }
}

/// One connection's access to a budget.
pub(crate) struct Share {
    budget: Arc<Budget>,
    party: Arc<Party>,
    held: AtomicUsize,
}

impl Share {
    pub(crate) fn new(budget: &Arc<Budget>, party: &Arc<Party>) -> Arc<Self> {
        Arc::new(Self {
            budget: Arc::clone(budget),
            party: Arc::clone(party),
            held: AtomicUsize::new(0),
        })
    }

    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::SeqCst)
    }

    pub(crate) fn is_held(&self) -> bool {
        self.held() != 0
    }

    /// Returns the amount that all connections of this one's client hold.
    pub(crate) fn held_by_client(&self) -> usize {
        self.usage(&self.party.account()).client
    }

    fn usage(&self, account: &Account) -> Usage {
        Usage {
            limit: self.budget.limit(),
            all: self.budget.pooled.load(Ordering::SeqCst),
            client: account.held(self.budget.resource).load(Ordering::SeqCst),
            connection: self.held(),
            is_keyspace: matches!(account.name, ClientName::Keyspace(_)),
            has_sizes: self.budget.resource.has_sizes(),
        }
    }

    /// Returns the usage for a reservation that does not join the queue.
    fn usage_after_waiters(&self) -> Usage {
        let account = self.party.account();
        let mut usage = self.usage(&account);
        usage.all += self.budget.waiting.claimed_from(&account);
        usage
    }

    fn is_within_allowance(&self, usage: Usage, amount: usize) -> bool {
        let is_withdrawn = self.budget.is_strict.load(Ordering::Relaxed) && usage.is_client_heavy();
        usage.connection + amount <= self.budget.allowance && !is_withdrawn
    }

    /// Whether this connection has reached its share. It is cheap enough for every response.
    pub(crate) fn is_used_up(&self) -> bool {
        !self.usage_after_waiters().allows(1)
    }

    /// Returns whether a reservation of `amount` would succeed now.
    pub(crate) fn has_room(&self, amount: usize) -> bool {
        let usage = self.usage_after_waiters();
        let amount = self.budget.capped(amount);
        usage.allows(amount) || self.is_within_allowance(usage, amount)
    }

    pub(crate) fn hold(self: &Arc<Self>, amount: usize) -> Option<Held> {
        let mut held = self.nothing();
        held.grow(amount).then_some(held)
    }

    /// Reserves `amount`, and waits for it if necessary. Returns `None` after a timeout.
    pub(crate) fn wait(
        self: &Arc<Self>,
        amount: usize,
    ) -> impl Future<Output = Option<Held>> + use<> {
        self.nothing().grown(amount)
    }

    /// Waits for one unit, such as a thread, for work of the given cost. It has no timeout.
    pub(crate) async fn turn(self: &Arc<Self>, cost: u64) -> Held {
        let mut held = self.nothing();
        if held.grow_unless_queued(1) {
            return held;
        }
        Box::pin(self.budget.enqueue(held, 1, cost)).await
    }

    /// Counts an existing buffer against the budget until its last clone is dropped.
    pub(crate) fn count(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let _held = self.charge(bytes.len());
        Bytes::from_owner(Counted { bytes, _held })
    }

    /// Counts memory that is in use already, even if that exceeds the budget.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Held {
        let bytes = bytes.min(self.budget.limit() / 2);
        let mut held = self.nothing();
        self.budget.pooled.fetch_add(bytes, Ordering::SeqCst);
        held.add_pooled(&self.party.account(), bytes);
        held
    }

    pub(crate) fn nothing(self: &Arc<Self>) -> Held {
        Held {
            share: Arc::clone(self),
            account: None,
            pooled: 0,
            allowed: 0,
            is_oversized: false,
        }
    }
}

/// A reservation, which is released on drop.
pub(crate) struct Held {
    share: Arc<Share>,
    /// The client that `pooled` is charged to.
    account: Option<Arc<Account>>,
    pooled: usize,
    /// The amount that comes from the connection's allowance.
    allowed: u32,
    is_oversized: bool,
}

impl Held {
    /// Reserves `amount` more, if that is possible without waiting.
    #[must_use]
    pub(crate) fn grow(&mut self, amount: usize) -> bool {
        let account = self.share.party.account();
        let claimed = self.share.budget.waiting.claimed_from(&account);
        let allows = |mut usage: Usage| {
            usage.all += claimed;
            usage.allows(amount)
        };
        self.grow_if(&account, amount, allows).is_ok()
    }

    /// Reserves `amount` more, and waits for it if necessary. Returns `None` after a timeout.
    pub(crate) async fn grown(mut self, amount: usize) -> Option<Self> {
        if self.grow_unless_queued(amount) {
            return Some(self);
        }

        let queued = async move {
            let budget = Arc::clone(&self.share.budget);
            let cost = amount.min(u32::MAX as usize) as u64;
            let mut granted = pin!(budget.enqueue(self, amount, cost));

            // Keep the place in the queue until a whole timeout passes without progress.
            loop {
                let before = budget.progress.load(Ordering::Relaxed);
                let held = within(&*budget.clock, ROOM_TIMEOUT, granted.as_mut()).await;
                let has_progressed = budget.progress.load(Ordering::Relaxed) != before;
                if held.is_some() || !has_progressed {
                    return held;
                }
            }
        };
        Box::pin(queued).await
    }

    /// Reserves `amount` more, unless that would pass a waiter. The allowance passes none.
    fn grow_unless_queued(&mut self, amount: usize) -> bool {
        let budget = &self.share.budget;
        let is_next = !budget.has_waiters() && budget.capped(amount) == amount;
        let allows = |usage: Usage| is_next && usage.allows_in_turn(amount);
        let account = self.share.party.account();
        self.grow_if(&account, amount, allows).is_ok()
    }

    /// Reserves `amount` more for a waiter. The caller holds the lock of the queue.
    fn grow_in_turn(&mut self, amount: usize) -> Result<(), Blocks> {
        let counted = self.share.budget.capped(amount);
        let becomes_oversized = counted < amount && !self.is_oversized;
        // Only one oversized reservation may exist at a time.
        if becomes_oversized && self.share.budget.has_oversized.load(Ordering::SeqCst) {
            return Err(Blocks::SizeClass);
        }

        let account = self.share.party.account();
        self.grow_if(&account, counted, |usage| usage.allows_in_turn(counted))?;

        if becomes_oversized {
            self.is_oversized = true;
            self.share
                .budget
                .has_oversized
                .store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Reserves `amount` from the shared pool if `allows` accepts the usage, or else from the
    /// connection's allowance. The error tells who must wait behind this reservation.
    fn grow_if(
        &mut self,
        account: &Arc<Account>,
        amount: usize,
        allows: impl Fn(Usage) -> bool,
    ) -> Result<(), Blocks> {
        let share = &self.share;
        let usage = share.usage(account);

        // Other threads reserve concurrently, so check and add to the total in one atomic update.
        let grown = |all| allows(Usage { all, ..usage }).then(|| all + amount);
        let pooled = &share.budget.pooled;
        let pooled_update = pooled.try_update(Ordering::SeqCst, Ordering::SeqCst, grown);

        if pooled_update.is_ok() {
            self.add_pooled(account, amount);
        } else if share.is_within_allowance(usage, amount) {
            share.budget.allowed.fetch_add(amount, Ordering::Relaxed);
            share.held.fetch_add(amount, Ordering::SeqCst);
            self.allowed += amount as u32;
        } else {
            return Err(usage.blocks());
        }
        Ok(())
    }

    /// Records an amount that was taken from the budget. If the connection has a new client, the
    /// whole reservation moves to it.
    fn add_pooled(&mut self, account: &Arc<Account>, amount: usize) {
        let resource = self.share.budget.resource;
        let mut charged = amount;
        let is_same_account = |earlier| Arc::ptr_eq(earlier, account);
        if !self.account.as_ref().is_some_and(is_same_account)
            && let Some(earlier) = self.account.replace(Arc::clone(account))
        {
            earlier
                .held(resource)
                .fetch_sub(self.pooled, Ordering::SeqCst);
            charged += self.pooled;
        }

        account.held(resource).fetch_add(charged, Ordering::SeqCst);
        self.share.held.fetch_add(amount, Ordering::SeqCst);
        self.pooled += amount;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.pooled + self.allowed as usize
    }

    /// Releases `amount`, and grants the waiting reservations that then fit.
    pub(crate) fn shrink(&mut self, amount: usize) {
        if amount == 0 {
            return;
        }

        // Release the pooled part first, because only that helps other connections.
        let budget = &self.share.budget;
        let pooled = amount.min(self.pooled);
        let allowed = amount - pooled;
        self.share.held.fetch_sub(amount, Ordering::SeqCst);
        if let Some(account) = &self.account {
            self.pooled -= pooled;
            account
                .held(budget.resource)
                .fetch_sub(pooled, Ordering::SeqCst);
            budget.pooled.fetch_sub(pooled, Ordering::SeqCst);
        }
        if allowed > 0 {
            self.allowed -= allowed as u32;
            budget.allowed.fetch_sub(allowed, Ordering::Relaxed);
        }

        // An oversized reservation counts less than it uses, so it shrinks only when it fits.
        if std::mem::take(&mut self.is_oversized) {
            budget.has_oversized.store(false, Ordering::SeqCst);
        }

        budget.waiting.serve();
    }

    /// Releases all but `amount`.
    pub(crate) fn shrink_to(&mut self, amount: usize) {
        self.shrink(self.bytes().saturating_sub(amount));
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.shrink_to(0);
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

//! Tests how a budget is shared, and provides budgets for the tests of other modules.

use super::*;
use futures_util::poll;
use std::pin::pin;

fn budget(bytes_max: usize) -> Arc<Budget> {
    Budget::for_test(bytes_max)
}

impl Budget {
    pub(crate) fn for_test(limit: usize) -> Arc<Self> {
        let clock: Arc<dyn Clock> = Arc::new(quorate_base::env::real::SystemClock::new());
        let evictions = IntCounter::new("a", "a").unwrap();
        Self::new(Resource::Unsent, limit, &clock, &evictions)
    }
}

static ACCOUNTS: std::sync::LazyLock<Accounts> = std::sync::LazyLock::new(Accounts::default);

impl Share {
    /// Returns the share of a new client's only connection.
    pub(crate) fn for_test(budget: &Arc<Budget>) -> Arc<Self> {
        static LAST: AtomicUsize = AtomicUsize::new(0);
        let name = LAST.fetch_add(1, Ordering::Relaxed).to_string();
        connect(budget, &ClientName::User(name.into()))
    }
}

fn connect(budget: &Arc<Budget>, name: &ClientName) -> Arc<Share> {
    Share::new(budget, &ACCOUNTS.connect(name.clone()))
}

/// Reserves as much as `connections` connections of one client can get, in pieces of `piece`.
fn hoard(budget: &Arc<Budget>, name: &ClientName, connections: usize, piece: usize) -> Vec<Held> {
    let shares = (0..connections).map(|_| connect(budget, name));
    let pieces = shares.flat_map(|share| std::iter::from_fn(move || share.hold(piece)));
    pieces.collect()
}

#[test]
fn connection_may_reserve_at_most_half_of_the_available_memory() {
    let budget = budget(1000);
    let connections: Vec<_> = (0..3).map(|_| Share::for_test(&budget)).collect();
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
        !Share::for_test(&budget).is_used_up(),
        "there is room for others"
    );
    held.clear();
    assert_eq!(budget.held(), 0);
    assert!(!connections[0].is_used_up());
}

#[test]
fn keyspace_shares_the_memory_limit_of_one_connection() {
    let budget = budget(1000);
    let held = hoard(&budget, &ClientName::Keyspace("shop".into()), 10, 10);
    assert_eq!(budget.held(), 500);
    assert!(Share::for_test(&budget).hold(250).is_some());
    drop(held);
    assert_eq!(budget.held(), 0);
}

#[test]
fn user_with_many_connections_leaves_an_eighth_for_others() {
    let budget = budget(8 << 20);
    let held = hoard(&budget, &ClientName::User("many".into()), 500, 1 << 10);
    assert!(held.len() > 8 << 10, "each connection has its allowance");
    assert!(Share::for_test(&budget).hold(1 << 20).is_some());
}

#[test]
fn heavy_client_loses_its_allowances_while_memory_is_short() {
    let budget = budget(8 << 20);
    budget.set_strict(true);
    let held = hoard(&budget, &ClientName::User("strict".into()), 500, 1 << 10);
    assert_eq!(held.len(), 7 << 10);
    budget.set_limit(1 << 20);
    assert!(Share::for_test(&budget).hold(ALLOWANCE_BYTES).is_some());
}

#[test]
fn reservation_is_returned_to_the_client_that_was_charged_for_it() {
    let budget = budget(1000);
    let share = Share::for_test(&budget);
    let first = Arc::clone(&share.party.account());
    let mut held = share.hold(100).unwrap();
    ACCOUNTS.assign(&share.party, ClientName::Keyspace("later".into()));
    assert!(held.grow(100));
    let second = share.party.account();
    let amounts = || [&first, &*second].map(|it| it.held(Resource::Unsent).load(Ordering::SeqCst));
    assert_eq!(amounts(), [0, 200]);
    drop(held);
    assert_eq!(amounts(), [0, 0]);
}

#[tokio::test]
async fn small_reservation_passes_the_large_ones_of_its_connection() {
    let budget = budget(1 << 20);
    let share = Share::for_test(&budget);
    let _half = share.hold(1 << 19).unwrap();
    let mut large = pin!(share.wait(100_000));
    assert!(poll!(&mut large).is_pending());
    assert!(poll!(pin!(share.wait(1000))).is_ready());
    let other = Share::for_test(&budget);
    assert!(poll!(pin!(other.wait(100_000))).is_ready());
}

#[tokio::test]
async fn canceled_waiter_lets_the_next_one_in_and_leaks_nothing() {
    let budget = budget(1000);
    let held = [400, 390].map(|bytes| Share::for_test(&budget).charge(bytes));
    let share = Share::for_test(&budget);
    let mut first = Box::pin(share.wait(250));
    let mut second = Box::pin(share.wait(200));
    assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
    drop(first);
    assert_eq!(budget.held(), 990);
    drop((second, held));
    assert_eq!(budget.held(), 0);
    assert!(!budget.waiting.is_busy());
}

#[test]
fn connection_can_reserve_its_minimum_when_the_memory_budget_is_full() {
    let budget = budget(256 << 20);
    let hoarded = [(); 2].map(|()| Share::for_test(&budget).count(vec![0; 128 << 20].into()));
    let connection = Share::for_test(&budget);
    assert_eq!(budget.held(), hoarded.len() * (128 << 20));
    let small = connection.hold(ALLOWANCE_BYTES);
    assert!(small.is_some() && connection.hold(1).is_none());
}

#[tokio::test]
async fn request_waiting_for_memory_evicts_a_stalled_transfer() {
    let budget = budget(1000);
    let hoarder = Share::for_test(&budget);
    let held = hoarder.hold(500).unwrap();
    let stalled = async {
        let never = std::future::pending::<()>();
        assert_eq!(Transfer::new(&hoarder).unless_evicted(never).await, None);
        drop(held);
    };
    let healthy = Share::for_test(&budget);
    let _other = Share::for_test(&budget).hold(300).unwrap();
    let ((), room) = tokio::join!(stalled, healthy.wait(250));
    assert!(room.is_some());
}

#[test]
fn response_memory_is_reserved_until_its_last_slice_is_dropped() {
    let budget = budget(1000);
    let connection = Share::for_test(&budget);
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
    let [small, first, second] = [(); 3].map(|()| Share::for_test(&budget));
    let _small = small.hold(100).unwrap();
    let large = first.wait(5000).await.unwrap();
    assert_eq!(budget.held(), 350);
    let mut waiting = pin!(second.wait(400));
    assert!(poll!(&mut waiting).is_pending());
    assert!(small.hold(100).is_some());
    drop(large);
    assert!(waiting.await.is_some());
}

#[tokio::test]
async fn later_memory_reservations_do_not_starve_the_first_waiter() {
    let budget = budget(1000);
    let mut small = Vec::from_iter((0..17).map(|_| Share::for_test(&budget).hold(50).unwrap()));
    let large = Share::for_test(&budget);
    let mut waiting = pin!(large.wait(250));
    assert!(poll!(&mut waiting).is_pending());
    small.truncate(16);
    assert!(Share::for_test(&budget).hold(50).is_none());
    small.truncate(10);
    let _large = waiting.await.unwrap();
    assert!(Share::for_test(&budget).hold(50).is_some());
}

/// A clock whose timers all expire whenever the test sets the time, in seconds.
pub(crate) struct ManualTimers(pub(crate) tokio::sync::watch::Sender<u64>);

impl Clock for ManualTimers {
    fn monotonic_ns(&self) -> u64 {
        *self.0.borrow() * 1_000_000_000
    }

    fn unix_ms(&self) -> u64 {
        0
    }

    fn timer(&self, _: Duration) -> quorate_base::env::Timer {
        let mut expiry = self.0.subscribe();
        Box::pin(async move { expiry.changed().await.unwrap() })
    }
}

#[tokio::test]
async fn write_waits_for_as_long_as_those_before_it_are_applied() {
    let expiry = tokio::sync::watch::Sender::new(0);
    let clock: Arc<dyn Clock> = Arc::new(ManualTimers(expiry.clone()));
    let evictions = IntCounter::new("a", "a").unwrap();
    let budget = Budget::new(Resource::Writes, 1000, &clock, &evictions);
    let share = Share::for_test(&budget);

    let first = share.wait(1000).await;
    let mut second = pin!(share.wait(1000));
    let mut third = pin!(share.wait(1000));
    assert!(poll!(&mut second).is_pending() && poll!(&mut third).is_pending());

    budget.note_progress();
    expiry.send_replace(0);
    assert!(poll!(&mut second).is_pending() && poll!(&mut third).is_pending());

    // The first write fails, which frees its place too.
    drop(first);
    let _second = second.await.unwrap();
    expiry.send_replace(0);
    assert!(third.await.is_none());
}

#[tokio::test]
async fn request_does_not_wait_for_one_eviction_after_another() {
    let time = tokio::sync::watch::Sender::new(0);
    let clock: Arc<dyn Clock> = Arc::new(ManualTimers(time.clone()));
    let evictions = IntCounter::new("a", "a").unwrap();
    let budget = Budget::new(Resource::Unsent, 1000, &clock, &evictions);
    let task = std::task::Context::from_waker(std::task::Waker::noop());
    let _stalled = Vec::from_iter((0..600).map(|_| {
        let share = Share::for_test(&budget);
        let held = share.charge(100);
        let mut transfer = Transfer::new(&share);
        assert!(transfer.poll_evicted(&task).is_pending());
        (held, transfer)
    }));

    let mut waiting = pin!(Share::for_test(&budget).wait(200));
    for _ in 0..30 {
        assert!(poll!(&mut waiting).is_pending());
        budget.note_progress();
        time.send_replace(3);
    }
    assert_eq!(evictions.get(), 600);
}

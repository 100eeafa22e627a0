//! Limits the number of client connections, and chooses which to evict when the limit is reached.
//!
//! etcd clients keep idle connections open for days, so there is no idle timeout. A connection is
//! closed only to admit a new one, or to free memory. [`Rank`] gives the order, in which a client
//! with many connections loses them before other clients do.
//!
//! Must not know: what a connection carries.

use crate::service::budget::Account;
use crate::service::{Client, Shares};
use parking_lot::Mutex;
use prometheus::IntCounter;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// The maximum number of client connections, whatever the file descriptor limit is. An idle
/// connection uses about 20 kB, and one with a watch about 57 kB.
pub const CONNECTIONS_MAX: usize = 20_000;

/// The file descriptors reserved for the WAL, the revision log, peer connections, the admin and
/// monitor ports, and the threads.
const DESCRIPTORS_RESERVED: u64 = 1024;

/// To free memory, connections are evicted in batches of their count divided by this number.
const EVICTION_DIVISOR: usize = 32;
/// A batch also has the connections that do not fit, divided by this number.
const EXCESS_DIVISOR: usize = 8;

/// A client is heavy if it has more than the limit divided by this number. As many of the newest
/// connections are spared, so that they have time to log in.
const PARTS: usize = 4;

/// An evicted client reconnects at once, which evicts the next connection. That may happen once per
/// interval, after a burst. Further connections are rejected, which makes their clients back off.
const REPLACE_INTERVAL: Duration = Duration::from_millis(20);
const REPLACE_BURST: Duration = Duration::from_secs(1);

/// The minimum time between two warnings about the limit.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How long a new connection waits for an evicted one to close.
const LEAVING_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the client connection limit for a given file descriptor limit. If descriptors are
/// scarce, clients get half of them.
pub fn connections_max(descriptors: u64) -> usize {
    let left = descriptors - DESCRIPTORS_RESERVED.min(descriptors / 2);
    usize::try_from(left).map_or(CONNECTIONS_MAX, |left| left.min(CONNECTIONS_MAX))
}

pub struct ConnectionLimit {
    permits_max: usize,
    free: Arc<Semaphore>,
    /// The number of connections admitted so far. It serves as the clock for idleness, which
    /// matters only when new connections arrive.
    admissions: AtomicU64,
    taken: Mutex<BTreeMap<u64, Arc<Occupant>>>,
    replacements: Mutex<Replacements>,
    warned: Mutex<Option<Instant>>,
    evictions: IntCounter,
    shutdown: CancellationToken,
}

/// Limits the rate at which new connections replace others.
#[derive(Default)]
struct Replacements {
    /// The time until which the replacements so far have used up the rate.
    used_until: Option<Instant>,
    /// The addresses that were rejected since the last replacement.
    rejected: BTreeSet<Option<IpAddr>>,
}

impl Replacements {
    fn is_used_up(&self, now: Instant) -> bool {
        self.used_until
            .is_some_and(|until| until > now + REPLACE_BURST)
    }

    fn still_rejects(&self, address: Option<IpAddr>, now: Instant) -> bool {
        self.is_used_up(now) && self.rejected.contains(&address)
    }

    /// Returns whether the rate allows a replacement, and records the decision.
    fn admit(&mut self, address: Option<IpAddr>, now: Instant) -> bool {
        if self.is_used_up(now) {
            self.rejected.insert(address);
            return false;
        }
        let start = self.used_until.map_or(now, |until| until.max(now));
        self.used_until = Some(start + REPLACE_INTERVAL);
        self.rejected.clear();
        true
    }
}

/// The order of eviction, with the first to go at the top. A number orders connections by time.
/// A connection with a call in progress is evicted only if its client is heavy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// It has had time to send a request, and never did.
    Unused(u64),
    HeavyIdle(u64),
    /// The newest goes first, so that a leak does not disturb the connections from before it.
    HeavyBusy {
        has_calls: bool,
        number: Reverse<u64>,
    },
    Idle(u64),
    /// It has only streams, which clients resume. The client with the most connections goes first.
    Streaming(Reverse<(usize, u64)>),
    New(u64),
}

struct Occupant {
    address: Option<IpAddr>,
    /// It is set after the TLS handshake.
    client: OnceLock<Arc<Shares>>,
    /// The value of `ConnectionLimit::admissions` at the last request, or 0 if there was none.
    last_request: AtomicU64,
    is_waiting: AtomicBool,
    /// Whether the connection is being evicted, as opposed to closed by a server shutdown.
    is_evicted: AtomicBool,
    closing: CancellationToken,
    aborted: CancellationToken,
}

impl Occupant {
    fn account(&self) -> Option<Arc<Account>> {
        Some(Arc::clone(&self.client.get()?.party.account()))
    }

    /// Returns the rank of connection `number` when `now` have been admitted, if it can be evicted.
    fn rank(&self, number: u64, now: u64, limit: usize) -> Option<Rank> {
        let last = self.last_request.load(Ordering::Relaxed);
        let is_idle = !self.is_waiting.load(Ordering::Relaxed);
        let has_calls = self.client.get().is_some_and(|client| client.calls() > 0);
        let connections = self.account().map_or(0, |account| account.connections());
        let is_heavy = connections > limit / PARTS;
        let is_new = now - number <= (limit / PARTS) as u64;
        Some(match (is_heavy, is_idle) {
            _ if self.is_evicted.load(Ordering::Relaxed) => return None,
            _ if is_new => return is_idle.then_some(Rank::New(number)),
            (_, true) if last == 0 => Rank::Unused(number),
            (true, true) => Rank::HeavyIdle(last),
            (true, false) => Rank::HeavyBusy {
                has_calls,
                number: Reverse(number),
            },
            (false, true) => Rank::Idle(last),
            (false, false) if has_calls => return None,
            (false, false) => Rank::Streaming(Reverse((connections, number))),
        })
    }
}

impl ConnectionLimit {
    pub fn new(
        permits_max: usize,
        evictions: IntCounter,
        shutdown: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            permits_max,
            free: Arc::new(Semaphore::new(permits_max)),
            admissions: AtomicU64::new(0),
            taken: Mutex::default(),
            replacements: Mutex::default(),
            warned: Mutex::default(),
            evictions,
            shutdown,
        })
    }

    /// Returns a permit for a new connection, evicting another one if necessary. Returns `None` if
    /// none can be evicted, or if none closes in time. The memory has room for `fitting` of them.
    pub async fn take(self: &Arc<Self>, address: Option<IpAddr>, fitting: usize) -> Option<Permit> {
        let limit = self.permits_max.min(fitting);
        let is_full = self.permits_max - self.free.available_permits() >= limit;
        if is_full && !self.make_room(address, limit, Instant::now()) {
            return None;
        }
        let permit = timeout(LEAVING_TIMEOUT, Arc::clone(&self.free).acquire_owned());
        let permit = permit.await.ok()?.ok()?;
        let number = self.admissions.fetch_add(1, Ordering::Relaxed) + 1;
        let occupant = Arc::new(Occupant {
            address,
            client: OnceLock::new(),
            last_request: AtomicU64::new(0),
            is_waiting: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            closing: self.shutdown.child_token(),
            aborted: CancellationToken::new(),
        });
        self.taken.lock().insert(number, Arc::clone(&occupant));
        Some(Permit {
            permits: Arc::clone(self),
            number,
            occupant,
            _permit: permit,
        })
    }

    /// Evicts a few connections to free memory. Down to `fitting`, those of any client can go.
    pub fn shed(&self, fitting: usize) {
        let stays = |it: &&Arc<Occupant>| !it.is_evicted.load(Ordering::Relaxed);
        let open = self.taken.lock().values().filter(stays).count();
        let batch = open / EVICTION_DIVISOR + open.saturating_sub(fitting) / EXCESS_DIVISOR + 1;
        let ranked = self.first_to_go(self.permits_max.min(fitting), batch);
        for (closed, (rank, occupant)) in ranked.into_iter().enumerate() {
            if rank < Rank::Idle(0) || open > fitting + closed {
                self.evict(&occupant);
            }
        }
    }

    /// Evicts a connection for a new one from `address`, and returns whether it did.
    fn make_room(&self, address: Option<IpAddr>, limit: usize, now: Instant) -> bool {
        self.warn(limit);
        // Ranking visits every connection, which is too much work for each attempt of a flood.
        if self.replacements.lock().still_rejects(address, now) {
            return false;
        }

        let first = self.first_to_go(limit, 1).pop();
        let evicted = first.filter(|(_, occupant)| self.may_replace(address, occupant, now));
        evicted.map(|(_, occupant)| self.evict(&occupant)).is_some()
    }

    /// Applies the rate of replacements, unless the new connection has the better claim.
    fn may_replace(&self, address: Option<IpAddr>, evicted: &Occupant, now: Instant) -> bool {
        // Administrators and probes on the member's own host are always admitted.
        let is_local =
            |ip: IpAddr| ip.to_canonical() == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST;
        let taken = self.taken.lock();
        let count = |address| {
            taken
                .values()
                .filter(|other| other.address == address)
                .count()
        };
        if address.is_none_or(is_local) || 2 * (count(address) + 1) < count(evicted.address) {
            return true;
        }
        self.replacements.lock().admit(address, now)
    }

    /// Returns `count` connections in the order of eviction.
    fn first_to_go(&self, limit: usize, count: usize) -> Vec<(Rank, Arc<Occupant>)> {
        let taken = self.taken.lock();
        let now = self.admissions.load(Ordering::Relaxed);
        let ranked = taken
            .iter()
            .filter_map(|(number, occupant)| Some((occupant.rank(*number, now, limit)?, *number)));
        let mut ranked = Vec::from_iter(ranked);
        if ranked.len() > count {
            ranked.select_nth_unstable(count);
            ranked.truncate(count);
        }
        ranked.sort_unstable();
        let with_occupant = |(rank, number)| (rank, Arc::clone(&taken[&number]));
        ranked.into_iter().map(with_occupant).collect()
    }

    fn evict(&self, occupant: &Occupant) {
        self.evictions.inc();
        occupant.is_evicted.store(true, Ordering::Relaxed);
        occupant.closing.cancel();
        // A busy connection may never become idle.
        if occupant.is_waiting.load(Ordering::Relaxed) {
            occupant.aborted.cancel();
        }
    }

    fn warn(&self, limit: usize) {
        let mut warned = self.warned.lock();
        if warned.is_some_and(|last| last.elapsed() < WARNING_INTERVAL) {
            return;
        }
        *warned = Some(Instant::now());
        let taken = self.taken.lock();
        let accounts = taken.values().filter_map(|occupant| occupant.account());
        let heaviest = accounts.max_by_key(|account| account.connections());
        tracing::warn!(
            connections = limit,
            heaviest = heaviest
                .as_ref()
                .map(|account| tracing::field::display(&account.name)),
            its_connections = heaviest.as_ref().map(|account| account.connections()),
            "the connection limit is reached, so connections are closed or rejected. Fix the \
             client that has the most, or raise the open file limit or the memory limit"
        );
    }
}

/// One connection's share of the limit, which is released on drop.
pub struct Permit {
    permits: Arc<ConnectionLimit>,
    number: u64,
    occupant: Arc<Occupant>,
    _permit: OwnedSemaphorePermit,
}

impl Permit {
    /// Returns the token that is canceled when the connection is evicted or the server shuts down.
    pub fn closing(&self) -> &CancellationToken {
        &self.occupant.closing
    }

    /// Returns whether the connection is evicted, and must close as soon as no response is pending.
    pub fn is_evicted(&self) -> bool {
        self.occupant.is_evicted.load(Ordering::Relaxed)
    }

    /// Waits until the connection is evicted while it owes no response. For any other reason to
    /// close, it finishes its response first.
    pub async fn evicted_while_idle(&self) {
        self.closing().cancelled().await;
        if !self.is_evicted() || self.is_waiting() {
            std::future::pending::<()>().await;
        }
    }

    /// Returns the token that is canceled when the connection must close without finishing its
    /// requests.
    pub fn abortion(&self) -> &CancellationToken {
        &self.occupant.aborted
    }

    pub fn set_client(&self, client: &Client) {
        self.occupant
            .client
            .get_or_init(|| Arc::clone(&client.shares));
    }

    pub fn note_request(&self) {
        let now = self.permits.admissions.load(Ordering::Relaxed);
        self.occupant.last_request.store(now, Ordering::Relaxed);
    }

    pub fn is_waiting(&self) -> bool {
        self.occupant.is_waiting.load(Ordering::Relaxed)
    }

    pub fn set_waiting(&self, is_waiting: bool) {
        self.occupant
            .is_waiting
            .store(is_waiting, Ordering::Relaxed);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.permits.taken.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_limit_reserves_descriptors_for_files_and_peers() {
        let table = [
            (0, 0),
            (256, 128),
            (1024, 512),
            (4096, 3072),
            (20_000, 18_976),
            (1 << 20, CONNECTIONS_MAX),
            (u64::MAX, CONNECTIONS_MAX),
        ];
        for (descriptors, clients) in table {
            assert_eq!(connections_max(descriptors), clients, "{descriptors}");
        }
    }

    fn limit(connections: usize) -> Arc<ConnectionLimit> {
        let evictions = IntCounter::new("a", "a").unwrap();
        ConnectionLimit::new(connections, evictions, CancellationToken::new())
    }

    /// Runs an eviction, and returns the indexes of the evicted connections.
    fn leaving(permits: &Arc<ConnectionLimit>, open: &[Permit]) -> Vec<usize> {
        permits.make_room(None, permits.permits_max, Instant::now());
        let is_evicted = |(at, permit): (usize, &Permit)| permit.is_evicted().then_some(at);
        open.iter().enumerate().filter_map(is_evicted).collect()
    }

    #[tokio::test]
    async fn unused_connections_are_evicted_first_then_longest_idle() {
        let permits = limit(8);
        let mut open = Vec::new();
        for _ in 0..8 {
            open.push(permits.take(None, 8).await.unwrap());
        }
        // Connections 3 and 7 send no request. Connection 7 is spared because it has just arrived.
        for at in [0, 1, 2, 4, 5, 6] {
            open[at].note_request();
        }
        open[0].set_waiting(true);
        assert_eq!(leaving(&permits, &open), [3]);
        assert!(open[3].closing().is_cancelled());
        drop(open.remove(3));
        open.push(permits.take(None, 8).await.unwrap());
        open[1].note_request();
        assert_eq!(leaving(&permits, &open), [2]);
    }

    #[tokio::test]
    async fn unused_connections_are_replaced_at_the_same_rate_as_others() {
        let permits = limit(8);
        let now = Instant::now();
        let fleet = Some([10, 0, 0, 1].into());
        let mut open = Vec::new();
        while permits.evictions.get() < 100 && (open.len() < 8 || permits.make_room(fleet, 8, now))
        {
            open.retain(|permit: &Permit| !permit.is_evicted());
            open.push(permits.take(fleet, 8).await.unwrap());
        }
        assert_eq!(permits.evictions.get(), 51);
    }

    #[tokio::test]
    async fn watchers_of_light_clients_are_shed_down_to_those_that_fit() {
        let permits = limit(100);
        let mut open = Vec::new();
        for _ in 0..100 {
            let permit = permits.take(None, 100).await.unwrap();
            permit.note_request();
            permit.set_waiting(true);
            open.push(permit);
        }

        // The evicted connections are slow to close.
        for _ in 0..100 {
            permits.shed(20);
        }
        open.retain(|permit| !permit.abortion().is_cancelled());
        assert_eq!(open.len(), 20);
    }

    #[tokio::test]
    async fn addresses_that_keep_replacing_connections_are_rejected_alone() {
        let permits = limit(8);
        let now = Instant::now();
        let [mut leaker, mut next] = [1, 3].map(|last| Some([10, 0, 0, last].into()));
        let mut open = Vec::new();
        while open.len() < 8 || permits.make_room(leaker, 8, now) {
            open.retain(|permit: &Permit| !permit.is_evicted());
            let permit = permits.take(leaker, 8).await.unwrap();
            permit.note_request();
            permit.set_waiting(true);
            open.push(permit);
            std::mem::swap(&mut leaker, &mut next);
        }
        assert_eq!(permits.evictions.get(), 51);
        assert!(permits.replacements.lock().still_rejects(leaker, now));
        assert_eq!(open[0].number, 1, "the oldest connections stay");
        assert!(permits.make_room(Some([10, 0, 0, 2].into()), 8, now));
        assert!(permits.make_room(leaker, 8, now + REPLACE_INTERVAL));
    }
}

//! Limits the number of client connections, and chooses which to evict when the limit is reached.
//!
//! etcd clients keep idle connections open for days, so there is no idle timeout. A connection is
//! closed only to admit a new one. Connections that have had time to send a request and never did
//! are evicted first, then those whose last request is oldest. A connection that is waiting for a
//! response is never evicted.
//!
//! Must not know: what a connection carries.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The maximum number of client connections, whatever the file descriptor limit is. An idle
/// connection uses about 20 kB.
pub const CONNECTIONS_MAX: usize = 20_000;

/// The file descriptors reserved for the WAL, the revision log, peer connections, the admin and
/// monitor ports, and the threads.
const DESCRIPTORS_RESERVED: u64 = 1024;

/// Connections are evicted in batches of the limit divided by this number, so that a burst of new
/// connections does not need one search each.
const EVICTION_DIVISOR: usize = 32;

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
    shutdown: CancellationToken,
}

struct Occupant {
    /// The value of `ConnectionLimit::admissions` at the last request, or 0 if there was none.
    last_request: AtomicU64,
    is_waiting: AtomicBool,
    /// Whether the connection is being evicted, as opposed to closed by a server shutdown.
    is_evicted: AtomicBool,
    closing: CancellationToken,
}

impl ConnectionLimit {
    pub fn new(permits_max: usize, shutdown: CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            permits_max,
            free: Arc::new(Semaphore::new(permits_max)),
            admissions: AtomicU64::new(0),
            taken: Mutex::default(),
            shutdown,
        })
    }

    /// Returns a permit for a new connection, evicting idle ones if necessary. Returns `None` if
    /// all connections are waiting for a response, or if none closes in time.
    pub async fn take(self: &Arc<Self>) -> Option<Permit> {
        let free = Arc::clone(&self.free);
        let permit = match free.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) if self.make_room() => {
                let left = timeout(LEAVING_TIMEOUT, free.acquire_owned()).await;
                left.ok()?.ok()?
            }
            Err(_) => return None,
        };
        let number = self.admissions.fetch_add(1, Ordering::Relaxed) + 1;
        let occupant = Arc::new(Occupant {
            last_request: AtomicU64::new(0),
            is_waiting: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            closing: self.shutdown.child_token(),
        });
        self.taken.lock().insert(number, Arc::clone(&occupant));
        Some(Permit {
            permits: Arc::clone(self),
            number,
            occupant,
            _permit: permit,
        })
    }

    /// Evicts a batch of idle connections, and returns whether there was any.
    fn make_room(&self) -> bool {
        let now = self.admissions.load(Ordering::Relaxed);
        let taken = self.taken.lock();
        let mut idle: Vec<_> = taken
            .iter()
            .filter(|(_, occupant)| !occupant.is_waiting.load(Ordering::Relaxed))
            .map(|(&number, occupant)| (self.rank(now, number, occupant), occupant))
            .collect();
        let count = (self.permits_max / EVICTION_DIVISOR + 1).min(idle.len());
        if count == 0 {
            return false;
        }
        idle.select_nth_unstable_by_key(count - 1, |(rank, _)| *rank);
        for (_, occupant) in &idle[..count] {
            occupant.is_evicted.store(true, Ordering::Relaxed);
            occupant.closing.cancel();
        }
        true
    }

    /// Returns a connection's eviction rank. The lowest rank is evicted first.
    fn rank(&self, now: u64, number: u64, occupant: &Occupant) -> (bool, u64, u64) {
        let last = occupant.last_request.load(Ordering::Relaxed);
        let had_time = now - number > self.permits_max as u64 / 4;
        (last != 0 || !had_time, last.max(number), number)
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

    /// Runs an eviction, and returns the indexes of the evicted connections.
    fn leaving(permits: &Arc<ConnectionLimit>, open: &[Permit]) -> Vec<usize> {
        permits.make_room();
        let is_evicted = |(at, permit): (usize, &Permit)| permit.is_evicted().then_some(at);
        open.iter().enumerate().filter_map(is_evicted).collect()
    }

    #[tokio::test]
    async fn unused_connections_are_evicted_first_then_longest_idle() {
        let permits = ConnectionLimit::new(8, CancellationToken::new());
        let mut open = Vec::new();
        for _ in 0..8 {
            open.push(permits.take().await.unwrap());
        }
        // Connections 3 and 7 send no request. Connection 7 is spared because it has just arrived.
        for at in [0, 1, 2, 4, 5, 6] {
            open[at].note_request();
        }
        open[0].set_waiting(true);
        assert_eq!(leaving(&permits, &open), [3]);
        assert!(open[3].closing().is_cancelled());
        drop(open.remove(3));
        open.push(permits.take().await.unwrap());
        open[1].note_request();
        assert_eq!(leaving(&permits, &open), [2]);
    }

    #[tokio::test]
    async fn connection_awaiting_a_response_is_not_evicted() {
        let permits = ConnectionLimit::new(2, CancellationToken::new());
        let open = [permits.take().await.unwrap(), permits.take().await.unwrap()];
        open.iter().for_each(|permit| permit.set_waiting(true));
        assert!(permits.take().await.is_none());
        drop(open);
        assert!(permits.take().await.is_some());
    }
}

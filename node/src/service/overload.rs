//! Admission control: the budgets of this member, and how their limits follow its free memory.
//!
//! Must not know: what a request does.

use super::budget::{Accounts, Budget, ClientName, Held, Party, Resource, Share};
use super::call::{Client, Config, Service};
use super::errors::{self, Status};
use super::{copies, write_window};
use crate::client_host::Host;
use prometheus::IntCounter;
use quorate_base::env::Clock;
use quorate_kv::keyspace::Keyspace;
use quorate_kv::{Caller, Identity};
use quorate_member::Limits;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tokio::sync::Notify;

/// The memory of an open stream or a waiting lock call, without its watchers.
const STREAM_BYTES: usize = 18 << 10;
/// The most concurrent TLS handshakes on all ports. Each uses some tens of kilobytes.
const HANDSHAKES_MAX: usize = 1024;
/// Requests and bodies may borrow at most this many times their own budgets. Unlike streams and
/// connections, they can wait.
const BORROWED_MULTIPLE: usize = 3;
/// Borrowing does not enlarge a budget beyond this size.
const ENLARGED_BYTES_MAX: usize = 256 << 20;
/// A connection has plenty of room if its share can grow by the budget divided by this number.
const PLENTY_PARTS: usize = 4;
/// While memory is short, the budgets for it are divided by this number.
const SHORT_PARTS: usize = 4;

pub(super) struct Admission {
    pub(super) accounts: Accounts,
    requests: Arc<Budget>,
    pub(super) received: Arc<Budget>,
    pub(super) unsent: Arc<Budget>,
    pub(super) watching: Arc<Budget>,
    pub(super) events: Arc<Budget>,
    pub(super) writes: Arc<Budget>,
    copies: Arc<Budget>,
    threads: Arc<Budget>,
    pub(super) hashing: Arc<Budget>,
    handshakes: Arc<Budget>,
    pub(super) unlimited: Arc<Budget>,
    calls: AtomicUsize,
    /// The total size of the requests in flight whose body arrived in a single chunk.
    call_bytes: AtomicUsize,
    /// The measured memory of the process, or 0 if it is not measured.
    resident_bytes: AtomicU64,
    shortage: Notify,
    /// The number of connections that the memory has room for.
    connections_max: AtomicUsize,
}

/// A connection's shares of the budgets for its calls.
pub(crate) struct Shares {
    pub(crate) party: Arc<Party>,
    pub(crate) requests: Arc<Share>,
    /// The data of waiting bodies has a separate share, so that it leaves room for small requests.
    pub(crate) held_back: Arc<Share>,
    pub(crate) writes: Arc<Share>,
    pub(super) copies: Arc<Share>,
    pub(crate) threads: Arc<Share>,
    /// Streams other than watches have a separate share, so that watchers cannot cost a lease.
    pub(crate) streams: Arc<Share>,
    /// Keep-alives and status calls have a separate share, so that a burst cannot crowd them out.
    urgent: Arc<Share>,
    calls: AtomicUsize,
}

impl Shares {
    /// Returns the number of this connection's calls that are admitted and have no result yet.
    pub(crate) fn calls(&self) -> usize {
        self.calls.load(Ordering::Relaxed)
    }
}

/// The admission of one request, which is released on drop.
pub(super) struct Admitted<'a> {
    client: &'a Client,
    held: Held,
}

/// The room that a connection has for more requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Headroom {
    Plenty,
    /// Others hold much of the budget, but this client could still double its requests.
    Some,
    /// The connection should be slowed down, before its requests are rejected.
    Little,
}

/// How close the measured memory of the process is to its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pressure {
    None,
    /// The budgets and the connection limit shrink, and borrowing connections are closed.
    Short,
    /// In addition, the state must not grow, and more connections are closed.
    Critical,
}

/// Returns whether more connections may borrow. A stalled one takes several times its estimate, so
/// that needs a measurement. The distance to [`Pressure::Short`] keeps closed ones from returning.
const fn has_plenty(resident_bytes: u64, limits: &Limits) -> bool {
    let buffer_bytes = limits.memory_bytes - limits.state_bytes;
    resident_bytes != 0 && limits.memory_bytes.saturating_sub(resident_bytes) >= buffer_bytes / 2
}

impl Pressure {
    const fn of(resident_bytes: u64, limits: &Limits) -> Self {
        let free_bytes = limits.memory_bytes.saturating_sub(resident_bytes);
        let buffer_bytes = limits.memory_bytes - limits.state_bytes;
        if free_bytes < buffer_bytes / 8 {
            Self::Critical
        } else if free_bytes < buffer_bytes / 3 {
            Self::Short
        } else {
            Self::None
        }
    }
}

/// Returns the budgets for requests, bodies, responses, streams and events, in that order.
const fn memory_budgets(limits: &Limits) -> [usize; 5] {
    [
        limits.request_bytes,
        limits.received_bytes,
        limits.unsent_bytes,
        limits.watching_bytes / 4 * 3,
        limits.watching_bytes / 4,
    ]
}

impl Admission {
    pub(super) fn new(config: &Config, clock: &Arc<dyn Clock>, evictions: &IntCounter) -> Self {
        let budget = |resource, limit| Budget::new(resource, limit, clock, evictions);
        let [requests, received, unsent, watching, events] = memory_budgets(&config.limits);
        Self {
            accounts: Accounts::default(),
            requests: budget(Resource::Requests, requests),
            received: budget(Resource::Received, received),
            unsent: budget(Resource::Unsent, unsent),
            watching: budget(Resource::Watching, watching),
            events: budget(Resource::Events, events),
            writes: budget(Resource::Writes, write_window::bytes_min(&config.limits)),
            copies: budget(Resource::Copies, copies::IN_FLIGHT_MAX),
            threads: budget(Resource::Threads, config.limits.threads + 3),
            hashing: budget(Resource::Hashing, config.limits.threads / 2 + 2),
            handshakes: budget(Resource::Handshakes, HANDSHAKES_MAX),
            unlimited: budget(Resource::Unlimited, usize::MAX),
            calls: AtomicUsize::new(0),
            call_bytes: AtomicUsize::new(0),
            resident_bytes: AtomicU64::new(0),
            shortage: Notify::new(),
            connections_max: AtomicUsize::new(config.limits.connections),
        }
    }

    pub(super) fn connect(&self, caller: &Caller) -> Arc<Shares> {
        let party = self.accounts.connect(ClientName::of(caller, None));
        Arc::new(Shares {
            requests: Share::new(&self.requests, &party),
            held_back: Share::new(&self.requests, &party),
            writes: Share::new(&self.writes, &party),
            copies: Share::new(&self.copies, &party),
            urgent: Share::new(&self.requests, &party),
            streams: Share::new(&self.watching, &party),
            threads: Share::new(&self.threads, &party),
            calls: AtomicUsize::new(0),
            party,
        })
    }

    /// Returns the number of requests in flight, and the total bytes received for requests.
    pub(super) fn inflight(&self) -> (usize, usize) {
        (
            self.calls.load(Ordering::Relaxed),
            self.call_bytes.load(Ordering::Relaxed) + self.received.held(),
        )
    }
}

impl Client {
    /// Admits a request of `bytes`, which is 0 if its memory is accounted for elsewhere.
    pub(super) fn admit_request(
        &self,
        bytes: usize,
        is_urgent: bool,
    ) -> Result<Admitted<'_>, Status> {
        let share = match is_urgent {
            true => &self.shares.urgent,
            false => &self.shares.requests,
        };
        let held = share.hold(Limits::REQUEST_BYTES + bytes);
        let held = held.ok_or(errors::TOO_MANY_REQUESTS)?;

        // Dropping `Admitted` reverts these counters.
        let admission = &self.service.admission;
        self.shares.calls.fetch_add(1, Ordering::Relaxed);
        admission.calls.fetch_add(1, Ordering::Relaxed);
        admission.call_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(Admitted { client: self, held })
    }

    /// Reserves the memory of a call that stays open indefinitely.
    pub(crate) fn admit_stream(&self, is_watch: bool) -> Result<Held, Status> {
        let reader = self.service.handle.reader_for_status();
        let keyspace = reader.and_then(|reader| reader.keyspace_of(self.credentials.as_ref()));
        self.identify(keyspace.as_deref());

        let share = if is_watch {
            &self.watching
        } else {
            &self.shares.streams
        };
        let held = share.hold(STREAM_BYTES);
        held.ok_or(errors::TOO_MANY_REQUESTS)
    }

    /// Charges this connection to the caller from now on, unless the caller is anonymous.
    pub(super) fn identify(&self, keyspace: Option<&Keyspace>) {
        if self.caller.identity != Identity::Anonymous {
            let name = ClientName::of(&self.caller, keyspace);
            let accounts = &self.service.admission.accounts;
            accounts.assign(&self.shares.party, name);
        }
    }

    /// Returns how much room this connection has for more requests.
    pub(crate) fn headroom(&self) -> Headroom {
        let requests = &self.shares.requests;
        if requests.has_room(self.service.admission.requests.limit() / PLENTY_PARTS) {
            Headroom::Plenty
        } else if requests.has_room(requests.held_by_client()) {
            Headroom::Some
        } else {
            Headroom::Little
        }
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        let admission = &self.client.service.admission;
        let bytes = self.held.bytes() - Limits::REQUEST_BYTES;
        self.client.shares.calls.fetch_sub(1, Ordering::Relaxed);
        admission.calls.fetch_sub(1, Ordering::Relaxed);
        admission.call_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Service {
    /// Keeps the writes that wait for room waiting, because one before them has been applied.
    pub(super) fn note_applied_write(&self) {
        let admission = &self.admission;
        for budget in [&admission.received, &admission.writes, &admission.copies] {
            budget.note_progress();
        }
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.config.limits
    }

    /// Waits until `host` may start a TLS handshake. Only its address is known before that.
    pub(crate) async fn admit_handshake(&self, host: Option<Host>) -> Held {
        let name = host.map_or(ClientName::Local, ClientName::Address);
        let party = self.admission.accounts.claimant(name, host);
        Share::new(&self.admission.handshakes, &party).turn(1).await
    }

    pub(super) fn resident_bytes(&self) -> u64 {
        self.admission.resident_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn pressure(&self) -> Pressure {
        Pressure::of(self.resident_bytes(), &self.own_limits())
    }

    /// Waits for the next measurement that asks for fewer connections, and returns how many fit.
    pub(crate) async fn connections_must_shrink(&self) -> usize {
        loop {
            self.admission.shortage.notified().await;
            let (held, own) = self.connection_bytes();
            match self.pressure() {
                Pressure::Critical => return self.connections_max(),
                Pressure::Short if held > own => return self.limits().connections,
                Pressure::Short | Pressure::None => {}
            }
        }
    }

    /// Adjusts the budgets to the size of the state, and to the measured memory of the process.
    pub(crate) fn follow_memory(&self, resident_bytes: u64) {
        let admission = &self.admission;
        admission
            .resident_bytes
            .store(resident_bytes, Ordering::Relaxed);

        let is_short = self.pressure() >= Pressure::Short;
        self.metrics
            .server
            .memory_pressure
            .set(self.pressure() as i64);

        self.logins.lock().expire(self.now_ms());

        // Each may borrow half of what the others have left.
        let spare_bytes = self.spare_bytes() as usize;
        let loan =
            |held: usize, own: usize| spare_bytes.saturating_add(held.saturating_sub(own)) / 2;

        // The order is that of `memory_budgets`. The number limits a loan to a multiple of the
        // budget.
        let budgets = [
            (&admission.requests, BORROWED_MULTIPLE),
            (&admission.received, BORROWED_MULTIPLE),
            (&admission.unsent, 0),
            (&admission.watching, usize::MAX),
            (&admission.events, 0),
        ];
        for ((budget, multiple), own) in budgets.into_iter().zip(memory_budgets(self.limits())) {
            // As the state grows, a client that has borrowed must not leave others with nothing.
            let kept = budget.limit().min(budget.held() + own / 8);
            let lent = loan(budget.held(), own).min(own.saturating_mul(multiple));
            let enlarged = (own + lent).min(ENLARGED_BYTES_MAX);

            budget.set_strict(is_short);
            budget.set_limit(match is_short {
                true => own / SHORT_PARTS,
                false => own.max(enlarged).max(kept),
            });
        }

        // Connections borrow more only while memory is plentiful. They keep what they have borrowed
        // until it is short.
        let (held, own) = self.connection_bytes();
        let bytes = match is_short {
            true => own / SHORT_PARTS,
            false if has_plenty(resident_bytes, &self.own_limits()) => own + loan(held, own),
            false => own.max(held),
        };
        let connections = bytes / Limits::CONNECTION_BYTES;
        (admission.connections_max).store(connections, Ordering::Relaxed);

        if is_short {
            admission.shortage.notify_waiters();
        }
    }

    /// Returns the number of client connections that the memory has room for now.
    pub(crate) fn connections_max(&self) -> usize {
        self.admission.connections_max.load(Ordering::Relaxed)
    }

    /// Returns the memory of the open connections, and their own budget.
    fn connection_bytes(&self) -> (usize, usize) {
        let open = usize::try_from(self.metrics.server.connections.get()).unwrap_or(0);
        let own_connections = self.limits().connections;
        (
            open * Limits::CONNECTION_BYTES,
            own_connections * Limits::CONNECTION_BYTES,
        )
    }

    /// Returns the part of the state's budget that the state does not use.
    fn unused_state_bytes(&self) -> u64 {
        let state_bytes = self.own_limits().state_bytes;
        let reader = self.handle.reader_for_status();
        reader.map_or(0, |reader| {
            state_bytes.saturating_sub(reader.memory().bytes)
        })
    }

    /// Returns the part of the state's budget that is neither used nor borrowed.
    pub(super) fn spare_bytes(&self) -> u64 {
        let [requests, received, _, watching, _] = memory_budgets(self.limits());
        let (held, own) = self.connection_bytes();
        let borrowed = held.saturating_sub(own)
            + self.admission.requests.held().saturating_sub(requests)
            + self.admission.received.held().saturating_sub(received)
            + self.admission.watching.held().saturating_sub(watching);
        self.unused_state_bytes().saturating_sub(borrowed as u64)
    }
}

//! The `Service`, `Client` and `Call` types. The module for each API adds its methods to them.

use super::budget::Share;
use super::copies::Copies;
use super::errors::{self, Status};
use super::gate::GatedHandle;
use super::keyspace::{Tenant, Tenants};
use super::load::Load;
use super::logins::Logins;
use super::overload::{Admission, Shares};
use super::reserve::Ledger;
use super::response::{Lists, PIECE_BYTES};
use super::samples::Points;
use super::timers::Timers;
use super::verdict::Pings;
use super::watch::hub::Hub;
use super::write_window::WriteWindow;
use crate::backup::Backups;
use crate::config::{Comparing, NodeConfig, REQUEST_BYTES_MAX, Start, Tokens};
use crate::jwt::Jwt;
use crate::settings::Settings;
use crate::snapshot::Format;
use prometheus::IntCounter;
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::offload_bulk;
use quorate_base::env::{Clock, Rng, within};
use quorate_kv::auth::Credentials;
use quorate_kv::{Caller, Identity, Reader};
use quorate_member::metrics::Metrics;
use quorate_member::{Handle, Limits, MemberStatus, Phase, RequestError};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The most concurrent snapshot downloads. Each one keeps compaction from freeing disk space.
const SNAPSHOTS_MAX: usize = 4;

const WATCH_CROWD: usize = 256;

/// The service settings that stay fixed while the node runs.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster epoch that this node is configured for. 0 means the epoch of its data directory.
    pub epoch: u64,
    /// Maximum number of operations in one branch of a transaction (`--max-txn-ops`).
    pub max_txn_ops: usize,
    /// The size of the largest request (`--max-request-bytes`).
    pub request_bytes_max: usize,
    /// Whether the revision log records which caller made each change.
    pub history_authors: bool,
    /// A peer that has been silent for longer than this counts as unhealthy, in milliseconds.
    pub contact_ms_max: u64,
    /// The memory budgets.
    pub limits: Limits,
    /// A response above this size is read and sent in chunks, if the caller supports that.
    pub whole_bytes_max: usize,
    /// The size from which a group of watchers gets its events in delayed batches. Tests lower it.
    pub watch_crowd: usize,
    /// The Raft election timeout, in milliseconds.
    pub election_ms: u64,
    /// The bcrypt cost for hashing passwords. Each increment doubles the work.
    pub bcrypt_cost: u32,
    /// How long a simple auth token stays valid without being used, in milliseconds.
    pub token_ttl_ms: u64,
    /// Interval between progress notifications to idle watchers, in milliseconds.
    pub watch_progress_ms: u64,
    /// Whether exceeding the quota also raises the `NOSPACE` alarm, as it does in etcd.
    pub quota_alarm: bool,
    /// Requests that last longer than this many milliseconds are logged as slow.
    pub slow_request_ms: u64,
    /// When this member compares its state with its peers to detect corruption.
    pub comparison: Comparing,
    /// The JWT keys. If they are set, tokens are signed instead of stored.
    pub jwt: Option<Arc<Jwt>>,
    /// Whether users can log in with a password. False if auth tokens are turned off.
    pub takes_passwords: bool,
    /// Whether the common name of a client certificate authenticates the user of that name.
    pub certificates_are_users: bool,
    /// Whether a node without data bootstraps or joins by its flags, and not by an admin call.
    pub starts_from_flags: bool,
    /// The format of a snapshot for a client that does not choose one.
    pub snapshot_format: Format,
    /// The node's continuous backup and restore.
    pub backups: Backups,
    /// The node's part in a live switch from etcd.
    pub switcher: Option<Arc<crate::switch::Switcher>>,
}

impl Config {
    /// Derives the service settings from `node`. The caller sets `jwt`, `backups` and `switcher`.
    pub fn of(node: &NodeConfig, mut limits: Limits) -> Self {
        // The largest request must fit even as JSON, and a connection may hold only half the
        // budget.
        let request_bytes_max = node.max_request_bytes.min(REQUEST_BYTES_MAX);
        limits.received_bytes = limits.received_bytes.max(4 * request_bytes_max);

        Self {
            epoch: node.epoch,
            max_txn_ops: node.max_txn_ops,
            request_bytes_max,
            history_authors: node.history_authors,
            contact_ms_max: 2 * node.election_ms,
            limits,
            whole_bytes_max: limits.unsent_bytes / 16,
            watch_crowd: WATCH_CROWD,
            election_ms: node.election_ms,
            bcrypt_cost: node.bcrypt_cost,
            token_ttl_ms: node.token_ttl_ms,
            watch_progress_ms: node.watch_progress_ms,
            quota_alarm: node.quota_alarm,
            slow_request_ms: node.slow_request_ms,
            comparison: node.comparison,
            jwt: None,
            takes_passwords: node.tokens != Tokens::Off,
            certificates_are_users: node.certificates_are_users,
            starts_from_flags: node.start != Start::Managed,
            snapshot_format: Format::default(),
            backups: Backups::default(),
            switcher: None,
        }
    }
}

/// The cluster status that the operator last reported. The member treats it as opaque text.
#[derive(Clone)]
pub(super) struct Briefing {
    pub status: Arc<str>,
    pub at_ms: u64,
}

/// The client API of one member, independent of gRPC and HTTP. All connections share it.
pub struct Service {
    pub(super) config: Config,
    pub(super) handle: GatedHandle,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) settings: Arc<Settings>,
    pub(super) admission: Admission,
    /// The random source for tokens and salts.
    pub(super) rng: Mutex<Box<dyn Rng>>,
    pub(super) logins: Mutex<Logins>,
    /// Caches bcrypt checks of the passwords that the operator repeatedly declares. It maps a user
    /// to a digest of the password and the stored hash, and to the hash that the user should have.
    pub(super) compared: Mutex<BTreeMap<String, ([u8; 32], String)>>,
    pub(super) snapshots: Arc<Semaphore>,
    pub(super) hub: Mutex<Hub>,
    pub(super) tenants: Tenants,
    /// Whether the thread that disconnects the clients of moved keyspaces has been started.
    pub(super) follows_departures: AtomicBool,
    pub(super) timers: Timers,
    pub(super) load: Load,
    pub(super) points: Mutex<Points>,
    pub(super) pings: Mutex<Pings>,
    /// Serializes metrics scrapes, each of which sets the gauges and then renders them.
    pub(super) rendering: Mutex<()>,
    pub(super) briefing: Mutex<Option<Briefing>>,
    /// Whether a status request has waited in vain for the member to catch up.
    pub(super) is_start_slow: AtomicBool,
    pub(super) copies: Copies,
    pub(super) reserve: Mutex<Ledger>,
    /// Whether the last write found the table of authors full, so that only changes are logged.
    pub(super) had_too_many_authors: AtomicBool,
    /// The tasks that wait for a lock or an election, or withdraw from its queue.
    pub(super) contenders: TaskTracker,
    /// The cost of the smallest write that was rejected for lack of space and would still be
    /// rejected, or `u64::MAX` if there is none.
    pub(super) refused_bytes: AtomicU64,
    pub(super) write_window: Mutex<WriteWindow>,
    /// Whether the last write found the memory full, so that only transitions are logged.
    pub(super) was_memory_full: AtomicBool,
    /// The request counters by client API version, in the order of [`ApiVersion::LABELS`].
    pub(super) api_versions: [IntCounter; ApiVersion::LABELS.len()],
}

impl Service {
    /// Creates the service for the member that `handle` refers to.
    pub fn new(
        config: Config,
        handle: Handle,
        clock: Arc<dyn Clock>,
        rng: Box<dyn Rng>,
        metrics: Arc<Metrics>,
        settings: Arc<Settings>,
    ) -> Arc<Self> {
        let requests = &metrics.server.client_requests;
        let service = Arc::new(Self {
            admission: Admission::new(&config, &clock, &metrics.server.evictions),
            rng: Mutex::new(rng),
            logins: Mutex::default(),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
            compared: Mutex::default(),
            hub: Mutex::default(),
            tenants: Mutex::default(),
            follows_departures: AtomicBool::new(false),
            briefing: Mutex::default(),
            points: Mutex::default(),
            pings: Mutex::default(),
            rendering: Mutex::default(),
            is_start_slow: AtomicBool::new(false),
            copies: Copies::default(),
            reserve: Mutex::default(),
            had_too_many_authors: AtomicBool::new(false),
            contenders: TaskTracker::new(),
            timers: Timers::new(&metrics.server),
            load: Load::new(clock.monotonic_ns()),
            api_versions: ApiVersion::LABELS
                .map(|label| requests.with_label_values(&["unary", label])),
            refused_bytes: AtomicU64::new(u64::MAX),
            write_window: Mutex::new(WriteWindow::new(&config.limits)),
            was_memory_full: AtomicBool::new(false),
            config,
            handle: GatedHandle::new(handle),
            clock,
            metrics,
            settings,
        });

        service.register_health_report();
        service
    }

    /// Creates a client that acts as `caller` and has a separate share of the memory budgets.
    pub fn client(self: &Arc<Self>, caller: Caller) -> Client {
        let shares = self.admission.connect(&caller);
        Client {
            service: Arc::clone(self),
            credentials: match &caller.identity {
                Identity::Certificate(_) if !self.config.certificates_are_users => None,
                Identity::Certificate(user) | Identity::User(user) => Some(Credentials {
                    user: Arc::clone(user),
                    revision: None,
                }),
                Identity::Anonymous | Identity::Node => None,
            },
            has_bad_token: false,
            is_read_only: false,
            caller,
            received: Share::new(&self.admission.received, &shares.party),
            unsent: Share::new(&self.admission.unsent, &shares.party),
            watching: Share::new(&self.admission.watching, &shares.party),
            events: Share::new(&self.admission.events, &shares.party),
            shares,
            token: None,
            tenant: Arc::default(),
            dismissal: Arc::default(),
            is_metered: true,
            needs_quorum: None,
        }
    }

    /// Returns the latest status of the local member, without contacting its peers.
    pub fn member(&self) -> Arc<MemberStatus> {
        self.handle.status()
    }

    /// Processes this thread's pending requests between its tasks. See [`Handle::run_turns`].
    pub(crate) async fn run_turns(&self) {
        self.handle.run_turns().await;
    }

    /// Returns the member's time for timestamps, in milliseconds since the Unix epoch.
    pub fn unix_ms(&self) -> u64 {
        self.handle.time().unix_ms
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.clock.monotonic_ns() / 1_000_000
    }

    /// Fails unless the member is joined. The error ends streams, so that their clients reconnect.
    pub(super) fn check_joined(&self, member: &MemberStatus) -> Result<(), Status> {
        match member.phase {
            Phase::Joined => Ok(()),
            _ => Err(self.phase_error(member)),
        }
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    pub(crate) fn settings(&self) -> &Arc<Settings> {
        &self.settings
    }

    /// Runs `call` with a timeout. A write that was already proposed may still be applied.
    pub async fn within<T>(
        &self,
        time: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let result = within(&*self.clock, time, call).await;
        result.unwrap_or(Err(errors::DEADLINE_EXCEEDED))
    }

    /// Returns the state, or the reason why it cannot be served.
    pub(super) fn reader(&self) -> Result<Arc<Reader>, Status> {
        self.handle.reader().ok_or_else(|| self.state_error())
    }

    /// Like [`Service::reader`], for the sizes and alarms that a member reports while catching up.
    pub(super) fn reader_for_status(&self) -> Result<Arc<Reader>, Status> {
        let reader = self.handle.reader_for_status();
        reader.ok_or_else(|| self.phase_error(&self.member()))
    }

    fn state_error(&self) -> Status {
        let is_closed = self
            .handle
            .reader_for_status()
            .is_some_and(|reader| !reader.is_open());
        let obstacle = self
            .start_obstacle()
            .or(is_closed.then_some(errors::SWITCHING));
        obstacle.unwrap_or_else(|| self.phase_error(&self.member()))
    }

    /// Returns the error for requests that the member cannot serve in its current phase.
    pub(super) fn phase_error(&self, member: &MemberStatus) -> Status {
        match member.phase {
            Phase::Unjoined if self.config.starts_from_flags => errors::STILL_JOINING,
            Phase::Repairing => {
                let mut status = Status::from(RequestError::Repairing);
                if let Some(damage) = self.handle.damage() {
                    status.message =
                        format!("{}. The cause: {}", status.message, damage.report).into();
                }
                status
            }
            _ => self.phase_reason(member).into(),
        }
    }

    pub(super) fn phase_reason(&self, member: &MemberStatus) -> RequestError {
        let is_diverged = || {
            self.handle
                .damage()
                .is_some_and(|damage| damage.is_diverged)
        };
        match member.phase {
            Phase::Unjoined => RequestError::Unjoined,
            Phase::Repairing => RequestError::Repairing,
            Phase::Doubted | Phase::Stale if is_diverged() => RequestError::Diverged,
            Phase::Doubted => RequestError::Doubted,
            Phase::Stale => RequestError::Stale,
            Phase::Fenced => RequestError::Fenced {
                epoch: member.epoch,
                told: self.config.epoch,
            },
            Phase::Removed => RequestError::Removed,
            // The member has no readable state yet, because it is still being restored.
            Phase::Joined => RequestError::NoLeader,
            Phase::Stopping => RequestError::Stopped,
        }
    }
}

/// A caller and its share of the member's memory budgets. There is one per connection.
#[derive(Clone)]
pub struct Client {
    pub(super) service: Arc<Service>,
    pub(super) caller: Caller,
    pub(super) credentials: Option<Credentials>,
    pub(super) has_bad_token: bool,
    pub(super) is_read_only: bool,
    /// This connection's share of the memory budget for request bodies.
    pub(crate) received: Arc<Share>,
    /// This connection's share of the memory budget for unsent responses.
    pub(crate) unsent: Arc<Share>,
    /// This connection's share of the memory budget for watchers.
    pub(super) watching: Arc<Share>,
    /// This connection's share of the memory budget for queued watch events.
    pub(super) events: Arc<Share>,
    pub(crate) shares: Arc<Shares>,
    /// The token that `credentials` come from. It can expire while a stream is open.
    pub(super) token: Option<Arc<[u8]>>,
    /// The state of this connection's keyspace, set by the first request that is confined to one.
    pub(super) tenant: Arc<OnceLock<Arc<Tenant>>>,
    /// Canceled when this connection's keyspace has left this cluster.
    pub(super) dismissal: Arc<CancellationToken>,
    /// False for the internal steps of a request that has already passed the rate limit.
    pub(super) is_metered: bool,
    /// Canceled by the first call that needs a quorum. Only a client of the client port has it.
    pub(super) needs_quorum: Option<Arc<CancellationToken>>,
}

impl Client {
    /// Returns the identity and address of the caller.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Returns the same client restricted to reads, regardless of its permissions.
    #[must_use]
    pub fn read_only(self) -> Self {
        Self {
            is_read_only: true,
            ..self
        }
    }

    /// Returns the same client for calls whose responses are small or already reserved. They never
    /// wait for memory or for a rate limit.
    pub(super) fn unbudgeted(&self) -> Self {
        let unlimited = Share::new(&self.service.admission.unlimited, &self.shares.party);
        Self {
            unsent: Arc::clone(&unlimited),
            watching: unlimited,
            is_metered: false,
            needs_quorum: None,
            ..self.clone()
        }
    }

    /// Returns the caller to record as the author of a change.
    pub(super) fn author(&self) -> &Caller {
        if self.service.config.history_authors || self.caller.identity == Identity::Node {
            &self.caller
        } else {
            &Caller::UNKNOWN
        }
    }

    /// Begins a call.
    pub fn call(&self, terms: Terms) -> Call<'_> {
        Call {
            client: self,
            terms,
            lists: None,
        }
    }

    /// Runs slow work on a blocking thread, when it is this client's turn.
    pub(crate) async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        self.offload_sized(PIECE_BYTES as u64, work).await
    }

    /// Like [`Client::offload`], for work that reads about `bytes`. Smaller work goes first.
    pub(super) async fn offload_sized<T: Send + 'static>(
        &self,
        bytes: u64,
        work: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let turn = self.shares.threads.turn(bytes).await;
        let done = offload_bulk(move || {
            // Hold the permit until the work ends, even if the client has stopped waiting.
            let _turn = turn;
            work()
        });
        done.await.unwrap_or(Err(errors::STOPPED))
    }
}

/// The options of a call, which accompany its request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms {
    /// The etcd API version that the client reports.
    pub api_version: ApiVersion,
    /// Whether to reject the call while no leader is known, even if this member could serve it
    /// alone (etcd's `hasleader`).
    pub needs_leader: bool,
    /// The size of the request in bytes, or 0 if its memory is already accounted for.
    pub bytes: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ApiVersion {
    /// The protocol cannot carry an API version, so the per-version metric omits the call.
    #[default]
    Absent,
    Labelled(usize),
    Malformed,
}

impl ApiVersion {
    /// The metric labels. All unknown versions share one, so that clients cannot create new series.
    const LABELS: [&str; 6] = ["3.7", "3.6", "3.5", "3.4", "other", "unknown"];
    const OTHER: usize = 4;
    const UNNAMED: usize = 5;

    pub fn read(claimed: Option<&[u8]>) -> Self {
        let Some(claimed) = claimed else {
            return Self::Labelled(Self::UNNAMED);
        };
        let Ok(text) = std::str::from_utf8(claimed) else {
            return Self::Malformed;
        };

        let known = Self::LABELS[..Self::OTHER].iter();
        let index = known.clone().position(|label| *label == text);
        Self::Labelled(index.unwrap_or(Self::OTHER))
    }
}

/// One request of a client. Its methods are the API calls, defined in each service's module.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub(super) client: &'a Client,
    pub(super) terms: Terms,
    /// Where a large response stores the key-value lists still to be read. See [`Call::in_pieces`].
    pub(super) lists: Option<&'a OnceLock<Lists>>,
}

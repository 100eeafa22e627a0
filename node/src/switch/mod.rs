//! The live switch from etcd. Only a node with `--switch-from` runs this code.
//!
//! ```text
//! clients --> port --+--> etcd --watch--> mirror --> Raft log --> store
//!                    +--------------- after the takeover ---------^
//! ```
//!
//! The replicated record (`quorate_kv::switch`) is the only coordination. `commands` start a stage,
//! every `member` follows it with its `port`, and the `leader` moves it forward. `remote` is the
//! only part that the simulator replaces. `docs/internals/live-switch.md` explains the design.

mod back;
mod checks;
mod commands;
mod compare;
mod etcd;
mod fence;
mod leader;
mod member;
mod mirror;
mod overdue;
mod port;
mod preconditions;
pub mod remote;
mod seed;

pub use commands::Report;
pub(crate) use commands::stage_name;
pub use etcd::{Changes, Etcd, Fault, Gauges, Head};
pub use port::{Port, Route};
pub use preconditions::Rules;

use checks::Findings;
use quorate_backup::restore::Destination;
use quorate_base::env::locks::Mutex;
use quorate_base::env::{Clock, within};
use quorate_kv::switch::{COMMAND_BYTES_MAX, Step, Switch, SwitchOp};
use quorate_kv::{Op, Reader};
use quorate_member::{Bootstrap, Handle};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often a task checks the record: while clients may be waiting, and otherwise.
const QUICK_POLL: Duration = Duration::from_millis(4);
const POLL: Duration = Duration::from_millis(50);
/// The interval of all periodic calls to etcd.
const INTERVAL: Duration = Duration::from_secs(1);

/// Everything that a [`Switcher`] needs.
pub struct Setup {
    /// The client URLs of etcd's members, in the order of preference.
    pub urls: Vec<String>,
    /// Whether all members have the same URLs, whose order is then not a preference.
    pub shares_urls: bool,
    /// The client for those URLs.
    pub etcd: Box<dyn Etcd>,
    /// The local member.
    pub handle: Handle,
    /// The requests that this node accepts.
    pub rules: Rules,
    /// The source of all timers.
    pub clock: Arc<dyn Clock>,
    /// Where the first member imports etcd's snapshot.
    pub seed: Destination,
    /// The usual size of a log entry. A larger command is split.
    pub part_bytes: usize,
}

/// How full this store is.
#[derive(Clone, Debug, Default)]
pub struct Room {
    /// The used share of the quota or of the memory for keys, whichever is higher.
    pub used_percent: u64,
    /// Why the store accepts no more data.
    pub shortage: Option<String>,
}

/// One node's part in a switch.
pub struct Switcher {
    setup: Setup,
    /// Decides where the connections to the client port go.
    pub port: Arc<Port>,
    local: Mutex<Local>,
}

/// What the tasks of one node tell each other.
#[derive(Default)]
struct Local {
    room: Room,
    /// The cluster that this node must create from etcd's snapshot.
    bootstrap: Option<Bootstrap>,
    /// The result of the last probe of each etcd URL.
    probes: BTreeMap<String, Result<Head, Fault>>,
    /// etcd's alarms at the last probe.
    alarms: Vec<quorate_kv::Alarm>,
    /// The last attempt that has stayed in `Aborting` for too long.
    stuck_abort: Option<u64>,
    /// The last failure of each task, until it succeeds again.
    problems: BTreeMap<&'static str, String>,
    /// The URL at which the mirror has its watch.
    watched: Option<String>,
    /// The result of the last checks, and whether a caller wants it renewed.
    findings: Option<Findings>,
    wants_findings: bool,
}

impl std::fmt::Debug for Switcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Switcher").field(&self.setup.urls).finish()
    }
}

impl Switcher {
    /// Creates a switcher whose port holds all connections until [`Switcher::run`] is called.
    pub fn new(setup: Setup) -> Arc<Self> {
        Arc::new(Self {
            setup,
            port: Arc::default(),
            local: Mutex::default(),
        })
    }

    /// Does this node's work until the future is dropped.
    pub async fn run(&self, room: impl Fn() -> Room) {
        tokio::join!(
            Box::pin(self.steer_port(room)),
            Box::pin(self.probe_etcd()),
            Box::pin(self.report_stages()),
            Box::pin(self.renew_findings()),
            Box::pin(self.end_overdue_stages()),
            Box::pin(self.seed()),
            Box::pin(self.lead()),
        );
    }

    fn etcd(&self) -> &dyn Etcd {
        &*self.setup.etcd
    }

    fn reader(&self) -> Result<Arc<Reader>, Fault> {
        let reader = self.setup.handle.reader();
        reader.ok_or_else(|| Fault::other("this member has not opened its data. Try another one"))
    }

    /// Returns the record as this member has applied it.
    fn record(&self) -> Result<Arc<Switch>, Fault> {
        self.reader()?.switch().ok_or_else(|| {
            Fault::other(
                "this member's data is not a mirror of etcd. To serve that data, remove \
                 --switch-from. To start a switch, use an empty data directory",
            )
        })
    }

    /// Returns the record with every change that was committed before the call.
    async fn current(&self) -> Result<Arc<Switch>, Fault> {
        self.setup.handle.read_barrier().await?;
        self.record()
    }

    async fn propose(&self, op: SwitchOp) -> Result<(), Fault> {
        let parts = op.split(self.setup.part_bytes).ok_or_else(|| {
            let mib = COMMAND_BYTES_MAX >> 20;
            Fault::Diverged(format!("a change in etcd exceeds the limit of {mib} MiB"))
        })?;
        for part in parts {
            self.setup
                .handle
                .propose(Op::Switch(Arc::new(part)))
                .await?
                .result?;
        }
        Ok(())
    }

    /// Changes the record, unless another attempt than that of `seen` has begun.
    async fn step(&self, seen: &Switch, step: Step) -> Result<(), Fault> {
        let attempt = seen.attempt;
        self.propose(SwitchOp::Step { attempt, step }).await
    }

    /// Keeps the result of a task for the status, and logs a new failure.
    fn note(&self, task: &'static str, result: Result<(), Fault>) {
        let problems = &mut self.local.lock().problems;
        match result.map_err(|fault| fault.to_string()) {
            Ok(()) => _ = problems.remove(task),
            Err(error) if problems.get(task) == Some(&error) => {}
            Err(error) => {
                tracing::warn!(task, error, "a task of the switch has failed; will retry");
                problems.insert(task, error);
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.setup.clock.monotonic_ns() / 1_000_000
    }

    async fn sleep(&self, duration: Duration) {
        self.setup.clock.timer(duration).await;
    }

    /// Waits until the record should be read again.
    async fn poll(&self) {
        let is_urgent = self
            .record()
            .is_ok_and(|switch| switch.stage.collects_reports());
        self.sleep(if is_urgent { QUICK_POLL } else { POLL }).await;
    }

    async fn until(&self, holds: impl Fn() -> bool) {
        while !holds() {
            self.poll().await;
        }
    }

    async fn within<T>(&self, timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
        within(&*self.setup.clock, timeout, work).await
    }

    /// Runs `work`, and cancels it soon after `holds` has become false.
    async fn as_long_as<T>(
        &self,
        holds: impl Fn() -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            () = self.until(|| !holds()) => None,
            done = work => Some(done),
        }
    }
}

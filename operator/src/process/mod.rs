//! The operator process: watches, work queue, passes, leader election and HTTP endpoints.
//!
//! ```text
//! watches ──> queue ──> worker: one pass ──> API server and members
//!               ^          │
//!               └──────────┘ requeue, with backoff after a failure
//! ```
//!
//! Everything runs in one task, which interleaves a bounded number of passes for different
//! clusters. On shutdown, the process starts no new pass, finishes the running ones, and releases
//! the Lease. If it is killed, the next operator can resume from any state that it leaves.
//!
//! Must not know: the planner's rules.

mod calls;
mod http;
mod keyspaces;
mod lease;
mod metrics;
mod queue;
mod throttle;
mod watch;
mod worker;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kube::Client;
use kube::runtime::events::Reporter;
use tokio::sync::watch as signal;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::http::{Board, Shared, on};
use self::lease::Elector;
use self::metrics::Metrics;
use self::queue::{Ended, Key, Queue};
use self::watch::Trigger;
use self::worker::{Tools, Worker};
use crate::platform::kubernetes::{Clock, FIELD_MANAGER, connect};
use crate::validate::SettingsCheck;

/// How long a shutdown waits for running passes.
const STOP_GRACE: Duration = Duration::from_secs(20);
/// The maximum interval between iterations of the main loop.
const BEAT: Duration = Duration::from_secs(5);

/// The configuration of an operator process.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The namespaces to manage. An empty list means all namespaces.
    pub namespaces: Vec<String>,
    /// A label selector that limits the managed resources.
    pub selector: Option<String>,
    /// The address of the health and metrics endpoints.
    pub listen: SocketAddr,
    /// The Lease for leader election, or `None` to run without one.
    pub lease: Option<LeaseName>,
    /// The name of this process in the Lease and in events.
    pub identity: String,
    /// The maximum number of concurrent passes.
    pub concurrency: usize,
    /// The DNS domain of new clusters that name none. It is also added to all certificates.
    pub cluster_domain: Option<String>,
    /// The function that validates a member's settings in the same way as `quorate node`.
    pub check: SettingsCheck,
}

/// The location of the leader election Lease.
#[derive(Clone, Debug)]
pub struct LeaseName {
    /// The namespace of the Lease.
    pub namespace: String,
    /// The name of the Lease.
    pub name: String,
}

/// Runs the operator on Kubernetes until `stop` completes. It authenticates with the pod's service
/// account or with `KUBECONFIG`.
///
/// # Errors
/// Returns a message if no API server is accessible, the listen address is in use, or the Lease is
/// lost.
#[inline(never)] // The crate's documentation explains the boxed futures.
pub fn run(
    settings: Settings,
    stop: LocalBoxFuture<'_, ()>,
) -> LocalBoxFuture<'_, Result<(), String>> {
    Box::pin(serve(settings, stop))
}

async fn serve(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), String> {
    let client = connect().await?;
    let metrics =
        Metrics::new().map_err(|error| format!("cannot register the metrics: {error}"))?;
    let clock = Clock::default();
    let throttle = throttle::Throttle::new();
    let requests = metrics.api_requests.clone();
    let client = calls::counted(client, requests, clock.clone(), throttle.clone());
    let board: Board = Arc::new(Mutex::new(Shared {
        metrics,
        beat: Instant::now(),
        throttle,
        waiting_for: Some("the API server has not responded yet".to_owned()),
    }));
    let listener = http::bind(settings.listen).await?;
    let (stopped, mut stopping) = signal::channel(false);
    let until = async move {
        let _ = stopping.wait_for(|stopped| *stopped).await;
    };
    let pages = http::serve(listener, board.clone(), until);
    let work = async {
        let ended = lead(client, clock, &settings, &board, stop).await;
        let _ = stopped.send(true);
        ended
    };
    let (served, ended) = futures_util::future::join(pages, work).await;
    ended?;
    served.map_err(|error| format!("the HTTP server on {} failed: {error}", settings.listen))
}

/// Acquires the Lease, runs the main loop while holding it, and then releases it.
async fn lead(
    client: Client,
    clock: Clock,
    settings: &Settings,
    board: &Board,
    stop: impl Future<Output = ()>,
) -> Result<(), String> {
    let mut stop = pin!(stop);
    let elector = settings.lease.as_ref().map(|lease| {
        let identity = settings.identity.clone();
        Elector::new(client.clone(), lease, identity, clock.clone())
    });
    let Some(mut elector) = elector else {
        let never = std::future::pending::<String>();
        return work(client, clock, settings, board, stop, never).await;
    };
    tokio::select! {
        transitions = elector.acquire() => {
            tracing::info!(identity = settings.identity, transitions, "now the active operator");
        }
        () = beat(board) => {}
        () = &mut stop => return Ok(()),
    }
    let ended = {
        let mut keeper = elector.clone();
        let lost = async move { keeper.keep().await };
        work(client, clock, settings, board, stop, lost).await
    };
    if ended.is_ok() {
        elector.release().await;
    }
    ended
}

/// Reports the operator as healthy and ready while it waits for the Lease.
async fn beat(board: &Board) {
    loop {
        on(board, |shared| {
            shared.beat = Instant::now();
            shared.waiting_for = None;
        });
        sleep(BEAT).await;
    }
}

/// Runs the main loop, which queues watch events and starts the passes that are due.
async fn work(
    client: Client,
    clock: Clock,
    settings: &Settings,
    board: &Board,
    stop: impl Future<Output = ()>,
    lost: impl Future<Output = String>,
) -> Result<(), String> {
    let reporter = Reporter {
        controller: FIELD_MANAGER.to_owned(),
        instance: Some(settings.identity.clone()),
    };
    let tools = Tools {
        reporter,
        client: client.clone(),
        board: board.clone(),
        domain: settings.cluster_domain.clone(),
        settings: settings.check,
        clock,
    };
    let mut stop = pin!(stop);
    let mut lost = pin!(lost);
    let mut triggers = watch::triggers(&client, &settings.namespaces, settings.selector.as_deref());
    let mut keyspaces = Box::pin(keyspaces::work(&tools, settings));
    let mut queue = Queue::new(settings.concurrency);
    let mut idle: BTreeMap<Key, Worker> = BTreeMap::new();
    let mut passes = FuturesUnordered::new();
    on(board, |shared| shared.metrics.leader.set(1));
    loop {
        let now = Instant::now();
        while let Some(key) = queue.take(now) {
            let worker = idle.remove(&key);
            let worker = worker.unwrap_or_else(|| Worker::new(key.clone(), &tools));
            passes.push(one_pass(key, worker, tools.clone()));
        }
        on(board, |shared| {
            shared.beat = now;
            let count = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
            shared.metrics.queue_depth.set(count(queue.depth(now)));
            shared.metrics.queue_running.set(count(queue.running()));
        });
        let wake = queue.next().map_or(now + BEAT, |due| due.min(now + BEAT));
        tokio::select! {
            () = &mut stop => break,
            why = &mut lost => return Err(format!("lost the leader election Lease: {why}")),
            Some((key, worker, ended)) = passes.next() => {
                if ended != Ended::Gone {
                    idle.insert(key.clone(), worker);
                }
                queue.end(&key, ended, jitter(), Instant::now());
                if !queue.contains(&key) {
                    idle.remove(&key);
                }
            }
            Some(trigger) = triggers.next() => take_in(trigger, &mut queue, &mut idle, settings, board),
            never = &mut keyspaces => match never {},
            () = sleep_until(wake) => {}
        }
    }
    tracing::info!(running = queue.running(), "stopping");
    on(board, |shared| shared.metrics.leader.set(0));
    let _ = timeout(STOP_GRACE, async { while passes.next().await.is_some() {} }).await;
    Ok(())
}

async fn one_pass(key: Key, mut worker: Worker, tools: Tools) -> (Key, Worker, Ended) {
    let ended = worker.pass(&tools).await;
    (key, worker, ended)
}

fn take_in(
    trigger: Trigger,
    queue: &mut Queue,
    idle: &mut BTreeMap<Key, Worker>,
    settings: &Settings,
    board: &Board,
) {
    let now = Instant::now();
    match trigger {
        Trigger::Changed(key) => queue.touch(key, now),
        // Objects of a cluster that this operator does not manage trigger no pass.
        Trigger::Part(key) if queue.contains(&key) => queue.touch(key, now),
        Trigger::Part(_) | Trigger::Owned(_) | Trigger::Cluster(_) => {}
        // The cluster was deleted or stopped matching the selector, so stop reconciling it.
        Trigger::Left(key) if settings.selector.is_some() => {
            queue.drop_key(&key);
            idle.remove(&key);
            on(board, |shared| shared.metrics.forget(&key));
        }
        Trigger::Left(key) => queue.touch(key, now),
        Trigger::Listed => on(board, |shared| shared.waiting_for = None),
        Trigger::Failed(why) => {
            tracing::warn!(error = why, "a watch failed; restarting it");
            on(board, |shared| shared.metrics.watch_errors.inc());
        }
    }
}

/// Returns a random number that spreads out passes that would otherwise be due together.
fn jitter() -> u8 {
    uuid::Uuid::new_v4().into_bytes()[15]
}

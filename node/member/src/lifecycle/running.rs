//! Starts, awaits, stops and drops a member's thread.

use crate::config::{NodeConfig, REQUEST_BYTES_MAX};
use crate::driver::disk::LogInUse;
use crate::driver::event::Event;
use crate::driver::shared::Shared;
use crate::driver::sink::PeerSink;
use crate::driver::volume::Volume;
use crate::handle::Handle;
use crate::ids;
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::{Lifecycle, diverged, idle_status};
use crate::limits::Limits;
use crate::metrics::Metrics;
use crate::quarantine::Quarantine;
use crate::reply::Reply;
use crate::transport::{Dialer, PeerPort, Transport};
use arc_swap::{ArcSwap, ArcSwapOption};
use quorate_base::env::Environment;
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::{Thread, spawn};
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::Hold;
use quorate_storage::{self as storage, DataDir, PeersSeen};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};

// Every accepted request must fit in a log record and in a forwarded frame.
const _: () = assert!(REQUEST_BYTES_MAX + 4096 <= storage::PAYLOAD_BYTES_MAX);
const _: () = assert!(REQUEST_BYTES_MAX + 4096 <= crate::transport::FRAME_BYTES_MAX);

/// A handle to this node's member and to the thread that owns it.
pub struct Running {
    handle: Handle,
    ended: oneshot::Receiver<Result<(), LifecycleError>>,
    thread: Option<Thread>,
    was_removed_before: bool,
}

fn run_to_the_end(life: &mut Lifecycle) -> Result<(), LifecycleError> {
    let result = life.run();
    if let Err(error) = &result {
        tracing::error!(%error, "the member has stopped");
    }
    life.end();
    result
}

impl Running {
    /// Opens the data directory, listens for peers, and runs the member once it has an identity.
    pub fn start(
        config: &NodeConfig,
        limits: Limits,
        mut env: Environment,
        mut peers: PeerPort,
        metrics: Arc<Metrics>,
    ) -> Result<Self, LifecycleError> {
        let pid = std::process::id();
        configure(&mut peers.dialer, config);
        let max_level = peers.dialer.capabilities.max_level;
        let (dir, _) = DataDir::open_up_to(max_level, Arc::clone(&env.disk), &mut *env.rng, pid)?;
        let removed = dir.identity().map(|identity| identity.removed);
        let seen = PeersSeen::open(Arc::clone(&env.disk), dir.directory_id(), removed.is_some())?;
        let status = idle_status(&dir, config, &seen);
        let seen = Arc::new(Mutex::new(seen));
        let shared = Arc::new(Shared {
            turns: Arc::default(),
            serving: watch::Sender::new(status.serving_and_clients()),
            status: ArcSwap::from_pointee(status),
            reader: ArcSwapOption::empty(),
            boot_nonce: dir.boot_nonce(),
            applied: Notify::new(),
            is_watched: false.into(),
            ticks: AtomicU64::new(0),
            leader_lost_ms: AtomicU64::new(0),
            resized_bytes: AtomicU64::new(0),
            feature_level: FeatureLevel::FIRST.0.into(),
            next_request: AtomicU64::new(ids::first_counter(dir.incarnation()) + 1),
            inbox_refused: metrics.server.inbox_refused.clone(),
            request_bytes_max: config.max_request_bytes.min(REQUEST_BYTES_MAX),
            clock: Arc::clone(&env.clock),
            volume: Volume::new(Arc::clone(&env.disk), Arc::clone(&env.clock)),
            quarantine: Quarantine::open(Arc::clone(&env.disk))
                .map_err(LifecycleError::Quarantine)?,
            backup_hold: (config.backup.is_some())
                .then(|| Arc::new(Hold::new(config.hot.quota_backend_bytes))),
            installed: ArcSwap::default(),
            damage: diverged::damage(dir.identity(), &*env.disk).into(),
            lacks_state: false.into(),
            time: Mutex::default(),
            backup_reports: Mutex::default(),
            health_reports: Mutex::default(),
            pace: Mutex::default(),
            wants_turn: false.into(),
        });
        let sink = Arc::new(PeerSink::new(
            Arc::clone(&shared),
            Arc::clone(&metrics),
            Arc::clone(&seen),
            Arc::clone(&env.disk),
            limits.peer_bytes,
        ));
        let dialer = peers.dialer.clone();
        let transport = Transport::start(peers, sink).map_err(LifecycleError::Thread)?;
        let (tell, ended) = oneshot::channel();
        let mut life = Lifecycle {
            config: config.clone(),
            limits,
            env,
            dir,
            transport: Arc::new(transport),
            dialer,
            shared: Arc::clone(&shared),
            metrics,
            seen,
            opened: None,
            log_in_use: LogInUse::default(),
            has_created_cluster: false,
        };
        // The receiver may have been dropped.
        let thread = spawn("member", move || drop(tell.send(run_to_the_end(&mut life))));
        Ok(Self {
            handle: Handle { shared },
            ended,
            thread: Some(thread.map_err(LifecycleError::Thread)?),
            was_removed_before: removed == Some(true),
        })
    }

    /// Returns whether the data directory belonged to a removed member at the start.
    pub const fn was_removed_before(&self) -> bool {
        self.was_removed_before
    }

    /// Returns a new handle for sending requests to this member.
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Waits until the member has exited on its own or was stopped.
    pub async fn ended(&mut self) -> Result<(), LifecycleError> {
        (&mut self.ended).await.unwrap_or_else(|_| {
            Err(LifecycleError::Failed(
                "the member's thread exited without reporting a reason".to_owned(),
            ))
        })
    }

    /// Shuts down gracefully: transfers leadership, finishes accepted requests, and syncs.
    pub async fn stop(&self) {
        let (done, told) = Reply::channel();
        if self
            .handle
            .shared
            .turns
            .inbox
            .push_always(Event::Stop { done })
            .is_ok()
        {
            // An error means that the member has already exited.
            let _ = told.await;
        }
    }
}

/// Applies the settings that limit the dialer's round trips, and the feature level that it offers.
fn configure(dialer: &mut Dialer, config: &NodeConfig) {
    dialer.round_trip_max = Duration::from_millis(config.election_ms);

    let max_level = &mut dialer.capabilities.max_level;
    let limit = config.max_feature_level.map_or(*max_level, FeatureLevel);
    *max_level = limit.clamp(FeatureLevel::FIRST, *max_level);
}

impl Drop for Running {
    /// Stops the thread as a crash would, without a leadership transfer. Durable data is kept.
    fn drop(&mut self) {
        let killed = Event::Failed("the member was dropped".to_owned());
        let _ = self.handle.shared.turns.inbox.push_always(killed);
        if let Some(thread) = self.thread.take() {
            thread.join();
        }
    }
}

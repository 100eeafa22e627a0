//! The Quorate server as a library: one cluster member with its log, state machine and APIs.
//!
//! To embed a store in an application, start at [`embed`]. [`run`] is the main function of a server
//! process: it starts a [`Node`], waits for a signal, and shuts down gracefully. [`flags`] and
//! [`config`] define a node's configuration, and [`snapshot`] restores a data directory from a
//! backup.
//!
//! A request passes through these layers. The lower four are separate crates, as is
//! `quorate-backup`, which uses the member as a client would.
//!
//! ```text
//! gRPC and HTTP clients      embedding application
//!         |                          |
//!   server                         embed
//!         |                          |
//!         +------------+-------------+
//!                      |
//!   service            validation, permissions, quota, admission, watches
//!   quorate-member     Raft replication, peer transport, member lifecycle
//!   quorate-kv         the state machine: keys, leases, users and roles
//!   quorate-storage    the write-ahead log and the revision log
//!   quorate-base       interfaces to the clock, disk, network and randomness
//! ```
//!
//! `server` only decodes requests and encodes responses. All API semantics are in `service`, so
//! gRPC, HTTP and embedded callers get the same behavior.

mod account_check;
mod backup;
mod client_host;
mod data_dir;
mod discovery;
pub mod embed;
mod error;
pub mod flags;
mod jwt;
pub mod logging;
mod memory_watch;
mod options;
mod peer_port;
mod server;
mod service;
mod settings;
pub mod snapshot;
mod stop_signal;
mod switch;
mod watchdog;

pub use config::NodeConfig;
pub use error::RunError;
pub use options::NodeOptions;
pub use quorate_member::config;
pub use switch::remote::SwitchFrom;

use backup::Backups;
use config::Tokens;
use jwt::Jwt;
use quorate_base::env::real::{
    RealDisk, RealNetwork, SystemClock, SystemRng, raise_descriptor_limit,
};
use quorate_base::env::{Clock, Disk, Environment};
use quorate_kv::Caller;
use quorate_member::auto_compaction::{self, AutoCompactor};
use quorate_member::metrics::Metrics;
use quorate_member::{Limits, Running, tls};
use quorate_storage::inspect::Report;
use service::{Client, Service};
use settings::Settings;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use stop_signal::StopSignal;
use switch::remote::Prepared;
use tokio_util::sync::CancellationToken;

/// The in-process client API of an embedded node. See [`Node::client`].
pub mod client {
    pub use crate::service::{Client, Terms};
    pub use quorate_kv::{Caller, Identity, Interval, KeyChange, Put, RangeRequest, Revision};
    pub use quorate_member::Bootstrap;
}

/// The parts of the server that the simulator and the fuzz targets use. They are not a stable API.
#[cfg(feature = "sim")]
pub mod sim {
    pub use crate::backup::Backups;
    pub use crate::jwt::Jwt;
    pub use crate::server::admin_server;
    pub use crate::server::grpc::convert::{delete_range, put, range, txn};
    pub use crate::server::grpc::keyspace::{list as list_keyspaces, set as set_keyspace};
    pub use crate::server::grpc::keyspace_moves::{
        export as export_keyspace, step as move_keyspace,
    };
    pub use crate::server::grpc::txn_wire::decode as decode_txn;
    pub use crate::service::{
        Call, Check, Code, Config, Lists, Password, Piece, Probe, Service, Status, Watch,
        WatchPayload, WatchResponse, errors,
    };
    pub use crate::settings::Settings;
    /// The live switch, without its connection to a real etcd.
    pub mod switch {
        pub use crate::switch::{
            Changes, Etcd, Fault, Gauges, Head, Route, Rules, Setup, Switcher,
        };
    }
}

/// The highest feature level that this version supports.
pub const LATEST_FEATURE_LEVEL: u32 = quorate_base::feature_level::FeatureLevel::LATEST.0;

/// A node that runs in this process.
pub struct Node {
    member: Running,
    service: Arc<Service>,
    server: server::Running,
    compactor: auto_compaction::Running,
    backups: Backups,
    shutdown: CancellationToken,
    peer_addrs: Vec<SocketAddr>,
    _memory_watch: quorate_member::BackgroundThread,
}

impl Node {
    /// Opens the data directory, joins or bootstraps the configured cluster, and starts serving.
    /// The system chooses any port that is given as 0; see [`Node::client_addrs`].
    ///
    /// # Errors
    /// Returns a [`RunError`] if the node cannot start. Nothing is left running.
    pub fn start(config: NodeConfig) -> Result<Self, RunError> {
        Self::start_with(config.into())
    }

    /// Like [`Node::start`], with all settings.
    ///
    /// # Errors
    /// The same as for [`Node::start`].
    pub fn start_with(options: NodeOptions) -> Result<Self, RunError> {
        let dir = options.config.data_dir.clone();
        Self::assemble(options).map_err(|error| data_dir::explain_denial(&dir, error))
    }

    fn assemble(options: NodeOptions) -> Result<Self, RunError> {
        let limits = options.limits();
        let mut config = options.config;
        let descriptors = raise_descriptor_limit();
        let metrics = Arc::new(Metrics::default());
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let tls = tls::Ports::open(&config.tls, &clock, &metrics.tls)?;
        let mut service_config = service_config(&config, limits)?;
        service_config.snapshot_format = options.snapshot_format;
        let settings = open_settings(&config, &tls, &metrics)?;
        let auto_compaction = settings.auto_compaction();
        let peer_tls = (tls.peer.clone())
            .or_else(|| peer_port::dialing_tls(options.peer_dial_tls, &clock, &metrics));
        let plaintext = &options.listen_peer_plaintext;
        let (peers, peer_addrs) = peer_port::listen(&mut config, plaintext, peer_tls)?;
        let mut rng = SystemRng::open().map_err(RunError::Random)?;
        let switch = Prepared::open(options.switch_from, &mut config, &tls, &mut rng)?;
        let disk = Arc::new(data_dir::open(&config, switch.is_some())?);
        data_dir::migrate(&config, &(Arc::clone(&disk) as _), &mut rng)?;
        discovery::resolve(&mut config, &RealNetwork, &*disk).map_err(RunError::Discovery)?;
        let environment = Environment {
            disk: Arc::clone(&disk) as _,
            clock: Arc::clone(&clock),
            rng: Box::new(rng),
        };
        let member = Running::start(&config, limits, environment, peers, Arc::clone(&metrics))?;
        disk.link_outlier().map_err(RunError::WalDir)?;
        data_dir::guard(&*disk);
        data_dir::restrict(&config.data_dir);
        let shutdown = CancellationToken::new();
        let rng = Box::new(SystemRng::open().map_err(RunError::Random)?);
        let handle = member.handle();
        service_config.switcher = switch.map(|switch| switch.attach(&handle, &clock, disk.clone()));
        let backups = Backups::start(&config, &handle, disk, &clock, &metrics, &settings)?;
        service_config.backups = backups.clone();
        let service = Service::new(
            service_config,
            handle,
            clock.clone(),
            rng,
            metrics,
            settings,
        );
        let fixed_limit = options.memory_limit;
        let watch =
            memory_watch::start(member.handle(), &service, fixed_limit, options.owns_process);
        let _memory_watch = watch.inspect_err(|_| backups.abort())?;
        let mut server_config = server::Config::of(&config, descriptors);
        server_config.redirects_clients = options.redirects_clients;
        let server = server::serve(server_config, Arc::clone(&service), tls, &shutdown)
            .inspect_err(|_| backups.abort())?;
        let compactor = AutoCompactor::new(auto_compaction, member.handle(), clock);
        let compactor = switch::remote::start(&service, &shutdown)
            .and_then(|()| compactor.start(shutdown.clone()))
            .map_err(|error| {
                shutdown.cancel();
                backups.abort();
                RunError::Thread(error)
            })?;
        Ok(Self {
            member,
            service,
            server,
            compactor,
            backups,
            shutdown,
            peer_addrs,
            _memory_watch,
        })
    }

    /// Returns an in-process client of this node.
    pub fn client(&self, caller: Caller) -> Client {
        self.service.client(caller)
    }

    /// Returns the addresses of the client ports.
    pub fn client_addrs(&self) -> &[SocketAddr] {
        &self.server.client_addrs
    }

    /// Returns the addresses of the peer ports.
    pub fn peer_addrs(&self) -> &[SocketAddr] {
        &self.peer_addrs
    }

    /// Returns the address of the admin service, if it is enabled.
    pub fn admin_addr(&self) -> Option<SocketAddr> {
        self.server.admin_addr
    }

    /// Returns the addresses of the ports that serve only health and metrics.
    pub fn metrics_addrs(&self) -> &[SocketAddr] {
        &self.server.metrics_addrs
    }

    /// Waits until the member stops on its own.
    ///
    /// # Errors
    /// The failure that stopped the member.
    pub async fn ended(&mut self) -> Result<(), RunError> {
        Ok(self.member.ended().await?)
    }

    /// Stops gracefully: transfers leadership, sends the clients to other members, finishes their
    /// requests, and backs up the last changes.
    pub async fn stop(mut self) {
        self.member.handle().leave();
        self.shutdown.cancel();
        self.server.stopped().await;
        self.member.stop().await;
        self.compactor.stopped().await;
        if let Some(archiver) = &self.backups.archiver {
            archiver.close().await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.shutdown.cancel();
        self.backups.abort();
    }
}

/// Runs a node until SIGTERM, SIGINT or its removal from the cluster, then stops it gracefully. If
/// the node has not stopped 20 seconds after a signal, the process exits.
///
/// # Errors
/// Returns a [`RunError`] if the node cannot start, or fails while it runs.
pub async fn run(config: NodeConfig) -> Result<(), RunError> {
    run_with(config.into()).await
}

/// Like [`run`], with all settings.
///
/// # Errors
/// The same as for [`run`].
pub async fn run_with(options: NodeOptions) -> Result<(), RunError> {
    let mut signal = StopSignal::listen().await.map_err(RunError::Signals)?;
    tokio::select! {
        biased;
        () = account_check::wait(options.config.settings_file.as_deref()) => {}
        _ = signal.received() => return Ok(()),
    }
    // A removed member exits, unless it has an admin port through which it can join again.
    let ends_when_removed = options.config.listen_admin.is_none();
    let disk_timeout_ms = options.disk_timeout_ms;
    let data_dir = options.config.data_dir.clone();
    // Declared first, so the watchdog outlives the node, whose drop can block on a hung disk.
    let (_watchdog, mut node);
    node = tokio::select! {
        biased;
        node = start_after_readers(options) => node?,
        _ = signal.received() => return Ok(()),
    };
    if ends_when_removed && node.member.was_removed_before() {
        return Err(data_dir::removed(&data_dir));
    }
    _watchdog = watchdog::start(node.member.handle(), disk_timeout_ms).map_err(RunError::Thread)?;
    tracing::info!(
        clients = ?node.client_addrs(),
        peers = ?node.peer_addrs(),
        admin = node.admin_addr().map(tracing::field::display),
        "serving"
    );
    let service = Arc::clone(&node.service);
    let announce = async {
        service.ready().await;
        if service.lacks_switcher() {
            tracing::error!("{}", service::errors::SWITCHING.message);
            return std::future::pending().await;
        }
        // etcd's test harnesses and installers wait for this exact message.
        tracing::info!("ready to serve client requests");
        if let Err(error) = quorate_base::env::real::notify_supervisor() {
            tracing::warn!(%error, "failed to notify systemd that this member is ready");
        }
        std::future::pending().await
    };
    tokio::select! {
        () = announce => {}
        () = service.removed(), if ends_when_removed => {
            tracing::warn!("stopping: this member was removed from the cluster; its data directory \
                            is no longer needed");
        }
        ended = node.ended() => return ended,
        name = signal.received() => tracing::info!("stopping: {name}"),
    }
    node.stop().await;
    Ok(())
}

/// Starts a node, and waits while other commands read its data directory. A supervisor does not
/// restart a member whose directory was rejected.
async fn start_after_readers(options: NodeOptions) -> Result<Node, RunError> {
    loop {
        match Node::start_with(options.clone()) {
            Err(error) if data_dir::is_being_read(&options.config.data_dir, &error) => {
                tracing::warn!("waiting for another command that is reading the data directory");
                tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            }
            started => return started,
        }
    }
}

/// Reports the contents of a stopped member's log, and how a start would treat it. It is read-only.
///
/// # Errors
/// The directory cannot be read, or a member is running in it. Corruption is described in the
/// report, and is not returned as an error.
pub fn inspect(data_dir: &Path) -> Result<Report, impl std::error::Error + use<>> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(data_dir));
    quorate_member::inspect(&disk)
}

fn open_settings(
    config: &NodeConfig,
    tls: &tls::Ports,
    metrics: &Metrics,
) -> Result<Arc<Settings>, RunError> {
    let settings = Settings::open(
        config.hot.clone(),
        config.settings_file.clone(),
        &metrics.server,
    )?;
    if tls.client.is_some() && *settings.client_plaintext().borrow() {
        tracing::warn!(
            "client-plaintext is on: the client port also accepts clients without TLS, which \
             bypass all client certificate checks. Turn it off once all clients use TLS"
        );
    }
    Ok(Arc::new(settings))
}

fn service_config(config: &NodeConfig, limits: Limits) -> Result<service::Config, RunError> {
    let mut client_port = config.tls.client.iter();
    if !config.certificates_are_users && client_port.any(|it| it.trusted_ca_file.is_some()) {
        tracing::warn!(
            "client certificates are verified, but they do not authenticate users. While auth is \
             enabled, clients need a password. To use the common name as the user, add \
             --client-cert-auth"
        );
    }
    let jwt = match &config.tokens {
        Tokens::Jwt(settings) => Some(Arc::new(Jwt::open(settings).map_err(RunError::Jwt)?)),
        Tokens::Off | Tokens::Simple => None,
    };
    Ok(service::Config {
        jwt,
        ..service::Config::of(config, limits)
    })
}

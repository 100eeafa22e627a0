//! The configuration that a node needs to start, as plain values that are already validated.
//!
//! The values may come from flags, environment variables or an embedding application. This module
//! does not depend on their source, or on sockets, disks or the member.

pub use crate::tls::{Allowed, Own, PortTls, Settings as TlsSettings};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The largest value of [`NodeConfig::max_request_bytes`]. A request must fit in one log record,
/// and in one frame when it is forwarded to the leader.
pub const REQUEST_BYTES_MAX: usize = (16 << 20) - (64 << 10);

/// The maximum number of URLs of one kind that a member may have.
pub const URLS_MAX: usize = 16;
/// The maximum length of a URL, in bytes. A host name has at most 253 bytes.
pub const URL_BYTES_MAX: usize = 1024;

/// The value of `--initial-cluster-state`, which applies to an empty data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// Every listed member starts now and together they form the cluster.
    New,
    /// The cluster is already running, and this member has been added to it.
    Existing,
}

/// One `name=url` pair of `--initial-cluster`. A name may occur in several pairs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// The member's name.
    pub name: String,
    /// One of the member's peer URLs.
    pub peer_url: String,
}

/// How an empty data directory becomes a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// The node waits for a `Bootstrap` or `Join` call to its admin service.
    Managed,
    /// The node starts from `--initial-cluster`, as in etcd. IDs derive from that list and `token`.
    Static {
        /// All initial members, including this one.
        initial_cluster: Vec<InitialMember>,
        /// Whether the cluster is new or already running.
        state: InitialState,
        /// `--initial-cluster-token`, an input to the derived IDs.
        token: String,
    },
}

/// Which revisions the leader compacts automatically. This can change while a node runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoCompaction {
    /// No automatic compaction. Clients must compact the store.
    #[default]
    Off,
    /// Compacts revisions that were superseded longer ago than the retention.
    Periodic {
        /// How far back the history reaches, ms; at least one second.
        retention_ms: u64,
    },
    /// Compacts all but the latest revisions.
    Revision {
        /// How many revisions before the latest one stay readable. Never 0.
        keep: u64,
    },
}

impl fmt::Display for AutoCompaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::Periodic { retention_ms } => {
                write!(f, "periodic {:?}", Duration::from_millis(*retention_ms))
            }
            Self::Revision { keep } => write!(f, "revision {keep}"),
        }
    }
}

/// etcd's quota when none is given, bytes.
pub const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;

/// The settings that can change while a node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotSettings {
    /// The lowest level that is logged: `debug`, `info`, `warn` or `error`.
    pub log_level: &'static str,
    /// Largest size of the stored history, bytes; `None` for no limit.
    pub quota_backend_bytes: Option<u64>,
    /// Which revisions are compacted automatically.
    pub auto_compaction: AutoCompaction,
    /// Whether a TLS client port also serves plaintext clients, which present no certificate.
    pub client_plaintext: bool,
    /// Whether a new cluster serves no client until auth is enabled through the admin service.
    pub await_auth: bool,
    /// Whether the web console at `/console/` is served, and whether it can make changes.
    pub console: Console,
}

/// The value of `--console`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Console {
    /// The console is not served.
    Off,
    /// The console allows no changes, regardless of the user's permissions.
    ReadOnly,
    /// The console allows everything that the user's permissions allow.
    On,
}

impl Default for HotSettings {
    fn default() -> Self {
        Self {
            log_level: "info",
            quota_backend_bytes: Some(QUOTA_BYTES_DEFAULT),
            auto_compaction: AutoCompaction::Off,
            client_plaintext: false,
            await_auth: false,
            console: Console::On,
        }
    }
}

/// The kind of token that a user receives after password authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tokens {
    /// No tokens are issued. Users authenticate only with certificates.
    Off,
    /// A secret that all members keep in memory.
    Simple,
    /// A signed JSON web token, which stays valid across restarts.
    Jwt(JwtSettings),
}

/// How JSON web tokens are signed; the same on all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    /// The JWT name of the signing algorithm, such as `ES256`.
    pub method: String,
    /// The signing key. Without it, tokens are only verified. For `HS…`, the file is the secret.
    pub private_key: Option<PathBuf>,
    /// A public key or a certificate. It is not needed if the private key is set.
    pub public_key: Option<PathBuf>,
    /// How long a token lasts, ms.
    pub ttl_ms: u64,
}

/// The comparisons with other members that were requested. A member always makes them: at startup,
/// and twice per election timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Comparing {
    /// Whether to compare once, after the member has started and caught up.
    pub at_start: bool,
    /// The longest interval between two comparisons, in ms.
    pub every_ms: Option<u64>,
}

impl Comparing {
    /// Returns whether any comparison was requested, either at startup or periodically.
    pub fn is_on(self) -> bool {
        self.at_start || self.every_ms.is_some()
    }
}

/// Where the members of a new cluster are listed in the DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discovery {
    /// The domain of the SRV records.
    pub domain: String,
    /// Distinguishes several clusters in one domain. It may be empty.
    pub name: String,
}

/// Where spans of calls are sent, by OTLP over gRPC without TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tracing {
    /// `host:port` of the collector.
    pub address: String,
    /// `service.name` of all spans.
    pub service_name: String,
    /// `service.instance.id`; may be empty.
    pub instance_id: String,
    /// The sampling rate, per million, for calls that do not belong to a trace yet.
    pub per_million: u32,
}

/// The settings of continuous backup. The files are read again when they change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    /// The archive: `s3://`, `gs://`, `az://` or `file://`.
    pub url: String,
    /// The URL of a compatible server, instead of the cloud provider's.
    pub endpoint: Option<String>,
    /// The S3 region.
    pub region: Option<String>,
    /// CA certificates that are trusted in addition to the system's.
    pub ca_file: Option<PathBuf>,
    /// A file of `NAME=VALUE` lines, or a directory with one file per name.
    pub credentials: Option<PathBuf>,
    /// Whether to use the credentials of the environment, such as a workload identity.
    pub ambient_credentials: bool,
    /// The encryption keys, one per line. The first one encrypts.
    pub key_file: Option<PathBuf>,
    /// The time between two uploads, in ms.
    pub interval_ms: u64,
    /// How far back the archive reaches, in ms. `None` deletes nothing.
    pub retention_ms: Option<u64>,
}

/// Everything that `run` needs. The code that builds it must have validated each value.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Human-readable name, published through the replicated state.
    pub name: String,
    /// Directory of everything durable; created with mode 0700.
    pub data_dir: PathBuf,
    /// If set, the write-ahead log is stored in its `wal` subdirectory, usually on a separate
    /// device.
    pub wal_dir: Option<PathBuf>,
    /// Where clients are served.
    pub listen_client: Vec<SocketAddr>,
    /// The addresses in `listen_client` that serve plaintext while the others require TLS.
    pub listen_plaintext: Vec<SocketAddr>,
    /// Whether other processes may listen on the same ports.
    pub reuses_ports: bool,
    /// How often a client of HTTP/2 is pinged, ms; 0: never.
    pub ping_interval_ms: u64,
    /// How long a client has to respond to a ping before its connection is closed, in ms.
    pub ping_timeout_ms: u64,
    /// Unix sockets on which clients are served too.
    pub listen_unix: Vec<PathBuf>,
    /// If not empty, plain HTTP and the JSON gateway are served only here, and gRPC only elsewhere.
    pub listen_http: Vec<SocketAddr>,
    /// The advertised client URLs (`http://host:port`, or `https://` with TLS).
    pub advertise_client_urls: Vec<String>,
    /// Where peers are served.
    pub listen_peer: Vec<SocketAddr>,
    /// The advertised peer URLs (`http://host:port`, or `https://` with TLS).
    pub advertise_peer_urls: Vec<String>,
    /// Where the admin service is served; `None` turns it off.
    pub listen_admin: Option<SocketAddr>,
    /// Host names accepted over plain HTTP, in addition to those in the client URLs. If it is
    /// empty, clients other than browsers may use any name. `*` allows that for browsers too.
    pub host_whitelist: Vec<String>,
    /// Origins whose web pages may call this member, as browsers write them; `*` for all.
    pub cors: Vec<String>,
    /// Whether every gRPC call is timed, in a histogram for each method.
    pub extensive_metrics: bool,
    /// Where health and metrics are served without TLS, besides the client port. Usually empty.
    pub listen_metrics: Vec<SocketAddr>,
    /// Where health and metrics are served with the client port's TLS settings.
    pub listen_metrics_tls: Vec<SocketAddr>,
    /// A request that takes longer is logged, ms.
    pub slow_request_ms: u64,
    /// A batch of entries that takes longer than this to apply is logged, in ms.
    pub slow_apply_ms: u64,
    /// Where traces of calls are sent, or `None` if tracing is off.
    pub tracing: Option<Tracing>,
    /// The TLS settings of the client, peer and admin ports.
    pub tls: TlsSettings,
    /// How an empty directory becomes a member.
    pub start: Start,
    /// If set, DNS discovery replaces the member list of a static start.
    pub discovery: Option<Discovery>,
    /// When the state is compared with that of the other members.
    pub comparison: Comparing,
    /// The cluster epoch in which this node must run. A data directory from an earlier epoch does
    /// not participate. 0 means the epoch of the data directory.
    pub epoch: u64,
    /// Whether this member starts the next epoch as the only member, with its existing data.
    pub force_new_cluster: bool,
    /// Whether exceeding the quota raises a `NOSPACE` alarm, which stays until it is disarmed.
    /// Otherwise, writes resume as soon as usage is below the quota.
    pub quota_alarm: bool,
    /// Interval between heartbeats of a leader, ms.
    pub heartbeat_ms: u64,
    /// The minimum election timeout, in ms. It is at least five heartbeat intervals.
    pub election_ms: u64,
    /// How many entries before the applied index are kept for followers that lag.
    pub snapshot_catchup_entries: u64,
    /// The settings that can change at run time, before `settings_file` overrides them.
    pub hot: HotSettings,
    /// A file of settings that override `hot`. It is reloaded when it changes.
    pub settings_file: Option<PathBuf>,
    /// The largest encoded request, in bytes. The value is capped at [`REQUEST_BYTES_MAX`].
    pub max_request_bytes: usize,
    /// Most operations in one branch of a transaction.
    pub max_txn_ops: usize,
    /// The interval between progress notifications to an idle watcher that requests them, in ms.
    pub watch_progress_ms: u64,
    /// Whether etcd's API is served as JSON under `/v3/`.
    pub gateway: bool,
    /// The bcrypt cost for hashing passwords. Each increment doubles the work.
    pub bcrypt_cost: u32,
    /// Whether the common name of a client certificate authenticates the user of that name.
    pub certificates_are_users: bool,
    /// The kind of token that a user receives after password authentication.
    pub tokens: Tokens,
    /// How long a simple token lasts without being used, ms.
    pub token_ttl_ms: u64,
    /// Most concurrent HTTP/2 streams of one connection.
    pub max_concurrent_streams: u32,
    /// Whether the history records the author of each write that this member receives.
    pub history_authors: bool,
    /// Most learners at any time.
    pub max_learners: usize,
    /// Whether membership changes that could cost the quorum are refused.
    pub strict_reconfig_check: bool,
    /// The highest feature level that this member accepts. `None` is the latest that it supports.
    pub max_feature_level: Option<u32>,
    /// How long all members must have supported a higher feature level before it rises, in ms.
    pub rollback_window_ms: u64,
    /// Continuous backup, if it is enabled.
    pub backup: Option<Backup>,
}

impl NodeConfig {
    /// Returns a managed node's configuration with etcd's defaults and ephemeral loopback ports,
    /// for embedding and tests.
    pub fn managed(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        Self {
            name: name.into(),
            data_dir: data_dir.into(),
            wal_dir: None,
            listen_client: vec![any_port],
            listen_plaintext: Vec::new(),
            reuses_ports: false,
            ping_interval_ms: 7_200_000,
            ping_timeout_ms: 20_000,
            listen_unix: Vec::new(),
            listen_http: Vec::new(),
            advertise_client_urls: Vec::new(),
            listen_peer: vec![any_port],
            advertise_peer_urls: Vec::new(),
            listen_admin: Some(any_port),
            host_whitelist: Vec::new(),
            cors: Vec::new(),
            extensive_metrics: false,
            listen_metrics: Vec::new(),
            listen_metrics_tls: Vec::new(),
            slow_request_ms: 300,
            slow_apply_ms: 100,
            tracing: None,
            tls: TlsSettings::default(),
            start: Start::Managed,
            discovery: None,
            comparison: Comparing::default(),
            epoch: 0,
            force_new_cluster: false,
            quota_alarm: false,
            heartbeat_ms: 100,
            election_ms: 1000,
            snapshot_catchup_entries: 5_000,
            hot: HotSettings::default(),
            settings_file: None,
            max_request_bytes: 1_572_864,
            max_txn_ops: 128,
            watch_progress_ms: 600_000,
            gateway: true,
            bcrypt_cost: 10,
            certificates_are_users: true,
            tokens: Tokens::Simple,
            token_ttl_ms: 300_000,
            max_concurrent_streams: u32::MAX,
            history_authors: true,
            max_learners: 1,
            strict_reconfig_check: true,
            max_feature_level: None,
            rollback_window_ms: 24 * 3_600_000,
            backup: None,
        }
    }
}

//! The configuration that a node needs to start, as plain values that are already validated.
//!
//! The values may come from flags, environment variables or an embedding application. This module
//! does not depend on their source, or on sockets, disks or the member.

pub use crate::tls::{Allowed, Own, PortTls, Settings as TlsSettings};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Largest value of [`NodeConfig::max_request_bytes`]: a request becomes one record of the log,
/// and one frame on its way to the leader.
pub const REQUEST_BYTES_MAX: usize = (16 << 20) - (64 << 10);

/// Most URLs of one kind that a member may have.
pub const URLS_MAX: usize = 16;
/// Longest URL: a host name has 253 bytes at most.
pub const URL_BYTES_MAX: usize = 1024;

/// What `--initial-cluster-state` says about an empty data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// Every listed member starts now and together they form the cluster.
    New,
    /// The cluster runs already and this member has been added to it.
    Existing,
}

/// One `name=url` pair of a static start; a name may repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// The member's name.
    pub name: String,
    /// One of its peer URLs.
    pub peer_url: String,
}

/// How an empty data directory becomes a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// It waits for `Bootstrap` or `Join` through the admin service.
    Managed,
    /// etcd's static start: identities are derived from the list and the token.
    Static {
        /// Every initial member, ourselves among them.
        initial_cluster: Vec<InitialMember>,
        /// Whether the cluster is to be formed or runs already.
        state: InitialState,
        /// `--initial-cluster-token`; enters the identities.
        token: String,
    },
}

/// Which revisions the leader forgets by itself. May change while a node runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoCompaction {
    /// None: whoever uses the store compacts it.
    #[default]
    Off,
    /// Those that were replaced longer ago than this.
    Periodic {
        /// How far back the history reaches, ms; at least one second.
        retention_ms: u64,
    },
    /// All but the newest.
    Revision {
        /// How many revisions stay readable behind the newest; not 0.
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

/// What a node can be told while it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotSettings {
    /// From which level on lines are logged: `debug`, `info`, `warn` or `error`.
    pub log_level: &'static str,
    /// Largest size of the stored history, bytes; `None` for no limit.
    pub quota_backend_bytes: Option<u64>,
    /// Which revisions are forgotten without anybody asking.
    pub auto_compaction: AutoCompaction,
    /// Whether a client port with TLS serves clients without it as well; they show no certificate.
    pub client_plaintext: bool,
    /// Whether a new cluster serves no client until auth is enabled through the admin service.
    pub await_auth: bool,
    /// Whether there is a page at `/console/`, and what may be done through it.
    pub console: Console,
}

/// What `--console` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Console {
    /// There is no page.
    Off,
    /// It changes nothing, whoever has logged in.
    ReadOnly,
    /// It does what its user may do.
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

/// What a user gets for a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tokens {
    /// Nothing: users are known by their certificates only.
    Off,
    /// A secret that all members keep in memory.
    Simple,
    /// A signed JSON web token, which outlives restarts.
    Jwt(JwtSettings),
}

/// How JSON web tokens are signed; the same on all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    /// As JWT names it, such as `ES256`.
    pub method: String,
    /// Without it tokens are only verified. For `HS…`, the file is the secret.
    pub private_key: Option<PathBuf>,
    /// A key or a certificate; not needed beside the private key.
    pub public_key: Option<PathBuf>,
    /// How long a token lasts, ms.
    pub ttl_ms: u64,
}

/// When a member compares its state with that of the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Comparing {
    /// Once, when it has started and caught up.
    pub at_start: bool,
    /// Then, and again after so many ms.
    pub every_ms: Option<u64>,
}

impl Comparing {
    /// Returns whether any comparison is enabled, either at startup or periodically.
    pub fn is_on(self) -> bool {
        self.at_start || self.every_ms.is_some()
    }
}

/// Where the members of a new cluster are listed in the DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discovery {
    /// Of the SRV records.
    pub domain: String,
    /// Tells several clusters in one domain apart; may be empty.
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
    /// Of a million calls that are part of no trace, so many begin one.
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

/// Everything that `run` needs. Each value has been checked by whoever built it.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Human-readable name, published through the replicated state.
    pub name: String,
    /// Directory of everything durable; created with mode 0700.
    pub data_dir: PathBuf,
    /// If any: the write-ahead log lies in `wal` below it, usually on a device of its own.
    pub wal_dir: Option<PathBuf>,
    /// Where clients are served.
    pub listen_client: Vec<SocketAddr>,
    /// Those of `listen_client` at which clients need no TLS, although others do.
    pub listen_plaintext: Vec<SocketAddr>,
    /// Whether other processes may listen on the same ports.
    pub reuses_ports: bool,
    /// How often a client of HTTP/2 is pinged, ms; 0: never.
    pub ping_interval_ms: u64,
    /// How long it may take to answer before its connection is closed, ms.
    pub ping_timeout_ms: u64,
    /// Unix sockets on which clients are served too.
    pub listen_unix: Vec<PathBuf>,
    /// If any: plain HTTP and the gateway are served only here, and gRPC only elsewhere.
    pub listen_http: Vec<SocketAddr>,
    /// Client URLs told to others (`http://host:port`, `https://` with TLS).
    pub advertise_client_urls: Vec<String>,
    /// Where peers are served.
    pub listen_peer: Vec<SocketAddr>,
    /// Peer URLs told to others (`http://host:port`, `https://` with TLS).
    pub advertise_peer_urls: Vec<String>,
    /// Where the admin service is served; `None` turns it off.
    pub listen_admin: Option<SocketAddr>,
    /// Names by which this member may be asked over plain HTTP, besides those in its client URLs;
    /// empty: programs may use any, and `*` lets browsers do so as well.
    pub host_whitelist: Vec<String>,
    /// Origins whose web pages may call this member, as browsers write them; `*` for all.
    pub cors: Vec<String>,
    /// Whether every gRPC call is timed, in a histogram for each method.
    pub extensive_metrics: bool,
    /// Where health and metrics are served in the clear, beside the client port; usually nowhere.
    pub listen_metrics: Vec<SocketAddr>,
    /// The same with the TLS of the client port.
    pub listen_metrics_tls: Vec<SocketAddr>,
    /// A request that takes longer is logged, ms.
    pub slow_request_ms: u64,
    /// The same for a round of applying.
    pub slow_apply_ms: u64,
    /// Whether calls are traced.
    pub tracing: Option<Tracing>,
    /// TLS of each port.
    pub tls: TlsSettings,
    /// How an empty directory becomes a member.
    pub start: Start,
    /// If any: it replaces the list of a static start.
    pub discovery: Option<Discovery>,
    /// When the state is compared with that of the other members.
    pub comparison: Comparing,
    /// Which life of the cluster this node is to take part in: a directory of an earlier one stays
    /// out. 0: that of its directory.
    pub epoch: u64,
    /// Whether this member goes on alone with its data, in the next epoch.
    pub force_new_cluster: bool,
    /// Whether a full quota raises NOSPACE, which stays until somebody disarms it. Without that,
    /// writes go on as soon as there is room.
    pub quota_alarm: bool,
    /// Interval between heartbeats of a leader, ms.
    pub heartbeat_ms: u64,
    /// Base of the election timeout, ms; at least five heartbeats.
    pub election_ms: u64,
    /// Entries kept behind the applied index for followers that lag.
    pub snapshot_catchup_entries: u64,
    /// What may change while the node runs, as it is without a file.
    pub hot: HotSettings,
    /// File of such settings, which win over `hot` and are read again when they change.
    pub settings_file: Option<PathBuf>,
    /// Largest encoded request, bytes; more than [`REQUEST_BYTES_MAX`] counts as that.
    pub max_request_bytes: usize,
    /// Most operations in one branch of a transaction.
    pub max_txn_ops: usize,
    /// How often a quiet watcher that asks for it is told the revision, ms.
    pub watch_progress_ms: u64,
    /// Whether etcd's API is served as JSON under `/v3/`.
    pub gateway: bool,
    /// Cost of hashing a password: each step doubles it.
    pub bcrypt_cost: u32,
    /// Whether the common name of a client certificate authenticates the user of that name.
    pub certificates_are_users: bool,
    /// What a user gets for a password.
    pub tokens: Tokens,
    /// How long a simple token lasts without being used, ms.
    pub token_ttl_ms: u64,
    /// Most concurrent HTTP/2 streams of one connection.
    pub max_concurrent_streams: u32,
    /// Whether the history says by whom each revision was made that this member has taken in.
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
    /// A managed node with etcd's defaults on ephemeral loopback ports: for embedding and tests.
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

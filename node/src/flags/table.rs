//! The table of all flags: name, default, type, level of support and help text.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    /// `true` or `false`; no value means `true`.
    Bool,
    Number,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Served,
    /// The flag has no effect here. It is accepted with a warning, because ignoring it is harmless.
    Accepted,
    /// The flag is not supported yet, and ignoring it would change behavior that users rely on. It
    /// is rejected unless it is left at the default.
    NotServed,
    /// A flag that etcd 3.7 has removed, such as `--proxy`. It is rejected unless it has its
    /// default value. Its environment variable and config key are ignored, as in etcd.
    Removed,
}

#[derive(Clone, Copy, Debug)]
pub struct Flag {
    pub name: &'static str,
    pub default: &'static str,
    pub kind: Kind,
    pub mark: Mark,
    pub help: &'static str,
}

use Kind::{Bool, Number, Text};
use Mark::{Accepted, NotServed, Removed, Served};

const fn flag(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    mark: Mark,
    help: &'static str,
) -> Flag {
    Flag {
        name,
        default,
        kind,
        mark,
        help,
    }
}

/// Every flag that is known, in the order of `--help`.
pub fn flags() -> impl Iterator<Item = &'static Flag> {
    GROUPS.into_iter().flat_map(|(_, flags)| flags)
}

/// Finds a flag. Releases of etcd up to 3.6 spell some names with the prefix `experimental-`.
/// `--node-id` is another name for `--id`.
pub fn lookup(name: &str) -> Option<&'static Flag> {
    let name = match name.strip_prefix("experimental-").unwrap_or(name) {
        "node-id" => "id",
        name => name,
    };
    flags().find(|flag| flag.name == name)
}

/// The sections of `--help`. It leaves out those whose flags have no effect.
pub const GROUPS: [(&str, &[Flag]); 16] = [
    ("Member", MEMBER),
    ("Cluster", CLUSTER),
    ("Storage", STORAGE),
    ("Continuous backup", BACKUP),
    ("TLS for clients", CLIENT_TLS),
    ("TLS between members", PEER_TLS),
    ("TLS for all ports", OTHER_TLS),
    ("Authentication", AUTH),
    ("HTTP and the console", HTTP),
    ("Timing and limits", LIMITS),
    ("Logs, metrics and traces", LOGS),
    ("Live switch from etcd", SWITCH),
    ("Admin service, for the operator", ADMIN),
    ("Short form, for local experiments", SHORT_FORM),
    ("Internals of etcd", ETCD_INTERNALS),
    ("Discovery", DISCOVERY),
];

#[rustfmt::skip]
const MEMBER: &[Flag] = &[
    flag("name", "default", Text, Served, "name of this member"),
    flag("data-dir", "", Text, Served, "path to the data directory (default: ${name}.etcd)"),
    flag("wal-dir", "", Text, Served, "separate directory for the write-ahead log"),
    flag("listen-peer-urls", "http://localhost:2380", Text, Served,
        "URLs to listen on for peer traffic"),
    flag("listen-client-urls", "http://localhost:2379", Text, Served,
        "URLs to listen on for client traffic: http, https, unix or unixs"),
    flag("listen-client-http-urls", "", Text, Served,
        "URLs that serve the HTTP API and JSON gateway; --listen-client-urls then serves only \
         gRPC"),
    flag("initial-advertise-peer-urls", "", Text, Served,
        "peer URLs to advertise to the other members"),
    flag("advertise-client-urls", "", Text, Served, "client URLs to advertise to clients"),
    flag("listen-metrics-urls", "", Text, Served,
        "URLs that serve only health and metrics; https uses the client port's TLS settings"),
    flag("socket-reuse-port", "false", Bool, Served, "let other processes listen on the same ports"),
    flag("config-file", "", Text, Served,
        "YAML or JSON file whose keys are these flags without the leading dashes; if set, all other \
         flags and environment variables are ignored"),
    flag("settings-file", "", Text, Served,
        "file of name=value lines that override flags and are reloaded on change (log-level, \
         quota-backend-bytes, auto-compaction-mode, auto-compaction-retention, client-plaintext, \
         await-auth, console)"),
];

#[rustfmt::skip]
const CLUSTER: &[Flag] = &[
    flag("initial-cluster", "", Text, Served,
        "initial members, as comma-separated name=peer-url pairs"),
    flag("initial-cluster-state", "new", Text, Served,
        "new to bootstrap a cluster, or existing to join one"),
    flag("initial-cluster-token", "etcd-cluster", Text, Served,
        "token that distinguishes this cluster from others at bootstrap"),
    flag("discovery-srv", "", Text, Served,
        "domain whose SRV records list the initial members; replaces --initial-cluster"),
    flag("discovery-srv-name", "", Text, Served, "suffix of the SRV service name"),
    flag("strict-reconfig-check", "true", Bool, Served,
        "reject membership changes that could cause quorum loss"),
    flag("max-learners", "1", Number, Served, "maximum number of learners"),
    flag("force-new-cluster", "false", Bool, Served,
        "recover from quorum loss as a one-member cluster with this data; set for one start only"),
    flag("rollback-window", "24h0m0s", Text, Served,
        "delay between upgrading the last member and raising the feature level, which prevents \
         rollback"),
    flag("max-feature-level", "", Number, Served,
        "keep the cluster at or below this feature level, so that it can be rolled back"),
    flag("feature-gates", "", Text, Served,
        "etcd feature gates, as Name=true,…; InitialCorruptCheck and CompactHashCheck have an \
         effect"),
];

#[rustfmt::skip]
const STORAGE: &[Flag] = &[
    flag("quota-backend-bytes", "0", Number, Served,
        "storage quota, such as 8Gi; 0 means 2 GiB, and a negative value disables the quota"),
    flag("quota-alarm", "", Bool, Served,
        "when the quota is exceeded, reject writes until `alarm disarm` (default: true, unless \
         --managed)"),
    flag("auto-compaction-mode", "periodic", Text, Served,
        "unit of the retention: periodic (time) or revision"),
    flag("auto-compaction-retention", "0", Text, Served,
        "history to keep: 30m, 24 (hours), or a number of revisions; 0 disables auto-compaction"),
    flag("history-authors", "true", Bool, Served,
        "record the author of each write through this member: user or certificate name, and \
         address"),
    flag("snapshot-format", "", Text, Served,
        "the format that `etcdctl snapshot save` receives: etcd or quorate (default: etcd if the \
         binary is named etcd)"),
    flag("initial-corrupt-check", "false", Bool, Served,
        "compare state with the other members at startup, which is always done"),
    flag("corrupt-check-time", "0s", Text, Served,
        "longest interval between corruption checks, which always run twice per election timeout"),
    flag("compact-hash-check-enabled", "false", Bool, Served,
        "run a corruption check at least every --compact-hash-check-time"),
    flag("compact-hash-check-time", "1m0s", Text, Served,
        "interval for --compact-hash-check-enabled"),
];

#[rustfmt::skip]
const BACKUP: &[Flag] = &[
    flag("backup-url", "", Text, Served,
        "archive for continuous backup: s3://, gs://, az://, or file:// on a volume that all \
         members share"),
    flag("backup-endpoint", "", Text, Served,
        "URL of a compatible server, instead of the cloud provider's"),
    flag("backup-region", "", Text, Served, "S3 region (default: us-east-1)"),
    flag("backup-ca-file", "", Text, Served,
        "CA that verifies the bucket's server, in addition to the system's"),
    flag("backup-credentials", "", Text, Served,
        "file of NAME=VALUE lines, or directory with one file per name; reloaded on change"),
    flag("backup-ambient-credentials", "false", Bool, Served,
        "use the credentials of the environment, such as a workload identity"),
    flag("backup-key-file", "", Text, Served,
        "encryption keys, one per line; the first encrypts; reloaded on change"),
    flag("backup-interval", "5s", Text, Served, "time between uploads, 1s to 1h"),
    flag("backup-retention", "7d", Text, Served,
        "how far back the archive reaches, at least 1h; 0 deletes nothing"),
];

#[rustfmt::skip]
const CLIENT_TLS: &[Flag] = &[
    flag("cert-file", "", Text, Served,
        "PEM certificate for the client port; requires https:// listen URLs"),
    flag("key-file", "", Text, Served, "private key for --cert-file"),
    flag("trusted-ca-file", "", Text, Served,
        "CA that verifies client certificates; if set, clients must present one"),
    flag("client-cert-auth", "false", Bool, Served,
        "require a client certificate from --trusted-ca-file, and use its common name as the user"),
    flag("client-cert-optional", "false", Bool, Served,
        "like --client-cert-auth, but also accept clients without a certificate"),
    flag("client-crl-file", "", Text, Served, "certificate revocation list for clients"),
    flag("client-cert-allowed-hostname", "", Text, Served,
        "accept only client certificates that are issued for one of these host names"),
    flag("client-plaintext", "false", Bool, Served,
        "also accept clients without TLS or a certificate on the same port, while they migrate to \
         TLS"),
];

#[rustfmt::skip]
const PEER_TLS: &[Flag] = &[
    flag("peer-cert-file", "", Text, Served,
        "PEM certificate for the peer port; requires https:// peer URLs"),
    flag("peer-key-file", "", Text, Served, "private key for --peer-cert-file"),
    flag("peer-trusted-ca-file", "", Text, Served, "CA that verifies peer certificates"),
    flag("peer-client-cert-auth", "false", Bool, Served,
        "require peer certificates; always enabled with --peer-trusted-ca-file"),
    flag("peer-crl-file", "", Text, Served, "certificate revocation list for peers"),
    flag("peer-client-cert-file", "", Text, Served,
        "certificate for outgoing peer connections; set it on all members or none"),
    flag("peer-client-key-file", "", Text, Served, "private key for --peer-client-cert-file"),
    flag("peer-cert-allowed-cn", "", Text, Served,
        "required common name of peer certificates; set it if clients use the same CA"),
    flag("peer-cert-allowed-hostname", "", Text, Served,
        "accept only peer certificates that are issued for one of these host names"),
];

#[rustfmt::skip]
const OTHER_TLS: &[Flag] = &[
    flag("tls-min-version", "TLS1.2", Text, Served, "minimum TLS version: TLS1.2 or TLS1.3"),
    flag("tls-max-version", "", Text, Served, "maximum TLS version: TLS1.2 or TLS1.3"),
    flag("cipher-suites", "", Text, Served,
        "comma-separated TLS 1.2 cipher suites (default: all secure suites)"),
    flag("auto-tls", "false", Bool, Served,
        "without --cert-file, serve clients with a self-signed certificate, generated at every \
         start"),
    flag("peer-auto-tls", "false", Bool, Served,
        "like --auto-tls, for the peer port; peers are not authenticated"),
    flag("self-signed-cert-validity", "1", Number, Served,
        "validity of self-signed certificates, in years"),
];

#[rustfmt::skip]
const AUTH: &[Flag] = &[
    flag("auth-token", "simple", Text, Served,
        "token type: simple, jwt,sign-method=ES256,priv-key=FILE[,pub-key=FILE][,ttl=5m], or empty \
         to disable tokens"),
    flag("auth-token-ttl", "300", Number, Served,
        "seconds after which an unused simple token expires"),
    flag("bcrypt-cost", "10", Number, Served, "bcrypt cost for password hashes, 4 to 31"),
    flag("await-auth", "false", Bool, Served,
        "in a new cluster, reject client requests until auth is enabled through the admin service"),
];

#[rustfmt::skip]
const HTTP: &[Flag] = &[
    flag("console", "on", Text, Served, "web console at /console/: off, read-only or on"),
    flag("enable-grpc-gateway", "true", Bool, Served, "serve the API as JSON under /v3/"),
    flag("host-whitelist", "", Text, Served,
        "Host headers accepted over plain HTTP, in addition to the advertised hosts; * accepts any \
         (default: only browsers are restricted)"),
    flag("cors", "", Text, Served,
        "comma-separated origins allowed to make cross-origin requests; * allows all (default: \
         none)"),
];

#[rustfmt::skip]
const LIMITS: &[Flag] = &[
    flag("heartbeat-interval", "100", Number, Served,
        "interval between the leader's heartbeats, in milliseconds"),
    flag("election-timeout", "1000", Number, Served, "election timeout, in milliseconds"),
    flag("snapshot-count", "10000", Number, Accepted,
        "the log is trimmed continuously; see --snapshot-catchup-entries"),
    flag("snapshot-catchup-entries", "5000", Number, Served,
        "number of log entries to keep for slow followers"),
    flag("memory-limit", "", Text, Served,
        "memory from which all budgets are derived, such as 2Gi; at least 128Mi (default: the \
         cgroup's limit, or the machine's memory)"),
    flag("disk-timeout", "1m0s", Text, Served,
        "exit when the disk has not completed a write for this long; at least 5s, or 0 to wait \
         forever"),
    flag("redirect-clients", "true", Bool, Served,
        "make clients use another member while this one is starting, behind or cut off"),
    flag("max-request-bytes", "1572864", Number, Served, "maximum size of a request, in bytes"),
    flag("max-txn-ops", "128", Number, Served, "maximum number of operations in a transaction"),
    flag("max-concurrent-streams", "4294967295", Number, Served,
        "maximum number of concurrent streams per client connection"),
    flag("grpc-keepalive-interval", "2h0m0s", Text, Served,
        "interval between keepalive pings to clients; 0s disables them"),
    flag("grpc-keepalive-timeout", "20s", Text, Served,
        "time to wait for a ping response before closing the connection"),
    flag("watch-progress-notify-interval", "10m0s", Text, Served,
        "interval between progress notifications to idle watchers that request them"),
];

#[rustfmt::skip]
const LOGS: &[Flag] = &[
    flag("metrics", "basic", Text, Served,
        "basic, or extensive to add the latency of each gRPC method"),
    flag("log-level", "info", Text, Served, "debug, info, warn or error"),
    flag("log-format", "", Text, Served,
        "json or console (default: json when run as etcd, otherwise console)"),
    flag("log-outputs", "default", Text, Served,
        "comma-separated log destinations: stderr, stdout or file paths"),
    flag("enable-log-rotation", "false", Bool, Served,
        "rotate log files when they reach their maximum size"),
    flag("log-rotation-config-json", "{}", Text, Served,
        "rotation settings: maxsize (MB, default 100), maxage (days), maxbackups, compress; a \
         maxage or maxbackups of 0 means no limit"),
    flag("warning-unary-request-duration", "300ms", Text, Served,
        "log a warning if a request takes longer than this"),
    flag("warning-apply-duration", "100ms", Text, Served,
        "log a warning if applying entries takes longer than this"),
    flag("enable-distributed-tracing", "false", Bool, Served,
        "export traces of gRPC calls over OTLP"),
    flag("distributed-tracing-address", "localhost:4317", Text, Served,
        "host:port of the OTLP collector"),
    flag("distributed-tracing-service-name", "etcd", Text, Served,
        "service.name of exported spans"),
    flag("distributed-tracing-instance-id", "", Text, Served,
        "service.instance.id of exported spans"),
    flag("distributed-tracing-sampling-rate", "0", Number, Served,
        "calls to sample per million, in addition to those that the client samples"),
    flag("logger", "zap", Text, Accepted, "etcd supports only zap"),
];

#[rustfmt::skip]
const SWITCH: &[Flag] = &[
    flag("switch-from", "", Text, Served,
        "client URLs of all members of the etcd to mirror, nearest first; clients pass through to \
         it until `quorate switch finish`"),
    flag("switch-cacert", "", Text, Served, "CA with which etcd's clients verify it"),
    flag("switch-cert", "", Text, Served, "client certificate for --switch-from"),
    flag("switch-key", "", Text, Served, "private key for --switch-cert"),
    flag("switch-user", "", Text, Served, "etcd user with the role root, if etcd has auth enabled"),
    flag("switch-password-file", "", Text, Served, "file with the password of --switch-user"),
];

#[rustfmt::skip]
const ADMIN: &[Flag] = &[
    flag("listen-admin", "", Text, Served, "host:port of the admin service (default: disabled)"),
    flag("managed", "false", Bool, Served,
        "wait for a Bootstrap or Join call to the admin service"),
    flag("epoch", "0", Number, Served,
        "cluster epoch; a member with data from an earlier epoch is fenced; 0 accepts any epoch"),
    flag("admin-cert-file", "", Text, Served,
        "PEM certificate for the admin port; required if --listen-admin is used with peer TLS"),
    flag("admin-key-file", "", Text, Served, "private key for --admin-cert-file"),
    flag("admin-trusted-ca-file", "", Text, Served,
        "CA that verifies the certificates of admin clients"),
    flag("admin-cert-allowed-cn", "", Text, Served,
        "required common name of admin clients; must be set if other clients use the same CA"),
];

#[rustfmt::skip]
const SHORT_FORM: &[Flag] = &[
    flag("id", "", Text, Served, "short form: name of this node, such as node1 (alias: --node-id)"),
    flag("port", "", Number, Served, "short form: client port; the peer port is 1000 higher"),
    flag("peers", "", Text, Served,
        "short form: host:port of the other nodes, comma-separated; or their numbers, if they run \
         on this machine with consecutive ports"),
    flag("host", "", Text, Served,
        "short form: host name that the other nodes use for this node (default: derived from \
         --peers)"),
];

#[rustfmt::skip]
const ETCD_INTERNALS: &[Flag] = &[
    flag("pre-vote", "true", Bool, Accepted, "always on"),
    flag("initial-election-tick-advance", "true", Bool, Accepted, ""),
    flag("max-snapshots", "5", Number, Accepted, ""),
    flag("max-wals", "5", Number, Accepted, ""),
    flag("backend-batch-interval", "0", Text, Accepted, ""),
    flag("backend-batch-limit", "0", Number, Accepted, ""),
    flag("backend-bbolt-freelist-type", "map", Text, Accepted, ""),
    flag("bootstrap-defrag-threshold-megabytes", "0", Number, Accepted, ""),
    flag("compaction-batch-limit", "1000", Number, Accepted, ""),
    flag("compaction-sleep-interval", "10ms", Text, Accepted, ""),
    flag("raft-read-timeout", "5s", Text, Accepted, ""),
    flag("raft-write-timeout", "5s", Text, Accepted, ""),
    flag("grpc-keepalive-min-time", "5s", Text, Accepted,
        "clients are never disconnected for frequent pings"),
    flag("socket-reuse-address", "false", Bool, Accepted, "always on"),
    flag("unsafe-no-fsync", "false", Bool, Accepted, "fsync is never skipped"),
    flag("memory-mlock", "false", Bool, Accepted, ""),
    flag("enable-pprof", "false", Bool, Accepted, ""),
    flag("v2-deprecation", "", Text, Accepted, ""),
    flag("downgrade-check-time", "5s", Text, Accepted, ""),
    flag("client-cert-file", "", Text, Accepted,
        "the gateway runs in process and needs no client certificate"),
    flag("client-key-file", "", Text, Accepted, ""),
    flag("peer-skip-client-san-verification", "false", Bool, Accepted,
        "peers are verified by CA, not by address"),
    flag("enable-lease-checkpoint", "false", Bool, Accepted, "always on"),
    flag("enable-lease-checkpoint-persist", "false", Bool, Accepted, "always on"),
    flag("stop-grpc-service-on-defrag", "false", Bool, Accepted, ""),
    flag("txn-mode-write-with-shared-buffer", "true", Bool, Accepted, ""),
    flag("discovery-fallback", "proxy", Text, Accepted, ""),
    flag("discovery-dial-timeout", "2s", Text, Accepted, ""),
    flag("discovery-request-timeout", "5s", Text, Accepted, ""),
    flag("discovery-keepalive-time", "2s", Text, Accepted, ""),
    flag("discovery-keepalive-timeout", "6s", Text, Accepted, ""),
    flag("discovery-insecure-transport", "true", Bool, Accepted, ""),
    flag("discovery-insecure-skip-tls-verify", "false", Bool, Accepted, ""),
    flag("proxy-failure-wait", "5000", Number, Accepted, ""),
    flag("proxy-refresh-interval", "30000", Number, Accepted, ""),
    flag("proxy-dial-timeout", "1000", Number, Accepted, ""),
    flag("proxy-write-timeout", "5000", Number, Accepted, ""),
    flag("proxy-read-timeout", "0", Number, Accepted, ""),
    flag("discovery-cert", "", Text, Accepted, ""),
    flag("discovery-key", "", Text, Accepted, ""),
    flag("discovery-cacert", "", Text, Accepted, ""),
    flag("discovery-user", "", Text, Accepted, ""),
    flag("discovery-password", "", Text, Accepted, ""),
    flag("discovery-proxy", "", Text, Accepted, ""),
    flag("enable-v2", "false", Bool, Accepted, ""),
    flag("enable-v2v3", "", Text, Accepted, ""),
    flag("log-package-levels", "", Text, Accepted, ""),
    flag("debug", "false", Bool, Accepted, ""),
    flag("wait-cluster-ready-timeout", "5s", Text, Accepted, ""),
    flag("next-cluster-version-compatible", "false", Bool, Accepted, ""),
    flag("set-member-localaddr", "false", Bool, Accepted, ""),
];

/// Ignoring these flags would start a one-member cluster instead of joining an existing one.
#[rustfmt::skip]
const DISCOVERY: &[Flag] = &[
    flag("proxy", "off", Text, Removed, ""),
    flag("discovery", "", Text, Removed, ""),
    flag("discovery-endpoints", "", Text, NotServed, ""),
    flag("discovery-token", "", Text, NotServed, ""),
];

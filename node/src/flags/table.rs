//! Every flag, as data: its name, default, kind, and what this server does with it.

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
    /// It has no meaning here: accepted with a warning, because nothing is lost without it.
    Accepted,
    /// It would change what users rely on and is not served yet: refused unless it is left at the
    /// default.
    NotServed,
    /// etcd 3.7 no longer has it, and it changed the role of the process. The flag is rejected
    /// unless it is left at the default. The variable and the config key are ignored, as in etcd.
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
pub fn flags() -> &'static [Flag] {
    FLAGS
}

/// Finds a flag. Releases of etcd up to 3.6 spell some names with the prefix `experimental-`.
pub fn lookup(name: &str) -> Option<&'static Flag> {
    let name = name.strip_prefix("experimental-").unwrap_or(name);
    FLAGS.iter().find(|flag| flag.name == name)
}

#[rustfmt::skip]
const FLAGS: &[Flag] = &[
    // Trying it out: the short form.
    flag("id", "", Text, Served, "short form: name of this node, for instance node1"),
    flag("port", "", Number, Served, "short form: client port; the peer port is 1000 higher"),
    flag("peers", "", Text, Served, "short form: host:port of the other nodes, comma-separated"),
    flag("host", "", Text, Served,
        "short form: this host as the other nodes list it (default: derived from --peers)"),
    // Member.
    flag("name", "default", Text, Served, "name of this member"),
    flag("data-dir", "", Text, Served, "directory of all data (default: ${name}.etcd)"),
    flag("wal-dir", "", Text, Served, "directory of the write-ahead log, if it is to lie elsewhere"),
    flag("listen-peer-urls", "http://localhost:2380", Text, Served, "where peers are served"),
    flag("listen-client-urls", "http://localhost:2379", Text, Served,
        "where clients are served: http, https, unix or unixs"),
    flag("listen-client-http-urls", "", Text, Served,
        "where plain HTTP and the gateway are served, instead of beside gRPC"),
    flag("initial-advertise-peer-urls", "", Text, Served, "peer URLs told to the other members"),
    flag("advertise-client-urls", "", Text, Served, "client URLs told to clients"),
    flag("listen-metrics-urls", "", Text, Served,
        "health and metrics, and nothing else; https has the TLS of the client port"),
    flag("socket-reuse-port", "false", Bool, Served, "let other processes listen on the same ports"),
    flag("listen-admin", "", Text, Served, "host:port of the admin service (off unless given)"),
    flag("managed", "false", Bool, Served, "wait for Bootstrap or Join through the admin service"),
    flag("await-auth", "false", Bool, Served,
        "a new cluster serves no client until auth is enabled through the admin service"),
    flag("epoch", "0", Number, Served,
        "epoch of the cluster; data of an earlier one stays out (0: any)"),
    flag("force-new-cluster", "false", Bool, Served,
        "go on alone with this data, when the other members are lost for good; for one start"),
    flag("config-file", "", Text, Served,
        "YAML or JSON with these flags; all other flags and variables are then ignored"),
    flag("settings-file", "", Text, Served,
        "file of name=value that wins over flags and is read again when it changes (log-level, \
         quota-backend-bytes, auto-compaction-mode, auto-compaction-retention, client-plaintext, \
         await-auth, console)"),
    flag("console", "on", Text, Served, "the web console at /console/: off, read-only or on"),
    flag("host-whitelist", "", Text, Served,
        "only names, besides the advertised ones, to be asked by over plain HTTP; * for any \
         (default: any for programs, none for web pages)"),
    flag("cors", "", Text, Served,
        "origins whose web pages may call this member, comma-separated; * for all (default: none)"),
    // TLS of clients.
    flag("cert-file", "", Text, Served,
        "certificate of the client port, PEM; needs https:// listen URLs"),
    flag("key-file", "", Text, Served, "its private key"),
    flag("trusted-ca-file", "", Text, Served, "CA of clients; each must then show a certificate"),
    flag("client-cert-auth", "false", Bool, Served,
        "clients must show a certificate of --trusted-ca-file, and its common name is their user"),
    flag("client-cert-optional", "false", Bool, Served, "the same, but clients may also show none"),
    flag("client-crl-file", "", Text, Served, "revoked client certificates"),
    flag("client-cert-allowed-hostname", "", Text, Served,
        "names of which a client's certificate must have one"),
    flag("client-plaintext", "false", Bool, Served,
        "serve clients without TLS, and without a certificate, on the same port; for the time in \
         which clients change over"),
    // TLS between members, always mutual.
    flag("peer-cert-file", "", Text, Served,
        "certificate of the peer port; needs https:// peer URLs"),
    flag("peer-key-file", "", Text, Served, "its private key"),
    flag("peer-trusted-ca-file", "", Text, Served, "CA of all members"),
    flag("peer-client-cert-auth", "false", Bool, Served, "always on with --peer-trusted-ca-file"),
    flag("peer-crl-file", "", Text, Served, "revoked member certificates"),
    flag("peer-client-cert-file", "", Text, Served,
        "certificate to dial members with; for all members or none"),
    flag("peer-client-key-file", "", Text, Served, "its private key"),
    flag("peer-cert-allowed-cn", "", Text, Served,
        "common name that members must have; to be given where clients have the same CA"),
    flag("peer-cert-allowed-hostname", "", Text, Served,
        "names of which a member's certificate must have one"),
    // TLS of the admin service, always mutual.
    flag("admin-cert-file", "", Text, Served,
        "certificate of the admin port; required with --peer-cert-file"),
    flag("admin-key-file", "", Text, Served, "its private key"),
    flag("admin-trusted-ca-file", "", Text, Served, "CA of those who may use the admin service"),
    flag("admin-cert-allowed-cn", "", Text, Served,
        "common name that callers of the admin service must have; required where clients have the same CA"),
    // TLS that nobody can verify.
    flag("auto-tls", "false", Bool, Served,
        "without --cert-file, show clients a certificate that is made at every start"),
    flag("peer-auto-tls", "false", Bool, Served,
        "the same between members, who then believe anybody"),
    flag("self-signed-cert-validity", "1", Number, Served, "years that these certificates last"),
    // TLS of all ports.
    flag("tls-min-version", "TLS1.2", Text, Served, "oldest version spoken: TLS1.2 or TLS1.3"),
    flag("tls-max-version", "", Text, Served, "newest version spoken: TLS1.2 or TLS1.3"),
    flag("cipher-suites", "", Text, Served,
        "suites of TLS 1.2, comma-separated (default: all that are secure)"),
    // Cluster.
    flag("initial-cluster", "", Text, Served, "name=peer-url of every first member"),
    flag("initial-cluster-state", "new", Text, Served, "new or existing"),
    flag("initial-cluster-token", "etcd-cluster", Text, Served, "tells clusters apart"),
    flag("discovery-srv", "", Text, Served,
        "domain whose SRV records list the first members, instead of --initial-cluster"),
    flag("discovery-srv-name", "", Text, Served, "suffix of the service's name in these records"),
    flag("initial-corrupt-check", "false", Bool, Served,
        "compare the state with that of the others after a start; who is outvoted raises CORRUPT"),
    flag("corrupt-check-time", "0s", Text, Served, "compare so often"),
    flag("compact-hash-check-enabled", "false", Bool, Served,
        "compare every --compact-hash-check-time"),
    flag("compact-hash-check-time", "1m0s", Text, Served, "see --compact-hash-check-enabled"),
    flag("strict-reconfig-check", "true", Bool, Served, "refuse changes that endanger the quorum"),
    flag("max-learners", "1", Number, Served, "most learners at any time"),
    flag("rollback-window", "24h0m0s", Text, Served,
        "how long after all members are upgraded the feature level rises, which ends rollbacks"),
    flag("max-feature-level", "", Number, Served,
        "keep the cluster at or below this feature level, so that it can be rolled back"),
    flag("history-authors", "true", Bool, Served,
        "note in the history who writes through this member: name in the certificate, address"),
    // Timing and limits.
    flag("heartbeat-interval", "100", Number, Served, "heartbeat of a leader, ms"),
    flag("election-timeout", "1000", Number, Served, "election timeout, ms"),
    flag("snapshot-count", "10000", Number, Accepted,
        "the log is trimmed all the time: see --snapshot-catchup-entries"),
    flag("snapshot-catchup-entries", "5000", Number, Served, "entries kept for slow followers"),
    flag("quota-backend-bytes", "0", Number, Served,
        "most stored bytes in use, such as 8Gi; 0: 2 GiB, negative: none"),
    flag("quota-alarm", "", Bool, Served,
        "a full quota stops writes until `alarm disarm` (default: true, unless --managed)"),
    flag("auto-compaction-mode", "periodic", Text, Served,
        "what the retention counts: periodic (time) or revision"),
    flag("auto-compaction-retention", "0", Text, Served,
        "history to keep: 30m, 24 (hours), or a number of revisions; 0: all"),
    flag("max-request-bytes", "1572864", Number, Served, "largest request, bytes"),
    flag("max-txn-ops", "128", Number, Served, "most operations in a transaction"),
    flag("max-concurrent-streams", "4294967295", Number, Served, "streams of one connection"),
    flag("grpc-keepalive-interval", "2h0m0s", Text, Served, "how often clients are pinged; 0s: never"),
    flag("grpc-keepalive-timeout", "20s", Text, Served, "how long they may take to answer"),
    // Logs and traces.
    flag("log-level", "info", Text, Served, "debug, info, warn or error"),
    flag("log-format", "", Text, Served, "json or console (default: json as etcd, else console)"),
    flag("log-outputs", "default", Text, Served, "stderr, stdout and files, comma-separated"),
    flag("enable-log-rotation", "false", Bool, Served, "begin a new log file when one is full"),
    flag("log-rotation-config-json", "{}", Text, Served,
        "maxsize (MB, 100), maxage (days), maxbackups, compress; 0: keep all"),
    flag("warning-unary-request-duration", "300ms", Text, Served, "log requests that take longer"),
    flag("warning-apply-duration", "100ms", Text, Served, "log applying that takes longer"),
    flag("enable-distributed-tracing", "false", Bool, Served, "send spans of gRPC calls by OTLP"),
    flag("distributed-tracing-address", "localhost:4317", Text, Served, "where to"),
    flag("distributed-tracing-service-name", "etcd", Text, Served, "their service.name"),
    flag("distributed-tracing-instance-id", "", Text, Served, "their service.instance.id"),
    flag("distributed-tracing-sampling-rate", "0", Number, Served,
        "calls in a million that are traced although their client does not ask for it"),
    flag("logger", "zap", Text, Accepted, "zap is the only name etcd knows"),
    // etcd's tuning of parts that do not exist here.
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
    flag("grpc-keepalive-min-time", "5s", Text, Accepted, "pings are never punished"),
    flag("socket-reuse-address", "false", Bool, Accepted, "always on"),
    flag("unsafe-no-fsync", "false", Bool, Accepted, "no sync is ever left out"),
    flag("memory-mlock", "false", Bool, Accepted, ""),
    flag("enable-pprof", "false", Bool, Accepted, ""),
    flag("v2-deprecation", "", Text, Accepted, ""),
    flag("downgrade-check-time", "5s", Text, Accepted, ""),
    flag("watch-progress-notify-interval", "10m0s", Text, Served,
        "how often quiet watchers that ask for it are told the revision"),
    flag("bcrypt-cost", "10", Number, Served, "cost of hashing a password, 4 to 31"),
    flag("feature-gates", "", Text, Served,
        "etcd's gates, as Name=true,…; InitialCorruptCheck and CompactHashCheck switch something"),
    flag("auth-token", "simple", Text, Served,
        "simple, jwt,sign-method=ES256,priv-key=FILE[,pub-key=FILE][,ttl=5m], or empty for none"),
    flag("auth-token-ttl", "300", Number, Served, "seconds that a token lasts without being used"),
    flag("enable-grpc-gateway", "true", Bool, Served, "serve the API as JSON under /v3/"),
    flag("metrics", "basic", Text, Served, "basic, or extensive: also the time of every gRPC method"),
    flag("client-cert-file", "", Text, Accepted, "requests over HTTP do not leave the process"),
    flag("client-key-file", "", Text, Accepted, ""),
    flag("peer-skip-client-san-verification", "false", Bool, Accepted,
        "callers are known by CA, not by address"),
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
    // Ignoring these would start a cluster of one where the user expects to join another.
    flag("proxy", "off", Text, Removed, ""),
    flag("discovery", "", Text, Removed, ""),
    flag("discovery-endpoints", "", Text, NotServed, ""),
    flag("discovery-token", "", Text, NotServed, ""),
];

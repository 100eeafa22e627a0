//! The `KvCluster` and `KvKeyspace` resources: their types and their schemas.
//!
//! This module makes no decisions. `validate` converts the spec into `Desired`, and `status` builds
//! the status. The types accept unknown fields when they are decoded, so that an object with a
//! newer schema cannot break a watch (H53). `manifest` checks manifest files against the schema
//! instead.
//!
//! Must not know: clients, plans.

mod access;
mod auth;
mod backup;
pub mod backup_rules;
mod backup_status;
mod keyspace;
mod operation;
mod reserved;
mod rules;
mod schema;
mod spec;
mod status;
mod switch;
mod workload;

pub use access::*;
pub use auth::*;
pub use backup::*;
pub use backup_status::*;
pub use keyspace::*;
pub use rules::{HOST_NAME, OWN_FOLDERS, TLS_OFF, TLS_ON};
pub use schema::*;
pub use spec::*;
pub use status::*;
pub use switch::*;
pub use workload::*;

pub const API_VERSION: &str = "quorate.dev/v1alpha1";
pub const KIND: &str = "KvCluster";
/// The finalizer that lets the operator delete volumes, or wait for keyspaces.
pub const FINALIZER: &str = "quorate.dev/cleanup";
/// Annotation: replace one member in place, `ordinal=<n>,id=<member id>`.
pub const ANNOTATION_REPLACE_MEMBER: &str = "quorate.dev/replace-member";
/// Annotation: abort the current operation. The value is that operation's ID.
pub const ANNOTATION_ABORT_OPERATION: &str = "quorate.dev/abort-operation";
/// Annotation: transfer leadership to the member with that ordinal, `to=<ordinal>,token=<any>`.
pub const ANNOTATION_TRANSFER_LEADER: &str = "quorate.dev/transfer-leader";
/// Annotation: recover from a lost quorum, `from=<ordinal>|auto,epoch=<n>[,force=true]`.
pub const ANNOTATION_RECOVER_QUORUM: &str = "quorate.dev/recover-quorum";
/// Annotation: start the cluster from copied volumes, `<status.copies.id>[,from=<ordinal>]`.
pub const ANNOTATION_ADOPT_COPIES: &str = "quorate.dev/adopt-copies";
/// Annotation: promote a standby without contacting the bucket. The value is the cluster's UUID.
pub const ANNOTATION_FORCE_PROMOTION: &str = "quorate.dev/force-promotion";
/// Annotation: if `true`, the cluster can be deleted for replacement although keyspaces use it.
pub const ANNOTATION_REPLACE_CLUSTER: &str = "quorate.dev/replace-cluster";
/// Annotation: restart all pods, one by one. The value is an RFC 3339 time.
pub const ANNOTATION_RESTARTED_AT: &str = "quorate.dev/restarted-at";
/// On a KvKeyspace, `true` lets a move give its target a revision of more than 14 digits.
pub const ANNOTATION_ALLOW_LONG_REVISIONS: &str = "quorate.dev/allow-long-revisions";
/// Annotation: renew a certificate or a CA, `leaf|ca,token=<any>[,grace=<duration>]`.
pub const ANNOTATION_ROTATE_CERTIFICATES: &str = "quorate.dev/rotate-certificates";
/// The prefix of the operator's labels and annotations.
pub const RESERVED_PREFIX: &str = "quorate.dev/";
/// The labels without `RESERVED_PREFIX` that the operator sets on every object.
pub const RESERVED_LABELS: [&str; 5] = [
    "app.kubernetes.io/component",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/name",
    "app.kubernetes.io/part-of",
];
/// The names of the operator's volumes in a member's pod.
pub const RESERVED_VOLUMES: [&str; 5] = [
    "data",
    "quorate-settings",
    "tls-admin",
    "tls-client",
    "tls-peer",
];
/// The name of the member's container.
pub const MEMBER_CONTAINER: &str = "quorate";
/// The suffixes of the Secrets that the operator names after a cluster.
pub const OWN_SECRETS: [&str; 5] = [
    "peer-ca",
    "peer-tls",
    "client-ca",
    "client-tls",
    "client-credentials",
];
/// Flags that every member has on its command line. They are allowed in `spec.config`, but not as
/// variables in `spec.env`.
pub const GIVEN_FLAGS: [&str; 2] = ["log-format", "managed"];
/// The `quorate node` flags that the operator sets itself, so `spec.config` must not.
pub const RESERVED_CONFIG: [&str; 27] = [
    "admin-cert-allowed-cn",
    "admin-cert-file",
    "admin-key-file",
    "admin-trusted-ca-file",
    "admin-url",
    "advertise-client-urls",
    "cert-file",
    "client-cert-auth",
    "client-cert-optional",
    "client-plaintext",
    "data-dir",
    "epoch",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "key-file",
    "listen-admin",
    "listen-client-urls",
    "listen-metrics-urls",
    "listen-peer-urls",
    "name",
    "peer-cert-allowed-cn",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "settings-file",
    "trusted-ca-file",
];
/// Node flags that have a dedicated spec field, each with the path of that field.
pub const CONFIG_WITH_FIELD: [(&str, &str); 14] = [
    ("auto-compaction-mode", "spec.autoCompaction.mode"),
    ("auto-compaction-retention", "spec.autoCompaction.retention"),
    ("backup-ambient-credentials", "spec.backup.credentials"),
    ("backup-ca-file", "spec.backup.caSecretName"),
    ("backup-credentials", "spec.backup.credentials"),
    ("backup-endpoint", "spec.backup.endpoint"),
    ("backup-interval", "spec.backup.interval"),
    ("backup-key-file", "spec.backup.encryption"),
    ("backup-region", "spec.backup.region"),
    ("backup-retention", "spec.backup.retention"),
    ("backup-url", "spec.backup.url"),
    ("console", "spec.console"),
    ("quota-backend-bytes", "spec.quotaBackendBytes"),
    ("switch-from", "spec.bootstrap.switch"),
];
/// The maximum length of a cluster name. A CronJob name is limited to 52 characters, and adds
/// `-verify` to the cluster name. A pod's revision label is limited to 63, and adds 18.
pub const NAME_LENGTH_MAX: usize = 45;
/// The maximum number of voters. Beyond it, the cost per write outweighs the added fault tolerance.
pub const REPLICAS_MAX: u32 = 7;
/// The smallest quota, in bytes. The first few writes would exhaust a smaller one.
pub const QUOTA_BYTES_MIN: i64 = 1 << 20;
/// The smallest volume, in bytes. It holds the initial log and history files, plus one more
/// segment.
pub const STORAGE_BYTES_MIN: u64 = 64 << 20;

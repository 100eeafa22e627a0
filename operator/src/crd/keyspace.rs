//! The `KvKeyspace` resource: the types of its `spec` and `status`, and its CEL rules.
//!
//! Must not know: how the spec is implemented.

#![expect(
    clippy::duplicated_attributes,
    reason = "printer columns repeat their type"
)]

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::ClientSecretSpec;
use super::rules::{CelRule, rule};
use super::spec::RetentionPolicy;
use super::status::ConditionStatus;
use crate::ids::UnixMs;

/// A keyspace: one tenant's store, with its own keys, leases and limits, in shared clusters.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "KvKeyspace",
    plural = "kvkeyspaces",
    singular = "kvkeyspace",
    shortname = "kvk",
    category = "all",
    category = "quorate",
    namespaced,
    doc = "A keyspace: one tenant's store, with its own keys, leases and limits, in shared clusters.",
    status = "KvKeyspaceStatus",
    derive = "PartialEq",
    printcolumn(name = "Status", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Clusters", type_ = "string", json_path = ".status.clusters"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.size"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct KvKeyspaceSpec {
    /// The parts of the keyspace, each in a different cluster. A partition can be added, but not
    /// removed.
    #[schemars(length(min = 1, max = 16))]
    pub partitions: Vec<PartitionSpec>,
    /// Rate limits, which each member enforces separately. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<RateLimits>,
    /// Copies of the Secret `<name>-credentials` in the formats that other tools expect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub client_secrets: Vec<ClientSecretSpec>,
    /// What happens to the keys when this resource is deleted: `Retain` or `Delete`. Its
    /// credentials stop working in both cases.
    #[serde(default = "retain")]
    pub when_deleted: RetentionPolicy,
    /// Reject the keyspace's clients, for example during a restore.
    #[serde(default)]
    pub suspend: bool,
    /// Take over keyspaces of this name that already exist in the clusters, with their keys. Their
    /// previous clients lose access. It also lets a partition switch to its restored copy in
    /// another cluster.
    #[serde(default)]
    pub adopt: bool,
    /// Raise this number to issue a new certificate, and to reject all earlier ones immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub credentials_revision: Option<u32>,
}

fn retain() -> RetentionPolicy {
    RetentionPolicy::Retain
}

/// The part of a keyspace that is stored in one cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PartitionSpec {
    /// Name of the partition. Its Service is `<keyspace>-<name>`.
    #[schemars(length(max = 17), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Name of a KvCluster in this namespace that sets `spec.tls.client.authoritySecretName`. A
    /// change moves the partition while it is in use.
    #[schemars(length(max = 45), regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster: String,
    /// Limit on the size of the current keys, values and leases, as in `512Mi`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quota_schema")]
    pub quota: Option<super::backup::NumberOrText>,
    /// Key prefixes to store in this partition. If any partition has prefixes, exactly one must
    /// have none, and it stores all other keys. A prefix that holds keys cannot change its
    /// partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 256)))]
    pub prefixes: Vec<String>,
    /// Kubernetes resources to store in this partition, as in `/events` or
    /// `coordination.k8s.io/leases`. This field only determines `status.apiServerFlags`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 16),
        inner(length(max = 128), regex(pattern = "^[-.a-z0-9]*/[a-z0-9]+$"))
    )]
    pub resources: Vec<String>,
}

fn quota_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"x-kubernetes-int-or-string": true, "maxLength": 16, "minimum": 1})
}

/// The rate limits of a keyspace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RateLimits {
    /// Requests per second. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub requests_per_second: Option<u64>,
    /// Bytes written per second, as in `256Ki`. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub write_bytes_per_second: Option<String>,
}

/// The state of a keyspace as last read.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct KvKeyspaceStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Reason of the condition `Ready`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Names of the clusters, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clusters: Option<String>,
    /// Size of all partitions, as in `1.2Mi`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// The partitions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<PartitionStatus>,
    /// The flags that make kube-apiserver store its resources in the partitions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(inner(length(max = 131_072)))]
    pub api_server_flags: Vec<String>,
    /// The CAs in the Secret `<name>-credentials`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<CredentialsStatus>,
    /// Conditions of the keyspace: `Ready`, `Moving`, `Reconciling` and `Stalled`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<ConditionStatus>,
}

/// The CAs that a keyspace's clients depend on, by their subjects.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CredentialsStatus {
    /// The CA of the certificate.
    pub issuer: String,
    /// The CA of the certificate before `issuerTime`. Clients may still use that certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_issuer: Option<String>,
    /// Time at which the CA of the certificate last changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_time: Option<UnixMs>,
    /// The CAs in `ca.crt`.
    #[schemars(length(max = 64))]
    pub trusted: Vec<String>,
    /// The CAs in `trusted` that were added at `addedTime`. Clients may not have loaded them yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub added: Vec<String>,
    /// Time at which `ca.crt` last gained a CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub added_time: Option<UnixMs>,
}

/// The state of one partition.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct PartitionStatus {
    /// Name of the partition.
    pub name: String,
    /// Name of the KvCluster that serves it.
    pub cluster: String,
    /// Name of the KvCluster that it is moving to. It is recorded before the move starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<String>,
    /// ID of the current move, which both clusters use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub move_id: Option<String>,
    /// The KvClusters that it has moved away from. The operator removes the copies there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub former_clusters: Vec<String>,
    /// Time at which its last move ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub move_time: Option<UnixMs>,
    /// The URL that clients connect to.
    pub endpoint: String,
    /// Whether the partition has existed in its cluster. The operator never creates it twice.
    pub created: bool,
    /// Number of keys.
    pub keys: u64,
    /// Bytes that count toward the quota.
    pub used_bytes: u64,
}

pub const KEYSPACE_NAME: &str = "metadata.name must start with a letter, and have at most 45 lowercase letters, digits and hyphens";
pub const OTHER_RESOURCES: &str =
    "one partition must have no resources, so that it stores all the others";
pub const PARTITIONS_STAY: &str = "a partition cannot be removed";
pub const CLUSTERS_DIFFER: &str = "each partition must be in a different cluster";
pub const NO_KAMAJI: &str =
    "the format Kamaji contains the key of the CA, which would give access to every keyspace";

pub(super) const KEYSPACE_RULES: &[CelRule] = &[
    rule(
        &["spec"],
        "!has(oldSelf.credentialsRevision) || has(self.credentialsRevision) && self.credentialsRevision >= oldSelf.credentialsRevision",
        "credentialsRevision cannot be lowered or removed, because earlier certificates would work again",
    ),
    rule(
        &[],
        "oldSelf.hasValue() || self.metadata.name.matches('^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$')",
        KEYSPACE_NAME,
    ),
    rule(
        &["spec", "partitions"],
        "oldSelf.all(old, self.exists(it, it.name == old.name))",
        PARTITIONS_STAY,
    ),
    rule(
        &["spec", "partitions"],
        "self.all(one, self.exists_one(it, it.cluster == one.cluster))",
        CLUSTERS_DIFFER,
    ),
    rule(
        &["spec", "partitions"],
        "self.exists(it, !has(it.resources) || size(it.resources) == 0)",
        OTHER_RESOURCES,
    ),
    rule(
        &["spec", "partitions"],
        "self.all(it, !has(it.prefixes) || size(it.prefixes) == 0) || self.exists_one(it, !has(it.prefixes) || size(it.prefixes) == 0)",
        "exactly one partition must have no prefixes, so that it stores all other keys",
    ),
    rule(
        &["spec", "partitions"],
        "self.all(it, !has(it.quota) || type(it.quota) == int || it.quota.matches('^[0-9]+([.][0-9]+)?([KMGT]i|[kMGT])?$'))",
        "quota must be a size, as in 512Mi or 2G",
    ),
    rule(
        &["spec", "limits", "writeBytesPerSecond"],
        "self.matches('^[0-9]+([.][0-9]+)?([KMGT]i|[kMGT])?$')",
        "must be a size, as in 256Ki or 1M",
    ),
    rule(
        &["spec", "clientSecrets"],
        "self.all(it, it.format != 'Kamaji')",
        NO_KAMAJI,
    ),
];

pub(super) const KEYSPACE_LIST_MAPS: &[(&[&str], &str)] = &[
    (&["spec", "clientSecrets"], "name"),
    (&["spec", "partitions"], "name"),
    (&["status", "conditions"], "type"),
    (&["status", "partitions"], "name"),
];

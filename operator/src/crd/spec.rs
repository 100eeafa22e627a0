//! The spec fields for size, version, storage and repair.
//!
//! Defaults are defined both in the schema (for the API server) and in serde (for local manifests).
//! A test compares the two.
//!
//! Must not know: how the spec is implemented.

#![expect(
    clippy::duplicated_attributes,
    reason = "printer columns repeat type and priority"
)]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Container, EnvVar, PodSecurityContext, ResourceRequirements, SecurityContext,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::{ClientSecretSpec, ConsoleMode, NetworkPolicySpec, ServiceSpec, TlsSpec};
use super::auth::AuthSpec;
use super::backup::{BackupSpec, RestoreSpec};
use super::status::KvClusterStatus;
use super::switch::SwitchSpec;
use super::workload::{
    DisruptionBudgetSpec, ExtraVolume, ImageSpec, PodMetadata, SchedulingSpec, UpdateSpec,
};

/// A Quorate cluster: a replicated key-value store that speaks the etcd v3 API.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "KvCluster",
    plural = "kvclusters",
    singular = "kvcluster",
    shortname = "kvc",
    category = "all",
    category = "quorate",
    namespaced,
    doc = "A Quorate cluster: a replicated key-value store that speaks the etcd v3 API.",
    status = "KvClusterStatus",
    derive = "PartialEq",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    selectable = ".spec.version",
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.ready"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader.pod"),
    printcolumn(name = "Quorum", type_ = "string", json_path = ".status.quorum.state"),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version.current"
    ),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Epoch",
        type_ = "integer",
        json_path = ".status.epoch",
        priority = 1
    ),
    printcolumn(
        name = "Operation",
        type_ = "string",
        json_path = ".status.operation.type",
        priority = 1
    ),
    printcolumn(
        name = "DB",
        type_ = "string",
        json_path = ".status.dbSize",
        priority = 1
    ),
    printcolumn(
        name = "Cluster-UUID",
        type_ = "string",
        json_path = ".status.clusterUUID",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
pub struct KvClusterSpec {
    /// Number of voting members, 1 to 7. An even number tolerates no more failures than the odd
    /// number below it.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 1, max = 7))]
    pub replicas: i32,
    /// Version of the members, `major.minor.patch`. It is also the tag of the image, unless
    /// `image` names another.
    #[serde(default = "default_version")]
    #[schemars(
        length(max = 64),
        regex(pattern = r"^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$")
    )]
    pub version: String,
    /// Container image of the members.
    #[serde(default)]
    pub image: ImageSpec,
    /// How the cluster is created. Exactly one field must be set. It has no effect once the
    /// cluster exists. Default: `new`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapSpec>,
    /// Volumes of the members.
    #[serde(default)]
    pub storage: StorageSpec,
    /// Compute resources of each member. If the whole field is omitted, a member requests 100m CPU
    /// and 256Mi memory, and has a limit of 1Gi memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// Scheduling of the members' pods.
    #[serde(default)]
    pub scheduling: SchedulingSpec,
    /// Labels and annotations added to the members' pods.
    #[serde(default)]
    pub pod_metadata: PodMetadata,
    /// Fields that replace those of the default pod security context, which meets the restricted
    /// Pod Security Standard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_security_context: Option<PodSecurityContext>,
    /// Fields that replace those of the default container security context, which meets the
    /// restricted Pod Security Standard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_security_context: Option<SecurityContext>,
    /// Leave `runAsUser`, `runAsGroup` and `fsGroup` unset, so that the platform assigns them. Set
    /// this on OpenShift. The platform must assign an `fsGroup`. Default: all three are 65532.
    #[serde(
        rename = "platformUserIDs",
        default,
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub platform_user_ids: bool,
    /// Containers that run to completion before the member starts. They can mount the volume
    /// `data` and those of `extraVolumes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub init_containers: Vec<Container>,
    /// Containers that run alongside the member. A member receives no client traffic while one of
    /// its sidecars is not ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub sidecars: Vec<Container>,
    /// Environment variables of the members' containers. `POD_NAME` and names that start with
    /// `QUORATE_` are reserved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub env: Vec<EnvVar>,
    /// Additional volumes of the members' pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub extra_volumes: Vec<ExtraVolume>,
    /// Seconds that a pod is given to hand over leadership and to shut down.
    #[serde(default = "default_grace")]
    #[schemars(range(min = 10, max = 600))]
    pub termination_grace_period_seconds: i64,
    /// Flags of `quorate node`, by name without leading dashes. Flags that the operator sets are
    /// refused. A change of `log-level` restarts no member; any other is a rolling update.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub config: BTreeMap<String, String>,
    /// Size of the stored data, in bytes, above which writes are refused with NOSPACE. Default,
    /// also for 0: a quarter of `spec.storage.size`, at most 2Gi. A change restarts no member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub quota_backend_bytes: Option<i64>,
    /// Compaction of old revisions. A change restarts no member.
    #[serde(default)]
    pub auto_compaction: AutoCompaction,
    /// TLS of the members' ports.
    #[serde(default)]
    pub tls: TlsSpec,
    /// Users and roles. The operator reverts changes that clients make to anything declared here.
    /// Default: clients manage authentication, and the operator changes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<AuthSpec>,
    /// The web console at `/console/` of the client port: `Enabled`, `ReadOnly` or `Disabled`. A
    /// change restarts no member.
    #[serde(default)]
    pub console: ConsoleMode,
    /// Copies of the Secret `<name>-client-credentials` in the formats that hosted control planes
    /// expect, updated when certificates are renewed. Needs `tls.client.mode: OperatorManaged`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub client_secrets: Vec<ClientSecretSpec>,
    /// The Service for clients, `<name>-client`.
    #[serde(default)]
    pub service: ServiceSpec,
    /// Rolling update of the members.
    #[serde(default)]
    pub update: UpdateSpec,
    /// Action when a member is lost: `Replace` replaces it with a new member that has the same
    /// ordinal, and `Report` only reports it.
    #[serde(default)]
    pub repair: RepairSpec,
    /// Recovery from a lost quorum. It is started by the annotation `quorate.dev/recover-quorum`.
    #[serde(default)]
    pub recovery: RecoverySpec,
    /// The PodDisruptionBudget of the members.
    #[serde(default)]
    pub pod_disruption_budget: DisruptionBudgetSpec,
    /// The NetworkPolicy of the members.
    #[serde(default)]
    pub network_policy: NetworkPolicySpec,
    /// Deprecated and ignored. The operator's chart installs the PodMonitor and the alerts for all
    /// clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitoring: Option<Unavailable>,
    /// Continuous backup to object storage. It is on if `url` is set. A change of any field but
    /// `verifySchedule` is a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,
    /// Suspend the operator for this cluster. It still updates the status, and deletes the cluster
    /// when its object is deleted.
    #[serde(default)]
    pub paused: bool,
    /// Stop all members and keep their volumes. A change of `replicas` waits until they run.
    #[serde(default)]
    pub hibernate: bool,
    /// DNS domain of the Kubernetes cluster, as in `cluster.local`. Immutable. Default: the domain
    /// of the operator when the cluster was created. Without one, addresses end in `.svc`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub cluster_domain: Option<String>,
    /// ServiceAccount of the members' pods. Its token is not mounted. Default: one is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub service_account_name: Option<String>,
}

fn default_replicas() -> i32 {
    3
}

/// The version this operator is released with.
fn default_version() -> String {
    env!("CARGO_PKG_VERSION").to_owned()
}

impl KvClusterSpec {
    /// Returns the requests and limits of the member's container. The API server must not store
    /// their default, because it would then be merged with the resources of a later manifest.
    pub fn resources(&self) -> ResourceRequirements {
        let quantities = |pairs: &[(&str, &str)]| {
            let quantity =
                |(name, size): &(&str, &str)| ((*name).to_owned(), Quantity((*size).to_owned()));
            Some(pairs.iter().map(quantity).collect())
        };

        self.resources
            .clone()
            .unwrap_or_else(|| ResourceRequirements {
                requests: quantities(&[("cpu", "100m"), ("memory", "256Mi")]),
                limits: quantities(&[("memory", "1Gi")]),
                claims: None,
            })
    }
}

fn default_grace() -> i64 {
    60
}

/// How the cluster is created.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapSpec {
    /// Create a new, empty cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new: Option<NewSpec>,
    /// Create the cluster from a backup, or run a standby. It can be corrected while
    /// `status.bootstrap.state` is `Pending`, and is ignored once the cluster exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreSpec>,
    /// Create the cluster from the retained volumes of a deleted one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt: Option<AdoptSpec>,
    /// Create the cluster as a mirror of a running etcd, and then take over its clients. Remove it
    /// after that, once etcd is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<SwitchSpec>,
}

/// A new, empty cluster. It has no fields.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct NewSpec {}

/// A section whose fields this version does not read.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct Unavailable {}

/// The volumes that a cluster is created from.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AdoptSpec {
    /// UUID of the deleted cluster. Data of any other cluster is rejected. Default: the UUID that
    /// is stored on the volumes.
    #[serde(
        rename = "clusterUUID",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(
        length(max = 36),
        regex(pattern = "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")
    )]
    pub cluster_uuid: Option<String>,
}

/// Volumes of the members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct StorageSpec {
    /// Size of each volume, as in `8Gi`, at least 64Mi. It can be increased, if the StorageClass
    /// allows it.
    #[schemars(length(max = 32))]
    pub size: String,
    /// Name of the StorageClass. If it changes, the operator replaces the members one at a time.
    /// Default: the default StorageClass; `""` disables dynamic provisioning.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// Access mode of the volumes: `ReadWriteOnce` or `ReadWriteOncePod`. Immutable.
    pub access_mode: AccessMode,
    /// Whether the volumes are kept (`Retain`) or deleted (`Delete`) when the cluster is deleted.
    pub when_deleted: RetentionPolicy,
    /// Whether the volume of a member is kept (`Retain`) or deleted (`Delete`) when the cluster is
    /// scaled down.
    pub when_scaled: RetentionPolicy,
    /// Labels added to the PVCs. The operator's own labels are reserved.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub labels: BTreeMap<String, String>,
    /// Annotations added to the PVCs. The prefix `quorate.dev/` is reserved.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub annotations: BTreeMap<String, String>,
}

impl Default for StorageSpec {
    fn default() -> StorageSpec {
        StorageSpec {
            size: "8Gi".to_owned(),
            storage_class_name: None,
            access_mode: AccessMode::default(),
            when_deleted: RetentionPolicy::Retain,
            when_scaled: RetentionPolicy::Delete,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
        }
    }
}

/// Access mode of a volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AccessMode {
    /// Pods of one node can mount it.
    #[default]
    ReadWriteOnce,
    /// One pod can mount it.
    ReadWriteOncePod,
}

/// Whether volumes are kept.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionPolicy {
    /// They are kept.
    Retain,
    /// They are deleted.
    Delete,
}

/// Compaction of old revisions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct AutoCompaction {
    /// Whether `retention` is a duration (`Periodic`) or a number of revisions (`Revision`).
    pub mode: AutoCompactionMode,
    /// How much history is kept, as in `1h` or `1000`. `0` keeps all of it.
    #[schemars(length(max = 32))]
    pub retention: String,
}

impl Default for AutoCompaction {
    fn default() -> AutoCompaction {
        AutoCompaction {
            mode: AutoCompactionMode::Periodic,
            retention: "1h".to_owned(),
        }
    }
}

/// Whether the retention is a duration or a number of revisions.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompactionMode {
    /// A duration.
    Periodic,
    /// A number of revisions.
    Revision,
}

/// Actions when a member is lost.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct RepairSpec {
    /// Action when a member's volume is deleted, is empty, or belongs to another member.
    pub lost_volume: RepairAction,
    /// Action when a member's volume is bound to a node that no longer exists.
    pub node_gone: RepairAction,
    /// Action when a member's container is in a crash loop.
    pub crash_loop: RepairAction,
    /// Number of consecutive crashes that count as a crash loop.
    #[schemars(range(min = 2, max = 100))]
    pub crash_loop_threshold: i32,
    /// How long a new member may take to catch up. After that it is removed and added again.
    #[schemars(
        length(max = 32),
        regex(pattern = r"^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$")
    )]
    pub learner_deadline: String,
    /// Deprecated and ignored. A member repairs damaged data from the other members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub corrupt_member: Option<RepairAction>,
}

impl Default for RepairSpec {
    fn default() -> RepairSpec {
        RepairSpec {
            lost_volume: RepairAction::Replace,
            node_gone: RepairAction::Report,
            crash_loop: RepairAction::Report,
            crash_loop_threshold: 5,
            learner_deadline: "15m".to_owned(),
            corrupt_member: None,
        }
    }
}

/// Action for one kind of member loss.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairAction {
    /// Replace the member by a new one with the same ordinal.
    Replace,
    /// Report it and leave the decision to the user.
    Report,
}

/// Recovery from a lost quorum.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoverySpec {
    /// How long the quorum must have been lost before a recovery is started.
    #[schemars(
        length(max = 32),
        regex(pattern = r"^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$")
    )]
    pub min_outage: String,
}

impl Default for RecoverySpec {
    fn default() -> RecoverySpec {
        RecoverySpec {
            min_outage: "5m".to_owned(),
        }
    }
}

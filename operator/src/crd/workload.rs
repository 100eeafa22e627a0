//! The spec fields for running members on Kubernetes: image, scheduling, updates and disruption
//! budget.
//!
//! The local platform ignores them.
//!
//! Must not know: how pods are rendered.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, Toleration, TopologySpreadConstraint, Volume};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The container image.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ImageSpec {
    /// Registry and repository, without tag.
    #[schemars(length(min = 1, max = 512))]
    pub repository: String,
    /// Tag of the image. Default: `spec.version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub tag: Option<String>,
    /// Digest of the image, as in `sha256:…`. It takes precedence over the tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub digest: Option<String>,
    /// When to pull the image: `IfNotPresent`, `Always` or `Never`.
    pub pull_policy: PullPolicy,
    /// Secrets with the credentials of the registry.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub pull_secrets: Vec<LocalSecret>,
}

impl Default for ImageSpec {
    fn default() -> ImageSpec {
        ImageSpec {
            repository: "quorate/quorate".to_owned(),
            tag: None,
            digest: None,
            pull_policy: PullPolicy::IfNotPresent,
            pull_secrets: Vec::new(),
        }
    }
}

/// When to pull the image.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullPolicy {
    /// If the node does not have it.
    IfNotPresent,
    /// Whenever a container starts.
    Always,
    /// Never.
    Never,
}

/// A Secret in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct LocalSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// An additional volume of the members' pods.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ExtraVolume {
    /// The volume.
    pub volume: Volume,
    /// Path at which the member's container mounts the volume. Default: only init containers and
    /// sidecars mount it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = "^(/[^/]+)+$"))]
    pub mount_path: Option<String>,
    /// Mount the volume read-only.
    #[serde(default)]
    pub read_only: bool,
}

/// Keep a pod pending rather than let the loss of one `Node` or `Zone` end the quorum. `Zone` needs
/// three zones. Default: members only prefer different nodes and zones.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// Each member has its own node.
    Node,
    /// Each member has its own node, and the members are spread evenly over at least three zones.
    Zone,
}

/// Scheduling of the members' pods.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct SchedulingSpec {
    /// Labels that a node must have.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the pods tolerate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// The failure that the placement of the members must tolerate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub require_spread: Option<Spread>,
    /// Affinity of the pods. Without a `podAntiAffinity`, members prefer different nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Spread of the pods. Default: members prefer different zones. A constraint without
    /// `labelSelector` selects the members of this cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// Priority class of the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub priority_class_name: Option<String>,
    /// Scheduler of the pods. Default: that of the Kubernetes cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub scheduler_name: Option<String>,
}

/// Labels and annotations added to the members' pods.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct PodMetadata {
    /// Labels. The operator's own labels are reserved.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub labels: BTreeMap<String, String>,
    /// Annotations. The prefix `quorate.dev/` is reserved.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub annotations: BTreeMap<String, String>,
}

/// Rolling update of the members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct UpdateSpec {
    /// Seconds that a restarted member must have been ready before the next one is restarted.
    #[schemars(range(min = 0, max = 3600))]
    pub min_ready_seconds: i32,
    /// How long a restarted member may take to be ready before the update is reported as stalled.
    #[schemars(
        length(max = 32),
        regex(pattern = r"^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$")
    )]
    pub progress_deadline: String,
    /// How outdated pods are restarted: by the operator, one at a time with the leader last
    /// (`RollingLeaderLast`), or only when you delete them (`Manual`).
    pub strategy: UpdateStrategy,
    /// Restart members when a new version of the operator renders their pods differently. By
    /// default, that waits for the next change of the spec.
    pub adopt_operator_changes: bool,
}

impl Default for UpdateSpec {
    fn default() -> UpdateSpec {
        UpdateSpec {
            min_ready_seconds: 10,
            progress_deadline: "10m".to_owned(),
            strategy: UpdateStrategy::RollingLeaderLast,
            adopt_operator_changes: false,
        }
    }
}

/// How outdated pods are restarted.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateStrategy {
    /// The operator restarts them one at a time, with the leader last.
    RollingLeaderLast,
    /// The user restarts them by deleting them.
    Manual,
}

/// The PodDisruptionBudget of the members.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct DisruptionBudgetSpec {
    /// Create a PodDisruptionBudget that keeps a quorum of members available. With one or two
    /// members, it blocks every eviction.
    pub enabled: bool,
    /// When a pod that is not ready may be evicted: while the budget is met (`IfHealthyBudget`), or
    /// always (`AlwaysAllow`).
    pub unhealthy_pod_eviction_policy: EvictionPolicy,
}

impl Default for DisruptionBudgetSpec {
    fn default() -> DisruptionBudgetSpec {
        DisruptionBudgetSpec {
            enabled: true,
            unhealthy_pod_eviction_policy: EvictionPolicy::IfHealthyBudget,
        }
    }
}

/// When a pod that is not ready may be evicted.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// While the budget is met.
    IfHealthyBudget,
    /// Always.
    AlwaysAllow,
}

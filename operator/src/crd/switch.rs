//! The spec and the status of a live switch from etcd.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::spec::KvClusterSpec;
use crate::ids::UnixMs;

pub const SWITCH_UNFINISHED: &str = "spec.bootstrap.switch cannot be removed while etcd serves the clients; finish the switch, or point the clients at etcd and delete the KvCluster";

/// The running etcd cluster to take over from.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SwitchSpec {
    /// Client URL of each etcd member. Do not name a load-balanced Service, because a fenced etcd
    /// is not ready.
    #[schemars(length(min = 1, max = 32), inner(length(max = 512)))]
    pub endpoints: Vec<String>,
    /// Secret with the credentials for etcd: `ca.crt` with TLS, `tls.crt` and `tls.key` if
    /// `tls.client.clientAuth` is `Required`, and `password` with `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// etcd user with the role `root`. Needed only if etcd has auth enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user: Option<String>,
    /// Longest time for which the clients wait during an attempt, from `100ms` to `15s`.
    #[serde(default = "default_deadline")]
    #[schemars(length(max = 16))]
    pub deadline: String,
    /// Take over although clients are connected to etcd directly, or that cannot be checked.
    #[serde(default)]
    pub ignore_direct_clients: bool,
    /// Each new value makes one attempt to take over. Set it when all clients use this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub finish: Option<String>,
}

fn default_deadline() -> String {
    "2s".to_owned()
}

/// The switch, as a member last reported it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct SwitchStatus {
    /// `Pending`, or a stage of `quorate switch status`. This cluster serves in `Active` and
    /// `Done`.
    #[schemars(length(max = 32))]
    pub stage: String,
    /// Revision of this cluster's data.
    pub revision: i64,
    /// Number of revisions that this cluster is behind etcd.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// What prevents the next step, each with its remedy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub blockers: Vec<String>,
    /// What deserves attention, but prevents nothing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The last attempt, in either direction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_attempt: Option<SwitchAttempt>,
    /// Last value of `finish` for which an attempt was made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_finish: Option<String>,
    /// Time at which these fields last changed. `revision` and `lag` change at most once a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update_time: Option<UnixMs>,
}

/// One attempt to move the clients to the other store.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct SwitchAttempt {
    /// Number of the attempt.
    pub number: i64,
    /// Why it was aborted, if it was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl SwitchStatus {
    /// Returns whether this cluster's data is the truth.
    pub fn has_taken_over(&self) -> bool {
        matches!(self.stage.as_str(), "Active" | "Done")
    }

    /// Returns whether etcd could stay fenced, or clients wait forever, if the members stopped now.
    pub fn has_running_attempt(&self) -> bool {
        matches!(
            self.stage.as_str(),
            "Checking" | "Holding" | "Aborting" | "Draining" | "Leaving"
        )
    }
}

impl KvClusterSpec {
    /// Returns the switch that creates the cluster.
    pub fn switch(&self) -> Option<&SwitchSpec> {
        self.bootstrap.as_ref()?.switch.as_ref()
    }
}

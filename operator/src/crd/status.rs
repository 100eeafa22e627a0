//! The status fields, which users read and in which the operator persists its records.
//!
//! 64-bit IDs are sixteen hexadecimal digits, because JSON numbers lose precision. Times are RFC
//! 3339 in UTC. Every field is optional, and an empty status is valid (H11). A field that is
//! present but unreadable is an error and never falls back to a default, because a lost record
//! could cause a second bootstrap.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_status::{BackupStatus, RestoreStatus};
pub use super::operation::OperationStatus;
use super::switch::SwitchStatus;
use crate::condition::{Truth, Type};
use crate::ids::{ClusterId, ClusterUuid, MemberId, Slot, UnixMs};
use crate::record::{
    Backoff, BootstrapRecord, Copies, LastMember, PastRequest, Record, Recovery, RevisionFloor,
    Usage,
};

/// The state of a cluster as last read, and the operator's records.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct KvClusterStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Summary of the conditions in one word.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub phase: Option<String>,
    /// UUID of the cluster. It never changes.
    #[serde(rename = "clusterUUID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 36))]
    pub cluster_uuid: Option<ClusterUuid>,
    /// Cluster ID that etcd clients see, in hexadecimal. It never changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub cluster_id: Option<ClusterId>,
    /// Number of the epoch. A recovery from a lost quorum or from copied volumes raises it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// Progress of the creation of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapRecord>,
    /// Number of voting members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
    /// Number of voting members that are ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_replicas: Option<i32>,
    /// Number of voting members that run `spec.version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updated_replicas: Option<i32>,
    /// Ready voting members out of `spec.replicas`, as in `3/3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub ready: Option<String>,
    /// Label selector of the members' pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,
    /// Size of the stored data on the largest member, as in `1.2Gi`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub db_size: Option<String>,
    /// Size of the data and its limits, as the members last reported them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// State of the quorum, according to the last linearizable read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quorum: Option<QuorumStatus>,
    /// The leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<LeaderStatus>,
    /// Members, by ordinal.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub members: Vec<MemberStatus>,
    /// Operation in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<OperationStatus>,
    /// Delay of the next operation after one that was aborted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// Recovery from a lost quorum in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// Volumes that are copies from an earlier time, and their adoption.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<Copies>,
    /// A revision that the cluster has reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision_floor: Option<RevisionFloor>,
    /// Versions of the members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<VersionStatus>,
    /// Volumes of the members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageStatus>,
    /// Certificates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificates: Option<CertificatesStatus>,
    /// The archive, as the leader last reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// The restore that creates the cluster. It stays after the cluster has been created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,
    /// The live switch from etcd, until `spec.bootstrap.switch` is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switch: Option<SwitchStatus>,
    /// Latest completed requests that were made through annotations.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10))]
    pub last_requests: Vec<PastRequest>,
    /// Conditions of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub conditions: Vec<ConditionStatus>,
}

impl KvClusterStatus {
    /// Returns the operator's record, including the last known state that the planner relies on
    /// while no member responds.
    pub fn record(&self) -> Record {
        let quorum = self.quorum.clone().unwrap_or_default();
        let members = self.members.iter().filter(|row| row.role != "None");
        let last_member = |row: &MemberStatus| {
            let last = LastMember {
                member: row.member_id?,
                incarnation: row.incarnation.unwrap_or(0),
                voter: row.role == "Voter",
            };
            Some((row.ordinal, last))
        };
        let operation = self.operation.as_ref();
        Record {
            cluster_uuid: self.cluster_uuid,
            cluster_id: self.cluster_id,
            epoch: self.epoch.unwrap_or(0),
            bootstrap: self.bootstrap.clone(),
            operation: operation.map(|status| status.operation.clone()),
            recovery: self.recovery.clone(),
            copies: self.copies.clone(),
            revision_floor: self.revision_floor,
            requests: self.last_requests.clone(),
            backoff: self.backoff.clone(),
            quorum_absent_since: quorum.since.filter(|_| quorum.state != "True"),
            config_index_seen: quorum.config_index.unwrap_or(0),
            last_members: members.filter_map(last_member).collect(),
            last_usage: self.usage,
        }
    }

    /// Copies the operator's record into the status, and leaves the other fields unchanged.
    pub fn set_record(&mut self, record: &Record) {
        self.cluster_uuid = record.cluster_uuid;
        self.cluster_id = record.cluster_id;
        self.epoch = (record.epoch > 0).then_some(record.epoch);
        self.bootstrap.clone_from(&record.bootstrap);
        self.operation = record.operation.clone().map(OperationStatus::from);
        self.recovery.clone_from(&record.recovery);
        self.copies.clone_from(&record.copies);
        self.last_requests.clone_from(&record.requests);
        self.backoff.clone_from(&record.backoff);
    }
}

/// A condition in the standard Kubernetes format.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ConditionStatus {
    /// Type of the condition.
    #[serde(rename = "type")]
    #[schemars(length(max = 64))]
    pub type_: String,
    /// `True`, `False` or `Unknown`.
    #[schemars(length(max = 8))]
    pub status: String,
    /// Reason for the status, in one word.
    #[schemars(length(max = 64))]
    pub reason: String,
    /// Human-readable details.
    #[schemars(length(max = 2048))]
    pub message: String,
    /// Time at which `status` last changed.
    pub last_transition_time: UnixMs,
    /// Generation of the spec that the condition describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
}

impl ConditionStatus {
    /// Returns whether the condition has this type and this status.
    pub fn is(&self, type_: Type, status: Truth) -> bool {
        self.type_ == type_ && self.status == status
    }
}

/// State of the quorum, according to the last linearizable read.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct QuorumStatus {
    /// Number of voting members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub voters: Option<i32>,
    /// Number of voting members that answer, have caught up and are in contact with the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthy: Option<i32>,
    /// Number of voting members that a quorum needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needed: Option<i32>,
    /// Log index of the latest change of the membership.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_index: Option<u64>,
    /// Term of the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
    /// Time at which the quorum was last gained or lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<UnixMs>,
    /// Whether there is a quorum: `True`, `False` or `Unknown`.
    #[schemars(length(max = 8))]
    pub state: String,
}

/// The leader.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LeaderStatus {
    /// Member ID of the leader.
    #[schemars(length(max = 16))]
    pub member_id: MemberId,
    /// Pod of the leader.
    #[schemars(length(max = 253))]
    pub pod: String,
}

/// An ordinal and its member.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberStatus {
    /// Ordinal of the pod.
    pub ordinal: Slot,
    /// Name of the pod.
    #[schemars(length(max = 253))]
    pub pod: String,
    /// ID of the member, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub member_id: Option<MemberId>,
    /// Number of volumes that the ordinal has had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u64>,
    /// `Voter`, `Learner` or `None`.
    #[schemars(length(max = 16))]
    pub role: String,
    /// State of the member: `Running`, `Starting`, `CatchingUp`, `Unreachable`, `Dead`, `Unjoined`,
    /// `Removed`…
    #[schemars(length(max = 32))]
    pub state: String,
    /// Whether the member serves linearizable reads.
    pub ready: bool,
    /// Version of the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub version: Option<String>,
    /// URL of the member for clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub endpoint: Option<String>,
    /// UID of the pod.
    #[serde(rename = "podUID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub pod_uid: Option<String>,
    /// Volume claim of the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim: Option<ClaimStatus>,
    /// Node on which the pod runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub node: Option<String>,
    /// Memory limit that the member has now. It differs from the spec after an in-place resize.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub memory_limit: Option<String>,
    /// Number of log entries that the member lacks, rounded up to a power of two.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// Size of the stored data, in bytes, rounded up to a mebibyte.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub db_size_bytes: Option<i64>,
    /// Time of the last response, to the minute. Only set while the member does not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_contact: Option<UnixMs>,
    /// Revision of the pod's template.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub revision: Option<String>,
}

/// Volume claim of a member.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ClaimStatus {
    /// Name of the claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub name: Option<String>,
    /// UID of the claim.
    #[schemars(length(max = 128))]
    pub uid: String,
    /// Capacity of the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub capacity: Option<String>,
}

/// Versions of the members.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct VersionStatus {
    /// Lowest version among the running members.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub current: Option<String>,
    /// Version requested in `spec.version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub target: Option<String>,
    /// Deprecated, and never set. Use `featureLevel`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub feature: Option<String>,
    /// Feature level of the cluster. A version that does not support it can no longer run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<i32>,
}

/// Volumes of the members.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct StorageStatus {
    /// Size requested in `spec.storage.size`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub requested: Option<String>,
    /// Size of the smallest volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub capacity: Option<String>,
    /// Whether volumes are being resized.
    pub resizing: bool,
}

/// Certificates.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificatesStatus {
    /// Certificates between members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<CertificateStatus>,
    /// Certificates between clients and members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<CertificateStatus>,
    /// Phase of a CA rotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub phase: Option<String>,
}

/// One set of certificates.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateStatus {
    /// Time at which the certificate expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<UnixMs>,
    /// Time at which the CA expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_not_after: Option<UnixMs>,
    /// Serial numbers of the certificates in use.
    #[schemars(length(max = 16))]
    pub serials: Vec<String>,
    /// Clients without TLS are served as well.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub plaintext: bool,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns a complete record, as the operator writes it.
    fn written() -> Value {
        json!({
            "clusterUUID": "8a3c1f9e-0000-4000-8000-000000000001",
            "clusterId": "000000000000004d",
            "epoch": 2,
            "bootstrap": {"state": "Done", "ordinal": 0, "memberId": "000000000000002f",
                "incarnation": 1, "completedAt": "2026-01-01T00:00:00Z"},
            "operation": {"type": "ScaleUp", "id": "1", "startedAt": "2026-01-01T00:00:00Z",
                "fromReplicas": 1, "toReplicas": 3, "slot": 1, "newMemberId": "0000000000000030",
                "incarnation": 1, "deadline": "2026-01-01T00:10:00Z"},
        })
    }

    #[test]
    fn operator_state_round_trips_through_the_cluster_status() {
        let status: KvClusterStatus = serde_json::from_value(written()).unwrap();
        let mut copy = KvClusterStatus::default();
        copy.set_record(&status.record());
        assert_eq!(serde_json::to_value(copy).unwrap(), written());
    }

    #[test]
    fn unparsable_status_field_yields_an_error_naming_the_field() {
        for (field, value, said) in [
            ("/clusterUUID", json!("orders"), "clusterUUID: "),
            ("/epoch", json!(-1), "epoch: "),
            ("/bootstrap/state", json!("Begun"), "bootstrap.state: "),
            ("/bootstrap/memberId", json!("0"), "bootstrap.memberId: "),
            (
                "/operation/newMemberId",
                json!("x"),
                "operation.newMemberId: ",
            ),
            (
                "/operation/deadline",
                Value::Null,
                "operation: `deadline` is missing",
            ),
            (
                "/operation/type",
                json!("Split"),
                "operation: `type` has the unknown value `Split`",
            ),
        ] {
            let mut status = written();
            *status.pointer_mut(field).unwrap() = value;
            let read: Result<KvClusterStatus, _> = serde_path_to_error::deserialize(status);
            let error = read.unwrap_err().to_string();
            assert!(error.starts_with(said), "{field}: {error}");
        }
    }
}

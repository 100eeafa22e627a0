//! The operator's persistent state: latches (facts that are recorded once) and the intent of the
//! current operation.
//!
//! Every pass observes everything else again. Assumes compare-and-set writes. The status shows
//! these types in Kubernetes terms.
//!
//! Must not know: how the record is stored (in the status or in a file), the planner's steps.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, ClusterUuid, DirectoryId, MemberId, Slot, SlotUid, UnixMs, VolumeUid};
use crate::message::shorten;

const REQUESTS_MAX: usize = 10;

/// The longest token of a request, in characters.
const TOKEN_LENGTH_MAX: usize = 128;

/// Truncates a token, so that the API server accepts it.
fn cut_token(token: &str) -> String {
    token.chars().take(TOKEN_LENGTH_MAX).collect()
}

/// The records of one cluster. The empty record is a valid state of every protocol (H11).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The cluster's identity, chosen once.
    pub cluster_uuid: Option<ClusterUuid>,
    pub cluster_id: Option<ClusterId>,
    /// The cluster's epoch: 0 before bootstrap, and raised by each recovery from quorum loss.
    pub epoch: u64,
    pub bootstrap: Option<BootstrapRecord>,
    /// The operation in flight: written before its first effect, cleared after its last.
    pub operation: Option<Operation>,
    pub recovery: Option<Recovery>,
    pub copies: Option<Copies>,
    /// A revision that the cluster has reached, as last published.
    pub revision_floor: Option<RevisionFloor>,
    /// Requests that were executed or canceled, oldest first.
    pub requests: Vec<PastRequest>,
    /// The delay before the next operation, if the previous one was aborted.
    pub backoff: Option<Backoff>,
    /// When the quorum was first found missing, as last published. `None` while there is a quorum.
    pub quorum_absent_since: Option<UnixMs>,
    /// The highest config index seen. A response with a lower one is stale and is discarded (H16).
    pub config_index_seen: u64,
    /// The members by pod ordinal, as last published. They are the fallback while no member
    /// responds, for example to scale up a StatefulSet that was scaled down externally.
    pub last_members: BTreeMap<Slot, LastMember>,
    /// The size of the data, as last published.
    pub last_usage: Option<Usage>,
}

/// What the data needs and what the members have. Each value is the highest of any member, or 0 if
/// none reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Usage {
    /// Smallest memory limit that holds the data.
    pub memory_needed_bytes: u64,
    /// Memory limit.
    pub memory_limit_bytes: u64,
    /// Size of the data that counts toward the quota.
    pub in_use_bytes: u64,
    /// Quota.
    pub quota_bytes: u64,
}

/// An entry of `status.members`, as last published.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastMember {
    pub member: MemberId,
    pub incarnation: u64,
    /// Whether the member was a voter.
    pub voter: bool,
}

/// A recovery from a lost quorum. It is recorded before its first step.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// ID of the member whose data is kept.
    #[serde(rename = "survivor")]
    #[schemars(length(max = 64))]
    pub member: MemberId,
    /// Ordinal of that member.
    #[serde(rename = "ordinal")]
    pub slot: Slot,
    /// Index of that member's last log entry. Writes that were acknowledged after it are lost.
    pub last_index: u64,
    /// Do not wait for pods on nodes that cannot be reached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Epoch that the recovery starts.
    pub new_epoch: u64,
    /// Findings about each member.
    #[schemars(length(max = 16))]
    pub evidence: Vec<String>,
    /// Token of the request.
    #[schemars(length(max = 128))]
    pub token: String,
    /// Time at which the recovery started.
    pub started_at: UnixMs,
}

/// Volumes with data of an earlier time. They serve no client until they are adopted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Copies {
    /// Value for the annotation `quorate.dev/adopt-copies`.
    #[schemars(length(max = 16))]
    pub id: String,
    /// Why the volumes count as copies.
    #[schemars(length(max = 2048))]
    pub evidence: String,
    /// UIDs of the volume claims.
    #[serde(rename = "claimUIDs")]
    #[schemars(length(max = 64))]
    pub volumes: Vec<VolumeUid>,
    /// Adoption in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adoption: Option<Adoption>,
}

/// The start of a new epoch from one of the copies.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Adoption {
    /// Token of the request.
    #[schemars(length(max = 128))]
    pub token: String,
    /// Epoch that the adoption starts.
    pub new_epoch: u64,
    /// Ordinal of the member whose data is kept, once it is chosen.
    #[serde(rename = "ordinal", default, skip_serializing_if = "Option::is_none")]
    pub survivor: Option<Slot>,
}

/// A revision that the cluster has reached. Within one epoch, a lower one shows older data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RevisionFloor {
    /// The revision. It is updated at most once a minute.
    pub revision: i64,
    /// Epoch in which it was read.
    pub epoch: u64,
    /// Time at which it was read.
    pub time: UnixMs,
}

/// A completed request that was made through an annotation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PastRequest {
    /// Name of the annotation.
    #[schemars(length(max = 64))]
    pub request: String,
    /// Token of the request.
    #[schemars(length(max = 128))]
    pub token: String,
    /// Result of the request.
    #[schemars(length(max = 512))]
    pub result: String,
    /// Time at which the request was carried out.
    #[serde(rename = "time")]
    pub at: UnixMs,
}

/// Progress of the creation of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapRecord {
    /// `Pending`, `Issued` or `Done`.
    #[schemars(with = "String", length(max = 16))]
    pub state: BootstrapState,
    /// Ordinal of the first member.
    #[serde(rename = "ordinal")]
    pub slot: Slot,
    /// ID of the first member.
    #[serde(rename = "memberId")]
    #[schemars(length(max = 16))]
    pub member: MemberId,
    /// Number of volumes that the ordinal has had.
    pub incarnation: u64,
    /// UID of the volume claim on which the cluster was created.
    #[serde(rename = "claimUID", default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub volume: Option<VolumeUid>,
    /// ID of the data directory in which the cluster was created.
    #[serde(
        rename = "directoryId",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 128))]
    pub directory: Option<DirectoryId>,
    /// Time at which the cluster was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<UnixMs>,
    /// Whether the cluster is created by `spec.bootstrap.restore`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_backup: bool,
    /// Restored data with which the cluster was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<RestorePoint>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestorePoint {
    /// Timeline of the archive that the data comes from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeline: Option<String>,
    /// Revision of the data in the source cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Time of the data. A snapshot file has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<UnixMs>,
    /// Set if the archive shows later changes that cannot be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// As in "revision 42 of 2026-01-31T14:30:00Z".
impl std::fmt::Display for RestorePoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "revision {}", self.revision.unwrap_or(0))?;
        self.time.map_or(Ok(()), |time| write!(f, " of {time}"))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum BootstrapState {
    /// The IDs are chosen, and no bootstrap request has been sent.
    Pending,
    /// The bootstrap request may have been sent, to exactly one volume and directory.
    Issued,
    /// The first member has responded as the only member of this cluster.
    Done,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// The operation's ID, as sixteen hexadecimal digits.
    pub id: String,
    pub started_at: UnixMs,
    pub kind: OperationKind,
}

/// The operations that hold state between passes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OperationKind {
    ScaleUp(ScaleUp),
    ScaleDown(ScaleDown),
    Replace(Replace),
    Hibernate(Hibernate),
    Update(Update),
    /// Grows every volume, and recreates the StatefulSet with the new size.
    ExpandVolumes(ExpandVolumes),
}

impl OperationKind {
    pub fn name(&self) -> &'static str {
        match self {
            OperationKind::ScaleUp(_) => "ScaleUp",
            OperationKind::ScaleDown(_) => "ScaleDown",
            OperationKind::Replace(_) => "Replace",
            OperationKind::Hibernate(_) => "Hibernate",
            OperationKind::Update(_) => "Update",
            OperationKind::ExpandVolumes(_) => "ExpandVolumes",
        }
    }
}

/// A rolling update, which restarts every pod with the latest template, the leader last.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Update {
    pub revision: String,
    pub at: Option<Restart>,
    /// The attempt to move leadership to a member that is up to date.
    pub transfer: Option<TransferAttempt>,
    pub transfers: u32,
}

/// The pod that an update is currently restarting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restart {
    pub slot: Slot,
    pub life: SlotUid,
    /// The time from which the update counts as stalled.
    pub deadline: UnixMs,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScaleUp {
    /// The number of voters at the start. Setting the spec back to it aborts the operation.
    pub from: u32,
    pub to: u32,
    pub newcomer: Newcomer,
    /// Why the scale-up is rolled back. Never cleared, because the learner may already be removed.
    pub abort: Option<Abort>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScaleDown {
    pub from: u32,
    pub to: u32,
    pub slot: Slot,
    pub victim: MemberId,
    pub life: Option<SlotUid>,
    pub volume: Option<VolumeUid>,
    pub transfer: Option<TransferAttempt>,
}

/// An attempt to transfer leadership. It is recorded before the transfer is requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransferAttempt {
    pub term: u64,
    pub at: UnixMs,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replace {
    pub old_member: MemberId,
    pub old_life: Option<SlotUid>,
    pub old_volume: Option<VolumeUid>,
    pub evidence: String,
    pub transfer: Option<TransferAttempt>,
    pub newcomer: Newcomer,
    /// Set when the new member is abandoned. A later operation adds another one.
    pub abort: Option<Abort>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Newcomer {
    pub slot: Slot,
    pub member: MemberId,
    pub incarnation: u64,
    pub deadline: UnixMs,
    /// The empty directory on which the member joins, recorded before its ID is first used. If the
    /// directory changes later, this ID must never join again.
    pub directory: Option<DirectoryId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Abort {
    /// `spec.replicas` was lowered, and no longer includes the new member.
    Reverted,
    /// The learner did not catch up before its deadline (H15).
    LearnerStuck,
    /// The new member lost its volume before it was promoted.
    VolumeLost,
    /// The new member was removed outside the operator.
    Removed,
    Requested,
    /// A lost voter must be replaced first, or the new pod does not fit and other changes are due.
    MadeWay,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hibernate {
    pub size: u32,
    /// The highest pod ordinal that has a member.
    pub top: Slot,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExpandVolumes {
    /// The target size of every volume, in bytes.
    pub bytes: u64,
    /// The replica count with which the StatefulSet is recreated.
    pub slots: u32,
}

/// Delay of the next operation after one that was aborted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Backoff {
    /// Number of operations that were aborted in a row.
    pub attempts: u32,
    /// Time at which the next operation may start.
    pub until: UnixMs,
    /// Why the last operation was aborted.
    #[schemars(length(max = 2048))]
    pub message: String,
}

impl Recovery {
    /// Returns a copy whose texts are truncated to the limits of the schema.
    pub fn bounded(&self) -> Recovery {
        let evidence = self.evidence.iter().take(16);
        Recovery {
            evidence: evidence.map(|text| shorten(text, 1024)).collect(),
            token: cut_token(&self.token),
            ..self.clone()
        }
    }
}

impl Operation {
    pub fn slot(&self) -> Option<Slot> {
        match &self.kind {
            OperationKind::ScaleUp(up) => Some(up.newcomer.slot),
            OperationKind::ScaleDown(down) => Some(down.slot),
            OperationKind::Replace(replace) => Some(replace.newcomer.slot),
            OperationKind::Update(update) => update.at.as_ref().map(|at| at.slot),
            OperationKind::Hibernate(_) | OperationKind::ExpandVolumes(_) => None,
        }
    }

    pub fn newcomer(&self) -> Option<&Newcomer> {
        match &self.kind {
            OperationKind::ScaleUp(up) => Some(&up.newcomer),
            OperationKind::Replace(replace) => Some(&replace.newcomer),
            OperationKind::ScaleDown(_)
            | OperationKind::Hibernate(_)
            | OperationKind::Update(_)
            | OperationKind::ExpandVolumes(_) => None,
        }
    }
}

impl Record {
    /// Records the result of a request, and keeps only the latest `REQUESTS_MAX` results.
    pub fn remember(&mut self, request: &str, token: &str, result: String, at: UnixMs) {
        self.requests.push(PastRequest {
            request: request.to_owned(),
            token: cut_token(token),
            result: shorten(&result, 512),
            at,
        });
        let surplus = self.requests.len().saturating_sub(REQUESTS_MAX);
        self.requests.drain(..surplus);
    }

    /// Enters a new epoch, and drops what concerned the members of the old one.
    pub fn begin_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
        self.recovery = None;
        self.operation = None;
        self.backoff = None;
        self.config_index_seen = 0;
    }

    /// Returns the voters in the last published status, with their pod ordinals.
    pub fn last_voters(&self) -> impl Iterator<Item = (Slot, MemberId)> + '_ {
        let voters = self.last_members.iter().filter(|(_, last)| last.voter);
        voters.map(|(slot, last)| (*slot, last.member))
    }

    /// Returns how many pods include every possible member, for use while no member responds. A new
    /// member can be missing from the last published status, but its operation is always recorded.
    pub fn last_bound(&self) -> Option<u32> {
        let newcomer = self.operation.as_ref().and_then(Operation::newcomer);
        // The directory is recorded just before the member is added.
        let added = newcomer.filter(|newcomer| newcomer.directory.is_some());
        let published = self.last_members.keys().copied();
        let slots = published.chain(added.map(|newcomer| newcomer.slot));
        slots.map(Slot::count).max()
    }

    /// Returns the epoch in which new pods must start.
    pub fn epoch_due(&self) -> u64 {
        let recovering = self.recovery.as_ref().map(|recovery| recovery.new_epoch);
        let adopting = self.adoption().map(|adoption| adoption.new_epoch);
        adopting.or(recovering).unwrap_or(self.epoch).max(1)
    }

    pub fn adoption(&self) -> Option<&Adoption> {
        self.copies.as_ref()?.adoption.as_ref()
    }

    /// Returns whether the cluster was bootstrapped and has confirmed it.
    pub fn is_bootstrapped(&self) -> bool {
        self.bootstrap
            .as_ref()
            .is_some_and(|latch| latch.state == BootstrapState::Done)
    }
}

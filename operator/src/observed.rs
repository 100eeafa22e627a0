//! The state that one pass observed, as plain values. A failed read is `Unknown`.
//!
//! Assumes that the platform read everything live in this pass, and that the membership came from a
//! linearizable read.
//!
//! Must not know: pods, processes, clients, files.

use std::collections::BTreeMap;
use std::fmt;

use crate::certificates::Encryption;
use crate::crd::{BackupStatus, RestoreState, SwitchStatus, VerificationStatus};
use crate::ids::{
    ClusterId, ClusterUuid, DirectoryId, MemberId, ObjectUid, Slot, SlotUid, UnixMs, VolumeUid,
};
use crate::record::{Record, RestorePoint};
pub use crate::seen::Seen;

/// Everything that one pass observed, plus the current time and fresh random numbers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Observed {
    /// The `KvCluster` object (or manifest file), read live.
    pub object: ObjectView,
    /// The operator's persisted state: write-once facts and the operation in progress.
    pub record: Record,
    pub slots: Seen<SlotsView>,
    /// The volumes by pod ordinal, including ordinals above the replica count. An ordinal that is
    /// absent from a known map has no volume.
    pub volumes: Seen<BTreeMap<Slot, VolumeView>>,
    /// The state that each node reports, by pod ordinal. A node without an entry was not queried,
    /// and its state counts as unknown.
    pub nodes: BTreeMap<Slot, Seen<NodeView>>,
    /// The membership by a linearizable read. Before bootstrap it is `Unknown`.
    pub membership: Seen<MembershipView>,
    /// The names of the supporting objects (Services, certificates…) that differ from the rendered
    /// spec, in the order in which they must be applied. The StatefulSet's template is listed only
    /// once every object that its pods need is up to date.
    pub objects_due: Seen<Vec<String>>,
    /// Whether the PodDisruptionBudget must be updated for the cluster's size.
    pub budget_due: bool,
    /// The quota that the members should have now.
    pub quota: Quota,
    /// The digest of the settings that members must load at runtime, which include that quota.
    pub settings: String,
    pub encryption: Encryption,
    pub auth: AuthView,
    /// The keyspaces that revoked certificates can open. Read only while a member is quarantined.
    pub strays: Seen<Vec<String>>,
    pub restore: RestoreSource,
    pub switch: Option<SwitchView>,
    pub verification: Seen<Verification>,
    pub now: UnixMs,
    pub entropy: Entropy,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObjectView {
    /// The object's UID; for a manifest file, an ID chosen when it was first seen.
    pub uid: ObjectUid,
    /// The object's namespace. `None` for a manifest file.
    pub namespace: Option<String>,
    pub name: String,
    /// Generation of the spec; for a file, a counter of its accepted versions.
    pub generation: i64,
    pub deleting: bool,
    /// Whether the object is being deleted with `--cascade=orphan`, which keeps its pods running.
    pub orphans: bool,
    /// Whether the object has the operator's finalizer. `None` on a platform without finalizers.
    pub finalizer: Option<bool>,
    /// The KvKeyspaces that have a partition in this cluster. Read only while it is being deleted.
    pub keyspaces: Seen<Vec<String>>,
    /// Whether the cluster is annotated as being replaced, so that keyspaces do not block deletion.
    pub is_replaced: bool,
    /// Whether request annotations are never removed, because they are in the user's manifest file.
    pub requests_stay: bool,
    /// The error, with file, line and field, if the latest spec cannot be parsed. The pass then
    /// uses the last valid spec.
    pub unreadable: Option<String>,
}

/// The live switch of a cluster whose spec or status has one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SwitchView {
    pub status: SwitchStatus,
    /// Whether this pass has read the stage. Otherwise, it is the last known one.
    pub is_current: bool,
}

impl SwitchView {
    /// Returns whether the data is a copy, to which users, keyspaces and backups do not apply.
    pub fn is_copy(view: Option<&SwitchView>) -> bool {
        view.is_some_and(|view| !view.status.has_taken_over())
    }
}

/// How the cluster's users and roles compare with the spec.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthView {
    /// The spec declares no users or roles, so clients manage them.
    Undeclared,
    /// A password is unavailable. The text states the cause and the remedy.
    PasswordMissing(String),
    /// The required changes, as a member describes them: "add user ada".
    Differences(Seen<Vec<String>>),
}

/// The restore request that is built from `spec.bootstrap.restore` and its Secrets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RestoreSource {
    /// The spec requests no restore, or the cluster has already been created.
    Unused,
    /// A Secret is missing or incomplete; the text names it.
    SecretMissing(String),
    /// The digest of the restore request. The planner never sees the request's credentials.
    Digest(Seen<String>),
}

/// The scheduled verification of the archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verification {
    /// Verification is disabled and its objects do not exist, or the platform does not support it.
    Off,
    Idle(VerificationStatus),
    /// A verification Job is running, so the outcome of the previous one is not visible.
    Running(VerificationStatus),
}

/// The quota that the members should have now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quota {
    pub bytes: u64,
    /// Why the members keep a higher quota than the spec asks for.
    pub refusal: Option<String>,
}

/// Random values for one pass. The platform supplies them, so that the planner stays pure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entropy {
    /// The ID for a new member. Never zero.
    pub member_id: MemberId,
    pub cluster_uuid: ClusterUuid,
    pub operation_id: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotsView {
    /// The StatefulSet's replica count, or `None` if the StatefulSet does not exist.
    pub count: Option<u32>,
    /// Why the platform could not create a pod or process, for status messages.
    pub refused: Option<String>,
    /// Whether a deleted KvCluster of this name orphaned the StatefulSet, and this one has not
    /// adopted it yet.
    pub left: bool,
    /// The current or most recent pod or process, by ordinal. An ordinal below `count` has no entry
    /// if nothing has been started for it yet.
    pub lives: BTreeMap<Slot, InstanceView>,
    /// The template revision that a new pod would get. `None` if the platform has no templates, or
    /// has not processed the latest one yet.
    pub revision: Option<String>,
    /// The size in the StatefulSet's PVC template, in bytes. `None` if there is no such template.
    pub volume_bytes: Option<u64>,
    /// Whether the StatefulSet's PVC template names a different StorageClass than the spec.
    pub other_class: bool,
    /// Whether the template from before the last change is known.
    pub can_roll_back: bool,
    /// Whether the template of the spec was rolled back, so that new pods get the previous one.
    pub is_rolled_back: bool,
}

/// One instance of a member's pod or local process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InstanceView {
    pub uid: SlotUid,
    pub state: LifeState,
    pub began: Option<UnixMs>,
    pub ready: bool,
    pub ready_since: Option<UnixMs>,
    /// Whether the pod was started from a template other than [`SlotsView::revision`]. `false` if
    /// that is unknown.
    pub outdated: bool,
    /// The quorum recovery epoch that the pod was started with, if any.
    pub epoch: Option<u64>,
    pub volume: Option<VolumeUid>,
    /// The name in messages: the pod's name, or `slot 0` for a local process.
    pub label: String,
    pub endpoint: Option<String>,
    /// The pod's role label. `None` if the label is unset or the platform has no labels.
    pub role_label: Option<Role>,
    /// Whether this platform has labels, and Services that select by them.
    pub has_labels: bool,
    /// Since when the Services and the disruption budget no longer select the pod.
    pub withdrawn: Option<UnixMs>,
    /// Whether the pod has the cluster's selector labels. Always `true` for a local process.
    pub labelled: bool,
    /// Why the pod is not running, as the platform reports it. Used in messages.
    pub trouble: Option<String>,
    /// The Kubernetes node that runs the pod. `None` for a local process.
    pub host: Option<String>,
    /// The zone of that node, if the Kubernetes cluster is known to have several.
    pub zone: Option<String>,
    /// The memory limit of the member's container. `None` if it has none, or is a local process.
    pub memory_limit_bytes: Option<u64>,
    /// Whether the pod has been stopping for longer than a member needs, as on a dead node.
    pub is_overdue: bool,
    /// Whether no StatefulSet owns the pod, so that none would recreate or stop it.
    pub orphan: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LifeState {
    /// The process is starting and cannot be queried yet.
    Starting,
    /// The process has not started, for a reason that may be temporary.
    Pending(Pending),
    Running,
    Stopping,
    /// The process has exited, and the platform does not restart it automatically.
    Dead(Death),
    /// The process keeps exiting, and the platform restarts it automatically.
    CrashLooping {
        /// The number of restarts since the process last ran stably.
        restarts: u32,
        exit: String,
        /// Whether the process was OOM-killed, which is not evidence of a bad disk.
        out_of_memory: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pending {
    Unschedulable,
    /// The pod's PVC does not exist (kubernetes/kubernetes#74374).
    VolumeMissing,
    /// The pod's PVC exists but is not bound yet.
    VolumeUnbound,
    Image,
    /// The pod is pending for another reason, such as a quota, admission or a failing mount.
    Other,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Death {
    pub since: UnixMs,
    /// The number of consecutive exits without a stable run in between.
    pub failures: u32,
    /// The exit code or signal, for messages.
    pub exit: String,
    /// Whether the node rejected its data directory (exit code 4), which a restart will not fix.
    pub data_refused: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeView {
    /// The volume's UID. A local directory has one even without an ownership record.
    pub uid: VolumeUid,
    /// The cluster and member that own the volume, or `None` if it has no ownership annotations.
    pub stamp: Option<Stamp>,
    pub origin: Origin,
    /// Whether the volume is terminating. It is deleted once no pod uses it.
    pub deleting: bool,
    /// Whether the PVC's labels and annotations are up to date. Always `true` for a directory.
    pub labelled: bool,
    /// Whether the volume was never provisioned, so that it cannot hold data.
    pub never_provided: bool,
    /// Whether `Step::ReleaseVolume` has marked the volume as retained from a deleted cluster.
    pub released: bool,
    pub capacity_bytes: Option<u64>,
    /// The requested size, in bytes. `None` until the volume is provisioned, and on platforms
    /// without size requests.
    pub requested_bytes: Option<u64>,
    pub growth: Growth,
    /// Whether the volume is bound to a Kubernetes node that no longer exists.
    pub node_gone: bool,
    /// Set if the spec names another StorageClass than the volume has.
    pub other_class: Option<OtherClass>,
    pub name: Option<String>,
}

/// Whether a volume is the one that its ownership annotations were written on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    Original,
    /// Nothing shows whether it is, because it is new or an older operator has created it.
    Unmarked,
    /// It was restored from a backup or a snapshot, or is a clone.
    Copy,
}

/// The StorageClass that a volume must move to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OtherClass {
    pub wanted: String,
    /// Why no volume of this StorageClass can be requested, if there is such a reason.
    pub obstacle: Option<String>,
}

/// Whether a volume can be expanded, and the progress of its expansion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Growth {
    /// There is no known obstacle to expansion.
    Possible,
    Refused(String),
    /// The operator could not determine whether expansion is allowed.
    Unknown(String),
    UnderWay,
    /// The volume has grown, but its file system must still be resized, online or at a remount.
    Unmounted {
        since: UnixMs,
    },
    /// The expansion failed with this message from the platform.
    Failed(String),
}

/// The owner of a volume. It is written before the volume is first used.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Stamp {
    pub cluster_uuid: ClusterUuid,
    pub owner_uid: ObjectUid,
    pub slot: Slot,
    pub member: MemberId,
    /// The number of volumes that this pod ordinal has had, including this one.
    pub incarnation: u64,
}

/// Describes the volume's owner, for messages.
impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Stamp {
            cluster_uuid: _,
            owner_uid: _,
            slot,
            member,
            incarnation,
        } = self;
        write!(f, "slot={slot} member={member} incarnation={incarnation}")
    }
}

impl Stamp {
    /// Returns whether the KvCluster with this UID owns the volume.
    pub fn is_owned_by(&self, owner: &ObjectUid) -> bool {
        self.owner_uid == *owner
    }
}

/// The state that a node reports through the admin service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeView {
    pub state: NodeState,
    pub directory: Option<DirectoryId>,
    /// The quorum recovery epoch of the node's data, or 0 before it has joined a cluster.
    pub epoch: u64,
    pub log: LogEnd,
    pub version: String,
    /// The feature level of the cluster, as this node knows it.
    pub feature_level: u32,
    /// Whether the node serves linearizable reads.
    pub ready: bool,
    /// Why the node does not serve clients, if it reports that.
    pub not_serving: Option<NotServing>,
    /// Whether the node serves no client until `Step::AdmitClients`.
    pub is_quarantined: bool,
    pub settings: SettingsView,
    /// The active certificate of each TLS port, by port name.
    pub certificates: BTreeMap<String, PortCertificate>,
    /// Why the node rejects writes that add data, or `None` if it accepts them.
    pub shortage: Option<Shortage>,
    /// `None` if the node has no open state, or is older than version 0.3.0.
    pub memory: Option<MemoryView>,
    /// `None` if the node has no quota.
    pub storage: Option<StorageView>,
    /// Whether writes to the node's disk have stopped completing.
    pub is_disk_stalled: bool,
    /// The damage to its stored data that the member is repairing.
    pub damage: Option<String>,
    /// The state of the archive. Only a leader that has read the archive reports it.
    pub backup: Option<BackupStatus>,
    /// `None` unless this process has received a restore request.
    pub restore: Option<RestoreView>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryView {
    pub limit_bytes: u64,
    /// It differs from the present limit after an in-place resize.
    pub start_limit_bytes: u64,
    /// The smallest limit with which the node would accept writes.
    pub needed_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StorageView {
    pub in_use_bytes: u64,
    pub quota_bytes: u64,
}

/// A node's own report that it does not serve clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotServing {
    /// Whether the cluster as a whole does not complete writes.
    pub is_cluster_stalled: bool,
    pub reason: String,
}

/// The progress of a restore, as the node reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreView {
    /// The token of the restore request whose progress this is.
    pub token: String,
    pub state: RestoreState,
    pub problem: Option<String>,
    pub percent: Option<u8>,
    /// An opaque value that identifies exactly which data has been restored.
    pub position: String,
    pub point: RestorePoint,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Shortage {
    /// The stored data has reached its quota.
    Quota { bytes: u64 },
    /// The disk that holds the node's data directory is nearly full.
    Disk { bytes: u64 },
    /// Keys and leases have filled the memory of the member with the lowest limit, `bytes`.
    Memory { bytes: u64 },
}

/// The state of the settings that a node reloads at runtime.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SettingsView {
    /// The digest of the loaded settings file, or `None` if the node started without one.
    pub digest: Option<String>,
    /// The node's error message, if it could not load the current file.
    pub problem: Option<String>,
}

/// The active certificate on one port of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PortCertificate {
    pub serial: String,
    /// The digest of the trusted CAs. Empty if the port does not request client certificates.
    pub bundle: String,
}

/// The term and index of a member's last log entry. The log with the greater `LogEnd` contains
/// every committed entry of the other log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogEnd {
    pub term: u64,
    /// The index of the last log entry, or 0 if it is unknown.
    pub index: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeState {
    /// The node's data directory is empty, and it waits for a `Bootstrap` or `Join` call.
    Unjoined,
    Joined {
        cluster_uuid: ClusterUuid,
        member: MemberId,
    },
    /// The node's member has been removed from the cluster.
    Removed {
        cluster_uuid: ClusterUuid,
        member: MemberId,
    },
    /// The node holds a member's data, but does not participate in Raft.
    Refusing {
        cluster_uuid: Option<ClusterUuid>,
        member: Option<MemberId>,
        why: Refusing,
        /// The node's explanation, for status messages.
        message: String,
    },
}

impl NodeView {
    /// Returns whether the node runs as a member that is quarantined.
    pub const fn awaits_admission(&self) -> bool {
        self.is_quarantined && self.state.is_joined()
    }
}

impl NodeState {
    pub const fn is_joined(&self) -> bool {
        matches!(self, NodeState::Joined { .. })
    }
}

/// Why a node with data does not participate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusing {
    /// The data directory was rolled back to an older copy, and has lost votes and entries (H4).
    RolledBack,
    Fenced,
    /// The node is restoring, or repairing from its peers, and will then participate automatically.
    Busy,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    Voter,
    /// A member that receives the log, but does not vote.
    Learner,
}

/// The membership by a linearizable read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MembershipView {
    pub cluster_uuid: ClusterUuid,
    /// The log index of the latest configuration entry. Changes are compare-and-set on it.
    pub config_index: u64,
    /// The cluster's epoch, which grows with each recovery from quorum loss.
    pub epoch: u64,
    pub term: u64,
    pub leader: Option<MemberId>,
    /// A configuration change is in flight (joint, or appended and not committed).
    pub changing: bool,
    pub cluster_id: ClusterId,
    /// The store's revision, or `None` if the member's state is not open.
    pub revision: Option<i64>,
    /// `None` if the cluster's feature level cannot record CAs.
    pub authorities: Option<AuthoritiesView>,
    /// The members by ID. They are never identified by their position in a list (H57).
    pub members: BTreeMap<MemberId, MemberView>,
}

/// The digests of the operator's CAs, as the cluster's data records them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthoritiesView {
    pub trusted: Vec<String>,
    pub dropped: Vec<String>,
}

/// One member, as the leader sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberView {
    /// The pod ordinal in the member's peer address, or `None` if the address is not one of ours.
    pub slot: Option<Slot>,
    pub role: Role,
    /// Whether the member's log is within the allowed lag of the leader's commit index.
    pub caught_up: bool,
    /// Whether the member contacted the leader within two election timeouts, or is the leader.
    pub in_contact: bool,
    /// The number of log entries by which the member lags behind the leader.
    pub lag: u64,
    pub db_size_bytes: u64,
}

//! The state that one pass observed, as plain values. A failed read is `Unknown`.
//!
//! Assumes that the platform read everything live in this pass, and that the membership came from a
//! linearizable read.
//!
//! Must not know: pods, processes, clients, files.

use std::collections::BTreeMap;
use std::fmt;

use crate::certificates::Encryption;
use crate::crd::{BackupStatus, RestoreState, VerificationStatus};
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
    /// The state that the operator has persisted: latches and the operation in progress.
    pub record: Record,
    pub slots: Seen<SlotsView>,
    /// The volume of each slot, including slots above the current count. A slot that is absent from
    /// a known map has no volume.
    pub volumes: Seen<BTreeMap<Slot, VolumeView>>,
    /// The state that each slot's node reports. A slot without an entry was not queried, and counts
    /// as unknown.
    pub nodes: BTreeMap<Slot, Seen<NodeView>>,
    /// The membership by a linearizable read. Before bootstrap it is `Unknown`.
    pub membership: Seen<MembershipView>,
    /// The names of the supporting objects (Services, certificates…) that differ from the rendered
    /// spec, in the order in which they must be applied. The StatefulSet's template is listed only
    /// once every object that its pods need is up to date.
    pub objects_due: Seen<Vec<String>>,
    /// Whether the PodDisruptionBudget must be updated for the cluster's size.
    pub budget_due: bool,
    /// The certificates of the ports that use TLS.
    pub encryption: Encryption,
    pub auth: AuthView,
    pub restore: RestoreSource,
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
    /// Whether it is deleted with `--cascade=orphan`, so that its dependents keep running.
    pub orphans: bool,
    /// Whether the object has the operator's finalizer. A platform without finalizers reports
    /// `true` until `Step::DropFinalizer` has been applied.
    pub finalizer: bool,
    /// The KvKeyspaces that have a partition in it. They are read only during its deletion.
    pub keyspaces: Seen<Vec<String>>,
    /// Whether it may be deleted although it has keyspaces, because another one will replace it.
    pub is_replaced: bool,
    /// Whether request annotations are never removed, because they are in the user's manifest file.
    pub requests_stay: bool,
    /// A newer version of the spec exists and cannot be read; the text names file, line and field.
    /// The pass works with the last good version.
    pub unreadable: Option<String>,
}

/// How the cluster's users and roles compare with the spec.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthView {
    /// The spec does not declare them, so clients manage them.
    Undeclared,
    /// A password is unavailable. The text states the cause and the remedy.
    PasswordMissing(String),
    /// The required changes, as a member describes them: "add user ada".
    Differences(Seen<Vec<String>>),
}

/// The restore request that is built from `spec.bootstrap.restore` and its Secrets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RestoreSource {
    /// The spec has no restore, or the cluster exists.
    Unused,
    /// A Secret is missing or incomplete; the text names it.
    SecretMissing(String),
    /// The digest of the request. The platform keeps the content.
    Digest(Seen<String>),
}

/// The scheduled verification of the archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verification {
    /// Verification is disabled and its objects do not exist, or the platform does not support it.
    Off,
    Idle(VerificationStatus),
    /// A run is in progress, which hides the outcome of the one before it.
    Running(VerificationStatus),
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
    /// The StatefulSet's replica count: slots `0..count` run. `None` if it does not exist.
    pub count: Option<u32>,
    /// Why the platform could not create a pod or process, for status messages.
    pub refused: Option<String>,
    /// Whether a deleted KvCluster of this name orphaned the StatefulSet, and it is not adopted
    /// yet.
    pub left: bool,
    /// The current or most recent instance in each slot. A slot below the count has no entry if
    /// nothing has been started in it yet.
    pub lives: BTreeMap<Slot, InstanceView>,
    /// The template revision that a new pod would get. `None` if the platform has no templates, or
    /// has not processed the latest one yet.
    pub revision: Option<String>,
    /// The size in the StatefulSet's PVC template, in bytes. `None` if there is no such template.
    pub volume_bytes: Option<u64>,
    /// The set's PVC template names another StorageClass than the spec.
    pub other_class: bool,
}

/// One instance of the pod or process in a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InstanceView {
    pub uid: SlotUid,
    pub state: LifeState,
    pub began: Option<UnixMs>,
    pub ready: bool,
    pub ready_since: Option<UnixMs>,
    /// Whether it was started from a template other than [`SlotsView::revision`]. `false` if that
    /// is unknown.
    pub outdated: bool,
    /// The epoch that it was started with, or `None` if none was specified.
    pub epoch: Option<u64>,
    pub volume: Option<VolumeUid>,
    /// Its name in messages: the pod's name, or `slot 0`.
    pub label: String,
    /// The client address, for display.
    pub endpoint: Option<String>,
    /// The value of its role label. `None` if the label is unset or the platform has none.
    pub role_label: Option<Role>,
    /// Whether this platform has a role label, which must then match the membership.
    pub wants_role_label: bool,
    /// Whether it has the labels that select it. Always `true` on a platform without labels.
    pub labelled: bool,
    /// Why it is not running, as the platform reports it. Used in messages.
    pub trouble: Option<String>,
    /// The machine it runs on, where there are several.
    pub host: Option<String>,
    /// Whether no StatefulSet owns it. It would then be neither recreated nor stopped with one.
    pub orphan: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LifeState {
    /// It is starting and cannot be queried yet.
    Starting,
    /// It has not started, for a reason that may be temporary.
    Pending(Pending),
    Running,
    Stopping,
    /// Its process has exited, and the platform does not restart it automatically.
    Dead(Death),
    /// Its process keeps exiting, and the platform restarts it automatically.
    CrashLooping {
        /// The number of restarts since it last ran stably.
        restarts: u32,
        exit: String,
        /// It was killed for using too much memory, which is no evidence of a bad disk.
        out_of_memory: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pending {
    Unschedulable,
    /// Its volume does not exist (kubernetes/kubernetes#74374).
    VolumeMissing,
    /// Its PVC exists but is not bound yet.
    VolumeUnbound,
    Image,
    /// Anything else: quota, admission, a mount that fails.
    Other,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Death {
    pub since: UnixMs,
    /// The number of consecutive exits without a stable run in between.
    pub failures: u32,
    /// The exit code or signal, for messages.
    pub exit: String,
    /// Whether it rejected its data directory (exit code 4). A restart alone will not fix that.
    pub data_refused: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeView {
    /// The volume's UID. An unstamped directory has one as well.
    pub uid: VolumeUid,
    /// The volume's owner, or `None` if it has no stamp.
    pub stamp: Option<Stamp>,
    /// Whether its deletion was requested. The deletion completes when nothing uses the volume.
    pub deleting: bool,
    /// Whether its labels and annotations are up to date. Always `true` without label support.
    pub labelled: bool,
    /// Whether it was never provisioned, so that it cannot hold data.
    pub never_provided: bool,
    /// Whether `Step::ReleaseVolume` has marked it as retained after the deletion of its cluster.
    pub released: bool,
    pub capacity_bytes: Option<u64>,
    /// The requested size, in bytes. `None` until the volume is provisioned, and on platforms
    /// without size requests.
    pub requested_bytes: Option<u64>,
    pub growth: Growth,
    /// Whether it is bound to a node that no longer exists.
    pub node_gone: bool,
    /// Set if the spec names another StorageClass than the volume has.
    pub other_class: Option<OtherClass>,
    pub name: Option<String>,
}

/// The StorageClass that a volume must move to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OtherClass {
    pub wanted: String,
    /// Why no volume of that class can be requested.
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
    /// The volume has grown. Its file system is resized online or at the next mount.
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
    /// The slot's incarnation, which increases whenever its volume is replaced.
    pub incarnation: u64,
}

/// The owner of a volume that a stamp names, for messages.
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
    /// Returns whether this object owns the volume. A recreated object has a different UID.
    pub fn is_owned_by(&self, owner: &ObjectUid) -> bool {
        self.owner_uid == *owner
    }
}

/// The state that a node reports through the admin service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeView {
    pub state: NodeState,
    pub directory: Option<DirectoryId>,
    /// The epoch of its data; 0 while unjoined.
    pub epoch: u64,
    pub log: LogEnd,
    pub version: String,
    /// The feature level of the cluster, as this node knows it.
    pub feature_level: u32,
    /// It serves linearizable reads.
    pub ready: bool,
    pub settings: SettingsView,
    /// The active certificate of each TLS port, by port name.
    pub certificates: BTreeMap<String, PortCertificate>,
    /// Why it rejects writes that add data, or `None` if it accepts them.
    pub shortage: Option<Shortage>,
    /// Writes to its disk have stopped completing.
    pub is_disk_stalled: bool,
    /// The state of the archive. Only a leader that has read the archive reports it.
    pub backup: Option<BackupStatus>,
    /// `None` unless this process has received a restore request.
    pub restore: Option<RestoreView>,
}

/// The progress of a restore, as the node reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreView {
    /// Identifies the request that this describes.
    pub token: String,
    pub state: RestoreState,
    pub problem: Option<String>,
    pub percent: Option<u8>,
    /// Identifies the data in the directory exactly.
    pub position: String,
    pub point: RestorePoint,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Shortage {
    /// The stored data has reached its quota.
    Quota { bytes: u64 },
    /// The disk of its data directory is nearly full.
    Disk { bytes: u64 },
    /// The keys and leases fill the smallest member, which has this memory limit.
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

/// The last entry of a member's log. Of two logs, the one with the greater `LogEnd` contains every
/// committed entry of the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogEnd {
    pub term: u64,
    /// The entry's index, or 0 if it is unknown.
    pub index: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NodeState {
    /// Its directory is empty: it waits for `Bootstrap` or `Join`.
    Unjoined,
    Joined {
        cluster_uuid: ClusterUuid,
        member: MemberId,
    },
    /// It was this member, has been removed, and no longer participates.
    Removed {
        cluster_uuid: ClusterUuid,
        member: MemberId,
    },
    /// It holds this member's data, but does not participate.
    Refusing {
        cluster_uuid: Option<ClusterUuid>,
        member: Option<MemberId>,
        why: Refusing,
        /// The node's explanation, for status messages.
        message: String,
    },
}

/// Why a node with data does not participate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusing {
    /// Its directory was rolled back to an older copy, so it has lost votes and entries (H4).
    RolledBack,
    Fenced,
    /// It is restoring, or repairing from its peers, and will then participate automatically.
    Busy,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    Voter,
    /// Receives the log, but does not vote.
    Learner,
}

/// The membership by a linearizable read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MembershipView {
    pub cluster_uuid: ClusterUuid,
    /// The log index of the latest configuration entry. Changes are compare-and-set on it.
    pub config_index: u64,
    /// Grows with each quorum recovery.
    pub epoch: u64,
    pub term: u64,
    pub leader: Option<MemberId>,
    /// A configuration change is in flight (joint, or appended and not committed).
    pub changing: bool,
    pub cluster_id: ClusterId,
    /// The members, by ID (H57: never by position).
    pub members: BTreeMap<MemberId, MemberView>,
}

/// One member, as the leader sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberView {
    /// The slot that its address refers to, or `None` if the address is outside this cluster.
    pub slot: Option<Slot>,
    pub role: Role,
    /// Whether its log is within the leader's allowed lag of the commit index.
    pub caught_up: bool,
    /// Whether the leader has heard from it within two election timeouts. True for the leader.
    pub in_contact: bool,
    /// The number of log entries by which it lags.
    pub lag: u64,
    pub db_size_bytes: u64,
}

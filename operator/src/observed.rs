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

/// Everything one pass saw, and what the pass may use up: the time and fresh random numbers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Observed {
    /// The `KvCluster` object (or manifest file), read live.
    pub object: ObjectView,
    /// What the operator itself wrote down earlier: latches and the operation in flight.
    pub record: Record,
    pub slots: Seen<SlotsView>,
    /// The volume of each slot, also of slots above the present count; absent from a known map
    /// means that there is none.
    pub volumes: Seen<BTreeMap<Slot, VolumeView>>,
    /// What the node in each slot says of itself. A slot that is missing here was not asked, which
    /// counts as unknown.
    pub nodes: BTreeMap<Slot, Seen<NodeView>>,
    /// The membership by a linearizable read. Before bootstrap it is `Unknown`.
    pub membership: Seen<MembershipView>,
    /// Names of the other objects (services, certificates…) whose live content differs from what
    /// the spec renders to, in the order in which they are to be applied; the set's template only
    /// when nothing that its pods need does.
    pub objects_due: Seen<Vec<String>>,
    /// The budget that keeps drains from stopping too many members is not what the size asks for.
    pub budget_due: bool,
    /// The certificates of ports that are to be encrypted.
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
    /// The namespace it is in; a manifest file is in none.
    pub namespace: Option<String>,
    pub name: String,
    /// Generation of the spec; for a file, a counter of its accepted versions.
    pub generation: i64,
    pub deleting: bool,
    /// It is being deleted alone: what belongs to it is to stay and to go on running.
    pub orphans: bool,
    /// Our finalizer is on the object. A platform without finalizers says `true` until
    /// `Step::DropFinalizer` was applied.
    pub finalizer: bool,
    /// The KvKeyspaces that have a partition in it. They are read only during its deletion.
    pub keyspaces: Seen<Vec<String>>,
    /// Whether it may be deleted although it has keyspaces, because another one will replace it.
    pub is_replaced: bool,
    /// Requests in annotations stay where they are: a manifest file is the user's own.
    pub requests_stay: bool,
    /// A newer version of the spec exists and cannot be read; the text names file, line and field.
    /// The pass works with the last good version.
    pub unreadable: Option<String>,
}

/// Users and roles, beside what the spec declares.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthView {
    /// They are left to clients.
    Undeclared,
    /// A password is not to be had; the text says why, and what to do.
    PasswordMissing(String),
    /// What is to be changed, in a member's words: "add user ada".
    Differences(Seen<Vec<String>>),
}

/// The request that `spec.bootstrap.restore` and its Secrets amount to.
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
    /// It is not wanted and nothing of it exists, or the platform runs none.
    Off,
    Idle(VerificationStatus),
    /// A run is in progress, which hides the outcome of the one before it.
    Running(VerificationStatus),
}

/// Random numbers a pass may use up. They come from outside so that the planner has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entropy {
    /// For a member that is to be added. Not zero.
    pub member_id: MemberId,
    pub cluster_uuid: ClusterUuid,
    pub operation_id: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotsView {
    /// How many slots the set is to have: slots `0..count` run. `None`: the set does not exist.
    pub count: Option<u32>,
    /// Why the platform could not begin what is to run in a slot, for people.
    pub refused: Option<String>,
    /// An earlier object of this name was deleted without it, and nobody has taken it over yet.
    pub left: bool,
    /// What runs, or ran last, in each slot. A slot may be missing although it is below the count:
    /// then nothing was started in it yet.
    pub lives: BTreeMap<Slot, InstanceView>,
    /// The template that lives begun now would have. `None` where the platform has no templates, or
    /// has not taken the newest one in yet.
    pub revision: Option<String>,
    /// The size that the set gives to volumes it makes by itself, in bytes. `None` where a set
    /// makes none.
    pub volume_bytes: Option<u64>,
    /// The set's PVC template names another StorageClass than the spec.
    pub other_class: bool,
}

/// One life of a slot: a pod or a process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InstanceView {
    pub uid: SlotUid,
    pub state: LifeState,
    pub began: Option<UnixMs>,
    pub ready: bool,
    pub ready_since: Option<UnixMs>,
    /// It began with another template than [`SlotsView::revision`]; `false` where that is not
    /// known.
    pub outdated: bool,
    /// The epoch it was told to take part in when it began; `None` when nothing was said.
    pub epoch: Option<u64>,
    pub volume: Option<VolumeUid>,
    /// How it is shown to people: a pod's name, or `slot 0`.
    pub label: String,
    /// Client address, for people.
    pub endpoint: Option<String>,
    /// The role the platform's label carries; `None` also where a platform has no such label.
    pub role_label: Option<Role>,
    /// The role label exists on this platform and must follow the membership.
    pub wants_role_label: bool,
    /// It carries the labels by which it is found. A platform without labels says `true`.
    pub labelled: bool,
    /// What the platform says keeps it from running, for people.
    pub trouble: Option<String>,
    /// The machine it runs on, where there are several.
    pub host: Option<String>,
    /// No set owns it: nobody would start it again, or stop it with the set.
    pub orphan: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LifeState {
    /// Being started; it cannot be asked yet.
    Starting,
    /// Not started, for a reason that may go away by itself.
    Pending(Pending),
    Running,
    Stopping,
    /// Its process has ended, and the platform will not start it again by itself.
    Dead(Death),
    /// Its process ends again and again, and the platform starts it again by itself.
    CrashLooping {
        /// How often it was started since it last stayed up.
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
    /// Its volume is asked for and not there yet.
    VolumeUnbound,
    Image,
    /// Anything else: quota, admission, a mount that fails.
    Other,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Death {
    pub since: UnixMs,
    /// How often in a row it ended without having stayed up.
    pub failures: u32,
    /// Exit code or signal, for people.
    pub exit: String,
    /// It refused its data directory (exit code 4): starting it again will not help by itself.
    pub data_refused: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeView {
    /// Which volume. An unstamped directory has a UID as well.
    pub uid: VolumeUid,
    /// Whom it belongs to; `None` when nobody stamped it.
    pub stamp: Option<Stamp>,
    /// Its deletion was asked for and waits for its user to go.
    pub deleting: bool,
    /// Its labels and annotations are up to date. A platform without labels says `true`.
    pub labelled: bool,
    /// The platform has never provided it: nothing can be on it.
    pub never_provided: bool,
    /// It is marked as kept after its cluster
    /// (`Step::ReleaseVolume`).
    pub released: bool,
    pub capacity_bytes: Option<u64>,
    /// The size that was asked for, in bytes; `None` until the platform has made the volume, and
    /// where sizes are not asked for.
    pub requested_bytes: Option<u64>,
    pub growth: Growth,
    /// It is tied to a machine that no longer exists.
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

/// Whether a volume can grow, and how far it is with that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Growth {
    /// Nothing is known that would keep it from growing.
    Possible,
    Refused(String),
    /// Whether it may grow could not be read.
    Unknown(String),
    UnderWay,
    /// It has grown, and what is on it grows when it is next mounted, or by itself.
    Unmounted {
        since: UnixMs,
    },
    /// The platform tried and failed; its own words.
    Failed(String),
}

/// Whom a volume belongs to. Written before the volume is first used.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Stamp {
    pub cluster_uuid: ClusterUuid,
    pub owner_uid: ObjectUid,
    pub slot: Slot,
    pub member: MemberId,
    /// Which life of the slot this is; grows when its volume is replaced.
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
    /// Whether the stamp is of this object (a recreated object of the same name is another).
    pub fn is_owned_by(&self, owner: &ObjectUid) -> bool {
        self.owner_uid == *owner
    }
}

/// What a node says of itself over the admin service.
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
    /// The certificate in force on each of its ports that is encrypted, by the port's name.
    pub certificates: BTreeMap<String, PortCertificate>,
    /// Why it refuses writes that add data; `None` while it does not.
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
    /// The history has the size that its quota allows.
    Quota { bytes: u64 },
    /// The disk of its data directory is nearly full.
    Disk { bytes: u64 },
    /// The keys and leases fill the smallest member, which has this memory limit.
    Memory { bytes: u64 },
}

/// The settings that a node takes while it runs, as far as it says.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SettingsView {
    /// Digest of the file in force; `None` when it began without one.
    pub digest: Option<String>,
    /// Why the file as it is now is not in force, in its own words.
    pub problem: Option<String>,
}

/// The certificate in force on one port of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PortCertificate {
    pub serial: String,
    /// Digest of the certificates it trusts; empty when it asks callers for none.
    pub bundle: String,
}

/// The last entry of a member's log. The later one holds all that a quorum may have acknowledged to
/// either.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LogEnd {
    pub term: u64,
    /// Its index; 0 when nothing is known.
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
    /// It was the member of that ID, was removed, and stays out.
    Removed {
        cluster_uuid: ClusterUuid,
        member: MemberId,
    },
    /// It belongs to that member and does not take part.
    Refusing {
        cluster_uuid: Option<ClusterUuid>,
        member: Option<MemberId>,
        why: Refusing,
        /// The node's own words, for people.
        message: String,
    },
}

/// Why a node with data does not take part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusing {
    /// Its directory is an older copy of itself: it has forgotten votes and entries (H4).
    RolledBack,
    Fenced,
    /// It will take part by itself: restoring, or repairing from its peers.
    Busy,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    Voter,
    /// Only receives.
    Learner,
}

/// The membership by a linearizable read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MembershipView {
    pub cluster_uuid: ClusterUuid,
    /// Log index of the newest configuration entry; changes are compare-and-set on it.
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
    /// The slot its address leads to; `None` when the address is not one of this cluster's slots.
    pub slot: Option<Slot>,
    pub role: Role,
    /// What it holds is within the leader's bound of what is committed.
    pub caught_up: bool,
    /// The leader heard from it within two election timeouts (the leader hears from itself).
    pub in_contact: bool,
    /// Entries it lacks.
    pub lag: u64,
    pub db_size_bytes: u64,
}

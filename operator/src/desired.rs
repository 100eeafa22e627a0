//! The desired state: a validated spec in the planner's types.
//!
//! Only `validate` constructs it, and the planner never reads the resource itself.
//!
//! Must not know: YAML, Kubernetes types.

use crate::ids::{ClusterUuid, MemberId, Slot};

/// A validated spec: the part of it that the planner acts on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Desired {
    pub name: String,
    /// Voting members wanted, 1 to 7.
    pub replicas: u32,
    pub version: String,
    pub bootstrap: Bootstrap,
    pub switch: Option<Switch>,
    /// Size of a new volume, in bytes.
    pub storage_bytes: u64,
    pub when_deleted: VolumePolicy,
    pub when_scaled: VolumePolicy,
    /// Whether the cluster shares its client CA, so that keyspaces can use it.
    pub is_in_pool: bool,
    pub repair: Repair,
    /// If set, the operator only updates the status and handles deletion.
    pub paused: bool,
    /// If set, the user restarts outdated pods, and the operator only reports them.
    pub manual_update: bool,
    /// How long a member must have been ready before the next is stopped, in milliseconds.
    pub min_ready_ms: i64,
    /// How long a member may take to serve again before the update counts as stalled, in
    /// milliseconds.
    pub progress_deadline_ms: i64,
    /// If set, every pod is stopped. The volumes and the membership are kept.
    pub hibernate: bool,
    pub once: Vec<Once>,
    /// A user's request to recover from quorum loss, or the error if it cannot be parsed.
    pub recover_request: Option<Result<RecoverRequest, String>>,
    /// How long the quorum must have been lost before a recovery starts, in milliseconds.
    pub min_outage_ms: i64,
    pub sizes: Sizes,
    pub tls_peer: bool,
    pub tls_client: bool,
    /// Warnings about a valid spec. Each names its field.
    pub warnings: Vec<String>,
}

impl Desired {
    pub fn asks_to_replace(&self, slot: Slot, member: MemberId) -> bool {
        let wanted = Asks::Replace(ReplaceRequest { slot, member });
        self.once.iter().any(|request| request.asks == wanted)
    }

    pub fn asks_to_force_promotion(&self, cluster: ClusterUuid) -> bool {
        let wanted = Asks::ForcePromotion(cluster);
        self.once.iter().any(|request| request.asks == wanted)
    }

    /// Returns the request to adopt the copies with this ID, and the ordinal that it names.
    pub fn asks_to_adopt(&self, id: &str) -> Option<(&str, Option<Slot>)> {
        self.once.iter().find_map(|request| match request.asks {
            Asks::AdoptCopies { from } if request.text.split(',').next() == Some(id) => {
                Some((request.text.as_str(), from))
            }
            _ => None,
        })
    }

    pub fn asks_to_abort(&self, id: &str) -> bool {
        let mut all = self.once.iter();
        all.any(|request| request.asks == Asks::Abort && request.text == id)
    }
}

/// The settings for taking over from etcd.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Switch {
    /// Identifies the attempt that the user has requested.
    pub finish: Option<String>,
    pub deadline_ms: u64,
    pub ignores_direct_clients: bool,
}

/// The sizes that a spec asks for, in bytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sizes {
    /// The members' memory limit, and the field that sets it.
    pub memory: Option<(u64, &'static str)>,
    /// `spec.quotaBackendBytes`. Without it, the quota follows the volumes.
    pub quota: Option<u64>,
    pub volume: u64,
}

/// A one-time request that a user makes by annotation. It is executed, recorded and removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Once {
    pub annotation: &'static str,
    /// The annotation's value. Repeating the same value has no effect.
    pub text: String,
    pub asks: Asks,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Asks {
    Replace(ReplaceRequest),
    /// Transfer leadership to the member with this pod ordinal.
    Lead(Slot),
    /// Abort the operation whose ID is [`Once::text`].
    Abort,
    /// Promote this standby with the data that it already has. The request names the cluster's
    /// UUID, so it cannot affect a later restore if it stays in the manifest.
    ForcePromotion(ClusterUuid),
    /// Start the cluster from the copies whose ID begins [`Once::text`]. `None` selects the one
    /// with the most recent log.
    AdoptCopies {
        from: Option<Slot>,
    },
}

/// How a cluster is created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bootstrap {
    New,
    /// From the volumes of an earlier cluster. `None` accepts whichever cluster they hold.
    Adopt(Option<ClusterUuid>),
    Restore(Restore),
}

/// The settings of `spec.bootstrap.restore` that the planner needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Restore {
    /// Keep following the archive as a standby, instead of starting the cluster.
    pub follow: bool,
    /// Whether to create an empty cluster if the backup archive is empty.
    pub allow_empty: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumePolicy {
    Retain,
    Delete,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairPolicy {
    /// Replace the lost member with one that has the same pod ordinal and a new ID.
    Replace,
    /// Report the loss and wait for the user.
    Report,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Repair {
    /// The policy for a volume that is missing, empty, or belongs to another member.
    pub lost_volume: RepairPolicy,
    /// The policy for a volume that is bound to a node that no longer exists.
    pub node_gone: RepairPolicy,
    pub crash_loop: RepairPolicy,
    /// The number of consecutive exits that counts as a crash loop.
    pub crash_loop_threshold: u32,
    /// How long a learner may take to catch up, in milliseconds.
    pub learner_deadline_ms: i64,
}

/// A user's request to replace one member. The member ID makes it idempotent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplaceRequest {
    pub slot: Slot,
    pub member: MemberId,
}

/// A user's request to recover from quorum loss. The epoch makes it idempotent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoverRequest {
    /// The survivor's pod ordinal. `None` selects the member with the most up-to-date log.
    pub from: Option<Slot>,
    /// The epoch whose quorum is lost.
    pub epoch: u64,
    /// If set, the recovery does not wait for old pods to terminate, although they may still serve.
    pub force: bool,
    pub text: String,
}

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
    /// Size of a new volume, in bytes.
    pub storage_bytes: u64,
    pub when_deleted: VolumePolicy,
    pub when_scaled: VolumePolicy,
    pub repair: Repair,
    /// Status and deletion only.
    pub paused: bool,
    /// A human stops slots that are to be restarted; the operator only reports.
    pub manual_update: bool,
    /// How long a member must have been ready before the next is stopped, in milliseconds.
    pub min_ready_ms: i64,
    /// How long a member may take to serve again before the update counts as stalled, in
    /// milliseconds.
    pub progress_deadline_ms: i64,
    /// Stop every slot, keep volumes and membership.
    pub hibernate: bool,
    pub once: Vec<Once>,
    /// A human asks for the recovery from a lost quorum; in error, what is wrong with the words.
    pub recover_request: Option<Result<RecoverRequest, String>>,
    /// How long no quorum must have answered before a recovery begins, in milliseconds.
    pub min_outage_ms: i64,
    /// Digest of the settings that members are to have in force while they run.
    pub settings: String,
    pub tls_peer: bool,
    pub tls_client: bool,
    /// What is allowed and worth saying, each naming its field.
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

    pub fn asks_to_abort(&self, id: &str) -> bool {
        let mut all = self.once.iter();
        all.any(|request| request.asks == Asks::Abort && request.text == id)
    }
}

/// A human's request for one thing: carried out once, written down, then taken off the object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Once {
    pub annotation: &'static str,
    /// The request verbatim; repeating it verbatim asks for nothing new.
    pub text: String,
    pub asks: Asks,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Asks {
    Replace(ReplaceRequest),
    /// Let the member in this slot lead.
    Lead(Slot),
    /// Abort the operation whose ID is the text.
    Abort,
    /// Promote this standby with the data that it has. The UUID keeps a request that stays in a
    /// manifest from affecting a later restore.
    ForcePromotion(ClusterUuid),
}

/// How a cluster that does not exist yet comes to be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bootstrap {
    New,
    /// From the volumes of an earlier cluster. `None` accepts whichever cluster they hold.
    Adopt(Option<ClusterUuid>),
    Restore(Restore),
}

/// The part of a restore that the planner acts on. The platform passes the rest to the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Restore {
    /// Remain a standby.
    pub follow: bool,
    /// An empty archive leads to an empty cluster.
    pub allow_empty: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumePolicy {
    Retain,
    Delete,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairPolicy {
    /// Replace it in place, under a new ID.
    Replace,
    /// Say so and wait for a human.
    Report,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Repair {
    /// The volume is gone, empty, or not this member's.
    pub lost_volume: RepairPolicy,
    /// The volume is tied to a machine that is gone.
    pub node_gone: RepairPolicy,
    pub crash_loop: RepairPolicy,
    /// From how many ends in a row on that is a crash loop.
    pub crash_loop_threshold: u32,
    /// How long a learner may take to catch up, in milliseconds.
    pub learner_deadline_ms: i64,
}

/// A human's request to replace one member. The ID makes repeating it harmless.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplaceRequest {
    pub slot: Slot,
    pub member: MemberId,
}

/// A human's request to recover from a lost quorum. The epoch makes repeating it harmless.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoverRequest {
    /// The slot whose member is to survive; `None` for the one whose log is furthest.
    pub from: Option<Slot>,
    /// The epoch whose quorum is lost.
    pub epoch: u64,
    /// Lives that do not end are not waited for, at the risk that they still serve.
    pub force: bool,
    pub text: String,
}

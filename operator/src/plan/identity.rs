//! Halts the plan if a member or volume belongs to another cluster or another pod ordinal.
//!
//! The operator must never bind, join or delete foreign data, so the user has to resolve this.

use super::{Decision, Facts, Reason, Verdict, adopt, note};
use crate::desired::Bootstrap;
use crate::ids::{ClusterUuid, Slot};
use crate::observed::{NodeState, Seen, Stamp, VolumeView};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conflict {
    pub reason: Reason,
    /// Describes the foreign data, its location and the remedy.
    pub message: String,
}

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    match conflict(facts) {
        Some(Conflict { reason, message }) => Decision::Conflict(note(reason, message)),
        None => Decision::Pass,
    }
}

/// Returns the first identity conflict by pod ordinal. Nodes are checked before volumes.
pub fn conflict(facts: &Facts) -> Option<Conflict> {
    let nodes = facts.observed.nodes.iter();
    let states = nodes.filter_map(|(slot, node)| Some((*slot, &node.known()?.state)));
    if let Some(conflict) = states
        .into_iter()
        .find_map(|(slot, state)| node_conflict(facts, slot, state))
    {
        return Some(conflict);
    }

    let Seen::Known(volumes) = &facts.observed.volumes else {
        return None;
    };
    volumes
        .iter()
        .find_map(|(slot, volume)| volume_conflict(facts, *slot, volume))
}

fn cluster_of(state: &NodeState) -> Option<ClusterUuid> {
    match state {
        NodeState::Unjoined => None,
        NodeState::Joined { cluster_uuid, .. } | NodeState::Removed { cluster_uuid, .. } => {
            Some(*cluster_uuid)
        }
        NodeState::Refusing { cluster_uuid, .. } => *cluster_uuid,
    }
}

fn node_conflict(facts: &Facts, slot: Slot, state: &NodeState) -> Option<Conflict> {
    let theirs = cluster_of(state)?;
    match facts.cluster() {
        Some(ours) if ours != theirs => Some(Conflict {
            reason: Reason::ClusterIdMismatch,
            message: format!(
                "{} belongs to cluster {theirs}, not to {ours}. Restore its data directory from \
                 this cluster, or give it an empty one. Nothing was changed.",
                facts.pod(slot)
            ),
        }),
        Some(_) => None,
        None => conflict_without_uuid(facts, slot, theirs),
    }
}

fn volume_conflict(facts: &Facts, slot: Slot, volume: &VolumeView) -> Option<Conflict> {
    // A running member's own report overrides the ownership annotations of its volume (H61). A
    // volume that was never provisioned holds no data.
    if facts.tenant(slot, volume).is_some() || volume.never_provided {
        return None;
    }

    let stamp = volume.stamp.as_ref()?;
    let Some(ours) = facts.cluster() else {
        return conflict_without_uuid(facts, slot, stamp.cluster_uuid);
    };
    if stamp.cluster_uuid != ours {
        return Some(Conflict {
            reason: Reason::StaleVolume,
            message: format!(
                "{} belongs to cluster {}, not to {ours}. If you do not need its data, delete it.",
                facts.claim(slot, volume),
                stamp.cluster_uuid
            ),
        });
    }

    misplaced(facts, slot, volume, stamp)
}

/// Reports a member's volume that is attached to the wrong pod. Deleting it would lose a voter.
fn misplaced(facts: &Facts, slot: Slot, volume: &VolumeView, stamp: &Stamp) -> Option<Conflict> {
    let is_removed = facts.membership.is_some() && facts.member(stamp.member).is_none();
    if stamp.slot == slot || is_removed {
        return None;
    }

    // If the member still has its volume at its own ordinal, this volume is only a copy of it.
    let home = facts
        .volume(stamp.slot)
        .ok()
        .flatten()
        .and_then(|home| home.stamp.as_ref());
    if home.is_some_and(|home| home.slot == stamp.slot && home.member == stamp.member) {
        return None;
    }

    Some(Conflict {
        reason: Reason::StaleVolume,
        message: format!(
            "{} belongs to member {} ({}). Stop both pods and return each volume to its own pod. \
             Nothing was changed.",
            facts.claim(slot, volume),
            stamp.member,
            facts.pod(stamp.slot)
        ),
    })
}

/// Returns the conflict, if any, for data of cluster `theirs` while the status has no cluster UUID.
fn conflict_without_uuid(facts: &Facts, slot: Slot, theirs: ClusterUuid) -> Option<Conflict> {
    if facts.own_lost_cluster() == Some(theirs) {
        return None;
    }

    let pod = facts.pod(slot);
    let message = match facts.desired.bootstrap {
        Bootstrap::Adopt(Some(wanted)) if wanted == theirs => return None,
        Bootstrap::Adopt(None) => {
            let other = clusters(facts).find(|other| *other != theirs)?;
            format!(
                "The volumes hold data of two clusters, {theirs} and {other}. Set \
                 spec.bootstrap.adopt.clusterUUID, and delete the PVCs of the other cluster."
            )
        }
        Bootstrap::Adopt(Some(wanted)) => format!(
            "{pod} has a volume with data of cluster {theirs}, and spec.bootstrap.adopt names {wanted}. \
             Correct the UUID, or delete that volume. Nothing was changed."
        ),
        Bootstrap::New | Bootstrap::Restore(_) => format!(
            "{pod} has a volume with data of cluster {theirs}, left by an earlier KvCluster with \
             this name. {} Nothing was changed.",
            adopt::choice(facts, Some(theirs))
        ),
    };

    Some(Conflict {
        reason: Reason::AdoptionRequired,
        message,
    })
}

/// Returns the cluster UUIDs that the volumes' annotations and the running members name.
fn clusters<'a>(facts: &'a Facts) -> impl Iterator<Item = ClusterUuid> + 'a {
    let volumes = facts.observed.volumes.known().into_iter().flatten();
    let stamped = volumes.filter_map(|(_, volume)| Some(volume.stamp.as_ref()?.cluster_uuid));
    let nodes = facts.observed.nodes.keys();
    stamped.chain(nodes.filter_map(|slot| cluster_of(facts.node(*slot)?)))
}

//! Provides a volume for a new member, at a pod ordinal that may still have an old one.
//!
//! The volume of a current member is deleted only if that member has another at its own ordinal.
//! One without ownership annotations is deleted if the recorded operation names it. Otherwise its
//! node's report decides. An empty volume is adopted, one of a removed member follows
//! `spec.storage.whenScaled`, and any other is left to the user. Assumes that the membership is
//! known.

use super::objects::raise_to;
use super::{Decision, Facts, Reason, Step, note};
use crate::desired::VolumePolicy;
use crate::ids::{ClusterUuid, Slot, VolumeUid};
use crate::observed::{InstanceView, LifeState, NodeState, Pending, Stamp, VolumeView};
use crate::record::Newcomer;

/// Returns `Pass` if the new member's volume exists, or else the next step toward creating it.
/// That step may delete an old volume at this ordinal, or restart its pod. `condemned` is the
/// volume that is being replaced.
pub(super) fn fresh(
    facts: &Facts,
    cluster: ClusterUuid,
    newcomer: &Newcomer,
    condemned: Option<&VolumeUid>,
    reason: Reason,
) -> Decision {
    let slot = newcomer.slot;
    let wanted = facts.stamp(cluster, slot, newcomer.member, newcomer.incarnation);
    let volume = match facts.volume(slot) {
        Ok(volume) => volume,
        Err(why) => {
            return Decision::Wait(note(
                reason,
                format!("The volumes could not be read: {why}."),
            ));
        }
    };

    match volume {
        None => Decision::Act(Step::EnsureVolume {
            stamp: wanted,
            adopt: None,
        }),
        Some(volume) if volume.deleting => release(facts, slot, volume, reason),
        // This PVC was never provisioned and the spec names another StorageClass, so recreate it.
        Some(volume) if volume.never_provided && volume.other_class.is_some() => {
            let uid = volume.uid.clone();
            Decision::Act(Step::DeleteVolume { slot, uid })
        }
        Some(volume) if volume.stamp.as_ref() == Some(&wanted) => mounted(facts, slot, volume),
        Some(volume) => displace(facts, wanted, volume, condemned, reason),
    }
}

/// Stops the pod that uses a volume that is being deleted, so that the deletion can complete.
fn release(facts: &Facts, slot: Slot, volume: &VolumeView, reason: Reason) -> Decision {
    match facts.life(slot) {
        Some(life)
            if facts.is_occupied(slot)
                && life.state != LifeState::Stopping
                && life.volume.as_ref() == Some(&volume.uid) =>
        {
            Decision::Act(restart(slot, life))
        }
        _ => Decision::Wait(note(
            reason,
            format!("The volume of {} is being deleted.", facts.pod(slot)),
        )),
    }
}

/// Restarts a pod that was started without its current volume.
fn mounted(facts: &Facts, slot: Slot, volume: &VolumeView) -> Decision {
    let Some(life) = facts.life(slot) else {
        return Decision::Pass;
    };
    let uses_other_volume = life.volume.as_ref().is_some_and(|held| *held != volume.uid);
    let leaving = matches!(life.state, LifeState::Stopping | LifeState::Dead(_));
    if (uses_other_volume || is_stuck_without_volume(life)) && !leaving {
        return Decision::Act(restart(slot, life));
    }
    Decision::Pass
}

/// A pod that was created while its PVC was being deleted stays pending until it is recreated
/// (kubernetes/kubernetes#74374).
fn is_stuck_without_volume(life: &InstanceView) -> bool {
    life.state == LifeState::Pending(Pending::VolumeMissing)
}

fn restart(slot: Slot, life: &InstanceView) -> Step {
    Step::StopSlot {
        slot,
        uid: life.uid.clone(),
        asking: None,
    }
}

/// Deletes, adopts or reports a volume that already exists at a new member's pod ordinal.
fn displace(
    facts: &Facts,
    wanted: Stamp,
    volume: &VolumeView,
    condemned: Option<&VolumeUid>,
    reason: Reason,
) -> Decision {
    let slot = wanted.slot;
    let uid = volume.uid.clone();
    let Some(stamp) = &volume.stamp else {
        return claim_unstamped(facts, wanted, volume, condemned, reason);
    };

    // A current member's volume is kept, unless that member also has one at its own ordinal.
    let home = facts
        .volume(stamp.slot)
        .ok()
        .flatten()
        .and_then(|home| home.stamp.as_ref());
    let is_copy = stamp.slot != slot && home.is_some_and(|home| home.member == stamp.member);
    if facts.member(stamp.member).is_some() && !is_copy {
        return Decision::Wait(note(
            Reason::StaleVolume,
            format!(
                "{} belongs to member {}, which is still in the cluster. Return it to that \
                 member's pod. Nothing was changed.",
                facts.claim(slot, volume),
                stamp.member
            ),
        ));
    }

    // No policy keeps a volume that is from another ordinal, or the one that is being replaced.
    if stamp.slot != slot || condemned == Some(&uid) {
        return Decision::Act(Step::DeleteVolume { slot, uid });
    }

    reuse_or_delete(facts, wanted, uid)
}

/// Applies `spec.storage.whenScaled` to a removed member's volume at the new member's ordinal.
fn reuse_or_delete(facts: &Facts, wanted: Stamp, uid: VolumeUid) -> Decision {
    let slot = wanted.slot;
    Decision::Act(match facts.desired.when_scaled {
        VolumePolicy::Retain => Step::EnsureVolume {
            stamp: wanted,
            adopt: Some(uid),
        },
        VolumePolicy::Delete => Step::DeleteVolume { slot, uid },
    })
}

/// Deletes, adopts or reports a volume without ownership annotations at the new member's ordinal.
fn claim_unstamped(
    facts: &Facts,
    wanted: Stamp,
    volume: &VolumeView,
    condemned: Option<&VolumeUid>,
    reason: Reason,
) -> Decision {
    let slot = wanted.slot;
    let uid = volume.uid.clone();
    if condemned == Some(&uid) {
        return Decision::Act(Step::DeleteVolume { slot, uid });
    }

    // A node's report describes this volume only if its pod has mounted it.
    let uses_volume = facts
        .life(slot)
        .is_some_and(|life| life.volume.as_ref() == Some(&uid));
    match facts.node(slot).filter(|_| uses_volume) {
        Some(NodeState::Unjoined) => {
            return Decision::Act(Step::EnsureVolume {
                stamp: wanted,
                adopt: Some(uid),
            });
        }
        // The volume belongs to a former member of this cluster, and has only lost its annotations.
        Some(
            NodeState::Joined {
                cluster_uuid,
                member,
            }
            | NodeState::Removed {
                cluster_uuid,
                member,
            },
        ) if *cluster_uuid == wanted.cluster_uuid && facts.member(*member).is_none() => {
            return reuse_or_delete(facts, wanted, uid);
        }
        // Only a node can report whether the volume is empty, so start one.
        _ => {
            if let Some(step) = raise_to(facts, slot) {
                return Decision::Act(step);
            }
            if let Some(life) = facts
                .life(slot)
                .filter(|life| is_stuck_without_volume(life))
            {
                return Decision::Act(restart(slot, life));
            }
        }
    }

    let claim = facts.claim(slot, volume);
    // The StatefulSet controller often recreates a PVC before the operator does (H68).
    if !uses_volume || facts.node(slot).is_none() {
        let pod = facts.pod(slot);
        let message =
            format!("{claim} has no owner yet. Waiting for {pod} to report whether it is empty.");
        return Decision::Wait(note(reason, message));
    }
    Decision::Wait(note(
        Reason::StaleVolume,
        format!("{claim} holds data of another member. If you do not need that data, delete it."),
    ))
}

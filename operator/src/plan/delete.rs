//! Deletes a cluster: first the StatefulSet, then the volumes if the retention policy specifies it.
//!
//! Deletion contacts no member and needs no quorum (H27). It affects only volumes annotated with
//! this object's UID, because a later object with the same name is a different owner (H32). With
//! `--cascade=orphan`, only the KvCluster is deleted.
//!
//! Most clusters have no finalizer, and leave their deletion to the garbage collector.

use super::{Decision, Facts, Note, Reason, Step, Verdict, note};
use crate::crd::ANNOTATION_REPLACE_CLUSTER;
use crate::desired::VolumePolicy;
use crate::observed::{LifeState, Seen};
use crate::record::OperationKind;

/// The most keyspaces that a condition names.
const KEYSPACES_SHOWN: usize = 10;

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if !facts.observed.object.deleting {
        return Decision::Pass;
    }
    match next_step(facts) {
        Ok(step) => Decision::Act(step),
        Err(note) => Decision::Halt(note),
    }
}

/// Keeps the finalizer only while a deletion would have work to do. It makes the deletion depend on
/// the operator, which the deletion of their common namespace stops first.
pub(super) fn finalizer(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let Some(has_finalizer) = facts.observed.object.finalizer else {
        return Decision::Pass;
    };

    let desired = facts.desired;
    let is_needed = desired.when_deleted == VolumePolicy::Delete
        || desired.is_in_pool
        || may_orphan_pods(facts).unwrap_or(has_finalizer);

    match is_needed == has_finalizer {
        true => Decision::Pass,
        false => Decision::Act(Step::SetFinalizer { is_needed }),
    }
}

/// Returns whether the garbage collector could miss the pods, because their StatefulSet is being
/// recreated. Returns `None` if the pods could not be read.
fn may_orphan_pods(facts: &Facts) -> Option<bool> {
    let slots = facts.observed.slots.known()?;
    let operation = facts.operation().map(|operation| &operation.kind);
    let is_expanding = matches!(operation, Some(OperationKind::ExpandVolumes(_)));

    Some(is_expanding || slots.other_class || slots.lives.values().any(|life| life.orphan))
}

/// Returns the next step of the deletion. The volumes are handled only after every pod has stopped.
fn next_step(facts: &Facts) -> Result<Step, Note> {
    let waiting = |message: String| note(Reason::Deleting, message);
    let object = &facts.observed.object;

    if object.orphans && object.finalizer == Some(true) {
        return Ok(Step::DropFinalizer);
    }
    if object.orphans {
        return Err(waiting(
            "The KvCluster is being deleted, and its members keep running.".to_owned(),
        ));
    }

    let slots = match &facts.observed.slots {
        Seen::Known(slots) => slots,
        Seen::Unknown(why) => return Err(waiting(format!("The pods could not be read: {why}."))),
    };

    // Keyspaces block the deletion only while members exist. Foreground deletion removes those.
    let has_members = slots.count.is_some() || !slots.lives.is_empty();
    let when_deleted = match check_keyspaces(&object.keyspaces) {
        Err(why) if !object.is_replaced && has_members => return Err(waiting(why)),
        // Keyspaces may still use the cluster, and the volumes may hold their only copy.
        Err(_) => VolumePolicy::Retain,
        Ok(()) => facts.desired.when_deleted,
    };

    if slots.count.is_some() {
        return Ok(Step::DeleteSlots);
    }

    // Stop orphaned pods directly. They remain if the StatefulSet was about to be recreated.
    let orphans = slots.lives.iter().filter(|(_, life)| life.orphan);
    let mut running = orphans.filter(|(_, life)| life.state != LifeState::Stopping);
    if let Some((slot, life)) = running.next() {
        return Ok(Step::StopSlot {
            slot: *slot,
            uid: life.uid.clone(),
            asking: None,
        });
    }

    if let Some(slot) = slots.lives.keys().find(|slot| facts.is_occupied(**slot)) {
        return Err(waiting(format!("{} is stopping.", facts.pod(*slot))));
    }

    release_volumes(facts, when_deleted)
}

/// Deletes or releases the volumes, and then the object.
fn release_volumes(facts: &Facts, when_deleted: VolumePolicy) -> Result<Step, Note> {
    let waiting = |message: String| note(Reason::Deleting, message);
    let volumes = match &facts.observed.volumes {
        Seen::Known(volumes) => volumes,
        Seen::Unknown(why) => {
            return Err(waiting(format!("The volumes could not be read: {why}.")));
        }
    };

    for (slot, volume) in volumes {
        let owner = &facts.observed.object.uid;
        if !volume
            .stamp
            .as_ref()
            .is_some_and(|stamp| stamp.is_owned_by(owner))
        {
            continue;
        }

        let slot = *slot;
        let uid = volume.uid.clone();
        match when_deleted {
            VolumePolicy::Delete if volume.deleting => {
                return Err(waiting(format!(
                    "The volume of {} is being deleted.",
                    facts.pod(slot)
                )));
            }
            VolumePolicy::Delete => return Ok(Step::DeleteVolume { slot, uid }),
            // An unprovisioned PVC holds no data, and would block a new cluster of this name.
            VolumePolicy::Retain if volume.never_provided && !volume.deleting => {
                return Ok(Step::DeleteVolume { slot, uid });
            }
            VolumePolicy::Retain if !volume.released && !volume.never_provided => {
                return Ok(Step::ReleaseVolume { slot, uid });
            }
            VolumePolicy::Retain => {}
        }
    }

    if facts.observed.object.finalizer == Some(true) {
        return Ok(Step::DropFinalizer);
    }
    Err(waiting(
        "Only the KvCluster object remains to be deleted.".to_owned(),
    ))
}

/// Fails while a KvKeyspace uses the cluster, so that its members keep running.
fn check_keyspaces(keyspaces: &Seen<Vec<String>>) -> Result<(), String> {
    match keyspaces {
        Seen::Known(names) if names.is_empty() => Ok(()),
        Seen::Known(names) => Err(format!(
            "The members keep running until every KvKeyspace that uses this cluster is moved or \
             deleted. {} remain, such as: {}. To replace the cluster underneath them, annotate it \
             with {ANNOTATION_REPLACE_CLUSTER}=true.",
            names.len(),
            names[..names.len().min(KEYSPACES_SHOWN)].join(", ")
        )),
        Seen::Unknown(why) => Err(format!("The keyspaces could not be read: {why}.")),
    }
}

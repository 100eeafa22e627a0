//! Detects volumes that are copies from an earlier time, and keeps them from serving clients.
//!
//! Peers notice a single old copy. If the originals are no majority, the members could agree on a
//! lower revision than clients have seen, and may even have forgotten their votes. The finding is
//! recorded, and no other rule runs until the user adopts the copies or replaces them.
//!
//! A restored pod does not start, because the settings name the old UID of the ServiceAccount
//! until the rule `objects` runs. This rule stops only members that have started anyway. A waiting
//! pod stays, because a backup tool may still be filling its volume through it.

use std::collections::BTreeSet;

use super::{Decision, Facts, Note, Reason, Step, Verdict, copy_adoption, marks, note};
use crate::crd::ANNOTATION_ADOPT_COPIES;
use crate::ids::{Slot, VolumeUid};
use crate::observed::{LifeState, NodeState, Origin, Seen, VolumeView};
use crate::record::Copies;

/// Records copies when it first finds them. From then on, it halts the plan until they are adopted
/// or the finding is outdated. It also stops the members, unless `spec.paused` is set.
pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    let Some(copies) = &facts.observed.record.copies else {
        let evidence = replaced_volumes(facts).or_else(|| fallen_revision(facts));
        let step = evidence.map(|evidence| record_copies(facts, evidence));
        return step
            .or_else(|| mark_while_paused(facts))
            .map_or(Decision::Pass, Decision::Act);
    };

    if is_outdated(facts, copies) {
        return Decision::Act(Step::WriteCopies(None));
    }

    // This rule precedes the rule `paused`, so it must check the field itself.
    if facts.desired.paused {
        return Decision::Halt(adoption_required(facts, copies));
    }

    if facts.desired.asks_to_adopt(&copies.id).is_some() || copies.adoption.is_some() {
        return copy_adoption::decide(facts, copies, verdicts);
    }

    let step = must_stop(facts).then(|| stop_all(facts)).flatten();
    step.map_or_else(
        || Decision::Halt(adoption_required(facts, copies)),
        Decision::Act,
    )
}

/// Marks a copy that has caught up, so that replacing the volumes one at a time stops nothing.
fn mark_while_paused(facts: &Facts) -> Option<Step> {
    let mut due = marks::of_volumes(facts).filter(|_| facts.desired.paused);
    due.find(|step| matches!(step, Step::EnsureVolume { stamp, .. } if facts.is_copy(stamp.slot)))
}

/// Returns the volumes that may hold a voter of this cluster.
pub(super) fn volumes<'a>(facts: &Facts<'a>) -> Vec<(Slot, &'a VolumeView)> {
    let voters = BTreeSet::from_iter(facts.observed.record.last_voters().map(|(slot, _)| slot));
    let is_ours = |volume: &VolumeView| match (&volume.stamp, facts.cluster()) {
        (Some(stamp), Some(cluster)) => stamp.cluster_uuid == cluster,
        (Some(_), None) => true,
        (None, _) => volume.origin == Origin::Copy,
    };

    let all = facts.observed.volumes.known().into_iter().flatten();
    all.filter(|(slot, volume)| (voters.is_empty() || voters.contains(slot)) && is_ours(volume))
        .map(|(slot, volume)| (*slot, volume))
        .collect()
}

/// Names the copies, unless the original volumes are a majority.
fn replaced_volumes(facts: &Facts) -> Option<String> {
    let record = &facts.observed.record;
    if record.bootstrap.is_some() && !record.is_bootstrapped() {
        return None;
    }

    let volumes = volumes(facts);
    let copies = volumes
        .iter()
        .filter(|(_, volume)| volume.origin == Origin::Copy);
    let pods = Vec::from_iter(copies.map(|(slot, _)| facts.pod(*slot)));
    let originals = volumes.len() - pods.len();
    let voters = record.last_voters().count().max(volumes.len());

    // Without a record, the originals may be those of removed members.
    let are_voters_known = record.last_voters().next().is_some() || facts.membership.is_some();
    (!pods.is_empty() && (2 * originals <= voters || !are_voters_known)).then(|| {
        format!(
            "These members have copies of their volumes: {}.",
            pods.join(", ")
        )
    })
}

/// Detects volumes whose content was rolled back in place, which shows only once they run.
fn fallen_revision(facts: &Facts) -> Option<String> {
    // `facts.membership` would hide a copy from before the last change of members.
    let membership = facts.observed.membership.known()?;
    let is_ours = facts.cluster() == Some(membership.cluster_uuid);
    let revision = membership.revision.filter(|_| is_ours)?;

    let floor = facts.observed.record.revision_floor?;
    (membership.epoch == floor.epoch && revision < floor.revision).then(|| {
        format!(
            "The revision has fallen from at least {} to {revision}, so the volumes hold copies.",
            floor.revision
        )
    })
}

fn record_copies(facts: &Facts, evidence: String) -> Step {
    let volumes = volumes(facts).into_iter();
    Step::WriteCopies(Some(Copies {
        id: facts.fresh_operation_id(),
        evidence,
        volumes: volumes.map(|(_, volume)| volume.uid.clone()).collect(),
        adoption: None,
    }))
}

/// Returns whether the volumes must be examined again, because one is gone or the user says so.
fn is_outdated(facts: &Facts, copies: &Copies) -> bool {
    let Seen::Known(volumes) = &facts.observed.volumes else {
        return false;
    };

    // Once the survivor may have started the new epoch, the other copies must never run again.
    let survivor = copies.adoption.as_ref().and_then(|it| it.survivor);
    let is_kept = |volume: &VolumeView| !(volume.deleting && copies.adoption.is_some());
    if survivor.is_some_and(|slot| {
        volumes.get(&slot).is_some_and(is_kept) && facts.node(slot).is_none_or(NodeState::is_joined)
    }) {
        return false;
    }

    let exists = |uid: &VolumeUid| {
        volumes
            .values()
            .any(|volume| volume.uid == *uid && is_kept(volume))
    };
    facts.desired.asks_to_abort(&copies.id) || !copies.volumes.iter().all(exists)
}

/// Returns whether a member runs, or a pod keeps the user from deleting its volume.
fn must_stop(facts: &Facts) -> bool {
    let slots = facts.observed.slots.known();
    let mut lives = slots.into_iter().flat_map(|slots| &slots.lives);
    lives.any(|(slot, life)| {
        life.ready
            || facts.node(*slot).is_some_and(NodeState::is_joined)
            || matches!(facts.volume(*slot), Ok(Some(volume)) if volume.deleting)
    })
}

/// Returns the next step toward stopping every pod, or `None` if they all stop or have stopped.
pub(super) fn stop_all(facts: &Facts) -> Option<Step> {
    let slots = facts.observed.slots.known()?;
    if slots.count.is_some_and(|count| count > 0) {
        return Some(Step::SetSlots {
            count: 0,
            was: slots.count,
        });
    }

    // Scaling does not stop a pod that no StatefulSet owns.
    let mut lives = slots.lives.iter();
    let (slot, life) = lives.find(|(_, life)| life.orphan && life.state != LifeState::Stopping)?;
    Some(Step::StopSlot {
        slot: *slot,
        uid: life.uid.clone(),
        asking: None,
    })
}

/// Explains the copies. The command comes last, so that it can be copied.
fn adoption_required(facts: &Facts, copies: &Copies) -> Note {
    let mut message = format!(
        "{} They must serve no client until you adopt them, which raises the revision. Writes \
         that only the replaced volumes had are lost. To discard the copies, delete the cluster \
         and its volumes. ",
        copies.evidence,
    );

    let mut requests = facts.desired.once.iter();
    let mut warnings = facts.desired.warnings.iter();
    if facts.desired.paused {
        message += "The operator neither stops nor adopts them while spec.paused is true. ";
    } else if requests.any(|request| request.annotation == ANNOTATION_ADOPT_COPIES) {
        message += "The present annotation has another ID. ";
    } else if let Some(ignored) = warnings.find(|warning| warning.contains(ANNOTATION_ADOPT_COPIES))
    {
        message += &format!("{ignored}. ");
    }

    message += &format!("To adopt them, {}", request(facts, &copies.id));
    note(Reason::AdoptionRequired, message)
}

/// Describes how to set the annotation to this value.
pub(super) fn request(facts: &Facts, value: &str) -> String {
    let object = &facts.observed.object;
    match &object.namespace {
        Some(namespace) => format!(
            "run: kubectl -n {namespace} annotate --overwrite kvc {} \
             {ANNOTATION_ADOPT_COPIES}={value}",
            object.name
        ),
        None => format!(
            "add this to metadata.annotations in the manifest: {ANNOTATION_ADOPT_COPIES}: \
             \"{value}\""
        ),
    }
}

//! Grows the volumes to the size in the spec, then recreates the StatefulSet.
//!
//! All PVCs are resized immediately, without stopping or contacting a member, because a cluster
//! with full volumes may have no quorum until they grow (H64). The PVC template of a StatefulSet is
//! immutable, so the StatefulSet is deleted without its pods and recreated.
//!
//! The rule is level-triggered: it acts on any volume that is smaller than the spec, and on a
//! template with a different size. A volume that is still growing or cannot grow is only reported,
//! so it blocks nothing else. Volumes never shrink, but an unattainable size can be lowered again
//! to the actual capacity.

use super::guard::{STOP, pass};
use super::{
    Decision, Facts, Note, Outcome, Reason, Step, Verdict, end, limits, note, replace, restore,
};
use crate::ids::{Slot, UnixMs};
use crate::observed::{Growth, InstanceView, LifeState, Seen, VolumeView};
use crate::quantity::show_bytes;
use crate::record::{ExpandVolumes, Operation, OperationKind};

/// How long to wait for an online file system resize before restarting the pod, in milliseconds.
/// Most platforms need no restart.
const ONLINE_RESIZE_MS: i64 = 120_000;

/// A volume whose requested size and capacity are both known, in bytes.
struct SizedVolume<'a> {
    slot: Slot,
    volume: &'a VolumeView,
    requested: u64,
    capacity: u64,
}

impl SizedVolume<'_> {
    fn is_done(&self, wanted: u64) -> bool {
        self.requested >= wanted && self.capacity >= wanted
    }

    /// Returns the smaller of the request and the capacity. A size below it would be a shrink.
    fn floor(&self) -> u64 {
        self.requested.min(self.capacity)
    }
}

/// Returns the volumes of the StatefulSet's pods, in ordinal order.
fn sized_volumes<'a>(facts: &Facts<'a>) -> Vec<SizedVolume<'a>> {
    let (Seen::Known(volumes), Seen::Known(slots)) =
        (&facts.observed.volumes, &facts.observed.slots)
    else {
        return Vec::new();
    };

    let ours = |volume: &VolumeView| {
        let stamp = volume.stamp.as_ref();
        // Skip a volume of the wrong StorageClass, because its replacement gets the new size.
        let stays = !volume.deleting && volume.other_class.is_none();
        stamp.is_some_and(|stamp| Some(stamp.cluster_uuid) == facts.cluster()) && stays
    };

    let found = volumes.range(..Slot(slots.count.unwrap_or(0)));
    let found = found.filter(|(_, volume)| ours(volume));
    found
        .filter_map(|(slot, volume)| {
            Some(SizedVolume {
                slot: *slot,
                volume,
                requested: volume.requested_bytes?,
                capacity: volume.capacity_bytes?,
            })
        })
        .collect()
}

/// Returns the obstacle that keeps the volumes from reaching the desired size, if there is one.
fn obstacle(facts: &Facts, volumes: &[SizedVolume]) -> Option<Note> {
    let wanted = facts.desired.storage_bytes;
    let size = show_bytes(wanted);
    let floor = volumes.iter().map(SizedVolume::floor).min()?;
    if floor > wanted {
        let floor = show_bytes(floor);
        let message = format!(
            "spec.storage.size is {size}, but every volume has {floor} or more. Volumes cannot \
             shrink: set it to {floor} or more. Nothing was changed."
        );
        return Some(note(Reason::ShrinkRefused, message));
    }

    volumes
        .iter()
        .filter(|volume| !volume.is_done(wanted))
        .find_map(|volume| stuck(facts, volume, wanted))
}

/// Returns why a volume cannot reach the desired size, or `None` if it only needs time.
fn stuck(facts: &Facts, volume: &SizedVolume, wanted: u64) -> Option<Note> {
    let slot = volume.slot;
    let size = show_bytes(wanted);
    let pod = facts.pod(slot);
    let capacity = show_bytes(volume.capacity);

    match &volume.volume.growth {
        Growth::Refused(why) if volume.requested < wanted => Some(note(
            Reason::NotExpandable,
            format!(
                "The volume of {pod} cannot grow from {capacity} to {size}, because {why}. Allow \
                 expansion in the StorageClass, or set spec.storage.size back to {capacity}."
            ),
        )),
        Growth::Unknown(why) if volume.requested < wanted => Some(note(
            Reason::ExpansionUnknown,
            format!(
                "Cannot determine whether the volume of {pod} can grow to {size}: {why}. The \
                 volume is left unchanged until then."
            ),
        )),
        Growth::Failed(why) if volume.requested == wanted => Some(note(
            Reason::ResizeFailed,
            format!(
                "The volume of {pod} did not grow from {capacity} to {size}: {why}. Resolve the \
                 cause, or set spec.storage.size to an available size of {capacity} or more."
            ),
        )),
        Growth::Unmounted { since } if remount_had_no_effect(facts, slot, *since) => Some(note(
            Reason::ResizeFailed,
            format!(
                "The file system on the volume of {pod} did not grow to {size}, although the pod \
                 was restarted. Check the PVC's events for the cause. The operator will not \
                 restart another pod for it."
            ),
        )),
        _ => None,
    }
}

/// Returns whether the pod started after its volume had grown, and has therefore remounted it.
fn has_mounted(life: &InstanceView, since: UnixMs) -> bool {
    life.began.is_some_and(|began| began > since)
}

/// Returns whether the pod remounted the volume long enough ago for the resize to have finished.
fn remount_had_no_effect(facts: &Facts, slot: Slot, since: UnixMs) -> bool {
    let mounted = facts.life(slot).filter(|life| has_mounted(life, since));
    let began = mounted.and_then(|life| life.began);
    began.is_some_and(|began| facts.observed.now >= began.plus(ONLINE_RESIZE_MS))
}

/// Returns whether the StatefulSet's PVC template has a different size than the spec.
fn template_is_due(facts: &Facts) -> bool {
    let slots = facts.observed.slots.known();
    let template_bytes = slots.and_then(|slots| slots.volume_bytes);
    // The new StatefulSet would get the pod template of the spec.
    template_bytes.is_some_and(|bytes| bytes != facts.desired.storage_bytes)
        && !limits::holds_template(facts)
}

/// Returns why the expansion can only wait for the storage, which may take any time.
fn wait_for_storage(facts: &Facts, volumes: &[SizedVolume]) -> Option<Note> {
    let wanted = facts.desired.storage_bytes;
    if next_to_remount(facts, volumes).is_some() {
        return None;
    }

    let volume = volumes.iter().find(|volume| !volume.is_done(wanted))?;
    let pod = facts.pod(volume.slot);
    let size = show_bytes(wanted);
    let message = match volume.requested == wanted {
        true => format!("The volume of {pod} is growing to {size}."),
        false => format!("The PVC of {pod} does not request {size} yet."),
    };
    Some(note(Reason::Resizing, message))
}

/// Returns a volume that has grown but whose file system has not, and since when that is so.
fn next_to_remount(facts: &Facts, volumes: &[SizedVolume]) -> Option<(Slot, UnixMs)> {
    let wanted = facts.desired.storage_bytes;
    let mut due = volumes.iter().filter(|volume| !volume.is_done(wanted));
    due.find_map(|volume| match volume.volume.growth {
        Growth::Unmounted { since } => Some((volume.slot, since)),
        _ => None,
    })
}

/// Resizes each PVC to the size in the spec, even during another operation. Also restarts a
/// crash-looping pod so that it remounts its expanded volume.
pub(super) fn ask(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    // Expand during a restore too, because it may be failing for lack of disk space.
    if !facts.observed.record.is_bootstrapped() && restore::pending(facts).is_none() {
        return Decision::Pass;
    }

    let volumes = sized_volumes(facts);
    if obstacle(facts, &volumes).is_some() {
        return Decision::Pass;
    }

    // A request above the desired size is lowered, but only while the capacity is below that size.
    let wanted = facts.desired.storage_bytes;
    let is_due = |volume: &&SizedVolume| !volume.is_done(wanted) && volume.requested != wanted;
    let too_small = volumes.iter().find(is_due);
    let step = too_small.map(|volume| Step::ResizeVolume {
        slot: volume.slot,
        uid: volume.volume.uid.clone(),
        bytes: wanted,
    });

    let step = step.or_else(|| {
        volumes
            .iter()
            .find_map(|volume| remount_crashed(facts, volume))
    });
    step.map_or(Decision::Pass, Decision::Act)
}

/// Recreates a crash-looping pod whose file system has not grown yet. The pod is not serving, so
/// this costs no availability.
fn remount_crashed(facts: &Facts, volume: &SizedVolume) -> Option<Step> {
    let Growth::Unmounted { since } = volume.volume.growth else {
        return None;
    };
    let life = facts.life(volume.slot)?;
    let is_broken = matches!(life.state, LifeState::CrashLooping { .. });
    let late = facts.observed.now >= since.plus(ONLINE_RESIZE_MS);
    (is_broken && late && !has_mounted(life, since)).then(|| Step::StopSlot {
        slot: volume.slot,
        uid: life.uid.clone(),
        asking: None,
    })
}

/// Starts an expansion if a volume is too small or the PVC template has a different size.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let is_free = facts.observed.record.is_bootstrapped() && facts.operation().is_none();
    let count = facts.observed.slots.known().and_then(|slots| slots.count);
    let (true, Some(count), Some(_)) = (is_free, count, facts.membership) else {
        return Decision::Pass;
    };

    // An operation blocks others, so none starts while it could only wait for the storage.
    let volumes = sized_volumes(facts);
    if let Some(note) = obstacle(facts, &volumes).or_else(|| wait_for_storage(facts, &volumes)) {
        return Decision::Mention(note);
    }

    let wanted = facts.desired.storage_bytes;
    let due = volumes.iter().any(|volume| !volume.is_done(wanted));
    if !due && !template_is_due(facts) {
        return Decision::Pass;
    }

    Decision::Act(Step::WriteIntent(Operation {
        id: facts.fresh_operation_id(),
        started_at: facts.observed.now,
        kind: OperationKind::ExpandVolumes(ExpandVolumes {
            bytes: wanted,
            slots: count,
        }),
    }))
}

fn waiting(message: String) -> Decision {
    Decision::Wait(note(Reason::Resizing, message))
}

/// Continues an expansion: remounts the volumes that need it, and then recreates the StatefulSet.
/// The PVCs themselves are resized by [`ask`].
pub(super) fn resume(
    facts: &Facts,
    operation: &Operation,
    expand: ExpandVolumes,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    let slots = match &facts.observed.slots {
        Seen::Known(slots) => slots,
        Seen::Unknown(why) => return waiting(format!("The pods could not be read: {why}.")),
    };

    // Recreate the StatefulSet first, because deleted pods are not replaced without it.
    let Some(count) = slots.count else {
        let count = expand.slots.max(facts.bound().unwrap_or(0));
        return Decision::Act(Step::SetSlots { count, was: None });
    };

    let volumes = sized_volumes(facts);
    // An expansion changes no membership, so aborting is safe. A replacement has priority, and a
    // slow or impossible expansion must not block other work. The expansion restarts automatically.
    let delay = obstacle(facts, &volumes).or_else(|| wait_for_storage(facts, &volumes));
    if replace::is_due(facts) || delay.is_some() {
        return end(operation, Outcome::Aborted);
    }

    // The record must be current, because it provides the replica count once the StatefulSet is
    // deleted.
    let current = ExpandVolumes {
        bytes: facts.desired.storage_bytes,
        slots: count,
    };
    if current != expand {
        return Decision::Act(Step::WriteIntent(Operation {
            kind: OperationKind::ExpandVolumes(current),
            ..operation.clone()
        }));
    }

    if let Some((slot, since)) = next_to_remount(facts, &volumes) {
        return remount(facts, slot, since, verdicts);
    }

    if template_is_due(facts) {
        return Decision::Act(Step::OrphanSlots);
    }

    let lives = slots.lives.range(..Slot(count));
    let mut orphans = lives.filter(|(_, life)| life.orphan);
    if let Some((_, life)) = orphans.next() {
        return waiting(format!(
            "Waiting for the new StatefulSet to adopt {}.",
            life.label
        ));
    }

    end(operation, Outcome::Done)
}

/// Restarts the pod of an expanded volume if its file system is not resized online. A voter is
/// restarted only if the quorum checks in `STOP` pass.
fn remount(facts: &Facts, slot: Slot, since: UnixMs, verdicts: &mut Vec<Verdict>) -> Decision {
    let pod = facts.pod(slot);
    let hint = format!("The file system on the volume of {pod} grows when it is next mounted.");

    let late = facts.observed.now >= since.plus(ONLINE_RESIZE_MS);
    let life = facts
        .life(slot)
        .filter(|life| life.state == LifeState::Running);
    // Restarting a pod that has already remounted the volume would not help, and might fail.
    let not_remounted = life.filter(|life| !has_mounted(life, since));
    let (true, Some(life)) = (late, not_remounted) else {
        return waiting(hint);
    };

    let member = facts.member_in(slot).filter(|id| facts.voters.contains(id));
    if let Some(id) = member
        && let Err(refusal) = pass(STOP, facts, id, verdicts)
    {
        return Decision::Wait(note(refusal.reason, format!("{hint} {}", refusal.message)));
    }

    // With one or two voters, any stop loses the quorum, so skip the `CanStop` check.
    let asking = member.filter(|_| facts.voters.len() > 2);
    Decision::Act(Step::StopSlot {
        slot,
        uid: life.uid.clone(),
        asking,
    })
}

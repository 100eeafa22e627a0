//! Cleans up after operations that have finished or whose record was lost.
//!
//! This covers learners without an operation, surplus pods, volumes of removed members, and role
//! labels. They are recognized by their current state, regardless of how they arose.

use super::guard::{REMOVE_LEARNER, pass};
use super::{Decision, Facts, Step, Verdict, newcomer};
use crate::desired::VolumePolicy;
use crate::ids::{MemberId, Slot};
use crate::observed::{Role, Seen};

/// Corrects role labels, removes abandoned learners, and then cleans up pods and volumes.
pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    let Some(membership) = facts.membership else {
        return Decision::Pass;
    };
    if !facts.observed.record.is_bootstrapped() {
        return Decision::Pass;
    }

    for (id, member) in &membership.members {
        if let Some(decision) = member
            .slot
            .and_then(|slot| newcomer::label(facts, slot, member.role))
        {
            return decision;
        }

        if member.role == Role::Learner && is_abandoned(facts, *id, member.slot) {
            let expected = membership.config_index;
            return match pass(REMOVE_LEARNER, facts, *id, verdicts) {
                Ok(()) => Decision::Act(Step::MemberRemove {
                    member: *id,
                    expected,
                }),
                Err(note) => Decision::Wait(note),
            };
        }
    }

    // Delete a stuck pod by force if its member is removed and its volume is being deleted. Do this
    // during an operation too, because the operation may be waiting for that volume.
    if let Some(step) = overdue_pod(facts) {
        return Decision::Act(step);
    }

    // An operation may have started a pod whose member has not been added yet.
    if facts.operation().is_some() {
        return Decision::Pass;
    }
    above_bound(facts).map_or(Decision::Pass, Decision::Act)
}

/// Deletes an overdue pod by force, once its member is removed and its volume is being deleted.
/// Even if its process still runs, it cannot vote, and no other pod will use that volume.
fn overdue_pod(facts: &Facts) -> Option<Step> {
    let is_discarded =
        |slot: Slot| matches!(facts.volume(slot), Ok(Some(volume)) if volume.deleting);

    let mut lives = facts.observed.slots.known()?.lives.iter();
    let (slot, life) = lives.find(|(slot, life)| {
        life.is_overdue && facts.member_in(**slot).is_none() && is_discarded(**slot)
    })?;
    Some(Step::AbandonSlot {
        slot: *slot,
        uid: life.uid.clone(),
    })
}

/// Returns whether no operation is adding this learner and it cannot be promoted. A learner whose
/// address matches none of our pods was added outside the operator, and is only reported.
fn is_abandoned(facts: &Facts, id: MemberId, slot: Option<Slot>) -> bool {
    let Some(slot) = slot else { return false };
    let being_added = facts.operation().and_then(|operation| operation.newcomer());
    if being_added.is_some_and(|newcomer| newcomer.member == id) {
        return false;
    }

    // The rule `promote` handles a learner that can become a voter.
    let member = facts.member(id);
    let promotable = facts.operation().is_none()
        && facts.is_joined(slot, id)
        && member.is_some_and(|member| member.caught_up)
        && slot.0 < facts.desired.replicas
        && facts.voters_in_range() < facts.desired.replicas;
    !promotable
}

/// Scales away the pods above the highest member's ordinal, then deletes removed members' volumes.
fn above_bound(facts: &Facts) -> Option<Step> {
    let bound = facts.bound()?;
    let slots = facts.observed.slots.known()?;
    let count = slots.count?;
    if count > bound {
        return Some(Step::SetSlots {
            count: bound,
            was: Some(count),
        });
    }

    // Until a quarantined member has proven that it can serve, the other volumes may be needed.
    if facts.desired.when_scaled == VolumePolicy::Retain || facts.quarantined().is_some() {
        return None;
    }

    let Seen::Known(volumes) = &facts.observed.volumes else {
        return None;
    };
    volumes.range(Slot(count)..).find_map(|(slot, volume)| {
        let stamp = volume.stamp.as_ref()?;
        let ours = Some(stamp.cluster_uuid) == facts.cluster();
        let is_unused = facts.member(stamp.member).is_none() && !facts.is_awaited(*slot);
        let slot = *slot;
        let uid = volume.uid.clone();
        (ours && is_unused && !volume.deleting).then_some(Step::DeleteVolume { slot, uid })
    })
}

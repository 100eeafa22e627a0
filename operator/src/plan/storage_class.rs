//! Moves members to the StorageClass of the spec, by replacing one member at a time (H73).
//!
//! The StatefulSet is recreated first, because its PVC template cannot be changed. A member is
//! replaced only while all voters are ready, and the leader is replaced last.

use super::guard::{CHOOSE_VICTIM, pass};
use super::{Decision, Facts, Reason, Step, Verdict, limits, note, replace, update};
use crate::ids::{MemberId, Slot};
use crate::observed::{MemberView, OtherClass};
use crate::record::{OperationKind, Replace};

/// The prefix of the recorded reason for a replacement that changes the StorageClass.
const MOVE: &str = "its volume moves to StorageClass";

/// Returns whether a replacement changes the StorageClass of a healthy member.
pub fn is_move(replace: &Replace) -> bool {
    replace.evidence.starts_with(MOVE)
}

/// Deletes a StatefulSet whose PVC template has the wrong StorageClass, and keeps its pods.
/// `raise_slots` recreates it. This also runs during a member replacement, so that the user can
/// correct a StorageClass that provisions no volume.
pub(super) fn template(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let is_due = facts
        .observed
        .slots
        .known()
        .is_some_and(|slots| slots.other_class);
    // The new StatefulSet would get the pod template of the spec.
    let is_due = is_due && !limits::holds_template(facts);

    let operation = facts.operation().map(|operation| &operation.kind);
    let is_hibernating = matches!(operation, Some(OperationKind::Hibernate(_)));
    if is_due
        && !is_hibernating
        && facts.membership.is_some()
        && facts.observed.record.is_bootstrapped()
    {
        return Decision::Act(Step::OrphanSlots);
    }
    Decision::Pass
}

fn other_class<'a>(facts: &Facts<'a>, member: &MemberView) -> Option<(Slot, &'a OtherClass)> {
    let slot = member.slot?;
    Some((slot, facts.volume(slot).ok()??.other_class.as_ref()?))
}

/// Returns whether a member's volume can move to the spec's StorageClass, with all voters healthy.
pub(super) fn may_move(facts: &Facts, member: MemberId) -> bool {
    let class = facts
        .member(member)
        .and_then(|view| other_class(facts, view));
    class.is_some_and(|(_, class)| class.obstacle.is_none()) && facts.healthy == facts.voters
}

/// Starts replacing the next member whose volume has another StorageClass than the spec.
pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    let is_free = facts.observed.record.is_bootstrapped() && facts.operation().is_none();
    let Some(membership) = facts.membership.filter(|_| is_free) else {
        return Decision::Pass;
    };

    // Followers go first, from the highest ordinal down.
    let members = membership.members.iter();
    let due = members.filter_map(|(id, member)| Some((*id, other_class(facts, member)?)));
    let next = due.max_by_key(|(id, (slot, _))| (membership.leader != Some(*id), *slot));
    let Some((member, (slot, class))) = next else {
        return Decision::Pass;
    };

    let pod = facts.pod(slot);
    let wanted = &class.wanted;
    let only_member = (facts.voters.len() == 1).then_some(
        "it is the only member. Set spec.replicas to 3, and set it back when the cluster is ready",
    );
    if let Some(why) = class.obstacle.as_deref().or(only_member) {
        let message = format!("{pod} cannot move to StorageClass {wanted}: {why}.");
        return Decision::Mention(note(Reason::StorageClassBlocked, message));
    }

    if let Some(other) = unsettled(facts) {
        let message =
            format!("Waiting for {other} to be ready before {pod} moves to StorageClass {wanted}.");
        return Decision::Mention(note(Reason::ChangingStorageClass, message));
    }

    match pass(CHOOSE_VICTIM, facts, member, verdicts) {
        Ok(()) => replace::begin(facts, slot, member, format!("{MOVE} {wanted}")),
        Err(note) => Decision::Wait(note),
    }
}

/// Names a member that has not been ready for `minReadySeconds`, or whose pod is orphaned.
fn unsettled(facts: &Facts) -> Option<String> {
    let mut members = facts.membership?.members.iter();
    let (id, member) = members.find(|(id, member)| {
        let life = member.slot.and_then(|slot| facts.life(slot));
        !life.is_some_and(|life| !life.orphan && update::is_settled(facts, **id, life))
    })?;
    Some(
        member
            .slot
            .map_or_else(|| format!("member {id}"), |slot| facts.pod(slot)),
    )
}

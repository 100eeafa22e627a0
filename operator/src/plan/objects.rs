//! Reconciles the cluster's supporting objects, and restores a StatefulSet that was scaled down
//! outside the operator.

use super::{Decision, Facts, Reason, Step, Verdict, note};
use crate::ids::Slot;
use crate::observed::Seen;
use crate::record::OperationKind;

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if !facts.may_start_pods() {
        return Decision::Pass;
    }
    match &facts.observed.objects_due {
        Seen::Known(due) => next(facts, due).map_or(Decision::Pass, Decision::Act),
        Seen::Unknown(why) => Decision::Wait(note(
            Reason::Unreachable,
            format!("The cluster's objects could not be read: {why}."),
        )),
    }
}

/// The first object whose turn it is: one that the platform refuses holds the others up no longer.
fn next(facts: &Facts, due: &[String]) -> Option<Step> {
    let mut steps = due
        .iter()
        .map(|name| Step::EnsureObject { name: name.clone() });
    let first = steps.next()?;
    let is_free = |step: &Step| facts.postponed(step).is_none();
    if is_free(&first) {
        return Some(first);
    }
    steps.find(is_free).or(Some(first))
}

/// Raises the set to what the members need (H33, H60). It is never lowered here.
///
/// While no member can be asked, perhaps because somebody stopped them all, the members last
/// published say how far: a slot too many is harmless, a slot too few costs a voter.
pub(super) fn raise_slots(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let asleep = facts
        .operation()
        .is_some_and(|operation| matches!(operation.kind, OperationKind::Hibernate(_)));
    if !facts.observed.record.is_bootstrapped() || asleep {
        return Decision::Pass;
    }
    let Seen::Known(slots) = &facts.observed.slots else {
        return Decision::Pass;
    };
    let last = facts
        .observed
        .record
        .last_members
        .keys()
        .copied()
        .map(Slot::count)
        .max();
    let needed = facts.bound().or(last).unwrap_or(1);
    if slots.count.is_some_and(|count| count >= needed) {
        return Decision::Pass;
    }
    Decision::Act(Step::SetSlots {
        count: needed,
        was: slots.count,
    })
}

/// The set must have the slot; it is raised, never lowered.
pub(super) fn raise_to(facts: &Facts, slot: Slot) -> Option<Step> {
    let was = facts.observed.slots.known()?.count;
    (was.unwrap_or(0) < slot.count()).then(|| Step::SetSlots {
        // A set that is recreated must keep the pods of all members.
        count: slot.count().max(facts.bound().unwrap_or(0)),
        was,
    })
}

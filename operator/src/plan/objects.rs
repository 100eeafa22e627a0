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
        Seen::Known(due) => next_step(facts, due).map_or(Decision::Pass, Decision::Act),
        Seen::Unknown(why) => Decision::Wait(note(
            Reason::Unreachable,
            format!("The cluster's objects could not be read: {why}."),
        )),
    }
}

/// Returns the step that applies the first outdated Kubernetes object. Objects that are waiting for
/// a retry go last, so that they do not block the others.
fn next_step(facts: &Facts, due: &[String]) -> Option<Step> {
    let mut steps = due
        .iter()
        .map(|name| Step::EnsureObject { name: name.clone() });
    let first = steps.next()?;
    let may_try = |step: &Step| facts.postponed(step).is_none();
    if may_try(&first) {
        return Some(first);
    }
    steps.find(may_try).or(Some(first))
}

/// Scales the StatefulSet up to include every member (H33, H60). Never scales it down.
///
/// If no member responds, perhaps because all pods were stopped, the record determines the
/// count. An extra pod is harmless, but a missing one costs a voter.
pub(super) fn raise_slots(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let is_hibernating = facts
        .operation()
        .is_some_and(|operation| matches!(operation.kind, OperationKind::Hibernate(_)));
    if !facts.observed.record.is_bootstrapped() || is_hibernating {
        return Decision::Pass;
    }
    let Seen::Known(slots) = &facts.observed.slots else {
        return Decision::Pass;
    };

    let last = facts.observed.record.last_bound();
    let needed = facts.bound().or(last).unwrap_or(1);
    if slots.count.is_some_and(|count| count >= needed) {
        return Decision::Pass;
    }
    Decision::Act(Step::SetSlots {
        count: needed,
        was: slots.count,
    })
}

/// Returns the step that scales the StatefulSet up to include `slot`, if that is needed.
pub(super) fn raise_to(facts: &Facts, slot: Slot) -> Option<Step> {
    let was = facts.observed.slots.known()?.count;
    (was.unwrap_or(0) < slot.count()).then(|| Step::SetSlots {
        // A recreated StatefulSet must keep the pods of all members.
        count: slot.count().max(facts.bound().unwrap_or(0)),
        was,
    })
}

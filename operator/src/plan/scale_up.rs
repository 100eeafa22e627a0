//! Adds one member: records the intent and handles the cases that are specific to scale-up.

use super::guard::{ADD_LEARNER, pass};
use super::newcomer::{self, Arrival};
use super::{Decision, Facts, Reason, Step, Verdict, note, replace, scale_down, unread, update};
use crate::ids::Slot;
use crate::record::{Abort, Operation, OperationKind, ScaleUp};

/// Starts a scale-up at the lowest pod ordinal that has no member.
pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    if !facts.observed.record.is_bootstrapped() || facts.operation().is_some() {
        return Decision::Pass;
    }
    if facts.membership.is_none() {
        return Decision::Wait(unread(facts));
    }
    if facts.voters_in_range() >= facts.desired.replicas {
        return Decision::Pass;
    }
    let mut slots = (0..facts.desired.replicas).map(Slot);
    let Some(slot) = slots.find(|slot| facts.member_in(*slot).is_none()) else {
        return Decision::Pass;
    };
    if yields(facts, slot) {
        return Decision::Pass;
    }
    if let Some(backoff) = &facts.observed.record.backoff
        && facts.observed.now < backoff.until
    {
        return Decision::Wait(note(Reason::LearnerStuck, backoff.message.clone()));
    }
    let member = facts.observed.entropy.member_id;
    if let Err(note) = pass(ADD_LEARNER, facts, member, verdicts) {
        return Decision::Wait(note);
    }
    Decision::Act(Step::WriteIntent(Operation {
        id: facts.fresh_operation_id(),
        started_at: facts.observed.now,
        kind: OperationKind::ScaleUp(ScaleUp {
            from: u32::try_from(facts.voters.len()).unwrap_or(u32::MAX),
            to: facts.desired.replicas,
            newcomer: newcomer::begin(facts, slot),
            abort: None,
        }),
    }))
}

/// Returns whether a later rule goes first, although a member is normally added before any other
/// is stopped.
fn yields(facts: &Facts, slot: Slot) -> bool {
    let has_failed = facts.observed.record.backoff.is_some();
    let needs_room = facts.has_no_place(slot) && scale_down::is_due(facts);
    needs_room || (has_failed && update::may_go_first(facts))
}

pub(super) fn resume(
    facts: &Facts,
    operation: &Operation,
    up: &ScaleUp,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    let arrival = Arrival {
        operation,
        newcomer: &up.newcomer,
        abort: up.abort,
        condemned: None,
        reason: Reason::ScalingUp,
        unwanted: unwanted(facts, up),
    };
    newcomer::resume(facts, &arrival, verdicts)
}

/// Returns why to abort a scale-up: `spec.replicas` was lowered again, or a voter is lost. Its
/// replacement must not wait for a new pod, which may be blocked on capacity or a quota.
fn unwanted(facts: &Facts, up: &ScaleUp) -> Option<Abort> {
    let newcomer = &up.newcomer;
    if newcomer.slot.0 >= facts.desired.replicas {
        return Some(Abort::Reverted);
    }
    let is_added = facts.member(newcomer.member).is_some();
    (!is_added && replace::is_due(facts)).then_some(Abort::MadeWay)
}

/// Promotes a learner that no operation tracks, if it has caught up and the spec includes it.
pub(super) fn promote(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    if facts.operation().is_some() || facts.voters_in_range() >= facts.desired.replicas {
        return Decision::Pass;
    }
    let ready = facts.learners.iter().copied().find(|id| {
        let member = facts.member(*id);
        member.is_some_and(|member| {
            let wanted = |slot: Slot| slot.0 < facts.desired.replicas && facts.is_joined(slot, *id);
            member.caught_up && member.slot.is_some_and(wanted)
        })
    });
    match ready {
        Some(member) => newcomer::promote(facts, member, verdicts),
        None => Decision::Pass,
    }
}

//! Adds one member: records the intent and handles the cases that are specific to scale-up.

use super::guard::{ADD_LEARNER, pass};
use super::newcomer::{self, Arrival};
use super::{Decision, Facts, Reason, Step, Verdict, note, replace, unread, update};
use crate::ids::Slot;
use crate::observed::{InstanceView, LifeState, Pending};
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

    // Members are added before any is stopped, unless the last attempt has failed.
    if facts.observed.record.backoff.is_some() && update::may_precede(facts, slot) {
        return Decision::Pass;
    }

    // A backoff without attempts only made way for another change, so it ends early once all voters
    // are healthy.
    if let Some(backoff) = &facts.observed.record.backoff
        && facts.observed.now < backoff.until
        && (backoff.attempts > 0 || facts.healthy != facts.voters)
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

/// Returns why to abort a scale-up: `spec.replicas` was lowered again, a voter has no node, or a
/// voter is lost. Its replacement must not wait for a new pod, which may never be scheduled.
fn unwanted(facts: &Facts, up: &ScaleUp) -> Option<Abort> {
    let newcomer = &up.newcomer;
    if newcomer.slot.0 >= facts.desired.replicas {
        return Some(Abort::Reverted);
    }

    let is_added = facts.member(newcomer.member).is_some();
    let is_in_the_way = (!is_added && replace::is_due(facts)) || displaces(facts, newcomer.slot);
    is_in_the_way.then_some(Abort::MadeWay)
}

/// Returns whether the new pod may have taken the node of a voter whose pod was recreated after it.
fn displaces(facts: &Facts, slot: Slot) -> bool {
    let is_placed = |life: &&InstanceView| life.volume.is_some();
    let Some(new) = facts.life(slot).filter(is_placed) else {
        return false;
    };

    let slots = facts.voters.iter().filter_map(|id| facts.member(*id)?.slot);
    slots.filter_map(|slot| facts.life(slot)).any(|voter| {
        voter.state == LifeState::Pending(Pending::Unschedulable) && voter.began > new.began
    })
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

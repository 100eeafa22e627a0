//! Removes one member if the remaining ones keep a quorum. The leader is removed last.

use super::guard::{CHOOSE_VICTIM, REMOVE_VOTER, pass};
use super::newcomer::vacate;
use super::transfer::hand_over;
use super::{Decision, Facts, Note, Outcome, Reason, Step, Verdict, end, replace, unread};
use crate::ids::{MemberId, Slot};
use crate::observed::Role;
use crate::record::{Operation, OperationKind, ScaleDown};

/// Starts removing a voter if there are more than `spec.replicas`.
pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    if is_due(facts) {
        begin(facts, verdicts)
    } else {
        Decision::Pass
    }
}

/// Starts removing a voter whose ordinal is `spec.replicas` or higher. Runs after scale-up.
pub(super) fn decide_out_of_range(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    begin(facts, verdicts)
}

/// Chooses a surplus voter, and records its removal if the others would keep a quorum.
fn begin(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    if !facts.observed.record.is_bootstrapped() || facts.operation().is_some() {
        return Decision::Pass;
    }

    let Some((slot, victim)) = choose(facts) else {
        return Decision::Pass;
    };
    if let Err(note) = pass(CHOOSE_VICTIM, facts, victim, verdicts) {
        return Decision::Wait(note);
    }

    Decision::Act(Step::WriteIntent(Operation {
        id: facts.fresh_operation_id(),
        started_at: facts.observed.now,
        kind: OperationKind::ScaleDown(ScaleDown {
            from: u32::try_from(facts.voters.len()).unwrap_or(u32::MAX),
            to: facts.desired.replicas,
            slot,
            victim,
            life: facts.life(slot).map(|life| life.uid.clone()),
            volume: facts
                .volume(slot)
                .ok()
                .flatten()
                .map(|volume| volume.uid.clone()),
            transfer: None,
        }),
    }))
}

/// Returns whether a voter can be removed before any other is added.
pub(super) fn is_due(facts: &Facts) -> bool {
    let wanted = usize::try_from(facts.desired.replicas).unwrap_or(usize::MAX);
    facts.voters.len() > wanted && surplus(facts).next().is_some()
}

/// Returns the voters whose pod ordinals the spec no longer includes.
fn surplus<'a>(facts: &'a Facts) -> impl Iterator<Item = (Slot, MemberId)> + 'a {
    let members = facts
        .membership
        .into_iter()
        .flat_map(|membership| &membership.members);
    let voters = members.filter(|(_, member)| member.role == Role::Voter);
    voters
        .filter_map(|(id, member)| Some((member.slot?, *id)))
        .filter(|(slot, _)| slot.0 >= facts.desired.replicas)
}

/// Chooses the voter to remove: unhealthy first, then followers by descending ordinal, leader last.
fn choose(facts: &Facts) -> Option<(Slot, MemberId)> {
    let leader = facts.membership?.leader;
    surplus(facts).max_by_key(|(slot, id)| {
        let is_unhealthy = !facts.healthy.contains(id);
        (is_unhealthy, leader != Some(*id), *slot)
    })
}

pub(super) fn resume(
    facts: &Facts,
    operation: &Operation,
    down: &ScaleDown,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    if facts.membership.is_none() {
        return Decision::Wait(unread(facts));
    }

    if facts.member(down.victim).is_some() {
        return remove(facts, operation, down, verdicts);
    }

    // A linearizable read shows that the member is removed, so clean up its pod and volume.
    match vacate(facts, down.slot, down.victim, Reason::ScalingDown) {
        Decision::Pass => end(operation, Outcome::Done),
        other => other,
    }
}

/// Moves leadership to a remaining voter, checks the preconditions, and removes the member.
fn remove(
    facts: &Facts,
    operation: &Operation,
    down: &ScaleDown,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    let requested = facts.desired.asks_to_abort(&operation.id);
    let reverted = down.slot.0 < facts.desired.replicas;
    if reverted || requested {
        // The member has not been removed yet, so the scale-down can simply be dropped.
        return end(operation, Outcome::Aborted);
    }

    if let Some(decision) = transfer(facts, operation, down) {
        return decision;
    }

    let expected = facts.config_index();
    match pass(REMOVE_VOTER, facts, down.victim, verdicts) {
        Ok(()) => Decision::Act(Step::MemberRemove {
            member: down.victim,
            expected,
        }),
        Err(note) => give_way(facts, operation, down, note),
    }
}

/// Handles a voter that cannot be removed safely. Aborts the scale-down if another voter could be
/// removed instead, or if a lost member must be replaced first. Otherwise waits.
fn give_way(facts: &Facts, operation: &Operation, down: &ScaleDown, note: Note) -> Decision {
    let other = choose(facts).filter(|(_, id)| *id != down.victim);
    let other_is_removable =
        other.is_some_and(|(_, id)| pass(CHOOSE_VICTIM, facts, id, &mut Vec::new()).is_ok());
    if note.reason == Reason::WouldLoseQuorum && (other_is_removable || replace::is_due(facts)) {
        return end(operation, Outcome::Aborted);
    }
    Decision::Wait(note)
}

/// Moves leadership from any surplus voter to a healthy one that stays. Returns `None` if that is
/// not needed, not possible or has timed out, so the voter to remove may still be the leader.
fn transfer(facts: &Facts, operation: &Operation, down: &ScaleDown) -> Option<Decision> {
    let leader = facts.membership?.leader?;
    let is_surplus = |id: MemberId| {
        let slot = facts.member(id).and_then(|member| member.slot);
        slot.is_some_and(|slot| slot.0 >= facts.desired.replicas)
    };
    if !is_surplus(leader) {
        return None;
    }

    let stays = |id: &&MemberId| {
        let has_ordinal = facts
            .member(**id)
            .is_some_and(|member| member.slot.is_some());
        **id != leader && has_ordinal && !is_surplus(**id)
    };
    let to = *facts.healthy.iter().find(stays)?;

    hand_over(facts, leader, to, down.transfer, |transfer| Operation {
        kind: OperationKind::ScaleDown(ScaleDown {
            transfer: Some(transfer),
            ..down.clone()
        }),
        ..operation.clone()
    })
}

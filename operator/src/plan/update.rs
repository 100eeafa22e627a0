//! Rolling update: restarts members with the latest template, one at a time and the leader last.
//!
//! The rule is level-triggered: it acts on any pod that runs an older template. A member that is
//! not serving is restarted unconditionally. That cannot reduce availability, and it is how a
//! cluster recovers from a bad template (H44). A serving member is stopped only if the others form
//! a quorum and every restarted member is serving again.

use super::guard::{STOP, pass};
use super::newcomer::label;
use super::{Decision, Facts, Outcome, Reason, Step, Verdict, end, note, unread};
use super::{certificates, limits, objects, replace, scale_down};
use crate::ids::{MemberId, Slot};
use crate::observed::{InstanceView, LifeState, Role};
use crate::record::{Operation, OperationKind, Restart, TransferAttempt, Update};

/// How long one attempt to move leadership may take.
const TRANSFER_MS: i64 = 5_000;
/// After this many failed transfers, the leader is stopped anyway. It hands over during shutdown.
const TRANSFERS_MAX: u32 = 3;

/// Restarts an outdated pod that is not serving, starting with crash-looping and pending pods.
///
/// A running pod may only lack a quorum, so it is not restarted while the latest template fails in
/// another pod: a bad template would take down the last members. Nor is it restarted while another
/// member restarts, because the quorum can return at any moment.
pub(super) fn broken(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let Some(slots) = facts.observed.slots.known() else {
        return Decision::Pass;
    };
    if facts.desired.manual_update {
        return Decision::Pass;
    }

    let count = slots.count.unwrap_or(0);
    let lives = slots.lives.range(..Slot(count));
    let due = lives.filter(|(slot, life)| life.outdated && !serves(facts, **slot, life));
    let ranked = due.filter_map(|(slot, life)| Some((rank(&life.state)?, *slot, life)));
    let Some((rank, slot, life)) = ranked.min_by_key(|(rank, slot, _)| (*rank, *slot)) else {
        return Decision::Pass;
    };

    // Look for a pod that is missing, or that has the latest template and fails to run.
    let unproven = (0..count).map(Slot).find(|slot| {
        let life = slots.lives.get(slot);
        !life.is_some_and(|life| life.outdated || !fails_to_run(life))
    });
    if let (Some(unproven), true) = (unproven, rank > DEAD) {
        return Decision::Mention(unproven_template(facts, unproven, life));
    }

    let mut lives = slots.lives.range(..Slot(count)).map(|(_, life)| life);
    if let (Some(other), true) = (lives.find(|life| is_restarting(life)), rank > DEAD) {
        let other = &other.label;
        let next = &life.label;
        let message = format!("Waiting for {other} to restart before {next} is updated.");
        return Decision::Mention(note(Reason::Updating, message));
    }

    Decision::Act(Step::StopSlot {
        slot,
        uid: life.uid.clone(),
        asking: None,
    })
}

/// Returns whether a pod is stopping, or starting with the latest template. A pod that is stuck
/// terminating does not count, because its node may never return.
fn is_restarting(life: &InstanceView) -> bool {
    let is_updating = life.state == LifeState::Starting && !life.outdated;
    (life.state == LifeState::Stopping || is_updating) && life.trouble.is_none()
}

fn fails_to_run(life: &InstanceView) -> bool {
    !matches!(life.state, LifeState::Running | LifeState::Stopping) && !is_restarting(life)
}

fn unproven_template(facts: &Facts, slot: Slot, outdated: &InstanceView) -> super::Note {
    let trouble = facts.life(slot).and_then(|life| life.trouble.as_ref());
    let trouble = trouble.map_or_else(String::new, |trouble| format!(" ({trouble})"));
    let message = format!(
        "{} fails to run with the latest template{trouble}, so {} keeps its current one. Correct \
         the spec; the update then continues automatically.",
        facts.pod(slot),
        outdated.label
    );
    note(Reason::UpdateStalled, message)
}

/// The restart rank of a crash-looping or pending pod, which goes first because it is not serving.
const DEAD: u8 = 0;

/// Returns the restart order: crash-looping or pending, then starting, then running but not ready.
/// Returns `None` for an instance that is already stopping or has exited.
fn rank(state: &LifeState) -> Option<u8> {
    match state {
        LifeState::CrashLooping { .. } | LifeState::Pending(_) => Some(DEAD),
        LifeState::Starting => Some(1),
        LifeState::Running => Some(2),
        LifeState::Stopping | LifeState::Dead(_) => None,
    }
}

/// Returns whether the pod is ready or its member is healthy. Either is enough to leave it running,
/// because a new leader has not heard from any member right after an election.
fn serves(facts: &Facts, slot: Slot, life: &InstanceView) -> bool {
    let healthy = facts
        .member_in(slot)
        .is_some_and(|id| facts.healthy.contains(&id));
    life.ready || healthy
}

/// Returns whether the member is healthy and its pod has been ready for `minReadySeconds`.
pub(super) fn is_settled(facts: &Facts, id: MemberId, life: &InstanceView) -> bool {
    let since = life.ready_since.unwrap_or(facts.observed.now);
    let long_enough =
        life.ready_since.is_none() || facts.observed.now >= since.plus(facts.desired.min_ready_ms);
    facts.healthy.contains(&id) && life.ready && long_enough
}

/// Returns the voters in ordinal order, each with its pod.
fn voters<'a>(facts: &'a Facts) -> Vec<(Slot, MemberId, Option<&'a InstanceView>)> {
    let members = facts
        .membership
        .into_iter()
        .flat_map(|membership| &membership.members);
    let voters = members.filter(|(_, member)| member.role == Role::Voter);
    let mut found: Vec<_> = voters
        .filter_map(|(id, member)| Some((member.slot?, *id, facts.life(member.slot?))))
        .collect();
    found.sort_by_key(|(slot, _, _)| *slot);
    found
}

fn revision<'a>(facts: &Facts<'a>) -> Option<&'a String> {
    facts.observed.slots.known()?.revision.as_ref()
}

/// Returns whether the operator must restart a voter with the latest template.
fn is_due(facts: &Facts) -> bool {
    let is_outdated = |life: Option<&InstanceView>| life.is_some_and(|life| life.outdated);
    let is_allowed = !facts.desired.manual_update && !limits::holds_update(facts);
    is_allowed && voters(facts).iter().any(|(_, _, life)| is_outdated(*life))
}

/// Returns whether an update is due, and can safely run before a member is added at this ordinal.
pub(super) fn may_precede(facts: &Facts, slot: Slot) -> bool {
    // With fewer voters, a template that does not fit would end the quorum for good.
    let keeps_quorum = facts.voters.len() > 2 && facts.healthy == facts.voters;
    // A pod with a lower ordinal cannot be removed, and would take the node of a restarted voter.
    let is_removable = facts.bound().is_some_and(|bound| slot.0 >= bound);

    keeps_quorum && is_removable && is_due(facts)
}

/// Starts a rolling update if a voter runs an outdated template.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let is_free = facts.observed.record.is_bootstrapped() && facts.operation().is_none();
    let (true, Some(revision)) = (is_free && is_due(facts), revision(facts)) else {
        return Decision::Pass;
    };

    Decision::Act(Step::WriteIntent(Operation {
        id: facts.fresh_operation_id(),
        started_at: facts.observed.now,
        kind: OperationKind::Update(Update {
            revision: revision.clone(),
            at: None,
            transfer: None,
            transfers: 0,
        }),
    }))
}

fn write_update(operation: &Operation, update: Update) -> Decision {
    Decision::Act(Step::WriteIntent(Operation {
        kind: OperationKind::Update(update),
        ..operation.clone()
    }))
}

/// Continues a rolling update: waits for every updated voter to settle, and then restarts the next.
pub(super) fn resume(
    facts: &Facts,
    operation: &Operation,
    update: &Update,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    let Some(membership) = facts.membership else {
        return Decision::Wait(unread(facts));
    };

    // An update changes no membership, so aborting is safe. A replacement has priority, and the
    // update restarts automatically.
    if facts.desired.manual_update || replace::is_due(facts) || limits::holds_update(facts) {
        return end(operation, Outcome::Aborted);
    }

    let Some(revision) = revision(facts) else {
        let message = "Waiting for the StatefulSet controller to process the latest template.";
        return Decision::Wait(note(Reason::Updating, message));
    };
    // The template has changed again, so the recorded progress no longer applies.
    if *revision != update.revision {
        let revision = revision.clone();
        return write_update(
            operation,
            Update {
                revision,
                at: None,
                transfer: None,
                transfers: 0,
            },
        );
    }

    // Wait for any voter that is stopping, has no pod, or is updated but not settled.
    let voters = voters(facts);
    let is_outdated = |life: &Option<&InstanceView>| life.is_some_and(|life| life.outdated);
    for (slot, id, life) in &voters {
        // A user's own Service may select the role label, so it must not lag behind the update.
        let runs_updated =
            life.is_some_and(|life| !life.outdated && life.state == LifeState::Running);
        if runs_updated && let Some(decision) = label(facts, *slot, Role::Voter) {
            return decision;
        }

        let leaving = life.is_some_and(|life| life.state == LifeState::Stopping);
        let settled = is_outdated(life) || life.is_some_and(|life| is_settled(facts, *id, life));
        if !settled && is_given_up(facts, update, *slot) {
            return end(operation, Outcome::Aborted);
        }
        if leaving || !settled {
            return Decision::Wait(waiting_for(facts, update, *slot, *life));
        }
    }

    let due = voters.iter().filter(|(_, _, life)| is_outdated(life));
    // Unready pods go first, because they use up the disruption budget. Then update followers from
    // the highest ordinal down, and the leader last.
    let next = due.max_by_key(|(slot, id, life)| {
        let is_unready = life.is_some_and(|life| !life.ready);
        (is_unready, membership.leader != Some(*id), *slot)
    });
    let Some((slot, id, Some(life))) = next else {
        return end(operation, Outcome::Done);
    };

    if membership.leader == Some(*id)
        && let Some(decision) = transfer(facts, operation, update, *id)
    {
        return decision;
    }
    stop(facts, operation, update, *slot, *id, life, verdicts)
}

/// Returns whether a rolling update stops waiting for this voter, so that scaling can start.
/// Either its pod does not fit, or it is beyond `spec.replicas` and lost or overdue.
fn is_given_up(facts: &Facts, update: &Update, slot: Slot) -> bool {
    let is_lost = || {
        replace::evidence(facts)
            .iter()
            .any(|evidence| evidence.slot == slot)
    };
    let is_surplus = slot.0 >= facts.desired.replicas;

    (facts.is_unschedulable(slot) && scale_down::is_due(facts))
        || (is_surplus && (is_late(facts, update) || is_lost()))
}

fn is_late(facts: &Facts, update: &Update) -> bool {
    let at = update.at.as_ref();
    at.is_some_and(|at| facts.observed.now >= at.deadline)
}

/// Checks that the quorum survives, records which pod is being restarted, and then stops it.
fn stop(
    facts: &Facts,
    operation: &Operation,
    update: &Update,
    slot: Slot,
    id: MemberId,
    life: &InstanceView,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    if let Err(note) = pass(STOP, facts, id, verdicts) {
        return Decision::Wait(note);
    }

    let recorded = update
        .at
        .as_ref()
        .is_some_and(|at| at.slot == slot && at.life == life.uid);
    if !recorded {
        let at = Some(Restart {
            slot,
            life: life.uid.clone(),
            deadline: facts.observed.now.plus(facts.desired.progress_deadline_ms),
        });
        return write_update(
            operation,
            Update {
                at,
                ..update.clone()
            },
        );
    }

    // A disruption budget can reject the stop indefinitely, which must not hold up these rules.
    for rule in [certificates::decide, objects::decide] {
        if let Decision::Act(step) = rule(facts, verdicts)
            && facts.postponed(&step).is_none()
        {
            return Decision::Act(step);
        }
    }

    // With one or two voters, any stop loses the quorum, so skip the `CanStop` check.
    let asking = (facts.voters.len() > 2).then_some(id);
    Decision::Act(Step::StopSlot {
        slot,
        uid: life.uid.clone(),
        asking,
    })
}

/// Transfers leadership to an updated member, and records each attempt first. Returns `None` if
/// there is no such member or the attempts are exhausted.
fn transfer(
    facts: &Facts,
    operation: &Operation,
    update: &Update,
    leader: MemberId,
) -> Option<Decision> {
    let up_to_date = |id: &&MemberId| {
        let slot = facts.member(**id).and_then(|member| member.slot);
        let life = slot.and_then(|slot| facts.life(slot));
        **id != leader && life.is_some_and(|life| !life.outdated)
    };
    let to = *facts.healthy.iter().find(up_to_date)?;

    let term = facts.membership?.term;
    let now = facts.observed.now;
    let attempt = update.transfer.filter(|attempt| attempt.term == term);
    match attempt {
        Some(attempt) if now < attempt.at.plus(TRANSFER_MS) => {
            Some(Decision::Act(Step::TransferLeader { from: leader, to }))
        }
        _ if update.transfers >= TRANSFERS_MAX => None,
        _ => Some(write_update(
            operation,
            Update {
                transfer: Some(TransferAttempt { term, at: now }),
                transfers: update.transfers + 1,
                ..update.clone()
            },
        )),
    }
}

/// Returns the note for an update that is blocked until a restarted member serves.
fn waiting_for(
    facts: &Facts,
    update: &Update,
    slot: Slot,
    life: Option<&InstanceView>,
) -> super::Note {
    let pod = life.map_or_else(|| facts.pod(slot), |life| life.label.clone());
    let trouble = life.and_then(|life| life.trouble.as_ref());
    let trouble = trouble.map_or_else(String::new, |trouble| format!(" ({trouble})"));

    if is_late(facts, update) {
        let message = format!(
            "{pod} was restarted and is not serving{trouble}. No other member will be stopped. \
             Check its log and correct the spec; the update then continues automatically."
        );
        return note(Reason::UpdateStalled, message);
    }

    note(
        Reason::Updating,
        format!("Waiting for {pod} to be ready{trouble}."),
    )
}

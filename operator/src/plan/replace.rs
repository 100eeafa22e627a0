//! Replaces one lost member at the same pod ordinal, and only on positive evidence.
//!
//! An unreachable member is not a lost member. A timeout, a pending pod or a dead process is not
//! evidence, however long it lasts (H8, H59). Evidence is a volume that is missing or belongs to
//! another member, a report from the node itself, or a user's request.

use super::guard::{CHOOSE_VICTIM, REMOVE_LEARNER, REMOVE_VOTER, pass};
use super::newcomer::{self, Arrival};
use super::transfer::hand_over;
use super::{Decision, Facts, Outcome, Reason, Step, Verdict, end, note, storage_class};
use crate::crd::ANNOTATION_REPLACE_MEMBER;
use crate::desired::RepairPolicy;
use crate::ids::{MemberId, Slot};
use crate::observed::{LifeState, NodeState, Refusing, Role};
use crate::record::{Abort, Operation, OperationKind, Replace};

/// Why a member is known to be lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Evidence {
    pub slot: Slot,
    pub member: MemberId,
    pub what: String,
    /// Whether `spec.repair` says to replace the member, rather than only report it.
    pub replace: bool,
}

/// Returns, for each lost member, why it is known to be lost. Sorted by pod ordinal.
pub fn evidence(facts: &Facts) -> Vec<Evidence> {
    let members = facts
        .membership
        .into_iter()
        .flat_map(|membership| &membership.members);
    let mut found: Vec<Evidence> = members
        .filter_map(|(id, member)| evidence_for(facts, *id, member.slot?))
        .collect();
    found.sort_by_key(|evidence| evidence.slot);
    found
}

/// Returns the first evidence that a member is lost, with the repair policy for that kind of loss.
fn evidence_for(facts: &Facts, member: MemberId, slot: Slot) -> Option<Evidence> {
    let repair = &facts.desired.repair;
    let found = |what: String, policy: RepairPolicy| {
        Some(Evidence {
            slot,
            member,
            what,
            replace: policy == RepairPolicy::Replace,
        })
    };

    if facts.desired.asks_to_replace(slot, member) {
        return found("a user requested it".to_owned(), RepairPolicy::Replace);
    }

    if let Some(what) = by_volume(facts, member, slot) {
        return found(what, repair.lost_volume);
    }
    if let Some((what, policy)) = by_node(facts, member, slot) {
        return found(what, policy);
    }

    let volume = facts.volume(slot).ok().flatten();
    if volume.is_some_and(|volume| volume.node_gone) {
        let what = "its volume is bound to a node that no longer exists";
        return found(what.to_owned(), repair.node_gone);
    }

    by_exits(facts, slot).and_then(|what| found(what, repair.crash_loop))
}

/// Returns why a member is lost if its volume is missing, terminating, or another member's.
///
/// A member that responds has its data, regardless of its volume's annotations (H61). While its pod
/// runs, only the node can report what a volume without ownership annotations holds, or whether a
/// volume that was not found is really lost.
fn by_volume(facts: &Facts, member: MemberId, slot: Slot) -> Option<String> {
    let volume = facts.volume(slot).ok()?;
    if volume.is_some_and(|volume| volume.deleting) {
        return Some("its volume is being deleted and will be lost when its pod stops".to_owned());
    }
    if facts.is_joined(slot, member) {
        return None;
    }

    let runs = facts.life(slot).map(|life| &life.state) == Some(&LifeState::Running);
    match volume.map(|volume| &volume.stamp) {
        None => (!runs).then(|| "its volume is missing".to_owned()),
        Some(None) => None,
        Some(Some(stamp)) => (stamp.member != member).then(|| {
            format!(
                "its volume is annotated as belonging to member {}",
                stamp.member
            )
        }),
    }
}

/// Returns why a member is lost if its node reports an empty, stale or former member's directory.
fn by_node(facts: &Facts, member: MemberId, slot: Slot) -> Option<(String, RepairPolicy)> {
    let repair = &facts.desired.repair;
    match facts.node(slot)? {
        NodeState::Unjoined => Some(("its data directory is empty".to_owned(), repair.lost_volume)),
        NodeState::Joined { member: other, .. } | NodeState::Removed { member: other, .. }
            if *other != member && facts.member(*other).is_none() =>
        {
            let what = format!("its data directory belongs to former member {other}");
            Some((what, repair.lost_volume))
        }
        NodeState::Refusing {
            why: Refusing::RolledBack,
            message,
            ..
        } => {
            let what = format!("its data directory is stale: {message}");
            Some((what, repair.lost_volume))
        }
        _ => None,
    }
}

/// Returns why a member counts as lost if it is in a crash loop that OOM kills do not explain.
fn by_exits(facts: &Facts, slot: Slot) -> Option<String> {
    let threshold = facts.desired.repair.crash_loop_threshold;
    let (exits, exit) = match &facts.life(slot)?.state {
        LifeState::CrashLooping {
            restarts,
            exit,
            out_of_memory: false,
        } => (*restarts, exit),
        LifeState::Dead(death) => (death.failures, &death.exit),
        _ => return None,
    };
    (exits >= threshold)
        .then(|| format!("its process exited {exits} times in a row, most recently with {exit}"))
}

/// Returns whether a lost voter must be replaced. Restartable operations yield to a replacement.
pub(super) fn is_due(facts: &Facts) -> bool {
    let due = |lost: &Evidence| lost.replace && is_wanted(facts, lost);
    facts.voters.len() > 1 && evidence(facts).iter().any(due)
}

/// Returns whether a lost member is a voter that the spec still wants. Scale-down removes surplus
/// voters, and the `leftovers` rule removes learners.
fn is_wanted(facts: &Facts, lost: &Evidence) -> bool {
    lost.slot.0 < facts.desired.replicas && facts.voters.contains(&lost.member)
}

/// Starts replacing the first lost member that is still wanted. If `spec.repair` allows only a
/// report, the rule waits, which also blocks scaling and rolling updates.
pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    if !facts.observed.record.is_bootstrapped() || facts.operation().is_some() {
        return Decision::Pass;
    }

    let mut reported = None;
    let lost = evidence(facts).into_iter();
    for lost in lost.filter(|lost| is_wanted(facts, lost)) {
        let Evidence {
            slot,
            member,
            what,
            replace,
        } = lost;
        let subject = format!("Member {member} ({})", facts.pod(slot));

        // A member that is only reported must not keep a later one from being replaced.
        if !replace {
            let id = member.to_hex();
            let message = format!(
                "{subject} is lost: {what}. To replace it, annotate the cluster with \
                 {ANNOTATION_REPLACE_MEMBER}=ordinal={slot},id={id}."
            );
            reported.get_or_insert(note(Reason::MemberLost, message));
            continue;
        }

        if facts.voters.len() == 1 {
            // The only voter cannot be replaced before a scale-up, so let later rules run.
            let message = format!(
                "{subject} must be replaced, but it is the only voter: {what}. Raise spec.replicas \
                 to 3; it will be replaced once other members hold the data."
            );
            return Decision::Mention(note(Reason::MemberLost, message));
        }

        if let Err(refusal) = pass(CHOOSE_VICTIM, facts, member, verdicts) {
            let message = format!("{subject} must be replaced: {what}. {}", refusal.message);
            return Decision::Wait(note(refusal.reason, message));
        }
        return begin(facts, slot, member, what);
    }

    reported.map_or(Decision::Pass, Decision::Wait)
}

pub(super) fn begin(facts: &Facts, slot: Slot, member: MemberId, evidence: String) -> Decision {
    let volume = facts.volume(slot).ok().flatten();
    Decision::Act(Step::WriteIntent(Operation {
        id: facts.fresh_operation_id(),
        started_at: facts.observed.now,
        kind: OperationKind::Replace(Replace {
            old_member: member,
            old_life: facts.life(slot).map(|life| life.uid.clone()),
            old_volume: volume.map(|volume| volume.uid.clone()),
            evidence,
            transfer: None,
            newcomer: newcomer::begin(facts, slot),
            abort: None,
        }),
    }))
}

/// Removes the old member, and then adds a new one at the same pod ordinal.
pub(super) fn resume(
    facts: &Facts,
    operation: &Operation,
    replace: &Replace,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    if facts.membership.is_some() && facts.member(replace.old_member).is_some() {
        return remove(facts, operation, replace, verdicts);
    }

    // Without a membership, `newcomer::resume` only waits.
    let arrival = Arrival {
        operation,
        newcomer: &replace.newcomer,
        abort: replace.abort,
        condemned: replace.old_volume.as_ref(),
        reason: Reason::Repairing,
        unwanted: (replace.newcomer.slot.0 >= facts.desired.replicas).then_some(Abort::Reverted),
    };
    newcomer::resume(facts, &arrival, verdicts)
}

/// Rechecks that the member is lost and that removing it is safe, then irreversibly removes it.
/// A healthy member also counts as lost if it may move to another StorageClass.
fn remove(
    facts: &Facts,
    operation: &Operation,
    replace: &Replace,
    verdicts: &mut Vec<Verdict>,
) -> Decision {
    let member = replace.old_member;
    let lost = evidence(facts)
        .into_iter()
        .any(|lost| lost.member == member && lost.replace);
    let lost = lost || storage_class::may_move(facts, member);
    if !lost && facts.observed.volumes.known().is_some() {
        return end(operation, Outcome::Aborted);
    }
    if !lost {
        let message = format!("Cannot determine whether member {member} is lost.");
        return Decision::Wait(note(Reason::Unreachable, message));
    }

    if let Some(decision) = transfer(facts, operation, replace) {
        return decision;
    }

    let is_learner = facts
        .member(member)
        .is_some_and(|member| member.role == Role::Learner);
    let gate = if is_learner {
        REMOVE_LEARNER
    } else {
        REMOVE_VOTER
    };
    let expected = facts.config_index();
    match pass(gate, facts, member, verdicts) {
        Ok(()) => Decision::Act(Step::MemberRemove { member, expected }),
        Err(note) => Decision::Wait(note),
    }
}

/// Transfers leadership away from the replaced member, which can lead while its PVC terminates.
fn transfer(facts: &Facts, operation: &Operation, replace: &Replace) -> Option<Decision> {
    let leader = facts
        .membership?
        .leader
        .filter(|id| *id == replace.old_member)?;
    let to = *facts.healthy.iter().find(|id| **id != leader)?;
    hand_over(facts, leader, to, replace.transfer, |transfer| Operation {
        kind: OperationKind::Replace(Replace {
            transfer: Some(transfer),
            ..replace.clone()
        }),
        ..operation.clone()
    })
}

//! Withdraws a pod from the Services and the disruption budget before its member is removed.
//!
//! Both select labels of the pod template, so readiness alone decides about every other pod, and a
//! cluster keeps its endpoints without the operator. A member that is being removed closes its
//! connections. Its clients would come back through a Service that still lists it.
//!
//! Must not know: how a platform withdraws a pod.

use super::guard::{CHOOSE_VICTIM, pass};
use super::{Decision, Facts, Step, Verdict};
use crate::ids::{MemberId, Slot};
use crate::observed::{InstanceView, NodeState};
use crate::record::OperationKind;

/// How long every node may take to notice that a pod has left the Services, in seconds.
pub const LEAVE_S: i64 = 2;

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    // A conflict skips the rule `paused`.
    let Some(slots) = facts
        .observed
        .slots
        .known()
        .filter(|_| !facts.desired.paused)
    else {
        return Decision::Pass;
    };

    let labeled = slots.lives.iter().filter(|(_, life)| life.has_labels);
    let mut due = labeled.filter_map(|(slot, life)| {
        let selected = should_be_selected(facts, *slot, life)?;
        (selected != life.withdrawn.is_none()).then(|| Step::SelectSlot {
            slot: *slot,
            uid: life.uid.clone(),
            selected,
        })
    });
    due.next().map_or(Decision::Pass, Decision::Act)
}

/// Returns whether the Services should select a pod, or `None` if it should stay as it is.
fn should_be_selected(facts: &Facts, slot: Slot, life: &InstanceView) -> Option<bool> {
    // Clients must not reach a member of another cluster.
    if let Some(NodeState::Joined { cluster_uuid, .. }) = facts.node(slot)
        && facts.cluster().is_some_and(|ours| ours != *cluster_uuid)
    {
        return Some(false);
    }

    // Only a known membership can show that a member was removed.
    facts.membership?;
    match facts.member_in(slot) {
        Some(member) => Some(departing(facts) != Some(member) || is_needed(facts, member)),
        // The pod of a removed member stays ready for a few seconds, and is no voter (H38).
        None => life.ready.then_some(false),
    }
}

/// Returns whether the quorum depends on this voter, so that the budget must protect its pod.
fn is_needed(facts: &Facts, member: MemberId) -> bool {
    facts.voters.contains(&member) && pass(CHOOSE_VICTIM, facts, member, &mut Vec::new()).is_err()
}

/// Returns the member that the operation in progress removes.
fn departing(facts: &Facts) -> Option<MemberId> {
    match &facts.operation()?.kind {
        OperationKind::ScaleDown(down) => Some(down.victim),
        OperationKind::Replace(replace) => Some(replace.old_member),
        OperationKind::ScaleUp(_)
        | OperationKind::Hibernate(_)
        | OperationKind::Update(_)
        | OperationKind::ExpandVolumes(_) => None,
    }
}

/// Checks that no new connection reaches `target` through a Service.
pub(super) fn has_left_services(facts: &Facts, target: MemberId) -> (bool, String) {
    let slot = facts.member(target).and_then(|member| member.slot);
    let life = slot.and_then(|slot| facts.life(slot));
    let Some(life) = life.filter(|life| life.has_labels && life.ready) else {
        return (true, "no Service sends it clients".to_owned());
    };

    let has_left = life
        .withdrawn
        .is_some_and(|since| facts.observed.now >= since.plus(LEAVE_S * 1000));
    match has_left {
        true => (true, format!("{} has left the Services", life.label)),
        false => (false, format!("{} is leaving the Services.", life.label)),
    }
}

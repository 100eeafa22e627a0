//! Holds back the steps that could take an intact copy away from a member with damaged data.
//!
//! Any other member, and any volume, may have the only intact copy of a record. The planner applies
//! this to the step of every rule. A restart destroys no copy, so it does not wait.

use super::{Facts, Note, Reason, Step, note};
use crate::ids::Slot;
use crate::observed::{NodeState, Refusing};

/// Returns why a step that removes a member or deletes a volume must wait, if it must.
pub(super) fn hold(facts: &Facts, step: &Step) -> Option<Note> {
    let slot = match step {
        _ if facts.observed.object.deleting => return None,
        Step::MemberRemove { member, .. } => facts.member(*member)?.slot?,
        Step::DeleteVolume { slot, .. } => *slot,
        _ => return None,
    };

    // A volume that is gone or is going has no copy to protect.
    if facts
        .volume(slot)
        .is_ok_and(|found| found.is_none_or(|volume| volume.deleting))
    {
        return None;
    }

    // A stale member reports damage only if its history differs from that of a quorum.
    let node = facts
        .observed
        .nodes
        .get(&slot)
        .and_then(|node| node.known());
    let is_stale = node.is_some_and(|node| {
        matches!(
            node.state,
            NodeState::Refusing {
                why: Refusing::RolledBack,
                ..
            }
        )
    });

    // The step may run, through the `?`, unless another member or this stale one reports damage.
    let message = format!(
        "The data of {} is kept, because it may have the only intact copy of a record. {}",
        facts.pod(slot),
        report(facts, (!is_stale).then_some(slot))?
    );
    Some(note(Reason::DataDamaged, message))
}

/// Describes the damage that the members report, apart from the one at `except`.
pub fn report(facts: &Facts, except: Option<Slot>) -> Option<String> {
    let nodes = facts
        .observed
        .nodes
        .iter()
        .filter(|(slot, _)| Some(**slot) != except);
    let reports = Vec::from_iter(nodes.filter_map(|(slot, node)| {
        let damage = node.known()?.damage.as_ref()?;
        Some(format!("On {}, {damage}.", facts.pod(*slot)))
    }));
    (!reports.is_empty()).then(|| reports.join(" "))
}

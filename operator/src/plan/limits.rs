//! Stops a change of the memory limit or the quota that makes the cluster reject writes.
//!
//! `fit.rs` checks a change before it starts. The data can grow after that, and an older member
//! does not report its memory, so an update is also checked after each member.

use super::{Decision, Facts, Note, Reason, Step, Verdict, note};
use crate::observed::{NodeView, Shortage};
use crate::quantity::show_bytes;

/// Returns why the pods must not get the template of the spec, if they must not.
fn held_template(facts: &Facts) -> Option<Note> {
    let slots = facts.observed.slots.known();
    if slots.is_some_and(|slots| slots.is_rolled_back) {
        let message = "The update was rolled back, because the data did not fit into the memory \
                       of the first updated member. Raise spec.resources.limits.memory, or revert \
                       the spec.";
        return Some(note(Reason::UpdateRolledBack, message));
    }
    let refusal = facts.desired.sizes.memory_refusal(&facts.observed.nodes)?;
    Some(note(Reason::DataDoesNotFit, refusal))
}

/// Returns whether the pods must keep their template, although the spec asks for another.
pub(super) fn holds_template(facts: &Facts) -> bool {
    held_template(facts).is_some()
}

/// Returns whether a rolling update must not restart a member. After a rollback, it must.
pub(super) fn holds_update(facts: &Facts) -> bool {
    held_template(facts).is_some_and(|note| note.reason == Reason::DataDoesNotFit)
        || exhausted_by_update(facts).is_some()
}

/// Returns the memory limit that stops writes, if an updated member is the one that has it.
fn exhausted_by_update(facts: &Facts) -> Option<u64> {
    let mut outdated: Vec<Option<&NodeView>> = Vec::new();
    let mut updated: Vec<Option<&NodeView>> = Vec::new();
    for (slot, life) in &facts.observed.slots.known()?.lives {
        let node = facts.observed.nodes.get(slot).and_then(|it| it.known());
        match life.outdated {
            true => outdated.push(node),
            false => updated.push(node),
        }
    }
    let fits = |node: &Option<&NodeView>| {
        let memory = (*node)?.memory?;
        Some(memory.needed_bytes <= memory.limit_bytes)
    };
    let fit_before = outdated.iter().all(|node| fits(node) != Some(false));
    let is_the_cause = updated.iter().any(|node| fits(node) == Some(false))
        || outdated.iter().all(|node| fits(node) == Some(true));
    if outdated.is_empty() || updated.is_empty() || !fit_before || !is_the_cause {
        return None;
    }
    let mut nodes = outdated.iter().chain(&updated).flatten();
    nodes.find_map(|node| match node.shortage? {
        Shortage::Memory { bytes } => Some(bytes),
        Shortage::Quota { .. } | Shortage::Disk { .. } => None,
    })
}

/// Rolls back an update that has stopped writes, and reports a change that is held back.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if let Some(note) = held_template(facts).filter(|it| it.reason == Reason::UpdateRolledBack) {
        return Decision::Mention(note);
    }
    if let Some(bytes) = exhausted_by_update(facts) {
        if facts
            .observed
            .slots
            .known()
            .is_some_and(|it| it.can_roll_back)
        {
            return Decision::Act(Step::RollBack);
        }
        let message = format!(
            "The data does not fit into the {} of memory of an updated member, so no other member \
             is updated. Raise the memory limit, or delete keys and compact.",
            show_bytes(bytes)
        );
        return Decision::Mention(note(Reason::DataDoesNotFit, message));
    }
    let quota = facts.observed.quota.refusal.as_ref();
    let quota = quota.map(|why| note(Reason::DataDoesNotFit, why));
    let held = held_template(facts).or(quota);
    held.map_or(Decision::Pass, Decision::Mention)
}

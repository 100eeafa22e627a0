//! Stops a change of the memory limit or the quota that makes the cluster reject writes.
//!
//! `fit.rs` checks a change before it starts. The data can grow after that, and an older member
//! does not report its memory, so an update is also checked after each member.

use super::{Decision, Facts, Note, Reason, Step, Verdict, note};
use crate::ids::Slot;
use crate::observed::{InstanceView, Shortage};
use crate::quantity::show_bytes;
use crate::record::Usage;

type Pod<'a> = (&'a Slot, &'a InstanceView);

/// Returns why the pods must not get the template of the spec, if they must not.
fn held_template(facts: &Facts) -> Option<Note> {
    let slots = facts.observed.slots.known();
    if slots.is_some_and(|slots| slots.is_rolled_back) {
        let message = "The update was rolled back, because the data did not fit into the memory \
                       of the first updated member. Raise spec.resources.limits.memory, or revert \
                       the spec.";
        return Some(note(Reason::UpdateRolledBack, message));
    }

    let usage = Usage::of(&facts.observed.nodes, &facts.observed.record);
    let refusal = facts.desired.sizes.memory_refusal(usage)?;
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

/// Returns the memory limit that stops writes, if there is evidence that the update has caused it.
/// A cluster that was already full must still be able to restart, upgrade and grow.
fn exhausted_by_update(facts: &Facts) -> Option<u64> {
    let mut nodes = facts.observed.nodes.values();
    let bytes = nodes.find_map(|node| match node.known()?.shortage? {
        Shortage::Memory { bytes } => Some(bytes),
        Shortage::Quota { .. } | Shortage::Disk { .. } => None,
    })?;

    let lives = facts.observed.slots.known()?.lives.iter();
    let (outdated, updated): (Vec<Pod>, Vec<Pod>) = lives.partition(|(_, life)| life.outdated);

    let fits = |(slot, _): &Pod| {
        let memory = facts.observed.nodes.get(slot)?.known()?.memory?;
        Some(memory.needed_bytes <= memory.limit_bytes)
    };
    let only_outdated_fit = updated.iter().any(|pod| fits(pod) == Some(false))
        && outdated.iter().filter_map(fits).min() == Some(true);

    // An older member does not report its memory, so its pod has to tell.
    let smallest = |lives: &[Pod]| {
        let limits = lives.iter().map(|(_, life)| life.memory_limit_bytes);
        limits.map(|limit| limit.unwrap_or(u64::MAX)).min()
    };
    let old_limit = smallest(&outdated)?;
    let new_limit = smallest(&updated)?;
    // The kernel rounds a limit down to whole pages.
    let hits_lowered_limit = new_limit < old_limit && new_limit <= bytes.saturating_add(1 << 20);

    (only_outdated_fit || hits_lowered_limit).then_some(bytes)
}

/// Rolls back an update that has stopped writes, and reports a change that is held back.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if let Some(note) = held_template(facts).filter(|note| note.reason == Reason::UpdateRolledBack)
    {
        return Decision::Mention(note);
    }

    if let Some(bytes) = exhausted_by_update(facts) {
        if facts
            .observed
            .slots
            .known()
            .is_some_and(|slots| slots.can_roll_back)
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

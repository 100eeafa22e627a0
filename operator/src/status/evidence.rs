//! Determines from each voter's state whether a missing quorum is known to be lost or is unknown.
//!
//! A voter counts as down only on positive evidence: its node reports it, its volume is missing, or
//! the platform cannot keep its process running. A missing response is not evidence (H8), and
//! neither is a pod that is starting or stopping. The last published list of voters is used,
//! because there is no quorum to provide a newer one.
//!
//! Must not know: the planner's decisions. The result is only reported, and never triggers a step.

use super::Inputs;
use super::conditions::noted;
use crate::crd::ANNOTATION_RECOVER_QUORUM;
use crate::ids::{MemberId, Slot};
use crate::message::shorten;
use crate::observed::LifeState;
use crate::plan::{Facts, Reason, has_lost_its_data, quorum, what_is_known};
use crate::record::OperationKind;

/// The maximum length of one voter's description, in characters.
const WORDS_MAX: usize = 220;

/// Explains, voter by voter, why there cannot be a quorum. Returns `None` if there is a quorum, or
/// if its loss is not certain.
pub(super) fn lost_quorum(facts: &Facts, inputs: &Inputs) -> Option<String> {
    let operation = inputs.record.operation.as_ref();
    let asleep = operation.is_some_and(|operation| {
        matches!(operation.kind, OperationKind::Hibernate(_)) && inputs.desired.hibernate
    });
    let is_stopped = asleep || inputs.record.copies.is_some();
    if facts.membership.is_some() || is_stopped || inputs.observed.object.deleting {
        return None;
    }
    let voters: Vec<(Slot, MemberId)> = inputs.record.last_voters().collect();
    let found: Vec<(bool, String)> = voters
        .iter()
        .map(|(slot, member)| what_is_known(facts, *slot, *member))
        .collect();
    let out = found.iter().filter(|(out, _)| *out).count();
    let left = voters.len() - out;
    let needed = quorum(voters.len());
    if voters.is_empty() || left >= needed {
        return None;
    }
    // Truncate the descriptions, so that the remedy at the end is never cut off.
    let words: Vec<String> = found
        .into_iter()
        .map(|(_, words)| shorten(&words, WORDS_MAX))
        .collect();
    let remedy = remedy(facts, inputs, &voters);
    Some(format!(
        "{left} of {} voters can participate and {needed} are needed. {}. {remedy}",
        voters.len(),
        words.join("; "),
    ))
}

/// Returns whether the quorum is lost for a reason that only the user can remove.
pub(super) fn needs_user(facts: &Facts, inputs: &Inputs) -> bool {
    let voters = || inputs.record.last_voters().map(|(slot, _)| slot);
    let able =
        voters().filter(|slot| !has_lost_its_data(facts, *slot) && !is_out_of_memory(facts, *slot));
    // No user action is needed if a quorum recovery is already running or waiting for `minOutage`.
    let recovers =
        inputs.record.recovery.is_some() || noted(inputs, &[Reason::Recovering]).is_some();
    !recovers && able.count() < quorum(voters().count()) && lost_quorum(facts, inputs).is_some()
}

fn is_out_of_memory(facts: &Facts, slot: Slot) -> bool {
    let state = facts.life(slot).map(|life| &life.state);
    matches!(
        state,
        Some(LifeState::CrashLooping {
            out_of_memory: true,
            ..
        })
    )
}

/// Offers a quorum recovery only if it can help: it loses data, and needs a survivor.
fn remedy(facts: &Facts, inputs: &Inputs, voters: &[(Slot, MemberId)]) -> String {
    let count =
        |is: fn(&Facts, Slot) -> bool| voters.iter().filter(|(slot, _)| is(facts, *slot)).count();
    let lost = count(has_lost_its_data);
    let out_of_memory = count(is_out_of_memory);
    if lost == voters.len() {
        return "None of them has any data left: restore their volumes, or delete the cluster and \
            recreate it from a backup."
            .to_owned();
    }
    if out_of_memory > 0 {
        return "Raise spec.resources.limits.memory. The members then restart with their data."
            .to_owned();
    }
    if let Some(recovery) = noted(inputs, &[Reason::Recovering]) {
        return format!("A recovery has been requested. {}", recovery.message);
    }
    if voters.len() == 1 {
        return "The cluster will serve again as soon as its pod runs.".to_owned();
    }
    format!(
        "Nothing is changed automatically: bring the missing members back. If they are \
         permanently lost, recover from one voter, which discards any writes that it does not \
         have: {}",
        request(inputs)
    )
}

/// Returns the command or manifest line that requests a recovery.
fn request(inputs: &Inputs) -> String {
    let epoch = inputs.record.epoch;
    let request = format!("{ANNOTATION_RECOVER_QUORUM}=from=auto,epoch={epoch}");
    let object = &inputs.observed.object;
    match &object.namespace {
        Some(namespace) => {
            format!(
                "kubectl -n {namespace} annotate kvc {} {request}",
                object.name
            )
        }
        None => format!(
            "add this to metadata.annotations in the manifest: {ANNOTATION_RECOVER_QUORUM}: \
             \"from=auto,epoch={epoch}\""
        ),
    }
}

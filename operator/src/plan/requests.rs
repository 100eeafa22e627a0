//! One-time requests by annotation. Each is executed once, recorded with its result, and removed.
//!
//! Repeating an identical request has no effect, so a GitOps tool can reapply it safely.
//!
//! Finished requests are recorded and removed at a lower priority than the current operation, so
//! they never disturb it. The rule for lost members executes replacements, and an operation handles
//! its own abort. Leadership transfer runs after the rules that repair or change the cluster,
//! because a rejected transfer is retried indefinitely and must not delay them.

use super::{Decision, Facts, Step, Verdict};
use crate::desired::{Asks, Once, ReplaceRequest};
use crate::ids::{MemberId, Slot};

/// Records the result of a finished request. A later pass then removes its annotation, unless that
/// is in the user's manifest file.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    for request in &facts.desired.once {
        if is_recorded(facts, request) {
            if facts.observed.object.requests_stay {
                continue;
            }
            return Decision::Act(Step::DropRequest {
                annotation: request.annotation,
                value: request.text.clone(),
            });
        }

        if let Some(result) = result(facts, request) {
            return Decision::Act(Step::NoteRequest {
                annotation: request.annotation,
                value: request.text.clone(),
                result,
                at: facts.observed.now,
            });
        }
    }
    Decision::Pass
}

/// Transfers leadership to the healthy voter that a pending request names.
pub(super) fn lead(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let open = |request: &&Once| !is_recorded(facts, request);
    let wanted = facts.desired.once.iter().filter(open).find_map(|request| {
        let Asks::Lead(slot) = request.asks else {
            return None;
        };
        let from = facts.membership?.leader?;
        let to = candidate(facts, slot).filter(|to| *to != from)?;
        Some(Step::TransferLeader { from, to })
    });
    wanted.map_or(Decision::Pass, Decision::Act)
}

/// Returns the member with this pod ordinal if it is a healthy voter.
fn candidate(facts: &Facts, slot: Slot) -> Option<MemberId> {
    let has_ordinal = |id: &&MemberId| {
        facts
            .member(**id)
            .is_some_and(|view| view.slot == Some(slot))
    };
    facts.healthy.iter().find(has_ordinal).copied()
}

fn is_recorded(facts: &Facts, request: &Once) -> bool {
    let mut past = facts.observed.record.requests.iter();
    past.any(|past| past.request == request.annotation && past.token == request.text)
}

/// Returns the result of a request, or `None` while it is pending.
fn result(facts: &Facts, request: &Once) -> Option<String> {
    match request.asks {
        Asks::Abort => {
            let record = &facts.observed.record;
            let under_way = record.operation.as_ref().map(|operation| &operation.id);
            let recovering = record.recovery.as_ref().map(|recovery| &recovery.token);
            let is_open = [under_way, recovering].contains(&Some(&request.text));
            (!is_open).then(|| "That operation is not in progress.".to_owned())
        }
        Asks::ForcePromotion(cluster) if facts.cluster()? != cluster => {
            Some("That is the UUID of another cluster. Nothing was changed.".to_owned())
        }
        Asks::ForcePromotion(_) => {
            let exists = facts.observed.record.is_bootstrapped();
            exists.then(|| "The cluster is no longer a standby.".to_owned())
        }
        // The rule for copies halts the plan while it has any.
        Asks::AdoptCopies { .. } => {
            Some("No copies with that ID await adoption. Nothing was changed.".to_owned())
        }
        Asks::Replace(ReplaceRequest { slot, member }) => {
            match facts.membership?.members.get(&member).map(|view| view.slot) {
                Some(Some(at)) if at == slot => None,
                Some(_) => Some(format!(
                    "Member {member} does not belong to {}. Nothing was changed.",
                    facts.pod(slot)
                )),
                None => Some(format!("Member {member} is no longer a member.")),
            }
        }
        Asks::Lead(slot) => {
            let leader = facts.membership?.leader?;
            match candidate(facts, slot) {
                Some(to) if to == leader => {
                    Some(format!("Member {to} ({}) is the leader.", facts.pod(slot)))
                }
                Some(_) => None,
                None => Some(format!(
                    "{} is not a healthy voter, so member {leader} remains the leader.",
                    facts.pod(slot)
                )),
            }
        }
    }
}

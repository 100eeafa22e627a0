//! Recovery from quorum loss. It starts only when a user requests it by annotation, and is canceled
//! if the old quorum returns first.
//!
//! 1. The survivor is recorded, together with the state of every voter.
//! 2. Every pod is restarted in the new epoch, the survivor last. Data of the old epoch is fenced.
//! 3. The survivor is instructed to start the epoch alone. This step is irreversible, and by then
//!    every process that could serve the old epoch has exited (H59).
//! 4. The scale-up rules replace the other members.
//!
//! Assumes that every node that reports being a member was queried for a linearizable membership.

use super::{
    Decision, Facts, Latch, Note, Reason, Step, Verdict, certificates, note, objects, restart,
    update,
};
use crate::desired::RecoverRequest;
use crate::ids::{MemberId, Slot};
use crate::observed::{LifeState, LogEnd, MembershipView, NodeState, NodeView, Refusing, Seen};
use crate::record::Recovery;

/// Continues the recorded recovery. Without one, cleans up after a canceled recovery before it
/// considers a new request.
pub(super) fn decide(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    match (
        &facts.observed.record.recovery,
        &facts.desired.recover_request,
    ) {
        (Some(recovery), _) => resume(facts, recovery, verdicts),
        (None, asked) => match restart_after_cancel(facts, verdicts) {
            Decision::Pass => asked
                .as_ref()
                .map_or(Decision::Pass, |asked| begin(facts, asked)),
            other => other,
        },
    }
}

/// Restarts pods that were started with the new epoch of a canceled quorum recovery. Their data is
/// from an earlier epoch, so they would stay fenced and never serve. The pod template is updated
/// first, or they would restart with the same epoch.
fn restart_after_cancel(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    let epoch_due = facts.observed.record.epoch_due();
    let lives = facts.observed.slots.known().map(|slots| &slots.lives);
    let mut lives = lives.into_iter().flatten();
    let fenced = lives.find(|(_, life)| {
        let is_ending = matches!(life.state, LifeState::Stopping | LifeState::Dead(_));
        life.epoch.is_some_and(|epoch| epoch > epoch_due) && !is_ending
    });
    let Some((slot, life)) = fenced.filter(|_| facts.observed.record.is_bootstrapped()) else {
        return Decision::Pass;
    };

    match objects::decide(facts, verdicts) {
        Decision::Pass => Decision::Act(Step::StopSlot {
            slot: *slot,
            uid: life.uid.clone(),
            asking: None,
        }),
        other => other,
    }
}

/// A voter whose data a quorum recovery could keep and restart the cluster from.
struct Candidate {
    slot: Slot,
    member: MemberId,
    log: LogEnd,
}

fn refuse(message: impl Into<String>) -> Decision {
    Decision::Mention(note(Reason::RecoveryRefused, message))
}

/// Validates a quorum recovery request, and rejects it or records the member to recover from.
fn begin(facts: &Facts, asked: &Result<RecoverRequest, String>) -> Decision {
    let record = &facts.observed.record;
    let request = match asked {
        Ok(request) => request,
        Err(why) => return refuse(why.clone()),
    };

    if request.epoch < record.epoch {
        // The request was already executed or is obsolete, so repeating it has no effect.
        return drop_request(facts, &request.text).unwrap_or(Decision::Pass);
    }

    if !record.is_bootstrapped() {
        return refuse("There is nothing to recover: the cluster was never bootstrapped.");
    }
    if request.epoch > record.epoch {
        return refuse(format!(
            "The recovery request specifies epoch {}, but the cluster is in epoch {}. Specify \
             the current epoch.",
            request.epoch, record.epoch
        ));
    }

    if facts.membership.is_some() {
        return refuse(
            "The cluster has a quorum, so there is nothing to recover. Remove the annotation.",
        );
    }
    let voters = record.last_voters().count();
    if voters < 2 {
        return refuse(format!(
            "Quorum recovery requires at least 2 voters, but the cluster has {voters}. Restore a \
             backup."
        ));
    }

    // A recovery can lose acknowledged writes, so a short outage must not trigger it (H59).
    let min_outage_ms = facts.desired.min_outage_ms;
    let lasted_ms = outage_ms(facts).unwrap_or(0);
    if lasted_ms < min_outage_ms {
        return Decision::Wait(note(
            Reason::Recovering,
            format!(
                "The cluster has had no quorum for {} s; recovery starts after {} s \
                 (spec.recovery.minOutage).",
                lasted_ms / 1_000,
                min_outage_ms / 1_000
            ),
        ));
    }

    match survivor(facts, request) {
        Ok(found) => write_recovery(facts, request, &found),
        Err(why) => refuse(why),
    }
}

fn outage_ms(facts: &Facts) -> Option<i64> {
    let since = facts.observed.record.quorum_absent_since?;
    Some(facts.observed.now.0 - since.0)
}

fn write_recovery(facts: &Facts, request: &RecoverRequest, found: &Candidate) -> Decision {
    let voters = facts.observed.record.last_voters();
    let evidence = voters.map(|(slot, member)| what_is_known(facts, slot, member).1);
    Decision::Act(Step::WriteRecovery(Recovery {
        slot: found.slot,
        member: found.member,
        new_epoch: facts.observed.record.epoch + 1,
        last_index: found.log.index,
        evidence: evidence.collect(),
        token: request.text.clone(),
        force: request.force,
        started_at: facts.observed.now,
    }))
}

/// Chooses the member to recover from: the requested one, or the one with the most recent log.
fn survivor(facts: &Facts, request: &RecoverRequest) -> Result<Candidate, String> {
    let Some(slot) = request.from else {
        let voters = facts.observed.record.last_voters();
        let found = voters.filter_map(|(slot, member)| candidate(facts, slot, member).ok());
        // The lowest pod ordinal wins a tie.
        let best = found.max_by_key(|found| (found.log, std::cmp::Reverse(found.slot)));
        return best.ok_or_else(|| {
            "No responding voter has its data, so none can be the survivor. Restore the volume \
             of a voter, or restore a backup."
                .to_owned()
        });
    };

    let mut voters = facts.observed.record.last_voters();
    let Some((_, member)) = voters.find(|(at, _)| *at == slot) else {
        return Err(format!(
            "Ordinal {slot} had no voter in the last known membership, so it cannot be the \
             survivor. Choose another ordinal."
        ));
    };
    candidate(facts, slot, member)
}

/// Checks whether a quorum recovery can restart the cluster from this voter's data.
fn candidate(facts: &Facts, slot: Slot, member: MemberId) -> Result<Candidate, String> {
    let (_, description) = what_is_known(facts, slot, member);
    let node = facts.observed.nodes.get(&slot).and_then(Seen::known);
    let joined = node.filter(|_| facts.is_joined(slot, member));
    let epoch = facts.observed.record.epoch;
    let Some(node) = joined.filter(|node| node.epoch == epoch && node.log.index > 0) else {
        return Err(format!(
            "{description}. It cannot be the survivor. Choose another ordinal."
        ));
    };

    let volume = facts.volume(slot).ok().flatten();
    let stamp = volume.and_then(|volume| volume.stamp.as_ref());
    if stamp.is_none_or(|stamp| stamp.member != member || stamp.slot != slot) {
        return Err(format!(
            "The volume of {} is not annotated as belonging to member {member}, so that member \
             cannot be the survivor.",
            facts.pod(slot)
        ));
    }

    Ok(Candidate {
        slot,
        member,
        log: node.log,
    })
}

/// Continues a recorded recovery. It halts the plan while it waits, so it must itself run the rules
/// that keep the pods running.
fn resume(facts: &Facts, recovery: &Recovery, verdicts: &mut Vec<Verdict>) -> Decision {
    // The request is recorded, so its annotation is no longer needed.
    if let Some(Ok(request)) = &facts.desired.recover_request
        && request.text == recovery.token
        && let Some(decision) = drop_request(facts, &request.text)
    {
        return decision;
    }

    if let Some(forced) = with_force(facts, recovery) {
        return Decision::Act(Step::WriteRecovery(forced));
    }

    let node = facts.observed.nodes.get(&recovery.slot);
    let node = node.and_then(Seen::known);
    let epoch_started = node.is_some_and(|node| node.epoch >= recovery.new_epoch);
    match facts.membership {
        Some(view) if view.epoch >= recovery.new_epoch => return finish(facts, recovery, view),
        // Cancel the recovery, because the old quorum returned before the new epoch started.
        Some(_) if !epoch_started => return cancel(facts, recovery),
        _ => {}
    }
    if facts.desired.asks_to_abort(&recovery.token) && !epoch_started {
        return cancel(facts, recovery);
    }

    // A quorum recovery may take a long time, so keep renewing certificates.
    if let Decision::Act(step) = certificates::decide(facts, verdicts) {
        return Decision::Act(step);
    }

    // Update the template first, so that every new pod starts in the new epoch.
    match objects::decide(facts, verdicts) {
        Decision::Pass => {}
        Decision::Wait(why) => return Decision::Halt(why),
        other => return other,
    }
    match objects::raise_slots(facts, verdicts) {
        Decision::Pass => {}
        other => return other,
    }

    if let Some(decision) = restart_old_pods(facts, recovery) {
        return decision;
    }

    if let Some(node) = node {
        return start_epoch(facts, recovery, node);
    }

    // The surviving member's pod may run a bad template that has since been corrected.
    match update::broken(facts, verdicts) {
        Decision::Act(step) => Decision::Act(step),
        _ => wait(facts, recovery, "is not responding yet".to_owned()),
    }
}

/// Returns the recovery with `force` set, if the user has repeated its request with that option.
fn with_force(facts: &Facts, recovery: &Recovery) -> Option<Recovery> {
    let asked = facts.desired.recover_request.as_ref()?;
    let request = asked.as_ref().ok()?;
    let is_same_recovery = request.epoch + 1 == recovery.new_epoch
        && request.from.is_none_or(|from| from == recovery.slot);
    (is_same_recovery && request.force && !recovery.force).then(|| Recovery {
        token: request.text.clone(),
        force: true,
        ..recovery.clone()
    })
}

fn wait(facts: &Facts, recovery: &Recovery, what: String) -> Decision {
    Decision::Halt(recovering(facts, recovery, format!("it {what}.")))
}

fn recovering(facts: &Facts, recovery: &Recovery, what: String) -> Note {
    note(
        Reason::Recovering,
        format!(
            "Recovering into epoch {} from member {} ({}); {what}",
            recovery.new_epoch,
            recovery.member,
            facts.pod(recovery.slot)
        ),
    )
}

fn cancel(facts: &Facts, recovery: &Recovery) -> Decision {
    Decision::Act(Step::ClearRecovery {
        token: recovery.token.clone(),
        at: facts.observed.now,
    })
}

/// Removes the request's annotation, unless it is in the user's manifest file.
fn drop_request(facts: &Facts, text: &str) -> Option<Decision> {
    (!facts.observed.object.requests_stay).then(|| {
        Decision::Act(Step::DropRequest {
            annotation: crate::crd::ANNOTATION_RECOVER_QUORUM,
            value: text.to_owned(),
        })
    })
}

/// Completes a quorum recovery once the surviving member responds as the new epoch's only member.
fn finish(facts: &Facts, recovery: &Recovery, view: &MembershipView) -> Decision {
    let alone = view.members.len() == 1 && view.members.contains_key(&recovery.member);
    if !alone {
        return Decision::Halt(recovering(
            facts,
            recovery,
            "a different membership already responds in that epoch. Investigate this manually."
                .to_owned(),
        ));
    }

    Decision::Act(Step::Latch(Latch::Recovered {
        epoch: view.epoch,
        at: facts.observed.now,
    }))
}

/// Restarts the pods that predate the recovery. The surviving member stops after all the others,
/// and waits for them to terminate unless `force` is set. Returns `None` once the epoch may start.
fn restart_old_pods(facts: &Facts, recovery: &Recovery) -> Option<Decision> {
    let Seen::Known(slots) = &facts.observed.slots else {
        return Some(wait(
            facts,
            recovery,
            "is waiting, because the pods could not be read".to_owned(),
        ));
    };

    let old = |epoch: Option<u64>| epoch.is_none_or(|epoch| epoch < recovery.new_epoch);
    let lives = slots.lives.iter();
    let mut old_lives: Vec<_> = lives
        .filter(|(_, life)| old(life.epoch) && !matches!(life.state, LifeState::Dead(_)))
        .collect();
    old_lives.sort_by_key(|(slot, _)| **slot == recovery.slot);

    for (slot, life) in &old_lives {
        let leaving = life.state == LifeState::Stopping;
        if !leaving {
            let survives = **slot == recovery.slot;
            // A pod on another machine may still be serving the old epoch with its peers (H59).
            let others = old_lives.iter().any(|(at, _)| **at != recovery.slot);
            if survives && others && !recovery.force {
                break;
            }
            return Some(Decision::Act(Step::StopSlot {
                slot: **slot,
                uid: life.uid.clone(),
                asking: None,
            }));
        }
    }

    // The surviving member stops last, so report the other pods that have yet to terminate first.
    let (surviving, others): (Vec<_>, Vec<_>) = old_lives
        .into_iter()
        .partition(|(slot, _)| **slot == recovery.slot);
    let awaited = if recovery.force || others.is_empty() {
        surviving
    } else {
        others
    };
    let awaited: Vec<String> = awaited.iter().map(|(_, life)| life.label.clone()).collect();
    if !awaited.is_empty() {
        return Some(wait(
            facts,
            recovery,
            format!(
                "is waiting for these pods to terminate: {}. A pod on an unreachable node may \
                 still be serving. Delete the Node object once the node is powered off, or \
                 repeat the request with force=true",
                awaited.join(", ")
            ),
        ));
    }

    // No old pod is left to wait for. A local process that has exited does not restart
    // automatically.
    match restart::decide(facts, &mut Vec::new()) {
        Decision::Act(step) => Some(Decision::Act(step)),
        _ => None,
    }
}

/// Tells the surviving member to start the new epoch as the only voter.
fn start_epoch(facts: &Facts, recovery: &Recovery, node: &NodeView) -> Decision {
    let Some(cluster_uuid) = facts.cluster() else {
        return Decision::Pass;
    };

    match &node.state {
        NodeState::Refusing {
            why: Refusing::Fenced,
            member: Some(member),
            ..
        } if *member == recovery.member => Decision::Act(Step::Recover {
            slot: recovery.slot,
            cluster_uuid,
            epoch: recovery.new_epoch,
            is_copy: facts.is_copy(recovery.slot),
        }),
        NodeState::Joined { member, .. }
            if *member == recovery.member && node.epoch >= recovery.new_epoch =>
        {
            wait(
                facts,
                recovery,
                "has started the epoch, but has not reported itself as the leader yet".to_owned(),
            )
        }
        _ => wait(
            facts,
            recovery,
            format!(
                "no longer holds the member's data. Restore the data, or cancel the recovery: \
                 {}={}",
                crate::crd::ANNOTATION_ABORT_OPERATION,
                recovery.token
            ),
        ),
    }
}

/// Returns whether a voter has certainly lost its data, so that no recovery can start from it.
pub fn has_lost_its_data(facts: &Facts, slot: Slot) -> bool {
    let is_empty = facts.node(slot) == Some(&NodeState::Unjoined);
    is_empty || (!facts.is_occupied(slot) && facts.volume(slot) == Ok(None))
}

/// Returns whether a voter is certainly down, and a description for messages and for the record.
pub fn what_is_known(facts: &Facts, slot: Slot, member: MemberId) -> (bool, String) {
    let finding = |is_down: bool, what: &str| {
        (
            is_down,
            format!("Member {member} ({}): {what}", facts.pod(slot)),
        )
    };

    // A node's own report is the best evidence.
    let node = facts.observed.nodes.get(&slot).and_then(Seen::known);
    match node.map(|node| (&node.state, node.log)) {
        Some((NodeState::Joined { .. }, log)) if facts.is_joined(slot, member) => {
            return finding(
                false,
                &format!(
                    "it is running and has its data, up to entry {} of term {}",
                    log.index, log.term
                ),
            );
        }
        Some((NodeState::Unjoined, _)) => return finding(true, "its data directory is empty"),
        Some((NodeState::Joined { .. } | NodeState::Removed { .. }, _)) => {
            return finding(
                true,
                "its data directory belongs to another or a former member",
            );
        }
        Some((
            NodeState::Refusing {
                why: Refusing::Busy,
                ..
            },
            _,
        )) => return finding(false, "it is repairing its data"),
        Some((NodeState::Refusing { message, .. }, _)) => {
            return finding(true, &format!("it is not participating: {message}"));
        }
        None => {}
    }

    // The node did not respond, so only its volume and its pod can be examined.
    let runs = facts.is_occupied(slot);
    if !runs && facts.volume(slot) == Ok(None) {
        return finding(true, "its volume is missing");
    }
    let Some(life) = facts.life(slot) else {
        let slots = facts.observed.slots.known();
        let refused = slots.and_then(|slots| slots.refused.as_deref());
        let refused = refused.map(|why| why.trim_end_matches('.'));
        return finding(false, refused.unwrap_or("it has not started yet"));
    };

    let trouble = life.trouble.as_deref().unwrap_or("see its events");
    let trouble = trouble.trim_end_matches('.');
    match &life.state {
        LifeState::Dead(death) => finding(true, &format!("its process exited with {}", death.exit)),
        LifeState::CrashLooping { exit, .. } => finding(
            true,
            &format!("its process keeps exiting, most recently with {exit}"),
        ),
        LifeState::Pending(_) => finding(true, &format!("it cannot be started: {trouble}")),
        LifeState::Starting => finding(false, "it is starting"),
        LifeState::Stopping => finding(false, "it is stopping"),
        LifeState::Running => finding(false, "it is running but not responding"),
    }
}

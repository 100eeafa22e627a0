//! The steps that add a member, shared by scale-up and replacement.
//!
//! Assumes that the intent is recorded. A member always starts as a learner (H9). It is promoted
//! based on the leader's match index for it (H14), and abandoned if it misses its deadline (H15). A
//! member ID joins on only one data directory, which is recorded before the ID is first used.

use super::guard::{ADD_LEARNER, PROMOTE, REMOVE_LEARNER, pass};
use super::objects::raise_to;
use super::{Decision, Facts, Note, Outcome, Reason, Step, Verdict, end, note, unread};
use super::{replace, scale_down, update, volumes};
use crate::ids::{DirectoryId, MemberId, Slot, VolumeUid};
use crate::observed::{LifeState, NodeState, NodeView, Refusing, Role, Seen};
use crate::record::{Abort, Backoff, Newcomer, Operation, OperationKind};

/// The backoff after a stuck learner, in milliseconds. It doubles with each consecutive one.
const BACKOFF_MS: i64 = 30_000;
const BACKOFF_MS_MAX: i64 = 1_800_000;

/// The parameters in which scale-up and replacement differ when they add a member.
pub(super) struct Arrival<'a> {
    pub operation: &'a Operation,
    pub newcomer: &'a Newcomer,
    pub abort: Option<Abort>,
    /// The lost volume that is being replaced, which may therefore be deleted.
    pub condemned: Option<&'a VolumeUid>,
    /// The reason to report while the member is being added.
    pub reason: Reason,
    /// Set if the new member is no longer wanted, with the reason.
    pub unwanted: Option<Abort>,
}

/// Returns the next step toward making the new member a voter, or toward rolling it back.
pub(super) fn resume(facts: &Facts, arrival: &Arrival, verdicts: &mut Vec<Verdict>) -> Decision {
    let (Some(cluster), Some(_)) = (facts.cluster(), facts.membership) else {
        return Decision::Wait(unread(facts));
    };
    let newcomer = arrival.newcomer;
    let member = facts.member(newcomer.member);

    if member.is_some_and(|member| member.role == Role::Voter) {
        // The member is already a voter, so finish even if the spec no longer wants it.
        return label(facts, newcomer.slot, Role::Voter).unwrap_or_else(|| finish(facts, arrival));
    }

    // An abort is recorded before the rollback starts, so that the rollback continues even if its
    // cause disappears.
    if arrival.abort.is_some() {
        return undo(facts, arrival, verdicts);
    }
    if let Some(abort) = reason_to_abort(facts, arrival) {
        return Decision::Act(Step::WriteIntent(with_abort(arrival.operation, abort)));
    }

    // The node must run on its volume before the membership changes.
    match volumes::fresh(facts, cluster, newcomer, arrival.condemned, arrival.reason) {
        Decision::Pass => {}
        other => return other,
    }
    if let Some(step) = raise_to(facts, newcomer.slot) {
        return Decision::Act(step);
    }
    let node = match running_node(facts, newcomer.slot, arrival.reason) {
        Ok(node) => node,
        Err(note) => return Decision::Wait(note),
    };

    let joined = facts.is_joined(newcomer.slot, newcomer.member);
    if member.is_none() {
        return add(facts, arrival, node, verdicts);
    }
    if !joined {
        return join(facts, arrival, &node.state);
    }
    promote(facts, newcomer.member, verdicts)
}

/// Ends the operation once the status lists the new voter's ordinal, because
/// [`Record::last_bound`](crate::record::Record::last_bound) must keep including it.
fn finish(facts: &Facts, arrival: &Arrival) -> Decision {
    let member = facts.member(arrival.newcomer.member);
    let listed = &facts.observed.record.last_members;
    match member.and_then(|member| member.slot) {
        Some(slot) if !listed.contains_key(&slot) => {
            let pod = facts.pod(slot);
            let message = format!("{pod} is a voter, but the status does not list it yet.");
            Decision::Wait(note(arrival.reason, message))
        }
        Some(_) | None => end(arrival.operation, Outcome::Done),
    }
}

pub(super) fn begin(facts: &Facts, slot: Slot) -> Newcomer {
    Newcomer {
        slot,
        member: facts.observed.entropy.member_id,
        incarnation: facts.next_incarnation(slot),
        deadline: facts
            .observed
            .now
            .plus(facts.desired.repair.learner_deadline_ms),
        directory: None,
    }
}

pub(super) fn promote(facts: &Facts, member: MemberId, verdicts: &mut Vec<Verdict>) -> Decision {
    let expected = facts.config_index();
    match pass(PROMOTE, facts, member, verdicts) {
        Ok(()) => Decision::Act(Step::Promote { member, expected }),
        Err(note) => Decision::Wait(note),
    }
}

/// Returns the step that corrects a pod's role label, if the platform has one and it is wrong.
pub(super) fn label(facts: &Facts, slot: Slot, role: Role) -> Option<Decision> {
    let life = facts.life(slot)?;
    if !life.has_labels || life.role_label == Some(role) {
        return None;
    }
    Some(Decision::Act(Step::LabelSlot {
        slot,
        uid: life.uid.clone(),
        role: Some(role),
    }))
}

/// Returns the state that the new member's node reports, once it runs on the new volume.
fn running_node<'a>(facts: &Facts<'a>, slot: Slot, reason: Reason) -> Result<&'a NodeView, Note> {
    let wait = |message: String| Err(note(reason, message));
    let volume = facts.volume(slot).ok().flatten().map(|volume| &volume.uid);
    let Some(life) = facts.life(slot) else {
        return wait(format!("{} has not started yet.", facts.pod(slot)));
    };
    if life.state != LifeState::Running || life.volume.as_ref() != volume {
        return wait(format!("{} is starting on its volume.", life.label));
    }

    match facts.observed.nodes.get(&slot) {
        Some(Seen::Known(node)) => Ok(node),
        Some(Seen::Unknown(why)) => wait(format!("{} is not responding: {why}.", life.label)),
        None => wait(format!("{} has not been queried yet.", life.label)),
    }
}

/// Returns why to abort adding the member, if at all. The reason is recorded before any rollback.
fn reason_to_abort(facts: &Facts, arrival: &Arrival) -> Option<Abort> {
    let newcomer = arrival.newcomer;
    let slot = newcomer.slot;

    if arrival.unwanted.is_some() {
        return arrival.unwanted;
    }
    if facts.desired.asks_to_abort(&arrival.operation.id) {
        return Some(Abort::Requested);
    }

    let node = facts.observed.nodes.get(&slot).and_then(Seen::known);
    if facts.member(newcomer.member).is_some() {
        // The learner's ID is tied to one data directory, so it cannot continue on another.
        let volume = facts.volume(slot).ok()?;
        let stamped = volume.and_then(|volume| volume.stamp.as_ref());
        let is_other = |directory: &Option<DirectoryId>| *directory != newcomer.directory;
        let emptied =
            node.is_some_and(|node| node.state == NodeState::Unjoined && is_other(&node.directory));
        if emptied || stamped.is_none_or(|stamp| stamp.member != newcomer.member) {
            return Some(Abort::VolumeLost);
        }
    } else if node.is_some_and(|node| holds_data_of(&node.state, newcomer.member)) {
        // The node has joined but is not in the linearizable membership, so it was removed.
        return Some(Abort::Removed);
    } else if must_make_way(facts, arrival) {
        return Some(Abort::MadeWay);
    }

    let late = facts.observed.now >= newcomer.deadline;
    late.then_some(Abort::LearnerStuck)
}

/// Returns whether the new pod cannot be scheduled, and another change may free its resources.
fn must_make_way(facts: &Facts, arrival: &Arrival) -> bool {
    let slot = arrival.newcomer.slot;
    // Until a replaced volume is gone, only this operation knows that it must not be reused.
    let is_cleared = facts
        .volume(slot)
        .is_ok_and(|volume| volume.is_none_or(|found| Some(&found.uid) != arrival.condemned));

    let other_is_due = scale_down::is_due(facts) || update::may_precede(facts, slot);
    is_cleared && facts.is_unschedulable(slot) && other_is_due
}

fn holds_data_of(state: &NodeState, id: MemberId) -> bool {
    match state {
        NodeState::Joined { member, .. } | NodeState::Removed { member, .. } => *member == id,
        NodeState::Refusing { member, .. } => *member == Some(id),
        NodeState::Unjoined => false,
    }
}

fn with_abort(operation: &Operation, abort: Abort) -> Operation {
    let mut operation = operation.clone();
    match &mut operation.kind {
        OperationKind::ScaleUp(up) => up.abort = Some(abort),
        OperationKind::Replace(replace) => replace.abort = Some(abort),
        OperationKind::ScaleDown(_)
        | OperationKind::Hibernate(_)
        | OperationKind::Update(_)
        | OperationKind::ExpandVolumes(_) => {}
    }
    operation
}

fn with_directory(operation: &Operation, directory: Option<DirectoryId>) -> Operation {
    let mut operation = operation.clone();
    match &mut operation.kind {
        OperationKind::ScaleUp(up) => up.newcomer.directory = directory,
        OperationKind::Replace(replace) => replace.newcomer.directory = directory,
        OperationKind::ScaleDown(_)
        | OperationKind::Hibernate(_)
        | OperationKind::Update(_)
        | OperationKind::ExpandVolumes(_) => {}
    }
    operation
}

/// Records the ID of the new member's data directory, and then adds the member as a learner.
fn add(facts: &Facts, arrival: &Arrival, node: &NodeView, verdicts: &mut Vec<Verdict>) -> Decision {
    let newcomer = arrival.newcomer;
    let slot = newcomer.slot;

    let ready = match &node.state {
        NodeState::Unjoined => true,
        // A retained volume may hold a removed member's data, which `Join` moves aside.
        NodeState::Removed { member, .. } | NodeState::Joined { member, .. } => {
            facts.member(*member).is_none()
        }
        // `Join` also moves aside a former member's data from before a quorum recovery.
        NodeState::Refusing {
            why: Refusing::Fenced,
            member: Some(member),
            ..
        } => facts.member(*member).is_none(),
        NodeState::Refusing { .. } => false,
    };
    if !ready {
        let message = format!("{} is not ready to join.", facts.pod(slot));
        return Decision::Wait(note(arrival.reason, message));
    }

    if newcomer.directory != node.directory {
        let operation = with_directory(arrival.operation, node.directory.clone());
        return Decision::Act(Step::WriteIntent(operation));
    }

    if let Err(note) = pass(ADD_LEARNER, facts, newcomer.member, verdicts) {
        return Decision::Wait(note);
    }
    let expected = facts.config_index();
    Decision::Act(Step::MemberAdd {
        slot,
        member: newcomer.member,
        expected,
    })
}

/// Tells the node of a learner that was added to join the cluster through the current voters.
fn join(facts: &Facts, arrival: &Arrival, state: &NodeState) -> Decision {
    let slot = arrival.newcomer.slot;
    let displaces = match state {
        NodeState::Unjoined => None,
        NodeState::Removed { member, .. }
        | NodeState::Joined { member, .. }
        | NodeState::Refusing {
            why: Refusing::Fenced,
            member: Some(member),
            ..
        } if facts.member(*member).is_none() => Some(*member),
        _ => {
            let message = format!("{} is not ready to join.", facts.pod(slot));
            return Decision::Wait(note(arrival.reason, message));
        }
    };

    let (Some(cluster_uuid), Some(membership)) = (facts.cluster(), facts.membership) else {
        return Decision::Pass;
    };
    let voters = membership
        .members
        .values()
        .filter(|member| member.role == Role::Voter);
    let mut seeds: Vec<Slot> = voters.filter_map(|member| member.slot).collect();
    seeds.sort_unstable();

    let member = arrival.newcomer.member;
    Decision::Act(Step::Join {
        slot,
        cluster_uuid,
        member,
        seeds,
        displaces,
    })
}

/// Rolls back the addition of a member: removes the learner, its pod, and then its volume.
fn undo(facts: &Facts, arrival: &Arrival, verdicts: &mut Vec<Verdict>) -> Decision {
    let newcomer = arrival.newcomer;
    if facts.member(newcomer.member).is_some() {
        let expected = facts.config_index();
        return match pass(REMOVE_LEARNER, facts, newcomer.member, verdicts) {
            Ok(()) => Decision::Act(Step::MemberRemove {
                member: newcomer.member,
                expected,
            }),
            Err(note) => Decision::Wait(note),
        };
    }

    match vacate(facts, newcomer.slot, newcomer.member, arrival.reason) {
        Decision::Pass => {}
        other => return other,
    }

    let id = arrival.operation.id.clone();
    let backoff = arrival
        .abort
        .and_then(|abort| backoff(facts, newcomer, abort));
    Decision::Act(Step::ClearIntent {
        id,
        outcome: Outcome::Aborted,
        backoff,
    })
}

/// Removes a former member's pod and then its volume, unless a member has a higher ordinal.
/// Returns `Pass` when nothing is left to do. The policy `Retain` keeps the volume.
pub(super) fn vacate(facts: &Facts, slot: Slot, member: MemberId, reason: Reason) -> Decision {
    let wait = |message: String| Decision::Wait(note(reason, message));
    let (Some(bound), Seen::Known(slots)) = (facts.bound(), &facts.observed.slots) else {
        return wait("The pods could not be read.".to_owned());
    };

    // StatefulSet ordinals are contiguous, so a pod stays until all members above it are removed.
    if slot.0 < bound {
        return Decision::Pass;
    }

    if slots.count.is_some_and(|count| count > bound) {
        return Decision::Act(Step::SetSlots {
            count: bound,
            was: slots.count,
        });
    }
    if facts.is_awaited(slot) {
        return wait(format!("{} is stopping.", facts.pod(slot)));
    }

    let volume = match facts.volume(slot) {
        Ok(Some(volume)) => volume,
        Ok(None) => return Decision::Pass,
        Err(why) => return wait(format!("The volumes could not be read: {why}.")),
    };
    let is_of_member = volume
        .stamp
        .as_ref()
        .is_some_and(|stamp| stamp.member == member);
    if !is_of_member || facts.desired.when_scaled == crate::desired::VolumePolicy::Retain {
        return Decision::Pass;
    }

    if volume.deleting {
        return wait(format!(
            "The volume of {} is being deleted.",
            facts.pod(slot)
        ));
    }
    Decision::Act(Step::DeleteVolume {
        slot,
        uid: volume.uid.clone(),
    })
}

/// Returns the backoff after an abort. It keeps the next attempt from starting before the change
/// that this one made way for, and it grows if learners keep getting stuck.
fn backoff(facts: &Facts, newcomer: &Newcomer, abort: Abort) -> Option<Backoff> {
    if abort == Abort::MadeWay && !replace::is_due(facts) {
        return Some(Backoff {
            attempts: 0,
            until: facts.observed.now.plus(BACKOFF_MS),
            message: format!(
                "Not all pods fit, so {} is added later. Add nodes, or lower spec.replicas.",
                facts.pod(newcomer.slot)
            ),
        });
    }

    if abort != Abort::LearnerStuck {
        return None;
    }
    let attempts = facts
        .observed
        .record
        .backoff
        .as_ref()
        .map_or(0, |backoff| backoff.attempts);
    let attempts = attempts.saturating_add(1);
    let pause_ms = BACKOFF_MS
        .saturating_mul(1 << (attempts - 1).min(10))
        .min(BACKOFF_MS_MAX);

    let message = format!(
        "Member {} ({}) did not catch up before its deadline. Check the events and the log of \
         its pod. The operator will retry automatically.",
        newcomer.member,
        facts.pod(newcomer.slot)
    );
    Some(Backoff {
        attempts,
        until: facts.observed.now.plus(pause_ms),
        message,
    })
}

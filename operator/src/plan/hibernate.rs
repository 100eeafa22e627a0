//! Hibernation stops every pod and keeps the volumes and the membership.
//!
//! Waking never bootstraps a cluster. It starts the same pods on the same volumes.

use super::{Decision, Facts, Outcome, Reason, Step, Verdict, end, note, quorum, restore};
use crate::ids::Slot;
use crate::observed::Seen;
use crate::record::{Hibernate, Operation, OperationKind};

/// Starts hibernation. It needs no quorum, because it changes neither membership nor data (H69).
/// Its intent overwrites any operation in progress that [`may_interrupt`] allows it to drop.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let record = &facts.observed.record;
    let (Seen::Known(slots), Seen::Known(volumes)) =
        (&facts.observed.slots, &facts.observed.volumes)
    else {
        return Decision::Pass;
    };

    // A cluster that is still being restored has no members. `restore` stops its pod instead.
    if !facts.desired.hibernate || !may_interrupt(facts) || restore::pending(facts).is_some() {
        return Decision::Pass;
    }

    let postponed = |why: String| Decision::Mention(note(Reason::Hibernating, why));
    if !record.is_bootstrapped() {
        return postponed("The cluster will hibernate as soon as it has been created.".to_owned());
    }
    if let Some((slot, _)) = volumes.iter().find(|(_, volume)| volume.deleting) {
        return postponed(format!(
            "The cluster cannot hibernate yet, because the PVC of {} is being deleted. Stopping \
             the pod would delete its data.",
            facts.pod(*slot)
        ));
    }

    // Record how many pods to start on waking, because no member can be queried then.
    let bound = facts.bound().or(record.last_bound().max(slots.count));
    let size = match facts.membership {
        Some(_) => facts.voters.len(),
        None => record.last_voters().count(),
    };
    Decision::Act(Step::WriteIntent(Operation {
        id: facts.fresh_operation_id(),
        started_at: facts.observed.now,
        kind: OperationKind::Hibernate(Hibernate {
            size: u32::try_from(size).unwrap_or(u32::MAX),
            top: Slot(bound.unwrap_or(1).saturating_sub(1)),
        }),
    }))
}

/// Returns whether hibernation may drop the current operation, which is planned again after waking
/// (H11). A membership change must finish first, unless the cluster has no quorum.
fn may_interrupt(facts: &Facts) -> bool {
    match facts.operation().map(|operation| &operation.kind) {
        None | Some(OperationKind::Update(_)) => true,
        Some(OperationKind::Hibernate(_)) => false,
        // Scaling to zero would not stop pods that the recreated StatefulSet has yet to adopt.
        Some(OperationKind::ExpandVolumes(_)) => {
            let slots = facts.observed.slots.known();
            slots.is_some_and(|slots| slots.count.is_some())
        }
        Some(
            OperationKind::ScaleUp(_) | OperationKind::ScaleDown(_) | OperationKind::Replace(_),
        ) => facts.membership.is_none(),
    }
}

/// Stops the pods, keeps them stopped, or wakes the cluster, depending on the spec.
pub(super) fn resume(facts: &Facts, operation: &Operation, hibernate: &Hibernate) -> Decision {
    let slots = match &facts.observed.slots {
        Seen::Known(slots) => slots,
        Seen::Unknown(why) => {
            let message = format!("The pods could not be read: {why}.");
            return Decision::Wait(note(Reason::Unreachable, message));
        }
    };

    if facts.desired.hibernate {
        if slots.count != Some(0) {
            return Decision::Act(Step::SetSlots {
                count: 0,
                was: slots.count,
            });
        }
        if let Some(slot) = slots.lives.keys().find(|slot| facts.is_occupied(**slot)) {
            return Decision::Wait(note(
                Reason::Hibernating,
                format!("{} is stopping.", facts.pod(*slot)),
            ));
        }
        let message = "Every pod is stopped. Set spec.hibernate to false to wake the cluster.";
        return Decision::Wait(note(Reason::Hibernated, message));
    }

    // The spec no longer asks for hibernation, so wake the cluster.
    let count = hibernate.top.count();
    if slots.count.is_none_or(|live| live < count) {
        return Decision::Act(Step::SetSlots {
            count,
            was: slots.count,
        });
    }

    let healthy = facts.healthy.len();
    let voters = facts.voters.len();
    if facts.membership.is_none() || healthy < quorum(voters) {
        let message = format!("The cluster is waking. Healthy voters: {healthy}.");
        return Decision::Wait(note(Reason::Hibernating, message));
    }

    end(operation, Outcome::Done)
}

//! Relays the user's decisions in a live switch from etcd. The members do the rest on their own.

use super::{Decision, Facts, Note, Reason, Step, Verdict, note};
use crate::crd::SwitchStatus;
use crate::record::OperationKind;

/// Returns the switch if this pass has read it.
fn current<'a>(facts: &Facts<'a>) -> Option<&'a SwitchStatus> {
    let view = facts.observed.switch.as_ref()?;
    view.is_current.then_some(&view.status)
}

fn describe(what: &str, status: &SwitchStatus) -> Note {
    let blocker = status.blockers.first().map(|why| format!(": {why}"));
    note(
        Reason::Switching,
        format!("{what}{}.", blocker.unwrap_or_default()),
    )
}

/// Describes the import of etcd's snapshot, while it runs.
pub(super) fn seeding(facts: &Facts) -> Option<Note> {
    let status = current(facts).filter(|status| status.stage == "Seeding")?;
    Some(describe(
        "The first member is importing etcd's snapshot",
        status,
    ))
}

/// Starts the requested attempt. This rule is the last, because an attempt needs every member.
pub(super) fn finish(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let (Some(wanted), Some(status)) = (&facts.desired.switch, current(facts)) else {
        return Decision::Pass;
    };

    let is_requested = wanted.finish.is_some() && wanted.finish != status.observed_finish;
    match status.stage.as_str() {
        "Mirroring" if is_requested => Decision::Act(Step::FinishSwitch(wanted.clone())),
        "Mirroring" if status.lag.is_none() => {
            Decision::Mention(describe("Waiting for etcd", status))
        }
        stage if status.has_running_attempt() => Decision::Mention(describe(
            &format!("The switch is in the stage {stage}"),
            status,
        )),
        _ => Decision::Pass,
    }
}

/// Ends the switch after the user has removed it from the spec.
pub(super) fn forget(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    match current(facts) {
        Some(status) if status.stage == "Active" && facts.desired.switch.is_none() => {
            Decision::Act(Step::ForgetEtcd)
        }
        _ => Decision::Pass,
    }
}

/// Explains why any rule's step must wait for the switch.
pub(super) fn hold(facts: &Facts, step: &Step) -> Option<Note> {
    let view = facts.observed.switch.as_ref()?;

    let stops_all = match step {
        Step::DeleteSlots => true,
        Step::WriteIntent(intent) => {
            matches!(intent.kind, OperationKind::Hibernate(_)) && facts.operation().is_none()
        }
        _ => false,
    };

    // The new objects have neither the flags nor the egress rule with which members guard the
    // fence.
    let drops_etcd = matches!(step, Step::EnsureObject { .. })
        && facts.desired.switch.is_none()
        && facts.membership.is_some();

    // If this pass could not read the stage, a requested attempt may have started since the last
    // read.
    let finish = facts
        .desired
        .switch
        .as_ref()
        .and_then(|wanted| wanted.finish.clone());
    let may_have_begun = view.status.stage == "Mirroring"
        && finish.is_some()
        && finish != view.status.observed_finish;
    let is_running = view.status.has_running_attempt();

    let message = if stops_all && !view.is_current && (is_running || may_have_begun) {
        "The members keep running, because the switch's attempt may have fenced etcd. Restore or \
         recover their quorum. If the KvCluster is being deleted, you can instead check etcd's \
         alarms, and delete the StatefulSet."
    } else if stops_all && is_running {
        "The members keep running until the switch's attempt has ended, because no store would \
         serve the clients. To end it, run `kubectl quorate switch abort`."
    } else if drops_etcd && view.status.stage != "Done" {
        "The members keep their access to etcd until it is stopped, and the switch has ended."
    } else {
        return None;
    };
    Some(note(Reason::Switching, message))
}

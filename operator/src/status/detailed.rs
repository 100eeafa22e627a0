//! Nine more conditions, each of which answers one narrow question.
//!
//! The first release reported them, so programs may wait for them. Except for `BackupReady`
//! (`backup.rs`), they add nothing to the main conditions, and our own tools do not display them.

use super::conditions::{Finding, finding, life_in_trouble, noted, quorum_message};
use super::ready::{foreign_member, outdated_member, reconciling, unready_voter};
use super::{Inputs, backup, evidence, room};
use crate::plan::{Facts, Note, Reason, conflict};
use crate::record::OperationKind;

pub(super) const TYPES: [&str; 9] = [
    "BackupReady",
    "Bootstrapped",
    "ClusterIDMismatch",
    "Degraded",
    "MembersReady",
    "Paused",
    "Progressing",
    "ScaleOperationComplete",
    "VersionUpToDate",
];

/// The status, the reason and the message of a condition.
type Verdict = (&'static str, &'static str, String);

pub(super) fn findings(facts: &Facts, inputs: &Inputs) -> impl Iterator<Item = Finding> + use<> {
    let backup = backup::condition(inputs);
    let verdicts = [
        (backup.status, backup.reason, backup.message),
        bootstrapped(inputs),
        cluster_id_mismatch(facts),
        degraded(facts, inputs),
        members_ready(facts, inputs),
        paused(inputs),
        progressing(facts, inputs),
        scale_complete(facts, inputs),
        version_up_to_date(facts, inputs),
    ];
    let all = TYPES.into_iter().zip(verdicts);
    all.map(|(type_, (status, reason, message))| finding(type_, status, reason, message))
}

/// Returns the conditions of a resource whose spec was never valid.
pub(super) fn of_invalid(invalid: &str) -> [Finding; 9] {
    TYPES.map(|type_| match type_ {
        "Degraded" => finding(type_, "True", "InvalidSpec", invalid),
        _ => finding(type_, "Unknown", "InvalidSpec", "The spec is not valid."),
    })
}

fn verdict(status: &'static str, reason: &'static str, message: impl Into<String>) -> Verdict {
    (status, reason, message.into())
}

fn of_note(status: &'static str, note: &Note) -> Verdict {
    verdict(status, note.reason.name(), &note.message)
}

fn unreachable(facts: &Facts) -> Option<Verdict> {
    (facts.membership.is_none()).then(|| verdict("Unknown", "Unreachable", facts.unread()))
}

fn bootstrapped(inputs: &Inputs) -> Verdict {
    if inputs.record.is_bootstrapped() {
        return verdict("True", "Done", "The cluster has been created.");
    }
    let reasons = [
        Reason::BootstrapLost,
        Reason::AdoptionRequired,
        Reason::Restoring,
        Reason::RestoreFailed,
        Reason::RestoreSecretMissing,
        Reason::Standby,
        Reason::StandbyBehind,
    ];
    match noted(inputs, &reasons) {
        Some(note) => of_note("False", note),
        None => verdict("False", "Waiting", "The first member is starting."),
    }
}

fn cluster_id_mismatch(facts: &Facts) -> Verdict {
    let is_mismatch = |reason| matches!(reason, Reason::ClusterIdMismatch | Reason::StaleVolume);
    match conflict(facts).filter(|it| is_mismatch(it.reason)) {
        Some(conflict) => verdict("True", "Mismatch", conflict.message),
        None => verdict(
            "False",
            "Consistent",
            "All members and volumes belong to this cluster.",
        ),
    }
}

fn degraded(facts: &Facts, inputs: &Inputs) -> Verdict {
    let blocked = [
        Reason::WouldLoseQuorum,
        Reason::LearnerStuck,
        Reason::MemberLost,
        Reason::RecoveryRefused,
    ];
    let is_down = facts.healthy.len() < facts.voters.len();
    (inputs
        .invalid
        .map(|invalid| verdict("True", "InvalidSpec", invalid)))
    .or_else(|| Some(of_note("True", noted(inputs, &blocked)?)))
    .or_else(|| Some(verdict("True", "ForeignChange", foreign_member(facts)?)))
    .or_else(|| {
        Some(verdict(
            "True",
            "MemberDown",
            evidence::lost_quorum(facts, inputs)?,
        ))
    })
    .or_else(|| {
        Some(verdict(
            "True",
            "DiskStalled",
            room::stalled_disks(facts, inputs)?,
        ))
    })
    .or_else(|| unreachable(facts))
    .or_else(|| is_down.then(|| verdict("True", "MemberDown", quorum_message(facts))))
    .or_else(|| Some(of_note("True", noted(inputs, &[Reason::SettingsRefused])?)))
    .unwrap_or_else(|| tolerance(facts.voters.len(), inputs.desired.replicas as usize))
}

/// Judges the size of a cluster whose voters are all healthy.
fn tolerance(voters: usize, wanted: usize) -> Verdict {
    let message = format!("{voters} of the {wanted} requested voters are healthy.");
    if voters == 2 && wanted <= 2 {
        verdict(
            "True",
            "NoRedundancy",
            "Two voters tolerate no failure. Use 1 or 3 members.",
        )
    } else if voters < wanted {
        verdict("True", "ReducedTolerance", message)
    } else if voters.is_multiple_of(2) {
        let message = format!(
            "{message} An even number of voters tolerates no more failures than the odd \
                number below it."
        );
        verdict("True", "ReducedTolerance", message)
    } else {
        verdict("False", "FullTolerance", message)
    }
}

fn members_ready(facts: &Facts, inputs: &Inputs) -> Verdict {
    let troubles = [
        Reason::CrashLooping,
        Reason::MemberLost,
        Reason::StaleVolume,
    ];
    let learner = facts
        .learners
        .first()
        .map(|id| format!("Member {id} is a learner."));
    (noted(inputs, &troubles).map(|note| of_note("False", note)))
        .or_else(|| life_in_trouble(inputs).map(|(reason, it)| verdict("False", reason, it)))
        .or_else(|| unreachable(facts))
        .or_else(|| Some(verdict("False", "Learner", learner?)))
        .or_else(|| Some(verdict("False", "NotReady", unready_voter(facts, inputs)?)))
        .unwrap_or_else(|| verdict("True", "AllReady", "Every voter is ready."))
}

fn paused(inputs: &Inputs) -> Verdict {
    if inputs.desired.paused {
        verdict(
            "True",
            "PausedBySpec",
            "The operator changes nothing while spec.paused is true.",
        )
    } else {
        verdict("False", "NotPaused", "The operator manages this cluster.")
    }
}

fn progressing(facts: &Facts, inputs: &Inputs) -> Verdict {
    if let Some(note) = noted(inputs, &[Reason::UpdateStalled]) {
        return of_note("False", note);
    }
    let Finding {
        status,
        reason,
        message,
        ..
    } = reconciling(facts, inputs);
    let reason = match (status, reason) {
        ("False", _) => "Idle",
        (_, "ScalingUp" | "ScalingDown") => "Scaling",
        (_, "Restoring") => "Bootstrapping",
        (_, "Resizing") => "Expanding",
        (_, "ChangingStorageClass" | "Reconciling") => "Updating",
        (_, "Bootstrapping" | "Recovering" | "Hibernating" | "Updating" | "SettingsPending") => {
            reason
        }
        _ => "Repairing",
    };
    (status, reason, message)
}

fn scale_complete(facts: &Facts, inputs: &Inputs) -> Verdict {
    let (voters, wanted) = (facts.voters.len(), inputs.desired.replicas as usize);
    let is_scaling = inputs.record.operation.as_ref().is_some_and(|operation| {
        matches!(
            operation.kind,
            OperationKind::ScaleUp(_) | OperationKind::ScaleDown(_) | OperationKind::Replace(_)
        )
    });
    let (status, reason) = match voters.cmp(&wanted) {
        std::cmp::Ordering::Equal if !is_scaling => ("True", "Complete"),
        std::cmp::Ordering::Greater => ("False", "ScalingDown"),
        _ => ("False", "ScalingUp"),
    };
    let stuck = noted(inputs, &[Reason::LearnerStuck, Reason::WouldLoseQuorum]);
    let message = format!("The cluster has {voters} voters, and the spec requests {wanted}.");
    (stuck.map(|note| of_note("False", note)))
        .or_else(|| unreachable(facts))
        .unwrap_or((status, reason, message))
}

fn version_up_to_date(facts: &Facts, inputs: &Inputs) -> Verdict {
    let message = format!(
        "Every member that responds runs {}.",
        inputs.desired.version
    );
    (outdated_member(inputs).map(|it| verdict("False", "RollingOut", it)))
        .or_else(|| unreachable(facts))
        .unwrap_or(("True", "UpToDate", message))
}

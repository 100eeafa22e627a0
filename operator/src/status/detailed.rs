//! Nine more conditions, each of which answers one narrow question.
//!
//! The first release reported them, so programs may wait for them. Except for `BackupReady`
//! (`backup.rs`), they add nothing to the main conditions, and our own tools do not display them.

use super::conditions::{Finding, finding, life_in_trouble, noted, of_note, quorum_message};
use super::ready::{foreign_member, outdated_member, reconciling, unready_voter};
use super::{Inputs, backup, evidence, placement, room};
use crate::condition::{Reason, Truth, Type};
use crate::plan::{Facts, conflict};
use crate::record::OperationKind;

pub(super) const TYPES: [Type; 9] = [
    Type::BackupReady,
    Type::Bootstrapped,
    Type::ClusterIdMismatch,
    Type::Degraded,
    Type::MembersReady,
    Type::Paused,
    Type::Progressing,
    Type::ScaleOperationComplete,
    Type::VersionUpToDate,
];

pub(super) fn findings(
    facts: &Facts,
    inputs: &Inputs,
) -> impl Iterator<Item = (Type, Finding)> + use<> {
    let findings = [
        backup::condition(inputs),
        bootstrapped(inputs),
        cluster_id_mismatch(facts),
        degraded(facts, inputs),
        members_ready(facts, inputs),
        paused(inputs),
        progressing(facts, inputs),
        scale_complete(facts, inputs),
        version_up_to_date(facts, inputs),
    ];
    TYPES.into_iter().zip(findings)
}

fn unreachable(facts: &Facts) -> Option<Finding> {
    (facts.membership.is_none())
        .then(|| finding(Truth::Unknown, Reason::Unreachable, facts.unread()))
}

fn bootstrapped(inputs: &Inputs) -> Finding {
    if inputs.record.is_bootstrapped() {
        return finding(Truth::True, Reason::Done, "The cluster has been created.");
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
        Some(note) => of_note(Truth::False, note),
        None => finding(
            Truth::False,
            Reason::Waiting,
            "The first member is starting.",
        ),
    }
}

fn cluster_id_mismatch(facts: &Facts) -> Finding {
    let is_mismatch = |reason| matches!(reason, Reason::ClusterIdMismatch | Reason::StaleVolume);
    match conflict(facts).filter(|it| is_mismatch(it.reason)) {
        Some(conflict) => finding(Truth::True, Reason::Mismatch, conflict.message),
        None => finding(
            Truth::False,
            Reason::Consistent,
            "All members and volumes belong to this cluster.",
        ),
    }
}

fn degraded(facts: &Facts, inputs: &Inputs) -> Finding {
    let blocked = [
        Reason::WouldLoseQuorum,
        Reason::LearnerStuck,
        Reason::MemberLost,
        Reason::RecoveryRefused,
    ];
    if let Some(invalid) = inputs.invalid {
        return finding(Truth::True, Reason::InvalidSpec, invalid);
    }
    if let Some(note) = noted(inputs, &blocked) {
        return of_note(Truth::True, note);
    }
    if let Some(message) = foreign_member(facts) {
        return finding(Truth::True, Reason::ForeignChange, message);
    }
    if let Some(message) = crate::plan::damage::report(facts, None) {
        return finding(Truth::True, Reason::DataDamaged, message);
    }
    if let Some(message) = evidence::lost_quorum(facts, inputs) {
        return finding(Truth::True, Reason::MemberDown, message);
    }
    if let Some(message) = room::stalled_disks(facts, inputs) {
        return finding(Truth::True, Reason::DiskStalled, message);
    }
    if let Some(unknown) = unreachable(facts) {
        return unknown;
    }
    if facts.healthy.len() < facts.voters.len() {
        return finding(Truth::True, Reason::MemberDown, quorum_message(facts));
    }
    if let Some(note) = noted(inputs, &[Reason::SettingsRefused]) {
        return of_note(Truth::True, note);
    }
    match placement::weak_point(facts) {
        Some((reason, message)) => finding(Truth::True, reason, message),
        None => tolerance(facts.voters.len(), inputs.desired.replicas as usize),
    }
}

/// Reports whether the number of voters, all of them healthy, reduces fault tolerance.
fn tolerance(voters: usize, wanted: usize) -> Finding {
    let message = format!("{voters} of the {wanted} requested voters are healthy.");
    if voters == 2 && wanted <= 2 {
        finding(
            Truth::True,
            Reason::NoRedundancy,
            "Two voters tolerate no failure. Use 1 or 3 members.",
        )
    } else if voters < wanted {
        finding(Truth::True, Reason::ReducedTolerance, message)
    } else if voters.is_multiple_of(2) {
        let message = format!(
            "{message} An even number of voters tolerates no more failures than the odd \
                number below it."
        );
        finding(Truth::True, Reason::ReducedTolerance, message)
    } else {
        finding(Truth::False, Reason::FullTolerance, message)
    }
}

fn members_ready(facts: &Facts, inputs: &Inputs) -> Finding {
    let troubles = [
        Reason::CrashLooping,
        Reason::MemberLost,
        Reason::StaleVolume,
    ];
    let learner = facts
        .learners
        .first()
        .map(|id| format!("Member {id} is a learner."));
    (noted(inputs, &troubles).map(|note| of_note(Truth::False, note)))
        .or_else(|| {
            life_in_trouble(inputs).map(|(reason, message)| finding(Truth::False, reason, message))
        })
        .or_else(|| unreachable(facts))
        .or_else(|| Some(finding(Truth::False, Reason::Learner, learner?)))
        .or_else(|| {
            let message = unready_voter(facts, inputs)?;
            Some(finding(Truth::False, Reason::NotReady, message))
        })
        .unwrap_or_else(|| finding(Truth::True, Reason::AllReady, "Every voter is ready."))
}

fn paused(inputs: &Inputs) -> Finding {
    if inputs.desired.paused {
        let message = "The operator changes nothing while spec.paused is true.";
        return finding(Truth::True, Reason::PausedBySpec, message);
    }
    let message = "The operator manages this cluster.";
    finding(Truth::False, Reason::NotPaused, message)
}

fn progressing(facts: &Facts, inputs: &Inputs) -> Finding {
    if let Some(note) = noted(inputs, &[Reason::UpdateStalled]) {
        return of_note(Truth::False, note);
    }
    let found = reconciling(facts, inputs);
    let reason = match (found.status, found.reason) {
        (Truth::False, _) => Reason::Idle,
        (_, Reason::ScalingUp | Reason::ScalingDown) => Reason::Scaling,
        (_, Reason::Restoring) => Reason::Bootstrapping,
        (_, Reason::Resizing) => Reason::Expanding,
        (_, Reason::ChangingStorageClass | Reason::Reconciling) => Reason::Updating,
        (
            _,
            Reason::Bootstrapping
            | Reason::Recovering
            | Reason::Hibernating
            | Reason::Updating
            | Reason::SettingsPending,
        ) => found.reason,
        _ => Reason::Repairing,
    };
    Finding { reason, ..found }
}

fn scale_complete(facts: &Facts, inputs: &Inputs) -> Finding {
    let voters = facts.voters.len();
    let wanted = inputs.desired.replicas as usize;
    let is_scaling = inputs.record.operation.as_ref().is_some_and(|operation| {
        matches!(
            operation.kind,
            OperationKind::ScaleUp(_) | OperationKind::ScaleDown(_) | OperationKind::Replace(_)
        )
    });
    let (status, reason) = match voters.cmp(&wanted) {
        std::cmp::Ordering::Equal if !is_scaling => (Truth::True, Reason::Complete),
        std::cmp::Ordering::Greater => (Truth::False, Reason::ScalingDown),
        _ => (Truth::False, Reason::ScalingUp),
    };
    let stuck = noted(inputs, &[Reason::LearnerStuck, Reason::WouldLoseQuorum]);
    let message = format!("The cluster has {voters} voters, and the spec requests {wanted}.");
    (stuck.map(|note| of_note(Truth::False, note)))
        .or_else(|| unreachable(facts))
        .unwrap_or_else(|| finding(status, reason, message))
}

fn version_up_to_date(facts: &Facts, inputs: &Inputs) -> Finding {
    let message = format!(
        "Every member that responds runs {}.",
        inputs.desired.version
    );
    (outdated_member(inputs).map(|message| finding(Truth::False, Reason::RollingOut, message)))
        .or_else(|| unreachable(facts))
        .unwrap_or_else(|| finding(Truth::True, Reason::UpToDate, message))
}

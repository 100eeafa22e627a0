//! Nine more conditions, each of which answers one narrow question.
//!
//! The first release reported them, so programs may wait for them. Except for `BackupReady`
//! (`backup.rs`), they add nothing to the main conditions, and our own tools do not display them.

use super::conditions::{Finding, finding, life_in_trouble, noted, quorum_message};
use super::ready::{foreign_member, outdated_member, reconciling, unready_voter};
use super::{Inputs, backup, evidence, room};
use crate::condition::{Reason, Truth, Type};
use crate::plan::{Facts, Note, conflict};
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

type Verdict = (Truth, Reason, String);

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
        Type::Degraded => finding(type_, Truth::True, Reason::InvalidSpec, invalid),
        _ => finding(
            type_,
            Truth::Unknown,
            Reason::InvalidSpec,
            "The spec is not valid.",
        ),
    })
}

fn verdict(status: Truth, reason: Reason, message: impl Into<String>) -> Verdict {
    (status, reason, message.into())
}

fn of_note(status: Truth, note: &Note) -> Verdict {
    verdict(status, note.reason, &note.message)
}

fn unreachable(facts: &Facts) -> Option<Verdict> {
    (facts.membership.is_none())
        .then(|| verdict(Truth::Unknown, Reason::Unreachable, facts.unread()))
}

fn bootstrapped(inputs: &Inputs) -> Verdict {
    if inputs.record.is_bootstrapped() {
        return verdict(Truth::True, Reason::Done, "The cluster has been created.");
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
        None => verdict(
            Truth::False,
            Reason::Waiting,
            "The first member is starting.",
        ),
    }
}

fn cluster_id_mismatch(facts: &Facts) -> Verdict {
    let is_mismatch = |reason| matches!(reason, Reason::ClusterIdMismatch | Reason::StaleVolume);
    match conflict(facts).filter(|it| is_mismatch(it.reason)) {
        Some(conflict) => verdict(Truth::True, Reason::Mismatch, conflict.message),
        None => verdict(
            Truth::False,
            Reason::Consistent,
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
        .map(|invalid| verdict(Truth::True, Reason::InvalidSpec, invalid)))
    .or_else(|| Some(of_note(Truth::True, noted(inputs, &blocked)?)))
    .or_else(|| {
        Some(verdict(
            Truth::True,
            Reason::ForeignChange,
            foreign_member(facts)?,
        ))
    })
    .or_else(|| {
        Some(verdict(
            Truth::True,
            Reason::MemberDown,
            evidence::lost_quorum(facts, inputs)?,
        ))
    })
    .or_else(|| {
        Some(verdict(
            Truth::True,
            Reason::DiskStalled,
            room::stalled_disks(facts, inputs)?,
        ))
    })
    .or_else(|| unreachable(facts))
    .or_else(|| is_down.then(|| verdict(Truth::True, Reason::MemberDown, quorum_message(facts))))
    .or_else(|| {
        Some(of_note(
            Truth::True,
            noted(inputs, &[Reason::SettingsRefused])?,
        ))
    })
    .unwrap_or_else(|| tolerance(facts.voters.len(), inputs.desired.replicas as usize))
}

/// Reports whether the number of voters, all of them healthy, reduces fault tolerance.
fn tolerance(voters: usize, wanted: usize) -> Verdict {
    let message = format!("{voters} of the {wanted} requested voters are healthy.");
    if voters == 2 && wanted <= 2 {
        verdict(
            Truth::True,
            Reason::NoRedundancy,
            "Two voters tolerate no failure. Use 1 or 3 members.",
        )
    } else if voters < wanted {
        verdict(Truth::True, Reason::ReducedTolerance, message)
    } else if voters.is_multiple_of(2) {
        let message = format!(
            "{message} An even number of voters tolerates no more failures than the odd \
                number below it."
        );
        verdict(Truth::True, Reason::ReducedTolerance, message)
    } else {
        verdict(Truth::False, Reason::FullTolerance, message)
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
    (noted(inputs, &troubles).map(|note| of_note(Truth::False, note)))
        .or_else(|| life_in_trouble(inputs).map(|(reason, it)| verdict(Truth::False, reason, it)))
        .or_else(|| unreachable(facts))
        .or_else(|| Some(verdict(Truth::False, Reason::Learner, learner?)))
        .or_else(|| {
            Some(verdict(
                Truth::False,
                Reason::NotReady,
                unready_voter(facts, inputs)?,
            ))
        })
        .unwrap_or_else(|| verdict(Truth::True, Reason::AllReady, "Every voter is ready."))
}

fn paused(inputs: &Inputs) -> Verdict {
    if inputs.desired.paused {
        verdict(
            Truth::True,
            Reason::PausedBySpec,
            "The operator changes nothing while spec.paused is true.",
        )
    } else {
        verdict(
            Truth::False,
            Reason::NotPaused,
            "The operator manages this cluster.",
        )
    }
}

fn progressing(facts: &Facts, inputs: &Inputs) -> Verdict {
    if let Some(note) = noted(inputs, &[Reason::UpdateStalled]) {
        return of_note(Truth::False, note);
    }
    let Finding {
        status,
        reason,
        message,
        ..
    } = reconciling(facts, inputs);
    let reason = match (status, reason) {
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
        ) => reason,
        _ => Reason::Repairing,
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
        std::cmp::Ordering::Equal if !is_scaling => (Truth::True, Reason::Complete),
        std::cmp::Ordering::Greater => (Truth::False, Reason::ScalingDown),
        _ => (Truth::False, Reason::ScalingUp),
    };
    let stuck = noted(inputs, &[Reason::LearnerStuck, Reason::WouldLoseQuorum]);
    let message = format!("The cluster has {voters} voters, and the spec requests {wanted}.");
    (stuck.map(|note| of_note(Truth::False, note)))
        .or_else(|| unreachable(facts))
        .unwrap_or((status, reason, message))
}

fn version_up_to_date(facts: &Facts, inputs: &Inputs) -> Verdict {
    let message = format!(
        "Every member that responds runs {}.",
        inputs.desired.version
    );
    (outdated_member(inputs).map(|it| verdict(Truth::False, Reason::RollingOut, it)))
        .or_else(|| unreachable(facts))
        .unwrap_or((Truth::True, Reason::UpToDate, message))
}

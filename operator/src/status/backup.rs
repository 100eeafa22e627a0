//! Derives `status.backup` and the `BackupReady` condition.
//!
//! Only the leader knows the state of the archive. While no leader reports it, the previous values
//! stay, so that an election does not change the condition (H81). The condition is a function of
//! `status.backup` alone.

use super::conditions::{Finding, finding};
use super::{Inputs, is_fresh};
use crate::condition::{Reason, Truth, Type};
use crate::crd::{BackupHealth, BackupStatus, VerificationStatus};
use crate::observed::{Seen, Verification};

pub(super) const TYPE: Type = Type::BackupReady;

pub(super) fn status(inputs: &Inputs) -> Option<BackupStatus> {
    let stored = inputs.resource.status.as_ref();
    let previous = stored.and_then(|it| it.backup.clone()).unwrap_or_default();
    let verification = verification(inputs, previous.verification.clone());
    let archive = inputs.resource.spec.archive();
    let uploads = archive.map(|it| uploads(inputs, it.url, previous));
    (uploads.is_some() || verification.is_some()).then(|| BackupStatus {
        verification,
        ..uploads.unwrap_or_default()
    })
}

fn uploads(inputs: &Inputs, url: &str, previous: BackupStatus) -> BackupStatus {
    let previous = match previous.url.as_deref() == Some(url) {
        true => previous,
        false => BackupStatus {
            url: Some(url.to_owned()),
            ..BackupStatus::default()
        },
    };
    let Some(report) = report(inputs, url) else {
        return previous;
    };
    // Only the leader that began a new backup timeline reports the gap before it, so keep the gap.
    let same_timeline = report.timeline.is_none() || report.timeline == previous.timeline;
    let known_gap = previous.gap.clone().filter(|_| same_timeline);
    // A leader that cannot read the bucket reports no timeline, so keep the last restorable period.
    let window = report.timeline.as_ref().map_or(&previous, |_| report);
    let current = BackupStatus {
        url: previous.url.clone(),
        health: report.health,
        problem: report.problem.clone(),
        gap: report.gap.clone().or(known_gap),
        last_base_time: report.last_base_time.or(previous.last_base_time),
        update_time: previous.update_time,
        verification: previous.verification.clone(),
        ..window.clone()
    };
    let events = |backup: &BackupStatus| {
        (
            backup.health,
            backup.timeline.clone(),
            backup.gap.clone(),
            backup.last_base_time,
        )
    };
    let can_wait = events(&current) == events(&previous) && is_fresh(inputs, previous.update_time);
    if can_wait || current == previous {
        return previous;
    }
    BackupStatus {
        update_time: Some(inputs.observed.now.floor_to_second()),
        ..current
    }
}

/// Returns the leader's report, unless it still writes to the archive of an earlier spec.
fn report<'a>(inputs: &Inputs<'a>, url: &str) -> Option<&'a BackupStatus> {
    let membership = inputs.observed.membership.known()?;
    let slot = membership.members.get(&membership.leader?)?.slot?;
    let report = inputs.observed.nodes.get(&slot)?.known()?.backup.as_ref()?;
    let reported = report.url.as_deref()?;
    (reported.trim_end_matches('/') == url.trim_end_matches('/')).then_some(report)
}

fn verification(
    inputs: &Inputs,
    previous: Option<VerificationStatus>,
) -> Option<VerificationStatus> {
    match &inputs.observed.verification {
        Seen::Unknown(_) => previous,
        Seen::Known(Verification::Off) => None,
        Seen::Known(Verification::Idle(current)) => Some(current.clone()),
        // While a verification runs, keep reporting the previous failure until one succeeds.
        Seen::Known(Verification::Running(current)) => {
            let previous =
                previous.filter(|previous| previous.last_success_time == current.last_success_time);
            Some(VerificationStatus {
                failure: previous.and_then(|it| it.failure),
                ..current.clone()
            })
        }
    }
}

pub(super) fn condition(inputs: &Inputs) -> Finding {
    let Some(status) = status(inputs).filter(|it| it.url.is_some()) else {
        let message = "spec.backup.url is not set.";
        return finding(Truth::True, Reason::NotConfigured, message);
    };
    if !inputs.record.is_bootstrapped() {
        let message = "Backup starts as soon as the cluster has been created.";
        return finding(Truth::Unknown, Reason::NoBase, message);
    }
    let failure = status.verification.and_then(|it| it.failure);
    let (reason, summary) = match (status.health, failure) {
        (Some(BackupHealth::Ready), None) => {
            return finding(Truth::True, Reason::Ready, "The archive is up to date.");
        }
        (Some(BackupHealth::Ready), Some(failure)) => {
            let message = format!("The archive was not verified: {failure}.");
            return finding(Truth::False, Reason::VerifyFailed, message);
        }
        (None | Some(BackupHealth::NoBase), _) => {
            (Reason::NoBase, "The backup has no complete base yet")
        }
        (Some(BackupHealth::Lagging), _) => (Reason::Lagging, "The backup is behind"),
        (Some(BackupHealth::Denied), _) => (Reason::Denied, "The backup is denied access"),
        (Some(BackupHealth::Unreachable), _) => {
            (Reason::Unreachable, "The backup cannot be written")
        }
        (Some(BackupHealth::Misconfigured), _) => {
            (Reason::Misconfigured, "The backup is misconfigured")
        }
    };
    let problem = status.problem.map(|it| format!(": {it}"));
    let mut message = format!("{summary}{}.", problem.unwrap_or_default());
    // Name the Secret in the message, because the member knows only its mount path.
    let archive = inputs.resource.spec.archive();
    if let Some(secret) = archive.and_then(|it| it.access.credentials_secret())
        && matches!(reason, Reason::Denied | Reason::Misconfigured)
    {
        message += &format!(" The credentials are read from Secret {secret}, which must exist.");
    }
    finding(Truth::False, reason, message)
}

/// Returns why `Ready` waits for the backup. It waits only for the first full backup at each URL,
/// so a later outage of the bucket does not make the cluster unready (H80).
pub(super) fn awaited(inputs: &Inputs) -> Option<String> {
    let status = status(inputs).filter(|it| it.url.is_some())?;
    status.last_base_time.is_none().then(|| {
        let detail = condition(inputs).message;
        format!("The members are serving, but could not be restored yet. {detail}")
    })
}

/// Returns a message while the CronJob that verifies the backup has yet to be created.
pub(super) fn unscheduled(inputs: &Inputs) -> Option<String> {
    let is_missing = status(inputs)?.verification? == VerificationStatus::default();
    (is_missing && !inputs.observed.object.deleting)
        .then(|| "The CronJob that verifies the archive has not been created yet.".to_owned())
}

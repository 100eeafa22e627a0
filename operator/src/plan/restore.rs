//! Fills the first member's data directory from a backup, before `bootstrap` creates the cluster.
//!
//! The node keeps the request only in memory and reports its token, so the rule is level-triggered:
//! it sends the request whenever the tokens differ. That one comparison covers a restarted pod, a
//! corrected spec, a rotated Secret and a promotion. A standby is a restore that does not finish.
//!
//! The bootstrap record states that the cluster comes from a backup. From then on, an empty cluster
//! requires that the node has found the archive empty and that the spec allows that (H77).

use super::bootstrap::FIRST;
use super::{Decision, Facts, Note, Reason, RestoreMode, Step, note, volumes};
use crate::crd::RestoreState;
use crate::desired::{Bootstrap, Restore};
use crate::observed::{NodeState, NodeView, RestoreSource, RestoreView, Seen};
use crate::record::{BootstrapRecord, BootstrapState, Newcomer};

/// The data in the first member's directory, or the next step toward restoring it.
pub(super) enum Data<'a> {
    Empty,
    Restored(&'a RestoreView),
    Needs(Step),
}

/// Returns the data that the cluster will start with, for an unjoined first member.
pub(super) fn data<'a>(
    facts: &Facts,
    latch: &BootstrapRecord,
    node: &'a NodeView,
) -> Result<Data<'a>, Note> {
    let wanted = match facts.desired.bootstrap {
        Bootstrap::Restore(wanted) => wanted,
        _ if latch.from_backup => return Err(removed()),
        Bootstrap::New | Bootstrap::Adopt(_) => return Ok(Data::Empty),
    };

    let mode = mode(facts, wanted);
    let token = token(facts, mode)?;
    let Some(progress) = node.restore.as_ref().filter(|it| it.token == token) else {
        let slot = FIRST;
        return Ok(Data::Needs(Step::Restore { slot, token, mode }));
    };

    match progress.state {
        RestoreState::Restored if !wanted.follow => Ok(Data::Restored(progress)),
        RestoreState::Empty if wanted.allow_empty => Ok(Data::Empty),
        _ => Err(unfinished(facts, wanted, progress)),
    }
}

fn mode(facts: &Facts, wanted: Restore) -> RestoreMode {
    let is_forced = |cluster| facts.desired.asks_to_force_promotion(cluster);
    match wanted.follow {
        true => RestoreMode::Follow,
        false if facts.cluster().is_some_and(is_forced) => RestoreMode::Force,
        false => RestoreMode::Finish,
    }
}

fn token(facts: &Facts, mode: RestoreMode) -> Result<String, Note> {
    match &facts.observed.restore {
        RestoreSource::Digest(Seen::Known(digest)) => Ok(format!("{digest}-{mode:?}")),
        RestoreSource::Digest(Seen::Unknown(why)) => Err(note(
            Reason::Restoring,
            format!("The Secrets of spec.bootstrap.restore could not be read: {why}."),
        )),
        RestoreSource::SecretMissing(why) => Err(note(Reason::RestoreSecretMissing, why)),
        RestoreSource::Unused => Err(removed()),
    }
}

fn removed() -> Note {
    note(
        Reason::RestoreFailed,
        "spec.bootstrap.restore was removed before the cluster was created. Add it again. To start \
         with an empty cluster instead, delete this cluster and its volume.",
    )
}

/// Describes a restore or standby whose data cannot start the cluster yet.
fn unfinished(facts: &Facts, wanted: Restore, progress: &RestoreView) -> Note {
    let pod = facts.pod(FIRST);
    let problem = progress.problem.as_ref().map(|it| it.trim_end_matches('.'));

    match (progress.state, problem) {
        (RestoreState::Following, None) if wanted.follow => note(
            Reason::Standby,
            format!(
                "{pod} follows the archive and serves no clients. To promote it, set \
                 spec.bootstrap.restore.follow to false."
            ),
        ),
        (RestoreState::Following, Some(problem)) if wanted.follow => note(
            Reason::StandbyBehind,
            format!("{pod} keeps its data, but cannot apply new changes: {problem}."),
        ),
        (RestoreState::Failed | RestoreState::Empty, _) => note(
            Reason::RestoreFailed,
            format!(
                "{pod} cannot restore the backup: {}. It is retried automatically.",
                problem.unwrap_or("the archive is empty")
            ),
        ),
        _ => {
            let suffix = progress.percent.map(|percent| format!(" ({percent}%)"));
            let suffix = suffix.unwrap_or_default();
            note(
                Reason::Restoring,
                format!("{pod} is restoring the backup{suffix}."),
            )
        }
    }
}

/// Returns the bootstrap record while a restore has not yet led to a bootstrap request.
pub(super) fn pending<'a>(facts: &Facts<'a>) -> Option<&'a BootstrapRecord> {
    let latch = facts.observed.record.bootstrap.as_ref();
    latch.filter(|latch| latch.from_backup && latch.state == BootstrapState::Pending)
}

/// Handles hibernation and a lost volume while a restore is pending, which for a standby can be
/// months. Neither can lose a write, because the cluster has acknowledged none yet (H79).
pub(super) fn upkeep(facts: &Facts) -> Decision {
    match pending(facts) {
        Some(_) if facts.desired.hibernate => hibernate(facts),
        Some(latch) => start_over(facts, latch),
        None => Decision::Pass,
    }
}

/// Stops the restoring pod. `bootstrap` starts it again once `spec.hibernate` is false.
fn hibernate(facts: &Facts) -> Decision {
    let Seen::Known(slots) = &facts.observed.slots else {
        return Decision::Pass;
    };
    if slots.count.is_some_and(|count| count > 0) {
        let count = 0;
        let was = slots.count;
        return Decision::Act(Step::SetSlots { count, was });
    }

    Decision::Wait(match facts.is_occupied(FIRST) {
        true => note(
            Reason::Hibernating,
            format!("{} is stopping.", facts.pod(FIRST)),
        ),
        false => note(
            Reason::Hibernated,
            "The pod is stopped. Set spec.hibernate to false to resume the restore.",
        ),
    })
}

/// Stops the restoring pod if its volume is being deleted, and adopts the empty replacement volume.
fn start_over(facts: &Facts, latch: &BootstrapRecord) -> Decision {
    let (Some(cluster), Ok(Some(volume))) = (facts.cluster(), facts.volume(FIRST)) else {
        return Decision::Pass;
    };

    let stamp = facts.stamp(cluster, FIRST, latch.member, latch.incarnation);
    let is_foreign = volume.stamp.as_ref().is_some_and(|found| *found != stamp)
        || facts
            .node(FIRST)
            .is_some_and(|state| *state != NodeState::Unjoined);
    // Leave foreign data and a wrong StorageClass to the `bootstrap` rule.
    if is_foreign || (volume.never_provided && volume.other_class.is_some()) {
        return Decision::Pass;
    }

    let first = Newcomer {
        slot: FIRST,
        member: latch.member,
        incarnation: latch.incarnation,
        deadline: facts.observed.now,
        directory: None,
    };
    volumes::fresh(facts, cluster, &first, None, Reason::Restoring)
}

//! Derives `status.restore`.
//!
//! It follows the first pod's report until the cluster exists. After that it shows the bootstrap
//! record, which was written before the cluster was created and so survives any crash.

use super::{Inputs, is_fresh};
use crate::crd::{RestoreState, RestoreStatus};
use crate::ids::Slot;
use crate::observed::{NodeState, Seen};
use crate::plan::Reason;
use crate::record::{BootstrapRecord, BootstrapState};

pub(super) fn status(inputs: &Inputs) -> Option<RestoreStatus> {
    let latch = inputs.record.bootstrap.as_ref();
    let latch = latch.filter(|it| it.from_backup)?;
    let stored = inputs.resource.status.as_ref();
    let previous = stored.and_then(|it| it.restore.clone()).unwrap_or_default();
    let current = match latch.state {
        BootstrapState::Pending => reported(inputs, latch.slot, &previous),
        BootstrapState::Issued | BootstrapState::Done => recorded(latch),
    };
    let current = RestoreStatus {
        update_time: previous.update_time,
        ..current
    };
    let follows = [&current, &previous].map(|status| status.state == RestoreState::Following);
    let can_wait = follows == [true, true] && is_fresh(inputs, previous.update_time);
    if can_wait || current == previous {
        return Some(previous);
    }
    Some(RestoreStatus {
        update_time: Some(inputs.observed.now.floor_to_second()),
        ..current
    })
}

fn recorded(latch: &BootstrapRecord) -> RestoreStatus {
    RestoreStatus {
        state: match latch.restored {
            Some(_) => RestoreState::Restored,
            None => RestoreState::Empty,
        },
        point: latch.restored.clone().unwrap_or_default(),
        ..RestoreStatus::default()
    }
}

fn reported(inputs: &Inputs, slot: Slot, previous: &RestoreStatus) -> RestoreStatus {
    let node = inputs.observed.nodes.get(&slot).and_then(Seen::known);
    let node = node.filter(|it| it.state == NodeState::Unjoined);
    let report = node.and_then(|it| it.restore.as_ref());
    // Keep showing the last restored point during a failure, since a forced promotion would use it.
    let point = report
        .map(|it| &it.point)
        .filter(|point| point.revision.is_some());
    RestoreStatus {
        state: report.map_or(RestoreState::Pending, |report| report.state),
        progress: report.and_then(|it| it.percent),
        point: point.unwrap_or(&previous.point).clone(),
        update_time: None,
    }
}

/// Returns whether the cluster is a standby whose pod is following a backup archive.
pub(super) fn is_standby(inputs: &Inputs) -> bool {
    let follows = inputs.resource.spec.restore().is_some_and(|it| it.follow);
    follows && status(inputs).is_some_and(|it| it.state == RestoreState::Following)
}

/// Returns the phase and the reason for a cluster that does not exist yet.
pub(super) fn activity(inputs: &Inputs) -> Reason {
    match inputs.record.bootstrap.as_ref() {
        Some(latch) if latch.from_backup => Reason::Restoring,
        _ => Reason::Bootstrapping,
    }
}

//! `quorate wal inspect`: checks every byte of a stopped member's directory, and reports its plan.

use crate::driver::history::HISTORY_DIR;
use crate::lifecycle::directory::{Directory, describe_repair};
use crate::lifecycle::diverged;
use crate::lifecycle::genesis::WAL_DIR;
use crate::lifecycle::plan::Evidence;
use quorate_base::env::{Disk, OpenMode};
use quorate_storage::inspect::{Report, verify};
use quorate_storage::salvage::Stopped;
use quorate_storage::{DamagedRange, Error, PeersSeen, Verdict};
use std::sync::Arc;

/// Reports what the data directory at the root of `disk` holds, and what a start would do with it.
/// Changes nothing.
///
/// # Errors
/// If the directory is in use or cannot be read. Damage goes into the report instead.
pub fn inspect(disk: &Arc<dyn Disk>) -> Result<Report, Error> {
    let stopped = Stopped::open(&**disk)?;
    let mut report = verify(&**disk, WAL_DIR, HISTORY_DIR)?;
    let diverged = diverged::damage(stopped.identity(), &**disk);
    report.refused = report.refused.or(diverged.map(|it| it.report.clone()));

    let identity = stopped.identity().filter(|_| report.refused.is_none());
    let (Some(identity), Ok(log)) = (identity, stopped.read_log(&**disk, WAL_DIR)) else {
        return Ok(report);
    };

    let directory = Directory {
        disk: Arc::clone(disk),
        identity,
        peers: PeersSeen::examine(&**disk, identity.directory_id, true)?,
    };
    let evidence = Evidence {
        disk,
        log: &log,
        cluster_uuid: Some(identity.cluster_uuid),
        options: directory.history_options(),
        mode: OpenMode::ReadOnly,
    };
    let plan = match evidence.plan() {
        Ok(plan) => plan,
        Err(error) => {
            report.refused = Some(error.to_string());
            return Ok(report);
        }
    };

    if let Some(proof) = &plan.lost_end {
        report.verdict = Verdict::Corrupt;
        report.damaged_files.push(proof.clone());
        report.damaged.push(DamagedRange {
            from: log.last().index.min(plan.applied.index).next(),
            to: None,
        });
    }
    if report.damaged_files.is_empty() {
        report.damaged_files.extend(plan.state_damage.clone());
    }

    match directory.refusal(&plan) {
        Some(refusal) => report.refused = Some(refusal.to_string()),
        None => report.repair = describe_repair(&plan, &log),
    }
    Ok(report)
}

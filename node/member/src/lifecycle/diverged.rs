//! Marks a stale data directory whose history differs from that of a quorum.
//!
//! Other stale directories are outdated copies, and can be deleted. This one may have the only copy
//! of acknowledged writes. An empty file records the difference, so that a restart still reports
//! it.

use crate::types::Damage;
use quorate_base::env::{Disk, OpenMode};
use quorate_storage::Identity;
use std::io;
use std::sync::Arc;

const FILE: &str = "diverged";

const REPORT: &str = "this member's history differs from that of a quorum, so it has stopped for \
    good. If other members have returned to old disk images, its data directory has the only copy \
    of acknowledged writes. Keep a copy of it, which `quorate snapshot restore` can read, before \
    you replace the member";

/// Creates the file. Durable on return.
pub fn mark(disk: &dyn Disk) -> io::Result<()> {
    disk.open(FILE, OpenMode::OpenOrCreate)?.sync_all()?;
    disk.sync_dir("")
}

/// Returns the report of a directory that is stale, unless it is known not to have diverged. The
/// operator deletes a stale directory without one, so publish the report before the phase.
pub fn damage(identity: Option<Identity>, disk: &dyn Disk) -> Option<Arc<Damage>> {
    let is_stale = identity.is_some_and(|identity| identity.stale);
    let has_diverged = is_stale && disk.exists(FILE).unwrap_or(true);

    has_diverged.then(|| {
        Arc::new(Damage {
            report: REPORT.to_owned(),
            fails_probes: true,
            is_diverged: true,
        })
    })
}

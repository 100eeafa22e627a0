//! Drives the repairs of a running member, once per tick, and publishes its one report of damage.

use crate::driver::disk::DiskJob;
use crate::driver::rebuild::BOTH_LOGS_DAMAGED;
use crate::driver::{Driver, Ended};
use quorate_raft::mark;
use std::sync::Arc;

impl Driver {
    pub(super) fn watch_damage(&mut self) -> Result<(), Ended> {
        let progress = self.mailbox.lock().progress.clone();
        let has_searched_wal = progress.needs_snapshot;
        self.core.maybe_heal(progress);
        if self.core.is_healing() {
            self.mailbox.lock().peers = self.core.value_sources();
            self.wake_repairer();
        }
        let in_wal = self.disk.scrubber.damage();
        if in_wal.is_some() && self.core.is_rebuild_blocked() {
            mark!("history: only a start can fetch its entries");
            return Err(Ended::Failed(BOTH_LOGS_DAMAGED.to_owned()));
        }
        let is_short = self.shared.volume.is_short();
        self.core.watch_sealing(self.disk.seal_through(), is_short);
        // The WAL may have the last copy of a value.
        let may_release = has_searched_wal || !self.core.is_healing();
        if in_wal.is_some() && may_release && !self.disk.queue().has_due_input() {
            self.disk
                .push(DiskJob::ReleaseDamaged(self.core.replay_start()));
        }
        let damage = self.core.damage(in_wal);
        self.metrics
            .storage
            .history_damaged
            .set(damage.is_some().into());
        if self.shared.damage.load().as_deref() != damage.as_ref() {
            match &damage {
                Some(damage) => tracing::warn!(damage = damage.report, "repairing stored data"),
                None => tracing::info!("all known damage is repaired"),
            }
            self.shared.damage.store(damage.map(Arc::new));
        }
        self.check_history()
    }

    pub(super) fn wake_repairer(&self) {
        if let Some(repairer) = self.background.last() {
            repairer.wake();
        }
    }

    /// Fails if a write of the revision log has failed.
    pub(super) fn check_history(&self) -> Result<(), Ended> {
        if let Some(failure) = self.core.store().log().failure() {
            mark!("history: stops after an error");
            return Err(Ended::Failed(format!(
                "cannot write the revision log to disk; restart the member to repair it: {failure}"
            )));
        }
        Ok(())
    }
}

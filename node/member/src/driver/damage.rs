//! Drives the repairs of a running member, once per tick, and publishes its one report of damage.

use crate::driver::disk::DiskJob;
use crate::driver::rebuild::BOTH_LOGS_DAMAGED;
use crate::driver::turns::Runner;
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

    /// Returns whether a repair must begin or end, on which only the member's own thread may block.
    pub(super) const fn waits_for_owner(&self) -> bool {
        self.repair_ends || self.core.must_record_loss()
    }

    /// Begins a repair if a leader has proved a loss. The loss is recorded on disk first.
    pub(super) fn maybe_record_loss(&mut self) -> Result<(), Ended> {
        if self.runner != Runner::Owner || !self.core.must_record_loss() {
            return Ok(());
        }

        tracing::error!(
            "this member lacks entries that it has acknowledged, so its disk has gone back in time. \
             It does not vote or serve until the leader has repaired it"
        );
        self.shared.reader.store(None);
        self.on_disk(DiskJob::LoseEnd)?;
        self.core.loss_recorded();
        self.core.update_serving();
        Ok(())
    }

    /// Ends a repair. The end is recorded on disk before the member acknowledges or serves again.
    pub(super) fn end_repair(&mut self) -> Result<(), Ended> {
        self.on_disk(DiskJob::Repaired)?;
        self.core.repair_ended();
        self.core.collect();
        let reader = self.core.store().reader();
        self.shared.reader.store(Some(Arc::new(reader)));
        let last = quorate_raft::LogIndex(self.core.status().last);
        self.history.cleanup_at = self.history.cleanup_at.and(Some(last));
        tracing::info!(
            applied = %self.core.applied(),
            "repaired: this member acknowledges writes again"
        );
        Ok(())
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

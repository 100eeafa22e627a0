//! The calls for continuous backup, and the admin calls that restore an unjoined node.

use super::call::{Call, Service};
use super::errors::{Code, Status};
use super::kv::propose;
use super::permissions::Request;
use quorate_backup::restore::{self, Progress, Restorer};
use quorate_backup::upload::{Archiver, Health, Keeping, Report};
use quorate_base::env::threads::offload;
use quorate_kv::Op;
use quorate_member::{AdminError, Bootstrap, Origin, Phase, Quarantined, RequestError};
use std::sync::Arc;
use std::time::Duration;

/// How often `await_backup` checks how far the backup has progressed.
const WAIT_POLL: Duration = Duration::from_millis(50);
/// The number of polls after which `await_backup` triggers another upload.
const POLLS_PER_UPLOAD: u32 = 20;
/// How many times `backup_status` polls for a fresh check of the archive by the leader.
const STATUS_POLLS: u32 = 40;
/// The oldest archive check, in ms, that `backup_status` reports if no fresh one completes.
const CHECK_AGE_MS_MAX: u64 = 6_000;
/// How long a leader may take to accept settings. It first finishes its current upload.
const ACCEPT_MS_MAX: u64 = 12_000;

impl Call<'_> {
    /// Returns the URL and the state of the archive after a recent check, or `None` if backup is
    /// off.
    pub async fn backup_status(self) -> Result<Option<(String, Report)>, Status> {
        let _entered = self.enter(Request::BackupStatus).await?;
        let service = &self.client.service;
        let Some(archiver) = &service.config.backups.archiver else {
            return Ok(None);
        };

        // Prefer a check that is newer than this call.
        let mut report = archiver.report();
        let started_ms = service.now_ms();
        for _ in 0..STATUS_POLLS {
            if report.is_recent(service.now_ms() - started_ms) {
                break;
            }
            archiver.refresh();
            service.clock.timer(WAIT_POLL).await;
            report = archiver.report();
        }

        // An old check must not be reported as the current health.
        if !report.is_recent(CHECK_AGE_MS_MAX) && report.health != Health::Unknown {
            let why = "the leader is still checking the archive, or cannot reach it. Try again";
            report.health = Health::Unknown;
            report.problem = Some(why.to_owned());
        }
        Ok(Some((archiver.url().to_owned(), report)))
    }

    /// Waits until the backup archive can restore every write that was acknowledged before the
    /// call. With `needs_base`, it also waits for a full copy (a base) that is newer than the call.
    pub async fn await_backup(self, needs_base: bool) -> Result<(String, Report), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let service = &self.client.service;
        let archiver = self.client.service.archiver()?;

        // Commit a new entry, so that only an upload made after this call can satisfy the wait.
        propose(self.client, Op::Noop).await?;
        let log = self.client.fresh_reader(Request::Maintenance).await?.log();
        let index = log.snapshotter().newest_mark().applied.index.0;
        drop(log);

        let base_index = if needs_base { index } else { 0 };
        let mut polls = 0_u32;
        loop {
            if polls.is_multiple_of(POLLS_PER_UPLOAD) {
                archiver.hurry(base_index);
                archiver.refresh();
            }

            service.clock.timer(WAIT_POLL).await;
            polls += 1;
            service.check_joined(&service.member())?;

            match archiver.restorable(index, base_index) {
                Ok(report) => return Ok((archiver.url().to_owned(), report)),
                // Report an upload error only after retries, as its cause may just have been fixed.
                Err(Some(why)) if polls > 2 * POLLS_PER_UPLOAD => return Err(rejected(&why)),
                Err(_) => {}
            }
        }
    }

    /// Waits until the cluster has accepted this member's backup settings.
    pub(crate) async fn accept_backup_settings(self) -> Result<(), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let service = &self.client.service;
        let archiver = service.archiver()?;

        // Each poll also renews this member's request, which is valid only briefly and for one
        // term.
        let deadline_ms = service.now_ms() + ACCEPT_MS_MAX + 2 * service.config.election_ms;
        while !archiver.accept_settings() {
            if service.now_ms() > deadline_ms {
                return Err(rejected(
                    "the cluster has not accepted the backup settings. Check that the leader has \
                     the same URL, first key and retention as this member, and version 0.3.0",
                ));
            }
            service.clock.timer(WAIT_POLL).await;
        }
        Ok(())
    }

    /// Starts or polls the upload of a named snapshot that never expires. Returns progress and URL.
    /// A call with the `token` of the latest upload polls it.
    pub async fn keep_snapshot(self, name: &str, token: u64) -> Result<(Keeping, String), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let archiver = self.client.service.archiver()?;
        quorate_backup::check_kept_name(name)
            .map_err(|why| Status::new(Code::InvalidArgument, format!("quorate: {why}")))?;

        // Catch up first, so that the snapshot includes every write acknowledged before this call.
        self.client.fresh_reader(Request::Maintenance).await?;
        match archiver.keep(name, token) {
            Keeping::Failed(why) => Err(rejected(&why)),
            progress => Ok((progress, archiver.kept_url(name))),
        }
    }

    /// Starts to restore a backup into this unjoined node.
    pub fn restore(self, request: restore::Request) -> Result<(), AdminError> {
        let restorer = self.client.service.restorer().ok_or_else(not_unjoined)?;
        restorer.request(request).map_err(invalid)
    }

    /// Like [`Call::bootstrap`], from restored data. `position` identifies the restored point.
    pub async fn bootstrap_restored(
        self,
        bootstrap: Bootstrap,
        position: String,
        quarantine: Option<Quarantined>,
    ) -> Result<bool, AdminError> {
        let service = &self.client.service;
        if service.is_member(bootstrap.cluster_uuid, bootstrap.member_id) {
            return Ok(true);
        }

        let restorer = service.restorer().ok_or_else(not_unjoined)?;
        let taker = Arc::clone(restorer);
        let restored = offload(move || taker.take(&position))
            .await
            .ok_or(RequestError::Stopped)?;

        let origin = Origin::Restored(restored.map_err(invalid)?, quarantine);
        let result = service.handle.bootstrap_from(bootstrap, origin).await;
        // A failed bootstrap may have moved the restored files, so reset the restore's state.
        result.inspect_err(|_| restorer.abort())?;

        // The cluster exists now, so a failed cleanup must not fail the call.
        let restorer = Arc::clone(restorer);
        if let Some(Err(error)) = offload(move || restorer.complete()).await {
            tracing::warn!(%error, "failed to delete the standby's file SOURCE, which is harmless");
        }
        Ok(false)
    }
}

impl Service {
    /// Returns the URL and the state of the archive, without contacting the bucket.
    pub fn backup_report(&self) -> Option<(String, Report)> {
        let archiver = self.config.backups.archiver.as_ref()?;
        Some((archiver.url().to_owned(), archiver.report()))
    }

    /// Returns the progress of the restore, while this node is unjoined.
    pub fn restore_progress(&self) -> Option<Progress> {
        self.restorer()?.progress()
    }

    /// Deletes the data of an earlier restore, before the node bootstraps or joins without it.
    pub(super) async fn discard_restore(&self) -> Result<(), AdminError> {
        let Some(restorer) = self.restorer().cloned() else {
            return Ok(());
        };
        let discarded = offload(move || restorer.discard()).await;
        discarded.ok_or(RequestError::Stopped)?.map_err(invalid)
    }

    fn restorer(&self) -> Option<&Arc<Restorer>> {
        let restorer = self
            .config
            .backups
            .restorer
            .as_ref()
            .filter(|_| self.switcher().is_none());
        restorer
            .filter(|_| self.member().phase == Phase::Unjoined && !self.config.starts_from_flags)
    }

    fn archiver(&self) -> Result<&Archiver, Status> {
        self.config.backups.archiver.as_deref().ok_or_else(|| {
            rejected("continuous backup is off. Set --backup-url, or spec.backup in the KvCluster")
        })
    }
}

fn rejected(why: &str) -> Status {
    Status::new(Code::FailedPrecondition, format!("quorate: {why}"))
}

fn invalid(error: quorate_backup::Error) -> AdminError {
    AdminError::Invalid(error.to_string())
}

fn not_unjoined() -> AdminError {
    let why = "only an unjoined node with --managed restores a backup, and not with \
               --switch-from. Nothing was changed";
    AdminError::Invalid(why.to_owned())
}

//! Decides when the uploader starts a base upload, and collects its result.

use super::frontier::Frontier;
use super::report::Problem;
use super::uploader::Uploader;
use super::{Signals, base};
use crate::archive::Archive;
use crate::error::Error;
use crate::names::Base;
use quorate_base::env::threads::spawn;
use quorate_member::config::QUOTA_BYTES_DEFAULT;
use std::sync::Arc;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// The longest pause after a failed base upload. Each attempt copies up to one segment file.
const BASE_RETRY_MS_MAX: u64 = 300_000;

impl Uploader {
    /// Starts a base upload if one is due. A follower uploads a base only on a client's request.
    /// After a successful upload, the same thread deletes the archive's expired objects.
    pub fn start_base(
        &mut self,
        archive: Archive,
        frontier: Option<Frontier>,
        signals: Signals,
        now_ms: u64,
    ) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let quota_bytes = (shared.quota)().unwrap_or(QUOTA_BYTES_DEFAULT);
        let key = archive.keys.writing_id();
        let unix_ms = shared.handle.time().unix_ms;

        // A base is required unless the newest one has the current key and the requested index. One
        // that only replaces an outdated base can wait.
        let is_due = |own: &Frontier| {
            let is_outdated = own.is_base_outdated(unix_ms, quota_bytes, &shared.tuning);
            (self.leads || signals.base_index > 0) && !own.has_base(key, signals.base_index)
                || self.leads && is_outdated && now_ms >= self.next_optional_base_ms
        };
        let Some(Frontier { timeline, .. }) = frontier.filter(is_due) else {
            shared.state.lock().base_problem = None;
            return Ok(());
        };
        if self.base_upload.is_some() || now_ms < self.next_base_ms {
            return Ok(());
        }

        let (sender, receiver) = oneshot::channel();
        spawn("backup-base", move || {
            let uploaded = base::upload_base(&shared, &archive, timeline);
            if let Ok(base) = &uploaded {
                base::expire(&shared, &archive, timeline, base);
            }
            // The receiver is gone if the uploader has exited.
            let _ = sender.send(uploaded);
        })?;
        self.base_upload = Some(receiver);
        Ok(())
    }

    /// Collects the result of a finished base snapshot upload. Returns whether one succeeded.
    pub fn collect_base(&mut self, now_ms: u64) -> bool {
        let result = match self.base_upload.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return false,
            Some(result) => result.unwrap_or(Err(Error::Interrupted)),
        };
        self.base_upload = None;

        let mut state = self.shared.state.lock();
        match &result {
            Ok(Base { at, bytes, .. }) => {
                tracing::info!(revision = at.revision, bytes, "uploaded a backup base");
                state.base_problem = None;
                self.next_optional_base_ms = now_ms + self.shared.tuning.base_pause_ms;
            }
            Err(Error::Interrupted) => {}
            Err(error) => {
                tracing::warn!(%error, "failed to upload a backup base; will retry");
                let problem = Problem::after(state.base_problem.as_ref(), error);
                self.next_base_ms = now_ms + (1000 << problem.times.min(16)).min(BASE_RETRY_MS_MAX);
                state.base_problem = Some(problem);
            }
        }
        result.is_ok()
    }
}

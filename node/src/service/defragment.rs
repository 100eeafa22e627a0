//! etcd's `Maintenance.Defragment`, which waits until compacted data has left this member's disk.
//!
//! The member keeps serving during the call. Tools rely on the smaller size once the call has
//! returned.

use super::call::Call;
use super::errors::{Code, Status};
use super::kv::propose;
use super::metrics::Open;
use super::permissions::Request;
use quorate_base::env::within;
use quorate_kv::Op;
use quorate_storage::revision_log::Pending;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The call fails if the member's files have not shrunk for this long, in ms.
const STALL_MS: u64 = 60_000;
/// The message that is logged when a defragmentation has no leader. As in etcd, the call succeeds.
const WITHOUT_LEADER: &str = "defragmented without a leader, so the newest file and the files that \
    a backup needs keep their size; repeat the call when the cluster has a quorum";

impl Call<'_> {
    /// Reclaims the space of everything that was compacted before this call.
    pub async fn defragment(self) -> Result<(), Status> {
        let _entered = self.enter(Request::Maintenance).await?;
        let service = &self.client.service;
        let metrics = &service.metrics.server;
        let started_ns = service.clock.monotonic_ns();
        let _inflight = Open::new(metrics.defrag_inflight.clone());

        // Catch up to include every acknowledged compaction. Without a leader, only the local state
        // is available.
        let reader = match service.member().leader {
            0 => service.reader()?,
            _ => self.client.fresh_reader(Request::Maintenance).await?,
        };
        let log = reader.log();
        let compacted = reader.compact_revision();
        let defragmentation = Arc::new(log.defragment());

        let mut total_bytes = 0;
        let mut shrunk_at_ms = service.now_ms();
        // Stop waiting if a snapshot from the leader replaces this member's files.
        while service.reader()?.log().is_same(&log) {
            let pruned = reader.pruned_revision();
            let polled = Arc::clone(&defragmentation);
            // Reclaiming the active segment needs a newly committed entry, which requires a leader.
            let can_mark = service.member().leader != 0;
            let pending = move || Ok(polled.pending(pruned.0.max(0).cast_unsigned(), can_mark));
            match self.client.offload(pending).await? {
                // The remaining work is not final until the compaction has left the key index.
                _ if pruned < compacted => {}
                None if can_mark => break,
                None => {
                    tracing::warn!("{WITHOUT_LEADER}");
                    break;
                }
                Some(Pending::Mark) => _ = propose(self.client, Op::Noop).await?,
                // Segments cannot be rewritten until the backup has copied them, so request an
                // upload once. If that times out, the stall check below decides.
                Some(Pending::Backup) if defragmentation.seal_once() => {
                    let upload = self.await_backup(false);
                    let limit = Duration::from_millis(STALL_MS);
                    within(&*service.clock, limit, upload).await.transpose()?;
                }
                Some(Pending::Backup) => service
                    .config
                    .backups
                    .archiver
                    .iter()
                    .for_each(|archiver| archiver.refresh()),
                Some(Pending::Rewrite) => {}
            }

            // The timeout restarts whenever the files shrink, so a large store can take longer.
            if std::mem::replace(&mut total_bytes, log.sizes().total) > total_bytes {
                shrunk_at_ms = service.now_ms();
            } else if service.now_ms() > shrunk_at_ms + STALL_MS {
                let why = "quorate: no space was reclaimed for a minute. Check that the volume has \
                           free space, that the backup works, and that no snapshot is being \
                           downloaded";
                return Err(Status::new(Code::FailedPrecondition, why));
            }
            service.clock.timer(POLL_INTERVAL).await;
        }

        let took_s = service.clock.seconds_since(started_ns);
        metrics.defrag_duration.observe(took_s);
        Ok(())
    }
}

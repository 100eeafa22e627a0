//! Keeps the copy equal to etcd: its revisions, its users and roles, and its compactions.

use super::{Fault, INTERVAL, QUICK_POLL, Switcher};
use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _};
use quorate_kv::switch::{Step, Switch, SwitchOp};
use quorate_kv::{Interval, KeyValue, RangeRequest, Revision};
use std::time::Duration;

/// An idle watch resumes at its last progress notification, and etcd sends one every ten minutes.
const HISTORY_MS: u64 = 30 * 60_000;
/// Above this share of the quota, the copy keeps no more history than etcd.
pub(super) const HISTORY_PERCENT_MAX: u64 = 70;
/// The history is shortened in steps of this length.
const COMPACTION_STEP_MS: u64 = 60_000;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns an upper bound of the encoded size.
pub(super) fn bytes(changes: &[KeyValue]) -> usize {
    changes
        .iter()
        .map(|kv| kv.key.len() + kv.value.len() + 48)
        .sum()
}

/// Groups whole revisions into batches of `bytes_max`. A larger revision is a batch of its own.
fn batches(changes: &[KeyValue], bytes_max: usize) -> Vec<Vec<KeyValue>> {
    let mut batches: Vec<Vec<KeyValue>> = Vec::new();
    let mut batch_bytes = 0;
    for events in changes.chunk_by(|one, next| one.mod_revision == next.mod_revision) {
        batch_bytes += bytes(events);
        if let Some(batch) = batches.last_mut().filter(|_| batch_bytes <= bytes_max) {
            batch.extend_from_slice(events);
        } else {
            batches.push(events.to_vec());
            batch_bytes = bytes(events);
        }
    }
    batches
}

impl Switcher {
    pub(super) async fn mirror(&self) {
        let is_wanted = || {
            self.record()
                .is_ok_and(|switch| switch.stage.mirrors() && switch.divergence.is_none())
        };
        loop {
            self.local.lock().watched = None;
            self.until(is_wanted).await;
            let result = self.as_long_as(is_wanted, Box::pin(self.follow())).await;
            self.local.lock().watched = None;
            let result = self.stop_if_diverged(result.unwrap_or(Ok(()))).await;
            self.note("mirroring", result);
            self.sleep(RETRY_PAUSE).await;
        }
    }

    /// Ends the mirroring if `result` shows that the copy is wrong. Returns `result`.
    pub(super) async fn stop_if_diverged(&self, result: Result<(), Fault>) -> Result<(), Fault> {
        if let Err(Fault::Diverged(how)) = &result {
            self.step(&*self.record()?, Step::Stop(how.clone())).await?;
        }
        result
    }

    /// Copies revisions until the watch fails.
    async fn follow(&self) -> Result<(), Fault> {
        self.check_room()?;
        let switch = self.record()?;
        let ours = self.reader()?.revision();
        let (url, head) = self.source(&switch).await?;
        if head.revision < ours {
            let how = format!(
                "etcd's revision has fallen from {ours} to {}",
                head.revision
            );
            return Err(Fault::Diverged(how));
        }
        let oldest = self.oldest_revision(&url, ours, head.revision).await?;
        if oldest > ours {
            tracing::warn!(%ours, %oldest, "etcd has compacted past the copy; repairing the gap");
            self.repair_gap(&url, ours, oldest).await?;
        }
        // A watch that starts at a compacted revision can omit its deletions, so start one earlier
        // than necessary.
        let mut after = oldest;
        let mut watch = self.etcd().watch(&url, after).await?.fuse();
        self.local.lock().watched = Some(url.clone());
        loop {
            self.note("mirroring", Ok(()));
            let Some(first) = self.within(INTERVAL, watch.next()).await else {
                // A frozen member is silent too.
                self.head(&switch, &url).await?;
                continue;
            };
            let mut changes = first.ok_or_else(|| Fault::other("etcd has closed the watch"))??;
            let mut ready_bytes = bytes(&changes);
            while ready_bytes < self.setup.part_bytes
                && let Some(Some(more)) = watch.next().now_or_never()
            {
                let more = more?;
                ready_bytes += bytes(&more);
                changes.extend(more);
            }
            changes.retain(|kv| kv.mod_revision > oldest);
            for changes in batches(&changes, self.setup.part_bytes) {
                self.check_room()?;
                let last = changes.last().map_or(after, |kv| kv.mod_revision);
                self.propose(SwitchOp::Mirror { after, changes }).await?;
                after = last;
            }
        }
    }

    pub(super) fn check_room(&self) -> Result<(), Fault> {
        let shortage = self.local.lock().room.shortage.clone();
        let remedy = "A full mirror cannot copy deletions either, so raise that limit";
        shortage.map_or(Ok(()), |shortage| {
            Err(Fault::Other(format!("{shortage}. {remedy}")))
        })
    }

    /// Waits until the copy has this revision.
    pub(super) async fn reach(&self, revision: Revision) {
        while !self
            .reader()
            .is_ok_and(|reader| reader.revision() >= revision)
        {
            self.sleep(QUICK_POLL).await;
        }
    }

    /// Returns etcd's compacted revision, clamped to a range. It bisects with reads, because a
    /// watch would make an etcd without compactions scan its entire history.
    async fn oldest_revision(
        &self,
        url: &str,
        mut low: Revision,
        mut high: Revision,
    ) -> Result<Revision, Fault> {
        let mut revision = low;
        while low < high {
            let read = RangeRequest {
                revision,
                keys_only: true,
                ..RangeRequest::new(Interval::Key(Bytes::from_static(b"\0")))
            };
            match self.etcd().range(url, read).await {
                Ok(_) => high = revision,
                Err(Fault::Compacted) => low = Revision(revision.0 + 1),
                Err(fault) => return Err(fault),
            }
            revision = Revision(low.0.midpoint(high.0));
        }
        Ok(low)
    }

    /// Copies what a watch does not report, and verifies a new copy.
    pub(super) async fn maintain(&self, switch: &Switch) -> Result<(), Fault> {
        let (url, _) = self.source(switch).await?;
        self.compact(&url).await?;
        self.copy_access(&url).await?;
        if switch.verified == Revision(0) {
            self.verify(switch, &url).await?;
        }
        Ok(())
    }

    pub(super) async fn copy_access(&self, url: &str) -> Result<(), Fault> {
        let ours = self.reader()?.auth().status;
        // Enabling auth does not change its revision.
        if self.etcd().auth_status(url).await? == (ours.enabled, ours.revision) {
            return Ok(());
        }
        self.propose(SwitchOp::Access(self.etcd().access_rules(url).await?))
            .await
    }

    async fn compact(&self, url: &str) -> Result<(), Fault> {
        let reader = self.reader()?;
        let room = self.local.lock().room.clone();
        let now_ms = self.setup.handle.time().unix_ms;
        let since_ms = now_ms.saturating_sub(HISTORY_MS + now_ms % COMPACTION_STEP_MS);
        let needed = match room.used_percent > HISTORY_PERCENT_MAX || room.shortage.is_some() {
            true => reader.revision(),
            false => reader.revision_at(since_ms, now_ms).unwrap_or_default(),
        };
        let compacted = reader.compact_revision().max(Revision(1));
        match self.oldest_revision(url, compacted, needed).await? {
            oldest if oldest > compacted => self.propose(SwitchOp::Compact(oldest)).await,
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_never_ends_inside_a_revision() {
        let change = |revision| KeyValue {
            mod_revision: Revision(revision),
            ..KeyValue::default()
        };
        let changes = [2, 3, 3, 3, 4, 5, 6].map(change);
        let batches = batches(&changes, bytes(&changes[..2]));
        assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [1, 3, 2, 1]);
        assert_eq!(batches.concat(), changes);
    }
}

//! The fence: a `CORRUPT` alarm with which etcd rejects writes, and lets no lease expire.
//!
//! The alarm's member ID identifies the attempt, so a late call cannot lift a later fence.

use super::{Fault, INTERVAL, Switcher};
use futures_util::StreamExt as _;
use quorate_base::checksum::crc32c;
use quorate_kv::switch::{Stage, Step, Switch};
use quorate_kv::{Alarm, AlarmKind, Revision};
use quorate_member::MemberStatus;

/// `NOSPACE` would not do, because it allows deletions and expiry.
const fn fence(member: u64) -> Alarm {
    Alarm {
        kind: AlarmKind::Corrupt,
        member,
    }
}

/// Returns the number from which this cluster's alarm IDs count in its present epoch.
pub(super) fn fence_base(status: &MemberStatus) -> u64 {
    let cluster = crc32c(&status.cluster_uuid.unwrap_or_default());
    u64::from(cluster).wrapping_add(status.epoch) << 32
}

/// Returns whether the last attempt began before a recovery from quorum loss.
pub(super) fn is_from_earlier_epoch(switch: &Switch, status: &MemberStatus) -> bool {
    match switch.stage {
        Stage::Draining | Stage::Leaving => switch.drain_epoch != status.epoch,
        _ => switch.plan.fence_base != fence_base(status),
    }
}

/// Returns whether etcd has a fence behind which some cluster may have taken over. A removed member
/// and a second mirror have no other way to learn of that.
pub(super) fn may_be_outdated(switch: &Switch, alarms: &[Alarm]) -> bool {
    alarms
        .iter()
        .any(|alarm| *alarm == fence(alarm.member) && !switch.may_lift(alarm.member))
}

impl Switcher {
    pub(super) async fn raise_fence(&self, switch: &Switch, url: &str) -> Result<(), Fault> {
        self.etcd()
            .set_alarm(url, fence(switch.fence()), true)
            .await
    }

    /// Fails unless the fence is etcd's only alarm, and etcd is still at `revision`.
    pub(super) async fn check_fence(
        &self,
        switch: &Switch,
        url: &str,
        revision: Revision,
    ) -> Result<(), Fault> {
        let alarms = self.etcd().alarms(url).await?;
        if alarms == [fence(switch.fence())] && self.head(switch, url).await?.revision == revision {
            return Ok(());
        }
        Err(Fault::other(
            "etcd's alarms have changed. Pause any job that disarms alarms, and try again",
        ))
    }

    pub(super) async fn lift_aborted_fences(&self, switch: &Switch) -> Result<(), Fault> {
        let (url, _) = self.source(switch).await?;
        for alarm in self.etcd().alarms(&url).await? {
            if switch.may_lift(alarm.member) {
                self.etcd().set_alarm(&url, alarm, false).await?;
            }
        }
        Ok(())
    }

    /// Lifts the fences that arrive after their attempt, and keeps the final one in place.
    pub(super) async fn tend_fence(&self) {
        let mut fenced_at = None;
        loop {
            self.sleep(INTERVAL).await;
            let result = match self.record() {
                Ok(switch) if switch.stage.mirrors() && switch.attempt > 0 => {
                    self.lift_aborted_fences(&switch).await
                }
                Ok(switch) if is_guarded(&switch) => self.keep_fence(&switch, &mut fenced_at).await,
                _ => Ok(()),
            };
            self.note("checking the fence", result);
        }
    }

    /// `fenced_at` is etcd's revision when this leader last saw or raised the fence.
    async fn keep_fence(
        &self,
        switch: &Switch,
        fenced_at: &mut Option<Revision>,
    ) -> Result<(), Fault> {
        let (url, head) = match self.source(switch).await {
            // The administrator is expected to stop etcd now.
            Err(Fault::Unreachable(_)) => return Ok(()),
            source => source?,
        };
        let mut fences = self.etcd().alarms(&url).await?;
        fences.retain(|alarm| switch.owns_fence(alarm.member));

        // An etcd that was restored for the way back has this cluster's revisions, and no alarm.
        let has_aborted_return = switch.failure.is_some();
        if has_aborted_return && fences.is_empty() && head.revision > switch.verified {
            return Err(Fault::Other(format!(
                "etcd at {url} is not fenced, and lacks this cluster's writes. It may have been \
                 restored for the aborted way back. Stop it, and run `quorate switch done`"
            )));
        }

        // In etcd 3.5, clearing a `NOSPACE` alarm disables ours, until that is disarmed and raised.
        let is_fenced =
            !fences.is_empty() && *fenced_at.get_or_insert(head.revision) == head.revision;
        // On the way back, a new etcd can have the old one's URLs and ID.
        if !is_fenced && is_guarded(&*self.current().await?) {
            tracing::warn!("the old etcd is no longer fenced; raising its alarm again");
            for alarm in fences {
                self.etcd().set_alarm(&url, alarm, false).await?;
            }
            self.raise_fence(switch, &url).await?;
            *fenced_at = Some(self.head(switch, &url).await?.revision);
        }
        if head.revision <= switch.verified || switch.divergence.is_some() {
            return Ok(());
        }
        let first = Revision(switch.verified.0 + 1);
        let keys = self
            .within(INTERVAL, self.first_keys(&url, first))
            .await
            .flatten();
        let how = format!(
            "SourceDiverged: the old etcd has changed after the takeover, from revision {first} \
             on, and this cluster lacks those changes. The first keys are: {}",
            keys.as_deref().unwrap_or("unknown")
        );
        tracing::error!("{how}");
        self.step(switch, Step::Diverged(how)).await
    }

    async fn first_keys(&self, url: &str, from: Revision) -> Option<String> {
        let changes = self
            .etcd()
            .watch(url, from)
            .await
            .ok()?
            .next()
            .await?
            .ok()?;
        let keys = changes
            .iter()
            .take(10)
            .map(|kv| super::compare::shown(&kv.key));
        Some(Vec::from_iter(keys).join(", "))
    }
}

fn is_guarded(switch: &Switch) -> bool {
    switch.stage == Stage::Active && !switch.is_done
}

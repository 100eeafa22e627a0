//! Counts the consecutive crashes of each member (H72).
//!
//! The `restartCount` of a container covers the lifetime of its pod, and its status shows only the
//! latest run. So the operator remembers the count at the last long run. Restarts that it has not
//! observed are not counted, because too high a count can replace a healthy member.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;

use super::containers::{self, STAYED_UP_MS};
use crate::ids::{Slot, SlotUid, UnixMs};
use crate::observed::{InstanceView, LifeState};

#[derive(Clone, Copy, Debug)]
struct Series {
    /// The container's restart count before its current series of consecutive crashes.
    earlier: i32,
    observed: UnixMs,
}

#[derive(Debug, Default)]
pub(super) struct Crashes(BTreeMap<SlotUid, Series>);

impl Crashes {
    /// Reduces the restarts of each crashing member to those since its last long run.
    pub(super) fn correct(
        &mut self,
        lives: &mut BTreeMap<Slot, InstanceView>,
        pods: &BTreeMap<Slot, Pod>,
        now: UnixMs,
    ) {
        let before = std::mem::take(&mut self.0);
        for (slot, life) in lives {
            let Some(container) = pods.get(slot).and_then(containers::member) else {
                continue;
            };
            let from_start = life.began.map(|observed| Series {
                earlier: 0,
                observed,
            });
            let known = before.get(&life.uid).copied().or(from_start);
            // After a long gap between observations, the container may have had an unobserved long
            // run.
            let known = known.filter(|series| now < series.observed.plus(STAYED_UP_MS));
            let earlier = containers::restarts_until_long_run(container, now)
                .or(known.map(|series| series.earlier))
                .unwrap_or(container.restart_count);
            let observed = now;
            self.0
                .insert(life.uid.clone(), Series { earlier, observed });
            if let LifeState::CrashLooping { restarts, .. } = &mut life.state {
                *restarts = u32::try_from(container.restart_count - earlier).unwrap_or(0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::lives;
    use super::*;

    fn time(seconds: i64) -> String {
        k8s_openapi::jiff::Timestamp::from_second(seconds)
            .unwrap()
            .to_string()
    }

    /// Observes a pod that was created at second 1,000 and whose last run has just ended.
    fn count(crashes: &mut Crashes, now_s: i64, restart_count: i32, ran_s: i64) -> u32 {
        let last =
            json!({"exitCode": 1, "startedAt": time(now_s - ran_s), "finishedAt": time(now_s)});
        let pod: Pod = serde_json::from_value(json!({
            "metadata": {"uid": "p", "creationTimestamp": time(1_000)},
            "status": {
                "conditions": [{"type": "PodScheduled", "status": "True"}],
                "containerStatuses": [{"name": "quorate", "image": "", "imageID": "", "ready": false,
                    "restartCount": restart_count, "state": {"terminated": last}}],
            },
        }))
        .unwrap();
        let now = UnixMs(now_s * 1_000);
        let mut lives = BTreeMap::from([(Slot(0), lives::view(&pod, None, None, now))]);
        crashes.correct(&mut lives, &BTreeMap::from([(Slot(0), pod)]), now);
        match lives[&Slot(0)].state {
            LifeState::CrashLooping { restarts, .. } => restarts,
            ref other => panic!("{other:?}"),
        }
    }

    #[test]
    fn h72_only_consecutive_crashes_are_counted() {
        let mut crashes = Crashes::default();
        assert_eq!(
            count(&mut crashes, 1_100, 4, 1),
            4,
            "a young pod had no long run"
        );
        assert_eq!(count(&mut crashes, 1_600, 6, 1), 6);
        assert_eq!(count(&mut crashes, 90_000, 7, 80_000), 0);
        assert_eq!(count(&mut crashes, 90_010, 8, 1), 1);
        assert_eq!(count(&mut crashes, 90_100, 12, 1), 5);
        assert_eq!(
            count(&mut crashes, 99_000, 14, 1),
            0,
            "nothing was observed for hours"
        );
        let mut restarted_operator = Crashes::default();
        assert_eq!(count(&mut restarted_operator, 99_000, 14, 1), 0);
        assert_eq!(count(&mut restarted_operator, 99_300, 15, 1), 1);
    }
}

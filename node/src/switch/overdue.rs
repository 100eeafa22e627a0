//! Ends a stage that lasts too long. Every member does that, because the leader may lack
//! `--switch-from`, or may be unable to reach etcd.

use super::fence::is_from_earlier_epoch;
use super::{Fault, INTERVAL, POLL, Switcher};
use quorate_kv::switch::{Stage, Step, Switch};
use std::time::Duration;

/// How long the members have for their checks, and for closing their connections on the way back.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The leader has this much more time, because it knows the cause.
const GRACE: Duration = Duration::from_secs(3);

/// Returns the time within which the leader should end this stage. A comparison has no limit.
fn limit(switch: &Switch, has_all_reports: bool) -> Option<Duration> {
    match switch.stage {
        Stage::Checking if !has_all_reports => Some(CHECK_TIMEOUT),
        Stage::Holding => Some(Duration::from_millis(switch.plan.deadline_ms)),
        Stage::Draining => Some(DRAIN_TIMEOUT),
        Stage::Aborting => Some(Duration::ZERO),
        _ => None,
    }
}

impl Switcher {
    pub(super) async fn end_overdue_stages(&self) {
        let timed_stage = || {
            let switch = self.record().ok()?;
            let limit = limit(&switch, self.check_reports().is_ok())?;
            Some((switch.attempt, switch.stage, limit))
        };
        loop {
            self.sleep(POLL).await;
            let Some(seen @ (.., limit)) = timed_stage() else {
                continue;
            };
            let is_same = || timed_stage() == Some(seen);
            let end = async {
                self.sleep(limit + GRACE).await;
                while let Some(switch) = self.record().ok().filter(|_| is_same()) {
                    self.note("ending the attempt", self.end(&switch).await);
                    self.sleep(INTERVAL).await;
                }
            };
            self.as_long_as(is_same, end).await;
            self.note("ending the attempt", Ok(()));
        }
    }

    async fn end(&self, switch: &Switch) -> Result<(), Fault> {
        if switch.stage == Stage::Aborting {
            self.local.lock().stuck_abort = Some(switch.attempt);
            return self.resume(switch).await;
        }
        if is_from_earlier_epoch(switch, &self.setup.handle.status()) {
            return Ok(());
        }
        let why = match self.check_reports() {
            Err(missing) => missing.to_string(),
            Ok(()) => "the leader has not ended it in time. Try again".to_owned(),
        };
        self.step(switch, Step::Abort(why)).await
    }
}

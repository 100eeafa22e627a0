//! Reads the CronJob that verifies the archive, and the outcome of its last run.
//!
//! A cluster without backup causes no request for a CronJob, so an operator that lacks the
//! permission still manages it (H82). The status records a CronJob before it is created, so that it
//! is found when it is no longer wanted. A failure here delays no other work.

use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;

use super::Error;
use super::access::call;
use super::apply::is_ours;
use super::compare::read_objects;
use super::names::{Names, selector_text};
use super::objects::{self, Inputs};
use super::platform::{Kubernetes, LiveObjects};
use crate::crd::{KvCluster, VerificationStatus};
use crate::ids::UnixMs;
use crate::observed::{Seen, Verification};
use crate::platform::reports;
use crate::record::Record;

impl Kubernetes {
    /// Adds the backup verification CronJob and its NetworkPolicy to `live`, and to `due` if they
    /// differ. They come last, so that a rejected CronJob does not delay the members' pod template.
    pub(super) async fn read_verification(
        &self,
        cluster: &KvCluster,
        record: &Record,
        live: &mut LiveObjects,
        due: &mut Seen<Vec<String>>,
    ) -> Seen<Verification> {
        let backup = cluster.status.as_ref().and_then(|it| it.backup.as_ref());
        let is_recorded = backup.is_some_and(|it| it.verification.is_some());
        let is_wanted = cluster.spec.verify_schedule().is_some() && record.is_bootstrapped();
        if !is_recorded || cluster.metadata.deletion_timestamp.is_some() {
            return Seen::Known(match is_wanted {
                true => Verification::Idle(VerificationStatus::default()),
                false => Verification::Off,
            });
        }
        let inputs = Inputs {
            names: &live.names,
            spec: &cluster.spec,
            epoch: record.epoch_due(),
            voters: 0,
            quota_bytes: 0,
            account: None,
            restarted_at: None,
            exists: true,
        };
        let backup = backup.filter(|it| it.last_base_time.is_some());
        let timeline = backup.and_then(|it| it.timeline.as_deref());
        let rendered = match objects::verification(&inputs, timeline) {
            Ok(rendered) => rendered,
            Err(why) => return Seen::Unknown(why),
        };
        match read_objects(&self.client, &self.namespace, &rendered).await {
            Ok(found) => live.around.extend(found),
            Err(error @ Error::Forbidden(_)) => return Seen::Known(forbidden(&error, is_wanted)),
            Err(error) => return Seen::Unknown(error.to_string()),
        }
        let differing = self.due(live, &rendered);
        let [_, cron_job] = &rendered;
        let cron_job = live.around.get(&cron_job.id);
        let cron_job = cron_job.filter(|it| is_ours(it, &live.names));
        let seen = match cron_job.and_then(|it| super::decode(it).ok()) {
            Some(cron_job) => self.outcome(&live.names, cron_job).await,
            None if !is_wanted && differing.is_empty() => Verification::Off,
            None => Verification::Idle(VerificationStatus::default()),
        };
        if let Seen::Known(due) = due {
            due.extend(differing);
        }
        live.rendered.extend(rendered);
        Seen::Known(seen)
    }

    async fn outcome(&self, names: &Names, cron_job: CronJob) -> Verification {
        let runs = cron_job.status.unwrap_or_default();
        let status = VerificationStatus {
            creation_time: cron_job.metadata.creation_timestamp.map(UnixMs::from),
            last_success_time: runs.last_successful_time.map(UnixMs::from),
            failure: None,
        };
        if runs.active.is_some_and(|jobs| !jobs.is_empty()) {
            return Verification::Running(status);
        }
        let scheduled = runs.last_schedule_time.map(UnixMs::from);
        let Some(failed) = scheduled.filter(|at| Some(*at) > status.last_success_time) else {
            return Verification::Idle(status);
        };
        let cause = self
            .last_error(names)
            .await
            .map(|error| format!(": {error}"));
        let failure = format!("the run at {failed} failed{}", cause.unwrap_or_default());
        Verification::Idle(VerificationStatus {
            failure: reports::text(&failure),
            ..status
        })
    }

    /// Returns the end of the output of the latest verification pod, if it has failed.
    async fn last_error(&self, names: &Names) -> Option<String> {
        let params = ListParams::default().labels(&selector_text(&names.verify_selector()));
        let pods = call("the pods cannot be listed", self.pods().list(&params)).await;
        let created = |pod: &Pod| pod.metadata.creation_timestamp.clone();
        let status = pods.ok()?.into_iter().max_by_key(created)?.status?;
        let mut containers = status.container_statuses?.into_iter();
        let ended = containers
            .find_map(|status| status.state?.terminated.filter(|exit| exit.exit_code != 0))?;
        let lines = ended.message.iter().flat_map(|it| it.trim_end().lines());
        let mut tail = Vec::from_iter(lines.rev().take(3));
        tail.reverse();
        reports::text(&tail.join(" ")).or(ended.reason)
    }
}

fn forbidden(error: &Error, is_wanted: bool) -> Verification {
    match is_wanted {
        true => Verification::Idle(VerificationStatus {
            failure: reports::text(&error.to_string()),
            ..VerificationStatus::default()
        }),
        false => Verification::Off,
    }
}

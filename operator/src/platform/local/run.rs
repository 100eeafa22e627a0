//! The local reconcile loop: its interval, its shutdown and its progress reports.
//!
//! Must not know: the planner's rules, the terminal.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{Instant, sleep};

use crate::condition::{Truth, Type};
use crate::crd::KvClusterStatus;
use crate::plan::{Note, Plan, Reason, Requeue};
use crate::reconcile::{Memory, Pass, reconcile};

use super::{Error, Local};

/// The delay between passes while waiting. Elections and joins take tens of milliseconds.
const SOON: Duration = Duration::from_millis(30);

/// The delay between passes when there is nothing to do.
const IDLE: Duration = Duration::from_secs(1);

/// The delay after a failed pass.
const FAILED: Duration = Duration::from_millis(500);

/// The interval for polling the manifest and the processes.
const LOOK: Duration = Duration::from_millis(100);

/// The interval for polling processes that are stopping.
const STOPPING: Duration = Duration::from_millis(20);

/// The conditions that end a run.
#[derive(Clone, Copy, Debug)]
pub struct Until {
    /// Whether to stop once the cluster matches the manifest.
    pub converged: bool,
    /// The time after which to stop, if any.
    pub limit: Option<Duration>,
}

/// How a run ended. In every case the members have been stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The cluster matched the manifest.
    Converged,
    /// A stop was requested.
    Stopped,
    /// The time limit expired before the cluster matched the manifest.
    TimedOut {
        /// What the last pass was waiting for.
        waiting_for: String,
    },
}

/// What one pass found and did.
#[derive(Clone, Debug)]
pub struct Progress<'a> {
    /// The cluster's name.
    pub name: &'a str,
    /// The cluster's status after the pass.
    pub status: &'a KvClusterStatus,
    /// The current step or wait, with its reason. It is empty when there is nothing to do.
    pub doing: String,
    /// What went wrong in this pass.
    pub error: Option<String>,
    /// Why the current manifest was rejected, if it was.
    pub manifest_error: Option<&'a str>,
    /// Whether the cluster matches the manifest.
    pub converged: bool,
    /// The URL of the archive, if the manifest schedules its verification. No CronJob runs locally.
    pub unverified: Option<&'a str>,
}

/// Receives the progress of a run.
pub trait Report {
    /// Reports a completed pass.
    fn progress(&mut self, progress: &Progress<'_>);

    /// Reports an error. The failed work is retried.
    fn trouble(&mut self, why: &str);

    /// Reports that the members are being stopped.
    fn stopping(&mut self);
}

/// Runs the cluster until `stop` completes or `until` is met, then stops the members gracefully.
///
/// Errors are reported, and the failed work is retried.
#[inline(never)] // The crate's documentation explains the boxed futures.
pub fn run<'a>(
    local: &'a mut Local,
    until: Until,
    report: &'a mut dyn Report,
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Ended> {
    Box::pin(run_and_stop(local, until, report, stop))
}

async fn run_and_stop(
    local: &mut Local,
    until: Until,
    report: &mut dyn Report,
    stop: LocalBoxFuture<'_, ()>,
) -> Ended {
    let ended = tokio::select! {
        ended = passes(local, until, report) => ended,
        () = stop => Ended::Stopped,
    };

    report.stopping();
    loop {
        match local.stop() {
            Ok(true) => return ended,
            Ok(false) => sleep(STOPPING).await,
            // Keep trying, because returning would leave members running without an operator.
            Err(error) => {
                report.trouble(&error.to_string());
                sleep(FAILED).await;
            }
        }
    }
}

async fn passes(local: &mut Local, until: Until, report: &mut dyn Report) -> Ended {
    let deadline = until.limit.map(|limit| Instant::now() + limit);
    let mut memory = Memory::default();
    loop {
        let pass = match local.keep() {
            Ok(()) => reconcile(local, &mut memory).await,
            Err(error) => Err(error),
        };
        if let Ok(Some(pass)) = &pass {
            local.admin.brief(&pass.status).await;
        }
        let (pause, waiting_for) = match pass {
            Ok(Some(pass)) => {
                let progress = progress(local, &pass);
                report.progress(&progress);
                if until.converged && progress.converged {
                    return Ended::Converged;
                }
                let pause = match pass.requeue() {
                    Requeue::Now => Duration::ZERO,
                    Requeue::Soon => SOON,
                    Requeue::Refused | Requeue::Idle => IDLE,
                };
                (pause, progress.error.unwrap_or(progress.doing))
            }
            Ok(None) => (IDLE, "the KvCluster no longer exists".to_owned()),
            Err(error) => {
                report.trouble(&error.to_string());
                (FAILED, error.to_string())
            }
        };
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Ended::TimedOut { waiting_for };
        }
        if let Err(error) = rest(local, pause).await {
            // Report the error but keep the members running, so clients can free a full disk.
            report.trouble(&error.to_string());
            sleep(FAILED).await;
        }
    }
}

/// Waits for the next pass, or until something has changed.
async fn rest(local: &mut Local, pause: Duration) -> Result<(), Error> {
    let until = Instant::now() + pause;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() || local.has_changed()? {
            return Ok(());
        }
        sleep(left.min(LOOK)).await;
    }
}

fn progress<'a>(local: &'a Local, pass: &'a Pass<Error>) -> Progress<'a> {
    let mut conditions = pass.status.conditions.iter();
    let working = conditions.find(|it| it.is(Type::Reconciling, Truth::True));
    // After a failure, skip the `Reconciling` message, which would repeat the reported error.
    let working = working.filter(|_| matches!(pass.failure, None | Some(Error::NotYet(_))));
    let doing = match pass.plan.as_ref().map(|plan| (&plan.step, foremost(plan))) {
        None => "the spec has never been valid".to_owned(),
        Some((Some(step), None)) => {
            working.map_or_else(|| step.name().to_owned(), |note| note.message.clone())
        }
        Some((_, Some(note))) => note.message.clone(),
        Some((None, None)) => String::new(),
    };
    let (doing, error) = told(doing, pass.failure.as_ref());
    let spec = &pass.cluster.spec;
    Progress {
        name: local.name(),
        status: &pass.status,
        doing,
        error,
        manifest_error: local.unreadable.as_deref(),
        converged: converged(pass) && local.unreadable.is_none(),
        unverified: spec
            .verify_schedule()
            .and(spec.archive())
            .map(|archive| archive.url),
    }
}

/// Returns the activity and the error to show. `NotYet` is shown as a wait, not as an error.
fn told(doing: String, failure: Option<&Error>) -> (String, Option<String>) {
    match failure {
        Some(Error::NotYet(why)) => (format!("{doing} ({why})"), None),
        failure => (doing, failure.map(ToString::to_string)),
    }
}

/// Returns the note to show. A crash loop comes first, because it explains why other steps wait.
fn foremost(plan: &Plan) -> Option<&Note> {
    let ending = |note: &&Note| note.reason == Reason::CrashLooping;
    plan.notes.iter().find(ending).or(plan.notes.first())
}

/// Returns whether nothing is left to do. A cluster that is paused, hibernated or a standby on
/// request also counts as converged.
fn converged(pass: &Pass<Error>) -> bool {
    let Some(plan) = pass.plan.as_ref().filter(|plan| plan.step.is_none()) else {
        return false;
    };
    if !plan.notes.is_empty() {
        return plan.notes.iter().all(|note| note.reason.is_requested());
    }
    let mut conditions = pass.status.conditions.iter();
    conditions.any(|condition| condition.is(Type::Ready, Truth::True))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retryable_failure_is_shown_as_waiting_and_rejection_as_an_error() {
        let early = Error::NotYet("wait until it has caught up".to_owned());
        let (doing, error) = told("Promote: slot 3".to_owned(), Some(&early));
        assert_eq!(doing, "Promote: slot 3 (wait until it has caught up)");
        assert_eq!(error, None);
        let refused = Error::Refused("no such member".to_owned());
        let (doing, error) = told("Promote: slot 3".to_owned(), Some(&refused));
        assert_eq!(doing, "Promote: slot 3");
        assert_eq!(error.as_deref(), Some("no such member"));
    }
}

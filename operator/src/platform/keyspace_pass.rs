//! One pass over a keyspace, on any platform: read, plan, record, apply the steps, and publish.
//!
//! A pass may stop after any write. The status names a cluster before a step changes it.
//!
//! Must not know: the planner's rules, how a platform reads and writes.

use super::io::now;
use super::kubernetes::Error;
use crate::crd::{KvKeyspace, KvKeyspaceStatus};
use crate::ids::UnixMs;
use crate::keyspace::{
    Observed, Problem, Reason, Step, Warning, is_recorded, plan, status, warnings,
};
use crate::plan::Requeue;

/// The reads and writes that a keyspace's reconcile pass needs from its platform.
pub trait Host {
    /// Reads the keyspace's clusters, Services and Secrets, and rebuilds an unstored status.
    async fn observe(&mut self, keyspace: &mut KvKeyspace) -> Result<Observed, Error>;

    /// Applies a step that was planned from the last observation.
    async fn apply(&mut self, keyspace: &mut KvKeyspace, step: &Step) -> Result<Applied, Error>;

    /// Stores the status, unless the resource has changed since it was read.
    async fn publish(
        &mut self,
        keyspace: &mut KvKeyspace,
        status: &KvKeyspaceStatus,
    ) -> Result<(), Error>;

    fn now(&self) -> UnixMs {
        now()
    }
}

/// The progress of an applied step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    Done,
    /// The move waits until the platform's limit on concurrent moves lets it start.
    Queued,
    /// A keyspace move is incomplete, and continues in the next reconcile pass.
    Unfinished,
    /// A keyspace move has completed, and the target cluster serves the partition.
    Moved,
}

pub struct Pass {
    /// The resource with the status that it had before the pass.
    pub keyspace: KvKeyspace,
    pub status: KvKeyspaceStatus,
    pub reason: Reason,
    pub steps: Vec<(Step, Result<Applied, Error>)>,
    pub warnings: Vec<Warning>,
}

impl Pass {
    /// Returns the progress of this pass's move, or `None` if there was no move or it failed.
    pub fn moved(&self) -> Option<Applied> {
        let (_, outcome) = self.steps.iter().find(|(step, _)| step.is_move())?;
        outcome.as_ref().ok().copied()
    }

    pub fn requeue(&self) -> Requeue {
        match self.reason {
            Reason::Moving if self.moved() == Some(Applied::Queued) => Requeue::Idle,
            _ if self.moved().is_some_and(|it| it != Applied::Queued) => Requeue::Now,
            Reason::Ready | Reason::Suspended if !self.steps.is_empty() => Requeue::Soon,
            Reason::Ready | Reason::Suspended | Reason::Hibernated | Reason::Standby => {
                Requeue::Idle
            }
            Reason::Updating | Reason::Moving | Reason::Deleting | Reason::Unreachable => {
                Requeue::Soon
            }
            _ => Requeue::Refused,
        }
    }
}

/// Runs one reconcile pass over a keyspace. Returns `None` if the pass completed its deletion.
pub async fn reconcile(
    host: &mut impl Host,
    mut keyspace: KvKeyspace,
) -> Result<Option<Pass>, Error> {
    let mut pass = Pass {
        keyspace: keyspace.clone(),
        status: KvKeyspaceStatus::default(),
        reason: Reason::Updating,
        steps: Vec::new(),
        warnings: Vec::new(),
    };
    // The clients of a moved partition are rejected until its Service is updated, so do that now
    // instead of waiting in the queue for another pass.
    if round(host, &mut keyspace, &mut pass).await? {
        round(host, &mut keyspace, &mut pass).await?;
    }
    let mut steps = pass.steps.iter();
    if steps.any(|(step, outcome)| *step == Step::DropFinalizer && outcome.is_ok()) {
        return Ok(None);
    }
    host.publish(&mut keyspace, &pass.status).await?;
    Ok(Some(pass))
}

/// Observes the keyspace, plans, and applies the steps. Returns whether a partition has moved.
async fn round(
    host: &mut impl Host,
    keyspace: &mut KvKeyspace,
    pass: &mut Pass,
) -> Result<bool, Error> {
    let observed = host.observe(keyspace).await?;
    let mut planned = plan(keyspace, &observed);
    let (intent, _) = status(keyspace, &observed, &planned, host.now());
    let is_new = !is_recorded(keyspace, &intent.partitions);
    let mut recording = Ok(());
    if is_new {
        pass.warnings.extend(warnings(keyspace, &observed));
        recording = host.publish(keyspace, &intent).await;
        keyspace.status = Some(intent);
        planned = plan(keyspace, &observed);
    }
    if recording.is_err() {
        // The Service of a moved partition must be updated even if the status write failed.
        planned
            .steps
            .retain(|step| matches!(step, Step::EnsureObject(_)));
    }
    // Run at most one partition move, because a reconcile pass has no time for more.
    let has_moved = pass.steps.iter().any(|(step, _)| step.is_move());
    planned.steps.retain(|step| !(has_moved && step.is_move()));
    let mut is_moved = false;
    for step in &planned.steps {
        let outcome = host.apply(keyspace, step).await;
        is_moved |= matches!(outcome, Ok(Applied::Moved));
        planned.problems.extend(problem(&outcome));
        pass.steps.push((step.clone(), outcome));
    }
    (pass.status, pass.reason) = status(keyspace, &observed, &planned, host.now());
    recording.map(|()| is_moved)
}

fn problem(outcome: &Result<Applied, Error>) -> Option<Problem> {
    let (reason, message) = match outcome {
        Ok(Applied::Queued) => (
            Reason::Moving,
            "The move waits until earlier moves have ended.".to_owned(),
        ),
        // A conflict is not reported, because the next pass reads the changed state.
        Ok(_) | Err(Error::Conflict(_)) => return None,
        Err(Error::NotYet(why)) => (Reason::Moving, format!("{why}.")),
        Err(error) => (
            Reason::StepFailed,
            format!("{error}. It is retried automatically."),
        ),
    };
    Some(Problem { reason, message })
}

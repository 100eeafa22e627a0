//! One pass over a keyspace, on any platform: read, plan, record, apply the steps, and publish.
//!
//! A pass may stop after any write. The status names a cluster before a step changes it.
//!
//! Must not know: the planner's rules, how a platform reads and writes.

use super::io::now;
use super::kubernetes::Error;
use crate::crd::{KvKeyspace, KvKeyspaceStatus};
use crate::ids::UnixMs;
use crate::keyspace::{Observed, Problem, Reason, Step, is_recorded, plan, status, warnings};
use crate::plan::Requeue;

/// What a pass needs from its platform.
pub trait Host {
    /// Reads the clusters and the objects. A platform that stores no status rebuilds it.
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

/// How far a step has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    Done,
    /// A move needs another pass.
    Unfinished,
    /// A move has activated its target.
    Moved,
}

pub struct Pass {
    /// The resource with the status that it had before the pass.
    pub keyspace: KvKeyspace,
    pub status: KvKeyspaceStatus,
    pub reason: Reason,
    pub steps: Vec<(Step, Result<Applied, Error>)>,
    /// The reason and the message of each warning event.
    pub warnings: Vec<(&'static str, String)>,
}

impl Pass {
    pub fn requeue(&self) -> Requeue {
        let has_moved =
            |(step, outcome): &(Step, Result<Applied, Error>)| step.is_move() && outcome.is_ok();
        match self.reason {
            _ if self.steps.iter().any(has_moved) => Requeue::Now,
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

/// Returns `None` if the pass has completed the deletion of the resource.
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
    // The clients of a moved partition are rejected until its Service follows, so that cannot wait
    // for a turn in the queue.
    if round(host, &mut keyspace, &mut pass).await? {
        round(host, &mut keyspace, &mut pass).await?;
    }
    if pass
        .steps
        .iter()
        .any(|(step, outcome)| *step == Step::DropFinalizer && outcome.is_ok())
    {
        return Ok(None);
    }
    host.publish(&mut keyspace, &pass.status).await?;
    Ok(Some(pass))
}

/// Reads, plans and applies. Returns whether a partition has moved.
async fn round(
    host: &mut impl Host,
    keyspace: &mut KvKeyspace,
    pass: &mut Pass,
) -> Result<bool, Error> {
    let observed = host.observe(keyspace).await?;
    let mut planned = plan(keyspace, &observed);
    let (intent, _) = status(keyspace, (&observed, &planned), host.now());
    if !is_recorded(keyspace, &intent.partitions) {
        host.publish(keyspace, &intent).await?;
        keyspace.status = Some(intent);
        planned = plan(keyspace, &observed);
    }
    // A pass has time for one move.
    let has_moved = pass.steps.iter().any(|(step, _)| step.is_move());
    planned.steps.retain(|step| !(has_moved && step.is_move()));
    pass.warnings
        .extend(warnings(keyspace, &observed, &planned));
    let mut is_moved = false;
    for step in &planned.steps {
        let outcome = host.apply(keyspace, step).await;
        is_moved |= matches!(outcome, Ok(Applied::Moved));
        planned
            .problems
            .extend(outcome.as_ref().err().and_then(problem));
        pass.steps.push((step.clone(), outcome));
    }
    (pass.status, pass.reason) = status(keyspace, (&observed, &planned), host.now());
    Ok(is_moved)
}

fn problem(error: &Error) -> Option<Problem> {
    let (reason, message) = match error {
        // The next pass reads what has changed.
        Error::Conflict(_) => return None,
        Error::NotYet(why) => (Reason::Moving, format!("{why}.")),
        error => (
            Reason::StepFailed,
            format!("{error}. It is retried automatically."),
        ),
    };
    Some(Problem { reason, message })
}

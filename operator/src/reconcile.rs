//! One reconcile pass: read → validate → observe → plan → apply → publish.
//!
//! Assumes that the platform reads live state.
//!
//! Must not know: which platform it is.

use crate::condition::{Reason, Type};
use crate::crd::{ConditionStatus, KvCluster, KvClusterSpec, KvClusterStatus};
use crate::desired::Desired;
use crate::ids::UnixMs;
use crate::observed::Observed;
use crate::plan::{Failed, Plan, Requeue, Step, plan};
use crate::record::Record;
use crate::status::{self, Inputs};
use crate::validate::{FieldError, Invalid, SettingsCheck, to_delete, validate};

/// Performs the reads and effects of a pass. A platform makes no decisions based on the spec.
pub trait Platform {
    type Error: std::error::Error;

    /// The platform's objects as a pass read them. Effects are conditional on their UIDs and
    /// versions.
    type Live;

    fn settings(&self) -> SettingsCheck;

    /// Reads the cluster's object, live. `None`: it does not exist (any more).
    async fn read(&self) -> Result<Option<KvCluster>, Self::Error>;

    /// Returns a conflict with other resources that makes the spec invalid, if there is one.
    async fn objection(&self, _cluster: &KvCluster) -> Result<Option<FieldError>, Self::Error> {
        Ok(None)
    }

    /// Reads all other state, live, and changes nothing. `cluster` has the last valid spec.
    async fn observe(&mut self, cluster: KvCluster)
    -> Result<Observation<Self::Live>, Self::Error>;

    /// Applies one step. After an error, the outcome may be unknown, so the next pass observes
    /// everything again.
    async fn apply(
        &mut self,
        observation: &mut Observation<Self::Live>,
        step: &Step,
    ) -> Result<(), Self::Error>;

    /// Returns whether a step failed only because it came too early, as when a learner is catching
    /// up or another change is in progress. It is planned again and does not count as a failure.
    fn is_retryable(_error: &Self::Error) -> bool {
        false
    }

    /// Writes the status if it differs from what is stored, compare-and-set.
    async fn publish(
        &mut self,
        observation: &Observation<Self::Live>,
        status: &KvClusterStatus,
    ) -> Result<(), Self::Error>;
}

#[derive(Clone, Debug)]
pub struct Observation<Live> {
    /// The cluster's object as last read or written, with the last valid spec.
    pub cluster: KvCluster,
    pub observed: Observed,
    /// The platform's own representation of the observed state, for `apply`.
    pub live: Live,
}

/// The state that is kept between passes over one cluster. Losing it only costs a few retries.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The last valid spec and its desired state. They apply while the latest spec is invalid.
    in_force: Option<(KvClusterSpec, Desired)>,
    /// The steps that failed in this generation of the spec. A new generation may fix the cause.
    failed: Vec<Failed>,
    generation: i64,
}

/// The retry delay after two consecutive failures, in milliseconds. It doubles with each failure.
const PAUSE_MS: i64 = 1_000;
const PAUSE_MS_MAX: i64 = 30_000;
/// A failed step is forgotten as obsolete this many milliseconds after its retry was due.
const FORGOTTEN_MS: i64 = 300_000;

impl Memory {
    /// Remembers a valid spec. Replaces an invalid one with the last valid spec, and returns why.
    fn settle(
        &mut self,
        cluster: &mut KvCluster,
        asked: Result<Desired, Invalid>,
    ) -> Option<String> {
        let deleting = cluster.metadata.deletion_timestamp.is_some();
        let (desired, refused) = match asked {
            Ok(desired) => (Some(desired), None),
            // An invalid spec must not block the deletion of the cluster.
            Err(_) if deleting => {
                let has_none = self.in_force.is_none();
                (has_none.then(|| to_delete(cluster)).flatten(), None)
            }
            Err(invalid) => (None, Some(invalid.to_string())),
        };
        if let Some(desired) = desired {
            self.in_force = Some((cluster.spec.clone(), desired));
        }
        if let Some((spec, _)) = &self.in_force {
            cluster.spec = spec.clone();
        }
        refused
    }

    fn failures(&mut self, observed: &Observed) -> Vec<Failed> {
        let now = observed.now;
        let generation = observed.object.generation;
        if std::mem::replace(&mut self.generation, generation) != generation {
            self.failed.clear();
        }
        self.failed
            .retain(|failed| now < failed.again.plus(FORGOTTEN_MS));
        self.failed.clone()
    }

    fn note(&mut self, step: &Step, failure: Option<String>, now: UnixMs) {
        let at = self.failed.iter().position(|failed| failed.step == *step);
        let last = at.map(|at| self.failed.swap_remove(at));
        let Some(why) = failure else { return };
        let times = last.map_or(0, |last| last.times).saturating_add(1);
        let pause = match times {
            1 => 0,
            times => PAUSE_MS.saturating_mul(1 << (times - 2).min(10)),
        };
        self.failed.push(Failed {
            step: step.clone(),
            why,
            times,
            again: now.plus(pause.min(PAUSE_MS_MAX)),
        });
    }
}

#[derive(Debug)]
pub struct Pass<E> {
    /// The cluster's object as the pass read it, with the last valid spec.
    pub cluster: KvCluster,
    /// The planner's decision, or `None` if the spec has never been valid.
    pub plan: Option<Plan>,
    pub status: KvClusterStatus,
    pub failure: Option<E>,
}

impl<E> Pass<E> {
    pub fn requeue(&self) -> Requeue {
        let planned = self
            .plan
            .as_ref()
            .map_or(Requeue::Refused, |plan| plan.requeue);
        // A change inside a member triggers no watch event. Poll again soon while a member is not
        // ready, has not loaded its new certificates, or is uploading the first full backup.
        let waits = |condition: &ConditionStatus| {
            condition.type_ == Type::TlsReady && condition.reason == Reason::WaitingForMember
                || condition.type_ == Type::Ready && condition.reason == Reason::BackupPending
        };
        let unready = self.status.members.iter().any(|member| !member.ready)
            || self.status.conditions.iter().any(waits);
        let quiet = self.plan.as_ref().is_some_and(|plan| plan.notes.is_empty());
        if self.failure.is_some() || (planned == Requeue::Idle && quiet && unready) {
            Requeue::Soon
        } else {
            planned
        }
    }
}

/// Runs one pass. Returns `None` if the object no longer exists.
pub async fn reconcile<P: Platform>(
    platform: &mut P,
    memory: &mut Memory,
) -> Result<Option<Pass<P::Error>>, P::Error> {
    let Some(mut cluster) = platform.read().await? else {
        return Ok(None);
    };
    let record = cluster.status.as_ref().map(KvClusterStatus::record);
    let asked = validate(&cluster, &record.unwrap_or_default(), platform.settings());
    let objection = platform.objection(&cluster).await?;
    let asked = objection.map_or(asked, |error| Err(Invalid(vec![error])));
    let refused = memory.settle(&mut cluster, asked);
    let mut observation = platform.observe(cluster.clone()).await?;
    let unreadable = observation.observed.object.unreadable.clone();
    let invalid = refused.or(unreadable);
    let Some((_, desired)) = memory.in_force.clone() else {
        let why = invalid.unwrap_or_default();
        let status = status::render_invalid(&cluster, &observation.observed, &why);
        platform.publish(&observation, &status).await?;
        return Ok(Some(Pass {
            cluster,
            plan: None,
            status,
            failure: None,
        }));
    };
    let failed = memory.failures(&observation.observed);
    let plan = plan(&desired, &observation.observed, &failed);
    let (record, failure) = match &plan.step {
        Some(step) => act(platform, &mut observation, step).await?,
        None => (observation.observed.record.clone(), None),
    };
    let delay = failure.as_ref().filter(|error| P::is_retryable(error));
    let delay = delay.map(ToString::to_string);
    let trouble = failure.as_ref().filter(|_| delay.is_none());
    let trouble = trouble.map(ToString::to_string);
    if let Some(step) = &plan.step {
        memory.note(step, trouble.clone(), observation.observed.now);
    }
    let status = status::render(&Inputs {
        resource: &cluster,
        desired: &desired,
        observed: &observation.observed,
        record: &record,
        plan: &plan,
        failed: &failed,
        invalid: invalid.as_deref(),
        failure: trouble.as_deref(),
        delay: delay.as_deref(),
    });
    // Once the finalizer is off, the object may be gone and there is nothing to write to.
    if plan.step != Some(Step::DropFinalizer) {
        platform.publish(&observation, &status).await?;
    }
    Ok(Some(Pass {
        cluster,
        plan: Some(plan),
        status,
        failure,
    }))
}

/// Applies one step. Returns the resulting record, and the step's error if it failed. A failed
/// write of the record fails the pass: it may have taken effect, and publishing could undo it.
async fn act<P: Platform>(
    platform: &mut P,
    observation: &mut Observation<P::Live>,
    step: &Step,
) -> Result<(Record, Option<P::Error>), P::Error> {
    let before = observation.observed.record.clone();
    let written = step.recorded(&before);
    match platform.apply(observation, step).await {
        Ok(()) => Ok((written.unwrap_or(before), None)),
        Err(error) if written.is_some() => Err(error),
        Err(error) => Ok((before, Some(error))),
    }
}

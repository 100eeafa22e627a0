//! Decides the steps of one pass over a keyspace.
//!
//! The steps are independent, so a cluster that is down delays only its own partition. Each change
//! to a partition carries the generation that was read, so a late or repeated one does nothing.

use kube::ResourceExt as _;
use quorate_api::keyspace::v1 as pb;

use super::moving::Order;
use super::partition::Partition;
use super::routing::route_change;
use super::{Observed, placed, routed, validate};
use crate::condition::named;
use crate::crd::{FINALIZER, KvKeyspace};

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    AddFinalizer,
    DropFinalizer,
    Call(Box<Call>),
    EnsureObject(String),
}

/// An admin RPC that a keyspace's reconcile pass makes to one or two clusters.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    Set(String, pb::SetRequest),
    Remove(String, pb::RemoveRequest),
    Move {
        from: String,
        to: String,
        order: Order,
    },
}

impl Step {
    /// The name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Step::AddFinalizer => "add-finalizer",
            Step::DropFinalizer => "drop-finalizer",
            Step::Call(call) => match **call {
                Call::Set(..) => "set-keyspace",
                Call::Remove(..) => "remove-keyspace",
                Call::Move { .. } => "move-keyspace",
            },
            Step::EnsureObject(_) => "ensure-object",
        }
    }

    pub fn is_move(&self) -> bool {
        matches!(self, Step::Call(call) if matches!(**call, Call::Move { .. }))
    }
}

named! {
    /// The reasons of a KvKeyspace's condition `Ready`.
    pub enum Reason {
        Ready,
        Suspended,
        Updating,
        Moving,
        Restoring,
        Deleting,
        Unreachable,
        WaitingForCa = "WaitingForCA",
        InvalidSpec,
        ClusterNotFound,
        ClusterNotInPool,
        AdoptionRequired,
        PartitionLost,
        DuplicatePartition,
        ClusterOccupied,
        StepFailed,
        Full,
        Hibernated,
        Standby,
        NameConflict,
    }
}

impl Reason {
    /// Whether only a user can fix this problem. A missing cluster may still be created soon.
    pub fn is_stalled(self) -> bool {
        matches!(
            self,
            Reason::InvalidSpec
                | Reason::ClusterNotInPool
                | Reason::AdoptionRequired
                | Reason::PartitionLost
                | Reason::DuplicatePartition
                | Reason::NameConflict
        )
    }

    /// Whether a cluster serves no clients because its spec says so.
    pub fn is_at_rest(self) -> bool {
        matches!(self, Reason::Hibernated | Reason::Standby)
    }

    /// Whether the keyspace matches its spec.
    pub fn is_settled(self) -> bool {
        matches!(self, Reason::Ready | Reason::Suspended)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    pub reason: Reason,
    /// A message for users that states the cause of the problem and its remedy.
    pub message: String,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub steps: Vec<Step>,
    pub problems: Vec<Problem>,
}

impl Plan {
    fn of(step: Step) -> Plan {
        Plan {
            steps: vec![step],
            problems: Vec::new(),
        }
    }

    fn add(&mut self, outcome: Decision) {
        match outcome {
            Ok(call) => self.steps.extend(call.map(|it| Step::Call(Box::new(it)))),
            Err(problem) if self.problems.contains(&problem) => {}
            Err(problem) => self.problems.push(problem),
        }
    }
}

/// The admin RPC to make, `None` if none is needed, or the problem that prevents it.
pub(super) type Decision = Result<Option<Call>, Problem>;

pub(super) fn problem<T>(reason: Reason, message: String) -> Result<T, Problem> {
    Err(Problem { reason, message })
}

pub fn plan(keyspace: &KvKeyspace, observed: &Observed) -> Plan {
    let has_finalizer = keyspace.finalizers().iter().any(|it| it == FINALIZER);
    let is_deleting = keyspace.metadata.deletion_timestamp.is_some();
    let places = placed(keyspace, observed);
    let partitions = keyspace.spec.partitions.iter().zip(&places);
    let partitions = Vec::from_iter(partitions.map(|(spec, place)| Partition {
        keyspace,
        observed,
        places: &places,
        spec,
        place,
    }));
    let mut plan = Plan::default();
    for name in observed.homes.keys().filter(|_| observed.needs_all_homes) {
        plan.add(observed.stored(name).map(|_| None));
    }
    match (is_deleting, has_finalizer) {
        _ if !plan.problems.is_empty() => {}
        (false, true) => maintain(keyspace, observed, &partitions, &mut plan),
        (false, false) => return Plan::of(Step::AddFinalizer),
        (true, false) => {}
        (true, true) => {
            for partition in partitions.iter().filter(|_| !observed.orphans) {
                partition.release().into_iter().for_each(|it| plan.add(it));
            }
            let is_done = plan == Plan::default();
            plan.steps.extend(is_done.then_some(Step::DropFinalizer));
        }
    }
    plan
}

fn maintain(
    keyspace: &KvKeyspace,
    observed: &Observed,
    partitions: &[Partition<'_>],
    plan: &mut Plan,
) {
    let settings = match validate(keyspace) {
        Ok(settings) => settings,
        Err(why) => return plan.add(problem(Reason::InvalidSpec, format!("{why}."))),
    };
    // The Services come first, because the clients of a moved partition wait for them.
    for id in &observed.objects_due {
        if observed.foreign_objects.contains(id) {
            let message = format!(
                "{id} exists and does not belong to this keyspace. Remove it, or choose another name."
            );
            plan.add(problem(Reason::NameConflict, message));
        } else {
            plan.steps.push(Step::EnsureObject(id.clone()));
        }
    }
    let endpoints = |partition: &Partition<'_>| {
        observed.endpoints(keyspace, partition.spec, &partition.place.cluster)
    };
    let table = Vec::from_iter(
        partitions
            .iter()
            .map(|partition| routed(partition.spec, endpoints(partition))),
    );
    let stored = Vec::from_iter(partitions.iter().map(Partition::served));
    for (index, (partition, settings)) in partitions.iter().zip(settings).enumerate() {
        plan.add(partition.ensure(settings, route_change(&table, &stored, index)));
        for former in &partition.place.former_clusters {
            plan.add(partition.retire(former));
        }
    }
    if observed.lacks_signer {
        let message = "The clusters do not trust a common client CA yet, so no certificate can be \
            issued. The condition TLSReady of each KvCluster shows its progress.";
        plan.add(problem(Reason::WaitingForCa, message.to_owned()));
    }
    for partition in partitions {
        // Plan at most one partition move, because a reconcile pass has no time for more.
        let is_first = !plan.steps.iter().any(Step::is_move);
        plan.add(partition.relocate().map(|call| call.filter(|_| is_first)));
    }
    for partition in partitions.iter().filter(|_| !keyspace.spec.suspend) {
        plan.add(partition.check_space());
    }
}

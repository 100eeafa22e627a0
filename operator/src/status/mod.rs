//! Builds the complete status once, at the end of a pass.
//!
//! Pure. The status reports only what this pass read. Anything unreadable is `Unknown`, with the
//! reason. Constantly changing numbers are rounded, so that an idle cluster causes no status writes
//! (H55).
//!
//! Must not know: how the status is written.

mod backup;
mod conditions;
mod detailed;
mod evidence;
mod members;
mod pending;
mod placement;
mod ready;
mod restore;
mod room;
mod steps;
mod summary;

use std::collections::BTreeMap;

use crate::certificates::{Encryption, Use, UseView};
use crate::condition::{Truth, Type};
use crate::crd::{
    CertificateStatus, CertificatesStatus, ConditionStatus, KvCluster, KvClusterStatus,
    LeaderStatus, MemberStatus, QuorumStatus, StorageStatus, SwitchStatus, VersionStatus,
};
use crate::desired::Desired;
use crate::ids::UnixMs;
use crate::observed::{Observed, Seen};
use crate::plan::{Facts, Failed, Plan, Reason, is_move, quorum};
use crate::quantity::show_bytes;
use crate::record::{OperationKind, Record, RevisionFloor, Usage};

impl KvClusterStatus {
    /// Returns the conditions that tools display. The remaining ones repeat parts of these.
    pub fn main_conditions(&self) -> impl Iterator<Item = &ConditionStatus> {
        let all = self.conditions.iter();
        let has_backup = self.backup.as_ref().is_some_and(|it| it.url.is_some());
        all.filter(move |condition| match condition.type_ == backup::TYPE {
            true => has_backup,
            false => !detailed::TYPES
                .iter()
                .any(|type_| condition.type_ == *type_),
        })
    }

    /// Returns the condition of this type.
    pub fn condition(&self, type_: Type) -> Option<&ConditionStatus> {
        self.conditions.iter().find(|it| it.type_ == type_)
    }
}

/// The minimum refresh interval of fields that change with every write, in milliseconds (H55).
const REFRESH_MS: i64 = 60_000;

fn is_fresh(inputs: &Inputs, updated: Option<UnixMs>) -> bool {
    updated.is_some_and(|at| (at..at.plus(REFRESH_MS)).contains(&inputs.observed.now))
}

pub struct Inputs<'a> {
    /// The resource, with the last valid spec and its stored status.
    pub resource: &'a KvCluster,
    pub desired: &'a Desired,
    pub observed: &'a Observed,
    pub record: &'a Record,
    pub plan: &'a Plan,
    pub failed: &'a [Failed],
    /// Why the latest spec is invalid, if it is.
    pub invalid: Option<&'a str>,
    pub failure: Option<&'a str>,
    /// Why the step of this pass came too early, if it did.
    pub delay: Option<&'a str>,
}

pub fn render(inputs: &Inputs) -> KvClusterStatus {
    let facts = Facts::new(inputs.desired, inputs.observed);
    let previous = inputs.resource.status.clone().unwrap_or_default();
    let mut status = previous.clone();
    status.observed_generation = Some(inputs.observed.object.generation);
    status.members = members::rows(&facts, inputs, &previous);
    status.quorum = Some(quorum_status(&facts, inputs, &previous));
    status.revision_floor = revision_floor(&facts, inputs);
    status.leader = facts
        .membership
        .and_then(|membership| membership.leader)
        .map(|leader| {
            let slot = facts.member(leader).and_then(|member| member.slot);
            let label = slot
                .and_then(|slot| facts.life(slot))
                .map(|life| life.label.clone());
            LeaderStatus {
                member_id: leader,
                pod: label.unwrap_or_default(),
            }
        });
    let voter = |row: &&MemberStatus| row.role == "Voter";
    let voters = || status.members.iter().filter(voter);
    let ready = voters().filter(|row| row.ready).count();
    let updated = voters().filter(|row| is_updated(inputs, row)).count();
    status.ready_replicas = i32::try_from(ready).ok();
    if let Some(membership) = facts.membership {
        status.replicas = i32::try_from(facts.voters.len()).ok();
        status.updated_replicas = i32::try_from(updated).ok();
        let sizes = membership.members.values();
        let largest = sizes.map(|member| member.db_size_bytes).max().unwrap_or(0);
        // Round up to mebibytes, so that small changes cause no status write.
        status.db_size = Some(show_bytes(largest.div_ceil(1 << 20) << 20));
    }
    status.usage = Usage::of(&inputs.observed.nodes, inputs.record).map(Usage::rounded_up);
    status.ready = Some(format!("{ready}/{}", inputs.desired.replicas));
    status.version = Some(version(inputs, &previous, &status));
    status.storage = Some(storage(inputs));
    if let Encryption::Offered(Seen::Known(uses)) = &inputs.observed.encryption {
        status.certificates = Some(certificates(uses));
    }
    status.backup = backup::status(inputs);
    status.restore = restore::status(inputs);
    status.switch = switch(inputs, previous.switch.as_ref());
    status.conditions = conditions::render(&facts, inputs, &previous);
    let mut conditions = status.conditions.iter();
    let stalled = conditions.any(|row| row.is(Type::Stalled, Truth::True));
    status.phase = Some(phase(&facts, inputs, stalled).to_owned());
    status.set_record(inputs.record);
    if let Some(operation) = &mut status.operation {
        operation.message = inputs.plan.notes.first().map(|note| note.message.clone());
    }
    status
}

/// Returns the switch. It keeps the last one for a while if only the numbers have changed.
fn switch(inputs: &Inputs, last: Option<&SwitchStatus>) -> Option<SwitchStatus> {
    let seen = &inputs.observed.switch.as_ref()?.status;
    let can_stay = |last: &&SwitchStatus| {
        let rest = SwitchStatus {
            revision: last.revision,
            lag: last.lag,
            ..seen.clone()
        };
        *last == seen || **last == rest && is_fresh(inputs, last.update_time)
    };
    let renewed = || SwitchStatus {
        update_time: Some(inputs.observed.now),
        ..seen.clone()
    };
    Some(last.filter(can_stay).cloned().unwrap_or_else(renewed))
}

/// Returns the floor for the revision. It is exact when a cluster hibernates.
fn revision_floor(facts: &Facts, inputs: &Inputs) -> Option<RevisionFloor> {
    let last = inputs.record.revision_floor;
    let seen = facts.membership.and_then(|membership| {
        Some(RevisionFloor {
            revision: membership.revision?,
            epoch: membership.epoch,
            time: inputs.observed.now,
        })
    });
    let is_due = |seen: &RevisionFloor| {
        last.is_none_or(|last| {
            let can_wait = is_fresh(inputs, Some(last.time)) && !inputs.desired.hibernate;
            seen.epoch != last.epoch || seen.revision > last.revision && !can_wait
        })
    };
    seen.filter(is_due).or(last)
}

/// Returns whether the member runs the desired version with the latest template.
fn is_updated(inputs: &Inputs, row: &MemberStatus) -> bool {
    let slots = inputs.observed.slots.known();
    let mut lives = slots.into_iter().flat_map(|slots| slots.lives.values());
    let is_old = lives.any(|life| life.outdated && row.pod_uid.as_ref() == Some(&life.uid.0));
    row.version.as_ref() == Some(&inputs.desired.version) && !is_old
}

/// Returns the status of a resource whose spec was never valid. Unrelated fields are kept.
pub fn render_invalid(resource: &KvCluster, observed: &Observed, invalid: &str) -> KvClusterStatus {
    let previous = resource.status.clone().unwrap_or_default();
    let mut status = previous.clone();
    status.observed_generation = Some(observed.object.generation);
    status.phase = Some("Stalled".to_owned());
    status.conditions = conditions::render_invalid(observed, invalid, &previous);
    status.set_record(&observed.record);
    status
}

fn quorum_status(facts: &Facts, inputs: &Inputs, previous: &KvClusterStatus) -> QuorumStatus {
    let last = previous.quorum.clone().unwrap_or_default();
    let count = |number: usize| i32::try_from(number).ok();
    let state = quorum_state(facts, inputs);
    // A change between `False` and `Unknown` does not reset the start of the outage.
    let is_unchanged = (last.state == Truth::True) == (state == Truth::True);
    let since = last.since.filter(|_| is_unchanged);
    let since = since.or(Some(inputs.observed.now));
    let Some(membership) = facts.membership else {
        // Keep the highest config index seen, in order to detect stale responses later (H16).
        return QuorumStatus {
            state: state.name().to_owned(),
            since,
            healthy: None,
            ..last
        };
    };
    QuorumStatus {
        voters: count(facts.voters.len()),
        healthy: count(facts.healthy.len()),
        needed: count(quorum(facts.voters.len())),
        config_index: Some(membership.config_index),
        term: i64::try_from(membership.term).ok(),
        since,
        state: state.name().to_owned(),
    }
}

/// Returns whether there is a quorum. The membership comes from a linearizable read, which
/// proves a quorum even if a new leader has not heard from every follower yet (H68).
fn quorum_state(facts: &Facts, inputs: &Inputs) -> Truth {
    let is_stalled = conditions::not_serving(facts).any(|(_, cause)| cause.is_cluster_stalled);
    match facts.membership {
        // Reads need no disk, so they also work in a cluster that cannot commit.
        Some(_) if is_stalled => Truth::False,
        Some(_) => Truth::True,
        None if evidence::lost_quorum(facts, inputs).is_some() => Truth::False,
        None => Truth::Unknown,
    }
}

fn version(inputs: &Inputs, previous: &KvClusterStatus, status: &KvClusterStatus) -> VersionStatus {
    let running = status.members.iter().filter_map(|row| row.version.clone());
    let parts = |text: &String| {
        text.split(['.', '-'])
            .map(|part| part.parse::<u64>().unwrap_or(0))
            .collect::<Vec<_>>()
    };
    let last = previous.version.clone().unwrap_or_default();
    let nodes = inputs.observed.nodes.values().filter_map(Seen::known);
    let levels = nodes.filter_map(|node| i32::try_from(node.feature_level).ok());
    VersionStatus {
        feature_level: levels.max().max(last.feature_level),
        current: running.min_by_key(parts).or(last.current),
        target: Some(inputs.desired.version.clone()),
        feature: last.feature,
    }
}

fn storage(inputs: &Inputs) -> StorageStatus {
    let volumes = inputs.observed.volumes.known();
    let capacities = volumes.into_iter().flat_map(|volumes| volumes.values());
    let smallest = capacities.filter_map(|volume| volume.capacity_bytes).min();
    let operation = inputs.record.operation.as_ref().map(|it| &it.kind);
    StorageStatus {
        requested: Some(inputs.resource.spec.storage.size.clone()),
        capacity: smallest.map(show_bytes),
        resizing: matches!(operation, Some(OperationKind::ExpandVolumes(_))) || is_resizing(inputs),
    }
}

fn is_resizing(inputs: &Inputs) -> bool {
    conditions::noted(inputs, &[Reason::Resizing]).is_some()
}

/// Returns the certificates in use and their expiry. A missing `peer` entry records that peer TLS
/// is off, which cannot be changed later.
fn certificates(uses: &BTreeMap<Use, UseView>) -> CertificatesStatus {
    let row = |of: Use| {
        let view = uses.get(&of)?;
        let at = |seconds: Option<i64>| seconds.map(|seconds| UnixMs(seconds * 1000));
        let expiry = view.expiry();
        Some(CertificateStatus {
            not_after: at(expiry.leaf_s),
            ca_not_after: at(expiry.authority_s),
            serials: view.serials(),
            plaintext: view.plaintext,
        })
    };
    let phases = uses.values().filter_map(|view| view.managed.as_ref());
    let phase = phases.map(|facts| facts.phase).max();
    CertificatesStatus {
        peer: row(Use::Peer),
        client: row(Use::Client),
        phase: phase.map(|phase| phase.label().to_owned()),
    }
}

/// Returns the one-word phase for display. No decision depends on it.
fn phase(facts: &Facts, inputs: &Inputs, stalled: bool) -> &'static str {
    let asleep = conditions::noted(inputs, &[Reason::Hibernated]).is_some();
    let exists = inputs.record.is_bootstrapped();
    let operation = inputs.record.operation.as_ref();
    let stops_pods =
        operation.is_some_and(|operation| matches!(operation.kind, OperationKind::Hibernate(_)));
    match quorum_state(facts, inputs) {
        _ if inputs.observed.object.deleting => "Deleting",
        _ if asleep => "Hibernated",
        _ if inputs.desired.paused => "Paused",
        _ if inputs.record.copies.is_some() && stalled => "Stalled",
        _ if inputs.record.recovery.is_some() || inputs.record.copies.is_some() => "Recovering",
        Truth::False if exists => "QuorumLost",
        Truth::Unknown if exists && !stops_pods => "Unknown",
        _ if exists && room::shortage(facts, inputs).is_some() => "NoSpace",
        _ if restore::is_standby(inputs) => "Standby",
        _ if stalled => "Stalled",
        _ if inputs.record.cluster_uuid.is_none() => "Pending",
        _ if !exists => restore::activity(inputs).name(),
        _ => match operation.map(|operation| &operation.kind) {
            Some(OperationKind::ScaleUp(_) | OperationKind::ScaleDown(_)) => "Scaling",
            Some(OperationKind::Replace(replace)) if is_move(replace) => "Updating",
            Some(OperationKind::Replace(_)) => "Repairing",
            Some(OperationKind::Hibernate(_)) if inputs.desired.hibernate => "Hibernating",
            Some(OperationKind::Hibernate(_)) => "Waking",
            Some(OperationKind::Update(_)) => "Updating",
            Some(OperationKind::ExpandVolumes(_)) => "Expanding",
            None if facts.voters_in_range() != inputs.desired.replicas => "Scaling",
            None if is_resizing(inputs) => "Expanding",
            None => "Running",
        },
    }
}

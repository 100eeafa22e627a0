//! Builds the status of a keyspace from what a pass has read and decided.

use super::credentials::followed;
use super::placement::recorded;
use super::plan::{Plan, Problem, Reason};
use super::{Observed, credentials_name, placed};
use crate::condition::{Truth, Type};
use crate::crd::{ConditionStatus, KvKeyspace, KvKeyspaceStatus, PartitionStatus};
use crate::ids::UnixMs;
use crate::message::{CONDITION_LENGTH_MAX, shorten};
use crate::quantity::show_bytes;

/// Returns the status, and the reason of its condition `Ready`.
pub fn status(
    keyspace: &KvKeyspace,
    observed: &Observed,
    plan: &Plan,
    now: UnixMs,
) -> (KvKeyspaceStatus, Reason) {
    let before = keyspace.status.clone().unwrap_or_default();
    let places = placed(keyspace, observed);
    let (reason, message) = summary(keyspace, plan, &places, observed);
    let message = shorten(&message, CONDITION_LENGTH_MAX);
    let api_server_flags = api_server_flags(keyspace, &places);
    let partitions = match reason {
        // An invalid spec may omit partitions that exist, so keep those in the status.
        Reason::InvalidSpec => before.partitions.clone(),
        _ => places,
    };
    let condition = |(type_, holds): (Type, bool)| {
        let status = if holds { Truth::True } else { Truth::False };
        let mut earlier = before.conditions.iter();
        let same = earlier.find(|it| it.is(type_, status));
        ConditionStatus {
            type_: type_.name().to_owned(),
            status: status.name().to_owned(),
            reason: reason.name().to_owned(),
            message: match holds || type_ == Type::Ready {
                true => message.clone(),
                false => String::new(),
            },
            last_transition_time: same.map_or(now, |condition| condition.last_transition_time),
            observed_generation: keyspace.metadata.generation,
        }
    };
    let conditions = [
        (
            Type::Ready,
            reason == Reason::Ready || reason == Reason::Moving && !keyspace.spec.suspend,
        ),
        (
            Type::Moving,
            partitions.iter().any(|it| it.moving_to.is_some()),
        ),
        (
            Type::Reconciling,
            !reason.is_settled() && !reason.is_stalled(),
        ),
        (Type::Stalled, reason.is_stalled()),
    ];
    let clusters = partitions.iter().map(|it| &*it.cluster);
    let status = KvKeyspaceStatus {
        observed_generation: keyspace.metadata.generation,
        phase: Some(reason.name().to_owned()),
        clusters: Some(Vec::from_iter(clusters).join(",")),
        size: Some(show_bytes(partitions.iter().map(|it| it.used_bytes).sum())),
        partitions,
        api_server_flags,
        credentials: followed(keyspace, observed),
        conditions: conditions.map(condition).into(),
    };
    (status, reason)
}

/// The reason and message of a Warning event about a possibly unintended spec change.
pub type Warning = (&'static str, String);

/// Returns warnings about the partition-to-cluster assignments that are about to be recorded.
pub fn warnings(keyspace: &KvKeyspace, observed: &Observed) -> Vec<Warning> {
    let has_backup = |name: &str| {
        observed
            .cluster(name)
            .is_some_and(|it| it.archived.is_some())
    };
    let warning = |place: PartitionStatus| {
        let before = recorded(keyspace, &place.name).filter(|partition| partition.created);
        let name = &place.name;
        let home = &place.cluster;
        match (before, &place.moving_to) {
            (None, _) if keyspace.spec.adopt && observed.stored(home) == Ok(None) => Some((
                "NothingToAdopt",
                format!(
                    "spec.adopt is set, but KvCluster {home} has no keyspace of this name. Partition {name} starts empty."
                ),
            )),
            (Some(before), _)
                if before.cluster != *home && before.moving_to.as_ref() != Some(home) =>
            {
                Some((
                    "SwitchedToCopy",
                    format!(
                        "Partition {name} has switched to its copy in KvCluster {home}, which may lack later writes to {}.",
                        before.cluster
                    ),
                ))
            }
            (Some(before), Some(to))
                if before.moving_to.is_none() && has_backup(home) && !has_backup(to) =>
            {
                Some((
                    "NoBackup",
                    format!(
                        "KvCluster {to} has no backup, unlike {home}. Set its spec.backup, or cancel the move."
                    ),
                ))
            }
            _ => None,
        }
    };
    placed(keyspace, observed)
        .into_iter()
        .filter_map(warning)
        .collect()
}

/// Returns whether the current spec generation has already been applied once.
fn was_applied(keyspace: &KvKeyspace) -> bool {
    let applied = [
        Reason::Ready,
        Reason::Suspended,
        Reason::Moving,
        Reason::Restoring,
    ];
    let applied = applied.map(|it| Some(it.name()));
    keyspace.status.as_ref().is_some_and(|status| {
        status.observed_generation == keyspace.metadata.generation
            && applied.contains(&status.phase.as_deref())
    })
}

fn summary(
    keyspace: &KvKeyspace,
    plan: &Plan,
    places: &[PartitionStatus],
    observed: &Observed,
) -> (Reason, String) {
    // Sort problems by severity, so that a harmless one does not hide one that needs user action.
    let rank = |problem: &&Problem| {
        (
            !problem.reason.is_stalled(),
            problem.reason == Reason::Moving,
            problem.reason.is_at_rest(),
        )
    };
    if let Some(first) = plan.problems.iter().min_by_key(rank) {
        let others = plan.problems.iter().filter(|it| *it != first);
        let messages = std::iter::once(first)
            .chain(others)
            .map(|problem| &*problem.message);
        return (first.reason, Vec::from_iter(messages).join(" "));
    }
    let (reason, message) = if keyspace.metadata.deletion_timestamp.is_some() {
        (Reason::Deleting, "The keyspace is being deleted.")
    } else if let Some(message) = places.iter().find_map(|it| restoring(it, observed)) {
        return (Reason::Restoring, message);
    } else if let Some(message) = places.iter().find_map(|it| moving(it, observed)) {
        return (Reason::Moving, message);
    } else if !plan.steps.is_empty() && !was_applied(keyspace) {
        (Reason::Updating, "The spec is being applied.")
    } else if keyspace.spec.suspend {
        let message = "Clients are rejected while spec.suspend is true.";
        (Reason::Suspended, message)
    } else {
        let secret = credentials_name(keyspace);
        let is_deleting = |place: &&PartitionStatus| {
            observed
                .cluster(&place.cluster)
                .is_some_and(|home| home.is_deleting)
        };
        let warning = places.iter().find(is_deleting).map(|place| {
            format!(
                " KvCluster {} is being deleted, so move partition {}.",
                place.cluster, place.name
            )
        });
        let message = format!(
            "Clients can connect with the certificate in Secret {secret}.{}",
            warning.unwrap_or_default()
        );
        return (Reason::Ready, message);
    };
    (reason, message.to_owned())
}

fn restoring(place: &PartitionStatus, observed: &Observed) -> Option<String> {
    let stored = observed.stored(&place.cluster).ok()??;
    Some(format!(
        "Partition {} rejects its clients until its restore to revision {} has finished. If \
         `quorate keyspace restore` was interrupted, run it again.",
        place.name,
        stored.restoring.as_ref()?.revision
    ))
}

fn moving(place: &PartitionStatus, observed: &Observed) -> Option<String> {
    let name = &place.name;
    let from = &place.cluster;
    let to = place.moving_to.as_ref()?;
    let copied = observed
        .stored(to)
        .ok()
        .flatten()
        .map_or(0, |keyspace| keyspace.used_bytes);
    let percent = (100 * copied / place.used_bytes.max(1)).min(100);
    Some(format!(
        "Partition {name} is moving from {from} to {to}, and {percent}% of it is copied."
    ))
}

/// Returns the `--etcd-servers*` flags for kube-apiserver, or none if the keyspace is routed by
/// prefix. The first partition without `resources` stores all resources that are not listed.
fn api_server_flags(keyspace: &KvKeyspace, places: &[PartitionStatus]) -> Vec<String> {
    let specs = &keyspace.spec.partitions;
    if specs.iter().any(|it| !it.prefixes.is_empty()) {
        return Vec::new();
    }
    let main = specs
        .iter()
        .zip(places)
        .find(|(it, _)| it.resources.is_empty());
    let main = main.map(|(_, place)| format!("--etcd-servers={}", place.endpoint));
    let overrides = specs.iter().zip(places).flat_map(|(spec, place)| {
        let resources = spec.resources.iter();
        resources.map(|it| format!("{it}#{}", place.endpoint))
    });
    let overrides = Some(Vec::from_iter(overrides).join(",")).filter(|joined| !joined.is_empty());
    let overrides = overrides.map(|it| format!("--etcd-servers-overrides={it}"));
    main.into_iter().chain(overrides).collect()
}

//! Decides which cluster serves each partition, and which move is in progress.
//!
//! The result is written to the status. A partition is created or moved only after the status names
//! the cluster, so that a crash or a change of the spec never leaves a copy unaccounted for.

use std::collections::BTreeSet;

use quorate_api::keyspace::v1::{self as pb, Stage};

use super::Observed;
use super::moving::{has_arrived, move_id};
use super::plan::Reason;
use crate::crd::{KvKeyspace, PartitionSpec, PartitionStatus};
use crate::ids::UnixMs;

const FORMER_CLUSTERS_MAX: usize = 16;

/// Returns the clusters that the spec or the status of a keyspace names.
pub fn clusters_named(keyspace: &KvKeyspace) -> BTreeSet<String> {
    let wanted = keyspace.spec.partitions.iter().map(|it| &it.cluster);
    let recorded = keyspace.status.iter().flat_map(|it| &it.partitions);
    let recorded = recorded.flat_map(|place| {
        place
            .former_clusters
            .iter()
            .chain(&place.moving_to)
            .chain([&place.cluster])
    });
    wanted.chain(recorded).cloned().collect()
}

/// Returns whether a cluster has or receives a partition of a keyspace that is not being deleted.
pub fn uses(keyspace: &KvKeyspace, cluster: &str) -> bool {
    let places = keyspace
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.partitions);
    keyspace.metadata.deletion_timestamp.is_none() && occupant(places, cluster).is_some()
}

/// Returns whether the stored status already names the clusters of these partitions.
pub fn is_recorded(keyspace: &KvKeyspace, places: &[PartitionStatus]) -> bool {
    places.iter().all(|place| {
        let recorded = recorded(keyspace, &place.name);
        recorded.is_some_and(|partition| {
            partition.cluster == place.cluster && partition.moving_to == place.moving_to
        })
    })
}

pub(super) fn recorded<'a>(keyspace: &'a KvKeyspace, name: &str) -> Option<&'a PartitionStatus> {
    let mut all = keyspace.status.iter().flat_map(|it| &it.partitions);
    all.find(|it| it.name == name)
}

/// Returns the partition that is in a cluster or is moving to it.
pub(super) fn occupant<'a>(
    places: &'a [PartitionStatus],
    cluster: &str,
) -> Option<&'a PartitionStatus> {
    let is_in = |place: &&PartitionStatus| {
        place.created && place.cluster == cluster || place.moving_to.as_deref() == Some(cluster)
    };
    places.iter().find(is_in)
}

pub(super) fn id_of(place: &PartitionStatus) -> u64 {
    let id = place
        .move_id
        .as_deref()
        .map(|it| u64::from_str_radix(it, 16));
    id.and_then(Result::ok).unwrap_or_default()
}

/// Returns the status of each partition in the spec. Unreadable values keep their previous value.
pub fn placed(keyspace: &KvKeyspace, observed: &Observed) -> Vec<PartitionStatus> {
    let specs = &keyspace.spec.partitions;
    let mut places = Vec::from_iter(specs.iter().map(|it| located(keyspace, it, observed)));
    for (index, spec) in specs.iter().enumerate() {
        let place = &places[index];
        let may_move = place.created
            && place.moving_to.is_none()
            && keyspace.metadata.deletion_timestamp.is_none()
            && occupant(&places, &spec.cluster).is_none()
            && observed
                .cluster(&spec.cluster)
                .is_some_and(|it| !it.is_deleting);
        let source = observed.owned(keyspace, &place.cluster);
        let source = source.filter(|it| may_move && it.stage() == Stage::Active);
        if let Some(id) = source
            .and_then(|keyspace| id_between(observed, &place.cluster, keyspace, &spec.cluster))
            && observed
                .stored(&spec.cluster)
                .is_ok_and(|stored| stored.is_none_or(|copy| copy.move_id == id))
        {
            start_move(&mut places[index], &spec.cluster, id);
        }
    }
    places
}

fn start_move(place: &mut PartitionStatus, target: &str, id: u64) {
    place.moving_to = Some(target.to_owned());
    place.move_id = Some(format!("{id:x}"));
}

fn id_between(observed: &Observed, from: &str, source: &pb::Keyspace, to: &str) -> Option<u64> {
    let id = |name| Some(observed.cluster(name)?.listed.known()?.cluster_id);
    Some(move_id(id(from)?, source, id(to)?))
}

fn located(keyspace: &KvKeyspace, spec: &PartitionSpec, observed: &Observed) -> PartitionStatus {
    let mut place = recorded(keyspace, &spec.name)
        .cloned()
        .unwrap_or_else(|| PartitionStatus {
            name: spec.name.clone(),
            cluster: spec.cluster.clone(),
            ..PartitionStatus::default()
        });
    let is_own = |copy: &&pb::Keyspace| name_of(copy) == Some(&spec.name);
    let is_empty = observed.is_missing(&place.cluster)
        || observed
            .cluster(&place.cluster)
            .is_some_and(|it| !it.exists)
        || observed.stored(&place.cluster).is_ok()
            && observed
                .owned(keyspace, &place.cluster)
                .filter(is_own)
                .is_none();
    if !place.created && is_empty {
        place.cluster.clone_from(&spec.cluster);
    }
    follow_move(keyspace, spec, observed, &mut place);
    follow_restore(keyspace, spec, observed, &mut place);
    let stored = observed.owned(keyspace, &place.cluster).filter(is_own);
    if let Some(stored) =
        stored.filter(|keyspace| matches!(keyspace.stage(), Stage::Active | Stage::Frozen))
    {
        place.created = true;
        place.keys = stored.keys;
        place.used_bytes = stored.used_bytes;
    }
    place.endpoint = observed.endpoints(keyspace, spec, &place.cluster).join(",");
    place
}

/// Returns the active copy of this partition in the cluster that the spec names, if there is one.
pub(super) fn restored_copy<'a>(
    keyspace: &KvKeyspace,
    spec: &PartitionSpec,
    observed: &'a Observed,
) -> Option<&'a pb::Keyspace> {
    let copy = observed.owned(keyspace, &spec.cluster)?;
    (copy.stage() == Stage::Active && name_of(copy) == Some(&spec.name)).then_some(copy)
}

/// Assigns a partition to its restored copy in another cluster, once its recorded cluster is known
/// not to serve it. A cluster that is only unreachable may still accept writes.
fn follow_restore(
    keyspace: &KvKeyspace,
    spec: &PartitionSpec,
    observed: &Observed,
    place: &mut PartitionStatus,
) {
    let has_stopped = match observed.stored(&place.cluster) {
        Ok(stored) => {
            stored.is_none_or(|keyspace| matches!(keyspace.stage(), Stage::Moved | Stage::Filling))
        }
        Err(_) if observed.is_missing(&place.cluster) => {
            !observed.abandoned.contains(&place.cluster)
        }
        Err(problem) => problem.reason == Reason::Hibernated,
    };
    let is_wanted = keyspace.spec.adopt && place.created && place.cluster != spec.cluster;
    if is_wanted && has_stopped && restored_copy(keyspace, spec, observed).is_some() {
        let target = place.moving_to.take();
        place.move_id = None;
        target.into_iter().for_each(|it| leave(place, it));
        arrive(place, &spec.cluster, observed);
    }
}

fn arrive(place: &mut PartitionStatus, cluster: &str, observed: &Observed) {
    let from = std::mem::replace(&mut place.cluster, cluster.to_owned());
    place.move_time = Some(UnixMs(observed.now_ms));
    leave(place, from);
}

fn leave(place: &mut PartitionStatus, cluster: String) {
    let former = &mut place.former_clusters;
    former.retain(|it| *it != cluster);
    former.insert(0, cluster);
    former.retain(|it| *it != place.cluster);
    former.truncate(FORMER_CLUSTERS_MAX);
}

/// Clears the move from the partition's status once it has completed or was canceled.
fn follow_move(
    keyspace: &KvKeyspace,
    spec: &PartitionSpec,
    observed: &Observed,
    place: &mut PartitionStatus,
) {
    let Some(to) = place.moving_to.clone() else {
        return;
    };
    let target = observed.stored(&to);
    let id = id_of(place);
    if matches!(target, Ok(Some(it)) if has_arrived(it, id)) {
        arrive(place, &to, observed);
    } else {
        let is_wanted = to == spec.cluster && keyspace.metadata.deletion_timestamp.is_none();
        let is_served =
            matches!(observed.stored(&place.cluster), Ok(Some(it)) if it.stage() == Stage::Active);
        let has_no_copy = observed.is_missing(&to)
            || observed.cluster(&to).is_some_and(|it| it.is_deleting)
            || target.is_ok_and(|stored| stored.is_none_or(|copy| copy.move_id != id));
        if is_wanted || !is_served || !has_no_copy {
            return;
        }
    }
    place.moving_to = None;
    place.move_id = None;
}

/// Reconstructs the status of the partitions from all clusters, for a platform that stores none.
pub fn rediscovered(observed: &Observed) -> Vec<PartitionStatus> {
    let rows = observed
        .homes
        .keys()
        .filter_map(|cluster| Some((cluster, observed.stored(cluster).ok()??)));
    let rows = Vec::from_iter(rows);
    let find = |name: &String| {
        let is_named =
            |row: &pb::Keyspace| row.stage() != Stage::Filling && name_of(row) == Some(name);
        let copies = Vec::from_iter(rows.iter().filter(|(_, row)| is_named(row)));
        // A move raises the revision, so the latest copy has the highest `created_revision`.
        let (home, source) = **copies.iter().max_by_key(|(_, row)| row.created_revision)?;
        let former = copies
            .iter()
            .map(|(cluster, _)| *cluster)
            .filter(|cluster| *cluster != home);
        let mut place = PartitionStatus {
            name: name.clone(),
            cluster: home.clone(),
            created: true,
            former_clusters: former.cloned().collect(),
            ..PartitionStatus::default()
        };
        for (cluster, row) in rows.iter().filter(|(_, row)| row.stage() == Stage::Filling) {
            if id_between(observed, home, source, cluster) == Some(row.move_id) {
                start_move(&mut place, cluster, row.move_id);
            }
        }
        Some(place)
    };
    // Include stored partitions that the spec omits, so that validation rejects that spec.
    let names = BTreeSet::from_iter(rows.iter().filter_map(|(_, row)| name_of(row)));
    names.into_iter().filter_map(find).collect()
}

pub(super) fn name_of(row: &pb::Keyspace) -> Option<&String> {
    let routes = row.routes.as_ref().or(row.next_routes.as_ref());
    routes.map(|it| &it.partition)
}

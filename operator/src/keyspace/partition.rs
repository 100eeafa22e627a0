//! Decides the calls that create, update and move one partition.

use kube::ResourceExt as _;
use quorate_api::keyspace::v1::{self as pb, Stage};

use super::Observed;
use super::credentials::{followed, is_loaded, issuers_in_use};
use super::moving::{Order, is_complete};
use super::placement::{id_of, is_recorded, name_of, occupant, restored_copy};
use super::plan::{Call, Decision, Problem, Reason, problem};
use crate::crd::{KvKeyspace, PartitionSpec, PartitionStatus};
use crate::ids::UnixMs;

/// The time allowed for every node to learn the new endpoints of a Service, in milliseconds.
const REDIRECT_MS: i64 = 60_000;

/// One partition of a keyspace, with the spec and observed state needed to plan its changes.
pub(super) struct Partition<'a> {
    pub keyspace: &'a KvKeyspace,
    pub observed: &'a Observed,
    /// The status of every partition of the keyspace, including the cluster that serves it.
    pub places: &'a [PartitionStatus],
    pub spec: &'a PartitionSpec,
    pub place: &'a PartitionStatus,
}

impl<'a> Partition<'a> {
    /// Returns the keyspace in the partition's cluster, unless a move is still copying it there.
    pub fn served(&self) -> Option<&'a pb::Keyspace> {
        let stored = self.observed.stored(&self.place.cluster).ok()??;
        (stored.stage() != Stage::Filling).then_some(stored)
    }

    /// Returns whether the stored status already names this partition's current and target cluster.
    fn is_recorded(&self) -> bool {
        is_recorded(self.keyspace, std::slice::from_ref(self.place))
    }

    fn check_pool(&self, name: &str) -> Result<(), Problem> {
        let Some(cluster) = self.observed.cluster(name) else {
            return Ok(());
        };
        let homes = self
            .places
            .iter()
            .filter_map(|it| self.observed.cluster(&it.cluster));
        let pool = homes.filter_map(|it| it.authority.as_deref()).next();
        let field = "spec.tls.client.authoritySecretName";
        let message = match (cluster.authority.as_deref(), pool) {
            (Some(own), Some(pool)) if own == pool => return Ok(()),
            (_, Some(pool)) => format!(
                "KvCluster {name} does not share the client CA of the other clusters. Set its \
                 {field} to {pool}."
            ),
            (_, None) => {
                format!("KvCluster {name} cannot serve a KvKeyspace until it sets {field}.")
            }
        };
        problem(Reason::ClusterNotInPool, message)
    }

    /// Returns the call that creates the partition or updates its settings and routing table.
    pub fn ensure(&self, settings: pb::Settings, mut routes: Option<pb::RouteChange>) -> Decision {
        let name = self.keyspace.name_any();
        let cluster = &self.place.cluster;
        self.check_pool(cluster)?;
        if !self.place.created {
            self.check_vacant(cluster)?;
        }
        let generation = match self.observed.stored(cluster)? {
            None if !self.place.created => {
                self.check_new()?;
                0
            }
            Some(stored) if stored.stage() == Stage::Active => {
                self.check_adopted(stored)?;
                if stored.settings.as_ref() != Some(&settings) {
                    // The routing table may be rejected, so update the settings without it first.
                    routes = None;
                } else if routes.is_none() {
                    return Ok(None);
                }
                stored.generation
            }
            Some(_) if self.place.moving_to.is_some() => return Ok(None),
            Some(_) if !self.place.created => {
                let message = format!(
                    "KvCluster {cluster} has a copy of keyspace {name} that belongs to a move. Wait \
                     until it is removed, or choose another cluster."
                );
                return problem(Reason::ClusterOccupied, message);
            }
            _ => {
                let message = format!(
                    "KvCluster {cluster} no longer has a usable copy of partition {}. Restore that \
                     cluster from a backup. To use a copy in another cluster, name that cluster \
                     in the partition, and set spec.adopt to true. To start empty, delete this \
                     KvKeyspace with spec.whenDeleted Retain, and create it again with spec.adopt.",
                    self.spec.name
                );
                return problem(Reason::PartitionLost, message);
            }
        };
        if generation == 0 && !self.is_recorded() {
            return problem(Reason::Updating, "The spec is being applied.".to_owned());
        }
        let request = pb::SetRequest {
            name,
            generation,
            settings: Some(settings),
            routes,
        };
        Ok(Some(Call::Set(cluster.clone(), request)))
    }

    pub fn check_space(&self) -> Decision {
        let Some(full) = self.served().filter(|it| !it.full_reason.is_empty()) else {
            return Ok(None);
        };
        let partition = &self.spec.name;
        let cluster = &self.place.cluster;
        let why = &full.full_reason;
        problem(
            Reason::Full,
            format!("Partition {partition} in KvCluster {cluster} rejects writes, because {why}."),
        )
    }

    fn check_vacant(&self, cluster: &str) -> Result<(), Problem> {
        let Some(other) =
            occupant(self.places, cluster).filter(|place| place.name != self.spec.name)
        else {
            return Ok(());
        };
        let message = format!(
            "Partition {} waits until partition {} has left KvCluster {cluster}. To swap two \
             partitions, move one of them to a third cluster first.",
            self.spec.name, other.name
        );
        problem(Reason::ClusterOccupied, message)
    }

    /// Checks that no other cluster already has this partition, before an empty one is created.
    fn check_new(&self) -> Result<(), Problem> {
        let partition = &self.spec.name;
        let home = &self.place.cluster;
        if self.observed.cluster(home).is_some_and(|it| it.is_deleting) {
            return problem(
                Reason::ClusterNotFound,
                format!("KvCluster {home} is being deleted."),
            );
        }
        let is_other = |name: &&String| {
            let is_new = self.observed.cluster(name).is_some_and(|it| !it.exists);
            !is_new
                && !self.observed.is_missing(name)
                && !self.places.iter().any(|it| it.cluster == **name)
        };
        for cluster in self.observed.homes.keys().filter(is_other) {
            let stored = self
                .observed
                .required(cluster)?
                .filter(|keyspace| keyspace.stage() != Stage::Moved);
            if stored
                .and_then(|it| it.routes.as_ref())
                .is_some_and(|routes| routes.partition == *partition)
            {
                let message = format!(
                    "KvCluster {cluster} already has partition {partition} of a keyspace with this \
                     name. To take over its keys, set the partition's cluster to {cluster} and \
                     spec.adopt to true. To start empty, choose another name."
                );
                return problem(Reason::AdoptionRequired, message);
            }
        }
        Ok(())
    }

    fn check_adopted(&self, stored: &pb::Keyspace) -> Result<(), Problem> {
        let name = &stored.name;
        let cluster = &self.place.cluster;
        let other = name_of(stored).filter(|it| **it != self.spec.name);
        let message = if let Some(other) = other {
            format!(
                "KvCluster {cluster} has the partition {other} of keyspace {name}. Use that name \
                 for the partition in this cluster, or choose another cluster."
            )
        } else if self.observed.owned(self.keyspace, cluster).is_none() && !self.keyspace.spec.adopt
        {
            format!(
                "KvCluster {cluster} already has a keyspace {name}, which this resource did not \
                 create. To take over its keys, set spec.adopt to true. To start empty, choose \
                 another name, or run `quorate keyspace remove {name} --delete-keys` as root."
            )
        } else {
            return Ok(());
        };
        problem(Reason::AdoptionRequired, message)
    }

    /// Continues or cancels the partition's move to another cluster, or explains why none starts.
    pub fn relocate(&self) -> Decision {
        let from = &self.place.cluster;
        let wanted = &self.spec.cluster;
        let Some(to) = &self.place.moving_to else {
            return match from == wanted || !self.place.created {
                true => Ok(None),
                false => self.explain_wait().map(|()| None),
            };
        };
        let is_wanted = to == wanted && self.keyspace.metadata.deletion_timestamp.is_none();
        self.observed.stored(from)?;
        self.observed.required(to)?;
        if is_wanted {
            self.check_pool(to)?;
        }
        // Copy no data until the tenant has a certificate that the target cluster accepts.
        let has_credentials = !self.observed.lacks_signer && self.observed.objects_due.is_empty();
        let is_copying = self.served().is_some_and(|it| it.stage() == Stage::Active);
        if !self.is_recorded() || is_wanted && is_copying && !has_credentials {
            return Ok(None);
        }
        if is_wanted && is_copying {
            self.check_trust(to)?;
        }
        let order = Order {
            name: self.keyspace.name_any(),
            id: id_of(self.place),
            is_wanted,
            endpoints: self
                .observed
                .cluster(to)
                .map(|it| it.endpoints.clone())
                .unwrap_or_default(),
            adopted_users: Vec::new(),
            allows_long_revisions: self
                .keyspace
                .annotations()
                .get(crate::crd::ANNOTATION_ALLOW_LONG_REVISIONS)
                .is_some_and(|value| value == "true"),
        };
        let from = from.clone();
        let to = to.clone();
        Ok(Some(Call::Move { from, to, order }))
    }

    /// Waits until clients have had time to load credentials that the target cluster accepts.
    fn check_trust(&self, target: &str) -> Result<(), Problem> {
        let grace_ms = self
            .observed
            .cluster(&self.place.cluster)
            .map_or(0, |cluster| cluster.grace_ms);
        let since = UnixMs(self.observed.now_ms.saturating_sub(grace_ms));
        let (Some(credentials), Some(cluster)) = (
            followed(self.keyspace, self.observed),
            self.observed.cluster(target),
        ) else {
            return Ok(());
        };
        if issuers_in_use(&credentials, since).all(|issuer| cluster.trusted.contains(issuer))
            && is_loaded(&credentials, &cluster.signer, since)
        {
            return Ok(());
        }
        let until = credentials
            .issuer_time
            .max(credentials.added_time)
            .unwrap_or(since)
            .plus(grace_ms);
        let message = format!(
            "The move to KvCluster {target} starts by {until}. Until then, clients may still use \
             credentials that do not work there."
        );
        problem(Reason::Moving, message)
    }

    fn explain_wait(&self) -> Result<(), Problem> {
        let name = self.keyspace.name_any();
        let cluster = &self.spec.cluster;
        self.check_vacant(cluster)?;
        let is_former = self
            .places
            .iter()
            .any(|it| it.former_clusters.contains(cluster));
        let message = match self.observed.required(cluster)? {
            None if self
                .observed
                .cluster(cluster)
                .is_some_and(|it| it.is_deleting) =>
            {
                let message =
                    format!("KvCluster {cluster} is being deleted. Choose another cluster.");
                return problem(Reason::ClusterNotFound, message);
            }
            None => return Ok(()),
            Some(_) if restored_copy(self.keyspace, self.spec, self.observed).is_some() => format!(
                "KvCluster {cluster} has a restored copy of partition {}. To switch to that copy, \
                 set spec.adopt to true, and hibernate or delete KvCluster {}. To move the current \
                 keys instead, run `quorate keyspace remove {name} --delete-keys` in {cluster} as root.",
                self.spec.name, self.place.cluster
            ),
            Some(copy) if is_former && copy.stage() == Stage::Moved => format!(
                "KvCluster {cluster} still has the copy that an earlier move has left. It is \
                 removed when its clients have left and the new cluster's backup holds that move."
            ),
            Some(_) => format!(
                "KvCluster {cluster} already has another keyspace {name}. Choose another cluster."
            ),
        };
        problem(Reason::ClusterOccupied, message)
    }

    /// Returns the copy of this keyspace that remains in a cluster after the partition moved away.
    pub fn left_in(&self, cluster: &str) -> Option<&'a pb::Keyspace> {
        let stored = self.observed.owned(self.keyspace, cluster)?;
        occupant(self.places, cluster).is_none().then_some(stored)
    }

    /// Whether the copy in a former cluster is still needed to redirect clients. If clients do not
    /// connect through a Service, it is needed until a partition is assigned to that cluster.
    fn redirects_clients(&self, cluster: &str) -> bool {
        match self
            .observed
            .cluster(cluster)
            .is_some_and(|it| it.endpoints.is_empty())
        {
            true => self
                .place
                .move_time
                .is_some_and(|it| self.observed.now_ms < it.0 + REDIRECT_MS),
            false => !self
                .keyspace
                .spec
                .partitions
                .iter()
                .any(|it| it.cluster == cluster),
        }
    }

    /// Deletes the partition's old copy in `cluster`, once the new cluster's backup covers the
    /// move. An old copy that a restore has reactivated is suspended instead, and never deleted.
    pub fn retire(&self, cluster: &str) -> Decision {
        let Some(copy) = self.left_in(cluster) else {
            return Ok(None);
        };
        let settings = copy.settings.clone().unwrap_or_default();
        match copy.stage() {
            Stage::Moved => {
                let archived = self
                    .observed
                    .cluster(&self.place.cluster)
                    .and_then(|it| it.archived);
                let is_safe = |home: &pb::Keyspace| {
                    // If the serving cluster was restored, its data can be older than this copy.
                    home.stage() == Stage::Active
                        && home.created_revision > copy.created_revision
                        && archived.is_none_or(|it| it >= home.created_revision)
                };
                let is_due = self.served().is_some_and(is_safe) && !self.redirects_clients(cluster);
                Ok(is_due.then(|| removal(cluster, copy)))
            }
            Stage::Filling if !is_complete(copy) => Ok(Some(removal(cluster, copy))),
            Stage::Active if !settings.suspended => {
                let suspended = pb::Settings {
                    suspended: true,
                    ..settings
                };
                Ok(Some(update(cluster, copy, suspended)))
            }
            _ => {
                let message = format!(
                    "KvCluster {cluster} has a second copy of partition {}, perhaps after a \
                     restore. It serves no clients. When you no longer need it, run `quorate \
                     keyspace remove {} --delete-keys` there as root.",
                    self.spec.name, copy.name
                );
                problem(Reason::DuplicatePartition, message)
            }
        }
    }
}

pub(super) fn removal(cluster: &str, stored: &pb::Keyspace) -> Call {
    let request = pb::RemoveRequest {
        name: stored.name.clone(),
        generation: stored.generation,
        delete_keys: true,
    };
    Call::Remove(cluster.to_owned(), request)
}

pub(super) fn update(cluster: &str, stored: &pb::Keyspace, settings: pb::Settings) -> Call {
    let request = pb::SetRequest {
        name: stored.name.clone(),
        generation: stored.generation,
        settings: Some(settings),
        routes: None,
    };
    Call::Set(cluster.to_owned(), request)
}

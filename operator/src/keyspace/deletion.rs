//! Decides the calls that release a partition when its resource is deleted.

use quorate_api::keyspace::v1::{self as pb, Stage};

use super::partition::{Partition, removal, update};
use super::plan::{Call, Decision, Reason, problem};
use crate::crd::RetentionPolicy;

impl Partition<'_> {
    /// Ends any move, then deletes the partition in each cluster or revokes the tenant's access.
    pub(super) fn release(&self) -> Vec<Decision> {
        let home = &self.place.cluster;
        if let Some(to) = &self.place.moving_to
            && !self.is_gone(home)
            && !self.is_gone(to)
        {
            let waiting = || problem(Reason::Deleting, "The move is being ended.".to_owned());
            return vec![
                self.relocate()
                    .and_then(|call| call.map_or_else(waiting, |it| Ok(Some(it)))),
            ];
        }
        let current = [home].into_iter().chain(&self.place.moving_to);
        let current = current.filter(|it| !self.is_gone(it)).map(|cluster| {
            self.observed.stored(cluster)?;
            let owned = self.observed.owned(self.keyspace, cluster);
            Ok(owned.and_then(|it| self.release_copy(cluster, it)))
        });
        let former = self
            .place
            .former_clusters
            .iter()
            .map(|cluster| match self.left_in(cluster) {
                Some(copy) if copy.stage() == Stage::Active => Ok(Some(revocation(cluster, copy))),
                Some(copy) if copy.stage() == Stage::Moved => {
                    Ok(self.release_copy(cluster, copy).or(self.retire(cluster)?))
                }
                Some(copy) if copy.stage() == Stage::Filling => {
                    Ok(self.release_copy(cluster, copy))
                }
                _ => Ok(None),
            });
        current.chain(former).collect()
    }

    /// Whether a cluster does not respond and never will. When a namespace is deleted, the members
    /// stop before the partition can be released.
    fn is_gone(&self, name: &str) -> bool {
        let cluster = self.observed.cluster(name);
        let never_returns = cluster
            .is_some_and(|cluster| cluster.is_deleting || !(cluster.exists || self.place.created));
        self.observed.is_missing(name) || never_returns && self.observed.stored(name).is_err()
    }

    fn release_copy(&self, cluster: &str, stored: &pb::Keyspace) -> Option<Call> {
        match self.keyspace.spec.when_deleted {
            RetentionPolicy::Delete => Some(removal(cluster, stored)),
            // A partition that has moved away is immutable here and serves no clients.
            RetentionPolicy::Retain if stored.stage() == Stage::Moved => None,
            RetentionPolicy::Retain => Some(revocation(cluster, stored)),
        }
    }
}

fn revocation(cluster: &str, stored: &pb::Keyspace) -> Call {
    let settings = pb::Settings {
        clients: Vec::new(),
        ..stored.settings.clone().unwrap_or_default()
    };
    update(cluster, stored, settings)
}

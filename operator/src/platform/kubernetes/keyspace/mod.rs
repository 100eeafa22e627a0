//! One pass over a `KvKeyspace`: read, plan, apply the steps, and publish the status.
//!
//! `home.rs` reads the cluster of a partition, and `objects.rs` compares and writes the
//! Services and Secrets. Nothing is kept between passes, so a keyspace holds no connection.
//!
//! Must not know: the planner's rules, the queue.

mod home;
mod objects;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use self::objects::Objects;
use super::access::call;
use super::apply::{merge, post};
use super::names::PodAddresses;
use super::{Clock, Error, Kubernetes};
use crate::crd::{FINALIZER, KvCluster, KvKeyspace, KvKeyspaceStatus};
use crate::keyspace::{Observed, Problem, Reason, Step, clusters_named, plan, status};
use crate::plan::Requeue;
use crate::platform::keyspaces::{self, Contact};
use crate::seen::Seen;
use crate::validate::SettingsCheck;

/// The keyspaces of one namespace.
pub struct Keyspaces {
    pub client: Client,
    pub namespace: String,
    /// The DNS domain of clusters whose spec names none.
    pub domain: Option<String>,
    pub settings: SettingsCheck,
    pub clock: Clock,
}

pub struct Pass {
    /// The resource with the status that it had before the pass.
    pub keyspace: KvKeyspace,
    pub status: KvKeyspaceStatus,
    pub reason: Reason,
    pub steps: Vec<(Step, Result<(), Error>)>,
}

impl Pass {
    pub fn requeue(&self) -> Requeue {
        let has_moved =
            |(step, outcome): &(Step, Result<(), Error>)| step.is_move() && outcome.is_ok();
        match self.reason {
            _ if self.steps.iter().any(has_moved) => Requeue::Now,
            Reason::Ready | Reason::Suspended => Requeue::Idle,
            Reason::Updating | Reason::Moving | Reason::Deleting | Reason::Unreachable => {
                Requeue::Soon
            }
            _ => Requeue::Refused,
        }
    }
}

impl Keyspaces {
    fn api(&self) -> Api<KvKeyspace> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns `None` if the resource no longer exists.
    pub async fn reconcile(&self, name: &str) -> Result<Option<Pass>, Error> {
        let doing = format!("KvKeyspace {}/{name} cannot be read", self.namespace);
        let Some(mut keyspace) = call(&doing, self.api().get_opt(name)).await? else {
            return Ok(None);
        };
        let names = self.clusters_to_read(&keyspace).await?;
        let read = join_all(names.iter().map(|it| self.read_home(name, it))).await;
        let (mut observed, mut clusters) = (Observed::default(), BTreeMap::new());
        for (name, (home, connected)) in names.into_iter().zip(read) {
            clusters.extend(connected.map(|it| (name.clone(), it)));
            observed.homes.insert(name, home);
        }
        observed.now_ms = self.clock.now().0;
        let objects = self
            .compare_objects(&keyspace, &observed, &clusters)
            .await?;
        (observed.objects_due, observed.lacks_signer) = (objects.due(), objects.lacks_signer);
        observed.orphans =
            objects.are_orphaned || keyspace.finalizers().iter().any(|it| it == "orphan");
        let contacts = clusters.into_iter().map(|(name, it)| (name, it.contact));
        let mut contacts = BTreeMap::from_iter(contacts);
        let mut plan = plan(&keyspace, &observed);
        let mut steps = Vec::new();
        for step in &plan.steps {
            let done = self.apply(&mut keyspace, (&mut contacts, &objects), step);
            steps.push((step.clone(), done.await));
        }
        for (step, outcome) in &steps {
            match outcome {
                Ok(()) if *step == Step::DropFinalizer => return Ok(None),
                // The next pass reads what has changed.
                Ok(()) | Err(Error::Conflict(_)) => {}
                Err(Error::NotYet(why)) => plan.problems.push(Problem {
                    reason: Reason::Moving,
                    message: format!("{why}."),
                }),
                Err(error) => plan.problems.push(Problem {
                    reason: Reason::StepFailed,
                    message: format!("{error}. It is retried automatically."),
                }),
            }
        }
        let (status, reason) = status(&keyspace, (&observed, &plan), self.clock.now());
        self.publish(&keyspace, &status).await?;
        Ok(Some(Pass {
            keyspace,
            status,
            reason,
            steps,
        }))
    }

    /// Before a partition is created, every cluster of the pool must show that it lacks it.
    async fn clusters_to_read(&self, keyspace: &KvKeyspace) -> Result<BTreeSet<String>, Error> {
        let mut names = clusters_named(keyspace);
        let recorded = keyspace.status.iter().flat_map(|it| &it.partitions);
        let is_complete =
            recorded.filter(|it| it.created).count() >= keyspace.spec.partitions.len();
        if is_complete || keyspace.metadata.deletion_timestamp.is_some() {
            return Ok(names);
        }
        let api: Api<KvCluster> = Api::namespaced(self.client.clone(), &self.namespace);
        let params = ListParams::default();
        let all = call("the KvClusters cannot be listed", api.list(&params)).await?;
        let pool_of = |it: &KvCluster| it.spec.tls.client.authority_secret_name.clone();
        let named = all.iter().filter(|it| names.contains(&it.name_any()));
        let pools = BTreeSet::from_iter(named.filter_map(pool_of));
        let in_pool = all
            .iter()
            .filter(|it| pool_of(it).is_some_and(|it| pools.contains(&it)));
        names.extend(in_pool.map(KvCluster::name_any));
        Ok(names)
    }

    async fn apply(
        &self,
        keyspace: &mut KvKeyspace,
        (contacts, objects): (&mut BTreeMap<String, Contact<PodAddresses>>, &Objects),
        step: &Step,
    ) -> Result<(), Error> {
        match step {
            Step::AddFinalizer => self.finalize(keyspace, true).await,
            Step::DropFinalizer => self.finalize(keyspace, false).await,
            Step::Call(call) => Ok(keyspaces::apply(contacts, call).await?),
            Step::EnsureObject(id) => self.ensure_object(keyspace, objects, id).await,
        }
    }

    async fn finalize(&self, keyspace: &mut KvKeyspace, is_wanted: bool) -> Result<(), Error> {
        let mut finalizers = keyspace.finalizers().to_vec();
        finalizers.retain(|it| it != FINALIZER);
        finalizers.extend(is_wanted.then(|| FINALIZER.to_owned()));
        let change = json!({"metadata": {
            "uid": keyspace.metadata.uid,
            "resourceVersion": keyspace.metadata.resource_version,
            "finalizers": finalizers,
        }});
        // The response is not decoded, because the last finalizer takes the resource with it.
        let api: Api<kube::core::PartialObjectMeta<KvKeyspace>> =
            Api::namespaced(self.client.clone(), &self.namespace);
        let doing = "the finalizer cannot be written";
        keyspace.metadata = merge(&api, &keyspace.name_any(), &change, doing)
            .await?
            .metadata;
        Ok(())
    }

    async fn publish(&self, keyspace: &KvKeyspace, status: &KvKeyspaceStatus) -> Result<(), Error> {
        if keyspace.status.as_ref() == Some(status) {
            return Ok(());
        }
        let mut updated = keyspace.clone();
        updated.status = Some(status.clone());
        updated.metadata.managed_fields = None;
        let (api, name, params) = (self.api(), keyspace.name_any(), post());
        let write = api.replace_status(&name, &params, &updated);
        call("the status cannot be written", write).await.map(drop)
    }
}

impl Kubernetes {
    /// Returns the KvKeyspaces that keep a cluster from being deleted. Other clusters have none.
    pub(super) async fn blocking_keyspaces(&self, cluster: &KvCluster) -> Seen<Vec<String>> {
        let is_in_pool = cluster.spec.tls.client.authority_secret_name.is_some();
        if cluster.metadata.deletion_timestamp.is_none() || !is_in_pool {
            return Seen::Known(Vec::new());
        }
        let api: Api<KvKeyspace> = Api::namespaced(self.client.clone(), &self.namespace);
        let params = ListParams::default();
        let all = match call("the KvKeyspaces cannot be listed", api.list(&params)).await {
            Ok(list) => list.items,
            // The CRD is not installed.
            Err(Error::Conflict(_)) => Vec::new(),
            Err(error) => return Seen::Unknown(error.to_string()),
        };
        let blocks = |keyspace: &&KvKeyspace| {
            let wanted = keyspace.spec.partitions.iter().map(|it| &it.cluster);
            let places = keyspace.status.iter().flat_map(|it| &it.partitions);
            let used = places.flat_map(|it| it.moving_to.iter().chain([&it.cluster]));
            keyspace.metadata.deletion_timestamp.is_none()
                && wanted.chain(used).any(|it| *it == self.name)
        };
        Seen::Known(all.iter().filter(blocks).map(|it| it.name_any()).collect())
    }
}

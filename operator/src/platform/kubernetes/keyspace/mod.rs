//! The Kubernetes side of a pass over a `KvKeyspace`.
//!
//! `home.rs` reads the cluster of a partition, and `objects.rs` compares and writes the Services
//! and Secrets. `turns.rs` limits the moves, `strays.rs` revokes revived tenants, and `tenants.rs`
//! finds the keyspaces of a cluster. A keyspace holds no connection between passes.
//!
//! Must not know: the planner's rules, the queue.

mod home;
mod objects;
mod strays;
mod tenants;
mod turns;

pub(super) use strays::Revocations;
pub use turns::Turns;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use quorate_api::keyspace::v1::Stage;

use self::objects::Objects;
use super::access::call;
use super::apply::{merge, post};
use super::names::PodAddresses;
use super::record::finalizer_patch;
use super::{Clock, Error};
use crate::crd::{KvCluster, KvKeyspace, KvKeyspaceStatus};
use crate::ids::UnixMs;
use crate::keyspace::{Call, Observed, Step, clusters_named};
use crate::platform::keyspace_pass::{self, Applied, Host, Pass};
use crate::platform::keyspaces::{self, Contact};
use crate::validate::SettingsCheck;

pub struct Keyspaces {
    pub client: Client,
    pub namespace: String,
    pub settings: SettingsCheck,
    pub clock: Clock,
    pub turns: Turns,
}

/// The state that a keyspace's reconcile pass has read, and that its steps need.
struct Reading<'a> {
    keyspaces: &'a Keyspaces,
    contacts: BTreeMap<String, Contact<PodAddresses>>,
    objects: Objects,
    observed: Observed,
}

impl Host for Reading<'_> {
    async fn observe(&mut self, keyspace: &mut KvKeyspace) -> Result<Observed, Error> {
        let own = keyspace.name_any();
        let names = self.keyspaces.clusters_to_read(keyspace).await?;
        let read = join_all(names.iter().map(|it| self.keyspaces.read_home(&own, it))).await;
        let mut observed = Observed::default();
        let mut clusters = BTreeMap::new();
        for (name, (home, connected)) in names.into_iter().zip(read) {
            clusters.extend(connected.map(|it| (name.clone(), it)));
            observed.homes.insert(name, home);
        }
        for name in clusters_named(keyspace) {
            if keyspace.spec.adopt
                && observed.is_missing(&name)
                && self.keyspaces.has_pods(&name).await?
            {
                observed.abandoned.push(name);
            }
        }
        observed.now_ms = self.now().0;
        self.objects = self
            .keyspaces
            .compare_objects(keyspace, &observed, &clusters)
            .await?;
        self.objects.describe(keyspace, &mut observed);
        self.contacts = clusters
            .into_iter()
            .map(|(name, it)| (name, it.contact))
            .collect();
        self.observed = observed.clone();
        Ok(observed)
    }

    async fn apply(&mut self, keyspace: &mut KvKeyspace, step: &Step) -> Result<Applied, Error> {
        match step {
            Step::AddFinalizer => self.keyspaces.finalize(keyspace, true).await?,
            Step::DropFinalizer => self.keyspaces.finalize(keyspace, false).await?,
            Step::EnsureObject(id) => self.keyspaces.ensure_object(&self.objects, id).await?,
            Step::Call(call) => return self.call(keyspace, call).await,
        }
        Ok(Applied::Done)
    }

    async fn publish(
        &mut self,
        keyspace: &mut KvKeyspace,
        status: &KvKeyspaceStatus,
    ) -> Result<(), Error> {
        if keyspace.status.as_ref() == Some(status) {
            return Ok(());
        }
        let mut updated = keyspace.clone();
        updated.status = Some(status.clone());
        updated.metadata.managed_fields = None;
        let api = self.keyspaces.api();
        let name = keyspace.name_any();
        let params = post();
        let write = api.replace_status(&name, &params, &updated);
        *keyspace = call("the status cannot be written", write).await?;
        Ok(())
    }

    fn now(&self) -> UnixMs {
        self.keyspaces.clock.now()
    }
}

impl Reading<'_> {
    async fn call(&mut self, keyspace: &KvKeyspace, call: &Call) -> Result<Applied, Error> {
        // Limit concurrent moves, unless the move is canceled or its source is not serving.
        if let Call::Move { from, order, .. } = call
            && order.is_wanted
            && matches!(self.observed.stored(from), Ok(Some(it)) if it.stage() == Stage::Active)
        {
            let name = (self.keyspaces.namespace.clone(), keyspace.name_any());
            if !self.keyspaces.turns.take(&name, self.now()) {
                return Ok(Applied::Queued);
            }
            tokio::time::sleep(self.keyspaces.turns.delay(self.now())).await;
        }
        Ok(keyspaces::apply(&mut self.contacts, call).await?)
    }
}

impl Keyspaces {
    fn api(&self) -> Api<KvKeyspace> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns `None` if the resource no longer exists.
    pub async fn reconcile(&self, name: &str) -> Result<Option<Pass>, Error> {
        let doing = format!("KvKeyspace {}/{name} cannot be read", self.namespace);
        let Some(keyspace) = call(&doing, self.api().get_opt(name)).await? else {
            return Ok(None);
        };
        let mut reading = Reading {
            keyspaces: self,
            contacts: BTreeMap::new(),
            objects: Objects::default(),
            observed: Observed::default(),
        };
        keyspace_pass::reconcile(&mut reading, keyspace).await
    }

    /// Returns the clusters to read. Before a partition is created, these include the whole pool,
    /// to confirm that no cluster has it already.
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
        let pool_of = |cluster: &KvCluster| cluster.spec.tls.client.authority_secret_name.clone();
        let named = all.iter().filter(|it| names.contains(&it.name_any()));
        let pools = BTreeSet::from_iter(named.filter_map(pool_of));
        let in_pool = all
            .iter()
            .filter(|cluster| pool_of(cluster).is_some_and(|pool| pools.contains(&pool)));
        names.extend(in_pool.map(KvCluster::name_any));
        Ok(names)
    }

    async fn finalize(&self, keyspace: &mut KvKeyspace, is_wanted: bool) -> Result<(), Error> {
        let change = finalizer_patch(&keyspace.metadata, is_wanted);
        // Only the metadata is decoded, because removing the last finalizer deletes the resource.
        let api: Api<kube::core::PartialObjectMeta<KvKeyspace>> =
            Api::namespaced(self.client.clone(), &self.namespace);
        let doing = "the finalizer cannot be written";
        let written = merge(&api, &keyspace.name_any(), &change, doing).await?;
        keyspace.metadata = written.metadata;
        Ok(())
    }
}

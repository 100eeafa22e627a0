//! Finds the keyspaces that keep a cluster from being deleted, leaving its pool or dropping a CA.

use kube::api::ListParams;
use kube::{Api, Resource as _, ResourceExt as _};

use super::super::access::{call, call_optional};
use super::super::tls::Secrets;
use super::super::{Error, Kubernetes};
use crate::certificates::ANNOTATION_DROP_CA;
use crate::condition::{Truth, Type};
use crate::crd::{KvCluster, KvKeyspace};
use crate::keyspace::uses;
use crate::seen::Seen;
use crate::validate::FieldError;

const LIST_FAILED: &str = "the KvKeyspaces cannot be listed";

impl Kubernetes {
    /// Returns the KvKeyspaces that have a partition in this cluster, or are about to.
    pub(in super::super) async fn tenants(
        &self,
        cluster: &KvCluster,
    ) -> Result<Vec<KvKeyspace>, Error> {
        let is_in_pool = cluster.spec.tls.client.authority_secret_name.is_some();
        let api: Api<KvKeyspace> = Api::namespaced(self.client.clone(), &self.namespace);
        let params = ListParams::default();
        let mut all = match call_optional(LIST_FAILED, api.list(&params)).await {
            Ok(Some(list)) => list.items,
            Ok(None) => {
                self.confirm_missing_crd().await?;
                Vec::new()
            }
            // This installation manages only clusters.
            Err(Error::Forbidden(_)) if !is_in_pool => Vec::new(),
            Err(error) => return Err(error),
        };
        all.retain(|keyspace| {
            let mut partitions = keyspace.spec.partitions.iter();
            let is_named = partitions.any(|it| it.cluster == self.name);
            uses(keyspace, &self.name)
                || is_in_pool && is_named && keyspace.metadata.deletion_timestamp.is_none()
        });
        Ok(all)
    }

    /// Fails unless the API server confirms that it has no KvKeyspaces. A 404 does not prove that,
    /// because it may come from a proxy.
    async fn confirm_missing_crd(&self) -> Result<(), Error> {
        let version = KvKeyspace::api_version(&());
        let served = call(LIST_FAILED, self.client.list_api_group_resources(&version)).await?;
        let plural = KvKeyspace::plural(&());
        if served.resources.iter().any(|kind| kind.name == plural) {
            return Err(Error::Unanswered(format!(
                "{LIST_FAILED}: the response is 404, although their CRD is installed. Check any \
                 proxy in front of the API server"
            )));
        }
        Ok(())
    }

    /// Returns the KvKeyspaces that block a cluster's deletion, or none if it is not being deleted.
    pub(in super::super) async fn blocking_keyspaces(
        &self,
        cluster: &KvCluster,
    ) -> Seen<Vec<String>> {
        if cluster.metadata.deletion_timestamp.is_none() {
            return Seen::Known(Vec::new());
        }
        match self.tenants(cluster).await {
            Ok(all) => Seen::Known(all.iter().map(KvKeyspace::name_any).collect()),
            Err(error) => Seen::Unknown(error.to_string()),
        }
    }

    /// Adds the keyspaces that a rotation of the client CA waits for.
    pub(in super::super) async fn hold_rotation(
        &self,
        cluster: &KvCluster,
        secrets: Result<Secrets, Error>,
        now_s: i64,
    ) -> Result<Secrets, Error> {
        let mut secrets = secrets?;
        if secrets.is_rotating_in_pool() {
            let dropped = cluster.annotations().get(ANNOTATION_DROP_CA);
            secrets.hold_for(&self.tenants(cluster).await?, dropped, now_s);
        }
        Ok(secrets)
    }

    /// Rejects a spec that takes this cluster out of its pool while it has partitions.
    pub(in super::super) async fn abandoned_tenant(
        &self,
        cluster: &KvCluster,
    ) -> Result<Option<FieldError>, Error> {
        let status = cluster.status.as_ref();
        let is_accepted = status.is_none_or(|status| {
            let mut conditions = status.conditions.iter();
            let is_ready = conditions.any(|it| it.is(Type::Ready, Truth::True));
            is_ready && status.observed_generation == cluster.metadata.generation
        });
        if is_accepted || cluster.spec.tls.client.authority_secret_name.is_some() {
            return Ok(None);
        }
        // Skip clusters without a shared client CA, so that they never need to read KvKeyspaces.
        let names = self.names(cluster);
        if !self.has_shared_ca(&names).await.unwrap_or(false) {
            return Ok(None);
        }
        let tenants = self.tenants(cluster).await?;
        Ok(tenants.first().map(|tenant| FieldError {
            path: "spec.tls.client.authoritySecretName".to_owned(),
            problem: format!(
                "cannot be removed while KvKeyspace {} has a partition here; set it again, and \
                 move or delete the keyspaces first",
                tenant.name_any()
            ),
        }))
    }
}

//! Revokes tenant certificates that regained access because a cluster was restored from a backup.
//!
//! Reconciling keyspaces would miss them, as their KvKeyspace is deleted or names another cluster.

use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_api::keyspace::v1::Stage;

use super::super::Error;
use super::super::access::call;
use super::super::objects::keyspace::has_no_owner;
use super::super::tls::TenantCredentials;
use super::Keyspaces;
use crate::keyspace::{Home, without_strays};
use crate::plan::Requeue;
use crate::platform::mover::Side as _;

impl Keyspaces {
    /// Revokes obsolete tenant certificates in a cluster. Returns the changed keyspaces and when to
    /// check again, or `None` if the cluster has no shared client CA.
    pub async fn revoke_strays(
        &self,
        cluster: &str,
    ) -> Result<Option<(Vec<String>, Requeue)>, Error> {
        let platform = self.platform(cluster);
        let found = platform.read_cluster().await?;
        if found.is_none_or(|it| it.spec.tls.client.authority_secret_name.is_none()) {
            return Ok(None);
        }
        let (Home::Found(home), Some(mut connected)) = self.read_home("", cluster).await else {
            return Ok(Some((Vec::new(), Requeue::Soon)));
        };
        let Some(listed) = home.listed.known() else {
            let requeue = home.rest.map_or(Requeue::Soon, |_| Requeue::Idle);
            return Ok(Some((Vec::new(), requeue)));
        };
        let (api, params, mut changed) = (self.api(), ListParams::default(), Vec::new());
        let resources = call("the KvKeyspaces cannot be listed", api.list(&params)).await?;
        // A keyspace cannot be changed during the few seconds that a move freezes its writes.
        let mut keyspaces = listed.keyspaces.iter();
        let mut is_done = keyspaces.all(|it| it.stage() != Stage::Frozen);
        for stored in &listed.keyspaces {
            let resource = resources.iter().find(|it| it.name_any() == stored.name);
            if without_strays(stored, resource, None).is_none() {
                continue;
            }
            let secret = self
                .read_secret(&format!("{}-credentials", stored.name))
                .await?;
            let orphan = secret.filter(|it| has_no_owner(&it.metadata));
            let orphan = TenantCredentials::common_name(orphan.as_ref());
            if let Some(request) = without_strays(stored, resource, orphan.as_deref()) {
                match connected.contact.set(request).await {
                    Ok(()) => changed.push(stored.name.clone()),
                    Err(error) => {
                        tracing::warn!(keyspace = stored.name, %error, "a revocation has failed");
                        is_done = false;
                    }
                }
            }
        }
        let requeue = match is_done {
            true => Requeue::Idle,
            false => Requeue::Soon,
        };
        Ok(Some((changed, requeue)))
    }
}

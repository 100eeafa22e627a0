//! Revokes tenant certificates that regained access because a cluster was restored from a backup.
//!
//! Reconciling keyspaces would miss them, as their KvKeyspace is deleted or names another cluster.
//! A quarantined cluster is checked before it serves. Every cluster of a pool is also checked
//! periodically, because older members have no quarantine.

use std::collections::BTreeMap;

use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use quorate_api::keyspace::v1::{self as pb, Stage};

use super::super::access::call;
use super::super::names::{self, PodAddresses};
use super::super::objects::keyspace::has_no_owner;
use super::super::platform::LiveObjects;
use super::super::tls::TenantCredentials;
use super::super::{Error, Kubernetes};
use super::Keyspaces;
use crate::crd::{KvCluster, KvKeyspace};
use crate::ids::Slot;
use crate::keyspace::{Home, without_strays};
use crate::observed::{NodeView, Origin, Seen};
use crate::plan::Requeue;
use crate::platform::keyspaces::Contact;
use crate::platform::mover::Side as _;

/// The requests that revoke certificates, and the ordinal of the member to send them to.
pub(in super::super) type Revocations = (Slot, Vec<pb::SetRequest>);

/// Returns a keyspace that cannot be changed, for the few seconds that a move freezes its writes.
/// The leader thaws it after ten seconds, also in restored data that has no mover.
fn frozen(listed: &pb::ListResponse) -> Option<&pb::Keyspace> {
    listed
        .keyspaces
        .iter()
        .find(|it| it.stage() == Stage::Frozen)
}

fn is_in_pool(cluster: &KvCluster) -> bool {
    cluster.spec.tls.client.authority_secret_name.is_some()
}

impl Kubernetes {
    /// Returns the requests that revoke obsolete certificates.
    ///
    /// The certificate in a Secret that `--cascade=orphan` has left keeps its access. A restored
    /// Secret has no owner either, so it must be an original. One from an older operator cannot
    /// show that, and counts as such except right after a restore.
    async fn revocations(
        &self,
        listed: &pb::ListResponse,
        is_restored: bool,
    ) -> Result<Vec<pb::SetRequest>, Error> {
        let api: Api<KvKeyspace> = Api::namespaced(self.client.clone(), &self.namespace);
        let params = ListParams::default();
        let resources = call("the KvKeyspaces cannot be listed", api.list(&params)).await?;
        let mut requests = Vec::new();
        for stored in &listed.keyspaces {
            let resource = resources.iter().find(|it| it.name_any() == stored.name);
            if without_strays(stored, resource, None).is_none() {
                continue;
            }
            let name = format!("{}-credentials", stored.name);
            let orphan = self.read_secret(&name).await?.filter(|secret| {
                let is_original = match names::origin(&secret.metadata) {
                    Origin::Original => true,
                    Origin::Unmarked => !is_restored,
                    Origin::Copy => false,
                };
                is_original && has_no_owner(&secret.metadata)
            });
            let orphan = TenantCredentials::common_name(orphan.as_ref());
            requests.extend(without_strays(stored, resource, orphan.as_deref()));
        }
        Ok(requests)
    }

    fn contact(&mut self, slot: Slot) -> Result<Contact<PodAddresses>, Error> {
        Ok(Contact {
            cluster: self.name.clone(),
            members: self.members()?.clone(),
            slot,
        })
    }

    /// Returns the keyspaces of a quarantined member that revoked certificates can open.
    pub(in super::super) async fn read_strays(
        &mut self,
        cluster: &KvCluster,
        nodes: &BTreeMap<Slot, Seen<NodeView>>,
        live: &mut LiveObjects,
    ) -> Seen<Vec<String>> {
        let mut nodes = nodes.iter().filter(|_| is_in_pool(cluster));
        let Some((slot, _)) =
            nodes.find(|(_, node)| node.known().is_some_and(NodeView::awaits_admission))
        else {
            return Seen::Known(Vec::new());
        };
        let read = async {
            let listed = self.contact(*slot)?.read("").await?;
            match frozen(&listed) {
                Some(it) => Err(Error::NotYet(format!("keyspace {} is frozen", it.name))),
                None => self.revocations(&listed, true).await,
            }
        };
        match read.await {
            Ok(requests) => {
                let names = requests.iter().map(|it| it.name.clone()).collect();
                live.revocations = (*slot, requests);
                Seen::Known(names)
            }
            Err(error) => Seen::Unknown(error.to_string()),
        }
    }

    /// Sends the requests that [`Kubernetes::read_strays`] has found.
    pub(in super::super) async fn revoke_revived(
        &mut self,
        live: &LiveObjects,
    ) -> Result<(), Error> {
        let (slot, requests) = &live.revocations;
        let mut contact = self.contact(*slot)?;
        for request in requests {
            contact.set(request.clone()).await?;
        }
        Ok(())
    }
}

impl Keyspaces {
    /// Revokes obsolete tenant certificates in a cluster. Returns the changed keyspaces and when to
    /// check again, or `None` if the cluster has no shared client CA.
    pub async fn revoke_strays(
        &self,
        cluster: &str,
    ) -> Result<Option<(Vec<String>, Requeue)>, Error> {
        let platform = self.platform(cluster);
        if !platform
            .read_cluster()
            .await?
            .is_some_and(|cluster| is_in_pool(&cluster))
        {
            return Ok(None);
        }
        let (Home::Found(home), Some(mut connected)) = self.read_home("", cluster).await else {
            return Ok(Some((Vec::new(), Requeue::Soon)));
        };
        let Some(listed) = home.listed.known() else {
            let requeue = home.rest.map_or(Requeue::Soon, |_| Requeue::Idle);
            return Ok(Some((Vec::new(), requeue)));
        };
        let mut changed = Vec::new();
        let mut is_done = frozen(listed).is_none();
        for request in platform.revocations(listed, false).await? {
            let keyspace = request.name.clone();
            match connected.contact.set(request).await {
                Ok(()) => changed.push(keyspace),
                Err(error) => {
                    tracing::warn!(keyspace, %error, "a revocation has failed");
                    is_done = false;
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

//! Reads a cluster that a keyspace names, and finds a member that responds.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_api::keyspace::v1 as pb;

use super::super::access::call;
use super::super::names::{Names, PodAddresses, selector_text};
use super::super::tls::{AdminCredentials, Secrets, peers_are_secure};
use super::super::{Error, Kubernetes, LABEL_CLUSTER, lives};
use super::Keyspaces;
use crate::crd::{KvCluster, KvClusterStatus, TlsSpec};
use crate::ids::Slot;
use crate::keyspace::{Cluster, Home, Reason};
use crate::observed::{NodeState, Seen};
use crate::platform::keyspaces::Contact;
use crate::platform::members::{Members, Security};
use crate::record::Record;

/// The data and the connection that one reconcile pass has for a keyspace's cluster.
pub(super) struct Connected {
    /// The labels of the pods that serve the cluster's clients.
    pub selector: BTreeMap<String, String>,
    pub tls: TlsSpec,
    pub authorities: Secrets,
    /// The connection to the member that responded.
    pub contact: Contact<PodAddresses>,
}

impl Keyspaces {
    pub(super) fn platform(&self, cluster: &str) -> Kubernetes {
        let client = self.client.clone();
        Kubernetes::new(client, &self.namespace, cluster, None, self.settings)
    }

    /// Returns whether any member of a cluster has a pod.
    pub(super) async fn has_pods(&self, cluster: &str) -> Result<bool, Error> {
        let pods = self.platform(cluster).pods();
        let params = ListParams::default();
        let params = params.labels(&format!("{LABEL_CLUSTER}={cluster}"));
        let pods = call("the pods cannot be listed", pods.list(&params)).await?;
        let is_member = |name: String| {
            name.strip_prefix(cluster)
                .and_then(|it| it.strip_prefix('-')?.parse::<u32>().ok())
                .is_some()
        };
        Ok(pods.iter().any(|pod| is_member(pod.name_any())))
    }

    pub(super) async fn read_home(
        &self,
        keyspace: &str,
        cluster: &str,
    ) -> (Home, Option<Connected>) {
        let platform = self.platform(cluster);
        let cluster = match platform.read_cluster().await {
            Ok(Some(cluster)) => cluster,
            Ok(None) => return (Home::Missing, None),
            Err(error) => return (Home::Unreadable(error.to_string()), None),
        };
        let record = cluster.status.as_ref().map(KvClusterStatus::record);
        let record = record.unwrap_or_default();
        let mut connected = match self.connect(&platform, &cluster, &record).await {
            Ok(connected) => connected,
            Err(error) => return (Home::Unreadable(error.to_string()), None),
        };
        let backup = cluster.status.as_ref().and_then(|it| it.backup.as_ref());
        let archived = backup.and_then(|it| it.last_revision).unwrap_or(0);
        let restore = cluster.spec.restore();
        let is_standby = restore.is_some_and(|it| it.follow) && !record.is_bootstrapped();
        let has_stopped = cluster.spec.hibernate
            && self
                .has_pods(&cluster.name_any())
                .await
                .is_ok_and(|has_pods| !has_pods);
        let found = Cluster {
            rest: is_standby
                .then_some(Reason::Standby)
                .or(has_stopped.then_some(Reason::Hibernated)),
            trusted: connected.authorities.trusted_client_cas(),
            signer: connected.authorities.client_signer(),
            grace_ms: connected.authorities.client_grace_s().saturating_mul(1000),
            archived: cluster.spec.archive().map(|_| archived),
            endpoints: Vec::new(),
            is_deleting: cluster.metadata.deletion_timestamp.is_some(),
            exists: record.is_bootstrapped(),
            authority: cluster.spec.tls.client.authority_secret_name,
            listed: connected.read(keyspace, &record).await,
        };
        (Home::Found(Box::new(found)), Some(connected))
    }

    async fn connect(
        &self,
        platform: &Kubernetes,
        cluster: &KvCluster,
        record: &Record,
    ) -> Result<Connected, Error> {
        let names = platform.names(cluster);
        let selector = names.serving_selector(record.epoch_due());
        let authorities = platform.read_authorities(&names).await?;
        let ips = ready_addresses(platform, &names, &selector).await?;
        let secure = peers_are_secure(cluster, record);
        let now_s = self.clock.now().0 / 1000;
        let security = match secure {
            true => AdminCredentials::security(&mut None, &authorities, &names, now_s),
            false => Security::Plain,
        };
        let mut members = Members::new(PodAddresses { names, ips, secure });
        members.secure(security);
        Ok(Connected {
            selector,
            tls: cluster.spec.tls.clone(),
            authorities,
            contact: Contact {
                cluster: cluster.name_any(),
                members,
                slot: Slot(0),
            },
        })
    }
}

async fn ready_addresses(
    platform: &Kubernetes,
    names: &Names,
    selector: &BTreeMap<String, String>,
) -> Result<BTreeMap<Slot, String>, Error> {
    let pods = platform.pods();
    let params = ListParams::default();
    let params = params.labels(&selector_text(selector));
    let pods = call("the pods cannot be listed", pods.list(&params)).await?;
    let ready = pods.into_iter().filter(lives::is_ready);
    let addresses =
        ready.filter_map(|pod| Some((names.slot_of_pod(&pod.name_any())?, pod.status?.pod_ip?)));
    Ok(addresses.collect())
}

impl Connected {
    /// Reads a keyspace through the first member that responds.
    async fn read(&mut self, name: &str, record: &Record) -> Seen<pb::ListResponse> {
        let mut why = "no member is ready".to_owned();
        for slot in Vec::from_iter(self.contact.members.addresses.ips.keys().copied()) {
            self.contact.slot = slot;
            match self.read_from_member(name, record).await {
                Ok(stored) => return Seen::Known(stored),
                Err(error) => why = error.to_string(),
            }
        }
        Seen::Unknown(why)
    }

    async fn read_from_member(
        &mut self,
        name: &str,
        record: &Record,
    ) -> Result<pb::ListResponse, Error> {
        // Check the node's identity first, because another cluster's pod may now have this IP.
        let slot = self.contact.slot;
        let state = match self.contact.members.identities(&[slot]).await.remove(&slot) {
            Some(Seen::Known(answer)) => answer.node.state,
            Some(Seen::Unknown(why)) => {
                return Err(Error::Unanswered(format!("ordinal {slot}: {why}")));
            }
            None => NodeState::Unjoined,
        };
        let uuid = record.cluster_uuid;
        if !matches!(state, NodeState::Joined { cluster_uuid, .. } if Some(cluster_uuid) == uuid) {
            let why = format!("ordinal {slot} is not a member of this cluster");
            return Err(Error::Unanswered(why));
        }
        Ok(self.contact.read(name).await?)
    }
}

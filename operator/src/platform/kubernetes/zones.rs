//! Finds the zone of each pod's node. The Nodes are read only when a pod has moved.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use super::Error;
use super::access::call;
use super::names::LABEL_ZONE;
use super::platform::Kubernetes;
use crate::ids::Slot;
use crate::observed::InstanceView;

/// The zone of each node that ran a pod in the last pass.
pub(super) type Zones = BTreeMap<String, Option<String>>;

impl Kubernetes {
    /// Sets the zone of each pod, if the Kubernetes cluster has several and they can be read.
    pub(super) async fn locate(&mut self, lives: &mut BTreeMap<Slot, InstanceView>) {
        let hosts = BTreeSet::from_iter(lives.values().filter_map(|life| life.host.clone()));
        if !self.zones.keys().eq(&hosts) {
            match self.read_zones(&hosts).await {
                Ok(zones) => self.zones = zones,
                // The chart's `rbac.clusterReads` is off.
                Err(Error::Forbidden(_)) => {
                    self.zones = hosts.into_iter().map(|host| (host, None)).collect();
                }
                Err(_) => {}
            }
        }
        for life in lives.values_mut() {
            let host = life.host.as_ref();
            life.zone = host.and_then(|host| self.zones.get(host)?.clone());
        }
    }

    async fn read_zones(&self, hosts: &BTreeSet<String>) -> Result<Zones, Error> {
        let nodes: Api<Node> = Api::all(self.client.clone());
        let doing = "the Nodes cannot be read";
        let mut zones = Zones::new();
        for host in hosts {
            let node = call(doing, nodes.get_metadata_opt(host)).await?;
            let zone = node.and_then(|node| node.labels().get(LABEL_ZONE).cloned());
            zones.insert(host.clone(), zone);
        }
        if let Some(zone) = zones.values().flatten().next() {
            let elsewhere = format!("{LABEL_ZONE},{LABEL_ZONE}!={zone}");
            let params = ListParams::default().labels(&elsewhere).limit(1);
            let others = call(doing, nodes.list_metadata(&params)).await?;
            if others.items.is_empty() {
                zones.values_mut().for_each(|zone| *zone = None);
            }
        }
        Ok(zones)
    }
}

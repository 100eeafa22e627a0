//! Finds unused objects to delete: ConfigMaps of earlier revisions, and cert-manager Certificates
//! after a change of the TLS mode.
//!
//! Assumes that the pods and the StatefulSet were read in this pass. If a read fails, everything is
//! kept. An extra ConfigMap is harmless, but a missing one prevents a pod from starting.
//!
//! Must not know: what settings mean.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, Pod, PodSpec};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use super::Error;
use super::access::call;
use super::names::Names;
use super::objects::{Object, read_by, unused, unwanted_certificates};
use super::platform::{Kubernetes, LiveObjects};
use crate::crd::TlsSpec;
use crate::ids::Slot;
use crate::observed::Seen;

pub(super) type Pods = Seen<BTreeMap<Slot, Pod>>;

impl Kubernetes {
    /// Returns the ConfigMaps that no pod uses, marked as absent.
    pub(super) async fn unused_settings(
        &self,
        live: &LiveObjects,
        wanted: &[Object],
        pods: &Pods,
    ) -> Vec<Object> {
        let (Seen::Known(set), Seen::Known(pods)) = (&live.set, pods) else {
            return Vec::new();
        };
        let Some(ours) = self.settings_of(&live.names).await else {
            return Vec::new();
        };
        let mut specs: Vec<PodSpec> = pods.values().filter_map(|pod| pod.spec.clone()).collect();
        if let Some(set) = set {
            // New pods are created from the live template, so its ConfigMap is in use too.
            let Ok(spec) = super::decode(&set["spec"]["template"]["spec"]) else {
                return Vec::new();
            };
            specs.push(spec);
        }
        let used: Vec<String> = specs.iter().flat_map(read_by).collect();
        unused(&live.names.cluster, &ours, wanted, &used)
    }

    /// Returns the Certificates of this cluster that the spec no longer needs, or `None` if the API
    /// server did not respond.
    pub(super) async fn unused_certificates(
        &self,
        names: &Names,
        tls: &TlsSpec,
    ) -> Option<Vec<Object>> {
        let mut found = Vec::new();
        for object in unwanted_certificates(names, tls) {
            let api = object.api(&self.client, &self.namespace);
            match call("a Certificate cannot be read", api.get(&object.name)).await {
                Ok(live) if names.own(&live.metadata) => found.push(object),
                Err(Error::Unanswered(_)) => return None,
                Ok(_) | Err(_) => {}
            }
        }
        Some(found)
    }

    /// Returns the names of this cluster's ConfigMaps, or `None` if they cannot be listed.
    async fn settings_of(&self, names: &Names) -> Option<Vec<String>> {
        let maps: Api<ConfigMap> = Api::namespaced(self.client.clone(), &self.namespace);
        let params = ListParams::default().labels(&names.selector_text());
        let list = call("the ConfigMaps cannot be listed", maps.list(&params)).await;
        let is_ours = |map: &ConfigMap| names.own(&map.metadata);
        let ours = list.ok()?.into_iter().filter(is_ours);
        Some(ours.map(|map| map.name_any()).collect())
    }
}

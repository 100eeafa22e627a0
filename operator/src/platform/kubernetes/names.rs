//! Names, labels and addresses of a cluster's objects. Pure.
//!
//! A selector is made of three labels that never change. Must not know: clients, specs.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};

pub use crate::arguments::{PORT_ADMIN, PORT_CLIENT, PORT_METRICS, PORT_PEER};
use crate::crd::{API_VERSION, KIND};
use crate::ids::{ObjectUid, Slot};
use crate::observed::{Origin, Role};
use crate::platform::members::Addresses;

pub const FIELD_MANAGER: &str = "quorate-operator";
/// Label of every object of a cluster: the cluster's name.
pub const LABEL_CLUSTER: &str = "quorate.dev/cluster";
/// Pod label: the role of the pod's member.
pub const LABEL_ROLE: &str = "quorate.dev/role";
/// Pod label: the quorum recovery epoch that the pod was started in. A withdrawn pod lacks it.
pub const LABEL_EPOCH: &str = "quorate.dev/epoch";
/// Pod annotation: when the operator withdrew the pod from the Services.
pub const ANNOTATION_WITHDRAWN_AT: &str = "quorate.dev/withdrawn-at";
/// Annotation of a PVC or a Secret: its own UID. A restore keeps it, but assigns another UID.
pub const ANNOTATION_OWN_UID: &str = "quorate.dev/own-uid";
/// Node label: the zone.
pub const LABEL_ZONE: &str = "topology.kubernetes.io/zone";

/// The identity of a cluster in Kubernetes, from which the names of its objects are derived.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Names {
    pub namespace: String,
    pub cluster: String,
    pub uid: ObjectUid,
    /// The DNS domain in the addresses of new members. Without it they end in `.svc`, which every
    /// pod's resolver completes.
    pub domain: Option<String>,
    /// The DNS domains that the certificates cover. `domains.rs` chooses both fields.
    pub certified_domains: BTreeSet<String>,
}

impl Names {
    /// The headless Service.
    pub fn peers(&self) -> String {
        format!("{}-peers", self.cluster)
    }

    pub fn client(&self) -> String {
        format!("{}-client", self.cluster)
    }

    /// The CronJob that verifies the archive.
    pub fn verify(&self) -> String {
        format!("{}-verify", self.cluster)
    }

    pub fn pod(&self, slot: Slot) -> String {
        format!("{}-{slot}", self.cluster)
    }

    pub fn claim(&self, slot: Slot) -> String {
        format!("data-{}-{slot}", self.cluster)
    }

    pub fn slot_of_pod(&self, pod: &str) -> Option<Slot> {
        slot_after(pod.strip_prefix(&self.cluster)?.strip_prefix('-')?)
    }

    pub fn slot_of_claim(&self, claim: &str) -> Option<Slot> {
        self.slot_of_pod(claim.strip_prefix("data-")?)
    }

    /// Returns the suffix that follows a pod's name in its DNS name.
    pub fn peer_domain(&self) -> String {
        let peers = self.peers();
        let namespace = &self.namespace;
        match &self.domain {
            Some(domain) => format!("{peers}.{namespace}.svc.{domain}"),
            None => format!("{peers}.{namespace}.svc"),
        }
    }

    /// Splits the DNS name of a member into the name of its pod and its domain, if it has one.
    pub fn split_host<'a>(&self, host: &'a str) -> Option<(&'a str, Option<&'a str>)> {
        let (pod, rest) = host.split_once('.')?;
        let service = format!("{}.{}.svc", self.peers(), self.namespace);

        match rest.strip_prefix(&service)? {
            "" => Some((pod, None)),
            suffix => Some((pod, Some(suffix.strip_prefix('.')?))),
        }
    }

    /// The three labels that select a cluster's pods.
    pub fn selector(&self) -> BTreeMap<String, String> {
        let labels = [
            ("app.kubernetes.io/name", "quorate"),
            ("app.kubernetes.io/instance", self.cluster.as_str()),
            ("app.kubernetes.io/component", "node"),
        ];
        owned(&labels)
    }

    /// Returns the selector as text, for list requests and for the scale subresource.
    pub fn selector_text(&self) -> String {
        selector_text(&self.selector())
    }

    /// The labels by which the Services and the disruption budget select pods. All of them are in
    /// the pod template, so that a recreated pod needs no operator. Only a voter becomes ready.
    pub fn serving_selector(&self, epoch: u64) -> BTreeMap<String, String> {
        let mut selector = self.selector();
        selector.insert(LABEL_EPOCH.to_owned(), epoch.to_string());
        selector
    }

    /// The labels that select the pods of [`Self::verify`], and no member.
    pub fn verify_selector(&self) -> BTreeMap<String, String> {
        owned(&[
            ("app.kubernetes.io/name", "quorate-verify"),
            ("app.kubernetes.io/instance", self.cluster.as_str()),
            ("app.kubernetes.io/component", "verify"),
        ])
    }

    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.selector();
        labels.extend(owned(&[
            ("app.kubernetes.io/part-of", "quorate"),
            ("app.kubernetes.io/managed-by", FIELD_MANAGER),
            (LABEL_CLUSTER, self.cluster.as_str()),
        ]));
        labels
    }

    pub fn are_on(&self, metadata: &ObjectMeta) -> bool {
        let labels = metadata.labels.as_ref();
        let is_there = |(key, value): (&String, &String)| {
            labels.and_then(|labels| labels.get(key)) == Some(value)
        };
        self.labels().iter().all(is_there)
    }

    /// Returns whether the object has this cluster's labels but no owner, which means that an
    /// earlier cluster of this name orphaned it.
    pub fn are_left_on(&self, metadata: &ObjectMeta) -> bool {
        let owners = metadata.owner_references.as_ref();
        owners.is_none_or(Vec::is_empty) && self.are_on(metadata)
    }

    /// Returns whether this cluster owns the object, or inherits it as an orphan.
    pub fn own(&self, metadata: &ObjectMeta) -> bool {
        let mut owners = metadata.owner_references.iter().flatten();
        owners.any(|owner| owner.uid == self.uid.0) || self.are_left_on(metadata)
    }

    /// Returns the metadata for an object that is garbage collected with its cluster.
    pub fn metadata(&self, name: String) -> ObjectMeta {
        ObjectMeta {
            name: Some(name),
            namespace: Some(self.namespace.clone()),
            labels: Some(self.labels()),
            owner_references: Some(vec![self.owner()]),
            ..ObjectMeta::default()
        }
    }

    /// Returns the owner reference that deletes an object with its cluster. PVCs never have it.
    pub fn owner(&self) -> OwnerReference {
        OwnerReference {
            api_version: API_VERSION.to_owned(),
            kind: KIND.to_owned(),
            name: self.cluster.clone(),
            uid: self.uid.0.clone(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        }
    }
}

/// Returns whether an object is the one that the operator has annotated with its own UID.
pub(super) fn origin(metadata: &ObjectMeta) -> Origin {
    let annotations = metadata.annotations.as_ref();
    match annotations.and_then(|all| all.get(ANNOTATION_OWN_UID)) {
        None => Origin::Unmarked,
        uid if uid == metadata.uid.as_ref() => Origin::Original,
        Some(_) => Origin::Copy,
    }
}

pub(super) fn selector_text(labels: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> = labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    pairs.join(",")
}

pub(super) fn owned(labels: &[(&str, &str)]) -> BTreeMap<String, String> {
    let owned = labels
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    owned.collect()
}

/// Parses an ordinal as Kubernetes writes it, without a sign or a leading zero.
fn slot_after(text: &str) -> Option<Slot> {
    let slot = Slot(text.parse().ok()?);
    (slot.to_string() == text).then_some(slot)
}

pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Voter => "voter",
        Role::Learner => "learner",
    }
}

#[derive(Clone, Debug)]
pub struct PodAddresses {
    pub names: Names,
    pub ips: BTreeMap<Slot, String>,
    /// Whether the peer and admin ports use TLS.
    pub secure: bool,
}

impl PodAddresses {
    fn scheme(&self) -> &'static str {
        if self.secure { "https" } else { "http" }
    }
}

impl Addresses for PodAddresses {
    fn admin_url(&self, slot: Slot) -> Option<String> {
        let ip = self.ips.get(&slot)?;
        let host = if ip.contains(':') {
            format!("[{ip}]")
        } else {
            ip.clone()
        };
        Some(format!("{}://{host}:{PORT_ADMIN}", self.scheme()))
    }

    fn peer_url(&self, slot: Slot) -> String {
        let pod = self.names.pod(slot);
        let domain = self.names.peer_domain();
        format!("{}://{pod}.{domain}:{PORT_PEER}", self.scheme())
    }

    fn slot_of_peer_url(&self, url: &str) -> Option<Slot> {
        let url = quorate_api::client::Endpoint::parse(url).ok()?;
        let (pod, _) = self.names.split_host(url.host())?;
        self.names.slot_of_pod(pod)
    }

    /// Returns the pod's DNS name. Pods are dialed by IP address, but certificates have DNS names.
    /// The name has no domain, so that the operator also reaches members with the wrong domains.
    fn server_name(&self, slot: Slot) -> Option<String> {
        let names = &self.names;
        let pod = names.pod(slot);
        Some(format!("{pod}.{}.{}.svc", names.peers(), names.namespace))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        Names {
            namespace: "data".to_owned(),
            cluster: "orders".to_owned(),
            uid: ObjectUid::from("u"),
            domain: None,
            certified_domains: [].into(),
        }
    }

    #[test]
    fn ordinal_is_parsed_only_from_object_names_of_this_cluster() {
        let names = names();
        assert_eq!(names.slot_of_pod("orders-10"), Some(Slot(10)));
        assert_eq!(names.slot_of_claim("data-orders-2"), Some(Slot(2)));
        for other in [
            "orders-01",
            "orders-x",
            "orders-",
            "orders2-1",
            "orders-1-2",
            "orders-+1",
        ] {
            assert_eq!(names.slot_of_pod(other), None, "{other}");
        }
    }

    #[test]
    fn peer_url_maps_back_to_its_pod_ordinal_with_and_without_a_domain() {
        let mut addresses = PodAddresses {
            names: names(),
            ips: BTreeMap::new(),
            secure: false,
        };
        let short = addresses.peer_url(Slot(1));
        assert_eq!(short, "http://orders-1.orders-peers.data.svc:2380");
        assert_eq!(addresses.slot_of_peer_url(&short), Some(Slot(1)));
        addresses.names.domain = Some("example.org".to_owned());
        let long = addresses.peer_url(Slot(1));
        assert_eq!(
            long,
            "http://orders-1.orders-peers.data.svc.example.org:2380"
        );
        assert_eq!(addresses.slot_of_peer_url(&long), Some(Slot(1)));
        assert_eq!(addresses.slot_of_peer_url(&short), Some(Slot(1)));
        addresses.secure = true;
        let secure = addresses.peer_url(Slot(1));
        assert!(secure.starts_with("https://orders-1."), "{secure}");
        assert_eq!(addresses.slot_of_peer_url(&secure), Some(Slot(1)));
        for other in [
            "http://orders-1.orders-peers.other.svc:2380",
            "http://orders-1.else-peers.data.svc:2380",
            "http://10.0.0.1:2380",
            "http://orders-1.orders-peers.data.svcx:2380",
        ] {
            assert_eq!(addresses.slot_of_peer_url(other), None, "{other}");
        }
    }
}

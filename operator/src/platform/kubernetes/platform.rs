//! The [`Platform`] implementation for one cluster on Kubernetes.
//!
//! It exists for as long as this process manages the cluster. The state that it keeps between
//! passes (connections, the last applied objects, the last leader) saves work and affects no
//! decision.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;

use super::Error;
use super::clock::{Clock, ReadySince};
use super::crashes::Crashes;
use super::lives;
use super::names::{Names, PodAddresses};
use super::objects::{Object, Set};
use super::tls::{AdminCredentials, Secrets};
use crate::crd::{KvCluster, KvClusterStatus};
use crate::ids::Slot;
use crate::observed::Seen;
use crate::plan::Step;
use crate::platform::members::Members;
use crate::reconcile::Platform;
use crate::validate::{FieldError, SettingsCheck};

pub struct Kubernetes {
    pub(super) client: Client,
    pub(super) namespace: String,
    pub(super) name: String,
    /// The DNS domain of clusters whose spec names none.
    pub(super) domain: Option<String>,
    pub(super) settings: SettingsCheck,
    pub(super) clock: Clock,
    pub(super) ready_since: ReadySince,
    pub(super) crashes: Crashes,
    /// The generation for which no unused cert-manager Certificate exists.
    pub(super) certificates_checked: Option<i64>,
    pub(super) members: Option<Members<PodAddresses>>,
    /// What the operator shows members.
    pub(super) credentials: Option<AdminCredentials>,
    /// The slot whose member led last: it is asked first.
    pub(super) leader: Option<Slot>,
    /// By object: the digest we applied and the version that came of it. While both stand, the live
    /// object is what the API server made of ours.
    pub(super) applied: BTreeMap<String, (String, String)>,
}

/// What a pass saw, as the API server gave it: UIDs and versions that effects are bound to.
pub struct LiveObjects {
    pub(super) names: Names,
    /// The set, if it is ours.
    pub(super) set: Seen<Option<Value>>,
    pub(super) claims: BTreeMap<Slot, PersistentVolumeClaim>,
    /// The resource version of each pod that was not ready.
    pub(super) unready_pods: BTreeMap<Slot, String>,
    /// The objects around the set as they are to be.
    pub(super) rendered: Vec<Object>,
    pub(super) rendered_set: Option<Set>,
    /// The objects around the set as they are, by ID.
    pub(super) around: BTreeMap<String, Value>,
    /// Secrets of certificates, if they could be read.
    pub(super) secrets: Option<Secrets>,
    pub(super) now_s: i64,
}

impl LiveObjects {
    /// The rendered objects and those around the set are added when they have been compared.
    pub(super) fn new(
        names: Names,
        set: Seen<Option<Value>>,
        claims: &Seen<BTreeMap<Slot, PersistentVolumeClaim>>,
        pods: &Seen<BTreeMap<Slot, Pod>>,
        secrets: Option<Secrets>,
        now_s: i64,
    ) -> LiveObjects {
        let pods = pods.known().into_iter().flatten();
        let unready = pods.filter(|(_, pod)| !lives::is_ready(pod));
        let version = |(slot, pod): (&Slot, &Pod)| Some((*slot, pod.resource_version()?));
        LiveObjects {
            names,
            set,
            claims: claims.known().cloned().unwrap_or_default(),
            unready_pods: unready.filter_map(version).collect(),
            rendered: Vec::new(),
            rendered_set: None,
            around: BTreeMap::new(),
            secrets,
            now_s,
        }
    }
}

pub(super) type Observation = crate::reconcile::Observation<LiveObjects>;

impl Kubernetes {
    pub fn new(
        client: Client,
        namespace: &str,
        name: &str,
        domain: Option<String>,
        settings: SettingsCheck,
    ) -> Kubernetes {
        Kubernetes {
            client,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            domain,
            settings,
            clock: Clock::default(),
            ready_since: ReadySince::default(),
            crashes: Crashes::default(),
            certificates_checked: None,
            members: None,
            credentials: None,
            leader: None,
            applied: BTreeMap::new(),
        }
    }

    pub fn with_clock(self, clock: Clock) -> Kubernetes {
        Kubernetes { clock, ..self }
    }

    /// Tells the members what a pass has found, for their consoles.
    pub async fn brief(&mut self, status: &KvClusterStatus) {
        if let Some(members) = &mut self.members {
            members.brief(status).await;
        }
    }

    pub(super) fn objects(&self) -> Api<KvCluster> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(super) fn sets(&self) -> Api<StatefulSet> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(super) fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(super) fn claims(&self) -> Api<PersistentVolumeClaim> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }
}

impl Platform for Kubernetes {
    type Error = Error;
    type Live = LiveObjects;

    fn settings(&self) -> SettingsCheck {
        self.settings
    }

    async fn read(&self) -> Result<Option<KvCluster>, Error> {
        self.read_cluster().await
    }

    async fn objection(&self, cluster: &KvCluster) -> Result<Option<FieldError>, Error> {
        self.abandoned_tenant(cluster).await
    }

    async fn observe(&mut self, cluster: KvCluster) -> Result<Observation, Error> {
        self.look(cluster).await
    }

    async fn apply(&mut self, observation: &mut Observation, step: &Step) -> Result<(), Error> {
        self.effect(observation, step).await
    }

    fn is_retryable(error: &Error) -> bool {
        matches!(error, Error::NotYet(_))
    }

    async fn publish(
        &mut self,
        observation: &Observation,
        status: &KvClusterStatus,
    ) -> Result<(), Error> {
        self.write_status(observation, status).await
    }
}

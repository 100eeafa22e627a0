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
use super::keyspace::Revocations;
use super::lives;
use super::names::{Names, PodAddresses};
use super::objects::{Object, Set};
use super::tls::{AdminCredentials, Secrets};
use super::zones::Zones;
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
    /// The operator's `--cluster-domain`.
    pub(super) domain: Option<String>,
    pub(super) settings: SettingsCheck,
    pub(super) clock: Clock,
    pub(super) ready_since: ReadySince,
    pub(super) crashes: Crashes,
    pub(super) zones: Zones,
    /// The last spec generation that was found to have no unused cert-manager Certificate.
    pub(super) certificates_checked: Option<i64>,
    pub(super) members: Option<Members<PodAddresses>>,
    /// The operator's client certificate for the admin service.
    pub(super) credentials: Option<AdminCredentials>,
    /// The pod ordinal of the last known leader, which is queried first.
    pub(super) leader: Option<Slot>,
    /// The last applied digest and the resulting resourceVersion, by object ID. While both match,
    /// the live object is up to date.
    pub(super) applied: BTreeMap<String, (String, String)>,
}

/// The objects that a pass has read. Its steps use their UIDs and resourceVersions as
/// preconditions.
pub struct LiveObjects {
    pub(super) names: Names,
    /// The StatefulSet. It is `Unknown` if it cannot be read or belongs to another owner.
    pub(super) set: Seen<Option<Value>>,
    pub(super) claims: BTreeMap<Slot, PersistentVolumeClaim>,
    /// The resource version of each pod that was not ready.
    pub(super) unready_pods: BTreeMap<Slot, String>,
    /// The desired supporting objects.
    pub(super) rendered: Vec<Object>,
    pub(super) rendered_set: Option<Set>,
    /// The live supporting objects, by ID.
    pub(super) around: BTreeMap<String, Value>,
    /// The certificate Secrets, if they could be read.
    pub(super) secrets: Option<Secrets>,
    pub(super) revocations: Revocations,
    pub(super) now_s: i64,
}

impl LiveObjects {
    /// Creates the state of a pass. `rendered`, `rendered_set` and `around` are filled in later.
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
            revocations: Revocations::default(),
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
            zones: Zones::new(),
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

    /// Sends the status to the members, which show it in their consoles.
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
        super::access::is_retryable(error)
    }

    async fn publish(
        &mut self,
        observation: &Observation,
        status: &KvClusterStatus,
    ) -> Result<(), Error> {
        self.write_status(observation, status).await
    }
}

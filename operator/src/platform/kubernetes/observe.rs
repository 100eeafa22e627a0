//! Performs the live reads of a pass and converts the results for the planner.
//!
//! Nothing is read from a cache (H50). A failed read is `Unknown` with a reason, and never counts
//! as a missing object (H8). Independent reads run concurrently.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{join_all, join4};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::access::call;
use super::apply::{is_left, is_ours};
use super::compare::{Found, InForce, is_budget_due};
use super::names::{Names, PodAddresses};
use super::platform::{Kubernetes, LiveObjects, Observation};
use super::tls::{self, AdminCredentials, Secrets};
use super::unused::Pods;
use super::{Error, domains, lives, slots, template};
use crate::certificates::{Asked, Encryption, Problem};
use crate::crd::{
    ANNOTATION_REPLACE_CLUSTER, ANNOTATION_ROTATE_CERTIFICATES, FINALIZER, KvCluster, TlsSpec,
};
use crate::ids::{ObjectUid, Slot, UnixMs};
use crate::observed::{
    AuthView, InstanceView, LifeState, MembershipView, NodeView, ObjectView, Observed, Seen,
    SlotsView, SwitchView,
};
use crate::platform::calls::who_can_say;
use crate::platform::io::entropy;
use crate::platform::members::{Answer, Members, Security, leader_slot};
use crate::platform::switch;
use crate::record::{Operation, Record};
use crate::settings;

type Nodes = BTreeMap<Slot, Seen<NodeView>>;
type Claims = Seen<BTreeMap<Slot, PersistentVolumeClaim>>;
/// The functions that map a pod ordinal to the name of its pod or PVC, and back.
type ByName = (fn(&Names, Slot) -> String, fn(&Names, &str) -> Option<Slot>);

impl Kubernetes {
    pub(super) async fn look(&mut self, cluster: KvCluster) -> Result<Observation, Error> {
        let record = cluster.status.clone().unwrap_or_default().record();
        let now = self.clock.now();
        let names = self.names(&cluster);
        let secure = tls::peers_are_secure(&cluster, &record);
        let (set, pods, claims, mut secrets) = self.read_parts(&cluster, &record, secure).await;
        let left = matches!(&set, Seen::Known(Some(set)) if is_left(set, &names));
        let storage = &cluster.spec.storage;
        let mut slots = slots::view(&set, &pods, &claims, &names, storage, now);
        if let Seen::Known(slots) = &mut slots {
            slots.left = left;
            self.complete(slots, &names, &pods, now).await;
        }
        let security = self.security(&secrets, &names, secure, now);
        let nodes = self.ask(&names, &pods, &slots, security).await;
        let names = self.with_domains(names, &nodes, &set, &secrets).await;
        let now_s = now.0 / 1000;
        let begun = secure && (left || record.is_bootstrapped());
        let there = (set.known().filter(|_| begun), &pods, &nodes);
        let tls = self
            .tls_in_force(&names, &cluster.spec.tls, &mut secrets, there, now_s)
            .await;
        let secrets = self.hold_rotation(&cluster, secrets, now_s).await;
        let lives = (&slots, &pods, &nodes);
        let encryption = encryption(&secrets, (&cluster, &names, &tls), (&record, lives), now_s);
        let membership = self.read_membership(&record, &slots, &nodes).await;
        let switch = switch::read(self.members.as_mut(), &cluster, &membership).await;
        let restore = self.read_restore(&cluster, &record).await;
        let volumes = self.volumes(&names, storage, &claims, &slots).await;
        let mut live = LiveObjects::new(names, set, &claims, &pods, secrets.ok(), now_s);
        let found = Found {
            membership: &membership,
            nodes: &nodes,
            slots: &slots,
            volumes: &volumes,
        };
        let (auth, strays) = self.read_access(&cluster, &found, &switch, &mut live).await;
        let in_force = InForce::new(&cluster, &record, &tls.0, &found);
        let mut objects_due = self.compare(&cluster, &mut live, &in_force, &pods).await;
        let quota = in_force.quota;
        template::note_rollback(&live, &mut slots);
        let verification = self.read_verification(&cluster, &record, &mut live, &mut objects_due);
        let verification = verification.await;
        let observed = Observed {
            object: object_view(&cluster, left, self.blocking_keyspaces(&cluster).await),
            record,
            slots,
            volumes,
            nodes,
            membership,
            budget_due: is_budget_due(&live.rendered, &objects_due),
            objects_due,
            settings: settings::file_digest(&cluster.spec, quota.bytes),
            quota,
            encryption,
            auth,
            strays,
            restore,
            switch,
            verification,
            now,
            entropy: entropy(),
        };
        Ok(Observation {
            cluster,
            observed,
            live,
        })
    }

    /// Compares the users with the spec, and finds strays. A mirror has etcd's users instead.
    async fn read_access(
        &mut self,
        cluster: &KvCluster,
        found: &Found<'_>,
        switch: &Option<SwitchView>,
        live: &mut LiveObjects,
    ) -> (AuthView, Seen<Vec<String>>) {
        if SwitchView::is_copy(switch.as_ref()) {
            return (AuthView::Undeclared, Seen::Known(Vec::new()));
        }
        let auth = self.read_auth(&cluster.spec, found.membership).await;
        (auth, self.read_strays(cluster, found.nodes, live).await)
    }

    /// Reads the StatefulSet, the pods, the PVCs and the Secrets concurrently.
    async fn read_parts(
        &self,
        cluster: &KvCluster,
        record: &Record,
        secure: bool,
    ) -> (Seen<Option<Value>>, Pods, Claims, Result<Secrets, Error>) {
        let names = self.names(cluster);
        let known = known_slots(cluster, record);
        join4(
            self.read_set(&names),
            self.read_pods(&names, known),
            self.read_claims(&names, known),
            self.read_secrets(&names, &cluster.spec.tls, secure),
        )
        .await
    }

    /// Adds what the pods do not show: what earlier passes have seen, zones, and rejected pods.
    async fn complete(&mut self, slots: &mut SlotsView, names: &Names, pods: &Pods, now: UnixMs) {
        self.ready_since
            .correct(&mut slots.lives, pods.known(), now);
        if let Seen::Known(pods) = pods {
            self.crashes.correct(&mut slots.lives, pods, now);
        }
        self.locate(&mut slots.lives).await;
        slots.refused = self.refused_pod(names, slots).await;
    }

    /// Returns the names of the cluster's objects. Addresses also need [`Self::with_domains`].
    pub(super) fn names(&self, object: &KvCluster) -> Names {
        Names {
            namespace: self.namespace.clone(),
            cluster: self.name.clone(),
            uid: ObjectUid(object.uid().unwrap_or_default()),
            domain: object.spec.cluster_domain.clone(),
            certified_domains: BTreeSet::new(),
        }
    }

    /// Adds the DNS domains that the cluster uses. This needs no quorum, because members with the
    /// wrong certificates cannot form one.
    async fn with_domains(
        &mut self,
        names: Names,
        nodes: &Nodes,
        set: &Seen<Option<Value>>,
        secrets: &Result<Secrets, Error>,
    ) -> Names {
        let peer_urls = match &mut self.members {
            Some(members) => members.stored_peer_urls(nodes).await,
            None => Vec::new(),
        };
        let certified = secrets.as_ref().map(tls::dns_names).unwrap_or_default();

        let sources = domains::Sources {
            flag: self.domain.as_deref(),
            peer_urls: &peer_urls,
            set: set.known().and_then(Option::as_ref),
            certified: &certified,
        };
        let names = domains::complete(names, &sources);

        if let Some(members) = &mut self.members {
            members.addresses.names = names.clone();
        }
        names
    }

    fn security(
        &mut self,
        secrets: &Result<Secrets, Error>,
        names: &Names,
        secure: bool,
        now: UnixMs,
    ) -> Security {
        match secrets {
            _ if !secure => Security::Plain,
            Ok(secrets) => {
                AdminCredentials::security(&mut self.credentials, secrets, names, now.0 / 1000)
            }
            Err(error) => Security::Missing(error.to_string()),
        }
    }

    async fn read_set(&self, names: &Names) -> Seen<Option<Value>> {
        let doing = "the StatefulSet cannot be read";
        let sets = self.sets();
        let live = match call(doing, sets.get_opt(&names.cluster)).await {
            Ok(Some(live)) => live,
            Ok(None) => return Seen::Known(None),
            Err(error) => return Seen::Unknown(error.to_string()),
        };
        match serde_json::to_value(&live) {
            Ok(live) if is_ours(&live, names) => Seen::Known(Some(live)),
            Ok(_) => Seen::Unknown(format!(
                "StatefulSet {} exists and does not belong to this cluster",
                names.cluster
            )),
            Err(error) => Seen::Unknown(error.to_string()),
        }
    }

    async fn read_pods(&self, names: &Names, known: u32) -> Pods {
        let by_name: ByName = (Names::pod, Names::slot_of_pod);
        let pods = match self.find(&self.pods(), "pod", names, by_name, known).await {
            Ok(pods) => pods,
            Err(error) => return Seen::Unknown(error.to_string()),
        };
        // A pod without the cluster's labels still belongs to it if it uses its ordinal's PVC.
        let is_ours = |slot: &Slot, pod: &Pod| {
            names.are_on(&pod.metadata) || lives::holds(pod, &names.claim(*slot))
        };
        let ours = pods.into_iter().filter(|(slot, pod)| is_ours(slot, pod));
        Seen::Known(ours.collect())
    }

    async fn read_claims(&self, names: &Names, known: u32) -> Claims {
        let by_name: ByName = (Names::claim, Names::slot_of_claim);
        let claims = self.claims();
        match self.find(&claims, "claim", names, by_name, known).await {
            Ok(claims) => Seen::Known(claims),
            Err(error) => Seen::Unknown(error.to_string()),
        }
    }

    /// Returns the pods or PVCs by ordinal. It lists them by label, and reads by name those below
    /// ordinal `known` that the list lacks. A removed label therefore hides no object (H61).
    async fn find<K>(
        &self,
        api: &Api<K>,
        kind: &str,
        names: &Names,
        (name_of, slot_of): ByName,
        known: u32,
    ) -> Result<BTreeMap<Slot, K>, Error>
    where
        K: Clone + DeserializeOwned + std::fmt::Debug + kube::Resource,
    {
        let params = ListParams::default().labels(&names.selector_text());
        let doing = format!("the {kind}s cannot be listed");
        let listed = call(&doing, api.list(&params)).await?.into_iter();
        let mut found: BTreeMap<Slot, K> = listed
            .filter_map(|object| Some((slot_of(names, &object.name_any())?, object)))
            .collect();
        let hidden = (0..known)
            .map(Slot)
            .filter(|slot| !found.contains_key(slot));
        let reads = hidden.map(|slot| async move {
            let name = name_of(names, slot);
            let doing = format!("{kind} {name} cannot be read");
            Ok::<_, Error>((slot, call(&doing, api.get_opt(&name)).await?))
        });
        for read in join_all(reads).await {
            if let (slot, Some(object)) = read? {
                found.insert(slot, object);
            }
        }
        Ok(found)
    }

    /// Queries the identity of the node in each running pod. A response with another name counts as
    /// no response, because the IP address has been reassigned.
    async fn ask(
        &mut self,
        names: &Names,
        pods: &Seen<BTreeMap<Slot, Pod>>,
        slots: &Seen<SlotsView>,
        security: Security,
    ) -> Nodes {
        let (Seen::Known(pods), Seen::Known(slots)) = (pods, slots) else {
            return Nodes::new();
        };
        let running = slots.lives.iter();
        let running = running.filter(|(_, life)| life.state == LifeState::Running);
        let address = |(slot, _): (&Slot, &InstanceView)| {
            let ip = pods.get(slot)?.status.as_ref()?.pod_ip.clone()?;
            Some((*slot, ip))
        };
        let ips: BTreeMap<Slot, String> = running.filter_map(address).collect();
        let asked: Vec<Slot> = ips.keys().copied().collect();
        let addresses = PodAddresses {
            names: names.clone(),
            ips,
            secure: !matches!(security, Security::Plain),
        };
        let members = self
            .members
            .get_or_insert_with(|| Members::new(addresses.clone()));
        members.addresses = addresses;
        members.secure(security);
        members.prune(&asked);
        let answers = members.identities(&asked).await;
        let checked = |(slot, answer): (Slot, Seen<Answer>)| {
            let life = slots.lives.get(&slot);
            let node = match answer {
                Seen::Known(answer) if answer.name == names.pod(slot) => Seen::Known(NodeView {
                    ready: life.is_some_and(|life| life.ready),
                    ..answer.node
                }),
                Seen::Known(answer) => Seen::Unknown(format!(
                    "a different node, {}, responds at its address",
                    answer.name
                )),
                Seen::Unknown(why) => Seen::Unknown(why),
            };
            (slot, node)
        };
        answers.into_iter().map(checked).collect()
    }

    async fn read_membership(
        &mut self,
        record: &Record,
        slots: &Seen<SlotsView>,
        nodes: &Nodes,
    ) -> Seen<MembershipView> {
        if let Seen::Unknown(why) = slots {
            return Seen::Unknown(why.clone());
        }
        let asked = match who_can_say(record, nodes, self.leader) {
            Ok(asked) => asked,
            Err(why) => return Seen::Unknown(why.to_owned()),
        };
        let Some(members) = &mut self.members else {
            return Seen::Unknown("no member is running".to_owned());
        };
        let seen = members.membership(&asked).await;
        if let Some(view) = seen.known() {
            self.leader = leader_slot(view);
        }
        seen
    }
}

/// Returns how many ordinals could have a pod or a PVC, according to the spec and the status.
fn known_slots(object: &KvCluster, record: &Record) -> u32 {
    let wanted = u32::try_from(object.spec.replicas).unwrap_or(0);
    let members = record.last_members.keys().copied();
    let operation = record.operation.as_ref().and_then(Operation::slot);
    let slots = members.chain(operation).map(Slot::count);
    slots.fold(wanted, u32::max)
}

/// Returns the certificate state that this pass has read. It includes all last known members, so
/// that a member that is down delays a CA rotation.
fn encryption(
    secrets: &Result<Secrets, Error>,
    (object, names, (spec, kept)): (&KvCluster, &Names, &(TlsSpec, Option<Problem>)),
    (record, (slots, pods, nodes)): (&Record, (&Seen<SlotsView>, &Pods, &Nodes)),
    now_s: i64,
) -> Encryption {
    let secrets = match secrets {
        Ok(secrets) => secrets,
        Err(error) => return Encryption::Offered(Seen::Unknown(error.to_string())),
    };
    let lives = slots
        .known()
        .into_iter()
        .flat_map(|slots| slots.lives.keys());
    let all = lives.chain(record.last_members.keys()).copied();
    // A quarantined member is the only one, and the other pods are replaced only after it.
    let mut nodes_seen = nodes.iter();
    let alone = nodes_seen.find(|(_, node)| node.known().is_some_and(NodeView::awaits_admission));
    let asked = object.annotations().get(ANNOTATION_ROTATE_CERTIFICATES);
    let asked = asked.and_then(|text| Asked::parse(text).ok());
    let none = BTreeMap::new();
    let around = tls::Around {
        names,
        spec,
        kept: kept.as_ref(),
        asked: asked.as_ref(),
        slots: alone.map_or_else(|| all.collect(), |(slot, _)| [*slot].into()),
        nodes,
        pods: pods.known().unwrap_or(&none),
        now_s,
    };
    Encryption::Offered(Seen::Known(tls::view(secrets, &around)))
}

fn object_view(object: &KvCluster, left: bool, keyspaces: Seen<Vec<String>>) -> ObjectView {
    let deleting = object.metadata.deletion_timestamp.is_some();
    let orphans = object.finalizers().iter().any(|name| name == "orphan");
    ObjectView {
        uid: ObjectUid(object.uid().unwrap_or_default()),
        namespace: object.namespace(),
        name: object.name_any(),
        generation: object.metadata.generation.unwrap_or_default(),
        deleting,
        // The `orphan` finalizer disappears once all dependents are orphaned, so check `left` too.
        orphans: deleting && (orphans || left),
        finalizer: Some(object.finalizers().iter().any(|name| name == FINALIZER)),
        keyspaces,
        is_replaced: object
            .annotations()
            .get(ANNOTATION_REPLACE_CLUSTER)
            .is_some_and(|value| value == "true"),
        requests_stay: false,
        unreadable: None,
    }
}

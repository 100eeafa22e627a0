//! Performs the live reads of a pass and converts the results for the planner.
//!
//! Nothing is read from a cache (H50). A failed read is `Unknown` with a reason, and never counts
//! as a missing object (H8). Independent reads run concurrently.

use std::collections::BTreeMap;

use futures_util::future::{join_all, join4};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::access::call;
use super::apply::{is_left, is_ours, set_id};
use super::drift;
use super::names::{Names, PodAddresses};
use super::objects::{self, INPUTS, Inputs, Object, Set};
use super::platform::{Kubernetes, LiveObjects, Observation};
use super::tls::{self, AdminCredentials, Secrets};
use super::unused::Pods;
use super::{Error, lives, slots, template};
use crate::certificates::{Asked, Encryption, Problem};
use crate::crd::{
    ANNOTATION_REPLACE_CLUSTER, ANNOTATION_RESTARTED_AT, ANNOTATION_ROTATE_CERTIFICATES, FINALIZER,
    KvCluster, TlsMode, TlsSpec,
};
use crate::desired::Sizes;
use crate::ids::{ObjectUid, Slot, UnixMs};
use crate::observed::{
    InstanceView, LifeState, MembershipView, NodeView, ObjectView, Observed, Role, Seen, SlotsView,
    VolumeView,
};
use crate::platform::calls::who_can_say;
use crate::platform::io::entropy;
use crate::platform::members::{Answer, Members, Security, leader_slot};
use crate::record::{Operation, Record};
use crate::settings;

type Nodes = BTreeMap<Slot, Seen<NodeView>>;
type Claims = Seen<BTreeMap<Slot, PersistentVolumeClaim>>;
/// The functions that map a pod ordinal to the name of its pod or PVC, and back.
type ByName = (fn(&Names, Slot) -> String, fn(&Names, &str) -> Option<Slot>);

/// What the objects depend on, besides the spec.
struct InForce<'a> {
    record: &'a Record,
    tls: &'a TlsSpec,
    voters: u32,
    grows: bool,
    /// `None` if the pods or PVCs could not be read. The members then keep their settings.
    quota_bytes: Option<u64>,
    /// Whether the data does not fit into the memory limit of the spec.
    holds_template: bool,
}

impl Kubernetes {
    pub(super) async fn look(&mut self, cluster: KvCluster) -> Result<Observation, Error> {
        let stored = cluster.status.clone().unwrap_or_default();
        let record = stored.record();
        let now = self.clock.now();
        let names = self.names(&cluster);
        let secure = tls::peers_are_secure(&cluster, &record);
        let known = known_slots(&cluster, &record);
        let (set, pods, claims, mut secrets) = join4(
            self.read_set(&names),
            self.read_pods(&names, known),
            self.read_claims(&names, known),
            self.read_secrets(&names, &cluster.spec.tls, secure),
        )
        .await;
        let left = set.known().and_then(Option::as_ref);
        let left = left.is_some_and(|set| is_left(set, &names));
        let mut slots = slots::view(&set, &pods, &claims, &names, &cluster.spec.storage, now);
        if let Seen::Known(slots) = &mut slots {
            self.apply_history(slots, &pods, now);
            self.locate(&mut slots.lives).await;
            slots.left = left;
            slots.refused = self.refused_pod(&names, slots).await;
        }
        let security = self.security(&secrets, &names, secure, now);
        let nodes = self.ask(&names, &pods, &slots, security).await;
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
        let auth = self.read_auth(&cluster.spec, &membership).await;
        let restore = self.read_restore(&cluster, &record).await;
        let mut live = LiveObjects::new(names, set, &claims, &pods, secrets.ok(), now_s);
        let storage = &cluster.spec.storage;
        let volumes = self.volumes(&live.names, storage, &claims, &slots).await;
        let sizes = Sizes::of(&cluster.spec);
        let quota = sizes.quota(&nodes, capacities(&volumes, &slots));
        let in_force = InForce {
            record: &record,
            tls: &tls.0,
            voters: voters(&membership, &stored),
            grows: grows(&record, &membership),
            quota_bytes: slots.known().map(|_| quota.bytes),
            holds_template: sizes.memory_refusal(&nodes).is_some(),
        };
        let mut objects_due = self.compare(&cluster, &mut live, &in_force, &pods).await;
        if let (Seen::Known(slots), Seen::Known(Some(set)), Some(wanted)) =
            (&mut slots, &live.set, &live.rendered_set)
        {
            slots.can_roll_back = template::previous(set).is_some();
            slots.is_rolled_back = template::is_rolled_back(set, wanted);
        }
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
            restore,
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

    /// Corrects the pods' readiness times and crash counts with what earlier passes have seen.
    fn apply_history(
        &mut self,
        slots: &mut SlotsView,
        pods: &Seen<BTreeMap<Slot, Pod>>,
        now: UnixMs,
    ) {
        self.ready_since.correct(&mut slots.lives, now);
        if let Seen::Known(pods) = pods {
            self.crashes.correct(&mut slots.lives, pods, now);
        }
    }

    pub(super) fn names(&self, object: &KvCluster) -> Names {
        let domain = object.spec.cluster_domain.as_ref();
        Names {
            namespace: self.namespace.clone(),
            cluster: self.name.clone(),
            uid: ObjectUid(object.uid().unwrap_or_default()),
            domain: domain.or(self.domain.as_ref()).cloned(),
        }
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
        let (doing, sets) = ("the StatefulSet cannot be read", self.sets());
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

    /// Renders the objects, and returns the IDs of those that differ from the live ones.
    async fn compare(
        &mut self,
        cluster: &KvCluster,
        live: &mut LiveObjects,
        in_force: &InForce<'_>,
        pods: &Pods,
    ) -> Seen<Vec<String>> {
        let InForce { record, tls, .. } = *in_force;
        if cluster.metadata.deletion_timestamp.is_some() {
            return Seen::Known(Vec::new());
        }
        let wanted = cluster.spec.tls.peer.mode != TlsMode::Disabled;
        if wanted != tls::peers_are_secure(cluster, record) {
            // Peer TLS cannot be toggled, because members with and without it cannot communicate.
            return Seen::Unknown(
                "spec.tls.peer.mode cannot be switched on or off once the cluster exists; set it \
                 back"
                    .to_owned(),
            );
        }
        let restarted_at = cluster.annotations().get(ANNOTATION_RESTARTED_AT);
        let inputs = Inputs {
            names: &live.names,
            spec: &cluster.spec,
            epoch: record.epoch_due(),
            voters: in_force.voters,
            grows: in_force.grows,
            quota_bytes: in_force.quota_bytes.unwrap_or(0),
            restarted_at: restarted_at.map(String::as_str),
            exists: record.is_bootstrapped(),
        };
        let rendered = objects::render(&inputs);
        let mut spec = cluster.spec.clone();
        spec.tls.clone_from(tls);
        let inputs = Inputs {
            spec: &spec,
            ..inputs
        };
        let (mut rendered, set) =
            match rendered.and_then(|objects| Ok((objects, objects::set(&inputs)?))) {
                Ok(both) => both,
                Err(why) => return Seen::Unknown(format!("they cannot be rendered: {why}")),
            };
        if in_force.quota_bytes.is_none() {
            rendered.retain(|object| object.id != objects::settings_id(&inputs));
        }
        rendered.extend(self.unused_settings(live, &rendered, pods).await);
        // Only a spec change can make a Certificate obsolete, so check once per generation.
        if self.certificates_checked != cluster.metadata.generation {
            let unused = self.unused_certificates(&live.names, tls).await;
            if unused.as_ref().is_some_and(Vec::is_empty) && *tls == cluster.spec.tls {
                self.certificates_checked = cluster.metadata.generation;
            }
            let is_new = |object: &Object| rendered.iter().all(|wanted| wanted.id != object.id);
            let unused: Vec<Object> = unused.into_iter().flatten().filter(is_new).collect();
            rendered.extend(unused);
        }
        let secrets = live.secrets.iter().flat_map(|all| all.left(&live.names));
        rendered.extend(secrets.map(|name| objects::taken_over::<Secret>(&live.names, name)));
        let wanted = &cluster.spec.client_secrets;
        match self
            .client_secrets(&live.names, wanted, live.secrets.as_ref())
            .await
        {
            Ok(copies) => rendered.extend(copies),
            Err(why) => return Seen::Unknown(why),
        }
        live.around = match read_objects(&self.client, &self.namespace, &rendered).await {
            Ok(around) => around,
            Err(error) => return Seen::Unknown(error.to_string()),
        };
        let mut due = self.due(live, &rendered);
        // Update the pod template last, so that new pods find the objects that it refers to. The
        // pods must have been read, because they determine which certificates the template may use.
        if let (Some(Some(there)), Seen::Known(_)) = (live.set.known(), pods)
            && due.is_empty()
            && !is_held(there, &set, in_force)
            && (is_left(there, &live.names)
                || self.set_differs(there, &set, cluster.spec.update.adopt_operator_changes))
        {
            due.push(set_id(&self.name));
        }
        live.rendered = rendered;
        live.rendered_set = Some(set);
        Seen::Known(due)
    }

    /// Returns the IDs of the supporting objects that differ, in the order of rendering.
    pub(super) fn due(&self, live: &LiveObjects, rendered: &[Object]) -> Vec<String> {
        let differs = |object: &&Object| match (&object.body, live.around.get(&object.id)) {
            (None, there) => there.is_some_and(|there| is_ours(there, &live.names)),
            (Some(_), None) => true,
            (Some(body), Some(there)) => {
                !self.is_applied(&object.id, &object.digest, there)
                    && !drift::is_as_rendered(there, body, &object.digest)
            }
        };
        let due = rendered.iter().filter(differs);
        due.map(|object| object.id.clone()).collect()
    }

    /// Returns whether the live object is unchanged since the operator applied this digest.
    fn is_applied(&self, id: &str, digest: &str, live: &Value) -> bool {
        let version = live["metadata"]["resourceVersion"].as_str();
        self.applied
            .get(id)
            .is_some_and(|(applied, at)| applied == digest && version == Some(at.as_str()))
    }

    /// Returns whether the template must be replaced. A template that another operator version
    /// rendered from the same spec is kept, unless `adopts` is set (H42).
    fn set_differs(&self, live: &Value, set: &Set, adopts: bool) -> bool {
        let same_spec = drift::annotation(live, INPUTS) == Some(&set.inputs);
        let same_template = drift::annotation(live, objects::RENDERED) == Some(&set.digest);
        if same_spec && !same_template && !adopts {
            return false;
        }
        if self.is_applied(&set_id(&self.name), &set.digest, live) {
            return false;
        }
        let spec = |field: &str| {
            let (live, ours) = (&live["spec"][field], &set.body["spec"][field]);
            drift::holds(live, ours, false)
        };
        let untouched = spec("template") && spec("updateStrategy");
        !(same_spec && same_template && untouched)
    }
}

/// Returns the live counterparts of rendered objects, by ID.
pub(super) async fn read_objects(
    client: &Client,
    namespace: &str,
    rendered: &[Object],
) -> Result<BTreeMap<String, Value>, Error> {
    let reads = rendered.iter().map(|object| async move {
        let api = object.api(client, namespace);
        let doing = format!("{} cannot be read", object.id);
        let live = call(&doing, api.get_opt(&object.name)).await?;
        Ok::<_, Error>((object.id.clone(), live))
    });
    let mut found = BTreeMap::new();
    for read in join_all(reads).await {
        let (id, live) = read?;
        if let Some(live) = live {
            let live = serde_json::to_value(&live)
                .map_err(|error| Error::Unreadable(format!("{id}: {error}")))?;
            found.insert(id, live);
        }
    }
    Ok(found)
}

/// Returns whether a required PodDisruptionBudget differs from the rendered one or is unknown.
fn is_budget_due(rendered: &[Object], due: &Seen<Vec<String>>) -> bool {
    let is_budget = |object: &&Object| object.resource.kind == "PodDisruptionBudget";
    let Seen::Known(due) = due else { return true };
    let wanted = rendered.iter().filter(|object| object.body.is_some());
    wanted
        .filter(is_budget)
        .any(|object| due.contains(&object.id))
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
    let asked = object.annotations().get(ANNOTATION_ROTATE_CERTIFICATES);
    let asked = asked.and_then(|text| Asked::parse(text).ok());
    let none = BTreeMap::new();
    let around = tls::Around {
        names,
        spec,
        kept: kept.as_ref(),
        asked: asked.as_ref(),
        slots: lives.chain(record.last_members.keys()).copied().collect(),
        nodes,
        pods: pods.known().unwrap_or(&none),
        now_s,
    };
    Encryption::Offered(Seen::Known(tls::view(secrets, &around)))
}

/// Returns whether the StatefulSet keeps its template. A quorum recovery needs the new one.
fn is_held(live: &Value, wanted: &Set, in_force: &InForce) -> bool {
    let has_same_epoch = template::epoch(&live["spec"]["template"])
        == template::epoch(&wanted.body["spec"]["template"]);
    in_force.holds_template && has_same_epoch || template::is_rolled_back(live, wanted)
}

/// Returns the capacities of the volumes of the StatefulSet's pods.
fn capacities(volumes: &Seen<BTreeMap<Slot, VolumeView>>, slots: &Seen<SlotsView>) -> Vec<u64> {
    let count = slots.known().and_then(|slots| slots.count);
    // A hibernated cluster has no pods, and all of its volumes count.
    let count = count.filter(|count| *count > 0).unwrap_or(u32::MAX);
    let volumes = volumes.known().into_iter().flatten();
    let used = volumes.filter(|(slot, _)| slot.0 < count);
    used.filter_map(|(_, it)| it.capacity_bytes).collect()
}

fn grows(record: &Record, membership: &Seen<MembershipView>) -> bool {
    let newcomer = record.operation.as_ref().and_then(Operation::newcomer);
    let mut members = membership.known().into_iter().flat_map(|it| &it.members);
    let has_learner = members.any(|(_, member)| member.role == Role::Learner);
    !record.is_bootstrapped() || newcomer.is_some() || has_learner
}

/// Returns the current number of voters, or the last published one if the membership is unknown.
fn voters(membership: &Seen<MembershipView>, stored: &crate::crd::KvClusterStatus) -> u32 {
    match membership {
        Seen::Known(view) => {
            let members = view.members.values();
            let voters = members.filter(|member| member.role == Role::Voter).count();
            u32::try_from(voters).unwrap_or(u32::MAX)
        }
        Seen::Unknown(_) => u32::try_from(stored.replicas.unwrap_or(0)).unwrap_or(0),
    }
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
        finalizer: object.finalizers().iter().any(|name| name == FINALIZER),
        keyspaces,
        is_replaced: object
            .annotations()
            .get(ANNOTATION_REPLACE_CLUSTER)
            .is_some_and(|it| it == "true"),
        requests_stay: false,
        unreadable: None,
    }
}

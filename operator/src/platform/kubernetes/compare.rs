//! Renders a cluster's objects, and finds those that differ from the live ones.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::{Secret, ServiceAccount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;

use super::access::{call, call_optional};
use super::apply::{is_left, is_ours, set_id};
use super::names::Names;
use super::objects::{self, INPUTS, ISSUER_GROUP, Inputs, Object, Set};
use super::platform::{Kubernetes, LiveObjects};
use super::unused::Pods;
use super::{Error, drift, template, tls};
use crate::crd::{ANNOTATION_RESTARTED_AT, KvCluster, TlsMode, TlsSpec};
use crate::desired::Sizes;
use crate::fit;
use crate::ids::Slot;
use crate::observed::{
    MemberView, MembershipView, NodeView, Quota, Role, Seen, SlotsView, VolumeView,
};
use crate::record::{Operation, Record, Usage};

/// What the objects depend on, besides the spec.
pub(super) struct InForce<'a> {
    record: &'a Record,
    tls: &'a TlsSpec,
    voters: u32,
    pub quota: Quota,
    /// If the pods or PVCs could not be read, the members keep their settings.
    is_quota_known: bool,
    /// The members' memory limit, if the data does not fit into that of the spec.
    held_memory_bytes: Option<u64>,
}

/// The members and their volumes, as one pass has read them.
pub(super) struct Found<'a> {
    pub membership: &'a Seen<MembershipView>,
    pub nodes: &'a BTreeMap<Slot, Seen<NodeView>>,
    pub slots: &'a Seen<SlotsView>,
    pub volumes: &'a Seen<BTreeMap<Slot, VolumeView>>,
}

impl<'a> InForce<'a> {
    pub fn new(cluster: &KvCluster, record: &'a Record, tls: &'a TlsSpec, found: &Found) -> Self {
        let sizes = Sizes::of(&cluster.spec);
        let usage = Usage::of(found.nodes, record);
        InForce {
            record,
            tls,
            voters: voters(found.membership, cluster, record),
            quota: sizes.quota(usage, capacities(found.volumes, found.slots)),
            is_quota_known: found.slots.known().is_some(),
            held_memory_bytes: (sizes.memory_refusal(usage).and(usage))
                .map(|usage| usage.memory_limit_bytes),
        }
    }
}

impl Kubernetes {
    /// Renders the objects, and returns the IDs of those that differ from the live ones.
    pub(super) async fn compare(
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
        // A new StatefulSet or epoch cannot keep its template, so it keeps the memory limit alone.
        let is_held = in_force.held_memory_bytes.is_some() && has_epoch(live, record.epoch_due());
        let fitted = in_force.held_memory_bytes.filter(|_| !is_held);
        let fitted = fitted.map(|bytes| {
            Box::new(KvCluster {
                spec: fit::with_memory(&cluster.spec, bytes),
                ..cluster.clone()
            })
        });
        let source = fitted.as_deref().unwrap_or(cluster);
        let (mut rendered, set) = match self.render(source, &live.names, in_force).await {
            Ok(both) => both,
            Err(why) => return Seen::Unknown(why),
        };
        // A Certificate would lose the domains that only the Secrets still show.
        rendered.retain(|it| live.secrets.is_some() || it.resource.group != ISSUER_GROUP);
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
            && !is_held
            && !template::is_rolled_back(there, &set)
            && (is_left(there, &live.names)
                || template::has_rejection(there)
                || self.set_differs(there, &set, cluster.spec.update.adopt_operator_changes))
        {
            due.push(set_id(&self.name));
        }
        live.rendered = rendered;
        live.rendered_set = Some(set);
        Seen::Known(due)
    }

    /// Reads the members' ServiceAccount, and renders the objects with it.
    async fn render(
        &self,
        cluster: &KvCluster,
        names: &Names,
        in_force: &InForce<'_>,
    ) -> Result<(Vec<Object>, Set), String> {
        let accounts: Api<ServiceAccount> = Api::namespaced(self.client.clone(), &self.namespace);
        let name = objects::account_name(names, &cluster.spec);
        let doing = format!("ServiceAccount {name} cannot be read");
        let account = call(&doing, accounts.get_opt(name)).await;
        let account = account.map_err(|error| error.to_string())?;
        render(
            cluster,
            names,
            in_force,
            account.as_ref().map(|it| &it.metadata),
        )
        .map_err(|why| format!("they cannot be rendered: {why}"))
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
            let live = &live["spec"][field];
            let ours = &set.body["spec"][field];
            drift::holds(live, ours, false)
        };
        let untouched = spec("template") && spec("updateStrategy");
        !(same_spec && same_template && untouched)
    }
}

/// Renders the supporting objects, and the StatefulSet with the certificates that are in effect.
fn render(
    cluster: &KvCluster,
    names: &Names,
    in_force: &InForce,
    account: Option<&ObjectMeta>,
) -> Result<(Vec<Object>, Set), String> {
    let restarted_at = cluster.annotations().get(ANNOTATION_RESTARTED_AT);
    let inputs = Inputs {
        names,
        spec: &cluster.spec,
        epoch: in_force.record.epoch_due(),
        voters: in_force.voters,
        quota_bytes: in_force.quota.bytes,
        account,
        restarted_at: restarted_at.map(String::as_str),
        exists: in_force.record.is_bootstrapped(),
    };
    let mut rendered = objects::render(&inputs)?;
    if !in_force.is_quota_known {
        rendered.retain(|object| object.id != objects::settings_id(&inputs));
    }
    let mut spec = cluster.spec.clone();
    spec.tls.clone_from(in_force.tls);
    let inputs = Inputs {
        spec: &spec,
        ..inputs
    };
    Ok((rendered, objects::set(&inputs)?))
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
        let live = match object.resource.group.as_str() {
            ISSUER_GROUP => call_optional(&doing, api.get(&object.name)).await?,
            _ => call(&doing, api.get_opt(&object.name)).await?,
        };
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
pub(super) fn is_budget_due(rendered: &[Object], due: &Seen<Vec<String>>) -> bool {
    let is_budget = |object: &&Object| object.resource.kind == "PodDisruptionBudget";
    let Seen::Known(due) = due else { return true };
    let wanted = rendered.iter().filter(|object| object.body.is_some());
    wanted
        .filter(is_budget)
        .any(|object| due.contains(&object.id))
}

/// Returns whether the StatefulSet exists, and starts its pods in this epoch.
fn has_epoch(live: &LiveObjects, epoch: u64) -> bool {
    let set = live.set.known().and_then(Option::as_ref);
    set.is_some_and(|set| *template::epoch(&set["spec"]["template"]) == *epoch.to_string())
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

/// Returns the number of voters, including a learner that is about to be promoted. A pod that has
/// not joined yet may never be scheduled, so counting it could block drains indefinitely.
fn voters(membership: &Seen<MembershipView>, cluster: &KvCluster, record: &Record) -> u32 {
    let count = |number: i32| u32::try_from(number).unwrap_or(0);
    let wanted = count(cluster.spec.replicas);

    let Seen::Known(view) = membership else {
        // Adopted members may be running before their number is known.
        let published = cluster.status.as_ref().and_then(|status| status.replicas);
        let last = published.filter(|it| *it > 0).map_or(wanted, count);
        let newcomer = record.operation.as_ref().and_then(Operation::newcomer);
        return last + u32::from(newcomer.is_some_and(|it| it.directory.is_some()));
    };

    let counts = |member: &&MemberView| {
        let is_wanted = member.slot.is_some_and(|slot| slot.0 < wanted);
        let is_ready = is_wanted && member.caught_up && member.in_contact;
        member.role == Role::Voter || is_ready || view.changing
    };
    u32::try_from(view.members.values().filter(counts).count()).unwrap_or(u32::MAX)
}

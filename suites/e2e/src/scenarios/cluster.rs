//! A KvCluster under test: creates and changes it, waits for convergence, and records which members
//! went down.

use super::Kube;
use super::chart::{create_namespace, operator_log};
use super::follow::{Follow, Objects, lock, text};
use super::promises::{self, Broken};
use crate::image::METRICS_PORT;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long the cluster may take to converge after a change.
pub const CONVERGED_MAX: Duration = Duration::from_secs(180);

/// Returns the manifest of a cluster with 1Gi volumes and the spec fields in `more`. TLS is
/// disabled, because the writer uses plain HTTP.
pub fn plain(name: &str, replicas: usize, more: &str) -> String {
    format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {{name: {name}}}\nspec:\n  \
         replicas: {replicas}\n  storage: {{size: 1Gi}}\n  \
         tls: {{peer: {{mode: Disabled}}, client: {{mode: Disabled}}}}\n{more}"
    )
}

/// A KvCluster under test, with watches on it and on its pods.
pub struct Cluster {
    kube: Kube,
    namespace: String,
    name: String,
    object: RefCell<Follow>,
    pods: Follow,
    down: Arc<Mutex<Down>>,
    broken: Broken,
    has_faults: Cell<bool>,
}

/// Tracks which voters have gone down, based on pod events.
#[derive(Default)]
struct Down {
    /// The UIDs of voter pods that were Ready and no longer are, by pod name.
    now: BTreeMap<String, String>,
    /// The UIDs of Ready pods, by pod name.
    up: BTreeMap<String, String>,
    /// The largest number of voters that were down concurrently since `Cluster::mark` was called.
    most: usize,
    /// The order in which pods went down since `Cluster::mark` was called.
    order: Vec<String>,
}

impl Down {
    /// Updates the set of down voters after a pod event. A removed member's pod does not count,
    /// although its role label changes only after the pod starts to terminate. A voter's
    /// replacement pod counts as down even before it has a role label.
    fn see(&mut self, name: &str, pods: &Objects) {
        let pod = pods.get(name);
        let role = pod.map(|pod| text(&pod["metadata"]["labels"]["quorate.dev/role"]));
        let uid = pod.map(|pod| text(&pod["metadata"]["uid"]));
        if let Some(uid) = uid.clone().filter(|_| pod.is_some_and(is_up)) {
            self.now.remove(name);
            self.up.insert(name.to_owned(), uid);
            return;
        }
        if let Some(was_up) = self.up.remove(name) {
            self.now.insert(name.to_owned(), was_up);
            self.order.push(name.to_owned());
        }
        let voter = role.is_none_or(|role| role == "voter");
        if !voter && self.now.get(name) == uid.as_ref() {
            self.now.remove(name);
            self.order.pop_if(|last| last == name);
        }
        self.most = self.most.max(self.now.len());
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    /// The UID, which changes when the pod is recreated.
    pub uid: String,
    pub restarts: i64,
    /// Whether the pod is Ready and not terminating.
    pub up: bool,
}

impl Cluster {
    /// Creates a namespace that enforces restricted pod security, creates the KvCluster in it, and
    /// starts to watch it.
    pub fn create(kube: &Kube, namespace: &str, manifest: &str) -> Result<Self> {
        create_namespace(kube, namespace)?;
        let more = if kube.topology.assign_user_ids {
            "  platformUserIDs: true\n"
        } else {
            ""
        };
        let manifest = &format!("{manifest}{more}");
        let args = ["create", "--namespace", namespace, "--filename=-"];
        let output = kube.try_kubectl(&[&args[..], &["--output=name"]].concat(), manifest)?;
        if !output.status.success() {
            bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
        }
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let name = said.trim().rsplit('/').next().unwrap_or_default();
        Self::watch(kube, namespace, name)
    }

    /// Watches a KvCluster that exists.
    pub fn watch(kube: &Kube, namespace: &str, name: &str) -> Result<Self> {
        let broken = Broken::default();
        let scope = ["--namespace", namespace];
        let label = format!(
            "--selector=app.kubernetes.io/instance={name},app.kubernetes.io/component=node"
        );
        let pods = [&["pods"], &scope[..], &[&label]].concat();
        let down: Arc<Mutex<Down>> = Arc::default();
        let seen = down.clone();
        let each = move |name: &str, pods: &Objects| lock(&seen).see(name, pods);
        Ok(Self {
            kube: kube.clone(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            object: RefCell::new(follow_object(kube, namespace, name, &broken)?),
            pods: Follow::start(kube, &pods, Box::new(each))?,
            down,
            broken,
            has_faults: Cell::new(false),
        })
    }

    /// Fails if `Ready` was true before the spec took effect, or after an unexpected Warning event.
    pub fn check_promises(&self) -> Result<()> {
        let broken = lock(&self.broken).join("\n");
        ensure!(broken.is_empty(), "Ready was true too early:\n{broken}");
        match self.object()["metadata"]["uid"].as_str() {
            Some(uid) if !self.has_faults.get() => {
                promises::no_warnings(&self.kube, &self.namespace, uid)
            }
            _ => Ok(()),
        }
    }

    /// Announces that the scenario injects a fault. From now on, Warning events are expected.
    pub fn expect_warnings(&self) -> Result<()> {
        self.check_promises()?;
        self.has_faults.set(true);
        Ok(())
    }

    /// Like [`Self::create`], for a manifest or a platform that is faulty from the start.
    pub fn create_faulty(kube: &Kube, namespace: &str, manifest: &str) -> Result<Self> {
        let cluster = Self::create(kube, namespace, manifest)?;
        cluster.has_faults.set(true);
        Ok(cluster)
    }

    /// Returns the metrics of a pod through the API server's proxy.
    pub fn metrics(&self, pod: &str) -> Result<String> {
        let namespace = &self.namespace;
        let port = METRICS_PORT;
        let page = format!("/api/v1/namespaces/{namespace}/pods/{pod}:{port}/proxy/metrics");
        self.kube.kubectl(&["get", "--raw", &page])
    }

    pub fn kube(&self) -> &Kube {
        &self.kube
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    pub fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.kube
            .kubectl(&[&["--namespace", &self.namespace], args].concat())
    }

    pub fn json(&self, args: &[&str]) -> Result<Value> {
        self.kube
            .json(&[&["--namespace", &self.namespace], args].concat())
    }

    pub fn apply(&self, manifest: &str) -> Result<()> {
        let args = ["apply", "--namespace", &self.namespace, "--filename=-"];
        let output = self.kube.try_kubectl(&args, manifest)?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}", said.trim());
        Ok(())
    }

    /// Applies a merge patch to the KvCluster, and waits until [`Self::object`] shows the change.
    pub fn patch(&self, patch: &str) -> Result<()> {
        let patch = format!("--patch={patch}");
        let args = ["patch", "kvcluster", &self.name, "--type=merge", &patch];
        let generation = "--output=jsonpath={.metadata.generation}";
        let generation = self.kubectl(&[&args[..], &[generation]].concat())?;
        let generation: i64 = generation.trim().parse().context("no generation")?;
        self.wait("the spec change is observed", CONVERGED_MAX, |object| {
            object["metadata"]["generation"].as_i64() >= Some(generation)
        })
    }

    pub fn scale(&self, replicas: usize) -> Result<()> {
        let replicas = format!("--replicas={replicas}");
        self.kubectl(&["scale", "kvcluster", &self.name, &replicas])
            .map(drop)
    }

    pub fn pod(&self, slot: usize) -> String {
        format!("{}-{slot}", self.name)
    }

    /// Returns the cluster's pods as the watch last saw them.
    pub fn pods(&self) -> BTreeMap<String, Pod> {
        let pods = self.pods.objects();
        pods.iter()
            .map(|(name, pod)| (name.clone(), pod_of(pod)))
            .collect()
    }

    /// Returns the KvCluster as the watch last saw it.
    pub fn object(&self) -> Value {
        let mut objects = self.object.borrow().objects();
        objects.remove(&self.name).unwrap_or_default()
    }

    /// Returns the leader's pod according to the status.
    pub fn leader(&self) -> Result<String> {
        let object = self.object();
        let pod = text(&object["status"]["leader"]["pod"]);
        ensure!(!pod.is_empty(), "the status names no leader");
        Ok(pod)
    }

    /// Restarts the KvCluster watch, which the API server closes when the CRD changes.
    pub fn follow_again(&self) -> Result<()> {
        let watch = follow_object(&self.kube, &self.namespace, &self.name, &self.broken)?;
        self.object.replace(watch);
        Ok(())
    }

    /// Waits until `holds` is true for the KvCluster.
    pub fn wait(
        &self,
        what: &str,
        longest: Duration,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        let there = |objects: &Objects| objects.get(&self.name).is_some_and(&holds);
        self.object
            .borrow()
            .wait(what, longest, there)
            .map_err(|error| error.context(self.evidence()))
    }

    /// Waits until `holds` is true for the pods.
    pub fn wait_pods(
        &self,
        what: &str,
        longest: Duration,
        holds: impl Fn(&BTreeMap<String, Pod>) -> bool,
    ) -> Result<()> {
        let holds = |pods: &Objects| {
            let pods = pods.iter().map(|(name, pod)| (name.clone(), pod_of(pod)));
            holds(&pods.collect())
        };
        self.pods
            .wait(what, longest, holds)
            .map_err(|error| error.context(self.evidence()))
    }

    /// Waits until each of these pods has been replaced by a new pod with the same name.
    pub fn wait_replaced(&self, before: &BTreeMap<String, Pod>) -> Result<()> {
        self.wait_pods("the pods are replaced", CONVERGED_MAX, |pods| {
            let mut old = before.iter();
            old.all(|(name, old)| pods.get(name).is_some_and(|pod| pod.uid != old.uid))
        })
    }

    /// Waits until exactly this many pods exist and are Ready voters, and the status reports that
    /// the latest spec is fully reconciled.
    pub fn wait_converged(&self, replicas: usize) -> Result<()> {
        self.wait_pods(
            &format!("{replicas} pods are Ready"),
            CONVERGED_MAX,
            |pods| pods.len() == replicas && pods.values().all(|pod| pod.up),
        )?;
        let what = format!("{} has converged to {replicas} voters", self.name);
        self.wait(&what, CONVERGED_MAX, |object| {
            let pods = self.pods();
            pods.len() == replicas
                && pods.values().all(|pod| pod.up)
                && has_converged(object, &pods)
        })
    }

    pub fn client_address(&self) -> Result<SocketAddr> {
        let service = format!("{}-client", self.name);
        let service = self.json(&["get", "service", &service])?;
        let address = text(&service["spec"]["clusterIP"]);
        let address = address.parse().context("the Service has no address")?;
        Ok(SocketAddr::new(address, 2379))
    }

    pub fn quorate(&self, pod: &str, args: &[&str]) -> Result<String> {
        self.kubectl(&[&["exec", pod, "--", "quorate"], args].concat())
    }

    /// Requests the eviction of a pod, as a drain does. Returns false if the PDB blocks it.
    pub fn evict(&self, pod: &str) -> Result<bool> {
        self.request_eviction(pod, "")
    }

    /// Returns whether the PDB allows the eviction of a pod, and evicts nothing.
    pub fn may_evict(&self, pod: &str) -> Result<bool> {
        self.request_eviction(pod, "?dryRun=All")
    }

    fn request_eviction(&self, pod: &str, query: &str) -> Result<bool> {
        let namespace = &self.namespace;
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/eviction{query}");
        let eviction = serde_json::json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod, "namespace": self.namespace},
        });
        let args = ["create", "--raw", &path, "--filename=-"];
        let output = self.kube.try_kubectl(&args, &eviction.to_string())?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        if !output.status.success() && !said.contains("disruption budget") {
            bail!("the eviction of {pod}: {}", said.trim());
        }
        Ok(output.status.success())
    }

    /// Resets the record of which voters went down, which [`Self::went_down`] returns.
    pub fn mark(&self) {
        let mut down = lock(&self.down);
        down.most = down.now.len();
        down.order.clear();
    }

    /// Returns the peak number of voters down since the last `mark`, and the order they went down.
    pub fn went_down(&self) -> (usize, Vec<String>) {
        let down = lock(&self.down);
        (down.most, down.order.clone())
    }

    /// Returns objects, conditions and logs for a failure message.
    pub fn evidence(&self) -> String {
        let objects = self.kubectl(&["get", "kvclusters,pods,pvc,statefulsets"]);
        let object = self.object();
        let operation = &object["status"]["operation"];
        let selector = format!("--selector=app.kubernetes.io/instance={}", self.name);
        let members = self.kubectl(&["logs", &selector, "--prefix", "--tail=12"]);
        format!(
            "{}\n{}operation: {operation}\nmembers: {}\n{}\nthe operator:\n{}",
            objects.unwrap_or_default(),
            conditions(&object),
            object["status"]["members"],
            members.unwrap_or_default(),
            operator_log(&self.kube, 20)
        )
    }

    /// Starts to delete the namespace, so that the cleanup overlaps with the next scenario. A
    /// failed scenario skips this call, so that its cluster remains for inspection.
    pub fn clear(self) -> Result<()> {
        self.check_promises()?;
        self.kube
            .kubectl(&["delete", "namespace", &self.namespace, "--wait=false"])
            .map(drop)
    }
}

fn follow_object(kube: &Kube, namespace: &str, name: &str, broken: &Broken) -> Result<Follow> {
    let field = format!("--field-selector=metadata.name={name}");
    let args = ["kvclusters", "--namespace", namespace, &field];
    Follow::start(kube, &args, promises::watch_ready(kube, namespace, broken))
}

pub fn has(object: &Value, type_: &str, status: &str) -> bool {
    condition(object, type_)["status"] == status
}

/// Returns the status condition of this type, or JSON null if the object has none.
pub fn condition<'o>(object: &'o Value, type_: &str) -> &'o Value {
    let conditions = object["status"]["conditions"].as_array();
    let mut all = conditions.into_iter().flatten();
    let found = all.find(|condition| condition["type"] == type_);
    found.unwrap_or(&Value::Null)
}

/// Returns whether the status describes the latest spec and these pods, with no work pending.
fn has_converged(object: &Value, pods: &BTreeMap<String, Pod>) -> bool {
    let status = &object["status"];
    let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
    let settled = |member: &Value| {
        let pod = pods.get(&text(&member["pod"]));
        let same = pod.is_some_and(|pod| member["podUID"] == *pod.uid);
        same && member["role"] == "Voter" && member["ready"] == true
    };
    object["metadata"]["generation"] == status["observedGeneration"]
        && status["operation"].is_null()
        && status["readyReplicas"] == pods.len()
        && members.len() == pods.len()
        && members.iter().all(settled)
        && has(object, "Ready", "True")
        && has(object, "Reconciling", "False")
}

fn pod_of(pod: &Value) -> Pod {
    Pod {
        uid: text(&pod["metadata"]["uid"]),
        restarts: pod["status"]["containerStatuses"][0]["restartCount"]
            .as_i64()
            .unwrap_or(0),
        up: is_up(pod),
    }
}

fn is_up(pod: &Value) -> bool {
    pod["metadata"]["deletionTimestamp"].is_null() && has(pod, "Ready", "True")
}

pub fn conditions(object: &Value) -> String {
    let conditions = object["status"]["conditions"].as_array();
    let line = |condition: &Value| {
        let word = |name: &str| text(&condition[name]);
        let type_ = word("type");
        let status = word("status");
        let reason = word("reason");
        format!("{type_}={status} {reason}: {}\n", word("message"))
    };
    conditions.into_iter().flatten().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(uid: &str, ready: &str, role: &str) -> Option<Value> {
        Some(json!({
            "metadata": {"uid": uid, "labels": {"quorate.dev/role": role}},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }))
    }

    #[test]
    fn peak_count_of_down_voters_excludes_removed_members() {
        let mut down = Down::default();
        let mut pods = Objects::new();
        let mut show = |name: &str, pod: Option<Value>| {
            match pod {
                Some(pod) => drop(pods.insert(name.to_owned(), pod)),
                None => drop(pods.remove(name)),
            }
            down.see(name, &pods);
            down.most
        };
        for name in ["a", "b", "c", "d"] {
            show(name, pod("1", "False", ""));
            let most = show(name, pod("1", "True", "voter"));
            assert_eq!(most, 0, "one that starts has not gone down");
        }
        // The highest ordinal is scaled away: its member is removed, and then its pod.
        show("d", pod("1", "False", "voter"));
        show("d", pod("1", "False", ""));
        assert_eq!(show("d", None), 1);
        assert_eq!(show("a", None), 1);
        assert_eq!(show("a", pod("2", "True", "voter")), 1);
        assert_eq!(show("b", pod("1", "False", "voter")), 1);
        show("b", None);
        // A voter's replacement pod has no role label yet, and its member still counts as down.
        show("b", pod("2", "False", ""));
        assert_eq!(show("c", pod("1", "False", "voter")), 2);
        assert_eq!(down.order, ["a", "b", "c"]);
    }
}

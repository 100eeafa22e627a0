//! An in-process Kubernetes API server with UIDs, resource versions, preconditions and injected
//! faults.
//!
//! It supports the requests that the operator uses: get, list by labels, create, merge patch, JSON
//! patch, server-side apply, status, and delete with preconditions. It rejects what a real API
//! server would reject.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

/// The name of the simulated `KvCluster`.
pub const CLUSTER: &str = "orders";
/// The namespace of the simulated `KvCluster`.
pub const NAMESPACE: &str = "data";

/// A fault that is injected into one write request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The write has no effect, as if the operator crashed first or the server was down.
    Before,
    /// The write takes effect, but the operator crashes or the response is lost.
    After,
    /// The write is rejected with 409.
    Conflict,
    /// The write is rejected with 429.
    TooMany,
    /// The write takes effect, but returns 503.
    DoneAnd503,
}

/// Every [`Fault`] variant, for tests that inject each one in sequence.
pub const FAULTS: [Fault; 5] = [
    Fault::Before,
    Fault::After,
    Fault::Conflict,
    Fault::TooMany,
    Fault::DoneAnd503,
];

/// The objects, by path.
pub type Objects = BTreeMap<String, Value>;

/// The state of the simulated API server: its objects, injected faults and recorded calls.
#[derive(Default)]
pub struct Store {
    /// The current objects, keyed by URL path. Direct edits do not update `resourceVersion`.
    pub objects: Objects,
    /// Earlier states of all objects, the newest last, from which stale reads are served.
    history: Vec<Objects>,
    /// If set, earlier states are not kept, so reads are never stale.
    pub keeps_no_history: bool,
    /// The number of writes by which reads lag behind the current state.
    pub lag: usize,
    /// Grows with every change of an object.
    pub version: u64,
    uids: u64,
    /// The number of write requests that the operator has sent.
    pub writes: usize,
    /// The index of a write request, and the fault to inject into it.
    pub fault: Option<(usize, Fault)>,
    /// The resource type, such as `pods`, whose reads fail.
    pub blind: Option<&'static str>,
    /// The resource type whose writes are rejected, as if by an admission policy or a quota.
    pub refused: Option<&'static str>,
    /// The resource type whose CRD is not installed.
    pub uninstalled: Option<&'static str>,
    /// The resource type for which a proxy returns 404, although its CRD is installed.
    pub misrouted: Option<&'static str>,
    /// Verb and resource of every call.
    pub calls: BTreeSet<(String, String)>,
    /// The API server's current time, in seconds since 1970.
    pub clock: i64,
    /// Whether the test edits objects directly, so that a size may briefly be too small.
    pub edited: bool,
    /// If set, the garbage collector delays the orphan deletion of a `KvCluster`.
    pub collector_waits: bool,
    /// If set, a simulated quota rejects the creation of pods.
    pub no_pods: bool,
    /// If set, no volume can be expanded.
    pub full: bool,
    /// If set, a volume neither grows nor reports an error.
    pub resizer_is_down: bool,
}

/// A shared handle to the simulated API server.
#[derive(Clone, Default)]
pub struct Api(Arc<Mutex<Store>>);

type Answer = Result<Value, (u16, String)>;

fn refuse<T>(code: u16, reason: &str) -> Result<T, (u16, String)> {
    Err((code, reason.to_owned()))
}

struct Target {
    collection: String,
    resource: String,
    name: Option<String>,
    sub: Option<String>,
}

fn target(path: &str) -> Target {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    // The prefix has two segments (`api/v1`) or three (`apis/GROUP/VERSION`).
    let mut at = if parts[0] == "api" { 2 } else { 3 };
    if parts.get(at) == Some(&"namespaces") && parts.len() > at + 2 {
        at += 2;
    }
    Target {
        collection: format!("/{}", parts[..=at].join("/")),
        resource: parts[at].to_owned(),
        name: parts.get(at + 1).map(|name| (*name).to_owned()),
        sub: parts.get(at + 2).map(|sub| (*sub).to_owned()),
    }
}

impl Api {
    /// Locks the server's state. API calls block until the guard is dropped.
    pub fn store(&self) -> MutexGuard<'_, Store> {
        self.0
            .lock()
            .expect("nothing panics while it holds the store")
    }

    /// Creates a Kubernetes client that calls this server in process. Requires a Tokio runtime.
    pub fn client(&self) -> Client {
        let api = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let api = api.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.expect("a body in memory").to_bytes();
                let query = head.uri.query().unwrap_or_default().to_owned();
                let answer = api
                    .store()
                    .serve(&head.method, head.uri.path(), &query, &body);
                let Some((code, value)) = answer else {
                    return Err(std::io::Error::other("the connection was lost"));
                };
                let body = serde_json::to_vec(&value).expect("a JSON value");
                let body = Full::new(bytes::Bytes::from(body));
                Ok(Response::builder()
                    .status(code)
                    .body(body)
                    .expect("a response"))
            }
        });
        Client::new(service, NAMESPACE)
    }
}

impl Store {
    fn discovery(&self) -> Value {
        let kinds = ["kvclusters", "kvkeyspaces"].into_iter();
        let installed = kinds.filter(|name| self.uninstalled != Some(name));
        json!({"resources": Vec::from_iter(installed.map(|name| json!({"name": name})))})
    }

    fn serve(
        &mut self,
        method: &Method,
        path: &str,
        query: &str,
        body: &[u8],
    ) -> Option<(u16, Value)> {
        if path == "/apis/quorate.dev/v1alpha1" {
            return Some((200, self.discovery()));
        }
        let to = target(path);
        let body: Value = serde_json::from_slice(body).unwrap_or(Value::Null);
        let verb = match (method.as_str(), &to.name) {
            ("GET", None) => "list",
            ("GET", Some(_)) => "get",
            ("POST", _) => "create",
            ("PUT", _) => "update",
            ("PATCH", _) => "patch",
            _ => "delete",
        };
        let sub = to
            .sub
            .as_ref()
            .map_or(String::new(), |sub| format!("/{sub}"));
        let resource = format!("{}{sub}", to.resource);
        self.calls.insert((verb.to_owned(), resource));
        if [self.uninstalled, self.misrouted].contains(&Some(to.resource.as_str())) {
            return Some((404, json!("404 page not found")));
        }
        let reads = method == Method::GET;
        if reads && self.blind == Some(to.resource.as_str()) {
            return None;
        }
        if !reads && self.refused == Some(to.resource.as_str()) {
            return Some(problem(403, "Forbidden"));
        }
        let fault = match self.fault {
            Some((number, fault)) if !reads && number == self.writes => Some(fault),
            _ => None,
        };
        self.writes += usize::from(!reads);
        match fault {
            Some(Fault::Before) => return None,
            Some(Fault::Conflict) => return Some(problem(409, "Conflict")),
            Some(Fault::TooMany) => return Some(problem(429, "TooManyRequests")),
            Some(Fault::After | Fault::DoneAnd503) | None => {}
        }
        if !reads && !self.keeps_no_history {
            self.history.push(self.objects.clone());
        }
        let answer = match verb {
            "list" => self.list(&to, query),
            "get" => self.get(&to),
            "create" if to.sub.as_deref() == Some("eviction") => self.evict(&to, &body),
            "create" => self.create(&to, body),
            "delete" => self.delete(&to, &body),
            "update" => self.replace(&to, &body),
            _ => self.patch(&to, query, &body),
        };
        match fault {
            Some(Fault::After) => None,
            Some(_) => Some(problem(503, "ServiceUnavailable")),
            None => Some(match answer {
                Ok(value) => (200, value),
                Err((code, reason)) => problem(code, &reason),
            }),
        }
    }

    fn seen(&self) -> &Objects {
        match self.history.len().checked_sub(self.lag) {
            Some(at) if self.lag > 0 => &self.history[at],
            _ => &self.objects,
        }
    }

    fn get(&self, to: &Target) -> Answer {
        match self.seen().get(&path(to)) {
            Some(object) => Ok(object.clone()),
            None => refuse(404, "NotFound"),
        }
    }

    fn list(&self, to: &Target, query: &str) -> Answer {
        let selector = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("labelSelector="))
            .map(|text| {
                text.replace("%2F", "/")
                    .replace("%3D", "=")
                    .replace("%2C", ",")
                    .replace("%21", "!")
            })
            .unwrap_or_default();
        let inside = format!("{}/", to.collection);
        let objects = self.seen().iter().filter(|(path, object)| {
            let labels = &object["metadata"]["labels"];
            let holds = |term: &str| match (term.split_once("!="), term.split_once('=')) {
                (Some((key, value)), _) => labels[key] != *value,
                (None, Some((key, value))) => labels[key] == *value,
                (None, None) => term.is_empty() || !labels[term].is_null(),
            };
            path.starts_with(&inside) && selector.split(',').all(holds)
        });
        let items: Vec<&Value> = objects.map(|(_, object)| object).collect();
        let version = self.version.to_string();
        Ok(json!({"kind": "List", "apiVersion": "v1", "items": items,
            "metadata": {"resourceVersion": version}}))
    }

    /// Creates an object, with the metadata and defaults that the API server adds.
    fn create(&mut self, to: &Target, mut object: Value) -> Answer {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let path = format!("{}/{name}", to.collection);
        if self.objects.contains_key(&path) {
            return refuse(409, "AlreadyExists");
        }
        self.uids += 1;
        let kind = &to.resource;
        object["metadata"]["uid"] = json!(format!("{kind}-{}", self.uids));
        object["metadata"]["creationTimestamp"] = json!(self.time());
        object["metadata"]["generation"] = json!(1);
        let class = &object["spec"]["storageClassName"];
        if kind == "persistentvolumeclaims" && class.is_null() {
            object["spec"]["storageClassName"] = json!("standard");
        }
        if kind == "statefulsets" && object["spec"]["replicas"].is_null() {
            object["spec"]["replicas"] = json!(1);
        }
        self.put(&path, object.clone());
        Ok(self.objects[&path].clone())
    }

    /// Returns [`Self::clock`] as an RFC 3339 timestamp, the format of Kubernetes metadata.
    pub fn time(&self) -> String {
        let at = k8s_openapi::jiff::Timestamp::from_second(self.clock);
        at.expect("a time").to_string()
    }

    /// Stores an object under a new version, unless nothing changed.
    pub fn put(&mut self, path: &str, mut object: Value) {
        let old = self.objects.get(path);
        if let Some(old) = old {
            object["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"].clone();
            if *old == object {
                return;
            }
            if old["spec"] != object["spec"] {
                let generation = old["metadata"]["generation"].as_i64().unwrap_or(0);
                object["metadata"]["generation"] = json!(generation + 1);
            }
        }
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        let gone = !object["metadata"]["deletionTimestamp"].is_null()
            && object["metadata"]["finalizers"]
                .as_array()
                .is_none_or(Vec::is_empty);
        if gone && !path.contains("/pods/") && !path.contains("/persistentvolumeclaims/") {
            self.objects.remove(path);
        } else {
            self.objects.insert(path.to_owned(), object);
        }
    }

    /// Returns the live object if it matches the UID and resource version in `change`.
    fn fitting(&self, to: &Target, change: &Value) -> Answer {
        let Some(live) = self.objects.get(&path(to)) else {
            return refuse(404, "NotFound");
        };
        for key in ["uid", "resourceVersion"] {
            let said = &change["metadata"][key];
            if !said.is_null() && *said != live["metadata"][key] {
                return refuse(409, "Conflict");
            }
        }
        Ok(live.clone())
    }

    fn replace(&mut self, to: &Target, body: &Value) -> Answer {
        let mut live = self.fitting(to, body)?;
        assert!(
            !body["metadata"]["resourceVersion"].is_null(),
            "an update without a version"
        );
        match to.sub.as_deref() {
            Some("status") => live["status"] = body["status"].clone(),
            _ => live = body.clone(),
        }
        self.put(&path(to), live);
        self.get_new(to)
    }

    fn get_new(&self, to: &Target) -> Answer {
        Ok(self
            .objects
            .get(&path(to))
            .cloned()
            .unwrap_or(json!({"metadata": {}})))
    }

    fn patch(&mut self, to: &Target, query: &str, body: &Value) -> Answer {
        if let Value::Array(operations) = body {
            return self.patch_by_operations(to, operations);
        }
        if query.contains("force=true") {
            let Some(live) = self.objects.get(&path(to)) else {
                return self.create(to, body.clone());
            };
            let mut next = live.clone();
            merge(&mut next, body);
            self.put(&path(to), next);
            return self.get_new(to);
        }
        let mut live = self.fitting(to, body)?;
        let named = ["uid", "resourceVersion"]
            .iter()
            .any(|key| !body["metadata"][key].is_null());
        assert!(named, "a patch of {} without uid and version", path(to));
        let before = live.clone();
        merge(&mut live, body);
        if to.resource == "persistentvolumeclaims" {
            self.resizable(&before, &live)?;
        }
        self.put(&path(to), live);
        self.get_new(to)
    }

    /// Applies the API server's checks to a change of a PVC's size.
    fn resizable(&self, before: &Value, after: &Value) -> Result<(), (u16, String)> {
        let size = |claim: &Value| bytes(&claim["spec"]["resources"]["requests"]["storage"]);
        let old = size(before);
        let new = size(after);
        if old == new {
            return Ok(());
        }
        let class = before["spec"]["storageClassName"]
            .as_str()
            .unwrap_or_default();
        let path = format!("/apis/storage.k8s.io/v1/storageclasses/{class}");
        let allowed = self
            .objects
            .get(&path)
            .map(|class| &class["allowVolumeExpansion"]);
        if new > old && allowed != Some(&json!(true)) {
            return refuse(403, "only a class that supports resize");
        }
        let bound = before["status"]["phase"] == "Bound";
        if !bound || (new < old && new <= bytes(&before["status"]["capacity"]["storage"])) {
            return refuse(422, "less than status.capacity");
        }
        Ok(())
    }

    fn patch_by_operations(&mut self, to: &Target, operations: &[Value]) -> Answer {
        let Some(live) = self.objects.get(&path(to)) else {
            return refuse(404, "NotFound");
        };
        let mut next = live.clone();
        for operation in operations {
            let at = operation["path"].as_str().unwrap_or_default();
            if at == "/metadata/resourceVersion" {
                if operation["value"] != live["metadata"]["resourceVersion"] {
                    return refuse(409, "Conflict");
                }
                continue;
            }
            let (parent, key) = at.rsplit_once('/').unwrap_or_default();
            let Some(parent) = next.pointer_mut(parent) else {
                return refuse(422, "Invalid");
            };
            parent[key] = operation["value"].clone();
        }
        self.put(&path(to), next);
        self.get_new(to)
    }

    fn delete(&mut self, to: &Target, body: &Value) -> Answer {
        let Some(live) = self.objects.get(&path(to)) else {
            return refuse(404, "NotFound");
        };
        let said = &body["preconditions"]["uid"];
        assert!(!said.is_null(), "a delete of {} without a uid", path(to));
        let version = &body["preconditions"]["resourceVersion"];
        let has_changed = !version.is_null() && *version != live["metadata"]["resourceVersion"];
        if *said != live["metadata"]["uid"] || has_changed {
            return refuse(409, "Conflict");
        }
        let mut live = live.clone();
        if body["propagationPolicy"] == "Orphan" {
            // The garbage collector orphans the dependents, and then removes this finalizer.
            live["metadata"]["finalizers"] = json!(["orphan"]);
        }
        self.mark_deleted(&path(to), &live);
        if body["gracePeriodSeconds"] == 0 {
            self.objects.remove(&path(to));
        }
        Ok(live)
    }

    /// Deletes a pod, unless the other ready pods are too few for a disruption budget.
    fn evict(&mut self, to: &Target, body: &Value) -> Answer {
        let name = to.name.clone().unwrap_or_default();
        for budget in self.all("poddisruptionbudgets").values() {
            let ready = self.ready_pods(&budget["spec"]["selector"]["matchLabels"]);
            let needed = budget["spec"]["minAvailable"].as_u64().unwrap_or(0);
            // With `IfHealthyBudget`, even an unready pod needs a budget that is met.
            let others = ready.iter().filter(|it| **it != name).count();
            if (others as u64) < needed {
                return refuse(429, "it would violate the pod's disruption budget");
            }
        }
        self.delete(to, &body["deleteOptions"])
    }

    /// Returns the names of the pods that have these labels, are ready and are not terminating.
    pub fn ready_pods(&self, labels: &Value) -> Vec<String> {
        let counts = |pod: &Value| {
            let mut wanted = labels.as_object().into_iter().flatten();
            let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
            wanted.all(|(key, value)| pod["metadata"]["labels"][key] == *value)
                && conditions
                    .any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
                && pod["metadata"]["deletionTimestamp"].is_null()
        };
        let pods = self.all("pods").into_iter();
        let ready = pods.filter(|(_, pod)| counts(pod));
        ready.map(|(name, _)| name).collect()
    }

    /// Starts deleting an object. Pods and PVCs remain until nothing uses them.
    pub fn mark_deleted(&mut self, path: &str, live: &Value) {
        let mut next = live.clone();
        if next["metadata"]["deletionTimestamp"].is_null() {
            next["metadata"]["deletionTimestamp"] = json!(self.time());
        }
        self.put(path, next);
    }

    /// Returns the current object with this name in [`NAMESPACE`], or `None` if it does not exist.
    /// `resource` is the plural name, such as `pods`.
    pub fn object(&self, resource: &str, name: &str) -> Option<&Value> {
        self.objects
            .get(&format!("{}/{name}", collection(resource)))
    }

    /// Changes an object as `kubectl patch` does.
    ///
    /// # Panics
    /// When there is no such object.
    pub fn edit(&mut self, resource: &str, name: &str, change: &Value) {
        let path = format!("{}/{name}", collection(resource));
        let mut object = self.objects[&path].clone();
        merge(&mut object, change);
        self.put(&path, object);
    }

    /// Objects of one resource, by name.
    pub fn all(&self, resource: &str) -> BTreeMap<String, Value> {
        let inside = format!("/{resource}/");
        let found = self.objects.iter().filter_map(|(path, object)| {
            let (_, name) = path.split_once(&inside)?;
            Some((name.to_owned(), object.clone()))
        });
        found.collect()
    }
}

/// Returns the URL path of a resource's collection in [`NAMESPACE`].
pub fn collection(resource: &str) -> String {
    let group = match resource {
        "statefulsets" => "/apis/apps/v1",
        "cronjobs" => "/apis/batch/v1",
        "kvclusters" | "kvkeyspaces" => "/apis/quorate.dev/v1alpha1",
        _ => "/api/v1",
    };
    format!("{group}/namespaces/{NAMESPACE}/{resource}")
}

/// Creates an object as a client other than the operator, so no fault is injected.
pub fn make(store: &mut Store, resource: &str, object: Value) {
    let to = target(&format!("{}/x", collection(resource)));
    store.create(&to, object).expect("the object is new");
}

/// Applies a `KvCluster` as a user does, with a storage class for its volumes.
pub fn create_cluster(store: &mut Store, spec: &Value) {
    let class = json!({"metadata": {"name": "standard"}, "allowVolumeExpansion": true});
    store.objects.insert(
        "/apis/storage.k8s.io/v1/storageclasses/standard".to_owned(),
        class,
    );
    let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "KvCluster",
        "metadata": {"name": CLUSTER, "namespace": NAMESPACE}, "spec": spec});
    make(store, "kvclusters", object);
}

/// Parses a quantity into bytes. A missing quantity is 0.
pub fn bytes(quantity: &Value) -> u64 {
    let text = quantity.as_str().unwrap_or("0");
    crate::quantity::bytes(text).expect("a size")
}

fn path(to: &Target) -> String {
    format!(
        "{}/{}",
        to.collection,
        to.name.as_deref().unwrap_or_default()
    )
}

fn problem(code: u16, reason: &str) -> (u16, Value) {
    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure",
        "message": format!("told to fail: {reason}"), "reason": reason, "code": code});
    (code, status)
}

/// JSON merge patch.
pub fn merge(live: &mut Value, change: &Value) {
    let Value::Object(change) = change else {
        *live = change.clone();
        return;
    };
    if !live.is_object() {
        *live = json!({});
    }
    for (key, value) in change {
        if value.is_null() {
            live.as_object_mut().expect("an object").remove(key);
        } else {
            merge(&mut live[key], value);
        }
    }
}

//! Renders the spec into a cluster's Kubernetes objects, with one file per kind. Pure.
//!
//! The same inputs produce the same bytes, regardless of map order or the number of members (H42).
//! The operator therefore never writes to an idle cluster.
//!
//! Must not know: clients, live objects.

mod account;
mod backup;
mod budget;
mod config;
pub mod copies;
mod issuer;
pub mod keyspace;
mod pod;
mod policy;
mod services;
mod set;
mod settings;
mod switch;
mod tls;
mod verify;

pub use account::name as account_name;
pub use config::{read_by, unused};

use k8s_openapi::Resource;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::{ApiResource, DynamicObject};
use kube::{Api, Client};
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::names::Names;
use crate::crd::KvClusterSpec;

pub use issuer::{GROUP as ISSUER_GROUP, unwanted as unwanted_certificates};
pub use set::{INPUTS, Set, set};
pub use settings::id as settings_id;
pub use verify::render as verification;

/// Annotation: the digest of the rendered object.
pub const RENDERED: &str = "quorate.dev/rendered";

#[derive(Clone, Debug)]
pub struct Inputs<'a> {
    pub names: &'a Names,
    pub spec: &'a KvClusterSpec,
    pub epoch: u64,
    /// The voters that the PodDisruptionBudget protects, including a learner that is ready.
    pub voters: u32,
    /// The quota that the members should have now. See `fit.rs`.
    pub quota_bytes: u64,
    /// The members' ServiceAccount, if that exists.
    pub account: Option<&'a ObjectMeta>,
    /// The time of the last manual request to restart all pods.
    pub restarted_at: Option<&'a str>,
    /// The cluster has been created, so it needs no access to the source of a restore.
    pub exists: bool,
}

/// The desired state of one supporting object, which may be that it does not exist.
#[derive(Clone, PartialEq, Debug)]
pub struct Object {
    /// The ID that plans use for the object, as `kind/name`.
    pub id: String,
    pub resource: ApiResource,
    pub name: String,
    /// The content, including the digest annotation, or `None` if the object must not exist.
    pub body: Option<Value>,
    pub digest: String,
}

impl Object {
    pub(super) fn api(&self, client: &Client, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(client.clone(), namespace, &self.resource)
    }
}

/// Renders every object except the StatefulSet, in the order in which they are applied. The objects
/// that a pod needs or that protect it are applied before the first pod is created.
pub fn render(inputs: &Inputs) -> Result<Vec<Object>, String> {
    let mut objects = Vec::new();
    if inputs.spec.service_account_name.is_none() {
        objects.push(account::render(inputs)?);
    }
    objects.extend([
        policy::render(inputs)?,
        services::peers(inputs)?,
        services::client(inputs)?,
        config::render(inputs)?,
        settings::render(inputs)?,
        budget::render(inputs)?,
    ]);
    objects.extend(issuer::render(inputs));
    Ok(objects)
}

fn present<K: Resource + Serialize>(object: &K, name: String) -> Result<Object, String> {
    let body = serde_json::to_value(object);
    let mut body = body.map_err(|error| format!("{} {name}: {error}", K::KIND))?;
    prune(&mut body);
    let digest = digest(&body);
    annotate(&mut body, RENDERED, &digest);
    Ok(Object {
        id: id::<K>(&name),
        resource: resource::<K>(),
        name,
        body: Some(body),
        digest,
    })
}

/// Renders only the metadata that makes this cluster the owner of an orphaned object.
pub fn taken_over<K: Resource>(names: &Names, name: String) -> Object {
    let resource = resource::<K>();
    let body = serde_json::json!({
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "metadata": names.metadata(name.clone()),
    });
    Object {
        id: id::<K>(&name),
        resource,
        name,
        digest: digest(&body),
        body: Some(body),
    }
}

fn absent<K: Resource>(name: String) -> Object {
    Object {
        id: id::<K>(&name),
        resource: resource::<K>(),
        name,
        body: None,
        digest: String::new(),
    }
}

fn id<K: Resource>(name: &str) -> String {
    format!("{}/{name}", K::KIND.to_lowercase())
}

fn resource<K: Resource>() -> ApiResource {
    ApiResource {
        group: K::GROUP.to_owned(),
        version: K::VERSION.to_owned(),
        api_version: K::API_VERSION.to_owned(),
        kind: K::KIND.to_owned(),
        plural: K::URL_PATH_SEGMENT.to_owned(),
    }
}

fn annotate(body: &mut Value, key: &str, value: &str) {
    body["metadata"]["annotations"][key] = Value::String(value.to_owned());
}

/// Removes null and empty fields. The API server does not store them, and omitting them means that
/// the operator does not manage them.
pub(super) fn prune(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.values_mut().for_each(prune);
            map.retain(|key, value| !is_empty(value) || MEANT_EMPTY.contains(&key.as_str()));
        }
        Value::Array(items) => items.iter_mut().for_each(prune),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Fields in which an empty object has a meaning, such as "select all".
const MEANT_EMPTY: [&str; 3] = ["namespaceSelector", "podSelector", "emptyDir"];

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

/// Returns a digest of the content. Maps are ordered, so equal content has the same digest.
pub(super) fn digest(value: &Value) -> String {
    let bytes = Sha256::digest(value.to_string().as_bytes());
    let hex = bytes.iter().take(8).map(|byte| format!("{byte:02x}"));
    hex.collect()
}

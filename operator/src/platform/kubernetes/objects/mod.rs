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
mod tls;
mod verify;

pub use config::{read_by, unused};

use k8s_openapi::Resource;
use kube::core::ApiResource;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::names::Names;
use crate::crd::KvClusterSpec;

pub use issuer::{GROUP as ISSUER_GROUP, unwanted as unwanted_certificates};
pub use set::{INPUTS, Set, set};
pub use verify::render as verification;

/// Annotation: the digest of what we rendered.
pub const RENDERED: &str = "quorate.dev/rendered";

#[derive(Clone, Debug)]
pub struct Inputs<'a> {
    pub names: &'a Names,
    pub spec: &'a KvClusterSpec,
    pub epoch: u64,
    /// Voters as last seen; for the disruption budget.
    pub voters: u32,
    /// Members whose disks are stalled. Their pods can be ready, but they make no write durable.
    pub stalled: u32,
    /// When a human last asked for all pods to be restarted.
    pub restarted_at: Option<&'a str>,
    /// The cluster has been created, so it needs no access to the source of a restore.
    pub exists: bool,
}

/// One object around the set, or the wish that there is none.
#[derive(Clone, PartialEq, Debug)]
pub struct Object {
    /// What it is called in plans: kind and name.
    pub id: String,
    pub resource: ApiResource,
    pub name: String,
    /// Its content with the digest in it; `None` when it must not exist.
    pub body: Option<Value>,
    pub digest: String,
}

/// Every object but the set, in the order in which they are applied: what a pod needs, and what
/// guards it, comes before the first pod.
pub fn render(inputs: &Inputs) -> Result<Vec<Object>, String> {
    let mut objects = vec![
        policy::render(inputs)?,
        services::peers(inputs)?,
        services::client(inputs)?,
        config::render(inputs)?,
        settings::render(inputs)?,
        budget::render(inputs)?,
    ];
    if inputs.spec.service_account_name.is_none() {
        objects.push(account::render(inputs)?);
    }
    objects.extend(issuer::render(inputs));
    Ok(objects)
}

fn present<K>(object: &K, name: String) -> Result<Object, String>
where
    K: Resource + Serialize,
{
    let mut body = json::<K>(&name, object)?;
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

/// An object that is there and has no owner: ours from now on.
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

fn json<K: Resource>(name: &str, object: &impl Serialize) -> Result<Value, String> {
    serde_json::to_value(object).map_err(|error| format!("{} {name}: {error}", K::KIND))
}

fn annotate(body: &mut Value, key: &str, value: &str) {
    body["metadata"]["annotations"][key] = Value::String(value.to_owned());
}

/// Takes out what is null or empty: the API server does not store it, and leaving it out says that
/// we do not own it.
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

/// Fields in which an empty object says "all".
const MEANT_EMPTY: [&str; 3] = ["namespaceSelector", "podSelector", "emptyDir"];

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

/// A digest of content. Maps of ours are ordered, so that the same content gives the same digest.
pub(super) fn digest(value: &Value) -> String {
    let bytes = Sha256::digest(value.to_string().as_bytes());
    let hex: Vec<String> = bytes
        .iter()
        .take(8)
        .map(|byte| format!("{byte:02x}"))
        .collect();
    hex.concat()
}

//! The members' startup settings, in an immutable ConfigMap that is named after its content digest.
//!
//! A running pod keeps the settings of its revision (H43), because a change creates a new ConfigMap
//! for the template. The node receives the settings as etcd's environment variables. The operator's
//! command-line flags take precedence over them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, PodSpec};
use serde_json::json;

use super::{Inputs, Object, absent, digest, present};
use crate::crd::KvClusterSpec;
use crate::settings::cold;

fn data(spec: &KvClusterSpec) -> BTreeMap<String, String> {
    let variables = cold(spec).into_iter();
    variables
        .map(|(name, value)| (variable(&name), value))
        .collect()
}

fn variable(flag: &str) -> String {
    format!("ETCD_{}", flag.to_uppercase().replace('-', "_"))
}

pub(super) fn name(inputs: &Inputs) -> String {
    let content = json!(data(inputs.spec));
    format!(
        "{}-config-{}",
        inputs.names.cluster,
        &digest(&content)[..10]
    )
}

/// Returns the ConfigMaps to delete: those in `ours` that are neither `wanted` nor `used` by a pod
/// or the live template. A restarted container reads its ConfigMap again, so it must stay (H43).
pub fn unused(cluster: &str, ours: &[String], wanted: &[Object], used: &[String]) -> Vec<Object> {
    let prefix = format!("{cluster}-config-");
    let is_wanted = |name: &String| {
        let map = absent::<ConfigMap>(name.clone());
        wanted.iter().any(|object| object.id == map.id)
    };
    let unused = ours
        .iter()
        .filter(|name| name.starts_with(&prefix) && !is_wanted(name) && !used.contains(name));
    unused.cloned().map(absent::<ConfigMap>).collect()
}

pub fn read_by(spec: &PodSpec) -> impl Iterator<Item = String> + '_ {
    let sources = spec.containers.iter();
    let sources = sources.flat_map(|container| container.env_from.iter().flatten());
    sources.filter_map(|source| Some(source.config_map_ref.as_ref()?.name.clone()))
}

pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let name = name(inputs);
    let map = ConfigMap {
        metadata: names.metadata(name.clone()),
        data: Some(data(inputs.spec)),
        immutable: Some(true),
        binary_data: None,
    };
    present(&map, name)
}

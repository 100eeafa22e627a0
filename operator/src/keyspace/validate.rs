//! Validates the spec of a keyspace, and converts it into the settings of each partition.

use std::collections::BTreeSet;

use quorate_api::keyspace::v1::Settings;
use quorate_api::routes::{check_prefixes, is_routed};

use super::{client_name, credentials_name, routed};
use crate::crd::{
    CLUSTERS_DIFFER, ClientSecretFormat, KEYSPACE_NAME, KvKeyspace, NO_KAMAJI, OTHER_RESOURCES,
    PARTITIONS_STAY,
};
use crate::quantity;

/// Returns the settings in the order of `spec.partitions`. An error names the field.
pub fn validate(keyspace: &KvKeyspace) -> Result<Vec<Settings>, String> {
    check_name(keyspace.metadata.name.as_deref().unwrap_or_default())?;
    check_partitions(keyspace)?;
    check_secrets(keyspace)?;
    let limits = keyspace.spec.limits.clone().unwrap_or_default();
    let write_rate = limits.write_bytes_per_second.as_deref();
    let write_bytes_per_second = limit("spec.limits.writeBytesPerSecond", write_rate)?;
    let mut all = Vec::new();
    for (index, partition) in keyspace.spec.partitions.iter().enumerate() {
        let path = format!("spec.partitions[{index}].quota");
        all.push(Settings {
            clients: vec![client_name(keyspace)],
            quota_bytes: limit(
                &path,
                partition.quota.as_ref().map(ToString::to_string).as_deref(),
            )?,
            requests_per_second: limits.requests_per_second.unwrap_or(0),
            write_bytes_per_second,
            suspended: keyspace.spec.suspend,
        });
    }
    Ok(all)
}

/// Members read 0 as no limit, so a size of 0 is rejected.
fn limit(path: &str, text: Option<&str>) -> Result<u64, String> {
    let Some(text) = text else { return Ok(0) };
    quantity::bytes(text).filter(|bytes| *bytes > 0).ok_or_else(|| {
        format!(
            "{path}: `{text}` is not a size above zero, such as 512Mi; for no limit, remove the \
             field"
        )
    })
}

fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |character| matches!(character, 'a'..='z' | '0'..='9' | '-');
    let is_valid = name.len() <= 45
        && name.starts_with(|it: char| it.is_ascii_lowercase())
        && name.chars().all(is_allowed)
        && !name.ends_with('-');
    is_valid
        .then_some(())
        .ok_or_else(|| KEYSPACE_NAME.to_owned())
}

fn check_partitions(keyspace: &KvKeyspace) -> Result<(), String> {
    let partitions = &keyspace.spec.partitions;
    let recorded = keyspace.status.iter().flat_map(|it| &it.partitions);
    for old in recorded.filter(|it| it.created) {
        let name = &old.name;
        if !partitions.iter().any(|it| it.name == *name) {
            return Err(format!(
                "spec.partitions: {PARTITIONS_STAY}; list {name} again"
            ));
        }
    }
    let table = Vec::from_iter(partitions.iter().map(|it| routed(it, Vec::new())));
    check_prefixes(&table).map_err(|why| format!("spec.partitions: {why}"))?;
    if is_routed(&table) && partitions.iter().any(|it| !it.resources.is_empty()) {
        return Err(
            "spec.partitions: kube-apiserver chooses its partitions by `resources`, and \
                    cannot follow `prefixes`; use only one of the two fields"
                .to_owned(),
        );
    }
    let mut clusters = BTreeSet::new();
    let mut resources = BTreeSet::new();
    for (index, partition) in partitions.iter().enumerate() {
        let path = format!("spec.partitions[{index}]");
        if !clusters.insert(&partition.cluster) {
            return Err(format!("{path}.cluster: {CLUSTERS_DIFFER}"));
        }
        if let Some(twice) = partition.resources.iter().find(|it| !resources.insert(*it)) {
            return Err(format!(
                "{path}.resources: `{twice}` appears twice; keep one"
            ));
        }
    }
    if partitions.iter().all(|it| !it.resources.is_empty()) {
        return Err(format!("spec.partitions: {OTHER_RESOURCES}"));
    }
    Ok(())
}

fn check_secrets(keyspace: &KvKeyspace) -> Result<(), String> {
    let mut taken = BTreeSet::from([credentials_name(keyspace)]);
    for (index, secret) in keyspace.spec.client_secrets.iter().enumerate() {
        let path = format!("spec.clientSecrets[{index}]");
        if secret.format == ClientSecretFormat::Kamaji {
            return Err(format!("{path}.format: {NO_KAMAJI}"));
        }
        let mut names = secret.secret_names().into_iter();
        if let Some(name) = names.find(|it| !taken.insert(it.clone())) {
            return Err(format!(
                "{path}.name: the operator already writes a Secret `{name}`; choose another name"
            ));
        }
    }
    Ok(())
}

//! Builds the CustomResourceDefinitions from the derived schemas, CEL rules and merge keys.
//!
//! Every list, map and string gets a maximum size, because the API server otherwise rejects the
//! rules as too costly. Descriptions of embedded Kubernetes types are removed, because the CRD
//! would otherwise be too large for client-side apply.
//!
//! Must not know: files, which the caller writes.

use kube::CustomResourceExt;
use serde_json::{Map, Value, json};

use super::keyspace::{KEYSPACE_LIST_MAPS, KEYSPACE_RULES, KvKeyspace};
use super::rules::{LIST_MAPS, RULES};
use super::spec::KvCluster;
use super::{backup_rules, reserved};

/// Default limits for lists, maps and strings that declare none.
const ITEMS_MAX: u64 = 64;
const PROPERTIES_MAX: u64 = 64;
const LENGTH_MAX: u64 = 1024;
/// The syntax of a resource quantity that is not negative.
const QUANTITY: &str = "^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$";
const DNS_LABEL: &str = "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$";
/// Fields with Kubernetes types. Their nested descriptions are removed; Kubernetes documents them.
const EMBEDDED: [&str; 15] = [
    "initContainers",
    "sidecars",
    "egress",
    "resources",
    "podSecurityContext",
    "containerSecurityContext",
    "env",
    "volume",
    "tolerations",
    "affinity",
    "topologySpreadConstraints",
    "clientFrom",
    "metricsFrom",
    "nodeSelector",
    "claims",
];

/// The CustomResourceDefinition of `KvCluster`, as JSON.
pub fn crd() -> Result<Value, serde_json::Error> {
    let mut crd = serde_json::to_value(KvCluster::crd())?;
    if let Some(schema) = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema") {
        for rule in RULES {
            add_rule(schema, rule.path, rule.rule, rule.message);
        }
        for rule in reserved::rules().into_iter().chain(backup_rules::rules()) {
            add_rule(schema, rule.path, &rule.rule, &rule.message);
        }
        for list in ["initContainers", "sidecars"] {
            let container = &mut schema["properties"]["spec"]["properties"][list]["items"];
            container["required"] = json!(["image", "name"]);
            container["properties"]["name"]["pattern"] = json!(DNS_LABEL);
        }
        complete(schema, LIST_MAPS);
    }
    Ok(crd)
}

fn keyspace_crd() -> Result<Value, serde_json::Error> {
    let mut crd = serde_json::to_value(KvKeyspace::crd())?;
    if let Some(schema) = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema") {
        for rule in KEYSPACE_RULES {
            add_rule(schema, rule.path, rule.rule, rule.message);
        }
        complete(schema, KEYSPACE_LIST_MAPS);
    }
    Ok(crd)
}

/// Adds the default status, the merge keys and the maximum sizes.
fn complete(schema: &mut Value, list_maps: &[(&[&str], &str)]) {
    // Without this default, kstatus reports a new object as ready until the operator writes its
    // status.
    schema["properties"]["status"]["default"] = json!({"observedGeneration": -1});
    for (path, key) in list_maps {
        if let Some(node) = descend(schema, path) {
            node.insert("x-kubernetes-list-type".to_owned(), json!("map"));
            node.insert("x-kubernetes-list-map-keys".to_owned(), json!([key]));
        }
    }
    bound(schema);
}

fn add_rule(schema: &mut Value, path: &[&str], rule: &str, message: &str) {
    let Some(node) = descend(schema, path) else {
        return;
    };
    let mut entry = json!({ "rule": rule, "message": message });
    // Without `optionalOldSelf`, a rule that uses `oldSelf` is skipped for new objects.
    if rule.contains("oldSelf.hasValue()") {
        entry["optionalOldSelf"] = json!(true);
    }
    let rules = node.entry("x-kubernetes-validations");
    if let Some(rules) = rules.or_insert_with(|| json!([])).as_array_mut() {
        rules.push(entry);
    }
}

/// The schema of a `KvCluster`, against which manifests are checked.
pub fn schema() -> Result<Value, serde_json::Error> {
    let mut crd = crd()?;
    let schema = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema");
    Ok(schema.map_or(Value::Null, Value::take))
}

pub fn keyspace_schema() -> Result<Value, serde_json::Error> {
    let mut crd = keyspace_crd()?;
    let schema = crd.pointer_mut("/spec/versions/0/schema/openAPIV3Schema");
    Ok(schema.map_or(Value::Null, Value::take))
}

/// The CustomResourceDefinitions as YAML, as they are committed in `deploy/crds.yaml`.
pub fn crd_yaml() -> Result<String, Box<dyn std::error::Error>> {
    let cluster = serde_saphyr::to_string(&crd()?)?;
    let keyspace = serde_saphyr::to_string(&keyspace_crd()?)?;
    Ok(format!(
        "# Generated from operator/src/crd by `cargo xtask fix`. Do not edit.\n\
         {cluster}---\n{keyspace}"
    ))
}

/// Returns the schema node at a path of field names.
fn descend<'a>(schema: &'a mut Value, path: &[&str]) -> Option<&'a mut Map<String, Value>> {
    let mut node = schema;
    for field in path {
        node = node.get_mut("properties")?.get_mut(*field)?;
    }
    node.as_object_mut()
}

/// Sets a maximum size on every string, list and map at or below `node` that has none.
fn bound(node: &mut Value) {
    let Some(map) = node.as_object_mut() else {
        return;
    };
    match map.get("type").and_then(Value::as_str) {
        Some("string") if !map.contains_key("enum") => {
            map.entry("maxLength").or_insert(json!(LENGTH_MAX));
        }
        Some("array") => {
            map.entry("maxItems").or_insert(json!(ITEMS_MAX));
        }
        Some("object") if map.contains_key("additionalProperties") => {
            map.entry("maxProperties").or_insert(json!(PROPERTIES_MAX));
        }
        _ => {}
    }
    say_default(map);
    // Drop the `uint*` formats of unsigned integers, because API servers warn about them.
    if map
        .get("format")
        .and_then(Value::as_str)
        .is_some_and(|format| format.starts_with("uint"))
    {
        map.remove("format");
    }
    if let Some(fields) = map.get_mut("properties").and_then(Value::as_object_mut) {
        for (name, field) in fields {
            if EMBEDDED.contains(&name.as_str()) {
                strip(field, 0);
            }
            if matches!(name.as_str(), "limits" | "requests")
                && let Some(quantity) = field.get_mut("additionalProperties")
            {
                quantity["pattern"] = json!(QUANTITY);
            }
            bound(field);
        }
    }
    for inner in ["items", "additionalProperties"] {
        if let Some(inner) = map.get_mut(inner) {
            bound(inner);
        }
    }
}

/// Appends the default to a field's description, because `kubectl explain` does not show defaults.
/// False, zero and empty defaults are omitted.
fn say_default(field: &mut Map<String, Value>) {
    let default = match field.get("default") {
        Some(Value::String(text)) if !text.is_empty() => text.clone(),
        Some(Value::Bool(true)) => "true".to_owned(),
        Some(Value::Number(number)) if number.as_i64() != Some(0) => number.to_string(),
        _ => return,
    };
    if let Some(Value::String(description)) = field.get_mut("description") {
        description.push_str(&format!(" Default: `{default}`."));
    }
}

/// Drops the descriptions below a node, but not its own.
fn strip(node: &mut Value, depth: u32) {
    match node {
        Value::Object(map) => {
            // Remove only strings, because an object under this key is the schema of a field.
            if depth > 0 && map.get("description").is_some_and(Value::is_string) {
                map.remove("description");
            }
            map.values_mut().for_each(|inner| strip(inner, depth + 1));
        }
        Value::Array(items) => items.iter_mut().for_each(|inner| strip(inner, depth + 1)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cel_rule_and_list_merge_key_names_an_existing_crd_field() {
        let mut crd = serde_json::to_value(KvCluster::crd()).expect("json");
        let schema = crd
            .pointer_mut("/spec/versions/0/schema/openAPIV3Schema")
            .expect("schema");
        for rule in RULES {
            assert!(
                descend(schema, rule.path).is_some(),
                "no field at {:?}",
                rule.path
            );
        }
        for rule in reserved::rules().into_iter().chain(backup_rules::rules()) {
            assert!(descend(schema, rule.path).is_some(), "{:?}", rule.path);
        }
        for (path, _) in LIST_MAPS {
            assert!(descend(schema, path).is_some(), "no list at {path:?}");
        }
    }

    #[test]
    fn field_description_states_the_default() {
        let schema = schema().expect("schema");
        let said = |path: &str| {
            let field = schema.pointer(&format!("/properties/spec/properties/{path}"));
            field.expect(path)["description"].to_string()
        };
        assert!(said("replicas").ends_with("Default: `3`.\""));
        assert!(said("storage/properties/size").ends_with("Default: `8Gi`.\""));
        assert!(said("networkPolicy/properties/enabled").ends_with("Default: `true`.\""));
        assert!(!said("paused").contains("Default"));
    }

    #[test]
    fn crd_descriptions_avoid_internal_terms() {
        let text = crd_yaml().expect("yaml").to_lowercase();
        for ours in [
            " slot ",
            "machine",
            "looked after",
            " lives",
            "anew",
            "left out",
        ] {
            assert!(!text.contains(ours), "a description says `{ours}`");
        }
    }

    #[test]
    fn crd_is_small_enough_for_client_side_apply() {
        // kubectl stores the object as JSON in an annotation, which is limited to 256 KiB.
        let json = serde_json::to_string(&crd().expect("json")).expect("text");
        assert!(json.len() < 200 << 10, "{} bytes of JSON", json.len());
    }

    #[test]
    fn new_object_is_in_progress_for_kstatus() {
        let status = &schema().expect("schema")["properties"]["status"];
        assert_eq!(status["default"], json!({"observedGeneration": -1}));
    }

    #[test]
    fn committed_crd_matches_the_types() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/crds.yaml");
        let committed = std::fs::read_to_string(path).expect("deploy/crds.yaml");
        let current = committed == crd_yaml().expect("yaml");
        assert!(
            current,
            "deploy/crds.yaml is out of date: run `cargo xtask fix`"
        );
    }
}

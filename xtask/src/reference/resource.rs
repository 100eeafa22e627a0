//! Generates the reference page of a resource from the schema in its CRD.

use super::{code, row, table};
use anyhow::{Context, Result};
use quorate_support::shell;
use serde_json::Value;

pub const CLUSTER: &str = "\
# KvCluster reference

This page lists every field of the `KvCluster` resource. `kubectl explain kvc.spec` prints the same
descriptions. Fields that have a Kubernetes type, such as `affinity`, are described in the
Kubernetes API reference.
";

pub const KEYSPACE: &str = "\
# KvKeyspace reference

This page lists every field of the `KvKeyspace` resource. `kubectl explain kvk.spec` prints the same
descriptions. [Keyspaces for many tenants](../keyspaces.md#on-kubernetes) shows how to use it.
";

pub fn page(kind: &str, introduction: &str) -> Result<String> {
    let text = shell::read(&shell::root().join("deploy/crds.yaml"))?;
    let crds: Vec<Value> = serde_saphyr::from_multiple(&text)?;
    let crd = crds.iter().find(|it| it["spec"]["names"]["kind"] == kind);
    let crd = crd.with_context(|| format!("deploy/crds.yaml does not define {kind}"))?;
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let mut page = introduction.to_owned();
    for part in ["spec", "status"] {
        section(part, &schema[part], &mut page);
    }
    Ok(page)
}

/// Adds a table of an object's fields, and then a section for each nested object.
fn section(path: &str, schema: &Value, page: &mut String) {
    let Some(fields) = schema["properties"].as_object() else {
        return;
    };
    page.push_str(&format!("\n## {path}\n\n"));
    page.push_str(&table(&["Field", "Type", "Default", "Description"]));
    for (name, field) in fields {
        let mut required = schema["required"].as_array().into_iter().flatten();
        let default = match &field["default"] {
            Value::Null if required.any(|it| it == name) => "required".to_owned(),
            Value::Null | Value::Object(_) => String::new(),
            Value::String(text) => code(text),
            value => code(&value.to_string()),
        };
        let description = field["description"].as_str().unwrap_or_default();
        page.push_str(&row(&[&code(name), &kind(field), &default, description]));
    }
    for (name, field) in fields {
        let (suffix, inner) = field
            .get("items")
            .map_or(("", field), |items| ("[]", items));
        // The fields of Kubernetes types have no descriptions in the CRD.
        let mut nested = inner["properties"].as_object().into_iter().flatten();
        if nested.any(|(_, field)| field["description"].is_string()) {
            section(&format!("{path}.{name}{suffix}"), inner, page);
        }
    }
}

fn kind(field: &Value) -> String {
    if let Some(choices) = field["enum"].as_array() {
        return Vec::from_iter(choices.iter().filter_map(Value::as_str).map(code)).join(", ");
    }
    match field["type"].as_str() {
        Some("array") => format!("list of {}", kind(&field["items"])),
        Some(kind) => kind.to_owned(),
        None => "integer or string".to_owned(),
    }
}

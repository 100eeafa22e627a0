//! Keeps `values.yaml`, its schema and the chart's README consistent.
//!
//! The comment directly above a key describes that value. A key without a comment only groups other
//! keys. The schema must reject unknown keys, so that a typo is not silently ignored.

use super::{chart, yaml};
use crate::tidy::Finding;
use anyhow::{Context, Result};
use quorate_support::shell;
use serde_json::Value;
use std::fmt::Write;

/// A key of `values.yaml` that has a comment above it.
struct Described {
    path: Vec<String>,
    comment: String,
}

fn values_text() -> Result<String> {
    shell::read(&chart().join("values.yaml"))
}

fn schema() -> Result<Value> {
    let text = shell::read(&chart().join("values.schema.json"))?;
    serde_json::from_str(&text).context("values.schema.json is not valid JSON")
}

/// Returns the keys that have a comment above them. It supports only nested keys indented by two
/// spaces, and `values_are_described` checks the result against the parsed YAML.
fn described(text: &str) -> Vec<Described> {
    let mut found = Vec::new();
    let mut path = Vec::<String>::new();
    let mut comment = Vec::new();
    for line in text.lines() {
        let content = line.trim_start();
        if let Some(words) = content.strip_prefix('#') {
            comment.push(words.trim().to_owned());
        } else if let Some((key, _)) = content.split_once(':') {
            path.truncate((line.len() - content.len()) / 2);
            path.push(key.trim_matches('"').to_owned());
            if !comment.is_empty() {
                let comment = std::mem::take(&mut comment).join(" ");
                found.push(Described {
                    path: path.clone(),
                    comment,
                });
            }
        } else {
            // A blank line ends a comment that belongs to no key.
            comment.clear();
        }
    }
    found
}

fn at<'a>(value: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(value, |value, key| value.get(key))
}

fn resolve<'a>(schema: &'a Value, node: &'a Value) -> Option<&'a Value> {
    match node["$ref"].as_str() {
        Some(reference) => schema.pointer(reference.strip_prefix('#')?),
        None => Some(node),
    }
}

fn schema_of<'a>(schema: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(schema, |node, key| {
        let node = resolve(schema, node)?;
        let named = node["properties"].get(key);
        resolve(schema, named.or_else(|| node.get("additionalProperties"))?)
    })
}

/// A tidy rule: every value has a comment and a place in the schema, and the schema has no others.
pub fn values_are_described() -> Result<Vec<Finding>> {
    let text = values_text()?;
    let values = yaml(&text, "values.yaml")?;
    let schema = schema()?;
    let described = described(&text);
    let mut found = Vec::new();
    for value in &described {
        let name = value.path.join(".");
        if at(&values, &value.path).is_none() {
            found.push(format!(
                "values.yaml: cannot match `{name}` with a parsed YAML key"
            ));
        }
        if schema_of(&schema, &value.path).is_none() {
            found.push(format!("values.schema.json: `{name}` is missing"));
        }
    }
    leaves(&values, &mut Vec::new(), &mut |path| {
        if !described.iter().any(|value| path.starts_with(&value.path)) {
            let name = path.join(".");
            found.push(format!("values.yaml: `{name}` has no comment above it"));
        }
    });
    for name in schema["properties"]
        .as_object()
        .into_iter()
        .flat_map(|all| all.keys())
    {
        // Helm passes `global` to subcharts, so it needs no default.
        if name != "global" && values.get(name).is_none() {
            found.push(format!(
                "values.yaml: `{name}` is in the schema and has no default"
            ));
        }
    }
    Ok(found)
}

fn leaves(value: &Value, path: &mut Vec<String>, visit: &mut impl FnMut(&[String])) {
    match value.as_object() {
        Some(map) if !map.is_empty() => {
            for (key, inner) in map {
                path.push(key.clone());
                leaves(inner, path, visit);
                path.pop();
            }
        }
        _ => visit(path),
    }
}

/// A tidy rule: every object in the schema rejects unknown keys, except for maps of strings.
pub fn schema_is_closed() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    open_objects(&schema()?, &mut String::from("#"), &mut found);
    Ok(found)
}

fn open_objects(node: &Value, path: &mut String, found: &mut Vec<Finding>) {
    if let Some(map) = node.as_object() {
        let rest = &node["additionalProperties"];
        let closed = *rest == Value::Bool(false) || rest["type"] == "string";
        // Helm passes `global` to subcharts, with arbitrary keys.
        if node["type"] == "object" && !closed && path != "#/properties/global" {
            found.push(format!(
                "values.schema.json: {path} accepts unknown keys: add \
                 `\"additionalProperties\": false`"
            ));
        }
        for (key, inner) in map {
            let length = path.len();
            let _ = write!(path, "/{key}");
            open_objects(inner, path, found);
            path.truncate(length);
        }
    }
    for inner in node.as_array().into_iter().flatten() {
        open_objects(inner, path, found);
    }
}

pub fn readme() -> Result<String> {
    let text = values_text()?;
    let values = yaml(&text, "values.yaml")?;
    let schema = schema()?;
    let mut out = String::from(INTRODUCTION);
    for value in described(&text) {
        let default = at(&values, &value.path).context("a described value exists")?;
        let kind = schema_of(&schema, &value.path)
            .and_then(|node| node["type"].as_str())
            .unwrap_or("quantity");
        let _ = writeln!(
            out,
            "| `{}` | {kind} | `{default}` | {} |",
            value.path.join("."),
            value.comment.replace('|', "\\|")
        );
    }
    Ok(out)
}

const INTRODUCTION: &str = "\
<!-- Generated from values.yaml by `cargo xtask fix`. Do not edit. -->
# quorate-operator

This chart installs the Quorate operator, which manages `KvCluster` resources. Quorate is a replicated key-value store that
serves the etcd v3 API. The chart requires Kubernetes 1.33 or later and Helm 3.14 or later.

```sh
helm install quorate charts/quorate-operator -n quorate-system --create-namespace
kubectl apply -f deploy/examples/kubernetes.yaml
kubectl wait --for=condition=Ready kvc/example --timeout=5m
```

- **Upgrades.** The CRD is a template, so `helm upgrade` updates it. Upgrading the operator does not restart members.
- **Uninstalling.** `helm uninstall` stops the operator. The CRD, every KvCluster, its members and its data remain (`crds.keep`),
  and the next installation manages them. To reinstall with another release name or namespace, use
  `helm install --take-ownership`.
- **Permissions.** `templates/_helpers.tpl` lists each permission, without wildcards. With `watchNamespaces`, the chart creates
  a Role in each namespace, and the operator's only cluster-wide permissions are those of `rbac.clusterReads`.
- **Pod Security.** The operator can run in a namespace that enforces the `restricted` standard.

See `docs/install.md` for installation, `docs/production.md` for a production checklist, and `docs/runbook.md` for the alerts.

## Values

The chart rejects values that are not listed here.

| Value | Type | Default | Description |
|---|---|---|---|
";

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn helm_values_comment_describes_the_key_directly_below_it() {
        let text = "# about the file\n\ngroup:\n  # one\n  # line\n  a: 1\n  b: 2\n# two\nc: 3\n";
        let found: Vec<(String, String)> = described(text)
            .into_iter()
            .map(|value| (value.path.join("."), value.comment))
            .collect();
        let expected = [("group.a", "one line"), ("c", "two")];
        assert_eq!(
            found,
            expected.map(|(path, comment)| (path.to_owned(), comment.to_owned()))
        );
    }

    #[test]
    fn schema_object_that_accepts_unknown_keys_is_reported() {
        let mut found = Vec::new();
        let schema = json!({"type": "object", "additionalProperties": false,
            "properties": {"a": {"type": "object"}, "b": {"items": {"type": "object"}}}});
        open_objects(&schema, &mut String::from("#"), &mut found);
        assert_eq!(found.len(), 2, "{found:?}");
    }
}

//! Checks a YAML tree against the resource's schema: unknown fields, types, enumerations, bounds,
//! patterns and duplicate list keys.
//!
//! `validate` repeats the CEL rules.

use std::collections::BTreeSet;

use quorate_api::text::excerpt;
use regex::Regex;
use serde_json::{Map, Value, json};
use serde_saphyr::Location;

use super::tree::{Node, Tree};

pub(super) struct Wrong {
    pub location: Location,
    pub path: String,
    pub problem: String,
}

fn wrong(location: Location, path: &str, problem: impl Into<String>) -> Wrong {
    Wrong {
        location,
        path: path.to_owned(),
        problem: problem.into(),
    }
}

pub(super) fn check(document: &Tree, schema: &Value) -> Result<(), Wrong> {
    let mut schema = schema.clone();
    if let Some(fields) = schema.get_mut("properties").and_then(Value::as_object_mut) {
        // The CRD schema omits the standard object fields, because the API server checks them.
        fields.insert("metadata".to_owned(), metadata());
        for name in ["apiVersion", "kind"] {
            fields.insert(name.to_owned(), json!({ "type": "string" }));
        }
        fields.remove("status");
    }
    if let Some(root) = schema.as_object_mut() {
        root.insert("required".to_owned(), json!(["metadata", "spec"]));
    }
    value(document, &schema, "")
}

/// Returns the schema of the metadata fields allowed in a handwritten or exported manifest.
fn metadata() -> Value {
    let texts = json!({ "type": "object", "additionalProperties": { "type": "string" } });
    json!({
        "type": "object",
        "required": ["name"],
        "properties": {
            "name": { "type": "string" },
            "namespace": { "type": "string" },
            "labels": texts,
            "annotations": texts,
            "finalizers": { "type": "array", "items": { "type": "string" } },
            "uid": { "type": "string" },
            "resourceVersion": { "type": "string" },
            "generation": { "type": "integer" },
            "creationTimestamp": { "type": "string" },
        }
    })
}

fn value(tree: &Tree, schema: &Value, path: &str) -> Result<(), Wrong> {
    let Some(schema) = schema.as_object() else {
        return Ok(());
    };
    let expected = schema.get("type").and_then(Value::as_str);
    if schema.contains_key("x-kubernetes-int-or-string") {
        return integer_or_string(tree, schema, path);
    }
    match (&tree.node, expected) {
        // Null means the same as leaving the field out.
        (Node::Null, _) | (_, None) => Ok(()),
        (Node::Fields(fields), Some("object")) => object(tree, fields, schema, path),
        (Node::List(items), Some("array")) => array(tree, items, schema, path),
        (Node::Text(text), Some("string")) => string(tree, text, schema, path),
        (Node::Number(number), Some("integer" | "number")) => {
            let whole = number.as_i64().is_some();
            if expected == Some("integer") && !whole {
                return Err(wrong(
                    tree.location,
                    path,
                    format!("{number} is not an integer"),
                ));
            }
            range(tree, number.as_f64().unwrap_or(f64::NAN), schema, path)
        }
        (Node::Bool(_), Some("boolean")) => Ok(()),
        (node, Some(expected)) => Err(wrong(tree.location, path, mismatch(node, expected))),
    }
}

fn integer_or_string(tree: &Tree, schema: &Map<String, Value>, path: &str) -> Result<(), Wrong> {
    match &tree.node {
        Node::Null => Ok(()),
        Node::Text(text) => string(tree, text, schema, path),
        Node::Number(number) if number.as_f64().is_some_and(|it| it.fract() == 0.0) => Ok(()),
        Node::Number(number) => {
            let problem = format!("a fraction needs quotes here; write \"{number}\"");
            Err(wrong(tree.location, path, problem))
        }
        node => Err(wrong(tree.location, path, mismatch(node, "string"))),
    }
}

/// Returns the message for a value of the wrong type, including the expected type.
fn mismatch(node: &Node, expected: &str) -> String {
    let wanted = match expected {
        "object" => "expected an object",
        "array" => "expected a list",
        "integer" => "expected an integer",
        "number" => "expected a number",
        "boolean" => "expected `true` or `false`",
        _ => "expected a string",
    };
    match node {
        // Do not echo the value, because YAML has turned `n` into false and 1.10 into 1.1.
        Node::Number(_) if expected == "string" => {
            "YAML reads this value as a number; put it in quotes".to_owned()
        }
        Node::Bool(_) if expected == "string" => {
            "YAML reads this value as a boolean; put it in quotes".to_owned()
        }
        Node::Number(number) => format!("{number} is a number; {wanted}"),
        Node::Bool(value) => format!("{value} is a boolean; {wanted}"),
        Node::Text(text) => format!("`{}` is a string; {wanted}", excerpt(text)),
        Node::List(_) => format!("this is a list; {wanted}"),
        Node::Fields(_) => format!("this is an object; {wanted}"),
        Node::Null => wanted.to_owned(),
    }
}

fn object(
    tree: &Tree,
    fields: &[(String, Location, Tree)],
    schema: &Map<String, Value>,
    path: &str,
) -> Result<(), Wrong> {
    let below = |key: &str| {
        if path.is_empty() {
            key.to_owned()
        } else {
            format!("{path}.{key}")
        }
    };
    let known = schema.get("properties").and_then(Value::as_object);
    let free = schema.get("additionalProperties");
    let keeps_unknown = schema.contains_key("x-kubernetes-preserve-unknown-fields");
    for (key, location, field) in fields {
        let path = below(&excerpt(key));
        if let Some(schema) = known.and_then(|known| known.get(key)) {
            value(field, schema, &path)?;
        } else if let Some(schema) = free {
            value(field, schema, &path)?;
        } else if let Some(known) = known.filter(|_| !keeps_unknown) {
            let problem = match nearest(&excerpt(key), known.keys()) {
                Some(name) => format!("is not a field; did you mean `{name}`?"),
                None => format!("is not a field; valid fields: {}", names(known)),
            };
            return Err(wrong(*location, &path, problem));
        }
    }
    if let Some(limit) = schema.get("maxProperties").and_then(Value::as_u64)
        && fields.len() as u64 > limit
    {
        let count = fields.len();
        return Err(wrong(
            tree.location,
            path,
            format!("has {count} entries; at most {limit} are allowed"),
        ));
    }
    for name in schema
        .get("required")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        let name = name.as_str().unwrap_or_default();
        let present = fields
            .iter()
            .any(|(key, _, field)| key == name && field.node != Node::Null);
        if !present {
            return Err(wrong(tree.location, &below(name), "is missing"));
        }
    }
    Ok(())
}

fn array(
    tree: &Tree,
    items: &[Tree],
    schema: &Map<String, Value>,
    path: &str,
) -> Result<(), Wrong> {
    if let Some(limit) = schema.get("maxItems").and_then(Value::as_u64)
        && items.len() as u64 > limit
    {
        let count = items.len();
        return Err(wrong(
            tree.location,
            path,
            format!("has {count} items; at most {limit} are allowed"),
        ));
    }
    if let Some(least) = schema.get("minItems").and_then(Value::as_u64)
        && (items.len() as u64) < least
    {
        let problem = format!("has {} items; list at least {least}", items.len());
        return Err(wrong(tree.location, path, problem));
    }
    let keys = schema.get("x-kubernetes-list-map-keys");
    if let Some(key) = keys.and_then(|keys| keys[0].as_str()) {
        let mut seen = BTreeSet::new();
        for (index, item) in items.iter().enumerate() {
            let name = item.field(key).and_then(Tree::text);
            if let Some(name) = name.filter(|name| !seen.insert(*name)) {
                let problem = format!("`{}` appears twice; keep one", excerpt(name));
                return Err(wrong(
                    item.location,
                    &format!("{path}[{index}].{key}"),
                    problem,
                ));
            }
        }
    }
    let Some(schema) = schema.get("items") else {
        return Ok(());
    };
    for (index, item) in items.iter().enumerate() {
        value(item, schema, &format!("{path}[{index}]"))?;
    }
    Ok(())
}

fn string(tree: &Tree, text: &str, schema: &Map<String, Value>, path: &str) -> Result<(), Wrong> {
    if let Some(choices) = schema.get("enum").and_then(Value::as_array) {
        let names: Vec<&str> = choices.iter().filter_map(Value::as_str).collect();
        if !names.contains(&text) {
            let names = names.join(", ");
            let problem = format!("`{}` is not supported; use one of {names}", excerpt(text));
            return Err(wrong(tree.location, path, problem));
        }
    }
    let length = text.chars().count() as u64;
    if let Some(limit) = schema.get("maxLength").and_then(Value::as_u64)
        && length > limit
    {
        let problem = format!("has {length} characters; at most {limit} are allowed");
        return Err(wrong(tree.location, path, problem));
    }
    if let Some(least) = schema.get("minLength").and_then(Value::as_u64)
        && length < least
    {
        return Err(wrong(tree.location, path, "is empty"));
    }
    match schema.get("pattern").and_then(Value::as_str) {
        Some(pattern) if !Regex::new(pattern).is_ok_and(|regex| regex.is_match(text)) => {
            let problem = format!("`{}` {}", excerpt(text), expectation(pattern));
            Err(wrong(tree.location, path, problem))
        }
        _ => Ok(()),
    }
}

/// Explains a pattern of the schema by an example.
fn expectation(pattern: &str) -> String {
    let known = [
        (
            "[smhdw]",
            "is not a duration; write it as in `15m` or `1h30m`",
        ),
        (
            "[KMGTPE]i",
            "is not a quantity; write it as in `500m` or `512Mi`",
        ),
        (
            r"[0-9]+\.[0-9]+\.",
            "is not a version; write it as in `0.1.0`",
        ),
        (
            "[0-9a-f]{8}",
            "is not a lower-case UUID, as `status.clusterUUID` shows it",
        ),
        (
            "*/[a-z0-9]+$",
            "is not a resource; write it as in `/events` or `coordination.k8s.io/leases`",
        ),
        ("(/[^/]+)", "is not an absolute path without a final slash"),
        (
            "[-a-z0-9]",
            "is not a valid name; use lower-case letters, digits and `-`",
        ),
    ];
    match known.iter().find(|(part, _)| pattern.contains(part)) {
        Some((_, words)) => (*words).to_owned(),
        None => format!("does not match {pattern}"),
    }
}

fn range(tree: &Tree, number: f64, schema: &Map<String, Value>, path: &str) -> Result<(), Wrong> {
    let limit = |name: &str| schema.get(name).and_then(Value::as_f64);
    let least = limit("minimum");
    let most = limit("maximum");
    if least.is_none_or(|least| number >= least) && most.is_none_or(|most| number <= most) {
        return Ok(());
    }
    let problem = match (least, most) {
        (Some(least), Some(most)) => format!("{number} is out of range; use {least} to {most}"),
        (Some(least), None) => format!("{number} is out of range; use {least} or more"),
        (_, Some(most)) => format!("{number} is out of range; use {most} or less"),
        (None, None) => format!("{number} is out of range"),
    };
    Err(wrong(tree.location, path, problem))
}

fn names(known: &Map<String, Value>) -> String {
    known.keys().cloned().collect::<Vec<_>>().join(", ")
}

/// Returns the known name that is closest to a misspelled one, if any is close enough.
fn nearest<'a>(wrong: &str, known: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    let limit = (wrong.chars().count() / 3).max(1);
    known
        .map(|name| (distance(&wrong.to_lowercase(), &name.to_lowercase()), name))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, name)| name)
}

fn distance(left: &str, right: &str) -> usize {
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (above, left) in left.chars().enumerate() {
        let mut corner = above;
        let mut before = above + 1;
        row[0] = before;
        for (at, right) in right.iter().enumerate() {
            let changed = corner + usize::from(left != *right);
            corner = row[at + 1];
            before = changed.min(corner + 1).min(before + 1);
            row[at + 1] = before;
        }
    }
    row[right.len()]
}

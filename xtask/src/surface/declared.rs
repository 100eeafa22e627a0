//! Collects the parts of the public surface that are declared in source files. Tests keep the
//! generated files, such as the CRD and the metric lists, equal to the code.

use super::Entries;
use crate::tidy::without_tests;
use anyhow::Result;
use quorate_support::shell;
use serde_json::Value;
use std::path::{Path, PathBuf};

pub fn entries(tree: &Path) -> Result<Entries> {
    let read = |path: &str| shell::read(&tree.join(path));
    let mut entries = Entries::new();
    for crd in serde_saphyr::from_multiple::<Value>(&read("deploy/crds.yaml")?)? {
        let prefix = match crd["spec"]["names"]["kind"].as_str().unwrap_or_default() {
            "KvCluster" => "crd".to_owned(),
            kind => format!("crd {kind}"),
        };
        for version in crd["spec"]["versions"].as_array().into_iter().flatten() {
            let name = format!(
                "{prefix} {} $",
                version["name"].as_str().unwrap_or_default()
            );
            schema(&name, &version["schema"]["openAPIV3Schema"], &mut entries);
        }
    }
    let values = serde_json::from_str(&read("charts/quorate-operator/values.schema.json")?)?;
    schema("helm $", &values, &mut entries);
    // The first release has no machine-readable list of its HTTP routes.
    if let Ok(text) = read("docs/openapi.json") {
        entries.extend(routes(&serde_json::from_str(&text)?));
    }
    for path in files(tree, &["api/proto"], ".proto")? {
        entries.extend(proto(&shell::read(&path)?));
    }
    for path in files(tree, &["node", "operator/src"], "families.txt")? {
        entries.extend(shell::read(&path)?.lines().flat_map(metric));
    }
    entries.extend(node_flags(&read("node/src/flags/table.rs")?));
    let reasons = read("docs/troubleshooting.md")?;
    let reasons = reasons.lines().filter_map(|line| line.strip_prefix("### "));
    entries.extend(
        reasons
            .flat_map(|it| it.split(", "))
            .map(|reason| format!("condition reason {reason}")),
    );
    for (file, name, kind) in [
        ("condition.rs", "Type", "type "),
        ("condition.rs", "Reason", "reason "),
        ("keyspace/plan.rs", "Reason", "reason KvKeyspace "),
    ] {
        // Releases up to 0.1.1 lack these enums, but `docs/public-surface.txt` lists their names.
        let code = read(&format!("operator/src/{file}")).unwrap_or_default();
        entries.extend(variant_names(&code, name).map(|name| format!("condition {kind}{name}")));
    }
    // Releases up to 0.3.0 have the commands in `cli/src`.
    let failures = read("cli/commands/src/failure.rs").or_else(|_| read("cli/src/failure.rs"))?;
    for line in failures.lines().filter(|line| line.contains("Failure::")) {
        let code = line
            .rsplit("=> ")
            .next()
            .and_then(|number| number.trim_end_matches(',').parse::<u8>().ok());
        entries.extend(code.map(|code| format!("exit code {code}")));
    }
    for path in files(tree, &["cli", "operator/src"], ".rs")? {
        entries.extend(names(without_tests(&shell::read(&path)?)));
    }
    Ok(entries)
}

/// Returns the names of the variants of an enum that the operator's `named!` declares.
pub fn variant_names<'a>(code: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let body = code.split_once(&format!("\n    pub enum {name} {{"));
    let lines = body.unwrap_or_default().1.lines().map(str::trim);
    let variants = lines
        .take_while(|line| *line != "}")
        .filter(|line| !line.starts_with("//"));
    variants.filter_map(|line| {
        Some(
            line.strip_suffix(',')?
                .rsplit(' ')
                .next()?
                .trim_matches('"'),
        )
    })
}

fn files(tree: &Path, directories: &[&str], suffix: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for directory in directories {
        found.extend(shell::files(
            &tree.join(directory).to_string_lossy(),
            suffix,
        )?);
    }
    let is_test = |path: &Path| path.iter().any(|part| part == "tests" || part == "sim");
    found.retain(|path| !is_test(path.strip_prefix(tree).unwrap_or(path)));
    Ok(found)
}

/// Returns the variables, labels and annotations that are string literals in Rust code.
fn names(code: &str) -> impl Iterator<Item = String> {
    code.split('"').filter_map(|text| {
        let is_name = text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
        let kind = if text.starts_with("QUORATE_") {
            "variable"
        } else if text.starts_with("quorate.dev/") {
            "kubernetes name"
        } else {
            return None;
        };
        is_name.then(|| format!("{kind} {text}"))
    })
}

/// Records every field of a JSON schema with its type and its allowed values.
fn schema(path: &str, node: &Value, entries: &mut Entries) {
    let types = node["type"]
        .as_array()
        .map_or_else(|| vec![&node["type"]], |all| all.iter().collect());
    entries.extend(
        types
            .iter()
            .map(|kind| format!("{path} {}", kind.as_str().unwrap_or("any"))),
    );
    if node["x-kubernetes-int-or-string"] == true {
        entries.extend(["integer", "string"].map(|kind| format!("{path} {kind}")));
    }
    let allowed = node["enum"].as_array().into_iter().flatten();
    entries.extend(
        allowed
            .filter(|it| !it.is_null())
            .map(|value| format!("{path} accepts {value}")),
    );
    for (name, field) in node["properties"].as_object().into_iter().flatten() {
        schema(&format!("{path}.{name}"), field, entries);
    }
    for (key, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if node[key].is_object() {
            schema(&format!("{path}{suffix}"), &node[key], entries);
        }
    }
}

fn routes(openapi: &Value) -> Entries {
    let mut entries = Entries::new();
    for (path, methods) in openapi["paths"].as_object().into_iter().flatten() {
        for (method, operation) in methods.as_object().into_iter().flatten() {
            let route = format!("route {} {path}", method.to_uppercase());
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let names = parameters.filter_map(|it| it["name"].as_str());
            entries.extend(names.map(|name| format!("{route} parameter {name}")));
            entries.insert(route);
        }
    }
    entries
}

/// Returns the methods, fields and enum values of a proto file.
fn proto(text: &str) -> Entries {
    let code = text
        .lines()
        .map(|line| line.split("//").next().unwrap_or_default());
    let code = code.collect::<Vec<_>>().join(" ");
    let mut entries = Entries::new();
    let mut package = String::new();
    let mut scopes = Vec::new();
    for statement in code.split_inclusive(['{', '}', ';']) {
        let text = statement
            .split(['[', '{', '}', ';'])
            .next()
            .unwrap_or_default();
        let words: Vec<&str> = text.split_whitespace().collect();
        let scope = scopes
            .iter()
            .flatten()
            .fold(package.clone(), |all, scope| format!("{all}.{scope}"));
        match words[..] {
            ["package", name] => name.clone_into(&mut package),
            ["rpc", ..] => drop(entries.insert(format!("grpc {scope} {}", words[1..].join(" ")))),
            [first, .., "=", _] if !matches!(first, "option" | "syntax") && !scopes.is_empty() => {
                entries.insert(format!("proto {scope} {}", words.join(" ")));
            }
            _ => {}
        }
        if statement.ends_with('{') {
            let is_named = matches!(words[..], ["message" | "enum" | "service", _]);
            scopes.push(is_named.then(|| words[1].to_owned()));
        } else if statement.ends_with('}') {
            scopes.pop();
        }
    }
    entries
}

/// Reads a line of `families.txt`: name, type, labels and help.
fn metric(line: &str) -> Vec<String> {
    let [name, kind, labels, ..] = line.split(' ').collect::<Vec<_>>()[..] else {
        return Vec::new();
    };
    let labels = labels.split(',').filter(|label| *label != "-");
    let labels = labels.map(|label| format!("metric {name} label {label}"));
    labels
        .chain([format!("metric {name} {}", kind.trim_end_matches("_vec"))])
        .collect()
}

/// Returns the flags that a member accepts. Each is also an `ETCD_*` variable and a config key.
fn node_flags(table: &str) -> Entries {
    let mut entries = Entries::new();
    for row in table.split("flag(\"").skip(1) {
        let parts: Vec<&str> = row.splitn(5, '"').collect();
        let [name, _, _default, rest, ..] = parts[..] else {
            continue;
        };
        let words: Vec<&str> = rest
            .split([',', ' ', '\n'])
            .filter(|word| !word.is_empty())
            .collect();
        if let [kind, mark @ ("Served" | "Accepted"), ..] = words[..] {
            entries.insert(format!("node flag --{name} {}", kind.to_lowercase()));
            entries.extend((mark == "Served").then(|| format!("node flag --{name} has an effect")));
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proto_file_yields_methods_and_numbered_fields() {
        let text = "syntax = \"proto3\";\npackage p;\nservice S {\n  rpc Get(A) returns (stream A) {}\n}\n\
                    message A {\n  // int32 old = 9;\n  oneof o { bytes key = 1 [deprecated = true]; }\n  \
                    enum E { X = 0; }\n}\n";
        let expected = [
            "grpc p.S Get(A) returns (stream A)",
            "proto p.A bytes key = 1",
            "proto p.A.E X = 0",
        ];
        assert_eq!(Vec::from_iter(proto(text)), expected);
    }

    #[test]
    fn public_api_list_includes_condition_reasons_of_both_crds() {
        let entries = entries(&shell::root()).unwrap();
        assert!(entries.contains("condition reason KvKeyspace PartitionLost"));
        assert!(entries.contains("condition reason KvKeyspace WaitingForCA"));
        assert!(entries.contains("condition reason StaleVolume"));
        assert!(entries.contains("condition type TLSReady"));
    }

    #[test]
    fn public_api_list_omits_flags_that_the_node_rejects() {
        let table = r#"flag("a", "1", Number, Served, "x"), flag("b", "", Text, NotServed, "y"),"#;
        assert_eq!(
            Vec::from_iter(node_flags(table)),
            ["node flag --a has an effect", "node flag --a number"]
        );
    }
}

//! Every CEL rule of the CRD, tried on a real API server: what it accepts and what it rejects.
//! `quorate operator check` must give the same verdict on every new object.

use super::cel_cases::{Before, CASES, Case};
use super::{Kube, cel_backup, cel_fields, in_namespace, manifests};
use crate::image;
use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

fn cases() -> impl Iterator<Item = &'static Case> {
    CASES
        .iter()
        .chain(cel_fields::CASES)
        .chain(cel_backup::CASES)
}

fn schema_cases() -> impl Iterator<Item = (&'static str, bool)> {
    cel_fields::SCHEMA.iter().chain(cel_backup::SCHEMA).copied()
}

/// Tries every case, and fails if a rule has no case.
pub fn rules(kube: &Kube) -> Result<()> {
    manifests::install_crd(kube)?;
    let crd = kube.json(&["get", "crd", manifests::CRD_NAME])?;
    let mut wrong = without_case(&crd);
    in_namespace(kube, "cel", |namespace| {
        for case in cases() {
            if let Err(error) = check(kube, namespace, case) {
                wrong.push(format!(
                    "{} ({:?}): {error:#}",
                    shown(case.at),
                    case.message
                ));
            }
        }
        let program = image::program()?;
        let new = cases().filter(|case| case.before.is_none());
        let known = new.flat_map(|case| [(case.accepted, true), (case.refused, false)]);
        for (patch, is_valid) in known.chain(schema_cases()) {
            if passes_check(&program, &patched(patch)?)? != is_valid {
                wrong.push(format!(
                    "`operator check` disagrees with the API server on {patch}"
                ));
            }
        }
        for (patch, is_valid) in schema_cases() {
            let refusal = try_create(kube, namespace, &patched(patch)?)?;
            if refusal.is_none() != is_valid {
                wrong.push(format!("{patch}: {refusal:?}"));
            }
        }
        Ok(())
    })?;
    if !wrong.is_empty() {
        bail!("{}", wrong.join("\n  "));
    }
    println!(
        "  {} rules, each with one accepted and one rejected object",
        cases().count()
    );
    Ok(())
}

fn passes_check(program: &Path, object: &Value) -> Result<bool> {
    let mut check = Command::new(program);
    check
        .args(["operator", "check", "/dev/stdin"])
        .stdin(Stdio::piped());
    let mut check = check.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    serde_json::to_writer(check.stdin.take().context("a pipe")?, object)?;
    Ok(check.wait()?.success())
}

fn shown(path: &str) -> &str {
    if path.is_empty() { "the root" } else { path }
}

fn smallest() -> Value {
    json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "KvCluster",
        "metadata": {"name": "case"},
        "spec": {},
    })
}

fn check(kube: &Kube, namespace: &str, case: &Case) -> Result<()> {
    match &case.before {
        None => {
            let create = |patch| try_create(kube, namespace, &patched(patch)?);
            judge(create(case.accepted)?, create(case.refused)?, case.message)
        }
        Some(before) => {
            let existing = patched(before.object)?;
            let name = existing["metadata"]["name"].as_str().unwrap_or_default();
            let result = check_change(kube, namespace, case, before, &existing);
            let target = format!("kvcluster/{name}");
            kube.kubectl(&[
                "delete",
                "--namespace",
                namespace,
                "--ignore-not-found",
                &target,
            ])?;
            result
        }
    }
}

fn check_change(
    kube: &Kube,
    namespace: &str,
    case: &Case,
    before: &Before,
    existing: &Value,
) -> Result<()> {
    let args = ["create", "--namespace", namespace, "--filename=-"];
    let created = kube.try_kubectl(&args, &existing.to_string())?;
    if !created.status.success() {
        bail!("the initial object was rejected: {}", text(&created.stderr));
    }
    if !before.status.is_empty() {
        let patch = format!("--patch={}", before.status);
        let args = [
            "patch",
            "--namespace",
            namespace,
            "kvcluster/case",
            "--subresource=status",
            "--type=merge",
            &patch,
        ];
        kube.kubectl(&args).context("the status before")?;
    }
    let change = |patch: &str| -> Result<Option<String>> {
        let patch = format!("--patch={patch}");
        let args = [
            "patch",
            "--namespace",
            namespace,
            "kvcluster/case",
            "--dry-run=server",
            "--type=merge",
            &patch,
        ];
        refusal(&kube.try_kubectl(&args, "")?)
    };
    judge(change(case.accepted)?, change(case.refused)?, case.message)
}

/// Creates an object as a server-side dry run. Returns the error message if it is rejected.
fn try_create(kube: &Kube, namespace: &str, object: &Value) -> Result<Option<String>> {
    let args = [
        "create",
        "--namespace",
        namespace,
        "--dry-run=server",
        "--filename=-",
    ];
    refusal(&kube.try_kubectl(&args, &object.to_string())?)
}

fn refusal(output: &std::process::Output) -> Result<Option<String>> {
    if output.status.success() {
        // An unknown field is dropped with only a warning, which would leave the rule untested.
        let warning = text(&output.stderr);
        if warning.contains("unknown field") {
            bail!("{warning}");
        }
        return Ok(None);
    }
    Ok(Some(text(&output.stderr)))
}

fn judge(accepted: Option<String>, refused: Option<String>, message: &str) -> Result<()> {
    if let Some(refusal) = accepted {
        bail!("rejects a valid object: {refusal}");
    }
    match refused {
        None => bail!("accepts an invalid object"),
        Some(refusal) if !refusal.contains(message) => {
            bail!("rejects for another reason: {refusal}")
        }
        Some(_) => Ok(()),
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

fn patched(patch: &str) -> Result<Value> {
    let mut object = smallest();
    let patch = serde_json::from_str(patch).with_context(|| format!("a case: {patch}"))?;
    merge(&mut object, &patch);
    Ok(object)
}

/// Applies a JSON merge patch (RFC 7386) to `target`.
fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(changes) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (name, change) in changes {
        if change.is_null() {
            if let Some(fields) = target.as_object_mut() {
                fields.remove(name);
            }
        } else {
            merge(&mut target[name], change);
        }
    }
}

/// Returns the rules of the installed CRD that have no case, and the cases that have no rule.
fn without_case(crd: &Value) -> Vec<String> {
    let mut rules = BTreeSet::new();
    for version in crd["spec"]["versions"].as_array().into_iter().flatten() {
        collect(&version["schema"]["openAPIV3Schema"], "", &mut rules);
    }
    let mut wrong = Vec::new();
    for (at, message) in &rules {
        if !cases().any(|case| covers(case, at, message)) {
            wrong.push(format!(
                "{} ({message:?}): no case tries this rule",
                shown(at)
            ));
        }
    }
    for case in cases() {
        if !rules.iter().any(|(at, message)| covers(case, at, message)) {
            wrong.push(format!(
                "{} ({:?}): this case has no rule",
                shown(case.at),
                case.message
            ));
        }
    }
    wrong
}

fn covers(case: &Case, at: &str, message: &str) -> bool {
    case.at == at && message.starts_with(case.message)
}

fn collect(node: &Value, at: &str, rules: &mut BTreeSet<(String, String)>) {
    for rule in node["x-kubernetes-validations"]
        .as_array()
        .into_iter()
        .flatten()
    {
        let message = rule["message"].as_str().unwrap_or_default();
        rules.insert((at.to_owned(), message.to_owned()));
    }
    for (name, child) in node["properties"].as_object().into_iter().flatten() {
        let path = if at.is_empty() {
            name.clone()
        } else {
            format!("{at}.{name}")
        };
        collect(child, &path, rules);
    }
    for inner in ["items", "additionalProperties"] {
        if node[inner].is_object() {
            collect(&node[inner], &format!("{at}[]"), rules);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cel_test_cases_parse_and_their_valid_and_invalid_objects_differ() {
        for case in cases() {
            let accepted = patched(case.accepted);
            let refused = patched(case.refused);
            assert_ne!(
                accepted.expect("JSON"),
                refused.expect("JSON"),
                "{}",
                case.message
            );
            if let Some(before) = &case.before {
                patched(before.object).expect("JSON");
                assert!(before.status.is_empty() || patched(before.status).is_ok());
            }
        }
    }

    #[test]
    fn nested_cel_rule_without_a_test_case_is_reported() {
        let crd = json!({"spec": {"versions": [{"schema": {"openAPIV3Schema": {
            "properties": {"spec": {"properties": {"things": {"items": {
                "x-kubernetes-validations": [{"message": "planted", "rule": "true"}],
            }}}}},
        }}}]}});
        let found = without_case(&crd);
        assert!(found[0].contains("spec.things[]"), "{found:?}");
        assert!(found[0].contains("no case tries this rule"), "{found:?}");
        // Each real test case is also reported, because this schema lacks its rule.
        assert_eq!(found.len(), 1 + cases().count());
    }

    #[test]
    fn null_in_a_patch_removes_a_field() {
        let mut value = json!({"a": {"b": 1, "c": 2}});
        merge(&mut value, &json!({"a": {"b": null}, "d": {"e": 3}}));
        assert_eq!(value, json!({"a": {"c": 2}, "d": {"e": 3}}));
    }
}

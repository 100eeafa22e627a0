//! Checks that a member displays stored Kubernetes objects as kubectl does.

use super::Kube;
use super::follow::text;
use super::writer::ask;
use crate::processes::MEMBERS;
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_support::shell;
use quorate_support::wait;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

const SETTLED_MAX: Duration = Duration::from_secs(120);

/// Additional objects, of kinds that a new Kubernetes cluster does not have.
const MORE: &str = include_str!("../assets/objects.yaml");

pub fn are_shown_as_kubectl_does(kube: &Kube) -> Result<()> {
    kube.apply(&shell::read(&shell::root().join("deploy/crds.yaml"))?)?;
    kube.apply(MORE)?;
    let example = shell::read(&shell::root().join("deploy/examples/kubernetes.yaml"))?;
    wait::until("the resource is served", SETTLED_MAX, || {
        kube.apply(&example).is_ok()
    })?;
    kube.kubectl(&[
        "wait",
        "--for=condition=Available",
        "deployment/shown",
        "--timeout=2m",
    ])?;
    // Leases change every few seconds, so a comparison may have to be repeated.
    let mut equal = BTreeMap::new();
    let mut left = Vec::new();
    let settled = wait::try_until("each is seen at the same version", SETTLED_MAX, || {
        let stored = stored(kube)?;
        let served = served(kube)?;
        left.clear();
        for (key, mut ours) in stored {
            let id = |object: &Value| {
                (
                    text(&object["metadata"]["uid"]),
                    text(&object["apiVersion"]),
                )
            };
            // Skip the API server's internal objects, which kubectl cannot read.
            let is_internal =
                key.starts_with("/registry/masterleases/") || ours["kind"] == "RangeAllocation";
            if is_internal || equal.contains_key(&key) {
                continue;
            }
            // The API server adds the CRD's default status when it reads an object that has none.
            if ours["kind"] == "KvCluster" && ours["status"].is_null() {
                ours["status"] = serde_json::json!({"observedGeneration": -1});
            }
            let version = |object: &Value| object["metadata"]["resourceVersion"].clone();
            match served
                .iter()
                .find(|object| id(object) == id(&ours) && version(object) == version(&ours))
            {
                None => left.push(key),
                Some(theirs) => {
                    ensure!(
                        *theirs == ours,
                        "{key} differs:\n{ours}\nkubectl:\n{theirs}"
                    );
                    equal.insert(key, text(&ours["kind"].take()));
                }
            }
        }
        Ok(left.is_empty())
    });
    settled.with_context(|| format!("not compared: {left:?}"))?;
    let kinds = BTreeSet::from_iter(equal.values());
    println!(
        "  {} objects of {} kinds are shown as kubectl shows them",
        equal.len(),
        kinds.len()
    );
    Ok(())
}

fn served(kube: &Kube) -> Result<Vec<Value>> {
    let resources = kube.kubectl(&["api-resources", "--verbs=list", "--output=name"])?;
    let resources = Vec::from_iter(resources.lines()).join(",");
    // Get the expected objects as JSON, so that a bug in our YAML parser cannot hide a difference.
    let mut list = kube.json(&["get", "--all-namespaces", &resources])?;
    // Remove the only defaults that the API server adds on read.
    let items = list["items"].as_array_mut().into_iter().flatten();
    let claims = items.filter_map(|item| {
        item.pointer_mut("/spec/volumeClaimTemplates")?
            .as_array_mut()
    });
    for claim in claims.flatten().filter_map(Value::as_object_mut) {
        claim.retain(|field, _| field != "apiVersion" && field != "kind");
    }
    serde_json::from_value(list["items"].take()).context("no items")
}

/// Returns each key under `/registry/`, with the parsed YAML that a member renders for it.
fn stored(kube: &Kube) -> Result<Vec<(String, Value)>> {
    let to = SocketAddr::from(([127, 0, 0, 1], MEMBERS[0].1));
    let reading = kube.in_network(move || {
        let mut connection = None;
        let mut call = |path: &str, body: Value| -> Result<Value> {
            let (_, answer) = ask(
                &mut connection,
                to,
                "POST",
                &format!("/v3/inspect/{path}"),
                &body.to_string(),
            )?;
            Ok(serde_json::from_str(&answer)?)
        };
        let mut children = Vec::new();
        let mut from = Value::from("");
        let mut all = Vec::new();
        while !from.is_null() {
            let mut page = call("search", serde_json::json!({"from": from, "limit": 100}))?;
            children.append(page["children"].as_array_mut().context("no keys")?);
            from = page["next"].take();
        }
        for child in children {
            let key = String::from_utf8(STANDARD.decode(text(&child["key"]))?)?;
            let rendered = call("render", serde_json::json!({"key": child["key"]}))?;
            // Code 5 is `NotFound`: the key was deleted after it was listed.
            if rendered["code"] != 5 && key.starts_with("/registry/") {
                let yaml = rendered["yaml"]
                    .as_str()
                    .with_context(|| format!("{key}: {rendered}"))?;
                all.push((key, serde_saphyr::from_str(yaml)?));
            }
        }
        Ok(all)
    });
    reading?.join().ok().context("the reader panicked")?
}

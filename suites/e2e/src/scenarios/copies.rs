//! Restores a whole namespace as Velero does, with its pods and earlier copies of its volumes.

use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::follow::text;
use super::namespace::{self, MANIFEST, NAMESPACE};
use super::{Kube, chart};
use anyhow::{Context, Result, ensure};
use quorate_support::shell::copy_dir;
use quorate_support::wait;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The resources of the backup, in the order in which Velero restores them.
const RESOURCES: &str = "pvc,serviceaccounts,secrets,configmaps,pods,services,statefulsets,\
                         poddisruptionbudgets,networkpolicies,kvclusters";

pub fn adopted(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create(kube, NAMESPACE, MANIFEST)?;
    cluster.wait_converged(3)?;
    cluster.quorate("demo-0", &["put", "a", "early"])?;
    let selector = "--selector=quorate.dev/cluster=demo";
    let mut objects = Vec::new();
    for resource in RESOURCES.split(',') {
        let selector = (resource != "kvclusters").then_some(selector);
        let list = cluster.json(&[&["get", resource][..], selector.as_slice()].concat())?;
        objects.extend(list["items"].as_array().cloned().unwrap_or_default());
    }
    let names = objects.iter().map(|it| text(&it["spec"]["volumeName"]));
    let volumes = Vec::from_iter(names.filter(|name| !name.is_empty()));
    for volume in &volumes {
        copy_dir(&data(kube, volume), &saved(kube, volume))?;
    }
    for _ in 0..5 {
        cluster.quorate("demo-0", &["put", "a", "late"])?;
    }
    let before = revision(&cluster)?;
    namespace::delete(cluster)?;

    chart::scale_operator(kube, 0)?;
    let waited = restore(kube, &volumes, objects);
    chart::scale_operator(kube, 1)?;
    let cluster = waited?;
    cluster.wait("it asks to adopt the copies", CONVERGED_MAX, |object| {
        condition(object, "Ready")["reason"] == "AdoptionRequired"
    })?;
    ensure!(cluster.pods().values().all(|pod| !pod.up), "a copy serves");
    namespace::follow(kube, "## Start from copies of the volumes")?;
    cluster.wait_converged(3)?;
    let after = revision(&cluster)?;
    ensure!(after > before, "the revision went from {before} to {after}");
    let value = cluster.quorate("demo-2", &["get", "a"])?;
    ensure!(value.contains("early"), "the data is {value:?}");
    println!("  the copies waited, and the revision went from {before} to {after}");
    // The next scenario with this namespace must find neither it nor its volumes.
    cluster.check_promises()?;
    namespace::delete(cluster)?;
    let listed = kube.json(&["get", "pv"])?;
    let all = listed["items"].as_array().into_iter().flatten();
    for volume in all.filter(|volume| volume["spec"]["claimRef"]["namespace"] == NAMESPACE) {
        kube.kubectl(&["delete", "pv", &text(&volume["metadata"]["name"])])?;
    }
    Ok(())
}

fn data(kube: &Kube, volume: &str) -> PathBuf {
    kube.run().join("volumes").join(volume).join("data")
}

fn saved(kube: &Kube, volume: &str) -> PathBuf {
    kube.run().join("tmp").join(format!("copy-of-{volume}"))
}

fn revision(cluster: &Cluster) -> Result<i64> {
    let said = cluster.quorate("demo-0", &["get", "a", "--output=json"])?;
    let answer: Value = serde_json::from_str(&said)?;
    let revision = answer["header"]["revision"].as_i64();
    revision.with_context(|| format!("no revision in {said}"))
}

/// Restores the volumes and the objects, and checks that no member starts without the operator.
fn restore(kube: &Kube, volumes: &[String], objects: Vec<Value>) -> Result<Cluster> {
    for volume in volumes {
        std::fs::remove_dir_all(data(kube, volume))?;
        copy_dir(&saved(kube, volume), &data(kube, volume))?;
        let unbind = r#"--patch={"spec":{"claimRef":{"uid":null,"resourceVersion":null}}}"#;
        kube.kubectl(&["patch", "pv", volume, unbind])?;
    }
    chart::create_namespace(kube, NAMESPACE)?;
    for object in objects.into_iter().map(as_restored) {
        let output = kube.try_kubectl(&["create", "--filename=-"], &object.to_string())?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}", said.trim());
    }
    let cluster = Cluster::watch(kube, NAMESPACE, "demo")?;
    cluster.expect_warnings()?;
    for pod in [0, 1, 2].map(|slot| cluster.pod(slot)) {
        wait::until(&format!("{pod} waits"), CONVERGED_MAX, || {
            let log = cluster.kubectl(&["logs", &pod]).unwrap_or_default();
            log.contains("the volume may be a copy")
        })?;
    }
    Ok(cluster)
}

/// Removes what Velero removes from an object before it creates it again.
fn as_restored(mut object: Value) -> Value {
    let old = object["metadata"].take();
    object["metadata"] = json!({
        "name": old["name"],
        "namespace": old["namespace"],
        "labels": old["labels"],
        "annotations": old["annotations"],
    });
    if let Some(fields) = object.as_object_mut() {
        fields.remove("status");
    }
    if let Some(annotations) = object["metadata"]["annotations"].as_object_mut() {
        annotations.retain(|key, _| !key.starts_with("pv.kubernetes.io/"));
    }
    if let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) {
        spec.remove("nodeName");
        if spec
            .get("clusterIP")
            .is_some_and(|address| address != "None")
        {
            spec.retain(|key, _| !key.starts_with("clusterIP"));
        }
    }
    object
}

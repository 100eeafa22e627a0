//! Checks two promises of the status in every scenario.
//!
//! - When `Ready` first becomes true for a generation, the spec is in effect.
//! - The operator emits no Warning event unless the scenario has injected a fault.

use super::Kube;
use super::cluster::condition;
use super::follow::{Each, lock, text};
use anyhow::{Result, ensure};
use serde_json::Value;
use std::sync::{Arc, Mutex};

/// The parts of the spec that were not yet in effect when a generation became Ready.
pub type Broken = Arc<Mutex<Vec<String>>>;

/// Returns a callback for the watch of a KvCluster, which compares the live objects with the spec
/// at the moment at which `kubectl wait --for=condition=Ready` would return.
pub fn watch_ready(kube: &Kube, namespace: &str, broken: &Broken) -> Each {
    let kube = kube.clone();
    let namespace = namespace.to_owned();
    let broken = broken.clone();
    let mut checked = Value::Null;
    Box::new(move |name, objects| {
        let Some(object) = objects.get(name) else {
            return;
        };
        let generation = &object["metadata"]["generation"];
        let ready = condition(object, "Ready");
        let is_ready = ready["status"] == "True" && ready["observedGeneration"] == *generation;
        if !is_ready || checked == *generation {
            return;
        }
        checked = generation.clone();
        // List KvClusters last, to detect a spec change while the other objects are read.
        let kinds = "statefulsets,pods,pvc,services,secrets,kvclusters";
        let found = match kube.json(&["get", kinds, "--namespace", &namespace]) {
            Ok(live) => differences(object, live["items"].as_array().map_or(&[], Vec::as_slice)),
            Err(error) => vec![format!("{error:#}")],
        };
        lock(&broken).extend(
            found
                .iter()
                .map(|it| format!("generation {generation}: {it}")),
        );
    })
}

fn differences(cluster: &Value, live: &[Value]) -> Vec<String> {
    let name = text(&cluster["metadata"]["name"]);
    let spec = &cluster["spec"];
    let get = |kind: &str, name: &str| {
        let is_named = |item: &&Value| item["kind"] == kind && item["metadata"]["name"] == name;
        live.iter().find(is_named).unwrap_or(&Value::Null)
    };
    let now = &get("KvCluster", &name)["metadata"];
    if now["generation"] != cluster["metadata"]["generation"]
        || now["annotations"] != cluster["metadata"]["annotations"]
    {
        return Vec::new();
    }
    let mut found = Vec::new();
    let mut expect = |what: String, live: &Value, wanted: &Value| {
        if !contains(live, wanted) {
            found.push(format!("{what} is {live}, not {wanted}"));
        }
    };
    let replicas = pods_wanted(spec);
    let set = get("StatefulSet", &name);
    expect(
        "the StatefulSet's size".into(),
        &set["spec"]["replicas"],
        &replicas.into(),
    );
    let surplus = format!("{name}-{replicas}");
    expect(
        format!("{surplus} exists, which"),
        &(!get("Pod", &surplus).is_null()).into(),
        &false.into(),
    );
    for pod in (0..replicas).map(|ordinal| format!("{name}-{ordinal}")) {
        let live = get("Pod", &pod);
        let claim = get("PersistentVolumeClaim", &format!("data-{pod}"));
        for (what, live, wanted) in member_fields(spec, set, live, claim) {
            expect(format!("the {what} of {pod}"), live, wanted);
        }
    }
    let service = get("Service", &format!("{name}-client"));
    expect(
        "the Service's type".into(),
        &service["spec"]["type"],
        &spec["service"]["type"],
    );
    expect(
        "the Service's labels".into(),
        &service["metadata"]["labels"],
        &spec["service"]["labels"],
    );
    for secret in spec["clientSecrets"].as_array().into_iter().flatten() {
        let suffix = if secret["format"] == "ClusterAPI" {
            "-etcd"
        } else {
            ""
        };
        let secret = text(&secret["name"]) + suffix;
        expect(
            format!("the kind of {secret}"),
            &get("Secret", &secret)["kind"],
            &"Secret".into(),
        );
    }
    found
}

fn pods_wanted(spec: &Value) -> u64 {
    match spec["replicas"].as_u64() {
        _ if spec["hibernate"] == true => 0,
        _ if spec["bootstrap"]["restore"]["follow"] == true => 1,
        replicas => replicas.unwrap_or(0),
    }
}

/// Returns the name, live value and desired value of the checked fields of a member's pod and PVC.
fn member_fields<'a>(
    spec: &'a Value,
    set: &'a Value,
    live: &'a Value,
    claim: &'a Value,
) -> [(&'static str, &'a Value, &'a Value); 7] {
    let labels = &live["metadata"]["labels"];
    let storage = &spec["storage"];
    [
        (
            "revision",
            &labels["controller-revision-hash"],
            &set["status"]["updateRevision"],
        ),
        ("labels", labels, &spec["podMetadata"]["labels"]),
        (
            "resources",
            &live["spec"]["containers"][0]["resources"],
            &spec["resources"],
        ),
        (
            "security context",
            &live["spec"]["securityContext"],
            &spec["podSecurityContext"],
        ),
        (
            "capacity",
            &claim["status"]["capacity"]["storage"],
            &storage["size"],
        ),
        (
            "StorageClass",
            &claim["spec"]["storageClassName"],
            &storage["storageClassName"],
        ),
        (
            "PVC labels",
            &claim["metadata"]["labels"],
            &storage["labels"],
        ),
    ]
}

/// Returns whether `live` has every field that `wanted` sets.
fn contains(live: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Null => true,
        Value::Object(fields) => fields
            .iter()
            .all(|(key, value)| contains(&live[key], value)),
        _ => live == wanted,
    }
}

/// Fails if the operator has emitted a Warning event for this KvCluster.
pub fn no_warnings(kube: &Kube, namespace: &str, uid: &str) -> Result<()> {
    let selector = format!("--field-selector=type=Warning,involvedObject.uid={uid}");
    let events = kube.json(&["get", "events", "--namespace", namespace, &selector])?;
    let events = events["items"].as_array().into_iter().flatten();
    let lines =
        Vec::from_iter(events.map(|event| format!("{}: {}", event["reason"], event["message"])));
    ensure!(
        lines.is_empty(),
        "Warning events without a fault:\n{}",
        lines.join("\n")
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn pvc_and_pod_that_lag_behind_the_spec_are_reported() {
        let cluster = json!({"kind": "KvCluster", "metadata": {"name": "a", "generation": 2},
            "spec": {"replicas": 1, "storage": {"size": "9Gi"}}});
        let live = |size: &str, revision: &str| {
            let objects = [
                cluster.clone(),
                json!({"kind": "StatefulSet", "metadata": {"name": "a"}, "spec": {"replicas": 1},
                    "status": {"updateRevision": "new"}}),
                json!({"kind": "Pod", "metadata": {"name": "a-0",
                    "labels": {"controller-revision-hash": revision}}}),
                json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data-a-0"},
                    "status": {"capacity": {"storage": size}}}),
            ];
            differences(&cluster, &objects).len()
        };
        assert_eq!(
            [live("9Gi", "new"), live("8Gi", "new"), live("8Gi", "old")],
            [0, 1, 2]
        );
    }
}

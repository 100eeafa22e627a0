//! Simulates the Kubernetes controllers that the operator relies on: StatefulSets, garbage
//! collection, PVC protection and a provisioner.
//!
//! Must not know: what runs in a pod. The caller provides a kubelet.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::api::{self, CLUSTER, Store, collection, make};

/// Runs every controller once.
pub fn run(store: &mut Store) {
    collect(store);
    let_go(store);
    let_go_of_cluster(store);
    reconcile_sets(store);
    resize(store);
}

/// Returns the content of the pod's settings file, found through its mount, volume and ConfigMap.
/// Returns `None` if any of them is missing.
pub fn settings_of(store: &Store, pod: &Value) -> Option<String> {
    let container = &pod["spec"]["containers"][0];
    let args = container["args"].as_array()?.iter();
    let path = args.filter_map(Value::as_str);
    let mut path = path.filter_map(|arg| arg.strip_prefix("--settings-file="));
    let (folder, file) = path.next()?.rsplit_once('/')?;
    let mut mounts = container["volumeMounts"].as_array()?.iter();
    let mount = mounts.find(|mount| mount["mountPath"] == folder && mount["subPath"].is_null())?;
    let mut volumes = pod["spec"]["volumes"].as_array()?.iter();
    let volume = volumes.find(|volume| volume["name"] == mount["name"])?;
    let map = store.all("configmaps");
    let map = map.get(volume["projected"]["sources"][0]["configMap"]["name"].as_str()?)?;
    Some(map["data"][file].as_str()?.to_owned())
}

/// The ordinal at the end of a pod's name.
pub fn slot_of(pod: &str) -> u8 {
    let (_, slot) = pod.rsplit_once('-').expect("a pod of a set");
    slot.parse().expect("a slot")
}

/// Deletes objects whose owners no longer exist, and terminating PVCs that are no longer mounted.
fn collect(store: &mut Store) {
    let uid = |object: &Value| object["uid"].as_str().unwrap_or_default().to_owned();
    let objects = store.objects.values();
    let uids: BTreeSet<String> = objects.map(|object| uid(&object["metadata"])).collect();
    let orphans: Vec<String> = store
        .objects
        .iter()
        .filter(|(_, object)| {
            let owners = object["metadata"]["ownerReferences"].as_array();
            let gone = |owner: &Value| !uids.contains(&uid(owner));
            owners.is_some_and(|owners| !owners.is_empty() && owners.iter().all(gone))
        })
        .map(|(path, _)| path.clone())
        .collect();
    for path in orphans {
        if path.contains("/pods/") {
            let live = store.objects[&path].clone();
            store.mark_deleted(&path, &live);
        } else {
            store.objects.remove(&path);
        }
    }
    for (name, claim) in store.all("persistentvolumeclaims") {
        let used = is_mounted(store, &name);
        if !claim["metadata"]["deletionTimestamp"].is_null() && !used {
            store
                .objects
                .remove(&format!("{}/{name}", collection("persistentvolumeclaims")));
        }
    }
}

fn is_mounted(store: &Store, claim: &str) -> bool {
    let pod = claim.strip_prefix("data-");
    let pod = pod.and_then(|pod| store.object("pods", pod));
    pod.is_some_and(|pod| !pod["status"]["podIP"].is_null())
}

/// Completes the orphan deletion of StatefulSets, which keeps their pods.
fn let_go(store: &mut Store) {
    for (name, set) in store.all("statefulsets") {
        if set["metadata"]["finalizers"] != json!(["orphan"]) {
            continue;
        }
        for (pod, mut live) in store.all("pods") {
            live["metadata"]["ownerReferences"] = json!([]);
            store.put(&format!("{}/{pod}", collection("pods")), live);
        }
        store
            .objects
            .remove(&format!("{}/{name}", collection("statefulsets")));
    }
}

/// Completes the orphan deletion of the `KvCluster`, which keeps its dependents.
fn let_go_of_cluster(store: &mut Store) {
    let path = format!("{}/{CLUSTER}", collection("kvclusters"));
    let Some(mut cluster) = store.objects.get(&path).cloned() else {
        return;
    };
    let finalizers = cluster["metadata"]["finalizers"].as_array_mut();
    let Some(finalizers) = finalizers.filter(|all| all.contains(&json!("orphan"))) else {
        return;
    };
    if store.collector_waits {
        return;
    }
    finalizers.retain(|finalizer| finalizer != "orphan");
    let uid = cluster["metadata"]["uid"].clone();
    for (path, mut object) in store.objects.clone() {
        let owners = object["metadata"]["ownerReferences"].as_array_mut();
        if let Some(owners) = owners.filter(|all| all.iter().any(|owner| owner["uid"] == uid)) {
            owners.retain(|owner| owner["uid"] != uid);
            store.put(&path, object);
        }
    }
    store.put(&path, cluster);
}

/// Simulates the provisioner, which binds PVCs and grows their capacity to the requested size.
fn resize(store: &mut Store) {
    for (name, mut claim) in store.all("persistentvolumeclaims") {
        let used = is_mounted(store, &name);
        let bound = claim["status"]["phase"] == "Bound";
        let asked = claim["spec"]["resources"]["requests"]["storage"].clone();
        let more = api::bytes(&asked) > api::bytes(&claim["status"]["capacity"]["storage"]);
        let more = more && !(bound && store.resizer_is_down);
        if (bound || used) && more && !(bound && store.full) {
            claim["status"]["phase"] = json!("Bound");
            claim["status"]["capacity"]["storage"] = asked;
            claim["status"]["conditions"] = json!([]);
        } else if bound && more {
            claim["status"]["conditions"] = json!([{"type": "ControllerResizeError",
                "status": "True", "message": "the pool is full"}]);
        }
        store.put(
            &format!("{}/{name}", collection("persistentvolumeclaims")),
            claim,
        );
    }
}

/// Emits the StatefulSet controller's event for a pod that a quota forbids.
fn forbid(store: &mut Store, set: &str, pod: &str) {
    let message = format!(
        "create Pod {pod} in StatefulSet {set} failed error: pods \"{pod}\" is forbidden: exceeded \
         quota: few, requested: pods=1, used: pods=0, limited: pods=0"
    );
    let event = json!({
        "metadata": {"name": format!("{pod}.{}", store.clock)},
        "involvedObject": {"kind": "StatefulSet", "name": set},
        "reason": "FailedCreate",
        "message": message,
        "lastTimestamp": store.time(),
    });
    make(store, "events", event);
}

/// The StatefulSet controller, with Parallel and OnDelete.
fn reconcile_sets(store: &mut Store) {
    for (name, mut set) in store.all("statefulsets") {
        if !set["metadata"]["deletionTimestamp"].is_null() {
            continue;
        }
        let template = set["spec"]["template"].clone();
        let revision = format!("{name}-{:x}", digest(&template.to_string()));
        set["status"]["observedGeneration"] = set["metadata"]["generation"].clone();
        set["status"]["updateRevision"] = json!(revision);
        store.put(
            &format!("{}/{name}", collection("statefulsets")),
            set.clone(),
        );
        let wanted = set["spec"]["replicas"].as_u64().unwrap_or(0);
        let pods = store.all("pods");
        for (pod, live) in &pods {
            if u64::from(slot_of(pod)) >= wanted {
                store.mark_deleted(&format!("{}/{pod}", collection("pods")), live);
            }
        }
        let owner = json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name,
            "uid": set["metadata"]["uid"], "controller": true}]);
        // Release the pods that the selector no longer matches, and adopt those that it matches.
        let selector = set["spec"]["selector"]["matchLabels"].as_object().cloned();
        for (pod, mut live) in store.all("pods") {
            let labels = &live["metadata"]["labels"];
            let mut wanted = selector.iter().flatten();
            let found = wanted.all(|(key, value)| labels[key] == *value);
            live["metadata"]["ownerReferences"] = match found {
                true => owner.clone(),
                false => json!([]),
            };
            store.put(&format!("{}/{pod}", collection("pods")), live);
        }
        for slot in 0..wanted {
            let pod = format!("{name}-{slot}");
            let claim = format!("data-{pod}");
            let live = store.object("persistentvolumeclaims", &claim).cloned();
            let terminating = live
                .as_ref()
                .is_some_and(|live| !live["metadata"]["deletionTimestamp"].is_null());
            if pods.contains_key(&pod) || terminating {
                continue;
            }
            if store.no_pods {
                forbid(store, &name, &pod);
                continue;
            }
            if live.is_none() {
                // The PVC gets no ownership annotations, as only the operator knows its member.
                let mut body = set["spec"]["volumeClaimTemplates"][0].clone();
                body["metadata"]["name"] = json!(claim);
                make(store, "persistentvolumeclaims", body);
            }
            let mut metadata = template["metadata"].clone();
            metadata["name"] = json!(pod);
            metadata["ownerReferences"] = owner.clone();
            metadata["labels"]["controller-revision-hash"] = json!(revision);
            let mut spec = template["spec"].clone();
            let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": claim}});
            let volumes = spec["volumes"].as_array_mut().expect("volumes");
            volumes.push(volume);
            let body = json!({"metadata": metadata, "spec": spec});
            make(store, "pods", body);
        }
    }
}

fn digest(text: &str) -> u64 {
    text.bytes().fold(14_695_981_039_346_656_037, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(1_099_511_628_211)
    })
}

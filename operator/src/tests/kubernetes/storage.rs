//! Tests of volumes in varied environments: node affinity, metadata, adoption and StorageClasses.

use serde_json::{Value, json};

use super::api::{collection, make};
use super::passes::{Operator, condition, decide, delete, message, names, serving, status};
use super::sets::{Around, apply_cluster, edit};
use crate::ids::Slot;
use crate::plan::Requeue;

const PVCS: &str = "persistentvolumeclaims";

fn put(around: &Around, collection: &str, object: Value) {
    let name = object["metadata"]["name"].as_str().unwrap();
    let path = format!("{collection}/{name}");
    around.api.store().objects.insert(path, object);
}

fn pvcs(around: &Around, pointer: &str) -> Vec<Value> {
    let all = around.api.store().all(PVCS).into_values();
    let field = |pvc: Value| pvc.pointer(pointer).cloned().unwrap_or_default();
    all.map(field).collect()
}

#[tokio::test]
async fn h67_node_of_a_local_volume_is_found_by_its_node_affinity() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let unschedulable = json!({"status": {"phase": "Pending", "podIP": null, "containerStatuses": null,
        "conditions": [{"type": "PodScheduled", "status": "False", "message": "no node fits"}]}});
    around.api.store().edit("pods", "orders-1", &unschedulable);
    let bound = json!({"spec": {"volumeName": "pv"}});
    around.api.store().edit(PVCS, "data-orders-1", &bound);
    // On AWS, the hostname label differs from the name of the Node.
    let node = json!({"metadata": {"name": "ip-10-0-0-1.ec2.internal",
        "labels": {"kubernetes.io/hostname": "ip-10-0-0-1"}}});
    put(&around, "/api/v1/nodes", node);
    for (key, value, blind, is_gone) in [
        ("kubernetes.io/hostname", "ip-10-0-0-1", None, false),
        ("kubernetes.io/hostname", "ip-10-0-0-2", None, true),
        (
            "kubernetes.io/hostname",
            "ip-10-0-0-2",
            Some("nodes"),
            false,
        ),
        (
            "openebs.io/nodename",
            "ip-10-0-0-1.ec2.internal",
            None,
            false,
        ),
        (
            "openebs.io/nodename",
            "ip-10-0-0-2.ec2.internal",
            None,
            true,
        ),
        ("topology.kubernetes.io/zone", "without-nodes", None, false),
    ] {
        let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
        let volume = json!({"metadata": {"name": "pv"},
            "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}});
        put(&around, "/api/v1/persistentvolumes", volume);
        around.api.store().blind = blind;
        let (seen, _) = decide(&mut operator.platform).await.unwrap();
        let volume = &seen.observed.volumes.known().unwrap()[&Slot(1)];
        assert_eq!(volume.node_gone, is_gone, "{key}={value}");
    }
}

#[tokio::test]
async fn h70_argo_cd_may_not_prune_any_pvc() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let options = || {
        pvcs(
            &around,
            "/metadata/annotations/argocd.argoproj.io~1sync-options",
        )
    };
    assert_eq!(options(), ["Prune=false,Delete=false"; 3]);
    // Simulate a PVC that an earlier operator version created.
    let removed = json!({"metadata": {"annotations": {"argocd.argoproj.io/sync-options": null}}});
    around.api.store().edit(PVCS, "data-orders-1", &removed);
    operator.converged().await;
    assert_eq!(options(), ["Prune=false,Delete=false"; 3]);
}

#[tokio::test]
async fn pvc_metadata_follows_the_spec_and_keeps_foreign_keys() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let foreign = json!({"metadata": {"labels": {"foreign": "kept"}}});
    around.api.store().edit(PVCS, "data-orders-0", &foreign);
    for value in [json!("a"), json!("b"), Value::Null] {
        let storage = json!({"labels": {"team": value}, "annotations": {"note": value}});
        edit(&around, &json!({"spec": {"storage": storage}}));
        operator.converged().await;
        for pointer in ["/metadata/labels/team", "/metadata/annotations/note"] {
            assert_eq!(pvcs(&around, pointer), vec![value.clone(); 3], "{pointer}");
        }
        assert_eq!(pvcs(&around, "/metadata/labels/foreign")[0], "kept");
    }
    operator.rests(3).await;
}

#[tokio::test]
async fn h71_unannotated_pvcs_are_adopted_by_querying_their_members() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let members = around.group().members.clone();
    let uuid = status(&around).cluster_uuid;
    delete(&around);
    operator.converged().await;
    around.settle();
    around.settle();
    // A PVC that is recreated for a retained volume has no labels or annotations.
    let bare = json!({"metadata": {"labels": null, "annotations": null}});
    for name in names(&around, PVCS) {
        around.api.store().edit(PVCS, &name, &bare);
    }
    apply_cluster(&around, 3);
    let mut operator = Operator::new(&around);
    operator.passes(10).await;
    assert_eq!(condition(&around, "Ready").1, "AdoptionRequired");
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    edit(
        &around,
        &json!({"spec": {"bootstrap": {"new": null, "adopt": {}}}}),
    );
    operator.converged().await;
    assert_eq!(condition(&around, "Ready").0, "True");
    assert_eq!(around.group().members, members);
    assert_eq!(status(&around).cluster_uuid, uuid);
}

#[tokio::test]
async fn adoption_of_empty_pvcs_creates_no_cluster() {
    let around = Around::new().await;
    let pvc = json!({"metadata": {"name": "data-orders-0"},
        "spec": {"resources": {"requests": {"storage": "8Gi"}}},
        "status": {"phase": "Bound", "capacity": {"storage": "8Gi"}}});
    make(&mut around.api.store(), PVCS, pvc);
    apply_cluster(&around, 1);
    edit(
        &around,
        &json!({"spec": {"bootstrap": {"new": null, "adopt": {}}}}),
    );
    Operator::new(&around).passes(40).await;
    assert!(around.group().members.is_empty());
    let message = message(&around, "Ready");
    assert!(message.contains("volumes are empty"), "{message}");
}

pub(super) fn add_class(around: &Around) {
    let class = json!({"metadata": {"name": "fast"}});
    put(around, "/apis/storage.k8s.io/v1/storageclasses", class);
}

pub(super) fn request_class(around: &Around) {
    edit(
        around,
        &json!({"spec": {"storage": {"storageClassName": "fast"}}}),
    );
}

#[tokio::test]
async fn h73_members_move_to_another_storage_class_one_at_a_time() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let leader = around.group().leader;
    add_class(&around);
    request_class(&around);
    for _ in 0..400 {
        let is_idle = operator.pass().await == Some(Requeue::Idle);
        let classes = pvcs(&around, "/spec/storageClassName");
        let moved = classes.iter().filter(|class| *class == "fast").count();
        let group = around.group();
        assert!(group.has_quorum() && group.voters().len() >= 2);
        assert!(moved >= 2 || group.members.contains_key(&leader));
        if is_idle {
            break;
        }
    }
    assert_eq!(pvcs(&around, "/spec/storageClassName"), ["fast"; 3]);
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn h73_storage_class_change_replaces_no_member_unless_it_is_safe() {
    for (replicas, has_class, parted, reason) in [
        (3, false, None, "StorageClassBlocked"),
        (1, true, None, "StorageClassBlocked"),
        (3, true, Some(1), "MemberNotReady"),
    ] {
        let around = Around::new().await;
        let mut operator = serving(&around, replicas).await;
        let members = around.group().members.clone();
        around.group().parted.extend(parted);
        if has_class {
            add_class(&around);
        }
        request_class(&around);
        operator.passes(40).await;
        assert_eq!(around.group().members, members, "{reason}");
        assert_eq!(condition(&around, "Ready").1, reason);
        let set = format!("{}/orders", collection("statefulsets"));
        assert!(around.api.store().objects.contains_key(&set), "{reason}");
    }
}

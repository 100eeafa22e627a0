//! Tests of manual interference and impossible requests: removed labels, deleted PVCs, objects that
//! Kubernetes rejects, and volumes left by an earlier cluster.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::api::collection;
use super::clocks::clock_ahead;
use super::passes::{Operator, condition, delete, lose, message, names, replicas, serving, status};
use super::sets::{Around, apply_cluster, edit};

/// Edits an object, as a user does with kubectl.
fn meddle(around: &Around, resource: &str, name: &str, change: &Value) {
    around.api.store().edit(resource, name, change);
}

fn labels(around: &Around, resource: &str, name: &str) -> Value {
    around.api.store().all(resource)[name]["metadata"]["labels"].clone()
}

#[tokio::test]
async fn h61_removed_labels_and_pvc_ownership_annotations_are_restored() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let before = around.group().members.clone();
    let taken = json!({"metadata": {
        "labels": {"app.kubernetes.io/instance": null},
        "annotations": {"quorate.dev/member-id": null, "quorate.dev/cluster-uuid": null},
    }});
    for slots in [vec![1], vec![0, 1, 2]] {
        let claims: Vec<String> = slots
            .iter()
            .map(|slot| format!("data-orders-{slot}"))
            .collect();
        let stamps = |around: &Around| {
            let all = around
                .api
                .store()
                .all("persistentvolumeclaims")
                .into_values();
            let all = all.map(|claim| claim["metadata"]["annotations"].clone());
            all.collect::<Vec<Value>>()
        };
        let stamped = stamps(&around);
        let label = labels(&around, "pods", "orders-0");
        for slot in &slots {
            meddle(
                &around,
                "persistentvolumeclaims",
                &format!("data-orders-{slot}"),
                &taken,
            );
            meddle(&around, "pods", &format!("orders-{slot}"), &taken);
        }
        operator.converged().await;
        assert_eq!(
            around.group().members,
            before,
            "a voter that answers was expelled"
        );
        assert_eq!(stamps(&around), stamped, "whose the claims are");
        assert_eq!(labels(&around, "pods", "orders-0"), label);
        for claim in &claims {
            let label = labels(&around, "persistentvolumeclaims", claim);
            assert_eq!(label["app.kubernetes.io/instance"], "orders", "{claim}");
        }
    }
}

#[tokio::test]
async fn h61_removed_finalizer_is_restored() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    let policy = json!({"spec": {"storage": {"whenDeleted": "Delete"}}});
    edit(&around, &policy);
    operator.converged().await;
    meddle(
        &around,
        "kvclusters",
        "orders",
        &json!({"metadata": {"finalizers": null}}),
    );
    operator.converged().await;
    let object = around.api.store().all("kvclusters")["orders"].clone();
    assert_eq!(
        object["metadata"]["finalizers"],
        json!(["quorate.dev/cleanup"])
    );
}

#[tokio::test]
async fn h62_members_with_terminating_pvcs_are_replaced_one_by_one() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let uids = |around: &Around| {
        let claims = around
            .api
            .store()
            .all("persistentvolumeclaims")
            .into_values();
        claims
            .map(|claim| claim["metadata"]["uid"].clone())
            .collect::<Vec<Value>>()
    };
    let before = uids(&around);
    for name in names(&around, "persistentvolumeclaims") {
        let mut store = around.api.store();
        let path = format!("{}/{name}", collection("persistentvolumeclaims"));
        let live = store.objects[&path].clone();
        store.mark_deleted(&path, &live);
    }
    operator.pass().await;
    let said = ("False".to_owned(), "VolumeDeleting".to_owned());
    assert_eq!(condition(&around, "StorageReady"), said);
    let message = message(&around, "StorageReady");
    assert!(
        message.contains("orders-0, orders-1, orders-2"),
        "{message}"
    );
    for _ in 0..400 {
        operator.pass().await;
        assert!(
            around.group().has_quorum(),
            "the quorum was lost on the way"
        );
    }
    operator.converged().await;
    assert_eq!(around.group().voters().len(), 3);
    assert!(uids(&around).iter().all(|uid| !before.contains(uid)));
    assert_eq!(condition(&around, "StorageReady").0, "True");
}

#[tokio::test]
async fn h63_retained_volumes_are_adopted_with_one_spec_change() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let members = around.group().members.clone();
    let uuid = around.group().uuid.clone();
    delete(&around);
    operator.converged().await;
    around.settle();
    around.settle();
    apply_cluster(&around, 3);
    let mut operator = Operator::new(&around);
    operator.passes(10).await;
    // Apply the patch that the message recommends.
    let message = message(&around, "Ready");
    let (_, patch) = message.split_once("--type=merge -p '").expect("a command");
    let (patch, _) = patch.split_once('\'').expect("its end");
    let patch: Value = serde_json::from_str(patch).expect("JSON");
    edit(&around, &patch);
    operator.converged().await;
    assert_eq!(around.group().members, members);
    let on_record = status(&around).cluster_uuid.map(String::from);
    assert_eq!(on_record, Some(uuid));
    assert_eq!(condition(&around, "Ready").0, "True");
    let owner = around.api.store().all("kvclusters")["orders"]["metadata"]["uid"].clone();
    for (name, claim) in around.api.store().all("persistentvolumeclaims") {
        let marks = &claim["metadata"]["annotations"];
        assert_eq!(marks["quorate.dev/owner-uid"], owner, "{name}");
        assert_eq!(marks["quorate.dev/retained-from"], Value::Null, "{name}");
    }
    // The adopted cluster behaves like any other, including when it is deleted.
    edit(
        &around,
        &json!({"spec": {"storage": {"whenDeleted": "Delete"}}}),
    );
    operator.converged().await;
    delete(&around);
    operator.converged().await;
    around.settle();
    assert_eq!(
        names(&around, "persistentvolumeclaims"),
        Vec::<String>::new()
    );
}

#[tokio::test]
async fn h63_unprovisioned_pvc_does_not_block_the_next_cluster() {
    let around = Around::new().await;
    apply_cluster(&around, 1);
    around.group().unscheduled.insert(0);
    let mut operator = Operator::new(&around);
    operator.passes(20).await;
    assert_eq!(names(&around, "persistentvolumeclaims"), ["data-orders-0"]);
    delete(&around);
    operator.converged().await;
    (0..3).for_each(|_| around.settle());
    let leftover = around.api.store().all("persistentvolumeclaims");

    apply_cluster(&around, 1);
    let mut operator = Operator::new(&around);
    operator.passes(20).await;
    around.group().unscheduled.clear();
    operator.converged().await;

    let uid = |claims: &BTreeMap<String, Value>| claims["data-orders-0"]["metadata"]["uid"].clone();
    let claims = around.api.store().all("persistentvolumeclaims");
    assert_ne!(uid(&claims), uid(&leftover));
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn h65_object_rejected_by_api_server_blocks_neither_repair_nor_scaling() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    around.api.store().refused = Some("networkpolicies");
    edit(
        &around,
        &json!({"spec": {"networkPolicy": {"clientFrom": [{"podSelector": {}}]}}}),
    );
    edit(&around, &replicas(5));
    lose(&around, &[1]);
    for _ in 0..quorate_support::effort::choose(150, 400) {
        operator.try_pass().await;
    }
    assert_eq!(around.group().voters().len(), 5);
    let failed = ("False".to_owned(), "StepFailed".to_owned());
    assert_eq!(condition(&around, "Ready"), failed);
    assert_eq!(condition(&around, "Stalled").0, "True");
    assert_eq!(status(&around).phase.as_deref(), Some("Stalled"));
    let message = message(&around, "Ready");
    assert!(message.contains("networkpolicy/orders"), "{message}");
    around.api.store().refused = None;
    operator.by_clock(clock_ahead(60)).converged().await;
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn h65_no_voter_is_added_while_the_disruption_budget_is_rejected() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    around.api.store().refused = Some("poddisruptionbudgets");
    edit(&around, &replicas(3));
    for _ in 0..100 {
        operator.try_pass().await;
        assert_eq!(
            around.group().voters().len(),
            1,
            "a drain could stop too many"
        );
    }
    around.api.store().refused = None;
    operator.by_clock(clock_ahead(60)).converged().await;
    assert_eq!(around.group().voters().len(), 3);
}

#[tokio::test]
async fn h66_unreadable_pods_are_not_reported_as_a_lost_quorum() {
    let around = Around::new().await;
    serving(&around, 3).await;
    // No member responds, as if the operator could not read the Secrets for its credentials.
    around.group().mute.extend([0, 1, 2]);
    Operator::new(&around).passes(5).await;
    let seen = status(&around);
    assert_eq!(seen.phase.as_deref(), Some("Unknown"));
    assert_eq!(
        seen.ready.as_deref(),
        Some("3/3"),
        "the pods say so themselves"
    );
    assert_eq!(condition(&around, "Ready").0, "Unknown");
    assert_eq!(condition(&around, "Available").0, "Unknown");
}

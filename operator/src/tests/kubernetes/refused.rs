//! Tests of specs that the API server accepts but the operator rejects or warns about. The problem
//! must be reported, and no part of a rejected spec may reach the cluster.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::passes::{Operator, condition, delete, message, names, serving, status};
use super::sets::{Around, apply_cluster, edit};

/// Returns the live `spec` of the objects that are rendered from the KvCluster.
fn rendered(around: &Around) -> Vec<Value> {
    let kinds = [
        "configmaps",
        "statefulsets",
        "services",
        "poddisruptionbudgets",
    ];
    let store = around.api.store();
    let objects = kinds.iter().flat_map(|kind| store.all(kind));
    objects.map(|(_, object)| object["spec"].clone()).collect()
}

fn settings(value: &str) -> Value {
    json!({"spec": {"config": {"heartbeat-interval": value}}})
}

#[tokio::test]
async fn h43_invalid_spec_changes_no_kubernetes_object() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let before = rendered(&around);
    let pods = around.api.store().all("pods");

    edit(&around, &settings("refused"));
    edit(&around, &json!({"spec": {"storage": {"size": "10Gi"}}}));
    operator.passes(20).await;
    let storage = status(&around).storage.expect("it is there");
    assert_eq!(storage.requested.as_deref(), Some("8Gi"), "not in force");
    let said = condition(&around, "Ready");
    assert_eq!(said, ("False".to_owned(), "InvalidSpec".to_owned()));
    assert_eq!(rendered(&around), before, "a refused spec was rendered");
    let uid = |pods: BTreeMap<String, Value>| -> Vec<Value> {
        let uids = pods.into_iter();
        uids.map(|(_, pod)| pod["metadata"]["uid"].clone())
            .collect()
    };
    assert_eq!(
        uid(around.api.store().all("pods")),
        uid(pods),
        "a pod began anew"
    );
    let maps = names(&around, "configmaps");
    assert_eq!(maps.len(), 2, "{maps:?}");

    // An operator that starts with an invalid spec has no earlier valid one, and does nothing.
    let mut next = Operator::new(&around);
    next.passes(20).await;
    assert_eq!(rendered(&around), before, "the next operator rendered it");

    edit(&around, &json!({"spec": {"storage": {"size": "8Gi"}}}));
    edit(&around, &settings("50"));
    next.converged().await;
    assert_eq!(condition(&around, "Ready").0, "True");
    let now = names(&around, "configmaps");
    assert!(
        now.len() == 2 && now != maps,
        "the corrected one is in force: {now:?}"
    );
}

#[tokio::test]
async fn h27_cluster_with_an_invalid_spec_can_be_deleted() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let policy = json!({"spec": {"storage": {"whenDeleted": "Delete"}}});
    edit(&around, &policy);
    operator.converged().await;
    edit(&around, &settings("refused"));
    delete(&around);
    // A newly started operator has never seen a valid spec for this cluster.
    let mut operator = Operator::new(&around);
    operator.passes(40).await;
    around.settle();
    let none = Vec::<String>::new();
    for kind in ["pods", "persistentvolumeclaims", "kvclusters"] {
        assert_eq!(names(&around, kind), none, "{kind} are left");
    }
}

#[tokio::test]
async fn spec_warnings_stay_in_status_until_the_spec_is_fixed() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let warned = || message(&around, "Ready").contains("whenDeleted");
    assert!(!warned(), "there is nothing to warn of yet");
    let policy = |policy: &str| json!({"spec": {"storage": {"whenDeleted": policy}}});
    edit(&around, &policy("Delete"));
    operator.converged().await;
    assert_eq!(condition(&around, "Ready").1, "AllReady");
    let said = message(&around, "Ready");
    assert!(
        said.contains("Warnings: spec.storage.whenDeleted: Delete removes all data"),
        "{said}"
    );
    operator.rests(10).await;
    edit(&around, &policy("Retain"));
    operator.converged().await;
    assert!(!warned(), "it is said of a spec that is no more");
}

#[tokio::test]
async fn pod_that_a_quota_forbids_is_reported_with_the_quota() {
    let around = Around::new().await;
    around.api.store().no_pods = true;
    apply_cluster(&around, 1);
    let mut operator = Operator::new(&around);
    operator.passes(30).await;
    let said = condition(&around, "Ready");
    assert_eq!(said, ("False".to_owned(), "FailedCreate".to_owned()));
    let said = message(&around, "Ready");
    assert!(said.contains("exceeded quota: few"), "{said}");
    around.api.store().no_pods = false;
    operator.converged().await;
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn unreadable_pods_are_reported_in_every_dependent_condition() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    around.api.store().blind = Some("pods");
    operator.passes(3).await;
    for type_ in ["Ready", "Available", "QuorumHealthy"] {
        let said = message(&around, type_);
        assert!(
            said.contains("the pods cannot be listed"),
            "{type_}: {said}"
        );
    }
}

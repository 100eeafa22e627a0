//! Checks which pods the client Service and the disruption budget select.

use serde_json::json;

use super::api::collection;
use super::clocks::clock_ahead;
use super::passes::{condition, message, replicas, serving, status};
use super::sets::{Around, edit};

fn endpoints(around: &Around) -> Vec<String> {
    let store = around.api.store();
    store.ready_pods(&store.all("services")["orders-client"]["spec"]["selector"])
}

fn delete_pod(around: &Around, name: &str) {
    let mut store = around.api.store();
    let path = format!("{}/{name}", collection("pods"));
    let live = store.objects[&path].clone();
    store.mark_deleted(&path, &live);
}

const OTHER_BUDGET: &str = "/apis/policy/v1/namespaces/data/poddisruptionbudgets/other";

/// Rejects every eviction while the members serve, as for a moment after a node drain's eviction.
fn forbid_evictions(around: &Around) {
    let budget = json!({"spec": {"minAvailable": 3, "selector": {"matchLabels": {}}}});
    let mut store = around.api.store();
    store.objects.insert(OTHER_BUDGET.to_owned(), budget);
}

#[tokio::test]
async fn recreated_pods_get_clients_without_the_operator() {
    let around = Around::new().await;
    drop(serving(&around, 3).await);
    let pods = ["orders-0", "orders-1", "orders-2"];
    for pod in pods {
        delete_pod(&around, pod);
        (0..4).for_each(|_| around.settle());
        assert_eq!(endpoints(&around), pods);
    }
}

#[tokio::test]
async fn pod_leaves_the_service_before_its_member_is_removed() {
    let around = Around::new().await;
    let mut operator = serving(&around, 5).await;
    edit(&around, &replicas(4));
    let mut before = Vec::new();
    while around.group().members.len() == 5 {
        before = endpoints(&around);
        operator.pass().await;
    }
    assert_eq!(before, ["orders-0", "orders-1", "orders-2", "orders-3"]);
}

#[tokio::test]
async fn pod_returns_to_the_service_if_the_scale_down_is_reverted() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    edit(&around, &replicas(1));
    while endpoints(&around).len() == 3 {
        operator.pass().await;
    }
    edit(&around, &replicas(3));
    let members = around.group().voters();
    operator.converged().await;
    assert_eq!(around.group().voters(), members);
    assert_eq!(endpoints(&around).len(), 3);
}

#[tokio::test]
async fn update_waits_for_the_disruption_budget_and_says_so() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    forbid_evictions(&around);
    let pods = around.api.store().all("pods");
    let change = json!({"spec": {"config": {"election-timeout": "2000"}}});
    edit(&around, &change);
    operator.passes(20).await;
    assert_eq!(around.api.store().all("pods"), pods);
    assert_eq!(
        message(&around, "Reconciling"),
        "Stopping orders-2 has to wait: its PodDisruptionBudget allows no further disruption."
    );
    // Other objects still follow the spec.
    edit(
        &around,
        &json!({"spec": {"config": {"log-level": "debug"}}}),
    );
    operator.passes(5).await;
    assert!(around.group().settings[&0].contains("debug"));
    // A scale-up that waits for the update must not raise the budget that the update waits for.
    edit(&around, &replicas(5));
    around.api.store().objects.remove(OTHER_BUDGET);
    operator.converged().await;
    assert_eq!(endpoints(&around).len(), 5);
}

#[tokio::test]
async fn update_is_stalled_once_the_budget_has_held_it_past_its_deadline() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    forbid_evictions(&around);
    let change = json!({"spec": {"config": {"election-timeout": "2000"}}});
    edit(&around, &change);
    operator.passes(20).await;
    assert_eq!(condition(&around, "Stalled").0, "False");
    let mut operator = operator.by_clock(clock_ahead(11 * 60));
    operator.try_pass().await;
    assert_eq!(condition(&around, "Stalled").1, "UpdateStalled");
    let said = message(&around, "Stalled");
    assert!(said.contains("orders-2 cannot be stopped"), "{said}");
    assert!(said.contains("PodDisruptionBudget"), "{said}");
    around.api.store().objects.remove(OTHER_BUDGET);
    operator.converged().await;
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn update_replaces_unready_pods_first_because_they_use_up_the_budget() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let pods = around.api.store().all("pods").into_values();
    let uids = pods.take(2).map(|pod| pod["metadata"]["uid"].clone());
    around.group().failing_sidecars = uids.collect();
    let change = json!({"spec": {"config": {"election-timeout": "2000"}}});
    edit(&around, &change);
    operator.converged().await;
    assert_eq!(endpoints(&around).len(), 3);
}

#[tokio::test]
async fn departing_pod_returns_to_the_budget_while_the_quorum_needs_it() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let id = status(&around).members[2].member_id.unwrap();
    let request = json!({"quorate.dev/replace-member": format!("ordinal=2,id={id}")});
    edit(&around, &json!({"metadata": {"annotations": request}}));
    while endpoints(&around).len() == 3 {
        operator.pass().await;
    }
    around.group().parted.insert(1);
    operator.passes(5).await;
    assert!(endpoints(&around).contains(&"orders-2".to_owned()));
}

//! Checks that the status reports a node or a zone whose loss would end the quorum.

use serde_json::json;

use super::passes::{condition, message, serving};
use super::sets::{Around, edit};

#[tokio::test]
async fn status_names_the_node_or_zone_that_holds_a_majority() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let mut place = async |nodes: [&str; 3]| {
        for (slot, node) in nodes.into_iter().enumerate() {
            let mut store = around.api.store();
            let zone = json!({"topology.kubernetes.io/zone": node[..1]});
            let object = json!({"metadata": {"name": node, "labels": zone}});
            store
                .objects
                .insert(format!("/api/v1/nodes/{node}"), object);
            let change = json!({"spec": {"nodeName": node}});
            store.edit("pods", &format!("orders-{slot}"), &change);
        }
        operator.pass().await;
        condition(&around, "Degraded").1
    };
    assert_eq!(place(["a1", "a1", "a2"]).await, "SharedNode");
    assert!(message(&around, "Ready").contains("Node a1 runs orders-0, orders-1,"));
    // A Kubernetes cluster with one zone offers nothing better.
    assert_eq!(place(["a1", "a2", "a3"]).await, "FullTolerance");
    assert_eq!(place(["a1", "a2", "b1"]).await, "SharedZone");
    assert_eq!(place(["a1", "b1", "c1"]).await, "FullTolerance");
    assert_eq!(place(["a1", "a2", "a3"]).await, "SharedZone");
}

#[tokio::test]
async fn node_affinity_keeps_the_members_apart_and_one_field_requires_that() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    let preferred = json!([{"weight": 1, "preference": {"matchExpressions": [
        {"key": "disk", "operator": "Exists"}]}}]);
    let affinity = json!({"preferredDuringSchedulingIgnoredDuringExecution": preferred});
    let scheduling = json!({"affinity": {"nodeAffinity": affinity}, "requireSpread": "Zone"});
    edit(&around, &json!({"spec": {"scheduling": scheduling}}));
    operator.converged().await;
    let pod = around.api.store().all("pods")["orders-0"]["spec"].clone();
    assert_eq!(pod["affinity"]["nodeAffinity"], affinity);
    let apart = &pod["affinity"]["podAntiAffinity"];
    assert_eq!(
        apart["requiredDuringSchedulingIgnoredDuringExecution"][0],
        apart["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"]
    );
    let zones = &pod["topologySpreadConstraints"][0];
    assert_eq!(zones["whenUnsatisfiable"], "DoNotSchedule");
    assert_eq!(zones["minDomains"], 3);
}

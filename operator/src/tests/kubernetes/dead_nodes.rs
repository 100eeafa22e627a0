//! Tests of members on a node that has lost power, so that no kubelet stops their pods.

use serde_json::{Value, json};

use super::passes::{Operator, condition, lose, names, serving, status};
use super::sets::{Around, edit};

fn pod_uid(around: &Around, slot: u8) -> Value {
    around.api.store().all("pods")[&format!("orders-{slot}")]["metadata"]["uid"].clone()
}

/// Requests the replacement of the member with this ordinal, and returns its ID.
pub(super) fn request_replacement(around: &Around, slot: u8) -> u64 {
    let members = around.group().members.clone();
    let (id, _) = members.iter().find(|(_, it)| it.0 == slot).unwrap();

    let request = json!({"quorate.dev/replace-member": format!("ordinal={slot},id={id:016x}")});
    edit(around, &json!({"metadata": {"annotations": request}}));
    *id
}

/// Creates three members, and cuts the power of the last one's node.
async fn with_a_dead_node(around: &Around) -> Operator<'_> {
    let operator = serving(around, 3).await;
    let uid = pod_uid(around, 2);
    around.group().powerless.push(uid);
    operator
}

#[tokio::test]
async fn member_on_a_dead_node_is_replaced_on_request() {
    let around = Around::new().await;
    let mut operator = with_a_dead_node(&around).await;

    let old = request_replacement(&around, 2);
    operator.converged().await;

    let voters = around.group().voters();
    assert_eq!(voters.len(), 3);
    assert!(!voters.contains(&old));
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn member_on_a_dead_node_is_scaled_away() {
    for (policy, pods_left) in [("Delete", 1), ("Retain", 2)] {
        let around = Around::new().await;
        let mut operator = with_a_dead_node(&around).await;

        let spec = json!({"replicas": 1, "storage": {"whenScaled": policy}});
        edit(&around, &json!({"spec": spec}));
        operator.passes(40).await;

        assert_eq!(around.group().voters().len(), 1, "{policy}");
        assert_eq!(status(&around).operation, None, "{policy}");
        // A pod that may still use a retained volume is left to Kubernetes.
        assert_eq!(names(&around, "pods").len(), pods_left, "{policy}");
    }
}

#[tokio::test]
async fn pod_of_a_current_member_is_never_deleted_by_force() {
    let around = Around::new().await;
    let mut operator = with_a_dead_node(&around).await;
    let before = pod_uid(&around, 2);

    // Without a quorum, the member cannot be removed, although its PVC is being deleted.
    around.group().parted.insert(1);
    lose(&around, &[2]);
    operator.passes(20).await;

    assert_eq!(pod_uid(&around, 2), before);
}

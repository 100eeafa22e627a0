//! Tests that the status is accurate for a new generation, routine steps and a lost quorum.

use serde_json::json;

use super::passes::{Operator, condition, lose, message, names, serving, status};
use super::sets::{Around, edit};
use crate::platform::kubernetes::events;
use crate::reconcile::{Memory, reconcile};

/// Runs passes until the cluster is ready, and fails if a condition changes with a warning.
async fn until_ready(operator: &mut Operator<'_>, around: &Around) {
    for _ in 0..400 {
        let before = status(around);
        operator.pass().await;
        let events = events::of_conditions(&before, &status(around));
        assert_ne!(status(around).phase.as_deref(), Some("Unknown"));
        assert!(events.iter().all(|event| !event.warning), "{events:#?}");
        if condition(around, "Ready").0 == "True" {
            return;
        }
    }
    panic!("not ready: {:#?}", status(around).conditions);
}

#[tokio::test]
async fn h74_ready_condition_waits_until_every_spec_change_is_in_effect() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let spec = json!({
        "storage": {"size": "9Gi"},
        "resources": {"requests": {"memory": "80Mi"}},
        "service": {"labels": {"team": "a"}},
    });
    edit(&around, &json!({"spec": spec}));
    until_ready(&mut operator, &around).await;
    let store = around.api.store();
    for (name, pvc) in store.all("persistentvolumeclaims") {
        assert_eq!(pvc["status"]["capacity"]["storage"], "9Gi", "{name}");
    }
    for (name, pod) in store.all("pods") {
        let requests = &pod["spec"]["containers"][0]["resources"]["requests"];
        assert_eq!(requests["memory"], "80Mi", "{name}");
    }
    let service = &store.all("services")["orders-client"];
    assert_eq!(service["metadata"]["labels"]["team"], "a");
}

#[tokio::test]
async fn h68_routine_operations_raise_no_warning() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let transfer = json!({"quorate.dev/transfer-leader": "to=2,token=1"});
    for change in [
        json!({"metadata": {"annotations": transfer}}),
        json!({"spec": {"replicas": 5}}),
        json!({"spec": {"hibernate": true}}),
        json!({"spec": {"hibernate": false}}),
        json!({"spec": {"replicas": 3}}),
    ] {
        edit(&around, &change);
        until_ready(&mut operator, &around).await;
    }
    assert_eq!(around.group().voters().len(), 3);
}

#[tokio::test]
async fn h69_cluster_without_quorum_reports_the_cause_and_can_hibernate() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    lose(&around, &[1, 2]);
    operator.passes(20).await;
    assert_eq!(
        condition(&around, "Stalled"),
        ("True".into(), "QuorumLost".into())
    );
    assert_eq!(condition(&around, "StorageReady").0, "False");
    let pvcs = names(&around, "persistentvolumeclaims");
    edit(&around, &json!({"spec": {"hibernate": true}}));
    operator.converged().await;
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    assert_eq!(names(&around, "persistentvolumeclaims"), pvcs);
    // Quorum recovery must still be possible after the cluster wakes from hibernation.
    edit(&around, &json!({"spec": {"hibernate": false}}));
    operator.passes(30).await;
    let message = message(&around, "Ready");
    assert!(message.contains("recover-quorum"), "{message}");
}

#[tokio::test]
async fn cluster_whose_sidecars_fail_is_not_available() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    let mut pod = around.api.store().all("pods")["orders-0"]["status"].clone();
    let sidecar = json!({"name": "agent", "image": "i", "imageID": "", "ready": false,
        "restartCount": 0, "state": {"waiting": {"reason": "ErrImageNeverPull"}}});
    pod["containerStatuses"]
        .as_array_mut()
        .unwrap()
        .push(sidecar);
    pod["conditions"]
        .as_array_mut()
        .unwrap()
        .retain(|it| it["type"] != "Ready");
    around
        .api
        .store()
        .edit("pods", "orders-0", &json!({"status": pod}));
    // Reconcile without running the simulated kubelet, which would mark the pod as ready again.
    reconcile(&mut operator.platform, &mut Memory::default())
        .await
        .unwrap();
    for type_ in ["Ready", "Available"] {
        assert_eq!(
            condition(&around, type_),
            ("False".into(), "SidecarFailed".into())
        );
        assert!(message(&around, type_).contains("sidecar agent"));
    }
}

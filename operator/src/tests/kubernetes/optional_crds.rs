//! Tests of a Kubernetes that lacks the CRD of KvKeyspace, or that of cert-manager.

use serde_json::json;

use super::passes::{Operator, delete, message, names, serving};
use super::sets::{Around, apply_cluster_with, edit};

async fn with_finalizer(around: &Around) -> Operator<'_> {
    let mut operator = serving(around, 1).await;
    let policy = json!({"spec": {"storage": {"whenDeleted": "Delete"}}});
    edit(around, &policy);
    operator.converged().await;
    operator
}

#[tokio::test]
async fn cluster_is_deleted_without_the_crd_of_keyspaces() {
    let around = Around::new().await;
    around.api.store().uninstalled = Some("kvkeyspaces");
    let mut operator = with_finalizer(&around).await;
    delete(&around);
    operator.passes(20).await;
    around.settle();
    assert_eq!(names(&around, "kvclusters"), Vec::<String>::new());
}

#[tokio::test]
async fn deletion_waits_while_a_proxy_hides_the_keyspaces() {
    let around = Around::new().await;
    let mut operator = with_finalizer(&around).await;
    around.api.store().misrouted = Some("kvkeyspaces");
    delete(&around);
    operator.passes(20).await;
    around.settle();
    assert_eq!(names(&around, "kvclusters"), ["orders"]);
    assert_eq!(names(&around, "statefulsets"), ["orders"]);

    around.api.store().misrouted = None;
    operator.passes(20).await;
    around.settle();
    assert_eq!(names(&around, "kvclusters"), Vec::<String>::new());
}

#[tokio::test]
async fn failed_step_does_not_hide_a_missing_secret() {
    let around = Around::new().await;
    around.api.store().refused = Some("poddisruptionbudgets");
    let client = json!({"mode": "Secret", "secretName": "corporate"});
    apply_cluster_with(&around, 3, &json!({"client": client}));
    let mut operator = Operator::new(&around);
    for _ in 0..25 {
        operator.try_pass().await;
    }
    let said = message(&around, "Ready");
    assert!(said.contains("poddisruptionbudget/orders"), "{said}");
    assert!(said.contains("Secret corporate"), "{said}");
}

#[tokio::test]
async fn status_says_that_cert_manager_is_not_installed() {
    let around = Around::new().await;
    around.api.store().uninstalled = Some("certificates");
    let client = json!({"mode": "CertManager", "issuerRef": {"name": "corporate"}});
    apply_cluster_with(&around, 1, &json!({"client": client}));
    let mut operator = Operator::new(&around);
    for _ in 0..25 {
        operator.try_pass().await;
    }
    let said = message(&around, "Ready");
    assert!(said.contains("Is cert-manager installed?"), "{said}");
}

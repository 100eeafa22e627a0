//! Tests that no revoked certificate works at any moment after a restore.

use quorate_api::admin::v1 as pb;
use serde_json::{Value, json};

use super::api::collection;
use super::copies::restore;
use super::keyspaces::{apply, change, clients, delete, pool, settle};
use super::passes::{self, Operator, condition, message};
use super::sets::{Around, apply_cluster_with, edit};

/// Replaces the KvCluster with one that is restored from its archive. `data` runs once the archived
/// state must be in place.
async fn restore_cluster(around: &Around, data: impl FnOnce(&Around)) {
    let mut spec = around.api.store().all("kvclusters")["orders"]["spec"].clone();
    spec["bootstrap"] =
        json!({"restore": {"url": "s3://backups/orders", "credentials": {"ambient": true}}});
    let annotations = json!({"quorate.dev/replace-cluster": "true"});
    let policy = json!({"storage": {"whenDeleted": "Delete"}});
    edit(
        around,
        &json!({"metadata": {"annotations": annotations}, "spec": policy}),
    );
    passes::delete(around);
    Operator::new(around).converged().await;
    around.settle();
    let is_claim = |path: &str| path.contains("/persistentvolumeclaims/");
    around.api.store().objects.retain(|path, _| !is_claim(path));
    around.forget_group();
    around.group().archive_end = Some(70);
    data(around);
    apply_cluster_with(around, 1, &json!({}));
    edit(around, &json!({"spec": spec}));
}

/// Runs passes until clients are admitted, and returns who can then open the keyspace.
async fn first_clients(around: &Around) -> Vec<String> {
    let mut operator = Operator::new(around);
    for _ in 0..100 {
        operator.pass().await;
        if around.group().admits_clients(0) {
            return clients(around).expect("the keyspace");
        }
    }
    panic!("no client is admitted: {}", message(around, "Ready"));
}

#[tokio::test]
async fn restored_cluster_revokes_an_old_tenant_certificate_before_it_serves() {
    let around = Around::new().await;
    pool(&around).await;
    apply(&around, json!({}));
    settle(&around).await;
    let archived = around.group().keyspaces.clone();
    change(&around, json!({"credentialsRevision": 1}));
    settle(&around).await;
    let current = clients(&around).unwrap();
    restore_cluster(&around, |around| around.group().keyspaces = archived).await;
    assert_eq!(first_clients(&around).await, current);
}

#[tokio::test]
async fn restored_secret_keeps_no_access_but_an_orphaned_one_does() {
    for is_restored in [true, false] {
        let around = Around::new().await;
        pool(&around).await;
        apply(&around, json!({}));
        settle(&around).await;
        let archived = around.group().keyspaces.clone();
        let before = clients(&around).unwrap();
        let mut secrets = around.api.store().all("secrets");
        secrets.retain(|name, _| name == "shop-credentials");
        let mut orphan = secrets["shop-credentials"].clone();
        delete(&around, "kvkeyspaces", "shop");
        settle(&around).await;
        if is_restored {
            restore(&around, "secrets", secrets);
        } else {
            orphan["metadata"]["ownerReferences"] = json!([]);
            let path = format!("{}/shop-credentials", collection("secrets"));
            around.api.store().objects.insert(path, orphan);
        }
        restore_cluster(&around, |around| around.group().keyspaces = archived).await;
        let expected = if is_restored { Vec::new() } else { before };
        assert_eq!(first_clients(&around).await, expected);
    }
}

fn rotate(around: &Around, request: &str) {
    let annotations: Value = json!({"quorate.dev/rotate-certificates": request});
    edit(around, &json!({"metadata": {"annotations": annotations}}));
}

#[tokio::test]
async fn dropped_ca_from_a_backup_serves_no_client_until_it_is_replaced() {
    let around = Around::new().await;
    around.group().authorities = Some(pb::Authorities::default());
    apply_cluster_with(&around, 1, &json!({}));
    let mut operator = Operator::new(&around);
    operator.converged().await;
    let old_secrets = around.api.store().all("secrets");
    rotate(&around, "ca,token=1,grace=0s");
    operator.passes(80).await;
    let archived = around.group().authorities.clone();
    assert_eq!(archived.as_ref().unwrap().dropped.len(), 2);

    restore_cluster(&around, |around| around.group().authorities = archived).await;
    restore(&around, "secrets", old_secrets);
    let mut operator = Operator::new(&around);
    for _ in 0..50 {
        operator.pass().await;
        assert!(!around.group().admits_clients(0));
    }
    assert_eq!(condition(&around, "Stalled").1, "AuthorityRevived");
    assert_eq!(condition(&around, "Available").0, "False");

    let said = message(&around, "Ready");
    rotate(&around, said.split_once("rotate-certificates=").unwrap().1);
    operator.passes(80).await;
    assert!(around.group().admits_clients(0));
    assert_eq!(condition(&around, "Ready").0, "True");
    assert_eq!(around.group().authorities.clone().unwrap().dropped.len(), 4);
}

#[tokio::test]
async fn old_secrets_beside_a_running_cluster_are_reported_and_never_recorded() {
    let around = Around::new().await;
    around.group().authorities = Some(pb::Authorities::default());
    apply_cluster_with(&around, 1, &json!({}));
    let mut operator = Operator::new(&around);
    operator.converged().await;
    let old_secrets = around.api.store().all("secrets");
    rotate(&around, "ca,token=1,grace=0s");
    operator.passes(80).await;
    let recorded = around.group().authorities.clone();
    let annotations = json!({"quorate.dev/rotate-certificates": null});
    edit(&around, &json!({"metadata": {"annotations": annotations}}));
    restore(&around, "secrets", old_secrets);
    operator.passes(30).await;
    assert_eq!(condition(&around, "Stalled").1, "AuthorityRevived");
    assert_eq!(around.group().authorities, recorded);
    rotate(&around, "ca,token=2,grace=0s");
    operator.passes(80).await;
    assert_eq!(condition(&around, "Ready").0, "True");
}

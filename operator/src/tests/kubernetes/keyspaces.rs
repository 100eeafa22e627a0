//! Runs the passes of a `KvKeyspace` and of its cluster against the in-process API server.

use std::sync::Arc;

use quorate_api::tls::verify::{accepts_callee, accepts_caller};
use quorate_api::tls::{Certificate, files};
use serde_json::{Value, json};

use super::api::{FAULTS, NAMESPACE, collection, make, merge};
use super::auth::{enable, set_password};
use super::certificates::entry;
use super::passes::{ALLOWED, Operator, condition, message, names};
use super::sets::{Around, CALL_FAULTS, apply_cluster_with, edit, now_s};
use crate::keyspace::Reason;
use crate::platform::kubernetes::Clock;
use crate::platform::kubernetes::keyspace::{Keyspaces, Turns};
use crate::tests::settings::member_settings;

async fn serving<'a>(around: &'a Around, client_tls: Value) -> Operator<'a> {
    apply_cluster_with(around, 1, &json!({"client": client_tls}));
    enable(around);
    set_password(around, "root", "r");
    let mut operator = Operator::new(around);
    operator.converged().await;
    operator
}

pub(super) async fn pool(around: &Around) -> Operator<'_> {
    serving(around, json!({"authoritySecretName": "pool-ca"})).await
}

pub(super) fn apply(around: &Around, more: Value) {
    let mut spec = json!({"partitions": [{"name": "main", "cluster": "orders", "quota": "1Mi"}]});
    merge(&mut spec, &more);
    let object = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "KvKeyspace",
        "metadata": {"name": "shop", "namespace": NAMESPACE}, "spec": spec});
    make(&mut around.api.store(), "kvkeyspaces", object);
}

pub(super) fn change(around: &Around, spec: Value) {
    let change = json!({"spec": spec});
    around.api.store().edit("kvkeyspaces", "shop", &change);
}

pub(super) fn delete(around: &Around, resource: &str, name: &str) {
    let mut store = around.api.store();
    let path = format!("{}/{name}", collection(resource));
    let live = store.objects[&path].clone();
    store.mark_deleted(&path, &live);
}

fn keyspaces(around: &Around) -> Keyspaces {
    Keyspaces {
        client: around.api.client(),
        namespace: NAMESPACE.to_owned(),
        settings: member_settings,
        clock: Clock::default(),
        turns: Turns::default(),
    }
}

/// Runs enough passes for any change, and returns the last reason, or `None` after the deletion.
pub(super) async fn settle(around: &Around) -> Option<Reason> {
    let keyspaces = keyspaces(around);
    let mut reason = None;
    for _ in 0..8 {
        match keyspaces.reconcile("shop").await {
            Ok(None) => return collect_garbage(around),
            Ok(Some(pass)) if pass.reason.is_settled() && pass.steps.is_empty() => {
                return Some(pass.reason);
            }
            Ok(Some(pass)) => reason = Some(pass.reason),
            Err(_) => reason = Some(Reason::StepFailed),
        }
    }
    reason
}

fn collect_garbage(around: &Around) -> Option<Reason> {
    let is_owned =
        |object: &Value| object["metadata"]["ownerReferences"][0]["kind"] == "KvKeyspace";
    around.api.store().objects.retain(|_, it| !is_owned(it));
    None
}

pub(super) fn clients(around: &Around) -> Option<Vec<String>> {
    let settings = around.group().keyspaces.get("shop")?.settings.clone();
    Some(settings?.clients)
}

/// Checks that the tenant and the member accept each other, and returns the tenant's certificate.
fn handshake(around: &Around) -> Certificate {
    let member = around.group().files[&0]["client"].clone();
    let tenant = |key| entry(&around.api.store(), "shop-credentials", key);
    let chain = |pem: &[u8]| files::certificates("pem", pem).unwrap();
    let roots = |pem: &[u8]| Arc::new(files::roots("pem", &chain(pem)).unwrap());
    let leaf = chain(&tenant("tls.crt"));
    let host = "shop-main.data.svc";
    accepts_caller(&roots(&member["ca.crt"]), &leaf, now_s()).unwrap();
    let served = chain(&member["tls.crt"]);
    accepts_callee(&roots(&tenant("ca.crt")), &served, host, now_s()).unwrap();
    Certificate::parse(&leaf[0]).unwrap()
}

#[tokio::test]
async fn keyspace_gets_partition_service_and_certificate_then_stays_idle() {
    let around = Around::new().await;
    apply(&around, json!({"limits": {"requestsPerSecond": 5}}));
    assert_eq!(settle(&around).await, Some(Reason::ClusterNotFound));
    pool(&around).await;
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    let settings = around.group().keyspaces["shop"].settings.clone().unwrap();
    assert_eq!(settings.quota_bytes, 1 << 20);
    assert_eq!(settings.requests_per_second, 5);
    assert_eq!(settings.clients, [handshake(&around).common_name.unwrap()]);
    let services = around.api.store().all("services");
    let selector = |name: &str| &services[name]["spec"]["selector"];
    assert_eq!(selector("shop-main"), selector("orders-client"));

    let before = (around.api.store().writes, around.group().calls);
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    assert_eq!((around.api.store().writes, around.group().calls), before);
    change(&around, json!({"suspend": true}));
    assert_eq!(settle(&around).await, Some(Reason::Suspended));
    let settings = around.group().keyspaces["shop"].settings.clone();
    assert!(settings.unwrap().suspended);
    for (verb, resource) in &around.api.store().calls {
        let is_allowed = |rule: &(&str, &[&str])| rule.0 == resource && rule.1.contains(&&**verb);
        assert!(ALLOWED.iter().any(is_allowed), "{verb} {resource}");
    }
}

#[tokio::test]
async fn keyspace_is_not_ready_during_an_unfinished_restore() {
    let around = Around::new().await;
    apply(&around, json!({}));
    pool(&around).await;
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    for (restoring, expected) in [
        (Some(Default::default()), Reason::Restoring),
        (None, Reason::Ready),
    ] {
        around.group().keyspaces.get_mut("shop").unwrap().restoring = restoring;
        assert_eq!(settle(&around).await, Some(expected));
    }
}

#[tokio::test]
async fn a_keyspace_is_created_and_deleted_despite_a_fault_at_any_write() {
    let around = Around::new().await;
    pool(&around).await;
    let live = async || {
        let secrets = json!([{"name": "copy", "format": "VCluster"}]);
        apply(
            &around,
            json!({"whenDeleted": "Delete", "clientSecrets": secrets}),
        );
        assert_eq!(settle(&around).await, Some(Reason::Ready));
        let name = handshake(&around).common_name.unwrap();
        assert_eq!(clients(&around), Some(vec![name]));
        let key = |secret| entry(&around.api.store(), secret, "tls.key");
        assert_eq!(key("copy"), key("shop-credentials"));
        delete(&around, "kvkeyspaces", "shop");
        assert_eq!(settle(&around).await, None);
        assert_eq!(clients(&around), None);
    };
    let counts = || (around.api.store().writes, around.group().calls);
    let before = counts();
    let stride = quorate_support::effort::choose(4, 1);
    live().await;
    let writes = counts().0 - before.0;
    let calls = counts().1 - before.1;
    for (offset, fault) in (0..writes)
        .flat_map(|at| FAULTS.map(|it| (at, it)))
        .step_by(stride)
    {
        let at = counts().0 + offset;
        around.api.store().fault = Some((at, fault));
        live().await;
    }
    for (offset, fault) in (0..calls)
        .flat_map(|at| CALL_FAULTS.map(|it| (at, it)))
        .step_by(stride)
    {
        let at = counts().1 + offset;
        around.group().call_fault = Some((at, fault));
        live().await;
    }
}

#[tokio::test]
async fn retained_keyspace_is_inaccessible_until_a_new_resource_adopts_it() {
    let around = Around::new().await;
    pool(&around).await;
    apply(&around, json!({}));
    settle(&around).await;
    let first = clients(&around);
    delete(&around, "kvkeyspaces", "shop");
    assert_eq!(settle(&around).await, None);
    assert_eq!(clients(&around), Some(Vec::new()));

    // A new KvKeyspace that has not adopted the retained keys must not delete them.
    apply(&around, json!({"whenDeleted": "Delete"}));
    assert_eq!(settle(&around).await, Some(Reason::AdoptionRequired));
    delete(&around, "kvkeyspaces", "shop");
    assert_eq!(settle(&around).await, None);
    assert_eq!(clients(&around), Some(Vec::new()));

    apply(&around, json!({"adopt": true}));
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    assert_ne!(clients(&around), first);
    around.group().keyspaces.clear();
    assert_eq!(settle(&around).await, Some(Reason::PartitionLost));
    assert_eq!(clients(&around), None);
}

#[tokio::test]
async fn credential_copies_track_the_spec_and_foreign_secrets_are_untouched() {
    let around = Around::new().await;
    pool(&around).await;
    let copy = |name: &str| json!({"clientSecrets": [{"name": name, "format": "HyperShift"}]});
    apply(&around, copy("first"));
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    let read = |secret, key| entry(&around.api.store(), secret, key);
    let key = read("shop-credentials", "tls.key");
    assert_eq!(read("first", "etcd-client.key"), key);
    change(&around, copy("root"));
    assert_eq!(settle(&around).await, Some(Reason::NameConflict));
    change(&around, copy("second"));
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    assert!(!names(&around, "secrets").contains(&"first".to_owned()));
    assert_eq!(read("second", "etcd-client.key"), key);
    assert_eq!(read("root", "password"), b"r");
}

#[tokio::test]
async fn a_deleted_cluster_serves_until_its_keyspaces_are_deleted() {
    let around = Around::new().await;
    let mut operator = pool(&around).await;
    apply(&around, json!({}));
    settle(&around).await;
    delete(&around, "kvclusters", "orders");
    operator.passes(10).await;
    assert!(message(&around, "Reconciling").contains("shop"));
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    // As in the deletion of a namespace, the members stop before the keyspace is released.
    delete(&around, "kvkeyspaces", "shop");
    operator.converged().await;
    assert_eq!(names(&around, "pods"), Vec::<String>::new());
    assert_eq!(settle(&around).await, None);
}

#[tokio::test]
async fn keyspace_stays_ready_while_cluster_adopts_and_rotates_a_shared_ca() {
    let around = Around::new().await;
    let mut operator = serving(&around, json!({})).await;
    apply(&around, json!({}));
    assert_eq!(settle(&around).await, Some(Reason::ClusterNotInPool));
    assert!(!names(&around, "secrets").contains(&"shop-credentials".to_owned()));
    let pod = || around.api.store().all("pods")["orders-0"]["metadata"]["uid"].clone();
    let first_pod = pod();
    let mut issuers = Vec::new();
    for token in ["join", "rotate"] {
        let request = format!("ca,token={token},grace=0s");
        let metadata = json!({"annotations": {"quorate.dev/rotate-certificates": request}});
        let spec = json!({"tls": {"client": {"authoritySecretName": "pool-ca"}}});
        edit(&around, &json!({"metadata": metadata, "spec": spec}));
        for _ in 0..80 {
            operator.pass().await;
            assert_eq!(settle(&around).await, Some(Reason::Ready));
            // The server certificate covers the keyspace's Service only once the CA is shared.
            if token == "rotate" {
                handshake(&around);
            }
        }
        assert_eq!(condition(&around, "TLSReady").1, "Ready");
        let authority = |secret| entry(&around.api.store(), secret, "ca.crt");
        assert_eq!(authority("orders-client-ca"), authority("pool-ca"));
        assert_eq!(authority("shop-credentials"), authority("pool-ca"));
        issuers.push(handshake(&around).issuer);
    }
    assert_ne!(issuers[0], issuers[1]);
    assert_eq!(pod(), first_pod);
}

#[tokio::test]
async fn a_foreign_secret_is_never_used_as_the_shared_ca() {
    let around = Around::new().await;
    let mut operator = serving(&around, json!({})).await;
    let before = around.api.store().all("secrets");
    let tls = json!({"client": {"authoritySecretName": "root"}});
    edit(&around, &json!({"spec": {"tls": tls}}));
    for _ in 0..3 {
        operator.try_pass().await;
    }
    let conditions = around.api.store().all("kvclusters")["orders"]["status"].to_string();
    assert!(conditions.contains("is not a shared CA"), "{conditions}");
    assert_eq!(around.api.store().all("secrets"), before);
}

#[tokio::test]
async fn keyspace_keeps_its_certificate_when_its_cluster_is_replaced() {
    let around = Around::new().await;
    let mut operator = pool(&around).await;
    apply(&around, json!({}));
    settle(&around).await;
    let certificate = entry(&around.api.store(), "shop-credentials", "tls.crt");
    delete(&around, "kvclusters", "orders");
    operator.passes(10).await;
    assert!(message(&around, "Reconciling").contains("quorate.dev/replace-cluster=true"));
    edit(
        &around,
        &json!({"metadata": {"annotations": {"quorate.dev/replace-cluster": "true"}}}),
    );
    operator.converged().await;
    assert_eq!(names(&around, "kvclusters"), Vec::<String>::new());
    assert_eq!(settle(&around).await, Some(Reason::ClusterNotFound));
    assert_eq!(
        entry(&around.api.store(), "shop-credentials", "tls.crt"),
        certificate
    );
}

#[tokio::test]
async fn h85_tenant_certificate_revived_by_a_restore_is_revoked() {
    let around = Around::new().await;
    pool(&around).await;
    apply(&around, json!({"whenDeleted": "Delete"}));
    settle(&around).await;
    let revoked = async || {
        keyspaces(&around)
            .revoke_strays("orders")
            .await
            .unwrap()
            .unwrap()
            .0
    };
    assert_eq!(revoked().await, Vec::<String>::new());
    let archived = around.group().keyspaces.clone();
    delete(&around, "kvkeyspaces", "shop");
    assert_eq!(settle(&around).await, None);
    around.group().keyspaces = archived;
    assert_eq!(revoked().await, ["shop"]);
    assert_eq!(clients(&around), Some(Vec::new()));
}

#[tokio::test]
async fn raising_credentials_revision_revokes_the_previous_certificate() {
    let around = Around::new().await;
    pool(&around).await;
    apply(&around, json!({}));
    settle(&around).await;
    let leaked = handshake(&around).common_name.unwrap();
    change(&around, json!({"credentialsRevision": 1}));
    assert_eq!(settle(&around).await, Some(Reason::Ready));
    let current = handshake(&around).common_name.unwrap();
    assert_ne!(current, leaked);
    assert_eq!(clients(&around), Some(vec![current]));
}

#[tokio::test]
async fn h86_a_rotation_keeps_the_old_ca_while_a_tenant_depends_on_it() {
    let around = Around::new().await;
    let mut operator = pool(&around).await;
    apply(&around, json!({}));
    settle(&around).await;
    let annotations = json!({"quorate.dev/rotate-certificates": "ca,token=1,grace=0s"});
    edit(&around, &json!({"metadata": {"annotations": annotations}}));
    // Each of two CA rotation phases waits until the keyspace has been reconciled.
    for _ in 0..2 {
        operator.passes(80).await;
        assert!(message(&around, "TLSReady").contains("such as shop"));
        handshake(&around);
        settle(&around).await;
    }
    operator.passes(80).await;
    assert_eq!(condition(&around, "TLSReady").1, "Ready");
    handshake(&around);

    let annotate = |name: &str, value: &str| {
        edit(
            &around,
            &json!({"metadata": {"annotations": {name: value}}}),
        )
    };
    annotate("quorate.dev/rotate-certificates", "ca,token=2,grace=0s");
    operator.passes(40).await;
    let advice = message(&around, "TLSReady");
    let (_, old) = advice
        .trim_end_matches('.')
        .split_once("quorate.dev/drop-ca=")
        .unwrap();
    annotate("quorate.dev/drop-ca", old);
    operator.passes(80).await;
    assert_eq!(condition(&around, "TLSReady").1, "Ready");
}

#[tokio::test]
async fn h87_cluster_leaving_a_shared_ca_keeps_tenants_and_never_exports_the_ca_key() {
    let around = Around::new().await;
    let mut operator = pool(&around).await;
    apply(&around, json!({}));
    settle(&around).await;
    let tls = json!({"client": {"authoritySecretName": null}});
    let secrets = json!([{"name": "kamaji", "format": "Kamaji"}]);
    edit(
        &around,
        &json!({"spec": {"tls": tls, "clientSecrets": secrets}}),
    );
    let status = || around.api.store().all("kvclusters")["orders"]["status"].to_string();
    operator.passes(20).await;
    assert!(
        status().contains("KvKeyspace shop has a partition here"),
        "{}",
        status()
    );
    handshake(&around);
    delete(&around, "kvkeyspaces", "shop");
    assert_eq!(settle(&around).await, None);
    operator.passes(20).await;
    assert!(
        status().contains("Rotate this cluster's client CA"),
        "{}",
        status()
    );
    assert!(!names(&around, "secrets").contains(&"kamaji".to_owned()));
    let annotations = json!({"quorate.dev/rotate-certificates": "ca,token=1,grace=0s"});
    edit(&around, &json!({"metadata": {"annotations": annotations}}));
    operator.passes(80).await;
    assert!(names(&around, "secrets").contains(&"kamaji".to_owned()));
}

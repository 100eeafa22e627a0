//! Tests that the names of a cluster do not depend on the operator's `--cluster-domain`.

use serde_json::json;

use super::api::collection;
use super::certificates::{leaf, managed};
use super::passes::{Operator, delete, replicas};
use super::sets::{Around, apply_cluster_with, edit};

const DOMAIN: Option<&str> = Some("example.org");
const MEMBER: &str = "orders-1.orders-peers.data.svc.example.org";
const SERVICE: &str = "orders-client.data.svc.example.org";

async fn created_with(domain: Option<&'static str>) -> Around {
    let around = Around::new().await;
    apply_cluster_with(&around, 2, &managed());
    Operator::with_domain(&around, domain).converged().await;
    around
}

fn remove(around: &Around, resource: &str, name: &str) {
    let path = format!("{}/{name}", collection(resource));
    around.api.store().objects.remove(&path).expect("it exists");
}

#[tokio::test]
async fn default_certificate_covers_the_usual_names_of_the_service() {
    let around = created_with(None).await;

    let certificate = leaf(&around, "orders-client-tls");
    for name in [
        "orders-client",
        "orders-client.data",
        "orders-client.data.svc",
        "orders-client.data.svc.cluster.local",
        "orders-1.orders-peers.data.svc.cluster.local",
    ] {
        assert!(certificate.covers(name), "{name}");
    }
}

#[tokio::test]
async fn cluster_keeps_its_domain_when_the_operator_loses_it() {
    let around = created_with(DOMAIN).await;

    let mut operator = Operator::new(&around);
    operator.rests(5).await;

    edit(&around, &replicas(3));
    operator.converged().await;
    let urls = around.group().urls.clone();
    assert!(urls.values().all(|it| it.ends_with(".example.org:2380")));
}

#[tokio::test]
async fn later_domain_only_adds_names_and_they_stay() {
    let around = created_with(None).await;

    edit(&around, &replicas(3));
    Operator::with_domain(&around, DOMAIN).converged().await;
    let urls = around.group().urls.clone();
    assert!(urls.values().all(|it| it.ends_with(".svc:2380")));
    assert!(leaf(&around, "orders-client-tls").covers(SERVICE));

    Operator::new(&around).rests(5).await;
}

#[tokio::test]
async fn sleeping_cluster_keeps_its_domain_without_its_certificates() {
    let around = created_with(DOMAIN).await;
    let mut operator = Operator::new(&around);
    edit(&around, &json!({"spec": {"hibernate": true}}));
    operator.converged().await;

    remove(&around, "secrets", "orders-peer-tls");
    remove(&around, "secrets", "orders-client-tls");
    operator.passes(10).await;

    assert!(leaf(&around, "orders-peer-tls").covers(MEMBER));
}

#[tokio::test]
async fn adopted_members_get_certificates_for_their_urls_without_a_quorum() {
    let around = created_with(DOMAIN).await;
    delete(&around);
    Operator::new(&around).converged().await;
    (0..3).for_each(|_| around.settle());

    // The members reject each other until their certificates have the right names.
    around.group().parted.extend([0, 1]);
    apply_cluster_with(&around, 2, &managed());
    edit(&around, &json!({"spec": {"bootstrap": {"adopt": {}}}}));
    Operator::new(&around).passes(40).await;

    assert!(leaf(&around, "orders-peer-tls").covers(MEMBER));
}

#[tokio::test]
async fn removed_extra_name_is_not_kept_as_a_domain() {
    let around = created_with(None).await;
    let mut operator = Operator::new(&around);

    for extra in [vec!["*.orders-peers.data.svc.example.org"], Vec::new()] {
        edit(
            &around,
            &json!({"spec": {"tls": {"client": {"extraNames": extra}}}}),
        );
        operator.passes(10).await;
        let is_covered = leaf(&around, "orders-client-tls").covers(MEMBER);
        assert_eq!(is_covered, !extra.is_empty());
    }
}

#[tokio::test]
async fn unreadable_secrets_do_not_drop_a_domain_from_a_certificate() {
    let around = created_with(None).await;
    Operator::with_domain(&around, DOMAIN).converged().await;
    let client = json!({"mode": "CertManager", "issuerRef": {"name": "corporate"}});
    edit(&around, &json!({"spec": {"tls": {"client": client}}}));

    let mut operator = Operator::new(&around);
    for blind in [None, Some("secrets")] {
        around.api.store().blind = blind;
        operator.passes(3).await;
        let certificate = &around.api.store().all("certificates")["orders-client"];
        assert!(certificate.to_string().contains(SERVICE), "{blind:?}");
    }
}

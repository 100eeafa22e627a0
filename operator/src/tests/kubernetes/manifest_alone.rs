//! Tests that the manifest decides what a cluster looks like, and not the edits that led to it.

use serde_json::{Value, json};

use super::passes::{Operator, delete, names, serving};
use super::sets::{Around, edit};
use crate::crd::schema;

fn finalizers(around: &Around) -> usize {
    let cluster = around.api.store().all("kvclusters")["orders"].clone();
    let finalizers = cluster["metadata"]["finalizers"].as_array();
    finalizers.map_or(0, Vec::len)
}

#[tokio::test]
async fn finalizer_follows_the_volume_policy_even_while_paused() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    assert_eq!(finalizers(&around), 0);

    for (policy, expected) in [("Delete", 1), ("Retain", 0)] {
        let spec = json!({"paused": true, "storage": {"whenDeleted": policy}});
        edit(&around, &json!({"spec": spec}));
        operator.pass().await;
        assert_eq!(finalizers(&around), expected, "{policy}");
    }

    delete(&around);
    (0..3).for_each(|_| around.settle());
    assert!(names(&around, "kvclusters").is_empty());
    assert!(names(&around, "pods").is_empty());
    assert_eq!(names(&around, "persistentvolumeclaims").len(), 1);
}

#[tokio::test]
async fn cluster_has_the_finalizer_while_its_pods_have_no_owner() {
    for change in [json!({"size": "9Gi"}), json!({"storageClassName": "fast"})] {
        let around = Around::new().await;
        let mut operator = serving(&around, 1).await;

        edit(&around, &json!({"spec": {"storage": change}}));
        let mut was_ownerless = false;
        for _ in 0..20 {
            operator.pass().await;
            around.settle();
            if names(&around, "statefulsets").is_empty() {
                was_ownerless = true;
                assert_eq!(finalizers(&around), 1, "{change}");
            }
        }

        assert!(was_ownerless, "{change}");
        assert_eq!(finalizers(&around), 0, "{change}");
    }
}

#[tokio::test]
async fn stored_default_resources_are_the_same_as_none() {
    let around = Around::new().await;
    serving(&around, 1).await;
    let before = around.api.store().all("statefulsets");

    let stored =
        json!({"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"memory": "1Gi"}});
    let template = &before["orders"]["spec"]["template"];
    assert_eq!(template["spec"]["containers"][0]["resources"], stored);

    edit(&around, &json!({"spec": {"resources": stored}}));
    Operator::new(&around).converged().await;
    assert_eq!(around.api.store().all("statefulsets"), before);
}

/// An object's default is stored only if the object is missing. If its fields had other defaults, a
/// partial object would mean one thing in a new cluster, and another in an existing one.
#[test]
fn default_of_each_object_equals_the_defaults_of_its_fields() {
    fn check(node: &Value, path: &str) {
        for (name, field) in node["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}");
            if node["default"].is_object() {
                assert_eq!(node["default"][name], field["default"], "{path}");
            }
            check(field, &path);
        }
    }

    check(&schema().unwrap()["properties"]["spec"], "spec");
}

//! Tests of `kubectl delete kvc --cascade=orphan`. The members keep running, and the next KvCluster
//! with that name adopts them.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::api::collection;
use super::passes::{Operator, condition, names, status};
use super::sets::{Around, apply_cluster_with};

fn managed() -> Value {
    json!({"peer": {"mode": "OperatorManaged"}, "client": {"mode": "OperatorManaged"}})
}

/// Returns the UID of every pod and PVC, by name.
fn uids(around: &Around) -> BTreeMap<String, Value> {
    let store = around.api.store();
    let all = [store.all("pods"), store.all("persistentvolumeclaims")];
    let objects = all.into_iter().flatten();
    let uid = |(name, object): (String, Value)| (name, object["metadata"]["uid"].clone());
    objects.map(uid).collect()
}

/// Marks the KvCluster as the API server does for `--cascade=orphan`.
pub(super) fn delete_alone(around: &Around) {
    let mut store = around.api.store();
    let path = format!("{}/orders", collection("kvclusters"));
    let mut cluster = store.objects[&path].clone();
    let finalizers = cluster["metadata"]["finalizers"].as_array();
    let mut finalizers = finalizers.cloned().unwrap_or_default();
    finalizers.push(json!("orphan"));
    cluster["metadata"]["finalizers"] = json!(finalizers);
    store.mark_deleted(&path, &cluster);
}

#[tokio::test]
async fn orphaned_members_keep_running_and_are_adopted_by_the_next_cluster() {
    // Test both orders: the operator acts before the garbage collector, or after it.
    for collector_waits in [true, false] {
        let around = Around::new().await;
        apply_cluster_with(&around, 3, &managed());
        let mut operator = Operator::new(&around);
        operator.converged().await;
        let before = uids(&around);
        let uuid = status(&around).cluster_uuid;
        delete_alone(&around);
        around.api.store().collector_waits = collector_waits;
        operator.passes(5).await;
        around.api.store().collector_waits = false;
        operator.passes(5).await;
        assert_eq!(names(&around, "kvclusters"), Vec::<String>::new());
        assert_eq!(uids(&around), before, "{collector_waits}");

        apply_cluster_with(&around, 3, &managed());
        let mut operator = Operator::new(&around);
        operator.converged().await;
        assert_eq!(uids(&around), before, "{collector_waits}");
        assert_eq!(status(&around).cluster_uuid, uuid);
        assert_eq!(condition(&around, "Ready").0, "True");
        // The new KvCluster now owns all objects except the pods and PVCs.
        let store = around.api.store();
        let owner = &store.all("kvclusters")["orders"]["metadata"]["uid"];
        for (path, object) in &store.objects {
            let made = object["metadata"]["labels"]["quorate.dev/cluster"] == "orders";
            let stays = path.contains("/persistentvolumeclaims/") || path.contains("/pods/");
            if made && !stays {
                let owners = &object["metadata"]["ownerReferences"];
                assert_eq!(owners[0]["uid"], *owner, "{path}");
            }
        }
    }
}

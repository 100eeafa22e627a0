//! Tests of volumes that are copies from an earlier time, as a backup tool restores them.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::api::{FAULTS, Fault, collection, make};
use super::passes::{Operator, condition, message, names, serving, status};
use super::sets::{Around, CALL_FAULTS, CallFault, LEAP, apply_cluster_with, edit};

const CLAIMS: &str = "persistentvolumeclaims";
const ANNOTATION: &str = "quorate.dev/adopt-copies";
const REVISION: i64 = 20;

/// Replaces objects with what a backup tool restores: they get a new UID, and lose their owners
/// and their status. A PVC gets a copy of its data.
pub(super) fn restore(around: &Around, resource: &str, objects: BTreeMap<String, Value>) {
    for (name, mut object) in objects {
        let mut store = around.api.store();
        let path = format!("{}/{name}", collection(resource));
        store.objects.remove(&path);
        object.as_object_mut().unwrap().remove("status");
        let metadata = object["metadata"].as_object_mut().unwrap();
        let before = metadata.remove("uid").unwrap();
        for key in ["resourceVersion", "ownerReferences", "finalizers"] {
            metadata.remove(key);
        }
        if resource == CLAIMS {
            object["spec"]["dataSource"] = json!({"kind": "VolumeSnapshot", "name": name});
        }
        make(&mut store, resource, object);
        let after = store.objects[&path]["metadata"]["uid"].clone();
        let mut group = around.group();
        group.copy_directory(before.as_str().unwrap(), after.as_str().unwrap());
    }
}

/// Deletes everything in the namespace, and restores these resources.
fn restore_namespace(around: &Around, resources: &[&str]) {
    let backup = Vec::from_iter(resources.iter().map(|it| around.api.store().all(it)));
    let mut store = around.api.store();
    store
        .objects
        .retain(|path, _| !path.contains("/namespaces/"));
    drop(store);
    around.settle();
    for (resource, objects) in resources.iter().zip(backup) {
        restore(around, resource, objects);
    }
}

fn restore_claim(around: &Around, slot: u8) {
    let pod = format!("{}/orders-{slot}", collection("pods"));
    around.api.store().objects.remove(&pod);
    let mut claims = around.api.store().all(CLAIMS);
    claims.retain(|name, _| *name == format!("data-orders-{slot}"));
    restore(around, CLAIMS, claims);
}

const EVERYTHING: [&str; 6] = [
    CLAIMS,
    "secrets",
    "configmaps",
    "serviceaccounts",
    "statefulsets",
    "kvclusters",
];

fn serves(around: &Around) -> bool {
    (0..5).any(|slot| around.group().admits_clients(slot))
}

/// Runs passes, and checks that the copies are reported and never serve.
async fn assert_held(around: &Around) {
    let mut operator = Operator::new(around);
    for _ in 0..15 {
        operator.pass().await;
        assert!(!serves(around), "a copy serves");
    }
    for (type_, truth) in [
        ("Ready", "False"),
        ("Available", "False"),
        ("Stalled", "True"),
    ] {
        let expected = (truth.to_owned(), "AdoptionRequired".to_owned());
        assert_eq!(condition(around, type_), expected, "{type_}");
    }
    operator.rests(3).await;
}

/// Sets the annotation as the message says, with `more` after its value.
fn ask(around: &Around, more: &str) {
    let id = status(around).copies.expect("copies").id;
    let said = message(around, "Ready");
    assert!(
        said.contains(&format!("kvc orders {ANNOTATION}={id}")),
        "{said}"
    );
    let annotations = json!({ANNOTATION: id + more});
    edit(around, &json!({"metadata": {"annotations": annotations}}));
}

/// Runs passes until the adoption is complete. No client may ever see the old revision.
async fn assert_adopted(around: &Around, voters: usize) {
    let mut operator = Operator::new(around);
    for _ in 0..60 {
        operator.pass().await;
        assert!(!serves(around) || around.group().revision > LEAP);
    }
    operator.converged().await;
    assert_eq!(condition(around, "Ready").0, "True");
    assert_eq!(around.group().voters().len(), voters);
    assert_eq!(around.group().recoveries, 1);
    assert!(around.group().revision > LEAP);
    let seen = status(around);
    assert_eq!(seen.copies, None);
    assert!(seen.last_requests.iter().any(|it| it.request == ANNOTATION));
    let cluster = &around.api.store().all("kvclusters")["orders"];
    assert_eq!(cluster["metadata"]["annotations"][ANNOTATION], Value::Null);
}

fn member_in(around: &Around, slot: u8) -> u64 {
    let group = around.group();
    *group.members.iter().find(|(_, it)| it.0 == slot).unwrap().0
}

async fn written(around: &Around, replicas: u32) -> Operator<'_> {
    around.group().revision = REVISION;
    serving(around, replicas).await
}

#[tokio::test]
async fn restored_namespace_serves_only_after_the_adoption_has_raised_the_revision() {
    for resources in [&EVERYTHING[..], &[CLAIMS, "kvclusters"]] {
        let around = Around::new().await;
        around.group().revision = REVISION;
        apply_cluster_with(&around, 3, &json!({}));
        Operator::new(&around).converged().await;
        let uuid = status(&around).cluster_uuid;
        // The model's log is longest at the highest ordinal.
        let most_recent = member_in(&around, 2);
        restore_namespace(&around, resources);
        for _ in 0..5 {
            around.settle();
            assert!(!serves(&around), "a copy serves without the operator");
        }
        assert_held(&around).await;
        ask(&around, "");
        assert_adopted(&around, 3).await;
        assert_eq!(member_in(&around, 2), most_recent);
        assert_eq!(status(&around).cluster_uuid, uuid);
    }
}

#[tokio::test]
async fn pvcs_from_snapshots_are_copies_without_any_annotation() {
    let around = Around::new().await;
    written(&around, 3).await;
    let chosen = member_in(&around, 1);
    for name in names(&around, CLAIMS) {
        let change = json!({"metadata": {"annotations": null}});
        around.api.store().edit(CLAIMS, &name, &change);
    }
    restore_namespace(&around, &[CLAIMS, "kvclusters"]);
    assert_held(&around).await;
    ask(&around, ",from=1");
    assert_adopted(&around, 3).await;
    assert_eq!(member_in(&around, 1), chosen);
}

#[tokio::test]
async fn hibernated_cluster_does_not_wake_on_volumes_that_were_replaced_one_by_one() {
    let around = Around::new().await;
    let mut operator = written(&around, 3).await;
    edit(&around, &json!({"spec": {"hibernate": true}}));
    operator.passes(60).await;
    for slot in 0..3 {
        restore_claim(&around, slot);
        operator.passes(5).await;
    }
    edit(&around, &json!({"spec": {"hibernate": false}}));
    assert_held(&around).await;
    ask(&around, "");
    assert_adopted(&around, 3).await;
}

#[tokio::test]
async fn single_copy_beside_a_quorum_of_originals_stops_nothing_even_while_paused() {
    let around = Around::new().await;
    let mut operator = written(&around, 3).await;
    for (slot, paused) in [(0, true), (1, true), (2, false), (0, false)] {
        edit(&around, &json!({"spec": {"paused": paused}}));
        restore_claim(&around, slot);
        for _ in 0..10 {
            operator.pass().await;
            assert!(around.group().has_quorum());
        }
        assert_eq!(status(&around).copies, None);
    }
}

#[tokio::test]
async fn members_stop_if_their_revision_has_fallen() {
    let around = Around::new().await;
    let mut operator = written(&around, 1).await;
    // The copy is also from before the last change of members.
    around.group().revision = 2;
    around.group().config_index -= 1;
    operator.passes(4).await;
    assert_held(&around).await;
    assert!(message(&around, "Ready").contains("from at least 20 to 2"));
    ask(&around, "");
    assert_adopted(&around, 1).await;
}

#[tokio::test]
async fn deleting_the_copies_lets_a_new_cluster_start() {
    let around = Around::new().await;
    written(&around, 3).await;
    restore_namespace(&around, &EVERYTHING);
    assert_held(&around).await;
    around.forget_group();
    let claims = around.api.store().all(CLAIMS);
    for (name, claim) in claims {
        let path = format!("{}/{name}", collection(CLAIMS));
        around.api.store().mark_deleted(&path, &claim);
    }
    let mut operator = Operator::new(&around);
    operator.passes(2).await;
    assert_eq!(status(&around).copies, None);
    operator.converged().await;
    assert_eq!(around.group().voters().len(), 3);
    assert!(serves(&around));
}

#[tokio::test]
async fn adoption_that_cannot_go_on_follows_a_changed_spec_and_can_be_aborted() {
    let around = Around::new().await;
    written(&around, 3).await;
    restore_namespace(&around, &EVERYTHING);
    assert_held(&around).await;
    let id = status(&around).copies.unwrap().id;
    around.group().mute = [2].into();
    ask(&around, "");
    let mut operator = Operator::new(&around);
    operator.passes(30).await;
    edit(&around, &json!({"spec": {"version": "0.3.1"}}));
    operator.passes(20).await;
    let pod = around.api.store().all("pods")["orders-0"].to_string();
    assert!(pod.contains(":0.3.1"), "{pod}");
    let abort = json!({"quorate.dev/abort-operation": id});
    let spec = json!({"version": null});
    edit(
        &around,
        &json!({"metadata": {"annotations": abort}, "spec": spec}),
    );
    operator.passes(3).await;
    around.group().mute.clear();
    assert_held(&around).await;
    ask(&around, "");
    assert_adopted(&around, 3).await;
}

#[tokio::test]
async fn adoption_waits_for_the_log_of_every_volume_and_explains_a_wrong_request() {
    let around = Around::new().await;
    written(&around, 3).await;
    let most_recent = member_in(&around, 2);
    restore_namespace(&around, &EVERYTHING);
    assert_held(&around).await;
    let id = status(&around).copies.unwrap().id;
    let mut operator = Operator::new(&around);
    around.group().reading_log = Some(2);
    for (request, answer) in [
        ("wrong".to_owned(), "has another ID"),
        (format!("{id},from=orders-1"), "is ignored"),
        (format!("{id},from=7"), "names ordinal 7"),
        (id, "Waiting for orders-2"),
    ] {
        edit(
            &around,
            &json!({"metadata": {"annotations": {ANNOTATION: request}}}),
        );
        operator.passes(30).await;
        let said = message(&around, "Ready");
        assert!(said.contains(answer), "{said}");
    }
    around.group().reading_log = None;
    assert_adopted(&around, 3).await;
    assert_eq!(member_in(&around, 2), most_recent);
}

#[tokio::test]
async fn retained_volumes_of_removed_members_do_not_outvote_a_copy() {
    let around = Around::new().await;
    let mut operator = written(&around, 3).await;
    let spec = json!({"replicas": 1, "storage": {"whenScaled": "Retain"}});
    edit(&around, &json!({"spec": spec}));
    operator.converged().await;
    let mut retained = around.api.store().objects.clone();
    retained.retain(|path, _| path.contains("/data-orders-") && !path.ends_with('0'));
    restore_namespace(&around, &[CLAIMS, "kvclusters"]);
    around.api.store().objects.extend(retained);
    assert_held(&around).await;
}

#[tokio::test]
async fn restored_annotation_adopts_nothing() {
    let around = Around::new().await;
    written(&around, 1).await;
    restore_namespace(&around, &EVERYTHING);
    assert_held(&around).await;
    ask(&around, "");
    restore_namespace(&around, &EVERYTHING);
    assert_held(&around).await;
}

#[tokio::test]
async fn recreated_service_account_needs_no_step() {
    let around = Around::new().await;
    let mut operator = written(&around, 1).await;
    let is_deleted = |path: &str| path.contains("/serviceaccounts/") || path.contains("/pods/");
    around
        .api
        .store()
        .objects
        .retain(|path, _| !is_deleted(path));
    operator.passes(10).await;
    assert_eq!(condition(&around, "Ready").0, "True");
    assert_eq!(around.group().revision, REVISION);
}

/// Runs an adoption with one fault. Returns the numbers of writes and of calls until it served.
async fn adoption(
    fault: Option<(usize, Fault)>,
    call: Option<(usize, CallFault)>,
) -> (usize, usize) {
    let around = Around::new().await;
    written(&around, 1).await;
    restore_namespace(&around, &EVERYTHING);
    Operator::new(&around).passes(3).await;
    ask(&around, "");
    let writes = around.api.store().writes;
    let calls = around.group().calls;
    around.api.store().fault = fault.map(|(number, fault)| (writes + number, fault));
    around.group().call_fault = call.map(|(number, fault)| (calls + number, fault));
    assert_adopted(&around, 1).await;
    let calls = around.group().calls - calls;
    (around.api.store().writes - writes, calls)
}

#[tokio::test]
async fn adoption_survives_a_fault_at_any_write_or_call() {
    let (writes, calls) = adoption(None, None).await;
    assert!(writes > 10 && calls >= 2, "{writes} writes, {calls} calls");
    for number in (0..writes).step_by(quorate_support::effort::choose(7, 1)) {
        adoption(Some((number, FAULTS[number % FAULTS.len()])), None).await;
    }
    for (number, fault) in (0..calls).flat_map(|number| CALL_FAULTS.map(|it| (number, it))) {
        adoption(None, Some((number, fault))).await;
    }
}

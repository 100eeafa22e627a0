//! Runs restores and standbys against the in-process API server, with faults at every step.

use k8s_openapi::ByteString;
use quorate_api::admin::v1 as pb;
use serde_json::{Value, json};

use super::api::{FAULTS, Fault, collection, make};
use super::passes::{Operator, condition, delete, lose, message, names, status};
use super::sets::{Around, CALL_FAULTS, CallFault, apply_cluster, edit};
use crate::crd::RestoreState;
use crate::plan::{Latch, Step};
use crate::platform::kubernetes::events::of_step;

/// The archive's last revision. It exceeds 32 bits, as revisions do after a few restores.
const END: i64 = 5_000_000_000;

fn set_secret(around: &Around, name: &str, key: &str, value: &str) {
    let mut store = around.api.store();
    let path = format!("{}/{name}", collection("secrets"));
    store.objects.remove(&path);
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name},
        "data": {key: ByteString(value.into())}});
    make(&mut store, "secrets", secret);
}

fn edit_restore(around: &Around, change: &Value) {
    edit(around, &json!({"spec": {"bootstrap": {"restore": change}}}));
}

fn apply_restore(around: &Around, replicas: u32, more: &Value) {
    apply_cluster(around, replicas);
    let source = json!({"url": "s3://backups/orders", "credentials": {"secretName": "s3"}});
    edit_restore(around, &source);
    edit_restore(around, more);
    set_secret(around, "s3", "AWS_ACCESS_KEY_ID", "first");
    around.group().archive_end = Some(END);
}

async fn standby(around: &Around) -> Operator<'_> {
    apply_restore(around, 3, &json!({"follow": true}));
    let mut operator = Operator::new(around);
    operator.converged().await;
    assert_eq!(status(around).phase.as_deref(), Some("Standby"));
    operator
}

fn request(around: &Around) -> pb::RestoreRequest {
    around.group().restore.clone().expect("a request").1
}

fn restored(around: &Around) -> (RestoreState, Option<i64>) {
    let restore = status(around).restore.expect("a status");
    (restore.state, restore.point.revision)
}

fn egress(around: &Around) -> String {
    around.api.store().all("networkpolicies")["orders"]["spec"]["egress"].to_string()
}

#[tokio::test]
async fn node_receives_every_field_and_secret_of_the_restore() {
    let around = Around::new().await;
    let fields = json!({"endpoint": "https://s3:9000", "region": "north", "caSecretName": "ca",
        "encryption": {"secretName": "keys"}, "at": END, "timeline": "one", "minRevision": 9});
    apply_restore(&around, 3, &fields);
    set_secret(&around, "ca", "ca.crt", "pem");
    let mut operator = Operator::new(&around);
    for _ in 0..2 {
        operator.passes(20).await;
        assert_eq!(condition(&around, "Stalled").1, "RestoreSecretMissing");
        assert!(message(&around, "Ready").contains("Secret keys"));
        set_secret(&around, "keys", "another", "key");
    }
    assert!(egress(&around).contains("9000"));
    set_secret(&around, "keys", "keys", "key");
    operator.converged().await;
    let expected = pb::RestoreRequest {
        url: "s3://backups/orders".to_owned(),
        endpoint: "https://s3:9000".to_owned(),
        region: "north".to_owned(),
        ca: "pem".to_owned(),
        credentials: [("AWS_ACCESS_KEY_ID".to_owned(), "first".to_owned())].into(),
        keys: "key".to_owned(),
        at: END.to_string(),
        timeline: "one".to_owned(),
        min_revision: 9,
        token: request(&around).token,
        ..pb::RestoreRequest::default()
    };
    assert_eq!(request(&around), expected);
    assert_eq!(around.group().voters().len(), 3);
    assert_eq!(restored(&around), (RestoreState::Restored, Some(END)));

    assert!(!egress(&around).contains("9000"));
    let is_kept = |path: &String, _: &mut Value| !path.contains("/secrets/");
    around.api.store().objects.retain(is_kept);
    operator.rests(3).await;
}

#[tokio::test]
async fn restore_warning_is_stored_in_status_and_emitted_as_an_event() {
    let around = Around::new().await;
    apply_restore(&around, 1, &json!({}));
    around.group().archive_warning = "a later timeline has no base";
    Operator::new(&around).converged().await;
    let status = status(&around);
    let point = &status.restore.as_ref().expect("a status").point;
    assert_eq!(
        point.warning.as_deref(),
        Some("a later timeline has no base")
    );

    let done = Step::Latch(Latch::Done {
        cluster_uuid: status.cluster_uuid.expect("a UUID"),
        bootstrap: status.bootstrap.clone().expect("a record"),
        cluster_id: status.cluster_id.expect("an ID"),
        epoch: 1,
    });
    let event = of_step(&done, &status).expect("an event");
    assert!(event.warning && event.note.contains("has no base"));
}

#[tokio::test]
async fn h77_empty_archive_creates_a_cluster_only_if_the_spec_allows_it() {
    let around = Around::new().await;
    let ambient = json!({"credentials": {"secretName": null, "ambient": true}});
    apply_restore(&around, 1, &ambient);
    around.group().archive_end = None;
    let mut operator = Operator::new(&around);
    operator.passes(30).await;
    assert_eq!(condition(&around, "Stalled").1, "RestoreFailed");
    assert!(message(&around, "Ready").contains("there is no backup"));
    assert!(around.group().members.is_empty());
    edit_restore(&around, &json!({"ifEmpty": "New"}));
    operator.converged().await;
    assert!(request(&around).ambient);
    assert_eq!(around.group().created_with, None);
    assert_eq!(restored(&around), (RestoreState::Empty, None));
}

#[tokio::test]
async fn standby_is_ready_but_not_available_until_it_is_promoted() {
    let around = Around::new().await;
    let mut operator = standby(&around).await;
    for (type_, value) in [
        ("Ready", "True"),
        ("Available", "False"),
        ("Reconciling", "False"),
    ] {
        assert_eq!(condition(&around, type_), (value.into(), "Standby".into()));
    }
    assert_eq!(condition(&around, "Stalled").0, "False");
    assert_eq!(restored(&around), (RestoreState::Following, Some(END)));
    around.group().archive_end = Some(END + 1);
    operator.rests(3).await;

    set_secret(&around, "s3", "AWS_ACCESS_KEY_ID", "second");
    operator.converged().await;
    assert_eq!(request(&around).credentials["AWS_ACCESS_KEY_ID"], "second");
    edit_restore(&around, &json!({"follow": false}));
    operator.converged().await;
    assert_eq!(around.group().created_with, Some(END + 1));
    assert_eq!(status(&around).ready.as_deref(), Some("3/3"));
}

#[tokio::test]
async fn forced_standby_promotion_needs_the_uuid_and_clears_its_annotation() {
    let around = Around::new().await;
    let mut operator = standby(&around).await;
    let uuid = status(&around).cluster_uuid.expect("a UUID");
    let annotations = json!({"quorate.dev/force-promotion": uuid});
    edit(&around, &json!({"metadata": {"annotations": annotations}}));
    operator.converged().await;
    assert!(
        !request(&around).force,
        "the annotation alone does not promote"
    );
    edit_restore(&around, &json!({"follow": false}));
    operator.converged().await;
    assert!(request(&around).force);
    let object = around.api.store().all("kvclusters")["orders"].clone();
    assert_eq!(object["metadata"]["annotations"], json!({}));
}

#[tokio::test]
async fn h79_standby_survives_updates_hibernation_and_a_lost_volume() {
    let around = Around::new().await;
    let mut operator = standby(&around).await;
    let uid = || around.api.store().all("pods")["orders-0"]["metadata"]["uid"].clone();
    let changes: [&dyn Fn(); 2] = [
        &|| edit(&around, &json!({"spec": {"image": {"tag": "next"}}})),
        &|| lose(&around, &[0]),
    ];
    for change in changes {
        let before = uid();
        change();
        operator.passes(30).await;
        assert_ne!(uid(), before);
        assert_eq!(
            condition(&around, "Ready"),
            ("True".into(), "Standby".into())
        );
    }
    edit(&around, &json!({"spec": {"storage": {"size": "10Gi"}}}));
    operator.passes(10).await;
    let capacity = status(&around).storage.and_then(|it| it.capacity);
    assert_eq!(capacity.as_deref(), Some("10Gi"));
    for (hibernate, phase, pods) in [(true, "Hibernated", 0), (false, "Standby", 1)] {
        edit(&around, &json!({"spec": {"hibernate": hibernate}}));
        operator.converged().await;
        assert_eq!(status(&around).phase.as_deref(), Some(phase));
        assert_eq!(names(&around, "pods").len(), pods);
    }
    delete(&around);
    operator.converged().await;
    around.settle();
    assert!(names(&around, "kvclusters").is_empty() && names(&around, "pods").is_empty());
}

/// Runs and promotes a standby, with one fault. Returns the numbers of writes and of calls.
async fn promotion(
    fault: Option<(usize, Fault)>,
    call: Option<(usize, CallFault)>,
) -> (usize, usize) {
    let around = Around::new().await;
    apply_restore(&around, 1, &json!({}));
    around.api.store().fault = fault;
    around.group().call_fault = call;
    let mut operator = Operator::new(&around);
    for follow in [true, false] {
        edit_restore(&around, &json!({"follow": follow}));
        if let Err(why) = operator.converge().await {
            panic!("{fault:?} {call:?}: {why}");
        }
        assert_eq!(around.group().members.is_empty(), follow);
    }
    assert_eq!(around.group().created_with, Some(END), "{fault:?} {call:?}");
    let expected = (RestoreState::Restored, Some(END));
    assert_eq!(restored(&around), expected, "{fault:?} {call:?}");
    let calls = around.group().calls;
    (around.api.store().writes, calls)
}

#[tokio::test]
async fn h78_restore_survives_a_fault_at_any_write_or_call() {
    let (writes, calls) = promotion(None, None).await;
    assert!(writes > 20 && calls >= 3, "{writes} writes, {calls} calls");
    // Only the release list also injects the API errors 409, 429 and 503.
    let kinds = match std::env::var_os("QUORATE_ALL_FAULTS") {
        Some(_) => &FAULTS[..],
        None => &[Fault::Before, Fault::After],
    };
    for number in (0..writes).step_by(quorate_support::effort::choose(9, 1)) {
        for fault in kinds {
            promotion(Some((number, *fault)), None).await;
        }
    }
    for number in (0..calls).step_by(quorate_support::effort::choose(9, 1)) {
        for fault in CALL_FAULTS {
            promotion(None, Some((number, fault))).await;
        }
    }
}

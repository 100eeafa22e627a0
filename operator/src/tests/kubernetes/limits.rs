//! Checks that no change of the memory limit or the quota leaves a cluster that rejects writes.

use quorate_api::admin::v1 as pb;
use serde_json::{Value, json};

use super::passes::{Operator, condition, message, status};
use super::sets::{Around, apply_cluster, edit};

fn limit(around: &Around, memory: &str) {
    let resources = json!({"limits": {"memory": memory}, "requests": {"memory": "64Mi"}});
    edit(around, &json!({"spec": {"resources": resources}}));
}

async fn limited<'a>(around: &'a Around, memory: &str, needed_mib: u64) -> Operator<'a> {
    apply_cluster(around, 3);
    limit(around, memory);
    around.group().memory_needed = needed_mib << 20;
    let mut operator = Operator::new(around);
    operator.passes(60).await;
    operator
}

/// Returns the memory limits of the template and of the pods.
fn limits(around: &Around) -> Vec<Value> {
    let store = around.api.store();
    let template = store.all("statefulsets")["orders"]["spec"]["template"].clone();
    let pods = store.all("pods").into_values();
    let limit = |pod: Value| pod["spec"]["containers"][0]["resources"]["limits"]["memory"].clone();
    [template].into_iter().chain(pods).map(limit).collect()
}

fn quota(around: &Around) -> String {
    let file = around.group().settings[&0].clone();
    let settings = quorate_api::settings::read(file.as_bytes()).unwrap();
    settings["quota-backend-bytes"].clone()
}

#[tokio::test]
async fn memory_limit_below_the_data_is_held_back_until_the_data_fits() {
    let around = Around::new().await;
    let mut operator = limited(&around, "512Mi", 144).await;
    limit(&around, "128Mi");
    operator.passes(10).await;
    assert_eq!(limits(&around), ["512Mi"; 4]);
    assert_eq!(condition(&around, "Stalled").1, "DataDoesNotFit");
    assert!(message(&around, "Ready").contains("at least 144Mi"));
    around.group().memory_needed = 128 << 20;
    operator.converged().await;
    assert_eq!(limits(&around), ["128Mi"; 4]);
    assert_eq!(
        status(&around).members[0].memory_limit.as_deref(),
        Some("128Mi")
    );
}

/// Has an update to 256Mi rolled back, and checks that each of the `next` limits is then applied.
async fn roll_back_and_apply(next: &[&str]) {
    let around = Around::new().await;
    let mut operator = limited(&around, "512Mi", 128).await;
    let pods = around.api.store().all("pods");
    limit(&around, "256Mi");
    while limits(&around).iter().filter(|it| **it == "256Mi").count() < 2 {
        operator.pass().await;
    }
    around.group().memory_needed = 300 << 20;
    operator.passes(25).await;
    assert_eq!(limits(&around), ["512Mi"; 4]);
    assert_eq!(condition(&around, "Stalled").1, "UpdateRolledBack");
    let now = around.api.store().all("pods");
    assert_eq!(
        now.iter()
            .filter(|(name, pod)| pods[*name] == **pod)
            .count(),
        2
    );
    // A restarted operator does not try the same spec again, but it accepts another.
    around.group().memory_needed = 128 << 20;
    let mut operator = Operator::new(&around);
    operator.pass().await;
    operator.rests(3).await;
    for memory in next {
        limit(&around, memory);
        operator.converged().await;
        assert_eq!(limits(&around), [*memory; 4]);
    }
}

#[tokio::test]
async fn update_that_stops_writes_is_rolled_back_after_its_first_member() {
    roll_back_and_apply(&["384Mi"]).await;
}

#[tokio::test]
async fn rolled_back_limit_is_accepted_again_after_a_revert() {
    roll_back_and_apply(&["512Mi", "256Mi"]).await;
}

#[tokio::test]
async fn lower_limit_is_rolled_back_if_the_members_are_too_old_to_report_their_memory() {
    let around = Around::new().await;
    around.group().hides_memory = true;
    let mut operator = limited(&around, "512Mi", 300).await;
    limit(&around, "256Mi");
    operator.passes(30).await;
    assert_eq!(limits(&around), ["512Mi"; 4]);
    assert_eq!(condition(&around, "Stalled").1, "UpdateRolledBack");
}

#[tokio::test]
async fn memory_limit_stays_held_back_while_no_member_responds() {
    let around = Around::new().await;
    let operator = limited(&around, "512Mi", 144).await;
    drop(operator);
    around.group().mute = (0..3).collect();
    limit(&around, "128Mi");
    Operator::new(&around).passes(5).await;
    assert_eq!(limits(&around), ["512Mi"; 4]);
}

#[tokio::test]
async fn memory_limit_below_the_minimum_of_a_member_is_held_back() {
    let around = Around::new().await;
    let mut operator = limited(&around, "512Mi", 128).await;
    limit(&around, "64Mi");
    operator.passes(5).await;
    assert_eq!(limits(&around), ["512Mi"; 4]);
    assert!(message(&around, "Ready").contains("at least 128Mi"));
}

#[tokio::test]
async fn recreated_stateful_set_keeps_the_memory_limit_that_fits() {
    let around = Around::new().await;
    let mut operator = limited(&around, "512Mi", 144).await;
    limit(&around, "128Mi");
    operator.passes(3).await;
    let is_deleted = |path: &str| path.contains("/statefulsets/") || path.contains("/pods/");
    around
        .api
        .store()
        .objects
        .retain(|path, _| !is_deleted(path));
    operator.passes(20).await;
    let bytes = Vec::from_iter(limits(&around).iter().map(super::api::bytes));
    assert_eq!(bytes, [512 << 20; 4]);
    assert_eq!(condition(&around, "Stalled").1, "DataDoesNotFit");
    limit(&around, "256Mi");
    operator.passes(120).await;
    assert_eq!(limits(&around), ["256Mi"; 4]);
}

#[tokio::test]
async fn cluster_that_has_filled_its_memory_can_be_given_more() {
    let around = Around::new().await;
    let mut operator = limited(&around, "256Mi", 400).await;
    // Even a limit that is still too low is an improvement. A terminating pod reports nothing.
    around.group().linger = 2;
    for memory in ["300Mi", "512Mi"] {
        limit(&around, memory);
        operator.passes(45).await;
        assert_eq!(limits(&around), [memory; 4]);
    }
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn quota_below_the_data_is_held_back() {
    let around = Around::new().await;
    let mut operator = limited(&around, "512Mi", 0).await;
    let room = pb::Room {
        in_use: (100 << 20) + 5,
        quota: quota(&around).parse().unwrap(),
        ..pb::Room::default()
    };
    around.group().room = (0..3).map(|slot| (slot, room)).collect();
    edit(&around, &json!({"spec": {"quotaBackendBytes": 50 << 20}}));
    operator.passes(10).await;
    assert_eq!(quota(&around), room.quota.to_string());
    assert!(message(&around, "Stalled").contains("at least 105906176"));
    edit(
        &around,
        &json!({"spec": {"quotaBackendBytes": 105_906_176}}),
    );
    operator.converged().await;
    assert_eq!(quota(&around), "105906176");
}

#[tokio::test]
async fn volume_that_does_not_grow_blocks_no_restart_and_raises_no_quota() {
    let around = Around::new().await;
    apply_cluster(&around, 3);
    edit(&around, &json!({"spec": {"storage": {"size": "1Gi"}}}));
    let mut operator = Operator::new(&around);
    operator.converged().await;
    around.api.store().resizer_is_down = true;
    edit(&around, &json!({"spec": {"storage": {"size": "8Gi"}}}));
    operator.passes(10).await;
    limit(&around, "1Gi");
    operator.passes(35).await;
    assert_eq!(limits(&around), ["1Gi"; 4]);
    assert_eq!(quota(&around), (256 << 20).to_string());
    assert_eq!(condition(&around, "Ready").1, "Resizing");
    around.api.store().resizer_is_down = false;
    operator.converged().await;
    assert_eq!(quota(&around), (2_u64 << 30).to_string());
}

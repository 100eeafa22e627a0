//! Tests of clock skew between the operator, the API server and the nodes. Skew must not change the
//! length of any wait.

use crate::ids::UnixMs;
use crate::platform::kubernetes::Clock;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::fmt::rfc2822::DateTimePrinter;
use serde_json::json;

use super::api::collection;
use super::passes::{Operator, lose, serving, status};
use super::sets::{Around, edit, now_s};

/// The clock skew in these tests, in seconds.
const APART_S: i64 = 1_200;

fn time(at_s: i64) -> Timestamp {
    Timestamp::from_second(at_s).expect("a time")
}

/// Returns the clock of an API server that is `seconds` ahead of the local one.
pub(super) fn clock_ahead(seconds: i64) -> Clock {
    let clock = Clock::default();
    let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&time(now_s() + seconds));
    clock.learn(date.expect("a date").as_bytes(), UnixMs(now_s() * 1_000));
    clock
}

#[tokio::test]
async fn update_does_not_depend_on_the_clock_of_a_node() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    // Pods report a ready time that is in the future.
    around.api.store().clock = now_s() + APART_S;
    edit(
        &around,
        &json!({"spec": {"config": {"election-timeout": "2000"}}}),
    );
    operator.converged().await;
    let store = around.api.store();
    let template = &store.all("statefulsets")["orders"]["spec"]["template"];
    for (name, pod) in store.all("pods") {
        let containers = &pod["spec"]["containers"];
        assert_eq!(
            *containers, template["spec"]["containers"],
            "{name} is outdated"
        );
    }
}

enum Restarts {
    Never,
    BeforeEachPass,
}

/// Returns how many pods an update restarts if the API server dates each pod's last status `age_s`
/// seconds in the past.
async fn pods_updated(restarts: Restarts, age_s: i64) -> usize {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    let before = around.api.store().all("pods");
    let spec = json!({"config": {"election-timeout": "2000"}, "update": {"minReadySeconds": 600}});
    edit(&around, &json!({"spec": spec}));
    let at = |age_s: i64| time(now_s() - age_s).to_string();
    let writers = json!([
        {"manager": "kube-scheduler", "subresource": "status", "time": at(APART_S)},
        {"manager": "kubelet", "subresource": "status", "time": at(age_s)},
        {"manager": "quorate-operator", "time": at(0)},
    ]);
    for _ in 0..40 {
        around.settle();
        let pods = around.api.store().all("pods");
        for (name, mut pod) in pods {
            pod["metadata"]["managedFields"] = writers.clone();
            let path = format!("{}/{name}", collection("pods"));
            around.api.store().put(&path, pod);
        }
        if matches!(restarts, Restarts::BeforeEachPass) {
            operator = Operator::new(&around);
        }
        operator.reconcile().await;
    }
    let mut after = around.api.store().all("pods");
    after.retain(|name, pod| before[name]["metadata"]["uid"] != pod["metadata"]["uid"]);
    after.len()
}

#[tokio::test]
async fn restart_of_the_operator_does_not_restart_the_wait_for_a_ready_pod() {
    assert_eq!(pods_updated(Restarts::BeforeEachPass, 601).await, 3);
    assert_eq!(pods_updated(Restarts::BeforeEachPass, 0).await, 1);
}

#[tokio::test]
async fn slow_clock_of_another_api_server_does_not_shorten_the_wait() {
    assert_eq!(pods_updated(Restarts::Never, APART_S).await, 1);
}

#[tokio::test]
async fn outage_is_measured_by_the_clock_of_the_api_server() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    lose(&around, &[0, 2]);
    operator.passes(10).await;
    // The API server's clock is behind the local one, and by that clock the outage starts now.
    let since = time(now_s() - APART_S).to_string();
    edit(&around, &json!({"status": {"quorum": {"since": since}}}));
    let request = json!({"quorate.dev/recover-quorum": "from=auto,epoch=1"});
    edit(&around, &json!({"metadata": {"annotations": request}}));

    let mut next = Operator::new(&around).by_clock(clock_ahead(-APART_S));
    next.passes(10).await;
    let begun = || status(&around).recovery.is_some() || around.group().recoveries > 0;
    assert!(!begun(), "the outage is seconds old");
    // An operator that uses the local clock sees a long outage, and starts the recovery.
    let mut hasty = Operator::new(&around);
    hasty.pass().await;
    assert!(begun());
}

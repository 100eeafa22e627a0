//! Checks what the operator reports about the archive, and the CronJob that verifies it.

use quorate_api::backup::v1::{Health, State};
use serde_json::{Value, json};

use super::api::make;
use super::passes::{Operator, condition, lose, message, names, serving, status};
use super::sets::{Around, apply_cluster, edit};
use crate::ids::UnixMs;
use crate::platform::kubernetes::events::of_conditions;

const URL: &str = "s3://backups/orders";

fn enable(around: &Around) {
    let backup = json!({"url": URL, "credentials": {"secretName": "s3"}});
    edit(around, &json!({"spec": {"backup": backup}}));
}

fn healthy() -> State {
    State {
        url: URL.to_owned(),
        health: Health::Ok.into(),
        timeline: "one".to_owned(),
        first_revision: 1,
        first_unix_ms: 1_500,
        last_revision: 7,
        last_unix_ms: 9_500,
        base_unix_ms: 1_500,
        ..State::default()
    }
}

fn failing(health: Health, problem: &str) -> State {
    State {
        url: URL.to_owned(),
        health: health.into(),
        problem: problem.to_owned(),
        ..State::default()
    }
}

async fn backed_up(around: &Around, replicas: u32) -> Operator<'_> {
    apply_cluster(around, replicas);
    enable(around);
    around.group().backup = Some(healthy());
    let mut operator = Operator::new(around);
    operator.converged().await;
    operator
}

/// Lets the leader report this state, and returns the reasons of the resulting Warning events.
async fn report(operator: &mut Operator<'_>, around: &Around, state: State) -> Vec<&'static str> {
    let before = status(around);
    around.group().backup = Some(state);
    operator.pass().await;
    let events = of_conditions(&before, &status(around)).into_iter();
    Vec::from_iter(events.filter(|it| it.warning).map(|it| it.reason))
}

fn is(status: &str, reason: &str) -> (String, String) {
    (status.to_owned(), reason.to_owned())
}

fn pod_uids(around: &Around) -> Vec<Value> {
    let pods = around.api.store().all("pods").into_values();
    Vec::from_iter(pods.map(|pod| pod["metadata"]["uid"].clone()))
}

#[tokio::test]
async fn h80_ready_condition_waits_only_for_the_first_full_backup() {
    let around = Around::new().await;
    let mut operator = serving(&around, 3).await;
    assert_eq!(
        condition(&around, "BackupReady"),
        is("True", "NotConfigured")
    );
    enable(&around);
    operator.passes(80).await;
    let no_base = failing(Health::NoBase, "");
    assert_eq!(report(&mut operator, &around, no_base).await, [""; 0]);
    assert_eq!(condition(&around, "Ready"), is("False", "BackupPending"));
    assert_eq!(condition(&around, "Available").0, "True");
    report(&mut operator, &around, healthy()).await;
    assert_eq!(condition(&around, "Ready").0, "True");
    let backup = status(&around).backup.expect("a status");
    let window = (backup.first_time, backup.last_time);
    assert_eq!(window, (Some(UnixMs(2_000)), Some(UnixMs(9_000))));

    let denied = failing(Health::Denied, "403 Forbidden");
    assert_eq!(
        report(&mut operator, &around, denied).await,
        ["BackupFailed"]
    );
    assert_eq!(condition(&around, "BackupReady"), is("False", "Denied"));
    assert!(message(&around, "BackupReady").contains("403 Forbidden"));
    assert!(message(&around, "BackupReady").contains("Secret s3"));
    assert_eq!(condition(&around, "Ready").0, "True");
    assert_eq!(status(&around).backup.expect("kept").last_revision, Some(7));
    let before = around.group().voters();
    lose(&around, &[2]);
    edit(
        &around,
        &json!({"spec": {"config": {"election-timeout": "2000"}}}),
    );
    operator.converged().await;
    assert_ne!(around.group().voters(), before);
    assert_eq!(condition(&around, "Ready").0, "True");
}

#[tokio::test]
async fn h81_elections_and_client_writes_do_not_rewrite_the_backup_status() {
    let around = Around::new().await;
    let mut operator = backed_up(&around, 3).await;
    let busy = State {
        last_revision: 8,
        last_unix_ms: 14_000,
        ..healthy()
    };
    for state in [failing(Health::Unspecified, ""), busy] {
        around.group().backup = Some(state);
        operator.rests(3).await;
        assert_eq!(condition(&around, "BackupReady"), is("True", "Ready"));
    }
    let long_ago = json!({"backup": {"updateTime": "2000-01-01T00:00:00Z"}});
    edit(&around, &json!({"status": long_ago}));
    operator.pass().await;
    assert_eq!(
        status(&around).backup.expect("a status").last_revision,
        Some(8)
    );
}

#[tokio::test]
async fn backup_gap_is_reported_once_and_stays_in_status_after_leader_change() {
    let around = Around::new().await;
    let mut operator = backed_up(&around, 1).await;
    let next = || State {
        timeline: "two".to_owned(),
        ..healthy()
    };
    let gap = State {
        gap: "the bucket was down for too long".to_owned(),
        ..next()
    };
    assert_eq!(report(&mut operator, &around, gap).await, ["BackupGap"]);
    assert_eq!(report(&mut operator, &around, next()).await, [""; 0]);
    assert!(status(&around).backup.expect("a status").gap.is_some());
}

#[tokio::test]
async fn full_backup_at_a_previous_url_does_not_count_for_the_new_url() {
    let around = Around::new().await;
    let mut operator = backed_up(&around, 1).await;
    edit(
        &around,
        &json!({"spec": {"backup": {"url": "s3://other/orders"}}}),
    );
    operator.passes(40).await;
    assert_eq!(condition(&around, "Ready"), is("False", "BackupPending"));
    assert_eq!(status(&around).backup.expect("a status").timeline, None);
}

#[tokio::test]
async fn failed_backup_verification_is_reported_until_one_succeeds() {
    let around = Around::new().await;
    let mut operator = backed_up(&around, 1).await;
    let cron_job = around.api.store().all("cronjobs")["orders-verify"].clone();
    let labels = &cron_job["spec"]["jobTemplate"]["spec"]["template"]["metadata"]["labels"];
    let ended = json!({"terminated": {"exitCode": 1, "message": "log/7 is damaged\n"}});
    let container = json!({"name": "verify", "image": "i", "imageID": "i", "ready": false,
        "restartCount": 0, "state": ended});
    let pod = json!({"metadata": {"name": "orders-verify-1", "labels": labels},
        "status": {"containerStatuses": [container]}});
    for (runs, reason) in [
        (
            json!({"lastScheduleTime": "2026-01-01T03:17:00Z", "active": [{}]}),
            "Ready",
        ),
        (json!({"active": []}), "VerifyFailed"),
        (
            json!({"lastScheduleTime": "2026-01-02T03:17:00Z", "active": [{}]}),
            "VerifyFailed",
        ),
        (
            json!({"lastSuccessfulTime": "2026-01-02T03:18:00Z", "active": []}),
            "Ready",
        ),
    ] {
        let change = json!({"status": runs});
        around
            .api
            .store()
            .edit("cronjobs", "orders-verify", &change);
        // Skip the simulated controllers, which cannot handle a pod that is not a member's.
        make(&mut around.api.store(), "pods", pod.clone());
        operator.reconcile().await;
        let mut store = around.api.store();
        store
            .objects
            .retain(|path, _| !path.ends_with("/orders-verify-1"));
        drop(store);
        assert_eq!(condition(&around, "BackupReady").1, reason, "{runs}");
        let quotes_it = message(&around, "BackupReady").contains("log/7 is damaged");
        assert_eq!(quotes_it, reason == "VerifyFailed");
        assert_eq!(condition(&around, "Ready").0, "True");
    }
}

#[tokio::test]
async fn backup_verification_is_suspended_until_the_first_full_backup() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    enable(&around);
    let started = State {
        timeline: "one".to_owned(),
        ..failing(Health::NoBase, "")
    };
    for (state, suspend) in [(started, true), (healthy(), false)] {
        around.group().backup = Some(state);
        operator.passes(40).await;
        let cron_jobs = around.api.store().all("cronjobs");
        assert_eq!(cron_jobs["orders-verify"]["spec"]["suspend"], suspend);
    }
}

#[tokio::test]
async fn cron_job_follows_the_spec_and_restarts_no_member() {
    let around = Around::new().await;
    let mut operator = backed_up(&around, 1).await;
    let pods = pod_uids(&around);
    for (schedule, expected) in [("", 0), ("@hourly", 1)] {
        edit(
            &around,
            &json!({"spec": {"backup": {"verifySchedule": schedule}}}),
        );
        operator.converged().await;
        assert_eq!(names(&around, "cronjobs").len(), expected);
        assert_eq!(names(&around, "networkpolicies").len(), 1 + expected);
        assert_eq!(pod_uids(&around), pods);
    }
    // An operator that starts after the change finds the CronJob through the status.
    edit(&around, &json!({"spec": {"backup": null}}));
    Operator::new(&around).converged().await;
    assert!(names(&around, "cronjobs").is_empty());
    assert_eq!(status(&around).backup, None);
}

#[tokio::test]
async fn h82_cluster_without_backup_needs_no_permission_for_cron_jobs() {
    let around = Around::new().await;
    let mut operator = serving(&around, 1).await;
    let pods = pod_uids(&around);
    let stored = json!({"onDelete": false, "retention": {"count": 7}, "suspend": false});
    edit(&around, &json!({"spec": {"backup": stored}}));
    operator.converged().await;
    assert_eq!(pod_uids(&around), pods);
    let calls = around.api.store().calls.clone();
    assert!(calls.iter().all(|(_, resource)| resource != "cronjobs"));
}

#[tokio::test]
async fn h82_rejected_or_unreadable_cron_job_delays_no_update() {
    let around = Around::new().await;
    let mut operator = backed_up(&around, 1).await;
    for (tag, blind) in [("rejected", None), ("unreadable", Some("cronjobs"))] {
        let pods = pod_uids(&around);
        around.api.store().refused = Some("cronjobs");
        around.api.store().blind = blind;
        edit(&around, &json!({"spec": {"image": {"tag": tag}}}));
        for _ in 0..40 {
            operator.try_pass().await;
        }
        assert_ne!(pod_uids(&around), pods, "{tag}");
        assert_eq!(status(&around).operation, None, "{tag}");
    }
}

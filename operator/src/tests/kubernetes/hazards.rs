//! Tests of the Kubernetes-specific hazards in the fault matrix, each triggered by its own fault.

use std::collections::BTreeMap;

use crate::ids::{MemberId, Slot};
use crate::plan::{Plan, Step};
use crate::platform::kubernetes::{Error, Kubernetes};
use crate::reconcile::Platform as _;
use crate::tests::settings::member_settings;
use serde_json::{Value, json};

use super::api::collection;
use super::passes::{Operator, Seen, condition, decide, delete, names, replicas, serving, status};
use super::sets::{Around, apply_cluster, edit};

fn late(around: &Around) -> Kubernetes {
    Kubernetes::new(around.api.client(), "data", "orders", None, member_settings)
}

/// Runs passes until the next step is `step`. Returns a second operator that has planned it.
async fn until(around: &Around, step: &str) -> (Kubernetes, Seen, Plan) {
    let mut operator = Operator::new(around);
    for _ in 0..200 {
        around.settle();
        let mut other = late(around);
        let (seen, decided) = decide(&mut other).await.expect("there");
        if decided
            .step
            .as_ref()
            .is_some_and(|next| next.name() == step)
        {
            return (other, seen, decided);
        }
        operator.pass().await;
    }
    panic!("no step {step} within 200 passes");
}

fn uids(around: &Around, resource: &str) -> BTreeMap<String, Value> {
    let objects = around.api.store().all(resource).into_iter();
    objects
        .map(|(name, object)| (name, object["metadata"]["uid"].clone()))
        .collect()
}

fn change(around: &Around, resource: &str, name: &str, change: &Value) {
    let mut store = around.api.store();
    let path = format!("{}/{name}", collection(resource));
    let mut object = store.objects[&path].clone();
    super::api::merge(&mut object, change);
    store.put(&path, object);
}

fn has_reason(around: &Around, reason: &str) -> bool {
    let conditions = status(around).conditions;
    conditions
        .iter()
        .any(|condition| condition.reason == reason)
}

async fn grown(size: u32) -> Around {
    let around = Around::new().await;
    serving(&around, size).await;
    around
}

#[tokio::test]
async fn lost_cluster_status_is_rebuilt_from_pvc_annotations() {
    let mut found = 0;
    let moments = Vec::from_iter((0..24).step_by(quorate_support::effort::choose(6, 1)));
    for &passes in &moments {
        let around = Around::new().await;
        apply_cluster(&around, 2);
        let mut operator = Operator::new(&around);
        operator.passes(passes).await;
        let uuid = around.group().uuid.clone();
        let before = (uuid, around.group().voters());
        change(&around, "kvclusters", "orders", &json!({"status": null}));
        let mut operator = Operator::new(&around);
        operator.passes(80).await;
        let why = format!("after pass {passes}: {:#?}", status(&around).conditions);
        let is_bootstrapped = !before.0.is_empty();
        if is_bootstrapped {
            found += 1;
            assert_eq!(around.group().uuid, before.0, "{why}");
            let kept = around.group().voters();
            assert!(before.1.iter().all(|id| kept.contains(id)), "{why}");
        }
        // If the status is lost during bootstrap, the operator may stop with `BootstrapLost`,
        // because it cannot rule out that the first member has already acknowledged writes.
        let is_stopped = !is_bootstrapped && has_reason(&around, "BootstrapLost");
        assert!(is_stopped || around.group().voters().len() == 2, "{why}");
    }
    let all = moments.len();
    assert!(
        (all / 4..all).contains(&found),
        "{found} of {all} were bootstrapped"
    );
}

#[tokio::test]
async fn membership_change_applied_twice_succeeds() {
    for (from, to, step) in [
        (1, 1, "bootstrap"),
        (1, 2, "member-add"),
        (1, 2, "join"),
        (1, 2, "promote"),
        (2, 1, "member-remove"),
    ] {
        let around = match step {
            "bootstrap" => {
                let around = Around::new().await;
                apply_cluster(&around, from);
                around
            }
            _ => grown(from).await,
        };
        edit(&around, &replicas(to));
        let (mut other, mut seen, decided) = until(&around, step).await;
        let step = decided.step.expect("a step");
        for time in ["first", "second"] {
            let outcome = other.apply(&mut seen, &step).await;
            assert!(
                outcome.is_ok(),
                "{} the {time} time: {outcome:?}",
                step.name()
            );
        }
        Operator::new(&around).converged().await;
        let voters = u32::try_from(around.group().voters().len()).expect("small");
        assert_eq!(voters, to, "after {}", step.name());
    }
}

#[tokio::test]
async fn step_planned_on_stale_state_by_a_second_operator_is_rejected() {
    for (to, step) in [(1, "latch"), (3, "write-intent"), (3, "set-slots")] {
        let around = match step {
            "latch" => {
                let around = Around::new().await;
                apply_cluster(&around, 1);
                around
            }
            _ => grown(1).await,
        };
        edit(&around, &replicas(to));
        let (mut late, mut seen, decided) = until(&around, step).await;
        Operator::new(&around).converged().await;
        let before = around.api.store().objects.clone();
        let outcome = late.apply(&mut seen, &decided.step.expect("a step")).await;
        let after = around.api.store().objects.clone();
        assert_eq!(after, before, "H51: a late {step} changed something");
        assert!(outcome.is_err(), "H51: a late {step} was taken for done");
    }
}

#[tokio::test]
async fn member_of_an_unschedulable_pod_is_never_promoted() {
    let around = grown(1).await;
    around.group().unscheduled.extend([1, 2]);
    edit(&around, &replicas(3));
    let mut operator = Operator::new(&around);
    for _ in 0..60 {
        operator.pass().await;
        let group = around.group();
        assert_eq!(group.voters().len(), 1, "H9");
        assert!(group.has_quorum(), "H9: writes stop");
    }
    assert_eq!(around.group().hasty, 0, "a promotion was asked for");
    around.group().unscheduled.clear();
    operator.converged().await;
    assert_eq!(around.group().voters().len(), 3);
}

#[tokio::test]
async fn spec_changed_at_any_moment_converges_to_the_last_one() {
    for (from, other) in [(1, 3), (3, 2)] {
        for passes in (1..20).step_by(quorate_support::effort::choose(6, 2)) {
            let around = grown(from).await;
            let mut operator = Operator::new(&around);
            edit(&around, &replicas(other));
            for _ in 0..passes {
                operator.pass().await;
            }
            edit(&around, &replicas(from));
            operator.converged().await;
            let size = usize::try_from(from).expect("small");
            let what = format!("{from}, {other} for {passes} passes, {from}");
            assert_eq!(around.group().voters().len(), size, "{what}");
            assert_eq!(names(&around, "pods").len(), size, "{what}");
            assert_eq!(
                names(&around, "persistentvolumeclaims").len(),
                size,
                "{what}"
            );
        }
    }
}

#[tokio::test]
async fn scale_down_deletes_the_pvc_only_after_its_pod() {
    let around = grown(3).await;
    around.group().linger = 4;
    edit(&around, &replicas(1));
    let mut operator = Operator::new(&around);
    for _ in 0..120 {
        operator.pass().await;
        let store = around.api.store();
        let pods = store.all("pods");
        for (name, claim) in store.all("persistentvolumeclaims") {
            let pod = name.strip_prefix("data-").expect("a claim of ours");
            let goes = !claim["metadata"]["deletionTimestamp"].is_null();
            assert!(
                !goes || !pods.contains_key(pod),
                "H30: {pod} still runs on {name}"
            );
        }
    }
    assert_eq!(names(&around, "persistentvolumeclaims"), ["data-orders-0"]);
}

#[tokio::test]
async fn deleted_pods_leave_the_membership_unchanged() {
    let around = grown(3).await;
    let before = (
        around.group().config_index,
        uids(&around, "persistentvolumeclaims"),
    );
    let mut operator = Operator::new(&around);
    for pod in ["orders-0", "orders-1", "orders-2"] {
        {
            let mut store = around.api.store();
            let path = format!("{}/{pod}", collection("pods"));
            // Remove the pod immediately, as after a drain, so that a pass finds it missing.
            store.objects.remove(&path);
        }
        let (_, decided) = decide(&mut late(&around)).await.expect("there");
        assert_eq!(
            decided.step, None,
            "H31: {pod} is gone and something is done"
        );
        operator.converged().await;
    }
    let after = (
        around.group().config_index,
        uids(&around, "persistentvolumeclaims"),
    );
    assert_eq!(after, before, "H31: the membership followed the pods");
}

#[tokio::test]
async fn late_deletion_does_not_touch_the_next_cluster_of_that_name() {
    for step in ["delete-slots", "delete-volume"] {
        let around = grown(1).await;
        edit(
            &around,
            &json!({"spec": {"storage": {"whenDeleted": "Delete"}}}),
        );
        Operator::new(&around).converged().await;
        delete(&around);
        let (mut other, mut seen, decided) = until(&around, step).await;
        Operator::new(&around).converged().await;
        around.settle();
        assert_eq!(names(&around, "kvclusters"), Vec::<String>::new());
        apply_cluster(&around, 1);
        // This is a new cluster, so reset the model members too.
        around.forget_group();
        Operator::new(&around).converged().await;
        let before = around.api.store().objects.clone();
        let outcome = other.apply(&mut seen, &decided.step.expect("a step")).await;
        assert!(outcome.is_ok(), "{step}: {outcome:?}");
        assert_eq!(
            around.api.store().objects,
            before,
            "H32: {step} hit a successor"
        );
    }
}

#[tokio::test]
async fn deleting_an_unready_pod_is_rejected_if_it_has_become_ready() {
    for becomes_ready in [true, false] {
        let around = grown(3).await;
        let set_ready = |status| {
            let ready = json!({"status": {"conditions": [{"type": "Ready", "status": status}]}});
            change(&around, "pods", "orders-1", &ready);
        };
        set_ready("False");
        let mut operator = late(&around);
        let (mut seen, _) = decide(&mut operator).await.expect("there");
        let slot = Slot(1);
        let asking = None;
        let lives = &seen.observed.slots.known().expect("pods").lives;
        let uid = lives[&slot].uid.clone();
        if becomes_ready {
            set_ready("True");
        }
        let step = Step::StopSlot { slot, uid, asking };
        let outcome = operator.apply(&mut seen, &step).await;
        assert_eq!(matches!(outcome, Err(Error::Conflict(_))), becomes_ready);
        let pod = &around.api.store().all("pods")["orders-1"];
        assert_eq!(
            pod["metadata"]["deletionTimestamp"].is_null(),
            becomes_ready
        );
    }
}

#[tokio::test]
async fn new_operator_version_restarts_no_cluster() {
    let around = grown(3).await;
    let older = json!({
        "metadata": {"annotations": {"quorate.dev/rendered": "an older operator"}},
        "spec": {"template": {"metadata": {"labels": {"older": "yes"}}}},
    });
    change(&around, "statefulsets", "orders", &older);
    // Recreate the pods from the older template.
    let pods = format!("{}/", collection("pods"));
    around
        .api
        .store()
        .objects
        .retain(|path, _| !path.starts_with(&pods));
    (0..3).for_each(|_| around.settle());
    let before = uids(&around, "pods");
    let mut operator = Operator::new(&around);
    operator.converged().await;
    assert_eq!(uids(&around, "pods"), before, "H42: pods began anew");
    let set = around.api.store().all("statefulsets")["orders"].clone();
    assert_eq!(
        set["spec"]["template"]["metadata"]["labels"]["older"],
        "yes"
    );
    edit(
        &around,
        &json!({"spec": {"update": {"adoptOperatorChanges": true}}}),
    );
    operator.converged().await;
    assert_ne!(uids(&around, "pods"), before, "asked for, and not adopted");
    // The older template is kept, so that this update can be rolled back like any other.
    let set = around.api.store().all("statefulsets")["orders"].clone();
    let previous = set["metadata"]["annotations"]["quorate.dev/previous-template"].as_str();
    let previous: Value = serde_json::from_str(previous.unwrap()).unwrap();
    assert_eq!(previous["template"]["metadata"]["labels"]["older"], "yes");
}

#[tokio::test]
async fn failed_read_changes_nothing_and_makes_conditions_unknown() {
    for resource in [
        "statefulsets",
        "pods",
        "persistentvolumeclaims",
        "services",
        "configmaps",
        "poddisruptionbudgets",
    ] {
        let around = grown(3).await;
        let world = |around: &Around| {
            let mut objects = around.api.store().objects.clone();
            objects.retain(|path, _| !path.contains("/kvclusters/"));
            (objects, around.group().config_index)
        };
        let before = world(&around);
        around.api.store().blind = Some(resource);
        let mut operator = Operator::new(&around);
        operator.passes(10).await;
        assert_eq!(world(&around), before, "H50: {resource} could not be read");
        // Conditions that depend on the failed reads must become `Unknown`.
        let rests: &[&str] = match resource {
            "persistentvolumeclaims" => &["StorageReady"],
            "statefulsets" | "pods" => &["QuorumHealthy", "Ready", "Available"],
            _ => &[],
        };
        for type_ in rests {
            let (value, reason) = condition(&around, type_);
            assert_eq!(
                value, "Unknown",
                "H56: {type_} without {resource}: {reason}"
            );
        }
        around.api.store().blind = None;
        operator.converged().await;
        assert_eq!(
            condition(&around, "Available").0,
            "True",
            "after {resource}"
        );
    }
}

#[tokio::test]
async fn unresponsive_nodes_delay_a_reconcile_only_briefly() {
    let around = grown(3).await;
    let before = around.group().config_index;
    around.group().deaf.extend([0, 1, 2]);
    let mut operator = Operator::new(&around);
    for _ in 0..3 {
        // 10 s is longer than the timeout of an identity call, and shorter than that of a pass.
        let pass = tokio::time::timeout(std::time::Duration::from_secs(10), operator.pass());
        assert!(pass.await.is_ok(), "H54: a pass of more than 10 s");
    }
    assert_ne!(condition(&around, "QuorumHealthy").0, "False");
    assert_ne!(condition(&around, "Ready").0, "True");
    around.group().deaf.clear();
    operator.converged().await;
    assert_eq!(
        around.group().config_index,
        before,
        "H8: silence was taken for absence"
    );
}

#[tokio::test]
async fn undecodable_kvcluster_is_marked_invalid_and_blocks_no_other_cluster() {
    let around = Around::new().await;
    apply_cluster(&around, 1);
    let broken = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "KvCluster",
        "metadata": {"name": "broken", "namespace": "data"}, "spec": {"replicas": "many"}});
    super::api::make(&mut around.api.store(), "kvclusters", broken);
    // The pass of the broken cluster fails, and its status reports why.
    let platform = Kubernetes::new(around.api.client(), "data", "broken", None, member_settings);
    let Err(Error::Unreadable(why)) = platform.read().await else {
        panic!("it was read");
    };
    let reported = platform
        .report_unreadable(&why, "2026-01-01T00:00:00Z")
        .await;
    assert!(reported.is_ok(), "{reported:?}");
    let object = around.api.store().all("kvclusters")["broken"].clone();
    assert_eq!(object["status"]["conditions"][0]["type"], "Ready");
    assert_eq!(object["status"]["conditions"][0]["reason"], "InvalidSpec");
    Operator::new(&around).converged().await;
    assert_eq!(around.group().voters().len(), 1);
}

#[tokio::test]
async fn order_of_members_in_a_membership_response_does_not_matter() {
    let around = grown(3).await;
    let mut operator = Operator::new(&around);
    let seen = |around: &Around| {
        let rows = status(around).members.into_iter();
        let rows: Vec<_> = rows
            .map(|row| (row.ordinal, row.member_id, row.role))
            .collect();
        (rows, around.api.store().writes, around.group().config_index)
    };
    let before = seen(&around);
    let in_slots = {
        let group = around.group();
        let mut slots: Vec<_> = group
            .members
            .iter()
            .map(|(id, (slot, _))| (*slot, *id))
            .collect();
        slots.sort_unstable();
        slots
    };
    let shown: Vec<_> = before.0.iter().filter_map(|row| row.1).collect();
    let wanted: Vec<_> = in_slots.iter().map(|(_, id)| MemberId(*id)).collect();
    assert_eq!(shown, wanted, "H57: rows of other members");
    around.group().reversed = true;
    operator.passes(5).await;
    assert_eq!(seen(&around), before, "H57: the order of a list decides");
}

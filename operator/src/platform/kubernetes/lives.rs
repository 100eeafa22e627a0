//! Converts live pods into the planner's view of them. Pure.
//!
//! Kubernetes restarts pods automatically, so none is ever `Dead` here. Assumes that the pods and
//! PVCs were read in the same pass.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::{Container, PersistentVolumeClaim, Pod, PodCondition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;

use super::claims::is_bound;
use super::containers;
use super::names::{ANNOTATION_WITHDRAWN_AT, LABEL_EPOCH, LABEL_ROLE, PORT_CLIENT};
use crate::crd::MEMBER_CONTAINER;
use crate::ids::{SlotUid, UnixMs, VolumeUid};
use crate::observed::{InstanceView, LifeState, Pending, Role};
use crate::quantity;

/// The pod label that identifies the StatefulSet revision that the pod was created from.
const REVISION: &str = "controller-revision-hash";
/// A terminating pod is reported as stuck this many seconds after its grace period has ended.
const STUCK_S: i64 = 30;
/// A member has exited this many seconds after its pod was deleted. It needs at most 20 seconds
/// after the `preStop` hook.
const EXITED_S: i64 = 30;

/// Returns the planner's view of a pod. `claim` is the current PVC for its ordinal. `revision` is
/// the StatefulSet's latest revision, if its controller has observed the latest spec.
pub(super) fn view(
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    revision: Option<&str>,
    now: UnixMs,
) -> InstanceView {
    let labels = pod.metadata.labels.as_ref();
    let label = |key: &str| labels.and_then(|labels| labels.get(key));
    let (state, trouble) = state(pod, claim, now);
    let status = pod.status.as_ref();
    let ready = condition(pod, "Ready").filter(|(holds, _)| *holds && state == LifeState::Running);
    let ip = status.and_then(|status| status.pod_ip.as_ref());
    let epoch = epoch(pod);
    let is_withdrawn = epoch.is_some() && label(LABEL_EPOCH).is_none();
    InstanceView {
        uid: SlotUid(pod.metadata.uid.clone().unwrap_or_default()),
        began: pod.metadata.creation_timestamp.as_ref().map(UnixMs::from),
        ready: ready.is_some(),
        ready_since: ready.and_then(|(_, since)| since),
        outdated: revision.is_some_and(|newest| label(REVISION).is_some_and(|its| its != newest)),
        epoch,
        volume: volume(pod, claim),
        label: pod.metadata.name.clone().unwrap_or_default(),
        endpoint: ip
            .and_then(|ip| Some(SocketAddr::new(ip.parse().ok()?, PORT_CLIENT).to_string())),
        role_label: label(LABEL_ROLE).and_then(|role| match role.as_str() {
            "voter" => Some(Role::Voter),
            "learner" => Some(Role::Learner),
            _ => None,
        }),
        has_labels: true,
        withdrawn: is_withdrawn.then(|| withdrawn_at(pod).unwrap_or(UnixMs(0))),
        labelled: true,
        trouble,
        host: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        zone: None,
        memory_limit_bytes: memory_limit_bytes(pod),
        is_overdue: is_overdue(pod, now),
        orphan: !is_owned(pod),
        state,
    }
}

fn member(pod: &Pod) -> Option<&Container> {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers.find(|container| container.name == MEMBER_CONTAINER)
}

fn memory_limit_bytes(pod: &Pod) -> Option<u64> {
    let limits = member(pod)?.resources.as_ref()?.limits.as_ref()?;
    quantity::bytes(&limits.get("memory")?.0)
}

/// Returns the epoch that the pod's member was started with.
fn epoch(pod: &Pod) -> Option<u64> {
    let mut arguments = member(pod)?.args.iter().flatten();
    arguments.find_map(|argument| argument.strip_prefix("--epoch=")?.parse().ok())
}

fn withdrawn_at(pod: &Pod) -> Option<UnixMs> {
    let text = pod.annotations().get(ANNOTATION_WITHDRAWN_AT)?;
    Some(UnixMs::from(Time(text.parse().ok()?)))
}

/// Returns whether the pod's spec refers to this PVC.
pub(super) fn holds(pod: &Pod, claim: &str) -> bool {
    let volumes = pod
        .spec
        .iter()
        .flat_map(|spec| spec.volumes.iter().flatten());
    let mut claims = volumes.filter_map(|volume| volume.persistent_volume_claim.as_ref());
    claims.any(|source| source.claim_name == claim)
}

pub(super) fn is_ready(pod: &Pod) -> bool {
    condition(pod, "Ready").is_some_and(|(holds, _)| holds)
}

/// Returns whether a controller owns the pod, even one that is terminating.
fn is_owned(pod: &Pod) -> bool {
    let mut owners = pod.metadata.owner_references.iter().flatten();
    owners.any(|owner| owner.controller == Some(true))
}

/// Returns whether a condition of the pod is true, and its last transition time.
fn condition(pod: &Pod, type_: &str) -> Option<(bool, Option<UnixMs>)> {
    let condition = find_condition(pod, type_)?;
    let since = condition.last_transition_time.as_ref().map(UnixMs::from);
    Some((condition.status == "True", since))
}

fn find_condition<'a>(pod: &'a Pod, type_: &str) -> Option<&'a PodCondition> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.type_ == type_)
}

/// Returns the UID of the PVC that the pod uses. The pod refers to it by name, and a PVC in use
/// cannot be deleted. After a forced deletion, however, the name may belong to a newer PVC that the
/// pod does not use.
fn volume(pod: &Pod, claim: Option<&PersistentVolumeClaim>) -> Option<VolumeUid> {
    // The PVC is in use from the moment that the pod is scheduled.
    let (scheduled, since) = condition(pod, "PodScheduled")?;
    if !scheduled {
        return None;
    }
    let claim = &claim?.metadata;
    let created = claim.creation_timestamp.as_ref().map(UnixMs::from);
    let uid = claim.uid.clone()?;
    let is_older = since.zip(created).is_some_and(|(since, made)| since < made);
    if is_older {
        return Some(VolumeUid(format!("the one before {uid}")));
    }
    Some(VolumeUid(uid))
}

fn state(
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    now: UnixMs,
) -> (LifeState, Option<String>) {
    if let Some(deleted) = &pod.metadata.deletion_timestamp {
        return (LifeState::Stopping, stuck(pod, deleted, now));
    }
    let status = pod.status.as_ref();
    let phase = status
        .and_then(|status| status.phase.as_deref())
        .unwrap_or("");
    // The pod has terminated, such as after a kubelet eviction, and the StatefulSet replaces it.
    if matches!(phase, "Failed" | "Succeeded") {
        let message = status.and_then(|status| status.message.clone());
        return (LifeState::Stopping, message);
    }
    if !condition(pod, "PodScheduled").is_some_and(|(scheduled, _)| scheduled) {
        return unscheduled(pod, claim);
    }
    containers::state(pod)
}

fn unscheduled(pod: &Pod, claim: Option<&PersistentVolumeClaim>) -> (LifeState, Option<String>) {
    let Some(why) =
        find_condition(pod, "PodScheduled").and_then(|condition| condition.message.clone())
    else {
        return (LifeState::Starting, None);
    };
    let (pending, trouble) = match claim {
        None => (Pending::VolumeMissing, why),
        // The scheduler checked before the PVC was recreated. It may not retry for five minutes, so
        // the pod is treated like one that has no PVC.
        Some(claim) if is_bound(claim) && is_about_a_missing_claim(&why) => {
            (Pending::VolumeMissing, why)
        }
        // With `WaitForFirstConsumer`, an unbound PVC may not be the cause, so check the message.
        Some(claim) if !is_bound(claim) && is_about_volumes(&why) => {
            (Pending::VolumeUnbound, unbound(claim, &why))
        }
        Some(_) => {
            let advice =
                "Free up resources, add nodes, or relax spec.resources and spec.scheduling.";
            let trouble = format!(
                "it cannot be scheduled: {}. {advice}",
                why.trim_end_matches('.')
            );
            (Pending::Unschedulable, trouble)
        }
    };
    (LifeState::Pending(pending), Some(trouble))
}

/// Returns whether the scheduler's message mentions a PVC, a volume or a StorageClass.
fn is_about_volumes(why: &str) -> bool {
    let why = why.to_lowercase();
    ["persistentvolume", "persistent volume", "storageclass"]
        .iter()
        .any(|word| why.contains(word))
}

fn is_about_a_missing_claim(why: &str) -> bool {
    why.split("persistentvolumeclaim \"").skip(1).any(|rest| {
        let verdict = rest.split_once("\" ").map_or("", |(_, verdict)| verdict);
        verdict.starts_with("not found") || verdict.starts_with("is being deleted")
    })
}

fn unbound(claim: &PersistentVolumeClaim, why: &str) -> String {
    let name = claim.metadata.name.clone().unwrap_or_default();
    let class = claim.spec.as_ref();
    let class = class.and_then(|spec| spec.storage_class_name.clone());
    let class = match class.filter(|class| !class.is_empty()) {
        Some(class) => format!("of StorageClass {class}"),
        None => "without a StorageClass (is there a default one?)".to_owned(),
    };
    format!(
        "its PVC {name} {class} is not bound: {}. Run `kubectl describe pvc {name}` for the \
         cause; usually the StorageClass does not exist or has no capacity.",
        why.trim_end_matches('.')
    )
}

fn is_overdue(pod: &Pod, now: UnixMs) -> bool {
    let metadata = &pod.metadata;
    let grace_s = metadata.deletion_grace_period_seconds;
    let exit_s = EXITED_S.saturating_sub(grace_s.unwrap_or(0));
    let has_passed =
        |grace_end: &Time| now >= UnixMs::from(grace_end).plus(exit_s.saturating_mul(1_000));

    // A pod without a grace period waits for a finalizer, and not for its node.
    grace_s != Some(0) && metadata.deletion_timestamp.as_ref().is_some_and(has_passed)
}

fn stuck(pod: &Pod, deleted: &Time, now: UnixMs) -> Option<String> {
    // `deletionTimestamp` is the end of the grace period, not the time of the request.
    let late = now >= UnixMs::from(deleted).plus(STUCK_S * 1_000);
    let host = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    late.then(|| {
        format!(
            "it is stuck terminating. If node {} is permanently down, delete its Node or taint \
             it node.kubernetes.io/out-of-service. If the pod is still a member, you can also \
             replace it.",
            host.unwrap_or_default()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const NOW: UnixMs = UnixMs(1_800_000_000_000);

    fn pod(status: &Value) -> Pod {
        let meta = json!({"name": "orders-1", "uid": "p1",
            "creationTimestamp": "2026-01-01T00:00:20Z", "labels": {"quorate.dev/role": "voter", "controller-revision-hash": "r1"}});
        let body = json!({"metadata": meta, "spec": {"containers": []}, "status": status});
        serde_json::from_value(body).unwrap()
    }

    fn claim(created: &str) -> PersistentVolumeClaim {
        let meta = json!({"name": "data-orders-1", "uid": "c1", "creationTimestamp": created});
        serde_json::from_value(json!({"metadata": meta})).unwrap()
    }

    fn container(state: &Value, restarts: i32, last: &Value) -> Value {
        json!({
            "phase": "Running",
            "podIP": "10.0.0.7",
            "conditions": [
                {"type": "PodScheduled", "status": "True",
                 "lastTransitionTime": "2026-01-01T00:00:10Z"},
                {"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:20Z"},
            ],
            "containerStatuses": [{
                "name": "quorate", "image": "i", "imageID": "", "ready": true,
                "restartCount": restarts, "state": state, "lastState": last,
            }],
        })
    }

    fn of(status: &Value) -> InstanceView {
        view(
            &pod(status),
            Some(&claim("2026-01-01T00:00:10Z")),
            Some("r1"),
            NOW,
        )
    }

    #[test]
    fn running_pod_is_reported_with_its_pvc_and_template_revision() {
        let running = json!({"running": {}});
        let seen = of(&container(&running, 0, &json!({})));
        assert_eq!(
            (seen.state, seen.ready, seen.outdated),
            (LifeState::Running, true, false)
        );
        assert_eq!(seen.volume, Some(VolumeUid::from("c1")));
        // `began` is the pod's start time, not its container's, as only a new pod remounts a
        // volume.
        assert_eq!(seen.began, Some(UnixMs(1_767_225_620_000)));
        assert_eq!(seen.role_label, Some(Role::Voter));
        assert_eq!(seen.endpoint.as_deref(), Some("10.0.0.7:2379"));
        let status = container(&running, 0, &json!({}));
        let outdated = view(&pod(&status), None, Some("r2"), NOW);
        assert!(outdated.outdated);
        assert!(!view(&pod(&status), None, None, NOW).outdated);
    }

    #[test]
    fn pod_is_overdue_half_a_minute_after_its_deletion() {
        let mut pod = pod(&json!({}));
        assert!(!is_overdue(&pod, NOW));

        pod.metadata.deletion_grace_period_seconds = Some(60);
        pod.metadata.deletion_timestamp = Some(NOW.plus(60_000).into());
        assert!(!is_overdue(&pod, NOW.plus(29_000)));
        assert!(is_overdue(&pod, NOW.plus(30_000)));

        pod.metadata.deletion_grace_period_seconds = Some(0);
        assert!(!is_overdue(&pod, NOW.plus(600_000)));
    }

    #[test]
    fn pod_older_than_its_pvc_is_not_treated_as_using_that_pvc() {
        let status = container(&json!({"running": {}}), 0, &json!({}));
        let seen = view(
            &pod(&status),
            Some(&claim("2026-01-01T00:00:11Z")),
            None,
            NOW,
        );
        assert_ne!(seen.volume, Some(VolumeUid::from("c1")));
        assert!(seen.volume.is_some());
    }

    #[test]
    fn pending_pod_reasons_are_distinguished() {
        let unscheduled = json!({"phase": "Pending", "conditions": [{"type": "PodScheduled",
            "status": "False", "message": "0/1 nodes are available"}]});
        let seen = of(&unscheduled);
        assert_eq!(seen.state, LifeState::Pending(Pending::Unschedulable));
        let trouble = seen.trouble.unwrap();
        assert!(trouble.starts_with("it cannot be scheduled: 0/1 nodes are available. Free"));
        assert_eq!(seen.volume, None);
        let without = view(&pod(&unscheduled), None, None, NOW);
        assert_eq!(without.state, LifeState::Pending(Pending::VolumeMissing));
        let waiting = |reason: &str| json!({"waiting": {"reason": reason, "message": "why"}});
        let image = of(&container(&waiting("ImagePullBackOff"), 0, &json!({})));
        assert_eq!(image.state, LifeState::Pending(Pending::Image));
        let trouble = image.trouble.unwrap();
        assert!(
            trouble.starts_with("its image i cannot be pulled: why. Correct"),
            "{trouble}"
        );
        let creating = of(&container(&waiting("ContainerCreating"), 0, &json!({})));
        assert_eq!(creating.state, LifeState::Starting);
        assert!(!creating.ready, "a Ready condition is left over");
    }

    #[test]
    fn stale_scheduler_message_about_a_missing_pvc_is_recognized() {
        let mut bound = claim("2026-01-01T00:00:10Z");
        bound.status = serde_json::from_value(json!({"phase": "Bound"})).unwrap();
        for (verdict, wanted) in [
            (
                r#"persistentvolumeclaim "data-orders-1" not found"#,
                Pending::VolumeMissing,
            ),
            (
                r#"persistentvolumeclaim "data-orders-1" is being deleted"#,
                Pending::VolumeMissing,
            ),
            ("1 Insufficient cpu. not found", Pending::Unschedulable),
        ] {
            let status = json!({"phase": "Pending", "conditions": [{"type": "PodScheduled",
                "status": "False", "message": format!("0/1 nodes are available: {verdict}.")}]});
            let seen = view(&pod(&status), Some(&bound), None, NOW);
            assert_eq!(seen.state, LifeState::Pending(wanted), "{verdict}");
        }
    }

    #[test]
    fn unbound_pvc_is_distinguished_from_an_unschedulable_pod() {
        let unscheduled = |message: &str| {
            json!({"phase": "Pending", "conditions": [{"type": "PodScheduled",
                "status": "False", "message": message}]})
        };
        let about = "0/1 nodes are available: pod has unbound immediate PersistentVolumeClaims.";
        let mut pending = claim("2026-01-01T00:00:10Z");
        let seen = |claim: &PersistentVolumeClaim, message: &str| {
            let seen = view(&pod(&unscheduled(message)), Some(claim), None, NOW);
            (seen.state, seen.trouble.unwrap())
        };
        let (state, trouble) = seen(&pending, about);
        assert_eq!(state, LifeState::Pending(Pending::VolumeUnbound));
        assert!(
            trouble.contains("without a StorageClass (is there a default one?)"),
            "{trouble}"
        );
        pending.spec = serde_json::from_value(json!({"storageClassName": "fast"})).unwrap();
        assert!(
            seen(&pending, about)
                .1
                .contains("data-orders-1 of StorageClass fast is not bound")
        );
        let unschedulable = LifeState::Pending(Pending::Unschedulable);
        assert_eq!(
            seen(&pending, "too little cpu").0,
            unschedulable,
            "the class waits for it"
        );
        pending.status = serde_json::from_value(json!({"phase": "Bound"})).unwrap();
        assert_eq!(seen(&pending, about).0, unschedulable);
    }

    #[test]
    fn image_pull_message_is_the_same_at_every_retry() {
        let said = |reason: &str, message: &str| {
            let waiting = json!({"waiting": {"reason": reason, "message": message}});
            of(&container(&waiting, 0, &json!({}))).trouble.unwrap()
        };
        let first = said("ErrImagePull", "failed to resolve i: not found");
        let later = "Back-off pulling image \"i\": ErrImagePull: failed to resolve i: not found";
        assert_eq!(said("ImagePullBackOff", later), first);
    }

    #[test]
    fn crash_after_a_long_run_resets_the_restart_count() {
        let ended = |from: &str, to: &str| {
            json!({"terminated": {"exitCode": 4, "reason": "Error", "startedAt": from,
                "finishedAt": to}})
        };
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        let restarts = |last: &Value| match of(&container(&waiting, 7, last)).state {
            LifeState::CrashLooping { restarts, .. } => restarts,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            restarts(&ended("2026-01-01T00:00:00Z", "2026-01-01T00:00:05Z")),
            7
        );
        assert_eq!(
            restarts(&ended("2026-01-01T00:00:00Z", "2026-01-01T00:30:00Z")),
            0
        );
        let memory = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
        let seen = of(&container(&waiting, 7, &memory)).state;
        assert!(matches!(
            seen,
            LifeState::CrashLooping {
                out_of_memory: true,
                ..
            }
        ));
    }

    #[test]
    fn oom_kill_message_names_the_memory_limit_and_quotes_no_log_line() {
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        for last in [
            json!({"exitCode": 137, "reason": "OOMKilled", "message": "certificate loaded"}),
            json!({"exitCode": 128, "reason": "StartError", "message": "init was OOM-killed"}),
        ] {
            let seen = of(&container(&waiting, 3, &json!({"terminated": last})));
            let trouble = seen.trouble.unwrap();
            assert!(
                trouble.contains("spec.resources.limits.memory"),
                "{trouble}"
            );
            assert!(!trouble.contains("certificate"), "{trouble}");
        }
    }

    #[test]
    fn failing_init_container_or_sidecar_is_named_and_not_a_member_crash() {
        let failing = json!({"name": "extra", "image": "i", "imageID": "", "ready": false,
            "restartCount": 9, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"exitCode": 3}}});
        let initializing = json!({"waiting": {"reason": "PodInitializing"}});
        let mut status = container(&initializing, 0, &json!({}));
        status["initContainerStatuses"] = json!([failing]);
        let seen = of(&status);
        assert_eq!(seen.state, LifeState::Pending(Pending::Other));
        assert!(
            seen.trouble
                .unwrap()
                .contains("init container extra exited with code 3")
        );
        let mut status = container(&json!({"running": {}}), 0, &json!({}));
        status["containerStatuses"]
            .as_array_mut()
            .unwrap()
            .push(failing);
        let seen = of(&status);
        assert_eq!(seen.state, LifeState::Running);
        assert!(
            seen.trouble
                .unwrap()
                .contains("sidecar extra exited with code 3")
        );
    }

    #[test]
    fn ipv6_endpoint_has_brackets() {
        let mut status = container(&json!({"running": {}}), 0, &json!({}));
        status["podIP"] = json!("fd00::7");
        assert_eq!(of(&status).endpoint.as_deref(), Some("[fd00::7]:2379"));
    }

    #[test]
    fn overdue_terminating_pod_is_reported_as_stuck() {
        let status = container(&json!({"running": {}}), 0, &json!({}));
        let mut leaving = pod(&status);
        let at = |seconds: i64| Time::from(NOW.plus(seconds * 1_000));
        leaving.metadata.deletion_timestamp = Some(at(0));
        let seen = view(&leaving, None, None, NOW);
        assert_eq!((seen.state, seen.trouble), (LifeState::Stopping, None));
        leaving.metadata.deletion_timestamp = Some(at(-STUCK_S));
        assert!(view(&leaving, None, None, NOW).trouble.is_some());
        let failed = of(&json!({"phase": "Failed", "message": "evicted"}));
        assert_eq!(failed.state, LifeState::Stopping);
    }
}

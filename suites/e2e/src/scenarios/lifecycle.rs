//! Applies planned changes and failures to a cluster under a write load.

use super::cluster::{CONVERGED_MAX, Cluster, Pod, condition, plain};
use super::follow::text;
use super::load::{Allowed, UnderLoad};
use super::{Kube, containers};
use anyhow::{Context, Result, bail, ensure};
use quorate_support::wait;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a pod may take to terminate or to start.
const POD_MAX: Duration = Duration::from_secs(60);

/// Makes a rolling update continue one second after a member is Ready, instead of ten.
pub const QUICK: &str = "  update: {minReadySeconds: 1}\n";

pub fn scale(kube: &Kube) -> Result<()> {
    let load = UnderLoad::create(kube, "scale", &plain("scale", 3, ""), 3)?;
    scale_all(&load)?;
    load.clear()
}

/// Scales the cluster from 3 members to 5, 3, 1 and back to 3.
pub fn scale_all(load: &UnderLoad) -> Result<()> {
    for (from, to) in [(3, 5), (5, 3), (3, 1), (1, 3)] {
        let name = format!("scale {from} to {to}");
        load.step(&name, to, Allowed::PLANNED, |cluster| cluster.scale(to))?;
    }
    Ok(())
}

pub fn member_failures(kube: &Kube) -> Result<()> {
    let load = UnderLoad::create(kube, "harm", &plain("harm", 3, ""), 3)?;
    harm_all(kube, &load)?;
    load.clear()
}

/// Deletes each pod, deletes one pod with its PVC, kills the leader, and evicts all pods.
pub fn harm_all(kube: &Kube, load: &UnderLoad) -> Result<()> {
    for slot in 0..3 {
        let name = format!("delete pod {slot}");
        load.step(&name, 3, Allowed::ONE_DOWN, |cluster| {
            delete_pod(cluster, &cluster.pod(slot))
        })?;
    }
    load.step("delete PVC and pod 1", 3, Allowed::ONE_DOWN, |cluster| {
        delete_with_claim(cluster, 1)
    })?;
    load.step(
        "kill the leader's process",
        3,
        Allowed::ONE_DOWN,
        |cluster| kill_leader(kube, cluster),
    )?;
    load.step("drain by evictions", 3, Allowed::ONE_DOWN, drain)
}

pub fn changes(kube: &Kube) -> Result<()> {
    let load = UnderLoad::create(kube, "changes", &plain("changes", 3, QUICK), 3)?;
    changes_all(&load)?;
    load.clear()
}

/// Tests a rolling update, live settings, volume expansion, StatefulSet edits and hibernation.
pub fn changes_all(load: &UnderLoad) -> Result<()> {
    load.step("change a resource", 3, Allowed::PLANNED, update)?;
    load.step("settings by file", 3, Allowed::NONE_DOWN, settings)?;
    load.step("grow the volumes", 3, Allowed::NONE_DOWN, |cluster| {
        grow(cluster, "2Gi")
    })?;
    load.step(
        "edit the template by hand",
        3,
        Allowed::NONE_DOWN,
        edit_template,
    )?;
    load.step("hibernate and wake", 3, Allowed::OUTAGE, |cluster| {
        cluster.patch(r#"{"spec":{"hibernate":true}}"#)?;
        cluster.wait_pods("all pods are gone", POD_MAX, |pods| pods.is_empty())?;
        cluster.wait(
            "the cluster reports that it is hibernated",
            POD_MAX,
            |object| condition(object, "Ready")["reason"] == "Hibernated",
        )?;
        cluster.patch(r#"{"spec":{"hibernate":false}}"#)
    })?;
    load.step("StatefulSet to 0 by hand", 3, Allowed::OUTAGE, |cluster| {
        cluster.expect_warnings()?;
        let before = cluster.pods();
        cluster.kubectl(&["scale", "statefulset", cluster.name(), "--replicas=0"])?;
        cluster.wait_replaced(&before)
    })
}

/// Changes the quota, the retention and the log level. Every member must apply the new quota and
/// compact by the new retention, and no pod may restart.
fn settings(cluster: &Cluster) -> Result<()> {
    let lives = |pods: &BTreeMap<String, Pod>| -> Vec<(String, i64)> {
        let each = pods.values();
        each.map(|pod| (pod.uid.clone(), pod.restarts)).collect()
    };
    let before = cluster.pods();
    cluster.patch(
        r#"{"spec":{"quotaBackendBytes":3221225472,"autoCompaction":{"retention":"5s"},"config":{"log-level":"warn"}}}"#,
    )?;
    let wanted = "etcd_server_quota_backend_bytes 3221225472";
    let is_compacted = |line: &str| {
        let compacted = line.strip_prefix("etcd_debugging_mvcc_compact_revision ");
        compacted
            .is_some_and(|revision| revision.parse::<f64>().is_ok_and(|revision| revision > 1.0))
    };
    for pod in before.keys() {
        let what = format!("{pod} has the quota and has compacted");
        wait::until(&what, CONVERGED_MAX, || {
            let metrics = cluster.metrics(pod).unwrap_or_default();
            metrics.lines().any(|line| line == wanted) && metrics.lines().any(is_compacted)
        })?;
    }
    let after = cluster.pods();
    ensure!(
        lives(&before) == lives(&after),
        "a pod restarted for settings that need no restart"
    );
    Ok(())
}

/// Deletes a pod and waits until it has been recreated.
pub fn delete_pod(cluster: &Cluster, pod: &str) -> Result<()> {
    let mut before = cluster.pods();
    before.retain(|name, _| name == pod);
    ensure!(!before.is_empty(), "no pod {pod}");
    cluster.kubectl(&["delete", "pod", pod, "--wait=false"])?;
    cluster.wait_replaced(&before)
}

/// Deletes a member's PVC and pod, and waits until a new member on a new PVC replaces it.
pub fn delete_with_claim(cluster: &Cluster, slot: usize) -> Result<()> {
    cluster.expect_warnings()?;
    let pod = cluster.pod(slot);
    let claim = format!("data-{}", cluster.pod(slot));
    let row = |cluster: &Cluster| cluster.object()["status"]["members"][slot].clone();
    let before = row(cluster);
    cluster.kubectl(&["delete", "pvc", &claim, "--wait=false"])?;
    cluster.kubectl(&["delete", "pod", &pod, "--wait=false"])?;
    let what = format!("ordinal {slot} has a new member on a new PVC");
    cluster.wait(&what, CONVERGED_MAX, |object| {
        let now = &object["status"]["members"][slot];
        now["role"] == "Voter"
            && now["memberId"] != before["memberId"]
            && now["claim"]["uid"] != before["claim"]["uid"]
    })
}

/// Kills the leader's process to simulate a crash, and waits until its container restarts.
pub fn kill_leader(kube: &Kube, cluster: &Cluster) -> Result<()> {
    cluster.expect_warnings()?;
    let leader = cluster.leader()?;
    let before = cluster.pods();
    let old = before
        .get(&leader)
        .context("the leader has no pod")?
        .clone();
    containers::kill_container(kube, &old.uid)?;
    cluster.wait_pods("the container has started again", POD_MAX, |pods| {
        pods.get(&leader)
            .is_some_and(|pod| pod.uid == old.uid && pod.restarts > old.restarts)
    })
}

/// Retries the eviction of each pod, as a drain does. The PDB must block at least one attempt.
fn drain(cluster: &Cluster) -> Result<()> {
    let before = cluster.pods();
    let mut left: BTreeSet<String> = before.keys().cloned().collect();
    let mut refused = 0_u32;
    wait::try_until("all pods are evicted", CONVERGED_MAX, || {
        for pod in before.keys() {
            if !left.contains(pod) {
                continue;
            }
            if cluster.evict(pod)? {
                left.remove(pod);
            } else {
                refused += 1;
            }
        }
        Ok(left.is_empty())
    })
    .map_err(|error| error.context(cluster.evidence()))?;
    ensure!(
        refused > 0,
        "the disruption budget allowed all pods to be evicted together"
    );
    cluster.wait_replaced(&before)
}

/// Changes a resource request. All members must restart one at a time, with the leader last.
pub fn update(cluster: &Cluster) -> Result<()> {
    let before = cluster.pods();
    let leader = cluster.leader()?;
    let object = cluster.object();
    let memory = text(&object["spec"]["resources"]["requests"]["memory"]);
    let memory = if memory == "48Mi" { "56Mi" } else { "48Mi" };
    cluster.patch(&format!(
        r#"{{"spec":{{"resources":{{"requests":{{"memory":"{memory}"}}}}}}}}"#
    ))?;
    cluster.wait_replaced(&before)?;
    let (_, order) = cluster.went_down();
    if order.last() != Some(&leader) {
        bail!("{leader} was the leader but did not restart last: {order:?}");
    }
    Ok(())
}

/// Expands every volume online, and checks that no pod restarts.
pub fn grow(cluster: &Cluster, size: &str) -> Result<()> {
    let before = cluster.pods();
    cluster.patch(&format!(r#"{{"spec":{{"storage":{{"size":"{size}"}}}}}}"#))?;
    let set = ["get", "statefulset", cluster.name()];
    let grown = || -> Result<bool> {
        let claims = cluster.json(&["get", "pvc"])?;
        let claims = claims["items"].as_array().context("a list of claims")?;
        let has_grown = |claim: &Value| claim["status"]["capacity"]["storage"] == size;
        let set = cluster.json(&set)?;
        let wanted = &set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"];
        Ok(claims.len() == 3
            && claims.iter().all(has_grown)
            && wanted["requests"]["storage"] == size)
    };
    // The StatefulSet is briefly missing while it is recreated, so ignore errors.
    wait::until(
        "the volumes and their template have grown",
        CONVERGED_MAX,
        || grown().unwrap_or(false),
    )
    .map_err(|error| error.context(cluster.evidence()))?;
    let after = cluster.pods();
    ensure!(before == after, "members were {before:?} and are {after:?}");
    Ok(())
}

/// Edits the pod template directly. The operator must revert it without restarting a member.
fn edit_template(cluster: &Cluster) -> Result<()> {
    let set = ["get", "statefulset", cluster.name()];
    let template = |cluster: &Cluster| -> Result<String> {
        Ok(cluster.json(&set)?["spec"]["template"]["spec"].to_string())
    };
    let before = template(cluster)?;
    let pods = cluster.pods();
    let edit = r#"[{"op":"replace","path":"/spec/template/spec/terminationGracePeriodSeconds","value":7}]"#;
    let edit = format!("--patch={edit}");
    cluster.kubectl(&["patch", "statefulset", cluster.name(), "--type=json", &edit])?;
    wait::until("the template is restored", POD_MAX, || {
        template(cluster).is_ok_and(|now| now == before)
    })
    .map_err(|error| error.context(cluster.evidence()))?;
    ensure!(cluster.pods() == pods, "a member was restarted");
    Ok(())
}

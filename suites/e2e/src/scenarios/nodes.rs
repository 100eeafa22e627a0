//! A cluster with local volumes on three nodes, under a writer: drains, a changed `fsGroup`, a
//! changed StorageClass, a stalled disk, and the loss of a node.

use super::chart::{SYSTEM, scale_operator};
use super::cluster::{CONVERGED_MAX, Cluster, condition, plain};
use super::follow::text;
use super::lifecycle::{QUICK, delete_pod};
use super::load::{Allowed, UnderLoad, gaps_judged};
use super::{Kube, containers, now, on_topology, seconds_since};
use crate::topology::Topology;
use anyhow::{Context, Result, ensure};
use quorate_support::wait;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the disruption budget may count a member whose disk is stalled.
const PROTECTED_MAX: Duration = Duration::from_secs(10);

pub fn three_nodes(outer: &Kube) -> Result<()> {
    let topology = Topology {
        extra_nodes: 2,
        ..outer.topology
    };
    on_topology(outer, topology, |kube| {
        let more = format!("{QUICK}  repair: {{nodeGone: Replace}}\n");
        let manifest = plain("spread", 3, &more).replace("1Gi", "1Gi, storageClassName: retained");
        let load = UnderLoad::create(kube, "nodes", &manifest, 3)?;
        is_spread(&load.cluster)?;
        load.step("change fsGroup", 3, Allowed::PLANNED, |cluster| {
            cluster.patch(r#"{"spec":{"podSecurityContext":{"fsGroup":1001}}}"#)
        })?;
        load.step("change the StorageClass", 3, Allowed::PLANNED, |cluster| {
            cluster
                .patch(r#"{"spec":{"storage":{"storageClassName":"standard-late","size":"2Gi"}}}"#)
        })?;
        is_spread(&load.cluster)?;
        load.cluster.expect_warnings()?;
        let members = column(&load.cluster.object(), "memberId");
        for node in kube.topology.nodes().map(|node| node.name()) {
            let name = format!("drain {node}");
            load.step(&name, 3, Allowed::PLANNED, |cluster| drain(cluster, &node))?;
        }
        load.step("without the operator", 3, Allowed::PLANNED, unattended)?;
        load.step("stall a disk", 3, Allowed::ONE_DOWN, stall_disk)?;
        let after = column(&load.cluster.object(), "memberId");
        ensure!(
            after == members,
            "a drain replaced a member: {members:?}, {after:?}"
        );
        load.step("lose a node", 3, Allowed::ONE_DOWN, lose_node)?;
        load.clear()
    })
}

pub(super) fn rows(object: &Value) -> impl Iterator<Item = &Value> {
    object["status"]["members"].as_array().into_iter().flatten()
}

pub(super) fn column(object: &Value, field: &str) -> BTreeSet<String> {
    rows(object).map(|row| text(&row[field])).collect()
}

fn is_spread(cluster: &Cluster) -> Result<()> {
    let nodes = column(&cluster.object(), "node");
    ensure!(nodes.len() == 3, "the members share nodes: {nodes:?}");
    let degraded = condition(&cluster.object(), "Degraded").clone();
    ensure!(degraded["reason"] == "FullTolerance", "{degraded}");
    Ok(())
}

/// Drains a node, waits until its member's pod is unschedulable, and uncordons the node.
fn drain(cluster: &Cluster, node: &str) -> Result<()> {
    let kube = cluster.kube();
    kube.kubectl(&["drain", node, "--ignore-daemonsets", "--timeout=120s"])?;
    cluster.wait("the pod is unschedulable", CONVERGED_MAX, |object| {
        column(object, "state").contains("Unschedulable")
    })?;
    kube.kubectl(&["uncordon", node]).map(drop)
}

/// Recreates each pod and drains a node while no operator runs. The Service must keep every pod.
fn unattended(cluster: &Cluster) -> Result<()> {
    let kube = cluster.kube();
    scale_operator(kube, 0)?;
    let await_endpoints = || {
        wait::try_until("three endpoints", CONVERGED_MAX, || {
            let are_up = cluster.pods().values().filter(|pod| pod.up).count() == 3;
            Ok(are_up && ready_endpoints(cluster)? == 3)
        })
    };
    for slot in 0..3 {
        delete_pod(cluster, &cluster.pod(slot))?;
        await_endpoints()?;
    }
    let node = kube.topology.nodes().last().context("no node")?.name();
    kube.kubectl(&["drain", &node, "--ignore-daemonsets", "--timeout=120s"])?;
    kube.kubectl(&["uncordon", &node])?;
    await_endpoints()?;
    scale_operator(kube, 1)
}

fn ready_endpoints(cluster: &Cluster) -> Result<usize> {
    let service = format!(
        "--selector=kubernetes.io/service-name={}-client",
        cluster.name()
    );
    let path = "--output=jsonpath={.items[*].endpoints[*].conditions.ready}";
    let ready = cluster.kubectl(&["get", "endpointslices", &service, path])?;
    Ok(ready.matches("true").count())
}

/// Stalls a follower's disk. The budget must soon protect the other members, but not that one.
fn stall_disk(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader()?;
    let mut pods = cluster.pods().into_iter();
    let (name, pod) = pods
        .find(|(name, _)| *name != leader)
        .context("no follower")?;
    ensure!(cluster.may_evict(&leader)?, "the budget is already used up");
    let stalled = containers::stall_disk(cluster.kube(), &pod.uid)?;
    let start = now();
    let limit = if gaps_judged() {
        PROTECTED_MAX
    } else {
        CONVERGED_MAX
    };
    wait::try_until("the budget protects the leader", limit, || {
        Ok(!cluster.may_evict(&leader)?)
    })?;
    println!(
        "  the budget protected the others after {:.1} s",
        seconds_since(start)
    );
    ensure!(cluster.may_evict(&name)?, "{name} cannot be evicted");
    drop(stalled);
    Ok(())
}

/// Powers off a node. Its member must be replaced only after the Node object is deleted.
fn lose_node(cluster: &Cluster) -> Result<()> {
    let kube = cluster.kube();
    let path = "--output=jsonpath={.items[*].spec.nodeName}";
    let operator = kube.kubectl(&["get", "pods", "--namespace", SYSTEM, path])?;
    let mut extra = kube.topology.nodes().skip(1);
    let node = extra
        .find(|node| !operator.contains(&node.name()))
        .context("no extra node")?;
    let before = column(&cluster.object(), "memberId");
    containers::power_off(kube, node)?;
    cluster.wait(
        "a member is reported as not ready",
        CONVERGED_MAX,
        |object| condition(object, "Ready")["reason"] == "MemberNotReady",
    )?;
    let object = cluster.object();
    let is_kept = column(&object, "memberId") == before && object["status"]["operation"].is_null();
    ensure!(is_kept, "a silent member is being replaced");
    kube.kubectl(&["delete", "node", &node.name()])?;
    cluster.wait("the member is replaced", CONVERGED_MAX, |object| {
        let now = column(object, "memberId");
        now.len() == 3 && !now.contains("") && now.difference(&before).count() == 1
    })
}

//! The leader's node loses power, three times. Clients recover, the operator moves if it was there,
//! and the manual's replacement restores three voters without any rights on Node objects.

use super::chart::{self, SYSTEM};
use super::clients::{EtcdClients, Losses, Setup};
use super::cluster::{CONVERGED_MAX, Cluster, plain};
use super::follow::text;
use super::load::{Allowed, UnderLoad};
use super::nodes::{column, rows};
use super::{Kube, containers, now, on_topology, seconds_since};
use crate::topology::{Node, Topology};
use anyhow::{Context, Result, ensure};
use quorate_support::wait;
use std::time::Duration;

/// How long the operator may take to run again after its node has died.
const MOVED_MAX: Duration = Duration::from_secs(60);
/// How long the clients are observed before the replacement. Kubernetes takes most of a minute to
/// remove the pod from the Service.
const OUTAGE: Duration = Duration::from_secs(80);
/// Etcd's clients have their own limit, and the writer uses the Service.
const ALLOWED: Allowed = Allowed {
    gap_max: None,
    ..Allowed::ONE_DOWN
};

pub fn three_times(outer: &Kube) -> Result<()> {
    let topology = Topology {
        extra_nodes: 4,
        ..outer.topology
    };
    on_topology(outer, topology, |kube| {
        chart::upgrade(kube, &["rbac.clusterReads=false"])?;
        let manifest = plain("power", 3, "").replace("1Gi", "1Gi, storageClassName: retained");
        let load = UnderLoad::create(kube, "power", &manifest, 3)?;
        for size in [5, 3] {
            let name = format!("scale to {size}");
            load.step(&name, size, Allowed::PLANNED, |it| it.scale(size))?;
        }
        load.cluster.expect_warnings()?;

        for (name, has_operator) in [("first", false), ("second", true), ("third", false)] {
            let (node, request) = lead_from_an_extra_node(&load.cluster, name)?;
            let operator_node = if has_operator { node } else { Node::FIRST };
            move_operator(kube, operator_node)?;

            load.step(&format!("lose the {name} node"), 3, ALLOWED, |cluster| {
                lose(cluster, node, &request)
            })?;
        }
        load.clear()
    })
}

/// Transfers leadership to a member on a node that can be powered off. Returns that node, and the
/// request to replace the member.
fn lead_from_an_extra_node(cluster: &Cluster, token: &str) -> Result<(Node, String)> {
    let object = cluster.object();
    let mut extra = cluster.kube().topology.nodes().skip(1);
    let found = extra.find_map(|node| {
        let row = rows(&object).find(|row| row["node"] == node.name())?;
        Some((node, row))
    });
    let (node, row) = found.context("every member is on the first node")?;

    let ordinal = &row["ordinal"];
    annotate(
        cluster,
        &format!("transfer-leader=to={ordinal},token={token}"),
    )?;
    cluster.wait("leadership has moved", CONVERGED_MAX, |object| {
        object["status"]["leader"]["pod"] == row["pod"]
    })?;

    let member = text(&row["memberId"]);
    Ok((
        node,
        format!("replace-member=ordinal={ordinal},id={member}"),
    ))
}

fn annotate(cluster: &Cluster, request: &str) -> Result<()> {
    let annotation = format!("quorate.dev/{request}");
    let args = [
        "annotate",
        "--overwrite",
        "kvc",
        cluster.name(),
        &annotation,
    ];
    cluster.kubectl(&args).map(drop)
}

/// Moves the operator to a node, without tying it to that node.
fn move_operator(kube: &Kube, node: Node) -> Result<()> {
    let others = format!(
        "--selector=kubernetes.io/hostname!={}",
        Node::hostname(&node.name())
    );
    kube.kubectl(&["cordon", &others])?;
    chart::replace_pods(kube)?;

    let path = "--output=jsonpath={.items[?(@.status.podIP)].spec.nodeName}";
    wait::try_until("the operator has moved", CONVERGED_MAX, || {
        let nodes = kube.kubectl(&["get", "pods", "--namespace", SYSTEM, path])?;
        Ok(nodes.contains(&node.name()))
    })?;
    kube.kubectl(&["uncordon", &others])?;

    chart::wait_for_passes(kube)
}

fn lease_holder(kube: &Kube) -> Result<String> {
    let lease = kube.json(&["get", "lease", "quorate-operator", "--namespace", SYSTEM])?;
    Ok(text(&lease["spec"]["holderIdentity"]))
}

fn lose(cluster: &Cluster, node: Node, request: &str) -> Result<()> {
    let kube = cluster.kube();
    let members = column(&cluster.object(), "memberId");
    let holder = lease_holder(kube)?;
    let mut documented = EtcdClients::start(cluster, Setup::Documented, None)?;
    let mut through_service = EtcdClients::start(cluster, Setup::ServiceWithPings, None)?;

    documented.announce_fault()?;
    through_service.announce_fault()?;
    let start = now();
    containers::power_off(kube, node)?;

    if containers::operator_usage(kube).is_err() {
        wait::try_until("another operator is active", MOVED_MAX, || {
            Ok(lease_holder(kube)? != holder)
        })?;
        println!("  the operator has moved in {:.0} s", seconds_since(start));
    }
    std::thread::sleep(OUTAGE.saturating_sub(now() - start));
    println!("  through the Service: {:?}", through_service.stop()?);

    let start = now();
    annotate(cluster, request)?;
    cluster.wait("the member is replaced", CONVERGED_MAX, |object| {
        let is_new = column(object, "memberId").difference(&members).count() == 1;
        is_new && object["status"]["readyReplicas"] == 3
    })?;
    println!("  the member was replaced in {:.0} s", seconds_since(start));

    let losses = documented.stop()?;
    println!("  through the members' names: {losses:?}");
    let allowed = Losses {
        requests: losses.requests,
        ..Losses::default()
    };
    ensure!(losses == allowed, "the clients of the manual: {losses:?}");
    Ok(())
}

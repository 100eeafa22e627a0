//! Installs and scales on Kubernetes clusters that differ from the default one.

use super::cluster::{Cluster, plain};
use super::follow::text;
use super::writer::Writer;
use super::{Kube, install, lifecycle, on_topology};
use crate::topology::{Stack, Topology};
use anyhow::{Result, ensure};
use std::net::SocketAddr;
use std::time::Duration;

fn install_and_scale(kube: &Kube) -> Result<()> {
    install::first_cluster(kube)?;
    lifecycle::scale(kube)
}

pub fn ipv6(outer: &Kube) -> Result<()> {
    let topology = Topology {
        ip_family: Stack::Ipv6,
        ..outer.topology
    };
    on_topology(outer, topology, install_and_scale)
}

pub fn assigned_user_ids(outer: &Kube) -> Result<()> {
    let topology = Topology {
        assign_user_ids: true,
        ..outer.topology
    };
    on_topology(outer, topology, install_and_scale)
}

/// Writes through both addresses of the client Service.
pub fn dual_stack(outer: &Kube) -> Result<()> {
    let topology = Topology {
        ip_family: Stack::Dual,
        ..outer.topology
    };
    on_topology(outer, topology, |kube| {
        let manifest = plain("both", 3, "  service: {ipFamilyPolicy: RequireDualStack}\n");
        let cluster = Cluster::create(kube, "dual-stack", &manifest)?;
        cluster.wait_converged(3)?;
        let service = cluster.json(&["get", "service", "both-client"])?;
        let addresses = Vec::from_iter(
            service["spec"]["clusterIPs"]
                .as_array()
                .into_iter()
                .flatten(),
        );
        ensure!(addresses.len() == 2, "the Service has {addresses:?}");
        for address in addresses {
            let writer = Writer::start(kube, SocketAddr::new(text(address).parse()?, 2379))?;
            writer.wait_for_a_write(Duration::from_secs(30))?;
        }
        cluster.clear()
    })
}

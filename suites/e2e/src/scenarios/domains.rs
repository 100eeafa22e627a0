//! Clusters of the latest release survive the upgrade of the operator, the loss of the chart value
//! `clusterDomain`, and a restart of each member.

use super::cluster::Cluster;
use super::lifecycle::delete_pod;
use super::{Kube, chart};
use crate::image;
use anyhow::{Result, ensure};
use quorate_support::releases::LATEST;

/// The namespace of each cluster, and the chart value that it is created with.
const CLUSTERS: [(&str, &str); 3] = [
    ("no-domain", "clusterDomain="),
    ("usual-domain", "clusterDomain=cluster.local"),
    ("other-domain", "clusterDomain=cluster.test"),
];
const MANIFEST: &str = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {name: demo}\n\
                        spec:\n  storage: {size: 1Gi}\n";

/// The released operator changes the certificates of every cluster when its domain changes. So
/// this also tests clusters that have lost their domain before the upgrade.
pub fn forgotten(kube: &Kube) -> Result<()> {
    kube.load(&image::of_release(LATEST)?)?;
    chart::remove(kube)?;

    let mut clusters = Vec::new();
    for (namespace, value) in CLUSTERS {
        chart::install_release(kube, LATEST, &[value])?;
        let cluster = Cluster::create_faulty(kube, namespace, MANIFEST)?;
        cluster.wait_converged(3)?;
        clusters.push((cluster.pods(), cluster.object()["spec"].clone(), cluster));
    }

    for values in [&[][..], &["clusterDomain="]] {
        chart::upgrade(kube, values)?;
        chart::wait_for_passes(kube)?;
    }

    for (pods, spec, cluster) in &clusters {
        cluster.follow_again()?;
        cluster.wait_converged(3)?;
        ensure!(cluster.pods() == *pods, "members have restarted");
        ensure!(cluster.object()["spec"] == *spec, "the spec has changed");
    }
    for (_, _, cluster) in clusters {
        restart_each_member(&cluster)?;
        cluster.clear()?;
    }
    Ok(())
}

/// A pod becomes ready only after a linearizable read, for which it must reach its peers.
fn restart_each_member(cluster: &Cluster) -> Result<()> {
    for slot in 0..3 {
        let pod = cluster.pod(slot);
        delete_pod(cluster, &pod)?;
        cluster.wait_converged(3)?;
    }
    Ok(())
}

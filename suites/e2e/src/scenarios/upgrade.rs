//! Upgrades, uninstalls and reinstalls the operator, which must not affect the members.

use super::cluster::{Cluster, plain};
use super::load::{Allowed, UnderLoad};
use super::{Kube, chart, manifests};
use anyhow::{Result, ensure};

/// Runs `helm upgrade` with a changed value, `helm uninstall` and `helm install`. Then lets Helm
/// take over an installation from `kubectl apply`.
pub fn helm(kube: &Kube) -> Result<()> {
    let load = UnderLoad::create(kube, "upgrade", &plain("upgrade", 3, ""), 3)?;
    let undisturbed = |name: &str, work: &dyn Fn(&Cluster) -> Result<()>| {
        load.step(name, 3, Allowed::NONE_DOWN, |cluster| {
            let before = cluster.pods();
            work(cluster)?;
            let after = cluster.pods();
            ensure!(before == after, "members were {before:?} and are {after:?}");
            Ok(())
        })
    };
    undisturbed("helm upgrade", &|_| {
        chart::upgrade(kube, &["logLevel=debug"])?;
        chart::wait_for_passes(kube)
    })?;
    undisturbed("helm uninstall", &|cluster| {
        chart::uninstall(kube)?;
        kube.kubectl(&["get", "crd", manifests::CRD_NAME])?;
        load.still_writes()?;
        cluster
            .kubectl(&["get", "kvcluster", cluster.name()])
            .map(drop)
    })?;
    undisturbed("helm install", &|_| {
        chart::install(kube)?;
        chart::wait_for_passes(kube)
    })?;
    undisturbed("kubectl apply, helm install", &|_| {
        chart::uninstall(kube)?;
        chart::take_over(kube)?;
        chart::wait_for_passes(kube)
    })?;
    load.step("scale 3 to 1 afterwards", 1, Allowed::ONE_DOWN, |cluster| {
        cluster.scale(1)
    })?;
    load.clear()
}

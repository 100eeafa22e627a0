//! Deletion protection, and the recovery of a cluster whose namespace was deleted.

use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::{Kube, chart};
use anyhow::{Context, Result, ensure};
use quorate_support::{shell, wait};

pub(super) const MANIFEST: &str = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {name: demo}\n\
                        spec:\n  storage: {size: 1Gi, storageClassName: retained}\n  \
                        tls: {client: {mode: Disabled}}\n";
pub(super) const NAMESPACE: &str = "shop";
const MANUAL: &str = "docs/storage.md";

pub fn deleted(kube: &Kube) -> Result<()> {
    chart::upgrade(kube, &["policies.deletionProtection=true"])?;
    let result = protect_and_recover(kube);
    result.and(chart::upgrade(kube, &["policies.deletionProtection=false"]))
}

fn protect_and_recover(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create(kube, NAMESPACE, MANIFEST)?;
    cluster.wait_converged(3)?;
    cluster.quorate("demo-0", &["put", "a", "b"])?;
    for target in [
        "kvc/demo",
        "pvc/data-demo-1",
        &format!("namespace/{NAMESPACE}"),
    ] {
        let said = cluster.kubectl(&["delete", target, "--dry-run=server"]);
        let is_denied = said
            .as_ref()
            .is_err_and(|error| error.to_string().contains("allow-deletion=true"));
        ensure!(is_denied, "{target} is not protected: {said:?}");
    }
    // Scaling down must delete a PVC despite deletion protection. Its PV is retained.
    for replicas in [2, 3] {
        cluster.scale(replicas)?;
        cluster.wait_converged(replicas)?;
    }
    cluster.check_promises()?;
    let uuid = cluster.object()["status"]["clusterUUID"].clone();
    follow(kube, "## Protect against deletion")?;
    delete(cluster)?;
    follow(kube, "### Bind the volumes again")?;
    let again = Cluster::create_faulty(kube, NAMESPACE, MANIFEST)?;
    again.wait(
        "it asks whether to adopt the volumes",
        CONVERGED_MAX,
        |object| condition(object, "Ready")["reason"] == "AdoptionRequired",
    )?;
    follow(kube, "### Adopt the data")?;
    again.wait_converged(3)?;
    let value = again.quorate("demo-2", &["get", "a"])?;
    let is_same = again.object()["status"]["clusterUUID"] == uuid;
    ensure!(
        is_same && value.lines().any(|it| it == "b"),
        "another cluster came back: {value:?}"
    );
    follow(kube, "## Protect against deletion")?;
    again.clear()
}

/// Deletes the cluster's namespace, and waits until its retained volumes are released.
pub(super) fn delete(cluster: Cluster) -> Result<()> {
    let kube = cluster.kube().clone();
    kube.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=180s"])?;
    drop(cluster);
    wait::until("the volumes are released", CONVERGED_MAX, || {
        let volumes = kube.kubectl(&["get", "pv"]).unwrap_or_default();
        !volumes
            .lines()
            .any(|line| line.contains("shop/") && line.contains("Bound"))
    })
}

/// Runs the first shell block under a heading of the manual.
pub(super) fn follow(kube: &Kube, heading: &str) -> Result<()> {
    let manual = shell::read(&shell::root().join(MANUAL))?;
    let block = manual
        .split_once(heading)
        .and_then(|(_, rest)| rest.split_once("```sh\n"));
    let block = block.and_then(|(_, rest)| rest.split_once("```"));
    let (script, _) = block.with_context(|| format!("{MANUAL} has no commands under {heading}"))?;
    let output = kube.command("sh").args(["-ec", script]).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{MANUAL}, {heading}: {said}");
    Ok(())
}

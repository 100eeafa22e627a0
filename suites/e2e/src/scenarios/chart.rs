//! The chart as a user installs it, in a namespace that enforces restricted pod security.

use super::{Kube, manifests};
use anyhow::{Context, Result, bail};
use quorate_support::releases::Release;
use quorate_support::shell;
use quorate_support::wait;
use std::time::Duration;

pub const SYSTEM: &str = "quorate-system";
const RELEASE: &str = "quorate";
/// How long a Ready operator may take until its first reconcile pass. It may have to wait for the
/// Lease of a killed operator to expire.
const PASS_MAX: Duration = Duration::from_secs(60);
/// How long a CRD and its objects may take to be deleted.
const DELETION_MAX: Duration = Duration::from_secs(60);
const OPERATOR_LABEL: &str = "app.kubernetes.io/name=quorate-operator";

/// Installs the chart. If a reused test cluster already has a Helm release, upgrades it to this
/// checkout's chart and restarts the operator with this checkout's image.
pub fn ensure_installed(kube: &Kube) -> Result<()> {
    create_namespace(kube, SYSTEM)?;
    if helm(kube, &["status", RELEASE]).is_ok() {
        if upgrade(kube, &[]).is_ok() {
            return restart_operator(kube);
        }
        // An interrupted helm command has left a release that helm refuses to upgrade.
        uninstall(kube)?;
        return install(kube);
    }
    // The chart includes the CRDs, and does not adopt CRDs that were applied separately.
    delete_crds(kube)?;
    install(kube)
}

/// Runs `helm install`, and waits until the operator is Ready.
pub fn install(kube: &Kube) -> Result<()> {
    with_chart(kube, "install", &[], &[])
}

/// Installs the chart of a released commit with these values, or changes its values.
pub fn install_release(kube: &Kube, release: Release, values: &[&str]) -> Result<()> {
    create_namespace(kube, SYSTEM)?;
    let chart = release.source()?.join("charts/quorate-operator");
    let chart = chart.to_string_lossy();

    let mut args = vec![
        "upgrade",
        "--install",
        RELEASE,
        &chart,
        "--wait",
        "--timeout=90s",
    ];
    args.extend(values.iter().flat_map(|value| ["--set", value]));
    helm(kube, &args).map(drop)
}

/// Installs the operator with kubectl, and then adopts it with Helm as `docs/install.md` describes.
pub fn take_over(kube: &Kube) -> Result<()> {
    let manifest = shell::root().join("deploy/install.yaml");
    let manifest = manifest.to_string_lossy();
    kube.kubectl(&["apply", "--server-side", "--filename", &manifest])?;
    wait_for_operator(kube)?;
    let flags = ["--take-ownership", "--force-conflicts"];
    with_chart(kube, "install", &flags, &[])
}

/// Runs `helm upgrade` as `docs/install.md` describes, with these values, such as `logLevel=debug`.
pub fn upgrade(kube: &Kube, values: &[&str]) -> Result<()> {
    // `scale_operator` may have changed the replica count. The chart must override that.
    let flags = ["--reset-then-reuse-values", "--force-conflicts"];
    with_chart(kube, "upgrade", &flags, values)
}

/// Runs `helm rollback`, which returns to the previous chart and operator.
pub fn roll_back(kube: &Kube) -> Result<()> {
    helm(kube, &["rollback", RELEASE, "--wait", "--timeout=90s"]).map(drop)
}

/// Runs `helm uninstall`, which keeps the CRD and the clusters.
pub fn uninstall(kube: &Kube) -> Result<()> {
    helm(kube, &["uninstall", RELEASE, "--wait", "--timeout=60s"]).map(drop)
}

/// Removes the release, its namespace and the CRD, where they exist.
pub fn remove(kube: &Kube) -> Result<()> {
    // The operator must still be running, because it removes the finalizers of the clusters.
    delete_crds(kube)?;
    helm(
        kube,
        &[
            "uninstall",
            RELEASE,
            "--ignore-not-found",
            "--wait",
            "--timeout=60s",
        ],
    )?;
    let args = [
        "delete",
        "namespace",
        SYSTEM,
        "--ignore-not-found",
        "--timeout=90s",
    ];
    kube.kubectl(&args).map(drop)
}

/// Deletes both CRDs with their objects, and waits until they are gone.
///
/// The API server's first attempt fails if no client has listed the resource yet. Its retry can
/// then lose a write conflict with that attempt, after which it waits for five minutes, or for a
/// change of the CRD. So each round that times out changes an annotation.
fn delete_crds(kube: &Kube) -> Result<()> {
    for name in [manifests::KEYSPACE_CRD_NAME, manifests::CRD_NAME] {
        let mut round = 0;
        wait::try_until(&format!("the CRD {name} is deleted"), DELETION_MAX, || {
            let args = ["delete", "crd", name, "--ignore-not-found", "--timeout=10s"];
            let deleted = kube.kubectl(&args).is_ok();
            if !deleted {
                round += 1;
                let mark = format!("e2e.quorate.dev/deletion-round={round}");
                // This fails if the CRD has just gone, which the next round notices.
                kube.try_kubectl(&["annotate", "--overwrite", "crd", name, &mark], "")?;
            }
            Ok(deleted)
        })?;
    }
    Ok(())
}

pub fn test(kube: &Kube) -> Result<()> {
    helm(kube, &["test", RELEASE, "--logs", "--timeout=60s"]).map(drop)
}

fn with_chart(kube: &Kube, verb: &str, flags: &[&str], values: &[&str]) -> Result<()> {
    let chart = shell::root().join("charts/quorate-operator");
    let chart = chart.to_string_lossy();
    let mut args = vec![verb, RELEASE, &chart, "--wait", "--timeout=90s"];
    args.extend(flags);
    if kube.topology.assign_user_ids {
        args.extend([
            "--set",
            "podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=null",
        ]);
    }
    for value in values {
        args.extend(["--set", value]);
    }
    helm(kube, &args).map(drop).map_err(|error| {
        let pods = kube.kubectl(&["describe", "pods", "--namespace", SYSTEM]);
        let pods = pods.unwrap_or_default();
        error.context(format!("{pods}\n{}", operator_log(kube, 30)))
    })
}

fn helm(kube: &Kube, args: &[&str]) -> Result<String> {
    let output = kube
        .command("helm")
        .args(args)
        .args(["--namespace", SYSTEM])
        .output()
        .context("cannot start helm")?;
    if !output.status.success() {
        bail!(
            "`helm {}`: {}",
            args.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Creates a namespace that enforces restricted pod security, unless it exists.
pub fn create_namespace(kube: &Kube, name: &str) -> Result<()> {
    kube.apply(&format!(
        "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {name}\n  labels:\n    \
         pod-security.kubernetes.io/enforce: restricted\n"
    ))
}

/// Replaces the operator's pod and waits until the new one is Ready.
pub fn restart_operator(kube: &Kube) -> Result<()> {
    let deployment = "deployment/quorate-operator";
    kube.kubectl(&["rollout", "restart", "--namespace", SYSTEM, deployment])?;
    wait_for_operator(kube)
}

/// Waits until the operator's Deployment has finished its rollout.
pub fn wait_for_operator(kube: &Kube) -> Result<()> {
    let args = [
        "rollout",
        "status",
        "--namespace",
        SYSTEM,
        "deployment/quorate-operator",
        "--timeout=90s",
    ];
    let waited = kube.kubectl(&args).map(drop);
    waited.map_err(|error| error.context(operator_log(kube, 30)))
}

/// Scales the operator's Deployment without Helm, and waits until all pods are Ready.
pub fn scale_operator(kube: &Kube, replicas: usize) -> Result<()> {
    let replicas = format!("--replicas={replicas}");
    let deployment = "deployment/quorate-operator";
    kube.kubectl(&["scale", "--namespace", SYSTEM, deployment, &replicas])?;
    wait_for_operator(kube)
}

/// Waits until the operator's metrics show at least one reconcile pass.
pub fn wait_for_passes(kube: &Kube) -> Result<()> {
    let path =
        format!("/api/v1/namespaces/{SYSTEM}/services/quorate-operator-metrics:8080/proxy/metrics");
    wait::until("the operator has made a pass", PASS_MAX, || {
        let metrics = kube.kubectl(&["get", "--raw", &path]).unwrap_or_default();
        let passes = metrics
            .lines()
            .filter(|line| line.starts_with("quorate_operator_reconciles_total{"))
            .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        passes.sum::<f64>() >= 1.0
    })
    .map_err(|error| error.context(operator_log(kube, 30)))
}

/// Deletes the operator's pods, so that the Deployment creates new ones. The kubelet would also
/// restart a killed container, but with exponential backoff.
pub fn replace_pods(kube: &Kube) -> Result<()> {
    kube.kubectl(&[
        "delete",
        "pods",
        "--namespace",
        SYSTEM,
        "--selector",
        OPERATOR_LABEL,
        "--force",
        "--grace-period=0",
        "--wait=false",
    ])
    .map(drop)
}

pub fn operator_log(kube: &Kube, lines: u32) -> String {
    let tail = format!("--tail={lines}");
    let args = [
        "logs",
        "--namespace",
        SYSTEM,
        "--selector",
        OPERATOR_LABEL,
        &tail,
    ];
    kube.kubectl(&args).unwrap_or_default()
}

//! `cargo xtask chart --live`: checks the operator's panels and alerts on Kubernetes.
//!
//! To reach the test cluster's network, it runs xtask again in that network, which calls `inside`.

use super::alerts::Alert;
use super::prometheus::{Prometheus, member_job};
use super::states::expected::{self, Facts};
use super::tools::Tools;
use crate::kube;
use anyhow::{Context, Result, ensure};
use quorate_support::process::Process;
use quorate_support::{shell, wait};
use serde_json::json;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const PROMETHEUS_PORT: u16 = 35_190;
const OPERATOR_PORT: u16 = 35_180;
const METRICS_PORT: u16 = 2382;
/// The namespace that the dashboard queries select.
const NAMESPACE: &str = "local";

/// Builds the image, and runs `inside` in the test cluster named by `on`, or in a temporary one.
pub fn live(on: Option<&str>, profile: &str) -> Result<()> {
    let image = shell::target().join("image/live.tar");
    let image = image.to_string_lossy();
    kube::run(&["image", "--profile", profile, "--output", &image])?;
    let this = std::env::current_exe()?;
    let inside = [&this.to_string_lossy(), "chart", "--inside"];
    match on {
        Some(name) => {
            kube::run(&["kube", "load", "--name", name, &image])?;
            kube::run(&[&["kube", "exec", "--name", name], &inside[..]].concat())
        }
        None => kube::run(&[&["kube", "run", "--image", &image], &inside[..]].concat()),
    }
}

/// Starts an operator and a cluster, scales it up, and checks the panels and alerts. The backup
/// endpoint is a closed loopback port in each pod.
pub fn inside(tools: &Tools) -> Result<()> {
    let dir = shell::target().join(format!("live-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    install_crd()?;
    let created = wait::now();
    let _cluster = LiveCluster::start(&shell::target().join("image/quorate"), &dir)?;
    let address = format!("127.0.0.1:{OPERATOR_PORT}");
    let targets = json!([{"targets": [address], "labels": {"pod": "operator-0"}}]);
    let operator =
        json!({"job_name": "quorate-operator", "honor_labels": true, "static_configs": targets});
    let jobs = [member_job(pods(METRICS_PORT)?), operator];
    // Skip `QuorateMembersNotReady`: this test shortens alert delays, so pod starts would fire it.
    let is_loaded =
        |alert: &Alert| alert.file == "operator.yaml" && alert.name != "QuorateMembersNotReady";
    let prometheus = Prometheus::start(tools, &dir, PROMETHEUS_PORT, &jobs, is_loaded)?;
    let began = wait::now();
    kubectl(&["scale", "-n", NAMESPACE, "kvc/demo", "--replicas=5"])?;
    let ready = "--for=jsonpath={.status.readyReplicas}=5";
    kubectl(&["wait", "-n", NAMESPACE, "kvc/demo", ready, "--timeout=180s"])?;
    expected::check(&prometheus, "operator", began, || {
        Ok(Facts::from([(
            "age".to_owned(),
            created.elapsed().as_secs_f64(),
        )]))
    })
}

fn kubectl(args: &[&str]) -> Result<String> {
    shell::output("kubectl", args)
}

fn install_crd() -> Result<()> {
    // Use server-side apply, because the CRD is too large for the last-applied annotation.
    let apply = ["apply", "--server-side", "--force-conflicts"];
    kubectl(&[&apply[..], &["--filename", "deploy/crds.yaml"]].concat())?;
    // Poll, because `kubectl wait` fails on an object that has no conditions yet.
    let served = ["get", "--raw", "/apis/quorate.dev/v1alpha1"];
    wait::until(
        "the API server to serve KvClusters",
        Duration::from_secs(60),
        || kubectl(&served).is_ok_and(|list| list.contains("\"name\":\"kvclusters\"")),
    )
}

/// A three-member cluster and its operator process. Dropping this value removes both.
struct LiveCluster(Process);

impl LiveCluster {
    fn start(program: &Path, dir: &Path) -> Result<Self> {
        let manifest = dir.join("cluster.yaml");
        let text = format!(
            "apiVersion: v1\nkind: Namespace\nmetadata: {{name: {NAMESPACE}}}\n---\n\
             apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\n\
             metadata: {{name: demo, namespace: {NAMESPACE}}}\nspec:\n  replicas: 3\n  \
             backup: {{url: 's3://backups/demo', endpoint: 'http://127.0.0.1:1', \
             credentials: {{secretName: bucket}}}}\n---\n\
             apiVersion: v1\nkind: Secret\nmetadata: {{name: bucket, namespace: {NAMESPACE}}}\n\
             stringData: {{AWS_ACCESS_KEY_ID: unused, AWS_SECRET_ACCESS_KEY: unused}}\n"
        );
        std::fs::write(&manifest, text)?;
        kubectl(&["apply", "--filename", &manifest.to_string_lossy()])?;
        let log = std::fs::File::create(dir.join("operator.log"))?;
        let operator = Command::new(program)
            .args(["operator", "run", "--watch-namespaces", NAMESPACE])
            .arg(format!("--listen=127.0.0.1:{OPERATOR_PORT}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .map(Process::from)
            .context("cannot start the operator")?;
        let cluster = Self(operator);
        let name = ["-n", NAMESPACE, "kvc/demo", "--timeout=180s"];
        kubectl(
            &[
                &["wait", "--for=jsonpath={.status.readyReplicas}=3"],
                &name[..],
            ]
            .concat(),
        )?;
        Ok(cluster)
    }
}

impl Drop for LiveCluster {
    fn drop(&mut self) {
        // The test cluster may be in use afterward, so the KvCluster is deleted while its operator
        // runs.
        let delete = ["delete", "-n", NAMESPACE, "kvc/demo", "--timeout=60s"];
        let deleted = kubectl(&delete);
        let namespace = ["delete", "namespace", NAMESPACE, "--wait=false"];
        if let Err(error) = deleted.and(kubectl(&namespace)) {
            eprintln!("chart: cannot delete the KvCluster from the test cluster: {error:#}");
        }
        self.0.end();
    }
}

/// Returns the name of each member's pod, and its address with this port.
fn pods(port: u16) -> Result<Vec<(String, String)>> {
    let template =
        "--output=jsonpath={range .items[*]}{.metadata.name} {.status.podIP}{\"\\n\"}{end}";
    let label = "--selector=quorate.dev/cluster=demo";
    let text = kubectl(&["get", "pods", "-n", NAMESPACE, label, template])?;
    let pods = text.lines().filter_map(|line| line.split_once(' '));
    let pods: Vec<_> = pods
        .map(|(name, address)| (name.to_owned(), format!("{address}:{port}")))
        .collect();
    ensure!(pods.len() == 3, "expected three members, found {pods:?}");
    Ok(pods)
}

//! Scrapes a running cluster with Prometheus, and checks that every dashboard and alert query
//! returns data.
//!
//! `local` starts three members on loopback. `live` starts an operator and a cluster on the
//! Kubernetes test cluster. To reach them, it runs xtask again in that cluster's network, which
//! calls `inside`.

use super::dashboards::{questions, reporter};
use super::prometheus::{Prometheus, report};
use super::tools::Tools;
use crate::kube;
use anyhow::{Context, Result, bail, ensure};
use quorate_support::cluster::{self, Cluster};
use quorate_support::keyspaces::Admin;
use quorate_support::{shell, wait};
use serde_json::json;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Client port of the first member; the others follow at a distance of ten.
const BASE_PORT: u16 = 35_100;
const PROMETHEUS_PORT: u16 = 35_190;
/// The operator's page on the test cluster.
const OPERATOR_PORT: u16 = 35_180;
/// Where a member on Kubernetes serves clients, and its metrics.
const CLIENT_PORT: u16 = 2379;
const METRICS_PORT: u16 = 2382;
/// What the live cluster is called, as the queries ask for it.
const NAMESPACE: &str = "local";

/// Three members on loopback with a backup and a keyspace. The operator's queries are not asked.
pub fn local(tools: &Tools) -> Result<()> {
    let server = cluster::quorate()?;
    let dir = folder("scrape");
    let mut members = Cluster::start(&server, &dir.join("members"), BASE_PORT)?;
    let archive = dir.join("members/archive");
    let backup = [format!("--backup-url=file://{}", archive.display())];
    for slot in 0..3 {
        members.stop(slot)?;
        members.spawn(slot, &backup)?;
        members.wait_healthy()?;
    }
    Admin::enable(members.endpoint(0))?.add_keyspace("shop", json!({"quota_bytes": 1 << 20}))?;
    let targets = (0..3).map(|slot| {
        let address = format!("127.0.0.1:{}", members.port(slot));
        (format!("demo-{slot}"), address)
    });
    let config = member_targets(targets);
    let mut prometheus = Prometheus::start(tools, &dir, PROMETHEUS_PORT, &config)?;
    let mut questions = questions(|name| reporter(name) != "operator", false)?;
    // Whether the operator is up, only Prometheus itself says.
    questions.retain(|question| !question.expression.contains("job=\"quorate-operator\""));
    let endpoints = members.endpoints();
    let load = || load(&server.program, &endpoints, &["--user=shop:shop"]);
    let open = prometheus.ask_all(&questions, load)?;
    report("members on loopback", questions.len(), &open)
}

/// Builds the image and does the rest `inside` a test cluster: the one that is named, or one that
/// lasts as long as the check.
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

/// A cluster and an operator, in the network and with the credentials of a test cluster. The
/// cluster has no bucket and no keyspace, so the queries about those are not asked.
pub fn inside(tools: &Tools) -> Result<()> {
    let dir = folder("live");
    std::fs::create_dir_all(&dir)?;
    let program = shell::target().join("image/quorate");
    let questions = questions(
        |name| !name.contains("_backup_") && !name.contains("_keyspace_"),
        false,
    )?;
    install_crd()?;
    let _cluster = LiveCluster::start(&program, &dir)?;
    let config = format!(
        "{}{}",
        member_targets(pods(METRICS_PORT)?),
        format_args!(
            "  - job_name: quorate-operator\n    honor_labels: true\n    static_configs:\n      \
             - targets: ['127.0.0.1:{OPERATOR_PORT}']\n        labels: {{pod: operator-0}}\n"
        )
    );
    let mut prometheus = Prometheus::start(tools, &dir, PROMETHEUS_PORT, &config)?;
    let endpoints = pods(CLIENT_PORT)?.into_iter().map(|(_, address)| address);
    let endpoints = endpoints.collect::<Vec<_>>().join(",");
    let mut rounds = 0;
    let open = prometheus.ask_all(&questions, || {
        // Operations are seen only while they last.
        rounds += 1;
        if rounds == 2 {
            kubectl(&["scale", "-n", NAMESPACE, "kvc/demo", "--replicas=4"])?;
        }
        load(&program, &endpoints, &[])
    })?;
    report("operator and members on Kubernetes", questions.len(), &open)
}

fn kubectl(args: &[&str]) -> Result<String> {
    shell::output("kubectl", args)
}

fn install_crd() -> Result<()> {
    // On the server's side: an object of this size does not fit into the annotation of the other.
    let apply = ["apply", "--server-side", "--force-conflicts"];
    kubectl(&[&apply[..], &["--filename", "deploy/crds.yaml"]].concat())?;
    // Not `kubectl wait`: it fails on an object that has no conditions yet.
    let served = ["get", "--raw", "/apis/quorate.dev/v1alpha1"];
    wait::until(
        "the API server to serve KvClusters",
        Duration::from_secs(60),
        || kubectl(&served).is_ok_and(|list| list.contains("\"name\":\"kvclusters\"")),
    )
}

fn folder(what: &str) -> PathBuf {
    shell::root().join(format!("target/{what}-{}", std::process::id()))
}

/// The job of the members: name of the pod, and address.
fn member_targets(members: impl IntoIterator<Item = (String, String)>) -> String {
    let mut text = String::from("  - job_name: quorate-member\n    static_configs:\n");
    for (pod, address) in members {
        let _ = write!(
            text,
            "      - targets: ['{address}']\n        labels: {{namespace: {NAMESPACE}, \
             cluster: demo, pod: {pod}}}\n",
        );
    }
    text
}

/// Some writes, reads and transactions, so that nothing is missing for want of traffic.
fn load(program: &Path, endpoints: &str, flags: &[&str]) -> Result<()> {
    let run = |args: &[&str]| -> Result<()> {
        let output = Command::new(program)
            .args(args)
            .args(flags)
            .arg(format!("--endpoints={endpoints}"))
            .stdin(Stdio::null())
            .output()?;
        if !output.status.success() {
            let why = String::from_utf8_lossy(&output.stderr);
            bail!("`quorate {}`: {}", args.join(" "), why.trim());
        }
        Ok(())
    };
    for n in 0..3 {
        run(&["put", &format!("key-{n}"), "value"])?;
        run(&["get", &format!("key-{n}")])?;
    }
    run(&["del", "key-0"])
}

/// A cluster of three and the operator that looks after it; both end with the value.
struct LiveCluster(Child);

impl LiveCluster {
    fn start(program: &Path, dir: &Path) -> Result<Self> {
        let manifest = dir.join("cluster.yaml");
        let text = format!(
            "apiVersion: v1\nkind: Namespace\nmetadata: {{name: {NAMESPACE}}}\n---\n\
             apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\n\
             metadata: {{name: demo, namespace: {NAMESPACE}}}\nspec:\n  replicas: 3\n  \
             tls: {{client: {{mode: Disabled}}, peer: {{mode: Disabled}}}}\n"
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
            .context("cannot start the operator")?;
        let cluster = Self(operator);
        let name = ["-n", NAMESPACE, "kvc/demo", "--timeout=180s"];
        kubectl(&[&["wait", "--for=condition=Ready"], &name[..]].concat())?;
        Ok(cluster)
    }
}

impl Drop for LiveCluster {
    fn drop(&mut self) {
        // While the operator is there to let it go. The test cluster may be somebody's: leave
        // nothing.
        let delete = ["delete", "-n", NAMESPACE, "kvc/demo", "--timeout=60s"];
        let deleted = kubectl(&delete);
        let namespace = ["delete", "namespace", NAMESPACE, "--wait=false"];
        if let Err(error) = deleted.and(kubectl(&namespace)) {
            eprintln!("chart: cannot delete the KvCluster from the test cluster: {error:#}");
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Names of the members' pods, and the address of one of their ports.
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

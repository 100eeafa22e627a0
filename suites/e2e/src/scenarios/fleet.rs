//! Runs many clusters concurrently. None may delay another, and idle clusters must cost little.

use super::cluster::{self, Cluster, plain};
use super::{Kube, chart, containers, now, seconds_since};
use anyhow::{Context, Result, ensure};
use quorate_support::wait;
use serde_json::Value;
use std::time::Duration;

const SINGLES: usize = 30;
const TRIPLES: usize = 5;
const NAMESPACE: &str = "fleet";
/// How long it may take until all clusters are Available.
const AVAILABLE_MAX: Duration = Duration::from_secs(600);
/// How long the operator may take to settle before it is measured.
const SETTLED_MAX: Duration = Duration::from_secs(300);
const REST: Duration = Duration::from_secs(60);
/// The limit on the operator's resident memory, in MiB.
const RESIDENT_MIB_MAX: u64 = 150;
/// The limit on the idle operator's CPU usage, in percent of a core.
const CPU_PERCENT_MAX: f64 = 5.0;
/// The resources that the operator writes, directly or through Kubernetes controllers. Leases are
/// left out, because they are renewed by design.
const KINDS: &[&str] = &[
    "configmaps",
    "events",
    "kvclusters",
    "networkpolicies",
    "persistentvolumeclaims",
    "poddisruptionbudgets",
    "pods",
    "secrets",
    "serviceaccounts",
    "services",
    "statefulsets",
];

/// Measures an idle operator with 30 one-member clusters, 5 three-member ones and a broken one.
pub fn at_rest(kube: &Kube) -> Result<()> {
    let more = "  resources: {requests: {cpu: 1m, memory: 16Mi}}\n";
    let absent = "  image: {repository: quorate/absent}\n";
    let start = now();
    let stuck = Cluster::create_faulty(
        kube,
        NAMESPACE,
        &plain("stuck", 1, &format!("{more}{absent}")),
    )?;
    let named = |prefix: &str, count: usize, replicas: usize| -> Vec<String> {
        let manifest = |number| plain(&format!("{prefix}-{number}"), replicas, more);
        (0..count).map(manifest).collect()
    };
    let all = [named("one", SINGLES, 1), named("three", TRIPLES, 3)].concat();
    let args = ["create", "--namespace", NAMESPACE, "--filename=-"];
    let output = kube.try_kubectl(&args, &all.join("---\n"))?;
    ensure!(output.status.success(), "{output:?}");
    wait_for(
        kube,
        "all other clusters are Available",
        AVAILABLE_MAX,
        |object| object["metadata"]["name"] == "stuck" || is_settled(object),
    )?;
    println!(
        "  {} clusters settled in {:.1} s, beside one that is never ready",
        SINGLES + TRIPLES,
        seconds_since(start)
    );
    ensure!(
        !cluster::has(&stuck.object(), "Available", "True"),
        "a cluster without an image is Available"
    );
    // Delete the broken cluster first: the kubelet writes to the API while it retries the pull.
    stuck.kubectl(&["delete", "kvcluster", stuck.name(), "--timeout=60s"])?;
    measure(kube)?;
    kube.kubectl(&[
        "delete",
        "--namespace",
        NAMESPACE,
        "kvclusters",
        "--all",
        "--timeout=300s",
    ])?;
    kube.kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"])
        .map(drop)
}

fn is_settled(object: &Value) -> bool {
    object["status"]["operation"].is_null() && cluster::has(object, "Ready", "True")
}

fn wait_for(
    kube: &Kube,
    what: &str,
    longest: Duration,
    holds: impl Fn(&Value) -> bool,
) -> Result<()> {
    let get = ["get", "--namespace", NAMESPACE, "kvclusters"];
    let mut last = String::new();
    wait::until(what, longest, || {
        let Ok(list) = kube.json(&get) else {
            return false;
        };
        let objects = list["items"].as_array().map_or(&[][..], Vec::as_slice);
        let open: Vec<&Value> = objects.iter().filter(|object| !holds(object)).collect();
        last = open
            .first()
            .map(|object| cluster::conditions(object))
            .unwrap_or_default();
        !objects.is_empty() && open.is_empty()
    })
    .map_err(|error| error.context(format!("{last}\n{}", chart::operator_log(kube, 20))))
}

/// Waits for a minute without API writes, and checks the operator's CPU and memory usage during
/// that minute. Fails if there is no such minute before the deadline.
fn measure(kube: &Kube) -> Result<()> {
    let deadline = now() + SETTLED_MAX;
    loop {
        let before = (writes(kube)?, containers::operator_usage(kube)?);
        let start = now();
        wait::until("a minute is over", REST * 2, || now() - start >= REST)?;
        let seconds = seconds_since(start);
        let after = (writes(kube)?, containers::operator_usage(kube)?);
        let written: Vec<String> = before
            .0
            .iter()
            .zip(&after.0)
            .filter(|(before, after)| before.1 != after.1)
            .map(|(before, after)| format!("{} {}", after.1 - before.1, after.0))
            .collect();
        let cpu = (after.1.cpu_seconds - before.1.cpu_seconds) / seconds * 100.0;
        let resident = after.1.resident_bytes >> 20;
        println!(
            "  at rest for {seconds:.0} s: operator {resident} MiB, {cpu:.1} % of a core, writes: {}",
            if written.is_empty() {
                "none".to_owned()
            } else {
                written.join(", ")
            }
        );
        if !written.is_empty() && now() < deadline {
            continue;
        }
        ensure!(
            written.is_empty(),
            "the operator wrote while idle: {written:?}"
        );
        ensure!(
            resident < RESIDENT_MIB_MAX,
            "the operator has {resident} MiB"
        );
        ensure!(
            cpu < CPU_PERCENT_MAX,
            "the operator uses {cpu:.1} % of a core"
        );
        return Ok(());
    }
}

/// Returns the number of write requests for each resource, from the API server's metrics.
fn writes(kube: &Kube) -> Result<Vec<(&'static str, u64)>> {
    let metrics = kube.kubectl(&["get", "--raw", "/metrics"])?;
    let mut counts: Vec<(&str, u64)> = KINDS.iter().map(|kind| (*kind, 0)).collect();
    for line in metrics.lines() {
        let Some(labels) = line.strip_prefix("apiserver_request_total{") else {
            continue;
        };
        let writes = ["POST", "PUT", "PATCH", "APPLY", "DELETE"]
            .iter()
            .any(|verb| labels.contains(&format!("verb=\"{verb}\"")));
        if !writes {
            continue;
        }
        let number = line
            .rsplit(' ')
            .next()
            .and_then(|text| text.parse::<f64>().ok());
        let number = number.with_context(|| format!("a count in {line}"))?;
        for (kind, count) in &mut counts {
            if labels.contains(&format!("resource=\"{kind}\"")) {
                *count += number as u64;
            }
        }
    }
    // The clusters were just created, so a count of zero means that the metrics were misread.
    let clusters = counts.iter().find(|(kind, _)| *kind == "kvclusters");
    ensure!(
        clusters.is_some_and(|(_, count)| *count > 0),
        "the API server's metrics count no write of a KvCluster"
    );
    Ok(counts)
}

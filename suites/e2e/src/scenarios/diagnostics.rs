//! Checks that `kubectl get` and `kubectl describe` explain a problem and its remedy without the
//! logs. The columns must not look healthy when the cluster is not.

use super::Kube;
use super::cluster::{Cluster, condition, plain};
use super::follow::text;
use super::plugin::Plugin;
use anyhow::{Context, Result, ensure};
use quorate_support::wait;
use std::time::Duration;

/// How long the operator may take to report a problem, including the kubelet's image pull attempts.
const SAID_MAX: Duration = Duration::from_secs(90);
/// Small resource requests, so that a cordon is the only reason why a pod cannot be scheduled.
const SMALL: &str = "  resources: {requests: {cpu: 1m, memory: 16Mi}}\n";

/// The output that a user must see in one situation.
struct Expected {
    /// The type, status and reason of the condition that reports the problem.
    condition: [&'static str; 3],
    phase: &'static str,
    quorum: &'static str,
    /// Substrings that `kubectl describe` must print about the problem and its remedy.
    describe: &'static [&'static str],
    /// The reason of the expected event, or empty if no event is expected.
    event: &'static str,
}

/// Checks the diagnostics for PVCs whose StorageClass does not exist.
fn pending_volume(kube: &Kube) -> Result<()> {
    let manifest = plain("nowhere", 3, SMALL).replace(
        "storage: {size: 1Gi}",
        "storage: {size: 1Gi, storageClassName: no-such-class}",
    );
    let cluster = Cluster::create_faulty(kube, "tells-volume", &manifest)?;
    let expected = Expected {
        condition: ["Ready", "False", "VolumePending"],
        phase: "Bootstrapping",
        quorum: "Unknown",
        describe: &["StorageClass no-such-class", "kubectl describe pvc"],
        event: "VolumePending",
    };
    says(&cluster, &expected)?;
    cluster.clear()
}

/// Checks the diagnostics for a failed image pull. The registry is a closed loopback port.
fn missing_image(kube: &Kube) -> Result<()> {
    let image = "  image: {repository: 127.0.0.1:1/absent}\n";
    let manifest = plain("imageless", 3, &format!("{SMALL}{image}"));
    let cluster = Cluster::create_faulty(kube, "tells-image", &manifest)?;
    let expected = Expected {
        condition: ["Ready", "False", "ImagePullFailed"],
        phase: "Bootstrapping",
        quorum: "Unknown",
        describe: &["127.0.0.1:1/absent", "Correct spec.image"],
        event: "ImagePullFailed",
    };
    says(&cluster, &expected)?;
    cluster.clear()
}

/// Two of three members cannot be scheduled. The operator must not intervene, and the cluster must
/// recover when the node is uncordoned.
fn lost_quorum(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create_faulty(kube, "tells-quorum", &plain("lost", 3, SMALL))?;
    cluster.wait_converged(3)?;
    cluster.quorate(&cluster.pod(0), &["put", "a", "b"])?;
    let uuid = cluster.object()["status"]["clusterUUID"].clone();
    let cordon = Cordon::of(kube)?;
    let pods = [cluster.pod(1), cluster.pod(2)];
    cluster.kubectl(&["delete", "pod", &pods[0], &pods[1]])?;
    let expected = Expected {
        condition: ["QuorumHealthy", "False", "QuorumLost"],
        phase: "QuorumLost",
        quorum: "False",
        describe: &[
            "1 of 3 voters can participate and 2 are needed",
            "(lost-0): it is running and has its data",
            "(lost-1): it cannot be started: it cannot be scheduled",
            "Nothing is changed automatically",
        ],
        event: "QuorumLost",
    };
    says(&cluster, &expected)?;
    drop(cordon);
    cluster.wait_converged(3)?;
    let got = cluster.quorate(&cluster.pod(0), &["get", "a"])?;
    ensure!(
        got.lines().any(|line| line == "b") && cluster.object()["status"]["clusterUUID"] == uuid,
        "the cluster came back with different data: {got:?}"
    );
    cluster.clear()
}

/// Checks the diagnostics for a new member that does not start before its deadline.
fn stuck_learner(kube: &Kube) -> Result<()> {
    let deadline = format!("{SMALL}  repair: {{learnerDeadline: 5s}}\n");
    let cluster = Cluster::create_faulty(kube, "tells-learner", &plain("stuck", 1, &deadline))?;
    cluster.wait_converged(1)?;
    let cordon = Cordon::of(kube)?;
    cluster.scale(3)?;
    let expected = Expected {
        condition: ["Ready", "False", "LearnerStuck"],
        phase: "Stalled",
        quorum: "True",
        describe: &[
            "did not catch up before its deadline",
            "Check the events and the log of its pod",
        ],
        event: "LearnerStuck",
    };
    says(&cluster, &expected)?;
    drop(cordon);
    cluster.clear()
}

/// Checks the diagnostics for an invalid spec that passes the API server's validation.
fn invalid_spec(kube: &Kube) -> Result<()> {
    let config = "  config: {heartbeat-interval: \"2000\", election-timeout: \"1000\"}\n";
    let manifest = plain("wrong", 1, &format!("{SMALL}{config}"));
    let cluster = Cluster::create_faulty(kube, "tells-spec", &manifest)?;
    let expected = Expected {
        condition: ["Stalled", "True", "InvalidSpec"],
        phase: "Stalled",
        quorum: "",
        describe: &["spec.config", "heartbeat-interval", "election-timeout"],
        event: "InvalidSpec",
    };
    says(&cluster, &expected)?;
    // A cluster with an invalid spec must still be deletable.
    cluster.kubectl(&["delete", "kvcluster", cluster.name(), "--timeout=60s"])?;
    cluster.clear()
}

/// Checks the diagnostics for a cluster with `spec.paused` set.
fn paused(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create(kube, "tells-pause", &plain("calm", 1, SMALL))?;
    cluster.wait_converged(1)?;
    cluster.patch(r#"{"spec":{"paused":true}}"#)?;
    let expected = Expected {
        condition: ["Reconciling", "False", "Paused"],
        phase: "Paused",
        quorum: "True",
        describe: &[
            "Reconciliation is paused while spec.paused is true. Set it to false",
            "Warnings: spec.tls.peer.mode: traffic is not encrypted",
        ],
        event: "Paused",
    };
    says(&cluster, &expected)?;
    cluster.clear()
}

pub fn everything(kube: &Kube) -> Result<()> {
    pending_volume(kube)?;
    missing_image(kube)?;
    stuck_learner(kube)?;
    invalid_spec(kube)?;
    paused(kube)?;
    lost_quorum(kube)
}

/// Waits for the expected condition, and then checks the output of kubectl and the plugin.
fn says(cluster: &Cluster, expected: &Expected) -> Result<()> {
    let [type_, status, reason] = expected.condition;
    let what = format!("{} reports {type_}={status} {reason}", cluster.name());
    cluster.wait(&what, SAID_MAX, |object| {
        let found = condition(object, type_);
        found["status"] == status
            && found["reason"] == reason
            && text(&object["status"]["phase"]) == expected.phase
    })?;
    let columns = columns(cluster)?;
    let column = |name: &str| columns.iter().find(|(title, _)| title == name);
    for (name, wanted) in [("PHASE", expected.phase), ("QUORUM", expected.quorum)] {
        let found = column(name).map_or("", |(_, value)| value);
        ensure!(
            found == wanted,
            "kubectl get shows {name} {found:?} instead of {wanted:?}"
        );
    }
    let describe = describe(cluster, expected.event)?;
    // `kubectl describe` does not wrap lines, so the expected text is never split.
    for part in expected.describe {
        ensure!(
            describe.contains(part),
            "kubectl describe does not show {part:?}:\n{describe}"
        );
    }
    let screen = Plugin::new(cluster)?.says("status", reason == "Paused", reason)?;
    let rows: usize = screen
        .lines()
        .map(|line| line.chars().count().div_ceil(80).max(1))
        .sum();
    ensure!(
        rows <= 22
            && screen.contains("\nDo: ")
            && screen.contains("recover-quorum") == reason.contains("Quorum"),
        "kubectl quorate status printed:\n{screen}"
    );
    print!("{screen}");
    let shown: Vec<String> = columns
        .iter()
        .map(|(title, value)| format!("{title}={value}"))
        .collect();
    println!("  {reason:<16} {}", shown.join(" "));
    Ok(())
}

/// Returns the title and the value of each column of `kubectl get kvc`.
fn columns(cluster: &Cluster) -> Result<Vec<(String, String)>> {
    let table = cluster.kubectl(&["get", "kvc", cluster.name()])?;
    let (titles, values) = table.split_once('\n').context("kubectl get printed")?;
    // An empty column has only spaces, so split the values at the offsets of the titles.
    let starts: Vec<usize> = titles
        .char_indices()
        .filter(|(at, letter)| {
            *letter != ' ' && (*at == 0 || titles.as_bytes().get(at - 1) == Some(&b' '))
        })
        .map(|(at, _)| at)
        .collect();
    let ends = starts.iter().skip(1).copied().chain([usize::MAX]);
    let cut = |line: &str, from: usize, to: usize| -> String {
        let line = line.trim_end();
        let to = to.min(line.len());
        line.get(from..to).unwrap_or_default().trim().to_owned()
    };
    Ok(starts
        .iter()
        .zip(ends)
        .map(|(from, to)| (cut(titles, *from, to), cut(values, *from, to)))
        .collect())
}

/// Waits until `kubectl describe kvc` shows the event, and returns its output.
fn describe(cluster: &Cluster, event: &str) -> Result<String> {
    let mut said = String::new();
    let there = |said: &str| {
        let events = said.split("\nEvents:").nth(1).unwrap_or_default();
        event.is_empty() || events.contains(event)
    };
    wait::until(
        &format!("kubectl describe shows the event {event}"),
        SAID_MAX,
        || {
            let now = cluster.kubectl(&["describe", "kvc", cluster.name()]);
            said = now.unwrap_or_else(|error| format!("{error:#}"));
            there(&said)
        },
    )
    .with_context(|| said.clone())?;
    Ok(said)
}

/// Keeps the node cordoned until this value is dropped.
struct Cordon<'a> {
    kube: &'a Kube,
    node: String,
}

impl<'a> Cordon<'a> {
    fn of(kube: &'a Kube) -> Result<Self> {
        let nodes = kube.kubectl(&["get", "nodes", "--output=name"])?;
        let node = nodes.lines().next().context("a node")?.to_owned();
        kube.kubectl(&["cordon", &node])?;
        Ok(Self { kube, node })
    }
}

impl Drop for Cordon<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.kube.kubectl(&["uncordon", &self.node]) {
            eprintln!("kube test: {} stays cordoned: {error:#}", self.node);
        }
    }
}

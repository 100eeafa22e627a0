//! Tests a user's first steps: install the chart, apply the example, and use the cluster.

use super::cluster::{self, Cluster};
use super::{Kube, chart, now, seconds_since};
use anyhow::{Result, ensure};
use quorate_support::shell;
use std::time::Duration;

/// How long the first cluster may take to become Available. The target is 15 s, but a busy machine
/// is slower, so the time is printed and not checked against the target.
const AVAILABLE_MAX: Duration = Duration::from_secs(90);

/// Runs `helm test`, applies the example, and prints the time until it is Available and has three
/// Ready voters. Then writes through one member and reads through each.
pub fn first_cluster(kube: &Kube) -> Result<()> {
    chart::test(kube)?;
    let example = shell::read(&shell::root().join("deploy/examples/kvcluster.yaml"))?;
    let start = now();
    let cluster = Cluster::create(kube, "first", &example)?;
    cluster.wait("the example is Available", AVAILABLE_MAX, |object| {
        cluster::has(object, "Available", "True")
    })?;
    println!("  Available {:.1} s after the apply", seconds_since(start));
    cluster.wait_converged(3)?;
    println!(
        "  three voters Ready {:.1} s after the apply",
        seconds_since(start)
    );
    cluster.quorate(&cluster.pod(0), &["put", "a", "b"])?;
    for slot in 0..3 {
        let got = cluster.quorate(&cluster.pod(slot), &["get", "a"])?;
        ensure!(
            got.lines().any(|line| line == "b"),
            "ordinal {slot} has {got:?}"
        );
    }
    // The README tells users to wait for this condition.
    cluster.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "kvc/example",
        "--timeout=60s",
    ])?;
    let columns = cluster.kubectl(&["get", "kvc"])?;
    ensure!(columns.contains("3/3"), "kubectl get kvc printed {columns}");
    cluster.clear()
}

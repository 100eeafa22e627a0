//! Compares the updates, watches and paged lists of kube-apiserver, with and without mutual TLS.
//!
//! Each round starts a new cluster, so that its history and peak memory do not depend on earlier
//! rounds. `suites/go/kubernetes/kubernetes.go` sends the requests and verifies the responses.

use super::compare::{Comparison, Latency, Sample};
use super::load::{Measured, Stage};
use super::report::{Report, Table};
use anyhow::{Context, Result};
use quorate_support::cluster::Cluster;

pub const OBJECTS: u32 = 20_000;
/// `list` reads what `update` wrote.
const LOADS: [&str; 2] = ["update", "list"];

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (security, is_tls) in [("plain", false), ("mutual TLS", true)] {
        let titles = LOADS.map(|load| format!("kubernetes {load}, {security}"));
        let Some(last) = titles.iter().rposition(|title| stage.selects(title)) else {
            continue;
        };
        let rounds = stage
            .interleave(stage.options.rounds, |which| {
                round(stage, which, is_tls, last + 1)
            })
            .with_context(|| titles[last].clone())?;
        for (at, title) in titles.iter().enumerate().filter(|it| stage.selects(it.1)) {
            let of_load = |rounds: &Vec<Vec<Sample>>| rounds.iter().map(|it| it[at]).collect();
            let comparison = Comparison {
                title,
                table: Table::Kubernetes,
                latency: Latency::Both,
                memory: Some("MiB at peak"),
            };
            comparison.record(stage, &Vec::from_iter(rounds.iter().map(of_load)), report);
        }
    }
    Ok(())
}

/// Runs the first `loads` workloads on a new cluster, and returns a sample of each.
fn round(stage: &Stage, which: u16, is_tls: bool, loads: usize) -> Result<Vec<Sample>> {
    let cluster = stage.start_secured(which, is_tls)?;
    let flags = format!("--objects={}", stage.scaled(OBJECTS, 1));
    let sample = |load: &&str| {
        let measured = Measured::run(
            &stage.tools.kubernetes,
            &cluster,
            &format!("{flags} {load}"),
        )?;
        Ok(Sample::new(&measured, peak_mib(&cluster)?))
    };
    LOADS[..loads].iter().map(sample).collect()
}

/// Returns the most memory that any member has used since it started.
pub fn peak_mib(cluster: &Cluster) -> Result<f64> {
    let mut peak = 0;
    for slot in 0..cluster.size() {
        peak = cluster.process(slot).peak_resident_bytes()?.max(peak);
    }
    Ok(peak as f64 / f64::from(1 << 20))
}

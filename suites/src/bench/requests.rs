//! Compares single kinds of request, using etcd's benchmark tool.

use super::compare::{Comparison, Latency, Sample};
use super::control::{control, leader};
use super::load::Stage;
use super::report::{Report, Table};
use anyhow::{Context, Result, bail};
use quorate_support::cluster::Cluster;
use quorate_support::etcd;
use std::process::Command;

/// Which members the clients talk to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum At {
    All,
    Leader,
    Follower,
}

struct Row {
    name: &'static str,
    clients: u32,
    connections: u32,
    total: u32,
    command: &'static [&'static str],
    at: At,
}

const PUT: &[&str] = &[
    "put",
    "--key-size=16",
    "--val-size=256",
    "--key-space-size=100000",
    "--sequential-keys",
];
const TXN_PUT: &[&str] = &[
    "txn-put",
    "--key-size=16",
    "--val-size=256",
    "--key-space-size=100000",
    "--txn-ops=8",
];
/// This load counts events as requests. Each put produces one event for every watcher.
const WATCH: &[&str] = &["watch", "--streams=10", "--watch-per-stream=100"];
const WATCHERS: u32 = 1000;
const LINEARIZABLE: &[&str] = &["range", KEY, "--consistency=l"];
const SERIALIZABLE: &[&str] = &["range", KEY, "--consistency=s"];
/// The key that the read workloads fetch. It is written before the first workload runs.
const KEY: &str = "bench-key-000001";

const KEEP_ALIVE: &[&str] = &["lease-keepalive"];

#[rustfmt::skip]
const ROWS: &[Row] = &[
    row("put, 1 client", 1, 1, 3_000, PUT).at(At::Leader),
    row("put, 1 client", 1, 1, 3_000, PUT).at(At::Follower),
    row("put, 64 clients", 64, 8, 40_000, PUT),
    row("put, 512 clients", 512, 32, 60_000, PUT),
    row("linearizable get, 1 client", 1, 1, 5_000, LINEARIZABLE).at(At::Leader),
    row("linearizable get, 1 client", 1, 1, 5_000, LINEARIZABLE).at(At::Follower),
    row("linearizable get, 512 clients", 512, 32, 100_000, LINEARIZABLE),
    row("serializable get, 512 clients", 512, 32, 120_000, SERIALIZABLE),
    row("put, 4000 connections", 4_000, 4_000, 60_000, PUT),
    row("txn of 8 puts, 256 clients", 256, 32, 20_000, TXN_PUT),
    row("keep-alive, 256 clients", 256, 32, 60_000, KEEP_ALIVE),
    row("event, 1000 watchers", 10, 10, 2_000_000, WATCH),
];

const fn row(
    name: &'static str,
    clients: u32,
    connections: u32,
    total: u32,
    command: &'static [&'static str],
) -> Row {
    Row {
        name,
        clients,
        connections,
        total,
        command,
        at: At::All,
    }
}

impl Row {
    /// Returns the same load with its clients connected to the member that `at` selects.
    const fn at(mut self, at: At) -> Self {
        self.at = at;
        self
    }

    fn title(&self) -> String {
        match self.at {
            At::All => self.name.to_owned(),
            At::Leader => format!("{}, leader", self.name),
            At::Follower => format!("{}, follower", self.name),
        }
    }
}

/// Runs the selected request benchmarks. They share one etcd cluster and one Quorate cluster.
pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    let rows = Vec::from_iter(ROWS.iter().filter(|row| stage.selects(&row.title())));
    if rows.is_empty() {
        return Ok(());
    }
    let mut clusters = Vec::new();
    for (which, server) in (0..).zip(stage.servers) {
        let cluster = Cluster::start(server, &stage.dir.join(server.name), stage.port(which))?;
        put_key(stage.tools, &cluster)?;
        clusters.push(cluster);
    }
    for row in rows {
        let samples = stage.interleave(stage.options.rounds, |which| {
            round(
                row,
                stage.options.scale,
                stage.tools,
                &clusters[usize::from(which)],
            )
        })?;
        let comparison = Comparison {
            title: &row.title(),
            table: Table::Requests,
            // etcd's benchmark tool does not measure the latency of watch events.
            latency: if row.command == WATCH {
                Latency::Unknown
            } else {
                Latency::Both
            },
            memory: None,
        };
        comparison.record(stage, &samples, report);
    }
    Ok(())
}

/// Sends each workload that needs few connections once, without measuring it.
pub fn send_all(tools: &etcd::Tools, cluster: &Cluster, scale: f64) -> Result<()> {
    put_key(tools, cluster)?;
    let mut rows = ROWS.iter().filter(|row| row.connections <= 100);
    rows.try_for_each(|row| round(row, scale, tools, cluster).map(drop))
}

fn put_key(tools: &etcd::Tools, cluster: &Cluster) -> Result<()> {
    control(&tools.etcdctl, cluster, 0, &["put", KEY, &"v".repeat(256)]).map(drop)
}

fn round(row: &Row, scale: f64, tools: &etcd::Tools, cluster: &Cluster) -> Result<Sample> {
    let (flag, each) = match row.command {
        WATCH => ("--put-total", WATCHERS),
        _ => ("--total", 1),
    };
    // The tool prints no p99 for fewer than 100 requests.
    let least = row.clients.max(100 / each);
    let total = ((f64::from(row.total / each) * scale) as u32).max(least);
    let endpoints = match row.at {
        At::All => cluster.endpoints(),
        At::Leader => cluster.endpoint(leader(&tools.etcdctl, cluster)?),
        At::Follower => cluster.endpoint((leader(&tools.etcdctl, cluster)? + 1) % 3),
    };
    let before = cluster.cpu_seconds()?;
    let output = Command::new(&tools.benchmark)
        .arg(format!("--endpoints={endpoints}"))
        .arg(format!("--clients={}", row.clients))
        .arg(format!("--conns={}", row.connections))
        .arg("--precise")
        .args(row.command)
        .arg(format!("{flag}={total}"))
        .output()
        .context("cannot start etcd's load tool")?;
    let cpu = cluster.cpu_seconds()? - before;
    let text = String::from_utf8_lossy(&output.stdout);
    let rejected = rejected(&text).filter(|count| output.status.success() && *count < total / 10);
    let Some(rejected) = rejected else {
        bail!("the load tool failed on \"{}\":\n{text}", row.title());
    };
    if rejected > 0 {
        let server = cluster.server_name();
        println!("  {server} was overloaded, and rejected {rejected} of {total} requests");
    }
    // The watch load prints a summary for creating watchers first, so use the last summary.
    let text = &text[text.rfind("Summary:").unwrap_or(0)..];
    Ok(Sample {
        per_second: number(text, "Requests/sec:")?,
        p50_ms: number(text, "50% in")? * 1e3,
        p99_ms: number(text, "99% in")? * 1e3,
        cpu_us: cpu * 1e6 / f64::from((total - rejected) * each),
        memory: 0.0,
    })
}

/// Returns the number of requests that were rejected for overload, or `None` after any other error.
/// etcd rejects requests when it applies them much more slowly than it commits them.
fn rejected(text: &str) -> Option<u32> {
    let Some((_, errors)) = text.split_once("Error distribution:") else {
        return Some(0);
    };
    let (count, error) = errors.trim().strip_prefix('[')?.split_once(']')?;
    let is_overload = error.trim() == "etcdserver: too many requests";
    count.parse().ok().filter(|_| is_overload)
}

/// Returns the number after a label in the output of the benchmark tool.
pub fn number(text: &str, label: &str) -> Result<f64> {
    let line = text
        .lines()
        .find(|line| line.trim_start().starts_with(label))
        .with_context(|| format!("the load tool printed no \"{label}\":\n{text}"))?;
    let rest = line.trim_start().trim_start_matches(label);
    let word = rest
        .split_whitespace()
        .next()
        .context("nothing after the label")?;
    Ok(word.parse()?)
}

#[cfg(test)]
mod tests {
    use super::rejected;

    #[test]
    fn overload_rejections_are_counted_and_other_errors_fail() {
        let report = |errors: &str| format!("Summary:\n  Total:\t1 secs.\n{errors}");
        let overload = "Error distribution:\n  [12]\tetcdserver: too many requests\n";
        let other = "  [1]\tetcdserver: request timed out\n";
        assert_eq!(rejected(&report("")), Some(0));
        assert_eq!(rejected(&report(overload)), Some(12));
        assert_eq!(rejected(&report(&format!("{overload}{other}"))), None);
        let only_other = format!("Error distribution:\n{other}");
        assert_eq!(rejected(&report(&only_other)), None);
    }
}

//! Compares what a client with all three endpoints sees while one member's disk is slow or stalled.
//!
//! The client is `suites/go/steady/steady.go`, and `syncs.c` delays the syncs of either server.

use super::control::leader;
use super::load::{ETCD, QUORATE, Stage, above, figures};
use super::publish::pair;
use super::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::etcd;
use quorate_support::wrappers::with_delays;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

const HEALTHY: Duration = Duration::from_secs(10);
const FAULTY: Duration = Duration::from_secs(20);
/// With a slow disk, the p99 may be twice the healthy p99, or 20 ms if that is more.
const P99_GOAL: (f64, f64) = (2.0, 20.0);

/// Each case: its name, the sync delay in ms, and the slow member (0: leader, 1: a follower).
const ROWS: [(&str, u32, usize); 4] = [
    ("disk: syncs of 200 ms on the leader", 200, 0),
    ("disk: syncs of 200 ms on a follower", 200, 1),
    ("disk: a stall of 20 s on the leader", u32::MAX, 0),
    ("disk: a stall of 20 s on a follower", u32::MAX, 1),
];

struct Outcome {
    failed: f64,
    p99_ms: f64,
    healthy_p99_ms: f64,
}

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (title, delay_ms, offset) in ROWS.into_iter().filter(|row| stage.selects(row.0)) {
        let outcomes = stage.interleave(1, |which| measure(stage, which, delay_ms, offset));
        let outcomes = Vec::from_iter(outcomes.context(title)?.into_iter().flatten());
        report.print_heading(
            Table::Disk,
            "one bad disk, under 500 puts and 500 reads per second",
        );
        for (server, it) in stage.servers.iter().zip(&outcomes) {
            println!(
                "{title:<36} {:<8} {:>6} failed; the p99 is {:.1} ms, and {:.1} ms when healthy",
                server.name, it.failed, it.p99_ms, it.healthy_p99_ms
            );
        }
        let ours = &outcomes[usize::from(QUORATE)];
        let theirs = &outcomes[usize::from(ETCD)];
        let goal_ms = P99_GOAL.1.max(P99_GOAL.0 * ours.healthy_p99_ms);
        let missed = [
            above("the number of failures", ours.failed, 0.0),
            above("the p99 in ms", ours.p99_ms, goal_ms),
        ];
        let missed = missed.into_iter().flatten();
        report
            .missed
            .extend(missed.map(|it| format!("{title}: {it}")));
        let cells = vec![
            pair(ours.failed, theirs.failed, 0),
            pair(ours.p99_ms, theirs.p99_ms, 1),
            pair(ours.healthy_p99_ms, theirs.healthy_p99_ms, 1),
        ];
        report.add(Table::Disk, title, cells);
    }
    Ok(())
}

fn measure(stage: &Stage, which: u16, delay_ms: u32, offset: usize) -> Result<Outcome> {
    let server = with_delays(&stage.servers[usize::from(which)], stage.dir, 0)?;
    let cluster = Cluster::start(&server, &stage.dir.join(server.name), stage.port(which))?;
    let slot = (leader(&stage.tools.etcdctl, &cluster)? + offset) % cluster.size();
    let delay = cluster.data(slot).with_extension("delay");
    let delay_for = |delay_ms: u32, duration| {
        std::fs::write(&delay, delay_ms.to_string())?;
        std::thread::sleep(duration);
        std::fs::remove_file(&delay)
    };
    let [failed_before, healthy_p99_ms] = load(&cluster, || delay_for(0, HEALTHY))?;
    ensure!(failed_before == 0.0, "requests failed with healthy disks");
    let [failed, p99_ms] = load(&cluster, || delay_for(delay_ms, FAULTY))?;
    Ok(Outcome {
        failed,
        p99_ms,
        healthy_p99_ms,
    })
}

/// Runs the client while `during` runs. Returns the number of failures, and the p99 in ms.
fn load(cluster: &Cluster, during: impl FnOnce() -> std::io::Result<()>) -> Result<[f64; 2]> {
    let mut client = Command::new(etcd::client("steady")?)
        .arg(format!("--endpoints={}", cluster.endpoints()))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start the client")?;
    let mut lines = BufReader::new(client.stdout.take().context("no output")?).lines();
    let ran = lines.next().map(|_| during());
    drop(client.stdin.take());
    let result = lines.next();
    ensure!(client.wait()?.success(), "the client failed");
    ran.transpose()?;
    figures(&result.context("the client printed no result")??)
}

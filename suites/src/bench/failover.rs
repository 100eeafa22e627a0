//! Compares how long writes stall when the leader's process is killed or terminated.
//!
//! The writer is `suites/go/failover/failover.go`. The servers take turns.

use super::control::leader;
use super::load::{ETCD, QUORATE, Stage, figures};
use super::publish::pair;
use super::report::{Report, Table};
use super::stats::{Ratio, divide, median, percentile};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Layout};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// etcd is stopped this often, which is enough for its median.
const ROUNDS: u32 = 20;
/// After a SIGKILL, the median write outage may be at most this fraction of etcd's.
const MEDIAN_GOAL: f64 = 0.03;
/// The longest one may be at most this fraction of etcd's median.
const WORST_GOAL: f64 = 0.20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Signal {
    Kill,
    Terminate,
}

/// Each row's title, members, signal, and how often Quorate's leader is stopped in each round. Rare
/// slow failovers show only in hundreds of kills.
const ROWS: [(&str, usize, Signal, usize); 3] = [
    ("failover, SIGKILL, 3 members", 3, Signal::Kill, 15),
    ("failover, SIGKILL, 5 members", 5, Signal::Kill, 1),
    ("failover, SIGTERM, 3 members", 3, Signal::Terminate, 1),
];

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (title, members, signal, stops) in ROWS.into_iter().filter(|row| stage.selects(row.0)) {
        let gaps = measure(stage, members, signal, stops).context(title)?;
        record(stage, title, signal, &gaps, report);
    }
    Ok(())
}

/// Returns the longest write outage after each kill of the leader in milliseconds, by server.
fn measure(stage: &Stage, members: usize, signal: Signal, stops: usize) -> Result<Vec<Vec<f64>>> {
    let mut clusters = Vec::new();
    for (which, _) in (0..).zip(stage.servers) {
        let layout = Layout {
            members,
            ..Layout::default()
        };
        clusters.push((stage.start_as(which, "", layout)?, 0));
    }
    let rounds = stage.interleave(stage.scaled(ROUNDS, 1) as usize, |which| {
        let (cluster, kills) = &mut clusters[usize::from(which)];
        let mut gaps = Vec::new();
        for _ in 0..if which == ETCD { 1 } else { stops } {
            *kills += 1;
            gaps.push(fail_over(stage, cluster, signal, *kills)?);
        }
        Ok(gaps)
    })?;
    Ok(rounds.iter().map(|gaps| gaps.concat()).collect())
}

/// Stops the leader under writes, restarts it, and returns the longest write outage in ms.
fn fail_over(stage: &Stage, cluster: &mut Cluster, signal: Signal, number: usize) -> Result<f64> {
    let leader = leader(&stage.tools.etcdctl, cluster)?;
    // Write through a different follower each time, because one of them becomes the next leader.
    let follower = (leader + 1 + number % (cluster.size() - 1)) % cluster.size();
    let mut writer = Command::new(&stage.tools.failover)
        .arg(format!("--endpoint={}", cluster.endpoint(follower)))
        .arg(format!("--prefix=failover-{number}"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start the writer")?;
    let mut lines = BufReader::new(writer.stdout.take().context("no output")?).lines();
    let stopped = lines
        .next()
        .context("the writer failed")
        .and_then(|_| match signal {
            Signal::Kill => {
                cluster.kill(leader);
                Ok(())
            }
            Signal::Terminate => cluster.terminate(leader),
        });
    drop(writer.stdin.take());
    let result = lines.next();
    ensure!(
        writer.wait()?.success(),
        "the writer failed. The log of its member:\n{}",
        cluster.log_tail(follower)
    );
    stopped?;
    let [gap_ms] = figures(&result.context("the writer printed no result")??)?;
    cluster.restart(leader)?;
    Ok(gap_ms)
}

/// Returns Quorate's `statistic` of the write outages divided by etcd's. The ratio's minimum and
/// maximum come from splitting the outages into `rounds` groups.
fn ratio(ours: &[f64], theirs: &[f64], rounds: usize, statistic: fn(&[f64]) -> f64) -> Ratio {
    let by_round = |gaps: &[f64]| {
        let groups = gaps.chunks(gaps.len().div_ceil(rounds.max(1)));
        Vec::from_iter(groups.map(statistic))
    };
    let rounds = Ratio::of(&by_round(ours), &by_round(theirs));
    let value = divide(statistic(ours), statistic(theirs));
    Ratio {
        value,
        min: rounds.min.min(value),
        max: rounds.max.max(value),
    }
}

fn p90(gaps: &[f64]) -> f64 {
    percentile(gaps, 90)
}

fn record(stage: &Stage, title: &str, signal: Signal, gaps: &[Vec<f64>], report: &mut Report) {
    let heading = format!(
        "{:<44} {:<8} {:>9} {:>9} {:>9}  {:<24} p90 ratio (spread)",
        "longest gap between writes", "", "median ms", "p90 ms", "max ms", "median ratio (spread)"
    );
    report.print_heading(Table::Failover, &heading);
    let ours = &gaps[usize::from(QUORATE)];
    let theirs = &gaps[usize::from(ETCD)];
    let ratios =
        |gaps| [median, p90].map(|statistic| ratio(gaps, theirs, stage.options.rounds, statistic));
    for ((which, server), gaps) in (0..).zip(stage.servers).zip(gaps) {
        let [of_median, of_p90] = ratios(gaps).map(|it| it.to_string());
        println!(
            "{:<44} {:<8} {:>9.1} {:>9.1} {:>9.1}  {of_median:<24} {of_p90}",
            if which == ETCD { title } else { "" },
            server.name,
            median(gaps),
            p90(gaps),
            percentile(gaps, 100)
        );
    }
    let [of_median, of_p90] = ratios(ours);
    match signal {
        // Ignore the spread between rounds: these goals apply to all kills together.
        Signal::Kill => {
            report.judge(
                title,
                "the median gap",
                of_median.without_spread(),
                MEDIAN_GOAL,
            );
            let worst = Ratio::of(&[percentile(ours, 100)], &[median(theirs)]);
            report.judge(
                title,
                "the worst gap, next to the median,",
                worst,
                WORST_GOAL,
            );
        }
        Signal::Terminate => report.judge(title, "the median gap", of_median, 1.0),
    }
    let cells = vec![
        pair(median(ours), median(theirs), 1),
        pair(p90(ours), p90(theirs), 1),
        pair(percentile(ours, 100), percentile(theirs, 100), 1),
        of_median.to_string(),
        of_p90.to_string(),
    ];
    report.add(Table::Failover, title, cells);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failover_benchmark_ratio_has_min_and_max_from_groups_of_samples() {
        let ours = [10.0, 20.0, 90.0, 30.0, 40.0, 50.0];
        let found = ratio(&ours, &[100.0; 6], 2, median);
        assert_eq!((found.value, found.min, found.max), (0.35, 0.2, 0.4));
        let found = ratio(&ours, &[100.0; 6], 50, p90);
        assert_eq!((found.value, found.min, found.max), (0.9, 0.1, 0.9));
    }
}

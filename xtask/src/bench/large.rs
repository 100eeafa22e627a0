//! Finds the highest write rate of a very large Kubernetes cluster that each server sustains, and
//! then offers twice that rate. `xtask/support/src/large.go` describes the load.

use super::control::leader;
use super::load::{ETCD, QUORATE, Stage, figures};
use super::publish::number;
use super::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{self, Cluster};
use quorate_support::{etcd, http};
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

const TITLE: &str = "large cluster";
const NODES: u32 = 130_000;
const PODS: u32 = 10_000;
/// Each rate is offered for this long, which includes one compaction.
const STEP_SECONDS: f64 = 10.0;
const P99_MS_MAX: f64 = 100.0;
/// The search starts at this many writes per second, and gives up below a quarter of it.
const FIRST_RATE: f64 = 500.0;
/// The search ends when a failed rate is at most this many times the best one.
const PRECISION: f64 = 1.1;
/// Quorate must sustain this many times etcd's rate.
const RATE_GOAL: f64 = 3.0;
/// At twice its sustained rate, Quorate must still complete this share of that rate.
const OVERLOAD_GOAL: f64 = 0.8;

/// The result of offering one rate. The times are per completed write, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Step {
    offered: f64,
    completed: f64,
    p99_ms: f64,
    /// The Raft term at the end of the step.
    term: f64,
    /// The number of renewed leases that have expired since the cluster started.
    expired: f64,
    cpu_us: f64,
    leader_cpu_us: f64,
    /// The time in the leader's event loop, which only one thread runs at a time. It is 0 for etcd.
    serial_us: f64,
}

impl Step {
    /// A server that falls behind with its watchers completes less than it is offered.
    fn is_sustained(&self) -> bool {
        self.p99_ms < P99_MS_MAX && self.completed >= 0.97 * self.offered
    }
}

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    if !stage.selects(TITLE) {
        return Ok(());
    }
    let results = stage.interleave(1, |which| measure(stage, which))?;
    for (server, results) in stage.servers.iter().zip(&results) {
        let [best, overload] = results[0];
        let mut cells = Vec::from_iter(
            [
                best.offered,
                best.p99_ms,
                best.cpu_us,
                overload.completed,
                overload.p99_ms,
                overload.term - best.term,
                overload.expired,
            ]
            .map(|figure| number(figure, 0)),
        );
        cells.push(match best.serial_us > 0.0 {
            true => number(best.serial_us, 1),
            false => "n/a".to_owned(),
        });
        report.add(Table::Large, server.name, cells, None);
    }
    let [[theirs, _], [ours, overload]] = [ETCD, QUORATE].map(|it| results[usize::from(it)][0]);
    let times = ours.offered / theirs.offered;
    println!("{TITLE}: Quorate sustains {times:.1} times etcd's rate");
    let goals = [
        (times >= RATE_GOAL, "the rate is below three times etcd's"),
        (
            overload.completed >= OVERLOAD_GOAL * ours.offered,
            "an overload completes less than 80% of the sustained rate",
        ),
        (overload.term == ours.term, "an overload causes an election"),
        (overload.expired == 0.0, "a renewed lease has expired"),
    ];
    let missed = goals.into_iter().filter(|(is_met, _)| !is_met);
    let missed = missed.map(|(_, what)| format!("{TITLE}: {what}"));
    report.missed.extend(missed);
    Ok(())
}

/// Returns the highest sustained step of a server, and the step at twice that rate.
fn measure(stage: &Stage, which: u16) -> Result<[Step; 2]> {
    println!("\n{TITLE}, {}", stage.servers[usize::from(which)].name);
    let cluster = stage.start(which)?;
    let mut load = Load::start(stage, &cluster)?;
    let best = search(|rate| load.offer(rate))?;
    Ok([best, load.offer(2.0 * best.offered)?])
}

/// Doubles the rate until it is not sustained, and then bisects. Returns the best step.
fn search(mut offer: impl FnMut(f64) -> Result<Step>) -> Result<Step> {
    let (mut best, mut failed) = (None::<Step>, None::<f64>);
    loop {
        let rate = match (best, failed) {
            (None, None) => FIRST_RATE,
            (Some(best), None) => 2.0 * best.offered,
            (None, Some(failed)) => failed / 2.0,
            (Some(best), Some(failed)) if failed <= PRECISION * best.offered => return Ok(best),
            (Some(best), Some(failed)) => (best.offered * failed).sqrt().round(),
        };
        ensure!(rate >= FIRST_RATE / 4.0, "the server sustains no rate");
        // A rate gets a second step, so that one stall of the machine does not end the search.
        let mut step = offer(rate)?;
        if !step.is_sustained() && step.completed >= 0.9 * rate {
            step = offer(rate)?;
        }
        match step.is_sustained() {
            true => best = Some(step),
            false => failed = Some(rate),
        }
    }
}

/// The running load generator. Dropping it ends the process.
struct Load<'a> {
    stage: &'a Stage<'a>,
    cluster: &'a Cluster,
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl<'a> Load<'a> {
    /// Starts the generator, and waits until it has created the objects.
    fn start(stage: &'a Stage, cluster: &'a Cluster) -> Result<Self> {
        let mut child = Command::new(etcd::large()?)
            .arg(format!("--endpoints={}", cluster.endpoints()))
            .arg(format!("--nodes={}", stage.scaled(NODES, 5_000)))
            .arg(format!("--pods={}", stage.scaled(PODS, 500)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the load generator")?;
        let lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        let mut load = Self {
            stage,
            cluster,
            child,
            lines,
        };
        load.next_line()?;
        Ok(load)
    }

    fn next_line(&mut self) -> Result<String> {
        Ok(self.lines.next().context("the load generator failed")??)
    }

    fn offer(&mut self, offered: f64) -> Result<Step> {
        let leader = leader(&self.stage.tools.etcdctl, self.cluster)?;
        let before = self.seconds_used(leader)?;
        let input = self.child.stdin.as_mut().context("no input")?;
        writeln!(input, "{offered} {STEP_SECONDS}")?;
        let [completed, p99_ms, term, expired] = figures(&self.next_line()?)?;
        let after = self.seconds_used(leader)?;
        let [cpu_us, leader_cpu_us, serial_us] =
            [0, 1, 2].map(|at| (after[at] - before[at]) * 1e6 / (completed * STEP_SECONDS));
        let step = Step {
            offered,
            completed,
            p99_ms,
            term,
            expired,
            cpu_us,
            leader_cpu_us,
            serial_us,
        };
        println!(
            "  {offered:>6.0}/s offered, {completed:>6.0}/s completed, p99 {p99_ms:>6.1} ms; per \
             write {cpu_us:.0} us of CPU, {:.0} on the leader, {serial_us:.1} serial",
            step.leader_cpu_us
        );
        Ok(step)
    }

    /// Returns the CPU time of all members, that of the leader, and the leader's serial time.
    fn seconds_used(&self, leader: usize) -> Result<[f64; 3]> {
        let (_, metrics) = http::request(self.cluster.port(leader), "GET", "/metrics", "")?;
        let serial = |line: &str| {
            line.strip_prefix("quorate_replica_turn_seconds_sum ")?
                .parse()
                .ok()
        };
        Ok([
            self.cluster.cpu_seconds()?,
            cluster::cpu_seconds(self.cluster.pid(leader))?,
            metrics.lines().find_map(serial).unwrap_or(0.0),
        ])
    }
}

impl Drop for Load<'_> {
    fn drop(&mut self) {
        // These fail only if the generator has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_ends_within_a_tenth_below_the_capacity() {
        let search = |capacity: f64| {
            search(|offered| {
                Ok(Step {
                    offered,
                    completed: offered.min(capacity),
                    p99_ms: if offered > capacity { 5e3 } else { 1.0 },
                    ..Step::default()
                })
            })
        };
        for capacity in [130.0, 500.0, 1_234.0, 20_000.0] {
            let found = search(capacity).unwrap().offered;
            assert!(
                found <= capacity && PRECISION * found >= capacity,
                "{found}"
            );
        }
        assert!(search(100.0).is_err());
    }
}

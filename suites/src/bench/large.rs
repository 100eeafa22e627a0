//! Finds the highest write rate of a very large Kubernetes cluster that each server sustains, and
//! then offers twice that rate. `suites/go/large/large.go` describes the load.

use super::control::leader;
use super::load::{ETCD, QUORATE, Stage, figures};
use super::publish::number;
use super::report::{Report, Table};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{self, Cluster};
use quorate_support::http;
use quorate_support::process::Process;
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{ChildStdout, Command, Stdio};

/// kube-apiserver compacts only every five minutes, so real clusters lie between these two cases.
const CASES: [(&str, bool); 2] = [
    ("large cluster, with compaction", true),
    ("large cluster, without compaction", false),
];
const NODES: u32 = 130_000;
const PODS: u32 = 10_000;
/// Each rate is offered for this long.
const STEP_SECONDS: f64 = 10.0;
const P99_MS_MAX: f64 = 100.0;
/// The search starts at this many writes per second, and gives up below a quarter of it.
const FIRST_RATE: f64 = 500.0;
/// The search ends when a failed rate is at most this many times the best one.
const PRECISION: f64 = 1.1;
/// Quorate must sustain this many times etcd's rate.
const RATE_GOAL: f64 = 7.0;
/// At twice its sustained rate, Quorate must still complete this share of that rate.
const OVERLOAD_GOAL: f64 = 0.8;

/// The result of offering one rate. The times are per completed write, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Step {
    offered: f64,
    completed: f64,
    p99_ms: f64,
    /// The number of lists, compactions, lease grants and watches that have failed.
    failures: f64,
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
        self.p99_ms < P99_MS_MAX && self.completed >= 0.97 * self.offered && self.failures == 0.0
    }
}

/// The steps that are reported for one server.
#[derive(Clone, Copy)]
struct Outcome {
    /// The step at etcd's sustained rate, where both servers do the same work.
    common: Step,
    best: Step,
    /// The step at twice the best rate.
    overload: Step,
}

impl Outcome {
    fn cells(&self) -> Vec<String> {
        let figures = [
            self.best.offered,
            self.best.p99_ms,
            self.common.cpu_us,
            self.overload.completed,
            self.overload.term - self.best.term,
            self.overload.expired,
        ];
        let serial = match self.best.serial_us > 0.0 {
            true => number(self.best.serial_us, 1),
            false => "n/a".to_owned(),
        };
        Vec::from_iter(figures.map(|it| number(it, 0)).into_iter().chain([serial]))
    }
}

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (title, compacts) in CASES.into_iter().filter(|case| stage.selects(case.0)) {
        let mut outcomes: Vec<Outcome> = Vec::new();
        for (which, server) in (0..).zip(stage.servers) {
            println!("\n{title}, {}", server.name);
            let cluster = stage.start(which)?;
            let etcd = outcomes.get(usize::from(ETCD));
            let outcome = measure(Load::start(stage, &cluster, compacts)?, etcd);
            let outcome = outcome.with_context(|| format!("{title}, on {}", server.name))?;
            let row = format!("{title}, {}", server.name);
            report.add(Table::Large, &row, outcome.cells(), None);
            outcomes.push(outcome);
        }
        let [theirs, ours] = [ETCD, QUORATE].map(|server| outcomes[usize::from(server)]);
        let times = ours.best.offered / theirs.best.offered;
        println!("{title}: Quorate sustains {times:.1} times etcd's rate");
        let missed = missed_goals(ours, times).map(|what| format!("{title}: {what}"));
        report.missed.extend(missed);
    }
    Ok(())
}

fn missed_goals(ours: Outcome, times: f64) -> impl Iterator<Item = &'static str> {
    let Outcome { best, overload, .. } = ours;
    let goals = [
        (times >= RATE_GOAL, "the rate is below seven times etcd's"),
        (
            overload.completed >= OVERLOAD_GOAL * best.offered,
            "an overload completes less than 80% of the sustained rate",
        ),
        (overload.term == best.term, "an overload causes an election"),
        (overload.expired == 0.0, "a renewed lease has expired"),
    ];
    let missed = goals.into_iter().filter(|(is_met, _)| !is_met);
    missed.map(|(_, what)| what)
}

/// Measures one server. `etcd` is `None` for etcd itself, which runs first.
fn measure(mut load: Load, etcd: Option<&Outcome>) -> Result<Outcome> {
    let best = search(|rate| load.offer(rate))?;
    let overload = load.offer(2.0 * best.offered)?;
    let common = etcd.map_or(Ok(best), |etcd| load.offer(etcd.best.offered))?;
    Ok(Outcome {
        common,
        best,
        overload,
    })
}

/// Doubles the rate until it is not sustained, and then bisects. Returns the best step.
fn search(mut offer: impl FnMut(f64) -> Result<Step>) -> Result<Step> {
    let mut best = None::<Step>;
    let mut failed = None::<f64>;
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
    child: Process,
    lines: Lines<BufReader<ChildStdout>>,
}

impl<'a> Load<'a> {
    /// Starts the generator, and waits until it has created the objects.
    fn start(stage: &'a Stage, cluster: &'a Cluster, compacts: bool) -> Result<Self> {
        let mut child = Command::new(&stage.tools.large)
            .arg(format!("--endpoints={}", cluster.endpoints()))
            .arg(format!("--nodes={}", stage.scaled(NODES, 5_000)))
            .arg(format!("--pods={}", stage.scaled(PODS, 500)))
            .arg(format!("--compact={compacts}"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map(Process::from)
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
        let [completed, p99_ms, failures, term, expired] = figures(&self.next_line()?)?;
        let after = self.seconds_used(leader)?;
        let [cpu_us, leader_cpu_us, serial_us] =
            [0, 1, 2].map(|at| (after[at] - before[at]) * 1e6 / (completed * STEP_SECONDS));
        let step = Step {
            offered,
            completed,
            p99_ms,
            failures,
            term,
            expired,
            cpu_us,
            leader_cpu_us,
            serial_us,
        };
        println!(
            "  {offered:>6.0}/s offered, {completed:>6.0}/s completed, p99 {p99_ms:>6.1} ms, \
             {failures} other failures; per write {cpu_us:.0} us of CPU, {:.0} on the leader, \
             {serial_us:.1} serial",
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

//! Runs the load generator of the large cluster, in steps.

use crate::bench::load::{Stage, figures};
use anyhow::{Context, Result};
use quorate_support::cluster::Cluster;
use quorate_support::process::Process;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{ChildStdout, Command, Stdio};

const NODES: u32 = 130_000;
const PODS: u32 = 10_000;
const P99_MS_MAX: f64 = 100.0;

/// The result of offering one rate.
#[derive(Clone, Copy, Debug, Default)]
pub struct Step {
    pub offered: f64,
    pub completed: f64,
    pub p99_ms: f64,
    /// The number of requests and watches that have failed.
    pub failures: f64,
    /// The Raft term at the end of the step.
    pub term: f64,
    /// The number of renewed leases that have expired since the cluster started.
    pub expired: f64,
    /// The CPU time of all members per completed write, in microseconds.
    pub cpu_us: f64,
}

impl Step {
    /// A server that falls behind with its watchers completes less than it is offered.
    pub fn is_sustained(&self) -> bool {
        self.p99_ms < P99_MS_MAX && self.completed >= 0.97 * self.offered && self.failures == 0.0
    }
}

/// The running load generator. Dropping it ends the process.
pub struct Load {
    child: Process,
    lines: Lines<BufReader<ChildStdout>>,
    /// The rate and the seconds of each step whose result has not been read.
    offered: VecDeque<(f64, f64)>,
    /// The CPU time of the members at the last result.
    cpu_seconds: f64,
}

impl Load {
    /// Starts the generator, and waits until it has created the objects.
    pub fn start(stage: &Stage, cluster: &Cluster) -> Result<Self> {
        let certificates = cluster.certificates().context("the cluster has no TLS")?;
        let mut command = Command::new(&stage.tools.large);
        command
            .arg(format!("--endpoints={}", cluster.endpoints()))
            .arg(format!("--certificates={}", certificates.display()))
            .arg(format!("--nodes={}", stage.scaled(NODES, 5_000)))
            .arg(format!("--pods={}", stage.scaled(PODS, 500)));
        let mut child = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;

        let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        lines.next().context("the load generator failed")??;
        Ok(Self {
            child,
            lines,
            offered: VecDeque::new(),
            cpu_seconds: cluster.cpu_seconds()?,
        })
    }

    /// Adds a step, which starts when the earlier ones have ended.
    pub fn offer(&mut self, rate: f64, seconds: f64, compacts: bool) -> Result<()> {
        self.offered.push_back((rate, seconds));
        let input = self.child.stdin.as_mut().context("no input")?;
        Ok(writeln!(input, "{rate} {seconds} {compacts}")?)
    }

    /// Waits for the result of the oldest step, and prints it.
    pub fn next_step(&mut self, cluster: &Cluster) -> Result<Step> {
        let (offered, seconds) = self.offered.pop_front().context("no step was offered")?;
        let line = self.lines.next().context("the load generator failed")??;
        let [completed, p99_ms, failures, term, expired] = figures(&line)?;

        let before = std::mem::replace(&mut self.cpu_seconds, cluster.cpu_seconds()?);
        let cpu_us = (self.cpu_seconds - before) * 1e6 / (completed * seconds);
        println!(
            "  {offered:>6.0}/s offered, {completed:>6.0}/s completed, p99 {p99_ms:>6.1} ms, \
             {failures} failures; {cpu_us:.0} us of CPU per write"
        );

        Ok(Step {
            offered,
            completed,
            p99_ms,
            failures,
            term,
            expired,
            cpu_us,
        })
    }
}

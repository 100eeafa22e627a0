//! Runs a workload from `xtask/support/src/load.go` against a cluster, and measures the CPU time
//! and memory of its members.

use anyhow::{Context, Result, bail, ensure};
use quorate_support::cluster::{Cluster, Server};
use quorate_support::etcd::Tools;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// A name, and what returns the goals that were missed.
pub type Trial = (&'static str, fn(&Stage) -> Result<Vec<String>>);

pub const ETCD: u16 = 0;
pub const QUORATE: u16 = 1;

pub struct Stage<'a> {
    /// By [`ETCD`] and [`QUORATE`].
    pub servers: [&'a Server; 2],
    pub tools: &'a Tools,
    pub dir: &'a Path,
    pub base_port: u16,
}

pub struct Measured {
    /// Requests, or events.
    pub count: f64,
    pub seconds: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// Of all members, for each of `count`.
    pub cpu_us: f64,
    /// How much the memory of all members grew while the load was set up.
    pub setup_bytes: f64,
    /// The same from then until its end.
    pub run_bytes: f64,
}

impl Measured {
    pub fn per_second(&self) -> f64 {
        self.count / self.seconds
    }
}

impl Stage<'_> {
    /// A new cluster: what an earlier load has left in memory would hide what the next one takes.
    pub fn start(&self, which: u16) -> Result<Cluster> {
        self.start_with(which, "")
    }

    pub fn start_with(&self, which: u16, flags: &str) -> Result<Cluster> {
        let server = Server {
            more: &["--quota-backend-bytes=8000000000"],
            ..self.servers[usize::from(which)].clone()
        };
        let port = self.base_port + 100 * which;
        Cluster::start_with(&server, &self.dir.join(server.name), port, flags)
    }

    pub fn load(&self, cluster: &Cluster, args: &str) -> Result<Measured> {
        let resident = || -> Result<f64> {
            let each = (0..3).map(|slot| cluster.resident_bytes(slot));
            Ok(each.sum::<Result<u64>>()? as f64)
        };
        let idle_bytes = resident()?;
        let mut child = Command::new(&self.tools.load)
            .arg(format!("--endpoints={}", cluster.endpoints()))
            .args(args.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the load generator")?;
        let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        let mut hear = || -> Result<(String, f64, f64)> {
            let line = lines.next().context("the load generator failed")??;
            Ok((line, cluster.cpu_seconds()?, resident()?))
        };
        let heard = hear().and_then(|begin| Ok((begin, hear()?)));
        drop(child.stdin.take());
        ensure!(child.wait()?.success(), "the workload `{args}` failed");
        let ((_, cpu_before, set_up_bytes), (line, cpu_after, end_bytes)) = heard?;
        let figures: Result<Vec<f64>, _> = line.split(' ').skip(1).map(str::parse).collect();
        let [count, seconds, p50_ms, p99_ms] = figures?[..] else {
            bail!("unexpected output from the load generator: {line:?}");
        };
        Ok(Measured {
            count,
            seconds,
            p50_ms,
            p99_ms,
            cpu_us: (cpu_after - cpu_before) * 1e6 / count,
            setup_bytes: set_up_bytes - idle_bytes,
            run_bytes: end_bytes - set_up_bytes,
        })
    }
}

/// Says so if a figure is above its goal.
pub fn above(what: &str, figure: f64, goal: f64) -> Option<String> {
    (figure > goal).then(|| format!("{what} is {figure:.2}; the goal is at most {goal:.2}"))
}

//! Starts clusters, runs our load generators against them, and measures the CPU time and memory of
//! their members.

use super::Options;
use anyhow::{Context, Result, ensure};
use quorate_support::certificates;
use quorate_support::cluster::{Cluster, Layout, Server};
use quorate_support::etcd::Tools;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// A trial's name, and the function that runs it and returns the missed goals.
pub type Trial = (&'static str, fn(&Stage) -> Result<Vec<String>>);

pub const ETCD: u16 = 0;
pub const QUORATE: u16 = 1;
pub const BEFORE: u16 = 2;

pub struct Stage<'a> {
    /// The servers at the indexes [`ETCD`] and [`QUORATE`], and then the `--before` binary, if any.
    pub servers: &'a [Server],
    pub tools: &'a Tools,
    pub dir: &'a Path,
    pub options: &'a Options,
}

pub struct Measured {
    /// The number of requests or events.
    pub count: f64,
    pub seconds: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// The CPU time of all members per request or event, in microseconds.
    pub cpu_us: f64,
    /// How much the memory of all members grew while the load was set up.
    pub setup_bytes: f64,
    /// How much the memory of all members grew between the end of the setup and the end of the
    /// load.
    pub run_bytes: f64,
}

impl Stage<'_> {
    /// Returns whether `--only` and `--skip` select the workload with this name.
    pub fn selects(&self, name: &str) -> bool {
        let is_skipped = self.options.skip.iter().any(|it| name.starts_with(it));
        name.contains(&self.options.only) && !is_skipped
    }

    /// Multiplies a count by `--scale`. The result is at least `least`.
    pub fn scaled(&self, count: u32, least: u32) -> u32 {
        ((f64::from(count) * self.options.scale).round() as u32).max(least)
    }

    /// Returns the first port of a server's cluster.
    pub fn port(&self, which: u16) -> u16 {
        self.options.base_port + 100 * which
    }

    /// Runs each round on all servers in turn. Returns the results by server, then by round.
    pub fn interleave<T>(
        &self,
        rounds: usize,
        mut round: impl FnMut(u16) -> Result<T>,
    ) -> Result<Vec<Vec<T>>> {
        let mut results = Vec::from_iter(self.servers.iter().map(|_| Vec::new()));
        for _ in 0..rounds.max(1) {
            for ((which, server), results) in (0..).zip(self.servers).zip(&mut results) {
                results.push(round(which).with_context(|| format!("on {}", server.name))?);
            }
        }
        Ok(results)
    }

    /// Starts a new cluster. In a reused one, leftover memory would hide the usage of the next
    /// load.
    pub fn start(&self, which: u16) -> Result<Cluster> {
        self.start_with(which, "")
    }

    pub fn start_with(&self, which: u16, flags: &str) -> Result<Cluster> {
        self.start_as(which, flags, Layout::default())
    }

    /// Starts a new cluster. With `is_tls`, its clients and peers use mutual TLS.
    pub fn start_secured(&self, which: u16, is_tls: bool) -> Result<Cluster> {
        self.start_as(which, "", self.layout(is_tls)?)
    }

    /// Returns the layout of three members. With `is_tls`, clients and peers use mutual TLS.
    pub fn layout(&self, is_tls: bool) -> Result<Layout> {
        let dir = self.dir.join("certificates");
        if is_tls && !dir.exists() {
            certificates::create(&dir)?;
        }
        Ok(Layout {
            certificates: is_tls.then_some(dir),
            ..Layout::default()
        })
    }

    pub fn start_as(&self, which: u16, flags: &str, layout: Layout) -> Result<Cluster> {
        let server = Server {
            more: &["--quota-backend-bytes=8000000000"],
            ..self.servers[usize::from(which)].clone()
        };
        let dir = self.dir.join(server.name);
        Cluster::start_as(&server, &dir, self.port(which), flags, layout)
    }

    /// Runs a workload of `suites/go/load/load.go`.
    pub fn load(&self, cluster: &Cluster, args: &str) -> Result<Measured> {
        Measured::run(&self.tools.load, cluster, args)
    }
}

impl Measured {
    pub fn per_second(&self) -> f64 {
        self.count / self.seconds
    }

    /// Runs a load generator against all members.
    pub fn run(program: &Path, cluster: &Cluster, args: &str) -> Result<Self> {
        Self::run_with(program, cluster, args, |_| Ok(()))
    }

    /// Like [`Self::run`]. It calls `switch` with true after the setup, and with false at the end.
    pub fn run_with(
        program: &Path,
        cluster: &Cluster,
        args: &str,
        mut switch: impl FnMut(bool) -> Result<()>,
    ) -> Result<Self> {
        let resident = || -> Result<f64> {
            let each = (0..cluster.size()).map(|slot| cluster.process(slot).resident_bytes());
            Ok(each.sum::<Result<u64>>()? as f64)
        };
        let idle_bytes = resident()?;
        let tls = cluster.certificates();
        let mut child = Command::new(program)
            .arg(format!("--endpoints={}", cluster.endpoints()))
            .args(tls.map(|dir| format!("--certificates={}", dir.display())))
            .args(args.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the load generator")?;
        let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        let mut hear = || -> Result<(String, f64, f64)> {
            let line = lines.next().context("the load generator failed")??;
            switch(!line.starts_with("end"))?;
            Ok((line, cluster.cpu_seconds()?, resident()?))
        };
        let heard = hear().and_then(|begin| Ok((begin, hear()?)));
        drop(child.stdin.take());
        ensure!(child.wait()?.success(), "the workload `{args}` failed");
        let ((_, cpu_before, set_up_bytes), (line, cpu_after, end_bytes)) = heard?;
        let [count, seconds, p50_ms, p99_ms] = figures(&line)?;
        Ok(Self {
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

/// Parses the results that a load generator prints in its `end N N …` line.
pub fn figures<const N: usize>(line: &str) -> Result<[f64; N]> {
    let parse = || {
        let numbers = line
            .strip_prefix("end ")?
            .split(' ')
            .map(|figure| figure.parse().ok());
        numbers.collect::<Option<Vec<f64>>>()?.try_into().ok()
    };
    parse().with_context(|| format!("unexpected output from the load generator: {line:?}"))
}

/// Returns a message if a figure is above its goal.
pub fn above(what: &str, figure: f64, goal: f64) -> Option<String> {
    (figure > goal).then(|| format!("{what} is {figure:.2}; the goal is at most {goal:.2}"))
}

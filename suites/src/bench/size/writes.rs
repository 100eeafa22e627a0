//! Times an operation while puts arrive at a fixed rate, and measures the latency of those puts.

use crate::bench::backup::timed;
use crate::bench::load::{Stage, figures};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The puts use new keys, so that they leave nothing for a compaction to reclaim.
const PUTS: &str = "--connections=2 --keys=1000000000 --rate=500 --for=2h";
/// How long the baseline p99 latency of puts is measured before each operation.
const USUAL: Duration = Duration::from_secs(5);

/// The duration of an operation, and its effect on concurrent puts.
pub struct Timing {
    pub seconds: f64,
    pub p99_ms: f64,
    /// The p99 of the same puts just before the operation.
    pub usual_p99_ms: f64,
}

impl std::fmt::Display for Timing {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "{:.2} s; the p99 of concurrent puts is {:.1} ms, and usually {:.1} ms",
            self.seconds, self.p99_ms, self.usual_p99_ms
        )
    }
}

/// A put load on two members, with its baseline p99 latency.
pub struct Writes<'a> {
    stage: &'a Stage<'a>,
    name: &'static str,
    endpoints: String,
    usual_p99_ms: f64,
}

impl<'a> Writes<'a> {
    /// Measures the usual p99 of puts to these members. `name` makes the keys unique.
    pub fn prepare(
        stage: &'a Stage,
        name: &'static str,
        cluster: &Cluster,
        slots: [usize; 2],
    ) -> Result<Self> {
        let mut writes = Self {
            stage,
            name,
            endpoints: slots.map(|slot| cluster.endpoint(slot)).join(","),
            usual_p99_ms: 0.0,
        };
        (_, writes.usual_p99_ms) = writes.run("usual", || {
            std::thread::sleep(USUAL);
            Ok(())
        })?;
        Ok(writes)
    }

    /// Times `operation` while the put load runs.
    pub fn during(self, operation: impl FnOnce() -> Result<()>) -> Result<Timing> {
        let (seconds, p99_ms) = self.run("busy", operation)?;
        Ok(Timing {
            seconds,
            p99_ms,
            usual_p99_ms: self.usual_p99_ms,
        })
    }

    /// Returns the seconds of the operation, and the p99 of the puts in milliseconds.
    fn run(&self, phase: &str, operation: impl FnOnce() -> Result<()>) -> Result<(f64, f64)> {
        let done = self.stage.dir.join("done");
        let mut puts = Command::new(&self.stage.tools.load)
            .arg(format!("--endpoints={}", self.endpoints))
            .arg(format!("--prefix={}-{phase}/", self.name))
            .arg(format!("--until={}", done.display()))
            .args(PUTS.split(' '))
            .arg("put")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start the load generator")?;
        let mut lines = BufReader::new(puts.stdout.take().context("no output")?).lines();
        let begun = lines.next().context("the load generator failed");
        let timed = begun
            .and_then(|_| timed(operation))
            .and_then(|((), seconds)| {
                std::fs::write(&done, "")?;
                Ok(seconds)
            });
        if timed.is_err() {
            puts.kill()?;
        }
        let result = lines.next();
        let status = puts.wait()?;
        let seconds = timed?;
        std::fs::remove_file(done)?;
        ensure!(status.success(), "a concurrent put failed");
        let [_, _, _, p99_ms] = figures(&result.context("the load generator printed no result")??)?;
        Ok((seconds, p99_ms))
    }
}

//! Runs the Go clients in `suites/go/flood`, and parses their results.

use crate::bench::load::figures;
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::etcd;
use quorate_support::process::Process;
use std::cell::OnceCell;
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Stdio};

/// The Go program, which is built when the first selected row needs it.
#[derive(Default)]
pub struct Generator {
    program: OnceCell<PathBuf>,
}

/// A running client. Dropping the value kills it.
pub struct Running {
    child: Process,
    lines: Lines<BufReader<ChildStdout>>,
}

/// The result of a flood.
pub struct Totals {
    /// The completed requests, delivered events, canceled calls or opened streams.
    pub completed: f64,
    pub per_second: f64,
    pub errors: f64,
    /// The leaked streams or connections that were still open at the end.
    pub held: f64,
}

impl Generator {
    /// Creates the users and the objects that the floods read, and enables authentication.
    pub fn set_up(&self, cluster: &Cluster) -> Result<()> {
        let mut process = self.spawn(&cluster.endpoints(), "setup")?;
        ensure!(process.child.wait()?.success(), "the setup failed");
        Ok(())
    }

    /// Starts a client with all endpoints, and waits until it has logged in.
    pub fn start(&self, cluster: &Cluster, args: &str) -> Result<Running> {
        let mut process = self.spawn(&cluster.endpoints(), args)?;
        let line = process.line()?;
        ensure!(line == "begin", "`{args}` printed {line:?}");
        Ok(process)
    }

    /// Returns how long root needs to connect to the first member and log in.
    pub fn root_login_ms(&self, cluster: &Cluster) -> Result<f64> {
        let [elapsed_ms] = self.spawn(&cluster.endpoint(0), "root")?.figures()?;
        Ok(elapsed_ms)
    }

    fn spawn(&self, endpoints: &str, args: &str) -> Result<Running> {
        let mut child = Command::new(self.program()?)
            .arg(format!("--endpoints={endpoints}"))
            .args(args.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map(Process::from)
            .context("cannot start the flood generator")?;
        let lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        Ok(Running { child, lines })
    }

    fn program(&self) -> Result<&Path> {
        if let Some(program) = self.program.get() {
            return Ok(program);
        }
        let program = etcd::client("flood")?;
        Ok(self.program.get_or_init(|| program))
    }
}

impl Running {
    /// Lets a quiet client start its requests.
    pub fn release(&mut self) -> Result<()> {
        let input = self.child.stdin.as_mut().context("no input")?;
        Ok(writeln!(input)?)
    }

    /// Stops a flood that has no duration, and returns its result.
    pub fn stop(mut self) -> Result<Totals> {
        drop(self.child.stdin.take());
        self.totals()
    }

    /// Waits for the result of a flood.
    pub fn totals(&mut self) -> Result<Totals> {
        let [completed, seconds, errors, held] = self.figures()?;
        Ok(Totals {
            completed,
            per_second: completed / seconds,
            errors,
            held,
        })
    }

    /// Waits for the next line of results.
    pub fn figures<const N: usize>(&mut self) -> Result<[f64; N]> {
        figures(&self.line()?)
    }

    fn line(&mut self) -> Result<String> {
        Ok(self.lines.next().context("the flood generator failed")??)
    }
}

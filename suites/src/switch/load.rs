//! Clients that run in the background during a switch.

use anyhow::{Context, Result};
use quorate_support::process::Process;
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Lines};
use std::process::{ChildStdout, Command, Stdio};
use std::time::Duration;

/// The writes per second.
pub const RATE: i64 = 100;

pub struct Load {
    process: Process,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Load {
    pub fn start(mut command: Command) -> Result<Self> {
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let mut lines = BufReader::new(process.stdout.take().context("it is piped")?).lines();
        lines.next().context("the client has failed to start")??;
        Ok(Self { process, lines })
    }

    /// Runs for some more seconds, and returns the client's counts. Fails if anything was lost.
    pub fn finish(mut self, seconds: u64) -> Result<Value> {
        std::thread::sleep(Duration::from_secs(seconds));
        drop(self.process.stdin.take());
        let line = self
            .lines
            .next()
            .context("the client has failed; see its message above")??;
        Ok(serde_json::from_str(&line)?)
    }
}

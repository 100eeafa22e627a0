//! Runs the commands of a `quorate` binary against a cluster.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A binary, and the member that it calls.
pub struct Client {
    /// The path of the binary.
    pub program: PathBuf,
    /// The value of `--endpoints`.
    pub endpoint: String,
}

impl Client {
    /// Runs a command whose arguments are separated by spaces, and returns its JSON output.
    pub fn json(&self, command: &str) -> Result<Value> {
        self.json_with_input(command, b"")
    }

    /// Like [`Self::json`], with this standard input.
    pub fn json_with_input(&self, command: &str, input: &[u8]) -> Result<Value> {
        let mut child = Command::new(&self.program)
            .args(command.split(' '))
            .args([
                "--endpoints",
                &self.endpoint,
                "--output=json",
                "--timeout=60s",
            ])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {}", self.program.display()))?;
        child.stdin.take().context("no pipe")?.write_all(input)?;
        let output = child.wait_with_output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "`quorate {command}` failed: {stderr}"
        );
        // Some commands print one document for each member, and some print nothing.
        let documents = serde_json::Deserializer::from_slice(&output.stdout)
            .into_iter()
            .next();
        let first = documents
            .transpose()
            .with_context(|| format!("`quorate {command}` printed no JSON"))?;
        Ok(first.unwrap_or_default())
    }
}

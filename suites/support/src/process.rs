//! A child process that cannot outlive its test.

use crate::shell;
use anyhow::{Context, Result};
use std::fs::File;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A child process. Dropping the value kills it, and waits until it has exited.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a command. The error names its program.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let child = command.spawn();
        let program = command.get_program().display();
        Ok(Self(
            child.with_context(|| format!("cannot start {program}"))?,
        ))
    }

    /// Starts a server, and appends its standard error to `log`.
    pub fn spawn_server(command: &mut Command, log: &Path) -> Result<Self> {
        let file = File::options().create(true).append(true).open(log);
        let file = file.with_context(|| format!("cannot open {}", log.display()))?;
        Self::spawn(
            command
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(file),
        )
    }

    /// Kills the process with SIGKILL, and waits until it has exited.
    pub fn end(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }

    /// Returns its resident memory in bytes.
    pub fn resident_bytes(&self) -> Result<u64> {
        self.memory_bytes("VmRSS:")
    }

    /// Returns the most resident memory that it has had, in bytes.
    pub fn peak_resident_bytes(&self) -> Result<u64> {
        self.memory_bytes("VmHWM:")
    }

    /// Returns the part of its resident memory that no file backs, in bytes.
    pub fn anonymous_bytes(&self) -> Result<u64> {
        self.memory_bytes("RssAnon:")
    }

    fn memory_bytes(&self, field: &str) -> Result<u64> {
        let status = shell::read(Path::new(&format!("/proc/{}/status", self.id())))?;
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        let kib = line.and_then(|line| line.split_whitespace().next());
        Ok(kib.context("the process has no memory")?.parse::<u64>()? * 1024)
    }
}

impl From<Child> for Process {
    fn from(child: Child) -> Self {
        Self(child)
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_process_no_longer_exists() {
        let process = Process::spawn(Command::new("sleep").arg("600")).unwrap();
        let pid = process.id();
        shell::signal(pid, "0").unwrap();
        drop(process);
        assert!(shell::signal(pid, "0").is_err());
    }
}

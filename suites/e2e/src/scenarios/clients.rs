//! Twenty of etcd's Go clients that write, read, watch and hold leases through one Service.
//!
//! They have their default settings, and repeat nothing that the library does not repeat itself.

use super::Kube;
use anyhow::{Context, Result, ensure};
use quorate_support::etcd;
use quorate_support::process::Process;
use std::io::{BufRead, BufReader, Lines};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{ChildStdout, Stdio};

/// The process of the clients. It ends when its standard input is closed.
pub struct EtcdClients {
    process: Process,
    output: Lines<BufReader<ChildStdout>>,
}

impl EtcdClients {
    /// Starts the clients, and waits until all have their watches and leases.
    /// `certificates` is a directory with `ca.crt`, `client.crt` and `client.key`.
    pub fn start(kube: &Kube, service: SocketAddr, certificates: Option<&Path>) -> Result<Self> {
        let mut command = kube.command(&etcd::client("outage")?.to_string_lossy());
        command.arg(format!("--endpoints={service}"));
        command.args(["--clients=20", "--rate=100"]);
        if let Some(folder) = certificates {
            command.arg("--certificates").arg(folder);
            // The certificates of all ports are valid for this name.
            command.arg("--server-name=localhost");
        }
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command
            .spawn()
            .map(Process::from)
            .context("cannot start etcd's clients")?;
        let output = process.stdout.take().context("no output")?;
        let mut clients = Self {
            process,
            output: BufReader::new(output).lines(),
        };
        clients.line()?;
        Ok(clients)
    }

    /// Stops the clients, and fails if they have lost a request, a lease or an event.
    pub fn finish(mut self) -> Result<()> {
        drop(self.process.stdin.take());
        let line = self.line()?;
        ensure!(
            line == "end 0 0 0 0",
            "etcd's clients have lost something (requests, late ones, leases, events): {line}"
        );
        Ok(())
    }

    fn line(&mut self) -> Result<String> {
        Ok(self.output.next().context("etcd's clients have exited")??)
    }
}

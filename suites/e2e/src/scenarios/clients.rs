//! Twenty of etcd's Go clients that write, read, watch and hold leases.
//!
//! They repeat nothing that the library does not repeat itself.

use super::cluster::Cluster;
use crate::topology::Node;
use anyhow::{Context, Result, bail, ensure};
use quorate_support::etcd;
use quorate_support::process::Process;
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};

/// The pings and the TTL of `docs/install.md`, and the time to recover that it promises.
const DOCUMENTED: [&str; 3] = ["--pings=10s", "--lease-ttl=30", "--grace=20s"];

/// How the clients are configured.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Setup {
    /// The client Service, and the library's defaults.
    Defaults,
    /// The names of the first three members, with pings, as the manual recommends.
    Documented,
    /// The same, but through the client Service.
    ServiceWithPings,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Losses {
    pub requests: u64,
    /// The failed requests that started after the clients should have recovered.
    pub late_requests: u64,
    pub leases: u64,
    /// The acknowledged writes that a watcher has not received.
    pub events: u64,
}

/// The process of the clients. It ends when its standard input is closed.
pub struct EtcdClients {
    process: Process,
    output: Lines<BufReader<ChildStdout>>,
}

impl EtcdClients {
    /// Starts the clients, and waits until all have their watches and leases.
    /// `certificates` is a directory with `ca.crt`, `client.crt` and `client.key`.
    pub fn start(cluster: &Cluster, setup: Setup, certificates: Option<&Path>) -> Result<Self> {
        let program = etcd::client("outage")?;
        let mut command = match setup {
            Setup::Documented => with_cluster_dns(cluster, &program)?,
            _ => cluster.kube().command(&program.to_string_lossy()),
        };
        command.arg(format!("--endpoints={}", endpoints(cluster, setup)?));
        command.args(["--clients=20", "--rate=100"]);
        if setup != Setup::Defaults {
            command.args(DOCUMENTED);
        }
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

    /// Starts the time after which a failed request counts as late.
    pub fn announce_fault(&mut self) -> Result<()> {
        writeln!(self.process.stdin.as_ref().context("no input")?, "fault")?;
        self.line().map(drop)
    }

    /// Stops the clients, and returns what they have lost.
    pub fn stop(mut self) -> Result<Losses> {
        drop(self.process.stdin.take());
        let line = self.line()?;

        let counts = line.split(' ').skip(1).map(str::parse);
        let Ok(&[requests, late_requests, leases, events]) =
            counts.collect::<Result<Vec<u64>, _>>().as_deref()
        else {
            bail!("etcd's clients have ended with {line:?}");
        };
        Ok(Losses {
            requests,
            late_requests,
            leases,
            events,
        })
    }

    /// Stops the clients, and fails if they have lost a request, a lease or an event.
    pub fn finish(self) -> Result<()> {
        let losses = self.stop()?;
        ensure!(
            losses == Losses::default(),
            "etcd's clients have lost something: {losses:?}"
        );
        Ok(())
    }

    fn line(&mut self) -> Result<String> {
        Ok(self.output.next().context("etcd's clients have exited")??)
    }
}

fn endpoints(cluster: &Cluster, setup: Setup) -> Result<String> {
    if setup != Setup::Documented {
        return Ok(cluster.client_address()?.to_string());
    }

    let service = format!("{}-peers.{}.svc", cluster.name(), cluster.namespace());
    let members = [0, 1, 2].map(|slot| format!("{}.{service}:2379", cluster.pod(slot)));
    Ok(members.join(","))
}

/// Returns a command that runs a program with the resolver settings of a pod.
fn with_cluster_dns(cluster: &Cluster, program: &Path) -> Result<Command> {
    let kube = cluster.kube();
    let server = Node::FIRST.address(kube.topology.primary());
    let file = kube.run().join("client-resolv.conf");
    let settings = format!("nameserver {server}\nsearch cluster.local\noptions ndots:5\n");
    std::fs::write(&file, settings)?;

    let script = r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#;
    let mut command = kube.command("unshare");
    command.args(["--mount", "sh", "-c", script]);
    command.arg(file).arg(program);
    Ok(command)
}

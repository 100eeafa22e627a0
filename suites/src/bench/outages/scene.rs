//! Makes one event happen to one member of a new cluster, while a client uses all three.
//!
//! The client is `suites/go/outage/outage.go`.

use super::network::Network;
use super::{Case, Event};
use crate::bench::control::{control, leader, status};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Layout, Server};
use quorate_support::{certificates, etcd, shell, wait, wrappers};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{ChildStdin, Command, Stdio};
use std::time::Duration;

/// The first client port. The network namespace has no other server.
const BASE_PORT: u16 = 2379;
const RESTARTS: usize = 20;
/// The data that a member misses before a slow catch-up, as a number of values and their size.
const MISSED_VALUES: usize = 150;
const MISSED_VALUE_BYTES: usize = 100_000;
/// Quorate needs about this long to receive that data on the slow link.
const CATCH_UP_S: u64 = 25;
/// How long the client continues after an event. A lease that is no longer renewed expires by then.
const AFTERMATH_S: u64 = 12;
const RETURN_TIMEOUT: Duration = Duration::from_secs(120);

struct Scene<'a> {
    case: &'a Case,
    cluster: Cluster,
    network: Network,
    etcdctl: PathBuf,
}

fn pause(seconds: u64) {
    std::thread::sleep(Duration::from_secs(seconds));
}

/// Runs a case in the namespaces of this process, and prints the client's result.
pub fn run(case: &Case) -> Result<()> {
    let namespaces = ["/proc/self/ns/net", "/proc/self/ns/mnt"].map(std::fs::read_link);
    let parent = std::os::unix::process::parent_id();
    for (own, kind) in namespaces.into_iter().zip(["net", "mnt"]) {
        let is_shared = own? == std::fs::read_link(format!("/proc/{parent}/ns/{kind}"))?;
        ensure!(!is_shared, "run this command under `unshare --net --mount`");
    }
    let mut scene = Scene::set_up(case)?;
    let mut client = Command::new(etcd::client("outage")?);
    client.arg(format!("--endpoints={}", scene.cluster.endpoints()));
    if let Some(dir) = scene.cluster.certificates() {
        client.arg(format!("--certificates={}", dir.display()));
    }
    if case.event == Event::FreezeWithPings {
        client.arg("--pings=10s");
    }
    let client = client.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut client = client.spawn().context("cannot start the client")?;
    let mut faults = client.stdin.take().context("no input")?;
    let mut lines = BufReader::new(client.stdout.take().context("no output")?).lines();
    let played = lines.next().map(|_| scene.play(&mut faults));
    drop(faults);
    let result = lines.next();
    ensure!(client.wait()?.success(), "the client failed");
    played.transpose()?;
    println!("{}", result.context("the client printed no result")??);
    Ok(())
}

impl<'a> Scene<'a> {
    fn set_up(case: &'a Case) -> Result<Self> {
        let oracle = etcd::oracle()?;
        let mut server = match &case.quorate {
            Some(program) => Server::quorate(program.clone()),
            None => Server {
                name: "etcd",
                program: oracle.etcd,
                first: &[],
                more: &[],
            },
        };
        std::fs::create_dir_all(&case.dir)?;
        if case.event == Event::StalledDisk {
            server = wrappers::with_delays(&server, &case.dir, 0)?;
        }
        let peer_ports = [1, 11, 21].map(|offset| BASE_PORT + offset);
        let (network, server) = Network::create(&server, &case.dir, &peer_ports)?;
        let layout = Layout {
            certificates: case.tls.then(|| case.dir.join("certificates")),
            peer_host: certificates::HOST,
            ..Layout::default()
        };
        if let Some(dir) = &layout.certificates {
            certificates::create(dir)?;
        }
        Ok(Self {
            case,
            cluster: Cluster::start_as(&server, &case.dir, BASE_PORT, "", layout)?,
            network,
            etcdctl: oracle.etcdctl,
        })
    }

    /// Returns the leader or a follower, as the case requires, and one other member.
    fn choose(&self) -> Result<(usize, usize)> {
        let leader = leader(&self.etcdctl, &self.cluster)?;
        let follower = (leader + 1) % self.cluster.size();
        Ok(match self.case.on_leader {
            true => (leader, follower),
            false => (follower, leader),
        })
    }

    /// Makes the event happen. It tells the client about each fault through `faults`.
    fn play(&mut self, faults: &mut ChildStdin) -> Result<()> {
        // etcd rejects a membership change in the first five seconds.
        let changes_members = matches!(self.case.event, Event::Removal | Event::Replacement);
        pause(if changes_members { 6 } else { 2 });
        let (victim, other) = self.choose()?;
        writeln!(faults, "fault")?;
        match self.case.event {
            Event::Restarts => (0..RESTARTS).try_for_each(|_| {
                self.restart(self.choose()?.0)?;
                pause(1);
                anyhow::Ok(())
            })?,
            Event::Removal => self.remove(victim, other)?,
            Event::Replacement => self.replace(victim, other)?,
            Event::SlowCatchUp => self.catch_up_slowly(victim, other)?,
            Event::RestartWithoutDns => {
                self.network.silence_dns()?;
                self.cluster.terminate(victim)?;
                self.cluster.spawn(victim, &[])?;
            }
            Event::ResetConnections => {
                self.network
                    .sever(victim, "REJECT --reject-with tcp-reset")?;
            }
            Event::SilentConnections => self.network.sever(victim, "DROP")?,
            Event::Partition => return self.network.isolate(victim, || pause(30)),
            Event::StalledDisk => {
                let delay = self.cluster.data(victim).with_extension("delay");
                std::fs::write(&delay, u32::MAX.to_string())?;
                pause(1);
                self.cluster.terminate(other)?;
                self.cluster.spawn(other, &[])?;
                writeln!(faults, "fault")?;
                pause(20);
                return Ok(std::fs::remove_file(delay)?);
            }
            Event::Freeze | Event::FreezeWithPings => {
                shell::signal(self.cluster.pid(victim), "STOP")?;
                pause(30);
                return shell::signal(self.cluster.pid(victim), "CONT");
            }
        }
        pause(AFTERMATH_S);
        Ok(())
    }

    fn control(&self, slot: usize, args: &[&str]) -> Result<String> {
        control(&self.etcdctl, &self.cluster, slot, args)
    }

    fn restart(&mut self, slot: usize) -> Result<()> {
        self.cluster.terminate(slot)?;
        self.cluster.spawn(slot, &[])?;
        self.cluster.wait_for(slot, RETURN_TIMEOUT)
    }

    fn remove(&mut self, victim: usize, other: usize) -> Result<()> {
        let status = status(&self.etcdctl, &self.cluster, victim)?;
        let id = status["header"]["member_id"].as_u64().context("no ID")?;
        self.control(other, &["member", "remove", &format!("{id:x}")])?;
        wait::until("the removed member to exit", RETURN_TIMEOUT, || {
            self.cluster.exit_status(victim).is_some()
        })
    }

    fn replace(&mut self, victim: usize, other: usize) -> Result<()> {
        self.remove(victim, other)?;
        std::fs::remove_dir_all(self.cluster.data(victim))?;
        let name = format!("m{victim}");
        let urls = format!("--peer-urls={}", self.cluster.peer_url(victim));
        wait::until("the new member to be added", RETURN_TIMEOUT, || {
            self.control(other, &["member", "add", &name, &urls])
                .is_ok()
        })?;
        let joins = "--initial-cluster-state=existing".to_owned();
        self.cluster.spawn(victim, &[joins])?;
        self.cluster.wait_for(victim, RETURN_TIMEOUT)
    }

    fn catch_up_slowly(&mut self, victim: usize, other: usize) -> Result<()> {
        self.cluster.terminate(victim)?;
        let value = "v".repeat(MISSED_VALUE_BYTES);
        for number in 0..MISSED_VALUES {
            // A put may fail on etcd while it elects a leader.
            wait::until("a put", RETURN_TIMEOUT, || {
                let key = format!("missed/{number}");
                self.control(other, &["put", &key, &value]).is_ok()
            })?;
        }
        self.network.throttle(victim)?;
        self.cluster.spawn(victim, &[])?;
        // etcd may never catch up on this link, so the client does not wait for that.
        pause(CATCH_UP_S);
        Ok(())
    }
}

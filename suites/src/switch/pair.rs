//! Three members of etcd, and three of Quorate that switch from them.

use crate::bench::control::{control, status};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{self, Cluster, Layout, Server};
use quorate_support::{certificates, etcd, shell, wait};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const ETCD_PORT: u16 = 25_310;
const OWN_PORT: u16 = 25_410;
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The programs, and a directory that has the certificates. Dropping the value deletes that.
pub struct Tools {
    pub dir: PathBuf,
    /// The versions of etcd, newest first.
    pub sources: Vec<Server>,
    pub quorate: Server,
    pub etcdctl: PathBuf,
    pub etcdutl: PathBuf,
    client: PathBuf,
}

impl Tools {
    pub fn prepare(sources: Vec<Server>) -> Result<Self> {
        let tools = Self {
            dir: shell::target().join(format!("switch-{}", std::process::id())),
            sources,
            quorate: cluster::quorate()?,
            etcdctl: etcd::oracle()?.etcdctl,
            etcdutl: etcd::etcdutl()?,
            client: etcd::client("switch")?,
        };
        certificates::create(&tools.dir)?;
        Ok(tools)
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.join(name).to_string_lossy().into_owned()
    }

    fn layout(&self, members: usize) -> Layout {
        Layout {
            members,
            certificates: Some(self.dir.clone()),
            ..Layout::default()
        }
    }

    pub fn start_etcd(&self, server: &Server) -> Result<Cluster> {
        self.start_etcd_with(server, "")
    }

    pub fn start_etcd_with(&self, server: &Server, flags: &str) -> Result<Cluster> {
        Cluster::start_as(
            server,
            &self.dir.join("etcd"),
            ETCD_PORT,
            flags,
            self.layout(3),
        )
    }

    pub fn stopped_quorate(&self, members: usize) -> Result<Cluster> {
        let dir = self.dir.join("quorate");
        Cluster::stopped(
            &self.quorate,
            &dir,
            OWN_PORT,
            "--log-level=info --log-format=json --snapshot-format=etcd",
            self.layout(members),
        )
    }

    /// Returns a command of the client that `switch.go` describes.
    pub fn client(&self, endpoints: &str, command: &str, number: i64) -> Command {
        let mut client = Command::new(&self.client);
        client
            .arg(&self.dir)
            .args([endpoints, command, &number.to_string()]);
        client
    }

    /// Runs etcdctl against the first member.
    pub fn control(&self, cluster: &Cluster, line: &str) -> Result<String> {
        control(&self.etcdctl, cluster, 0, &Vec::from_iter(line.split(' ')))
    }

    pub fn revision(&self, cluster: &Cluster) -> Result<i64> {
        self.control(cluster, "get any")?;
        let status = status(&self.etcdctl, cluster, 0)?;
        status["header"]["revision"]
            .as_i64()
            .context("the status has no revision")
    }

    /// Compacts at the current revision, and returns that.
    pub fn compact(&self, cluster: &Cluster) -> Result<i64> {
        let revision = self.revision(cluster)?;
        self.control(cluster, &format!("compact --physical {revision}"))?;
        Ok(revision)
    }
}

impl Drop for Tools {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Runs a command that must succeed, and returns its output.
pub fn output(mut command: Command) -> Result<String> {
    let output = command.output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}

pub fn expect_error(result: Result<String>, text: &str) -> Result<()> {
    ensure!(
        result
            .as_ref()
            .is_err_and(|error| error.to_string().contains(text)),
        "expected {text:?}: {result:?}"
    );
    Ok(())
}

/// Repeats `attempt` until it succeeds. After the timeout, it returns the last error.
pub fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = wait::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(200)),
            result => return result,
        }
    }
}

/// Waits until a member logs `text` after its first `skipped` bytes. Stages can last only some ms.
pub fn await_log(cluster: &Cluster, slot: usize, skipped: usize, text: &str) -> Result<()> {
    let start = wait::now();
    while !cluster
        .log(slot)
        .get(skipped..)
        .is_some_and(|log| log.contains(text))
    {
        ensure!(
            start.elapsed() < TIMEOUT,
            "m{slot} has not logged {text:?}:\n{}",
            cluster.log_tail(slot)
        );
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

pub fn urls(cluster: &Cluster) -> String {
    format!("https://{}", cluster.endpoints().replace(',', ",https://"))
}

pub struct Pair<'a> {
    pub tools: &'a Tools,
    pub etcd: Cluster,
    pub ours: Cluster,
    /// More flags for the Quorate members that start from now on.
    pub flags: Vec<String>,
    /// The members that receive commands.
    pub asked: std::ops::Range<usize>,
}

impl<'a> Pair<'a> {
    /// Starts no Quorate member yet.
    pub fn new(tools: &'a Tools, etcd: Cluster) -> Result<Self> {
        let ours = tools.stopped_quorate(3)?;
        Ok(Self {
            tools,
            etcd,
            ours,
            flags: Vec::new(),
            asked: 0..3,
        })
    }

    fn admin_address(&self, slot: usize) -> String {
        format!("127.0.0.1:{}", self.ours.port(slot) + 4)
    }

    /// Starts or restarts a member, and does not wait for it.
    pub fn spawn(&mut self, slot: usize) -> Result<()> {
        let members = (0..=slot).map(|slot| format!("m{slot}={}", self.ours.peer_url(slot)));
        let state = if slot == 0 { "new" } else { "existing" };
        let flags = [
            format!("--initial-cluster={}", Vec::from_iter(members).join(",")),
            format!("--initial-cluster-state={state}"),
            format!("--listen-admin={}", self.admin_address(slot)),
            format!("--admin-cert-file={}", self.tools.path("peer.crt")),
            format!("--admin-key-file={}", self.tools.path("peer.key")),
            format!("--admin-trusted-ca-file={}", self.tools.path("peer-ca.crt")),
            "--admin-cert-allowed-cn=peer".to_owned(),
            format!("--switch-from={}", urls(&self.etcd)),
            format!("--switch-cacert={}", self.tools.path("ca.crt")),
            format!("--switch-cert={}", self.tools.path("client.crt")),
            format!("--switch-key={}", self.tools.path("client.key")),
        ];
        self.ours.kill(slot);
        self.ours.spawn(slot, &[&flags[..], &self.flags].concat())
    }

    /// Lets the members that start from now on log in as `root`, with the password `secret`.
    pub fn use_password(&mut self) -> Result<()> {
        let file = self.tools.path("password");
        std::fs::write(&file, "secret\r\n")?;
        self.flags.push("--switch-user=root".to_owned());
        self.flags.push(format!("--switch-password-file={file}"));
        Ok(())
    }

    /// Seeds the first member and adds the others. Returns the time that the seeding took.
    pub fn mirror(&mut self) -> Result<Duration> {
        let start = wait::now();
        self.spawn(0)?;
        self.ours.wait_for(0, TIMEOUT)?;
        let seeding = start.elapsed();
        for slot in 1..3 {
            retry(|| {
                self.admin(&format!(
                    "member add --peer-urls={}",
                    self.ours.peer_url(slot)
                ))
            })?;
            self.spawn(slot)?;
            retry(|| self.admin(&format!("member promote m{slot}")))?;
        }
        self.await_ready()?;
        Ok(seeding)
    }

    /// Returns a `quorate` command that uses the admin ports.
    pub fn command(&self, line: &str) -> Command {
        let addresses =
            Vec::from_iter(self.asked.clone().map(|slot| self.admin_address(slot))).join(",");
        let mut command = Command::new(&self.tools.quorate.program);
        command.args(line.split(' ')).args(["--admin", &addresses]);
        for (flag, file) in [
            ("--cacert", "peer-ca.crt"),
            ("--cert", "peer.crt"),
            ("--key", "peer.key"),
        ] {
            command.args([flag, &self.tools.path(file)]);
        }
        command
    }

    pub fn admin(&self, line: &str) -> Result<String> {
        output(self.command(line))
    }

    pub fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.admin("switch status --output=json")?,
        )?)
    }

    /// Waits until nothing blocks an attempt.
    pub fn await_ready(&mut self) -> Result<()> {
        self.ours.wait_healthy()?;
        retry(|| {
            let status = self.status()?;
            ensure!(
                status["blockers"][0].is_null() && status["verified_revision"] != 0,
                "{status}"
            );
            Ok(())
        })
    }

    /// Checks that an attempt fails with this text, and that etcd then accepts writes.
    pub fn expect_abort(&self, flags: &str, cause: &str) -> Result<()> {
        expect_error(self.admin(&format!("switch finish {flags}")), cause)?;
        ensure!(!self.is_fenced()?, "etcd stays fenced after an abort");
        Ok(())
    }

    /// Returns whether etcd rejects a deletion that would change nothing.
    pub fn is_fenced(&self) -> Result<bool> {
        retry(|| match self.tools.control(&self.etcd, "del absent") {
            Err(error) if error.to_string().contains("corrupt cluster") => Ok(true),
            result => result.map(|_| false),
        })
    }

    /// Replaces the old etcd with a new one that has Quorate's data, and passes the clients to it.
    pub fn switch_back(&mut self) -> Result<()> {
        self.leave(&self.tools.sources[0])?;
        retry(|| self.hand_back()).map(drop)
    }

    /// Holds the clients, and restores their data into a new etcd at the old one's URLs.
    pub fn leave(&mut self, server: &Server) -> Result<()> {
        let etcdutl = etcd::etcdutl_of(server.name)?;
        let file = self.tools.path("final.db");

        self.etcd.kill_all();
        retry(|| self.admin(&format!("switch back {file}")))?;
        self.etcd.restore_as(server, &etcdutl, &[&file])
    }

    pub fn hand_back(&self) -> Result<String> {
        self.admin(&format!("switch back --to {}", urls(&self.etcd)))
    }
}

//! Runs etcd or Quorate members as processes on loopback.
//!
//! Both start with etcd's static flags, so a comparison runs the same command line against each.

use crate::process::Process;
use crate::relay::{Link, Relay};
use crate::{certificates, http, shell, wait, wrappers};
use anyhow::{Context, Result, bail, ensure};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

/// How long a member may take to become healthy.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of members in a cluster.
const SLOTS: usize = 5;
const LOOPBACK: &str = "127.0.0.1";
/// The library in a cluster's directory that shifts the wall clock of a member.
const CLOCK_LIBRARY: &str = "clock.so";

/// Which server to start.
#[derive(Clone, Debug)]
pub struct Server {
    /// The server's name in tables and messages: `etcd` or `quorate`.
    pub name: &'static str,
    /// The path of the binary.
    pub program: PathBuf,
    /// Arguments before the flags (`node` for Quorate).
    pub first: &'static [&'static str],
    /// Extra flags for every member. They override the defaults.
    pub more: &'static [&'static str],
}

impl Server {
    /// Returns the server that runs this `quorate` binary.
    pub fn quorate(program: PathBuf) -> Self {
        Self {
            name: "quorate",
            program,
            first: &["node"],
            more: &[],
        }
    }
}

/// Returns the binary that `QUORATE_BIN` names. Without that variable, it builds a release binary.
pub fn quorate() -> Result<Server> {
    let program = if let Some(program) = std::env::var_os("QUORATE_BIN") {
        PathBuf::from(program)
    } else {
        let args = ["build", "--release", "--locked", "--package", "quorate"];
        shell::run("cargo", &args)?;
        shell::target().join("release/quorate")
    };
    Ok(Server::quorate(program))
}

/// The size of a cluster, and how its connections are secured.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The number of initial members, at most five.
    pub members: usize,
    /// A directory from [`certificates::create`]. With it, clients and peers need mutual TLS.
    pub certificates: Option<PathBuf>,
    /// The host in the advertised peer URLs. It must lead to `127.0.0.1`.
    pub peer_host: &'static str,
}

impl Default for Layout {
    fn default() -> Self {
        Self {
            members: 3,
            certificates: None,
            peer_host: LOOPBACK,
        }
    }
}

/// Running members. Dropping the value kills them. By default, it deletes their directory.
pub struct Cluster {
    members: [Option<Process>; SLOTS],
    layout: Layout,
    base_port: u16,
    server: Server,
    flags: String,
    dir: PathBuf,
    /// Whether members start with a clock that can be shifted.
    has_clocks: bool,
    keeps_files: bool,
}

impl Cluster {
    /// Starts three members with their data under `dir`, and waits until each is healthy. They
    /// listen from `base_port` on.
    pub fn start(server: &Server, dir: &Path, base_port: u16) -> Result<Self> {
        Self::start_with(server, dir, base_port, "")
    }

    /// Like [`Cluster::start`], with more flags for every start, separated by spaces.
    pub fn start_with(server: &Server, dir: &Path, base_port: u16, flags: &str) -> Result<Self> {
        Self::start_as(server, dir, base_port, flags, Layout::default())
    }

    /// Like [`Cluster::start_with`], with another size or with TLS.
    pub fn start_as(
        server: &Server,
        dir: &Path,
        base_port: u16,
        flags: &str,
        layout: Layout,
    ) -> Result<Self> {
        let mut cluster = Self::stopped(server, dir, base_port, flags, layout)?;
        (0..cluster.size()).try_for_each(|slot| cluster.spawn(slot, &[]))?;
        cluster.wait_healthy()?;
        Ok(cluster)
    }

    /// Like [`Cluster::start_as`], but starts no member.
    pub fn stopped(
        server: &Server,
        dir: &Path,
        base_port: u16,
        flags: &str,
        layout: Layout,
    ) -> Result<Self> {
        let size = layout.members;
        ensure!(size <= SLOTS, "a cluster has at most {SLOTS} members");
        let cluster = Self {
            members: Default::default(),
            layout,
            base_port,
            server: server.clone(),
            flags: flags.to_owned(),
            dir: dir.to_path_buf(),
            has_clocks: false,
            keeps_files: false,
        };
        // Another server on one of these ports would respond in place of ours.
        let slots = 0..SLOTS.min(size + 1);
        for port in slots.flat_map(|slot| cluster.port(slot)..=cluster.last_port(slot)) {
            // Retry: a child forked by another thread may briefly hold an earlier test socket.
            let is_free = || TcpListener::bind(("127.0.0.1", port)).is_ok();
            wait::until("a free port", Duration::from_secs(2), is_free).with_context(|| {
                format!(
                    "loopback port {port} is in use: wait for the other run to finish, or stop the \
                     process that `ss -lptn 'sport = :{port}'` shows"
                )
            })?;
        }
        std::fs::create_dir_all(dir)?;
        Ok(cluster)
    }

    /// Describes stopped Quorate members for a test of backups. Unlike other clusters, a site logs
    /// at the default level, has [clocks](Self::shift_clock), and keeps its files after a drop.
    pub fn site(
        program: &Path,
        dir: &Path,
        base_port: u16,
        members: usize,
        flags: &str,
    ) -> Result<Self> {
        let server = Server::quorate(program.to_owned());
        let flags = format!("--log-level=info {flags}");
        let layout = Layout {
            members,
            ..Layout::default()
        };
        let mut site = Self::stopped(&server, dir, base_port, &flags, layout)?;
        site.keep_files();
        site.add_clocks()?;
        Ok(site)
    }

    /// Returns a stopped cluster of another size, with this cluster's directory, ports and flags.
    pub fn with_size(&self, members: usize) -> Self {
        Self {
            members: Default::default(),
            layout: Layout {
                members,
                ..self.layout.clone()
            },
            base_port: self.base_port,
            server: self.server.clone(),
            flags: self.flags.clone(),
            dir: self.dir.clone(),
            has_clocks: self.has_clocks,
            keeps_files: self.keeps_files,
        }
    }

    /// Leaves the directory in place when the cluster is dropped.
    pub fn keep_files(&mut self) {
        self.keeps_files = true;
    }

    /// Returns the directory that holds the members' data directories and logs.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the name of the server that the members run.
    pub const fn server_name(&self) -> &'static str {
        self.server.name
    }

    /// Returns the number of initial members.
    pub fn size(&self) -> usize {
        self.layout.members
    }

    /// Returns the directory of the certificates, if the cluster uses TLS.
    pub fn certificates(&self) -> Option<&Path> {
        self.layout.certificates.as_deref()
    }

    /// Returns the client addresses of the initial members, separated by commas.
    pub fn endpoints(&self) -> String {
        Vec::from_iter((0..self.size()).map(|slot| self.endpoint(slot))).join(",")
    }

    /// Returns a member's client address as `host:port`.
    pub fn endpoint(&self, slot: usize) -> String {
        format!("127.0.0.1:{}", self.port(slot))
    }

    /// Returns a member's client port. Its peer port is the next one.
    pub fn port(&self, slot: usize) -> u16 {
        self.base_port + 10 * u16::try_from(slot).expect("there are few slots")
    }

    /// Returns the port that serves `/health` without TLS.
    pub fn health_port(&self, slot: usize) -> u16 {
        self.port(slot) + self.layout.certificates.as_ref().map_or(0, |_| 2)
    }

    fn last_port(&self, slot: usize) -> u16 {
        self.health_port(slot).max(self.port(slot) + 1)
    }

    /// Returns a member's data directory.
    pub fn data(&self, slot: usize) -> PathBuf {
        self.dir.join(format!("m{slot}"))
    }

    /// Returns everything that a member has logged.
    pub fn log(&self, slot: usize) -> String {
        std::fs::read_to_string(self.data(slot).with_extension("log")).unwrap_or_default()
    }

    /// Returns the last lines that a member has logged.
    pub fn log_tail(&self, slot: usize) -> String {
        let log = self.log(slot);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(15)..].join("\n")
    }

    /// Returns the flags that identify a member, for starting it and for restoring its data.
    pub fn identity(&self, slot: usize) -> [String; 4] {
        let initial = (0..self.size()).map(|slot| format!("m{slot}={}", self.peer_url(slot)));
        let initial = Vec::from_iter(initial);
        [
            format!("--name=m{slot}"),
            format!("--data-dir={}", self.data(slot).display()),
            format!("--initial-advertise-peer-urls={}", self.peer_url(slot)),
            format!("--initial-cluster={}", initial.join(",")),
        ]
    }

    /// Returns a member's peer URL.
    pub fn peer_url(&self, slot: usize) -> String {
        self.url(self.layout.peer_host, self.port(slot) + 1)
    }

    fn url(&self, host: &str, port: u16) -> String {
        match self.layout.certificates {
            Some(_) => format!("https://{host}:{port}"),
            None => format!("http://{host}:{port}"),
        }
    }

    fn tls_flags(&self, slot: usize) -> Vec<String> {
        let Some(dir) = &self.layout.certificates else {
            return Vec::new();
        };
        let mut flags = certificates::member_flags(dir);
        let port = self.health_port(slot);
        flags.push(format!("--listen-metrics-urls=http://127.0.0.1:{port}"));
        flags
    }

    /// Starts a member's process and does not wait for it. The `flags` override all others.
    pub fn spawn(&mut self, slot: usize, flags: &[String]) -> Result<()> {
        let log = self.data(slot).with_extension("log");
        let client_url = self.url(LOOPBACK, self.port(slot));
        let peer_url = self.url(LOOPBACK, self.port(slot) + 1);
        let mut command = Command::new(&self.server.program);
        command
            .args(self.server.first)
            .args(self.identity(slot))
            .arg(format!("--listen-client-urls={client_url}"))
            .arg(format!("--advertise-client-urls={client_url}"))
            .arg(format!("--listen-peer-urls={peer_url}"))
            .arg("--log-level=warn")
            .args(self.tls_flags(slot))
            .args(self.server.more)
            .args(self.flags.split_whitespace())
            .args(flags);
        if self.has_clocks {
            command.env("LD_PRELOAD", self.dir.join(CLOCK_LIBRARY));
            command.env("CLOCK_SHIFT", self.data(slot).with_extension("shift"));
        }
        self.members[slot] = Some(Process::spawn_server(&mut command, &log)?);
        Ok(())
    }

    /// Starts a member with more flags, separated by spaces, and waits until its port is open.
    pub fn start_member(&mut self, slot: usize, flags: &str) -> Result<()> {
        let flags = Vec::from_iter(flags.split_whitespace().map(str::to_owned));
        self.spawn(slot, &flags)?;
        let port = self.port(slot);
        let is_open = || TcpStream::connect((LOOPBACK, port)).is_ok();
        self.wait_until(slot, "open its port", Duration::from_mins(1), is_open)
    }

    /// Calls [`Self::start_member`] for each initial member that was killed or never started.
    pub fn start_all(&mut self, flags: &str) -> Result<()> {
        (0..self.size()).try_for_each(|slot| match self.members[slot] {
            Some(_) => Ok(()),
            None => self.start_member(slot, flags),
        })
    }

    /// Gives each member a clock for [`Self::shift_clock`], from its next start on.
    pub fn add_clocks(&mut self) -> Result<()> {
        let library = self.dir.join(CLOCK_LIBRARY);
        wrappers::compile("clock.c", &["-shared", "-fPIC"], &library)?;
        self.has_clocks = true;
        Ok(())
    }

    /// Sets how far a member's wall clock is ahead, now and after a restart.
    pub fn shift_clock(&self, slot: usize, seconds: i64) -> Result<()> {
        ensure!(self.has_clocks, "call add_clocks before shift_clock");
        // The member must never read a half-written file.
        let next = self.dir.join("shift");
        std::fs::write(&next, seconds.to_string())?;
        std::fs::rename(next, self.data(slot).with_extension("shift"))?;
        Ok(())
    }

    /// Restarts a member behind a relay that carries the messages from its peers. Closing the relay
    /// cuts the member off. Later restarts need [`Self::spawn_relayed`].
    pub fn relay_peers(&mut self, slot: usize) -> Result<Relay> {
        self.kill(slot);
        let mut relay = None;
        // A child that another thread has forked may still hold the port.
        wait::until("the peer port", READY_TIMEOUT, || {
            relay = self.relay(slot, Link::Open).ok();
            relay.is_some()
        })?;
        self.spawn_relayed(slot)?;
        self.wait_healthy()?;
        relay.context("the relay has started")
    }

    /// Starts a relay on the peer port of a member that is stopped.
    pub fn relay(&self, slot: usize, link: Link) -> Result<Relay> {
        Relay::start(self.port(slot) + 1, self.hidden_peer_port(slot), link)
    }

    /// Starts a member behind its relay.
    pub fn spawn_relayed(&mut self, slot: usize) -> Result<()> {
        self.spawn(slot, &[self.relayed_flag(slot)])
    }

    /// Returns the flag with which a member listens behind its relay.
    pub fn relayed_flag(&self, slot: usize) -> String {
        let url = self.url(LOOPBACK, self.hidden_peer_port(slot));
        format!("--listen-peer-urls={url}")
    }

    fn hidden_peer_port(&self, slot: usize) -> u16 {
        self.port(slot) + 3
    }

    /// Starts the fourth member, `m3`, which must already be in the membership. `initial_cluster`
    /// lists all four.
    pub fn start_fourth(&mut self, initial_cluster: &str) -> Result<()> {
        let flags = [
            format!("--initial-cluster={initial_cluster}"),
            "--initial-cluster-state=existing".to_owned(),
        ];
        self.spawn(3, &flags)
    }

    /// Returns a member's process.
    ///
    /// # Panics
    /// If the member was killed or never started.
    pub fn process(&self, slot: usize) -> &Process {
        self.members[slot].as_ref().expect("the member was started")
    }

    /// Returns the ID of [`Self::process`].
    pub fn pid(&self, slot: usize) -> u32 {
        self.process(slot).id()
    }

    /// Returns a member's exit status, or `None` while it runs.
    ///
    /// # Panics
    /// If the member was killed or never started.
    pub fn exit_status(&mut self, slot: usize) -> Option<ExitStatus> {
        let member = self.members[slot].as_mut().expect("the member was started");
        member.try_wait().expect("it is our child process")
    }

    /// Kills a member with SIGKILL, if it runs.
    pub fn kill(&mut self, slot: usize) {
        self.members[slot] = None;
    }

    /// Kills every member that runs.
    pub fn kill_all(&mut self) {
        self.members = Default::default();
    }

    /// Sends SIGTERM to a member, and waits until it has exited with any status.
    pub fn terminate(&mut self, slot: usize) -> Result<()> {
        shell::signal(self.pid(slot), "TERM")?;
        wait::until(&format!("m{slot} to stop"), READY_TIMEOUT, || {
            self.exit_status(slot).is_some()
        })
    }

    /// Stops a member with SIGTERM, and waits until it has exited successfully.
    pub fn stop(&mut self, slot: usize) -> Result<()> {
        self.terminate(slot)?;
        let status = self.exit_status(slot);
        ensure!(
            status.is_some_and(|it| it.success()),
            "m{slot} exited with {status:?}"
        );
        Ok(())
    }

    /// Sets the binary for the members that start from now on.
    pub fn set_program(&mut self, program: &Path) {
        self.server.program = program.to_path_buf();
    }

    /// Kills a member, starts it again, and returns the seconds until it is healthy.
    pub fn restart(&mut self, slot: usize) -> Result<f64> {
        self.kill(slot);
        let start = wait::now();
        self.spawn(slot, &[])?;
        self.wait_healthy()?;
        Ok(start.elapsed().as_secs_f64())
    }

    /// Restores all Quorate members from a snapshot file, without bumping the revision.
    pub fn restore(&mut self, file: &str, token: &str) -> Result<()> {
        let server = self.server.clone();
        let token = format!("--initial-cluster-token={token}");
        self.restore_as(
            &server,
            &server.program,
            &[file, "--bump-revision=0", &token],
        )
    }

    /// Replaces the data of all members with `TOOL snapshot restore ARGS`, and starts `server`.
    pub fn restore_as(&mut self, server: &Server, tool: &Path, args: &[&str]) -> Result<()> {
        self.kill_all();
        self.server = server.clone();
        for slot in 0..self.size() {
            std::fs::remove_dir_all(self.data(slot))?;
            let identity = self.identity(slot);
            let mut args = [&["snapshot", "restore"], args].concat();
            args.extend(identity.iter().map(String::as_str));
            shell::output(&tool.to_string_lossy(), &args)?;
            self.spawn(slot, &[])?;
        }
        self.wait_healthy()
    }

    /// Waits until the initial members are healthy.
    pub fn wait_healthy(&mut self) -> Result<()> {
        (0..self.size()).try_for_each(|slot| self.wait_for(slot, READY_TIMEOUT))
    }

    /// Waits until one member is healthy.
    pub fn wait_for(&mut self, slot: usize, timeout: Duration) -> Result<()> {
        let port = self.health_port(slot);
        self.wait_until(slot, "be healthy", timeout, || http::is_ok(port, "/health"))
    }

    /// Waits for a member to reach a state, and fails with its log if it exits or times out.
    fn wait_until(
        &mut self,
        slot: usize,
        what: &str,
        timeout: Duration,
        is_done: impl Fn() -> bool,
    ) -> Result<()> {
        let name = format!("{} m{slot}", self.server.name);
        wait::try_until(&format!("{name} to {what}"), timeout, || {
            if let Some(status) = self.exit_status(slot) {
                bail!("{name} exited with {status}");
            }
            Ok(is_done())
        })
        .with_context(|| format!("the log of {name}:\n{}\n", self.log_tail(slot)))
    }

    /// Returns the CPU seconds that all running members have used.
    pub fn cpu_seconds(&self) -> Result<f64> {
        let running = self.members.iter().flatten();
        running.map(|member| cpu_seconds(member.id())).sum()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
        if !self.keeps_files {
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}

/// Returns the CPU seconds that a process has used.
pub fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = shell::read(Path::new(&format!("/proc/{pid}/stat")))?;
    // Fields after the command name, which may itself contain spaces: utime and stime are the
    // 14th and 15th of the line, in clock ticks of 10 ms (USER_HZ is 100 on Linux).
    let rest = stat.rsplit(')').next().context("unreadable /proc stat")?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let ticks: u64 = fields[11].parse::<u64>()? + fields[12].parse::<u64>()?;
    Ok(ticks as f64 / 100.0)
}

//! Runs a cluster of any size whose members can be restored, copied and given a wrong clock.

use crate::process::Process;
use crate::{shell, wait, wrappers};
use anyhow::{Context, Result};
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The members of one cluster. Member `N` has the data directory `dir/mN`.
pub struct Site {
    /// The binary that members start next.
    pub program: PathBuf,
    /// The directory that holds the members' data directories and logs.
    pub dir: PathBuf,
    /// The client port of the first member. Each member uses two ports.
    pub port: u16,
    /// Extra flags for every member start, separated by spaces.
    pub flags: String,
    members: Vec<Option<Process>>,
}

impl Site {
    /// Describes a cluster, without starting it.
    pub fn new(program: &Path, dir: PathBuf, port: u16, size: usize, flags: &str) -> Result<Self> {
        wrappers::compile_clock(&dir.join("clock.so"))?;
        Ok(Self {
            program: program.to_owned(),
            dir,
            port,
            flags: flags.to_owned(),
            members: (0..size).map(|_| None).collect(),
        })
    }

    /// Returns the number of members.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Returns a member's data directory.
    pub fn data(&self, member: usize) -> PathBuf {
        self.dir.join(format!("m{member}"))
    }

    /// Returns a member's client address.
    pub fn endpoint(&self, member: usize) -> String {
        format!("127.0.0.1:{}", usize::from(self.port) + 2 * member)
    }

    /// Returns the client addresses of all members.
    pub fn endpoints(&self) -> String {
        Vec::from_iter((0..self.size()).map(|member| self.endpoint(member))).join(",")
    }

    /// Returns a member's peer URL.
    pub fn peer_url(&self, member: usize) -> String {
        format!(
            "http://127.0.0.1:{}",
            usize::from(self.port) + 2 * member + 1
        )
    }

    /// Returns the flags that `snapshot restore` and `node` have in common.
    pub fn identity(&self, member: usize) -> String {
        let all = (0..self.size()).map(|member| format!("m{member}={}", self.peer_url(member)));
        format!(
            "--name=m{member} --data-dir={} --initial-advertise-peer-urls={} --initial-cluster={}",
            self.data(member).display(),
            self.peer_url(member),
            Vec::from_iter(all).join(",")
        )
    }

    /// Starts a member with more flags, and waits until its port is open.
    pub fn start(&mut self, member: usize, more: &str) -> Result<()> {
        let endpoint = self.endpoint(member);
        let log = self.log_path(member);
        let line = format!(
            "node {} --listen-client-urls=http://{endpoint} --advertise-client-urls=http://{endpoint} \
             --listen-peer-urls={} {} {more}",
            self.identity(member),
            self.peer_url(member),
            self.flags
        );
        let mut command = Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .env("LD_PRELOAD", self.dir.join("clock.so"))
            .env("CLOCK_SHIFT", self.dir.join(format!("m{member}.shift")));
        let child = self.members[member].insert(Process::spawn_server(&mut command, &log)?);
        wait::try_until("the member's port", Duration::from_mins(1), || {
            let has_exited = child.try_wait()?.is_some();
            anyhow::ensure!(
                !has_exited,
                "the member has exited:\n{}",
                shell::read(&log)?
            );
            Ok(TcpStream::connect(&endpoint).is_ok())
        })
    }

    /// Starts every member that does not run.
    pub fn start_all(&mut self, more: &str) -> Result<()> {
        (0..self.size()).try_for_each(|member| match self.members[member] {
            Some(_) => Ok(()),
            None => self.start(member, more),
        })
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, member: usize) {
        self.members[member] = None;
    }

    /// Kills every member.
    pub fn kill_all(&mut self) {
        (0..self.size()).for_each(|member| self.kill(member));
    }

    /// Sets how far the wall clock of a member is ahead, now and after a restart.
    pub fn shift_clock(&self, member: usize, seconds: i64) -> Result<()> {
        let next = self.dir.join("shift");
        fs::write(&next, seconds.to_string())?;
        fs::rename(next, self.dir.join(format!("m{member}.shift"))).context("no directory")
    }

    /// Returns the path of a member's log.
    pub fn log_path(&self, member: usize) -> PathBuf {
        self.dir.join(format!("m{member}.log"))
    }
}

/// Returns the current time as an RFC 3339 timestamp with milliseconds.
pub fn now() -> Result<String> {
    let printed = shell::output("date", &["-u", "+%FT%T.%3NZ"])?;
    Ok(printed.trim().to_owned())
}

//! Starts the cluster of a case, and does to its members what an administrator or an accident does.

use super::network::FIRST_GROUP;
use super::scenario::{Scenario, Security, Step};
use super::tools::Tools;
use crate::bench::control::control;
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Layout, Server};
use quorate_support::{certificates, http, shell, wait, wrappers};
use serde_json::Value;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The first client port. The network namespace has no other server.
const BASE_PORT: u16 = 2379;
/// etcd allocates two log files of 64 MB in advance.
const VOLUME_MIB: u32 = 320;
const RETURN_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Members {
    pub cluster: Cluster,
    /// The password of the user `root`, if authentication is enabled.
    pub password: Option<String>,
    is_etcd: bool,
    etcdctl: PathBuf,
    /// An open file without a name, which fills a volume until it is closed.
    filler: Option<File>,
}

pub fn peer_ports(members: usize) -> Vec<u16> {
    Vec::from_iter((BASE_PORT + 1..).step_by(10).take(members))
}

impl Members {
    /// Starts members with this `quorate` binary, or with etcd.
    pub fn start(
        scenario: &Scenario,
        quorate: Option<&Path>,
        tools: &Tools,
        dir: &Path,
    ) -> Result<Self> {
        let setting = &scenario.setting;
        let layout = Layout {
            members: setting.members,
            certificates: (setting.security == Security::Tls).then(|| dir.join("certificates")),
            peer_host: certificates::HOST,
        };
        if let Some(dir) = &layout.certificates {
            certificates::create(dir)?;
        }

        let (server, flags) = server(scenario, quorate, tools, dir)?;
        let mut cluster = Cluster::stopped(&server, dir, BASE_PORT, &flags, layout)?;
        cluster.keep_files();
        for slot in 0..setting.members {
            if setting.has_volumes {
                mount_volume(&cluster.data(slot))?;
            }
            cluster.spawn(slot, &[])?;
        }

        let mut members = Self {
            cluster,
            password: None,
            is_etcd: quorate.is_none(),
            etcdctl: tools.etcdctl.clone(),
            filler: None,
        };
        members.await_all()?;
        if setting.security == Security::Password {
            members.enable_authentication()?;
        }
        Ok(members)
    }

    fn enable_authentication(&mut self) -> Result<()> {
        let mut random = [0; 8];
        File::open("/dev/urandom")?.read_exact(&mut random)?;
        let password = format!("{:x}", u64::from_ne_bytes(random));

        self.control(0, &["user", "add", &format!("root:{password}")])?;
        self.control(0, &["user", "grant-role", "root", "root"])?;
        self.control(0, &["auth", "enable"])?;
        self.password = Some(password);
        Ok(())
    }

    fn control(&self, slot: usize, args: &[&str]) -> Result<String> {
        let user = self.password.as_ref().map(|it| format!("--user=root:{it}"));
        let args = Vec::from_iter(user.as_deref().into_iter().chain(args.iter().copied()));
        control(&self.etcdctl, &self.cluster, slot, &args)
    }

    /// Returns a member's ID as etcdctl expects it.
    fn id(&self, slot: usize) -> Result<String> {
        let printed = self.control(slot, &["endpoint", "status", "--write-out=json"])?;
        let printed: Value = serde_json::from_str(&printed)?;
        let id = printed[0]["Status"]["header"]["member_id"].as_u64();
        Ok(format!("{:x}", id.context("the status has no member ID")?))
    }

    /// Stops a member with SIGTERM. etcd can hang while it stops, and is then killed.
    pub fn stop(&mut self, slot: usize) -> Result<()> {
        let stopped = self.cluster.terminate(slot);
        if stopped.is_err() && self.is_etcd {
            self.cluster.kill(slot);
            return Ok(());
        }
        stopped
    }

    pub fn await_health(&mut self, slot: usize) -> Result<()> {
        self.cluster.wait_for(slot, RETURN_TIMEOUT)
    }

    pub fn await_all(&mut self) -> Result<()> {
        (0..self.cluster.size()).try_for_each(|slot| self.await_health(slot))
    }

    /// Waits until exactly one member leads, and returns it.
    pub fn leader(&self) -> Result<usize> {
        let leads = |slot: &usize| {
            let page = http::request(self.cluster.health_port(*slot), "GET", "/metrics", "");
            page.is_ok_and(|(_, page)| page.lines().any(|it| it == "etcd_server_is_leader 1"))
        };

        let mut leaders = Vec::new();
        wait::until("one leader", RETURN_TIMEOUT, || {
            leaders = Vec::from_iter((0..self.cluster.size()).filter(leads));
            leaders.len() == 1
        })?;
        Ok(leaders[0])
    }

    pub fn move_leader(&self, slot: usize) -> Result<()> {
        wait::try_until("the leadership to move", RETURN_TIMEOUT, || {
            let leader = self.leader()?;
            if leader != slot {
                // An election can interfere, and the next attempt then starts from its winner.
                let moved = self.id(slot);
                drop(moved.and_then(|id| self.control(leader, &["move-leader", &id])));
            }
            Ok(leader == slot)
        })
    }

    pub fn remove(&mut self, slot: usize, through: usize) -> Result<()> {
        self.control(through, &["member", "remove", &self.id(slot)?])?;
        wait::until("the removed member to exit", RETURN_TIMEOUT, || {
            self.cluster.exit_status(slot).is_some()
        })
    }

    pub fn add(&mut self, slot: usize, through: usize) -> Result<()> {
        std::fs::remove_dir_all(self.cluster.data(slot))?;
        let name = format!("m{slot}");
        let urls = format!("--peer-urls={}", self.cluster.peer_url(slot));
        wait::until("the new member to be added", RETURN_TIMEOUT, || {
            self.control(through, &["member", "add", &name, &urls])
                .is_ok()
        })?;

        let joins = "--initial-cluster-state=existing".to_owned();
        self.cluster.spawn(slot, &[joins])
    }

    pub fn stall_disk(&self, slot: usize) -> Result<()> {
        Ok(std::fs::write(self.delay_file(slot), u32::MAX.to_string())?)
    }

    pub fn resume_disk(&self, slot: usize) -> Result<()> {
        Ok(std::fs::remove_file(self.delay_file(slot))?)
    }

    fn delay_file(&self, slot: usize) -> PathBuf {
        self.cluster.data(slot).with_extension("delay")
    }

    pub fn fill_volume(&mut self, slot: usize) -> Result<()> {
        let path = self.cluster.data(slot).join("filler");
        let filler = self.filler.insert(File::create(&path)?);
        std::fs::remove_file(path)?;

        let mebibyte = vec![0; 1 << 20];
        let mut writes = (0..=VOLUME_MIB).map(|_| filler.write_all(&mebibyte));
        let error = writes.find_map(Result::err).map(|error| error.kind());
        ensure!(
            error == Some(ErrorKind::StorageFull),
            "the volume of m{slot} has not filled up: {error:?}"
        );
        Ok(())
    }

    pub fn free_volume(&mut self, slot: usize) -> Result<()> {
        self.filler = None;
        match self.cluster.exit_status(slot) {
            Some(_) => self.cluster.spawn(slot, &[]),
            None => Ok(()),
        }
    }
}

/// Returns the wrapped server of a case, and its flags.
fn server(
    scenario: &Scenario,
    quorate: Option<&Path>,
    tools: &Tools,
    dir: &Path,
) -> Result<(Server, String)> {
    let mut server = match quorate {
        Some(program) => Server::quorate(program.to_owned()),
        None => Server {
            name: "etcd",
            program: tools.etcd.clone(),
            first: &[],
            more: &[],
        },
    };
    // Hundreds of logins must not keep the cores busy.
    let mut flags = "--bcrypt-cost=4 --log-level=info".to_owned();

    let mut steps = scenario.rounds.iter().flat_map(|round| &round.steps);
    if steps.any(|step| matches!(step, Step::StallDisk(_))) {
        server = wrappers::with_delays(&server, dir, 0)?;
    }
    // A cgroup would also count the volume, which is in memory.
    match (scenario.setting.memory_mib, quorate) {
        (Some(mib), Some(_)) => flags += &format!(" --memory-limit={mib}Mi"),
        (Some(mib), None) => server = wrappers::with_go_memory_limit(&server, dir, mib)?,
        (None, _) => {}
    }
    Ok((wrappers::in_own_group(&server, dir, FIRST_GROUP)?, flags))
}

fn mount_volume(data: &Path) -> Result<()> {
    std::fs::create_dir_all(data)?;
    let options = format!("size={VOLUME_MIB}m,mode=700");
    let args = [
        "-t",
        "tmpfs",
        "-o",
        &options,
        "none",
        &data.to_string_lossy(),
    ];
    shell::output("mount", &args).map(drop)
}

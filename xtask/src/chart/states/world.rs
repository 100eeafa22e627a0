//! A cluster on loopback that a Prometheus scrapes. Its leader is m0, which also gets the load.

use super::expected::{self, Facts};
use super::load::{Load, Puts};
use super::verdict;
use crate::chart::alerts::Alert;
use crate::chart::prometheus::{Prometheus, member_job, unix_seconds};
use crate::chart::tools::Tools;
use anyhow::{Result, ensure};
use quorate_support::cluster::{Cluster, Layout, Server};
use quorate_support::{http, shell, wait};
use serde_json::Value;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const BASE_PORT: u16 = 23_200;
pub const PATIENCE: Duration = Duration::from_mins(1);

/// The configuration of the cluster that one dashboard test starts.
pub struct Setup<'a> {
    pub tools: &'a Tools,
    pub state: &'static str,
    pub server: Server,
    /// The `quorate` binary, without the wrappers that `server` may have.
    pub cli: PathBuf,
    pub dir: PathBuf,
    pub puts: Puts,
    /// Whether the `QuorateRequestsSlow` alert is loaded and checked.
    pub is_timed: bool,
    pub members: usize,
    /// Prometheus also scrapes this many members that have not joined yet.
    pub newcomers: usize,
    /// Extra flags for the members, such as those for backup.
    pub flags: String,
}

pub struct World<'a> {
    /// The running loads. They are declared first, so that they stop before the cluster.
    pub loads: Vec<(&'static str, Load)>,
    pub prometheus: Prometheus,
    pub cluster: Cluster,
    pub setup: Setup<'a>,
    started: f64,
    /// Alerts and panels before this time are not checked.
    pub began: Instant,
}

impl<'a> Setup<'a> {
    pub fn with(mut self, flags: &str) -> Self {
        self.flags = format!("{} {flags}", self.flags);
        self
    }

    fn make_first_member_lead(&self, cluster: &Cluster) -> Result<()> {
        wait::try_until("m0 to lead", PATIENCE, || {
            let own = status(&cluster.endpoint(0))?;
            let id = own["member_id"].as_str().unwrap_or_default();
            let args = ["move-leader", id, "--endpoints", &cluster.endpoints()];
            if own["role"] != "leader" {
                drop(shell::output(&self.cli.to_string_lossy(), &args));
            }
            Ok(own["role"] == "leader")
        })
    }

    pub fn start(self) -> Result<World<'a>> {
        let started = unix_seconds();
        let layout = Layout {
            members: self.members,
            ..Layout::default()
        };
        let cluster = Cluster::start_as(&self.server, &self.dir, BASE_PORT, &self.flags, layout)?;
        self.make_first_member_lead(&cluster)?;
        let slots = 0..self.members + self.newcomers;
        let jobs =
            [member_job(slots.map(|slot| {
                (format!("m{slot}"), cluster.endpoint(slot))
            }))];
        let dir = self.dir.join("prometheus");
        let port = BASE_PORT + 90;
        let is_loaded = |alert: &Alert| {
            alert.file == "members.yaml" && (self.is_timed || alert.name != "QuorateRequestsSlow")
        };
        Ok(World {
            loads: Vec::new(),
            prometheus: Prometheus::start(self.tools, &dir, port, &jobs, is_loaded)?,
            cluster,
            setup: self,
            started,
            began: wait::now(),
        })
    }
}

impl World<'_> {
    /// Starts sending requests at the configured rate.
    pub fn loaded(mut self) -> Self {
        let endpoints = Vec::from_iter(self.cluster.endpoints().split(',').map(str::to_owned));
        let load = Load::start(&endpoints, self.setup.puts, None);
        self.loads.push(("", load));
        self
    }

    /// Runs a `quorate` CLI command against the first member.
    pub fn quorate(&self, line: &str) -> Result<String> {
        let line = format!("{line} --endpoints={}", self.cluster.endpoint(0));
        let program = self.setup.cli.to_string_lossy();
        shell::output(&program, &Vec::from_iter(line.split(' ')))
    }

    /// Checks the verdict, the alerts and the panels against the state's entry in `expected.yaml`.
    pub fn check(&mut self) -> Result<()> {
        let entry = &expected::states()?[self.setup.state];
        let Some(wanted) = serde_json::from_value(entry["verdict"].clone())? else {
            return self.check_alerts_and_panels();
        };

        verdict::check(self, &wanted)?;
        self.check_alerts_and_panels()?;
        verdict::check_pages(&wanted, &entry["alerts"])?;
        verdict::check_tolerance(self, &wanted)
    }

    fn check_alerts_and_panels(&mut self) -> Result<()> {
        let loads = &mut self.loads;
        let cluster = &self.cluster;
        let started = self.started;
        let mut cpu = Vec::new();
        expected::check(&self.prometheus, self.setup.state, self.began, || {
            let mut facts = process_facts(cluster, &mut cpu)?;
            facts.insert("age".to_owned(), unix_seconds() - started);
            facts.insert("rate".to_owned(), self.setup.puts.per_second.into());
            let status = status(&cluster.endpoint(0))?;
            let fields = status.as_object().into_iter().flatten();
            facts.extend(fields.filter_map(|(name, value)| Some((name.clone(), value.as_f64()?))));
            let used = facts["disk_bytes"] - facts["disk_free_bytes"];
            facts.insert("disk_used_bytes".to_owned(), used);
            for (prefix, load) in loads.iter_mut() {
                let all = load.facts().into_iter();
                facts.extend(all.map(|(name, value)| (format!("{prefix}{name}"), value)));
            }
            Ok(facts)
        })
    }
}

/// Returns the first member's resource usage, such as CPU and open files, from `/proc`.
fn process_facts(cluster: &Cluster, cpu: &mut Vec<(f64, f64)>) -> Result<Facts> {
    let pid = cluster.pid(0);
    let now = (unix_seconds(), quorate_support::cluster::cpu_seconds(pid)?);
    cpu.push(now);
    let before = cpu[cpu
        .len()
        .saturating_sub(1 + expected::RATE_SECONDS as usize)];
    let limits = shell::read(format!("/proc/{pid}/limits").as_ref())?;
    let limit = limits.split("Max open files").nth(1).unwrap_or_default();
    let limit: f64 = limit
        .split_whitespace()
        .next()
        .unwrap_or_default()
        .parse()?;
    let open = std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as f64;
    let facts = [
        ("cpu", (now.1 - before.1) / (now.0 - before.0)),
        (
            "resident_bytes",
            cluster.process(0).resident_bytes()? as f64,
        ),
        ("open_files", open / limit),
    ];
    Ok(Facts::from(
        facts.map(|(name, value)| (name.to_owned(), value)),
    ))
}

pub fn status(endpoint: &str) -> Result<Value> {
    let mut response = http::agent()
        .get(format!("http://{endpoint}/status"))
        .call()?;
    ensure!(
        response.status() == 200,
        "/status gives {}",
        response.status()
    );
    Ok(serde_json::from_str(
        &response.body_mut().read_to_string()?,
    )?)
}

//! Provides one member whose state nearly fills its budget, and resets it between floods.

use super::generator::Generator;
use crate::bench::load::{QUORATE, Stage};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Layout};
use quorate_support::{http, shell, wrappers};
use std::path::{Path, PathBuf};

pub const LIMIT_MIB: u32 = 256;
/// The part of the state's budget to fill.
const FULLNESS: f64 = 0.95;
/// The keys are written in multiples of this number.
const STEP_KEYS: f64 = 1000.0;

pub struct FullMember {
    pub cluster: Cluster,
    /// A copy of the filled data directory.
    template: PathBuf,
}

impl FullMember {
    /// Fills a member that sees this many cores. Its budget may depend on that number.
    pub fn create(stage: &Stage, generator: &Generator, cores: u32) -> Result<Self> {
        let server = wrappers::with_cores(&stage.servers[usize::from(QUORATE)], stage.dir, cores)?;
        let layout = Layout {
            members: 1,
            ..Layout::default()
        };
        let dir = stage.dir.join("full-member");
        let flags = format!("--memory-limit={LIMIT_MIB}Mi --quota-backend-bytes=8000000000");
        let mut cluster = Cluster::start_as(&server, &dir, stage.port(QUORATE), &flags, layout)?;
        let maps = shell::read(Path::new(&format!("/proc/{}/maps", cluster.pid(0))))?;
        ensure!(
            maps.contains(wrappers::CORES_LIBRARY),
            "cannot imitate {cores} cores: set QUORATE_BIN to a dynamically linked binary"
        );
        fill(stage, &cluster)?;
        generator.set_up(&cluster)?;
        cluster.stop(0)?;
        let template = dir.join("template");
        shell::copy_dir(&cluster.data(0), &template)?;
        Ok(Self { cluster, template })
    }

    /// Starts a new process on the filled data, and returns the used part of the state's budget.
    pub fn reset(&mut self) -> Result<f64> {
        self.cluster.kill(0);
        std::fs::remove_dir_all(self.cluster.data(0))?;
        shell::copy_dir(&self.template, &self.cluster.data(0))?;
        self.cluster.restart(0)?;
        let used = fullness(&self.cluster)?;
        ensure!(
            (used - FULLNESS).abs() < 0.03,
            "the state uses {used:.2} of its budget instead of {FULLNESS}"
        );
        Ok(used)
    }
}

/// Writes small keys. Each step derives the cost of a key from the steps before it.
fn fill(stage: &Stage, cluster: &Cluster) -> Result<()> {
    let mut written = 0.0;
    let mut keys = 20.0 * STEP_KEYS;
    while keys > 0.0 {
        let shape = "--connections=1 --clients=8 --value-bytes=64";
        let prefix = format!("/fill/{written:08}/");
        stage.load(
            cluster,
            &format!("{shape} --prefix={prefix} --keys={keys} fill"),
        )?;
        written += keys;
        let used = fullness(cluster)?;
        ensure!(used > 0.0, "the member reports an empty state");
        let missing = written * (FULLNESS / used - 1.0);
        // The cost is an estimate, so a step leaves a margin.
        keys = (0.8 * missing / STEP_KEYS).floor() * STEP_KEYS;
    }
    Ok(())
}

fn fullness(cluster: &Cluster) -> Result<f64> {
    let (_, metrics) = http::request(cluster.port(0), "GET", "/metrics", "")?;
    let gauge = |name: &str| {
        let parse = |line: &str| line.strip_prefix(name)?.trim().parse::<f64>().ok();
        let value = metrics.lines().find_map(parse);
        value.with_context(|| format!("the member has no metric {name}"))
    };
    Ok(gauge("quorate_memory_state_bytes")? / gauge("quorate_memory_state_limit_bytes")?)
}

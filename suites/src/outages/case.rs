//! Runs a scenario on several stores side by side, each in a child process with its own namespaces.
//!
//! A child has its own network, mounts and process IDs, so nothing that it starts can outlive it.

use super::events::{self, Event};
use super::scenario::Scenario;
use super::tools::Tools;
use super::{player, seed};
use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use quorate_support::shell;
use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The file in a case's directory that has its steps, and its error if it fails.
const STEPS_LOG: &str = "steps.log";
const FIGURES: &str = "figures.json";

/// Names a scenario.
#[derive(Args, Clone, Debug, Default)]
pub struct Selection {
    #[arg(long, required_unless_present = "event")]
    pub seed: Option<u64>,
    /// Play only this many of the seed's rounds.
    #[arg(long)]
    pub rounds: Option<usize>,
    #[arg(long, conflicts_with = "seed")]
    pub event: Option<Event>,
    /// Let the event happen to the leader instead of a follower.
    #[arg(long)]
    pub on_leader: bool,
    /// Let the event happen to a cluster with mutual TLS.
    #[arg(long)]
    pub tls: bool,
}

/// One scenario, on one new cluster.
#[derive(Args, Debug)]
pub struct Case {
    /// The directory for the members' data and all logs.
    dir: PathBuf,
    /// The `quorate` binary. Without it, the members run etcd.
    #[arg(long, value_name = "PROGRAM")]
    quorate: Option<PathBuf>,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    tools: Tools,
}

/// A store that a scenario runs on.
pub struct Store<'a> {
    /// The `quorate` binary, or `None` for etcd.
    pub quorate: Option<&'a Path>,
    /// The directory of the case. Its earlier contents are deleted.
    pub dir: PathBuf,
}

impl Selection {
    fn scenario(&self) -> Result<Scenario> {
        if let Some(event) = self.event {
            return Ok(events::scenario(event, self.on_leader, self.tls));
        }

        let mut scenario = seed::scenario(self.seed.context("name a seed or an event")?);
        scenario.rounds.truncate(self.rounds.unwrap_or(usize::MAX));
        Ok(scenario)
    }

    /// Returns the flags that name this scenario.
    pub fn flags(&self) -> Vec<String> {
        let event = self.event.and_then(|event| event.to_possible_value());
        let flags = [
            self.seed.map(|seed| format!("--seed={seed}")),
            self.rounds.map(|rounds| format!("--rounds={rounds}")),
            event.map(|event| format!("--event={}", event.get_name())),
            self.on_leader.then(|| "--on-leader".to_owned()),
            self.tls.then(|| "--tls".to_owned()),
        ];
        flags.into_iter().flatten().collect()
    }

    /// Plays the scenario on all stores at the same time. Returns each store's figures by round.
    pub fn play(&self, stores: &[Store], tools: &Tools) -> Result<Vec<Vec<Value>>> {
        std::thread::scope(|scope| {
            let start = |store| scope.spawn(move || self.play_in_child(store, tools));
            let threads = Vec::from_iter(stores.iter().map(start));
            let results = threads.into_iter().map(|thread| thread.join());
            results
                .map(|result| result.expect("it only waits for a process"))
                .collect()
        })
    }

    fn play_in_child(&self, store: &Store, tools: &Tools) -> Result<Vec<Value>> {
        drop(std::fs::remove_dir_all(&store.dir));
        std::fs::create_dir_all(&store.dir)?;
        let log = store.dir.join(STEPS_LOG);

        let mut child = Command::new("setpriv");
        child.args(["--pdeathsig=KILL", "unshare", "--net", "--mount-proc"]);
        child.args(["--pid", "--kill-child"]);
        child.arg(std::env::current_exe()?);
        child.arg("outage-case").arg(&store.dir);
        child.args(self.flags()).args(tools.flags());
        if let Some(program) = store.quorate {
            child.arg("--quorate").arg(program);
        }
        // The members' names must not be sent to a proxy.
        child.envs([("NO_PROXY", "*"), ("no_proxy", "*")]);
        child.stdin(Stdio::null()).stderr(File::create(&log)?);

        if !child.status().context("cannot start setpriv")?.success() {
            let steps = shell::read(&log)?;
            let error = steps.rsplit("cargo xtask: ").next().unwrap_or_default();
            let dir = shell::shown(&store.dir);
            anyhow::bail!("the case in {dir} has failed: {}", error.trim_end());
        }
        let figures = shell::read(&store.dir.join(FIGURES))?;
        Ok(serde_json::from_str(&figures)?)
    }
}

/// Plays a case in the namespaces of this process, and writes the clients' figures to a file.
pub fn run(case: &Case) -> Result<()> {
    let has_no_address = shell::output("ip", &["-oneline", "address"])?.is_empty();
    let own_proc = std::fs::read_link("/proc/self")? == Path::new("1");
    ensure!(
        has_no_address && own_proc,
        "run this command under `unshare --net --pid --fork --mount-proc`"
    );

    let scenario = case.selection.scenario()?;
    let figures = player::play(&scenario, case.quorate.as_deref(), &case.tools, &case.dir)?;
    let text = serde_json::to_string_pretty(&figures)?;
    Ok(std::fs::write(case.dir.join(FIGURES), text)?)
}

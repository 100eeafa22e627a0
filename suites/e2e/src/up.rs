//! `cargo xtask kube up`: starts a test cluster and waits until its node is Ready.

use crate::holder::STAY;
use crate::kube::Kube;
use crate::run::{self, Run};
use crate::topology::Topology;
use crate::{build, poll, preflight};
use anyhow::{Context, Result, bail};
use clap::Args;
use quorate_support::wait;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// How long a test cluster may take to become ready.
const UP_MAX: Duration = Duration::from_secs(180);

/// The options of `cargo xtask kube up`.
#[derive(Args, Clone, Debug, Default)]
pub struct Options {
    /// The run's name. Default: a unique name.
    #[arg(long)]
    pub name: Option<String>,
    /// Image archives to load into the node.
    #[arg(long = "image")]
    pub images: Vec<PathBuf>,
    /// Client URLs of the store behind the API server, such as Quorate's; they must be reachable
    /// from inside the run's network. Default: a dedicated etcd.
    #[arg(long, default_value = "")]
    pub etcd_servers: String,
    /// Use three members of this `quorate` binary as the API server's store.
    #[arg(long, value_name = "PROGRAM", conflicts_with = "etcd_servers")]
    pub store: Option<PathBuf>,
    #[command(flatten)]
    pub topology: Topology,
}

/// A running test cluster. It stops when this value is dropped or this process exits.
pub struct Started {
    pub kube: Kube,
    pub seconds: String,
    holder: Child,
}

impl Started {
    fn stay(mut self) -> Result<()> {
        let mut lifeline = self.holder.stdin.take().context("a pipe to the holder")?;
        lifeline.write_all(&[STAY])?;
        Ok(())
    }

    /// Kills the process that owns the test cluster. The kernel and `down` must clean up the rest.
    pub fn kill_holder(mut self) -> Result<()> {
        self.holder.kill()?;
        self.holder.wait()?;
        Ok(())
    }

    /// Stops the test cluster and waits until it has been removed.
    pub fn end(mut self) -> Result<()> {
        drop(self.holder.stdin.take());
        let status = self.holder.wait()?;
        if !status.success() {
            bail!("the run did not stop cleanly; retry with `cargo xtask kube down`");
        }
        Ok(())
    }
}

/// Starts a test cluster that outlives this process, and prints how to use it.
pub fn stay(options: &Options) -> Result<()> {
    let started = start(options)?;
    println!("kube up: node Ready in {} s", started.seconds);
    println!("{}", started.kube.how_to_enter());
    println!("  cargo xtask kube down {}", started.kube.run().name());
    started.stay()
}

/// Starts a test cluster, which stops when the returned value is dropped or this process exits. A
/// cluster that fails to start is removed.
pub fn start(options: &Options) -> Result<Started> {
    preflight::check()?;
    let bin = build::build()?;
    let run = create(options)?;
    let prepared = prepare(&run, options, bin);
    let holder = prepared.and_then(|()| start_holder(&run));
    let mut holder = match holder {
        Ok(holder) => holder,
        Err(error) => {
            let _ = crate::holder::clean(&run);
            return Err(error);
        }
    };
    if let Err(error) = wait_ready(&run, &mut holder) {
        let logs = run.log_tails(5);
        drop(holder.stdin.take());
        let _ = holder.wait();
        bail!("the run did not start: {error:#}\nthe last lines of its logs:\n{logs}");
    }
    let seconds = std::fs::read_to_string(run.join("ready"))?;
    Ok(Started {
        kube: Kube::attach(&run)?,
        seconds,
        holder,
    })
}

fn create(options: &Options) -> Result<Run> {
    match &options.name {
        Some(name) => Run::create(name),
        None => Run::create(&free_name(|name| {
            Run::named(name).is_ok_and(|run| run.exists())
        })),
    }
}

/// Returns an unused test cluster name based on the PID. One process may start several clusters.
fn free_name(is_taken: impl Fn(&str) -> bool) -> String {
    let first = format!("run-{}", std::process::id());
    let mut name = first.clone();
    let mut number = 1;
    while is_taken(&name) {
        number += 1;
        name = format!("{first}-{number}");
    }
    name
}

/// Writes the options and a copy of this binary into the test cluster's directory, so that a
/// rebuild does not affect the processes that are started later.
fn prepare(run: &Run, options: &Options, bin: PathBuf) -> Result<()> {
    let mut images = Vec::new();
    for image in &options.images {
        let path = image.canonicalize();
        images.push(path.with_context(|| format!("no image archive {}", image.display()))?);
    }
    if let Some(program) = &options.store {
        std::fs::copy(program, run.join("quorate"))
            .with_context(|| format!("cannot copy {}", program.display()))?;
    }
    run.write_options(&run::Options {
        etcd_servers: options.etcd_servers.clone(),
        on_quorate: options.store.is_some(),
        images,
        bin,
        topology: options.topology,
    })?;
    std::fs::copy("/proc/self/exe", run.join("e2e")).context("cannot copy this binary")?;
    Ok(())
}

fn start_holder(run: &Run) -> Result<Child> {
    let log = std::fs::File::create(run.log("holder"))?;
    Command::new(run.join("e2e"))
        .args(["kube", "hold", &run.name()])
        .stdin(Stdio::piped())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot start the holder")
}

fn wait_ready(run: &Run, holder: &mut Child) -> Result<()> {
    let mut trouble = None;
    wait::until("the node is Ready", UP_MAX, || {
        if let Ok(text) = std::fs::read_to_string(run.join("failed")) {
            trouble = Some(text);
        } else if holder.try_wait().is_ok_and(|status| status.is_some()) {
            trouble = Some("its holder exited".to_owned());
        }
        trouble.is_some() || run.join("ready").exists()
    })?;
    match trouble {
        Some(trouble) => {
            // Give the processes a moment to finish writing their logs.
            poll();
            bail!("{trouble}")
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_test_cluster_of_a_process_gets_a_different_name() {
        let first = free_name(|_| false);
        let second = free_name(|name| name == first);
        assert_ne!(first, second);
        assert!(Run::named(&second).is_ok());
    }
}

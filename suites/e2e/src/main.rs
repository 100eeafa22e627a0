//! The implementation of `cargo xtask kube` and `cargo xtask image`: a real Kubernetes cluster on
//! this machine, the scenarios that run on it, and their container image.
//!
//! A *run* consists of the control plane, a kubelet with containerd, DNS and volumes, in separate
//! network, PID and mount namespaces. Runs can coexist, have no outside network access, and leave
//! nothing behind. They need root and Go, and `packages` lists the required Debian packages.
//!
//! Each process starts the next, and exits when the previous one does:
//!
//! ```text
//! up ──> holder ──> first process ──> supervisor ──> Kubernetes components
//!       (holder)      (inside)         (inside)          (processes)
//! ```
//!
//! The cluster does not enforce network policies, has no load balancers, and cannot pull images.

mod build;
mod cgroups;
mod config;
mod down;
mod holder;
mod image;
mod inside;
mod kube;
mod network;
mod packages;
mod preflight;
mod processes;
mod provisioner;
mod run;
mod scenarios;
mod topology;
mod traces;
mod up;
mod versions;

use anyhow::{Context, Result, bail};
use clap::{Parser, Subcommand};
use kube::Kube;
use run::Run;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;
#[cfg(test)]
use workspace_hack as _;

// The command is named `cargo xtask`, because that name appears in every usage line.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "xtask", max_term_width = 100)]
enum Cli {
    /// Builds the container image without a registry, as the Dockerfile does.
    Image(image::Options),
    /// Manages isolated Kubernetes test clusters (runs), and runs the end-to-end tests.
    Kube {
        #[command(subcommand)]
        command: KubeCommand,
    },
}

#[derive(Subcommand)]
enum KubeCommand {
    /// Installs and caches the test cluster's binaries (needs Go and micromamba).
    Build,
    /// Checks whether this machine can run the test cluster, and reports what is missing.
    Able,
    /// Starts a run and leaves it running.
    Up(up::Options),
    /// Stops runs and removes every trace of them.
    Down {
        /// The run to stop. Default: all runs.
        name: Option<String>,
    },
    /// Lists the runs.
    List,
    /// Runs a command in a run's network with its kubectl, helm and credentials.
    Exec {
        /// The name of the run. Optional if there is only one.
        #[arg(long)]
        name: Option<String>,
        /// The command and its arguments.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Starts a run, executes one command in it as `exec` does, and stops the run.
    Run {
        /// Image archives to load into the node.
        #[arg(long = "image")]
        images: Vec<PathBuf>,
        /// The command and its arguments.
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Loads an image archive into a run's node.
    Load {
        /// The name of the run. Optional if there is only one.
        #[arg(long)]
        name: Option<String>,
        /// The archive, as `cargo xtask image` writes it.
        archive: PathBuf,
    },
    /// Starts a run, loads the image, runs the scenarios, and removes the run.
    Test(scenarios::Options),
    /// Internal to `up`: owns a run from outside its namespaces, and cleans up after it.
    #[command(hide = true)]
    Hold {
        /// The name of the run.
        name: String,
    },
    /// Internal to `up`: runs as PID 1 inside the run's namespaces.
    #[command(hide = true)]
    FirstProcess {
        /// The name of the run.
        name: String,
    },
    /// Internal to `up`: starts the Kubernetes components and keeps them running.
    #[command(hide = true)]
    Supervise {
        /// The name of the run.
        name: String,
    },
}

fn main() -> ExitCode {
    let result = match Cli::parse() {
        Cli::Image(options) => image::build(&options).map(drop),
        Cli::Kube { command } => run(command),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cargo xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a `kube` subcommand. If a run fails to start, the error includes its last log lines.
fn run(command: KubeCommand) -> Result<()> {
    match command {
        KubeCommand::Build => {
            packages::install()?;
            let folder = build::build()?;
            println!("kube build: all binaries are in {}", folder.display());
            Ok(())
        }
        KubeCommand::Able => {
            preflight::check()?;
            println!("kube able: this machine can run the test cluster");
            Ok(())
        }
        KubeCommand::Up(options) => up::stay(&options),
        KubeCommand::Down { name } => down::down(name.as_deref()),
        KubeCommand::List => {
            for run in Run::all() {
                match Kube::attach(&run) {
                    Ok(kube) => println!("{}: running\n{}", run.name(), kube.how_to_enter()),
                    Err(_) => println!("{}: not running; `cargo xtask kube down`", run.name()),
                }
            }
            Ok(())
        }
        KubeCommand::Exec { name, command } => execute(&Kube::attach(&chosen(name)?)?, &command),
        KubeCommand::Run { images, command } => {
            let started = up::start(&up::Options {
                images,
                ..up::Options::default()
            })?;
            let done = execute(&started.kube, &command);
            done.and(started.end())
        }
        KubeCommand::Load { name, archive } => {
            Kube::attach(&chosen(name)?)?.load(&archive.canonicalize()?)
        }
        KubeCommand::Test(options) => scenarios::test(&options),
        KubeCommand::Hold { name } => holder::hold(&Run::named(&name)?),
        KubeCommand::FirstProcess { name } => inside::first_process(&Run::named(&name)?),
        KubeCommand::Supervise { name } => inside::supervise(&Run::named(&name)?),
    }
}

/// Runs a command in the test cluster's network with its output shown. Fails if it fails.
fn execute(kube: &Kube, command: &[String]) -> Result<()> {
    let (program, args) = command.split_first().context("a command")?;
    let status = kube.command(program).args(args).status();
    let status = status.with_context(|| format!("cannot start {program}"))?;
    if !status.success() {
        bail!("{program} exited with {status}");
    }
    Ok(())
}

/// Returns the named test cluster, or the only one if no name is given.
fn chosen(name: Option<String>) -> Result<Run> {
    if let Some(name) = name {
        return Run::named(&name);
    }
    let mut all = Run::all();
    match (all.pop(), all.is_empty()) {
        (Some(only), true) => Ok(only),
        (None, _) => bail!("no run exists: start one with `cargo xtask kube up`"),
        (Some(_), false) => bail!("several runs exist: choose one of `cargo xtask kube list`"),
    }
}

/// Runs a tool to completion. Its output is shown only if it fails.
fn shell_in(program: &str, args: &[&str]) -> Result<()> {
    let output = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot start {program}: is it installed?"))?;
    if !output.status.success() {
        bail!(
            "`{program} {}`: {}",
            args.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(())
}

fn poll() {
    std::thread::sleep(Duration::from_millis(50));
}

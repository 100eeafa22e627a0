//! `cargo xtask kube test`: starts a run, loads the image of this tree, and runs scenarios by name.
//!
//! Each subject has one file, and each scenario prints its duration. The run is always removed
//! afterward.

mod backup;
mod catalog;
mod cel;
mod cel_backup;
mod cel_cases;
mod cel_fields;
mod chart;
mod cleanup;
mod client_tls;
mod clients;
mod cluster;
mod containers;
mod copies;
mod dead_nodes;
mod deletion;
mod diagnostics;
mod domains;
mod drain;
mod fields;
mod fleet;
mod follow;
mod full_volumes;
mod hosted;
mod install;
mod interference;
mod keyspaces;
mod kubeadm;
mod lifecycle;
mod load;
mod manifests;
mod manual;
mod namespace;
mod nodes;
mod objects;
mod operator_faults;
mod platforms;
mod plugin;
mod pool_restore;
mod production;
mod promises;
mod quota;
mod recover;
mod release;
mod rewind;
mod store;
mod takeover;
mod tls;
mod upgrade;
mod users;
mod writer;

use crate::kube::Kube;
use crate::run::Run;
use crate::topology::Topology;
use crate::traces::Before;
use crate::{image, up};
use anyhow::{Context, Result, bail};
use catalog::{Needs, PORTABLE, SCENARIOS, Scenario, Suite};
use clap::Args;
use quorate_support::shell;
use quorate_support::wait::now;
use std::path::Path;
use std::time::Instant;

/// Options of `test`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Only scenarios whose name contains this, or one of these, as in `crd,install`.
    #[arg(default_value = "")]
    only: String,
    /// Use this existing run instead of starting one, and leave it running.
    #[arg(long)]
    on: Option<String>,
    /// The build profile of the image's binary.
    #[arg(long, value_enum, default_value_t = image::Profile::Release)]
    profile: image::Profile,
    /// Also run the long scenarios.
    #[arg(long)]
    long: bool,
    /// Use three members of this `quorate` binary as the API server's store.
    #[arg(long, value_name = "PROGRAM", conflicts_with = "on")]
    store: Option<std::path::PathBuf>,
    /// Run only these suites.
    #[arg(long, value_enum, value_delimiter = ',', conflicts_with_all = ["only", "long"])]
    suite: Vec<Suite>,
    /// Use this disposable cluster, such as one from kind. Only some scenarios run there. Load the
    /// archive from `cargo xtask image` into its nodes first.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["on", "store", "long", "suite", "profile"])]
    kubeconfig: Option<std::path::PathBuf>,
    #[command(flatten)]
    topology: Topology,
    /// List the scenarios.
    #[arg(long)]
    list: bool,
}

/// Runs all selected scenarios, and fails at the end if any of them failed.
pub fn test(options: &Options) -> Result<()> {
    let chosen = choose(options);
    if options.list || chosen.is_empty() {
        for scenario in SCENARIOS {
            let suite = format!("{:?}", scenario.suite).to_lowercase();
            println!("{:<19} {suite:<9} {}", scenario.name, scenario.shows);
        }
        if chosen.is_empty() {
            bail!("no scenario's name contains {:?}", options.only);
        }
        return Ok(());
    }
    let has_cluster = options.kubeconfig.is_some() || options.on.is_some();
    if has_cluster && options.topology != Topology::default() {
        bail!(
            "--on and --kubeconfig use an existing cluster; omit the options that configure a \
            new one"
        );
    }
    if let Some(kubeconfig) = &options.kubeconfig {
        return test_external(&Kube::external(kubeconfig)?, &chosen);
    }
    let mut images = Vec::new();
    if chosen.iter().any(|scenario| scenario.needs != Needs::Node) {
        images.push(image::build(&image::Options::with_profile(
            options.profile,
        ))?);
    }
    if let Some(name) = &options.on {
        let kube = Kube::attach(&Run::named(name)?)?;
        for image in &images {
            kube.load(image)?;
        }
        return run_all(&kube, &chosen);
    }
    let before = Before::look();
    let started = up::start(&up::Options {
        images,
        store: options.store.clone(),
        topology: options.topology,
        ..up::Options::default()
    })?;
    println!("kube test: node Ready in {} s", started.seconds);
    let result = run_all(&started.kube, &chosen);
    if result.is_err() {
        keep_logs(&started.kube);
    }
    let run = started.kube.run().clone();
    let ended = started.end();
    result.and(ended).and(before.compare(&run))
}

/// Runs portable scenarios on the caller's cluster, and removes what they have installed.
fn test_external(kube: &Kube, chosen: &[&Scenario]) -> Result<()> {
    if let Some(scenario) = chosen.iter().find(|it| !PORTABLE.contains(&it.name)) {
        bail!(
            "the scenario {} needs access to the node. With --kubeconfig, choose from {}",
            scenario.name,
            PORTABLE.join(", ")
        );
    }
    let namespaces = [chart::SYSTEM, "crd", "examples", "cel", "image", "first"];
    let namespaces = namespaces.map(|name| ["namespace", name]);
    for [kind, name] in [["crd", manifests::CRD_NAME]].into_iter().chain(namespaces) {
        if !kube
            .kubectl(&["get", kind, name, "--ignore-not-found"])?
            .is_empty()
        {
            bail!(
                "this cluster already has the {kind} {name}, which the scenarios would delete. Use \
                 an empty cluster"
            );
        }
    }
    let result = run_all(kube, chosen);
    let removed = chart::remove(kube);
    result.and(removed)
}

/// Selects the scenarios. A long one runs only with `--long`, by name, or with its suite.
fn choose(options: &Options) -> Vec<&'static Scenario> {
    let is_chosen = |scenario: &&Scenario| {
        if !options.suite.is_empty() {
            options.suite.contains(&scenario.suite)
        } else if !options.only.is_empty() {
            let mut parts = options.only.split(',');
            parts.any(|part| scenario.is_selected_by(part))
        } else if options.kubeconfig.is_some() {
            PORTABLE.contains(&scenario.name)
        } else {
            options.long || matches!(scenario.suite, Suite::Commit | Suite::Short)
        }
    };
    SCENARIOS.iter().filter(is_chosen).collect()
}

fn run_all(kube: &Kube, chosen: &[&Scenario]) -> Result<()> {
    let mut failed = Vec::new();
    let mut installed = false;
    for scenario in chosen {
        if scenario.needs == Needs::Operator && !installed {
            let start = now();
            chart::ensure_installed(kube)?;
            println!("kube test: operator Ready in {:.1} s", seconds_since(start));
            installed = true;
        }
        let start = now();
        let what = format!("kube test: {}", scenario.name);
        let result = shell::with_progress(&what, || (scenario.run)(kube));
        let seconds = seconds_since(start);
        match result {
            Ok(()) => println!("{:<19} ok      {seconds:6.1} s", scenario.name),
            Err(error) => {
                println!("{:<19} FAILED  {seconds:6.1} s", scenario.name);
                eprintln!("  expected: {}\n  {error:#}", scenario.shows);
                failed.push(scenario.name);
            }
        }
    }
    if !failed.is_empty() {
        bail!(
            "{} of {} scenarios failed: {}",
            failed.len(),
            chosen.len(),
            failed.join(", ")
        );
    }
    println!("kube test: {} scenarios passed", chosen.len());
    Ok(())
}

/// Runs `work` on a Kubernetes cluster of this topology with the operator installed. It reuses
/// `outer` if that has the topology, and otherwise starts a second cluster.
fn on_topology(outer: &Kube, topology: Topology, work: fn(&Kube) -> Result<()>) -> Result<()> {
    if outer.topology == topology {
        chart::ensure_installed(outer)?;
        return work(outer);
    }
    let started = up::start(&up::Options {
        images: vec![image::default_archive()?],
        topology,
        ..up::Options::default()
    })?;
    println!("  nodes Ready in {} s", started.seconds);
    let result = chart::ensure_installed(&started.kube).and_then(|()| work(&started.kube));
    if result.is_err() {
        keep_logs(&started.kube);
    }
    result.and(started.end())
}

fn seconds_since(start: Instant) -> f64 {
    (now() - start).as_secs_f64()
}

/// Copies a test cluster's logs to `target/kube` before the cluster is removed.
fn keep_logs(kube: &Kube) {
    let to = shell::root().join("target/kube").join(kube.run().name());
    match copy_files(&kube.run().join("log"), &to) {
        Ok(()) => eprintln!("kube test: the run's logs are in {}", shell::shown(&to)),
        Err(error) => eprintln!("kube test: cannot keep the run's logs: {error:#}"),
    }
}

fn copy_files(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let path = entry?.path();
        let name = path.file_name().context("a file has a name")?;
        std::fs::copy(&path, to.join(name))?;
    }
    Ok(())
}

/// Creates a namespace that enforces restricted pod security, runs `work`, and deletes it.
fn in_namespace(kube: &Kube, name: &str, work: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    // A namespace with this name from an earlier scenario may still be terminating.
    kube.kubectl(&[
        "delete",
        "namespace",
        name,
        "--ignore-not-found",
        "--timeout=90s",
    ])?;
    kube.apply(&format!(
        "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {name}\n  labels:\n    \
         pod-security.kubernetes.io/enforce: restricted\n"
    ))?;
    let result = work(name);
    let deleted = kube.kubectl(&["delete", "namespace", name, "--wait=false"]);
    result.and(deleted.map(drop))
}

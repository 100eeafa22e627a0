//! `cargo xtask chart`: checks the Helm chart, the manifests, the dashboards and the alerts.
//!
//! Checks that only read the repository are tidy rules, so they run with every `cargo test`. They
//! cover generated files, the values schema, metric names and runbook anchors. This command runs
//! the checks that need helm, helm-unittest, kubectl or promtool.
//!
//! The module does not link the operator or the node. It reads their source files and manifests.

mod alerts;
mod cases;
mod dashboards;
mod docs;
mod generate;
mod live;
mod prometheus;
mod promql;
mod render;
mod states;
mod tools;
mod upgrades;
mod values;

use anyhow::{Context, Result, bail};
use clap::Args;
use quorate_support::shell;
use serde_json::Value;
use std::path::PathBuf;
use tools::Tools;

pub use alerts::every_alert_is_tested_and_explained;
pub use dashboards::{metrics_are_listed_and_exist, panels_are_complete};
pub use docs::{documents_name_what_exists, every_reason_is_explained};
pub use generate::{generated_files_are_current, write_generated};
pub use render::rendered_manifests_are_current;
pub use states::expected::every_panel_has_a_value;
pub use tools::helm;
pub use values::{schema_is_closed, values_are_described};

#[derive(Args)]
pub struct Options {
    /// Write the generated and rendered files instead of comparing them.
    #[arg(long)]
    fix: bool,
    #[command(flatten)]
    states: states::Options,
    /// Also check the operator's panels and alerts on the Kubernetes test cluster.
    #[arg(long)]
    live: bool,
    /// With `--live`: use this running test cluster instead of starting one.
    #[arg(long, requires = "live")]
    on: Option<String>,
    /// With `--live`: the build profile of the image's binary.
    #[arg(long, value_parser = ["release", "tests"], default_value = "release")]
    profile: String,
    /// Run the part of `--live` that needs the test cluster's network.
    #[arg(long, hide = true)]
    inside: bool,
}

fn chart() -> PathBuf {
    shell::root().join("charts/quorate-operator")
}

/// Installs helm, helm-unittest, kubectl and Prometheus if they are missing.
pub fn install_tools() -> Result<()> {
    tools::Tools::ready().map(drop)
}

/// Lints, tests and renders the chart, tests the alerts, and compares what is rendered.
pub fn run(options: &Options) -> Result<()> {
    if options.inside {
        return live::inside(&tools::Tools::ready()?);
    }
    if options.states.states.is_some() {
        return states::run(&Tools::ready()?, &options.states);
    }
    if options.fix {
        generate::write_parts()?;
    }
    let tools = tools::Tools::ready()?;
    println!("chart: helm lint --strict");
    tools.helm(&["lint", "--strict", &chart().to_string_lossy()])?;
    println!("chart: unit tests");
    tools.unit_tests(&chart())?;
    cases::refuses_bad_values(&tools)?;
    upgrades::render_like_an_installation(&tools)?;
    render::run(&tools, options.fix)?;
    println!("chart: alerts");
    alerts::test(&tools)?;
    dashboards::parse(&tools)?;
    dashboards::check_schema()?;
    if options.live {
        live::live(options.on.as_deref(), &options.profile)?;
    }
    println!("chart: done");
    Ok(())
}

fn yaml(text: &str, name: &str) -> Result<Value> {
    serde_saphyr::from_str(text).with_context(|| format!("{name} is not valid YAML"))
}

/// Compares `wanted` with the file at `path` in the workspace. With `fix`, writes the file instead.
fn settle(path: &str, wanted: &str, fix: bool, remedy: &str) -> Result<()> {
    let file = shell::root().join(path);
    if fix {
        if let Some(folder) = file.parent() {
            std::fs::create_dir_all(folder)?;
        }
        return std::fs::write(&file, wanted).with_context(|| format!("cannot write {path}"));
    }
    if std::fs::read_to_string(&file).unwrap_or_default() != wanted {
        bail!("{path} is out of date: run `{remedy}`");
    }
    Ok(())
}

//! `cargo xtask ci` and `cargo xtask fix`: run the static checks, and regenerate the files that
//! those checks compare.

use crate::{chart, faults, planted, reference, tidy};
use anyhow::{Result, bail};
use quorate_support::go::KUBERNETES_MODULES;
use quorate_support::shell::built;
use quorate_support::{go, shell, wait};
use std::path::Path;

/// Runs the static checks without writing files.
pub fn ci() -> Result<()> {
    stage("format", || {
        shell::run("cargo", &["fmt", "--all", "--check"])
    })?;
    stage("generated files", || codegen(true))?;
    stage("manifests", || manifests(true))?;
    stage("fault matrix", || faults::document(true))?;
    stage("reference pages", || reference::run(true))?;
    stage("tidy", tidy::run)?;
    stage("clippy", || clippy(&["--workspace", "--all-targets"]))?;
    // Lint again without the simulator's features, which can hide unused code and imports.
    stage("clippy, features that ship", || {
        clippy(&["--package", "quorate"])
    })?;
    stage("docs", || {
        let args = [
            "doc",
            "--workspace",
            "--no-deps",
            "--locked",
            "--document-private-items",
        ];
        shell::run_with("cargo", &args, &[("RUSTDOCFLAGS", "-D warnings")])
    })
}

fn clippy(selection: &[&str]) -> Result<()> {
    let args = [
        &["clippy", "--locked"],
        selection,
        &["--", "-D", "warnings"],
    ];
    shell::run("cargo", &args.concat())
}

/// Regenerates the generated files and formats the sources.
pub fn fix() -> Result<()> {
    codegen(false)?;
    manifests(false)?;
    faults::document(false)?;
    chart::write_generated()?;
    reference::run(false)?;
    shell::run("cargo", &["fmt", "--all"])
}

/// The cargo arguments that build an optimized simulator. They select the whole workspace, so that
/// cargo reuses the third-party crates that the tests have built.
const SIMULATOR: &[&str] = &[
    "build",
    "--config=.cargo/simulator.toml",
    "--locked",
    "--workspace",
    "--bin=quorate-sim",
];

/// Runs an optimized build of the simulator.
pub fn simulate(args: &[&str]) -> Result<()> {
    simulator(&shell::root(), &shell::target(), args)
}

/// Runs the simulator from the workspace copy that has the injected bugs. It needs a separate
/// target directory, because cargo would confuse the copy's crates with the originals.
pub fn simulate_planted(args: &[&str]) -> Result<()> {
    let target = shell::target().join("planted");
    simulator(&planted::workspace()?, &target, args)
}

fn simulator(workspace: &Path, target: &Path, args: &[&str]) -> Result<()> {
    let manifest = format!("--manifest-path={}", workspace.join("Cargo.toml").display());
    let into = format!("--target-dir={}", target.display());
    shell::run("cargo", &[SIMULATOR, &[&manifest, &into]].concat())?;
    let program = target.join("debug/quorate-sim");
    shell::with_progress("simulator", || shell::run(&program.to_string_lossy(), args))
}

/// Compiles the protocol definitions. With `check`, only verifies that the output is up to date.
pub fn codegen(check: bool) -> Result<()> {
    let args: &[&str] = if check { &["--check"] } else { &[] };
    shell::run(&built("--example", "codegen")?, args)
}

/// Writes the table that decodes stored Kubernetes objects, including those of earlier releases.
pub fn kubernetes_types() -> Result<()> {
    let folder = shell::target().join("kubernetes-types");
    std::fs::create_dir_all(&folder)?;
    std::fs::copy(
        shell::root().join("xtask/kubernetes-types/main.go"),
        folder.join("main.go"),
    )?;
    let module = format!(
        "module types\ngo {}\nrequire k8s.io/client-go {KUBERNETES_MODULES}\n",
        go::VERSION
    );
    std::fs::write(folder.join("go.mod"), module)?;
    let table = shell::with_progress("Go", || go::run(&folder, &["run", "."]))?;
    Ok(std::fs::write(
        shell::root().join("api/src/kubernetes/types.txt"),
        table,
    )?)
}

/// Renders the CRD from the Rust types and compares or writes `deploy/crds.yaml`.
fn manifests(check: bool) -> Result<()> {
    let rendered = shell::output(&built("--example", "crd")?, &[])?;
    let path = shell::root().join("deploy/crds.yaml");
    if !check {
        std::fs::write(&path, rendered)?;
        return Ok(());
    }
    if std::fs::read_to_string(&path).unwrap_or_default() != rendered {
        bail!("deploy/crds.yaml is out of date: run `cargo xtask fix`");
    }
    Ok(())
}

/// Runs one step and prints how long it took.
pub fn stage<T>(name: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let start = wait::now();
    eprintln!("== {name}");
    let result = work()?;
    eprintln!("== {name}: done in {:.1} s", start.elapsed().as_secs_f64());
    Ok(result)
}

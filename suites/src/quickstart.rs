//! `cargo xtask quickstart`: runs the local quickstart, and compares the output that it shows.
//!
//! The tests enable the simulator's features. This builds and runs the features that ship, unless
//! `QUORATE_BIN` names a binary.
//!
//! The README's commands do not run a second time. Instead, each must also be in one of the two
//! quickstarts. The end-to-end scenario `manual` runs the Kubernetes commands.

use anyhow::{Context, Result, bail, ensure};
use quorate_support::transcript::{self, Step};
use quorate_support::{http, shell, wait};
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

const LOCAL: &str = "docs/start/quickstart.md";
const KUBERNETES: &str = "docs/start/quickstart-kubernetes.md";
/// The README's test command, which is a separate step of CI.
const TEST: &str = "cargo xtask test";
/// The README's install command, which is not run because an optimized build is too slow for CI.
const INSTALL: &str = "cargo install --locked --path cli";
/// Avoids the default ports, which the developer's own cluster may be using.
const BASE_PORT: u16 = 24_690;
/// How long the cluster may take to start, including compilation.
const START_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The limit for each later command, as an argument of `timeout`.
const COMMAND_TIMEOUT: &str = "120s";

/// Runs the commands of the quickstart, and compares their output with the page.
pub fn run() -> Result<()> {
    check_readme()?;
    let data = shell::target().join("quickstart");
    if data.exists() {
        std::fs::remove_dir_all(&data)?;
    }
    let steps = transcript::parse(&relocate(&read(LOCAL)?, &data))?;
    let (first, rest) = steps.split_first().context("the quickstart is empty")?;
    let command = &first.command;
    let args = command.strip_prefix("cargo run -- ");
    let args = args.context("the quickstart must start with `cargo run`")?;
    eprintln!("$ {command}");
    let (program, first) = match std::env::var("QUORATE_BIN") {
        Ok(program) => (program, &[][..]),
        Err(_) => ("cargo".to_owned(), &["run", "--"][..]),
    };
    let mut up = shell::command(&program)
        .args(first)
        .args(args.split(' '))
        .arg(format!("--base-port={BASE_PORT}"))
        .arg(format!("--data-dir={}", data.display()))
        .stdin(Stdio::null())
        .spawn()
        .with_context(|| format!("cannot start {program}"))?;
    let used = use_cluster(&mut up, rest);
    if up.try_wait()?.is_none() {
        // Simulate Ctrl-C. The signal reaches the binary, because `cargo run` has exec'd it.
        shell::signal(up.id(), "INT")?;
    }
    let status = up.wait()?;
    used.context(LOCAL)?;
    ensure!(status.success(), "`{command}` exited with {status}");
    println!("quickstart: {} commands work as shown", steps.len());
    Ok(())
}

fn read(path: &str) -> Result<String> {
    shell::read(&shell::root().join(path))
}

/// Checks that the quickstarts or CI cover each command of the README, with the same output.
fn check_readme() -> Result<()> {
    ensure!(read(".ci/run")?.contains(TEST), "CI does not run `{TEST}`");
    let covered = transcript::parse(&(read(LOCAL)? + &read(KUBERNETES)?))?;
    for step in transcript::parse(&read("README.md")?)? {
        let is_same = |other: &Step| {
            other.command == step.command && (step.output.is_none() || other.output == step.output)
        };
        ensure!(
            [TEST, INSTALL].contains(&step.command.as_str()) || covered.iter().any(is_same),
            "README.md: neither quickstart has `{}` with the same output",
            step.command
        );
    }
    Ok(())
}

/// Replaces the default ports and directories in the page with those of this check.
fn relocate(page: &str, data: &Path) -> String {
    let page = page
        .replace("$PWD/target", &shell::target().to_string_lossy())
        .replace(".quorate/local", &data.to_string_lossy());
    (0..7).fold(page, |page, ordinal| {
        let [from, to] = [2379, BASE_PORT].map(|base| format!(":{}", base + 10 * ordinal));
        page.replace(&from, &to)
    })
}

fn use_cluster(up: &mut Child, steps: &[Step]) -> Result<()> {
    let ports = [0, 10, 20].map(|offset| BASE_PORT + offset);
    wait::try_until("three ready members", START_TIMEOUT, || {
        if let Some(status) = up.try_wait()? {
            bail!("the command exited with {status}");
        }
        Ok(ports.iter().all(|port| http::is_ok(*port, "/readyz")))
    })?;
    transcript::run(steps, &|script| {
        let mut sh = shell::command("timeout");
        sh.args([COMMAND_TIMEOUT, "sh", "-c", script]);
        // The developer's own settings must not redirect the commands.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("QUORATE_") {
                sh.env_remove(name);
            }
        }
        sh.env("QUORATE_ENDPOINTS", format!("localhost:{BASE_PORT}"));
        sh.env("no_proxy", "localhost");
        sh
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_readme_command_is_tested_by_a_quickstart_or_ci() {
        super::check_readme().unwrap();
    }
}

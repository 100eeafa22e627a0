//! `cargo xtask test`: runs the tests that need only this repository and Rust.
//!
//! It runs the same binaries as `cargo test --workspace`, but in two lanes. Tests of real members
//! mostly wait, so the tests that only compute run alongside them, at a lower priority. The long
//! sweeps in `xtask/sweeps.txt` run only with `--sweeps`, which is a separate step of CI.

mod harness;

use crate::{checks, tidy};
use anyhow::{Context, Result, ensure};
use harness::Outcome;
use quorate_support::{shell, wait};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The directories of the packages whose tests depend on real time.
const REAL_TIME: [&str; 4] = ["cli", "cli/commands", "node/member", "node"];
const SLOWEST: usize = 5;
const SWEEPS: &str = "xtask/sweeps.txt";

#[derive(clap::Args)]
pub struct Options {
    /// Run only the long sweeps over seeds, faults and load, which are otherwise left out.
    #[arg(long)]
    sweeps: bool,
}

struct Suite {
    /// The package directory, followed by `/tests` for an integration binary.
    name: String,
    directory: PathBuf,
    program: PathBuf,
    /// The full names of the tests to run.
    tests: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    if !options.sweeps {
        tidy::run()?;
    }

    let mut suites = checks::stage("compile", compile)?;
    suites.sort_by(|one, other| one.name.cmp(&other.name));
    let sweeps = shell::read(&shell::root().join(SWEEPS))?;
    select(&mut suites, &sweeps, options.sweeps)?;
    suites.retain(|suite| !suite.tests.is_empty());

    let (real_time, computing): (Vec<&Suite>, Vec<&Suite>) = suites
        .iter()
        .partition(|suite| REAL_TIME.contains(&shell::shown(&suite.directory).as_str()));
    let cores = std::thread::available_parallelism()?.get();
    let mut outcomes = std::thread::scope(|scope| {
        let other = scope.spawn(|| run_lane(&computing, 5, cores));
        let first = run_lane(&real_time, 0, 2 * cores);
        let second = other.join().expect("a lane does not panic");
        anyhow::Ok(Vec::from_iter(first?.into_iter().chain(second?)))
    })?;

    if !options.sweeps {
        outcomes.extend(counted("doctests", run_doctests)?);
        println!("\nThe long sweeps have not run. To run them, use `cargo xtask test --sweeps`.");
    }
    summarize(&mut outcomes)
}

/// Keeps either the tests that `sweeps` lists, or all the others.
fn select(suites: &mut [Suite], sweeps: &str, keeps_sweeps: bool) -> Result<()> {
    let is_entry = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let mut unmatched: BTreeSet<&str> = sweeps.lines().filter(is_entry).collect();
    for Suite { name, tests, .. } in suites {
        tests.retain(|test| unmatched.remove(format!("{name}: {test}").as_str()) == keeps_sweeps);
    }
    ensure!(
        unmatched.is_empty(),
        "{SWEEPS} lists tests that do not exist: {unmatched:?}"
    );
    Ok(())
}

fn compile() -> Result<Vec<Suite>> {
    let output = shell::command("cargo")
        .args(["test", "--workspace", "--locked", "--no-run"])
        .arg("--message-format=json-render-diagnostics")
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start cargo")?;
    ensure!(output.status.success(), "the tests do not compile");
    let messages = String::from_utf8_lossy(&output.stdout);
    let mut suites: Vec<Suite> = messages.lines().filter_map(suite).collect();
    for suite in &mut suites {
        let listed = shell::output(&suite.program.to_string_lossy(), &["--list"])?;
        let names = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        suite.tests = names.map(str::to_owned).collect();
    }
    Ok(suites)
}

/// Reads one of cargo's messages, and returns the test binary that it announces.
fn suite(line: &str) -> Option<Suite> {
    let message: Value = serde_json::from_str(line).ok()?;
    let program = message["executable"].as_str();
    let program = program.filter(|_| message["profile"]["test"] == true)?;
    let directory = Path::new(message["manifest_path"].as_str()?).parent()?;
    let suffix = match message["target"]["kind"][0].as_str()? {
        "test" => "/tests",
        _ => "",
    };
    Some(Suite {
        name: format!("{}{suffix}", shell::shown(directory)),
        directory: directory.to_path_buf(),
        program: program.into(),
        tests: Vec::new(),
    })
}

fn run_lane(suites: &[&Suite], niceness: u8, threads: usize) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for suite in suites {
        outcomes.extend(counted(&suite.name, || {
            run_suite(suite, niceness, threads)
        })?);
    }
    Ok(outcomes)
}

/// Runs some tests, and prints their number and duration.
fn counted(name: &str, run: impl FnOnce() -> Result<Vec<Outcome>>) -> Result<Vec<Outcome>> {
    let start = wait::now();
    let outcomes = shell::with_progress(name, run)?;

    let seconds = start.elapsed().as_secs_f64();
    println!("{name:<18} {:>4} tests {seconds:6.1} s", outcomes.len());
    Ok(outcomes)
}

fn run_suite(suite: &Suite, niceness: u8, threads: usize) -> Result<Vec<Outcome>> {
    let mut command = Command::new("nice");
    command
        .args(["-n", &niceness.to_string()])
        .arg(&suite.program)
        // Per-test times need unstable options, which is safe because the toolchain is pinned.
        .args(["-Zunstable-options", "--format=json", "--report-time"])
        .env("RUSTC_BOOTSTRAP", "1")
        .arg(format!("--test-threads={threads}"))
        .arg("--exact")
        .args(&suite.tests)
        .current_dir(&suite.directory);
    let mut outcomes = harness::run(&suite.name, &mut command, harness::parse_test)?;

    // A binary that crashes or is stopped leaves tests without a result.
    for test in &suite.tests {
        let name = format!("{}: {test}", suite.name);
        if outcomes.iter().all(|outcome| outcome.name != name) {
            outcomes.push(Outcome::failed(&name, "It has no result.".to_owned()));
        }
    }
    Ok(outcomes)
}

fn run_doctests() -> Result<Vec<Outcome>> {
    let mut command = shell::command("cargo");
    command.args(["test", "--workspace", "--locked", "--doc", "--no-fail-fast"]);
    harness::run("doctests", &mut command, harness::parse_doctest)
}

/// Prints the slowest and the failed tests. The counts are the last line, also after a failure.
fn summarize(outcomes: &mut [Outcome]) -> Result<()> {
    ensure!(!outcomes.is_empty(), "no test ran");

    outcomes.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    println!("\nThe slowest tests:");
    for Outcome { name, seconds, .. } in outcomes.iter().take(SLOWEST) {
        println!("{seconds:7.1} s  {name}");
    }

    let failures = outcomes.iter().filter(|outcome| outcome.failure.is_some());
    let failed = Vec::from_iter(failures.map(|outcome| outcome.name.as_str()));
    if !failed.is_empty() {
        println!("\nThe failed tests:\n  {}", failed.join("\n  "));
    }

    let passed = outcomes.len() - failed.len();
    let counts = format!("{passed} passed, {} failed", failed.len());
    println!();
    ensure!(failed.is_empty(), "{counts}");
    println!("{counts}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_test_runs_either_with_the_sweeps_or_without_them() {
        let selected = |sweeps: &str, keeps_sweeps: bool| {
            let mut suites = ["kv", "raft"].map(|name| Suite {
                name: name.to_owned(),
                directory: PathBuf::new(),
                program: PathBuf::new(),
                tests: vec!["short".to_owned(), "long".to_owned()],
            });
            select(&mut suites, sweeps, keeps_sweeps)?;
            anyhow::Ok(suites.map(|suite| suite.tests.join(" ")))
        };
        let sweeps = "# A comment.\n\nkv: long\n";
        assert_eq!(selected(sweeps, true).unwrap(), ["long", ""]);
        assert_eq!(selected(sweeps, false).unwrap(), ["short", "short long"]);
        assert!(selected("kv: renamed\n", false).is_err());
    }
}

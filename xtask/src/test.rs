//! `cargo xtask test`: runs the tests that need only this repository and Rust.
//!
//! It runs the same binaries as `cargo test --workspace`, but in two lanes. Tests of real members
//! mostly wait, so the tests that only compute run alongside them, at a lower priority. The long
//! sweeps in `xtask/sweeps.txt` run only with `--sweeps`, which is a separate step of CI.

use crate::{checks, tidy};
use anyhow::{Context, Result, bail, ensure};
use quorate_support::{effort, shell, wait};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The directories of the packages whose tests depend on real time.
const REAL_TIME: [&str; 3] = ["cli", "node/member", "node"];
const SLOWEST: usize = 15;
/// The most lines of a test binary that wait to be read.
const LINES_MAX: usize = 64;
const SWEEPS: &str = "xtask/sweeps.txt";
/// The time after which a test counts as hung. The longest sweep takes about two minutes.
const TEST_TIMEOUT: Duration = Duration::from_mins(10);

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

#[derive(Debug, PartialEq)]
struct Outcome {
    name: String,
    seconds: f64,
    /// The output of a test that did not pass.
    failure: Option<String>,
}

enum Event {
    Started(String),
    Finished(Outcome),
}

pub fn run(options: &Options) -> Result<()> {
    if !options.sweeps {
        checks::stage("tidy", tidy::run)?;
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
    let mut outcomes = checks::stage("tests", || {
        std::thread::scope(|scope| {
            let other = scope.spawn(|| run_lane(&computing, 5, cores));
            let first = run_lane(&real_time, 0, 2 * cores);
            let second = other.join().expect("a lane does not panic");
            Ok(Vec::from_iter(first?.into_iter().chain(second?)))
        })
    })?;
    report(&mut outcomes)?;
    if options.sweeps {
        return Ok(());
    }
    checks::stage("doctests", || {
        let args = ["test", "--workspace", "--locked", "--doc", "--quiet"];
        shell::run("cargo", &args)
    })?;
    println!("The long sweeps have not run. To run them, use `cargo xtask test --sweeps`.");
    Ok(())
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
        let start = wait::now();
        let finished = shell::with_progress(&suite.name, || run_suite(suite, niceness, threads))?;
        let count = finished.len();
        let seconds = start.elapsed().as_secs_f64();
        println!("{:<16} {count:>4} tests {seconds:6.1} s", suite.name);
        outcomes.extend(finished);
    }
    Ok(outcomes)
}

fn run_suite(suite: &Suite, niceness: u8, threads: usize) -> Result<Vec<Outcome>> {
    let mut child = Command::new("nice")
        .args(["-n", &niceness.to_string()])
        .arg(&suite.program)
        // Per-test times need unstable options, which is safe because the toolchain is pinned.
        .args(["-Zunstable-options", "--format=json", "--report-time"])
        .env("RUSTC_BOOTSTRAP", "1")
        .arg(format!("--test-threads={threads}"))
        .arg("--exact")
        .args(&suite.tests)
        .current_dir(&suite.directory)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start the tests of {}", suite.name))?;

    let output = BufReader::new(child.stdout.take().context("no pipe")?);
    let (sender, lines) = mpsc::sync_channel(LINES_MAX);
    std::thread::spawn(move || {
        let mut lines = output.split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
    });

    // An exhaustive sweep can take hours.
    let timeout = effort::choose(TEST_TIMEOUT, Duration::MAX);
    let outcomes = collect(&suite.name, &lines, timeout).inspect_err(|_| kill_tree(child.id()));
    let status = child.wait()?;
    let outcomes = outcomes?;

    if !status.success() && outcomes.iter().all(|outcome| outcome.failure.is_none()) {
        bail!("the tests of {} exited with {status}", suite.name);
    }
    ensure!(
        outcomes.len() == suite.tests.len(),
        "only {} of the {} tests of {} have run",
        outcomes.len(),
        suite.tests.len(),
        suite.name
    );
    Ok(outcomes)
}

/// Reads the output of a test binary until it ends. Fails if a test runs for longer than `timeout`.
fn collect(suite: &str, lines: &Receiver<String>, timeout: Duration) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    let mut running: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        let oldest = running.iter().min_by_key(|(_, start)| **start);
        let waited = oldest.map_or(Duration::ZERO, |(_, start)| start.elapsed());
        let line = match lines.recv_timeout(timeout.saturating_sub(waited)) {
            Ok(line) => line,
            Err(RecvTimeoutError::Disconnected) => return Ok(outcomes),
            Err(RecvTimeoutError::Timeout) => {
                let name = oldest.map_or(suite, |(name, _)| name);
                bail!("{name} has not finished after {timeout:?}, so it was stopped");
            }
        };

        match event(suite, &line) {
            Some(Event::Started(name)) => drop(running.insert(name, wait::now())),
            Some(Event::Finished(outcome)) => {
                if let Some(output) = &outcome.failure {
                    println!("FAILED {}\n{output}", outcome.name);
                }
                running.remove(&outcome.name);
                outcomes.push(outcome);
            }
            None => {}
        }
    }
}

/// Kills a process. On Linux, it also kills the processes that it has started.
fn kill_tree(pid: u32) {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task"));
    let threads = threads.into_iter().flatten().flatten();
    let lists = threads.filter_map(|it| shell::read(&it.path().join("children")).ok());
    let children = Vec::from_iter(lists).join(" ");

    // This fails only if the process has already exited.
    let _ = shell::signal(pid, "KILL");
    let children = children.split_whitespace().filter_map(|it| it.parse().ok());
    children.for_each(kill_tree);
}

/// Reads one event of the test harness. A test that is ignored counts as failed.
fn event(suite: &str, line: &str) -> Option<Event> {
    let event: Value = serde_json::from_str(line).ok()?;
    let kind = event["event"]
        .as_str()
        .filter(|_| event["type"] == "test")?;
    let name = format!("{suite}: {}", event["name"].as_str().unwrap_or_default());

    match kind {
        "started" => Some(Event::Started(name)),
        // This only reports that a test is still running after a minute.
        "timeout" => None,
        _ => Some(Event::Finished(Outcome {
            name,
            seconds: event["exec_time"].as_f64().unwrap_or_default(),
            failure: (kind != "ok").then(|| event["stdout"].as_str().unwrap_or(kind).to_owned()),
        })),
    }
}

fn report(outcomes: &mut [Outcome]) -> Result<()> {
    outcomes.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    println!("\nThe slowest tests:");
    for Outcome { name, seconds, .. } in outcomes.iter().take(SLOWEST) {
        println!("{seconds:7.1} s  {name}");
    }
    let failed = outcomes.iter().filter(|outcome| outcome.failure.is_some());
    let failed: Vec<&str> = failed.map(|outcome| outcome.name.as_str()).collect();
    println!(
        "\n{} passed, {} failed",
        outcomes.len() - failed.len(),
        failed.len()
    );
    ensure!(!outcomes.is_empty(), "no test ran");
    ensure!(
        failed.is_empty(),
        "these tests failed:\n  {}",
        failed.join("\n  ")
    );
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

    #[test]
    fn hung_test_fails_with_its_name() {
        let (sender, lines) = mpsc::sync_channel(LINES_MAX);
        for (name, event) in [("quick", "started"), ("stuck", "started"), ("quick", "ok")] {
            let line = format!(r#"{{"type":"test","name":"{name}","event":"{event}"}}"#);
            sender.send(line).unwrap();
        }

        let error = collect("kv", &lines, Duration::ZERO).unwrap_err();
        assert!(error.to_string().starts_with("kv: stuck has not finished"));
    }

    #[test]
    fn test_runner_skips_progress_events_and_fails_ignored_tests() {
        let read = |fields: &str| match event("kv", &format!(r#"{{"name":"a",{fields}}}"#))? {
            Event::Started(_) => None,
            Event::Finished(outcome) => Some(outcome),
        };
        let failure = |fields| read(fields).unwrap().failure;
        assert_eq!(read(r#""type":"test","event":"started""#), None);
        assert_eq!(read(r#""type":"test","event":"timeout""#), None);
        assert_eq!(read(r#""type":"suite","event":"ok""#), None);
        let passed = read(r#""type":"test","event":"ok","exec_time":1.5"#).unwrap();
        assert_eq!(
            (passed.name.as_str(), passed.seconds, passed.failure),
            ("kv: a", 1.5, None)
        );
        let failed = failure(r#""type":"test","event":"failed","stdout":"why""#);
        assert_eq!(failed.as_deref(), Some("why"));
        assert!(failure(r#""type":"test","event":"ignored""#).is_some());
    }
}

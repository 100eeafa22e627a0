//! Runs one test binary, reads its results, and stops it if a test hangs.

use anyhow::{Context, Result};
use quorate_support::{effort, shell, wait};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The most lines of a test binary that wait to be read.
const LINES_MAX: usize = 64;
/// How many lines of a binary's other output are shown after a failure.
const SHOWN_LINES_MAX: usize = 60;
/// The time after which a test counts as hung. The longest sweep takes about two minutes.
const TEST_TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Debug, PartialEq)]
pub struct Outcome {
    pub name: String,
    pub seconds: f64,
    /// The output of a test that did not pass.
    pub failure: Option<String>,
}

impl Outcome {
    pub fn failed(name: &str, reason: String) -> Self {
        Self {
            name: name.to_owned(),
            seconds: 0.0,
            failure: Some(reason),
        }
    }
}

pub enum Event {
    Started(String),
    Finished(Outcome),
}

/// Reads one line of a suite's output. It takes the suite's name and the line.
pub type Parser = fn(&str, &str) -> Option<Event>;

/// Runs the tests of `suite`. If the command fails, at least one outcome is a failure.
pub fn run(suite: &str, command: &mut Command, parse: Parser) -> Result<Vec<Outcome>> {
    // The processes that tests start write to standard error, which only helps after a failure.
    let log_name = format!(
        "test-{}-{}.log",
        std::process::id(),
        suite.replace('/', "-")
    );
    let log_path = shell::target().join(log_name);
    fs::create_dir_all(shell::target())?;
    let mut log = File::create(&log_path)?;
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log.try_clone()?)
        .spawn()
        .with_context(|| format!("cannot start the tests of {suite}"))?;

    let output = BufReader::new(child.stdout.take().context("no pipe")?);
    let (sender, events) = mpsc::sync_channel(LINES_MAX);
    let name = suite.to_owned();
    std::thread::spawn(move || {
        for line in output.split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line);
            match parse(&name, &line) {
                Some(event) => drop(sender.send(event)),
                None => drop(writeln!(log, "{line}")),
            }
        }
    });

    // An exhaustive sweep can take hours.
    let timeout = effort::choose(TEST_TIMEOUT, Duration::MAX);
    let mut outcomes = collect(suite, &events, timeout, || kill_tree(child.id()));
    let status = child.wait()?;
    if !status.success() && outcomes.iter().all(|outcome| outcome.failure.is_none()) {
        outcomes.push(report(Outcome::failed(
            suite,
            format!("The tests ended with {status}."),
        )));
    }

    if status.success() {
        fs::remove_file(log_path)?;
    } else {
        let text = String::from_utf8_lossy(&fs::read(&log_path)?).into_owned();
        let lines = Vec::from_iter(text.lines());
        let last = lines[lines.len().saturating_sub(SHOWN_LINES_MAX)..].join("\n");
        println!("The end of {}:\n{last}", shell::shown(&log_path));
    }
    Ok(outcomes)
}

/// Receives events until the binary ends. A test that runs for longer than `timeout` fails, and
/// `stop` is called.
fn collect(
    suite: &str,
    events: &Receiver<Event>,
    timeout: Duration,
    stop: impl FnOnce(),
) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    let mut running: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        let oldest = running.iter().min_by_key(|(_, start)| **start);
        let waited = oldest.map_or(Duration::ZERO, |(_, start)| start.elapsed());

        match events.recv_timeout(timeout.saturating_sub(waited)) {
            Ok(Event::Started(name)) => drop(running.insert(name, wait::now())),
            Ok(Event::Finished(outcome)) => {
                running.remove(&outcome.name);
                outcomes.push(report(outcome));
            }
            Err(RecvTimeoutError::Disconnected) => return outcomes,
            Err(RecvTimeoutError::Timeout) => {
                let name = oldest.map_or(suite, |(name, _)| name);
                let reason = format!("It has not finished after {timeout:?}, so it was stopped.");
                outcomes.push(report(Outcome::failed(name, reason)));
                stop();
                return outcomes;
            }
        }
    }
}

/// Prints a failure immediately, because the other tests can take minutes.
fn report(outcome: Outcome) -> Outcome {
    if let Some(output) = &outcome.failure {
        println!("FAILED {}\n{output}", outcome.name);
    }
    outcome
}

/// Kills a process. On Linux, it also kills the processes that it has started.
fn kill_tree(pid: u32) {
    let threads = fs::read_dir(format!("/proc/{pid}/task"));
    let threads = threads.into_iter().flatten().flatten();
    let lists = threads.filter_map(|it| shell::read(&it.path().join("children")).ok());
    let children = Vec::from_iter(lists).join(" ");

    // This fails only if the process has already exited.
    let _ = shell::signal(pid, "KILL");
    let children = children.split_whitespace().filter_map(|it| it.parse().ok());
    children.for_each(kill_tree);
}

/// Reads one JSON event of a test binary. A test that is ignored counts as failed.
pub fn parse_test(suite: &str, line: &str) -> Option<Event> {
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

/// Reads one line of `cargo test --doc`, which has no JSON output on a stable toolchain. It names
/// a running test only after a minute.
pub fn parse_doctest(suite: &str, line: &str) -> Option<Event> {
    let line = line.strip_prefix("test ")?;
    if let Some((name, _)) = line.split_once(" has been running for ") {
        return Some(Event::Started(format!("{suite}: {name}")));
    }

    let (name, result) = line.rsplit_once(" ... ")?;
    Some(Event::Finished(Outcome {
        name: format!("{suite}: {name}"),
        seconds: 0.0,
        failure: (result != "ok").then(|| result.to_owned()),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(event: Option<Event>) -> Option<Outcome> {
        match event? {
            Event::Started(_) => None,
            Event::Finished(outcome) => Some(outcome),
        }
    }

    #[test]
    fn hung_test_fails_with_its_name_and_is_stopped() {
        let (sender, events) = mpsc::sync_channel(LINES_MAX);
        for (name, event) in [("quick", "started"), ("stuck", "started"), ("quick", "ok")] {
            let line = format!(r#"{{"type":"test","name":"{name}","event":"{event}"}}"#);
            sender.send(parse_test("kv", &line).unwrap()).unwrap();
        }

        let mut is_stopped = false;
        let outcomes = collect("kv", &events, Duration::ZERO, || is_stopped = true);

        let results = outcomes
            .iter()
            .map(|it| (it.name.as_str(), it.failure.is_some()));
        assert_eq!(
            Vec::from_iter(results),
            [("kv: quick", false), ("kv: stuck", true)]
        );
        assert!(is_stopped);
    }

    #[test]
    fn test_runner_skips_progress_events_and_fails_ignored_tests() {
        let read = |fields: &str| outcome(parse_test("kv", &format!(r#"{{"name":"a",{fields}}}"#)));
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

    #[test]
    fn doctests_are_counted_without_their_summaries() {
        let failure = |line| Some(outcome(parse_doctest("doc", line))?.failure.is_some());

        assert_eq!(failure("test a.rs - f (line 1) ... ok"), Some(false));
        assert_eq!(failure("test a.rs - f (line 1) ... FAILED"), Some(true));
        assert_eq!(failure("test a.rs - f (line 1) ... ignored"), Some(true));
        assert_eq!(failure("test result: ok. 0 passed; 0 failed"), None);
    }
}

//! Applies the injected bugs to a copy of the workspace, so that shipped code never contains them.
//!
//! The bugs are patches in `operator/injected-bugs.txt` and `sim/injected-bugs.txt`. A tidy rule
//! checks that every patch still applies.

use anyhow::{Context, Result, bail, ensure};
use quorate_support::shell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

/// The patch files: bugs for the operator, and bugs for Raft and the log.
const CHANGES: [&str; 2] = ["operator/injected-bugs.txt", "sim/injected-bugs.txt"];

/// Selects the packages whose tests can prove a bug. The tests of all others need not be built.
const PROVING: &[&str] = &[
    "--package=quorate-raft",
    "--package=quorate-storage",
    "--package=quorate-member",
    "--package=quorate-operator",
    "--package=quorate-sim",
];

/// Selects the tests of the Raft search. They run once for each bug, so they are optimized.
const SEARCH: &[&str] = &[
    "--config=.cargo/simulator.toml",
    "--package=quorate-raft",
    "search::scenarios::",
];

/// One patch: the old lines of a file, and their replacement.
#[derive(PartialEq, Eq, Debug)]
struct Change<'a> {
    path: &'a str,
    old: String,
    new: String,
}

/// Parses the patches, in file order.
fn read(text: &str) -> Vec<Change<'_>> {
    let mut changes = Vec::new();
    let mut path = "";
    for block in text.split("\n\n") {
        let mut old = String::new();
        let mut new = String::new();
        for line in block.lines() {
            if let Some(next) = line.strip_prefix("+++ ") {
                path = next;
                continue;
            }
            let (kind, line) = line.split_at(line.len().min(1));
            for side in match kind {
                " " => vec![&mut old, &mut new],
                "-" => vec![&mut old],
                "+" => vec![&mut new],
                _ => vec![],
            } {
                side.push_str(line);
                side.push('\n');
            }
        }
        if old != new {
            changes.push(Change { path, old, new });
        }
    }
    changes
}

/// Applies a patch to `text`. Returns `None` unless the old lines occur exactly once.
fn change(text: &str, change: &Change) -> Option<String> {
    let ends = text.match_indices('\n').map(|(end, _)| end + 1);
    let lines = std::iter::once(0).chain(ends);
    let mut found = lines.filter(|line| text[*line..].starts_with(&change.old));
    let (Some(at), None) = (found.next(), found.next()) else {
        return None;
    };
    let rest = &text[at + change.old.len()..];
    Some([&text[..at], &change.new, rest].concat())
}

/// Returns the patched files by path, and a message for each patch that does not apply.
fn changed(
    text: &str,
    file: &dyn Fn(&str) -> Result<String>,
) -> Result<(BTreeMap<String, String>, Vec<String>)> {
    let mut files = BTreeMap::new();
    let mut misfits = Vec::new();
    for one in read(text) {
        let before = match files.get(one.path) {
            Some(before) => String::clone(before),
            None => file(one.path)?,
        };
        match change(&before, &one) {
            Some(after) => drop(files.insert(one.path.to_owned(), after)),
            None => misfits.push(format!(
                "{}: these lines must occur exactly once in {}:\n{}",
                CHANGES.join(" or "),
                one.path,
                one.old
            )),
        }
    }
    Ok((files, misfits))
}

fn in_this_tree() -> Result<(BTreeMap<String, String>, Vec<String>)> {
    let file = |path: &str| shell::read(&shell::root().join(path));
    let texts: Result<Vec<String>> = CHANGES.iter().map(|path| file(path)).collect();
    changed(&texts?.join("\n"), &file)
}

/// Returns a message for each patch that does not apply to the current sources.
pub fn misfits() -> Result<Vec<String>> {
    Ok(in_this_tree()?.1)
}

/// Copies the workspace, applies all patches, and returns the copy's path. It writes only the files
/// that differ from the last copy, so that cargo rebuilds only what has changed.
///
/// # Errors
/// A patch does not apply.
pub fn workspace() -> Result<PathBuf> {
    let (mut changed, misfits) = in_this_tree()?;
    if !misfits.is_empty() {
        bail!("{}", misfits.join("\n"));
    }
    let from = shell::root();
    let to = shell::target().join("faults");
    let mut stale = BTreeSet::from_iter(shell::files(&to.to_string_lossy(), "")?);
    let listed = ["ls-files", "--cached", "--others", "--exclude-standard"];
    for name in shell::output("git", &listed)?.lines() {
        let source = from.join(name);
        let copy = to.join(name);
        // git still lists a deleted file until the deletion is committed.
        if !source.exists() {
            continue;
        }
        stale.remove(&copy);
        let contents = match changed.remove(name) {
            Some(text) => text.into_bytes(),
            None => fs::read(&source)?,
        };
        if fs::read(&copy).is_ok_and(|old| old == contents) {
            continue;
        }
        fs::create_dir_all(copy.parent().context("a file has a directory")?)?;
        fs::write(&copy, contents)?;
        fs::set_permissions(&copy, fs::metadata(&source)?.permissions())?;
    }
    stale.iter().try_for_each(fs::remove_file)?;
    Ok(to)
}

/// For each bug in `sim/injected-bugs.txt` that names a test, checks that the test fails with the
/// bug and passes without it.
pub fn prove_scenarios() -> Result<()> {
    let copy = workspace()?;
    let target = shell::target().join("planted");
    let result_of = |selection: &[&str], row: &str| -> Result<String> {
        let mut command = shell::command("cargo");
        command.current_dir(&copy);
        // With a bug, cargo reports a failure that is expected.
        if row == "0" {
            command.stderr(Stdio::inherit());
        }
        command.args(["test", "--quiet", "--locked", "--tests"]);
        command.args(selection);
        command.env("CARGO_TARGET_DIR", &target);
        command.env(quorate_support::effort::EXHAUSTIVE, "1");
        let output = command.env("QUORATE_PLANTED", row).output();
        Ok(String::from_utf8_lossy(&output.context("cannot start cargo")?.stdout).into_owned())
    };
    let mut missed = Vec::new();
    let passes = result_of(SEARCH, "0")?;
    ensure!(
        passes.contains("ok.") && !passes.contains("FAILED"),
        "the Raft search fails without a bug"
    );
    for line in shell::read(&copy.join(CHANGES[1]))?.lines() {
        let searched = line.strip_prefix("# The Raft search finds: ");
        for row in searched.unwrap_or_default().split_whitespace() {
            match result_of(SEARCH, row)?.contains("has a violation") {
                true => println!("row {row}: found by the Raft search"),
                false => missed.push(format!("row {row}: the Raft search")),
            }
        }
        let named = line
            .strip_prefix("# ")
            .and_then(|line| line.strip_suffix('.'));
        if let Some((row, test)) = named.and_then(|line| line.split_once(" is found by the test "))
        {
            let selection = [PROVING, &[test]].concat();
            let passes = result_of(&selection, "0")?.contains("ok. 1 passed");
            if passes && result_of(&selection, row)?.contains("FAILED. 0 passed; 1 failed") {
                println!("row {row}: found by {test}");
            } else {
                missed.push(format!("row {row}: {test}"));
            }
        }
    }
    if !missed.is_empty() {
        bail!(
            "these tests must fail with their bug and pass without it: {}",
            missed.join("; ")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIFF: &str = "# Why.\n\n+++ a.rs\n# H1\n one\n-two\n+2\n+\n\n+++ b.rs\n-three\n+3\n";

    #[test]
    fn patch_replaces_whole_lines_that_occur_exactly_once() {
        let apply = |a: &'static str, b: &'static str| {
            let file = move |path: &str| Ok(if path == "a.rs" { a } else { b }.to_owned());
            changed(DIFF, &file).unwrap()
        };
        let (files, misfits) = apply("zero\none\ntwo\n", "three\n");
        assert_eq!(files["a.rs"], "zero\none\n2\n\n");
        assert_eq!(files["b.rs"], "3\n");
        assert_eq!(misfits, Vec::<String>::new());
        for (a, b) in [
            ("one\n\ntwo\n", "three\n"),
            ("one\ntwo\none\ntwo\n", "three\n"),
            ("one\ntwo\n", "thirty-three\n"),
        ] {
            assert_eq!(apply(a, b).1.len(), 1, "{a:?} {b:?}");
        }
    }
}

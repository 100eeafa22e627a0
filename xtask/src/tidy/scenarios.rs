//! Checks the identifiers in `docs/internals/safety.md`. Every identifier in the sources must be
//! listed there, and every Raft scenario must have a test or script that is named after it.

use super::Finding;
use anyhow::Result;
use quorate_support::shell;
use std::collections::BTreeSet;

const DOCUMENT: &str = "docs/internals/safety.md";
const FOLDERS: [&str; 3] = ["raft", "node", "sim"];
/// The ID prefixes of the Raft scenarios, which the simulator and the core's scripts can run.
const OF_THE_CORE: [char; 5] = ['A', 'B', 'C', 'D', 'E'];
const NOT_BUILT: &str = "not built";

/// Returns the scenario ID and the text of each table row in `docs/internals/safety.md`.
fn catalogue() -> Result<Vec<(String, String)>> {
    let text = shell::read(&shell::root().join(DOCUMENT))?;
    let rows = text.lines().filter_map(|line| {
        let (number, text) = line.strip_prefix("| ")?.split_once(" | ")?;
        is_number(number).then(|| (number.to_owned(), text.to_owned()))
    });
    Ok(rows.collect())
}

/// Returns whether `word` is a scenario ID: a category letter and one or two digits.
fn is_number(word: &str) -> bool {
    word.strip_prefix(|letter| "ABCDEFGNW".contains(letter))
        .is_some_and(|digits| {
            (1..=2).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
        })
}

/// Checks that every implemented Raft scenario has a script or test named after it, as in `a05_…`.
pub fn catalogue_is_covered() -> Result<Vec<Finding>> {
    let mut names = BTreeSet::new();
    for folder in FOLDERS {
        for path in shell::files(folder, ".txt")? {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            names.extend(name.get(..4).map(str::to_owned));
        }
        for path in shell::files(folder, ".rs")? {
            let text = shell::read(&path)?;
            let functions = text.lines().filter_map(|line| line.split_once("fn "));
            names.extend(functions.filter_map(|(_, name)| name.get(..4).map(str::to_owned)));
        }
    }
    let mut found = Vec::new();
    for (number, text) in catalogue()? {
        let (letter, digits) = number.split_at(1);
        let id = format!("{}{digits:0>2}_", letter.to_ascii_lowercase());
        let is_due = number.starts_with(OF_THE_CORE) && !text.contains(NOT_BUILT);
        if is_due && !names.contains(&id) {
            found.push(format!(
                "{DOCUMENT}: {number}: no script or test is named `{id}…`"
            ));
        }
    }
    Ok(found)
}

/// Checks that `docs/internals/safety.md` lists every scenario ID that the sources cite.
pub fn numbers_are_listed() -> Result<Vec<Finding>> {
    let listed: BTreeSet<String> = catalogue()?.into_iter().map(|(number, _)| number).collect();
    let mut found = Vec::new();
    for folder in FOLDERS {
        for path in shell::files(folder, ".rs")? {
            let text = shell::read(&path)?;
            for (at, line) in text.lines().enumerate() {
                let inside = line
                    .split('(')
                    .skip(1)
                    .filter_map(|rest| rest.split_once(')'));
                let numbers = inside.flat_map(|(inside, _)| inside.split(", "));
                let unknown =
                    numbers.filter(|number| is_number(number) && !listed.contains(*number));
                found.extend(unknown.map(|number| {
                    let path = shell::shown(&path);
                    format!("{path}:{}: {number} is not in {DOCUMENT}", at + 1)
                }));
            }
        }
    }
    Ok(found)
}

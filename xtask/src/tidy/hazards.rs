//! Checks that the fault matrix has a row for every hazard, and that the tests it names exist. Also
//! checks that the files and functions named in `docs/internals/safety.md` exist.

use super::Finding;
use anyhow::Result;
use quorate_support::shell;

/// The number of hazards. They are numbered from H1.
const HAZARDS: u32 = 82;
const DOCUMENT: &str = "docs/internals/fault-matrix.md";
const SAFETY: &str = "docs/internals/safety.md";

/// Checks that `docs/internals/fault-matrix.md` has a complete row with real tests for each hazard.
pub fn matrix_is_whole() -> Result<Vec<Finding>> {
    let text = shell::read(&shell::root().join(DOCUMENT))?;
    check(&text, &|path| shell::read(&shell::root().join(path)).ok())
}

/// Checks that every file and function that `docs/internals/safety.md` names exists.
pub fn safety_names_what_exists() -> Result<Vec<Finding>> {
    let text = shell::read(&shell::root().join(SAFETY))?;
    let places = named(&text).into_iter().filter(|name| name.contains('/'));
    let gone = places.filter(|place| {
        let file = |path: &str| shell::read(&shell::root().join(path)).ok();
        !exists(place, &file)
    });
    let found = gone.map(|place| format!("{SAFETY}: names {place}, which is not there"));
    Ok(found.collect())
}

fn check(text: &str, file: &dyn Fn(&str) -> Option<String>) -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for number in 1..=HAZARDS {
        let start = format!("| H{number} | ");
        let Some(row) = text.lines().find(|line| line.starts_with(&start)) else {
            found.push(format!(
                "{DOCUMENT}: H{number} has no row in operator/src/tests/matrix/rows.rs"
            ));
            continue;
        };
        let cells: Vec<&str> = row.trim_matches('|').split(" | ").map(str::trim).collect();
        let named: Vec<&str> = cells.get(4).map_or(Vec::new(), |cell| named(cell));
        if cells.len() != 7 || cells.iter().any(|cell| cell.is_empty()) || named.is_empty() {
            found.push(format!("{DOCUMENT}: H{number} has an empty cell"));
        }
        for test in named {
            if !exists(test, file) {
                found.push(format!(
                    "{DOCUMENT}: H{number} names {test}, which is not there"
                ));
            }
        }
    }
    Ok(found)
}

fn named(cell: &str) -> Vec<&str> {
    cell.split('`').skip(1).step_by(2).collect()
}

fn exists(test: &str, file: &dyn Fn(&str) -> Option<String>) -> bool {
    match test.split_once("::") {
        Some((path, name)) => file(path).is_some_and(|text| text.contains(&format!("fn {name}("))),
        None => file(test).is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_matrix_check_reports_missing_rows_cells_and_tests() {
        let row = |number, test: &str| format!("| H{number} | a | b | c | {test} | d | e |\n");
        let rows = (1..=HAZARDS).map(|number| row(number, "`x.rs::there`"));
        let whole: String = rows.collect();
        let file = |path: &str| (path == "x.rs").then(|| "fn there() {}".to_owned());
        let findings = |text: &str| check(text, &file).unwrap().len();
        assert_eq!(findings(&whole), 0);
        assert_eq!(findings(&whole.replace("| H7 |", "| H777 |")), 1);
        assert_eq!(
            findings(&whole.replace(&row(9, "`x.rs::there`"), &row(9, ""))),
            1
        );
        for gone in ["`x.rs::gone`", "`y.rs::there`", "`scripts/h01.txt`"] {
            let text = whole.replace(&row(9, "`x.rs::there`"), &row(9, gone));
            assert_eq!(findings(&text), 1, "{gone}");
        }
    }
}

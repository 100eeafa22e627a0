//! Rules for source files: header comments, length limits, unfinished work, and tests that sleep or
//! are ignored.

use super::Finding;
use anyhow::Result;
use quorate_support::shell;
use std::path::{Path, PathBuf};

/// The maximum number of lines in a file, excluding tests.
const FILE_LINES_MAX: usize = 600;
const COLUMNS_MAX: usize = 100;
/// The maximum number of lines in a golden script, including its expected output.
const SCRIPT_LINES_MAX: usize = 400;
const CRATES: &[&str] = &[
    "raft", "api", "node", "operator", "cli", "sim", "suites", "xtask",
];

fn sources() -> Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for name in CRATES {
        all.extend(shell::files(name, ".rs")?);
    }
    Ok(all)
}

/// Checks that every source file starts with a `//!` comment.
pub fn files_start_with_a_purpose() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for path in sources()? {
        if !shell::read(&path)?.starts_with("//!") {
            found.push(format!(
                "{}: start the file with `//!`",
                shell::shown(&path)
            ));
        }
    }
    Ok(found)
}

/// Checks the limits on file length and comment width.
pub fn budgets_hold() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for path in sources()? {
        let text = shell::read(&path)?;
        let production = without_tests(&text);
        let lines = production.lines().count();
        let test = path.components().any(|part| part.as_os_str() == "tests");
        if lines > FILE_LINES_MAX && !test {
            found.push(format!(
                "{}: {lines} production lines, more than {FILE_LINES_MAX}: split it by role",
                shell::shown(&path)
            ));
        }
        for (number, line) in text.lines().enumerate() {
            // rustfmt wraps code but not comments. Lines with a table or a quotation are exempt.
            let comment = line.trim_start().starts_with("//") && !line.contains(['|', '"']);
            if comment && line.chars().count() > COLUMNS_MAX {
                found.push(format!(
                    "{}:{}: longer than {COLUMNS_MAX} columns",
                    shell::shown(&path),
                    number + 1
                ));
            }
        }
    }
    Ok(found)
}

/// Finds notes about unfinished work. Clippy finds the corresponding macros.
pub fn no_leftovers() -> Result<Vec<Finding>> {
    // The words are split, so that the rule does not report this file.
    let words = [
        concat!("TO", "DO"),
        concat!("FIX", "ME"),
        concat!("XX", "X:"),
    ];
    let mut found = Vec::new();
    for path in sources()? {
        for (number, line) in shell::read(&path)?.lines().enumerate() {
            for word in words.iter().filter(|word| line.contains(**word)) {
                found.push(format!(
                    "{}:{}: `{word}`: finish the work, or document the limitation",
                    shell::shown(&path),
                    number + 1
                ));
            }
        }
    }
    Ok(found)
}

/// Checks that no test is ignored, or sleeps without a comment that allows it.
pub fn tests_are_honest() -> Result<Vec<Finding>> {
    let banned = [
        concat!("#[ig", "nore"),
        concat!("thread::sl", "eep("),
        concat!("time::sl", "eep("),
    ];
    let mut found = Vec::new();
    for path in sources()? {
        let text = shell::read(&path)?;
        let in_tests = path.components().any(|part| part.as_os_str() == "tests");
        let start = if in_tests { 0 } else { tests_start(&text) };
        let before = text[..start].lines().count();
        for (number, line) in text[start..].lines().enumerate() {
            let pause = line.contains("poll interval")
                || line.contains("random moment")
                || line.contains("the injected fault");
            for word in banned.iter().filter(|word| line.contains(**word) && !pause) {
                found.push(format!(
                    "{}:{}: `{word}`: wait for a condition with a timeout. In a polling loop, add \
                     `// poll interval` to this line",
                    shell::shown(&path),
                    before + number + 1
                ));
            }
        }
    }
    Ok(found)
}

/// Returns the offset of a file's test module, or the file's length if it has none.
fn tests_start(text: &str) -> usize {
    text.find("#[cfg(test)]\nmod tests {").unwrap_or(text.len())
}

/// Returns the part of a source file before its test module. Other test-only items remain.
pub fn without_tests(text: &str) -> &str {
    &text[..tests_start(text)]
}

/// Checks that every file under `tests/` has a `mod` line, without which it is never compiled.
pub fn test_files_are_reachable() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for name in CRATES.iter().chain(&["node/kv"]) {
        let folder = shell::root().join(name).join("tests");
        let files = shell::files(&format!("{name}/tests"), ".rs")?;
        let all: String = files
            .iter()
            .map(|path| shell::read(path))
            .collect::<Result<_>>()?;
        for path in &files {
            if path == &folder.join("main.rs") {
                continue;
            }
            let module = module_name(path);
            if !all.contains(&format!("mod {module};")) {
                found.push(format!(
                    "{}: this file is never compiled: add `mod {module};` to its parent module",
                    shell::shown(path)
                ));
            }
        }
    }
    Ok(found)
}

fn module_name(path: &Path) -> String {
    let stem = path
        .file_stem()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();
    if stem != "mod" {
        return stem;
    }
    let parent = path.parent().and_then(Path::file_name).unwrap_or_default();
    parent.to_string_lossy().into_owned()
}

/// Checks that each golden script starts with a descriptive sentence and is not too long.
pub fn scripts_open_with_a_sentence() -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    for name in CRATES.iter().chain(&["node/kv"]) {
        for path in shell::files(&format!("{name}/tests"), ".txt")? {
            let text = shell::read(&path)?;
            let first = text.lines().next().unwrap_or_default();
            if !first.starts_with("# ") || first.len() < 12 {
                found.push(format!(
                    "{}: start the script with `# ` and a sentence",
                    shell::shown(&path)
                ));
            }
            if text.lines().count() > SCRIPT_LINES_MAX {
                found.push(format!(
                    "{}: longer than {SCRIPT_LINES_MAX} lines: split it",
                    shell::shown(&path)
                ));
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stripping_tests_keeps_code_that_follows_a_cfg_test_item() {
        let product = "#[cfg(test)]\nmod tests;\n#[cfg(test)]\nfn helper() {}\nfn product() {}\n";
        let file = format!("{product}#[cfg(test)]\nmod tests {{}}\n");
        assert_eq!(without_tests(&file), product);
    }
}

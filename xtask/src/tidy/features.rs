//! Rules about Cargo features. Cargo builds a crate once for each set of its features.

use super::Finding;
use super::deps::packages;
use anyhow::Result;
use quorate_support::shell;
use serde_json::Value;
use std::collections::BTreeSet;

const HACK: &str = "workspace-hack";
/// The crates without the hack. `quorate-raft` has no dependency whose build it could share.
const WITHOUT_HACK: [&str; 2] = [HACK, "quorate-raft"];
/// The crate that may be built twice, because only the code generator enables some of its features.
const BUILT_TWICE: &str = "prost-reflect ";
const TEST_FEATURES: [&str; 3] = ["sim", "marks", "testing"];

/// Checks that `cargo test -p CRATE` and `cargo build` select the same dependency features as a run
/// of all tests.
pub fn are_unified() -> Result<Vec<Finding>> {
    let everything = tree(&["--workspace", "--edges=normal,dev,no-proc-macro"])?;
    let hack = tree(&["--package", HACK, "--edges=normal,no-proc-macro"])?;
    let mut found = Vec::new();
    for line in everything.difference(&hack).filter(|line| !is_ours(line)) {
        found.push(format!(
            "{line}: list the dependency in xtask/{HACK}, and set features only in Cargo.toml"
        ));
    }
    for line in shipped()?.difference(&everything) {
        if !is_ours(line) && !line.starts_with(BUILT_TWICE) {
            found.push(format!(
                "{line}: a test dependency adds a feature to it; enable that one in Cargo.toml"
            ));
        }
    }
    let needs_hack = |package: &&Value| WITHOUT_HACK.iter().all(|name| package["name"] != *name);
    for package in packages()?.iter().filter(needs_hack) {
        let mut dependencies = package["dependencies"].as_array().into_iter().flatten();
        if !dependencies.any(|dependency| dependency["name"] == HACK && dependency["kind"] == "dev")
        {
            found.push(format!(
                "{}: add {HACK} to its dev-dependencies",
                package["name"]
            ));
        }
    }
    Ok(found)
}

/// Checks that the shipped binary enables no test feature, such as simulated locks or fixtures.
pub fn none_of_tests_ships() -> Result<Vec<Finding>> {
    let has_test_feature = |line: &String| {
        let mut features = line
            .rsplit(" features=")
            .next()
            .unwrap_or_default()
            .split(',');
        is_ours(line) && features.any(|feature| TEST_FEATURES.contains(&feature))
    };
    let lines = shipped()?.into_iter().filter(has_test_feature);
    Ok(lines
        .map(|line| format!("{line}: enable the feature only for dev-dependencies"))
        .collect())
}

fn shipped() -> Result<BTreeSet<String>> {
    tree(&["--package=quorate", "--edges=normal,no-proc-macro"])
}

/// Returns one line for each package, with its features.
fn tree(selection: &[&str]) -> Result<BTreeSet<String>> {
    let options = [
        "tree",
        "--locked",
        "--prefix=none",
        "--format={p} features={f}",
    ];
    let text = shell::output("cargo", &[&options, selection].concat())?;
    let lines = text.lines().filter(|line| !line.is_empty());
    Ok(lines
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect())
}

/// Returns whether a line describes a workspace member, which Cargo prints with its path.
fn is_ours(line: &str) -> bool {
    line.contains(" (/")
}

//! The project's own lint rules. They run in `cargo xtask tidy`, `cargo xtask ci` and `cargo test`.
//!
//! A rule is a function that returns one line for each violation. The line names the location and
//! the fix. To add a rule, list it in `RULES`.

mod deps;
mod features;
mod hazards;
mod scenarios;
mod text;

pub use text::without_tests;

use crate::{chart, planted};
use anyhow::{Result, bail};

/// One rule violation, with its location and its fix.
pub type Finding = String;

type Rule = fn() -> Result<Vec<Finding>>;

const RULES: &[(&str, Rule)] = &[
    (
        "raft has no dependencies and no interior mutability",
        deps::raft_is_pure,
    ),
    (
        "crates have only the allowed dependencies",
        deps::crates_follow_the_table,
    ),
    (
        "node and operator modules have only the allowed imports",
        deps::modules_follow_the_table,
    ),
    (
        "threads and sockets of a member come from env",
        deps::node_uses_env,
    ),
    (
        "every cargo command reuses one build of the dependencies",
        features::are_unified,
    ),
    (
        "the binary that ships has no test feature",
        features::none_of_tests_ships,
    ),
    (
        "no module of the operator uses one above it",
        deps::operator_has_no_circle,
    ),
    (
        "every dependency has a reason",
        deps::every_dependency_says_why,
    ),
    (
        "every source file starts with its purpose",
        text::files_start_with_a_purpose,
    ),
    (
        "files and lines are within their length limits",
        text::budgets_hold,
    ),
    ("no notes about unfinished work remain", text::no_leftovers),
    (
        "tests do not sleep and are not ignored",
        text::tests_are_honest,
    ),
    (
        "every file under tests/ is reachable",
        text::test_files_are_reachable,
    ),
    (
        "every script starts with a sentence",
        text::scripts_open_with_a_sentence,
    ),
    (
        "every scenario in the catalog has a test",
        scenarios::catalogue_is_covered,
    ),
    (
        "every scenario number in the sources is in the catalog",
        scenarios::numbers_are_listed,
    ),
    (
        "every hazard has a row, and its tests exist",
        hazards::matrix_is_whole,
    ),
    ("the injected bugs apply to the sources", planted::misfits),
    (
        "docs/internals/safety.md names files and functions that exist",
        hazards::safety_names_what_exists,
    ),
    (
        "the chart's generated files are up to date",
        chart::generated_files_are_current,
    ),
    (
        "the rendered manifests are up to date",
        chart::rendered_manifests_are_current,
    ),
    (
        "every chart value has a description and a schema",
        chart::values_are_described,
    ),
    (
        "the values schema rejects unknown values",
        chart::schema_is_closed,
    ),
    (
        "dashboards and alerts name metrics that exist",
        chart::metrics_are_listed_and_exist,
    ),
    (
        "panels are complete and do not overlap",
        chart::panels_are_complete,
    ),
    (
        "every panel has an expected value",
        chart::every_panel_has_a_value,
    ),
    (
        "every alert is tested and explained",
        chart::every_alert_is_tested_and_explained,
    ),
    (
        "every condition reason is documented",
        chart::every_reason_is_explained,
    ),
    (
        "documents name files that exist",
        chart::documents_name_what_exists,
    ),
];

/// Checks every rule, prints the violations, and fails if there are any.
pub fn run() -> Result<()> {
    let mut broken = 0;
    for (name, rule) in RULES {
        let findings = rule()?;
        if !findings.is_empty() {
            broken += findings.len();
            eprintln!("tidy: {name}:");
            for finding in findings {
                eprintln!("  {finding}");
            }
        }
    }
    if broken > 0 {
        bail!("{broken} rule violations; see the lines above");
    }
    println!("tidy: {} rules passed", RULES.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn repository_passes_all_tidy_lint_rules() {
        super::run().expect("the violations are printed above");
    }
}

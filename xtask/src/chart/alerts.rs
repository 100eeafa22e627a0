//! Checks that every alert in `deploy/alerts` has a test and a runbook entry.

use super::tools::Tools;
use super::yaml;
use crate::tidy::Finding;
use anyhow::{Context, Result};
use quorate_support::shell;
use serde_json::Value;
use std::path::PathBuf;

const FOLDER: &str = "deploy/alerts";
const RUNBOOK: &str = "docs/runbook.md";

pub struct Alert {
    pub name: String,
    /// The PromQL condition under which the alert fires.
    pub expression: String,
    pub file: String,
    /// How long the alert's expression must hold before the alert fires.
    pub pending_minutes: u64,
    runbook: String,
    pub severity: String,
}

fn rule_files() -> Result<Vec<PathBuf>> {
    let folder = shell::root().join(FOLDER);
    let files = shell::files(FOLDER, ".yaml")?;
    Ok(files
        .into_iter()
        .filter(|path| path.parent() == Some(&folder))
        .collect())
}

pub fn all() -> Result<Vec<Alert>> {
    let mut alerts = Vec::new();
    for path in rule_files()? {
        let shown = shell::shown(&path);
        let file = yaml(&shell::read(&path)?, &shown)?;
        for group in file["groups"].as_array().into_iter().flatten() {
            for rule in group["rules"].as_array().into_iter().flatten() {
                let text = |value: &Value, what: &str| -> Result<String> {
                    let text = value.as_str();
                    Ok(text
                        .with_context(|| format!("{shown}: {rule}: no {what}"))?
                        .to_owned())
                };
                let pending = rule["for"].as_str().unwrap_or("0m");
                alerts.push(Alert {
                    file: shown.trim_start_matches(FOLDER)[1..].to_owned(),
                    pending_minutes: minutes(pending)
                        .with_context(|| format!("{shown}: cannot read `for: {pending}`"))?,
                    name: text(&rule["alert"], "alert")?,
                    expression: text(&rule["expr"], "expr")?,
                    runbook: text(&rule["annotations"]["runbook_url"], "runbook_url")?,
                    severity: text(&rule["labels"]["severity"], "severity")?,
                });
            }
        }
    }
    Ok(alerts)
}

/// Converts a Prometheus duration with one unit to minutes, rounding up.
fn minutes(duration: &str) -> Option<u64> {
    let (number, unit) = duration.split_at_checked(duration.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok()?;
    match unit {
        "s" => Some(number.div_ceil(60)),
        "m" => Some(number),
        "h" => Some(number * 60),
        "d" => Some(number * 24 * 60),
        _ => None,
    }
}

/// Runs promtool on the rules and on their tests.
pub fn test(tools: &Tools) -> Result<()> {
    let promtool = tools.promtool.to_string_lossy().into_owned();
    let shown = |paths: Vec<PathBuf>| -> Vec<String> {
        paths.iter().map(|path| shell::shown(path)).collect()
    };
    let rules = shown(rule_files()?);
    let tests = shown(shell::files(&format!("{FOLDER}/tests"), ".yaml")?);
    let run = |verb: &[&str], files: &[String]| {
        let files = files.iter().map(String::as_str);
        let args: Vec<&str> = verb.iter().copied().chain(files).collect();
        shell::run(&promtool, &args)
    };
    run(&["check", "rules"], &rules)?;
    run(&["test", "rules"], &tests)
}

/// A tidy rule: every alert has a test in which it fires, and an entry in the runbook; the runbook
/// has no entry of an alert that does not exist.
pub fn every_alert_is_tested_and_explained() -> Result<Vec<Finding>> {
    let mut tests = String::new();
    for path in shell::files(&format!("{FOLDER}/tests"), ".yaml")? {
        tests.push_str(&shell::read(&path)?);
    }
    let runbook = shell::read(&shell::root().join(RUNBOOK))?;
    let entries: Vec<String> = runbook
        .lines()
        .filter_map(|line| line.strip_prefix("### "))
        .map(str::to_lowercase)
        .collect();
    let mut found = Vec::new();
    let mut used = Vec::new();
    for alert in all()? {
        let name = &alert.name;
        if !tests.contains(&format!("alertname=\"{name}\"")) {
            found.push(format!(
                "{FOLDER}: add a test in which {name} fires to {FOLDER}/tests"
            ));
        }
        if !matches!(alert.severity.as_str(), "warning" | "critical") {
            found.push(format!(
                "{FOLDER}: {name}: severity must be warning or critical"
            ));
        }
        match alert.runbook.strip_prefix("docs/runbook.md#") {
            Some(anchor) if entries.iter().any(|entry| entry == anchor) => {
                used.push(anchor.to_owned());
            }
            _ => found.push(format!(
                "{FOLDER}: {name}: `{}` is not a `### …` heading in {RUNBOOK}",
                alert.runbook
            )),
        }
    }
    for entry in entries.iter().filter(|entry| !used.contains(entry)) {
        found.push(format!("{RUNBOOK}: no alert links to `### {entry}`"));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_time_is_read_in_its_unit_and_unknown_units_are_rejected() {
        let known = ["90s", "5m", "2h", "1d"].map(minutes);
        assert_eq!(known, [2, 5, 120, 1440].map(Some));
        assert_eq!(["", "1w", "1h30m"].map(minutes), [None; 3]);
    }
}

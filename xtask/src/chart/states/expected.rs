//! Compares the alerts and the panels with what `expected.yaml` says about a state.

use crate::chart::dashboards::{self, Query};
use crate::chart::prometheus::{PENDING_SECONDS_MAX, Period, Prometheus, Series};
use crate::chart::yaml;
use crate::tidy::Finding;
use anyhow::{Context, Result, bail};
use quorate_support::wait;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The figures that the load generator and the API report, by their names in `expected.yaml`.
pub type Facts = BTreeMap<String, f64>;

/// The value that replaces `$__rate_interval`, in seconds.
pub const RATE_SECONDS: u64 = 5;
/// The time within which every alert fires if its condition holds.
const HOLD: Duration = Duration::from_secs(RATE_SECONDS + PENDING_SECONDS_MAX + 3);
const TIMEOUT: Duration = Duration::from_mins(1);
const SECTIONS: [&str; 3] = ["finally", "throughout", "peaks"];

pub fn states() -> Result<Value> {
    yaml(include_str!("expected.yaml"), "expected.yaml")
}

/// Waits until all alerts and panels match `expected.yaml` for `state`, which began at `began`.
pub fn check(
    prometheus: &Prometheus,
    state: &str,
    began: Instant,
    mut facts: impl FnMut() -> Result<Facts>,
) -> Result<()> {
    let expected = &states()?[state];
    let queries = dashboards::queries()?;
    let reached = wait::now();
    loop {
        std::thread::sleep(Duration::from_secs(1));
        let facts = facts()?;
        if reached.elapsed() < HOLD {
            continue;
        }
        let whole = Period::now().lasting(began.elapsed().as_secs_f64());
        let mut faults = Vec::from_iter(wrong_alerts(prometheus, &expected["alerts"], whole)?);
        let mut count = 0;
        for section in SECTIONS {
            for (panel, wanted) in expected[section].as_object().into_iter().flatten() {
                let period = if section == "finally" {
                    whole.lasting(2.0)
                } else {
                    whole
                };
                let mut shown = shown(prometheus, &queries, panel, period)?;
                if section == "peaks" {
                    let peak = |all: &[f64]| all.iter().copied().fold(f64::MIN, f64::max);
                    shown.values_mut().for_each(|all| *all = vec![peak(all)]);
                }
                let wrong = wrong_series(&shown, wanted, &facts).context(panel.clone())?;
                faults.extend(wrong.iter().map(|it| format!("{panel} ({section}): {it}")));
                count += 1;
            }
        }
        if faults.is_empty() {
            let alerts = &expected["alerts"];
            let puts = facts.get("puts").unwrap_or(&0.0);
            println!("chart: {state}: {count} panels are right at {puts:.0} puts/s, with {alerts}");
            return Ok(());
        }
        if reached.elapsed() > TIMEOUT {
            bail!(
                "in the state {state:?}:\n  {}\n{facts:.3?}",
                faults.join("\n  ")
            );
        }
    }
}

/// Reports the expected alerts that are not firing, and the unexpected ones that have fired.
fn wrong_alerts(prometheus: &Prometheus, wanted: &Value, whole: Period) -> Result<Option<String>> {
    let wanted: BTreeSet<String> = serde_json::from_value(wanted.clone())?;
    let fired = |period| {
        let all = prometheus.query(r#"ALERTS{alertstate="firing"}"#, period)?;
        anyhow::Ok(BTreeSet::from_iter(
            all.iter().map(|it| it.labels["alertname"].clone()),
        ))
    };
    let now = fired(whole.lasting(0.0))?;
    let ever = fired(whole)?;
    let is_right = now == wanted && ever == wanted;
    Ok((!is_right).then(|| format!("the alerts {now:?} are firing, and {ever:?} have fired")))
}

/// Returns the values that a panel shows now.
pub fn current(prometheus: &Prometheus, panel: &str) -> Result<Vec<f64>> {
    let shown = shown(prometheus, &dashboards::queries()?, panel, Period::now())?;
    Ok(Vec::from_iter(shown.into_values().flatten()))
}

/// Returns the values of a dashboard panel's series, keyed by their legends.
fn shown(
    prometheus: &Prometheus,
    queries: &[Query],
    panel: &str,
    period: Period,
) -> Result<BTreeMap<String, Vec<f64>>> {
    let mut shown = BTreeMap::<_, Vec<f64>>::new();
    for query in queries.iter().filter(|query| query.place == panel) {
        let expression = (query.expression)
            .replace("$__rate_interval", &format!("{RATE_SECONDS}s"))
            .replace(":15s]", ":250ms]")
            .replace("$namespace", "local")
            .replace("$cluster", "demo")
            .replace("$pod", ".*");
        for Series { labels, values } in prometheus.query(&expression, period)? {
            let row = Vec::from_iter(labels.values().map(String::as_str)).join(" ");
            let fill = |name: String, (label, value): (&String, &String)| {
                name.replace(&format!("{{{{{label}}}}}"), value)
            };
            let name = labels.iter().fold(query.legend.replace("{{}}", &row), fill);
            shown.entry(name).or_default().extend(values);
        }
    }
    Ok(shown)
}

/// Compares a panel's series with the expected ones. An expected name ending in `?` is optional.
fn wrong_series(
    shown: &BTreeMap<String, Vec<f64>>,
    wanted: &Value,
    facts: &Facts,
) -> Result<Vec<String>> {
    let patterns = match wanted.as_object() {
        Some(all) => Vec::from_iter(all.iter().map(|(pattern, range)| (&**pattern, range))),
        None => vec![("*", wanted)],
    };
    let mut faults = Vec::new();
    let mut used = BTreeSet::new();
    for (name, values) in shown {
        let matching = patterns.iter().filter(|it| matches(it.0, name));
        let Some((pattern, range)) = matching.max_by_key(|it| it.0.replace('*', "").len()) else {
            faults.push(format!(
                "{name} is not expected, and is {:?}",
                values.last()
            ));
            continue;
        };
        used.insert(pattern);
        let text = range.as_str().map_or(range.to_string(), str::to_owned);
        let (low, high) = bounds(&text, facts)?;
        if let Some(value) = values.iter().find(|it| !(low..=high).contains(it)) {
            faults.push(format!("{name} is {value}, not {text} ({low} to {high})"));
        }
    }
    let missing =
        (patterns.iter()).filter(|pattern| !pattern.0.ends_with('?') && !used.contains(&pattern.0));
    faults.extend(missing.map(|it| format!("{} is missing", it.0)));
    Ok(faults)
}

fn matches(pattern: &str, name: &str) -> bool {
    let pattern = pattern.trim_end_matches('?');
    match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => pattern == name,
    }
}

/// Parses `VALUE`, `VALUE ±PERCENT%` or `VALUE to VALUE`.
fn bounds(text: &str, facts: &Facts) -> Result<(f64, f64)> {
    if let Some((low, high)) = text.split_once(" to ") {
        return Ok((evaluate(low, facts)?, evaluate(high, facts)?));
    }
    let (value, percent) = text.split_once(" ±").unwrap_or((text, "0"));
    let value = evaluate(value, facts)?;
    let percent = percent.trim_end_matches('%');
    let margin = value.abs() * percent.parse::<f64>()? / 100.0;
    Ok((value - margin, value + margin))
}

/// Evaluates numbers and named measurements that are joined by `*` and `/`.
fn evaluate(text: &str, facts: &Facts) -> Result<f64> {
    if let Some(at) = text.rfind(['*', '/']) {
        let left = evaluate(&text[..at], facts)?;
        let right = evaluate(&text[at + 1..], facts)?;
        return Ok(if text[at..].starts_with('*') {
            left * right
        } else {
            left / right
        });
    }
    let value = text.trim().parse().ok().or(facts.get(text.trim()).copied());
    value.with_context(|| format!("{text:?} is neither a number nor a fact"))
}

/// A tidy rule: `expected.yaml` has a value for every dashboard panel, and names no other panel.
pub fn every_panel_has_a_value() -> Result<Vec<Finding>> {
    let panels = BTreeSet::from_iter(dashboards::queries()?.into_iter().map(|query| query.place));
    let states = states()?;
    let mut named = BTreeSet::new();
    let mut valued = BTreeSet::new();
    for state in states.as_object().into_iter().flat_map(|it| it.values()) {
        for (panel, wanted) in SECTIONS
            .iter()
            .filter_map(|it| state[it].as_object())
            .flatten()
        {
            named.insert(panel.clone());
            if (wanted.as_object()).is_none_or(|all| all.keys().any(|it| !it.ends_with('?'))) {
                valued.insert(panel.clone());
            }
        }
    }
    let file = "xtask/src/chart/states/expected.yaml";
    let missing =
        (panels.difference(&valued)).map(|panel| format!("{file}: add a value for {panel}"));
    let unknown = (named.difference(&panels)).map(|name| format!("{file}: {name} is not a panel"));
    Ok(missing.chain(unknown).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn panel_check_reports_wrong_values_and_missing_or_extra_series() {
        let facts = Facts::from([("puts".to_owned(), 100.0)]);
        let shown = BTreeMap::from([("m0".to_owned(), vec![48.0, 52.0])]);
        let faults = |wanted| wrong_series(&shown, &wanted, &facts).unwrap().len();
        assert_eq!(faults(json!("puts / 2 ±5%")), 0);
        assert_eq!(faults(json!({"m*": 0, "m0": "1 to puts", "m1?": 0})), 1);
        assert_eq!(faults(json!("puts / 2 ±1%")), 1);
        assert_eq!(faults(json!({"m1": 50})), 2);
    }
}

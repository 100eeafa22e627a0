//! `kubectl quorate status`: healthy or not, what is awaited, what to do. On one screen.

use std::process::ExitCode;

use quorate_api::moment;
use quorate_operator::{ConditionStatus, KvClusterStatus, MemberStatus};

use super::advice::{self, Advice, Kind};
use super::cluster::Cluster;
use crate::colours::Colours;
use crate::failure::Failure;
use crate::output::{COLUMNS, Table, wrapped};
use crate::text::printable;

/// The command and the next prompt take the other two.
const ROWS: usize = 22;

pub fn run(cluster: &Cluster) -> Result<ExitCode, Failure> {
    let (is_healthy, text) = screen(cluster);
    let (first, rest) = text.split_once('\n').unwrap_or((&text, ""));
    let colours = Colours::of_stdout();
    let first = if is_healthy {
        colours.green(first)
    } else {
        colours.yellow(first)
    };
    print!("{first}\n{rest}");
    Ok(if is_healthy {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// What there is to say about, each thing once, the worst first.
fn findings(status: &KvClusterStatus) -> Vec<(&ConditionStatus, Advice)> {
    let mut findings: Vec<(&ConditionStatus, Advice)> = Vec::new();
    // A cluster that does not exist yet has lost no quorum, and nobody to reach.
    let is_new = status.phase.as_deref() == Some("Bootstrapping");
    let mut conditions = Vec::from_iter(status.main_conditions());
    conditions.retain(|it| !is_new || it.reason != "NoQuorum");
    // Ready has the worst, in the most words.
    conditions.sort_by_key(|it| (it.reason == "Unreachable" && is_new, it.type_ != "Ready"));
    for condition in conditions {
        let is_said = |(it, _): &(&ConditionStatus, _)| {
            it.reason == condition.reason || it.message == condition.message
        };
        let advice = advice::of(&condition.reason).filter(|_| !findings.iter().any(is_said));
        findings.extend(advice.map(|advice| (condition, advice)));
    }
    findings.sort_by_key(|(_, advice)| advice.kind);
    findings
}

/// Whether all is well, and the fullest account that fits.
fn screen(cluster: &Cluster) -> (bool, String) {
    let status = &cluster.status;
    let findings = findings(status);
    let ready = status
        .conditions
        .iter()
        .find(|it| it.type_ == "Ready" && it.status == "True");
    let is_current = status.observed_generation.is_some()
        && cluster.object["metadata"]["generation"].as_i64() == status.observed_generation;
    let is_healthy =
        is_current && ready.is_some() && findings.iter().all(|(_, it)| it.kind != Kind::Wrong);

    let mut head = format!(
        "{}: {}. {}, {} ready, quorum {}\n",
        cluster.name,
        if is_healthy { "healthy" } else { "NOT healthy" },
        status.phase.as_deref().unwrap_or("No status"),
        status.ready.as_deref().unwrap_or("none"),
        status.quorum.as_ref().map_or("Unknown", |it| &it.state),
    );
    if !is_current {
        head += &format!("\n{}\n", wrapped(&filled(cluster, advice::UNSEEN, "")));
    }
    let mut parts = findings.iter().map(|(condition, advice)| {
        (
            finding(condition, advice),
            wrapped(&filled(cluster, advice.text, &condition.message)),
        )
    });
    let quiet = ready.map(|ready| (wrapped(&ready.message), "Do: nothing.".to_owned()));
    let (first, advice) = parts
        .next()
        .or(quiet.filter(|_| is_current))
        .unwrap_or_default();
    let others = Vec::from_iter(parts.map(|(said, advice)| format!("\n{said}\n{advice}\n")));
    let reasons = Vec::from_iter(findings.iter().skip(1).map(|(it, _)| it.reason.as_str()));
    let describe = filled(cluster, "kubectl describe kvc {name} {-n}", "");

    let whole = |members: &str, first: &str, rest: &str| {
        format!("{head}{members}\n{first}\n{advice}\n{rest}")
    };
    let brief = format!(
        "\n{}\n",
        wrapped(&format!("Also: {}. See: {describe}", reasons.join(", ")))
    );
    let brief = if reasons.is_empty() { "" } else { &brief };
    let (all, unready) = (members(cluster, |_| true), members(cluster, |it| !it.ready));
    let accounts = [
        whole(&all, &first, &others.concat()),
        whole(&all, &first, brief),
        whole(&unready, &first, brief),
        whole("", &first, brief),
    ];
    let text = accounts
        .into_iter()
        .find(|text| rows(text) <= ROWS)
        .unwrap_or_else(|| {
            let more = format!("\nAll of it: {describe}\n");
            let cut = |len| {
                whole(
                    "",
                    &(String::from_iter(first.chars().take(len)) + "…"),
                    &more,
                )
            };
            let lengths = (0..ROWS).rev().map(|rows| rows * COLUMNS);
            lengths
                .map(cut)
                .find(|text| rows(text) <= ROWS)
                .unwrap_or_else(|| cut(0))
        });
    (is_healthy, printable(text.trim_end()).into_owned() + "\n")
}

fn finding(condition: &ConditionStatus, advice: &Advice) -> String {
    let label = match advice.kind {
        Kind::Wrong => "Wrong",
        Kind::Awaited => "Awaited",
        Kind::Chosen => "As asked",
    };
    let since = moment::shown(condition.last_transition_time.0.cast_unsigned());
    format!(
        "{label}: {} ({} is {} since {since:.19}Z)\n{}",
        condition.reason,
        condition.type_,
        condition.status,
        wrapped(&condition.message)
    )
}

fn members(cluster: &Cluster, is_shown: fn(&&MemberStatus) -> bool) -> String {
    let shown = Vec::from_iter(cluster.status.members.iter().filter(is_shown));
    let mut table = Table::new(&["POD", "ROLE", "STATE", "READY", "LAG", "NODE"]);
    for member in &shown {
        table.row(vec![
            member.pod.clone(),
            if cluster.leads(member) {
                "Leader"
            } else {
                &member.role
            }
            .to_owned(),
            member.state.clone(),
            if member.ready { "yes" } else { "no" }.to_owned(),
            member.lag.map_or("-".to_owned(), |lag| lag.to_string()),
            member
                .node
                .as_deref()
                .unwrap_or("-")
                .chars()
                .take(24)
                .collect(),
        ]);
    }
    if shown.is_empty() {
        String::new()
    } else {
        format!("\n{table}")
    }
}

/// With this cluster's names in it, so that commands can be pasted. The pod is one that the
/// message names, if it can be: a learner that was given up is no member any more.
fn filled(cluster: &Cluster, text: &str, message: &str) -> String {
    let (members, stem) = (&cluster.status.members, format!("{}-", cluster.name));
    let named = message.split(&stem).skip(1).filter_map(|rest| {
        let ordinal = rest.split(|it: char| !it.is_ascii_digit()).next()?;
        (!ordinal.is_empty()).then(|| format!("{stem}{ordinal}"))
    });
    let unready = members
        .iter()
        .filter(|it| !it.ready)
        .map(|it| it.pod.clone());
    let is_ready = |pod: &String| members.iter().any(|it| it.ready && it.pod == *pod);
    let pod = named.chain(unready).min_by_key(is_ready);
    let pod = pod.unwrap_or_else(|| "POD".to_owned());
    let namespace = format!("-n {}", cluster.namespace);
    text.replace("{name}", &cluster.name)
        .replace("{pod}", &pod)
        .replace("{-n}", &namespace)
}

/// On a terminal.
fn rows(text: &str) -> usize {
    text.trim_end()
        .lines()
        .map(|line| line.chars().count().div_ceil(COLUMNS).max(1))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::super::Plugin;
    use super::super::cluster::Kubectl;
    use super::*;
    use clap::Parser as _;
    use serde_json::json;

    /// Seven members, of which the second is not ready.
    fn cluster(name: &str, conditions: &[(&str, &str, &str, &str)]) -> Cluster {
        let member = |at: u32| json!({"ordinal": at, "pod": format!("{name}-{at}"), "role": "Voter", "state": "Running", "ready": at != 1});
        let condition = |(type_, status, reason, message): &(&str, &str, &str, &str)| {
            json!({
                "type": type_, "status": status, "reason": reason, "message": message,
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        };
        let object = json!({
            "metadata": {"name": name, "namespace": "data", "generation": 1},
            "status": {
                "observedGeneration": 1,
                "members": Vec::from_iter((0..7).map(member)),
                "conditions": Vec::from_iter(conditions.iter().map(condition)),
            },
        });
        Cluster::of(
            Kubectl::new(Plugin::parse_from(["", "status"]).options),
            object,
        )
        .unwrap()
    }

    #[test]
    fn every_trouble_of_the_manual_is_named_with_its_remedy_on_one_screen() {
        let manual = include_str!("../../../docs/troubleshooting.md");
        let headings = manual.lines().filter_map(|line| line.strip_prefix("### "));
        let reasons = Vec::from_iter(headings.flat_map(|line| line.split(", ")));
        let troubles = reasons
            .iter()
            .filter(|reason| !advice::QUIET.contains(reason));
        for reason in troubles.clone() {
            let advice = advice::of(reason).unwrap();
            assert_ne!(advice.text, advice::UNKNOWN, "{reason} has no advice");
            for (name, words) in [("demo".to_owned(), 20), ("n".repeat(45), 400)] {
                let message = "what ".repeat(words);
                let also = ("Reconciling", "True", "Hibernated", "and this");
                let cluster = cluster(&name, &[("Ready", "False", reason, &message), also]);
                let (is_healthy, text) = screen(&cluster);
                let remedy = wrapped(&filled(&cluster, advice.text, ""));
                let says_it =
                    text.contains(*reason) && text.contains("what what") && text.contains(&remedy);
                assert!(
                    !is_healthy && says_it && remedy.starts_with("Do: "),
                    "{text}"
                );
                assert!(rows(&text) <= ROWS && !text.contains("{name}"), "{text}");
            }
        }
        println!(
            "{} troubles fit {ROWS} rows of {COLUMNS} columns",
            troubles.count()
        );
    }

    #[test]
    fn a_cluster_that_cannot_begin_is_told_the_cause_and_not_to_recover() {
        let mut cluster = cluster(
            "demo",
            &[
                ("Available", "False", "NoQuorum", "It does not exist yet."),
                ("Quorum", "Unknown", "Unreachable", "Nobody answers."),
                (
                    "Stalled",
                    "True",
                    "VolumePending",
                    "data-demo-9 gets no volume.",
                ),
            ],
        );
        cluster.status.phase = Some("Bootstrapping".to_owned());
        let (_, text) = screen(&cluster);
        let cause = text.find("describe pvc data-demo-9");
        assert!(
            cause.is_some() && cause < text.find("Unreachable") && !text.contains("recover"),
            "{text}"
        );
    }

    #[test]
    fn a_status_that_the_operator_has_not_renewed_is_not_called_healthy() {
        let mut cluster = cluster("demo", &[("Ready", "True", "AllReady", "All are ready.")]);
        assert!(screen(&cluster).0);
        cluster.object["metadata"]["generation"] = 2.into();
        let (is_healthy, text) = screen(&cluster);
        assert!(
            !is_healthy && text.contains("The operator has not seen"),
            "{text}"
        );
    }
}

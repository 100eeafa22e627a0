//! `kubectl quorate status`: shows a cluster's health, its problems and their remedies.

use std::process::ExitCode;

use clap::{Args, ValueEnum};
use futures_util::{StreamExt as _, stream};
use quorate_api::moment;
use quorate_operator::MemberStatus;
use quorate_operator::condition::{Reason, Type};
use serde_json::{Value, json};

use super::advice::Kind;
use super::cluster::{Cluster, Kubectl};
use super::health::{Assessment, Finding, Health, assess, filled};
use super::keyspace::Tenant;
use super::witness::{Operators, Witness};
use crate::failure::Failure;
use crate::output::colours::Colours;
use crate::output::text::printable;
use crate::output::{COLUMNS, Table, wrapped};

/// A terminal has 24 rows. The command and the next prompt use two of them.
const ROWS: usize = 22;

const UNSEEN: &str = "The operator has not seen the latest spec. If this lasts, check that it is \
    running:\n  kubectl get pods -A -l app.kubernetes.io/part-of=quorate,app.kubernetes.io/component=operator";

const NO_OPERATOR: &str =
    "warning: no operator is running in this Kubernetes cluster, so the status may be out of date";

const UNCONFIRMED: &str = "The status of the KvCluster may be out of date. Its operator does not \
    run, or you may not list Deployments in all namespaces to find it.\nDo: Check the Deployment \
    with the labels app.kubernetes.io/part-of=quorate and app.kubernetes.io/component=operator.";

const NO_VERDICT: &str = "No member has given a verdict. They may be down or older than 0.4.0, or you \
    may lack the permission to forward a port and to read the client certificate.";

/// How many clusters are asked at the same time.
const ASKED_MAX: usize = 4;

#[derive(Args, Debug)]
pub struct Options {
    /// The KvCluster.
    #[arg(conflicts_with = "kvcluster")]
    name: Option<String>,
    /// List the KvClusters and the KvKeyspaces of all namespaces.
    #[arg(long, short = 'A', conflicts_with_all = ["name", "kvcluster"])]
    all_namespaces: bool,
    /// The output format.
    #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
    output: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

/// Exits with 1 unless every selected cluster and keyspace is healthy.
pub async fn run(kubectl: Kubectl, options: Options) -> Result<ExitCode, Failure> {
    let tenants = match options.all_namespaces {
        true => Tenant::all(&kubectl).await?,
        false => Vec::from_iter(Tenant::selected(&kubectl).await?),
    };
    if let ([tenant], Format::Text, false) = (&tenants[..], options.output, options.all_namespaces)
    {
        println!("{}", tenant.summary());
    }
    let find = async {
        match options.all_namespaces {
            true => Cluster::all(&kubectl).await,
            false => Ok(vec![Cluster::find(kubectl.clone(), options.name).await?]),
        }
    };
    let (clusters, operators) = tokio::join!(find, Operators::find(&kubectl));
    let clusters = clusters?;
    let has_operator = operators.as_ref().map(|it| !it.is_empty());
    if has_operator == Some(false) {
        eprintln!("{NO_OPERATOR}");
    }

    let witnesses = stream::iter(&clusters).map(|it| Witness::of(it, operators.as_ref()));
    let witnesses: Vec<Witness> = witnesses.buffered(ASKED_MAX).collect().await;
    let judged = Vec::from_iter(clusters.iter().zip(&witnesses));
    let is_healthy = (judged.iter()).all(|(it, witness)| health(it, witness) == Health::Healthy);

    match (options.output, options.all_namespaces) {
        (Format::Json, true) => {
            let items = judged
                .iter()
                .map(|(it, witness)| to_json(it, witness, has_operator));
            println!(
                "{:#}",
                json!({"items": Vec::from_iter(items), "keyspaces": tenants})
            );
        }
        (Format::Json, false) => {
            let mut document = to_json(&clusters[0], &witnesses[0], has_operator);
            if let Some(tenant) = tenants.first() {
                document["keyspace"] = json!(tenant);
            }
            println!("{document:#}");
        }
        (Format::Text, true) => {
            match clusters.is_empty() {
                true => eprintln!("No KvClusters found."),
                false => print!("{}", overview(&judged)),
            }
            if !tenants.is_empty() {
                print!("\n{}", Tenant::table(&tenants));
            }
        }
        (Format::Text, false) => {
            let text = match witnesses[0].objection() {
                Some(health) => unconfirmed(&clusters[0], health, &witnesses[0]),
                None => screen(&clusters[0]),
            };
            let (first, rest) = text.split_once('\n').unwrap_or((&text, ""));
            let colours = Colours::of_stdout();
            let first = if is_healthy {
                colours.green(first)
            } else {
                colours.yellow(first)
            };
            print!("{first}\n{rest}");
        }
    }
    let is_healthy = is_healthy && tenants.iter().all(|it| it.healthy);
    Ok(ExitCode::from(u8::from(!is_healthy)))
}

fn health(cluster: &Cluster, witness: &Witness) -> Health {
    witness
        .objection()
        .unwrap_or_else(|| assess(cluster).health)
}

/// Returns the report on a cluster whose healthy status no member confirms.
fn unconfirmed(cluster: &Cluster, health: Health, witness: &Witness) -> String {
    let said = witness
        .verdict()
        .map_or(NO_VERDICT.to_owned(), |it| format!("The members say: {it}"));
    let text = format!(
        "{}: {}.\n\n{}\n\n{}",
        cluster.name,
        health.label(),
        wrapped(&said),
        wrapped(UNCONFIRMED)
    );
    printable(&text).into_owned() + "\n"
}

fn to_json(cluster: &Cluster, witness: &Witness, has_operator: Option<bool>) -> Value {
    let assessment = assess(cluster);
    let health = health(cluster, witness);
    json!({
        "name": cluster.name,
        "namespace": cluster.namespace,
        "healthy": health == Health::Healthy,
        "health": health,
        "operatorRunning": has_operator,
        "membersVerdict": witness.verdict(),
        "findings": assessment.findings,
        "status": cluster.object["status"],
    })
}

fn overview(clusters: &[(&Cluster, &Witness)]) -> Table {
    let mut table = Table::new(&["NAMESPACE", "NAME", "HEALTH", "READY", "REASON"]);
    for (cluster, witness) in clusters {
        let findings = assess(cluster).findings;
        let (ready, reason) = match witness.objection() {
            Some(_) => ("-", "NoOperator"),
            None => (
                cluster.status.ready.as_deref().unwrap_or("-"),
                findings.first().map_or("-", |it| &it.condition.reason),
            ),
        };

        table.row(vec![
            cluster.namespace.clone(),
            cluster.name.clone(),
            health(cluster, witness).label().to_owned(),
            ready.to_owned(),
            reason.to_owned(),
        ]);
    }
    table
}

/// Returns the most detailed report that fits on one screen.
fn screen(cluster: &Cluster) -> String {
    let Assessment {
        health,
        is_current,
        findings,
    } = assess(cluster);
    let ready = cluster.condition(Type::Ready);

    let head = heading(cluster, health, is_current);
    let mut parts = findings.iter().map(|finding| {
        (
            describe(finding),
            wrapped(&format!("Do: {}", finding.remedy)),
        )
    });
    let degraded = cluster.condition(Type::Degraded);
    let is_shared = degraded.is_some_and(|condition| {
        condition.reason == Reason::SharedNode || condition.reason == Reason::SharedZone
    });
    let quiet = match is_shared {
        true => "Do: Keep the members apart, unless this is a test cluster.",
        false => "Do: nothing.",
    };
    let quiet = ready.map(|ready| (wrapped(&ready.message), quiet.to_owned()));
    let (first, advice) = parts
        .next()
        .or(quiet.filter(|_| is_current))
        .unwrap_or_default();
    let others = Vec::from_iter(parts.map(|(said, advice)| format!("\n{said}\n{advice}\n")));
    let reasons = Vec::from_iter(
        findings
            .iter()
            .skip(1)
            .map(|it| it.condition.reason.as_str()),
    );
    let command = filled(cluster, "kubectl describe kvc {name} {-n}", "");

    let whole = |members: &str, first: &str, rest: &str| {
        format!("{head}{members}\n{first}\n{advice}\n{rest}")
    };
    let brief = format!(
        "\n{}\n",
        wrapped(&format!("Also: {}. See: {command}", reasons.join(", ")))
    );
    let brief = if reasons.is_empty() { "" } else { &brief };
    let all = members(cluster, |_| true);
    let unready = members(cluster, |member| !member.ready);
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
            let more = format!("\nFull message: {command}\n");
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
    printable(text.trim_end()).into_owned() + "\n"
}

fn heading(cluster: &Cluster, health: Health, is_current: bool) -> String {
    let status = &cluster.status;
    let mut head = format!(
        "{}: {}. {}, {} ready, quorum {}\n",
        cluster.name,
        health.label(),
        status.phase.as_deref().unwrap_or("No status"),
        status.ready.as_deref().unwrap_or("none"),
        status.quorum.as_ref().map_or("Unknown", |it| &it.state),
    );
    if let Some(summary) = status.backup_summary() {
        head += &(wrapped(&summary) + "\n");
    }
    if !is_current {
        head += &format!("\n{}\n", wrapped(UNSEEN));
    }
    head
}

fn describe(finding: &Finding) -> String {
    let label = match finding.kind {
        Kind::Problem => "Problem",
        Kind::Pending => "Waiting",
        Kind::Progress => "In progress",
        Kind::Requested | Kind::Healthy => "As requested",
    };
    let condition = finding.condition;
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

fn rows(text: &str) -> usize {
    text.trim_end()
        .lines()
        .map(|line| line.chars().count().div_ceil(COLUMNS).max(1))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::super::{Plugin, advice};
    use super::*;
    use crate::commands::cluster::verdict::Verdict;
    use clap::Parser as _;

    /// Returns a seven-member cluster with these conditions. Its second member is not ready.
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
    fn status_fits_every_condition_reason_and_its_remedy_on_one_screen() {
        for (reason, phrase) in advice::tests::cases() {
            for (name, words) in [("demo".to_owned(), 20), ("n".repeat(45), 400)] {
                let message = "what ".repeat(words) + phrase;
                let also = ("Reconciling", "True", "Hibernated", "and this");
                let cluster = cluster(&name, &[("Ready", "False", reason, &message), also]);
                let text = screen(&cluster);
                let remedy = filled(&cluster, &advice::of(reason, phrase).unwrap().1, "");
                let remedy = wrapped(&format!("Do: {remedy}"));
                assert!(
                    text.contains(reason) && text.contains("what what"),
                    "{text}"
                );
                assert!(text.contains(&remedy) && !text.contains('{'), "{text}");
                assert!(rows(&text) <= ROWS && !text.contains(": healthy"), "{text}");
            }
        }
    }

    const NEW: [(&str, &str, &str, &str); 4] = [
        ("Bootstrapped", "False", "Waiting", "Not yet."),
        ("Available", "False", "NoQuorum", "It does not exist yet."),
        (
            "QuorumHealthy",
            "Unknown",
            "Unreachable",
            "No member responds.",
        ),
        (
            "StorageReady",
            "False",
            "VolumeMissing",
            "demo-0 has no volume.",
        ),
    ];

    #[test]
    fn status_reports_a_new_cluster_as_in_progress_without_problems() {
        let ready = (
            "Ready",
            "False",
            "Bootstrapping",
            "The first member is starting.",
        );
        let text = screen(&cluster("demo", &[&NEW[..], &[ready]].concat()));
        assert!(
            text.starts_with("demo: in progress") && !text.contains("Problem"),
            "{text}"
        );
    }

    #[test]
    fn status_of_a_cluster_that_cannot_start_shows_only_the_root_cause() {
        let ready = (
            "Ready",
            "False",
            "VolumePending",
            "data-demo-9 is not bound.",
        );
        let text = screen(&cluster("demo", &[&NEW[..], &[ready]].concat()));
        assert!(text.contains("describe pvc data-demo-9"), "{text}");
        assert!(
            !text.contains("Unreachable") && !text.contains("recover"),
            "{text}"
        );
    }

    #[test]
    fn status_reports_a_standby_as_healthy_with_its_restored_revision() {
        let conditions = [
            ("Ready", "True", "Standby", "demo-0 follows the archive."),
            ("Available", "False", "Standby", "It serves no clients."),
            ("BackupReady", "Unknown", "NoBase", "Not yet."),
            NEW[0],
        ];
        let Cluster {
            kubectl,
            mut object,
            ..
        } = cluster("demo", &conditions);
        object["status"]["backup"] = json!({"url": "s3://backups/demo"});
        object["status"]["restore"] = json!({"state": "Following", "revision": 42});
        let text = screen(&Cluster::of(kubectl, object).unwrap());
        assert!(text.starts_with("demo: healthy"), "{text}");
        assert!(
            text.contains("least revision 42") && text.contains("quorate promote"),
            "{text}"
        );
        assert!(!text.contains("NoBase"), "{text}");
    }

    #[test]
    fn status_reports_a_ready_cluster_with_a_failing_backup_as_unhealthy() {
        let conditions = [
            ("Ready", "True", "AllReady", "All are ready."),
            (
                "BackupReady",
                "False",
                "Unreachable",
                "The backup cannot be written: 503.",
            ),
        ];
        let Cluster {
            kubectl,
            mut object,
            ..
        } = cluster("demo", &conditions);
        object["status"]["backup"] = json!({"url": "s3://backups/demo",
            "firstTime": "2026-01-01T00:00:00Z", "lastTime": "2026-01-02T00:00:00Z"});
        let text = screen(&Cluster::of(kubectl, object).unwrap());
        assert!(text.starts_with("demo: NOT healthy"), "{text}");
        assert!(
            text.contains("least 2026-01-02T00:00:00Z") && text.contains("spec.backup.endpoint"),
            "{text}"
        );
    }

    #[test]
    fn status_does_not_advise_waiting_when_an_operator_step_has_failed() {
        let conditions = [
            ("Ready", "False", "StepFailed", "The quota is exceeded."),
            (
                "StorageReady",
                "False",
                "Resizing",
                "The volumes are growing.",
            ),
        ];
        let text = screen(&cluster("demo", &conditions));
        assert!(
            text.contains("StepFailed") && !text.contains("Wait"),
            "{text}"
        );
    }

    #[test]
    fn status_without_an_operator_is_healthy_only_if_the_members_say_so() {
        let cluster = cluster("demo", &[("Ready", "True", "AllReady", "All are ready.")]);
        for (verdict, expected) in [
            (Some("healthy"), "Healthy"),
            (Some("degraded"), "Unhealthy"),
            (Some("unavailable"), "Unhealthy"),
            (Some("unknown"), "Unknown"),
            (None, "Unknown"),
        ] {
            let witness = Witness::Members(verdict.map(|verdict| Verdict {
                verdict: verdict.to_owned(),
                summary: "Why.".to_owned(),
            }));

            let document = to_json(&cluster, &witness, Some(false));
            assert_eq!(document["health"], expected);
            assert_eq!(document["healthy"], expected == "Healthy");
        }
    }

    #[test]
    fn a_status_of_an_older_generation_is_not_healthy() {
        let mut cluster = cluster("demo", &[("Ready", "True", "AllReady", "All are ready.")]);
        assert_eq!(to_json(&cluster, &Witness::Operator, None)["healthy"], true);
        cluster.object["metadata"]["generation"] = 2.into();
        assert_eq!(
            to_json(&cluster, &Witness::Operator, None)["healthy"],
            false
        );
        let text = screen(&cluster);
        assert!(text.contains("The operator has not seen"), "{text}");
    }
}

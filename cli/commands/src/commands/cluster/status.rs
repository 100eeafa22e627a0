//! `quorate status`: shows the verdict on the cluster's health, and the status of each endpoint.

use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use quorate_api::client::{Cause, Endpoint, Kind};
use quorate_api::etcdserverpb::{StatusRequest, StatusResponse};
use quorate_api::upgrade::v1::{ClusterHealth, VersionsResponse};
use serde_json::{Value, json};
use tonic::Status;

use super::verdict::{Opinion, Verdict, best};
use super::{feature_level, member};
use crate::client::endpoints::Endpoints;
use crate::client::remedy::login_remedy;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::text::printable;
use crate::output::{self, Printer, Table, header, hex, size, wrapped};

const LOGIN_NEEDS_LEADER: &str = "A login with a password needs a leader. Start the members that are \
                                  down. Without a login, `/status` on the client port shows the state.";

/// How long an endpoint whose call has failed gets to return `/status`.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Options of `status`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate status              show the members in --endpoints
  quorate status --cluster    show all members
  quorate status --cluster -o json

The output starts with the verdict on the cluster's health: Healthy, Degraded, No space, Unavailable \
or Unknown. In a pipe, the verdict goes to standard error.

Each member reports its own state, so this command works without a quorum. The exit code is 1 if \
an endpoint does not respond, and does not depend on the verdict. Scripts can read the field \
`health` of the JSON output.

VERSION (ETCD API on a terminal) is the etcd version that the member reports to clients. QUORATE \
is the member's Quorate version, and LEVEL is the feature level. ERRORS lists the alarms, and says \
why a member does not serve clients.")]
pub struct StatusArgs {
    /// Show all members of the cluster, not only those in --endpoints.
    #[arg(long)]
    cluster: bool,
}

pub async fn run(args: &StatusArgs, common: &Common) -> Result<(), Failure> {
    let mut client = Client::new(common)?;
    if args.cluster {
        let (endpoints, unlisted) = member::endpoints_and_unlisted(&client).await?;
        client = client.with_endpoints(&endpoints.0)?;
        for member in &unlisted {
            let why = member::why_unlisted(member);
            eprintln!("Warning: member {} is not shown: {why}.", hex(member.id));
        }
    }
    let endpoints = client.endpoints().0;
    let reports = join_all(endpoints.iter().map(|endpoint| report(&client, endpoint))).await;
    let answers = Vec::from_iter(endpoints.into_iter().zip(reports));
    let printer = Printer::new(common, Format::Table);
    if printer.format() != Format::Json
        && let Some(verdict) = verdict(common, &answers).await
    {
        print_verdict(&printer, &verdict)?;
    }
    print(&printer, &answers)?;
    for (endpoint, answer) in &answers {
        let warnings = answer.iter().flat_map(|answer| {
            [
                answer.clock_warning(),
                answer.disk_warning(),
                answer.certificate_warning(),
            ]
        });
        for warning in warnings.flatten() {
            eprintln!("Warning: {endpoint}: {}.", printable(warning));
        }
    }
    let known = answers
        .iter()
        .filter_map(|(_, it)| it.as_ref().ok()?.release.as_ref());
    let members = known.map(|it| it.members.len()).max().unwrap_or(0);
    if !args.cluster && answers.len() < members {
        let shown = answers.len();
        output::hint(&format!(
            "Showing {shown} of {members} members. Add --cluster to show all."
        ));
    }
    let mut silent = Vec::new();
    for (endpoint, answer) in &answers {
        if let Err(status) = answer {
            silent.push(format!("{endpoint} ({})", status.message()));
        }
    }
    if silent.is_empty() {
        return Ok(());
    }
    let mut causes = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().err())
        .map(Cause::of);
    let remedy = match login_remedy(causes.clone()) {
        Some(remedy) => remedy,
        None if causes.any(|cause| cause == Cause::Kind(Kind::NoLeader)) => {
            LOGIN_NEEDS_LEADER.to_owned()
        }
        None => "Check that the members are running.".to_owned(),
    };
    Err(Failure::refused(format!(
        "{} of {} endpoints did not return a status: {}. {remedy}",
        silent.len(),
        answers.len(),
        silent.join(", ")
    )))
}

struct Report {
    status: StatusResponse,
    /// The member's version and feature level. It is `None` for etcd and for Quorate 0.1.0.
    release: Option<VersionsResponse>,
}

impl Report {
    fn health(&self) -> Option<&ClusterHealth> {
        self.release.as_ref()?.health.as_ref()
    }

    fn opinion(&self) -> Option<Opinion> {
        let health = self.health()?;
        Some(Opinion {
            health: Verdict {
                verdict: health.verdict.clone(),
                summary: health.summary.clone(),
            },
            leader_id: hex(self.status.leader),
            term: self.status.raft_term,
        })
    }

    fn name(&self) -> Option<&str> {
        let own = self.status.header.as_ref()?.member_id;
        let members = &self.release.as_ref()?.members;
        Some(&members.iter().find(|member| member.id == own)?.name)
    }

    fn clock_warning(&self) -> Option<&str> {
        Some(&*self.release.as_ref()?.clock_warning).filter(|warning| !warning.is_empty())
    }

    fn certificate_warning(&self) -> Option<&str> {
        Some(&*self.release.as_ref()?.certificate_warning).filter(|warning| !warning.is_empty())
    }

    fn disk_warning(&self) -> Option<&str> {
        Some(&*self.release.as_ref()?.disk_warning).filter(|warning| !warning.is_empty())
    }
}

async fn report(client: &Client, endpoint: &Endpoint) -> Result<Report, Status> {
    let status = of_member(client, endpoint).await?;
    let release = client.ask(endpoint, feature_level::versions).await.ok();
    Ok(Report { status, release })
}

pub async fn of_member(client: &Client, endpoint: &Endpoint) -> Result<StatusResponse, Status> {
    let call = rpc!(maintenance.status(StatusRequest::default()));
    client.ask(endpoint, call).await
}

/// Returns the best verdict. If no call has given one, it reads `/status`, which needs no login.
async fn verdict(
    common: &Common,
    answers: &[(Endpoint, Result<Report, Status>)],
) -> Option<Verdict> {
    let reports = answers.iter().filter_map(|(_, it)| it.as_ref().ok());
    if let Some(verdict) = best(reports.filter_map(Report::opinion)) {
        return Some(verdict);
    }

    let failed = answers.iter().filter(|(_, answer)| answer.is_err());
    let opinions = join_all(failed.map(async |(endpoint, _)| {
        let member = Client::for_admin(common, Endpoints(vec![endpoint.clone()])).ok()?;
        tokio::time::timeout(PAGE_TIMEOUT, member.status_page())
            .await
            .ok()?
    }));
    best(opinions.await.into_iter().flatten())
}

fn print_verdict(printer: &Printer, verdict: &Verdict) -> Result<(), Failure> {
    let text = verdict.to_string();
    if printer.format() == Format::Table && printer.terminal() {
        return printer.painted_line(&format!("{}\n", wrapped(&printable(&text))));
    }

    // Scripts depend on the lines of standard output.
    eprintln!("{}", printable(&text));
    Ok(())
}

fn print(printer: &Printer, answers: &[(Endpoint, Result<Report, Status>)]) -> Result<(), Failure> {
    match printer.format() {
        Format::Json => {
            let list = answers
                .iter()
                .map(|(endpoint, answer)| document(endpoint, answer));
            printer.json(&Value::Array(list.collect()))
        }
        Format::Table => {
            // Piped output uses the heading `VERSION`, because scripts depend on it.
            let version = if printer.terminal() {
                "ETCD API"
            } else {
                "VERSION"
            };
            let mut heading = vec![
                "ENDPOINT",
                "MEMBER",
                version,
                "ROLE",
                "TERM",
                "COMMITTED",
                "APPLIED",
                "REVISION",
                "SIZE",
                "QUORATE",
                "LEVEL",
                "ERRORS",
            ];
            // Scripts also depend on the positions of the columns.
            if printer.terminal() {
                heading.insert(0, "NAME");
            }

            let optional = [
                "COMMITTED",
                "APPLIED",
                "LEVEL",
                version,
                "TERM",
                "QUORATE",
                "SIZE",
            ];
            let mut table = Table::new(&heading).optional(&optional);
            for (endpoint, answer) in answers {
                let mut row = cells(endpoint, answer);
                let errors = row.len() - 1;
                row.splice(errors..errors, release_cells(answer));
                if printer.terminal() {
                    let name = answer.as_ref().ok().and_then(Report::name);
                    row.insert(0, name.unwrap_or("-").to_owned());
                }
                table.row(row);
            }
            printer.table(&table)
        }
        Format::Simple => answers
            .iter()
            .try_for_each(|(endpoint, answer)| printer.line(cells(endpoint, answer).join(", "))),
    }
}

fn cells(endpoint: &Endpoint, answer: &Result<Report, Status>) -> Vec<String> {
    let status = match answer {
        Ok(report) => &report.status,
        Err(error) => {
            let mut cells = vec![endpoint.to_string()];
            cells.extend((0..8).map(|_| "-".to_owned()));
            cells.push(error.message().to_owned());
            return cells;
        }
    };
    let own = status.header.unwrap_or_default();
    vec![
        endpoint.to_string(),
        hex(own.member_id),
        status.version.clone(),
        role(status, own.member_id).to_owned(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        own.revision.to_string(),
        size(status.db_size),
        status.errors.join("; "),
    ]
}

/// Returns the cells for the Quorate version and the feature level. Only the table format has them.
fn release_cells(answer: &Result<Report, Status>) -> [String; 2] {
    match answer.as_ref().ok().and_then(|it| it.release.as_ref()) {
        Some(release) => [release.version.clone(), release.feature_level.to_string()],
        None => ["-".to_owned(), "-".to_owned()],
    }
}

fn role(status: &StatusResponse, own: u64) -> &'static str {
    if status.is_learner {
        "learner"
    } else if own != 0 && status.leader == own {
        "leader"
    } else {
        "follower"
    }
}

fn document(endpoint: &Endpoint, answer: &Result<Report, Status>) -> Value {
    match answer {
        Ok(report @ Report { status, release }) => json!({
            "endpoint": endpoint.to_string(),
            "name": report.name(),
            "health": report.health().map(health_document),
            "header": header(status.header.as_ref()),
            "version": status.version,
            "quorate_version": release.as_ref().map(|it| &it.version),
            "feature_level": release.as_ref().map(|it| it.feature_level),
            "role": role(status, status.header.as_ref().map_or(0, |header| header.member_id)),
            "leader": hex(status.leader),
            "raft_term": status.raft_term,
            "raft_index": status.raft_index,
            "raft_applied_index": status.raft_applied_index,
            "db_size_bytes": status.db_size,
            "db_size_in_use_bytes": status.db_size_in_use,
            "serving": release.as_ref().map(|it| &it.serving).filter(|it| !it.is_empty()),
            "errors": status.errors,
            "clock_warning": report.clock_warning(),
            "disk_warning": report.disk_warning(),
            "certificate_warning": report.certificate_warning(),
        }),
        Err(error) => json!({
            "endpoint": endpoint.to_string(),
            "error": error.message(),
        }),
    }
}

fn health_document(health: &ClusterHealth) -> Value {
    let faults = health.faults.iter();
    let faults = faults.map(|it| json!({"id": hex(it.id), "name": it.name, "reason": it.reason}));

    json!({
        "verdict": health.verdict,
        "summary": health.summary,
        "failures_tolerated": health.failures_tolerated,
        "faults": Vec::from_iter(faults),
        "backup": health.backup,
    })
}

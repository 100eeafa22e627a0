//! `quorate endpoint-health`: checks that each endpoint serves clients.

use clap::Args;
use futures_util::future::join_all;
use quorate_api::client::{Cause, Endpoint, KeyRange};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{member, status};
use crate::client::remedy::login_remedy;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::colours::Colours;
use crate::output::text::printable;
use crate::output::{Printer, Table, hex};

/// The key that the health check reads. It need not exist.
const PROBE: &[u8] = b"health";

/// Options of `endpoint-health`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate endpoint-health
  quorate endpoint-health --cluster    check all members
  quorate endpoint-health --endpoints a:2379,b:2379

An endpoint is healthy if it reports no error or alarm, and serves a linearizable read. With \
--cluster, a voter that has never started is unhealthy. The exit code is 1 if any endpoint is \
unhealthy.")]
pub struct EndpointHealthArgs {
    /// Check all members of the cluster, not only those in --endpoints.
    #[arg(long)]
    cluster: bool,
}

struct Health {
    endpoint: String,
    took_ms: u128,
    error: Option<String>,
}

pub async fn run(args: &EndpointHealthArgs, common: &Common) -> Result<(), Failure> {
    let mut client = Client::new(common)?;
    let mut unlisted = Vec::new();
    if args.cluster {
        let endpoints;
        (endpoints, unlisted) = member::endpoints_and_unlisted(&client).await?;
        client = client.with_endpoints(&endpoints.0)?;
    }
    let endpoints = client.endpoints().0;
    let mut results = join_all(endpoints.iter().map(|endpoint| probe(&client, endpoint))).await;
    let voters = unlisted.iter().filter(|member| !member.is_learner);
    results.extend(voters.map(|member| Health {
        endpoint: format!("member {}", hex(member.id)),
        took_ms: 0,
        error: Some(member::why_unlisted(member).to_owned()),
    }));
    print(&Printer::new(common, Format::Simple), &results)?;
    let sick: Vec<String> = results
        .iter()
        .filter(|health| health.error.is_some())
        .map(|health| health.endpoint.clone())
        .collect();
    if sick.is_empty() {
        return Ok(());
    }
    let errors = results.iter().filter_map(|health| health.error.as_deref());
    let remedy = login_remedy(errors.map(Cause::of_message))
        .unwrap_or_else(|| "Check `quorate status` and the members' logs.".to_owned());
    Err(Failure::refused(format!(
        "{} of {} endpoints are unhealthy: {}. {remedy}",
        sick.len(),
        results.len(),
        sick.join(", ")
    )))
}

async fn probe(client: &Client, endpoint: &Endpoint) -> Health {
    let begun = Instant::now();
    let error = obstacle(client, endpoint).await;
    Health {
        endpoint: endpoint.to_string(),
        took_ms: begun.elapsed().as_millis(),
        error,
    }
}

/// Returns why an endpoint is not healthy.
async fn obstacle(client: &Client, endpoint: &Endpoint) -> Option<String> {
    let read = client.ask(endpoint, rpc!(kv.range(KeyRange::one(PROBE).request())));
    let (read, reported) = tokio::join!(read, reported_errors(client, endpoint));
    match read {
        // A read that gets as far as the permission check has been confirmed by a quorum.
        Err(failure) if failure.code() != tonic::Code::PermissionDenied => {
            reported.or_else(|| Some(failure.message().to_owned()))
        }
        // The read may have waited for an election, which has ended these errors.
        _ if reported.is_some() => reported_errors(client, endpoint).await,
        _ => None,
    }
}

/// Returns the errors and alarms in the status of an endpoint.
async fn reported_errors(client: &Client, endpoint: &Endpoint) -> Option<String> {
    match status::of_member(client, endpoint).await {
        Ok(status) => Some(status.errors.join("; ")).filter(|errors| !errors.is_empty()),
        // Some versions of etcd show their status only to root.
        Err(failure) if failure.code() == tonic::Code::PermissionDenied => None,
        Err(failure) => Some(failure.message().to_owned()),
    }
}

fn print(printer: &Printer, results: &[Health]) -> Result<(), Failure> {
    match printer.format() {
        Format::Json => {
            let document = |health: &Health| {
                json!({
                    "endpoint": health.endpoint,
                    "healthy": health.error.is_none(),
                    "took_ms": u64::try_from(health.took_ms).unwrap_or(u64::MAX),
                    "error": health.error,
                })
            };
            printer.json(&Value::Array(results.iter().map(document).collect()))
        }
        Format::Table => {
            let mut table = Table::new(&["ENDPOINT", "HEALTHY", "TOOK", "ERROR"]);
            for health in results {
                let healthy = if health.error.is_none() { "yes" } else { "no" };
                table.row(vec![
                    health.endpoint.clone(),
                    healthy.to_owned(),
                    format!("{} ms", health.took_ms),
                    health.error.clone().unwrap_or_default(),
                ]);
            }
            printer.table(&table)
        }
        Format::Simple => {
            let colours = Colours::of_stdout();
            for health in results {
                let (state, detail) = match &health.error {
                    None => (
                        colours.green("healthy"),
                        format!("answered in {} ms", health.took_ms),
                    ),
                    Some(why) => (colours.red("not healthy"), printable(why).into_owned()),
                };
                printer.painted_line(&format!("{} is {state}: {detail}", health.endpoint))?;
            }
            Ok(())
        }
    }
}

//! `quorate endpoint-health`: checks that each endpoint serves a linearizable read.

use clap::Args;
use quorate_api::client::{Endpoint, KeyRange};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::member;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::colours::Colours;
use crate::output::text::printable;
use crate::output::{Printer, Table};

/// The key that the health check reads. It need not exist.
const PROBE: &[u8] = b"health";

/// Options of `endpoint-health`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate endpoint-health
  quorate endpoint-health --cluster    check all members
  quorate endpoint-health --endpoints a:2379,b:2379

An endpoint is healthy if it serves a linearizable read, which requires a quorum. The exit code \
is 1 if any endpoint is unhealthy.")]
pub struct EndpointHealthArgs {
    /// Check all members of the cluster, not only those in --endpoints.
    #[arg(long)]
    cluster: bool,
}

struct Health {
    endpoint: Endpoint,
    took_ms: u128,
    error: Option<String>,
}

pub async fn run(args: &EndpointHealthArgs, common: &Common) -> Result<(), Failure> {
    let mut client = Client::new(common)?;
    if args.cluster {
        client = client.with_endpoints(&member::client_endpoints(&client).await?.0)?;
    }
    let mut results = Vec::new();
    for endpoint in &client.endpoints().0 {
        results.push(probe(&client, endpoint).await);
    }
    print(&Printer::new(common, Format::Simple), &results)?;
    let sick: Vec<String> = results
        .iter()
        .filter(|health| health.error.is_some())
        .map(|health| health.endpoint.to_string())
        .collect();
    if sick.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "{} of {} endpoints are unhealthy: {}. Check `quorate status` and the members' logs.",
        sick.len(),
        results.len(),
        sick.join(", ")
    )))
}

async fn probe(client: &Client, endpoint: &Endpoint) -> Health {
    let begun = Instant::now();
    let call = rpc!(kv.range(KeyRange::one(PROBE).request()));
    let error = match client.ask(endpoint, call).await {
        Ok(_) => None,
        // The read got as far as the permission check, so the cluster has a quorum.
        Err(status) if status.code() == tonic::Code::PermissionDenied => None,
        Err(status) => Some(status.message().to_owned()),
    };
    Health {
        endpoint: endpoint.clone(),
        took_ms: begun.elapsed().as_millis(),
        error,
    }
}

fn print(printer: &Printer, results: &[Health]) -> Result<(), Failure> {
    match printer.format() {
        Format::Json => {
            let document = |health: &Health| {
                json!({
                    "endpoint": health.endpoint.to_string(),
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
                    health.endpoint.to_string(),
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

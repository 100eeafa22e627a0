//! `quorate switch`: observes and controls a live switch from etcd.
//!
//! The cluster does the work. A command only starts a stage and waits, so ending it changes
//! nothing.

use clap::{Args, Subcommand};
use futures_util::future::join_all;
use quorate_api::admin::v1::IdentityRequest;
use quorate_api::admin::v1::admin_client::AdminClient;
use quorate_api::client as api;
use quorate_api::switch::v1 as pb;
use quorate_node::snapshot::Snapshot;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

use crate::client::endpoints::Endpoints;
use crate::client::remedy::naming_admin;
use crate::client::{Client, boxed, rpc};
use crate::commands::backup::snapshot::part::Part;
use crate::failure::Failure;
use crate::options::{Common, Format, parse_duration};
use crate::output::{Printer, counted};

const POLL: Duration = Duration::from_millis(100);
/// The default timeout. A member's checks can wait for several silent etcd members.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The default timeout of `back --to`, which compares all keys.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(600);
const CLIENTS_WAIT: &str = "To let this cluster serve them again, run `quorate switch abort`";

/// Options of `switch`.
#[derive(Args, Debug)]
#[command(
    arg_required_else_help = true,
    after_help = "\
Examples:
  quorate switch status --admin 10.0.0.1:2481
  quorate switch finish --admin 10.0.0.1:2481

The members must run with --switch-from. Their client port leads to etcd, so these commands use \
the admin port. --cacert, --cert and --key apply to that port."
)]
pub struct SwitchArgs {
    /// The --listen-admin addresses of one or more members, separated by commas.
    #[arg(long, global = true, value_name = "LIST", env = "QUORATE_ADMIN", hide_env_values = true, value_parser = Endpoints::parse)]
    admin: Option<Endpoints>,
    #[command(subcommand)]
    command: SwitchCommand,
}

#[derive(Debug, Subcommand)]
pub enum SwitchCommand {
    /// Show the stage, the lag, the clients that pass through, and what prevents `finish`.
    #[command(after_help = "Example:\n  quorate switch status --admin 10.0.0.1:2481,10.0.0.2:2481")]
    Status,
    /// Make one attempt to take over from etcd. Exits with 0 only if Quorate serves.
    #[command(after_help = "Example:\n  quorate switch finish --admin 10.0.0.1:2481")]
    Finish {
        /// The longest time for which the clients wait, from 100ms to 15s.
        #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
        deadline: Duration,
        /// Continue although clients are connected to etcd directly, or that cannot be checked.
        #[arg(long)]
        ignore_direct_clients: bool,
    },
    /// End the running attempt, so that the clients stay with the store that they had.
    #[command(after_help = "Example:\n  quorate switch abort --admin 10.0.0.1:2481")]
    Abort,
    /// Forget the old etcd, once it is stopped.
    #[command(after_help = "Example:\n  quorate switch done --admin 10.0.0.1:2481")]
    Done,
    /// Return to etcd. The clients wait from the first command until the second.
    #[command(after_help = "\
Examples:
  quorate switch back final.db --admin 10.0.0.1:2481
  quorate switch back --to https://10.0.0.1:2379 --admin 10.0.0.1:2481

In between, restore the file into a new etcd, without --bump-revision.")]
    Back {
        /// Hold the clients, and save the final data as an etcd snapshot. It replaces the file.
        #[arg(required_unless_present = "to", conflicts_with = "to")]
        file: Option<PathBuf>,
        /// Compare the data of the new etcd at these URLs, and pass the clients through to it.
        #[arg(long, value_name = "URLS", value_delimiter = ',')]
        to: Vec<String>,
    },
}

pub async fn run(args: SwitchArgs, common: &Common) -> Result<(), Failure> {
    let admin = args.admin.ok_or_else(|| {
        Failure::usage("specify a member's --listen-admin address with --admin HOST:PORT.")
    })?;
    execute(args.command, &Client::for_admin(common, admin)?, common).await
}

/// Runs a command through a client of the admin port.
pub async fn execute(
    command: SwitchCommand,
    client: &Client,
    common: &Common,
) -> Result<(), Failure> {
    let with_timeout = |default| {
        Client::of(
            &client
                .api
                .clone()
                .with_timeout(common.timeout.unwrap_or(default)),
        )
    };
    // This fails quickly if the address is wrong.
    let before = read_status(client).await?;
    require_one_cluster(client).await?;
    let client = &with_timeout(TIMEOUT);
    let printer = Printer::new(common, Format::Table);
    let said = match command {
        SwitchCommand::Status => return status(client, &printer).await,
        SwitchCommand::Finish {
            deadline,
            ignore_direct_clients,
        } => {
            let request = pb::FinishRequest {
                request: uuid::Uuid::new_v4().to_string(),
                deadline_ms: deadline.as_millis() as u64,
                ignore_direct_clients,
            };
            finish(client, request).await?
        }
        SwitchCommand::Abort => abort(client, &before.stage).await?,
        SwitchCommand::Done => {
            client
                .write("not done", rpc!(switch.done(pb::DoneRequest {})))
                .await?;
            for warning in read_status(client).await?.warnings {
                eprintln!("warning: {warning}.");
            }
            meaning("Done").to_owned()
        }
        SwitchCommand::Back {
            file: Some(file), ..
        } => leave(client, &file).await?,
        SwitchCommand::Back { to: urls, .. } => {
            let call = rpc!(switch.return_to(pb::ReturnToRequest { urls }));
            with_timeout(COMPARISON_TIMEOUT)
                .write("returning to etcd", call)
                .await?;
            meaning("Returned").to_owned()
        }
    };
    match printer.format() {
        Format::Json => print(&printer, &read_status(client).await?),
        Format::Table | Format::Simple => printer.line(said),
    }
}

/// A node that starts like the first one creates a second mirror instead of joining.
async fn require_one_cluster(client: &Client) -> Result<(), Failure> {
    let endpoints = client.endpoints().0;
    let identity = |to| async {
        AdminClient::new(to)
            .identity(IdentityRequest::default())
            .await
    };
    let responses = join_all(
        endpoints
            .iter()
            .map(|endpoint| client.ask(endpoint, identity)),
    )
    .await;
    let clusters = responses
        .into_iter()
        .flatten()
        .map(|node| node.cluster_uuid);
    if BTreeSet::from_iter(clusters.filter(|uuid| !uuid.is_empty())).len() > 1 {
        return Err(Failure::refused(
            "these nodes belong to different clusters. Only the first member starts alone. Add the \
             others with `quorate member add`, and start them with empty data directories and \
             --initial-cluster-state=existing.",
        ));
    }
    Ok(())
}

/// Says who serves the clients in a stage, and what comes next.
fn meaning(stage: &str) -> &'static str {
    match stage {
        "Seeding" => "This node is importing a snapshot of etcd.",
        "Mirroring" => "etcd serves the clients.",
        "Checking" => "etcd serves the clients, while an attempt compares both stores.",
        "Holding" | "Draining" => "The clients wait for a moment.",
        "Aborting" => "etcd may reject writes until a member can reach it, and lift the fence.",
        "Active" => "Quorate serves the clients. Stop etcd, and then run `quorate switch done`.",
        "Done" => {
            "Quorate serves the clients. Outside a KvCluster, give every member the full \
             --initial-cluster and --initial-cluster-state=existing, so that none can start an \
             empty cluster after it has lost its data. The --switch-* flags are needed only to switch back."
        }
        "Leaving" => "The clients wait for `quorate switch back --to URLS`, or for `abort`.",
        "Returned" => "The new etcd serves the clients. Point them at it, and then stop Quorate.",
        _ => "This member does not know which store serves the clients.",
    }
}

async fn read_status(client: &Client) -> Result<pb::StatusResponse, Failure> {
    let call = async |connection| {
        let status = api::switch(connection)
            .status(pb::StatusRequest { cached: true })
            .await;
        status.map_err(|status| match status.code() {
            tonic::Code::Unimplemented => tonic::Status::failed_precondition(
                "this is not the admin port of a member with --switch-from. Correct the address, \
                 or restart all members with that flag",
            ),
            _ => status,
        })
    };
    client
        .read("reading the switch's status", call)
        .await
        .map_err(naming_admin)
}

/// Waits until no attempt is running. Only the comparison may take longer than the timeout.
async fn settled(client: &Client) -> Result<pb::StatusResponse, Failure> {
    let unknown = |why: &str| {
        Failure::OutcomeUnknown(format!(
            "outcome unknown: {why}\nThe cluster continues on its own. Run `quorate switch status`."
        ))
    };
    let mut since = Instant::now();
    loop {
        let status = read_status(client)
            .await
            .map_err(|failure| unknown(&failure.to_string()))?;
        match status.stage.as_str() {
            "Checking" if status.blockers.is_empty() => since = Instant::now(),
            "Checking" | "Holding" | "Aborting" | "Draining" | "Unknown" => {}
            _ => return Ok(status),
        }
        if since.elapsed() > client.api.timeout() {
            return Err(unknown(&format!("the stage is still {}.", status.stage)));
        }
        sleep(POLL).await;
    }
}

fn aborted(status: &pb::StatusResponse) -> Failure {
    Failure::refused(format!(
        "the attempt was aborted: {}.\n{}",
        status.failure,
        meaning(&status.stage)
    ))
}

async fn finish(client: &Client, request: pb::FinishRequest) -> Result<String, Failure> {
    client
        .write("starting the attempt", rpc!(switch.finish(request)))
        .await?;
    let status = settled(client).await?;
    match status.stage.as_str() {
        stage @ ("Active" | "Done") => Ok(format!(
            "took over at revision {}. {}",
            status.verified_revision,
            meaning(stage)
        )),
        _ => Err(aborted(&status)),
    }
}

async fn abort(client: &Client, stage: &str) -> Result<String, Failure> {
    client
        .write("not aborted", rpc!(switch.abort(pb::AbortRequest {})))
        .await?;
    let status = settled(client).await?;

    if stage == "Leaving" {
        eprintln!("warning: the exported file is outdated now. Stop any etcd that runs on it.");
    }
    Ok(format!("any attempt has ended. {}", meaning(&status.stage)))
}

async fn leave(client: &Client, file: &Path) -> Result<String, Failure> {
    let part =
        Part::new(file).map_err(|why| Failure::usage(format!("cannot write {file:?}: {why}")))?;
    client
        .write(
            "holding the clients",
            rpc!(switch.leave(pb::LeaveRequest {})),
        )
        .await?;
    let status = settled(client).await?;
    if status.stage != "Leaving" {
        return Err(aborted(&status));
    }
    let saved = export(client, part).await;
    saved.map_err(|why| {
        Failure::refused(format!(
            "cannot save {file:?}: {why}.\nThe clients are waiting."
        ))
        .and(CLIENTS_WAIT)
    })?;
    Ok(format!(
        "saved revision {}, and the clients are waiting. Restore the file into a new etcd without \
         --bump-revision, start it with this cluster's quota, limits and TLS settings, and run \
         `quorate switch back --to URLS`.",
        status.revision
    ))
}

async fn export(client: &Client, mut part: Part) -> Result<(), Box<dyn std::error::Error>> {
    let (mut pieces, _connection) =
        boxed::open(&client.api, rpc!(switch.export(pb::ExportRequest {}))).await?;
    while let Some(piece) = pieces
        .message()
        .await
        .map_err(|status| status.message().to_owned())?
    {
        part.write(&piece.blob)?;
    }
    Snapshot::open(part.path(), true)?;
    part.finish()?;
    Ok(())
}

/// Asks every given member, because each knows only its own clients and certificates.
async fn status(client: &Client, printer: &Printer) -> Result<(), Failure> {
    let endpoints = client.endpoints().0;
    let ask = |endpoint| {
        client.ask(
            endpoint,
            rpc!(switch.status(pb::StatusRequest { cached: false })),
        )
    };
    let responses = join_all(endpoints.iter().map(ask)).await;
    let known = responses
        .iter()
        .flatten()
        .min_by_key(|status| status.stage == "Unknown");
    let mut all = pb::StatusResponse {
        passing: Default::default(),
        ..known.cloned().ok_or_else(|| {
            Failure::refused("no member has finished its checks. Try a longer --timeout.")
        })?
    };
    for (endpoint, response) in endpoints.iter().zip(responses) {
        let one = response.unwrap_or_else(|status| pb::StatusResponse {
            warnings: vec![format!("no status: {}", status.message())],
            ..Default::default()
        });
        for (known, more) in [
            (&mut all.blockers, one.blockers),
            (&mut all.warnings, one.warnings),
        ] {
            let new = more.iter().filter(|text| !known.contains(text));
            known.extend(Vec::from_iter(
                new.map(|text| format!("{endpoint}: {text}")),
            ));
        }
        for (address, count) in one.passing {
            *all.passing.entry(address).or_default() += count;
        }
    }
    print(printer, &all)?;
    match all.stage.as_str() {
        "Unknown" => Err(Failure::refused("the stage is unknown.")),
        _ => Ok(()),
    }
}

fn print(printer: &Printer, status: &pb::StatusResponse) -> Result<(), Failure> {
    match printer.format() {
        Format::Simple => return printer.line(&status.stage),
        Format::Table => {}
        Format::Json => {
            return printer.json(&json!({
                "stage": status.stage,
                "revision": status.revision,
                "lag": status.lag,
                "verified_revision": status.verified_revision,
                "attempt": status.attempt,
                "failure": status.failure,
                "blockers": status.blockers,
                "warnings": status.warnings,
                "passing": status.passing,
            }));
        }
    }
    let line = |label: &str, text: &str| printer.line(format!("{label:<17}{text}"));
    line(
        "Stage:",
        &format!("{}. {}", status.stage, meaning(&status.stage)),
    )?;
    let lag = status.lag.map(|lag| format!(" ({lag} behind etcd)"));
    line(
        "Revision:",
        &format!("{}{}", status.revision, lag.unwrap_or_default()),
    )?;
    if status.verified_revision > 0 {
        line(
            "Equal to etcd:",
            &format!("at revision {}", status.verified_revision),
        )?;
    }
    for (address, count) in &status.passing {
        line(
            "Passing through:",
            &format!("{address} ({})", counted(*count as usize, "connection")),
        )?;
    }
    if !status.failure.is_empty() {
        line("Last attempt:", &format!("aborted: {}.", status.failure))?;
    }
    for (label, texts) in [
        ("Warning:", &status.warnings),
        ("Blocker:", &status.blockers),
    ] {
        texts
            .iter()
            .try_for_each(|text| line(label, &format!("{text}.")))?;
    }
    if status.stage == "Mirroring" && status.blockers.is_empty() {
        line(
            "Next:",
            "point every client at Quorate, and run `quorate switch finish`. Only that can detect \
             clients that still use etcd directly.",
        )?;
    }
    Ok(())
}

//! `quorate feature-level`: shows the members' versions, and raises the feature level.

use clap::{Args, Subcommand};
use quorate_api::client::{self as api, Connection, Error};
use quorate_api::upgrade::v1::{RaiseFeatureLevelRequest, VersionsRequest, VersionsResponse};
use quorate_node::LATEST_FEATURE_LEVEL;
use serde_json::{Value, json};
use tonic::{Code, Response, Status};

use crate::client::{Client, boxed};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, Table, hex};

/// Options of `feature-level`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate feature-level          show the level and each member's version
  quorate feature-level raise    enable the new version's features now

After all members are upgraded, the level rises when --rollback-window has passed (24 hours by \
default). Until then you can roll back. The level cannot be lowered.")]
pub struct FeatureLevelArgs {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Raise the level to the highest that all members support. This ends the rollback window.
    Raise,
}

const NO_SERVICE: &str = "this member runs etcd, or version 0.1.0, which is always at feature \
                          level 1. Upgrade it, or set --endpoints to an upgraded member";

pub async fn run(args: &FeatureLevelArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    match args.action {
        None => print(&Printer::new(common, Format::Table), &ask(&client).await?),
        Some(Action::Raise) => raise(&client, &Printer::new(common, Format::Simple)).await,
    }
}

/// Returns the members' versions. In a mixed cluster, not every member supports that call.
async fn ask(client: &Client) -> Result<VersionsResponse, Failure> {
    let error = match boxed::query(&client.api, versions).await {
        Ok(versions) => return Ok(versions),
        Err(error) => error,
    };
    let failure = client.explain("reading the feature level");
    let (endpoint, status) = match error {
        Error::Refused { endpoint, status } if status.code() == Code::Unimplemented => {
            (endpoint, Box::new(explain(*status)))
        }
        error => return Err(failure(error)),
    };

    for endpoint in &client.endpoints().0 {
        if let Ok(versions) = client.ask(endpoint, versions).await {
            return Ok(versions);
        }
    }
    Err(failure(Error::Refused { endpoint, status }))
}

pub async fn versions(channel: Connection) -> Result<Response<VersionsResponse>, Status> {
    api::upgrade(channel).versions(VersionsRequest {}).await
}

fn explain(status: Status) -> Status {
    match status.code() {
        Code::Unimplemented => Status::failed_precondition(NO_SERVICE),
        _ => status,
    }
}

async fn raise(client: &Client, printer: &Printer) -> Result<(), Failure> {
    let call = async |channel| {
        let request = RaiseFeatureLevelRequest {};
        api::upgrade(channel)
            .raise_feature_level(request)
            .await
            .map_err(explain)
    };
    let raised = client.write("raising the feature level", call).await?;
    let from = raised.previous_level;
    let to = raised.feature_level;
    match printer.format() {
        Format::Json => printer.json(&json!({"previous_level": from, "feature_level": to})),
        Format::Table | Format::Simple if from == to => printer.line(format!(
            "the feature level is already {to}, the highest that the members support"
        )),
        Format::Table | Format::Simple => {
            printer.line(format!("raised the feature level from {from} to {to}"))
        }
    }
}

fn print(printer: &Printer, versions: &VersionsResponse) -> Result<(), Failure> {
    if printer.format() == Format::Json {
        return printer.json(&document(versions));
    }
    printer.line(match printer.format() {
        Format::Simple => versions.feature_level.to_string(),
        Format::Table | Format::Json => summary(versions),
    })?;
    let mut table = Table::new(&["MEMBER", "NAME", "VERSION", "MAX LEVEL"]);
    for member in &versions.members {
        let (version, level) = match member.max_feature_level {
            0 => ("unknown".to_owned(), "-".to_owned()),
            level => (member.version.clone(), level.to_string()),
        };
        let cells = vec![hex(member.id), member.name.clone(), version, level];
        match printer.format() {
            Format::Simple => printer.line(cells.join(", "))?,
            Format::Table | Format::Json => table.row(cells),
        }
    }
    match printer.format() {
        Format::Table => printer.table(&table),
        Format::Simple | Format::Json => Ok(()),
    }
}

fn summary(versions: &VersionsResponse) -> String {
    let level = versions.feature_level;
    let supports_more = versions
        .members
        .iter()
        .any(|it| it.max_feature_level > level);
    let outlook = match versions.rises_in_seconds {
        Some(0) => " It rises as soon as every member is connected to the leader.".to_owned(),
        Some(seconds @ ..60) => format!(" It rises in {seconds}s. Until then you can roll back."),
        Some(seconds) => {
            let hours = seconds / 3600;
            let minutes = seconds / 60 % 60;
            format!(" It rises in {hours}h{minutes:02}m. Until then you can roll back.")
        }
        None if supports_more || level < LATEST_FEATURE_LEVEL => {
            " It does not rise while a member runs an older version or has --max-feature-level."
                .to_owned()
        }
        None => String::new(),
    };
    format!("The feature level is {level}.{outlook}")
}

fn document(versions: &VersionsResponse) -> Value {
    let members = versions.members.iter().map(|member| {
        let is_known = member.max_feature_level > 0;
        json!({
            "id": hex(member.id),
            "name": member.name,
            "version": is_known.then_some(&member.version),
            "max_feature_level": is_known.then_some(member.max_feature_level),
        })
    });
    json!({
        "feature_level": versions.feature_level,
        "rises_in_seconds": versions.rises_in_seconds,
        "members": Vec::from_iter(members),
    })
}

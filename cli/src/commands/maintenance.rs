//! `quorate alarm`, `defrag` and `hashkv`.

use clap::{Args, Subcommand};
use quorate_api::client as api;
use quorate_api::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::etcdserverpb::{AlarmRequest, DefragmentRequest, HashKvRequest};
use serde_json::json;
use std::collections::BTreeMap;

use super::{member, status};
use crate::client::Client;
use crate::endpoints::Endpoints;
use crate::failure::Failure;
use crate::input::parse_count;
use crate::options::{Common, Format};
use crate::output::{Printer, hex};

/// Options of `alarm`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate alarm list
  quorate alarm disarm           after deleting and compacting, or raising the quota")]
pub struct AlarmArgs {
    #[command(subcommand)]
    command: AlarmCommand,
}

#[derive(Debug, PartialEq, Subcommand)]
enum AlarmCommand {
    /// Show the alarms that are raised.
    List,
    /// Disarm them all, and show which they were.
    Disarm,
}

/// Options of `defrag`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  quorate defrag --cluster

For members of etcd, and for scripts that were written for them. A member of Quorate frees space
all the time, and answers at once.")]
pub struct DefragArgs {
    /// Ask every member of the cluster, found through --endpoints.
    #[arg(long)]
    cluster: bool,
}

/// Options of `hashkv`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate hashkv --cluster                 do all members hold the same?
  quorate hashkv --rev 1000 --timeout 5m   it reads the whole history

The exit code is 1 when members differ that have compacted equally far.")]
pub struct HashkvArgs {
    /// Ask every member of the cluster, found through --endpoints.
    #[arg(long)]
    cluster: bool,
    /// Hash up to this revision, instead of the newest that all have.
    #[arg(long, value_name = "REVISION", value_parser = parse_count)]
    rev: Option<i64>,
}

pub async fn alarm(args: &AlarmArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let list = async |channel| {
        api::maintenance(channel)
            .alarm(AlarmRequest::default())
            .await
    };
    let (mut rows, mut records) = (Vec::new(), Vec::new());
    for raised in client.read("alarms", list).await?.alarms {
        let (member, name) = (hex(raised.member_id), raised.alarm().as_str_name());
        if args.command == AlarmCommand::Disarm {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: raised.member_id,
                alarm: raised.alarm,
            };
            client
                .write(name, async |channel| {
                    api::maintenance(channel).alarm(request).await
                })
                .await?;
        }
        records.push(json!({"member": member, "alarm": name}));
        rows.push(vec![member, name.to_owned()]);
    }
    Printer::new(common, Format::Simple).records(
        &["MEMBER", "ALARM"],
        rows,
        &json!({"alarms": records}),
    )
}

pub async fn defrag(args: &DefragArgs, common: &Common) -> Result<(), Failure> {
    for member in members(common, args.cluster).await? {
        let call = async |channel| {
            api::maintenance(channel)
                .defragment(DefragmentRequest {})
                .await
        };
        member.afresh().write("defragmenting", call).await?;
    }
    Printer::new(common, Format::Simple).done()
}

pub async fn hashkv(args: &HashkvArgs, common: &Common) -> Result<(), Failure> {
    let members = members(common, args.cluster).await?;
    let asked = args.rev.filter(|revision| *revision > 0);
    let mut revision = asked.unwrap_or(i64::MAX);
    for member in members.iter().filter(|_| asked.is_none()) {
        let status = status::of_member(member, &member.endpoints().as_slice()[0]).await;
        let status = status.map_err(|error| member.refusal("status", &error))?;
        revision = revision.min(status.header.unwrap_or_default().revision);
    }
    let (mut rows, mut records) = (Vec::new(), Vec::new());
    let (mut by_compaction, mut differ) = (BTreeMap::new(), false);
    for member in members {
        let call = async |channel| {
            api::maintenance(channel)
                .hash_kv(HashKvRequest { revision })
                .await
        };
        let answer = member
            .afresh()
            .read(&format!("revision {revision}"), call)
            .await?;
        let (endpoint, hash, compacted) = (
            member.endpoints().to_string(),
            answer.hash,
            answer.compact_revision,
        );
        differ |= *by_compaction.entry(compacted).or_insert(hash) != hash;
        records.push(json!({"endpoint": endpoint, "hash": hash, "revision": revision, "compacted": compacted}));
        rows.push(vec![
            endpoint,
            hash.to_string(),
            revision.to_string(),
            compacted.to_string(),
        ]);
    }
    let heading = ["ENDPOINT", "HASH", "REVISION", "COMPACTED"];
    Printer::new(common, Format::Table).records(&heading, rows, &json!({"members": records}))?;
    if differ {
        return Err(Failure::refused(format!(
            "the members differ at revision {revision}. Save a snapshot of each, then replace those \
             in the minority."
        )));
    }
    Ok(())
}

/// A client for each member that is meant.
async fn members(common: &Common, whole_cluster: bool) -> Result<Vec<Client>, Failure> {
    let client = Client::new(common)?;
    let all = if whole_cluster {
        member::client_endpoints(&client).await?
    } else {
        client.endpoints().clone()
    };
    let each = all
        .as_slice()
        .iter()
        .filter_map(|it| Endpoints::from_endpoints(vec![it.clone()]));
    Ok(each.map(|one| client.renewed(one)).collect())
}

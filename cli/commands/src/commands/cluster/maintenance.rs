//! `quorate alarm`, `quorate defrag` and `quorate hashkv`: commands of etcd's Maintenance service.

use clap::{Args, Subcommand};
use quorate_api::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::etcdserverpb::{AlarmRequest, DefragmentRequest, HashKvRequest, StatusRequest};
use serde_json::json;
use std::collections::BTreeMap;

use super::member;
use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::parse_count;
use crate::options::{Common, Format};
use crate::output::{self, Printer, hex};

/// Options of `alarm`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate alarm list
  quorate alarm disarm    after you free space or raise the quota")]
pub struct AlarmArgs {
    #[command(subcommand)]
    command: AlarmCommand,
}

#[derive(Debug, PartialEq, Subcommand)]
enum AlarmCommand {
    /// List the active alarms.
    List,
    /// Disarm all alarms and print them.
    Disarm,
}

/// Options of `defrag`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  quorate defrag --cluster

A Quorate member frees the space of compacted data in the background. This command makes it do \
that now, and waits. The member keeps serving. For a large store, raise --timeout. A member that \
cannot be reached is reported at the end.")]
pub struct DefragArgs {
    /// Defragment all members of the cluster, not only those in --endpoints.
    #[arg(long)]
    cluster: bool,
}

/// Options of `hashkv`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate hashkv --cluster                  check that all members agree
  quorate hashkv --rev 1000 --timeout 5m    allow time to read a long history

Without --cluster, only the members in --endpoints are compared. The exit code is 1 if members \
with the same compaction revision have different hashes.")]
pub struct HashkvArgs {
    /// Compare all members of the cluster, not only those in --endpoints.
    #[arg(long)]
    cluster: bool,
    /// Hash up to this revision [default: the latest revision that all endpoints have].
    #[arg(long, value_name = "REVISION", value_parser = parse_count)]
    rev: Option<i64>,
}

pub async fn alarm(args: &AlarmArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let list = rpc!(maintenance.alarm(AlarmRequest::default()));
    let mut rows = Vec::new();
    let mut records = Vec::new();
    for raised in client.read("alarms", list).await?.alarms {
        let member = hex(raised.member_id);
        let name = raised.alarm().as_str_name();
        if args.command == AlarmCommand::Disarm {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: raised.member_id,
                alarm: raised.alarm,
            };
            client.write(name, rpc!(maintenance.alarm(request))).await?;
        }
        records.push(json!({"member": member, "alarm": name}));
        rows.push(vec![member, name.to_owned()]);
    }
    let document = json!({"alarms": records});
    Printer::new(common, Format::Simple).records(&["MEMBER", "ALARM"], rows, &document)
}

pub async fn defrag(args: &DefragArgs, common: &Common) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for member in members(common, args.cluster).await? {
        let call = rpc!(maintenance.defragment(DefragmentRequest {}));
        match member.write("defragmenting", call).await {
            // That member may still be working, and etcd serves no request in the meantime.
            Err(unknown @ Failure::OutcomeUnknown(_)) => return Err(unknown),
            result => failures.extend(result.err()),
        }
    }
    combined(failures)?;
    Printer::new(common, Format::Simple).done()
}

pub async fn hashkv(args: &HashkvArgs, common: &Common) -> Result<(), Failure> {
    let members = members(common, args.cluster).await?;
    let is_alone = members.len() == 1 && !args.cluster;
    let mut failures = Vec::new();
    let (members, revision) = match args.rev.filter(|revision| *revision > 0) {
        Some(revision) => (members, revision),
        None => common_revision(members, &mut failures).await,
    };
    let mut rows = Vec::new();
    let mut records = Vec::new();
    let mut by_compaction = BTreeMap::new();
    let mut differ = false;
    for member in members {
        let call = rpc!(maintenance.hash_kv(HashKvRequest { revision }));
        let answer = member.read(&format!("revision {revision}"), call).await;
        let Ok(answer) = answer.map_err(|failure| failures.push(failure)) else {
            continue;
        };
        let endpoint = member.endpoints().to_string();
        let hash = answer.hash;
        let compacted = answer.compact_revision;
        differ |= *by_compaction.entry(compacted).or_insert(hash) != hash;
        records.push(json!({
            "endpoint": endpoint, "hash": hash, "revision": revision, "compacted": compacted,
        }));
        rows.push(vec![
            endpoint,
            hash.to_string(),
            revision.to_string(),
            compacted.to_string(),
        ]);
    }
    if rows.is_empty() {
        return combined(failures);
    }
    let heading = ["ENDPOINT", "HASH", "REVISION", "COMPACTED"];
    Printer::new(common, Format::Table).records(&heading, rows, &json!({"members": records}))?;
    if is_alone {
        output::hint("Only one member was hashed. Add --cluster to compare all members.");
    }
    if differ {
        return Err(Failure::refused(format!(
            "the members' hashes differ at revision {revision}. Save a snapshot of each member, \
             and then replace the members in the minority."
        )));
    }
    combined(failures)
}

/// Returns the members that respond, and the highest revision that all of them have.
async fn common_revision(members: Vec<Client>, failures: &mut Vec<Failure>) -> (Vec<Client>, i64) {
    let mut responding = Vec::new();
    let mut revision = i64::MAX;
    for member in members {
        let call = rpc!(maintenance.status(StatusRequest {}));
        match member.read("reading the revision", call).await {
            Ok(status) => {
                revision = revision.min(status.header.unwrap_or_default().revision);
                responding.push(member);
            }
            Err(failure) => failures.push(failure),
        }
    }
    (responding, revision)
}

/// Fails with the messages of all members that have failed.
fn combined(failures: Vec<Failure>) -> Result<(), Failure> {
    let add = |all: Failure, next: Failure| all.and(next.to_string().trim_end_matches('.'));
    failures.into_iter().reduce(add).map_or(Ok(()), Err)
}

/// Returns one client for each endpoint, or for each member if `whole_cluster` is set.
async fn members(common: &Common, whole_cluster: bool) -> Result<Vec<Client>, Failure> {
    let client = Client::new(common)?;
    let all = if whole_cluster {
        member::client_endpoints(&client).await?
    } else {
        client.endpoints()
    };
    all.0
        .chunks(1)
        .map(|one| client.with_endpoints(one))
        .collect()
}

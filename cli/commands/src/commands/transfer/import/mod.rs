//! `quorate import`: writes the keys of a Quorate, etcd or Consul export.
//!
//! The input is parsed into a temporary file and validated before the first write. Invalid input
//! therefore changes nothing, and memory use does not grow with the input.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;

use clap::Args;
use quorate_api::client::{KeyRange, Kind};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::response_op::Response;
use quorate_api::etcdserverpb::{RequestOp, TxnRequest};
use quorate_api::mvccpb::KeyValue;
use quorate_import::{Dialect, Input, Pair, check};
use serde::Serialize;
use serde_json::json;
use tonic::codegen::Bytes;

use crate::client::{Client, rpc};
use crate::commands::keys::changes::{self, BATCH_BYTES, BATCH_KEYS, Change};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, counted, progress, shown};

/// Options of `import`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate import app.jsonl
  echo '{\"key\":\"a\",\"value\":\"1\"}' | quorate import --overwrite
  etcdctl get app/ --prefix -w json | quorate import
  consul kv export app/ | quorate import

The input is JSON: one document, an array, or one record per line. All input is validated before \
anything is written. Keys that had a lease are skipped. You can safely repeat an import.")]
pub struct ImportArgs {
    /// The file to read. Omit it to read standard input.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The tool that wrote the input. Needed only if the format cannot be detected.
    #[arg(long, value_enum, value_name = "PROGRAM")]
    format: Option<Dialect>,
    /// Overwrite existing keys that have a different value.
    #[arg(long)]
    overwrite: bool,
    /// Count the changes without applying them.
    #[arg(long)]
    dry_run: bool,
}

/// Tests the server's size limit by sending the largest record in a transaction that never applies.
async fn check_size(client: &Client, largest: Pair) -> Result<(), String> {
    let what = format!(
        "{}: key {} and its value have {} bytes",
        largest.place,
        shown(&largest.key),
        largest.bytes()
    );
    let impossible = KeyValue {
        mod_revision: i64::MAX,
        ..KeyValue::default()
    };
    let change = Change::put(largest.key, Some(impossible), largest.value);
    let response = client.api.txn(changes::transaction(&[change])).await;
    if response.is_err_and(|error| error.kind() == Kind::TooLarge) {
        return Err(format!(
            "{what}, which exceeds the members' request size limit (1.5 MiB by default). Remove \
             the key from the input, or raise --max-request-bytes on the members"
        ));
    }
    Ok(())
}

#[derive(Default, Serialize)]
struct Counts {
    created: usize,
    replaced: usize,
    equal: usize,
    different: usize,
    leased: usize,
}

pub async fn run(args: ImportArgs, common: &Common) -> Result<(), Failure> {
    let path = args.file.as_ref().filter(|path| path.as_os_str() != "-");
    let name = path.map_or("standard input".into(), |path| path.to_string_lossy());
    let rejected = |why: String| Failure::usage(format!("{name}: {why}. Nothing was changed."));
    let input = match path.map(File::open) {
        Some(Ok(file)) => check(&mut progress::reading(file), args.format),
        Some(Err(why)) => Err(format!("cannot read the file: {why}")),
        None => check(&mut std::io::stdin().lock(), args.format),
    };
    let Input {
        mut spool,
        dialect,
        largest,
        records,
        warnings,
    } = input.map_err(rejected)?;
    for warning in warnings {
        eprintln!("quorate import: {warning}.");
    }

    let client = Client::new(common)?;
    if let Some(largest) = largest {
        check_size(&client, largest).await.map_err(rejected)?;
    }
    let mut counts = Counts::default();
    let mut batch = BTreeMap::new();
    let mut bytes = 0;
    let mut pairs = spool.pairs(dialect).map_err(rejected)?.peekable();
    let bar = progress::keys(
        if args.dry_run {
            "Comparing"
        } else {
            "Importing"
        },
        records,
    );
    while let Some(pair) = pairs.next() {
        bar.inc(1);
        let pair = pair.map_err(Failure::refused)?;
        if pair.has_lease {
            counts.leased += 1;
        } else {
            bytes += pair.bytes();
            batch.insert(pair.key, pair.value);
        }
        if batch.len() == BATCH_KEYS || bytes >= BATCH_BYTES || pairs.peek().is_none() {
            let done = if args.dry_run {
                0
            } else {
                counts.created + counts.replaced
            };
            let written =
                write_routed(&client, &args, std::mem::take(&mut batch), &mut counts).await;
            let so_far = format!(
                "Earlier batches wrote {}. You can safely repeat the import",
                counted(done, "key")
            );
            written.map_err(|it| it.and(&so_far))?;
            bytes = 0;
        }
    }
    bar.finish_and_clear();
    report(counts, common)
}

fn report(counts: Counts, common: &Common) -> Result<(), Failure> {
    let heading = ["CREATED", "REPLACED", "EQUAL", "DIFFERENT", "LEASED"];
    Printer::new(common, Format::Table).numbers(&heading, &json!(counts))?;
    if counts.different > 0 {
        return Err(Failure::refused(format!(
            "skipped {} whose existing value is different. Add --overwrite to replace existing \
             values.",
            counted(counts.different, "key")
        )));
    }
    Ok(())
}

async fn write_routed(
    client: &Client,
    args: &ImportArgs,
    mut batch: BTreeMap<Bytes, Bytes>,
    counts: &mut Counts,
) -> Result<(), Failure> {
    let router = client.router().await?;
    for (index, (_, partition)) in router.partitions().enumerate() {
        let part = BTreeMap::from_iter(batch.extract_if(.., |key, _| router.owner(key) == index));
        if !part.is_empty() {
            write(&Client::of(partition), args, part, counts).await?;
        }
    }
    Ok(())
}

async fn write(
    client: &Client,
    args: &ImportArgs,
    batch: BTreeMap<Bytes, Bytes>,
    counts: &mut Counts,
) -> Result<(), Failure> {
    let read = |key: &Bytes| RequestOp {
        request: Some(Request::RequestRange(KeyRange::one(key).request())),
    };
    let request = TxnRequest {
        success: batch.keys().map(read).collect(),
        ..TxnRequest::default()
    };
    let call = rpc!(kv.txn(request.clone()));
    let found = client.read("reading the existing keys", call).await?;
    let mut all = Vec::new();
    for ((key, value), found) in batch.into_iter().zip(found.responses) {
        let before = match found.response {
            Some(Response::ResponseRange(mut range)) => range.kvs.pop(),
            _ => None,
        };
        let (count, is_written) = match &before {
            None => (&mut counts.created, true),
            Some(before) if before.value == value => (&mut counts.equal, false),
            Some(_) if args.overwrite => (&mut counts.replaced, true),
            Some(_) => (&mut counts.different, false),
        };
        *count += 1;
        if is_written && !args.dry_run {
            all.push(Change::put(key, before, value));
        }
    }
    changes::apply(client, &all, drop).await
}

#[cfg(test)]
mod tests;

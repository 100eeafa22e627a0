//! `quorate history`: lists the changes of a key, with their times and authors.

use std::ffi::OsString;

use clap::Args;
use quorate_api::history::v1::{Change, ChangesRequest, ChangesResponse};
use quorate_api::moment::shown;
use serde_json::json;

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::key_bytes;
use crate::options::{Common, Format};
use crate::output::{Printer, Table, escaped};

/// Options of `history`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate history greeting              list all changes, latest first
  quorate history greeting --limit 1    show who changed the key last, and when
  quorate get greeting --rev 42         read the value that a change wrote

The history goes back to the last compaction. Times come from the leader's clock. Members that \
run with --history-authors=false do not record who made a change.")]
pub struct HistoryArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    key: OsString,
    /// Maximum number of changes to show. 0 means the server's limit of 10000.
    #[arg(long, value_name = "N", default_value = "0")]
    limit: u64,
}

/// Returns up to `limit` changes of a key, latest first.
pub async fn of_key(client: &Client, key: &[u8], limit: u64) -> Result<ChangesResponse, Failure> {
    let request = &ChangesRequest {
        key: key.to_vec().into(),
        limit,
    };
    let call = rpc!(history.changes(request.clone()));
    let client = client.for_key(key).await?;
    client.read(&format!("key {}", escaped(key)), call).await
}

pub async fn run(args: HistoryArgs, common: &Common) -> Result<(), Failure> {
    let key = key_bytes(&args.key)?;
    let client = Client::new(common)?;
    let ChangesResponse {
        changes,
        compact_revision,
    } = of_key(&client, &key, args.limit).await?;
    if changes.is_empty() {
        super::get::suggest_prefix(&client, &key, "ls PREFIX").await;
    }
    let printer = Printer::new(common, Format::Table);
    match printer.format() {
        Format::Json => {
            let changes: Vec<_> = changes.iter().map(document).collect();
            printer.json(&json!({"changes": changes, "compact_revision": compact_revision}))
        }
        Format::Table => {
            let mut table = Table::new(&["REVISION", "TIME", "BY", "CHANGE", "BYTES"]);
            for change in &changes {
                table.row(cells(change));
            }
            printer.table(&table)?;
            if compact_revision > 0 {
                eprintln!(
                    "The history was compacted at revision {compact_revision}. Earlier versions \
                     are not available."
                );
            }
            Ok(())
        }
        Format::Simple => changes.iter().try_for_each(|change| {
            let cells = cells(change).into_iter();
            let cells: Vec<String> = cells.map(|cell| escaped(cell.as_bytes())).collect();
            printer.painted_line(&cells.join("\t"))
        }),
    }
}

fn cells(change: &Change) -> Vec<String> {
    vec![
        change.revision.to_string(),
        shown(change.unix_ms),
        change.author.clone(),
        kind(change).to_owned(),
        change.value_bytes.to_string(),
    ]
}

fn document(change: &Change) -> serde_json::Value {
    json!({
        "revision": change.revision,
        "time": shown(change.unix_ms),
        "author": change.author,
        "change": kind(change),
        "version": change.version,
        "value_bytes": change.value_bytes,
    })
}

fn kind(change: &Change) -> &'static str {
    match change.version {
        0 => "delete",
        1 => "create",
        _ => "put",
    }
}

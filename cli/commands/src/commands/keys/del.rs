//! `quorate del`: deletes a key or a range of keys.

use clap::Args;
use quorate_api::etcdserverpb::DeleteRangeRequest;
use serde_json::json;

use super::get;
use crate::client::Client;
use crate::failure::Failure;
use crate::input::{RangeArgs, described};
use crate::options::{Common, Format};
use crate::output::{Printer, Table, header, key_values};

/// Options of `del`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate del greeting
  quorate del app/ --prefix         delete all keys with the prefix app/
  quorate del a c                   delete the range a <= key < c
  quorate del greeting --prev-kv    also print the deleted key and value

Prints the number of deleted keys. It is not an error if no key matches. The request is not \
retried. Exit code 3 means that the keys may or may not have been deleted.")]
pub struct DelArgs {
    #[command(flatten)]
    range: RangeArgs,
    /// Print the deleted keys with their values.
    #[arg(long)]
    prev_kv: bool,
}

pub async fn run(args: DelArgs, common: &Common) -> Result<(), Failure> {
    let range = args.range.keys()?;
    let what = described(&range);
    let request = DeleteRangeRequest {
        key: range.key.clone(),
        range_end: range.range_end.clone(),
        prev_kv: args.prev_kv,
    };
    let client = Client::new(common)?;
    let answer = client.api.delete(request).await;
    let answer = answer.map_err(client.explain(&what))?;
    if answer.deleted == 0 && !range.is_range() {
        get::suggest_prefix(&client, &range.key, "del PREFIX --prefix").await;
    }

    let printer = Printer::new(common, Format::Simple);
    match printer.format() {
        Format::Json => {
            let mut document =
                json!({ "header": header(answer.header.as_ref()), "deleted": answer.deleted });
            if args.prev_kv {
                document["prev_kvs"] = key_values(&answer.prev_kvs, false);
            }
            printer.json(&document)
        }
        Format::Table => {
            let revision = answer.header.as_ref().map_or(0, |header| header.revision);
            let mut table = Table::new(&["DELETED", "REVISION"]);
            table.row(vec![answer.deleted.to_string(), revision.to_string()]);
            printer.table(&table)
        }
        Format::Simple => {
            printer.line(answer.deleted.to_string())?;
            get::print_lines(&printer, &answer.prev_kvs, false)
        }
    }
}

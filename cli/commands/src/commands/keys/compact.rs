//! `quorate compact`: discards the history before a revision.

use clap::Args;
use quorate_api::etcdserverpb::CompactionRequest;
use serde_json::json;

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::parse_count;
use crate::options::{Common, Format};
use crate::output::{Printer, header};

/// Options of `compact`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate compact 1000               discard the history before revision 1000
  quorate compact 1000 --physical    also wait until the history is removed

The latest value of every key is kept. Reads at an earlier revision fail after the compaction.")]
pub struct CompactArgs {
    /// The oldest revision that remains readable.
    #[arg(value_name = "REVISION", value_parser = parse_count)]
    revision: i64,
    /// Wait until the member has removed the old revisions. Files shrink later.
    #[arg(long)]
    physical: bool,
}

pub async fn run(args: CompactArgs, common: &Common) -> Result<(), Failure> {
    let CompactArgs { revision, physical } = args;
    let client = Client::new(common)?;
    let call = rpc!(kv.compact(CompactionRequest { revision, physical }));
    let answer = client.write(&format!("revision {revision}"), call).await?;
    let printer = Printer::new(common, Format::Simple);
    match printer.format() {
        Format::Json => printer
            .json(&json!({ "header": header(answer.header.as_ref()), "compacted": revision })),
        Format::Table | Format::Simple => printer.line(format!("compacted revision {revision}")),
    }
}

//! `quorate list`: lists the keys with a prefix, in pages that are all read at one revision.
//!
//! The simple format is streamed page by page. The table and JSON formats hold all keys in memory.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;
use quorate_api::client::KeyRange;
use quorate_api::etcdserverpb::RangeResponse;

use super::get;
use crate::client::Client;
use crate::failure::Failure;
use crate::input::past::When;
use crate::input::{described, parse_count};
use crate::options::{Common, Format};
use crate::output::Printer;

/// Options of `list`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate list                  list all keys
  quorate list app/             list the keys with the prefix app/
  quorate list app/ --values    also print the values
  quorate list app/ --limit 20 -o table

Keys are read in pages, all at the same revision, so the list is consistent. --timeout applies to \
each page. The command fails if that revision is compacted before the last page is read.")]
pub struct ListArgs {
    /// The key prefix. Omit it to list all keys.
    #[arg(value_name = "PREFIX", default_value = "")]
    prefix: OsString,
    /// Also print the values.
    #[arg(long)]
    values: bool,
    /// Maximum number of keys to print. 0 means no limit.
    #[arg(long, value_name = "N", default_value = "0", value_parser = parse_count)]
    limit: i64,
    /// Read at this revision. 0 means the latest revision.
    #[arg(
        long,
        visible_alias = "revision",
        value_name = "REVISION",
        default_value = "0",
        value_parser = parse_count
    )]
    rev: i64,
    /// Read at a revision, an age (90s, 1h30m, 7d) or an RFC 3339 time.
    #[arg(long, value_name = "WHEN", conflicts_with_all = ["rev", "serializable"])]
    at: Option<When>,
    /// Read the member's local state, which may be stale.
    #[arg(long)]
    serializable: bool,
}

pub async fn run(args: ListArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let printer = Printer::new(common, Format::Simple);
    let range = KeyRange::prefix(args.prefix.as_bytes());
    let keys_only = !args.values;
    let what = described(&range);
    let when = match args.at.unwrap_or(When::Unchecked(args.rev)) {
        // The check needs a quorum.
        When::Revision(revision) if args.serializable => When::Unchecked(revision),
        when => when,
    };
    let mut scan = when.scan(&client, &range).await?;
    scan.keys_only = keys_only;
    scan.serializable = args.serializable;
    let mut all = RangeResponse::default();
    let explain = client.explain(&what);
    let limit = Some(args.limit).filter(|limit| *limit != 0);
    for _ in 0..limit.unwrap_or(i64::MAX) {
        match scan.next().await.map_err(&explain)? {
            None => break,
            Some(kv) if printer.format() != Format::Simple => all.kvs.push(kv),
            Some(kv) => get::print_lines(&printer, &[kv], keys_only)?,
        }
    }
    match printer.format() {
        Format::Simple => Ok(()),
        Format::Json => {
            all.count = scan.count().await.map_err(&explain)?;
            all.more = all.count > all.kvs.len() as i64;
            all.header = scan.header();
            if scan.partitions().len() > 1 {
                all.header.get_or_insert_default().revision = 0;
            }
            printer.json(&get::document(&all, keys_only))
        }
        Format::Table => printer.table(&get::table(&all.kvs, keys_only)),
    }
}

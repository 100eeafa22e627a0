//! `quorate list`: lists the keys with a prefix, in pages that are all read at one revision.
//!
//! The simple format is streamed page by page. The table and JSON formats hold all keys in memory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;
use quorate_api::etcdserverpb::{RangeRequest, RangeResponse};

use crate::failure::Failure;
use crate::input::{Interval, parse_count};
use crate::options::{Common, Format};
use crate::output::{Printer, Table};
use crate::partitions::Partitions;
use crate::past::When;

use super::get;

/// The number of keys per request. It balances the number of round trips against response time.
const PAGE_KEYS: i64 = 1_000;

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
    let interval = Interval::prefix(args.prefix.as_bytes());
    let printer = Printer::new(common, Format::Simple);
    let keys_only = !args.values;
    let mut collected: Option<RangeResponse> = None;
    read_pages(&args, &interval, common, |mut page| {
        match &mut collected {
            _ if printer.format() == Format::Simple => {
                get::print_lines(&printer, &page.kvs, keys_only)?
            }
            None => collected = Some(page),
            Some(first) => {
                first.kvs.append(&mut page.kvs);
                (first.count, first.more) = (first.count + page.count, page.more);
            }
        }
        Ok(())
    })
    .await?;
    let Some(answer) = collected else {
        return Ok(());
    };
    if printer.format() == Format::Json {
        return printer.json(&get::document(&answer, keys_only));
    }
    let mut table = Table::new(get::heading(keys_only));
    for kv in &answer.kvs {
        table.row(get::row(kv, keys_only));
    }
    printer.table(&table)
}

/// Passes each page to `take`. Only the first page of each partition's range has a count, so the
/// counts add up to the total.
async fn read_pages(
    args: &ListArgs,
    interval: &Interval,
    common: &Common,
    mut take: impl FnMut(RangeResponse) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let what = format!("prefix {}", crate::output::shown(args.prefix.as_bytes()));
    let (partitions, when) = (
        Partitions::load(common).await?,
        args.at.unwrap_or(When::Revision(args.rev)),
    );
    let mut revisions = BTreeMap::from_iter(partitions.revisions(interval, when).await?);
    let (mut left, mut more) = (
        if args.limit == 0 {
            i64::MAX
        } else {
            args.limit
        },
        false,
    );
    let is_merged = revisions.len() > 1;
    for (partition, Interval { key, range_end }) in partitions.split(interval) {
        let (revision, mut from) = (revisions.entry(partition).or_default(), key.clone());
        loop {
            let request = RangeRequest {
                key: from.clone().into(),
                range_end: range_end.clone().into(),
                limit: left.min(PAGE_KEYS),
                revision: *revision,
                serializable: args.serializable,
                keys_only: !args.values,
                count_only: left <= 0,
                ..RangeRequest::default()
            };
            let mut page = partitions.client(partition).range(&what, request).await?;
            let header = page.header.get_or_insert_default();
            if *revision == 0 {
                *revision = header.revision;
            }
            if is_merged {
                header.revision = 0;
            }
            left -= i64::try_from(page.kvs.len()).unwrap_or(i64::MAX);
            let has_rest = page.count > i64::try_from(page.kvs.len()).unwrap_or(i64::MAX);
            more |= left <= 0 && has_rest;
            let next = page
                .kvs
                .last()
                .filter(|_| page.more && left > 0)
                .map(|it| [&it.key[..], &[0]].concat());
            (page.more, page.count) = (more, if from == key { page.count } else { 0 });
            take(page)?;
            let Some(next) = next else { break };
            from = next;
        }
    }
    Ok(())
}

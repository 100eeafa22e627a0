//! `quorate top`: shows the write rate by key prefix, measured with a watch.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use clap::Args;
use futures_util::future::select_all;
use quorate_api::client::{KeyRange, Watch};
use quorate_api::etcdserverpb::WatchCreateRequest;
use quorate_api::mvccpb::KeyValue;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::client::Client;
use crate::failure::Failure;
use crate::input::described;
use crate::options::{Common, Format, parse_duration};
use crate::output::{Printer, escaped, put_bytes, size};

/// The most prefixes counted per interval. Writes to any others count toward the watched prefix.
const NAMES_MAX: usize = 100_000;
const ROWS: usize = 20;
const NAME_WIDTH: usize = 44;

/// Options of `top`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate top                         show the busiest prefixes
  quorate top /registry/ --depth 9    show the busiest Kubernetes keys
  quorate top --count 1 --interval 10s -o json

The command watches the keys, so it receives every value that is written. Reads are not shown.")]
pub struct TopArgs {
    /// The key prefix. Omit it to watch all keys.
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Number of key levels below the prefix to group by.
    #[arg(long, value_name = "N", default_value_t = 2)]
    depth: usize,
    /// The time between updates.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    interval: Duration,
    /// Exit after this many updates.
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

/// The number of puts, deletions and written bytes for each key prefix.
type Counts = BTreeMap<Vec<u8>, [u64; 3]>;

pub async fn run(args: TopArgs, common: &Common) -> Result<(), Failure> {
    let (printer, client) = (Printer::new(common, Format::Table), Client::new(common)?);
    let (prefix, counts) = (args.prefix.as_bytes(), RefCell::new(Counts::new()));
    let count = |kv: KeyValue| {
        let mut counts = counts.borrow_mut();
        let depth = if counts.len() < NAMES_MAX {
            args.depth
        } else {
            0
        };
        let name = folder(&kv.key, prefix.len(), depth).to_vec();
        let [puts, deletions, bytes] = counts.entry(name).or_default();
        *(if kv.version > 0 { puts } else { deletions }) += 1;
        *bytes += (kv.key.len() + kv.value.len()) as u64;
    };
    // Start the watches first, so that an unreachable cluster is not displayed as an idle one.
    let (range, mut watches) = (KeyRange::prefix(prefix), Vec::new());
    let what = described(&range);
    for (partition, piece) in client.router().await?.split(&range.key, &range.range_end) {
        let mut request = WatchCreateRequest::default();
        (request.key, request.range_end) = (piece.key, piece.range_end);
        let watch = partition.watch(request).await;
        watches.push(watch.map_err(client.explain(&what))?);
    }
    let follow = async |mut watch: Watch| loop {
        match watch.next().await {
            Ok(events) => events
                .into_iter()
                .filter_map(|event| event.kv)
                .for_each(count),
            Err(error) => return client.explain(&what)(error),
        }
    };
    let counting = select_all(watches.into_iter().map(|watch| Box::pin(follow(watch))));
    let drawing = async {
        for _ in 0..args.count.unwrap_or(u64::MAX) {
            let began = Instant::now();
            tokio::time::sleep(args.interval).await;
            if printer.terminal() && printer.format() == Format::Table && args.count.is_none() {
                printer.raw(b"\x1b[H\x1b[J")?;
            }
            draw(&printer, counts.take(), began.elapsed())?;
        }
        Ok(())
    };
    tokio::select! {
        (failure, ..) = counting => Err(failure),
        ended = drawing => ended,
    }
}

/// Returns the key cut off `depth` levels below the prefix. A leading slash does not end a level.
fn folder(key: &[u8], prefix_len: usize, depth: usize) -> &[u8] {
    let slashes = (prefix_len.max(1)..key.len()).filter(|at| key[*at] == b'/');
    let mut ends = std::iter::once(prefix_len).chain(slashes.map(|at| at + 1));
    key.get(..ends.nth(depth).unwrap_or(key.len()))
        .unwrap_or(key)
}

fn draw(printer: &Printer, counts: Counts, took: Duration) -> Result<(), Failure> {
    let total = counts
        .values()
        .fold([0; 3], |sum, it| [0, 1, 2].map(|at| sum[at] + it[at]));
    let mut busiest = Vec::from_iter(counts);
    busiest.sort_by_key(|(_, [puts, deletions, _])| std::cmp::Reverse(puts + deletions));
    busiest.truncate(ROWS);
    let rates = |counts: [u64; 3]| counts.map(|count| count as f64 / took.as_secs_f64());
    let row = |name: String, counts| {
        let [puts, deletions, bytes] = rates(counts);
        vec![
            format!("{puts:.1}"),
            format!("{deletions:.1}"),
            size(bytes as i64),
            name,
        ]
    };
    let (mut rows, mut objects) = (vec![row("(all)".to_owned(), total)], Vec::new());
    for (name, counts) in busiest {
        let mut object = Map::new();
        put_bytes(&mut object, "name", &name);
        let fields = ["puts_per_s", "deletions_per_s", "bytes_per_s"].map(str::to_owned);
        object.extend(fields.into_iter().zip(rates(counts).map(Value::from)));
        objects.push(object);
        // Truncate a long name at the start, because its end is more specific.
        let name = Vec::from_iter(escaped(&name).chars());
        let cut = name.len().saturating_sub(NAME_WIDTH);
        rows.push(row(
            "…".repeat(cut.min(1)) + &String::from_iter(&name[cut..]),
            counts,
        ));
    }
    let heading = ["PUTS/S", "DELETES/S", "BYTES/S", "NAME"];
    printer.records(&heading, rows, &json!({"busiest": objects}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_grouped_by_its_prefix_at_the_given_depth() {
        let key = b"/registry/pods/a";
        let at = |prefix_len, depth| folder(key, prefix_len, depth).escape_ascii().to_string();
        assert_eq!(
            [at(0, 0), at(0, 1), at(10, 1), at(10, 2)],
            ["", "/registry/", "/registry/pods/", "/registry/pods/a"]
        );
    }
}

//! `quorate top`: shows which clients and key prefixes cause the load.
//!
//! `members` reads the counters of each member, `ranking` adds them up, and `view` prints them.
//! `writes` measures the applied writes with a watch, which also works on etcd and older members.

mod members;
mod ranking;
mod view;
mod writes;

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use clap::Args;
use serde_json::{Map, Value};
use tokio::time::{Instant, timeout};

use crate::client::Client;
use crate::failure::Failure;
use crate::options::{Common, Format, parse_duration};
use crate::output::{Printer, escaped};
use members::Members;
use ranking::Order;
use writes::Writes;

const DEFAULT_DEPTH: usize = 2;
/// The most rows in the table of writes, and in each list of the JSON output.
const ROWS: usize = 20;
const NAME_WIDTH: usize = 44;
/// How long an update waits beyond its interval for a watch that is still being created.
const WATCH_GRACE: Duration = Duration::from_secs(1);

/// Options of `top`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate top                         show the heaviest clients and prefixes
  quorate top --sort bytes            rank them by bytes
  quorate top /registry/ --depth 9    show the most written Kubernetes keys
  quorate top --count 1 --interval 10s -o json

The command adds up the counters of all members. Users without the root role see only their own \
load. With PREFIX or --depth, it instead watches the keys and shows only writes. It then receives \
every value that is written. The output of -o simple also has only writes.")]
pub struct TopArgs {
    /// Show the writes to the keys with this prefix.
    #[arg(value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Show the writes, grouped by this many key levels below the prefix. The default is 2.
    #[arg(long, value_name = "N")]
    depth: Option<usize>,
    /// The measure by which clients and prefixes are ranked.
    #[arg(long, value_name = "BY", default_value = "load", conflicts_with_all = ["prefix", "depth"])]
    sort: Order,
    /// The time between updates.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    interval: Duration,
    /// Exit after this many updates.
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

pub async fn run(args: TopArgs, common: &Common) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Table);
    let client = Client::new(common)?;
    let prefix = args.prefix.as_deref().unwrap_or_default().as_bytes();
    let is_plain = args.prefix.is_none() && args.depth.is_none();
    let mut writes = Writes::new(&client, prefix, args.depth.unwrap_or(DEFAULT_DEPTH));
    if is_plain {
        writes.limit_traffic(args.interval);
    }
    let mut members = None;
    if is_plain && printer.format() != Format::Simple {
        members = Some(Members::find(&client).await?);
    }
    for _ in 0..args.count.unwrap_or(u64::MAX) {
        if let Some(found) = &mut members {
            if show_load(&args, &printer, found, &mut writes).await? {
                continue;
            }
            eprintln!("warning: these members do not count their load, so only writes are shown");
            members = None;
        }
        // Start the watches first, so that an unreachable cluster is not displayed as an idle one.
        writes.open().await?;
        let written = writes.count_until(Instant::now() + args.interval).await?;
        clear_screen(&args, &printer)?;
        written.print(&printer)?;
    }
    Ok(())
}

/// Measures and prints one update. Returns false if the members have no load counters.
async fn show_load(
    args: &TopArgs,
    printer: &Printer,
    members: &mut Members,
    writes: &mut Writes<'_>,
) -> Result<bool, Failure> {
    let is_json = printer.format() == Format::Json;
    // An `Err` ends the other future early, and `Err(None)` means that there are no counters.
    let measuring = async {
        members
            .measure(args.interval)
            .await
            .map_err(Some)?
            .ok_or(None)
    };
    let watching = async {
        Ok(match is_json {
            true => write_fields(writes, args.interval).await,
            false => Map::new(),
        })
    };
    let (measurement, mut fields) = match tokio::try_join!(measuring, watching) {
        Ok(both) => both,
        Err(Some(failure)) => return Err(failure),
        Err(None) => return Ok(false),
    };
    if is_json {
        fields.extend(view::json(&measurement, args.sort));
        printer.json(&Value::Object(fields))?;
    } else {
        clear_screen(args, printer)?;
        view::print(printer, &measurement, args.sort)?;
    }
    Ok(true)
}

/// Returns the JSON fields about writes. The watch needs a leader and permission to read all keys,
/// so its failure must not hide the load.
async fn write_fields(writes: &mut Writes<'_>, interval: Duration) -> Map<String, Value> {
    let end = Instant::now() + interval;
    let counting = async {
        writes.open().await?;
        writes.count_until(end).await
    };
    let error = match timeout(interval + WATCH_GRACE, counting).await {
        Ok(Ok(written)) => return written.json(),
        Ok(Err(failure)) => failure.to_string(),
        Err(_) => "the watch was not created in time".to_owned(),
    };
    Map::from_iter([
        ("busiest".to_owned(), Value::Array(Vec::new())),
        ("busiest_error".to_owned(), error.into()),
    ])
}

fn clear_screen(args: &TopArgs, printer: &Printer) -> Result<(), Failure> {
    if printer.terminal() && printer.format() == Format::Table && args.count.is_none() {
        printer.raw(b"\x1b[H\x1b[J")?;
    }
    Ok(())
}

/// Escapes a key, and truncates a long one at the start, because its end is more specific.
fn short_name(key: &[u8]) -> String {
    let name = Vec::from_iter(escaped(key).chars());
    let cut = name.len().saturating_sub(NAME_WIDTH);
    "…".repeat(cut.min(1)) + &String::from_iter(&name[cut..])
}

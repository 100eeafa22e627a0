//! `quorate watch`: prints changes as they happen, and resumes on another member after a failure.

use clap::Args;
use quorate_api::etcdserverpb::WatchCreateRequest;
use quorate_api::mvccpb::Event;
use serde_json::json;

use super::changes::Change;
use crate::client::Client;
use crate::failure::Failure;
use crate::input::{RangeArgs, described, parse_count};
use crate::options::{Common, Format};
use crate::output::{Printer, difference, key_value};

/// Options of `watch`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate watch greeting
  quorate watch app/ --prefix --rev 1 -o json    start with the history
  quorate watch app/ --prefix --diff             print each change as a diff
  quorate watch job/done --count 1               wait for one change

If the member fails or is unresponsive for 15 seconds, the watch resumes on another endpoint \
without missing or repeating events. The command fails if no endpoint responds within --timeout.")]
pub struct WatchArgs {
    #[command(flatten)]
    range: RangeArgs,
    /// Start at this revision instead of the current one.
    #[arg(
        long,
        value_name = "REVISION",
        value_parser = parse_count,
        default_value_t = 0,
        hide_default_value = true
    )]
    rev: i64,
    /// Also print the previous key and value.
    #[arg(long)]
    prev_kv: bool,
    /// Print each change as a diff.
    #[arg(long, conflicts_with = "prev_kv")]
    diff: bool,
    /// Exit after this many events.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

pub async fn run(args: WatchArgs, common: &Common) -> Result<(), Failure> {
    let range = args.range.keys()?;
    let printer = Printer::endless(common)?;
    let client = Client::new(common)?;
    let what = described(&range);
    let request = WatchCreateRequest {
        key: range.key,
        range_end: range.range_end,
        start_revision: args.rev,
        prev_kv: args.prev_kv || args.diff,
        ..WatchCreateRequest::default()
    };
    let explain = client.explain(&what);
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut watch = client.api.watch(request).await.map_err(&explain)?;
    loop {
        for event in watch.next().await.map_err(&explain)? {
            if args.diff {
                let key = event.kv.clone().unwrap_or_default().key;
                let before = event.prev_kv;
                let after = event.kv.filter(|kv| kv.version > 0);
                difference::print(&printer, &Change { key, before, after })?;
            } else {
                print(&printer, &event)?;
            }
            left -= 1;
            if left == 0 {
                return Ok(());
            }
        }
    }
}

fn print(printer: &Printer, event: &Event) -> Result<(), Failure> {
    let kind = event.r#type().as_str_name();
    if printer.format() == Format::Json {
        let [kv, prev_kv] =
            [&event.kv, &event.prev_kv].map(|kv| kv.as_ref().map(|kv| key_value(kv, false)));
        return printer.json(&json!({"type": kind.to_lowercase(), "kv": kv, "prev_kv": prev_kv}));
    }
    printer.line(kind)?;
    let mut lines = event
        .prev_kv
        .iter()
        .chain(&event.kv)
        .flat_map(|kv| [&kv.key, &kv.value]);
    lines.try_for_each(|line| printer.bytes_line(line))
}

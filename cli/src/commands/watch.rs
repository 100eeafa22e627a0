//! `quorate watch`: prints changes as they happen, and resumes on another member after a failure.

use clap::Args;
use quorate_api::client as api;
use quorate_api::etcdserverpb::watch_request::RequestUnion;
use quorate_api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use quorate_api::mvccpb::Event;
use serde_json::json;
use std::ops::ControlFlow;
use std::time::Duration;
use tonic::metadata::MetadataValue;

use crate::changes::Change;
use crate::client::Client;
use crate::difference;
use crate::failure::Failure;
use crate::input::{Interval, KeyRange, parse_count};
use crate::options::{Common, Format};
use crate::output::{Printer, key_value};
use crate::partitions::client_for;

/// The pause before a broken stream is reopened.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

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
    range: KeyRange,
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

/// Returns a streaming request that fails if its member loses the leader, instead of stalling.
pub fn needing_leader<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request
        .metadata_mut()
        .insert("hasleader", MetadataValue::from_static("true"));
    request
}

pub async fn run(args: WatchArgs, common: &Common) -> Result<(), Failure> {
    let interval = args.range.interval()?;
    let (printer, client) = (
        Printer::endless(common)?,
        client_for(common, &interval.key).await?,
    );
    let mut left = args.count.unwrap_or(u64::MAX);
    let take = |event: Event| {
        if args.diff {
            let key = event
                .kv
                .as_ref()
                .map(|kv| kv.key.clone())
                .unwrap_or_default();
            let (before, after) = (event.prev_kv, event.kv.filter(|kv| kv.version > 0));
            difference::print(&printer, &Change { key, before, after })?;
        } else {
            print(&printer, &event)?;
        }
        left -= 1;
        Ok(if left == 0 {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    };
    follow(
        &client,
        interval,
        (args.rev, args.prev_kv || args.diff),
        take,
    )
    .await
}

/// Calls `take` for each event from `start_revision` on, until it breaks. 0 means from now on.
pub async fn follow(
    client: &Client,
    interval: Interval,
    (start_revision, prev_kv): (i64, bool),
    mut take: impl FnMut(Event) -> Result<ControlFlow<()>, Failure>,
) -> Result<(), Failure> {
    let what = interval.shown();
    let mut create = WatchCreateRequest {
        key: interval.key.into(),
        range_end: interval.range_end.into(),
        start_revision,
        prev_kv,
        progress_notify: true,
        ..WatchCreateRequest::default()
    };
    loop {
        let open = async |channel| {
            let request_union = Some(RequestUnion::CreateRequest(create.clone()));
            let requests = tokio_stream::once(WatchRequest { request_union });
            api::watch(channel).watch(needing_leader(requests)).await
        };
        let (mut stream, _channel) = client.open(&what, open).await?;
        loop {
            let response = match stream.message().await {
                Ok(Some(response)) => response,
                Ok(None) => break,
                Err(status) => {
                    client.current().follow(&status)?;
                    break;
                }
            };
            if let first @ 1.. = response.compact_revision {
                return Err(Failure::refused(format!(
                    "{what}: the requested revision has been compacted. The history starts at \
                     revision {first}.\n\
                     Read the keys again, and watch from the revision in that response."
                )));
            } else if response.canceled {
                let reason = response
                    .cancel_reason
                    .rsplit("desc = ")
                    .next()
                    .unwrap_or_default();
                return Err(client.refusal(&what, &tonic::Status::aborted(reason)));
            } else if response.events.is_empty()
                && (!response.created || create.start_revision == 0)
            {
                create.start_revision = response.header.unwrap_or_default().revision + 1;
            }
            for event in response.events {
                create.start_revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision + 1);
                if take(event)?.is_break() {
                    return Ok(());
                }
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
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

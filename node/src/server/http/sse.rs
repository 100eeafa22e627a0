//! Serves watches over HTTP as server-sent events: `/watch/NAME` and `/watch?prefix=TEXT`.
//!
//! Each message contains one revision and uses it as its ID. A client that reconnects with
//! `Last-Event-ID` therefore misses no events and receives no duplicates.

use super::query::{flag, get, malformed, number, query, unknown_parameter};
use super::render::render;
use super::reply::{self, KeyValueJson, Payload, Problem, watch_until};
use crate::server::context::Context;
use crate::server::percent;
use crate::server::pieces::{self, Pieces};
use crate::service::{
    Client, Code, Lists, Piece, Status, Terms, Watch, WatchPayload, WatchResponse, errors,
};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use http::{HeaderValue, Response, StatusCode, header, request};
use quorate_kv::{Event, Interval, Revision};
use serde_json::{Value, json};
use std::sync::Arc;

/// The worst-case growth of a value in JSON, which writes a control character as six bytes.
const GROWTH: usize = 6;

pub async fn watch(
    context: &Context,
    client: &Client,
    head: &request::Parts,
) -> Result<Response<Payload>, Problem> {
    let watch = get(head, || read(head))?;
    let start = watch.start;
    // Require a leader, so that a partitioned member fails the watch and its client can switch.
    let call = client.call(Terms {
        needs_leader: true,
        ..Terms::default()
    });
    let ended = context.open_stream(call).await?;
    let held = client.admit_stream(true)?;
    let watches = Arc::new(call.watch_one(watch).await?);
    if let Some(first) = call
        .compact_revision()
        .filter(|first| start.0 > 0 && start < *first)
    {
        // Return 410 Gone, because a browser reconnects forever if a 200 response's stream ends.
        return Err(Problem {
            status: StatusCode::GONE,
            message: compacted(first),
            remedy: "List the keys again, and watch from the revision after that list.".to_owned(),
            ..errors::COMPACTED.into()
        });
    }
    let messages = stream::try_unfold(
        (Arc::clone(&watches), client.clone()),
        move |(watches, client)| async move {
            let (batch, lists) = watches.next_in_pieces().await?;
            if !lists.lists.is_empty() {
                let pieces = in_pieces(&client, &batch[0], lists)?;
                return Ok(Some((pieces, (watches, client))));
            }
            let events = batch.iter().flat_map(WatchResponse::events);
            let bytes = events.map(|shared| shared.event.bytes()).sum();
            let show_all = move || {
                let shown = batch.iter().map(|response| show(response, start));
                // `concat` allocates the exact size, so the memory budget counts all of it.
                Ok(shown.collect::<Result<Vec<_>, _>>()?.concat().into())
            };
            let text = client
                .unsent
                .count(render(&client, bytes, GROWTH, show_all).await?);
            Ok::<_, Status>(Some((stream::iter([Ok(text)]).boxed(), (watches, client))))
        },
    );
    let messages = messages.try_flatten().inspect(move |_| {
        let _held = &held;
    });
    let payload = Payload::until_error(watch_until(messages.boxed(), watches, ended), |status| {
        let code = quorate_member::metrics::CODES[status.code as usize];
        let data = json!({"code": code, "message": status.message});
        format!("event: error\ndata: {data}\n\n")
    });
    let mut response = reply::typed(StatusCode::OK, "text/event-stream", "").map(|_| payload);
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

fn read(head: &request::Parts) -> Result<Watch, Problem> {
    let key = head.uri.path().strip_prefix("/watch/").unwrap_or_default();
    let key = percent::decode(key).map_err(|bad| malformed("path", head, bad))?;
    let mut intervals = usize::from(!key.is_empty());
    let mut watch = Watch {
        progress_notify: true,
        ..Watch::new(Interval::Key(key.into()))
    };
    for (name, value) in query(head)? {
        match name.as_str() {
            "prefix" => {
                watch.interval = Interval::prefix(value.into());
                intervals += 1;
            }
            "revision" => watch.start = Revision(number(&name, &value, 0, i64::MAX)?),
            "prev_kv" => watch.prev_kv = flag(&name, &value)?,
            _ => return Err(unknown_parameter(&name, "prefix, revision, prev_kv")),
        }
    }
    if let Some(last) = head.headers.get("last-event-id") {
        watch.start = Revision(number("Last-Event-ID", last.as_bytes(), 0, i64::MAX - 1)? + 1);
    }
    if intervals != 1 {
        return Err(Problem::bad(
            "a watch needs exactly one key or one prefix",
            "Send GET /watch/NAME or GET /watch?prefix=TEXT; an empty prefix watches every key.",
        ));
    }
    Ok(watch)
}

fn compacted(first: Revision) -> String {
    format!(
        "the history is compacted and starts at revision {first}: list the keys again, and watch \
         from the revision after that list"
    )
}

fn show(response: &WatchResponse, start: Revision) -> Result<String, Status> {
    let events = match &response.news {
        WatchPayload::Events { events, .. } => events,
        WatchPayload::Created if start.0 > 0 => return Ok(format!("id: {}\n\n", start.0 - 1)),
        WatchPayload::Created | WatchPayload::Progress => {
            return Ok(format!("id: {}\n\n", response.revision));
        }
        WatchPayload::Rejected(reason) => return Err(Status::new(Code::Aborted, reason.clone())),
        WatchPayload::Canceled => {
            return Err(Status::new(Code::Cancelled, "the watch was canceled"));
        }
        WatchPayload::Compacted(first) => {
            return Err(Status::new(Code::OutOfRange, compacted(*first)));
        }
    };
    let revisions = events.chunk_by(|a, b| a.event.kv.mod_revision == b.event.kv.mod_revision);
    let messages = revisions.map(|events| {
        let shown = events.iter().map(|shared| shared.event.clone());
        message(events[0].event.kv.mod_revision, shown)
    });
    Ok(messages.collect())
}

fn message(revision: Revision, events: impl Iterator<Item = Event>) -> String {
    let data = json!({"revision": revision.0, "events": array(events)});
    format!("id: {revision}\ndata: {data}\n\n")
}

fn array(events: impl Iterator<Item = Event>) -> Value {
    let shown = events.map(|event| {
        let kind = if event.is_deletion() { "delete" } else { "put" };
        let mut shown = json!({"type": kind, "kv": KeyValueJson::from(event.kv)});
        if let Some(before) = event.prev_kv {
            shown["prev_kv"] = json!(KeyValueJson::from(before));
        }
        shown
    });
    shown.collect()
}

/// Streams the server-sent event for one large revision in chunks.
fn in_pieces(client: &Client, outline: &WatchResponse, lists: Lists) -> Result<Pieces, Status> {
    let revision = lists.lists[0].revision().unwrap_or_default();
    let text = message(revision, outline.events().iter().map(|it| it.event.clone()));
    pieces::json(client, text.into(), lists, |piece| match piece {
        Piece::Events(events) => Ok(array(events.into_iter()).to_string().into()),
        Piece::Pairs(_) => unreachable!("a watch has only events"),
    })
}

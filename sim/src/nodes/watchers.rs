//! Simulated watch clients.
//!
//! Each client runs a few watchers on one stream. It stays on one member for a few seconds, and
//! then resumes from the same revisions on the next. Clients sometimes read slowly, and they
//! request progress notifications. A stream ends as the server would end it.

use super::clients::{answer, entry, interval};
use super::guarantees::{Change, Heard, Watched};
use super::history::Request;
use super::machine::Machine;
use super::permissions::caller;
use super::tenants::stored;
use super::world::{POLL_MS, Stage, World, sleep_ms};
use crate::mixture::one_of;
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_base::env::{Clock, Rng, within};
use quorate_kv::{Event, Revision};
use quorate_node::client::Terms;
use quorate_node::sim::{Piece, Watch, WatchPayload, WatchResponse, errors};
use quorate_raft::mark;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

pub fn run(world: &World, tape: &mut Tape) {
    let mut watchers = vec![Watched::default(); tape.between(1, 3) as usize];
    while world.stage() != Stage::Quiet {
        sleep_ms(tape.between(1, 500));
        let newest = world.revisions.lock().len() as u64;
        for watched in &mut watchers {
            let resumed = watched.next_after(watched.heard.len());
            let any = tape.below(newest + 30).cast_signed();
            *watched = Watched {
                key: tape
                    .chance(400)
                    .then(|| format!("k{}", tape.below(world.options.keys))),
                start: one_of(tape, &[0, any, resumed, resumed, resumed]),
                prev_kv: tape.chance(500),
                no_put: tape.chance(100),
                no_delete: tape.chance(100),
                heard: Vec::new(),
            };
        }
        let machine = world.any_machine(tape);
        let ms = tape.below(7000);
        watchers = session(world, machine, None, watchers, ms, tape.next_u64());
    }
}

/// Checks that a watcher on a serving member reaches the last revision that the checker has copied.
pub fn catches_up(world: &World, machine: &Machine) -> Result<(), Violation> {
    let start = world.revisions.lock().len() as i64;
    let watchers = session(
        world,
        machine,
        None,
        vec![Watched {
            start,
            ..Watched::default()
        }],
        50,
        0,
    );
    ensure(
        watchers[0].next_after(watchers[0].heard.len()) > start,
        "watch-reliable",
        || {
            format!(
                "{} does not deliver revision {start} to a watcher: {watchers:?}",
                machine.name
            )
        },
    )
}

/// Runs watchers on one stream for `ms`, and returns them with their responses. Each response is
/// recorded immediately, because the process may be killed.
///
/// With a `tenant`, they watch in that keyspace, and are recorded with their stored keys.
pub fn session(
    world: &World,
    machine: &Machine,
    tenant: Option<&str>,
    watchers: Vec<Watched>,
    ms: u64,
    seed: u64,
) -> Vec<Watched> {
    let record = Arc::clone(&world.watched);
    let clock = Arc::clone(&machine.clock);
    let first = record.lock().len();
    let ours = first..first + watchers.len();
    record.lock().extend(watchers.clone());
    let prefix = tenant.map(|name| stored(name, "")).unwrap_or_default();
    let caller = tenant.map_or_else(|| machine.caller.lock().clone(), caller);
    machine.serve_for(Duration::from_millis(ms), move |service| async move {
        let client = service.client(caller);
        if !prefix.is_empty() {
            // A linearizable read ensures that the member knows the keyspace and enforces auth.
            answer(&client, Request::read_all(0, false)).await.ok()?;
        }
        let ended = client.call(Terms::default()).open_stream(true).ok()?;
        let stream = client.call(Terms::default()).watch().ok()?;
        let mut tape = Tape::new(seed);
        for watched in &watchers {
            stream
                .create(watch_of(watched, &prefix, &mut tape))
                .await
                .ok()?;
        }
        let listen = async {
            loop {
                let (responses, lists) = stream.next_in_pieces().await.ok()?;
                let mut large = None;
                for mut list in lists.lists {
                    while let Some(Piece::Events(events)) = list.next_piece().ok()? {
                        large.get_or_insert_with(Vec::new).extend(events);
                        clock.timer(Duration::from_millis(tape.below(3))).await;
                    }
                }
                for response in responses {
                    note(
                        &response,
                        large.as_deref(),
                        &prefix,
                        &mut record.lock()[first..][..watchers.len()],
                    )?;
                }
                if ms > 100 && tape.chance(100) {
                    clock.timer(Duration::from_millis(tape.below(2000))).await;
                }
                if tape.chance(200) && !watchers[0].is_quiet() {
                    stream.request_progress();
                }
            }
        };
        let end = async {
            let why = within(&*clock, Duration::from_millis(ms), polled(&*clock, ended)).await;
            stream.end(why.unwrap_or(errors::STOPPED));
            std::future::pending::<Option<()>>().await
        };
        tokio::select! {
            biased;
            never = end => never,
            ended = listen => ended,
        }
    });
    world.watched.lock()[ours].to_vec()
}

/// Polls a future at intervals. Tokio's `watch` channel wakes its receivers in a random order,
/// which would make the run differ each time.
async fn polled<T>(clock: &dyn Clock, future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        let task = &mut Context::from_waker(Waker::noop());
        if let Poll::Ready(result) = future.as_mut().poll(task) {
            return result;
        }
        clock.timer(Duration::from_millis(POLL_MS)).await;
    }
}

/// Returns the request for a watcher whose stored keys start with `prefix`.
fn watch_of(watched: &Watched, prefix: &str, tape: &mut Tape) -> Watch {
    let key = (watched.key.as_ref()).map(|key| key[prefix.len()..].to_owned());
    Watch {
        start: Revision(watched.start),
        prev_kv: watched.prev_kv,
        no_put: watched.no_put,
        no_delete: watched.no_delete,
        progress_notify: tape.chance(500) && !watched.is_quiet(),
        ..Watch::new(interval(key))
    }
}

/// Records a response for its watchers. Returns `None` if a watcher was rejected or canceled.
fn note(
    response: &WatchResponse,
    large: Option<&[Event]>,
    prefix: &str,
    watchers: &mut [Watched],
) -> Option<()> {
    let heard = match &response.news {
        WatchPayload::Created => Heard::Created(response.revision.0),
        WatchPayload::Progress => Heard::Progress(response.revision.0),
        WatchPayload::Compacted(first) => Heard::Compacted(first.0),
        WatchPayload::Events { events, .. } => Heard::Events(match large {
            Some(events) => events.iter().map(|it| change(it, prefix)).collect(),
            None => events.iter().map(|it| change(&it.event, prefix)).collect(),
        }),
        WatchPayload::Rejected(_) | WatchPayload::Canceled => return None,
    };
    for (id, watched) in (0..).zip(watchers) {
        let is_open = !matches!(watched.heard.last(), None | Some(Heard::Compacted(_)));
        if response.id == id || (response.id < 0 && is_open) {
            let is_late = matches!(heard, Heard::Compacted(_)) && watched.heard.len() > 1;
            mark!("watch: overtaken by a compaction", is_late);
            watched.heard.push(heard.clone());
            // Some clients resume after the header, so it is checked like a progress notification.
            let next = watched.next_after(watched.heard.len());
            if matches!(heard, Heard::Events(_)) && response.revision.0 >= next {
                watched.heard.push(Heard::Progress(response.revision.0));
            }
        }
    }
    Some(())
}

fn change(event: &Event, prefix: &str) -> Change {
    let (key, after) = entry(&event.kv);
    Change {
        revision: after.modified,
        key: format!("{prefix}{key}"),
        before: event.prev_kv.as_ref().map(|kv| entry(kv).1),
        after: (!event.is_deletion()).then_some(after),
    }
}

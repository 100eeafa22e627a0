//! Reads the history for one watcher that lags, within a limit of memory.

use super::hub::REPLAY_REVISIONS_MAX;
use super::types::{SharedEvent, Watch};
use quorate_kv::{self as kv, Cursor, Event, Events, Reader, Revision, Write};
use std::sync::Arc;

/// The maximum number of revisions that a replay scans before it yields to other clients.
const SCANNED_REVISIONS_MAX: usize = 20_000;

pub enum Replayed {
    /// The events of whole revisions, and the last revision that was scanned.
    Events(Vec<Arc<SharedEvent>>, Revision),
    /// The next revision with matching events is too large for the memory limit on its own.
    Large(LargeRevision),
}

pub struct LargeRevision {
    pub revision: Revision,
    pub events: Events,
    /// The number of events in this revision that the watcher wants.
    pub count: usize,
    pub bytes: usize,
}

/// Reads a watcher's events from revision `from` up to at most `to`, while they fit into
/// `bytes_max`. The size of events that are read but filtered out is added to `skipped_bytes`.
pub fn read(
    reader: &Reader,
    watch: &Watch,
    from: Revision,
    to: Revision,
    bytes_max: usize,
    skipped_bytes: &mut usize,
) -> Result<Replayed, kv::Error> {
    let mut cursor = reader.cursor(from)?;
    let to = cursor.narrow(&watch.interval, to, REPLAY_REVISIONS_MAX as usize);

    let mut events = Vec::new();
    let mut bytes = 0;
    let mut revisions = 0;
    let mut first_unread = None;
    for _ in 0..SCANNED_REVISIONS_MAX {
        let before = cursor.revision();
        if revisions == REPLAY_REVISIONS_MAX || !cursor.advance(to) {
            break;
        }

        let (found, count, found_bytes) =
            wanted_events(&cursor, watch, bytes_max - bytes, skipped_bytes)?;
        if found_bytes > bytes_max - bytes {
            // If this is not the first revision, stop before it. The next read starts with it.
            if before >= from {
                first_unread = Some(cursor.revision());
                break;
            }
            return Ok(Replayed::Large(LargeRevision {
                revision: cursor.revision(),
                events: cursor.events(watch.interval.clone()),
                count,
                bytes: found_bytes,
            }));
        }

        bytes += found_bytes;
        revisions += i64::from(!found.is_empty());
        events.extend(found);
    }

    if watch.prev_kv {
        cursor.add_previous(&mut events)?;
    }

    let through = first_unread.map_or(cursor.revision(), |revision| Revision(revision.0 - 1));
    let events = events.into_iter().map(SharedEvent::new).collect();
    Ok(Replayed::Events(events, through))
}

/// Returns the watcher's events in the cursor's revision, their number, and their size with
/// previous values. The list is incomplete if the size exceeds `bytes_max`.
fn wanted_events(
    cursor: &Cursor,
    watch: &Watch,
    bytes_max: usize,
    skipped_bytes: &mut usize,
) -> Result<(Vec<Event>, usize, usize), kv::Error> {
    let mut events = Vec::new();
    let mut count = 0;
    let mut bytes = 0;
    let mut add = |event: Event| {
        if watch.wants(&event) {
            count += 1;
            bytes += event.bytes()
                + if watch.prev_kv {
                    cursor.previous_bytes(&event)
                } else {
                    0
                };
            if bytes <= bytes_max {
                events.push(event);
            }
        } else {
            *skipped_bytes += event.bytes();
        }
    };

    cursor.writes(|write| match write {
        Write::Key(event) => add(event),
        Write::Range(_) if watch.no_delete => {}
        Write::Range(range) => cursor.expand(&range, &watch.interval, &mut add),
    })?;
    Ok((events, count, bytes))
}

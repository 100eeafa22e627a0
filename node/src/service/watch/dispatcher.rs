//! The thread that reads each new revision once and delivers its events to the live watchers. It
//! runs while there are streams, and also drives their timers.
//!
//! If a revision is too expensive to deliver, the affected watchers fall behind and read it
//! themselves, within their connection's budget. `held` has the events that wait for a moment.

use super::groups::Match;
use super::held::HeldEvents;
use super::types::{EventList, SharedEvent};
use crate::service::call::Service;
use crate::service::errors::{self, Status};
use bytes::Bytes;
use quorate_base::env::threads::wait_for;
use quorate_kv::{self as kv, Cursor, Event, Interval, Reader, Revision, Write};
use std::collections::BTreeSet;
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

const TICK_MS: u64 = 50;
/// The maximum number of revisions that are dispatched before the streams are woken.
const BATCH_REVISIONS: usize = 64;
/// The dispatcher does not expand a range deletion with more keys. Its watchers replay it instead.
const DELETED_KEYS_MAX: u64 = 4096;
/// The memory limit for one revision's events. Their previous values have the same limit again.
const REVISION_BYTES_MAX: usize = 4 << 20;
const ALL_KEYS: Interval = Interval::From(Bytes::new());

pub struct Dispatcher {
    service: Arc<Service>,
    member_id: u64,
    /// `None` while a snapshot replaces the state.
    source: Option<(Arc<Reader>, Cursor)>,
    pub delivered: Revision,
    ticked_ms: u64,
    held: HeldEvents,
}

impl Dispatcher {
    pub fn new(service: &Arc<Service>, reader: Arc<Reader>) -> Self {
        let cursor = reader.cursor_at_end();
        let now_ms = service.now_ms();
        Self {
            service: Arc::clone(service),
            member_id: service.member().member_id,
            delivered: cursor.revision(),
            source: Some((reader, cursor)),
            ticked_ms: now_ms,
            held: HeldEvents::default(),
        }
    }

    /// Dispatches revisions until no stream is left, or this node is no longer the joined member
    /// that it was at the start.
    pub fn run(mut self) {
        loop {
            let serving = self.follow_state();
            let has_more = serving.is_ok() && self.dispatch_batch();
            if let Some((_, cursor)) = &mut self.source {
                self.held.deliver_due(&self.service, cursor);
            }

            if !self.finish_batch(&serving) {
                return;
            }

            // A new revision or a progress request ends the sleep early.
            if !has_more {
                let wait_us = self.held.wait_us(&self.service).unwrap_or(TICK_MS * 1000);
                let mut applied = pin!(self.service.handle.applied().notified());
                wait_for(&mut applied, Duration::from_micros(wait_us));
            }
        }
    }

    /// Switches to the member's current state if it was replaced. Fails if the member stopped
    /// serving.
    fn follow_state(&mut self) -> Result<(), Status> {
        let reader = self.service.handle.reader();
        let member = self.service.member();
        self.service.check_joined(&member)?;
        if member.member_id != self.member_id {
            return Err(errors::STOPPED);
        }

        // If the state was replaced, flush the held events first. Only the old cursor pins their
        // previous values.
        let is_current = |followed: &Arc<Reader>| {
            reader
                .as_ref()
                .is_some_and(|current| Arc::ptr_eq(current, followed))
        };
        if let Some((_, cursor)) = self.source.take_if(|(followed, _)| !is_current(followed)) {
            self.held.flush(&self.service, &cursor);
        }

        // Continue in the new state where the old one ended.
        if let (None, Some(reader)) = (&self.source, reader) {
            match reader.cursor(Revision(self.delivered.0 + 1)) {
                Ok(cursor) => self.source = Some((reader, cursor)),
                Err(_) => self.skip_to_end(reader),
            }
        }
        Ok(())
    }

    /// Skips to the latest revision, because the next one is compacted or unreadable. All watchers
    /// fall behind, and each gets the error from its own replay.
    fn skip_to_end(&mut self, reader: Arc<Reader>) {
        let cursor = reader.cursor_at_end();
        let mut hub = self.service.hub.lock();
        hub.fall_behind_in(&ALL_KEYS, Revision(self.delivered.0 + 1));
        self.delivered = cursor.revision();
        hub.position = Some(self.delivered);
        self.source = Some((reader, cursor));
    }

    /// Dispatches a batch of revisions. Returns whether more may be pending.
    fn dispatch_batch(&mut self) -> bool {
        let Some((reader, cursor)) = &mut self.source else {
            return false;
        };

        let mut outcome = Ok(true);
        for _ in 0..BATCH_REVISIONS {
            outcome = dispatch_next(&self.service, cursor, &mut self.held);
            if outcome != Ok(true) {
                break;
            }
            self.delivered = cursor.revision();
        }

        if outcome.is_err() {
            self.held.flush(&self.service, cursor);
            let reader = Arc::clone(reader);
            self.skip_to_end(reader);
        }
        outcome == Ok(true)
    }

    /// Reports progress and wakes the streams. Returns whether this thread is still needed. If
    /// `serving` is an error, it ends all streams with that error.
    fn finish_batch(&mut self, serving: &Result<(), Status>) -> bool {
        let service = &self.service;
        let now_ms = self.service.now_ms();
        let is_tick = now_ms >= self.ticked_ms + TICK_MS;

        service.with_hub(|hub| {
            if let Err(error) = serving {
                hub.fail(error);
                hub.position = None;
            } else if self.held.is_empty() {
                // Send progress only if no events are being delayed, so it cannot overtake them.
                hub.queued = self.delivered;
                hub.answer_progress(self.delivered, is_tick);
                if is_tick {
                    self.ticked_ms = now_ms;
                    hub.report_progress(self.delivered, now_ms, service.config.watch_progress_ms);
                    if hub.is_empty() {
                        hub.position = None;
                    }
                }
            }

            // Without a position this thread exits, and the next stream starts a new one.
            service.handle.set_watched(hub.position.is_some());
            hub.position.is_some()
        })
    }
}

/// The events of a revision, up to the limits within which they are cheap to dispatch.
#[derive(Default)]
struct Collected {
    events: Vec<Event>,
    bytes: usize,
    bytes_max: usize,
    /// A key range that covers all events that were left out because of the limits.
    omitted: Option<Interval>,
}

impl Collected {
    fn read(cursor: &Cursor, bytes_max: usize) -> Result<Self, kv::Error> {
        let mut collected = Self {
            bytes_max,
            ..Self::default()
        };
        cursor.writes(|write| match write {
            Write::Key(event) => collected.add(event),
            Write::Range(range) if range.keys > DELETED_KEYS_MAX || collected.is_full() => {
                collected.omit(&range.interval)
            }
            Write::Range(range) => cursor.expand(&range, &ALL_KEYS, |event| collected.add(event)),
        })?;
        Ok(collected)
    }

    fn is_full(&self) -> bool {
        self.bytes > self.bytes_max
    }

    fn add(&mut self, event: Event) {
        if self.is_full() {
            self.omit(&Interval::Key(event.kv.key));
        } else {
            self.bytes += event.bytes();
            self.events.push(event);
        }
    }

    /// Widens `omitted` to cover `interval`, and therefore also the keys between the two.
    fn omit(&mut self, interval: &Interval) {
        let before = self.omitted.as_ref().unwrap_or(interval);
        let start = before.start().min(interval.start()).clone();
        self.omitted = Some(match before.end().zip(interval.end()) {
            Some((one, other)) => Interval::Between {
                start,
                end: one.max(other),
            },
            None => Interval::From(start),
        });
    }
}

/// Dispatches the next revision, or returns false if there is none. No read holds the hub's lock.
fn dispatch_next(
    service: &Service,
    cursor: &mut Cursor,
    held: &mut HeldEvents,
) -> Result<bool, kv::Error> {
    if !cursor.advance(Revision(i64::MAX)) {
        return Ok(false);
    }

    let bytes_max = REVISION_BYTES_MAX.min(service.config.whole_bytes_max);
    let revision = cursor.revision();
    let mut collected = Collected::read(cursor, bytes_max)?;

    // This loop runs at most twice, because the second pass has no events left to match.
    let matches = loop {
        if collected.omitted.is_some() {
            // Deliver the held events of earlier revisions before the watchers start to replay.
            held.flush(service, cursor);
        }

        // Lock once for both calls, so that no watcher catches up in between and misses events.
        let mut hub = service.hub.lock();
        if let Some(omitted) = &collected.omitted {
            hub.fall_behind_in(omitted, revision);
        }
        if let Some(matches) = hub.matches(revision, &collected.events) {
            break matches;
        }
        drop(hub);

        // There are too many matches. Omit all events, so that their watchers replay them.
        for event in take(&mut collected.events) {
            collected.omit(&Interval::Key(event.kv.key));
        }
    };

    let mut variants = Variants::new(&collected.events);
    for found in matches {
        match variants.list(cursor, &found, bytes_max) {
            // A cold revision needs a previous value from the disk. The group's later revisions
            // wait for it, so that they stay in order.
            Some(list) if held.is_cold(found.group) || variants.is_cold(&found) => {
                held.await_previous(service, cursor, &found, &list, bytes_max);
            }
            Some(list) => held.hand_out(service, found.group, found.watchers, &list),
            // Only this group must replay, because earlier groups already have the revision.
            None => {
                held.flush(service, cursor);
                service.hub.lock().group_falls_behind(found.group, revision);
            }
        }
    }
    Ok(true)
}

/// Caches each event of a revision in two forms, without and with its previous value, on demand.
struct Variants<'a> {
    events: &'a [Event],
    shared: Vec<[Option<Arc<SharedEvent>>; 2]>,
    previous_bytes: usize,
    /// The positions of the events that lack their previous value, because it is not cached.
    cold: BTreeSet<usize>,
}

impl<'a> Variants<'a> {
    fn new(events: &'a [Event]) -> Self {
        Self {
            events,
            shared: Vec::new(),
            previous_bytes: 0,
            cold: BTreeSet::new(),
        }
    }

    /// Returns whether the group's list lacks a previous value.
    fn is_cold(&self, found: &Match) -> bool {
        found.prev_kv && found.events.iter().any(|at| self.cold.contains(at))
    }

    /// Returns a watcher group's events, or `None` if their previous values are too large.
    fn list(&mut self, cursor: &Cursor, found: &Match, bytes_max: usize) -> Option<EventList> {
        self.shared.resize_with(self.events.len(), Default::default);
        let mut list = Vec::with_capacity(found.events.len());

        for &at in &found.events {
            let variant = &mut self.shared[at][usize::from(found.prev_kv)];
            if variant.is_none() {
                let mut event = self.events[at].clone();
                if found.prev_kv {
                    self.previous_bytes += cursor.previous_bytes(&event);
                    if self.previous_bytes > bytes_max {
                        return None;
                    }
                    if !cursor.add_cached_previous(&mut event) {
                        self.cold.insert(at);
                    }
                }
                *variant = Some(SharedEvent::new(event));
            }
            list.extend(variant.clone());
        }
        Some(EventList::new(&list))
    }
}

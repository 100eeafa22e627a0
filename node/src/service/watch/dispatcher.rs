//! The thread that reads each new revision once and delivers its events to the live watchers. It
//! runs while there are streams, and also drives their timers.
//!
//! If a revision is too large, or a previous value is not cached, the affected watchers fall behind
//! and read it themselves, within their connection's budget. The events for a large group of
//! watchers are delayed briefly, so that several revisions share a response. Other groups are not
//! delayed.

use super::groups::Match;
use super::types::{EventList, SharedEvent};
use crate::service::call::Service;
use crate::service::errors::{self, Status};
use bytes::Bytes;
use quorate_base::env::threads::wait_for;
use quorate_kv::{self as kv, Cursor, Event, Interval, Reader, Revision, Write};
use std::collections::BTreeMap;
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
/// The memory limit for events that are delayed to batch them for large watcher groups.
const HELD_BYTES_MAX: usize = 64 << 10;
/// The pause after a delivery to a large watcher group, in µs per watcher, and its maximum.
const RESPONSE_US: u64 = 30;
const PAUSE_US_MAX: u64 = 10_000;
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

    pub fn run(mut self) {
        loop {
            let serves = self.follow_state();
            let has_more = serves.is_ok() && self.dispatch_batch();
            let now_us = self.service.clock.monotonic_ns() / 1000;
            if now_us >= self.held.due_us {
                self.held.deliver(&self.service);
            }
            if !self.finish_batch(&serves) {
                return;
            }
            if !has_more {
                let wait_us = match self.held.lists.is_empty() {
                    true => TICK_MS * 1000,
                    false => self.held.due_us.saturating_sub(now_us),
                };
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
        let is_served =
            |ours: &Arc<Reader>| reader.as_ref().is_some_and(|it| Arc::ptr_eq(it, ours));
        self.source.take_if(|(ours, _)| !is_served(ours));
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
        self.held.deliver(&self.service);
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
        cursor.release();
        if outcome.is_err() {
            let reader = Arc::clone(reader);
            self.skip_to_end(reader);
        }
        outcome == Ok(true)
    }

    /// Reports progress and wakes the streams. Returns whether this thread is still needed.
    fn finish_batch(&mut self, serves: &Result<(), Status>) -> bool {
        let service = &self.service;
        let now_ms = self.service.now_ms();
        let is_tick = now_ms >= self.ticked_ms + TICK_MS;
        service.with_hub(|hub| {
            if let Err(error) = serves {
                hub.fail(error);
                hub.position = None;
            } else if self.held.lists.is_empty() {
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
            service.handle.set_watched(hub.position.is_some());
            hub.position.is_some()
        })
    }
}

/// Events that are batched for large groups of watchers until the pause between deliveries ends.
#[derive(Default)]
struct HeldEvents {
    lists: BTreeMap<u64, Vec<Arc<SharedEvent>>>,
    bytes: usize,
    /// The size of the largest group in `lists`.
    crowd: usize,
    due_us: u64,
}

impl HeldEvents {
    fn deliver(&mut self, service: &Service) {
        if self.lists.is_empty() {
            return;
        }
        let Self { lists, crowd, .. } = take(self);
        let mut hub = service.hub.lock();
        for (group, events) in lists {
            hub.deliver(group, &EventList::new(&events));
        }
        let pause_us = (crowd as u64 * RESPONSE_US).min(PAUSE_US_MAX);
        self.due_us = service.clock.monotonic_ns() / 1000 + pause_us;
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
        let mut all = Self {
            bytes_max,
            ..Self::default()
        };
        cursor.writes(|write| match write {
            Write::Key(event) => all.add(event),
            Write::Range(range) if range.keys > DELETED_KEYS_MAX || all.is_full() => {
                all.omit(&range.interval)
            }
            Write::Range(range) => cursor.expand(&range, &ALL_KEYS, |event| all.add(event)),
        })?;
        Ok(all)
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
    let matches = loop {
        if collected.omitted.is_some() {
            // Deliver the held events of earlier revisions before the watchers start to replay.
            held.deliver(service);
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
        for event in take(&mut collected.events) {
            collected.omit(&Interval::Key(event.kv.key));
        }
    };
    let mut variants = Variants::new(&collected.events);
    for found in matches {
        match variants.list(cursor, &found, bytes_max) {
            Some(list) => hand_out(service, &found, &list, held),
            // Only this group must replay, because earlier groups already have the revision.
            None => {
                held.deliver(service);
                service.hub.lock().group_falls_behind(found.group, revision);
            }
        }
    }
    Ok(true)
}

fn hand_out(service: &Service, found: &Match, list: &EventList, held: &mut HeldEvents) {
    let is_held =
        found.watchers >= service.config.watch_crowd || held.lists.contains_key(&found.group);
    if !is_held {
        return service.hub.lock().deliver(found.group, list);
    }
    // Flush early, so that a batched response stays far below the clients' message size limit.
    if held.bytes + list.bytes > HELD_BYTES_MAX {
        held.deliver(service);
    }
    held.lists
        .entry(found.group)
        .or_default()
        .extend_from_slice(&list.events);
    held.bytes += list.bytes;
    held.crowd = held.crowd.max(found.watchers);
}

/// Caches each event of a revision in two forms, without and with its previous value, on demand.
struct Variants<'a> {
    events: &'a [Event],
    shared: Vec<[Option<Arc<SharedEvent>>; 2]>,
    previous_bytes: usize,
}

impl<'a> Variants<'a> {
    fn new(events: &'a [Event]) -> Self {
        Self {
            events,
            shared: Vec::new(),
            previous_bytes: 0,
        }
    }

    /// Returns a watcher group's events, or `None` if their previous values are too large or
    /// not cached.
    fn list(&mut self, cursor: &Cursor, found: &Match, bytes_max: usize) -> Option<EventList> {
        self.shared.resize_with(self.events.len(), Default::default);
        let mut list = Vec::with_capacity(found.events.len());
        for &at in &found.events {
            let variant = &mut self.shared[at][usize::from(found.prev_kv)];
            if variant.is_none() {
                let mut event = self.events[at].clone();
                if found.prev_kv {
                    self.previous_bytes += cursor.previous_bytes(&event);
                    if self.previous_bytes > bytes_max || !cursor.add_cached_previous(&mut event) {
                        return None;
                    }
                }
                *variant = Some(SharedEvent::new(event));
            }
            list.extend(variant.clone());
        }
        Some(EventList::new(&list))
    }
}

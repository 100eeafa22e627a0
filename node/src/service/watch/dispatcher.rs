//! The thread that reads each new revision once and hands its events to the live watchers. It runs
//! while there are streams, and keeps their time as well.
//!
//! Whatever it cannot do cheaply, it leaves to the watchers concerned: they fall behind. A crowd of
//! watchers is told at the pace at which clients can listen: what happens meanwhile shares the next
//! response.

use super::hub::Match;
use super::types::SharedEvent;
use crate::service::call::Service;
use crate::service::errors::{self, Status};
use bytes::Bytes;
use quorate_base::env::threads::{sleep, wait_for};
use quorate_kv::{self as kv, Cursor, Event, Interval, Reader, Revision, Write};
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

const TICK_MS: u64 = 50;
/// Revisions that are handed out before the streams are woken.
const BATCH_REVISIONS: usize = 64;
/// A larger deletion is not turned into events for everybody.
const DELETED_KEYS_MAX: u64 = 4096;
/// No further revision joins a response of this size.
const PARCEL_BYTES: usize = 64 << 10;
/// The pause after a crowd was told: for each of its watchers, and at most.
const RESPONSE_US: u64 = 30;
const PAUSE_US_MAX: u64 = 10_000;
const ALL_KEYS: Interval = Interval::From(Bytes::new());

pub struct Dispatcher {
    service: Arc<Service>,
    member_id: u64,
    /// `None` while a snapshot takes the place of the state.
    source: Option<(Arc<Reader>, Cursor)>,
    pub delivered: Revision,
    ticked_ms: u64,
}

impl Dispatcher {
    pub fn new(service: &Arc<Service>, reader: Arc<Reader>) -> Self {
        let (cursor, now_ms) = (reader.cursor_at_end(), service.now_ms());
        Self {
            service: Arc::clone(service),
            member_id: service.member().member_id,
            delivered: cursor.revision(),
            source: Some((reader, cursor)),
            ticked_ms: now_ms,
        }
    }

    pub fn run(mut self) {
        loop {
            let serves = self.follow_state();
            let mut batch = EventBatch::default();
            let has_more = serves.is_ok() && self.dispatch_batch(&mut batch);
            if !self.finish_batch(&serves) {
                return;
            }
            if !has_more {
                if batch.crowd > 0 {
                    let pause_us = (batch.crowd as u64 * RESPONSE_US).min(PAUSE_US_MAX);
                    sleep(Duration::from_micros(pause_us));
                }
                let mut applied = pin!(self.service.handle.applied().notified());
                wait_for(&mut applied, Duration::from_millis(TICK_MS));
            }
        }
    }

    /// Goes on in the state that the member has now, or says why it serves no more.
    fn follow_state(&mut self) -> Result<(), Status> {
        let (reader, member) = (self.service.handle.reader(), self.service.member());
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

    /// The next revision is compacted or cannot be read. Each watcher finds that out by itself.
    fn skip_to_end(&mut self, reader: Arc<Reader>) {
        let (cursor, mut hub) = (reader.cursor_at_end(), self.service.hub.lock());
        hub.fall_behind_in(&ALL_KEYS, Revision(self.delivered.0 + 1));
        self.delivered = cursor.revision();
        hub.position = Some(self.delivered);
        self.source = Some((reader, cursor));
    }

    /// Returns whether more revisions may wait.
    fn dispatch_batch(&mut self, batch: &mut EventBatch) -> bool {
        let Some((reader, cursor)) = &mut self.source else {
            return false;
        };
        let mut outcome = Ok(true);
        for _ in 0..BATCH_REVISIONS {
            outcome = batch.add_next(&self.service, cursor);
            if outcome != Ok(true) {
                break;
            }
            self.delivered = cursor.revision();
        }
        batch.deliver(&self.service);
        cursor.release();
        if outcome.is_err() {
            let reader = Arc::clone(reader);
            self.skip_to_end(reader);
        }
        outcome == Ok(true)
    }

    /// Reports progress and wakes the streams. Returns whether this thread is still needed.
    fn finish_batch(&mut self, serves: &Result<(), Status>) -> bool {
        let (service, now_ms) = (&self.service, self.service.now_ms());
        service.with_hub(|hub| {
            hub.answer_progress(self.delivered);
            if let Err(error) = serves {
                hub.fail(error);
                hub.position = None;
            } else if now_ms >= self.ticked_ms + TICK_MS {
                self.ticked_ms = now_ms;
                hub.report_progress(self.delivered, now_ms, service.config.watch_progress_ms);
                if hub.is_empty() {
                    hub.position = None;
                }
            }
            service.handle.set_watched(hub.position.is_some());
            hub.position.is_some()
        })
    }
}

/// An event without and with its previous value, as far as somebody wants it so.
type Variants = [Option<Arc<SharedEvent>>; 2];

/// Whole revisions that are handed out together, in one response for each watcher.
#[derive(Default)]
struct EventBatch {
    events: Vec<Variants>,
    matches: Vec<Match>,
    bytes: usize,
    /// The most watchers that an event has had, of those that had a crowd.
    crowd: usize,
}

impl EventBatch {
    /// Takes in the next revision; false when there is none. Nothing is read under the hub's lock.
    fn add_next(&mut self, service: &Service, cursor: &mut Cursor) -> Result<bool, kv::Error> {
        let Some(writes) = cursor.advance()? else {
            return Ok(false);
        };
        let (revision, mut events, mut large) = (cursor.revision(), Vec::new(), Vec::new());
        for write in writes {
            match write {
                Write::Key(event) => events.push(event),
                Write::Range(range) if range.keys > DELETED_KEYS_MAX => large.push(range.interval),
                Write::Range(range) => events.extend(cursor.expand(&range, &ALL_KEYS)),
            }
        }
        if !large.is_empty() {
            // Earlier revisions go before the replay.
            self.deliver(service);
        }
        // Under one lock: a watcher that became live in between would miss the deletion.
        let mut hub = service.hub.lock();
        for interval in &large {
            hub.fall_behind_in(interval, revision);
        }
        let matches = hub.matches(revision, &events);
        drop(hub);
        if matches.is_empty() {
            return Ok(true);
        }
        let (first, watchers) = (self.events.len(), matches.len() / events.len());
        self.events.extend(share(cursor, &events, &matches)?);
        let added = self.events[first..].iter().flatten().flatten();
        self.bytes += added.map(|it| it.event.bytes()).sum::<usize>();
        self.matches.extend(matches.into_iter().map(|it| Match {
            event: first + it.event,
            ..it
        }));
        let is_crowded = watchers >= service.config.watch_crowd;
        if is_crowded {
            self.crowd = self.crowd.max(watchers);
        }
        if !is_crowded || self.bytes >= PARCEL_BYTES {
            self.deliver(service);
        }
        Ok(true)
    }

    fn deliver(&mut self, service: &Service) {
        let (mut matches, shared) = (take(&mut self.matches), take(&mut self.events));
        self.bytes = 0;
        if matches.is_empty() {
            return;
        }
        matches.sort();
        let mut hub = service.hub.lock();
        let (mut last, mut events): (&[Match], Arc<[_]>) = (&[], Arc::default());
        let wanted = |it: &Match| (it.event, usize::from(it.prev_kv));
        for own in matches.chunk_by(|a, b| a.watcher == b.watcher) {
            // Watchers that want the same share the list as well.
            if !own.iter().map(wanted).eq(last.iter().map(wanted)) {
                let variants = own.iter().map(wanted);
                events = variants
                    .filter_map(|(event, at)| shared[event][at].clone())
                    .collect();
                last = own;
            }
            hub.deliver(own[0].watcher, Arc::clone(&events));
        }
    }
}

fn share(cursor: &Cursor, events: &[Event], matches: &[Match]) -> Result<Vec<Variants>, kv::Error> {
    let mut shared = vec![Variants::default(); events.len()];
    for wanted in matches {
        let variant = &mut shared[wanted.event][usize::from(wanted.prev_kv)];
        if variant.is_none() {
            let mut event = events[wanted.event].clone();
            if wanted.prev_kv {
                cursor.add_previous(&mut event)?;
            }
            *variant = Some(SharedEvent::new(event));
        }
    }
    Ok(shared)
}

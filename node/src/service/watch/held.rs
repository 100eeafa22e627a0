//! The events that the dispatcher has read, but not delivered yet. They delay only their own group.
//!
//! Events wait for two reasons. Those of a large group are collected briefly, so that several
//! revisions share a response. And a previous value that is not cached has to come from the disk.
//! No progress can be reported while any event waits.

use super::groups::Match;
use super::types::{EventList, SharedEvent};
use crate::service::call::Service;
use quorate_kv::{Cursor, Event};
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Arc;

/// The memory limit for the events that are collected for large groups.
const COLLECTED_BYTES_MAX: usize = 64 << 10;
/// The pause after a delivery to a large watcher group, in µs per watcher, and its maximum.
const RESPONSE_US: u64 = 30;
const PAUSE_US_MAX: u64 = 10_000;
/// How often the page cache is checked for a previous value.
const POLL_US: u64 = 250;
/// If some value has been missing throughout this time, the dispatcher waits for the disk.
const COLD_US_MAX: u64 = 50_000;

#[derive(Default)]
pub struct HeldEvents {
    collected: BTreeMap<u64, Vec<Arc<SharedEvent>>>,
    collected_bytes: usize,
    /// The size of the largest group in `collected`.
    largest_group: usize,
    collected_due_us: u64,
    /// The revisions of each group, from the first one that lacks a previous value. They follow
    /// the group's collected events.
    cold: BTreeMap<u64, VecDeque<ColdRevision>>,
    /// The bytes that were added since `cold` was last empty, and the time of that.
    cold_bytes: usize,
    cold_since_us: u64,
}

struct ColdRevision {
    watchers: usize,
    events: Vec<Event>,
}

fn now_us(service: &Service) -> u64 {
    service.clock.monotonic_ns() / 1000
}

impl HeldEvents {
    pub fn is_empty(&self) -> bool {
        self.collected.is_empty() && self.cold.is_empty()
    }

    pub fn is_cold(&self, group: u64) -> bool {
        self.cold.contains_key(&group)
    }

    /// Returns the time until [`Self::deliver_due`] must be called, if any event waits.
    pub fn wait_us(&self, service: &Service) -> Option<u64> {
        let pause_us = self.collected_due_us.saturating_sub(now_us(service));
        let pause_us = (!self.collected.is_empty()).then_some(pause_us);
        let poll_us = (!self.cold.is_empty()).then_some(POLL_US);
        pause_us.into_iter().chain(poll_us).min()
    }

    /// Delivers a revision's complete events, or collects them if their group is large.
    pub fn hand_out(&mut self, service: &Service, group: u64, watchers: usize, list: &EventList) {
        if watchers < service.config.watch_crowd && !self.collected.contains_key(&group) {
            return service.hub.lock().deliver(group, list);
        }

        // Deliver early, so that a response stays far below the clients' message size limit.
        if self.collected_bytes + list.bytes > COLLECTED_BYTES_MAX {
            self.deliver_collected(service);
        }
        let events = self.collected.entry(group).or_default();
        events.extend_from_slice(&list.events);
        self.collected_bytes += list.bytes;
        self.largest_group = self.largest_group.max(watchers);
    }

    /// Keeps a revision's events until they and all earlier ones have their previous values.
    pub fn await_previous(
        &mut self,
        service: &Service,
        cursor: &Cursor,
        found: &Match,
        list: &EventList,
        bytes_max: usize,
    ) {
        if self.cold.is_empty() {
            self.cold_bytes = 0;
            self.cold_since_us = now_us(service);
        }

        let events = Vec::from_iter(list.events.iter().map(|shared| shared.event.clone()));
        let previous_bytes = events.iter().map(|event| cursor.previous_bytes(event));
        self.cold_bytes += list.bytes + previous_bytes.sum::<usize>();

        let watchers = found.watchers;
        let revisions = self.cold.entry(found.group).or_default();
        revisions.push_back(ColdRevision { watchers, events });
        if self.cold_bytes > bytes_max {
            self.read_cold(service, cursor);
        }
    }

    /// Delivers what needs no more waiting, and releases the revisions that the cursor has read
    /// unless their previous values are still needed.
    pub fn deliver_due(&mut self, service: &Service, cursor: &mut Cursor) {
        self.hand_out_cached(service, cursor);
        if !self.cold.is_empty() {
            let is_late = now_us(service) >= self.cold_since_us + COLD_US_MAX;
            if is_late || service.hub.lock().is_asked_for_progress() {
                self.read_cold(service, cursor);
            }
        }

        if self.cold.is_empty() {
            cursor.release();
        }
        if now_us(service) >= self.collected_due_us {
            self.deliver_collected(service);
        }
    }

    /// Delivers everything. Call it before a watcher falls behind at a later revision.
    pub fn flush(&mut self, service: &Service, cursor: &Cursor) {
        self.read_cold(service, cursor);
        self.deliver_collected(service);
    }

    fn hand_out_cached(&mut self, service: &Service, cursor: &Cursor) {
        let is_complete = |revision: &mut ColdRevision| {
            let mut lacking = revision
                .events
                .iter_mut()
                .filter(|event| event.prev_kv.is_none());
            lacking.all(|event| cursor.add_cached_previous(event))
        };

        for (group, mut revisions) in take(&mut self.cold) {
            while let Some(revision) = revisions.pop_front_if(is_complete) {
                self.hand_out_revision(service, group, revision);
            }
            if !revisions.is_empty() {
                self.cold.insert(group, revisions);
            }
        }
    }

    /// Waits for the disk, which has been reading all of these values since they were missed.
    fn read_cold(&mut self, service: &Service, cursor: &Cursor) {
        for (group, revisions) in take(&mut self.cold) {
            // Wake the streams that already have events.
            service.with_hub(|_| ());

            for mut revision in revisions {
                if cursor.add_previous(&mut revision.events).is_err() {
                    // Each watcher gets the error from its own replay.
                    let first = revision.events[0].kv.mod_revision;
                    self.deliver_collected(service);
                    service.hub.lock().group_falls_behind(group, first);
                    break;
                }
                self.hand_out_revision(service, group, revision);
            }
        }
    }

    fn hand_out_revision(&mut self, service: &Service, group: u64, revision: ColdRevision) {
        let events = Vec::from_iter(revision.events.into_iter().map(SharedEvent::new));
        self.hand_out(service, group, revision.watchers, &EventList::new(&events));
    }

    fn deliver_collected(&mut self, service: &Service) {
        if self.collected.is_empty() {
            return;
        }

        let mut hub = service.hub.lock();
        for (group, events) in take(&mut self.collected) {
            hub.deliver(group, &EventList::new(&events));
        }

        let pause_us = (take(&mut self.largest_group) as u64 * RESPONSE_US).min(PAUSE_US_MAX);
        self.collected_bytes = 0;
        self.collected_due_us = now_us(service) + pause_us;
    }
}

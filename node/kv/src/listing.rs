//! Incremental reads at a pinned revision: a range's key-value pairs, and a revision's events.
//!
//! A list holds only its position. A clone continues from the same position, so a caller can
//! measure a list before it sends it.

use super::error::Error;
use super::events::{Cursor, Event, Write};
use super::range::{self, Found, Plan};
use super::state::{ResponsePin, Shared};
use super::types::{Interval, KeyValue, RangeResult, Revision, SortTarget};
use super::unread::Read;
use super::walk::{Direction, Walk};
use super::weigh::pair_bytes;
use bytes::Bytes;
use quorate_storage::revision_log::Pin;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The pairs of a range that have not been returned yet.
#[derive(Clone)]
pub struct Pairs {
    pin: Arc<ResponsePin>,
    /// The range request. Unless `keys` is set, its start advances as pairs are returned.
    read: Read,
    /// All keys of the result, if sorting required selecting them in advance.
    keys: Option<Arc<Vec<Bytes>>>,
    /// The number of pairs that remain.
    left: usize,
}

impl Pairs {
    /// Returns the result of a range without its pairs, and a list of the pairs if there are any.
    pub(super) fn begin(
        shared: &Shared,
        log: &Pin,
        pin: &Arc<ResponsePin>,
        read: Read,
    ) -> Result<(RangeResult, Option<Self>), Error> {
        let Read { request, view, .. } = &read;
        let plan = Plan::of(&read.request);
        if request.count_only {
            return Ok((range::run(shared, log, &read)?, None));
        }
        let (count, matched, keys) = if plan.selects_in_advance() {
            let selected = range::select(shared, log, &read, &plan)?;
            let mut keys = Vec::from_iter(selected.found.into_iter().map(|found| found.key));
            keys.shrink_to_fit();
            (selected.count, selected.matched, Some(Arc::new(keys)))
        } else {
            let count = range::count(shared, &read);
            let mut matched = 0;
            let mut last = None;
            Walk::new(&request.interval, *view, plan.direction).run(shared, |key, version| {
                matched += usize::from(range::passes(request, version, &read.origins));
                if plan.limit == Some(matched) {
                    last = Some((key.to_vec(), count.saturating_sub(matched as u64)));
                }
                stop_if(plan.limit.is_some_and(|limit| matched > limit))
            });
            if let Some((last, rest)) = last {
                range::remember_rest(shared, &read, &plan, &last, rest);
            }
            (count, matched, None)
        };
        let left = plan.limit.map_or(matched, |limit| limit.min(matched));
        let result = RangeResult {
            count: count.cast_signed(),
            more: matched > left,
            ..RangeResult::default()
        };
        let pin = Arc::clone(pin);
        Ok((
            result,
            (left > 0).then_some(Self {
                pin,
                read,
                keys,
                left,
            }),
        ))
    }

    /// Reads the next pairs, until they take `bytes_max` of memory. It returns none at the end.
    pub fn next(&mut self, bytes_max: usize) -> Result<Vec<KeyValue>, Error> {
        if self.left == 0 {
            return Ok(Vec::new());
        }
        Arc::clone(&self.pin).read(|shared, log| {
            let mut found = self.find(shared, bytes_max as u64);
            let request = &self.read.request;
            if !request.keys_only || request.sort_target == SortTarget::Value {
                range::load_all(log, &mut found)?;
            }
            let pairs = found
                .into_iter()
                .map(|found| found.into_kv(!request.keys_only));
            Ok(pairs.collect())
        })
    }

    fn find(&mut self, shared: &Shared, bytes_max: u64) -> Vec<Found> {
        let Read { request, view, .. } = &self.read;
        let left = self.left;
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut add = |key: Bytes, version| {
            bytes += pair_bytes(request, &key, &version);
            found.push(Found::new(key, version));
            stop_if(bytes >= bytes_max || found.len() == left)
        };
        let direction = Plan::of(request).direction;
        if let Some(keys) = &self.keys {
            let _ = keys[keys.len() - left..].iter().try_for_each(|key| {
                let version = shared
                    .state
                    .read()
                    .index
                    .get(key)
                    .and_then(|entry| view.of(entry).copied());
                add(
                    key.clone(),
                    version.expect("the pin keeps every selected version"),
                )
            });
        } else {
            Walk::new(&request.interval, *view, direction).run(shared, |key, version| {
                match range::passes(request, version, &self.read.origins) {
                    true => add(Bytes::copy_from_slice(key), *version),
                    false => ControlFlow::Continue(()),
                }
            });
        }
        let last = &found
            .last()
            .expect("the pin keeps every counted version")
            .key;
        self.left -= found.len();
        let interval = &mut self.read.request.interval;
        *interval = match direction {
            Direction::Forward => after(interval, last),
            Direction::Backward => Interval::Between {
                start: interval.start().clone(),
                end: last.clone(),
            },
        };
        found
    }
}

/// The events of one revision that have not been returned yet.
#[derive(Clone)]
pub struct Events {
    pin: Arc<ResponsePin>,
    revision: i64,
    wanted: Interval,
    /// The sub-revision of the next write to read.
    sub: u32,
    /// If the write at `sub` deletes a range, the last of its keys that was returned.
    last_key: Option<Bytes>,
}

impl Events {
    pub(super) fn new(pin: ResponsePin, revision: i64, wanted: Interval) -> Self {
        let pin = Arc::new(pin);
        Self {
            pin,
            revision,
            wanted,
            sub: 0,
            last_key: None,
        }
    }

    /// Returns the revision of these events.
    pub fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    /// Reads the next events that pass `wants`, until they take `bytes_max` of memory. It returns
    /// none at the end.
    pub fn next(
        &mut self,
        bytes_max: usize,
        prev_kv: bool,
        wants: &dyn Fn(&Event) -> bool,
    ) -> Result<Vec<Event>, Error> {
        let pin = Arc::clone(&self.pin);
        pin.read(|shared, _| {
            let cursor = Cursor::pinned(shared, self.revision, pin.revision);
            let mut events = Vec::new();
            let mut bytes = 0;
            let mut add = |event: Event| {
                if wants(&event) {
                    bytes += event.bytes()
                        + if prev_kv {
                            cursor.previous_bytes(&event)
                        } else {
                            0
                        };
                    events.push(event);
                }
                stop_if(bytes >= bytes_max.max(1))
            };
            cursor.writes_from(self.sub, |sub, write| {
                self.sub = sub;
                let flow = match write {
                    Write::Key(event) => add(event),
                    Write::Range(deletion) => {
                        let rest = self.last_key.take().map(|key| after(&self.wanted, &key));
                        let rest = rest.as_ref().unwrap_or(&self.wanted);
                        cursor.expand_until(&deletion, rest, |event| {
                            self.last_key = Some(event.kv.key.clone());
                            add(event)
                        })?;
                        self.last_key = None;
                        ControlFlow::Continue(())
                    }
                };
                self.sub += 1;
                flow
            })?;
            if prev_kv {
                cursor.add_previous(&mut events)?;
            }
            Ok(events)
        })
    }
}

/// Returns the part of `interval` that follows `key`.
fn after(interval: &Interval, key: &[u8]) -> Interval {
    let start = [key, &[0]].concat().into();
    match interval.end() {
        Some(end) => Interval::Between { start, end },
        None => Interval::From(start),
    }
}

fn stop_if(is_done: bool) -> ControlFlow<()> {
    if is_done {
        ControlFlow::Break(())
    } else {
        ControlFlow::Continue(())
    }
}

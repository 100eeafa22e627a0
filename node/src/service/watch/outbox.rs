//! The ordered queue of responses that a stream has yet to send. Its memory is bounded.
//!
//! Must not know: which events a watcher wants.

use super::types::{WatchPayload, WatchResponse};
use crate::service::budget::{Held, SMALL_BYTES};
use crate::service::errors::{self, Status};
use quorate_kv::Revision;
use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;

/// The maximum bytes of queued events per stream, including those shared with other streams. Beyond
/// it, its watchers fall behind and use no more memory.
const EVENT_BYTES_MAX: usize = 4 << 20;
const RESPONSE_BYTES: usize = size_of::<WatchResponse>();
/// The size at which a batch of responses ends.
const BATCH_BYTES: usize = 256 << 10;
/// An emptied queue keeps the capacity for its last batch, up to this many items.
const USUAL_ITEMS_MAX: usize = 128;

/// A placeholder for events that are read from the history when it reaches the front of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replay {
    pub watcher: u64,
    pub from: Revision,
    /// The last revision to replay, after which live events follow. `None` while the watcher is
    /// behind.
    pub to: Option<Revision>,
}

pub enum Item {
    /// A response without events, such as a confirmation. It cannot be replayed from the history.
    Notice(WatchResponse),
    /// A response with events, and their size. It is dropped if its watcher has ended.
    Events {
        watcher: u64,
        response: WatchResponse,
        bytes: usize,
    },
    Replay(Replay),
}

/// The result of [`Outbox::take`]: responses to send, or the memory to wait for.
pub enum Taken {
    Responses(Vec<WatchResponse>),
    /// The first response needs this many bytes of the connection's budget.
    NeedsRoom(usize),
}

pub struct Outbox {
    pub items: VecDeque<Item>,
    notices: Held,
    events: Held,
    /// Why the stream has ended.
    pub error: Option<Status>,
    /// The responses that precede the error. No item is sent any more.
    pub last: Vec<WatchResponse>,
    pub waker: Option<Waker>,
}

impl Outbox {
    pub fn new(notices: Held, events: Held) -> Self {
        Self {
            items: VecDeque::new(),
            notices,
            events,
            error: None,
            last: Vec::new(),
            waker: None,
        }
    }

    /// Queues a response with `bytes` of events, if it fits. Returns whether it did.
    pub fn offer(&mut self, watcher: u64, response: WatchResponse, bytes: usize) -> bool {
        let added = bytes_beside(&response, bytes, self.items.back());
        let has_room = self.events.bytes() < EVENT_BYTES_MAX && self.events.grow(added);
        if has_room {
            self.items.push_back(Item::Events {
                watcher,
                response,
                bytes,
            });
        }
        has_room
    }

    /// Queues a response that cannot be recreated later. If it does not fit, the stream fails.
    pub fn push(&mut self, response: WatchResponse) {
        if self.notices.grow(RESPONSE_BYTES) {
            self.items.push_back(Item::Notice(response));
        } else {
            self.error = Some(errors::TOO_MANY_REQUESTS);
        }
    }

    /// Removes a batch of the responses before the first replay, as far as their size `fits`.
    pub fn take(&mut self, exists: impl Fn(u64) -> bool, fits: impl Fn(usize) -> bool) -> Taken {
        if self.items.is_empty() {
            return Taken::Responses(Vec::new());
        }

        let usual_items = self.items.len().clamp(16, USUAL_ITEMS_MAX);
        let mut responses = Vec::with_capacity(usual_items.min(self.items.len()));
        let mut batch_bytes = 0;
        let mut notice_bytes = 0;
        let mut event_bytes = 0;
        let mut needed_bytes = None;

        while batch_bytes < BATCH_BYTES
            && let Some(front) = self.items.front()
        {
            // The items of a watcher that has ended count as 0 bytes, and are discarded below.
            let bytes = match front {
                Item::Replay(replay) if exists(replay.watcher) => break,
                Item::Events { watcher, bytes, .. } if exists(*watcher) => RESPONSE_BYTES + bytes,
                Item::Notice(_) => RESPONSE_BYTES,
                Item::Replay(_) | Item::Events { .. } => 0,
            };
            batch_bytes += bytes;
            if batch_bytes > SMALL_BYTES && !fits(batch_bytes) {
                needed_bytes = Some(batch_bytes);
                break;
            }

            match self.items.pop_front() {
                Some(Item::Notice(response)) => {
                    notice_bytes += RESPONSE_BYTES;
                    responses.push(response);
                }
                Some(Item::Events {
                    response,
                    bytes: size,
                    ..
                }) => {
                    // Shared events stay charged until the last adjacent response is removed.
                    event_bytes += bytes_beside(&response, size, self.items.front());
                    responses.extend((bytes > 0).then_some(response));
                }
                Some(Item::Replay(_)) | None => {}
            }
        }

        self.notices.shrink(notice_bytes);
        self.events.shrink(event_bytes);
        if self.items.is_empty() {
            self.items.shrink_to(usual_items.next_power_of_two());
        }

        match needed_bytes {
            Some(bytes) if responses.is_empty() => Taken::NeedsRoom(bytes),
            _ => Taken::Responses(responses),
        }
    }

    /// Returns the first revision that is still queued, for each watcher that has one.
    pub fn first_unsent(&self) -> BTreeMap<u64, Revision> {
        // Iterate backward, so that a watcher's earliest item overwrites its later ones.
        let unsent = self.items.iter().rev().filter_map(|item| match item {
            Item::Events {
                watcher, response, ..
            } => Some((*watcher, response.events().first()?.event.kv.mod_revision)),
            Item::Replay(replay) => Some((replay.watcher, replay.from)),
            Item::Notice(_) => None,
        });
        unsent.collect()
    }

    /// Ends the stream with its queued notices, then `progress`, and then `error`.
    pub fn end(&mut self, progress: Vec<WatchResponse>, error: Status) {
        let notices = self.items.drain(..).filter_map(|item| match item {
            Item::Notice(response) => Some(response),
            Item::Events { .. } | Item::Replay(_) => None,
        });
        // A queued progress notification can cover events that are dropped here.
        let notices = notices.filter(|notice| !matches!(notice.news, WatchPayload::Progress));

        self.last = notices.chain(progress).collect();
        self.error = Some(error);
    }

    pub fn pending_events(&self) -> usize {
        let events = self.items.iter().map(|item| match item {
            Item::Events { response, .. } => response.events().len(),
            Item::Notice(_) | Item::Replay(_) => 0,
        });
        events.sum()
    }
}

/// Returns a queued response's memory cost. Events that it shares with `neighbor` are not counted.
fn bytes_beside(response: &WatchResponse, bytes: usize, neighbor: Option<&Item>) -> usize {
    match neighbor {
        Some(Item::Events {
            response: other, ..
        }) if std::ptr::eq(other.events(), response.events()) => RESPONSE_BYTES,
        _ => RESPONSE_BYTES + bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::budget::{Budget, Share};
    use crate::service::watch::types::SharedEvent;
    use quorate_kv::{Event, KeyValue};
    use std::sync::Arc;

    #[test]
    fn ended_stream_sends_no_progress_that_was_queued_after_unsent_events() {
        let share = Share::for_test(&Budget::for_test(usize::MAX));
        let mut outbox = Outbox::new(share.nothing(), share.nothing());
        let notice = |revision, news| WatchResponse {
            id: 0,
            revision: Revision(revision),
            news,
        };
        outbox.push(notice(9, WatchPayload::Created));
        outbox.items.push_back(Item::Replay(Replay {
            watcher: 1,
            from: Revision(5),
            to: Some(Revision(9)),
        }));
        outbox.push(notice(9, WatchPayload::Progress));
        assert_eq!(outbox.first_unsent(), [(1, Revision(5))].into());

        outbox.end(vec![notice(4, WatchPayload::Progress)], errors::STOPPED);
        let revisions = Vec::from_iter(outbox.last.iter().map(|it| it.revision.0));
        assert_eq!(revisions, [9, 4]);
    }

    #[test]
    fn memory_of_an_event_shared_by_watchers_is_counted_once_until_sent() {
        let budget = Budget::for_test(usize::MAX);
        let share = Share::for_test(&budget);
        let mut outbox = Outbox::new(share.nothing(), share.nothing());
        let kv = KeyValue {
            value: vec![0; 1 << 20].into(),
            ..KeyValue::default()
        };
        let response = WatchResponse {
            id: 0,
            revision: Revision(2),
            news: WatchPayload::Events {
                events: Arc::new([SharedEvent::new(Event { kv, prev_kv: None })]),
                fragment: false,
            },
        };
        assert!((1..=10).all(|watcher| outbox.offer(watcher, response.clone(), 1 << 20)));
        let small = |bytes| bytes < 1 << 20;
        assert!(matches!(outbox.take(|_| true, small), Taken::NeedsRoom(_)));
        for _ in 1..=10 {
            assert_eq!(budget.held() >> 20, 1);
            let taken = outbox.take(|_| true, |_| true);
            assert!(matches!(taken, Taken::Responses(it) if it.len() == 1));
        }
        assert_eq!(budget.held(), 0);
    }
}

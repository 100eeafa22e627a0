//! What a stream is to send, in order, and in bounded memory.
//!
//! Must not know: what a watcher wants.

use super::types::WatchResponse;
use crate::service::budget::Held;
use crate::service::errors::{self, Status};
use quorate_kv::Revision;
use std::collections::VecDeque;
use std::task::Waker;

/// Events that may wait for one stream, as if it shared none with other streams. Its watchers then
/// fall behind, and cost nothing more.
const EVENT_BYTES_MAX: usize = 4 << 20;
/// Responses that are handed out at once.
const BATCH_BYTES: usize = 256 << 10;
/// Room for as many responses as came last is kept, up to this.
const USUAL_ITEMS_MAX: usize = 128;

/// Stands for events that are read from the history when their turn has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replay {
    pub watcher: u64,
    pub from: Revision,
    /// `None` while the watcher is behind. Else live events follow this revision.
    pub to: Option<Revision>,
}

pub enum Item {
    /// With the watcher whose end makes it void, or 0.
    Response(u64, WatchResponse),
    Replay(Replay),
}

pub struct Outbox {
    pub items: VecDeque<Item>,
    held: Held,
    /// Why the stream has ended.
    pub error: Option<Status>,
    pub waker: Option<Waker>,
}

impl Outbox {
    pub fn new(held: Held) -> Self {
        Self {
            items: VecDeque::new(),
            held,
            error: None,
            waker: None,
        }
    }

    /// Takes events if there is room for them.
    pub fn offer(&mut self, watcher: u64, response: WatchResponse) -> bool {
        let bytes = bytes_beside(&response, self.items.back());
        let has_room = self.held.bytes() < EVENT_BYTES_MAX && self.held.grow(bytes);
        if has_room {
            self.items.push_back(Item::Response(watcher, response));
        }
        has_room
    }

    /// Takes a response that cannot be made again later. Without room the stream ends.
    pub fn push(&mut self, response: WatchResponse) {
        if self.held.grow(response.bytes()) {
            self.items.push_back(Item::Response(0, response));
        } else {
            self.error = Some(errors::TOO_MANY_REQUESTS);
        }
    }

    /// Some of the responses before the first replay.
    pub fn take(&mut self, exists: impl Fn(u64) -> bool) -> Vec<WatchResponse> {
        if self.items.is_empty() {
            return Vec::new();
        }
        let usual = self.items.len().clamp(16, USUAL_ITEMS_MAX);
        let (mut responses, mut bytes) = (Vec::with_capacity(usual.min(self.items.len())), 0);
        let mut freed_bytes = 0;
        let is_ready = |item: &mut Item| !matches!(item, Item::Replay(it) if exists(it.watcher));
        while (bytes < BATCH_BYTES || responses.is_empty())
            && let Some(item) = self.items.pop_front_if(is_ready)
        {
            if let Item::Response(watcher, response) = item {
                bytes += response.bytes();
                freed_bytes += bytes_beside(&response, self.items.front());
                responses.extend((watcher == 0 || exists(watcher)).then_some(response));
            }
        }
        self.held.shrink(freed_bytes);
        if self.items.is_empty() {
            self.items.shrink_to(usual.next_power_of_two());
        }
        responses
    }

    pub fn pending_events(&self) -> usize {
        let events = self.items.iter().map(|item| match item {
            Item::Response(_, response) => response.events().len(),
            Item::Replay(_) => 0,
        });
        events.sum()
    }
}

/// Events that neighbours share are counted once: from the first who comes to the last who goes.
fn bytes_beside(response: &WatchResponse, neighbour: Option<&Item>) -> usize {
    match neighbour {
        Some(Item::Response(_, other)) if std::ptr::eq(other.events(), response.events()) => {
            size_of::<WatchResponse>()
        }
        _ => response.bytes(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::budget::{Budget, Share};
    use crate::service::watch::types::{SharedEvent, WatchPayload};
    use quorate_base::env::real::SystemClock;
    use quorate_kv::{Event, KeyValue};
    use std::sync::Arc;

    #[test]
    fn an_event_for_many_watchers_takes_its_room_once_until_the_last_has_it() {
        let budget = Budget::new(usize::MAX, Arc::new(SystemClock::new()));
        let mut outbox = Outbox::new(Share::new(&budget).nothing());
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
        assert!((1..=10).all(|watcher| outbox.offer(watcher, response.clone())));
        for _ in 1..=10 {
            assert_eq!(budget.held() >> 20, 1);
            assert_eq!(outbox.take(|_| true).len(), 1);
        }
        assert_eq!(budget.held(), 0);
    }
}

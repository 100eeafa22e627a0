//! A watch that starts with the existing keys, and starts over if it falls too far behind.

use crate::service::{
    Client, Code, Status, Terms, Watch, WatchPayload, WatchResponse, WatchStream,
};
use quorate_kv::{Event, Interval, KeyValue, RangeRequest, Revision};
use std::collections::VecDeque;

/// What a [`Watcher`] says. Whoever applies each to a map has a copy of the keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// All keys there are: forget any others. It comes first, and again when a compaction has taken
    /// changes that were not seen yet.
    All(Vec<KeyValue>),
    /// What has happened since the last update: whole revisions, oldest first.
    Changes(Vec<Event>),
}

/// Follows keys through changes of leader and compactions. It is silent while its member is cut
/// off, and costs bounded memory while nobody asks it.
pub struct Watcher {
    client: Client,
    interval: Interval,
    /// The first revision that was not told; `None` when [`Update::All`] is due.
    next: Option<Revision>,
    stream: Option<WatchStream>,
    unread: VecDeque<WatchResponse>,
}

impl Watcher {
    pub(super) fn new(client: Client, interval: Interval) -> Self {
        Self {
            client,
            interval,
            next: None,
            stream: None,
            unread: VecDeque::new(),
        }
    }

    /// Waits for the next update. Nothing is lost when the wait is given up, or fails: ask again.
    pub async fn next(&mut self) -> Result<Update, Status> {
        let call = self.client.call(Terms::default());
        loop {
            let Some(start) = self.next else {
                let all = call
                    .range(RangeRequest::new(self.interval.clone()), |all, _| all)
                    .await?;
                self.next = Some(Revision(all.revision.0 + 1));
                return Ok(Update::All(all.kvs));
            };
            let Some(stream) = &self.stream else {
                let watch = Watch {
                    start,
                    ..Watch::new(self.interval.clone())
                };
                self.stream = Some(call.watch_one(watch).await?);
                continue;
            };
            let Some(response) = self.unread.pop_front() else {
                self.unread = stream
                    .next()
                    .await
                    .inspect_err(|_| self.stream = None)?
                    .into();
                continue;
            };
            match response.news {
                WatchPayload::Created | WatchPayload::Progress => {}
                WatchPayload::Compacted(_) | WatchPayload::Canceled => {
                    (self.next, self.stream) = (None, None)
                }
                WatchPayload::Rejected(why) => {
                    self.stream = None;
                    return Err(Status::new(Code::ResourceExhausted, why));
                }
                WatchPayload::Events { events, .. } => {
                    self.next = events
                        .last()
                        .map(|it| Revision(it.event.kv.mod_revision.0 + 1));
                    return Ok(Update::Changes(
                        events.iter().map(|it| it.event.clone()).collect(),
                    ));
                }
            }
        }
    }
}

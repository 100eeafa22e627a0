//! A watch that starts with the existing keys, and starts over if it falls too far behind.

use crate::service::{
    Client, Code, Status, Terms, Watch, WatchPayload, WatchResponse, WatchStream,
};
use quorate_kv::{Event, Interval, KeyValue, RangeRequest, Revision};
use std::collections::VecDeque;

/// An update from a [`Watcher`]. Applying each one to a map keeps a copy of the watched keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// All current keys, which replace any earlier ones. This is the first update. It is sent again
    /// if a compaction has removed changes that were not delivered yet.
    All(Vec<KeyValue>),
    /// The changes since the last update, as complete revisions, oldest first.
    Changes(Vec<Event>),
}

/// Watches keys across leader changes and compactions. It delivers nothing while its member is
/// partitioned, and uses bounded memory while it is not polled.
pub struct Watcher {
    client: Client,
    interval: Interval,
    /// The first revision that has not been delivered, or `None` if [`Update::All`] is due.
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

    /// Waits for the next update. If the call is canceled or fails, no update is lost: call it
    /// again.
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
                    self.next = None;
                    self.stream = None;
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

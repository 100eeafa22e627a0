//! The request and response types of a watch.

use bytes::Bytes;
use quorate_kv::{Event, Interval, Revision};
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

/// The ID in a response that is about no watcher in particular.
pub const NO_WATCHER: i64 = -1;

/// The parameters of a watcher.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The watched key range.
    pub interval: Interval,
    /// The first revision to deliver. 0 means the next revision.
    pub start: Revision,
    /// The watch ID within the stream. With 0, the next free ID is assigned.
    pub id: i64,
    /// Whether each event includes the previous key-value pair.
    pub prev_kv: bool,
    /// Whether puts are filtered out.
    pub no_put: bool,
    /// Whether deletions are filtered out.
    pub no_delete: bool,
    /// Whether to send periodic progress notifications while there are no events.
    pub progress_notify: bool,
    /// Whether a large response may be split into fragments.
    pub fragment: bool,
}

impl Watch {
    /// Creates a watch for all future changes in `interval`.
    pub fn new(interval: Interval) -> Self {
        Self {
            interval,
            start: Revision(0),
            id: 0,
            prev_kv: false,
            no_put: false,
            no_delete: false,
            progress_notify: false,
            fragment: false,
        }
    }

    pub(crate) fn wants(&self, event: &Event) -> bool {
        let is_filtered = if event.is_deletion() {
            self.no_delete
        } else {
            self.no_put
        };
        !is_filtered && self.interval.contains(&event.kv.key)
    }
}

/// One message of a stream.
#[derive(Clone, Debug)]
pub struct WatchResponse {
    /// The watch ID, or -1 for a rejection and for the progress of the whole stream.
    pub id: i64,
    /// A revision that the store has reached.
    pub revision: Revision,
    /// The content of the response.
    pub news: WatchPayload,
}

/// The content of a watch response.
#[derive(Clone, Debug)]
pub enum WatchPayload {
    /// The watcher was created.
    Created,
    /// The watcher was not created, for this reason.
    Rejected(Cow<'static, str>),
    /// Keys have changed.
    Events {
        /// Whole revisions, oldest first.
        events: Arc<[Arc<SharedEvent>]>,
        /// Whether the watcher accepts fragments.
        fragment: bool,
    },
    /// All events up to the response's revision have been delivered.
    Progress,
    /// The watcher was canceled at the client's request.
    Canceled,
    /// The watcher has ended, because the history is compacted and starts at this revision.
    Compacted(Revision),
}

/// An event that all its watchers share.
#[derive(Debug)]
pub struct SharedEvent {
    /// The change to a key.
    pub event: Event,
    /// The encoded event, which the first stream that sends it caches for the others.
    pub(crate) encoded: OnceLock<Bytes>,
    /// The same event without its keyspace's prefix, cached for the clients of that keyspace.
    pub(crate) stripped: OnceLock<Arc<Self>>,
}

impl SharedEvent {
    pub(crate) fn new(event: Event) -> Arc<Self> {
        Arc::new(Self {
            event,
            encoded: OnceLock::new(),
            stripped: OnceLock::new(),
        })
    }
}

impl WatchResponse {
    /// Returns its events, which are empty unless the payload is [`WatchPayload::Events`].
    pub fn events(&self) -> &[Arc<SharedEvent>] {
        match &self.news {
            WatchPayload::Events { events, .. } => events,
            _ => &[],
        }
    }
}

/// The events of whole revisions, which any number of responses share.
#[derive(Clone, Default)]
pub(in crate::service) struct EventList {
    pub events: Arc<[Arc<SharedEvent>]>,
    /// Their approximate size in memory.
    pub bytes: usize,
}

impl EventList {
    pub fn new(events: &[Arc<SharedEvent>]) -> Self {
        Self {
            events: events.into(),
            bytes: events.iter().map(|shared| shared.event.bytes()).sum(),
        }
    }
}

//! The request and response types of a watch.

use bytes::Bytes;
use quorate_kv::{Event, Interval, Revision};
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

/// The ID in a response that is about no watcher in particular.
pub const NO_WATCHER: i64 = -1;

/// Which changes a watcher wants to hear of.
#[derive(Clone, Debug)]
pub struct Watch {
    /// Of which keys.
    pub interval: Interval,
    /// From which revision on; 0: from now.
    pub start: Revision,
    /// Its name on the stream; with 0 the next free one is chosen.
    pub id: i64,
    /// With what each key was before.
    pub prev_kv: bool,
    /// Without puts.
    pub no_put: bool,
    /// Without deletions.
    pub no_delete: bool,
    /// Say now and then how far it has come while nothing happens.
    pub progress_notify: bool,
    /// A large response may travel in pieces.
    pub fragment: bool,
}

impl Watch {
    /// Every change in `interval` from now on.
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
    /// The watcher; -1 for a rejection, and for progress of all.
    pub id: i64,
    /// A revision that the store has reached.
    pub revision: Revision,
    /// What has happened.
    pub news: WatchPayload,
}

/// What a watcher is told.
#[derive(Clone, Debug)]
pub enum WatchPayload {
    /// It exists.
    Created,
    /// It was not created, and why.
    Rejected(Cow<'static, str>),
    /// Keys have changed.
    Events {
        /// Whole revisions, oldest first.
        events: Arc<[Arc<SharedEvent>]>,
        /// As the watcher has asked.
        fragment: bool,
    },
    /// Nothing follows at or below the revision of the response.
    Progress,
    /// It has ended as asked.
    Canceled,
    /// It has ended, because the history now begins at this revision.
    Compacted(Revision),
}

/// An event as all watchers get it.
#[derive(Debug)]
pub struct SharedEvent {
    /// What has happened.
    pub event: Event,
    /// Left by the first who sends it, for the others.
    pub(crate) encoded: OnceLock<Bytes>,
    /// The same event without the prefix of its keyspace, once a client of that has needed it.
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
    /// Its events; none unless it is [`WatchPayload::Events`].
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

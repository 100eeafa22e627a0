//! Tracks all streams and watchers of a member, and the position of each watcher.
//!
//! A watcher is either *live* or *behind*. A live watcher receives every revision from its `next`
//! onward, as the dispatcher reads it. For a watcher that is behind, a [`Replay`] in its stream's
//! outbox represents the missing revisions.

use super::groups::{Groups, Match};
use super::outbox::{Item, Outbox, Replay, Taken};
use super::types::{EventList, NO_WATCHER, Watch, WatchPayload, WatchResponse};
use crate::service::budget::Held;
use crate::service::errors::Status;
use crate::service::keyspace::Tenancy;
use bytes::Bytes;
use quorate_kv::{Event, Interval, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, Waker};

/// The memory of a watcher and its group, besides the keys.
const WATCHER_BYTES: usize = 640;
/// A stream with more watchers than this gets progress responses only on a timer, to bound work.
const PROMPT_PROGRESS_WATCHERS_MAX: usize = 1024;
/// The maximum revisions per replay response, as in etcd. A watcher that is at most this far behind
/// becomes live.
pub const REPLAY_REVISIONS_MAX: i64 = 1000;

struct Watcher {
    watch: Watch,
    stream: u64,
    group: u64,
    /// The next revision to deliver, or `None` while the watcher is behind.
    next: Option<Revision>,
    /// Whether the watcher has had no event since its stream's last periodic progress report.
    is_quiet: bool,
}

pub struct Stream {
    outbox: Outbox,
    /// Maps watch IDs to watcher numbers. A compacted watcher keeps its ID until it is canceled.
    ids: BTreeMap<i64, u64>,
    next_id: i64,
    held: Held,
    /// The monotonic time of the last periodic progress report, in ms.
    reported_ms: u64,
    /// The stream's user and keyspace, which its first watcher sets if the client is a user.
    tenancy: Option<Tenancy>,
}

impl Stream {
    pub fn new([held, notices, events]: [Held; 3], now_ms: u64) -> Self {
        Self {
            outbox: Outbox::new(notices, events),
            ids: BTreeMap::new(),
            next_id: 0,
            held,
            reported_ms: now_ms,
            tenancy: None,
        }
    }
}

pub enum Next {
    Send(Vec<WatchResponse>),
    /// Waits until the connection may hold this many more bytes.
    AwaitRoom(usize),
    /// The stream reads a watcher's missed events from the history, at most up to this revision.
    Replay(Replay, Watch, Revision),
}

struct ProgressRequest {
    /// The store revision at the time of the request.
    revision: Revision,
    /// Whether a watcher of the stream is behind. It catches up only as fast as the client reads.
    awaits_client: bool,
}

#[derive(Default)]
pub struct Hub {
    /// The last revision that was matched against the watchers, or `None` while no dispatcher runs.
    pub position: Option<Revision>,
    /// A revision up to which every live watcher's events have been queued.
    pub queued: Revision,
    streams: BTreeMap<u64, Stream>,
    watchers: BTreeMap<u64, Box<Watcher>>,
    groups: Groups,
    /// The progress request of each stream that has one.
    progress_requests: BTreeMap<u64, ProgressRequest>,
    /// The streams that have new work since the last [`Hub::take_wakers`].
    touched: BTreeSet<u64>,
    /// Whether any stream has a keyspace that [`Hub::check_keyspaces`] has yet to check.
    has_unchecked: bool,
    /// The last number assigned to a stream or a watcher. Numbers are never reused.
    last_number: u64,
}

impl Hub {
    pub fn open(&mut self, stream: Stream) -> u64 {
        self.last_number += 1;
        self.streams.insert(self.last_number, stream);
        self.last_number
    }

    pub fn close(&mut self, stream: u64) {
        self.progress_requests.remove(&stream);
        let ids = self.streams.remove(&stream).map(|stream| stream.ids);
        ids.into_iter()
            .flatten()
            .for_each(|(_, watcher)| self.remove(watcher));
    }

    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// Returns the numbers of streams, watchers, watchers that are behind, and pending events.
    pub fn counts(&self) -> [usize; 4] {
        let behind = self
            .watchers
            .values()
            .filter(|watcher| watcher.next.is_none());
        let pending = self
            .streams
            .values()
            .map(|stream| stream.outbox.pending_events());
        [
            self.streams.len(),
            self.watchers.len(),
            behind.count(),
            pending.sum(),
        ]
    }

    /// Returns whether a stream has to send an error, or a response without events.
    pub fn has_notice(&mut self, stream: u64) -> bool {
        let outbox = &self.stream(stream).outbox;
        outbox.error.is_some()
            || outbox
                .items
                .iter()
                .any(|item| matches!(item, Item::Notice(_)))
    }

    pub fn set_tenancy(&mut self, stream: u64, tenancy: Tenancy) {
        self.stream(stream).tenancy.get_or_insert(tenancy);
        self.has_unchecked = true;
    }

    /// Ends each stream whose keyspace fails `check`. A stream for which `check` returns `None` is
    /// checked again in the next call.
    pub fn check_keyspaces(
        &mut self,
        have_changed: bool,
        check: impl Fn(&Tenancy) -> Option<Result<(), Status>>,
    ) {
        if !std::mem::take(&mut self.has_unchecked) && !have_changed {
            return;
        }

        let mut failed = Vec::new();
        for (number, stream) in &self.streams {
            match stream.tenancy.as_ref().map(&check) {
                Some(Some(Err(error))) => failed.push((*number, error)),
                Some(None) => self.has_unchecked = true,
                Some(Some(Ok(()))) | None => {}
            }
        }

        for (number, error) in failed {
            self.end(number, error);
        }
    }

    /// Returns the number of watchers by keyspace ID.
    pub fn watchers_by_keyspace(&self) -> BTreeMap<u64, u64> {
        let mut counts = BTreeMap::new();
        for stream in self.streams.values() {
            if let Some(keyspace) = stream
                .tenancy
                .as_ref()
                .and_then(|tenancy| tenancy.keyspace.as_ref())
            {
                *counts.entry(keyspace.id).or_default() += stream.ids.len() as u64;
            }
        }
        counts
    }

    fn stream(&mut self, number: u64) -> &mut Stream {
        self.touched.insert(number);
        self.streams
            .get_mut(&number)
            .expect("a stream outlives its watchers and its handle")
    }

    /// Queues a response without events. If it does not fit, the stream fails.
    pub fn say(&mut self, stream: u64, id: i64, revision: Revision, news: WatchPayload) {
        self.stream(stream)
            .outbox
            .push(WatchResponse { id, revision, news });
    }

    /// Returns the wakers of the streams with new work. Wake them after unlocking the hub.
    pub fn take_wakers(&mut self) -> Vec<Waker> {
        let touched = std::mem::take(&mut self.touched).into_iter();
        touched
            .filter_map(|id| self.streams.get_mut(&id)?.outbox.waker.take())
            .collect()
    }

    /// Adds a watcher while the store is at `current`, or returns why it is rejected.
    pub fn create(
        &mut self,
        stream_number: u64,
        mut watch: Watch,
        current: Revision,
    ) -> Result<(), &'static str> {
        watch.interval = own_interval(&watch.interval).ok_or("mvcc: watcher range is empty")?;
        self.last_number += 1;
        let number = self.last_number;
        let position = self.position;
        let stream = self.stream(stream_number);

        if watch.id == 0 {
            while stream.ids.contains_key(&stream.next_id) {
                stream.next_id += 1;
            }
            watch.id = stream.next_id;
            stream.next_id += 1;
        } else if stream.ids.contains_key(&watch.id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream");
        }

        if !stream.held.grow(WATCHER_BYTES + key_bytes(&watch.interval)) {
            return Err("etcdserver: too many requests");
        }
        stream.ids.insert(watch.id, number);
        self.say(stream_number, watch.id, current, WatchPayload::Created);

        let group = self.groups.join(&watch);
        self.groups.set_live(group, number, true);
        let from = if watch.start.0 == 0 {
            Revision(current.0 + 1)
        } else {
            watch.start
        };
        let watcher = Watcher {
            watch,
            stream: stream_number,
            group,
            next: Some(from),
            is_quiet: true,
        };
        self.watchers.insert(number, Box::new(watcher));

        // Replay a past start revision even if it is not dispatched yet, to detect a compaction.
        if Some(from) <= position.max(Some(current)) {
            self.fall_behind(number, from);
        }
        Ok(())
    }

    pub fn cancel(&mut self, stream: u64, id: i64, current: Revision) {
        if let Some(watcher) = self.stream(stream).ids.remove(&id) {
            self.stream(stream).held.shrink(WATCHER_BYTES);
            self.remove(watcher);
            self.say(stream, id, current, WatchPayload::Canceled);
        }
    }

    fn remove(&mut self, number: u64) {
        if let Some(watcher) = self.watchers.remove(&number) {
            self.groups.leave(watcher.group, number);
            if let Some(stream) = self.streams.get_mut(&watcher.stream) {
                stream.held.shrink(key_bytes(&watcher.watch.interval));
            }
        }
    }

    /// Advances `position` to `revision`, and finds the groups that want its events. Returns `None`
    /// if there are too many matches.
    pub fn matches(&mut self, revision: Revision, events: &[Event]) -> Option<Vec<Match>> {
        self.position = Some(revision);
        self.groups.matches(events)
    }

    /// Delivers the events of complete revisions to the live watchers of a group.
    pub fn deliver(&mut self, group: u64, list: &EventList) {
        for number in self.groups.live(group) {
            // Skip the revisions that the watcher has already replayed before it caught up.
            let next = self.watchers[&number].next;
            match list
                .events
                .partition_point(|shared| Some(shared.event.kv.mod_revision) < next)
            {
                0 => self.offer(number, list.clone()),
                seen => self.offer(number, EventList::new(&list.events[seen..])),
            }
        }
    }

    /// Queues events for a watcher. If the queue is full, it must replay them from the history.
    fn offer(&mut self, number: u64, EventList { events, bytes }: EventList) {
        let mut revisions = events.iter().map(|shared| shared.event.kv.mod_revision);
        let (Some(watcher), Some(first)) = (self.watchers.get_mut(&number), revisions.next())
        else {
            return;
        };
        let revision = revisions.next_back().unwrap_or(first);
        watcher.is_quiet = false;

        let stream = watcher.stream;
        let Watch { id, fragment, .. } = &watcher.watch;
        let news = WatchPayload::Events {
            events,
            fragment: *fragment,
        };
        let response = WatchResponse {
            id: *id,
            revision,
            news,
        };

        if !self.stream(stream).outbox.offer(number, response, bytes) {
            self.fall_behind(number, first);
        } else if let Some(watcher) = self.watchers.get_mut(&number) {
            watcher.next = watcher.next.map(|_| Revision(revision.0 + 1));
        }
    }

    /// Makes a live watcher fall behind, so that it replays the history starting at `from`.
    fn fall_behind(&mut self, number: u64, from: Revision) {
        if let Some(watcher) = self.watchers.get_mut(&number)
            && let Some(next) = watcher.next.take()
        {
            // The revisions before `next` are already covered, or precede the watcher's start.
            let replay = Replay {
                watcher: number,
                from: from.max(next),
                to: None,
            };
            let stream = watcher.stream;
            self.groups.set_live(watcher.group, number, false);
            self.stream(stream)
                .outbox
                .items
                .push_back(Item::Replay(replay));
        }
    }

    /// Makes all live watchers of a group fall behind.
    pub fn group_falls_behind(&mut self, group: u64, from: Revision) {
        for watcher in self.groups.live(group) {
            self.fall_behind(watcher, from);
        }
    }

    /// Marks every live watcher of a key in `interval` as behind, so that it replays from the log.
    pub fn fall_behind_in(&mut self, interval: &Interval, from: Revision) {
        for group in self.groups.overlapping(interval) {
            self.group_falls_behind(group, from);
        }
    }

    /// Returns the next step of a stream. The store revision is at least `current`. A replay stays
    /// in the queue, and is returned again, until [`Hub::replayed`] records its progress.
    pub fn poll(
        &mut self,
        stream: u64,
        current: Revision,
        fits: impl Fn(usize) -> bool,
        waker: &Waker,
    ) -> Poll<Result<Next, Status>> {
        let outbox = &mut self
            .streams
            .get_mut(&stream)
            .expect("its handle lives")
            .outbox;

        // A stream that has ended sends its final responses, and then its error.
        if !outbox.last.is_empty() {
            return Poll::Ready(Ok(Next::Send(std::mem::take(&mut outbox.last))));
        }
        if let Some(error) = &outbox.error {
            return Poll::Ready(Err(error.clone()));
        }

        match outbox.take(|watcher| self.watchers.contains_key(&watcher), fits) {
            Taken::NeedsRoom(bytes) => return Poll::Ready(Ok(Next::AwaitRoom(bytes))),
            Taken::Responses(responses) if responses.is_empty() => {}
            Taken::Responses(responses) => return Poll::Ready(Ok(Next::Send(responses))),
        }

        // Now the queue is empty, or it starts with the replay of a watcher that still exists.
        let Some(Item::Replay(replay)) = outbox.items.front_mut() else {
            outbox.waker = Some(waker.clone());
            return Poll::Pending;
        };
        let watcher = self
            .watchers
            .get_mut(&replay.watcher)
            .expect("others were dropped");
        let end = replay
            .to
            .unwrap_or(current.max(self.position.unwrap_or(current)));

        // Once the gap is small, fix the replay's end and make the watcher live under the same
        // lock. Its live events start after `end`, and queue up after this replay.
        if replay.to.is_none() && end.0 - replay.from.0 < REPLAY_REVISIONS_MAX {
            replay.to = Some(end);
            watcher.next = Some(replay.from.max(Revision(end.0 + 1)));
            self.groups.set_live(watcher.group, replay.watcher, true);
        }
        Poll::Ready(Ok(Next::Replay(*replay, watcher.watch.clone(), end)))
    }

    /// Records that a replay has read up to `through`. Returns whether to send its events.
    pub fn replayed(
        &mut self,
        stream: u64,
        replay: Replay,
        through: Revision,
        has_events: bool,
    ) -> bool {
        let Some(watcher) = self.watchers.get_mut(&replay.watcher) else {
            return false;
        };
        watcher.is_quiet &= !has_events;

        // The hub was unlocked during the read, so the stream may have ended since.
        let items = &mut self.stream(stream).outbox.items;
        if items
            .pop_front_if(|item| matches!(item, Item::Replay(queued) if *queued == replay))
            .is_none()
        {
            return false;
        }

        let rest = Item::Replay(Replay {
            from: Revision(through.0 + 1),
            ..replay
        });
        match replay.to {
            // Requeue the replay at the back, so that the stream's other watchers go first.
            None => items.push_back(rest),
            // The watcher is live again, so the rest must precede its queued events.
            Some(to) if through < to => items.push_front(rest),
            Some(_) => {}
        }
        true
    }

    /// Removes a watcher whose replay has found the history compacted. Returns whether to tell its
    /// client. If the stream has ended during the read, a progress response for the watcher is
    /// already queued, and it must not follow the watcher's cancellation.
    pub fn compacted(&mut self, stream: u64, replay: Replay) -> bool {
        self.remove(replay.watcher);
        self.streams[&stream].outbox.error.is_none()
    }

    fn watchers_of(&self, stream: u64) -> impl Iterator<Item = &Watcher> {
        let numbers = self.streams[&stream].ids.values();
        numbers.filter_map(|number| self.watchers.get(number).map(Box::as_ref))
    }

    pub fn ask_for_progress(&mut self, stream: u64, current: Revision) {
        self.progress_requests
            .entry(stream)
            .or_insert(ProgressRequest {
                revision: current,
                awaits_client: false,
            });
    }

    /// Returns whether a progress request may be waiting only for the dispatcher.
    pub fn is_asked_for_progress(&self) -> bool {
        self.progress_requests
            .values()
            .any(|request| !request.awaits_client)
    }

    /// Responds to the progress requests of streams whose watchers have all received everything up
    /// to `delivered`. As in etcd, a stream gets no response if it has no watchers, or one that
    /// starts at a future revision. A stream with very many watchers is checked only if `is_tick`.
    pub fn answer_progress(&mut self, delivered: Revision, is_tick: bool) {
        for (stream, mut request) in std::mem::take(&mut self.progress_requests) {
            if !is_tick && self.streams[&stream].ids.len() > PROMPT_PROGRESS_WATCHERS_MAX {
                self.progress_requests.insert(stream, request);
                continue;
            }

            let start = self
                .watchers_of(stream)
                .map(|watcher| watcher.watch.start)
                .max();
            if start.is_none_or(|start| start > request.revision.max(delivered)) {
                continue;
            }

            let is_due = request.revision <= delivered;
            if is_due
                && self
                    .watchers_of(stream)
                    .all(|watcher| watcher.is_at(delivered))
            {
                self.say(stream, NO_WATCHER, delivered, WatchPayload::Progress);
            } else {
                // If the request is due, a watcher is behind, or has replayed past `delivered`.
                request.awaits_client = is_due;
                self.progress_requests.insert(stream, request);
            }
        }
    }

    /// Sends progress to the watchers with `progress_notify` that had no event for `interval_ms`.
    pub fn report_progress(&mut self, revision: Revision, now_ms: u64, interval_ms: u64) {
        let due = self.streams.iter_mut();
        let due =
            due.filter(|(_, stream)| now_ms.saturating_sub(stream.reported_ms) >= interval_ms);
        for (stream_number, stream) in due {
            stream.reported_ms = now_ms;

            for (&id, number) in &stream.ids {
                if let Some(watcher) = self.watchers.get_mut(number)
                    && std::mem::replace(&mut watcher.is_quiet, true)
                    && watcher.watch.progress_notify
                    && watcher.is_at(revision)
                {
                    // A periodic report is dropped if it does not fit, unlike a notice.
                    let news = WatchPayload::Progress;
                    stream
                        .outbox
                        .offer(*number, WatchResponse { id, revision, news }, 0);
                    self.touched.insert(*stream_number);
                }
            }
        }
    }

    /// Ends a stream. Each watcher first learns how far it has come, so that its client does not
    /// resume from an older revision, which may be compacted.
    pub fn end(&mut self, stream: u64, error: Status) {
        let Stream { outbox, ids, .. } = &self.streams[&stream];
        if outbox.error.is_some() {
            return;
        }

        let unsent = outbox.first_unsent();
        let progress = ids.iter().filter_map(|(&id, number)| {
            let watcher = self.watchers.get(number)?;
            let revision = match unsent.get(number) {
                Some(first) => Revision(first.0 - 1),
                None => self.queued.max(Revision(watcher.next?.0 - 1)),
            };
            let news = WatchPayload::Progress;
            (watcher.watch.start <= revision).then_some(WatchResponse { id, revision, news })
        });
        let progress = progress.collect();

        self.stream(stream).outbox.end(progress, error);
    }

    pub fn fail(&mut self, error: &Status) {
        for stream in Vec::from_iter(self.streams.keys().copied()) {
            self.end(stream, error.clone());
        }
    }
}

impl Watcher {
    /// Returns whether the watcher has been sent everything up to `delivered`, and nothing later.
    fn is_at(&self, delivered: Revision) -> bool {
        self.watch.start <= delivered && self.next.is_some_and(|next| next.0 <= delivered.0 + 1)
    }
}

/// Copies a key range, so that it keeps no connection buffer alive. Returns `None` if it is empty.
/// The empty key means the smallest key.
fn own_interval(interval: &Interval) -> Option<Interval> {
    let start = Bytes::copy_from_slice(interval.start().as_ref().max(&[0]));
    match interval {
        Interval::Key(_) => Some(Interval::Key(start)),
        Interval::From(_) => Some(Interval::From(start)),
        Interval::Between { end, .. } => {
            let end = Bytes::copy_from_slice(end);
            (start < end).then_some(Interval::Between { start, end })
        }
    }
}

fn key_bytes(interval: &Interval) -> usize {
    match interval {
        Interval::Key(key) | Interval::From(key) => key.len(),
        Interval::Between { start, end } => start.len() + end.len(),
    }
}

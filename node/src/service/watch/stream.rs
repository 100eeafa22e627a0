//! etcd's Watch service.
//!
//! The member only signals that it has applied new revisions. The `dispatcher` reads them and fills
//! the `outbox` of each stream. A watcher that starts at a past revision, or whose client is slow,
//! reads the history at its own pace (`replay`). `hub` tracks the position of each watcher.

use super::dispatcher::Dispatcher;
use super::hub::{Hub, Next, Stream};
use super::outbox::Replay;
use super::replay::{self, Replayed};
use super::types::{NO_WATCHER, SharedEvent, Watch, WatchPayload, WatchResponse};
use crate::service::budget::{Held, Share};
use crate::service::call::{Call, Client, Service};
use crate::service::errors::{self, Code, Status};
use crate::service::keyspace::{Scope, Tenancy};
use crate::service::permissions::Request;
use crate::service::response::{List, Lists, PIECE_BYTES, Source};
use quorate_base::env::threads::spawn;
use quorate_kv::auth::ROOT;
use quorate_kv::{self as kv, Event, PLACEHOLDER, Reader, Revision};
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// The limit for a response of several revisions. gRPC clients accept 4 MiB by default, and an
/// event takes less on the wire than in memory.
const MERGED_BYTES_MAX: usize = (4 << 20) - 1024;
/// The limit for a response of several revisions, if the watcher accepts fragments.
const FRAGMENTED_BYTES_MAX: usize = 16 << 20;
const MERGED_BYTES_MIN: usize = 8 << 10;
/// While a response is encoded, its events are in memory twice.
const COPIES: usize = 2;
/// How often a lagging watcher checks whether the store is open again after a Raft snapshot.
const STATE_INTERVAL: Duration = Duration::from_millis(50);

/// A stream of any number of watchers, whose responses have one order. Dropping it ends them.
pub struct WatchStream {
    client: Client,
    number: u64,
    /// The keyspace of all watchers on this stream, which the first authorized watcher sets.
    scope: OnceLock<Scope>,
}

impl Call<'_> {
    /// Opens a stream with one watcher; fails unless the caller may read its keys.
    pub async fn watch_one(self, watch: Watch) -> Result<WatchStream, Status> {
        let entered = self.enter(Request::Watch(&watch.interval)).await;
        let entered = entered.inspect_err(|_| drop(self.client.meter_watch(&watch.interval)))?;
        entered.scope.check_owned(&watch.interval)?;
        drop(entered);

        let stream = self.watch()?;
        stream.create(watch).await?;
        Ok(stream)
    }

    /// Opens a stream without watchers.
    pub fn watch(self) -> Result<WatchStream, Status> {
        self.enter_stream()?;
        let client = self.client.clone();
        let service = &self.client.service;

        // Start the dispatcher if none runs. The hub stays locked until the stream is added, so the
        // dispatcher cannot find it empty and exit.
        let mut hub = service.hub.lock();
        if hub.position.is_none() {
            // Do not return "no leader" here, because Go clients would give up permanently.
            let reader = service.handle.reader().ok_or(errors::STATE_NOT_OPEN)?;
            let dispatcher = Dispatcher::new(service, reader);
            let position = dispatcher.delivered;
            spawn("watch", || dispatcher.run()).map_err(|_| errors::TOO_MANY_REQUESTS)?;
            hub.position = Some(position);
            hub.queued = position;
        }

        let held = [&client.watching, &client.watching, &client.events].map(Share::nothing);
        let number = hub.open(Stream::new(held, service.now_ms()));
        Ok(WatchStream {
            client,
            number,
            scope: OnceLock::new(),
        })
    }
}

impl Service {
    /// Changes the hub, and wakes the streams that have new work after unlocking it.
    pub(in crate::service) fn with_hub<T>(&self, change: impl FnOnce(&mut Hub) -> T) -> T {
        let mut hub = self.hub.lock();
        let result = change(&mut hub);
        let wakers = hub.take_wakers();
        drop(hub);
        wakers.into_iter().for_each(Waker::wake);
        result
    }

    /// The store's revision, or the last one known while a snapshot is installed.
    fn watched_revision(&self) -> Revision {
        let current = self.handle.reader().map(|reader| reader.revision());
        current
            .or_else(|| self.hub.lock().position)
            .unwrap_or_default()
    }
}

impl WatchStream {
    /// Adds a watcher. The stream answers with [`WatchPayload::Created`] or
    /// [`WatchPayload::Rejected`], and both return `Ok`. On an error, nothing is queued, and the
    /// caller must end the stream.
    pub async fn create(&self, mut watch: Watch) -> Result<(), Status> {
        let _meter = self.client.meter_watch(&watch.interval);
        let permitted = self.admit(&mut watch).await;
        if permitted
            .as_ref()
            .is_err_and(|status| status.code == Code::Unavailable && *status != errors::AWAITS_AUTH)
        {
            // Fail the whole stream: clients retry a failed stream, but not a rejected watcher.
            return permitted;
        }

        let service = &self.client.service;
        let stream = self.number;

        // Without a start revision, a watch begins at this member's next one. A member that has
        // just started must therefore catch up first. This is not a read barrier.
        if watch.start.0 == 0 && permitted.is_ok() {
            service.caught_up().await?;
        }
        let current = service.watched_revision();

        service.with_hub(|hub| {
            let created = if watch.start.0 < 0 {
                Err(errors::COMPACTED.message)
            } else if let Err(denied) = permitted {
                Err(denied.to_string().into())
            } else {
                hub.create(stream, watch, current).map_err(Into::into)
            };
            if let Err(reason) = created {
                hub.say(stream, NO_WATCHER, current, WatchPayload::Rejected(reason));
            }
        });
        Ok(())
    }

    /// Checks the permissions and the rate limit, and translates the watcher to stored keys.
    async fn admit(&self, watch: &mut Watch) -> Result<(), Status> {
        let client = self.client.revalidated().await;
        let scope = client.permit(Request::Watch(&watch.interval)).await?;

        // All watchers of a stream must be in the same keyspace.
        let keyspace_id = |scope: &Scope| scope.keyspace().map(|keyspace| keyspace.id);
        if keyspace_id(self.scope.get_or_init(|| scope.clone())) != keyspace_id(&scope) {
            return Err(errors::KEYSPACE_CHANGED);
        }

        if scope.keyspace().is_some() {
            if client.is_metered {
                scope.admit_request().await?;
            }

            // `permit` has not checked the keys of a keyspace's client, because they had no prefix.
            scope.inbound(watch);
            client.authorize(&*client.service.reader()?, Request::Watch(&watch.interval))?;
        }

        // Register the user, so that a change of its keyspace also ends an idle stream.
        if let Some(tenancy) = self.tenancy() {
            client.service.hub.lock().set_tenancy(self.number, tenancy);
            client.service.follow_departures();
        }
        Ok(())
    }

    /// Returns the stream's user and keyspace. `None` for root, no user, or no watcher yet.
    fn tenancy(&self) -> Option<Tenancy> {
        let credentials = self
            .client
            .credentials
            .as_ref()
            .filter(|credentials| &*credentials.user != ROOT)?;
        Some(Tenancy {
            user: Arc::clone(&credentials.user),
            keyspace: self.scope.get()?.keyspace().cloned(),
        })
    }

    /// Returns the state as this stream's client may see it. Unlike its permissions, the client's
    /// keyspace is rechecked throughout the stream, because the client can join or leave one.
    fn confine(&self, reader: Arc<Reader>) -> Result<Arc<Reader>, Status> {
        let Some(tenancy) = self.tenancy() else {
            return Ok(reader);
        };
        Ok(match tenancy.check(&reader.keyspaces())? {
            Some(current) => Arc::new(reader.confined_to(Arc::clone(current))),
            None => reader,
        })
    }

    /// Ends a watcher, if there is one of this ID.
    pub fn cancel(&self, id: i64) {
        let service = &self.client.service;
        let current = service.watched_revision();
        service.with_hub(|hub| hub.cancel(self.number, id, current));
    }

    /// Makes the stream fail with `error`, after a [`WatchPayload::Progress`] for each watcher.
    pub fn end(&self, error: Status) {
        let service = &self.client.service;
        service.with_hub(|hub| hub.end(self.number, error));
    }

    /// Requests a [`WatchPayload::Progress`], sent once all watchers reach the current revision.
    pub fn request_progress(&self) {
        let service = &self.client.service;
        let current = service.watched_revision();
        service.hub.lock().ask_for_progress(self.number, current);
        service.handle.applied().notify_one();
    }

    /// Waits for the next responses. It is cancel-safe.
    pub async fn next(&self) -> Result<Vec<WatchResponse>, Status> {
        Ok(self.next_with(false).await?.0)
    }

    /// Like [`WatchStream::next`], but returns a large revision's events as an unread list.
    pub async fn next_in_pieces(&self) -> Result<(Vec<WatchResponse>, Lists), Status> {
        self.next_with(true).await
    }

    /// Waits until there is a response to send, and translates it for the client's keyspace. With
    /// `accepts_pieces`, the events of a large revision are returned as an unread list.
    async fn next_with(&self, accepts_pieces: bool) -> Result<(Vec<WatchResponse>, Lists), Status> {
        let service = &self.client.service;
        let unsent = &self.client.unsent;
        let mut granted_bytes = 0;

        loop {
            // Apply the keyspace's rate limit, unless a notice or an error is waiting.
            if let Some(scope) = self.scope.get() {
                let is_urgent = || service.hub.lock().has_notice(self.number);
                scope.pace_watchers(service, is_urgent).await;
            }

            let fits = move |bytes| bytes <= granted_bytes || unsent.has_room(bytes);
            let next = poll_fn(|task| {
                let current = service.watched_revision();
                service
                    .hub
                    .lock()
                    .poll(self.number, current, fits, task.waker())
            });
            let (responses, lists) = match next.await? {
                Next::Send(responses) => (responses, Lists::default()),
                Next::AwaitRoom(bytes) => {
                    // Release the reservation: the caller charges the response once it is encoded.
                    match unsent.wait(bytes).await {
                        Some(_) => granted_bytes = bytes,
                        None => self.end(errors::WATCH_WITHOUT_MEMORY),
                    }
                    continue;
                }
                Next::Replay(replay, watch, to) => {
                    match self.replay(replay, watch, to, accepts_pieces).await {
                        Ok((response, lists)) => (Vec::from_iter(response), lists),
                        Err(error) => {
                            self.end(error);
                            continue;
                        }
                    }
                }
            };
            if responses.is_empty() {
                continue;
            }

            // Check that the user's keyspace has not changed. A stream without a keyspace skips
            // that check while the store is not open.
            let scope = self.scope.get().filter(|scope| scope.keyspace().is_some());
            match (service.reader(), scope) {
                (Err(_), None) => {}
                (reader, _) => drop(self.confine(reader?)?),
            }

            // An unread list was counted by `replay`, and is translated when it is read.
            if !lists.lists.is_empty() {
                return Ok((responses, lists));
            }

            let events = responses
                .iter()
                .map(|response| response.events().len() as u64);
            service.metrics.server.events.inc_by(events.sum());
            self.client.count_events(&responses);
            return match scope {
                Some(scope) => {
                    let events = responses.iter().flat_map(WatchResponse::events);
                    scope.charge_watchers(service, events.map(|shared| shared.event.bytes()).sum());
                    Ok((scope.outbound(responses)?, lists))
                }
                None => Ok((responses, lists)),
            };
        }
    }

    /// Runs one step of a replay, up to revision `to` at most. Returns no response if it found no
    /// events, if the watcher or its stream has ended, or if the store is not open. If the history
    /// is compacted, it removes the watcher and returns [`WatchPayload::Compacted`].
    async fn replay(
        &self,
        replay: Replay,
        watch: Watch,
        to: Revision,
        accepts_pieces: bool,
    ) -> Result<(Option<WatchResponse>, Lists), Status> {
        let service = &self.client.service;
        let id = watch.id;
        let fragment = watch.fragment;
        let mut lists = Lists::default();

        let read = self.read_history(&watch, (replay.from, to), accepts_pieces);
        let Some((read, reserved)) = read.await? else {
            service.clock.timer(STATE_INTERVAL).await;
            return Ok((None, lists));
        };

        let (events, through) = match read {
            Ok(Replayed::Events(events, through)) => (events, through),
            Ok(Replayed::Large(large)) => {
                service.metrics.server.events.inc_by(large.count as u64);
                let scope = self.scope.get().cloned().unwrap_or_default();
                scope.charge_watchers(service, large.bytes);
                self.client
                    .count_history(&watch.interval, large.count, large.bytes);

                // The response gets a placeholder, which stands for the events of the list.
                let source = Source::Events(large.events, watch);
                lists
                    .lists
                    .push(List::new(source, scope, service.config.whole_bytes_max));
                lists.held = Some(reserved);
                let kv = PLACEHOLDER;
                let prev_kv = None;
                (
                    vec![SharedEvent::new(Event { kv, prev_kv })],
                    large.revision,
                )
            }
            Err(kv::Error::Compacted { compacted }) => {
                let is_wanted = service.hub.lock().compacted(self.number, replay);
                let revision = Revision(0);
                let news = WatchPayload::Compacted(compacted);
                return Ok((
                    is_wanted.then_some(WatchResponse { id, revision, news }),
                    lists,
                ));
            }
            Err(error) => return Err(error.into()),
        };

        let has_events = !events.is_empty();
        let is_wanted = (service.hub.lock()).replayed(self.number, replay, through, has_events);

        // Clients and proxies resume after this revision, so it must not cover later events.
        let revision = through;
        let events = events.into();
        let news = WatchPayload::Events { events, fragment };
        let response = WatchResponse { id, revision, news };
        Ok(((is_wanted && has_events).then_some(response), lists))
    }

    /// Reserves memory and reads a watcher's missed events. Returns `None` if the store is closed.
    /// It returns [`Replayed::Large`] only with `accepts_pieces`.
    async fn read_history(
        &self,
        watch: &Watch,
        mut revisions: (Revision, Revision),
        accepts_pieces: bool,
    ) -> Result<Option<(Result<Replayed, kv::Error>, Held)>, Status> {
        let service = &self.client.service;
        let unsent = &self.client.unsent;
        let whole_bytes_max = service.config.whole_bytes_max;

        // If memory is short, read a small part instead of waiting for the usual amount.
        let usual_bytes = whole_bytes_max.min(match watch.fragment {
            true => FRAGMENTED_BYTES_MAX,
            false => MERGED_BYTES_MAX,
        });
        let mut bytes_max = match unsent.has_room(COPIES * usual_bytes) {
            true => usual_bytes,
            false => MERGED_BYTES_MIN.min(usual_bytes),
        };

        let watched = &watch.interval;
        loop {
            let reserved = unsent.wait(COPIES * bytes_max).await;
            let reserved = reserved.ok_or(errors::WATCH_WITHOUT_MEMORY)?;

            let (Some(reader), watch) = (service.handle.reader(), watch.clone()) else {
                return Ok(None);
            };
            let reader = self.confine(reader)?;
            let read = move || {
                let (from, to) = revisions;
                let mut skipped_bytes = 0;
                let read = replay::read(&reader, &watch, from, to, bytes_max, &mut skipped_bytes);
                Ok(((read, reserved), skipped_bytes))
            };
            let (read, skipped_bytes) = self.client.offload(read).await?;

            // Events that the watcher filters out were read too, so they count as its load.
            self.client.count_history(watched, 0, skipped_bytes);
            if let Some(scope) = self.scope.get() {
                scope.charge_watchers(service, skipped_bytes);
            }

            match read {
                (Ok(Replayed::Large(large)), reserved) => {
                    drop(reserved);
                    if accepts_pieces && large.bytes > whole_bytes_max {
                        let reserved = unsent.wait(PIECE_BYTES).await;
                        let reserved = reserved.ok_or(errors::WATCH_WITHOUT_MEMORY)?;
                        return Ok(Some((Ok(Replayed::Large(large)), reserved)));
                    }

                    // This revision must be returned whole, so read it again with enough memory.
                    bytes_max = large.bytes;
                    revisions.1 = large.revision;
                }
                read => return Ok(Some(read)),
            }
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.client.service.hub.lock().close(self.number);
    }
}

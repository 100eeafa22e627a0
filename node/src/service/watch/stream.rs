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
use crate::service::keyspace::{Scope, check_stream};
use crate::service::permissions::Request;
use quorate_base::env::threads::spawn;
use quorate_kv::{self as kv, Reader, Revision};
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// The limit for a response of several revisions. gRPC clients accept 4 MiB by default, and an
/// event takes less on the wire than in memory.
const MERGED_BYTES_MAX: usize = (4 << 20) - 1024;
/// The same limit for a watcher that accepts fragments, and when memory is short.
const FRAGMENTED_BYTES_MAX: usize = 16 << 20;
const MERGED_BYTES_MIN: usize = 8 << 10;
/// While a response is encoded, its events are in memory twice.
const COPIES: usize = 2;
/// How often a replay looks whether a snapshot has been installed.
const STATE_INTERVAL: Duration = Duration::from_millis(50);

/// The events of whole revisions, and the last revision that was scanned.
type History = Result<(Vec<Arc<SharedEvent>>, Revision), kv::Error>;

/// Any number of watchers whose responses come in one order. They end when it is dropped.
pub struct WatchStream {
    client: Client,
    number: u64,
    /// Set by the first watcher that is permitted. All watchers of a stream have one keyspace.
    scope: OnceLock<Scope>,
}

impl Call<'_> {
    /// Opens a stream with one watcher; fails unless the caller may read its keys.
    pub async fn watch_one(self, watch: Watch) -> Result<WatchStream, Status> {
        let entered = self.enter(Request::Watch(&watch.interval)).await?;
        entered.scope.check_owned(&watch.interval)?;
        drop(entered);
        let stream = self.watch()?;
        stream.create(watch).await?;
        Ok(stream)
    }

    /// Opens a stream without watchers.
    pub fn watch(self) -> Result<WatchStream, Status> {
        self.enter_stream()?;
        let (client, service) = (self.client.clone(), &self.client.service);
        let mut hub = service.hub.lock();
        if hub.position.is_none() {
            // Go clients give up for good when they hear "no leader".
            let reader = service.handle.reader().ok_or(errors::STATE_NOT_OPEN)?;
            let dispatcher = Dispatcher::new(service, reader);
            let position = dispatcher.delivered;
            spawn("watch", || dispatcher.run()).map_err(|_| errors::TOO_MANY_REQUESTS)?;
            hub.position = Some(position);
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
    pub(in crate::service) fn with_hub<T>(&self, change: impl FnOnce(&mut Hub) -> T) -> T {
        let mut hub = self.hub.lock();
        let (result, wakers) = (change(&mut hub), hub.take_wakers());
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
    /// [`WatchPayload::Rejected`].
    pub async fn create(&self, mut watch: Watch) -> Result<(), Status> {
        let permitted = self.admit(&mut watch).await;
        if permitted
            .as_ref()
            .is_err_and(|it| it.code == Code::Unavailable && *it != errors::AWAITS_AUTH)
        {
            // Unlike a rejection, the end of the stream makes clients try again.
            return permitted;
        }
        let (service, stream) = (&self.client.service, self.number);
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
        let id = |scope: &Scope| scope.keyspace().map(|it| it.id);
        if id(self.scope.get_or_init(|| scope.clone())) != id(&scope) {
            return Err(errors::KEYSPACE_CHANGED);
        }
        let Some(first) = self.scope.get().and_then(Scope::keyspace) else {
            return Ok(());
        };
        if client.is_metered {
            scope.admit_request().await?;
        }
        scope.inbound(watch);
        client.authorize(&*client.service.reader()?, Request::Watch(&watch.interval))?;
        (client.service.hub.lock()).set_keyspace(self.number, first);
        Ok(())
    }

    /// Returns the state as this stream's client may see it. Unlike a permission, a keyspace is
    /// checked for as long as the stream lasts, because its prefix can pass to another tenant.
    fn confine(&self, reader: Arc<Reader>) -> Result<Arc<Reader>, Status> {
        let Some(own) = self.scope.get().and_then(Scope::keyspace) else {
            return Ok(reader);
        };
        let current = reader.keyspace_of(self.client.credentials.as_ref());
        check_stream(own, current.as_deref())?;
        let current = current.ok_or(errors::KEYSPACE_CHANGED)?;
        Ok(Arc::new(reader.confined_to(current)))
    }

    /// Ends a watcher, if there is one of this ID.
    pub fn cancel(&self, id: i64) {
        let service = &self.client.service;
        let current = service.watched_revision();
        service.with_hub(|hub| hub.cancel(self.number, id, current));
    }

    /// Asks for [`WatchPayload::Progress`] once all watchers have had what has happened so far.
    pub fn request_progress(&self) {
        let service = &self.client.service;
        let current = service.watched_revision();
        service.hub.lock().ask_for_progress(self.number, current);
        service.handle.applied().notify_one();
    }

    /// Waits for the next responses. Nothing is lost when the wait is given up.
    pub async fn next(&self) -> Result<Vec<WatchResponse>, Status> {
        let (service, unsent) = (&self.client.service, &self.client.unsent);
        loop {
            let next = poll_fn(|task| {
                let current = service.watched_revision();
                service
                    .hub
                    .lock()
                    .poll(self.number, current, unsent, task.waker())
            });
            let responses = match next.await? {
                Next::Send(responses) => responses,
                Next::AwaitRoom(bytes) => {
                    // The caller counts the response when it has encoded it, before it waits again.
                    drop(unsent.wait(bytes).await);
                    continue;
                }
                Next::Replay(replay, watch, to) => {
                    Vec::from_iter(self.replay(replay, watch, to).await?)
                }
            };
            if !responses.is_empty() {
                let events = responses.iter().map(|it| it.events().len() as u64);
                service.metrics.server.events.inc_by(events.sum());
                let Some(scope) = self.scope.get().filter(|it| it.keyspace().is_some()) else {
                    return Ok(responses);
                };
                self.confine(service.reader()?)?;
                return scope.outbound(responses);
            }
        }
    }

    async fn replay(
        &self,
        replay: Replay,
        watch: Watch,
        to: Revision,
    ) -> Result<Option<WatchResponse>, Status> {
        let (service, id, fragment) = (&self.client.service, watch.id, watch.fragment);
        let Some((read, _reserved)) = self.read_history(&watch, (replay.from, to)).await? else {
            service.clock.timer(STATE_INTERVAL).await;
            return Ok(None);
        };
        let mut hub = service.hub.lock();
        match read {
            Ok((events, through)) => {
                let has_events = !events.is_empty();
                let is_wanted = hub.replayed(self.number, replay, through, has_events);
                let news = WatchPayload::Events {
                    events: events.into(),
                    fragment,
                };
                Ok((is_wanted && has_events).then_some(WatchResponse {
                    id,
                    revision: to,
                    news,
                }))
            }
            Err(kv::Error::Compacted { compacted }) => {
                hub.remove(replay.watcher);
                let (revision, news) = (Revision(0), WatchPayload::Compacted(compacted));
                Ok(Some(WatchResponse { id, revision, news }))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Reserves memory, then reads the next events. Returns `None` while there is no state.
    async fn read_history(
        &self,
        watch: &Watch,
        mut revisions: (Revision, Revision),
    ) -> Result<Option<(History, Held)>, Status> {
        let unsent = &self.client.unsent;
        let usual = if watch.fragment {
            FRAGMENTED_BYTES_MAX
        } else {
            MERGED_BYTES_MAX
        };
        let mut bytes_max = if unsent.has_room(COPIES * usual) {
            usual
        } else {
            MERGED_BYTES_MIN
        };
        loop {
            let Some(reserved) = unsent.wait(COPIES * bytes_max).await else {
                continue;
            };
            let (Some(reader), watch) = (self.client.service.handle.reader(), watch.clone()) else {
                return Ok(None);
            };
            let reader = self.confine(reader)?;
            let read = move || {
                Ok((
                    replay::read(&reader, &watch, revisions, bytes_max),
                    reserved,
                ))
            };
            match self.client.offload(read).await? {
                (Ok(Replayed::NeedsBytes(bytes)), _) => {
                    (bytes_max, revisions.1) = (bytes, revisions.0)
                }
                (Ok(Replayed::Events(events, through)), it) => {
                    return Ok(Some((Ok((events, through)), it)));
                }
                (Err(error), it) => return Ok(Some((Err(error), it))),
            }
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.client.service.hub.lock().close(self.number);
    }
}

//! Ends the watch streams and the connections of a keyspace that no longer serves them here.
//!
//! An idle client would otherwise not notice that its keys are now in another partition or cluster.
//! A connection is closed because a Kubernetes Service redirects only new ones.

use super::departure;
use crate::service::call::{Client, Service};
use crate::service::errors::{self, Status};
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::{sleep, spawn};
use quorate_kv::keyspace::{Keyspace, Keyspaces, Stage};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_millis(100);

/// The connections of one keyspace.
#[derive(Default)]
pub(super) struct Connections(Mutex<Vec<Weak<CancellationToken>>>);

impl Connections {
    pub(super) fn add(&self, client: &Client) {
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|it| it.strong_count() > 0);
            let open = all.len();
            all.reserve(open);
        }
        all.push(Arc::downgrade(&client.dismissal));
    }

    pub(super) fn dismiss(&self) {
        let all = std::mem::take(&mut *self.0.lock());
        all.iter()
            .filter_map(Weak::upgrade)
            .for_each(|token| token.cancel());
    }
}

impl Client {
    /// Completes when this connection's keyspace has moved to another cluster, with the error for
    /// its streams. The connection should then be closed.
    pub(crate) fn dismissed(&self) -> impl Future<Output = Status> + Send + use<> {
        let dismissal = Arc::clone(&self.dismissal);
        async move {
            dismissal.cancelled().await;
            departure(&[])
        }
    }

    /// Ties this connection to its user's keyspace after a rejection, so that a move closes it.
    pub(in crate::service) fn follow_keyspace(&self) {
        let (Some(reader), Some(credentials)) = (self.service.handle.reader(), &self.credentials)
        else {
            return;
        };
        let table = reader.keyspaces();
        self.scope(table.of_client(&credentials.user).cloned());
        if table
            .tombstone(&credentials.user)
            .is_some_and(|it| it.moved.is_some())
        {
            self.dismissal.cancel();
        }
    }
}

/// The user of a watch stream, and that user's keyspace when the stream was admitted.
#[derive(Clone)]
pub(in crate::service) struct Tenancy {
    pub user: Arc<str>,
    pub keyspace: Option<Arc<Keyspace>>,
}

impl Tenancy {
    /// Checks that the stream can continue, and returns the current state of its keyspace.
    pub(in crate::service) fn check<'a>(
        &self,
        table: &'a Keyspaces,
    ) -> Result<Option<&'a Arc<Keyspace>>, Status> {
        if let Some(tombstone) = table.tombstone(&self.user).filter(|it| it.moved.is_some()) {
            return Err(tombstone.rejection().into());
        }
        let (before, now) = match (&self.keyspace, table.of_client(&self.user)) {
            (None, None) if !table.confines(&self.user) => return Ok(None),
            (Some(before), Some(now)) if before.id == now.id => (before, now),
            _ => return Err(errors::KEYSPACE_CHANGED),
        };
        now.check_serving().map_err(|error| Status::from(&error))?;
        let is_same =
            Arc::ptr_eq(&now.routing, &before.routing) || now.routing.owned == before.routing.owned;
        is_same.then_some(Some(now)).ok_or(errors::KEYSPACE_CHANGED)
    }
}

impl Service {
    /// Starts the thread that disconnects clients of moved keyspaces, unless it is running.
    pub(in crate::service) fn follow_departures(self: &Arc<Self>) {
        if self.follows_departures.swap(true, Ordering::Relaxed) {
            return;
        }
        let weak = Arc::downgrade(self);
        let follow = move || {
            let mut checked = Weak::new();
            loop {
                sleep(INTERVAL);
                let Some(service) = weak.upgrade() else {
                    return;
                };
                if let Some(table) = service.handle.reader().map(|it| it.keyspaces()) {
                    service.end_departed(&table, checked.as_ptr() != Arc::as_ptr(&table));
                    checked = Arc::downgrade(&table);
                }
            }
        };
        if spawn("keyspaces", follow).is_err() {
            self.follows_departures.store(false, Ordering::Relaxed);
        }
    }

    fn end_departed(&self, table: &Keyspaces, is_new: bool) {
        self.with_hub(|hub| {
            // Skip a stream that was admitted under a newer keyspace table than `table`.
            let check = |stream: &Tenancy| {
                let is_later = stream
                    .keyspace
                    .as_ref()
                    .is_some_and(|it| table.is_older_than(it));
                (!is_later).then(|| stream.check(table).map(drop))
            };
            hub.check_keyspaces(is_new, check);
        });
        let mut tenants = self.tenants.lock();
        if is_new {
            self.forget_removed(&mut tenants, table);
        }
        let moved = table
            .moving()
            .filter(|it| matches!(it.stage, Stage::Moved { .. }));
        for tenant in moved.filter_map(|it| tenants.get(&it.name)) {
            tenant.connections.dismiss();
        }
    }
}

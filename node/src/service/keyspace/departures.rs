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
        let mut tokens = self.0.lock();
        // Forget closed connections only when the list is full. Leaving as many free places as
        // there are open ones keeps the average cost of a call constant.
        if tokens.len() == tokens.capacity() {
            tokens.retain(|token| token.strong_count() > 0);
            let open = tokens.len();
            tokens.reserve(open);
        }
        tokens.push(Arc::downgrade(&client.dismissal));
    }

    pub(super) fn dismiss(&self) {
        let tokens = std::mem::take(&mut *self.0.lock());
        tokens
            .iter()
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

        // If the keyspace has moved already, close the connection now.
        if table
            .tombstone(&credentials.user)
            .is_some_and(|tombstone| tombstone.moved.is_some())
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
        if let Some(tombstone) = table
            .tombstone(&self.user)
            .filter(|tombstone| tombstone.moved.is_some())
        {
            return Err(tombstone.rejection().into());
        }

        // The user must still have the same keyspace, or still have none.
        let (before, now) = match (&self.keyspace, table.of_client(&self.user)) {
            (None, None) if !table.confines(&self.user) => return Ok(None),
            (Some(before), Some(now)) if before.id == now.id => (before, now),
            _ => return Err(errors::KEYSPACE_CHANGED),
        };

        // That keyspace must still serve the same key ranges in this cluster.
        now.check_serving().map_err(|error| Status::from(&error))?;
        let owns_same_ranges =
            Arc::ptr_eq(&now.routing, &before.routing) || now.routing.owned == before.routing.owned;
        owns_same_ranges
            .then_some(Some(now))
            .ok_or(errors::KEYSPACE_CHANGED)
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
            // The weak pointer keeps the table's address from being reused by a later table.
            let mut checked = Weak::new();
            loop {
                sleep(INTERVAL);
                let Some(service) = weak.upgrade() else {
                    return;
                };
                if let Some(table) = service.handle.reader().map(|reader| reader.keyspaces()) {
                    service.end_departed(&table, checked.as_ptr() != Arc::as_ptr(&table));
                    checked = Arc::downgrade(&table);
                }
            }
        };

        // If the thread cannot start, the next call tries again.
        if spawn("keyspaces", follow).is_err() {
            self.follows_departures.store(false, Ordering::Relaxed);
        }
    }

    /// Ends the watch streams that `table` no longer allows, and closes the connections of removed
    /// and moved keyspaces. `is_new_table` is whether the table has changed since the last call.
    fn end_departed(&self, table: &Keyspaces, is_new_table: bool) {
        self.with_hub(|hub| {
            // Skip a stream that was admitted under a newer keyspace table than `table`.
            let check = |stream: &Tenancy| {
                let is_later = stream
                    .keyspace
                    .as_ref()
                    .is_some_and(|keyspace| table.is_older_than(keyspace));
                (!is_later).then(|| stream.check(table).map(drop))
            };
            hub.check_keyspaces(is_new_table, check);
        });

        let mut tenants = self.tenants.lock();
        if is_new_table {
            self.forget_removed(&mut tenants, table);
        }

        let moved = table
            .moving()
            .filter(|keyspace| matches!(keyspace.stage, Stage::Moved { .. }));
        for tenant in moved.filter_map(|keyspace| tenants.get(&keyspace.name)) {
            tenant.connections.dismiss();
        }
    }
}

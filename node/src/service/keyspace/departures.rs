//! Ends the watch streams and the connections of a keyspace that no longer serves them here.
//!
//! An idle client would otherwise not notice that its keys are now in another partition or cluster.
//! A connection is closed because a Kubernetes Service redirects only new ones.

use crate::service::call::{Client, Service};
use crate::service::errors::{self, Status};
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::{sleep, spawn};
use quorate_kv::keyspace::{Keyspace, Keyspaces, Stage};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

const INTERVAL: Duration = Duration::from_millis(100);

/// The connections of one keyspace.
#[derive(Default)]
pub(super) struct Connections(Mutex<Vec<Weak<Notify>>>);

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
            .for_each(|it| it.notify_one());
    }
}

impl Client {
    /// Returns when the connection should be closed, because its keyspace has left this cluster.
    pub(crate) async fn dismissed(&self) {
        self.dismissal.notified().await;
    }
}

/// Checks that a watch stream can continue, which was opened when its keyspace was `before`.
pub(in crate::service) fn check_stream(
    before: &Keyspace,
    now: Option<&Keyspace>,
) -> Result<(), Status> {
    let now = now
        .filter(|it| it.id == before.id)
        .ok_or(errors::KEYSPACE_CHANGED)?;
    now.check_serving().map_err(|error| Status::from(&error))?;
    let is_same =
        Arc::ptr_eq(&now.routing, &before.routing) || now.routing.owned == before.routing.owned;
    is_same.then_some(()).ok_or(errors::KEYSPACE_CHANGED)
}

impl Service {
    /// Starts the one thread that checks all keyspaces. It ends with the service.
    pub(super) fn follow_departures(self: &Arc<Self>) {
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
            // A stream may have been admitted by a later table than this one.
            let check = |before: &Keyspace| match table.is_older_than(before) {
                true => None,
                false => Some(check_stream(
                    before,
                    table.get(&before.name).map(Arc::as_ref),
                )),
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

//! Keyspaces: key prefixes to which named clients are confined.
//!
//! A keyspace has its own leases, compaction and limits. This module holds the table and its rules.
//! `access` enforces the confinement, and the service adds and strips the prefix.
//! `docs/design/keyspaces.md` explains the design.

mod export;
mod moves;
mod reads;
mod routes;
#[cfg(test)]
mod tests;
mod types;

pub use export::Changes;
pub use moves::{Entry, MoveStep, Page, Stage};
pub use routes::{Partition, RouteChange, Routing, Span, Table};
pub use types::*;

use quorate_base::codec::codec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An immutable snapshot of all keyspaces.
#[derive(Clone, Debug, Default)]
pub struct Keyspaces {
    by_name: BTreeMap<Arc<str>, Arc<Keyspace>>,
    /// The name of each client's keyspace. It is shared, so that a compaction need not copy it.
    by_client: Arc<BTreeMap<Arc<str>, Arc<str>>>,
    /// The keyspaces that are not [`Stage::Active`], by ID.
    moving: BTreeMap<u64, Arc<Keyspace>>,
    /// Counts the changes to the settings of all keyspaces, so that no generation is used twice.
    pub(crate) generation: u64,
}

/// The name of a row in the revision log.
pub(crate) enum Row {
    Generation,
    Keyspace(Arc<str>),
}

codec! {
    enum Row { 0 = Generation, 1 = Keyspace(name) }
}

impl Keyspaces {
    /// Returns the keyspace with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Keyspace>> {
        self.by_name.get(name)
    }

    /// Returns all keyspaces, ordered by name.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Arc<Keyspace>> {
        self.by_name.values()
    }

    /// Returns the keyspaces that are not [`Stage::Active`].
    pub fn moving(&self) -> impl ExactSizeIterator<Item = &Arc<Keyspace>> {
        self.moving.values()
    }

    /// Returns the keyspace with this ID unless it is active.
    pub(crate) fn moving_with_id(&self, id: u64) -> Option<&Arc<Keyspace>> {
        self.moving.get(&id)
    }

    /// Returns the keyspace to which a user or a certificate's common name is confined.
    pub fn of_client(&self, client: &str) -> Option<&Arc<Keyspace>> {
        self.by_name.get(self.by_client.get(client)?)
    }

    /// Returns the current state of `keyspace`, or `None` if it was removed.
    pub fn current(&self, keyspace: &Keyspace) -> Option<&Arc<Keyspace>> {
        self.get(&keyspace.name).filter(|it| it.id == keyspace.id)
    }

    /// Returns whether `keyspace` was changed after this snapshot was taken.
    pub fn is_older_than(&self, keyspace: &Keyspace) -> bool {
        self.generation < keyspace.generation
    }

    /// Returns whether a keyspace with this ID had been created and was removed again.
    pub fn has_removed(&self, name: &str, id: u64) -> bool {
        id <= self.generation && self.get(name).is_none_or(|it| it.id != id)
    }

    /// Returns the keyspace that a stored key belongs to.
    pub(crate) fn of_key(&self, key: &[u8]) -> Option<&Arc<Keyspace>> {
        let rest = key.strip_prefix(ROOT_PREFIX.as_bytes())?;
        let name = rest.split(|byte| *byte == b'/').next()?;
        let keyspace = self.get(std::str::from_utf8(name).ok()?)?;
        keyspace.strip(key).map(|_| keyspace)
    }

    /// Returns the keyspace with this name if it has this generation.
    pub(crate) fn expect(
        &self,
        name: &Arc<str>,
        generation: u64,
    ) -> Result<&Arc<Keyspace>, KeyspaceError> {
        let name = Arc::clone(name);
        match self.get(&name) {
            None => Err(KeyspaceError::NotFound(name)),
            Some(keyspace) if keyspace.generation == generation => Ok(keyspace),
            Some(_) => Err(KeyspaceError::Changed(name)),
        }
    }

    /// Checks that no other keyspace has one of these clients.
    pub(crate) fn check_clients(
        &self,
        name: &str,
        settings: &Settings,
    ) -> Result<(), KeyspaceError> {
        for client in &settings.clients {
            if let Some(other) = self.of_client(client).filter(|it| &*it.name != name) {
                return Err(KeyspaceError::ClientTaken {
                    client: Arc::clone(client),
                    keyspace: Arc::clone(&other.name),
                });
            }
        }
        Ok(())
    }

    /// Inserts, replaces or removes a keyspace.
    pub(crate) fn set(&mut self, name: &Arc<str>, keyspace: Option<Arc<Keyspace>>) {
        let before = match &keyspace {
            Some(keyspace) => self.by_name.insert(Arc::clone(name), Arc::clone(keyspace)),
            None => self.by_name.remove(name),
        };
        if let Some(before) = &before {
            self.moving.remove(&before.id);
        }
        let moving = keyspace.iter().filter(|it| it.stage != Stage::Active);
        self.moving.extend(moving.map(|it| (it.id, Arc::clone(it))));
        let [old, new] = [&before, &keyspace].map(|it| it.as_ref().map(|it| &it.settings.clients));
        if old == new {
            return;
        }
        let by_client = Arc::make_mut(&mut self.by_client);
        for client in old.into_iter().flatten() {
            by_client.remove(client);
        }
        let added = new.into_iter().flatten();
        by_client.extend(added.map(|client| (Arc::clone(client), Arc::clone(name))));
    }
}

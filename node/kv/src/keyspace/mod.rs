//! Keyspaces: key prefixes to which named clients are confined.
//!
//! A keyspace has its own leases, compaction and limits. This module holds the table and its rules.
//! `access` enforces the confinement, and the service adds and strips the prefix.
//! `docs/internals/keyspaces.md` explains the design.

mod credentials;
mod export;
mod lineage;
mod moves;
mod reads;
mod routes;
mod rows;
#[cfg(test)]
mod tests;
mod types;

pub use credentials::{ClientCredentials, Credential};
pub use export::Changes;
pub(crate) use lineage::identity_of;
pub use lineage::{Lineage, Origins, Tombstone};
pub use moves::{Entry, MoveStep, Page, Restoring, Stage};
pub use routes::{Partition, RouteChange, Routing, Span, Table};
pub(crate) use rows::{Row, Rows};
pub use types::*;

use crate::types::Interval;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An immutable snapshot of all keyspaces.
#[derive(Clone, Debug, Default)]
pub struct Keyspaces {
    by_name: BTreeMap<Arc<str>, Arc<Keyspace>>,
    /// The name of each client's keyspace. It is shared, so that a compaction need not copy it.
    by_client: Arc<BTreeMap<Arc<str>, Arc<str>>>,
    /// The keyspaces that are not [`Stage::Active`], by ID.
    moving: BTreeMap<u64, Arc<Keyspace>>,
    /// The former clients, by name. A current client has a tombstone only while its keyspace is
    /// being copied in from another cluster.
    pub(crate) tombstones: Arc<BTreeMap<Arc<str>, Tombstone>>,
    /// Counts the changes to the settings of all keyspaces, so that no generation is used twice.
    pub(crate) generation: u64,
}

/// Returns `NAME` for a key under `keyspaces/NAME/`, whether or not that keyspace exists.
pub(crate) fn owner_of(key: &[u8]) -> Option<&[u8]> {
    let rest = key.strip_prefix(ROOT_PREFIX.as_bytes())?;
    let mut name = rest.iter().take(NAME_BYTES_MAX + 1);
    Some(&rest[..name.position(|byte| *byte == b'/')?])
}

/// The keyspaces whose keys a range can contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner<'a> {
    None,
    One(&'a [u8]),
    Several,
}

impl<'a> Owner<'a> {
    pub(crate) fn of_key(key: &'a [u8]) -> Self {
        owner_of(key).map_or(Self::None, Self::One)
    }
}

pub(crate) fn owner_of_range(range: &Interval) -> Owner<'_> {
    let name = owner_of(range.start());
    let ends_inside = |end: &[u8]| {
        let name = name.unwrap_or_default();
        let rest = end.strip_prefix(ROOT_PREFIX.as_bytes());
        matches!(
            rest.and_then(|it| it.strip_prefix(name)),
            Some([b'/', ..] | b"0")
        )
    };
    match (name, range) {
        (_, Interval::Key(key)) => Owner::of_key(key),
        (Some(name), Interval::Between { end, .. }) if ends_inside(end) => Owner::One(name),
        _ if range.overlaps(&Interval::prefix(ROOT_PREFIX.into())) => Owner::Several,
        _ => Owner::None,
    }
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

    /// Returns the keyspace with this ID, if a move has put it in a stage other than `Active`.
    pub(crate) fn moving_with_id(&self, id: u64) -> Option<&Arc<Keyspace>> {
        self.moving.get(&id)
    }

    /// Returns the keyspace to which a user or a certificate's common name is confined.
    pub fn of_client(&self, client: &str) -> Option<&Arc<Keyspace>> {
        self.by_name.get(self.by_client.get(client)?)
    }

    /// Returns the tombstone of a former client.
    pub fn tombstone(&self, client: &str) -> Option<&Tombstone> {
        self.tombstones.get(client)
    }

    /// Returns all former clients with their tombstones, ordered by name.
    pub fn tombstones(&self) -> impl Iterator<Item = (&Arc<str>, &Tombstone)> {
        self.tombstones.iter()
    }

    /// Returns whether a user's roles are ignored, because it has a keyspace or a tombstone.
    pub fn confines(&self, client: &str) -> bool {
        self.by_client.contains_key(client) || self.tombstones.contains_key(client)
    }

    /// Returns a keyspace that is not active and has keys in `range`.
    pub(crate) fn moving_in(&self, range: &Interval) -> Option<&Arc<Keyspace>> {
        match owner_of_range(range) {
            Owner::None => None,
            Owner::One(name) => self.get(std::str::from_utf8(name).ok()?),
            Owner::Several => self.moving().find(|it| range.overlaps(&it.keys())),
        }
        .filter(|keyspace| keyspace.stage != Stage::Active && range.overlaps(&keyspace.keys()))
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

    /// Returns the keyspace that has a stored key.
    pub fn of_key(&self, key: &[u8]) -> Option<&Arc<Keyspace>> {
        let keyspace = self.get(std::str::from_utf8(owner_of(key)?).ok()?)?;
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
        clients: &BTreeSet<Arc<str>>,
    ) -> Result<(), KeyspaceError> {
        for client in clients {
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
        self.moving
            .extend(moving.map(|keyspace| (keyspace.id, Arc::clone(keyspace))));
        let [old, new] =
            [&before, &keyspace].map(|row| row.as_ref().map(|it| &it.settings.clients));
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

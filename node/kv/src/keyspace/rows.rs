//! The revision log records that store keyspaces, and how they are loaded at startup.

use super::{ClientCredentials, Keyspace, Keyspaces, Restoring, Tombstone};
use crate::rebuild::{decode_row, decode_unless_gone};
use crate::types::Revision;
use quorate_base::codec::{DecodeError, codec};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The key of a keyspace record in the revision log.
pub(crate) enum Row {
    Generation,
    Keyspace(Arc<str>),
    /// The identity of the keyspace with this ID.
    Identity(u64),
    /// One page of a keyspace's original mod revisions, by keyspace ID and first stored revision.
    Origins(u64, Revision),
    /// The tombstone of this client.
    Tombstone(Arc<str>),
    /// The credentials that a move has brought for the keyspace with this ID.
    Credentials(u64),
    /// The unfinished restore of the keyspace with this ID.
    Restoring(u64),
}

codec! {
    enum Row {
        0 = Generation,
        1 = Keyspace(name),
        2 = Identity(id),
        3 = Origins(id, first),
        4 = Tombstone(client),
        5 = Credentials(id),
        6 = Restoring(id),
    }
}

/// The latest version of each keyspace record. Older versions may conflict over a client.
#[derive(Default)]
pub(crate) struct Rows {
    generation: u64,
    keyspaces: BTreeMap<Arc<str>, Keyspace>,
    identities: BTreeMap<u64, u64>,
    origins: BTreeMap<(u64, Revision), Arc<Vec<Revision>>>,
    tombstones: BTreeMap<Arc<str>, Tombstone>,
    credentials: BTreeMap<u64, Arc<ClientCredentials>>,
    restores: BTreeMap<u64, Restoring>,
}

impl Rows {
    pub(crate) fn add(&mut self, name: &[u8], row: &[u8]) -> Result<(), DecodeError> {
        match decode_row(name)? {
            Row::Generation => self.generation = decode_row(row)?,
            Row::Keyspace(name) => set(&mut self.keyspaces, name, decode_unless_gone(row)?),
            Row::Identity(id) => set(&mut self.identities, id, decode_unless_gone(row)?),
            Row::Origins(id, first) => {
                set(&mut self.origins, (id, first), decode_unless_gone(row)?)
            }
            Row::Tombstone(client) => set(&mut self.tombstones, client, decode_unless_gone(row)?),
            Row::Credentials(id) => set(&mut self.credentials, id, decode_unless_gone(row)?),
            Row::Restoring(id) => set(&mut self.restores, id, decode_unless_gone(row)?),
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Keyspaces {
        let mut table = Keyspaces {
            generation: self.generation,
            tombstones: Arc::new(self.tombstones),
            ..Keyspaces::default()
        };
        for (name, mut keyspace) in self.keyspaces {
            let id = keyspace.id;
            let lineage = &mut keyspace.lineage;
            lineage.identity = self.identities.get(&id).copied();
            lineage.credentials = self.credentials.get(&id).cloned();
            lineage.restoring = self.restores.get(&id).cloned();
            let pages = self.origins.range((id, Revision(0))..(id + 1, Revision(0)));
            pages.for_each(|((_, first), page)| lineage.origins.add(*first, Arc::clone(page)));
            table.set(&name, Some(Arc::new(keyspace)));
        }
        table
    }
}

fn set<K: Ord, V>(rows: &mut BTreeMap<K, V>, name: K, row: Option<V>) {
    match row {
        Some(row) => rows.insert(name, row),
        None => rows.remove(&name),
    };
}

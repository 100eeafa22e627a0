//! The state that survives a keyspace's move or removal: identity, mod revisions and tombstones.

use super::{ClientCredentials, Keyspace, KeyspaceError, Restoring};
use crate::auth::AuthError;
use crate::error::Error;
use crate::types::Revision;
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state that a keyspace keeps when it moves to another cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The keyspace's identity, or `None` if it was created or moved below feature level 4.
    pub identity: Option<u64>,
    /// The mod revisions that copied keys had in their source cluster, which clients still see.
    pub origins: Origins,
    /// The credentials that a move has brought. They are kept only until the activation.
    pub credentials: Option<Arc<ClientCredentials>>,
    /// The restore that has started to change the keys. The keyspace cannot move until it ends.
    pub restoring: Option<Restoring>,
}

/// Encodes nothing. A `Lineage` is stored in separate records, to keep the keyspace format stable.
impl Codec for Lineage {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(_: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self::default())
    }
}

/// The mod revisions of keys that were copied from another cluster.
///
/// Each copied key is stored at a separate revision. The keys of one page have consecutive
/// revisions, and the map is keyed by the first of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origins(Option<Arc<BTreeMap<Revision, Arc<Vec<Revision>>>>>);

impl Origins {
    /// Returns the original mod revisions of a keyspace's copied keys, or an empty map for `None`.
    pub(crate) fn of(keyspace: Option<&Keyspace>) -> Self {
        keyspace.map_or_else(Self::default, |keyspace| keyspace.lineage.origins.clone())
    }

    /// Returns the mod revision that clients see for a key that is stored at `revision`.
    pub fn shown(&self, revision: i64) -> i64 {
        let original = self.0.as_ref().and_then(|pages| {
            let (first, page) = pages.range(..=Revision(revision)).next_back()?;
            page.get(usize::try_from(revision - first.0).ok()?)
        });
        original.map_or(revision, |original| original.0)
    }

    pub(crate) fn add(&mut self, first: Revision, page: Arc<Vec<Revision>>) {
        Arc::make_mut(self.0.get_or_insert_default()).insert(first, page);
    }

    /// Returns the first stored revision of each page of copied keys.
    pub(crate) fn pages(&self) -> impl Iterator<Item = Revision> {
        self.0.iter().flat_map(|pages| pages.keys().copied())
    }
}

/// Marks a former client of a keyspace, so that its requests are rejected whatever its roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstone {
    /// The name of the keyspace.
    pub keyspace: Arc<str>,
    /// The last generation of the keyspace that listed this client.
    pub generation: u64,
    /// The ID of the move that relocated the keyspace, and the URLs that its clients are sent to.
    pub moved: Option<(u64, Vec<String>)>,
}

impl Tombstone {
    /// Returns the error with which the former client's requests are rejected.
    pub fn rejection(&self) -> Error {
        match &self.moved {
            Some((_, endpoints)) => KeyspaceError::Moved(endpoints.clone()).into(),
            None => AuthError::Denied.into(),
        }
    }
}

codec! {
    struct Tombstone { keyspace, generation, moved }
}

/// Combines numbers into an identity, which is never 0. Stored identities depend on this formula.
pub(crate) fn identity_of(numbers: &[u64]) -> u64 {
    let mix = |sum: u64, number: &u64| {
        let mixed = (sum.rotate_left(23) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ (mixed >> 29)
    };
    numbers.iter().fold(0, mix).max(1)
}

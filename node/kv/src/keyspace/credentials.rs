//! The credentials that move with a keyspace, and the rule for which users they may replace.

use super::{Keyspace, Keyspaces, Stage};
use crate::auth::{Auth, User};
use quorate_base::codec::codec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The move ID of an import. It has no source cluster, so its clients are this cluster's users.
const IMPORT_ID: u64 = u64::MAX;
/// The longest password hash that can move. A bcrypt hash has 60 bytes.
pub(super) const HASH_BYTES_MAX: usize = 1024;

/// How a client of a keyspace authenticates. A certificate with its name is accepted in each case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The client is not a user.
    NoUser,
    /// The client is a user without a password.
    NoPassword,
    /// The client is a user with this password hash.
    Password(String),
}

/// The credential of each client of a keyspace, by name.
pub type ClientCredentials = BTreeMap<Arc<str>, Credential>;

codec! {
    enum Credential { 0 = NoUser, 1 = NoPassword, 2 = Password(hash) }
}

impl Credential {
    /// Returns the credential that the name `client` has in this cluster.
    pub(crate) fn of(auth: &Auth, client: &str) -> Self {
        match auth.user(client) {
            Ok(user) => user.hash.clone().map_or(Self::NoPassword, Self::Password),
            Err(_) => Self::NoUser,
        }
    }
}

impl Keyspace {
    /// Returns the credentials that open this keyspace. For the target of a move, these are the
    /// ones that the move has brought, if any.
    pub fn credentials(&self, auth: &Auth) -> Option<ClientCredentials> {
        if matches!(self.stage, Stage::Filling { .. }) {
            return self.lineage.credentials.as_deref().cloned();
        }
        let clients = self.settings.clients.iter();
        let with_credential =
            |client: &Arc<str>| (Arc::clone(client), Credential::of(auth, client));
        Some(clients.map(with_credential).collect())
    }

    /// Returns whether a move is copying this keyspace here from another cluster.
    pub(crate) fn is_arriving(&self) -> bool {
        matches!(self.stage, Stage::Filling { .. }) && self.arrived_by != IMPORT_ID
    }

    /// Returns the credential that the move has brought for a current client.
    pub(crate) fn brought(&self, client: &str) -> Option<&Credential> {
        let credential = self.lineage.credentials.as_ref()?.get(client);
        credential.filter(|_| self.settings.clients.contains(client))
    }
}

impl Keyspaces {
    /// Returns whether a move will replace the user `client` when it activates its copy.
    pub fn awaits_user(&self, auth: &Auth, client: &str) -> bool {
        let arriving = self
            .of_client(client)
            .filter(|keyspace| keyspace.is_arriving());
        let brought = arriving.and_then(|keyspace| keyspace.brought(client));
        brought.is_some_and(|credential| *credential != Credential::of(auth, client))
    }

    /// Returns whether `client` still has the credential that a completed move has brought.
    pub fn has_moved_credential(&self, auth: &Auth, client: &str) -> bool {
        let arrived = self
            .of_client(client)
            .filter(|keyspace| !keyspace.is_arriving());
        let brought = arrived.and_then(|keyspace| keyspace.brought(client));
        brought.is_some_and(|credential| *credential == Credential::of(auth, client))
    }

    /// Returns whether an arriving client of the keyspace `name` may replace the user of its name
    /// without the administrator's consent.
    ///
    /// That is the case if the user loses nothing: it was left behind by a keyspace of this name,
    /// or it has no roles and was evidently added for the client.
    pub(crate) fn may_replace(
        &self,
        name: &str,
        client: &str,
        user: &User,
        credential: &Credential,
    ) -> bool {
        match self.tombstone(client) {
            Some(tombstone) => &*tombstone.keyspace == name,
            None => {
                user.roles.is_empty()
                    && (user.hash.is_none() || matches!(credential, Credential::Password(_)))
            }
        }
    }
}

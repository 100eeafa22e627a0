//! Ensures that a move does not change which credentials open a keyspace.
//!
//! The target stores the source's credentials with the copy, and changes its users only at the
//! activation. A canceled move therefore changes no user.

use super::Store;
use crate::auth::AuthOp;
use crate::error::Error;
use crate::keyspace::{ClientCredentials, Credential, Keyspace, KeyspaceError, Keyspaces, Row};
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::mark;
use quorate_storage::revision_log::MetaKind;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Store {
    /// Sets the clients of a move's target, and stores their credentials. Rejects a new client
    /// that has the name of an unrelated user, unless that name is in `adopted`.
    pub(super) fn bind_clients(
        &mut self,
        table: &Keyspaces,
        keyspace: &mut Keyspace,
        credentials: &ClientCredentials,
        adopted: &BTreeSet<Arc<str>>,
    ) -> Result<(), KeyspaceError> {
        let clients = credentials.keys().cloned().collect();
        table.check_clients(&keyspace.name, &clients)?;
        let auth = self.shared.auth.load_full();
        for (client, credential) in credentials {
            let is_taken = keyspace.brought(client).is_none()
                && auth
                    .user(client)
                    .is_ok_and(|user| !table.may_replace(&keyspace.name, client, user, credential));
            if is_taken && !adopted.contains(client) {
                return Err(KeyspaceError::UserTaken(Arc::clone(client)));
            }
        }
        keyspace.settings.clients = clients;
        self.save_credentials(keyspace, Some(Arc::new(credentials.clone())));
        Ok(())
    }

    /// Rejects `clients` for a move's target if the move has brought no credential for one of them,
    /// and a user of this cluster would open the keyspace or lose its access instead.
    pub(super) fn check_unbound_clients(
        &self,
        table: &Keyspaces,
        keyspace: &Keyspace,
        clients: &BTreeSet<Arc<str>>,
    ) -> Result<(), KeyspaceError> {
        if self.feature_level() < FeatureLevel::MOVED_CREDENTIALS || !keyspace.is_arriving() {
            return Ok(());
        }
        let auth = self.shared.auth.load();
        for client in clients {
            let is_taken = keyspace.brought(client).is_none()
                && auth.user(client).is_ok_and(|user| {
                    user.hash.is_some()
                        || !table.may_replace(&keyspace.name, client, user, &Credential::NoUser)
                });
            if is_taken {
                return Err(KeyspaceError::CredentialMissing(Arc::clone(client)));
            }
        }
        Ok(())
    }

    /// Gives each client of a move's target the user that it has in the source, or none. A user
    /// that is replaced loses its tokens and its roles. The source is sealed by now, so a rejection
    /// would leave the keyspace without a cluster.
    pub(super) fn install_credentials(&mut self, keyspace: &Keyspace) -> Result<(), Error> {
        if !keyspace.is_arriving() {
            return Ok(());
        }
        for client in &keyspace.settings.clients {
            if let Some(credential) = keyspace.brought(client) {
                self.replace_user(client, credential)?;
            }
        }
        Ok(())
    }

    /// No change is rejected, because the name and the hash were validated when they were bound.
    fn replace_user(&mut self, client: &str, credential: &Credential) -> Result<(), Error> {
        let auth = self.shared.auth.load_full();
        let current = Credential::of(&auth, client);
        let has_roles = auth.user(client).is_ok_and(|user| !user.roles.is_empty());
        if current == *credential && !has_roles {
            return Ok(());
        }
        let user = client.to_owned();
        if current != Credential::NoUser {
            mark!("keyspace: a move replaces a user");
            self.change_auth(&AuthOp::DeleteUser { user: user.clone() })?;
        }
        let hash = match credential {
            Credential::NoUser => return Ok(()),
            Credential::NoPassword => None,
            Credential::Password(hash) => Some(hash.clone()),
        };
        self.change_auth(&AuthOp::AddUser { user, hash })
    }

    pub(super) fn save_credentials(
        &mut self,
        keyspace: &mut Keyspace,
        credentials: Option<Arc<ClientCredentials>>,
    ) {
        if keyspace.lineage.credentials != credentials {
            let row = Row::Credentials(keyspace.id);
            self.save_row(MetaKind::Keyspace, &row, credentials.as_ref());
            keyspace.lineage.credentials = credentials;
        }
    }
}

//! Applies the users and roles that the operator declares.
//!
//! The caller needs no user, because the admin port has already admitted it. Any client of that
//! port could add a member anyway.
//!
//! A declaration never changes which credentials open a keyspace that has moved here. It takes over
//! a user that the move has brought only by declaring the same password.

use super::call::Call;
use super::errors::{Code, Status};
use quorate_kv::Op;
use quorate_kv::auth::{AuthOp, Declared};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Call<'_> {
    /// Changes users and roles to match `declared`, and returns a description of each change. With
    /// `dry_run`, it changes nothing. An error does not undo the changes that were already applied.
    pub async fn declare_auth(
        self,
        mut declared: Declared,
        dry_run: bool,
    ) -> Result<Vec<String>, Status> {
        let service = &self.client.service;
        service.handle.read_barrier().await?;
        let keyspaces = service.reader()?.keyspaces();
        let auth = service.reader()?.auth();
        let has_moved = |user: &str| keyspaces.has_moved_credential(&auth, user);

        // Replace each password by a hash. An unchanged password keeps its stored hash, so that it
        // does not appear as a change.
        let mut declared_users = BTreeSet::new();
        let mut taken_over = BTreeSet::new();
        for (user, password) in declared.passwords() {
            let stored = auth.user(user).ok().and_then(|user| user.hash.clone());
            let mut hash = self
                .hash_for(user, password.clone(), stored.clone())
                .await?;
            if has_moved(user) && stored.as_ref() == Some(&hash) {
                // With a new hash of the same password, the declaration takes the user over.
                hash = self
                    .client
                    .hashing(service.hasher(password.clone())?)
                    .await??;
                taken_over.insert(user.to_owned());
            }
            *password = hash;
            declared_users.insert(user);
        }
        (service.compared.lock()).retain(|user, _| declared_users.contains(user.as_str()));

        // Unless the declaration has taken a moved user over, it cannot delete that user, change
        // its password, or grant it a role. It can still revoke roles.
        let is_kept = |user: &str| has_moved(user) && !taken_over.contains(user);
        let mut changes = auth.changes_to(&declared);
        let mut conflict = None;
        changes.retain(|change| match change {
            AuthOp::AddUser { user, .. } | AuthOp::SetPassword { user, .. } if is_kept(user) => {
                conflict = Some(user.clone());
                false
            }
            AuthOp::DeleteUser { user } | AuthOp::GrantRole { user, .. } => !is_kept(user),
            _ => true,
        });

        for change in changes.iter().filter(|_| !dry_run) {
            let applied = service.handle.propose(Op::Auth(change.clone())).await?;
            if let Err(error) = applied.result {
                let text = format!("cannot {change}: {}", Status::from(error).message);
                return Err(Status::new(Code::FailedPrecondition, text));
            }
            tracing::info!(
                change = change.to_string(),
                by = %self.client.caller,
                "applied a declared auth change"
            );
        }

        // A conflict is reported last, so that it does not block the other changes.
        let mut descriptions = Vec::from_iter(changes.iter().map(ToString::to_string));
        if let Some(user) = conflict {
            let text = format!(
                "the user {user:?} is declared with another password than the one that has moved \
                 here with its keyspace. Declare that password, or remove the user from the list"
            );
            if !dry_run {
                return Err(Status::new(Code::FailedPrecondition, text));
            }
            // A dry run must not fail, or the operator would not apply the other changes.
            descriptions.push(text);
        }
        Ok(descriptions)
    }

    /// Returns the stored hash if it matches `password`, or else a new hash.
    async fn hash_for(
        self,
        user: &str,
        password: String,
        stored: Option<String>,
    ) -> Result<String, Status> {
        let service = Arc::clone(&self.client.service);
        let user = user.to_owned();

        // The digest covers the stored hash, so a change of either input misses the cache.
        let salt = Sha256::digest(stored.as_deref().unwrap_or_default());
        let digest = Sha256::new_with_prefix(salt).chain_update(&password);
        let digest: [u8; 32] = digest.finalize().into();
        if let Some((cached_digest, hash)) = service.compared.lock().get(&user)
            && *cached_digest == digest
        {
            return Ok(hash.clone());
        }

        let hash_afresh = service.hasher(password.clone())?;
        // The result is cached even if the caller times out, so that its retry makes progress.
        let compare = move || {
            let matching = stored.filter(|hash| bcrypt::verify(password, hash).unwrap_or(false));
            let hash = matching.map_or_else(hash_afresh, Ok)?;
            service.compared.lock().insert(user, (digest, hash.clone()));
            Ok(hash)
        };
        self.client.hashing(compare).await?
    }
}

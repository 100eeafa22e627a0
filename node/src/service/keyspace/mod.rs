//! Keyspaces, as the service sees them: the administrator's calls, and the [`Scope`] of a request.
//!
//! Two independent checks confine a client. `view` adds the keyspace's prefix to the request and
//! strips it from the response. `kv/access.rs` then allows only keys with that prefix, so a mistake
//! in `view` rejects a request and leaks nothing. `tenant` and `rate` enforce the limits.

mod rate;
mod tenant;
mod view;

pub(super) use tenant::{Tenant, Tenants};

use super::call::Call;
use super::errors::Status;
use super::kv::{mismatch, propose};
use super::permissions::Request;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::keyspace::{Keyspace, KeyspaceError, KeyspaceOp, Usage};
use quorate_kv::{self as kv, Op, Response};
use std::sync::Arc;

/// The keyspace of one request. Every method does nothing for a caller that has none.
#[derive(Clone, Default)]
pub(super) struct Scope(Option<(Arc<Keyspace>, Arc<Tenant>)>);

impl Scope {
    pub(super) fn keyspace(&self) -> Option<&Arc<Keyspace>> {
        self.0.as_ref().map(|(keyspace, _)| keyspace)
    }
}

impl Call<'_> {
    /// Returns the keyspace with this name, or all keyspaces, with the space that each one uses.
    pub async fn keyspaces(
        self,
        name: Option<&str>,
    ) -> Result<Vec<(Arc<Keyspace>, Usage)>, Status> {
        let _room = self.enter(Request::KeyspaceListing).await?;
        let reader = self.client.fresh_reader(Request::KeyspaceListing).await?;
        let table = reader.keyspaces();
        let keyspaces = match name {
            None => Vec::from_iter(table.all().cloned()),
            Some(name) => Vec::from_iter(table.get(name).cloned()),
        };
        let measure = move || {
            let measured = keyspaces
                .iter()
                .map(|it| (Arc::clone(it), reader.usage(it)));
            Ok(measured.collect())
        };
        self.client.offload(measure).await
    }

    /// Creates, changes or removes a keyspace, and returns it.
    pub async fn change_keyspace(self, op: KeyspaceOp) -> Result<Arc<Keyspace>, Status> {
        let _room = self.enter(Request::KeyspaceManagement).await?;
        op.validate().map_err(kv::Error::from)?;
        // A member of an older version cannot decode the command, and would stop.
        let reader = self
            .client
            .fresh_reader(Request::KeyspaceManagement)
            .await?;
        let level = reader.members().feature_level;
        if level < FeatureLevel::KEYSPACES {
            return Err(kv::Error::from(KeyspaceError::Level(level)).into());
        }
        let is_removal = matches!(op, KeyspaceOp::Remove { .. });
        let keyspace = match propose(self.client, Op::Keyspace(op)).await?.1 {
            Response::Keyspace(keyspace) => keyspace,
            other => return Err(mismatch(&other)),
        };
        let (name, by) = (&*keyspace.name, &self.client.caller);
        if is_removal {
            tracing::info!(keyspace = name, %by, "removed a keyspace");
        } else {
            tracing::info!(keyspace = name, %by, settings = ?keyspace.settings, "saved a keyspace");
        }
        Ok(keyspace)
    }
}

//! Keyspaces, as the service sees them: the administrator's calls, and the [`Scope`] of a request.
//!
//! Two independent checks confine a client. `view` adds the keyspace's prefix to the request and
//! strips it from the response. `kv/access.rs` then allows only keys with that prefix, so a mistake
//! in `view` rejects a request and leaks nothing. `tenant`, `rate` and `share` enforce the limits.
//! `routes`, `moves` and `departures` serve keyspaces that have several partitions or change their
//! cluster.

mod departures;
mod listing;
mod moves;
mod rate;
mod routes;
mod share;
mod tenant;
mod view;

pub(super) use departures::Tenancy;
pub(crate) use listing::Listed;
pub(super) use routes::{departure, rejection};
pub(super) use tenant::{Cost, Pending, Prepaid, Puts, Tenant, Tenants};

use super::call::Call;
use super::errors::{Code, Status};
use super::kv::{mismatch, propose};
use super::permissions::Request;
use quorate_kv::keyspace::{Keyspace, KeyspaceOp, MoveStep};
use quorate_kv::{self as kv, Op, Response};
use std::sync::Arc;

/// The keyspace that confines one request. Without a keyspace, all methods are no-ops.
#[derive(Clone, Default)]
pub(super) struct Scope(Option<(Arc<Keyspace>, Arc<Tenant>)>);

impl Scope {
    pub(super) fn keyspace(&self) -> Option<&Arc<Keyspace>> {
        self.0.as_ref().map(|(keyspace, _)| keyspace)
    }
}

impl Call<'_> {
    /// Creates, changes or removes a keyspace, and returns it.
    pub async fn change_keyspace(self, op: KeyspaceOp) -> Result<Arc<Keyspace>, Status> {
        self.manage_keyspace(op, || Ok(())).await
    }

    /// Returns `InvalidArgument` with `why`, or the auth error if the caller is not authorized.
    pub(crate) async fn invalid_change(self, why: impl std::fmt::Display) -> Status {
        let entered = self.enter(Request::KeyspaceManagement).await;
        let invalid = || Status::new(Code::InvalidArgument, format!("quorate: {why}"));
        entered.err().unwrap_or_else(invalid)
    }

    /// Authorizes, validates and proposes a keyspace change. `check` runs after the authorization.
    async fn manage_keyspace(
        self,
        op: KeyspaceOp,
        check: impl FnOnce() -> Result<(), Status>,
    ) -> Result<Arc<Keyspace>, Status> {
        let _room = self.enter(Request::KeyspaceManagement).await?;
        op.validate().map_err(kv::Error::from)?;

        // Check the feature level: an older member cannot decode the command, and would stop.
        let reader = self
            .client
            .fresh_reader(Request::KeyspaceManagement)
            .await?;
        let level = reader.members().feature_level;
        op.check_level(level).map_err(kv::Error::from)?;
        check()?;

        let keyspace = match propose(self.client, Op::Keyspace(op.clone())).await?.1 {
            Response::Keyspace(keyspace) => keyspace,
            other => return Err(mismatch(&other)),
        };

        if let Some(summary) = log_message(&op) {
            let name = &*keyspace.name;
            let by = &self.client.caller;
            let settings = &keyspace.settings;
            tracing::info!(keyspace = name, %by, ?settings, "{summary}");
        }
        Ok(keyspace)
    }
}

/// Returns the log message for a keyspace change, or `None` for compactions and imported pages.
fn log_message(op: &KeyspaceOp) -> Option<&'static str> {
    Some(match op {
        KeyspaceOp::Set { .. } => "saved a keyspace",
        KeyspaceOp::Remove { .. } => "removed a keyspace",
        KeyspaceOp::Compact { .. } => return None,
        KeyspaceOp::Move { step, .. } => match **step {
            MoveStep::Prepare { .. } | MoveStep::PrepareExact { .. } => {
                "started to move a keyspace to this cluster"
            }
            MoveStep::Import { .. } | MoveStep::ImportExact { .. } => return None,
            MoveStep::Bind { .. } => "received the credentials of a keyspace's clients",
            MoveStep::Restore(Some(_)) => "started to restore a keyspace",
            MoveStep::Restore(None) => "ended the restore of a keyspace",
            MoveStep::Freeze => "froze a keyspace to move it",
            MoveStep::Thaw => "thawed a keyspace",
            MoveStep::Seal { .. } => "moved a keyspace to another cluster",
            MoveStep::Activate | MoveStep::Serve { .. } => {
                "activated a keyspace that has moved to this cluster"
            }
            MoveStep::Discard => "canceled the move of a keyspace to this cluster",
        },
    })
}

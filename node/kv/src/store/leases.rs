//! Applies lease commands to the store.

use super::Store;
use crate::command::{Command, RequestId, Response};
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::leases::{Lease, LeaseOp};
use crate::types::LeaseId;
use quorate_raft::mark;
use quorate_storage::revision_log::MetaKind;

/// The remaining time given to a lease while its keyspace moves, so that it cannot expire.
pub(super) const PAUSED_MS: u64 = 1 << 40;

impl Store {
    /// Returns the lease changes since the last call, in order. `None` marks a deleted lease.
    pub fn take_lease_changes(&mut self) -> Vec<(LeaseId, Option<Lease>)> {
        std::mem::take(&mut self.lease_changes)
    }

    pub(super) fn execute_lease(
        &mut self,
        op: &LeaseOp,
        command: &Command,
        keyspace: Option<&Keyspace>,
    ) -> Result<Response, Error> {
        match *op {
            LeaseOp::Grant { id, ttl } => {
                let id = if id == LeaseId(0) {
                    self.unused_id(command.request)
                } else {
                    id
                };
                if self.lease(id, None).is_ok() {
                    return Err(Error::LeaseExists);
                }
                let lease = Lease {
                    ttl,
                    remaining_ms: None,
                    written: self.applied.index,
                    owner: keyspace.map_or(0, |keyspace| keyspace.id),
                };
                Ok(self.write_lease(id, lease, Some(lease.ttl_ms())))
            }
            LeaseOp::Renew(id) => Ok(self.write_lease(id, self.lease(id, keyspace)?, None)),
            LeaseOp::Revoke(id) => {
                self.lease(id, keyspace)?;
                self.revoke(id, command);
                Ok(Response::Done)
            }
            LeaseOp::Checkpoint {
                seen,
                ref remaining,
            } => {
                for &(id, remaining_ms) in remaining {
                    let Ok(lease) = self.lease(id, None) else {
                        continue;
                    };
                    if lease.written > seen {
                        mark!(
                            "lease: renewed while the leader lets it expire",
                            remaining_ms == 0
                        );
                    } else if self.is_paused(lease) {
                        self.write_lease(id, lease, Some(PAUSED_MS));
                    } else if remaining_ms == 0 {
                        self.revoke(id, command);
                    } else {
                        self.write_lease(id, lease, Some(remaining_ms));
                    }
                }
                Ok(Response::Done)
            }
        }
    }

    /// Returns whether a lease belongs to a keyspace that is moving. Its time then counts in the
    /// cluster that takes the keyspace, so it must not be renewed here.
    pub fn is_lease_paused(&self, id: LeaseId) -> bool {
        let has_moves = self.shared.keyspaces.load().moving().len() > 0;
        has_moves
            && self
                .lease(id, None)
                .is_ok_and(|lease| self.is_paused(lease))
    }

    fn is_paused(&self, lease: Lease) -> bool {
        lease.owner != 0
            && self
                .shared
                .keyspaces
                .load()
                .moving_with_id(lease.owner)
                .is_some()
    }

    pub(super) fn lease(&self, id: LeaseId, keyspace: Option<&Keyspace>) -> Result<Lease, Error> {
        let lease = self.shared.state.read().leases.visible(id, keyspace);
        lease.ok_or(Error::LeaseNotFound)
    }

    /// Derives a positive, unused lease ID from the request ID, which makes a repeat unlikely.
    fn unused_id(&self, request: RequestId) -> LeaseId {
        let first = request.member.wrapping_add(request.counter) % (1 << 61) + (1 << 62);
        let mut id = LeaseId(first.cast_signed());
        while self.lease(id, None).is_ok() {
            id.0 += 1;
        }
        id
    }

    pub(super) fn write_lease(
        &mut self,
        id: LeaseId,
        lease: Lease,
        remaining_ms: Option<u64>,
    ) -> Response {
        let lease = Lease {
            remaining_ms,
            written: self.applied.index,
            ..lease
        };
        self.save_lease(id, Some(lease));
        Response::Lease { id, ttl: lease.ttl }
    }

    /// Deletes the keys of a lease in one revision, and the lease.
    fn revoke(&mut self, id: LeaseId, command: &Command) {
        let made = self.made(command);
        let mut change = self.change(made);
        change.end_lease(id);
        change.publish();
        self.save_lease(id, None);
    }

    pub(super) fn save_lease(&mut self, id: LeaseId, lease: Option<Lease>) {
        self.save_row(MetaKind::Lease, &id, lease.as_ref());
        self.shared.state.write().leases.set(id, lease);
        self.lease_changes.push((id, lease));
    }
}

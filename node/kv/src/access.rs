//! Authorization: checks whether a user may perform a request.
//!
//! One function lists everything that a request accesses, including nested operations and both
//! branches of a transaction. The check runs when the request arrives, and again when it is
//! applied.
//!
//! A client of a keyspace has no permissions but the keys of that keyspace, whatever its roles. A
//! former client has none.

use super::auth::{AuthError, Credentials, Rights, TokenDigest};
use super::command::Op;
use super::error::Error;
use super::interval_set::IntervalSet;
use super::keyspace::{Keyspace, KeyspaceError, KeyspaceOp};
use super::leases::LeaseOp;
use super::reader::Reader;
use super::state::Shared;
use super::types::{DeleteRange, Interval, LeaseId, Put, Txn, TxnOp};
use bytes::Bytes;
use std::sync::Arc;

/// The permission that a request needs while auth is enabled. Root has every permission.
#[derive(Clone, Copy)]
pub enum Access<'a> {
    /// Needs no credentials, even while auth is enabled.
    Anybody,
    /// Needs valid credentials of any user, whatever its roles.
    AnyUser,
    /// Needs a user that has the `root` role.
    Root,
    /// Needs the credentials of this user.
    User(&'a str),
    /// Needs a user that has this role.
    Role(&'a str),
    /// Needs a client of this keyspace, or root.
    Keyspace(&'a str),
    /// Needs read permission on every key in the range.
    Read(&'a Interval),
    /// Needs write permission on the key and on the lease's keys; `prev_kv` also needs read.
    Put(&'a Put),
    /// Needs write permission on the key range; `prev_kv` also needs read permission.
    Delete(&'a DeleteRange),
    /// Needs the permissions for every compare and for every operation in both branches.
    Txn(&'a Txn),
    /// Needs read permission on the keys of a lease.
    ReadLease(LeaseId),
    /// Needs write permission on the keys of a lease, because renewing or revoking the lease
    /// decides when they are deleted.
    WriteLease(LeaseId),
    /// Needs read permission on every key that is attached to a lease.
    ReadAllLeases,
}

impl<'a> Access<'a> {
    pub(super) fn of(op: &'a Op) -> Self {
        match op {
            Op::Put(put) => Self::Put(put),
            Op::DeleteRange(delete) => Self::Delete(delete),
            Op::Txn(txn) => Self::Txn(txn),
            Op::Lease(LeaseOp::Grant { .. }) => Self::AnyUser,
            Op::Lease(LeaseOp::Renew(id) | LeaseOp::Revoke(id)) => Self::WriteLease(*id),
            Op::Keyspace(KeyspaceOp::Compact { name, .. }) => Self::Keyspace(name),
            Op::Lease(LeaseOp::Checkpoint { .. })
            | Op::Keyspace(_)
            | Op::Compact(_)
            | Op::Auth(_)
            | Op::Alarm { .. }
            | Op::RaiseFeatureLevel(_)
            | Op::CorrectTime
            | Op::RaiseRevision(_)
            | Op::TrustAuthorities(_)
            | Op::Switch(_)
            | Op::BackupRecord(_) => Self::Root,
            // Membership changes take effect before they are applied, so their caller is checked
            // only when the request arrives.
            Op::Noop | Op::Login(_) | Op::Member(_) => Self::Anybody,
        }
    }

    /// Returns whether `test(range, is_write)` holds for every key range of the request.
    pub(super) fn all_ranges(self, test: &mut impl FnMut(&Interval, bool) -> bool) -> bool {
        match self {
            Self::Read(interval) => test(interval, false),
            Self::Put(put) => test(&Interval::Key(put.key.clone()), true),
            Self::Delete(delete) => test(&delete.interval, true),
            Self::Txn(txn) => {
                txn.compare.iter().all(|it| test(&it.interval, false))
                    && txn.success.iter().chain(&txn.failure).all(|op| match op {
                        TxnOp::Range(range) => test(&range.interval, false),
                        TxnOp::Put(put) => Self::Put(put).all_ranges(test),
                        TxnOp::DeleteRange(delete) => test(&delete.interval, true),
                        TxnOp::Txn(nested) => Self::Txn(nested).all_ranges(test),
                        TxnOp::Empty => true,
                    })
            }
            Self::Anybody
            | Self::AnyUser
            | Self::Root
            | Self::User(_)
            | Self::Role(_)
            | Self::Keyspace(_)
            | Self::ReadLease(_)
            | Self::WriteLease(_)
            | Self::ReadAllLeases => true,
        }
    }
}

/// The effective permissions of a user. The key ranges are disjoint and sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Granted {
    /// Whether the user has the `root` role. Always true while auth is disabled.
    pub is_root: bool,
    /// The key ranges that the user may read.
    pub reads: Vec<Interval>,
    /// The key ranges in which the user may put and delete keys.
    pub writes: Vec<Interval>,
}

impl Reader {
    /// Returns the caller's permissions. While auth is disabled, every caller has all of them.
    pub fn granted(&self, credentials: Option<&Credentials>) -> Result<Granted, Error> {
        if let Some(keyspace) = self.keyspace_of(credentials) {
            return Ok(Granted {
                is_root: false,
                reads: vec![keyspace.keys()],
                writes: vec![keyspace.keys()],
            });
        }
        let auth = self.auth();
        if auth.status.enabled {
            let rights = auth.rights(credentials.ok_or(AuthError::UserNameEmpty)?)?;
            if !rights.is_root {
                return Ok(Granted {
                    is_root: false,
                    reads: rights.reads.intervals(),
                    writes: rights.writes.intervals(),
                });
            }
        }
        let all = vec![Interval::prefix(Bytes::new())];
        Ok(Granted {
            is_root: true,
            reads: all.clone(),
            writes: all,
        })
    }

    /// Checks that the caller has `access`, and returns the keyspace to which it is confined.
    /// Always succeeds while auth is disabled.
    ///
    /// # Errors
    /// [`Error::Auth`] if the credentials are missing or outdated, or lack the permission.
    pub fn authorize(
        &self,
        credentials: Option<&Credentials>,
        access: Access<'_>,
    ) -> Result<Option<Arc<Keyspace>>, Error> {
        authorize(&self.shared, credentials, access)
    }

    /// Returns a token's credentials and restarts its TTL, or `None` if it is unknown or expired.
    pub fn session(&self, token: &TokenDigest, monotonic_ms: u64) -> Option<Credentials> {
        self.shared.sessions.lock().renew(token, monotonic_ms)
    }
}

pub(super) fn authorize(
    shared: &Shared,
    credentials: Option<&Credentials>,
    access: Access<'_>,
) -> Result<Option<Arc<Keyspace>>, Error> {
    let auth = shared.auth.load();
    if !auth.status.enabled || matches!(access, Access::Anybody) {
        return Ok(None);
    }
    let credentials = credentials.ok_or(AuthError::UserNameEmpty)?;
    let keyspaces = shared.keyspaces.load();
    if let Some(keyspace) = keyspaces.of_client(&credentials.user) {
        // Load the users again: a move replaces them just before it activates the keyspace.
        shared.auth.load().check_token(credentials)?;
        authorize_confined(keyspace, access)?;
        return Ok(Some(Arc::clone(keyspace)));
    }
    if let Some(tombstone) = keyspaces.tombstone(&credentials.user) {
        return Err(tombstone.rejection());
    }
    let rights = auth.rights(credentials)?;
    let check = Check { shared, rights };
    let is_allowed = rights.is_root
        || match access {
            Access::Anybody | Access::AnyUser => true,
            Access::Root | Access::Keyspace(_) => false,
            Access::User(user) => user == &*credentials.user,
            Access::Role(role) => auth.user(&credentials.user)?.roles.contains(role),
            Access::Read(interval) => rights.reads.covers(interval),
            Access::Put(put) => check.put(put),
            Access::Delete(delete) => check.delete(delete),
            Access::Txn(txn) => check.txn(txn),
            Access::ReadLease(id) => check.lease(id, &rights.reads),
            Access::WriteLease(id) => check.lease(id, &rights.writes),
            Access::ReadAllLeases => {
                let all = shared.state.read().leases.all();
                all.iter().all(|(id, _)| check.lease(*id, &rights.reads))
            }
        };
    is_allowed.then_some(None).ok_or(AuthError::Denied.into())
}

fn authorize_confined(keyspace: &Arc<Keyspace>, access: Access<'_>) -> Result<(), Error> {
    keyspace.check_serving()?;
    let is_allowed = match access {
        Access::Anybody | Access::AnyUser => true,
        Access::Root | Access::User(_) | Access::Role(_) => false,
        Access::Keyspace(name) => name == &*keyspace.name,
        Access::Read(_) | Access::Put(_) | Access::Delete(_) | Access::Txn(_) => {
            access.all_ranges(&mut |range, _| keyspace.covers(range))
        }
        // Leases outside the keyspace are invisible to this caller, so using one fails later.
        Access::ReadLease(_) | Access::WriteLease(_) | Access::ReadAllLeases => true,
    };
    if !is_allowed {
        return Err(AuthError::Denied.into());
    }
    let routing = &keyspace.routing;
    if routing.owned.is_none() || access.all_ranges(&mut |range, _| routing.owns(range)) {
        return Ok(());
    }
    let mut ranges = Vec::new();
    access.all_ranges(&mut |range, _| {
        ranges.push(range.clone());
        true
    });
    Err(KeyspaceError::NotOwned(Arc::clone(keyspace), ranges).into())
}

struct Check<'a> {
    shared: &'a Shared,
    rights: &'a Rights,
}

impl Check<'_> {
    fn put(&self, put: &Put) -> bool {
        let Rights { reads, writes, .. } = self.rights;
        writes.contains(&put.key)
            && (!put.prev_kv || reads.contains(&put.key))
            && self.lease(put.lease, writes)
    }

    fn delete(&self, DeleteRange { interval, prev_kv }: &DeleteRange) -> bool {
        self.rights.writes.covers(interval) && (!prev_kv || self.rights.reads.covers(interval))
    }

    fn txn(&self, txn: &Txn) -> bool {
        let reads = &self.rights.reads;
        txn.compare
            .iter()
            .all(|compare| reads.covers(&compare.interval))
            && txn.success.iter().chain(&txn.failure).all(|op| match op {
                TxnOp::Range(range) => reads.covers(&range.interval),
                TxnOp::Put(put) => self.put(put),
                TxnOp::DeleteRange(delete) => self.delete(delete),
                TxnOp::Txn(nested) => self.txn(nested),
                TxnOp::Empty => true,
            })
    }

    fn lease(&self, id: LeaseId, allowed: &IntervalSet) -> bool {
        id == LeaseId(0) || {
            let leases = &self.shared.state.read().leases;
            leases.get(id).is_none_or(|it| it.owner == 0) && leases.is_within(id, allowed)
        }
    }
}

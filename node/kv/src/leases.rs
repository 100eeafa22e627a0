//! The replicated state of leases, and the keys attached to each lease.
//!
//! A new lease is *idle*: the log records its remaining time. Its first keep-alive goes through the
//! log, and makes it *active*. Further keep-alives bypass the log, so only the leader knows the
//! remaining time, and a new leader restarts the full TTL. `docs/internals/leases.md` explains the
//! design.
//!
//! This module must not know the current time.

use super::interval_set::IntervalSet;
use super::keyspace::Keyspace;
use super::memory::{ATTACHED_BYTES, LEASE_BYTES};
use super::types::{Interval, LeaseId};
use bytes::Bytes;
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use quorate_raft::LogIndex;
use std::collections::btree_map::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The replicated state of one lease, without its attached keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The granted TTL, in seconds.
    pub ttl: u64,
    /// An idle lease's remaining time when log entry `written` was proposed. `None` while active.
    pub remaining_ms: Option<u64>,
    /// The index of the log entry that last changed the lease.
    pub written: LogIndex,
    /// The ID of the keyspace that owns the lease, or 0 for none.
    pub owner: u64,
}

/// A replicated change to one or more leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseOp {
    /// Creates a lease.
    Grant {
        /// The requested lease ID, or 0 to let the store choose one.
        id: LeaseId,
        /// The time to live, in seconds.
        ttl: u64,
    },
    /// Deletes the lease, and all keys attached to it in one revision.
    Revoke(LeaseId),
    /// Renews the lease, which makes it active.
    Renew(LeaseId),
    /// Records the remaining times that the leader has measured. Each lease becomes idle, or
    /// expires at 0. A lease that changed after the index `seen` is skipped.
    Checkpoint {
        /// The leader's applied index when it measured the remaining times.
        seen: LogIndex,
        /// The remaining time of each lease, in milliseconds. 0 expires the lease.
        remaining: Vec<(LeaseId, u64)>,
    },
}

codec! {
    enum LeaseOp {
        0 = Grant { id, ttl },
        1 = Revoke(id),
        2 = Renew(id),
        3 = Checkpoint { seen, remaining },
    }
}

/// Writes `owner` only for a keyspace's lease, so that older releases can read all other leases.
impl Codec for Lease {
    fn write(&self, out: &mut Vec<u8>) {
        self.ttl.write(out);
        self.remaining_ms.write(out);
        self.written.write(out);
        if self.owner != 0 {
            self.owner.write(out);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            ttl: from.read()?,
            remaining_ms: from.read()?,
            written: from.read()?,
            owner: match from.rest() {
                [] => 0,
                _ => from.read()?,
            },
        })
    }
}

impl Lease {
    /// Returns whether the lease exists for a caller that is confined to `keyspace`, if any.
    pub fn is_visible_in(&self, keyspace: Option<&Keyspace>) -> bool {
        keyspace.is_none_or(|it| it.id == self.owner)
    }

    /// Returns the granted TTL in milliseconds, saturating at `u64::MAX`.
    pub const fn ttl_ms(&self) -> u64 {
        self.ttl.saturating_mul(1000)
    }
}

#[derive(Debug, Default)]
pub(super) struct Leases {
    leases: BTreeMap<LeaseId, Lease>,
    /// `by_key` and `by_lease` share one copy of each key. `Bytes` would take twice the memory.
    by_key: BTreeMap<Arc<[u8]>, LeaseId>,
    by_lease: BTreeSet<(LeaseId, Arc<[u8]>)>,
    /// The total length of all attached keys.
    key_bytes: u64,
    /// The leases of each keyspace that has any.
    by_owner: BTreeMap<u64, BTreeSet<LeaseId>>,
}

impl Leases {
    pub(super) fn memory_bytes(&self) -> u64 {
        let leases = self.leases.len() as u64;
        let keys = self.by_key.len() as u64;
        leases * LEASE_BYTES + keys * ATTACHED_BYTES + self.key_bytes
    }

    pub(super) fn get(&self, id: LeaseId) -> Option<Lease> {
        self.leases.get(&id).copied()
    }

    /// Returns a lease unless the caller is confined to a keyspace that does not own it.
    pub(super) fn visible(&self, id: LeaseId, keyspace: Option<&Keyspace>) -> Option<Lease> {
        self.get(id).filter(|lease| lease.is_visible_in(keyspace))
    }

    pub(super) fn owned(&self, owner: u64) -> impl Iterator<Item = LeaseId> {
        self.by_owner.get(&owner).into_iter().flatten().copied()
    }

    /// Like [`Leases::owned`], from an ID on.
    pub(super) fn owned_from(&self, owner: u64, from: LeaseId) -> impl Iterator<Item = LeaseId> {
        let ids = self.by_owner.get(&owner).into_iter();
        ids.flat_map(move |ids| ids.range(from..)).copied()
    }

    pub(super) fn count(&self) -> u64 {
        self.leases.len() as u64
    }

    pub(super) fn count_owned(&self, owner: u64) -> u64 {
        self.by_owner.get(&owner).map_or(0, |ids| ids.len() as u64)
    }

    pub(super) fn all(&self) -> Vec<(LeaseId, Lease)> {
        self.leases
            .iter()
            .map(|(id, lease)| (*id, *lease))
            .collect()
    }

    pub(super) fn ids(&self, from: LeaseId) -> impl Iterator<Item = LeaseId> {
        self.leases.range(from..).map(|(id, _)| *id)
    }

    /// Returns the IDs to which keys are attached. A mirror of etcd can lack those leases.
    pub(super) fn used(&self) -> Vec<LeaseId> {
        let first_from = |id| {
            Some(
                self.by_lease
                    .range((LeaseId(id), Arc::default())..)
                    .next()?
                    .0,
            )
        };
        std::iter::successors(first_from(i64::MIN), |id| first_from(id.0.checked_add(1)?)).collect()
    }

    /// Returns the keys from `from` on that are attached to a lease, in order.
    pub(super) fn attached(&self, from: &Bytes) -> impl Iterator<Item = (Bytes, LeaseId)> {
        self.attached_from(from)
            .map(|(key, id)| (Bytes::copy_from_slice(key), *id))
    }

    fn attached_from<'a>(&'a self, from: &[u8]) -> Range<'a, Arc<[u8]>, LeaseId> {
        self.by_key
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
    }

    pub(super) fn set(&mut self, id: LeaseId, lease: Option<Lease>) {
        let before = match lease {
            Some(lease) => self.leases.insert(id, lease),
            None => self.leases.remove(&id),
        };
        let [old, new] = [before, lease].map(|row| row.map_or(0, |held| held.owner));
        if old == new {
            return;
        }
        if let Some(ids) = self.by_owner.get_mut(&old) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_owner.remove(&old);
            }
        }
        if new != 0 {
            self.by_owner.entry(new).or_default().insert(id);
        }
    }

    pub(super) fn keys(&self, id: LeaseId) -> impl Iterator<Item = Bytes> {
        self.key_names(id).map(Bytes::copy_from_slice)
    }

    /// Like [`Leases::keys`], without copying them.
    pub(super) fn key_names(&self, id: LeaseId) -> impl Iterator<Item = &[u8]> {
        let from = self.by_lease.range((id, Arc::default())..);
        from.map_while(move |(lease, key)| (*lease == id).then_some(&**key))
    }

    /// Returns whether all keys of a lease are in `set`. It does one lookup per range, not per key.
    pub(super) fn is_within(&self, id: LeaseId, set: &IntervalSet) -> bool {
        let mut from = Arc::default();
        while let Some((_, key)) = self
            .by_lease
            .range((id, from)..)
            .next()
            .filter(|entry| entry.0 == id)
        {
            match set.end_around(key) {
                Some(Some(end)) => from = Arc::from(&**end),
                end => return end.is_some(),
            }
        }
        true
    }

    /// Attaches a key to a lease, and detaches it from its previous one. ID 0 only detaches it.
    pub(super) fn attach(&mut self, key: &[u8], id: LeaseId) {
        if id != LeaseId(0) && self.by_key.get(key) == Some(&id) {
            return;
        }
        if let Some((key, before)) = self.by_key.remove_entry(key) {
            self.key_bytes -= key.len() as u64;
            self.by_lease.remove(&(before, key));
        }
        if id != LeaseId(0) {
            self.key_bytes += key.len() as u64;
            let key = Arc::<[u8]>::from(key);
            self.by_key.insert(Arc::clone(&key), id);
            self.by_lease.insert((id, key));
        }
    }

    pub(super) fn detach(&mut self, interval: &Interval) {
        if let Interval::Key(key) = interval {
            return self.attach(key, LeaseId(0));
        }
        while let Some((key, _)) = self.attached_from(interval.start()).next()
            && interval.contains(key)
        {
            self.attach(&Arc::clone(key), LeaseId(0));
        }
    }
}

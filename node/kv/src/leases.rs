//! The replicated state of leases, and the keys attached to each lease.
//!
//! A lease is *active* while its keep-alives bypass the Raft log. Only the leader knows its
//! remaining time, and a new leader restarts it with the full TTL. A lease that receives no
//! keep-alives becomes *idle*: the log records its remaining time, and its next keep-alive goes
//! through the log. `docs/design/leases.md` explains the design.
//!
//! This module must not know the current time.

use super::interval_set::IntervalSet;
use super::types::{Interval, LeaseId};
use bytes::Bytes;
use quorate_base::codec::codec;
use quorate_raft::LogIndex;
use std::collections::{BTreeMap, BTreeSet};

/// The replicated state of one lease, without its attached keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// As granted, in seconds.
    pub ttl: u64,
    /// What remained of an idle lease when `written` was proposed; `None` while it is active.
    pub remaining_ms: Option<u64>,
    /// The entry that changed it last.
    pub written: LogIndex,
}

/// A replicated change to one or more leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseOp {
    /// With ID 0 one is chosen.
    Grant {
        /// The requested lease ID, or 0 to let the store choose one.
        id: LeaseId,
        /// The time to live, in seconds.
        ttl: u64,
    },
    /// Deletes the lease, and all keys attached to it in one revision.
    Revoke(LeaseId),
    /// Makes it active.
    Renew(LeaseId),
    /// The leader says how many ms remain of these: they become idle, or expire at 0. It had
    /// applied the log up to `seen`, and is not believed about a lease that was changed later.
    Checkpoint {
        /// The leader's applied index when it measured the remaining times.
        seen: LogIndex,
        /// The remaining time of each lease, in milliseconds. 0 expires the lease.
        remaining: Vec<(LeaseId, u64)>,
    },
}

codec! {
    struct Lease { ttl, remaining_ms, written }

    enum LeaseOp {
        0 = Grant { id, ttl },
        1 = Revoke(id),
        2 = Renew(id),
        3 = Checkpoint { seen, remaining },
    }
}

impl Lease {
    /// Returns the granted TTL in milliseconds, saturating at `u64::MAX`.
    pub const fn ttl_ms(&self) -> u64 {
        self.ttl.saturating_mul(1000)
    }
}

#[derive(Debug, Default)]
pub(super) struct Leases {
    leases: BTreeMap<LeaseId, Lease>,
    by_key: BTreeMap<Bytes, LeaseId>,
    by_lease: BTreeSet<(LeaseId, Bytes)>,
}

impl Leases {
    pub(super) fn get(&self, id: LeaseId) -> Option<Lease> {
        self.leases.get(&id).copied()
    }

    pub(super) fn all(&self) -> Vec<(LeaseId, Lease)> {
        self.leases
            .iter()
            .map(|(id, lease)| (*id, *lease))
            .collect()
    }

    /// In the order of their IDs.
    pub(super) fn ids(&self, from: LeaseId) -> impl Iterator<Item = LeaseId> {
        self.leases.range(from..).map(|(id, _)| *id)
    }

    /// Every key that has a lease, in order.
    pub(super) fn attached(&self, from: &Bytes) -> impl Iterator<Item = (Bytes, LeaseId)> {
        let keys = self.by_key.range::<Bytes, _>(from..);
        keys.map(|(key, id)| (key.clone(), *id))
    }

    pub(super) fn set(&mut self, id: LeaseId, lease: Option<Lease>) {
        match lease {
            Some(lease) => self.leases.insert(id, lease),
            None => self.leases.remove(&id),
        };
    }

    /// In the order of the keys.
    pub(super) fn keys(&self, id: LeaseId) -> impl Iterator<Item = &Bytes> {
        let from = self.by_lease.range((id, Bytes::new())..);
        from.map_while(move |(lease, key)| (*lease == id).then_some(key))
    }

    /// Whether all keys of a lease are in the set: one look for each interval, not for each key.
    pub(super) fn is_within(&self, id: LeaseId, set: &IntervalSet) -> bool {
        let mut from = Bytes::new();
        while let Some((_, key)) = self
            .by_lease
            .range((id, from)..)
            .next()
            .filter(|it| it.0 == id)
        {
            match set.end_around(key) {
                Some(Some(end)) => from = end.clone(),
                end => return end.is_some(),
            }
        }
        true
    }

    /// Moves a key to a lease; 0 is none.
    pub(super) fn attach(&mut self, key: &[u8], id: LeaseId) {
        if id != LeaseId(0) && self.by_key.get(key) == Some(&id) {
            return;
        }
        if let Some((key, before)) = self.by_key.remove_entry(key) {
            self.by_lease.remove(&(before, key));
        }
        if id != LeaseId(0) {
            // A slice would keep the whole command in memory.
            let key = Bytes::copy_from_slice(key);
            self.by_key.insert(key.clone(), id);
            self.by_lease.insert((id, key));
        }
    }

    pub(super) fn detach(&mut self, interval: &Interval) {
        if let Interval::Key(key) = interval {
            return self.attach(key, LeaseId(0));
        }
        let keys = self
            .by_key
            .range::<Bytes, _>(interval.start()..)
            .map(|(key, _)| key);
        let keys: Vec<Bytes> = keys
            .take_while(|key| interval.contains(key))
            .cloned()
            .collect();
        keys.iter().for_each(|key| self.attach(key, LeaseId(0)));
    }
}

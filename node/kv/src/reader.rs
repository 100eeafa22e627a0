//! Serves reads from any thread, concurrently with the writer.
//!
//! A read uses one revision from start to finish. It scans the index in bounded chunks under the
//! lock, and reads values after releasing the lock. Pins prevent compaction from removing the
//! versions and records that it needs.

use super::alarms::Alarm;
use super::auth::Auth;
use super::error::Error;
use super::hash::{self, HashKv};
use super::keyspace::Keyspace;
use super::leases::Lease;
use super::membership::Members;
use super::range;
use super::scans::{self, Scanned};
use super::state::{ResponsePin, Shared, State};
use super::txn::{self, Check};
use super::types::{
    Interval, LeaseId, RangeRequest, RangeResult, Revision, Txn, TxnOp, TxnOpResult, TxnResult,
};
use super::unread::{Read, Unread};
use super::walk::View;
use bytes::Bytes;
use quorate_storage::revision_log::Sizes;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A handle on the state machine for reading. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    pub(super) shared: Arc<Shared>,
    /// The keyspace to which [`Reader::confined_to`] has restricted this reader, if any.
    pub(super) keyspace: Option<Arc<Keyspace>>,
}

impl Reader {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            keyspace: None,
        }
    }

    /// Returns the latest revision applied on this member, which may lag behind the leader's.
    pub fn revision(&self) -> Revision {
        Revision(self.shared.state.read().revision)
    }

    /// Returns the log index at which the last batch ended, or 0 if none has ended since the store
    /// was opened. It covers every write that this member has responded to since then.
    pub fn batch_end(&self) -> u64 {
        self.shared.batch_end.load(Ordering::Acquire)
    }

    /// Returns whether the store was restored, and has not raised its revision yet.
    pub fn awaits_leap(&self) -> bool {
        self.shared.state.read().pending_leap.is_some()
    }

    /// Returns the record of the live switch with which this cluster began, if it did.
    pub fn switch(&self) -> Option<Arc<crate::switch::Switch>> {
        self.shared.switch.load_full()
    }

    /// Returns whether this store has the truth. During a live switch, etcd may have it instead.
    pub fn is_open(&self) -> bool {
        self.shared.is_open()
    }

    /// Returns the CAs that the operator has declared, and those that were dropped.
    pub fn authorities(&self) -> Arc<crate::Authorities> {
        Arc::clone(&self.shared.state.read().authorities)
    }

    /// The compacted revision; -1 if there never was a compaction.
    pub fn compact_revision(&self) -> Revision {
        Revision(self.compacted_in(&self.shared.state.read()))
    }

    pub(super) fn compacted_in(&self, state: &State) -> i64 {
        let own = self.keyspace().map_or(-1, |keyspace| keyspace.compacted.0);
        state.compacted.max(own)
    }

    /// Returns whether this member has pruned its index for a compaction at `revision`.
    pub fn is_compacted_physically(&self, revision: Revision) -> bool {
        self.shared.state.read().pruned >= revision.0
    }

    /// Returns the revision up to which compacted versions have left the index, or -1.
    pub fn pruned_revision(&self) -> Revision {
        Revision(self.shared.state.read().pruned)
    }

    /// Returns the number of keys that currently exist, excluding deleted keys.
    pub fn keys_total(&self) -> u64 {
        self.shared.state.read().index.live()
    }

    /// Returns the revision log's sizes, which are reported as `db_size` and `db_size_in_use`.
    pub fn sizes(&self) -> Sizes {
        // Exclude bytes that only the next compaction frees, so they cannot keep the store full.
        let sizes = self.shared.log.sizes();
        let spared_bytes = self.shared.state.read().spared_bytes;
        Sizes {
            in_use: sizes.in_use.saturating_sub(spared_bytes),
            ..sizes
        }
    }

    /// Describes the damage that a read has found in the revision log, if any. Damaged data is
    /// never served, and other members have an intact copy.
    pub fn damage(&self) -> Option<String> {
        self.shared.log.damage()
    }

    /// Returns a snapshot of the membership data that this member has applied.
    pub fn members(&self) -> Arc<Members> {
        self.shared.members.load_full()
    }

    /// Returns a snapshot of the users, roles and auth status that this member has applied.
    pub fn auth(&self) -> Arc<Auth> {
        self.shared.auth.load_full()
    }

    /// Returns the active alarms, ordered by kind and then by member ID.
    pub fn alarms(&self) -> Vec<Alarm> {
        self.shared.state.read().alarms.iter().copied().collect()
    }

    /// Returns a lease, or `None` if it was never granted, has expired or was revoked.
    pub fn lease(&self, id: LeaseId) -> Option<Lease> {
        let state = self.shared.state.read();
        state.leases.visible(id, self.keyspace.as_deref())
    }

    /// Returns the number of leases in the store.
    pub fn leases_total(&self) -> u64 {
        self.shared.state.read().leases.count()
    }

    /// Returns all leases, ordered by ID.
    pub fn leases(&self) -> Vec<(LeaseId, Lease)> {
        let leases = &self.shared.state.read().leases;
        let Some(keyspace) = &self.keyspace else {
            return leases.all();
        };
        let owned = leases.owned(keyspace.id);
        owned.filter_map(|id| Some((id, leases.get(id)?))).collect()
    }

    /// Returns the IDs of [`Reader::leases`].
    pub fn visible_lease_ids(&self) -> Vec<LeaseId> {
        let leases = &self.shared.state.read().leases;
        match &self.keyspace {
            Some(keyspace) => leases.owned(keyspace.id).collect(),
            None => leases.ids(LeaseId(i64::MIN)).collect(),
        }
    }

    /// Returns the keys attached to a lease in key order. An unknown lease has no keys.
    pub fn lease_keys(&self, id: LeaseId) -> Vec<Bytes> {
        self.shared.state.read().leases.keys(id).collect()
    }

    /// Returns up to `limit` lease IDs in ascending order, starting at `from` inclusive.
    pub fn lease_ids(&self, from: LeaseId, limit: usize) -> Vec<LeaseId> {
        self.shared
            .state
            .read()
            .leases
            .ids(from)
            .take(limit)
            .collect()
    }

    /// Returns the first `limit` keys attached to a lease, in key order.
    pub fn first_lease_keys(&self, id: LeaseId, limit: usize) -> Vec<Bytes> {
        let state = self.shared.state.read();
        state.leases.keys(id).take(limit).collect()
    }

    /// Returns up to `limit` keys from `from` on that are attached to a lease, in key order.
    pub fn leased_keys(&self, from: &Bytes, limit: usize) -> Vec<(Bytes, LeaseId)> {
        let state = self.shared.state.read();
        state.leases.attached(from).take(limit).collect()
    }

    /// Counts the keys attached to a lease, up to `limit`.
    pub fn count_lease_keys(&self, id: LeaseId, limit: usize) -> usize {
        self.shared
            .state
            .read()
            .leases
            .key_names(id)
            .take(limit)
            .count()
    }

    /// Executes a range request that has passed [`super::validate::range`].
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        self.confine(request.revision.0, || self.run_range(request))
    }

    fn run_range(&self, request: &RangeRequest) -> Result<RangeResult, Error> {
        let log_pin = self.shared.log.pin();
        let state = self.shared.state.read();
        let revision = state.resolve(request.revision.0)?;
        let current = state.revision;
        // A single key needs no revision pin, because nothing is pruned while the lock is held.
        if let Interval::Key(key) = &request.interval {
            let version = state
                .index
                .get(key)
                .and_then(|entry| entry.at(revision))
                .copied();
            drop(state);
            return Ok(range::single(
                &log_pin,
                request,
                version,
                current,
                &self.origins(),
            )?);
        }
        let _pin = self.shared.pin(&state, revision);
        let view = View::At(revision);
        let count = state.count_at(revision, &request.interval);
        drop(state);
        let request = request.clone();
        let revision = Revision(current);
        let result = range::run(
            &self.shared,
            &log_pin,
            &Read {
                request,
                view,
                count,
                origins: self.origins(),
            },
        )?;
        Ok(RangeResult { revision, ..result })
    }

    /// Checks how much a transaction reads. The limits of a keyspace depend only on its own size.
    pub fn check_scans(&self, txn: &Txn) -> Result<Scanned, Error> {
        scans::check(self, txn)
    }

    /// Executes a read-only transaction ([`Txn::is_read_only`]) that has passed
    /// [`super::validate::txn`]. Also returns the revision for the response header.
    ///
    /// # Panics
    /// If the transaction may write. Such a transaction must go through the Raft log.
    pub fn txn(&self, txn: &Txn) -> Result<(Revision, TxnResult), Error> {
        let (revision, unread) = self.begin_txn(txn)?;
        match unread.read()? {
            TxnOpResult::Txn(result) => Ok((revision, result)),
            other => unreachable!("the outline of a transaction became {other:?}"),
        }
    }

    /// Like [`Reader::txn`], but evaluates only the compares. The ranges are read later.
    pub fn begin_txn(&self, txn: &Txn) -> Result<(Revision, Unread), Error> {
        assert!(
            txn.is_read_only(),
            "a reader received a transaction that may write"
        );
        self.confine(0, || {
            let state = self.shared.state.read();
            // Pin the compacted revision, because a range may read any revision from there on.
            let current = state.revision;
            let held = self.shared.pin(&state, state.compacted);
            drop(state);
            let now = View::At(current);
            let path = txn::choose(&self.shared, txn, now, &self.origins())?;
            Check::new(&self.shared, self.keyspace.as_deref()).txn(txn, &path)?;
            let ranges = path.branch(txn).iter().filter_map(|op| match op {
                TxnOp::Range(request) => Some(txn::outline_range(
                    request,
                    now,
                    current,
                    self.origins(),
                    |keys| self.shared.state.read().count_at(current, keys),
                )),
                _ => None,
            });
            let (responses, reads): (_, Vec<Read>) = ranges.unzip();
            let oldest = reads.iter().map(|read| read.view.oldest_revision()).min();
            let pin = ResponsePin::new(&self.shared, oldest.unwrap_or(current));
            drop(held);
            let succeeded = path.succeeded;
            let outline = TxnOpResult::Txn(TxnResult {
                succeeded,
                responses,
            });
            Ok((
                Revision(current),
                Unread::new(outline, reads, pin, self.keyspace()),
            ))
        })
    }

    /// Like [`Reader::range`], but only pins the revision. The keys are read later.
    pub fn begin_range(&self, request: &RangeRequest) -> Result<Unread, Error> {
        self.confine(request.revision.0, || {
            let state = self.shared.state.read();
            let revision = state.resolve(request.revision.0)?;
            let (outline, read) = txn::outline_range(
                request,
                View::At(revision),
                state.revision,
                self.origins(),
                |keys| state.count_at(revision, keys),
            );
            Ok(Unread::new(
                outline,
                vec![read],
                ResponsePin::new(&self.shared, revision),
                self.keyspace(),
            ))
        })
    }

    /// Hashes all stored versions up to a revision (0: the newest).
    pub fn hash_kv(&self, revision: Revision) -> Result<HashKv, Error> {
        hash::hash_kv(&self.shared, revision.0)
    }
}

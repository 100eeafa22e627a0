//! The reserve, which admits guarded updates that the quota, the memory or a keyspace has rejected.
//!
//! `quorate_kv::guarded` defines those updates, and this module bounds the space that they add.
//! The reserve counts its own use instead of being a second, higher limit. Deletes, writes in
//! flight or a lowered quota could exceed such a limit, and Kubernetes could then never compact.

mod ledger;

pub(super) use ledger::Ledger;

use super::call::Service;
use super::errors::{self, Status};
use super::keyspace::Scope;
use ledger::{Charge, UNIT_BYTES};
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::guarded::{GuardedUpdate, Purpose};
use quorate_kv::keyspace::Keyspace;
use quorate_kv::{Reader, Revision, Txn, TxnResult, quota};

/// A member's reserve is the quota, and the state's memory, divided by this number.
const PARTS: u64 = 32;
/// A small quota has this reserve, which lasts a control plane for two compaction intervals.
const BYTES_MIN: u64 = 8 << 20;
/// The memory of one admitted update, in the key index and in the ledger.
const UPDATE_MEMORY_BYTES: u64 = 256;

/// The part of the reserve that an update holds while it is in flight.
pub(super) struct Reservation<'a> {
    service: &'a Service,
    charge: Charge,
    /// The revision whose compaction frees the space, or `None` if nothing was written.
    revision: Option<Revision>,
}

impl Reservation<'_> {
    /// Records that the update is proposed. It counts as written unless its outcome is reported.
    pub(super) fn note_proposal(&mut self) {
        let reader = self.service.handle.reader_for_status();
        self.revision = reader.map(|it| Revision(it.revision().0 + 1));
    }

    /// Records the outcome of the update.
    pub(super) fn note_result(&mut self, revision: Revision, result: &TxnResult) {
        self.revision = result.succeeded.then_some(revision);
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.service
            .reserve
            .lock()
            .settle(self.charge, self.revision);
    }
}

impl Service {
    /// Admits a transaction despite `rejection`, or returns that error. The keys of the transaction
    /// have no prefix yet. There is no reservation if the history has enough space.
    pub(super) async fn use_reserve(
        &self,
        scope: &Scope,
        txn: &Txn,
        rejection: Status,
    ) -> Result<Option<Box<Reservation<'_>>>, Status> {
        let may_qualify = rejection == errors::NO_SPACE
            && !self.handle.lacks_space()
            && GuardedUpdate::of_txn(txn, FeatureLevel::LATEST).is_some();
        if !may_qualify {
            return Err(rejection);
        }

        // A member that lags would use outdated sizes, and one without a quorum would spend its
        // reserve on updates that are never applied.
        self.handle.read_barrier().await?;
        let reader = self.reader()?;

        let mut stored = txn.clone();
        scope.inbound(&mut stored);
        let Some(update) = GuardedUpdate::of_txn(&stored, reader.members().feature_level) else {
            return Err(rejection);
        };

        let keyspaces = reader.keyspaces();
        let keyspace = keyspaces.of_key(&update.put.key).map(|it| &**it);
        if !self.is_within_margins(&reader, keyspace, update) {
            return Err(rejection);
        }

        // The quota of a keyspace does not count its history.
        let cost_bytes = quota::put_cost(update.put);
        let has_space = self.shortage_for(cost_bytes).is_none()
            && keyspace.is_none_or(|keyspace| self.is_within_share(&reader, keyspace, cost_bytes));
        if has_space {
            return Ok(None);
        }

        let charge = Charge::new(update, keyspace.map(|it| it.id));
        let units = self.reserve_units();
        let pruned = reader.pruned_revision();
        if !self.reserve.lock().admit(charge, units, pruned) {
            return Err(rejection);
        }

        Ok(Some(Box::new(Reservation {
            service: self,
            charge,
            revision: None,
        })))
    }

    fn reserve_units(&self) -> u64 {
        let quota_bytes = self.settings.quota_backend_bytes().unwrap_or(u64::MAX);
        let in_quota = (quota_bytes / PARTS).max(BYTES_MIN) / UNIT_BYTES;
        in_quota.min(self.memory_limit().state_bytes / PARTS / UPDATE_MEMORY_BYTES)
    }

    /// Bounds the space that the ledger does not see: values that grow with every update, and the
    /// memory that was admitted by other members or before a restart.
    fn is_within_margins(
        &self,
        reader: &Reader,
        keyspace: Option<&Keyspace>,
        update: GuardedUpdate<'_>,
    ) -> bool {
        let parts = match update.purpose {
            Purpose::Compaction => return true,
            Purpose::SystemLease => 4,
            Purpose::Lease => 8,
            Purpose::Other => 16,
        };
        let fits = |bytes: u64, limit: u64| bytes <= limit.saturating_add(limit / parts);
        let may_grow = || {
            let in_cluster = self.settings.quota_backend_bytes();
            let limited = keyspace.filter(|it| it.settings.limits.quota_bytes > 0);
            in_cluster.is_none_or(|quota| fits(reader.live_total().bytes, quota))
                && limited.is_none_or(|keyspace| {
                    fits(
                        reader.usage(keyspace).bytes,
                        keyspace.settings.limits.quota_bytes,
                    )
                })
        };
        fits(reader.memory().bytes, self.memory_limit().state_bytes)
            && (!reader.enlarges(update.put) || may_grow())
    }
}

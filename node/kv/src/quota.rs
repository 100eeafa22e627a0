//! The cost of a request against the backend quota, in etcd's units, and the writes that alarms
//! block.

use super::alarms::{Alarm, AlarmKind};
use super::command::Op;
use super::error::Error;
use super::guarded::GuardedUpdate;
use super::keyspace::{Entry, KeyspaceOp, MoveStep};
use super::leases::LeaseOp;
use super::types::{DeleteRange, Interval, Put, Txn, TxnOp};
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::Sizes;
use std::collections::BTreeSet;

/// The most active alarms, far more than a cluster has members. A limit is needed because an alarm
/// can name any member ID, and every write checks the alarms.
const ALARMS_MAX: usize = 256;
/// The bytes charged for every put in addition to its key and value.
const PUT_OVERHEAD_BYTES: u64 = 256;
/// The quota cost of one lease grant, in bytes.
pub const LEASE_BYTES: u64 = 64;

/// Returns the most bytes that `op` can add to the store, or 0 if a full store still allows it. The
/// values that it copies depend on the state, and are measured in [`crate::copies`].
pub fn cost(op: &Op) -> u64 {
    match op {
        Op::Put(put) => put_cost(put),
        Op::Txn(txn) => txn_cost(txn),
        Op::Lease(LeaseOp::Grant { .. }) => LEASE_BYTES,
        Op::Keyspace(KeyspaceOp::Move { step, .. }) => {
            step.entries().iter().map(Entry::bytes).sum()
        }
        Op::Noop
        | Op::Lease(_)
        | Op::Auth(_)
        | Op::Alarm { .. }
        | Op::Login(_)
        | Op::Keyspace(_)
        | Op::DeleteRange(_)
        | Op::Compact(_)
        | Op::Member(_)
        | Op::RaiseFeatureLevel(_)
        | Op::RaiseRevision(_)
        | Op::CorrectTime
        | Op::TrustAuthorities(_)
        | Op::Switch(_)
        | Op::BackupRecord(_) => 0,
    }
}

/// Rejects a request that would make the store reach its quota.
///
/// Dead records are reclaimed automatically once a rewrite is worthwhile, so they have a separate,
/// higher limit. Counting them in full would keep a store closed after keys were deleted to free
/// space. Not counting them could fill the disk faster than they are reclaimed.
///
/// The serving member calls this before proposing. It is never called during apply, where other
/// members could already have applied the command.
pub fn check(cost_bytes: u64, sizes: Sizes, quota_bytes: u64) -> Result<(), Error> {
    let total_max = quota_bytes
        .saturating_add(quota_bytes / 2)
        .saturating_add(sizes.dead_always);
    let fits = sizes.in_use.saturating_add(cost_bytes) < quota_bytes
        && sizes.total.saturating_add(cost_bytes) < total_max;
    if cost_bytes == 0 || fits {
        Ok(())
    } else {
        Err(Error::NoSpace)
    }
}

/// Returns the quota cost of a put in bytes: its key, its value and a fixed overhead.
pub fn put_cost(put: &Put) -> u64 {
    PUT_OVERHEAD_BYTES + put.key.len() as u64 + put.value.len() as u64
}

/// Returns the most bytes that the larger branch of a transaction can add to the store.
pub fn txn_cost(txn: &Txn) -> u64 {
    sum_of_puts(txn, &put_cost)
}

/// Adds up the `size` of each put in the branch of a transaction for which that gives the most.
pub fn sum_of_puts(txn: &Txn, size: &impl Fn(&Put) -> u64) -> u64 {
    let branch = |ops: &[TxnOp]| {
        ops.iter()
            .map(|op| match op {
                TxnOp::Put(put) => size(put),
                TxnOp::Txn(nested) => sum_of_puts(nested, size),
                TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => 0,
            })
            .sum::<u64>()
    };
    branch(&txn.success).max(branch(&txn.failure))
}

/// Returns the bytes of the bounds of a deletion. They are stored, but cost no quota.
pub fn bounds_bytes(delete: &DeleteRange) -> u64 {
    let end_bytes = match &delete.interval {
        Interval::Between { end, .. } => end.len(),
        Interval::Key(_) | Interval::From(_) => 0,
    };
    (delete.interval.start().len() + end_bytes) as u64
}

/// Returns the [`bounds_bytes`] of the branch of a transaction that has the most.
pub fn txn_bounds_bytes(txn: &Txn) -> u64 {
    let of_op = |op: &TxnOp| match op {
        TxnOp::DeleteRange(delete) => bounds_bytes(delete),
        TxnOp::Txn(nested) => txn_bounds_bytes(nested),
        TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::Empty => 0,
    };
    let branch = |ops: &[TxnOp]| ops.iter().map(of_op).sum::<u64>();
    branch(&txn.success).max(branch(&txn.failure))
}

/// Rejects an operation that the most severe active alarm forbids.
pub(super) fn check_alarms(
    alarms: &BTreeSet<Alarm>,
    op: &Op,
    level: FeatureLevel,
) -> Result<(), Error> {
    let Some(gravest) = alarms.last() else {
        return Ok(());
    };
    match (gravest.kind, op) {
        (_, Op::Alarm { raised: true, .. }) if alarms.len() >= ALARMS_MAX => Err(Error::NoSpace),
        (AlarmKind::NoSpace, _) if cost(op) > 0 && GuardedUpdate::of(op, level).is_none() => {
            Err(Error::NoSpace)
        }
        (AlarmKind::Corrupt, _) if is_forbidden_when_corrupt(op) => Err(Error::Corrupt),
        _ => Ok(()),
    }
}

fn is_forbidden_when_corrupt(op: &Op) -> bool {
    match op {
        Op::Put(_)
        | Op::DeleteRange(_)
        | Op::Txn(_)
        | Op::Compact(_)
        | Op::RaiseRevision(_)
        | Op::Keyspace(KeyspaceOp::Remove { .. } | KeyspaceOp::Compact { .. })
        | Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_)) => true,
        Op::Keyspace(KeyspaceOp::Move { step, .. }) => **step != MoveStep::Thaw,
        // Allow a lease checkpoint that was already in flight when `CORRUPT` was raised.
        Op::Lease(LeaseOp::Checkpoint { .. } | LeaseOp::Renew(_))
        | Op::Noop
        | Op::Member(_)
        | Op::CorrectTime
        | Op::TrustAuthorities(_)
        | Op::Switch(_)
        | Op::BackupRecord(_)
        | Op::RaiseFeatureLevel(_)
        | Op::Auth(_)
        | Op::Login(_)
        | Op::Keyspace(KeyspaceOp::Set { .. })
        | Op::Alarm { .. } => false,
    }
}

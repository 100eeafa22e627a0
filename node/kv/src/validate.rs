//! Stateless request validation, which runs before a request is proposed.
//!
//! These are pure functions for `server`. The checks run in the same order as etcd's, because
//! clients see only the first failure. Checks that depend on the state run during apply, in `txn`.

use super::command::TXN_DEPTH_MAX;
use super::error::Error;
use super::interval_set::IntervalSet;
use super::types::{
    DeleteRange, Interval, LeaseId, Put, RangeRequest, SortOrder, SortTarget, Txn, TxnOp,
};
use std::collections::BTreeSet;

/// Checks that a range request has a non-empty key and known sort options.
pub fn range(request: &RangeRequest) -> Result<(), Error> {
    interval(&request.interval)?;
    if request.sort_order == SortOrder::Unknown || request.sort_target == SortTarget::Unknown {
        return Err(Error::InvalidSortOption);
    }
    Ok(())
}

/// Checks that a put has a key, and no value or lease that it also asks to ignore.
pub fn put(request: &Put) -> Result<(), Error> {
    if request.key.is_empty() {
        return Err(Error::KeyNotProvided);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(Error::ValueProvided);
    }
    if request.ignore_lease && request.lease != LeaseId(0) {
        return Err(Error::LeaseProvided);
    }
    Ok(())
}

/// Checks that a delete request has a non-empty key.
pub fn delete_range(request: &DeleteRange) -> Result<(), Error> {
    interval(&request.interval)
}

/// Checks a transaction against `ops_max` (`--max-txn-ops`).
pub fn txn(request: &Txn, ops_max: usize) -> Result<(), Error> {
    txn_shape(request, ops_max, TXN_DEPTH_MAX)?;
    // Only one of the two branches runs, so each is checked separately.
    written(&request.success)?;
    written(&request.failure)?;
    Ok(())
}

fn interval(interval: &Interval) -> Result<(), Error> {
    if interval.start().is_empty() {
        Err(Error::KeyNotProvided)
    } else {
        Ok(())
    }
}

/// Checks the operation counts and the fields. A nested transaction gets `ops_max` minus the length
/// of its parent's longest list. Siblings each get that full budget.
fn txn_shape(request: &Txn, ops_max: usize, depth_left: usize) -> Result<(), Error> {
    let widest = request
        .compare
        .len()
        .max(request.success.len())
        .max(request.failure.len());
    if widest > ops_max || depth_left == 0 {
        return Err(Error::TooManyOps);
    }
    for compare in &request.compare {
        interval(&compare.interval)?;
    }
    for op in request.success.iter().chain(&request.failure) {
        match op {
            TxnOp::Range(request) => range(request)?,
            TxnOp::Put(request) => put(request)?,
            TxnOp::DeleteRange(request) => delete_range(request)?,
            TxnOp::Txn(request) => txn_shape(request, ops_max - widest, depth_left - 1)?,
            TxnOp::Empty => return Err(Error::KeyNotFound),
        }
    }
    Ok(())
}

/// The keys that a branch may change, which its parent checks against its other operations.
struct Written<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: IntervalSet,
}

/// Rejects two puts of one key, or a put inside a deleted range, within one branch.
///
/// The order is etcd's: the deletes of this level, then the nested transactions in order, and then
/// the puts of this level. A nested put that precedes a sibling's nested delete is therefore not
/// detected, and both run in order.
fn written(branch: &[TxnOp]) -> Result<Written<'_>, Error> {
    let mut all = Written {
        puts: BTreeSet::new(),
        deletes: IntervalSet::default(),
    };
    for op in branch {
        match op {
            // In the duplicate check, etcd takes a `\0` range end literally, so the range is empty.
            TxnOp::DeleteRange(DeleteRange {
                interval: Interval::From(_),
                ..
            }) => {}
            TxnOp::DeleteRange(delete) => all.deletes.add(&delete.interval),
            TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::Txn(_) | TxnOp::Empty => {}
        }
    }
    for op in branch {
        if let TxnOp::Txn(nested) = op {
            all.add_nested(written(&nested.success)?, written(&nested.failure)?)?;
        }
    }
    for op in branch {
        if let TxnOp::Put(put) = op {
            all.add_put(&put.key)?;
        }
    }
    Ok(all)
}

impl<'a> Written<'a> {
    fn add_put(&mut self, key: &'a [u8]) -> Result<(), Error> {
        if self.deletes.contains(key) || !self.puts.insert(key) {
            return Err(Error::DuplicateKey);
        }
        Ok(())
    }

    /// Only one of the two branches of a nested transaction runs, so both may put one key.
    fn add_nested(&mut self, success: Written<'a>, failure: Written<'a>) -> Result<(), Error> {
        for key in &success.puts {
            self.add_put(key)?;
        }
        for key in failure.puts {
            if self.deletes.contains(key) || !self.puts.insert(key) && !success.puts.contains(key) {
                return Err(Error::DuplicateKey);
            }
        }
        self.deletes.add_all(success.deletes);
        self.deletes.add_all(failure.deletes);
        Ok(())
    }
}

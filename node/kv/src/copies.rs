//! Measures the stored values that a command copies.
//!
//! A put with `ignore_value` stores the key's current value again, so a request of a few kilobytes
//! can add gigabytes to the revision log. This module must not know about limits or the caller.

use super::command::Op;
use super::reader::Reader;
use super::types::{Put, Txn, TxnOp};
use super::walk::View;

/// Returns the most values that `op` can copy.
pub fn count(op: &Op) -> u64 {
    sum(op, &|_| 1)
}

impl Reader {
    /// Returns the most bytes that `op` copies, if its keys still have their current values then.
    pub fn copied_bytes(&self, op: &Op) -> u64 {
        sum(op, &|put| {
            let state = self.shared.state.read();
            let current = state.index.get(&put.key).and_then(|key| View::Own.of(key));
            current.map_or(0, |version| version.location.disk_bytes().into())
        })
    }
}

/// Adds up `measure` over the puts that copy. Of a transaction's two branches, the larger counts.
fn sum(op: &Op, measure: &dyn Fn(&Put) -> u64) -> u64 {
    match op {
        Op::Put(put) if put.ignore_value => measure(put),
        Op::Txn(txn) => sum_in_txn(txn, measure),
        _ => 0,
    }
}

fn sum_in_txn(txn: &Txn, measure: &dyn Fn(&Put) -> u64) -> u64 {
    let of_op = |op: &TxnOp| match op {
        TxnOp::Put(put) if put.ignore_value => measure(put),
        TxnOp::Txn(nested) => sum_in_txn(nested, measure),
        TxnOp::Put(_) | TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => 0,
    };
    let branch = |ops: &[TxnOp]| ops.iter().map(of_op).sum::<u64>();
    branch(&txn.success).max(branch(&txn.failure))
}

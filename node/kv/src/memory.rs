//! Estimates the memory that the state takes, and how much a command may add to it.
//!
//! The sizes include the overhead of the allocator that release builds use.

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

use super::command::Op;
use super::keyspace::KeyspaceOp;
use super::leases::LeaseOp;
use super::reader::Reader;
use super::types::{LeaseId, Put, Txn, TxnOp};

/// The overhead of a key in the index, excluding its own bytes and its versions.
pub(super) const KEY_BYTES: u64 = 8;
/// The memory of one key version in the index and the journal. A live key is also charged for its
/// future tombstone, so that deleting keys never needs more memory than the estimate.
pub(super) const VERSION_BYTES: u64 = 120;
/// The peak memory of a lease and its timer during a restart, plus its entry in a lease listing.
pub(super) const LEASE_BYTES: u64 = 336;
/// The memory for attaching a key to a lease, excluding the copy of the key.
pub(super) const ATTACHED_BYTES: u64 = 128;
/// The memory with which the revision log tracks one metadata record, such as a lease.
pub(super) const ROW_BYTES: u64 = 112;
/// The memory for the usage totals and the revision list of one name under `keyspaces/`.
pub(super) const OWNER_BYTES: u64 = 256;
/// The memory of an author, excluding its name.
pub(super) const AUTHOR_BYTES: u64 = 240;
/// The memory of a login session, excluding the name of its user.
pub(super) const SESSION_BYTES: u64 = 256;

/// Returns the memory of a string of this length, which the allocator rounds up to a size class.
pub(super) const fn allocated(len: usize) -> u64 {
    (len + len / 4) as u64
}

/// The estimated memory of the key index, leases, users, roles, login sessions and authors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateMemory {
    /// The total estimated memory, in bytes.
    pub bytes: u64,
    /// The memory of keys deleted at the compacted revision, which only a later compaction frees.
    pub spared_bytes: u64,
    /// Whether the current revision is the compacted one, so that no compaction can free anything.
    pub is_compacted: bool,
}

impl Reader {
    /// Returns the estimated memory of the state, in constant time.
    pub fn memory(&self) -> StateMemory {
        let rows = self.shared.log.row_count();
        let authors = self.shared.authors.read().memory_bytes();
        let sessions = self.shared.sessions.lock().memory_bytes();
        let tables = self.shared.auth.load().memory_bytes() + authors + sessions + rows * ROW_BYTES;
        let state = self.shared.state.read();
        StateMemory {
            bytes: state.index.memory_bytes() + state.leases.memory_bytes() + tables,
            spared_bytes: state.spared_memory_bytes,
            is_compacted: state.compacted >= state.revision,
        }
    }
}

/// Returns the most that `op` adds to [`StateMemory::bytes`], or 0 if a full memory still allows
/// it. Login sessions and authors are left out, because their tables have fixed limits.
pub fn growth(op: &Op) -> u64 {
    match op {
        Op::Put(put) => put_growth(put),
        Op::Txn(txn) => txn_growth(txn),
        Op::Lease(LeaseOp::Grant { .. }) => LEASE_BYTES + ROW_BYTES,
        Op::Keyspace(KeyspaceOp::Move { step, .. }) => {
            let entries = step.entries().iter();
            entries
                .map(|entry| key_growth(&entry.key, entry.lease))
                .sum()
        }
        Op::Auth(op) => op.growth(),
        _ => 0,
    }
}

fn key_growth(key: &[u8], lease: LeaseId) -> u64 {
    let attached = u64::from(lease != LeaseId(0)) * (ATTACHED_BYTES + key.len() as u64);
    KEY_BYTES + key.len() as u64 + 2 * VERSION_BYTES + attached
}

fn put_growth(put: &Put) -> u64 {
    key_growth(&put.key, put.lease)
}

fn txn_growth(txn: &Txn) -> u64 {
    let of_op = |op: &TxnOp| match op {
        TxnOp::Put(put) => put_growth(put),
        TxnOp::Txn(nested) => txn_growth(nested),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => 0,
    };
    let branch = |ops: &[TxnOp]| ops.iter().map(of_op).sum::<u64>();
    branch(&txn.success).max(branch(&txn.failure))
}

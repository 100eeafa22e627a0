//! Recognizes the small guarded updates that a full store still accepts.
//!
//! Kubernetes renews its leader elections with such updates, and sends one before each compaction.
//! The rule reads only the request and the feature level. The member that admits an update and the
//! members that apply it therefore agree, however far they lag.

use super::command::Op;
use super::keyspace::{ROOT_PREFIX, owner_of};
use super::reader::Reader;
use super::types::{
    Compare, CompareResult, CompareTarget, Interval, LeaseId, Put, Revision, Txn, TxnOp,
};
use memchr::memmem;
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::put_disk_bytes;

/// The most bytes of the stored key and the value together.
const BYTES_MAX: usize = 4 << 10;
/// The key that kube-apiserver writes before it compacts. It ignores `--etcd-prefix`.
const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// The value of that key is a revision in decimal.
const COMPACTION_VALUE_BYTES_MAX: usize = 20;
/// The number of versions with which a new value is compared, as the size of a timestamp varies.
const RECENT_VERSIONS: usize = 16;

/// The purpose of a guarded update, as its key shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// kube-apiserver announces a compaction.
    Compaction,
    /// A component of the control plane renews a Lease object in `kube-system`.
    SystemLease,
    /// A node or a controller renews a Lease object in another namespace.
    Lease,
    /// A client updates any other key.
    Other,
}

/// A transaction that replaces one small value if a condition on the same key holds.
#[derive(Clone, Copy, Debug)]
pub struct GuardedUpdate<'a> {
    /// The only write of the transaction.
    pub put: &'a Put,
    /// The purpose of the write.
    pub purpose: Purpose,
}

impl<'a> GuardedUpdate<'a> {
    /// Returns the update that `op` is, if any. Its keys must have their keyspace's prefix.
    pub fn of(op: &'a Op, level: FeatureLevel) -> Option<Self> {
        match op {
            Op::Txn(txn) => Self::of_txn(txn, level),
            _ => None,
        }
    }

    /// Like [`GuardedUpdate::of`], for a transaction.
    pub fn of_txn(txn: &'a Txn, level: FeatureLevel) -> Option<Self> {
        let ([guard], [TxnOp::Put(put)]) = (&txn.compare[..], &txn.success[..]) else {
            return None;
        };
        let is_same_key =
            |interval: &Interval| matches!(interval, Interval::Key(key) if *key == put.key);
        let is_update = level >= FeatureLevel::GUARDED_UPDATES
            && is_same_key(&guard.interval)
            && matches!(txn.failure[..], [] | [TxnOp::Range(_)])
            && put.key.len() + put.value.len() <= BYTES_MAX
            // A copied value has any size, and no compaction frees the attachment to a lease.
            && !put.ignore_value
            && put.lease == LeaseId(0);
        let purpose = is_update.then(|| purpose(put))?;
        // A store can fill up before kube-apiserver has compacted for the first time.
        let may_create = purpose == Purpose::Compaction;
        (may_create || requires_key(guard)).then_some(Self { put, purpose })
    }
}

fn purpose(put: &Put) -> Purpose {
    let prefix_bytes = owner_of(&put.key).map_or(0, |name| ROOT_PREFIX.len() + name.len() + 1);
    let key = &put.key[prefix_bytes..];
    if key == COMPACTION_KEY && put.value.len() <= COMPACTION_VALUE_BYTES_MAX {
        Purpose::Compaction
    } else if memmem::find(key, b"/leases/kube-system/").is_some() {
        Purpose::SystemLease
    } else if memmem::find(key, b"/leases/").is_some() {
        Purpose::Lease
    } else {
        Purpose::Other
    }
}

/// Returns whether a condition is false for a key that does not exist.
fn requires_key(guard: &Compare) -> bool {
    let operand = match guard.target {
        CompareTarget::Version(operand)
        | CompareTarget::Create(Revision(operand))
        | CompareTarget::Mod(Revision(operand)) => operand,
        CompareTarget::Value(_) => return true,
        CompareTarget::Lease(_) | CompareTarget::Unknown => return false,
    };
    match guard.result {
        CompareResult::Equal => operand > 0,
        CompareResult::Greater => operand >= 0,
        CompareResult::NotEqual => operand == 0,
        CompareResult::Less | CompareResult::Unknown => false,
    }
}

impl Reader {
    /// Returns whether `put` needs more space than each of the latest versions of its key.
    pub fn enlarges(&self, put: &Put) -> bool {
        let new_bytes = put_disk_bytes(&put.key, &put.value);
        let state = self.shared.state.read();
        state.index.get(&put.key).is_none_or(|entry| {
            let mut recent = entry.versions().rev().take(RECENT_VERSIONS);
            recent.all(|version| u64::from(version.location.disk_bytes()) < new_bytes)
        })
    }
}

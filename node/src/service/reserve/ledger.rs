//! Divides a member's reserve, so that a flood of updates cannot use up the part of other clients.
//!
//! kube-apiserver sends every update as one user, so the keys decide. Each purpose has a separate
//! pool. Within a pool, an update is charged to its keyspace, its parent prefix and its key. The
//! average of those three accounts may not exceed the free part of the pool. The heaviest writer is
//! therefore rejected first, while a quarter of the pool or more is still free.

use quorate_kv::guarded::{GuardedUpdate, Purpose};
use quorate_kv::{Revision, quota};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// An update counts in whole units of this size, so that one number bounds its disk and its memory.
pub(super) const UNIT_BYTES: u64 = 1 << 10;

/// The size of one update, and the accounts that pay for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Charge {
    purpose: Purpose,
    units: u64,
    /// The hashes that identify the keyspace, the parent prefix and the key within the pool.
    accounts: [u64; 3],
}

impl Charge {
    pub(super) fn new(update: GuardedUpdate<'_>, keyspace_id: Option<u64>) -> Self {
        let key = &update.put.key[..];
        let parent = &key[..key.iter().rposition(|byte| *byte == b'/').unwrap_or(0)];
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let account = |name: (u8, &[u8])| hasher.hash_one((update.purpose, keyspace_id, name));
        Self {
            purpose: update.purpose,
            units: quota::put_cost(update.put).div_ceil(UNIT_BYTES),
            accounts: [(0, &[][..]), (1, parent), (2, key)].map(account),
        }
    }
}

/// The updates that this member has admitted from its reserve, and that are not compacted yet.
#[derive(Debug, Default)]
pub(in crate::service) struct Ledger {
    /// The units in use for each purpose.
    pools: [u64; 4],
    accounts: BTreeMap<u64, u64>,
    /// The charges with their revisions, in the order in which the updates have completed.
    written: VecDeque<(Revision, Charge)>,
}

impl Ledger {
    /// Records a charge if it fits into a reserve of `units`. The caller must then settle it.
    pub(super) fn admit(&mut self, charge: Charge, units: u64, pruned: Revision) -> bool {
        // Compaction has freed the space of the updates up to `pruned`.
        while let Some((_, freed)) = self.written.pop_front_if(|it| it.0 <= pruned) {
            self.release(freed);
        }

        let sixteenths = match charge.purpose {
            Purpose::Compaction => 1,
            Purpose::SystemLease => 5,
            Purpose::Lease => 8,
            Purpose::Other => 2,
        };
        let used = &mut self.pools[charge.purpose as usize];
        let free = (units * sixteenths / 16).saturating_sub(*used);

        // The more that its three accounts hold on average, the earlier an update is rejected.
        let held = charge
            .accounts
            .iter()
            .filter_map(|account| self.accounts.get(account));
        if held.sum::<u64>() / 3 + charge.units > free {
            return false;
        }

        *used += charge.units;
        for account in charge.accounts {
            *self.accounts.entry(account).or_default() += charge.units;
        }
        true
    }

    /// Keeps a charge until `revision` is compacted, or releases it if nothing was written.
    pub(super) fn settle(&mut self, charge: Charge, revision: Option<Revision>) {
        match revision {
            Some(revision) => self.written.push_back((revision, charge)),
            None => self.release(charge),
        }
    }

    fn release(&mut self, charge: Charge) {
        self.pools[charge.purpose as usize] -= charge.units;
        for account in charge.accounts {
            if let Entry::Occupied(mut held) = self.accounts.entry(account) {
                *held.get_mut() -= charge.units;
                if *held.get() == 0 {
                    held.remove();
                }
            }
        }
    }
}

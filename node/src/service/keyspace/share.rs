//! Divides the space of a cluster that runs short, so that the largest keyspace is rejected first.
//!
//! A keyspace may take a multiple of what is still free. That limit falls as the cluster fills, so
//! it stops the keyspaces in the order of their sizes, and always leaves room for the smaller ones.

use crate::service::call::Service;
use quorate_kv::Reader;
use quorate_kv::keyspace::{Footprint, Keyspace};

/// A keyspace may use this many times the cluster's free space, so at most 8/9 of the cluster.
const MULTIPLE: u64 = 8;
/// A keyspace or a cluster counts as full when a write of this cost would be rejected.
pub(super) const SMALL_WRITE_BYTES: u64 = 1024;

/// The storage and memory that a keyspace uses, and the most that it may currently use.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    pub used: Footprint,
    pub allowed: Footprint,
}

impl Share {
    /// Returns whether the keyspace may add a write of this size.
    pub(super) fn allows(self, bytes: u64) -> bool {
        self.used.stored_bytes + bytes <= self.allowed.stored_bytes
            && self.used.memory_bytes <= self.allowed.memory_bytes
    }
}

impl Service {
    /// Returns a keyspace's usage and current limit. The storage limit is never below its quota.
    pub(super) fn share(&self, reader: &Reader, keyspace: &Keyspace) -> Share {
        let volume = self.handle.volume();
        let space = volume.space();
        // A disk that does not report its size has a total of 0.
        let on_volume = (space.total_bytes > 0)
            .then(|| space.free_bytes.saturating_sub(volume.reserve_bytes()));
        let quota_bytes = self.settings.quota_backend_bytes();
        let in_quota = quota_bytes.map(|quota| quota.saturating_sub(reader.sizes().in_use));
        let free_bytes = on_volume
            .into_iter()
            .chain(in_quota)
            .min()
            .unwrap_or(u64::MAX);
        let memory = reader.memory();
        let used_memory = memory.bytes.saturating_sub(memory.spared_bytes);
        let free_memory = self.memory_limit().state_bytes.saturating_sub(used_memory);
        Share {
            used: reader.footprint(keyspace),
            allowed: Footprint {
                stored_bytes: free_bytes
                    .saturating_mul(MULTIPLE)
                    .max(keyspace.settings.limits.quota_bytes),
                memory_bytes: free_memory.saturating_mul(MULTIPLE),
            },
        }
    }
}

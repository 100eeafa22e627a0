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

/// Returns the free space that a cluster lacks for a keyspace to be within its share after it has
/// added `bytes`. Its quota does not count, because the quotas can add up to more than the cluster.
pub(super) fn missing_bytes(free_bytes: u64, stored_bytes: u64, bytes: u64) -> u64 {
    let left_bytes = stored_bytes.saturating_add(bytes).div_ceil(MULTIPLE);
    bytes.saturating_add(left_bytes).saturating_sub(free_bytes)
}

impl Service {
    /// Returns the bytes that can be written until the quota or the disk is full.
    pub(super) fn free_bytes(&self, reader: &Reader) -> u64 {
        let volume = self.handle.volume();
        let space = volume.space();
        // A disk that does not report its size has a total of 0.
        let on_volume = (space.total_bytes > 0)
            .then(|| space.free_bytes.saturating_sub(volume.reserve_bytes()));

        let quota_bytes = self.settings.quota_backend_bytes();
        let in_quota = quota_bytes.map(|quota| quota.saturating_sub(reader.sizes().in_use));

        let limits = on_volume.into_iter().chain(in_quota);
        limits.min().unwrap_or(u64::MAX)
    }

    /// Returns whether a keyspace may add a write of this size, whichever user sends it.
    pub(in crate::service) fn is_within_share(
        &self,
        reader: &Reader,
        keyspace: &Keyspace,
        bytes: u64,
    ) -> bool {
        // A full cluster is left to the cluster's quota check, which also raises the alarm. A large
        // write must not get that far, because the alarm would stop the other tenants too.
        let is_cluster_full = || self.shortage_for(bytes.min(SMALL_WRITE_BYTES)).is_some();
        self.share(reader, keyspace).allows(bytes) && self.shortage_for(bytes).is_none()
            || is_cluster_full()
    }

    /// Returns a keyspace's usage and current limit. The storage limit is never below its quota.
    pub(super) fn share(&self, reader: &Reader, keyspace: &Keyspace) -> Share {
        let free_bytes = self.free_bytes(reader);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_change_must_leave_an_eighth_of_the_keyspace_free() {
        assert_eq!(missing_bytes(900, 0, 800), 0);
        assert_eq!(missing_bytes(899, 0, 800), 1);
        assert_eq!(missing_bytes(900, 800, 800), 100);
        assert_eq!(missing_bytes(u64::MAX, 1, u64::MAX), 0);
    }
}

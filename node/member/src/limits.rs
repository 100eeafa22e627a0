//! The budgets of a member, which all follow from its memory limit.
//!
//! Each buffer gets a fixed fraction of the limit, up to a size beyond which more would not help.
//! The key index and the leases get the rest. `docs/reference/limits.md` shows the resulting table.

/// The memory reserved for code, fixed-size buffers, and the threads of a small member.
const FIXED_BYTES: u64 = 32 << 20;
/// The memory of each further server thread, with its buffers and its part of the blocking threads.
const THREAD_BYTES: usize = 4 << 20;

/// A member's memory budgets and its disk timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The memory that the process may use.
    pub memory_bytes: u64,
    /// The memory budget for the key index and the leases.
    pub state_bytes: u64,
    /// The size of each of three buffers: unsynced log entries, committed entries that are not
    /// applied, and unsynced records of the revision log.
    pub log_bytes: usize,
    /// The budget for applied entries that are kept for followers that lag.
    pub catchup_bytes: usize,
    /// The budget for messages from peers. Forwarded proposals get half as much in addition.
    pub peer_bytes: usize,
    /// The size of a segment of the revision log. Sealing and rewriting one need memory.
    pub segment_bytes: u64,
    /// The budget for client requests that arrive in several network reads.
    pub received_bytes: usize,
    /// The budget for open requests, and for bodies that arrive in a single network read.
    pub request_bytes: usize,
    /// The most threads that serve clients.
    pub threads: usize,
    /// The budget for responses that clients have not read yet.
    pub unsent_bytes: usize,
    /// The budget for streams, watchers and their queued events.
    pub watching_bytes: usize,
    /// The number of client connections that need no borrowed memory.
    pub connections: usize,
    /// The member exits when its disk has not completed a write for this long. 0 means never.
    pub disk_timeout_ms: u64,
}

impl Limits {
    /// The smallest memory limit with which a member is useful.
    pub const MEMORY_BYTES_MIN: u64 = 128 << 20;
    /// The memory of an open request, without its body.
    pub const REQUEST_BYTES: usize = 4 << 10;
    /// The memory that an idle client connection uses.
    pub const CONNECTION_BYTES: usize = 20 << 10;
    /// The default of [`Limits::disk_timeout_ms`]. Cloud disks stall for up to a minute.
    pub const DISK_TIMEOUT_MS: u64 = 60_000;

    /// Divides a memory limit. A limit below the minimum is treated as the minimum.
    pub fn of_memory(memory_bytes: u64) -> Self {
        let memory_bytes = memory_bytes.max(Self::MEMORY_BYTES_MIN);
        let mut state_bytes = memory_bytes - FIXED_BYTES;
        let mut take = |sixty_fourths: u64, mib_max: u64, copies: u64| {
            let bytes = (memory_bytes / 64 * sixty_fourths).min(mib_max << 20);
            state_bytes -= copies * bytes;
            bytes as usize
        };
        let _forwarded_bytes = take(1, 64, 1);
        Self {
            // Three buffers have this size, but two of them usually hold the same entries.
            log_bytes: take(3, 64, 2),
            catchup_bytes: take(1, 64, 1),
            peer_bytes: take(2, 128, 1),
            threads: 1 + take(1, 64, 1) / THREAD_BYTES,
            received_bytes: take(3, 256, 1),
            // The first part is for the requests themselves, and the second for their bodies.
            request_bytes: take(2, 128, 1) + take(1, 128, 1),
            unsent_bytes: take(3, 256, 1),
            watching_bytes: take(3, 512, 1),
            connections: take(4, 400, 1) / Self::CONNECTION_BYTES,
            segment_bytes: (memory_bytes / 16).min(64 << 20),
            disk_timeout_ms: Self::DISK_TIMEOUT_MS,
            memory_bytes,
            state_bytes,
        }
    }

    /// Returns the smallest memory limit, in whole mebibytes, that has room for a state of this
    /// size.
    pub fn memory_for(state_bytes: u64) -> u64 {
        let mut too_small_mib = (Self::MEMORY_BYTES_MIN >> 20) - 1;
        let mut enough_mib = u64::MAX >> 20;
        while too_small_mib + 1 < enough_mib {
            let mib = too_small_mib.midpoint(enough_mib);
            match Self::of_memory(mib << 20).state_bytes > state_bytes {
                true => enough_mib = mib,
                false => too_small_mib = mib,
            }
        }
        enough_mib << 20
    }
}

impl Default for Limits {
    /// Returns the limits of a member with unlimited memory.
    fn default() -> Self {
        Self::of_memory(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needed_memory_is_the_smallest_limit_whose_budget_exceeds_the_state() {
        assert_eq!(Limits::memory_for(0), Limits::MEMORY_BYTES_MIN);
        for state_bytes in [42 << 20, 51 << 20, 1 << 30, 20 << 30] {
            let needed = Limits::memory_for(state_bytes);
            assert!(Limits::of_memory(needed).state_bytes > state_bytes);
            assert!(Limits::of_memory(needed - (1 << 20)).state_bytes <= state_bytes);
        }
    }

    #[test]
    fn memory_limit_bounds_the_threads() {
        let threads = |mib: u64| Limits::of_memory(mib << 20).threads;
        assert_eq!([128, 256, 1024, 1 << 20].map(threads), [1, 2, 5, 17]);
    }

    #[test]
    fn state_machine_budget_is_the_memory_limit_minus_the_buffers() {
        let state_mib = |mib: u64| Limits::of_memory(mib << 20).state_bytes >> 20;
        assert_eq!(
            [1, 128, 256, 1024, 2048, 16_384].map(state_mib),
            [42, 42, 116, 560, 1216, 14_224]
        );
    }
}

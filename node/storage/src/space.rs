//! The disk space budget: file sizes and the free space reserve, derived from the volume size.
//!
//! On a volume of V bytes, with a quota of Q bytes, a data directory uses at most:
//!
//! | Use | Bytes |
//! |---|---|
//! | WAL: entries for lagging followers, four spare files, two partly used files | V/64 + 6 V/256 |
//! | Revision log: live data, 50% dead data, two segments never fully compacted | 3 Q/2 + 2 V/256 |
//! | A snapshot of it, arriving from the leader or held for a follower | 3 Q/2 + 2 V/256 |
//! | One segment being rewritten and one being copied | 2 V/256 |
//! | WAL: the entries of the active revision log segment | V/256 |
//! | One segment that a continuous backup holds | V/256 |
//! | The reserve | V/16 |
//!
//! A quota of a quarter of the volume therefore fits, and leaves almost an eighth for the file
//! system. On a large volume, everything except the quota has a fixed size.
//!
//! This module must not know what the files contain.

use quorate_base::env::{Disk, Space};
use std::io;
use std::ops::Range;

/// Space that segments, snapshots and rewrites never use, so small files can always be replaced.
const ALWAYS_FREE_BYTES: u64 = 1 << 20;
/// A segment's size is a multiple of this, and at least two blocks.
const BLOCK_BYTES: u64 = 4096;

/// Returns the maximum size of a WAL or revision log segment on a volume of `total_bytes`.
pub const fn segment_bytes_max(total_bytes: u64) -> u64 {
    let blocks = total_bytes / 256 / BLOCK_BYTES;
    if blocks < 2 {
        2 * BLOCK_BYTES
    } else {
        blocks * BLOCK_BYTES
    }
}

/// A bulk copy syncs after this many bytes. Larger syncs would delay the syncs of a WAL on the same
/// disk, and therefore every client write.
pub const UNSYNCED_BYTES_MAX: u64 = 256 << 10;

/// Returns whether a bulk copy must sync after it has written `span` of its file.
pub const fn is_sync_due(span: Range<u64>) -> bool {
    span.start / UNSYNCED_BYTES_MAX < span.end / UNSYNCED_BYTES_MAX
}

/// Returns how many bytes of applied entries stay in the WAL, and therefore in memory.
pub fn catchup_bytes_max(total_bytes: u64) -> u64 {
    (total_bytes / 64).min(64 << 20)
}

/// Returns how many bytes of released WAL segments may be kept in addition, for a follower that
/// lags. They use only space that nothing else needs.
pub fn released_bytes_max(space: Space, is_catching_up: bool) -> u64 {
    if is_short(space, 2 * reserve_bytes(space.total_bytes)) {
        0
    } else if is_catching_up {
        space.total_bytes / 8
    } else {
        (space.total_bytes / 64).min(1 << 30)
    }
}

/// Returns the free space below which new data is rejected, for a volume of `total_bytes`. The
/// reserve is for deletions, compaction and the cluster's internal operations.
pub fn reserve_bytes(total_bytes: u64) -> u64 {
    (total_bytes / 16).min(256 << 20)
}

/// Returns whether writing another `bytes` would leave less free space than the reserve.
pub fn is_short(space: Space, bytes: u64) -> bool {
    space.free_bytes < reserve_bytes(space.total_bytes).saturating_add(bytes)
}

/// Returns whether the disk can hold another `bytes` and still has space for small files.
pub fn has_room(disk: &dyn Disk, bytes: u64) -> io::Result<bool> {
    Ok(disk.space()?.free_bytes >= ALWAYS_FREE_BYTES.saturating_add(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_budgets_scale_with_the_volume_within_limits() {
        let parts = |total| {
            let segment = segment_bytes_max(total);
            let catchup = catchup_bytes_max(total);
            (segment, catchup, reserve_bytes(total))
        };
        assert_eq!(parts(64 << 20), (256 << 10, 1 << 20, 4 << 20));
        assert_eq!(parts(1 << 40), (4 << 30, 64 << 20, 256 << 20));
        assert_eq!(parts(0), (8192, 0, 0), "and never none");
    }

    #[test]
    fn disk_counts_as_full_if_a_write_would_use_the_reserved_space() {
        let space = |free_bytes| Space {
            total_bytes: 64 << 20,
            free_bytes,
        };
        assert!(!is_short(space(4 << 20), 0));
        assert!(is_short(space(4 << 20), 1));
        assert!(is_short(space(0), 0));
        assert!(!is_short(Space::ENDLESS, 1 << 40));
    }
}

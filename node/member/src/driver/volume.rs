//! Tracks the free space on the data directory's volume.
//!
//! When less than a reserve is free, requests that grow the revision log are rejected. The reserve
//! is for deletions, compaction and the members' internal writes. Writes resume automatically when
//! space is available again.
//!
//! Every write checks this, so the disk is only polled periodically. This module does not know who
//! is writing, or what.

use quorate_base::env::{Clock, Disk, Space};
use quorate_storage::space;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The maximum age of the cached free space. A fast disk writes a few megabytes in this time.
const POLL_INTERVAL_NS: u64 = 10_000_000;

/// The volume's size and free space, as of the last poll.
pub struct Volume {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    next_look_ns: AtomicU64,
    total_bytes: AtomicU64,
    free_bytes: AtomicU64,
    was_short: AtomicBool,
}

impl Volume {
    pub(crate) fn new(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) -> Self {
        Self {
            disk,
            clock,
            next_look_ns: AtomicU64::new(0),
            total_bytes: AtomicU64::new(u64::MAX),
            free_bytes: AtomicU64::new(u64::MAX),
            was_short: AtomicBool::new(false),
        }
    }

    pub fn space(&self) -> Space {
        let now_ns = self.clock.monotonic_ns();
        let due_ns = self.next_look_ns.load(Ordering::Relaxed);
        // Only one caller polls at a time, because a hung disk would block every caller that did.
        if now_ns >= due_ns && self.begin_to_look(due_ns) {
            self.look();
            let next_ns = now_ns + POLL_INTERVAL_NS;
            self.next_look_ns.store(next_ns, Ordering::Relaxed);
        }
        Space {
            total_bytes: self.total_bytes.load(Ordering::Relaxed),
            free_bytes: self.free_bytes.load(Ordering::Relaxed),
        }
    }

    /// Returns whether the volume is so full that requests that add data must be rejected.
    pub fn is_short(&self) -> bool {
        space::is_short(self.space(), 0)
    }

    /// Returns the free bytes below which the volume counts as full.
    pub fn reserve_bytes(&self) -> u64 {
        space::reserve_bytes(self.space().total_bytes)
    }

    fn begin_to_look(&self, due_ns: u64) -> bool {
        let set = Ordering::Relaxed;
        let seen = Ordering::Relaxed;
        let looking = self
            .next_look_ns
            .compare_exchange(due_ns, u64::MAX, set, seen);
        looking.is_ok()
    }

    /// Polls the disk. Logs once when it becomes nearly full, and once when it recovers.
    fn look(&self) {
        // If the disk is failing, other operations will report that.
        let Ok(space) = self.disk.space() else {
            return;
        };
        let Space {
            total_bytes,
            free_bytes,
        } = space;
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        let is_short = space::is_short(space, 0);
        if self.was_short.swap(is_short, Ordering::Relaxed) == is_short {
            return;
        }
        if is_short {
            tracing::error!(
                free_bytes,
                total_bytes,
                "the data directory's disk is nearly full: writes are rejected unless the other \
                 members have space. Enlarge the volume, or delete keys and compact"
            );
        } else {
            tracing::info!(
                free_bytes,
                total_bytes,
                "the data directory's disk has enough free space again: writes are accepted"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auto_compaction::tests::HandClock;
    use quorate_base::env::sim::SimDisk;
    use std::time::Duration;

    #[test]
    fn full_and_freed_disk_are_noticed_at_the_next_poll() {
        let disk = SimDisk::new(0);
        let clock = Arc::new(HandClock::default());
        let volume = Volume::new(disk.door(), clock.clone());
        assert!(!volume.is_short());
        for is_full in [true, false] {
            disk.set_full(is_full);
            assert_ne!(volume.is_short(), is_full, "not for every question");
            clock.advance(Duration::from_nanos(POLL_INTERVAL_NS));
            assert_eq!(volume.is_short(), is_full);
        }
    }
}

//! Keeps segments from being rewritten until a backup has their records.
//!
//! A hold delays only the rewriting, and never a compaction or a write. The compactor ends it
//! automatically when space gets short, so a backup that hangs cannot fill the disk.
//!
//! This module must not know how a backup works.

use super::manifest::Listed;
use super::read::LogReader;
use super::shared::Shared;
use crate::space::{is_short, reserve_bytes};
use quorate_raft::LogIndex;
use std::sync::atomic::{AtomicU64, Ordering};

/// Keeps compaction from rewriting records that continuous backup has not copied yet.
#[derive(Debug)]
pub struct Hold {
    archived: AtomicU64,
    total_bytes_max: AtomicU64,
}

impl Hold {
    /// Creates a hold that protects all records until the backup reports its progress.
    pub fn new(quota_bytes: Option<u64>) -> Self {
        let hold = Self {
            archived: AtomicU64::new(0),
            total_bytes_max: AtomicU64::new(0),
        };
        hold.set_quota(quota_bytes, 0);
        hold
    }

    /// Returns the last log index whose records are known to be in the backup.
    pub fn archived(&self) -> LogIndex {
        LogIndex(self.archived.load(Ordering::Relaxed))
    }

    /// Records that the backup has all records up to `index`, so that they may be rewritten.
    pub fn set_archived(&self, index: LogIndex) {
        self.archived.store(index.0, Ordering::Relaxed);
    }

    /// Returns the log size above which compaction stops waiting for the backup.
    pub fn total_bytes_max(&self) -> u64 {
        self.total_bytes_max.load(Ordering::Relaxed)
    }

    /// Stops protecting records once the log exceeds 5/4 of the storage quota, because writes are
    /// rejected at 3/2. Without a quota, `in_use_bytes` plus 2 GiB is used in its place.
    pub fn set_quota(&self, quota_bytes: Option<u64>, in_use_bytes: u64) {
        let quota = quota_bytes.unwrap_or(in_use_bytes + (2 << 30));
        let max = quota.saturating_add(quota / 4);
        self.total_bytes_max.store(max, Ordering::Relaxed);
    }

    /// Returns how many of the sealed segments, counted from the oldest, may be rewritten.
    pub(super) fn free_segments(&self, shared: &Shared, sealed: &[Listed]) -> usize {
        let space = shared.disk.space();
        let is_tight = space.is_ok_and(|space| is_short(space, reserve_bytes(space.total_bytes)));
        let released = match is_tight || shared.sizes().total > self.total_bytes_max() {
            true => sealed.len(),
            false => archived_segments(shared, sealed, self.archived()),
        };

        // Protect the last backed-up segment too, because the backup may resume reading in it.
        released.saturating_sub(1)
    }
}

impl LogReader {
    /// Returns the bytes in sealed segments that have records after the log index `archived`.
    pub fn held_bytes(&self, archived: LogIndex) -> u64 {
        let _pin = self.pin();
        let sealed = self.shared.manifest.lock().sealed().to_vec();
        let held = &sealed[archived_segments(&self.shared, &sealed, archived)..];
        held.iter().map(|listed| listed.len).sum()
    }
}

fn archived_segments(shared: &Shared, sealed: &[Listed], archived: LogIndex) -> usize {
    let is_archived = |listed: &&Listed| {
        let last = shared.last_mark(listed.id);
        last.is_some_and(|mark| mark.applied.index <= archived)
    };
    sealed.iter().take_while(is_archived).count()
}

//! A cache of small, recently read records. A hit needs no system call and no checksum.
//!
//! Records are verified before they are cached. A location refers to the same bytes for the
//! lifetime of the directory, so entries never become stale. Records that are still in the
//! in-memory tail are not cached.
//!
//! This module must not know about files or which records are needed.

use super::record::{Location, Stored};
use quorate_base::env::locks::Mutex;
use std::sync::OnceLock;

/// The number of cache slots. Each location maps to one slot, and evicts the record in it.
const SLOTS: usize = 8192;
const GROUPS: usize = 32;
/// Longer records are not cached, which limits the cache to 8 MiB.
const RECORD_BYTES_MAX: u32 = 1024;

type Slot = Mutex<Option<(Location, Stored)>>;

/// The slots are allocated in groups, on first use, so that opening a log stays cheap.
#[derive(Default)]
pub(super) struct Recent([OnceLock<Box<[Slot]>>; GROUPS]);

impl Recent {
    pub fn get(&self, location: Location) -> Option<Stored> {
        let slot = self.slot(location)?.lock();
        let kept = slot.as_ref().filter(|(at, _)| *at == location);
        kept.map(|(_, record)| record.clone())
    }

    pub fn put(&self, location: Location, record: &Stored) {
        if let Some(slot) = self.slot(location) {
            *slot.lock() = Some((location, record.clone()));
        }
    }

    fn slot(&self, location: Location) -> Option<&Slot> {
        let at = u64::from(location.segment()) << 40 ^ location.offset();
        // Multiplicative hashing: use the upper bits, which depend on all bits of the location.
        let mixed = at.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let slot = usize::try_from(mixed).ok()? % SLOTS;
        let new_group = || (0..SLOTS / GROUPS).map(|_| Mutex::default()).collect();
        (location.disk_bytes() <= RECORD_BYTES_MAX)
            .then(|| &self.0[slot % GROUPS].get_or_init(new_group)[slot / GROUPS])
    }
}

//! Reclaims obsolete records sooner than usual, for a caller that waits for the space.
//!
//! The compactor does the work. While a [`Defragmentation`] exists, it rewrites segments with fewer
//! obsolete records, and the next mark seals the active segment if that has enough of them.

use super::choose::{Choice, DEAD_PERCENT_URGENT, SEAL_SHARE, choose, choose_among};
use super::read::LogReader;
use super::segment::Segment;
use super::shared::Shared;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A request to reclaim space, which lasts until it is dropped.
pub struct Defragmentation {
    shared: Arc<Shared>,
    has_sealed: AtomicBool,
}

/// The step that a [`Defragmentation`] is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pending {
    /// The active segment must be sealed first, which happens when the next apply batch ends.
    Mark,
    /// The compactor still has to rewrite some sealed segments.
    Rewrite,
    /// The segments to rewrite must wait until continuous backup has copied them.
    Backup,
}

impl LogReader {
    /// Starts a defragmentation, which lasts until the returned value is dropped.
    pub fn defragment(&self) -> Defragmentation {
        self.shared.defragmenting.fetch_add(1, Ordering::Relaxed);
        Defragmentation {
            shared: Arc::clone(&self.shared),
            has_sealed: false.into(),
        }
    }

    /// Returns whether a [`Defragmentation`] exists.
    pub fn is_defragmenting(&self) -> bool {
        self.shared.is_defragmenting()
    }
}

impl Defragmentation {
    /// Returns the remaining work, given the revision up to which the key index is pruned. May
    /// block on disk I/O. `can_mark` is whether the caller can get another batch applied. If not,
    /// only [`Pending::Rewrite`] is reported, so `None` does not mean that all work is done.
    pub fn pending(&self, pruned: u64, can_mark: bool) -> Option<Pending> {
        let shared = &self.shared;
        let _pin = LogReader::new(Arc::clone(&self.shared)).pin();
        let manifest = shared.manifest.lock().clone();
        let active = Arc::clone(&shared.view.read().segments[&manifest.active().id]);

        if can_mark && shared.seals_early(&active, active.len.load(Ordering::Relaxed)) {
            return Some(Pending::Mark);
        }
        if choose(shared, &manifest, pruned) != Choice::Nothing {
            return Some(Pending::Rewrite);
        }

        // Any remaining work is held for the backup. The last sealed segment is always held, so
        // stop waiting for that one after `seal_once`.
        let sealed = manifest.sealed();
        let candidates = &sealed[..sealed
            .len()
            .saturating_sub(self.has_sealed.load(Ordering::Relaxed).into())];
        (can_mark && choose_among(shared, candidates, pruned) != Choice::Nothing)
            .then_some(Pending::Backup)
    }

    /// Seals the active segment after the next batch. Continuous backup then stops protecting the
    /// previous segment from rewriting. Only the first call has an effect and returns `true`.
    pub fn seal_once(&self) -> bool {
        let is_first = !self.has_sealed.swap(true, Ordering::Relaxed);
        self.shared.wants_seal.fetch_or(is_first, Ordering::Relaxed);
        is_first
    }
}

impl Drop for Defragmentation {
    fn drop(&mut self) {
        self.shared.defragmenting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Shared {
    pub fn is_defragmenting(&self) -> bool {
        self.defragmenting.load(Ordering::Relaxed) > 0
    }

    /// Returns whether a defragmentation needs the active segment sealed at its current `len`.
    pub fn seals_early(&self, active: &Segment, len: u64) -> bool {
        let dead = || active.dead.load(Ordering::Relaxed);
        // Require a minimum, because lease renewals leave some obsolete bytes in any segment.
        let dead_min =
            (len * DEAD_PERCENT_URGENT / 100).max(self.options.segment_bytes / SEAL_SHARE);
        self.is_defragmenting() && (dead() > dead_min || self.wants_seal.load(Ordering::Relaxed))
    }
}

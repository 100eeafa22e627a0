//! Selects the segments to compact: the oldest ones worth rewriting, plus any neighbors that fit.
//!
//! The choice is based on sizes. This module must not know how segments are rewritten or which
//! records are obsolete.

use super::manifest::{Listed, Manifest};
use super::segment::Segment;
use super::shared::Shared;
use std::ops::Range;
use std::sync::atomic::Ordering;

/// A segment is rewritten when at least this percentage of it is obsolete.
const DEAD_PERCENT_MIN: u64 = 30;
/// Like `DEAD_PERCENT_MIN`, but in effect during a defragmentation.
pub(super) const DEAD_PERCENT_URGENT: u64 = 10;
/// A segment is small if less than `segment_bytes / SMALL_SHARE` is live. Small neighbors merge.
const SMALL_SHARE: u64 = 4;
/// Less than `segment_bytes / SEAL_SHARE` of obsolete records is not worth an early seal.
pub(super) const SEAL_SHARE: u64 = 256;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Nothing,
    /// Rewrite the segments at these positions in the manifest.
    Rewrite(Range<usize>),
    /// Scan this segment for obsolete puts. Until then, later segments must keep their tombstones.
    Check(usize),
}

/// Chooses the oldest segments that are worth rewriting, plus any neighbors that fit.
pub(super) fn choose(shared: &Shared, manifest: &Manifest, compacted: u64) -> Choice {
    let mut sealed = manifest.sealed();
    if let Some(hold) = shared.hold.get() {
        sealed = &sealed[..hold.free_segments(shared, sealed)];
    }
    choose_among(shared, sealed, compacted)
}

/// Like [`choose`], but selects among all of `sealed`, even segments that a backup still needs.
pub(super) fn choose_among(shared: &Shared, sealed: &[Listed], compacted: u64) -> Choice {
    let view = shared.view.read();
    let weights: Vec<Weight> = sealed
        .iter()
        .map(|listed| Weight::of(listed, &view.segments[&listed.id], shared))
        .collect();

    // A rewrite may seal the active segment early. That small segment must not cause another one.
    let small_min = 2 + usize::from(shared.options.repairs);

    // `floor` is the lowest `compacted_at` of the earlier segments, and `blocker` is the position
    // of the segment that has it.
    let mut floor = u64::MAX;
    let mut blocker = None;
    for (at, (listed, weight)) in sealed.iter().zip(&weights).enumerate() {
        // Tombstones can be dropped once no earlier segment has the records that they hide.
        let can_drop_tombstones = floor.min(compacted) >= listed.compacted_at;
        let freed = if can_drop_tombstones {
            weight.hiding
        } else {
            0
        };
        let neighbors = weights.get(at..at + small_min);
        let merges = neighbors.is_some_and(|all| all.iter().all(|it| it.is_small));
        if weight.is_worth_rewriting(weight.dead + freed) || merges {
            return Choice::Rewrite(at..extend(&weights, at, shared.options.segment_bytes));
        }

        // The tombstones would be worth a rewrite, but an earlier segment may still have the puts
        // that they hide. Check that segment first, unless it is damaged and cannot be read.
        if weight.is_worth_rewriting(weight.hiding)
            && floor < compacted
            && blocker.is_none_or(|blocker: usize| !weights[blocker].is_damaged)
        {
            return blocker.map_or(Choice::Nothing, Choice::Check);
        }

        if listed.compacted_at < floor {
            floor = listed.compacted_at;
            blocker = Some(at);
        }
    }
    Choice::Nothing
}

/// Returns the end of the range of segments to rewrite together, starting at `at`. Later segments
/// are added if they are small or worth rewriting, while the live data fits in `segment_bytes`.
fn extend(weights: &[Weight], at: usize, segment_bytes: u64) -> usize {
    let mut live = weights[at].live();
    let mut end = at + 1;
    while let Some(next) = weights.get(end) {
        live += next.live();
        if live > segment_bytes || !(next.is_small || next.is_worth_rewriting(next.dead)) {
            break;
        }
        end += 1;
    }
    end
}

struct Weight {
    len: u64,
    /// The bytes of obsolete records.
    dead: u64,
    /// The bytes of tombstones that are kept only because older segments may have the deleted keys.
    hiding: u64,
    /// Whether the segment has so little live data that it should merge with a small neighbor.
    is_small: bool,
    dead_percent_min: u64,
    dead_bytes_min: u64,
    is_damaged: bool,
}

impl Weight {
    fn of(listed: &Listed, segment: &Segment, shared: &Shared) -> Self {
        let dead = segment.dead.load(Ordering::Relaxed).min(listed.len);
        let hiding = segment
            .hiding
            .load(Ordering::Relaxed)
            .min(listed.len - dead);

        // A damaged segment cannot be read, and must not keep the others from being rewritten.
        let is_damaged = shared.options.repairs && shared.damage.contains(listed.id);
        let is_small =
            !is_damaged && listed.len - dead < shared.options.segment_bytes / SMALL_SHARE;

        Self {
            len: listed.len,
            dead,
            hiding,
            is_small,
            is_damaged,
            dead_bytes_min: match shared.options.repairs {
                true => shared.options.segment_bytes / SEAL_SHARE,
                false => 0,
            },
            dead_percent_min: match shared.is_defragmenting() {
                true => DEAD_PERCENT_URGENT,
                false => DEAD_PERCENT_MIN,
            },
        }
    }

    fn is_worth_rewriting(&self, bytes: u64) -> bool {
        !self.is_damaged
            && bytes >= self.dead_bytes_min
            && bytes * 100 >= self.len * self.dead_percent_min
    }

    fn live(&self) -> u64 {
        self.len - self.dead
    }
}

//! Finds the revisions that have changed a key range, from the index alone.

use super::index::{Entry, Want};
use super::state::{CHUNK_ENTRIES, Shared};
use super::types::Interval;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// The most versions that one search looks at. Each search visits all changed keys again, so
/// reading every revision is cheaper for a range that has more of them.
const VERSIONS_MAX: usize = 1 << 15;

/// All revisions up to `last` that have changed a range, after the one at which the search began.
#[derive(Default)]
pub(super) struct Changed {
    revisions: BTreeSet<i64>,
    pub(super) last: i64,
}

impl Changed {
    /// Returns the first `count` changes of `interval` that follow `after`, up to `last`, or `None`
    /// if the range has too many. The caller must keep those revisions from being pruned.
    pub(super) fn search(
        shared: &Shared,
        interval: &Interval,
        (after, last): (i64, i64),
        count: usize,
    ) -> Option<Self> {
        let mut changed = Self {
            revisions: BTreeSet::new(),
            last: last.min(shared.state.read().revision),
        };

        let mut versions = 0;
        let mut next = Some(interval.start().to_vec());
        while let Some(from) = next.take() {
            let mut left = CHUNK_ENTRIES;
            let state = shared.state.read();
            state
                .index
                .visit(&from, Want::ChangedAfter(after), |entry| {
                    let is_inside = interval.contains(entry.key());
                    if !is_inside || left == 0 {
                        next = is_inside.then(|| entry.key().to_vec());
                        return ControlFlow::Break(());
                    }

                    let seen = changed.add(entry, after, count);
                    versions += seen;
                    left = left.saturating_sub(1 + seen);
                    ControlFlow::Continue(())
                });

            if versions > VERSIONS_MAX {
                return None;
            }
        }
        Some(changed)
    }

    /// Adds the changes of one key, and returns how many versions that took.
    fn add(&mut self, entry: Entry<'_>, after: i64, count: usize) -> usize {
        if entry.latest().main <= after {
            return 0;
        }

        let mut seen = 0;
        for version in entry.since(after + 1) {
            seen += 1;
            if version.main > self.last {
                break;
            }

            self.revisions.insert(version.main);
            if self.revisions.len() > count
                && let Some(dropped) = self.revisions.pop_last()
            {
                self.last = dropped - 1;
            }
        }
        seen
    }

    /// Returns the revision before the first change that may follow `revision`.
    pub(super) fn unchanged_through(&self, revision: i64) -> i64 {
        let next = self.revisions.range(revision + 1..).next();
        next.map_or(self.last, |next| next - 1).max(revision)
    }
}

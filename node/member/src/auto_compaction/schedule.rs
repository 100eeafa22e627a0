//! Decides when to compact, and at which revision.
//!
//! Only the leader compacts, but every member samples its own revision, so that a new leader
//! continues where the previous one stopped. A sample records the store's revision at a point in
//! time, so it stays valid when the settings change.
//!
//! This module is pure. It does not read a clock, access the member or propose anything.
//!
//! Caveat: samples are not durable. After a restart, nothing is compacted until a sample is old
//! enough.

use crate::config::AutoCompaction;
use std::collections::VecDeque;

/// The longest time between periodic compactions, in ms, even if the retention is longer.
const PERIOD_MS_MAX: u64 = 3_600_000;
/// Schedule checks per compaction period. This sets the precision of a time-based retention, and
/// how soon a failed compaction is retried.
const CHECKS_PER_PERIOD: u64 = 10;
/// The interval between compactions when the retention is a number of revisions, in ms.
const REVISION_INTERVAL_MS: u64 = 300_000;
/// The revision of an empty store, which is the lowest revision.
const FIRST_REVISION: i64 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    /// The current time, in ms since a fixed point. A backward step only delays compaction.
    pub now_ms: u64,
    pub leads: bool,
    /// This member's state machine, or `None` while it has no complete one.
    pub store: Option<StoreFacts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreFacts {
    pub cluster_uuid: [u8; 16],
    pub revision: i64,
    /// The revision of the latest compaction, manual or automatic, or -1 if there was none.
    pub compacted: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    /// The revision to compact at. The caller reports success with [`Schedule::compacted`].
    pub compact: Option<i64>,
    /// When the next check is due, in ms. `None` means not until the settings change.
    pub look_at_ms: Option<u64>,
}

/// The store's revision at the time `at_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sample {
    at_ms: u64,
    revision: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Schedule {
    settings: AutoCompaction,
    /// When the next check is due, in ms. `None` before the first check with these settings.
    look_at_ms: Option<u64>,
    /// The samples, in ascending order of time and revision. An unchanged revision is recorded
    /// once. There is at most one per check within the retention, and one older sample.
    samples: VecDeque<Sample>,
    /// The cluster whose revisions were sampled.
    cluster_uuid: Option<[u8; 16]>,
    /// The time of the check that led to the last successful compaction with these settings.
    compacted_at_ms: Option<u64>,
}

impl Schedule {
    /// Replaces the settings. If they have changed, the next check uses the existing samples to
    /// decide whether a compaction is due.
    pub fn set(&mut self, settings: AutoCompaction) {
        if settings != self.settings {
            self.settings = settings;
            self.look_at_ms = None;
            self.compacted_at_ms = None;
        }
    }

    /// Decides whether to compact. A call before the next check is due changes nothing.
    pub fn look(&mut self, facts: &Facts) -> Decision {
        let (step_ms, at_once) = match self.settings {
            AutoCompaction::Off => {
                return Decision {
                    compact: None,
                    look_at_ms: None,
                };
            }
            AutoCompaction::Periodic { retention_ms } => (step_ms(retention_ms), true),
            AutoCompaction::Revision { .. } => (REVISION_INTERVAL_MS, false),
        };
        let next_ms = facts.now_ms.saturating_add(step_ms);
        let due_ms = match self.look_at_ms {
            // The clock has stepped back, so the scheduled check would come too late.
            Some(due_ms) if due_ms > next_ms => facts.now_ms,
            Some(due_ms) => due_ms,
            None if at_once => facts.now_ms,
            None => next_ms,
        };
        if facts.now_ms < due_ms {
            self.look_at_ms = Some(due_ms);
            return Decision {
                compact: None,
                look_at_ms: Some(due_ms),
            };
        }
        self.look_at_ms = Some(next_ms);
        let compact = facts.store.and_then(|store| {
            let revision = self.compactable(facts.now_ms, &store)?;
            let worth_it = revision > store.compacted.max(FIRST_REVISION);
            (facts.leads && worth_it).then_some(revision)
        });
        Decision {
            compact,
            look_at_ms: Some(next_ms),
        }
    }

    /// Records that the compaction requested by the check at `at_ms` is done, even if another
    /// client did it. Without this call, the next check retries.
    pub fn compacted(&mut self, at_ms: u64) {
        self.compacted_at_ms = Some(at_ms);
    }

    /// Returns the revision to compact at, if a compaction is due now.
    fn compactable(&mut self, now_ms: u64, store: &StoreFacts) -> Option<i64> {
        match self.settings {
            AutoCompaction::Off => None,
            AutoCompaction::Revision { keep } => Some(store.revision.saturating_sub_unsigned(keep)),
            AutoCompaction::Periodic { retention_ms } => {
                self.sample(now_ms, store);
                let aged = self.aged(now_ms.checked_sub(retention_ms)?)?;
                let period_ms = retention_ms.min(PERIOD_MS_MAX);
                let is_due = self
                    .compacted_at_ms
                    .is_none_or(|at_ms| now_ms < at_ms || now_ms - at_ms >= period_ms);
                is_due.then_some(aged)
            }
        }
    }

    fn sample(&mut self, now_ms: u64, store: &StoreFacts) {
        let newest = self.samples.back().map_or(0, |sample| sample.revision);
        if self.cluster_uuid != Some(store.cluster_uuid) || newest > store.revision {
            // The samples describe a different cluster or history, so they do not apply.
            self.samples.clear();
            self.cluster_uuid = Some(store.cluster_uuid);
        }
        while self
            .samples
            .back()
            .is_some_and(|sample| sample.at_ms > now_ms)
        {
            self.samples.pop_back();
        }
        if self
            .samples
            .back()
            .is_none_or(|sample| sample.revision < store.revision)
        {
            self.samples.push_back(Sample {
                at_ms: now_ms,
                revision: store.revision,
            });
        }
    }

    /// Returns the latest revision sampled at or before `cutoff_ms`, and drops older samples.
    fn aged(&mut self, cutoff_ms: u64) -> Option<i64> {
        while self
            .samples
            .get(1)
            .is_some_and(|second| second.at_ms <= cutoff_ms)
        {
            self.samples.pop_front();
        }
        let oldest = self.samples.front()?;
        (oldest.at_ms <= cutoff_ms).then_some(oldest.revision)
    }
}

/// Returns the time between two checks, rounded up so that ten steps cover the whole period.
fn step_ms(retention_ms: u64) -> u64 {
    retention_ms
        .min(PERIOD_MS_MAX)
        .div_ceil(CHECKS_PER_PERIOD)
        .max(1)
}

#[cfg(test)]
mod tests;

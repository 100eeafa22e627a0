//! Proposal batching. The leader proposes immediately, unless more proposals are expected soon.
//!
//! Each batch costs every member a sync and some messages, however small it is. A proposal that
//! arrives while a batch is in flight would mostly wait for that batch's syncs anyway, so it waits
//! here and joins the next batch. When commits are slow, as between distant members, batches
//! overlap instead.
//!
//! Clients that have just received a response tend to send another request. If there are several,
//! the next batch waits until as many proposals have arrived, but no longer than the last commit
//! took. A single client never waits. Batching does not depend on the contents of proposals.

use quorate_raft::LogIndex;

/// New proposals wait for the previous batch to commit only if commits are faster than this.
const QUICK_US: u64 = 10_000;
/// This many waiting proposals are sent as a batch without further delay.
const MANY: usize = 256;
/// A batch waits for the next requests of just-served clients only if there are at least this many.
const SEVERAL: usize = 4;
const GATHERING_US_MAX: u64 = 2000;
/// A batch that starts within this time after the last commit counts as part of a write burst.
pub const RUN_GAP_US: u64 = 5000;
const RUN_BATCHES_MIN: u64 = 16;

#[derive(Clone, Copy)]
struct Batch {
    last: LogIndex,
    len: usize,
    since_us: u64,
}

#[derive(Clone, Copy)]
struct Gathering {
    expected: usize,
    until_us: u64,
}

#[derive(Default)]
pub struct Batching {
    /// The oldest proposed batch that is not known to be committed.
    under_way: Option<Batch>,
    was_quick: bool,
    gathering: Option<Gathering>,
    committed_us: u64,
    /// The number of consecutive batches in the current write burst.
    run: u64,
}

impl Batching {
    pub fn is_due(&mut self, waiting: usize, commit: LogIndex, now_us: u64) -> bool {
        if let Some(batch) = self.under_way {
            let took_us = now_us.saturating_sub(batch.since_us);
            if commit < batch.last {
                return !self.was_quick || took_us > QUICK_US || waiting >= MANY;
            }
            self.under_way = None;
            self.was_quick = took_us <= QUICK_US;
            self.committed_us = now_us;
            let expected = (batch.len + waiting).min(MANY);
            let until_us = now_us + took_us.min(GATHERING_US_MAX);
            self.gathering = (expected >= SEVERAL).then_some(Gathering { expected, until_us });
        }
        self.gathering
            .take_if(|gathering| waiting >= gathering.expected || now_us >= gathering.until_us);
        self.gathering.is_none()
    }

    /// Records that a batch of `len` proposals was appended, ending with the entry `last`.
    pub fn proposed(&mut self, last: LogIndex, len: usize, now_us: u64) {
        if self.under_way.is_none() {
            let is_close = now_us <= self.committed_us + RUN_GAP_US;
            self.run = if is_close { self.run + 1 } else { 0 };
            let since_us = now_us;
            self.under_way = Some(Batch {
                last,
                len,
                since_us,
            });
        }
    }

    /// Returns when [`Batching::is_due`] must be called again, even if nothing arrives.
    pub fn due_us(&self) -> Option<u64> {
        self.gathering.map(|it| it.until_us)
    }

    /// Whether another batch is likely to follow in a moment.
    pub fn is_in_burst(&self, now_us: u64) -> bool {
        self.run >= RUN_BATCHES_MIN && now_us <= self.committed_us + QUICK_US
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the state after entry 1 took `us` to commit, and entry 2 was proposed at 100 ms as a
    /// batch of `clients` proposals.
    fn after_a_commit_of(us: u64, clients: usize) -> Batching {
        let mut batching = Batching::default();
        batching.proposed(LogIndex(1), 1, 0);
        assert!(batching.is_due(1, LogIndex(1), us));
        batching.proposed(LogIndex(2), clients, 100_000);
        batching
    }

    #[test]
    fn small_batch_waits_for_a_fast_commit_in_flight() {
        let mut batching = after_a_commit_of(1000, 1);
        assert!(!batching.is_due(1, LogIndex(1), 101_000));
        assert!(batching.is_due(MANY, LogIndex(1), 101_000));
        assert!(
            batching.is_due(1, LogIndex(1), 101_000 + QUICK_US),
            "it is late"
        );
        assert!(batching.is_due(1, LogIndex(2), 102_000));
    }

    #[test]
    fn proposals_do_not_wait_when_commits_are_slow() {
        assert!(after_a_commit_of(30_000, 1).is_due(1, LogIndex(1), 101_000));
    }

    #[test]
    fn proposal_batch_waits_for_more_requests_at_most_one_commit_duration() {
        for (waiting, now_us) in [(8, 100_301), (3, 100_600)] {
            let mut batching = after_a_commit_of(1000, 6);
            assert!(!batching.is_due(2, LogIndex(2), 100_300));
            assert_eq!(batching.due_us(), Some(100_600));
            assert!(!batching.is_due(waiting - 1, LogIndex(2), now_us - 1));
            assert!(batching.is_due(waiting, LogIndex(2), now_us));
            assert_eq!(batching.due_us(), None);
        }
    }
}

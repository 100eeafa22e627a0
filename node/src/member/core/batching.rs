//! When a leader proposes: at once, unless a batch is about to be committed.
//!
//! Each batch costs every member a sync and some messages, however small it is. What arrives while
//! one is under way would mostly wait for these syncs anyway, so it waits here and shares the next.
//! Where commits are slow, as between distant members, batches overlap instead. Nothing waits for a
//! timer. Must not know: what is proposed.

use quorate_raft::LogIndex;

/// A commit that takes longer is not waited for.
const QUICK_MS: u64 = 10;
/// So many proposals are worth a batch of their own.
const MANY: usize = 256;

#[derive(Default)]
pub struct Batching {
    /// The end of the oldest batch that we have not seen committed, and when it was proposed.
    under_way: Option<(LogIndex, u64)>,
    was_quick: bool,
}

impl Batching {
    pub fn is_due(&mut self, waiting: usize, commit: LogIndex, now_ms: u64) -> bool {
        let Some((last, since_ms)) = self.under_way else {
            return true;
        };
        let is_quick = now_ms.saturating_sub(since_ms) <= QUICK_MS;
        if commit >= last {
            (self.under_way, self.was_quick) = (None, is_quick);
        }
        commit >= last || !self.was_quick || !is_quick || waiting >= MANY
    }

    pub fn proposed(&mut self, last: LogIndex, now_ms: u64) {
        self.under_way.get_or_insert((last, now_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entry 1 took so long, and entry 2 was proposed at 100 ms.
    fn after_a_commit_of(ms: u64) -> Batching {
        let mut batching = Batching::default();
        batching.proposed(LogIndex(1), 0);
        assert!(batching.is_due(1, LogIndex(1), ms));
        batching.proposed(LogIndex(2), 100);
        batching
    }

    #[test]
    fn a_few_proposals_wait_for_a_commit_that_is_near() {
        let mut batching = after_a_commit_of(1);
        assert!(!batching.is_due(1, LogIndex(1), 101));
        assert!(batching.is_due(MANY, LogIndex(1), 101));
        assert!(
            batching.is_due(1, LogIndex(1), 101 + QUICK_MS),
            "it is late"
        );
        assert!(batching.is_due(1, LogIndex(2), 102));
    }

    #[test]
    fn between_distant_members_nothing_waits() {
        assert!(after_a_commit_of(30).is_due(1, LogIndex(1), 101));
    }
}

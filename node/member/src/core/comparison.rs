//! Compares this member's state with that of its peers, to find those with another history.
//!
//! Checksums detect damage on disk. This check detects members whose files are intact but whose
//! states differ, because disks have gone back in time, or because faulty memory or a bug made one
//! of them apply an entry differently. Members compare the state's rolling digest, so the check
//! reads nothing from disk. `dispute.rs` decides what follows from a difference.

use crate::core::Core;
use crate::peer::PeerMessage;
use quorate_raft::{LogIndex, MemberId, mark};
use std::collections::{BTreeMap, VecDeque};

/// How many recent entries keep their state digest, for comparison with peers that lag.
const RECENT_MAX: usize = 4096;

/// The digest of a peer's state after it has applied `index`.
struct Question {
    index: LogIndex,
    digest: u64,
}

#[derive(Default)]
pub struct Comparison {
    recent: VecDeque<(LogIndex, u64)>,
    /// Each peer's comparison request, held until this member has applied up to its index.
    asked: BTreeMap<MemberId, Question>,
    /// When the next comparison starts, in ms.
    due_ms: u64,
}

impl Comparison {
    pub fn note(&mut self, index: LogIndex, digest: u64) {
        if self.recent.back().is_none_or(|(last, _)| *last < index) {
            if self.recent.len() == RECENT_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back((index, digest));
        }
    }

    /// Keeps the earliest request of a peer, so that a member that lags reaches it.
    pub fn ask(&mut self, by: MemberId, index: LogIndex, digest: u64) {
        self.asked.entry(by).or_insert(Question { index, digest });
    }

    /// Drops a peer's request, because the peer may have restarted with other data.
    pub fn forget(&mut self, peer: MemberId) {
        self.asked.remove(&peer);
    }

    /// Discards the digests after this member's state has been replaced.
    pub fn reset(&mut self) {
        self.recent.clear();
    }
}

impl Core {
    /// Answers the comparisons that this member has caught up with, and starts its own when due.
    pub(super) fn tick_comparison(&mut self) {
        if self.exchanging || self.is_repairing() {
            return;
        }

        let applied = self.applied();
        let digest = self.store.digest();
        self.comparison.note(applied.index, digest);

        let asked = &mut self.comparison.asked;
        let reached = asked.extract_if(.., |_, question| question.index <= applied.index);
        for (by, question) in Vec::from_iter(reached) {
            self.answer_comparison(by, question.index, question.digest);
        }

        if self.comparison.due_ms <= self.time.ms() && applied.term == self.raft.term() {
            let usual_ms = self.config.election_ms / 2;
            let wanted_ms = self.config.comparison.every_ms.unwrap_or(usual_ms);
            self.comparison.due_ms = self.time.ms() + wanted_ms.min(usual_ms);

            let index = applied.index;
            self.broadcast(&PeerMessage::Compare { index, digest });
        }
    }

    /// Answers a peer's digest comparison. If the digest at `index` is no longer kept, this member
    /// sends its own latest digest instead, which the peer compares once it has caught up.
    fn answer_comparison(&mut self, by: MemberId, index: LogIndex, theirs: u64) {
        let recent = &self.comparison.recent;
        let Ok(at) = recent.binary_search_by_key(&index, |(index, _)| *index) else {
            let index = self.applied().index;
            let digest = self.store.digest();
            return self.send(by, PeerMessage::Compare { index, digest });
        };

        let (_, ours) = recent[at];
        let is_equal = ours == theirs;
        self.send(by, PeerMessage::Compared { is_equal });
        self.compared(by, is_equal);
    }

    pub(super) fn compared(&mut self, with: MemberId, is_equal: bool) {
        mark!("comparison: two members agree", is_equal);
        if !is_equal {
            self.dispute(with, "the two members' states differ after the same entry");
        }
    }
}

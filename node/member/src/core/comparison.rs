//! Compares state between members. A member that disagrees with the majority raises `CORRUPT`.
//!
//! Checksums detect damage on disk. This check detects members whose files are intact but whose
//! states differ, because faulty memory or a bug made one of them apply an entry differently.
//! Members compare the state's rolling digest, so the check reads nothing from disk.

use crate::core::Core;
use crate::peer::PeerMessage;
use quorate_kv::{Alarm, AlarmKind, Caller, Op};
use quorate_raft::{LogIndex, MemberId, mark};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many recent entries keep their state digest, for comparison with peers that lag.
const RECENT_MAX: usize = 4096;

#[derive(Default)]
pub struct Comparison {
    recent: VecDeque<(LogIndex, u64)>,
    /// Each peer's comparison request, held until this member has applied up to its index.
    asked: BTreeMap<u64, (LogIndex, u64)>,
    differing: BTreeSet<u64>,
    /// The peers that have not responded to the last comparison request.
    awaited: BTreeSet<u64>,
    /// When the next comparison starts, in ms.
    due_ms: Option<u64>,
}

impl Comparison {
    pub fn new(is_due: bool) -> Self {
        Self {
            due_ms: is_due.then_some(0),
            ..Self::default()
        }
    }

    pub fn note(&mut self, index: LogIndex, digest: u64) {
        if self.recent.back().is_none_or(|(last, _)| *last < index) {
            if self.recent.len() == RECENT_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back((index, digest));
        }
    }

    pub fn ask(&mut self, by: u64, index: LogIndex, digest: u64) {
        self.asked.entry(by).or_insert((index, digest));
    }

    /// Discards the digests and results after this member's state has been replaced.
    pub fn reset(&mut self) {
        self.recent.clear();
        self.differing.clear();
    }
}

impl Core {
    pub(super) fn tick_comparison(&mut self) {
        if self.exchanging || self.is_repairing() {
            return;
        }
        let applied = self.applied();
        let digest = self.store.digest();
        self.comparison.note(applied.index, digest);
        let asked = self
            .comparison
            .asked
            .extract_if(.., |_, (index, _)| *index <= applied.index);
        for (by, (index, theirs)) in Vec::from_iter(asked) {
            self.answer_comparison(by, index, theirs);
        }
        let is_due = self
            .comparison
            .due_ms
            .is_some_and(|ms| ms <= self.time.ms());
        if is_due && applied.term == self.raft.term() {
            // Compare again after an election timeout, unless enough peers respond before then.
            self.comparison.due_ms = Some(self.time.ms() + self.config.election_ms);
            let index = applied.index;
            let awaited = &mut self.comparison.awaited;
            let others = self.members.iter().map(|member| member.id);
            *awaited = others.filter(|id| *id != self.raft.id().0).collect();
            let peers = self.connected.keys();
            let questions = peers.map(|peer| (*peer, PeerMessage::Compare { index, digest }));
            self.effects.send.extend(questions);
        }
    }

    /// Answers a peer's digest comparison. If the digest at `index` is no longer kept, this member
    /// sends its own latest digest instead, which the peer compares once it has caught up.
    fn answer_comparison(&mut self, by: u64, index: LogIndex, theirs: u64) {
        let recent = &self.comparison.recent;
        let Ok(at) = recent.binary_search_by_key(&index, |(index, _)| *index) else {
            let index = self.applied().index;
            let digest = self.store.digest();
            return self.send(by, PeerMessage::Compare { index, digest });
        };
        let is_equal = recent[at].1 == theirs;
        self.send(by, PeerMessage::Compared { is_equal });
        if !is_equal || self.comparison.awaited.contains(&by) {
            self.compared(by, is_equal);
        }
    }

    pub(super) fn compared(&mut self, with: u64, is_equal: bool) {
        self.comparison.awaited.remove(&with);
        // A member that agrees with a majority does not need the remaining responses.
        if self.comparison.awaited.is_empty() || is_equal && self.agrees_with_most() {
            let next_ms = self.config.comparison.every_ms;
            self.comparison.due_ms = next_ms.map(|ms| self.time.ms().saturating_add(ms));
        }
        if is_equal {
            mark!("comparison: two members agree");
            self.comparison.differing.remove(&with);
            return;
        }
        if self.comparison.differing.insert(with) {
            tracing::error!(
                peer = %MemberId(with),
                "this member's state differs from a peer's. Run `quorate alarm list` to see which \
                 member disagrees with the majority, and replace that member to clear the alarm"
            );
        }
        let voters = &self.raft.membership().voters;
        let differing = &self.comparison.differing;
        let others = voters.iter().filter(|it| !differing.contains(&it.0));
        if 2 * others.count() <= voters.len() {
            self.raise_corrupt();
        }
    }

    fn agrees_with_most(&self) -> bool {
        let voters = &self.raft.membership().voters;
        let comparison = &self.comparison;
        let is_open = |id| comparison.awaited.contains(id) || comparison.differing.contains(id);
        2 * voters.iter().filter(|it| !is_open(&it.0)).count() > voters.len()
    }

    fn raise_corrupt(&mut self) {
        let kind = AlarmKind::Corrupt;
        let member = self.id();
        let raised = true;
        let alarm = Alarm { kind, member };
        if self.store.reader().alarms().contains(&alarm) {
            return;
        }
        // If the alarm proposal is lost, the next comparison proposes it again.
        self.comparison.due_ms = Some(self.time.ms() + self.config.election_ms);
        self.propose_unawaited(&Caller::NODE, Op::Alarm { alarm, raised });
    }
}

//! The leader's view of one peer: which entries it has, and how fast the leader can send more.
//!
//! The leader assumes that a peer never loses entries at or below `matched` (thesis §3.8), unless
//! the peer reports that it is being repaired. This module does not depend on sockets, wall time or
//! frame sizes.
//!
//! Caveat: a peer whose disk was replaced has lost those entries. It has a different identity, so
//! `transport` rejects its messages under the old member ID.

use crate::config::Config;
use crate::types::LogIndex;
use alloc::collections::VecDeque;

#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// Known durable at the peer, and equal to our log, up to here.
    pub matched: LogIndex,
    /// Next entry to send; always above `matched`.
    pub next: LogIndex,
    pub flow: Flow,
    /// While probing, the lowest acknowledged index that answers the probe. A lower one answers an
    /// earlier append, and the refusals of that append's successors may still be on their way.
    probe_answer: LogIndex,
    /// Appends in flight, while replicating: last index and payload bytes of each.
    window: VecDeque<(LogIndex, usize)>,
    window_bytes: usize,
    /// Highest commit index that an append to this peer has carried.
    pub commit_sent: LogIndex,
    /// Ticks since the peer last accepted us as the leader of our term, or since we began to track
    /// it.
    silent_ticks: u32,
    has_answered: bool,
    pub round: u64,
    /// It has answered the last round for all before a quorum had.
    pub is_prompt: bool,
    /// The last round that had begun at the first tick after the newest append left; `None` before
    /// that tick. Whoever answers a later round has received that append, or never will.
    round_after_append: Option<u64>,
    /// It is under repair: what it holds and its contact count nowhere.
    pub repairing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// Where its log agrees with ours is not known: one append at a time.
    Probe {
        /// One is on its way.
        waiting: bool,
    },
    /// Its log agrees with ours: a window of appends, sent ahead of their answers.
    Replicate,
    /// What it needs is no longer in the log: a snapshot is on its way.
    Snapshot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It has accepted us as leader within the shortest election timeout (A14).
    Answers,
    /// It has not answered yet, and had less than that time to do so.
    Unknown,
    /// It does not answer; or it is under repair and would not vote, so that its contact is worth
    /// nothing.
    Silent,
}

impl Progress {
    /// A peer nothing is known about; the first probe goes to the end of our log.
    pub fn new(next: LogIndex) -> Self {
        Self {
            matched: LogIndex(0),
            next,
            flow: Flow::Probe { waiting: false },
            probe_answer: LogIndex(0),
            window: VecDeque::new(),
            window_bytes: 0,
            commit_sent: LogIndex(0),
            silent_ticks: 0,
            has_answered: false,
            round: 0,
            is_prompt: false,
            round_after_append: None,
            repairing: false,
        }
    }

    pub fn tick(&mut self, round: u64) {
        self.silent_ticks = self.silent_ticks.saturating_add(1);
        self.round_after_append.get_or_insert(round);
    }

    pub fn answers(&mut self) {
        self.silent_ticks = 0;
        self.has_answered = true;
    }

    pub fn is_silent(&self, config: &Config) -> bool {
        self.silent_ticks >= config.election_ticks
    }

    /// Whether it would vote, as far as its answers tell.
    pub fn contact(&self, config: &Config) -> Contact {
        if self.repairing || self.is_silent(config) {
            Contact::Silent
        } else if self.has_answered {
            Contact::Answers
        } else {
            Contact::Unknown
        }
    }

    /// Ticks since it last accepted us as the leader of our term; `None` if it never has.
    pub fn silent_ticks(&self) -> Option<u32> {
        self.has_answered.then_some(self.silent_ticks)
    }

    /// Whether the newest append must be taken for lost, now that the peer answers heartbeat
    /// `round` (B13). Rounds of reads follow each other as fast as the network; the tick between
    /// append and round bounds how often anything is repeated.
    pub fn has_lost_append(&self, round: u64) -> bool {
        self.round_after_append.is_some_and(|after| round > after)
    }

    pub fn has_room(&self, config: &Config) -> bool {
        match self.flow {
            Flow::Probe { waiting } => !waiting,
            Flow::Replicate => {
                self.window.len() < config.inflight_appends_max
                    && (self.window.is_empty() || self.window_bytes < config.inflight_bytes_max)
            }
            Flow::Snapshot => false,
        }
    }

    /// Whether it is known to hold less than we have sent it.
    pub fn awaits_answers(&self) -> bool {
        self.matched < self.next.previous()
    }

    /// An append leaves, with entries or without: it will be answered.
    pub fn asked(&mut self) {
        self.round_after_append = None;
    }

    pub fn sent(&mut self, last: LogIndex, bytes: usize) {
        match &mut self.flow {
            Flow::Probe { waiting } => {
                *waiting = true;
                self.probe_answer = last.min(self.next);
            }
            Flow::Replicate => {
                assert!(
                    last >= self.next,
                    "sent up to {last}, below next {}",
                    self.next
                );
                self.window.push_back((last, bytes));
                self.window_bytes += bytes;
                self.next = last.next();
            }
            Flow::Snapshot => {}
        }
    }

    /// The peer holds our log up to `last`; `first_kept` is the lowest index that an append may
    /// name as its previous one. Returns whether anything was learned.
    pub fn matched_to(&mut self, last: LogIndex, first_kept: LogIndex) -> bool {
        let news = last > self.matched;
        self.matched = self.matched.max(last);
        self.next = self.next.max(self.matched.next());
        match self.flow {
            Flow::Probe { .. } if last >= self.matched.max(self.probe_answer) => self.replicate(),
            // Any snapshot that closes the gap will do, not only the one we sent (B9).
            Flow::Snapshot if self.matched >= first_kept => self.replicate(),
            Flow::Probe { .. } | Flow::Snapshot => {}
            Flow::Replicate => self.open_window(last),
        }
        news
    }

    /// The peer holds our log up to `last` in memory. If it loses that, it rejects a later append.
    pub fn received(&mut self, last: LogIndex) {
        match self.flow {
            Flow::Probe { .. } if last >= self.matched.max(self.probe_answer) => {
                self.replicate();
                self.next = last.next();
            }
            Flow::Probe { .. } | Flow::Snapshot => {}
            Flow::Replicate => self.open_window(last),
        }
    }

    /// Stops counting the appends up to `last` as being in flight.
    fn open_window(&mut self, last: LogIndex) {
        while self.window.front().is_some_and(|(sent, _)| *sent <= last) {
            let Some((_, bytes)) = self.window.pop_front() else {
                break;
            };
            assert!(bytes <= self.window_bytes, "{bytes} bytes end of {self:?}");
            self.window_bytes -= bytes;
        }
    }

    /// The peer refused the append whose previous entry was `refused`; the logs may agree at
    /// `agree`. Returns whether the refusal is news, rather than an answer to an earlier question.
    pub fn refused(&mut self, refused: LogIndex, agree: LogIndex) -> bool {
        let stale = match self.flow {
            // The one probe in flight asked about the entry before `next`.
            Flow::Probe { .. } => refused != self.next.previous() || refused <= self.matched,
            Flow::Replicate => refused <= self.matched,
            Flow::Snapshot => true,
        };
        if stale {
            mark!("append: a stale refusal");
            return false;
        }
        // Back, never on: the answer may be to a question from before an earlier step back.
        let back = agree.next().min(refused).min(self.next);
        let next = back.max(self.matched.next());
        self.probe(next, false);
        true
    }

    /// The peer says that it has lost entries, and may agree with us before `next`. What it had
    /// acknowledged is known no more. Returns whether it can be sent entries now.
    pub fn repairs_from(&mut self, next: LogIndex, first_kept: LogIndex, snapshot: bool) -> bool {
        self.repairing = true;
        self.matched = LogIndex(0);
        let under_way = match self.flow {
            // It is what the peer still needs.
            Flow::Snapshot => snapshot || next.previous() < first_kept,
            // The peer says the same in answer to a heartbeat that was ahead of the append.
            Flow::Probe { waiting } => waiting && next == self.next && !snapshot,
            Flow::Replicate => false,
        };
        if !under_way {
            self.probe(next, false);
        }
        !under_way
    }

    pub fn probe(&mut self, next: LogIndex, waiting: bool) {
        self.next = next;
        self.flow = Flow::Probe { waiting };
        self.probe_answer = next.previous();
        self.clear_window();
    }

    /// Nothing can be sent until a snapshot has arrived.
    pub fn await_snapshot(&mut self) {
        self.flow = Flow::Snapshot;
        self.clear_window();
    }

    fn replicate(&mut self) {
        assert!(
            self.flow != Flow::Replicate,
            "began to replicate twice: {self:?}"
        );
        self.flow = Flow::Replicate;
        self.next = self.matched.next();
        self.clear_window();
    }

    fn clear_window(&mut self) {
        self.window.clear();
        self.window_bytes = 0;
    }
}

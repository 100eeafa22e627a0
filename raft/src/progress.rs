//! The leader's view of one peer: which entries it has, and how fast the leader can send more.
//!
//! The leader assumes that a peer never loses entries at or below `matched` (thesis §3.8), unless
//! the peer reports that it is being repaired. This module does not depend on sockets, wall time or
//! frame sizes.
//!
//! Caveat: a peer whose disk was replaced has lost those entries. It has a different identity, so
//! `transport` rejects its messages under the old member ID. `loss.rs` covers an older disk image.

use crate::config::Config;
use crate::types::LogIndex;
use alloc::collections::VecDeque;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    /// The highest index that is known to match our log and to be durable on the peer.
    pub matched: LogIndex,
    /// Next entry to send; always above `matched`.
    pub next: LogIndex,
    pub flow: Flow,
    /// While probing, the lowest acknowledged index that answers the probe. An acknowledgment of a
    /// lower index is for an earlier append, and rejections of later appends may still follow it.
    probe_answer: LogIndex,
    /// The highest index that was in flight when a window was given up. Rejections of that window
    /// can still arrive between acknowledgments, if it has used two connections (B18).
    abandoned: LogIndex,
    /// Appends in flight, while replicating: last index and payload bytes of each.
    window: VecDeque<(LogIndex, usize)>,
    window_bytes: usize,
    /// Highest commit index that an append to this peer has carried.
    pub commit_sent: LogIndex,
    /// Ticks since the peer last acknowledged us as leader, or since we began to track it.
    silent_ticks: u32,
    has_answered: bool,
    pub round: u64,
    /// Whether the peer was in the fastest quorum to answer the last heartbeat sent to all peers.
    pub is_prompt: bool,
    /// The heartbeat round at the first tick after the last append, or `None` before that tick. A
    /// peer that responds to a later round, and not to the append, has probably lost it.
    round_after_append: Option<u64>,
    /// The number of further ticks before `round_after_append` is set.
    patience_ticks: u32,
    /// How often the current probe was repeated.
    probe_repeats: u32,
    /// Whether the driver is reading the next entries from disk.
    pub is_loading: bool,
    /// Whether the peer is under repair. If so, its entries and responses count toward no quorum.
    pub repairing: bool,
    /// For this many ticks, the peer counts as a voter in contact although it is under repair.
    pub support_ticks: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Flow {
    /// The point where the peer's log matches ours is unknown, so one append is sent at a time.
    Probe {
        /// Whether a probe is in flight.
        waiting: bool,
    },
    /// The peer's log matches ours, so a window of appends is sent without waiting for responses.
    Replicate,
    /// The entries that the peer needs are trimmed, and a snapshot is being sent.
    Snapshot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// The peer has acknowledged us as leader within the minimum election timeout (A14).
    Answers,
    /// The peer has not responded yet, but has been tracked for less than an election timeout.
    Unknown,
    /// The peer is not responding, or it is under repair and acknowledges nothing.
    Silent,
}

impl Progress {
    /// Creates the progress of a peer whose log is unknown. The first probe is at the end of our
    /// log.
    pub fn new(next: LogIndex) -> Self {
        Self {
            matched: LogIndex(0),
            next,
            flow: Flow::Probe { waiting: false },
            probe_answer: LogIndex(0),
            abandoned: LogIndex(0),
            window: VecDeque::new(),
            window_bytes: 0,
            commit_sent: LogIndex(0),
            silent_ticks: 0,
            has_answered: false,
            round: 0,
            is_prompt: false,
            round_after_append: None,
            patience_ticks: 0,
            probe_repeats: 0,
            is_loading: false,
            repairing: false,
            support_ticks: 0,
        }
    }

    /// Advances the peer's timers. `round` is the leader's latest heartbeat round.
    pub fn tick(&mut self, round: u64) {
        self.silent_ticks = self.silent_ticks.saturating_add(1);
        self.support_ticks = self.support_ticks.saturating_sub(1);

        match self.patience_ticks.checked_sub(1) {
            Some(left) => self.patience_ticks = left,
            None => _ = self.round_after_append.get_or_insert(round),
        }
    }

    pub fn answers(&mut self) {
        self.silent_ticks = 0;
        self.has_answered = true;
    }

    pub fn is_silent(&self, config: &Config) -> bool {
        self.silent_ticks >= config.election_ticks
    }

    /// Returns whether the peer is available as a voter, judging by its responses.
    pub fn contact(&self, config: &Config) -> Contact {
        if self.repairing || self.is_silent(config) {
            Contact::Silent
        } else if self.has_answered {
            Contact::Answers
        } else {
            Contact::Unknown
        }
    }

    /// Returns the ticks since the peer last acknowledged us as leader, or `None` if it never has.
    pub fn silent_ticks(&self) -> Option<u32> {
        self.has_answered.then_some(self.silent_ticks)
    }

    /// Returns whether a response to heartbeat `round` means that the last append was lost (B13).
    /// Read rounds can follow each other at network speed, so a tick is required between the append
    /// and the round. This limits the rate of retransmissions.
    pub fn has_lost_append(&self, round: u64) -> bool {
        self.round_after_append.is_some_and(|after| round > after)
    }

    /// Returns whether another append can be sent to the peer now.
    pub fn has_room(&self, config: &Config) -> bool {
        match self.flow {
            _ if self.is_loading => false,
            Flow::Probe { waiting } => !waiting,
            Flow::Replicate => {
                self.window.len() < config.inflight_appends_max
                    && (self.window.is_empty() || self.window_bytes < config.inflight_bytes_max)
            }
            Flow::Snapshot => false,
        }
    }

    /// Returns whether the peer has not yet acknowledged all entries that were sent to it.
    pub fn awaits_answers(&self) -> bool {
        self.matched < self.next.previous()
    }

    /// Returns the `prev` of an empty append that asks whether the window has arrived. Its last
    /// entry may be trimmed, in which case this is the start of the log.
    pub fn question(&self, first_kept: LogIndex) -> LogIndex {
        self.next.previous().max(first_kept)
    }

    /// Records that an append was sent, with or without entries, and that a response is expected.
    pub fn expect_response(&mut self) {
        self.round_after_append = None;
    }

    /// Doubles the wait before the next repetition of a probe. Heartbeats can overtake a probe on a
    /// slow link, where more copies of its entry would only add to the delay.
    pub fn repeats_probe(&mut self, config: &Config) {
        let ticks = 2_u32.saturating_pow(self.probe_repeats) - 1;
        self.patience_ticks = ticks.min(config.election_ticks);
        self.probe_repeats = self.probe_repeats.saturating_add(1);
    }

    /// Records an append that ends at `last`. While probing, `next` does not advance, because the
    /// peer may reject the probe.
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

    /// Records that the peer has our log up to `last`, and returns whether `matched` advanced.
    /// `first_kept` is the lowest index that an append can use as its `prev`.
    pub fn matched_to(&mut self, last: LogIndex, first_kept: LogIndex) -> bool {
        let has_advanced = last > self.matched;
        self.matched = self.matched.max(last);
        self.next = self.next.max(self.matched.next());

        match self.flow {
            Flow::Probe { .. } if last >= self.matched.max(self.probe_answer) => self.replicate(),
            // Resume once our log has the entries that the peer needs, whatever its snapshot (B9).
            Flow::Snapshot if self.matched >= first_kept => self.replicate(),
            Flow::Probe { .. } | Flow::Snapshot => {}
            Flow::Replicate => self.open_window(last),
        }
        has_advanced
    }

    /// Records that the peer has our log up to `last` in memory, without advancing `matched`.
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

    /// Handles the rejection of the append whose `prev` had index `refused`. The logs may match at
    /// `possible_match`. Returns `false` if the rejection is stale.
    pub fn refused(
        &mut self,
        refused: LogIndex,
        possible_match: LogIndex,
        first_kept: LogIndex,
    ) -> bool {
        let stale = match self.flow {
            // While probing, only a rejection of the entry before `next` answers our probe.
            Flow::Probe { .. } => refused != self.next.previous() || refused <= self.matched,
            // If a repeated append is lost too, the peer rejects a question about the last one.
            Flow::Replicate => {
                let is_abandoned =
                    refused <= self.abandoned && refused != self.question(first_kept);
                refused <= self.matched || is_abandoned
            }
            Flow::Snapshot => true,
        };
        if stale {
            mark!("append: a stale refusal");
            return false;
        }

        // Never increase `next`: this rejection may be older than one that already lowered it.
        let rewound = possible_match.next().min(refused).min(self.next);
        let next = rewound.max(self.matched.next());
        self.probe(next, false);
        true
    }

    /// Records that the peer has lost entries and that its log may match ours before `next`. Its
    /// earlier acknowledgments no longer count. Returns `true` if probing restarts at `next`, and
    /// `false` if a suitable probe or snapshot is already in flight.
    pub fn repairs_from(
        &mut self,
        next: LogIndex,
        first_kept: LogIndex,
        needs_snapshot: bool,
    ) -> bool {
        self.repairing = true;
        self.matched = LogIndex(0);

        let under_way = match self.flow {
            // Keep waiting for the snapshot if the peer still needs one.
            Flow::Snapshot => needs_snapshot || next.previous() < first_kept,
            // The same match hint may answer an older heartbeat, so keep waiting for our probe.
            Flow::Probe { waiting } => waiting && next == self.next && !needs_snapshot,
            Flow::Replicate => false,
        };
        if !under_way {
            self.probe(next, false);
        }
        !under_way
    }

    /// Gives up the appends in flight, and searches for a match before `next`. With `waiting`, no
    /// probe is sent until the peer responds.
    pub fn probe(&mut self, next: LogIndex, waiting: bool) {
        if self.flow == Flow::Replicate {
            self.abandoned = self.abandoned.max(self.next.previous());
        }

        self.next = next;
        self.flow = Flow::Probe { waiting };
        self.probe_answer = next.previous();
        self.clear_window();
    }

    /// Pauses replication to the peer until it has received a snapshot.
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
        self.patience_ticks = 0;
        self.probe_repeats = 0;
    }
}

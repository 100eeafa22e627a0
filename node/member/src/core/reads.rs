//! Tracks this node's linearizable reads, grouped by the ReadIndex round that confirms them.
//!
//! All waiting reads share the next round. A confirmed read then waits until the state machine has
//! reached the round's read floor. A round without reads is a *probe*, with which the member
//! measures itself. This module does not depend on Raft's rules or on sockets.

use crate::core::input::ReadReply;
use crate::types::RequestError;
use quorate_raft::{LogIndex, ReadId};
use std::collections::BTreeMap;

/// The maximum number of pending reads on this node. Further ones get `TooManyRequests`.
pub const READS_MAX: usize = 65_536;
/// The maximum number of read rounds in flight. Reads that arrive during a round share the next
/// one. The leader confirms one round at a time, so a second would only halve the batch size.
const READ_ROUNDS_MAX: usize = 1;
/// The maximum number of confirmed ReadIndex rounds that wait for entries to be applied.
const CONFIRMED_MAX: usize = 4096;
/// A confirmed probe is kept only while fewer rounds wait, so that probes never take up that room.
const PROBES_MAX: usize = 64;

struct WaitingRead {
    reply: ReadReply,
    since_ms: u64,
    /// False if the read needs only the confirmation of the leader.
    needs_state: bool,
}

struct Round {
    begun_ms: u64,
    reads: Vec<WaitingRead>,
}

#[derive(Default)]
pub struct Reads {
    waiting: Vec<WaitingRead>,
    rounds: BTreeMap<ReadId, Round>,
    /// Confirmed reads, keyed by the index that must be applied before they complete.
    confirmed: BTreeMap<LogIndex, Round>,
    next: u64,
    len: usize,
    /// Whether the next round starts even if no read waits for it.
    is_requested: bool,
    /// Since when a round has been wanted, while none was confirmed.
    unconfirmed_since_ms: Option<u64>,
    has_been_confirmed: bool,
    has_passed_barrier: bool,
    /// The duration of the quickest round since the last call of [`Reads::take_quickest_ms`].
    quickest_ms: Option<u64>,
}

impl Reads {
    /// Creates an empty set of reads, whose round IDs start after `first`.
    pub fn new(first: u64) -> Self {
        Self {
            next: first,
            ..Self::default()
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn add(&mut self, reply: ReadReply, now_ms: u64) {
        self.push(reply, now_ms, true);
    }

    /// Like [`Reads::add`], but completes when the round is confirmed, even if this member lags.
    pub fn add_confirmation(&mut self, reply: ReadReply, now_ms: u64) {
        self.push(reply, now_ms, false);
    }

    fn push(&mut self, reply: ReadReply, now_ms: u64, needs_state: bool) {
        self.len += 1;
        self.unconfirmed_since_ms.get_or_insert(now_ms);
        self.waiting.push(WaitingRead {
            reply,
            since_ms: now_ms,
            needs_state,
        });
    }

    /// Returns whether the state has reached the floor of any round, even one without reads.
    pub fn has_passed_barrier(&self) -> bool {
        self.has_passed_barrier
    }

    /// Returns whether a quorum has confirmed any round.
    pub fn has_been_confirmed(&self) -> bool {
        self.has_been_confirmed
    }

    /// Makes sure that a round is in flight or starts soon, even if no read waits.
    pub fn probe(&mut self, now_ms: u64) {
        self.unconfirmed_since_ms.get_or_insert(now_ms);
        self.is_requested = self.rounds.is_empty();
    }

    pub fn stop_probing(&mut self) {
        self.unconfirmed_since_ms = None;
        self.is_requested = false;
    }

    /// Returns how long a round has been wanted while none was confirmed.
    pub fn unconfirmed_ms(&self, now_ms: u64) -> Option<u64> {
        let since_ms = self.unconfirmed_since_ms?;
        (self.confirmed.len() < CONFIRMED_MAX).then(|| now_ms - since_ms)
    }

    /// Returns the age of the first confirmed round that waits for entries to be applied.
    pub fn lag_ms(&self, now_ms: u64) -> Option<u64> {
        let (_, round) = self.confirmed.first_key_value()?;
        Some(now_ms - round.begun_ms)
    }

    /// Returns the duration of the quickest round that has completed since the last call.
    pub fn take_quickest_ms(&mut self) -> Option<u64> {
        self.quickest_ms.take()
    }

    pub fn has_room(&self) -> bool {
        self.rounds.len() < READ_ROUNDS_MAX && self.confirmed.len() < CONFIRMED_MAX
    }

    /// Returns an unused ID for a round of all waiting reads, if another round may start (E2).
    pub fn next_round(&mut self) -> Option<ReadId> {
        if self.waiting.is_empty() && !self.is_requested || !self.has_room() {
            return None;
        }
        self.next += 1;
        Some(ReadId(self.next))
    }

    /// Moves the waiting reads into `round`, which Raft has accepted. Returns their number.
    pub fn begin(&mut self, round: ReadId, now_ms: u64) -> usize {
        let reads = std::mem::take(&mut self.waiting);
        let len = reads.len();
        self.is_requested = false;
        self.unconfirmed_since_ms.get_or_insert(now_ms);
        let begun_ms = now_ms;
        self.rounds.insert(round, Round { begun_ms, reads });
        len
    }

    /// Returns how long a ReadIndex round has been in flight, unless it has ended or is a probe.
    pub fn round_age_ms(&self, round: ReadId, now_ms: u64) -> Option<u64> {
        let round = self.rounds.get(&round).filter(|it| !it.reads.is_empty())?;
        Some(now_ms.saturating_sub(round.begun_ms))
    }

    /// Handles a round that a quorum has confirmed. Its reads complete once `floor` is applied
    /// (E7).
    pub fn confirm(&mut self, round: ReadId, floor: LogIndex, applied: LogIndex, now_ms: u64) {
        let Some(mut round) = self.rounds.remove(&round) else {
            return;
        };
        self.has_been_confirmed = true;
        self.unconfirmed_since_ms = None;

        // Some reads need only the confirmation, so they do not wait for the floor.
        let confirmed_only = round.reads.extract_if(.., |read| !read.needs_state);
        self.finish(confirmed_only.collect(), &Ok(()));

        if floor <= applied {
            self.pass(round, now_ms);
        } else if let Some(earlier) = self.confirmed.get_mut(&floor) {
            earlier.reads.extend(round.reads);
        } else if !round.reads.is_empty() || self.confirmed.len() < PROBES_MAX {
            self.confirmed.insert(floor, round);
        }
    }

    /// Moves the reads of a failed round into the next round.
    pub fn retry(&mut self, round: ReadId) {
        if let Some(Round { mut reads, .. }) = self.rounds.remove(&round) {
            reads.append(&mut self.waiting);
            self.waiting = reads;
        }
    }

    /// Completes the confirmed reads whose floor is at or below `applied`.
    pub fn applied(&mut self, applied: LogIndex, now_ms: u64) {
        while let Some(entry) = self.confirmed.first_entry() {
            if *entry.key() > applied {
                return;
            }
            let round = entry.remove();
            self.pass(round, now_ms);
        }
    }

    /// Fails the reads that are canceled or have waited for `ms_max`. A read that is in a round
    /// gets `timeout`. One that still waits for a round gets `NoLeader`, and its limit is
    /// `leaderless_ms_max` if that is set.
    pub fn expire(
        &mut self,
        now_ms: u64,
        ms_max: u64,
        leaderless_ms_max: Option<u64>,
        timeout: &RequestError,
    ) {
        let mut late = Vec::new();
        let mut leaderless = Vec::new();
        let waiting_ms_max = leaderless_ms_max.unwrap_or(ms_max);

        // Canceled reads must not fill the queue while it waits for a leader.
        let is_over =
            |read: &WaitingRead, ms| read.since_ms + ms <= now_ms || !read.reply.is_awaited();
        leaderless.extend(
            self.waiting
                .extract_if(.., |read| is_over(read, waiting_ms_max)),
        );
        for Round { reads, .. } in self.rounds.values_mut().chain(self.confirmed.values_mut()) {
            late.extend(reads.extract_if(.., |read| is_over(read, ms_max)));
        }

        self.finish(late, &Err(timeout.clone()));
        self.finish(leaderless, &Err(RequestError::NoLeader));
    }

    pub fn fail_all(&mut self, error: &RequestError) {
        let mut all = std::mem::take(&mut self.waiting);
        let rounds = std::mem::take(&mut self.rounds).into_values();
        let confirmed = std::mem::take(&mut self.confirmed).into_values();
        all.extend(rounds.chain(confirmed).flat_map(|round| round.reads));
        self.finish(all, &Err(error.clone()));
    }

    /// Completes a round whose floor has been applied, and records how long it took.
    fn pass(&mut self, round: Round, now_ms: u64) {
        let took_ms = now_ms - round.begun_ms;
        self.quickest_ms = Some(self.quickest_ms.map_or(took_ms, |ms| ms.min(took_ms)));
        self.has_passed_barrier = true;
        self.finish(round.reads, &Ok(()));
    }

    fn finish(&mut self, reads: Vec<WaitingRead>, result: &Result<(), RequestError>) {
        self.len -= reads.len();
        for read in reads {
            read.reply.send(result.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::{Answer, Reply};

    fn read(reads: &mut Reads) -> Answer<Result<(), RequestError>> {
        let (reply, answer) = Reply::channel();
        reads.add(reply, 0);
        answer
    }

    #[test]
    fn e02_retried_read_gets_a_new_read_index_round() {
        let mut reads = Reads::default();
        let mut answer = read(&mut reads);
        let first = reads.next_round().unwrap();
        assert_eq!(reads.begin(first, 0), 1);
        reads.retry(first);
        let second = reads.next_round().unwrap();
        assert_ne!(first, second);
        reads.begin(second, 0);
        reads.confirm(first, LogIndex(1), LogIndex(1), 700);
        assert!(answer.try_recv().is_err(), "the old round confirms nothing");
        reads.confirm(second, LogIndex(1), LogIndex(1), 700);
        assert_eq!(answer.try_recv().unwrap(), Ok(()));
    }

    #[test]
    fn canceled_reads_are_dropped_before_their_timeout() {
        let mut reads = Reads::default();
        let _awaited = read(&mut reads);
        drop(read(&mut reads));
        reads.expire(1, 7000, None, &RequestError::NoLeader);
        assert_eq!(reads.len(), 1);
    }

    #[test]
    fn e07_a_confirmed_read_waits_for_the_state_machine() {
        let mut reads = Reads::default();
        let mut answer = read(&mut reads);
        let round = reads.next_round().unwrap();
        reads.begin(round, 0);
        reads.confirm(round, LogIndex(9), LogIndex(8), 0);
        assert!(answer.try_recv().is_err());
        reads.applied(LogIndex(8), 0);
        assert!(answer.try_recv().is_err());
        reads.applied(LogIndex(9), 0);
        assert_eq!(answer.try_recv().unwrap(), Ok(()));
        assert_eq!(reads.len(), 0);
    }

    #[test]
    fn waiting_reads_share_one_read_index_round_and_rounds_are_limited() {
        let mut reads = Reads::default();
        let _answers: Vec<_> = (0..3).map(|_| read(&mut reads)).collect();
        let round = reads.next_round().unwrap();
        assert_eq!(reads.begin(round, 0), 3);
        assert!(reads.next_round().is_none(), "no read is waiting");
        let more = (1..READ_ROUNDS_MAX).map(|_| {
            let answer = read(&mut reads);
            let round = reads.next_round().unwrap();
            reads.begin(round, 0);
            answer
        });
        let _more: Vec<_> = more.collect();
        let _last = read(&mut reads);
        assert!(reads.next_round().is_none(), "no room for another round");
    }

    #[test]
    fn read_index_round_age_excludes_the_time_its_reads_were_queued() {
        let mut reads = Reads::new(0);
        let (reply, _answer) = Reply::channel();
        reads.add(reply, 10);
        let round = reads.next_round().unwrap();
        reads.begin(round, 100);
        assert_eq!(reads.round_age_ms(round, 650), Some(550));
        reads.confirm(round, LogIndex(1), LogIndex(1), 700);
        assert_eq!(reads.round_age_ms(round, 650), None, "it is over");
    }

    #[test]
    fn probes_measure_the_wait_for_a_quorum_and_then_the_lag() {
        let mut reads = Reads::default();
        reads.probe(100);
        let round = reads.next_round().unwrap();
        reads.begin(round, 300);
        reads.probe(600);
        assert_eq!(reads.unconfirmed_ms(700), Some(600));
        reads.confirm(round, LogIndex(9), LogIndex(8), 700);
        assert!(reads.next_round().is_none(), "the probes share one round");
        assert_eq!(reads.unconfirmed_ms(800), None);
        assert_eq!(reads.lag_ms(800), Some(500));
        reads.applied(LogIndex(9), 900);
        assert_eq!(reads.lag_ms(900), None);
        assert_eq!(reads.take_quickest_ms(), Some(600));
    }

    #[test]
    fn probes_during_a_long_catch_up_leave_room_for_reads() {
        let mut reads = Reads::default();
        for floor in 1..2 * CONFIRMED_MAX as u64 {
            reads.probe(0);
            let round = reads.next_round().unwrap();
            reads.begin(round, 0);
            reads.confirm(round, LogIndex(floor), LogIndex(0), 0);
        }
        assert!(reads.has_room());
    }
}

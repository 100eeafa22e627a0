//! Tracks this node's linearizable reads, grouped by the ReadIndex round that confirms them.
//!
//! All waiting reads share the next round. A confirmed read then waits until the state machine has
//! reached the round's read floor. This module does not depend on Raft's rules or on sockets.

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

struct WaitingRead {
    reply: ReadReply,
    since_ms: u64,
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
    confirmed: BTreeMap<LogIndex, Vec<WaitingRead>>,
    next: u64,
    len: usize,
    /// Whether the next round starts even if no read waits for it.
    is_requested: bool,
    has_passed_barrier: bool,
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
        self.len += 1;
        self.waiting.push(WaitingRead {
            reply,
            since_ms: now_ms,
        });
    }

    /// Returns whether the state has reached the floor of any round, even one without reads.
    pub fn has_passed_barrier(&self) -> bool {
        self.has_passed_barrier
    }

    /// Returns whether no round has completed yet, and none is under way.
    pub fn needs_first_barrier(&self) -> bool {
        !self.has_passed_barrier && self.rounds.is_empty() && self.confirmed.is_empty()
    }

    /// Makes the next call of [`Reads::next_round`] return a round even if no read waits.
    pub fn request_round(&mut self) {
        self.is_requested = true;
    }

    pub fn has_room(&self) -> bool {
        self.rounds.len() < READ_ROUNDS_MAX && self.confirmed.len() < CONFIRMED_MAX
    }

    /// Returns an unused ID for a round of all waiting reads, if another round may start (E2).
    pub fn next_round(&mut self) -> Option<ReadId> {
        let is_requested = std::mem::take(&mut self.is_requested);
        if self.waiting.is_empty() && !is_requested || !self.has_room() {
            return None;
        }
        self.next += 1;
        Some(ReadId(self.next))
    }

    /// Moves the waiting reads into `round`, which Raft has accepted. Returns their number.
    pub fn begin(&mut self, round: ReadId, now_ms: u64) -> usize {
        let reads = std::mem::take(&mut self.waiting);
        let len = reads.len();
        let begun_ms = now_ms;
        self.rounds.insert(round, Round { begun_ms, reads });
        len
    }

    /// Returns how long a ReadIndex round has been in flight, or 0 if it is not in flight.
    pub fn round_age_ms(&self, round: ReadId, now_ms: u64) -> u64 {
        let begun_ms = self.rounds.get(&round).map(|round| round.begun_ms);
        begun_ms.map_or(0, |begun_ms| now_ms.saturating_sub(begun_ms))
    }

    pub fn confirm(&mut self, round: ReadId, floor: LogIndex, applied: LogIndex) {
        let Some(Round { reads, .. }) = self.rounds.remove(&round) else {
            return;
        };
        if floor <= applied {
            self.pass(reads);
        } else {
            self.confirmed.entry(floor).or_default().extend(reads);
        }
    }

    /// Moves the reads of a failed round into the next round.
    pub fn retry(&mut self, round: ReadId) {
        if let Some(Round { mut reads, .. }) = self.rounds.remove(&round) {
            reads.append(&mut self.waiting);
            self.waiting = reads;
        }
    }

    pub fn applied(&mut self, applied: LogIndex) {
        while let Some(entry) = self.confirmed.first_entry() {
            if *entry.key() > applied {
                return;
            }
            let reads = entry.remove();
            self.pass(reads);
        }
    }

    pub fn expire(
        &mut self,
        now_ms: u64,
        ms_max: u64,
        leaderless_ms_max: Option<u64>,
        timeout: &RequestError,
    ) {
        let mut late = Vec::new();
        let mut leaderless = Vec::new();
        let limit = leaderless_ms_max.unwrap_or(ms_max);
        let gone = self
            .waiting
            .extract_if(.., |read| read.since_ms + limit <= now_ms);
        leaderless.extend(gone);
        let rounds = self.rounds.values_mut().map(|round| &mut round.reads);
        for group in rounds.chain(self.confirmed.values_mut()) {
            late.extend(group.extract_if(.., |read| read.since_ms + ms_max <= now_ms));
        }
        self.finish(late, &Err(timeout.clone()));
        self.finish(leaderless, &Err(RequestError::NoLeader));
    }

    pub fn fail_all(&mut self, error: &RequestError) {
        let mut all = std::mem::take(&mut self.waiting);
        let rounds = std::mem::take(&mut self.rounds).into_values();
        all.extend(rounds.flat_map(|round| round.reads));
        all.extend(std::mem::take(&mut self.confirmed).into_values().flatten());
        self.finish(all, &Err(error.clone()));
    }

    fn pass(&mut self, reads: Vec<WaitingRead>) {
        self.has_passed_barrier = true;
        self.finish(reads, &Ok(()));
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
        reads.confirm(first, LogIndex(1), LogIndex(1));
        assert!(answer.try_recv().is_err(), "the old round confirms nothing");
        reads.confirm(second, LogIndex(1), LogIndex(1));
        assert_eq!(answer.try_recv().unwrap(), Ok(()));
    }

    #[test]
    fn e07_a_confirmed_read_waits_for_the_state_machine() {
        let mut reads = Reads::default();
        let mut answer = read(&mut reads);
        let round = reads.next_round().unwrap();
        reads.begin(round, 0);
        reads.confirm(round, LogIndex(9), LogIndex(8));
        assert!(answer.try_recv().is_err());
        reads.applied(LogIndex(8));
        assert!(answer.try_recv().is_err());
        reads.applied(LogIndex(9));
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
        assert_eq!(reads.round_age_ms(round, 650), 550);
        reads.confirm(round, LogIndex(1), LogIndex(1));
        assert_eq!(reads.round_age_ms(round, 650), 0, "it is over");
    }
}

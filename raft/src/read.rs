//! Linearizable reads that do not write to the log (ReadIndex, thesis §6.4).
//!
//! A read waits until the leader has:
//!
//! 1. Committed an entry of its own term.
//! 2. Recorded its commit index as the read's floor.
//! 3. Heard from a quorum in a heartbeat round that *started after* the read was registered.
//!
//! A response to an older round proves nothing, because another leader may have committed entries
//! between that round and the start of the read (E2). Reads that arrive while a round is in flight
//! therefore wait together for the next one.
//!
//! Two optimizations save messages. First, a follower's request shows that it was in the leader's
//! term after its read started. If those two members form a quorum, no round is needed. Second, a
//! round for reads goes only to the quorum that responded first to the last full round. After a
//! tick, the leader asks all members.

use crate::common::{Common, Need};
use crate::error::ReadError;
use crate::leader::Leader;
use crate::message::Message;
use crate::output::{Output, ReadFloor, ReadOutcome};
use crate::quorum;
use crate::types::{LogIndex, MemberId, ReadId};
use alloc::collections::VecDeque;

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Reads {
    /// Reads that are not assigned to a heartbeat round yet.
    waiting: VecDeque<Read>,
    /// Reads that wait for a quorum to confirm their round, ordered by round.
    confirming: VecDeque<Confirming>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Read {
    /// The follower that forwarded the read, or `None` for a local read.
    origin: Option<MemberId>,
    read: ReadId,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Confirming {
    read: Read,
    round: u64,
    floor: LogIndex,
}

impl Leader {
    pub fn local_read(
        &mut self,
        common: &mut Common,
        read: ReadId,
        out: &mut Output,
    ) -> Result<(), ReadError> {
        if self.reads_pending() >= common.config.pending_reads_max {
            return Err(ReadError::TooManyReads);
        }
        self.register(common, Read { origin: None, read }, out);
        Ok(())
    }

    /// Handles a follower's read. Its request confirms our term, so no heartbeat round is needed if
    /// the two of us form a quorum and an entry of our term is committed.
    pub fn remote_read(
        &mut self,
        common: &mut Common,
        from: MemberId,
        read: ReadId,
        out: &mut Output,
    ) {
        let has_confirmed = |id| id == from || id == common.id();
        if self.knows_commit(common) && quorum::agrees(common.log.membership(), has_confirmed) {
            mark!("read: confirmed by who asks");
            let origin = Some(from);
            answer(common, Read { origin, read }, Some(common.commit()), out);
        } else {
            self.queue_remote_read(common, from, read, out);
        }
    }

    /// Confirms a follower's read with a round of heartbeats.
    pub fn queue_remote_read(
        &mut self,
        common: &mut Common,
        from: MemberId,
        read: ReadId,
        out: &mut Output,
    ) {
        let origin = Some(from);
        let read = Read { origin, read };
        if self.reads_pending() >= common.config.pending_reads_max {
            answer(common, read, None, out);
        } else {
            self.register(common, read, out);
        }
    }

    /// Starts a round for the waiting reads, if an entry of our term is committed and no earlier
    /// reads are being confirmed.
    pub fn begin_waiting_reads(&mut self, common: &mut Common, out: &mut Output) {
        let may_begin = self.knows_commit(common) && self.reads.confirming.is_empty();
        if may_begin && !self.reads.waiting.is_empty() {
            if self.prompt_peers_form_quorum(common) {
                mark!("read: asks only a quorum");
                self.begin_prompt_round(common, out);
            } else {
                self.begin_round(common, out);
            }
        }
    }

    pub fn prompt_peers_form_quorum(&self, common: &Common) -> bool {
        quorum::agrees(common.log.membership(), |id| {
            id == common.id() || self.peers.get(&id).is_some_and(|peer| peer.is_prompt)
        })
    }

    /// Returns whether reads are waiting for a round that was sent to only some of the peers.
    pub fn awaits_prompt_round(&self) -> bool {
        let oldest = self.reads.confirming.front();
        oldest.is_some_and(|it| it.round > self.round_for_all)
    }

    /// Assigns waiting reads to a new heartbeat round, once an entry of our term is committed (E1).
    pub fn assign_waiting_reads(&mut self, common: &Common) {
        if !self.knows_commit(common) {
            mark!(
                "read: waits for the leader's term",
                !self.reads.waiting.is_empty()
            );
            return;
        }

        let round = self.round;
        let floor = common.commit();
        let waiting = self.reads.waiting.drain(..);
        self.reads
            .confirming
            .extend(waiting.map(|read| Confirming { read, round, floor }));
    }

    /// Completes the reads whose round a quorum has confirmed (in both voter sets, if joint).
    pub fn confirm_reads(&mut self, common: &mut Common, out: &mut Output) {
        if self.reads.confirming.is_empty() {
            return;
        }

        let confirmed = quorum::reached(common.log.membership(), |id| {
            if id == common.id() {
                self.round
            } else {
                self.peers.get(&id).map_or(0, |peer| peer.round)
            }
        });

        while let Some(Confirming { read, round, floor }) = self.reads.confirming.front().copied() {
            if round > confirmed {
                return;
            }

            assert!(
                floor <= common.commit(),
                "floor {floor} > commit {}",
                common.commit()
            );
            mark!(
                "read: confirmed while joint",
                common.log.membership().is_joint()
            );
            self.reads.confirming.pop_front();
            answer(common, read, Some(floor), out);
        }

        // No read is being confirmed any longer, so those that have queued up can start a round.
        self.begin_waiting_reads(common, out);
    }

    /// Drops every pending read after leadership is lost (E3).
    pub fn drop_reads(&mut self, common: &Common, out: &mut Output) {
        let confirming = self
            .reads
            .confirming
            .drain(..)
            .map(|confirming| confirming.read);
        for read in confirming.chain(self.reads.waiting.drain(..)) {
            mark!("read: dropped by a deposed leader");
            answer(common, read, None, out);
        }
    }

    fn reads_pending(&self) -> usize {
        self.reads.waiting.len() + self.reads.confirming.len()
    }

    fn register(&mut self, common: &mut Common, read: Read, out: &mut Output) {
        self.reads.waiting.push_back(read);
        self.begin_waiting_reads(common, out);
    }
}

fn answer(common: &Common, read: Read, floor: Option<LogIndex>, out: &mut Output) {
    let Read { origin, read } = read;
    match origin {
        None => {
            let outcome = floor.map_or(ReadOutcome::Dropped, ReadOutcome::Floor);
            out.reads.push(ReadFloor { read, outcome });
        }
        Some(follower) => {
            let message = Message::ReadIndexResponse { read, floor };
            common.send(follower, message, Need::HardState, out);
        }
    }
}

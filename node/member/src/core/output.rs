//! Converts Raft's [`Output`] into effects for the driver, read results and log messages.
//!
//! `collect` destructures `Output` without `..`, so a new field does not compile until it is
//! handled. Anything that depends on a sync is held until the driver reports that sync. This module
//! does not know how data reaches the disk or the peers.

use crate::core::Core;
use crate::core::effects::Effects;
use crate::peer::PeerMessage;
use quorate_raft::{Notice, Output, ReadFloor, ReadOutcome, RoleKind};

/// A ReadIndex round that takes longer than this is counted as slow, as in etcd.
const SLOW_READ_MS: u64 = 500;

impl Core {
    /// Moves Raft's output into the effects. Returns whether there was any output.
    pub fn collect(&mut self) -> bool {
        let Output {
            persist,
            messages,
            after_persist,
            apply,
            reads,
            snapshots,
            loads,
            notices,
        } = std::mem::take(&mut self.out);
        let has_output = !(persist.is_empty()
            && messages.is_empty()
            && after_persist.is_empty()
            && apply.is_empty()
            && reads.is_empty()
            && snapshots.is_empty()
            && loads.is_empty()
            && notices.is_empty());

        self.resources.waits.begin(&persist, self.time.ms());
        self.effects.persist.extend(persist);

        // These messages depend on no sync.
        self.counts.sent += messages.len() as u64;
        for envelope in messages {
            self.send(envelope.to, PeerMessage::Raft(envelope));
        }

        // These messages, such as votes and acknowledgments, leave only once the write that they
        // depend on is durable (F1).
        self.persistence.hold(after_persist);
        while let Some(envelope) = self.persistence.release() {
            self.counts.sent += 1;
            self.send(envelope.to, PeerMessage::Raft(envelope));
        }

        self.to_apply.extend(apply);
        self.end_rounds(reads);
        self.effects.snapshots.extend(snapshots);
        self.effects.loads.extend(loads);
        for notice in notices {
            self.notice(&notice);
        }

        has_output
    }

    /// Finishes the confirmed ReadIndex rounds, so that the next one can start immediately. A
    /// dropped round is retried in a later event-loop iteration, to avoid a busy loop.
    pub(super) fn end_confirmed_rounds(&mut self) {
        let is_confirmed = |read: &mut ReadFloor| read.outcome != ReadOutcome::Dropped;
        let confirmed = self.out.reads.extract_if(.., is_confirmed).collect();
        self.end_rounds(confirmed);
    }

    /// Passes Raft's results to the reads of each round. The reads of a dropped round are retried.
    fn end_rounds(&mut self, reads: Vec<ReadFloor>) {
        let applied = self.applied().index;
        for ReadFloor { read, outcome } in reads {
            let age_ms = self.reads.round_age_ms(read, self.time.ms());
            match outcome {
                ReadOutcome::Floor(floor) => {
                    self.counts.slow_reads += u64::from(age_ms >= Some(SLOW_READ_MS));
                    self.dispute.settle();
                    self.reads.confirm(read, floor, applied, self.time.ms());
                }
                ReadOutcome::Dropped => {
                    self.counts.reads_dropped += u64::from(age_ms.is_some());
                    self.reads.retry(read);
                }
            }
        }
    }

    /// Completes the lease requests that are ready, and returns the effects for the driver.
    pub fn take_effects(&mut self) -> Effects {
        self.answer_inquiries();
        self.leases.settle(self.raft.term());

        let is_in_burst = self.leads() && self.announcing.is_in_burst(self.time.us());
        self.announcing
            .delay_announcements(&mut self.effects.send, is_in_burst, self.time.us());

        // A member whose data directory is in doubt sends nothing (N9). The proposals that it was
        // about to forward become unsent again.
        if self.is_cut_off() {
            for (_, message) in std::mem::take(&mut self.effects.send) {
                self.requeue_proposals_of(message);
            }
        }

        std::mem::take(&mut self.effects)
    }

    /// Logs a fact that Raft reports, and updates the components that depend on it.
    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::RoleChanged {
                from,
                to,
                term,
                why,
            } => {
                tracing::info!(?from, ?to, %term, ?why, "role changed");
                self.count_election(*to, *why);
                if *from == RoleKind::Leader {
                    self.refuse_calls_of_lost_leadership();
                }
            }
            Notice::LeaderChanged { leader, term } => {
                match leader {
                    Some(leader) => tracing::info!(%leader, %term, "leader elected"),
                    None => tracing::info!(%term, "no leader"),
                }
                self.leader.changed(self.time.ms());
                self.probe();
                self.handle_leader_change(*leader);
            }
            Notice::TransferAborted { to } => {
                tracing::warn!(%to, "leadership transfer aborted");
                self.transfer_aborted();
            }
            Notice::VoteRefused { candidate, why } => {
                tracing::debug!(%candidate, ?why, "vote rejected");
            }
            Notice::MembershipChanged { index, rolled_back } => {
                tracing::info!(%index, rolled_back, "membership changed");
                self.was_voter |= self.votes();
                self.effects.peers_changed = true;
            }
            Notice::LogCut { from } => tracing::info!(%from, "truncated conflicting log entries"),
            Notice::MessageIgnored { from, what } => {
                tracing::debug!(%from, what, "ignored a Raft message");
            }
            Notice::SnapshotInstalled { last } => tracing::info!(%last, "snapshot installed"),
        }
    }
}

//! Replaces a damaged revision log while the member keeps running and voting.
//!
//! Everything that the member has acknowledged is in its write-ahead log, which is intact. So the
//! member serves the data that it can read, rejects requests for the rest, and asks the leader for
//! a snapshot to replace the revision log.
//!
//! The member serves no requests during the replacement. The leader therefore sends a snapshot only
//! if the cluster can spare the member, and to one member at a time. A damaged leader transfers
//! leadership first. A sole voter has no source for a snapshot.

use crate::core::Core;
use crate::peer::PeerMessage;
use crate::types::CanStop;
use quorate_raft::{EntryId, LogIndex, MemberId, SnapshotWanted, mark};

/// The initial delay between two snapshot requests, in ms. It doubles up to the maximum.
const ASK_MS_MIN: u64 = 1_000;
const ASK_MS_MAX: u64 = 256_000;

/// The retry state of a member that knows that its revision log is damaged.
#[derive(Debug)]
pub struct Healing {
    ask_ms: u64,
    pause_ms: u64,
}

impl Core {
    pub fn maybe_heal(&mut self) {
        if self.exchanging {
            return;
        }
        let Some(damage) = self.store().reader().damage() else {
            if self.healing.take().is_some() {
                mark!("history: replaced while running");
                self.counts.history_replaced += 1;
                tracing::info!("replaced the damaged revision log with a snapshot from the leader");
            }
            return;
        };
        let (now_ms, is_alone) = (self.time.ms(), self.is_only_voter());
        if self.healing.is_none() {
            if is_alone {
                tracing::error!(
                    damage,
                    "the revision log is damaged, and this member is the only voter, so it cannot \
                     fetch a copy. Only intact data is served. Restore a backup into an empty data \
                     directory"
                );
            } else {
                tracing::error!(
                    damage,
                    "this member's revision log is damaged; fetching a copy from the leader. \
                     Intact data is still served"
                );
            }
        }
        let is_repairing = self.is_repairing();
        let healing = self.healing.get_or_insert(Healing {
            ask_ms: now_ms,
            pause_ms: ASK_MS_MIN,
        });
        if is_alone || now_ms < healing.ask_ms || is_repairing {
            return;
        }
        healing.ask_ms = now_ms + healing.pause_ms;
        healing.pause_ms = (healing.pause_ms * 2).min(ASK_MS_MAX);
        if self.leads() {
            mark!("history: damaged on the leader");
            self.hand_over();
        } else {
            self.ask_for_history();
        }
    }

    pub fn is_only_voter(&self) -> bool {
        let us = self.raft.id();
        let mut voters = self.raft.membership().all_voters();
        voters.all(|voter| voter == us)
    }

    fn ask_for_history(&mut self) {
        if let Some(leader) = self.raft.leader() {
            let at_least = self.log_base();
            self.send(leader.0, PeerMessage::HistoryWanted { at_least });
        }
    }

    /// Returns the index just before the first entry of the in-memory log.
    fn log_base(&self) -> LogIndex {
        LogIndex(self.raft.status().first.0 - 1)
    }

    /// Handles a member's request to replace its revision log. The leader sends a snapshot if the
    /// cluster can spare that member.
    pub(super) fn history_wanted(&mut self, by: u64, at_least: LogIndex) {
        match self.can_stop(by) {
            Ok(verdict) if verdict.allowed => self.effects.histories.push(SnapshotWanted {
                to: MemberId(by),
                term: self.raft.term(),
                at_least,
            }),
            Ok(CanStop { reason, .. }) => tracing::warn!(
                member = %MemberId(by),
                reason,
                "delaying the snapshot that a member requested to replace its damaged revision log"
            ),
            // This member is not the leader. The requester retries with the current one.
            Err(_) => {}
        }
    }

    /// Returns whether a snapshot that ends at `last` can replace this member's damaged state.
    /// `last` must be applied here, and the in-memory log must have the entries after it.
    pub(super) fn can_replace_history(&self, last: EntryId) -> bool {
        let is_damaged = !self.is_repairing() && self.store().reader().damage().is_some();
        let is_ours = self.raft.term_at(last.index) == Some(last.term);
        is_damaged && is_ours && last.index <= self.applied().index
    }
}

//! Decides how a running member repairs its revision log.
//!
//! Everything that the member has acknowledged is in its write-ahead log. So the member keeps
//! voting, serves the data that it can read, and rejects requests for the rest. The driver fetches
//! single values from any peer, or rebuilds the active segment. If neither is possible, the member
//! asks the leader for a snapshot to replace the revision log.
//!
//! The member serves no requests during the replacement. The leader therefore sends a snapshot only
//! if the cluster can spare the member, or if the member is under repair and so serves none anyway.
//! A damaged leader transfers leadership to an intact member first. A sole voter has no source for
//! a snapshot.

use crate::core::Core;
use crate::peer::{PeerMessage, Protocol};
use crate::types::CanStop;
use quorate_kv::{Alarm, AlarmKind};
use quorate_raft::{EntryId, LogIndex, MemberId, SnapshotWanted, mark};
use std::collections::BTreeSet;

/// The initial delay between two snapshot requests, in ms. It doubles up to the maximum.
const ASK_MS_MIN: u64 = 1_000;
const ASK_MS_MAX: u64 = 256_000;

/// How many election timeouts a leader waits for a successor, before it steps down for a rebuild.
const SUCCESSOR_ELECTIONS: u64 = 3;

/// How far the driver has come with the repair.
#[derive(Clone, Debug, Default)]
pub struct RepairProgress {
    /// The number of missing values, and the revisions of the first ones.
    pub values: usize,
    pub revisions: BTreeSet<u64>,
    /// The peers that have none of those values.
    pub lacking: BTreeSet<MemberId>,
    /// Whether the active segment is damaged, and the WAL has its entries.
    pub can_rebuild: bool,
    /// Whether the active segment is damaged, and the WAL lacks some of its entries.
    pub lacks_entries: bool,
    pub needs_snapshot: bool,
}

/// The retry state of a member that knows that its revision log is damaged.
#[derive(Debug)]
pub struct Healing {
    ask_ms: u64,
    pause_ms: u64,
    /// Since when this leader has been waiting to rebuild its active segment.
    rebuild_ms: Option<u64>,
    pub(super) damage: String,
    pub(super) progress: RepairProgress,
}

impl Core {
    /// Tracks the repair of the revision log, and asks for a snapshot if nothing else can repair
    /// it. The driver calls this on each tick, with the progress of its own repair.
    pub fn maybe_heal(&mut self, progress: RepairProgress) {
        if self.exchanging {
            return;
        }

        let Some(damage) = self.store().reader().damage() else {
            if self.healing.take().is_some() {
                mark!("history: replaced while running");
                self.counts.history_replaced += 1;
            }
            return;
        };

        let now_ms = self.time.ms();
        let is_alone = self.is_only_voter();
        let has_source = self.leads() || self.intact_leader().is_some();
        // A rebuild waits for the repair of the WAL, and that repair can wait for an entry.
        let is_rebuild_too_late = self.is_repairing() && self.waits_for_value();

        let healing = self.healing.get_or_insert(Healing {
            ask_ms: now_ms,
            pause_ms: ASK_MS_MIN,
            rebuild_ms: None,
            damage: String::new(),
            progress: RepairProgress::default(),
        });
        healing.damage = damage;
        healing.progress = progress;
        healing.progress.needs_snapshot |= healing.progress.can_rebuild && is_rebuild_too_late;

        if !healing.progress.needs_snapshot {
            return;
        }
        if is_alone || now_ms < healing.ask_ms || !has_source {
            return;
        }
        healing.ask_ms = now_ms + healing.pause_ms;
        healing.pause_ms = (healing.pause_ms * 2).min(ASK_MS_MAX);

        // Only a leader sends snapshots, so a damaged leader must become a follower first.
        if self.leads() {
            mark!("history: damaged on the leader");
            self.hand_over_to_intact();
        } else {
            self.ask_for_history();
        }
    }

    pub const fn is_healing(&self) -> bool {
        self.healing.is_some()
    }

    /// Returns whether a peer reports that it is under repair, or has a damaged revision log.
    pub(super) fn is_damaged(&self, peer: MemberId) -> bool {
        self.serving_report_of(peer).is_some_and(|it| it.is_damaged)
    }

    /// Returns whether there are other voters, and each is damaged or unreachable.
    pub(super) fn are_all_damaged(&self) -> bool {
        !self.is_only_voter() && self.intact_voters().next().is_none()
    }

    fn intact_voters(&self) -> impl Iterator<Item = MemberId> {
        let voters = self.raft.membership().all_voters();
        voters.filter(|id| self.connected.contains_key(id) && !self.is_damaged(*id))
    }

    /// Returns whether neither the WAL nor a snapshot can replace the damaged active segment.
    pub fn is_rebuild_blocked(&self) -> bool {
        let progress = self.healing.as_ref().map(|it| &it.progress);
        // A voter that awaits a snapshot cannot take over, because this leader's snapshots fail.
        let awaits_our_snapshot = |id| {
            let peers = self.raft.status().peers;
            peers.iter().any(|peer| peer.id == id && peer.snapshotting)
        };

        progress.is_some_and(|progress| progress.needs_snapshot && progress.lacks_entries)
            && !self.is_only_voter()
            && self.intact_voters().all(awaits_our_snapshot)
    }

    /// Returns whether a peer's values may be wrong. Earlier versions raise `CORRUPT` in that case.
    pub(super) fn has_diverged(&self, peer: MemberId) -> bool {
        let alarms = self.store().reader().alarms();
        let names_peer = |alarm: &Alarm| alarm.kind == AlarmKind::Corrupt && alarm.member == peer.0;
        self.differs_from(peer) || alarms.iter().any(names_peer)
    }

    /// Returns the peers that can be asked for values. The driver sends those requests itself, so
    /// [`Core::send`] does not check their protocol.
    pub fn value_sources(&self) -> Vec<MemberId> {
        let peers = self.connected.keys().copied();
        peers
            .filter(|peer| self.supports(*peer, Protocol::PEER_REPAIR))
            .collect()
    }

    fn hand_over_to_intact(&mut self) {
        let is_idle = self.raft.status().transferring_to.is_none();
        if is_idle && self.best_successor().is_some_and(|to| !self.is_damaged(to)) {
            self.hand_over();
        }
    }

    /// Returns whether the active segment must be rebuilt now. A leader first gives up leadership,
    /// because it applies nothing during the rebuild.
    pub fn prepare_rebuild(&mut self) -> bool {
        let now_ms = self.time.ms();
        let is_busy = self.exchanging || self.leaving || self.is_repairing();
        let Some(healing) = self
            .healing
            .as_mut()
            .filter(|it| it.progress.can_rebuild && !is_busy)
        else {
            return false;
        };

        let waited_ms = now_ms - *healing.rebuild_ms.get_or_insert(now_ms);
        let can_wait = waited_ms < SUCCESSOR_ELECTIONS * self.config.election_ms;
        // A member does not vote during the rebuild, so it lets an election finish too.
        if can_wait && !self.is_only_voter() && (self.leads() || self.raft.leader().is_none()) {
            self.hand_over_to_intact();
            return false;
        }

        self.raft.step_down(&mut self.out);
        true
    }

    pub fn is_only_voter(&self) -> bool {
        let us = self.raft.id();
        let mut voters = self.raft.membership().all_voters();
        voters.all(|voter| voter == us)
    }

    fn intact_leader(&self) -> Option<MemberId> {
        self.raft
            .leader()
            .filter(|leader| !self.is_damaged(*leader))
    }

    fn ask_for_history(&mut self) {
        if let Some(leader) = self.intact_leader() {
            let at_least = self.log_base();
            self.send(leader, PeerMessage::HistoryWanted { at_least });
        }
    }

    /// Returns the index just before the first entry of the in-memory log.
    fn log_base(&self) -> LogIndex {
        LogIndex(self.raft.status().first.0 - 1)
    }

    /// Handles a member's request to replace its revision log. The leader sends a snapshot if the
    /// cluster can spare that member. It always can while the member counts toward no commit.
    pub(super) fn history_wanted(&mut self, by: MemberId, at_least: LogIndex) {
        let peers = self.raft.status().peers;
        let is_repairing = peers.iter().any(|peer| peer.id == by && peer.repairing);

        match self.can_stop(by) {
            Ok(verdict) if verdict.allowed || is_repairing => {
                self.effects.histories.push(SnapshotWanted {
                    to: by,
                    term: self.raft.term(),
                    at_least,
                });
            }
            Ok(CanStop { reason, .. }) => tracing::warn!(
                member = %by,
                reason,
                "delaying the snapshot that a member requested to replace its damaged revision log"
            ),
            // This member is not the leader. The requester retries with the current one.
            Err(_) => {}
        }
    }

    /// Returns whether a snapshot that ends at `last` can replace this member's damaged state.
    /// `last` must be committed here, and the in-memory log must have the entries after it.
    pub(super) fn can_replace_history(&self, last: EntryId) -> bool {
        let is_damaged = self.store().reader().damage().is_some();
        let is_ours = self.raft.term_at(last.index) == Some(last.term);
        is_damaged && is_ours && last.index <= self.raft.commit()
    }
}

//! Exchanges disk health and memory limits with the peers, and acts on them. The leader also lets
//! one member at a time rewrite its revision log segments.

use crate::Limits;
use crate::core::Core;
use crate::core::disk_health::{Decision, Observation, Policy, Waits, is_stalled};
use crate::peer::{PeerMessage, Protocol, ResourceReport, TimedReport};
use crate::types::Resources;
use quorate_raft::{MemberId, mark, quorum};
use std::collections::BTreeMap;

/// How long a member's permission to rewrite its segments lasts, in election timeouts.
const TURN_ELECTIONS: u64 = 10;
const REPORT_ELECTIONS: u64 = 3;
const HAND_OVER_ELECTIONS: u64 = 2;

#[derive(Default)]
pub struct ResourceWatch {
    pub waits: Waits,
    policy: Policy,
    /// The last report of each member, including this one.
    reports: BTreeMap<MemberId, TimedReport<ResourceReport>>,
    /// When the disk was last observed.
    observed_ms: u64,
    /// Disk waits before this time are ignored, because the disk was full or the process paused.
    excused_ms: u64,
    /// No leadership transfer starts before this time.
    hand_over_ms: u64,
    /// Since when this leader has been trying to give up leadership, because it cannot commit.
    resigning_since_ms: Option<u64>,
    /// The member that this leader has allowed to rewrite its segments, and until when.
    turn: Option<Turn>,
    wants_turn: bool,
    /// Whether this member's disk is stalled, while the others are a quorum with healthy disks.
    pub is_dispensable: bool,
    pub published: Resources,
}

/// A member's permission to rewrite its segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Turn {
    holder: MemberId,
    until_ms: u64,
}

/// Returns the member that may rewrite segments, and until when. `waiting` is in ascending order.
///
/// A quorum hides one busy disk, but not several. The permission passes to the next member when it
/// expires or is no longer wanted.
fn next_turn(turn: Option<Turn>, waiting: &[MemberId], turn_ms: u64, now_ms: u64) -> Option<Turn> {
    let Turn { holder, until_ms } = turn.unwrap_or_default();
    if now_ms < until_ms && waiting.contains(&holder) {
        return turn;
    }

    let next = waiting.iter().find(|id| **id > holder).or(waiting.first());
    next.map(|id| Turn {
        holder: *id,
        until_ms: now_ms + turn_ms,
    })
}

impl Core {
    pub(super) fn record_resource_report(&mut self, from: MemberId, report: ResourceReport) {
        let at_ms = self.time.ms();
        self.resources
            .reports
            .insert(from, TimedReport { at_ms, report });
    }

    pub(super) fn share_resources(&mut self) {
        if let Some(&TimedReport { report, .. }) = self.resources.reports.get(&self.id()) {
            self.broadcast(&PeerMessage::Resources { report });
        }
    }

    /// Lets a follower with a slow disk keep receiving entries, while it has memory for them.
    pub(super) fn update_receipts(&mut self) {
        let waits = &self.resources.waits;
        let buffer_bytes = self.config.limits.log_bytes;
        let sends_receipts = waits.wants_receipts(buffer_bytes, self.time.ms())
            && self
                .raft
                .leader()
                .is_some_and(|leader| self.supports(leader, Protocol::RECEIPTS));
        self.raft.set_receipts(sends_receipts, &mut self.out);
    }

    /// Requests or returns the permission to rewrite segments. A leader also reassigns it.
    pub fn take_turns(&mut self, wants_turn: bool) {
        let is_waiting = |id: &MemberId| {
            self.leads() && self.report_of(*id).is_some_and(|report| report.wants_turn)
        };
        let waiting = Vec::from_iter(self.resources.reports.keys().copied().filter(is_waiting));
        let turn_ms = TURN_ELECTIONS * self.config.election_ms;
        self.resources.turn = next_turn(self.resources.turn, &waiting, turn_ms, self.time.ms());
        self.resources.wants_turn = wants_turn;
    }

    /// Adopts a new memory limit for the keys and leases. The buffers keep their sizes.
    pub fn resize_memory(&mut self, resized: Limits) {
        self.config.limits.memory_bytes = resized.memory_bytes;
        self.config.limits.state_bytes = resized.state_bytes;
    }

    /// Reports this member's disk health and acts on it, once per tick. A leader may give up
    /// leadership here. Returns how long the disk has hung, if the member must exit for that.
    /// `is_short` means that the volume is nearly full, and `lacks_space` that a write to either
    /// log waits for free space.
    pub fn watch_resources(&mut self, is_short: bool, lacks_space: bool) -> Option<u64> {
        let now_ms = self.time.ms();
        let limits = self.config.limits;
        let election_ms = self.config.election_ms;
        let synced = self.store.log().synced().index;
        let writable = self.writable_index();
        let cannot_apply = is_short && self.store.log().is_over_limit();
        let has_old_leader = self.raft.leader().is_some_and(|leader| {
            leader != self.id() && !self.supports(leader, Protocol::RECEIPTS)
        });

        // Measure how long the disk has kept writes waiting.
        let watch = &mut self.resources;
        // On a full disk, the revision log counts as stalled only once its buffer is full too.
        let has_work = synced < writable && !self.exchanging && (!is_short || cannot_apply);
        // A long gap since the last check means a process pause or a new member, not a slow disk.
        let is_resumed = now_ms - std::mem::replace(&mut watch.observed_ms, now_ms) > election_ms;
        watch
            .waits
            .observe_history(synced, has_work && !is_resumed, now_ms);

        // A wait for free space, or a pause, must not count toward the exit for a hung disk.
        if lacks_space || cannot_apply || is_resumed {
            watch.excused_ms = now_ms;
        }
        let hung_ms = watch.waits.hung_ms(now_ms).min(now_ms - watch.excused_ms);
        let buffered = watch
            .waits
            .unsynced_bytes()
            .max(self.store.log().tail_bytes() as usize);

        // The peers get this report with the next ping, or immediately if an urgent field changes.
        let report = ResourceReport {
            disk_wait_ms: watch.waits.recent_ms(now_ms),
            is_disk_short: is_short,
            memory_bytes: limits.memory_bytes,
            state_bytes: limits.state_bytes,
            wants_turn: watch.wants_turn,
            rewriter: watch.turn.map_or(0, |turn| turn.holder.0),
        };
        let before = self.report_of(self.id()).unwrap_or_default();
        self.record_resource_report(self.id(), report);
        let urgent = |it: ResourceReport| (it.wants_turn, it.rewriter, it.is_disk_short);
        if urgent(before) != urgent(report) {
            self.share_resources();
        }

        let seen = Observation {
            wait_ms: report.disk_wait_ms,
            hung_ms,
            // An older leader version stops sending to a stalled follower, so report a full buffer.
            percent_full: if has_old_leader || cannot_apply {
                100
            } else {
                100 * buffered / limits.log_bytes
            },
            others_wait_ms: self.others_wait_ms(),
            is_only_full_one: is_short && self.others_have_space(|id| self.report_of(id)),
            awaits_space: lacks_space || cannot_apply,
        };
        let decision =
            self.resources
                .policy
                .decide(seen, election_ms, limits.disk_timeout_ms, now_ms);

        if self.leads() && (decision.hands_over || is_short) {
            self.hand_over_for_disk(report);
        }
        self.resources.is_dispensable = decision.is_dispensable;
        self.resign_if_stuck();

        self.publish_resources(decision);
        decision.exits.then_some(hung_ms)
    }

    /// Transfers leadership if the best successor has a fit disk, and no attempt was made recently.
    fn hand_over_for_disk(&mut self, own: ResourceReport) {
        let now_ms = self.time.ms();
        let is_fit = |id: MemberId| self.has_fit_disk(id);
        if now_ms >= self.resources.hand_over_ms && self.best_successor().is_some_and(is_fit) {
            mark!("driver: hands over for its disk");
            tracing::error!(
                wait_ms = own.disk_wait_ms,
                is_nearly_full = own.is_disk_short,
                "this leader's disk is slow, stalled or nearly full; transferring leadership"
            );
            self.resources.hand_over_ms = now_ms + HAND_OVER_ELECTIONS * self.config.election_ms;
            self.hand_over();
        }
    }

    /// Gives up leadership if this member's stalled disk may stop all commits, or keep a voter out.
    /// A peer that sends no report counts as healthy: the stalled disk cannot even record that it
    /// has restarted.
    fn resign_if_stuck(&mut self) {
        let now_ms = self.time.ms();
        let election_ms = self.config.election_ms;
        let is_slow = |id| {
            let report = self.report_of(id);
            report.is_some_and(|it| it.disk_wait_ms >= election_ms)
        };
        let lacks_voter = || {
            let mut voters = self.raft.membership().all_voters();
            voters.any(|id| id != self.id() && !self.connected.contains_key(&id))
        };
        // If the next entry to commit is durable here, it waits for the followers instead.
        let blocks_commit = is_stalled(self.uncommitted_ms(), election_ms)
            && self.raft.durable() <= self.raft.commit();
        let is_stuck = self.leads()
            && (blocks_commit || lacks_voter())
            && self.has_stalled_disk(self.id())
            && self.others_may_be_quorum(is_slow);

        // Try a transfer first. Step down if none starts, or after half an election timeout.
        match self.resources.resigning_since_ms {
            _ if !is_stuck => self.resources.resigning_since_ms = None,
            None => {
                mark!("driver: a stalled leader resigns");
                tracing::error!(
                    "this leader's disk is stalled, and the cluster needs it; stepping down"
                );
                self.resources.resigning_since_ms = Some(now_ms);
                if !self.hand_over() {
                    self.raft.step_down(&mut self.out);
                }
            }
            Some(since_ms) if now_ms >= since_ms + election_ms / 2 => {
                self.raft.step_down(&mut self.out);
            }
            Some(_) => {}
        }
    }

    /// Returns a member's recent disk report. Versions too old to send one count as healthy.
    fn report_of(&self, id: MemberId) -> Option<ResourceReport> {
        let is_connected = self.connected.contains_key(&id);
        if is_connected && !self.supports(id, Protocol::RESOURCE_REPORTS) {
            return Some(ResourceReport::default());
        }

        let TimedReport { at_ms, report } = *self.resources.reports.get(&id)?;
        let is_current = self.time.ms() < at_ms + REPORT_ELECTIONS * self.config.election_ms;
        (is_current && (is_connected || id == self.id())).then_some(report)
    }

    pub(super) fn has_stalled_disk(&self, id: MemberId) -> bool {
        self.report_of(id)
            .is_some_and(|report| is_stalled(report.disk_wait_ms, self.config.election_ms))
    }

    /// Returns whether every quorum of the other voters includes one with a stalled disk.
    pub(super) fn depends_on_stalled_disk_without(&self, id: MemberId) -> bool {
        let others = self
            .raft
            .membership()
            .voters
            .iter()
            .filter(|voter| **voter != id);
        let stalled = others
            .clone()
            .filter(|voter| self.has_stalled_disk(**voter))
            .count();
        stalled > 0 && 2 * stalled >= others.count()
    }

    /// Returns whether a member's disk is known to be good enough for a leader.
    pub(super) fn has_fit_disk(&self, id: MemberId) -> bool {
        self.report_of(id).is_some_and(|it| !it.is_disk_short) && !self.has_stalled_disk(id)
    }

    /// Returns whether the other voters are a quorum with free space, according to these reports.
    fn others_have_space(&self, report_of: impl Fn(MemberId) -> Option<ResourceReport>) -> bool {
        let has_space = |id| id != self.id() && report_of(id).is_some_and(|it| !it.is_disk_short);
        quorum::agrees(self.raft.membership(), has_space)
    }

    /// Returns the disk latency of the fastest quorum without this member, if there is one.
    fn others_wait_ms(&self) -> Option<u64> {
        let voters = &self.raft.membership().voters;
        let others = voters.iter().filter(|id| **id != self.id());
        let mut waits =
            Vec::from_iter(others.filter_map(|id| Some(self.report_of(*id)?.disk_wait_ms)));
        waits.sort_unstable();

        // Without reports, commits that pass this member's log still show that the others work.
        let commits_without_us = self.raft.commit() > self.raft.durable()
            && !is_stalled(self.uncommitted_ms(), self.config.election_ms);
        let reported = waits.get(voters.len() / 2).copied();
        reported.or(commits_without_us.then_some(0))
    }

    /// Updates the summary of all members' resources. The serving state, the rejection of writes
    /// for lack of space, and the pausing of segment rewrites depend on it.
    fn publish_resources(&mut self, decision: Decision) {
        let us = self.id();
        let members = &self.members;
        let is_member = |id: MemberId| id == us || members.iter().any(|member| member.id == id.0);
        self.resources.reports.retain(|id, _| is_member(*id));

        let reports = &self.resources.reports;
        // The memory limit of a member that is down still counts, because the member may return.
        let smallest = reports
            .iter()
            .min_by_key(|(id, last)| (last.report.state_bytes, **id != us));

        // Without a leader that schedules rewrites, every member rewrites whenever it needs to.
        let leader = self
            .raft
            .leader()
            .filter(|id| *id == us || self.supports(*id, Protocol::RESOURCE_REPORTS));
        let leader_report = leader.and_then(|id| self.report_of(id));

        // The restart of a member with space must not make a full one reject writes.
        let last_report = |id| {
            self.report_of(id)
                .or(reports.get(&id).map(|last| last.report))
        };
        let may_have_space = |id| id == us || last_report(id).is_none_or(|it| !it.is_disk_short);

        let membership = self.raft.membership();
        let current = Resources {
            others_lack_space: !membership.voters.is_empty()
                && !quorum::agrees(membership, may_have_space),
            awaits_turn: leader_report.is_some_and(|it| it.rewriter != us.0),
            smallest: smallest.map(|(id, last)| (id.0, last.report)),
            stalled: reports
                .keys()
                .copied()
                .filter(|id| self.has_stalled_disk(*id))
                .map(|id| id.0)
                .collect(),
            others_have_space: self.others_have_space(last_report),
            is_full: decision.is_full,
            sheds_clients: decision.sheds_clients,
        };
        let before = std::mem::replace(&mut self.resources.published, current);

        let is_stalled = self.resources.published.stalled.contains(&us.0);
        match (before.stalled.contains(&us.0), is_stalled) {
            (false, true) => {
                tracing::warn!("this member's disk is stalled: writes to it do not complete")
            }
            (true, false) => tracing::info!("this member's disk has recovered"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_rewrite_permit_moves_to_next_member_on_expiry_or_release() {
        let turn = |holder, until_ms| {
            Some(Turn {
                holder: MemberId(holder),
                until_ms,
            })
        };
        let next = |current, waiting: &[u64], now_ms| {
            let waiting = Vec::from_iter(waiting.iter().copied().map(MemberId));
            next_turn(current, &waiting, 10, now_ms)
        };

        assert_eq!(next(None, &[], 0), None);
        assert_eq!(next(None, &[2, 3], 0), turn(2, 10));

        let current = turn(2, 10);
        assert_eq!(next(current, &[1, 2, 3], 9), current);
        assert_eq!(next(current, &[1, 2, 3], 10), turn(3, 20));
        assert_eq!(next(current, &[1], 5), turn(1, 15));
        assert_eq!(next(current, &[2], 10), turn(2, 20));
    }
}

//! Decides the serving state of a running member, in one pure function.
//!
//! The member measures itself with read rounds, which it starts with each ping even if no client
//! reads. A round is confirmed only if a quorum is reachable, and it completes only once the member
//! has applied what that quorum has committed. The peers' reports tell whether they do any better.
//! `docs/internals/serving.md` gives the reasons for the rules.

use crate::core::Core;
use crate::peer::{PeerMessage, ServingReport, TimedReport};
use crate::serving::Serving;
use crate::types::{CatchUp, Phase};
use quorate_raft::{LogIndex, MemberId, mark, quorum};
use std::collections::{BTreeMap, BTreeSet};

/// A member has lost its quorum after this many election timeouts. An ordinary election is shorter.
const UNCONFIRMED_ELECTIONS: u64 = 2;
/// A member is behind, or its cluster is stalled, after this many election timeouts.
const LAG_ELECTIONS: u64 = 3;
/// How long a member expects its removal after the leader has announced it, in election timeouts.
const REMOVAL_ELECTIONS: u64 = 3;

/// Everything that the serving state depends on.
#[derive(Clone, Copy, Debug, Default)]
struct Facts {
    /// The member is removed, doubted or under repair, or its disk cannot keep up.
    is_out: bool,
    /// The disk is stalled, and the other voters are a quorum with healthy disks.
    has_lone_stalled_disk: bool,
    /// The volume is nearly full, and the other voters are a quorum with free space.
    has_lone_full_volume: bool,
    is_leaving: bool,
    /// The operator has not checked the restored data yet.
    is_quarantined: bool,
    has_leader: bool,
    /// How long the member has been waiting for a quorum to confirm a read round.
    unconfirmed_ms: u64,
    /// How long a quorum of the other voters has been possible, or `None` if it is ruled out.
    others_viable_ms: Option<u64>,
    is_installing_snapshot: bool,
    /// The age of the oldest confirmed round whose entries are not applied yet.
    lag_ms: Option<u64>,
    /// Whether so many voters lag that the rest are no quorum.
    most_lag: bool,
    /// How long the log has had uncommitted entries while the commit index stood still.
    uncommitted_ms: u64,
    /// Whether a round has just completed in less than an election timeout.
    is_current: bool,
}

/// Returns the next serving state. The first matching rule wins.
fn serving(facts: &Facts, before: Serving, election_ms: u64) -> Serving {
    let limit_ms = LAG_ELECTIONS * election_ms;
    let is_lagging = facts.lag_ms.is_some_and(|ms| ms >= limit_ms);

    // A member that is out only for its full volume has kept serving.
    let before = match before {
        Serving::Out if facts.has_lone_full_volume => Serving::Serving,
        _ => before,
    };
    // A member that is still starting is not reported as behind.
    let catching_up = match before {
        Serving::Starting => Serving::Starting,
        _ => Serving::Behind,
    };

    if facts.is_out {
        Serving::Out
    } else if facts.is_leaving {
        Serving::Leaving
    } else if facts.is_quarantined {
        Serving::Starting
    } else if facts.unconfirmed_ms >= UNCONFIRMED_ELECTIONS * election_ms {
        // Even if the leader is as slow for the others, they report a quorum after each round: for
        // up to half an election timeout until their next probe, and for one more while it waits.
        match facts.others_viable_ms {
            Some(ms) if ms >= 3 * election_ms / 2 => Serving::CutOff,
            Some(_) | None => Serving::NoQuorum,
        }
    } else if before == Serving::Starting && !facts.has_leader && facts.others_viable_ms.is_none() {
        // The other voters cannot form a quorum, so clients would gain nothing from moving to them.
        Serving::NoQuorum
    } else if facts.is_installing_snapshot || is_lagging && !facts.most_lag {
        catching_up
    } else if is_lagging && before.keeps_clients() {
        // Load alone must not send the clients of a quorum away.
        Serving::Stalled
    } else if facts.lag_ms.is_none() && facts.uncommitted_ms >= limit_ms {
        // Reads work and this member does not lag, but the cluster commits nothing.
        Serving::Stalled
    } else if facts.is_current || before == Serving::Serving {
        // A member enters `Serving` only after a quick read round, but stays there without one.
        match facts.has_lone_stalled_disk {
            _ if facts.has_lone_full_volume => Serving::Out,
            true => Serving::DiskStalled,
            false => Serving::Serving,
        }
    } else if before.keeps_clients() {
        before
    } else {
        catching_up
    }
}

pub struct ServingWatch {
    state: Serving,
    is_quarantined: bool,
    /// Since when clients have had to use another member.
    without_clients_since_ms: Option<u64>,
    /// The peers whose hosts respond, but on which no member runs.
    refusing: BTreeSet<MemberId>,
    /// The last report of each peer.
    reports: BTreeMap<MemberId, TimedReport<ServingReport>>,
    own_report: ServingReport,
    others_viable_since_ms: Option<u64>,
    commit: CommitWait,
}

/// The commit index, and since when later entries have been waiting.
struct CommitWait {
    index: LogIndex,
    waiting_since_ms: u64,
}

impl ServingWatch {
    pub fn new(state: Serving) -> Self {
        Self {
            state,
            is_quarantined: false,
            without_clients_since_ms: None,
            refusing: BTreeSet::new(),
            reports: BTreeMap::new(),
            own_report: ServingReport::default(),
            others_viable_since_ms: None,
            commit: CommitWait {
                index: LogIndex(0),
                waiting_since_ms: 0,
            },
        }
    }

    pub const fn state(&self) -> Serving {
        self.state
    }
}

impl Core {
    /// Sets the peers whose hosts respond, but on which no member runs.
    pub fn set_refusing(&mut self, refusing: BTreeSet<MemberId>) {
        self.serving.refusing = refusing;
    }

    pub const fn set_quarantined(&mut self, is_quarantined: bool) {
        self.serving.is_quarantined = is_quarantined;
    }

    pub(super) fn record_serving_report(&mut self, from: MemberId, report: ServingReport) {
        let now_ms = self.time.ms();
        let kept_ms = REMOVAL_ELECTIONS * self.config.election_ms;
        let reports = &mut self.serving.reports;
        reports.retain(|_, last| now_ms < last.at_ms + kept_ms);
        reports.insert(
            from,
            TimedReport {
                at_ms: now_ms,
                report,
            },
        );
    }

    /// Returns the report of a peer, unless two of its pings were missed.
    pub(super) fn serving_report_of(&self, id: MemberId) -> Option<ServingReport> {
        let TimedReport { at_ms, report } = *self.serving.reports.get(&id)?;
        let config = &self.config;
        (self.time.ms() < at_ms + config.election_ms + 2 * config.tick_ms).then_some(report)
    }

    pub(super) fn share_serving(&mut self) {
        let report = self.serving.own_report;
        self.broadcast(&PeerMessage::Serving { report });
    }

    /// Starts a read round that measures this member, unless it takes no requests.
    pub(super) fn probe(&mut self) {
        match self.check_serves(false) {
            Ok(()) => self.reads.probe(self.time.ms()),
            Err(_) => self.reads.stop_probing(),
        }
    }

    /// Returns whether the next probe should not wait for the next ping.
    pub(super) fn is_probe_urgent(&self) -> bool {
        let now_ms = self.time.ms();
        let is_recovering = self.serving.state != Serving::Serving;
        self.reads.unconfirmed_ms(now_ms).is_some()
            || is_recovering && self.reads.lag_ms(now_ms).is_none()
    }

    /// Returns how long the log has had uncommitted entries while the commit index stood still.
    pub(super) fn uncommitted_ms(&self) -> u64 {
        self.time.ms() - self.serving.commit.waiting_since_ms
    }

    /// Returns whether the other voters may be a quorum, without those that are down or `unfit`.
    pub(super) fn others_may_be_quorum(&self, is_unfit: impl Fn(MemberId) -> bool) -> bool {
        let membership = self.raft.membership();
        // A firewall can refuse the connections to a peer whose own connection works.
        let is_down =
            |id| self.serving.refusing.contains(&id) && self.serving_report_of(id).is_none();
        let may_count = |id| id != self.id() && !is_down(id) && !is_unfit(id);
        // A member that has just joined knows no voter yet.
        membership.voters.is_empty() || quorum::agrees(membership, may_count)
    }

    /// Computes the serving state, and tells the peers about a change. It runs once per turn.
    pub fn update_serving(&mut self) {
        let now_ms = self.time.ms();
        let election_ms = self.config.election_ms;

        // The wait for a commit restarts when the commit index moves, or no entry is uncommitted.
        let commit = self.raft.commit();
        if commit != self.serving.commit.index || commit == self.raft.last().index {
            self.serving.commit = CommitWait {
                index: commit,
                waiting_since_ms: now_ms,
            };
        }

        // A peer that sends no report may have a quorum.
        let lacks_quorum = |id| self.serving_report_of(id).is_some_and(|it| !it.has_quorum);
        let is_viable = self.others_may_be_quorum(lacks_quorum);
        track_since(&mut self.serving.others_viable_since_ms, is_viable, now_ms);

        let quickest_ms = self.reads.take_quickest_ms();
        let facts = self.facts(quickest_ms);
        let state = serving(&facts, self.serving.state, election_ms);
        mark!("serving: behind", state == Serving::Behind);
        mark!("serving: cut off", state == Serving::CutOff);
        mark!("serving: stalled", state == Serving::Stalled);
        self.serving.state = state;

        let since_ms = &mut self.serving.without_clients_since_ms;
        track_since(since_ms, !state.keeps_clients(), now_ms);
        let have_left = since_ms.is_some_and(|ms| now_ms >= ms + departure_ms(election_ms));

        let report = ServingReport {
            has_quorum: self.has_quorum(),
            is_lagging: facts.lag_ms.is_some_and(|ms| ms >= election_ms),
            is_leaving: facts.is_leaving,
            is_drained: have_left && self.proposals.len() == 0 && self.reads.len() == 0,
            is_damaged: self.is_healing() || self.is_repairing(),
            removes: self
                .calls
                .draining
                .map_or(MemberId(0), |draining| draining.member),
        };
        if std::mem::replace(&mut self.serving.own_report, report) != report {
            self.share_serving();
        }
    }

    /// Returns whether a quorum confirms this member's reads. One that takes no requests sends
    /// none.
    pub(super) fn has_quorum(&self) -> bool {
        let unconfirmed_ms = self.reads.unconfirmed_ms(self.time.ms()).unwrap_or(0);
        let is_confirmed =
            self.reads.has_been_confirmed() && unconfirmed_ms < self.config.election_ms;
        is_confirmed && !matches!(self.phase(), Phase::Repairing | Phase::Doubted)
    }

    fn facts(&self, quickest_ms: Option<u64>) -> Facts {
        let now_ms = self.time.ms();
        let is_quick = quickest_ms.is_some_and(|ms| ms < self.config.election_ms);
        let keeps_up =
            |id| id != self.id() && self.serving_report_of(id).is_none_or(|it| !it.is_lagging);
        let lag_ms = self.reads.lag_ms(now_ms);
        let membership = self.raft.membership();
        let is_member = matches!(self.phase(), Phase::Joined | Phase::Stopping);
        let resources = &self.resources.published;

        Facts {
            is_out: !is_member || resources.sheds_clients,
            has_lone_full_volume: resources.is_full,
            has_lone_stalled_disk: self.resources.is_dispensable,
            is_leaving: self.is_leaving() || self.expects_removal(),
            is_quarantined: self.serving.is_quarantined,
            has_leader: self.raft.leader().is_some(),
            unconfirmed_ms: self.reads.unconfirmed_ms(now_ms).unwrap_or(0),
            others_viable_ms: self.serving.others_viable_since_ms.map(|ms| now_ms - ms),
            is_installing_snapshot: self.exchanging,
            lag_ms,
            most_lag: lag_ms.is_some() && !quorum::agrees(membership, keeps_up),
            uncommitted_ms: self.uncommitted_ms(),
            is_current: is_quick && self.catch_up() == CatchUp::Complete,
        }
    }

    /// Returns whether a leader has recently announced that it will remove this member.
    fn expects_removal(&self) -> bool {
        let valid_ms = REMOVAL_ELECTIONS * self.config.election_ms;
        let mut reports = self.serving.reports.values();
        self.calls
            .draining
            .is_some_and(|draining| draining.member == self.id())
            || reports.any(|TimedReport { at_ms, report }| {
                report.removes == self.id() && self.time.ms() < at_ms + valid_ms
            })
    }

    /// Returns whether a member has sent its clients away and has finished their requests.
    pub(super) fn is_drained(&self, id: MemberId) -> bool {
        match id == self.id() {
            true => self.serving.own_report.is_drained,
            false => self.serving_report_of(id).is_some_and(|it| it.is_drained),
        }
    }
}

/// Returns how long requests can still arrive after a member has sent its clients away.
///
/// A busy member or client needs up to a second. A removal waits this long, so the time does not
/// grow with the election timeout unless that is extreme.
pub(super) fn departure_ms(election_ms: u64) -> u64 {
    1000.clamp(election_ms / 4, election_ms)
}

/// Tracks since when a condition has held.
pub(super) fn track_since(since_ms: &mut Option<u64>, holds: bool, now_ms: u64) {
    *since_ms = holds.then(|| since_ms.unwrap_or(now_ms));
}

#[cfg(test)]
mod tests {
    use super::Serving::{Behind, CutOff, DiskStalled, Leaving, NoQuorum, Out, Stalled, Starting};
    use super::*;

    const OK: Serving = Serving::Serving;

    /// Returns the next state after each of [`Serving::ALL`], for a healthy member after `change`.
    fn next(change: impl Fn(&mut Facts)) -> [Serving; 9] {
        let mut facts = Facts {
            has_leader: true,
            others_viable_ms: Some(60_000),
            ..Facts::default()
        };
        change(&mut facts);
        Serving::ALL.map(|before| serving(&facts, before, 1000))
    }

    const UNCHANGED: [Serving; 9] = [
        OK,
        Starting,
        Behind,
        NoQuorum,
        Stalled,
        DiskStalled,
        Behind,
        Behind,
        Behind,
    ];
    const CATCHING_UP: [Serving; 9] = [
        Behind, Starting, Behind, Behind, Behind, Behind, Behind, Behind, Behind,
    ];

    #[test]
    fn member_serves_again_only_after_a_quick_read_round() {
        assert_eq!(next(|_| {}), UNCHANGED);
        assert_eq!(next(|it| it.is_current = true), [OK; 9]);
    }

    #[test]
    fn member_whose_disk_alone_is_stalled_keeps_its_clients_but_does_not_count() {
        assert_eq!(next(|it| it.has_lone_stalled_disk = true)[0], DiskStalled);
        let is_current = |facts: &mut Facts| {
            facts.has_lone_stalled_disk = true;
            facts.is_current = true;
        };
        assert_eq!(next(is_current), [DiskStalled; 9]);
        assert!(DiskStalled.keeps_clients());
    }

    #[test]
    fn full_volume_hides_neither_a_lag_nor_a_removal() {
        let full = |change: fn(&mut Facts)| {
            next(|facts| {
                facts.has_lone_full_volume = true;
                change(facts);
            })
        };

        assert_eq!([full(|_| {})[0], full(|_| {})[8]], [Out; 2]);
        assert_eq!(full(|it| it.is_current = true), [Out; 9]);
        assert_eq!(full(|it| it.lag_ms = Some(3000)), CATCHING_UP);
        assert_eq!(full(|it| it.is_leaving = true), [Leaving; 9]);
    }

    #[test]
    fn being_out_or_leaving_overrides_everything_else() {
        let leaves = |facts: &mut Facts| {
            facts.is_leaving = true;
            facts.is_current = true;
            facts.unconfirmed_ms = 9000;
        };
        assert_eq!(next(leaves), [Leaving; 9]);
        let is_out = |facts: &mut Facts| {
            leaves(facts);
            facts.is_out = true;
        };
        assert_eq!(next(is_out), [Out; 9]);
    }

    #[test]
    fn member_without_a_quorum_keeps_its_clients_unless_others_may_have_one() {
        let alone = |unconfirmed_ms, others_viable_ms| {
            next(|facts| {
                facts.has_leader = false;
                facts.unconfirmed_ms = unconfirmed_ms;
                facts.others_viable_ms = others_viable_ms;
            })
        };
        assert_eq!(alone(1999, Some(60_000)), UNCHANGED);
        assert_eq!(alone(2000, Some(1500)), [CutOff; 9]);
        assert_eq!(alone(2000, Some(1499)), [NoQuorum; 9]);
        assert_eq!(alone(2000, None), [NoQuorum; 9]);
        // A new cluster, or a sole voter, makes no connection wait for its first election.
        assert_eq!(alone(0, None)[..2], [OK, NoQuorum]);
    }

    #[test]
    fn lagging_member_loses_its_clients_unless_most_voters_lag() {
        assert_eq!(next(|it| it.lag_ms = Some(2999)), UNCHANGED);
        assert_eq!(next(|it| it.lag_ms = Some(3000)), CATCHING_UP);
        assert_eq!(next(|it| it.is_installing_snapshot = true), CATCHING_UP);
        let overloaded = next(|facts| {
            facts.lag_ms = Some(3000);
            facts.most_lag = true;
        });
        let expected = [
            Stalled, Starting, Behind, Stalled, Stalled, Stalled, Behind, Behind, Behind,
        ];
        assert_eq!(overloaded, expected);
    }

    #[test]
    fn cluster_that_cannot_commit_is_stalled_although_reads_work() {
        let waits = |uncommitted_ms, lag_ms| {
            next(|facts| {
                facts.is_current = lag_ms == 0;
                facts.lag_ms = (lag_ms > 0).then_some(lag_ms);
                facts.uncommitted_ms = uncommitted_ms;
            })
        };
        assert_eq!(waits(2999, 0), [OK; 9]);
        assert_eq!(waits(3000, 0), [Stalled; 9]);
        // The others do commit, and this member only lacks their entries.
        assert_eq!(waits(3000, 1), UNCHANGED);
    }
}

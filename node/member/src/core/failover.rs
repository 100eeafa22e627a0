//! Elects a new leader without waiting for the election timeout, when the leader's process exits.
//!
//! Each follower detects the exit on its own (`transport/probe.rs`). It forgets the leader, so that
//! it grants votes, and starts a pre-vote. A follower without such evidence still rejects the
//! pre-vote, so a healthy leader is deposed only if a majority of the voters cannot connect to it.
//!
//! The followers all find out at the same moment, so they take turns in the order of their IDs. A
//! pre-vote shows the sender's last entry. A follower yields to a sender whose log is at least as
//! complete as its own, and otherwise campaigns itself.
//!
//! Safety does not depend on this module, because Raft allows an election at any time.

use crate::core::{Core, TICKS_PER_HEARTBEAT};
use quorate_raft::{Envelope, MemberId, Message, RoleChange, RoleKind, Term, mark};

/// Followers campaign one after another, a tenth of a heartbeat interval (10 ms by default) apart.
const TURNS_PER_HEARTBEAT: u64 = 10;
/// How long a failover campaign gets before the next one starts, in heartbeat intervals. It covers
/// two round trips and two syncs, and doubles with each new term.
const PATIENCE_HEARTBEATS: u64 = 2;

/// Why a member has started an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionCause {
    LeaderExit,
    Timeout,
    Request,
}

impl ElectionCause {
    pub const ALL: [Self; 3] = [Self::LeaderExit, Self::Timeout, Self::Request];

    /// Returns the label value for this cause in metrics.
    pub const fn label(self) -> &'static str {
        match self {
            Self::LeaderExit => "leader_exit",
            Self::Timeout => "timeout",
            Self::Request => "request",
        }
    }
}

/// The schedule of this member's campaigns, from the loss of a leader until the next is known.
pub struct Failover {
    /// The number of voters that campaign before this member.
    rank: u64,
    turn_us: u64,
    patience_us: u64,
    /// When fast failover ends, and the normal election timeout takes over.
    ends_us: u64,
    due_us: Option<u64>,
    /// The latest term that this member has seen.
    term: Term,
    /// The time until which a vote in `term` may still be in progress.
    voting_until_us: u64,
}

impl Failover {
    fn new(rank: u64, term: Term, heartbeat_us: u64, election_us: u64, now_us: u64) -> Self {
        let turn_us = heartbeat_us / TURNS_PER_HEARTBEAT;
        Self {
            rank,
            turn_us,
            patience_us: PATIENCE_HEARTBEATS * heartbeat_us,
            ends_us: now_us + election_us,
            due_us: Some(now_us + rank * turn_us),
            term,
            voting_until_us: 0,
        }
    }

    pub const fn due_us(&self) -> Option<u64> {
        self.due_us
    }

    /// Gives the current campaign time to finish.
    fn postpone(&mut self, now_us: u64) {
        let due_us = now_us + self.patience_us + self.rank * self.turn_us;
        self.due_us = (due_us < self.ends_us).then_some(due_us);
    }

    /// Schedules a campaign soon, because the current candidate lacks entries. That candidate gets
    /// a head start of `turn_us`, since the votes of other members may be enough for it.
    fn overtake(&mut self, now_us: u64) {
        let due_us = now_us.max(self.voting_until_us) + (1 + self.rank) * self.turn_us;
        self.due_us = Some(self.due_us.map_or(due_us, |before| before.min(due_us)));
    }

    /// Returns whether to start a pre-vote now.
    fn is_due(&mut self, term: Term, now_us: u64) -> bool {
        // A new term means that a vote has started. It gets time to finish, and the next one gets
        // twice as long.
        if term > self.term {
            self.postpone(now_us);
            self.term = term;
            self.voting_until_us = now_us + self.patience_us;
            if self.due_us.is_some() {
                self.patience_us *= 2;
            }
        }

        let is_due = self.due_us.is_some_and(|due_us| due_us <= now_us);
        if is_due {
            self.postpone(now_us);
        }
        is_due
    }
}

impl Core {
    /// Starts a failover if `peer`, whose process has probably exited, is the leader.
    pub(super) fn peer_down(&mut self, peer: MemberId) {
        if self.raft.leader() == Some(peer) {
            self.exited_leader = self.raft.leader();
            self.replace_exited_leader();
        }
    }

    /// Acts on the report of a leader's exit. Nothing repeats that report, so it is kept while the
    /// state is being replaced.
    fn replace_exited_leader(&mut self) {
        if let Some(leader) = self.exited_leader.take_if(|_| !self.exchanging)
            && self.start_failover(leader)
        {
            mark!("failover: the leader is down");
            tracing::warn!(
                %leader,
                "the leader's process has probably exited; electing a new leader without a timeout"
            );
        }
    }

    /// Starts a failover if this member has applied its leader's removal. That leader has named a
    /// successor, but the message may be lost, because we close our connections to removed members.
    fn replace_removed_leader(&mut self) {
        let is_removed = |leader: &MemberId| {
            !self.raft.membership().is_voter(*leader)
                && self.store().reader().members().removed.contains(&leader.0)
        };
        if let Some(leader) = self.raft.leader().filter(is_removed)
            && self.start_failover(leader)
        {
            tracing::info!(%leader, "the leader was removed; electing a new leader");
        }
    }

    /// Forgets `leader` and schedules a campaign. Returns false if nothing has changed.
    fn start_failover(&mut self, leader: MemberId) -> bool {
        // Keep the leader while its snapshot is installed, or the installation would be rejected.
        if self.exchanging || !self.raft.forget_leader(leader, &mut self.out) {
            return false;
        }

        // The connected voters take turns, starting with the lowest ID.
        let campaigns_earlier =
            |id: &MemberId| *id < self.id() && *id != leader && self.connected.contains_key(id);
        let rank = self
            .raft
            .membership()
            .all_voters()
            .filter(campaigns_earlier)
            .count() as u64;

        let heartbeat_us = 1000 * TICKS_PER_HEARTBEAT * self.config.tick_ms;
        self.failover = Some(Failover::new(
            rank,
            self.raft.term(),
            heartbeat_us,
            1000 * self.config.election_ms,
            self.time.us(),
        ));
        true
    }

    /// Decides which of two members campaigns, when the other one requests a pre-vote. This also
    /// applies without a failover, because two election timeouts can end together.
    pub(super) fn observe_rival(&mut self, envelope: &Envelope) {
        let Message::PreVote { last } = envelope.message else {
            return;
        };
        let ours = self.raft.last();
        let now_us = self.time.us();
        let is_pre_candidate = self.raft.role() == RoleKind::PreCandidate;
        // A rival that asks after it has responded to our pre-vote will not withdraw for it.
        let have_crossed = is_pre_candidate && !self.raft.has_pre_vote_response(envelope.from);

        if last < ours {
            if let Some(failover) = &mut self.failover {
                mark!("failover: the candidate lacks entries");
                failover.overtake(now_us);
            }
        } else if last > ours || envelope.from < self.raft.id() || !have_crossed {
            // If both candidates continued, each would vote for itself and split the vote.
            mark!("failover: yields to another candidate", is_pre_candidate);
            self.raft.withdraw(&mut self.out);
            if let Some(failover) = &mut self.failover {
                failover.postpone(now_us);
            }
        }
    }

    /// Counts started and won elections for the metrics, and records why the latest one started.
    pub(super) fn count_election(&mut self, role: RoleKind, why: RoleChange) {
        self.election_cause = match why {
            RoleChange::ElectionTimeout => ElectionCause::Timeout,
            RoleChange::CampaignRequested if self.failover.is_some() => ElectionCause::LeaderExit,
            RoleChange::CampaignRequested => ElectionCause::Request,
            _ => self.election_cause,
        };

        match role {
            RoleKind::PreCandidate => self.counts.campaigns += 1,
            RoleKind::Leader => self.counts.election_won = Some(self.election_cause),
            _ => {}
        }
    }

    /// Starts or ends a failover, and campaigns when it is this member's turn.
    pub(super) fn advance_failover(&mut self) {
        self.replace_exited_leader();
        self.replace_removed_leader();

        let is_over = self.raft.leader().is_some() || self.exchanging || self.stopping;
        self.failover.take_if(|_| is_over);

        let term = self.raft.term();
        let now_us = self.time.us();
        if (self.failover.as_mut()).is_some_and(|failover| failover.is_due(term, now_us)) {
            self.raft.campaign(&mut self.out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: Term = Term(4);

    fn failover(rank: u64) -> Failover {
        Failover::new(rank, TERM, 100_000, 1_000_000, 0)
    }

    #[test]
    fn first_follower_campaigns_immediately_and_the_others_are_staggered() {
        assert!(failover(0).is_due(TERM, 0));
        assert!(!failover(2).is_due(TERM, 19_999));
        assert!(failover(2).is_due(TERM, 20_000));
    }

    #[test]
    fn a_follower_with_more_entries_campaigns_again_without_the_full_wait() {
        let mut failover = failover(0);
        assert!(failover.is_due(TERM, 0));
        assert_eq!(failover.due_us(), Some(200_000));
        failover.overtake(5000);
        assert_eq!(failover.due_us(), Some(15_000));
    }

    #[test]
    fn failover_campaign_waits_for_a_vote_in_progress() {
        let mut failover = failover(1);
        assert!(!failover.is_due(Term(5), 10_000));
        failover.overtake(11_000);
        assert_eq!(failover.due_us(), Some(220_000));
    }

    #[test]
    fn rejected_pre_votes_are_not_repeated_after_the_election_timeout() {
        let mut failover = failover(0);
        let asked = (0..30).filter(|n| failover.is_due(TERM, n * 100_000));
        assert_eq!(Vec::from_iter(asked), [0, 2, 4, 6, 8]);
    }

    #[test]
    fn split_votes_back_off_until_the_election_timeout_takes_over() {
        let mut failover = failover(0);
        let waits = [5, 6, 7, 8].map(|term| {
            assert!(!failover.is_due(Term(term), 0));
            failover.due_us()
        });
        assert_eq!(waits, [Some(200_000), Some(400_000), Some(800_000), None]);
    }
}

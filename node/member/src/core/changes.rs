//! Executes membership calls on the leader.
//!
//! This covers etcd's rules, compare-and-set and the steps of a change. A change is checked before
//! it is proposed. It takes one proposal, or two if it removes a voter other than the leader.

use crate::core::calls::{Draining, Step};
use crate::core::input::Proposer;
use crate::core::serving::departure_ms;
use crate::core::{Connection, Core};
use crate::peer::{CallRefusal, MemberChange, MemberRequest, Protocol};
use quorate_base::codec::MEMBERSHIP_IDS_MAX;
use quorate_kv::switch::Stage;
use quorate_kv::{self as kv, Caller, Member, MemberOp, Op};
use quorate_raft::{Change, ChangeError, InvalidChange, LogIndex, MemberId, PeerStatus};

/// etcd's strict reconfiguration check ignores connections younger than this.
const CONNECTION_AGE_MS_MIN: u64 = 5000;

/// Why a membership change has not started: it was rejected, or it must be retried later.
pub enum Held {
    Refused(CallRefusal),
    Later,
    /// The member that is to be removed still has clients.
    Draining,
}

enum StrictChange {
    Add { learner: bool },
    RemoveVoter(MemberId),
    Promote,
}

impl Core {
    /// Checks a change and proposes its first entry. Returns the step that the call then waits for,
    /// or `None` if the call has `expected` and its change is already in effect. After an error,
    /// nothing was proposed.
    pub(super) fn start_change(&mut self, request: &MemberRequest) -> Result<Option<Step>, Held> {
        // The checks below read the applied state, so it must include earlier leaders' entries.
        if self.applying.term() != self.raft.term() {
            return Err(Held::Later);
        }

        // In these stages of a live switch, the cluster waits for reports from its members.
        // Removing a member must not stand in for its report that it holds its clients.
        let stage = self.store().reader().switch().map(|switch| switch.stage);
        if matches!(stage, Some(Stage::Holding | Stage::Draining)) {
            return Err(Held::Later);
        }

        // This comes before the check of `expected`, so that a compare-and-set call can be retried.
        // Without `expected`, a completed change is checked like a new one.
        let MemberRequest { caller, change } = request;
        if self.is_in_effect(change) {
            return Ok(None);
        }

        match change {
            MemberChange::Add {
                id,
                peer_urls,
                learner,
                expected,
            } => {
                let member = Member {
                    id: *id,
                    peer_urls: peer_urls.clone(),
                    learner: *learner,
                    ..Member::default()
                };
                self.start_add(caller, member, *expected).map(Some)
            }
            MemberChange::Promote { id, expected } => self
                .start_promote(caller, MemberId(*id), *expected)
                .map(Some),
            MemberChange::Remove { id, expected } => self
                .start_remove(caller, MemberId(*id), *expected)
                .map(Some),
            // Raft's membership does not change, so this is an ordinary command.
            MemberChange::Update { id, peer_urls } => {
                let op = MemberOp::Update {
                    id: *id,
                    peer_urls: peer_urls.clone(),
                };
                self.check_members(&op)?;
                let proposer = Proposer::ThisLeader(self.raft.term());
                let counter = self.propose_unawaited(caller, Op::Member(op), proposer);
                Ok(Some(Step::Command(counter)))
            }
        }
    }

    fn start_add(
        &mut self,
        caller: &Caller,
        mut member: Member,
        expected: Option<u64>,
    ) -> Result<Step, Held> {
        // A second voter would have to acknowledge its own addition, but cannot start until it has
        // been added. So it joins as a learner, and is promoted once it has caught up.
        member.becomes_voter = !member.learner && self.raft.membership().voters.len() == 1;
        member.learner |= member.becomes_voter;

        let id = MemberId(member.id);
        let learner = member.learner;
        let stays_learner = member.learner && !member.becomes_voter;
        let op = MemberOp::Add(member);

        self.check_expected(expected)?;
        // As in etcd, the cluster's health is checked first. The other checks depend on the applied
        // state.
        self.check_strict(expected, StrictChange::Add { learner })?;
        self.check_members(&op)?;
        let learners = self.members.iter().filter(|member| member.learner).count();
        if stays_learner && learners >= self.config.max_learners {
            return Err(Held::Refused(CallRefusal::TooManyLearners));
        }
        // A membership that the log cannot store would stop the leader.
        if self.members.len() >= MEMBERSHIP_IDS_MAX || self.store().reader().members().is_full() {
            return Err(Held::Refused(CallRefusal::Invalid));
        }

        let change = if learner {
            Change::AddLearner(id)
        } else {
            Change::AddVoter(id)
        };
        self.propose_change(change, expected, Some((caller, op)))
            .map(|()| Step::Finish)
    }

    fn start_promote(
        &mut self,
        caller: &Caller,
        id: MemberId,
        expected: Option<u64>,
    ) -> Result<Step, Held> {
        let op = MemberOp::Promote { id: id.0 };
        self.check_expected(expected)?;
        if !self.store().reader().members().members.contains_key(&id.0) {
            return Err(Held::Refused(CallRefusal::MemberNotFound));
        }

        // As in etcd, check the member's progress before checking that it is a learner. In a short
        // log, even a learner that has never connected lags by only a few entries, so require at
        // least one acknowledgment.
        let status = self.raft.status();
        let has_acknowledged = |peer: &PeerStatus| peer.id == id && peer.matched > LogIndex(0);
        if id != self.id() && !status.peers.iter().any(has_acknowledged) {
            return Err(Held::Refused(CallRefusal::LearnerNotReady));
        }

        self.check_strict(expected, StrictChange::Promote)?;
        self.check_members(&op)?;

        let change = Change::AddVoter(id);
        self.propose_change(change, expected, Some((caller, op)))
            .map(|()| Step::Finish)
    }

    fn start_remove(
        &mut self,
        caller: &Caller,
        id: MemberId,
        expected: Option<u64>,
    ) -> Result<Step, Held> {
        let op = MemberOp::Remove { id: id.0 };
        self.check_expected(expected)?;
        self.check_members(&op)?;

        let is_voter = self.raft.membership().voters.contains(&id);
        if is_voter {
            self.check_strict(expected, StrictChange::RemoveVoter(id))?;
            if self.depends_on_stalled_disk_without(id) {
                return Err(Held::Refused(CallRefusal::Unhealthy));
            }
        }

        // Another voter is first demoted to a learner, and `remove_learner` then removes it (C6).
        if is_voter && id != self.id() {
            let change = Change::AddLearner(id);
            self.drain(id, change)?;
            return self
                .propose_change(change, expected, None)
                .map(|()| Step::Demote);
        }

        // A learner is removed in one step. So is this leader, because as a learner it could not
        // complete its removal.
        let change = Change::Remove(id);
        if is_voter {
            self.drain(id, change)?;
        }
        self.propose_change(change, expected, Some((caller, op)))
            .map(|()| Step::Finish)
    }

    /// Asks a voter to send its clients away before `change` removes it. Holds the change until the
    /// voter has done so, or for a limited time.
    fn drain(&mut self, id: MemberId, change: Change) -> Result<(), Held> {
        let index = self.raft.status().membership_index;
        let is_reachable = id == self.id() || self.supports(id, Protocol::SERVING_REPORTS);
        // A change that Raft rejects must not disturb the member's clients.
        if !is_reachable || self.raft.check_membership(&[change], index).is_err() {
            return Ok(());
        }

        // The serving report announces the drain to the voter. Each retry of the change keeps the
        // start time.
        let now_ms = self.time.ms();
        self.calls.draining.take_if(|other| other.member != id);
        let Draining { since_ms, .. } = *self.calls.draining.get_or_insert(Draining {
            member: id,
            since_ms: now_ms,
        });

        // A voter that responds gets time for its clients to leave, and then for their requests.
        let election_ms = self.config.election_ms;
        let limit_ms = match id == self.id() || self.serving_report_of(id).is_some() {
            true => departure_ms(election_ms) + election_ms,
            false => election_ms,
        };
        match self.is_drained(id) || now_ms >= since_ms + limit_ms {
            true => Ok(()),
            false => Err(Held::Draining),
        }
    }

    fn check_members(&self, op: &MemberOp) -> Result<(), Held> {
        let members = self.store().reader().members();
        members
            .check(op)
            .map_err(|error| Held::Refused(refusal(&error)))
    }

    /// Runs the second step of a removal, which removes the learner and retires its ID.
    pub(super) fn remove_learner(&mut self, request: &MemberRequest) -> Result<Step, Held> {
        let MemberChange::Remove { id, .. } = &request.change else {
            return Ok(Step::Finish);
        };

        let op = MemberOp::Remove { id: *id };
        self.propose_change(
            Change::Remove(MemberId(*id)),
            None,
            Some((&request.caller, op)),
        )
        .map(|()| Step::Finish)
    }

    /// Proposes a change to Raft. The entry carries `op`, which makes the same change to the member
    /// list in the state machine.
    fn propose_change(
        &mut self,
        change: Change,
        expected: Option<u64>,
        op: Option<(&Caller, MemberOp)>,
    ) -> Result<(), Held> {
        let context = op.map(|(caller, op)| self.own_command(0, caller, Op::Member(op)));
        let expected = expected.map_or(self.raft.status().membership_index, LogIndex);

        match self.raft.propose_membership(
            &[change],
            expected,
            context.unwrap_or_default(),
            &mut self.out,
        ) {
            Ok(_) => Ok(()),
            // With an even number of voters, a leader cannot remove itself (C11). `NotLeader` makes
            // the calling member resend the call, so that the successor executes it.
            Err(ChangeError::TransferFirst) if self.hand_over() => {
                Err(Held::Refused(CallRefusal::NotLeader))
            }
            Err(error) => Err(held_by_raft(error)),
        }
    }

    fn check_expected(&self, expected: Option<u64>) -> Result<(), Held> {
        let current = self.raft.status().membership_index.0;
        match expected {
            Some(expected) if expected != current => {
                Err(Held::Refused(CallRefusal::ConfigChanged(current)))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether a compare-and-set call requests a change that is already in effect.
    fn is_in_effect(&self, change: &MemberChange) -> bool {
        let members = self.store().reader().members();
        match change {
            MemberChange::Add {
                id,
                peer_urls,
                expected: Some(_),
                ..
            } => members
                .members
                .get(id)
                .is_some_and(|member| member.peer_urls == *peer_urls),
            MemberChange::Promote {
                id,
                expected: Some(_),
            } => members
                .members
                .get(id)
                .is_some_and(|member| !member.learner),
            MemberChange::Remove {
                id,
                expected: Some(_),
            } => members.removed.contains(id),
            MemberChange::Add { .. }
            | MemberChange::Promote { .. }
            | MemberChange::Remove { .. }
            | MemberChange::Update { .. } => false,
        }
    }

    /// Runs etcd's strict reconfiguration check. Compare-and-set callers skip it because they do
    /// their own checks. Raft rejects a change that would lose the quorum in any case.
    fn check_strict(&self, expected: Option<u64>, change: StrictChange) -> Result<(), Held> {
        if expected.is_some() || !self.config.strict_reconfig_check {
            return Ok(());
        }

        let members = self.store().reader().members();
        let voters: Vec<&Member> = members
            .members
            .values()
            .filter(|member| !member.learner)
            .collect();

        // A member can serve just before it has published its name, which etcd's never do.
        let has_started = |member: &&&Member| {
            let id = MemberId(member.id);
            member.has_started() || id == self.id() || self.connected.contains_key(&id)
        };
        let started = voters.iter().filter(has_started).count();
        let connected = voters
            .iter()
            .filter(|member| self.has_stable_connection(MemberId(member.id)))
            .count();
        let quorum = |voters: usize| voters / 2 + 1;

        // The voters that have started must form a quorum after the change.
        let too_few_started = match change {
            StrictChange::Add { learner: true } => false,
            StrictChange::Add { learner: false } => {
                started < quorum(voters.len() + 1) && !(started == 1 && voters.len() == 1)
            }
            StrictChange::RemoveVoter(id) => {
                let others = voters.iter().filter(|member| member.id != id.0);
                let started = others.filter(has_started).count();
                started < quorum(voters.len() - 1)
            }
            StrictChange::Promote => started + 1 < quorum(voters.len() + 1),
        };
        if too_few_started {
            return Err(Held::Refused(CallRefusal::NotEnoughStarted));
        }

        // An addition or a removal also needs enough stable connections for the new quorum. A new
        // learner raises that quorum here as if it were a voter.
        let unhealthy = match change {
            StrictChange::Add { .. } => voters.len() > 1 && connected < quorum(voters.len() + 1),
            // Removing a disconnected voter cannot break the active quorum. Here even a new
            // connection counts, because the other voters may depend on that member.
            StrictChange::RemoveVoter(id) => {
                (id == self.id() || self.connected.contains_key(&id))
                    && connected.saturating_sub(1) < 1 + (voters.len() - 1) / 2
            }
            StrictChange::Promote => false,
        };
        if unhealthy {
            Err(Held::Refused(CallRefusal::Unhealthy))
        } else {
            Ok(())
        }
    }

    /// Returns whether `id` is this member, or has been connected for `CONNECTION_AGE_MS_MIN`.
    fn has_stable_connection(&self, id: MemberId) -> bool {
        let old_enough = |it: &Connection| it.since_ms + CONNECTION_AGE_MS_MIN <= self.time.ms();
        id == self.id() || self.connected.get(&id).is_some_and(old_enough)
    }
}

pub fn refusal(error: &kv::Error) -> CallRefusal {
    match error {
        kv::Error::MemberIdExists => CallRefusal::MemberIdExists,
        kv::Error::MemberIdRemoved => CallRefusal::MemberIdRemoved,
        kv::Error::PeerUrlExists => CallRefusal::PeerUrlExists,
        kv::Error::MemberNotFound => CallRefusal::MemberNotFound,
        kv::Error::NotLearner => CallRefusal::NotLearner,
        _ => CallRefusal::Invalid,
    }
}

fn held_by_raft(error: ChangeError) -> Held {
    Held::Refused(match error {
        ChangeError::NotLeader(_) => CallRefusal::NotLeader,
        ChangeError::Transferring(_)
        | ChangeError::Pending
        | ChangeError::TermNotCommitted
        | ChangeError::ContactUnknown { .. } => return Held::Later,
        ChangeError::StaleIndex { current } => CallRefusal::ConfigChanged(current.0),
        ChangeError::LearnerBehind { .. } => CallRefusal::LearnerNotReady,
        ChangeError::QuorumAtRisk { .. } | ChangeError::TransferFirst => CallRefusal::Unhealthy,
        ChangeError::Invalid(InvalidChange::UnknownMember(_)) => CallRefusal::MemberNotFound,
        ChangeError::Invalid(InvalidChange::AlreadyVoter(_)) => CallRefusal::NotLearner,
        ChangeError::Invalid(InvalidChange::AlreadyLearner(_)) => CallRefusal::MemberIdExists,
        ChangeError::Invalid(
            InvalidChange::Nothing
            | InvalidChange::NoVoters
            | InvalidChange::NamedTwice(_)
            | InvalidChange::ZeroId,
        ) => CallRefusal::Invalid,
    })
}

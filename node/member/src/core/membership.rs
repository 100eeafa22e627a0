//! Handles calls that change the membership, transfer leadership, or ask whether a member can stop.
//!
//! Any member accepts a call, and the leader executes calls one at a time. The member that accepted
//! the call responds after it has applied the result.
//!
//! With `expected`, a call is an idempotent compare-and-set. A change that is already in effect
//! counts as a success, so the caller can retry after any failure. Without `expected`, the call
//! follows etcd's rules. This module does not depend on HTTP, sockets or files.

use crate::config::{URL_BYTES_MAX, URLS_MAX};
use crate::core::Core;
use crate::core::calls::{Active, LocalCall, LocalState, Origin, Requested, RunningTransfer, Step};
use crate::core::changes::{Held, refusal};
use crate::core::input::AdminCall;
use crate::peer;
use crate::peer::{CallRefusal, MemberChange, MemberRequest, PeerMessage};
use crate::types::{AdminError, MembershipView, Recover, RequestError};
use quorate_kv::Applied;
use quorate_raft::{LogIndex, MemberId};

/// The maximum number of pending calls, both on the receiving member and on the leader.
const CALLS_MAX: usize = 256;
/// How many election timeouts a change waits for an earlier change, or for a new leader to be
/// ready.
const PENDING_ELECTIONS: u64 = 2;

impl Core {
    /// Handles an admin call. This member already belongs to a cluster, so `Bootstrap`, `Join` and
    /// `Recover` succeed only if they ask for its current state.
    pub(super) fn admin(&mut self, call: AdminCall) {
        match call {
            AdminCall::Bootstrap {
                bootstrap, reply, ..
            } => {
                let is_same_member = bootstrap.cluster_uuid == self.config.cluster_uuid
                    && bootstrap.member_id == self.id().0;
                reply.send(self.already_joined(is_same_member));
            }
            AdminCall::Join { join, reply } => {
                let is_same_member =
                    join.cluster_uuid == self.config.cluster_uuid && join.member_id == self.id().0;
                // A `Join` that replaces this member confirms a peer's report that the member was
                // removed.
                self.removed |= join.displaces == Some(self.id().0) && self.is_reported_removed();
                reply.send(self.already_joined(is_same_member));
            }
            AdminCall::Recover { recover, reply } => reply.send(self.already_recovered(recover)),
            AdminCall::Membership { reply } => reply.send(Ok(self.view())),
            other if self.repair.is_some() => {
                other.refuse(&AdminError::Request(RequestError::Repairing));
            }
            other => self.membership_call(other),
        }
    }

    fn already_joined(&self, is_same_member: bool) -> Result<(), AdminError> {
        if is_same_member {
            return Ok(());
        }
        if self.removed {
            // A removed member keeps running briefly. `Join` succeeds when it has exited.
            return Err(RequestError::Removed.into());
        }

        Err(AdminError::AlreadyJoined {
            member_id: self.id().0,
            cluster: uuid::Uuid::from_bytes(self.config.cluster_uuid).to_string(),
        })
    }

    /// Handles `Recover` on a running member, which succeeds only if it is already in that epoch.
    fn already_recovered(&self, recover: Recover) -> Result<(), AdminError> {
        let is_same_cluster = self.config.cluster_uuid == recover.cluster_uuid;
        if is_same_cluster && self.config.epoch == recover.epoch && !self.removed {
            return Ok(());
        }

        Err(AdminError::Invalid(format!(
            "this member is running in epoch {}. To start a later epoch, restart it with --epoch \
             set to that epoch, and send Recover with its cluster UUID. Nothing was changed",
            self.config.epoch
        )))
    }

    /// Dispatches an admin call. A membership change is only validated and stored here, and
    /// `advance_calls` sends it to the leader.
    fn membership_call(&mut self, call: AdminCall) {
        let (request, reply) = match call {
            AdminCall::Change { request, reply } => (request, reply),
            AdminCall::TransferLeader { to, reply } => return self.transfer(to, reply),
            AdminCall::RaiseFeatureLevel { reply } => return self.request_feature_level(reply),
            AdminCall::CanStop { id, reply } => {
                reply.send(self.can_stop(id));
                return;
            }
            // These calls never get here, because the calling function handles them.
            AdminCall::Bootstrap { .. }
            | AdminCall::Join { .. }
            | AdminCall::Recover { .. }
            | AdminCall::Membership { .. } => {
                return;
            }
        };

        if let Err(error) = check_urls(&request.change) {
            reply.send(Err(error));
            return;
        }
        if self.calls.local.len() >= CALLS_MAX {
            reply.send(Err(RequestError::TooManyRequests.into()));
            return;
        }

        self.calls.next += 1;
        let since_ms = self.time.ms();
        let call = LocalCall {
            request,
            reply,
            since_ms,
            state: LocalState::Unsent,
            is_in_doubt: false,
        };
        self.calls.local.insert(self.calls.next, call);
    }

    /// Queues a call that a follower has forwarded.
    pub(super) fn remote_call(&mut self, from: MemberId, call: u64, request: MemberRequest) {
        let origin = Origin::Remote { from, call };

        // The follower has validated the call, but the log's integrity must not rely on that.
        if check_urls(&request.change).is_err() {
            return self.send_outcome(origin, Err(CallRefusal::Invalid));
        }
        if !self.leads() || self.calls.queue.len() >= CALLS_MAX {
            return self.send_outcome(origin, Err(CallRefusal::NotLeader));
        }

        self.calls.queue.push_back(Requested {
            origin,
            request,
            since_ms: self.time.ms(),
        });
    }

    /// Moves every membership call as far as it can go in this turn.
    pub(super) fn advance_calls(&mut self) {
        if self.calls.local.is_empty() && self.calls.queue.is_empty() && self.calls.active.is_none()
        {
            return;
        }

        self.send_local_calls();
        self.advance_active();

        // The leader starts the queued calls in order. Only one change is active at a time (C2).
        while self.calls.active.is_none()
            && self.leads()
            && let Some(requested) = self.calls.queue.pop_front()
        {
            match self.start_change(&requested.request) {
                Ok(Some(step)) => {
                    let Requested {
                        origin, request, ..
                    } = requested;
                    self.calls.active = Some(Active {
                        origin,
                        request,
                        step,
                    });
                }
                // The change is already in effect, which counts as a success.
                Ok(None) => {
                    let index = self.raft.status().membership_index;
                    self.send_outcome(requested.origin, Ok(index));
                }
                Err(Held::Refused(why)) => {
                    self.count_refused(&requested.request, why);
                    self.send_outcome(requested.origin, Err(why));
                }
                // The call keeps its place. The drain has its own time limit, and does not count
                // toward the time that the queued calls may wait.
                Err(Held::Draining) => {
                    self.calls.queue.push_front(requested);
                    for queued in &mut self.calls.queue {
                        queued.since_ms = self.time.ms();
                    }
                    break;
                }
                // The call keeps its place for a while, and is then rejected.
                Err(Held::Later) => {
                    let patience_ms = PENDING_ELECTIONS * self.config.election_ms;
                    if requested.since_ms + patience_ms > self.time.ms() {
                        self.calls.queue.push_front(requested);
                        break;
                    }

                    self.count_refused(&requested.request, CallRefusal::Pending);
                    self.send_outcome(requested.origin, Err(CallRefusal::Pending));
                }
            }
        }

        self.answer_finished_calls();
    }

    /// Passes this node's unsent calls to the leader, which may be this member.
    fn send_local_calls(&mut self) {
        // A caller that has left may have seen since then that nothing has changed.
        let is_abandoned =
            |call: &LocalCall| matches!(call.state, LocalState::Unsent) && !call.reply.is_awaited();
        self.calls.local.retain(|_, call| !is_abandoned(call));

        let leads = self.leads();
        let term = self.raft.term();
        let Some(leader) = self.raft.leader() else {
            return;
        };
        if !leads && (!self.connected.contains_key(&leader) || self.leader.is_rejecting(term)) {
            return;
        }

        let mut messages = Vec::new();
        for (&call, local) in &mut self.calls.local {
            if !matches!(local.state, LocalState::Unsent) {
                continue;
            }

            local.state = LocalState::Sent { leader, term };
            let request = local.request.clone();
            if leads {
                let origin = Origin::Local(call);
                let since_ms = self.time.ms();
                self.calls.queue.push_back(Requested {
                    origin,
                    request,
                    since_ms,
                });
            } else {
                messages.push(PeerMessage::Call { call, request });
            }
        }

        for message in messages {
            self.send(leader, message);
        }
    }

    /// Continues or completes the active call, once its membership entry is applied.
    fn advance_active(&mut self) {
        let Some(active) = &self.calls.active else {
            return;
        };

        // A call that waits for a command is completed by `own_command_applied` instead.
        let status = self.raft.status();
        let is_applied = self.applied().index >= status.membership_index;
        if matches!(active.step, Step::Command(_)) || !status.membership_settled || !is_applied {
            return;
        }

        let Some(active) = self.calls.active.take() else {
            return;
        };
        match active.step {
            // The voter has become a learner, so the second step can remove it (C6).
            Step::Demote => match self.remove_learner(&active.request) {
                Ok(step) => self.calls.active = Some(Active { step, ..active }),
                Err(Held::Later | Held::Draining) => self.calls.active = Some(active),
                Err(Held::Refused(why)) => self.send_outcome(active.origin, Err(why)),
            },
            Step::Finish | Step::Command(_) => {
                let promotes = matches!(active.request.change, MemberChange::Promote { .. });
                self.counts.promoted += u64::from(promotes);
                self.send_outcome(active.origin, Ok(status.membership_index));
            }
        }
    }

    /// Completes the active call if it waits for the command with this counter.
    pub(super) fn own_command_applied(&mut self, counter: u64, applied: &Applied) {
        let is_awaited = matches!(
            &self.calls.active,
            Some(Active { step: Step::Command(own), .. }) if *own == counter
        );
        if is_awaited && let Some(active) = self.calls.active.take() {
            let outcome = match &applied.result {
                Ok(_) => Ok(self.applied().index),
                Err(error) => Err(refusal(error)),
            };
            self.send_outcome(active.origin, outcome);
        }
    }

    /// Counts a rejected call in the metrics, if it is a promotion.
    fn count_refused(&mut self, request: &MemberRequest, why: CallRefusal) {
        if matches!(request.change, MemberChange::Promote { .. }) {
            self.counts.promotes_refused.push(why.name());
        }
    }

    /// Reports the leader's outcome of a call to the member that received the call.
    fn send_outcome(&mut self, origin: Origin, outcome: Result<LogIndex, CallRefusal>) {
        match origin {
            Origin::Local(call) => self.call_answered(call, outcome),
            Origin::Intent => {}
            Origin::Remote { from, call } => {
                self.send(from, PeerMessage::CallReply { call, outcome });
            }
        }
    }

    /// Handles a peer's response to a call, but only if the call was last sent to that peer. A
    /// former leader's response is ignored once the call has been resent to another leader (G16).
    pub(super) fn call_reply(
        &mut self,
        from: MemberId,
        call: u64,
        outcome: Result<LogIndex, CallRefusal>,
    ) {
        let state = self.calls.local.get(&call).map(|local| &local.state);
        if matches!(state, Some(LocalState::Sent { leader, .. }) if *leader == from) {
            self.call_answered(call, outcome);
        }
    }

    /// Handles the leader's outcome of a call that this node has received.
    pub(super) fn call_answered(&mut self, call: u64, outcome: Result<LogIndex, CallRefusal>) {
        let Some(local) = self.calls.local.get_mut(&call) else {
            return;
        };

        match outcome {
            // The caller gets its response when this member has applied `index`.
            Ok(index) => local.state = LocalState::InEffect(index),
            // The call was certainly not executed, so it is resent to the next leader.
            Err(CallRefusal::NotLeader) => {
                if let LocalState::Sent { term, .. } = local.state {
                    self.leader.rejected(term);
                }
                local.state = LocalState::Unsent;
            }
            // What the lost leader has done for this call can itself cause these rejections.
            Err(CallRefusal::ConfigChanged(_) | CallRefusal::Pending) if local.is_in_doubt => {
                self.end_call(call, Err(RequestError::LeaderChanged.into()));
            }
            Err(why) => {
                let expected = expected(&local.request.change);
                self.end_call(call, Err(admin_error(why, expected)));
            }
        }
    }

    /// Responds to this node's calls whose change the applied state shows, and repeats the removals
    /// that were lost with their leader.
    fn answer_finished_calls(&mut self) {
        let applied = self.applied();
        let reader = self.store().reader();
        let own_id_if_removed = self.removed.then(|| self.id().0);

        let mut finished = Vec::new();
        for (&call, local) in &mut self.calls.local {
            let target = removal_target(&local.request.change);
            match (&local.state, target) {
                // A removed member may never apply its own removal, so do not wait for that entry.
                (_, Some(id)) if Some(id) == own_id_if_removed => finished.push(call),
                (LocalState::InEffect(index), _) if *index <= applied.index => finished.push(call),
                (LocalState::Sent { term, .. }, Some(id)) if local.is_in_doubt => {
                    if reader.members().removed.contains(&id) {
                        finished.push(call);
                    } else if applied.term > *term {
                        // No entry of the old leader can follow one of a later term.
                        local.state = LocalState::Unsent;
                    }
                }
                _ => {}
            }
        }

        for call in finished {
            // A removed member may still be in its own list, so the response leaves it out.
            let mut view = self.view();
            let others = view
                .members
                .iter()
                .filter(|member| Some(member.id) != own_id_if_removed);
            view.members = others.cloned().collect();
            self.end_call(call, Ok(view));
        }
    }

    fn end_call(&mut self, call: u64, result: Result<MembershipView, AdminError>) {
        if let Some(local) = self.calls.local.remove(&call) {
            local.reply.send(result);
        }
    }

    /// Handles the loss of leadership. Queued calls are rejected, and the outcome of the active
    /// call is unknown.
    pub(super) fn refuse_calls_of_lost_leadership(&mut self) {
        for requested in std::mem::take(&mut self.calls.queue) {
            self.send_outcome(requested.origin, Err(CallRefusal::NotLeader));
        }

        if let Some(Active {
            step: Step::Command(counter),
            ..
        }) = self.calls.active.take()
        {
            self.proposals
                .answer(counter, Err(RequestError::LeaderChanged));
        }
    }

    /// Handles a change of leader, after which calls sent to the old one have an unknown outcome.
    /// Compare-and-set calls are safe to retry, so they are resent. Other removals wait until the
    /// log shows their outcome, and the remaining calls fail.
    pub(super) fn calls_after_leader_change(&mut self, leader: Option<MemberId>) {
        let term = self.raft.term();
        let mut unknown = Vec::new();

        for (&call, local) in &mut self.calls.local {
            let LocalState::Sent {
                leader: asked,
                term: sent_in,
            } = local.state
            else {
                continue;
            };
            if Some(asked) == leader && sent_in == term {
                continue;
            }

            local.is_in_doubt = true;
            if expected(&local.request.change).is_some() {
                local.state = LocalState::Unsent;
            } else if removal_target(&local.request.change).is_none() {
                unknown.push(call);
            }
        }

        for call in unknown {
            self.end_call(call, Err(RequestError::LeaderChanged.into()));
        }
    }

    /// Fails the calls and the leadership transfer that have waited for `ms_max`.
    pub(super) fn expire_calls(&mut self, ms_max: u64) {
        let now_ms = self.time.ms();

        // A command that has expired or was never proposed must not block later calls. Its caller
        // gets a timeout.
        if let Some(Active {
            step: Step::Command(own),
            ..
        }) = &self.calls.active
            && !self.proposals.contains(*own)
        {
            self.calls.active = None;
        }

        let is_late = |local: &LocalCall| local.since_ms + ms_max <= now_ms;
        let late: Vec<u64> = self
            .calls
            .local
            .iter()
            .filter(|(_, local)| is_late(local))
            .map(|(call, _)| *call)
            .collect();
        for call in late {
            // A call that was sent may still take effect, so it gets a timeout.
            let unsent = matches!(
                self.calls.local.get(&call),
                Some(LocalCall {
                    state: LocalState::Unsent,
                    is_in_doubt: false,
                    ..
                })
            );
            let error = if unsent {
                RequestError::NoLeader
            } else {
                RequestError::Timeout
            };
            self.end_call(call, Err(error.into()));
        }

        let is_late = |transfer: &mut RunningTransfer| transfer.since_ms + ms_max <= now_ms;
        if let Some(transfer) = self.calls.transfer.take_if(is_late) {
            transfer.reply.send(Err(AdminError::TransferTimeout));
        }
    }

    pub(super) fn fail_calls(&mut self, error: &RequestError) {
        let all: Vec<u64> = self.calls.local.keys().copied().collect();
        for call in all {
            self.end_call(call, Err(error.clone().into()));
        }

        if let Some(transfer) = self.calls.transfer.take() {
            transfer.reply.send(Err(error.clone().into()));
        }
    }
}

const fn expected(change: &MemberChange) -> Option<u64> {
    match change {
        MemberChange::Add { expected, .. }
        | MemberChange::Promote { expected, .. }
        | MemberChange::Remove { expected, .. } => *expected,
        MemberChange::Update { .. } => None,
    }
}

const fn removal_target(change: &MemberChange) -> Option<u64> {
    match change {
        MemberChange::Remove { id, .. } => Some(*id),
        _ => None,
    }
}

/// Checks that the peer URLs are valid, and few and short enough that the proposal fits in a
/// message between members.
fn check_urls(change: &MemberChange) -> Result<(), AdminError> {
    let (MemberChange::Add {
        peer_urls: urls, ..
    }
    | MemberChange::Update {
        peer_urls: urls, ..
    }) = change
    else {
        return Ok(());
    };

    if urls.len() > URLS_MAX {
        return Err(AdminError::Invalid(format!(
            "{} peer URLs were given, but the limit is {URLS_MAX}; nothing was changed",
            urls.len()
        )));
    }
    if let Some(url) = urls.iter().find(|url| url.len() > URL_BYTES_MAX) {
        return Err(AdminError::Invalid(format!(
            "a peer URL is {} bytes long, but the limit is {URL_BYTES_MAX}; nothing was changed",
            url.len()
        )));
    }

    let invalid = |url: &str| AdminError::InvalidPeerUrls {
        url: url.to_owned(),
    };
    if urls.is_empty() {
        return Err(invalid(""));
    }
    match urls.iter().find(|url| peer::url::parse(url).is_err()) {
        Some(url) => Err(invalid(url)),
        None => Ok(()),
    }
}

fn admin_error(refusal: CallRefusal, expected: Option<u64>) -> AdminError {
    match refusal {
        CallRefusal::NotLeader => AdminError::NotLeader,
        CallRefusal::ConfigChanged(current) => AdminError::ConfigChanged {
            expected: expected.unwrap_or(0),
            current,
        },
        CallRefusal::Pending => AdminError::ChangePending,
        CallRefusal::MemberNotFound => AdminError::MemberNotFound,
        CallRefusal::MemberIdExists => AdminError::MemberIdExists,
        CallRefusal::MemberIdRemoved => AdminError::MemberIdRemoved,
        CallRefusal::PeerUrlExists => AdminError::PeerUrlExists,
        CallRefusal::NotLearner => AdminError::NotLearner,
        CallRefusal::LearnerNotReady => AdminError::LearnerNotReady,
        CallRefusal::TooManyLearners => AdminError::TooManyLearners,
        CallRefusal::NotEnoughStarted => AdminError::NotEnoughStarted,
        CallRefusal::Unhealthy => AdminError::Unhealthy,
        CallRefusal::Invalid => AdminError::Invalid(
            "invalid membership change: it would leave no voter, exceed the maximum cluster size, \
             or use an invalid or duplicate member ID. Check the member list and correct the \
             request"
                .to_owned(),
        ),
    }
}

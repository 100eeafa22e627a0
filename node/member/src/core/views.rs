//! Read-only views of the member for callers: status, membership and peers.
//!
//! The views show the applied membership, with the index of the entry that introduced it. A caller
//! passes that index back with a change, so a caller that has not seen a later membership cannot
//! change it. This module makes no decisions.

use crate::core::Core;
use crate::types::{MemberStatus, MembershipView, PeerView, Phase, Role};
use quorate_kv::Member;
use quorate_raft::{MemberId, RoleKind, Status};
use std::sync::Arc;
use std::time::Duration;

impl Core {
    pub(super) fn view(&self) -> MembershipView {
        let status = self.raft.status();
        let (index, settled) = self.membership_shown(&status);
        MembershipView {
            index,
            settled,
            term: status.term.0,
            leader: status.leader.map_or(0, |id| id.0),
            commit: status.commit.0,
            members: Arc::clone(&self.members),
            peers: self.peers(&status),
        }
    }

    /// Returns the index of the applied membership, and whether no change is in progress.
    fn membership_shown(&self, status: &Status) -> (u64, bool) {
        let applied = self.store().membership_index();
        let newest = status.membership_index;
        (applied.0, status.membership_settled && applied == newest)
    }

    fn peers(&self, status: &Status) -> Vec<PeerView> {
        let leads = status.role == RoleKind::Leader;
        let tick = Duration::from_millis(self.config.tick_ms);
        let view = |member: &Member| {
            // Only the leader tracks the progress of peers.
            let peer = status.peers.iter().find(|peer| peer.id.0 == member.id);
            PeerView {
                id: member.id,
                matched: peer.map(|peer| peer.matched.0),
                last_contact: peer.and_then(|peer| Some(tick * peer.silent_ticks?)),
                snapshotting: peer.is_some_and(|peer| peer.snapshotting),
                repairing: peer.is_some_and(|peer| peer.repairing),
                connected: self.connected.contains_key(&MemberId(member.id)),
            }
        };

        let me = self.id().0;
        self.members
            .iter()
            .filter(|member| member.id != me || leads)
            .map(view)
            .collect()
    }

    /// Returns whether the latest membership in the log has this member, even if it is not applied.
    pub fn is_in_log(&self, id: MemberId) -> bool {
        self.raft.membership().contains(id)
    }

    pub(super) fn votes(&self) -> bool {
        let membership = self.raft.membership();
        let us = self.raft.id();
        membership.voters.contains(&us) || membership.outgoing.contains(&us)
    }

    /// Returns the cluster ID. A member that joined while no seed responded reads it from the
    /// replicated state.
    fn cluster_id(&self) -> u64 {
        match self.config.cluster_id {
            0 => self.store().reader().members().cluster.id,
            recorded => recorded,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        if self.removed {
            Phase::Removed
        } else if self.leaving {
            Phase::Stopping
        } else if self.repair.is_some() {
            Phase::Repairing
        } else if self.is_cut_off() || self.is_disputed() {
            Phase::Doubted
        } else {
            Phase::Joined
        }
    }

    pub fn status(&self) -> MemberStatus {
        let status = self.raft.status();
        let (membership_index, membership_settled) = self.membership_shown(&status);
        let learner = !self.votes();
        // An empty member list, as in a member that has just joined, does not make it a learner.
        let is_listed_as_standby =
            |me: &Member| me.id == self.id().0 && me.learner && !me.becomes_voter;

        MemberStatus {
            phase: self.phase(),
            serving: self.serving.state(),
            catch_up: self.catch_up(),
            cluster_id: self.cluster_id(),
            cluster_uuid: Some(self.config.cluster_uuid),
            member_id: self.id().0,
            directory_id: self.config.directory_id,
            incarnation: self.config.incarnation,
            epoch: self.config.epoch,
            term: status.term.0,
            leader: status.leader.map_or(0, |id| id.0),
            role: match status.role {
                RoleKind::Leader => Role::Leader,
                RoleKind::Candidate | RoleKind::PreCandidate => Role::Candidate,
                RoleKind::Follower if learner => Role::Learner,
                RoleKind::Follower => Role::Follower,
            },
            is_standby: learner && !self.was_voter && self.members.iter().any(is_listed_as_standby),
            commit: status.commit.0,
            applied: self.applied().index.0,
            durable: status.durable.0,
            last: status.last.index.0,
            last_term: status.last.term.0,
            membership_index,
            membership_settled,
            members: Arc::clone(&self.members),
            peers: self.peers(&status),
            versions: self.versions(),
            resources: self.resources.published.clone(),
        }
    }
}

//! The admin service, which the operator calls on one node to make it a member, keep it one, and
//! read or change the membership.
//!
//! Calls are served in every phase, even when the node is overloaded. Changes are idempotent: a
//! change that is rejected because it has already happened counts as a success. This module makes
//! no membership decisions.

use super::call::{Call, Service};
use quorate_member::peer::MemberChange;
use quorate_member::{
    AdminError, Bootstrap, Join, MembershipView, Phase, Recover, RequestError, Serving,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The log index of the entry that set this membership. The next change passes it as
    /// `expected`.
    pub config_index: u64,
    /// Whether an earlier call had already made this change.
    pub already: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberHealth {
    /// Whether the member is in contact, and is neither repairing nor receiving a snapshot.
    pub healthy: bool,
    /// The last log index that is known to be durable on the member, or 0 if unknown.
    pub matched: u64,
    /// The time since the last message from the member, in ms, or `None` if unknown.
    pub last_contact_ms: Option<u64>,
    /// The last index that the member has applied. It is known only for this node.
    pub applied: u64,
    /// The size of the member's revision log, in bytes. It is known only for this node.
    pub db_size_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StopVerdict {
    pub allowed: bool,
    pub reason: String,
    /// The number of healthy voters that would remain if the member stopped.
    pub healthy_without: usize,
    pub quorum: usize,
    pub config_index: u64,
}

impl Call<'_> {
    /// Bootstraps a cluster with this node as its only member, and deletes any restored data first.
    /// Returns `true` if the node was already that member.
    pub async fn bootstrap(self, bootstrap: Bootstrap) -> Result<bool, AdminError> {
        let service = &self.client.service;
        let already = service.is_member(bootstrap.cluster_uuid, bootstrap.member_id);

        // During a switch, the first member is seeded from etcd, in the background.
        if let Some(switcher) = service.switcher()
            && service.member().phase == Phase::Unjoined
        {
            switcher.request_seed(bootstrap);
            return Ok(false);
        }

        service.discard_restore().await?;
        service.handle.bootstrap(bootstrap).await?;
        Ok(already)
    }

    /// Joins a cluster that has added this node. Returns `true` if the node had already joined.
    pub async fn join(self, join: Join) -> Result<bool, AdminError> {
        let service = &self.client.service;
        let already = service.is_member(join.cluster_uuid, join.member_id);
        service.discard_restore().await?;
        service.handle.join(join).await?;
        Ok(already)
    }

    /// Recovers from quorum loss: starts a new cluster epoch with this node as the only member.
    /// Returns `true` if that epoch had already started.
    pub async fn recover(self, recover: Recover) -> Result<bool, AdminError> {
        let service = &self.client.service;
        let already = service.member().epoch == recover.epoch;
        service.handle.recover(recover).await?;
        Ok(already)
    }

    /// Returns the membership. If `linearizable`, it includes every change that was acknowledged
    /// before the call.
    pub async fn membership(self, linearizable: bool) -> Result<MembershipView, AdminError> {
        self.client.service.handle.membership(linearizable).await
    }

    /// Adds a learner if the membership is still the `expected` one.
    pub async fn add_learner(
        self,
        id: u64,
        peer_urls: Vec<String>,
        expected: u64,
    ) -> Result<Changed, AdminError> {
        let add = MemberChange::Add {
            id,
            peer_urls: peer_urls.clone(),
            learner: true,
            expected: Some(expected),
        };
        let is_in_effect = |view: &MembershipView| {
            let member = view.member(id);
            member.is_some_and(|member| same_urls(&member.peer_urls, &peer_urls))
        };
        self.change_idempotently(add, is_in_effect).await
    }

    /// Makes a learner a voter if the membership is still the `expected` one.
    pub async fn promote_learner(self, id: u64, expected: u64) -> Result<Changed, AdminError> {
        let expected = Some(expected);
        let is_in_effect =
            |view: &MembershipView| view.member(id).is_some_and(|member| !member.learner);
        let promote = MemberChange::Promote { id, expected };
        self.change_idempotently(promote, is_in_effect).await
    }

    /// Removes a member permanently if the membership is still the `expected` one.
    pub async fn remove_member(self, id: u64, expected: u64) -> Result<Changed, AdminError> {
        let expected = Some(expected);
        let remove = MemberChange::Remove { id, expected };
        self.change_idempotently(remove, |view| view.member(id).is_none())
            .await
    }

    /// Transfers leadership to `to`, or to the best voter. Returns the new leader's ID.
    pub async fn transfer_leader(self, to: Option<u64>) -> Result<u64, AdminError> {
        self.client.service.handle.transfer_leader(to).await
    }

    /// Checks whether a member can stop without a loss of quorum.
    pub async fn can_stop(self, id: u64) -> Result<StopVerdict, AdminError> {
        let service = &self.client.service;
        let verdict = service.handle.can_stop(id).await?;

        // These counts are informational. They ignore lag and stalled disks, so they can disagree
        // with the verdict.
        let view = service.handle.membership(false).await?;
        let voters = || view.members.iter().filter(|member| !member.learner);
        let others = voters().filter(|member| member.id != id);
        let healthy = others.filter(|member| service.health_of(&view, member.id).healthy);
        Ok(StopVerdict {
            allowed: verdict.allowed,
            reason: verdict.reason,
            healthy_without: healthy.count(),
            quorum: voters().count() / 2 + 1,
            config_index: view.index,
        })
    }

    /// Changes the membership. A rejection counts as success if the change `is_in_effect`,
    /// because a caller that lost the response retries with an outdated `expected` index.
    async fn change_idempotently(
        self,
        change: MemberChange,
        is_in_effect: impl Fn(&MembershipView) -> bool,
    ) -> Result<Changed, AdminError> {
        let changed = |view: MembershipView, already| Changed {
            config_index: view.index,
            already,
        };
        let error = match self.change(change).await {
            Ok(view) => return Ok(changed(view, false)),
            Err(error) => error,
        };

        // A repeated change fails with one of these errors. The membership is read linearizably,
        // because this member may not have applied the earlier call yet.
        let may_be_done = matches!(
            error,
            AdminError::ConfigChanged { .. }
                | AdminError::MemberIdExists
                | AdminError::PeerUrlExists
                | AdminError::MemberNotFound
                | AdminError::NotLearner
        );
        if may_be_done
            && let Ok(view) = self.membership(true).await
            && is_in_effect(&view)
        {
            return Ok(changed(view, true));
        }
        Err(error)
    }
}

impl Service {
    pub(super) fn is_member(&self, cluster_uuid: [u8; 16], member_id: u64) -> bool {
        let member = self.member();
        member.cluster_uuid == Some(cluster_uuid) && member.member_id == member_id
    }

    /// Describes the damage to this member's stored data. It is empty if none is known.
    pub fn damage_report(&self) -> String {
        self.handle
            .damage()
            .map(|damage| damage.report.clone())
            .unwrap_or_default()
    }

    /// Returns a readable reason why this member is not serving normally. It is empty if the member
    /// is healthy, or if the node is not a member.
    pub fn trouble(&self) -> String {
        let member = self.member();
        match member.phase {
            Phase::Stopping => "stopping".to_owned(),
            Phase::Repairing => RequestError::Repairing.to_string(),
            Phase::Doubted | Phase::Stale | Phase::Fenced => self.phase_reason(&member).to_string(),
            Phase::Unjoined | Phase::Joined | Phase::Removed => String::new(),
        }
    }

    /// Returns a member's health as far as this node knows it. A follower only knows whether its
    /// peers are connected. The leader also knows their progress.
    pub fn health_of(&self, view: &MembershipView, id: u64) -> MemberHealth {
        let own = self.member();
        if id == own.member_id {
            let stored = self.standing().stored;
            return MemberHealth {
                healthy: own.serving == Serving::Serving,
                matched: own.durable,
                last_contact_ms: Some(0),
                applied: own.applied,
                db_size_bytes: stored.map_or(0, |stored| stored.size_bytes),
            };
        }

        let Some(peer) = view.peers.iter().find(|peer| peer.id == id) else {
            return MemberHealth::default();
        };

        // If neither the last contact nor the progress is known, only the connection counts.
        let last_contact_ms = peer
            .last_contact
            .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let in_contact = last_contact_ms
            .map_or(peer.matched.is_none() && peer.connected, |age_ms| {
                age_ms <= self.config.contact_ms_max
            });

        MemberHealth {
            healthy: in_contact && !peer.snapshotting && !peer.repairing,
            matched: peer.matched.unwrap_or(0),
            last_contact_ms,
            ..MemberHealth::default()
        }
    }
}

fn same_urls(left: &[String], right: &[String]) -> bool {
    left.len() == right.len() && left.iter().all(|url| right.contains(url))
}

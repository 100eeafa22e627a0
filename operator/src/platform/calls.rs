//! Applies the steps that are calls to members, and chooses the member to call. All platforms share
//! this code.
//!
//! Assumes an observation from this pass.
//!
//! Must not know: processes, pods.

use std::collections::BTreeMap;

use quorate_api::admin::v1 as pb;
use quorate_api::admin::v1::change_response::Outcome;
use quorate_api::admin::v1::transfer_leader_response::Outcome as Transfer;

use crate::ids::{MemberId, Slot};
use crate::observed::{AuthView, MembershipView, NodeView, Observed, RestoreSource, Seen};
use crate::plan::{RestoreMode, Step};
use crate::record::{BootstrapState, Record};

use super::auth::Declaration;
use super::members::{
    Addresses, CHANGE_TIMEOUT, Client, Error, MEMBERSHIP_TIMEOUT, Members, leader_slot, settle,
};
use super::restore::Source;

/// Returns the pod ordinals of the members to query for the membership. The last known leader comes
/// first, because it can respond without contacting another member.
pub(super) fn who_can_say(
    record: &Record,
    nodes: &BTreeMap<Slot, Seen<NodeView>>,
    leader: Option<Slot>,
) -> Result<Vec<Slot>, &'static str> {
    let begins = record
        .bootstrap
        .as_ref()
        .is_some_and(|bootstrap| bootstrap.state == BootstrapState::Pending);
    if begins {
        return Err("the cluster has not been bootstrapped yet");
    }
    let joined = |slot: &&Slot| {
        let node = nodes.get(slot).and_then(Seen::known);
        node.is_some_and(|node| node.state.is_joined())
    };
    let mut members: Vec<Slot> = nodes.keys().filter(joined).copied().collect();
    members.sort_by_key(|slot| Some(*slot) != leader);
    Ok(members)
}

/// Returns the pod ordinal to send membership changes to: the leader's, or else any member's.
pub(super) fn through(membership: &Seen<MembershipView>) -> Result<Slot, Error> {
    let view = membership.known();
    view.and_then(|view| {
        leader_slot(view).or_else(|| view.members.values().find_map(|member| member.slot))
    })
    .ok_or_else(|| Error::Conflict("no member is available to receive the change".to_owned()))
}

impl<A: Addresses> Members<A> {
    /// Makes the admin RPC for a step. `name` maps a pod ordinal to the name of its node.
    pub async fn call(
        &mut self,
        observed: &Observed,
        step: &Step,
        name: impl Fn(Slot) -> String,
    ) -> Result<(), Error> {
        let leader = through(&observed.membership);
        match step {
            Step::Restore { slot, token, mode } => self.send_restore(*slot, token, *mode).await,
            Step::Bootstrap {
                slot,
                cluster_uuid,
                member,
                restored,
            } => {
                let request = pb::BootstrapRequest {
                    cluster_uuid: cluster_uuid.to_string(),
                    member_id: member.0,
                    peer_urls: vec![self.addresses.peer_url(*slot)],
                    name: name(*slot),
                };
                self.bootstrap(*slot, request, restored.clone()).await
            }
            Step::Recover {
                slot,
                cluster_uuid,
                epoch,
                is_copy,
            } => {
                let request = pb::RecoverRequest {
                    cluster_uuid: cluster_uuid.to_string(),
                    epoch: *epoch,
                    quarantine: true,
                    is_copy: *is_copy,
                };
                let call = async |mut client: Client| client.recover(request).await;
                self.ask(*slot, CHANGE_TIMEOUT, call).await.map(drop)
            }
            Step::Join {
                slot,
                cluster_uuid,
                member,
                seeds,
                displaces,
            } => {
                let seeds = seeds.iter().map(|seed| self.addresses.peer_url(*seed));
                let request = pb::JoinRequest {
                    cluster_uuid: cluster_uuid.to_string(),
                    member_id: member.0,
                    seeds: seeds.collect(),
                    displaces: displaces.map_or(0, |member| member.0),
                };
                let call = async |mut client: Client| client.join(request).await;
                self.ask(*slot, CHANGE_TIMEOUT, call).await.map(drop)
            }
            Step::AdmitClients { slot } => {
                let request = pb::AdmitClientsRequest {};
                let call = async |mut client: Client| client.admit_clients(request).await;
                self.ask(*slot, CHANGE_TIMEOUT, call).await.map(drop)
            }
            Step::DeclareAuth { changes: _ } => {
                let declared = self.declare_auth(&observed.membership, false);
                declared.await.map(drop)
            }
            Step::TrustAuthorities { trusted } => self.trust(leader?, trusted).await,
            Step::FinishSwitch(wanted) => self.finish_switch(leader?, wanted).await,
            Step::ForgetEtcd => self.forget_etcd(leader?).await,
            change => self.change(leader?, change, name).await,
        }
    }

    async fn trust(&mut self, through: Slot, trusted: &[String]) -> Result<(), Error> {
        let trusted = trusted.to_vec();
        let request = pb::TrustAuthoritiesRequest { trusted };
        let call = async |mut client: Client| client.trust_authorities(request).await;
        self.ask(through, CHANGE_TIMEOUT, call).await.map(drop)
    }

    async fn bootstrap(
        &mut self,
        slot: Slot,
        request: pb::BootstrapRequest,
        restored: Option<String>,
    ) -> Result<(), Error> {
        let call = async |mut client: Client| match restored {
            None => client.bootstrap(request).await,
            Some(position) => {
                let request = pb::BootstrapRestoredRequest {
                    bootstrap: Some(request),
                    position,
                    quarantine: true,
                };
                client.bootstrap_restored(request).await
            }
        };
        self.ask(slot, CHANGE_TIMEOUT, call).await.map(drop)
    }

    /// Stores the request for [`Step::Restore`], and returns its digest or error for the planner.
    pub fn prepare_restore(&mut self, source: Result<Source, String>) -> RestoreSource {
        self.restore = source.clone().ok();
        source.map_or_else(RestoreSource::SecretMissing, |source| {
            RestoreSource::Digest(Seen::Known(source.digest))
        })
    }

    async fn send_restore(
        &mut self,
        slot: Slot,
        token: &str,
        mode: RestoreMode,
    ) -> Result<(), Error> {
        let Some(request) = self.restore.as_ref().map(|it| it.request(token, mode)) else {
            return Err(Error::Conflict("no restore is requested".to_owned()));
        };
        let call = async |mut client: Client| client.restore(request).await;
        self.ask(slot, CHANGE_TIMEOUT, call).await.map(drop)
    }

    /// Asks a member to compare its users and roles with the declaration. If the declaration could
    /// not be built, returns the reason instead.
    pub async fn compare_auth(
        &mut self,
        membership: &Seen<MembershipView>,
        declaration: Result<Declaration, String>,
    ) -> AuthView {
        self.declaration = declaration.clone().ok();
        if let Err(why) = declaration {
            return AuthView::PasswordMissing(why);
        }
        AuthView::Differences(match self.declare_auth(membership, true).await {
            Ok(changes) => Seen::Known(changes),
            Err(error) => Seen::Unknown(error.to_string()),
        })
    }

    async fn declare_auth(
        &mut self,
        membership: &Seen<MembershipView>,
        dry_run: bool,
    ) -> Result<Vec<String>, Error> {
        let Some(Declaration(request)) = self.declaration.clone() else {
            return Err(Error::Conflict("no users are declared".to_owned()));
        };
        let request = pb::DeclareAuthRequest { dry_run, ..request };
        let limit = match dry_run {
            true => MEMBERSHIP_TIMEOUT,
            false => CHANGE_TIMEOUT,
        };
        let call = async |mut client: Client| client.declare_auth(request).await;
        Ok(self.ask(through(membership)?, limit, call).await?.changes)
    }

    /// Sends a membership change or a leader transfer to the member with the pod ordinal `through`.
    async fn change(
        &mut self,
        through: Slot,
        step: &Step,
        name: impl Fn(Slot) -> String,
    ) -> Result<(), Error> {
        let answer = match step {
            Step::MemberAdd {
                slot,
                member,
                expected,
            } => {
                let request = pb::MemberAddRequest {
                    member_id: member.0,
                    peer_urls: vec![self.addresses.peer_url(*slot)],
                    name: name(*slot),
                    expected: *expected,
                };
                let call = async |mut client: Client| client.member_add(request).await;
                self.ask(through, CHANGE_TIMEOUT, call).await?
            }
            Step::Promote { member, expected } => {
                let request = pb::MemberPromoteRequest {
                    member_id: member.0,
                    expected: *expected,
                };
                let call = async |mut client: Client| client.member_promote(request).await;
                self.ask(through, CHANGE_TIMEOUT, call).await?
            }
            Step::MemberRemove { member, expected } => {
                let request = pb::MemberRemoveRequest {
                    member_id: member.0,
                    expected: *expected,
                };
                let call = async |mut client: Client| client.member_remove(request).await;
                let answer = self.ask(through, CHANGE_TIMEOUT, call).await?;
                if let Some(Outcome::Refused(refused)) = &answer.outcome
                    && refused.reason() == pb::Refusal::NotFound
                {
                    return Ok(());
                }
                answer
            }
            Step::TransferLeader { from: _, to } => {
                let request = pb::TransferLeaderRequest { to: to.0 };
                let call = async |mut client: Client| client.transfer_leader(request).await;
                let answer = self.ask(through, CHANGE_TIMEOUT, call).await?;
                return match answer.outcome {
                    Some(Transfer::Refused(refused)) => Err(Error::Refused(refused.message)),
                    Some(Transfer::Leader(_)) | None => Ok(()),
                };
            }
            other => {
                let text = format!("step {} is not a member call", other.name());
                return Err(Error::Refused(text));
            }
        };
        settle(through, answer)
    }

    /// Checks, right before a member is stopped, that the cluster keeps its quorum without it. A
    /// pod without a member needs no check. If there is no response, the stop is not allowed.
    pub async fn ask_to_stop(
        &mut self,
        observed: &Observed,
        member: Option<MemberId>,
    ) -> Result<(), Error> {
        let Some(member) = member else {
            return Ok(());
        };
        let member_id = member.0;
        let request = pb::CanStopRequest { member_id };
        let call = async |mut client: Client| client.can_stop(request).await;
        let answer = self
            .ask(through(&observed.membership)?, MEMBERSHIP_TIMEOUT, call)
            .await?;
        match answer.can_stop {
            true => Ok(()),
            false => Err(Error::Refused(answer.message)),
        }
    }
}

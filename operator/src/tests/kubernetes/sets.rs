//! The test environment alongside the API server and its controllers: a kubelet, and model nodes
//! that serve the admin service over the network.
//!
//! Each node has its own loopback address and rejects what a real node rejects. Protocol invariants
//! are asserted wherever they could be violated.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_api::admin::v1 as pb;
use quorate_api::admin::v1::admin_server::{Admin, AdminServer};
use quorate_api::admin::v1::change_response::Outcome;
use quorate_api::backup::v1::State as BackupState;
use quorate_api::keyspace::v1 as keyspace_pb;
use serde_json::{Value, json};
use tonic::{Request, Response, Status};

use super::api::{Api, CLUSTER, Store, collection, create_cluster};
use super::wire::{self, Files};
use crate::sim::controllers::{self, settings_of, slot_of};

/// The number of pod ordinals for which a model node listens.
const SLOTS: u8 = 6;
/// By how much the member of a copy raises the revision.
pub const LEAP: i64 = 1_000_000;

/// A fault to inject into one member call, such as a membership change, a bootstrap, a join, a
/// leader transfer or the check before a stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFault {
    /// The member is unreachable, or the operator crashes before the call. It has no effect.
    Unreachable,
    /// The call times out and has no effect.
    Slow,
    /// The call takes effect, but the response is lost or the operator crashes.
    AnswerLost,
}

pub const CALL_FAULTS: [CallFault; 3] = [
    CallFault::Unreachable,
    CallFault::Slow,
    CallFault::AnswerLost,
];

/// The file system on the volume of a PVC.
#[derive(Clone, Default)]
struct Directory {
    id: String,
    joined: Option<(String, u64)>,
    /// The epoch of the member's data, or 0 before it has joined.
    epoch: u64,
    /// Whether the member is quarantined, and if so, whether it must raise the revision.
    quarantine: Option<bool>,
}

/// The shared state of the model members.
#[derive(Default)]
pub struct Group {
    pub uuid: String,
    pub config_index: u64,
    pub term: u64,
    pub leader: u64,
    /// By member ID: the member's pod ordinal, and whether it is a voter.
    pub members: BTreeMap<u64, (u8, bool)>,
    /// By member ID: the peer URL that the operator has given it.
    pub urls: BTreeMap<u64, String>,
    removed: BTreeSet<u64>,
    directories: BTreeMap<String, Directory>,
    /// By ordinal: the name of the running pod, and the UID of its PVC.
    running: BTreeMap<u8, (String, String)>,
    /// By pod ordinal: the node's `--epoch` argument.
    told: BTreeMap<u8, u64>,
    /// The cluster's epoch, which each recovery raises.
    pub epoch: u64,
    /// The number of quorum recoveries so far.
    pub recoveries: u32,
    bootstraps: u32,
    /// The ordinals of nodes that are running, but fail identity calls as if they were busy.
    pub mute: BTreeSet<u8>,
    /// The ordinals of nodes that never respond to identity calls.
    pub deaf: BTreeSet<u8>,
    /// The ordinals of nodes that are partitioned from their peers.
    pub parted: BTreeSet<u8>,
    /// The ordinals of pods that cannot be scheduled.
    pub unscheduled: BTreeSet<u8>,
    /// The number of pods that fit on the nodes, if that is limited.
    pub places: Option<usize>,
    /// The UIDs of pods whose node has lost power. They never finish terminating.
    pub powerless: Vec<Value>,
    /// Whether membership responses list the members in reverse order.
    pub reversed: bool,
    /// The number of kubelet rounds for which a deleted pod keeps running.
    pub linger: u32,
    /// By pod UID: the simulated kubelet iterations until a terminating pod exits.
    leaving: BTreeMap<String, u32>,
    /// The number of calls so far that a fault could be injected into.
    pub calls: usize,
    /// The index of the call that fails, and its fault.
    pub call_fault: Option<(usize, CallFault)>,
    /// The number of promotions that were requested before the node had joined.
    pub hasty: u32,
    homes: BTreeMap<u64, String>,
    /// By pod ordinal and port: the certificate files that the node has loaded.
    pub files: BTreeMap<u8, BTreeMap<String, Files>>,
    /// By pod ordinal: the node's report of its free capacity.
    pub room: BTreeMap<u8, pb::Room>,
    /// By pod ordinal: the memory limit of the pod, or 0.
    memory_limits: BTreeMap<u8, u64>,
    /// The memory limit that the data needs. If it is 0, the nodes report no memory.
    pub memory_needed: u64,
    /// Whether the nodes report only exhausted memory, as version 0.2.0 does.
    pub hides_memory: bool,
    /// The UIDs of pods that are unready because of a sidecar.
    pub failing_sidecars: Vec<Value>,
    /// By pod ordinal: the settings file that the node has loaded.
    pub settings: BTreeMap<u8, String>,
    /// The ordinals of pods whose kubelet does not update mounted files.
    pub stale: BTreeSet<u8>,
    /// By pod ordinal: how far the node's clock is ahead, in seconds.
    pub ahead_s: BTreeMap<u8, i64>,
    /// The users and roles that were last declared.
    pub auth: Option<pb::DeclareAuthRequest>,
    /// The keyspaces, by name.
    pub keyspaces: BTreeMap<String, keyspace_pb::Keyspace>,
    /// What every member reports about the archive.
    pub backup: Option<BackupState>,
    /// The last revision in the archive, or `None` if it is empty.
    pub archive_end: Option<i64>,
    /// The warning that a finished restore reports.
    pub archive_warning: &'static str,
    /// The last restore request, and the UID of the pod that remembers it.
    pub restore: Option<(String, pb::RestoreRequest)>,
    /// The restored revision that the cluster started with.
    pub created_with: Option<i64>,
    /// The store's revision, or 0 if the members report none.
    pub revision: i64,
    /// The ordinal of a fenced node that has not read its log yet.
    pub reading_log: Option<u8>,
    /// The recorded CAs, or `None` for members that cannot record any.
    pub authorities: Option<pb::Authorities>,
    /// By ordinal: the UID of the running pod.
    pod_uids: BTreeMap<u8, String>,
}

impl Group {
    fn of(&self, slot: u8) -> Option<&Directory> {
        self.directories.get(&self.running.get(&slot)?.1)
    }

    fn room_of(&self, slot: u8) -> Option<pb::Room> {
        let limit = self.memory_limits.get(&slot).copied();
        let Some(limit) = limit.filter(|_| self.memory_needed > 0) else {
            return self.room.get(&slot).copied();
        };
        let smallest = self.memory_limits.values().copied().min();
        Some(pb::Room {
            memory_limit: limit,
            memory_limit_at_start: limit,
            memory_needed: self.memory_needed * u64::from(!self.hides_memory),
            exhausted_memory: smallest.filter(|it| *it < self.memory_needed).unwrap_or(0),
            ..pb::Room::default()
        })
    }

    fn alive(&self, id: u64) -> bool {
        let Some((slot, _)) = self.members.get(&id) else {
            return false;
        };
        let joined = self
            .of(*slot)
            .and_then(|directory| directory.joined.clone());
        joined.is_some_and(|(uuid, member)| uuid == self.uuid && member == id)
            && !self.fenced(*slot)
            && !self.parted.contains(slot)
            && self
                .of(*slot)
                .is_some_and(|directory| directory.epoch == self.epoch)
    }

    /// Returns whether a node's data is from an earlier epoch than the node was started with.
    fn fenced(&self, slot: u8) -> bool {
        let told = self.told.get(&slot).copied().unwrap_or(0);
        let data = self.of(slot).filter(|directory| directory.joined.is_some());
        data.is_some_and(|directory| directory.epoch < told)
    }

    pub fn voters(&self) -> Vec<u64> {
        let voters = self.members.iter().filter(|(_, (_, voter))| *voter);
        voters.map(|(id, _)| *id).collect()
    }

    pub fn has_quorum(&self) -> bool {
        let voters = self.voters();
        let alive = voters.iter().filter(|id| self.alive(**id)).count();
        !voters.is_empty() && alive > voters.len() / 2
    }

    /// Returns whether a quorum of voters remains if the member with this ordinal loses its data.
    pub fn can_lose(&self, slot: u8) -> bool {
        let voters = self.voters();
        let holds = |id: &&u64| self.members[*id].0 != slot && self.alive(**id);
        voters.iter().filter(holds).count() > voters.len() / 2
    }

    fn elect(&mut self) {
        let leads = self.alive(self.leader) && self.voters().contains(&self.leader);
        if !leads && self.has_quorum() {
            let next = self.voters().into_iter().find(|id| self.alive(*id));
            self.leader = next.unwrap_or(0);
            self.term += 1;
        }
    }

    /// Returns a node's restore progress. A model node downloads the archive instantly.
    fn restore_progress(&self, slot: u8) -> Option<pb::RestoreProgress> {
        let (pod, request) = self.restore.as_ref()?;
        let remembers = self.pod_uids.get(&slot) == Some(pod) && self.of(slot)?.joined.is_none();
        let (state, message) = match self.archive_end {
            Some(_) if request.follow => (pb::RestoreState::Following, ""),
            Some(_) => (pb::RestoreState::Ready, self.archive_warning),
            None if request.allow_empty => (pb::RestoreState::Empty, ""),
            None => (pb::RestoreState::Failed, "there is no backup"),
        };
        let revision = self.archive_end.unwrap_or(0);
        remembers.then(|| pb::RestoreProgress {
            token: request.token.clone(),
            state: state.into(),
            message: message.to_owned(),
            position: format!("at-{revision}"),
            revision,
            unix_ms: 1_500,
            ..pb::RestoreProgress::default()
        })
    }

    /// Returns whether the member with this ordinal runs, and would answer a client.
    pub fn admits_clients(&self, slot: u8) -> bool {
        let directory = self.of(slot).filter(|_| !self.fenced(slot));
        directory.is_some_and(|it| it.joined.is_some() && it.quarantine.is_none())
    }

    /// Gives the PVC with the UID `to` the content of the one with the UID `from`.
    pub fn copy_directory(&mut self, from: &str, to: &str) {
        if let Some(directory) = self.directories.get(from).cloned() {
            self.directories.insert(to.to_owned(), directory);
        }
    }

    fn set_quarantine(&mut self, slot: u8, quarantine: Option<bool>) -> Option<bool> {
        let directory = self.directories.get_mut(&self.running[&slot].1)?;
        std::mem::replace(&mut directory.quarantine, quarantine)
    }

    /// Lets all terminating pods exit the next time the simulated kubelet runs.
    pub fn end_lingering(&mut self) {
        self.linger = 0;
        self.leaving.values_mut().for_each(|left| *left = 0);
    }

    /// Counts down a deleted pod's termination delay, and returns whether it keeps running.
    fn stays(&mut self, pod: &Value) -> bool {
        let uid = pod["metadata"]["uid"].to_string();
        let left = self.leaving.entry(uid).or_insert(self.linger);
        let stays = *left > 0;
        *left = left.saturating_sub(1);
        stays
    }

    fn expect_keyspace(&self, name: &str, generation: u64) -> Result<(), Status> {
        match self.keyspaces.get(name).map_or(0, |it| it.generation) == generation {
            true => Ok(()),
            false => Err(Status::aborted("the keyspace has changed")),
        }
    }

    fn change(&mut self, expected: u64) -> Result<(), Outcome> {
        if expected != self.config_index {
            let config_index = self.config_index;
            return Err(Outcome::ConfigChanged(pb::ConfigChanged { config_index }));
        }
        self.config_index += 2;
        Ok(())
    }
}

fn changed(config_index: u64, already: bool) -> Outcome {
    Outcome::Changed(pb::Changed {
        config_index,
        already,
    })
}

fn refused(reason: pb::Refusal) -> Outcome {
    Outcome::Refused(pb::Refused {
        reason: reason.into(),
        message: format!("{reason:?}"),
    })
}

struct Node {
    slot: u8,
    group: Arc<Mutex<Group>>,
}

impl Node {
    /// Locks the members' shared state, or fails if this node is not running.
    fn group(&self) -> Result<MutexGuard<'_, Group>, Status> {
        let group = self
            .group
            .lock()
            .expect("no test panics while it holds the group");
        match group.running.contains_key(&self.slot) {
            true => Ok(group),
            false => Err(Status::unavailable("nothing runs here")),
        }
    }

    /// Locks the members' shared state, or fails unless this node is a member and has a quorum.
    fn quorum(&self) -> Result<MutexGuard<'_, Group>, Status> {
        let mut group = self.group()?;
        group.elect();
        let joined = group
            .of(self.slot)
            .and_then(|directory| directory.joined.clone());
        let member = joined.is_some_and(|(_, id)| group.alive(id));
        match member && group.has_quorum() {
            true => Ok(group),
            false => Err(Status::unavailable("no quorum")),
        }
    }

    fn settle(&self, act: impl FnOnce(&mut Group) -> Outcome) -> Answer<pb::ChangeResponse> {
        self.faulty(|| {
            let outcome = Some(act(&mut *self.quorum()?));
            Ok(Response::new(pb::ChangeResponse { outcome }))
        })
    }

    /// Counts the call and runs it, with the fault that is scheduled for its index, if any.
    fn faulty<T>(&self, act: impl FnOnce() -> Answer<T>) -> Answer<T> {
        let fault = {
            let mut group = self
                .group
                .lock()
                .expect("no test panics while it holds the group");
            let number = group.calls;
            group.calls += 1;
            group.call_fault.filter(|(at, _)| *at == number)
        };
        match fault.map(|(_, fault)| fault) {
            None => act(),
            Some(CallFault::Unreachable) => Err(Status::unavailable("connection refused")),
            Some(CallFault::Slow) => Err(Status::deadline_exceeded("no answer in time")),
            Some(CallFault::AnswerLost) => {
                act()?;
                Err(Status::unavailable("the connection was lost"))
            }
        }
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Admin for Node {
    async fn identity(&self, _: Request<pb::IdentityRequest>) -> Answer<pb::IdentityResponse> {
        let deaf = self.group()?.deaf.contains(&self.slot);
        if deaf {
            return std::future::pending().await;
        }
        let group = self.group()?;
        if group.mute.contains(&self.slot) {
            return Err(Status::unavailable("busy"));
        }
        let directory = group.of(self.slot).cloned().unwrap_or_default();
        let joined = directory.joined.clone();
        let removed = joined
            .as_ref()
            .is_some_and(|(_, id)| group.removed.contains(id));
        let state = match (&joined, removed) {
            (None, _) => pb::State::Unjoined,
            (Some(_), true) => pb::State::Removed,
            (Some(_), false) if group.fenced(self.slot) => pb::State::Fenced,
            (Some(_), false) => pb::State::Joined,
        };
        let last = match state {
            pb::State::Fenced if group.reading_log == Some(self.slot) => 0,
            pb::State::Joined | pb::State::Fenced => 100 + u64::from(self.slot),
            _ => 0,
        };
        let (cluster_uuid, member_id) = joined.unwrap_or_default();
        Ok(Response::new(pb::IdentityResponse {
            state: state.into(),
            cluster_uuid,
            member_id,
            directory_id: directory.id,
            epoch: directory.epoch,
            quarantined: directory.quarantine.is_some(),
            last_log_term: 3,
            last_log_index: last,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            name: group.running[&self.slot].0.clone(),
            certificates: group
                .files
                .get(&self.slot)
                .map(wire::report)
                .unwrap_or_default(),
            config_hash: group
                .settings
                .get(&self.slot)
                .map(|text| quorate_api::settings::digest(text.as_bytes()))
                .unwrap_or_default(),
            room: group.room_of(self.slot),
            backup: group.backup.clone().map(|state| BackupState {
                uploads: group.leader == member_id,
                ..state
            }),
            restore: group.restore_progress(self.slot),
            ..pb::IdentityResponse::default()
        }))
    }

    async fn membership(
        &self,
        request: Request<pb::MembershipRequest>,
    ) -> Answer<pb::MembershipResponse> {
        let group = match request.get_ref().local {
            true => self.group()?,
            false => self.quorum()?,
        };
        let is_secure = group.files.values().any(|ports| !ports.is_empty());
        let url = |id: &u64, slot: u8| {
            let given = group.urls.get(id).cloned();
            given.unwrap_or_else(|| peer_url(slot, is_secure))
        };
        let member = |(id, (slot, voter)): (&u64, &(u8, bool))| pb::Member {
            id: *id,
            peer_urls: vec![url(id, *slot)],
            role: match voter {
                true => pb::Role::Voter.into(),
                false => pb::Role::Learner.into(),
            },
            matched: 100,
            last_contact_ms: group.alive(*id).then_some(10),
            ..pb::Member::default()
        };
        let mut members: Vec<_> = group.members.iter().map(member).collect();
        if group.reversed {
            members.reverse();
        }
        Ok(Response::new(pb::MembershipResponse {
            cluster_uuid: group.uuid.clone(),
            cluster_id: 77,
            config_index: group.config_index,
            settled: true,
            epoch: group.epoch,
            term: group.term,
            leader: group.leader,
            members,
            commit: 100,
            revision: group.revision,
            authorities: group.authorities.clone(),
            ..pb::MembershipResponse::default()
        }))
    }

    async fn bootstrap(
        &self,
        request: Request<pb::BootstrapRequest>,
    ) -> Answer<pb::BootstrapResponse> {
        self.faulty(|| {
            let request = request.into_inner();
            let mut group = self.group()?;
            let claim = group.running[&self.slot].1.clone();
            let wanted = Some((request.cluster_uuid.clone(), request.member_id));
            let directory = group.directories.entry(claim.clone()).or_default();
            if directory.joined.is_some() && directory.joined != wanted {
                return Err(Status::failed_precondition("the directory is not empty"));
            }
            if directory.joined.is_none() {
                directory.joined = wanted;
                directory.epoch = 1;
                group.epoch = 1;
                group.bootstraps += 1;
                assert_eq!(group.bootstraps, 1, "a second bootstrap");
                group.uuid = request.cluster_uuid;
                group.leader = request.member_id;
                group.term = 1;
                group.config_index = 1;
                let slot = self.slot;
                group.members.insert(request.member_id, (slot, true));
                group.homes.insert(request.member_id, claim);
                let url = request.peer_urls[0].clone();
                group.urls.insert(request.member_id, url);
            }
            Ok(Response::new(pb::BootstrapResponse::default()))
        })
    }

    async fn restore(&self, request: Request<pb::RestoreRequest>) -> Answer<pb::RestoreResponse> {
        self.faulty(|| {
            let mut group = self.group()?;
            assert_eq!(group.bootstraps, 0, "a restore over an existing cluster");
            group.restore = Some((group.pod_uids[&self.slot].clone(), request.into_inner()));
            Ok(Response::new(pb::RestoreResponse {}))
        })
    }

    async fn bootstrap_restored(
        &self,
        request: Request<pb::BootstrapRestoredRequest>,
    ) -> Answer<pb::BootstrapResponse> {
        let request = request.into_inner();
        let progress = self.group()?.restore_progress(self.slot);
        let is_ready = |restore: &pb::RestoreProgress| restore.state() == pb::RestoreState::Ready;
        let Some(progress) = progress.filter(|it| is_ready(it) && it.position == request.position)
        else {
            return Err(Status::failed_precondition("the directory has other data"));
        };
        let bootstrap = Request::new(request.bootstrap.expect("a bootstrap request"));
        let answer = self.bootstrap(bootstrap).await;
        let mut group = self.group()?;
        group.created_with = (group.bootstraps > 0).then_some(progress.revision);
        group.set_quarantine(self.slot, request.quarantine.then_some(false));
        answer
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> Answer<pb::JoinResponse> {
        self.faulty(|| {
            let request = request.into_inner();
            let mut group = self.group()?;
            let claim = group.running[&self.slot].1.clone();
            let wanted = (request.cluster_uuid, request.member_id);
            let old = group
                .of(self.slot)
                .and_then(|directory| directory.joined.clone());
            let displaced = old.as_ref().is_some_and(|(_, id)| *id == request.displaces);
            if old.is_some() && old.as_ref() != Some(&wanted) && !displaced {
                return Err(Status::failed_precondition("the directory is not empty"));
            }
            let home = group.homes.entry(wanted.1).or_insert(claim.clone()).clone();
            assert_eq!(home, claim, "member {} on a second directory", wanted.1);
            let epoch = group.epoch;
            if let Some(directory) = group.directories.get_mut(&claim) {
                directory.joined = Some(wanted);
                directory.quarantine = None;
                directory.epoch = epoch;
            }
            Ok(Response::new(pb::JoinResponse::default()))
        })
    }

    async fn recover(&self, request: Request<pb::RecoverRequest>) -> Answer<pb::RecoverResponse> {
        self.faulty(|| {
            let request = request.into_inner();
            let epoch = request.epoch;
            let mut group = self.group()?;
            let directory = group.of(self.slot).cloned().unwrap_or_default();
            if directory.epoch == epoch {
                return Ok(Response::new(pb::RecoverResponse { already: true }));
            }
            let told = group.told.get(&self.slot) == Some(&epoch);
            let Some((_, survivor)) = directory.joined.filter(|_| told && directory.epoch < epoch)
            else {
                return Err(Status::failed_precondition("this node is not fenced"));
            };
            let others = group.told.iter().filter(|(slot, _)| **slot != self.slot);
            for (slot, told) in others {
                assert!(
                    *told >= epoch,
                    "H59: slot {slot} may still serve the old epoch"
                );
            }
            let voter = group
                .members
                .get(&survivor)
                .is_some_and(|(_, voter)| *voter);
            assert!(voter, "member {survivor}, no voter, is to survive");
            let claim = group.running[&self.slot].1.clone();
            if let Some(directory) = group.directories.get_mut(&claim) {
                directory.epoch = epoch;
            }
            group.set_quarantine(self.slot, request.quarantine.then_some(request.is_copy));
            let old = std::mem::take(&mut group.members);
            let others = old.into_keys().filter(|id| *id != survivor);
            group.removed.extend(others);
            group.members.insert(survivor, (self.slot, true));
            group.epoch = epoch;
            group.leader = survivor;
            group.recoveries += 1;
            group.config_index += 1;
            group.term += 1;
            Ok(Response::new(pb::RecoverResponse { already: false }))
        })
    }

    async fn admit_clients(
        &self,
        _: Request<pb::AdmitClientsRequest>,
    ) -> Answer<pb::AdmitClientsResponse> {
        self.faulty(|| {
            let mut group = self.quorum()?;
            if group.set_quarantine(self.slot, None) == Some(true) {
                group.revision += LEAP;
            }
            Ok(Response::new(pb::AdmitClientsResponse {}))
        })
    }

    async fn trust_authorities(
        &self,
        request: Request<pb::TrustAuthoritiesRequest>,
    ) -> Answer<pb::TrustAuthoritiesResponse> {
        let mut group = self.quorum()?;
        let recorded = group.authorities.as_mut().expect("the feature level");
        let before = std::mem::replace(&mut recorded.trusted, request.into_inner().trusted);
        recorded.dropped.extend(before);
        recorded.dropped.retain(|it| !recorded.trusted.contains(it));
        Ok(Response::new(pb::TrustAuthoritiesResponse {}))
    }

    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Answer<pb::ChangeResponse> {
        let request = request.into_inner();
        self.settle(|group| {
            let id = request.member_id;
            let is_admitted = group.admits_clients(self.slot);
            assert!(is_admitted, "a member is added during the quarantine");
            if group.members.contains_key(&id) {
                return changed(group.config_index, true);
            }
            if group.removed.contains(&id) {
                return refused(pb::Refusal::IdRemoved);
            }
            if group.members.values().any(|(_, voter)| !voter) {
                return refused(pb::Refusal::TooManyLearners);
            }
            if let Err(outcome) = group.change(request.expected) {
                return outcome;
            }
            let slot = slot_of_url(&request.peer_urls[0]);
            let taken = group.members.values().any(|(other, _)| *other == slot);
            assert!(!taken, "two members in slot {slot}");
            group.members.insert(id, (slot, false));
            group.urls.insert(id, request.peer_urls[0].clone());
            changed(group.config_index, false)
        })
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Answer<pb::ChangeResponse> {
        let request = request.into_inner();
        self.settle(
            |group| match group.members.get(&request.member_id).copied() {
                None => refused(pb::Refusal::NotFound),
                Some((_, true)) => changed(group.config_index, true),
                Some(_) if !group.alive(request.member_id) => {
                    group.hasty += 1;
                    refused(pb::Refusal::NotReady)
                }
                Some((slot, false)) => match group.change(request.expected) {
                    Err(outcome) => outcome,
                    Ok(()) => {
                        group.members.insert(request.member_id, (slot, true));
                        changed(group.config_index, false)
                    }
                },
            },
        )
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Answer<pb::ChangeResponse> {
        let request = request.into_inner();
        self.settle(|group| {
            let id = request.member_id;
            if !group.members.contains_key(&id) {
                return refused(pb::Refusal::NotFound);
            }
            if let Err(outcome) = group.change(request.expected) {
                return outcome;
            }
            group.members.remove(&id);
            group.removed.insert(id);
            group.elect();
            assert!(group.has_quorum(), "the removal of {id} cost the quorum");
            changed(group.config_index, false)
        })
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Answer<pb::TransferLeaderResponse> {
        self.faulty(|| {
            let mut group = self.quorum()?;
            group.leader = request.into_inner().to;
            group.term += 1;
            let outcome = pb::transfer_leader_response::Outcome::Leader(group.leader);
            let outcome = Some(outcome);
            Ok(Response::new(pb::TransferLeaderResponse { outcome }))
        })
    }

    async fn can_stop(&self, request: Request<pb::CanStopRequest>) -> Answer<pb::CanStopResponse> {
        self.faulty(|| {
            let group = self.quorum()?;
            let id = request.into_inner().member_id;
            let voters = group.voters();
            let others = voters
                .iter()
                .filter(|other| **other != id && group.alive(**other));
            let can_stop = others.count() > voters.len() / 2;
            Ok(Response::new(pb::CanStopResponse {
                can_stop,
                ..pb::CanStopResponse::default()
            }))
        })
    }

    async fn brief(&self, _: Request<pb::BriefRequest>) -> Answer<pb::BriefResponse> {
        Ok(Response::new(pb::BriefResponse {}))
    }

    async fn list_keyspaces(
        &self,
        request: Request<keyspace_pb::ListRequest>,
    ) -> Answer<keyspace_pb::ListResponse> {
        let mut keyspaces = Vec::from_iter(self.quorum()?.keyspaces.values().cloned());
        keyspaces.retain(|it| ["", &it.name].contains(&&*request.get_ref().name));
        Ok(Response::new(keyspace_pb::ListResponse {
            keyspaces,
            ..Default::default()
        }))
    }

    async fn set_keyspace(
        &self,
        request: Request<keyspace_pb::SetRequest>,
    ) -> Answer<keyspace_pb::SetResponse> {
        self.faulty(|| {
            let mut group = self.quorum()?;
            let request = request.into_inner();
            group.expect_keyspace(&request.name, request.generation)?;
            let stored = group.keyspaces.entry(request.name.clone()).or_default();
            let generation = request.generation + 1;
            stored.name = request.name;
            stored.generation = generation;
            stored.settings = request.settings;
            match request.routes {
                Some(it) if it.commit => (stored.routes, stored.next_routes) = (it.routes, None),
                Some(it) => stored.next_routes = it.routes,
                None => {}
            }
            Ok(Response::new(keyspace_pb::SetResponse { generation }))
        })
    }

    async fn remove_keyspace(
        &self,
        request: Request<keyspace_pb::RemoveRequest>,
    ) -> Answer<keyspace_pb::RemoveResponse> {
        self.faulty(|| {
            let mut group = self.quorum()?;
            let request = request.into_inner();
            group.expect_keyspace(&request.name, request.generation)?;
            group.keyspaces.remove(&request.name);
            Ok(Response::new(keyspace_pb::RemoveResponse {}))
        })
    }

    async fn export_keyspace(
        &self,
        _: Request<keyspace_pb::ExportRequest>,
    ) -> Answer<keyspace_pb::ExportResponse> {
        Err(Status::failed_precondition("these tests have one cluster"))
    }

    async fn move_keyspace(
        &self,
        _: Request<keyspace_pb::MoveRequest>,
    ) -> Answer<keyspace_pb::MoveResponse> {
        Err(Status::failed_precondition("these tests have one cluster"))
    }

    async fn declare_auth(
        &self,
        request: Request<pb::DeclareAuthRequest>,
    ) -> Answer<pb::DeclareAuthResponse> {
        let mut group = self.quorum()?;
        let mut request = request.into_inner();
        let dry_run = std::mem::take(&mut request.dry_run);
        let differs = group.auth.as_ref() != Some(&request);
        if !dry_run {
            group.auth = Some(request);
        }
        let changes = Vec::from_iter(differs.then(|| "change something".to_owned()));
        Ok(Response::new(pb::DeclareAuthResponse { changes }))
    }
}

fn peer_url(slot: u8, secure: bool) -> String {
    let scheme = if secure { "https" } else { "http" };
    format!("{scheme}://{CLUSTER}-{slot}.{CLUSTER}-peers.data.svc:2380")
}

fn slot_of_url(url: &str) -> u8 {
    let (_, host) = url.split_once("://").expect("a URL");
    let rest = host.strip_prefix("orders-").expect("a peer URL");
    rest.split_once('.')
        .expect("a host")
        .0
        .parse()
        .expect("a slot")
}

/// The test environment of an operator: an API server and the model nodes.
pub struct Around {
    pub api: Api,
    pub group: Arc<Mutex<Group>>,
    network: (u8, u8),
    servers: Vec<tokio::task::JoinHandle<()>>,
}

impl Drop for Around {
    fn drop(&mut self) {
        self.servers.iter().for_each(tokio::task::JoinHandle::abort);
    }
}

/// A counter that gives each test environment in this process its own loopback subnet.
static NETWORKS: AtomicU8 = AtomicU8::new(0);

impl Around {
    pub async fn new() -> Around {
        let mut second = u8::try_from(std::process::id() % 200).expect("small") + 20;
        let group = Arc::new(Mutex::new(Group::default()));
        loop {
            let third = NETWORKS.fetch_add(1, Ordering::Relaxed);
            let mut servers = Vec::new();
            for slot in 0..SLOTS {
                let address = (Ipv4Addr::new(127, second, third, slot + 1), 2381);
                let Ok(listener) = tokio::net::TcpListener::bind(address).await else {
                    break;
                };
                let group = group.clone();
                let (ready, accepted) = tokio::sync::mpsc::channel(16);
                let accepting = wire::accept(listener, slot, group.clone(), ready);
                let service = AdminServer::new(Node { slot, group });
                servers.push(tokio::spawn(async move {
                    let incoming = tokio_stream::wrappers::ReceiverStream::new(accepted);
                    let server = tonic::transport::Server::builder().add_service(service);
                    let serving = server.serve_with_incoming(incoming);
                    let (served, ()) = tokio::join!(serving, accepting);
                    served.expect("served");
                }));
            }
            if servers.len() == usize::from(SLOTS) {
                let around = Around {
                    api: Api::default(),
                    group,
                    network: (second, third),
                    servers,
                };
                // Start the simulated clock 10,000 s early, so it never passes the real time.
                let now = k8s_openapi::jiff::Timestamp::now().as_second();
                around.api.store().clock = now - 10_000;
                return around;
            }
            // Another process uses this subnet.
            servers.iter().for_each(tokio::task::JoinHandle::abort);
            second = second.wrapping_add(1).max(2);
        }
    }

    /// Resets the model members, so that a new cluster can be created.
    pub fn forget_group(&self) {
        *self.group() = Group::default();
    }

    pub fn group(&self) -> MutexGuard<'_, Group> {
        self.group
            .lock()
            .expect("no test panics while it holds the group")
    }

    /// Runs one round of the Kubernetes controllers and the kubelet.
    pub fn settle(&self) {
        let mut store = self.api.store();
        store.clock += 1;
        controllers::run(&mut store);
        self.kubelet(&mut store);
        let mut group = self.group();
        group.elect();
        let count = store
            .all("statefulsets")
            .get(CLUSTER)
            .map(|set| set["spec"]["replicas"].clone());
        let deleting = store.all("kvclusters").get(CLUSTER).is_none_or(|cluster| {
            !cluster["metadata"]["deletionTimestamp"].is_null()
                || cluster["status"]["operation"]["type"] == "Hibernate"
                || !cluster["status"]["copies"].is_null()
        });
        let top = group
            .members
            .values()
            .map(|(slot, _)| u64::from(*slot) + 1)
            .max();
        if let (Some(count), Some(top), false) = (count, top, deleting) {
            let count = count.as_u64().unwrap_or(0);
            assert!(
                count >= top || store.edited,
                "{count} slots for members up to {top}"
            );
        }
    }

    /// Stops or schedules a pod, and returns whether it is on a node afterward.
    fn place(group: &mut Group, store: &mut Store, name: &str, pod: &mut Value) -> bool {
        let slot = slot_of(name);
        if !pod["metadata"]["deletionTimestamp"].is_null() {
            if !group.stays(pod) {
                store
                    .objects
                    .remove(&format!("{}/{name}", collection("pods")));
                return false;
            }
            // By the operator's clock, a pod on a working node stops in time.
            pod["metadata"]["deletionTimestamp"] = json!("2999-01-01T00:00:00Z");
        }
        // Like every other timestamp of this API server, this one lies in the operator's past.
        if let Some(at) = pod.pointer_mut("/metadata/annotations/quorate.dev~1withdrawn-at") {
            *at = json!(store.time());
        }
        if group.unscheduled.contains(&slot) && pod["status"]["podIP"].is_null() {
            return false;
        }
        if pod["status"]["podIP"].is_null() && !has_place(store, group.places) {
            pod["status"] = json!({"phase": "Pending", "conditions": [
                    {"type": "PodScheduled", "status": "False", "message": "Insufficient cpu"}]});
            store.put(&format!("{}/{name}", collection("pods")), pod.clone());
            return false;
        }
        true
    }

    fn kubelet(&self, store: &mut Store) {
        let mut group = self.group();
        let mut running = BTreeMap::new();
        let mut told = BTreeMap::new();
        let claims = store.all("persistentvolumeclaims");
        for (name, mut pod) in store.all("pods") {
            let slot = slot_of(&name);
            if group.powerless.contains(&pod["metadata"]["uid"]) {
                continue;
            }
            if !Self::place(&mut group, store, &name, &mut pod) {
                continue;
            }
            let claim = claims.get(&format!("data-{name}"));
            let bound = !pod["status"]["podIP"].is_null();
            let usable =
                claim.filter(|claim| bound || claim["metadata"]["deletionTimestamp"].is_null());
            let Some(claim) = usable else { continue };
            let Some(files) = mounted(store, &pod) else {
                // A missing Secret keeps the pod from starting.
                continue;
            };
            let Some(settings) = settings_of(store, &pod) else {
                // A missing ConfigMap keeps the pod from starting.
                continue;
            };
            let began = !group.running.contains_key(&slot);
            if began && has_recreated_account(store) {
                continue;
            }
            // Updated files arrive with a delay, and at a different time in each pod.
            let due = store.clock % 3 == i64::from(slot % 3) && !group.stale.contains(&slot);
            if !bound || began || due {
                group.files.insert(slot, files);
                group.settings.insert(slot, settings);
            }
            let uid = claim["metadata"]["uid"]
                .as_str()
                .unwrap_or_default()
                .to_owned();
            running.insert(slot, (name.clone(), uid.clone()));
            told.insert(slot, epoch_of(&pod));
            let limit = &pod["spec"]["containers"][0]["resources"]["limits"]["memory"];
            group.memory_limits.insert(slot, super::api::bytes(limit));
            group
                .pod_uids
                .insert(slot, pod["metadata"]["uid"].to_string());
            let fresh = Directory {
                id: format!("directory-of-{uid}"),
                ..Directory::default()
            };
            group.directories.entry(uid).or_insert(fresh);
            if !bound {
                pod["status"] = self.running_status(slot, &store.time());
            }
            store.put(&format!("{}/{name}", collection("pods")), pod);
        }
        group.files.retain(|slot, _| running.contains_key(slot));
        group.settings.retain(|slot, _| running.contains_key(slot));
        wire::check(&group.files, &group.ahead_s);
        group.running = running;
        group.told = told;
        group.elect();
        Self::report_ready(&group, store);
    }

    fn running_status(&self, slot: u8, since: &str) -> Value {
        let (second, third) = self.network;
        json!({
            "phase": "Running",
            "podIP": Ipv4Addr::new(127, second, third, slot + 1).to_string(),
            "conditions": [{"type": "PodScheduled", "status": "True", "lastTransitionTime": since}],
            "containerStatuses": [{"name": "quorate", "image": "i", "imageID": "i",
                "ready": true, "restartCount": 0, "state": {"running": {}}}],
        })
    }

    /// The kubelet's readiness probe: a voter that can read linearizably.
    fn report_ready(group: &Group, store: &mut Store) {
        for (name, mut pod) in store.all("pods") {
            let slot = slot_of(&name);
            let joined = group
                .of(slot)
                .and_then(|directory| directory.joined.clone());
            let serves = joined.is_some_and(|(_, id)| {
                let voter = group.members.get(&id).is_some_and(|(_, voter)| *voter);
                group.has_quorum() && voter && group.alive(id) && group.admits_clients(slot)
            });
            let serves = serves && !group.failing_sidecars.contains(&pod["metadata"]["uid"]);
            let at = store.time();
            let conditions = pod["status"]["conditions"].as_array_mut();
            let Some(conditions) = conditions else {
                continue;
            };
            let was = conditions
                .iter()
                .any(|condition| condition["type"] == "Ready");
            if serves != was {
                conditions.retain(|condition| condition["type"] != "Ready");
                if serves {
                    conditions.push(json!({"type": "Ready", "status": "True",
                        "lastTransitionTime": at}));
                }
                store.put(&format!("{}/{name}", collection("pods")), pod);
            }
        }
    }
}

/// Returns whether the scheduler can place one more pod.
fn has_place(store: &Store, places: Option<usize>) -> bool {
    places.is_none_or(|places| {
        let pods = store.all("pods").into_values();
        pods.filter(|pod| !pod["status"]["podIP"].is_null()).count() < places
    })
}

/// Returns whether the settings name another UID than the ServiceAccount has.
fn has_recreated_account(store: &Store) -> bool {
    let settings = store.object("configmaps", &format!("{CLUSTER}-settings"));
    let named = settings.and_then(|map| map["data"]["account"].as_str());
    let named = named.map(|text| Vec::from_iter(text.split(' ')));
    named.is_some_and(|words| {
        let name = words[0];
        let uid = words[1];
        let account = store.object("serviceaccounts", name);
        account.is_none_or(|account| account["metadata"]["uid"] != uid)
    })
}

pub fn now_s() -> i64 {
    k8s_openapi::jiff::Timestamp::now().as_second()
}

/// Returns a pod's certificate files by port, or `None` if a volume cannot be mounted.
fn mounted(store: &Store, pod: &Value) -> Option<BTreeMap<String, Files>> {
    let read = |name: &Value| -> Option<Files> {
        let secrets = store.all("secrets");
        let data = secrets.get(name.as_str()?)?["data"].as_object()?.clone();
        let decode = |(key, value): (String, Value)| {
            let bytes: k8s_openapi::ByteString = serde_json::from_value(value).expect("base64");
            (key, bytes.0)
        };
        Some(data.into_iter().map(decode).collect())
    };
    let mut ports = BTreeMap::new();
    for volume in pod["spec"]["volumes"].as_array().into_iter().flatten() {
        let name = volume["name"].as_str().unwrap_or_default();
        let Some(port) = name.strip_prefix("tls-") else {
            continue;
        };
        let files = match &volume["projected"]["sources"] {
            Value::Array(sources) => {
                let mut files = Files::new();
                for source in sources {
                    let from = read(&source["secret"]["name"])?;
                    for item in source["secret"]["items"].as_array().expect("items") {
                        let key = item["key"].as_str().expect("a key");
                        files.insert(key.to_owned(), from.get(key)?.clone());
                    }
                }
                files
            }
            _ => read(&volume["secret"]["secretName"])?,
        };
        ports.insert(port.to_owned(), files);
    }
    Some(ports)
}

/// Returns the value of the pod's `--epoch` argument, or 0 if it has none.
fn epoch_of(pod: &Value) -> u64 {
    let args = pod["spec"]["containers"][0]["args"].as_array();
    let said = args
        .into_iter()
        .flatten()
        .filter_map(|arg| arg.as_str()?.strip_prefix("--epoch="));
    said.into_iter()
        .next_back()
        .map_or(0, |epoch| epoch.parse().expect("a number"))
}

/// A `KvCluster` as a user applies it, with the defaults the API server fills in.
pub fn apply_cluster(around: &Around, replicas: u32) {
    let disabled = json!({"peer": {"mode": "Disabled"}, "client": {"mode": "Disabled"}});
    apply_cluster_with(around, replicas, &disabled);
}

/// Like `apply_cluster`, but with this TLS spec.
pub fn apply_cluster_with(around: &Around, replicas: u32, tls: &Value) {
    let spec = json!({
        "replicas": replicas,
        "tls": tls,
        "update": {"minReadySeconds": 0},
    });
    create_cluster(&mut around.api.store(), &spec);
}

/// Changes the object as a user does.
pub fn edit(around: &Around, change: &Value) {
    around.api.store().edit("kvclusters", CLUSTER, change);
}

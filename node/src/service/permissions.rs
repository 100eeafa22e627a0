//! Authorization. A caller's permissions are checked here, before anything is read or proposed.

use super::call::{ApiVersion, Call, Client};
use super::errors::{self, Status};
use super::keyspace::Scope;
use super::load::Meter;
use super::overload::Admitted;
use quorate_kv::keyspace::Keyspace;
use quorate_kv::{
    Access, DeleteRange, Identity, Interval, LeaseId, Put, RangeRequest, Reader, Revision, Txn,
};
use quorate_member::Phase;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServedBy {
    /// Every node serves the call, even one that has not joined a cluster.
    Nodes,
    Members,
    Voters,
}

/// Every kind of call, with the arguments that its authorization depends on. No call bypasses this.
#[derive(Clone, Copy)]
pub(super) enum Request<'a> {
    Range(&'a RangeRequest),
    Put(&'a Put),
    DeleteRange(&'a DeleteRange),
    Txn(&'a Txn),
    Compact,
    Watch(&'a Interval),
    Changes(&'a Interval),
    RevisionAt,
    /// Lists one level of the key tree. The result contains only keys that the caller may read.
    Children,
    /// The web console's other listings, which also contain only what the caller may read.
    Browse,
    SlowRequests,
    BackupStatus,
    Grant,
    Revoke(LeaseId),
    KeepAlive(LeaseId),
    TimeToLive {
        id: LeaseId,
        with_keys: bool,
    },
    Leases,
    MemberList,
    MemberChange,
    Status,
    /// The member's state and the caller's permissions, for the console.
    Overview,
    Alarms,
    /// Changing alarms, defragmenting, hashing, downgrades, moving the leader, backups.
    Maintenance,
    Snapshot,
    Authenticate,
    /// The `AuthStatus` call. It needs no token, but a token that is sent must be valid.
    AuthStatus {
        has_token: bool,
    },
    User(&'a str),
    Role(&'a str),
    /// Listing users or roles.
    AuthListing,
    /// Changing users and roles, switching auth on and off.
    AuthManagement,
    Routes,
    KeyspaceListing,
    KeyspaceManagement,
}

/// An admitted request. Dropping it frees its admission slot.
pub(super) struct Entered<'a> {
    _admitted: Admitted<'a>,
    pub(super) scope: Scope,
    _meter: Option<Meter<'a>>,
}

impl<'a> Request<'a> {
    fn access(self) -> Access<'a> {
        match self {
            Self::Authenticate | Self::AuthStatus { has_token: false } => Access::Anybody,
            Self::Range(range) => Access::Read(&range.interval),
            Self::Watch(interval) | Self::Changes(interval) => Access::Read(interval),
            Self::Put(put) => Access::Put(put),
            Self::DeleteRange(delete) => Access::Delete(delete),
            Self::Txn(txn) => Access::Txn(txn),
            Self::Revoke(id) | Self::KeepAlive(id) => Access::WriteLease(id),
            Self::TimeToLive { id, with_keys } if with_keys => Access::ReadLease(id),
            Self::Leases => Access::ReadAllLeases,
            Self::User(name) => Access::User(name),
            Self::Role(name) => Access::Role(name),
            Self::TimeToLive { .. }
            | Self::AuthStatus { has_token: true }
            | Self::Grant
            | Self::RevisionAt
            | Self::Children
            | Self::Browse
            | Self::MemberList
            | Self::Routes
            | Self::Status
            | Self::Overview
            | Self::Alarms => Access::AnyUser,
            Self::Compact
            | Self::MemberChange
            | Self::Maintenance
            | Self::Snapshot
            | Self::SlowRequests
            | Self::BackupStatus
            | Self::AuthListing
            | Self::AuthManagement
            | Self::KeyspaceListing
            | Self::KeyspaceManagement => Access::Root,
        }
    }

    /// Whether a client of a keyspace may make this call.
    fn is_served_in_keyspace(self) -> bool {
        match self {
            Self::Range(_)
            | Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Txn(_)
            | Self::Compact
            | Self::Watch(_)
            | Self::Changes(_)
            | Self::RevisionAt
            | Self::Children
            | Self::Grant
            | Self::Revoke(_)
            | Self::KeepAlive(_)
            | Self::TimeToLive { .. }
            | Self::Leases
            | Self::MemberList
            | Self::Routes
            | Self::Status
            | Self::Alarms
            | Self::Authenticate
            | Self::AuthStatus { .. } => true,
            Self::Browse
            | Self::Overview
            | Self::SlowRequests
            | Self::BackupStatus
            | Self::MemberChange
            | Self::Maintenance
            | Self::Snapshot
            | Self::User(_)
            | Self::Role(_)
            | Self::AuthListing
            | Self::AuthManagement
            | Self::KeyspaceListing
            | Self::KeyspaceManagement => false,
        }
    }

    pub(super) fn may_change_something(self) -> bool {
        match self {
            Self::Txn(txn) => !txn.is_read_only(),
            Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Compact
            | Self::Grant
            | Self::Revoke(_)
            | Self::KeepAlive(_)
            | Self::MemberChange
            | Self::Maintenance
            | Self::Snapshot
            | Self::AuthManagement
            | Self::KeyspaceManagement => true,
            Self::Range(_)
            | Self::Watch(_)
            | Self::Changes(_)
            | Self::RevisionAt
            | Self::Children
            | Self::Overview
            | Self::KeyspaceListing
            | Self::Browse
            | Self::SlowRequests
            | Self::BackupStatus
            | Self::TimeToLive { .. }
            | Self::Leases
            | Self::MemberList
            | Self::Routes
            | Self::Status
            | Self::Alarms
            | Self::Authenticate
            | Self::AuthStatus { .. }
            | Self::User(_)
            | Self::Role(_)
            | Self::AuthListing => false,
        }
    }

    /// Returns whether this is a plain request of the KV service.
    pub(super) fn is_kv(self) -> bool {
        matches!(
            self,
            Self::Range(_) | Self::Put(_) | Self::DeleteRange(_) | Self::Txn(_)
        )
    }

    pub(super) fn served_by(self) -> ServedBy {
        match self {
            Self::Status | Self::Overview => ServedBy::Nodes,
            Self::Snapshot => ServedBy::Members,
            Self::Range(range) if range.serializable => ServedBy::Members,
            _ => ServedBy::Voters,
        }
    }
}

/// Returns whether no key was ever written and auth was never enabled. Rejecting requests then
/// locks out no existing client.
fn is_new(reader: &Reader) -> bool {
    reader.revision() == Revision(1) && {
        let status = reader.auth().status;
        !status.enabled && status.since == 0
    }
}

impl Client {
    /// Authorizes a request whose keys have their keyspace prefix. Returns the caller's keyspace.
    pub(super) fn authorize(
        &self,
        reader: &Reader,
        request: Request<'_>,
    ) -> Result<Option<Arc<Keyspace>>, Status> {
        self.check(reader, request, request.access())
    }

    /// Checks a request as it arrives. The keys of a keyspace's client have no prefix yet, so they
    /// are checked later, when they are read or applied.
    fn authorize_arrival(
        &self,
        reader: &Reader,
        request: Request<'_>,
    ) -> Result<Option<Arc<Keyspace>>, Status> {
        let access = request.access();
        let is_confined = reader.keyspace_of(self.credentials.as_ref()).is_some();
        if !is_confined || matches!(access, Access::Anybody) {
            return self.check(reader, request, access);
        }

        // The client may have been removed from its keyspace since `is_confined` was computed.
        let keyspace = self.check(reader, request, Access::AnyUser)?;
        keyspace.map(Some).ok_or(errors::PERMISSION_DENIED)
    }

    /// Checks that the caller has `access`, and that its keyspace, if any, allows this kind of
    /// request. Returns that keyspace.
    fn check(
        &self,
        reader: &Reader,
        request: Request<'_>,
        access: Access<'_>,
    ) -> Result<Option<Arc<Keyspace>>, Status> {
        if self.caller.identity == Identity::Node {
            return Ok(None);
        }

        if self.service.settings.awaits_auth()
            && is_new(reader)
            && request.served_by() != ServedBy::Nodes
        {
            return Err(errors::AWAITS_AUTH);
        }

        match reader.authorize(self.credentials.as_ref(), access) {
            Ok(Some(_)) if !request.is_served_in_keyspace() => Err(errors::PERMISSION_DENIED),
            Ok(keyspace) => Ok(keyspace),
            Err(_) if self.has_bad_token => Err(errors::INVALID_TOKEN),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the state as the caller may see it, if that state allows the request.
    pub(super) fn reader(&self, request: Request<'_>) -> Result<Arc<Reader>, Status> {
        let reader = self.service.reader()?;
        Ok(match self.authorize(&reader, request)? {
            Some(keyspace) => Arc::new(reader.confined_to(keyspace)),
            None => reader,
        })
    }

    /// Like `reader`, but linearizable: the state includes every write acknowledged before this
    /// call.
    pub(super) async fn fresh_reader(&self, request: Request<'_>) -> Result<Arc<Reader>, Status> {
        self.service.handle.read_barrier().await?;
        self.reader(request)
    }

    /// Authorizes a request. This member may lag, so it catches up and checks again before
    /// rejecting.
    pub(super) async fn permit(&self, request: Request<'_>) -> Result<Scope, Status> {
        let check = || {
            let reader = match request.served_by() {
                ServedBy::Nodes => self.service.handle.reader_for_status(),
                ServedBy::Members | ServedBy::Voters => self.service.handle.reader(),
            };
            reader.map(|reader| self.authorize_arrival(&reader, request))
        };

        let keyspace = match (check(), request) {
            (Some(Ok(keyspace)), _) => keyspace,
            // A node whose store is not open can still report its status.
            (None, Request::Status | Request::Overview) => None,
            // KV requests are authorized again when they are read or applied, so they can pass
            // while the store is not open. That does not cover `--await-auth` or a user's keyspace.
            (None, _)
                if request.is_kv()
                    && !self.service.settings.awaits_auth()
                    && self.credentials.is_none() =>
            {
                None
            }
            _ => {
                let barrier = self.service.handle.read_barrier().await;
                // Health checks take "permission denied" for a linearizable read as proof of a
                // quorum. For other requests, the local auth state decides without one.
                if matches!(request, Request::Range(range) if !range.serializable) {
                    barrier?;
                }

                let obstacle = || self.service.start_obstacle();
                let checked =
                    check().ok_or_else(|| obstacle().unwrap_or(errors::STATE_NOT_OPEN))?;
                checked.inspect_err(|_| self.follow_keyspace())?
            }
        };
        Ok(self.scope(keyspace))
    }
}

impl<'a> Call<'a> {
    /// Admits and authorizes the call, or rejects it. Every call of etcd's API starts here. It may
    /// wait for the member to start, for a leader, or for a rate limit. The keys of a keyspace's
    /// client are not checked until they are read or applied.
    pub(super) async fn enter(self, request: Request<'_>) -> Result<Entered<'a>, Status> {
        let _meter = self.client.meter(request);
        let served_by = request.served_by();
        self.check_placement(request)?;
        let service = &self.client.service;

        // A learner rejects most calls whether or not it has caught up, so they need not wait.
        let is_rejected_as_learner = served_by == ServedBy::Voters
            && !service.handle.catch_up().may_serve()
            && service.member().is_standby;
        if served_by != ServedBy::Nodes && !is_rejected_as_learner {
            let is_watch = matches!(request, Request::Watch(_));
            let needs_quorum = served_by == ServedBy::Voters && !is_watch;
            self.await_member(needs_quorum).await?;
            if self.terms.needs_leader && !is_watch {
                service.failed_over(1).await;
            }
        }

        let is_urgent = matches!(request, Request::KeepAlive(_) | Request::Status);
        let _admitted = self.admit(served_by, is_urgent)?;

        if self.client.is_read_only && request.may_change_something() {
            return Err(errors::READ_ONLY);
        }
        let scope = self.client.permit(request).await?;

        // Throttling keep-alives could expire a lease. Watchers are charged when they are created.
        if self.client.is_metered && !matches!(request, Request::KeepAlive(_) | Request::Watch(_)) {
            scope.admit_request().await?;
        }

        Ok(Entered {
            _admitted,
            scope,
            _meter,
        })
    }

    /// Waits until a stream can be opened. It need not wait for an election, which it outlasts.
    pub(crate) async fn await_start(self) -> Result<(), Status> {
        self.await_member(false).await
    }

    /// Waits while the member starts.
    async fn await_member(self, needs_quorum: bool) -> Result<(), Status> {
        let expects_leader = needs_quorum || self.terms.needs_leader;
        match self.client.service.started().await {
            // Clients know etcd's error for a call that fails for lack of a leader.
            Err(error) if error == errors::NOT_CAUGHT_UP && expects_leader => {
                Err(errors::NO_LEADER)
            }
            started => started,
        }
    }

    /// Admits a stream. Each request on it is authorized separately.
    pub(super) fn enter_stream(self) -> Result<(), Status> {
        self.admit(ServedBy::Voters, true).map(drop)
    }

    /// Checks phase, learner, API version, leader and overload. The order is etcd's, because a
    /// client sees only the first error.
    fn admit(self, served_by: ServedBy, is_urgent: bool) -> Result<Admitted<'a>, Status> {
        let service = &*self.client.service;
        let member = service.handle.status();
        let is_serving = matches!(member.phase, Phase::Joined | Phase::Stopping);
        if !is_serving && served_by != ServedBy::Nodes {
            return Err(service.phase_error(&member));
        }
        if service.is_quarantined() && self.client.caller.identity != Identity::Node {
            return Err(errors::QUARANTINED);
        }
        if member.is_standby && served_by == ServedBy::Voters {
            return Err(errors::NOT_SUPPORTED_FOR_LEARNER);
        }

        match self.terms.api_version {
            ApiVersion::Absent => {}
            ApiVersion::Labelled(index) => service.api_versions[index].inc(),
            ApiVersion::Malformed => return Err(errors::INVALID_CLIENT_API_VERSION),
        }

        if self.terms.needs_leader && service.lacks_leader() {
            return Err(errors::NO_LEADER);
        }
        self.client.admit_request(self.terms.bytes, is_urgent)
    }
}

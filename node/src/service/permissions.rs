//! Authorization. A caller's permissions are checked here, before anything is read or proposed.

use super::call::{ApiVersion, Call, Client};
use super::errors;
use super::errors::Status;
use super::overload::Admitted;
use quorate_kv::{
    Access, DeleteRange, Identity, Interval, LeaseId, Put, RangeRequest, Reader, Revision, Txn,
};
use quorate_member::Phase;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ServedBy {
    /// Every node, whatever has become of it.
    Nodes,
    Members,
    Voters,
}

/// Every call, with what decides about it. None gets in without being one of these.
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
    /// Each is shown what it may read.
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
    Alarms,
    /// Changing alarms, defragmenting, hashing, downgrades, moving the leader, backups.
    Maintenance,
    Snapshot,
    Authenticate,
    /// Needs no token, but one that is sent must be good.
    AuthStatus {
        has_token: bool,
    },
    User(&'a str),
    Role(&'a str),
    /// Listing users or roles.
    AuthListing,
    /// Changing users and roles, switching auth on and off.
    AuthManagement,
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
            | Self::Browse
            | Self::MemberList
            | Self::Status
            | Self::Alarms => Access::AnyUser,
            Self::Compact
            | Self::MemberChange
            | Self::Maintenance
            | Self::Snapshot
            | Self::SlowRequests
            | Self::BackupStatus
            | Self::AuthListing
            | Self::AuthManagement => Access::Root,
        }
    }

    fn may_change_something(self) -> bool {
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
            | Self::AuthManagement => true,
            Self::Range(_)
            | Self::Watch(_)
            | Self::Changes(_)
            | Self::RevisionAt
            | Self::Browse
            | Self::SlowRequests
            | Self::BackupStatus
            | Self::TimeToLive { .. }
            | Self::Leases
            | Self::MemberList
            | Self::Status
            | Self::Alarms
            | Self::Authenticate
            | Self::AuthStatus { .. }
            | Self::User(_)
            | Self::Role(_)
            | Self::AuthListing => false,
        }
    }

    fn served_by(self) -> ServedBy {
        match self {
            Self::Status => ServedBy::Nodes,
            Self::Snapshot => ServedBy::Members,
            Self::Range(range) if range.serializable => ServedBy::Members,
            _ => ServedBy::Voters,
        }
    }
}

/// No key was ever written, and auth was never on: nobody is cut off who has been served.
fn is_new(reader: &Reader) -> bool {
    reader.revision() == Revision(1) && {
        let status = reader.auth().status;
        !status.enabled && status.since == 0
    }
}

impl Client {
    pub(super) fn authorize(&self, reader: &Reader, asked: Request<'_>) -> Result<(), Status> {
        if self.caller.identity == Identity::Node {
            return Ok(());
        }
        if self.service.settings.awaits_auth()
            && is_new(reader)
            && !matches!(asked, Request::Status)
        {
            return Err(errors::AWAITS_AUTH);
        }
        let allowed = reader.authorize(self.credentials.as_ref(), asked.access());
        allowed.map_err(|error| {
            if self.has_bad_token {
                errors::INVALID_TOKEN
            } else {
                error.into()
            }
        })
    }

    /// The state to read from, once it says that the caller may.
    pub(super) fn reader(&self, asked: Request<'_>) -> Result<Arc<Reader>, Status> {
        let reader = self.service.reader()?;
        self.authorize(&reader, asked)?;
        Ok(reader)
    }

    /// The same with everything in it that was acknowledged before this call.
    pub(super) async fn fresh_reader(&self, asked: Request<'_>) -> Result<Arc<Reader>, Status> {
        self.service.handle.read_barrier().await?;
        self.reader(asked)
    }

    /// Refuses what the caller may not do. This member may lag, so it catches up before it says no.
    pub(super) async fn permit(&self, asked: Request<'_>) -> Result<(), Status> {
        let check = || {
            self.service
                .handle
                .reader()
                .map(|reader| self.authorize(&reader, asked))
        };
        match (check(), asked) {
            (Some(Ok(())), _) => Ok(()),
            // A node without a state may say so.
            (None, Request::Status) => Ok(()),
            // These are checked again when they read, or are applied; but not against a setting.
            (
                None,
                Request::Range(_) | Request::Put(_) | Request::DeleteRange(_) | Request::Txn(_),
            ) if !self.service.settings.awaits_auth() => Ok(()),
            _ => {
                // Without a quorum, what is known here decides.
                let _ = self.service.handle.read_barrier().await;
                check().unwrap_or(Err(errors::STATE_NOT_OPEN))
            }
        }
    }
}

impl<'a> Call<'a> {
    /// Lets the call in, or refuses it. Every call of etcd's API begins here.
    pub(super) async fn enter(self, asked: Request<'_>) -> Result<Admitted<'a>, Status> {
        let served_by = asked.served_by();
        if served_by != ServedBy::Nodes {
            self.await_start().await?;
        }
        let room = self.admit(served_by)?;
        if self.client.is_read_only && asked.may_change_something() {
            return Err(errors::READ_ONLY);
        }
        self.client.permit(asked).await?;
        Ok(room)
    }

    /// Waits while the member starts. A call that requires a leader also waits for the first one.
    pub(crate) async fn await_start(self) -> Result<(), Status> {
        let service = &self.client.service;
        service.started().await?;
        if self.terms.needs_leader {
            service.awake().await;
        }
        Ok(())
    }

    /// Lets a stream begin. Each request on it is permitted by itself.
    pub(super) fn enter_stream(self) -> Result<(), Status> {
        self.admit(ServedBy::Voters).map(drop)
    }

    /// Phase, learner, version, leader, overload: in etcd's order, as clients see one refusal only.
    fn admit(self, served_by: ServedBy) -> Result<Admitted<'a>, Status> {
        let service = &*self.client.service;
        let member = service.handle.status();
        let is_serving = matches!(member.phase, Phase::Joined | Phase::Stopping);
        if !is_serving && served_by != ServedBy::Nodes {
            return Err(service.phase_error(&member));
        }
        if member.is_standby && served_by == ServedBy::Voters {
            return Err(errors::NOT_SUPPORTED_FOR_LEARNER);
        }
        match self.terms.api_version {
            ApiVersion::Absent => {}
            ApiVersion::Labelled(at) => service.api_versions[at].inc(),
            ApiVersion::Malformed => return Err(errors::INVALID_CLIENT_API_VERSION),
        }
        if member.leader == 0 && self.terms.needs_leader {
            return Err(errors::NO_LEADER);
        }
        service
            .admission
            .enter(&self.client.requests, self.terms.bytes)
    }

    /// Lets a stream begin. Returns what ends one that needs a leader: three election timeouts
    /// without any, as in etcd.
    pub fn open_stream(self) -> Result<impl Future<Output = Status> + Send + use<>, Status> {
        self.enter_stream()?;
        let (service, needs_leader) = (Arc::clone(&self.client.service), self.terms.needs_leader);
        Ok(async move {
            if !needs_leader {
                return std::future::pending().await;
            }
            let mut leaderless = 0;
            while leaderless < 3 {
                service
                    .clock
                    .timer(Duration::from_millis(service.config.election_ms))
                    .await;
                leaderless = if service.member().leader == 0 {
                    leaderless + 1
                } else {
                    0
                };
            }
            errors::NO_LEADER
        })
    }
}

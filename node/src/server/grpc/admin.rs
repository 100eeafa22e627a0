//! Converts the calls of `quorate.admin.v1`, which the operator sends to one node, from and to
//! their messages.
//!
//! Must not know: sockets, how a membership change works.

use super::{backup, keyspace, keyspace_moves};
use crate::config::REQUEST_BYTES_MAX;
use crate::service::{
    AdminError, Bootstrap, Call, Changed, Client, Join, MembershipView, Phase, Quarantined,
    Recover, RequestError, Service, Shortage, Standing, Status, Terms,
};
use quorate_api::admin::v1 as pb;
use quorate_api::admin::v1::admin_server::{Admin, AdminServer};
use quorate_api::admin::v1::change_response::Outcome;
use quorate_api::keyspace::v1 as keyspace_pb;
use quorate_api::limits::REQUEST_OVERHEAD_BYTES;
use quorate_kv::auth::{Declared, DeclaredUser, Permission, ROOT};
use quorate_kv::{Caller, Interval};
use quorate_member::tls::{Port, Ports};
use std::sync::Arc;
use tonic::{Code, Request, Response};
use uuid::Uuid;

type Answer<T> = Result<Response<T>, tonic::Status>;

pub struct AdminService {
    service: Arc<Service>,
    name: String,
    tls: Ports,
}

/// Serves gRPC requests that carry their [`Client`] as an extension.
pub fn admin_server(service: Arc<Service>, name: String, tls: Ports) -> AdminServer<AdminService> {
    AdminServer::new(AdminService { service, name, tls })
        .max_decoding_message_size(REQUEST_BYTES_MAX + REQUEST_OVERHEAD_BYTES)
}

fn call<T>(request: &Request<T>) -> Call<'_> {
    let client = request.extensions().get::<Client>();
    client
        .expect("every connection of the admin port brings its client")
        .call(Terms::default())
}

impl AdminService {
    /// Returns a client that bypasses auth, because the admin port has already admitted the caller.
    fn privileged(&self) -> Client {
        self.service.client(Caller::NODE)
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn identity(&self, _: Request<pb::IdentityRequest>) -> Answer<pb::IdentityResponse> {
        Ok(Response::new(identity(self)))
    }

    async fn membership(
        &self,
        request: Request<pb::MembershipRequest>,
    ) -> Answer<pb::MembershipResponse> {
        let linearizable = !request.get_ref().local;
        let view = call(&request).membership(linearizable).await;
        let view = view.map_err(failed)?;
        Ok(Response::new(membership(self, &view)))
    }

    async fn bootstrap(
        &self,
        request: Request<pb::BootstrapRequest>,
    ) -> Answer<pb::BootstrapResponse> {
        let already = call(&request)
            .bootstrap(bootstrap(request.get_ref())?)
            .await;
        Ok(bootstrapped(self, already.map_err(failed)?))
    }

    async fn restore(&self, request: Request<pb::RestoreRequest>) -> Answer<pb::RestoreResponse> {
        let asked = backup::restore_request(request.get_ref().clone());
        let asked = asked.map_err(tonic::Status::invalid_argument)?;
        call(&request).restore(asked).map_err(failed)?;
        Ok(Response::new(pb::RestoreResponse {}))
    }

    async fn bootstrap_restored(
        &self,
        request: Request<pb::BootstrapRestoredRequest>,
    ) -> Answer<pb::BootstrapResponse> {
        let asked = request.get_ref().clone();
        let bootstrap = bootstrap(&asked.bootstrap.unwrap_or_default())?;
        let quarantine = asked.quarantine.then_some(Quarantined::Rewound);
        let already = call(&request)
            .bootstrap_restored(bootstrap, asked.position, quarantine)
            .await;
        Ok(bootstrapped(self, already.map_err(failed)?))
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> Answer<pb::JoinResponse> {
        let asked = request.get_ref();
        let join = Join {
            cluster_uuid: uuid_of("cluster_uuid", &asked.cluster_uuid)?,
            member_id: id_of("member_id", asked.member_id)?,
            seeds: asked.seeds.clone(),
            displaces: (asked.displaces != 0).then_some(asked.displaces),
        };
        if join.seeds.is_empty() {
            return Err(invalid(
                "seeds is empty",
                "specify the peer URL of at least one member",
            ));
        }
        let already = call(&request).join(join).await.map_err(failed)?;
        Ok(Response::new(pb::JoinResponse { already }))
    }

    async fn recover(&self, request: Request<pb::RecoverRequest>) -> Answer<pb::RecoverResponse> {
        let asked = request.get_ref();
        let recover = Recover {
            cluster_uuid: uuid_of("cluster_uuid", &asked.cluster_uuid)?,
            epoch: asked.epoch,
            quarantine: match asked.is_copy {
                true => Some(Quarantined::Copied),
                false => asked.quarantine.then_some(Quarantined::Rewound),
            },
        };
        let already = call(&request).recover(recover).await.map_err(failed)?;
        Ok(Response::new(pb::RecoverResponse { already }))
    }

    async fn admit_clients(
        &self,
        request: Request<pb::AdmitClientsRequest>,
    ) -> Answer<pb::AdmitClientsResponse> {
        call(&request).admit_clients().await.map_err(wire)?;
        Ok(Response::new(pb::AdmitClientsResponse {}))
    }

    async fn trust_authorities(
        &self,
        request: Request<pb::TrustAuthoritiesRequest>,
    ) -> Answer<pb::TrustAuthoritiesResponse> {
        let trusted = request.get_ref().trusted.clone();
        let recorded = call(&request).trust_authorities(trusted).await;
        recorded.map_err(wire)?;
        Ok(Response::new(pb::TrustAuthoritiesResponse {}))
    }

    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Answer<pb::ChangeResponse> {
        let asked = request.get_ref();
        let id = id_of("member_id", asked.member_id)?;
        let added = call(&request).add_learner(id, asked.peer_urls.clone(), asked.expected);
        change(added.await)
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Answer<pb::ChangeResponse> {
        let asked = request.get_ref();
        let id = id_of("member_id", asked.member_id)?;
        change(call(&request).promote_learner(id, asked.expected).await)
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Answer<pb::ChangeResponse> {
        let asked = request.get_ref();
        let id = id_of("member_id", asked.member_id)?;
        change(call(&request).remove_member(id, asked.expected).await)
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Answer<pb::TransferLeaderResponse> {
        let to = request.get_ref().to;
        let result = call(&request).transfer_leader((to != 0).then_some(to));
        let outcome = match result.await {
            Ok(leader) => pb::transfer_leader_response::Outcome::Leader(leader),
            Err(error) => pb::transfer_leader_response::Outcome::Refused(refused(error)?),
        };
        Ok(Response::new(pb::TransferLeaderResponse {
            outcome: Some(outcome),
        }))
    }

    async fn can_stop(&self, request: Request<pb::CanStopRequest>) -> Answer<pb::CanStopResponse> {
        let id = id_of("member_id", request.get_ref().member_id)?;
        let verdict = call(&request).can_stop(id).await.map_err(failed)?;
        let wire = |count| u32::try_from(count).unwrap_or(u32::MAX);
        Ok(Response::new(pb::CanStopResponse {
            can_stop: verdict.allowed,
            message: verdict.reason,
            healthy_without: wire(verdict.healthy_without),
            quorum: wire(verdict.quorum),
            config_index: verdict.config_index,
        }))
    }

    async fn declare_auth(
        &self,
        request: Request<pb::DeclareAuthRequest>,
    ) -> Answer<pb::DeclareAuthResponse> {
        let asked = request.get_ref();
        let changes = call(&request).declare_auth(declared(asked.clone())?, asked.dry_run);
        let changes = changes.await.map_err(wire)?;
        Ok(Response::new(pb::DeclareAuthResponse { changes }))
    }

    async fn list_keyspaces(
        &self,
        request: Request<keyspace_pb::ListRequest>,
    ) -> Answer<keyspace_pb::ListResponse> {
        let client = self.privileged();
        let answer = keyspace::list(client.call(Terms::default()), request.into_inner());
        answer.await.map(Response::new).map_err(wire)
    }

    async fn set_keyspace(
        &self,
        request: Request<keyspace_pb::SetRequest>,
    ) -> Answer<keyspace_pb::SetResponse> {
        let client = self.privileged();
        let answer = keyspace::set(client.call(Terms::default()), request.into_inner());
        answer.await.map(Response::new).map_err(wire)
    }

    async fn remove_keyspace(
        &self,
        request: Request<keyspace_pb::RemoveRequest>,
    ) -> Answer<keyspace_pb::RemoveResponse> {
        let client = self.privileged();
        let answer = keyspace::remove(client.call(Terms::default()), request.into_inner());
        answer.await.map(Response::new).map_err(wire)
    }

    async fn export_keyspace(
        &self,
        request: Request<keyspace_pb::ExportRequest>,
    ) -> Answer<keyspace_pb::ExportResponse> {
        let client = self.privileged();
        let answer = keyspace_moves::export(client.call(Terms::default()), request.into_inner());
        answer.await.map(Response::new).map_err(wire)
    }

    async fn move_keyspace(
        &self,
        request: Request<keyspace_pb::MoveRequest>,
    ) -> Answer<keyspace_pb::MoveResponse> {
        let client = self.privileged();
        let answer = keyspace_moves::step(client.call(Terms::default()), request.into_inner());
        answer.await.map(Response::new).map_err(wire)
    }

    async fn brief(&self, request: Request<pb::BriefRequest>) -> Answer<pb::BriefResponse> {
        self.service
            .brief(&request.get_ref().status)
            .map_err(wire)?;
        Ok(Response::new(pb::BriefResponse {}))
    }
}

fn bootstrap(asked: &pb::BootstrapRequest) -> Result<Bootstrap, tonic::Status> {
    Ok(Bootstrap {
        cluster_uuid: uuid_of("cluster_uuid", &asked.cluster_uuid)?,
        member_id: id_of("member_id", asked.member_id)?,
        peer_urls: asked.peer_urls.clone(),
    })
}

fn bootstrapped(admin: &AdminService, already: bool) -> Response<pb::BootstrapResponse> {
    let member = admin.service.member();
    Response::new(pb::BootstrapResponse {
        already,
        cluster_id: member.cluster_id,
        config_index: member.membership_index,
    })
}

fn declared(asked: pb::DeclareAuthRequest) -> Result<Declared, tonic::Status> {
    let user = |user: pb::DeclaredUser| {
        let password = user.password;
        let roles = user.roles.into_iter().collect();
        (user.name, DeclaredUser { password, roles })
    };
    let permission = |declared: pb::DeclaredPermission| Permission {
        interval: match declared.prefix {
            true => Interval::prefix(declared.key),
            false => Interval::Key(declared.key),
        },
        reads: declared.reads,
        writes: declared.writes,
    };
    let role = |role: pb::DeclaredRole| {
        let permissions = role.permissions.into_iter().map(permission);
        (role.name, permissions.collect())
    };
    let declared = Declared {
        enabled: asked.enabled,
        root: asked.root_password,
        users: (asked.users).map(|users| users.all.into_iter().map(user).collect()),
        roles: (asked.roles).map(|roles| roles.all.into_iter().map(role).collect()),
    };
    if declared.users.iter().any(|users| users.contains_key(ROOT)) {
        return Err(invalid(
            "users must not include root",
            "set root_password instead",
        ));
    }
    Ok(declared)
}

fn change(result: Result<Changed, AdminError>) -> Answer<pb::ChangeResponse> {
    let outcome = match result {
        Ok(changed) => Outcome::Changed(pb::Changed {
            config_index: changed.config_index,
            already: changed.already,
        }),
        Err(AdminError::ConfigChanged { current, .. }) => {
            Outcome::ConfigChanged(pb::ConfigChanged {
                config_index: current,
            })
        }
        Err(error) => Outcome::Refused(refused(error)?),
    };
    Ok(Response::new(pb::ChangeResponse {
        outcome: Some(outcome),
    }))
}

fn failed(error: AdminError) -> tonic::Status {
    wire(error.into())
}

fn wire(status: Status) -> tonic::Status {
    tonic::Status::new(Code::from(status.code as i32), status.message)
}

/// Converts an expected rejection to a field of the response. Any other error fails the call.
fn refused(error: AdminError) -> Result<pb::Refused, tonic::Status> {
    let (reason, remedy) = match &error {
        AdminError::MemberNotFound => (pb::Refusal::NotFound, "read the membership again"),
        AdminError::LearnerNotReady => (pb::Refusal::NotReady, "the learner has not caught up yet"),
        AdminError::NotEnoughStarted | AdminError::Unhealthy => (
            pb::Refusal::WouldLoseQuorum,
            "restore the unavailable voters first",
        ),
        AdminError::MemberIdExists => (pb::Refusal::IdInUse, "generate a new ID"),
        AdminError::MemberIdRemoved => (pb::Refusal::IdRemoved, "generate a new ID"),
        AdminError::PeerUrlExists => (pb::Refusal::AddressInUse, "use a unique peer URL"),
        AdminError::ChangePending => (pb::Refusal::ChangeInProgress, "wait for it to complete"),
        AdminError::TooManyLearners => (
            pb::Refusal::TooManyLearners,
            "promote or remove an existing learner",
        ),
        AdminError::BadTransferee => (pb::Refusal::NotAVoter, "choose a voter"),
        AdminError::NotLearner => (pb::Refusal::Unspecified, "it is already a voter"),
        AdminError::Request(_)
        | AdminError::ConfigChanged { .. }
        | AdminError::InvalidPeerUrls { .. }
        | AdminError::NotLeader
        | AdminError::TransferTimeout
        | AdminError::AlreadyJoined { .. }
        | AdminError::FeatureLevel(_)
        | AdminError::Invalid(_) => return Err(call_error(error)),
    };
    Ok(pb::Refused {
        reason: reason.into(),
        message: format!("{error}: {remedy}"),
    })
}

fn call_error(error: AdminError) -> tonic::Status {
    let text = error.to_string();
    match error {
        AdminError::NotLeader => tonic::Status::failed_precondition(format!(
            "{text}: send the request to the leader, which the Membership call reports"
        )),
        AdminError::InvalidPeerUrls { .. } => tonic::Status::invalid_argument(format!(
            "{text}: write each URL as http://HOST:PORT, without a path"
        )),
        AdminError::TransferTimeout | AdminError::Request(RequestError::Timeout) => {
            tonic::Status::unavailable(text)
        }
        other => wire(other.into()),
    }
}

fn identity(admin: &AdminService) -> pb::IdentityResponse {
    let service = &admin.service;
    let member = service.member();
    let state = match member.phase {
        Phase::Unjoined => pb::State::Unjoined,
        Phase::Joined | Phase::Doubted | Phase::Stopping => pb::State::Joined,
        Phase::Removed => pb::State::Removed,
        Phase::Repairing => pb::State::Repairing,
        Phase::Stale => pb::State::Refusing,
        Phase::Fenced => pb::State::Fenced,
    };
    // Reload the settings file, because it may have just changed.
    service.settings().refresh();
    let settings = service.settings().in_force();
    let problem = service.why_not_serving(&member);
    pb::IdentityResponse {
        state: state.into(),
        cluster_uuid: member.cluster_uuid.map(hyphenated).unwrap_or_default(),
        member_id: member.member_id,
        incarnation: member.incarnation,
        epoch: member.epoch,
        directory_id: hyphenated(member.directory_id),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        config_hash: settings.digest.clone(),
        config_problem: settings.problem.clone(),
        pid: std::process::id(),
        cluster_id: member.cluster_id,
        name: admin.name.clone(),
        detail: service.trouble(),
        serving: member.serving.as_str().to_owned(),
        serving_problem: problem
            .map(|why| why.message.into_owned())
            .unwrap_or_default(),
        quarantined: service.is_quarantined(),
        damage: service.damage_report(),
        certificates: admin.tls.all().map(certificate).collect(),
        last_log_term: member.last_term,
        last_log_index: member.last,
        commit: member.commit,
        applied: member.applied,
        feature_level: member.versions.feature_level.0,
        room: Some(room(&service.standing())),
        backup: service.backup_report().map(backup::state),
        restore: service.restore_progress().map(backup::restore_progress),
    }
}

fn room(standing: &Standing) -> pb::Room {
    pb::Room {
        shortage: match standing.shortage {
            // The other members report their own disks.
            None | Some(Shortage::OtherDisks) => pb::Shortage::Unspecified,
            // Report a memory shortage as `Quota`, because older operators know no such reason.
            Some(Shortage::Quota { .. } | Shortage::Memory(_) | Shortage::Process { .. }) => {
                pb::Shortage::Quota
            }
            Some(Shortage::Disk { .. }) => pb::Shortage::Disk,
        }
        .into(),
        in_use: standing.stored.map_or(0, |stored| stored.in_use_bytes),
        quota: standing.quota_bytes.unwrap_or(0),
        disk: standing.disk.total_bytes,
        free: standing.disk.free_bytes,
        exhausted_memory: match standing.shortage {
            Some(Shortage::Memory(limit)) => limit.memory_bytes,
            Some(Shortage::Process { memory_bytes, .. }) => memory_bytes,
            _ => 0,
        },
        disk_stalled: standing.has_stalled_disk(),
        memory_limit: standing.memory.limit_bytes,
        memory_limit_at_start: standing.memory.start_limit_bytes,
        memory_needed: standing.memory.needed_bytes.unwrap_or(0),
    }
}

fn certificate(port: &Port) -> pb::PortCertificate {
    let report = port.report();
    pb::PortCertificate {
        port: report.port.label().to_owned(),
        serial: report.serial,
        not_after_s: report.not_after_s,
        bundle_hash: report.bundle_hash,
    }
}

fn membership(admin: &AdminService, view: &MembershipView) -> pb::MembershipResponse {
    let standing = admin.service.standing();
    let own = &standing.member;
    let members = view.members.iter().map(|member| {
        let health = admin.service.health_of(view, member.id);
        let role = if member.learner {
            pb::Role::Learner
        } else {
            pb::Role::Voter
        };
        let version = own.versions.members.get(&member.id);
        pb::Member {
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            role: role.into(),
            matched: health.matched,
            last_contact_ms: health.last_contact_ms,
            applied: health.applied,
            version: version.map(|it| it.version.to_string()).unwrap_or_default(),
            db_size_bytes: i64::try_from(health.db_size_bytes).unwrap_or(i64::MAX),
            healthy: health.healthy,
        }
    });
    pb::MembershipResponse {
        cluster_uuid: own.cluster_uuid.map(hyphenated).unwrap_or_default(),
        cluster_id: own.cluster_id,
        config_index: view.index,
        settled: view.settled,
        epoch: own.epoch,
        term: view.term,
        leader: view.leader,
        members: members.collect(),
        commit: view.commit,
        revision: standing.stored.map_or(0, |stored| stored.revision.0),
        answered_by: own.member_id,
        authorities: admin.service.authorities().map(|recorded| {
            let is_own = own.cluster_uuid == Some(recorded.cluster);
            pb::Authorities {
                trusted: if is_own {
                    recorded.trusted.clone()
                } else {
                    Vec::new()
                },
                dropped: recorded.dropped.clone(),
            }
        }),
    }
}

fn hyphenated(bytes: [u8; 16]) -> String {
    Uuid::from_bytes(bytes).hyphenated().to_string()
}

fn uuid_of(field: &str, text: &str) -> Result<[u8; 16], tonic::Status> {
    let uuid = Uuid::try_parse(text).map_err(|error| {
        invalid(
            &format!("{field} {text:?} is not a UUID ({error})"),
            "write it as 8-4-4-4-12 hexadecimal digits",
        )
    })?;
    if uuid.is_nil() {
        return Err(invalid(
            &format!("{field} is the nil UUID"),
            "generate a random UUID",
        ));
    }
    Ok(uuid.into_bytes())
}

fn id_of(field: &str, id: u64) -> Result<u64, tonic::Status> {
    if id == 0 {
        return Err(invalid(
            &format!("{field} is 0"),
            "specify a nonzero member ID",
        ));
    }
    Ok(id)
}

fn invalid(what: &str, remedy: &str) -> tonic::Status {
    tonic::Status::invalid_argument(format!("{what}: {remedy}. Nothing was changed."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_uuid_or_member_id_error_names_the_field() {
        for bad in [
            "",
            "x",
            "00000000-0000-0000-0000-000000000000",
            "12345678-1234",
        ] {
            let status = uuid_of("cluster_uuid", bad).expect_err(bad);
            assert_eq!(status.code(), Code::InvalidArgument);
            assert!(
                status.message().contains("cluster_uuid"),
                "{}",
                status.message()
            );
            assert!(
                status.message().contains("Nothing was changed"),
                "{}",
                status.message()
            );
        }
        assert!(uuid_of("cluster_uuid", "6ba7b810-9dad-11d1-80b4-00c04fd430c8").is_ok());
        assert!(
            id_of("member_id", 0)
                .expect_err("0")
                .message()
                .contains("member_id is 0")
        );
    }

    #[test]
    fn expected_admin_rejection_is_a_response_field_not_a_grpc_error() {
        let answer = refused(AdminError::LearnerNotReady).unwrap();
        assert_eq!(answer.reason(), pb::Refusal::NotReady);
        assert!(answer.message.contains("has not caught up"));
        let error = refused(AdminError::Request(RequestError::NoLeader)).expect_err("no leader");
        assert_eq!(error.code(), Code::Unavailable);
        let error = refused(AdminError::NotLeader).expect_err("a follower");
        assert!(error.message().contains("send the request to the leader"));
        let removed = refused(AdminError::MemberIdRemoved).unwrap();
        assert_eq!(removed.reason(), pb::Refusal::IdRemoved);
    }
}

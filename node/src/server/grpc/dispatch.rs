//! Dispatches unary gRPC calls: takes a request message and returns a framed response.
//!
//! Must not know: the frame format, what a call means.

use super::methods::Rpc;
use super::protobuf::{decode, encode};
use super::{auth, backup, convert, health, inspect, keyspace, txn_wire, upgrade};
use crate::server::context::Context;
use crate::service::{Call, Claim, Code, MembershipView, Service, Status};
use bytes::Bytes;
use quorate_api::etcdserverpb as pb;
use quorate_api::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::history::v1 as history;
use quorate_api::limits::ETCD_CLUSTER_VERSION;
use quorate_api::moment::Moment;
use quorate_api::{v3electionpb, v3lockpb};
use quorate_kv::{Alarm, AlarmKind, Compact, LeaseId, Revision};

fn compaction(request: &pb::CompactionRequest) -> Compact {
    Compact {
        revision: Revision(request.revision),
        physical: request.physical,
    }
}

pub async fn answer(
    context: &Context,
    call: Call<'_>,
    rpc: Rpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    let service = &*context.service;
    let header = |revision| Some(convert::header(&service.member(), revision));
    match rpc {
        Rpc::Range => {
            let answer = call.range(convert::range(decode(message)?), |result, member| {
                let header = convert::header(member, result.revision);
                encode(&convert::range_result(result, Some(header)))
            });
            answer.await?
        }
        Rpc::Put => {
            let (revision, result) = call.put(convert::put(decode(message)?)).await?;
            encode(&convert::put_result(result, header(revision)))
        }
        Rpc::DeleteRange => {
            let request = convert::delete_range(decode(message)?);
            let (revision, result) = call.delete_range(request).await?;
            encode(&convert::delete_range_result(result, header(revision)))
        }
        Rpc::Txn => {
            let request = convert::txn(txn_wire::decode(message)?);
            let (revision, result) = call.txn(request).await?;
            encode(&convert::txn_result(result, header(revision)))
        }
        Rpc::Compact => {
            let header = header(Box::pin(call.compact(compaction(&decode(message)?))).await?);
            encode(&pb::CompactionResponse { header })
        }
        Rpc::MemberAdd
        | Rpc::MemberRemove
        | Rpc::MemberUpdate
        | Rpc::MemberList
        | Rpc::MemberPromote => Box::pin(cluster(service, call, rpc, message)).await,
        Rpc::LeaseGrant | Rpc::LeaseRevoke | Rpc::LeaseTimeToLive | Rpc::LeaseLeases => {
            Box::pin(lease(service, call, rpc, message)).await
        }
        Rpc::Lock | Rpc::Unlock | Rpc::Campaign | Rpc::Proclaim | Rpc::Leader | Rpc::Resign => {
            let answer = Box::pin(election(service, call, rpc, message)).await;
            answer.map_err(|error| election_error(service, error))
        }
        Rpc::Alarm
        | Rpc::Hash
        | Rpc::Status
        | Rpc::Defragment
        | Rpc::HashKv
        | Rpc::MoveLeader
        | Rpc::Downgrade => Box::pin(maintenance(service, call, rpc, message)).await,
        Rpc::RevisionAt | Rpc::Changes | Rpc::RaiseRevision => {
            Box::pin(provenance(service, call, rpc, message)).await
        }
        Rpc::Versions => Box::pin(upgrade::versions(call, &context.tls, message)).await,
        Rpc::RaiseFeatureLevel => Box::pin(upgrade::raise_feature_level(call, message)).await,
        Rpc::BackupStatus | Rpc::BackupWait | Rpc::BackupKeep => {
            Box::pin(backup::answer(call, rpc, message)).await
        }
        Rpc::Keyspace(rpc) => Box::pin(keyspace::answer(call, rpc, message)).await,
        Rpc::Inspect(rpc) => Box::pin(inspect::answer(context, call, rpc, message)).await,
        Rpc::Auth(rpc) => Box::pin(auth::answer(service, call, rpc, message)).await,
        Rpc::HealthCheck => encode(&health::check(service, &decode(message)?)?),
        Rpc::HealthList => encode(&health::list(service)),
        Rpc::RangeStream
        | Rpc::Watch
        | Rpc::LeaseKeepAlive
        | Rpc::Observe
        | Rpc::HealthWatch
        | Rpc::Reflection
        | Rpc::Snapshot => not_unary(),
    }
}

fn not_unary() -> Result<Bytes, Status> {
    let text = "quorate: internal error: this method is not a unary call";
    Err(Status::new(Code::Internal, text))
}

/// Serves etcd's Cluster service. As in etcd, every response header has revision 0.
async fn cluster(
    service: &Service,
    call: Call<'_>,
    rpc: Rpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    let header = || Some(convert::header(&service.member(), Revision(0)));
    let members = |view: &MembershipView| view.members.iter().map(convert::member).collect();
    match rpc {
        Rpc::MemberAdd => {
            let request: pb::MemberAddRequest = decode(message)?;
            let added = call.member_add(request.peer_urls, request.is_learner);
            let (id, view) = added.await?;
            encode(&pb::MemberAddResponse {
                header: header(),
                member: view.member(id).map(convert::member),
                members: members(&view),
            })
        }
        Rpc::MemberRemove => {
            let request: pb::MemberRemoveRequest = decode(message)?;
            let view = call.member_remove(request.id).await?;
            let header = header();
            let members = members(&view);
            encode(&pb::MemberRemoveResponse { header, members })
        }
        Rpc::MemberUpdate => {
            let request: pb::MemberUpdateRequest = decode(message)?;
            let view = call.member_update(request.id, request.peer_urls).await?;
            let header = header();
            let members = members(&view);
            encode(&pb::MemberUpdateResponse { header, members })
        }
        Rpc::MemberPromote => {
            let request: pb::MemberPromoteRequest = decode(message)?;
            let view = call.member_promote(request.id).await?;
            let header = header();
            let members = members(&view);
            encode(&pb::MemberPromoteResponse { header, members })
        }
        Rpc::MemberList => {
            let request: pb::MemberListRequest = decode(message)?;
            let member = call.member_list(request.linearizable).await?;
            encode(&pb::MemberListResponse {
                header: Some(convert::header(&member, Revision(0))),
                members: member.members.iter().map(convert::member).collect(),
            })
        }
        _ => not_unary(),
    }
}

async fn maintenance(
    service: &Service,
    call: Call<'_>,
    rpc: Rpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    let header = |revision| Some(convert::header(&service.member(), revision));
    match rpc {
        Rpc::Alarm => {
            let (revision, alarms) = alarm(call, decode(message)?).await?;
            let header = header(revision);
            encode(&pb::AlarmResponse { header, alarms })
        }
        Rpc::Downgrade => {
            let request: pb::DowngradeRequest = decode(message)?;
            let cancels = request.action() == pb::downgrade_request::DowngradeAction::Cancel;
            let revision = call
                .downgrade((!cancels).then_some(&request.version))
                .await?;
            let version = ETCD_CLUSTER_VERSION.trim_end_matches(".0").to_owned();
            let header = header(revision);
            encode(&pb::DowngradeResponse { header, version })
        }
        Rpc::Status => {
            let _: pb::StatusRequest = decode(message)?;
            encode(&convert::standing(&call.settled_status().await?))
        }
        Rpc::Defragment => {
            let _: pb::DefragmentRequest = decode(message)?;
            call.defragment().await?;
            encode(&pb::DefragmentResponse { header: None })
        }
        Rpc::Hash => {
            let _: pb::HashRequest = decode(message)?;
            let (revision, hashed) = call.hash_kv(None).await?;
            let header = header(revision);
            let hash = hashed.hash;
            encode(&pb::HashResponse { header, hash })
        }
        Rpc::HashKv => {
            let request: pb::HashKvRequest = decode(message)?;
            let (revision, hashed) = call.hash_kv(Some(Revision(request.revision))).await?;
            encode(&pb::HashKvResponse {
                header: header(revision),
                hash: hashed.hash,
                compact_revision: hashed.compact_revision.0,
                hash_revision: hashed.hash_revision.0,
            })
        }
        Rpc::MoveLeader => {
            let request: pb::MoveLeaderRequest = decode(message)?;
            call.move_leader(request.target_id).await?;
            encode(&pb::MoveLeaderResponse { header: None })
        }
        _ => not_unary(),
    }
}

async fn alarm(
    call: Call<'_>,
    request: pb::AlarmRequest,
) -> Result<(Revision, Vec<pb::AlarmMember>), Status> {
    let kind = match request.alarm() {
        pb::AlarmType::None => None,
        pb::AlarmType::Nospace => Some(AlarmKind::NoSpace),
        pb::AlarmType::Corrupt => Some(AlarmKind::Corrupt),
    };
    let named = kind.map(|kind| Alarm {
        kind,
        member: request.member_id,
    });
    let (revision, mut alarms) = match request.action() {
        AlarmAction::Get => call.alarms().await?,
        action => {
            call.set_alarm(named, action == AlarmAction::Activate)
                .await?
        }
    };
    alarms.retain(|alarm| kind.is_none_or(|kind| kind == alarm.kind));
    let convert = |alarm: Alarm| pb::AlarmMember {
        member_id: alarm.member,
        alarm: match alarm.kind {
            AlarmKind::NoSpace => pb::AlarmType::Nospace.into(),
            AlarmKind::Corrupt => pb::AlarmType::Corrupt.into(),
        },
    };
    Ok((revision, alarms.into_iter().map(convert).collect()))
}

async fn provenance(
    service: &Service,
    call: Call<'_>,
    rpc: Rpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    match rpc {
        Rpc::RevisionAt => {
            let request: history::RevisionAtRequest = decode(message)?;
            if let revision @ 1.. = request.revision {
                if let Some(leap) = call.skipped(Revision(revision)).await? {
                    return Err(convert::skipped(revision, leap));
                }
                let unix_ms = 0;
                return encode(&history::RevisionAtResponse { revision, unix_ms });
            }
            let moment = match request.ago_ms {
                0 => Moment::At(request.unix_ms),
                ago_ms => Moment::Ago(ago_ms),
            };
            let unix_ms = moment.unix_ms(service.unix_ms());
            let revision = call.revision_at(unix_ms).await?.0;
            encode(&history::RevisionAtResponse { revision, unix_ms })
        }
        Rpc::RaiseRevision => {
            let request: history::RaiseRevisionRequest = decode(message)?;
            let revision = call.raise_revision(Revision(request.above)).await?.0;
            encode(&history::RaiseRevisionResponse { revision })
        }
        Rpc::Changes => {
            let request: history::ChangesRequest = decode(message)?;
            let limit = convert::limit(request.limit);
            let (changes, compacted) = call.changes(request.key, limit).await?;
            let changes = changes.iter().map(convert::change).collect();
            encode(&history::ChangesResponse {
                changes,
                compact_revision: compacted.0,
            })
        }
        _ => not_unary(),
    }
}

async fn lease(
    service: &Service,
    call: Call<'_>,
    rpc: Rpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    let header = |revision| Some(convert::header(&service.member(), revision));
    match rpc {
        Rpc::LeaseGrant => {
            let request: pb::LeaseGrantRequest = decode(message)?;
            let (revision, id, ttl) = call.grant(LeaseId(request.id), request.ttl).await?;
            encode(&pb::LeaseGrantResponse {
                header: header(revision),
                id: id.0,
                ttl: ttl.cast_signed(),
                error: String::new(),
            })
        }
        Rpc::LeaseRevoke => {
            let request: pb::LeaseRevokeRequest = decode(message)?;
            let header = header(call.revoke(LeaseId(request.id)).await?);
            encode(&pb::LeaseRevokeResponse { header })
        }
        Rpc::LeaseTimeToLive => {
            let pb::LeaseTimeToLiveRequest { id, keys } = decode(message)?;
            let (revision, found) = call.time_to_live(LeaseId(id), keys).await?;
            encode(&pb::LeaseTimeToLiveResponse {
                header: header(revision),
                id,
                ttl: found
                    .as_ref()
                    .map_or(-1, |lease| lease.remaining.cast_signed()),
                granted_ttl: found
                    .as_ref()
                    .map_or(0, |lease| lease.granted.cast_signed()),
                keys: found.map(|it| it.keys).unwrap_or_default(),
            })
        }
        Rpc::LeaseLeases => {
            let _: pb::LeaseLeasesRequest = decode(message)?;
            let (revision, ids) = call.leases().await?;
            let leases = ids.iter().map(|id| pb::LeaseStatus { id: id.0 }).collect();
            let header = header(revision);
            encode(&pb::LeaseLeasesResponse { header, leases })
        }
        _ => not_unary(),
    }
}

/// As in etcd, the code is `Unknown`, unless the client should try another member.
fn election_error(service: &Service, error: Status) -> Status {
    match error.code {
        Code::Unavailable if !service.serving().keeps_clients() => error,
        _ => Status::new(Code::Unknown, error.message),
    }
}

/// Serves etcd's Lock and Election services.
async fn election(
    service: &Service,
    call: Call<'_>,
    rpc: Rpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    let header = |revision| Some(convert::header(&service.member(), revision));
    match rpc {
        Rpc::Lock => {
            let v3lockpb::LockRequest { name, lease } = decode(message)?;
            let turn = call.campaign(&name, LeaseId(lease), Bytes::new());
            let (revision, claim) = turn.await?;
            let header = header(revision);
            let key = claim.key;
            encode(&v3lockpb::LockResponse { header, key })
        }
        Rpc::Unlock => {
            let v3lockpb::UnlockRequest { key } = decode(message)?;
            let header = header(call.unlock(key).await?);
            encode(&v3lockpb::UnlockResponse { header })
        }
        Rpc::Campaign => {
            let v3electionpb::CampaignRequest { name, lease, value } = decode(message)?;
            let turn = call.campaign(&name, LeaseId(lease), value);
            let (revision, claim) = turn.await?;
            let leader = Some(v3electionpb::LeaderKey {
                name,
                key: claim.key,
                rev: claim.revision.0,
                lease: claim.lease.0,
            });
            let header = header(revision);
            encode(&v3electionpb::CampaignResponse { header, leader })
        }
        Rpc::Proclaim => {
            let v3electionpb::ProclaimRequest { leader, value } = decode(message)?;
            let header = header(call.proclaim(&claim(leader)?, value).await?);
            encode(&v3electionpb::ProclaimResponse { header })
        }
        Rpc::Resign => {
            let v3electionpb::ResignRequest { leader } = decode(message)?;
            let header = header(call.resign(&claim(leader)?).await?);
            encode(&v3electionpb::ResignResponse { header })
        }
        Rpc::Leader => {
            let v3electionpb::LeaderRequest { name } = decode(message)?;
            let (revision, kv) = call.leader(&name).await?;
            let kv = kv.ok_or_else(|| Status::new(Code::Unknown, "election: no leader"))?;
            let header = header(revision);
            let kv = Some(convert::key_value(kv));
            encode(&v3electionpb::LeaderResponse { header, kv })
        }
        _ => not_unary(),
    }
}

fn claim(leader: Option<v3electionpb::LeaderKey>) -> Result<Claim, Status> {
    let missing = || Status::new(Code::Unknown, "\"leader\" field must be provided");
    let leader = leader.ok_or_else(missing)?;
    Ok(Claim {
        key: leader.key,
        revision: Revision(leader.rev),
        lease: LeaseId(leader.lease),
    })
}

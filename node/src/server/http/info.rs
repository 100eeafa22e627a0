//! `/version`, `/status` and `/metrics`, which report this member's local state without contacting
//! its peers.

use super::reply;
use crate::server::context::Context;
use crate::service::{Member, MemberStatus, Standing, Verdict, name_of};
use bytes::Bytes;
use http::{Response, StatusCode};
use quorate_api::limits::{ETCD_CLUSTER_VERSION, ETCD_STORAGE_VERSION, ETCD_VERSION};
use serde::Serialize;

#[derive(Serialize)]
struct Version {
    etcdserver: &'static str,
    etcdcluster: &'static str,
    storage: &'static str,
    quorate: &'static str,
}

pub fn version(context: &Context) -> Response<Bytes> {
    let (etcdcluster, storage) = match context.service.standing().stored {
        Some(_) => (ETCD_CLUSTER_VERSION, ETCD_STORAGE_VERSION),
        None => ("not_decided", "unknown"),
    };
    let body = Version {
        etcdserver: ETCD_VERSION,
        etcdcluster,
        storage,
        quorate: env!("CARGO_PKG_VERSION"),
    };
    reply::json(StatusCode::OK, &body)
}

/// The body of `/status`. IDs are hexadecimal strings, because JSON numbers cannot hold 64 bits.
#[derive(Serialize)]
struct StatusJson<'a> {
    name: &'a str,
    health: HealthJson,
    version: &'static str,
    feature_level: u32,
    /// The time until the feature level rises. Absent unless all members support a higher one.
    feature_level_rises_in_seconds: Option<u64>,
    phase: &'static str,
    /// The serving state. If it is not `serving`, `errors` gives the reason.
    serving: &'static str,
    role: &'static str,
    cluster_id: String,
    cluster_uuid: Option<String>,
    member_id: String,
    leader_id: String,
    incarnation: u64,
    term: u64,
    commit_index: u64,
    applied_index: u64,
    durable_index: u64,
    last_index: u64,
    last_term: u64,
    config_index: u64,
    config_settled: bool,
    revision: i64,
    compact_revision: i64,
    keys: u64,
    db_size_bytes: u64,
    db_size_in_use_bytes: u64,
    /// The storage quota, which is absent if there is no limit.
    quota_bytes: Option<u64>,
    disk_bytes: u64,
    disk_free_bytes: u64,
    /// The problems that impair this member, including alarms.
    errors: Vec<String>,
    /// How far the system clock is ahead of the time that the member uses for timestamps.
    clock_skew_ms: i64,
    clock_warning: Option<String>,
    /// Names the members whose disks are stalled.
    disk_warning: Option<String>,
    /// Describes a certificate or CA that has expired or soon will.
    certificate_warning: Option<String>,
    inflight_requests: usize,
    members: Vec<MemberJson<'a>>,
}

/// The verdict on the cluster's health.
#[derive(Serialize)]
struct HealthJson {
    verdict: &'static str,
    summary: String,
    failures_tolerated: Option<u64>,
    faults: Vec<FaultJson>,
    backup: &'static str,
}

#[derive(Serialize)]
struct FaultJson {
    id: String,
    name: String,
    reason: &'static str,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    id: String,
    name: &'a str,
    role: &'static str,
    leader: bool,
    peer_urls: &'a [String],
    client_urls: &'a [String],
    /// The peer's version. Like `max_feature_level`, it is absent until the peer is connected.
    version: Option<&'a str>,
    max_feature_level: Option<u32>,
    /// The peer's last replicated log index. Only the leader reports replication progress.
    matched_index: Option<u64>,
    last_contact_ms: Option<u128>,
    connected: Option<bool>,
}

pub fn status(context: &Context) -> Response<Bytes> {
    status_of(context, &context.service.standing())
}

pub fn status_of(context: &Context, standing: &Standing) -> Response<Bytes> {
    let member = &standing.member;
    let stored = &standing.stored;
    let body = StatusJson {
        name: &context.config.name,
        health: health_json(member, &standing.verdict),
        version: env!("CARGO_PKG_VERSION"),
        feature_level: member.versions.feature_level.0,
        feature_level_rises_in_seconds: member.versions.rises_in_s,
        phase: member.phase.as_str(),
        serving: member.serving.as_str(),
        role: member.role.as_str(),
        cluster_id: format!("{:x}", member.cluster_id),
        cluster_uuid: member
            .cluster_uuid
            .map(|uuid| uuid::Uuid::from_bytes(uuid).hyphenated().to_string()),
        member_id: format!("{:x}", member.member_id),
        leader_id: format!("{:x}", member.leader),
        incarnation: member.incarnation,
        term: member.term,
        commit_index: member.commit,
        applied_index: member.applied,
        durable_index: member.durable,
        last_index: member.last,
        last_term: member.last_term,
        config_index: member.membership_index,
        config_settled: member.membership_settled,
        revision: stored.map_or(0, |stored| stored.revision.0),
        compact_revision: stored.map_or(-1, |stored| stored.compact_revision.0),
        keys: stored.map_or(0, |stored| stored.keys),
        db_size_bytes: stored.map_or(0, |stored| stored.size_bytes),
        db_size_in_use_bytes: stored.map_or(0, |stored| stored.in_use_bytes),
        quota_bytes: standing.quota_bytes,
        disk_bytes: standing.disk.total_bytes,
        disk_free_bytes: standing.disk.free_bytes,
        errors: standing.errors(),
        clock_skew_ms: standing.clock_skew_ms,
        clock_warning: standing.clock_warning(),
        disk_warning: standing.disk_warning(),
        certificate_warning: context.tls.expiry_warning(),
        inflight_requests: standing.inflight_requests,
        members: member
            .members
            .iter()
            .map(|other| member_json(member, other))
            .collect(),
    };
    reply::json(StatusCode::OK, &body)
}

fn health_json(own: &MemberStatus, verdict: &Verdict) -> HealthJson {
    let faults = verdict.faults.iter().map(|(id, fault)| FaultJson {
        id: format!("{id:x}"),
        name: name_of(own, *id),
        reason: fault.as_str(),
    });

    HealthJson {
        verdict: verdict.health().as_str(),
        summary: verdict.summary(own),
        failures_tolerated: verdict.failures_tolerated,
        faults: faults.collect(),
        backup: verdict.backup.as_str(),
    }
}

fn member_json<'a>(own: &'a MemberStatus, member: &'a Member) -> MemberJson<'a> {
    let peer = own.peers.iter().find(|peer| peer.id == member.id);
    let capabilities = own.versions.members.get(&member.id);
    MemberJson {
        version: capabilities.map(|it| &*it.version),
        max_feature_level: capabilities.map(|it| it.max_level.0),
        id: format!("{:x}", member.id),
        name: &member.name,
        role: if member.learner { "learner" } else { "voter" },
        leader: member.id == own.leader,
        peer_urls: &member.peer_urls,
        client_urls: &member.client_urls,
        matched_index: peer.and_then(|peer| peer.matched),
        last_contact_ms: peer
            .and_then(|peer| peer.last_contact)
            .map(|age| age.as_millis()),
        connected: peer.map(|peer| peer.connected),
    }
}

pub fn metrics(context: &Context) -> Response<Bytes> {
    context.tls.refresh();
    reply::typed(
        StatusCode::OK,
        "text/plain; version=0.0.4; charset=utf-8",
        context.service.render_metrics(),
    )
}

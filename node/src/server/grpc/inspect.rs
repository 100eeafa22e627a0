//! Converts the calls of `quorate.inspect.v1` from and to their messages.
//!
//! Must not know: frames, the permission rules.

use super::methods::InspectRpc;
use super::protobuf::{decode, encode};
use crate::server::context::Context;
use crate::server::http::info;
use crate::service::{Call, ListedClaim, ListedLease, LoadRow, Rights, SlowRequest, Status};
use bytes::Bytes;
use quorate_api::document::Document;
use quorate_api::inspect::v1 as pb;
use quorate_kv::{Browse, Child, Interval, KeyValue, LeaseId, Page, RangeRequest, Revision};

pub async fn answer(
    context: &Context,
    call: Call<'_>,
    rpc: InspectRpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    match rpc {
        InspectRpc::Children => {
            let it: pb::ChildrenRequest = decode(message)?;
            let browse = browse(it.prefix, it.from, it.limit, it.revision);
            encode(&page(call.children(browse, it.delimiter).await?))
        }
        InspectRpc::Search => {
            let it: pb::SearchRequest = decode(message)?;
            let browse = browse(it.prefix, it.from, it.limit, it.revision);
            encode(&page(call.search(browse, it.text, it.in_values).await?))
        }
        InspectRpc::Render => {
            let it: pb::RenderRequest = decode(message)?;
            let request = RangeRequest {
                revision: Revision(it.revision),
                ..RangeRequest::new(Interval::Key(it.key))
            };
            call.render(request, |found| encode(&render(found))).await
        }
        InspectRpc::Leases => {
            let it: pb::LeasesRequest = decode(message)?;
            let from = LeaseId(it.from.unwrap_or(i64::MIN));
            let (leases, next) = call.listed_leases(from).await?;
            encode(&pb::LeasesResponse {
                leases: leases.into_iter().map(lease).collect(),
                next: next.map(|id| id.0),
            })
        }
        InspectRpc::Claims => {
            let it: pb::ClaimsRequest = decode(message)?;
            let (claims, next) = call.claims(it.from).await?;
            encode(&pb::ClaimsResponse {
                claims: claims.into_iter().map(claim).collect(),
                next: next.unwrap_or_default(),
            })
        }
        InspectRpc::Rights => encode(&rights(call.rights().await?)),
        InspectRpc::Overview => encode(&overview(context, call, decode(message)?).await?),
        InspectRpc::Load => encode(&load(context, call).await?),
        InspectRpc::SlowRequests => {
            let (threshold_ms, requests) = call.slow_requests().await?;
            encode(&pb::SlowRequestsResponse {
                threshold_ms,
                requests: requests.into_iter().map(slow_request).collect(),
            })
        }
    }
}

fn browse(prefix: Bytes, from: Bytes, limit: u32, revision: i64) -> Browse {
    Browse {
        prefix,
        from,
        limit: limit as usize,
        revision: Revision(revision),
    }
}

fn page(page: Page) -> pb::Page {
    let child = |child: Child| pb::Child {
        key: child.key,
        is_folder: child.is_folder,
        keys: child.keys,
        bytes: child.bytes,
        mod_revision: child.mod_revision.0,
        is_partial: child.is_partial,
    };
    pb::Page {
        revision: page.revision.0,
        children: page.children.into_iter().map(child).collect(),
        next: page.next.unwrap_or_default(),
    }
}

fn render(found: &KeyValue) -> pb::RenderResponse {
    let mut rendered = pb::RenderResponse::default();
    match Document::read(&found.value, found.mod_revision.0) {
        Ok(Some(document)) => {
            rendered.kind = document.kind().unwrap_or_default().to_owned();
            rendered.json = document.json();
            rendered.yaml = document.yaml();
        }
        Ok(None) => {}
        Err(why) => rendered.problem = why.to_string(),
    }
    rendered
}

fn lease(lease: ListedLease) -> pb::Lease {
    pb::Lease {
        id: lease.id.0,
        ttl: lease.ttl,
        remaining_ms: lease.remaining_ms,
        key_count: lease.key_count as u64,
        keys: lease.keys,
        is_revocable: lease.is_revocable,
    }
}

fn claim(claim: ListedClaim) -> pb::Claim {
    pb::Claim {
        key: claim.key,
        lease: claim.lease.0,
        create_revision: claim.create_revision.0,
        unix_ms: claim.written.unix_ms,
        author: claim.written.author.to_string(),
    }
}

fn rights(rights: Rights) -> pb::RightsResponse {
    let span = |interval: &Interval| pb::Span {
        start: interval.start().clone(),
        end: interval.end().unwrap_or_default(),
    };
    pb::RightsResponse {
        is_auth_enabled: rights.is_auth_enabled,
        user: rights.user.as_deref().unwrap_or_default().to_owned(),
        is_root: rights.granted.is_root,
        reads: rights.granted.reads.iter().map(span).collect(),
        writes: rights.granted.writes.iter().map(span).collect(),
        is_read_only: rights.is_read_only,
    }
}

async fn overview(
    context: &Context,
    call: Call<'_>,
    request: pb::OverviewRequest,
) -> Result<pb::OverviewResponse, Status> {
    let (standing, briefing) = call.overview().await?;
    let (operator_status, operator_status_age_ms) = briefing.unwrap_or_default();
    let metrics = request
        .with_metrics
        .then(|| info::metrics(context).into_body());
    let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
    Ok(pb::OverviewResponse {
        status: text(info::status_of(context, &standing).into_body()),
        operator_status: operator_status.to_string(),
        operator_status_age_ms,
        metrics: metrics.map(text).unwrap_or_default(),
    })
}

async fn load(context: &Context, call: Call<'_>) -> Result<pb::LoadResponse, Status> {
    let report = call.load().await?;
    let member = context.service.member();
    Ok(pb::LoadResponse {
        cluster_id: member.cluster_id,
        member_id: member.member_id,
        uptime_us: report.uptime_us,
        clients: report.clients.into_iter().map(load_row).collect(),
        users: report.users.into_iter().map(load_row).collect(),
        prefixes: report.prefixes.into_iter().map(load_row).collect(),
    })
}

fn load_row(row: LoadRow) -> pb::LoadRow {
    let activities = row.counters.activities();
    let activities = activities.map(|(kind, totals)| pb::LoadActivity {
        kind: kind.to_owned(),
        count: totals.count,
        bytes: totals.bytes,
        time_us: totals.time_us,
    });
    pb::LoadRow {
        id: row.id,
        user: row.user,
        keyspace: row.keyspace.as_deref().unwrap_or_default().to_owned(),
        address: row.address.map(|it| it.to_string()).unwrap_or_default(),
        prefix: row.prefix,
        work: row.counters.work,
        activities: activities.collect(),
    }
}

fn slow_request(request: SlowRequest) -> pb::SlowRequest {
    let [check_us, room_us, quorum_us, read_us] = request.phases_ns.map(|ns| ns / 1000);
    pb::SlowRequest {
        unix_ms: request.unix_ms,
        kind: request.kind.to_owned(),
        key: request.key,
        caller: request.caller.to_string(),
        error: request
            .error
            .map(|it| it.message.into_owned())
            .unwrap_or_default(),
        check_us,
        room_us,
        quorum_us,
        read_us,
    }
}

//! Converts the calls of `quorate.keyspace.v1` from and to their messages.

use super::keyspace_moves::{credentials_message, export, step};
use super::methods::KeyspaceRpc;
use super::protobuf::{decode, encode};
use crate::service::{Call, Listed, Status};
use bytes::Bytes;
use prost::Message as _;
use quorate_api::keyspace::v1 as pb;
use quorate_api::routes;
use quorate_kv::Interval;
use quorate_kv::keyspace::{
    self as stored, KeyspaceOp, Limits, Partition, RouteChange, Serving, Settings, Stage, Table,
    Tombstone,
};
use std::sync::Arc;

pub async fn answer(call: Call<'_>, rpc: KeyspaceRpc, message: Bytes) -> Result<Bytes, Status> {
    match rpc {
        KeyspaceRpc::List => encode(&list(call, decode(message)?).await?),
        KeyspaceRpc::Set => encode(&set(call, decode(message)?).await?),
        KeyspaceRpc::Remove => encode(&remove(call, decode(message)?).await?),
        KeyspaceRpc::Routes => {
            let pb::RoutesRequest {} = decode(message)?;
            let routes = call.routes().await?.as_ref().map(routes_message);
            encode(&pb::RoutesResponse { routes })
        }
        KeyspaceRpc::Export => encode(&export(call, decode(message)?).await?),
        KeyspaceRpc::Move => encode(&step(call, decode(message)?).await?),
    }
}

/// Serves the Keyspace service's `List` call.
pub async fn list(call: Call<'_>, request: pb::ListRequest) -> Result<pb::ListResponse, Status> {
    let name = Some(&*request.name).filter(|name| !name.is_empty());
    let found = call.keyspaces(name).await?;
    let tombstone = |(client, tombstone): (Arc<str>, Tombstone)| pb::Tombstone {
        client: client.to_string(),
        keyspace: tombstone.keyspace.to_string(),
        generation: tombstone.generation,
        move_id: tombstone.moved.map_or(0, |(id, _)| id),
    };
    let message = |listed: &Listed| {
        let mut message = keyspace(listed, found.cluster_id);
        if request.credentials {
            let credentials = listed.keyspace.credentials(&found.auth);
            message.credentials = credentials.map(credentials_message);
        }
        message
    };
    Ok(pb::ListResponse {
        keyspaces: found.keyspaces.iter().map(message).collect(),
        tombstones: found.tombstones.into_iter().map(tombstone).collect(),
        feature_level: found.feature_level.0,
        cluster_id: found.cluster_id,
        revision: found.revision.0,
        inbound_moves: found.inbound_moves,
    })
}

/// Serves the Keyspace service's `Set` call.
pub async fn set(call: Call<'_>, request: pb::SetRequest) -> Result<pb::SetResponse, Status> {
    let routes = request.routes.map(|it| route_change(&request.name, it));
    let routes = match routes.transpose() {
        Ok(routes) => routes.map(Arc::new),
        Err(why) => return Err(call.invalid_change(why).await),
    };
    let op = KeyspaceOp::Set {
        routes,
        name: request.name.into(),
        generation: request.generation,
        settings: settings(request.settings.unwrap_or_default()),
    };
    let generation = call.change_keyspace(op).await?.generation;
    Ok(pb::SetResponse { generation })
}

pub async fn remove(
    call: Call<'_>,
    request: pb::RemoveRequest,
) -> Result<pb::RemoveResponse, Status> {
    let op = KeyspaceOp::Remove {
        name: request.name.into(),
        generation: request.generation,
        deletes_keys: request.delete_keys,
    };
    call.change_keyspace(op).await?;
    Ok(pb::RemoveResponse {})
}

/// Validates a routing table, and computes the stored key ranges of each of its partitions.
fn route_change(name: &str, change: pb::RouteChange) -> Result<RouteChange, String> {
    let message = change.routes.unwrap_or_default();
    let pieces = routes::Table::new(message.clone())?.split(&[0], &[0]);
    let prefix = stored::prefix(name);
    let end = Interval::prefix(prefix.clone()).end().unwrap_or_default();
    let with_prefix = |key: &[u8]| Bytes::from([&prefix[..], key].concat());
    let span = |piece: &routes::Piece| match &piece.range_end[..] {
        [0] => (with_prefix(&piece.key), end.clone()),
        range_end => (with_prefix(&piece.key), with_prefix(range_end)),
    };
    let partition = |(index, wire): (usize, pb::Partition)| Partition {
        name: wire.name,
        endpoints: wire.endpoints,
        prefixes: wire.prefixes,
        spans: pieces
            .iter()
            .filter(|it| it.partition == index)
            .map(span)
            .collect(),
    };
    let partitions = message.partitions.into_iter().enumerate();
    let table = Table {
        own: message.partition,
        partitions: partitions.map(partition).collect(),
    };
    let commits = change.commit;
    Ok(RouteChange { table, commits })
}

fn routes_message(table: &Table) -> pb::Routes {
    let partition = |partition: &Partition| pb::Partition {
        name: partition.name.clone(),
        endpoints: partition.endpoints.clone(),
        prefixes: partition.prefixes.clone(),
    };
    pb::Routes {
        partition: table.own.clone(),
        partitions: table.partitions.iter().map(partition).collect(),
    }
}

fn settings(settings: pb::Settings) -> Settings {
    Settings {
        clients: settings.clients.into_iter().map(Into::into).collect(),
        limits: Limits {
            quota_bytes: settings.quota_bytes,
            requests_per_second: settings.requests_per_second,
            write_bytes_per_second: settings.write_bytes_per_second,
        },
        serving: match settings.suspended {
            true => Serving::Suspended,
            false => Serving::Active,
        },
    }
}

fn keyspace(listed: &Listed, cluster_id: u64) -> pb::Keyspace {
    let Listed {
        keyspace,
        usage,
        share,
        full_reason,
    } = listed;
    let Settings {
        clients,
        limits,
        serving,
    } = &keyspace.settings;
    let (stage, move_id, progress) = match &keyspace.stage {
        Stage::Active => (pb::Stage::Active, 0, None),
        Stage::Filling { progress } => {
            let progress = pb::Progress::decode(progress.clone()).ok();
            (pb::Stage::Filling, keyspace.arrived_by, progress)
        }
        Stage::Frozen { move_id } => (pb::Stage::Frozen, *move_id, None),
        Stage::Moved { move_id, .. } => (pb::Stage::Moved, *move_id, None),
    };
    pb::Keyspace {
        id: keyspace.id,
        identity: keyspace.identity(cluster_id),
        stored_bytes: share.used.stored_bytes,
        share_bytes: share.allowed.stored_bytes,
        full_reason: full_reason.clone().unwrap_or_default(),
        routes: keyspace.routing.table.as_ref().map(routes_message),
        next_routes: keyspace.routing.next.as_ref().map(routes_message),
        stage: stage.into(),
        move_id,
        progress,
        arrived_by: keyspace.arrived_by,
        created_revision: keyspace.created.0,
        name: keyspace.name.to_string(),
        generation: keyspace.generation,
        settings: Some(pb::Settings {
            clients: clients.iter().map(ToString::to_string).collect(),
            quota_bytes: limits.quota_bytes,
            requests_per_second: limits.requests_per_second,
            write_bytes_per_second: limits.write_bytes_per_second,
            suspended: *serving == Serving::Suspended,
        }),
        keys: usage.keys,
        leases: usage.leases,
        used_bytes: usage.bytes,
        compact_revision: keyspace.compacted.0.max(0),
        credentials: None,
        restoring: keyspace
            .lineage
            .restoring
            .as_ref()
            .map(|restoring| pb::Restoring {
                revision: restoring.revision.0,
                request: restoring.request.clone(),
            }),
    }
}

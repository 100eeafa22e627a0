//! Converts the calls of `quorate.keyspace.v1` from and to their messages.

use super::methods::KeyspaceRpc;
use super::protobuf::{decode, encode};
use crate::service::{Call, Status};
use bytes::Bytes;
use quorate_api::keyspace::v1 as pb;
use quorate_kv::keyspace::{Keyspace, KeyspaceOp, Limits, Serving, Settings, Usage};

pub async fn answer(call: Call<'_>, rpc: KeyspaceRpc, message: Bytes) -> Result<Bytes, Status> {
    match rpc {
        KeyspaceRpc::List => {
            let pb::ListRequest { name } = decode(message)?;
            let found = call
                .keyspaces(Some(&*name).filter(|it| !it.is_empty()))
                .await?;
            let keyspaces = found
                .iter()
                .map(|(it, usage)| keyspace(it, *usage))
                .collect();
            encode(&pb::ListResponse { keyspaces })
        }
        KeyspaceRpc::Set => {
            let request: pb::SetRequest = decode(message)?;
            let op = KeyspaceOp::Set {
                name: request.name.into(),
                generation: request.generation,
                settings: settings(request.settings.unwrap_or_default()),
            };
            let generation = call.change_keyspace(op).await?.generation;
            encode(&pb::SetResponse { generation })
        }
        KeyspaceRpc::Remove => {
            let request: pb::RemoveRequest = decode(message)?;
            let op = KeyspaceOp::Remove {
                name: request.name.into(),
                generation: request.generation,
                deletes_keys: request.delete_keys,
            };
            call.change_keyspace(op).await?;
            encode(&pb::RemoveResponse {})
        }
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

fn keyspace(keyspace: &Keyspace, usage: Usage) -> pb::Keyspace {
    let Settings {
        clients,
        limits,
        serving,
    } = &keyspace.settings;
    pb::Keyspace {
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
    }
}

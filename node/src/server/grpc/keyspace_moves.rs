//! Converts the calls that move a keyspace from and to their messages.

use crate::service::{Call, Status};
use bytes::Bytes;
use prost::Message as _;
use quorate_api::keyspace::v1 as pb;
use quorate_api::keyspace::v1::credential::User;
use quorate_api::keyspace::v1::cursor::Position;
use quorate_api::keyspace::v1::move_request::Step;
use quorate_api::routes::check_endpoints;
use quorate_kv::keyspace::{
    Changes, ClientCredentials, Credential, Entry, Keyspace, KeyspaceError, KeyspaceOp, MoveStep,
    Page, Restoring,
};
use quorate_kv::{self as kv, LeaseId, Reader, Revision};
use std::sync::Arc;

/// The maximum size of one exported page of a keyspace. A single larger entry gets its own page.
const PAGE_BYTES_MAX: u64 = 512 << 10;

/// Serves the `Export` call, which reads a keyspace's data for a move to another cluster.
pub async fn export(
    call: Call<'_>,
    request: pb::ExportRequest,
) -> Result<pb::ExportResponse, Status> {
    let name = request.name.clone();
    let read = call.export_keyspace(&name, move |reader, keyspace| {
        read(reader, keyspace, request)
    });
    Ok(read.await?.unwrap_or(pb::ExportResponse {
        unreadable: true,
        ..pb::ExportResponse::default()
    }))
}

fn read(
    reader: &Reader,
    keyspace: &Keyspace,
    request: pb::ExportRequest,
) -> Result<pb::ExportResponse, kv::Error> {
    let since = Revision(request.since);
    let revision = Revision(request.revision);
    let mut response = pb::ExportResponse::default();
    let mut modified = Vec::new();
    let (page, next) = match request.from.and_then(|it| it.position) {
        None => {
            response.checksum = reader.keyspace_checksum(keyspace, revision, request.exact)?;
            return Ok(response);
        }
        Some(Position::Key(from)) => {
            let bounds = (&from, request.bytes_max.min(PAGE_BYTES_MAX));
            let (page, next);
            (page, modified, next) =
                reader.export_keys(keyspace, Changes { since, revision }, bounds)?;
            let next = next.map_or(Position::Lease(i64::MIN), Position::Key);
            (page, Some(next))
        }
        Some(Position::Lease(from)) => {
            let (page, next) = reader.export_leases(keyspace, LeaseId(from));
            (page, next.map(|id| Position::Lease(id.0)))
        }
    };
    let entries = &mut response.page.insert(page_message(page)).entries;
    for (entry, modified) in entries.iter_mut().zip(modified).filter(|_| request.exact) {
        entry.mod_revision = modified.0;
    }
    response.next = next.map(|it| pb::Cursor { position: Some(it) });
    Ok(response)
}

/// Serves the `Move` call, which runs one step of a keyspace's move to another cluster.
pub async fn step(call: Call<'_>, request: pb::MoveRequest) -> Result<pb::MoveResponse, Status> {
    let mut bytes = 0;
    let step = match request.step {
        None => return Err(call.invalid_change(KeyspaceError::InvalidStep).await),
        Some(Step::Prepare(prepare)) => {
            bytes = prepare.bytes;
            let revision = Revision(prepare.revision);
            let progress = encoded(prepare.progress);
            match prepare.identity {
                0 => MoveStep::Prepare { revision, progress },
                identity => MoveStep::PrepareExact { identity, progress },
            }
        }
        Some(Step::Import(import)) => import_step(import),
        Some(Step::Serve(serve)) => {
            let known = serve.above_revision;
            let floor = serve.above_all.then(|| call.unreached_revision(known));
            let above = Revision(known).max(floor.unwrap_or_default());
            MoveStep::Serve { above }
        }
        Some(Step::Restore(restore)) => {
            bytes = restore.bytes;
            MoveStep::Restore(restore.restoring.map(|restoring| Restoring {
                revision: Revision(restoring.revision),
                request: restoring.request,
            }))
        }
        Some(Step::Bind(bind)) => MoveStep::Bind {
            credentials: credentials(bind.credentials.unwrap_or_default()),
            adopted: bind.adopted_users.into_iter().map(Into::into).collect(),
        },
        Some(Step::Freeze(_)) => MoveStep::Freeze,
        Some(Step::Thaw(_)) => MoveStep::Thaw,
        Some(Step::Seal(seal)) => {
            if let Err(why) = check_endpoints(&seal.endpoints) {
                return Err(call.invalid_change(why).await);
            }
            MoveStep::Seal {
                below: Revision(seal.below_revision),
                endpoints: seal.endpoints,
            }
        }
        Some(Step::Activate(_)) => MoveStep::Activate,
        Some(Step::Discard(_)) => MoveStep::Discard,
    };
    let op = KeyspaceOp::Move {
        name: request.name.into(),
        generation: request.generation,
        move_id: request.move_id,
        step: Arc::new(step),
    };
    let generation = call.move_keyspace(op, bytes).await?.generation;
    Ok(pb::MoveResponse { generation })
}

fn encoded(progress: Option<pb::Progress>) -> Bytes {
    Bytes::from(progress.unwrap_or_default().encode_to_vec())
}

fn import_step(import: pb::move_request::Import) -> MoveStep {
    let is_exact = import.progress.as_ref().is_some_and(|it| it.exact);
    let message = import.page.unwrap_or_default();
    let modified = Vec::from_iter(message.entries.iter().map(|it| Revision(it.mod_revision)));
    let page = page(message);
    let progress = encoded(import.progress);
    match is_exact {
        true => MoveStep::ImportExact {
            page,
            modified,
            progress,
        },
        false => MoveStep::Import { page, progress },
    }
}

fn credentials(message: pb::Credentials) -> ClientCredentials {
    let entry = |message: pb::Credential| {
        let credential = match message.user {
            None => Credential::NoUser,
            Some(User::NoPassword(_)) => Credential::NoPassword,
            Some(User::PasswordHash(hash)) => Credential::Password(hash),
        };
        (message.client.into(), credential)
    };
    message.clients.into_iter().map(entry).collect()
}

pub(super) fn credentials_message(credentials: ClientCredentials) -> pb::Credentials {
    let message = |(client, credential): (Arc<str>, Credential)| pb::Credential {
        client: client.to_string(),
        user: match credential {
            Credential::NoUser => None,
            Credential::NoPassword => Some(User::NoPassword(true)),
            Credential::Password(hash) => Some(User::PasswordHash(hash)),
        },
    };
    pb::Credentials {
        clients: credentials.into_iter().map(message).collect(),
    }
}

fn page(page: pb::Page) -> Page {
    let entry = |entry: pb::Entry| Entry {
        key: entry.key,
        value: entry.value,
        created: Revision(entry.create_revision),
        version: entry.version,
        lease: LeaseId(entry.lease),
    };
    Page {
        entries: page.entries.into_iter().map(entry).collect(),
        leases: page
            .leases
            .iter()
            .map(|lease| (LeaseId(lease.id), lease.ttl))
            .collect(),
        lease_span: page
            .lease_span
            .map(|span| (LeaseId(span.first), LeaseId(span.last))),
    }
}

fn page_message(page: Page) -> pb::Page {
    let entry = |entry: Entry| pb::Entry {
        key: entry.key,
        value: entry.value,
        create_revision: entry.created.0,
        version: entry.version,
        lease: entry.lease.0,
        mod_revision: 0,
    };
    let lease = |(id, ttl): (LeaseId, u64)| pb::Lease { id: id.0, ttl };
    let span = |(first, last): (LeaseId, LeaseId)| pb::LeaseSpan {
        first: first.0,
        last: last.0,
    };
    pb::Page {
        entries: page.entries.into_iter().map(entry).collect(),
        leases: page.leases.into_iter().map(lease).collect(),
        lease_span: page.lease_span.map(span),
    }
}

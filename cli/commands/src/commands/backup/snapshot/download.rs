//! Downloads a snapshot of a running cluster, from a member that has every acknowledged write.
//!
//! etcd and Quorate both serve a snapshot without a quorum, so the client must check that first.

use clap::Args;
use quorate_api::client::{self as api, Connection, KeyRange, Kind};
use quorate_api::etcdserverpb::{RangeRequest, ResponseHeader, SnapshotRequest, StatusRequest};
use quorate_node::snapshot::{FORMAT_METADATA, Format};
use ring::digest::{Context, SHA256};
use std::error::Error;
use std::path::Path;
use tokio::signal::unix::{SignalKind, signal};
use tonic::metadata::MetadataValue;

use super::part::Part;
use super::source::failed;
use crate::client::current::{FENCED, USE_SUCCESSOR};
use crate::client::remedy::needing_root;
use crate::client::{Client, boxed, rpc};
use crate::failure::Failure;
use crate::options::Common;
use crate::output::{hex, progress};

const NOT_SAVED: &str = "not saved";
const EXPORT_OFFLINE: &str = "A login with a password also needs a leader. To save a member's data \
                              without one, stop it and run `quorate snapshot export FILE --from DIR`";

#[derive(Args, Clone, Copy, Debug)]
pub struct Stale {
    /// Save a store that has no quorum or a CORRUPT alarm, even over an existing file. It may lack
    /// acknowledged writes.
    #[arg(long)]
    pub allow_stale: bool,
}

/// The member that a snapshot is taken from. Without a quorum, it has the highest revision.
struct Origin {
    connection: Connection,
    /// Has the member's ID, and a revision that the snapshot includes.
    header: ResponseHeader,
    has_quorum: bool,
}

/// Returns the verified download, and the header that names its member and revision.
pub async fn download(
    common: &Common,
    file: &Path,
    format: Format,
    stale: Stale,
) -> Result<(Part, ResponseHeader), Failure> {
    let client = Client::new(common)?;
    let received = receive(&client, file, format, stale).await;
    received.map_err(|error| failed(file, &*error))
}

async fn choose(client: &Client, file: &Path, stale: Stale) -> Result<Origin, Failure> {
    let read = RangeRequest {
        count_only: true,
        ..KeyRange::one(&[0]).request()
    };
    let failure = match boxed::open(&client.api, rpc!(kv.range(read.clone()))).await {
        Ok((read, connection)) => {
            check_alarms(client, stale).await?;
            return Ok(Origin {
                connection,
                header: read.header.unwrap_or_default(),
                has_quorum: true,
            });
        }
        Err(error) if is_denial(&error) => return Err(client.explain(NOT_SAVED)(error)),
        Err(error) if error.kind() == Kind::NoLeader => {
            client.explain(NOT_SAVED)(error).and(EXPORT_OFFLINE)
        }
        Err(error) => client.explain(NOT_SAVED)(error),
    };
    let responding = responding(client).await;
    let is_alone = responding.len() == 1;
    let Some(origin) = responding.into_iter().max_by_key(|it| it.header.revision) else {
        return Err(failure);
    };
    let member = hex(origin.header.member_id);
    let doubt = format!(
        "member {member} cannot confirm with a quorum that it has every write. Its revision is {}",
        origin.header.revision
    );
    let is_allowed = stale.allow_stale || is_alone && !file.exists();
    accept(&doubt, "Add the other members to --endpoints", is_allowed)?;
    Ok(origin)
}

async fn check_alarms(client: &Client, stale: Stale) -> Result<(), Failure> {
    match client.is_fenced("listing the alarms").await {
        Ok(false) => Ok(()),
        Ok(true) => {
            let doubt = format!("{} {FENCED}", client.endpoints());
            accept(&doubt, USE_SUCCESSOR, stale.allow_stale)
        }
        // A store that completes no writes still serves reads, but does not list its alarms.
        Err(failure) => {
            let doubt = failure.to_string();
            let doubt = doubt
                .lines()
                .next()
                .unwrap_or_default()
                .trim_end_matches('.');
            accept(doubt, "Try again", stale.allow_stale)
        }
    }
}

/// Warns about data that may lack acknowledged writes, or rejects it.
fn accept(doubt: &str, remedy: &str, is_allowed: bool) -> Result<(), Failure> {
    if is_allowed {
        eprintln!("Warning: {doubt}.");
        return Ok(());
    }
    Err(Failure::refused(format!(
        "{NOT_SAVED}: {doubt}.\n{remedy}. To save this member's data anyway, add --allow-stale."
    )))
}

fn is_denial(error: &api::Error) -> bool {
    use tonic::Code::{InvalidArgument, PermissionDenied, Unauthenticated};
    let code = error.status().map(tonic::Status::code);
    matches!(
        code,
        Some(InvalidArgument | PermissionDenied | Unauthenticated)
    )
}

/// Returns the members that report their status.
async fn responding(client: &Client) -> Vec<Origin> {
    let mut origins = Vec::new();
    for endpoint in client.endpoints().0 {
        let Ok(member) = client.with_endpoints(&[endpoint]) else {
            continue;
        };
        let member = member.api.without_retries();
        if let Ok((status, connection)) =
            boxed::open(&member, rpc!(maintenance.status(StatusRequest {}))).await
        {
            origins.push(Origin {
                connection,
                header: status.header.unwrap_or_default(),
                has_quorum: false,
            });
        }
    }
    origins
}

async fn receive(
    client: &Client,
    file: &Path,
    format: Format,
    stale: Stale,
) -> Result<(Part, ResponseHeader), Box<dyn Error>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut part = Part::new(file)?;
    let work = async {
        let origin = choose(client, file, stale).await.map_err(needing_root)?;
        copy(client, &origin, format, &mut part).await?;
        Ok::<_, Box<dyn Error>>(origin.header)
    };
    let header = tokio::select! {
        done = work => done?,
        _ = interrupt.recv() => return Err("not saved: interrupted".into()),
        _ = terminate.recv() => return Err("not saved: interrupted".into()),
    };
    Ok((part, header))
}

async fn copy(
    client: &Client,
    origin: &Origin,
    format: Format,
    part: &mut Part,
) -> Result<(), Box<dyn Error>> {
    let mut request = tonic::Request::new(SnapshotRequest {});
    let metadata = request.metadata_mut();
    metadata.insert(FORMAT_METADATA, MetadataValue::from_static(format.name()));
    if origin.has_quorum {
        // A load balancer may connect this call to another member.
        metadata.insert("hasleader", MetadataValue::from_static("true"));
    }
    let broken = |status| needing_root(client.refusal(NOT_SAVED, &status));
    let mut maintenance = api::maintenance(origin.connection.clone());
    let mut stream = maintenance
        .snapshot(request)
        .await
        .map_err(broken)?
        .into_inner();
    // The last chunk is the SHA-256 of all earlier chunks. Hash each chunk as it arrives,
    // because rereading gigabytes would take CPU time from a member on the same host.
    let mut digest = Context::new(&SHA256);
    let mut last = Vec::new().into();
    let mut bar = None;
    while let Some(piece) = stream.message().await.map_err(broken)? {
        part.write(&piece.blob)?;
        let bytes = piece.blob.len() as u64;
        let total = bytes.saturating_add(piece.remaining_bytes);
        bar.get_or_insert_with(|| progress::bytes("Saving", total))
            .inc(bytes);
        digest.update(&std::mem::replace(&mut last, piece.blob));
    }
    match last == digest.finish().as_ref() {
        true => Ok(()),
        false => Err("not saved: the received data does not match its checksum. Try again.".into()),
    }
}

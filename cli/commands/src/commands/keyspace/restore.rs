//! `quorate keyspace restore`: returns the keys of one keyspace to an earlier time.

use clap::Args;
use quorate_api::client::{self as api, KeyRange};
use quorate_api::keyspace::v1 as pb;
use quorate_api::keyspace::v1::move_request::{Restore, Step};
use quorate_api::moment::Moment;
use tonic::{Code, Response};

use super::import::IMPORT_ID;
use super::{
    Named, find, list, listing, require_active, save, set_suspended, stored_prefix,
    warn_of_partitions,
};
use crate::client::{Client, rpc};
use crate::commands::backup::archive::ArchiveArgs;
use crate::commands::keys::changes::{self, Change, Scan};
use crate::commands::keys::diff::suggest_archive;
use crate::failure::Failure;
use crate::input::past::When;
use crate::options::{Common, Format};
use crate::output::difference::Preview;
use crate::output::{Printer, counted};

/// The lowest feature level at which a keyspace records its restore.
const RECORD_LEVEL: u32 = 5;
/// The most bytes that a change stores besides its key and its value.
const CHANGE_BYTES: usize = 64;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate keyspace restore shop --at 1h
  quorate keyspace restore shop --at 3d --archive /mnt/backups/pool-a

The keyspace is suspended while its keys change. The earlier values are written as new revisions, \
and keys that have or had a lease are skipped. For a time before a move, give the archive of the \
cluster that had the keyspace then. If the command is interrupted, run it again.")]
pub struct RestoreArgs {
    #[command(flatten)]
    keyspace: Named,
    /// A revision, an age (10m, 2h) or an RFC 3339 time.
    #[arg(long, value_name = "WHEN")]
    at: When,
    /// Accept an archive in which another keyspace had this name, such as one that was removed.
    #[arg(long, requires = "archive")]
    force: bool,
    #[command(flatten)]
    preview: Preview,
    #[command(flatten)]
    archive: ArchiveArgs,
}

pub async fn run(args: RestoreArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let name = &args.keyspace.name;
    args.at.check_is_past()?;
    let mut listed = list(&client, name).await?;
    let keyspace = listed.keyspaces.pop().ok_or_else(|| {
        Failure::refused(format!(
            "keyspace {name:?} does not exist. If it was removed, add it again, and then restore it \
             with --archive and --force."
        ))
    })?;
    require_active(&keyspace)?;
    warn_of_partitions(&keyspace);
    let range = KeyRange::prefix(stored_prefix(name).as_bytes());
    let at = point(&keyspace, args.at);
    let unreadable = |failure| match keyspace.restoring {
        Some(_) => suggest_archive(failure).and(&format!(
            "To give up the unfinished restore, run `quorate keyspace resume {name} --force`"
        )),
        None => suggest_archive(failure),
    };
    let mut then = match args.archive.scan(&range, Some(at)).await? {
        Some(scan) => scan,
        None => Scan::new(&client, &range, at).await.map_err(unreadable)?,
    };
    check_same_tenant(&keyspace, &mut then, args.force)?;
    let mut all = changes_to(&mut then, &client, &range).await?;
    let printer = Printer::new(common, Format::Simple);
    let is_approved = args.preview.approves(&printer, &mut all, true)?;
    let only_ends = all.is_empty() && keyspace.restoring.is_some() && !args.preview.dry_run;
    if !is_approved && !only_ends {
        return Ok(());
    }
    let revision = then.revision;
    let request = args.at.to_string();
    let restoring = pb::Restoring { revision, request };
    let pause = Pause::begin(&client, &keyspace, listed.feature_level, restoring, &all).await?;
    // List the changes again, because clients may have written before they were rejected.
    let relisted = changes_to(&mut then, &client, &range).await;
    if relisted.is_err() && keyspace.restoring.is_none() && pause.end(&client, name).await.is_ok() {
        return relisted
            .map(drop)
            .map_err(|it| it.and("Nothing was changed"));
    }
    let restore = async {
        let mut all = relisted?;
        all.retain(|change| !change.has_lease());
        changes::apply(&client, &all, drop).await?;
        pause.end(&client, name).await?;
        Ok::<_, Failure>(counted(all.len(), "key"))
    };
    let keys = restore
        .await
        .map_err(|it| it.and(&pause.remedy(name, revision)))?;
    eprintln!("Restored {keys} to revision {revision}.");
    let restored = find(&client, name).await?;
    listing::warn_if_full(&restored);
    if restored.settings.is_some_and(|it| it.suspended) {
        eprintln!("The keyspace stays suspended.");
    }
    Ok(())
}

/// Returns the point to restore. A repeated age would select a later one than the first attempt.
fn point(keyspace: &pb::Keyspace, asked: When) -> When {
    let begun = keyspace.restoring.as_ref();
    let Some(begun) = begun.filter(|it| it.request == asked.to_string()) else {
        return asked;
    };
    eprintln!("Continuing the restore to revision {}.", begun.revision);
    match asked {
        When::Moment(Moment::Ago(_)) => When::Revision(begun.revision),
        fixed => fixed,
    }
}

/// How the clients of a keyspace are rejected while its keys change.
#[derive(Clone, Copy)]
enum Pause {
    /// The keyspace records the restore, which the cluster accepts only if it has the space.
    Recorded,
    /// The cluster cannot record a restore, so the keyspace is suspended.
    Suspended { was_suspended: bool },
}

impl Pause {
    /// Fails if the keyspace has changed since it was read, as it may belong to another tenant.
    async fn begin(
        client: &Client,
        keyspace: &pb::Keyspace,
        feature_level: u32,
        restoring: pb::Restoring,
        changes: &[Change],
    ) -> Result<Self, Failure> {
        if feature_level >= RECORD_LEVEL {
            // A full keyspace can still delete.
            let puts = changes.iter().filter(|it| it.after.is_some());
            let bytes: usize = puts.map(|it| CHANGE_BYTES + it.bytes()).sum();
            record(client, keyspace, Some(restoring), bytes as u64).await?;
            return Ok(Self::Recorded);
        }
        let mut settings = keyspace.settings.clone().unwrap_or_default();
        let was_suspended = std::mem::replace(&mut settings.suspended, true);
        save(client, keyspace.name.clone(), keyspace.generation, settings).await?;
        Ok(Self::Suspended { was_suspended })
    }

    async fn end(self, client: &Client, name: &str) -> Result<(), Failure> {
        match self {
            Self::Recorded => record(client, &find(client, name).await?, None, 0).await,
            Self::Suspended { was_suspended } => {
                set_suspended(client, name, was_suspended).await.map(drop)
            }
        }
    }

    fn remedy(self, name: &str, revision: i64) -> String {
        let finish = match self {
            Self::Recorded => {
                "The keyspace rejects its clients until you repeat the command".to_owned()
            }
            Self::Suspended { .. } => format!(
                "The keyspace may be suspended. Repeat the command, and then run `quorate keyspace resume {name}`"
            ),
        };
        format!("{finish}. Until then, compact the cluster only up to revision {revision}")
    }
}

/// Records the start or the end of a restore. `bytes` is the space that it needs.
pub(super) async fn record(
    client: &Client,
    keyspace: &pb::Keyspace,
    restoring: Option<pb::Restoring>,
    bytes: u64,
) -> Result<(), Failure> {
    let request = pb::MoveRequest {
        name: keyspace.name.clone(),
        generation: keyspace.generation,
        move_id: 0,
        step: Some(Step::Restore(Restore { restoring, bytes })),
    };
    let call = rpc!(keyspaces.r#move(request));
    client.write("restoring the keyspace", call).await.map(drop)
}

async fn changes_to(
    then: &mut Scan,
    client: &Client,
    range: &KeyRange,
) -> Result<Vec<Change>, Failure> {
    let now = Scan::new(client, range, When::NOW).await?;
    then.rewind();
    changes::between(now, then).await
}

/// Rejects reverting a keyspace to before it was in this cluster, or to another tenant's data.
pub async fn check_revert(
    client: &Client,
    range: &KeyRange,
    then: &mut Scan,
) -> Result<(), Failure> {
    let request = pb::ListRequest::default();
    let call = async |channel| match api::keyspaces(channel).list(request.clone()).await {
        Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unimplemented) => {
            Ok(Response::new(pb::ListResponse::default()))
        }
        result => result,
    };
    for keyspace in client.read("listing keyspaces", call).await?.keyspaces {
        let prefix = stored_prefix(&keyspace.name).into_bytes();
        let is_above =
            !range.range_end.is_empty() && (prefix.starts_with(&range.key) || range.key[..] == [0]);
        if is_above || range.key.starts_with(&prefix) {
            check_same_tenant(&keyspace, then, false)?;
        }
    }
    Ok(())
}

fn check_same_tenant(
    keyspace: &pb::Keyspace,
    then: &mut Scan,
    accepts_other: bool,
) -> Result<(), Failure> {
    let name = &keyspace.name;
    let revision = then.revision;
    let has_moved = keyspace.arrived_by != 0;
    let identity = then
        .archive()
        .map(|it| it.keyspace_identity(name))
        .transpose()?;
    let why = match identity {
        None if keyspace.arrived_by == IMPORT_ID && revision < keyspace.created_revision => {
            "was imported later. Choose a later time"
        }
        None if has_moved && revision < keyspace.created_revision => {
            "had not arrived in this cluster then. Add --archive with the archive of the cluster \
             that it came from"
        }
        // Use `<=`, because creating a keyspace does not advance the revision.
        None if !has_moved && revision <= keyspace.created_revision => {
            "had no keys yet then, and an earlier keyspace may have had its name. Choose a later \
             time, or restore that one with --archive and --force"
        }
        Some(None) => {
            "was not in the archive's cluster then. Choose another time, or the archive of the \
             cluster that had it"
        }
        // A keyspace identity of 0 matches any other, because Quorate 0.1.1 reports no identity.
        Some(Some(other)) if ![0, other].contains(&keyspace.identity) && !accepts_other => {
            "in the archive was another tenant or another partition then. To take its keys anyway, \
             use `quorate keyspace restore --force`"
        }
        None | Some(Some(_)) => return Ok(()),
    };
    Err(Failure::refused(format!(
        "keyspace {name} {why}. Nothing was changed."
    )))
}

//! `quorate keyspace restore`: returns the keys of one keyspace to an earlier time.

use clap::Args;
use quorate_api::client::{self as api, KeyRange};
use quorate_api::keyspace::v1 as pb;
use tonic::{Code, Response};

use super::transfer::IMPORT_ID;
use super::{
    Named, list, listing, require_active, set_suspended, stored_prefix, warn_of_partitions,
};
use crate::client::Client;
use crate::commands::backup::archive::ArchiveArgs;
use crate::commands::keys::changes::{self, Change, Scan};
use crate::commands::keys::diff::suggest_archive;
use crate::failure::Failure;
use crate::input::past::When;
use crate::options::{Common, Format};
use crate::output::difference::Preview;
use crate::output::{Printer, counted};

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate keyspace restore shop --at 1h
  quorate keyspace restore shop --at 3d --archive /mnt/backups/pool-a

The keyspace is suspended while its keys change. The earlier values are written as new revisions, \
and keys that have or had a lease are skipped. For a time before a move, give the archive of the \
cluster that had the keyspace then.")]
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
    let (client, name) = (Client::new(common)?, &args.keyspace.name);
    args.at.check_is_past()?;
    let keyspace = list(&client, name).await?.keyspaces.pop().ok_or_else(|| {
        Failure::refused(format!(
            "keyspace {name:?} does not exist. If it was removed, add it again, and then restore it \
             with --archive and --force."
        ))
    })?;
    require_active(&keyspace)?;
    warn_of_partitions(&keyspace);
    let range = KeyRange::prefix(stored_prefix(name).as_bytes());
    let mut then = if let Some(scan) = args.archive.scan(&range, Some(args.at)).await? {
        scan
    } else {
        let scan = Scan::new(&client, &range, args.at).await;
        scan.map_err(suggest_archive)?
    };
    check_same_tenant(&keyspace, &mut then, args.force)?;
    let mut all = changes_to(&mut then, &client, &range).await?;
    let printer = Printer::new(common, Format::Simple);
    if !args.preview.approves(&printer, &mut all, true)? {
        return Ok(());
    }
    let was_suspended = keyspace.settings.as_ref().is_some_and(|it| it.suspended);
    let current = set_suspended(&client, name, true).await?;
    // List the changes again, because clients may have written before the keyspace was suspended.
    let listed = match check_same_tenant(&current, &mut then, args.force) {
        Ok(()) => changes_to(&mut then, &client, &range).await,
        Err(failure) => Err(failure),
    };
    let restore = async {
        let mut listed = listed;
        if let Ok(all) = &mut listed {
            all.retain(|change| !change.has_lease());
            changes::apply(&client, all, drop).await?;
        }
        let restored = set_suspended(&client, name, was_suspended).await?;
        listing::warn_if_full(&restored);
        Ok::<_, Failure>(listed)
    };
    let remedy = format!(
        "The keyspace may be suspended. Repeat the command, and then run `quorate keyspace resume {name}`"
    );
    let restored = restore.await.map_err(|failure| failure.and(&remedy))??;
    let keys = counted(restored.len(), "key");
    eprintln!("Restored {keys} to revision {}.", then.revision);
    if was_suspended {
        eprintln!("The keyspace stays suspended.");
    }
    Ok(())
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
    let (name, revision, has_moved) = (&keyspace.name, then.revision, keyspace.arrived_by != 0);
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

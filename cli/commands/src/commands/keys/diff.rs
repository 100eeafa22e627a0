//! `quorate diff` and `quorate revert`: compare keys between revisions, and restore earlier values.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;
use quorate_api::client::{self as api, Cause, KeyRange, Kind};
use quorate_api::inspect::v1::RightsRequest;
use tonic::{Code, Response};

use super::changes::{self, Scan};
use super::history;
use crate::client::Client;
use crate::commands::backup::archive::ArchiveArgs;
use crate::failure::Failure;
use crate::input::key_bytes;
use crate::input::past::When;
use crate::options::{Common, Format};
use crate::output::difference::{self, Preview};
use crate::output::{self, Printer, counted, shown};

/// Options of `diff`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate diff app/config                   show the last change
  quorate diff app/config --from 40 --to 42
  quorate diff app/ --prefix --from 1h      show the changes of the last hour

WHEN is a revision, an age (90s, 10m, 2h, 7d) or an RFC 3339 time. Kubernetes objects are \
compared as YAML.")]
pub struct DiffArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    key: OsString,
    /// Compare all keys with the prefix KEY.
    #[arg(long, requires = "from")]
    prefix: bool,
    /// The earlier state [default: before the last change].
    #[arg(long, value_name = "WHEN")]
    from: Option<When>,
    /// The later state [default: now].
    #[arg(long, value_name = "WHEN", requires = "from")]
    to: Option<When>,
}

/// Options of `revert`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("past").args(["to", "archive"]).multiple(true), after_help = "\
Examples:
  quorate revert app/config                undo the last change
  quorate revert app/config --to 42
  quorate revert app/ --prefix --to 10m    list the changes and ask to confirm
  quorate revert app/ --prefix --to 3d --archive /mnt/backups/demo

The earlier values are written as new revisions, so you can undo a revert. A key that another \
client changes during the revert is not overwritten. With --prefix, keys that have or had a lease \
are skipped, and each transaction changes at most 100 keys.")]
pub struct RevertArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    key: OsString,
    /// Revert all keys with the prefix KEY. Keys that were created later are deleted.
    #[arg(long, requires = "past")]
    prefix: bool,
    /// A revision, an age (10m, 2h) or an RFC 3339 time [default: before the last change].
    #[arg(long, visible_alias = "at", value_name = "WHEN")]
    to: Option<When>,
    #[command(flatten)]
    preview: Preview,
    #[command(flatten)]
    archive: ArchiveArgs,
}

fn range(key: &OsString, is_prefix: bool) -> Result<KeyRange, Failure> {
    Ok(match is_prefix {
        true => KeyRange::prefix(key.as_bytes()),
        false => KeyRange::one(&key_bytes(key)?),
    })
}

/// Returns scans of the keys at `then` and at `now`. Without `then`, they show the state just
/// before and just after the key's last change.
async fn states(
    client: &Client,
    range: &KeyRange,
    then: Option<When>,
    now: Option<When>,
) -> Result<(Scan, Scan), Failure> {
    let (then, now) = match then {
        Some(then) => (then, now.unwrap_or(When::NOW)),
        None => {
            let history = history::of_key(client, &range.key, 1).await?;
            let last = history.changes.first().map(|change| change.revision);
            let last = last
                .filter(|last| *last > history.compact_revision)
                .ok_or_else(|| {
                    let key = shown(&range.key);
                    Failure::refused(format!(
                        "key {key} has no changes since the last compaction. See `quorate history \
                         KEY`."
                    ))
                })?;
            (When::Unchecked(last - 1), When::Unchecked(last))
        }
    };
    Ok((
        Scan::new(client, range, then).await?,
        Scan::new(client, range, now).await?,
    ))
}

pub async fn diff(args: DiffArgs, common: &Common) -> Result<(), Failure> {
    let printer = Printer::endless(common)?;
    let client = Client::new(common)?;
    let range = range(&args.key, args.prefix)?;
    let (then, now) = states(&client, &range, args.from, args.to).await?;
    changes::compare(then, now, |change| difference::print(&printer, &change)).await
}

pub async fn revert(args: RevertArgs, common: &Common) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Simple);
    let client = Client::new(common)?;
    let range = range(&args.key, args.prefix)?;
    if args.to.is_none() && args.archive.has_many_points() {
        return Err(Failure::usage(
            "--archive needs --to, the time or revision to revert to.",
        ));
    }
    args.to.map_or(Ok(()), When::check_is_past)?;
    if args.archive.is_given() {
        reject_tenant(&client).await?;
    }
    let (mut then, now) = match args.archive.scan(&range, args.to).await? {
        Some(then) => (then, Scan::new(&client, &range, When::NOW).await?),
        None => states(&client, &range, args.to, None)
            .await
            .map_err(suggest_archive)?,
    };
    if args.to.is_some() || args.archive.is_given() {
        crate::commands::keyspace::check_revert(&client, &range, &mut then).await?;
    }
    let revision = then.revision;
    let mut all = changes::between(now, then).await?;
    if let (false, [change]) = (args.prefix, &all[..]) {
        difference::print(&printer, change)?;
        if args.preview.dry_run {
            return Ok(());
        }
        if change.before.is_none() && change.has_lease() {
            eprintln!("The key had a lease. It is restored without one.");
        }
    } else if !args.preview.approves(&printer, &mut all, true)? {
        if !args.prefix {
            output::hint("Add --prefix to revert all keys that start with this one.");
        }
        return Ok(());
    }
    changes::apply(&client, &all, drop).await?;
    match (counted(all.len(), "key"), revision) {
        (keys, 0) => eprintln!("Reverted {keys} in several partitions."),
        (keys, _) => eprintln!("Reverted {keys} to revision {revision}."),
    }
    Ok(())
}

/// Fails if the caller is confined to a keyspace, whose keys have an extra prefix in a backup.
async fn reject_tenant(client: &Client) -> Result<(), Failure> {
    // The `Rights` call is denied only to clients that are confined to a keyspace.
    let call = async |channel| match api::inspect(channel).rights(RightsRequest {}).await {
        Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unimplemented) => {
            Ok(Response::new(status.code() == Code::PermissionDenied))
        }
        result => result.map(|it| it.map(|_| false)),
    };
    match client.read("checking the login", call).await? {
        false => Ok(()),
        true => Err(Failure::refused(
            "--archive cannot be used by the client of a keyspace. Log in as root, and put \
             keyspaces/NAME/ before the key.",
        )),
    }
}

pub fn suggest_archive(failure: Failure) -> Failure {
    failure.with_remedy_for(
        Cause::Kind(Kind::Compacted),
        "If the cluster has a continuous backup, add --archive URL. Otherwise, \
         `quorate history KEY` lists the revisions that remain.",
    )
}

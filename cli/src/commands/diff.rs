//! `quorate diff` and `quorate revert`: what has changed since some moment, and the way back.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::Args;

use super::history;
use crate::changes::{self, Scan};
use crate::client::Client;
use crate::difference::{self, Preview};
use crate::failure::Failure;
use crate::input::{Interval, key_bytes};
use crate::options::{Common, Format};
use crate::output::{Printer, counted, shown};
use crate::past::When;

/// Options of `diff`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate diff app/config                      what its last change did
  quorate diff app/config --from 40 --to 42
  quorate diff app/ --prefix --from 1h         all that the last hour changed

WHEN is a revision, how long ago (90s, 10m, 2h, 7d), or a time as in RFC 3339. Objects of Kubernetes \
are compared as YAML.")]
pub struct DiffArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    key: OsString,
    /// All keys that begin with KEY.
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
#[command(after_help = "\
Examples:
  quorate revert app/config                    undo its last change
  quorate revert app/config --to 42
  quorate revert app/ --prefix --to 10m        lists the changes, and asks

The old values are written as new revisions, so a revert can be reverted. A key that somebody changes \
meanwhile is not overwritten. With --prefix, keys that have or had a lease are left alone, and more \
than 100 keys take several transactions.")]
pub struct RevertArgs {
    /// The key.
    #[arg(value_name = "KEY")]
    key: OsString,
    /// All keys that begin with KEY; those made since are deleted.
    #[arg(long, requires = "to")]
    prefix: bool,
    /// A revision, how long ago (10m, 2h), or a time [default: before the last change].
    #[arg(long, value_name = "WHEN")]
    to: Option<When>,
    #[command(flatten)]
    preview: Preview,
}

/// The keys as they were at two revisions. Without `then`: around the last change of the one key.
async fn states(
    client: &Client,
    (key, is_prefix): (&OsString, bool),
    then: Option<When>,
    now: Option<When>,
) -> Result<(Scan, Scan), Failure> {
    let interval = match is_prefix {
        true => Interval::prefix(key.as_bytes()),
        false => Interval::one(&key_bytes(key)?),
    };
    let (then, now) = match then {
        Some(then) => (
            then.revision(client).await?,
            now.unwrap_or(When::Revision(0)).revision(client).await?,
        ),
        None => {
            let history = history::of_key(client, &interval.key, 1).await?;
            let last = history.changes.first().map(|change| change.revision);
            let last = last
                .filter(|last| *last > history.compact_revision)
                .ok_or_else(|| {
                    let key = shown(&interval.key);
                    Failure::refused(format!(
                        "key {key} has no change whose past is still known."
                    ))
                })?;
            (last - 1, last)
        }
    };
    Ok((
        Scan::new(client, &interval, then).await?,
        Scan::new(client, &interval, now).await?,
    ))
}

pub async fn diff(args: DiffArgs, common: &Common) -> Result<(), Failure> {
    let (printer, client) = (Printer::endless(common)?, Client::new(common)?);
    let (then, now) = states(&client, (&args.key, args.prefix), args.from, args.to).await?;
    changes::compare(then, now, |change| difference::print(&printer, &change)).await
}

pub async fn revert(args: RevertArgs, common: &Common) -> Result<(), Failure> {
    let (printer, client) = (Printer::new(common, Format::Simple), Client::new(common)?);
    let (then, now) = states(&client, (&args.key, args.prefix), args.to, None).await?;
    let (revision, mut all) = (then.revision, Vec::new());
    changes::compare(now, then, |change| {
        all.push(change);
        Ok(())
    })
    .await?;
    if let (false, [change]) = (args.prefix, &all[..]) {
        difference::print(&printer, change)?;
        if args.preview.dry_run {
            return Ok(());
        }
        if change.before.is_none() && change.has_lease() {
            eprintln!("It had a lease, and comes back without one.");
        }
    } else if !args.preview.approves(&printer, &mut all, true)? {
        return Ok(());
    }
    changes::apply(&client, &all).await?;
    eprintln!(
        "Reverted {} to revision {revision}.",
        counted(all.len(), "key")
    );
    Ok(())
}

//! `quorate sync`: copies the differences between a key prefix and a directory or another prefix.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Args;
use indicatif::ProgressBar;
use quorate_api::client::KeyRange;
use quorate_api::mvccpb::KeyValue;

use super::directory;
use crate::client::Client;
use crate::client::contexts::Contexts;
use crate::commands::context::is_name;
use crate::commands::keys::changes::{self, Scan, Source};
use crate::failure::Failure;
use crate::input::past::When;
use crate::input::read_file;
use crate::options::{Common, Format};
use crate::output::difference::Preview;
use crate::output::{Printer, counted, progress, shown};

/// Options of `sync`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate sync ./config :app/            copy files to keys
  quorate sync :app/ ./config            copy keys to files
  quorate sync staging:app/ prod:app/    copy keys between two contexts
  quorate sync ./config :app/ --delete --dry-run

Only the differences are written, and concurrent changes are not overwritten. Keys with a lease \
are skipped. If one side is a directory, names that start with a dot are skipped too.")]
pub struct SyncArgs {
    /// A directory, :PREFIX, or CONTEXT:PREFIX.
    source: OsString,
    /// A directory, :PREFIX, or CONTEXT:PREFIX. It is updated to match the source.
    destination: OsString,
    /// Also delete keys or files that are not in the source, after confirmation.
    #[arg(long)]
    delete: bool,
    #[command(flatten)]
    preview: Preview,
}

enum Place {
    Keys(Client, Vec<u8>),
    Directory(PathBuf),
}

/// The keys or files of a [`Place`], named relative to its prefix or directory.
enum Entries {
    Keys(Box<Scan>, usize),
    Files(BTreeMap<Vec<u8>, PathBuf>),
}

impl Place {
    async fn parse(text: &OsStr, common: &Common) -> Result<Self, Failure> {
        let bytes = text.as_bytes();
        let colon = bytes.iter().position(|byte| *byte == b':');
        let context = colon.and_then(|at| std::str::from_utf8(&bytes[..at]).ok());
        let Some(context) = context.filter(|name| name.is_empty() || is_name(name)) else {
            return Ok(Self::Directory(directory::resolved(Path::new(text))));
        };
        let prefix = bytes[context.len() + 1..].to_vec();
        if !prefix.is_empty() && !prefix.ends_with(b"/") {
            return Err(Failure::usage(format!(
                "the prefix {} would also match longer names. End it with a slash.",
                shown(&prefix)
            )));
        }
        let client = match context {
            "" => Client::new(common),
            name => Client::new(&Contexts::read()?.get(name)?.over(common)?),
        };
        Ok(Self::Keys(client?, prefix))
    }

    async fn entries(&self, is_destination: bool) -> Result<Entries, Failure> {
        match self {
            Self::Keys(client, prefix) => {
                let scan = Scan::new(client, &KeyRange::prefix(prefix), When::NOW).await?;
                if !is_destination {
                    client.require_current("not synced").await?;
                }
                Ok(Entries::Keys(Box::new(scan), prefix.len()))
            }
            Self::Directory(path) if is_destination && !path.exists() => {
                Ok(Entries::Files(BTreeMap::new()))
            }
            Self::Directory(path) => {
                let mut files = BTreeMap::new();
                let links_within = (!is_destination).then_some(path.as_path());
                list(path, b"", links_within, &mut files).map_err(|why| {
                    let hint = if path.exists() {
                        ""
                    } else {
                        " To specify keys, use :PREFIX."
                    };
                    Failure::usage(format!(
                        "cannot use directory {}: {why}.{hint} Nothing was changed.",
                        path.display()
                    ))
                })?;
                Ok(Entries::Files(files))
            }
        }
    }
}

/// Adds the files below `folder` to `files`. A symlink is followed only to a file below
/// `links_within`, as in a ConfigMap volume.
fn list(
    folder: &Path,
    prefix: &[u8],
    links_within: Option<&Path>,
    files: &mut BTreeMap<Vec<u8>, PathBuf>,
) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = entry.path();
        let kind = entry.file_type()?;
        let name = entry.file_name();
        let within = [prefix, name.as_bytes()].concat();
        let stays_within = |root| path.canonicalize().is_ok_and(|it| it.starts_with(root));
        if name.as_bytes().starts_with(b".") {
            continue;
        } else if kind.is_dir() {
            list(&path, &[&within, &b"/"[..]].concat(), links_within, files)?;
        } else if kind.is_file() || path.is_file() && links_within.is_some_and(stays_within) {
            files.insert(within, path);
        } else {
            return Err(io::Error::other(format!(
                "{} is not a regular file inside this directory",
                path.display()
            )));
        }
    }
    Ok(())
}

impl Entries {
    fn len(&self) -> u64 {
        match self {
            Self::Keys(scan, _) => scan.count.cast_unsigned(),
            Self::Files(files) => files.len() as u64,
        }
    }
}

/// Advances a progress bar for each entry that is read.
struct Counted<'a>(Entries, &'a ProgressBar);

impl Source for Counted<'_> {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        Ok(self.0.next().await?.inspect(|_| self.1.inc(1)))
    }
}

impl Source for Entries {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        match self {
            Self::Keys(scan, len) => Ok(scan.next().await?.map(|kv| KeyValue {
                key: kv.key.slice(*len..),
                ..kv
            })),
            Self::Files(files) => {
                let read = |(name, path): (Vec<u8>, PathBuf)| {
                    let key = name.into();
                    let value = read_file(&path)?.into();
                    Ok(KeyValue {
                        key,
                        value,
                        ..KeyValue::default()
                    })
                };
                files.pop_first().map(read).transpose()
            }
        }
    }
}

pub async fn run(args: SyncArgs, common: &Common) -> Result<(), Failure> {
    let from = Place::parse(&args.source, common).await?;
    let to = Place::parse(&args.destination, common).await?;
    let has_files = match (&from, &to) {
        (Place::Directory(_), Place::Directory(_)) => {
            return Err(Failure::usage(
                "the source and the destination are both directories. To specify keys, use \
                 :PREFIX or CONTEXT:PREFIX.",
            ));
        }
        (Place::Keys(..), Place::Keys(..)) => false,
        _ => true,
    };
    let mut all = Vec::new();
    let mut unnamed = Vec::new();
    let present = to.entries(true).await?;
    let wanted = from.entries(false).await?;
    let bar = progress::keys("Comparing", present.len() + wanted.len());
    changes::compare(
        Counted(present, &bar),
        Counted(wanted, &bar),
        |mut change| {
            if has_files && !directory::is_file_name(&change.key) {
                unnamed.push(change.key);
            } else if change.after.is_some() || args.delete {
                if let Place::Keys(_, prefix) = &to {
                    change.key = [&prefix[..], &change.key].concat().into();
                }
                all.push(change);
            }
            Ok(())
        },
    )
    .await?;
    bar.finish_and_clear();
    if let Some(first) = unnamed.first() {
        eprintln!(
            "Skipped {} that cannot be stored under a file name, such as {}.",
            counted(unnamed.len(), "key"),
            shown(first)
        );
    }
    if let Place::Directory(folder) = &to {
        directory::check_names(folder, &all)?;
    }
    let deletes = all
        .iter()
        .any(|change| change.after.is_none() && !change.has_lease());
    if !args
        .preview
        .approves(&Printer::new(common, Format::Simple), &mut all, deletes)?
    {
        return Ok(());
    }
    let bar = progress::keys("Syncing", all.len() as u64);
    match &to {
        Place::Keys(client, _) => changes::apply(client, &all, |keys| bar.inc(keys)).await,
        Place::Directory(folder) => directory::apply(folder, &all, |files| bar.inc(files)),
    }
}

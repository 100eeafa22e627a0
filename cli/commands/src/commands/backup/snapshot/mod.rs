//! `quorate snapshot`: saves, exports or inspects a snapshot, or restores a data directory.

mod download;
pub mod export;
mod notes;
pub mod part;
pub mod restore;
pub mod source;

use clap::{Args, Subcommand};
use quorate_node::snapshot::{Summary, summarize};
use serde_json::json;
use std::path::PathBuf;

use super::archive;
use crate::failure::Failure;
use crate::interrupt;
use crate::options::{Common, Format};
use crate::output::Printer;
use source::{Found, Source, failed};

/// Options of `snapshot`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate snapshot save backup.db
  quorate snapshot status backup.db
  quorate snapshot export --format etcd etcd.db
  quorate snapshot restore backup.db --data-dir new
  quorate node --data-dir new

`status` and `restore` also accept etcd snapshots, including their history, leases and users.")]
pub struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    /// Save a snapshot of a running member to a file.
    #[command(
        after_help = "The file is written only after the checksum is verified. If authentication \
            is enabled, the user needs the root role."
    )]
    Save {
        /// The file to write. An existing file is replaced.
        file: PathBuf,
        #[command(flatten)]
        stale: download::Stale,
    },
    /// Write a snapshot that etcd can restore, from a cluster or from stored data.
    #[command(after_help = "\
Examples:
  quorate snapshot export etcd.db
  quorate snapshot export etcd.db --from backup.db
  quorate snapshot export etcd.db --from /mnt/backups/demo --at 15m
  quorate snapshot export etcd.db --from /var/lib/etcd

The file has the history, revisions, leases, users and roles. Restore it with `etcdutl snapshot \
restore`.")]
    Export(Box<export::ExportArgs>),
    /// Show the revision, hash and key count of a snapshot.
    #[command(
        after_help = "The snapshot is temporarily restored in $TMPDIR, which needs enough free \
            space for it."
    )]
    Status(Source),
    /// The same as `quorate backup restore`.
    Restore(Box<restore::RestoreArgs>),
}

pub async fn run(args: SnapshotArgs, common: &Common) -> Result<(), Failure> {
    let mut file_bytes = None;
    let summary = match args.command {
        SnapshotCommand::Save { file, stale } => return export::save(&file, stale, common).await,
        SnapshotCommand::Export(args) => {
            let exported = export::export(*args, common).await;
            interrupt::yield_to_exit();
            return exported;
        }
        SnapshotCommand::Status(source) => match source.find().await? {
            Found::File(file, _scratch) => source.read(&file, "Reading", |snapshot| {
                file_bytes = file.metadata().ok().map(|metadata| metadata.len());
                snapshot.summary().map_err(|why| failed(&source.file, &why))
            })?,
            Found::Directory => {
                let scratch = archive::scratch()?;
                drop(source.salvage(scratch.destination().clone()).await?);
                let summary = summarize(scratch.destination());
                summary.map_err(|error| failed(&source.file, &error))?.1
            }
            Found::Archive(_) => {
                return Err(Failure::usage(format!(
                    "{} is not a snapshot file. For a backup archive, use `quorate backup list` or \
                     `quorate backup verify`.",
                    source.file.display()
                )));
            }
        },
        SnapshotCommand::Restore(args) => return restore::run(&args, common).await,
    };
    print(summary, file_bytes, common)
}

/// Prints a summary, with the size of its snapshot file if there is one.
fn print(summary: Summary, file_bytes: Option<u64>, common: &Common) -> Result<(), Failure> {
    let Summary {
        revision,
        hash,
        keys,
        leases,
        users,
    } = summary;
    let mut json =
        json!({"revision": revision, "hash": hash, "keys": keys, "leases": leases, "users": users});
    // Scripts that were written for etcdutl expect `totalKey` and `totalSize`.
    if let Some(bytes) = file_bytes {
        (json["totalKey"], json["totalSize"]) = (keys.into(), bytes.into());
    }
    let heading = ["REVISION", "HASH", "KEYS", "LEASES", "USERS"];
    Printer::new(common, Format::Table).numbers(&heading, &json)
}

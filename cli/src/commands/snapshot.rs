//! `quorate snapshot`: saves a snapshot, inspects it, or restores a data directory from it.

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args, Subcommand};
use quorate_api::client as api;
use quorate_api::etcdserverpb::SnapshotRequest;
use quorate_node::snapshot::{BUMP_MAX, Snapshot, Summary};
use quorate_node::{NodeConfig, flags};
use serde_json::json;
use sha2::{Digest, Sha256};
use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::client::{Client, needing_root};
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, size};
use crate::progress;

/// A sync of gigabytes would hold up that of a member on the same disk.
const UNSYNCED_BYTES_MAX: usize = 2 << 20;

/// Options of `snapshot`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate snapshot save backup.db
  quorate snapshot status backup.db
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
    },
    /// Show the revision, hash and key count of a snapshot.
    #[command(
        after_help = "The snapshot is temporarily restored in $TMPDIR, which needs enough free \
            space for it."
    )]
    Status(Source),
    /// Restore the data directory of one member of a new cluster.
    #[command(
        after_help = "Run this command for each member, with the same snapshot. The output \
            describes the snapshot before --bump-revision is applied."
    )]
    Restore(RestoreArgs),
}

#[derive(Args, Debug)]
struct Source {
    /// A Quorate or etcd snapshot.
    file: PathBuf,
    /// Accept a file without a checksum, such as member/snap/db of a stopped etcd member.
    #[arg(
        long,
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        action = ArgAction::Set,
        value_parser = BoolishValueParser::new(),
        value_name = "BOOL",
        hide_default_value = true,
        hide_possible_values = true
    )]
    skip_hash_check: bool,
}

#[derive(Args, Debug)]
struct RestoreArgs {
    #[command(flatten)]
    source: Source,
    /// The data directory to create [default: NAME.etcd].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The directory of the write-ahead log, if the member is started with --wal-dir.
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// The name of this member.
    #[arg(long, default_value = "default")]
    name: String,
    /// Comma-separated peer URLs of this member.
    #[arg(long, value_name = "URLS", default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,
    /// Comma-separated NAME=PEER_URL pairs of all members [default: only this member].
    #[arg(long, value_name = "LIST")]
    initial_cluster: Option<String>,
    /// Required for more than one member. Use the same token for all members, and a new token for
    /// each restore.
    #[arg(long, value_name = "TEXT")]
    initial_cluster_token: Option<String>,
    /// Increase the revision by this amount and compact the history, so that clients with later
    /// revisions reload their state. 0 keeps the revision and the history.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1_000_000_000,
        value_parser = clap::value_parser!(u64).range(..=BUMP_MAX)
    )]
    bump_revision: u64,
    /// Accepted for compatibility with etcdutl. --bump-revision always compacts the history.
    #[arg(
        long,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = BoolishValueParser::new(),
        value_name = "BOOL",
        hide_possible_values = true
    )]
    mark_compacted: Option<bool>,
    /// etcdutl's tuning of bbolt, which is accepted with a warning.
    #[arg(long, hide = true)]
    initial_memory_map_size: Option<u64>,
}

pub async fn run(args: SnapshotArgs, common: &Common) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Table);
    let failed =
        |file: &Path, error: &dyn Error| Failure::refused(format!("{}: {error}", file.display()));
    let (source, target) = match &args.command {
        SnapshotCommand::Save { file } => {
            let replaces = file.exists();
            let bytes = save(&Client::new(common)?, file)
                .await
                .map_err(|error| needing_root(failed(file, &*error)))?;
            if replaces {
                eprintln!(
                    "quorate snapshot: replaced the existing file {}.",
                    file.display()
                );
            }
            let row = vec![file.display().to_string(), size(bytes.cast_signed())];
            let json = json!({"file": row[0], "bytes": bytes});
            return printer.records(&["SAVED", "SIZE"], vec![row], &json);
        }
        SnapshotCommand::Status(source) => (source, None),
        SnapshotCommand::Restore(args) => {
            (&args.source, Some((args.member()?, args.bump_revision)))
        }
    };
    if source.skip_hash_check {
        eprintln!(
            "quorate snapshot: etcd's write-ahead log is not read. If etcd did not shut down \
             cleanly, its latest writes are missing."
        );
    }
    let spinner = progress::spinner(match target {
        Some(_) => "Restoring the snapshot",
        None => "Reading the snapshot",
    });
    let summary =
        Snapshot::open(&source.file, !source.skip_hash_check).and_then(|snapshot| match target {
            Some((member, bump)) => snapshot.restore(&member, bump),
            None => snapshot.summary(),
        });
    spinner.finish_and_clear();
    let Summary {
        revision,
        hash,
        keys,
        leases,
        users,
    } = summary.map_err(|error| failed(&source.file, &error))?;
    let json =
        json!({"revision": revision, "hash": hash, "keys": keys, "leases": leases, "users": users});
    let heading = ["REVISION", "HASH", "KEYS", "LEASES", "USERS"];
    let row = heading.map(|name| json[name.to_lowercase()].to_string());
    printer.records(&heading, vec![row.into()], &json)
}

impl RestoreArgs {
    fn member(&self) -> Result<NodeConfig, Failure> {
        if self
            .mark_compacted
            .is_some_and(|it| it != (self.bump_revision > 0))
        {
            return Err(Failure::usage(
                "--mark-compacted and --bump-revision conflict. Use --mark-compacted with a \
                 --bump-revision above 0, or --bump-revision 0 without it.",
            ));
        }
        if self.initial_memory_map_size.is_some() {
            eprintln!("quorate snapshot: --initial-memory-map-size has no effect.");
        }
        let member = flags::initial_member(
            &self.name,
            &self.initial_advertise_peer_urls,
            self.initial_cluster.as_deref(),
            self.initial_cluster_token.as_deref().unwrap_or_default(),
        );
        let member = member.map_err(|error| Failure::usage(error.message))?;
        Ok(NodeConfig {
            data_dir: self
                .data_dir
                .clone()
                .unwrap_or_else(|| format!("{}.etcd", self.name).into()),
            wal_dir: self.wal_dir.clone(),
            ..member
        })
    }
}

/// Returns the size of the file.
async fn save(client: &Client, file: &Path) -> Result<u64, Box<dyn Error>> {
    let file = std::path::absolute(file)?;
    let is_replaceable = file.metadata().map_or(true, |it| it.is_file());
    let dir = file
        .parent()
        .filter(|_| is_replaceable)
        .ok_or("not a regular file. Specify a file path.")?;
    let mut part = tempfile::NamedTempFile::with_prefix_in("saving-", dir)?;
    let open = async |channel| api::maintenance(channel).snapshot(SnapshotRequest {}).await;
    let (mut stream, _channel) = client.open("not saved", open).await?;
    let broken = |status| client.refusal("not saved", &status);
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    // The last piece is the digest of the others. Checked as they come: reading gigabytes once
    // more would take a core from a member on the same host.
    let (mut digest, mut last, mut unsynced_bytes) = (Sha256::new(), Default::default(), 0);
    let mut bar = None;
    loop {
        let piece = tokio::select! {
            piece = stream.message() => piece.map_err(broken)?,
            _ = &mut interrupt => return Err("not saved: interrupted".into()),
        };
        let Some(piece) = piece else { break };
        part.write_all(&piece.blob)?;
        let bytes = piece.blob.len() as u64;
        let total = bytes.saturating_add(piece.remaining_bytes);
        bar.get_or_insert_with(|| progress::bytes("Saving", total))
            .inc(bytes);
        unsynced_bytes += piece.blob.len();
        digest.update(std::mem::replace(&mut last, piece.blob));
        if unsynced_bytes >= UNSYNCED_BYTES_MAX {
            part.as_file().sync_data()?;
            unsynced_bytes = 0;
        }
    }
    if last != digest.finalize()[..] {
        return Err("not saved: the received data does not match its checksum. Try again.".into());
    }
    part.as_file().sync_all()?;
    let saved = part.persist(&file)?;
    File::open(dir)?.sync_all()?;
    Ok(saved.metadata()?.len())
}

//! `quorate snapshot`: save a backup, look into one, make a data directory of one.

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

use crate::client::Client;
use crate::failure::Failure;
use crate::options::{Common, Format};
use crate::output::{Printer, size};

/// A sync of gigabytes would hold up that of a member on the same disk.
const UNSYNCED_BYTES_MAX: usize = 2 << 20;

/// Options of `snapshot`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate snapshot save backup.db
  quorate snapshot status backup.db
  quorate snapshot restore backup.db --data-dir new && quorate node --data-dir new

Snapshots of etcd are read as well, with their history, leases and users.")]
pub struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    /// Fetch the state of a running member. The file appears when it is whole and verified.
    Save {
        /// Where to put it; an older one is replaced.
        file: PathBuf,
    },
    /// Say what is in a snapshot. Restores it for a moment in $TMPDIR, which needs room for it.
    Status(Source),
    /// Make the data directory of one member of a new cluster; run it for each, with the same file.
    /// Prints what the file holds, before the revision is raised.
    Restore(RestoreArgs),
}

#[derive(Args, Debug)]
struct Source {
    /// A snapshot of Quorate or of etcd.
    file: PathBuf,
    /// Take a file that has no checksum: member/snap/db of a stopped etcd.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true", action = ArgAction::Set, value_parser = BoolishValueParser::new(), value_name = "BOOL", hide_default_value = true, hide_possible_values = true)]
    skip_hash_check: bool,
}

#[derive(Args, Debug)]
struct RestoreArgs {
    #[command(flatten)]
    source: Source,
    /// The directory to create. The default is NAME.etcd, as for a member.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The directory of the write-ahead log, if the member is started with --wal-dir.
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// The name of this member.
    #[arg(long, default_value = "default")]
    name: String,
    /// Where the other members will reach this one.
    #[arg(long, value_name = "URLS", default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,
    /// name=peer-url of every member; without it, this one is alone.
    #[arg(long, value_name = "LIST")]
    initial_cluster: Option<String>,
    /// For several members: the same for all of them, and a new one for every restore.
    #[arg(long, value_name = "TEXT")]
    initial_cluster_token: Option<String>,
    /// Raise the revision by so much and compact, so that clients that have seen later revisions
    /// read again; 0 keeps revision and history.
    #[arg(long, value_name = "N", default_value_t = 1_000_000_000, value_parser = clap::value_parser!(u64).range(..=BUMP_MAX))]
    bump_revision: u64,
    /// Require that the history is compacted, which it always is after --bump-revision.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new(), value_name = "BOOL", hide_possible_values = true)]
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
            let bytes = save(&Client::new(common)?, file)
                .await
                .map_err(|error| failed(file, &*error))?;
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
            "quorate snapshot: etcd's log is not read: unless it was stopped in good order, its last writes are missing."
        );
    }
    let summary =
        Snapshot::open(&source.file, !source.skip_hash_check).and_then(|snapshot| match target {
            Some((member, bump)) => snapshot.restore(&member, bump),
            None => snapshot.summary(),
        });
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
                "the history is compacted exactly when the revision is raised. Use \
                 --mark-compacted with a --bump-revision above 0, or --bump-revision 0 without it.",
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
        .ok_or("it is no ordinary file; name one")?;
    let mut part = tempfile::NamedTempFile::with_prefix_in("saving-", dir)?;
    let open = async |channel| api::maintenance(channel).snapshot(SnapshotRequest {}).await;
    let (mut stream, _channel) = client.open("not saved", open).await?;
    let broken = |status| client.refusal("not saved", &status);
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    // The last piece is the digest of the others. Checked as they come: reading gigabytes once
    // more would take a core from a member on the same host.
    let (mut digest, mut last, mut unsynced_bytes) = (Sha256::new(), Default::default(), 0);
    loop {
        let piece = tokio::select! {
            piece = stream.message() => piece.map_err(broken)?,
            _ = &mut interrupt => return Err("not saved: interrupted".into()),
        };
        let Some(piece) = piece else { break };
        part.write_all(&piece.blob)?;
        unsynced_bytes += piece.blob.len();
        digest.update(std::mem::replace(&mut last, piece.blob));
        if unsynced_bytes >= UNSYNCED_BYTES_MAX {
            part.as_file().sync_data()?;
            unsynced_bytes = 0;
        }
    }
    if last != digest.finalize()[..] {
        return Err("not saved: what has arrived does not match its checksum; try again".into());
    }
    part.as_file().sync_all()?;
    let saved = part.persist(&file)?;
    File::open(dir)?.sync_all()?;
    Ok(saved.metadata()?.len())
}

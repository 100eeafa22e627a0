//! `quorate snapshot`: saves a snapshot, inspects it, or restores a data directory from a
//! snapshot or a backup archive.

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args, Subcommand};
use quorate_api::client as api;
use quorate_api::etcdserverpb::SnapshotRequest;
use quorate_backup::restore::{self, BUMP_DEFAULT, Restored};
use quorate_backup::{Opener, Scratch};
use quorate_node::snapshot::{BUMP_MAX, Snapshot, Staging, Summary};
use quorate_node::{NodeConfig, flags};
use ring::digest::{Context, SHA256};
use serde_json::json;
use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::archive::{self, AccessArgs};
use crate::client::{Client, needing_root};
use crate::failure::Failure;
use crate::interrupt::{self, Stoppable};
use crate::options::{Common, Format};
use crate::output::{Printer, size};
use crate::past::When;
use crate::{progress, standby};

/// A sync of gigabytes would hold up that of a member on the same disk.
const UNSYNCED_BYTES_MAX: usize = 2 << 20;

/// Options of `snapshot`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate snapshot save backup.db
  quorate snapshot status backup.db
  quorate snapshot restore backup.db --data-dir new
  quorate snapshot restore /mnt/backups/demo --at 15m --data-dir new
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
        after_help = "Run this command for each member, with the same snapshot. From a backup \
            archive, restore one member and add the others to it. The output describes the data \
            before --bump-revision is applied."
    )]
    Restore(Box<RestoreArgs>),
}

#[derive(Args, Debug)]
struct Source {
    /// A Quorate or etcd snapshot, as a path or a URL. `restore` also accepts a backup archive.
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
    #[command(flatten)]
    access: AccessArgs,
}

#[derive(Args, Debug)]
struct RestoreArgs {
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
        default_value_t = BUMP_DEFAULT,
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
    /// The revision, age (15m, 2d) or time to restore from an archive [default: its end].
    #[arg(long, value_name = "WHEN")]
    at: Option<When>,
    /// The start of a timeline's name, if several timelines of the archive have that point.
    #[arg(long, value_name = "NAME")]
    timeline: Option<String>,
    /// Keep restoring new changes as a standby, until Enter or SIGUSR1 promotes it. The same
    /// command resumes a standby that was stopped.
    #[arg(long, conflicts_with = "at")]
    follow: bool,
    #[command(flatten)]
    source: Source,
}

/// What a source turns out to be.
enum Found {
    /// A snapshot file, with the directory that it was downloaded to, if any.
    File(PathBuf, Option<Box<Scratch>>),
    Archive(Opener),
}

pub async fn run(args: SnapshotArgs, common: &Common) -> Result<(), Failure> {
    let printer = Printer::new(common, Format::Table);
    let mut file_bytes = None;
    let summary = match args.command {
        SnapshotCommand::Save { file } => {
            let replaces = file.exists();
            let bytes = save(&Client::new(common)?, &file)
                .await
                .map_err(|error| needing_root(failed(&file, &*error)))?;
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
        SnapshotCommand::Status(source) => match source.find().await? {
            Found::File(file, _scratch) => source.read(&file, "Reading", |it| {
                file_bytes = file.metadata().ok().map(|it| it.len());
                it.summary().map_err(|error| failed(&source.file, &error))
            })?,
            Found::Archive(_) => {
                return Err(Failure::usage(format!(
                    "{} is not a snapshot file. For a backup archive, use `quorate backup list` or \
                     `quorate backup verify`.",
                    source.file.display()
                )));
            }
        },
        SnapshotCommand::Restore(args) => {
            let restored = args.restore().await;
            interrupt::yield_to_exit();
            restored?
        }
    };
    let Summary {
        revision,
        hash,
        keys,
        leases,
        users,
    } = summary;
    let mut json =
        json!({"revision": revision, "hash": hash, "keys": keys, "leases": leases, "users": users});
    // Scripts for etcdutl read these names.
    if let Some(bytes) = file_bytes {
        (json["totalKey"], json["totalSize"]) = (keys.into(), bytes.into());
    }
    let heading = ["REVISION", "HASH", "KEYS", "LEASES", "USERS"];
    let row = heading.map(|name| json[name.to_lowercase()].to_string());
    printer.records(&heading, vec![row.into()], &json)
}

fn failed(file: &Path, error: &dyn Error) -> Failure {
    Failure::refused(format!("{}: {error}", file.display()))
}

impl Source {
    async fn find(&self) -> Result<Found, Failure> {
        let url = self.file.to_string_lossy();
        let is_url = url.contains("://") && !self.file.exists();
        if !is_url && !self.file.is_dir() {
            return Ok(Found::File(self.file.clone(), None));
        }
        let opener = self.access.opener(&url)?;
        archive::work("Downloading", move |observer| {
            let archive = opener()?;
            // The credentials may cover only the archive's path, or only the file.
            let bytes = match archive.has_objects() {
                Ok(true) => None,
                Ok(false) => archive.file_bytes()?,
                Err(error) => Some(archive.file_bytes().ok().flatten().ok_or(error)?),
            };
            let Some(bytes) = bytes else {
                return Ok(Found::Archive(opener));
            };
            let (scratch, name) = (archive::scratch()?, "snapshot.db");
            restore::download(
                &archive,
                bytes,
                (&*scratch.destination().disk, name),
                observer,
            )?;
            Ok(Found::File(
                scratch.path().join(name),
                Some(Box::new(scratch)),
            ))
        })
        .await
    }

    fn read(
        &self,
        file: &Path,
        action: &str,
        work: impl FnOnce(Snapshot) -> Result<Summary, Failure>,
    ) -> Result<Summary, Failure> {
        if self.skip_hash_check {
            eprintln!(
                "quorate snapshot: etcd's write-ahead log is not read. If etcd did not shut down \
                 cleanly, its latest writes are missing."
            );
        }
        let _spinner = progress::spinner(&format!("{action} the snapshot"));
        let snapshot = Snapshot::open(file, !self.skip_hash_check);
        work(snapshot.map_err(|error| failed(&self.file, &error))?)
    }

    /// Creates the temporary directories of a restore, which an interrupt deletes too.
    fn stage(&self, member: &NodeConfig, is_standby: bool) -> Result<Staging, Failure> {
        // A signal must not end the process before the directories are registered.
        let stoppable = Stoppable::begin()?;
        let staging =
            Staging::new(member, is_standby).map_err(|error| failed(&self.file, &error))?;
        staging
            .temporary_dirs()
            .iter()
            .for_each(|it| interrupt::remove_on_exit(it));
        drop(stoppable);
        archive::check_interrupt()?;
        Ok(staging)
    }
}

impl RestoreArgs {
    async fn restore(self) -> Result<Summary, Failure> {
        let (member, source) = (self.member()?, &self.source);
        // A standby resumes even if its archive is gone, so that is not looked for.
        if self.follow && !source.file.is_file() && !source.skip_hash_check {
            let location = source
                .access
                .location(&source.file.to_string_lossy(), true)?;
            let staging = source.stage(&member, true)?;
            let to = staging.destination().clone();
            let restored = standby::follow(location, self.timeline.clone(), to).await?;
            return self.finish(staging, &restored);
        }
        let opener = match source.find().await? {
            Found::File(file, _scratch)
                if self.at.is_some() || self.timeline.is_some() || self.follow =>
            {
                file.metadata().map_err(|error| failed(&file, &error))?;
                return Err(Failure::usage(
                    "--at, --timeline and --follow need a backup archive. A snapshot file has only \
                     one state.",
                ));
            }
            Found::File(file, _scratch) => {
                return source.read(&file, "Restoring", |it| {
                    let restored = it.restore_in(source.stage(&member, false)?, self.bump_revision);
                    restored.map_err(|error| failed(&source.file, &error))
                });
            }
            Found::Archive(_) if source.skip_hash_check => {
                let why =
                    "the checksums of an archive cannot be skipped. Remove --skip-hash-check.";
                return Err(Failure::usage(why));
            }
            Found::Archive(opener) => opener,
        };
        let staging = source.stage(&member, false)?;
        let to = staging.destination().clone();
        let wanted = archive::selector(self.at, self.timeline.clone());
        let job = move |observer: restore::Observer<'_>| {
            restore::restore(&opener()?, &wanted, &to, observer)
        };
        self.finish(staging, &archive::work("Restoring", job).await?)
    }

    fn finish(&self, staging: Staging, restored: &Restored) -> Result<Summary, Failure> {
        let spinner = progress::spinner("Creating the member");
        let position = restored.point.position.to_string();
        let summary = staging.finish(&position, |_| restored.handover(self.bump_revision));
        spinner.finish_and_clear();
        let summary = summary.map_err(|error| failed(&self.source.file, &error))?;
        archive::describe(if self.follow { "Promoted" } else { "Restored" }, restored);
        Ok(summary)
    }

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
    let (mut digest, mut last, mut unsynced_bytes) = (Context::new(&SHA256), Vec::new().into(), 0);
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
        digest.update(&std::mem::replace(&mut last, piece.blob));
        if unsynced_bytes >= UNSYNCED_BYTES_MAX {
            part.as_file().sync_data()?;
            unsynced_bytes = 0;
        }
    }
    if last != digest.finish().as_ref() {
        return Err("not saved: the received data does not match its checksum. Try again.".into());
    }
    part.as_file().sync_all()?;
    let saved = part.persist(&file)?;
    File::open(dir)?.sync_all()?;
    Ok(saved.metadata()?.len())
}

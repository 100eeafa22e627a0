//! `quorate backup restore`: creates a data directory from an archive, a snapshot or another data
//! directory.

use clap::Args;
use clap::builder::BoolishValueParser;
use quorate_backup::restore::{self, Raise, Restored};
use quorate_node::snapshot::{BUMP_MAX, Contents, Staging, Summary, is_data_directory};
use quorate_node::{NodeConfig, flags};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use super::notes;
use super::source::{self, Found, Point, Source, failed};
use crate::commands::backup::{archive, standby};
use crate::failure::Failure;
use crate::interrupt;
use crate::options::Common;
use crate::output::progress;

/// Options of `backup restore` and `snapshot restore`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate backup restore /mnt/backups/demo --at 15m --data-dir new
  quorate backup restore backup.db --data-dir new

From a snapshot, run this command for each member. From a backup archive, restore one member and add \
the others to it. The output describes the data before --bump-revision is applied.")]
pub struct RestoreArgs {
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
    /// revisions reload their state. 0 keeps the revision and the history [default: above any
    /// revision that the old cluster can have reached by the time the new one starts].
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u64).range(..=BUMP_MAX)
    )]
    bump_revision: Option<u64>,
    /// Also start above this revision, which the old cluster has reached after the backup.
    #[arg(
        long,
        value_name = "N",
        conflicts_with = "bump_revision",
        value_parser = clap::value_parser!(u64).range(..BUMP_MAX)
    )]
    min_revision: Option<u64>,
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
    #[command(flatten)]
    point: Point,
    /// Keep restoring new changes as a standby, until Enter or SIGUSR1 promotes it. The same
    /// command resumes a standby that was stopped.
    #[arg(long, conflicts_with = "at")]
    follow: bool,
    #[command(flatten)]
    source: Source,
    #[arg(skip)]
    outcome: Arc<OnceLock<(Contents, Raise)>>,
}

pub async fn run(args: &RestoreArgs, common: &Common) -> Result<(), Failure> {
    let restored = args.restore().await;
    interrupt::yield_to_exit();
    let summary = restored?;

    // A closed pipe ends the process, and must not delete the new data directory.
    interrupt::keep_all();
    if let Some((data, raise)) = args.outcome.get() {
        notes::print(*data, *raise, args.min_revision.is_some());
    }
    super::print(summary, None, common)
}

impl RestoreArgs {
    async fn restore(&self) -> Result<Summary, Failure> {
        let member = self.member()?;
        let source = &self.source;
        // Do not probe `--follow`'s source: a standby must resume even if its archive is missing.
        if self.follow && is_data_directory(&source.file) {
            return Err(source::needs_archive());
        }
        if self.follow && !source.file.is_file() && !source.skip_hash_check {
            let location = source
                .access
                .location(&source.file.to_string_lossy(), true)?;
            let staging = self.stage(&member, true)?;
            let to = staging.destination().clone();
            let restored = standby::follow(location, self.point.timeline.clone(), to).await?;
            return self.finish(staging, &restored);
        }
        let found = source.find().await?;
        if !matches!(found, Found::Archive(_)) {
            self.point.reject()?;
        }
        let opener = match found {
            Found::File(..) if self.follow => return Err(source::needs_archive()),
            Found::Directory => {
                let staging = self.stage(&member, false)?;
                let store = source.salvage(staging.destination().clone()).await?;
                let position = format!("{} {}", store.applied(), store.digest());
                drop(store);
                let how = |revision| restore::handover(None, revision, self.raise());
                let restored = staging.finish(&position, how);
                return restored.map_err(|error| failed(&source.file, &error));
            }
            Found::File(file, _scratch) => {
                return source.read(&file, "Restoring", |snapshot| {
                    let restored = snapshot.restore_in(self.stage(&member, false)?, self.raise());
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
        let staging = self.stage(&member, false)?;
        let to = staging.destination().clone();
        let wanted = self.point.selector();
        let job = move |observer: restore::Observer<'_>| {
            restore::restore(&opener()?, &wanted, &to, observer)
        };
        self.finish(staging, &archive::work("Restoring", job).await?)
    }

    fn raise(&self) -> Raise {
        let by_default = Raise::Above(self.min_revision.unwrap_or(0));
        self.bump_revision.map_or(by_default, Raise::By)
    }

    fn stage(&self, member: &NodeConfig, is_standby: bool) -> Result<Staging, Failure> {
        let mut staging = self.source.stage(member, is_standby)?;
        staging.outcome = Arc::clone(&self.outcome);
        Ok(staging)
    }

    fn finish(&self, staging: Staging, restored: &Restored) -> Result<Summary, Failure> {
        let spinner = progress::spinner("Creating the member");
        let position = restored.point.position.to_string();
        let summary = staging.finish(&position, |_| restored.handover(self.raise()));
        spinner.finish_and_clear();
        let summary = summary.map_err(|error| failed(&self.source.file, &error))?;
        archive::describe(if self.follow { "Promoted" } else { "Restored" }, restored);
        Ok(summary)
    }

    fn member(&self) -> Result<NodeConfig, Failure> {
        if self
            .mark_compacted
            .is_some_and(|it| it != (self.raise() != Raise::By(0)))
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

//! The data that `quorate snapshot` reads: a snapshot file, a data directory or a backup archive.

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args};
use quorate_backup::restore::{self, Destination};
use quorate_backup::{Opener, Scratch, Selector};
use quorate_node::NodeConfig;
use quorate_node::snapshot::{Salvaged, Snapshot, Staging, Store, is_data_directory, salvage};
use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};

use crate::client::current::FENCED;
use crate::commands::backup::archive::{self, AccessArgs};
use crate::failure::Failure;
use crate::input::past::When;
use crate::interrupt::{self, Stoppable};
use crate::output::progress;
use crate::output::text::printable;

#[derive(Args, Debug)]
pub struct Source {
    /// A backup archive (only for `restore`) or a Quorate or etcd snapshot, as a path or a URL. It
    /// can also be a stopped member's data directory.
    pub file: PathBuf,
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
    pub skip_hash_check: bool,
    /// The --wal-dir of the member whose data directory is read.
    #[arg(long, value_name = "DIR")]
    pub source_wal_dir: Option<PathBuf>,
    #[command(flatten)]
    pub access: AccessArgs,
}

/// A point in a backup archive.
#[derive(Args, Debug)]
pub struct Point {
    /// The revision, age (15m, 2d) or time to read from an archive [default: its end].
    #[arg(long, value_name = "WHEN")]
    at: Option<When>,
    /// The start of a timeline's name, if several timelines of the archive have that point.
    #[arg(long, value_name = "NAME")]
    pub timeline: Option<String>,
}

impl Point {
    pub fn selector(&self) -> Selector {
        archive::selector(self.at, self.timeline.clone())
    }

    /// Fails if `--at` or `--timeline` is given, because only a backup archive supports them.
    pub fn reject(&self) -> Result<(), Failure> {
        match (self.at, &self.timeline) {
            (None, None) => Ok(()),
            _ => Err(needs_archive()),
        }
    }
}

pub fn needs_archive() -> Failure {
    Failure::usage(
        "points in time and timelines need a backup archive. Any other source has only one state.",
    )
}

/// The detected type of a [`Source`].
pub enum Found {
    /// A snapshot file, with the directory that it was downloaded to, if any.
    File(PathBuf, Option<Box<Scratch>>),
    Directory,
    Archive(Opener),
}

pub fn failed(file: &Path, error: &dyn Error) -> Failure {
    Failure::refused(format!("{}: {error}", file.display()))
}

impl Source {
    pub async fn find(&self) -> Result<Found, Failure> {
        let url = self.file.to_string_lossy();
        if self.source_wal_dir.is_some() && !is_data_directory(&self.file) {
            let why = format!("{url} is not a data directory. Remove --source-wal-dir.");
            return Err(Failure::usage(why));
        }
        let is_url = url.contains("://") && !self.file.exists();
        if !is_url && !self.file.is_dir() {
            let found = self.file.metadata();
            found.map_err(|error| failed(&self.file, &error))?;
            return Ok(Found::File(self.file.clone(), None));
        }
        if is_data_directory(&self.file) {
            return Ok(Found::Directory);
        }
        if self.file.join("member/snap/db").exists() {
            return Err(Failure::usage(format!(
                "{url} is an etcd data directory. Use its file member/snap/db, with \
                 --skip-hash-check."
            )));
        }
        let opener = self.access.opener(&url)?;
        archive::work("Downloading", move |observer| {
            let archive = opener()?;
            // The URL may name a backup archive or a file, and one of the two probes may be denied.
            let bytes = match archive.has_objects() {
                Ok(true) => None,
                Ok(false) => archive.file_bytes()?,
                Err(error) => Some(archive.file_bytes().ok().flatten().ok_or(error)?),
            };
            let Some(bytes) = bytes else {
                return Ok(Found::Archive(opener));
            };
            let scratch = archive::scratch()?;
            let name = "snapshot.db";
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

    pub fn read<T>(
        &self,
        file: &Path,
        action: &str,
        work: impl FnOnce(Snapshot) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if self.skip_hash_check {
            eprintln!(
                "quorate snapshot: etcd's write-ahead log is not read. If etcd did not shut down \
                 cleanly, its latest writes are missing."
            );
        }

        let spinner = progress::spinner(&format!("{action} the snapshot"));
        let snapshot = Snapshot::open(file, !self.skip_hash_check);
        let snapshot = snapshot.map_err(|error| failed(&self.file, &error))?;
        if snapshot.is_fenced() {
            spinner.suspend(|| eprintln!("Warning: the file is from an etcd that {FENCED}."));
        }
        work(snapshot)
    }

    /// Copies the state of a stopped member, and prints its last revision and any possible data
    /// loss.
    pub async fn salvage(&self, to: Destination) -> Result<Store, Failure> {
        let dir = self.file.clone();
        let wal_dir = self.source_wal_dir.clone();
        let job = move || {
            let _spinner = progress::spinner("Reading the data directory");
            let mut check = |_| Ok(archive::check_interrupt().map_err(io::Error::other)?);
            Ok(salvage(&dir, wal_dir.as_deref(), &to, &mut check))
        };
        let salvaged = archive::blocking(job).await?;
        let Salvaged {
            store,
            loss,
            has_peers,
        } = salvaged.map_err(|error| failed(&self.file, &error))?;
        let dir = self.file.display();
        let reader = store.reader();
        eprintln!("The last revision in {dir} is {}.", reader.revision());
        if let Some(why) = loss {
            eprintln!(
                "Warning: later writes may be lost, because {}.",
                printable(&why)
            );
        }
        if has_peers {
            eprintln!("Warning: the other members of its cluster may have later writes.");
        }
        Ok(store)
    }

    /// Creates the temporary directories of a restore, which an interrupt deletes too.
    pub fn stage(&self, member: &NodeConfig, is_standby: bool) -> Result<Staging, Failure> {
        // Defer Ctrl-C until the temporary directories are registered for deletion on exit.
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

//! `quorate snapshot save` and `export`: write a snapshot file of a cluster, or of stored data.

use clap::Args;
use quorate_api::etcdserverpb::ResponseHeader;
use quorate_api::revisions::{Predecessor, first_revision};
use quorate_backup::restore::{self, Observer};
use quorate_node::snapshot::{self, Extras, Format, Store, write_etcd};
use serde_json::json;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::download::{Stale, download};
use super::part::Part;
use super::source::{Found, Point, Source, failed};
use crate::commands::backup::archive::{self, AccessArgs};
use crate::failure::Failure;
use crate::options::{self, Common};
use crate::output::{Printer, hex, size};

#[derive(Args, Debug)]
pub struct ExportArgs {
    /// The file to write. An existing file is replaced.
    file: PathBuf,
    /// The format of the file: etcd or quorate. Quorate restores the same data from either.
    #[arg(long, default_value = "etcd", value_parser = parse_format)]
    format: Format,
    /// Read a snapshot file, a backup archive or a stopped member's data directory, instead of the
    /// cluster. It is restored in $TMPDIR.
    #[arg(long, value_name = "SOURCE")]
    from: Option<PathBuf>,
    /// Accept a source without a checksum, such as member/snap/db of a stopped etcd member.
    #[arg(long, requires = "from")]
    skip_hash_check: bool,
    /// The --wal-dir of the member whose data directory is read.
    #[arg(long, value_name = "DIR", requires = "from")]
    source_wal_dir: Option<PathBuf>,
    #[command(flatten)]
    stale: Stale,
    #[command(flatten)]
    point: Point,
    #[command(flatten)]
    access: AccessArgs,
}

fn parse_format(name: &str) -> Result<Format, &'static str> {
    Format::of_name(name).ok_or("it is neither etcd nor quorate")
}

/// The state that a file holds.
#[derive(Clone, Copy, Debug)]
pub struct Saved {
    /// The ID of the running member that it was read from, if it is known.
    pub member: Option<u64>,
    /// A revision that the file includes. A running member may have added later ones.
    pub revision: i64,
    /// The highest revision that clients are known to have seen.
    pub highest_revision: i64,
}

impl Saved {
    pub const fn at(revision: i64) -> Self {
        Self {
            member: None,
            revision,
            highest_revision: revision,
        }
    }

    const fn by(header: &ResponseHeader) -> Self {
        Self {
            member: Some(header.member_id),
            ..Self::at(header.revision)
        }
    }

    /// Prints the flags with which etcd starts above every revision that clients can have seen.
    pub fn print_etcdutl_flags(self) {
        let lost = Predecessor::Lost(self.highest_revision);
        let bump = first_revision(lost, archive::now_ms()) - self.revision;
        eprintln!("To restore it with etcdutl, add --bump-revision={bump} --mark-compacted");
    }
}

pub async fn save(file: &Path, stale: Stale, common: &Common) -> Result<(), Failure> {
    let (part, header) = download(common, file, Format::Quorate, stale).await?;
    if extras(&part).is_some() {
        eprintln!(
            "quorate snapshot: the member's disk is full, so the file has etcd's format. It \
             restores the same data."
        );
    }
    finish(part, file, Saved::by(&header), common)
}

pub async fn export(args: ExportArgs, common: &Common) -> Result<(), Failure> {
    let file = &args.file;
    let format = args.format;
    let access = args.access;
    if file.as_os_str() == "-" {
        return Err(Failure::usage(
            "an export cannot go to standard output. Specify a file path.",
        ));
    }
    let source = |file| Source {
        file,
        skip_hash_check: args.skip_hash_check,
        source_wal_dir: args.source_wal_dir.clone(),
        access,
    };
    let (part, saved) = if let Some(from) = args.from {
        if args.stale.allow_stale {
            return Err(Failure::usage(
                "--allow-stale needs a running cluster. Remove it, or --from.",
            ));
        }
        if [Some(&from), args.source_wal_dir.as_ref()]
            .into_iter()
            .flatten()
            .any(|dir| is_within(file, dir))
        {
            return Err(Failure::usage(
                "the export would change its source. Choose a file outside it.",
            ));
        }
        convert(&source(from), &args.point, file, format).await?
    } else {
        args.point.reject()?;
        let (mut part, header) = download(common, file, format, args.stale).await?;
        // Older members ignore the requested format, so convert the download locally.
        if part.format().ok() != Some(format) {
            part = convert(&source(part.path().to_owned()), &args.point, file, format)
                .await?
                .0;
        }
        (part, Saved::by(&header))
    };
    if let Some(count @ 1..) = extras(&part).map(|extras| extras.keyspaces) {
        eprintln!(
            "Warning: etcd has no keyspaces, and this data has {count}. In etcd, their keys are \
             under keyspaces/NAME/, and their clients have no permissions."
        );
    }
    finish(part, file, saved, common)?;
    if format == Format::Etcd {
        saved.print_etcdutl_flags();
    }
    Ok(())
}

fn extras(part: &Part) -> Option<Extras> {
    File::open(part.path()).ok().and_then(Extras::read)
}

/// Returns whether `file`, which need not exist, is `source` or is below it.
fn is_within(file: &Path, source: &Path) -> bool {
    let (Ok(file), Ok(source)) = (std::path::absolute(file), source.canonicalize()) else {
        return false;
    };
    let mut resolved = file.ancestors().filter_map(|it| it.canonicalize().ok());
    resolved.next().is_some_and(|it| it.starts_with(source))
}

pub fn finish(part: Part, file: &Path, saved: Saved, common: &Common) -> Result<(), Failure> {
    let replaces = file.exists();
    let bytes = part.finish().map_err(|error| failed(file, &error))?;
    if replaces {
        eprintln!("Replaced the existing file {}.", file.display());
    }
    let member = saved.member.map(hex);
    let row = vec![
        file.display().to_string(),
        size(bytes.cast_signed()),
        saved.revision.to_string(),
        member.clone().unwrap_or_else(|| "-".to_owned()),
    ];
    let json =
        json!({"file": row[0], "bytes": bytes, "revision": saved.revision, "member": member});
    let heading = ["SAVED", "SIZE", "REVISION", "MEMBER"];
    Printer::new(common, options::Format::Table).records(&heading, vec![row], &json)
}

/// Restores a source into a temporary directory, and writes that state to a file.
async fn convert(
    source: &Source,
    point: &Point,
    file: &Path,
    format: Format,
) -> Result<(Part, Saved), Failure> {
    // Report an invalid path before the slow export starts.
    drop(Part::new(file).map_err(|error| failed(file, &error))?);
    let found = source.find().await?;
    let scratch = archive::scratch()?;
    let to = scratch.destination().clone();
    let mut highest_revision = 0;
    let store = match found {
        Found::Archive(opener) => {
            let wanted = point.selector();
            let to = to.clone();
            let job =
                move |observer: Observer<'_>| restore::restore(&opener()?, &wanted, &to, observer);
            let restored = archive::work("Restoring", job).await?;
            archive::describe("Read", &restored);
            highest_revision = restored.highest_revision.cast_signed();
            if restored.highest_revision > restored.point.revision {
                eprintln!("Warning: clients may have seen revision {highest_revision}.");
            }
            None
        }
        Found::File(path, _download) => {
            point.reject()?;
            source.read(&path, "Reading", |snapshot| {
                let unpacked = snapshot.unpack(&to);
                unpacked.map_err(|error| failed(&source.file, &error))
            })?;
            None
        }
        Found::Directory => {
            point.reject()?;
            Some(source.salvage(to.clone()).await?)
        }
    };
    let target = file.to_owned();
    let job = move |observer: Observer<'_>| {
        let store = store.map_or_else(|| to.open(), Ok)?;
        let revision = store.reader().revision().0;
        Ok((write(&store, &target, format, observer), revision))
    };
    let (written, revision) = archive::work("Exporting", job).await?;
    let saved = Saved {
        highest_revision: highest_revision.max(revision),
        ..Saved::at(revision)
    };
    Ok((written.map_err(|error| failed(file, &error))?, saved))
}

pub fn write(
    store: &Store,
    file: &Path,
    format: Format,
    observer: Observer<'_>,
) -> Result<Part, snapshot::Error> {
    let mut part = Part::new(file)?;
    let mut done = 0;
    let mut sink = |piece: tonic::codegen::Bytes, remaining_bytes| {
        part.write(&piece)?;
        done += piece.len() as u64;
        Ok(observer(done, done + remaining_bytes).map_err(io::Error::other)?)
    };
    if format == Format::Etcd {
        write_etcd(&store.reader().export(), &mut sink)?;
    } else {
        let mut archive = store.reader().backup().take()?;
        while let Some(piece) = archive.next_piece()? {
            sink(piece, archive.remaining_bytes())?;
        }
    }
    Ok(part)
}

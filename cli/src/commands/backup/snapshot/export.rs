//! `quorate snapshot save` and `export`: write a snapshot file of a cluster, or of stored data.

use clap::Args;
use quorate_api::client as api;
use quorate_api::etcdserverpb::SnapshotRequest;
use quorate_backup::restore::{self, Observer};
use quorate_node::snapshot::{self, Extras, FORMAT_METADATA, Format, Store, write_etcd};
use ring::digest::{Context, SHA256};
use serde_json::json;
use std::error::Error;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use tokio::signal::unix::{SignalKind, signal};
use tonic::metadata::MetadataValue;

use super::part::Part;
use super::source::{Found, Point, Source, failed};
use crate::client::{Client, needing_root};
use crate::commands::backup::archive::{self, AccessArgs};
use crate::failure::Failure;
use crate::options::{self, Common};
use crate::output::{Printer, progress, size};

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
    point: Point,
    #[command(flatten)]
    access: AccessArgs,
}

fn parse_format(name: &str) -> Result<Format, &'static str> {
    Format::of_name(name).ok_or("it is neither etcd nor quorate")
}

pub async fn save(file: &Path, common: &Common) -> Result<(), Failure> {
    let part = download(common, file, Format::Quorate).await?;
    if extras(&part).is_some() {
        eprintln!(
            "quorate snapshot: the member's disk is full, so the file has etcd's format. It \
             restores the same data."
        );
    }
    finish(part, file, common)
}

pub async fn export(args: ExportArgs, common: &Common) -> Result<(), Failure> {
    let (file, format, access) = (&args.file, args.format, args.access);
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
    let part = if let Some(from) = args.from {
        if [Some(&from), args.source_wal_dir.as_ref()]
            .into_iter()
            .flatten()
            .any(|it| is_within(file, it))
        {
            return Err(Failure::usage(
                "the export would change its source. Choose a file outside it.",
            ));
        }
        convert(&source(from), &args.point, file, format).await?
    } else {
        args.point.reject()?;
        match download(common, file, format).await? {
            // Older members ignore the requested format, so convert the download locally.
            part if part.format().ok() != Some(format) => {
                convert(&source(part.path().to_owned()), &args.point, file, format).await?
            }
            part => part,
        }
    };
    if let Some(count @ 1..) = extras(&part).map(|extras| extras.keyspaces) {
        eprintln!(
            "Warning: etcd has no keyspaces, and this data has {count}. In etcd, their keys are \
             under keyspaces/NAME/, and their clients have no permissions."
        );
    }
    finish(part, file, common)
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

pub fn finish(part: Part, file: &Path, common: &Common) -> Result<(), Failure> {
    let replaces = file.exists();
    let bytes = part.finish().map_err(|error| failed(file, &error))?;
    if replaces {
        eprintln!(
            "quorate snapshot: replaced the existing file {}.",
            file.display()
        );
    }
    let row = vec![file.display().to_string(), size(bytes.cast_signed())];
    let json = json!({"file": row[0], "bytes": bytes});
    Printer::new(common, options::Format::Table).records(&["SAVED", "SIZE"], vec![row], &json)
}

/// Restores a source into a temporary directory, and writes that state to a file.
async fn convert(
    source: &Source,
    point: &Point,
    file: &Path,
    format: Format,
) -> Result<Part, Failure> {
    // Report an invalid path before the slow export starts.
    drop(Part::new(file).map_err(|error| failed(file, &error))?);
    let (found, scratch) = (source.find().await?, archive::scratch()?);
    let to = scratch.destination().clone();
    let store = match found {
        Found::Archive(opener) => {
            let (wanted, to) = (point.selector(), to.clone());
            let job =
                move |observer: Observer<'_>| restore::restore(&opener()?, &wanted, &to, observer);
            let restored = archive::work("Restoring", job).await?;
            archive::describe("Read", &restored);
            if restored.highest_revision > restored.point.revision {
                eprintln!(
                    "Warning: clients may have seen revision {}. Restore the file with a \
                     --bump-revision that exceeds it, and with --mark-compacted.",
                    restored.highest_revision
                );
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
        Ok(write(&store, &target, format, observer))
    };
    let written = archive::work("Exporting", job).await?;
    written.map_err(|error| failed(file, &error))
}

pub fn write(
    store: &Store,
    file: &Path,
    format: Format,
    observer: Observer<'_>,
) -> Result<Part, snapshot::Error> {
    let (mut part, mut done) = (Part::new(file)?, 0);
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

async fn download(common: &Common, file: &Path, format: Format) -> Result<Part, Failure> {
    let received = receive(&Client::new(common)?, file, format).await;
    received.map_err(|error| needing_root(failed(file, &*error)))
}

async fn receive(client: &Client, file: &Path, format: Format) -> Result<Part, Box<dyn Error>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut part = Part::new(file)?;
    let open = async |channel| {
        let mut request = tonic::Request::new(SnapshotRequest {});
        let name = MetadataValue::from_static(format.name());
        request.metadata_mut().insert(FORMAT_METADATA, name);
        api::maintenance(channel).snapshot(request).await
    };
    let work = async {
        let opened = client.api.open(open).await;
        let (mut stream, _channel) = opened.map_err(client.explain("not saved"))?;
        let broken = |status| client.refusal("not saved", &status);
        // The last chunk is the SHA-256 of all earlier chunks. Hash each chunk as it arrives,
        // because rereading gigabytes would take CPU time from a member on the same host.
        let (mut digest, mut last, mut bar) = (Context::new(&SHA256), Vec::new().into(), None);
        while let Some(piece) = stream.message().await.map_err(broken)? {
            part.write(&piece.blob)?;
            let bytes = piece.blob.len() as u64;
            let total = bytes.saturating_add(piece.remaining_bytes);
            bar.get_or_insert_with(|| progress::bytes("Saving", total))
                .inc(bytes);
            digest.update(&std::mem::replace(&mut last, piece.blob));
        }
        let mismatch = "not saved: the received data does not match its checksum. Try again.";
        let is_intact = last == digest.finish().as_ref();
        is_intact
            .then_some(())
            .ok_or(Box::<dyn Error>::from(mismatch))
    };
    tokio::select! {
        done = work => done?,
        _ = interrupt.recv() => return Err("not saved: interrupted".into()),
        _ = terminate.recv() => return Err("not saved: interrupted".into()),
    }
    Ok(part)
}

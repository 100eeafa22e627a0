//! Receives a snapshot and installs it atomically.
//!
//! Chunks may arrive in any order, more than once, and across restarts. They are written to files
//! next to the log. Each file holds one segment and is named after it, so a later snapshot with the
//! same segment resumes the same file. The receiver finds out which chunks it has by reading them
//! back, so there is no progress record that could be wrong. Segments that this member already has
//! from an earlier snapshot are linked instead of fetched.
//!
//! Once all chunks are present and verified, one rename installs the snapshot as the log, together
//! with its mark and opaque metadata (D3, D8).
//!
//! Only one receiver may use a directory at a time. This module must not know where chunks come
//! from or what the metadata means.

use super::manifest::{self, Listed, Manifest};
use super::record::AppliedMark;
use super::scan::Opened;
use super::seal::{self, CHUNK_BYTES};
use super::segment;
use super::snapshot::{self, ChunkPlace, Contents, SnapshotFile, SnapshotId, unpack};
use super::{Installed, Options};
use crate::error::Error;
use crate::space::is_short;
use quorate_base::checksum::crc32c;
use quorate_base::env::{Disk, File, OpenMode, read_full};
use quorate_raft::{LogIndex, mark};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// A snapshot from a peer is synced in pieces of this size. The receiver acknowledges no entries in
/// the meantime, and with small pieces a slow disk would fall further behind during the transfer.
pub(super) const SYNC_EVERY_BYTES: u64 = 8 * CHUNK_BYTES as u64;

/// The maximum size of a snapshot manifest (F14), which is enough for 16 TiB.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 64 << 20;

/// The file name of the incoming snapshot's manifest, which is stored next to its parts.
const MANIFEST: &str = "SNAPSHOT";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    Stored,
    Duplicate,
}

/// A heartbeat, called for every chunk that is read back. Reading can take minutes, and the waiting
/// peer needs to see progress. An error aborts the reading.
pub type Beat<'b> = &'b mut dyn FnMut() -> io::Result<()>;

/// The segments of an installed snapshot that were already verified by reading them from disk.
///
/// If the leader has trimmed its log during a transfer, it sends another snapshot. Verifying these
/// segments again would take as long as the first transfer, so the member might never catch up.
#[derive(Debug, Default)]
pub struct Verified {
    /// The index of the last log entry in the snapshot whose segments were verified.
    pub last: LogIndex,
    by_nonce: BTreeMap<u64, SnapshotFile>,
}

/// An incoming snapshot. Dropping it keeps the received chunks for the next attempt.
pub struct SnapshotReceiver {
    disk: Arc<dyn Disk>,
    dir: String,
    id: SnapshotId,
    contents: Contents,
    parts: Vec<Part>,
    /// Whether a backup is being restored. If so, chunks are not synced one by one, for speed.
    is_restore: bool,
    /// Whether all of the snapshot's files were synced and read back, with no write since.
    verified: bool,
}

/// One file of the snapshot. It is open only while it is used: there may be thousands.
struct Part {
    path: String,
    present: Vec<bool>,
    /// Whether the file was already verified, or links to a [`Verified`] segment.
    is_trusted: bool,
}

impl SnapshotReceiver {
    /// Starts to receive the snapshot with this manifest. Reuses chunks from earlier attempts that
    /// had the same segments, and deletes the rest. `dir` is the directory of the log, which may
    /// stay open.
    ///
    /// # Errors
    /// [`Error::SnapshotRefused`] if the manifest is damaged or of a newer version, or the snapshot
    /// does not fit on the disk. [`Error::Aborted`] if files could not be created, or `beat`
    /// failed.
    pub fn begin(
        disk: Arc<dyn Disk>,
        dir: &str,
        manifest: &[u8],
        beat: Beat<'_>,
    ) -> Result<Self, Error> {
        Self::begin_after(&Verified::default(), disk, dir, manifest, beat)
    }

    /// Like [`SnapshotReceiver::begin`], but skips verifying local segments that `earlier` lists.
    /// Use this only if no damage has been found in the log.
    pub fn begin_after(
        earlier: &Verified,
        disk: Arc<dyn Disk>,
        dir: &str,
        manifest: &[u8],
        beat: Beat<'_>,
    ) -> Result<Self, Error> {
        if manifest.len() as u64 > MANIFEST_BYTES_MAX {
            return Err(Error::SnapshotRefused {
                what: "its manifest is too long",
            });
        }
        let contents = Contents::decode(manifest)?;

        let incoming = incoming(dir);
        prepare(disk.as_ref(), dir, &contents, manifest).map_err(aborted)?;

        // The local log only saves transfers, so a missing or damaged manifest is not an error.
        let local_manifest = Manifest::read(disk.as_ref(), dir)
            .ok()
            .flatten()
            .unwrap_or_default();
        let mut parts = Vec::with_capacity(contents.files.len());
        for file in &contents.files {
            let is_verified = earlier.by_nonce.get(&file.nonce) == Some(file);
            parts.push(find_part(
                disk.as_ref(),
                dir,
                file,
                &local_manifest,
                is_verified,
                beat,
            )?);
        }
        disk.sync_dir(&incoming)
            .map_err(|error| aborted(Error::write("sync", &incoming)(error)))?;

        let id = snapshot::id_of(manifest);
        let receiver = Self {
            disk,
            dir: dir.to_owned(),
            id,
            contents,
            parts,
            is_restore: false,
            verified: false,
        };

        // Check the space last, because only the missing chunks need any.
        receiver.check_room()?;
        Ok(receiver)
    }

    /// Returns the last applied state that the incoming snapshot contains.
    pub fn mark(&self) -> AppliedMark {
        self.contents.mark
    }

    /// Returns the opaque metadata that the sender attached.
    pub fn meta(&self) -> &[u8] {
        &self.contents.meta
    }

    /// Returns the numbers of the chunks that are still needed, in ascending order.
    pub fn missing(&self) -> impl Iterator<Item = u32> + '_ {
        let all = self.parts.iter().flat_map(|part| part.present.iter());
        (0..)
            .zip(all)
            .filter(|(_, present)| !**present)
            .map(|(number, _)| number)
    }

    /// Verifies and stores one chunk of the snapshot `id`.
    ///
    /// # Errors
    /// [`Error::SnapshotRefused`] for a chunk of another snapshot (D5). [`Error::ChunkRefused`],
    /// with its number, for one that does not match the manifest (D9). [`Error::Aborted`] if it
    /// could not be written.
    pub fn write_chunk(
        &mut self,
        id: SnapshotId,
        number: u32,
        wire: &[u8],
    ) -> Result<Received, Error> {
        if id != self.id {
            return Err(Error::SnapshotRefused {
                what: "the chunk belongs to another transfer",
            });
        }

        let refuse = |what| Error::ChunkRefused { number, what };
        let what = "the snapshot has no chunk with this number";
        let place = self.contents.place(number).ok_or_else(|| refuse(what))?;
        let mut scratch = Vec::new();
        let bytes = unpack(wire, &place, &mut scratch).map_err(refuse)?;

        let chunk = (place.offset / CHUNK_BYTES as u64) as usize;
        // Never rewrite a chunk that is present: its file may be a hard link into the live log.
        if self.parts[place.file].present[chunk] {
            return Ok(Received::Duplicate);
        }

        self.verified = false;
        self.store(&place, bytes)?;
        self.parts[place.file].present[chunk] = true;
        Ok(Received::Stored)
    }

    fn store(&self, place: &ChunkPlace, bytes: &[u8]) -> Result<(), Error> {
        let path = &self.parts[place.file].path;
        let failed = |error| aborted(Error::write("write", path)(error));
        let file = self.disk.open(path, OpenMode::Existing).map_err(failed)?;
        file.write_all_at(bytes, place.offset).map_err(failed)?;

        let end = place.offset + bytes.len() as u64;
        if !self.is_restore && end.is_multiple_of(SYNC_EVERY_BYTES) {
            return file
                .sync()
                .map_err(|error| self.discard_parts(place.file, error));
        }

        // Dropping the cache starts writeback without blocking. `verify_part` syncs later.
        file.drop_cache(place.offset, bytes.len() as u64)
            .map_err(failed)
    }

    /// Deletes all received files after a failed sync, because their content is unknown (W6).
    fn discard_parts(&self, part: usize, error: io::Error) -> Error {
        let _ = snapshot::remove_dir(self.disk.as_ref(), &incoming(&self.dir));
        aborted(Error::write("sync", &self.parts[part].path)(error))
    }

    /// Stores all chunks, in order and uncompressed. `read(n)` must return the next `n` bytes.
    pub fn write_all(
        &mut self,
        mut read: impl FnMut(usize) -> Result<Vec<u8>, Error>,
    ) -> Result<(), Error> {
        self.is_restore = true;
        let mut number = 0;
        while let Some(place) = self.contents.place(number) {
            self.write_chunk(self.id, number, &read(1 + place.len)?)?;
            number += 1;

            // Verify each file once it is complete, so that this overlaps with the download.
            if self
                .contents
                .place(number)
                .is_none_or(|next| next.file != place.file)
            {
                self.verify_part(place.file, &mut || Ok(()))?;
                self.parts[place.file].is_trusted = true;
            }
        }
        Ok(())
    }

    /// Makes everything durable and reads it all back: every chunk, then every record.
    ///
    /// # Errors
    /// [`Error::SnapshotIncomplete`] if chunks are missing. [`Error::ChunkRefused`] if a chunk was
    /// damaged on this disk; it then counts as missing. [`Error::Corrupt`] if the sender's data is
    /// damaged, which cannot be repaired here. A failed sync aborts the transfer and removes the
    /// parts.
    pub fn verify(&mut self, beat: Beat<'_>) -> Result<(), Error> {
        let mut missing = self.missing();
        if let Some(first) = missing.next() {
            let missing = 1 + u32::try_from(missing.count()).unwrap_or(u32::MAX);
            return Err(Error::SnapshotIncomplete { first, missing });
        }
        drop(missing);

        for at in 0..self.parts.len() {
            if !self.parts[at].is_trusted {
                self.verify_part(at, beat)?;
            }
        }
        self.verified = true;
        Ok(())
    }

    /// Returns the snapshot's segments for reuse, or an empty set if they are not verified yet.
    pub fn verified(&self) -> Verified {
        let files = self.contents.files.iter().filter(|_| self.verified);
        Verified {
            last: self.contents.mark.applied.index,
            by_nonce: files.map(|file| (file.nonce, file.clone())).collect(),
        }
    }

    /// Syncs one file and reads it back: first its chunks, and then its frames. A chunk that does
    /// not match counts as missing again.
    fn verify_part(&mut self, at: usize, beat: Beat<'_>) -> Result<(), Error> {
        let described = &self.contents.files[at];
        let path = &self.parts[at].path;
        let file = self
            .disk
            .open(path, OpenMode::ReadOnly)
            .map_err(Error::read(path))?;

        // Sync and drop the cache, so that the checks read from the device (W6).
        file.sync_all()
            .map_err(|error| self.discard_parts(at, error))?;
        let part = &mut self.parts[at];
        file.drop_cache(0, 0).map_err(Error::read(&part.path))?;

        let present = present_chunks(file.as_ref(), &part.path, described, beat)?;
        if let Some(lost) = present.iter().position(|present| !present) {
            part.present = present;
            let number = self.contents.first_chunk(at) + lost as u32;
            return Err(Error::ChunkRefused {
                number,
                what: "it was damaged after it was written to this disk",
            });
        }

        // The bytes match the sender's checksums, so any corruption found below is the sender's.
        let path = part.path.as_str();
        let (_, nonce) = segment::read_header(file.as_ref(), path, 0)?;
        let opened = Opened::new(file.as_ref(), path, 0, described.nonce);
        if nonce != described.nonce {
            return Err(opened.corrupt(0, "the file contains a different segment"));
        }
        let trailer = segment::sealed_trailer(&opened, described.len)?;
        seal::verify(&opened, &trailer, described.len)
    }

    /// Installs the snapshot as the log, verifying it first if needed. A crash at any point leaves
    /// either the old log, or the new one with its mark and metadata. The log in `dir` must be
    /// closed, and reopened afterward. The call can be repeated after an error or a crash.
    pub fn install(&mut self, options: &Options) -> Result<Installed, Error> {
        if !self.verified {
            self.verify(&mut || Ok(()))?;
        }
        let disk = self.disk.as_ref();
        let dir = self.dir.as_str();

        // A damaged log may have no manifest. Segment numbers then start above every existing file.
        let old = Manifest::read(disk, dir).ok().flatten().unwrap_or_default();
        let names = disk.list(dir).map_err(Error::read(dir))?;
        let highest = names
            .iter()
            .filter_map(|name| segment::number(name))
            .max()
            .unwrap_or(0);
        let mut next_id = old.next_segment.max(highest + 1);

        // Link the parts instead of renaming them, so that they remain if the call is repeated.
        let mut segments = Vec::with_capacity(self.parts.len() + 1);
        for (part, described) in self.parts.iter().zip(&self.contents.files) {
            let to = segment::path(dir, next_id);
            disk.hard_link(&part.path, &to)
                .map_err(Error::write("link", &to))?;
            let SnapshotFile {
                nonce,
                len,
                compacted_at,
                ..
            } = *described;
            segments.push(Listed {
                id: next_id,
                nonce,
                len,
                compacted_at,
            });
            next_id += 1;
        }

        // Add an empty active segment. All files must be durable before the manifest lists them.
        let nonce = segment::nonce(options.identity, next_id);
        segment::create(disk, &segment::path(dir, next_id), next_id, nonce)?;
        segments.push(Listed {
            id: next_id,
            nonce,
            len: 0,
            compacted_at: 0,
        });
        disk.sync_dir(dir).map_err(Error::write("sync", dir))?;

        let Contents { mark, meta, .. } = &self.contents;
        let installed = Installed {
            mark: *mark,
            meta: meta.clone(),
        };
        let generation = old.generation;
        let next_segment = next_id + 1;
        let mut new = Manifest {
            generation,
            next_segment,
            installed: Some(installed.clone()),
            is_replayable: options.repairs,
            segments,
        };
        new.write(disk, dir)?;

        // The new log is in effect. If this cleanup fails, the next open removes the old files.
        manifest::remove_orphans(disk, dir, &new.segments)?;
        snapshot::remove_dir(disk, &incoming(dir))?;
        Ok(installed)
    }

    /// Rejects a snapshot that would leave less free disk space than the member must reserve.
    fn check_room(&self) -> Result<(), Error> {
        let place = |number| self.contents.place(number);
        let missing_bytes: u64 = self
            .missing()
            .filter_map(place)
            .map(|chunk: ChunkPlace| chunk.len as u64)
            .sum();
        let space = self.disk.space().map_err(Error::read(&self.dir))?;
        match is_short(space, missing_bytes) {
            true => Err(Error::SnapshotRefused {
                what: "it does not fit on this disk",
            }),
            false => Ok(()),
        }
    }
}

fn incoming(dir: &str) -> String {
    format!("{dir}/incoming")
}

/// Prepares the `incoming` directory for the snapshot with this manifest. Removes the files that
/// this snapshot cannot use.
fn prepare(disk: &dyn Disk, dir: &str, contents: &Contents, manifest: &[u8]) -> Result<(), Error> {
    let nonces: BTreeSet<u64> = contents.files.iter().map(|file| file.nonce).collect();
    if nonces.len() < contents.files.len() {
        return Err(Error::SnapshotRefused {
            what: "its manifest lists a segment twice",
        });
    }

    let incoming = incoming(dir);
    for dir in [dir, &incoming] {
        disk.create_dir(dir).map_err(Error::write("create", dir))?;
    }
    disk.sync_dir(dir).map_err(Error::write("sync", dir))?;

    let manifest_path = format!("{incoming}/{MANIFEST}");
    let known = disk
        .exists(&manifest_path)
        .map_err(Error::read(&manifest_path))?
        && manifest::read_whole(disk, &manifest_path, MANIFEST_BYTES_MAX)
            .is_ok_and(|stored| stored == manifest);
    if !known {
        manifest::replace_file(disk, &incoming, MANIFEST, manifest)?;
    }

    let mut useful: BTreeSet<String> = nonces.into_iter().map(part_name).collect();
    useful.insert(MANIFEST.to_owned());
    for name in disk.list(&incoming).map_err(Error::read(&incoming))? {
        if !useful.contains(&name) {
            mark!("snapshot: parts of an older one go");
            let path = format!("{incoming}/{name}");
            disk.remove(&path).map_err(Error::write("remove", &path))?;
        }
    }
    Ok(())
}

fn part_name(nonce: u64) -> String {
    format!("{nonce:016x}.part")
}

/// Prepares the file for an incoming segment. It is a hard link if this member's log has the same
/// segment. Otherwise it is the partial file from an earlier transfer, or a new empty file.
/// With `is_verified`, a linked segment is trusted without being read.
fn find_part(
    disk: &dyn Disk,
    dir: &str,
    described: &SnapshotFile,
    local_manifest: &Manifest,
    is_verified: bool,
    beat: Beat<'_>,
) -> Result<Part, Error> {
    let incoming = incoming(dir);
    let nonce = described.nonce;

    let is_same = |listed: &&Listed| listed.nonce == nonce && listed.len == described.len;
    if let Some(listed) = local_manifest.sealed().iter().find(is_same) {
        let from = segment::path(dir, listed.id);
        let path = format!("{incoming}/{nonce:016x}.have");
        // Keep the link only if every chunk is valid, because writing to it would change the log.
        if disk.hard_link(&from, &path).is_ok() {
            let present = if is_verified {
                vec![true; described.sums.len()]
            } else {
                let file = disk
                    .open(&path, OpenMode::ReadOnly)
                    .map_err(Error::read(&path))?;
                present_chunks(file.as_ref(), &path, described, beat)?
            };
            if present.iter().all(|present| *present) {
                mark!("snapshot: a segment is here already");
                return Ok(Part {
                    path,
                    present,
                    is_trusted: is_verified,
                });
            }

            disk.remove(&path)
                .map_err(|error| aborted(Error::write("remove", &path)(error)))?;
        }
    }

    let path = format!("{incoming}/{}", part_name(nonce));
    let file = disk
        .open(&path, OpenMode::OpenOrCreate)
        .map_err(|error| aborted(Error::write("create", &path)(error)))?;
    mark!(
        "snapshot: a transfer resumes",
        file.len().is_ok_and(|len| len > 0)
    );

    // The sender seals a new copy of its active segment for each snapshot, so a partial file from
    // an earlier transfer can be too long. Most of that file's chunks are still valid.
    if file.len().map_err(Error::read(&path))? > described.len {
        file.set_len(described.len)
            .map_err(|error| aborted(Error::write("cut", &path)(error)))?;
    }

    let present = present_chunks(file.as_ref(), &path, described, beat)?;
    Ok(Part {
        path,
        present,
        is_trusted: false,
    })
}

/// Reads a part, and returns for each chunk whether it is present and valid.
fn present_chunks(
    file: &dyn File,
    path: &str,
    described: &SnapshotFile,
    beat: Beat<'_>,
) -> Result<Vec<bool>, Error> {
    let len = file.len().map_err(Error::read(path))?;
    let mut buffer = seal::chunk_buffer(described.len);
    let mut present = vec![false; described.sums.len()];
    for (number, (sum, present)) in described.sums.iter().zip(&mut present).enumerate() {
        let offset = (number * CHUNK_BYTES) as u64;
        if offset >= len {
            break;
        }

        let want = (described.len - offset).min(CHUNK_BYTES as u64) as usize;
        // An unreadable chunk counts as missing.
        *present = read_full(file, &mut buffer[..want], offset).is_ok_and(|read| read == want)
            && crc32c(&buffer[..want]) == *sum;
        beat().map_err(|error| Error::Aborted {
            cause: format!("the snapshot sender disconnected: {error}"),
        })?;
    }
    Ok(present)
}

/// Removes a received snapshot if the log, which has applied up to `at`, already covers it.
pub(super) fn remove_overtaken(disk: &dyn Disk, dir: &str, at: AppliedMark) -> Result<(), Error> {
    let incoming = incoming(dir);
    if !disk.exists(&incoming).map_err(Error::read(&incoming))? {
        return Ok(());
    }

    let manifest_path = format!("{incoming}/{MANIFEST}");
    let contents = manifest::read_whole(disk, &manifest_path, MANIFEST_BYTES_MAX)
        .and_then(|bytes| Contents::decode(&bytes));
    match contents {
        Ok(contents) if contents.mark.applied.index > at.applied.index => Ok(()),
        // The snapshot is outdated, or the transfer stopped before its manifest was written.
        _ => snapshot::remove_dir(disk, &incoming),
    }
}

/// Makes an I/O error non-fatal. Before installation, it affects only the snapshot transfer.
fn aborted(error: Error) -> Error {
    match error {
        Error::Io { .. } => Error::Aborted {
            cause: error.to_string(),
        },
        other => other,
    }
}

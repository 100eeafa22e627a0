//! Snapshots: the log up to its last durable mark, as chunks that can be read in any order.
//!
//! Creating a snapshot copies only the unsealed tail. Sealed segments are linked into a snapshot
//! directory, where compaction cannot remove them. The snapshot's manifest lists the checksum of
//! every chunk, and the manifest's digest identifies the snapshot. The directory is removed when
//! the last handle is dropped, or at the next start.
//!
//! This module must not know who receives the snapshot or what its opaque metadata means.

use super::frame::{self, APPLIED_BYTES};
use super::manifest::Listed;
use super::record::AppliedMark;
use super::scan::Opened;
use super::seal::{self, CHUNK_BYTES, IndexSyncs};
use super::segment::{self, HEADER_BYTES};
use super::shared::Shared;
use super::{receive, recover};
use crate::error::Error;
use crate::space::{UNSYNCED_BYTES_MAX, has_room, is_sync_due};
use bytes::Bytes;
use quorate_base::checksum::crc32c;
use quorate_base::codec::{u32_at, u64_at};
use quorate_base::env::{Disk, File, OpenMode, read_full};
use ring::digest::{self, SHA256};
use std::fmt;
use std::io::ErrorKind;
use std::sync::Arc;

const FORMAT: u16 = 1;
const MAGIC: [u8; 8] = *b"QRREVSNP";
const FIXED_BYTES: usize = 32 + APPLIED_BYTES;
const FILE_BYTES: usize = 24;
const DIGEST_BYTES: usize = 32;
/// The first byte of a chunk on the wire is `RAW` or `LZ4`. The data follows.
const RAW: u8 = 0;
const LZ4: u8 = 1;

/// A snapshot's ID: the first eight bytes of its manifest's digest, which covers every chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId(pub u64);

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contents {
    pub mark: AppliedMark,
    pub meta: Vec<u8>,
    /// The sealed segments, oldest first.
    pub files: Vec<SnapshotFile>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SnapshotFile {
    pub nonce: u64,
    pub len: u64,
    pub compacted_at: u64,
    pub sums: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ChunkPlace {
    /// The position of the chunk's file in [`Contents::files`].
    pub file: usize,
    pub offset: u64,
    pub len: usize,
    pub sum: u32,
}

impl Contents {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&FORMAT.to_le_bytes());
        out.extend_from_slice(&[0; 6]);
        for count in [CHUNK_BYTES, self.files.len(), self.meta.len(), 0] {
            let count = u32::try_from(count).expect("a snapshot has far fewer than 2^32 parts");
            out.extend_from_slice(&count.to_le_bytes());
        }

        frame::encode_applied(&mut out, &self.mark);
        out.extend_from_slice(&self.meta);
        for file in &self.files {
            for number in [file.nonce, file.len, file.compacted_at] {
                out.extend_from_slice(&number.to_le_bytes());
            }
        }
        for sum in self.files.iter().flat_map(|file| &file.sums) {
            out.extend_from_slice(&sum.to_le_bytes());
        }

        let digest = digest::digest(&SHA256, &out).as_ref().to_vec();
        out.extend_from_slice(&digest);
        out
    }

    /// Decodes a manifest. Every length is checked against the remaining input before memory is
    /// allocated for it (F14).
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let refuse = |what| Error::SnapshotRefused { what };
        let damaged = || refuse("its manifest is damaged");
        let body_len = bytes
            .len()
            .checked_sub(DIGEST_BYTES)
            .filter(|len| *len >= FIXED_BYTES);
        let (body, digest) = bytes.split_at(body_len.ok_or_else(damaged)?);
        if body[..8] != MAGIC || digest::digest(&SHA256, body).as_ref() != digest {
            return Err(damaged());
        }
        if body[8..10] != FORMAT.to_le_bytes() || u32_at(body, 16) as usize != CHUNK_BYTES {
            return Err(refuse(
                "this version does not support its format; upgrade this member",
            ));
        }

        let file_count = u32_at(body, 20) as usize;
        let meta_len = u32_at(body, 24) as usize;
        let mark = frame::decode_applied(&body[32..]).ok_or_else(damaged)?;
        let rest = &body[FIXED_BYTES..];
        let (meta, rest) = rest.split_at_checked(meta_len).ok_or_else(damaged)?;
        let table_len = file_count.checked_mul(FILE_BYTES).ok_or_else(damaged)?;
        let (table, mut sums) = rest.split_at_checked(table_len).ok_or_else(damaged)?;

        let mut files = Vec::with_capacity(file_count);
        for entry in table.as_chunks::<FILE_BYTES>().0 {
            let len = u64_at(entry, 8);
            let sums_len = usize::try_from(len.div_ceil(CHUNK_BYTES as u64))
                .ok()
                .and_then(|chunks| chunks.checked_mul(4))
                .ok_or_else(damaged)?;
            let (file_sums, later) = sums.split_at_checked(sums_len).ok_or_else(damaged)?;
            sums = later;
            let (file_sums, _) = file_sums.as_chunks::<4>();
            let sums = file_sums.iter().map(|sum| u32_at(sum, 0)).collect();
            let nonce = u64_at(entry, 0);
            let compacted_at = u64_at(entry, 16);
            files.push(SnapshotFile {
                nonce,
                len,
                compacted_at,
                sums,
            });
        }

        if !sums.is_empty() {
            return Err(damaged());
        }
        Ok(Self {
            mark,
            meta: meta.to_vec(),
            files,
        })
    }

    pub fn chunk_count(&self) -> u32 {
        let count: usize = self.files.iter().map(|file| file.sums.len()).sum();
        u32::try_from(count).expect("the manifest holds four bytes for each and is bounded")
    }

    pub fn place(&self, number: u32) -> Option<ChunkPlace> {
        let mut number = number as usize;
        for (at, file) in self.files.iter().enumerate() {
            if let Some(sum) = file.sums.get(number) {
                let offset = (number * CHUNK_BYTES) as u64;
                let len = (file.len - offset).min(CHUNK_BYTES as u64) as usize;
                return Some(ChunkPlace {
                    file: at,
                    offset,
                    len,
                    sum: *sum,
                });
            }
            number -= file.sums.len();
        }
        None
    }

    pub fn first_chunk(&self, file: usize) -> u32 {
        let before: usize = self.files[..file].iter().map(|file| file.sums.len()).sum();
        u32::try_from(before).expect("the manifest holds four bytes for each and is bounded")
    }
}

pub(super) fn id_of(manifest: &[u8]) -> SnapshotId {
    let digest_at = manifest.len().saturating_sub(DIGEST_BYTES);
    SnapshotId(
        manifest
            .get(digest_at..digest_at + 8)
            .map_or(0, |bytes| u64_at(bytes, 0)),
    )
}

/// A handle that creates snapshots of a revision log from any thread. It is cheap to clone.
#[derive(Clone)]
pub struct Snapshotter {
    shared: Arc<Shared>,
}

impl Snapshotter {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns the last durable applied state, at which a snapshot taken now would end. Any
    /// membership in the snapshot's metadata must be the one in effect at that point (C10).
    pub fn mark(&self) -> AppliedMark {
        self.shared.progress.lock().synced
    }

    /// Returns the applied state of the latest batch, whether or not it is durable.
    pub fn newest_mark(&self) -> AppliedMark {
        let progress = self.shared.progress.lock();
        progress
            .marks
            .back()
            .map_or(progress.synced, |mark| mark.state)
    }

    /// Takes a snapshot of the last durable applied state, from which `meta` computes the metadata.
    /// Copies at most one segment, and the log stays writable during the copy.
    pub fn take(&self, meta: impl FnOnce(&AppliedMark) -> Vec<u8>) -> Result<Snapshot, Error> {
        self.create(meta)
            .inspect_err(|error| self.shared.note_unreadable(error))
    }

    /// Makes the next background checksum scan of the log start early.
    pub fn suspect_damage(&self) {
        self.shared.suspect_damage();
    }

    fn create(&self, meta: impl FnOnce(&AppliedMark) -> Vec<u8>) -> Result<Snapshot, Error> {
        let shared = &self.shared;
        // No segment gets this number. It only makes the directory name unique.
        let number = shared.allocate_segment();
        let dir = Directory {
            shared: Arc::clone(shared),
            path: path(&shared.dir, number),
        };
        shared
            .disk
            .create_dir(&dir.path)
            .map_err(|e| aborted(e, "create", &dir.path))?;

        // Only the linking blocks the flusher. The slow reading and copying come after it.
        let linked = link(shared, &dir)?;
        let mut files = Vec::new();
        for (at, listed) in linked.sealed.iter().enumerate() {
            files.push(describe(&dir, at, listed)?);
        }
        if let Some(tail) = &linked.tail {
            files.push(copy_tail(&dir, files.len(), tail)?);
        }

        let contents = Contents {
            mark: linked.mark,
            meta: meta(&linked.mark),
            files,
        };
        let manifest = Bytes::from(contents.encode());
        let id = id_of(&manifest);
        Ok(Snapshot {
            inner: Arc::new(Inner {
                id,
                revision: linked.revision,
                dir,
                contents,
                manifest,
            }),
        })
    }
}

struct Linked {
    mark: AppliedMark,
    revision: u64,
    sealed: Vec<Listed>,
    tail: Option<UnsealedTail>,
}

/// The durable part of the segment being appended to.
struct UnsealedTail {
    file: Box<dyn File>,
    id: u32,
    nonce: u64,
    end: u64,
}

/// Hard-links the sealed segments into `dir` and opens the active one, while flushing is blocked.
fn link(shared: &Shared, dir: &Directory) -> Result<Linked, Error> {
    // Block the flusher, so that the applied state and all segments are consistent.
    let flush = shared.flush.lock();
    let manifest = shared.manifest.lock();
    let sealed = manifest.sealed().to_vec();
    for (at, listed) in sealed.iter().enumerate() {
        let from = segment::path(&shared.dir, listed.id);
        let to = dir.file(at);
        shared
            .disk
            .hard_link(&from, &to)
            .map_err(|e| aborted(e, "link", &to))?;
    }

    let tail = if flush.written > HEADER_BYTES {
        let path = segment::path(&shared.dir, flush.id);
        let file = shared
            .disk
            .open(&path, OpenMode::ReadOnly)
            .map_err(Error::read(&path))?;
        Some(UnsealedTail {
            file,
            id: flush.id,
            nonce: flush.nonce,
            end: flush.written,
        })
    } else {
        None
    };

    let progress = shared.progress.lock();
    Ok(Linked {
        mark: progress.synced,
        revision: progress.synced_revision,
        sealed,
        tail,
    })
}

/// Collects a sealed segment's chunk checksums. Its footer lists most, and the rest are computed.
fn describe(dir: &Directory, at: usize, listed: &Listed) -> Result<SnapshotFile, Error> {
    let path = dir.file(at);
    let file = recover::open_listed(dir.disk(), &path, listed, OpenMode::ReadOnly)?;
    let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
    let trailer = segment::sealed_trailer(&opened, listed.len)?;
    let mut sums = seal::read_chunk_table(&opened, &trailer, listed.len)?;

    let mut buffer = seal::chunk_buffer(listed.len);
    let unlisted_at = (sums.len() * CHUNK_BYTES) as u64;
    let mut offset = unlisted_at;
    while offset < listed.len {
        let want = (listed.len - offset).min(CHUNK_BYTES as u64) as usize;
        let read = read_full(file.as_ref(), &mut buffer[..want], offset);
        if read.map_err(Error::read(&path))? < want {
            return Err(opened.corrupt(offset, "previously written data is missing"));
        }
        sums.push(crc32c(&buffer[..want]));
        offset += want as u64;
    }

    // Verify the frames in these last chunks, or damage in them would get a valid chunk checksum.
    seal::verify_from(&opened, &trailer, unlisted_at)?;

    let Listed {
        nonce,
        len,
        compacted_at,
        ..
    } = *listed;
    Ok(SnapshotFile {
        nonce,
        len,
        compacted_at,
        sums,
    })
}

/// Copies the durable tail into a file of its own and seals it there.
fn copy_tail(dir: &Directory, at: usize, tail: &UnsealedTail) -> Result<SnapshotFile, Error> {
    let path = dir.file(at);
    // Require twice the tail's size, to fit a footer index too.
    if !has_room(dir.disk(), 2 * tail.end).map_err(Error::read(&path))? {
        return Err(aborted(ErrorKind::StorageFull.into(), "copy", &path));
    }
    let file = dir
        .disk()
        .open(&path, OpenMode::CreateNew)
        .map_err(|e| aborted(e, "create", &path))?;

    let mut buffer = vec![0; tail.end.min(UNSYNCED_BYTES_MAX) as usize];
    let mut offset = 0;
    while offset < tail.end {
        let want = (tail.end - offset).min(UNSYNCED_BYTES_MAX) as usize;
        let read = read_full(tail.file.as_ref(), &mut buffer[..want], offset)
            .map_err(Error::read(&path))?;
        file.write_all_at(&buffer[..read], offset)
            .map_err(|e| aborted(e, "write", &path))?;
        if is_sync_due(offset..offset + want as u64) {
            file.sync().map_err(|e| aborted(e, "sync", &path))?;
        }
        offset += want as u64;
    }

    // Sealing reads every record back, which also verifies the copy.
    let opened = Opened::new(file.as_ref(), &path, tail.id, tail.nonce);
    let (_, len) =
        seal::seal(&opened, tail.end, IndexSyncs::InPieces).map_err(|error| match error {
            Error::Io { .. } => Error::Aborted {
                cause: error.to_string(),
            },
            other => other,
        })?;
    describe(
        dir,
        at,
        &Listed {
            id: tail.id,
            nonce: tail.nonce,
            len,
            compacted_at: 0,
        },
    )
}

/// A handle to a snapshot. The snapshot's files are removed when the last handle is dropped.
#[derive(Clone)]
pub struct Snapshot {
    inner: Arc<Inner>,
}

struct Inner {
    id: SnapshotId,
    revision: u64,
    dir: Directory,
    contents: Contents,
    manifest: Bytes,
}

impl Snapshot {
    /// Returns the snapshot's ID, which is derived from the digest of its manifest.
    pub fn id(&self) -> SnapshotId {
        self.inner.id
    }

    /// Returns the applied state that the snapshot contains.
    pub fn mark(&self) -> AppliedMark {
        self.inner.contents.mark
    }

    /// Returns the highest revision in the snapshot, or 0 if no key was ever written.
    pub fn revision(&self) -> u64 {
        self.inner.revision
    }

    /// Returns the encoded manifest, which a receiver needs before it can accept any chunk.
    pub fn manifest(&self) -> Bytes {
        self.inner.manifest.clone()
    }

    /// Returns the number of chunks, which are numbered from 0.
    pub fn chunk_count(&self) -> u32 {
        self.inner.contents.chunk_count()
    }

    /// Returns the total size of all chunks on the wire, without compression.
    pub(crate) fn wire_bytes(&self) -> u64 {
        let files = self.inner.contents.files.iter();
        files.map(|file| file.len).sum::<u64>() + u64::from(self.chunk_count())
    }

    /// Returns a chunk in wire format, compressed if `compress` is set and that makes it smaller.
    /// Chunks can be requested in any order, any number of times.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when the bytes on disk are damaged: they are never sent (F10).
    /// [`Error::ChunkRefused`] when there is no such chunk.
    pub fn chunk(&self, number: u32, compress: bool) -> Result<Bytes, Error> {
        self.read_chunk(number, compress)
            .inspect_err(|error| self.inner.dir.shared.note_unreadable(error))
    }

    fn read_chunk(&self, number: u32, compress: bool) -> Result<Bytes, Error> {
        let Inner { dir, contents, .. } = &*self.inner;
        let what = "the snapshot has no chunk with this number";
        let place = contents
            .place(number)
            .ok_or(Error::ChunkRefused { number, what })?;
        let path = dir.file(place.file);
        let file = dir
            .disk()
            .open(&path, OpenMode::ReadOnly)
            .map_err(Error::read(&path))?;

        let mut wire = vec![RAW; 1 + place.len];
        let read =
            read_full(file.as_ref(), &mut wire[1..], place.offset).map_err(Error::read(&path))?;
        if read < place.len || crc32c(&wire[1..]) != place.sum {
            let offset = place.offset;
            let what = "chunk checksum mismatch";
            let nonce = contents.files[place.file].nonce;
            let view = dir.shared.view.read();
            let segment = view.segments.values().find(|it| it.nonce == nonce);
            return Err(Error::Corrupt {
                path,
                segment: segment.map_or(0, |segment| segment.id),
                offset,
                what,
            });
        }

        if compress {
            let packed = lz4_flex::block::compress(&wire[1..]);
            if packed.len() < place.len {
                wire.truncate(1);
                wire[0] = LZ4;
                wire.extend_from_slice(&packed);
            }
        }
        Ok(Bytes::from(wire))
    }
}

/// Decodes and verifies the output of [`Snapshot::chunk`] for the chunk that `place` describes.
/// Returns the chunk's data, or the reason for rejecting it.
pub(super) fn unpack<'w>(
    wire: &'w [u8],
    place: &ChunkPlace,
    scratch: &'w mut Vec<u8>,
) -> Result<&'w [u8], &'static str> {
    let (codec, packed) = wire.split_first().ok_or("it is empty")?;
    let bytes = match *codec {
        RAW => packed,
        LZ4 => {
            // Decompress at most the chunk's expected length, whatever the input claims (F14).
            scratch.resize(place.len, 0);
            let len = lz4_flex::block::decompress_into(packed, scratch);
            &scratch[..len.map_err(|_| "it cannot be decompressed")?]
        }
        _ => return Err("its compression format is unknown"),
    };
    match bytes.len() == place.len && crc32c(bytes) == place.sum {
        true => Ok(bytes),
        false => Err("its checksum does not match the manifest"),
    }
}

struct Directory {
    /// The log whose segments are linked here. Damage in a link is reported as damage of that log.
    shared: Arc<Shared>,
    path: String,
}

impl Directory {
    fn disk(&self) -> &dyn Disk {
        self.shared.disk.as_ref()
    }

    fn file(&self, at: usize) -> String {
        format!("{}/{at:08}.rev", self.path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // If the directory cannot be removed here, the next startup removes it.
        let _ = remove_dir(self.disk(), &self.path);
    }
}

/// Removes a directory and its files, ignoring those already gone. A reopened log and the last
/// reader of a snapshot of the old log may both be removing it.
pub(super) fn remove_dir(disk: &dyn Disk, dir: &str) -> Result<(), Error> {
    for name in unless_gone(disk.list(dir)).map_err(Error::read(dir))? {
        let path = format!("{dir}/{name}");
        unless_gone(disk.remove(&path)).map_err(Error::write("remove", &path))?;
    }
    unless_gone(disk.remove_dir(dir)).map_err(Error::write("remove", dir))
}

fn unless_gone<T: Default>(result: std::io::Result<T>) -> std::io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

fn path(dir: &str, number: u32) -> String {
    format!("{dir}/snapshot-{number:08}")
}

/// Removes snapshot directories left by earlier processes, and a received snapshot that the log has
/// overtaken.
pub(super) fn remove_left_overs(disk: &dyn Disk, dir: &str, at: AppliedMark) -> Result<(), Error> {
    for name in disk.list(dir).map_err(Error::read(dir))? {
        if name.starts_with("snapshot-") {
            remove_dir(disk, &format!("{dir}/{name}"))?;
        }
    }
    receive::remove_overtaken(disk, dir, at)
}

/// Wraps a failure to create a snapshot, which leaves the log unchanged.
fn aborted(source: std::io::Error, what: &'static str, path: &str) -> Error {
    Error::Aborted {
        cause: Error::write(what, path)(source).to_string(),
    }
}

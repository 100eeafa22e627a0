//! A segment file: its name, header, trailer and in-memory state.
//!
//! ```text
//! header 64 | records and marks ... | index frames ... | chunk table frame | trailer 128
//!           ^ HEADER_BYTES          ^ data_end         ^ table_at          ^ length - 128
//! ```
//!
//! An unsealed segment ends after its last record. This module must not know which segments form
//! the log (see `manifest.rs`) or how they are sealed (see `seal.rs`).

use super::frame;
use super::record::AppliedMark;
use super::scan::Opened;
use crate::error::Error;
use quorate_base::checksum::crc32c;
use quorate_base::codec::{u32_at, u64_at};
use quorate_base::env::{Disk, File, read_full};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

pub(super) const HEADER_BYTES: u64 = 64;
pub(super) const TRAILER_BYTES: u64 = 128;
pub(super) const FORMAT: u16 = 2;

const HEADER_MAGIC: [u8; 8] = *b"QRREVSEG";
const TRAILER_MAGIC: [u8; 8] = *b"QRREVEND";

#[derive(Debug)]
pub(super) struct Segment {
    pub id: u32,
    /// The segment's unique ID, which seeds every checksum. Copies on other members share it.
    pub nonce: u64,
    pub path: String,
    pub len: AtomicU64,
    pub synced: AtomicU64,
    /// Bytes of records that no revision needs any more.
    pub dead: AtomicU64,
    /// Bytes of tombstones that are kept only because earlier segments may have the deleted keys.
    pub hiding: AtomicU64,
    /// The applied state at the end of the segment. Set once the segment receives no more records.
    pub last_mark: OnceLock<AppliedMark>,
    /// Whether compaction has replaced the segment, so that only pinned readers still use it.
    retired: AtomicBool,
}

impl Segment {
    pub fn new(dir: &str, id: u32, nonce: u64, len: u64) -> Self {
        let synced = AtomicU64::new(len);
        let len = AtomicU64::new(len);
        let dead = AtomicU64::new(0);
        let hiding = AtomicU64::new(0);
        let retired = AtomicBool::new(false);
        Self {
            id,
            nonce,
            path: path(dir, id),
            len,
            synced,
            dead,
            hiding,
            last_mark: OnceLock::new(),
            retired,
        }
    }

    pub fn ending_with(self, last_mark: Option<AppliedMark>) -> Self {
        Self {
            last_mark: last_mark.map_or_else(OnceLock::new, OnceLock::from),
            ..self
        }
    }

    pub fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }

    pub fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }
}

pub(super) fn path(dir: &str, id: u32) -> String {
    format!("{dir}/{id:08}.rev")
}

pub(super) fn number(name: &str) -> Option<u32> {
    let digits = name.strip_suffix(".rev")?;
    (digits.len() >= 8 && digits.bytes().all(|b| b.is_ascii_digit()))
        .then(|| digits.parse().ok())
        .flatten()
}

/// Returns the nonce of a new segment, which differs for every number, member and incarnation.
pub(super) fn nonce(identity: u64, id: u32) -> u64 {
    // This is the finalizer of SplitMix64. It is a bijection, so it adds no collisions.
    let mut z = identity ^ u64::from(id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

pub(super) fn encode_header(id: u32, nonce: u64) -> [u8; HEADER_BYTES as usize] {
    let mut header = [0; HEADER_BYTES as usize];
    header[..8].copy_from_slice(&HEADER_MAGIC);
    header[8..10].copy_from_slice(&FORMAT.to_le_bytes());
    header[12..16].copy_from_slice(&id.to_le_bytes());
    header[16..24].copy_from_slice(&nonce.to_le_bytes());
    let crc = crc32c(&header[..60]);
    header[60..].copy_from_slice(&crc.to_le_bytes());
    header
}

/// Returns the segment's number at creation and its nonce, from its header.
pub(super) fn read_header(file: &dyn File, path: &str, id: u32) -> Result<(u32, u64), Error> {
    let mut header = [0; HEADER_BYTES as usize];
    let read = read_full(file, &mut header, 0).map_err(Error::read(path))?;

    let corrupt = |what| Error::Corrupt {
        path: path.to_owned(),
        segment: id,
        offset: 0,
        what,
    };
    if read < header.len() || header[..8] != HEADER_MAGIC {
        return Err(corrupt("invalid segment header"));
    }
    if crc32c(&header[..60]) != u32_at(&header, 60) {
        return Err(corrupt("segment header checksum mismatch"));
    }

    // Check the version after the checksum, so that damage is not mistaken for a newer format.
    check_version(path, &header)?;
    Ok((u32_at(&header, 12), u64_at(&header, 16)))
}

fn check_version(path: &str, bytes: &[u8]) -> Result<(), Error> {
    let found = u16::from_le_bytes([bytes[8], bytes[9]]);
    match found {
        FORMAT => Ok(()),
        _ => Err(Error::Version {
            path: path.to_owned(),
            found,
            known: FORMAT,
        }),
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trailer {
    /// Offset of the first index frame.
    pub data_end: u64,
    pub entries: u64,
    /// Offset of the chunk table's frame.
    pub table_at: u64,
    /// The lowest and highest revision of the segment's puts and deletions, or `(0, 0)` if none.
    pub revisions: (u64, u64),
    pub compacted: u64,
    pub marks: u64,
    pub last_mark: Option<AppliedMark>,
}

impl Trailer {
    pub fn encode(&self, nonce: u64) -> Vec<u8> {
        let mut out = Vec::with_capacity(TRAILER_BYTES as usize);
        out.extend_from_slice(&TRAILER_MAGIC);
        out.extend_from_slice(&FORMAT.to_le_bytes());
        out.extend_from_slice(&[u8::from(self.last_mark.is_some()), 0, 0, 0, 0, 0]);

        for number in [
            nonce,
            self.data_end,
            self.entries,
            self.table_at,
            self.revisions.0,
            self.revisions.1,
            self.compacted,
            self.marks,
        ] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        frame::encode_applied(&mut out, &self.last_mark.unwrap_or_default());

        out.resize(TRAILER_BYTES as usize - 4, 0);
        let crc = crc32c(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    fn decode(bytes: &[u8], nonce: u64) -> Option<Self> {
        let is_intact = bytes.len() == TRAILER_BYTES as usize
            && bytes[..8] == TRAILER_MAGIC
            && crc32c(&bytes[..124]) == u32_at(bytes, 124)
            && u64_at(bytes, 16) == nonce;
        if !is_intact {
            return None;
        }

        let last_mark = frame::decode_applied(&bytes[80..112])?;
        Some(Self {
            data_end: u64_at(bytes, 24),
            entries: u64_at(bytes, 32),
            table_at: u64_at(bytes, 40),
            revisions: (u64_at(bytes, 48), u64_at(bytes, 56)),
            compacted: u64_at(bytes, 64),
            marks: u64_at(bytes, 72),
            last_mark: (bytes[10] == 1).then_some(last_mark),
        })
    }
}

/// Reads the trailer of a file of `len` bytes. Returns `None` if the segment is not sealed.
pub(super) fn read_trailer(segment: &Opened<'_>, len: u64) -> Result<Option<Trailer>, Error> {
    let Some(at) = len
        .checked_sub(TRAILER_BYTES)
        .filter(|at| *at >= HEADER_BYTES)
    else {
        return Ok(None);
    };

    let mut bytes = [0; TRAILER_BYTES as usize];
    let read = read_full(segment.file, &mut bytes, at).map_err(Error::read(segment.path))?;
    let Some(trailer) = Trailer::decode(&bytes[..read], segment.nonce) else {
        return Ok(None);
    };
    check_version(segment.path, &bytes)?;

    // Inconsistent offsets mean damage, even if the checksum matches.
    let is_ordered = HEADER_BYTES <= trailer.data_end
        && trailer.data_end <= trailer.table_at
        && trailer.table_at < at;
    Ok(is_ordered.then_some(trailer))
}

/// Reads the trailer of a segment that must be sealed. A missing trailer is [`Error::Corrupt`].
pub(super) fn sealed_trailer(segment: &Opened<'_>, len: u64) -> Result<Trailer, Error> {
    let missing = || segment.corrupt(len.saturating_sub(TRAILER_BYTES), "trailer");
    read_trailer(segment, len)?.ok_or_else(missing)
}

/// Creates a segment file with its header, synced; the caller syncs the directory.
///
/// An existing file with this name was left by a crash and never listed, so it is replaced.
pub(super) fn create(
    disk: &dyn Disk,
    path: &str,
    id: u32,
    nonce: u64,
) -> Result<Box<dyn File>, Error> {
    use quorate_base::env::OpenMode::CreateNew;
    if disk.exists(path).map_err(Error::read(path))? {
        disk.remove(path).map_err(Error::write("remove", path))?;
    }

    let file = disk
        .open(path, CreateNew)
        .map_err(Error::write("create", path))?;
    file.write_all_at(&encode_header(id, nonce), 0)
        .map_err(Error::write("write", path))?;
    file.sync_all().map_err(Error::write("sync", path))?;
    Ok(file)
}

//! Frames: the on-disk encoding of a record and its checksums.
//!
//! A frame is a 16-byte header and a body, padded with zeros to a multiple of 8 bytes. The header
//! has a separate checksum, so a damaged length cannot hide the frames after it (W1). After damage,
//! a scan finds the next frame by trying each 8-byte boundary. Both checksums are seeded with the
//! segment's nonce and the frame's offset. Bytes from another segment, or bytes written to the
//! wrong offset (F11), therefore never validate (W4).
//!
//! This module must not know about files or what a record means to the state machine.

use super::record::{AppliedMark, MetaKind, Record, Revision};
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::codec::{u32_at, u64_at};
use quorate_raft::{EntryId, LogIndex, Term};

pub(super) const ALIGN_BYTES: u64 = 8;
pub(super) const HEADER_BYTES: usize = 16;
/// The maximum body length. A greater length is damage, and nothing is allocated for it (F14).
pub(super) const BODY_BYTES_MAX: usize = 256 << 20;

pub(super) const PUT_FIXED_BYTES: usize = 48;
const DELETE_FIXED_BYTES: usize = 20;
/// The size of a range deletion's fixed fields, which precede its two keys.
const DELETE_RANGE_FIXED_BYTES: usize = 32;
const COMPACTION_BYTES: usize = 16;
const META_FIXED_BYTES: usize = 8;
/// The maximum combined size of the key and content of a metadata record, in bytes.
pub const META_BYTES_MAX: usize = BODY_BYTES_MAX - META_FIXED_BYTES;
const MARK_BYTES: usize = 48;

/// Returns the size on disk of the record of a put, including its header and padding.
pub const fn put_disk_bytes(key: &[u8], value: &[u8]) -> u64 {
    (HEADER_BYTES + padded(PUT_FIXED_BYTES + key.len() + value.len())) as u64
}

/// The frame type. The numbers are stored on disk and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    Put = 1,
    Delete = 2,
    Compaction = 3,
    Meta = 4,
    /// The end of an apply batch.
    Mark = 5,
    /// A block of a sealed segment's footer index.
    Index = 6,
    /// Checksums of a sealed segment's chunks.
    Chunks = 7,
    /// The deletion of all keys in a range.
    DeleteRange = 8,
}

impl Kind {
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Put),
            2 => Some(Self::Delete),
            3 => Some(Self::Compaction),
            4 => Some(Self::Meta),
            5 => Some(Self::Mark),
            6 => Some(Self::Index),
            7 => Some(Self::Chunks),
            8 => Some(Self::DeleteRange),
            _ => None,
        }
    }

    /// Returns whether this is a state machine record, rather than a batch marker or footer data.
    pub const fn is_record(self) -> bool {
        !matches!(self, Self::Mark | Self::Index | Self::Chunks)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub kind: Kind,
    /// Length of the body without padding.
    pub body_len: u32,
    /// Checksum of the padded body.
    pub body_crc: u32,
}

impl Header {
    pub const fn frame_len(&self) -> usize {
        HEADER_BYTES + padded(self.body_len as usize)
    }
}

/// The on-disk marker that ends an apply batch: the applied state, and the batch's checksum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark {
    pub state: AppliedMark,
    /// The offset up to which this segment was durable when the batch ended (W2).
    pub synced: u64,
    pub records: u32,
    /// Checksum over the body checksums of the batch, in order.
    pub batch_crc: u32,
}

pub(super) const fn padded(len: usize) -> usize {
    len.next_multiple_of(ALIGN_BYTES as usize)
}

/// Returns the seed for both checksums of a frame.
fn seed(nonce: u64, offset: u64) -> u32 {
    let mut place = [0; 16];
    place[..8].copy_from_slice(&nonce.to_le_bytes());
    place[8..].copy_from_slice(&offset.to_le_bytes());
    crc32c(&place)
}

/// Appends one frame to `out`, and returns its body's checksum. `fill` writes the body.
///
/// # Panics
/// If the body is longer than [`BODY_BYTES_MAX`]. The request size limit is far lower.
pub(super) fn encode(
    out: &mut Vec<u8>,
    nonce: u64,
    offset: u64,
    kind: Kind,
    fill: impl FnOnce(&mut Vec<u8>),
) -> u32 {
    // Reserve the header. It needs the body's length and checksum, so it is filled in last.
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    fill(out);

    let body_len = out.len() - start - HEADER_BYTES;
    assert!(
        body_len <= BODY_BYTES_MAX,
        "a record of {body_len} bytes exceeds every limit"
    );
    out.resize(start + HEADER_BYTES + padded(body_len), 0);

    let body_len = u32::try_from(body_len).expect("BODY_BYTES_MAX fits 32 bits");
    seal_frame(&mut out[start..], nonce, offset, kind, body_len)
}

/// Writes the header of a frame whose padded body is in place. Returns the body's checksum.
fn seal_frame(frame: &mut [u8], nonce: u64, offset: u64, kind: Kind, body_len: u32) -> u32 {
    let seed = seed(nonce, offset);
    let (header, body) = frame.split_at_mut(HEADER_BYTES);
    let body_crc = crc32c_append(seed, body);
    header[4..8].copy_from_slice(&body_crc.to_le_bytes());
    header[8..12].copy_from_slice(&body_len.to_le_bytes());
    header[12..16].copy_from_slice(&[kind as u8, 0, 0, 0]);
    let header_crc = crc32c_append(seed, &header[4..]);
    header[..4].copy_from_slice(&header_crc.to_le_bytes());
    body_crc
}

/// Returns the header at the start of `bytes`, if it is valid for this segment and offset.
pub(super) fn decode_header(bytes: &[u8], nonce: u64, offset: u64) -> Option<Header> {
    let header = bytes.get(..HEADER_BYTES)?;
    // Most offsets that a forward scan tries hold no header, so do the cheap checks first.
    let kind = Kind::from_number(header[12])?;
    let body_len = u32_at(header, 8);
    if header[13..] != [0, 0, 0] || body_len as usize > BODY_BYTES_MAX {
        return None;
    }

    let crc = crc32c_append(seed(nonce, offset), &header[4..]);
    (crc == u32_at(header, 0)).then(|| Header {
        kind,
        body_len,
        body_crc: u32_at(header, 4),
    })
}

pub(super) fn body_is_whole(header: &Header, padded_body: &[u8], nonce: u64, offset: u64) -> bool {
    padded_body.len() == padded(header.body_len as usize)
        && crc32c_append(seed(nonce, offset), padded_body) == header.body_crc
}

/// Appends a record's frame to `out`. Returns the checksum of its body.
pub(super) fn encode_record(out: &mut Vec<u8>, nonce: u64, at: u64, record: &Record<'_>) -> u32 {
    match *record {
        Record::Put {
            key,
            value,
            create,
            mod_rev,
            version,
            lease,
            made,
        } => encode(out, nonce, at, Kind::Put, |body| {
            body.reserve(PUT_FIXED_BYTES + key.len() + value.len() + ALIGN_BYTES as usize);
            body.extend_from_slice(&mod_rev.main.to_le_bytes());
            body.extend_from_slice(&mod_rev.sub.to_le_bytes());
            body.extend_from_slice(&len_u32(key).to_le_bytes());
            body.extend_from_slice(&create.to_le_bytes());
            body.extend_from_slice(&version.to_le_bytes());
            body.extend_from_slice(&lease.to_le_bytes());
            body.extend_from_slice(&made.to_le_bytes());
            body.extend_from_slice(key);
            body.extend_from_slice(value);
        }),
        Record::Delete { key, mod_rev, made } => encode(out, nonce, at, Kind::Delete, |body| {
            body.extend_from_slice(&mod_rev.main.to_le_bytes());
            body.extend_from_slice(&mod_rev.sub.to_le_bytes());
            body.extend_from_slice(&made.to_le_bytes());
            body.extend_from_slice(key);
        }),
        Record::DeleteRange {
            start,
            end,
            keys,
            mod_rev,
            made,
        } => encode(out, nonce, at, Kind::DeleteRange, |body| {
            body.extend_from_slice(&mod_rev.main.to_le_bytes());
            body.extend_from_slice(&mod_rev.sub.to_le_bytes());
            body.extend_from_slice(&len_u32(start).to_le_bytes());
            body.extend_from_slice(&made.to_le_bytes());
            body.extend_from_slice(&keys.to_le_bytes());
            body.extend_from_slice(start);
            body.extend_from_slice(end);
        }),
        Record::Compaction { revision, made } => encode(out, nonce, at, Kind::Compaction, |body| {
            body.extend_from_slice(&revision.to_le_bytes());
            body.extend_from_slice(&made.to_le_bytes());
        }),
        Record::Meta { kind, key, bytes } => encode(out, nonce, at, Kind::Meta, |body| {
            body.extend_from_slice(&[kind as u8, 0, 0, 0]);
            body.extend_from_slice(&len_u32(key).to_le_bytes());
            body.extend_from_slice(key);
            body.extend_from_slice(bytes);
        }),
    }
}

/// Decodes the record in a verified frame. Returns `None` if the body is not a valid record.
pub(super) fn decode_record<'a>(header: &Header, body: &'a [u8]) -> Option<Record<'a>> {
    match header.kind {
        Kind::Put => decode_put(body),
        Kind::Delete => {
            let fixed = body.get(..DELETE_FIXED_BYTES)?;
            let mod_rev = Revision {
                main: u64_at(fixed, 0),
                sub: u32_at(fixed, 8),
            };
            Some(Record::Delete {
                key: &body[DELETE_FIXED_BYTES..],
                mod_rev,
                made: u64_at(fixed, 12),
            })
        }
        Kind::DeleteRange => {
            let fixed = body.get(..DELETE_RANGE_FIXED_BYTES)?;
            let rest = &body[DELETE_RANGE_FIXED_BYTES..];
            let (start, end) = rest.split_at_checked(u32_at(fixed, 12) as usize)?;
            let mod_rev = Revision {
                main: u64_at(fixed, 0),
                sub: u32_at(fixed, 8),
            };
            Some(Record::DeleteRange {
                start,
                end,
                keys: u64_at(fixed, 24),
                mod_rev,
                made: u64_at(fixed, 16),
            })
        }
        Kind::Compaction => (body.len() == COMPACTION_BYTES).then(|| Record::Compaction {
            revision: u64_at(body, 0),
            made: u64_at(body, 8),
        }),
        Kind::Meta => {
            let fixed = body.get(..META_FIXED_BYTES)?;
            let rest = &body[META_FIXED_BYTES..];
            let key_len = u32_at(fixed, 4) as usize;
            let kind = MetaKind::from_number(fixed[0])?;
            Some(Record::Meta {
                kind,
                key: rest.get(..key_len)?,
                bytes: &rest[key_len..],
            })
        }
        Kind::Mark | Kind::Index | Kind::Chunks => None,
    }
}

pub(super) fn decode_put(body: &[u8]) -> Option<Record<'_>> {
    let fixed = body.get(..PUT_FIXED_BYTES)?;
    let rest = &body[PUT_FIXED_BYTES..];
    let key_len = u32_at(fixed, 12) as usize;
    Some(Record::Put {
        key: rest.get(..key_len)?,
        value: &rest[key_len..],
        create: u64_at(fixed, 16),
        mod_rev: Revision {
            main: u64_at(fixed, 0),
            sub: u32_at(fixed, 8),
        },
        version: u64_at(fixed, 24),
        lease: u64_at(fixed, 32).cast_signed(),
        made: u64_at(fixed, 40),
    })
}

pub(super) fn encode_mark(out: &mut Vec<u8>, nonce: u64, at: u64, mark: &Mark) {
    encode(out, nonce, at, Kind::Mark, |body| {
        encode_applied(body, &mark.state);
        body.extend_from_slice(&mark.synced.to_le_bytes());
        body.extend_from_slice(&mark.records.to_le_bytes());
        body.extend_from_slice(&mark.batch_crc.to_le_bytes());
    });
}

pub(super) fn decode_mark(body: &[u8]) -> Option<Mark> {
    (body.len() == MARK_BYTES).then(|| Mark {
        state: decode_applied(body).expect("the length was checked"),
        synced: u64_at(body, 32),
        records: u32_at(body, 40),
        batch_crc: u32_at(body, 44),
    })
}

pub(super) const APPLIED_BYTES: usize = 32;

pub(super) fn encode_applied(out: &mut Vec<u8>, state: &AppliedMark) {
    out.extend_from_slice(&state.applied.term.0.to_le_bytes());
    out.extend_from_slice(&state.applied.index.0.to_le_bytes());
    out.extend_from_slice(&state.membership_index.0.to_le_bytes());
    out.extend_from_slice(&state.digest.to_le_bytes());
}

pub(super) fn decode_applied(bytes: &[u8]) -> Option<AppliedMark> {
    let bytes = bytes.get(..APPLIED_BYTES)?;
    Some(AppliedMark {
        applied: EntryId {
            term: Term(u64_at(bytes, 0)),
            index: LogIndex(u64_at(bytes, 8)),
        },
        membership_index: LogIndex(u64_at(bytes, 16)),
        digest: u64_at(bytes, 24),
    })
}

fn len_u32(key: &[u8]) -> u32 {
    u32::try_from(key.len()).expect("keys are bounded far below 4 GiB by the request limit")
}

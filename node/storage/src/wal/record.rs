//! The encoding and validation of a WAL record (W1, W4).
//!
//! A record is a 48-byte header and a payload, padded with zeros to a multiple of 8 bytes. The
//! header has a separate checksum, so a damaged length cannot hide the records after it. A second
//! checksum covers the header and the payload.
//!
//! Both checksums are seeded with the log ID, segment number and incarnation, and the first also
//! with the offset. Bytes from another log, a previous use of the file, or another offset therefore
//! never validate. Each record also contains the checksum of the previous record, forming a chain.

use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::codec::{
    Codec, DecodeError, MEMBERSHIP_IDS_MAX, Reader, codec, membership_bytes_max, u32_at, u64_at,
};
use quorate_raft::{Entry, EntryId, LogIndex, Payload, Term};
use std::fmt;
use std::sync::Arc;

pub(crate) const HEADER_BYTES: usize = 48;
pub(crate) const ALIGN: usize = 8;
/// The size of the payload of a `Mark` record.
pub(crate) const MARK_BYTES: usize = 16;
/// Largest payload: the length has 24 bits.
pub const PAYLOAD_BYTES_MAX: usize = (1 << 24) - 1;

/// A position in the log: a segment and an offset in it. Positions sort in write order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The segment's number, which is also its file name in hexadecimal.
    pub segment: u32,
    /// The offset in bytes from the start of the segment file.
    pub offset: u32,
}

codec! {
    struct Position { segment, offset }
}

impl Position {
    const fn pack(self) -> u64 {
        (self.segment as u64) << 32 | self.offset as u64
    }

    const fn unpack(word: u64) -> Self {
        Self {
            segment: (word >> 32) as u32,
            offset: word as u32,
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}+{:#x}", self.segment, self.offset)
    }
}

/// The record type. The numbers are stored on disk and must not change. 0 is unused, so that zeros
/// never form a record (F6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Kind {
    Empty = 1,
    Command = 2,
    Membership = 3,
    /// Truncates the log: entries from `index` on are removed.
    Cut = 4,
    /// Records the synced position. Its term and index identify an entry known to be committed.
    /// Its payload names the last entry. Versions before 0.3.0 write no payload, and ignore one.
    Mark = 5,
    /// Ends the segment. `index` is the number of the next segment.
    Seal = 6,
    /// Segments before number `index` are no longer part of the log.
    Release = 7,
    /// Damage before this record has been repaired.
    Repaired = 8,
    Pad = 9,
}

impl Kind {
    const fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Empty,
            2 => Self::Command,
            3 => Self::Membership,
            4 => Self::Cut,
            5 => Self::Mark,
            6 => Self::Seal,
            7 => Self::Release,
            8 => Self::Repaired,
            9 => Self::Pad,
            _ => return None,
        })
    }
}

/// A checksum seed that ties a record to one log, segment and incarnation.
///
/// Computed once per segment and start, not per record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seed(u32);

impl Seed {
    pub(crate) fn new(log_id: &[u8; 16], segment: u32, incarnation: u64) -> Self {
        let crc = crc32c(log_id);
        let crc = crc32c_append(crc, &segment.to_le_bytes());
        Self(crc32c_append(crc, &incarnation.to_le_bytes()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// Checksum over the rest of the header and the payload.
    pub crc: u32,
    /// The checksum of the previous record.
    pub previous: u32,
    pub kind: Kind,
    /// Bytes of payload, without padding.
    pub payload_bytes: usize,
    pub incarnation: u64,
    /// A log index or a segment number, depending on `kind`.
    pub index: u64,
    /// The term of the entry, or of the committed entry that a `Mark` record names.
    pub term: u64,
    /// The position up to which the WAL was synced when this record was written (W2).
    pub synced: Position,
}

impl Header {
    /// Returns the entry that this record holds, if it holds one.
    pub(crate) fn entry(&self) -> Option<EntryId> {
        let is_entry = matches!(self.kind, Kind::Empty | Kind::Command | Kind::Membership);
        is_entry.then_some(EntryId {
            term: Term(self.term),
            index: LogIndex(self.index),
        })
    }
}

/// The values that all records of one append share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordContext {
    pub seed: Seed,
    pub incarnation: u64,
    pub synced: Position,
}

pub(crate) const fn record_bytes(payload_bytes: usize) -> usize {
    HEADER_BYTES + payload_bytes.next_multiple_of(ALIGN)
}

/// Encodes a record for `offset` of its segment into `buf`, and returns its checksum. `fill` writes
/// the payload. Does not allocate once `buf` is large enough.
pub(crate) fn push(
    buf: &mut Vec<u8>,
    context: &RecordContext,
    offset: u32,
    previous: u32,
    kind: Kind,
    id: EntryId,
    fill: impl FnOnce(&mut Vec<u8>),
) -> u32 {
    // The header depends on the payload, so it starts as zeros and is filled in at the end.
    let start = buf.len();
    let mut header = [0; HEADER_BYTES];
    buf.extend_from_slice(&header);
    fill(buf);
    let payload_bytes = buf.len() - start - HEADER_BYTES;
    assert!(
        payload_bytes <= PAYLOAD_BYTES_MAX,
        "an oversized payload of {payload_bytes} bytes was not rejected"
    );
    buf.resize(start + record_bytes(payload_bytes), 0);

    let length_and_kind = payload_bytes as u32 | (kind as u32) << 24;
    header[8..12].copy_from_slice(&previous.to_le_bytes());
    header[12..16].copy_from_slice(&length_and_kind.to_le_bytes());
    header[16..24].copy_from_slice(&context.incarnation.to_le_bytes());
    header[24..32].copy_from_slice(&id.index.0.to_le_bytes());
    header[32..40].copy_from_slice(&id.term.0.to_le_bytes());
    header[40..48].copy_from_slice(&context.synced.pack().to_le_bytes());

    // The header's checksum covers the record's checksum, so it is computed second.
    let crc = crc32c_append(context.seed.0, &header[8..]);
    let crc = crc32c_append(crc, &buf[start + HEADER_BYTES..]);
    header[4..8].copy_from_slice(&crc.to_le_bytes());
    let header_checksum = header_crc(context.seed, offset, &header);
    header[0..4].copy_from_slice(&header_checksum.to_le_bytes());

    buf[start..start + HEADER_BYTES].copy_from_slice(&header);
    crc
}

fn header_crc(seed: Seed, offset: u32, header: &[u8]) -> u32 {
    let crc = crc32c_append(seed.0, &offset.to_le_bytes());
    crc32c_append(crc, &header[4..HEADER_BYTES])
}

/// Reads the record headers of one segment, and caches the most recently used checksum seed.
#[derive(Clone, Debug)]
pub(crate) struct HeaderReader {
    log_id: [u8; 16],
    segment: u32,
    cached: (u64, Seed),
}

impl HeaderReader {
    pub(crate) fn new(log_id: [u8; 16], segment: u32) -> Self {
        Self {
            log_id,
            segment,
            cached: (0, Seed::new(&log_id, segment, 0)),
        }
    }

    fn seed(&mut self, incarnation: u64) -> Seed {
        if self.cached.0 != incarnation {
            let seed = Seed::new(&self.log_id, self.segment, incarnation);
            self.cached = (incarnation, seed);
        }
        self.cached.1
    }

    /// Returns the header at the start of `bytes`, if it is valid and was written for exactly this
    /// position. No field is trusted until the checksum matches.
    pub(crate) fn read(&mut self, bytes: &[u8], offset: u32) -> Option<Header> {
        let bytes = bytes.get(..HEADER_BYTES)?;
        // Check the kind first. That rejects zeros and most other bytes without a checksum.
        let kind = Kind::from_byte(bytes[15])?;

        let synced = Position::unpack(u64_at(bytes, 40));
        // Reject a header that claims a synced position beyond the record itself.
        let segment = self.segment;
        if synced > (Position { segment, offset }) {
            return None;
        }

        let incarnation = u64_at(bytes, 16);
        if header_crc(self.seed(incarnation), offset, bytes) != u32_at(bytes, 0) {
            return None;
        }

        Some(Header {
            crc: u32_at(bytes, 4),
            previous: u32_at(bytes, 8),
            kind,
            payload_bytes: (u32_at(bytes, 12) & 0x00ff_ffff) as usize,
            incarnation,
            index: u64_at(bytes, 24),
            term: u64_at(bytes, 32),
            synced,
        })
    }

    pub(crate) fn body_matches(&mut self, bytes: &[u8], header: &Header) -> bool {
        let seed = self.seed(header.incarnation);
        let end = record_bytes(header.payload_bytes);
        crc32c_append(seed.0, &bytes[8..end]) == header.crc
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Entry(Entry),
    Cut(LogIndex),
    Mark {
        commit: EntryId,
        last: Option<EntryId>,
    },
    Seal {
        next: u32,
    },
    Release {
        oldest: u32,
    },
    Repaired,
    Pad,
}

/// Decodes a record whose checksums match.
pub(crate) fn decode(header: &Header, payload: &[u8]) -> Result<Item, DecodeError> {
    let id = EntryId {
        term: Term(header.term),
        index: LogIndex(header.index),
    };
    let segment = || u32::try_from(header.index).map_err(|_| DecodeError::Overlong { at: 0 });
    let entry = |payload| Ok(Item::Entry(Entry { id, payload }));

    match header.kind {
        Kind::Empty => entry(Payload::Empty),
        Kind::Command => entry(Payload::Command(Arc::from(payload))),
        Kind::Membership => {
            let mut from = Reader::new(payload, MEMBERSHIP_IDS_MAX);
            entry(Payload::Membership {
                membership: from.read()?,
                context: Arc::from(from.rest()),
            })
        }
        Kind::Cut => Ok(Item::Cut(id.index)),
        Kind::Mark => Ok(Item::Mark {
            commit: id,
            last: (payload.len() >= MARK_BYTES).then(|| EntryId {
                term: Term(u64_at(payload, 0)),
                index: LogIndex(u64_at(payload, 8)),
            }),
        }),
        Kind::Seal => Ok(Item::Seal { next: segment()? }),
        Kind::Release => Ok(Item::Release { oldest: segment()? }),
        Kind::Repaired => Ok(Item::Repaired),
        Kind::Pad => Ok(Item::Pad),
    }
}

/// Returns the kind of an entry's record, and the maximum size of its payload in bytes.
pub(crate) fn entry_shape(entry: &Entry) -> (Kind, usize) {
    match &entry.payload {
        Payload::Empty => (Kind::Empty, 0),
        Payload::Command(bytes) => (Kind::Command, bytes.len()),
        Payload::Membership {
            membership,
            context,
        } => (
            Kind::Membership,
            membership_bytes_max(membership) + context.len(),
        ),
    }
}

pub(crate) fn put_entry_payload(buf: &mut Vec<u8>, entry: &Entry) {
    match &entry.payload {
        Payload::Empty => {}
        Payload::Command(bytes) => buf.extend_from_slice(bytes),
        Payload::Membership {
            membership,
            context,
        } => {
            membership.write(buf);
            buf.extend_from_slice(context);
        }
    }
}

//! Scans one segment: its records up to the first invalid position, and any records after it (W3).
//!
//! The scan is a pure function of the bytes. It reaches no verdict, because that requires the
//! entire log (see [`super::survey`]).

use super::record::{self, HEADER_BYTES, Header, HeaderReader, Item, Position};
use super::segment::{BLOCK_BYTES, SegmentHeader};
use crate::recovery::Flaw;
use quorate_raft::EntryId;

/// A part of a segment at or after its first invalid position.
#[derive(Clone, Debug)]
pub(crate) enum Piece {
    Item(Item),
    /// A record with a damaged payload.
    Header {
        offset: u32,
        entry: Option<EntryId>,
    },
    /// Bytes that may have held any number of records.
    Gap {
        offset: u32,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Scan {
    pub id: u32,
    /// The segment header, if it is valid and matches this log and segment.
    pub header: Option<SegmentHeader>,
    /// Whether the header is valid, but belongs to another log.
    pub is_foreign: bool,
    /// The valid, chained records before `end`.
    pub items: Vec<Item>,
    /// The valid records found after the invalid data at `end`. Records before them may be lost.
    pub later: Vec<Item>,
    /// Everything from `end` to the seal or the end of the file, in order.
    pub pieces: Vec<Piece>,
    /// The flaw at `end`, or `None` if the segment is sealed there.
    pub flaw: Option<Flaw>,
    /// The next segment's number from the `Seal` record, even if that record is after `end`.
    pub next: Option<u32>,
    /// The first offset that does not hold a valid record.
    pub end: u32,
    /// Whether there is anything but zeros from `end` on.
    pub tail_is_dirty: bool,
    /// The checksum of the last valid record, which the next record must contain.
    pub chain: u32,
    /// The highest synced position that any header or record reports.
    pub synced: Position,
    /// The highest incarnation in any header or record.
    pub incarnation: u64,
    pub file_bytes: u64,
}

impl Scan {
    pub(crate) fn missing(id: u32) -> Self {
        Self {
            id,
            header: None,
            is_foreign: false,
            items: Vec::new(),
            later: Vec::new(),
            pieces: Vec::new(),
            flaw: Some(Flaw::Missing),
            next: None,
            end: 0,
            tail_is_dirty: false,
            chain: 0,
            synced: Position::default(),
            incarnation: 0,
            file_bytes: 0,
        }
    }

    pub(crate) const fn end_position(&self) -> Position {
        Position {
            segment: self.id,
            offset: self.end,
        }
    }

    pub(crate) const fn is_sealed(&self) -> bool {
        self.flaw.is_none()
    }

    fn note(&mut self, header: &Header) {
        self.synced = self.synced.max(header.synced);
        self.incarnation = self.incarnation.max(header.incarnation);
    }

    fn keep(&mut self, item: Item, is_later: bool) {
        if let Item::Seal { next } = item {
            self.next = Some(next);
        }
        if is_later {
            self.later.push(item)
        } else {
            self.items.push(item)
        }
    }
}

/// Scans `bytes`, the content of the file of segment `id`.
pub(crate) fn scan(bytes: &[u8], id: u32, log_id: &[u8; 16]) -> Scan {
    let mut scan = Scan::missing(id);
    scan.file_bytes = bytes.len() as u64;
    scan.flaw = Some(Flaw::BadHeader);
    let mut reader = HeaderReader::new(*log_id, id);

    let header = SegmentHeader::decode(bytes);
    scan.is_foreign = header
        .as_ref()
        .is_some_and(|(header, _)| header.log_id != *log_id);
    if let Some((header, crc)) = header.filter(|(header, _)| header.id == id && !scan.is_foreign) {
        scan.chain = crc;
        scan.synced = header.synced;
        scan.incarnation = header.incarnation;
        let capacity = u64::from(header.capacity);
        scan.end = header.bytes() as u32;
        scan.header = Some(header);
        scan.flaw = follow_chain(bytes, &mut reader, &mut scan);

        // A crash never shortens a file, so `Short` overrides the flaw that ends the chain.
        if scan.file_bytes < capacity {
            scan.flaw = Some(Flaw::Short);
        }
    }

    // The watermark in a later record can prove that the invalid position had been synced (W3).
    let offset = match scan.flaw {
        None | Some(Flaw::Zeros) => scan.end,
        Some(_) => search_after_flaw(bytes, &mut reader, &mut scan),
    };

    // Without a seal, any number of records may have followed the last one found.
    if scan.next.is_none() {
        scan.pieces.push(Piece::Gap { offset });
        // Without a header the capacity is unknown, but a segment always has space for its seal.
        if scan.header.is_none() && offset > 0 && !has_record_space(bytes, &mut reader, offset) {
            scan.flaw = Some(Flaw::Short);
        }
    }
    scan
}

/// Returns whether the file is long enough for the record at `offset`, or else for an empty one.
fn has_record_space(bytes: &[u8], reader: &mut HeaderReader, offset: u32) -> bool {
    let rest = &bytes[offset as usize..];
    let header = reader.read(rest, offset);
    record::record_bytes(header.map_or(0, |header| header.payload_bytes)) <= rest.len()
}

/// Follows the chain of records from `scan.end`, adding each to `scan` and advancing `scan.end`.
/// Returns the flaw that ended the chain, or `None` for a seal.
fn follow_chain(bytes: &[u8], reader: &mut HeaderReader, scan: &mut Scan) -> Option<Flaw> {
    let mut incarnation = scan.incarnation;
    loop {
        let offset = scan.end as usize;
        let rest = &bytes[offset.min(bytes.len())..];
        let Some(header) = reader.read(rest, scan.end) else {
            let zeros = is_zero(rest);
            scan.tail_is_dirty = !zeros;
            return Some(if zeros { Flaw::Zeros } else { Flaw::Unreadable });
        };

        // Use a valid header's synced position and incarnation even if its payload is damaged.
        scan.note(&header);
        scan.tail_is_dirty = true;

        let length = record::record_bytes(header.payload_bytes);
        if length > rest.len() {
            return Some(Flaw::PastEnd);
        }
        if !reader.body_matches(rest, &header) {
            return Some(Flaw::BadPayload);
        }

        // A record with valid checksums can still be left from a torn end.
        if header.previous != scan.chain || header.incarnation < incarnation {
            return Some(Flaw::ChainBroken);
        }

        let payload = &rest[HEADER_BYTES..HEADER_BYTES + header.payload_bytes];
        let Ok(item) = record::decode(&header, payload) else {
            return Some(Flaw::BadPayload);
        };

        let sealed = matches!(item, Item::Seal { .. });
        scan.keep(item, false);
        scan.chain = header.crc;
        scan.end += length as u32;
        incarnation = header.incarnation;
        if sealed {
            return None;
        }
    }
}

/// Searches the aligned offsets from the first invalid position on for records, and adds them to
/// `scan.later` and `scan.pieces`. Returns the end of the last piece, or `scan.end` for none.
fn search_after_flaw(bytes: &[u8], reader: &mut HeaderReader, scan: &mut Scan) -> u32 {
    let mut end = scan.end;
    let mut chain = scan.chain;
    // If the segment header is damaged, `scan.end` is 0. No record starts in the first block.
    let mut offset = (scan.end as usize).max(BLOCK_BYTES);
    while offset + HEADER_BYTES <= bytes.len() {
        let rest = &bytes[offset..];
        let Some(header) = reader.read(rest, offset as u32) else {
            offset += record::ALIGN;
            continue;
        };
        scan.note(&header);

        let length = record::record_bytes(header.payload_bytes);
        if length > rest.len() {
            offset += record::ALIGN;
            continue;
        }

        let start = offset as u32;
        // The header is valid, so its length is too. Skip the payload: never parse it as records.
        offset += length;
        let payload = &rest[HEADER_BYTES..HEADER_BYTES + header.payload_bytes];
        let is_intact = reader.body_matches(rest, &header);
        let item = is_intact
            .then(|| record::decode(&header, payload).ok())
            .flatten();

        // A record of an earlier start is left from a torn end.
        if header.incarnation == scan.incarnation {
            if start != end || header.previous != chain {
                scan.pieces.push(Piece::Gap { offset: end });
            }
            let damaged = Piece::Header {
                offset: start,
                entry: header.entry(),
            };
            scan.pieces.push(item.clone().map_or(damaged, Piece::Item));
            end = offset as u32;
            chain = header.crc;
        }

        if let Some(item) = item {
            let sealed = matches!(item, Item::Seal { .. });
            scan.keep(item, true);
            if sealed {
                break;
            }
        }
    }
    end
}

fn is_zero(bytes: &[u8]) -> bool {
    let mut blocks = bytes.chunks(BLOCK_BYTES);
    blocks.all(|block| block == &[0; BLOCK_BYTES][..block.len()])
}

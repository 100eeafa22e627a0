//! Reads the write-ahead log of format 1, and converts its entries.
//!
//! It drops a torn end, as a start of the old version would. It rejects damage to synced data,
//! unless the log also records that the damage was repaired.

use super::commands;
use super::records::{self, Position, damaged, read_file};
use crate::WAL_DIR;
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::codec::{Reader, u32_at, u64_at};
use quorate_base::env::Disk;
use quorate_raft::{Entry, EntryId, HardState, LogIndex, Payload, SnapshotMeta, Term};
use quorate_storage::Error;

const BLOCK_BYTES: usize = 4096;
const RECORD_HEADER_BYTES: usize = 48;

#[derive(Debug, Default, PartialEq)]
pub struct Log {
    pub hard_state: HardState,
    /// The log position and membership just before the first entry.
    pub base: SnapshotMeta,
    pub entries: Vec<Entry>,
}

impl Log {
    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.base.last, |entry| entry.id)
    }

    pub fn holds(&self, id: EntryId) -> bool {
        self.base.last == id || self.entries.iter().any(|entry| entry.id == id)
    }

    fn cut(&mut self, from: LogIndex) {
        self.entries.retain(|entry| entry.id.index < from);
    }
}

/// How a segment relates to the one before it.
enum Start {
    Continues,
    /// The log restarts after a snapshot.
    Reset {
        is_repairing: bool,
    },
    /// The log continues after damage, from its last intact entry.
    Resume,
}

struct Header {
    start: Start,
    base: SnapshotMeta,
    /// The checksum of the last record of the previous segment.
    previous: u32,
}

enum Item {
    Entry(Entry),
    Cut(LogIndex),
    Repaired,
    Unreadable,
}

/// The intact records at the start of one file.
#[derive(Default)]
struct Segment {
    id: u32,
    /// `None` if the header is damaged or the file is too short.
    header: Option<Header>,
    items: Vec<Item>,
    is_sealed: bool,
    end: u32,
    chain: u32,
    /// The number of the log's oldest segment, according to this file.
    oldest: u32,
    /// The position up to which the log was synced, according to this file.
    synced: Position,
}

pub fn read(disk: &dyn Disk, log_id: &[u8; 16]) -> Result<Log, Error> {
    let hard_state = records::hard_state(disk, log_id)?;
    let mut segments = Vec::new();
    for name in disk
        .list(WAL_DIR)
        .map_err(super::failed(disk, "list", WAL_DIR))?
    {
        let number = name
            .strip_suffix(".wal")
            .map(|hex| u32::from_str_radix(hex, 16));
        if let Some(Ok(id)) = number {
            let bytes = read_file(disk, &format!("{WAL_DIR}/{name}"))?.unwrap_or_default();
            segments.push(scan(&bytes, id, log_id));
        }
    }
    let synced = segments.iter().map(|segment| segment.synced);
    let synced = synced.fold(records::watermark(disk, log_id)?, Position::max);
    // An empty segment after an unsealed one is left from a roll that was interrupted.
    if let [.., before, last] = &segments[..]
        && matches!(
            last.header,
            Some(Header {
                start: Start::Continues,
                ..
            })
        )
        && last.items.is_empty()
        && !before.is_sealed
        && synced < (last.id, last.end)
    {
        segments.pop();
    }
    let oldest = segments.iter().map(|segment| segment.oldest).max();
    segments.retain(|segment| Some(segment.id) >= oldest);
    let is_complete = segments.first().map(|first| first.id) == oldest
        && segments
            .last()
            .is_some_and(|last| !last.is_sealed && (last.id, last.end) >= synced);
    let log = replay(segments).filter(|log| is_complete && log.last().term <= hard_state.term);
    let log =
        log.ok_or_else(|| damaged(disk, "its write-ahead log is damaged or is being repaired"))?;
    Ok(Log { hard_state, ..log })
}

/// Returns `None` if entries may be missing.
fn replay(segments: Vec<Segment>) -> Option<Log> {
    let mut log = Log::default();
    // `is_damaged`: later entries are lost. `is_repairing`: the leader has not resent them all yet.
    let mut is_damaged = false;
    let mut is_repairing = false;
    // The number and the last checksum of the previous segment, if it was sealed.
    let mut previous: Option<Option<(u32, u32)>> = None;
    for segment in segments {
        match (segment.header, previous) {
            (None, _) => is_damaged = true,
            (
                Some(Header {
                    start:
                        Start::Reset {
                            is_repairing: was_repairing,
                        },
                    base,
                    ..
                }),
                _,
            ) => {
                is_repairing = was_repairing;
                log.base = base;
                log.entries = Vec::new();
                is_damaged = false;
            }
            (
                Some(Header {
                    start: Start::Resume,
                    base,
                    ..
                }),
                _,
            ) => {
                if base.last.index == LogIndex(0) || previous.is_none() {
                    log.base = base.clone();
                }
                is_damaged = !log.holds(base.last);
                is_repairing = true;
                log.cut(base.last.index.next());
            }
            (Some(header), None) => log.base = header.base,
            (Some(header), Some(sealed)) => {
                is_damaged |= sealed != Some((segment.id - 1, header.previous))
                    || header.base.last != log.last();
            }
        }
        for item in segment.items {
            match item {
                _ if is_damaged => break,
                Item::Entry(entry) if entry.id.index == log.last().index.next() => {
                    log.entries.push(entry);
                }
                Item::Cut(from) if from > log.base.last.index => log.cut(from),
                Item::Entry(_) | Item::Cut(_) | Item::Unreadable => is_damaged = true,
                Item::Repaired => is_repairing = false,
            }
        }
        previous = Some(segment.is_sealed.then_some((segment.id, segment.chain)));
    }
    (!is_damaged && !is_repairing).then_some(log)
}

fn scan(bytes: &[u8], id: u32, log_id: &[u8; 16]) -> Segment {
    let mut segment = Segment {
        id,
        ..Segment::default()
    };
    segment.header = read_header(bytes, log_id, &mut segment);
    let seed = crc32c_append(crc32c(log_id), &id.to_le_bytes());
    if segment.header.is_some() {
        while !segment.is_sealed && read_record(bytes, seed, &mut segment).is_some() {}
    }
    let mut at = segment.end as usize;
    // Scan past the damage: a later record can prove that the damaged bytes had been synced.
    while !segment.is_sealed && at < bytes.len() {
        if bytes[at..].starts_with(&[0; BLOCK_BYTES]) {
            at += BLOCK_BYTES - RECORD_HEADER_BYTES;
        } else {
            let synced = record_header(bytes, at, seed).map(|(header, _)| synced_at(header));
            segment.synced = segment.synced.max(synced.unwrap_or_default());
            at += 8;
        }
    }
    segment
}

fn read_header(bytes: &[u8], log_id: &[u8; 16], segment: &mut Segment) -> Option<Header> {
    let block = bytes.get(..usize::from(*bytes.get(62)?) * BLOCK_BYTES)?;
    let crc = crc32c_append(
        crc32c_append(crc32c(block.get(..8)?), &[0; 4]),
        &block[12..],
    );
    let is_intact = block.starts_with(b"QRT-WAL1")
        && u32_at(block, 8) == crc
        && u32_at(block, 12) == segment.id
        && block[16..32] == *log_id
        && bytes.len() >= u32_at(block, 40) as usize;
    let start = match block[60] {
        1 if is_intact => Start::Continues,
        2 if is_intact => Start::Reset {
            is_repairing: block[61] != 1,
        },
        3 if is_intact => Start::Resume,
        _ => return None,
    };
    segment.end = u32::try_from(block.len()).ok()?;
    segment.chain = crc;
    segment.oldest = u32_at(block, 44);
    segment.synced = (u32_at(block, 48), u32_at(block, 52));
    Some(Header {
        start,
        base: records::snapshot_meta(&block[64..])?,
        previous: u32_at(block, 56),
    })
}

/// Returns the header of the record at this offset if it is intact, and the seed of its checksums.
fn record_header(bytes: &[u8], at: usize, seed: u32) -> Option<(&[u8], u32)> {
    let header = bytes.get(at..at + RECORD_HEADER_BYTES)?;
    // Checking the record kind first avoids computing a checksum at most offsets.
    if !matches!(header[15], 1..=9) {
        return None;
    }
    let seed = crc32c_append(seed, &header[16..24]);
    let crc = crc32c_append(seed, &u32::try_from(at).ok()?.to_le_bytes());
    (crc32c_append(crc, &header[4..]) == u32_at(header, 0)).then_some((header, seed))
}

fn synced_at(header: &[u8]) -> Position {
    (u32_at(header, 44), u32_at(header, 40))
}

/// Reads the record at the end of `segment`, and moves that end past it.
fn read_record(bytes: &[u8], seed: u32, segment: &mut Segment) -> Option<()> {
    let at = segment.end as usize;
    let (header, seed) = record_header(bytes, at, seed)?;
    let length = (u32_at(header, 12) & 0x00ff_ffff) as usize;
    let record = bytes.get(at..at + RECORD_HEADER_BYTES + length.next_multiple_of(8))?;
    let crc = u32_at(header, 4);
    if crc32c_append(seed, &record[8..]) != crc || u32_at(header, 8) != segment.chain {
        return None;
    }
    let index = LogIndex(u64_at(header, 24));
    match header[15] {
        kind @ 1..=3 => {
            let id = EntryId {
                term: Term(u64_at(header, 32)),
                index,
            };
            // An intact record that cannot be converted must not be mistaken for a torn write.
            let payload = payload(kind, &record[RECORD_HEADER_BYTES..][..length]);
            let item = payload.map_or(Item::Unreadable, |payload| {
                Item::Entry(Entry { id, payload })
            });
            segment.items.push(item);
        }
        4 => segment.items.push(Item::Cut(index)),
        6 => segment.is_sealed = true,
        7 => segment.oldest = segment.oldest.max(u32::try_from(index.0).ok()?),
        8 => segment.items.push(Item::Repaired),
        // Commit hints and padding records need no conversion.
        _ => {}
    }
    segment.synced = segment.synced.max(synced_at(header));
    segment.chain = crc;
    segment.end += u32::try_from(record.len()).ok()?;
    Some(())
}

fn payload(kind: u8, bytes: &[u8]) -> Option<Payload> {
    Some(match kind {
        1 => Payload::Empty,
        2 => Payload::Command(commands::convert(bytes)?),
        _ => {
            let mut from = Reader::new(bytes, 0);
            Payload::Membership {
                membership: records::membership(&mut from)?.into(),
                context: commands::convert(from.rest())?,
            }
        }
    })
}

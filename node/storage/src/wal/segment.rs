//! A segment file's name and header. The header fills the first blocks of the file, usually one.
//!
//! The header records the state of the log when the segment was started: the preceding entry and
//! the membership at that entry. A log therefore knows where it starts even after its older
//! segments are released (C7). Restarting the log after a snapshot only requires a new segment.

use super::record::Position;
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::codec::{Codec, MEMBERSHIP_IDS_MAX, Reader, codec, membership_bytes_max, u32_at};
use quorate_raft::SnapshotMeta;

/// Bytes that fail together: the header has blocks of its own, and marks are kept out of the block
/// that holds what they cover (W2).
pub(crate) const BLOCK_BYTES: usize = 4096;

const MAGIC: [u8; 8] = *b"QRT-WAL2";
/// Ahead of the fields: magic, checksum, number of blocks.
const PREFIX_BYTES: usize = 13;
const FIELDS_BYTES_MAX: usize = 100;
/// A header never has more blocks than the largest membership needs.
const BLOCKS_MAX: usize = 12;

/// Bytes that a header takes, with a membership of at most this size; records start behind it.
pub(crate) const fn header_bytes(membership_bytes: usize) -> usize {
    (PREFIX_BYTES + FIELDS_BYTES_MAX + membership_bytes).next_multiple_of(BLOCK_BYTES)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// After the last record of the segment before.
    Continues,
    /// Anew behind a snapshot: nothing older counts.
    Reset,
    /// After damage, behind the last entry known to be whole; the leader fills in the rest.
    Resume,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub log_id: [u8; 16],
    pub id: u32,
    pub capacity: u32,
    pub incarnation: u64,
    pub start: Start,
    /// Whether nothing was under repair when it began.
    pub whole: bool,
    /// Checksum of the last record of the segment before; 0 when nothing is continued.
    pub previous: u32,
    /// The oldest segment that was part of the log.
    pub oldest: u32,
    pub synced: Position,
    /// The entry before the first of this segment, and the membership there.
    pub base: SnapshotMeta,
}

codec! {
    struct SegmentHeader {
        id,
        log_id,
        incarnation,
        capacity,
        oldest,
        synced,
        previous,
        start,
        whole,
        base,
    }

    enum Start {
        1 = Continues,
        2 = Reset,
        3 = Resume,
    }
}

pub(crate) fn file_name(id: u32) -> String {
    format!("{id:08x}.wal")
}

pub(crate) fn parse_file_name(name: &str) -> Option<u32> {
    let digits = name.strip_suffix(".wal")?;
    if digits.len() != 8 || digits.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return None;
    }
    u32::from_str_radix(digits, 16).ok()
}

impl SegmentHeader {
    pub(crate) fn bytes(&self) -> usize {
        header_bytes(membership_bytes_max(&self.base.membership))
    }

    /// Its blocks, and their checksum, which is where the chain of this segment begins.
    pub(crate) fn encode(&self) -> (Vec<u8>, u32) {
        let bytes = self.bytes();
        assert!(
            bytes <= BLOCKS_MAX * BLOCK_BYTES,
            "memberships are bounded to fit"
        );
        let mut block = Vec::with_capacity(bytes);
        block.extend_from_slice(&MAGIC);
        block.extend_from_slice(&[0; 4]);
        block.push((bytes / BLOCK_BYTES) as u8);
        self.write(&mut block);
        assert!(
            block.len() <= bytes,
            "a segment header is longer than its fields can be"
        );
        block.resize(bytes, 0);
        let crc = crc32c(&block);
        block[8..12].copy_from_slice(&crc.to_le_bytes());
        (block, crc)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, u32)> {
        let blocks = usize::from(*bytes.get(PREFIX_BYTES - 1)?);
        if blocks == 0 || blocks > BLOCKS_MAX {
            return None;
        }
        let block = bytes.get(..blocks * BLOCK_BYTES)?;
        let crc = u32_at(block, 8);
        let sum = crc32c(&block[..8]);
        let sum = crc32c_append(sum, &[0; 4]);
        if block[..8] != MAGIC || crc32c_append(sum, &block[12..]) != crc {
            return None;
        }
        let mut fields = Reader::new(&block[PREFIX_BYTES..], MEMBERSHIP_IDS_MAX);
        let header = fields.read::<Self>().ok()?;
        // The length is covered by the checksum, and must be what the content says.
        (header.bytes() == block.len()).then_some((header, crc))
    }
}

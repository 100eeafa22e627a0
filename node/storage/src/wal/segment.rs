//! A segment file's name and header. The header fills the first blocks of the file, usually one.
//!
//! The header records the state of the log when the segment was started: the preceding entry and
//! the membership at that entry. A log therefore knows where it starts even after its older
//! segments are released (C7). Restarting the log after a snapshot only requires a new segment.

use super::record::Position;
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::codec::{Codec, MEMBERSHIP_IDS_MAX, Reader, codec, membership_bytes_max, u32_at};
use quorate_raft::SnapshotMeta;

/// The unit in which disk data is assumed to be lost. The header has dedicated blocks, and a `Mark`
/// record never shares a block with the data that it declares synced (W2).
pub(crate) const BLOCK_BYTES: usize = 4096;

const MAGIC: [u8; 8] = *b"QRT-WAL2";
/// The size of the prefix before the fields: magic, checksum and block count.
const PREFIX_BYTES: usize = 13;
const FIELDS_BYTES_MAX: usize = 100;
/// The maximum number of blocks in a segment header, which is enough for the largest membership.
const BLOCKS_MAX: usize = 12;
pub(crate) const HEADER_BYTES_MAX: usize = BLOCKS_MAX * BLOCK_BYTES;

/// Returns the header size for a membership of at most `membership_bytes`. Records start there.
pub(crate) const fn header_bytes(membership_bytes: usize) -> usize {
    (PREFIX_BYTES + FIELDS_BYTES_MAX + membership_bytes).next_multiple_of(BLOCK_BYTES)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// The segment continues after the last record of the previous segment.
    Continues,
    /// The log restarts after a snapshot. All older entries are discarded.
    Reset,
    /// The log resumes after the last intact entry before damage. The leader resends the rest.
    Resume,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub log_id: [u8; 16],
    pub id: u32,
    pub capacity: u32,
    pub incarnation: u64,
    pub start: Start,
    /// Whether the log was intact (not under repair) when this segment was started.
    pub whole: bool,
    /// The checksum of the previous segment's last record, or 0 if this one does not continue it.
    pub previous: u32,
    /// The log's oldest segment at the time this one was started.
    pub oldest: u32,
    pub synced: Position,
    /// The entry before this segment's first one, and the membership at that entry.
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

    /// Returns the encoded header and its checksum, which starts the segment's checksum chain.
    pub(crate) fn encode(&self) -> (Vec<u8>, u32) {
        let bytes = self.bytes();
        assert!(bytes <= HEADER_BYTES_MAX, "memberships are bounded to fit");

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

        // The checksum covers all blocks, with zeros in its own field.
        let crc = crc32c(&block);
        block[8..12].copy_from_slice(&crc.to_le_bytes());
        (block, crc)
    }

    /// Returns the header at the start of `bytes` and its checksum, or `None` if it is invalid.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, u32)> {
        let blocks = usize::from(*bytes.get(PREFIX_BYTES - 1)?);
        if blocks == 0 || blocks > BLOCKS_MAX {
            return None;
        }
        let block = bytes.get(..blocks * BLOCK_BYTES)?;

        // The checksum was computed with zeros in its own field.
        let crc = u32_at(block, 8);
        let sum = crc32c(&block[..8]);
        let sum = crc32c_append(sum, &[0; 4]);
        if block[..8] != MAGIC || crc32c_append(sum, &block[12..]) != crc {
            return None;
        }

        let mut fields = Reader::new(&block[PREFIX_BYTES..], MEMBERSHIP_IDS_MAX);
        let header = fields.read::<Self>().ok()?;
        // The block count is covered by the checksum, and must match the size of the content.
        (header.bytes() == block.len()).then_some((header, crc))
    }
}

//! Reads the revision log of format 1, one segment at a time.

use super::records::{self, checked, damaged, read_file};
use crate::HISTORY_DIR;
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::codec::{u32_at, u64_at};
use quorate_base::env::Disk;
use quorate_raft::{LogIndex, SnapshotMeta};
use quorate_storage::Error;
use quorate_storage::revision_log::{AppliedMark, MetaKind, Record, Revision};

const MANIFEST_FIXED_BYTES: usize = 72;
const SEGMENT_HEADER_BYTES: usize = 64;
const FRAME_HEADER_BYTES: usize = 16;
/// The kind byte of a frame that holds an applied log position instead of a record.
const MARK: u8 = 5;
const FOOTER: [u8; 2] = [6, 7];

#[derive(Default)]
pub struct Manifest {
    /// The number and the nonce of each segment, oldest first.
    segments: Vec<(u32, u64)>,
    /// The position of the last snapshot that the member received.
    pub installed: Option<(AppliedMark, SnapshotMeta)>,
}

/// The records of some applied entries, and the applied log position after them. The position can
/// be missing at the end of a sealed segment.
pub type Batch<'a> = (Vec<Record<'a>>, Option<AppliedMark>);

impl Manifest {
    pub fn read(disk: &dyn Disk) -> Result<Self, Error> {
        let Some(bytes) = read_file(disk, &format!("{HISTORY_DIR}/MANIFEST"))? else {
            return Ok(Self::default());
        };
        Self::decode(&bytes).ok_or_else(|| damaged(disk, "history/MANIFEST is damaged"))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes = checked(bytes, b"QRREVMAN\x01\0", bytes.len())?;
        let (fixed, rest) = bytes.split_at_checked(MANIFEST_FIXED_BYTES)?;
        let (meta, listed) = rest.split_at_checked(u32_at(fixed, 32) as usize)?;
        let installed = match fixed[10] {
            1 => Some((mark(&fixed[40..])?, records::snapshot_meta(meta)?)),
            _ => None,
        };
        let (entries, _) = listed.as_chunks::<32>();
        let segments = entries
            .iter()
            .map(|entry| (u32_at(entry, 0), u64_at(entry, 8)))
            .collect();
        Some(Self {
            segments,
            installed,
        })
    }

    /// Calls `visit` with every batch, in order. It drops an incomplete batch at the end of the
    /// last segment, because the write-ahead log still has those entries.
    pub fn for_each_batch(
        &self,
        disk: &dyn Disk,
        mut visit: impl FnMut(Batch<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for (number, (id, nonce)) in (1..).zip(&self.segments) {
            let path = format!("{HISTORY_DIR}/{id:08}.rev");
            let bytes = read_file(disk, &path)?.unwrap_or_default();
            let is_damaged = || damaged(disk, format!("{path} is missing or damaged"));
            checked(&bytes, b"QRREVSEG\x01\0", SEGMENT_HEADER_BYTES)
                .filter(|header| u64_at(header, 16) == *nonce)
                .ok_or_else(is_damaged)?;
            let mut at = SEGMENT_HEADER_BYTES;
            let mut records = Vec::new();
            let mut has_footer = false;
            while !has_footer && let Some((kind, body)) = frame(&bytes, &mut at, *nonce) {
                has_footer = FOOTER.contains(&kind);
                if kind == MARK {
                    let mark = mark(body).ok_or_else(is_damaged)?;
                    visit((std::mem::take(&mut records), Some(mark)))?;
                } else if !has_footer {
                    records.push(record(kind, body).ok_or_else(is_damaged)?);
                }
            }
            if has_footer {
                visit((records, None))?;
            } else if number < self.segments.len() {
                return Err(is_damaged());
            }
        }
        Ok(())
    }
}

/// Returns the kind and the body of the frame at this offset if it is intact, and moves past it.
fn frame<'a>(bytes: &'a [u8], at: &mut usize, nonce: u64) -> Option<(u8, &'a [u8])> {
    let (header, rest) = bytes.get(*at..)?.split_at_checked(FRAME_HEADER_BYTES)?;
    let seed = crc32c_append(crc32c(&nonce.to_le_bytes()), &(*at as u64).to_le_bytes());
    let length = u32_at(header, 8) as usize;
    let padded = rest.get(..length.next_multiple_of(8))?;
    let is_intact = crc32c_append(seed, &header[4..]) == u32_at(header, 0)
        && crc32c_append(seed, padded) == u32_at(header, 4);
    *at += FRAME_HEADER_BYTES + padded.len();
    is_intact.then(|| (header[12], &padded[..length]))
}

/// Decodes an applied position. Its digest is reset to 0, as format 1 computed it differently.
fn mark(bytes: &[u8]) -> Option<AppliedMark> {
    let bytes = bytes.get(..32)?;
    Some(AppliedMark {
        applied: records::entry_id(bytes),
        membership_index: LogIndex(u64_at(bytes, 16)),
        digest: 0,
    })
}

/// Decodes a record. Format 1 stored no time or author of a change, and had only one table.
fn record(kind: u8, body: &[u8]) -> Option<Record<'_>> {
    let fixed_bytes = [40, 12, 8, 8].get(usize::from(kind).checked_sub(1)?)?;
    let (fixed, rest) = body.split_at_checked(*fixed_bytes)?;
    let mod_rev = || Revision {
        main: u64_at(fixed, 0),
        sub: u32_at(fixed, 8),
    };
    Some(match kind {
        1 => {
            let (key, value) = rest.split_at_checked(u32_at(fixed, 12) as usize)?;
            Record::Put {
                key,
                value,
                create: u64_at(fixed, 16),
                mod_rev: mod_rev(),
                version: u64_at(fixed, 24),
                lease: u64_at(fixed, 32).cast_signed(),
                made: 0,
            }
        }
        2 => Record::Delete {
            key: rest,
            mod_rev: mod_rev(),
            made: 0,
        },
        3 => Record::Compaction {
            revision: u64_at(fixed, 0),
            made: 0,
        },
        _ => {
            let (key, bytes) = rest.split_at_checked(u32_at(fixed, 4) as usize)?;
            let kind = (fixed[0] == 1).then_some(MetaKind::Membership)?;
            Record::Meta { kind, key, bytes }
        }
    })
}

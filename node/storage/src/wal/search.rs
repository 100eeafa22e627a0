//! Reads every intact payload that the WAL's files still have, to find a copy of a damaged value.
//!
//! That includes truncated entries, and the released segments that are not overwritten yet. The
//! search holds one record in memory at a time, because healthy members run it for their peers.

use super::record::{self, HEADER_BYTES, HeaderReader, Item};
use super::segment::{self, BLOCK_BYTES, SegmentHeader};
use crate::unreadable::read_around;
use quorate_base::env::{Disk, File, OpenMode, resize_zeroed};
use quorate_raft::Payload;

/// The smallest read. It covers the largest segment header.
const READ_BYTES: usize = 256 << 10;

/// Returns the payloads in the WAL in `dir`, which may be open. Unreadable files are skipped.
pub fn payloads(disk: &dyn Disk, dir: &str, log_id: [u8; 16]) -> impl Iterator<Item = Payload> {
    let names = disk.list(dir).unwrap_or_default().into_iter();
    names
        .filter_map(move |name| Search::open(disk, dir, &name, log_id))
        .flatten()
}

/// A file, and the part of it that was read last.
struct Window {
    file: Box<dyn File>,
    file_bytes: usize,
    start: usize,
    bytes: Vec<u8>,
}

impl Window {
    /// Returns at least `len` bytes, unless the file ends. The offsets must not decrease.
    fn at(&mut self, offset: usize, len: usize) -> Option<&[u8]> {
        let left = self
            .file_bytes
            .checked_sub(offset)
            .filter(|left| *left >= len)?;
        if offset + len > self.start + self.bytes.len() {
            self.bytes.clear();
            resize_zeroed(&mut self.bytes, len.max(READ_BYTES).min(left));
            read_around(&*self.file, &mut self.bytes, offset as u64);
            self.start = offset;
        }
        Some(&self.bytes[offset - self.start..])
    }
}

struct Search {
    window: Window,
    headers: HeaderReader,
    offset: usize,
}

impl Search {
    fn open(disk: &dyn Disk, dir: &str, name: &str, log_id: [u8; 16]) -> Option<Self> {
        let file = disk
            .open(&format!("{dir}/{name}"), OpenMode::ReadOnly)
            .ok()?;
        let mut window = Window {
            file_bytes: u32::try_from(file.len().ok()?).ok()? as usize,
            file,
            start: 0,
            bytes: Vec::new(),
        };

        // A released segment has the name of a spare file, but its header still has its number.
        let id = match segment::parse_file_name(name) {
            Some(id) => id,
            None => SegmentHeader::decode(window.at(0, BLOCK_BYTES)?)?.0.id,
        };
        Some(Self {
            window,
            headers: HeaderReader::new(log_id, id),
            offset: BLOCK_BYTES,
        })
    }
}

impl Iterator for Search {
    type Item = Payload;

    fn next(&mut self) -> Option<Payload> {
        loop {
            let bytes = self.window.at(self.offset, HEADER_BYTES)?;
            let Some(header) = self.headers.read(bytes, self.offset as u32) else {
                self.offset += record::ALIGN;
                continue;
            };

            let len = record::record_bytes(header.payload_bytes);
            let bytes = self.window.at(self.offset, len)?;
            self.offset += len;

            let payload = &bytes[HEADER_BYTES..][..header.payload_bytes];
            if self.headers.body_matches(bytes, &header)
                && let Ok(Item::Entry(entry)) = record::decode(&header, payload)
            {
                return Some(entry.payload);
            }
        }
    }
}

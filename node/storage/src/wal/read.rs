//! Reads committed entries back from the WAL, for a follower that lags.
//!
//! The caller knows the term of each entry, and a term and an index identify an entry (thesis
//! §3.5). Records of other terms can therefore be skipped without replaying the truncations between
//! them.

use super::record::{self, HEADER_BYTES, Header, HeaderReader, Item, Position};
use super::segment::{self, SegmentHeader};
use super::{SegmentState, Wal};
use quorate_base::env::{File, OpenMode, read_full};
use quorate_raft::{Entry, EntryId, LoadWanted, LogIndex};
use std::io;

/// The size of one read from a segment.
const WINDOW_BYTES: usize = 256 << 10;
/// Each follower that lags needs two bookmarks: one to repeat its last read, and one to continue.
const BOOKMARKS_MAX: usize = 16;

impl Wal {
    /// Returns consecutive entries from `wanted.first` on, at least one and all from one segment.
    ///
    /// # Errors
    /// The first entry is no longer kept, or is damaged or unreadable. The log stays usable.
    pub fn read(&mut self, wanted: &LoadWanted) -> io::Result<Vec<Entry>> {
        let first = wanted.first.index;
        let path_of = |state: &SegmentState| self.files.path(&segment::file_name(state.id));
        let live = self
            .segments
            .iter()
            .map(|segment| (*segment, path_of(segment)));
        let segments = Vec::from_iter(self.files.kept().chain(live));

        // Start at the last segment whose base is below the entry, because the log ended before
        // the entry when that segment was started. A truncation can put the entry in a later one.
        let start = segments
            .iter()
            .rposition(|(segment, _)| segment.base < first);
        for (segment, path) in segments.iter().skip(start.unwrap_or(segments.len())) {
            let file = self.files.disk().open(path, OpenMode::ReadOnly)?;
            let mut records = Records::new(&*file, self.options.log_id, segment.id)?;
            records.skip_to(self.bookmark(segment.id, first));
            let Some((found_at, entry)) = records.find(wanted.first)? else {
                continue;
            };
            let (entries, end) = records.collect(entry, wanted)?;

            // One bookmark lets the follower repeat this read, and the other lets it continue.
            self.add_bookmark(first, found_at);
            self.add_bookmark(LogIndex(first.0 + entries.len() as u64), end);
            return Ok(entries);
        }
        Err(io::Error::other("the entry is missing or damaged"))
    }

    /// Returns an offset in `segment` that is known not to be after the entry at `index`.
    fn bookmark(&self, segment: u32, index: LogIndex) -> u32 {
        let usable = self
            .bookmarks
            .iter()
            .filter(|(marked, at)| *marked <= index && at.segment == segment);
        usable.map(|(_, at)| at.offset).max().unwrap_or(0)
    }

    fn add_bookmark(&mut self, index: LogIndex, at: Position) {
        self.bookmarks.retain(|(marked, _)| *marked != index);
        self.bookmarks.push_back((index, at));
        if self.bookmarks.len() > BOOKMARKS_MAX {
            self.bookmarks.pop_front();
        }
    }
}

/// Iterates over the records of one segment, up to the first invalid one.
pub(super) struct Records<'f> {
    file: &'f dyn File,
    file_bytes: u64,
    headers: HeaderReader,
    /// The position of the next record.
    next: Position,
    /// The bytes that were read last, and their offset in the file.
    window: Vec<u8>,
    window_offset: u32,
}

impl<'f> Records<'f> {
    pub fn new(file: &'f dyn File, log_id: [u8; 16], segment: u32) -> io::Result<Self> {
        let mut records = Self {
            file,
            file_bytes: file.len()?,
            headers: HeaderReader::new(log_id, segment),
            next: Position { segment, offset: 0 },
            window: Vec::new(),
            window_offset: 0,
        };

        records.fill(segment::HEADER_BYTES_MAX, segment::HEADER_BYTES_MAX)?;
        let (header, _) = SegmentHeader::decode(&records.window)
            .ok_or_else(|| io::Error::other("a segment header is damaged"))?;
        records.next.offset = header.bytes() as u32;
        Ok(records)
    }

    pub fn skip_to(&mut self, offset: u32) {
        self.next.offset = self.next.offset.max(offset);
    }

    /// Verifies the records that start before `end`, and returns the position of the next one.
    pub fn verify_to(&mut self, end: Position) -> io::Result<Position> {
        while self.next < end {
            let header = self
                .header()?
                .ok_or_else(|| io::Error::other("a record header is damaged"))?;
            if let Item::Seal { next } = self.take(&header)? {
                return Ok(Position {
                    segment: next,
                    offset: 0,
                });
            }
        }
        Ok(self.next)
    }

    /// Advances past the entry `id`, and returns it with its position.
    fn find(&mut self, id: EntryId) -> io::Result<Option<(Position, Entry)>> {
        while let Some(header) = self.header()? {
            let at = self.next;
            if header.index != id.index.0 || header.term != id.term.0 {
                self.next.offset += record::record_bytes(header.payload_bytes) as u32;
            } else if let Item::Entry(entry) = self.take(&header)? {
                return Ok(Some((at, entry)));
            }
        }
        Ok(None)
    }

    /// Returns `first` and the entries that follow it, and the position after the last one.
    fn collect(&mut self, first: Entry, wanted: &LoadWanted) -> io::Result<(Vec<Entry>, Position)> {
        let mut id = first.id;
        let mut bytes = first.payload_bytes();
        let mut entries = vec![first];
        let mut end = self.next;
        while id.index < wanted.last && bytes < wanted.bytes_max {
            id.index = id.index.next();
            let Some((_, entry)) = self.find(id)? else {
                break;
            };

            bytes += entry.payload_bytes();
            if bytes > wanted.bytes_max {
                break;
            }
            entries.push(entry);
            end = self.next;
        }
        Ok((entries, end))
    }

    fn header(&mut self) -> io::Result<Option<Header>> {
        let start = self.fill(HEADER_BYTES, WINDOW_BYTES)?;
        Ok(self.headers.read(&self.window[start..], self.next.offset))
    }

    /// Verifies and decodes the next record, whose header is `header`, and advances past it.
    fn take(&mut self, header: &Header) -> io::Result<Item> {
        let length = record::record_bytes(header.payload_bytes);
        let start = self.fill(length, length.max(WINDOW_BYTES))?;
        let bytes = self
            .window
            .get(start..start + length)
            .filter(|bytes| self.headers.body_matches(bytes, header))
            .ok_or_else(|| io::Error::other("a record is damaged"))?;

        self.next.offset += length as u32;
        let payload = &bytes[HEADER_BYTES..HEADER_BYTES + header.payload_bytes];
        record::decode(header, payload).map_err(io::Error::other)
    }

    /// Reads up to `read_bytes` at the next record, unless `needed_bytes` of it are in the window.
    /// Returns where the record starts in the window.
    fn fill(&mut self, needed_bytes: usize, read_bytes: usize) -> io::Result<usize> {
        let start = (self.next.offset - self.window_offset) as usize;
        if start + needed_bytes <= self.window.len() {
            return Ok(start);
        }

        let offset = u64::from(self.next.offset);
        let left = self.file_bytes.saturating_sub(offset);
        self.window = vec![0; left.min(read_bytes as u64) as usize];
        self.window_offset = self.next.offset;
        read_full(self.file, &mut self.window, offset)?;
        Ok(0)
    }
}

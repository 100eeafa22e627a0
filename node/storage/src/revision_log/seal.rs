//! Sealing: appends the index, chunk table and trailer to a segment's records.
//!
//! The index repeats everything that the key index needs from each record (all but the value), so
//! `open` only reads footers. The chunk table has the checksum of each full chunk before it, so a
//! snapshot can list the chunks without reading the segment. Sealing reads every record back and
//! verifies it, to confirm that the disk holds what was written.
//!
//! This module must not know when to seal.

use super::frame::{self, Header, Kind, PUT_FIXED_BYTES};
use super::record::{Location, Record, Recovered};
use super::scan::{Frame, Opened, Step};
use super::segment::{HEADER_BYTES, TRAILER_BYTES, Trailer};
use crate::error::Error;
use crate::space::is_sync_due;
use quorate_base::checksum::crc32c_append;
use quorate_base::codec::{u32_at, u64_at};
use quorate_base::env::read_full;

/// The chunk size: the unit of snapshot transfers, and of the checksums in the chunk table.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
const INDEX_BLOCK_BYTES: usize = 64 << 10;
const ENTRY_FIXED_BYTES: usize = 9;
const TABLE_FIXED_BYTES: usize = 16;

/// Returns a buffer that fits any chunk of a file of `len` bytes.
pub(super) fn chunk_buffer(len: u64) -> Vec<u8> {
    vec![0; len.min(CHUNK_BYTES as u64) as usize]
}

/// How to sync a segment's footer index, which can be half of the segment if records are small.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexSyncs {
    /// One sync. The flusher uses this, because hundreds of syncs on a slow disk would stall it.
    Once,
    /// Many small syncs, so that background work does not delay the syncs of the WAL.
    InPieces,
}

/// Writes and syncs the footer after the records, which end at `data_end`, and then the trailer.
/// Returns the trailer and the file's length.
pub(super) fn seal(
    segment: &Opened<'_>,
    data_end: u64,
    syncs: IndexSyncs,
) -> Result<(Trailer, u64), Error> {
    let (trailer, mut writer) = write_index(segment, data_end, syncs)?;

    // Read the header, records and index back, to compute the checksum of each full chunk.
    let table_at = writer.position;
    let mut sums = ChunkSums::default();
    let mut buffer = chunk_buffer(table_at);
    let mut read_to = 0;
    while read_to < table_at {
        let want = buffer.len().min((table_at - read_to) as usize);
        let read = read_full(segment.file, &mut buffer[..want], read_to);
        if read.map_err(Error::read(segment.path))? < want {
            return Err(segment.corrupt(read_to, "previously written data is missing"));
        }
        sums.add(&buffer[..want]);
        read_to += want as u64;
    }

    writer.frame(Kind::Chunks, |body| {
        body.extend_from_slice(&data_end.to_le_bytes());
        body.extend_from_slice(&(CHUNK_BYTES as u64).to_le_bytes());
        for sum in &sums.full {
            body.extend_from_slice(&sum.to_le_bytes());
        }
    })?;

    // A trailer implies a complete footer, so sync the footer first. If a power loss kept only the
    // trailer, version 0.2.0 would report an intact segment as damaged after a rollback.
    segment
        .file
        .sync()
        .map_err(Error::write("sync", segment.path))?;

    let trailer = Trailer {
        table_at,
        ..trailer
    };
    let bytes = trailer.encode(segment.nonce);
    let write = |offset| segment.file.write_all_at(&bytes, offset);
    write(writer.position).map_err(Error::write("write", segment.path))?;
    segment
        .file
        .sync_all()
        .map_err(Error::write("sync", segment.path))?;
    Ok((trailer, writer.position + TRAILER_BYTES))
}

/// Reads back and verifies the records, and writes their index after them. Returns the trailer,
/// which still lacks `table_at`, and a writer for the next frame.
fn write_index<'s>(
    segment: &'s Opened<'s>,
    data_end: u64,
    syncs: IndexSyncs,
) -> Result<(Trailer, FrameWriter<'s>), Error> {
    let mut trailer = Trailer {
        data_end,
        ..Trailer::default()
    };
    let mut writer = FrameWriter {
        segment,
        position: data_end,
        syncs,
        frame: Vec::new(),
    };

    let mut block = Vec::with_capacity(INDEX_BLOCK_BYTES * 2);
    let mut scanner = segment.scan(HEADER_BYTES, data_end);
    while let Some(frame) = scanner.frame()? {
        let Frame { offset, header, .. } = frame;
        note_in_trailer(&mut trailer, &header, frame.body())
            .ok_or_else(|| segment.corrupt(offset, "invalid record body"))?;
        if encode_entry(&mut block, &header, offset, frame.body()) {
            trailer.entries += 1;
        }
        if block.len() >= INDEX_BLOCK_BYTES {
            writer.index(data_end, &mut block)?;
        }
    }

    if !block.is_empty() {
        writer.index(data_end, &mut block)?;
    }
    Ok((trailer, writer))
}

/// Updates the trailer's summary with one frame. Returns `None` if the body is invalid.
fn note_in_trailer(trailer: &mut Trailer, header: &Header, body: &[u8]) -> Option<()> {
    if header.kind == Kind::Mark {
        trailer.last_mark = Some(frame::decode_mark(body)?.state);
        trailer.marks += 1;
        return Some(());
    }

    match frame::decode_record(header, body)? {
        Record::Put { mod_rev, .. }
        | Record::Delete { mod_rev, .. }
        | Record::DeleteRange { mod_rev, .. } => {
            let (low, high) = trailer.revisions;
            let low = if low == 0 {
                mod_rev.main
            } else {
                low.min(mod_rev.main)
            };
            trailer.revisions = (low, high.max(mod_rev.main));
        }
        Record::Compaction { revision, .. } => trailer.compacted = trailer.compacted.max(revision),
        Record::Meta { .. } => {}
    }
    Some(())
}

/// Appends a frame's index entry: its offset, its length, and its body without the value. Returns
/// `false` for a batch marker, which has no entry.
fn encode_entry(block: &mut Vec<u8>, header: &Header, offset: u64, body: &[u8]) -> bool {
    if header.kind == Kind::Mark {
        return false;
    }
    let item_len = item_len(header.kind, header.body_len, body).expect("the body was decoded");
    let slot = u32::try_from(offset / frame::ALIGN_BYTES).expect("locations bound the offset");
    block.push(header.kind as u8);
    block.extend_from_slice(&slot.to_le_bytes());
    block.extend_from_slice(&header.body_len.to_le_bytes());
    block.extend_from_slice(&body[..item_len]);
    true
}

/// Returns how many bytes of a record's body the footer index stores: all except a put's value.
pub(super) fn item_len(kind: Kind, body_len: u32, body: &[u8]) -> Option<usize> {
    match kind {
        Kind::Put => Some(PUT_FIXED_BYTES + u32_at(body.get(..PUT_FIXED_BYTES)?, 12) as usize),
        _ => Some(body_len as usize),
    }
}

/// Reports every record of a sealed segment from its index, with the record's location.
pub(super) fn visit_index(
    segment: &Opened<'_>,
    trailer: &Trailer,
    visit: &mut dyn FnMut(Recovered<'_>, Location),
) -> Result<(), Error> {
    let mut scanner = segment.scan(trailer.data_end, trailer.table_at);
    let mut entries = 0;
    while let Some(frame) = scanner.frame()? {
        let corrupt = |what| segment.corrupt(frame.offset, what);
        let body = frame.body();
        if frame.header.kind != Kind::Index || data_end(body) != Some(trailer.data_end) {
            return Err(corrupt("invalid index frame"));
        }

        let mut block = &body[8..];
        while !block.is_empty() {
            let (header, location, item) = decode_entry(&mut block, segment.id)
                .ok_or_else(|| corrupt("invalid index entry"))?;
            let record = recovered(&header, item, location);
            visit(
                record.ok_or_else(|| corrupt("invalid index entry"))?,
                location,
            );
            entries += 1;
        }
    }

    if entries != trailer.entries {
        return Err(segment.corrupt(trailer.data_end, "wrong number of index entries"));
    }
    Ok(())
}

/// Returns the offset where a segment's records end, which every footer frame's `body` stores. Such
/// a frame proves that the records are durable, but not that earlier footer frames are.
pub(super) fn data_end(body: &[u8]) -> Option<u64> {
    body.get(..8).map(|bytes| u64_at(bytes, 0))
}

/// Removes the first index entry from `block`. Returns the record's header, its location in segment
/// `id`, and its body without a put's value. The index does not store the header's `body_crc`.
pub(super) fn decode_entry<'b>(
    block: &mut &'b [u8],
    id: u32,
) -> Option<(Header, Location, &'b [u8])> {
    let (fixed, rest) = block.split_at_checked(ENTRY_FIXED_BYTES)?;
    let kind = Kind::from_number(fixed[0]).filter(|kind| kind.is_record())?;
    let body_len = u32_at(fixed, 5);
    let item_len = item_len(kind, body_len, rest)?;
    if body_len as usize > frame::BODY_BYTES_MAX || item_len > body_len as usize {
        return None;
    }

    let (item, rest) = rest.split_at_checked(item_len)?;
    *block = rest;

    let header = Header {
        kind,
        body_len,
        body_crc: 0,
    };
    let offset = u64::from(u32_at(fixed, 1)) * frame::ALIGN_BYTES;
    let frame_len = u32::try_from(header.frame_len()).ok()?;
    Some((header, Location::new(id, offset, frame_len), item))
}

/// Decodes `item`, a record body whose value may be omitted, into the form that `open` reports.
pub(super) fn recovered<'i>(
    header: &Header,
    item: &'i [u8],
    location: Location,
) -> Option<Recovered<'i>> {
    Some(match frame::decode_record(header, item)? {
        Record::Put {
            key,
            create,
            mod_rev,
            version,
            lease,
            made,
            ..
        } => {
            let value_len = (header.body_len as usize).checked_sub(PUT_FIXED_BYTES + key.len())?;
            let value_len = u32::try_from(value_len).ok()?;
            Recovered::Put {
                key,
                create,
                mod_rev,
                version,
                lease,
                made,
                value_len,
                location,
            }
        }
        Record::Delete { key, mod_rev, made } => Recovered::Delete {
            key,
            mod_rev,
            made,
            location,
        },
        Record::DeleteRange {
            start,
            end,
            mod_rev,
            made,
            ..
        } => Recovered::DeleteRange {
            start,
            end,
            mod_rev,
            made,
            location,
        },
        Record::Compaction { revision, made } => Recovered::Compaction { revision, made },
        Record::Meta { kind, key, bytes } => Recovered::Meta { kind, key, bytes },
    })
}

/// Reads a sealed segment's table of checksums, one for each full chunk that precedes the table.
pub(super) fn read_chunk_table(
    segment: &Opened<'_>,
    trailer: &Trailer,
    len: u64,
) -> Result<Vec<u32>, Error> {
    let mut scanner = segment.scan(trailer.table_at, len - TRAILER_BYTES);
    let corrupt = || segment.corrupt(trailer.table_at, "invalid chunk table");
    let Step::Frame(frame) = scanner.next()? else {
        return Err(corrupt());
    };

    let body = frame.body();
    let expected_len = TABLE_FIXED_BYTES + trailer.table_at as usize / CHUNK_BYTES * 4;
    let is_valid = frame.header.kind == Kind::Chunks
        && body.len() == expected_len
        && data_end(body) == Some(trailer.data_end)
        && u64_at(body, 8) == CHUNK_BYTES as u64;
    if !is_valid {
        return Err(corrupt());
    }

    let (sums, _) = body[TABLE_FIXED_BYTES..].as_chunks::<4>();
    Ok(sums.iter().map(|sum| u32_at(sum, 0)).collect())
}

/// Verifies every frame of a sealed segment: records, index and chunk table. This is the last check
/// of a received snapshot.
pub(super) fn verify(segment: &Opened<'_>, trailer: &Trailer, len: u64) -> Result<(), Error> {
    let mut scanner = segment.scan(HEADER_BYTES, len - TRAILER_BYTES);
    while let Some(frame) = scanner.frame()? {
        let Frame { offset, header, .. } = frame;
        let is_data = offset < trailer.data_end;
        let is_valid = match header.kind {
            Kind::Index => !is_data && offset < trailer.table_at,
            Kind::Chunks => offset == trailer.table_at,
            Kind::Mark => is_data && frame::decode_mark(frame.body()).is_some(),
            _ => is_data && frame::decode_record(&header, frame.body()).is_some(),
        };
        if !is_valid {
            return Err(segment.corrupt(offset, "invalid or misplaced frame"));
        }
    }

    read_chunk_table(segment, trailer, len)?;
    visit_index(segment, trailer, &mut |_, _| {})
}

/// Verifies the index of a sealed segment, and every record that has a byte at or after `offset`.
pub(super) fn verify_from(
    segment: &Opened<'_>,
    trailer: &Trailer,
    offset: u64,
) -> Result<(), Error> {
    let mut start = HEADER_BYTES;
    visit_index(segment, trailer, &mut |_, location| {
        if location.offset() <= offset {
            start = start.max(location.offset());
        }
    })?;

    let mut scanner = segment.scan(start, trailer.data_end);
    while scanner.frame()?.is_some() {}
    Ok(())
}

/// Checksums of the chunks of a stream of bytes.
#[derive(Default)]
pub(super) struct ChunkSums {
    pub full: Vec<u32>,
    partial: u32,
    partial_len: usize,
}

impl ChunkSums {
    pub fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let take = bytes.len().min(CHUNK_BYTES - self.partial_len);
            let (now, later) = bytes.split_at(take);
            self.partial = crc32c_append(self.partial, now);
            self.partial_len += take;
            bytes = later;
            if self.partial_len == CHUNK_BYTES {
                self.full.push(std::mem::take(&mut self.partial));
                self.partial_len = 0;
            }
        }
    }
}

struct FrameWriter<'s> {
    segment: &'s Opened<'s>,
    position: u64,
    syncs: IndexSyncs,
    frame: Vec<u8>,
}

impl FrameWriter<'_> {
    fn index(&mut self, data_end: u64, block: &mut Vec<u8>) -> Result<(), Error> {
        let start = self.position;
        self.frame(Kind::Index, |out| {
            out.extend_from_slice(&data_end.to_le_bytes());
            out.append(block);
        })?;

        if self.syncs == IndexSyncs::InPieces && is_sync_due(start..self.position) {
            self.segment
                .file
                .sync()
                .map_err(Error::write("sync", self.segment.path))?;
        }
        Ok(())
    }

    fn frame(&mut self, kind: Kind, fill: impl FnOnce(&mut Vec<u8>)) -> Result<(), Error> {
        self.frame.clear();
        frame::encode(
            &mut self.frame,
            self.segment.nonce,
            self.position,
            kind,
            fill,
        );

        self.segment
            .file
            .write_all_at(&self.frame, self.position)
            .map_err(Error::write("write", self.segment.path))?;
        self.position += self.frame.len() as u64;
        Ok(())
    }
}

//! The WAL's write path.
//!
//! It reserves space before it writes anything, encodes records into one buffer to minimize writes,
//! and finishes each segment before it writes to the next (W8).
//!
//! If the device fails, any function here may leave the log partially updated. [`Wal::guarded`]
//! then stops the log permanently. This module must not know which callers are waiting for a write.

use super::Position;
use super::files;
use super::record::{self, Kind, MARK_BYTES, record_bytes};
use super::segment::{self, BLOCK_BYTES, Start};
use super::{
    RecordContext, SEAL_BYTES, SegmentState, Wal, checked_payload_bytes, index_only, seed_for,
    segment_bytes_for,
};
use crate::error::{Error, IoContext};
use quorate_base::codec::membership_bytes_max;
use quorate_raft::{Entry, EntryId, LogIndex, Payload, Persist, SnapshotMeta};

/// The buffer is written once it reaches this size, even in the middle of a batch. A catch-up batch
/// can have many megabytes.
const BUFFER_BYTES: usize = 1 << 20;

impl Wal {
    /// Checks the entry sizes of `batch`, and allocates spare files for the part that does not fit
    /// in the current segment. Fails before anything is written (W9).
    pub(super) fn reserve(&mut self, batch: &[Persist]) -> Result<(), Error> {
        let header_bytes = self.next_header_bytes(batch);

        // Lay out the records without writing them, to find the segments that they would start.
        let mut room = self.room();
        let mut new_segments = Vec::new();
        let mut account_for = |bytes: usize| {
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            if bytes > room {
                let capacity = self
                    .options
                    .segment_bytes
                    .max(segment_bytes_for(bytes, header_bytes));
                new_segments.push(capacity);
                room = capacity - SEAL_BYTES - header_bytes as u32;
            }
            room -= bytes;
        };

        for persist in batch {
            // Reserve space for a truncation record, in case one is needed.
            account_for(record_bytes(0));
            for entry in &persist.entries {
                account_for(record_bytes(checked_payload_bytes(entry)?));
            }
        }
        // Reserve space for one more small record, such as a `Mark`.
        account_for(record_bytes(MARK_BYTES));

        if new_segments.is_empty() {
            Ok(())
        } else {
            self.files.provide(&new_segments)
        }
    }

    /// Returns the maximum header size of a segment that is started during `batch`.
    pub(super) fn next_header_bytes(&self, batch: &[Persist]) -> usize {
        let entries = batch.iter().flat_map(|persist| &persist.entries);
        let membership_sizes = entries.filter_map(|entry| match &entry.payload {
            Payload::Membership { membership, .. } => Some(membership_bytes_max(membership)),
            Payload::Empty | Payload::Command(_) => None,
        });
        segment::header_bytes(membership_sizes.fold(self.shape.membership_bytes(), usize::max))
    }

    /// Encodes `entries`, after a `Cut` record if they replace entries of the log. If the segment
    /// fills up, this also syncs it and starts the next one.
    pub(super) fn put_entries(&mut self, entries: &[Entry]) -> Result<(), Error> {
        let Some(first) = entries.first() else {
            return Ok(());
        };

        let from = first.id.index;
        let last = self.shape.last().index;
        assert!(
            from <= last.next(),
            "entry {} leaves a gap after {last}",
            first.id
        );

        if from <= last {
            assert!(
                from > self.shape.base().last.index,
                "entry {} is below the base",
                first.id
            );
            self.put(Kind::Cut, index_only(from.0), |_| {})?;
            self.shape.cut(from);
            // The log can no longer start at a segment whose header names a truncated entry.
            for segment in &mut self.segments {
                segment.base_was_cut |= segment.base >= from;
            }
        }

        for entry in entries {
            assert_eq!(
                entry.id.index,
                self.shape.last().index.next(),
                "entries are contiguous"
            );

            let (kind, payload_bytes) = record::entry_shape(entry);
            self.make_room(payload_bytes)?;
            self.put(kind, entry.id, |buf| record::put_entry_payload(buf, entry))?;

            self.shape.push(entry);
            let current = self
                .segments
                .back_mut()
                .expect("a log has a segment to write to");
            current.highest = current.highest.max(entry.id.index);
        }
        self.data_end = self.end;
        Ok(())
    }

    /// Encodes a `Mark` record, which names the last entry and an entry known to be committed.
    pub(super) fn put_mark(&mut self) -> Result<(), Error> {
        self.make_room(MARK_BYTES)?;
        let last = self.shape.last();
        self.put(Kind::Mark, self.commit, |buf| {
            buf.extend_from_slice(&last.term.0.to_le_bytes());
            buf.extend_from_slice(&last.index.0.to_le_bytes());
        })?;
        self.commit_written = self.commit;
        Ok(())
    }

    /// Encodes one record, whose payload `fill` writes. It may stay buffered until [`Wal::write`].
    pub(super) fn put(
        &mut self,
        kind: Kind,
        id: EntryId,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), Error> {
        // Make space for a record without a payload. Callers reserve space for larger ones.
        self.make_room(0)?;

        let before = self.buf.len();
        self.chain = record::push(
            &mut self.buf,
            &self.context,
            self.end.offset,
            self.chain,
            kind,
            id,
            fill,
        );
        self.end.offset += (self.buf.len() - before) as u32;

        if self.buf.len() >= BUFFER_BYTES {
            self.write()?;
        }
        Ok(())
    }

    /// Starts a new segment unless a record with `payload_bytes` fits in the current one.
    pub(super) fn make_room(&mut self, payload_bytes: usize) -> Result<(), Error> {
        let bytes = record_bytes(payload_bytes) as u32;
        if bytes <= self.room() {
            return Ok(());
        }

        let base = self.shape.meta();
        let header_bytes = segment::header_bytes(membership_bytes_max(&base.membership));
        self.roll(
            segment_bytes_for(bytes, header_bytes),
            Start::Continues,
            base,
        )
    }

    /// Pads the current disk block, so that the next record starts in a new one. Does nothing if
    /// the segment has no space for that.
    pub(super) fn pad_to_block(&mut self) -> Result<(), Error> {
        let header = record_bytes(0) as u32;
        let block = BLOCK_BYTES as u32;
        let mut gap = self.end.offset.next_multiple_of(block) - self.end.offset;
        if gap > 0 && gap < header {
            // A `Pad` record does not fit in the rest of this block, so it fills the next one too.
            gap += block;
        }

        if gap == 0 || gap + record_bytes(MARK_BYTES) as u32 > self.room() {
            return Ok(());
        }

        let payload = (gap - header) as usize;
        self.put(Kind::Pad, index_only(0), |buf| {
            buf.resize(buf.len() + payload, 0)
        })
    }

    /// Returns how many bytes of records still fit in the segment, leaving space for its seal.
    pub(super) const fn room(&self) -> u32 {
        self.capacity - SEAL_BYTES - self.end.offset
    }

    pub(super) fn write(&mut self) -> Result<(), Error> {
        if self.buf.is_empty() {
            return Ok(());
        }

        let offset = u64::from(self.end.offset) - self.buf.len() as u64;
        self.file
            .write_all_at(&self.buf, offset)
            .context("write", || self.path.clone())?;
        self.written_bytes += self.buf.len() as u64;
        self.buf.clear();
        Ok(())
    }

    pub(super) fn sync_file(&mut self) -> Result<(), Error> {
        self.write()?;
        self.file.sync().context("sync", || self.path.clone())?;
        self.context.synced = self.end;
        Ok(())
    }

    pub(super) fn write_watermark(&mut self) -> Result<(), Error> {
        self.syncs_since_watermark = 0;
        self.watermark.write(self.context.synced)
    }

    /// Returns the segment that would become the oldest if entries up to `up_to` were released.
    pub(super) fn releasable(&self, up_to: LogIndex) -> Option<u32> {
        if self.repairing || self.pending_release.is_some() {
            return None;
        }

        let unneeded = self
            .segments
            .iter()
            .take_while(|segment| segment.highest <= up_to)
            .count();

        // Choose the latest segment that keeps all needed entries. Skip any segment whose preceding
        // entry was truncated, because its header no longer describes a valid log start.
        let candidates = self.segments.iter().take(unneeded + 1).skip(1);
        candidates
            .filter(|segment| !segment.base_was_cut)
            .map(|segment| segment.id)
            .next_back()
    }

    /// Removes the released segments from the log, once their `Release` record is durable.
    pub(super) fn drop_released(&mut self) -> Result<(), Error> {
        let Some((oldest, durable_at)) = self.pending_release else {
            return Ok(());
        };
        if durable_at > self.context.synced {
            return Ok(());
        }

        self.pending_release = None;
        while let Some(front) = self.segments.front()
            && front.id < oldest
        {
            self.files.keep(*front)?;
            self.segments.pop_front();
        }
        self.files.forget(self.kept_above)?;

        if let Some(front) = self.segments.front() {
            self.shape.trim(front.base);
        }
        Ok(())
    }

    /// Switches to a new segment in the order that W8 requires. The new segment is complete,
    /// visible and durable before the old one is sealed. It receives no record until the seal is
    /// synced. `at_least` is the minimum length of the new file.
    pub(super) fn roll(
        &mut self,
        at_least: u32,
        start: Start,
        base: SnapshotMeta,
    ) -> Result<(), Error> {
        self.sync_file()?;

        // The seal is encoded now and written later, because the new header needs its checksum.
        let next = self.files.next_id();
        let mut seal = Vec::with_capacity(SEAL_BYTES as usize);
        let id = index_only(u64::from(next));
        let seal_crc = record::push(
            &mut seal,
            &self.context,
            self.end.offset,
            self.chain,
            Kind::Seal,
            id,
            |_| {},
        );

        let mut header = self.next_header(start, base);
        if start == Start::Continues {
            header.previous = seal_crc;
        }
        let begun = self.files.begin(&self.options, at_least, header)?;

        let offset = u64::from(self.end.offset);
        self.file
            .write_all_at(&seal, offset)
            .context("write", || self.path.clone())?;
        self.file.sync().context("sync", || self.path.clone())?;

        self.enter(begun);
        self.write_watermark()
    }

    /// Returns the header of the next segment, without a link to the seal of the current one.
    pub(super) fn next_header(&self, start: Start, base: SnapshotMeta) -> segment::SegmentHeader {
        let id = self.files.next_id();
        segment::SegmentHeader {
            log_id: self.options.log_id,
            id,
            capacity: 0,
            incarnation: self.options.incarnation,
            start,
            whole: !self.repairing,
            previous: 0,
            oldest: self.segments.front().map_or(id, |segment| segment.id),
            synced: self.context.synced,
            base,
        }
    }

    /// Makes `begun` the current segment. All earlier records must be synced.
    pub(super) fn enter(&mut self, begun: files::NewSegment) {
        assert!(
            self.buf.is_empty(),
            "records of one segment are written before the next begins"
        );

        let files::NewSegment {
            file,
            path,
            header,
            chain,
        } = begun;
        self.end = Position {
            segment: header.id,
            offset: header.bytes() as u32,
        };
        self.context = RecordContext {
            seed: seed_for(&self.options, header.id),
            incarnation: self.options.incarnation,
            synced: self.end,
        };
        self.file = file;
        self.path = path;
        self.capacity = header.capacity;
        self.chain = chain;
        self.data_end = self.end;
        self.marked = self.end;
        self.segments.push_back(SegmentState::new(&header));
    }
}

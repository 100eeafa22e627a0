//! Reads records from any thread without blocking the writer.
//!
//! A record is served from memory if it is in the tail or was read recently. Otherwise it takes one
//! positional read, and its checksums are verified (N8). Files are not memory-mapped: the page
//! cache holds hot data, and resident memory stays small. Of many records, all that are not cached
//! are announced before any is awaited, so that the device reads them in parallel.
//!
//! This module must not know which records are needed or what a key is.

use super::Sizes;
use super::frame;
use super::record::{Location, MetaKind, Stored};
use super::segment::Segment;
use super::shared::Shared;
use super::snapshot::Snapshotter;
use crate::error::Error;
use bytes::Bytes;
use quorate_base::env::locks::RwLock;
use quorate_base::env::{File, OpenMode, read_full};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The maximum number of files kept open for reading. The least recently used one is closed first.
const OPEN_FILES_MAX: usize = 128;

/// The maximum size of a single disk read that fetches several neighboring records.
const RUN_BYTES_MAX: u64 = 256 << 10;

/// Where a read may get its bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// A read that would have to wait for the device is announced, and fails.
    Cache,
    Device,
}

/// Reads records from any thread. Cheap to clone.
#[derive(Clone)]
pub struct LogReader {
    pub(super) shared: Arc<Shared>,
}

impl LogReader {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Returns a pin. Every location that is looked up from now on stays readable until the pin is
    /// dropped. Acquire it before the lookup in the key index.
    pub fn pin(&self) -> Pin {
        let epoch = Arc::clone(&self.shared.view.read().epoch);
        Pin {
            shared: Arc::clone(&self.shared),
            epoch,
        }
    }

    /// Reports that no revision needs the record any more, so that compaction may drop it.
    pub fn note_dead(&self, location: Location) {
        self.shared.note_dead(location);
    }

    /// Returns the log's total and in-use sizes, in bytes.
    pub fn sizes(&self) -> Sizes {
        self.shared.sizes()
    }

    /// Returns the number of metadata rows (such as leases) in memory, including deleted ones.
    pub fn row_count(&self) -> u64 {
        self.shared.rows.lock().len() as u64
    }

    /// Returns the locations of live metadata rows not of `kind`. Call [`LogReader::pin`] first.
    pub fn rows_except(&self, kind: MetaKind) -> Vec<Location> {
        let rows = self.shared.rows.lock();
        let wanted = rows
            .iter()
            .filter(|(name, row)| name.kind() != kind && !row.is_deleted);
        wanted.map(|(_, row)| row.newest).collect()
    }

    /// Returns a handle that creates snapshots of this log from any thread.
    pub fn snapshotter(&self) -> Snapshotter {
        Snapshotter::new(Arc::clone(&self.shared))
    }
}

/// A guard that keeps compaction from deleting the segments that a reader may need; see
/// [`LogReader::pin`]. It delays reclaiming disk space, so hold it only for one request.
#[derive(Clone)]
pub struct Pin {
    shared: Arc<Shared>,
    /// A reference count that keeps compaction from deleting the segments that this pin may need.
    pub(super) epoch: Arc<()>,
}

impl Pin {
    /// Reads the record at `location`, which was looked up under this pin.
    ///
    /// # Errors
    /// [`Error::Corrupt`], with the segment and offset, if a checksum does not match. Wrong data is
    /// never returned. [`Error::Read`] if the device fails. [`Error::Moved`] if the location was
    /// looked up before the pin, and compaction has removed it.
    pub fn read(&self, location: Location) -> Result<Stored, Error> {
        self.read_from(Source::Device, location)
    }

    /// Like [`Pin::read`], but returns `None` instead of waiting for the device or failing.
    pub fn read_cached(&self, location: Location) -> Option<Stored> {
        self.read_from(Source::Cache, location).ok()
    }

    fn read_from(&self, source: Source, location: Location) -> Result<Stored, Error> {
        if let Some(record) = self.shared.recent.get(location) {
            return Ok(record);
        }

        let read = self.shared.read_from(source, location);
        if let (Err(error), Source::Device) = (&read, source) {
            self.shared.note_unreadable(error);
        }
        read
    }

    /// Like [`Pin::read`] for each location, in the given order. Records that are neighbors on disk
    /// take one read and share its buffer.
    pub fn read_many(&self, locations: &[Location]) -> Result<Vec<Stored>, Error> {
        // Sort by location to find the neighbors, but remember each record's place in the result.
        let mut sorted = Vec::from_iter(locations.iter().copied().zip(0..));
        sorted.sort_unstable();

        // First try each run in the page cache. A miss starts a read in the background.
        let mut records = vec![None; locations.len()];
        let mut announced = Vec::new();
        let mut rest = sorted.as_slice();
        while let Some(run) = rest
            .split_off(..run_len(rest))
            .filter(|run| !run.is_empty())
        {
            if self.read_run(Source::Cache, run, &mut records).is_err() {
                announced.push(run);
            }
        }

        // Then wait for the missed runs. If one fails, read its records one by one, which uses
        // repaired copies and reports damage.
        for run in announced {
            if self.read_run(Source::Device, run, &mut records).is_err() {
                self.read_each(Source::Device, run, &mut records)?;
            }
        }
        Ok(records.into_iter().flatten().collect())
    }

    fn read_each(
        &self,
        source: Source,
        run: &[Wanted],
        records: &mut [Option<Stored>],
    ) -> Result<(), Error> {
        for (location, at) in run {
            records[*at] = Some(self.read_from(source, *location)?);
        }
        Ok(())
    }

    /// Fetches neighboring records with one read, and stores each at its place in `records`.
    fn read_run(
        &self,
        source: Source,
        run: &[Wanted],
        records: &mut [Option<Stored>],
    ) -> Result<(), Error> {
        let first = run[0].0;
        let last = run[run.len() - 1].0;

        // Only a run of several records that are all on disk can share a read.
        let segment = (run.len() > 1).then(|| {
            let view = self.shared.view.read();
            view.segments.get(&first.segment()).cloned()
        });
        let is_on_disk =
            |segment: &Arc<Segment>| end(last) <= segment.synced.load(Ordering::Acquire);
        let Some(segment) = segment.flatten().filter(is_on_disk) else {
            return self.read_each(source, run, records);
        };

        let span = first.offset()..end(last);
        let bytes = self
            .shared
            .handles
            .read(&self.shared, source, &segment, span)?;
        for (location, at) in run {
            let start = (location.offset() - first.offset()) as usize;
            let frame = bytes.slice(start..start + location.disk_bytes() as usize);
            records[*at] = Some(verified(frame, &segment, *location)?);
        }
        Ok(())
    }
}

impl Shared {
    /// Reads a record from the tail or the disk. The caller must keep its segment from deletion.
    pub fn read_verified(&self, location: Location) -> Result<Stored, Error> {
        self.read_from(Source::Device, location)
    }

    fn read_from(&self, source: Source, location: Location) -> Result<Stored, Error> {
        let (in_tail, segment) = {
            let view = self.view.read();
            let id = location.segment();
            let offset = location.offset();
            match view.tail.get(id, offset, location.disk_bytes()) {
                Some(frame) => (Some(frame), view.segments.get(&id).cloned()),
                None => (None, view.segments.get(&id).cloned()),
            }
        };
        let segment = segment.ok_or(Error::Moved {
            segment: location.segment(),
        })?;

        if let Some(frame) = in_tail {
            return verified(self.bytes_of(frame)?, &segment, location);
        }

        let span = location.offset()..end(location);
        let frame = self.handles.read(self, source, &segment, span);
        let record = frame.and_then(|frame| verified(frame, &segment, location));
        // If the record is damaged, a repair may already have supplied a copy.
        let record = record.or_else(|error| self.damage.patch(location).ok_or(error))?;
        self.recent.put(location, &record);
        Ok(record)
    }
}

/// The location of a record to read, and its position in the list passed to `read_many`.
type Wanted = (Location, usize);

fn end(location: Location) -> u64 {
    location.offset() + u64::from(location.disk_bytes())
}

/// Returns how many leading records are close enough on disk to be fetched with a single read.
fn run_len(sorted: &[Wanted]) -> usize {
    let continues = |pair: &&[Wanted]| {
        let first = sorted[0].0;
        let before = pair[0].0;
        let next = pair[1].0;
        let gap = next.offset().checked_sub(end(before));
        next.segment() == first.segment()
            && gap.is_some_and(|gap| gap <= u64::from(next.disk_bytes() / 2))
            && end(next) - first.offset() <= RUN_BYTES_MAX
    };
    (1 + sorted.windows(2).take_while(continues).count()).min(sorted.len())
}

/// Verifies that `frame` is the record that was written at `location`.
fn verified(frame: Bytes, segment: &Segment, location: Location) -> Result<Stored, Error> {
    let corrupt = |what| Error::Corrupt {
        path: segment.path.clone(),
        segment: segment.id,
        offset: location.offset(),
        what,
    };

    let nonce = segment.nonce;
    let offset = location.offset();
    let header = frame::decode_header(&frame, nonce, offset)
        .filter(|header| header.frame_len() == frame.len())
        .ok_or_else(|| corrupt("invalid frame header"))?;

    let body = &frame[frame::HEADER_BYTES..];
    if !frame::body_is_whole(&header, body, nonce, offset) {
        return Err(corrupt("record checksum mismatch"));
    }

    if frame::decode_record(&header, &body[..header.body_len as usize]).is_none() {
        return Err(corrupt("invalid record body"));
    }
    Ok(Stored::new(frame, header))
}

#[derive(Default)]
pub(super) struct Handles {
    open: RwLock<BTreeMap<u32, Arc<Handle>>>,
    /// A counter of accesses, which serves as the clock for LRU eviction.
    uses: AtomicU64,
}

struct Handle {
    file: Box<dyn File>,
    used: AtomicU64,
}

impl Handles {
    /// Reads the bytes in `span` from a segment's file, without verifying them.
    fn read(
        &self,
        shared: &Shared,
        source: Source,
        segment: &Segment,
        span: Range<u64>,
    ) -> Result<Bytes, Error> {
        let handle = self.get(shared, segment)?;
        let mut bytes = vec![0; (span.end - span.start) as usize];
        let read = match source {
            Source::Device => read_full(handle.file.as_ref(), &mut bytes, span.start),
            Source::Cache if handle.file.read_cached_at(&mut bytes, span.start) => Ok(bytes.len()),
            Source::Cache => Err(std::io::ErrorKind::WouldBlock.into()),
        };
        let read = read.map_err(Error::read(&segment.path))?;

        if read < bytes.len() {
            let path = segment.path.clone();
            let what = "a record extends past the end of the segment";
            let segment = segment.id;
            let offset = span.start;
            return Err(Error::Corrupt {
                path,
                segment,
                offset,
                what,
            });
        }
        Ok(Bytes::from(bytes))
    }

    /// Returns the segment's open file. If it must be opened, another one may be closed.
    fn get(&self, shared: &Shared, segment: &Segment) -> Result<Arc<Handle>, Error> {
        let now = self.uses.fetch_add(1, Ordering::Relaxed);
        if let Some(handle) = self.open.read().get(&segment.id) {
            handle.used.store(now, Ordering::Relaxed);
            return Ok(Arc::clone(handle));
        }

        // Open the file before acquiring the write lock, so that other readers do not wait for I/O.
        let file = shared
            .disk
            .open(&segment.path, OpenMode::ReadOnly)
            .map_err(Error::read(&segment.path))?;
        let handle = Arc::new(Handle {
            file,
            used: AtomicU64::new(now),
        });

        let mut open = self.open.write();
        if open.len() >= OPEN_FILES_MAX {
            let used = |handle: &Arc<Handle>| handle.used.load(Ordering::Relaxed);
            let oldest = open
                .iter()
                .min_by_key(|(_, handle)| used(handle))
                .map(|(id, _)| *id);
            oldest.and_then(|id| open.remove(&id));
        }
        open.insert(segment.id, Arc::clone(&handle));
        Ok(handle)
    }

    /// Closes the file of a segment that is about to be removed.
    pub fn close(&self, id: u32) {
        self.open.write().remove(&id);
    }
}

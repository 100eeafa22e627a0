//! Reads records from any thread without blocking the writer.
//!
//! A record is served from memory if it is in the tail or was read recently. Otherwise it takes one
//! positional read, and its checksums are verified (N8). Files are not memory-mapped: the page
//! cache holds hot data, and resident memory stays small.
//!
//! This module must not know which records are needed or what a key is.

use super::Sizes;
use super::frame;
use super::record::{Location, Stored};
use super::segment::Segment;
use super::shared::Shared;
use super::snapshot::Snapshotter;
use crate::error::Error;
use bytes::Bytes;
use quorate_base::env::locks::RwLock;
use quorate_base::env::{File, OpenMode, read_full};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Files kept open for reading. Beyond it, the one used longest ago is closed.
const OPEN_FILES_MAX: usize = 128;

/// Reads records from any thread. Cheap to clone.
#[derive(Clone)]
pub struct LogReader {
    pub(super) shared: Arc<Shared>,
}

impl LogReader {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Keeps every record readable that can be looked up from now on, until the pin is dropped.
    /// Take it before looking into the key index.
    pub fn pin(&self) -> Pin {
        let epoch = Arc::clone(&self.shared.view.read().epoch);
        Pin {
            shared: Arc::clone(&self.shared),
            _epoch: epoch,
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

    /// Returns a handle that creates snapshots of this log from any thread.
    pub fn snapshotter(&self) -> Snapshotter {
        Snapshotter::new(Arc::clone(&self.shared))
    }

    /// The first damage that was found since the log was opened.
    pub fn damage(&self) -> Option<&str> {
        self.shared.damage.get().map(String::as_str)
    }
}

/// Keeps segments readable; see [`LogReader::pin`]. While one lives, compaction deletes nothing
/// that it may need: hold it for a request, not for a session.
#[derive(Clone)]
pub struct Pin {
    shared: Arc<Shared>,
    /// Counted by `compact.rs`: a retired segment goes when no pin of its time is left.
    _epoch: Arc<()>,
}

impl Pin {
    /// Reads the record at `location`, which was looked up under this pin.
    ///
    /// # Errors
    /// [`Error::Corrupt`] with segment and offset when a checksum does not match: never wrong
    /// data. [`Error::Read`] when the device fails. [`Error::Moved`] when the location is older
    /// than the pin and compaction has removed it.
    pub fn read(&self, location: Location) -> Result<Stored, Error> {
        if let Some(record) = self.shared.recent.get(location) {
            return Ok(record);
        }
        self.read_verified(location)
            .inspect_err(|error| self.shared.note_unreadable(error))
    }

    fn read_verified(&self, location: Location) -> Result<Stored, Error> {
        let (in_tail, segment) = {
            let view = self.shared.view.read();
            let (id, offset) = (location.segment(), location.offset());
            match view.tail.get(id, offset, location.disk_bytes()) {
                Some(frame) => (Some(frame), view.segments.get(&id).cloned()),
                None => (None, view.segments.get(&id).cloned()),
            }
        };
        let segment = segment.ok_or(Error::Moved {
            segment: location.segment(),
        })?;
        if let Some(frame) = in_tail {
            return verified(frame, &segment, location);
        }
        let frame = self.shared.handles.read(&self.shared, &segment, location)?;
        let record = verified(frame, &segment, location)?;
        self.shared.recent.put(location, &record);
        Ok(record)
    }
}

/// Checks a frame that was read: the record that was written at this location, or an error.
fn verified(frame: Bytes, segment: &Segment, location: Location) -> Result<Stored, Error> {
    let corrupt = |what| Error::Corrupt {
        path: segment.path.clone(),
        segment: segment.id,
        offset: location.offset(),
        what,
    };
    let (nonce, offset) = (segment.nonce, location.offset());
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
    /// Counts uses: the clock of "longest ago".
    uses: AtomicU64,
}

struct Handle {
    file: Box<dyn File>,
    used: AtomicU64,
}

impl Handles {
    fn read(&self, shared: &Shared, segment: &Segment, at: Location) -> Result<Bytes, Error> {
        let handle = self.get(shared, segment)?;
        let mut bytes = vec![0; at.disk_bytes() as usize];
        let read = read_full(handle.file.as_ref(), &mut bytes, at.offset());
        let read = read.map_err(Error::read(&segment.path))?;
        if read < bytes.len() {
            let (path, what) = (
                segment.path.clone(),
                "a record extends past the end of the segment",
            );
            let (segment, offset) = (segment.id, at.offset());
            return Err(Error::Corrupt {
                path,
                segment,
                offset,
                what,
            });
        }
        Ok(Bytes::from(bytes))
    }

    fn get(&self, shared: &Shared, segment: &Segment) -> Result<Arc<Handle>, Error> {
        let now = self.uses.fetch_add(1, Ordering::Relaxed);
        if let Some(handle) = self.open.read().get(&segment.id) {
            handle.used.store(now, Ordering::Relaxed);
            return Ok(Arc::clone(handle));
        }
        let file = shared.disk.open(&segment.path, OpenMode::ReadOnly);
        let file = file.map_err(Error::read(&segment.path))?;
        let handle = Arc::new(Handle {
            file,
            used: AtomicU64::new(now),
        });
        let mut open = self.open.write();
        if open.len() >= OPEN_FILES_MAX {
            let used = |h: &Arc<Handle>| h.used.load(Ordering::Relaxed);
            let oldest = open.iter().min_by_key(|(_, h)| used(h)).map(|(id, _)| *id);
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

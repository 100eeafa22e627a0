//! Puts that copy the value of an earlier record, and that are buffered without that value.
//!
//! One small command can copy more values than fit in memory. The tail then holds only each frame's
//! head and the location of its value. Readers and the flusher rebuild one frame at a time, with
//! the same bytes that an ordinary append would have stored.
//!
//! This module must not know why a value is copied.

use super::frame::{HEADER_BYTES, PUT_FIXED_BYTES};
use super::record::{Location, Record};
use super::shared::Shared;
use super::tail::Chunk;
use super::{Pin, RevisionLog};
use crate::error::Error;
use bytes::Bytes;
use quorate_raft::mark;
use std::sync::Arc;

/// A shorter value is always buffered, because a reference to it would need as much memory.
const VALUE_BYTES_MIN: usize = 256;
/// Copies are buffered in full while the tail holds less than its limit divided by this number.
/// An occasional copy then costs no second read, and does not delay the removal of a segment.
const TAIL_PARTS: u64 = 16;

/// The record that holds a copied value.
#[derive(Clone, Debug)]
pub struct Source {
    location: Location,
    /// Keeps compaction from deleting the record's segment, as a [`Pin`] does.
    _epoch: Arc<()>,
}

impl Pin {
    /// Returns the put at `location`, which was looked up under this pin, as the source of a copy.
    pub fn into_source(self, location: Location) -> Source {
        Source {
            location,
            _epoch: self.epoch,
        }
    }
}

impl RevisionLog {
    /// Like [`RevisionLog::append`], for a put that has the same value as `source`. The memory that
    /// such puts need does not grow with the total size of their values.
    pub fn append_copy(&mut self, record: &Record<'_>, source: Source) -> Location {
        let has_room = self.tail_bytes() < self.shared.options.tail_bytes_max / TAIL_PARTS;
        let head_bytes = match record {
            Record::Put { key, value, .. } if value.len() >= VALUE_BYTES_MIN && !has_room => {
                HEADER_BYTES + PUT_FIXED_BYTES + key.len()
            }
            _ => return self.append(record),
        };

        mark!("history: a copy is buffered without its value");
        let location = self.encode(record);
        let head = Bytes::copy_from_slice(&self.frame[..head_bytes]);
        self.frame.clear();
        self.end = location.end();

        let tail = &mut self.shared.view.write().tail;
        // Refer to the original of a copy, so that rebuilding a frame takes only one read.
        let source = tail.source_of(source.location).unwrap_or(source);
        tail.push_copy(head, location.disk_bytes(), source);
        location
    }
}

impl Shared {
    /// Returns all bytes of a chunk. The caller must not hold the `view` lock.
    pub fn bytes_of(&self, chunk: Chunk) -> Result<Bytes, Error> {
        let Some(source) = &chunk.source else {
            return Ok(chunk.bytes);
        };
        let original = self
            .read_verified(source.location)
            .inspect_err(|error| self.note_unreadable(error))?;

        let mut frame = Vec::with_capacity(chunk.len as usize);
        frame.extend_from_slice(&chunk.bytes);
        frame.extend_from_slice(&original.value());
        frame.resize(chunk.len as usize, 0);
        Ok(frame.into())
    }
}

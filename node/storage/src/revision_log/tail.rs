//! The in-memory tail: frames that are not on disk yet, in order and shared with readers.
//!
//! Frames are collected in an open chunk. The chunk is frozen when it is full or about to be
//! written. Readers and the flusher then share it without copying. A frame never spans chunks.
//! A frame that lacks its value (see `copy.rs`) has a separate chunk.
//!
//! This module must not know about files or what a frame contains.

use super::copy::Source;
use super::record::Location;
use bytes::Bytes;
use std::collections::VecDeque;

/// A chunk is frozen before it grows past this size. A longer frame gets a separate chunk.
const CHUNK_BYTES: usize = 256 << 10;

#[derive(Clone, Debug)]
pub(super) struct Chunk {
    pub segment: u32,
    pub start: u64,
    /// The number of bytes that the chunk has on disk.
    pub len: u64,
    /// All of those bytes, or only the ones before the value if there is a `source`.
    pub bytes: Bytes,
    pub source: Option<Source>,
}

impl Chunk {
    fn new(segment: u32, start: u64, bytes: Bytes) -> Self {
        Self {
            segment,
            start,
            len: bytes.len() as u64,
            bytes,
            source: None,
        }
    }

    pub fn end(&self) -> u64 {
        self.start + self.len
    }

    /// Returns the frames from offset `start` to `end`. A chunk with a source has only one frame.
    fn frames(&self, start: u64, end: u64) -> Self {
        if self.source.is_some() {
            return self.clone();
        }
        let cut = |offset: u64| (offset - self.start) as usize;
        Self::new(self.segment, start, self.bytes.slice(cut(start)..cut(end)))
    }
}

/// The in-memory buffer of frames that are not durable yet, oldest first.
#[derive(Debug)]
pub(super) struct Tail {
    /// Frozen chunks, ascending by segment and offset, without gaps inside a segment.
    frozen: VecDeque<Chunk>,
    frozen_bytes: u64,
    segment: u32,
    open_start: u64,
    open: Vec<u8>,
}

impl Tail {
    pub fn new(segment: u32, offset: u64) -> Self {
        let frozen = VecDeque::new();
        let open = Vec::new();
        Self {
            frozen,
            frozen_bytes: 0,
            segment,
            open_start: offset,
            open,
        }
    }

    pub const fn segment(&self) -> u32 {
        self.segment
    }

    pub fn bytes(&self) -> u64 {
        self.frozen_bytes + self.open.len() as u64
    }

    pub fn memory_bytes(&self) -> u64 {
        let of_chunk = |chunk: &Chunk| size_of::<Chunk>() + chunk.bytes.len();
        (self.frozen.iter().map(of_chunk).sum::<usize>() + self.open.len()) as u64
    }

    fn end(&self) -> u64 {
        self.open_start + self.open.len() as u64
    }

    /// Appends one frame, which must be encoded for the tail's end offset. A large frame is moved
    /// instead of copied.
    pub fn push(&mut self, frame: &mut Vec<u8>) {
        if self.open.len() + frame.len() > CHUNK_BYTES {
            self.freeze();
        }

        if frame.len() > CHUNK_BYTES {
            self.open = std::mem::take(frame);
            self.freeze();
        } else {
            self.open.extend_from_slice(frame);
            frame.clear();
        }
    }

    /// Appends a frame of `len` bytes that consists of `head`, the value of `source`, and padding.
    pub fn push_copy(&mut self, head: Bytes, len: u32, source: Source) {
        self.freeze();
        self.push_frozen(Chunk {
            len: len.into(),
            source: Some(source),
            ..Chunk::new(self.segment, self.open_start, head)
        });
    }

    /// Returns the source of the frame at `location`, if the tail holds it without its value.
    pub fn source_of(&self, location: Location) -> Option<Source> {
        let chunk = self.frozen_at(location.segment(), location.offset())?;
        chunk.source.clone()
    }

    pub fn roll(&mut self, segment: u32, offset: u64) {
        assert!(
            segment > self.segment,
            "segment {segment} does not follow {}",
            self.segment
        );
        self.freeze();
        self.segment = segment;
        self.open_start = offset;
    }

    /// Returns the frame at `offset`, or `None` if it is only on disk.
    pub fn get(&self, segment: u32, offset: u64, len: u32) -> Option<Chunk> {
        // The open chunk is still growing, so its bytes are copied instead of shared.
        if segment == self.segment && offset >= self.open_start {
            let at = usize::try_from(offset - self.open_start).ok()?;
            let frame = self.open.get(at..at.checked_add(len as usize)?)?;
            return Some(Chunk::new(segment, offset, Bytes::copy_from_slice(frame)));
        }

        let chunk = self.frozen_at(segment, offset)?;
        let end = offset + u64::from(len);
        (end <= chunk.end()).then(|| chunk.frames(offset, end))
    }

    fn frozen_at(&self, segment: u32, offset: u64) -> Option<&Chunk> {
        let after = self
            .frozen
            .partition_point(|chunk| (chunk.segment, chunk.start) <= (segment, offset));
        // The preceding chunk may belong to an earlier segment. Then the frame is only on disk.
        let chunk = self.frozen.get(after.checked_sub(1)?)?;
        (chunk.segment == segment && offset < chunk.end()).then_some(chunk)
    }

    /// Freezes and returns the chunks of `segment` from offset `from` to `to`, without copying.
    pub fn share(&mut self, segment: u32, from: u64, to: u64) -> Vec<Chunk> {
        if segment == self.segment && self.open_start < to {
            assert!(
                to <= self.end(),
                "asked for {to}, the tail ends at {}",
                self.end()
            );
            self.freeze();
        }

        let mut chunks = Vec::new();
        for chunk in self.frozen.iter().filter(|it| it.segment == segment) {
            let start = chunk.start.max(from);
            let end = chunk.end().min(to);
            if start < end {
                chunks.push(chunk.frames(start, end));
            }
        }
        chunks
    }

    /// Drops the durable frames: those of earlier segments, and those of `segment` up to `end`.
    pub fn release(&mut self, segment: u32, end: u64) {
        while let Some(chunk) = self.frozen.front_mut() {
            if (chunk.segment, chunk.start) >= (segment, end) {
                break;
            }

            // The segment's length includes the durable part, so the quota would count it twice.
            if chunk.segment == segment && chunk.end() > end {
                self.frozen_bytes -= end - chunk.start;
                *chunk = chunk.frames(end, chunk.end());
                break;
            }

            self.frozen_bytes -= chunk.len;
            self.frozen.pop_front();
        }
    }

    fn freeze(&mut self) {
        if self.open.is_empty() {
            return;
        }
        // Preallocate the next chunk at a similar size, to avoid repeated reallocation.
        let next = Vec::with_capacity(self.open.len().next_power_of_two().min(CHUNK_BYTES));
        let bytes = Bytes::from(std::mem::replace(&mut self.open, next));
        self.push_frozen(Chunk::new(self.segment, self.open_start, bytes));
    }

    fn push_frozen(&mut self, chunk: Chunk) {
        self.open_start = chunk.end();
        self.frozen_bytes += chunk.len;
        self.frozen.push_back(chunk);
    }
}

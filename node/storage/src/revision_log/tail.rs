//! The in-memory tail: frames that are not on disk yet, in order and shared with readers.
//!
//! Frames are collected in an open chunk. The chunk is frozen when it is full or about to be
//! written. Readers and the flusher then share it without copying. A frame never spans chunks.
//!
//! This module must not know about files or what a frame contains.

use bytes::Bytes;
use std::collections::VecDeque;

/// A chunk is frozen before it grows past this size. A longer frame gets a separate chunk.
const CHUNK_BYTES: usize = 256 << 10;

#[derive(Clone, Debug)]
pub(super) struct Chunk {
    pub segment: u32,
    pub start: u64,
    pub bytes: Bytes,
}

impl Chunk {
    pub fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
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
        let (frozen, open) = (VecDeque::new(), Vec::new());
        Self {
            frozen,
            frozen_bytes: 0,
            segment,
            open_start: offset,
            open,
        }
    }

    pub fn bytes(&self) -> u64 {
        self.frozen_bytes + self.open.len() as u64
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
    pub fn get(&self, segment: u32, offset: u64, len: u32) -> Option<Bytes> {
        if segment == self.segment && offset >= self.open_start {
            let at = usize::try_from(offset - self.open_start).ok()?;
            let frame = self.open.get(at..at.checked_add(len as usize)?)?;
            return Some(Bytes::copy_from_slice(frame));
        }
        let after = self
            .frozen
            .partition_point(|c| (c.segment, c.start) <= (segment, offset));
        // The preceding chunk may belong to an earlier segment. Then the frame is only on disk.
        let chunk = self.frozen.get(after.checked_sub(1)?)?;
        if chunk.segment != segment {
            return None;
        }
        let at = usize::try_from(offset - chunk.start).ok()?;
        let end = at.checked_add(len as usize)?;
        (end <= chunk.bytes.len()).then(|| chunk.bytes.slice(at..end))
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
        for chunk in self.frozen.iter().filter(|c| c.segment == segment) {
            let (start, end) = (chunk.start.max(from), chunk.end().min(to));
            if start < end {
                let cut = |offset: u64| (offset - chunk.start) as usize;
                let bytes = chunk.bytes.slice(cut(start)..cut(end));
                chunks.push(Chunk {
                    segment,
                    start,
                    bytes,
                });
            }
        }
        chunks
    }

    /// Drops the durable chunks: those of earlier segments, and those of `segment` up to `end`.
    pub fn release(&mut self, segment: u32, end: u64) {
        while let Some(chunk) = self.frozen.front() {
            if chunk.segment > segment || (chunk.segment == segment && chunk.end() > end) {
                break;
            }
            self.frozen_bytes -= chunk.bytes.len() as u64;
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
        let chunk = Chunk {
            segment: self.segment,
            start: self.open_start,
            bytes,
        };
        self.open_start = chunk.end();
        self.frozen_bytes += chunk.bytes.len() as u64;
        self.frozen.push_back(chunk);
    }
}

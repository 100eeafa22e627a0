//! Reads a segment sequentially, frame by frame, and verifies every checksum.
//!
//! Memory is bounded by one buffer of [`READ_BYTES`], or of the longest frame if that is larger.
//! This module must not know what a frame means or how to handle an invalid one (see `recover.rs`).

use super::frame::{self, ALIGN_BYTES, Header};
use crate::error::Error;
use crate::unreadable::read_around;
use quorate_base::env::{File, read_full, resize_zeroed};
use quorate_raft::mark;
use std::ops::Range;

const READ_BYTES: usize = 1 << 20;
pub(super) const UNREADABLE: &str = "the device cannot read the data";

/// An open segment file, with its path, number and nonce.
#[derive(Clone, Copy)]
pub(super) struct Opened<'f> {
    pub file: &'f dyn File,
    pub path: &'f str,
    pub id: u32,
    pub nonce: u64,
}

impl<'f> Opened<'f> {
    pub fn new(file: &'f dyn File, path: &'f str, id: u32, nonce: u64) -> Self {
        Self {
            file,
            path,
            id,
            nonce,
        }
    }

    pub fn corrupt(&self, offset: u64, what: &'static str) -> Error {
        Error::Corrupt {
            path: self.path.to_owned(),
            segment: self.id,
            offset,
            what,
        }
    }

    /// Reads the frames from `from` up to `limit`. A failed read is [`Error::Read`].
    pub fn scan(&self, from: u64, limit: u64) -> Scanner<'f> {
        Scanner {
            segment: *self,
            limit,
            position: from,
            buffer: Vec::new(),
            buffer_start: from,
            unreadable: None,
        }
    }

    /// Visits every valid frame before `limit`, and skips the damage between them.
    pub fn visit_intact(&self, limit: u64, visit: &mut dyn FnMut(&Frame<'_>)) -> Result<(), Error> {
        let mut scanner = self.scan_unsynced(super::segment::HEADER_BYTES, limit);
        loop {
            match scanner.next()? {
                Step::Frame(frame) => visit(&frame),
                Step::Bad { .. } => _ = scanner.resume()?,
                Step::End => return Ok(()),
            }
        }
    }

    /// Like [`Opened::scan`], but a frame in an unreadable block is an invalid frame. Use it for
    /// data that may not have been synced.
    pub fn scan_unsynced(&self, from: u64, limit: u64) -> Scanner<'f> {
        Scanner {
            unreadable: Some(Vec::new()),
            ..self.scan(from, limit)
        }
    }
}

pub(super) struct Scanner<'f> {
    segment: Opened<'f>,
    limit: u64,
    position: u64,
    buffer: Vec<u8>,
    buffer_start: u64,
    /// The unreadable parts of the buffer, as file offsets. `None` if a failed read is an error.
    unreadable: Option<Vec<Range<u64>>>,
}

pub(super) struct Frame<'b> {
    pub offset: u64,
    pub header: Header,
    /// The entire frame: header, body and padding.
    pub bytes: &'b [u8],
}

impl<'b> Frame<'b> {
    pub fn body(&self) -> &'b [u8] {
        &self.bytes[frame::HEADER_BYTES..][..self.header.body_len as usize]
    }
}

pub(super) enum Step<'b> {
    Frame(Frame<'b>),
    /// The bytes at this offset are not a valid frame of this segment.
    Bad {
        what: &'static str,
    },
    End,
}

impl Scanner<'_> {
    /// Returns the offset of the next frame. After an invalid frame, returns that frame's offset.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next frame, or `None` at the limit. An invalid frame is [`Error::Corrupt`].
    pub fn frame(&mut self) -> Result<Option<Frame<'_>>, Error> {
        let segment = self.segment;
        let at = self.position;
        match self.next()? {
            Step::Frame(frame) => Ok(Some(frame)),
            Step::Bad { what } => Err(segment.corrupt(at, what)),
            Step::End => Ok(None),
        }
    }

    /// Returns the next frame and moves past it. At an invalid frame, the position does not move.
    pub fn next(&mut self) -> Result<Step<'_>, Error> {
        let offset = self.position;
        let left = usize::try_from(self.limit - offset).unwrap_or(usize::MAX);
        if left == 0 {
            return Ok(Step::End);
        }

        let nonce = self.segment.nonce;
        let head = self.fill(offset, frame::HEADER_BYTES.min(left))?;
        let header = frame::decode_header(head, nonce, offset);
        if self.is_unreadable(offset, frame::HEADER_BYTES) {
            return Ok(Step::Bad { what: UNREADABLE });
        }
        let Some(header) = header else {
            return Ok(Step::Bad {
                what: "invalid frame header",
            });
        };

        let frame_len = header.frame_len();
        if frame_len > left {
            return Ok(Step::Bad {
                what: "a frame extends past the end of the segment",
            });
        }
        let bytes = self.fill(offset, frame_len)?;
        if bytes.len() < frame_len {
            return Ok(Step::Bad {
                what: "a frame extends past the end of the segment",
            });
        }

        let is_valid = frame::body_is_whole(&header, &bytes[frame::HEADER_BYTES..], nonce, offset);
        if self.is_unreadable(offset, frame_len) {
            return Ok(Step::Bad { what: UNREADABLE });
        }
        if !is_valid {
            return Ok(Step::Bad {
                what: "frame checksum mismatch",
            });
        }

        self.position = offset + frame_len as u64;
        let at = (offset - self.buffer_start) as usize;
        Ok(Step::Frame(Frame {
            offset,
            header,
            bytes: &self.buffer[at..at + frame_len],
        }))
    }

    /// Skips from an invalid frame to the next aligned offset that holds a valid frame header.
    /// Returns `false` if there is none.
    pub fn resume(&mut self) -> Result<bool, Error> {
        // A truncated file can end far before the limit.
        let file_len = self.segment.file.len().unwrap_or(self.limit);

        loop {
            self.position += ALIGN_BYTES;
            let offset = self.position;
            if offset >= file_len || offset + frame::HEADER_BYTES as u64 > self.limit {
                self.position = self.limit;
                return Ok(false);
            }

            let nonce = self.segment.nonce;
            let head = self.fill(offset, frame::HEADER_BYTES)?;
            if frame::decode_header(head, nonce, offset).is_some() {
                return Ok(true);
            }
        }
    }

    /// Returns whether any of the `len` buffered bytes from `offset` could not be read.
    fn is_unreadable(&self, offset: u64, len: usize) -> bool {
        let mut blocks = self.unreadable.iter().flatten();
        blocks.any(|block| block.start < offset + len as u64 && offset < block.end)
    }

    /// Returns `len` bytes from `offset`, or fewer at the end of the file.
    fn fill(&mut self, offset: u64, len: usize) -> Result<&[u8], Error> {
        let buffered = self.buffer_start..self.buffer_start + self.buffer.len() as u64;
        if offset < buffered.start || offset + len as u64 > buffered.end {
            let left = usize::try_from(self.limit - offset).unwrap_or(usize::MAX);
            resize_zeroed(&mut self.buffer, len.max(READ_BYTES).min(left));
            if let Some(unreadable) = &mut self.unreadable {
                *unreadable = read_around(self.segment.file, &mut self.buffer, offset);
                mark!("history: a block is unreadable", !unreadable.is_empty());
            } else {
                let read = read_full(self.segment.file, &mut self.buffer, offset);
                self.buffer
                    .truncate(read.map_err(Error::read(self.segment.path))?);
            }
            self.buffer_start = offset;
        }

        let at = (offset - self.buffer_start) as usize;
        Ok(&self.buffer[at..(at + len).min(self.buffer.len())])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::sim::{Fault, SimDisk};
    use quorate_base::env::{Disk as _, OpenMode};

    #[test]
    fn search_for_frames_ends_with_a_truncated_file() {
        let disk = SimDisk::new(1);
        let file = disk.open("1.rev", OpenMode::CreateNew).unwrap();
        file.write_all_at(&[1; 90], 0).unwrap();

        // One buffer takes two reads, because the second one finds the end of the file.
        disk.inject(Fault::ReadFails(2));
        let segment = Opened::new(&*file, "1.rev", 1, 0);
        let visited = segment.visit_intact(16 << 20, &mut |_| panic!("there is no frame"));

        visited.unwrap();
        assert!(disk.has_fault(), "it read past the end of the file");
    }
}

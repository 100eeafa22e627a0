//! Splits the byte stream between two members into frames.
//!
//! ```text
//! ┌─────────────┬──────────┬─────────┐
//! │ length: u32 │ crc: u32 │ message │
//! └─────────────┴──────────┴─────────┘
//! ```
//!
//! Both numbers are little-endian, and `length` is the size of the message. `crc` is the CRC-32C of
//! the length and the message, so a damaged length is detected too.
//!
//! The buffer grows with the bytes actually received, never with the declared length, and never
//! beyond the current frame. This module does not interpret messages.

use quorate_base::checksum::{crc32c, crc32c_append};
use std::io::{self, Read};

/// Bytes before the message: length and checksum.
pub const HEADER_BYTES: usize = 8;
/// Longest message accepted. Holds one append with its largest entry, and a batch
/// of forwarded proposals.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// List items accepted in one message: more than there are commands in a batch of proposals.
pub(super) const FRAME_ITEMS_MAX: usize = 1 << 20;
/// The size of one socket read. It also limits the memory held for an unidentified caller.
const READ_BYTES: usize = 64 << 10;
/// Bytes that a connection keeps while nothing arrives: enough for ordinary appends.
const IDLE_BYTES_MAX: usize = 2 << 20;

/// The reason why no more frames can be read. The connection is then closed.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The peer closed the connection between two frames.
    #[error("closed by the peer")]
    Closed,
    /// The peer closed the connection within a frame.
    #[error("closed by the peer in the middle of a frame")]
    ClosedWithin,
    /// Reading from the connection failed or timed out.
    #[error("{0}")]
    Io(io::Error),
    /// The frame header specifies an empty or oversized message.
    #[error(
        "invalid frame length of {claimed} bytes (1 to {max} are allowed); check that the other \
         side is a Quorate peer"
    )]
    Length {
        /// The message length from the header, in bytes.
        claimed: usize,
        /// The current limit, which is lower until the other side has identified itself.
        max: usize,
    },
    /// The frame does not match its CRC-32C checksum.
    #[error("frame checksum mismatch: found {found:08x}, expected {expected:08x}")]
    Checksum {
        /// The checksum computed from the received length and message.
        found: u32,
        /// The checksum stored in the frame header.
        expected: u32,
    },
}

/// Appends a frame to `out`. `message` writes the frame's contents.
///
/// # Panics
/// When the message is longer than [`FRAME_BYTES_MAX`]: senders bound what they put into a frame.
pub fn put_frame(out: &mut Vec<u8>, message: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    message(out);
    let len = out.len() - start - HEADER_BYTES;
    assert!(
        len <= FRAME_BYTES_MAX,
        "a frame of {len} bytes exceeds the limit"
    );
    let len_bytes = u32::try_from(len).expect("bounded above").to_le_bytes();
    let crc = checksum(len_bytes, &out[start + HEADER_BYTES..]);
    out[start..start + 4].copy_from_slice(&len_bytes);
    out[start + 4..start + 8].copy_from_slice(&crc.to_le_bytes());
}

fn checksum(len: [u8; 4], rest: &[u8]) -> u32 {
    crc32c_append(crc32c(&len), rest)
}

type Arrived<'a> = ([u8; HEADER_BYTES], &'a [u8]);

/// Splits a byte stream into frames and verifies their checksums.
pub struct FrameReader<R> {
    stream: R,
    frame_bytes_max: usize,
    buffer: Vec<u8>,
    /// The offset in `buffer` of the first byte that has not been returned yet.
    start: usize,
    /// The offset in `buffer` after the last received byte.
    end: usize,
}

impl<R: Read> FrameReader<R> {
    /// Creates a reader that accepts messages of up to [`FRAME_BYTES_MAX`] bytes.
    pub fn new(stream: R) -> Self {
        Self {
            stream,
            frame_bytes_max: FRAME_BYTES_MAX,
            buffer: vec![0; READ_BYTES],
            start: 0,
            end: 0,
        }
    }

    /// Rejects frames longer than this from now on, so that an unidentified caller cannot make this
    /// member allocate much memory.
    pub fn limit(&mut self, frame_bytes_max: usize) {
        self.frame_bytes_max = frame_bytes_max.min(FRAME_BYTES_MAX);
    }

    /// Returns the message in the next frame, which is never empty. Blocks as the stream does.
    pub fn next_frame(&mut self) -> Result<&[u8], FrameError> {
        loop {
            if let Some(len) = self.complete()? {
                let from = self.start + HEADER_BYTES;
                self.start = from + len;
                return Ok(&self.buffer[from..from + len]);
            }
            self.fill()?;
        }
    }

    /// Reads once, unless a complete frame is buffered. Returns whether one is buffered afterward.
    /// The stream stays usable after a read timeout.
    pub(super) fn advance(&mut self) -> Result<bool, FrameError> {
        if self.arrived()?.is_none() {
            self.fill()?;
        }
        Ok(self.arrived()?.is_some())
    }

    /// Returns the bytes held for a partly received frame, or 0 between frames.
    pub(super) fn unfinished_bytes(&self) -> usize {
        if self.start == self.end {
            0
        } else {
            self.buffer.len()
        }
    }

    /// Returns whether a complete frame is buffered, so that the next read does not block.
    pub(crate) fn has_frame(&self) -> bool {
        self.complete().is_ok_and(|len| len.is_some())
    }

    /// Returns the header and message of the frame at `start` once it has arrived, without
    /// verifying it.
    fn arrived(&self) -> Result<Option<Arrived<'_>>, FrameError> {
        let bytes = &self.buffer[self.start..self.end];
        let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let [l0, l1, l2, l3, ..] = *header;
        let len = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        if len == 0 || len > self.frame_bytes_max {
            return Err(FrameError::Length {
                claimed: len,
                max: self.frame_bytes_max,
            });
        }
        Ok(rest.get(..len).map(|frame| (*header, frame)))
    }

    /// Returns the length of the frame at `start` once it has arrived and its checksum matches.
    fn complete(&self) -> Result<Option<usize>, FrameError> {
        let Some(([l0, l1, l2, l3, c0, c1, c2, c3], frame)) = self.arrived()? else {
            return Ok(None);
        };
        let expected = u32::from_le_bytes([c0, c1, c2, c3]);
        let found = checksum([l0, l1, l2, l3], frame);
        if found != expected {
            return Err(FrameError::Checksum { found, expected });
        }
        Ok(Some(frame.len()))
    }

    fn fill(&mut self) -> Result<(), FrameError> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.end == self.buffer.len() {
            // The buffer doubles only when it is full, so a hostile length alone allocates nothing.
            let frame = self
                .buffer
                .first_chunk()
                .map(|len| u32::from_le_bytes(*len));
            let wanted = HEADER_BYTES + frame.map_or(0, |len| len as usize);
            let doubled = self.buffer.len() * 2;
            self.buffer.resize(doubled.min(wanted.max(READ_BYTES)), 0);
        } else if self.end == 0 && self.buffer.len() > IDLE_BYTES_MAX {
            // A single large frame must not hold its memory for ever.
            self.buffer.truncate(READ_BYTES);
            self.buffer.shrink_to_fit();
        }
        let read = loop {
            match self.stream.read(&mut self.buffer[self.end..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => break other.map_err(FrameError::Io)?,
            }
        };
        if read == 0 {
            let within = self.end > 0;
            return Err(if within {
                FrameError::ClosedWithin
            } else {
                FrameError::Closed
            });
        }
        self.end += read;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn frame(message: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        put_frame(&mut out, |out| out.extend_from_slice(message));
        out
    }

    #[test]
    fn frame_encoding_matches_the_golden_bytes() {
        assert_eq!(
            frame(b"\x03hi"),
            [3, 0, 0, 0, 0x56, 0x71, 0xe9, 0xed, 3, b'h', b'i'],
            "the peer protocol changed: raise its version"
        );
    }

    #[test]
    fn a_zero_or_huge_length_is_refused_before_anything_is_allocated() {
        for len in [0u32, u32::MAX, FRAME_BYTES_MAX as u32 + 1] {
            let mut bytes = len.to_le_bytes().to_vec();
            bytes.extend_from_slice(&[0; 12]);
            let mut reader = FrameReader::new(bytes.as_slice());
            assert!(
                matches!(reader.next_frame(), Err(FrameError::Length { .. })),
                "length {len}"
            );
            assert_eq!(reader.buffer.len(), READ_BYTES);
        }
    }

    #[test]
    fn end_of_stream_within_a_frame_is_reported() {
        let bytes = frame(&[7; 100]);
        let mut reader = FrameReader::new(&bytes[..50]);
        assert!(matches!(reader.next_frame(), Err(FrameError::ClosedWithin)));
    }

    proptest! {
        #[test]
        fn frames_are_reassembled_wherever_the_stream_is_split(
            messages in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..300), 1..20),
            step in 1usize..97,
        ) {
            let stream: Vec<u8> = messages.iter().flat_map(|message| frame(message)).collect();
            let mut reader = FrameReader::new(Dribble { bytes: &stream, step });
            for message in &messages {
                prop_assert_eq!(reader.next_frame().unwrap(), &message[..]);
            }
            prop_assert!(matches!(reader.next_frame(), Err(FrameError::Closed)));
        }

        #[test]
        fn frame_with_a_flipped_bit_is_never_delivered(
            message in prop::collection::vec(any::<u8>(), 1..200),
            bit in any::<prop::sample::Index>(),
        ) {
            let mut bytes = frame(&message);
            let bit = bit.index(bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(FrameReader::new(bytes.as_slice()).next_frame().is_err());
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..500)) {
            let mut reader = FrameReader::new(bytes.as_slice());
            while reader.next_frame().is_ok() {}
        }
    }

    struct Dribble<'a> {
        bytes: &'a [u8],
        step: usize,
    }

    impl Read for Dribble<'_> {
        fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
            let len = self.step.min(buf.len()).min(self.bytes.len());
            let (head, rest) = self.bytes.split_at(len);
            buf[..len].copy_from_slice(head);
            self.bytes = rest;
            Ok(len)
        }
    }
}

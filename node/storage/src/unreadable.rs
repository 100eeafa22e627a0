//! Reads a file in which the device cannot read some blocks.
//!
//! A failed sync can leave such blocks in data that was never acknowledged, for example when a thin
//! pool is full. Both logs therefore treat them as invalid data, and decide by its position whether
//! it is a torn write or damage.

use quorate_base::env::{File, read_full};
use std::ops::Range;

const BLOCK_BYTES: u64 = 4096;
/// Fills an unreadable block. It is neither a valid header nor the zeros at the end of a WAL.
const FILLER: u8 = 0xff;

/// Fills `buffer` from `offset`, and returns the ranges of the file that could not be read. A block
/// counts as unreadable only after two failures. Bytes past the end of the file are zeros.
pub(crate) fn read_around(file: &dyn File, buffer: &mut [u8], offset: u64) -> Vec<Range<u64>> {
    let read = |into: &mut [u8], from| read_full(file, into, from).map(|len| into[len..].fill(0));
    let mut unreadable = Vec::new();
    if read(buffer, offset).is_ok() {
        return unreadable;
    }

    // Read again block by block, so that only the blocks that fail again are lost.
    let end = offset + buffer.len() as u64;
    let mut start = offset;
    while start < end {
        let block = start..(start + 1).next_multiple_of(BLOCK_BYTES).min(end);
        let bytes = &mut buffer[(block.start - offset) as usize..(block.end - offset) as usize];
        start = block.end;
        if read(bytes, block.start).is_err() {
            bytes.fill(FILLER);
            unreadable.push(block);
        }
    }
    unreadable
}

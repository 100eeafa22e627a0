//! Buffers the part of a request body that has arrived.
//!
//! The data is copied, because a small slice would keep its entire read buffer alive. Long bodies
//! use fixed-size blocks, which the allocator can reuse. A buffer that grows by doubling would
//! leave as much freed memory behind as it holds.

use bytes::Bytes;

const BLOCK_BYTES: usize = 32 << 10;
/// The read buffers of a connection grow to about this size while it receives a long body.
const READ_BUFFER_BYTES: usize = 128 << 10;

#[derive(Default)]
pub struct Blocks {
    blocks: Vec<Vec<u8>>,
    pub len: usize,
}

impl Blocks {
    /// Returns the memory needed to buffer the first `len` bytes of a body of at most `len_max`.
    pub fn memory_for(len: usize, len_max: usize) -> usize {
        match len {
            ..=BLOCK_BYTES => len.next_power_of_two().min(len_max.max(len)),
            _ => len.next_multiple_of(BLOCK_BYTES) + READ_BUFFER_BYTES,
        }
    }

    pub fn extend(&mut self, mut piece: &[u8], len_max: usize) {
        let capacity = Self::memory_for(self.len + piece.len(), len_max).min(BLOCK_BYTES);
        while !piece.is_empty() {
            if self.len.is_multiple_of(BLOCK_BYTES) {
                self.blocks.push(Vec::new());
            }
            let block = &mut self.blocks[self.len / BLOCK_BYTES];
            let (fitting, rest) = piece.split_at(piece.len().min(BLOCK_BYTES - block.len()));
            block.reserve_exact(capacity - block.len());
            block.extend_from_slice(fitting);
            self.len += fitting.len();
            piece = rest;
        }
    }

    pub fn start(&self) -> &[u8] {
        self.blocks.first().map_or(&[], Vec::as_slice)
    }

    pub fn join(mut self) -> Bytes {
        match self.blocks.len() {
            1 => self.blocks.remove(0).into(),
            _ => self.blocks.concat().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_chunks_of_any_size_are_reassembled_within_reserved_memory() {
        let body = Vec::from_iter((0..=250).cycle().take(3 * BLOCK_BYTES + 5));
        for size in [7, 1000, BLOCK_BYTES, BLOCK_BYTES + 1, body.len()] {
            let mut blocks = Blocks::default();
            for piece in body.chunks(size) {
                blocks.extend(piece, body.len());
                let taken: usize = blocks.blocks.iter().map(Vec::capacity).sum();
                assert!(taken <= Blocks::memory_for(blocks.len, body.len()));
            }
            assert_eq!(blocks.join(), body);
        }
    }
}

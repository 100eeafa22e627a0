//! The buffer in which a connection's output is collected for one write.
//!
//! Long output borrows one of the thread's few large buffers until it is written. While they are
//! all in use, a connection has a smaller buffer of its own. That bounds the memory of clients that
//! have stopped reading.

use std::cell::RefCell;

/// The capacity that an idle connection keeps.
const IDLE_BYTES_MAX: usize = 4 << 10;
/// Output above this size is long. It gets its full capacity at once.
const SHORT_BYTES_MAX: usize = 8 << 10;
/// The capacity of a connection's own buffer, which holds two full HTTP/2 frames.
pub const OWN_BYTES_MAX: usize = 33 << 10;
/// The capacity of a borrowed buffer.
const BORROWED_BYTES_MAX: usize = 256 << 10;
/// The number of large buffers that each thread lends.
const LARGE_BUFFERS: usize = 4;
/// The most bytes that are copied at once. Above 2 KiB, glibc may copy with `rep movsb`, which is
/// several times as slow on AMD processors if the source and the destination are not aligned alike.
const COPY_BYTES_MAX: usize = 2 << 10;

thread_local! {
    /// The large buffers that are not lent. Each one is allocated when it is first used.
    static SPARE: RefCell<Vec<Vec<u8>>> = RefCell::new(vec![Vec::new(); LARGE_BUFFERS]);
}

/// Bytes that are waiting to be written.
#[derive(Default)]
pub struct Gathered {
    bytes: Vec<u8>,
    /// The connection's own buffer, while `bytes` is a borrowed one.
    own: Option<Vec<u8>>,
}

impl Gathered {
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn has_room(&self, more: usize) -> bool {
        self.bytes.len() + more <= self.bytes_max()
    }

    fn bytes_max(&self) -> usize {
        match self.own {
            Some(_) => BORROWED_BYTES_MAX,
            None => OWN_BYTES_MAX,
        }
    }

    /// Appends `more`, for which there must be room.
    pub fn extend(&mut self, more: &[u8]) {
        if self.own.is_none() && self.bytes.len() + more.len() > SHORT_BYTES_MAX {
            self.enlarge();
        }
        for part in more.chunks(COPY_BYTES_MAX) {
            self.bytes.extend_from_slice(part);
        }
    }

    fn enlarge(&mut self) {
        if let Some(mut large) = SPARE.with_borrow_mut(Vec::pop) {
            large.reserve_exact(BORROWED_BYTES_MAX);
            large.append(&mut self.bytes);
            self.own = Some(std::mem::replace(&mut self.bytes, large));
        }
        let more = self.bytes_max() - self.bytes.len();
        self.bytes.reserve_exact(more);
    }

    /// Discards the bytes, and keeps the capacity for more output.
    pub fn clear(&mut self) {
        self.bytes.clear();
    }

    /// Discards the bytes, and gives up the capacity that an idle connection does not need.
    pub fn release(&mut self) {
        self.bytes.clear();
        if let Some(own) = self.own.take() {
            let large = std::mem::replace(&mut self.bytes, own);
            // This fails only while the thread exits, and the buffer is then freed.
            let _ = SPARE.try_with(|spare| spare.borrow_mut().push(large));
        }
        self.bytes.shrink_to(IDLE_BYTES_MAX);
    }
}

impl Drop for Gathered {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn long_output(byte: u8) -> Gathered {
        let mut gathered = Gathered::default();
        gathered.extend(b"head");
        gathered.extend(&[byte; SHORT_BYTES_MAX]);
        let expected = [b"head", &[byte; SHORT_BYTES_MAX][..]].concat();
        assert!(gathered.bytes() == expected);
        gathered
    }

    #[test]
    fn stalled_connections_share_only_a_few_large_buffers() {
        let stalled = Vec::from_iter((0..20).map(long_output));
        let capacities = Vec::from_iter(stalled.iter().map(|it| it.bytes.capacity()));
        let (first, rest) = capacities.split_at(LARGE_BUFFERS);
        assert_eq!(first, [BORROWED_BYTES_MAX; LARGE_BUFFERS]);
        assert_eq!(rest, [OWN_BYTES_MAX; 20 - LARGE_BUFFERS]);
        assert!(stalled[0].has_room(OWN_BYTES_MAX) && !stalled[19].has_room(OWN_BYTES_MAX));
    }

    #[test]
    fn large_buffer_is_reused_empty_after_a_flush_or_a_disconnect() {
        let mut flushed = long_output(1);
        let address = flushed.bytes().as_ptr();
        flushed.release();
        assert!(flushed.bytes.capacity() <= IDLE_BYTES_MAX);
        for byte in 0..20 {
            assert_eq!(long_output(byte).bytes().as_ptr(), address);
        }
    }
}

//! Fills the page cache after a start.
//!
//! Reading the files in order is many times as fast as fetching each value when a client needs it.
//! This module verifies nothing and reports no errors, because scrubbing does that afterward.

use super::read::LogReader;
use super::segment;
use quorate_base::env::{Disk, OpenMode, read_full};
use std::ops::Range;
use std::sync::Arc;

/// Reads the newest sealed segments, step by step. A start has just read the active one.
pub struct Warmer {
    disk: Arc<dyn Disk>,
    /// The paths and the ranges that are left. The oldest is read first, and is at the end.
    left: Vec<(String, Range<u64>)>,
}

impl LogReader {
    /// Returns a warmer for the newest `bytes_max` of the log.
    pub fn warmer(&self, mut bytes_max: u64) -> Warmer {
        let manifest = self.shared.manifest.lock();
        let mut left = Vec::new();
        for listed in manifest.segments.iter().rev() {
            let bytes = listed.len.min(bytes_max);
            bytes_max -= bytes;
            if bytes > 0 {
                let path = segment::path(&self.shared.dir, listed.id);
                left.push((path, listed.len - bytes..listed.len));
            }
        }

        let disk = Arc::clone(&self.shared.disk);
        Warmer { disk, left }
    }
}

impl Warmer {
    /// Reads up to `bytes_max`. Returns the size of the range, or `None` if nothing is left.
    pub fn step(&mut self, bytes_max: u64) -> Option<u64> {
        let (path, range) = self.left.last_mut()?;
        let bytes = bytes_max.min(range.end - range.start);

        let mut buffer = vec![0; bytes as usize];
        let file = self.disk.open(path, OpenMode::ReadOnly);
        let read = file.and_then(|file| read_full(&*file, &mut buffer, range.start));

        // A compaction may have deleted the segment.
        range.start += bytes;
        if read.is_err() || range.is_empty() {
            self.left.pop();
        }
        Some(bytes)
    }
}

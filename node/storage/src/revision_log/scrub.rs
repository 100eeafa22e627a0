//! Scrubbing: rereads sealed segments to detect damage early.
//!
//! The goal is to find damage before the data is needed, while other members still have an intact
//! copy. A pass reads every sealed segment once, in steps that the caller paces. Segments that
//! compaction creates or removes during a pass may be skipped. The active segment is read at every
//! start instead.
//!
//! This module must not know how fast to run or how damage is repaired.

use super::manifest::Listed;
use super::read::LogReader;
use super::recover;
use super::scan::{Opened, UNREADABLE};
use super::segment::{self, HEADER_BYTES, TRAILER_BYTES};
use super::shared::Shared;
use crate::error::Error;
use quorate_base::env::OpenMode;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// After this many consecutive read failures, the data counts as damaged.
const FAILURES_MAX: u32 = 3;

/// The outcome of a call to [`Scrubber::step`] that found no damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scrubbed {
    /// This many bytes were read and are intact. The pass continues.
    Read(u64),
    /// The pass has ended; the next step begins another one.
    Finished,
}

/// A background check that rereads sealed segments step by step and verifies their checksums.
pub struct Scrubber {
    shared: Arc<Shared>,
    /// The nonces that identify the segments already verified in the current pass over the log.
    read: BTreeSet<u64>,
    /// The nonce of the segment being read, and the offset of its next frame.
    at: (u64, u64),
    failures: u32,
}

impl Scrubber {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            read: BTreeSet::new(),
            at: (0, 0),
            failures: 0,
        }
    }

    /// Returns whether a read has failed since the last call. If so, scrubbing should start early.
    pub fn take_suspicion(&self) -> bool {
        self.shared.suspicion.swap(false, Ordering::AcqRel)
    }

    /// Reads and verifies about `budget_bytes`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] for damage, which [`LogReader::damage`] reports from then on. Other
    /// errors mean that a read failed. The next step retries it, and repeated failures count as
    /// damage.
    pub fn step(&mut self, budget_bytes: u64) -> Result<Scrubbed, Error> {
        // Hold a pin, so that compaction does not delete the segment while it is being read.
        let _pin = LogReader::new(Arc::clone(&self.shared)).pin();
        let next = {
            let manifest = self.shared.manifest.lock();
            let mut sealed = manifest.sealed().iter();
            sealed
                .find(|listed| !self.read.contains(&listed.nonce))
                .copied()
        };
        let Some(listed) = next else {
            self.read.clear();
            return Ok(Scrubbed::Finished);
        };
        if self.at.0 != listed.nonce {
            self.at = (listed.nonce, HEADER_BYTES);
        }
        let mut scrubbed = self.read_on(&listed, budget_bytes);
        self.failures = if scrubbed.is_ok() {
            0
        } else {
            self.failures + 1
        };
        if self.failures >= FAILURES_MAX {
            scrubbed = Err(Error::Corrupt {
                path: segment::path(&self.shared.dir, listed.id),
                segment: listed.id,
                offset: self.at.1,
                what: UNREADABLE,
            });
        }
        if let Err(error @ Error::Corrupt { .. }) = &scrubbed {
            self.shared.note_damage(error);
        }
        scrubbed
    }

    fn read_on(&mut self, listed: &Listed, budget_bytes: u64) -> Result<Scrubbed, Error> {
        let (disk, from) = (self.shared.disk.as_ref(), self.at.1);
        let path = segment::path(&self.shared.dir, listed.id);
        let file = recover::open_listed(disk, &path, listed, OpenMode::ReadOnly)?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let records_end = listed.len.saturating_sub(TRAILER_BYTES);
        if from == HEADER_BYTES {
            // Read from the device, not from the page cache.
            file.drop_cache(0, 0).map_err(Error::read(&path))?;
            segment::sealed_trailer(&opened, listed.len)?;
        }
        let mut scanner = opened.scan(from, records_end);
        loop {
            let at = scanner.position();
            if at >= from + budget_bytes {
                self.at.1 = at;
                return Ok(Scrubbed::Read(at - from));
            }
            if scanner.frame()?.is_none() {
                self.read.insert(listed.nonce);
                self.at.1 = HEADER_BYTES;
                return Ok(Scrubbed::Read(at - from));
            }
        }
    }
}

//! Scrubbing: rereads the log to detect damage early.
//!
//! The goal is to find damage before the data is needed, while other members still have an intact
//! copy. A pass reads every synced byte once, in steps that the caller paces, and continues after
//! damage. Segments that are created during a pass are left for the next one.
//!
//! This module must not know how fast to run or how damage is repaired.

use super::manifest::{self, COPY, Listed, Manifest};
use super::read::LogReader;
use super::scan::{Opened, UNREADABLE};
use super::segment::{self, HEADER_BYTES, TRAILER_BYTES};
use super::shared::Shared;
use super::{recover, verify};
use crate::error::Error;
use quorate_base::env::OpenMode;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// After this many consecutive read failures, the data counts as damaged.
const FAILURES_MAX: u32 = 3;

/// The page cache is evicted in pieces of this size, which is that of its largest pages.
const EVICTED_BYTES: u64 = 2 << 20;

/// The outcome of a call to [`Scrubber::step`] that found no damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scrubbed {
    /// This many bytes were read and are intact. The pass continues.
    Read(u64),
    /// The pass has ended; the next step begins another one.
    Finished,
}

/// A background check that rereads the segments step by step and verifies their checksums.
pub struct Scrubber {
    shared: Arc<Shared>,
    /// The segments that the current pass has not verified yet, or `None` between passes.
    remaining: Option<BTreeSet<u32>>,
    /// The nonce of the segment being read, and the offset of its next frame.
    position: (u64, u64),
    /// The offset up to which that segment has been evicted from the page cache.
    evicted: u64,
    failures: u32,
}

impl Scrubber {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            remaining: None,
            position: (0, 0),
            evicted: 0,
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
            let all = || manifest.segments.iter().map(|it| it.id).collect();
            let remaining = self.remaining.get_or_insert_with(all);
            manifest
                .segments
                .iter()
                .find(|it| remaining.contains(&it.id))
                .copied()
        };
        let Some(listed) = next else {
            self.remaining = None;
            return self.scrub_manifest().map(|()| Scrubbed::Finished);
        };

        if self.position.0 != listed.nonce {
            self.position = (listed.nonce, HEADER_BYTES);
        }
        let mut scrubbed = self.scrub_segment(&listed, budget_bytes);

        self.failures = if scrubbed.is_ok() {
            0
        } else {
            self.failures + 1
        };
        if self.failures >= FAILURES_MAX {
            scrubbed = Err(Error::Corrupt {
                path: segment::path(&self.shared.dir, listed.id),
                segment: listed.id,
                offset: self.position.1,
                what: UNREADABLE,
            });
        }

        // Skip the rest of a damaged segment, so that the pass continues.
        if let Err(error @ Error::Corrupt { .. }) = &scrubbed {
            self.shared.note_unreadable(error);
            self.finish(&listed);
        }
        scrubbed
    }

    /// Verifies about `budget_bytes` of a segment from the current position, and advances it.
    fn scrub_segment(&mut self, listed: &Listed, budget_bytes: u64) -> Result<Scrubbed, Error> {
        let disk = self.shared.disk.as_ref();
        let from = self.position.1;
        let path = segment::path(&self.shared.dir, listed.id);
        let file = recover::open_listed(disk, &path, listed, OpenMode::ReadOnly)?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let end = match listed.len {
            0 => self.shared.synced_bytes(listed.id),
            len => len.saturating_sub(TRAILER_BYTES),
        };

        // Read from the device, but evict little at a time, because clients need the page cache.
        // The page that is being appended to stays.
        let evictable = if listed.len == 0 { end } else { u64::MAX };
        let target = |offset: u64| {
            let offset = offset.min(end) + TRAILER_BYTES;
            offset.next_multiple_of(EVICTED_BYTES).min(evictable)
        };
        if from == HEADER_BYTES {
            self.evicted = 0;
        }

        let mut needed = target(from.saturating_add(budget_bytes));
        let at = loop {
            if needed > self.evicted {
                file.drop_cache(self.evicted, needed - self.evicted)
                    .map_err(Error::read(&path))?;
                self.evicted = needed;
            }

            // The step is repeated if its last frame has reached beyond the evicted part.
            let at = verify::frames(&opened, from..end, budget_bytes)?;
            needed = target(at);
            if needed <= self.evicted {
                break at;
            }
        };

        if at == end && listed.len > 0 {
            verify::outline(&opened, listed)?;
        }

        self.position.1 = at;
        if at == end {
            self.finish(listed);
        }
        Ok(Scrubbed::Read(at - from))
    }

    fn finish(&mut self, listed: &Listed) {
        self.remaining.get_or_insert_default().remove(&listed.id);
        self.position.1 = HEADER_BYTES;
        self.failures = 0;
    }

    /// Writes the manifest again if one of its files is damaged.
    fn scrub_manifest(&self) -> Result<(), Error> {
        let Shared { disk, dir, .. } = &*self.shared;
        let mut manifest = self.shared.manifest.lock();

        let is_intact = |path: String| {
            (0..FAILURES_MAX).any(|_| matches!(Manifest::read_file(&**disk, &path), Ok(Some(_))))
        };
        if is_intact(manifest::path(dir))
            && (!manifest.is_replayable || is_intact(format!("{dir}/{COPY}")))
        {
            return Ok(());
        }

        self.shared.check()?;
        tracing::warn!(
            dir,
            "the manifest of the revision log is damaged; rewriting it"
        );
        match manifest.write(&**disk, dir) {
            // The next pass tries again.
            Err(error) if error.is_full_disk() => Ok(()),
            written => written.map_err(|error| self.shared.end(&error)),
        }
    }
}

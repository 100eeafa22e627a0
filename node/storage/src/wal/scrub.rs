//! Rereads the synced records of an open WAL, and gets rid of a segment that is damaged.
//!
//! A running member has its entries in memory or has applied them, so it fetches nothing. The WAL
//! moves on to a new segment, and releases the damaged one once the revision log covers it.

use super::read::Records;
use super::record::Position;
use super::segment::{self, Start};
use super::{Wal, segment_bytes_for};
use crate::error::Error;
use crate::revision_log::Scrubbed;
use quorate_base::env::locks::Mutex;
use quorate_base::env::{Disk, OpenMode};
use quorate_raft::{LogIndex, mark};
use std::io;
use std::sync::Arc;

/// After this many failed attempts, a segment counts as damaged.
const ATTEMPTS: usize = 3;

/// The part of the log that a start would read, and the latest damaged segment in it.
#[derive(Default)]
pub(super) struct Extent {
    oldest: u32,
    synced: Position,
    damage: Option<(u32, String)>,
}

/// Verifies a WAL step by step, on another thread than the WAL's.
#[derive(Clone)]
pub struct WalScrubber {
    disk: Arc<dyn Disk>,
    dir: String,
    log_id: [u8; 16],
    extent: Arc<Mutex<Extent>>,
    next: Position,
    /// The position that was synced when the current pass began.
    end: Option<Position>,
}

impl WalScrubber {
    /// Describes the damage that was found, until its segment is released.
    pub fn damage(&self) -> Option<String> {
        self.extent.lock().damage.clone().map(|(_, text)| text)
    }

    /// Verifies about `budget_bytes`. After damage, the pass continues with the next segment. Only
    /// [`WalScrubber::damage`] reports the damage: the result is still [`Scrubbed::Read`].
    pub fn step(&mut self, budget_bytes: u32) -> Scrubbed {
        let start_of = |segment| Position { segment, offset: 0 };
        let end = *self.end.get_or_insert_with(|| self.extent.lock().synced);
        let from = self.next.max(start_of(self.extent.lock().oldest));
        if from >= end {
            self.next = Position::default();
            self.end = None;
            return Scrubbed::Finished;
        }

        let path = format!("{}/{}", self.dir, segment::file_name(from.segment));
        let offset = from.offset.saturating_add(budget_bytes);
        let attempt = || self.verify(&path, from, end.min(Position { offset, ..from }));
        let verified = (1..ATTEMPTS).fold(attempt(), |result, _| result.or_else(|_| attempt()));

        self.next = verified.unwrap_or_else(|error| {
            let mut extent = self.extent.lock();
            // The file may have been recycled during the read.
            if from.segment >= extent.oldest {
                let text = format!("{path} is damaged after byte {}: {error}", from.offset);
                extent.damage = extent.damage.take().max(Some((from.segment, text)));
            }
            start_of(from.segment + 1)
        });
        Scrubbed::Read(self.next.offset.saturating_sub(from.offset).into())
    }

    fn verify(&self, path: &str, from: Position, to: Position) -> io::Result<Position> {
        let file = self.disk.open(path, OpenMode::ReadOnly)?;
        file.drop_cache(from.offset.into(), (to.offset - from.offset).into())?;
        let mut records = Records::new(&*file, self.log_id, from.segment)?;
        records.skip_to(from.offset);
        records.verify_to(to)
    }
}

impl Wal {
    /// Returns a scrubber for this log. It reads nothing while the log is under repair.
    pub fn scrubber(&self) -> WalScrubber {
        self.publish_extent();
        let (disk, dir) = self.files.location();
        WalScrubber {
            disk,
            dir,
            log_id: self.options.log_id,
            extent: Arc::clone(&self.extent),
            next: Position::default(),
            end: None,
        }
    }

    /// Tells the scrubber what it may read. Call this before a released file is recycled.
    pub(super) fn publish_extent(&self) {
        if self.repairing {
            return;
        }

        let first = self.segments.front().map_or(0, |segment| segment.id);
        let released = self
            .pending_release
            .filter(|(_, at)| *at <= self.context.synced);
        let oldest = released.map_or(first, |(oldest, _)| oldest);

        let mut extent = self.extent.lock();
        extent.oldest = oldest;
        extent.synced = self.context.synced;
        extent.damage.take_if(|(segment, _)| *segment < oldest);
    }

    /// Rewrites a damaged copy of the term and vote.
    pub fn scrub_vote(&mut self) -> Result<(), Error> {
        self.guarded(|wal| wal.slots.scrub())
    }

    /// Releases the damaged segments if they have no entry above `up_to`, with the requirements of
    /// [`Wal::release`]. Otherwise returns the index that `up_to` must reach. The release may be
    /// skipped even if this returns `None`, so call it again while the scrubber reports damage.
    pub fn release_damaged(&mut self, up_to: LogIndex) -> Result<Option<LogIndex>, Error> {
        let Some((damaged, _)) = self.extent.lock().damage.clone() else {
            return Ok(None);
        };

        // The log must start at a later segment instead. If none qualifies, start a new one.
        let mut segments = self.segments.iter();
        let successor = segments.position(|segment| segment.id > damaged && !segment.base_was_cut);
        let needed = successor.map_or(self.last().index, |at| self.segments[at].base);
        if successor.is_none() {
            self.guarded(|wal| {
                let bytes = segment_bytes_for(0, wal.next_header_bytes(&[]));
                wal.files.provide(&[wal.options.segment_bytes.max(bytes)])?;
                wal.roll(bytes, Start::Continues, wal.shape.meta())
            })?;
        }

        if needed > up_to {
            return Ok(Some(needed));
        }

        mark!("log: a damaged segment is released");
        // Their entries above the successor's base were truncated.
        let count = successor.unwrap_or(self.segments.len() - 1);
        for segment in self.segments.iter_mut().take(count) {
            segment.highest = segment.highest.min(needed);
        }

        // The release takes effect only once its record is synced.
        self.release(needed)?;
        self.sync().map(|_| None)
    }
}

//! The revision log: the append-only, segmented storage of the state machine.
//!
//! Every change to the store is a record. Records are appended in apply order and are addressed by
//! a [`Location`], which the key index keeps in memory. Each apply batch ends with a *mark* that
//! names the last Raft entry applied.
//!
//! ```text
//!   sealed segments            active segment            in-memory tail
//! [ records | index ] ... [ records M records M ] <- [ records M records M ] <- append
//!           ^                                   ^  flush
//!   compaction rewrites these          last durable mark (M)
//! ```
//!
//! An append only writes to memory, because the WAL already makes the entry durable. In the
//! background, the flusher syncs complete batches, never ahead of the local WAL (W10). Full
//! segments are sealed with an index, so startup does not read their values. Compaction rewrites
//! sealed segments without their obsolete versions. Recovery reads up to the last complete mark,
//! and the member replays the WAL from there.
//!
//! | File | Purpose |
//! |---|---|
//! | `record`, `frame` | Records as values, and as bytes with checksums |
//! | `segment`, `seal`, `scan` | A segment's header, footer and trailer; sequential reads |
//! | `manifest`, `watermark` | The list of segments; the position known to be durable |
//! | `tail`, `flush` | Frames in memory, and writing them to disk |
//! | `copy` | Keeping copied values out of memory |
//! | `recover`, `batches` | Recovery to the last complete mark |
//! | `read` | Reading records under a pin |
//! | `choose`, `rewrite`, `compact` | Rewriting segments without obsolete records |
//! | `defragment` | Rewriting them sooner, on request |
//! | `verify`, `scrub` | Checking every synced byte, at once or in the background |
//! | `damage`, `survey`, `lookup` | Repairing a sealed segment with values from a peer |
//! | `replay` | Rebuilding the active segment from the WAL |
//! | `snapshot`, `receive` | Sending and receiving the log in chunks |
//! | `feed`, `hold` | Reading records in order for a backup, and keeping them until it has them |
//!
//! This module assumes that only one process uses the directory (the data directory is locked), and
//! that synced data is durable. It must not know about terms, votes, sockets, time, or the meaning
//! of keys and metadata.
//!
//! Caveat: if one disk fault destroys both the end of the last synced batch and the watermark,
//! which is in another file, recovery sees a torn write. It truncates the batch unless the WAL
//! is known to start after it.

mod batches;
mod choose;
mod compact;
mod copy;
mod damage;
mod defragment;
mod feed;
mod flush;
mod frame;
mod hold;
mod lookup;
mod manifest;
mod read;
mod receive;
mod recent;
mod record;
mod recover;
mod replay;
mod rewrite;
mod scan;
mod scrub;
mod seal;
mod segment;
mod shared;
mod snapshot;
mod survey;
mod tail;
mod verify;
mod warm;
mod watermark;

#[cfg(test)]
mod tests;

pub use compact::{Compacted, Compactor, KeyIndex, Moved};
pub use copy::Source;
pub use damage::{Needs, WantedValue};
pub use defragment::{Defragmentation, Pending};
pub use feed::{Fed, Packed, Place, pack_record, unpack_records};
pub use frame::{META_BYTES_MAX, put_disk_bytes};
pub use hold::Hold;
pub use lookup::find_values;
pub use read::{LogReader, Pin};
pub(crate) use receive::MANIFEST_BYTES_MAX;
pub use receive::{SnapshotReceiver, Verified};
pub use record::{AppliedMark, Location, MetaKind, Record, Recovered, Revision, Stored};
pub use recover::Examined;
pub use replay::Replayable;
pub use scrub::{Scrubbed, Scrubber};
pub use snapshot::{Snapshot, SnapshotId, Snapshotter};
pub use survey::Origin;
pub use verify::verify;
pub use warm::Warmer;
pub use watermark::forget_watermark;

pub use crate::error::Error;

use batches::Batch;
use frame::Mark;
use quorate_base::env::threads::Thread;
use quorate_base::env::{Disk, OpenMode};
use quorate_raft::{EntryId, LogIndex};
use segment::Segment;
use shared::{MarkPoint, Shared, note_row};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The segment size, memory limit and flush settings of a [`RevisionLog`].
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// A segment is sealed when a batch ends past this many bytes, or earlier on a small volume.
    pub segment_bytes: u64,
    /// The size of the in-memory tail above which [`RevisionLog::is_over_limit`] returns `true`.
    pub tail_bytes_max: u64,
    /// The flusher waits until this many bytes can be written, or `flush_delay_ms` has passed.
    pub flush_bytes: u64,
    /// The longest time for which the flusher delays writable data, in milliseconds.
    pub flush_delay_ms: u64,
    /// A value mixed into every segment's nonce. It must be unique per member and incarnation.
    pub identity: u64,
    /// Whether a thread flushes; without one, the owner calls [`RevisionLog::flush_step`].
    pub background: bool,
    /// An entry that the log is known to have synced. Recovery never truncates the log before it.
    pub synced_min: LogIndex,
    /// Whether the owner repairs damage ([`LogReader::survey_damage`]), and ends a batch whenever
    /// [`RevisionLog::awaits_seal`]. If so, damage that can be repaired does not stop the log.
    pub repairs: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            tail_bytes_max: 64 << 20,
            flush_bytes: 1 << 20,
            flush_delay_ms: 100,
            identity: 0,
            background: true,
            synced_min: LogIndex(0),
            repairs: false,
        }
    }
}

/// The snapshot from which this log was installed. It is stored with the data (D3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    /// The last applied state that the snapshot contains.
    pub mark: AppliedMark,
    /// The opaque bytes that the sender attached (the encoded snapshot metadata).
    pub meta: Vec<u8>,
}

/// The state that [`RevisionLog::open`] recovered, in addition to the records it reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// The applied state of the last complete batch. The WAL is replayed from there.
    pub mark: AppliedMark,
    /// The snapshot most recently installed into this log, or `None` if there was none.
    pub installed: Option<Installed>,
}

/// The size of the log in bytes, for `db_size` and `db_size_in_use`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// All bytes, on disk and in the tail.
    pub total: u64,
    /// The total size minus the bytes of obsolete records.
    pub in_use: u64,
    /// The number of obsolete bytes that compaction may be unable to reclaim: those in the active
    /// segment, the segment being rewritten, and the segment that a backup still needs.
    pub dead_always: u64,
}

/// The outcome of one call to [`RevisionLog::flush_step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flushed {
    /// No batch is ready: all are durable, or the remaining ones must wait for the WAL.
    Idle,
    /// At least one batch was written and synced. More may be pending.
    Worked,
    /// A write or a seal is due, but the disk is full. Unwritten data stays in memory.
    NoRoom,
}

/// The revision log, owned by the apply thread. Dropping it stops the flusher, which first writes
/// the batches that the WAL already covers.
pub struct RevisionLog {
    shared: Arc<Shared>,
    active: Arc<Segment>,
    end: u64,
    /// The frame being encoded. It is a field so that its allocation is reused.
    frame: Vec<u8>,
    batch: Batch,
    mark: AppliedMark,
    /// The last entry before the active segment.
    rolled: LogIndex,
    compacted: u64,
    /// The highest store revision of any record in the log.
    revision: u64,
    flusher: Option<Thread>,
}

impl RevisionLog {
    /// Opens or creates the log in `dir`, and reports every record to `visit`, oldest first. Reads
    /// only the footers of sealed segments, and all of the last segment.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if durable data is damaged or missing. The log is then unchanged, and the
    /// records passed to `visit` must be discarded. [`Error::Version`] for a newer format.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        options: Options,
        visit: &mut dyn FnMut(Recovered<'_>),
    ) -> Result<(Self, Opened), Error> {
        Self::examine(disk, dir, options, OpenMode::Existing, visit)?.open()
    }

    /// Reads the log like [`RevisionLog::open`], but changes nothing. With [`OpenMode::ReadOnly`],
    /// it does not even sync cached data.
    ///
    /// # Errors
    /// The same as [`RevisionLog::open`].
    pub fn examine(
        disk: Arc<dyn Disk>,
        dir: &str,
        options: Options,
        mode: OpenMode,
        visit: &mut dyn FnMut(Recovered<'_>),
    ) -> Result<Examined, Error> {
        recover::examine(disk, dir, options, mode, visit)
    }

    /// Appends one record in memory, without I/O. It is immediately readable at its location.
    ///
    /// # Panics
    /// If the record is longer than 256 MiB. The request size limit is far lower.
    pub fn append(&mut self, record: &Record<'_>) -> Location {
        let location = self.encode(record);
        self.push();
        location
    }

    /// Encodes the next record into `frame`, and adds it to the batch. The caller buffers it.
    fn encode(&mut self, record: &Record<'_>) -> Location {
        let crc = frame::encode_record(&mut self.frame, self.active.nonce, self.end, record);
        self.batch.add(crc);
        let len = u32::try_from(self.frame.len()).expect("BODY_BYTES_MAX bounds a frame");
        let location = Location::new(self.active.id, self.end, len);

        self.revision = self.revision.max(record.revision());
        match *record {
            Record::Meta { kind, key, bytes } => {
                let mut rows = self.shared.rows.lock();
                let superseded = note_row(&mut rows, kind, key, location, bytes.is_empty());
                drop(rows);
                // Count a row's tombstone as obsolete too: it is dropped with the row's records.
                let obsolete = superseded
                    .into_iter()
                    .chain(bytes.is_empty().then_some(location));
                obsolete.for_each(|dead| self.shared.note_dead(dead));
            }
            Record::Compaction { revision, .. } => {
                self.compacted = self.compacted.max(revision);
                self.shared.progress.lock().appended_compaction = self.compacted;
            }
            Record::Put { .. } | Record::Delete { .. } | Record::DeleteRange { .. } => {}
        }

        location
    }

    /// Ends an apply batch, even an empty one. Recovery discards any batch that was not ended.
    /// Without any I/O, this queues the batch for the flusher, and may start a new segment.
    ///
    /// # Panics
    /// If `mark` has a lower index than the previous one. The state machine never moves backward.
    pub fn mark(&mut self, mark: AppliedMark) {
        let last = self.mark.applied.index;
        assert!(
            mark.applied.index >= last,
            "mark {} after {last}",
            mark.applied.index
        );

        let Batch {
            records,
            crc: batch_crc,
        } = std::mem::take(&mut self.batch);
        // Recovery uses the synced offset to tell damage from a torn write (W2).
        let synced = self.active.synced.load(Ordering::Acquire);
        let on_disk = Mark {
            state: mark,
            synced,
            records,
            batch_crc,
        };
        frame::encode_mark(&mut self.frame, self.active.nonce, self.end, &on_disk);
        self.push();
        self.mark = mark;

        // Capture the batch's position first, because a roll changes `active` and `end`.
        let segment = self.active.id;
        let end = self.end;
        let compacted = self.compacted;
        let is_full = end >= self.shared.options.segment_bytes || self.awaits_seal();
        let next = (is_full || self.shared.seals_early(&self.active, end)).then(|| self.roll(mark));
        if next.is_some() {
            self.shared.wants_seal.store(false, Ordering::Relaxed);
        }

        self.announce(MarkPoint {
            segment,
            end,
            state: mark,
            compacted,
            revision: self.revision,
            next,
        });
    }

    /// Reads the record at `location` under a temporary pin. Fails as [`Pin::read`] does.
    pub fn read(&self, location: Location) -> Result<Stored, Error> {
        self.reader().pin().read(location)
    }

    /// Returns a handle that reads records from any thread.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }

    /// Returns a compactor, which rewrites segments. Use one per log, on a background thread.
    pub fn compactor(&self) -> Compactor {
        Compactor::new(Arc::clone(&self.shared))
    }

    /// Keeps the compactor from rewriting the records that a backup still needs.
    pub fn hold(&self, hold: &Arc<Hold>) {
        self.shared.hold.get_or_init(|| Arc::clone(hold));
    }

    /// Returns a scrubber, which rereads the log on a background thread to detect damage.
    pub fn scrubber(&self) -> Scrubber {
        Scrubber::new(Arc::clone(&self.shared))
    }

    /// Returns a handle that takes snapshots from any thread.
    pub fn snapshotter(&self) -> Snapshotter {
        Snapshotter::new(Arc::clone(&self.shared))
    }

    /// Returns the last entry whose effects are durable here. The WAL may be released up to it.
    pub fn synced(&self) -> EntryId {
        self.shared.progress.lock().synced.applied
    }

    /// Returns the number of bytes that are not durable yet.
    pub fn tail_bytes(&self) -> u64 {
        self.shared.view.read().tail.bytes()
    }

    /// Returns the memory that the records which are not durable yet occupy, in bytes.
    pub fn tail_memory_bytes(&self) -> u64 {
        self.shared.view.read().tail.memory_bytes()
    }

    /// Returns whether applying should pause until the flusher has caught up.
    pub fn is_over_limit(&self) -> bool {
        self.tail_bytes() > self.shared.options.tail_bytes_max
    }

    /// Like [`RevisionLog::is_over_limit`], but leaves out copied values, which are not in memory.
    pub fn is_over_memory_limit(&self) -> bool {
        self.is_over_limit() && self.tail_memory_bytes() > self.shared.options.tail_bytes_max
    }

    /// Writes and syncs batches that the WAL already covers, on the caller's thread.
    ///
    /// # Errors
    /// Every error is fatal: the process must stop (W6).
    pub fn flush_step(&self) -> Result<Flushed, Error> {
        flush::step(&self.shared)
    }

    /// Makes every batch durable, on the caller's thread. Use it for a log that has no WAL.
    pub fn flush_all(&self) -> Result<(), Error> {
        self.allow_durable(self.mark.applied.index);
        loop {
            match self.flush_step()? {
                Flushed::Worked => {}
                Flushed::Idle => return Ok(()),
                Flushed::NoRoom => {
                    let path = self.shared.disk.display(&self.shared.dir);
                    return Err(Error::NoSpace {
                        path,
                        // A seal needs space even if every batch is written.
                        bytes: self.tail_bytes().max(segment::TRAILER_BYTES),
                    });
                }
            }
        }
    }

    /// Returns the message of the fatal error that stopped the log, on any thread. After such an
    /// error nothing becomes durable, and the process must stop.
    pub fn failure(&self) -> Option<&str> {
        self.shared.failure.get().map(String::as_str)
    }

    /// Returns whether the last write found the disk full, whatever free space the disk reports.
    pub fn lacks_room(&self) -> bool {
        self.shared.lacks_room.load(Ordering::Relaxed)
    }

    /// Returns the log's total and in-use sizes, in bytes.
    pub fn sizes(&self) -> Sizes {
        self.shared.sizes()
    }

    /// Stops the flusher, after it has written the batches that the WAL already covers.
    pub fn stop(&mut self) {
        self.shared.progress.lock().stop = true;
        self.shared.wake.notify_one();
        if let Some(flusher) = self.flusher.take() {
            flusher.join();
        }
    }

    fn push(&mut self) {
        self.end += self.frame.len() as u64;
        self.shared.view.write().tail.push(&mut self.frame);
    }

    /// Starts a new segment in memory and returns its number. The flusher creates the file later.
    fn roll(&mut self, last_mark: AppliedMark) -> u32 {
        self.rolled = last_mark.applied.index;
        self.active.last_mark.get_or_init(|| last_mark);

        let shared = &self.shared;
        let id = shared.allocate_segment();
        let nonce = segment::nonce(shared.options.identity, id);
        self.active = Arc::new(Segment::new(&shared.dir, id, nonce, segment::HEADER_BYTES));
        self.end = segment::HEADER_BYTES;

        let mut view = shared.view.write();
        view.tail.roll(id, self.end);
        view.segments.insert(id, Arc::clone(&self.active));
        id
    }

    /// Queues a finished batch for the flusher thread. Wakes that thread if it is idle and may
    /// write the batch, or if enough data is buffered.
    fn announce(&self, point: MarkPoint) {
        let is_urgent =
            self.tail_bytes() >= self.shared.options.flush_bytes || point.next.is_some();

        let mut progress = self.shared.progress.lock();
        progress.marks.push_back(point);
        let is_due = point.state.applied.index <= progress.allowed;
        let wake = (progress.idle && is_due) || (is_urgent && !progress.hurry);
        progress.hurry |= is_urgent;
        drop(progress);

        if wake {
            self.shared.wake.notify_one();
        }
    }
}

impl Drop for RevisionLog {
    fn drop(&mut self) {
        self.stop();
    }
}

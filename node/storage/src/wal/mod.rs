//! The write-ahead log (WAL): the durable Raft log, term and vote.
//!
//! The log is a sequence of preallocated segment files. Records are only appended: even truncating
//! a conflicting suffix of the Raft log is a record. `docs/internals/on-disk-format.md` has the
//! byte layout.
//!
//! ```text
//! 00000001.wal  | header | entry | entry | ... | seal |
//! 00000002.wal  | header | entry | cut | entry | mark | unused space ...
//! vote, vote.copy            term and vote
//! watermark, watermark.copy  a position known to have been synced
//! ```
//!
//! [`Wal::append`] encodes a batch into one buffer and writes it once. [`Wal::sync`] makes all
//! appended batches durable. They are separate operations so that one sync can cover many batches.
//!
//! Each record includes the checksum of the previous record and a *watermark*, the position that
//! had been synced when it was written. At startup, the highest watermark shows whether an invalid
//! record is a torn write, which is safe to truncate, or damage to acknowledged data (see
//! [`crate::recovery`]). The log follows rules W1-W10 in `docs/internals/safety.md`, and each
//! file cites the rules that it implements.
//!
//! This module assumes one owner on one thread, and that the incarnation increases at every start.
//! It must not know about the network, what commands mean, or which entries are committed (it only
//! stores a hint).
//!
//! Caveat: after any error for which [`Error::is_fatal`] is true, the log rejects all writes (W6).

mod files;
mod fold;
mod open;
mod read;
pub(crate) mod record;
pub(crate) mod remains;
#[cfg(test)]
mod repair_tests;
pub(crate) mod scan;
mod scrub;
mod search;
pub(crate) mod segment;
mod shape;
pub(crate) mod survey;
#[cfg(test)]
mod tests;
mod write;

pub use fold::DamagedRange;
pub use open::{Examined, Recovered};
pub use record::{PAYLOAD_BYTES_MAX, Position};
pub use remains::Remains;
pub use scrub::WalScrubber;
pub use search::payloads;

pub(crate) use open::{Found, load};

use super::error::Error;
use super::twin::{Claim, Small, Twin};
use files::Files;
use fold::SegmentState;
use quorate_base::codec::{
    LEAVE_CONTEXT_BYTES_MAX, MEMBERSHIP_IDS_MAX, membership_bytes_max, membership_ids,
};
use quorate_base::env::locks::Mutex;
use quorate_base::env::{Disk, File};
use quorate_raft::{
    Entry, EntryId, HardState, LogIndex, Membership, Payload, Persist, SnapshotMeta, mark,
};
use record::{Kind, RecordContext, Seed, record_bytes};
use segment::{BLOCK_BYTES, Start};
use shape::LogShape;
use std::collections::VecDeque;
use std::sync::Arc;

const VOTE_FILE: &str = "vote";
const WATERMARK_FILE: &str = "watermark";
/// The default length of a WAL segment file: 16 MiB.
pub const SEGMENT_BYTES: u32 = 16 << 20;
/// Smallest length of a segment file: a header and one block.
pub const SEGMENT_BYTES_MIN: u32 = 8192;
/// A busy WAL records the commit index once per this many entries, and updates the watermark file
/// once per `WATERMARK_EVERY_SYNCS` syncs. [`Wal::note_idle`] does both for any newly synced data.
const COMMIT_HINT_EVERY_ENTRIES: u64 = 1024;
const WATERMARK_EVERY_SYNCS: u32 = 64;
/// The space that every segment reserves for its seal record.
const SEAL_BYTES: u32 = record_bytes(0) as u32;

/// The identity and segment size with which a [`Wal`] is opened.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// The data directory's ID. Records written with another ID never validate.
    pub log_id: [u8; 16],
    /// The member's start counter. It must be higher than that of every earlier start (W7).
    pub incarnation: u64,
    /// Whether the directory belongs to a member. If so, the log must exist and is not created.
    pub was_member: bool,
    /// The length of a segment file, at least `SEGMENT_BYTES_MIN`. A record that does not fit gets
    /// a longer file. Files are shorter on a small volume.
    pub segment_bytes: u32,
}

impl WalOptions {
    /// Returns options with the default segment size, for a directory that was never a member.
    pub const fn new(log_id: [u8; 16], incarnation: u64) -> Self {
        Self {
            log_id,
            incarnation,
            was_member: false,
            segment_bytes: SEGMENT_BYTES,
        }
    }
}

impl Small for HardState {
    const MAGIC: [u8; 7] = *b"QRT-VOT";
}

impl Small for Position {
    const MAGIC: [u8; 7] = *b"QRT-MRK";
}

/// An open write-ahead log, which stores a member's Raft entries, term and vote.
pub struct Wal {
    options: WalOptions,
    files: Files,
    /// The term and vote. They share one record, because a vote is valid only in its term.
    slots: Twin<HardState>,
    /// The files outside the segments that store the position known to be synced (the watermark).
    watermark: Claim<Position>,
    file: Box<dyn File>,
    path: String,
    capacity: u32,
    context: RecordContext,
    /// Checksum of the last record encoded.
    chain: u32,
    /// The position of the next record. The bytes in `buf` precede it and are not written yet.
    end: Position,
    buf: Vec<u8>,
    written_bytes: u64,
    /// The end of the last record, not counting padding and `Mark` (sync position) records.
    data_end: Position,
    /// The synced position that [`Wal::note_idle`] need not record again.
    marked: Position,
    syncs_since_watermark: u32,
    segments: VecDeque<SegmentState>,
    /// A pending release: segments below this number are recycled once the log is synced up to this
    /// position, which is the end of the `Release` record.
    pending_release: Option<(u32, Position)>,
    /// Released segments are kept if they hold an entry above this index.
    kept_above: LogIndex,
    /// Where recent calls of [`Wal::read`] have found entries, oldest first.
    bookmarks: VecDeque<(LogIndex, Position)>,
    shape: LogShape,
    /// An entry known to be committed, which the next `Mark` record will store.
    commit: EntryId,
    commit_written: EntryId,
    repairing: bool,
    extent: Arc<Mutex<scrub::Extent>>,
    stopped: Option<String>,
}

impl Wal {
    /// Opens the log in `dir`, or creates it if it never existed. Validates the log, truncates a
    /// torn end, and returns the recovered state, all of which is durable.
    ///
    /// # Errors
    /// [`Error::LostPromise`] or [`Error::Foreign`] if the log is rejected, before any change.
    /// [`Error::NoSpace`] if there is no space for the first segment. Device errors are fatal.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        options: WalOptions,
    ) -> Result<(Self, Recovered), Error> {
        Self::examine(disk, dir, options)?.recover()
    }

    /// Reads and validates the log in `dir` without changing it, so that the caller can act on the
    /// verdict first. [`Examined::recover`] then opens it. Syncs any data that an earlier process
    /// left in the page cache.
    ///
    /// # Errors
    /// The same as [`Wal::open`], except for [`Error::NoSpace`].
    pub fn examine(disk: Arc<dyn Disk>, dir: &str, options: WalOptions) -> Result<Examined, Error> {
        open::examine(disk, dir, options)
    }

    /// Appends a batch. First saves the batch's latest hard state, syncing both copies. Then writes
    /// truncations and entries in one write. They are not durable until [`Wal::sync`]. Returns the
    /// position after the batch.
    ///
    /// # Errors
    /// [`Error::NoSpace`] and [`Error::TooLarge`]: nothing was written, the same batch may be tried
    /// again. Anything else is fatal.
    ///
    /// # Panics
    /// If the entries do not continue the log, because writing them would corrupt it.
    pub fn append(&mut self, batch: &[Persist]) -> Result<Position, Error> {
        self.guarded(|wal| {
            // Reserve first, so that a full disk rejects the batch before any write (W9).
            wal.reserve(batch)?;

            // The term precedes the entries, because a start rejects a log that holds entries of a
            // later term than the vote file.
            let hard_state = batch.iter().rev().find_map(|persist| persist.hard_state);
            if let Some(hard_state) = hard_state {
                wal.save_hard_state(hard_state)?;
            }

            for persist in batch {
                wal.put_entries(&persist.entries)?;
            }
            if wal.commit.index.0 >= wal.commit_written.index.0 + COMMIT_HINT_EVERY_ENTRIES {
                wal.put_mark()?;
            }
            wal.write()?;
            Ok(wal.end)
        })
    }

    /// Makes all appended records durable with one `fdatasync`, and returns the synced position.
    ///
    /// # Errors
    /// Always fatal (W6): a failed sync is never retried.
    pub fn sync(&mut self) -> Result<Position, Error> {
        self.guarded(|wal| {
            wal.sync_file()?;

            wal.syncs_since_watermark += 1;
            if wal.syncs_since_watermark >= WATERMARK_EVERY_SYNCS {
                wal.write_watermark()?;
            }

            // The scrubber must learn of a release before the released files are recycled.
            wal.publish_extent();
            wal.drop_released()?;
            Ok(wal.context.synced)
        })
    }

    /// Stores the synced position in a `Mark` record and in the watermark file (W2). Call it after
    /// a sync when no more writes are queued. The record goes into a different disk block than the
    /// data it covers, and becomes durable with the next sync.
    pub fn note_idle(&mut self) -> Result<(), Error> {
        self.guarded(|wal| {
            let synced = wal.context.synced;
            // A `Release` record may still be waiting for a sync.
            if wal.marked >= wal.data_end.min(synced) {
                return Ok(());
            }

            wal.write_watermark()?;

            wal.pad_to_block()?;
            match wal.reserve(&[]) {
                // The segment and the disk are full. The next segment's header has the same facts.
                Err(Error::NoSpace { .. }) => {}
                reserved => reserved.and_then(|()| wal.put_mark())?,
            }
            wal.write()?;
            wal.marked = synced;
            Ok(())
        })
    }

    /// Records an entry known to be committed, to speed up the next start. It is written lazily,
    /// with later records.
    ///
    /// # Panics
    /// If the log does not hold that entry. The next start would apply the wrong one at its index.
    pub fn note_commit(&mut self, commit: EntryId) {
        assert!(
            self.shape.contains(commit),
            "entry {commit} is reported as committed, but it is not in the log, which ends at {}",
            self.shape.last()
        );
        self.commit = commit;
    }

    /// Restarts the log after an installed snapshot, whose data must be durable. Leaves the log
    /// unchanged if it holds the snapshot's last entry. Durable on return.
    ///
    /// # Errors
    /// [`Error::NoSpace`]: nothing has changed. [`Error::TooLarge`] for a membership beyond
    /// `MEMBERSHIP_IDS_MAX`. Anything else is fatal.
    pub fn save_base(&mut self, meta: &SnapshotMeta) -> Result<(), Error> {
        check_membership(&meta.membership)?;
        self.guarded(|wal| {
            if wal.shape.contains(meta.last) {
                mark!("log: holds the snapshot's last entry");
                return wal.sync_file();
            }

            // Allocate first, because running out of space during the roll is fatal.
            let header_bytes = segment::header_bytes(membership_bytes_max(&meta.membership));
            let bytes = segment_bytes_for(0, header_bytes);
            wal.files.provide(&[wal.options.segment_bytes.max(bytes)])?;
            wal.roll(bytes, Start::Reset, meta.clone())?;

            // The snapshot replaces all older entries, so they no longer keep any segment.
            wal.shape = LogShape::new(meta.clone());
            let older = wal.segments.iter_mut().rev().skip(1);
            older.for_each(SegmentState::supersede);
            wal.files.forget(LogIndex(u64::MAX))
        })
    }

    /// Releases the segments that hold no entry above `up_to`. Entries up to that index must be
    /// applied and synced by the state machine, or contained in an installed snapshot. The files
    /// are recycled after the next sync. Releases nothing while the log is under repair.
    pub fn release(&mut self, up_to: LogIndex) -> Result<(), Error> {
        self.guarded(|wal| {
            let Some(oldest) = wal.releasable(up_to) else {
                return Ok(());
            };
            if wal.room() < record_bytes(0) as u32 {
                // The segment is full, so a later call writes the `Release` record to the next one.
                return Ok(());
            }

            mark!("log: segments are released");
            wal.put(Kind::Release, index_only(u64::from(oldest)), |_| {})?;
            wal.write()?;
            wal.data_end = wal.end;
            wal.pending_release = Some((oldest, wal.end));
            Ok(())
        })
    }

    /// Returns the size of the segments that a release up to `up_to` frees.
    pub fn releasable_bytes(&self, up_to: LogIndex) -> u64 {
        let closed = self.segments.iter().rev().skip(1).rev();
        let count = closed
            .take_while(|segment| segment.highest <= up_to)
            .count();
        count as u64 * u64::from(self.options.segment_bytes)
    }

    /// Keeps the entries above `index` available to [`Wal::read`], also after their release, until
    /// the log is closed. Recycles the released segments that were kept for lower entries.
    pub fn keep_above(&mut self, index: LogIndex) -> Result<(), Error> {
        self.kept_above = index;
        self.guarded(|wal| wal.files.forget(index))
    }

    /// Records that entries after the last one may have been lost, and begins a repair. Durable on
    /// return. The current segment stays unsealed, so every version reads its end as damaged.
    ///
    /// # Errors
    /// [`Error::NoSpace`]: nothing has changed. Anything else is fatal.
    pub fn lose_end(&mut self) -> Result<(), Error> {
        self.guarded(|wal| {
            let bytes = segment_bytes_for(0, wal.next_header_bytes(&[]));
            wal.files.provide(&[wal.options.segment_bytes.max(bytes)])?;
            wal.sync_file()?;

            wal.repairing = true;
            let mut header = wal.next_header(Start::Resume, wal.shape.meta());
            // This claims that the whole old segment was synced, so its end is not a torn one.
            header.synced = Position {
                segment: header.id,
                offset: 0,
            };
            let begun = wal.files.begin(&wal.options, bytes, header)?;
            wal.enter(begun);

            wal.watermark.write_durably(&wal.context.synced)
        })
    }

    /// Ends a repair, which must be complete ([`quorate_raft::Repair`]). Durable on return.
    pub fn repaired(&mut self) -> Result<(), Error> {
        self.guarded(|wal| {
            if !wal.repairing {
                return Ok(());
            }

            wal.reserve(&[])?;
            wal.put(Kind::Repaired, index_only(0), |_| {})?;
            wal.write()?;
            wal.data_end = wal.end;

            wal.sync_file()?;
            wal.repairing = false;
            Ok(())
        })
    }

    /// Preallocates the next segment if there is no spare file. This fills the entire file with
    /// zeros, so call it only when the log is idle.
    pub fn prepare(&mut self) -> Result<(), Error> {
        self.guarded(|wal| wal.files.provide(&[wal.options.segment_bytes]))
    }

    /// Does a step of [`Wal::prepare`] that is too short to delay an append much. Returns `true` if
    /// there was nothing left to do.
    pub fn prepare_piece(&mut self) -> Result<bool, Error> {
        self.guarded(|wal| wal.files.prepare_piece())
    }

    /// Returns the position up to which the log is durable.
    pub const fn synced(&self) -> Position {
        self.context.synced
    }

    /// Returns the position of the next record. Earlier records may not be durable yet.
    pub const fn end(&self) -> Position {
        self.end
    }

    /// Returns the Raft term and vote that were saved last.
    pub const fn hard_state(&self) -> HardState {
        self.slots.current().content
    }

    /// Returns the index before the first entry.
    pub const fn base(&self) -> LogIndex {
        self.shape.base().last.index
    }

    /// Returns the last entry appended, or the base if the log is empty.
    pub fn last(&self) -> EntryId {
        self.shape.last()
    }

    /// Returns whether entries may have been lost to damage. If so, the member must not
    /// acknowledge entries before [`Wal::repaired`].
    pub const fn is_repairing(&self) -> bool {
        self.repairing
    }

    /// Returns the number of segments in the log, excluding spare files kept for reuse.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns the number of record bytes written to segments since the log was opened.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    fn save_hard_state(&mut self, hard_state: HardState) -> Result<(), Error> {
        let old = self.hard_state();
        assert!(
            hard_state.term >= old.term,
            "term must not go back from {} to {}",
            old.term,
            hard_state.term
        );
        self.slots.write(hard_state)
    }

    /// Runs one operation. A fatal error stops the log permanently.
    fn guarded<T>(
        &mut self,
        operation: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if let Some(first) = &self.stopped {
            let first = first.clone();
            return Err(Error::Stopped { first });
        }

        let result = operation(self);
        if let Err(error) = &result
            && error.is_fatal()
        {
            mark!("log: stops after an error");
            self.stopped = Some(error.to_string());
        }
        result
    }
}

fn seed_for(options: &WalOptions, segment: u32) -> Seed {
    Seed::new(&options.log_id, segment, options.incarnation)
}

/// Returns the `EntryId` for a WAL record that is not a Raft entry: `index` with term 0.
const fn index_only(index: u64) -> EntryId {
    EntryId {
        term: quorate_raft::Term(0),
        index: LogIndex(index),
    }
}

/// Returns the file length needed for a record of `bytes`, a segment header and a seal.
const fn segment_bytes_for(bytes: u32, header_bytes: usize) -> u32 {
    let bytes = header_bytes as u32 + bytes + SEAL_BYTES;
    // Leave space for one more record without a payload, such as a preceding truncation.
    (bytes + record_bytes(0) as u32).next_multiple_of(BLOCK_BYTES as u32)
}

fn checked_payload_bytes(entry: &Entry) -> Result<usize, Error> {
    if let Payload::Membership { membership, .. } = &entry.payload {
        check_membership(membership)?;
    }

    let (_, bytes) = record::entry_shape(entry);
    if bytes > PAYLOAD_BYTES_MAX {
        return Err(Error::TooLarge {
            what: "an entry",
            bytes,
            bytes_max: PAYLOAD_BYTES_MAX,
        });
    }
    Ok(bytes)
}

fn check_membership(membership: &Membership) -> Result<(), Error> {
    let ids = membership_ids(membership);
    if ids > MEMBERSHIP_IDS_MAX {
        let bytes = 8 * ids;
        let bytes_max = 8 * MEMBERSHIP_IDS_MAX;
        return Err(Error::TooLarge {
            what: "a membership",
            bytes,
            bytes_max,
        });
    }

    let bytes = membership.leave_context.len();
    let bytes_max = LEAVE_CONTEXT_BYTES_MAX;
    if bytes > bytes_max {
        return Err(Error::TooLarge {
            what: "a membership context",
            bytes,
            bytes_max,
        });
    }
    Ok(())
}

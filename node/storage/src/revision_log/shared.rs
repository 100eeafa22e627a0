//! The state shared by the appender, readers, flusher and compactor, and its locks.
//!
//! | Lock | Protects | Held for |
//! |---|---|---|
//! | `view` | In-memory tail, known segments, pins | Copying at most one chunk; never I/O |
//! | `progress` | Marks to flush, limits, synced position | A few instructions |
//! | `flush` | The file being written | Writing and syncing the tail |
//! | `manifest` | The list of segments on disk | Writing the list, which takes a few syncs |
//!
//! The lock order is `flush`, `manifest`, `view`, `progress`. The appender acquires only the last
//! two.

use super::damage::Damage;
use super::flush::Flush;
use super::hold::Hold;
use super::manifest::Manifest;
use super::read::Handles;
use super::recent::Recent;
use super::record::{AppliedMark, Location, MetaKind};
use super::segment::Segment;
use super::tail::Tail;
use super::{Options, Sizes};
use crate::error::Error;
use quorate_base::env::Disk;
use quorate_base::env::locks::{Condvar, Mutex, RwLock};
use quorate_raft::LogIndex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

pub(super) struct Shared {
    pub disk: Arc<dyn Disk>,
    pub dir: String,
    pub options: Options,
    pub view: RwLock<View>,
    pub progress: Mutex<Progress>,
    pub wake: Condvar,
    pub flush: Mutex<Flush>,
    pub manifest: Mutex<Manifest>,
    /// The next segment number. Numbers are never reused within a directory.
    pub next_segment: AtomicU32,
    pub handles: Handles,
    pub recent: Recent,
    pub failure: OnceLock<String>,
    pub damage: Damage,
    /// Set when a read fails without evidence of damage, so that the scrubber checks early.
    pub suspicion: AtomicBool,
    /// Set from a write that has found the disk full until the flusher's next write.
    pub lacks_room: AtomicBool,
    pub rows: Mutex<Rows>,
    /// The number of callers that wait for space to be reclaimed.
    pub defragmenting: AtomicU32,
    /// Whether a defragmentation wants the active segment sealed, even with little dead data.
    pub wants_seal: AtomicBool,
    /// The segment that the next batch must seal, or 0.
    pub seal_request: AtomicU32,
    /// Keeps compaction from rewriting records before they are backed up. Unset without a backup.
    pub hold: OnceLock<Arc<Hold>>,
}

pub(super) struct View {
    pub tail: Tail,
    /// Every segment that a reader may use, including replaced ones whose files still exist.
    pub segments: BTreeMap<u32, Arc<Segment>>,
    /// A reference count of the reader pins acquired since compaction last replaced a segment.
    pub epoch: Arc<()>,
    /// Replaced segments, each group with the reference count of readers that may still need it.
    pub retired: VecDeque<(Arc<()>, Vec<u32>)>,
}

/// The end of an apply batch that is still in memory and waits to be flushed.
#[derive(Clone, Copy, Debug)]
pub(super) struct MarkPoint {
    pub segment: u32,
    pub end: u64,
    pub state: AppliedMark,
    pub compacted: u64,
    pub revision: u64,
    /// If set, the segment is sealed after this batch, and the log continues in the given segment.
    pub next: Option<u32>,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Batches that wait for their write or for their seal, oldest first. The tail's size limit
    /// bounds their number.
    pub marks: VecDeque<MarkPoint>,
    /// Batches up to this log index may be flushed, because the WAL has synced them (W10).
    pub allowed: LogIndex,
    pub synced: AppliedMark,
    pub synced_compaction: u64,
    pub synced_revision: u64,
    /// The last segment in the manifest, and the last entry and compaction before it.
    pub active: u32,
    pub sealed: LogIndex,
    pub sealed_compaction: u64,
    /// The newest compacted revision that was appended, durable or not.
    pub appended_compaction: u64,
    /// Whether the flusher is asleep with nothing to write, as opposed to delaying a write.
    pub idle: bool,
    pub hurry: bool,
    pub stop: bool,
}

/// A metadata row: the location of its latest record, and its number of records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub newest: Location,
    pub is_deleted: bool,
    /// The number of this row's records on disk or in the tail, including the latest. A tombstone
    /// can be dropped only when it is the only one left. Otherwise an older record would reappear.
    pub copies: u32,
}

pub(super) type Rows = BTreeMap<RowName, Row>;

/// The map key of a metadata row: its kind, whether the row's key has at least eight bytes, those
/// bytes as a number, and the remaining bytes. Lease IDs thus compare without a heap access.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowName(MetaKind, bool, u64, Box<[u8]>);

impl RowName {
    pub const fn kind(&self) -> MetaKind {
        self.0
    }

    pub fn new(kind: MetaKind, key: &[u8]) -> Self {
        match key.split_first_chunk() {
            Some((first, rest)) => Self(kind, true, u64::from_le_bytes(*first), rest.into()),
            None => Self(kind, false, 0, key.into()),
        }
    }
}

/// Registers a row's record that was recovered or appended. Returns the location of the row's
/// previous record, which is now obsolete.
pub(super) fn note_row(
    rows: &mut Rows,
    kind: MetaKind,
    key: &[u8],
    newest: Location,
    is_deleted: bool,
) -> Option<Location> {
    let first = Row {
        newest,
        is_deleted,
        copies: 0,
    };
    let row = rows.entry(RowName::new(kind, key)).or_insert(first);
    let previous = std::mem::replace(
        row,
        Row {
            copies: row.copies + 1,
            ..first
        },
    );
    (previous.copies > 0).then_some(previous.newest)
}

impl Shared {
    pub fn check(&self) -> Result<(), Error> {
        match self.failure.get() {
            Some(first) => Err(Error::Stopped {
                first: first.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Stops the log after any error. Nothing more is written, and the owner can read the cause.
    /// Returns the [`Error::Stopped`] to report to the caller.
    pub fn end(&self, error: &Error) -> Error {
        let first = error.to_string();
        if self.failure.set(first.clone()).is_ok() {
            tracing::error!(%error, "the revision log failed; the member must stop");
        }
        Error::Stopped { first }
    }

    /// Records corruption as damage of its segment. A failed read only prompts the scrubber.
    pub fn note_unreadable(&self, error: &Error) {
        match error {
            &Error::Corrupt {
                segment,
                offset,
                what,
                ..
            } => {
                // A snapshot reads the segment through a temporary link with another name.
                let path = super::segment::path(&self.dir, segment);
                self.damage.note(
                    segment,
                    &Error::Corrupt {
                        path,
                        segment,
                        offset,
                        what,
                    },
                );
            }
            // A read error may be transient, so only ask the scrubber to check early.
            Error::Read { .. } => self.suspect_damage(),
            _ => {}
        }
    }

    pub fn suspect_damage(&self) {
        self.suspicion.store(true, Ordering::Release);
    }

    pub fn allocate_segment(&self) -> u32 {
        let id = self.next_segment.fetch_add(1, Ordering::Relaxed);
        assert!(id < u32::MAX, "segment numbers are used up");
        id
    }

    pub fn is_synced(&self, location: Location) -> bool {
        let view = self.view.read();
        let segment = view.segments.get(&location.segment());
        segment.is_some_and(|it| location.end() <= it.synced.load(Ordering::Acquire))
    }

    pub fn synced_bytes(&self, id: u32) -> u64 {
        self.view.read().segments[&id]
            .synced
            .load(Ordering::Acquire)
    }

    /// Returns the applied state at the end of a segment that receives no more records.
    pub fn last_mark(&self, id: u32) -> Option<AppliedMark> {
        self.view.read().segments.get(&id)?.last_mark.get().copied()
    }

    pub fn note_dead(&self, location: Location) {
        let view = self.view.read();
        if let Some(segment) = view.segments.get(&location.segment()) {
            segment
                .dead
                .fetch_add(u64::from(location.disk_bytes()), Ordering::Relaxed);
        }
    }

    pub fn sizes(&self) -> Sizes {
        let view = self.view.read();
        let mut sizes = Sizes {
            total: view.tail.bytes(),
            in_use: view.tail.bytes(),
            dead_always: (2 + u64::from(self.hold.get().is_some())) * self.options.segment_bytes,
        };

        for segment in view.segments.values().filter(|it| !it.is_retired()) {
            let len = segment.len.load(Ordering::Relaxed);
            let dead = segment.dead.load(Ordering::Relaxed);
            sizes.total += len;
            sizes.in_use += len.saturating_sub(dead);
        }
        sizes
    }
}

//! Copies a run of sealed segments into a new segment, record by record.
//!
//! `compact.rs` explains which records are dropped and which tombstones must be kept. This module
//! must not know why these segments were chosen or what happens to them afterward.

use super::batches::Batch;
use super::compact::{KeyIndex, Moved};
use super::frame::{self, Header, Kind};
use super::manifest::Listed;
use super::record::{AppliedMark, Location, MetaKind, Record, Recovered};
use super::recover;
use super::scan::Opened;
use super::seal::{self, IndexSyncs};
use super::segment::{self, HEADER_BYTES};
use super::shared::{Row, RowName, Shared};
use super::survey::Survey;
use crate::error::Error;
use crate::space::{UNSYNCED_BYTES_MAX, is_sync_due};
use quorate_base::env::{File, OpenMode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

const WRITE_BYTES: usize = UNSYNCED_BYTES_MAX as usize;

pub(super) struct Run {
    pub inputs: Vec<Listed>,
    /// The input being read, as an index into `inputs`, and the next offset in it.
    reading: (usize, u64),
    /// Tombstones below this revision can be dropped: no earlier segment has the puts they hide.
    floor: u64,
    /// The compaction revision. The new segment omits all versions that it makes obsolete.
    pub compacted: u64,
    pub output: Output,
    /// The old location of each kept record, in the order of the new segment.
    kept: Vec<Kept>,
    /// The number of records that this rewrite dropped, for each metadata row.
    dropped: BTreeMap<RowName, u32>,
    pub mark: Option<AppliedMark>,
    /// The records of the only input, if that is damaged.
    pub survey: Option<Arc<Survey>>,
    /// The latest segment that has superseded a dropped record, if it was not sealed then, or 0.
    pub superseding: u32,
    /// Whether this is a repair that has dropped no record.
    pub keeps_all: bool,
}

#[derive(Clone, Copy)]
struct Kept {
    from: Location,
    /// Whether the record only supersedes older ones, like a tombstone, and is not in the index.
    hides: bool,
}

pub(super) struct Output {
    file: Box<dyn File>,
    pub path: String,
    pub id: u32,
    pub nonce: u64,
    end: u64,
    /// Encoded frames that are not written yet. They end at file offset `end`.
    buffer: Vec<u8>,
    batch: Batch,
}

impl Run {
    pub fn new(inputs: Vec<Listed>, floor: u64, compacted: u64, output: Output) -> Self {
        let reading = (0, HEADER_BYTES);
        let mark = None;
        let kept = Vec::new();
        let dropped = BTreeMap::new();
        Self {
            inputs,
            reading,
            floor,
            compacted,
            output,
            kept,
            dropped,
            mark,
            survey: None,
            superseding: 0,
            keeps_all: false,
        }
    }

    pub fn is_read(&self) -> bool {
        self.reading.0 == self.inputs.len()
    }

    pub fn keeps_nothing(&self) -> bool {
        self.kept.is_empty()
    }

    /// Reads about `budget_bytes` of input, and copies the records that must be kept.
    /// They may stay in the output buffer until [`Self::seal`].
    pub fn copy(
        &mut self,
        shared: &Shared,
        budget_bytes: u64,
        index: &KeyIndex<'_>,
    ) -> Result<(), Error> {
        let (input, from) = self.reading;
        let listed = self.inputs[input];
        let path = segment::path(&shared.dir, listed.id);
        let disk = shared.disk.as_ref();
        // A repair does not check the segment's header, which may be damaged too.
        let file = match self.survey {
            Some(_) => disk
                .open(&path, OpenMode::ReadOnly)
                .map_err(Error::read(&path))?,
            None => recover::open_listed(disk, &path, &listed, OpenMode::ReadOnly)?,
        };
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let survey = match &self.survey {
            Some(survey) => Arc::clone(survey),
            None => Arc::new(Survey::of_intact(&segment::sealed_trailer(
                &opened, listed.len,
            )?)),
        };

        let next = survey.walk(
            &opened,
            from,
            budget_bytes,
            &mut |header, body, location| self.keep_or_drop(shared, header, body, location, index),
        )?;
        self.reading = (input, next);
        if next == survey.data_end {
            self.reading = (input + 1, HEADER_BYTES);
            self.mark = survey.last_mark.or(self.mark);
        }

        // Any compaction so far may have made a dropped record obsolete. If one is not sealed yet,
        // the swap must wait for the seal of the segment that is being appended to.
        let view = shared.view.read();
        let progress = shared.progress.lock();
        if !self.keeps_all && progress.sealed_compaction < progress.appended_compaction {
            self.superseding = view.tail.segment();
        }
        drop((progress, view));

        self.output.write(WRITE_BYTES)
    }

    /// Keeps or drops one record. Returns `None` if its body is invalid for its kind.
    fn keep_or_drop(
        &mut self,
        shared: &Shared,
        header: &Header,
        body: &[u8],
        from: Location,
        index: &KeyIndex<'_>,
    ) -> Option<()> {
        if header.kind == Kind::Mark {
            return Some(());
        }

        let record = frame::decode_record(header, body)?;
        let is_complete = body.len() == header.body_len as usize;
        self.keeps_all &= is_complete;

        // `None` drops the record. `Some` keeps it, and holds the value for `Kept::hides`.
        let keep = match record {
            // A repair drops only what it must, so that it rarely has to wait for a seal.
            _ if self.survey.is_some() && is_complete => Some(false),
            Record::Put { key, mod_rev, .. } => (index.is_live)(key, mod_rev).then_some(false),
            Record::Delete { key, mod_rev, .. }
            | Record::DeleteRange {
                start: key,
                mod_rev,
                ..
            } => match (index.is_live)(key, mod_rev) {
                true => Some(false),
                false => (mod_rev.main >= self.floor).then_some(true),
            },
            // Drop a compaction record only once a later one is durable.
            Record::Compaction { revision, .. } => {
                (revision >= shared.progress.lock().synced_compaction).then_some(true)
            }
            Record::Meta { kind, key, .. } => self.keep_row(shared, kind, key, from),
        };

        if let Some(hides) = keep {
            // Only an obsolete put can lack its value.
            if !is_complete {
                return None;
            }
            self.output.push(&record);
            self.kept.push(Kept { from, hides });
        }
        Some(())
    }

    /// Decides the fate of a metadata record: `None` drops it, `Some(true)` keeps it only to
    /// supersede older records, and `Some(false)` keeps it as live data.
    fn keep_row(
        &mut self,
        shared: &Shared,
        kind: MetaKind,
        key: &[u8],
        location: Location,
    ) -> Option<bool> {
        let name = RowName::new(kind, key);
        let row = *shared
            .rows
            .lock()
            .get(&name)
            .expect("open and append note every row");

        if row.newest != location {
            // Keep the older record until the newer one is durable, or a crash could lose both.
            if !shared.is_synced(row.newest) {
                return Some(false);
            }
            if row.newest.segment() == shared.progress.lock().active {
                self.superseding = self.superseding.max(row.newest.segment());
            }
        } else if !row.is_deleted {
            return Some(false);
        } else if row.copies > 1 + self.dropped.get(&name).copied().unwrap_or(0) {
            // The tombstone must stay while an older record of the row remains.
            return Some(true);
        }

        *self.dropped.entry(name).or_insert(0) += 1;
        None
    }

    /// Seals the new segment, makes it durable, and returns its length.
    pub fn seal(&mut self, shared: &Shared) -> Result<u64, Error> {
        let output = &mut self.output;
        if let Some(mark) = self.mark {
            output.push_mark(mark);
        }
        output.write(1)?;

        let Output {
            file,
            path,
            id,
            nonce,
            end,
            ..
        } = output;
        let opened = Opened::new(file.as_ref(), path, *id, *nonce);
        let (_, len) = seal::seal(&opened, *end, IndexSyncs::InPieces)?;

        shared
            .disk
            .sync_dir(&shared.dir)
            .map_err(Error::write("sync", &shared.dir))?;
        Ok(len)
    }

    /// Updates the key index and the rows with the records' new locations.
    pub fn relocate(
        &self,
        shared: &Shared,
        len: u64,
        index: &mut KeyIndex<'_>,
    ) -> Result<(), Error> {
        let Output {
            file,
            path,
            id,
            nonce,
            ..
        } = &self.output;
        let segment = Arc::clone(&shared.view.read().segments[id]);
        let opened = Opened::new(file.as_ref(), path, *id, *nonce);
        let trailer = segment::sealed_trailer(&opened, len)?;

        // The new footer has the same order as `kept`, which gives each record its old location.
        let mut kept = self.kept.iter();
        seal::visit_index(&opened, &trailer, &mut |record, to| {
            let Kept { from, hides } = *kept.next().expect("the index has an entry per record");
            let bytes = u64::from(to.disk_bytes());
            let is_needed = match record {
                Recovered::Delete { mod_rev, .. } | Recovered::DeleteRange { mod_rev, .. }
                    if hides =>
                {
                    // Only a tombstone below the compacted revision can be reclaimed later.
                    if mod_rev.main < self.compacted {
                        segment.hiding.fetch_add(bytes, Ordering::Relaxed);
                    }
                    true
                }
                Recovered::Put { key, mod_rev, .. }
                | Recovered::Delete { key, mod_rev, .. }
                | Recovered::DeleteRange {
                    start: key,
                    mod_rev,
                    ..
                } => (index.relocate)(&Moved {
                    key,
                    mod_rev,
                    from,
                    to,
                }),
                Recovered::Meta { kind, key, .. } => move_row(shared, kind, key, from, to),
                Recovered::Compaction { .. } => true,
            };

            // A copied record that is already obsolete counts toward the next rewrite.
            if !is_needed {
                segment.dead.fetch_add(bytes, Ordering::Relaxed);
            }
        })
    }

    /// Subtracts the dropped records from each metadata row's count, and removes rows with none.
    pub fn update_row_counts(&mut self, shared: &Shared) {
        let mut rows = shared.rows.lock();
        for (name, dropped) in std::mem::take(&mut self.dropped) {
            if let Some(row) = rows.get_mut(&name) {
                row.copies -= dropped;
                let Row {
                    copies,
                    is_deleted,
                    newest,
                } = *row;
                if copies == 0 {
                    rows.remove(&name);
                } else if copies == 1 && is_deleted {
                    // The tombstone is the row's only remaining record, so it is obsolete too.
                    shared.note_dead(newest);
                }
            }
        }
    }
}

/// Updates the location of a row's latest record. Returns `false` if it has been superseded.
fn move_row(shared: &Shared, kind: MetaKind, key: &[u8], from: Location, to: Location) -> bool {
    let mut rows = shared.rows.lock();
    let row = rows
        .get_mut(&RowName::new(kind, key))
        .filter(|row| row.newest == from);
    row.map(|row| row.newest = to).is_some()
}

impl Output {
    pub fn new(file: Box<dyn File>, path: String, id: u32, nonce: u64) -> Self {
        let buffer = Vec::new();
        let batch = Batch::default();
        Self {
            file,
            path,
            id,
            nonce,
            end: HEADER_BYTES,
            buffer,
            batch,
        }
    }

    fn push(&mut self, record: &Record<'_>) {
        let before = self.buffer.len();
        let crc = frame::encode_record(&mut self.buffer, self.nonce, self.end, record);
        self.batch.add(crc);
        self.end += (self.buffer.len() - before) as u64;
    }

    /// Ends the new segment's records with a batch marker for the given applied state.
    fn push_mark(&mut self, state: AppliedMark) {
        let Batch {
            records,
            crc: batch_crc,
        } = self.batch;
        let mark = frame::Mark {
            state,
            synced: 0,
            records,
            batch_crc,
        };

        let before = self.buffer.len();
        frame::encode_mark(&mut self.buffer, self.nonce, self.end, &mark);
        self.end += (self.buffer.len() - before) as u64;
    }

    /// Writes the buffer if it holds at least `bytes_min` bytes.
    fn write(&mut self, bytes_min: usize) -> Result<(), Error> {
        if self.buffer.len() >= bytes_min {
            let at = self.end - self.buffer.len() as u64;
            self.file
                .write_all_at(&self.buffer, at)
                .map_err(Error::write("write", &self.path))?;
            self.buffer.clear();
            if is_sync_due(at..self.end) {
                self.file.sync().map_err(Error::write("sync", &self.path))?;
            }
        }
        Ok(())
    }
}

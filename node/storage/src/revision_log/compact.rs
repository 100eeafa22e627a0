//! Compaction: rewrites sealed segments without their obsolete records.
//!
//! A run of adjacent segments is replaced by one new segment in the same position, which preserves
//! the order of revisions. The compactor writes and syncs the new segment, swaps the manifest, and
//! updates the locations in the key index. The old files are removed once no reader pins them. The
//! work proceeds in steps with a byte budget. The caller paces the steps, and nothing else waits
//! for them.
//!
//! A damaged segment is rewritten first, as soon as its lost records are known (`damage.rs`).
//!
//! Three invariants make this safe:
//!
//! - *A record is dropped only when it is durably obsolete.* The index may reflect a compaction or
//!   a newer row that a crash would undo. The swap therefore waits until every compaction appended
//!   so far is durable, and a row is dropped only when its successor is durable.
//! - *A tombstone outlives the puts that it hides.* If it were dropped while an earlier segment
//!   still held an older put, the key would reappear at the next start. A tombstone is therefore
//!   dropped only after every earlier segment has been compacted past it (`compacted_at`).
//! - *A location stays readable after it moves.* A reader may look up a location just before
//!   compaction moves it. Readers therefore acquire a pin before the lookup, and segments retired
//!   after that stay readable until the pin is dropped.
//!
//! This module must not know which versions are obsolete (the caller's predicate decides) or how
//! fast to run.

use super::choose::{Choice, choose};
use super::manifest::Listed;
use super::record::{Location, Recovered, Revision};
use super::recover;
use super::rewrite::{Output, Run};
use super::scan::Opened;
use super::seal;
use super::segment::{self, HEADER_BYTES, Segment};
use super::shared::Shared;
use crate::error::Error;
use crate::space::has_room;
use quorate_base::env::OpenMode;
use quorate_raft::mark;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The outcome of one call to [`Compactor::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compacted {
    /// No segment is currently worth rewriting.
    Idle,
    /// The step made progress, and more work may remain.
    Worked,
    /// Retry later: data must become durable first, the disk is too full, or compaction is paused.
    Waiting,
}

/// A version of a key that compaction has moved to a new location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moved<'a> {
    /// The key whose record was copied to a new segment.
    pub key: &'a [u8],
    /// The revision that identifies this version of the key.
    pub mod_rev: Revision,
    /// The record's location in the segment that is being replaced.
    pub from: Location,
    /// The record's location in the rewritten segment.
    pub to: Location,
}

/// The compactor's access to the key index.
pub struct KeyIndex<'a> {
    /// The compaction revision. The key index has dropped all versions that it makes obsolete.
    pub compacted: u64,
    /// Whether the index still holds this version of the key.
    pub is_live: &'a dyn Fn(&[u8], Revision) -> bool,
    /// Updates a version's location. Returns `false` if the index no longer holds the version.
    pub relocate: &'a mut dyn FnMut(&Moved<'_>) -> bool,
}

/// Rewrites segments, step by step. One per log.
pub struct Compactor {
    shared: Arc<Shared>,
    run: Option<Run>,
    is_paused: bool,
    has_work: bool,
}

impl Compactor {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            run: None,
            is_paused: false,
            has_work: false,
        }
    }

    /// Pauses or resumes rewriting. A paused compactor still deletes old files and detects work.
    pub fn pause(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Returns whether the last step found a segment to rewrite.
    pub fn has_work(&self) -> bool {
        self.has_work
    }

    /// Does about `budget_bytes` of work.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if a segment to be rewritten is damaged. [`Error::Aborted`] if the new
    /// segment could not be written, for example for lack of space. Nothing has changed then, and a
    /// later step starts over. [`Error::Stopped`] if the swap failed partway.
    pub fn step(
        &mut self,
        budget_bytes: u64,
        index: &mut KeyIndex<'_>,
    ) -> Result<Compacted, Error> {
        self.work(budget_bytes, index)
            .inspect_err(|error| self.shared.note_unreadable(error))
    }

    /// Deletes unused files, and then does the next step of a rewrite: starts one, copies records,
    /// or seals the new segment and swaps it in.
    fn work(&mut self, budget_bytes: u64, index: &mut KeyIndex<'_>) -> Result<Compacted, Error> {
        self.shared.check()?;
        self.reclaim()?;

        let Some(run) = &mut self.run else {
            return self.begin(index);
        };
        if self.is_paused {
            return Ok(Compacted::Waiting);
        }

        if !run.is_read() {
            let copied = run.copy(&self.shared, budget_bytes, index);
            return copied
                .map(|()| Compacted::Worked)
                .map_err(|error| self.abort(error));
        }

        if !run.keeps_all {
            // Before dropping records, wait until the compactions that obsoleted them are durable.
            let progress = self.shared.progress.lock();
            if progress.synced_compaction < progress.appended_compaction {
                return Ok(Compacted::Waiting);
            }
        }

        // The sealed segments must remain a complete state without the active one (`replay.rs`).
        // If a seal is needed for that, this call also requests it.
        if self.shared.waits_for_seal(run.superseding) {
            return Ok(Compacted::Waiting);
        }

        let sealed = run.seal(&self.shared);
        let len = sealed.map_err(|error| self.abort(error))?;
        let mut run = self
            .run
            .take()
            .expect("a run is there, it was looked at above");
        match self.replace(&mut run, len, index) {
            Ok(()) => Ok(Compacted::Worked),
            Err(error) if error.is_full_disk() => {
                // The manifest is unchanged. Put the run back, so that `abort` removes its file.
                self.run = Some(run);
                Err(self.abort(error))
            }
            // The manifest, metadata rows and key index must change together. If one of them were
            // stale, a later rewrite would drop records that are still needed.
            Err(error) => Err(self.shared.end(&error)),
        }
    }

    /// Deletes the files of replaced segments that no reader can still be using.
    fn reclaim(&self) -> Result<(), Error> {
        let mut unpinned = Vec::new();
        {
            let mut view = self.shared.view.write();
            // Delete in order of replacement: an old reader may also need segments replaced later.
            while view
                .retired
                .front()
                .is_some_and(|(epoch, _)| Arc::strong_count(epoch) == 1)
            {
                let (_, ids) = view.retired.pop_front().expect("it was looked at above");
                unpinned.extend(ids.iter().filter_map(|id| view.segments.remove(id)));
            }
        }

        // Delete the files only now, because the `view` lock must not be held during I/O.
        for segment in unpinned {
            self.shared.handles.close(segment.id);
            // A leftover file is harmless. It is not listed, so the next start removes it.
            self.shared
                .disk
                .remove(&segment.path)
                .map_err(|error| aborted(Error::write("remove", &segment.path)(error)))?;
        }
        Ok(())
    }

    /// Chooses the segments to rewrite, and creates the output file. A repair takes precedence.
    /// A check that makes a rewrite unnecessary also returns `Worked`, but starts no run.
    fn begin(&mut self, index: &KeyIndex<'_>) -> Result<Compacted, Error> {
        let manifest = self.shared.manifest.lock().clone();
        let mut sealed = manifest.sealed().iter().enumerate();
        let repair = sealed.find_map(|(at, segment)| {
            Some((at, self.shared.damage.rewritable(segment.id, index)?))
        });
        let choice = match repair {
            Some((at, _)) => Choice::Rewrite(at..at + 1),
            None => choose(&self.shared, &manifest, index.compacted),
        };
        self.has_work = choice != Choice::Nothing;

        let range = match choice {
            Choice::Nothing => return Ok(Compacted::Idle),
            _ if self.is_paused => return Ok(Compacted::Waiting),
            Choice::Rewrite(range) => range,
            Choice::Check(at) => {
                let listed = manifest.segments[at];
                // If the segment has no obsolete put, it can stop blocking later tombstones without
                // a rewrite.
                if self.is_free_of_dead(&listed, index)? {
                    self.note_compacted_at(&listed, index.compacted);
                    return Ok(Compacted::Worked);
                }
                at..at + 1
            }
        };
        if !self.has_room(&manifest.segments[range.clone()])? {
            return Ok(Compacted::Waiting);
        }

        // A tombstone can be dropped only if every earlier segment was compacted past it.
        let floor = manifest.segments[..range.start]
            .iter()
            .map(|listed| listed.compacted_at)
            .min();

        let id = self.shared.allocate_segment();
        let nonce = segment::nonce(self.shared.options.identity, id);
        let path = segment::path(&self.shared.dir, id);
        let file = segment::create(self.shared.disk.as_ref(), &path, id, nonce);
        let file = file.map_err(|error| {
            // If the file cannot be removed here, the next startup removes it.
            let _ = self.shared.disk.remove(&path);
            aborted(error)
        })?;

        let inputs = manifest.segments[range].to_vec();
        let floor = floor.unwrap_or(u64::MAX).min(index.compacted);
        let output = Output::new(file, path, id, nonce);
        let run = self
            .run
            .insert(Run::new(inputs, floor, index.compacted, output));

        // A repair copies obsolete records too, so the segment's `compacted_at` must not advance.
        if let Some((_, survey)) = repair {
            run.survey = Some(survey);
            run.keeps_all = true;
            run.compacted = run.inputs[0].compacted_at;
        }
        Ok(Compacted::Worked)
    }

    /// Returns whether the disk has space for a second copy of these segments' live data.
    fn has_room(&self, inputs: &[Listed]) -> Result<bool, Error> {
        let view = self.shared.view.read();
        let live = inputs.iter().map(|listed| {
            let dead = view.segments[&listed.id].dead.load(Ordering::Relaxed);
            listed.len.saturating_sub(dead)
        });
        let bytes = live.sum();
        drop(view);
        has_room(self.shared.disk.as_ref(), bytes).map_err(Error::read(&self.shared.dir))
    }

    /// Returns whether every put in the segment is still in the key index.
    fn is_free_of_dead(&self, listed: &Listed, index: &KeyIndex<'_>) -> Result<bool, Error> {
        let path = segment::path(&self.shared.dir, listed.id);
        let disk = self.shared.disk.as_ref();
        let file = recover::open_listed(disk, &path, listed, OpenMode::ReadOnly)?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let trailer = segment::sealed_trailer(&opened, listed.len)?;

        let mut are_all_live = true;
        seal::visit_index(&opened, &trailer, &mut |record, _| {
            // Ignore tombstones, because an obsolete one cannot make a key reappear.
            if let Recovered::Put { key, mod_rev, .. } = record {
                are_all_live = are_all_live && (index.is_live)(key, mod_rev);
            }
        })?;
        Ok(are_all_live)
    }

    /// Records that a segment has nothing that is obsolete at revision `compacted`. The next
    /// manifest write makes this durable. If a crash comes first, the segment is checked again.
    fn note_compacted_at(&self, listed: &Listed, compacted: u64) {
        let mut manifest = self.shared.manifest.lock();
        if let Some(entry) = manifest
            .segments
            .iter_mut()
            .find(|entry| entry.nonce == listed.nonce)
        {
            entry.compacted_at = entry.compacted_at.max(compacted);
        }
    }

    /// Abandons the current rewrite. Any `error` other than corruption is returned as retryable.
    fn abort(&mut self, error: Error) -> Error {
        if let Some(run) = self.run.take() {
            if run.survey.is_some() {
                self.shared.damage.set_survey(run.inputs[0].id, None);
            }
            // If the new segment's file cannot be removed here, the next startup removes it.
            let _ = self.shared.disk.remove(&run.output.path);
        }
        if error.is_corrupt() {
            error
        } else {
            aborted(error)
        }
    }

    /// Replaces the rewritten segments with the new segment of `len` bytes. The only write is the
    /// manifest, so nothing has changed if the disk is full. Any other error is fatal.
    fn replace(&self, run: &mut Run, len: u64, index: &mut KeyIndex<'_>) -> Result<(), Error> {
        let shared = &*self.shared;
        let id = run.output.id;
        let nonce = run.output.nonce;
        let input_ids: Vec<u32> = run.inputs.iter().map(|listed| listed.id).collect();

        let keeps_output = {
            let mut manifest = shared.manifest.lock();
            let first = manifest
                .segments
                .iter()
                .position(|listed| listed.nonce == run.inputs[0].nonce)
                .expect("only the compactor takes segments out of the manifest");
            let range = first..first + run.inputs.len();

            // Omit an empty new segment, unless the log needs it to record the last applied state.
            let is_followed = range.end < manifest.sealed().len()
                || !manifest.is_replayable
                    && shared.synced_bytes(manifest.active().id) > HEADER_BYTES;
            let keeps_output = !run.keeps_nothing() || !is_followed;

            let listed = Listed {
                id,
                nonce,
                len,
                compacted_at: run.compacted,
            };
            manifest.update(shared.disk.as_ref(), &shared.dir, |manifest| {
                // If the swap did not wait for the seal, as on a full disk, the active segment can
                // no longer be rebuilt from the WAL.
                manifest.is_replayable &= run.superseding < manifest.active().id;
                manifest
                    .segments
                    .splice(range, keeps_output.then_some(listed));
                manifest.next_segment = shared.next_segment.load(Ordering::Acquire);
            })?;

            let mut view = shared.view.write();
            // Retire the old segments, so that they stop counting toward the log's size.
            input_ids
                .iter()
                .filter_map(|id| view.segments.get(id))
                .for_each(|segment| segment.retire());
            if keeps_output {
                let segment = Segment::new(&shared.dir, id, nonce, len).ending_with(run.mark);
                view.segments.insert(id, Arc::new(segment));
            }
            keeps_output
        };

        if keeps_output {
            run.relocate(shared, len, index)?;
        } else {
            // If the file cannot be removed here, the next startup removes it.
            let _ = shared.disk.remove(&run.output.path);
        }
        run.update_row_counts(shared);

        for segment in input_ids.iter().filter(|id| shared.damage.remove(**id)) {
            mark!("history: a damaged segment is rewritten");
            tracing::info!(segment, "repaired a segment of the revision log");
        }

        // Start a new epoch only after the relocation. A reader that acquires its pin from now on
        // finds only the new locations.
        let mut view = shared.view.write();
        let epoch = std::mem::replace(&mut view.epoch, Arc::new(()));
        view.retired.push_back((epoch, input_ids));
        Ok(())
    }
}

impl Drop for Compactor {
    fn drop(&mut self) {
        if let Some(run) = self.run.take() {
            // If the file cannot be removed here, the next startup removes it.
            let _ = self.shared.disk.remove(&run.output.path);
        }
    }
}

/// Wraps an error from before the manifest was written, when the log is still unchanged.
fn aborted(error: Error) -> Error {
    Error::Aborted {
        cause: error.to_string(),
    }
}

//! The flusher: writes the in-memory tail to disk, in order and in the background.
//!
//! It writes complete apply batches, up to the mark that the owner allows, and is never ahead of
//! the local WAL (W10). One sync covers all pending batches. If the disk is full, batches wait in
//! memory and in the WAL. Any other failed write, and every failed sync, is fatal (W6). So is any
//! other error that prevents progress: the flusher records the error and stops writing.
//!
//! This module must not know what a batch contains or how the WAL works.

use super::manifest::Listed;
use super::scan::Opened;
use super::seal::{self, IndexSyncs};
use super::shared::{MarkPoint, Progress, Shared};
use super::watermark::Durable;
use super::{Flushed, segment};
use crate::error::Error;
use crate::space::has_room;
use crate::twin::Claim;
use quorate_base::env::File;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause after a write has found the disk full. Each attempt may read a whole segment.
const FULL_DISK_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Flush {
    pub file: Box<dyn File>,
    pub id: u32,
    pub nonce: u64,
    /// The number of bytes of the segment that are written and synced.
    pub written: u64,
    pub watermark: Claim<Durable>,
    /// Whether a full disk was logged since the last complete flush.
    pub has_warned: bool,
}

/// Writes and syncs the current segment's batches that the WAL already covers.
pub(super) fn step(shared: &Shared) -> Result<Flushed, Error> {
    let mut flush = shared.flush.lock();
    shared.check()?;
    flush.step(shared).map_err(|error| shared.end(&error))
}

/// Runs the flusher thread. After a stop request, it flushes what it can and then exits.
pub(super) fn run(shared: &Shared) {
    loop {
        let stop = wait_for_work(shared);
        match step(shared) {
            Ok(Flushed::Worked) => {}
            Ok(Flushed::Idle | Flushed::NoRoom) if stop => return,
            Ok(Flushed::NoRoom) if shared.lacks_room.load(Ordering::Relaxed) => pause(shared),
            Ok(Flushed::Idle | Flushed::NoRoom) => {}
            // The log's owner polls `RevisionLog::failure` for this error, and then exits.
            Err(_) => return,
        }
    }
}

/// Waits before a write is repeated. Only a stop request ends this early.
fn pause(shared: &Shared) {
    let mut progress = shared.progress.lock();
    // While this is set, new batches do not wake the flusher.
    progress.hurry = true;
    if !progress.stop {
        shared.wake.wait_for(&mut progress, FULL_DISK_PAUSE);
    }
}

/// Waits until a batch can be written, and then a little longer so that one sync covers more.
/// Returns whether the flusher must stop.
fn wait_for_work(shared: &Shared) -> bool {
    let mut progress = shared.progress.lock();
    while !progress.stop && !progress.has_due() {
        progress.idle = true;
        shared.wake.wait(&mut progress);
    }
    progress.idle = false;

    let delay = Duration::from_millis(shared.options.flush_delay_ms);
    if !progress.stop && !progress.hurry {
        shared.wake.wait_for(&mut progress, delay);
    }

    progress.hurry = false;
    progress.stop
}

impl Progress {
    /// Returns whether the oldest pending batch may be flushed without getting ahead of the WAL.
    fn has_due(&self) -> bool {
        self.marks
            .front()
            .is_some_and(|mark| mark.state.applied.index <= self.allowed)
    }

    /// Returns the end of the last batch in `segment` that the WAL already covers.
    fn due(&self, segment: u32) -> Option<MarkPoint> {
        self.marks
            .iter()
            .take_while(|mark| mark.segment == segment)
            .take_while(|mark| mark.state.applied.index <= self.allowed)
            .last()
            .copied()
    }
}

impl Flush {
    /// Writes and syncs the batches that are due, and seals the segment if the last one ends it.
    fn step(&mut self, shared: &Shared) -> Result<Flushed, Error> {
        let Some(mark) = shared.progress.lock().due(self.id) else {
            return Ok(Flushed::Idle);
        };
        if !self.has_room(shared, &mark)? {
            return Ok(Flushed::NoRoom);
        }

        shared.lacks_room.store(false, Ordering::Relaxed);
        match self.write_up_to(shared, &mark) {
            Err(error) if error.is_full_disk() => return self.undo_write(shared),
            written => written?,
        }
        self.note_synced(shared, &mark)?;

        if let Some(next) = mark.next {
            match self.roll(shared, mark.end, next) {
                // Nothing more is written until the owner has rebuilt this segment.
                Err(error) if shared.options.repairs && error.is_damage() && !error.is_fatal() => {
                    shared.damage.note(self.id, &error);
                    return Ok(Flushed::Idle);
                }
                Err(error) if error.is_full_disk() => {
                    // The batch is durable. It is due again only so that the seal is repeated.
                    shared.progress.lock().marks.push_front(mark);
                    return self.undo_write(shared);
                }
                rolled => rolled?,
            }

            let mut progress = shared.progress.lock();
            progress.active = next;
            progress.sealed = mark.state.applied.index;
            progress.sealed_compaction = mark.compacted;
        }

        self.has_warned = false;
        Ok(Flushed::Worked)
    }

    /// Removes everything after the synced batches from the segment, after a write has found the
    /// disk full. Another program can take the space that [`Self::has_room`] has seen.
    fn undo_write(&mut self, shared: &Shared) -> Result<Flushed, Error> {
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "the revision log is waiting for free disk space. Enlarge the volume or free space on it"
            );
        }

        let path = segment::path(&shared.dir, self.id);
        self.file
            .set_len(self.written)
            .map_err(Error::write("cut", &path))?;
        self.file.sync().map_err(Error::write("sync", &path))?;

        shared.lacks_room.store(true, Ordering::Relaxed);
        Ok(Flushed::NoRoom)
    }

    /// Returns whether the disk has space for all batches up to `mark`, and for the footer index if
    /// the segment ends there. This check keeps some space free for small files.
    fn has_room(&self, shared: &Shared, mark: &MarkPoint) -> Result<bool, Error> {
        // Assume that the footer index is as large as the segment's records, which is the maximum.
        let index_bytes = mark.next.map_or(0, |_| mark.end);
        let bytes = mark.end - self.written + index_bytes;
        has_room(shared.disk.as_ref(), bytes).map_err(Error::read(&shared.dir))
    }

    /// Writes the tail's frames up to `mark` to the segment, and syncs it.
    fn write_up_to(&mut self, shared: &Shared, mark: &MarkPoint) -> Result<(), Error> {
        let path = segment::path(&shared.dir, self.id);
        // The chunks are shared, so that the `view` lock is released before any I/O.
        let chunks = shared
            .view
            .write()
            .tail
            .share(self.id, self.written, mark.end);

        let mut end = self.written;
        for chunk in chunks {
            assert!(chunk.start == end, "the tail has a gap at {end}");
            let bytes = shared.bytes_of(chunk)?;
            self.file
                .write_all_at(&bytes, end)
                .map_err(Error::write("write", &path))?;
            end += bytes.len() as u64;
        }
        assert!(
            end == mark.end,
            "the tail ends before its mark at {}",
            mark.end
        );

        self.file.sync().map_err(Error::write("sync", &path))?;
        self.written = end;
        Ok(())
    }

    /// Publishes that the batches up to `mark` are durable: frees their memory, removes them from
    /// the queue, and advances the watermark.
    fn note_synced(&mut self, shared: &Shared, mark: &MarkPoint) -> Result<(), Error> {
        {
            let mut view = shared.view.write();
            let segment = &view.segments[&self.id];
            segment.len.store(mark.end, Ordering::Release);
            segment.synced.store(mark.end, Ordering::Release);
            view.tail.release(self.id, mark.end);
        }

        {
            let mut progress = shared.progress.lock();
            let synced_to = (mark.segment, mark.end);
            while progress
                .marks
                .front()
                .is_some_and(|queued| (queued.segment, queued.end) <= synced_to)
            {
                progress.marks.pop_front();
            }
            progress.synced = mark.state;
            progress.synced_compaction = mark.compacted;
            progress.synced_revision = mark.revision;
        }

        let nonce = self.nonce;
        let end = mark.end;
        self.watermark.write(Durable { nonce, end })
    }

    /// Seals the segment, whose records end at `data_end`, and continues in segment `next`. After a
    /// crash at any point, the manifest ends with either the sealed segment or the new one.
    fn roll(&mut self, shared: &Shared, data_end: u64, next: u32) -> Result<(), Error> {
        let disk = shared.disk.as_ref();
        let path = segment::path(&shared.dir, self.id);
        let opened = Opened::new(self.file.as_ref(), &path, self.id, self.nonce);
        let len = seal_or_read_again(&opened, data_end)?;

        // The new file must be durable before the manifest lists it.
        let nonce = segment::nonce(shared.options.identity, next);
        let new_path = segment::path(&shared.dir, next);
        let file = segment::create(disk, &new_path, next, nonce)?;
        disk.sync_dir(&shared.dir)
            .map_err(Error::write("sync", &shared.dir))?;

        shared
            .manifest
            .lock()
            .update(disk, &shared.dir, |manifest| {
                let sealed = manifest
                    .segments
                    .last_mut()
                    .expect("the active segment is listed");
                assert!(
                    sealed.id == self.id,
                    "the manifest ends with segment {}",
                    sealed.id
                );

                sealed.len = len;
                // All records that superseded a dropped one are sealed now (`replay.rs`).
                manifest.is_replayable = shared.options.repairs;
                manifest.segments.push(Listed {
                    id: next,
                    nonce,
                    len: 0,
                    compacted_at: 0,
                });
                manifest.next_segment = shared.next_segment.load(Ordering::Acquire);
            })?;

        // Switch only now, so that the flusher still refers to the old segment after an error.
        shared.view.read().segments[&self.id]
            .len
            .store(len, Ordering::Release);
        self.file = file;
        self.id = next;
        self.nonce = nonce;
        self.written = segment::HEADER_BYTES;
        Ok(())
    }
}

/// Seals a segment, and retries once without the page cache if reading its records fails. They are
/// durable and unchanged, so a transient read error need not stop the member.
fn seal_or_read_again(segment: &Opened<'_>, data_end: u64) -> Result<u64, Error> {
    let sealed = match seal::seal(segment, data_end, IndexSyncs::Once) {
        Err(error) if !error.is_fatal() => {
            tracing::warn!(%error, "cannot read back a revision log segment to seal it; retrying");
            segment
                .file
                .drop_cache(0, 0)
                .map_err(Error::read(segment.path))?;
            seal::seal(segment, data_end, IndexSyncs::Once)
        }
        sealed => sealed,
    };
    sealed.map(|(_, len)| len)
}

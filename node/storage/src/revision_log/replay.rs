//! Lets a member discard a damaged active segment, and rebuild it from its own WAL.
//!
//! That needs the WAL from the end of the last sealed segment, and the state at that point. The
//! compactor therefore seals the active segment before it drops a record that this segment has
//! superseded. A flag in the manifest says whether that has held. Earlier versions clear the flag
//! whenever they write the manifest.
//!
//! If the WAL is damaged too, the batches before the damage can be kept, so that fewer entries are
//! needed.

use super::batches::intact_batches;
use super::manifest::{Listed, Manifest};
use super::record::AppliedMark;
use super::recover;
use super::scan::Opened;
use super::segment::HEADER_BYTES;
use super::shared::Shared;
use super::{RevisionLog, forget_watermark, segment};
use crate::error::Error;
use crate::space::is_short;
use quorate_base::env::{Disk, File, OpenMode, read_full};
use quorate_raft::{EntryId, LogIndex, mark};
use std::io::ErrorKind;
use std::sync::atomic::Ordering;

const COPY_BYTES: usize = 1 << 20;

/// A log whose sealed segments are the complete state at an entry.
#[derive(Clone)]
pub struct Replayable {
    /// The last entry that the log contains after [`Replayable::discard_active`].
    pub applied: EntryId,
    /// The end of the active segment's batches that are kept, if any are.
    kept_end: Option<u64>,
    dir: String,
    manifest: Manifest,
}

impl Replayable {
    /// Examines the log in `dir` without changing it.
    pub fn find(disk: &dyn Disk, dir: &str) -> Option<Self> {
        let manifest = Manifest::read(disk, dir).ok()??;
        let mark = match manifest.sealed().last() {
            Some(last) => {
                recover::read_sealed(disk, dir, last, true, &mut |_, _| {})
                    .ok()?
                    .0?
            }
            None => manifest
                .installed
                .as_ref()
                .map_or(AppliedMark::default(), |installed| installed.mark),
        };

        manifest.is_replayable.then(|| Self {
            applied: mark.applied,
            kept_end: None,
            dir: dir.to_owned(),
            manifest,
        })
    }

    /// Returns whether `error` is about the active segment.
    pub fn repairs(&self, error: &Error) -> bool {
        let active = segment::path(&self.dir, self.manifest.active().id);
        matches!(error, Error::Corrupt { path, .. } | Error::Read { path, .. } if *path == active)
    }

    /// Returns the same log, but keeps the batches of the active segment that precede its damage.
    #[must_use]
    pub fn with_intact_batches(self, disk: &dyn Disk) -> Self {
        let Listed { id, nonce, .. } = *self.manifest.active();
        let path = segment::path(&self.dir, id);
        let read = |file: Box<dyn File>| {
            let tail = intact_batches(&Opened::new(&*file, &path, id, nonce), file.len().ok()?);
            Some((tail.mark?.applied, tail.end))
        };

        match disk.open(&path, OpenMode::ReadOnly).ok().and_then(read) {
            Some((applied, end)) => Self {
                applied,
                kept_end: Some(end),
                ..self
            },
            None => self,
        }
    }

    /// Durably replaces the active segment of the closed log with one that has only the kept
    /// batches. With a `prefix`, the old file is kept in the root of `disk`, under a name that
    /// starts with it.
    pub fn discard_active(
        mut self,
        disk: &dyn Disk,
        identity: u64,
        prefix: Option<&str>,
    ) -> Result<(), Error> {
        mark!("history: the active segment is rebuilt");
        let dir = &self.dir;
        let old = self.manifest.active();
        let path = segment::path(dir, old.id);

        if let Some(prefix) = prefix {
            let kept = format!("{prefix}{:016x}", old.nonce);
            let exists = |path| disk.exists(path).map_err(Error::read(path));
            if exists(&path)? && !exists(&kept)? {
                disk.hard_link(&path, &kept)
                    .map_err(Error::write("link", &kept))?;
            }
            disk.sync_dir("").map_err(Error::write("sync", &kept))?;
        }

        let id = self.manifest.next_segment;
        let new_path = segment::path(dir, id);
        // The checksums of the kept batches depend on the nonce.
        let nonce = match self.kept_end {
            Some(_) => old.nonce,
            None => segment::nonce(identity, id),
        };
        let file = segment::create(disk, &new_path, id, nonce)?;
        if let Some(end) = self.kept_end {
            mark!("history: the batches before the damage are kept");
            copy_batches(disk, &path, end, &*file, &new_path)?;
            // The watermark has the same nonce, and may claim more bytes than were kept.
            forget_watermark(disk, dir)?;
        }

        // The new file must be durable before the manifest lists it.
        disk.sync_dir(dir).map_err(Error::write("sync", dir))?;
        self.manifest.update(disk, dir, |manifest| {
            manifest.next_segment = id + 1;
            manifest.segments.pop();
            manifest.segments.push(Listed {
                id,
                nonce,
                len: 0,
                compacted_at: 0,
            });
        })
    }
}

/// Durably copies the frames before `end` from the segment at `from` to the same offsets in `to`.
fn copy_batches(
    disk: &dyn Disk,
    from: &str,
    end: u64,
    to: &dyn File,
    to_path: &str,
) -> Result<(), Error> {
    let source = disk
        .open(from, OpenMode::ReadOnly)
        .map_err(Error::read(from))?;

    let mut buffer = vec![0; COPY_BYTES];
    for offset in (HEADER_BYTES..end).step_by(COPY_BYTES) {
        let count = usize::try_from(end - offset).map_or(COPY_BYTES, |it| it.min(COPY_BYTES));
        let bytes = &mut buffer[..count];
        if read_full(&*source, bytes, offset).map_err(Error::read(from))? < count {
            return Err(Error::read(from)(ErrorKind::UnexpectedEof.into()));
        }
        to.write_all_at(bytes, offset)
            .map_err(Error::write("write", to_path))?;
    }

    to.sync_all().map_err(Error::write("sync", to_path))
}

impl RevisionLog {
    /// Returns the last entry in the sealed segments. The WAL should be released only up to it.
    pub fn sealed(&self) -> LogIndex {
        self.shared.progress.lock().sealed
    }

    /// Returns the size at which a segment is full.
    pub fn segment_bytes(&self) -> u64 {
        self.shared.options.segment_bytes
    }

    /// Makes the next batch seal the active segment, if that segment has the entry at `index`.
    pub fn seal_through(&self, index: LogIndex) {
        if self.rolled < index && index <= self.mark.applied.index {
            self.shared
                .seal_request
                .store(self.active.id, Ordering::Release);
        }
    }

    /// Returns whether a seal is waiting for the next batch, which may be empty.
    pub fn awaits_seal(&self) -> bool {
        self.shared.seal_request.load(Ordering::Acquire) == self.active.id
    }
}

impl Shared {
    /// Returns whether a rewrite must wait for the seal of `segment`, and requests that. On a full
    /// disk it does not wait, because the seal needs the space that the rewrite frees.
    pub fn waits_for_seal(&self, segment: u32) -> bool {
        let has_room = || self.disk.space().is_ok_and(|it| !is_short(it, 0));
        let waits = self.options.repairs && self.progress.lock().active <= segment && has_room();
        if waits {
            self.seal_request.fetch_max(segment, Ordering::AcqRel);
        }
        waits
    }
}

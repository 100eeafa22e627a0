//! Lets a member discard a damaged active segment, and rebuild it from its own WAL.
//!
//! That needs the WAL from the end of the last sealed segment, and the state at that point. The
//! compactor therefore seals the active segment before it drops a record that this segment has
//! superseded. A flag in the manifest says whether that has held. Earlier versions clear the flag
//! whenever they write the manifest.

use super::manifest::{Listed, Manifest};
use super::record::AppliedMark;
use super::recover;
use super::shared::Shared;
use super::{RevisionLog, segment};
use crate::error::Error;
use crate::space::is_short;
use quorate_base::env::Disk;
use quorate_raft::{EntryId, LogIndex, mark};
use std::sync::atomic::Ordering;

/// A log whose sealed segments are the complete state at an entry.
pub struct Replayable {
    /// The last entry that the sealed segments contain.
    pub sealed: EntryId,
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
            sealed: mark.applied,
            dir: dir.to_owned(),
            manifest,
        })
    }

    /// Returns whether `error` is about the active segment.
    pub fn repairs(&self, error: &Error) -> bool {
        let active = segment::path(&self.dir, self.manifest.active().id);
        matches!(error, Error::Corrupt { path, .. } | Error::Read { path, .. } if *path == active)
    }

    /// Durably replaces the active segment of the closed log with an empty one. With a `prefix`,
    /// the old file is kept in the root of `disk`, under a name that starts with it.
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
        let nonce = segment::nonce(identity, id);
        segment::create(disk, &segment::path(dir, id), id, nonce)?;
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

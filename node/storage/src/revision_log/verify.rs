//! The read-only check of a log's synced bytes.
//!
//! A start checks what it reads: the outline and footer of each sealed segment, and the active
//! segment. The scrubber and the commands that read a data directory check every frame.

use super::batches::examine_tail;
use super::manifest::{self, Listed, Manifest};
use super::recover::open_listed;
use super::scan::Opened;
use super::segment::{self, HEADER_BYTES, TRAILER_BYTES, Trailer};
use super::watermark::{self, Durable};
use crate::error::Error;
use quorate_base::env::{Disk, OpenMode};
use quorate_raft::LogIndex;
use std::ops::Range;

/// Checks the length and the trailer of a sealed segment.
pub(super) fn outline(segment: &Opened<'_>, listed: &Listed) -> Result<Trailer, Error> {
    let len = segment.file.len().map_err(Error::read(segment.path))?;
    if len != listed.len {
        return Err(segment.corrupt(len.min(listed.len), "a sealed segment has the wrong length"));
    }
    segment::sealed_trailer(segment, len)
}

/// Checks about `budget_bytes` of the frames in `span`, and returns the offset of the next one.
pub(super) fn frames(
    segment: &Opened<'_>,
    span: Range<u64>,
    budget_bytes: u64,
) -> Result<u64, Error> {
    let mut scanner = segment.scan(span.start, span.end);
    while scanner.position() - span.start < budget_bytes && scanner.frame()?.is_some() {}
    Ok(scanner.position())
}

/// Checks all of the closed log in `dir`, which must contain the entry at `synced_min`. Returns a
/// description of each damaged file.
pub fn verify(disk: &dyn Disk, dir: &str, synced_min: LogIndex) -> Vec<String> {
    let manifest = match Manifest::read_file(disk, &manifest::path(dir)) {
        Ok(Some(manifest)) => manifest,
        Ok(None) if synced_min == LogIndex(0) => return Vec::new(),
        Ok(None) => return vec![format!("{} is missing", manifest::path(dir))],
        Err(error) => return vec![error.without_remedy()],
    };

    let mut mark = manifest.installed.as_ref().map(|it| it.mark);
    let mut check = |listed: &Listed| -> Result<(), Error> {
        let path = segment::path(dir, listed.id);
        let file = open_listed(disk, &path, listed, OpenMode::ReadOnly)?;
        file.drop_cache(0, 0).map_err(Error::read(&path))?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);

        if listed == manifest.active() {
            let len = file.len().map_err(Error::read(&path))?;
            let watermark = watermark::read(disk, dir, OpenMode::ReadOnly)?;
            let proved = Durable::proved(&watermark, listed.nonce);
            mark = examine_tail(&opened, len, proved)?.mark.or(mark);
            return Ok(());
        }

        mark = outline(&opened, listed)?.last_mark.or(mark);
        frames(&opened, HEADER_BYTES..listed.len - TRAILER_BYTES, u64::MAX).map(drop)
    };

    let errors = manifest.segments.iter().filter_map(|it| check(it).err());
    let mut damage = Vec::from_iter(errors.map(|error| error.without_remedy()));

    // The last applied entry is known only if every segment could be read.
    let applied = mark.unwrap_or_default().applied.index;
    if damage.is_empty() && applied < synced_min {
        damage.push(format!(
            "{dir} ends at entry {applied}, but the write-ahead log starts after entry {synced_min}"
        ));
    }
    damage
}

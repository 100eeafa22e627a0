//! The manifest: the list of segments that form the log, oldest first.
//!
//! It is replaced atomically by a rename, so a crash leaves either the old list or the new one
//! (D3, D8). The last segment listed receives appends, and all earlier ones are sealed. An unlisted
//! segment file is left over from an incomplete change, and is removed when the log opens.
//!
//! A member also writes a copy. Earlier versions do not update it, so it is used only if it lists
//! exactly the segment files that exist.
//!
//! This module must not know what a segment contains.

use super::frame::{self, APPLIED_BYTES};
use super::record::AppliedMark;
use super::{Installed, segment};
use crate::error::Error;
use quorate_base::checksum::crc32c;
use quorate_base::codec::{u32_at, u64_at};
use quorate_base::env::{Disk, OpenMode, read_full};
use std::collections::BTreeSet;

pub(super) const COPY: &str = "MANIFEST.copy";
const FORMAT: u16 = 1;
const MAGIC: [u8; 8] = *b"QRREVMAN";
const FIXED_BYTES: usize = 40 + APPLIED_BYTES;
const LISTED_BYTES: usize = 32;
/// The maximum manifest size, enough for two million segments. A longer file is damage (F14).
const BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub id: u32,
    pub nonce: u64,
    /// Length of the sealed file; 0 for the segment being appended to.
    pub len: u64,
    /// The compaction revision up to which obsolete versions were removed from this segment.
    pub compacted_at: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Manifest {
    pub generation: u64,
    /// The next segment number. It is above the number of every segment that was ever listed.
    pub next_segment: u32,
    pub installed: Option<Installed>,
    /// Whether the sealed segments have all that the active one has superseded (`replay.rs`).
    pub is_replayable: bool,
    /// The segments in revision order, oldest first.
    pub segments: Vec<Listed>,
}

pub(super) fn path(dir: &str) -> String {
    format!("{dir}/MANIFEST")
}

impl Manifest {
    /// Reads the manifest. If it is missing or damaged, falls back to a current copy.
    pub fn read(disk: &dyn Disk, dir: &str) -> Result<Option<Self>, Error> {
        match Self::read_file(disk, &path(dir)) {
            Err(error) if error.is_damage() && !is_misplaced(&error) => {
                Self::current_copy(disk, dir).map(Some).ok_or(error)
            }
            Ok(None) => Ok(Self::current_copy(disk, dir)),
            read => read,
        }
    }

    /// Returns the manifest's copy, if it lists exactly the segment files that exist.
    fn current_copy(disk: &dyn Disk, dir: &str) -> Option<Self> {
        let copy = Self::read_file(disk, &format!("{dir}/{COPY}")).ok()??;
        let names = disk.list(dir).ok()?;
        let files = BTreeSet::from_iter(names.iter().filter_map(|name| segment::number(name)));
        (files == copy.segments.iter().map(|it| it.id).collect()).then_some(copy)
    }

    pub fn read_file(disk: &dyn Disk, path: &str) -> Result<Option<Self>, Error> {
        if !disk.exists(path).map_err(Error::read(path))? {
            return Ok(None);
        }
        let bytes = read_whole(disk, path, BYTES_MAX)?;
        Self::decode(&bytes, path).map(Some)
    }

    /// Writes the manifest as the next generation. It is durable on return. If the disk is full,
    /// nothing has changed. Any other error is fatal.
    pub fn write(&mut self, disk: &dyn Disk, dir: &str) -> Result<(), Error> {
        self.generation += 1;
        let bytes = self.encode();
        replace_file(disk, dir, "MANIFEST", &bytes)?;

        if !self.is_replayable {
            return Ok(());
        }
        match replace_file(disk, dir, COPY, &bytes) {
            // The change has taken effect. The copy stays outdated, as it does after a crash here.
            Err(error) if error.is_full_disk() => Ok(()),
            copied => copied,
        }
    }

    /// Applies `change` and writes the manifest. An error leaves `self` unchanged, because readers
    /// keep using the segment list.
    pub fn update(
        &mut self,
        disk: &dyn Disk,
        dir: &str,
        change: impl FnOnce(&mut Self),
    ) -> Result<(), Error> {
        let mut changed = self.clone();
        change(&mut changed);
        changed.write(disk, dir)?;
        *self = changed;
        Ok(())
    }

    fn encode(&self) -> Vec<u8> {
        let (mark, meta) = match &self.installed {
            Some(installed) => (installed.mark, installed.meta.as_slice()),
            None => (AppliedMark::default(), &[][..]),
        };

        let mut out = Vec::with_capacity(FIXED_BYTES + meta.len() + self.segments.len() * 32 + 4);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&FORMAT.to_le_bytes());
        out.extend([self.installed.is_some(), self.is_replayable].map(u8::from));
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&self.generation.to_le_bytes());
        out.extend_from_slice(&self.next_segment.to_le_bytes());
        out.extend_from_slice(&count(self.segments.len()).to_le_bytes());
        out.extend_from_slice(&count(meta.len()).to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        frame::encode_applied(&mut out, &mark);

        out.extend_from_slice(meta);
        for listed in &self.segments {
            out.extend_from_slice(&listed.id.to_le_bytes());
            out.extend_from_slice(&[0; 4]);
            out.extend_from_slice(&listed.nonce.to_le_bytes());
            out.extend_from_slice(&listed.len.to_le_bytes());
            out.extend_from_slice(&listed.compacted_at.to_le_bytes());
        }

        let crc = crc32c(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes and validates a manifest. `path` is used only in errors.
    fn decode(bytes: &[u8], path: &str) -> Result<Self, Error> {
        let corrupt = |what| Error::Corrupt {
            path: path.to_owned(),
            segment: 0,
            offset: 0,
            what,
        };

        let body_len = bytes.len().checked_sub(4).filter(|len| *len >= FIXED_BYTES);
        let body = &bytes[..body_len.ok_or_else(|| corrupt("manifest"))?];
        if body[..8] != MAGIC || crc32c(body) != u32_at(bytes, body.len()) {
            return Err(corrupt("manifest checksum mismatch"));
        }
        let found = u16::from_le_bytes([body[8], body[9]]);
        if found != FORMAT {
            return Err(Error::Version {
                path: path.to_owned(),
                found,
                known: FORMAT,
            });
        }

        let segment_count = u32_at(body, 28) as usize;
        let meta_len = u32_at(body, 32) as usize;
        if body.len() != FIXED_BYTES + meta_len + segment_count * LISTED_BYTES {
            return Err(corrupt("invalid manifest length"));
        }
        let (fixed, rest) = body.split_at(FIXED_BYTES);
        let (meta, segments) = rest.split_at(meta_len);
        let mark = frame::decode_applied(&fixed[40..]).ok_or_else(|| corrupt("manifest"))?;
        let installed = (body[10] == 1).then(|| Installed {
            mark,
            meta: meta.to_vec(),
        });

        let listed = |entry: &[u8; LISTED_BYTES]| Listed {
            id: u32_at(entry, 0),
            nonce: u64_at(entry, 8),
            len: u64_at(entry, 16),
            compacted_at: u64_at(entry, 24),
        };
        let (entries, _) = segments.as_chunks();
        let segments: Vec<_> = entries.iter().map(listed).collect();

        // The last segment is the active one. All others are sealed, so they have a length.
        let next_segment = u32_at(body, 24);
        let is_valid = !segments.is_empty()
            && segments.iter().all(|it| it.id < next_segment)
            && segments.iter().rev().skip(1).all(|it| it.len > 0);
        match is_valid {
            true => Ok(Self {
                generation: u64_at(body, 16),
                next_segment,
                installed,
                is_replayable: body[11] == 1,
                segments,
            }),
            false => Err(corrupt("invalid segment list")),
        }
    }

    pub fn active(&self) -> &Listed {
        self.segments
            .last()
            .expect("a manifest lists at least the segment being appended to")
    }

    pub fn sealed(&self) -> &[Listed] {
        &self.segments[..self.segments.len().saturating_sub(1)]
    }
}

/// A directory in place of the manifest could not be replaced later.
fn is_misplaced(error: &Error) -> bool {
    matches!(error, Error::Read { source, .. } if source.kind() == std::io::ErrorKind::IsADirectory)
}

/// Replaces a file in `dir` atomically: writes and syncs a temporary file, renames it, and syncs
/// the directory.
pub(super) fn replace_file(
    disk: &dyn Disk,
    dir: &str,
    name: &str,
    bytes: &[u8],
) -> Result<(), Error> {
    let path = format!("{dir}/{name}");
    let new = format!("{dir}/{name}.new");

    let file = disk
        .open(&new, OpenMode::OpenOrCreate)
        .map_err(Error::write("create", &new))?;
    file.set_len(0).map_err(Error::write("cut", &new))?;
    file.write_all_at(bytes, 0)
        .map_err(Error::write("write", &new))?;
    file.sync_all().map_err(Error::write("sync", &new))?;

    disk.rename(&new, &path)
        .map_err(Error::write("rename", &new))?;
    disk.sync_dir(dir).map_err(Error::write("sync", dir))
}

/// Reads an entire file from the device (W6). Rejects a file that is longer than `bytes_max`.
pub(super) fn read_whole(disk: &dyn Disk, path: &str, bytes_max: u64) -> Result<Vec<u8>, Error> {
    let file = disk
        .open(path, OpenMode::ReadOnly)
        .map_err(Error::read(path))?;
    let len = file.len().map_err(Error::read(path))?;
    if len > bytes_max {
        let what = "the file is too large";
        return Err(Error::Corrupt {
            path: path.to_owned(),
            segment: 0,
            offset: bytes_max,
            what,
        });
    }

    file.drop_cache(0, 0).map_err(Error::read(path))?;
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
    let read = read_full(file.as_ref(), &mut bytes, 0).map_err(Error::read(path))?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Removes segment files that the manifest does not list, and temporary files left by a crash.
pub(super) fn remove_orphans(disk: &dyn Disk, dir: &str, keep: &[Listed]) -> Result<(), Error> {
    for name in disk.list(dir).map_err(Error::read(dir))? {
        let is_orphan = match segment::number(&name) {
            Some(id) => !keep.iter().any(|listed| listed.id == id),
            None => name.ends_with(".new"),
        };
        if is_orphan {
            let path = format!("{dir}/{name}");
            disk.remove(&path).map_err(Error::write("remove", &path))?;
        }
    }
    Ok(())
}

fn count(count: usize) -> u32 {
    u32::try_from(count).expect("manifests are bounded far below 4 GiB")
}

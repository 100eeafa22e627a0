//! A snapshot file that is being written. It gets its name only when it is complete and durable.

use quorate_node::snapshot::Format;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The most bytes to write between syncs. Syncing gigabytes at once would delay the syncs of a
/// member on the same disk.
const UNSYNCED_BYTES_MAX: usize = 2 << 20;

/// A temporary file next to `target`. Dropping it before [`Part::finish`] deletes the file.
pub struct Part {
    file: tempfile::NamedTempFile,
    target: PathBuf,
    unsynced_bytes: usize,
}

impl Part {
    pub fn new(target: &Path) -> io::Result<Self> {
        let target = std::path::absolute(target)?;
        let is_replaceable = target
            .metadata()
            .map_or(true, |metadata| metadata.is_file());
        let dir = target.parent().filter(|_| is_replaceable);
        let dir =
            dir.ok_or_else(|| io::Error::other("not a regular file. Specify a file path."))?;
        Ok(Self {
            file: tempfile::NamedTempFile::with_prefix_in("saving-", dir)?,
            target,
            unsynced_bytes: 0,
        })
    }

    pub fn path(&self) -> &Path {
        self.file.path()
    }

    pub fn write(&mut self, piece: &[u8]) -> io::Result<()> {
        self.file.write_all(piece)?;
        self.unsynced_bytes += piece.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            self.file.as_file().sync_data()?;
        }
        Ok(())
    }

    pub fn format(&self) -> io::Result<Format> {
        let mut start = [0; 8];
        self.file.as_file().read_exact_at(&mut start, 0)?;
        Ok(Format::of_start(start))
    }

    /// Syncs the file, renames it to its target, and returns its size in bytes.
    pub fn finish(self) -> io::Result<u64> {
        self.file.as_file().sync_all()?;
        let saved = self.file.persist(&self.target)?;
        File::open(self.target.parent().unwrap_or(&self.target))?.sync_all()?;
        Ok(saved.metadata()?.len())
    }
}

//! The snapshot file format used for backups.
//!
//! A file contains a magic number, the manifest length, the manifest and the chunks. As etcdctl
//! requires, it is then padded with zeros to a multiple of 512 bytes and ends with the SHA-256 of
//! all preceding bytes.
//!
//! This module must not know where the file is stored or how the revision log in it is used.

use super::revision_log::{MANIFEST_BYTES_MAX, Options, Snapshot, SnapshotReceiver};
use crate::error::Error;
use bytes::Bytes;
use quorate_base::env::Disk;
use ring::digest::{Context, SHA256};
use std::io::Read;
use std::sync::Arc;

/// The first eight bytes of a snapshot file, which identify its format.
pub const ARCHIVE_MAGIC: [u8; 8] = *b"QUORATE1";
/// The block size to which a snapshot file is padded before its SHA-256, as etcdctl requires.
pub const ARCHIVE_ALIGN_BYTES: u64 = 512;

/// Streams a snapshot in the backup file format, one buffer at a time.
pub struct Archive {
    snapshot: Snapshot,
    head: Option<Bytes>,
    next_chunk: u32,
    remaining_bytes: u64,
    /// The running SHA-256 of the file, or `None` once it has been emitted at the end.
    digest: Option<Context>,
}

impl Archive {
    /// Prepares to stream `snapshot` as a file. Chunks are read from disk only when requested.
    pub fn new(snapshot: Snapshot) -> Self {
        let manifest = snapshot.manifest();
        let length = (manifest.len() as u64).to_le_bytes();
        let head = [&ARCHIVE_MAGIC[..], &length, &manifest].concat();
        let bytes = head.len() as u64 + snapshot.wire_bytes();
        Self {
            snapshot,
            head: Some(head.into()),
            next_chunk: 0,
            remaining_bytes: bytes.next_multiple_of(ARCHIVE_ALIGN_BYTES),
            digest: Some(Context::new(&SHA256)),
        }
    }

    /// Returns the snapshot that the file holds.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Returns the number of bytes left, excluding the digest.
    pub fn remaining_bytes(&self) -> u64 {
        self.remaining_bytes
    }

    /// Returns the next bytes of the snapshot file, or `None` after its final SHA-256 digest.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        // After the padding, return the digest once, and then `None`.
        let Some(digest) = self.digest.as_mut().filter(|_| self.remaining_bytes > 0) else {
            return Ok(self
                .digest
                .take()
                .map(|digest| digest.finish().as_ref().to_vec().into()));
        };

        let piece = if let Some(head) = self.head.take() {
            head
        } else if self.next_chunk < self.snapshot.chunk_count() {
            self.next_chunk += 1;
            self.snapshot.chunk(self.next_chunk - 1, false)?
        } else {
            vec![0; self.remaining_bytes as usize].into()
        };

        digest.update(&piece);
        self.remaining_bytes -= piece.len() as u64;
        Ok(Some(piece))
    }
}

/// Unpacks a snapshot file into a revision log in `dir`, verifying every record. `file` must be
/// positioned after the magic number.
pub fn unpack_archive(
    mut file: impl Read,
    disk: Arc<dyn Disk>,
    dir: &str,
    options: &Options,
) -> Result<(), Error> {
    let mut read = |count: usize| {
        let mut bytes = vec![0; count];
        file.read_exact(&mut bytes)
            .map(|()| bytes)
            .map_err(Error::read("the snapshot"))
    };

    // The length is not verified yet, so limit the allocation for the manifest.
    let length = quorate_base::codec::u64_at(&read(8)?, 0).min(MANIFEST_BYTES_MAX);
    let manifest = read(length as usize)?;

    let mut receiver = SnapshotReceiver::begin(disk, dir, &manifest, &mut || Ok(()))?;
    receiver.write_all(read)?;
    receiver.install(options).map(drop)
}

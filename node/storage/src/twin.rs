//! Small records that are stored in two copies: identity, term and vote, peers, and watermarks.
//!
//! Each copy holds its type, owner and generation under one checksum. The two files are overwritten
//! in place, so a full disk does not prevent a member from starting or from recognizing its peers.
//!
//! [`Twin`] writes and syncs one copy and then the other. Anything that depends on the new content
//! is sent only after both syncs. Losing one copy is therefore always safe: either the other copy
//! has the same content, or nothing has relied on the lost one yet. If both are missing, the caller
//! must determine by other means whether the record ever existed.
//!
//! [`Claim`] is for statements that remain true whenever they reach the disk. A sync is optional.
//!
//! This module must not know what a record contains.
//!
//! Caveat: copy-on-write file systems (btrfs, ZFS) need free space even to overwrite a file.

use super::error::{Error, IoContext, is_full};
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_base::codec::{Codec, Reader};
use quorate_base::env::{Disk, File, OpenMode, read_full};
use std::io;
use std::sync::Arc;

/// The size of the header: magic, version, checksum and length.
const HEADER_BYTES: usize = 16;
const SECTOR_BYTES: usize = 512;
/// At most this many bytes of a file are read.
const FILE_BYTES_MAX: u64 = 1 << 20;
const ITEMS_MAX: usize = 1 << 16;

pub(crate) trait Small: Codec + Clone + PartialEq {
    const MAGIC: [u8; 7];
    /// The latest format version of this record type that this binary can read.
    const VERSION: u8 = 1;

    /// Returns the version with which this value is written.
    fn version(&self) -> u8 {
        Self::VERSION
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record<T> {
    /// The ID of the data directory that the record belongs to.
    pub owner: [u8; 16],
    pub generation: u64,
    pub content: T,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    Missing,
    /// The copy is corrupt, or belongs to another data directory.
    Damaged,
    Newer(u8),
}

impl<T: Small> Record<T> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0; HEADER_BYTES];
        bytes[..7].copy_from_slice(&T::MAGIC);
        bytes[7] = self.content.version();
        self.owner.write(&mut bytes);
        self.generation.write(&mut bytes);
        self.content.write(&mut bytes);

        // The checksum covers the length, so it is computed last.
        let length = u32::try_from(bytes.len() - HEADER_BYTES).expect("small records are small");
        bytes[12..16].copy_from_slice(&length.to_le_bytes());
        let crc = checksum(&bytes);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes one copy. Ignores any bytes after the record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Flaw> {
        let header = bytes.first_chunk::<HEADER_BYTES>().ok_or(Flaw::Damaged)?;
        let [magic @ .., version, c0, c1, c2, c3, l0, l1, l2, l3] = *header;
        let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        let bytes = bytes
            .get(..HEADER_BYTES.saturating_add(length))
            .ok_or(Flaw::Damaged)?;

        // The checksum is verified first, so that a damaged version does not pass for a newer one.
        if magic != T::MAGIC || checksum(bytes) != u32::from_le_bytes([c0, c1, c2, c3]) {
            return Err(Flaw::Damaged);
        }
        if version > T::VERSION {
            return Err(Flaw::Newer(version));
        }

        let record = Reader::new(&bytes[HEADER_BYTES..], ITEMS_MAX).read_all();
        let (owner, (generation, content)) = record.map_err(|_| Flaw::Damaged)?;
        Ok(Self {
            owner,
            generation,
            content,
        })
    }
}

/// Returns the checksum of a record, excluding its checksum field.
fn checksum(bytes: &[u8]) -> u32 {
    crc32c_append(crc32c(&bytes[..8]), &bytes[12..])
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found<T>(pub [Result<Record<T>, Flaw>; 2]);

impl<T: Small> Found<T> {
    /// Reads both copies from the device. With [`OpenMode::Existing`], first syncs any data that an
    /// earlier process left in the page cache. A copy with another owner counts as damaged.
    pub(crate) fn read(
        disk: &dyn Disk,
        name: &str,
        owner: Option<[u8; 16]>,
        mode: OpenMode,
    ) -> Result<Self, Error> {
        let copy = |number| -> Result<_, Error> {
            let Some(bytes) = read(disk, &copy_name(name, number), mode)? else {
                return Ok(Err(Flaw::Missing));
            };
            let record = Record::decode(&bytes);
            let is_ours = |record: &Record<T>| owner.is_none_or(|owner| record.owner == owner);
            Ok(match record {
                Ok(record) if !is_ours(&record) => Err(Flaw::Damaged),
                record => record,
            })
        };
        Ok(Self([copy(0)?, copy(1)?]))
    }

    /// Returns the valid copy with the highest generation.
    pub(crate) fn newest(&self) -> Option<&Record<T>> {
        let good = self.0.iter().filter_map(|copy| copy.as_ref().ok());
        good.max_by_key(|record| record.generation)
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.0.iter().all(|copy| matches!(copy, Err(Flaw::Missing)))
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.0[0].is_ok() && self.0[0] == self.0[1]
    }
}

/// A record stored in two copies, both of which are synced at every write.
pub(crate) struct Twin<T> {
    disk: Arc<dyn Disk>,
    name: String,
    current: Record<T>,
    /// An upper bound on the write counter in either copy on disk.
    generation: u64,
    is_good: [bool; 2],
}

impl<T: Small> Twin<T> {
    /// Creates a record in memory. The first [`Twin::write`] or [`Twin::repair`] stores it.
    pub(crate) fn new(disk: Arc<dyn Disk>, name: &str, owner: [u8; 16], content: T) -> Self {
        Self {
            disk,
            name: name.to_owned(),
            current: Record {
                owner,
                generation: 1,
                content,
            },
            generation: 1,
            is_good: [false; 2],
        }
    }

    /// Opens a record from the copies `found` on disk. Returns `None` if neither is valid.
    pub(crate) fn adopt(disk: Arc<dyn Disk>, name: &str, found: &Found<T>) -> Option<Self> {
        let newest = found.newest()?;
        Some(Self {
            disk,
            name: name.to_owned(),
            current: newest.clone(),
            generation: newest.generation,
            is_good: [0, 1].map(|number| found.0[number].as_ref() == Ok(newest)),
        })
    }

    pub(crate) const fn current(&self) -> &Record<T> {
        &self.current
    }

    /// Returns whether the last write failed. The disk then holds the old or the new content.
    pub(crate) const fn is_in_doubt(&self) -> bool {
        self.generation != self.current.generation
    }

    /// Repairs any missing, damaged or outdated copy. Durable on return.
    pub(crate) fn repair(&mut self) -> Result<(), Error> {
        match self.is_good {
            [true, true] => Ok(()),
            _ => self.put(&self.current.clone()),
        }
    }

    /// Reads both copies again, and repairs those that were written and have been damaged since.
    pub(crate) fn scrub(&mut self) -> Result<(), Error> {
        // A difference indicates damage only if both copies were written successfully.
        let found = Found::<T>::read(&*self.disk, &self.name, None, OpenMode::ReadOnly);
        let Some(found) = found.ok().filter(|_| self.is_good == [true; 2]) else {
            return Ok(());
        };

        self.is_good = found.0.map(|copy| copy.as_ref() == Ok(&self.current));
        if self.is_good != [true; 2] {
            let file = self.disk.display(&self.name);
            tracing::warn!(file, "a copy of this file is damaged; rewriting it");
        }
        self.repair()
    }

    /// Replaces the content. Durable on return. After an error, the disk holds the old or new
    /// content.
    pub(crate) fn write(&mut self, content: T) -> Result<(), Error> {
        // The generation advances even if the write fails, because one copy may then have it.
        self.generation += 1;
        let record = Record {
            owner: self.current.owner,
            generation: self.generation,
            content,
        };
        self.put(&record)?;
        self.current = record;
        Ok(())
    }

    /// Writes both copies. The only valid copy is not overwritten until the other one is valid.
    fn put(&mut self, record: &Record<T>) -> Result<(), Error> {
        let bytes = record.encode();
        let first = usize::from(self.is_good == [true, false]);
        for number in [first, 1 - first] {
            let name = copy_name(&self.name, number);
            let shown = || self.disk.display(&name);

            // If a step fails, this copy stays marked as bad.
            self.is_good[number] = false;
            if self.disk.exists(&name).context("look for", shown)? {
                let file = self
                    .disk
                    .open(&name, OpenMode::Existing)
                    .context("open", shown)?;
                overwrite(&*file, &bytes).context("write", shown)?;
                file.sync().context("sync", shown)?;
            } else {
                create(&*self.disk, &name, &bytes)?;
            }
            self.is_good[number] = true;
        }
        Ok(())
    }
}

/// A two-copy record for facts that stay true, such as "synced up to here". Writes alternate
/// between the copies without a sync, so an interrupted write leaves the older value intact.
pub(crate) struct Claim<T> {
    files: [Box<dyn File>; 2],
    path: String,
    owner: [u8; 16],
    generation: u64,
    content: std::marker::PhantomData<T>,
}

impl<T: Small> Claim<T> {
    /// Opens or creates both files, continuing from the generation in `found`. New files become
    /// durable when the directory is synced.
    pub(crate) fn open(
        disk: &dyn Disk,
        name: &str,
        owner: [u8; 16],
        found: &Found<T>,
    ) -> Result<Self, Error> {
        let file = |number| {
            let name = copy_name(name, number);
            disk.open(&name, OpenMode::OpenOrCreate)
                .context("open", || disk.display(&name))
        };
        Ok(Self {
            files: [file(0)?, file(1)?],
            path: disk.display(name),
            owner,
            generation: found.newest().map_or(0, |record| record.generation),
            content: std::marker::PhantomData,
        })
    }

    /// Writes `content` without a sync. On a full disk, the older value remains, which is safe.
    pub(crate) fn write(&mut self, content: T) -> Result<(), Error> {
        self.generation += 1;
        let record = Record {
            owner: self.owner,
            generation: self.generation,
            content,
        };
        match overwrite(self.newest(), &record.encode()) {
            Err(error) if is_full(&error) => Ok(()),
            written => written.context("write", || self.path.clone()),
        }
    }

    /// Writes `content` to both copies like [`Self::write`], and syncs each before the next.
    pub(crate) fn write_durably(&mut self, content: &T) -> Result<(), Error> {
        for _ in 0..self.files.len() {
            self.write(content.clone())?;
            self.newest().sync().context("sync", || self.path.clone())?;
        }
        Ok(())
    }

    fn newest(&self) -> &dyn File {
        &*self.files[usize::from(self.generation.is_multiple_of(2))]
    }
}

fn copy_name(name: &str, number: usize) -> String {
    match number {
        0 => name.to_owned(),
        _ => format!("{name}.copy"),
    }
}

/// Reads a file from the device. Returns `None` if it does not exist. Returns no bytes if it is
/// unreadable, so that the other copy is used.
///
/// # Errors
/// Fails if the path is a directory, because that could not be replaced later.
pub(crate) fn read(disk: &dyn Disk, name: &str, mode: OpenMode) -> Result<Option<Vec<u8>>, Error> {
    let shown = || disk.display(name);
    if !disk.exists(name).context("look for", shown)? {
        return Ok(None);
    }

    let file = disk.open(name, mode).context("open", shown)?;
    if mode == OpenMode::Existing {
        file.sync().context("sync", shown)?;
    }

    let read = || -> io::Result<Vec<u8>> {
        file.drop_cache(0, 0)?;
        let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
        read_full(&*file, &mut bytes, 0)?;
        Ok(bytes)
    };
    match read() {
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
            Err(Error::io("read", shown(), error))
        }
        read => Ok(Some(read.unwrap_or_default())),
    }
}

/// Overwrites a file in place. A file that must grow gets 25% extra space, rounded up to sectors,
/// so that later updates still fit on a full disk when their variable-length numbers get longer.
fn overwrite(file: &dyn File, bytes: &[u8]) -> io::Result<()> {
    if file.len()? >= bytes.len() as u64 {
        return file.write_all_at(bytes, 0);
    }
    let length = (bytes.len() + bytes.len() / 4).next_multiple_of(SECTOR_BYTES);
    let mut bytes = bytes.to_vec();
    bytes.resize(length, 0);
    file.write_all_at(&bytes, 0)
}

/// Creates a small file, or replaces it, by an atomic rename; durable on return.
pub(crate) fn create(disk: &dyn Disk, name: &str, bytes: &[u8]) -> Result<(), Error> {
    let shown = || disk.display(name);
    let temporary = format!("{name}.new");
    let file = disk
        .open(&temporary, OpenMode::OpenOrCreate)
        .context("create", shown)?;
    file.set_len(0).context("write", shown)?;
    overwrite(&*file, bytes).context("write", shown)?;
    file.sync_all().context("sync", shown)?;

    disk.rename(&temporary, name).context("rename", shown)?;
    let dir = name.rsplit_once('/').map_or("", |(dir, _)| dir);
    disk.sync_dir(dir).context("sync", || disk.display(dir))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_base::env::sim::{Loss, SimDisk};

    const NAME: &str = "record";
    const OWNER: [u8; 16] = [7; 16];

    impl Small for Bytes {
        const MAGIC: [u8; 7] = *b"QRT-TST";
    }

    fn found(disk: &SimDisk) -> Found<Bytes> {
        Found::read(disk, NAME, Some(OWNER), OpenMode::ReadOnly).unwrap()
    }

    fn content(disk: &SimDisk) -> [Bytes; 2] {
        found(disk).0.map(|copy| copy.unwrap().content)
    }

    #[test]
    fn every_bit_flip_and_truncation_of_a_state_file_is_detected() {
        let record = Record {
            owner: OWNER,
            generation: 300,
            content: Bytes::from_static(b"content"),
        };
        let bytes = record.encode();
        assert_eq!(Record::decode(&bytes), Ok(record));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let read = Record::<Bytes>::decode(&flipped);
            assert_eq!(read, Err(Flaw::Damaged), "bit {bit}");
        }
        for length in 0..bytes.len() {
            let read = Record::<Bytes>::decode(&bytes[..length]);
            assert_eq!(read, Err(Flaw::Damaged), "cut to {length}");
        }
    }

    #[test]
    fn state_file_from_another_data_directory_counts_as_damaged() {
        let disk = SimDisk::new(0);
        let mut other = Twin::new(disk.door(), NAME, [8; 16], Bytes::from_static(b"theirs"));
        other.repair().unwrap();
        assert_eq!(found(&disk).0, [Err(Flaw::Damaged), Err(Flaw::Damaged)]);
        assert!(!found(&disk).is_missing());
    }

    #[test]
    fn power_loss_during_a_write_leaves_the_old_or_new_content() {
        let old = Bytes::from(vec![1; 200]);
        let new = Bytes::from(vec![2; 150]);
        // Run with no damaged copy, and with each copy damaged beforehand.
        for damaged in [None, Some("record"), Some("record.copy")] {
            for changes in 0.. {
                let disk = SimDisk::new(0);
                let mut twin = Twin::new(disk.door(), NAME, OWNER, Bytes::new());
                twin.write(old.clone()).unwrap();
                if let Some(name) = damaged {
                    disk.overwrite(name, vec![9; 7]);
                }
                let mut twin = Twin::adopt(disk.door(), NAME, &found(&disk)).unwrap();
                disk.stop_after(changes);
                let written = twin.write(new.clone());
                disk.lose_power(Loss::Torn);
                if written.is_ok() {
                    assert_eq!(content(&disk), [new.clone(), new.clone()]);
                    break;
                }
                let found = found(&disk);
                let newest = found.newest().map(|record| &record.content);
                assert!(
                    newest == Some(&old) || newest == Some(&new),
                    "{damaged:?}, {changes} changes: {found:?}"
                );
            }
        }
    }

    #[test]
    fn two_interrupted_writes_still_leave_one_valid_copy_of_a_record() {
        let old = Bytes::from(vec![1; 200]);
        let new = Bytes::from(vec![2; 200]);
        for first in 0..4 {
            for second in 0..4 {
                let disk = SimDisk::new(0);
                let mut twin = Twin::new(disk.door(), NAME, OWNER, old.clone());
                twin.repair().unwrap();
                disk.stop_after(first);
                assert!(twin.write(new.clone()).is_err());
                // The process keeps running after the failed write, and then the power fails.
                disk.lose_power(Loss::Nothing);
                disk.stop_after(second);
                assert!(twin.write(old.clone()).is_err());
                disk.lose_power(Loss::Torn);
                assert!(found(&disk).newest().is_some(), "{first}, {second}");
            }
        }
    }

    #[test]
    fn existing_record_can_be_updated_on_a_full_disk() {
        let disk = SimDisk::new(0);
        let mut twin = Twin::new(disk.door(), NAME, OWNER, Bytes::from(vec![1; 200]));
        twin.repair().unwrap();
        disk.set_full(true);
        for length in [200, 100, 220] {
            let new = Bytes::from(vec![2; length]);
            twin.write(new.clone()).unwrap();
            assert_eq!(content(&disk), [new.clone(), new]);
        }
    }

    #[test]
    fn interrupted_unsynced_write_leaves_the_previous_value_readable() {
        let disk = SimDisk::new(0);
        let mut claim = Claim::open(&disk, NAME, OWNER, &found(&disk)).unwrap();
        let claims = [1, 2, 3].map(|number| Bytes::from(vec![number; 40]));
        claim.write(claims[0].clone()).unwrap();
        claim.write(claims[1].clone()).unwrap();
        disk.stop_after(0);
        assert!(claim.write(claims[2].clone()).is_err());
        disk.lose_power(Loss::Nothing);
        assert_eq!(found(&disk).newest().unwrap().content, claims[1]);
        // After reopening, a write must supersede the surviving copy.
        let mut claim = Claim::open(&disk, NAME, OWNER, &found(&disk)).unwrap();
        claim.write(claims[2].clone()).unwrap();
        assert_eq!(found(&disk).newest().unwrap().content, claims[2]);
    }
}

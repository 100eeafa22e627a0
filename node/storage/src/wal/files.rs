//! Creates, recycles and preallocates WAL segment files (W8, W9).
//!
//! A spare file is fully allocated. It contains zeros, or records from its previous use, which
//! never validate again. Its header is written before it is renamed, so a visible segment is always
//! valid.
//!
//! A released segment becomes a spare file at once, so a restart never has to read it. It can be
//! *kept* from reuse for a while, so that a follower that lags can still be sent its entries.

use super::WalOptions;
use super::fold::SegmentState;
use super::segment::{self, SegmentHeader};
use crate::error::{Error, IoContext, is_full};
use crate::space::{UNSYNCED_BYTES_MAX, has_room};
use quorate_base::env::{Disk, File, OpenMode};
use quorate_raft::LogIndex;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;

const SPARES_MAX: usize = 4;
const SPARE_PREFIX: &str = "spare-";
const TEMPORARY: &str = "spare.new";

/// A new segment, durable and visible, without records.
pub(crate) struct NewSegment {
    pub file: Box<dyn File>,
    pub path: String,
    pub header: SegmentHeader,
    /// The header's checksum, which starts the segment's checksum chain.
    pub chain: u32,
}

struct Spare {
    number: u32,
    bytes: u64,
}

pub(crate) struct Files {
    disk: Arc<dyn Disk>,
    dir: String,
    spares: Vec<Spare>,
    /// The released segments whose files are not reused yet, oldest first.
    kept: VecDeque<(SegmentState, Spare)>,
    next_spare: u32,
    next_id: u32,
    standard_bytes: u64,
    /// The number of bytes allocated so far for the next spare file.
    zeroed_bytes: u64,
}

impl Files {
    /// Manages the files `names` that exist in `dir`. The next segment gets the number `next_id`.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: &str,
        names: &[String],
        next_id: u32,
        standard_bytes: u32,
    ) -> Result<Self, Error> {
        let mut files = Self {
            disk,
            dir: dir.to_owned(),
            spares: Vec::new(),
            kept: VecDeque::new(),
            next_spare: 1,
            next_id,
            standard_bytes: u64::from(standard_bytes),
            zeroed_bytes: 0,
        };

        // An incomplete spare file is started over instead of continued.
        if names.iter().any(|name| name == TEMPORARY) {
            files.discard_temporary();
        }

        for number in names.iter().filter_map(|name| parse_spare(name)) {
            let path = files.path(&spare_name(number));
            let bytes = files
                .disk
                .open(&path, OpenMode::Existing)
                .and_then(|file| file.len())
                .context("open", || files.disk.display(&path))?;
            files.next_spare = files.next_spare.max(number.saturating_add(1));

            if bytes < files.standard_bytes || files.spares.len() >= SPARES_MAX {
                // The file is left from when the volume was smaller, or was kept for a follower.
                let removed = files.disk.remove(&path);
                removed.context("remove", || files.disk.display(&path))?;
                continue;
            }
            files.spares.push(Spare { number, bytes });
        }
        Ok(files)
    }

    pub(crate) const fn next_id(&self) -> u32 {
        self.next_id
    }

    /// Ensures that each length in `wanted` has its own spare segment file that is long enough.
    pub(crate) fn provide(&mut self, wanted: &[u32]) -> Result<(), Error> {
        let mut unassigned: Vec<u64> = self.spares.iter().map(|spare| spare.bytes).collect();
        for &bytes in wanted {
            let bytes = u64::from(bytes);
            let fitting = unassigned
                .iter()
                .enumerate()
                .filter(|(_, size)| **size >= bytes);
            if let Some((found, _)) = fitting.min_by_key(|(_, size)| **size) {
                unassigned.swap_remove(found);
            } else {
                self.allocate(bytes, bytes)?;
            }
        }
        Ok(())
    }

    /// Returns `true` if a spare segment file is ready. Otherwise allocates a bit more of one.
    pub(crate) fn prepare_piece(&mut self) -> Result<bool, Error> {
        let bytes = self.standard_bytes;
        let has_spare = self.spares.iter().any(|spare| spare.bytes >= bytes);
        if !has_spare {
            self.allocate(bytes, bytes.min(self.zeroed_bytes + UNSYNCED_BYTES_MAX))?;
        } else if self.zeroed_bytes > 0 {
            self.discard_temporary();
        }
        Ok(has_spare)
    }

    /// Removes an incomplete spare file. If that fails, the next allocation starts it over.
    fn discard_temporary(&mut self) {
        self.zeroed_bytes = 0;
        let _ = self.disk.remove(&self.path(TEMPORARY));
    }

    /// Zero-fills a new spare file up to offset `end`, continuing where the last call stopped. The
    /// file is usable once it is `bytes` long. If there is not enough space, the partial file is
    /// discarded, and the existing spare files are unchanged.
    fn allocate(&mut self, bytes: u64, end: u64) -> Result<(), Error> {
        let start = std::mem::take(&mut self.zeroed_bytes).min(end);
        let temporary = self.path(TEMPORARY);
        let shown = || self.disk.display(&temporary);
        let no_space = Error::NoSpace {
            path: self.disk.display(&self.dir),
            bytes,
        };

        if !has_room(&*self.disk, bytes - start).context("check the capacity of", shown)? {
            if start > 0 {
                self.discard_temporary();
            }
            return Err(no_space);
        }

        let file = match self.disk.open(&temporary, OpenMode::OpenOrCreate) {
            Err(error) if is_full(&error) => return Err(no_space),
            opened => opened.context("create", shown)?,
        };

        let allocated = file.set_len(start).and_then(|()| file.allocate_zeroed(end));
        if let Err(error) = allocated {
            if !is_full(&error) {
                return Err(Error::io("allocate", shown(), error));
            }
            drop(file);
            self.discard_temporary();
            return Err(no_space);
        }

        file.sync_all().context("sync", shown)?;
        drop(file);

        if end < bytes {
            self.zeroed_bytes = end;
            return Ok(());
        }

        // Only a complete file gets the name of a spare.
        let number = self.next_spare;
        self.rename(TEMPORARY, &spare_name(number))?;
        self.next_spare += 1;
        self.spares.push(Spare { number, bytes });
        Ok(())
    }

    /// Turns a spare file into the next segment, which is durable and visible on return. Running
    /// out of space here is fatal, because callers must reserve it before they write anything.
    pub(crate) fn begin(
        &mut self,
        options: &WalOptions,
        at_least: u32,
        mut header: SegmentHeader,
    ) -> Result<NewSegment, Error> {
        assert_eq!(
            header.id, self.next_id,
            "segments are numbered without holes"
        );

        let wanted = at_least.max(options.segment_bytes);
        self.provide(&[wanted]).map_err(|error| match error {
            Error::NoSpace { path, .. } => {
                Error::io("allocate a segment in", path, ErrorKind::StorageFull.into())
            }
            other => other,
        })?;
        let spare = self.take_spare(wanted);
        header.capacity = u32::try_from(spare.bytes).expect("spares are taken by a 32-bit length");

        // The header is durable before the rename, so a crash cannot leave an invalid segment.
        let name = spare_name(spare.number);
        let path = self.path(&name);
        let shown = || self.disk.display(&path);
        let file = self
            .disk
            .open(&path, OpenMode::Existing)
            .context("open", shown)?;
        let (block, chain) = header.encode();
        file.write_all_at(&block, 0).context("write", shown)?;
        file.sync_all().context("sync", shown)?;

        let segment_name = segment::file_name(header.id);
        self.rename(&name, &segment_name)?;
        self.sync_names()?;
        self.next_id += 1;

        let path = self.disk.display(&self.path(&segment_name));
        Ok(NewSegment {
            file,
            path,
            header,
            chain,
        })
    }

    fn sync_names(&self) -> Result<(), Error> {
        self.disk
            .sync_dir(&self.dir)
            .context("sync", || self.disk.display(&self.dir))
    }

    /// Removes the smallest spare file of at least `wanted` bytes from the list. One must exist.
    fn take_spare(&mut self, wanted: u32) -> Spare {
        let fits =
            |spare: &Spare| spare.bytes >= u64::from(wanted) && u32::try_from(spare.bytes).is_ok();
        let fitting = self
            .spares
            .iter()
            .enumerate()
            .filter(|(_, spare)| fits(spare));
        let (found, _) = fitting
            .min_by_key(|(_, spare)| (spare.bytes, spare.number))
            .expect("a fitting file was provided right before");
        self.spares.swap_remove(found)
    }

    /// Keeps a segment's file as a spare, or removes it. This need not be durable: a segment that
    /// reappears after a crash precedes the log's oldest segment, and is recycled again.
    pub(crate) fn recycle(&mut self, id: u32) -> Result<(), Error> {
        match self.retire(id)? {
            Some(spare) => self.reuse(spare),
            None => Ok(()),
        }
    }

    /// Like [`Files::recycle`], but the file stays readable until [`Files::forget`].
    pub(crate) fn keep(&mut self, segment: SegmentState) -> Result<(), Error> {
        let retired = self.retire(segment.id)?;
        self.kept.extend(retired.map(|spare| (segment, spare)));
        Ok(())
    }

    /// Recycles the kept segments that hold no entry above `up_to`.
    pub(crate) fn forget(&mut self, up_to: LogIndex) -> Result<(), Error> {
        while let Some((_, spare)) = self.kept.pop_front_if(|(kept, _)| kept.highest <= up_to) {
            self.reuse(spare)?;
        }
        Ok(())
    }

    /// Returns the kept segments with their paths, oldest first.
    pub(crate) fn kept(&self) -> impl Iterator<Item = (SegmentState, String)> {
        let kept = self.kept.iter();
        kept.map(|(segment, spare)| (*segment, self.path(&spare_name(spare.number))))
    }

    pub(crate) fn location(&self) -> (Arc<dyn Disk>, String) {
        (Arc::clone(&self.disk), self.dir.clone())
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Gives a segment's file the name of a spare file, unless it is missing.
    fn retire(&mut self, id: u32) -> Result<Option<Spare>, Error> {
        let name = segment::file_name(id);
        let path = self.path(&name);
        let shown = || self.disk.display(&path);
        if !self.disk.exists(&path).context("look for", shown)? {
            return Ok(None);
        }

        let bytes = self
            .disk
            .open(&path, OpenMode::Existing)
            .and_then(|file| file.len())
            .context("open", shown)?;

        let number = self.next_spare;
        self.rename(&name, &spare_name(number))?;
        self.next_spare += 1;
        Ok(Some(Spare { number, bytes }))
    }

    /// Makes a spare file available for the next segment, or removes it if there are enough.
    fn reuse(&mut self, spare: Spare) -> Result<(), Error> {
        if self.spares.len() < SPARES_MAX && spare.bytes == self.standard_bytes {
            self.spares.push(spare);
            return Ok(());
        }
        let path = self.path(&spare_name(spare.number));
        let removed = self.disk.remove(&path);
        removed.context("remove", || self.disk.display(&path))
    }

    pub(crate) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.dir)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), Error> {
        let from = self.path(from);
        self.disk
            .rename(&from, &self.path(to))
            .context("rename", || self.disk.display(&from))
    }
}

fn spare_name(number: u32) -> String {
    format!("{SPARE_PREFIX}{number:08x}")
}

fn parse_spare(name: &str) -> Option<u32> {
    u32::from_str_radix(name.strip_prefix(SPARE_PREFIX)?, 16).ok()
}

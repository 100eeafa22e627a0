//! Reads the data of a stopped member, whatever has happened to its identity and write-ahead log.
//!
//! It changes nothing in the directory. The revision log is copied, because opening it writes.

use crate::error::{Error, IoContext};
use crate::format;
use crate::guard;
use crate::identity::{self, Copies, Identity};
use crate::inspect::log_id_of_segments;
use crate::lock::{self, Lock};
use crate::recovery::Verdict;
use crate::wal::{Recovered, load, payloads, remains};
use quorate_base::env::{Disk, OpenMode, read_full};
use quorate_raft::{Entry, EntryId, Payload, Remnant};

const COPY_BYTES: usize = 1 << 20;

/// A locked data directory. No member can start in it while this value exists.
pub struct Stopped<'d> {
    disk: &'d dyn Disk,
    _lock: Option<Lock>,
}

impl<'d> Stopped<'d> {
    /// Locks the directory at the root of `disk`.
    ///
    /// # Errors
    /// [`Error::Locked`] if its member is running, and [`Error::Foreign`] for another format
    /// or for etcd's data.
    pub fn open(disk: &'d dyn Disk) -> Result<Self, Error> {
        let _lock = lock::for_reading(disk)?;
        guard::check_for_etcd(disk)?;
        match format::detect(disk) {
            Some(other) if !format::SUPPORTED.contains(&other) => {
                Err(format::mismatch(disk, other))
            }
            _ => Ok(Self { disk, _lock }),
        }
    }

    /// Durably copies the files in directory `dir` to `to_dir` of `to`. `progress` is called with
    /// the size of each copied block, and can cancel the copy by returning an error.
    pub fn copy<E: From<Error>>(
        &self,
        dir: &str,
        to: &dyn Disk,
        to_dir: &str,
        progress: &mut dyn FnMut(u64) -> Result<(), E>,
    ) -> Result<(), E> {
        to.create_dir(to_dir)
            .context("create", || to.display(to_dir))?;

        let mut buffer = vec![0; COPY_BYTES];
        for name in self.disk.list(dir).map_err(Error::read(dir))? {
            let path = format!("{dir}/{name}");
            // Skip subdirectories, which hold only snapshots that were being sent or received.
            if self.disk.list(&path).is_ok() {
                continue;
            }

            let source = self
                .disk
                .open(&path, OpenMode::ReadOnly)
                .map_err(Error::read(&path))?;
            let to_path = format!("{to_dir}/{name}");
            let shown = || to.display(&to_path);
            let copy = to
                .open(&to_path, OpenMode::CreateNew)
                .context("create", shown)?;

            let mut offset = 0;
            while let count @ 1.. =
                read_full(&*source, &mut buffer, offset).map_err(Error::read(&path))?
            {
                copy.write_all_at(&buffer[..count], offset)
                    .context("write", shown)?;
                offset += count as u64;
                progress(count as u64)?;
            }
            copy.sync_all().context("sync", shown)?;
        }

        Ok(to.sync_dir(to_dir).context("sync", || to.display(to_dir))?)
    }

    /// Returns the member's identity, if that is readable.
    pub fn identity(&self) -> Option<Identity> {
        match Copies::of(&identity::read(self.disk, OpenMode::ReadOnly).ok()?) {
            Copies::Good(record, _) => identity::member_identity(&record),
            _ => None,
        }
    }

    /// Reads the write-ahead log in `dir` of `wal`.
    ///
    /// # Errors
    /// The reason why it has no usable entry, such as "is missing".
    pub fn read_log(&self, wal: &dyn Disk, dir: &str) -> Result<Recovered, String> {
        let mut found = self
            .log_id(wal, dir)
            .and_then(|id| load(wal, dir, id, true, OpenMode::ReadOnly))
            .map_err(|error| format!("is unreadable ({error})"))?;
        if found.survey.segments.is_empty() {
            return Err("is missing".to_owned());
        }

        let mut log = found.take_recovered(wal, dir);
        if found.foreign.is_some() {
            log.verdict = Verdict::Corrupt;
            log.remains.end = None;
        }
        Ok(log)
    }

    /// Like [`payloads`], for the write-ahead log of this directory.
    pub fn payloads(&self, wal: &dyn Disk, dir: &str) -> impl Iterator<Item = Payload> {
        let log_id = self.log_id(wal, dir).into_iter();
        log_id.flat_map(move |id| payloads(wal, dir, id))
    }

    fn log_id(&self, wal: &dyn Disk, dir: &str) -> Result<[u8; 16], Error> {
        let log_id = match Copies::of(&identity::read(self.disk, OpenMode::ReadOnly)?) {
            Copies::Good(record, _) => record.owner,
            _ => log_id_of_segments(wal, dir)?,
        };
        Ok(log_id)
    }
}

/// Returns the intact entries after `applied`, and the reason if later ones may be lost.
pub fn what_is_left(log: &Recovered, applied: EntryId) -> (Vec<Entry>, Option<String>) {
    if let Some(entries) = log.all_after(applied) {
        return (entries, None);
    }

    let is_lost = |entry: &&Entry| entry.id.index > applied.index;
    let why = match log.salvaged.iter().filter(is_lost).count() {
        _ if log.verdict != Verdict::Corrupt => "does not continue the revision log".to_owned(),
        0 => "is damaged".to_owned(),
        lost => format!("is damaged, and {lost} entries after the damage are dropped"),
    };
    let intact = log.intact_after(applied).unwrap_or_default();
    (intact.to_vec(), Some(why))
}

/// Returns all that the WAL in `dir` has of any entries, even between damaged ones. It may be open.
pub fn remnants(disk: &dyn Disk, dir: &str, log_id: [u8; 16]) -> Vec<Remnant> {
    let found = load(disk, dir, log_id, true, OpenMode::ReadOnly);
    found.map_or(Vec::new(), |found| remains::collect(&found.survey).remnants)
}

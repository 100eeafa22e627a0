//! Reads the data of a stopped member, whatever has happened to its identity and write-ahead log.
//!
//! It changes nothing in the directory. The revision log is copied, because opening it writes.

use crate::error::{Error, IoContext};
use crate::format;
use crate::guard;
use crate::identity::{self, Copies};
use crate::inspect::log_id_of_segments;
use crate::lock::{self, Lock};
use crate::recovery::Verdict;
use crate::wal::{load, payloads, remains};
use quorate_base::env::{Disk, OpenMode, read_full};
use quorate_raft::{Entry, EntryId, Payload, Remnant, entries_between};

const COPY_BYTES: usize = 1 << 20;

/// A locked data directory. No member can start in it while this value exists.
pub struct Stopped<'d> {
    disk: &'d dyn Disk,
    _lock: Option<Lock>,
}

/// The write-ahead log entries that follow the last applied entry.
pub struct Remainder {
    /// The entries, whether or not they are known to be committed.
    pub entries: Vec<Entry>,
    /// Describes the damage to the WAL, if acknowledged entries may be missing from `entries`.
    pub loss: Option<String>,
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

    /// Durably copies the files in directory `dir` to the disk `to`. `progress` is called with the
    /// size of each copied block, and can cancel the copy by returning an error.
    pub fn copy<E: From<Error>>(
        &self,
        dir: &str,
        to: &dyn Disk,
        progress: &mut dyn FnMut(u64) -> Result<(), E>,
    ) -> Result<(), E> {
        to.create_dir(dir).context("create", || to.display(dir))?;
        let mut buffer = vec![0; COPY_BYTES];
        for name in self.disk.list(dir).map_err(Error::read(dir))? {
            let path = format!("{dir}/{name}");
            // Skip subdirectories, which hold only snapshots that were being sent or received.
            if self.disk.list(&path).is_ok() {
                continue;
            }
            let source = self.disk.open(&path, OpenMode::ReadOnly);
            let source = source.map_err(Error::read(&path))?;
            let shown = || to.display(&path);
            let copy = to
                .open(&path, OpenMode::CreateNew)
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
        Ok(to.sync_dir(dir).context("sync", || to.display(dir))?)
    }

    /// Returns whether the member was removed from its cluster, or its data directory is stale.
    pub fn has_left(&self) -> bool {
        match identity::read(self.disk, OpenMode::ReadOnly).map(|read| Copies::of(&read)) {
            Ok(Copies::Good(record, _)) => identity::member_identity(&record)
                .is_some_and(|identity| identity.removed || identity.stale),
            _ => false,
        }
    }

    /// Returns the entries of the write-ahead log in `dir` of `wal` that follow `applied`.
    pub fn entries_after(&self, wal: &dyn Disk, dir: &str, applied: EntryId) -> Remainder {
        self.read_log(wal, dir, applied).unwrap_or_else(|error| {
            let entries = Vec::new();
            let loss = Some(format!("is unreadable ({error})"));
            Remainder { entries, loss }
        })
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

    fn read_log(&self, wal: &dyn Disk, dir: &str, applied: EntryId) -> Result<Remainder, Error> {
        let log_id = self.log_id(wal, dir)?;
        let found = load(wal, dir, log_id, true, OpenMode::ReadOnly)?;
        if found.verdict() == Verdict::Corrupt && found.foreign.is_none() {
            // The damage loses nothing if it is only in applied entries.
            let remains = remains::collect(&found.survey);
            if let Some(entries) = remains
                .end
                .and_then(|end| entries_between(remains.remnants, applied, end))
            {
                return Ok(Remainder {
                    entries,
                    loss: None,
                });
            }
        }
        let base = found.folded.base.as_ref().map(|base| base.last);
        let mut ids = std::iter::once(base.unwrap_or_default())
            .chain(found.folded.entries.iter().map(|entry| entry.id));
        let first = ids.position(|id| id == applied);
        let loss = if found.survey.segments.is_empty() {
            Some("is missing")
        } else if found.verdict() == Verdict::Corrupt || found.foreign.is_some() {
            Some("is damaged")
        } else {
            first
                .is_none()
                .then_some("does not continue the revision log")
        };
        let lost = found
            .folded
            .salvaged
            .iter()
            .filter(|it| it.id.index > applied.index)
            .count();
        let loss = loss.map(|why| match lost {
            0 => why.to_owned(),
            _ => format!("{why}, and {lost} entries after the damage are dropped"),
        });
        let mut entries = found.folded.entries;
        entries.drain(..first.unwrap_or(entries.len()));
        Ok(Remainder { entries, loss })
    }
}

/// Returns all that the WAL in `dir` has of any entries, even between damaged ones. It may be open.
pub fn remnants(disk: &dyn Disk, dir: &str, log_id: [u8; 16]) -> Vec<Remnant> {
    let found = load(disk, dir, log_id, true, OpenMode::ReadOnly);
    found.map_or(Vec::new(), |found| remains::collect(&found.survey).remnants)
}

//! Examines the revision logs in a data directory, to find one that the write-ahead log continues.
//!
//! Nothing is remembered as damaged: every start examines the files again, because a device that
//! failed a read may have recovered. This module moves and deletes no log, and does not decide how
//! to repair one.

use crate::driver::history::{HISTORY_DIR, is_suspect, other_logs};
use crate::lifecycle::error::LifecycleError;
use quorate_base::env::Disk;
use quorate_kv as kv;
use quorate_raft::LogIndex;
use quorate_storage::revision_log::{Opened, Options, Scrubbed};
use quorate_storage::{Recovered, Verdict};
use std::sync::Arc;

/// The number of bytes that are verified in one step.
const VERIFY_BYTES: u64 = 64 << 20;

/// Where the write-ahead log starts, and so which entries the revision log must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStart {
    /// The log is intact and has every entry, so it can rebuild the state.
    First,
    /// The entries up to this index are only in the revision log.
    After(LogIndex),
    /// The log is damaged and records no start. Any entry may be only in the revision log.
    Unknown,
}

impl LogStart {
    pub fn of(recovered: &Recovered) -> Self {
        match &recovered.base {
            Some(base) => Self::After(base.last.index),
            None if recovered.verdict == Verdict::Corrupt => Self::Unknown,
            None => Self::First,
        }
    }
}

/// The result of examining the revision logs.
pub enum Found {
    /// The log in [`HISTORY_DIR`] is usable, and is now open.
    Current(Box<kv::Store>, Opened),
    /// That log is unusable, but the one in this directory is usable. It is closed.
    Other(String),
    /// No log is usable. The text describes the damage to each.
    Damage(String),
}

/// The revision logs on a disk, and the requirements that one of them must meet.
pub struct Candidates<'a> {
    pub disk: &'a Arc<dyn Disk>,
    pub options: Options,
    pub cluster_uuid: [u8; 16],
    pub start: LogStart,
}

/// An open revision log, or a description of the reason why it is unusable.
type Examined = Result<(kv::Store, Opened), String>;

impl Candidates<'_> {
    /// Examines the current revision log. If it is unusable, also examines those that an unfinished
    /// repair has left. Version 0.2.0 and earlier moved a log aside before they had a replacement.
    pub fn find(&self) -> Result<Found, LifecycleError> {
        let mut damage = match self.examine(HISTORY_DIR)? {
            Ok((store, opened)) => return Ok(Found::Current(Box::new(store), opened)),
            Err(damage) => vec![damage],
        };
        for dir in other_logs(&**self.disk)? {
            match self.examine(&dir)? {
                Ok(_) => return Ok(Found::Other(dir)),
                Err(other) => damage.push(other),
            }
        }
        Ok(Found::Damage(damage.join("; ")))
    }

    fn examine(&self, dir: &str) -> Result<Examined, LifecycleError> {
        // Opening creates a missing log. That is right only for a member that has not had one yet.
        let may_create = dir == HISTORY_DIR && self.start == LogStart::First;
        let manifest = format!("{dir}/MANIFEST");
        if !may_create && !self.disk.exists(&manifest).unwrap_or(false) {
            return Ok(Err(format!("{} is missing", self.disk.display(&manifest))));
        }
        let verifies = is_suspect(&**self.disk)?;
        let opened = match self.open(dir, verifies) {
            // Retry once, because a read error may be transient and a repair is expensive.
            Err(kv::Fatal::Log(error)) if error.is_damage() => self.open(dir, verifies),
            opened => opened,
        };
        match opened {
            Ok((store, opened)) => Ok(match self.mismatch(&store) {
                Some(mismatch) => Err(format!("{} {mismatch}", self.disk.display(dir))),
                None => Ok((store, opened)),
            }),
            Err(kv::Fatal::Log(error)) if error.is_damage() => Ok(Err(error.to_string())),
            Err(other) => Err(other.into()),
        }
    }

    /// Opens a log. With `verifies`, also reads the records of its sealed segments.
    fn open(&self, dir: &str, verifies: bool) -> Result<(kv::Store, Opened), kv::Fatal> {
        let mut options = self.options;
        if let LogStart::After(base) = self.start {
            options.synced_min = base;
        }
        let (store, opened) = kv::Store::open(Arc::clone(self.disk), dir, options)?;
        if verifies {
            let mut scrubber = store.log().scrubber();
            while scrubber.step(VERIFY_BYTES)? != Scrubbed::Finished {}
        }
        Ok((store, opened))
    }

    /// Returns why the write-ahead log does not continue an intact revision log, if it does not.
    fn mismatch(&self, store: &kv::Store) -> Option<String> {
        let theirs = store.reader().members().cluster.uuid;
        if theirs != [0; 16] && theirs != self.cluster_uuid {
            return Some("belongs to another cluster".to_owned());
        }
        let applied = store.applied().index;
        match self.start {
            LogStart::After(base) if applied < base => Some(format!(
                "ends at entry {applied}, but the write-ahead log starts after entry {base}"
            )),
            LogStart::Unknown if applied == LogIndex(0) => {
                Some("is empty, and the start of the write-ahead log is unknown".to_owned())
            }
            LogStart::First | LogStart::After(_) | LogStart::Unknown => None,
        }
    }
}

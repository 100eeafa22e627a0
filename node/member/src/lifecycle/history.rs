//! Examines the revision logs in a data directory, to find one that the write-ahead log continues.
//!
//! Nothing is remembered as damaged: every start examines the files again, because a device that
//! failed a read may have recovered. This module moves and deletes no log, and does not decide how
//! to repair one.

use crate::driver::history::{HISTORY_DIR, other_logs};
use crate::lifecycle::error::LifecycleError;
use quorate_base::env::Disk;
use quorate_kv as kv;
use quorate_raft::LogIndex;
use quorate_storage::revision_log::{Opened, Options, Replayable};
use quorate_storage::{Recovered, Verdict};
use std::sync::Arc;

/// Where the write-ahead log starts, and so which entries the revision log must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStart {
    /// The log is intact and has every entry, so it can rebuild the state.
    First,
    /// The entries up to this index are only in the revision log.
    After(LogIndex),
    /// The log is damaged and records no start. Any entry may be only in the revision log. The
    /// index is that of the first entry that is left.
    Unknown(Option<LogIndex>),
}

impl LogStart {
    pub fn of(recovered: &Recovered) -> Self {
        match &recovered.base {
            Some(base) => Self::After(base.last.index),
            None if recovered.verdict == Verdict::Corrupt && !recovered.entries.is_empty() => {
                Self::After(LogIndex(0))
            }
            None if recovered.verdict == Verdict::Corrupt => Self::Unknown(
                recovered
                    .remains
                    .remnants
                    .iter()
                    .map(|it| it.id.index)
                    .find(|index| index.0 > 0),
            ),
            None => Self::First,
        }
    }

    /// Returns whether a start should replay the log from `sealed`, and not from an empty state.
    fn continues(self, sealed: LogIndex) -> bool {
        match self {
            Self::First => false,
            Self::After(base) => base <= sealed,
            Self::Unknown(first) => sealed.0 > 0 && first.is_some_and(|it| it <= sealed.next()),
        }
    }
}

/// The result of examining the revision logs.
pub enum Found {
    /// The log in [`HISTORY_DIR`] is usable, and is now open.
    Current(Box<kv::Store>, Opened),
    /// That log is unusable, but the one in this directory is usable. It is closed.
    Other(String),
    /// Only the active segment of that log is damaged, and the write-ahead log had its entries.
    Replayable(Box<Replayable>, String),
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

/// An open revision log, or the reason why it is unusable.
type Examined = Result<(kv::Store, Opened), Unusable>;

enum Unusable {
    Damaged(quorate_storage::Error),
    Unfit(String),
}

impl Unusable {
    fn describe(&self) -> String {
        match self {
            Self::Damaged(error) => error.without_remedy(),
            Self::Unfit(why) => why.clone(),
        }
    }
}

impl Candidates<'_> {
    /// Examines the current revision log. If it is unusable, also examines those that an unfinished
    /// repair has left. Version 0.2.0 and earlier moved a log aside before they had a replacement.
    pub fn find(&self) -> Result<Found, LifecycleError> {
        let current = match self.examine(HISTORY_DIR)? {
            Ok((store, opened)) => return Ok(Found::Current(Box::new(store), opened)),
            Err(unusable) => unusable,
        };
        let mut damage = vec![current.describe()];
        for dir in other_logs(&**self.disk)? {
            match self.examine(&dir)? {
                // An empty log that was to receive a snapshot replaces nothing.
                Ok((store, _)) if store.applied().index == LogIndex(0) => {}
                Ok(_) => return Ok(Found::Other(dir)),
                Err(other) => damage.push(other.describe()),
            }
        }
        if let Unusable::Damaged(error) = &current
            && let Some(log) = Replayable::find(&**self.disk, HISTORY_DIR)
            && log.repairs(error)
            && self.start.continues(log.sealed.index)
        {
            return Ok(Found::Replayable(Box::new(log), current.describe()));
        }
        Ok(Found::Damage(damage.join("; ")))
    }

    fn examine(&self, dir: &str) -> Result<Examined, LifecycleError> {
        // Opening creates a missing log. That is right only for a member that has not had one yet.
        let may_create = dir == HISTORY_DIR && self.start == LogStart::First;
        let manifest = format!("{dir}/MANIFEST");
        if !may_create && !self.disk.exists(&manifest).unwrap_or(false) {
            return Ok(Err(Unusable::Unfit(format!(
                "{} is missing",
                self.disk.display(&manifest)
            ))));
        }
        let opened = match self.open(dir) {
            // Retry once, because a read error may be transient and a repair is expensive.
            Err(kv::Fatal::Log(error)) if error.is_damage() => self.open(dir),
            opened => opened,
        };
        match opened {
            Ok((store, opened)) => Ok(match self.mismatch(&store) {
                Some(mismatch) => Err(Unusable::Unfit(format!(
                    "{} {mismatch}",
                    self.disk.display(dir)
                ))),
                None => Ok((store, opened)),
            }),
            Err(kv::Fatal::Log(error)) if error.is_damage() => Ok(Err(Unusable::Damaged(error))),
            Err(other) => Err(other.into()),
        }
    }

    fn open(&self, dir: &str) -> Result<(kv::Store, Opened), kv::Fatal> {
        let mut options = self.options;
        if let LogStart::After(base) = self.start {
            options.synced_min = base;
        }
        kv::Store::open(Arc::clone(self.disk), dir, options)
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
            LogStart::Unknown(_) if applied == LogIndex(0) => {
                Some("is empty, and the start of the write-ahead log is unknown".to_owned())
            }
            LogStart::First | LogStart::After(_) | LogStart::Unknown(_) => None,
        }
    }
}

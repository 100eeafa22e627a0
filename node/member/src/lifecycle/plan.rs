//! Judges the two logs of a data directory, and plans their repair without changing anything.
//!
//! A start executes the plan. Quorum recovery, `wal inspect` and the commands that restore from a
//! directory read the same plan, so they cannot disagree about what the directory holds.
//!
//! Nothing is remembered as damaged: every start examines the files again, because a device that
//! failed a read may have recovered.

use crate::driver::history::{HISTORY_DIR, other_logs};
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::roster::Roster;
use quorate_base::env::{Disk, OpenMode};
use quorate_kv as kv;
use quorate_raft::{Entry, EntryId, LogIndex};
use quorate_storage::revision_log::{Options, Replayable};
use quorate_storage::{Recovered, Verdict};
use std::sync::Arc;

/// A data directory whose write-ahead log has been read.
pub struct Evidence<'a> {
    /// The root of the data directory.
    pub disk: &'a Arc<dyn Disk>,
    /// The content of the write-ahead log.
    pub log: &'a Recovered,
    /// The cluster that the directory belongs to, or `None` if its identity is unusable.
    pub cluster_uuid: Option<[u8; 16]>,
    /// The options with which the revision log is read.
    pub options: Options,
    /// [`OpenMode::Existing`] for a plan that will be executed, because that syncs cached data.
    pub mode: OpenMode,
}

/// How a start gets the member's state and log from a data directory.
pub struct Plan {
    /// Where the state comes from.
    pub source: Source,
    /// Why the revision log in [`HISTORY_DIR`] is unusable, if it is.
    pub state_damage: Option<String>,
    /// Describes the proof that the write-ahead log has lost its end: the state is ahead of it.
    pub lost_end: Option<String>,
    /// The last entry that the state contains.
    pub applied: EntryId,
    /// The entries after `applied`, committed or not, or what only another member can supply.
    pub entries: Result<Vec<Entry>, Missing>,
    pub(crate) roster: Roster,
}

/// The source of a member's state.
pub enum Source {
    /// The revision log in this directory. Unless that is [`HISTORY_DIR`], a repair has left it.
    Log(String, Box<kv::Examined>),
    /// The sealed segments. The write-ahead log rebuilds the active one, or its damaged part.
    Sealed(Box<Replayable>),
    /// The write-ahead log alone, which has every entry.
    Empty,
    /// A leader's snapshot.
    Leader,
}

/// The data of which a directory has no intact copy, with a description of the damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// Some entries after the state.
    Entries(String),
    /// The state.
    State(String),
}

impl Evidence<'_> {
    /// Returns the plan. It tries every local copy before it reports data as missing.
    ///
    /// # Errors
    /// If the directory cannot be read, for another reason than damage.
    pub fn plan(&self) -> Result<Plan, LifecycleError> {
        let log = self.log;
        let (source, state_damage) = self.find_state()?;
        let (applied, state) = match &source {
            Source::Log(_, state) => (state.found.mark.applied, Some(&**state)),
            Source::Sealed(sealed) => (sealed.applied, None),
            Source::Empty | Source::Leader => (EntryId::default(), None),
        };

        // A crash can interrupt a snapshot installation before the log has followed the state.
        let installed = state.and_then(|state| state.found.installed.as_ref());
        let is_installed = installed.is_some_and(|it| it.mark.applied == applied);
        let lost_end = (!is_installed && is_ahead(applied, log)).then(|| {
            let last = log.remains.end.unwrap_or_else(|| log.last());
            format!(
                "the revision log contains entry {applied}, but the write-ahead log ends at {last}"
            )
        });

        let entries = match (&source, &lost_end, log.all_after(applied)) {
            (Source::Leader, ..) => {
                let damage = state_damage.iter().chain(&log.damaged_files).cloned();
                Err(Missing::State(Vec::from_iter(damage).join("; ")))
            }
            (_, Some(proof), _) => Err(Missing::Entries(proof.clone())),
            (_, None, Some(entries)) => Ok(entries),
            (_, None, None) if log.verdict != Verdict::Corrupt => Ok(Vec::new()),
            (_, None, None) => Err(Missing::Entries(log.damaged_files.join("; "))),
        };

        Ok(Plan {
            roster: Roster::of(log, state),
            source,
            state_damage,
            lost_end,
            applied,
            entries,
        })
    }

    /// Examines the current revision log. If it is unusable, also examines those that an unfinished
    /// repair has left. Version 0.2.0 and earlier moved a log aside before they had a replacement.
    fn find_state(&self) -> Result<(Source, Option<String>), LifecycleError> {
        let current = match self.examine(HISTORY_DIR)? {
            Ok(state) => return Ok((Source::Log(HISTORY_DIR.to_owned(), state), None)),
            Err(unusable) => unusable,
        };

        let mut damage = vec![current.describe()];
        for dir in other_logs(&**self.disk)? {
            match self.examine(&dir)? {
                // An empty log that was to receive a snapshot replaces nothing.
                Ok(state) if state.found.mark.applied.index == LogIndex(0) => {}
                Ok(state) => return Ok((Source::Log(dir, state), Some(current.describe()))),
                Err(other) => damage.push(other.describe()),
            }
        }

        let start = LogStart::of(self.log);
        if let Unusable::Damaged(error) = &current
            && let Some(log) = Replayable::find(&**self.disk, HISTORY_DIR)
            && log.repairs(error)
            && let log = self.with_needed_batches(log)
            && start.continues(log.applied.index)
        {
            return Ok((Source::Sealed(Box::new(log)), Some(current.describe())));
        }

        let source = match start {
            LogStart::First => Source::Empty,
            LogStart::After(_) | LogStart::Unknown(_) => Source::Leader,
        };
        Ok((source, Some(damage.join("; "))))
    }

    /// Keeps the intact batches of a damaged active segment, if no entry is missing with them but
    /// one is without them. They are not always kept, because copying them needs disk space.
    fn with_needed_batches(&self, sealed: Replayable) -> Replayable {
        let is_complete = |log: &Replayable| self.log.all_after(log.applied).is_some();
        if is_complete(&sealed) {
            return sealed;
        }

        let longer = sealed.clone().with_intact_batches(&**self.disk);
        if is_complete(&longer) { longer } else { sealed }
    }

    /// Returns the revision log in `dir` if the write-ahead log continues it.
    fn examine(&self, dir: &str) -> Result<Result<Box<kv::Examined>, Unusable>, LifecycleError> {
        let mut options = self.options;
        if let LogStart::After(base) = LogStart::of(self.log) {
            options.synced_min = base;
        }

        let read = || kv::Store::examine(self.disk, dir, options, self.mode);
        let examined = match read() {
            // Retry once, because a read error may be transient and a repair is expensive.
            Err(kv::Fatal::Log(error)) if error.is_damage() => read(),
            examined => examined,
        };

        match examined {
            Ok(state) => Ok(match self.mismatch(&state) {
                Some(why) => Err(Unusable::Unfit(format!("{} {why}", self.disk.display(dir)))),
                None => Ok(Box::new(state)),
            }),
            Err(kv::Fatal::Log(error)) if error.is_damage() => Ok(Err(Unusable::Damaged(error))),
            Err(other) => Err(other.into()),
        }
    }

    /// Returns why the write-ahead log does not continue an intact revision log, if it does not.
    fn mismatch(&self, state: &kv::Examined) -> Option<String> {
        let theirs = state.members.cluster.uuid;
        if theirs != [0; 16] && self.cluster_uuid.is_some_and(|ours| ours != theirs) {
            return Some("belongs to another cluster".to_owned());
        }

        let applied = state.found.mark.applied.index;
        match LogStart::of(self.log) {
            LogStart::After(base) if applied == LogIndex(0) && applied < base => Some(format!(
                "is missing or empty, but the write-ahead log starts after entry {base}"
            )),
            LogStart::After(base) if applied < base => Some(format!(
                "ends at entry {applied}, but the write-ahead log starts after entry {base}"
            )),
            LogStart::Unknown(_) if applied == LogIndex(0) => Some(
                "is missing or empty, and the start of the write-ahead log is unknown".to_owned(),
            ),
            LogStart::First | LogStart::After(_) | LogStart::Unknown(_) => None,
        }
    }
}

/// Returns whether the state has applied an entry that the log does not know. The state is written
/// only after the log has synced its entries, so the log has then lost writes.
fn is_ahead(applied: EntryId, log: &Recovered) -> bool {
    if applied.index <= log.first_previous().index || log.intact_after(applied).is_some() {
        return false;
    }

    let is_remnant = log.remains.remnants.iter().any(|it| it.id == applied);
    match log.verdict {
        Verdict::CleanEnd | Verdict::Torn => true,
        Verdict::Corrupt => !is_remnant && log.remains.end.is_some_and(|end| end < applied),
    }
}

/// Where the write-ahead log starts, and so which entries the revision log must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogStart {
    /// The log is intact and has every entry, so it can rebuild the state.
    First,
    /// The entries up to this index are only in the revision log.
    After(LogIndex),
    /// The log is damaged and records no start. Any entry may be only in the revision log. The
    /// index is that of the first entry that is left.
    Unknown(Option<LogIndex>),
}

impl LogStart {
    fn of(log: &Recovered) -> Self {
        let mut indexes = log.remains.remnants.iter().map(|it| it.id.index);
        match &log.base {
            Some(base) => Self::After(base.last.index),
            None if log.verdict != Verdict::Corrupt => Self::First,
            None if !log.entries.is_empty() => Self::After(LogIndex(0)),
            None => Self::Unknown(indexes.find(|index| index.0 > 0)),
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

/// The reason why a revision log is unusable.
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

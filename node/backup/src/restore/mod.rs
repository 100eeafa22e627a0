//! Restores an archive into a revision log.
//!
//! [`restore`] does it once. A [`Standby`] keeps appending new logs. The [`Restorer`] runs either
//! one inside an unjoined node, for the operator. None of them creates a member: the caller hands
//! the finished revision log to a new cluster, or only reads it.

mod fetch;
mod guard;
mod local;
mod managed;
pub(crate) mod replay;
mod source;
mod standby;
mod unpack;

pub use managed::{ImportFile, Progress, Request, Restorer, Stage};
pub use quorate_kv::Raise;
pub use standby::Standby;

use crate::archive::Archive;
use crate::branches;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::names::{Log, Point, Position, TimelineName};
use crate::plan::{self, Plan, Selector, Target};
use crate::record::Record as BackupRecord;
use fetch::{Fetch, patiently};
use local::Local;
use quorate_base::env::{Disk, OpenMode};
use quorate_kv::Store;
use quorate_member::{Handover, remove_tree};
use quorate_raft::LogIndex;
use quorate_storage::revision_log::{AppliedMark, Options, Record, RevisionLog, unpack_records};
use replay::Unusable;
use source::Source;
use std::sync::Arc;

/// Appended records are written to disk when there are this many bytes of them.
const FLUSH_BYTES: u64 = 8 << 20;
/// A snapshot file is downloaded in pieces of this size.
const FILE_PIECE_BYTES: u64 = 8 << 20;
/// The maximum number of plans per restore. Retention can delete an object after the listing.
const PLANS_MAX: usize = 3;

/// Called with the bytes done so far and their total. An error interrupts the restore.
pub type Observer<'a> = &'a mut dyn FnMut(u64, u64) -> Result<(), Error>;

/// A directory for a revision log.
#[derive(Clone)]
pub struct Destination {
    /// The file system that holds the directory.
    pub disk: Arc<dyn Disk>,
    /// The directory, which a restore replaces.
    pub dir: &'static str,
    /// The options with which the restored revision log is opened.
    pub options: Options,
}

impl Destination {
    /// Creates a destination. `identity` must be random, to make the segment nonces unique.
    pub fn new(disk: Arc<dyn Disk>, dir: &'static str, identity: u64) -> Self {
        let options = Options {
            background: false,
            identity,
            ..Options::default()
        };
        Self { disk, dir, options }
    }

    /// Opens the restored data for reading.
    pub fn open(&self) -> Result<Store, Error> {
        Ok(Store::open(Arc::clone(&self.disk), self.dir, self.options)?.0)
    }

    /// Deletes the data of an earlier restore. Fails if a standby has left its data here.
    pub fn discard(&self) -> Result<(), Error> {
        Local::find(self.clone()).discard()
    }

    /// Like [`Destination::discard`], and marks the next data as disposable. Call this before a
    /// restore of one point into a directory that a standby could use too.
    pub fn prepare_one_point(&self) -> Result<(), Error> {
        self.discard()?;
        Ok(local::mark_disposable(self)?)
    }

    /// Removes the files that describe the restore, so that no standby resumes data that a cluster
    /// now owns.
    pub fn forget_source(&self) -> Result<(), Error> {
        Source::remove(&*self.disk, self.dir)?;
        Ok(local::forget_disposable(self)?)
    }

    fn remove(&self) -> Result<(), Error> {
        Ok(remove_tree(&*self.disk, self.dir)?)
    }
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The timeline, or `None` for a snapshot.
    pub timeline: Option<TimelineName>,
    /// The position, revision and time of the restored data.
    pub point: Point,
    /// The highest revision in the whole archive, which clients may have seen.
    pub highest_revision: u64,
    /// Describes damage that was avoided, and changes of access at the chosen revision.
    pub warning: Option<String>,
}

impl Restored {
    /// Returns the settings with which a new cluster starts from this data. The revision rises from
    /// the highest in the archive, which includes those of earlier restores.
    pub fn handover(&self, raise: Raise) -> Handover {
        let later = self.highest_revision.saturating_sub(self.point.revision);
        let raise = match raise {
            Raise::Above(known) => Raise::Above(known.max(self.highest_revision)),
            Raise::By(0) => Raise::By(0),
            Raise::By(amount) => Raise::By(amount + later),
        };
        handover(self.timeline, self.point.revision, raise)
    }

    fn warn(&mut self, warning: String) {
        self.warning = Some(match self.warning.take() {
            Some(earlier) => format!("{earlier}. Also, {warning}"),
            None => warning,
        });
    }
}

/// Returns the settings of a cluster restored at `revision`. `timeline` is `None` for a snapshot.
pub fn handover(timeline: Option<TimelineName>, revision: u64, raise: Raise) -> Handover {
    let record = BackupRecord {
        timeline,
        restored: Some(revision),
        ..BackupRecord::default()
    };
    let backup_record = record.to_string();
    Handover {
        raise,
        backup_record,
    }
}

/// Restores one point. After an error, the directory does not exist.
pub fn restore(
    archive: &Archive,
    wanted: &Selector,
    to: &Destination,
    observer: Observer<'_>,
) -> Result<Restored, Error> {
    restore_by(archive, to, observer, &|catalog| {
        plan::plan(archive, catalog, wanted)
    })
    .map(|(copy, _)| copy.into_restored())
}

/// Copies the snapshot file at the archive's URL to `path`.
pub fn download(
    archive: &Archive,
    bytes: u64,
    (disk, path): (&dyn Disk, &str),
    observer: Observer<'_>,
) -> Result<(), Error> {
    let file = disk.open(path, OpenMode::CreateNew)?;
    for start in (0..bytes).step_by(FILE_PIECE_BYTES as usize) {
        let end = bytes.min(start + FILE_PIECE_BYTES);
        let get = || archive.get_raw("", Some(start..end));
        let piece = patiently(archive, get(), &get, &mut || observer(start, bytes))?;
        file.write_all_at(&piece, start)?;
        observer(end, bytes)?;
    }
    Ok(())
}

/// A revision log that is being restored.
pub(crate) struct Copy {
    log: RevisionLog,
    mark: AppliedMark,
    restored: Restored,
}

pub(crate) struct Failed {
    pub error: Error,
    /// The object that cannot be used, if another plan may do without it.
    culprit: Option<Culprit>,
}

enum Culprit {
    Base(u64),
    Log(Box<Log>),
}

/// Lists the archive and carries out the plan that `planner` makes. If an object is damaged or
/// cannot be decrypted, it plans again without that object.
pub(crate) fn restore_by(
    archive: &Archive,
    to: &Destination,
    observer: Observer<'_>,
    planner: &dyn Fn(&Catalog) -> Result<Plan, Error>,
) -> Result<(Copy, Catalog), Error> {
    let mut failed: Option<(Option<Plan>, Error)> = None;
    let mut plans = 1;
    let mut culprits = Vec::new();
    let mut damage: Option<Error> = None;
    // A plan without a log must reach as far as the first plan, or it would lose writes silently.
    let mut goal_index = 0;
    loop {
        let mut catalog = Catalog::read(archive)?;
        let highest_revision = catalog.highest_revision();
        leave_out(&mut catalog, &culprits);
        let planned = planner(&catalog);
        let plan = planned.as_ref().ok().cloned();
        if let Some((_, error)) = failed.take_if(|(last, _)| *last == plan) {
            return Err(error);
        }
        let end_index = plan.as_ref().map_or(0, |plan| plan.end().position.index);
        if let Some(error) = damage.take_if(|_| end_index < goal_index) {
            return Err(error);
        }
        let error = match planned.map(|plan| Copy::create(archive, &catalog, &plan, to, observer)) {
            Ok(Ok(mut copy)) => {
                copy.restored.highest_revision = highest_revision;
                if let Some(error) = damage {
                    let used = match culprits[0] {
                        Culprit::Base(_) => "an earlier base",
                        Culprit::Log(_) => "another log",
                    };
                    copy.restored
                        .warn(format!("{used} was used, because {error}"));
                }
                return Ok((copy, catalog));
            }
            Ok(Err(Failed {
                error,
                culprit: Some(culprit),
            })) if archive.kept.is_none() => {
                if matches!(culprit, Culprit::Log(_)) {
                    goal_index = end_index;
                }
                culprits.push(culprit);
                damage.get_or_insert(error);
                continue;
            }
            Ok(Err(it)) => it.error,
            Err(error) => damage.take().unwrap_or(error),
        };
        if !matches!(error, Error::Missing(_)) || plans == PLANS_MAX || !culprits.is_empty() {
            return Err(error);
        }
        failed = Some((plan, error));
        plans += 1;
    }
}

fn leave_out(catalog: &mut Catalog, culprits: &[Culprit]) {
    for timeline in &mut catalog.timelines {
        for culprit in culprits {
            match culprit {
                Culprit::Base(id) => {
                    let bases = timeline.bases.extract_if(.., |base| base.id == *id);
                    timeline.broken.extend(bases.map(|it| (it, String::new())));
                }
                Culprit::Log(log) => timeline.logs.retain(|it| *it != **log),
            }
        }
    }
}

/// Decodes the content of a log.
pub(crate) fn records<'a>(
    archive: &Archive,
    name: &str,
    content: &'a [u8],
) -> Result<Vec<Record<'a>>, Error> {
    unpack_records(content).ok_or_else(|| Error::Unreadable {
        object: archive.url_of(name),
        why: "has records that this version cannot read. Use the version of Quorate that wrote it"
            .to_owned(),
    })
}

impl Copy {
    pub(crate) fn create(
        archive: &Archive,
        catalog: &Catalog,
        plan: &Plan,
        to: &Destination,
        observer: Observer<'_>,
    ) -> Result<Self, Failed> {
        let bytes = plan.logs.iter().map(|log| log.bytes);
        let mut meter = Meter::new(bytes.fold(plan.base.bytes, u64::saturating_add), observer);
        let mut has_base = false;
        let mut fill = || {
            meter.add(0)?;
            let timeline = plan.timeline.and_then(|it| catalog.get(it));
            if let Some(timeline) = timeline.filter(|_| !plan.is_branch) {
                let end = plan.logs.last().map_or(plan.base.at, |log| log.to);
                let end_index = match plan.target {
                    Target::End => u64::MAX,
                    _ => end.position.index,
                };
                branches::check(archive, timeline, plan.base.at, end_index)?;
            }
            to.remove()?;
            unpack::unpack(archive, &plan.folder, &plan.base, to, &mut meter)?;
            let mut copy = Self::open(to, plan.timeline)?;
            let Point {
                position, revision, ..
            } = copy.restored.point;
            if (position, revision) != (plan.base.at.position, plan.base.at.revision) {
                let why = "its snapshot has another position than its name";
                return Err(archive.damaged(&plan.base.name(&plan.folder), why));
            }
            // If the user chose a branch, a later error may mean that the base is not on it.
            has_base = !plan.is_branch;
            copy.restored.point = plan.base.at;
            copy.append(archive, &plan.folder, &plan.logs, plan.target, &mut meter)?;
            copy.restored.highest_revision = catalog.highest_revision();
            let is_cut_off = plan.target.is_at(plan.end())
                && timeline.is_some_and(|it| it.extent().0 > plan.end().position.index);
            if is_cut_off {
                let why = "the next log is missing, and may have changed users, roles or keyspaces \
                           before the next revision";
                copy.restored.warn(why.to_owned());
            }
            Ok(copy)
        };
        fill().map_err(|error| {
            // Ignore a cleanup failure, so that the original error is reported.
            drop(to.remove());
            let culprit = match &error {
                Error::Damaged { .. } | Error::Missing(_) | Error::Unreadable { .. }
                    if !has_base =>
                {
                    Some(Culprit::Base(plan.base.id))
                }
                Error::Damaged { object, .. } | Error::Unreadable { object, .. } => {
                    let is_named = |log: &&Log| archive.url_of(&log.name(&plan.folder)) == *object;
                    let log = plan.logs.iter().find(is_named);
                    log.map(|it| Culprit::Log(Box::new(*it)))
                }
                _ => None,
            };
            Failed { error, culprit }
        })
    }

    fn open(to: &Destination, timeline: Option<TimelineName>) -> Result<Self, Error> {
        let mut unix_ms = 0;
        let (log, _) = RevisionLog::open(Arc::clone(&to.disk), to.dir, to.options, &mut |found| {
            if let found_ms @ 1.. = quorate_kv::recovered_at_ms(&found) {
                unix_ms = found_ms;
            }
        })?;
        let (mark, revision) = log.reader().durable();
        let point = Point {
            position: mark.into(),
            revision: revision.max(1),
            unix_ms,
        };
        let restored = Restored {
            timeline,
            point,
            highest_revision: point.revision,
            warning: None,
        };
        Ok(Self {
            log,
            mark,
            restored,
        })
    }

    /// Appends the records of `logs` up to the target, and makes them durable.
    fn append(
        &mut self,
        archive: &Archive,
        folder: &str,
        logs: &[Log],
        target: Target,
        meter: &mut Meter<'_>,
    ) -> Result<(), Error> {
        let mut fetch = Fetch::new(
            archive,
            logs.iter().map(|log| (log.name(folder), log.bytes)),
        );
        let mut access_changes = Vec::new();
        for (number, log) in (1..).zip(logs) {
            let name = log.name(folder);
            let at = self.restored.point;
            let content = fetch.next(meter)?.unwrap_or_default();
            let records = records(archive, &name, &content)?;
            let slice = replay::slice(log, &records, at, target, number == logs.len());
            let slice = slice.map_err(|unusable| match unusable {
                Unusable::Damaged(why) => archive.damaged(&name, why),
                Unusable::Undated(why) => plan::undated(target, why, at, log.to),
                Unusable::Skipped(before, after) => plan::skipped(target, before, after),
            })?;
            for record in &records[slice.records] {
                self.log.append(record);
                replay::note_access_change(&mut access_changes, record);
            }
            self.end_batch(slice.reached.position);
            self.restored.point = slice.reached;
            if self.log.tail_bytes() >= FLUSH_BYTES {
                self.log.flush_all()?;
            }
            meter.add(log.bytes)?;
            if slice.is_last {
                break;
            }
        }
        if matches!(target, Target::Revision(_)) && !access_changes.is_empty() {
            self.restored.warn(replay::describe(&access_changes));
        }
        Ok(self.log.flush_all()?)
    }

    /// Closes the revision log.
    pub(crate) fn into_restored(self) -> Restored {
        self.restored
    }

    fn end_batch(&mut self, position: Position) {
        if Position::from(self.mark) != position {
            self.mark.applied.index = LogIndex(position.index);
            self.mark.digest = position.digest;
            self.log.mark(self.mark);
        }
    }
}

/// Counts bytes for an [`Observer`].
struct Meter<'a> {
    done: u64,
    total: u64,
    observer: Observer<'a>,
}

impl<'a> Meter<'a> {
    fn new(total: u64, observer: Observer<'a>) -> Self {
        Self {
            done: 0,
            total,
            observer,
        }
    }

    fn add(&mut self, bytes: u64) -> Result<(), Error> {
        self.done = self.done.saturating_add(bytes).min(self.total);
        (self.observer)(self.done, self.total)
    }
}

#[cfg(test)]
mod tests;

//! Restores an archive into a revision log.
//!
//! [`restore`] does it once. A [`Standby`] keeps appending new logs. The [`Restorer`] runs either
//! one inside an unjoined node, for the operator. None of them creates a member: the caller hands
//! the finished revision log to a new cluster, or only reads it.

mod fetch;
mod managed;
mod replay;
mod standby;
mod unpack;

pub use managed::{ImportFile, Progress, Request, Restorer, Stage};
pub use standby::Standby;

use crate::archive::Archive;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::names::{Log, Point, Position, TimelineName};
use crate::plan::{self, Plan, Selector, Target};
use fetch::Fetch;
use quorate_base::env::{Disk, OpenMode};
use quorate_kv::Store;
use quorate_member::remove_tree;
use quorate_raft::LogIndex;
use quorate_storage::revision_log::{AppliedMark, Options, RevisionLog, unpack_records};
use std::sync::Arc;

/// The amount by which a restore increases the revision by default, as for etcd.
pub const BUMP_DEFAULT: u64 = 1_000_000_000;
/// Appended records are written to disk when there are this many bytes of them.
const FLUSH_BYTES: u64 = 8 << 20;
/// A snapshot file is downloaded in pieces of this size.
const FILE_PIECE_BYTES: u64 = 8 << 20;
/// Retention can delete an object after the listing, so a restore is planned up to this often.
const PLANS_MAX: usize = 3;

/// Called with the bytes done so far and their total. An error interrupts the restore.
pub type Observer<'a> = &'a mut dyn FnMut(u64, u64) -> Result<(), Error>;

/// A directory for a revision log.
#[derive(Clone)]
pub struct Destination {
    /// The file tree.
    pub disk: Arc<dyn Disk>,
    /// The directory, which a restore replaces.
    pub dir: &'static str,
    /// The settings of the log.
    pub options: Options,
}

impl Destination {
    /// `identity` must be random, because it distinguishes these segments from all others.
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

    fn remove(&self) -> Result<(), Error> {
        Ok(remove_tree(&*self.disk, self.dir)?)
    }
}

/// What a restore has produced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The timeline, or `None` for a snapshot.
    pub timeline: Option<TimelineName>,
    /// The state of the data.
    pub point: Point,
    /// The highest revision in the whole archive, which clients may have seen.
    pub highest_revision: u64,
    /// Set if the archive has later changes that cannot be restored.
    pub warning: Option<String>,
}

impl Restored {
    /// Returns the increase that takes the revision `margin` above any in the archive. A second
    /// restore therefore never goes back behind the cluster that the first one created.
    pub fn bump(&self, margin: u64) -> u64 {
        match margin {
            0 => 0,
            _ => margin + self.highest_revision.saturating_sub(self.point.revision),
        }
    }
}

/// Restores one point. After an error, the directory does not exist.
pub fn restore(
    archive: &Archive,
    wanted: &Selector,
    to: &Destination,
    observer: Observer<'_>,
) -> Result<Restored, Error> {
    restore_by(archive, to, observer, &|it| plan::plan(archive, it, wanted))
        .map(Copy::into_restored)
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
        file.write_all_at(&archive.get_raw("", Some(start..end))?, start)?;
        observer(end, bytes)?;
    }
    Ok(())
}

/// A revision log that is being restored.
pub(crate) struct Copy {
    log: RevisionLog,
    mark: AppliedMark,
    /// The index of the base that it started from.
    base_index: u64,
    restored: Restored,
}

/// Lists the archive and carries out the plan that `planner` makes.
pub(crate) fn restore_by(
    archive: &Archive,
    to: &Destination,
    observer: Observer<'_>,
    planner: &dyn Fn(&Catalog) -> Result<Plan, Error>,
) -> Result<Copy, Error> {
    let mut failed: Option<(Option<Plan>, Error)> = None;
    for _ in 0..PLANS_MAX {
        let catalog = Catalog::read(archive)?;
        let planned = planner(&catalog);
        let plan = planned.as_ref().ok().cloned();
        if let Some((_, error)) = failed.take_if(|(last, _)| *last == plan) {
            return Err(error);
        }
        match planned.and_then(|plan| Copy::create(archive, &catalog, &plan, to, observer)) {
            Err(error @ Error::Missing(_)) => failed = Some((plan, error)),
            result => return result,
        }
    }
    Err(failed.map_or(Error::Interrupted, |(_, error)| error))
}

impl Copy {
    pub(crate) fn create(
        archive: &Archive,
        catalog: &Catalog,
        plan: &Plan,
        to: &Destination,
        observer: Observer<'_>,
    ) -> Result<Self, Error> {
        let bytes = plan.logs.iter().map(|log| log.bytes);
        let mut meter = Meter::new(bytes.fold(plan.base.bytes, u64::saturating_add), observer);
        let mut fill = || {
            meter.add(0)?;
            to.remove()?;
            unpack::unpack(archive, &plan.folder, &plan.base, to, &mut meter)?;
            let mut copy = Self::open(to, plan.timeline, plan.base.at.position.index)?;
            let Point {
                position, revision, ..
            } = copy.restored.point;
            if (position, revision) != (plan.base.at.position, plan.base.at.revision) {
                let why = "its snapshot has another position than its name";
                return Err(archive.damaged(&plan.base.name(&plan.folder), why));
            }
            copy.restored.point = plan.base.at;
            copy.append(archive, &plan.folder, &plan.logs, plan.target, &mut meter)?;
            copy.restored.highest_revision = catalog.highest_revision();
            copy.restored.warning = warning(catalog, plan);
            Ok(copy)
        };
        // The first error is the one that matters.
        fill().inspect_err(|_| drop(to.remove()))
    }

    fn open(
        to: &Destination,
        timeline: Option<TimelineName>,
        base_index: u64,
    ) -> Result<Self, Error> {
        let mut unix_ms = 0;
        let (log, _) = RevisionLog::open(Arc::clone(&to.disk), to.dir, to.options, &mut |found| {
            unix_ms = unix_ms.max(quorate_kv::recovered_at_ms(&found));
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
            base_index,
            restored,
        })
    }

    /// Appends a route up to the target, and makes it durable.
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
        for log in logs {
            let content = fetch.next()?.unwrap_or_default();
            let damaged = |why| archive.damaged(&log.name(folder), why);
            let records = unpack_records(&content).ok_or_else(|| Error::Unreadable {
                object: archive.url_of(&log.name(folder)),
                why: "has records that this version cannot read. Use the version of Quorate that \
                      wrote it"
                    .to_owned(),
            })?;
            let slice =
                replay::slice(log, &records, self.restored.point, target).map_err(damaged)?;
            for record in &records[slice.records] {
                self.log.append(record);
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
        Ok(self.log.flush_all()?)
    }

    /// Closes the log.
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

/// Warns if the cluster continued in a timeline that has no base.
fn warning(catalog: &Catalog, plan: &Plan) -> Option<String> {
    let used = plan.timeline.filter(|_| plan.target == Target::End)?;
    let mut later = catalog.timelines.iter().filter(|it| it.name > used);
    let unfinished = later.rfind(|it| it.bases.is_empty() && it.name.cluster == used.cluster)?;
    Some(format!(
        "the cluster continued to revision {} in timeline {}, which has no base and cannot be \
         restored",
        unfinished.highest_revision(),
        unfinished.name
    ))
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

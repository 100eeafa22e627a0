//! A restore that does not end: it appends each new log, and can be promoted at any time.
//!
//! A standby runs no compaction. It bounds its size by moving to each new base instead. It builds
//! the new copy next to the old one, so it always has data to promote. A file in the directory
//! names the source, so that a standby resumes after a restart, even if the bucket is gone.

use super::{Copy, Destination, Meter, Observer, Restored, restore_by};
use crate::archive::Archive;
use crate::catalog::{self, Catalog, Timeline};
use crate::error::Error;
use crate::names::TimelineName;
use crate::plan::{self, Plan, Selector, Target};
use quorate_base::env::{OpenMode, read_full};
use quorate_member::remove_tree;
use quorate_raft::mark;
use quorate_storage as storage;
use std::time::Duration;

/// The directories of the next copy while it is built, and of the last while it is deleted.
const NEXT_DIR: &str = "restore.new";
const LAST_DIR: &str = "restore.old";
const SOURCE_FILE: &str = "SOURCE";
const SOURCE_BYTES_MAX: usize = 8192;
const POLLS_PER_BASE_CHECK: u32 = 12;

/// A copy of the end of an archive.
pub struct Standby {
    to: Destination,
    url: String,
    timeline: Option<String>,
    copy: Option<Copy>,
}

impl Standby {
    /// The pause between two polls.
    pub const POLL_INTERVAL: Duration = Duration::from_secs(5);

    /// Returns whether the poll with this number should look for a new base or timeline. That
    /// takes two more requests, so it is done only once a minute.
    pub fn is_base_check_due(polls: u32) -> bool {
        polls.is_multiple_of(POLLS_PER_BASE_CHECK)
    }

    /// Resumes the standby of `url` in the directory, if there is one. It contacts no bucket.
    pub fn new(to: Destination, url: String, timeline: Option<String>) -> Self {
        let mut standby = Self {
            to,
            url,
            timeline,
            copy: None,
        };
        standby.copy = standby.resume();
        standby
    }

    /// Returns the data that it has, if any.
    pub fn restored(&self) -> Option<&Restored> {
        self.copy.as_ref().map(|copy| &copy.restored)
    }

    /// Appends the new logs. With `looks_for_bases`, it also moves to a newer base or timeline.
    pub fn poll(
        &mut self,
        archive: &Archive,
        looks_for_bases: bool,
        observer: Observer<'_>,
    ) -> Result<(), Error> {
        if archive.kept.is_some() {
            let why =
                "a kept snapshot never changes, so it cannot be followed. Use the archive's URL";
            return Err(Error::Target(why.to_owned()));
        }
        let Some((timeline, base_index)) = self.source() else {
            return self.catch_up(archive, observer);
        };
        let appended = self.append(archive, timeline, observer);
        if !looks_for_bases && !matches!(appended, Err(Error::Missing(_))) {
            return appended;
        }
        let children = archive.children()?;
        let mut names = children.iter().filter_map(|it| TimelineName::parse(it));
        if names.any(|it| it.cluster == timeline.cluster && it > timeline) {
            return self.catch_up(archive, observer);
        }
        let bases = Timeline::list_bases(archive, timeline)?;
        if bases
            .last()
            .is_none_or(|base| base.at.position.index <= base_index)
        {
            return appended;
        }
        mark!("standby: moves to a new base");
        self.rebuild(archive, observer, &|it| {
            plan::to_end(archive, with_base(it, timeline)?)
        })
    }

    /// Lists the whole archive and catches up with its end, as the last step before a promotion.
    pub fn catch_up(&mut self, archive: &Archive, observer: Observer<'_>) -> Result<(), Error> {
        let Some((timeline, _)) = self.source() else {
            let wanted = Selector {
                target: Target::End,
                timeline: self.timeline.clone(),
            };
            return self.rebuild(archive, observer, &|it| plan::plan(archive, it, &wanted));
        };
        let catalog = Catalog::read(archive)?;
        let revision = self.restored().map_or(0, |it| it.point.revision);
        let newest = successor(&catalog, timeline, revision)?;
        if newest == timeline {
            match self.append(archive, timeline, observer) {
                Err(Error::Missing(_)) => {}
                appended => {
                    let restored = self.copy.as_mut().map(|copy| &mut copy.restored);
                    restored
                        .into_iter()
                        .for_each(|it| it.highest_revision = catalog.highest_revision());
                    return appended;
                }
            }
        }
        mark!("standby: crosses a gap");
        self.rebuild(archive, observer, &|it| {
            plan::to_end(archive, with_base(it, newest)?)
        })
    }

    /// Ends the standby. Its data stays in the directory, and is durable.
    pub fn finish(self) -> Result<Restored, Error> {
        let copy = self.copy.ok_or_else(|| {
            Error::Target("the standby has no data yet, so it cannot be promoted".to_owned())
        })?;
        copy.log.flush_all()?;
        Ok(copy.restored)
    }

    /// Removes the copies other than the finished one, and the file that names its source.
    pub fn tidy(to: &Destination) -> Result<(), Error> {
        for dir in [NEXT_DIR, LAST_DIR, &format!("{}/{SOURCE_FILE}", to.dir)] {
            remove_tree(&*to.disk, dir)?;
        }
        Ok(())
    }

    fn source(&self) -> Option<(TimelineName, u64)> {
        let copy = self.copy.as_ref()?;
        Some((copy.restored.timeline?, copy.base_index))
    }

    fn append(
        &mut self,
        archive: &Archive,
        timeline: TimelineName,
        observer: Observer<'_>,
    ) -> Result<(), Error> {
        let Some(copy) = &mut self.copy else {
            return Ok(());
        };
        let at = copy.restored.point;
        let logs = Timeline::list_logs(archive, timeline, at.position)?;
        let mut route = catalog::route(at.position, &logs);
        route.retain(|log| log.to.position != at.position || log.to.unix_ms > at.unix_ms);
        let mut meter = Meter::new(route.iter().map(|log| log.bytes).sum(), observer);
        let appended = copy.append(
            archive,
            &timeline.to_string(),
            &route,
            Target::End,
            &mut meter,
        );
        // The logs before a failed download count too, so they must be durable.
        let appended = copy.log.flush_all().map_err(Error::from).and(appended);
        let end = copy.restored.point;
        if let Err(Error::Storage(_)) = appended {
            // The log may be unusable now. What was durable is still there.
            self.copy = None;
            self.copy = self.resume();
        }
        appended?;
        if logs.is_empty() {
            let folder = archive.url_of(&format!("{timeline}/log"));
            return Err(Error::Missing(format!("{folder} has no log from {at} on")));
        }
        catalog::check_complete(archive, timeline, end, &logs)
    }

    /// Replaces the copy with a new one. The old one is given up first only if both do not fit.
    fn rebuild(
        &mut self,
        archive: &Archive,
        observer: Observer<'_>,
        planner: &dyn Fn(&Catalog) -> Result<Plan, Error>,
    ) -> Result<(), Error> {
        let next = Destination {
            dir: NEXT_DIR,
            ..self.to.clone()
        };
        let disk = &*next.disk;
        remove_tree(disk, LAST_DIR)?;
        let copy = match restore_by(archive, &next, observer, planner) {
            Err(Error::Storage(error)) if lacks_room(&error) && disk.exists(self.to.dir)? => {
                self.copy = None;
                Self::tidy(&self.to)?;
                self.to.remove()?;
                restore_by(archive, &next, observer, planner)?
            }
            built => built?,
        };
        let (restored, base_index) = (copy.restored.clone(), copy.base_index);
        drop(copy);
        if let Some(timeline) = restored.timeline {
            let file = disk.open(&format!("{NEXT_DIR}/{SOURCE_FILE}"), OpenMode::CreateNew)?;
            file.write_all_at(
                format!("{timeline} {base_index} {}", self.request()).as_bytes(),
                0,
            )?;
            file.sync_all()?;
            disk.sync_dir(NEXT_DIR)?;
        }
        self.copy = None;
        if disk.exists(self.to.dir)? {
            disk.rename(self.to.dir, LAST_DIR)?;
        }
        disk.rename(NEXT_DIR, self.to.dir)?;
        disk.sync_dir("")?;
        let copy = Copy::open(&self.to, restored.timeline, base_index)?;
        self.copy = Some(Copy { restored, ..copy });
        Ok(remove_tree(disk, LAST_DIR)?)
    }

    /// Identifies what the user asked for. The standby may have moved on to a later timeline.
    fn request(&self) -> String {
        format!(
            "{} {}",
            self.url,
            self.timeline.as_deref().unwrap_or_default()
        )
    }

    fn resume(&self) -> Option<Copy> {
        let path = format!("{}/{SOURCE_FILE}", self.to.dir);
        let file = self.to.disk.open(&path, OpenMode::ReadOnly).ok()?;
        let mut source = vec![0; SOURCE_BYTES_MAX];
        let len = read_full(&*file, &mut source, 0).ok()?;
        let mut words = std::str::from_utf8(&source[..len]).ok()?.splitn(3, ' ');
        let (timeline, base_index, request) = (words.next()?, words.next()?, words.next()?);
        let timeline = TimelineName::parse(timeline).filter(|_| request == self.request())?;
        Copy::open(&self.to, Some(timeline), base_index.parse().ok()?)
            .inspect_err(|error| tracing::warn!(%error, "cannot resume the restore; starting over"))
            .ok()
    }
}

fn lacks_room(error: &storage::Error) -> bool {
    use storage::Error::{NoSpace, SnapshotRefused};
    matches!(error, NoSpace { .. })
        || matches!(error, SnapshotRefused { what } if what.contains("does not fit"))
}

fn with_base(catalog: &Catalog, name: TimelineName) -> Result<&Timeline, Error> {
    let timeline = catalog.timelines.iter().find(|it| it.name == name);
    timeline.filter(|it| !it.bases.is_empty()).ok_or_else(|| {
        Error::Target(format!(
            "timeline {name} has no base. The standby waits for one"
        ))
    })
}

/// Returns the newest timeline of the cluster that wrote `current`.
///
/// A cluster that is created again with the same flags has the same UUID. Its revision starts over,
/// and its data must never replace the standby's.
fn successor(
    catalog: &Catalog,
    current: TimelineName,
    revision: u64,
) -> Result<TimelineName, Error> {
    let mut later = catalog.timelines.iter().filter(|it| it.name > current);
    match later.rfind(|it| it.name.cluster == current.cluster) {
        None => Ok(current),
        Some(it) if it.name.epoch > current.epoch || it.highest_revision() >= revision => {
            Ok(it.name)
        }
        Some(it) => Err(Error::Target(format!(
            "the source continued in timeline {}, whose revision is lower than the standby's. The \
             standby keeps its data. Force a promotion, or choose that timeline",
            it.name
        ))),
    }
}

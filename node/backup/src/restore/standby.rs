//! A restore that does not end: it appends each new log, and can be promoted at any time.
//!
//! A standby runs no compaction. It bounds its size by moving to each new base instead. It builds
//! the new copy next to the old one, so it always has data to promote. It moves to another timeline
//! only if that has all of its data, or if the user has chosen it.

use super::source::Source;
use super::{Copy, Destination, Meter, Observer, Restored, restore_by};
use crate::archive::Archive;
use crate::branches;
use crate::catalog::{self, Catalog, Timeline};
use crate::error::Error;
use crate::lineage::CHOOSE;
use crate::names::TimelineName;
use crate::plan::{self, Plan, Selector, Target};
use quorate_member::{HISTORY_DIR, remove_tree};
use quorate_raft::mark;
use std::time::Duration;

/// The directories for a standby's new data while it is built, and its old data until deleted.
const NEXT_DIR: &str = "restore.new";
const LAST_DIR: &str = "restore.old";
const POLLS_PER_BASE_CHECK: u32 = 12;

/// A local revision log that is kept up to date with the latest data in a backup archive.
pub struct Standby {
    to: Destination,
    url: String,
    choice: Option<String>,
    copy: Option<Copy>,
    /// The archive and timeline that `copy` was restored from. `None` for a kept snapshot.
    source: Option<Source>,
    /// The error of the last check for newer timelines, which is reported until the next check.
    problem: Option<String>,
}

impl Standby {
    /// The pause between two polls.
    pub const POLL_INTERVAL: Duration = Duration::from_secs(5);

    /// Returns whether the poll with this number should look for a new base or timeline. That
    /// takes more requests, so it is done only once a minute.
    pub fn is_base_check_due(polls: u32) -> bool {
        polls.is_multiple_of(POLLS_PER_BASE_CHECK)
    }

    /// Returns whether the directory has the data of a standby.
    pub fn exists(to: &Destination) -> bool {
        [to.dir, NEXT_DIR]
            .into_iter()
            .any(|dir| Source::read(&*to.disk, dir).is_some())
    }

    /// Resumes the standby of `url` in the directory, if there is one. It contacts no bucket.
    pub fn new(to: Destination, url: String, choice: Option<String>) -> Self {
        let mut standby = Self {
            to,
            url,
            choice,
            copy: None,
            source: None,
            problem: None,
        };
        standby.resume();
        standby
    }

    /// Describes the data that the standby has restored so far, if any.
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
        let Some(source) = self.source.clone().filter(|it| it.choice == self.choice) else {
            return self.catch_up(archive, observer);
        };
        let appended = self.append(archive, observer);
        if !looks_for_bases && !matches!(appended, Err(Error::Missing(_))) {
            return appended.and(self.problem.clone().map(Error::Target).map_or(Ok(()), Err));
        }
        let catalog = Catalog::read_ends(archive, None)?;
        let (next, rivalry) = self.successor(&catalog, &source)?;
        let mut bases = catalog.get(next).into_iter().flat_map(|it| &it.bases);
        let is_new =
            next != source.timeline || bases.any(|it| it.at.position.index > source.base_index);
        mark!("standby: moves to a new base", is_new);
        let moved = is_new.then(|| self.move_to(archive, next, observer));
        self.report(moved.unwrap_or(appended).and(rivalry))
    }

    /// Lists the whole archive and catches up with its end, as the last step before a promotion.
    pub fn catch_up(&mut self, archive: &Archive, observer: Observer<'_>) -> Result<(), Error> {
        let Some(mut source) = self.source.clone() else {
            return self.start_over(archive, observer);
        };
        let catalog = Catalog::read(archive)?;
        let is_branch = self.choice.as_ref().is_some_and(|it| it.contains('@'));
        let is_new_choice = source.choice != self.choice;
        if is_new_choice && !is_branch {
            self.choice
                .iter()
                .try_for_each(|it| catalog.find(it).map(drop))?;
        }
        let has_data = |chosen: &Timeline| {
            let leads_to = |from, to| catalog.continuations(from).contains(&to);
            leads_to(chosen.name, source.timeline)
                && leads_to(source.timeline, catalog.successor(chosen.name))
        };
        if is_new_choice && is_branch || !self.chosen(&catalog).is_none_or(has_data) {
            return self.start_over(archive, observer);
        }
        if is_new_choice {
            source.choose(self.choice.clone(), catalog.newest());
            self.save(source.clone())?;
        }
        let (next, rivalry) = self.successor(&catalog, &source)?;
        let appended = (next == source.timeline).then(|| self.append(archive, observer));
        let reached = match (appended, catalog.get(next)) {
            (None | Some(Err(Error::Missing(_))), _) => {
                mark!("standby: crosses a gap");
                self.move_to(archive, next, observer)
            }
            (Some(Ok(())), Some(timeline)) if !is_branch => {
                let mut bases = timeline.bases.iter().map(|it| it.at);
                let base = bases.rfind(|it| it.position.index <= source.base_index);
                branches::check(archive, timeline, base.unwrap_or_default(), u64::MAX)
            }
            (Some(appended), _) => appended,
        };
        self.report(reached.and(rivalry))
    }

    /// Stops following the archive, and makes the restored data durable in its directory.
    pub fn finish(self) -> Result<Restored, Error> {
        let copy = self.copy.ok_or_else(|| {
            Error::Target("the standby has no data yet, so it cannot be promoted".to_owned())
        })?;
        copy.log.flush_all()?;
        Ok(copy.restored)
    }

    /// Removes the standby's temporary directories. Its data stays, in case the promotion fails.
    pub fn tidy(to: &Destination) -> Result<(), Error> {
        remove_tree(&*to.disk, NEXT_DIR)?;
        Ok(remove_tree(&*to.disk, LAST_DIR)?)
    }

    fn report(&mut self, result: Result<(), Error>) -> Result<(), Error> {
        let lasting = result
            .as_ref()
            .err()
            .filter(|it| matches!(it, Error::Target(_)));
        self.problem = lasting.map(Error::to_string);
        result
    }

    /// Returns the timeline that the user has chosen, unless it has expired or is a branch.
    fn chosen<'a>(&self, catalog: &'a Catalog) -> Option<&'a Timeline> {
        catalog.find(self.choice.as_deref()?).ok()
    }

    /// Returns the timeline to follow, and an error if another one competes with it.
    fn successor(
        &mut self,
        catalog: &Catalog,
        source: &Source,
    ) -> Result<(TimelineName, Result<(), Error>), Error> {
        self.note_revision(catalog.highest_revision())?;
        let next = catalog.successor(source.timeline);
        let chosen = self.chosen(catalog).map(|it| catalog.successor(it.name));
        let mut rivals = catalog.current();
        // The user's choice overrides the timelines that existed when it was made, not later forks.
        let is_forked = catalog.get(next).is_some_and(|it| catalog.is_replaced(it));
        let line = catalog.continuations(next);
        rivals.retain(|rival| {
            let is_open =
                Some(rival.name) > source.known || is_forked && line.contains(&rival.name);
            rival.name != next && (is_open || Some(rival.name) == chosen)
        });
        if rivals.is_empty() {
            return Ok((next, Ok(())));
        }
        let why = format!(
            "the standby follows timeline {}, but the archive also has {}, whose writes it lacks. \
             Choose the timeline to restore, with --timeline or the field `timeline`. Or force the \
             promotion",
            catalog.short_name(next),
            catalog.describe(&rivals)
        );
        Ok((next, Err(Error::Target(why))))
    }

    /// Records the archive's highest revision, which the promoted cluster must start above.
    fn note_revision(&mut self, highest: u64) -> Result<(), Error> {
        let Some(copy) = &mut self.copy else {
            return Ok(());
        };
        copy.restored.highest_revision = copy.restored.highest_revision.max(highest);
        let is_ahead = highest > copy.restored.point.revision;
        match self.source.clone() {
            Some(source) if is_ahead && highest > source.highest_revision => self.save(Source {
                highest_revision: highest,
                ..source
            }),
            _ => Ok(()),
        }
    }

    fn save(&mut self, source: Source) -> Result<(), Error> {
        source.write(&*self.to.disk, self.to.dir)?;
        self.source = Some(source);
        Ok(())
    }

    fn append(&mut self, archive: &Archive, observer: Observer<'_>) -> Result<(), Error> {
        let (Some(copy), Some(Source { timeline, .. })) = (&mut self.copy, &self.source) else {
            return Ok(());
        };
        let (at, timeline) = (copy.restored.point, *timeline);
        let logs = Timeline::list_logs(archive, timeline, at.position)?;
        let route = catalog::route_after(at, &logs);
        let mut meter = Meter::new(route.iter().map(|log| log.bytes).sum(), observer);
        let folder = timeline.to_string();
        let appended = copy.append(archive, &folder, &route, Target::End, &mut meter);
        // Logs appended before a failed download remain valid, so make them durable.
        let appended = copy.log.flush_all().map_err(Error::from).and(appended);
        let end = copy.restored.point;
        if let Err(Error::Storage(_)) = appended {
            // The open revision log may be unusable after the error, so reopen it from disk.
            self.resume();
        }
        appended?;
        if logs.is_empty() {
            let folder = archive.url_of(&format!("{timeline}/log"));
            return Err(Error::Missing(format!("{folder} has no log from {at} on")));
        }
        catalog::check_complete(archive, timeline, end, &logs)
    }

    /// Restores from scratch: at the first poll, or after the user has chosen another timeline.
    fn start_over(&mut self, archive: &Archive, observer: Observer<'_>) -> Result<(), Error> {
        let wanted = Selector {
            timeline: self.choice.clone(),
            ..Selector::default()
        };
        self.rebuild(archive, observer, None, &|catalog| {
            plan::plan(archive, catalog, &wanted)
        })
    }

    /// Rebuilds the standby's data from a timeline's newest base, unless that would lose writes.
    fn move_to(
        &mut self,
        archive: &Archive,
        name: TimelineName,
        observer: Observer<'_>,
    ) -> Result<(), Error> {
        let at = self.restored().map(|it| it.point).unwrap_or_default();
        self.rebuild(archive, observer, self.source.clone(), &|catalog| {
            let timeline = catalog.get(name).ok_or_else(|| {
                let url = archive.url_of(&name.to_string());
                Error::Target(format!(
                    "{url} does not exist. Check the URL and the bucket. If it has expired, the \
                     standby cannot tell which timeline continues it. {CHOOSE}"
                ))
            })?;
            let timeline = Some(timeline).filter(|it| !it.bases.is_empty());
            let plan = timeline.map(|it| plan::to_end(archive, it)).transpose()?;
            let is_complete =
                |it: &Plan| catalog::end(it.base.at, &it.logs).position.index >= at.position.index;
            plan.filter(is_complete).ok_or_else(|| {
                Error::Target(format!(
                    "timeline {name} cannot be restored up to {at}, which the standby has. It \
                     waits for a new base"
                ))
            })
        })
    }

    /// Restores into a temporary directory, and then replaces the standby's data with the result.
    fn rebuild(
        &mut self,
        archive: &Archive,
        observer: Observer<'_>,
        kept: Option<Source>,
        planner: &dyn Fn(&Catalog) -> Result<Plan, Error>,
    ) -> Result<(), Error> {
        let next = Destination {
            dir: NEXT_DIR,
            ..self.to.clone()
        };
        let disk = &*next.disk;
        remove_tree(disk, LAST_DIR)?;
        let (copy, catalog) = restore_by(archive, &next, observer, planner)?;
        let mut restored = copy.into_restored();
        let source = restored.timeline.map(|timeline| {
            let mut source = Source::new(timeline, self.url.clone());
            source.choose(self.choice.clone(), catalog.newest());
            let mut source = Source {
                timeline,
                ..kept.unwrap_or(source)
            };
            // Count incomplete bases too, so that the standby does not retry one every minute.
            let bases = catalog
                .get(timeline)
                .into_iter()
                .flat_map(Timeline::all_bases);
            source.base_index = bases.map(|it| it.at.position.index).max().unwrap_or(0);
            source.highest_revision = source.highest_revision.max(restored.highest_revision);
            restored.highest_revision = source.highest_revision;
            source
        });
        source.iter().try_for_each(|it| it.write(disk, NEXT_DIR))?;
        (self.copy, self.source) = (None, None);
        Self::swap(&self.to, NEXT_DIR)?;
        let copy = Copy::open(&self.to, restored.timeline)?;
        (self.copy, self.source) = (Some(Copy { restored, ..copy }), source);
        Ok(remove_tree(disk, LAST_DIR)?)
    }

    /// Replaces whatever the directory holds with the data that `fill` creates, if it succeeds.
    pub(super) fn replace<T>(
        to: &Destination,
        fill: impl FnOnce(&Destination) -> Result<T, Error>,
    ) -> Result<T, Error> {
        Self::tidy(to)?;
        let filled = fill(&Destination {
            dir: NEXT_DIR,
            ..to.clone()
        })?;
        Self::swap(to, NEXT_DIR)?;
        Self::tidy(to).map(|()| filled)
    }

    fn swap(to: &Destination, next: &str) -> Result<(), Error> {
        if to.disk.exists(to.dir)? {
            to.disk.rename(to.dir, LAST_DIR)?;
        }
        to.disk.rename(next, to.dir)?;
        Ok(to.disk.sync_dir("")?)
    }

    fn resume(&mut self) {
        (self.copy, self.source) = (None, None);
        let disk = &*self.to.disk;
        // Recover the standby's data if a crash or a failed promotion left it elsewhere.
        for dir in [NEXT_DIR, HISTORY_DIR] {
            if disk.exists(self.to.dir).is_ok_and(|it| !it) && Source::read(disk, dir).is_some() {
                drop(Self::swap(&self.to, dir));
            }
        }
        let Some(source) = Source::read(disk, self.to.dir).filter(|it| it.url == self.url) else {
            return;
        };
        match Copy::open(&self.to, Some(source.timeline)) {
            Ok(mut copy) => {
                let highest = &mut copy.restored.highest_revision;
                *highest = source.highest_revision.max(*highest);
                (self.copy, self.source) = (Some(copy), Some(source));
            }
            Err(error) => tracing::warn!(%error, "cannot resume the restore; starting over"),
        }
    }
}

//! A restore that does not end: it appends each new log, and can be promoted at any time.
//!
//! A standby runs no compaction. It bounds its size by moving to each new base instead. This module
//! chooses the timeline and the base, and `guard` decides whether they may replace the data.

use super::guard::Replacement;
use super::local::{Local, Rebuild};
use super::source::Source;
use super::{Destination, Meter, Observer, Restored};
use crate::archive::Archive;
use crate::branches;
use crate::catalog::{self, Catalog, Timeline};
use crate::error::Error;
use crate::lineage::CHOOSE;
use crate::names::TimelineName;
use crate::plan::{self, Plan, Selector, Target};
use quorate_raft::mark;
use std::time::Duration;

const POLLS_PER_BASE_CHECK: u32 = 12;

/// A local revision log that is kept up to date with the latest data in a backup archive.
pub struct Standby {
    local: Local,
    url: String,
    choice: Option<String>,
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

    /// Resumes the standby in the directory, if there is one, whichever URL it followed before. It
    /// contacts no bucket.
    pub fn new(to: Destination, url: String, choice: Option<String>) -> Self {
        Self {
            local: Local::open(to),
            url,
            choice,
            problem: None,
        }
    }

    /// Fails if the directory has data that cannot be read.
    pub fn ensure_readable(&mut self) -> Result<(), Error> {
        self.local.ensure_open()
    }

    /// Describes the data that the standby has restored so far, if any.
    pub fn restored(&self) -> Option<&Restored> {
        self.local.restored()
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
        let source = self.local.source().cloned();
        let Some(source) = source.filter(|source| source.choice == self.choice) else {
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
        self.ensure_readable()?;
        let source = self.local.source().cloned();
        let Some(mut source) = source.filter(|_| archive.kept.is_none()) else {
            return self.start_over(archive, observer);
        };
        let catalog = Catalog::read(archive)?;
        if catalog.timelines.is_empty() && matches!(archive.file_bytes(), Ok(Some(_))) {
            self.local.check(&Replacement::File(&archive.url))?;
        }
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
        if is_new_choice && (is_branch || !self.chosen(&catalog).is_none_or(has_data)) {
            let restored = self.start_over(archive, observer);
            return self.report(restored);
        }
        if is_new_choice {
            source.choose(self.choice.clone(), catalog.newest());
            self.local.save(source.clone())?;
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
        self.local.close()?.ok_or_else(|| {
            Error::Target("the standby has no data yet, so it cannot be promoted".to_owned())
        })
    }

    /// Removes the standby's temporary directories. Its data stays, in case the promotion fails.
    pub fn tidy(to: &Destination) -> Result<(), Error> {
        Local::find(to.clone()).remove_spares()
    }

    /// Replaces the data with one point of the archive, which cannot be followed.
    pub(super) fn restore_point(
        &mut self,
        archive: &Archive,
        wanted: &Selector,
        observer: Observer<'_>,
    ) -> Result<(), Error> {
        let how = Rebuild {
            archive,
            url: &self.url,
            choice: wanted.timeline.as_deref(),
            planner: &|catalog| plan::plan(archive, catalog, wanted),
            source: &|_, _| None,
        };
        self.local.rebuild(&how, observer)
    }

    /// Replaces the data with the snapshot file at `url`, which `fill` converts.
    pub(super) fn import(
        &mut self,
        url: &str,
        fill: impl FnOnce(&Destination) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.local.import(url, fill)
    }

    /// Fails if an empty cluster would not be allowed to replace the data.
    pub(super) fn check_is_disposable(&self) -> Result<(), Error> {
        self.local.check(&Replacement::Nothing)
    }

    fn report(&mut self, result: Result<(), Error>) -> Result<(), Error> {
        let lasting = result
            .as_ref()
            .err()
            .filter(|it| matches!(it, Error::Target(_)));
        self.problem = lasting.map(Error::to_string);
        // The usual remedy for a missing object is another restore, which would give up this data.
        result.map_err(|error| match error {
            Error::Missing(what) => Error::Target(format!(
                "{what}. The standby keeps its data. Check the URL, and whether the archive is \
                 complete"
            )),
            other => other,
        })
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
        let Some((copy, _)) = self.local.following() else {
            return Ok(());
        };
        copy.restored.highest_revision = copy.restored.highest_revision.max(highest);
        let is_ahead = highest > copy.restored.point.revision;
        match self.local.source().cloned() {
            Some(source) if is_ahead && highest > source.highest_revision => {
                self.local.save(Source {
                    highest_revision: highest,
                    ..source
                })
            }
            _ => Ok(()),
        }
    }

    /// Records that the data now comes from this standby's URL.
    fn note_url(&mut self) -> Result<(), Error> {
        match self.local.source().cloned() {
            Some(source) if source.url != self.url => self.local.save(Source {
                url: self.url.clone(),
                ..source
            }),
            _ => Ok(()),
        }
    }

    fn append(&mut self, archive: &Archive, observer: Observer<'_>) -> Result<(), Error> {
        let Some((copy, timeline)) = self.local.following() else {
            return Ok(());
        };
        let at = copy.restored.point;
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
            self.local.reopen();
        }
        appended?;
        if logs.is_empty() {
            let folder = archive.url_of(&format!("{timeline}/log"));
            return Err(Error::Missing(format!("{folder} has no log from {at} on")));
        }
        catalog::check_complete(archive, timeline, end, &logs)?;
        self.note_url()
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

    /// Rebuilds the standby's data from a timeline's newest base.
    fn move_to(
        &mut self,
        archive: &Archive,
        name: TimelineName,
        observer: Observer<'_>,
    ) -> Result<(), Error> {
        let discard = self.local.how_to_discard();
        let kept = self.local.source().cloned();
        self.rebuild(
            archive,
            observer,
            kept.as_ref(),
            &|catalog| match catalog.get(name) {
                Some(timeline) if !timeline.bases.is_empty() => plan::to_end(archive, timeline),
                Some(_) => Err(Error::Target(format!(
                    "timeline {name} has no complete base. The standby waits for a new base"
                ))),
                None => Err(Error::Target(format!(
                    "{} does not have the standby's timeline {name}. Check the URL and the bucket. \
                     If it has expired, the standby cannot tell which timeline continues it. \
                     {CHOOSE}. {discard}",
                    archive.url
                ))),
            },
        )
    }

    /// Replaces the data with a new copy. Its source keeps the choice in `kept`, if that is given.
    fn rebuild(
        &mut self,
        archive: &Archive,
        observer: Observer<'_>,
        kept: Option<&Source>,
        planner: &dyn Fn(&Catalog) -> Result<Plan, Error>,
    ) -> Result<(), Error> {
        let source = |restored: &Restored, catalog: &Catalog| {
            let timeline = restored.timeline?;
            let mut source = Source::new(timeline, self.url.clone());
            source.choose(self.choice.clone(), catalog.newest());
            if let Some(kept) = kept {
                source.choice.clone_from(&kept.choice);
                source.known = kept.known;
                source.highest_revision = kept.highest_revision;
            }
            // Count incomplete bases too, so that the standby does not retry one every minute.
            let bases = catalog
                .get(timeline)
                .into_iter()
                .flat_map(Timeline::all_bases);
            source.base_index = bases.map(|base| base.at.position.index).max().unwrap_or(0);
            source.highest_revision = source.highest_revision.max(restored.highest_revision);
            Some(source)
        };
        let how = Rebuild {
            archive,
            url: &self.url,
            choice: self.choice.as_deref(),
            planner,
            source: &source,
        };
        self.local.rebuild(&how, observer)
    }
}

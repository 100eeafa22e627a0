//! The restored data on the local disk. Only this module swaps or deletes a standby's data, and
//! each function that does so calls the [`guard`] first.
//!
//! A new copy is built next to the old one, and two renames swap them. The old copy is deleted only
//! after the new one has been opened in its place.

use super::guard::{self, Planned, Replacement, Stored};
use super::source::Source;
use super::{Copy, Destination, Observer, Restored, restore_by};
use crate::archive::Archive;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::names::TimelineName;
use crate::plan::Plan;
use quorate_base::env::OpenMode;
use quorate_member::{HISTORY_DIR, remove_tree};
use std::io;

/// The directories for new data while it is built, and for old data until it is deleted.
const NEXT_DIR: &str = "restore.new";
const LAST_DIR: &str = "restore.old";
/// This empty file states that data without a [`Source`] is a restore of one point. Without it,
/// such data is a standby's that has lost its source file.
const DISPOSABLE_FILE: &str = "restore.disposable";

/// The content of a [`Destination`].
pub(super) struct Local {
    to: Destination,
    state: State,
}

enum State {
    /// There is no data, or only an earlier restore of one point.
    Vacant,
    /// This process has restored one point.
    Point(Restored),
    Standby(Box<Copy>, Source),
    /// There may be a standby's data, but it is not open. The text gives the reason.
    Closed(String),
}

/// A restore from an archive that would replace the local data.
pub(super) struct Rebuild<'a> {
    pub archive: &'a Archive,
    /// The archive's URL, as the request has it.
    pub url: &'a str,
    /// The timeline that the request names.
    pub choice: Option<&'a str>,
    pub planner: &'a dyn Fn(&Catalog) -> Result<Plan, Error>,
    /// Returns the source of the new copy, or `None` if it is a restore of one point.
    pub source: &'a dyn Fn(&Restored, &Catalog) -> Option<Source>,
}

impl Local {
    /// Finds out whether there is a standby's data, without opening or changing it.
    pub fn find(to: Destination) -> Self {
        let state = match locate(&to) {
            Ok(None) => State::Vacant,
            Ok(Some(dir)) => State::Closed(format!(
                "{} holds the data of a standby. Add --follow to resume it, or set the field \
                 `follow`",
                to.disk.display(dir)
            )),
            Err(error) => State::Closed(unreadable(&to, &error)),
        };
        Self { to, state }
    }

    /// Opens the standby's data, if there is any. [`Local::ensure_open`] reports a failure.
    pub fn open(to: Destination) -> Self {
        let state = State::load(&to);
        Self { to, state }
    }

    /// Closes the data, and reads it from the disk again.
    pub fn reopen(&mut self) {
        self.state = State::Vacant;
        self.state = State::load(&self.to);
    }

    /// Tries again to open data that was unreadable, and fails if it still is.
    pub fn ensure_open(&mut self) -> Result<(), Error> {
        if matches!(self.state, State::Closed(_)) {
            self.reopen();
        }
        match self.state {
            State::Closed(_) => self.check(&Replacement::Nothing),
            _ => Ok(()),
        }
    }

    pub fn restored(&self) -> Option<&Restored> {
        match &self.state {
            State::Point(restored) => Some(restored),
            State::Standby(copy, _) => Some(&copy.restored),
            State::Vacant | State::Closed(_) => None,
        }
    }

    pub fn source(&self) -> Option<&Source> {
        match &self.state {
            State::Standby(_, source) => Some(source),
            _ => None,
        }
    }

    /// Returns the standby's open revision log, and the timeline that it follows.
    pub fn following(&mut self) -> Option<(&mut Copy, TimelineName)> {
        match &mut self.state {
            State::Standby(copy, source) => Some((copy, source.timeline)),
            _ => None,
        }
    }

    /// Durably changes the standby's source.
    pub fn save(&mut self, changed: Source) -> Result<(), Error> {
        if let State::Standby(_, source) = &mut self.state {
            changed.write(&*self.to.disk, self.to.dir)?;
            *source = changed;
        }
        Ok(())
    }

    /// Makes the data durable and closes it. A promotion needs no source, so this also accepts an
    /// intact revision log whose source file is unreadable.
    pub fn close(mut self) -> Result<Option<Restored>, Error> {
        if let Err(error) = self.ensure_open() {
            let has_data = locate(&self.to)? == Some(self.to.dir);
            let copy = has_data.then(|| open_copy(&self.to, None).ok()).flatten();
            return Ok(Some(copy.ok_or(error)?.into_restored()));
        }
        if let Some((copy, _)) = self.following() {
            copy.log.flush_all()?;
        }
        Ok(self.restored().cloned())
    }

    /// Returns the remedy with which a user gives up the data.
    pub fn how_to_discard(&self) -> String {
        guard::how_to_discard(&self.to.disk.display(self.to.dir))
    }

    /// Fails unless the guard allows `replacement` to take the place of the data.
    pub fn check(&self, replacement: &Replacement<'_>) -> Result<(), Error> {
        let stored = match &self.state {
            State::Vacant | State::Point(_) => Stored::Disposable,
            State::Standby(copy, source) => Stored::Standby(source, copy.restored.point),
            State::Closed(why) => Stored::Unknown(why),
        };
        guard::check(&stored, &self.to.disk.display(self.to.dir), replacement)
    }

    /// Replaces the data with a restore from an archive.
    pub fn rebuild(&mut self, how: &Rebuild<'_>, observer: Observer<'_>) -> Result<(), Error> {
        self.ensure_open()?;
        let guarded = |catalog: &Catalog| {
            let plan = (how.planner)(catalog)?;
            self.check(&Replacement::Restore(Planned {
                archive: how.archive,
                url: how.url,
                catalog,
                plan: &plan,
                choice: how.choice,
            }))?;
            Ok(plan)
        };
        let (copy, catalog) = restore_by(how.archive, &self.next()?, observer, &guarded)?;
        let restored = copy.into_restored();
        let source = (how.source)(&restored, &catalog);
        self.install(restored, source)
    }

    /// Replaces the data with the snapshot file at `url`, which `fill` converts.
    pub fn import(
        &mut self,
        url: &str,
        fill: impl FnOnce(&Destination) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.check(&Replacement::File(url))?;
        let next = self.next()?;
        fill(&next)?;
        let mut restored = Copy::open(&next, None)?.into_restored();
        restored.point.unix_ms = 0;
        self.install(restored, None)
    }

    /// Deletes the data.
    pub fn discard(self) -> Result<(), Error> {
        self.check(&Replacement::Nothing)?;
        self.remove_spares()?;
        self.to.remove()?;
        Ok(forget_disposable(&self.to)?)
    }

    /// Deletes the unfinished and the replaced copy, unless one of them is all that is left.
    pub fn remove_spares(&self) -> Result<(), Error> {
        if locate(&self.to)?.is_some_and(|dir| dir != self.to.dir) {
            self.check(&Replacement::Nothing)?;
        }
        remove_tree(&*self.to.disk, NEXT_DIR)?;
        Ok(remove_tree(&*self.to.disk, LAST_DIR)?)
    }

    /// Returns the place for a new copy, which is empty.
    fn next(&self) -> Result<Destination, Error> {
        self.remove_spares()?;
        Ok(Destination {
            dir: NEXT_DIR,
            ..self.to.clone()
        })
    }

    /// Swaps in the new copy, which is durable and which the guard has allowed.
    fn install(&mut self, mut restored: Restored, source: Option<Source>) -> Result<(), Error> {
        match &source {
            Some(source) => source.write(&*self.to.disk, NEXT_DIR)?,
            None => mark_disposable(&self.to)?,
        }
        // Close the old copy before it is renamed.
        self.state = State::Vacant;
        let swapped = swap(&self.to);
        self.reopen();
        swapped?;
        match &mut self.state {
            State::Standby(copy, source) => {
                restored.highest_revision = source.highest_revision;
                copy.restored = restored;
            }
            State::Closed(_) => return self.check(&Replacement::Nothing),
            State::Vacant | State::Point(_) => self.state = State::Point(restored),
        }
        self.remove_spares()
    }
}

impl State {
    fn load(to: &Destination) -> Self {
        match recover(to) {
            Ok(true) => {}
            Ok(false) => return Self::Vacant,
            Err(error) => return Self::Closed(unreadable(to, &error)),
        }
        let source = match Source::read(&*to.disk, to.dir) {
            Ok(source) => source,
            Err(why) => return Self::Closed(unidentified(to, &why)),
        };
        let opened = forget_disposable(to).map_err(Error::from);
        match opened.and_then(|()| open_copy(to, Some(source.timeline))) {
            Ok(mut copy) => {
                let highest = &mut copy.restored.highest_revision;
                *highest = source.highest_revision.max(*highest);
                Self::Standby(Box::new(copy), source)
            }
            Err(Error::Storage(quorate_storage::Error::Corrupt { path, what, .. })) => {
                let why = format!("{} is damaged ({what})", to.disk.display(&path));
                Self::Closed(unreadable(to, &why))
            }
            Err(error) => Self::Closed(unreadable(to, &error)),
        }
    }
}

/// Returns the directory that holds a standby's data, whether or not that is readable.
fn locate(to: &Destination) -> io::Result<Option<&'static str>> {
    let disk = &*to.disk;
    if disk.exists(to.dir)? && !disk.list(to.dir)?.is_empty() {
        let is_standby = Source::exists(disk, to.dir)? || !disk.exists(DISPOSABLE_FILE)?;
        return Ok(is_standby.then_some(to.dir));
    }
    // A crash during a swap, or a failed promotion, leaves the data in another directory.
    for dir in [NEXT_DIR, HISTORY_DIR, LAST_DIR] {
        if Source::exists(disk, dir)? {
            return Ok(Some(dir));
        }
    }
    Ok(None)
}

/// Moves a standby's data back into its directory. Returns whether there is any.
fn recover(to: &Destination) -> io::Result<bool> {
    let found = locate(to)?;
    if let Some(dir) = found.filter(|dir| *dir != to.dir) {
        if to.disk.exists(to.dir)? {
            to.disk.remove_dir(to.dir)?;
        }
        to.disk.rename(dir, to.dir)?;
        to.disk.sync_dir("")?;
    }
    Ok(found.is_some())
}

fn swap(to: &Destination) -> io::Result<()> {
    if to.disk.exists(to.dir)? {
        to.disk.rename(to.dir, LAST_DIR)?;
    }
    to.disk.rename(NEXT_DIR, to.dir)?;
    to.disk.sync_dir("")
}

/// Opens a standby's revision log. That creates an empty log if all of its files were lost.
fn open_copy(to: &Destination, timeline: Option<TimelineName>) -> Result<Copy, Error> {
    let copy = Copy::open(to, timeline)?;
    match copy.restored.point.position.index {
        0 => Err(io::Error::other("its revision log is empty").into()),
        _ => Ok(copy),
    }
}

pub(super) fn mark_disposable(to: &Destination) -> io::Result<()> {
    let file = to.disk.open(DISPOSABLE_FILE, OpenMode::OpenOrCreate)?;
    file.sync_all()?;
    to.disk.sync_dir("")
}

pub(super) fn forget_disposable(to: &Destination) -> io::Result<()> {
    if to.disk.exists(DISPOSABLE_FILE)? {
        to.disk.remove(DISPOSABLE_FILE)?;
        to.disk.sync_dir("")?;
    }
    Ok(())
}

fn unreadable(to: &Destination, why: &dyn std::fmt::Display) -> String {
    format!(
        "the standby's data in {} cannot be read: {why}. It is kept, because it may be the last \
         copy. Repair the disk or the file",
        to.disk.display(to.dir)
    )
}

fn unidentified(to: &Destination, why: &str) -> String {
    let remedy = match to.dir {
        HISTORY_DIR => format!(
            "run `quorate snapshot restore {} --data-dir NEW_DIR`",
            to.disk.display("").trim_end_matches('/')
        ),
        _ => "force the promotion".to_owned(),
    };
    format!(
        "the timeline of the standby's data is unknown, because {why}. It may be the last copy, or \
         an unfinished restore of an earlier version that lacks keys. If the archive is intact, \
         discard the data. Otherwise, {remedy}"
    )
}

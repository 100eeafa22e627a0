//! The contents of an archive and its restorable points, derived only from object names.

use crate::archive::Archive;
use crate::error::Error;
use crate::lineage::{Claim, Origin};
use crate::names::{Base, KEPT, Log, Point, Position, TimelineName, base_of_part};
use quorate_base::env::Object;
use std::collections::{BTreeMap, BTreeSet};

/// The listing of an archive.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The timelines that have logs or bases, oldest first.
    pub timelines: Vec<Timeline>,
    /// The timelines that have no logs or bases yet.
    pub(crate) unstarted: Vec<Timeline>,
    /// The complete kept snapshots by name, each with its stored size.
    pub kept: BTreeMap<String, (Base, u64)>,
    /// The name of one missing part for each incomplete kept snapshot.
    pub missing_kept: Vec<String>,
    /// The names directly below the archive's URL that are not part of the archive.
    pub others: Vec<String>,
}

/// The objects of one timeline.
#[derive(Clone, Debug)]
pub struct Timeline {
    /// The timeline's name, which is also its directory in the archive.
    pub name: TimelineName,
    /// The timeline's complete bases (full snapshots), oldest first.
    pub bases: Vec<Base>,
    /// The timeline's log objects, including side branches, sorted by end position.
    pub logs: Vec<Log>,
    /// Objects that look like logs or bases, but are empty or have invalid names.
    pub misnamed: Vec<String>,
    /// The bases that cannot be used, each with the name of a part that it lacks.
    pub broken: Vec<(Base, String)>,
    /// The timeline's origin. Version 0.1.1 does not record one.
    pub origin: Option<Origin>,
    /// The markers with which this timeline declares that other timelines have ended.
    pub claims: Vec<Claim>,
    /// The total stored size of the timeline's objects.
    pub stored_bytes: u64,
}

/// A period in which every point can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The earliest restorable point, which is that of a base (a full snapshot).
    pub from: Point,
    /// The latest restorable point.
    pub to: Point,
}

impl Catalog {
    /// Lists the whole archive.
    pub fn read(archive: &Archive) -> Result<Self, Error> {
        let mut catalog = Self::default();
        for child in archive.children()? {
            if let Some(name) = TimelineName::parse(&child) {
                catalog.add(Timeline::of(name, &archive.list(&child, None, None)?));
            } else if child == KEPT {
                catalog.kept = kept(&archive.list(KEPT, None, None)?, &mut catalog.missing_kept);
            } else if !child.starts_with('.') && child != "lost+found" {
                catalog.others.push(child);
            }
        }
        Ok(catalog)
    }

    /// Lists just enough of each timeline to find the current one, usually one page per directory.
    /// With `is_own`, it also lists the leader's own timelines from their latest complete base on,
    /// and the end of every other timeline, which the leader may have to declare ended.
    pub(crate) fn read_ends(
        archive: &Archive,
        is_own: Option<&dyn Fn(TimelineName) -> bool>,
    ) -> Result<Self, Error> {
        let mut catalog = Self::default();
        let mut claimed = BTreeMap::new();
        let names = archive.timelines()?;
        // Go newest first, because a leader only ever declares older timelines ended.
        for name in names.iter().rev().copied() {
            let objects = archive.list(&format!("{name}/lineage"), None, None)?;
            let timeline = Timeline::of(name, &objects);
            for Claim { other, index, .. } in &timeline.claims {
                claimed.entry(*other).or_insert(*index);
            }
            catalog.unstarted.push(timeline);
        }
        for stated in std::mem::take(&mut catalog.unstarted).into_iter().rev() {
            let name = stated.name;
            let mut timeline = match is_own.is_some_and(|it| it(name)) {
                true => Timeline::list_end(archive, name, None)?,
                false => {
                    let is_newest = is_own.is_none() && names.last() == Some(&name);
                    Timeline::list_tail(archive, name, claimed.get(&name).copied(), is_newest)?
                }
            };
            timeline.origin = stated.origin;
            timeline.claims = stated.claims;
            catalog.add(timeline);
        }
        Ok(catalog)
    }

    pub(crate) fn add(&mut self, timeline: Timeline) {
        let has_data =
            timeline.logs.len() + timeline.all_bases().count() + timeline.misnamed.len() > 0;
        match has_data {
            true => self.timelines.push(timeline),
            false => self.unstarted.push(timeline),
        }
    }

    /// Returns the timeline with this name.
    pub fn get(&self, name: TimelineName) -> Option<&Timeline> {
        self.timelines.iter().find(|it| it.name == name)
    }

    /// Like [`Catalog::get`], but also finds a timeline that has no logs or bases yet.
    pub(crate) fn lineage_of(&self, name: TimelineName) -> Option<&Timeline> {
        self.get(name)
            .or(self.unstarted.iter().find(|it| it.name == name))
    }

    pub(crate) fn newest(&self) -> Option<TimelineName> {
        self.timelines.last().map(|it| it.name)
    }

    /// Returns the fewest leading fields of a timeline's name that identify it.
    pub fn short_name(&self, timeline: TimelineName) -> String {
        let name = timeline.to_string();
        let is_unique = |start: &&str| {
            let mut others = self.timelines.iter().filter(|it| it.name != timeline);
            !others.any(|it| it.name.to_string().starts_with(start))
        };
        let mut starts = name.match_indices('-').map(|(at, _)| &name[..at]);
        starts.find(is_unique).unwrap_or(&name).to_owned()
    }

    /// Returns the highest revision that any cluster has archived here.
    pub fn highest_revision(&self) -> u64 {
        let kept = self.kept.values().map(|(base, _)| base.at.revision);
        let timelines = self.timelines.iter().map(Timeline::highest_revision);
        timelines.chain(kept).max().unwrap_or(0)
    }

    /// Fails unless the archive at `url` has a timeline or a kept snapshot.
    pub fn check_has_backups(&self, url: &str) -> Result<(), Error> {
        if !self.timelines.is_empty() || !self.kept.is_empty() {
            return Ok(());
        }
        Err(match self.others.first() {
            Some(other) => Error::Target(format!(
                "{url} is not an archive, but has entries such as {other:?}. Use the URL that the \
                 cluster backs up to, not its parent"
            )),
            None => Error::Empty(url.to_owned()),
        })
    }

    /// Finds the timeline whose name starts with `prefix`.
    pub fn find(&self, prefix: &str) -> Result<&Timeline, Error> {
        let all = self.timelines.iter();
        let found = all
            .filter(|timeline| !prefix.is_empty() && timeline.name.to_string().starts_with(prefix));
        match Vec::from_iter(found)[..] {
            [timeline] => Ok(timeline),
            [] if prefix.starts_with(KEPT) => Err(Error::Target(format!(
                "{prefix:?} is not a timeline. To use a kept snapshot, append its name to the \
                 archive's URL, as in URL/{KEPT}/NAME"
            ))),
            [] => Err(Error::Target(format!(
                "the archive has no timeline {prefix:?}. `quorate backup list` shows the timelines"
            ))),
            ref several => Err(Error::Target(format!(
                "several timelines start with {prefix:?}. Choose one of {}",
                Vec::from_iter(several.iter().map(|it| it.name.to_string())).join(", ")
            ))),
        }
    }
}

fn kept(objects: &[Object], missing: &mut Vec<String>) -> BTreeMap<String, (Base, u64)> {
    let folder_of = |object: &Object| object.name.split('/').nth(1).map(str::to_owned);
    let mut kept = BTreeMap::new();
    for objects in objects.chunk_by(|a, b| folder_of(a) == folder_of(b)) {
        let name = folder_of(&objects[0]).unwrap_or_default();
        let folder = format!("{KEPT}/{name}");
        let base = objects.iter().find_map(|it| Base::parse(&folder, &it.name));
        let stored_bytes = objects.iter().map(|it| it.bytes).sum();
        let names = objects.iter().map(|it| it.name.as_str());
        let id = base.map(|it| it.id);
        let parts = Vec::from_iter(names.filter(|it| base_of_part(&folder, it) == id));
        missing.extend(base.and_then(|it| missing_part(&folder, &it, &parts)));
        kept.extend(base.map(|base| (name, (base, stored_bytes))));
    }
    kept
}

/// Returns the name of a part that a base snapshot lacks. Quorate 0.1.1 writes no part count, so a
/// missing last part of its bases goes unnoticed.
fn missing_part(folder: &str, base: &Base, parts: &[&str]) -> Option<String> {
    let count = parts
        .iter()
        .find_map(|it| it.rsplit_once("/count-")?.1.parse().ok());
    let numbers = parts
        .iter()
        .filter_map(|it| it.rsplit('/').next()?.parse().ok());
    let numbers: BTreeSet<u32> = numbers.collect();
    let last = count.map_or(numbers.last().copied(), |count: u32| count.checked_sub(1));
    let missing = (0..=last.unwrap_or(0)).find(|number| !numbers.contains(number));
    missing.map(|number| base.part(folder, number))
}

impl Timeline {
    /// Classifies the objects of a listing. A base is complete if all of its parts are listed.
    pub(crate) fn of(name: TimelineName, objects: &[Object]) -> Self {
        let folder = name.to_string();
        let mut timeline = Self {
            name,
            bases: Vec::new(),
            logs: Vec::new(),
            misnamed: Vec::new(),
            broken: Vec::new(),
            origin: None,
            claims: Vec::new(),
            stored_bytes: objects.iter().map(|it| it.bytes).sum(),
        };
        let mut bases = Vec::new();
        let mut parts = BTreeMap::<u64, Vec<&str>>::new();
        for Object { name, bytes, .. } in objects {
            let inside = name.strip_prefix(&folder).unwrap_or_default();
            if let Some(log) = Log::parse(&folder, name).filter(|_| *bytes > 0) {
                timeline.logs.push(log);
            } else if let Some(base) = Base::parse(&folder, name) {
                bases.push(base);
            } else if let Some(id) = base_of_part(&folder, name) {
                parts.entry(id).or_default().push(name);
            } else if let Some(text) = inside.strip_prefix("/lineage/origin-") {
                timeline.origin = timeline.origin.or(Origin::parse(text));
            } else if let Some(text) = inside.strip_prefix("/lineage/replaces-") {
                timeline.claims.extend(Claim::parse(text));
            } else if inside.starts_with("/log/0") || inside.starts_with("/base/0") {
                timeline.misnamed.push(name.clone());
            }
        }
        timeline.logs.sort_by_key(Log::order);
        bases.sort_by_key(|base| (base.at.position, base.at.unix_ms));
        for base in bases {
            match missing_part(
                &folder,
                &base,
                parts.get(&base.id).map_or(&[], |parts| parts),
            ) {
                Some(part) => timeline.broken.push((base, part)),
                None => timeline.bases.push(base),
            }
        }
        timeline
    }

    /// Lists a timeline's bases, and its logs from the newest base or from `known`, if later.
    pub(crate) fn list_end(
        archive: &Archive,
        name: TimelineName,
        known: Option<Point>,
    ) -> Result<Self, Error> {
        // List base markers before their parts: a marker is written after all of its parts.
        let mut objects = archive.list(&format!("{name}/base"), None, None)?;
        objects.extend(archive.list(&format!("{name}/parts"), None, None)?);
        let mut timeline = Self::of(name, &objects);
        let starts = timeline.bases.iter().map(|it| it.at).chain(known);
        let from = starts.map(|it| it.position).max().unwrap_or_default();
        timeline.logs = Self::list_logs(archive, name, from)?;
        Ok(timeline)
    }

    /// Lists the bases without checking their parts, and logs that could disprove a [`Claim`] that
    /// the timeline has ended. Without such a claim, the newest timeline's logs are skipped.
    fn list_tail(
        archive: &Archive,
        name: TimelineName,
        claimed: Option<u64>,
        is_newest: bool,
    ) -> Result<Self, Error> {
        let mut timeline = Self::of(name, &archive.list(&format!("{name}/base"), None, None)?);
        timeline.bases = timeline.broken.drain(..).map(|(base, _)| base).collect();
        let base = timeline.bases.last().map(|it| it.at.position.index);
        if !is_newest || claimed.is_some() || base.is_none() {
            let index = base.map_or(0, |index| index.max(claimed.unwrap_or(0)));
            timeline.logs = Self::list_logs(archive, name, Position { index, digest: 0 })?;
            if timeline.logs.is_empty() && claimed > base {
                let index = base.unwrap_or(0);
                timeline.logs = Self::list_logs(archive, name, Position { index, digest: 0 })?;
            }
        }
        Ok(timeline)
    }

    pub(crate) fn all_bases(&self) -> impl Iterator<Item = &Base> {
        self.bases.iter().chain(self.broken.iter().map(|it| &it.0))
    }

    /// Returns the highest index and the latest time of the logs.
    pub fn extent(&self) -> (u64, u64) {
        let times = self.logs.iter().map(|it| it.to.unix_ms);
        let index = self.logs.last().map_or(0, |log| log.to.position.index);
        (index, times.max().unwrap_or(0))
    }

    /// Lists the logs of a timeline that end at or after `from`.
    pub(crate) fn list_logs(
        archive: &Archive,
        name: TimelineName,
        from: Position,
    ) -> Result<Vec<Log>, Error> {
        let objects = archive.list(&format!("{name}/log"), Some(&from.bound()), None)?;
        Ok(Self::of(name, &objects).logs)
    }

    /// Returns the highest revision in the timeline, whether or not it can be restored.
    pub fn highest_revision(&self) -> u64 {
        let bases = self.all_bases().map(|base| base.at.revision);
        let logs = self.logs.iter().map(|log| log.to.revision);
        logs.chain(bases).max().unwrap_or(0)
    }

    /// Returns the periods that can be restored. There are several only if logs were lost.
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for Base { at, .. } in &self.bases {
            if spans
                .last()
                .is_none_or(|last| last.to.position.index < at.position.index)
            {
                let to = end(*at, &route(at.position, &self.logs));
                spans.push(Span { from: *at, to });
            }
        }
        spans
    }
}

/// Returns the logs that lead furthest from `start`, in order. `logs` must be sorted.
///
/// Members cut their logs at different places, so the first log may begin before `start`. Each
/// later one begins exactly where the one before it ends.
pub(crate) fn route(start: Position, logs: &[Log]) -> Vec<Log> {
    let logs = &logs[logs.partition_point(|log| log.to.position.index < start.index)..];
    let mut reached_by: BTreeMap<Position, &Log> = BTreeMap::new();
    for log in logs
        .iter()
        .filter(|log| log.to.position.index > start.index)
    {
        let contains_start = log.from == start || log.from.index < start.index;
        if contains_start || reached_by.contains_key(&log.from) {
            reached_by.entry(log.to.position).or_insert(log);
        }
    }
    let mut path = BTreeMap::new();
    let mut next = reached_by.last_key_value().map(|(_, log)| *log);
    while let Some(log) = next {
        path.insert(log.to.position, log);
        next = reached_by.get(&log.from).copied();
    }
    let is_on_path = |log: &&Log| match path.get(&log.to.position) {
        Some(step) => step == log || log.from == log.to.position,
        None => log.to.position == start,
    };
    logs.iter().filter(is_on_path).copied().collect()
}

/// Like [`route`], but omits the logs that advance neither the position nor the time of `start`.
pub(crate) fn route_after(start: Point, logs: &[Log]) -> Vec<Log> {
    let mut route = route(start.position, logs);
    route.retain(|log| log.to.position != start.position || log.to.unix_ms > start.unix_ms);
    route
}

/// Returns the point that applying the logs of `route` to `start` reaches.
pub(crate) fn end(start: Point, route: &[Log]) -> Point {
    let unix_ms = route.iter().map(|log| log.to.unix_ms);
    Point {
        unix_ms: unix_ms.fold(start.unix_ms, u64::max),
        ..route.last().map_or(start, |log| log.to)
    }
}

/// Fails if a log object ends after `end`, the last reachable point: an earlier log is missing.
pub(crate) fn check_complete(
    archive: &Archive,
    timeline: TimelineName,
    end: Point,
    logs: &[Log],
) -> Result<(), Error> {
    let Some(next) = logs
        .iter()
        .find(|log| log.to.position.index > end.position.index)
    else {
        return Ok(());
    };
    let folder = timeline.to_string();
    Err(Error::Missing(format!(
        "the archive breaks off at {end}: {}-* is missing, which comes before {}",
        archive.url_of(&format!("{folder}/log/{}", next.from)),
        next.name(&folder).rsplit('/').next().unwrap_or_default(),
    )))
}

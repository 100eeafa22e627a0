//! What an archive holds and what can be restored from it, by the names of its objects alone.

use crate::archive::Archive;
use crate::error::Error;
use crate::names::{Base, KEPT, Log, Point, Position, TimelineName};
use quorate_base::env::Object;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The listing of an archive.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The timelines that have objects, oldest first.
    pub timelines: Vec<Timeline>,
    /// The complete kept snapshots by name, each with its stored size.
    pub kept: BTreeMap<String, (Base, u64)>,
    /// Other names directly below the URL.
    pub others: Vec<String>,
}

/// The objects of one timeline.
#[derive(Clone, Debug)]
pub struct Timeline {
    /// Its name, which is also its folder.
    pub name: TimelineName,
    /// Its complete bases, oldest first.
    pub bases: Vec<Base>,
    /// Its logs, including side branches, in the order of their ends.
    pub logs: Vec<Log>,
    /// Objects that look like logs or bases, but whose names are invalid.
    pub misnamed: Vec<String>,
    /// The times of its first and last write, by the bucket's clock.
    pub written_ms: RangeInclusive<u64>,
    /// The stored size of all its objects.
    pub stored_bytes: u64,
}

/// A period in which every point can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first point, which is a base.
    pub from: Point,
    /// The last point.
    pub to: Point,
}

impl Catalog {
    /// Lists the whole archive.
    pub fn read(archive: &Archive) -> Result<Self, Error> {
        let mut catalog = Self::default();
        for child in archive.children()? {
            if let Some(name) = TimelineName::parse(&child) {
                let objects = archive.list(&child, None, None)?;
                let timeline = (!objects.is_empty()).then(|| Timeline::of(name, &objects));
                catalog.timelines.extend(timeline);
            } else if child == KEPT {
                catalog.kept = kept(&archive.list(KEPT, None, None)?);
            } else if !child.starts_with('.') && child != "lost+found" {
                catalog.others.push(child);
            }
        }
        Ok(catalog)
    }

    /// Returns the highest revision that any cluster has archived here.
    pub fn highest_revision(&self) -> u64 {
        let kept = self.kept.values().map(|(base, _)| base.at.revision);
        let timelines = self.timelines.iter().map(Timeline::highest_revision);
        timelines.chain(kept).max().unwrap_or(0)
    }

    /// Finds the timeline whose name starts with `prefix`.
    pub fn find(&self, prefix: &str) -> Result<&Timeline, Error> {
        let all = self.timelines.iter();
        let found = all.filter(|it| !prefix.is_empty() && it.name.to_string().starts_with(prefix));
        match Vec::from_iter(found)[..] {
            [timeline] => Ok(timeline),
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

fn kept(objects: &[Object]) -> BTreeMap<String, (Base, u64)> {
    let folder_of = |object: &Object| object.name.split('/').nth(1).map(str::to_owned);
    let mut kept = BTreeMap::new();
    for objects in objects.chunk_by(|a, b| folder_of(a) == folder_of(b)) {
        let name = folder_of(&objects[0]).unwrap_or_default();
        let folder = format!("{KEPT}/{name}");
        let base = objects.iter().find_map(|it| Base::parse(&folder, &it.name));
        let stored_bytes = objects.iter().map(|it| it.bytes).sum();
        kept.extend(base.map(|base| (name, (base, stored_bytes))));
    }
    kept
}

impl Timeline {
    pub(crate) fn of(name: TimelineName, objects: &[Object]) -> Self {
        let folder = name.to_string();
        let times = || objects.iter().map(|it| it.modified_ms);
        let mut timeline = Self {
            name,
            bases: Vec::new(),
            logs: Vec::new(),
            misnamed: Vec::new(),
            written_ms: times().min().unwrap_or(0)..=times().max().unwrap_or(0),
            stored_bytes: objects.iter().map(|it| it.bytes).sum(),
        };
        for Object { name, .. } in objects {
            let inside = name.strip_prefix(&folder).unwrap_or_default();
            if let Some(log) = Log::parse(&folder, name) {
                timeline.logs.push(log);
            } else if let Some(base) = Base::parse(&folder, name) {
                timeline.bases.push(base);
            } else if inside.starts_with("/log/0") || inside.starts_with("/base/0") {
                timeline.misnamed.push(name.clone());
            }
        }
        timeline.logs.sort_by_key(Log::order);
        timeline
            .bases
            .sort_by_key(|it| (it.at.position, it.at.unix_ms));
        timeline
    }

    /// Lists the bases of a timeline, without its logs.
    pub(crate) fn list_bases(archive: &Archive, name: TimelineName) -> Result<Vec<Base>, Error> {
        let objects = archive.list(&format!("{name}/base"), None, None)?;
        Ok(Self::of(name, &objects).bases)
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
        let bases = self.bases.iter().map(|base| base.at.revision);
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

/// Returns the point that a route from `start` reaches.
pub(crate) fn end(start: Point, route: &[Log]) -> Point {
    let unix_ms = route.iter().map(|log| log.to.unix_ms);
    Point {
        unix_ms: unix_ms.fold(start.unix_ms, u64::max),
        ..route.last().map_or(start, |log| log.to)
    }
}

/// Fails if there is a log after `end`, which means that the one that leads to it is missing.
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

//! Decides which base and which logs a restore reads. It is a pure function of the listing.
//!
//! A restore never guesses. It rejects a target that no timeline covers, and one that two different
//! histories cover.

use crate::archive::Archive;
use crate::catalog::{self, Catalog, Span, Timeline};
use crate::error::Error;
use crate::names::{Base, KEPT, Log, Point, Position, TimelineName};
use quorate_api::moment::shown;
use std::fmt;

/// A cluster that runs writes at least twice in this time.
const ALIVE_MS: u64 = 600_000;
const CHOOSE: &str = "Choose the timeline to restore; `quorate backup list` describes them";

/// The point to restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// The end of the archive.
    #[default]
    End,
    /// The state right after this revision.
    Revision(u64),
    /// The state at this time, in milliseconds since 1970.
    Time(u64),
    /// The state at a position that a base names.
    Position(Position),
}

/// What a user asks to restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    /// The point.
    pub target: Target,
    /// The start of a timeline's name. It is needed only if several timelines fit.
    pub timeline: Option<String>,
}

/// The objects that a restore reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// `None` for a kept snapshot.
    pub timeline: Option<TimelineName>,
    pub folder: String,
    pub base: Base,
    pub logs: Vec<Log>,
    pub target: Target,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::End => f.write_str("the end"),
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Time(unix_ms) => f.write_str(&shown(*unix_ms)),
            Self::Position(position) => write!(f, "position {position}"),
        }
    }
}

impl Target {
    /// Returns whether the state at `point` has nothing that is later than the target.
    pub(crate) fn includes(self, point: Point) -> bool {
        match self {
            Self::End => true,
            Self::Revision(revision) => point.revision <= revision,
            Self::Time(unix_ms) => point.unix_ms <= unix_ms,
            Self::Position(position) => point.position.index <= position.index,
        }
    }

    /// Returns whether the archive up to `point` has everything that the target needs.
    pub(crate) fn is_reached_at(self, point: Point) -> bool {
        match self {
            Self::End => false,
            Self::Revision(revision) => point.revision >= revision,
            Self::Time(unix_ms) => point.unix_ms >= unix_ms,
            Self::Position(position) => point.position.index >= position.index,
        }
    }

    fn is_in(self, span: &Span) -> bool {
        self.includes(span.from) && self.is_reached_at(span.to)
    }
}

pub(crate) fn plan(archive: &Archive, catalog: &Catalog, wanted: &Selector) -> Result<Plan, Error> {
    if let Some(name) = &archive.kept {
        return kept(catalog, name, wanted);
    }
    let candidates = match &wanted.timeline {
        Some(prefix) => vec![catalog.find(prefix)?],
        None => Vec::from_iter(&catalog.timelines),
    };
    let restorable = restorable(archive, catalog, candidates)?;
    match wanted.target {
        Target::End => to_end(archive, latest(&restorable)?),
        target => {
            let timeline = covering(&restorable, target)?;
            let mut bases = timeline.bases.iter().rev();
            let base = bases.find(|base| target.includes(base.at));
            Ok(from(
                timeline,
                *base.expect("a span starts at a base"),
                target,
            ))
        }
    }
}

/// Returns the candidates that have a base, or explains why there is none.
pub(crate) fn restorable<'a>(
    archive: &Archive,
    catalog: &Catalog,
    mut candidates: Vec<&'a Timeline>,
) -> Result<Vec<&'a Timeline>, Error> {
    let (url, first) = (&archive.url, candidates.first().copied());
    candidates.retain(|timeline| !timeline.bases.is_empty());
    match (first, catalog.kept.keys().next(), catalog.others.first()) {
        _ if !candidates.is_empty() => Ok(candidates),
        (Some(timeline), ..) => Err(Error::Target(format!(
            "{url}/{}/base is empty, so the timeline cannot be restored. Its first base was not \
             finished, or it was deleted",
            timeline.name
        ))),
        (None, Some(name), _) => Err(Error::Target(format!(
            "{url} has only kept snapshots. Restore one by its URL, such as {url}/{KEPT}/{name}"
        ))),
        (None, None, Some(other)) => Err(Error::Target(format!(
            "{url} is not an archive, but has entries such as {other:?}. Use the URL that the \
             cluster backs up to"
        ))),
        (None, None, None) => Err(Error::Empty(url.clone())),
    }
}

/// Plans a restore from one base, with the logs up to the first that reaches the target.
pub(crate) fn from(timeline: &Timeline, base: Base, target: Target) -> Plan {
    let mut logs = catalog::route(base.at.position, &timeline.logs);
    logs.retain(|log| log.to.position != base.at.position || log.to.unix_ms > base.at.unix_ms);
    let last = logs.iter().position(|log| target.is_reached_at(log.to));
    // A base's time is later than its snapshot, so writes from before that time can follow it.
    let is_time = matches!(target, Target::Time(_));
    logs.truncate(match target.is_reached_at(base.at) && !is_time {
        true => 0,
        false => last.map_or(logs.len(), |last| last + 1),
    });
    Plan {
        timeline: Some(timeline.name),
        folder: timeline.name.to_string(),
        base,
        logs,
        target,
    }
}

/// Plans a restore of the end of a timeline that has a base. It never settles for an earlier point.
pub(crate) fn to_end(archive: &Archive, timeline: &Timeline) -> Result<Plan, Error> {
    if let Some(name) = timeline.misnamed.first() {
        return Err(archive.damaged(name, "its name is invalid"));
    }
    let base = *timeline.bases.last().expect("the caller has checked it");
    let plan = from(timeline, base, Target::End);
    let end = catalog::end(base.at, &plan.logs);
    catalog::check_complete(archive, timeline.name, end, &timeline.logs)?;
    Ok(plan)
}

fn kept(catalog: &Catalog, name: &str, wanted: &Selector) -> Result<Plan, Error> {
    if *wanted != Selector::default() {
        let why = "a kept snapshot holds one point. Do not give a time, revision or timeline";
        return Err(Error::Target(why.to_owned()));
    }
    let (base, _) = catalog.kept.get(name).ok_or_else(|| {
        Error::Target(format!(
            "the archive has no kept snapshot {name:?}. `quorate backup list` shows them"
        ))
    })?;
    Ok(Plan {
        timeline: None,
        folder: format!("{KEPT}/{name}"),
        base: *base,
        logs: Vec::new(),
        target: Target::End,
    })
}

pub(crate) fn written_last<'a>(timelines: &[&'a Timeline]) -> &'a Timeline {
    let last = timelines
        .iter()
        .max_by_key(|it| (*it.written_ms.end(), it.name));
    last.expect("the caller has checked that there is one")
}

/// Returns the timeline that was written last, unless another one may be what the user wants.
fn latest<'a>(timelines: &[&'a Timeline]) -> Result<&'a Timeline, Error> {
    let last = written_last(timelines);
    for other in timelines.iter().filter(|it| it.name != last.name) {
        let ended_ms = *other.written_ms.end();
        let ran_alongside = !other.name.has_same_writer(&last.name)
            && ended_ms > *last.written_ms.start()
            && ended_ms + ALIVE_MS > *last.written_ms.end();
        let why = if other.highest_revision() > last.highest_revision() {
            "has a higher revision"
        } else if ran_alongside {
            "was written at the same time by another cluster"
        } else {
            continue;
        };
        return Err(Error::Target(format!(
            "timeline {} was written last, but timeline {} {why}. {CHOOSE}",
            last.name, other.name
        )));
    }
    Ok(last)
}

fn covering<'a>(timelines: &[&'a Timeline], target: Target) -> Result<&'a Timeline, Error> {
    let spans = timelines
        .iter()
        .flat_map(|it| it.spans().into_iter().map(move |span| (*it, span)));
    let spans = Vec::from_iter(spans);
    let mut covering = spans
        .iter()
        .filter(|(_, span)| target.is_in(span))
        .map(|(it, _)| *it);
    let Some(newest) = covering.next_back() else {
        return Err(not_covered(
            &Vec::from_iter(spans.iter().map(|it| it.1)),
            target,
        ));
    };
    // A cluster that is created again with the same flags has the same UUID and repeats the
    // revisions, but not the times.
    let is_time = matches!(target, Target::Time(_));
    let is_same =
        |it: &&Timeline| it.name == newest.name || is_time && it.name.has_same_writer(&newest.name);
    match covering.find(|it| !is_same(it)) {
        None => Ok(newest),
        Some(other) => Err(Error::Target(format!(
            "{target} is in both timeline {} and timeline {}. {CHOOSE}",
            other.name, newest.name
        ))),
    }
}

fn not_covered(spans: &[Span], target: Target) -> Error {
    let key = |point: &Point| match target {
        Target::Time(_) => point.unix_ms,
        _ => point.revision,
    };
    let ends = spans.iter().map(|span| span.to);
    let before = ends.filter(|to| target.includes(*to)).max_by_key(key);
    let starts = spans.iter().map(|span| span.from);
    let after = starts
        .filter(|from| !target.includes(*from))
        .min_by_key(key);
    Error::Target(match (before, after) {
        (Some(before), Some(after)) => format!(
            "{target} is in a gap of the archive. The nearest points that can be restored are \
             {before} and {after}"
        ),
        (Some(before), None) => format!(
            "{target} is after the last point that can be restored, {before}. Choose an earlier \
             point. If the cluster is running, `quorate backup wait` extends the archive to now"
        ),
        (None, Some(after)) => {
            format!("{target} is before the first point that can be restored, {after}")
        }
        (None, None) => format!("{target} is not in the archive"),
    })
}

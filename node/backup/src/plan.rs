//! Decides which base and which logs a restore reads. It is a pure function of the listing.
//!
//! A restore never guesses. It rejects a target that no timeline covers, and one that two different
//! histories cover. `lineage` decides which timeline has the end of the archive.

use crate::archive::Archive;
use crate::catalog::{self, Catalog, Span, Timeline};
use crate::error::Error;
use crate::lineage::{CHOOSE, Kind};
use crate::names::{Base, KEPT, Log, Point, Position, TimelineName};
use quorate_api::moment::shown;
use quorate_kv::CLOCK_TOLERANCE_MS;
use std::borrow::Cow;
use std::fmt;

/// The point to restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// The end of the archive.
    #[default]
    End,
    /// The last state in which this revision was current, with the users and leases of that time.
    Revision(u64),
    /// The state at this time, in milliseconds since 1970.
    Time(u64),
    /// The state at this applied index and digest, taken from the name of a base.
    Position(Position),
}

/// What a user asks to restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    /// The point to restore.
    pub target: Target,
    /// A prefix of a timeline's name, optionally followed by `@` and the last digest of a branch.
    /// It is needed only if several timelines or branches contain the target.
    pub timeline: Option<String>,
    /// The current time, if it is known. Later times in the archive are not trusted.
    pub now_ms: Option<u64>,
}

/// The objects that a restore reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The timeline to restore from, or `None` for a kept snapshot.
    pub timeline: Option<TimelineName>,
    pub folder: String,
    pub base: Base,
    pub logs: Vec<Log>,
    pub target: Target,
    /// Whether the user has chosen one branch of the timeline.
    pub is_branch: bool,
}

impl Plan {
    /// Returns the end of the last object that is read.
    pub(crate) fn end(&self) -> Point {
        catalog::end(self.base.at, &self.logs)
    }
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

    /// Returns whether the target is the revision of `point`. Later commands may belong to it.
    pub(crate) fn is_at(self, point: Point) -> bool {
        self == Self::Revision(point.revision)
    }

    fn is_in(self, span: &Span) -> bool {
        self.includes(span.from) && self.is_reached_at(span.to)
    }
}

pub(crate) fn plan(archive: &Archive, catalog: &Catalog, wanted: &Selector) -> Result<Plan, Error> {
    if let Some(name) = &archive.kept {
        return kept(catalog, name, wanted);
    }
    let timeline = choose(archive, catalog, wanted)?;
    let plan = match wanted.target {
        Target::End => to_end(archive, &timeline)?,
        target => {
            let mut bases = timeline.bases.iter().rev();
            let base = bases.find(|base| target.includes(base.at));
            from(&timeline, *base.expect("a span starts at a base"), target)
        }
    };
    let is_branch = matches!(timeline, Cow::Owned(_));
    Ok(Plan { is_branch, ..plan })
}

/// Returns the only timeline or branch that contains the target. The result has at least one base.
pub(crate) fn choose<'a>(
    archive: &Archive,
    catalog: &'a Catalog,
    wanted: &Selector,
) -> Result<Cow<'a, Timeline>, Error> {
    check_is_archive(archive, catalog)?;
    let named = wanted
        .timeline
        .as_deref()
        .map(|choice| match choice.split_once('@') {
            Some((prefix, digest)) => catalog.find(prefix)?.branch(digest).map(Cow::Owned),
            None => catalog.find(choice).map(Cow::Borrowed),
        });
    let chosen = match (named.transpose()?, wanted.target) {
        (Some(named), _) => named,
        (None, Target::End) => Cow::Borrowed(catalog.head()?),
        (None, _) if catalog.timelines.iter().all(|it| it.bases.is_empty()) => {
            Cow::Borrowed(&catalog.timelines[0])
        }
        (None, _) => {
            let found = covering(catalog, &Vec::from_iter(&catalog.timelines), wanted)?;
            return check_is_undisputed(catalog, found, wanted.target)
                .map(|()| Cow::Borrowed(found));
        }
    };
    check_has_base(archive, catalog, &chosen)?;
    if wanted.target != Target::End {
        covering(catalog, &[&chosen], wanted)?;
    }
    Ok(chosen)
}

/// Fails unless `found` is a current timeline or an ancestor of one, and no other cluster was
/// running at the target time. An idle cluster may run for minutes after its timeline's last log.
fn check_is_undisputed(catalog: &Catalog, found: &Timeline, target: Target) -> Result<(), Error> {
    let current = catalog.current();
    let own = catalog.ancestry(found);
    let is_among = |all: &[&Timeline], one: &Timeline| all.iter().any(|it| it.name == one.name);
    let live = Vec::from_iter(current.iter().flat_map(|it| catalog.ancestry(it)));
    let was_running = |rival: &&Timeline| {
        let has_started = rival
            .bases
            .first()
            .is_some_and(|base| target.includes(base.at));
        let is_other =
            rival.name != found.name && (is_among(&current, rival) || !is_among(&own, rival));
        matches!(target, Target::Time(_)) && has_started && is_other
    };
    let rivals = match is_among(&live, found) {
        true => Vec::from_iter(live.into_iter().find(was_running)),
        false => current,
    };
    match rivals.is_empty() {
        true => Ok(()),
        false => Err(Error::Target(format!(
            "{target} is only in {}, but the archive also has {}. {CHOOSE}",
            catalog.describe(&[found]),
            catalog.describe(&rivals)
        ))),
    }
}

fn check_is_archive(archive: &Archive, catalog: &Catalog) -> Result<(), Error> {
    let url = &archive.url;
    match catalog.kept.keys().next() {
        Some(name) if catalog.timelines.is_empty() => Err(Error::Target(format!(
            "{url} has only kept snapshots. Restore one by its URL, such as {url}/{KEPT}/{name}"
        ))),
        _ => catalog.check_has_backups(url),
    }
}

fn check_has_base(archive: &Archive, catalog: &Catalog, timeline: &Timeline) -> Result<(), Error> {
    if !timeline.bases.is_empty() {
        return Ok(());
    }
    if let Some((_, part)) = timeline.broken.last() {
        return Err(Error::Missing(format!(
            "{} is missing",
            archive.url_of(part)
        )));
    }
    let mut others = catalog.timelines.iter().filter(|it| !it.bases.is_empty());
    let remedy = others.next_back().map(|other| {
        format!(
            ". It reaches revision {}. To do without those changes, choose timeline {}",
            timeline.highest_revision(),
            catalog.short_name(other.name)
        )
    });
    Err(Error::Target(format!(
        "{}/{}/base is empty, so the timeline cannot be restored. Its first base was not finished, \
         or it was deleted{}",
        archive.url,
        timeline.name,
        remedy.unwrap_or_default()
    )))
}

/// Plans a restore from one base, with the logs up to the first that completes the target.
pub(crate) fn from(timeline: &Timeline, base: Base, target: Target) -> Plan {
    let mut logs = catalog::route_after(base.at, &timeline.logs);
    let is_complete_at = |point| target.is_reached_at(point) && !target.is_at(point);
    let first = logs.iter().position(|log| is_complete_at(log.to));
    let count = match (target, first) {
        // Include all logs with the same end time, which a fast clock causes. A base snapshot's
        // time is set after it is taken, so later logs can hold writes from before that time.
        (Target::Time(_), Some(first)) => {
            let is_as_old = |log: &&Log| log.to.unix_ms == logs[first].to.unix_ms;
            first + logs[first..].iter().take_while(is_as_old).count()
        }
        (Target::Time(_), None) => logs.len(),
        _ if is_complete_at(base.at) => 0,
        _ => first.map_or(logs.len(), |first| first + 1),
    };
    logs.truncate(count);
    Plan {
        timeline: Some(timeline.name),
        folder: timeline.name.to_string(),
        base,
        logs,
        target,
        is_branch: false,
    }
}

/// Plans a restore to the end of a timeline that has a base. Fails if the end is unreachable.
pub(crate) fn to_end(archive: &Archive, timeline: &Timeline) -> Result<Plan, Error> {
    let base = *timeline.bases.last().expect("the caller has checked it");
    let plan = from(timeline, base, Target::End);
    let end = plan.end();
    // A misnamed object matters only if the index in its name is after the restore's end.
    let next = Position {
        index: end.position.index + 1,
        digest: 0,
    }
    .bound();
    let is_needed = |name: &&String| name.splitn(3, '/').last() >= Some(next.as_str());
    if let Some(name) = timeline.misnamed.iter().find(is_needed) {
        return Err(archive.damaged(name, "it is empty, or its name is invalid"));
    }
    let is_later = |(base, _): &&(Base, String)| base.at.position.index > end.position.index;
    if let Some((_, part)) = timeline.broken.iter().rfind(is_later) {
        return Err(Error::Missing(format!(
            "{} is missing",
            archive.url_of(part)
        )));
    }
    catalog::check_complete(archive, timeline.name, end, &timeline.logs)?;
    Ok(plan)
}

fn kept(catalog: &Catalog, name: &str, wanted: &Selector) -> Result<Plan, Error> {
    if wanted.target != Target::End || wanted.timeline.is_some() {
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
        is_branch: false,
    })
}

fn covering<'a>(
    catalog: &Catalog,
    timelines: &[&'a Timeline],
    wanted: &Selector,
) -> Result<&'a Timeline, Error> {
    let target = wanted.target;
    let now_ms = wanted.now_ms.unwrap_or(u64::MAX);
    let time = match target {
        Target::Time(unix_ms) => Some(unix_ms),
        _ => None,
    };
    if time > Some(now_ms.saturating_add(CLOCK_TOLERANCE_MS)) {
        let why = format!("{target} is in the future. It is now {}", shown(now_ms));
        return Err(Error::Target(why));
    }
    let mut spans = Vec::new();
    let mut covering = Vec::new();
    let mut misdated = None;
    for timeline in timelines {
        let own = timeline.spans();
        let last_dated = catalog.last_dated(timeline, now_ms);
        match (own.iter().find(|it| target.is_in(it)), last_dated) {
            (Some(span), Some(last)) if time > Some(last.unix_ms) => {
                misdated = Some(undated(
                    target,
                    "the leader's clock was wrong",
                    last,
                    span.to,
                ));
            }
            (Some(_), _) => covering.push(*timeline),
            (None, _) => {}
        }
        spans.extend(own);
    }
    let Some(newest) = covering.pop() else {
        return Err(misdated.unwrap_or_else(|| not_covered(&spans, target)));
    };
    // After a clock was corrected, the same time can name two different states.
    let is_retimed = |line: &Timeline| line.origin.is_some_and(|it| it.kind == Kind::Retimed);
    let is_same = |older: &&Timeline| {
        let line = catalog.continuations(older.name);
        let mut between = line
            .range(..=newest.name)
            .skip(1)
            .filter_map(|name| catalog.get(*name));
        line.contains(&newest.name) && !(time.is_some() && between.any(is_retimed))
    };
    match covering.into_iter().find(|it| !is_same(it)) {
        None => Ok(newest),
        Some(other) => Err(Error::Target(format!(
            "{target} is in both {}. {CHOOSE}",
            catalog.describe(&[other, newest])
        ))),
    }
}

/// Returns the error for a target time that cannot be placed exactly between `before` and `after`.
pub(crate) fn undated(target: Target, why: &str, before: Point, after: Point) -> Error {
    Error::Target(format!(
        "the state at {target} is not known exactly, because {why}. It lies between {before} and \
         {after}. Choose a revision, or another time"
    ))
}

/// Returns the error for a revision that lies inside a leap.
pub(crate) fn skipped(target: Target, before: Point, after: Point) -> Error {
    Error::Target(format!(
        "{target} never existed, because the cluster went from {before} to {after}. Choose one of \
         those, or an RFC 3339 time"
    ))
}

/// A revision that is this large, and this far from those of the archive, may be a Unix time.
const UNIX_TIME_MIN: u64 = 1_000_000_000;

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
    let why = match (before, after) {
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
    };
    let mut nearest = before.iter().chain(&after);
    Error::Target(match target {
        Target::Revision(number @ UNIX_TIME_MIN..)
            if nearest.all(|point| point.revision.abs_diff(number) >= UNIX_TIME_MIN) =>
        {
            format!("{why}. A number is a revision, not a Unix time. Write a time in RFC 3339")
        }
        _ => why,
    })
}

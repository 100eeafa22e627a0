//! How timelines descend from each other, and which of them is the cluster's current one.
//!
//! ```text
//! TIMELINE/lineage/origin-KIND-REVISION-TIME[-PARENT]
//! TIMELINE/lineage/replaces-RANK-INDEX-TIME-OTHER
//! ```
//!
//! A timeline states its [`Origin`] once. It also states, with a [`Claim`], that an earlier
//! timeline has ended. Any later log in that timeline voids the claim, because its cluster still
//! runs. Every decision here is a pure function of object names.

use crate::catalog::{Catalog, Timeline};
use crate::error::Error;
use crate::names::{Point, TimelineName, fields};
use quorate_kv::CLOCK_TOLERANCE_MS;
use std::collections::BTreeSet;
use std::fmt;

/// A running cluster writes to its archive at least twice in this many milliseconds.
pub const ALIVE_MS: u64 = 600_000;
pub(crate) const CHOOSE: &str = "Choose the timeline to restore, with --timeline or the field `timeline`. `quorate backup list` \
     describes them";
/// The end time of a [`Claim`] that only a later index voids. It has the 13 digits of every time.
const ANY_TIME_MS: u64 = 9_999_999_999_999;
/// A message names at most this many timelines.
const NAMED_MAX: usize = 4;

/// Why a timeline was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The cluster had no earlier timeline.
    Created,
    /// The cluster has all data of the parent timeline, but cannot append to that timeline.
    Continued,
    /// The cluster has all of the parent timeline's data, but a fast clock dated that timeline.
    Retimed,
    /// The cluster was restored from the parent timeline.
    Restored,
    /// The parent timeline has writes that the cluster lacks.
    Diverged,
}

const KINDS: [(Kind, &str); 5] = [
    (Kind::Created, "created"),
    (Kind::Continued, "continued"),
    (Kind::Retimed, "retimed"),
    (Kind::Restored, "restored"),
    (Kind::Diverged, "diverged"),
];

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = KINDS.iter().find(|(kind, _)| kind == self);
        f.write_str(found.expect("every kind is listed").1)
    }
}

/// The origin of a timeline: why, when and from which parent it was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Why the timeline was started.
    pub kind: Kind,
    /// The timeline that this one branches from.
    pub parent: Option<TimelineName>,
    /// The last revision that the timeline is known to share with its parent.
    pub revision: u64,
    /// When the timeline was started, in milliseconds since 1970.
    pub unix_ms: u64,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:013}", self.kind, self.revision, self.unix_ms)?;
        self.parent.iter().try_for_each(|it| write!(f, "-{it}"))
    }
}

impl Origin {
    pub(crate) fn name(&self, folder: &str) -> String {
        format!("{folder}/lineage/origin-{self}")
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.splitn(4, '-');
        let kind = fields.next()?;
        let origin = Self {
            kind: KINDS.iter().find(|(_, name)| *name == kind)?.0,
            revision: fields.next()?.parse().ok()?,
            unix_ms: fields.next()?.parse().ok()?,
            parent: fields.next().and_then(TimelineName::parse),
        };
        (origin.to_string() == text).then_some(origin)
    }

    /// Returns the parent timeline, if this timeline contains all of the parent's data.
    pub(crate) fn continued(&self) -> Option<TimelineName> {
        let is_complete = matches!(self.kind, Kind::Continued | Kind::Retimed);
        self.parent.filter(|_| is_complete)
    }
}

/// One timeline's statement that another timeline has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The timeline that has ended.
    pub other: TimelineName,
    /// The tie-breaker if two timelines each declare the other ended: the higher rank wins.
    pub rank: u64,
    /// The last log index of timeline `other`. A log that ends after it voids this claim.
    pub index: u64,
    /// The end time of timeline `other`, in milliseconds since 1970. A later log voids this claim.
    pub unix_ms: u64,
}

impl Claim {
    pub(crate) fn name(&self, folder: &str) -> String {
        let rank = self.rank;
        let index = self.index;
        let unix_ms = self.unix_ms;
        format!(
            "{folder}/lineage/replaces-{rank}-{index:016x}-{unix_ms:013}-{}",
            self.other
        )
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let [rank, index, unix_ms, other] = fields(text)?;
        Some(Self {
            other: TimelineName::parse(other)?,
            rank: rank.parse().ok()?,
            index: u64::from_str_radix(index, 16).ok()?,
            unix_ms: unix_ms.parse().ok()?,
        })
    }
}

impl Timeline {
    /// Returns the highest rank of this timeline's still valid claims that `other` has ended.
    fn claim_on(&self, other: &Self) -> Option<u64> {
        let (index, unix_ms) = other.extent();
        let holds = |claim: &&Claim| {
            claim.other == other.name && index <= claim.index && unix_ms <= claim.unix_ms
        };
        let ranks = self.claims.iter().filter(holds).map(|it| it.rank);
        ranks.max().or(self.seems_to_follow(other).then_some(0))
    }

    /// Infers the parent of a timeline from version 0.1.1, which records no origin. This timeline
    /// follows `other` if it started after `other` had ended, and not at a lower revision.
    fn seems_to_follow(&self, other: &Self) -> bool {
        let first = self.bases.first().map(|it| it.at);
        let first = first.or(self.logs.first().map(|it| it.to));
        first.is_some_and(|first| {
            let had_ended = self.name.has_same_writer(&other.name)
                || other.extent().1 <= first.unix_ms + CLOCK_TOLERANCE_MS;
            self.origin.is_none()
                && self.name > other.name
                && had_ended
                && first.revision >= other.highest_revision()
        })
    }
}

impl Catalog {
    /// Returns whether a later cluster or an administrator has superseded `timeline`.
    pub fn is_replaced(&self, timeline: &Timeline) -> bool {
        let replaces = |other: &Timeline| other.claim_on(timeline) > timeline.claim_on(other);
        self.timelines.iter().any(replaces)
    }

    /// Returns the timelines that are not superseded. If there are several, a user must choose.
    pub fn current(&self) -> Vec<&Timeline> {
        Vec::from_iter(self.timelines.iter().filter(|it| !self.is_replaced(it)))
    }

    /// Returns the only current timeline, or an error that lists the competing ones.
    pub(crate) fn head(&self) -> Result<&Timeline, Error> {
        match self.current()[..] {
            [only] => Ok(only),
            [] => Err(self.competing(&Vec::from_iter(&self.timelines))),
            ref several => Err(self.competing(several)),
        }
    }

    fn competing(&self, timelines: &[&Timeline]) -> Error {
        Error::Target(format!(
            "the archive has competing histories: {}. {CHOOSE}",
            self.describe(timelines)
        ))
    }

    /// Formats the latest few of `timelines` for a message, each with its origin.
    pub(crate) fn describe(&self, timelines: &[&Timeline]) -> String {
        let named = &timelines[timelines.len().saturating_sub(NAMED_MAX)..];
        let one = |timeline: &&Timeline| {
            let name = self.short_name(timeline.name);
            let origin = self.describe_origin(timeline);
            let revision = timeline.highest_revision();
            format!("timeline {name} ({origin}, up to revision {revision})")
        };
        Vec::from_iter(named.iter().map(one)).join(" and ")
    }

    /// Returns a few words on where a timeline comes from.
    pub fn describe_origin(&self, timeline: &Timeline) -> String {
        match timeline.origin.map(|origin| (origin, origin.parent)) {
            None => "origin unknown".to_owned(),
            Some((_, None)) => "created".to_owned(),
            Some((Origin { kind, revision, .. }, Some(parent))) => {
                let parent = self.short_name(parent);
                format!("{kind} from {parent} at revision {revision}")
            }
        }
    }

    /// Returns `from` and the timelines that have all of its data.
    pub(crate) fn continuations(&self, from: TimelineName) -> BTreeSet<TimelineName> {
        let mut line = BTreeSet::from([from]);
        for timeline in &self.timelines {
            let seems_to_continue = |earlier: &Timeline| {
                earlier.name.cluster == timeline.name.cluster && timeline.seems_to_follow(earlier)
            };
            let continues = |name: &TimelineName| match timeline.origin {
                Some(origin) => origin.continued() == Some(*name),
                None => self.get(*name).is_some_and(seems_to_continue),
            };
            if line.iter().any(continues) {
                line.insert(timeline.name);
            }
        }
        line
    }

    /// Returns the timeline in which the cluster that wrote `from` continues. Returns `from` itself
    /// if it is still current, or if several current timelines continue it.
    pub(crate) fn successor(&self, from: TimelineName) -> TimelineName {
        let line = self.continuations(from);
        let mut current = self.current();
        current.retain(|it| line.contains(&it.name));
        match current[..] {
            [] => line.last().copied().unwrap_or(from),
            [only] => only.name,
            _ => from,
        }
    }

    /// Returns a timeline and those that it descends from, newest first.
    pub(crate) fn ancestry<'a>(&'a self, of: &'a Timeline) -> Vec<&'a Timeline> {
        let mut line = vec![of];
        for earlier in self.timelines.iter().rev().filter(|it| it.name < of.name) {
            let is_child = |later: &&Timeline| {
                later.origin.and_then(|it| it.parent) == Some(earlier.name)
                    || later.seems_to_follow(earlier)
            };
            if line.iter().any(is_child) {
                line.push(earlier);
            }
        }
        line
    }

    /// Returns a timeline's earliest known ancestor, which may have been deleted.
    fn root(&self, mut name: TimelineName) -> TimelineName {
        while let Some(parent) = self.get(name).and_then(|it| it.origin?.parent)
            && parent < name
        {
            name = parent;
        }
        name
    }

    /// Returns a claim that the timeline `other` ends at its last listed log.
    pub(crate) fn claim(&self, other: &Timeline) -> Claim {
        let claims = self.timelines.iter().flat_map(|it| &it.claims);
        let (index, unix_ms) = other.extent();
        Claim {
            other: other.name,
            rank: claims
                .map(|it| it.rank)
                .max()
                .unwrap_or(0)
                .saturating_add(1),
            index,
            unix_ms,
        }
    }

    /// Returns the [`Claim`]s that the writer of timeline `own` must still record at `now`.
    ///
    /// The writer declares an earlier timeline with the same root ended once it has reached that
    /// timeline's revision. It also copies other timelines' claims, which retention may delete.
    pub(crate) fn due_claims(
        &self,
        own: TimelineName,
        origin: Option<Origin>,
        now: Point,
    ) -> Vec<Claim> {
        let made = self
            .lineage_of(own)
            .map_or(&[][..], |lineage| &lineage.claims);
        let root = self.root(origin.and_then(|it| it.parent).unwrap_or(own));
        let is_due = |old: &&Timeline| {
            let is_passed = self.root(old.name) == root && old.highest_revision() <= now.revision;
            let is_new = old.name < own && !made.iter().any(|claim| claim.other == old.name);
            is_new && (is_passed || self.is_replaced(old))
        };
        let claim = |other: &Timeline| {
            let mut claim = self.claim(other);
            // Allow for late uploads by this cluster's previous leader, but not after a forced
            // recovery, where a later log means that the original cluster is still running.
            let is_continued = origin.and_then(|it| it.continued()) == Some(other.name);
            if is_continued && own.has_same_writer(&other.name) {
                claim.index = claim.index.max(now.position.index);
                claim.unix_ms = match origin.map(|origin| origin.kind) {
                    // The late upload may come from a member whose clock is still ahead.
                    Some(Kind::Retimed) => ANY_TIME_MS,
                    _ => claim.unix_ms.max(now.unix_ms + CLOCK_TOLERANCE_MS),
                };
            }
            claim
        };
        self.timelines.iter().filter(is_due).map(claim).collect()
    }

    /// If a timeline ends with timestamps from a wrong clock, returns the last point before them.
    pub fn last_dated(&self, timeline: &Timeline, now_ms: u64) -> Option<Point> {
        let origins = self.timelines.iter().filter_map(|it| it.origin);
        let corrections = origins
            .filter(|origin| origin.kind == Kind::Retimed && origin.parent == Some(timeline.name));
        let corrected_ms = corrections.map(|it| it.unix_ms).min();
        // Start at the first base snapshot, because the logs before it may have expired.
        let start = timeline.bases.first();
        let ends = timeline.logs.iter().map(|it| it.to);
        let first = start.map(|it| it.at).or(ends.clone().next());
        let mut steps = first.into_iter().chain(ends.clone()).zip(ends);
        // Trust a large clock correction only if the log times jump: the new clock may be wrong.
        let is_small = corrected_ms.is_some_and(|it| timeline.extent().1 <= it + ALIVE_MS);
        let wrong = steps.find(|(before, after)| {
            let is_jump = after.unix_ms.saturating_sub(before.unix_ms) > ALIVE_MS;
            let limit_ms = corrected_ms
                .filter(|_| is_jump || is_small)
                .unwrap_or(u64::MAX);
            after.unix_ms.saturating_sub(CLOCK_TOLERANCE_MS) > limit_ms.min(now_ms)
        });
        wrong.map(|(before, _)| before)
    }
}

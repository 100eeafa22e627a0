//! Decides whether stored data may be replaced or deleted. A standby's data may be the last copy.
//!
//! | The directory holds | Replacement | Decision |
//! |---|---|---|
//! | Nothing, or a restore of one point | Any | Allow |
//! | Data that is unreadable or was not read | Any | Reject |
//! | A standby | A newly chosen other timeline, or a branch | Allow: the user has consented |
//! | A standby | A restore that contains its timeline and position | Allow |
//! | A standby | Any other restore, a snapshot, or nothing | Reject |
//!
//! One history can have several URLs, and one URL several histories. The URL therefore matters only
//! if the archive's logs do not reach back to the standby's position. That happens when they have
//! expired, so it is accepted from the URL that the standby has followed, and from no other.

use super::records;
use super::replay::digests;
use super::source::Source;
use crate::archive::Archive;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::names::{Point, Position};
use crate::plan::{Plan, Target};
use std::collections::BTreeSet;

/// The data that would be lost.
pub(super) enum Stored<'a> {
    /// There is no data, or only data that a repeated request restores again.
    Disposable,
    /// There is data whose content is unknown. The text describes it.
    Unknown(&'a str),
    Standby(&'a Source, Point),
}

/// The data that would take its place.
pub(super) enum Replacement<'a> {
    Nothing,
    /// The snapshot file at this URL.
    File(&'a str),
    Restore(Planned<'a>),
}

/// A restore from an archive, before anything is downloaded.
pub(super) struct Planned<'a> {
    pub archive: &'a Archive,
    /// The archive's URL, as the request has it.
    pub url: &'a str,
    pub catalog: &'a Catalog,
    pub plan: &'a Plan,
    /// The timeline that the request names.
    pub choice: Option<&'a str>,
}

/// Fails unless `replacement` contains the data at `path`, or the user has consented.
pub(super) fn check(
    stored: &Stored<'_>,
    path: &str,
    replacement: &Replacement<'_>,
) -> Result<(), Error> {
    let why = match *stored {
        Stored::Disposable => return Ok(()),
        Stored::Unknown(description) => description.to_owned(),
        Stored::Standby(source, point) => {
            let Some(loss) = loss(source, point, replacement)? else {
                return Ok(());
            };
            format!(
                "the standby's data of {point} from {} is kept, because {loss}",
                source.url
            )
        }
    };
    Err(Error::Target(format!("{why}. {}", how_to_discard(path))))
}

/// Returns the remedy with which a user consents to any loss.
pub(super) fn how_to_discard(path: &str) -> String {
    format!("To discard the standby's data, stop it and delete {path}, or its PVC on Kubernetes")
}

/// Returns why the replacement may lack some of the standby's data, with the remedy.
fn loss(
    source: &Source,
    point: Point,
    replacement: &Replacement<'_>,
) -> Result<Option<String>, Error> {
    let snapshot = |url: &str| {
        Some(format!(
            "{url} is a snapshot, which may lack some of that data. Use the URL of an archive"
        ))
    };
    let planned = match replacement {
        Replacement::Nothing => return Ok(Some("nothing would replace it".to_owned())),
        Replacement::File(url) => return Ok(snapshot(url)),
        Replacement::Restore(planned) => planned,
    };
    let Planned { archive, plan, .. } = *planned;
    let Some(timeline) = plan.timeline else {
        return Ok(snapshot(&archive.url_of(&plan.folder)));
    };
    // A choice that the standby has already acted on does not cover the data that it got since.
    let is_new_choice = planned.choice.is_some() && planned.choice != source.choice.as_deref();
    if is_new_choice && (plan.is_branch || timeline != source.timeline) {
        return Ok(None);
    }
    let name = archive.url_of(&plan.folder);
    let continuations = planned.catalog.continuations(source.timeline);
    if !continuations.contains(&timeline) {
        return Ok(Some(format!(
            "{name} does not continue its timeline {}. Check the URL",
            source.timeline
        )));
    }
    let end = certain_end(plan);
    if end.position.index < point.position.index || end.revision < point.revision {
        return Ok(Some(match plan.target {
            Target::End => format!(
                "{name} can be restored only up to {end}. Check the URL, or wait for a new base"
            ),
            target => format!("{target} may lack some of that data. Remove `at`"),
        }));
    }
    Ok(match lineage(planned, end.position, point.position)? {
        Lineage::Contains => None,
        Lineage::Unknown if planned.url == source.url => None,
        Lineage::Unknown => Some(format!(
            "the logs of {name} do not reach back to that data, so it may have different writes. \
             Check the URL"
        )),
        Lineage::Diverges => Some(format!(
            "{name} has different writes, as after a disk was copied. Check the URL"
        )),
    })
}

/// How the history of an archive relates to the standby's position.
enum Lineage {
    Contains,
    /// It passes the standby's index with another digest.
    Diverges,
    /// No intact log leads from that index to the end.
    Unknown,
}

/// Returns the end of the last log that a restore appends completely, whatever its records are.
fn certain_end(plan: &Plan) -> Point {
    let ends = plan.logs.iter().map(|log| log.to);
    let complete = ends.take_while(|end| !plan.target.is_reached_at(*end));
    complete.last().unwrap_or(plan.base.at)
}

/// Looks for the position `own` in the logs that lead to `end`.
fn lineage(planned: &Planned<'_>, end: Position, own: Position) -> Result<Lineage, Error> {
    let mut ancestors = BTreeSet::from([end, planned.plan.base.at.position]);
    let mut covering = None;
    for timeline in planned.catalog.timelines.iter().rev() {
        for log in timeline.logs.iter().rev() {
            if ancestors.contains(&log.to.position) {
                ancestors.insert(log.from);
                if (log.from.index..=log.to.position.index).contains(&own.index) {
                    covering = Some((timeline.name, log));
                }
            }
        }
    }
    if ancestors.contains(&own) {
        return Ok(Lineage::Contains);
    }
    // A log or a base that ends at the same index proves the difference.
    if ancestors.iter().any(|other| other.index == own.index) {
        return Ok(Lineage::Diverges);
    }
    let Some((timeline, log)) = covering else {
        return Ok(Lineage::Unknown);
    };
    // Members split logs at different places, so the position can be inside this log.
    let name = log.name(&timeline.to_string());
    let content = match planned.archive.get(&name) {
        Err(Error::Damaged { .. } | Error::Missing(_)) => return Ok(Lineage::Unknown),
        content => content?,
    };
    let found = digests(log, &records(planned.archive, &name, &content)?);
    Ok(match found.contains(&own.digest) {
        true => Lineage::Contains,
        false => Lineage::Diverges,
    })
}

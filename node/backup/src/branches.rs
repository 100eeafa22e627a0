//! Finds out whether two clusters have written one timeline, as a member and its clone can.
//!
//! Most logs off a timeline's longest chain are harmless: they end inside a log of that chain,
//! because members split logs at different places. Object names cannot show whether such a log has
//! diverged, so this module reads the chain's log and looks for the digest.

use crate::archive::Archive;
use crate::catalog::{self, Timeline};
use crate::error::Error;
use crate::names::{Log, Point};
use crate::restore::records;
use crate::restore::replay::digests;
use std::collections::BTreeSet;

/// Fails if the timeline forks before `end_index` into a second history that extends past `base`.
pub(crate) fn check(
    archive: &Archive,
    timeline: &Timeline,
    base: Point,
    end_index: u64,
) -> Result<(), Error> {
    let mut starts = timeline.spans().into_iter().map(|it| it.from.position);
    let start = starts.rfind(|it| it.index <= base.position.index);
    let start = start.unwrap_or(base.position);
    let main = catalog::route(start, &timeline.logs);
    let ends = BTreeSet::from_iter(main.iter().map(|it| it.to.position));
    let is_side =
        |log: &Log| log.to.position.index > start.index && !ends.contains(&log.to.position);
    let sides = Vec::from_iter(timeline.logs.iter().copied().filter(is_side));
    let mut read: Option<(Log, Vec<u64>)> = None;
    for side in sides.iter().filter(|it| it.from.index < end_index) {
        let at = side.to.position;
        let covering = main.get(main.partition_point(|it| it.to.position.index < at.index));
        let is_recent = at.index >= base.position.index || side.to.unix_ms > base.unix_ms;
        let Some(covering) = covering.filter(|_| is_recent) else {
            continue;
        };
        if read.as_ref().is_none_or(|(log, _)| log != covering) {
            let name = covering.name(&timeline.name.to_string());
            let content = match archive.get(&name) {
                // Skip a damaged or missing log. A restore that needs it reports the error.
                Err(Error::Damaged { .. } | Error::Missing(_)) => continue,
                content => content?,
            };
            let found = digests(covering, &records(archive, &name, &content)?);
            read = Some((*covering, found));
        }
        if read.iter().any(|(_, all)| !all.contains(&at.digest)) {
            let ours = catalog::end(covering.to, &main);
            let theirs = catalog::end(side.to, &catalog::route(at, &sides));
            return Err(forked(timeline, [ours, theirs]));
        }
    }
    Ok(())
}

fn forked(timeline: &Timeline, ends: [Point; 2]) -> Error {
    let name = timeline.name;
    let [one, other] = ends.map(|end| format!("{name}@{:016x} ends at {end}", end.position.digest));
    Error::Target(format!(
        "two clusters have written one timeline, as after a disk was copied: {one}, and {other}. \
         Choose the timeline to restore by one of these names"
    ))
}

impl Timeline {
    /// Returns this timeline with only the branch that ends with the hexadecimal `digest`.
    pub(crate) fn branch(&self, digest: &str) -> Result<Self, Error> {
        let wanted = u64::from_str_radix(digest, 16).ok();
        let mut ends = self.logs.iter().map(|it| it.to.position);
        let tip = ends.rfind(|it| Some(it.digest) == wanted).ok_or_else(|| {
            Error::Target(format!("timeline {} has no branch {digest:?}", self.name))
        })?;
        let mut branch = self.clone();
        let mut next = tip;
        let mut logs = Vec::new();
        for log in self.logs.iter().rev() {
            if log.to.position == next {
                logs.push(*log);
                next = log.from;
            }
        }
        logs.reverse();
        branch.logs = logs;
        branch.broken.clear();
        branch
            .bases
            .retain(|base| base.at.position.index < tip.index || base.at.position == tip);
        Ok(branch)
    }
}

//! Deletes expired objects, and on request a whole timeline or a kept snapshot.
//!
//! An object expires only if it is old by both the bucket's clock and the member's. A base's marker
//! object is deleted first, so an interrupted run leaves no incomplete base that looks complete.

use crate::archive::Archive;
use crate::catalog::{Catalog, Timeline};
use crate::error::Error;
use crate::lineage::ALIVE_MS;
use crate::names::{Base, KEPT, TimelineName, base_of_part};
use quorate_base::env::Object;
use std::collections::BTreeMap;

/// An unfinished base upload counts as abandoned once its latest part is this old.
const ABANDONED_MS: u64 = 24 * 3_600_000;

/// Called with the number of objects that were deleted and their total. An error stops the work.
pub type Progress<'a> = &'a mut dyn FnMut(usize, usize) -> Result<(), Error>;

/// Applies the retention to `current`, whose latest base is `base`, and to the timelines that it
/// provably continues. Returns the number of deleted objects.
pub(crate) fn expire(
    archive: &Archive,
    current: TimelineName,
    base: &Base,
    retention_ms: u64,
    progress: Progress<'_>,
) -> Result<usize, Error> {
    let markers = archive.list(&format!("{current}/base"), None, None)?;
    let name = base.name(&current.to_string());
    let Some(Object { modified_ms, .. }) = markers.iter().find(|it| it.name == name) else {
        return Ok(0);
    };
    let bucket_ms = modified_ms.saturating_sub(retention_ms);
    let member_ms = base.at.unix_ms.saturating_sub(retention_ms);
    let mut deleted = 0;
    let catalog = Catalog::read_ends(archive, None)?;
    // Only a timeline's child links it to the later ones, so the child must outlive it.
    let mut is_oldest = true;
    for (name, ended_ms) in own_history(&catalog, current, base.at.unix_ms) {
        let folder = name.to_string();
        let objects = archive.list(&folder, None, None)?;
        let is_stale = objects.iter().all(|object| object.modified_ms <= bucket_ms);
        if is_oldest && ended_ms <= member_ms && is_stale {
            deleted += delete_folder(archive, &folder, progress)?;
            continue;
        }
        is_oldest = false;
        let timeline = Timeline::of(name, &objects);
        let is_old = |base: &&Base| {
            let marker = base.name(&folder);
            let is_old = |object: &Object| object.name == marker && object.modified_ms <= bucket_ms;
            base.at.unix_ms <= member_ms && objects.iter().any(is_old)
        };
        // Keep the newest base before the retention window: restoring the window's start needs it.
        let anchor = timeline.bases.iter().rfind(is_old);
        let (markers, mut rest) = expired_bases(&folder, anchor, &objects, *modified_ms);
        let first = anchor.map_or(0, |base| base.at.position.index);
        let logs = timeline
            .logs
            .iter()
            .filter(|it| it.to.position.index < first);
        rest.extend(logs.map(|it| it.name(&folder)));
        deleted += delete(archive, &markers, &rest, progress)?;
    }
    Ok(deleted)
}

/// Returns `current` and the timelines that it continues, oldest first, each with the earliest
/// start time of a later one. Excludes a timeline that another cluster may still write.
fn own_history(catalog: &Catalog, current: TimelineName, now_ms: u64) -> Vec<(TimelineName, u64)> {
    let mut history = vec![(current, u64::MAX)];
    let mut ended_ms = u64::MAX;
    let mut child = catalog.get(current);
    while let Some((name, origin)) = child.and_then(|child| Some((child.name, child.origin?))) {
        // A clock that was ahead can have dated a start after that of a later timeline.
        ended_ms = ended_ms.min(origin.unix_ms);
        let parent = origin.continued().and_then(|it| catalog.get(it));
        let has_ended = |parent: &Timeline| {
            let is_same_cluster = parent.name.has_same_writer(&name);
            catalog.is_replaced(parent) && (is_same_cluster || ended_ms + ALIVE_MS <= now_ms)
        };
        child = parent.filter(|parent| parent.name < name && has_ended(parent));
        history.extend(child.map(|it| (it.name, ended_ms)));
    }
    history.reverse();
    history
}

/// Returns the markers of base snapshots older than `anchor`, and the parts that are left unused.
fn expired_bases(
    folder: &str,
    anchor: Option<&Base>,
    objects: &[Object],
    now_ms: u64,
) -> (Vec<String>, Vec<String>) {
    let parts = objects
        .iter()
        .filter_map(|object| Some((base_of_part(folder, &object.name)?, object)));
    let mut is_needed = BTreeMap::new();
    for (id, part) in parts.clone() {
        *is_needed.entry(id).or_default() |= part.modified_ms + ABANDONED_MS > now_ms;
    }
    let order = |base: &Base| (base.at.position, base.at.unix_ms);
    let mut expired = Vec::new();
    for base in objects
        .iter()
        .filter_map(|it| Base::parse(folder, &it.name))
    {
        let is_expired = anchor.is_some_and(|anchor| order(&base) < order(anchor));
        is_needed.insert(base.id, !is_expired);
        expired.extend(is_expired.then(|| base.name(folder)));
    }
    let unneeded = parts.filter(|(id, _)| !is_needed[id]);
    (expired, unneeded.map(|(_, it)| it.name.clone()).collect())
}

/// Deletes a timeline, and returns the number of its objects.
pub fn delete_timeline(
    archive: &Archive,
    name: TimelineName,
    progress: Progress<'_>,
) -> Result<usize, Error> {
    delete_folder(archive, &name.to_string(), progress)
}

/// Deletes a kept snapshot, even an incomplete one, and returns the number of its objects.
pub fn delete_kept(archive: &Archive, name: &str, progress: Progress<'_>) -> Result<usize, Error> {
    crate::check_kept_name(name).map_err(Error::Setting)?;
    delete_folder(archive, &format!("{KEPT}/{name}"), progress)
}

fn delete_folder(archive: &Archive, folder: &str, progress: Progress<'_>) -> Result<usize, Error> {
    let names = archive
        .list(folder, None, None)?
        .into_iter()
        .map(|object| object.name);
    let (markers, rest): (Vec<_>, Vec<_>) = names.partition(|it| Base::parse(folder, it).is_some());
    delete(archive, &markers, &rest, progress)
}

fn delete(
    archive: &Archive,
    markers: &[String],
    rest: &[String],
    progress: Progress<'_>,
) -> Result<usize, Error> {
    let mut done = 0;
    let total = markers.len() + rest.len();
    for names in [markers, rest] {
        archive.delete(names, &mut |count| {
            done += count;
            progress(done, total)
        })?;
    }
    Ok(total)
}

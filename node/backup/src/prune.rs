//! Deletes expired objects, and on request a whole timeline or a kept snapshot.
//!
//! Ages come from the bucket's timestamps, so a member with a wrong clock deletes nothing early.
//! Markers are deleted before parts and logs, so an interrupted run leaves no base that looks
//! complete and is not.

use crate::archive::Archive;
use crate::error::Error;
use crate::names::{Base, KEPT, TimelineName, base_of_part};
use quorate_base::env::Object;
use std::collections::BTreeMap;

/// Parts without a marker belong to an upload in progress, until the last one is this old.
const ABANDONED_MS: u64 = 24 * 3_600_000;

/// Called with the number of objects that were deleted and their total. An error stops the work.
pub type Progress<'a> = &'a mut dyn FnMut(usize, usize) -> Result<(), Error>;

/// Applies the retention to the timelines of the cluster that writes `current`.
///
/// Returns the number of deleted objects.
pub(crate) fn expire(
    archive: &Archive,
    current: TimelineName,
    retention_ms: u64,
    progress: Progress<'_>,
) -> Result<usize, Error> {
    let markers = archive.list(&format!("{current}/base"), None, None)?;
    // The caller has just written a base, so this is the bucket's current time.
    let Some(now_ms) = markers.iter().map(|it| it.modified_ms).max() else {
        return Ok(0);
    };
    let cutoff_ms = now_ms.saturating_sub(retention_ms);
    let mut deleted = 0;
    for name in archive
        .children()?
        .iter()
        .filter_map(|it| TimelineName::parse(it))
    {
        if name.cluster != current.cluster {
            continue;
        }
        let folder = name.to_string();
        let markers = archive.list(&format!("{folder}/base"), None, None)?;
        let is_recent = |objects: &[Object]| objects.iter().any(|it| it.modified_ms > cutoff_ms);
        let anchor = anchor(&folder, &markers, cutoff_ms);
        if name < current && !is_recent(&markers) {
            let after = anchor.map(|base| base.at.position.bound());
            if !is_recent(&archive.list(&format!("{folder}/log"), after.as_deref(), None)?) {
                deleted += delete_folder(archive, &folder, progress)?;
                continue;
            }
        }
        let parts = archive.list(&format!("{folder}/parts"), None, None)?;
        let (markers, mut rest) = expired_bases(&folder, anchor, &markers, &parts, now_ms);
        if let Some(anchor) = anchor {
            let before = anchor.at.position.bound();
            let logs = archive.list(&format!("{folder}/log"), None, Some(&before))?;
            rest.extend(logs.into_iter().map(|it| it.name));
        }
        deleted += delete(archive, &markers, &rest, progress)?;
    }
    Ok(deleted)
}

/// Returns the newest base that is older than the window. The window's first point needs it.
fn anchor(folder: &str, markers: &[Object], cutoff_ms: u64) -> Option<Base> {
    let old = markers.iter().filter(|it| it.modified_ms <= cutoff_ms);
    let bases = old.filter_map(|it| Base::parse(folder, &it.name));
    bases.max_by_key(|base| (base.at.position, base.at.unix_ms))
}

/// Returns the markers before the anchor, and the parts that no remaining base needs.
fn expired_bases(
    folder: &str,
    anchor: Option<Base>,
    markers: &[Object],
    parts: &[Object],
    now_ms: u64,
) -> (Vec<String>, Vec<String>) {
    let mut is_needed = BTreeMap::new();
    for part in parts {
        let is_recent = part.modified_ms + ABANDONED_MS > now_ms;
        *is_needed
            .entry(base_of_part(folder, &part.name))
            .or_default() |= is_recent;
    }
    let order = |base: Base| (base.at.position, base.at.unix_ms);
    let mut expired = Vec::new();
    for base in markers
        .iter()
        .filter_map(|it| Base::parse(folder, &it.name))
    {
        let is_expired = anchor.is_some_and(|anchor| order(base) < order(anchor));
        is_needed.insert(Some(base.id), !is_expired);
        expired.extend(is_expired.then(|| base.name(folder)));
    }
    let unneeded = parts.iter().map(|part| part.name.clone());
    let unneeded = unneeded.filter(|name| !is_needed[&base_of_part(folder, name)]);
    (expired, unneeded.collect())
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
        .map(|it| it.name);
    let (markers, rest): (Vec<_>, Vec<_>) = names.partition(|it| Base::parse(folder, it).is_some());
    delete(archive, &markers, &rest, progress)
}

fn delete(
    archive: &Archive,
    markers: &[String],
    rest: &[String],
    progress: Progress<'_>,
) -> Result<usize, Error> {
    let (mut done, total) = (0, markers.len() + rest.len());
    for names in [markers, rest] {
        archive.delete(names, &mut |count| {
            done += count;
            progress(done, total)
        })?;
    }
    Ok(total)
}

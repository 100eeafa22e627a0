//! Finds values for another member's repair.
//!
//! It reads the files and not the key index, so it also works on a log that is too damaged to open.

use super::frame::{Kind, PUT_FIXED_BYTES};
use super::manifest::Manifest;
use super::scan::Opened;
use super::{seal, segment};
use quorate_base::codec::u64_at;
use quorate_base::env::{Disk, OpenMode};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the intact puts that start with one of `heads`, until they reach `bytes_max`. Each of
/// `places` is the directory of a log, or a single segment.
pub fn find_values(
    disk: &dyn Disk,
    places: &[String],
    heads: &[Arc<[u8]>],
    bytes_max: usize,
) -> Vec<Arc<[u8]>> {
    let heads = heads.iter().filter(|head| head.len() >= PUT_FIXED_BYTES);
    let mut wanted = BTreeSet::from_iter(heads.map(|head| &**head));
    let mut found = Vec::new();
    let mut found_bytes = 0;

    let mut search = |path: &str, nonce: Option<u64>| {
        let file = disk.open(path, OpenMode::ReadOnly).ok()?;
        let len = file.len().ok().filter(|len| *len > segment::HEADER_BYTES)?;
        let nonce = nonce.or_else(|| Some(segment::read_header(&*file, path, 0).ok()?.1))?;
        let opened = Opened::new(&*file, path, 0, nonce);

        // Skip a sealed segment that has none of the wanted revisions. A head starts with its
        // revision.
        let trailer = segment::read_trailer(&opened, len).ok().flatten();
        let (low, high) = trailer.map_or((0, u64::MAX), |trailer| trailer.revisions);
        let may_be_here = |head: &&[u8]| (low..=high).contains(&u64_at(head, 0));
        if found_bytes >= bytes_max || !wanted.iter().any(may_be_here) {
            return None;
        }

        let visited = opened.visit_intact(len, &mut |frame| {
            let body = frame.body();
            if frame.header.kind == Kind::Put
                && found_bytes < bytes_max
                && let Some(head_len) = seal::item_len(Kind::Put, frame.header.body_len, body)
                && body.get(..head_len).is_some_and(|head| wanted.remove(head))
            {
                found_bytes += body.len();
                found.push(body.into());
            }
        });
        visited.ok()
    };

    for place in places {
        // A place that cannot be listed is searched as a single segment.
        let Ok(names) = disk.list(place) else {
            search(place, None);
            continue;
        };

        // Prefer the manifest's nonce, because the segment's header may be damaged.
        let manifest = Manifest::read(disk, place)
            .ok()
            .flatten()
            .unwrap_or_default();
        for id in names.iter().filter_map(|name| segment::number(name)) {
            let listed = manifest.segments.iter().find(|it| it.id == id);
            search(&segment::path(place, id), listed.map(|it| it.nonce));
        }
    }
    found
}

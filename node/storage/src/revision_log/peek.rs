//! Reads one metadata row from a revision log without opening or changing the log.

use super::manifest::Manifest;
use super::record::{AppliedMark, Location, MetaKind, Recovered};
use super::scan::Opened;
use super::seal;
use super::{recover, segment};
use crate::error::Error;
use quorate_base::env::{Disk, OpenMode};

/// Returns a metadata row's latest content and the log's last applied state, or `None` if the row
/// does not exist. The log must not be open. Reads only complete batches, and changes nothing.
pub fn peek_row(
    disk: &dyn Disk,
    dir: &str,
    kind: MetaKind,
    row: &[u8],
) -> Result<Option<(AppliedMark, Vec<u8>)>, Error> {
    let Some(manifest) = Manifest::read(disk, dir)? else {
        return Ok(None);
    };
    let mut found = None;
    let mut mark = manifest.installed.as_ref().map(|i| i.mark);
    for listed in &manifest.segments {
        let path = segment::path(dir, listed.id);
        let file = recover::open_listed(disk, &path, listed, OpenMode::ReadOnly)?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let mut visit = |record: Recovered<'_>, _: Location| match record {
            Recovered::Meta {
                kind: of,
                key,
                bytes,
            } if of == kind && key == row => {
                found = Some(bytes.to_vec());
            }
            _ => {}
        };
        let bytes = file.len().map_err(Error::read(&path))?;
        // Do not look for a trailer in the last segment, whose unsynced end may be unreadable.
        if listed != manifest.active()
            && let Some(trailer) = segment::read_trailer(&opened, bytes)?
        {
            seal::visit_index(&opened, &trailer, &mut visit)?;
            mark = trailer.last_mark.or(mark);
        } else {
            let tail = recover::examine_tail(&opened, bytes, 0)?;
            recover::visit_tail(&opened, tail.end, &mut visit)?;
            mark = tail.mark.or(mark);
        }
    }
    Ok(found.map(|bytes| (mark.unwrap_or_default(), bytes)))
}

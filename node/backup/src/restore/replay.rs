//! Decides which records of a log a restore appends. It is a pure function.

use crate::names::{Log, Point, Position};
use crate::plan::Target;
use quorate_kv::{Digest, changed_at_ms};
use quorate_storage::revision_log::Record;
use std::ops::Range;

/// The part of a log that a restore appends.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Slice {
    pub records: Range<usize>,
    /// The state after those records.
    pub reached: Point,
    /// Whether the restore ends there.
    pub is_last: bool,
}

/// Checks the records against the log's name, and selects those between `at` and the target.
pub(super) fn slice(
    log: &Log,
    records: &[Record<'_>],
    at: Point,
    target: Target,
) -> Result<Slice, &'static str> {
    let mut digest = Digest(log.from.digest);
    let mut digests = vec![digest.0];
    digests.extend(records.iter().map(|record| {
        digest.add(record);
        digest.0
    }));
    if digest.0 != log.to.position.digest {
        return Err("its records do not match the digest in its name");
    }
    let find = |position: Position| digests.iter().position(|it| *it == position.digest);
    let start = find(at.position).ok_or("it belongs to another history than the data before it")?;
    let is_later = |record: &Record<'_>| match (changed_at_ms(record), target) {
        (Some(unix_ms), Target::Time(limit)) => unix_ms > limit,
        (Some(_), Target::Revision(limit)) => record.revision() > limit,
        _ => false,
    };
    let later = records[start..].iter().position(is_later);
    let is_last = later.is_some() || target.is_reached_at(log.to);
    // Leases and users have no timestamps, so those after the last wanted revision are left out.
    let wanted = &records[start..later.map_or(records.len(), |at| start + at)];
    let last_change = wanted
        .iter()
        .rposition(|record| changed_at_ms(record).is_some());
    let end = match target {
        _ if !is_last => records.len(),
        Target::Position(position) => find(position)
            .filter(|end| *end >= start)
            .ok_or("it belongs to another history than the next base")?,
        _ => last_change.map_or(start, |at| start + at + 1),
    };
    let appended = &records[start..end];
    let unix_ms = match target {
        Target::Time(unix_ms) if is_last => unix_ms,
        _ if is_last => appended
            .iter()
            .rev()
            .find_map(changed_at_ms)
            .unwrap_or(at.unix_ms),
        _ => at.unix_ms.max(log.to.unix_ms),
    };
    let reached = Point {
        position: Position {
            index: log.to.position.index,
            digest: digests[end],
        },
        revision: appended
            .iter()
            .map(Record::revision)
            .fold(at.revision, u64::max),
        unix_ms,
    };
    Ok(Slice {
        records: start..end,
        reached,
        is_last,
    })
}
